#!/usr/bin/env python3
"""The Helm chart, on a real API server and a kubelet. `./dev helm` runs this.

usage: helm_test.py BIN_DIRECTORY [TEST...]
"""

import contextlib
import functools
import json
import secrets
import shutil
import socket
import subprocess
import threading
import time
import unittest

import kube_host
from kube_host import CHART, GATEWAY, TOOLS, ZONE, ZONE_LABEL, harness, store
from s3_server import S3Server  # in tests/cluster, which `kube_host` puts on sys.path

WAIT_SECONDS = 300
# All pods share one small host.
SMALL = {"spread": {"hosts": "preferred"}, "minReadySeconds": 1, "image": {"pullPolicy": "Never"},
         "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"memory": "1Gi"}},
         "options": {"wal_segment": "4MiB", "slow_disk_after": "10s", "election_timeout": "500ms"}}
TLS = {"secret": "node", "rootSecret": "root"}


@functools.cache
def kubernetes():
    return kube_host.Kubernetes(unittest.addModuleCleanup)


def forward(port):
    """Lets pods reach a server that listens on the test's loopback."""
    def copy(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def serve(client):
        with client, socket.create_connection(("127.0.0.1", port)) as server:
            threading.Thread(target=copy, args=(client, server), daemon=True).start()
            copy(server, client)

    def accept(listener):
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()

    listener = socket.create_server((GATEWAY, port))
    threading.Thread(target=accept, args=(listener,), daemon=True).start()


class Values(unittest.TestCase):
    """Needs no cluster."""

    def render(self, *settings, **options):
        return harness.run(TOOLS / "helm/bin/helm", "template", "flotilla", CHART, *settings,
                           stderr=subprocess.STDOUT, env=store.environment(), **options)

    def test_lint(self):
        harness.run(TOOLS / "helm/bin/helm", "lint", "--strict", CHART, env=store.environment())

    def test_version_is_that_of_the_programs(self):
        self.assertIn(kube_host.VERSION, harness.run(harness.program("kvd"), "--version"))

    def test_unsafe_values_are_refused(self):
        for setting, message in {
            "replicas=0": "replicas", "replicas=2": "quorum", "replica=3": "replica",
            "disruptionBudget.maxUnavailable=2": "maxUnavailable",
            "options.bootstrap_expect=1": "reserved", "options.Join=x": "Join",
            r"podLabels.app\.kubernetes\.io/name=x": "reserved",
            "tls.secret=node": "rootSecret", "tls.revocationList=x": "tls.secret",
            "backup.schedule=@daily": "backup.location", "backup.location=x": "backup.claim",
            "backup.location=../x,backup.claim=x": "location", "backup.keep=week": "keep",
        }.items():
            with self.subTest(setting):
                self.assertRegex(self.render("--set", setting, check=False),
                                 f"(?s)^Error: .*{message}")

    def test_only_an_installation_may_bootstrap(self):
        job = "name: flotilla-bootstrap-1"
        self.assertIn(job, self.render())
        self.assertNotIn(job, self.render("--is-upgrade"))
        self.assertNotIn(job, self.render("--set", "bootstrap=never"))

    def test_large_numbers_stay_integers(self):
        self.assertIn('FLOTILLA_SPLIT_LOAD, value: "2000000"',
                      self.render("-f", "-", input="options: {split_load: 2000000}"))


class Release(unittest.TestCase):
    """A release named flotilla, in a namespace that enforces the restricted security profile."""

    def setUp(self):
        print()
        self.started = time.monotonic()
        self.kube = kubernetes()
        self.namespace = f"test-{secrets.token_hex(3)}"
        self.domain = f"flotilla-nodes.{self.namespace}.svc.cluster.local"
        self.client_options = []
        self.kube.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {
            "name": self.namespace,
            "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        self.addCleanup(self.kubectl, "delete", "statefulsets,cronjobs,jobs", "--all")

    def report(self, text):
        print(f"{time.monotonic() - self.started:5.0f} s  {text}", flush=True)

    def kubectl(self, *arguments):
        return self.kube.kubectl("-n", self.namespace, *arguments)

    def get(self, *what):
        return json.loads(self.kubectl("get", *what, "-o", "json"))

    def pods(self, component="node"):
        path = f"/api/v1/namespaces/{self.namespace}/pods"
        return self.kube.api.get(
            path, labelSelector=f"app.kubernetes.io/component={component}")["items"]

    def describe(self):
        logs = (self.kubectl("logs", pod, "--tail=15", "--ignore-errors", "--prefix")
                for pod in self.kubectl("get", "pods", "-o", "name").split())
        return "\n".join([self.kubectl("get", "pods,pvc", "-o", "wide"),
                          self.kubectl("get", "events")[-3000:], *logs])

    def wait_for(self, what, condition):
        try:
            return harness.wait_for(what, condition, WAIT_SECONDS, pause=0.5)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.describe()}") from None

    def helm(self, *arguments, **options):
        try:
            return self.kube.helm("-n", self.namespace, *arguments, **options)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.describe()}") from None

    def install(self, *flags, **values):
        self.helm("install", "flotilla", CHART, "-f", "-", *flags,
                  input=json.dumps(SMALL | values))

    def upgrade(self, setting, **options):
        return self.helm("upgrade", "flotilla", CHART, "--reuse-values", "--set", setting,
                         **options)

    def check_refused(self, setting, message):
        """Helm or the hook must give the reason, and the StatefulSet must not change."""
        before = self.get("statefulset/flotilla")["spec"]
        output = self.upgrade(setting, check=False, stderr=subprocess.STDOUT)
        self.assertIn("UPGRADE FAILED", output)
        if "pre-upgrade hooks failed" in output:
            output = self.kubectl("logs", "job/flotilla-scale")
        self.assertIn(message, output)
        self.assertEqual(self.get("statefulset/flotilla")["spec"], before)
        self.report(f"refused {setting}: {message}")

    def address(self, ordinal, port=7101):
        return f"flotilla-{ordinal}.{self.domain}:{port}"

    def client(self):
        return [harness.program("kvctl"), *self.client_options,
                "--endpoints", ",".join(map(self.address, range(3)))]

    def kvctl(self, *arguments, **options):
        return harness.run(*self.client(), *arguments, env=store.environment(), **options)

    def members(self):
        """Maps addresses to ids."""
        rows = self.kvctl("member", "list", "-o", "plain", check=False).splitlines()
        return {row.split()[1]: row.split()[0] for row in rows}

    def wait_alive(self, *ordinals):
        """A count would not do: the states are stale for a while after a loss of the quorum."""
        def alive():
            rows = self.kvctl("node", "list", "-o", "plain", check=False).splitlines()
            return {row.split()[1] for row in rows if row.split()[2] == "alive"}

        self.wait_for(f"exactly the pods {ordinals} to be alive",
                      lambda: alive() == set(map(self.address, ordinals)))

    def wait_healthy(self, count):
        def healthy():
            pods = self.pods()
            return (len(pods) == count and all(
                "deletionTimestamp" not in pod["metadata"]
                and pod["status"].get("containerStatuses", [{}])[0].get("ready") for pod in pods)
                and set(self.members()) == set(map(self.address, range(count)))
                and self.kvctl("status", check=False).endswith("\nhealthy\n"))

        self.wait_for(f"{count} healthy nodes", healthy)
        self.wait_for("the end of the bootstrap job", lambda: all(
            pod["status"]["phase"] == "Succeeded" for pod in self.pods("bootstrap")))
        self.report(f"{count} nodes are healthy")

    def pod_field(self, part, field):
        return {pod[part][field] for pod in self.pods()}

    def volume(self, ordinal):
        claim = self.get(f"pvc/data-flotilla-{ordinal}")
        return self.kube.directory / claim["spec"]["volumeName"]

    def stop_all(self):
        self.kubectl("scale", "statefulset/flotilla", "--replicas=0")
        self.wait_for("the pods to end", lambda: not self.pods())

    def start_writer(self):
        writer = harness.Writer([*self.client(), "shell"])
        self.addCleanup(writer.stop)
        writer.wait_for_more(50)
        return writer

    def check_writes(self, writer):
        writer.stop()
        rows = set(self.kvctl("scan", "--prefix", "w/", "--limit", "0", "-o", "plain").splitlines())
        self.assertEqual([number for number in writer.acknowledged
                          if f"{writer.key(number)}\t{writer.value(number)}" not in rows], [])
        self.report(f"all {len(writer.acknowledged)} acknowledged writes are there; "
                    f"{len(writer.errors)} failed")

    def run_job(self, name):
        job = f"{name}-{secrets.token_hex(3)}"
        self.kubectl("create", "job", job, f"--from=cronjob/flotilla-{name}")
        self.wait_for(f"job {job}", lambda: self.get(f"job/{job}")["status"].get("succeeded"))
        self.report(f"the {name} job has succeeded")

    def reinstall_empty(self, **values):
        self.helm("uninstall", "flotilla", "--wait")
        self.kubectl("delete", "pvc", "-l", "app.kubernetes.io/instance=flotilla")
        self.install(**values)


