#!/usr/bin/env python3
"""Lists the source files that were created after the first release, which are the ones to lint.

usage: new_files.py

A file is old if legacy_files.txt lists it, or if it is a listed file that has moved. Moves are
followed through each commit and then into the working tree, so edits between two moves do not
matter. A file that is too much rewritten for git to see the move, or that moved in a commit which
this checkout lacks, is recognized by its unchanged file name.
"""

import enum
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path, PurePosixPath

ROOT = Path(__file__).resolve().parents[1]
BASE_COMMIT = "68d4c9f"
LEGACY_LIST = Path(__file__).resolve().with_name("legacy_files.txt")
FIND_MOVES = ("--find-renames=40%", "-l0", "--diff-filter=R", "--name-status", "-z")


class Language(enum.Enum):
    CPP = enum.auto()
    PYTHON = enum.auto()
    SHELL = enum.auto()
    GO = enum.auto()
    JAVASCRIPT = enum.auto()


SUFFIXES = {".h": Language.CPP, ".cc": Language.CPP, ".py": Language.PYTHON, ".sh": Language.SHELL,
            ".go": Language.GO, ".js": Language.JAVASCRIPT}


def language_of(path: Path) -> Language | None:
    """Returns the language by the file's suffix or, if it has none, by its #! line."""
    if path.suffix:
        return SUFFIXES.get(path.suffix)
    with path.open("rb") as file:
        first_line = file.readline(200)
    if re.match(rb"#!.*\bpython", first_line):
        return Language.PYTHON
    if re.match(rb"#!.*\b(ba|da)?sh\b", first_line):
        return Language.SHELL
    return None


def git(root: Path, *arguments: str, env: Mapping[str, str] | None = None) -> str:
    return subprocess.run(["git", *arguments], cwd=root, env={**os.environ, **(env or {})},
                          check=True, stdout=subprocess.PIPE, text=True).stdout


def is_repository(root: Path) -> bool:
    return (root / ".git").exists()


def has_commit(root: Path, commit: str) -> bool:
    return is_repository(root) and subprocess.run(
        ["git", "rev-parse", "--verify", "--quiet", f"{commit}^{{commit}}"], cwd=root,
        stdout=subprocess.DEVNULL).returncode == 0


def source_files(root: Path) -> set[str]:
    """Returns the source files that git does not ignore, tracked or not."""
    listing = ("ls-files", "-z", "--cached", "--others", "--exclude-standard")
    if is_repository(root):
        listed = git(root, *listing)
    else:
        # An unpacked archive: an empty repository elsewhere lets git apply .gitignore.
        with tempfile.TemporaryDirectory() as empty:
            git(root, "init", "--quiet", "--bare", empty)
            listed = git(root, f"--git-dir={empty}", "--work-tree=.", *listing)
    return {name for name in listed.split("\0")
            if (root / name).is_file() and language_of(root / name)}


def parse_moves(output: str) -> list[tuple[str, str]]:
    return re.findall(r"R\d+\0([^\0]+)\0([^\0]+)\0", output)


def committed_moves(root: Path, base: str) -> list[list[tuple[str, str]]]:
    """Returns the moves of each commit since `base`, or of all commits if `base` is missing."""
    commits = f"{base}..HEAD" if has_commit(root, base) else "HEAD"
    log = git(root, "log", "--reverse", "--topo-order", "--format=%x01", *FIND_MOVES, commits)
    return [parse_moves(commit) for commit in log.split("\x01")]


def uncommitted_moves(root: Path) -> list[tuple[str, str]]:
    """Returns the moves in the working tree, including those whose target is untracked."""
    index = root / git(root, "rev-parse", "--git-path", "index").strip()
    with tempfile.TemporaryDirectory() as directory:
        env = {"GIT_INDEX_FILE": str(Path(directory) / "index")}
        if index.exists():
            shutil.copy2(index, env["GIT_INDEX_FILE"])
        git(root, "add", "--all", "--intent-to-add", env=env)
        return parse_moves(git(root, "diff", *FIND_MOVES, "HEAD", env=env))


def new_files(root: Path, base: str, legacy: Iterable[str]) -> list[str]:
    """Returns the source files that do not descend from `legacy`, the files of commit `base`."""
    old = set(legacy)
    if has_commit(root, "HEAD"):
        for moves in [*committed_moves(root, base), uncommitted_moves(root)]:
            targets = {target for source, target in moves if source in old}
            old = (old - {source for source, _ in moves}) | targets
    present = source_files(root)
    vanished = [PurePosixPath(name).name for name in old - present]
    new = []
    for name in sorted(present - old):
        if PurePosixPath(name).name in vanished:
            vanished.remove(PurePosixPath(name).name)
        else:
            new.append(name)
    return new


def new_project_files() -> list[str]:
    if not has_commit(ROOT, BASE_COMMIT):
        print(f"note: this checkout lacks commit {BASE_COMMIT}, so an old file that was renamed "
              "may count as new; a full clone (`git fetch --unshallow`) avoids that",
              file=sys.stderr)
    return new_files(ROOT, BASE_COMMIT, LEGACY_LIST.read_text().splitlines())


if __name__ == "__main__":
    print("\n".join(new_project_files()))
