#!/usr/bin/env python3
"""clang-tidy over all of the project's sources, and every header compiled alone; exits 1 when there
is something to mend.

usage: tidy.py BUILD_DIRECTORY [FILE...]

A file that passed is looked at again only when it, a header that it includes, or .clang-tidy has
changed: the build directory remembers.
"""

import concurrent.futures
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
TIDY = "clang-tidy-19"
INCLUDE = re.compile(r'^#include "([^"]+)"', re.M)


def commands(build):
    """By source: how it would be compiled alone, where the build takes several as one."""
    found = {}
    for command in json.loads((build / "compile_commands.json").read_text()):
        unit = pathlib.Path(command["file"])
        names = INCLUDE.findall(unit.read_text()) if unit.parent.name == "Unity" else [unit]
        for path in map(pathlib.Path, names):
            if path.is_relative_to(ROOT) and not path.is_relative_to(build):
                alone = command["command"].replace(str(unit), str(path))
                found.setdefault(path, {**command, "file": str(path), "command": alone})
    return found


def headers():
    listed = subprocess.run(["git", "ls-files", "*.h"], text=True, capture_output=True, check=True,
                            cwd=ROOT).stdout
    return [ROOT / name for name in listed.splitlines()]


def included(path, seen):
    """The project's files that a file includes, and what those include."""
    if path in seen or not path.exists():
        return seen
    seen.add(path)
    for name in INCLUDE.findall(path.read_text()):
        included(ROOT / name, seen)
    return seen


def flags(by_source):
    """What a source that sees everything is compiled with, less the precompiled headers."""
    words = re.sub(r" -Xclang \S+", "", by_source[ROOT / "cmd/kvd/server.cc"]["command"]).split()
    words = words[next(i for i, word in enumerate(words) if "clang++" in word):]
    return words[:words.index("-o")] + ["-fsyntax-only", "-x", "c++-header",
                                        "-Wno-pragma-once-outside-header"]


def digest(paths):
    total = hashlib.sha256((ROOT / ".clang-tidy").read_bytes())
    for path in sorted(set(paths)):
        total.update(str(path).encode())
        total.update(path.read_bytes() if path.exists() else b"")
    return total.hexdigest()


def tidy(build, path):
    done = subprocess.run([TIDY, "-p", str(build), "--quiet", str(path)], text=True,
                          capture_output=True, cwd=ROOT)
    return done.returncode == 0, done.stdout


def main():
    build = pathlib.Path(sys.argv[1]).resolve()
    wanted = {(ROOT / name).resolve() for name in sys.argv[2:]}
    stamps = build / "tidy"
    stamps.mkdir(exist_ok=True)
    by_source = commands(build)
    (stamps / "compile_commands.json").write_text(json.dumps(list(by_source.values())))
    compiler = flags(by_source)

    def compile_alone(path):
        done = subprocess.run([*compiler, str(path)], text=True, capture_output=True, cwd=build)
        return done.returncode == 0, done.stderr

    work = [(path, included(path, set()), lambda path: tidy(stamps, path))
            for path in sorted(by_source)]
    work += [(path, included(path, set()), compile_alone) for path in headers()]
    todo = []
    for path, parts, look in work:
        if wanted and path not in wanted:
            continue
        state = digest(parts)
        stamp = stamps / str(path.relative_to(ROOT)).replace("/", ".")
        if not stamp.exists() or stamp.read_text() != state:
            todo.append((path, look, stamp, state))
    bad = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        looked = {pool.submit(look, path): (stamp, state) for path, look, stamp, state in todo}
        for done in concurrent.futures.as_completed(looked):
            good, text = done.result()
            stamp, state = looked[done]
            if good:
                stamp.write_text(state)
            else:
                bad += 1
                print(text, end="", flush=True)
    print(f"clang-tidy and headers: {len(todo)} files looked at, {bad} with findings")
    sys.exit(1 if bad else 0)


if __name__ == "__main__":
    main()
