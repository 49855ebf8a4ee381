#!/usr/bin/python3
"""Runs the suite, writes docs/performance.md from page.md.in, and rewrites the README's table.

The pages change only when every part has a result for the same kvd, etcd and CPU. Results are kept
in build/bench-page, so an interrupted run resumes.
"""

import argparse
import dataclasses
import hashlib
import json
import os
import pathlib
import re
import statistics
import sys

from page_tables import HEADLINE, LOSSES, SETUP, TABLES, Source
from servers import PROGRAMS, WORK, etcd_rig, harness
from suite_parts import ALL_PARTS
from suite_run import Row, Run, markdown

# Each page, and the file that has its text.
PAGES = {harness.REPOSITORY / page: harness.REPOSITORY / text for page, text in (
    ("docs/performance.md", "tests/bench/page.md.in"), ("README.md", "README.md"))}
BLOCK = re.compile(r"<!-- generated: ([\w-]+) -->\n.*?<!-- end -->", re.S)
# Other references are Flotilla itself. Their figures would be further ones for the same operation.
OTHER_SYSTEMS = re.compile("etcd|db_bench")
TRIAL_SCALE = 0.01


def describe_setup() -> str:
    release = harness.run(PROGRAMS / "kvd", "--version").split()[-1]
    etcd = re.findall(r"etcd Version: (\S+)", harness.run(etcd_rig.PROGRAM, "--version"))[0]
    model = re.findall(r"^model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text(), re.M)
    gibibytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return (f"The figures are of **Flotilla {release}** and **etcd {etcd}**, on one machine with "
            f"{len(os.sched_getaffinity(0))} cores ({model[0] if model else os.uname().machine}) "
            f"and {gibibytes:.0f} GiB of memory.")


def measure(source: Source, directory: pathlib.Path, trial: bool) -> list[Row]:
    """Runs the part, unless `directory` has its result."""
    rounds, seconds, scale = (1, 0.5, TRIAL_SCALE) if trial else (source.rounds, source.seconds, 1)
    result = directory / f"{source.part}-{rounds}-{seconds}-{scale}-{source.steps}.json"
    if not result.exists():
        print(f"=== {source.part}", flush=True)
        run = Run(rounds, seconds, scale, [], {"steps": source.steps} if source.steps else {})
        ALL_PARTS[source.part](run)
        for case in run.table.missed:
            print(f"warning: a bound is not kept: {case}", file=sys.stderr)
        result.write_text(json.dumps([dataclasses.asdict(row) for row in run.table.rows()]))
    return [Row(**fields) for fields in json.loads(result.read_text())]


def etcd_wins(row: Row) -> bool:
    """A case is a rate if its first word ends in "/s", and otherwise a cost or a latency."""
    if row.against != "etcd":
        return False
    ratio = statistics.median(row.ratios)
    return ratio < 1 if re.match(r"\w+/s\b", row.case) else ratio > 1


def render(rows: list[Row]) -> str:
    if not any(row.against for row in rows):
        return markdown(("case", "measured"), ((row.case, row.measured) for row in rows))
    if all(row.against == "etcd" for row in rows):
        return markdown(("case", "Flotilla", "etcd", "ratio (range)"),
                        ((row.case, row.measured, row.reference, row.ratio()) for row in rows))
    return markdown(("case", "Flotilla", "reference", "ratio (range)"), (
        (row.case, row.measured,
         f"{row.against}: {row.reference}" if OTHER_SYSTEMS.search(row.against) else row.against,
         row.ratio()) for row in rows))


def make_tables(results: dict[str, dict[Source, list[Row]]]) -> dict[str, str]:
    tables, losses = {}, []
    for name, sources in results.items():
        shown = []
        for source, rows in sources.items():
            chosen = [row for row in rows if re.search(source.rows, f"{row.case}; {row.against}")]
            if not chosen:
                raise ValueError(f"the part {source.part} has no row like {source.rows}")
            shown += [row for row in chosen if name == HEADLINE or not etcd_wins(row)]
            losses += [row for row in rows if name != HEADLINE and etcd_wins(row)]
        tables[name] = render(shown)
    return tables | {LOSSES: render(losses) if losses else "In no case of this page."}


def fill(page: str, blocks: dict[str, str]) -> str:
    return BLOCK.sub(
        lambda block: f"<!-- generated: {block[1]} -->\n\n{blocks[block[1]]}\n\n<!-- end -->", page)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./dev bench page", description=__doc__)
    parser.add_argument("--trial", action="store_true",
                        help="one short round on little data; prints the pages instead")
    trial = parser.parse_args().trial
    setup = describe_setup()
    subject = hashlib.sha256((PROGRAMS / "kvd").read_bytes() + setup.encode()).hexdigest()[:16]
    directory = WORK.with_name("bench-page") / subject
    directory.mkdir(parents=True, exist_ok=True)
    blocks = {SETUP: setup} | make_tables({
        name: {source: measure(source, directory, trial) for source in sources}
        for name, sources in TABLES.items()})
    for page, template in PAGES.items():
        text = fill(template.read_text(), blocks)
        if trial:
            print(text)
        else:
            page.write_text(text)
            print(f"wrote {page}")


if __name__ == "__main__":
    main()
