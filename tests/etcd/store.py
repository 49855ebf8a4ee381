"""The store that etcd's clients are tested on, and the programs that run beside it.

The store is Flotilla, unless the command line has --etcd. A test that fails on both is wrong.
"""

import contextlib
import itertools
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "cluster"))
import etcd_rig  # noqa: E402
import harness  # noqa: E402

ON_ETCD = "--etcd" in sys.argv
SHARDS_MIN = 8
DIRECTORY_GROUP = 1  # Its leader issues the timestamps.
flotilla_only = unittest.skipIf(ON_ETCD, "needs Flotilla")
_numbers = itertools.count()


def main():
    """Runs a test program. Its arguments are BIN_DIRECTORY [--etcd] [TEST...]."""
    harness.start()
    unittest.main(argv=[word for word in sys.argv if word != "--etcd"], verbosity=2)


def environment(**variables):
    """Inherits only PATH, so that no setting of the user points a client at another server."""
    return {"PATH": os.environ["PATH"], **variables}


def wait_for_quiet_disk():
    """Waits until syncs have been fast for 5 s.

    After an installation, or the removal of large files, the disk can stall any store's syncs.
    """
    os.sync()
    with tempfile.TemporaryFile(buffering=0) as probe:
        def stays_fast():
            end = time.monotonic() + 5
            while (started := time.monotonic()) < end:
                probe.write(bytes(512))
                os.fsync(probe.fileno())
                if time.monotonic() - started > 0.1:
                    return False
                time.sleep(0.02)
            return True

        harness.wait_for("the disk to be quiet", stays_fast, 120)


class Background:
    """A program that runs beside the test. Both of its outputs go to one file in `directory`."""

    def __init__(self, add_cleanup, directory, command, env=None, **options):
        self.name = pathlib.Path(command[0]).name
        self.path = directory / f"{self.name}-{next(_numbers)}.log"
        with self.path.open("w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, cwd=directory, env=env or environment(),
                                            **options)
        add_cleanup(self.end)

    def output(self):
        return self.path.read_text(errors="replace")

    def check_running(self):
        if self.process.poll() is not None:
            raise AssertionError(f"{self.name} ended with {self.process.returncode}:\n"
                                 f"{self.output()[-3000:]}")

    def wait_for(self, what, condition, seconds=60):
        """Like harness.wait_for, but fails as soon as the program ends."""
        return harness.wait_for(what, lambda: self.check_running() or condition(), seconds)

    def wait_for_output(self, text):
        self.wait_for(f"{self.name} to print {text!r}", lambda: text in self.output())

    def end(self, how=signal.SIGKILL):
        self.process.send_signal(how)
        return self.process.wait(timeout=90)


class Store:
    """Three Flotilla nodes with shards that start at `split_at`, or one etcd member."""

    def __init__(self, add_cleanup, split_at=(), etcd=ON_ETCD):
        if etcd:
            self.cluster = None
            server = etcd_rig.start_etcd(add_cleanup)
            self.members = [server]
        else:
            server = self.cluster = etcd_rig.start_flotilla(add_cleanup, 3, sorted(split_at))
            self.members = self.cluster.nodes
            assert len(self.shards()) >= SHARDS_MIN
            self.cluster.healthy_status()
        self.directory = server.directory
        self.endpoints = server.etcd_endpoints
        self.urls = [f"http://{endpoint}" for endpoint in self.endpoints]

    def use_only_idle_cpu(self):
        """From now on, every other program preempts the servers."""
        for member in self.members:
            for thread in os.listdir(f"/proc/{member.process.pid}/task"):
                with contextlib.suppress(ProcessLookupError):
                    os.sched_setscheduler(int(thread), os.SCHED_IDLE, os.sched_param(0))

    def etcdctl_command(self, *arguments):
        return ["etcdctl", "--endpoints", ",".join(self.endpoints), "--dial-timeout", "30s",
                "--command-timeout", "30s", *map(str, arguments)]

    def etcdctl(self, *arguments, input="", timeout=60, **options):
        return harness.run(*self.etcdctl_command(*arguments), input=input, timeout=timeout,
                           env=environment(), **options)

    def revision(self):
        return json.loads(self.etcdctl("get", "any", "-w", "json"))["header"]["revision"]

    def shards(self):
        return self.cluster.json("--keyspace", etcd_rig.KEYSPACE, "shard", "list")["shards"]

    def shard_of(self, key):
        return self.cluster.json("--keyspace", etcd_rig.KEYSPACE, "shard", "explain", key)["shard"]

    def check_spread(self, prefix, shards_min=SHARDS_MIN):
        """Fails unless the keys under `prefix` are in that many shards."""
        if self.cluster:
            keys = self.etcdctl("get", "--prefix", "--keys-only", prefix).split()
            starts = [shard["start_text"] for shard in self.shards()]
            used = {max(start for start in starts if start <= key) for key in keys}
            assert len(used) >= shards_min, f"only the shards at {sorted(used)} have keys"

    def split(self, key):
        self.cluster.kvctl("shard", "split", self.shard_of(key)["group_id"], "--at", key)

    def leader_of(self, group):
        metric = f'flotilla_raft_leader{{group="{group}"}}'
        return harness.wait_for(f"a leader of group {group}", lambda: next(
            (node for node in self.cluster.nodes if node.metric(metric) == 1), None))
