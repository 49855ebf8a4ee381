"""Parses endpoints, chooses the one to use, and owns the connections. Thread-safe."""

from __future__ import annotations

import math
import re
import threading
import time
from collections.abc import Callable, Iterable

from . import _encode as encode
from . import _fork, errors
from ._pipeline import PIPELINE, TRANSACT, Pipeline
from ._transport import Call, Channel, Linger, Metadata, Stream

_GRPC_TARGET = re.compile(r"(unix|unix-abstract|dns|ipv4|ipv6):(?!\d+$).+")
_HOST_PORT = re.compile(
    r"(?:http://)?(?P<host>\[[0-9A-Za-z:.%]+\]|[\w.-]*):(?P<port>[0-9]{1,5})/?")


def parse_endpoints(given: str | Iterable[str]) -> list[str]:
    listed = (given.replace(",", " ").split() if isinstance(given, str)
              else encode.items("endpoints", given))
    addresses = []
    for one in listed:
        endpoint = encode.text("an endpoint", one).strip()
        match = _HOST_PORT.fullmatch(endpoint)
        if match and 0 < int(match["port"]) < 65536:
            addresses.append(f"{match['host'] or '127.0.0.1'}:{int(match['port'])}")
        elif _GRPC_TARGET.fullmatch(endpoint):
            addresses.append(endpoint)
        else:
            raise errors.BadRequestError(
                f"invalid endpoint {endpoint!r}; write host:port, such as 127.0.0.1:7101")
    if not addresses:
        raise errors.BadRequestError("no endpoints; give at least one host:port")
    return list(dict.fromkeys(addresses))


class _ClusterChannel:
    """Names the cluster in each call, so that a node of another one refuses it.

    A greeting is not enough, because gRPC reconnects an idle channel without notice.
    """

    def __init__(self, channel: Channel, cluster_id: Callable[[], int]) -> None:
        self._channel = channel
        self._cluster_id = cluster_id

    def _named(self, metadata: Metadata) -> Metadata:
        cluster_id = self._cluster_id()
        return (*metadata, ("flotilla-cluster-id", str(cluster_id))) if cluster_id else metadata

    def call(self, method: str, request: bytes, timeout: float, metadata: Metadata) -> Call:
        return self._channel.call(method, request, timeout, self._named(metadata))

    def stream(self, method: str, timeout: float, metadata: Metadata,
               linger: Linger | None = None) -> Stream:
        return self._channel.stream(method, timeout, self._named(metadata), linger)

    def subscribe(self, method: str, request: bytes, metadata: Metadata) -> Call:
        return self._channel.subscribe(method, request, self._named(metadata))

    def close(self) -> None:
        self._channel.close()


class Connection:
    """A channel and what is known about its health. Times are from time.monotonic()."""

    def __init__(self, address: str, connect: Callable[[str], Channel]) -> None:
        _fork.opening(self)
        self.address = address
        self.channel = connect(address)
        self.pipeline = Pipeline(self.channel, PIPELINE)
        self.transactions = Pipeline(self.channel, TRANSACT)
        self.node_id = 0  # From the last greeting. It is 0 before, and with old nodes.
        self.heard_at = -math.inf  # When the last response arrived.
        self.served_at = -math.inf  # When the last one arrived that was more than a greeting.
        self.silent_since: float | None = None  # The first timeout since `heard_at`.
        self.routed_since = math.inf  # When the first request since `heard_at` was routed here.
        self.abandoned_since = math.inf  # When the first cancelled attempt since `heard_at` began.
        self.denied = False  # Whether the node has refused the credentials since `heard_at`.
        self.users = 0  # Guarded by the lock of Endpoints.

    def heard(self, *, served: bool) -> None:
        self.heard_at = time.monotonic()
        if served:
            self.served_at = self.heard_at
        self.silent_since = None
        self.routed_since = self.abandoned_since = math.inf
        self.denied = False

    def close(self) -> None:
        self.channel.close()
        _fork.closed(self)


