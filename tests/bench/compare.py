#!/usr/bin/env python3
"""Benchmarks two builds at the same time, and prints the ratios of the second to the first.

Each build gets its own three nodes and its own load generator. Both see the same changes in the
machine's speed, so the ratios vary far less than those of runs in turn. They compete for the CPU,
so read the absolute figures from `./dev bench`. Unknown options are passed to flotilla_bench.
"""

import argparse
import collections
import contextlib
import json
import pathlib
import statistics
import subprocess
import sys

from nodes import BenchCluster

COLUMNS = {"server_cpu_us_per_op": "CPU per operation", "ops_per_s": "throughput", "p99_us": "p99"}


def run_round(builds, generator, options):
    """Returns the rows of each build."""
    with contextlib.ExitStack() as stack:
        clusters = []
        for programs in builds:
            cluster = stack.enter_context(BenchCluster(programs))
            cluster.form_led(3)
            cluster.kvctl("keyspace", "create", "pairs", "--split-at", "m")
            clusters.append(cluster)
        loads = []
        for cluster in clusters:
            log = stack.enter_context(open(cluster.directory / "load.log", "w"))
            loads.append(subprocess.Popen(
                [generator, "--flotilla", cluster.endpoints(), "--flotilla-pids", cluster.pids(),
                 "--json", cluster.directory / "rows.json", *options], stdout=log, stderr=log))
            stack.callback(loads[-1].kill)
        for cluster, load in zip(clusters, loads):
            if load.wait():
                sys.exit((cluster.directory / "load.log").read_text())
        return [list(map(json.loads, (cluster.directory / "rows.json").read_text().splitlines()))
                for cluster in clusters]


def summarize(pairs, column):
    ratios = [new[column] / old[column] for old, new in pairs if old[column]]
    if not ratios:
        return ""
    return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def main():
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("old", type=pathlib.Path, help="a directory with kvd and kvctl")
    parser.add_argument("new", type=pathlib.Path, help="the same, with flotilla_bench too")
    parser.add_argument("--rounds", type=int, default=5)
    args, options = parser.parse_known_args()
    generator = args.new / "flotilla_bench"
    for program in (args.old / "kvd", args.new / "kvd", generator):
        if not program.is_file():
            parser.error(f"{program} is missing")
    pairs = collections.defaultdict(list)
    for number in range(args.rounds):
        order = 1 if number % 2 else -1  # which build starts first
        rows = run_round([args.old, args.new][::order], generator, options)[::order]
        for old, new in zip(*rows):
            pairs[old["op"], old["api"], old["outstanding"]].append((old, new))
    print("| operation | API | in flight |", " | ".join(COLUMNS.values()), "|")
    print("| --- " * (3 + len(COLUMNS)) + "|")
    for row, measured in pairs.items():
        cells = [*map(str, row), *(summarize(measured, column) for column in COLUMNS)]
        print("|", " | ".join(cells), "|")


if __name__ == "__main__":
    main()
