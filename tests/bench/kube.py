#!/usr/bin/python3
"""Measures Kubernetes' requests beside etcd. docs/kubernetes-speed.md has the method."""

import argparse
import functools
import json
import os
import signal

from servers import WORK, harness

import etcd_rig
import kube_objects
from delaying_proxy import DelayingProxy
from suite import positive
from suite_etcd import RESOURCES, System, sample_after_fill, start_flotilla
from suite_run import Run, number

OBJECTIVES_MS = {"object_ms": 1_000, "list_ms": 30_000, "lag_ms": 3_000}
ROUND_TRIP_MS = 20
# The field of the load's result, its name, and the ratio to etcd that is aimed at.
ROWS = (("count_ms", "count, ms", "0.1"), ("page_ms", "first page of 500, ms", "0.1"),
        ("keys_ms", "all keys without values, ms", ""), ("list_ms", "whole list, ms", "0.33"),
        ("creations_per_s", "leased creations/s", "4"), ("updates_per_s", "updates/s", "4"),
        ("update_p99_ms", "p99 of an update during lists, ms", "0.33"))
SYSTEMS = {"Flotilla": lambda bench: start_flotilla(bench, RESOURCES),
           "etcd": lambda bench: System(*bench.start_etcd()[1::2])}


def measure(system, mode, **options):
    return system.measure(f"kube-{mode}", templates=kube_objects.templates(), **options)


def disk_mib(directory):
    # Files may vanish meanwhile.
    return int(harness.run("sh", "-c", 'du -sm "$0" || true', directory).split()[0])


def compare_rows(run, bench, systems, first, keys, case):
    """Adds the pods from `first` up to `keys`, and measures each kind of request."""
    for system in systems:
        measure(system, "fill", first=first, keys=keys)
    bench.settle()
    for _ in run.rounds:
        ours, etcd = (measure(one, "rows", keys=keys, seconds=run.seconds) for one in systems)
        for field, name, aim in ROWS:
            run.table.add(f"{case}: {name}", ours[field], "etcd", etcd[field], aim)


def rows(run, args):
    """Each kind of request alone, with --objects pods and with ten times as many."""
    with run.servers() as bench:
        systems = [start(bench) for start in SYSTEMS.values()]
        for first, keys in (0, args.objects), (args.objects, 10 * args.objects):
            compare_rows(run, bench, systems, first, keys, f"{keys:,} pods")
        run.table.add("disk of a node, MiB", disk_mib(bench.nodes[0].data), "etcd",
                      disk_mib(WORK / "e1"), "0.25")


def start_apart(bench, round_trip_ms):
    """Starts both systems with proxies between their nodes."""
    def proxy_to(address):
        return bench.enterContext(DelayingProxy(address, round_trip_ms / 2000)).address

    def prepare(node):
        etcd_rig.listen_for_etcd(node)
        node.flags += ["--advertise", proxy_to(node.address)]

    members = bench.start_etcd(lambda one: setattr(one, "advertised_peer", proxy_to(one.peer)))
    return start_flotilla(bench, RESOURCES, prepare), System(*members[1::2])


def delayed(run, args):
    """The rows with --objects pods, and a round trip of --delay between the nodes."""
    with run.servers() as bench:
        compare_rows(run, bench, start_apart(bench, args.delay), 0, args.objects,
                     f"{args.objects:,} pods, {args.delay} ms apart")


def trips(run, _):
    """The round trips of lone requests, from their latency with 20 ms between the nodes."""
    with run.servers() as bench:
        systems = start_apart(bench, ROUND_TRIP_MS)
        for _ in run.rounds:
            ours, etcd = (measure(one, "lone") for one in systems)
            for name, aim in ("get", "0.5"), ("update", "1"), ("leased creation", "1"):
                run.table.add(f"round trips: {name}", ours[name] / ROUND_TRIP_MS, "etcd",
                              etcd[name] / ROUND_TRIP_MS, aim)


def carries(run, name, nodes, period):
    """Whether a fresh cluster keeps the objectives."""
    with run.servers() as bench:
        result = measure(SYSTEMS[name](bench), "mix", nodes=nodes, seconds=period)
    if "failed_after_s" in result:
        kept, text = False, f"failed after {result['failed_after_s']:.0f} s"
    else:
        kept = all(result[field] <= bound for field, bound in OBJECTIVES_MS.items())
        text = "; ".join(number(result[field]) for field in OBJECTIVES_MS)
    run.table.note(f"{name}, {nodes:,} nodes: p99 of an object; a list; the watch lag, ms", text,
                   "kept" if kept else "missed")
    return kept


def largest(passes, start, steps):
    """Doubles, and then bisects. Returns the largest number that has passed, or 0."""
    low, high = 0, None
    for _ in range(steps):
        low, high = (start, high) if passes(start) else (low, start)
        start = 2 * low if high is None else (low + high) // 2
        if start == low:
            break
    return low


def mix(run, args):
    """All traffic together, from --nodes on, to find the largest cluster within the objectives."""
    for name in args.system or SYSTEMS:
        nodes = largest(lambda n: carries(run, name, n, args.period), args.nodes, args.steps)
        run.table.note(f"{name}: the most nodes that kept the objectives", f"{nodes:,}")


def strand_seconds(node):
    page = harness.fetch(f"http://{node.http}/debug/strands", 10)[1]
    return {name: float(time) for time, name in (line.split("\t") for line in page.splitlines())}


