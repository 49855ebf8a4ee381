#!/usr/bin/env python3
"""Compares the throughput of a secured cluster with that of a plaintext one, in turns.

usage: auth_speed.py BIN_DIRECTORY [ROUNDS]

Both have three nodes. The secured one requires TLS, and its client is a user with a password and a
grant on a prefix. The load is `kvctl bench` with 256 requests outstanding.
"""

import json
import statistics
import sys

import harness

OPERATIONS = ("put", "get")


class Measured(harness.Measurement):
    client: tuple[object, ...] = ()

    def secure(self) -> None:
        certs, password = self.directory / "certs", self.directory / "password"
        harness.run(harness.program("kvctl"), "cert", "create", "--dir", certs,
                    "--hosts", "127.0.0.1")
        password.write_text("for the benchmark")
        self.FLAGS = root = ("--tls-dir", certs)
        self.wait_ready = lambda: harness.wait_for(
            "the nodes", lambda: self.kvctl(*root, "status", check=False).returncode == 0)
        self.form(3)
        self.kvctl(*root, "role", "add", "bench")
        self.kvctl(*root, "role", "grant", "bench", "admin", "default", "--prefix", "kvctl-bench/")
        self.kvctl(*root, "user", "add", "bench", "--role", "bench",
                   "--new-password-file", password)
        self.kvctl(*root, "auth", "enable")
        self.client = (*root, "--user", "bench", "--password-file", password)

    def rate(self, operation: str) -> float:
        result = self.kvctl(*self.client, "bench", "--op", operation, "--outstanding", "256",
                            "--duration", "3s", "-o", "json")
        return float(json.loads(result.stdout)["ops_per_s"])


def main() -> None:
    harness.start()
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 7
    with Measured() as plain, Measured() as secured:
        plain.form(3)
        secured.secure()
        for operation in OPERATIONS:
            rates = []
            for number in range(rounds):
                # The second run of a round shares the CPU with the compactions of the first.
                order = (plain, secured) if number % 2 else (secured, plain)
                rate = {cluster.directory: cluster.rate(operation) for cluster in order}
                rates.append((rate[plain.directory], rate[secured.directory]))
            ratios = sorted(after / before for before, after in rates)
            print(f"{operation}: secured / plaintext = {statistics.median(ratios):.2f} "
                  f"({ratios[0]:.2f} to {ratios[-1]:.2f}); plaintext "
                  f"{statistics.median(before for before, _ in rates):,.0f} per second")


if __name__ == "__main__":
    main()
