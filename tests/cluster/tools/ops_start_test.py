#!/usr/bin/env python3
"""Starting kvd: --dev, notifications to systemd, and the packaged unit and configuration file.

The program moves itself into a network namespace of its own. Where it may not, it skips the tests
that use the default ports.

usage: ops_start_test.py BIN_DIRECTORY [TEST...]
"""

import ctypes
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import unittest

import harness
import namespaces
from harness import wait_for

harness.start()
PACKAGED_CONFIG = harness.REPOSITORY / "deploy/flotilla.toml"
PACKAGED_UNIT = harness.REPOSITORY / "deploy/flotilla.service"
ENVIRONMENT = {name: value for name, value in os.environ.items()
               if not name.startswith(("FLOTILLA_", "KVCTL_", "NOTIFY_SOCKET"))}
needs_default_ports = unittest.skipUnless(namespaces.enter(), "needs a network namespace")


def free_addresses():
    grpc, http = harness.free_ports(2)
    return ["--listen", f"127.0.0.1:{grpc}", "--http-listen", f"127.0.0.1:{http}"]


def contents(directory):
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in directory.rglob("*")}


class StartTest(harness.Cluster):
    """Runs programs in the test's directory."""

    def run_program(self, name, *arguments, code=0, **options):
        result = subprocess.run([harness.program(name), *arguments], cwd=self.directory,
                                env=ENVIRONMENT, capture_output=True, text=True, timeout=60,
                                **options)
        self.assertEqual(result.returncode, code, result.stderr)
        return result

    def spawn(self, *arguments, **variables):
        """Returns the process, and a function that reads all its output so far."""
        path = self.directory / f"output-{len(list(self.directory.glob('output-*')))}"
        with open(path, "w") as output:
            process = subprocess.Popen([harness.program("kvd"), *arguments], cwd=self.directory,
                                       env={**ENVIRONMENT, **variables}, stdout=output,
                                       stderr=output)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process, path.read_text

    def start_dev(self, *arguments, **variables):
        process, output = self.spawn("--dev", *arguments, **variables)
        wait_for("the banner", lambda: "Ctrl-C" in output() or process.poll() is not None)
        self.assertIsNone(process.poll(), output())
        return process, output

    def wait_for_members(self, addresses):
        def listed():
            result = self.kvctl("member", "list", "-o", "json", endpoints=addresses, check=False)
            members = json.loads(result.stdout)["members"] if result.returncode == 0 else []
            return sorted(member["address"] for member in members) == sorted(addresses)

        wait_for(f"the members to be {addresses}", listed)

    def stop(self, process, how=signal.SIGTERM):
        process.send_signal(how)
        self.assertEqual(process.wait(timeout=60), 0)


