"""The parts of `./dev bench suite`. docs/performance.md describes their methods."""

import itertools
import statistics

import curve
import references
from contention import Contention
from groups import Groups
from modes import Modes
from replicas import Replicas
from servers import WORK
from shards import Shards
from suite_builds import builds
from suite_calls import calls, python
from suite_etcd import etcd_basics, etcd_hot, etcd_kube, etcd_large, etcd_spanning
from suite_feeds import leases, watches
from suite_nodes import nodes, nodes_kube, nodes_txn
from suite_run import FIXED_PLACEMENT
from suite_security import security
from suite_tenants import tenants_flood, tenants_idle
from vacuum import Overwrites

KEYS = 100_000
LARGE_KEYS = 5_000_000
CACHE_BYTES = 256 << 20


def basics(run):
    """Requests on single keys, as plain calls and through the C++ client, beside etcd."""
    both = {"one call each": "unary", "C++ client": "batch"}
    cases = {"put": ("puts/s", both), "get": ("gets/s", both), "cas": ("swaps/s", both),
             "scan100": ("scans/s of 100 rows", both),
             "txn": ("transactions/s", {"a read and a write": "batch"}),
             "txn_one": ("transactions/s", {"two writes in one shard": "batch"}),
             "txn_two": ("transactions/s", {"two writes in two shards": "batch"})}
    with run.servers(*FIXED_PLACEMENT) as bench:
        flotilla, etcd = (one.having(run.scaled(KEYS)) for one in (bench.flotilla(), bench.etcd()))
        for (op, (name, apis)), _ in itertools.product(cases.items(), run.rounds):
            theirs = etcd.rate(op)
            for how, api in apis.items():
                run.table.add(f"{name}, {how}", flotilla.rate(op, api=api), "etcd", theirs)


def disk(run):
    """Gets of data that does not fit into the cache."""
    keys = run.scaled(LARGE_KEYS)
    with run.servers("--block-cache", CACHE_BYTES, "--direct-reads", "true") as bench:
        flotilla = bench.flotilla().having(keys)
        bench.settle()
        rocksdb = references.DbBench(WORK / "db_bench", keys, CACHE_BYTES)
        for _ in run.rounds:
            run.table.add(f"gets/s, {keys:,} keys, direct reads", flotilla.rate("get"),
                          "`db_bench`, 16 threads", rocksdb.reads_per_second(16, run.seconds),
                          "0.7")


def sustained(run):
    """Ten minutes of random puts on a large data set."""
    keys, seconds = run.scaled(LARGE_KEYS), max(2, round(600 * run.scale))
    with run.servers("--block-cache", CACHE_BYTES) as bench:
        cluster = bench.flotilla()
        bench.kvctl("keyspace", "create", "small")
        small = cluster.having(run.scaled(KEYS), "--keyspace", "small")
        reference = statistics.median(small.rate("put") for _ in run.rounds)
        large = cluster.having(keys)
        bench.settle()
        row = large.measure("put", seconds=seconds)
        run.table.add(f"puts/s for {seconds} s, {keys:,} keys", row["ops_per_s"],
                      f"{run.scaled(KEYS):,} keys", reference, "0.75")
        run.table.add("puts/s in the slowest second of those", row["ops_per_s_min"],
                      "the mean", row["ops_per_s"])
        run.table.add("longest of those puts, ms", row["max_us"] / 1000)
        run.table.add("peak memory of a node meanwhile, MiB", bench.resident_mib("VmHWM"))


def light(run):
    """The cost and the latency of puts at a low rate."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        systems = [one.having(run.scaled(10_000)) for one in (bench.flotilla(), bench.etcd())]
        for _ in run.rounds:
            ours, etcd = (one.measure("put", rate=3000)["server_cpu_us_per_op"] for one in systems)
            run.table.add("server CPU per put at 3,000/s, µs", ours, "etcd", etcd, "0.33")
            ours, etcd = (one.measure("put", 1)["p50_us"] for one in systems)
            floor = 2 * references.round_trip_us() + references.sync_us(WORK)
            case = "median latency of one put at a time, µs"
            run.table.add(case, ours, "etcd", etcd)
            run.table.add(case, ours, "two round trips and a sync", floor, "1.5")


def shards(run):
    """Puts over 16 shards, against one shard."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        cluster = bench.flotilla()
        one, many = (cluster.having(run.scaled(KEYS), *options)
                     for options in ((), bench.hash_keyspace(16)))
        for _ in run.rounds:
            for api, how, aim in (("stream", "all to one node", "0.7"),
                                  ("batch", "C++ client", "0.8")):
                run.table.add(f"puts/s, 16 shards, {how}", many.rate("put", api=api),
                              "one shard", one.rate("put", api=api), aim)


