#!/usr/bin/env python3
"""Logins and roles in the console, over TLS.

usage: access_test.py BIN_DIRECTORY [TEST...]
"""

import unittest

import auth_rig
import harness
from browser import PAGES, BrowserTest, card
from selenium.webdriver import Keys

PASSWORD = "grüne:Äpfel und Birnen"


class Access(BrowserTest):
    expected_errors = "status of 40[13]"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.cluster = cluster = auth_rig.start_cluster(cls.addClassCleanup, 1)
        cluster.kvctl("put", "app/color", "blue")
        cluster.kvctl("put", "payroll/ada", "top-secret")
        cluster.kvctl("shard", "split", str(harness.GROUP), "--at", "payroll/")
        cluster.add_user("reader", (auth_rig.READ, "default", b"app/"), password=PASSWORD)
        for name in ("operator", "leaver"):
            cluster.add_user(name, roles=["monitor"], password=PASSWORD)
        cluster.enable()

    def log_in(self, user, password=PASSWORD):
        self.browser.open(self.cluster.nodes[0], scheme="https")
        self.browser.wait_text("input[name=user]:focus")
        self.browser.press(user, Keys.TAB, password, Keys.ENTER)

    def test_a_login_needs_the_password_and_lasts_until_the_logout(self):
        browser = self.browser
        self.log_in("operator", "not the password")
        browser.wait_text("form [role=alert]")
        browser.press(PASSWORD, Keys.ENTER)
        browser.wait_page("overview")
        browser.driver.refresh()
        browser.wait_text(".sidebar", "User operator")
        self.assertEqual(browser.driver.get_cookies(), [])
        browser.click("Log out")
        browser.wait_text("h1", "Log in")
        self.assertEqual(browser.run("return sessionStorage.length"), 0)

    def test_a_reader_sees_only_its_keys(self):
        browser = self.browser
        self.log_in("reader")
        browser.wait_page("keys")
        self.assertEqual(browser.texts("nav span"), ["Keys"])
        self.assertEqual([row[:2] for row in browser.rows("Keys")], [["app/color", "blue"]])
        browser.go("keys?key=payroll/ada")
        browser.wait_text(f"{card('History')} [role=alert]")
        self.assertNotIn("top-secret", browser.driver.page_source)

    def test_a_monitor_sees_the_cluster_but_no_keys(self):
        self.log_in("operator")
        for page in PAGES:
            self.browser.go(page)
            self.assertNotIn("payroll", self.browser.driver.page_source)
        self.browser.go("keys")
        self.browser.wait_text("main", "You may not read any keys")

    def test_an_open_console_follows_changes_of_its_user(self):
        self.log_in("leaver")
        self.browser.wait_page("overview")
        self.cluster.change("AlterUser", name="leaver", remove_roles=["monitor"])
        self.browser.wait_page("keys")
        self.cluster.change("DeleteUser", name="leaver")
        self.browser.driver.refresh()
        self.browser.wait_text("h1", "Log in")


if __name__ == "__main__":
    harness.start()
    unittest.main()
