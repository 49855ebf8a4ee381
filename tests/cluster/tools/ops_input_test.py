#!/usr/bin/env python3
"""Input as people type and save it, given to real kvctl and kvd processes.

usage: ops_input_test.py BIN_DIRECTORY [TEST...]
"""

import subprocess
import unittest

import harness
from harness import wait_for
from terminal import Terminal

harness.start()
USAGE = 2  # the exit code of both programs for invalid input


class Input(harness.Cluster):
    def run_script(self, command, content):
        """Gives `content` to `batch` and `txn` as a file, and to the shell through a pipe."""
        path = self.directory / "script"
        path.write_bytes(content)
        arguments = [command] if command == "shell" else [command, "-f", path]
        result = subprocess.run(
            [harness.program("kvctl"), "--endpoints", self.endpoints(), *arguments],
            input=content, capture_output=True, timeout=60)
        return result.returncode, result.stderr.decode(errors="replace")

    def terminal(self, command, prompt, locale):
        terminal = self.enterContext(Terminal(
            [harness.program("kvctl"), "--endpoints", self.endpoints(), command],
            self.directory, locale))
        terminal.read_until(prompt)
        return terminal

    def test_every_way_of_saving_a_script_gives_the_same_result(self):
        self.form(1)
        forms = [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-8", "\r"), ("utf-16", "\r\n"),
                 ("utf-16-be", "\n")]
        expected = {}
        for command in ("batch", "txn", "shell"):
            for number, (encoding, line_end) in enumerate(forms):
                key = f"{command}{number}"
                lines = [f"PUT {key}/town Malmö  # it's in Sweden", "  # nobody's \\key", "",
                         f'put {key}/json {{"ids":["a","b"]}}']
                if command == "txn":
                    lines.append("COMMIT")
                with self.subTest(command=command, encoding=encoding, line_end=line_end):
                    content = line_end.join(lines).encode(encoding)
                    self.assertEqual(self.run_script(command, content), (0, ""))
                expected |= {f"{key}/town": "Malmö", f"{key}/json": '{"ids":["a","b"]}'}
        self.assertEqual(self.rows(), expected)

    def test_an_ambiguous_script_gets_its_position_and_cause(self):
        self.form(1)
        for command in ("batch", "txn", "shell"):
            with self.subTest(command=command):
                code, message = self.run_script(command, b"# paths\nput dir D:\\work\n")
                self.assertEqual(code, USAGE)
                self.assertIn(":2:11: unknown escape \\w", message)
        code, message = self.run_script("txn", b"begin\nput colour #00ff00\ncommit\n")
        self.assertEqual(code, USAGE)
        self.assertRegex(message, r":2: .*`#` in column 12 began a comment.*quotes")
        code, message = self.run_script("shell", b"\nput town New York\n")
        self.assertEqual(code, USAGE)
        self.assertIn("standard input:2: unexpected argument 'York'", message)
        self.assertIn("has no command", self.run_script("txn", b"# put a 1\n")[1])
        self.assertEqual(self.rows(), {})

        code, message = self.run_script("batch", b"put colour #00ff00\nput n 7;\n")
        self.assertEqual(code, 0)
        self.assertRegex(message, r"^warning: .*:2:8: this `;` is part of the word[^\n]*\n$")
        self.assertEqual(self.rows(), {"colour": "#00ff00", "n": "7;"})

    def test_a_terminal_is_read_as_utf8_in_any_locale(self):
        self.form(1)
        text = "Malmö-é€𝄞"
        for locale in ("C", "C.UTF-8", "xx_XX.missing"):
            shell = self.terminal("shell", "kvctl> ", locale)
            # The backspace erases all bytes of the last character.
            self.assertIn("ok", shell.enter(f"put {locale} {text}ß\x7f", "kvctl> "))
        self.assertIn("not UTF-8", shell.enter("put latin café!", "kvctl> ", "latin-1"))
        self.assertIn("column 8: unknown escape", shell.enter("put a b\\c", "kvctl> "))

        txn = self.terminal("txn", "txn> ", "C")
        txn.enter("BEGIN TRANSACTION ISOLATION LEVEL REPEATABLE READ;", "txn*> ")
        listed = self.json("txn", "list")["transactions"]
        self.assertEqual([one["isolation"] for one in listed], ["repeatable read"])
        self.assertIn("committed", txn.enter(f"put txn {text}; commit", "txn> "))
        self.assertEqual(self.rows(), dict.fromkeys(("C", "C.UTF-8", "xx_XX.missing", "txn"), text))

    def test_what_kvctl_prints_can_be_given_back(self):
        self.form(1)
        self.kvctl("put", "k", "old")
        version = self.json("history", "k")["versions"][0]
        wait_for("the next millisecond",
                 lambda: int(self.kvctl("timestamp").stdout) >> 18 > int(version["version"]) >> 18)
        self.kvctl("put", "k", "new")
        for time in (version["version"], version["time"], version["time"].replace(" ", "T")):
            self.assertEqual(self.kvctl("get", "k", "--at", time).stdout, "old")

        self.kvctl("keyspace", "create", "logs", "--replicas", "1", "--retention", "1d 2h",
                   "--replication", "async", "--max-lag-bytes", "1.5 MiB")
        shown = self.kvctl("keyspace", "show", "logs").stdout
        self.assertIn("1d 2h", shown)
        self.assertIn("1.5 MiB", shown)

    def test_transactions_take_the_spelling_of_sql(self):
        self.form(1)
        self.kvctl("txn", "-c", "begin read committed, read write; put a 1; SAVEPOINT S; put b 2; "
                   "ROLLBACK TO SAVEPOINT S; COMMIT WORK")
        self.assertEqual(self.rows(), {"a": "1"})
        locked = self.kvctl("txn", "-c", "START TRANSACTION; GET a FOR UPDATE SKIP LOCKED")
        self.assertEqual((locked.stdout, locked.stderr), ("1\n", ""))
        self.kvctl("txn", "--if", "a IS 1", "--then", "PUT a 2\nput b 3")
        self.assertEqual(self.rows(), {"a": "2", "b": "3"})

    def test_a_node_joins_by_url_and_kvctl_uses_every_endpoint(self):
        self.form(1)
        first = self.nodes[0]
        ports = harness.free_ports(3)
        second = harness.Node(self.directory, 2, ports)
        self.nodes.append(second)
        second.start([f" http://{first.address}/"], 0)
        self.wait_ready([second], 30)
        self.kvctl("put", "k", "v", endpoints=[f"127.0.0.1:{ports[2]}", f" {second.address}"])

    def test_kvd_checks_a_file_that_was_written_by_hand(self):
        path = self.directory / "kvd.toml"
        path.write_text('bootstrap_expect = 1\r\nlisten = ":7301"\r\nlog_level = "Debug"\r\n'
                        'vacuum_age = "2h15m"\r\nwrite_buffer = "0.5GB"\r\nwal_cache = 32\r\n',
                        encoding="utf-16")
        result = subprocess.run([harness.program("kvd"), "--config", path, "--check-config"],
                                capture_output=True, text=True, timeout=60)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertIn("kvd.toml:6:1: wal-cache: `32` has no unit", result.stderr)
        self.assertIn("`:7301` means all interfaces", result.stderr)


if __name__ == "__main__":
    unittest.main(verbosity=2)