def stream(run):
    """A bare Pipeline stream against etcd, and the C++ client against that stream."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        flotilla, etcd = (one.having(run.scaled(KEYS)) for one in (bench.flotilla(), bench.etcd()))
        for op, aim in (("get", "40"), ("put", "15")):
            for _ in run.rounds:
                bare = flotilla.rate(op, api="stream")
                run.table.add(f"{op}s/s, bare stream", bare, "etcd", etcd.rate(op), aim)
                run.table.add(f"{op}s/s, C++ client", flotilla.rate(op), "bare stream", bare, "0.9")


def ycsb(run):
    """YCSB's core workloads, with values of 1,000 bytes."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        flotilla, etcd = (one.having(run.scaled(KEYS), "--value-bytes", 1000)
                          for one in (bench.flotilla(), bench.etcd()))
        for _ in run.rounds:
            for letter in "abcdef":
                ours, theirs = (one.rate(f"ycsb_{letter}") for one in (flotilla, etcd))
                run.table.add(f"operations/s, YCSB {letter.upper()}", ours, "etcd", theirs)


def values(run):
    """Large values, about 128 MiB of each size."""
    for name, size, outstanding in (("16 KiB", 16 << 10, 64), ("1 MiB", 1 << 20, 8)):
        with run.servers(*FIXED_PLACEMENT) as bench:
            keys = max(100, round((128 << 20) // size * run.scale))
            flotilla, etcd = (one.having(keys, "--value-bytes", size)
                              for one in (bench.flotilla(), bench.etcd()))
            for op in ("get", "put"):
                for _ in run.rounds:
                    run.table.add(f"{op}s/s, values of {name}", flotilla.rate(op, outstanding),
                                  "etcd", etcd.rate(op, outstanding))


def latency(run):
    """Latency against offered load, up to the first rate that a system does not keep up with."""
    with run.servers(*FIXED_PLACEMENT) as bench:
        curves = {}
        for name, system in (("Flotilla", bench.flotilla()), ("etcd", bench.etcd())):
            system, curves[name] = system.having(run.scaled(10_000)), []
            for rate in (500, 1000, 2000, 4000, 8000, 16_000, 32_000, 64_000, 128_000):
                rows = [system.measure("put", 4096, rate=rate) for _ in run.rounds]
                done, median, p99 = (statistics.median(row[field] for row in rows)
                                     for field in ("ops_per_s", "p50_us", "p99_us"))
                print(f"{name}, {rate:,} puts/s offered: {done:,.0f} done, "
                      f"median {median:,.0f} µs, p99 {p99:,.0f} µs", flush=True)
                curves[name].append((rate, median, p99))
                if done < 0.9 * rate:
                    break
        run.pictures["latency.svg"] = curve.draw(curves)


def growth(run):
    """The cost of an operation, and memory, as the data grows tenfold twice."""
    with run.servers() as bench:
        cluster, first = bench.flotilla(), {}
        for keys in (run.scaled(KEYS) * factor for factor in (1, 10, 100)):
            target = cluster.having(keys)
            bench.settle()
            for op in ("get", "put"):
                costs = [target.measure(op)["server_cpu_us_per_op"] for _ in run.rounds]
                first.setdefault(op, statistics.median(costs))
                for cost in costs:
                    run.table.add(f"server CPU per {op}, {keys:,} keys, µs", cost,
                                  f"{run.scaled(KEYS):,} keys", first[op])
            run.table.add(f"memory of a node, {keys:,} keys, MiB", bench.resident_mib())


PARTS = {part.__name__: part for part in (
    basics, disk, sustained, light, shards, stream, calls, builds, python, nodes, nodes_txn,
    nodes_kube, ycsb, values, latency, growth, watches, leases, etcd_basics, etcd_hot,
    etcd_spanning, etcd_kube, etcd_large, security, tenants_idle, tenants_flood)}
# The parts that are subclasses of nodes.Measurement.
MEASUREMENTS = {"contention": Contention, "replicas": Replicas, "modes": Modes, "groups": Groups,
                "moves": Shards, "vacuum": Overwrites}
ALL_PARTS = PARTS | {name: part.measure for name, part in MEASUREMENTS.items()}
