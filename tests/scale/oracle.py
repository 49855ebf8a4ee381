#!/usr/bin/env python3
"""Measures the timestamp oracle of a cluster of three kvd processes (docs/scale.md).

Further nodes join it as learners and only request timestamps, one request at a time, as every node
does. The reference, in every round, is a linearizable get from the same leader, one at a time.
"""

import argparse
import contextlib
import json
import pathlib
import statistics
import subprocess
import sys
from collections.abc import Iterator

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "bench"))
from nodes import BenchCluster, harness, wait_for  # noqa: E402

# Requests per second, and microseconds of CPU time per request on the leader and on all voters.
Sample = tuple[float, float, float]


@contextlib.contextmanager
def requester(cluster: BenchCluster, number: int) -> Iterator[subprocess.Popen[str]]:
    """Starts a node that requests timestamps, and waits until it has joined."""
    addresses = [f"127.0.0.1:{port}" for port in harness.free_ports(2)]
    command = [harness.program("flotilla_oracle_requester"), *addresses,
               cluster.directory / f"requester{number}", cluster.nodes[0].address]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as process:
        try:
            read_count(process)
            yield process
        finally:
            process.kill()


def read_count(process: subprocess.Popen[str]) -> int:
    assert process.stdout
    line = process.stdout.readline()
    assert line, "a requester has ended"
    return int(line)


def directory_leader(cluster: BenchCluster) -> harness.Node:
    metric = 'flotilla_raft_leader{group="1"}'
    return wait_for("the directory's leader",
                    lambda: next((one for one in cluster.nodes if one.metric(metric) == 1), None))


def measure_oracle(cluster: BenchCluster, requesters: list[subprocess.Popen[str]],
                   seconds: float) -> Sample | None:
    """Returns None if the directory's leader has changed meanwhile."""
    leader = directory_leader(cluster)
    before = {node: node.cpu_seconds() for node in cluster.nodes}
    for process in requesters:
        print(round(seconds * 1000), file=process.stdin, flush=True)
    requests = sum(read_count(process) for process in requesters)
    used_us = {node: (node.cpu_seconds() - before[node]) * 1e6 for node in cluster.nodes}
    if directory_leader(cluster) is not leader:
        return None
    return requests / seconds, used_us[leader] / requests, sum(used_us.values()) / requests


def measure_gets(cluster: BenchCluster, seconds: float) -> Sample:
    report = cluster.directory / "rows.json"
    harness.run(
        harness.program("flotilla_bench"), "--flotilla", cluster.endpoints(),
        "--flotilla-pids", cluster.pids(), "--ops", "get", "--outstanding", "1", "--apis", "batch",
        "--seconds", str(seconds), "--warm-up", "0.2", "--keys", "100", "--json", report,
        timeout=120)
    row = json.loads(report.read_text().splitlines()[-1])
    return row["ops_per_s"], max(row["cpu_us_per_op"]), row["server_cpu_us_per_op"]


def print_table(samples: dict[str, list[Sample]]) -> None:
    print("| load | rounds | requests/s | leader's CPU per request, µs | all voters' CPU, µs |")
    print("| --- | --- | --- | --- | --- |")
    for name, rounds in samples.items():
        cells = [f"{statistics.median(values):,.0f} ({min(values):,.0f} to {max(values):,.0f})"
                 for values in zip(*rounds)]
        print(f"| {name} | {len(rounds)} | {' | '.join(cells)} |")


def run(cluster: BenchCluster, args: argparse.Namespace) -> None:
    samples: dict[str, list[Sample]] = {}
    with contextlib.ExitStack() as stack:
        requesters = [stack.enter_context(requester(cluster, number))
                      for number in range(max(args.requesters))]
        measure_oracle(cluster, requesters, 1)  # Opens the connections.
        for _ in range(args.rounds):
            samples.setdefault("reference: one linearizable get at a time", []).append(
                measure_gets(cluster, args.seconds))
            for count in args.requesters:
                if sample := measure_oracle(cluster, requesters[:count], args.seconds):
                    samples.setdefault(f"timestamps, requesting nodes: {count}", []).append(sample)
    print_table(samples)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=pathlib.Path)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--kvd", action="append", default=[], help="a further flag of kvd")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--requesters", type=int, nargs="+", default=[1, 4, 16, 32],
                        help="the numbers of requesting nodes to measure")
    args = parser.parse_args()
    if min(args.rounds, args.seconds, *args.requesters) <= 0:
        parser.error("--rounds, --seconds and --requesters must be positive")
    with BenchCluster(args.programs, ("--balance=false", *args.kvd)) as cluster:
        cluster.form_led(3)
        run(cluster, args)


if __name__ == "__main__":
    main()
