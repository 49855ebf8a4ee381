"""The suite's part `builds`, which is also most of the training of `./dev train`."""

import contextlib
import os
import pathlib

from servers import PROGRAMS, fail
from suite_calls import start_pinned
from suite_run import Target

KEYS = 20_000


def other_builds():
    directories = [pathlib.Path(one).resolve()
                   for one in os.environ.get("BENCH_BUILDS", "").split(",") if one]
    for directory in directories:
        if not (directory / "kvd").is_file() or not (directory / "kvctl").is_file():
            fail(f"{directory} lacks kvd or kvctl", "BENCH_BUILDS lists directories with both")
    return directories


def start_workloads(run, stack, programs):
    """Returns functions by name. Each measures the server's CPU time for one operation, in µs."""
    cluster, options, port = start_pinned(stack, programs)
    spread = cluster.hash_keyspace(6, "pairs")
    one, many = (Target(run, options).having(KEYS, *keyspace) for keyspace in ((), spread))

    def native(target, op, **load):
        return lambda: target.measure(op, **load)["server_cpu_us_per_op"]

    def etcd(op):
        result = port.measure(op, keys=KEYS, seconds=run.seconds)
        return result["cpu_us"] / result["requests"]

    return {"unary get": native(one, "get", api="unary"),
            "unary put": native(one, "put", api="unary"),
            "etcd get": lambda: etcd("get"),
            "etcd put": lambda: etcd("put"),
            "batched get": native(one, "get"),
            "batched put": native(one, "put"),
            "put at 3,000/s": native(one, "put", rate=3000),
            "scan of 100 rows": native(one, "scan100"),
            "put, 6 shards": native(many, "put", api="stream"),
            "transaction, 2 shards": native(many, "txn_two")}


def builds(run):
    """Server CPU per operation of the builds in BENCH_BUILDS, beside the usual one."""
    others = other_builds()
    with contextlib.ExitStack() as stack:
        workloads = {one: start_workloads(run, stack, one) for one in (PROGRAMS, *others)}
        for name in workloads[PROGRAMS]:
            for number in run.rounds:
                # A run shares the CPU with the compactions of the one before it.
                order = list(workloads)[::1 if number % 2 else -1]
                cost = {one: workloads[one][name]() for one in order}
                for other in others or [PROGRAMS]:
                    run.table.add(f"{name}, {other.parent.name}, µs", cost[other], "usual build",
                                  cost[PROGRAMS])
