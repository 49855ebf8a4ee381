#!/usr/bin/env python3
"""What is lost with a leader: the same writes to a synchronous and an asynchronous keyspace.

usage: lag_demo.py BIN_DIRECTORY [--kills N] [--max-lag MS] [--picture FILE]

Three nodes on loopback; one leads both keyspaces. Its followers are paused, as if the network had
gone, and a while later it is killed. Then they go on without it, and every write that had been
acknowledged is looked for. The first kill is drawn. Exits non-zero when the synchronous keyspace has
lost anything, the asynchronous one more than its bound allows, or the files of lost writes do not
have what is gone.
"""

import argparse
import pathlib
import re
import signal
import subprocess
import sys
import threading
import time

import harness
from harness import fetch, program, wait_for

BEFORE_S = 4.0  # of load, before anything happens
AFTER_S = 4.0  # from the kill on
# Writes are looked at for their bound when they arrive; those before are answered.
SLACK_MS = 100
KEYSPACES = {"sync": "#0b6e99", "async": "#e08a00"}


class Diary:
    """diary.cc at work in one keyspace."""

    def __init__(self, endpoints, keyspace):
        self.process = subprocess.Popen([program("../tests/diary"), endpoints, keyspace],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.writes = []  # (ms, us, kept)

    def end(self):
        self.process.stdin.close()
        with self.process.stdout as out:
            rest = out.read()
        if self.process.wait(timeout=120) != 0:
            raise AssertionError(rest.splitlines()[-1:])
        self.writes = sorted((int(ms), int(us), kept == "1") for ms, us, kept in
                             re.findall(r"^write (\d+) (\d+) ([01])$", rest, re.M))

    def lost(self):
        return [ms for ms, _, kept in self.writes if not kept]


class LagWatch:
    """How far the asynchronous group's nearest follower is behind, by the word of its leader: that,
    and no more, is lost with it."""

    def __init__(self, group):
        self.pattern = re.compile(
            rf'^flotilla_raft_follower_lag_seconds{{group="{group}",follower="\d+"}} (\S+)$', re.M)
        self.samples = []  # (ms, seconds)
        self.nodes = []  # to be asked; only the leader knows
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.work)
        self.thread.start()

    def work(self):
        while not self.ended.wait(0.05):
            pages = [fetch(f"http://{node.http}/metrics")[1] for node in self.nodes]
            lags = [float(lag) for page in pages for lag in self.pattern.findall(page)]
            if lags:
                self.samples.append((time.monotonic() * 1000, min(lags)))

    def end(self):
        self.ended.set()
        self.thread.join()


class Picture:
    """Latency, throughput and lag over time, one above the other."""

    WIDTH, HEIGHT, LEFT, TOP = 900, 150, 70, 34

    def __init__(self, began_ms, ended_ms, paused_ms, killed_ms):
        self.began_ms, self.seconds = began_ms, (ended_ms - began_ms) / 1000
        self.moments = [("followers paused", paused_ms, "end"), ("leader killed", killed_ms, "start")]
        self.parts = []
        self.top = self.TOP
        for number, (name, color) in enumerate(KEYSPACES.items()):
            x = self.WIDTH - 160 + 80 * number
            self.parts.append(f"<circle cx='{x}' cy='16' r='5' fill='{color}'/>")
            self.parts.append(self.text(x + 9, 20, name, anchor="start"))

    @staticmethod
    def text(x, y, words, anchor="middle"):
        return f"<text x='{x:.1f}' y='{y:.1f}' font-size='11' text-anchor='{anchor}'>{words}</text>"

    def x(self, ms):
        return self.LEFT + (ms - self.began_ms) / 1000 / self.seconds * (self.WIDTH - self.LEFT - 20)

    def panel(self, name, series):
        """`series`: points (ms, value) by keyspace."""
        top, left, right = self.top, self.LEFT, self.WIDTH - 20
        highest = max([value for points in series.values() for _, value in points] + [1])
        y = lambda value: top + self.HEIGHT - value / highest * (self.HEIGHT - 24)
        self.parts.append(self.text(left, top + 10, name, anchor="start"))
        for share in (0, 0.5, 1):
            at = y(highest * share)
            self.parts.append(f"<line x1='{left}' x2='{right}' y1='{at:.1f}' y2='{at:.1f}' stroke='#ddd'/>")
            self.parts.append(self.text(left - 6, at + 4, f"{highest * share:,.0f}", anchor="end"))
        for what, ms, anchor in self.moments:
            at = self.x(ms)
            self.parts.append(f"<line x1='{at:.1f}' x2='{at:.1f}' y1='{top + 14}' "
                              f"y2='{top + self.HEIGHT}' stroke='#c00' stroke-dasharray='4 3'/>")
            if top == self.TOP:
                self.parts.append(self.text(at, top + 10, what, anchor))
        for second in range(int(self.seconds) + 1):
            self.parts.append(self.text(self.x(self.began_ms + 1000 * second), top + self.HEIGHT + 14,
                                        f"{second} s"))
        for keyspace, points in series.items():
            line = " ".join(f"{self.x(ms):.1f},{y(value):.1f}" for ms, value in points)
            self.parts.append(f"<polyline points='{line}' fill='none' stroke='{KEYSPACES[keyspace]}' "
                              "stroke-width='1.3'/>")
        self.top += self.HEIGHT + 34

    def write(self, path):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(
            f"<svg xmlns='http://www.w3.org/2000/svg' width='{self.WIDTH}' height='{self.top}' "
            f"font-family='sans-serif' fill='#222'>\n<rect width='{self.WIDTH}' height='{self.top}' "
            "fill='white'/>\n" + "\n".join(self.parts) + "\n</svg>\n")
        print(f"picture: {path}", flush=True)