class Scaling(Release):
    def scale(self, count, writer):
        kept = {pod["metadata"]["uid"] for pod in self.pods()[:count]}
        self.upgrade(f"replicas={count}")
        self.wait_healthy(count)
        self.assertLessEqual(kept, self.pod_field("metadata", "uid"), "scaling restarted a pod")
        writer.wait_for_more(50)

    def test_restarts_and_scaling_lose_no_write(self):
        self.install("--wait")
        self.wait_healthy(3)
        self.assertEqual(self.kvctl("node", "list", "-o", "plain").count(f"zone={ZONE}"), 3)
        self.assertIn("healthy", self.kubectl("exec", "flotilla-0", "--", "kvctl", "status"))
        self.kvctl("keyspace", "create", "spread", "--partitioning", "hash", "--shards", "8")
        writer = self.start_writer()

        members, addresses = self.members(), self.pod_field("status", "podIP")
        self.kubectl("delete", "pods", "-l", "app.kubernetes.io/component=node")
        self.wait_healthy(3)
        self.assertFalse(addresses & self.pod_field("status", "podIP"))
        writer.wait_for_more(50)
        writer.gap()
        errors = len(writer.errors)
        self.upgrade("options.log_format=json")
        self.kubectl("rollout", "status", "statefulset/flotilla")
        self.wait_healthy(3)
        writer.wait_for_more(50)
        self.report(f"the longest pause of writes in a rolling update was {writer.gap():.1f} s")
        self.assertEqual(self.members(), members)

        self.scale(5, writer)
        removed = self.members()[self.address(3)]
        self.kvctl("keyspace", "create", "wide", "--replicas", "5")
        self.check_refused("replicas=3", "keyspace wide has 5 replicas")
        self.kvctl("keyspace", "alter", "wide", "--replicas", "3")
        self.scale(3, writer)
        self.check_refused("replicas=1", "does not shrink below 3")
        self.scale(4, writer)
        self.assertNotEqual(self.members()[self.address(3)], removed)
        self.assertEqual(len(list(self.volume(3).glob("removed-*"))), 1)
        self.report(f"the longest pause of writes while scaling was {writer.gap():.1f} s")
        self.assertEqual(writer.errors[errors:], [])
        self.helm("rollback", "flotilla", "1")
        self.kubectl("rollout", "status", "statefulset/flotilla")
        self.wait_healthy(3)
        self.check_writes(writer)

    def test_one_node_grows(self):
        self.install("--set", "image.tag=missing", replicas=1)
        # An installation that has not formed its cluster keeps the right to bootstrap.
        self.upgrade(f"image.tag={kube_host.VERSION}")
        self.kubectl("delete", "pod", "flotilla-0")
        self.wait_healthy(1)
        writer = self.start_writer()
        self.scale(3, writer)
        self.check_writes(writer)


