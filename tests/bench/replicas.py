"""The suite's part `replicas`.

spread: with three voters and two learners, the CPU time of each node for a read that any replica may
serve. newest: linearizable reads on the leader and, in turn, on followers.
"""

import time

from nodes import Load

LEADERS_MAX = 0.1  # of what the leader works for a read that it answers
UNEVEN_MAX = 1.5  # the one that does the most, by the one that does the least
NEWEST_MIN = 0.7  # linearizable reads on followers, by those on the leader
ROUNDS = 5
IDLE_S = 10


class Replicas(Load):
    """Reads that followers and learners serve."""

    SETTINGS = {"steps": "spread,newest", "seconds": 4.0, "outstanding": 256}
    NODES = 5

    def create(self, keyspace, learners):
        super().create(keyspace, "--learners", str(learners), learners=learners)

    def idle(self):
        """What each node works while nobody asks for anything: microseconds a second."""
        before = {node: node.cpu_seconds() for node in self.cluster.nodes}
        time.sleep(IDLE_S)
        return [(node.cpu_seconds() - used) / IDLE_S * 1e6 for node, used in before.items()]

    @staticmethod
    def beyond(idle, row):
        return [max(0.0, one - beside / row["ops_per_s"])
                for one, beside in zip(row["cpu_us_per_op"], idle)]  # fmt: skip

    def spread(self):
        self.create("spread", 2)
        names = {"get": "linearizable", "stale_get": "eventual", "session_get": "session"}
        rows = self.load("spread", names)
        leader = self.cluster.nodes.index(self.leader("spread"))
        idle = self.idle()
        alone = self.beyond(idle, rows[0])[leader]
        for row in rows:
            others = self.beyond(idle, row)
            leaders = others.pop(leader)
            what = f"CPU per read, {names[row['op']]}"
            value = f"leader {leaders:.2f} µs, others {', '.join(f'{one:.2f}' for one in others)}"
            if row["op"] == "get":
                self.note(what, value)
            else:
                kept = leaders < LEADERS_MAX * alone and max(others) < UNEVEN_MAX * min(others)
                self.bound(what, value, f"leader {LEADERS_MAX * alone:.2f}, others within "
                           f"{UNEVEN_MAX} of each other", kept)  # fmt: skip

    def newest(self):
        self.create("newest", 0)
        rows = self.load("newest", ["get", "any_get"] * ROUNDS)
        # flotilla_bench reports one row for each operation: the median of its rounds.
        rates = {row["op"]: row["ops_per_s"] for row in rows}
        share = rates["any_get"] / rates["get"]
        self.note("linearizable reads a second, of the leader", f"{rates['get']:,.0f}")
        self.bound("linearizable reads of followers, relative to the leader's", f"{share:.2f}",
                   f"{NEWEST_MIN}", share > NEWEST_MIN)  # fmt: skip
