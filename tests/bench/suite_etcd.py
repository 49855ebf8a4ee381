"""The parts of `./dev bench suite` for the etcd API. docs/performance.md has the method."""

import concurrent.futures
import itertools
import json
import statistics
import subprocess
import time

from servers import harness

import etcd_rig

RESOURCES = [f"/registry/{name}/" for name in ("leases", "minions", "pods")]
LOAD_SOURCES = [f"tests/bench/{name}.go"
                for name in ("etcd_load", "kube_objects", "kube_rows", "kube_mix")]
OBJECT_BYTES = 16_000
HOT_SHAPES = ("swap", "refresh", "nested", "leased")


class System:
    def __init__(self, endpoints, pids):
        self.endpoints, self.pids = endpoints, pids.split(",")

    def measure(self, mode, **options):
        def cpu_seconds():
            return sum(map(harness.cpu_seconds_of, self.pids))

        program, before = etcd_rig.go_program(*LOAD_SOURCES), cpu_seconds()
        result = subprocess.check_output(
            [program, "-endpoints", self.endpoints, "-mode", mode,
             *(f"-{name}={value}" for name, value in options.items())], timeout=3600)
        return {**json.loads(result), "cpu_us": (cpu_seconds() - before) * 1e6}


def sample_after_fill(sample, run_mix):
    """Returns what `sample` gives once the mix has created its objects, and at its end."""
    samples = {0: sample()}
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        load = pool.submit(run_mix)
        while concurrent.futures.wait([load], 0.2).not_done:
            samples[time.time()] = sample()
    assert "failed_after_s" not in load.result(), load.result()
    return samples[max(at for at in samples if at <= load.result()["begun_at"])], sample()


def start_flotilla(bench, split_at=None, prepare=etcd_rig.listen_for_etcd, count=3):
    bench.form(count, prepare=prepare)
    if split_at:
        bench.kvctl("keyspace", "create", etcd_rig.KEYSPACE,
                    *(f"--split-at={key}" for key in split_at))
    return System(",".join(node.etcd for node in bench.nodes), bench.pids())


def start_both(bench, split_at=None, **data):
    systems = start_flotilla(bench, split_at), System(*bench.start_etcd()[1::2])
    for system in systems:
        system.measure("fill", **data)
    return systems


def etcd_basics(run):
    """Gets and puts of etcd's Go client."""
    keys = run.scaled(100_000)
    with run.servers() as bench:
        systems = start_both(bench, keys=keys)
        for op, _ in itertools.product(("get", "put"), run.rounds):
            ours, etcd = (one.measure(op, keys=keys, seconds=run.seconds) for one in systems)
            run.table.add(f"{op}s/s, etcd's Go client", ours["per_s"], "etcd", etcd["per_s"])
            run.table.add(f"server CPU per {op}, etcd's Go client, µs",
                          ours["cpu_us"] / ours["requests"], "etcd",
                          etcd["cpu_us"] / etcd["requests"])


def compare_hot(run, cases, clients, split_at=None):
    where = "across shards" if split_at else "on one key"
    with run.servers() as bench:
        systems = start_both(bench, split_at, keys=run.scaled(1_000))
        for _, (name, options), workers in itertools.product(run.rounds, cases.items(), clients):
            ours, etcd = (one.measure("hot", workers=workers, seconds=run.seconds, **options)
                          for one in systems)
            run.table.add(f"transactions/s {where}, {name}, {workers} clients", ours["per_s"],
                          "etcd", etcd["per_s"], "1")


def etcd_hot(run):
    """Transactions of many clients on one key."""
    compare_hot(run, {shape: {"shape": shape} for shape in (*HOT_SHAPES, "replace")}, (2, 500))


def etcd_spanning(run):
    """The same transactions, with a second put in another shard."""
    cases = {shape: {"shape": shape, "second": "same"} for shape in (*HOT_SHAPES, "blind")}
    cases["refresh, own second key"] = {"shape": "refresh", "second": "own"}
    cases["blind, 2 of 200 keys"] = {"shape": "blind", "second": "random"}
    cases["blind, two new keys"] = {"shape": "blind", "second": "disjoint"}
    compare_hot(run, cases, (2, 50, 500), split_at=["m"])
    compare_hot(run, {"blind, new keys in 8 shards": {"shape": "blind", "second": "wide"}},
                (2, 50, 500), split_at=list("bcdefgh"))


def etcd_kube(run):
    """Conditional updates of 16 KB objects under 100 watchers."""
    data = {"keys": max(run.scaled(10_000), int(1000 * run.seconds)), "bytes": OBJECT_BYTES}
    with run.servers() as bench:
        systems = start_both(bench, workers=32, **data)
        bench.settle()
        for _ in run.rounds:
            for case, rate, shared in (("a prefix for each watcher", 300, False),
                                       ("all keys for each watcher", 30, True)):
                ours, etcd = (one.measure("update", rate=rate, shared=shared,
                                          seconds=3 * run.seconds, **data) for one in systems)
                for what, field, aim in (("p50", "p50_us", ""), ("p99", "p99_us", "1"),
                                         ("p99 to the event", "event_p99_us", "")):
                    run.table.add(f"{what} of {rate} updates a second, {case}, µs", ours[field],
                                  "etcd", etcd[field], aim)


def etcd_large(run):
    """The same updates on 1 GB and on 10 GB, memory, and the time of a restart."""
    # By default, the cache takes an eighth of the machine's memory.
    with run.servers("--block-cache=512MiB") as bench:
        system, filled, p99 = start_flotilla(bench), 0, []
        for gigabytes in (1, 10):
            keys = gigabytes * max(run.scaled(10**9 // OBJECT_BYTES), int(1000 * run.seconds))
            data = {"keys": keys, "bytes": OBJECT_BYTES}
            system.measure("fill", first=filled, workers=32, **data)
            filled = keys
            bench.settle()
            p99.append([system.measure("update", rate=300, seconds=3 * run.seconds,
                                       **data)["p99_us"] for _ in run.rounds])
        for large in p99[1]:
            run.table.add(f"p99 of updates with {filled:,} objects, µs", large, "a tenth of them",
                          statistics.median(p99[0]), "2")
        run.table.add("peak memory of a node, MiB", bench.resident_mib("VmHWM"), aim="2,048")
        for _ in run.rounds:
            for node in bench.nodes:
                node.end()
            begun = time.monotonic()
            for node in bench.nodes:
                bench.start(node)
            bench.wait_ready()
            System(system.endpoints, bench.pids()).measure("get", keys=filled, seconds=0.05)
            run.table.add("from SIGKILL of all nodes to reads, s", time.monotonic() - begun,
                          aim="10")
