"""Which parts of the suite, and which of their rows, each table of the manual shows."""

import dataclasses


@dataclasses.dataclass(frozen=True)
class Source:
    """`rows` is a pattern for "CASE; REFERENCE". The other fields are options of the suite."""

    part: str
    rows: str = ""
    rounds: int = 3
    seconds: float = 2
    steps: str = ""


# It gets the rows of all parts in which etcd is better, whether a pattern selects them or not.
LOSSES = "etcd-wins"
# It names the release and the machine.
SETUP = "setup"
# It repeats rows of the others.
HEADLINE = "headline"

BASICS = Source("basics", rounds=5)
ETCD_BASICS = Source("etcd_basics", rounds=5)
NODES_ROWS = r"^(\w+/s|(messages|server CPU, ms) per .*), 9 nodes; 3 nodes|/s, (6 nodes|three)"

TABLES = {
    "keys": (BASICS, Source("light", "; etcd"), Source("values"), Source("ycsb", "YCSB [ABE]"),
             Source("python", "puts|gets", seconds=1)),
    "etcd": (ETCD_BASICS, Source("etcd_kube", "^p99 of"), Source("etcd_hot", "swap|replace"),
             Source("etcd_spanning", r"(swap|new keys.*), 500? clients", seconds=1)),
    "watches": (Source("watches", "request|events/s|idle|everything", rounds=5),
                Source("leases", "alive|late")),
    "data": (Source("disk"), Source("sustained"), Source("etcd_large")),
    "nodes": (Source("nodes", NODES_ROWS), Source("nodes_txn", NODES_ROWS), Source("shards")),
    "shards": (Source("groups", "creation|idle|leaders", steps="cold,idle,kill,pause"),
               Source("moves", "longest wait of a put;|move: (duration|puts/s)")),
    "tenants": (Source("tenants_idle", "idle", rounds=2),
                Source("tenants_flood", "; etcd", seconds=1.5)),
    "features": (Source("security", rounds=16), Source("contention", "scan|Zipf"),
                 Source("replicas", "eventual|relative"), Source("modes", "relative|refused")),
    HEADLINE: (dataclasses.replace(BASICS, rows="^(puts|gets)/s"),
               dataclasses.replace(ETCD_BASICS, rows="^(puts|gets)/s")),
}