class Loss(Release):
    def test_wiped_pods_join_or_wait(self):
        self.install()
        self.wait_healthy(3)
        writer = self.start_writer()
        lost = self.members()[self.address(0)]
        self.kubectl("delete", "pvc/data-flotilla-0", "pod/flotilla-0")
        self.wait_for("a new member", lambda: self.members().get(self.address(0), lost) != lost)
        self.wait_healthy(3)
        self.assertNotIn("lacks replicas", self.kvctl("status"))
        writer.wait_for_more(50)
        self.check_writes(writer)

        self.stop_all()
        volumes = [self.volume(ordinal) for ordinal in range(3)]
        for volume in volumes:
            (volume / "data").rename(volume / "hidden")
        self.kubectl("scale", "statefulset/flotilla", "--replicas=3")
        self.wait_for("the pods to run", lambda: [
            pod["status"]["phase"] for pod in self.pods()] == ["Running"] * 3)
        self.wait_for("every empty pod to keep waiting", lambda: all(
            self.kubectl("logs", f"flotilla-{ordinal}").count("this volume is empty") >= 3
            for ordinal in range(3)))
        self.assertFalse(any((volume / "data").exists() for volume in volumes))
        self.report("three empty pods form no cluster")

        self.helm("uninstall", "flotilla", "--wait")
        self.wait_for("the pods to end", lambda: not self.pods())
        for volume in volumes:
            (volume / "hidden").rename(volume / "data")
        shutil.rmtree(volumes[1] / "data")
        # The members cannot start until the wiped pod has begun to bootstrap.
        for ordinal in (0, 2):
            (volumes[ordinal] / "data").chmod(0)
        self.install()
        self.wait_for("the wiped pod's kvd", (volumes[1] / "data").exists)
        for ordinal in (0, 2):
            (volumes[ordinal] / "data").chmod(0o700)
        self.wait_healthy(3)
        self.check_writes(writer)

    def test_scaling_down_needs_a_quorum(self):
        self.install(replicas=4)
        self.wait_healthy(4)
        self.wait_for("a budget of one pod", lambda: self.get(
            "poddisruptionbudget/flotilla")["status"]["disruptionsAllowed"] == 1)
        self.break_node(1)
        self.wait_alive(0, 2, 3)
        self.check_refused("replicas=3", "would remain, but is")
        with self.assertRaisesRegex(AssertionError, "disruption budget"):
            self.kube.api.call("POST", f"/api/v1/namespaces/{self.namespace}/pods/flotilla-0"
                               "/eviction", {"apiVersion": "policy/v1", "kind": "Eviction",
                                             "metadata": {"name": "flotilla-0"}})
        self.break_node(3)
        self.check_refused("replicas=3", "the cluster does not respond")

        self.kubectl("delete", "pod", "flotilla-1")
        self.wait_alive(0, 1, 2)
        self.wait_for("the balancer to count the node as dead", lambda: "has been dead for" in (
            self.kvctl("node", "decommission", self.members()[self.address(3)], "--dry-run")))
        self.upgrade("replicas=3")
        self.wait_healthy(3)

    def break_node(self, ordinal):
        """Stops kvd until its pod is deleted."""
        self.kubectl("set", "image", f"pod/flotilla-{ordinal}", "kvd=flotilla:missing")
        self.wait_for("kvd to stop", lambda: "running" not in self.pods()[ordinal]["status"][
            "containerStatuses"][0]["state"])


