#!/usr/bin/env python3
"""An API server's data moves from etcd to Flotilla and back, by docs/etcd-migration.md's commands.

usage: kubernetes_move_test.py BIN_DIRECTORY [TEST...]
"""

import json
import os
import re
import shutil
import signal
import unittest

import store
from kube_load import Watcher, assert_same
from kube_plane import ControlPlane, path_of, version_of
from store import etcd_rig, harness

MANUAL = (harness.REPOSITORY / "docs/etcd-migration.md").read_text()
RESOURCES = ("namespaces", "configmaps", "secrets", "events", "services", "nodes")


def commands_under(heading):
    section = MANUAL.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)


@store.flotilla_only
class Move(unittest.TestCase):
    def setUp(self):
        self.etcd = etcd_rig.start_etcd(self.addCleanup)
        self.directory = self.etcd.directory
        self.etcd_url = f"http://{self.etcd.address}"
        self.data_dir = self.directory / "data"
        tools = self.directory / "bin"
        tools.mkdir()
        (tools / "etcdutl").symlink_to(shutil.which("etcdutl") or shutil.which("etcdctl"))
        peer_url = f"http://{self.etcd.peer}"
        self.env = store.environment(
            PATH=f"{harness.program('')}:{tools}:{os.environ['PATH']}", etcd=self.etcd_url,
            data_dir=str(self.data_dir), name=self.etcd.name, peer=self.etcd.peer,
            peer_url=peer_url, initial_cluster=f"{self.etcd.name}={peer_url}",
            etcd_flags=" ".join(map(str, self.etcd.process.args[1:])))
        self.plane = ControlPlane(self.addCleanup, self.directory)
        self.api = self.plane.api
        self.newest = self.round = 0
        self.objects = None
        self.start_api_server(self.etcd_url)

    def shell(self, script):
        harness.run("bash", "-euc", script, cwd=self.directory, env=self.env, timeout=120)

    def start_last_command(self, script):
        """Runs the script, and leaves its last command running."""
        first, last = script.rstrip().rsplit("\n", 1)
        self.shell(first)
        return store.Background(self.addCleanup, self.directory, ["bash", "-euc", f"exec {last}"],
                                self.env)

    def read_objects(self):
        """Returns the objects without their versions, and the lowest version of a list."""
        lists = [self.api.list(path_of(resource), limit=50) for resource in RESOURCES]
        objects = [item for _, items in lists for item in items]
        for item in objects:
            del item["metadata"]["resourceVersion"]
        return objects, min(version for version, _ in lists)

    def start_api_server(self, url):
        """Checks that nothing has changed, and that writes and watches continue above the past."""
        self.url = url
        self.api_server = self.plane.start_api_server([url], event_ttl_seconds=3600)
        objects, version = self.read_objects()
        if self.objects is not None:
            assert_same("objects", objects, self.objects)
            self.assertGreaterEqual(version, self.newest)
            event = json.loads(self.etcdctl("get", "/registry/events/ns1/e", "-w", "json"))
            lease = f"{event['kvs'][0]['lease']:x}"
            self.assertIn("granted with TTL(36", self.etcdctl("lease", "timetolive", lease))
        self.write()

    def write(self):
        self.round += 1
        namespace = f"ns{self.round}"
        self.assertGreater(version_of(self.api.create("namespaces", None, namespace)), self.newest)
        watcher = Watcher(self.plane, "configmaps")
        for number in range(40):
            self.api.create("configmaps", namespace, f"c{number}", data={"v": "x" * 300 * number})
        self.api.create("secrets", namespace, "s", stringData={"v": namespace})
        self.api.create("events", namespace, "e", involvedObject={"namespace": namespace})
        self.api.call("DELETE", path_of("configmaps", "ns1", f"c{self.round}"))
        self.api.call("PUT", path_of("configmaps", "ns1", "c0"), {
            **self.api.get(path_of("configmaps", "ns1", "c0")), "data": {"v": namespace}})
        watcher.wait_until_current(self.api)
        watcher.interrupt()

    def etcdctl(self, *arguments):
        return harness.run("etcdctl", "--endpoints", self.url, *arguments, env=store.environment())

    def stop_api_server(self):
        self.objects, _ = self.read_objects()
        self.assertEqual(self.api_server.end(signal.SIGTERM), 0)
        self.api.connection.close()
        self.newest = json.loads(self.etcdctl("get", "any", "-w", "json"))["header"]["revision"]

    def start_flotilla(self):
        cluster = etcd_rig.start_flotilla(self.addCleanup, 3, ["/registry/configmaps/ns2"])
        self.env.update(KVCTL_ENDPOINTS=cluster.endpoints(), flotilla=cluster.etcd_endpoints[1])
        return cluster

    def move_back(self, stop_servers):
        save, restore = commands_under("Back to etcd")
        self.stop_api_server()
        self.shell(save)
        stop_servers()
        self.data_dir.rename(self.directory / f"data-{self.round}")
        self.shell(restore)
        self.etcd.start()
        self.start_api_server(self.etcd_url)

    def test_live_then_back_then_from_a_snapshot(self):
        first = self.start_flotilla()
        [live] = commands_under("Live")
        importer = self.start_last_command(live)
        importer.wait_for_output("following etcd")
        self.write()
        self.stop_api_server()
        self.assertEqual(importer.end(signal.SIGTERM), 0, importer.output())
        self.etcd.end()
        self.start_api_server(f"http://{self.env['flotilla']}")

        self.move_back(first.kill_nodes)

        # etcd now has Flotilla's revisions, which are above those of a new keyspace.
        self.stop_api_server()
        self.start_flotilla()
        [from_snapshot] = commands_under("From a snapshot")
        self.shell(from_snapshot)
        self.etcd.end()
        self.start_api_server(f"http://{self.env['flotilla']}")

    def test_in_place_and_back(self):
        save, swap, load = commands_under("In place")
        self.stop_api_server()
        self.shell(save)
        self.etcd.end()
        kvd = self.start_last_command(swap)
        kvd.wait_for("kvd to be healthy",
                     lambda: harness.fetch(f"{self.etcd_url}/health")[0] == 200)
        self.shell(load)
        self.start_api_server(self.etcd_url)

        self.env["flotilla"] = self.etcd_url
        self.move_back(lambda: kvd.end(signal.SIGTERM))


if __name__ == "__main__":
    store.main()
