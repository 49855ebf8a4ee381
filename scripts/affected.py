#!/usr/bin/env python3
"""Finds the tests that a change can affect, and what they need built, for `./dev test --changed`.

usage: affected.py BUILD_DIRECTORY COMMIT OUTPUT_DIRECTORY

The change is the difference between COMMIT and the working tree. It writes the files `tests` and
`targets`, with one name on each line. A test depends on:

- the sources of its programs, with all that they include;
- its scripts, with all that they import, and on every program that these name;
- the pages that its own sources name;
- the other files of each folder whose name occurs in its own sources, such as "deploy/".

A changed file that no test depends on affects all tests, unless it is a page, a script or a C++
file.
"""

import dataclasses
import re
import subprocess
import sys
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

from new_files import ROOT, git
from tidy import Includes

IMPORT = re.compile(r"^\s*(?:from (\w+)(?:\.(\w+))?[\w.]* import|import (\w+))", re.M)
AFFECTS_ALL = re.compile(r"CMake|\.cmake|^scripts/cmake/|^proto/.*\.proto$|^dev$")
MAY_BE_UNUSED = (".md", ".py", ".sh", ".h", ".cc")
CPP = (".h", ".cc", ".inc")


@dataclasses.dataclass
class Test:
    name: str
    # Ninja's names of the programs that it runs.
    targets: set[str]
    # Relative to the checkout.
    files: set[str]
    # The text of those of its files that are below tests/, and its command.
    text: str

    def depends_on(self, name: str) -> bool:
        if name in self.files:
            return True
        if name.endswith(CPP) or (name.startswith("tests/") and name.endswith(".py")):
            # Only the test of the installation compiles the product's sources by itself.
            compiles = self.name == "install_test" and name.startswith(("client/", "base/"))
            return compiles or f'"{name}"' in self.text
        if name.endswith(".md"):
            # A page counts where a string names it, or all pages.
            return any(f'{end}.md"' in self.text for end in (Path(name).stem, "*", "}"))
        # Nearly every test has the words "tests" and "client", so the next folder's name counts.
        return re.sub(r"^tests/|^client/(?=.*/)", "", name).split("/")[0] in self.text


class Project:
    def __init__(self, root: Path, build: Path) -> None:
        self._root = root
        self._build = build
        self._includes = Includes(root)
        self._modules: dict[str, list[Path]] = {}
        for path in (*root.glob("tests/**/*.py"), *root.glob("scripts/*.py")):
            self._modules.setdefault(path.stem, []).append(path)
        self._programs = {
            Path(target).name.removeprefix("lib").removesuffix(".so"): target
            for target in re.findall(r"^((?:bin|tests)/[\w.]+): CXX_(?:EXECUTABLE|SHARED)",
                                     self._ninja("targets", "all"), re.M)}
        self._sources: dict[str, set[Path]] = {}

    def tests(self) -> list[Test]:
        return [self._test(name, command) for name, command in self._commands().items()]

    def _commands(self) -> dict[str, list[str]]:
        """Reads CTest's files, because CTest omits the command of a program that is not built."""
        commands = {}
        todo = [self._build]
        while todo:
            folder = todo.pop()
            listing = folder / "CTestTestfile.cmake"
            text = listing.read_text() if listing.exists() else ""
            todo += [folder / name for name in re.findall(r'^subdirs\("(.*)"\)', text, re.M)]
            for name, words in re.findall(r'^add_test\("([^"]+)" (.*)\)$', text, re.M):
                commands[name] = re.findall(r'"([^"]*)"', words)
        return commands

    def _test(self, name: str, command: Sequence[str]) -> Test:
        scripts = self._imports(Path(word) for word in command if word.endswith(".py"))
        own = " ".join([*command, *(path.read_text() for path in scripts)])
        targets = {target for target in self._programs.values()
                   if str(self._build / target) in command}
        if str(self._build / "bin") in command:
            words = set(re.findall(r"\w+", own))
            targets |= {self._programs[word] for word in words & self._programs.keys()}
        files = scripts.union(*map(self._sources_of, targets))
        own += " ".join(path.read_text() for path in files - scripts
                        if path.is_relative_to(self._root / "tests"))
        own = re.sub(r'#include "[^"]*"', "", own)
        return Test(name, targets, {str(path.relative_to(self._root)) for path in files}, own)

    def _imports(self, scripts: Iterable[Path]) -> set[Path]:
        """A module's name stands for every script of that name, and so does NAME.py in a text."""
        found: set[Path] = set()
        todo = list(scripts)
        while todo:
            script = todo.pop()
            if script not in found:
                found.add(script)
                text = script.read_text()
                names = {name for groups in IMPORT.findall(text) for name in groups}
                names |= set(re.findall(r'(\w+)\.py"', text))
                todo += [path for name in names for path in self._modules.get(name, [])]
                for name in names - {""}:
                    todo += script.parent.glob(f"{name}/*.py")
        return found

    def _sources_of(self, target: str) -> set[Path]:
        if target not in self._sources:
            files: set[Path] = set()
            for name in self._ninja("inputs", target).splitlines():
                path = self._build / name
                if path.suffix == ".cc" and path.is_file():
                    files |= self._includes.closure(path)
                else:
                    files.add(path)
            self._sources[target] = {path for path in files if path.is_relative_to(self._root)
                                     and not path.is_relative_to(self._build) and path.is_file()}
        return self._sources[target]

    def _ninja(self, *tool: str) -> str:
        return subprocess.check_output(["ninja", "-C", str(self._build), "-t", *tool], text=True)


def affected(tests: Sequence[Test], changed: Iterable[str]) -> Mapping[str, Test]:
    chosen = {}
    for name in changed:
        dependents = [test for test in tests if test.depends_on(name)]
        if AFFECTS_ALL.search(name) or not (dependents or name.endswith(MAY_BE_UNUSED)):
            dependents = list(tests)
        chosen.update({test.name: test for test in dependents})
    return chosen


def changed_files(root: Path, commit: str) -> list[str]:
    return (git(root, "diff", "--name-only", "--no-renames", commit, "--")
            + git(root, "ls-files", "--others", "--exclude-standard")).splitlines()


def main() -> int:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    build, commit, output = Path(sys.argv[1]).resolve(), sys.argv[2], Path(sys.argv[3])
    tests, changed = Project(ROOT, build).tests(), changed_files(ROOT, commit)
    # Nothing shows any longer what has used a deleted source.
    deleted = any(name.endswith((*CPP, ".py")) and not (ROOT / name).exists() for name in changed)
    chosen = tests if deleted else list(affected(tests, changed).values())
    targets = sorted({target for test in chosen for target in test.targets})
    (output / "tests").write_text("".join(f"{test.name}\n" for test in chosen))
    (output / "targets").write_text("".join(f"{target}\n" for target in targets))
    print(f"{len(changed)} files differ from {commit}; they can affect {len(chosen)} of "
          f"{len(tests)} tests")
    return 0


if __name__ == "__main__":
    sys.exit(main())
