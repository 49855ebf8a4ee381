#!/usr/bin/env python3
"""Real kubeadm builds, grows and shrinks a control plane whose `etcd` is a link to kvd.

usage: kubeadm_test.py BIN_DIRECTORY [--etcd]

It needs root. Each host is a network namespace on a private bridge without a route to the outside,
and a directory that kubeadm takes as its root. The test plays the kubelet: it runs the unchanged
command and probes of each manifest, and registers the node and its mirror pods.

With --etcd it runs the `etcd` on PATH, which must be release 3.5.
"""

import json
import os
import pathlib
import shutil
import signal
import tempfile
import time
import unittest

import yaml

import store
from kube_plane import PROGRAMS
from store import harness
import namespaces  # in tests/cluster, which `store` puts on sys.path

KUBERNETES_VERSION = "v1.34.3"
CONFIG_VERSION = "kubeadm.k8s.io/v1beta4"
ADMIN = "etc/kubernetes/super-admin.conf"
# The files that the operator copies to a joining host.
SHARED_FILES = [f"{name}.{kind}" for name in ("ca", "front-proxy-ca", "etcd/ca")
                for kind in ("crt", "key")] + ["sa.key", "sa.pub"]
PROBES = ("startupProbe", "livenessProbe", "readinessProbe")
# kubeadm and the manifests keep certificates and data here. Each host has its own.
VOLUME = "/mnt"


def ip(command):
    harness.run("ip", *command.split())


class Host:
    def __init__(self, add_cleanup, directory, number):
        self.add_cleanup = add_cleanup
        self.name = f"host{number}"
        self.address = f"192.0.2.{number}"
        self.url = f"https://{self.address}:2379"
        self.root = directory / self.name
        self.volume = self.root / VOLUME.lstrip("/")
        self.pki = self.volume / "pki"
        for path in (self.pki / "etcd", self.root / "etc/kubernetes", self.root / "tmp"):
            path.mkdir(parents=True)
        self.env = store.environment()
        self.env["PATH"] = f"{directory / 'bin'}:{PROGRAMS}:{self.env['PATH']}"
        self.registration = {"name": self.name, "criSocket": "unix:///no-runtime.sock"}
        self.endpoint = {"advertiseAddress": self.address}
        self.pods = {}
        ip(f"netns add {self.name}")
        ip(f"link add name {self.name} type veth peer name eth0 netns {self.name}")
        ip(f"link set {self.name} master switch up")
        ip(f"-n {self.name} address add {self.address}/24 dev eth0")
        for device in ("lo", "eth0"):
            ip(f"-n {self.name} link set {device} up")

    def inside(self, *command):
        return ["ip", "netns", "exec", self.name, "sh", "-c",
                f'mount --bind "$0" {VOLUME} && exec "$@"', self.volume, *command]

    def run(self, *command, **options):
        return harness.run(*self.inside(*command), env=self.env, timeout=180, **options)

    def start(self, *command):
        program = store.Background(self.add_cleanup, self.root, self.inside(*command), self.env)
        program.name = f"{command[0]} on {self.name}"
        return program

    def configure(self, **kinds):
        (self.root / "kubeadm.yaml").write_text(yaml.safe_dump_all(
            {"apiVersion": CONFIG_VERSION, "kind": kind, **fields}
            for kind, fields in kinds.items()))

    def start_kubeadm(self, arguments):
        return self.start("kubeadm", *arguments.split(), "--config=/kubeadm.yaml",
                          f"--rootfs={self.root}")

    def kubeadm(self, arguments):
        return finish(self.start_kubeadm(arguments))

    def manifest(self, name):
        path = self.root / f"etc/kubernetes/manifests/{name}.yaml"
        return path.exists() and yaml.safe_load(path.read_text())

    def start_pod(self, name):
        self.pods[name] = self.start(*self.manifest(name)["spec"]["containers"][0]["command"])

    def probe(self, name, kind):
        container = self.manifest(name)["spec"]["containers"][0]
        get = container[kind]["httpGet"]
        port = {one["name"]: one["containerPort"] for one in container["ports"]}[get["port"]]
        # The kubelet does not verify the certificate.
        return "200" == self.run(
            "curl", "--silent", "--insecure", "--output", "/dev/null", "--write-out",
            "%{http_code}", "--max-time", str(container[kind]["timeoutSeconds"]),
            f"{get['scheme']}://{get['host']}:{port}{get['path']}", check=False)

    def wait_for_probes(self, name):
        for kind in PROBES:
            harness.wait_for(f"the {kind} of {name} on {self.name}",
                             lambda: self.pods[name].check_running() or self.probe(name, kind),
                             seconds=180, pause=0.5)

    def etcdctl(self, *arguments):
        pki = self.pki / "etcd"
        return json.loads(self.run(
            "etcdctl", "--endpoints=https://127.0.0.1:2379", f"--cacert={pki}/ca.crt",
            f"--cert={pki}/healthcheck-client.crt", f"--key={pki}/healthcheck-client.key",
            "--dial-timeout=30s", "--command-timeout=30s", "--write-out=json", *arguments))