class Dev(StartTest):
    def run_suggested_commands(self, banner):
        commands = re.findall(r"^  (kvctl .*)$", banner, re.M)
        self.assertEqual(len(commands), 2, banner)
        results = [self.run_program(*command.split()) for command in commands]
        self.assertIn("hello", results[-1].stdout)

    def test_kvd_alone_suggests_dev(self):
        self.assertIn("`kvd --dev`", self.run_program("kvd", code=2).stderr)
        self.assertEqual(list(self.directory.iterdir()), [])

    @needs_default_ports
    def test_plain_kvctl_works_and_the_data_survives_a_restart(self):
        process, output = self.start_dev()
        self.assertIn(str(self.directory / "flotilla-dev-data"), output())
        self.assertNotIn("--endpoints", output())
        self.run_suggested_commands(output())
        self.stop(process, signal.SIGINT)
        self.start_dev()
        self.assertIn("hello", self.run_program("kvctl", "get", "greeting").stdout)

    @needs_default_ports
    def test_unused_default_endpoints_are_not_reported(self):
        self.start_dev()
        self.run_program("kvctl", "put", "a", "b")  # waits for the shard's first leader
        for command in ("status", "status -o json", "txn list", "lock list", "vacuum status"):
            result = self.run_program("kvctl", *command.split())
            self.assertNotRegex(result.stdout + result.stderr, r":710[23]")
        named = self.run_program("kvctl", "status", "--endpoints",
                                 "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103")
        self.assertRegex(named.stdout, r"127.0.0.1:7102 +unreachable")

    def test_other_addresses_and_another_directory(self):
        for _ in range(2):  # The second start moves the node to new ports.
            addresses = free_addresses()
            process, output = self.start_dev("--data-dir", "elsewhere", *addresses)
            self.run_suggested_commands(output())
            self.wait_for_members([addresses[1]])
            self.stop(process)
        self.assertTrue((self.directory / "elsewhere/IDENTITY").exists())
        self.assertFalse((self.directory / "flotilla-dev-data").exists())

    def test_a_port_in_use_leaves_no_directory_behind(self):
        for position in (1, 3):
            addresses = free_addresses()
            with socket.create_server(("127.0.0.1", int(addresses[position].split(":")[1]))):
                result = self.run_program("kvd", "--dev", *addresses, code=1)
            self.assertIn(f"cannot listen on {addresses[position]}", result.stderr)
            self.assertEqual(list(self.directory.iterdir()), [])

    def test_a_directory_in_use_is_refused(self):
        self.start_dev(*free_addresses())
        result = self.run_program("kvd", "--dev", *free_addresses(), code=1)
        self.assertIn("another kvd", result.stderr)

    def test_an_unwritable_directory_is_named(self):
        def drop_root_override():
            drop_capability, override_permissions = 24, 1
            ctypes.CDLL(None).prctl(drop_capability, override_permissions, 0, 0, 0)

        self.directory.chmod(0o500)
        self.addCleanup(self.directory.chmod, 0o700)
        result = self.run_program("kvd", "--dev", *free_addresses(), code=1,
                                  preexec_fn=drop_root_override)
        self.assertRegex(result.stderr, "flotilla-dev-data.*--data-dir")

    def assert_refuses_all_nodes(self):
        for node in self.nodes:
            node.end()
        for node in self.nodes:
            before = contents(node.data)
            result = self.run_program("kvd", "--dev", "--data-dir", node.data, *free_addresses(),
                                      code=1)
            self.assertIn("without --dev", result.stderr)
            self.assertEqual(contents(node.data), before)

    def test_the_data_of_a_larger_cluster_is_refused(self):
        self.form(2)
        self.assert_refuses_all_nodes()

    def test_the_data_of_a_cluster_that_grew_from_one_node_is_refused(self):
        self.form(1)
        self.nodes.append(harness.Node(self.directory, 2, harness.free_ports(2)))
        self.nodes[1].start(self.join, 0)
        self.wait_ready()
        self.assert_refuses_all_nodes()


class Member(StartTest):
    def test_only_a_member_starts_without_join_and_bootstrap_expect(self):
        addresses = free_addresses()
        for check in ([], ["--check-config"]):
            result = self.run_program("kvd", "--bootstrap-expect=0", *addresses, *check, code=2)
            self.assertRegex(result.stderr, "^error: no cluster is configured.*`flotilla-data`")
        self.assertEqual(list(self.directory.iterdir()), [])

        for expect in (1, 0, 3):
            process, _ = self.spawn(f"--bootstrap-expect={expect}", *addresses)
            wait_for("the node", lambda: process.poll() is not None
                     or harness.fetch(f"http://{addresses[3]}/readyz")[0] == 200)
            self.kvctl("put", f"key{expect}", "value", endpoints=[addresses[1]])
            self.assertEqual(self.kvctl("get", "key1", endpoints=[addresses[1]]).stdout, "value")
            self.stop(process)
        self.run_program("kvd", "--bootstrap-expect=0", "--check-config")

        (self.directory / "flotilla-data/IDENTITY").write_text("corrupt")
        self.assertIn("IDENTITY", self.run_program("kvd", *addresses, code=1).stderr)


