#!/usr/bin/env python3
"""The etcd API beside Flotilla's own features: keyspaces, backups, outages and mistakes."""

import concurrent.futures
import contextlib
import signal
import socket
import subprocess
import threading
import time
import unittest

import etcd_rig
import harness
from etcd_json import Gateway, Refused, text_of


class OneNode(unittest.TestCase):
    def setUp(self):
        self.cluster = etcd_rig.start_flotilla(self.addCleanup, 1)
        self.node = self.cluster.nodes[0]
        self.etcd = Gateway(self.node.etcd)

    def kvctl(self, *arguments, **options):
        return self.cluster.kvctl("--keyspace", "etcd", *arguments, **options)

    def drop(self):
        self.cluster.kvctl("keyspace", "drop", "etcd", "--yes")

    def test_both_apis_share_the_keys(self):
        created = self.etcd.put(b"k", b"from etcd")
        self.assertEqual(self.kvctl("get", "k").stdout.strip(), "from etcd")
        with self.etcd.watch(key=b"k") as results:
            self.kvctl("put", "k", "native", "--ttl", "1s")
            put = next(results)["events"][0]["kv"]
            self.assertEqual((text_of(put["value"]), put["version"], int(put["create_revision"])),
                             ("native", "2", created))
            self.assertEqual(next(results)["events"][0]["type"], "DELETE")
        refused = self.cluster.kvctl("keyspace", "alter", "etcd", "--replication", "async",
                                     check=False)
        self.assertIn("must replicate synchronously", refused.stderr)

    def test_a_full_store_says_so_and_can_be_emptied(self):
        lease = self.etcd.call("lease/grant", TTL=600)["ID"]
        self.etcd.put(b"leased", lease=lease)
        self.etcd.put(b"plain")
        self.node.end()
        self.node.flags += ["--disk-reserve", "1000000GiB"]
        self.cluster.start(self.node)
        self.cluster.wait_ready()
        alarms = harness.wait_for(
            "the alarm", lambda: self.etcd.call("maintenance/alarm").get("alarms"))
        self.assertEqual([alarm["alarm"] for alarm in alarms], ["NOSPACE"])
        self.assertEqual(harness.fetch(f"http://{self.node.etcd}/health")[0], 503)
        with self.assertRaisesRegex(Refused, "database space exceeded"):
            self.etcd.put(b"more")
        self.assertIn('"TTL":"600"', self.etcd.fetch("/v3/lease/keepalive", {"ID": lease})[1])
        self.etcd.call("lease/revoke", ID=lease)
        self.assertEqual(self.etcd.call("kv/deleterange", key=b"plain")["deleted"], "1")
        self.assertEqual(self.kvctl("scan", "--keys-only").stdout, "")

    def test_a_keyspace_without_revisions_is_left_alone(self):
        self.cluster.kvctl("keyspace", "create", "etcd", "--partitioning", "hash")
        with self.assertRaisesRegex(Refused, "412 .*without revisions.*--etcd-keyspace"):
            self.etcd.put(b"k")
        self.node.end()
        self.node.flags += ["--etcd-keyspace", "kube"]
        self.cluster.start(self.node)
        self.cluster.wait_ready()
        self.etcd.put(b"k", b"v")
        self.assertEqual(self.cluster.kvctl("--keyspace", "kube", "get", "k").stdout.strip(), "v")

    def test_a_restore_keeps_the_revisions_and_the_leases(self):
        place = self.cluster.directory / "backup"
        lease = self.etcd.call("lease/grant", TTL=600)["ID"]
        for key in (b"kept", b"attached later"):
            self.etcd.put(key, b"v")
        self.etcd.put(b"lock", lease=lease)
        self.etcd.put(b"detached later", lease=lease)
        self.cluster.kvctl("backup", "create", place)
        self.etcd.put(b"attached later", lease=lease)
        self.etcd.put(b"detached later")
        self.cluster.kvctl("backup", "create", place)
        saved = self.etcd.everything()
        last = self.etcd.put(b"lost")
        self.etcd.call("lease/revoke", ID=lease)
        self.drop()
        self.assertIn("version", self.etcd.call("maintenance/status"))  # It creates no keyspace.
        self.kvctl("restore", place)
        self.assertEqual(self.etcd.everything(), saved)
        self.assertGreater(self.etcd.put(b"kept"), last)
        self.assertEqual(self.etcd.call("lease/timetolive", ID=lease)["grantedTTL"], "600")
        self.etcd.call("lease/revoke", ID=lease)
        self.assertEqual(set(self.etcd.everything()), {"kept", "detached later"})
        with self.etcd.watch(key=b"lost", start_revision=last + 1) as results:
            self.assertGreater(int(next(results)["compact_revision"]), last)

    def test_dropping_the_keyspace_ends_its_watches(self):
        self.etcd.put(b"k")
        with self.etcd.watch(key=b"k") as results:
            self.drop()
            self.assertIn("dropped", next(results)["message"])
        self.assertEqual(self.etcd.everything(), {})

    def test_pages_count_the_rest_even_after_the_longest_key(self):
        keys = [b"p/%d" % number + b"x" * (16_384 - 3) for number in range(7)]
        revision = max(self.etcd.put(key) for key in keys)
        self.etcd.put(b"p/9")
        for done in range(0, 7, 2):
            page = self.etcd.call("kv/range", key=keys[done - 1] + b"\0" if done else b"p/",
                                  range_end=b"p0", limit=2, revision=revision)
            self.assertEqual(int(page["count"]), 7 - done)
            self.assertEqual([text_of(one["key"]).encode() for one in page["kvs"]],
                             keys[done:done + 2])
        with self.assertRaisesRegex(Refused, "400 .*the limit is 16384"):
            self.etcd.put(keys[0] + b"x")

    def test_a_read_of_a_prefix_brings_its_watch_up_to_date(self):
        with self.etcd.watch(key=b"/pods/", range_end=b"/pods0", progress_notify=True) as results:
            begun = time.monotonic()
            read = int(self.etcd.call("kv/range", key=b"/pods")["header"]["revision"])
            next(one for one in results if int(one["header"]["revision"]) >= read)
            self.assertLess(time.monotonic() - begun, 3, "that was the periodic notification")

    def test_constant_writers_starve_no_request(self):
        self.cluster.kvctl("keyspace", "create", "etcd", "--split-at", "p/5")
        for batch in range(100):
            self.etcd.call("kv/txn", success=[{"request_put": {"key": b"p/%d/%d" % (batch, one)}}
                                              for one in range(100)])
        ended = threading.Event()

        def write(number):
            while not ended.is_set():
                self.etcd.put(b"p/%d" % number)

        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(8))
        self.addCleanup(ended.set)
        writers = pool.map(write, range(8))
        prefix = {"key": b"p/", "range_end": b"p0"}
        self.assertTrue(self.etcd.call("kv/txn", compare=[{**prefix, "result": "GREATER"}],
                                       success=[{"request_put": {"key": b"q"}}])["succeeded"])
        self.assertGreaterEqual(int(self.etcd.call("kv/deleterange", **prefix)["deleted"]), 10_000)
        ended.set()
        list(writers)

    def test_bad_json_is_refused_and_writes_nothing(self):
        put = '"success":[{"request_put":{"key":"YQ=="}}]'
        for body in ("{" + put, "[]", '{"compare":[{"key":"YQ==","target":"MODD"}],' + put + "}",
                     '{"success":[{"request_put":{"key":"not base64!"}}]}', "{" + put + "} x",
                     '{"success":' + "[" * 100_000 + "]" * 100_000 + "}", b'{"\xff":1}'):
            status, text = self.etcd.fetch("/v3/kv/txn", body)
            self.assertEqual(status, 400, text)
            self.assertIn("invalid JSON request", text)
        huge = Gateway(self.node.etcd, headers={"Content-Length": str(1 << 40)})
        self.assertIn("request is too large", huge.fetch("/v3/kv/put", "")[1])
        self.assertEqual(self.etcd.everything(), {})
        self.assertEqual(self.etcd.fetch("/v3/maintenance/downgrade", {})[0], 404)

    def test_clients_that_leave_or_stall_hold_nothing(self):
        host, port = self.node.etcd.split(":")
        slow = self.enterContext(socket.create_connection((host, int(port)), timeout=20))
        slow.sendall(b"G")
        first, second = (self.etcd.call("lease/grant", TTL=600)["ID"] for _ in range(2))
        self.etcd.call("lock/lock", name=b"m", lease=first)
        with contextlib.ExitStack() as waiting:
            waiting.enter_context(self.etcd.open("/v3/lock/lock", {"name": b"m", "lease": second}))
            for _ in range(100):
                waiting.enter_context(self.etcd.watch(key=b"k"))
            harness.wait_for("two contenders", lambda: len(self.etcd.everything()) == 2)
            harness.wait_for("the watches", lambda: self.node.metric("flotilla_watches") > 100)
            self.assertEqual(self.etcd.fetch("/health"), (200, '{"health":"true","reason":""}'))
            slow.sendall(b"ET /version HTTP/1.0\r\n\r\n")
            with slow.makefile() as page:
                self.assertIn("etcdserver", page.read())
        harness.wait_for("the waiter to leave", lambda: len(self.etcd.everything()) == 1)
        harness.wait_for("the watches to end", lambda: self.node.metric("flotilla_watches") < 2)

    def test_wrong_addresses_are_explained(self):
        listen, http = (f"127.0.0.1:{port}" for port in harness.free_ports(2))
        for flags, text in ((("--etcd-listen", f"https://{self.node.etcd}"), "needs certificates"),
                            (("--etcd-listen", "unix://etcd:1"), "is not an address"),
                            (("--etcd-listen", http), "already used by"),
                            (("--etcd-listen", self.node.etcd), "set --etcd-listen to a free port"),
                            (("--etcd-advertise", self.node.etcd), "no effect"),
                            (("--etcd-keyspace", "@leases"), "a keyspace name")):
            result = subprocess.run(
                [harness.program("kvd"), "--data-dir", self.cluster.directory / "other", "--listen",
                 listen, "--http-listen", http, "--bootstrap-expect", "1", *flags],
                capture_output=True, text=True, timeout=30)
            self.assertGreater(result.returncode, 0)
            self.assertIn(text, result.stderr)
        busy = subprocess.run(
            [harness.program("kvd"), "--dev", "--data-dir", self.cluster.directory / "dev",
             "--listen", listen, "--http-listen", http, "--etcd-listen", self.node.etcd],
            capture_output=True, text=True, timeout=30)
        self.assertIn("with --etcd-listen", busy.stderr)
        wrong = self.cluster.kvctl("--timeout", "2s", "status", endpoints=[self.node.etcd],
                                   check=False)
        self.assertIn("serves the etcd API", wrong.stderr)


