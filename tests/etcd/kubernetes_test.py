#!/usr/bin/env python3
"""Kubernetes on Flotilla, under faults and after a move from etcd. `./dev kubernetes` runs this.

usage: kubernetes_test.py BIN_DIRECTORY [--etcd] [TEST...]

With --etcd there are no splits or kills, and the API server restarts on the same etcd.
"""

import signal
import statistics
import time
import unittest

import store
from kube_load import NAMESPACES, Load, Watcher, assert_same
from kube_plane import ControlPlane, name_of, path_of, version_of
from store import harness

LOADED = ("configmaps", "secrets", "widgets")
PREFIXES = [f"/registry/{name}/"
            for name in ("configmaps", "secrets", "flotilla.test/widgets", "pods", "events")]
SPLIT_AT = [prefix + "ns2" for prefix in PREFIXES] + ["/registry/leases/", "/registry/minions/"]
NODES = {"node0", "node1", "node2"}


class Case(unittest.TestCase):
    def start(self, server, event_ttl_seconds):
        """Starts all components on `server`, and creates nodes, deployments and a custom type."""
        print()
        self.started = time.monotonic()
        self.plane = ControlPlane(self.addCleanup, server.directory)
        self.api = self.plane.api
        self.api_server = self.plane.start_api_server(server.urls, event_ttl_seconds)
        self.report("the API server is ready")
        self.start_controllers()
        self.api.create("customresourcedefinitions", None, "widgets.flotilla.test", spec={
            "group": "flotilla.test", "scope": "Namespaced",
            "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": True, "storage": True,
                          "schema": {"openAPIV3Schema": {"type": "object"}}}]})
        for name in NODES:
            self.api.create("nodes", None, name,
                            status={"capacity": {"cpu": "8", "memory": "8Gi", "pods": "100"}})
        for namespace in NAMESPACES:
            self.api.create("namespaces", None, namespace)
            self.api.create("deployments", namespace, "web", spec={
                "selector": {"matchLabels": {"app": "web"}},
                "template": {"metadata": {"labels": {"app": "web"}}, "spec": {
                    "terminationGracePeriodSeconds": 0,  # No kubelet confirms a deletion.
                    "containers": [{"name": "web", "image": "unused"}]}}})
        self.scale(3)

    def start_controllers(self):
        self.manager = self.plane.start_controller_manager()
        self.scheduler = self.plane.start_scheduler()

    def report(self, text):
        print(f"{time.monotonic() - self.started:5.0f} s  {text}", flush=True)

    def check_components(self):
        for component in (self.api_server, self.manager, self.scheduler):
            component.check_running()

    def wait_for(self, what, condition):
        harness.wait_for(what, lambda: self.check_components() or condition(), 120, pause=0.2)

    def wait_for_status(self, status, path, **query):
        self.wait_for(f"status {status} of {path} {query}",
                      lambda: self.api.status(path, **query) == status)

    def scale(self, replicas):
        for namespace in NAMESPACES:
            self.plane.kubectl("-n", namespace, "scale", "deployment/web", f"--replicas={replicas}")

        def scheduled():
            _, pods = self.api.list(path_of("pods"))
            return ([name_of(pod)[0] for pod in pods] == sorted(NAMESPACES * replicas)
                    and {pod["spec"].get("nodeName") for pod in pods} <= NODES)

        self.wait_for(f"{replicas} scheduled pods in each namespace", scheduled)
        self.report(f"{replicas * len(NAMESPACES)} pods are scheduled")

    def create_events(self, name):
        """Returns their paths."""
        for namespace in NAMESPACES:
            self.api.create("events", namespace, name, involvedObject={"namespace": namespace})
        return [path_of("events", namespace, name) for namespace in NAMESPACES]

    def start_loads(self, name):
        self.wait_for_status(200, path_of("widgets"))
        self.loads = [Load(self.plane, resource, name) for resource in LOADED]
        self.wait_for_loads()

    def wait_for_loads(self):
        for load in self.loads:
            load.wait_for_more()

    def check_no_request_failed(self):
        self.assertEqual([error for load in self.loads for error in load.errors()], [])

    def finish_loads(self):
        for load in self.loads:
            self.report(load.finish())

    def check_compaction(self):
        """The API server's compactor must make a current version unreadable."""
        path = path_of("secrets")
        page = self.api.get(path, limit=1)
        exact = {"resourceVersion": version_of(page), "resourceVersionMatch": "Exact"}
        self.assertEqual(self.api.get(path, limit=1, **exact)["items"], page["items"])
        self.wait_for_status(410, path, **exact)
        self.assertEqual(self.api.status(path, **{"continue": page["metadata"]["continue"]}), 410)
        self.report("old versions are compacted")


