"""The runner of the long checks records passes by commit, resumes, and keeps to its budget."""

import contextlib
import io
import time
import unittest

import release_check
from new_files import git
from release_check import FAILED, INCOMPLETE, Check
from scratch import ScratchTest


class Runner(ScratchTest):
    def setUp(self):
        super().setUp()
        git(self.root, "init", "-q")
        self.write("tests/README.md", "")
        self.commit(".gitignore", "build/\n")

    def commit(self, name, text):
        self.write(name, text)
        git(self.root, "add", ".")
        git(self.root, "-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "-qm",
            name)

    def run_checks(self, budget=None, again=False, **scripts):
        """Returns the exit status, and the names of the checks that were started."""
        started = self.write("build/started", "")
        checks = [Check(name, ("sh", "-c", f"echo {name} >> {started}; {script}"))
                  for name, script in scripts.items()]
        with contextlib.redirect_stdout(io.StringIO()) as output:
            status = release_check.report(
                self.root, checks, release_check.run_checks(self.root, checks, budget, again))
        self.output = output.getvalue()
        return status, started.read_text().split()

    def test_it_goes_on_after_a_failure_and_resumes_with_what_is_left(self):
        self.assertEqual(self.run_checks(a="echo broken; false", b="true"), (FAILED, ["a", "b"]))
        self.assertIn("broken", self.output)
        self.assertEqual(self.run_checks(a="true", b="true"), (0, ["a"]))
        self.assertIn(git(self.root, "rev-parse", "--short=10", "HEAD").strip(), self.output)

    def test_only_a_change_of_the_code_makes_checks_and_seeds_new(self):
        self.run_checks(a="true")
        seeds = release_check.all_checks(self.root)
        self.commit("README.md", "text")
        self.commit("page.md.in", "text")
        self.assertEqual(self.run_checks(a="true"), (0, []))
        self.assertEqual(release_check.all_checks(self.root), seeds)
        self.commit("a.cc", "")
        self.assertEqual(self.run_checks(a="true"), (0, ["a"]))
        self.assertNotEqual(release_check.all_checks(self.root), seeds)

    def test_a_change_voids_the_checks_that_read_the_file(self):
        watched = {"seeds-1", "soak", "fuzz"}
        for name, kept in (("tests/cluster/a_test.py", {"seeds-1"}),
                           ("scripts/etcd.sh", {"seeds-1"}),
                           ("client/python/a.py", {"seeds-1"}),
                           ("client/a.cc", set()),
                           ("tests/sim/loads/a.cc", {"soak"}),
                           ("tests/fuzz/a.cc", {"seeds-1", "soak"}),
                           ("tests/sim/checks/list_check.cc", set()),
                           ("kv/a.cc", set())):
            record = release_check.Record(self.root)
            for one in watched:
                record.add(one, git(self.root, "rev-parse", "HEAD").strip(), 1)
            self.commit(name, "")
            self.assertEqual({check.name for check in release_check.all_checks(self.root)
                              if record.is_current(check)}, kept, name)

    def test_the_budget_ends_a_check_with_its_children(self):
        began = time.monotonic()
        self.assertEqual(self.run_checks(1, a="true", b="sleep 100", c="true"),
                         (INCOMPLETE, ["a", "b"]))
        self.assertLess(time.monotonic() - began, 20)
        self.assertEqual(self.run_checks(a="true", b="true", c="true"), (0, ["b", "c"]))

    def test_a_check_that_was_slow_last_time_runs_last(self):
        release_check.Record(self.root).add("a", "0" * 10, 3600)
        self.assertEqual(self.run_checks(60, a="true", b="true"), (0, ["b", "a"]))

    def test_a_failure_withdraws_a_pass_on_the_same_code(self):
        self.run_checks(a="true")
        self.assertEqual(self.run_checks(again=True, a="false"), (FAILED, ["a"]))
        self.assertEqual(self.run_checks(a="true"), (0, ["a"]))

    def test_two_runs_in_one_checkout_keep_each_other_s_passes(self):
        first, second = release_check.Record(self.root), release_check.Record(self.root)
        first.add("a", "0" * 10, 1)
        second.add("b", "0" * 10, 1)
        self.assertEqual(set(release_check.Record(self.root).passes), {"a", "b"})

    def test_a_pass_on_code_that_changed_meanwhile_is_not_recorded(self):
        self.assertEqual(self.run_checks(a="touch a.cc")[0], INCOMPLETE)
        self.assertEqual(release_check.Record(self.root).passes, {})


if __name__ == "__main__":
    unittest.main()
