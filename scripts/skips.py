#!/usr/bin/env python3
"""Counts and names the skipped tests and stages of a run; exits 1 if one was not expected.

usage: skips.py REPORTS [--strict]

REPORTS is a directory with CTest's JUnit files, and a file `stages` that has a skipped stage and
its reason on each line. tests/expected_skips.txt lists the accepted reasons, each with a condition
that must hold on this machine. --strict is for CI, whose machine must be able to run every kind of
test.
"""

import argparse
import dataclasses
import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from xml.etree import ElementTree

from new_files import ROOT, has_commit

GTEST_SKIP = re.compile(r"^\S+: Skipped\n((?:(?!\[ RUN ).*\n)*?)\[  SKIPPED \] (\S+?),? ", re.M)
UNITTEST_SKIP = re.compile(
    r"^(\w+) \((?:__main__\.)?([\w.]+)\)(?:\n.*|.*?) \.\.\. skipped ['\"](.*)['\"]$", re.M)
TOTALS = re.compile(r"^\[  SKIPPED \] (\d+) tests?, listed|^(?:OK|FAILED) \(.*skipped=(\d+)"
                    r"|YOU HAVE (\d+) DISABLED", re.M)


@dataclasses.dataclass(frozen=True)
class Skip:
    name: str
    reason: str


def lacks_namespaces() -> bool:
    return not shutil.which("unshare") or subprocess.run(
        ["unshare", "--net", "--mount", "true"], stderr=subprocess.DEVNULL).returncode != 0


def lacks_ipv6() -> bool:
    try:
        with socket.socket(socket.AF_INET6) as probe:
            probe.bind(("::1", 0))
    except OSError:
        return True
    return False


CONDITIONS: dict[str, Callable[[], bool]] = {
    "always": lambda: True,
    # With micromamba, `./dev setup` must have installed it.
    "no-seaweedfs": lambda: not shutil.which("micromamba"),
    # Neither Debian 12 nor conda-forge has it.
    "no-etcdutl": lambda: not shutil.which("etcdutl"),
    "no-namespaces": lacks_namespaces,
    # The stage is skipped only after its own probe has failed.
    "no-sanitizer": lambda: True,
    "no-ipv6": lacks_ipv6,
    "no-cgroups": lambda: " cgroup" not in Path("/proc/mounts").read_text(),
    # As in most containers.
    "no-sysctl": lambda: bool(os.statvfs("/proc/sys").f_flag & os.ST_RDONLY),
    "many-cores": lambda: (os.cpu_count() or 0) > 5,
    "shallow-clone": lambda: not has_commit(ROOT, "68d4c9f"),
}
REFUSED_IN_CI = ("no-namespaces", "no-sanitizer")


def skips_in_output(test: str, output: str) -> list[Skip]:
    """Reads the output of a GoogleTest program, or of Python's unittest with -v."""
    skips = [Skip(f"{test}: {case}", reason.strip()) for reason, case in GTEST_SKIP.findall(output)]
    skips += [Skip(f"{test}: {case}", reason) for _, case, reason in UNITTEST_SKIP.findall(output)]
    total = sum(int("".join(groups)) for groups in TOTALS.findall(output))
    return skips + [Skip(test, "its output does not name this case")] * (total - len(skips))


def read_skips(reports: Path) -> Iterator[Skip]:
    for report in sorted(reports.glob("*.xml")):
        for case in ElementTree.parse(report).iter("testcase"):
            if case.get("status") in ("notrun", "disabled"):
                yield Skip(case.attrib["name"], "CTest did not run it")
            yield from skips_in_output(case.attrib["name"], case.findtext("system-out") or "")
    if (reports / "stages").exists():
        for line in (reports / "stages").read_text().splitlines():
            name, _, reason = line.partition("\t")
            yield Skip(f"stage: {name}", reason)


def is_expected(skip: Skip, rules: Sequence[str], strict: bool) -> bool:
    return any(re.search(pattern, skip.reason) and not (strict and condition in REFUSED_IN_CI)
               and CONDITIONS[condition]()
               for condition, pattern in (rule.split(None, 1) for rule in rules))


def main() -> int:
    parser = argparse.ArgumentParser(description="Names the skips of a run.")
    parser.add_argument("reports", type=Path)
    parser.add_argument("--strict", action="store_true")
    arguments = parser.parse_args()
    rules = [line for line in (ROOT / "tests/expected_skips.txt").read_text().splitlines()
             if line and not line.startswith("#")]
    skips = list(read_skips(arguments.reports))
    unexpected = [skip for skip in skips if not is_expected(skip, rules, arguments.strict)]
    for skip in skips:
        label = "UNEXPECTED skip" if skip in unexpected else "skipped"
        print(f"{label}: {skip.name}: {skip.reason}")
    print(f"{len(skips)} skipped, {len(unexpected)} of them unexpected")
    return 1 if unexpected else 0


if __name__ == "__main__":
    sys.exit(main())
