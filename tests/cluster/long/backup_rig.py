"""A cluster with much data in it, for backup_check.py and backup_speed.py."""

import contextlib
import dataclasses
import hashlib
import os
import pathlib
import re
import subprocess
import time
from typing import Iterator, Sequence

import harness
from harness import wait_for

MIB = 1 << 20
STEP_SECONDS_MAX = 3600.0


@dataclasses.dataclass(frozen=True)
class Usage:
    """What a kvctl command took."""

    seconds: float
    kvctl_mib: float  # Its peak memory.
    node_mib: float  # The largest growth of a node's memory while it ran.


def random_rows(count: int, value_bytes: int) -> Iterator[tuple[bytes, bytes]]:
    """Ascending keys, with values that compress to about half."""
    for number in range(count):
        yield b"k%010d" % number, b"v" + os.urandom(value_bytes // 2).hex().encode()[1:]


def resident_mib(pid: int) -> float:
    """Zero if the process has ended."""
    found = re.search(r"^VmRSS:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text(), re.M)
    return int(found[1]) / 1024 if found else 0.0


def stored_mib(location: pathlib.Path) -> float:
    """The size of the complete chunks in a backup location."""
    return sum(path.stat().st_size for path in location.glob("data/*/*.zst")) / MIB


class Rig(harness.Measurement):
    @contextlib.contextmanager
    def spawn(self, *words: object, stdin: int = subprocess.DEVNULL, stderr: int | None = None
              ) -> Iterator["subprocess.Popen[bytes]"]:
        """Runs kvctl until the block ends at the latest. By default, its messages are shown."""
        command = [harness.program("kvctl"), "--endpoints", self.endpoints(), "--timeout", "60s"]
        with subprocess.Popen([*command, *map(str, words)], stdin=stdin, stderr=stderr,
                              stdout=subprocess.PIPE) as process:
            try:
                yield process
            finally:
                process.kill()

    def finish(self, process: "subprocess.Popen[bytes]") -> str:
        """The output of a command that must succeed."""
        output, _ = process.communicate(timeout=STEP_SECONDS_MAX)
        self.assertEqual(process.returncode, 0, f"{process.args!r} failed")
        return output.decode().strip()

    def measure(self, *words: object) -> Usage:
        pids: Sequence[int] = [node.process.pid for node in self.nodes]
        before = [resident_mib(pid) for pid in pids]
        kvctl_mib = node_mib = 0.0
        start = time.monotonic()
        with self.spawn(*words) as process:
            def ended() -> bool:
                nonlocal kvctl_mib, node_mib
                kvctl_mib = max(kvctl_mib, resident_mib(process.pid))
                node_mib = max(node_mib, *(resident_mib(p) - b for p, b in zip(pids, before)))
                return process.poll() is not None

            wait_for(f"kvctl {words[0]}", ended, STEP_SECONDS_MAX, pause=0.02)
            seconds = time.monotonic() - start
            self.finish(process)
        return Usage(seconds, kvctl_mib, node_mib)

    def fill(self, keyspace: str, mib: int) -> None:
        """Imports values of 1 KiB."""
        with self.spawn("import", "--keyspace", keyspace, "--no-header",
                        stdin=subprocess.PIPE) as process:
            assert process.stdin
            process.stdin.writelines(b"%s,%s\n" % row for row in random_rows(mib * 1024, 1024))
            self.finish(process)

    def digest(self, *options: str) -> tuple[int, str]:
        """The number of rows in an export, and its SHA-256."""
        rows, digest = 0, hashlib.sha256()
        with self.spawn("export", "--format", "csv", *options) as process:
            assert process.stdout
            while block := process.stdout.read(MIB):
                rows += block.count(b"\n")
                digest.update(block)
            self.finish(process)
        return rows - 1, digest.hexdigest()

    def wait_until_settled(self) -> None:
        """Waits until no job runs and no replica lags, for longer than the balancer's period."""
        calm_since = time.monotonic()

        def settled() -> bool:
            nonlocal calm_since
            if self.json("job", "list")["jobs"] or not harness.caught_up(
                    self.json("group", "list"), lag_max=0):
                calm_since = time.monotonic()
            return time.monotonic() - calm_since > 8

        wait_for("all replicas to catch up", settled, 900, pause=1)
