#!/usr/bin/env python3
"""Checks the C++ client's public headers against the releases; exits 1 if a change breaks one.

usage: check_headers.py BUILD_DIRECTORY                        compare with tests/upgrade/v*/
       check_headers.py BUILD_DIRECTORY --record COMMIT FILE   store the declarations of COMMIT

Every released header and public declaration must stay, with its type. A function keeps its default
arguments, an enumerator its position, and the fields of a struct their order, on which initializer
lists depend. Additions are free.
"""

import argparse
import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from clang_tools import CLANG, standard_library_flag
from new_files import ROOT, git

Node = dict[str, Any]
SCOPES = ("NamespaceDecl", "CXXRecordDecl", "EnumDecl")
TEMPLATES = ("ClassTemplateDecl", "FunctionTemplateDecl", "TypeAliasTemplateDecl")
KINDS = {"FieldDecl": "field", "VarDecl": "variable", "TypeAliasDecl": "alias",
         "FunctionDecl": "function", "CXXMethodDecl": "function", "CXXConversionDecl": "function",
         "CXXConstructorDecl": "function", "EnumConstantDecl": "enumerator"}


def installed_headers(root: Path) -> list[str]:
    listed = re.search(r"set\(base_headers([^)]*)\)", (root / "deploy/CMakeLists.txt").read_text())
    assert listed, "deploy/CMakeLists.txt does not list the base headers"
    return ([f"client/{path.name}" for path in sorted(root.glob("client/*.h"))]
            + [f"base/{name}" for name in listed[1].split() if name.endswith(".h")])


def members(node: Node, scope: str) -> Iterator[str]:
    """Yields a line for `node` and for each public declaration in it."""
    kind, name = node.get("kind"), f"{scope}::{node.get('name', '')}".lstrip(":")
    inner: list[Node] = node.get("inner", [])
    if node.get("isImplicit") or node.get("explicitlyDeleted") or "parentDeclContextId" in node:
        return
    if kind in TEMPLATES:
        # The pattern comes before its specializations.
        yield from members(next(one for one in inner if one["kind"] in (*SCOPES, *KINDS)), scope)
    elif kind in SCOPES and not name.endswith("internal"):
        if kind != "NamespaceDecl" and inner:
            yield f"type {name}"
        public = node.get("tagUsed") != "class"
        for position, one in enumerate(inner):
            if one.get("kind") == "AccessSpecDecl":
                public = one["access"] == "public"
            elif public:
                suffix = f" #{position}" if kind == "EnumDecl" else ""
                yield from (line + suffix for line in members(one, name))
    elif kind in KINDS:
        yield f"{KINDS[kind]} {name}: {node['type']['qualType']}"
        parameters = [one for one in inner if one.get("kind") == "ParmVarDecl"]
        for position, parameter in enumerate(parameters):
            if "init" in parameter:
                yield f"default {name}: argument {position + 1} of {node['type']['qualType']}"


def declarations(root: Path, headers: Sequence[str], namespace: str, build: Path) -> list[str]:
    dump = subprocess.run(
        [CLANG, standard_library_flag(), "-std=c++20", "-fsyntax-only", "-Wno-cpp", f"-I{root}",
         f"-I{build}/proto",
         "-Xclang", "-ast-dump=json", "-Xclang", f"-ast-dump-filter={namespace}", "-xc++", "-"],
        input="".join(f'#include "{name}"\n' for name in headers), text=True, check=True,
        cwd=root, stdout=subprocess.PIPE).stdout
    # The dump is a sequence of documents, one for each block of the namespace.
    blocks = json.loads("[" + dump.replace("\n}\n{\n", "\n},\n{\n") + "]")
    return [line for block in blocks if block["kind"] == "NamespaceDecl"
            for line in members(block, namespace.rpartition("::")[0])]


def public_interface(root: Path, build: Path) -> list[str]:
    headers = installed_headers(root)
    base = [name for name in headers if name.startswith("base/")]
    lines = [f"header {name}" for name in headers]
    lines += declarations(root, headers, "flotilla::client", build)
    lines += declarations(root, base, "flotilla", build)
    return list(dict.fromkeys(lines))


def normalized(line: str) -> str:
    """Clang 19, which recorded some releases, qualifies the class of a member pointer."""
    return re.sub(r"\(flotilla::(?=[\w:]+::\*\))", "(", line)


def breaking_changes(released: Sequence[str], current: Sequence[str]) -> Iterator[str]:
    places = {normalized(line): place for place, line in enumerate(current)}
    last_field: dict[str, int] = {}
    for line in map(normalized, released):
        if line not in places:
            yield f"`{line}` was removed or changed"
        elif line.startswith("field "):
            struct = line.partition(": ")[0].rpartition("::")[0]
            if places[line] < last_field.get(struct, 0):
                yield f"`{line}` has moved before an earlier field"
            last_field[struct] = places[line]


def main() -> int:
    parser = argparse.ArgumentParser(description="Checks the public headers for breaking changes.")
    parser.add_argument("build", type=Path)
    parser.add_argument("--record", nargs=2, metavar=("COMMIT", "FILE"))
    arguments = parser.parse_args()
    build = arguments.build.resolve()
    if arguments.record:
        commit, file = arguments.record
        with tempfile.TemporaryDirectory() as directory:
            git(ROOT, "archive", f"--output={directory}/t.tar", commit, "base", "client", "deploy")
            subprocess.run(["tar", "-xf", "t.tar"], cwd=directory, check=True)
            Path(file).write_text("\n".join(public_interface(Path(directory), build)) + "\n")
        return 0
    baselines = sorted(ROOT.glob("tests/upgrade/v*/headers.txt"))
    if not baselines:
        sys.exit("error: tests/upgrade/ has no headers.txt to compare with")
    current = public_interface(ROOT, build)
    changes = [f"breaks {baseline.parent.name}: {change}" for baseline in baselines
               for change in breaking_changes(baseline.read_text().splitlines(), current)]
    print(*changes, f"headers: {len(changes)} breaking changes", sep="\n")
    return 1 if changes else 0


if __name__ == "__main__":
    sys.exit(main())
