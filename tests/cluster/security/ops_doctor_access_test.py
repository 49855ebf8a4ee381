#!/usr/bin/env python3
"""`kvctl doctor` and `kvctl debug bundle` with TLS and users: roles, certificates and secrets.

usage: ops_doctor_access_test.py BIN_DIRECTORY [TEST...]
"""

import base64
import json
import os
import tomllib
import unittest
import unittest.mock

import auth_rig
import harness
from doctor_rig import NOT_ALLOWED, WARNING, Doctor, rules_of

harness.start()

LOCKED_KEY, SPLIT_KEY, LATER_SPLIT_KEY = "patients/lovelace", "orders/babbage", "visits/hopper"
HOT_PREFIX = "kvctl-bench/"
VALUE = "a-confidential-value"
PASSWORD = "correct-horse-battery"
S3_CREDENTIALS = {"AWS_ACCESS_KEY_ID": "made-up-access-key",
                  "AWS_SECRET_ACCESS_KEY": "made-up-secret-key",
                  "AWS_SESSION_TOKEN": "made-up-session-token"}


def spellings(secret):
    """The secret as text, in hexadecimal, and within base64 at each of the three alignments."""
    raw = secret.encode()
    return [secret, raw.hex(), *(base64.b64encode(raw[skip:]).decode()[:-4] for skip in range(3))]


class Secured(Doctor, auth_rig.SecureCluster):
    def form_with_users(self, count):
        with unittest.mock.patch.dict(os.environ, S3_CREDENTIALS):
            self.form_secure(count, ("--balance", "false", "--wal-segment", "1MiB",
                                     "--disk-reserve", "8MiB"), audit_file=False)
        self.client_flags = ("--tls-dir", self.certs)
        self.add_user("operator", roles=["monitor"])
        self.enable()

    def assert_hidden(self, text, *secrets):
        for secret in secrets:
            for spelling in spellings(secret):
                place = text.find(spelling)
                self.assertEqual(place, -1, f"{secret}: {text[max(place - 300, 0):place + 100]}")

    def test_an_expiring_certificate(self):
        self.form_with_users(1)
        self.wait_for_health()
        self.cert("--hosts", "127.0.0.1", "--renew", "--lifetime", "10d")
        finding = self.wait_for_finding("certificate_expiring", WARNING, self.nodes[0].address)
        self.assertIn("--renew", self.follow(finding))
        self.cert("--hosts", "127.0.0.1", "--renew", "--lifetime", "15d")
        self.wait_for_health()

    def test_a_bundle_needs_the_monitor_role_and_a_new_file(self):
        self.form_with_users(1)
        self.add_user("clerk", (auth_rig.WRITE, "default"))
        path = self.directory / "bundle.json"
        for command in ("doctor",), ("debug", "bundle", path):
            clerk = self.kvctl("--user", "clerk", *command, check=False)
            anonymous = self.kvctl(*command, check=False,
                                   client=("--tls-ca", self.certs / "ca.crt"))
            for result in clerk, anonymous:
                self.assertEqual((result.returncode, result.stdout), (NOT_ALLOWED, ""), command)
            self.assertIn("monitor", clerk.stderr)
        self.assertFalse(path.exists())

        self.kvctl("--user", "operator", "debug", "bundle", path)
        written = path.read_text()
        self.check_complete(json.loads(written))
        for refused in path, self.directory / "missing/bundle.json":
            result = self.kvctl("debug", "bundle", refused, check=False)
            self.assertNotEqual(result.returncode, 0)
            self.assertNotIn("node's log", result.stderr)
            self.assertIn(str(refused), result.stderr)
        self.assertEqual(path.read_text(), written)

    def check_complete(self, bundle):
        self.assertTrue(bundle["kvctl"])
        self.assertTrue(bundle["diagnosis"]["snapshot"]["shards"])
        self.assertCountEqual([node["address"] for node in bundle["nodes"]], self.join)
        for node in bundle["nodes"]:
            self.assertEqual(node["errors"], [])
            self.assertTrue(node["status"])
            self.assertTrue(node["vacuum"])
            configuration = tomllib.loads("\n".join(node["configuration"]))
            self.assertEqual(configuration["listen"], node["address"])
            self.assertIn(f"flotilla_peers {len(self.nodes) - 1}", node["metrics"])

    def test_findings_show_only_readable_keys_and_a_bundle_shows_none(self):
        self.form_with_users(3)
        self.add_user("nurse", (auth_rig.READ, "default", b"patients/"), roles=["monitor"])
        self.add_user("ada", roles=["monitor"], password=PASSWORD)
        self.kvctl("keyspace", "create", "orders", "--split-at", SPLIT_KEY)
        self.kvctl("shard", "split", "2", "--at", LATER_SPLIT_KEY)
        self.kvctl("put", LOCKED_KEY, VALUE)
        self.open_transaction(f"get {LOCKED_KEY} for update")
        self.queue_for_lock(LOCKED_KEY)
        self.start_load(1)

        keys = {"hot_key": HOT_PREFIX, "lock_convoy": LOCKED_KEY}
        for user, readable in ("root", keys), ("nurse", ["lock_convoy"]), ("operator", []):
            report = self.wait_for_rules(*keys, flags=("--user", user))
            for rule, key in keys.items():
                if rule in readable:
                    self.finding(report, rule, WARNING, key)
                else:
                    self.assert_hidden(json.dumps(report), key)

        private_keys = [path.read_text().splitlines()[2] for path in self.certs.glob("*.key")]
        self.assertTrue(private_keys)

        def bundle_has_both_findings(user, env):
            text = self.kvctl("--user", user, "debug", "bundle", "-", env=env).stdout
            self.assert_hidden(text, *keys.values(), SPLIT_KEY, LATER_SPLIT_KEY, VALUE, PASSWORD,
                               *private_keys, *S3_CREDENTIALS.values())
            bundle = json.loads(text)
            self.check_complete(bundle)
            return keys.keys() <= set(rules_of(bundle["diagnosis"]))

        for user, env in ("root", S3_CREDENTIALS), ("ada", {"KVCTL_PASSWORD": PASSWORD}):
            harness.wait_for("a bundle with both findings",
                             lambda: bundle_has_both_findings(user, env), pause=0.5)


if __name__ == "__main__":
    unittest.main(verbosity=2)