class CheckConfig(StartTest):
    def test_it_warns_of_caches_that_exceed_the_memory(self):
        check = ("kvd", "--bootstrap-expect=1", "--check-config")
        self.assertNotIn("the caches may take", self.run_program(*check).stderr)
        for flag in ("--block-cache", "--write-buffer", "--wal-cache"):
            self.assertIn("the caches may take", self.run_program(*check, flag, "100TiB").stderr)


class Plaintext(StartTest):
    @needs_default_ports
    def test_only_a_node_that_listens_beyond_loopback_warns(self):
        for host, warns in (("127.0.0.1", False), ("0.0.0.0", True)):
            process, output = self.spawn(
                "--data-dir", host, "--listen", f"{host}:7101", "--advertise", "127.0.0.1:7101",
                "--bootstrap-expect", "1")
            wait_for("the start", lambda: "listening on" in output() or process.poll() is not None)
            self.stop(process)
            self.assertEqual("accepts plaintext from other machines" in output(), warns, output())


class Notifications(StartTest):
    def listen(self, address):
        self.manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.addCleanup(self.manager.close)
        self.manager.bind(re.sub("^@", "\0", address))
        self.manager.settimeout(60)
        return address

    def receive_until(self, text):
        """Returns the notifications up to the first one that contains `text`."""
        received = []
        while not received or text not in received[-1]:
            self.assertLess(len(received), 100, received)
            received.append(self.manager.recv(4096).decode())
        return received

    def test_ready_then_stopping_on_both_kinds_of_address(self):
        for address in (str(self.directory / "notify"), f"@flotilla-test-{os.getpid()}"):
            addresses = free_addresses()
            process, _ = self.spawn("--bootstrap-expect=1", "--shutdown-grace=1m", *addresses,
                                    NOTIFY_SOCKET=self.listen(address))
            received = self.receive_until(f"STATUS=Serving on {addresses[1]}")
            self.assertIn("write-ahead log", received[0])
            self.assertNotIn("READY=1", received[0])
            self.assertEqual("".join(received).count("READY=1\n"), 1)
            self.assertEqual(harness.fetch(f"http://{addresses[3]}/healthz", 30)[0], 200)
            process.send_signal(signal.SIGHUP)
            self.stop(process)
            extension = re.search(r"^EXTEND_TIMEOUT_USEC=(\d+)$",
                                  self.receive_until("STOPPING=1")[-1], re.M)
            self.assertGreater(int(extension[1]), 80_000_000)

    def test_the_first_node_is_ready_before_its_peers_start(self):
        self.nodes = [harness.Node(self.directory, n, harness.free_ports(2)) for n in (1, 2, 3)]
        self.join = [node.address for node in self.nodes]
        self.nodes[0].env = {"NOTIFY_SOCKET": self.listen(str(self.directory / "notify"))}
        self.start(self.nodes[0])
        self.assertIn("STATUS=Waiting for the other nodes", self.receive_until("READY=1")[-1])
        for node in self.nodes[1:]:
            self.start(node)
        self.assertNotIn("READY=1", "".join(self.receive_until("STATUS=Serving")))

    def test_a_node_that_cannot_start_is_never_ready(self):
        (self.directory / "file").touch()
        process, _ = self.spawn("--bootstrap-expect=1", "--data-dir=file", *free_addresses(),
                                NOTIFY_SOCKET=self.listen(str(self.directory / "notify")))
        self.assertEqual(process.wait(timeout=60), 1)
        self.manager.setblocking(False)
        with self.assertRaises(BlockingIOError):
            self.receive_until("READY=1")

    def test_a_failed_notification_is_logged_once_and_sent_again(self):
        address = str(self.directory / "notify")
        process, output = self.start_dev(*free_addresses(), NOTIFY_SOCKET=address)
        self.listen(address)
        self.receive_until("READY=1")
        self.stop(process)
        self.assertEqual(output().count("cannot notify the service manager"), 1, output())

    def test_an_invalid_address_does_not_stop_the_node(self):
        for address, cause in (("relative", "expected /PATH"), ("/" + "x" * 200, "too long")):
            process, output = self.start_dev(*free_addresses(), NOTIFY_SOCKET=address)
            self.stop(process)
            self.assertIn(cause, output())


