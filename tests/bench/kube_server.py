"""A real API server with a large cluster's objects and heartbeats, through a restart and a kill."""

import collections
import concurrent.futures
import datetime
import http.client
import random
import re
import threading
import time

import grpc
from etcd3 import etcdrpc as pb

import kube_objects
from kube_plane import ApiError, Client, ControlPlane, path_of
from servers import WORK

HEARTBEAT_SECONDS = 10
SENDERS = 50
PODS_PER_NODE = 30
PREFIXES = {"small-pod": "pods/default", "node": "minions", "lease": "leases/default"}
CHECKS = 'apiserver_storage_consistency_checks_total.*resource="pods",status="{}"'
UPDATES = 'etcd_request_duration_seconds_bucket.*operation="update",resource="leases",le="{}"'
COMPACTION_SECONDS = 300


def name_of(kind, number):
    return f"{kind}-{number // 20:010x}-{number:010x}"


def connect(endpoint):
    return grpc.insecure_channel(endpoint, [("grpc.enable_http_proxy", 0)])


def fill(endpoint, kind, count):
    """Writes straight to the store, which is many times faster than through the API server."""
    template = (kube_objects.templates() / kind).read_bytes()
    placeholder = f"{kind}-{kube_objects.WORKLOAD}-{kube_objects.OBJECT}".encode()

    def vary(value, letter):
        # The tag of the next field may be the same letter.
        return re.sub(b"x{64}|x{36}|x{10}".replace(b"x", letter), lambda run: b"%0*x" % (
            len(run[0]), random.getrandbits(4 * len(run[0]))), value)

    def write_workload(first):
        parts = [vary(part, b"j") for part in template.split(placeholder)]
        names = [name_of(kind, n) for n in range(first, min(first + 20, count))]
        pb.KVStub(channel).Txn(pb.TxnRequest(success=[
            {"request_put": {"key": f"/registry/{PREFIXES[kind]}/{name}".encode(),
                             "value": vary(name.encode().join(parts), b"q")}}
            for name in names]), timeout=60)

    with connect(endpoint) as channel, concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(write_workload, range(0, count, 20)))


class Heartbeats:
    """Renews each node's lease. A heartbeat's latency counts from when it was due."""

    def __init__(self, plane, nodes):
        self.nodes = nodes
        self.leases = {}
        self.seconds = []
        self.errors = collections.Counter()
        self.clients = [Client(plane) for _ in range(min(SENDERS, nodes))]
        self.stopping = threading.Event()
        plane.add_cleanup(self.stopping.set)

    def run(self, seconds, halfway=lambda: None):
        begun = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(SENDERS) as pool:
            senders = [pool.submit(self.send, n, begun, seconds) for n in range(len(self.clients))]
            self.stopping.wait(seconds / 2)
            halfway()
            for sender in senders:
                sender.result()

    def send(self, sender, begun, seconds):
        api = self.clients[sender]
        api.connection.close()
        for start in range(0, int(seconds), HEARTBEAT_SECONDS):
            for node in range(sender, self.nodes, len(self.clients)):
                due = begun + start + HEARTBEAT_SECONDS * node / self.nodes
                if self.stopping.wait(due - time.monotonic()):
                    return
                if time.monotonic() < due + HEARTBEAT_SECONDS:
                    self.renew(api, name_of("lease", node))
                else:
                    self.errors["skipped"] += 1
                self.seconds.append(time.monotonic() - due)

    def renew(self, api, name):
        path = path_of("leases", "default", name)
        try:
            lease = self.leases.pop(name, None) or api.get(path)
            lease["metadata"].pop("managedFields", None)
            lease["spec"]["renewTime"] = f"{datetime.datetime.utcnow():%Y-%m-%dT%H:%M:%S.%f}Z"
            self.leases[name] = api.call("PUT", path, lease)
        except (ApiError, OSError, http.client.HTTPException) as error:
            self.errors[getattr(error, "status", "no response")] += 1
            api.connection.close()


def read(endpoint, revision=0):
    """Returns the present revision, or None if `revision` is compacted."""
    with connect(endpoint) as channel:
        try:
            request = pb.RangeRequest(key=b"/", revision=revision)
            return pb.KVStub(channel).Range(request, timeout=60).header.revision
        except grpc.RpcError as error:
            if "compacted" not in error.details():
                raise
            return None


def hold(bench, system, kill_leader, nodes, seconds):
    """Returns figures by name. Fails if an object is lost, or the cache differs from the store."""
    endpoints = system.endpoints.split(",")
    for kind in PREFIXES:
        fill(endpoints[0], kind, nodes * (PODS_PER_NODE if kind == "small-pod" else 1))
    plane = ControlPlane(bench.addCleanup, WORK)
    api, heartbeats = plane.api, Heartbeats(plane, nodes)
    starts, checks, updates = [], collections.Counter(), collections.Counter()
    filled = read(endpoints[0])
    for halfway in (lambda: None), kill_leader:
        begun = time.monotonic()
        server = plane.start_api_server([f"http://{one}" for one in endpoints], 3600,
                                        compaction_seconds=COMPACTION_SECONDS, start_seconds=600)
        # A list with a selector is refused until the cache is complete.
        server.wait_for("the cache of pods", lambda: api.status(
            path_of("pods"), labelSelector="none", resourceVersion=0) == 200, 600)
        starts.append(time.monotonic() - begun)
        heartbeats.run(seconds / 2, halfway)
        api.connection.close()
        for status in "success", "error", "failure":
            checks[status] += api.metric(CHECKS.format(status))
        for bound in "0.1", "1", ".Inf":
            updates[bound] += api.metric(UPDATES.format(bound))
        # The API server's first compaction comes after two of its intervals.
        if halfway is not kill_leader and seconds / 2 >= 3 * COMPACTION_SECONDS:
            assert read(endpoints[0], filled) is None, "the API server has not compacted"
        pods = api.get(path_of("pods"), limit=1)["metadata"]["remainingItemCount"] + 1
        assert pods == nodes * PODS_PER_NODE and not checks["failure"], (pods, checks)
        for stored in api.list(path_of("leases", "default"))[1]:
            acknowledged = heartbeats.leases.get(stored["metadata"]["name"], stored)
            assert acknowledged["spec"] == stored["spec"], (acknowledged, stored)
        server.end()
    latencies = sorted(heartbeats.seconds)
    return {"start; restart, s": "; ".join(f"{one:.0f}" for one in starts),
            "heartbeats; errors": f"{len(latencies):,}; {dict(heartbeats.errors) or 0}",
            "p50; p99; maximum of a heartbeat, ms": "; ".join(
                f"{1000 * latencies[(len(latencies) - 1) * part // 100]:,.0f}"
                for part in (50, 99, 100)),
            "updates that the API server timed above 0.1 s; 1 s": "; ".join(
                f"{1 - updates[bound] / updates['.Inf']:.2%}" for bound in ("0.1", "1")),
            "checks of the pods' cache; errors": f"{checks['success']:.0f}; {checks['error']:.0f}"}
