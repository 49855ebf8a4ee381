#!/usr/bin/env python3
"""Runs the same workloads on Flotilla and on etcd under each condition, and compares them.

It fails where Flotilla is worse. docs/testing.md has the conditions and the rules.
"""

import argparse
import dataclasses
import functools
import json
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import etcd_rig
import harness
import namespaces
from systems import Etcd, Flotilla

# Longer than a request's timeout and a lease's TTL, so that all damage of a fault is counted.
SETTLE_SECONDS = 7
OUTAGE_SECONDS = 8
# Gaps differ by this much between two runs of one system.
GAP_NOISE_SECONDS = 1.0


def kill(system, failing):
    system.signal(failing[0], signal.SIGKILL)


def freeze(system, failing):
    system.signal(failing[0], signal.SIGSTOP)


def restart(system, failing):
    system.signal(failing[0], signal.SIGTERM)
    system.start(failing[0])


def slow_disks(system, _):
    with system.delayed_syncs(200):
        time.sleep(2 * OUTAGE_SECONDS)


def stalled_disks(system, _, seconds=2.5):
    with system.delayed_syncs(60_000):
        time.sleep(seconds)


def full_disks(system, _):
    system.set_full(True)
    time.sleep(OUTAGE_SECONDS)
    system.set_full(False)


def outage(system, failing):
    for node in failing:
        system.signal(node, signal.SIGKILL)
    time.sleep(OUTAGE_SECONDS)
    for node in failing:
        system.start(node)


@dataclasses.dataclass(frozen=True)
class Condition:
    inject: Callable
    # How many nodes fail, the leader first. Their clients run too, but are not measured.
    failing: int = 0
    # In seconds, for each direction between two nodes.
    delay: float = 0


CONDITIONS = {
    "none": Condition(lambda *_: None),
    "kill": Condition(kill, 1),
    "freeze": Condition(freeze, 1),
    "restart": Condition(restart, 1),
    "slow": Condition(slow_disks),
    "stalled": Condition(stalled_disks),
    "hung": Condition(functools.partial(stalled_disks, seconds=OUTAGE_SECONDS)),
    "full": Condition(full_disks),
    "outage": Condition(outage, 2),
    "distant": Condition(lambda *_: time.sleep(OUTAGE_SECONDS), delay=0.075),
    "distant-kill": Condition(kill, 1, delay=0.075),
}


def measure(kind, name, split):
    """Returns the figures of each workload."""
    condition = CONDITIONS[name]
    program = etcd_rig.go_program("tests/beside/beside_load.go")
    with kind() as system, tempfile.TemporaryFile("w+") as log:
        system.form(name == "full", condition.delay, split)
        leader = harness.wait_for("a leader",
                                  lambda: next(filter(system.leads, system.nodes), None))
        nodes = sorted(system.nodes, key=lambda node: node is not leader)
        failing, measured = nodes[:condition.failing], nodes[condition.failing:]
        load = subprocess.Popen(
            [program, "-measured", ",".join(map(system.endpoint, measured)),
             "-others", ",".join(map(system.endpoint, failing))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)
        system.callback(load.kill)
        if load.stdout.readline() == "ready\n":
            condition.inject(system, failing)
            time.sleep(SETTLE_SECONDS)
        output = load.communicate(timeout=30)[0]
        log.seek(0)
        assert load.returncode == 0, f"the load on {system.name} failed:\n{log.read()[-2000:]}"
        return json.loads(output)


def faults(name, ours, etcd, failover_seconds):
    """The ways in which one cell fails."""
    for field in ("lost_leases", "ended_watches"):
        if ours[field] > etcd[field]:
            yield f"more {field.replace('_', ' ')}"
    if ours["errors"] and not etcd["errors"]:
        yield f"errors where etcd has none: {ours['first_error']}"
    if ours["gap"] > etcd["gap"] + GAP_NOISE_SECONDS:
        yield "a longer gap"
    elif name in ("kill", "freeze", "restart") and ours["gap"] > failover_seconds:
        yield f"a gap above {failover_seconds:g} s"


def main():
    harness.start()
    parser = argparse.ArgumentParser(prog="./dev beside-etcd", description=__doc__)
    parser.add_argument("conditions", nargs="*", metavar="NAME", help=", ".join(CONDITIONS))
    parser.add_argument("--failover-within", type=float, default=1, metavar="SECONDS",
                        help="the longest gap after one node has failed (default: 1)")
    parser.add_argument("--split", action="store_true",
                        help="give Flotilla two shards, so that all transactions span both")
    options = parser.parse_args()
    names = options.conditions or list(CONDITIONS)
    if unknown := set(names) - set(CONDITIONS):
        parser.error(f"no such condition: {', '.join(sorted(unknown))}")
    if "full" in names and not namespaces.enter(mounts=True):
        parser.error("the condition `full` mounts disks in a namespace: run it as root")
    print("Each figure is Flotilla's / etcd's.")
    row = "{:12} {:13} {:>13} {:>8} {:>13} {:>12} {:>14}  {}".format
    print(row("condition", "workload", "requests", "errors", "gap in s", "lost leases",
              "ended watches", ""), flush=True)
    failed = 0
    for name in names:
        ours, etcd = (measure(kind, name, options.split) for kind in (Flotilla, Etcd))
        for workload, one in ours.items():
            other = etcd[workload]
            found = list(faults(name, one, other, options.failover_within))
            failed += bool(found)
            pairs = (f"{round(one[field], 2):g} / {round(other[field], 2):g}"
                     for field in ("requests", "errors", "gap", "lost_leases", "ended_watches"))
            print(row(name, workload, *pairs, "FAILED: " * bool(found) + "; ".join(found)).rstrip(),
                  flush=True)
    print(f"{failed} cells failed" if failed else "Flotilla is worse in no cell")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
