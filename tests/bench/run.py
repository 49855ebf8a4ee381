#!/usr/bin/env python3
"""./dev bench: starts three kvd and three etcd, runs flotilla_bench against both, and stops them.

usage: run.py [--quick] [--json FILE] [--picture FILE] [any option of flotilla_bench]

tests/bench/README.md lists the environment variables.
"""

import os
import subprocess
import sys

from servers import WORK, Servers, fail, harness


def create_sharded_keyspace(servers, shards):
    servers.kvctl("keyspace", "create", "bench", "--partitioning", "hash", "--shards", shards)
    if leader := os.environ.get("BENCH_LEADER"):
        servers.lead_all(leader, "--keyspace", "bench")
    return ["--keyspace", "bench"]


def main():
    with Servers() as servers:
        options = []
        for system in (os.environ.get("BENCH_SYSTEMS") or "flotilla etcd").split():
            if system == "flotilla":
                options += servers.start_flotilla()
                if shards := os.environ.get("BENCH_SHARDS"):
                    options += create_sharded_keyspace(servers, shards)
            elif system == "etcd":
                options += servers.start_etcd()
            else:
                fail(f"unknown system '{system}'", "BENCH_SYSTEMS is made of flotilla and etcd")
        return subprocess.call([harness.program("flotilla_bench"), *options,
                                "--picture", WORK / "bench.svg", *sys.argv[1:]])


if __name__ == "__main__":
    sys.exit(main())
