"""The tools of the suite's parts: loads on fresh clusters, and a table of medians."""

import contextlib
import dataclasses
import json
import statistics
import tempfile
import time
import types

from servers import Servers, harness

# The balancer would move leaders and split busy shards in the middle of a measurement.
FIXED_PLACEMENT = ("--balance", "false")


@dataclasses.dataclass(frozen=True)
class Row:
    """`ratios` are those of the rounds to `against`, in ascending order."""

    case: str
    measured: str
    against: str = ""
    reference: str = ""
    ratios: tuple[float, ...] = ()
    aim: str = ""

    def ratio(self):
        if not self.ratios:
            return ""
        return (f"{statistics.median(self.ratios):.2f} "
                f"({self.ratios[0]:.2f} to {self.ratios[-1]:.2f})")


def markdown(header, rows):
    return "\n".join(f"| {' | '.join(cells)} |" for cells in (header, ["---"] * len(header), *rows))


class Table:
    """Collects one sample of each row in each round."""

    def __init__(self):
        self.samples = {}
        self.notes = []
        self.missed = []

    def add(self, case, measured, against="", reference=None, aim=""):
        self.samples.setdefault((case, against, aim), []).append((measured, reference))
        beside = f"; {against}: {number(reference)}" if against else ""
        print(f"{case}: {number(measured)}{beside}", flush=True)

    def note(self, case, text, bound="", kept=True):
        """Adds a row that is measured once."""
        self.notes.append(Row(case, text, aim=bound))
        if not kept:
            self.missed.append(case)
        print(f"{case}: {text}", flush=True)

    def rows(self):
        for (case, against, aim), samples in self.samples.items():
            measured, references = zip(*samples)
            row = Row(case, number(statistics.median(measured)), against, aim=aim)
            yield row if not against else dataclasses.replace(
                row, reference=number(statistics.median(references)),
                ratios=tuple(sorted(ours / theirs for ours, theirs in samples)))
        yield from self.notes

    def markdown(self):
        return markdown(("case", "Flotilla", "reference", "ratio (range)", "aim"), (
            (row.case, row.measured, row.against and f"{row.against}: {row.reference}",
             row.ratio(), row.aim) for row in self.rows()))


def number(value):
    """With three significant digits."""
    return f"{float(f'{value:.3g}'):,.0f}" if value >= 100 else f"{value:.3g}"


class Target:
    """A running system, and the options of flotilla_bench that describe its data."""

    def __init__(self, run, options):
        self.run, self.options = run, options

    def having(self, keys, *options):
        """Loads that many keys, and returns the target that uses them."""
        target = Target(self.run, [*self.options, "--keys", keys, *options])
        target.call("--ops", "get", "--apis", "batch", "--outstanding", 1, "--seconds", 0.2,
                    "--warm-up", 0)
        return target

    def call(self, *options):
        with tempfile.NamedTemporaryFile("r") as report:
            harness.run(harness.program("flotilla_bench"),
                        *map(str, (*self.options, *options, "--json", report.name)), timeout=7200)
            return json.load(report)

    def measure(self, op, outstanding=256, api="batch", rate=None, seconds=None):
        return self.call("--no-load", "--ops", op, "--outstanding", outstanding, "--apis", api,
                         "--seconds", seconds or self.run.seconds,
                         "--warm-up", self.run.seconds / 3, *(("--rate", rate) if rate else ()))

    def rate(self, *arguments, **options):
        return self.measure(*arguments, **options)["ops_per_s"]


class Bench(Servers):
    def __init__(self, run, flags):
        super().__init__(*map(str, flags), *run.kvd_flags)
        self.run = run

    def flotilla(self, count=3):
        return Target(self.run, self.start_flotilla(count))

    def etcd(self):
        return Target(self.run, self.start_etcd())

    def settle(self):
        """Waits until the splits, compactions and vacuums that a load has caused are over."""
        def idle():
            before = sum(node.cpu_seconds() for node in self.nodes)
            time.sleep(self.run.seconds)
            return sum(node.cpu_seconds() for node in self.nodes) - before < self.run.seconds / 8

        harness.wait_for("the nodes to become idle", idle, 1800)

    def resident_mib(self, field="VmRSS"):
        """Of the largest node."""
        return max(node.process_status(field) for node in self.nodes) / 1024


class Run:
    """The settings and the results of one run of the suite."""

    def __init__(self, rounds, seconds, scale, kvd_flags, settings):
        self.rounds, self.seconds = range(rounds), seconds
        self.scale, self.kvd_flags = scale, kvd_flags
        self.settings = settings
        self.table = Table()
        self.pictures = {}

    def settings_over(self, defaults):
        return types.SimpleNamespace(**{**defaults, **self.settings})

    def scaled(self, keys):
        return max(1000, round(keys * self.scale))

    @contextlib.contextmanager
    def servers(self, *flags):
        with Bench(self, flags) as bench:
            yield bench
