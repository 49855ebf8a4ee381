#!/usr/bin/env python3
"""The key browser, with authentication off.

usage: keys_test.py BIN_DIRECTORY [TEST...]
"""

import unittest

import harness
import scenes
from browser import BrowserTest, card
from selenium.webdriver import Keys


class KeyBrowser(BrowserTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = scenes.zoned_cluster(cls.addClassCleanup, 1, "--console-values", "true")

    def put_all(self, pairs):
        harness.run(*self.cluster.shell(),
                    input="".join(f"put {key} {value}\n" for key, value in pairs))

    def wait_keys(self, keys):
        self.browser.wait(f"the keys {keys[:10]}",
                          lambda: [row[0] for row in self.browser.rows("Keys")] == keys)

    def search(self, prefix, expected):
        self.browser.open(self.cluster.nodes[0], "keys?prefix=none")
        self.browser.wait_text(card("Keys"), "No keys found")
        self.browser.press("/", prefix, Keys.ENTER)
        self.wait_keys(expected)

    def open_first_key(self):
        self.browser.tab_to("td a")
        self.browser.press(Keys.ENTER)
        self.browser.wait_text(".version")

    def test_markup_is_shown_as_text(self):
        key, value = '<img src=x onerror="alert(1)">&amp;#?', "</pre><script>alert(2)</script>"
        self.cluster.kvctl("put", key, value)
        self.search("<img", [key])
        self.open_first_key()
        self.assertEqual(self.browser.rows("Keys")[0][:2], [key, value])
        self.assertEqual(self.browser.texts(".history :is(h3, pre)"), [key, value])
        self.assertEqual(self.browser.texts("main :is(img, script)"), [])

    def test_binary_and_invisible_characters_are_escaped(self):
        key = b"\x00\xff\n\\x41\xed\xa0\x80" + "é\u202e\ufeff船 ".encode()
        shown = r"\x00\xff\x0a\\x41\xed\xa0\x80é\xe2\x80\xae\xef\xbb\xbf船\x20"
        self.cluster.kvctl("--hex", "put", key.hex(), b"a\n\x1b".hex())
        self.search(r"\x00\xff", [shown])
        self.open_first_key()
        self.assertEqual(self.browser.texts(".history :is(h3, pre)"), [shown, "a\n\\x1b"])
        self.browser.click("Hex")
        self.browser.wait_text("pre", "61 0a 1b")

    def test_keys_come_in_pages(self):
        keys = [f"page/{number:03}" for number in range(105)]
        self.cluster.kvctl("txn", "-c", "".join(f"put {key} v; " for key in keys) + "commit")
        self.search("page/", keys[:100])
        self.browser.click("Next")
        self.wait_keys(keys[100:])
        self.browser.click("Previous")
        self.wait_keys(keys[:100])

    def test_a_deleted_key_has_a_history(self):
        self.cluster.kvctl("put", "gone", "1")
        self.cluster.kvctl("delete", "gone")
        self.browser.open(self.cluster.nodes[0], "keys?prefix=gone")
        self.browser.wait_text(card("Keys"), "No keys found")
        self.browser.tab_to(".toolbar a")
        self.browser.press(Keys.ENTER)
        self.browser.wait_text(".version")
        self.assertEqual(self.browser.texts(".version .badge"), ["deleted", "put"])

    def test_history_has_old_values_and_deletions(self):
        browser = self.browser
        self.put_all(("color", number) for number in range(20))
        self.cluster.kvctl("delete", "color")
        self.cluster.kvctl("put", "color", "x" * 20_000)
        self.search("color", ["color"])
        self.open_first_key()
        self.assertEqual(browser.texts(".version .badge")[:3], ["put", "deleted", "put"])
        browser.wait_text(".version", "the first 16 KiB are shown")
        browser.click("Older")
        browser.wait("the oldest values", lambda: browser.texts("pre") == ["1", "0"])
        browser.press(Keys.ESCAPE)
        browser.wait_text("td a:focus", "color")

    def test_values_are_hidden_without_the_flag(self):
        cluster = scenes.zoned_cluster(self.addCleanup, 1)
        cluster.kvctl("put", "pin", "top-secret")
        self.browser.open(cluster.nodes[0], "keys")
        self.wait_keys(["pin"])
        self.open_first_key()
        self.browser.wait_text(".banner", "--console-values")
        self.assertNotIn("top-secret", self.browser.driver.page_source)


if __name__ == "__main__":
    harness.start()
    unittest.main()