class Faults(Case):
    def leaders(self):
        return [self.api.get(path_of("leases", "kube-system", one.name))["spec"]["holderIdentity"]
                for one in (self.manager, self.scheduler)]

    def split_shards(self, namespace):
        if not store.ON_ETCD:
            for prefix in PREFIXES:
                self.store.split(prefix + namespace)
            self.report(f"split into {len(self.store.shards())} shards")
        self.wait_for_loads()

    def kill_nodes_in_turn(self):
        """Every node dies once, so every watch and every leader has to move."""
        cluster = self.store.cluster
        for node in cluster.nodes:
            node.end()
            self.report(f"killed node {node.number}")
            self.wait_for_loads()
            self.scale(4 + 2 * node.number)
            cluster.start(node)
            cluster.wait_ready()
            cluster.healthy_status()

    def measure_lists(self, resource, description):
        times_ms = []
        for _ in range(50):
            started = time.monotonic()
            _, items = self.api.list(path_of(resource))
            times_ms.append(1000 * (time.monotonic() - started))
        self.report(f"consistent lists of {len(items)} {resource} ({description}): median "
                    f"{statistics.median(times_ms):.1f} ms, maximum {max(times_ms):.1f} ms")

    def test_control_plane_survives_splits_and_kills(self):
        self.store = store.Store(self.addCleanup, SPLIT_AT)
        self.start(self.store, event_ttl_seconds=20)
        standby = self.plane.start_scheduler()
        leaders = self.leaders()
        watchers = [Watcher(self.plane, name) for name in ("pods", "nodes", "leases")]
        self.start_loads("load")
        self.store.check_spread("/registry/")
        events = self.create_events("expiring")

        self.split_shards("ns1")
        self.scale(12)
        self.check_no_request_failed()
        if not store.ON_ETCD:
            self.kill_nodes_in_turn()
        self.split_shards("ns3")
        self.scale(2)
        self.measure_lists("configmaps", "watch cache, changing")
        self.measure_lists("pods", "watch cache, unchanged")
        self.measure_lists("secrets", "no cache")
        self.check_compaction()
        for path in events:
            self.wait_for_status(404, path)
        self.report("events have expired")
        self.finish_loads()
        self.measure_lists("pods", "watch cache, no load")

        self.check_components()
        self.assertEqual(self.leaders(), leaders)
        self.scheduler.end()
        self.scheduler = standby
        self.wait_for("the standby scheduler to lead", lambda: self.leaders()[1] != leaders[1])
        self.report("the standby scheduler has replaced the killed one")
        self.scale(4)
        for watcher in watchers:
            watcher.wait_until_current(self.api)

        reads = "apiserver_watch_cache_consistent_read_total"
        cached, fallen_back = (self.api.metric(f'{reads}.*fallback="{value}"')
                               for value in ("false", "true"))
        self.report(f"the watch cache served {cached:.0f} lists; timeouts: {fallen_back:.0f}")
        # Debian's etcd is too old for consistent lists from the cache.
        if not store.ON_ETCD:
            self.assertGreater(cached, 20 * fallen_back)
            self.store.cluster.healthy_status()


