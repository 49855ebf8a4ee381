#!/usr/bin/env python3
"""Runs clang-tidy on every source and compiles every header alone; exits 1 if there is a finding.

usage: tidy.py BUILD_DIRECTORY [FILE...]

lint.py uses the Tidy class for a subset of the files. A file that passed is checked again only when
it, a header that it includes, its flags or .clang-tidy have changed: the directory
$DEV_CACHE remembers that for all checkouts, or else the build directory does.
"""

import hashlib
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from clang_tools import CLANG, CLANG_TIDY, standard_library_flag
from new_files import ROOT, source_files

INCLUDE = re.compile(r'^#include "([^"]+)"', re.M)
COMPILE_ERROR = re.compile(r"^.*\[clang-diagnostic-error]", re.M)
# The compiler's flags that Clang needs to parse a source.
PARSER_FLAG = re.compile(r"-(D(?!SPDLOG_NO_EXCEPTIONS)|I|isystem|std=)")
# GCC has no such analysis.
WARNINGS = ("-Wno-everything", "-Wthread-safety")
# Each group of folders is checked as one batch, and so are the other sources and the other tests.
# The harnesses of tests/raft/core and tests/raft/log define the same name.
BATCHES = (("cmd",), ("node", "shard"), ("server",), ("tests/node", "tests/sim"),
           ("tests/raft/log", "tests/shard"), ("tests",))
# What several programs define, and a batch can have only once.
ENTRY_POINT = re.compile(r"^(int main|void Fuzz|std::vector<std::string> Seeds)\(", re.M)
# Files that belong to no target, such as headers, get the flags of this source, which can include
# every part of the project.
MODEL_SOURCE = "server/server.cc"


def read_flags(root: Path, build: Path) -> dict[Path, tuple[str, ...]]:
    """Returns the compiler flags of each source, including the sources inside batches."""
    flags: dict[Path, tuple[str, ...]] = {}
    for entry in json.loads((build / "compile_commands.json").read_text()):
        # One word for each flag, so that the flags of several targets can be merged.
        words = shlex.split(entry["command"].replace(" -isystem ", " -isystem"))
        wanted = (standard_library_flag(), *filter(PARSER_FLAG.match, words))
        unit = Path(entry["file"])
        sources = INCLUDE.findall(unit.read_text()) if unit.parent.name == "batches" else [unit]
        for source in sources:
            flags.setdefault((root / source).resolve(), wanted)
    if root / MODEL_SOURCE not in flags:
        sys.exit(f"error: {build} was configured for another checkout than {root}")
    return flags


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
        self._flags = read_flags(root, build)
        self._stamps = Path(os.environ.get("DEV_CACHE") or build) / "tidy"
        self._stamps.mkdir(parents=True, exist_ok=True)
        # What every result depends on. Generated headers follow from the protos.
        common = hashlib.sha256(subprocess.check_output([CLANG_TIDY, "--version"]))
        for path in (root / ".clang-tidy", Path(__file__), *sorted(root.glob("proto/**/*.proto"))):
            common.update(path.read_bytes())
        self._common_digest = common.digest()

    def run(self, batched: bool) -> bool:
        """Prints the findings and returns whether there are none.

        clang-tidy spends most of its time in the libraries' headers, so `batched` checks many files
        as one. If such a batch does not compile, as when private names of its files collide, it is
        checked again in halves.
        """
        sources = [path for path in self._files if path not in self._headers]
        covered = {header for source in sources for header in self._includes.closure(source)}
        pending = [path for path in sources + sorted(self._headers - covered)
                   if not self._has_passed(path)]
        groups: dict[str, list[Path]] = {}
        for path in pending:
            groups.setdefault(self._batch_of(path) if batched else str(path), []).append(path)
        batches = sorted(groups.values(), key=len, reverse=True)
        passed = True
        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            while batches:
                halves = []
                for batch, findings in zip(batches, pool.map(self._check, batches)):
                    if len(batch) > 1 and (error := COMPILE_ERROR.search(findings)):
                        print(f"note: splitting a batch of {len(batch)} files: {error[0]}",
                              file=sys.stderr, flush=True)
                        halves += [batch[:len(batch) // 2], batch[len(batch) // 2:]]
                    elif findings:
                        print(findings, end="", flush=True)
                        passed = False
                batches = halves
        return passed

    def compile_headers_alone(self) -> bool:
        """Prints the errors of headers that need another include before them."""
        def errors_of(header: Path) -> str:
            return errors([CLANG, *self._flags_of(header), *WARNINGS, "-fsyntax-only",
                           "-x", "c++-header", str(header)])

        with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
            found = "".join(pool.map(errors_of, sorted(self._headers)))
        print(found, end="", flush=True)
        return not found

    def _flags_of(self, path: Path) -> tuple[str, ...]:
        return self._flags.get(path, self._flags[self._root / MODEL_SOURCE])

    def _batch_of(self, path: Path) -> str:
        return next((group[0] for group in BATCHES
                     if any(path.is_relative_to(self._root / name) for name in group)), "")

    def _text_in_batch(self, path: Path, position: int) -> str:
        if path in self._headers:
            return f'#include "{path}"\n'
        # A source is pasted rather than included: some checks look only at the main file.
        text = path.read_text() + "\n"
        if position == 0:
            return text
        text = ENTRY_POINT.sub(rf"\g<1>{position}(", text)
        if path.name.endswith("_test.cc"):
            # Tests of different programs often use the same names in their unnamed namespaces.
            return text.replace("\nnamespace {\n", f"\nnamespace test_{position} {{\n")
        return text

    def _check(self, paths: Sequence[Path]) -> str:
        """Checks `paths` as one translation unit and returns the findings."""
        header_filter = "|".join(re.escape(str(header)) for header in sorted(self._headers))
        flags = dict.fromkeys(flag for path in paths for flag in self._flags_of(path))
        texts = {path: self._text_in_batch(path, i) for i, path in enumerate(paths)}
        digests = [self._digest(path) for path in paths]
        with tempfile.NamedTemporaryFile("w", suffix=".cc") as joined:
            joined.writelines(texts.values())
            joined.flush()
            findings = relocate(errors(
                [CLANG_TIDY, "--quiet", f"--config-file={self._root / '.clang-tidy'}",
                 f"--header-filter=^({header_filter or '-'})$", joined.name,
                 "--", *flags, *WARNINGS]), joined.name, texts)
        if not findings:
            for digest in digests:
                (self._stamps / digest).touch()
        return findings

    def _digest(self, path: Path) -> str:
        digest = hashlib.sha256(self._common_digest)
        digest.update(f"{path} {self._flags_of(path)}".replace(str(self._root), "").encode())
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
