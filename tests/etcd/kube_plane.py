"""A Kubernetes control plane on loopback, and a client of its API."""

import http.client
import json
import re
import secrets
import select
import ssl
import urllib.parse

import store
import harness  # in tests/cluster, which `store` puts on sys.path

PROGRAMS = harness.REPOSITORY / "build/tools/kubernetes/bin"
COMPACTION_SECONDS = 10
GROUPS = {"deployments": "apps", "leases": "coordination.k8s.io", "widgets": "flotilla.test",
          "customresourcedefinitions": "apiextensions.k8s.io"}


def path_of(resource, namespace=None, name=None):
    return ((f"/apis/{GROUPS[resource]}/v1" if resource in GROUPS else "/api/v1")
            + (f"/namespaces/{namespace}" if namespace else "") + f"/{resource}"
            + (f"/{name}" if name else ""))


def version_of(item):
    return int(item["metadata"]["resourceVersion"])


def name_of(item):
    return item["metadata"].get("namespace"), item["metadata"]["name"]


class ApiError(AssertionError):
    def __init__(self, status, message):
        super().__init__(f"{status} {message}")
        self.status = status


class Client:
    """One connection to the API server, for one thread."""

    def __init__(self, plane):
        self.headers = {"Authorization": f"Bearer {plane.token}",
                        "Content-Type": "application/json"}
        self.connection = http.client.HTTPSConnection(
            "127.0.0.1", plane.port, timeout=600,
            context=ssl.create_default_context(cafile=plane.certificate))
        plane.add_cleanup(self.connection.close)

    def open(self, method, path, body=None, **query):
        idle = self.connection.sock
        if idle and select.select([idle], [], [], 0)[0]:  # The server closes idle connections.
            self.connection.close()
        self.connection.request(method, f"{path}?{urllib.parse.urlencode(query)}",
                                body and json.dumps(body), self.headers)
        response = self.connection.getresponse()
        if response.status >= 300:
            raise ApiError(response.status, f"{method} {path}: {response.read().decode()}")
        return response

    def call(self, method, path, body=None, **query):
        return json.load(self.open(method, path, body, **query))

    def get(self, path, **query):
        return self.call("GET", path, **query)

    def status(self, path, **query):
        """The HTTP status of a GET, or 0 if the server is down."""
        try:
            self.open("GET", path, **query).read()
            return 200
        except ApiError as error:
            return error.status
        except OSError:
            self.connection.close()
            return 0

    def create(self, resource, namespace, name, **fields):
        body = {"metadata": {"name": name}, **fields}
        return self.call("POST", path_of(resource, namespace), body)

    def list(self, path, limit=0):
        """Returns the version and items of a consistent list, read in pages of `limit`."""
        page = self.get(path, limit=limit)
        version, items = version_of(page), page["items"]
        while token := page["metadata"].get("continue"):
            page = self.get(path, limit=limit, **{"continue": token})
            assert version_of(page) == version and len(page["items"]) <= limit, page
            items += page["items"]
        return version, items

    def metric(self, pattern):
        """The sum of the API server's metrics whose name and labels match."""
        page = self.open("GET", "/metrics").read().decode()
        return sum(map(float, re.findall(rf"^{pattern}.* (\S+)$", page, re.M)))


class ControlPlane:
    """Starts the components. Their only kubeconfig names this API server."""

    def __init__(self, add_cleanup, directory):
        self.add_cleanup = add_cleanup
        self.directory = directory
        [self.port] = harness.free_ports(1)
        self.url = f"https://127.0.0.1:{self.port}"
        self.token = secrets.token_hex()
        self.certificate = directory / "kube.crt"
        self.env = store.environment(HOME=directory, KUBECONFIG=directory / "kubeconfig")
        harness.run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kube",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", "kube.key",
                    "-out", self.certificate, cwd=directory)
        (directory / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        (directory / "kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "clusters": [{"name": "test", "cluster": {
                "server": self.url, "certificate-authority": str(self.certificate)}}]}))
        self.api = Client(self)

    def start(self, name, *flags):
        command = [PROGRAMS / name, "--bind-address=127.0.0.1", *flags]
        return store.Background(self.add_cleanup, self.directory, command, self.env)

    def start_api_server(self, urls, event_ttl_seconds, compaction_seconds=COMPACTION_SECONDS,
                         start_seconds=120, flags=()):
        server = self.start(
            "kube-apiserver", *([f"--etcd-servers={','.join(urls)}"] if urls else []), *flags,
            f"--secure-port={self.port}",
            f"--etcd-compaction-interval={compaction_seconds}s",
            f"--event-ttl={event_ttl_seconds}s",
            # Lists and watches of secrets go straight to the store.
            "--watch-cache-sizes=secrets#0",
            # The endpoint reconciler refuses a loopback address.
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
            "--external-hostname=127.0.0.1", "--service-cluster-ip-range=127.77.0.0/24",
            "--tls-cert-file=kube.crt", "--tls-private-key-file=kube.key",
            f"--service-account-issuer={self.url}", "--service-account-key-file=kube.key",
            "--service-account-signing-key-file=kube.key", "--token-auth-file=tokens.csv",
            "--authorization-mode=RBAC", "--anonymous-auth=false",
            "--shutdown-watch-termination-grace-period=1s",
            # No kubelet reports that the nodes are ready.
            "--disable-admission-plugins=TaintNodesByCondition")
        server.wait_for("the API server", lambda: self.api.status("/readyz") == 200, start_seconds)
        return server

    def start_component(self, name, *flags):
        return self.start(name, "--kubeconfig=kubeconfig", f"--master={self.url}",
                          "--secure-port=0", "--leader-elect", *flags)

    def start_scheduler(self):
        return self.start_component("kube-scheduler")

    def start_controller_manager(self):
        return self.start_component(
            "kube-controller-manager", "--controllers=*,-node-lifecycle-controller",
            f"--flex-volume-plugin-dir={self.directory}/plugins")

    def kubectl(self, *arguments):
        return harness.run(PROGRAMS / "kubectl", "--kubeconfig=kubeconfig", f"--server={self.url}",
                           *arguments, cwd=self.directory, env=self.env, timeout=120)
