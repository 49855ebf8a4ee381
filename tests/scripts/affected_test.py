"""`./dev test --changed` chooses every test that a change can affect, on this very project.

usage: affected_test.py BUILD_DIRECTORY
"""

import pathlib
import sys
import unittest
import uuid

import affected
from new_files import ROOT


class Affected(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.tests = affected.Project(ROOT, BUILD).tests()

    def check(self, changed, some, none_of):
        self.assertTrue((ROOT / changed).exists(), changed)
        self.assertLessEqual({*some, *none_of}, {test.name for test in self.tests})
        chosen = affected.affected(self.tests, [changed]).keys()
        self.assertLessEqual(set(some), chosen, changed)
        self.assertFalse(chosen & set(none_of), changed)

    def test_sources(self):
        self.check("cmd/kvctl/commands/status_command.cc", ["kvctl_parts_test", "cluster_test"],
                   ["kv_test", "sim_repeats", "shard_test"])
        self.check("raft/core/core.h", ["raft_core_test", "sim_repeats", "python_api_test"],
                   ["base_test", "client_test"])
        self.check("tests/base/backoff_test.cc", ["base_test"], ["task_test", "cluster_test"])
        self.check("tests/cluster/programs/bank.cc", ["transactions_test"], ["base_test"])

    def test_scripts_and_data(self):
        self.check("tests/cluster/doctor_rig.py", ["cluster_ops_doctor_test"], ["nodes_test"])
        self.check("tests/cluster/s3_server.py", ["storage_test", "cluster_ops_backup_test"],
                   ["kv_test"])
        self.check("client/python/src/flotilla/__init__.py", ["python_api_test"], ["kv_test"])
        self.check("docs/monitoring.md", ["cluster_ops_manual_test"],
                   ["raft_core_test", "cluster_test", "fuzz_command"])
        self.check("docs/transactions.md", ["cluster_ops_manual_test", "cluster_test"], [])
        self.check("docs/kvctl.md", ["cluster_ops_help_test"], [])
        self.check("deploy/prometheus/alerts.yml", ["kvd_parts_test"], ["raft_core_test"])
        self.check("tests/upgrade/v4/backup.tar.xz", ["cluster_ops_backup_test"], ["kv_test"])
        self.check("server/console/web/src/pages/overview.tsx", ["nodes_test"], ["raft_core_test"])

    def test_the_build_and_unknown_files_affect_everything(self):
        for changed in ("kv/CMakeLists.txt", "proto/flotilla/v1/kv.proto", f"{uuid.uuid4()}.dat"):
            self.assertEqual(len(affected.affected(self.tests, [changed])), len(self.tests))


if __name__ == "__main__":
    BUILD = pathlib.Path(sys.argv.pop(1))
    unittest.main()
