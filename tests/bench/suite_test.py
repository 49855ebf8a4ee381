#!/usr/bin/python3
"""The table and the picture of `./dev bench suite`."""

import contextlib
import io
import unittest
import xml.etree.ElementTree

import curve
from kube import largest
from suite import parse_settings
from suite_run import Table


class Reports(unittest.TestCase):
    def test_a_ratio_is_the_median_of_the_ratios_of_the_rounds(self):
        table = Table()
        with contextlib.redirect_stdout(io.StringIO()):
            for ours, theirs in ((12_345, 10_000), (3000, 1000), (500, 2000)):
                table.add("puts/s", ours, "etcd", theirs, "2")
            table.add("memory", 12.34)
        self.assertEqual(table.markdown().splitlines()[2:],
                         ["| puts/s | 3,000 | etcd: 2,000 | 1.23 (0.25 to 3.00) | 2 |",
                          "| memory | 12.3 |  |  |  |"])

    def test_a_missed_bound_is_in_the_table_and_is_named(self):
        table = Table()
        with contextlib.redirect_stdout(io.StringIO()):
            table.note("pause", "7 s", "5 s", kept=False)
        self.assertEqual(table.markdown().splitlines()[2:], ["| pause | 7 s |  |  | 5 s |"])
        self.assertEqual(table.missed, ["pause"])

    def test_settings_are_checked_against_the_chosen_parts(self):
        self.assertEqual(parse_settings(["shards=4"], ["groups", "disk"]), {"shards": 4})
        for wrong in ("shards=many", "gib=1"):
            self.assertRaises(ValueError, parse_settings, [wrong], ["groups"])

    def test_the_search_doubles_and_then_bisects(self):
        for bound, found in (2600, 2500), (300, 250), (0, 0), (10**6, 16_000):
            self.assertEqual(largest(lambda nodes: nodes <= bound, 1000, 5), found)

    def test_the_picture_has_two_lines_for_each_system(self):
        picture = xml.etree.ElementTree.fromstring(
            curve.draw({"a": [(500, 900, 2000), (1000, 950, 40_000)], "b": [(500, 1000, 3000)]}))
        lines = [line.get("points").split() for line in picture.findall("{*}polyline")]
        self.assertEqual([len(points) for points in lines], [2, 2, 1, 1])
        heights = [float(point.split(",")[1]) for points in lines for point in points]
        self.assertEqual(min(heights), heights[1])
        self.assertTrue(all(0 < height < curve.HEIGHT for height in heights))


if __name__ == "__main__":
    unittest.main()
