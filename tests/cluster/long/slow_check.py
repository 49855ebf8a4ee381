#!/usr/bin/env python3
"""A cluster under slow conditions: a follower that stops, one with a slow disk, twice the load.

usage: slow_check.py BIN_DIRECTORY [--seconds N] [--value-size N] [--only PART]

Prints put throughput, and exits non-zero when a bound is broken. Nodes and load share this machine:
a stopped follower leaves its share of the cores to the others, and one that catches up takes more,
which is counted as its own cost.
"""

import argparse
import json
import os
import signal
import statistics
import subprocess
import sys
import time

import grpc

import harness
from harness import GROUP, wait_for

SLOWED_LEAST = 0.85     # of the throughput before, with one follower stopped or slow
CATCHING_UP_LEAST = 0.80  # of what the cores would give that it leaves to the others
OVERLOAD_LEAST = 0.90   # of the peak
REFUSAL_MS_MOST = 100   # 99th percentile; a Python client on a machine without an idle core
MEMORY_MIB_MOST = 2048  # of any node
OUTSTANDING = 256

PARTS = {
    "stopped": "a follower is stopped, and goes on",
    "disk": "a follower's disk is slow",
    "overload": "twice the load that saturates",
    "refusals": "more than is admitted",
}


class SlowCheck(harness.Measurement):
    def prepare(self, seconds, value_bytes):
        self.seconds = seconds
        self.value_bytes = value_bytes
        self.broken = []
        self.form(3, env=lambda node: {"LD_PRELOAD": str(harness.library("disk_faults")),
                                       "DISK_SLOW": str(node.directory / "slow")})

    def expect(self, holds, what):
        print(f"  {'ok' if holds else 'BROKEN'}: {what}", flush=True)
        if not holds:
            self.broken.append(what)

    def load(self, outstanding, seconds=None):
        """A load in the background."""
        return subprocess.Popen(
            [harness.program("kvctl"), "--endpoints", self.endpoints(), "-o", "json", "--timeout",
             "60s", "bench", "--op", "put", "--outstanding", str(outstanding), "--value-size",
             str(self.value_bytes), "--duration", f"{seconds or self.seconds}s"],
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def finish(self, load):
        out, error = load.communicate(timeout=300)
        self.assertEqual(load.returncode, 0, error)
        return json.loads(out)["ops_per_s"]

    def rate(self, outstanding, seconds=None):
        return self.finish(self.load(outstanding, seconds))

    def applied(self, node):
        return node.metric(f'flotilla_raft_applied_index{{group="{GROUP}"}}') or 0

    def commands(self, node):
        return node.metric(f'flotilla_kv_applied_commands_total{{group="{GROUP}"}}') or 0

    def share(self, bound, before, during, when):
        self.expect(during >= bound * before,
                    f"{during:.0f} puts/s {when}: {before:.0f}; {during / before:.0%}")

    def stopped(self):
        self.rate(OUTSTANDING)  # warms up, and finds the leader
        leader = self.wait_for_leader()
        follower = self.others(leader)[0]
        used = follower.cpu_seconds()
        before = self.rate(OUTSTANDING)
        usual = (follower.cpu_seconds() - used) / self.seconds
        had = self.commands(leader)
        follower.send(signal.SIGSTOP)
        self.share(SLOWED_LEAST, before, self.rate(OUTSTANDING), "while a follower was stopped, before")
        load = self.load(OUTSTANDING, 100)
        wait_for("the load to begin", lambda: self.commands(leader) > had)
        begin, start = self.commands(leader), time.monotonic()
        used = follower.cpu_seconds()
        follower.send(signal.SIGCONT)
        wait_for("the follower to answer", lambda: self.applied(follower), pause=0.02)
        missing = self.applied(leader) - self.applied(follower)
        wait_for("the follower to catch up",
                 lambda: self.applied(leader) - self.applied(follower) < missing / 50 + 20, 100,
                 pause=0.1)
        end, took = self.commands(leader), time.monotonic() - start
        load.send_signal(signal.SIGINT)
        load.communicate(timeout=120)
        busy = (follower.cpu_seconds() - used) / took
        left = (os.cpu_count() - busy) / (os.cpu_count() - usual)
        # What has grown meanwhile, and is compacted, takes its share before and after.
        around = (before + self.rate(OUTSTANDING)) / 2
        self.share(CATCHING_UP_LEAST * left, around, (end - begin) / took,
                   f"while it caught up with {busy:.2f} cores, {usual:.2f} usually, which leaves "
                   f"{left:.0%} to the others, and before and after it")
        print(f"  it caught up in {took:.1f} s, at {(end - had) * self.value_bytes / took / 1e6:.0f}"
              " MB of values a second", flush=True)

    def disk(self):
        before = self.rate(OUTSTANDING)
        follower = self.others(self.wait_for_leader())[0]
        slow = follower.directory / "slow"
        slow.write_text("4 20\n")  # MiB/s, ms a sync
        self.share(SLOWED_LEAST, before, self.rate(OUTSTANDING), "while a follower's disk was slow, before")
        slow.unlink()
        leader = self.wait_for_leader()
        wait_for("the follower to catch up",
                 lambda: self.applied(leader) - self.applied(follower) < 20, 100, pause=0.1)

    def overload(self):
        rates = {}
        for outstanding in (64, 128, 256, 512, 1024, 2048):
            rates[outstanding] = self.rate(outstanding)
            print(f"  {outstanding} outstanding: {rates[outstanding]:.0f} puts/s", flush=True)
        # More that does not bring a tenth more is too much.
        peak = max(rates.values())
        saturates = min(outstanding for outstanding in rates if rates[outstanding] >= 0.9 * peak)
        # In turn, for the machine is not the same all the time.
        peaks, twices = [], []
        for _ in range(3):
            peaks.append(self.rate(saturates))
            twices.append(self.rate(2 * saturates))
        self.share(OVERLOAD_LEAST, statistics.median(peaks), statistics.median(twices),
                   f"at {2 * saturates} outstanding (median of 3), at {saturates}")

    def refusals(self):
        """Four times what the nodes admit: what is too much is refused at once."""
        for node in self.nodes:
            node.end()
            node.flags += ["--requests-max", "500"]
            self.start(node)
        self.wait_ready()
        self.rate(400, 2)  # warms up
        before = self.rate(400)
        leader = self.wait_for_leader()
        load = self.load(2000)
        took, codes = [], {}
        put = grpc.insecure_channel(leader.address).unary_unary("/flotilla.v1.KV/Put")
        message = b"\x12\x01k\x1a\x01v"  # key "k", value "v"
        wait_for("the load to begin", lambda: (leader.metric("flotilla_log_pending_bytes") or 0) > 0)
        while load.poll() is None and len(took) < 3000:
            start = time.monotonic()
            try:
                put(message, timeout=5)
                code = "OK"
            except grpc.RpcError as error:
                code = error.code().name
            codes[code] = codes.get(code, 0) + 1
            if code == "RESOURCE_EXHAUSTED":
                took.append(1000 * (time.monotonic() - start))
            # Leaves the cores to the nodes.
            time.sleep(0.02)
        out, error = load.communicate(timeout=120)
        rate = json.loads(out)["ops_per_s"] if load.returncode == 0 else 0
        self.share(OVERLOAD_LEAST, before, rate, f"with four times what is admitted{error}, before")
        took.sort()
        print(f"  answers: {codes}", flush=True)
        self.expect(len(took) >= 10 and took[int(0.99 * len(took))] <= REFUSAL_MS_MOST,
                    f"refused within {took[len(took) // 2] if took else 0:.1f} ms (p50), "
                    f"{took[int(0.99 * len(took))] if took else 0:.1f} ms (p99)")

    def memory(self):
        most = max(node.process_status("VmRSS") >> 10 for node in self.nodes)
        self.expect(most <= MEMORY_MIB_MOST, f"{most} MiB of memory in a node at most")


def main():
    harness.start()
    parser = argparse.ArgumentParser()
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--value-size", type=int, default=1024)
    parser.add_argument("--only", choices=PARTS)
    arguments = parser.parse_args()
    with SlowCheck() as test:
        test.prepare(arguments.seconds, arguments.value_size)
        test.rate(OUTSTANDING, 3)  # warms up
        for part, what in PARTS.items():
            if arguments.only in (None, part):
                print(what, flush=True)
                getattr(test, part)()
        test.memory()
    return 1 if test.broken else 0


if __name__ == "__main__":
    sys.exit(main())
