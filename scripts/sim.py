#!/usr/bin/env python3
"""Runs a range of simulator seeds on all cores; exits 1 if a seed fails.

usage: sim.py SIMULATOR [--seeds A..B] [--jobs N] [--timeout SECONDS] [the simulator's options]

Each seed has a process of its own, so one that aborts or hangs does not end the run. The output is
the simulator's: a line for each seed, in order, and the sums of its counters.
"""

import argparse
import contextlib
import os
import re
import resource
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# These options need a single process: they stream output, write one file, or fork by themselves.
SERIAL_OPTIONS = ("--trace", "--verbose", "--planted", "--help", "-h")
# Linux counts a wait for a CPU only when it has ended, so a process must get to run between checks.
WAIT_SECONDS_MIN = 2
NUMBER = re.compile(r"\d+")
# The end of the output of a run that did not abort: lines of counters, the time and the result.
SUMMARY = re.compile(
    r"^(\d+ leaders, .*(?:\n\d.*)*)\n(\d+) virtual seconds, .*\n\d+ passed, \d+ failed\n", re.M)


def add_counters(lines: Sequence[str]) -> str:
    """Adds up the numbers of lines that differ only in their numbers."""
    columns = zip(*(map(int, NUMBER.findall(line)) for line in lines))
    return NUMBER.sub(lambda _: str(sum(next(columns))), lines[0])


def seconds_waited_for_cpu(pid: int) -> float:
    """How long the threads of a process have been runnable without running."""
    nanoseconds = 0
    for path in Path(f"/proc/{pid}/task").glob("*/schedstat"):
        with contextlib.suppress(OSError):  # The thread has ended.
            nanoseconds += int(path.read_text().split()[1])
    return nanoseconds / 1e9


def run_with_timeout(words: Sequence[str], timeout_s: float) -> tuple[int, str] | None:
    """Returns the exit status and the output, or None if the process was killed at its timeout.

    Waiting for a CPU does not count. At idle priority it lasts as long as the machine is busy.
    """
    started, waited_s = time.monotonic(), 0.0
    with subprocess.Popen(words, text=True, errors="replace", stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT) as process:
        while (left_s := started + timeout_s + waited_s - time.monotonic()) > 0:
            try:
                output, _ = process.communicate(timeout=max(left_s, WAIT_SECONDS_MIN))
                return process.returncode, output
            except subprocess.TimeoutExpired:
                waited_s = max(waited_s, seconds_waited_for_cpu(process.pid))
        process.kill()
    return None


def run_seeds(command: Sequence[str], seeds: range, jobs: int, timeout_s: float) -> bool:
    def run(seed: int) -> tuple[int, str]:
        return run_with_timeout([*command, "--seed", str(seed)], timeout_s) or (
            1, f"seed {seed}: killed after {timeout_s:g} s; it may have deadlocked\n")

    failed = []
    counters = []
    virtual_seconds = 0
    pool = ThreadPoolExecutor(jobs)
    try:
        for seed, (status, output) in zip(seeds, pool.map(run, seeds)):
            print(SUMMARY.sub("", output), end="", flush=True)
            if summary := SUMMARY.search(output):
                counters.append(summary[1])
                virtual_seconds += int(summary[2])
            elif status > 1:
                return False  # The options are wrong, and would be for every seed.
            else:
                print(f"seed {seed}: FAILED: the simulator ended with status {status}")
            if status != 0 or not summary:
                failed.append(seed)
    finally:
        pool.shutdown(cancel_futures=True)
    if counters:
        cpu_seconds = max(resource.getrusage(resource.RUSAGE_CHILDREN).ru_utime, 0.001)
        print(add_counters(counters))
        print(f"{virtual_seconds} virtual seconds, {virtual_seconds / cpu_seconds:.0f} "
              "per second of CPU")
    if failed:
        print("failed seeds:", *failed)
    print(f"{len(seeds) - len(failed)} passed, {len(failed)} failed")
    return not failed


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev sim", add_help=False, allow_abbrev=False)
    parser.add_argument("simulator")
    parser.add_argument("--seeds", "--seed", default="1..20")
    parser.add_argument("--jobs", type=int, default=len(os.sched_getaffinity(0)))
    parser.add_argument("--timeout", type=float, default=1800)
    arguments, options = parser.parse_known_args()
    if arguments.jobs < 1:
        parser.error("--jobs must be at least 1")
    bounds = re.fullmatch(r"(\d+)\.\.(\d+)", arguments.seeds)
    seeds = range(int(bounds[1]), int(bounds[2]) + 1) if bounds else range(0)
    if len(seeds) < 2 or any(option.split("=")[0] in SERIAL_OPTIONS for option in options):
        own = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        own.add_argument("--timeout")
        os.execv(arguments.simulator, own.parse_known_args()[1])
    command = [arguments.simulator, *options]
    return 0 if run_seeds(command, seeds, arguments.jobs, arguments.timeout) else 1


if __name__ == "__main__":
    sys.exit(main())
