"""Templates of Kubernetes' objects, as a real API server stores them.

A template has runs of eight or more of one letter, which kube_objects.go replaces: `j` by what the
objects of one workload share, `q` by what differs between objects, and `w` between versions.
"""

import base64
import contextlib
import hashlib
import pathlib
import sys

from servers import harness

import etcd_rig
from etcd_json import Gateway

sys.path.insert(0, str(harness.REPOSITORY / "tests/etcd"))
from kube_plane import ControlPlane, path_of  # noqa: E402

WORKLOAD, OBJECT, VERSION = "j" * 10, "q" * 10, "w" * 16
UID = "q" * 36
TIME, MICROTIME = "2026-01-01T00:00:00Z", "2026-01-01T00:00:00.000000Z"
SETTINGS = [f"{part}_{what}" for part in ("DATABASE", "CACHE", "QUEUE", "TRACING", "SEARCH")
            for what in ("HOST", "PORT", "USER", "POOL")]


def conditions(*types):
    return [{"type": one, "status": "True", "lastTransitionTime": TIME} for one in types]


def pod(containers):
    image = f"registry.example/{WORKLOAD}@sha256:{'j' * 64}"
    size = {"cpu": "500m", "memory": "512Mi"}
    probe = {"httpGet": {"path": "/healthz", "port": 8080}}
    names = ["app", "proxy", "logs"][:containers]
    return {
        "metadata": {
            "labels": {"app": WORKLOAD, "pod-template-hash": WORKLOAD},
            "ownerReferences": [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": WORKLOAD,
                                 "uid": "j" * 36, "controller": True}]},
        "spec": {"nodeName": f"node-{OBJECT}", "containers": [
            {"name": name, "image": image, "resources": {"requests": size, "limits": size},
             "readinessProbe": probe,
             "env": [{"name": one, "value": WORKLOAD} for one in SETTINGS[:12 + 2 * containers]]}
            for name in names]},
        "status": {
            "phase": "Running", "startTime": TIME, "message": VERSION,
            "conditions": conditions("Initialized", "Ready", "ContainersReady", "PodScheduled"),
            "containerStatuses": [
                {"name": name, "image": image, "imageID": image, "ready": True,
                 "containerID": f"containerd://{'q' * 64}",
                 "state": {"running": {"startedAt": TIME}}} for name in names]}}


def node():
    size = {"cpu": "16", "memory": "64Gi", "pods": "110"}
    return {
        "metadata": {"labels": {"kubernetes.io/hostname": f"node-{OBJECT}"}},
        "status": {
            "capacity": size, "allocatable": size,
            "conditions": conditions("Ready", "MemoryPressure", "DiskPressure", "PIDPressure"),
            "nodeInfo": {"machineID": UID, "systemUUID": UID, "bootID": VERSION},
            "images": [{"names": [f"registry.example/{WORKLOAD}/{WORKLOAD}@sha256:{'j' * 64}",
                                  f"registry.example/{WORKLOAD}/{WORKLOAD}:{WORKLOAD}"],
                        "sizeBytes": 10**8} for _ in range(50)]}}


def lease():
    return {"metadata": {"ownerReferences": [
                {"apiVersion": "v1", "kind": "Node", "name": f"node-{OBJECT}", "uid": UID}]},
            "spec": {"holderIdentity": VERSION, "leaseDurationSeconds": 40, "renewTime": MICROTIME}}


def event():
    return {"metadata": {}, "reason": "Pulled", "type": "Normal", "count": 1,
            "message": f'Pulled the image "registry.example/{WORKLOAD}:{WORKLOAD}" in {VERSION}',
            "involvedObject": {"apiVersion": "v1", "kind": "Pod", "namespace": "default",
                               "name": f"{WORKLOAD}-{OBJECT}", "uid": UID},
            "source": {"component": "kubelet", "host": f"node-{OBJECT}"},
            "firstTimestamp": TIME, "lastTimestamp": TIME}


OBJECTS = {"pod": ("pods", pod(3)), "small-pod": ("pods", pod(1)), "node": ("nodes", node()),
           "lease": ("leases", lease()), "event": ("events", event())}


def record(directory):
    with contextlib.ExitStack() as stack:
        etcd = etcd_rig.start_etcd(stack.callback)
        plane = ControlPlane(stack.callback, etcd.directory)
        plane.start_api_server([f"http://{etcd.address}"], 3600)
        harness.wait_for("a namespace",
                         lambda: plane.api.status(path_of("namespaces", name="default")) == 200)
        plane.api.create("serviceaccounts", "default", "default",
                         automountServiceAccountToken=False)
        for kind, (resource, item) in OBJECTS.items():
            name = f"{kind}-{WORKLOAD}-{OBJECT}"
            path = path_of(resource, None if resource == "nodes" else "default")
            stored = plane.api.call("POST", path,
                                    {**item, "metadata": {**item["metadata"], "name": name}})
            if "status" in item:
                plane.api.call("PUT", f"{path}/{name}/status", {**stored, "status": item["status"]})
            [value] = (one["value"] for key, one in Gateway(etcd.address).everything().items()
                       if key.endswith(f"/{name}"))
            (directory / kind).write_bytes(
                base64.b64decode(value).replace(stored["metadata"]["uid"].encode(), UID.encode()))


def templates():
    """Returns their directory. It runs the API server only if this file has changed."""
    digest = hashlib.sha256(pathlib.Path(__file__).read_bytes()).hexdigest()[:12]
    directory = harness.REPOSITORY / "build/tools/kube-objects" / digest
    if not all((directory / kind).exists() for kind in OBJECTS):
        directory.mkdir(parents=True, exist_ok=True)
        record(directory)
    return directory
