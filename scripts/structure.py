"""The rules on the structure of the product: the order of subfolders and the size of classes.

check.py applies them. Every function takes the product's C++ files as a mapping from path to text.
"""

import collections
import fnmatch
import re
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath

# A file may include only files of its own layer and of the layers before it. A layer is a
# subfolder, or a pattern for the files directly in a folder.
LAYERS = {
    "kv": "types format engine mvcc txn cache store.h apply store",
    "shard": "api oracle gossip request wire directory local placement locking bootstrap datadir "
             "lost_writes peers replica/time replica/state replica/async replica/read "
             "replica/write replica/replica.* replica/hosting admin vacuum routing txn",
    "node": "auth health feed lease upgrade control backup recovery verify wire_v1 *",
    "client": "*.h internal/policy internal/transport internal/routing internal/call internal/wire "
              "internal/dispatch internal/txn *.cc examples",
    "server": "host net config metrics auth memory incoming http2 v1/codec health diagnostics "
              "v1/session v1/grpc console etcd/api etcd/net *",
    "cmd/kvctl": "output cli certificates cluster script transfer backup commands *",
}

FIELDS_MAX = 30
SOURCE_FILES_MAX = 2
# The Raft core, the write-ahead log and the gossip core are single state machines by design.
LARGE_CLASSES_ALLOWED = ("raft/core/", "raft/log/", "shard/gossip/gossip_")

COMMENT_OR_LITERAL = re.compile(
    r"""//.*|/\*[\s\S]*?\*/|R"(\w*)\([\s\S]*?\)\1"|"(?:\\.|[^"\\\n])*"|(?<!\w)'(?:\\.|[^'\\\n])+'"""
    r"|^#.*", re.M)
ANNOTATION = re.compile(r"\bABSL_\w+(?:\([^()]*(?:\([^()]*\)[^()]*)*\))?|\balignas\([^()]*\)")
CLASS_HEAD = re.compile(r"(?<!enum )\b(?:class|struct) +([\w:]+)(?: final)?\s*(?::[^;{()]*)?\{")
METHOD_DEFINITION = re.compile(r"^(?=\S)(?:[^\n(=]*?[ *&])?((?:\w+::)+)~?\w+\(", re.M)
NOT_A_FIELD = re.compile(r"(using|friend|static|static_assert|template|typedef)\b|.*\boperator\b|"
                         r"(class|struct|enum)\b[^{]*(\{\})?$", re.S)


def layer_of(path: str) -> tuple[str, int | None] | None:
    """Returns the layered folder of `path` and its layer's position there, if it has them."""
    for folder, layers in LAYERS.items():
        if not path.startswith(folder + "/"):
            continue
        rest = path.removeprefix(folder + "/")
        for position, layer in enumerate(layers.split()):
            same_depth = rest.count("/") == layer.count("/")
            if fnmatch.fnmatch(rest, layer) if same_depth else rest.startswith(layer + "/"):
                return folder, position
        return folder, None
    return None


def layer_violations(files: Mapping[str, str]) -> Iterator[str]:
    for path, text in files.items():
        place = layer_of(path)
        if place is None:
            continue
        folder, position = place
        if position is None:
            yield f"{path}: is in none of the layers of {folder}/ (scripts/structure.py)"
            continue
        for number, line in enumerate(text.splitlines(), 1):
            match = re.match(r'#include "([^"]+)"', line)
            target = layer_of(match[1]) if match else None
            if match and target and target[0] == folder and (target[1] or 0) > position:
                layer = LAYERS[folder].split()[position]
                yield f"{path}:{number}: {folder}/{layer} must not include {match[1]}"


def code_of(text: str) -> str:
    return ANNOTATION.sub("", COMMENT_OR_LITERAL.sub("", text))


def without_nested(text: str, opening: str, closing: str) -> str:
    """Removes everything between the brackets, and the brackets."""
    innermost = re.compile(f"\\{opening}[^\\{opening}\\{closing}]*\\{closing}")
    while innermost.search(text):
        text = innermost.sub("", text)
    return text


def declarator_of(statement: str) -> str:
    """Returns a member's declaration without access labels, template arguments and initializer."""
    statement = re.sub(r"^\s*((public|protected|private):\s*)*", "", statement)
    if NOT_A_FIELD.match(statement):
        return "()"
    return without_nested(statement, "<", ">").split("=")[0].strip()


def count_fields(body: str) -> int:
    """Counts the non-static data members. `body` starts after the class's opening brace."""
    fields, depth, statement = 0, 0, ""
    for character in body:
        if character == "{":
            depth += 1
        elif character == "}":
            depth -= 1
            if depth < 0:
                break
            if depth == 0:
                statement += "{}"
                # The body of a method ends its statement; a default argument of {} does not.
                head = without_nested(statement, "<", ">")
                if head.count("(") == head.count(")") > 0 and "(" in declarator_of(statement):
                    statement = ""
        elif depth == 0 and character == ";":
            declarator = declarator_of(statement)
            if re.search(r"\w", declarator) and "(" not in declarator:
                fields += declarator.count(",") + 1
            statement = ""
        elif depth == 0:
            statement += character
    return fields


def class_fields(files: Mapping[str, str]) -> Iterator[tuple[int, str, str]]:
    """Yields the number of fields, the name and the file of every class and struct."""
    for path, text in files.items():
        code = code_of(text)
        for head in CLASS_HEAD.finditer(code):
            yield count_fields(code[head.end():]), head[1], path


def duplicate_classes(files: Mapping[str, str]) -> Iterator[str]:
    """The linker silently mixes up the inline members of two classes with one name."""
    first: dict[tuple[str, str], str] = {}
    for path, text in sorted(files.items()):
        namespace = re.search(r"^namespace (flotilla\S*) \{\n(?!class \w+;)", text, re.M)
        if not path.endswith(".h") or not namespace:
            continue
        for name in re.findall(r"^(?:class|struct) (\w+)(?: final)? (?::|\{)", text, re.M):
            other = first.setdefault((namespace[1], name), path)
            if other != path:
                yield f"{path}: {namespace[1]}::{name} is also defined in {other}"


def class_violations(files: Mapping[str, str]) -> Iterator[str]:
    yield from duplicate_classes(files)
    files = {path: text for path, text in files.items()
             if not path.startswith(LARGE_CLASSES_ALLOWED)}
    for fields, name, path in class_fields(files):
        if fields > FIELDS_MAX:
            yield f"{path}: {name} has {fields} fields; at most {FIELDS_MAX}"
    sources = collections.defaultdict(set)
    for path, text in files.items():
        if path.endswith(".cc"):
            for scope in METHOD_DEFINITION.findall(code_of(text)):
                if scope[0].isupper():
                    sources[PurePosixPath(path).parts[0], scope.removesuffix("::")].add(path)
    for (_, name), paths in sorted(sources.items()):
        if len(paths) > SOURCE_FILES_MAX:
            yield (f"{min(paths)}: {name} is spread over {len(paths)} source files; "
                   f"at most {SOURCE_FILES_MAX}")