class Endpoints:
    """Chooses the wanted node if it is known to work, and otherwise an endpoint, which forwards.

    That is the endpoint whose last failure is oldest, and at first the first one listed.
    """

    def __init__(self, addresses: list[str], connect: Callable[[str], Channel],
                 silence_max: float) -> None:
        """Requests are not routed to a node that has not responded to one for `silence_max`."""
        self._connect = connect
        self._silence_max = silence_max
        self._lock = threading.Lock()
        self._failed_at = dict.fromkeys(addresses, -math.inf)
        self._current: dict[str, Connection] = {}
        self._retired: set[Connection] = set()  # Replaced, but other calls still use them.
        self._working: dict[int, Connection] = {}  # By node id.
        self._cluster_id = 0
        self._silence = math.inf  # How long probes have waited since the last response.
        self._silence_until = -math.inf  # When the last of those waits ended.
        self._closed = False

    def acquire(self, node_id: int = 0, address: str = "") -> Connection | None:
        """Returns the connection to use until release(), or None after close()."""
        with self._lock:
            if self._closed:
                return None
            if self.reaches(node_id):
                connection = self._working[node_id]
                connection.routed_since = min(connection.routed_since, time.monotonic())
            else:
                address = address or self.preferred()
                if address not in self._current:
                    self._current[address] = Connection(address, self._channel_to)
                connection = self._current[address]
            connection.users += 1
            return connection

    def _channel_to(self, address: str) -> Channel:
        channel = self._connect(address)
        return (channel if address in self._failed_at
                else _ClusterChannel(channel, lambda: self._cluster_id))

    def reaches(self, node_id: int) -> bool:
        connection = self._working.get(node_id)
        # This also notices requests that were cancelled before their own stall timeout.
        return (connection is not None
                and time.monotonic() - connection.routed_since < self._silence_max)

    def preferred(self) -> str:
        return min(self._failed_at, key=self._failed_at.__getitem__)

    def greeted(self, connection: Connection, cluster_id: int, node_id: int) -> bool:
        """Records which node has responded. Returns False if it must not get any request."""
        with self._lock:
            if cluster_id != self._cluster_id:
                # From here, a node's own address may lead to another cluster.
                if connection.address not in self._failed_at:
                    return False
                self._cluster_id = cluster_id
                self._working.clear()
            self._stop_routing_to(connection)
            connection.node_id = node_id
            if node_id and self._current.get(connection.address) is connection:
                self._working[node_id] = connection
            return True

    def add_silence(self, since: float) -> float:
        """Records that a probe has waited in vain from `since` until now.

        Returns how long probes have waited since any node responded, or infinity if none ever has.
        """
        with self._lock:
            for connection in self._current.values():
                self._end_silence(connection)
            now = time.monotonic()
            self._silence += now - max(since, self._silence_until)
            self._silence_until = now
            return self._silence

    def _end_silence(self, connection: Connection) -> None:
        if connection.heard_at > self._silence_until:
            self._silence, self._silence_until = 0, connection.heard_at

    def _stop_routing_to(self, connection: Connection) -> None:
        if self._working.get(connection.node_id) is connection:
            del self._working[connection.node_id]

    def retain(self, connection: Connection) -> None:
        """Adds a user to a connection that the caller has acquired."""
        with self._lock:
            connection.users += 1

    def release(self, connection: Connection) -> None:
        with self._lock:
            connection.users -= 1
            if connection.users or connection not in self._retired:
                return
            self._retired.remove(connection)
        connection.close()

    def avoid(self, connection: Connection, *, reconnect: bool = False, penalty: float = 0) -> None:
        """Prefers the other endpoints from now on. The caller has acquired `connection`."""
        with self._lock:
            if self._current.get(connection.address) is not connection:
                return
            self._stop_routing_to(connection)
            is_endpoint = connection.address in self._failed_at
            if is_endpoint:
                self._failed_at[connection.address] = time.monotonic() + penalty
            if reconnect or not is_endpoint:
                self._end_silence(connection)
                self._retired.add(self._current.pop(connection.address))

    def close(self) -> None:
        with self._lock:
            self._closed = True
            connections = [*self._current.values(), *self._retired]
            self._current.clear()
            self._retired.clear()
            self._working.clear()
        for connection in connections:
            connection.close()
