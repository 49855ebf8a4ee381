"""Runs the Node.js commands of docs/stubs.md in an empty directory, against a real node.

usage: node_example_test.py BIN_DIRECTORY [TEST...]
"""

import json
import os
import re
import subprocess
import unittest

import harness
from harness import REPOSITORY

harness.start()

EXAMPLE = REPOSITORY / "client/examples/node"


def manual_block(language, containing):
    """The one code block of docs/stubs.md that contains the given text."""
    page = (REPOSITORY / "docs/stubs.md").read_text()
    blocks = [text for kind, text in re.findall(r"^```(\w+)\n(.*?)^```$", page, re.M | re.S)
              if kind == language and containing in text]
    assert len(blocks) == 1, f"{len(blocks)} {language} blocks contain {containing!r}"
    return blocks[0]


class Example(harness.Cluster):
    def run_block(self, containing):
        environment = {**os.environ, "CHECKOUT": str(REPOSITORY), "ENDPOINT": self.endpoints(),
                       "npm_config_prefer_offline": "true", "npm_config_audit": "false",
                       "npm_config_update_notifier": "false", "npm_config_loglevel": "error"}
        result = subprocess.run(["bash", "-euc", manual_block("sh", containing)], env=environment,
                                cwd=self.project, capture_output=True, text=True, timeout=240)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        return result.stdout

    def test_the_manual_s_commands_print_the_manual_s_output(self):
        self.form(1)
        self.project = self.directory / "project"
        self.project.mkdir()
        self.run_block('"$CHECKOUT"/proto/')
        self.assertEqual({path.parent for path in self.project.rglob("*.proto")},
                         {self.project / "proto/flotilla/v1"})

        # A value above gRPC's default receive limit of 4 MiB, which the example's scan returns.
        large = "x" * (8 << 20)
        (self.directory / "large").write_text(large)
        self.kvctl("put", "fruit/zucchini", "--file", self.directory / "large")
        output = self.run_block("node example.js").replace(large, "LARGE")

        large_row = "scan: fruit/zucchini = LARGE\n"
        self.assertIn(large_row, output)
        expected = manual_block("text", "get:")
        self.assertEqual(output.replace(large_row, "")[-len(expected):], expected)
        self.assertEqual(self.rows("fruit/a"), {"fruit/apple": "red"})


class Dependencies(unittest.TestCase):
    def test_the_manual_installs_what_the_example_uses(self):
        named = manual_block("sh", "npm install").split()[2:]
        used = json.loads((EXAMPLE / "package.json").read_text())["dependencies"]
        self.assertCountEqual([re.sub(r"@\d+$", "", name) for name in named], used)

    def test_the_lock_file_names_no_registry(self):
        packages = json.loads((EXAMPLE / "package-lock.json").read_text())["packages"]
        self.assertEqual([name for name, package in packages.items() if "resolved" in package], [])


if __name__ == "__main__":
    unittest.main()