class SecuredRelease(Release):
    def make_certificates(self):
        directory = self.kube.directory / self.namespace
        harness.run(harness.program("kvctl"), "cert", "create", "--dir", directory,
                    "--hosts", f"*.{self.domain}")
        for name in ("node", "root"):
            self.kubectl("create", "secret", "generic", name, f"--from-file={directory}/ca.crt",
                         f"--from-file=tls.crt={directory}/{name}.crt",
                         f"--from-file=tls.key={directory}/{name}.key")
        self.client_options = ["--tls-dir", directory]
        return directory


class Certificates(SecuredRelease):
    def publish(self, directory, *revoked):
        """Puts the nodes' certificate and a new revocation list in their Secret."""
        (directory / "index").write_text("")
        (directory / "ca.cnf").write_text("[ca]\ndefault_ca = own\n[own]\ndatabase = index\n")
        for action in (*(["-revoke", name] for name in revoked), ["-gencrl", "-out", "ca.crl"]):
            harness.run("openssl", "ca", "-config", "ca.cnf", "-cert", "ca.crt", "-keyfile",
                        "ca.key", "-md", "sha256", "-crldays", "1", *action, cwd=directory)
        files = {"ca.crl": "ca.crl", "tls.crt": "node.crt", "tls.key": "node.key"}
        self.kubectl("patch", "secret/node", "--patch", json.dumps({"stringData": {
            key: (directory / name).read_text() for key, name in files.items()}}))

    def test_a_changed_secret_needs_no_restart(self):
        directory = self.make_certificates()
        create = ("cert", "create", "--dir", directory)
        self.kvctl(*create, "--user", "alice")
        self.publish(directory)
        self.install(tls=TLS | {"revocationList": "ca.crl"}, replicas=1)
        self.wait_healthy(1)

        def page(user):
            return harness.run("openssl", "s_client", "-connect", self.address(0, 7201), "-ign_eof",
                               "-cert", f"{user}.crt", "-key", f"{user}.key", cwd=directory,
                               input="GET /healthz HTTP/1.0\r\n\r\n", check=False, timeout=60)

        self.assertIn("200 OK", page("alice"))
        self.kvctl(*create, "--hosts", f"*.{self.domain}", "--renew")
        self.publish(directory, "alice.crt")
        self.wait_for("the revocation", lambda: "200 OK" not in page("alice"))
        renewed = (directory / "node.crt").read_text()
        self.wait_for("the new certificate", lambda: renewed in page("root"))
        self.assertIn("200 OK", page("root"))
        self.assertEqual(self.pods()[0]["status"]["containerStatuses"][0]["restartCount"], 0)


