"""Builds against different RocksDB and gRPC releases share a cluster and each other's files.

usage: other_build_check.py BIN_DIRECTORY OTHER_KVD
"""

import pathlib
import signal
import sys
import unittest

import harness
from harness import GROUP, wait_for


class TwoBuilds(harness.Cluster):
    FLAGS = ("--balance", "false")

    def write(self, prefix):
        """Small values go to tables, and large ones to blob files."""
        for number, size in enumerate((10, 1000, 100_000)):
            key = f"{prefix}{number}"
            self.expected[key] = key.ljust(size, "x")
            self.kvctl("put", key, self.expected[key])

    def check_own_copy(self, node):
        """An eventual read is served by the node that gets it, if that is the only one left."""
        for other in self.others(node):
            other.send(signal.SIGSTOP)
        for key in ("n0", *self.expected):
            found = self.kvctl("--consistency", "eventual", "get", key, nodes=[node], check=False)
            self.assertEqual((found.returncode, found.stdout.strip()),
                             (0, self.expected[key]) if key in self.expected else (3, ""))
        for other in self.others(node):
            other.send(signal.SIGCONT)

    def truncate_logs(self, nodes):
        """A leader keeps its log for a follower that was active recently, so this may repeat."""
        end = self.wait_for_leader().metric(f'flotilla_raft_commit_index{{group="{GROUP}"}}')

        def truncated():
            self.kvctl("group", "snapshot", str(GROUP), *(node.address for node in nodes))
            return all(node.metric(f'flotilla_raft_snapshot_index{{group="{GROUP}"}}') >= end
                       for node in nodes)

        wait_for("the logs to be truncated", truncated)

    def check(self, sender, receiver):
        self.expected = {}
        self.form(3, prepare=lambda n: setattr(n, "kvd", receiver if n.number == 3 else sender))
        last = self.nodes[2]
        self.write("a")
        self.write("n")
        # The left shard keeps a stale copy of n0, which must not come back with the merge.
        self.kvctl("shard", "split", str(GROUP), "--at", "m")
        self.kvctl("delete", "n0")
        del self.expected["n0"]
        self.kvctl("shard", "merge", str(GROUP))

        last.end()
        self.write("z")
        self.truncate_logs(self.others(last))
        self.start(last)
        wait_for("a snapshot", lambda: any(f"group {GROUP}: sending a snapshot" in node.log()
                                           for node in self.others(last)))
        applied = f'flotilla_raft_applied_index{{group="{GROUP}"}}'
        target = self.wait_for_leader().metric(applied)
        wait_for("the snapshot to be installed", lambda: (last.metric(applied) or 0) >= target)
        self.check_own_copy(last)

        for node in self.nodes:
            node.end(signal.SIGTERM)
        for node in self.nodes:
            node.kvd = sender if node is last else receiver
            self.start(node)
        self.wait_ready()
        self.assertEqual(self.rows(), self.expected)

    def test_the_other_build_reads_what_this_one_wrote(self):
        self.check(harness.program("kvd"), OTHER_KVD)

    def test_this_build_reads_what_the_other_wrote(self):
        self.check(OTHER_KVD, harness.program("kvd"))


if __name__ == "__main__":
    harness.start()
    OTHER_KVD = pathlib.Path(sys.argv.pop(1)).resolve()
    unittest.main()