def strands(run, args):
    """The busiest strand's share of a node's CPU time in the mix, with 16 threads and shards."""
    pods = [f"/registry/pods/ns{number:02}" for number in range(4, 50, 4)]
    with run.servers("--threads=16") as bench:
        result = measure(start_flotilla(bench, RESOURCES + pods), "mix", nodes=args.nodes,
                         seconds=args.period)
        assert "failed_after_s" not in result, result
        for node in bench.nodes:
            total = node.cpu_seconds()
            busiest = sorted(strand_seconds(node).items(), key=lambda one: -one[1])[:3]
            run.table.note(f"busiest strands of node {bench.nodes.index(node) + 1}", ", ".join(
                f"{name}: {seconds / total:.1%}" for name, seconds in busiest), "15%")


def cpu_after_fill(bench, **options):
    """Runs a mix. Returns the CPU seconds by node and strand; the name of the process is empty."""
    def sample():
        return {(node, name): seconds for node in bench.nodes
                for name, seconds in {**strand_seconds(node), "": node.cpu_seconds()}.items()}

    system = SYSTEMS["Flotilla"](bench)
    first, last = sample_after_fill(sample, lambda: measure(system, "mix", **options))
    return {key: seconds - first.get(key, 0) for key, seconds in last.items()}


def costs(run, _):
    """The CPU time of each kind of traffic in the mix, for the calculation in docs/scale.md."""
    seconds = 20
    for traffic, unit, units, size in (
            ("heartbeats", "a heartbeat", 2000 * seconds, {"nodes": 20_000, "pods": 100}),
            ("churn", "a replaced pod", 100 * seconds, {"nodes": 5000, "pods": 5000}),
            ("lists", "a listed object of 10 KB", 4 * 31_000, {"nodes": 1000})):
        for number_of_round in run.rounds:
            with run.servers() as bench:
                used = cpu_after_fill(bench, traffic=traffic, seconds=seconds, **size)
            busiest = {"all nodes": sum(used.pop(key) for key in list(used) if not key[1])}
            for key in sorted(used, key=used.get, reverse=True):
                busiest.setdefault(key[1], used[key])
            run.table.note(f"{unit}, round {number_of_round + 1}: CPU, µs", ", ".join(
                f"{name}: {number(1e6 * busiest[name] / units)}" for name in list(busiest)[:12]))


def kill_leader(system):
    """For Flotilla, that is the node with the timestamp oracle."""
    for endpoint, pid in zip(system.endpoints.split(","), system.pids):
        [one] = json.loads(harness.run("etcdctl", "--endpoints", endpoint, "--command-timeout=60s",
                                       "--dial-timeout=60s", "endpoint", "status", "-w", "json"))
        if one["Status"]["leader"] == one["Status"]["header"]["member_id"]:
            return os.kill(int(pid), signal.SIGKILL)
    raise AssertionError("no member is the leader")


def server(run, args):
    """A real API server with --nodes nodes, for --minutes, through its restart and a kill."""
    import kube_server  # It needs Debian's python3-etcd3.
    for name in args.system or SYSTEMS:
        with run.servers("--memory=2GiB") as bench:
            system = start_flotilla(bench) if name == "Flotilla" else SYSTEMS[name](bench)
            figures = kube_server.hold(bench, system, functools.partial(kill_leader, system),
                                       args.nodes, 60 * args.minutes)
            peaks = harness.run("grep", "-h", "VmHWM",
                                *(f"/proc/{pid}/status" for pid in system.pids)).split()[1::3]
            figures["peak memory of a node, MiB"] = f"{max(map(int, peaks)) >> 10:,}"
            for what, text in figures.items():
                run.table.note(f"{name}, {args.nodes:,} nodes: {what}", text)


def main():
    parts = {part.__name__: part for part in (rows, delayed, trips, mix, strands, costs, server)}
    parser = argparse.ArgumentParser(
        prog="./dev bench kube", description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="parts:" + "".join(f"\n  {name:7} {part.__doc__}" for name, part in parts.items()))
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all but server")
    for name, default, text in (
            ("nodes", 1000, "the first size of the mix"), ("steps", 5, "how many sizes it tries"),
            ("period", 300, "the seconds of one mix, in which each periodic task runs once"),
            ("objects", 20_000, "the smaller number of pods in the rows, at least 1,000"),
            ("delay", 2, "the milliseconds that the part delayed adds to a round trip"),
            ("minutes", 30, "of the part server"),
            ("rounds", 3, "of the rows"), ("seconds", 3, "of one row")):
        parser.add_argument(f"--{name}", type=positive(int), default=default, metavar="N",
                            help=f"{text}; default: {default}")
    parser.add_argument("--kvd", action="append", default=[], metavar="FLAG",
                        help="a further flag of kvd, as in --kvd=--threads=4")
    parser.add_argument("--system", action="append", choices=SYSTEMS,
                        help="the only system of the parts mix and server")
    args = parser.parse_args()
    if unknown := set(args.parts) - set(parts):
        parser.error(f"there is no part {min(unknown)}; choose from {', '.join(parts)}")
    if args.objects < 1000 or args.period < 10:
        parser.error("--objects must be at least 1000, and --period at least 10")
    run = Run(args.rounds, args.seconds, 1, args.kvd, {})
    for name in args.parts or list(parts)[:-1]:
        parts[name](run, args)
    print(f"\n{run.table.markdown()}")


if __name__ == "__main__":
    main()
