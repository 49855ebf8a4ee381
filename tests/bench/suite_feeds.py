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


def watches(run):
    """The latency and the rate of events, and what watches cost."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        writers = bench.flotilla()
        ours, etcd = (bench.endpoints(),), (bench.start_etcd()[1], "--etcd")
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
            rates = [measure("fan-out", *system, "--count", 1000, "--seconds", run.seconds / 2)
                     ["events_per_s"] for system in (ours, etcd)]
            run.table.add("events/s to 1,000 watchers", rates[0], "etcd", rates[1], "5")
        writers = writers.having(run.scaled(100_000))
        for _ in run.rounds:
            bench.settle()
            unwatched = writers.rate("put")
            with holding("everything", *ours):
                run.table.add("puts/s under a watch of everything", writers.rate("put"),
                              "no watch", unwatched, "0.85")


def leases(run):
    """Leases of 30 s that are renewed every 10 s."""
    count = run.scaled(100_000)
    with run.servers(*FIXED_PLACEMENT) as bench:
        bench.flotilla()
        result = measure("leases", bench.endpoints(), "--count", count,
                         "--seconds", max(35, 75 * run.scale))
        run.table.add(f"leases alive of {count:,}", bench.nodes[0].metric("flotilla_leases"))
        run.table.add("renewals of those", result["renewed"])
        run.table.add("renewals that came too late", result["lost"])
        run.table.add("memory of a node with them, MiB", bench.resident_mib())
