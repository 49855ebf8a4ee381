"""The suite's part `security`.

Both clusters have three nodes. The secured one requires TLS, and its client is a user with a
password and a grant on a prefix. The load is `kvctl bench` with 256 requests in flight.
"""

import json

from servers import PROGRAMS, harness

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

    def rate(self, operation: str, seconds: float) -> float:
        result = self.kvctl(*self.client, "bench", "--op", operation, "--outstanding", "256",
                            "--duration", f"{seconds}s", "-o", "json")
        return float(json.loads(result.stdout)["ops_per_s"])


def security(run):
    """A cluster with TLS and users, beside a plaintext one."""
    harness.start(PROGRAMS)
    with Measured() as plain, Measured() as secured:
        plain.form(3)
        secured.secure()
        for operation in OPERATIONS:
            for number in run.rounds:
                # The second run of a round shares the CPU with the compactions of the first.
                order = (plain, secured) if number % 2 else (secured, plain)
                rate = {one.directory: one.rate(operation, run.seconds) for one in order}
                run.table.add(f"{operation}s/s, secured", rate[secured.directory], "plaintext",
                              rate[plain.directory])
