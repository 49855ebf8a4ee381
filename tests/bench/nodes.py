"""What the benchmarks add to the harness of tests/cluster: totals, loads, and tables of results."""

import collections
import json
import pathlib
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "cluster"))
import harness  # noqa: E402


def wait_for(what, condition, seconds=120, pause=0.02):
    """Polls more often than a test does, because some waits are timed."""
    return harness.wait_for(what, condition, seconds, pause)


class BenchCluster(harness.Measurement):
    """Inside `with`, a failure or a signal takes the cluster down and ends the program."""

    def __init__(self, programs, flags=()):
        super().__init__()
        harness.start(programs)
        self.FLAGS = flags

    def __enter__(self):
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda received, _: sys.exit(128 + received))
        return super().__enter__()

    def __exit__(self, kind, error, traceback):
        super().__exit__()
        if isinstance(error, AssertionError):
            sys.exit(f"error: {error}")

    def form_led(self, count):
        """Forms the cluster, and waits until the directory and `default` have leaders."""
        self.form(count)
        wait_for("a cluster", lambda: self.total("groups_led") >= 2)

    def start_all(self):
        for node in self.nodes:
            self.start(node)

    def stop_all(self):
        """Shuts all nodes down gracefully and concurrently."""
        for node in self.nodes:
            node.send(signal.SIGCONT)
            node.send(signal.SIGTERM)
        for node in self.nodes:
            node.process.wait(timeout=120)

    def pids(self):
        return ",".join(str(node.process.pid) for node in self.nodes)

    def total(self, name, nodes=None):
        """The sum of a metric over the nodes that respond."""
        return sum(int(node.metric(f"flotilla_{name}", timeout=5) or 0)
                   for node in nodes or self.nodes)

    def kvctl(self, *arguments, timeout=120):
        done = super().kvctl(*arguments, check=False, timeout=timeout)
        if done.returncode:
            sys.exit(done.stderr)
        return done

    def lead_all(self, node_id, *options):
        """Makes one node the leader of each shard that `kvctl shard list OPTIONS` lists."""
        for shard in self.json("shard", "list", *options)["shards"]:
            self.kvctl("leader", "transfer", "--group", shard["group_id"], node_id)

    def hash_keyspace(self, shards, name=None):
        """Creates it with its leaders spread over the nodes. Returns the options that select it."""
        name = name or f"of{shards}"
        self.kvctl("keyspace", "create", name, "--partitioning", "hash", "--shards", str(shards))
        leads = collections.Counter()
        for shard in self.json("shard", "list", "--keyspace", name)["shards"]:
            leader = min(shard["voters"], key=leads.__getitem__)
            leads[leader] += 1
            self.kvctl("leader", "transfer", "--group", shard["group_id"], leader)
        return "--keyspace", name

    def load(self, keyspace, ops, outstanding, seconds, nodes=None):
        """Of flotilla_bench, through these nodes: a row for each of `ops`, one after the other."""
        report = self.directory / "rows.json"
        harness.run(
            harness.program("flotilla_bench"),
            "--flotilla", self.endpoints(nodes), "--keyspace", keyspace,
            "--flotilla-pids", self.pids(),
            "--ops", ",".join(ops), "--outstanding", str(outstanding), "--apis", "batch",
            "--seconds", str(seconds), "--warm-up", "1", "--keys", "20000", "--json", report,
            timeout=300)  # fmt: skip
        return [json.loads(line) for line in report.read_text().splitlines()]


class Measurement:
    """A part of the suite whose steps, each a method, run in turn on one cluster.

    SETTINGS has the defaults of `self.args`, which `--set` overrides. Its `steps` names the methods.
    """

    NODES = 3
    FLAGS = ()
    SETTINGS = {}

    def __init__(self, cluster, args):
        self.cluster = cluster
        self.args = args
        self.table = cluster.run.table

    @classmethod
    def measure(cls, run):
        with run.servers(*cls.FLAGS) as cluster:
            cluster.form_led(cls.NODES)
            cls(cluster, run.settings_over(cls.SETTINGS)).run()

    def prepare(self):
        """Runs before the first part."""

    def note(self, what, value, bound=""):
        self.table.note(what, value, bound)

    def bound(self, what, value, bound, kept):
        self.table.note(what, value, bound, kept)

    def run(self):
        self.prepare()
        for step in self.args.steps.split(","):
            getattr(self, step)()


class Load(Measurement):
    """Loads on keyspaces of one shard."""

    def shard(self, keyspace):
        return self.cluster.json("--keyspace", keyspace, "shard", "list")["shards"][0]

    def create(self, keyspace, *options, learners=0):
        """And waits for its replicas."""
        self.cluster.kvctl("keyspace", "create", keyspace, *options)

        def complete():
            shard = self.shard(keyspace)
            return len(shard["voters"]) == 3 and len(shard["learners"]) == learners

        wait_for("replicas", complete, pause=0.5)

    def leader(self, keyspace):
        """The node that leads the keyspace's shard, as soon as one is known."""
        by_address = {node.address: node for node in self.cluster.nodes}
        by_id = {listed["node_id"]: by_address[listed["address"]]
                 for listed in self.cluster.json("node", "list")["nodes"]}
        return wait_for("a leader", lambda: by_id.get(self.shard(keyspace)["leader_id"]))

    def load(self, keyspace, ops, outstanding=None, nodes=None):
        return self.cluster.load(keyspace, ops, outstanding or self.args.outstanding,
                                 self.args.seconds, nodes)  # fmt: skip