class PackagedFiles(StartTest):
    def settings(self, *arguments):
        """Maps each key to its value and its source."""
        result = self.run_program("kvd", *arguments, "--print-config")
        self.assertEqual(result.stderr, "")
        return {key: (value, source) for key, value, source
                in re.findall(r'^(\w+) = +"(.*)" +# (.*)$', result.stdout, re.M)}

    def write_config(self, name, text):
        (self.directory / name).write_text(text)
        return name

    def three_node_config(self, number, addresses):
        """Follows the file's instructions, with `addresses` in place of db1 to db3."""
        text = PACKAGED_CONFIG.read_text()
        lines = "\n".join(re.findall(r"^#   (\w+ = .*)$", text, re.M))
        lines = lines.replace('advertise = "db1', f'advertise = "db{number}')
        lines = lines.replace("0.0.0.0:7101", addresses[number - 1])
        lines = re.sub(r"db(\d):7101", lambda host: addresses[int(host[1]) - 1], lines)
        return self.write_config(f"{number}.toml",
                                 re.sub("^bootstrap_expect = 1$", lines, text, flags=re.M))

    def test_the_file_lists_every_option_with_its_default(self):
        packaged = self.settings("--config", PACKAGED_CONFIG)
        self.assertEqual(
            {key: value for key, (value, source) in packaged.items() if source != "default"},
            {"data_dir": "/var/lib/flotilla/data", "bootstrap_expect": "1"})
        text = re.sub(r"^#(\w+ = )", r"\1", PACKAGED_CONFIG.read_text(), flags=re.M)
        uncommented = self.settings("--config", self.write_config("all.toml", text))
        self.assertEqual([key for key in packaged if uncommented[key][1] == "default"], [])
        self.assertEqual([key for key in packaged if uncommented[key][0] != packaged[key][0]], [])

    @needs_default_ports
    def test_the_file_starts_a_one_node_cluster(self):
        self.spawn("--config", PACKAGED_CONFIG, "--data-dir=data")
        wait_for("the node", lambda: harness.fetch("http://127.0.0.1:7201/readyz")[0] == 200)
        self.run_program("kvctl", "put", "k", "v")

    def test_a_node_that_ran_alone_keeps_its_data_when_the_file_is_edited(self):
        alone = free_addresses()
        process, _ = self.spawn("--config", PACKAGED_CONFIG, "--data-dir=data1", *alone)
        wait_for("the node", lambda: harness.fetch(f"http://{alone[3]}/readyz")[0] == 200)
        self.kvctl("put", "k", "kept", endpoints=[alone[1]])
        self.stop(process)

        addresses = [f"127.0.0.1:{port}" for port in harness.free_ports(6)]
        outputs = []
        for number, http in enumerate(addresses[3:], 1):
            outputs.append(self.spawn("--config", self.three_node_config(number, addresses),
                                      f"--data-dir=data{number}", f"--http-listen={http}")[1])
            wait_for(f"node {number}", lambda: harness.fetch(f"http://{http}/readyz")[0] == 200)
        self.wait_for_members(addresses[:3])
        self.assertIn("already holds a one-node cluster", outputs[0]())
        self.assertIn("kept", self.kvctl("get", "k", endpoints=[addresses[2]]).stdout)

    @unittest.skipUnless(shutil.which("systemd-analyze"), "needs systemd-analyze")
    def test_systemd_accepts_the_unit(self):
        unit = self.directory / PACKAGED_UNIT.name
        unit.write_text(
            PACKAGED_UNIT.read_text().replace("/usr/bin/kvd", str(harness.program("kvd"))))
        result = subprocess.run(["systemd-analyze", "verify", "--man=no", unit],
                                capture_output=True, text=True, timeout=60)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertNotIn(unit.name, result.stdout + result.stderr)


if __name__ == "__main__":
    unittest.main(verbosity=2)
