#!/usr/bin/env python3
"""Runs clang-tidy on every source and compiles every header alone; exits 1 if there is a finding.

usage: tidy.py BUILD_DIRECTORY [FILE...]

lint.py uses the Tidy class for a subset of the files. A file that passed is checked again only when
it, a header that it includes, its flags or .clang-tidy have changed: the directory
$FLOTILLA_CACHE remembers that for all checkouts, or else the build directory does.
"""

import collections
import dataclasses
import hashlib
import json
import math
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from new_files import ROOT, source_files

INCLUDE = re.compile(r'^#include "([^"]+)"', re.M)
CLANG_TIDY = "clang-tidy-22"
# Files that the build compiles together cannot collide, so their batches may be larger.
BATCH_FILES_MAX = 24
COMPILED_BATCH_FILES_MIN = 10
# Files that belong to no target, such as headers, get the flags of this source, which can include
# every part of the project.
MODEL_SOURCE = "server/server.cc"


@dataclasses.dataclass(frozen=True)
class Target:
    """A source or batch of sources that the build compiles, and its own flags."""

    name: str
    flags: tuple[str, ...]


def read_targets(root: Path, build: Path) -> dict[Path, Target]:
    """Returns the target of each source, including the sources inside batches."""
    targets: dict[Path, Target] = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        command = re.sub(r" -Xclang \S+", "", entry["command"])
        # One word for each flag, so that the flags of several targets can be merged.
        words = shlex.split(command.replace(" -isystem ", " -isystem"))
        compiler = next(i for i, word in enumerate(words) if "clang++" in word)
        output = words.index("-o")
        target = Target(words[output + 1], tuple(words[compiler + 1:output]))
        unit = Path(entry["file"])
        sources = INCLUDE.findall(unit.read_text()) if unit.parent.name == "batches" else [unit]
        for source in sources:
            targets.setdefault((root / source).resolve(), target)
    if root / MODEL_SOURCE not in targets:
        sys.exit(f"error: {build} was configured for another checkout than {root}")
    return targets


def split_into_batches(paths: Sequence[Path], key: Callable[[Path], Hashable]) -> list[list[Path]]:
    """Groups `paths` by `key`, and cuts large groups into even batches, unless one is a Target."""
    groups: dict[Hashable, list[Path]] = {}
    for path in paths:
        groups.setdefault(key(path), []).append(path)
    batches = []
    for name, group in groups.items():
        if isinstance(name, Target):
            batches.append(group)
            continue
        size = math.ceil(len(group) / math.ceil(len(group) / BATCH_FILES_MAX))
        batches += [group[first:first + size] for first in range(0, len(group), size)]
    return batches


def relocate(findings: str, joined: str, texts: Mapping[Path, str]) -> str:
    """Rewrites positions in the file `joined`, which consists of `texts`, to their own files."""
    origins = [f"{path}:{line + 1}:" for path, text in texts.items()
               for line in range(text.count("\n"))]
    findings = re.sub(rf"{re.escape(joined)}:(\d+):", lambda at: origins[int(at[1]) - 1], findings)
    return re.sub(r"(?m)^ *\d+(?= \|)", lambda number: " " * len(number[0]), findings)


class Includes:
    """The includes between the project's files. It reads each file once."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._direct: dict[Path, list[Path]] = {}

    def closure(self, path: Path) -> set[Path]:
        """Returns `path` and the project's files that it includes, directly or not."""
        seen: set[Path] = set()
        todo = [path]
        while todo:
            current = todo.pop()
            if current not in seen:
                seen.add(current)
                todo += self._included_by(current)
        return seen

    def _included_by(self, path: Path) -> list[Path]:
        if path not in self._direct:
            names = INCLUDE.findall(path.read_text())
            self._direct[path] = [self._root / one for one in names if (self._root / one).exists()]
        return self._direct[path]


