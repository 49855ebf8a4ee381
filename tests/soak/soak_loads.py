"""The soak test's clients. Each keeps a steady amount of data, and checks what it sees.

A load has begin(), end() and check_copy(). The first two frame a round. The last one compares a
restored cluster with what the load has written.
"""

import contextlib
import itertools
import json
import random
import sys
import threading
import time

import harness
from auth_rig import Refusal

sys.path.append(str(harness.REPOSITORY / "tests/etcd"))
import kube_load  # noqa: E402
from kube_plane import ControlPlane, name_of, path_of, version_of  # noqa: E402

USER = "app"
ACCOUNTS_TOTAL = 60_000


class Registers:
    """One thread that puts and gets. An asynchronous keyspace may lose writes in a fault."""

    KEYS, VALUE_BYTES, PAUSE_SECONDS = 500, 1000, 0.01

    def __init__(self, add_cleanup, cluster, keyspace, asynchronous):
        self.keyspace, self.asynchronous = keyspace, asynchronous
        self.callers = itertools.cycle([cluster.connect(USER, node=one) for one in cluster.nodes])
        self.session = {"client_id": random.getrandbits(63) + 1,
                        "since": cluster.root.call("Directory.GetTimestamp").timestamp}
        self.stopping = threading.Event()
        add_cleanup(self.stopping.set)
        self.model = {}
        self.written = 0
        # The keys whose last write a fault may have undone.
        self.in_doubt = set()
        self.in_fault = False
        # The (start, seconds) of this round's puts.
        self.puts = []

    def begin(self, disruptive):
        self.disruptive = disruptive
        self.in_fault = disruptive and self.asynchronous
        if self.in_fault:
            self.in_doubt.update(self.model)
        self.puts, self.failure = [], None
        self.stopping.clear()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        try:
            while not self.stopping.wait(self.PAUSE_SECONDS):
                self.put(b"%04d" % random.randrange(self.KEYS))
                self.check(random.choice(list(self.model)))
        except Exception as error:
            self.failure = error

    def call(self, method, header=None, **fields):
        """Sends it to the next node. Only a disruptive round may make it try others."""
        deadline = time.monotonic() + 60 * self.disruptive
        while True:
            try:
                return next(self.callers).call(
                    method, header={"keyspace": self.keyspace, **(header or {})}, **fields)
            except Refusal:
                if time.monotonic() > deadline:
                    raise
                time.sleep(self.PAUSE_SECONDS)

    def put(self, key):
        self.written += 1
        value = b"%s/%09d/" % (key, self.written) + random.randbytes(self.VALUE_BYTES)
        begun = time.monotonic()
        header = {**self.session, "sequence": self.written, "acknowledged_below": self.written}
        self.call("KV.Put", header, key=key, value=value)
        self.puts.append((begun, time.monotonic() - begun))
        self.model[key] = value
        (self.in_doubt.add if self.in_fault else self.in_doubt.discard)(key)

    def check(self, key):
        value = self.call("KV.Get", key=key).value or key
        is_older = key in self.in_doubt and key <= value < self.model[key]
        assert value == self.model[key] or is_older, (
            f"{self.keyspace} has {value[:15]}, but the last write was {self.model[key][:15]}")

    def end(self):
        self.stopping.set()
        self.thread.join()
        if self.failure:
            raise self.failure
        self.in_fault = False
        for key in list(self.in_doubt):
            self.check(key)
            self.put(key)
        return f"{self.keyspace} {len(self.puts)}"

    def p99_ms(self, since):
        seconds = sorted(took for begun, took in self.puts if begun >= since)
        return 1000 * seconds[len(seconds) * 99 // 100]

    def check_copy(self, copy):
        pages = copy.root.responses("KV.Scan", header={"keyspace": self.keyspace})
        rows = {row.key: row.value for page in pages for row in page.rows}
        assert rows == self.model, self.keyspace


class Transactions:
    """The program `bank` or `lists`, in the keyspace of its name."""

    def __init__(self, add_cleanup, cluster, name):
        self.cluster, self.name = cluster, name
        self.load = None
        add_cleanup(lambda: self.load and self.load.process.kill())

    def begin(self, disruptive):
        self.disruptive = disruptive
        self.cluster.kvctl("--keyspace", self.name, "delete", "--prefix", "list")
        self.errors = self.cluster.directory / f"{self.name}.log"
        with self.errors.open("w") as errors:
            self.load = harness.Load(self.name, self.cluster.endpoints(), self.name, stderr=errors,
                                     env={"LOAD_TLS_DIR": str(self.cluster.certs),
                                          "LOAD_USER": USER, "LOAD_PAUSE_MS": "100"})

    def end(self):
        self.load.wait_for_more(committed=10, checked=0)
        counts = self.load.counts()
        status, output = self.load.close()
        assert status == 0, f"{self.name}: {output[-2000:]}"
        assert not counts.get("failed") and (self.disruptive or not counts["unknown"]), (
            f"{self.name}: {counts}\n{self.errors.read_text()[-2000:]}")
        return f"{self.name} {counts['committed']}"

    def check_copy(self, copy):
        rows = copy.rows(keyspace=self.name)
        assert rows and rows == self.cluster.rows(keyspace=self.name), self.name
        assert self.name != "bank" or sum(map(int, rows.values())) == ACCOUNTS_TOTAL


class Kubernetes:
    """A real API server, with writers, listers, watchers, expiring events and compactions."""

    RESOURCES = ("configmaps", "secrets")

    def __init__(self, add_cleanup, cluster, keyspace, user):
        self.keyspace, self.user = keyspace, user
        (cluster.directory / user).mkdir()
        self.plane = ControlPlane(add_cleanup, cluster.directory / user)
        authority, key, certificate = cluster.files(user)
        self.server = self.plane.start_api_server(
            [f"https://{endpoint}" for endpoint in cluster.etcd_endpoints], 20, 30,
            flags=(f"--etcd-cafile={authority}", f"--etcd-keyfile={key}",
                   f"--etcd-certfile={certificate}"))
        for namespace in kube_load.NAMESPACES:
            self.plane.api.create("namespaces", None, namespace)
        # A round's connections end with it.
        self.round = contextlib.ExitStack()
        add_cleanup(self.round.close)
        self.plane.add_cleanup = self.round.callback
        self.rounds = 0

    def begin(self, disruptive):
        self.disruptive = disruptive
        self.rounds += 1
        api = self.plane.api
        api.connection.close()  # The API server closes idle ones.
        for namespace in kube_load.NAMESPACES:
            api.create("events", namespace, f"e{self.rounds}",
                       involvedObject={"namespace": namespace})
            for resource in self.RESOURCES:
                api.call("DELETE", path_of(resource, namespace))
        self.loads = [kube_load.Load(self.plane, one, "load", 0.25) for one in self.RESOURCES]

    def end(self):
        self.plane.api.connection.close()
        for load in self.loads:
            load.wait_for_more()
        for load in self.loads:
            load.finish()
            assert self.disruptive or not load.errors(), load.errors()
        self.round.close()
        self.server.check_running()
        return f"{self.keyspace} {sum(len(load.watcher.history) for load in self.loads)}"

    def check_copy(self, copy):
        client = copy.client("root" if self.keyspace == "etcd" else self.user)
        for load in self.loads:
            prefix = f"/registry/{load.resource}/ns".encode()
            found = client.require("Range", {"key": prefix, "range_end": prefix + b"\xff"})["kvs"]
            model = {"/registry/{}/{}/{}".format(load.resource, *name_of(item)): version_of(item)
                     for writer in load.writers for item in writer.objects}
            stored = {one["key"].decode(): one["mod_revision"] for one in found}
            assert stored == model, json.dumps([self.keyspace, stored, model])