class Backups(SecuredRelease):
    def test_tls_and_a_volume(self):
        certificates = self.make_certificates()
        self.kube.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim",
                         "metadata": {"name": "backups", "namespace": self.namespace},
                         "spec": {"accessModes": ["ReadWriteOnce"],
                                  "resources": {"requests": {"storage": "1Gi"}}}})
        backup = {"schedule": "* * * * *", "location": "first", "claim": "backups"}
        self.install(tls=TLS, backup=backup, replicas=6)
        self.wait_healthy(6)
        self.kubectl("exec", "flotilla-0", "--", "kvctl", "auth", "enable")
        etcdctl = ["etcdctl", "--endpoints", f"https://{self.address(1, 2379)}",
                   "--cacert", certificates / "ca.crt"]
        root = ["--cert", certificates / "root.crt", "--key", certificates / "root.key"]
        harness.run(*etcdctl, *root, "put", "color", "blue", env=store.environment())
        self.assertIn(f"flotilla-2, https://{self.address(2)}, https://{self.address(2, 2379)}",
                      harness.run(*etcdctl, *root, "member", "list", env=store.environment()))
        # This request needs no user, so only the missing certificate can fail it.
        with self.assertRaises(AssertionError):
            harness.run(*etcdctl, "endpoint", "status", env=store.environment())
        writer = self.start_writer()
        self.check_refused("replicas=3", "keyspace alter default --replicas 3")
        for keyspace in ("default", "etcd"):
            self.kvctl("keyspace", "alter", keyspace, "--replicas", "3")
        self.upgrade("replicas=3")
        self.wait_healthy(3)
        self.check_writes(writer)

        earlier = {pod["metadata"]["name"] for pod in self.pods("backup")}
        self.wait_for("a scheduled backup", lambda: any(
            pod["metadata"]["name"] not in earlier and pod["status"]["phase"] == "Succeeded"
            for pod in self.pods("backup")))
        self.report("a scheduled backup has succeeded")
        self.reinstall_empty(tls=TLS | {"requireClientCertificate": False},
                             backup={"claim": "backups"}, restore={"location": "first"})
        self.wait_healthy(3)
        self.assertEqual(self.kvctl("count", "-o", "plain").strip(), "0")
        self.run_job("restore")
        self.check_writes(writer)
        self.assertIn("blue", harness.run(*etcdctl, "get", "color", env=store.environment()))

    def test_s3_with_encryption(self):
        self.make_certificates()
        server = self.enterContext(S3Server())
        forward(int(server.endpoint.rsplit(":", 1)[1]))
        self.kubectl("create", "secret", "generic", "s3", *(
            f"--from-literal={name}={server.environment[name]}"
            for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")))
        self.kubectl("create", "secret", "generic", "key",
                     f"--from-literal=backup.key={secrets.token_hex(32)}")
        self.install(tls=TLS, etcd={"enabled": False}, restore={"arguments": ["--replace"]},
                     backup={"schedule": "0 0 1 1 *", "credentialsSecret": "s3", "keySecret": "key",
                             "location": server.url("helm").replace("127.0.0.1", GATEWAY)})
        self.wait_healthy(3)
        self.kvctl("put", "color", "blue")
        self.run_job("backup")
        self.kvctl("put", "color", "red")
        self.run_job("restore")
        self.assertEqual(self.kvctl("get", "color").strip(), "blue")


class Placement(Release):
    def test_zones_and_hosts(self):
        """The scheduler is real. These hosts have no kubelet, so their pods never run."""
        hosts = {f"{zone}{number}": zone for zone in "xyz" for number in range(3)}
        self.kube.apply(*({"apiVersion": "v1", "kind": "Node", "metadata": {
            "name": host,
            "labels": {ZONE_LABEL: zone, "kubernetes.io/hostname": host, "fake": "yes"}},
            "spec": {"taints": [{"key": "fake", "effect": "NoSchedule"}]},
            "status": {"capacity": {"cpu": "64" if zone == "x" else "2", "memory": "64Gi",
                                    "pods": "9"}}} for host, zone in hosts.items()))
        self.addCleanup(self.kubectl, "delete", "nodes", "-l", "fake=yes")
        self.install(replicas=6, spread={"zones": "required"}, nodeSelector={"fake": "yes"},
                     tolerations=[{"key": "fake", "operator": "Exists"}])
        self.wait_for("six scheduled pods", lambda: sum(
            "nodeName" in pod["spec"] for pod in self.pods()) == 6)
        self.assertEqual(sorted(hosts[host] for host in self.pod_field("spec", "nodeName")),
                         list("xxyyzz"))


if __name__ == "__main__":
    kube_host.isolate()
    store.main()
