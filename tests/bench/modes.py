"""The suite's part `modes`.

latency: single puts, in turn to a synchronous and an asynchronous keyspace. alone: asynchronous puts
with both followers stopped, and with both running. bounded: how long after the lag bound a leader
without followers refuses writes.
"""

import contextlib
import signal
import statistics
import time

import grpc

from nodes import Load, wait_for
import grpc_stubs  # in tests/cluster, which `nodes` puts on sys.path

LATENCY_MAX = 0.6  # of the synchronous keyspace's median
ALONE_MIN = 1.0  # puts without followers, by those with them
LAG_MS = 500
LATE_MS = 100  # after that much lag a write is refused
ROUNDS = 5


class Modes(Load):
    """What a keyspace gains by asynchronous replication."""

    SETTINGS = {"steps": "latency,alone,bounded", "seconds": 4.0, "outstanding": 256}

    def prepare(self):
        self.create("waits")
        for name, lag in {"ahead": 0, "bounded": LAG_MS}.items():
            self.create(name, "--replication", "async", "--max-lag", f"{lag}ms",
                        "--max-lag-bytes", "0" if lag == 0 else "1GiB", "--at-max-lag", "refuse")  # fmt: skip

    @contextlib.contextmanager
    def followers_stopped(self, leader):
        """Then they catch up."""
        followers = self.cluster.others(leader)
        for follower in followers:
            follower.send(signal.SIGSTOP)
        try:
            yield
        finally:
            for follower in followers:
                follower.send(signal.SIGCONT)
        wait_for("followers", lambda: self.cluster.total("groups_follower_lag_bytes_max") == 0)

    def latency(self):
        rows = {"waits": [], "ahead": []}
        for _ in range(ROUNDS):
            for name, found in rows.items():
                found += self.load(name, ["put"], outstanding=1)
        p50 = {name: statistics.median(row["p50_us"] for row in found) for name, found in rows.items()}
        share = p50["ahead"] / p50["waits"]
        self.note("median of a put, synchronous", f"{p50['waits']:,.0f} us")
        self.bound("latency of an asynchronous put, relative to a synchronous one", f"{share:.2f}",
                   f"{LATENCY_MAX}", share < LATENCY_MAX)  # fmt: skip

    def alone(self):
        rates = {"with": [], "without": []}
        for _ in range(ROUNDS):
            leader = self.leader("ahead")
            rates["with"] += self.load("ahead", ["put"], nodes=[leader])
            with self.followers_stopped(leader):
                rates["without"] += self.load("ahead", ["put"], nodes=[leader])
        rates = {name: statistics.median(row["ops_per_s"] for row in rows) for name, rows in rates.items()}
        share = rates["without"] / rates["with"]
        self.note("puts a second, asynchronous", f"{rates['with']:,.0f}")
        self.bound("puts a second while both followers are stopped",
                   f"{rates['without']:,.0f}: {share:.2f} of that", f"{ALONE_MIN}", share >= ALONE_MIN)  # fmt: skip

    def bounded(self):
        """Puts one after the other, until the first is refused."""
        # Plain stubs, because a client library would retry a refused put.
        grpc_stubs.generate(self.cluster.directory, "flotilla/v1/kv.proto")
        from flotilla.v1 import kv_pb2, kv_pb2_grpc

        request = kv_pb2.PutRequest(key=b"key", value=b"value")
        request.header.keyspace = "bounded"
        late = []
        for _ in range(ROUNDS):
            leader = self.leader("bounded")
            with grpc.insecure_channel(leader.address) as channel:
                store = kv_pb2_grpc.KVStub(channel)
                wait_for("a put", lambda: self.accepted(store, request))
                with self.followers_stopped(leader):
                    began = time.monotonic()
                    while self.accepted(store, request):
                        pass
                    late.append((time.monotonic() - began) * 1000 - LAG_MS)
        self.bound(f"first refused write at a lag bound of {LAG_MS} ms",
                   f"{min(late):.0f} to {max(late):.0f} ms later", f"{LATE_MS} ms", max(late) < LATE_MS)  # fmt: skip

    @staticmethod
    def accepted(store, request):
        try:
            store.Put(request, timeout=5)
            return True
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.RESOURCE_EXHAUSTED:
                raise
            return False
