"""Plants a finding for each lint tool in a small project, and expects that tool to fail."""

import contextlib
import io
import json
import os
import shutil
import unittest
from unittest import mock

import lint
import tidy
from scratch import ScratchTest

GOOD_HEADER = "#pragma once\n\nstruct GoodName {};\n"
BAD_HEADER = "#pragma once\n\nstruct bad_name {};\n"
UNTYPED = "def twice(number):\n    return 2 * number\n"


class Lint(ScratchTest):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, DEV_CACHE=str(self.root.parent)))
        for name in (".clang-format", ".clang-tidy", ".flake8"):
            shutil.copy(lint.ROOT / name, self.root)
        self.write("build/build.ninja", "build build.ninja: phony\n")
        self.write("build/compile_commands.json", json.dumps([
            {"file": str(self.root / name),
             "command": f"g++ -I{self.root} -std=c++23 -o kv.dir/batch.o -c {name}"}
            for name in (tidy.MODEL_SOURCE, "kv/a.cc", "kv/b.cc")]))

    def failures(self, files):
        """Writes and lints `files`. Keeps clang-tidy's findings in self.output."""
        for name, text in files.items():
            self.write(name, text)
        with contextlib.redirect_stdout(io.StringIO()) as output:
            failed = lint.lint(self.root, self.root / "build", list(files))
        self.output = output.getvalue()
        return failed

    def test_clean_files_pass(self):
        self.assertEqual(self.failures({
            "kv/a.h": GOOD_HEADER, "kv/a.cc": '#include "kv/a.h"\n', "kv/b.cc": "int b;\n",
            "a.go": "package a\n", "a.js": "console.log(1);\n",
            "tool.py": "NUMBER = 1\n", "run": '#!/bin/sh\necho "$1"\n'}), [])

    def test_every_failing_tool_is_reported(self):
        self.assertEqual(self.failures({
            "kv/a.cc": "struct  bad_name {};\n", "tests/a.py": "import os\n", "tool.py": UNTYPED,
            "tests/run.sh": "#!/bin/sh\necho $1\n", "a.go": "package  a\n", "a.js": "let a;\n"}),
            ["clang-format", "flake8", "mypy", "shellcheck", "gofmt", "oxlint", "clang-tidy"])

    def test_the_console_is_checked_for_markup_format_and_types(self):
        shutil.copytree(lint.ROOT / lint.CONSOLE, self.root / lint.CONSOLE,
                        ignore=shutil.ignore_patterns("src", "node_modules"))
        self.write(f"{lint.CONSOLE}/src/a.tsx",
                   "export const  a = <p dangerouslySetInnerHTML={{ __html: 1 }} />;\n")
        self.assertEqual(lint.lint(self.root, self.root / "build", [lint.CONSOLE]),
                         ["oxlint", "prettier", "tsc"])

    def test_a_guarded_field_needs_its_lock(self):
        text = ('struct [[clang::capability("mutex")]] Lock {};\nLock lock;\n'
                'int count __attribute__((guarded_by(lock)));\nvoid Add() { ++count; }\n')
        self.assertEqual(self.failures({"kv/a.cc": text}), ["clang-tidy"])
        self.assertIn("thread-safety", self.output)

    def test_tests_need_no_type_annotations(self):
        self.assertEqual(self.failures({"tests/a.py": UNTYPED}), [])

    def test_a_header_is_reported_only_if_it_is_selected(self):
        self.write("kv/a.h", BAD_HEADER)
        source = {"kv/a.cc": '#include "kv/a.h"\n'}
        self.assertEqual(self.failures(source), [])
        self.assertEqual(self.failures({**source, "kv/a.h": BAD_HEADER}), ["clang-tidy"])

    def test_a_header_that_no_selected_source_includes_is_checked(self):
        self.assertEqual(self.failures({"kv/a.h": BAD_HEADER}), ["clang-tidy"])
        self.assertIn("kv/a.h:3:8", self.output)

    def test_a_finding_in_a_batch_names_its_own_file_and_line(self):
        unused_alias = "namespace inner {}\nnamespace unused = inner;\n"
        self.assertEqual(self.failures({"kv/a.cc": "int a;\n", "kv/b.cc": unused_alias}),
                         ["clang-tidy"])
        self.assertIn("kv/b.cc:2:11", self.output)

    def test_sources_that_conflict_only_in_a_batch_pass(self):
        text = "static int twin;\n"
        self.assertEqual(self.failures({"kv/a.cc": text, "kv/b.cc": text}), [])

    def test_programs_share_a_batch(self):
        text = "int main() {}\n"
        with contextlib.redirect_stderr(io.StringIO()) as notes:
            self.assertEqual(self.failures({"kv/a.cc": text, "kv/b.cc": text}), [])
        self.assertEqual(notes.getvalue(), "")

    def test_a_finding_is_reported_although_its_batch_does_not_compile(self):
        text = "static int twin;\n"
        self.assertEqual(self.failures({"kv/a.cc": text, "kv/b.cc": text + "struct bad {};\n"}),
                         ["clang-tidy"])
        self.assertIn("kv/b.cc:2:8", self.output)
        self.assertNotIn("twin", self.output)

    def test_a_source_that_passed_is_checked_again_when_its_header_changes(self):
        source = {"kv/a.cc": '#include "kv/a.h"\n'}
        self.assertEqual(self.failures({**source, "kv/a.h": GOOD_HEADER}), [])
        self.assertEqual(self.failures({**source, "kv/a.h": BAD_HEADER}), ["clang-tidy"])


if __name__ == "__main__":
    unittest.main()
