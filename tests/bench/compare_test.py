"""compare.py on two clusters of one build.

usage: compare_test.py BIN_DIRECTORY
"""

import pathlib
import sys
import unittest

import harness


class Compare(unittest.TestCase):
    def test_it_succeeds_and_prints_a_ratio(self):
        programs = harness.program("")
        output = harness.run(
            sys.executable, pathlib.Path(__file__).with_name("compare.py"), programs, programs,
            "--rounds", "1", "--apis", "batch", "--ops", "put", "--outstanding", "16",
            "--seconds", "0.5", "--warm-up", "0", "--keys", "2000", timeout=120)
        self.assertRegex(output, r"put \| batch \| 16 \| \d")


if __name__ == "__main__":
    harness.start()
    unittest.main()
