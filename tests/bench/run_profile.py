#!/usr/bin/env python3
"""Runs each workload against three kvd, samples them with perf, and prints the CPU time per
operation by stage. Leaves a flame graph of each in build/bench. Needs the right to sample: root,
or kernel.perf_event_paranoid at most 1. tests/bench/README.md lists the environment variables.
"""

import argparse
import os
import subprocess
import sys
import time

from servers import WORK, Servers, fail, harness

WARM_UP_S = 2


def profile(servers, options, op, args):
    row, samples, log = (WORK / f"{op}.{kind}" for kind in ("json", "perf", "log"))
    load = servers.spawn(
        op, harness.program("flotilla_bench"), *options, "--ops", op,
        "--outstanding", args.outstanding, "--apis", args.api, "--warm-up", str(WARM_UP_S),
        "--seconds", str(args.seconds + 2), "--json", row, "--picture", WORK / f"{op}-bench.svg")
    # The keys are loaded first, then the warm-up follows.
    harness.wait_for(f"the load, which logs to {log}",
                     lambda: "loaded" in log.read_text().splitlines() or load.poll() is not None)
    time.sleep(WARM_UP_S + 0.5)
    perf = servers.spawn(f"{op}-perf", "perf", "record", "-o", samples, "-g", "-F", "499",
                         "-p", servers.pids(), "--", "sleep", str(args.seconds))
    if perf.wait() != 0:
        fail("perf cannot sample",
             f"see {WORK}/{op}-perf.log; sysctl kernel.perf_event_paranoid=1 may help")
    if load.wait() != 0:
        fail("the load failed", f"see {log}")
    stacks = harness.run("perf", "script", "-i", samples, "-F", "comm,ip,sym,dso")
    summary = [sys.executable, "tests/bench/profile.py", "--json", row, "--svg", WORK / f"{op}.svg"]
    if subprocess.run(summary, input=stacks, text=True).returncode != 0:
        sys.exit(1)
    if not os.environ.get("BENCH_KEEP_PERF"):
        samples.unlink()


def main():
    parser = argparse.ArgumentParser(prog="./dev profile", description=__doc__)
    parser.add_argument("--ops", default="put,get,mixed,cas,scan100")
    parser.add_argument("--outstanding", default="256", metavar="N")
    parser.add_argument("--api", default="batch", choices=("batch", "unary"))
    parser.add_argument("--seconds", type=int, default=5, metavar="N")
    args = parser.parse_args()
    with Servers() as servers:
        options = servers.start_flotilla()
        for op in args.ops.split(","):
            profile(servers, options, op, args)


if __name__ == "__main__":
    main()
