#!/usr/bin/env python3
"""deploy/compose-secure.yaml on a real Docker engine. It needs the image `flotilla`.

usage: secure_check.py COMPOSE_PROGRAM

Containers, network and volumes are named flotilla-check-secure*, and are removed at the end.
"""

import json
import os
import pathlib
import subprocess
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "cluster"))
from harness import REPOSITORY, free_ports, wait_for  # noqa: E402

PROGRAM = sys.argv.pop(1)
NODES = ("n1", "n2", "n3")
NOT_ALLOWED = 8  # an exit code of kvctl
PORTS = dict(zip((f"FLOTILLA_{node.upper()}_{kind}" for node in NODES
                  for kind in ("PORT", "HTTP_PORT")), map(str, free_ports(6))))


def compose(*arguments):
    return subprocess.run(
        [PROGRAM, "-p", "flotilla-check-secure", "-f", REPOSITORY / "deploy/compose-secure.yaml",
         *arguments], env={**os.environ, **PORTS}, stdin=subprocess.DEVNULL, capture_output=True,
        text=True, timeout=180)


def as_root(*arguments):
    return compose("run", "--rm", "-T", "kvctl", *arguments)


class SecuredCluster(unittest.TestCase):
    def output(self, result):
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout.strip()

    def health(self, node):
        container = self.output(compose("ps", "-q", node))
        return subprocess.check_output(
            ["docker", "inspect", "-f", "{{.State.Health.Status}}", container], text=True).strip()

    def test_one_command_starts_it(self):
        self.addCleanup(compose, "down", "-v")
        self.output(compose("up", "-d", "--no-build", *NODES))
        wait_for("the cluster", lambda: as_root("status").returncode == 0)
        early = compose("exec", "-T", "n1", "kvctl", "--tls-dir", "/certs", "put", "key", "early")
        self.assertEqual(early.returncode, NOT_ALLOWED, "it is closed before `init` has run")
        self.output(compose("up", "-d", "--no-build"))
        wait_for("authentication", lambda: "authentication\ton" in as_root("auth", "status").stdout)
        for node in NODES:
            wait_for(f"{node} to be healthy", lambda node=node: self.health(node) == "healthy")
        self.output(as_root("put", "key", "value"))
        self.assertEqual(self.output(as_root("get", "key")), "value")

        stranger = compose("exec", "-T", "n1", "kvctl", "--tls-dir", "/certs", "get", "key")
        self.assertEqual((stranger.returncode, stranger.stdout), (NOT_ALLOWED, ""), stranger.stderr)
        audit = self.output(compose("exec", "-T", "n1", "cat", "/var/lib/flotilla/audit.log"))
        self.assertIn("denial", [json.loads(line)["event"] for line in audit.splitlines()])
        self.assertEqual(self.output(compose("exec", "-T", "n1", "ls", "/certs")).split(),
                         ["ca.crt", "node.crt", "node.key"])


if __name__ == "__main__":
    unittest.main(verbosity=2)
