"""The servers of `./dev bench` and `./dev profile`: three kvd and three etcd, with fsync on.

Their data and logs are in build/bench, and stay there until the next run. README.md lists the
environment variables.
"""

import fcntl
import os
import shutil
import subprocess
import sys

from nodes import BenchCluster, harness
import etcd_rig  # in tests/cluster, which `nodes` puts on sys.path

WORK = harness.REPOSITORY / "build/bench"
PROGRAMS = harness.REPOSITORY / (os.environ.get("BENCH_BIN") or "build/bin")


def fail(error, hint):
    sys.exit(f"error: {error}\nhint:  {hint}")


def require_program(name):
    if not os.access(harness.program(name), os.X_OK):
        fail(f"{harness.program(name)} is missing", "run `./dev build`")


class Servers(BenchCluster):
    """Each start_* method returns the options that point flotilla_bench at its servers."""

    def __init__(self, *flags):
        os.chdir(harness.REPOSITORY)
        if os.environ.get("BENCH_PORT_BASE"):
            os.environ["BASE_PORT"] = os.environ["BENCH_PORT_BASE"]
        # The balancer would undo the placement of leaders.
        flags += ("--balance", "false") if os.environ.get("BENCH_LEADER") else ()
        super().__init__(PROGRAMS, flags)

    def setUp(self):
        require_program("flotilla_bench")
        WORK.parent.mkdir(exist_ok=True)
        lock = self.enterContext(open(WORK.with_suffix(".lock"), "w"))
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            fail(f"another benchmark is using {WORK}", "wait until it has ended")
        shutil.rmtree(WORK, ignore_errors=True)
        WORK.mkdir()
        self.directory, self.nodes = WORK, []
        self.addCleanup(self.kill_nodes)

    def spawn(self, name, *command, **options):
        """Starts a process that logs to NAME.log and is killed at the end."""
        with open(self.directory / f"{name}.log", "w") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log, **options)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def start_flotilla(self, count=3):
        require_program("kvd")
        try:
            self.form(count)
        except AssertionError as error:
            fail(error, f"look at {WORK}/n*/kvd.log")
        self.kvctl("keyspace", "create", "pairs", "--split-at", "m")
        return ["--flotilla", self.endpoints(), "--flotilla-pids", self.pids()]

    def start_etcd(self, prepare=lambda member: None):
        if not shutil.which(etcd_rig.PROGRAM):
            fail(f"{etcd_rig.PROGRAM} is not installed", "apt-get install etcd-server etcd-client")
        members = etcd_rig.start_etcd_cluster(
            self.addCleanup, WORK, 3,
            ("--log-level", "error", "--quota-backend-bytes", str(16 << 30)), prepare)
        return ["--etcd", ",".join(member.address for member in members),
                "--etcd-pids", ",".join(str(member.process.pid) for member in members)]
