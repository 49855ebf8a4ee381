"""The parts of `./dev bench suite` for watches and leases. docs/performance.md has the method."""

import contextlib
import json
import subprocess

from servers import harness
from suite_run import FIXED_PLACEMENT


def command(mode, endpoints, *options):
    return [harness.program("flotilla_feed_bench"), mode, "--endpoints", endpoints,
            *map(str, options)]


def measure(*arguments):
    return json.loads(harness.run(*command(*arguments), timeout=600))


@contextlib.contextmanager
def holding(*arguments):
    """Keeps watches open."""
    with subprocess.Popen(command(*arguments), stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as process:
        json.loads(process.stdout.readline())
        yield


def fan_out(system, pids, batch, seconds):
    """Returns the events per second, and the servers' CPU time for each in nanoseconds."""
    def cpu_seconds():
        return sum(map(harness.cpu_seconds_of, pids.split(",")))

    before = cpu_seconds()
    result = measure("fan-out", *system, "--count", 1000, "--batch", batch, "--seconds", seconds)
    return result["events_per_s"], (cpu_seconds() - before) / result["events"] * 1e9


def watches(run):
    """The latency and the rate of events, and what watches cost."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        writers = bench.flotilla()
        _, etcd_endpoints, _, etcd_pids = bench.start_etcd()
        ours, etcd = (bench.endpoints(),), (etcd_endpoints, "--etcd")
        sharded = (*ours, *bench.hash_keyspace(16))
        first = bench.nodes[0]
        before, idle = first.process_status("VmRSS"), run.scaled(100_000)
        with holding("idle", first.address, "--count", idle):
            run.table.add(f"memory of {idle:,} idle watches, MiB",
                          (first.process_status("VmRSS") - before) / 1024, aim="200")
        bench.settle()
        for _ in run.rounds:
            one, many, theirs = (measure("latency", *system, "--seconds", 3 * run.seconds)
                                 for system in (ours, sharded, etcd))
            for since, field, aim in (("acknowledgement", "p99_us", "1"),
                                      ("request", "from_send_p99_us", "")):
                run.table.add(f"p99 from {since} to event, µs", one[field], "etcd",
                              max(theirs[field], 1), aim)
            run.table.add("p99 from acknowledgement to event, 16 shards, µs", many["p99_us"],
                          aim="5,000")
            for writes, batch in (("single puts", 1), ("batches of 8", 8)):
                (rate, cost), (etcd_rate, etcd_cost) = (
                    fan_out(system, pids, batch, run.seconds / 2)
                    for system, pids in ((ours, bench.pids()), (etcd, etcd_pids)))
                run.table.add(f"events/s to 1,000 watchers, {writes}", rate, "etcd", etcd_rate, "5")
                run.table.add(f"server CPU per event, {writes}, ns", cost, "etcd", etcd_cost)
        writers = writers.having(run.scaled(100_000))
        for turn in run.rounds:
            rates = {}
            # The order alternates, because each load leaves work for flushes and compactions.
            for watched in (False, True) if turn % 2 else (True, False):
                bench.settle()
                with holding("everything", *ours) if watched else contextlib.nullcontext():
                    rates[watched] = writers.rate("put")
            run.table.add("puts/s under a watch of everything", rates[True], "no watch",
                          rates[False], "0.85")


def leases(run):
    """Leases of 30 s that are renewed every 10 s."""
    count = run.scaled(100_000)
    with run.servers(*FIXED_PLACEMENT) as bench:
        bench.flotilla()
        result = measure("leases", bench.endpoints(), "--count", count,
                         "--seconds", max(35, 75 * run.scale))
        run.table.add(f"leases of 30 s that stay alive, of {count:,}",
                      bench.nodes[0].metric("flotilla_leases"))
        run.table.add("renewals of those", result["renewed"])
        run.table.add("renewals that came too late", result["lost"])
        run.table.add("memory of a node with them, MiB", bench.resident_mib())
