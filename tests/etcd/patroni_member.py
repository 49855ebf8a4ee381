"""One Patroni with its PostgreSQL, on loopback. Patroni uses etcd's JSON gateway."""

import json
import os
import pathlib
import secrets
import shutil
import subprocess
import tempfile

import store
import harness  # in tests/cluster, which `store` puts on sys.path

POSTGRES = pathlib.Path("/usr/lib/postgresql/15/bin")
SCOPE = "test"
TTL_SECONDS = 20
PASSWORD = secrets.token_hex()
# PostgreSQL refuses to run as root.
ACCOUNT = {"user": "postgres", "group": "postgres"} if os.geteuid() == 0 else {}


class Member:
    def __init__(self, add_cleanup, name, server):
        self.add_cleanup = add_cleanup
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="patroni-"))
        if not os.environ.get("KEEP_CLUSTERS"):
            add_cleanup(shutil.rmtree, self.directory)
        if ACCOUNT:
            shutil.chown(self.directory, **ACCOUNT)
        self.api, self.address = (f"127.0.0.1:{port}" for port in harness.free_ports(2))
        self.patroni = None
        (self.directory / "patroni.yml").write_text(json.dumps({
            "scope": SCOPE, "name": name,
            "etcd3": {"hosts": server.endpoints},
            "restapi": {"listen": self.api, "connect_address": self.api},
            "watchdog": {"mode": "off"},
            "bootstrap": {
                "dcs": {"ttl": TTL_SECONDS, "loop_wait": 2, "retry_timeout": 9,
                        "synchronous_mode": True, "postgresql": {"use_pg_rewind": True}},
                "initdb": ["no-sync", {"auth": "scram-sha-256"}]},
            "postgresql": {
                "listen": self.address, "connect_address": self.address, "bin_dir": str(POSTGRES),
                "data_dir": f"{self.directory}/data", "pgpass": f"{self.directory}/pgpass",
                "parameters": {"unix_socket_directories": str(self.directory)},
                "basebackup": [{"checkpoint": "fast"}],
                "authentication": {"superuser": {"username": "postgres", "password": PASSWORD},
                                   "replication": {"username": "copy", "password": PASSWORD}}}}))

    def start(self):
        self.patroni = store.Background(self.add_cleanup, self.directory,
                                        ["/usr/bin/patroni", "patroni.yml"], **ACCOUNT)
        self.add_cleanup(self.kill)

    def kill(self):
        """Ends both programs as a crash would, so the leader key stays until its lease expires."""
        self.patroni.end()
        subprocess.run([POSTGRES / "pg_ctl", "stop", "--mode=immediate", "--pgdata=data"],
                       cwd=self.directory, capture_output=True, timeout=90, **ACCOUNT)

    def sql(self, statement, check=True):
        return harness.run(POSTGRES / "psql", "-XAtc", statement,
                           f"postgresql://postgres@{self.address}/postgres", check=check,
                           env=store.environment(PGPASSWORD=PASSWORD), timeout=60).strip()

    def wait_for_role(self, role):
        self.patroni.wait_for(f"the role {role}; see {self.patroni.path}",
                              lambda: harness.fetch(f"http://{self.api}/{role}")[0] == 200, 120)

    def wait_for_query(self, query, result):
        self.patroni.wait_for(f"`{query}` to return {result}",
                              lambda: self.sql(query, check=False) == result)
