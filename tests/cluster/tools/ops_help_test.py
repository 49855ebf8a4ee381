#!/usr/bin/env python3
"""kvctl's help, its examples, the generated reference, completion, and Ctrl-C at its prompts.

usage: ops_help_test.py BIN_DIRECTORY [TEST...]
"""

import functools
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

import harness
from harness import wait_for
from terminal import Terminal

harness.start()
BINARIES = harness.program("kvctl").parent
SCRIPTS = harness.REPOSITORY / "scripts"
sys.dont_write_bytecode = True
sys.path.insert(0, str(SCRIPTS))
import reference  # noqa: E402

NO_NODE = f"127.0.0.1:{harness.free_ports(1)[0]}"  # keeps kvctl away from its default endpoints
USAGE = 2  # the exit code for an invalid command line
GLOBAL_FLAGS = {"--help", "--endpoints", "--keyspace", "--timeout", "--consistency", "--at",
                "--staleness", "--session", "--output", "--hex", "--no-color", "--verbose"}


@functools.cache
def pages():
    """The help of every command, by its name without `kvctl`."""
    return {" ".join(page.path[1:]): page for page in reference.read_page(BINARIES, "kvctl").walk()}


def run(*command, **options):
    env = {**os.environ, "PATH": f"{BINARIES}:{os.environ['PATH']}", "KVCTL_ENDPOINTS": NO_NODE,
           **options.pop("env", {})}
    return subprocess.run(command, env=env, capture_output=True, text=True, timeout=120,
                          stdin=subprocess.DEVNULL, **options)


def generate(*arguments):
    return run(sys.executable, SCRIPTS / "reference.py", "--bin", BINARIES, *arguments)


class Help(unittest.TestCase):
    def test_every_command_has_a_description_an_example_and_the_global_flags(self):
        self.assertGreater(len(pages()), 70)
        for name, page in pages().items():
            with self.subTest(name):
                self.assertRegex(page.summary(), r"^[A-Z].*\.$")
                self.assertIn(page.name(), "\n".join(page.section("Examples").blocks[0].lines))
                rows = [row for section in page.sections for row in section.rows()]
                for term, text in rows:
                    self.assertRegex(text, r"\.( \[[^]]+\])*$", term)
                    self.assertNotRegex(term, r"\b(UINT|INT|FLOAT)\b")
                flags = set(re.findall(r"--[\w-]+", " ".join(term for term, _ in rows)))
                self.assertLessEqual(GLOBAL_FLAGS, flags)
                # An option without a description would turn its whole section into plain text.
                for title in ("Arguments", "Options"):
                    for block in page.section(title).blocks:
                        self.assertIsInstance(block, reference.Items)

                text = run("kvctl", "help", *page.path[1:]).stdout
                self.assertTrue(text.startswith(f"Usage: {page.usage}\n"), text)
                self.assertLessEqual(max(map(len, text.splitlines())), 100)

    def test_no_help_or_hint_names_the_development_script(self):
        for source in (harness.REPOSITORY / "cmd" / "kvctl").rglob("*.cc"):
            self.assertNotIn("./dev", source.read_text(), source)
        refused = run("kvctl", "get", "k")
        self.assertIn("`kvd --dev`", refused.stderr)

    def test_version(self):
        for flags in ([], ["-o", "json"]):
            self.assertEqual(run("kvctl", "--version", *flags, check=True).stdout,
                             run("kvctl", "version", *flags, check=True).stdout)
        mistaken = run("kvctl", "cas", "k", "v", "--version", "5")
        self.assertEqual((mistaken.returncode, mistaken.stdout), (USAGE, ""))

    def test_an_incomplete_command_line_says_what_is_missing(self):
        for words, expected in (([], "Data commands:"),
                                (["member"], "needs a subcommand: list, add, remove, promote"),
                                (["help", "shard", "splt"], "did you mean split?"),
                                (["txn", "-c", "x", "-f", "y"], "excludes")):
            result = run("kvctl", *words)
            self.assertEqual((result.returncode, result.stdout), (USAGE, ""))
            self.assertIn(expected, result.stderr)