def finish(program):
    """Returns the output of a program that must succeed."""
    if program.process.wait(timeout=300) != 0:
        program.check_running()
    return program.output()


class Kubeadm(unittest.TestCase):
    def setUp(self):
        if not namespaces.enter(mounts=True):
            self.skipTest("needs the right to create namespaces")
        print()
        self.started = time.monotonic()
        directory = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-kubeadm-"))
        if os.environ.get("KEEP_CLUSTERS"):
            print(f"kept: {directory}")
        else:
            self.addCleanup(shutil.rmtree, directory)
        (directory / "bin").mkdir()
        if not store.ON_ETCD:
            (directory / "bin/etcd").symlink_to(harness.program("kvd"))
        harness.run("mount", "-t", "tmpfs", "tmpfs", "/run")  # `ip netns` keeps its names there.
        ip("link add name switch type bridge")
        ip("link set switch up")
        self.hosts = [Host(self.addCleanup, directory, number) for number in (1, 2, 3)]
        self.first = self.hosts[0]

    def report(self, text):
        print(f"{time.monotonic() - self.started:5.0f} s  {text}", flush=True)

    def kubectl(self, *arguments, **options):
        return self.first.run("kubectl", f"--kubeconfig={self.first.root / ADMIN}",
                              f"--cache-dir={self.first.root}/tmp", *arguments, **options)

    def create(self, kind, metadata, **fields):
        self.kubectl("create", "-f", "-", input=json.dumps(
            {"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields}))

    def register(self, host):
        """kubeadm finds the other hosts by the annotations of their mirror pods."""
        self.create("Node", {"name": host.name, "annotations": {
            "kubeadm.alpha.kubernetes.io/cri-socket": host.registration["criSocket"]}})
        for name in ("etcd", "kube-apiserver"):
            metadata = host.manifest(name)["metadata"]
            metadata["name"] += f"-{host.name}"
            metadata["annotations"]["kubernetes.io/config.mirror"] = "unused"
            self.create("Pod", metadata, spec={
                "nodeName": host.name, "containers": [{"name": name, "image": "unused"}]})

    def configure_first(self, etcd):
        self.first.configure(
            InitConfiguration={"localAPIEndpoint": self.first.endpoint,
                               "nodeRegistration": self.first.registration},
            ClusterConfiguration={"kubernetesVersion": KUBERNETES_VERSION, "etcd": etcd,
                                  "controlPlaneEndpoint": f"{self.first.address}:6443",
                                  "encryptionAlgorithm": "ECDSA-P256",
                                  "certificatesDir": f"{VOLUME}/pki"})

    def check_members(self, hosts):
        expected = [(host.name, [f"https://{host.address}:2380"], [host.url], False)
                    for host in hosts]
        for host in hosts:
            self.assertEqual(expected, sorted(
                (one["name"], one["peerURLs"], one["clientURLs"], one.get("isLearner", False))
                for one in host.etcdctl("member", "list")["members"]))

    def check_api_server_writes(self, name):
        self.first.wait_for_probes("kube-apiserver")
        self.create("Secret", {"name": name, "namespace": "kube-system"}, stringData={"a": name})
        self.secrets.append(f"secret/{name}")
        listed = self.kubectl("get", "secrets", "-n", "kube-system", "-o", "name").split()
        self.assertLessEqual(set(self.secrets), set(listed))

    def init(self):
        # The tag makes kubeadm choose the flags of that release.
        self.configure_first({"local": {"dataDir": f"{VOLUME}/etcd",
                                        **({"imageTag": "3.5.21-0"} if store.ON_ETCD else {})}})
        for phase in ("certs all", "kubeconfig all", "etcd local", "control-plane apiserver"):
            self.first.kubeadm(f"init phase {phase}")
        for name in ("etcd", "kube-apiserver"):
            self.first.start_pod(name)
            self.first.wait_for_probes(name)
            self.report(f"{name} passes its probes")
        self.register(self.first)
        for phase in ("upload-config all", "bootstrap-token"):
            self.first.kubeadm(f"init phase {phase}")

    def join(self, host):
        for name in SHARED_FILES:
            shutil.copy(self.first.pki / name, host.pki / name)
        shutil.copy(self.first.root / ADMIN, host.root / ADMIN)
        host.configure(JoinConfiguration={
            "discovery": {"file": {"kubeConfigPath": f"/{ADMIN}"}},
            "controlPlane": {"localAPIEndpoint": host.endpoint},
            "nodeRegistration": host.registration})
        for phase in ("certs", "kubeconfig", "control-plane"):
            host.kubeadm(f"join phase control-plane-prepare {phase}")
        # It adds a learner, writes the manifest, promotes the learner, and asks for the status.
        kubeadm = host.start_kubeadm("join phase etcd-join")
        kubeadm.wait_for("the manifest", lambda: host.manifest("etcd"), 180)
        host.start_pod("etcd")
        finish(kubeadm)
        host.wait_for_probes("etcd")
        self.register(host)
        self.report(f"{host.name} has joined")

    def reset(self, host):
        # kubeadm takes the node's name from the kubelet's credentials.
        host.configure(
            InitConfiguration={"localAPIEndpoint": host.endpoint,
                               "nodeRegistration": host.registration},
            ClusterConfiguration={"kubernetesVersion": KUBERNETES_VERSION,
                                  "controlPlaneEndpoint": f"{self.first.address}:6443",
                                  "certificatesDir": f"{VOLUME}/pki"})
        host.kubeadm("init phase kubeconfig kubelet")
        output = finish(host.start("kubeadm", "reset", "phase", "remove-etcd-member",
                                   f"--rootfs={host.root}"))
        self.assertNotIn("Failed to remove", output)
        host.pods["etcd"].end(signal.SIGTERM)
        self.kubectl("delete", "pod", f"etcd-{host.name}", "-n", "kube-system", "--force")
        self.report(f"{host.name} is reset")

    def check_certificates_are_required(self):
        def answer(port, *options):
            return self.first.run(
                "curl", "--silent", "--insecure", "--max-time", "20", *options, "--data",
                '{"key": "AA==", "range_end": "AA==", "count_only": true}',
                f"https://{self.first.address}:{port}/v3/kv/range", check=False)

        def holder_of(name):
            return "--cert", self.first.pki / f"{name}.crt", "--key", self.first.pki / f"{name}.key"

        self.assertIn('"count"', answer(2379, *holder_of("apiserver-etcd-client")))
        for port in (2379, 2380):
            self.assertEqual(answer(port), "")
            self.assertEqual(answer(port, *holder_of("apiserver-kubelet-client")), "")

    def check_external_preflight(self):
        client = f"{VOLUME}/pki/apiserver-etcd-client"
        self.configure_first({"external": {
            "endpoints": [host.url for host in self.hosts], "caFile": f"{VOLUME}/pki/etcd/ca.crt",
            "certFile": f"{client}.crt", "keyFile": f"{client}.key"}})
        # The other checks fail on such a host. An ignored error is printed as a warning.
        output = self.first.kubeadm(
            "init phase preflight --dry-run --ignore-preflight-errors=all --v=1")
        self.assertIn("validating the external etcd version", output)
        self.assertNotIn("ExternalEtcd", output)
        self.report("the preflight for an external etcd passes")

    def lose_and_restart(self, host):
        host.pods["etcd"].end()
        for other in self.hosts:
            if other is not host:
                harness.wait_for("a quorum", lambda: other.probe("etcd", "readinessProbe"))
                other.etcdctl("put", f"without-{host.name}", "written")
        # The API server uses only the member on its own host.
        if host is not self.first:
            self.check_api_server_writes(f"without-{host.name}")
        host.start_pod("etcd")
        host.wait_for_probes("etcd")
        self.assertEqual(host.etcdctl("get", f"without-{host.name}")["count"], 1)
        self.report(f"{host.name} was killed, and is back")

    def test_control_plane_grows_and_shrinks(self):
        self.secrets = []
        self.init()
        self.check_certificates_are_required()
        self.check_api_server_writes("one-member")
        for count in (2, 3):
            self.join(self.hosts[count - 1])
            self.check_members(self.hosts[:count])
        self.check_external_preflight()
        for host in self.hosts:
            self.lose_and_restart(host)
        self.check_api_server_writes("three-members")
        for count in (2, 1):
            self.reset(self.hosts[count])
            self.check_members(self.hosts[:count])
            self.check_api_server_writes(f"{count}-left")


if __name__ == "__main__":
    store.main()
