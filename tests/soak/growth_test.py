#!/usr/bin/env python3
"""The soak test's judgment of growth."""

import unittest
import xml.etree.ElementTree

import growth


def figure_of(value_at):
    figure = growth.Figure("memory", ratio=1.1, slack=16)
    for minute in range(1, 91):
        figure.add("n1", minute, value_at(minute))
    return figure


class Growth(unittest.TestCase):
    def test_a_leak_of_two_a_minute_is_found(self):
        self.assertTrue(figure_of(lambda minute: 300 + 2 * minute).grows("n1"))

    def test_warming_up_and_spikes_are_no_leak(self):
        self.assertFalse(figure_of(lambda minute: min(minute, 25) * 20).grows("n1"))
        self.assertFalse(figure_of(lambda minute: 900 if minute > 85 else 300).grows("n1"))

    def test_the_plot_has_every_sample(self):
        plot = xml.etree.ElementTree.fromstring(growth.draw([figure_of(float)] * 2))
        self.assertEqual([len(line.get("points").split()) for line in plot.findall("{*}polyline")],
                         [90, 90])


if __name__ == "__main__":
    unittest.main()