class Reference(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.files = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        generate("--install-files", cls.files).check_returncode()

    def test_the_committed_pages_are_current(self):
        result = generate("--check")
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_a_stale_page_is_reported(self):
        (self.files / "kvd.md").write_text("# kvd\n")
        result = generate("--check", "--docs", self.files)
        self.assertEqual(result.returncode, 1)
        self.assertIn("kvd.md is out of date", result.stderr)

    @unittest.skipUnless(shutil.which("groff"), "groff is not installed")
    def test_the_man_pages_render_without_warnings(self):
        for name, expected in (("kvd", "--data-dir"), ("kvctl", r"printf 'put color blue\nget")):
            page = run("groff", "-man", "-ww", "-Tutf8", "-P-cbou", self.files / f"man1/{name}.1")
            self.assertEqual((page.returncode, page.stderr), (0, ""))
            self.assertIn(expected, page.stdout)

    def complete_in_bash(self, *words):
        script = ('source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); '
                  'read -ra spec < <(complete -p "$1"); "${spec[-2]}"; echo "${COMPREPLY[@]}"')
        return run("bash", "-c", script, self.files / "bash" / words[0], *words).stdout.split()

    def test_bash_completion(self):
        for words, expected in ((["kvctl", "keys"], ["keyspace"]),
                                (["kvctl", "job", ""], ["cancel", "list", "watch"]),
                                (["kvctl", "help", "shard", "sp"], ["split"]),
                                (["kvctl", "put", "k", "--tt"], ["--ttl"]),
                                (["kvctl", "get", "-o", ""], ["table", "json", "plain"]),
                                (["kvctl", "--endpoints", ""], []),
                                (["kvd", "--data"], ["--data-dir"])):
            self.assertEqual(self.complete_in_bash(*words), expected, words)

    @unittest.skipUnless(shutil.which("fish"), "fish is not installed")
    def test_fish_completion(self):
        script = f"source {self.files}/fish/kvctl.fish; complete -C 'kvctl job '"
        self.assertEqual(run("fish", "-c", script, env={"HOME": str(self.files)}).stdout.split(),
                         ["cancel", "list", "watch"])

    @unittest.skipUnless(shutil.which("zsh"), "zsh is not installed")
    def test_zsh_completion(self):
        compinit = "autoload -U compinit; compinit -u -D"
        for setup in (f"fpath=({self.files}/zsh $fpath); {compinit}",
                      f"{compinit}; source {self.files}/zsh/_kvctl"):
            with Terminal(["zsh", "-f"], self.files) as zsh:
                zsh.type(f"{setup}; echo set''up\r")
                zsh.read_until("setup")
                zsh.type("kvctl completion ba\t\r")
                zsh.read_until("completion for bash")


class KvctlCluster(harness.Cluster):
    def form_with_tls(self):
        """Forms a cluster of one node, and returns the directory of its certificates."""
        certs = self.directory / "tls"
        harness.run(BINARIES / "kvctl", "cert", "create", "--dir", certs, "--hosts", "127.0.0.1")
        self.FLAGS = ("--tls-dir", certs)
        self.wait_ready = lambda *_: wait_for("the node", lambda: self.kvctl(
            "--tls-dir", certs, "put", "k", "v", check=False).returncode == 0)
        self.form(1)
        return certs

    def hold_lock(self, key):
        """Opens a transaction that locks `key`, and returns its ID."""
        holder = self.enterContext(subprocess.Popen(
            [BINARIES / "kvctl", "--endpoints", self.endpoints(), "txn", "-o", "json"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        self.addCleanup(holder.kill)
        print(f"begin pessimistic; get {key} for update", file=holder.stdin, flush=True)
        begun = json.loads(holder.stdout.readline())
        holder.stdout.readline()
        return begun["transaction_id"]


class Prompts(KvctlCluster):
    def open(self, *arguments, prompt):
        self.form(1)
        terminal = self.enterContext(Terminal(
            [BINARIES / "kvctl", "--endpoints", self.endpoints(), *arguments], self.directory))
        terminal.read_until(prompt)
        return terminal

    def wait_for_a_waiter(self):
        wait_for("a lock wait", lambda: any(lock["waiting"] != "0"
                                            for lock in self.json("lock", "list")["locks"]))

    def test_the_password_prompt(self):
        tls = ["--tls-dir", self.form_with_tls()]
        kvctl = [BINARIES / "kvctl", "--endpoints", self.endpoints(), *tls]
        with Terminal([*kvctl, "user", "add", "alice"], self.directory) as adding:
            adding.read_until("New password of alice: ")
            self.assertNotIn("secret", adding.enter("long secret", "Repeat it: "))
            adding.enter("long secret", "added user alice")
        with Terminal([*kvctl, "--user", "alice", "get", "k"], self.directory) as cancelled:
            cancelled.read_until("Password of alice: ")
            cancelled.type("half\x03")
            cancelled.read_until("cancelled")
            self.assertEqual(cancelled.process.wait(timeout=30), 1)
        with Terminal([*kvctl, "--user", "alice", "shell"], self.directory) as shell:
            shell.read_until("Password of alice: ")
            shell.enter("long secret", "kvctl> ")
            for _ in range(2):
                self.assertIn("user\talice", shell.enter("auth status", "kvctl> "))

    def test_ctrl_c_in_the_shell(self):
        prompt = "kvctl> "
        shell = self.open("shell", "--timeout", "5m", prompt=prompt)
        shell.type("put discarded 1")
        shell.read_until("discarded 1")
        shell.type("\x03")
        shell.read_until(prompt)
        self.assertIn("ok", shell.enter("put kept 1", prompt))
        self.assertEqual(self.rows(), {"kept": "1"})

        # A call of the admin client that never ends, and one that waits for a lock.
        shell.type("job watch\r")
        shell.read_until("job watch\r\n")
        self.kvctl("shard", "split", "2", "--at", "m")
        shell.read_until("split shard 2")
        shell.type("\x03")
        self.assertIn("cancelled", shell.read_until(prompt))
        self.hold_lock("kept")
        shell.type("txn -c 'get kept for update'\r")
        self.wait_for_a_waiter()
        shell.type("\x03")
        self.assertIn("cancelled", shell.read_until(prompt))

        # A prompt inside the shell handles Ctrl-C itself.
        shell.enter("txn", "txn> ")
        shell.type("\x03")
        shell.read_until("txn> ")
        self.assertNotIn("cancelled", shell.enter("exit", prompt))

        self.assertIn("Data commands:", shell.enter("help", prompt))
        self.assertIn("Usage: kvctl shard split", shell.enter("help shard split", prompt))
        shell.type("\x04")
        self.assertEqual(shell.process.wait(timeout=30), 0)

    def test_a_prompt_appears_only_in_raw_mode(self):
        """A Ctrl-D that is typed in canonical mode is lost in the switch to raw mode."""
        self.form(1)
        for command in ("shell", "txn"):
            with Terminal([BINARIES / "kvctl", "--endpoints", self.endpoints(), command],
                          self.directory, suspend_output=True) as terminal:
                wait_for("raw mode", terminal.in_raw_mode, seconds=20)

    def test_the_shell_keeps_its_session_from_one_command_to_the_next(self):
        shell = self.open("shell", "--session", "begin", prompt="kvctl> ")
        written = re.search(r"session: \S+", shell.enter("put k v", "kvctl> "))[0]
        self.assertIn(written, shell.enter("version", "kvctl> "))

    def test_ctrl_c_in_a_transaction(self):
        txn = self.open("txn", "--lock-timeout", "5m", prompt="txn> ")
        txn.enter("put kept 1", "txn*> ")
        txn.type("put discarded 1")
        txn.read_until("discarded 1")
        txn.type("\x03")
        txn.read_until("txn*> ")
        self.assertIn("committed", txn.enter("commit", "txn> "))

        holder = self.hold_lock("kept")
        txn.type("put rolled-back 1; get kept for update; commit\r")
        self.wait_for_a_waiter()
        txn.type("\x03")
        self.assertIn("rolled back", txn.read_until("txn> "))
        wait_for("the rollback", lambda: [holder] == [
            one["transaction_id"] for one in self.json("txn", "list")["transactions"]])
        self.assertIn("committed", txn.enter("put after 1; commit", "txn> "))
        self.assertEqual(self.rows(), {"kept": "1", "after": "1"})


def commands_of(*families):
    return [name for family in families for name in pages() if name.split(" ")[0] == family]


class Examples(KvctlCluster):
    """Runs each example as written, except that made-up addresses and IDs become real ones."""

    # The tests below run these families; test_the_other_commands() runs all the rest.
    MANUAL_PLACEMENT = ("member", "replica", "group", "leader", "shard", "job", "vacuum")
    SECURITY = ("auth", "user", "role")
    SEPARATE = (*MANUAL_PLACEMENT, *SECURITY, "", "txn", "keyspace", "node", "lost-writes",
                "recover", "tenant")

    def run_examples(self, names, real=None, **env):
        for name in names:
            script = "\n".join(pages()[name].section("Examples").blocks[0].lines)
            for made_up, value in (real or {}).items():
                script = re.sub(made_up, value, script)
            self.assertNotRegex(script, r"(?<!127\.0\.0\.1):\d{4}", "a made-up address")
            result = run("bash", "-euo", "pipefail", "-c", script, cwd=self.directory,
                         env={"KVCTL_ENDPOINTS": self.endpoints(), "HOME": str(self.directory),
                              **env})
            self.assertEqual(result.returncode, 0, f"{script}\n{result.stdout}{result.stderr}")

    def test_the_other_commands(self):
        self.form(1)
        self.run_examples([""], {"db1:7101,db2:7101": self.endpoints()})
        self.run_examples([name for name in pages() if name.split(" ")[0] not in self.SEPARATE])
        self.run_examples(commands_of("txn"), {r"\d{18}": self.hold_lock("locked")})

    def test_security(self):
        certs = self.form_with_tls()
        self.run_examples(commands_of(*self.SECURITY), KVCTL_TLS_DIR=str(certs))

    def test_tenants(self):
        certs = self.form_with_tls()
        self.kvctl("--tls-dir", certs, "auth", "enable")
        self.run_examples(commands_of("tenant"), KVCTL_TLS_DIR=str(certs))

    def test_manual_placement(self):
        self.FLAGS = ("--balance", "false")  # The balancer would undo the examples.
        self.form(3)
        self.run_examples(commands_of("keyspace"))  # `orders` is shard 3, on nodes 1 to 3.
        new = harness.Node(self.directory, 4, harness.free_ports(2),
                           [*self.FLAGS, "--promote-joined", "false"])
        self.addCleanup(new.end)
        new.start(self.join, 0)
        self.wait_ready([new])
        names = [name for name in commands_of(*self.MANUAL_PLACEMENT) if name != "member remove"]
        for name in names:
            if name.endswith(" promote"):
                wait_for("the learner to catch up",
                         lambda: harness.caught_up(self.json("group", "list"), lag_max=0))
            self.run_examples([name], {"db4:7101": new.address})

    def test_emptying_a_node(self):
        self.form(4)
        self.run_examples([*commands_of("node"), "member remove"])

    def test_recover(self):
        self.form(3)
        for node in self.nodes[1:]:
            node.end()
        self.run_examples(["recover"], {"2,3": self.endpoints(self.nodes[1:])})

    def test_lost_writes(self):
        self.form(3)
        self.kvctl("keyspace", "create", "a", "--replication", "async", "--max-lag", "0")
        self.kvctl("--keyspace", "a", "put", "first", "1")

        def asynchronous_leader():
            group = self.json("group", "show", "3")
            return group["replication"]["mode"] == "async" and next(
                one["address"] for one in group["replicas"] if one["role"] == "leader")

        address = wait_for("an asynchronous leader", asynchronous_leader)
        leader = next(node for node in self.nodes if node.address == address)
        writer = harness.Writer(self.shell("--keyspace", "a", nodes=[leader]), keyspace="a")
        self.addCleanup(writer.stop)
        writer.wait_for_more(20)
        for node in self.others(leader):
            node.send(signal.SIGSTOP)
        writer.wait_for_more(400)  # More than the leader sends without an acknowledgement.
        writer.stop()
        leader.end()
        for node in self.others(leader):
            node.send(signal.SIGCONT)
        self.kvctl("--keyspace", "a", "--timeout", "30s", "put", "later", "1")
        self.start(leader)
        self.wait_ready()
        lost = wait_for("the lost writes", lambda: self.json("lost-writes", "list")["lost"])
        self.run_examples(commands_of("lost-writes"), {r"\d+-\d+-\d+": lost[0]["name"]})
        self.check_writers(writer)


if __name__ == "__main__":
    unittest.main()
