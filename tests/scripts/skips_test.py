"""Skips are named, and an unexpected one fails the run."""

import subprocess
import sys
import unittest

import skips
from new_files import ROOT
from scratch import ScratchTest

PYTHON_TESTS = """import unittest
class Case(unittest.TestCase):
    def test_first(self):
        pass
    def test_runs(self):
        pass
    @unittest.skip("takes long: ./dev cluster-test runs it")
    def test_slow(self):
        "It has a description."
    def test_other(self):
        self.skipTest("nobody's reason")
unittest.main()
"""
GTEST_OUTPUT = """[ RUN      ] Store/Contract.Lists/1
a_test.cc:7: Skipped
needs SeaweedFS
[  SKIPPED ] Store/Contract.Lists/1 (0 ms)
[  SKIPPED ] 1 test, listed below:
[  SKIPPED ] Store/Contract.Lists/1, where GetParam() = "s3"
"""


class Skips(ScratchTest):
    def run_skips(self, *options):
        done = subprocess.run([sys.executable, ROOT / "scripts/skips.py", self.root, *options],
                              text=True, stdout=subprocess.PIPE)
        return done.returncode, done.stdout

    def run_under_ctest(self, *options):
        script = self.write("a_test.py", PYTHON_TESTS)
        self.write("CTestTestfile.cmake",
                   f"add_test(a {sys.executable} {script} {' '.join(options)})")
        subprocess.run(["ctest", "--output-junit", self.root / "a.xml"], cwd=self.root, check=True,
                       stdout=subprocess.DEVNULL)
        return self.run_skips()

    def test_an_unlisted_reason_fails_although_ctest_passes(self):
        status, output = self.run_under_ctest("-v")
        self.assertEqual(status, 1)
        self.assertIn("UNEXPECTED skip: a: Case.test_other: nobody's reason\n", output)
        self.assertIn("skipped: a: Case.test_slow: takes long", output)
        self.assertIn("2 skipped, 1 of them unexpected", output)

    def test_a_listed_reason_passes(self):
        self.assertEqual(self.run_under_ctest("-v", "Case.test_slow")[0], 0)

    def test_a_skip_without_a_name_fails(self):
        status, output = self.run_under_ctest("Case.test_slow")
        self.assertEqual(status, 1)
        self.assertIn("does not name", output)

    def test_googletest(self):
        self.assertEqual(skips.skips_in_output("a", GTEST_OUTPUT),
                         [skips.Skip("a: Store/Contract.Lists/1", "needs SeaweedFS")])
        self.assertEqual(len(skips.skips_in_output("a", "  YOU HAVE 2 DISABLED TESTS\n")), 2)

    def test_ci_does_not_accept_a_machine_without_sanitizers(self):
        self.write("stages", "ASan\tthis machine does not run programs with -fsanitize=address\n")
        self.assertEqual(self.run_skips()[0], 0)
        self.assertEqual(self.run_skips("--strict")[0], 1)


if __name__ == "__main__":
    unittest.main()
