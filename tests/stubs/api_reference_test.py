"""Checks that docs/api.md describes exactly the RPCs of the public protos."""

import re
import unittest

from check_protos import compile_protos
from new_files import ROOT

STREAM_LABELS = {(False, False): [], (False, True): ["Server"], (True, False): ["Client"],
                 (True, True): ["Bidirectional"]}


def documented_rpcs(service):
    """The (name, description) rows in the section of a service."""
    page = (ROOT / "docs/api.md").read_text()
    section = page.partition(f"\n## {service}\n")[2].partition("\n## ")[0]
    return re.findall(r"^\| `(\w+)` \| (.+) \|$", section, re.M)


class Reference(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.files = [file for file in compile_protos(ROOT / "proto").file
                     if file.package == "flotilla.v1"]
        cls.services = [service for file in cls.files for service in file.service]
        assert cls.services

    def test_every_rpc_has_one_entry(self):
        for service in self.services:
            with self.subTest(service=service.name):
                self.assertCountEqual([name for name, _ in documented_rpcs(service.name)],
                                      [method.name for method in service.method])

    def test_streaming_rpcs_are_marked(self):
        for service in self.services:
            entries = dict(documented_rpcs(service.name))
            for method in service.method:
                with self.subTest(rpc=f"{service.name}.{method.name}"):
                    self.assertEqual(
                        re.findall(r"\*(\w+) stream\.\*", entries.get(method.name, "")),
                        STREAM_LABELS[method.client_streaming, method.server_streaming])

    def test_every_public_file_names_its_go_and_java_code(self):
        for file in self.files:
            with self.subTest(file=file.name):
                self.assertEqual(file.options.go_package, "flotilla/v1;flotillav1")
                self.assertEqual(file.options.java_package, "flotilla.v1")
                self.assertTrue(file.options.java_outer_classname)


if __name__ == "__main__":
    unittest.main()
