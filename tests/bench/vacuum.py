"""The suite's part `vacuum`.

The values cannot be compressed. It measures the data directories after the last put, after the
automatic vacuums, and after `kvctl vacuum run`. The log has two preallocated segments, which should
be small beside the live data (--kvd=--wal-segment=16MiB).
"""

import random
import time

from nodes import Measurement

TIMES_MAX = 3
FILES = 4  # of puts, in turn
# Without a byte less: the vacuums are at rest, and the log has given back segments that it had kept
# ready for a minute.
QUIET_S = 75


def megabytes(count):
    return f"{count / 1e6:,.1f} MB"


def size_of(directory):
    total = 0
    for path in directory.rglob("*"):
        try:
            if path.is_file():
                total += path.stat().st_blocks * 512
        except FileNotFoundError:
            pass
    return total


class Overwrites(Measurement):
    """The disk space of overwritten keys, once their old versions are gone."""

    SETTINGS = {"keys": 10_000, "overwrites": 10_000_000, "value_bytes": 4096, "retention": "30s"}

    def __init__(self, cluster, args):
        super().__init__(cluster, args)
        self.live = args.keys * (args.value_bytes + len(self.key(0)))

    @staticmethod
    def key(number):
        return f"key{number:08}"

    def write_files(self):
        """Of one put of every key each."""
        files = []
        for number in range(FILES):
            source = random.Random(number)
            path = self.cluster.directory / f"puts{number}"
            with path.open("w") as out:
                for key in range(self.args.keys):
                    value = source.randbytes((self.args.value_bytes + 1) // 2).hex()
                    out.write(f"put {self.key(key)} {value[:self.args.value_bytes]}\n")
            files.append(path)
        return files

    def load(self):
        files = self.write_files()
        began = time.monotonic()
        rounds = max(1, self.args.overwrites // self.args.keys)
        for one in range(rounds):
            self.cluster.kvctl("--keyspace", "overwritten", "--timeout", "60s", "-o", "json",
                               "batch", "-f", str(files[one % FILES]))  # fmt: skip
        seconds = time.monotonic() - began
        print(f"{rounds * self.args.keys:,} puts of {self.args.keys:,} keys in {seconds:.0f} s",
              flush=True)

    def report(self, when):
        for number, node in enumerate(self.cluster.nodes):
            state, whole = size_of(node.data / "groups"), size_of(node.data)
            print(f"{when}: n{number}: state machines {megabytes(state)}, "
                  f"{state / self.live:.1f} times the live {megabytes(self.live)}; "
                  f"with the log {megabytes(whole)}", flush=True)

    def settle(self):
        least, since = None, time.monotonic()
        while time.monotonic() - since < QUIET_S:
            now = sum(size_of(node.data) for node in self.cluster.nodes)
            if least is None or now < least:
                least, since = now, time.monotonic()
            time.sleep(1)

    def run(self):
        self.cluster.kvctl("keyspace", "create", "overwritten", "--retention", self.args.retention)
        self.load()
        self.report("written")
        time.sleep(int(self.args.retention.rstrip("s")) + 15)
        self.settle()
        self.report("vacuumed by itself")
        began = time.monotonic()
        runs = self.cluster.json("vacuum", "run", "--keyspace", "overwritten", timeout=3600)["runs"]
        dropped = sum(int(run["versions_dropped"]) for run in runs)
        print(f"vacuum run: {dropped:,} versions in {time.monotonic() - began:.1f} s", flush=True)
        self.settle()
        self.report("vacuumed")
        times = max(size_of(node.data) for node in self.cluster.nodes) / self.live
        self.bound("largest data directory after the vacuum, times the live data", f"{times:.1f}",
                   f"{TIMES_MAX}", times <= TIMES_MAX)