def slices(writes, began_ms, ended_ms, each_ms, value):
    """A point for each slice of time, of the writes that were acknowledged in it."""
    found = {}
    for ms, us, _ in writes:
        found.setdefault(int((ms - began_ms) // each_ms), []).append(us)
    return [(began_ms + each_ms * (at + 0.5), value(found.get(at, [])))
            for at in range(int((ended_ms - began_ms) // each_ms))]


class LagDemo(harness.Measurement):
    FLAGS = ("--balance=false",)  # leaders stay where they are wanted

    def prepare(self, max_lag_ms):
        self.form(3)
        self.kvctl("keyspace", "create", "sync")
        self.kvctl("keyspace", "create", "async", "--replication", "async",
                   "--max-lag", f"{max_lag_ms}ms")
        shards = self.json("shard", "list")["shards"]
        self.groups = {shard["keyspace"]: shard["group_id"] for shard in shards}

    def told(self, group):
        return self.json("group", "show", self.groups[group])

    def lead_all(self, node):
        """Both keyspaces, and the asynchronous one goes by its policy there."""
        def leads(keyspace):
            told = self.told(keyspace)
            if told["leader_id"] == str(node.number):
                return told["replication"]["mode"] == keyspace
            self.kvctl("leader", "transfer", f"n{node.number}", "--group", self.groups[keyspace],
                       check=False)
            return False

        for keyspace in KEYSPACES:
            wait_for(f"n{node.number} to lead {keyspace}", lambda: leads(keyspace))

    def kept(self):
        """Writes in the files of lost writes."""
        listed = self.json("lost-writes", "list")["lost"]
        return sum(int(one["writes"]) for one in listed)

    def kill(self, victim, pause_s):
        """One leader is lost. What each keyspace has lost, and all that a picture needs."""
        self.lead_all(victim)
        before = self.kept()
        watch = LagWatch(self.groups["async"])
        watch.nodes = [victim]
        diaries = {name: Diary(self.endpoints(), name) for name in KEYSPACES}
        began = time.monotonic()
        time.sleep(BEFORE_S)
        paused = time.monotonic()
        for node in self.others(victim):
            node.send(signal.SIGSTOP)
        time.sleep(pause_s)
        killed = time.monotonic()
        victim.end(signal.SIGKILL)
        for node in self.others(victim):
            node.send(signal.SIGCONT)
        watch.nodes = self.others(victim)
        time.sleep(AFTER_S)
        ended = time.monotonic()
        for diary in diaries.values():
            diary.end()
        watch.end()
        self.start(victim)
        self.wait_ready()
        lost = len(diaries["async"].lost())
        wait_for(f"{lost} lost writes to be kept", lambda: self.kept() - before >= lost)
        return diaries, watch, [at * 1000 for at in (began, ended, paused, killed)]

    def draw(self, diaries, watch, moments, path):
        began, ended, paused, killed = moments
        picture = Picture(began, ended, paused, killed)
        of = lambda each_ms, value: {
            name: slices(diary.writes, began, ended, each_ms, value) for name, diary in diaries.items()}
        picture.panel("longest wait of a write, ms",
                      of(100, lambda us: max(us, default=0) / 1000))
        picture.panel("acknowledged writes a second", of(250, lambda us: 4 * len(us)))
        picture.panel("lag of the nearest follower, ms",
                      {"async": [(ms, seconds * 1000) for ms, seconds in watch.samples if ms < ended]})
        picture.write(path)


def main():
    harness.start()
    parser = argparse.ArgumentParser()
    parser.add_argument("--kills", type=int, default=3)
    parser.add_argument("--max-lag", type=int, default=500, help="of the asynchronous keyspace, in ms")
    parser.add_argument("--picture", type=pathlib.Path, default=pathlib.Path("build/lag/lag.svg"))
    flags = parser.parse_args()
    well = True
    with LagDemo() as demo:
        demo.prepare(flags.max_lag)
        for number in range(flags.kills):
            victim = demo.nodes[number % len(demo.nodes)]
            # Sometimes the bound is reached, sometimes not.
            pause_s = flags.max_lag / 1000 * (0.5 if number % 2 else 2)
            diaries, watch, moments = demo.kill(victim, pause_s)
            lost = {name: diary.lost() for name, diary in diaries.items()}
            span_ms = max(lost["async"]) - min(lost["async"]) if lost["async"] else 0
            well &= not lost["sync"] and span_ms <= flags.max_lag + SLACK_MS
            print(f"n{victim.number} killed after {pause_s:g} s without its followers: "
                  + ", ".join(f"{name} lost {len(lost[name])} of {len(diary.writes)}"
                              for name, diary in diaries.items())
                  + f", acknowledged within {span_ms} ms; the bound is {flags.max_lag} ms", flush=True)
            if number == 0:
                demo.draw(diaries, watch, moments, flags.picture)
    return 0 if well else 1


if __name__ == "__main__":
    sys.exit(main())
