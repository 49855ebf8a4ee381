#!/usr/bin/env python3
"""Runs the formatter, the linters and the type checker; exits 1 if one of them has a finding."""

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from clang_tools import CLANG_FORMAT
from new_files import ROOT, Language, language_of, new_project_files
from tidy import Tidy

# Debian's Python has the packaged tools; another python3 may come first in PATH.
DEBIAN_PYTHON = "/usr/bin/python3"
# The browser side of the console, which is checked as a whole.
CONSOLE = "server/console/web"
NPX = ("npx", "--yes", "--prefer-offline")


def generate_headers(build: Path) -> None:
    """Brings the compile commands and the protobuf headers up to date, without compiling."""
    if not (build / "build.ninja").exists():
        sys.exit(f"error: {build} is not a configured build directory; run `./dev build` first")
    ninja = ["ninja", "-C", str(build)]
    subprocess.run([*ninja, "build.ninja"], check=True, stdout=subprocess.DEVNULL)
    listed = subprocess.run([*ninja, "-t", "targets", "rule", "CUSTOM_COMMAND"], check=True,
                            stdout=subprocess.PIPE, text=True).stdout.splitlines()
    headers = [name for name in listed if name.endswith(".pb.h")]
    if headers:
        subprocess.run([*ninja, "--quiet", *headers], check=True)


def check_types(project: Path) -> bool:
    """Runs tsc on a copy of an npm project, which keeps its packages out of the source tree."""
    with tempfile.TemporaryDirectory(prefix="flotilla-tsc-") as copy:
        shutil.copytree(project, copy, dirs_exist_ok=True,
                        ignore=shutil.ignore_patterns("node_modules"))
        steps = (["npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund"],
                 ["node_modules/.bin/tsc", "--noEmit"])
        return all(subprocess.run(step, cwd=copy).returncode == 0 for step in steps)


def lint(root: Path, build: Path, names: Sequence[str]) -> list[str]:
    """Checks the files `names`, relative to `root`. Returns the tools that had findings."""
    def written_in(language: Language) -> list[str]:
        return [name for name in names if name != CONSOLE and language_of(root / name) is language]

    def command(*words: str) -> Callable[[list[str]], bool]:
        return lambda files: subprocess.run([*words, *files], cwd=root).returncode == 0

    def tidy(files: list[str]) -> bool:
        generate_headers(build)
        return Tidy(root, build, [root / name for name in files]).run(batched=True)

    def gofmt(files: list[str]) -> bool:
        # Its exit code reports only syntax errors.
        done = subprocess.run(["gofmt", "-d", *files], cwd=root, stdout=subprocess.PIPE, text=True)
        print(done.stdout, end="")
        return done.returncode == 0 and not done.stdout

    python = written_in(Language.PYTHON)
    console = [CONSOLE] if CONSOLE in names else []
    tools = [
        ("clang-format", written_in(Language.CPP),
         command(CLANG_FORMAT, "--dry-run", "-Werror")),
        ("flake8", python, command(DEBIAN_PYTHON, "-m", "flake8")),
        ("mypy", [name for name in python if not name.startswith("tests/")],
         command(DEBIAN_PYTHON, "-m", "mypy", "--strict", "--scripts-are-modules",
                 "--follow-imports=silent", "--no-error-summary", f"--cache-dir={build}/mypy")),
        ("shellcheck", written_in(Language.SHELL), command("shellcheck", "--external-sources")),
        ("gofmt", written_in(Language.GO), gofmt),
        # Debian 12's ESLint cannot parse current JavaScript.
        ("oxlint", written_in(Language.JAVASCRIPT) + console,
         command(*NPX, "oxlint@1.101.0", "--deny-warnings", "--format=unix", "--react-plugin",
                 "--deny=react/no-danger", "--allow=exhaustive-deps")),
        ("prettier", console, command(*NPX, "prettier@3.10.3", "--log-level=warn", "--check")),
        ("tsc", console, lambda _: check_types(root / CONSOLE)),
        ("clang-tidy", written_in(Language.CPP), tidy),
    ]
    failed = []
    for tool, files, check in tools:
        if files:
            passed = check(files)
            print(f"{tool}: {len(files)} files, {'ok' if passed else 'FAILED'}", flush=True)
            if not passed:
                failed.append(tool)
    return failed


def main() -> int:
    parser = argparse.ArgumentParser(prog="./dev lint", description=__doc__)
    parser.add_argument("--build-dir", type=Path, default=ROOT / "build", metavar="DIR",
                        help="the configured build directory that clang-tidy takes flags from")
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE",
                        help="files to check, old or new (default: all new files)")
    arguments = parser.parse_args()
    names = []
    for file in arguments.files:
        path = file.resolve()
        if path.is_relative_to(ROOT / CONSOLE):
            names.append(CONSOLE)
            continue
        if not (path.is_file() and path.is_relative_to(ROOT) and language_of(path)):
            parser.error(f"{file} is not a C++, Python, shell, Go or JavaScript file in {ROOT}")
        names.append(str(path.relative_to(ROOT)))
    names = names or [*new_project_files(), CONSOLE]
    return 1 if lint(ROOT, arguments.build_dir.resolve(), names) else 0


if __name__ == "__main__":
    sys.exit(main())
