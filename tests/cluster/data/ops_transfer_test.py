#!/usr/bin/env python3
"""kvctl export and kvctl import against a running node.

usage: ops_transfer_test.py BIN_DIRECTORY [TEST...]
"""

import base64
import csv
import json
import os
import resource
import signal
import socket
import subprocess
import unittest

import harness
from harness import wait_for

harness.start()
FAILED, USAGE, REFUSED = 1, 2, 6  # exit codes
AWKWARD = {b"=cmd|' /C calc'!A0": b"@SUM(A1)", b"007": b"-5", b"'=x": b"a;=1+1", b"empty": b"",
           b"\x00\xff": bytes(range(256)), b"lines": b'a,"b"\nc', b"cr": b"\r=1",
           "Zürich".encode(): b" padded ", b"key": b"value"}


def json_lines(rows):
    return "".join(json.dumps({"key_base64": base64.b64encode(key).decode(),
                               "value_base64": base64.b64encode(value).decode()}) + "\n"
                   for key, value in rows.items()).encode()


def numbered_csv(count, value="v"):
    return ("key,value\n" + "".join(f"k{i:06},{value}\n" for i in range(count))).encode()


class Transfer(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = harness.start_cluster(cls.addClassCleanup, 1)

    def setUp(self):
        self.keyspace = self.id().rsplit(".test_", 1)[1].replace("_", "-")[:30]
        self.files = self.cluster.directory / self.keyspace
        self.files.mkdir()
        self.cluster.kvctl("keyspace", "create", self.keyspace)

    def command(self, *words, keyspace=None):
        return [harness.program("kvctl"), "--endpoints", self.cluster.endpoints(),
                "--keyspace", keyspace or self.keyspace, *words]

    def kvctl(self, *words, code=0, keyspace=None, **options):
        """Returns standard output, or standard error if `code` is that of a failure."""
        done = subprocess.run(self.command(*words, keyspace=keyspace), cwd=self.files,
                              capture_output=True, timeout=60, **options)
        self.assertEqual(done.returncode, code, done.stderr)
        return (done.stderr if code else done.stdout).decode()

    def spawn(self, *words):
        process = self.enterContext(subprocess.Popen(
            self.command(*words), cwd=self.files, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            stderr=subprocess.PIPE))
        self.addCleanup(process.kill)
        return process

    def rows(self, keyspace=None):
        found = json.loads(self.kvctl("scan", "-o", "json", keyspace=keyspace))["rows"]
        return {base64.b64decode(row["key"]): row for row in found}

    def values(self, keyspace=None):
        return {key: base64.b64decode(row["value"]) for key, row in self.rows(keyspace).items()}

    def start_stalled_export(self):
        """Starts an export of several pages, which blocks on its pipe within the first."""
        self.kvctl("import", input=numbered_csv(12_000))
        export = self.spawn("export", "--prefix", "k")
        self.assertEqual(json.loads(export.stdout.readline())["key"], "k000000")
        return export

    def abort_transactions(self):
        for one in self.cluster.json("txn", "list")["transactions"]:
            self.cluster.kvctl("txn", "abort", one["transaction_id"], check=False)

    def test_round_trip(self):
        self.kvctl("import", input=json_lines(AWKWARD))
        self.kvctl("put", "lease", "1", "--ttl", "1h")
        expiry = int(self.rows()[b"lease"]["expires_at_ms"])
        for name in ("csv", "jsonl"):
            self.cluster.kvctl("keyspace", "create", name, "--partitioning", "hash",
                               "--shards", "3")
            self.assertIn("exported 10 rows", self.kvctl("export", f"all.{name}"))
            self.assertEqual(self.kvctl("import", f"all.{name}", keyspace=name),
                             "imported 10 rows\n")
            self.assertEqual(self.values(name), {**AWKWARD, b"lease": b"1"})
            self.assertAlmostEqual(int(self.rows(name)[b"lease"]["expires_at_ms"]), expiry,
                                   delta=5000)
        for separator in ",;\t":
            with open(self.files / "all.csv", newline="", encoding="utf-8-sig") as file:
                for row in csv.reader(file, delimiter=separator):
                    for cell in row:
                        self.assertNotRegex(cell, r"^[=+\-@\t\r]")

    def test_ranges_and_at(self):
        self.kvctl("import", input=b"key,value\na,1\nb/1,2\nc,3\n")
        before = self.kvctl("timestamp").strip()
        self.kvctl("put", "b/1", "new")
        for words in (["--prefix", "b/"], ["--from", "b", "--to", "c"]):
            self.assertEqual(self.kvctl("export", "--at", before, *words),
                             '{"key":"b/1","value":"2"}\n')

    def test_duplicates_and_expired_rows(self):
        (self.files / "in").write_text("key;value;ttl;expires_at\n"
                                       + "".join(f"a;{i};1h\n" for i in range(5000))
                                       + "a;last\nb;2;5m\nold;3;;2020-01-01T00:00:00Z\n", "utf-16")
        self.assertEqual(json.loads(self.kvctl("import", "in", "--dry-run", "-o", "json")),
                         {"rows": "5002", "expired": "1", "dry_run": True})
        self.assertEqual(self.values(), {})
        self.assertEqual(self.kvctl("import", "in"), "imported 5002 rows, skipping 1 expired\n")
        self.assertEqual(self.values(), {b"a": b"last", b"b": b"2"})
        self.assertEqual(["expires_at_ms" in row for row in self.rows().values()], [False, True])

    def test_windows_1252(self):
        text = "key;value\nZürich;5 €\n".encode("cp1252")
        self.assertIn("--encoding windows-1252", self.kvctl("import", input=text, code=USAGE))
        self.kvctl("import", "--encoding", "windows-1252", input=text)
        self.assertEqual(self.kvctl("get", "Zürich"), "5 €")

    def test_a_mistake_in_a_file_or_pipe(self):
        text = numbered_csv(4500) + b"a,1,5\n"
        (self.files / "bad.csv").write_bytes(text)
        self.assertRegex(self.kvctl("import", "bad.csv", code=USAGE),
                         r"bad.csv:4502: .*\n.*nothing was written")
        self.assertEqual(self.kvctl("count"), "0\n")
        self.assertRegex(self.kvctl("import", input=text, code=USAGE),
                         r"standard input:4502: .*\n.*4500 rows were written")
        self.assertEqual(self.kvctl("count"), "4500\n")
        self.assertIn("cannot read", self.kvctl("import", "missing.csv", code=USAGE))
        self.assertIn("nothing was written",
                      self.kvctl("import", input=numbered_csv(1), keyspace="missing", code=FAILED))

    def test_a_check_lists_several_mistakes(self):
        (self.files / "bad.csv").write_text("key,value\n,1\na,1\nb,1,2\n")
        self.assertRegex(self.kvctl("import", "bad.csv", code=USAGE),
                         r"csv:2: the key is empty\n.*csv:4: .*\nhint: +nothing was written\n$")
        self.assertEqual(self.kvctl("count"), "0\n")
        errors = self.kvctl("import", "--dry-run", input=b'{"key":"a"}\n' * 50, code=USAGE)
        self.assertEqual(errors.count("error:"), 10)
        self.assertIn("stopped after 10 mistakes", errors)

    def test_a_dry_run_checks_the_keyspace_if_there_is_a_cluster(self):
        self.assertRegex(self.kvctl("import", "--dry-run", input=b"key,value\n,1\n",
                                    keyspace="missing", code=FAILED),
                         r"no keyspace missing.*\n.*:2: the key is empty")
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            done = subprocess.run(
                [harness.program("kvctl"), "--endpoints", f"127.0.0.1:{closed.getsockname()[1]}",
                 "--timeout", "200ms", "import", "--dry-run"],
                input=numbered_csv(2), capture_output=True, timeout=60)
        self.assertEqual((done.returncode, done.stdout), (0, b"would import 2 rows\n"))
        self.assertIn(b"the keyspace was not checked", done.stderr)

    def test_size_limits(self):
        largest = b"k" * (16 << 10) + b"," + b"v" * (8 << 20)
        self.kvctl("import", "--no-header", input=largest)
        self.assertIn(largest.decode(), self.kvctl("export", "--format", "csv"))
        self.assertIn(":1: the value has 8388609 bytes",
                      self.kvctl("import", "--no-header", input=largest + b"v", code=REFUSED))
        self.assertIn(":1: the line is longer", self.kvctl("import", "/dev/zero", code=REFUSED))

    def test_failed_exports(self):
        self.kvctl("import", input=numbered_csv(100))
        (self.files / "out.csv").write_text("earlier")
        self.assertIn("out.csv was not created or changed", self.kvctl(
            "export", "out.csv", code=FAILED,
            preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (100, 100))))
        self.kvctl("export", "out.csv", keyspace="missing", code=FAILED)
        self.assertEqual(os.listdir(self.files), ["out.csv"])
        self.assertEqual((self.files / "out.csv").read_text(), "earlier")
        self.assertIn("No space left", self.kvctl("export", "/dev/full", code=FAILED))

    def test_a_closed_pipe(self):
        export = self.start_stalled_export()
        export.stdout.close()
        self.assertEqual(export.wait(timeout=30), FAILED)
        self.assertIn(b"Broken pipe", export.stderr.read())

    def test_the_snapshot_outlives_its_transaction(self):
        export = self.start_stalled_export()
        self.kvctl("put", "k011999", "new")
        self.kvctl("delete", "k011000")
        self.abort_transactions()
        self.assertEqual([json.loads(line) for line in export.stdout],
                         [{"key": f"k{i:06}", "value": "v"} for i in range(1, 12_000)])
        self.assertEqual(export.wait(timeout=30), 0)

    def test_history_is_gone(self):
        self.cluster.kvctl("keyspace", "alter", self.keyspace, "--retention", "1ms")
        self.kvctl("put", "k", "1")
        before = self.kvctl("timestamp").strip()
        self.kvctl("put", "k", "2")

        def refusal():
            self.kvctl("vacuum", "run")
            done = subprocess.run(self.command("export", "--at", before), capture_output=True)
            return done.returncode == FAILED and done.stderr

        self.assertIn(b"is no longer available", wait_for("the vacuum", refusal, pause=0.5))

    def test_ctrl_c_reports_the_rows(self):
        load = self.spawn("import")
        load.stdin.write(numbered_csv(4000))
        load.stdin.flush()
        wait_for("the first batch", lambda: self.kvctl("count") == "4000\n")
        load.send_signal(signal.SIGINT)
        self.assertEqual(load.wait(timeout=30), FAILED)
        self.assertIn(b"4000 rows were written", load.stderr.read())


if __name__ == "__main__":
    unittest.main()
