#!/usr/bin/env python3
"""Measures the CPU time of an open console, and checks that it is usable with many shards."""

import argparse
import contextlib
import pathlib
import time

import harness
import scenes
from browser import Browser
from selenium.webdriver import Keys


def tree_cpu_seconds(root):
    """The CPU time of each descendant of the process `root`, by process id."""
    seconds = {}
    for pid in harness.run("pgrep", "--parent", str(root), check=False).split():
        with contextlib.suppress(OSError):
            seconds |= {pid: harness.cpu_seconds_of(pid), **tree_cpu_seconds(pid)}
    return seconds


def cpu_use(cluster, browser, seconds):
    """Describes the share of a core that all nodes, and all of Chromium's processes, use."""
    def read():
        return ({node: node.cpu_seconds() for node in cluster.nodes},
                tree_cpu_seconds(browser.driver.service.process.pid))

    before = read()
    time.sleep(seconds)
    nodes, chromium = (sum(used - old.get(process, 0) for process, used in new.items()) / seconds
                       for old, new in zip(before, read()))
    return f"nodes {nodes:6.2%}  browser {chromium:6.2%}"


def check_usable(add_cleanup, cluster, browser, bound):
    """Finds the shard that starts at `bound` by its key, and then by its load."""
    browser.go("shards?keyspace=many")
    browser.press("/", bound, Keys.ENTER)
    browser.wait_text("tbody tr:only-child", f"{bound} →", seconds=5)
    browser.go("load")
    scenes.start_writer(add_cleanup, cluster, "many", f"{bound}/")
    start = time.monotonic()
    browser.wait_text("tbody tr:first-child", f"{bound} →", seconds=10)
    print(f"  a hot range shows after {time.monotonic() - start:.1f} s", flush=True)


def measure(browser, nodes, shards, seconds):
    print(f"nodes: {nodes}, shards: {shards}", flush=True)
    with contextlib.ExitStack() as stack:
        cluster = scenes.zoned_cluster(stack.callback, nodes, "--balance", "false")
        # The default keyspace has one shard.
        bounds = [f"key/{number:05}" for number in range(shards - 2)]
        scenes.create_ranges(cluster, "many", bounds)
        cluster.healthy_status()
        time.sleep(shards / 15)  # New shards cause work of their own for a while.
        for page in ("overview", "shards", "load"):
            start = time.monotonic()
            browser.open(cluster.nodes[0], page)
            browser.wait_page(page)
            opened = time.monotonic() - start
            time.sleep(seconds / 3)  # Leaves out the work that follows a start.
            print(f"  {page:10}{cpu_use(cluster, browser, seconds)}  opens in {opened:.1f} s",
                  flush=True)
        browser.press("p")
        print(f"  {'paused':10}{cpu_use(cluster, browser, seconds)}", flush=True)
        check_usable(stack.callback, cluster, browser, bounds[len(bounds) // 2])
        browser.driver.get("about:blank")


def main():
    parser = argparse.ArgumentParser(prog="./dev console-check", description=__doc__)
    parser.add_argument("programs", type=pathlib.Path, help=argparse.SUPPRESS)
    parser.add_argument("--shards", type=int, default=1000, help="shards of the large cluster")
    parser.add_argument("--seconds", type=float, default=30, help="length of each measurement")
    arguments = parser.parse_args()
    if arguments.shards < 3 or arguments.seconds <= 0:
        parser.error("--shards must be at least 3, and --seconds positive")
    harness.start(arguments.programs)
    with contextlib.ExitStack() as stack:
        browser = Browser(stack.callback, record=False)
        measure(browser, 3, 8, arguments.seconds)
        measure(browser, 1, arguments.shards, arguments.seconds)


if __name__ == "__main__":
    main()
