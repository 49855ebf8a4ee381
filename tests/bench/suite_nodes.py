"""The suite's parts that show what a request costs as the cluster grows."""

import collections
import concurrent.futures
import contextlib
import pathlib
import re
import resource

import cpu_quota
import kube_objects
from servers import harness
from suite_etcd import RESOURCES, sample_after_fill, start_flotilla
from suite_run import FIXED_PLACEMENT, Bench, Target

SIZES = (3, 6, 9)
METRICS = {"messages": "peer_messages_total", "log entries": "log_entries_total",
           "syncs": "log_syncs_total"}


class ScratchBench(Bench):
    """It has a temporary directory, so several can run at once."""

    def setUp(self):
        harness.Cluster.setUp(self)


class Counters:
    """Totals over the nodes of a cluster. Counting system calls needs root and perf."""

    def __init__(self, bench):
        self.bench = bench
        self.perf = bench.spawn("perf", "perf", "stat", "-e", "raw_syscalls:sys_enter", "-x,",
                                "-I", "50", "-p", bench.pids())
        harness.wait_for(f"the first count in {bench.directory}/perf.log", self.system_calls, 20)

    def system_calls(self):
        intervals = (self.bench.directory / "perf.log").read_text()
        return sum(map(int, re.findall(r"^[ \d.]+,(\d+),", intervals, re.M)))

    def generator_seconds(self):
        """Of the children that have ended, and of those that run, except for servers."""
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        seconds = ended.ru_utime + ended.ru_stime
        servers = {*self.bench.pids().split(","), str(self.perf.pid)}
        for children in pathlib.Path("/proc/self/task").glob("*/children"):
            with contextlib.suppress(OSError):
                seconds += sum(map(harness.cpu_seconds_of,
                                   set(children.read_text().split()) - servers))
        return seconds

    def sample(self):
        totals = collections.Counter({
            "system calls": self.system_calls(),
            "server CPU, ms": 1e3 * sum(node.cpu_seconds() for node in self.bench.nodes),
            "load generator's CPU, ms": 1e3 * self.generator_seconds()})
        for node in self.bench.nodes:
            page = harness.fetch(f"http://{node.http}/metrics", 20)[1]
            for name, metric in METRICS.items():
                totals[name] += float(re.findall(rf"^flotilla_{metric} (\S+)$", page, re.M)[0])
        return totals


def report(run, measure):
    """`measure` takes a number of nodes, and returns figures by their names."""
    figures = {count: measure(count) for count in SIZES}
    for name, smallest in figures[3].items():
        for count in SIZES[1:]:
            aim = "2.5" if count == 9 and name.endswith("/s") else ""
            run.table.add(f"{name}, {count} nodes", figures[count][name], "3 nodes", smallest, aim)
    return figures


def per_thousand(unit, count, before, after):
    return {f"{name} per 1,000 {unit}": 1000 * (after[name] - before[name]) / count
            for name in after}


def start_loaded(run, stack, count):
    """Returns a cluster with two shards for each node, and the target that loads it."""
    cluster = stack.enter_context(ScratchBench(
        run, ("--election-timeout", "1s", "--threads", 1, *FIXED_PLACEMENT)))
    cluster.form(count)
    # The transactions of flotilla_bench use the keyspace with this name.
    keyspace = cluster.hash_keyspace(2 * count, "pairs")
    target = Target(run, ["--flotilla", cluster.endpoints(), "--flotilla-pids", cluster.pids()])
    # Not scaled, because each of up to 2,304 workers needs several keys of its own.
    return cluster, target.having(7_000 * count, *keyspace)


def limit(cluster):
    for node in cluster.nodes:
        cluster.addCleanup(cpu_quota.limit(node.process, 0.15))


def under_quota(run, op, unit, outstanding):
    def measure(count, outstanding=outstanding):
        with contextlib.ExitStack() as stack:
            cluster, target = start_loaded(run, stack, count)
            counters = Counters(cluster)
            limit(cluster)
            before = counters.sample()
            row = target.measure(op, outstanding * count)
            requests = row["ops_per_s"] * run.seconds * 4 / 3  # With the warm-up.
            busiest = max(row["cpu_us_per_op"]) * count / row["server_cpu_us_per_op"]
            return {f"{unit}/s": row["ops_per_s"],
                    f"busiest node's CPU over the mean, {unit}": busiest,
                    **per_thousand(unit, requests, before, counters.sample())}

    def apart():
        """The control: nodes that share nothing but the machine's cores, caches and disk."""
        with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(3) as pool:
            clusters, targets = zip(*(start_loaded(run, stack, 3) for _ in range(3)))
            for cluster in clusters:
                Counters(cluster)  # Counting takes the same CPU time here.
                limit(cluster)
            return sum(pool.map(lambda target: target.rate(op, outstanding * 3), targets))

    for _ in run.rounds:
        figures = report(run, measure)
        separate = apart()
        run.table.add(f"{unit}/s, three clusters of 3 nodes", separate, "3 nodes",
                      figures[3][f"{unit}/s"])
        run.table.add(f"{unit}/s, 9 nodes", figures[9][f"{unit}/s"], "three clusters", separate)
        # A node has four times as many peers, so each pair of nodes now has the load of before.
        for name, figure in measure(9, 4 * outstanding).items():
            run.table.add(f"{name}, 9 nodes, same load per pair", figure, "3 nodes",
                          figures[3][name])
        alone = {count: measure(count, 1) for count in (3, 9)}
        for name in (name for name in alone[3] if "1,000" in name):
            run.table.add(f"{name}, 9 nodes, one in flight each", alone[9][name], "3 nodes",
                          alone[3][name])


def nodes(run):
    """Puts on 3, 6 and 9 nodes, each with 0.15 of a core and two shards."""
    under_quota(run, "put", "puts", 256)


def nodes_txn(run):
    """The same for transactions that write two keys, nearly always in two shards."""
    under_quota(run, "txn_two", "transactions", 64)


def nodes_kube(run):
    """The same Kubernetes mix on 3, 6 and 9 nodes, without quotas."""
    def measure(count):
        with run.servers() as bench:
            system = start_flotilla(bench, RESOURCES, count=count)
            counters = Counters(bench)

            def sample():
                pages = (harness.fetch(f"http://{one.etcd}/metrics", 20)[1] for one in bench.nodes)
                calls = re.findall(r"^grpc_server_started_total\S* (\S+)$", "".join(pages), re.M)
                return sum(map(float, calls)), counters.sample()

            (first, before), (last, after) = sample_after_fill(sample, lambda: system.measure(
                "kube-mix", templates=kube_objects.templates(), nodes=run.scaled(2000),
                pods=run.scaled(2000), seconds=max(10, round(run.seconds))))
            return per_thousand("requests", last - first, before, after)

    for _ in run.rounds:
        report(run, measure)
