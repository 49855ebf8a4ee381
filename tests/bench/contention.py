"""The suite's part `contention`.

scan: puts alone, and while a read-only transaction (with `streamed`, a KV.Scan of a snapshot) scans
all keys. hot: pessimistic transactions on keys that are chosen uniformly, and by Zipf's law.
"""

import json

from nodes import Measurement, harness

SLOWER_MAX = 0.10  # puts beside a scan
HOT_MIN = 0.5  # of the uncontended rate
LONGEST_MS = 5_000  # a transaction that waits for longer starves


class Contention(Measurement):
    """Puts beside a long scan, and pessimistic transactions on hot keys."""

    SETTINGS = {"steps": "scan,hot", "seconds": 15.0, "outstanding": 256, "keys": 1_000_000,
                "hot_keys": 10_000, "page_rows": 1000, "streamed": 0}

    def load(self, part, keys):
        return json.loads(harness.run(
            harness.program("flotilla_contention"),
            "--flotilla", self.cluster.endpoints(), "--part", part, "--keys", str(keys),
            "--page-rows", str(self.args.page_rows), *(["--streamed"] if self.args.streamed else []),
            "--seconds", str(self.args.seconds), "--outstanding", str(self.args.outstanding)))  # fmt: skip

    def scan(self):
        found = self.load("scan", self.args.keys)
        alone, beside = found["puts_alone"], found["puts_beside_scans"]
        self.note("puts a second, alone", f"{alone:,}")
        self.note(f"rows/s of a scan of {self.args.keys:,} keys beside puts",
                  f"{found['rows_per_s']:,}")
        slower = 1 - beside / alone
        self.bound("loss of put throughput beside that scan", f"{slower * 100:.1f} %",
                   f"{SLOWER_MAX * 100:.0f} %", slower < SLOWER_MAX)  # fmt: skip

    def hot(self):
        found = self.load("hot", self.args.hot_keys)
        share = found["hot"] / found["uncontended"]
        self.note("transactions a second, uncontended", f"{found['uncontended']:,}")
        self.bound("pessimistic transactions on Zipf keys, relative to uniform ones",
                   f"{share:.2f}", f"{HOT_MIN}", share > HOT_MIN)  # fmt: skip
        self.bound("longest transaction on Zipf keys", f"{found['longest_ms']:,} ms",
                   f"{LONGEST_MS:,} ms", found["longest_ms"] < LONGEST_MS)  # fmt: skip
        self.note("times that one was run, at most", f"{found['most_attempts']}")
