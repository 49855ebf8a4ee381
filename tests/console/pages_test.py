#!/usr/bin/env python3
"""The pages that show a cluster's state.

usage: pages_test.py BIN_DIRECTORY [TEST...]
"""

import gzip
import subprocess
import time
import unittest
import urllib.request

import harness
import scenes
from browser import PAGES, BrowserTest, card
from selenium.webdriver import Keys

PAINTED_ROWS = """
    const canvas = document.querySelector(".heat canvas");
    const row = y => canvas.getContext("2d").getImageData(0, y, canvas.width, 1).data;
    return [...Array(canvas.height).keys()].filter(y => row(y).some(byte => byte));"""
SCROLLING = """return [...document.querySelectorAll("html, .placement, .hottest .scroll")]
    .filter(box => box.scrollWidth > box.clientWidth).map(box => box.className);"""


class Pages(BrowserTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = scenes.zoned_cluster(cls.addClassCleanup, 3, "--balance", "false")
        scenes.create_ranges(cls.cluster, "shop", ("g", "n", "t"))

    def setUp(self):
        self.browser.open(self.cluster.nodes[0])
        self.browser.wait_text(".verdict", "1 more node may be lost")

    def restart(self, node):
        self.cluster.start(node)
        self.cluster.wait_ready()
        self.cluster.healthy_status()

    def test_all_assets_are_under_200_kb_compressed(self):
        assets = {url for url in self.browser.requests() if "/api/" not in url}
        self.assertIn(f"{self.browser.origin}/console.js", assets)
        compressed = b""
        for url in assets:
            self.assertTrue(url.startswith(self.browser.origin), url)
            request = urllib.request.Request(url, headers={"Accept-Encoding": "gzip"})
            with urllib.request.urlopen(request, timeout=20) as response:
                compressed += response.read()
        self.assertLess(len(compressed), 200_000)
        self.assertIn(b"/*! preact\nThe MIT License", gzip.decompress(compressed))

    def test_every_page_opens_by_keyboard_in_both_themes(self):
        browser = self.browser

        def wait_theme(theme):
            browser.wait(f"the {theme} theme", lambda: theme == browser.run(
                "return getComputedStyle(document.body).colorScheme"))

        for theme in ("dark", "light"):
            browser.set_system_theme(theme)
            wait_theme(theme)
            for number, page in enumerate(PAGES, 1):
                browser.press(str(number))
                browser.wait_page(page)
                self.assertEqual(browser.texts("[role=alert]"), [])
        browser.press("t")
        browser.driver.refresh()
        browser.wait_page("tenants")
        wait_theme("dark")

    def test_only_wide_tables_scroll_sideways(self):
        browser = self.browser
        self.addCleanup(browser.resize, 1360, 860)
        key = "a/long/key" * 10

        def key_is_hot():
            subprocess.run(self.cluster.shell("--keyspace", "shop"), input=f"put {key} v\n" * 99,
                           text=True, capture_output=True, timeout=60, check=True)
            return key in str(browser.rows("Hottest keys"))

        for width in (400, 1360):
            browser.resize(width, 860)
            for page in PAGES:
                browser.go(page)
                if page == "load":
                    browser.wait("the hot key", key_is_hot)
                self.assertEqual(browser.run(SCROLLING), [], f"{page} at {width} px")

    def test_nodes_are_grouped_by_zone(self):
        self.browser.go("nodes")
        for zone, node in zip("abc", self.cluster.nodes):
            self.browser.wait_text(card(f"Zone {zone}"), node.address)

    def test_the_shard_of_a_key_is_found(self):
        self.browser.go("shards?keyspace=shop")
        self.assertEqual(len(self.browser.rows("Shards")), 4)
        self.browser.press("/", "n", Keys.ENTER)
        self.browser.wait("one shard", lambda: (
            [row[2] for row in self.browser.rows("Shards")] == ["n → t"]))

    def test_the_heat_map_has_the_load_from_before_it_was_opened(self):
        scenes.create_ranges(self.cluster, "burst", ())
        self.cluster.kvctl("--keyspace", "burst", "bench", "--outstanding", "1", "--keys", "10",
                           "--duration", "3s")
        time.sleep(8)  # The console fetches the last three samples of 2 s again.
        self.browser.driver.refresh()
        self.browser.wait_text(".verdict", "1 more node may be lost")
        self.browser.go("load?keyspace=burst")
        self.browser.wait_text(f"{card('Hottest ranges')} tbody", "burst", seconds=10)

    def test_a_hot_range_shows_within_10_s(self):
        browser = self.browser
        self.expected_errors = "willReadFrequently"
        browser.go("load?keyspace=shop")
        scenes.start_writer(self.addCleanup, self.cluster, "shop", "order/")
        browser.wait_text(f"{card('Hottest ranges')} tbody tr:first-child", "n → t", seconds=10)
        self.assertIn(2, browser.run(PAINTED_ROWS))

        browser.tab_to(".cells")
        browser.wait_text("output", "n → t")
        browser.press(Keys.UP)
        browser.wait_text("output", "g → n")
        browser.press(Keys.ENTER)
        browser.wait_page("shards")
        self.assertEqual([row[2] for row in browser.rows("Shards")], ["g → n"])

        browser.go("overview")
        browser.wait("writes in the chart",
                     lambda: browser.texts(f"{card('Requests/s')} b")[1] not in ("0", "–"))
        browser.wait_text(f"{card('Latency')} b", "s")

    def test_a_killed_node_shows_within_10_s(self):
        browser, victim = self.browser, self.cluster.nodes[2]
        self.addCleanup(self.restart, victim)
        victim.end()
        browser.wait("the killed node and a finding", lambda: (
            browser.texts(f"{card('Zone c')} .node.critical")
            and victim.address in "".join(browser.texts(".finding"))
            and "No more nodes may be lost" in browser.texts(".verdict")[0]), seconds=10)
        browser.wait_text(".finding code", "kvctl ")
        browser.go("shards?state=degraded")
        browser.wait_text(card("Shards"), "2 of 3 up")

    def test_data_is_marked_as_old_while_the_serving_node_is_lost(self):
        self.expected_errors = "net::ERR_|status of 503"
        self.cluster.nodes[0].end()
        try:
            self.browser.wait_text("[role=alert]", "The data below is from")
            self.assertEqual(self.browser.texts("[role=status]"), ["No current data"])
        finally:
            self.restart(self.cluster.nodes[0])
        self.browser.wait("fresh data", lambda: not self.browser.texts(".stale, [role=alert]"))

    def test_a_lock_queue_is_drawn(self):
        browser = self.browser
        for _ in range(3):
            scenes.lock(self.addCleanup, self.cluster, "<b>stock</b>")
        browser.go("transactions")
        browser.wait("two waiters", lambda: len(browser.texts(".graph .waiter")) == 2
                     and len(browser.rows("Open transactions")) == 3)
        self.assertEqual(len(browser.texts(".graph .edge")), 2)
        self.assertCountEqual(browser.texts(".graph .id"),
                              [row[0] for row in browser.rows("Open transactions")])
        browser.wait_text(".graph", "wants <b>stock</b>")
        browser.wait_text(card("Contended locks"), "<b>stock</b>")

    def test_jobs_and_backups_are_listed(self):
        self.cluster.kvctl("shard", "split", str(harness.GROUP), "--at", "m")
        self.cluster.kvctl("backup", "create", self.cluster.directory / "nightly",
                           "--keyspace", "default")
        self.browser.go("jobs")
        self.browser.wait("the split", lambda: (
            ["split", "done"] in [row[1:3] for row in self.browser.rows("Finished")]))
        self.browser.go("backups")
        for text in ("nightly", "default", "done", " s ago"):
            self.browser.wait_text(card("Backups"), text)

    def test_a_keyspace_at_its_quota_is_marked(self):
        self.cluster.kvctl("keyspace", "create", "tight", "--quota-bytes", "1KiB")
        self.addCleanup(self.cluster.kvctl, "keyspace", "drop", "tight", "--yes", "--purge")
        self.cluster.kvctl("--keyspace", "tight", "put", "k", "v" * 2047)
        self.browser.go("tenants")
        self.browser.wait_text(card("Tenants"), "has no tenants")
        self.browser.wait("the row", lambda: [["tight", "full", "2 KiB", "1 KiB"]] == [
            row[:4] for row in self.browser.rows("Other keyspaces with a quota")])


if __name__ == "__main__":
    harness.start()
    unittest.main()
