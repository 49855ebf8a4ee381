"""Plants violations of the rules on folders and classes, and expects each to be reported."""

import unittest

import structure


def layers(files):
    return list(structure.layer_violations(files))


def fields(members):
    [(count, *_), *_] = structure.class_fields({"kv/a.h": f"class A final : B {{\n{members}\n}};"})
    return count


class Layers(unittest.TestCase):
    def test_a_folder_includes_itself_and_earlier_folders(self):
        text = '#include "kv/types/a.h"\n#include "kv/store.h"\n#include "kv/store/b.h"\n'
        self.assertEqual(layers({"kv/store/c.cc": text}), [])

    def test_a_later_folder_is_refused(self):
        self.assertEqual(layers({"kv/engine/a.h": '\n#include "kv/store.h"\n'}),
                         ["kv/engine/a.h:2: kv/engine must not include kv/store.h"])

    def test_public_client_headers_include_nothing_internal(self):
        text = '#include "client/internal/call/call.h"\n'
        self.assertEqual(len(layers({"client/client.h": text})), 1)
        self.assertEqual(layers({"client/client.cc": text}), [])

    def test_a_file_outside_every_layer_is_refused(self):
        for path in ("shard/loose.h", "shard/unknown/a.h", "server/unknown/a.h"):
            self.assertIn("is in none of the layers", layers({path: ""})[0])


class Classes(unittest.TestCase):
    def test_every_form_of_a_field_counts(self):
        for member in ("int a_;", " private:\n int a_ = F(1, 2);", "std::atomic<int> a_{0};",
                       "std::function<void(int, int)> a_;", "int a_ ABSL_GUARDED_BY(mutex_) = 0;",
                       "struct { int x; int y; } a_;", "Part a_{[this] { F(); }, 1'000};",
                       "void F(Options o = {}) { G(); }\n int a_;", "alignas(64) int a_;",
                       "A() : a_{1}, b_(2) {}\n int a_;"):
            self.assertEqual(fields(member), 1, member)
        self.assertEqual(fields("int a_, b_;"), 2)

    def test_other_members_do_not_count(self):
        for member in ("void F(int a, Options o = {}) const;", "int F() { int a; return a; }",
                       "using T = int;", "static constexpr int kA = 1;", "struct In { int a; };",
                       "bool operator==(const A&) const = default;", "// int a_;", "class In;",
                       "enum class E : int { kA, kB };", "A(const A&) = delete;"):
            self.assertEqual(fields(member), 0, member)

    def test_too_many_fields(self):
        def violations(path, count):
            members = "".join(f"int f{number};" for number in range(count))
            return list(structure.class_violations({path: f"struct A {{{members}}};"}))

        self.assertEqual(violations("kv/a.h", 30), [])
        self.assertEqual(violations("kv/a.h", 31), ["kv/a.h: A has 31 fields; at most 30"])
        self.assertEqual(violations("raft/core/a.h", 31), [])

    def test_two_classes_with_one_name(self):
        files = {"kv/a.h": "namespace flotilla {\nclass A {};\n}",
                 "kv/b.h": "namespace flotilla::kv {\nclass A {};\n}",
                 "kv/c.h": "namespace flotilla {\n\nclass A;\n}"}
        self.assertEqual(list(structure.class_violations(files)), [])
        files["kv/d.h"] = "namespace flotilla {\nclass A final : public B {};\n}"
        self.assertEqual(list(structure.class_violations(files)),
                         ["kv/d.h: flotilla::A is also defined in kv/a.h"])

    def test_too_many_source_files(self):
        files = {"kv/a.cc": "A::A() {}\n", "kv/b.cc": "std::vector<int> A::F() const {}\n",
                 "kv/c.cc": "void G() {\n  A::F();\n}\n"}
        self.assertEqual(list(structure.class_violations(files)), [])
        files["kv/d.cc"] = "Task<Status>\nA::H(int a) {}\n"
        self.assertEqual(list(structure.class_violations(files)),
                         ["kv/a.cc: A is spread over 3 source files; at most 2"])


if __name__ == "__main__":
    unittest.main()
