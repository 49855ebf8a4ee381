#!/usr/bin/env python3
"""Opens a data directory that an earlier release wrote, and checks every key in it.

usage: PYTHONPATH=tests/cluster fixture_test.py BIN_DIRECTORY FIXTURE_DIRECTORY [TEST...]
"""

import json
import pathlib
import signal
import sys
import unittest

import fixture
import harness
from etcd_json import Refused

harness.start()
FIXTURE = pathlib.Path(sys.argv.pop(1))


class OldDataDirectory(fixture.SingleNode):
    def setUp(self):
        super().setUp()
        self.expected = json.loads((FIXTURE / fixture.EXPECTED).read_text())
        if self.expected.get("access"):
            self.allow_tls()
        self.open_copy(FIXTURE / fixture.ARCHIVE)

    def check_contents(self):
        """Values, versions and expiry times are as the old release read them."""
        if self.expected.get("access"):
            self.assertEqual(self.access(), self.expected["access"])
        if keys := self.expected.get("etcd"):
            self.assertLessEqual(keys.items(), self.etcd().everything().items())
        if member := self.expected.get("member"):
            self.assertIn(member, self.etcd().call("cluster/member/list")["members"])
        keyspaces = self.keyspaces()
        self.assertEqual(keyspaces.keys(), self.expected["keyspaces"].keys())
        for name, settings in self.expected["keyspaces"].items():
            self.assertEqual({key: keyspaces[name][key] for key in settings}, settings)
            if name == "@leases":
                continue
            rows = self.expected["rows"][name]
            self.assertEqual(self.scan(name), rows, name)
            got = self.kvctl("--keyspace", name, "-o", "json", "get", *rows,
                             *self.expected["absent"][name], check=False)
            self.assertEqual({result["key_text"]: fixture.row_of(result)
                              for result in json.loads(got.stdout)["results"] if result["found"]},
                             rows, name)

    def restart(self):
        self.nodes[0].end(signal.SIGTERM)
        self.assertEqual(self.nodes[0].process.returncode, 0)
        self.nodes[0].start(self.join, 0)
        self.wait_ready()

    def test_every_key_is_there_and_the_node_goes_on_working(self):
        self.check_contents()
        if report := self.expected.get("recovery"):
            again = self.json("recover", "--dead", report["dead"][0]["id"], "--yes")
            self.assertEqual(again, {**report, "already_done": True})
        harness.wait_for("the transactions' locks to go", lambda: not self.locks())
        for name, rows in self.expected["rows"].items():
            self.kvctl("--keyspace", name, "put", "written-later", name)
            row = self.scan(name)["written-later"]
            self.assertEqual(row["value"], name)
            self.assertGreater(int(row["version"]),
                               max(int(old["version"]) for old in rows.values()))
            rows["written-later"] = row
        self.kvctl("vacuum", "run")
        self.restart()
        self.check_contents()
        self.assertEqual(self.json("upgrade", "status")["cluster_version"], int(FIXTURE.name[1:]))
        with self.assertRaisesRegex(Refused, "compacted" if self.expected.get("etcd")
                                    else "kvctl upgrade finalize"):
            self.etcd().everything(revision=1)
        self.kvctl("--timeout", "50s", "upgrade", "finalize")
        self.restart()
        self.assertEqual(self.json("upgrade", "status")["cluster_version"],
                         fixture.NEWEST_CLUSTER_VERSION)
        self.check_contents()
        # The directory now gets rows in the newest format, beside those of the fixture.
        self.kvctl("--timeout", "50s", "keyspace", "create", "later", "--replicas", "1")
        self.kvctl("--keyspace", "later", "put", "key", "value")
        self.expected["keyspaces"]["later"] = {}
        self.expected["rows"]["later"] = self.scan("later")
        self.expected["absent"]["later"] = ["absent"]
        self.restart()
        self.check_contents()
        if lease := self.expected.get("lease"):
            self.kvctl("lease", "revoke", lease)
            del self.expected["rows"]["ranged"]["leased"]
            self.check_contents()
        self.etcd().put(b"upgraded")
        self.assertIn("upgraded", self.scan("etcd"))


if __name__ == "__main__":
    unittest.main(verbosity=2)