class Outage(unittest.TestCase):
    def test_streams_end_when_their_node_stops_or_loses_its_cluster(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup)
        first, second, third = cluster.nodes
        last = Gateway(third.etcd, headers={"Grpc-Metadata-Hasleader": "true"})
        with Gateway(first.etcd).watch(key=b"k") as stopped, last.watch(key=b"k") as cut_off:
            first.end(signal.SIGTERM)
            self.assertEqual(next(stopped)["message"], "etcdserver: server stopped")
            revision = last.put(b"k")
            self.assertEqual(int(next(cut_off)["events"][0]["kv"]["mod_revision"]), revision)
            second.end()
            self.assertEqual(next(cut_off)["message"], "etcdserver: no leader")
        self.assertEqual(last.fetch("/health")[0], 503)
        with self.assertRaisesRegex(Refused, "503 etcdserver: no leader"):
            last.put(b"k")
        for seconds_max in 10, 2:  # The first one may wait for an election.
            begun = time.monotonic()
            with last.open("/v3/watch", {"create_request": {"key": b"k"}}) as refused:
                self.assertIn(b"etcdserver: no leader", refused.getresponse().read())
            self.assertLess(time.monotonic() - begun, seconds_max)
        patient = Gateway(third.etcd)
        with patient.open("/v3/kv/range", {"key": b"k"}):
            self.assertEqual(patient.call("maintenance/status")["errors"],
                             ["etcdserver: no leader"])
            third.end(signal.SIGTERM)
        self.assertEqual((first.process.returncode, third.process.returncode), (0, 0))


if __name__ == "__main__":
    harness.start()
    unittest.main(verbosity=2)