class Tidy:
    """Runs clang-tidy on `files`. Findings in headers that are not among them are not reported."""

    def __init__(self, root: Path, build: Path, files: Collection[Path]) -> None:
        self._root = root
        self._includes = Includes(root)
        self._files = sorted(files)
        self._headers = {path for path in files if path.suffix == ".h"}
        self._targets = read_targets(root, build)
        self._stamps = Path(os.environ.get("FLOTILLA_CACHE") or build) / "tidy"
        self._stamps.mkdir(parents=True, exist_ok=True)
        # What every result depends on. Generated headers follow from the protos.
        common = hashlib.sha256(subprocess.check_output([CLANG_TIDY, "--version"]))
        for path in (root / ".clang-tidy", Path(__file__), *sorted(root.glob("proto/**/*.proto"))):
            common.update(path.read_bytes())
        self._common_digest = common.digest()

    def run(self, batched: bool) -> bool:
        """Prints the findings and returns whether there are none.

        clang-tidy spends most of its time in the libraries' headers, so `batched` first checks many
        files as one. If such a batch does not compile, as when private names of its files collide,
        its files are checked as the build batches them, and at last one by one.
        """
        sources = [path for path in self._files if path not in self._headers]
        covered = {header for source in sources for header in self._includes.closure(source)}
        pending = [path for path in sources + sorted(self._headers - covered)
                   if not self._has_passed(path)]
        sizes = collections.Counter(map(self._target, pending))

        def first_key(path: Path) -> Hashable:
            target = self._target(path)
            large = path in self._targets and sizes[target] >= COMPILED_BATCH_FILES_MIN
            return target if large else self._is_test(path)

        keys: list[Callable[[Path], Hashable]] = [first_key, self._target] if batched else []
        keys.append(str)  # Each file alone.
        passed = True
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            for key in keys:
                batches = split_into_batches(pending, key)
                pending = []
                for batch, findings in zip(batches, pool.map(self._check, batches)):
                    if len(batch) > 1 and "[clang-diagnostic-error]" in findings:
                        pending += batch
                    elif findings:
                        print(findings, end="", flush=True)
                        passed = False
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

    def _is_test(self, path: Path) -> bool:
        return path.is_relative_to(self._root / "tests")

    def _text_in_batch(self, path: Path, position: int) -> str:
        if path in self._headers:
            return f'#include "{path}"\n'
        # A source is pasted rather than included: some checks look only at the main file.
        text = path.read_text() + "\n"
        if position > 0 and path.name.endswith("_test.cc"):
            # Tests of different programs often use the same names in their unnamed namespaces.
            return text.replace("\nnamespace {\n", f"\nnamespace test_{position} {{\n")
        return text

    def _check(self, paths: Sequence[Path]) -> str:
        """Checks `paths` as one translation unit and returns the findings."""
        header_filter = "|".join(re.escape(str(header)) for header in sorted(self._headers))
        flags = dict.fromkeys(flag for path in paths for flag in self._target(path).flags)
        texts = {path: self._text_in_batch(path, i) for i, path in enumerate(paths)}
        digests = [self._digest(path) for path in paths]
        with tempfile.NamedTemporaryFile("w", suffix=".cc") as joined:
            joined.writelines(texts.values())
            joined.flush()
            findings = relocate(errors(
                [CLANG_TIDY, "--quiet", f"--config-file={self._root / '.clang-tidy'}",
                 f"--header-filter=^({header_filter or '-'})$", joined.name,
                 "--", *flags, "-Wno-error"]), joined.name, texts)
        if not findings:
            for digest in digests:
                (self._stamps / digest).touch()
        return findings

    def _digest(self, path: Path) -> str:
        digest = hashlib.sha256(self._common_digest)
        digest.update(f"{path} {self._target(path).flags}".replace(str(self._root), "").encode())
        for part in sorted(self._includes.closure(path)):
            digest.update(f"{part.relative_to(self._root)} {part in self._headers}".encode())
            digest.update(part.read_bytes())
        return digest.hexdigest()

    def _has_passed(self, path: Path) -> bool:
        return (self._stamps / self._digest(path)).exists()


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
