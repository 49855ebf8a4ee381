#!/usr/bin/python3
"""Checks proto/ for changes that break a released version; exits 1 if there is one.

usage: check_protos.py                        compare with every tests/upgrade/v*/protos.binpb
       check_protos.py --record COMMIT FILE   store the protos of COMMIT as a descriptor set

A change breaks if it alters the wire format, the JSON form or the generated code of something that
was released. So everything keeps its name, number, type and file; additions are free. File
options are compared by their effect: stating a default is no change.
"""

import argparse
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from google.protobuf.descriptor_pb2 import (DescriptorProto, EnumDescriptorProto,
                                            FieldDescriptorProto, FileDescriptorProto,
                                            FileDescriptorSet)

from new_files import ROOT, git

# An element, such as "field flotilla.v1.GetRequest.key", and the properties that it must keep.
Element = tuple[str, dict[str, object]]
# The file options that name generated code.
NAMING_OPTIONS = ("csharp_namespace", "go_package", "java_multiple_files", "java_outer_classname",
                  "java_package", "objc_class_prefix", "php_namespace", "ruby_package")


def compile_protos(directory: Path) -> FileDescriptorSet:
    names = sorted(str(path.relative_to(directory)) for path in directory.rglob("*.proto"))
    with tempfile.NamedTemporaryFile() as output:
        subprocess.run(["protoc", "-I.", f"--descriptor_set_out={output.name}", *names],
                       cwd=directory, check=True)
        return read_descriptors(Path(output.name))


def compile_commit(commit: str) -> FileDescriptorSet:
    with tempfile.TemporaryDirectory() as directory:
        git(ROOT, "archive", f"--output={directory}/proto.tar", commit, "proto")
        subprocess.run(["tar", "-xf", "proto.tar"], cwd=directory, check=True)
        return compile_protos(Path(directory) / "proto")


def read_descriptors(path: Path) -> FileDescriptorSet:
    return FileDescriptorSet.FromString(path.read_bytes())


def enum_elements(scope: str, file: str, enums: Iterable[EnumDescriptorProto]) -> Iterator[Element]:
    for enum in enums:
        name = f"{scope}.{enum.name}"
        yield f"enum {name}", {"file": file}
        for value in enum.value:
            yield f"enum value {name}.{value.name}", {"number": value.number}


def message_elements(scope: str, file: str,
                     messages: Iterable[DescriptorProto]) -> Iterator[Element]:
    for message in messages:
        name = f"{scope}.{message.name}"
        yield f"message {name}", {"file": file, "map entry": message.options.map_entry}
        for field in message.field:
            in_oneof = field.HasField("oneof_index") and not field.proto3_optional
            yield f"field {name}.{field.name}", {
                "number": field.number,
                "type": field.type_name or FieldDescriptorProto.Type.Name(field.type),
                "label": FieldDescriptorProto.Label.Name(field.label),
                "optional": field.proto3_optional,
                "oneof": message.oneof_decl[field.oneof_index].name if in_oneof else None,
                "JSON name": field.json_name,
            }
        yield from enum_elements(name, file, message.enum_type)
        yield from message_elements(name, file, message.nested_type)


def type_names(messages: Iterable[DescriptorProto],
               enums: Iterable[EnumDescriptorProto]) -> Iterator[str]:
    yield from (enum.name for enum in enums)
    for message in messages:
        yield message.name
        yield from type_names(message.nested_type, message.enum_type)


def default_java_class(file: FileDescriptorProto) -> str:
    """The outer class that protoc generates for a file without java_outer_classname."""
    words = re.findall(r"[A-Za-z]+|[0-9]+", Path(file.name).stem)
    name = "".join(word[0].upper() + word[1:] for word in words)
    taken = {*type_names(file.message_type, file.enum_type), *(s.name for s in file.service)}
    return name + "OuterClass" if name in taken else name


def generated_names(file: FileDescriptorProto) -> dict[str, object]:
    """The naming options of a file, with the defaults that protoc applies for Java."""
    names: dict[str, object] = {option: getattr(file.options, option) for option in NAMING_OPTIONS}
    if not file.options.HasField("java_package"):
        names["java_package"] = file.package
    if not file.options.HasField("java_outer_classname"):
        names["java_outer_classname"] = default_java_class(file)
    if not file.options.HasField("go_package"):
        # Go has no default. Users named the package on the command line, which overrides the
        # option, so there is no name to keep.
        del names["go_package"]
    return names


def file_elements(file: FileDescriptorProto) -> Iterator[Element]:
    yield f"file {file.name}", {
        "package": file.package, "syntax": file.syntax, **generated_names(file)}
    yield from enum_elements(file.package, file.name, file.enum_type)
    yield from message_elements(file.package, file.name, file.message_type)
    for service in file.service:
        name = f"{file.package}.{service.name}"
        yield f"service {name}", {"file": file.name}
        for method in service.method:
            yield f"method {name}.{method.name}", {
                "request": method.input_type, "response": method.output_type,
                "request streaming": method.client_streaming,
                "response streaming": method.server_streaming}


def breaking_changes(released: FileDescriptorSet, current: FileDescriptorSet) -> Iterator[str]:
    now = dict(element for file in current.file for element in file_elements(file))
    for file in released.file:
        for name, properties in file_elements(file):
            if name not in now:
                yield f"{name} was removed or renamed"
                continue
            for key, value in properties.items():
                if now[name].get(key) != value:
                    yield f"{name}: {key} changed from {value} to {now[name].get(key)}"


def main() -> int:
    parser = argparse.ArgumentParser(description="Checks proto/ for breaking changes.")
    parser.add_argument("--record", nargs=2, metavar=("COMMIT", "FILE"))
    arguments = parser.parse_args()
    if arguments.record:
        commit, file = arguments.record
        Path(file).write_bytes(compile_commit(commit).SerializeToString())
        return 0
    baselines = sorted(ROOT.glob("tests/upgrade/v*/protos.binpb"))
    if not baselines:
        sys.exit("error: tests/upgrade/ has no protos.binpb to compare with")
    current = compile_protos(ROOT / "proto")
    changes = [f"breaks {baseline.parent.name}: {change}" for baseline in baselines
               for change in breaking_changes(read_descriptors(baseline), current)]
    print(*changes, f"protos: {len(changes)} breaking changes", sep="\n")
    return 1 if changes else 0


if __name__ == "__main__":
    sys.exit(main())
