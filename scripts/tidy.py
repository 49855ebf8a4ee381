#!/usr/bin/env python3
"""Runs clang-tidy on every source and compiles every header alone; exits 1 if there is a finding.

usage: tidy.py BUILD_DIRECTORY [FILE...]

lint.py uses the Tidy class for a subset of the files. A file that passed is checked again only when
it, a header that it includes, its flags or .clang-tidy have changed: the build directory remembers.
"""

import dataclasses
import hashlib
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from new_files import ROOT, source_files

INCLUDE = re.compile(r'^#include "([^"]+)"', re.M)
BATCH_FILES_MAX = 12
# Files that belong to no target, such as headers, get the flags of this source, which can include
# every part of the project.
MODEL_SOURCE = "cmd/kvd/server.cc"


@dataclasses.dataclass(frozen=True)
class Target:
    """A CMake target and the flags of its sources, without the precompiled header."""

    name: str
    flags: tuple[str, ...]


def read_targets(root: Path, build: Path) -> dict[Path, Target]:
    """Returns the target of each source, including the sources inside unity files."""
    targets: dict[Path, Target] = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        words = shlex.split(re.sub(r" -Xclang \S+", "", entry["command"]))
        compiler = next(i for i, word in enumerate(words) if "clang++" in word)
        output = words.index("-o")
        target = Target(words[output + 1].split(".dir/")[0], tuple(words[compiler + 1:output]))
        unit = Path(entry["file"])
        sources = INCLUDE.findall(unit.read_text()) if unit.parent.name == "Unity" else [unit]
        for source in sources:
            targets.setdefault(Path(source).resolve(), target)
    if root / MODEL_SOURCE not in targets:
        sys.exit(f"error: {build} was configured for another checkout than {root}")
    return targets


class Tidy:
    """Runs clang-tidy on `files`. Findings in headers that are not among them are not reported."""

    def __init__(self, root: Path, build: Path, files: Collection[Path]) -> None:
        self._root = root
        self._files = sorted(files)
        self._headers = {path for path in files if path.suffix == ".h"}
        self._targets = read_targets(root, build)
        self._stamps = build / "tidy"
        self._stamps.mkdir(exist_ok=True)

    def run(self, batched: bool) -> bool:
        """Prints the findings and returns whether there are none.

        clang-tidy spends most of its time in the libraries' headers, so `batched` first checks the
        sources of a target as one file. Only a batch that fails is checked again file by file.
        """
        sources = [path for path in self._files if path not in self._headers]
        covered = {header for source in sources for header in self._closure(source)}
        pending = [path for path in sources + sorted(self._headers - covered)
                   if not self._has_passed(path)]
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            if batched:
                list(pool.map(self._check, self._batches(pending)))
            alone = [[path] for path in pending if not self._has_passed(path)]
            passed = True
            for findings in pool.map(self._check, alone):
                print(findings, end="", flush=True)
                passed = passed and not findings
        return passed

    def compile_headers_alone(self) -> bool:
        """Prints the errors of headers that need another include before them."""
        def errors_of(header: Path) -> str:
            return errors(["clang++-19", *self._target(header).flags, "-fsyntax-only", "-x",
                           "c++-header", "-Wno-pragma-once-outside-header", str(header)])

        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            found = "".join(pool.map(errors_of, sorted(self._headers)))
        print(found, end="", flush=True)
        return not found

    def _target(self, path: Path) -> Target:
        model = self._targets[self._root / MODEL_SOURCE]
        return self._targets.get(path, Target(path.suffix, model.flags))

    def _batches(self, paths: Sequence[Path]) -> list[list[Path]]:
        by_target: dict[Target, list[Path]] = {}
        for path in paths:
            by_target.setdefault(self._target(path), []).append(path)
        batches = [group[first:first + BATCH_FILES_MAX] for group in by_target.values()
                   for first in range(0, len(group), BATCH_FILES_MAX)]
        return [batch for batch in batches if len(batch) > 1]

    def _check(self, paths: Sequence[Path]) -> str:
        """Checks `paths` as one translation unit and returns the findings."""
        header_filter = "|".join(re.escape(str(header)) for header in sorted(self._headers))
        with tempfile.NamedTemporaryFile("w", suffix=".cc") as joined:
            # Sources are pasted rather than included: some checks look only at the main file.
            joined.writelines(f'#include "{path}"\n' if path in self._headers
                              else path.read_text() + "\n" for path in paths)
            joined.flush()
            is_one_source = len(paths) == 1 and paths[0] not in self._headers
            digests = [self._digest(path) for path in paths]
            findings = errors(
                ["clang-tidy-19", "--quiet", f"--config-file={self._root / '.clang-tidy'}",
                 f"--header-filter=^({header_filter or '-'})$",
                 str(paths[0]) if is_one_source else joined.name,
                 "--", *self._target(paths[0]).flags])
        if not findings:
            for path, digest in zip(paths, digests):
                self._stamp(path).write_text(digest)
        return findings

    def _closure(self, path: Path) -> set[Path]:
        """Returns `path` and the project's files that it includes, directly or not."""
        seen: set[Path] = set()
        todo = [path]
        while todo:
            current = todo.pop()
            if current not in seen and current.exists():
                seen.add(current)
                todo += [self._root / name for name in INCLUDE.findall(current.read_text())]
        return seen

    def _digest(self, path: Path) -> str:
        digest = hashlib.sha256((self._root / ".clang-tidy").read_bytes())
        digest.update(repr(self._target(path).flags).encode())
        for part in sorted(self._closure(path)):
            digest.update(f"{part} {part in self._headers}".encode())
            digest.update(part.read_bytes())
        return digest.hexdigest()

    def _stamp(self, path: Path) -> Path:
        return self._stamps / str(path.relative_to(self._root)).replace("/", ".")

    def _has_passed(self, path: Path) -> bool:
        stamp = self._stamp(path)
        return stamp.exists() and stamp.read_text() == self._digest(path)


def errors(command: Sequence[str]) -> str:
    """Runs `command`. Returns what it printed if it failed, and an empty string otherwise."""
    result = subprocess.run(command, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if result.returncode == 0:
        return ""
    return result.stdout or f"{command[0]} exited with {result.returncode}\n"


def main() -> int:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    names = sys.argv[2:] or source_files(ROOT)
    files = [ROOT / name for name in names if name.endswith((".h", ".cc"))]
    tidy = Tidy(ROOT, Path(sys.argv[1]).resolve(), files)
    passed = all([tidy.run(batched=False), tidy.compile_headers_alone()])
    print(f"clang-tidy and headers: {len(files)} files, {'ok' if passed else 'FAILED'}")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
