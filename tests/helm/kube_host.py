"""A Kubernetes cluster of one host, with a real kubelet, containerd and DNS.

Everything runs in network, mount and process namespaces of the test's own. It has no route out,
and the kernel ends all of its processes when the test ends.
"""

import hashlib
import json
import os
import pathlib
import re
import shutil
import signal
import sys
import sysconfig
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "etcd"))
import store  # noqa: E402
from kube_plane import PROGRAMS, Client, ControlPlane  # noqa: E402
from store import etcd_rig, harness  # noqa: E402

TOOLS = harness.REPOSITORY / "build/tools"
DEBIAN = harness.REPOSITORY / "build/debian-root"
CHART = harness.REPOSITORY / "deploy/helm/flotilla"
VERSION = re.search(r'appVersion: "(.*)"', (CHART / "Chart.yaml").read_text())[1]
HOST, ZONE, GATEWAY = "host", "zone-a", "10.77.0.1"
ZONE_LABEL = "topology.kubernetes.io/zone"
VOLUMES = 64
# The kubelet sets these for the whole machine, so it is shown files in their place.
KERNEL_SETTINGS = ("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic",
                   "kernel/panic_on_oops", "kernel/keys/root_maxkeys", "kernel/keys/root_maxbytes")


def isolate():
    """Starts this program again in new namespaces, under a shell that reaps orphans."""
    if not os.environ.get("HELM_TEST_ISOLATED"):
        if os.geteuid() != 0:
            sys.exit("error: this test runs a kubelet, so it needs root")
        os.environ["HELM_TEST_ISOLATED"] = "1"
        os.execvp("unshare", ["unshare", "--net", "--mount", "--pid", "--uts", "--kill-child",
                              "--mount-proc", "bash", "-c", '"$@"; exit', "init", sys.executable,
                              *sys.argv])
    harness.run("ip", "link", "set", "lo", "up")
    harness.run("mount", "--make-rshared", "/")
    harness.run("mount", "-t", "tmpfs", "tmpfs", "/run")


def write_image(directory):
    """Returns an archive of two images: Debian with the built programs, and a pod sandbox."""
    root = directory / "programs"
    (root / "usr/bin").mkdir(parents=True)
    # The compiler's libstdc++ must replace Debian's.
    libraries = root / "usr/lib" / sysconfig.get_config_var("MULTIARCH")
    libraries.mkdir(parents=True)
    for name in ("kvd", "kvctl"):
        shutil.copy(harness.program(name), root / "usr/bin")
        for library in re.findall(r"=> (/\S+)", harness.run("ldd", harness.program(name))):
            if not (DEBIAN / library[1:]).exists():
                shutil.copy(library, libraries)
    layers = {"debian.tar": DEBIAN, "programs.tar": root}
    digests = []
    for name, source in layers.items():
        harness.run("tar", "-C", source, "--exclude=./var/cache", "--exclude=./usr/share",
                    "--exclude=./var/lib/apt", "-cf", directory / name, ".")
        digests.append("sha256:" + hashlib.sha256((directory / name).read_bytes()).hexdigest())
    images = {f"flotilla:{VERSION}": ["kvd"], "sandbox:test": ["sleep", "infinity"]}
    manifest = []
    for tag, entrypoint in images.items():
        manifest.append({"Config": f"{entrypoint[0]}.json", "RepoTags": [tag], "Layers": [*layers]})
        (directory / manifest[-1]["Config"]).write_text(json.dumps({
            "os": "linux", "architecture": harness.run("dpkg", "--print-architecture").strip(),
            "config": {"Entrypoint": entrypoint, "Env": ["PATH=/usr/bin:/bin"], "User": "7100"},
            "rootfs": {"type": "layers", "diff_ids": digests}}))
    (directory / "manifest.json").write_text(json.dumps(manifest))
    harness.run("tar", "-cf", "images.tar", "manifest.json", *layers,
                *(image["Config"] for image in manifest), cwd=directory)
    return directory / "images.tar"


class Plane(ControlPlane):
    def start(self, name, *flags):
        if name == "kube-apiserver":
            flags += ("--feature-gates=PodTopologyLabelsAdmission=true",
                      "--kubelet-preferred-address-types=InternalIP")
        return super().start(name, *flags)


