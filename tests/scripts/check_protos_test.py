"""Makes each kind of change to a small proto file, and checks which ones count as breaking."""

import subprocess
import unittest

import check_protos
from new_files import BASE_COMMIT, ROOT, has_commit
from scratch import ScratchTest

RELEASED = """
syntax = "proto3";
package p;
service S { rpc Get(A) returns (B); }
message A {
  message Inner { int32 deep = 1; }
  enum Mode { MODE_ZERO = 0; }
  bytes key = 1;
  repeated B list = 2;
  optional uint64 limit = 3;
  oneof choice { bool yes = 4; }
  map<string, int32> labels = 5;
}
message B {}
message Spare {}
enum E { E_ZERO = 0; E_ONE = 1; }
"""

# The released text, its replacement, and what the check must say.
BREAKS = [
    ("package p", "package q", "a.proto: package changed from p to q"),
    ("package p;", 'package p; option java_package = "x";', "java_package changed"),
    ("package p;", 'package p; option java_package = "";', "java_package changed from p to"),
    ("package p;", 'package p; option java_outer_classname = "Other";',
     "java_outer_classname changed from AOuterClass to Other"),
    ("package p;", "package p; option java_multiple_files = true;", "java_multiple_files changed"),
    ("service S", "service T", "service p.S was removed"),
    ("rpc Get(A) returns (B);", "", "method p.S.Get was removed"),
    ("Get(A)", "Get(B)", "p.S.Get: request changed from .p.A to .p.B"),
    ("returns (B)", "returns (A)", "p.S.Get: response changed"),
    ("Get(A)", "Get(stream A)", "p.S.Get: request streaming changed"),
    ("returns (B)", "returns (stream B)", "p.S.Get: response streaming changed"),
    ("message Spare {}", "", "message p.Spare was removed"),
    ("bytes key = 1;", "reserved 1;", "field p.A.key was removed"),
    ("bytes key", "bytes name", "field p.A.key was removed or renamed"),
    ("key = 1", "key = 9", "p.A.key: number changed from 1 to 9"),
    ("bytes key", "string key", "p.A.key: type changed from TYPE_BYTES to TYPE_STRING"),
    ("repeated B", "repeated Spare", "p.A.list: type changed"),
    ("repeated B", "B", "p.A.list: label changed"),
    ("optional uint64", "uint64", "p.A.limit: optional changed"),
    ("key = 1", 'key = 1 [json_name = "k"]', "p.A.key: JSON name changed"),
    ("bytes key = 1;", "oneof other { bytes key = 1; }", "p.A.key: oneof changed"),
    ("oneof choice { bool yes = 4; }", "bool yes = 4;", "p.A.yes: oneof changed"),
    ("oneof choice", "oneof option_", "p.A.yes: oneof changed"),
    ("<string, int32>", "<string, int64>", "p.A.LabelsEntry.value: type changed"),
    ("deep = 1", "deep = 2", "p.A.Inner.deep: number changed"),
    ("MODE_ZERO", "MODE_NONE", "enum value p.A.Mode.MODE_ZERO was removed"),
    ("enum E ", "enum F ", "enum p.E was removed"),
    ("E_ONE = 1;", "", "enum value p.E.E_ONE was removed"),
    ("E_ONE = 1", "E_ONE = 2", "p.E.E_ONE: number changed"),
]

COMPATIBLE = [
    ("service S {", "service T {} service S { rpc Put(A) returns (B);"),
    ("message B {}", "// A comment.\nmessage C {} message B { C added = 1; }"),
    ("bytes key = 1;", "oneof earlier { bool added = 6; } bytes key = 1 [deprecated = true];"),
    ("bool yes = 4;", "bool no = 6; bool yes = 4;"),
    ("E_ONE = 1;", "E_TWO = 2; E_ONE = 1;"),
    ("package p;", 'package p; option java_package = "p"; option java_multiple_files = false;'),
    ("package p;", 'package p; option java_outer_classname = "AOuterClass";'),
    ("package p;", 'package p; option go_package = "p/v1";'),
]


class Changes(ScratchTest):
    def setUp(self):
        super().setUp()
        self.write("a.proto", RELEASED)
        self.released = check_protos.compile_protos(self.root)

    def changes(self):
        current = check_protos.compile_protos(self.root)
        return "\n".join(check_protos.breaking_changes(self.released, current))

    def changes_after(self, old, new):
        self.assertEqual(RELEASED.count(old), 1)
        self.write("a.proto", RELEASED.replace(old, new))
        return self.changes()

    def test_each_kind_of_break_is_reported(self):
        for old, new, expected in BREAKS:
            with self.subTest(old=old, new=new):
                self.assertIn(expected, self.changes_after(old, new))

    def test_additions_are_accepted(self):
        for old, new in COMPATIBLE:
            with self.subTest(old=old, new=new):
                self.assertEqual(self.changes_after(old, new), "")

    def test_a_moved_file_is_reported(self):
        (self.root / "a.proto").rename(self.root / "b.proto")
        self.assertIn("file a.proto was removed", self.changes())
        self.assertIn("message p.A: file changed from a.proto to b.proto", self.changes())

    def test_a_released_go_package_must_stay(self):
        self.write("a.proto", RELEASED + 'option go_package = "p/v1";')
        self.released = check_protos.compile_protos(self.root)
        self.write("a.proto", RELEASED + 'option go_package = "q/v1";')
        self.assertIn("go_package changed from p/v1 to q/v1", self.changes())
        self.write("a.proto", RELEASED)
        self.assertIn("go_package changed from p/v1 to None", self.changes())

    def test_a_new_type_that_renames_the_outer_java_class_is_reported(self):
        self.write("extra.proto", 'syntax = "proto3";')
        self.released = check_protos.compile_protos(self.root)
        self.write("extra.proto", 'syntax = "proto3"; message Extra {}')
        self.assertIn("java_outer_classname changed from Extra to ExtraOuterClass", self.changes())


class JavaNames(ScratchTest):
    def test_the_default_outer_class_is_the_one_that_protoc_generates(self):
        files = {"kv.proto": "service KV {}", "cluster.proto": "service Cluster {}",
                 "two_words-v2beta.proto": "", "keepCase.proto": "",
                 "deep.proto": "message M { message N { enum Deep { ZERO = 0; } } }"}
        for name, text in files.items():
            self.write(name, 'syntax = "proto3";' + text)
        subprocess.run(["protoc", "--java_out=.", *files], cwd=self.root, check=True)
        compiled = check_protos.compile_protos(self.root)
        self.assertCountEqual([check_protos.default_java_class(file) for file in compiled.file],
                              [path.stem for path in self.root.glob("*.java")])


class Baseline(unittest.TestCase):
    @unittest.skipUnless(has_commit(ROOT, BASE_COMMIT), "this checkout lacks the first release")
    def test_the_stored_protos_are_those_of_the_first_release(self):
        self.assertEqual(check_protos.read_descriptors(ROOT / "tests/upgrade/v1/protos.binpb"),
                         check_protos.compile_commit(BASE_COMMIT))

    @unittest.skipUnless(has_commit(ROOT, "7cc27e5"), "this checkout lacks the release 0.9.0")
    def test_the_stored_protos_are_those_of_release_0_9_0(self):
        self.assertEqual(check_protos.read_descriptors(ROOT / "tests/upgrade/v9/protos.binpb"),
                         check_protos.compile_commit("7cc27e5"))


if __name__ == "__main__":
    unittest.main()
