"""The suite's part `groups`.

It measures a cold start of all nodes, idle CPU and memory, the cost of closed timestamps (with
perf), the time without leaders after the node that leads most is killed or paused, and puts over
one, eight and sixteen shards.
"""

import concurrent.futures
import pathlib
import signal
import time

from nodes import Measurement, harness, wait_for
from profile import samples

PERF_HZ = 997
PERF_S = 8


class Groups(Measurement):
    """Start, idle cost and failover of three nodes with many groups."""

    SETTINGS = {"steps": "cold,idle,closed,kill,pause,put", "shards": 1000}

    def __init__(self, cluster, args):
        super().__init__(cluster, args)
        self.groups = args.shards + 2  # and the directory, and `default`

    def create(self, name, shards):
        self.cluster.kvctl("keyspace", "create", name, "--partitioning", "hash",
                           "--shards", str(shards))  # fmt: skip

    def all_led(self, nodes=None):
        return self.cluster.total("groups_led", nodes) >= self.groups

    def prepare(self):
        began = time.monotonic()
        self.create("many", self.args.shards)
        wait_for("leaders", self.all_led)
        self.note(f"creation of {self.args.shards} shards", f"{time.monotonic() - began:.1f} s")

    def await_sleep(self):
        """For ten seconds: the balancer wakes those whose leaders it evens out."""
        awake_at = [time.monotonic()]

        def asleep():
            now = time.monotonic()
            if self.cluster.total("groups_quiescent") < 3 * self.groups:
                awake_at[0] = now
            return now - awake_at[0] > 10

        wait_for("all groups to fall asleep", asleep, 300, pause=0.5)

    def cpu(self, seconds):
        """Of all nodes, in percent of a core."""
        before = sum(node.cpu_seconds() for node in self.cluster.nodes)
        time.sleep(seconds)
        return (sum(node.cpu_seconds() for node in self.cluster.nodes) - before) / seconds * 100

    def leads(self):
        return [self.cluster.total("groups_led", [node]) for node in self.cluster.nodes]

    def idle_cpu(self):
        """None if leaders have moved meanwhile: after a start, the balancer begins late."""
        self.await_sleep()
        leads = self.leads()
        time.sleep(15)
        cpu = self.cpu(20)
        return f"{cpu:.1f} % of a core" if self.leads() == leads else None

    def idle(self):
        self.note("CPU of all nodes, idle", wait_for("an idle period", self.idle_cpu, 400), "3 %")
        nodes = self.cluster.nodes
        resident = sum(node.process_status("VmRSS") for node in nodes) / 2**20
        self.note("memory of all nodes, idle", f"{resident:.2f} GiB", "4 GiB")
        self.note("threads of a node", str(max(node.process_status("Threads") for node in nodes)))
        files = [len(list(pathlib.Path(f"/proc/{node.process.pid}/fd").iterdir())) for node in nodes]
        self.note("open files of a node", str(max(files)))

    def closed(self):
        """Every replica of every group is read from, so that times are closed for all of them."""
        found = self.cluster.directory / "perf.data"
        with concurrent.futures.ThreadPoolExecutor() as beside:
            load = beside.submit(self.cluster.load, "many", ["session_get"], 64, 20)
            time.sleep(10)  # the keys are loaded first
            harness.run("perf", "record", "-g", "-F", str(PERF_HZ), "-o", found,
                        "-p", self.cluster.pids(), "--", "sleep", str(PERF_S), timeout=60)  # fmt: skip
            load.result()
        stacks = harness.run("perf", "script", "-i", found, "-F", "comm,ip,sym,dso", timeout=120)
        closing = sum(any("flotilla::Closer::" in frame for frame in frames)
                      for _, frames in samples(stacks.splitlines()))  # fmt: skip
        self.note("CPU of all nodes that closes times, all groups being read on all nodes",
                  f"{closing / PERF_HZ / PERF_S * 100:.1f} % of a core")  # fmt: skip

    def cold(self):
        began = time.monotonic()
        self.cluster.stop_all()
        self.note("stop of all nodes", f"{time.monotonic() - began:.1f} s")
        began = time.monotonic()
        self.cluster.start_all()
        wait_for("leaders", self.all_led)
        self.note("cold start of all nodes, until all shards have leaders",
                  f"{time.monotonic() - began:.1f} s", "30 s")  # fmt: skip

    def fail_over(self, what, strike, undo):
        self.await_sleep()
        led = self.leads()
        victim = self.cluster.nodes[led.index(max(led))]
        others = self.cluster.others(victim)
        began = time.monotonic()
        strike(victim)
        wait_for("leaders", lambda: self.all_led(others))
        self.note(f"{what} of the node that leads {max(led)} shards, until all have leaders",
                  f"{time.monotonic() - began:.1f} s", "5 s")  # fmt: skip
        undo(victim)

    def kill(self):
        self.fail_over("kill", lambda node: node.end(), self.cluster.start)

    def pause(self):
        self.fail_over("pause", lambda node: node.send(signal.SIGSTOP),
                       lambda node: node.send(signal.SIGCONT))  # fmt: skip

    def put(self):
        """Rounds in turn, for the machine's other work to meet both alike. Without the balancer, which
        splits a shard that has so much to do."""
        self.cluster.stop_all()
        for node in self.cluster.nodes:
            node.flags += ["--balance", "false"]
        self.cluster.start_all()
        wait_for("leaders", self.all_led)
        rates = {1: [], 8: [], 16: []}
        for shards in rates:
            self.create(f"of{shards}", shards)
            self.groups += shards
        for turn in range(6):
            for shards, found in rates.items():
                [row] = self.cluster.load(f"of{shards}", ["put"], 256, 4)
                found.append(round(row["ops_per_s"]))
            if turn == 2:
                self.cluster.lead_all("1")
        for shards, found in rates.items():
            for found, leaders in ((found[:3], "leaders everywhere"), (found[3:], "one leads all")):
                self.note(f"put, 256 outstanding, {shards} shard(s), {leaders}",
                          f"{sorted(found)[1]:,} a second of {found}")  # fmt: skip