class Kubernetes:
    """The control plane keeps its own data in a Flotilla node."""

    def __init__(self, add_cleanup):
        self.add_cleanup = add_cleanup
        server = etcd_rig.start_flotilla(add_cleanup, 1, [])
        self.directory = server.directory
        self.plane = Plane(add_cleanup, self.directory)
        self.api = self.plane.api
        self.kubectl = self.plane.kubectl
        self.plane.start_api_server([f"http://{server.etcd_endpoints[0]}"], 3600, 300)
        # A busy machine must not cost them their leadership.
        self.plane.start_component("kube-scheduler", "--leader-elect=false")
        self.plane.start_component(
            "kube-controller-manager", "--leader-elect=false",
            "--controllers=*,-node-lifecycle-controller",
            f"--flex-volume-plugin-dir={self.directory}/plugins")
        self.start_runtime()
        self.start_kubelet()
        self.start_dns()
        self.create_volumes()

    def start(self, *command):
        return store.Background(self.add_cleanup, self.directory, command)

    def helm(self, *arguments, **options):
        return harness.run(TOOLS / "helm/bin/helm", *arguments, env=self.plane.env,
                           cwd=self.directory, **options)

    def apply(self, *items):
        path = self.directory / "objects.json"
        path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
        self.kubectl("apply", "--validate=false", "-f", path)

    def mount_over(self, source, target):
        harness.run("mount", "--bind", source, target)

    def start_runtime(self):
        for command in ("link add pods type bridge", f"address add {GATEWAY}/16 dev pods",
                        "link set pods up"):
            harness.run("ip", *command.split())
        # The runtime and the kubelet have fixed paths in these directories.
        for target in ("/var/lib", "/var/log"):
            source = self.directory / target[1:]
            source.mkdir(parents=True)
            self.mount_over(source, target)
        self.add_cleanup(self.remove_containers)
        (self.directory / "cni").mkdir()
        # host-local hands out addresses in turn, so each new pod gets a new one.
        (self.directory / "cni/pods.conflist").write_text(json.dumps({
            "cniVersion": "0.4.0", "name": "pods", "plugins": [{
                "type": "bridge", "bridge": "pods",
                "ipam": {"type": "host-local", "subnet": "10.77.0.0/16", "gateway": GATEWAY}}]}))
        (self.directory / "containerd.toml").write_text(f"""
            version = 2
            disabled_plugins = ["io.containerd.internal.v1.opt"]
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "sandbox:test"
            restrict_oom_score_adj = true
            disable_apparmor = true
            cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{self.directory}/cni"}}
            """)
        self.runtime = self.start("containerd", "--config", "containerd.toml")
        self.runtime.wait_for_output("successfully booted")
        harness.run("ctr", "-n", "k8s.io", "images", "import", write_image(self.directory))

    def remove_containers(self):
        """Deletes their control groups and mounts, which would outlast the processes."""
        runc = ("runc", "--root", "/run/containerd/runc/k8s.io")
        for container in harness.run(*runc, "list", "--quiet", check=False).split():
            harness.run(*runc, "delete", "--force", container, check=False)
        harness.run("umount", "--lazy", "/var/lib", "/var/log")
        for line in reversed(pathlib.Path("/proc/mounts").read_text().splitlines()):
            if line.split()[1].startswith(f"{self.directory}/"):
                harness.run("umount", "--lazy", line.split()[1], check=False)

    def start_kubelet(self):
        for setting in KERNEL_SETTINGS:
            real, copy = pathlib.Path("/proc/sys", setting), self.directory / setting
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(real.read_text())
            self.mount_over(copy, real)
        (self.directory / "kubelet.json").write_text(json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "address": GATEWAY, "clusterDNS": [GATEWAY], "clusterDomain": "cluster.local",
            "resolvConf": "", "authorization": {"mode": "AlwaysAllow"},
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failSwapOn": False,
            "oomScoreAdj": 0, "makeIPTablesUtilChains": False, "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "1Mi"}, "volumePluginDir": "/var/lib/plugins"}))
        self.kubelet = self.start(
            PROGRAMS / "kubelet", "--config=kubelet.json", "--kubeconfig=kubeconfig",
            f"--hostname-override={HOST}", f"--node-ip={GATEWAY}",
            f"--node-labels={ZONE_LABEL}={ZONE}")
        self.kubelet.wait_for("the kubelet", lambda: any(
            condition["type"] == "Ready" and condition["status"] == "True"
            for node in self.api.get("/api/v1/nodes")["items"]
            for condition in node["status"].get("conditions", [])), 120)

    def start_dns(self):
        """Serves the records of headless Services by Kubernetes' rules, with a TTL of 5 s."""
        hosts = self.directory / "hosts"
        hosts.touch()
        server = self.start("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv",
                            "--no-hosts", f"--addn-hosts={hosts}", "--local=/#/", "--local-ttl=5",
                            "--bind-interfaces", f"--listen-address={GATEWAY}")
        server.wait_for_output("started")
        api, stop = Client(self.plane), threading.Event()

        def records():
            for item in api.get("/apis/discovery.k8s.io/v1/endpointslices")["items"]:
                service = item["metadata"]["labels"]["kubernetes.io/service-name"]
                domain = f"{service}.{item['metadata']['namespace']}.svc.cluster.local"
                for endpoint in item.get("endpoints") or []:
                    if endpoint["conditions"]["ready"]:
                        yield f"{endpoint['addresses'][0]} {domain}\n"
                        if "hostname" in endpoint:
                            yield f"{endpoint['addresses'][0]} {endpoint['hostname']}.{domain}\n"

        def follow():
            while not stop.wait(0.5):
                if (text := "".join(sorted(records()))) != hosts.read_text():
                    hosts.write_text(text)
                    server.process.send_signal(signal.SIGHUP)

        thread = threading.Thread(target=follow, daemon=True)
        thread.start()
        self.add_cleanup(lambda: stop.set() or thread.join())
        # Clients on the host resolve the same names.
        (self.directory / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
        self.mount_over(self.directory / "resolv.conf", "/etc/resolv.conf")

    def create_volumes(self):
        paths = [self.directory / f"volume-{number}" for number in range(VOLUMES)]
        for path in paths:
            path.mkdir()
        affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [
            {"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}
        volumes = [{
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name},
            "spec": {"capacity": {"storage": "20Gi"}, "accessModes": ["ReadWriteOnce"],
                     "local": {"path": str(path)}, "nodeAffinity": affinity},
        } for path in paths]
        self.apply(*volumes)
