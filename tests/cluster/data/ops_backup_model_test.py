#!/usr/bin/env python3
"""Random sequences of an operator's actions, after each of which the backups must match a model.

usage: [SEEDS=A..B] ops_backup_model_test.py BIN_DIRECTORY
"""

import collections
import copy
import os
import pathlib
import random
import shutil
import signal
import tarfile
import unittest

import harness

harness.start()
STEPS = 50
RELEASED = pathlib.Path(__file__).resolve().parents[2] / "upgrade/v9/data.tar.xz"
FAILED, NOT_ALLOWED = 1, 8  # exit codes


class Sequence(harness.Measurement):
    FLAGS = (*harness.TOLERATE_SLOW_DISK, "--wal-segment", "1MiB", "--balance", "false")

    def begin(self, seed):
        self.upgraded = seed % 2 == 1
        if self.upgraded:
            self.form(1)
        else:
            self.start_from_release()
        self.dropped = []  # the rows of the keyspaces that can be undropped
        self.abandoned = set()  # pairs of a keyspace and a time that no backup has seen
        self.target = harness.start_cluster(self.addCleanup, 1)
        self.random = random.Random(seed)
        self.location = self.directory / "backups"
        self.live = {"default": {}}
        self.states = {}  # by timestamp
        self.cold_state = None
        self.damaged_names = set()
        self.compared = set()
        self.counts = collections.Counter()
        self.step = 0

    def start_from_release(self):
        """Starts an empty cluster at the version of the last release."""
        self.nodes = [harness.Node(self.directory, 1, harness.free_ports(2), self.FLAGS)]
        self.join = [self.nodes[0].address]
        with tarfile.open(RELEASED) as data:
            data.extractall(self.nodes[0].directory)
        self.restart()
        for keyspace in self.json("keyspace", "list")["keyspaces"]:
            if keyspace["name"] not in ("default", "@leases"):
                self.kvctl("keyspace", "drop", keyspace["name"], "--yes")
        self.kvctl("delete", "--from", "!")

    def upgrade(self):
        self.kvctl("--timeout", "50s", "upgrade", "finalize")
        self.upgraded = True

    def write(self):
        for name, rows in self.live.items():
            key = f"k{self.random.randrange(4)}"
            if key in rows and self.random.random() < 0.4:
                self.kvctl("--keyspace", name, "delete", key)
                del rows[key]
            else:
                rows[key] = f"v{self.step}"
                self.kvctl("--keyspace", name, "put", key, rows[key])
        self.states[int(self.kvctl("timestamp").stdout)] = copy.deepcopy(self.live)

    def back_up(self):
        options = self.random.choice(
            [[], [], [], ["--full"], ["--keyspace", self.random.choice(list(self.live))]])
        timestamp = int(self.kvctl("backup", "create", self.location, *options).stdout)
        self.states[timestamp] = copy.deepcopy(self.live)
        newest = self.listed()[-1]
        self.assertEqual(int(newest["timestamp"]), timestamp)
        self.assertNotEqual(newest["kind"], "damaged")

    def prune(self):
        before = self.restorable()
        done = self.kvctl("backup", "prune", self.location, "--keep", "0", check=False)
        if done.returncode != 0 and before:
            self.check_names_damage(done)
        self.compared.clear()
        after = self.restorable()
        for name, timestamp in before.items():
            self.assertGreaterEqual(after.get(name, 0), timestamp, name)

    def damage(self):
        files = sorted([*self.location.glob("data/*/*"), *self.location.glob("manifests/*")])
        if not files:
            return
        file = self.random.choice(files)
        data = file.read_bytes()
        file.unlink()
        spoiled = self.random.choice([None, data[:-1], data[:-1] + bytes([(data[-1] + 1) % 256])])
        if spoiled:
            file.write_bytes(spoiled)
        self.damaged_names.add(file.name)
        self.compared.clear()

    def drop(self):
        if (rows := self.live.pop("other", None)) is not None:
            self.kvctl("keyspace", "drop", "other", "--yes")
            if self.upgraded:
                self.dropped.append(rows)

    def undrop(self):
        if self.dropped:
            self.kvctl("keyspace", "undrop", "other", "--replace")
            self.swap_in("other", self.dropped.pop())

    def swap_in(self, name, rows):
        if name == "other" and name in self.live:
            self.dropped.append(self.live[name])
        self.live[name] = dict(rows)
        self.assertEqual(self.rows(keyspace=name), rows)

    def replace(self):
        if self.upgraded and (offered := self.restorable()):
            name, timestamp = self.random.choice(sorted(offered.items()))
            self.kvctl("restore", self.location, "--keyspace", name, "--at", str(timestamp),
                       "--replace")
            self.swap_in(name, self.states[timestamp][name])

    def recover(self):
        """A second node joins, votes on the directory, and is lost."""
        node = harness.Node(self.directory, self.step + 2, harness.free_ports(2), self.FLAGS)
        self.nodes.append(node)
        node.start(self.join, 0)
        self.wait_ready()
        self.kvctl("member", "promote", node.address)
        self.nodes.pop().end()
        self.kvctl("recover", "--dead", node.address, "--yes")

    def create_again(self):
        self.drop()
        self.kvctl("keyspace", "create", "other")
        self.live["other"] = {}

    def restore(self):
        timestamp = self.restorable().get("default")
        if timestamp and self.upgraded:
            self.drop()
            self.kvctl("restore", self.location, "--keyspace", "default", "--into", "other",
                       "--at", str(timestamp))
            self.live["other"] = dict(self.states[timestamp]["default"])

    def restart(self):
        self.start(self.nodes[0])
        self.wait_ready()

    def roll_back(self):
        """Takes a cold copy, or puts the last one back."""
        node, cold = self.nodes[0], self.directory / "cold"
        node.end(signal.SIGTERM)
        if self.cold_state is None:
            shutil.copytree(node.data, cold)
            self.cold_state = copy.deepcopy(
                (self.live, self.dropped, self.upgraded, max(self.states, default=0)))
        else:
            shutil.rmtree(node.data)
            cold.rename(node.data)
            self.live, self.dropped, self.upgraded, copied = self.cold_state
            self.cold_state = None
            seen = self.restorable()
            for time, state in self.states.items():
                for name in [name for name in state if time > max(copied, seen.get(name, 0))]:
                    self.abandoned.add((name, time))
                    if not self.upgraded:  # The cluster records no gap then.
                        del state[name]
        self.restart()

    def fork(self):
        if self.cold_state is not None or not self.location.exists():
            return
        self.nodes[0].end(signal.SIGTERM)
        self.nodes[0].flags = [*self.FLAGS, "--fork-cluster", f"fork{self.step}"]
        self.restart()
        refused = self.kvctl("backup", "create", self.location, check=False)
        self.assertEqual(refused.returncode, NOT_ALLOWED, refused.stderr)
        self.location = self.directory / f"backups{self.step}"

    def listed(self):
        if not self.location.exists():
            return []
        return self.json("backup", "list", self.location)["backups"]

    def restorable(self):
        """By keyspace, the newest backup that is offered."""
        return {name: int(backup["timestamp"]) for backup in self.listed()
                if backup["kind"] != "damaged" for name in backup["keyspaces"]}

    def check_names_damage(self, done):
        self.assertEqual(done.returncode, FAILED, done.stderr)
        self.assertTrue(any(name in done.stderr for name in self.damaged_names), done.stderr)

    def compare(self, name, time, offered):
        self.counts["restores"] += 1
        into = f"copy{self.counts['restores']}"
        done = self.target.kvctl("restore", self.location, "--keyspace", name, "--into", into,
                                 "--at", str(time), check=False)
        if done.returncode == 0:
            self.counts["compared"] += 1
            self.assertEqual(self.target.rows(keyspace=into), self.states[time][name], (name, time))
            return
        self.assertFalse(offered, f"{name} at {time}: {done.stderr}")
        if "kvctl backup list" not in done.stderr:
            self.check_names_damage(done)

    def check(self):
        """A time that is offered must restore. Any other must restore too, or name the cause."""
        backups = self.listed()
        for time, state in self.states.items():
            for name in state:
                later = next((one for one in backups if int(one["timestamp"]) >= time
                              and (name in one["keyspaces"] or not one["keyspaces"])), None)
                if later is None or (name, time, later["timestamp"]) in self.compared:
                    continue
                self.compared.add((name, time, later["timestamp"]))
                offered = later["kind"] != "damaged" and int(later["restorable_from"]) <= time
                self.compare(name, time, offered and (name, time) not in self.abandoned)

    def run_steps(self, log):
        weights = {self.write: 12, self.back_up: 12, self.prune: 2, self.damage: 2, self.drop: 1,
                   self.create_again: 3, self.restore: 1, self.roll_back: 4, self.fork: 1,
                   self.undrop: 2, self.replace: 2, self.recover: 1, self.upgrade: 2}
        actions = self.random.choices(list(weights), list(weights.values()), k=STEPS)
        for self.step, action in enumerate(actions):
            log.append(action.__name__)
            action()
            self.check()
        self.assertGreater(self.counts["compared"], 0)


class Model(unittest.TestCase):
    def test_sequences_of_operator_actions(self):
        first, last = map(int, os.environ.get("SEEDS", "1..2").split(".."))
        for seed in range(first, last + 1):
            log = []
            with self.subTest(seed=seed, actions=log), Sequence() as sequence:
                sequence.begin(seed)
                sequence.run_steps(log)


if __name__ == "__main__":
    unittest.main(defaultTest="Model")
