"""Writers, listers and watchers of Kubernetes objects, and the checks of what they saw."""

import collections
import contextlib
import itertools
import json
import socket
import threading
import time

from kube_plane import ApiError, Client, name_of, path_of, version_of
from store import harness

NAMESPACES = [f"ns{number}" for number in range(4)]
TYPES = {"widgets": {"apiVersion": "flotilla.test/v1", "kind": "Widget"}}

Event = collections.namedtuple("Event", "version type name labels")


def assert_same(what, actual, expected):
    for index, (one, other) in enumerate(itertools.zip_longest(actual, expected)):
        assert one == other, f"{what}: number {index} is {one}, but must be {other}"


def versions_by_name(items):
    return [(name_of(item), version_of(item)) for item in items]


class Worker(threading.Thread):
    """Runs `work` with its own connection. Waiting for a worker raises its failure."""

    def __init__(self, plane, resource):
        super().__init__(daemon=True)
        self.api = Client(plane)
        self.resource = resource
        self.history = []
        self.errors = []  # server errors, after which the request was retried
        self.longest_seconds = 0
        self.failure = None
        self.stopping = threading.Event()
        plane.add_cleanup(self.stopping.set)

    def run(self):
        try:
            self.work()
        except Exception as error:
            self.failure = error

    def check(self):
        if self.failure:
            raise self.failure

    def wait_for_more(self, count):
        goal = len(self.history) + count
        harness.wait_for(f"a {type(self).__name__} of {self.resource} to make progress",
                         lambda: self.check() or len(self.history) >= goal)

    def stop(self):
        self.stopping.set()
        self.join(timeout=120)
        assert not self.is_alive()
        self.check()

    def retry(self, request, if_applied=None):
        """Returns None if a retry gets the status `if_applied`: an earlier attempt took effect."""
        started, errors_before = time.monotonic(), len(self.errors)
        while time.monotonic() < started + 60:
            try:
                return request()
            except ApiError as error:
                if error.status == if_applied and len(self.errors) > errors_before:
                    return None
                if error.status < 500:
                    raise
                self.errors.append(error)
            finally:
                self.longest_seconds = max(self.longest_seconds, time.monotonic() - started)
        raise self.errors[-1]


class Writer(Worker):
    """Creates, updates and deletes its own objects. `history` has the events that it caused."""

    def __init__(self, plane, resource, identity, pause):
        super().__init__(plane, resource)
        self.pause = pause
        self.identity = identity
        self.objects = collections.deque()
        self.acknowledged_version = 0

    def write(self, event, method, item):
        name = name_of(item)
        path = path_of(self.resource, *name)
        if method == "DELETE":
            self.retry(lambda: self.api.call(method, path), if_applied=404)
        else:
            labels = {"writer": self.identity, "step": str(len(self.history))}
            item["metadata"]["labels"] = labels
            target = path_of(self.resource, name[0]) if method == "POST" else path
            stored = (self.retry(lambda: self.api.call(method, target, item), if_applied=409)
                      or self.retry(lambda: self.api.get(path)))
            assert stored["metadata"]["labels"] == labels, stored
            self.acknowledged_version = version_of(stored)
            self.objects.append(stored)
        self.history.append((event, name, item["metadata"]["labels"]))

    def work(self):
        for number in itertools.count():
            if self.stopping.wait(self.pause):  # limits the rate
                return
            self.write("ADDED", "POST", {**TYPES.get(self.resource, {}), "metadata": {
                "name": f"{self.identity}-{number}",
                "namespace": NAMESPACES[number % len(NAMESPACES)]}})
            self.write("MODIFIED", "PUT", self.objects.popleft())
            if len(self.objects) > 20:
                self.write("DELETED", "DELETE", self.objects.popleft())


class Lister(Worker):
    """Lists whole and in pages, by turns. No list may be older than an acknowledged write."""

    def __init__(self, plane, resource, writers):
        super().__init__(plane, resource)
        self.writers = writers

    def work(self):
        for limit in itertools.cycle((0, 7)):
            if self.stopping.wait(0.2):  # limits the rate
                return
            floor = max(writer.acknowledged_version for writer in self.writers)
            version, items = self.retry(lambda: self.api.list(path_of(self.resource), limit))
            assert version >= floor, f"{self.resource} were listed at {version}, below {floor}"
            self.history.append((version, versions_by_name(items)))


class Watcher(Worker):
    """One watch, never resumed. The API server ends it if its own watch of the store fails."""

    def __init__(self, plane, resource):
        super().__init__(plane, resource)
        self.first_version, self.first_items = self.api.list(path_of(resource))
        self.stream = self.api.open("GET", path_of(resource), watch=1,
                                    resourceVersion=self.first_version)
        plane.add_cleanup(self.interrupt)
        self.start()

    def interrupt(self):
        with contextlib.suppress(OSError):
            self.api.connection.sock.shutdown(socket.SHUT_RDWR)
        self.join(timeout=30)

    def work(self):
        for event in map(json.loads, self.stream):
            item = event["object"]
            assert event["type"] != "ERROR", f"the watch of {self.resource} failed: {item}"
            self.history.append(Event(version_of(item), event["type"], name_of(item),
                                      item["metadata"].get("labels", {})))
        raise AssertionError(f"the watch of {self.resource} ended")

    def replay(self, version):
        """Returns what a list at `version` must contain. Fails if events are out of order."""
        self.check()
        state, previous = dict(versions_by_name(self.first_items)), self.first_version
        for event in self.history:
            assert event.version > previous, f"{event} follows version {previous}"
            previous = event.version
            if event.version <= version:
                existed = state.pop(event.name, None) is not None
                assert existed == (event.type != "ADDED"), f"an event is missing before {event}"
                if event.type != "DELETED":
                    state[event.name] = event.version
        return sorted(state.items())

    def wait_until_current(self, api):
        version, items = api.list(path_of(self.resource))
        harness.wait_for(f"the events of {self.resource} to add up to their list",
                         lambda: self.replay(version) == versions_by_name(items))


class Load:
    """Two writers, a lister and a watcher of one resource."""

    def __init__(self, plane, resource, name, pause=0.05):
        self.api = plane.api
        self.resource = resource
        self.watcher = Watcher(plane, resource)
        self.writers = [Writer(plane, resource, f"{name}{number}", pause) for number in range(2)]
        self.lister = Lister(plane, resource, self.writers)
        self.clients = [*self.writers, self.lister]
        for client in self.clients:
            client.start()

    def wait_for_more(self):
        for worker in (*self.writers, self.watcher):
            worker.wait_for_more(10)
        self.lister.wait_for_more(2)

    def errors(self):
        return [error for client in self.clients for error in client.errors]

    def finish(self):
        """Checks that the watch saw exactly the writes, and that every list agrees with it."""
        for client in self.clients:
            client.stop()
        self.watcher.wait_until_current(self.api)
        for writer in self.writers:
            seen = [event[1:] for event in self.watcher.history
                    if event.labels.get("writer") == writer.identity]
            assert_same(f"events of {self.resource}", seen, writer.history)
        for version, listed in self.lister.history:
            assert_same(f"{self.resource} at {version}", listed, self.watcher.replay(version))
        return (f"{self.resource}: {len(self.watcher.history)} events and "
                f"{len(self.lister.history)} lists agree; {len(self.errors())} retries; longest "
                f"request {max(client.longest_seconds for client in self.clients):.2f} s")
