"""Limits the CPU time of a process with a control group of its own. It needs root."""

import os
import pathlib

from servers import fail

ROOT = pathlib.Path("/sys/fs/cgroup")
# Much shorter than the default, so that a throttled node misses no heartbeat.
PERIOD_US = 10_000


def limit(process, cores):
    """Returns the function that kills the process and removes its group."""
    unified = (ROOT / "cgroup.controllers").exists()
    group = (ROOT if unified else ROOT / "cpu") / f"flotilla-bench-{os.getpid()}-{process.pid}"
    quota = round(cores * PERIOD_US)
    settings = ({"cpu.max": f"{quota} {PERIOD_US}"} if unified
                else {"cpu.cfs_period_us": PERIOD_US, "cpu.cfs_quota_us": quota})

    def remove():
        process.kill()
        process.wait()
        if group.exists():
            group.rmdir()

    try:
        group.mkdir()
        for name, value in {**settings, "cgroup.procs": process.pid}.items():
            (group / name).write_text(str(value))
    except OSError as error:
        remove()
        fail(f"cannot set a CPU quota: {error}", "run as root, or leave out the part `nodes`")
    return remove
