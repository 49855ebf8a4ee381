#!/usr/bin/env python3
"""Builds and installs the Python client offline, and uses it from outside the checkout."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
import zipfile

from support import PROJECT, REPOSITORY, flotilla, harness

# Generated from the same protos in the default descriptor pool, as an application's stubs are.
STUBS = ["flotilla/v1/kv.proto", "google/rpc/status.proto", "google/rpc/error_details.proto"]

TYPED_PROGRAM = """
import flotilla

def blocking(client: flotilla.Client) -> None:
    reveal_type(client.get("k"))
    reveal_type(next(client.scan(prefix="p")))
    reveal_type(client.transact(lambda txn: txn.batch_get(["k"])))
    client.put("k", 1)

async def awaiting(client: flotilla.AsyncClient) -> None:
    reveal_type(await client.put("k", "v", ttl=1))
    async with client.transaction() as txn:
        async for row in txn.scan():
            reveal_type(row.value)
        await txn.get("k", lok=flotilla.Lock.UPDATE)
"""


class Package(unittest.TestCase):
    @classmethod
    def command(cls, *words, check=True):
        env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
        return harness.run(*words, check=check, cwd=cls.directory, env=env,
                           stderr=subprocess.STDOUT, timeout=100)

    @classmethod
    def pip(cls, python, *words):
        cls.command(python, "-m", "pip", "--disable-pip-version-check", "--no-cache-dir", *words,
                    "--no-index", "--no-build-isolation")

    @classmethod
    def install(cls, name, requirement):
        cls.command(sys.executable, "-m", "venv", "--system-site-packages", "--without-pip", name)
        python = cls.directory / name / "bin/python"
        cls.pip(python, "install", requirement)
        return python

    @classmethod
    def setUpClass(cls):
        cls.directory = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-package-"))
        cls.addClassCleanup(shutil.rmtree, cls.directory)
        cls.copy = cls.directory / "repository/client/python"
        shutil.copytree(PROJECT, cls.copy,
                        ignore=shutil.ignore_patterns("__pycache__", "build", "*.egg-info"))
        git = ("git", "-C", "repository", "-c", "user.name=test", "-c", "user.email=test@invalid")
        for words in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "Test"]):
            cls.command(*git, *words)
        cls.pip(sys.executable, "wheel", "--no-deps", cls.copy)
        cls.wheel = cls.directory / f"flotilla-{flotilla.__version__}-py3-none-any.whl"
        cls.python = cls.install("from-wheel", cls.wheel)

    def test_the_wheel_has_only_the_package(self):
        with zipfile.ZipFile(self.wheel) as wheel:
            names = wheel.namelist()
        self.assertEqual({name.split("/")[0] for name in names},
                         {"flotilla", f"flotilla-{flotilla.__version__}.dist-info"})
        self.assertIn("flotilla/py.typed", names)
        self.assertEqual([name for name in names if "google" in name or "/v1" in name], [])

    def test_installing_from_git(self):
        python = self.install(
            "from-git", f"git+file://{self.directory}/repository#subdirectory=client/python")
        found = self.command(python, "-c", "import flotilla; print(flotilla.__file__)")
        self.assertTrue(found.startswith(str(self.directory / "from-git")), found)

    def test_generated_stubs_keep_working_in_any_import_order(self):
        (self.directory / "stubs").mkdir()
        self.command("protoc", f"-I{REPOSITORY / 'proto'}", "--python_out=stubs", *STUBS)
        ours = "from flotilla import Client, _proto; _proto.message_class('Response')(error={})"
        theirs = ("from flotilla.v1 import kv_pb2; from google.rpc import error_details_pb2; "
                  "kv_pb2.Response(error={}); error_details_pb2.ErrorInfo()")
        first, last = "sys.path.insert(0, 'stubs')", "sys.path.append('stubs')"
        for steps in ((first, theirs, ours), (ours, last, theirs)):
            self.command(self.python, "-c", "; ".join(("import sys", *steps)))

    def test_googleapis_works_in_any_import_order(self):
        # Debian lacks googleapis-common-protos. It consists of such modules, beside protobuf's.
        python = self.install("with-googleapis", self.wheel)
        packages, = (self.directory / "with-googleapis").glob("lib/*/site-packages")
        self.command("protoc", f"-I{REPOSITORY / 'proto'}", f"--python_out={packages}",
                     "google/rpc/status.proto", "google/rpc/error_details.proto")
        imports = ["import flotilla", "from google.rpc.error_details_pb2 import ErrorInfo"]
        for order in (imports, imports[::-1]):
            self.command(python, "-c", "; ".join(order))

    def test_it_leaves_the_names_of_googleapis_free(self):
        self.command(self.python, "-c", """
import unittest, flotilla
from google.protobuf import descriptor_pool
for name in ("flotilla.v1.GetRequest", "google.rpc.ErrorInfo"):
    with unittest.TestCase().assertRaises(KeyError):
        descriptor_pool.Default().FindMessageTypeByName(name)
""")

    def test_users_get_types(self):
        (self.directory / "program.py").write_text(TYPED_PROGRAM)
        output = self.command(self.python, "-m", "mypy", "--strict", "program.py", check=False)
        plain = re.sub(r"builtins\.|flotilla\._types\.", "", output)
        plain = re.sub(r"Union\[Entry, None\]", "Entry | None", plain)
        self.assertEqual(re.findall(r'Revealed type is "(.*)"', plain),
                         ["Entry | None", "Entry", "list[Entry | None]", "int", "bytes"], output)
        self.assertEqual(re.findall(r"error: .*\[(.*)\]", output), ["arg-type", "call-arg"], output)

    def test_the_descriptors_are_current_whatever_the_options_and_comments(self):
        check = (sys.executable, PROJECT / "generate.py", "--check")
        self.command(*check)
        shutil.copytree(REPOSITORY / "proto", self.directory / "proto")
        changed = self.directory / "proto/flotilla/v1/kv.proto"
        changed.write_text(changed.read_text() + '// More.\noption swift_prefix = "F";\n')
        self.command(*check, "--protos", "proto")
        changed.write_text(changed.read_text() + "message More {}\n")
        self.assertIn("out of date", self.command(*check, "--protos", "proto", check=False))


if __name__ == "__main__":
    unittest.main()
