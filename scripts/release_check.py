#!/usr/bin/env python3
"""Runs the long checks that have not yet passed on this code, and records each pass.

tests/release_checks.json has the commit at which each check last passed; commit it. A pass stays
valid while only that file and Markdown files change, so a run resumes where the last one ended. A
pass of the simulator or of real processes also outlasts changes to code that it does not run.

Exit status: 0 if every chosen check has passed, 1 if one has failed, 3 if some are still due.
"""

import argparse
import contextlib
import dataclasses
import functools
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TypedDict

from new_files import ROOT, git, has_commit

RECORD = "tests/release_checks.json"
CODE = (".", f":!{RECORD}", ":!*.md", ":!*.md.in")
WITHOUT_TOOLS = (*CODE, ":!tests/fuzz", ":!tests/scripts", ":!scripts/release_check.py")
PROCESS_CODE = (*WITHOUT_TOOLS, *(
    f":!tests/sim/{name}" for name in ("faults", "loads", "regression_seeds.txt")))
SIMULATED_CODE = (
    *WITHOUT_TOOLS, ":!tests/*.py", ":!tests/*.go", ":!deploy", ":!client/python",
    *(f":!scripts/{name}.sh" for name in ("compose", "etcd", "image", "package", "upgrade_check")))
SEED_PARTS, SEEDS_PER_PART = 10, 100
HUNT_PARTS = 8
FAILED, INCOMPLETE = 1, 3
STOP_SECONDS_MAX = 30


class Pass(TypedDict):
    commit: str
    date: str
    seconds: int


@dataclasses.dataclass(frozen=True)
class Check:
    name: str
    command: tuple[str, ...]
    # The files that can change its result, as Git's pathspecs.
    inputs: tuple[str, ...] = CODE

    def has_changed_since(self, root: Path, commit: str) -> bool:
        return bool(git(root, "diff", "--name-only", commit, "--", *self.inputs))


def all_checks(root: Path) -> list[Check]:
    """In the order in which they run. Those that share a build follow each other."""
    def dev(inputs: tuple[str, ...], name: str, *arguments: str) -> Check:
        return Check(name, ("./dev", *(arguments or [name])), inputs)

    mixed, real, simulated = (functools.partial(dev, inputs)
                              for inputs in (CODE, PROCESS_CODE, SIMULATED_CODE))

    # Each change of the code gets seeds that no earlier run has tried.
    changed = git(root, "log", "-1", "--format=%H", "--", *SIMULATED_CODE)
    first = 1_000_000 + 1_000 * int(changed[:7], 16)
    starts = range(first, first + SEED_PARTS * SEEDS_PER_PART, SEEDS_PER_PART)
    return [
        real("upgrade-7cc27e5", "upgrade-check", "--from", "7cc27e5"),
        real("upgrade-68d4c9f", "upgrade-check", "--from", "68d4c9f"),
        real("soak"),
        real("beside-etcd"), real("beside-split", "beside-etcd", "--split"),
        real("etcd-clients"), real("etcd-sizes"), real("kubernetes"), real("helm"),
        mixed("test-long", "test", "--long", "--strict"),
        real("optimized", "optimize", "--test"), real("package-check"), real("cluster-test"),
        *(simulated(f"seeds-{part}", "sim", "--seeds", f"{start}..{start + SEEDS_PER_PART - 1}")
          for part, start in enumerate(starts, 1)),
        simulated("progress", "sim", "--progress", "--seeds", f"{first}..{starts.stop - 1}"),
        mixed("planted-known", "planted", "--known"),
        *(simulated(f"planted-{part}", "planted", "--part", f"{part}/{HUNT_PARTS}")
          for part in range(1, HUNT_PARTS + 1)),
        mixed("tsan"),
        mixed("asan-units", "asan", "-LE", "^(sim|cluster)$"),
        simulated("asan-seeds", "asan", "-L", "^sim$"),
        real("asan-processes", "asan", "--processes"),
        mixed("fuzz"), real("compose"), mixed("portable"),
    ]


class Record:
    def __init__(self, root: Path) -> None:
        self._root = root
        self._path = root / RECORD

    @property
    def passes(self) -> dict[str, Pass]:
        """Read each time, because another run may have recorded a pass meanwhile."""
        return dict(json.loads(self._path.read_text())) if self._path.exists() else {}

    def is_current(self, check: Check) -> bool:
        last = self.passes.get(check.name)
        return (last is not None and has_commit(self._root, last["commit"])
                and not check.has_changed_since(self._root, last["commit"]))

    def seconds(self, name: str) -> int:
        """How long the last pass took, or 0."""
        return self.passes[name]["seconds"] if name in self.passes else 0

    def add(self, name: str, commit: str, seconds: float) -> None:
        new = Pass(commit=commit, date=time.strftime("%Y-%m-%d"), seconds=round(seconds))
        self._save(self.passes | {name: new})

    def withdraw(self, check: Check) -> None:
        """A failure outweighs an earlier pass on the same code."""
        if self.is_current(check):
            self._save({name: last for name, last in self.passes.items() if name != check.name})

    def _save(self, passes: dict[str, Pass]) -> None:
        new = self._path.with_suffix(".new")
        new.write_text(json.dumps(passes, indent=1, sort_keys=True) + "\n")
        new.replace(self._path)


