"""The suite's parts for the cost of single calls, beside a release."""

import contextlib
import json
import os
import pathlib
import socket
import sys

from nodes import BenchCluster
from servers import PROGRAMS, WORK, fail, harness
from suite_etcd import System
from suite_run import FIXED_PLACEMENT, Target

import etcd_rig

RELEASE = "7cc27e5"


def release_programs():
    programs = pathlib.Path(os.environ.get("DEV_CACHE", ""), "releases", RELEASE, "bin")
    if not (programs / "kvd").exists():
        fail(f"release {RELEASE} is not built", f"run `./dev upgrade-check --from {RELEASE}` once")
    return programs


def start_pinned(stack, programs):
    """One node leads the shard and the directory, so that both clusters do the same work."""
    cluster = stack.enter_context(BenchCluster(programs, FIXED_PLACEMENT))
    cluster.form(3, prepare=etcd_rig.listen_for_etcd)
    system = System(",".join(node.etcd for node in cluster.nodes), cluster.pids())
    system.measure("fill", keys=20_000)
    cluster.kvctl("leader", "transfer", "--group", "1", "1")
    for keyspace in "default", etcd_rig.KEYSPACE:
        cluster.lead_all("1", "--keyspace", keyspace)
    harness.start(PROGRAMS)
    return cluster, ["--flotilla", cluster.endpoints(), "--flotilla-pids", cluster.pids()], system


def start_echo(run, bench):
    [port] = harness.free_ports(1)
    process = bench.spawn("echo", harness.program("flotilla_echo"), f"127.0.0.1:{port}")

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    harness.wait_for("the echo server", listens)
    return Target(run, ["--flotilla", f"127.0.0.1:{port}", "--flotilla-pids", process.pid])


def calls(run):
    """Server CPU per unary call, beside release 7cc27e5, a bare gRPC server and etcd."""
    def native(target, op, api="unary"):
        return target.measure(op, api=api)["server_cpu_us_per_op"]

    def through_go(system, op):
        result = system.measure(op, keys=20_000, seconds=run.seconds)
        return result["cpu_us"] / result["requests"]

    with run.servers() as bench, contextlib.ExitStack() as stack:
        (_, old, old_port), (_, new, new_port) = (start_pinned(stack, programs)
                                                  for programs in (release_programs(), PROGRAMS))
        old, new = (Target(run, options).having(20_000) for options in (old, new))
        echo = start_echo(run, bench)
        etcd = System(*bench.start_etcd()[1::2])
        etcd.measure("fill", keys=20_000)
        for op in "get", "put":
            for _ in run.rounds:
                case, ours = f"native {op}, µs", native(new, op)
                run.table.add(case, ours, RELEASE, native(old, op), "0.67")
                run.table.add(case, ours, "a bare gRPC server", native(echo, op))
                run.table.add(case, ours, "in a batch", native(new, op, "batch"))
            for _ in run.rounds:
                case, ours = f"etcd API {op}, µs", through_go(new_port, op)
                run.table.add(case, ours, RELEASE, through_go(old_port, op), "0.67")
                run.table.add(case, ours, "etcd", through_go(etcd, op), "0.33")


def python(run):
    """The Python client on six shards, beside that of release 7cc27e5."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        bench.flotilla()
        _, keyspace = bench.hash_keyspace(6)
        harness.run("git", "archive", "-o", WORK / "old.tar", RELEASE, "client/python/src")
        harness.run("tar", "-xf", "old.tar", cwd=WORK)
        for _ in run.rounds:
            ours, old = (json.loads(harness.run(
                sys.executable, harness.REPOSITORY / "tests/bench/python_load.py",
                root / "client/python/src", bench.endpoints(), keyspace, str(run.seconds),
                timeout=600)) for root in (harness.REPOSITORY, WORK))
            for case, rate in ours.items():
                run.table.add(f"Python, {case}", rate, RELEASE, old[case])
