#!/usr/bin/env python3
"""The Grafana dashboard names only metrics and labels that a real node serves.

usage: ops_grafana_test.py BIN_DIRECTORY [TEST...]
"""

import collections
import itertools
import json
import re
import unittest

import harness

harness.start()

DASHBOARD = json.loads(
    (harness.REPOSITORY / "deploy/prometheus/grafana-dashboard.json").read_text())
CHARTS = [panel for panel in DASHBOARD["panels"] if panel["type"] != "row"]
TARGETS = [target for panel in CHARTS for target in panel["targets"]]
VARIABLES = DASHBOARD["templating"]["list"]
GRID_COLUMNS = 24

SCRAPE_LABELS = {"job", "instance"}  # Prometheus adds them.
KEYWORDS = {"and", "bool", "or", "unless"}
LABEL = re.compile(r'(\w+)(?:=~|!~|!=|=)"([^"]*)"')
GROUPING = re.compile(r" by \(([^)]*)\)")


def parse_metrics(page):
    """Maps the name of each series to the (label, value) pairs that occur with it."""
    served = collections.defaultdict(set)
    for name, labels in re.findall(r"^(\w+)(\{.*\})? ", page, re.M):
        served[name].update(LABEL.findall(labels))
    return dict(served)


def selectors(query):
    """The metric and the label matchers of each selector in a PromQL query."""
    bare = re.sub(r"\[.*?\]", "", GROUPING.sub("", query))
    found = re.findall(r"\b([a-zA-Z_]\w*)\b(?! ?\()(\{.*?\})?", bare)
    return [(name, dict(LABEL.findall(labels))) for name, labels in found if name not in KEYWORDS]


class Queries(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        node, = harness.start_cluster(cls.addClassCleanup, 1).nodes
        cls.served = parse_metrics(harness.fetch(f"http://{node.http}/metrics", timeout=10)[1])

    def unknown_names(self, query, legend=""):
        """The metrics, labels and label values of a query that the node does not serve."""
        labels = {*re.findall(r"\w+", " ".join(GROUPING.findall(query))),
                  *re.findall(r"\{\{(\w+)\}\}", legend)}
        unknown = set()
        self.assertTrue(selectors(query), query)
        for name, matchers in selectors(query):
            if name not in self.served:
                unknown.add(name)
                continue
            unknown |= labels - SCRAPE_LABELS - {label for label, _ in self.served[name]}
            unknown |= {f"{label}={value}" for label, value in matchers.items() - self.served[name]
                        if label not in SCRAPE_LABELS}
        return unknown

    def test_the_metrics_and_labels_of_the_panels_exist(self):
        self.assertTrue(TARGETS)
        for target in TARGETS:
            self.assertFalse(self.unknown_names(target["expr"], target.get("legendFormat", "")),
                             target["expr"])

    def test_the_metrics_and_labels_of_the_variables_exist(self):
        for variable in VARIABLES:
            if variable["type"] == "query":
                query, label = re.fullmatch(r"label_values\((.*), (\w+)\)",
                                            variable["query"]).groups()
                self.assertFalse(self.unknown_names(query, "{{" + label + "}}"))

    def test_the_check_finds_mistakes(self):
        query = 'sum by (verb) (rate(flotilla_requests_total{result="bad"}[1m])) / flotila_peers'
        self.assertEqual(self.unknown_names(query, "{{zone}}"),
                         {"verb", "result=bad", "flotila_peers", "zone"})


class Layout(unittest.TestCase):
    def test_every_panel_follows_the_variables(self):
        self.assertEqual({one["name"] for one in VARIABLES}, {"datasource", *SCRAPE_LABELS})
        self.assertEqual({panel["datasource"]["uid"] for panel in CHARTS}, {"${datasource}"})
        for target in TARGETS:
            for name, matchers in selectors(target["expr"]):
                for label in SCRAPE_LABELS:
                    self.assertEqual(matchers.get(label), f"${label}", name)

    def test_the_panels_fill_the_grid_without_overlap(self):
        panels = DASHBOARD["panels"]
        self.assertEqual(len({panel["id"] for panel in panels}), len(panels))
        cells = []
        for place in (panel["gridPos"] for panel in panels):
            cells += itertools.product(range(place["y"], place["y"] + place["h"]),
                                       range(place["x"], place["x"] + place["w"]))
        for index, cell in enumerate(sorted(cells)):
            self.assertEqual(cell, divmod(index, GRID_COLUMNS))


if __name__ == "__main__":
    unittest.main()