@unittest.skipIf(store.ON_ETCD, "etcd cannot restore a running cluster")
class Replacement(Case):
    def test_a_running_api_server_follows_a_restore(self):
        server = store.Store(self.addCleanup, SPLIT_AT)
        self.start(server, event_ttl_seconds=3600)
        event = self.create_events("leased")[0]
        self.api.create("configmaps", "ns0", "deleted")
        deleted = self.api.get(path_of("configmaps", "ns0", "deleted"))
        backups = server.directory / "backups"
        server.cluster.kvctl("backup", "create", backups)
        self.plane.kubectl("-n", "ns0", "delete", "configmap", "deleted")
        self.api.create("configmaps", "ns0", "added")
        self.scale(5)

        server.cluster.kvctl("restore", backups, "--keyspace", "etcd", "--replace")
        self.report("the keyspace is replaced")

        def cache_is_restored():
            path = path_of("configmaps", "ns0")
            return self.api.status(path, resourceVersion="0") == 200 and {"deleted", "added"} & {
                name_of(item)[1] for item in self.api.get(path, resourceVersion="0")["items"]
            } == {"deleted"}

        self.wait_for("the watch cache to list again", cache_is_restored)
        self.report("the watch cache has the restored objects")
        self.assertEqual(self.api.get(path_of("configmaps", "ns0", "deleted")), deleted)
        self.assertEqual(self.api.status(event), 200)
        self.scale(4)


class Migration(Case):
    EVENT_TTL_SECONDS = 90

    def all_objects(self):
        """Returns every stored object without its version, and the versions."""
        roots = ["/api/v1"] + [f"/apis/{group['preferredVersion']['groupVersion']}"
                               for group in self.api.get("/apis")["groups"]]
        paths = [f"{root}/{resource['name']}" for root in roots
                 for resource in self.api.get(root)["resources"] if "watch" in resource["verbs"]]
        objects, versions = [], []
        for path in sorted(paths):
            self.wait_for_status(200, path)
            for item in self.api.list(path, limit=50)[1]:
                versions.append(int(item["metadata"].pop("resourceVersion")))
                # The API server keeps rewriting the lease that announces it.
                if "apiserver.kubernetes.io/identity" not in item["metadata"].get("labels", {}):
                    objects.append((path, item))
        return objects, versions

    def check_components(self):
        self.api_server.check_running()

    def test_api_server_moves_from_etcd(self):
        source = store.Store(self.addCleanup, etcd=True)
        target = source if store.ON_ETCD else store.Store(self.addCleanup, SPLIT_AT)
        self.start(source, self.EVENT_TTL_SECONDS)
        self.start_loads("before")
        events = self.create_events("copied")
        if target is not source:
            importer = store.Background(self.addCleanup, target.directory, [
                harness.program("kvctl"), "--endpoints", target.cluster.endpoints(), "import",
                "--from-etcd", source.urls[0], "--follow"])
            importer.wait_for_output("following")
            self.report("the import follows etcd")
        events += self.create_events("followed")
        self.scale(5)
        self.wait_for_loads()
        self.finish_loads()
        self.manager.end()
        self.scheduler.end()
        before, _ = self.all_objects()

        self.report("stopping the API server")
        self.assertEqual(self.api_server.end(signal.SIGTERM), 0)
        last_revision = source.revision()
        if target is not source:
            self.assertEqual(importer.end(signal.SIGTERM), 0, importer.output())
            self.report("the import has ended")
            target.check_spread("/registry/")
        self.api_server = self.plane.start_api_server(target.urls, self.EVENT_TTL_SECONDS)
        self.report("the API server is ready again")

        after, versions = self.all_objects()
        assert_same("objects", after, before)
        if target is not source:
            self.assertGreater(min(versions), last_revision)
        self.assertEqual({self.api.status(path) for path in events}, {200})
        self.report(f"all {len(after)} objects are the same")

        self.start_controllers()
        self.start_loads("after")
        self.scale(2)
        self.check_compaction()
        self.finish_loads()
        self.check_no_request_failed()
        for path in events:
            self.wait_for_status(404, path)
        self.report("the imported events have expired")
        super().check_components()


if __name__ == "__main__":
    store.main()
