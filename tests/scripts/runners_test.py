"""Tests that the runners of stages and of simulator seeds never hide a failure."""

import os
import subprocess
import sys
import unittest

from new_files import ROOT
from scratch import ScratchTest

# Seed 3 fails, seed 4 is killed, seed 6 hangs, and seed 8 never stops computing.
SIMULATOR = """#!/bin/sh
[ "$1" = --seed ] || { echo "unknown option $1"; exit 109; }
[ "$2" != 4 ] || kill -KILL $$
[ "$2" != 6 ] || exec sleep 100
[ "$2" != 8 ] || while :; do :; done
echo "seed $2: done"
echo "$2 leaders, 10 snapshots"
echo "4 events of watches"
echo "60 virtual seconds, 20 per second of CPU"
[ "$2" != 3 ] || { echo "0 passed, 1 failed"; exit 1; }
echo "1 passed, 0 failed"
"""
# Needs 0.4 s of CPU time, and gets about a tenth of a busy core.
STARVED_SIMULATOR = f"""#!{sys.executable} -S
import os, time
os.nice(10)
while time.process_time() < 0.4:
    pass
print("1 leaders, 10 snapshots\\n60 virtual seconds, 20 per second of CPU\\n1 passed, 0 failed")
"""


def run(*command):
    result = subprocess.run(command, cwd=ROOT, text=True, stdout=subprocess.PIPE, timeout=60)
    return result.returncode, result.stdout


class Stages(unittest.TestCase):
    def stages(self, script):
        return run("bash", "-c", f"set -euo pipefail; source scripts/stages.sh; {script}")

    def test_passing_stages_are_listed_with_their_times(self):
        status, output = self.stages("required_stage a true; stage b true; finish_stages")
        self.assertEqual(status, 0)
        times = r" +0:\d\d +0:\d\d"
        self.assertRegex(output, rf"\na{times}  ok\nb{times}  ok\ntotal{times}  ok\n$")

    def test_cpu_time_is_counted_for_the_stage_that_used_it(self):
        busy = "python3 -c 'import time\nwhile time.process_time() < 1.1: pass'"
        _, output = self.stages(f"stage a {busy}; stage b true; finish_stages")
        self.assertRegex(output, r"\na +\S+ +0:01  ok\nb +\S+ +0:00  ok\ntotal +\S+ +0:01  ok\n$")

    def test_a_stage_stops_at_its_first_error_and_the_next_stages_run(self):
        status, output = self.stages("f() { false; echo unreachable; }; stage a f; "
                                     "required_stage b true; stage c true; finish_stages")
        self.assertEqual(status, 1)
        self.assertNotIn("unreachable", output)
        self.assertRegex(output, r"\na .* FAILED\nb .* ok\nc .* ok\ntotal .* FAILED\n$")

    def test_a_background_stage_shows_its_output_and_fails_the_run(self):
        status, output = self.stages("f() { echo said; false; echo unreachable; }; stage a true; "
                                     "background_stage b f; background_stage c true; finish_stages")
        self.assertEqual(status, 1)
        self.assertIn("=== b\nsaid\n", output)
        self.assertNotIn("unreachable", output)
        self.assertRegex(output, r"\na .* ok\nb .* FAILED\nc .* ok\ntotal .* FAILED\n$")

    def test_passing_background_stages_pass_the_run(self):
        self.assertEqual(self.stages("background_stage a true; finish_stages")[0], 0)

    def test_nothing_runs_after_a_required_stage_has_failed(self):
        status, output = self.stages("required_stage a false; stage b echo unreachable")
        self.assertEqual(status, 1)
        self.assertNotIn("unreachable", output)


class Seeds(ScratchTest):
    def simulate(self, *options, program=SIMULATOR):
        simulator = self.write("simulator", program)
        simulator.chmod(0o755)
        return run(sys.executable, "scripts/sim.py", simulator, *options)

    def test_counters_are_added_up(self):
        status, output = self.simulate("--seeds", "1..2")
        self.assertEqual(status, 0)
        self.assertRegex(output, r"^seed 1: done\nseed 2: done\n3 leaders, 20 snapshots\n"
                                 r"8 events of watches\n"
                                 r"120 virtual seconds, .*\n2 passed, 0 failed\n$")

    def test_failed_and_crashed_seeds_are_named_and_the_rest_still_run(self):
        status, output = self.simulate("--seeds", "1..5")
        self.assertEqual(status, 1)
        self.assertIn("failed seeds: 3 4\n3 passed, 2 failed\n", output)

    def test_a_seed_that_hangs_fails(self):
        status, output = self.simulate("--seeds", "5..7", "--timeout", "3")
        self.assertEqual(status, 1)
        self.assertIn("seed 6: killed after 3 s", output)
        self.assertIn("failed seeds: 6\n2 passed, 1 failed\n", output)

    def test_a_seed_that_computes_without_end_fails(self):
        status, output = self.simulate("--seeds", "7..8", "--timeout", "3")
        self.assertEqual(status, 1)
        self.assertIn("seed 8: killed after 3 s", output)
        self.assertIn("failed seeds: 8\n1 passed, 1 failed\n", output)

    def test_a_seed_that_waits_for_a_cpu_passes(self):
        cpus = os.sched_getaffinity(0)
        self.addCleanup(os.sched_setaffinity, 0, cpus)
        os.sched_setaffinity(0, [min(cpus)])
        with subprocess.Popen(["timeout", "60", "sh", "-c", "while :; do :; done"]) as competitor:
            try:
                status, output = self.simulate("--seeds", "1..2", "--jobs", "2", "--timeout", "2",
                                               program=STARVED_SIMULATOR)
            finally:
                competitor.terminate()
        self.assertEqual(status, 0, output)

    def test_a_wrong_option_is_reported_once(self):
        self.assertEqual(self.simulate("--seeds", "1..5", "--wrong"),
                         (1, "unknown option --wrong\n"))


if __name__ == "__main__":
    unittest.main()