def has_uncommitted_code(root: Path, inputs: Sequence[str] = CODE) -> bool:
    return bool(git(root, "status", "--porcelain", "--", *inputs))


def run_command(command: Sequence[str], root: Path, log: Path, seconds: float | None) -> int | None:
    """Returns the exit status, or None at the time limit. No process of the command remains."""
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=root, stdin=subprocess.DEVNULL, stdout=output,
                                   stderr=output, start_new_session=True)
    try:
        return process.wait(seconds)
    except subprocess.TimeoutExpired:
        return None
    finally:
        # An interrupt lets the tests remove their clusters and containers.
        for how in (signal.SIGINT, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(process.pid, how)
                process.wait(STOP_SECONDS_MAX)


def run_checks(root: Path, checks: Sequence[Check], budget: float | None,
               again: bool) -> dict[str, str]:
    """Returns what became of each check that was due and has not passed."""
    record = Record(root)
    logs = root / "build/release-check"
    logs.mkdir(parents=True, exist_ok=True)
    commit = git(root, "rev-parse", "--short=10", "HEAD").strip()
    end = None if budget is None else time.monotonic() + budget
    outcomes = {}
    due = [check for check in checks if again or not record.is_current(check)]
    while due:
        began = time.monotonic()
        # One that does not seem to fit still gets the time that is left: it may be faster today.
        check = next((one for one in due
                      if end is None or began + record.seconds(one.name) < end), due[0])
        due.remove(check)
        log = logs / f"{check.name}.log"
        if end is not None and began >= end:
            outcomes[check.name] = "not run: no time"
            continue
        print(f"=== {check.name}: {' '.join(check.command)} > {log.relative_to(root)}", flush=True)
        status = run_command(check.command, root, log, None if end is None else end - began)
        if status is None:
            outcomes[check.name] = "interrupted: no time"
        elif status != 0:
            outcomes[check.name] = "FAILED"
            record.withdraw(check)
            print(*log.read_text(errors="replace").splitlines()[-30:], sep="\n", flush=True)
        elif has_uncommitted_code(root, check.inputs) or check.has_changed_since(root, commit):
            outcomes[check.name] = "not recorded: the code has changed"
        else:
            record.add(check.name, commit, time.monotonic() - began)
    return outcomes


def report(root: Path, checks: Sequence[Check], outcomes: dict[str, str]) -> int:
    record = Record(root)
    print(f"{'check':16} {'last passed at':21} minutes  on this code")
    states = []
    for check in checks:
        states.append(outcomes.get(check.name)
                      or ("passed" if record.is_current(check) else "due"))
        last = record.passes.get(check.name)
        when = f"{last['commit']} {last['date']} {last['seconds'] / 60:7.1f}" if last else "never"
        print(f"{check.name:16} {when:29}  {states[-1]}")
    return FAILED if "FAILED" in states else 0 if set(states) == {"passed"} else INCOMPLETE


def duration(text: str) -> float:
    parts = re.fullmatch(r"(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?", text)
    if not text or not parts:
        raise argparse.ArgumentTypeError("takes whole numbers of h, m and s, as in 90m or 2h30m")
    return sum(int(part or 0) * unit for part, unit in zip(parts.groups(), (3600, 60, 1)))


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev release-check", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="CHECK",
                        help="a check, or a group such as `seeds` or `asan`; default: all")
    parser.add_argument("--budget", type=duration, metavar="TIME",
                        help="stop after this long; checks that may not fit come last")
    parser.add_argument("--status", action="store_true", help="only show the table")
    parser.add_argument("--again", action="store_true", help="also run the checks that have passed")
    arguments = parser.parse_args()
    checks = all_checks(ROOT)
    groups = {check: {check.name, check.name.split("-")[0]} for check in checks}
    if unknown := set(arguments.names).difference(*groups.values()):
        parser.error(f"there is no check {min(unknown)}; --status lists them")
    if arguments.names:
        checks = [check for check in checks if groups[check].intersection(arguments.names)]
    if arguments.status:
        return report(ROOT, checks, {})
    if has_uncommitted_code(ROOT):
        parser.error("a pass is recorded for a commit, so commit your changes first")
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    return report(ROOT, checks, run_checks(ROOT, checks, arguments.budget, arguments.again))


if __name__ == "__main__":
    sys.exit(main())
