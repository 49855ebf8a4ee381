"""Headless Chromium at the console of a node."""

import json
import os
import re
import shutil
import unittest

from harness import wait_for
from selenium import webdriver
from selenium.webdriver.chrome.service import Service

# The pages in the order of the navigation, with their titles.
PAGES = {"overview": "Overview", "nodes": "Nodes", "shards": "Shards", "load": "Heat map",
         "transactions": "Transactions", "jobs": "Jobs", "backups": "Backups", "keys": "Keys",
         "tenants": "Tenants"}

FLAGS = ("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
         "--disable-background-networking", "--disable-component-update", "--no-proxy-server",
         "--disable-dev-shm-usage", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1")


def installed(program):
    path = shutil.which(program)
    if not path:
        raise AssertionError(f"{program} is not on the PATH; `./dev setup` installs it")
    return path


def card(title):
    """The selector of the card with this title."""
    return f'section[aria-label="{title}"]'


class Browser:
    def __init__(self, add_cleanup, record=True):
        """`record` keeps the requests for `requests`, which costs CPU time."""
        options = webdriver.ChromeOptions()
        options.binary_location = installed("chromium")
        for flag in (*FLAGS, *(["--no-sandbox"] if os.geteuid() == 0 else [])):
            options.add_argument(flag)
        # Each test cluster has its own certificate authority.
        options.accept_insecure_certs = True
        options.ignore_local_proxy_environment_variables()
        if record:
            options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
        self.driver = webdriver.Chrome(service=Service(installed("chromedriver")), options=options)
        add_cleanup(self.driver.quit)
        self.run = self.driver.execute_script
        self.origin = None
        self.resize(1360, 860)

    def resize(self, width, height):
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {
            "width": width, "height": height, "deviceScaleFactor": 1, "mobile": False})

    def set_system_theme(self, theme):
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {
            "features": [{"name": "prefers-color-scheme", "value": theme}]})

    def open(self, node, route="", scheme="http"):
        self.origin = f"{scheme}://{node.http}"
        self.driver.get(f"{self.origin}/#/{route}")

    def go(self, route):
        self.run("location.hash = arguments[0]", f"#/{route}")
        self.wait_page(route.partition("?")[0])

    def wait_page(self, page):
        self.wait_text("h1", PAGES[page])
        self.wait("the page to load", lambda: not self.texts(".loading"))

    def texts(self, selector):
        return self.run("return [...document.querySelectorAll(arguments[0])]"
                        ".map(element => element.textContent)", selector)

    def rows(self, title):
        """The texts of the cells of a card's table."""
        return self.run("return [...document.querySelectorAll(arguments[0])]"
                        ".map(row => [...row.cells].map(cell => cell.textContent))",
                        f"{card(title)} tbody tr")

    def wait(self, what, condition, seconds=30):
        try:
            return wait_for(what, condition, seconds, pause=0.1)
        except AssertionError as error:
            page = self.run("return document.body.innerText")
            raise AssertionError(f"{error}; the page shows:\n{page[:2000]}") from None

    def wait_text(self, selector, text="", seconds=30):
        self.wait(f"{text!r} in {selector}",
                  lambda: any(text in found for found in self.texts(selector)), seconds)

    def press(self, *keys):
        webdriver.ActionChains(self.driver).send_keys(*keys).perform()

    def tab_to(self, selector):
        for _ in range(40):
            self.press(webdriver.Keys.TAB)
            if self.texts(f"{selector}:focus"):
                return
        raise AssertionError(f"the Tab key does not reach {selector}")

    def click(self, label):
        self.driver.find_element("xpath", f'//button[starts-with(., "{label}")]').click()

    def requests(self):
        """The URLs that pages have requested from the network since the last call."""
        events = (json.loads(entry["message"])["message"]
                  for entry in self.driver.get_log("performance"))
        urls = (event["params"]["request"]["url"] for event in events
                if event["method"] == "Network.requestWillBeSent")
        return [url for url in urls if url.startswith("http")]

    def errors(self):
        """The errors and warnings in the browser's console since the last call."""
        return [entry["message"] for entry in self.driver.get_log("browser")
                if entry["level"] in ("SEVERE", "WARNING")]


class BrowserTest(unittest.TestCase):
    """Fails a test whose page logs an error or sends a request to another origin."""

    # A pattern for the errors that the test provokes.
    expected_errors = None

    @classmethod
    def setUpClass(cls):
        cls.browser = Browser(cls.addClassCleanup)

    def tearDown(self):
        browser = self.browser
        browser.run("if (origin !== 'null') { sessionStorage.clear(); localStorage.clear(); }")
        browser.driver.get("about:blank")
        foreign = [url for url in browser.requests() if not url.startswith(f"{browser.origin}/")]
        errors = [error for error in browser.errors()
                  if not (self.expected_errors and re.search(self.expected_errors, error))]
        self.assertEqual((foreign, errors), ([], []))
