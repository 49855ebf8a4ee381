#!/usr/bin/env python3
"""Random sequences of an operator's actions, after each of which the backups must match a model.

usage: [SEEDS=A..B] ops_backup_model_test.py BIN_DIRECTORY
"""

import collections
import copy
import os
import random
import shutil
import signal
import unittest

import harness

harness.start()
STEPS = 50
FAILED, NOT_ALLOWED = 1, 8  # exit codes


class Sequence(harness.Measurement):
    FLAGS = (*harness.TOLERATE_SLOW_DISK, "--wal-segment", "1MiB")

    def begin(self, seed):
        self.form(1)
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
        if self.live.pop("other", None) is not None:
            self.kvctl("keyspace", "drop", "other", "--yes")

    def create_again(self):
        self.drop()
        self.kvctl("keyspace", "create", "other")
        self.live["other"] = {}

    def restore(self):
        timestamp = self.restorable().get("default")
        if timestamp:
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
            self.cold_state = copy.deepcopy(self.live), max(self.states, default=0)
        else:
            shutil.rmtree(node.data)
            cold.rename(node.data)
            (self.live, copied), self.cold_state = self.cold_state, None
            # Nothing remembers the abandoned states that no backup has seen.
            seen = self.restorable()
            for time, state in self.states.items():
                for name in [name for name in state if time > max(copied, seen.get(name, 0))]:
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
                self.compare(name, time,
                             later["kind"] != "damaged" and int(later["restorable_from"]) <= time)

    def run_steps(self, log):
        weights = {self.write: 12, self.back_up: 12, self.prune: 2, self.damage: 2, self.drop: 1,
                   self.create_again: 3, self.restore: 1, self.roll_back: 4, self.fork: 1}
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
