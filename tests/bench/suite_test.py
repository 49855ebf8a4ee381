#!/usr/bin/python3
"""The table and the picture of `./dev bench suite`."""

import contextlib
import io
import unittest
import xml.etree.ElementTree

import curve
import page
from kube import largest
from page_tables import LOSSES, SETUP, TABLES, Source
from suite import parse_settings
from suite_parts import ALL_PARTS
from suite_run import Row, Table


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


class Page(unittest.TestCase):
    def test_a_case_that_etcd_wins_is_shown_once_even_if_it_is_not_selected(self):
        rows = [Row("puts/s", "9", "etcd", "3", (3,)), Row("gets/s", "1", "etcd", "2", (0.5,)),
                Row("CPU per put at 3,000/s", "1", "etcd", "2", (0.5,)),
                Row("p99, ms", "4", "etcd", "2", (0.9, 2, 3))]
        tables = page.make_tables({"keys": {Source("basics", "/s"): rows}})
        self.assertEqual(tables["keys"].splitlines()[2:], [
            "| puts/s | 9 | 3 | 3.00 (3.00 to 3.00) |",
            "| CPU per put at 3,000/s | 1 | 2 | 0.50 (0.50 to 0.50) |"])
        self.assertEqual(tables[LOSSES].splitlines()[2:], [
            "| gets/s | 1 | 2 | 0.50 (0.50 to 0.50) |",
            "| p99, ms | 4 | 2 | 2.00 (0.90 to 3.00) |"])

    def test_a_reference_that_is_flotilla_gives_no_second_figure(self):
        self.assertIn("| 5 | one shard | 0.50",
                      page.render([Row("puts/s", "5", "one shard", "10", (0.5,))]))

    def test_a_pattern_without_rows_is_an_error(self):
        self.assertRaises(ValueError, page.make_tables,
                          {"keys": {Source("basics", "renamed"): [Row("puts/s", "1")]}})

    def test_the_pages_have_a_place_for_every_table_and_keep_their_text(self):
        text = "".join(one.read_text() for one in page.PAGES.values())
        self.assertEqual(set(page.BLOCK.findall(text)), {*TABLES, LOSSES, SETUP})
        filled = page.fill(text, dict.fromkeys((*TABLES, LOSSES, SETUP), "\\1 new"))
        self.assertEqual(page.BLOCK.sub("", filled), page.BLOCK.sub("", text))
        self.assertLessEqual({one.part for table in TABLES.values() for one in table},
                             set(ALL_PARTS))


if __name__ == "__main__":
    unittest.main()
