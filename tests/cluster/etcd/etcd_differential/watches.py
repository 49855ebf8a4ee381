"""Compares a watch stream on each server of a Mirror.

Batching and the interleaving of watchers depend on timing, even between two runs of etcd. The
comparison is therefore of each watcher's events and cancellations between two progress responses.
"""

import collections

import harness

NO_WATCH = -1  # the watch id of progress responses and of refusals
RESPONSES_MAX = 10000


class Stream:
    """One server's stream. It checks the order of each watcher's responses as they arrive."""

    def __init__(self, client):
        self.client = client
        self.call = client.stream("Watch")
        self.received = collections.defaultdict(dict)  # by watch id, since the last drain
        self.complete = {}  # by watch id: the revision up to which every event has arrived
        self.responses = 0  # addressed to a watcher
        self.fragments = 0

    def read_until(self, wanted):
        for _ in range(RESPONSES_MAX):
            response = self.call.receive()
            if "error" in response:
                raise AssertionError(f"the watch stream failed: {response}")
            self.record(response)
            if wanted(response):
                return response
        raise AssertionError(f"none of {RESPONSES_MAX} watch responses was the awaited one")

    def record(self, response):
        watch_id = response.get("watch_id", 0)
        header = response["header"].get("revision", 0)
        if watch_id == NO_WATCH:
            return
        self.responses += 1
        if response.get("created"):
            self.complete[watch_id] = 0
        elif watch_id not in self.complete:
            raise AssertionError(f"a response precedes its watcher's creation: {response}")
        elif response.get("canceled"):
            self.received[watch_id].setdefault("cancellations", []).append(response)
        elif "events" in response:
            revisions = [event["kv"]["mod_revision"] for event in response["events"]]
            order = [self.complete[watch_id] + 1, *revisions, header]
            if order != sorted(order):
                raise AssertionError(f"watcher {watch_id}: the next revision, the events and the "
                                     f"header are out of order: {order}")
            fragment = response.get("fragment", False)
            self.fragments += fragment
            self.complete[watch_id] = revisions[-1] - 1 if fragment else revisions[-1]
            self.received[watch_id].setdefault("events", []).extend(response["events"])
        else:
            self.complete[watch_id] = max(self.complete[watch_id], header)
            self.received[watch_id]["notified"] = True

    def create(self, request):
        self.call.send({"create_request": request})
        return self.read_until(lambda response: response.get("created"))

    def progress(self, count=1):
        for _ in range(count):
            self.call.send({"progress_request": {}})
        for _ in range(count):
            last = self.read_until(lambda response: response.get("watch_id") == NO_WATCH)
        return last

    def flush_etcd(self):
        """In etcd 3.4, progress can overtake events. Once no watcher lags, every event is queued,
        and each progress response overtakes that queue with a probability of at most 1/2."""
        def queue_is_empty():
            before = self.responses
            self.progress(32)
            return self.responses == before

        url = f"http://{self.client.endpoints[0]}/metrics"
        harness.wait_for("etcd's watchers to catch up",
                         lambda: "mvcc_slow_watcher_total 0\n" in harness.fetch(url)[1])
        harness.wait_for("etcd's queued events", queue_is_empty, pause=0)

    def drain(self):
        """Requests progress. Returns the response, and what each watcher received before it."""
        if self.client.is_etcd:
            self.flush_etcd()
        progress = self.progress()
        self.complete = dict.fromkeys(self.complete, progress["header"]["revision"])
        received, self.received = self.received, collections.defaultdict(dict)
        return progress, received


class Watches:
    def __init__(self, mirror):
        self.mirror = mirror
        self.reference, self.subject = self.streams = [Stream(each) for each in mirror.clients]
        self.requests = {}  # by watch id, with the compaction revision at the time of creation

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for stream in self.streams:
            stream.call.close()

    def create(self, request):
        """Returns the watch id."""
        mirror = self.mirror
        created = mirror.compare("Watch", request, self.reference.create(request),
                                 self.subject.create(mirror.translate(request)))
        watch_id = created.get("watch_id", 0)
        if created.get("canceled"):
            mirror.seen["watch", created["cancel_reason"]] += 1
            return watch_id
        self.requests[watch_id] = {**request, "compacted": mirror.compacted}
        if 0 != request.get("start_revision", 0) < mirror.compacted:
            for stream in self.streams:
                stream.read_until(lambda response: response.get("canceled"))
            mirror.seen["watch", "compacted"] += 1
            self.cancel(watch_id)  # Until then, etcd regards the id as taken.
        return watch_id

    def cancel(self, watch_id):
        self.compare()  # A cancellation may drop events that are in flight.
        for stream in self.streams:
            stream.call.send({"cancel_request": {"watch_id": watch_id}})
        self.compare()
        self.requests.pop(watch_id, None)

    def compare(self):
        progress, (expected, actual) = zip(*(stream.drain() for stream in self.streams))
        self.mirror.compare("WatchProgress", {}, *progress)
        for watch_id in sorted({*expected, *actual}):
            self.mirror.seen.update(("watch", kind) for kind in expected[watch_id])
            self.mirror.compare("WatchEvents", self.requests.get(watch_id, {}),
                                expected[watch_id], actual[watch_id])
