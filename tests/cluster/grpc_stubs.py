"""Generates Python stubs from proto/ with protoc, as any user of the protocol would."""

import shutil
import sys

from harness import REPOSITORY, run


def generate(directory, *protos):
    """Writes the stubs to `directory` and puts it on sys.path.

    `protos` are relative to proto/ or to `directory`. google/rpc/status.proto is always included.
    """
    run("protoc", f"-I{REPOSITORY / 'proto'}", f"-I{directory}", f"--python_out={directory}",
        f"--grpc_python_out={directory}",
        f"--plugin=protoc-gen-grpc_python={shutil.which('grpc_python_plugin')}",
        "google/rpc/status.proto", *protos)
    sys.path.insert(0, str(directory))
