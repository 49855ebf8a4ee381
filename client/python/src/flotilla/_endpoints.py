"""Parses endpoints, chooses the one to use, and owns the connections. Thread-safe."""

from __future__ import annotations

import math
import re
import threading
import time
from collections.abc import Callable, Iterable

from . import _encode as encode
from . import _fork, errors
from ._transport import Channel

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


class Connection:
    """A channel and what is known about its health. Times are from time.monotonic()."""

    def __init__(self, address: str, connect: Callable[[str], Channel]) -> None:
        _fork.opening(self)
        self.address = address
        self.channel = connect(address)
        self.heard_at = -math.inf  # When the last response arrived.
        self.served_at = -math.inf  # When the last one arrived that was more than a greeting.
        self.silent_since: float | None = None  # The first timeout since `heard_at`.
        self.denied = False  # Whether the node has refused the credentials since `heard_at`.
        self.users = 0  # Guarded by the lock of Endpoints.

    def heard(self, *, served: bool) -> None:
        self.heard_at = time.monotonic()
        if served:
            self.served_at = self.heard_at
        self.silent_since = None
        self.denied = False

    def close(self) -> None:
        self.channel.close()
        _fork.closed(self)


class Endpoints:
    """Sends all requests to one node, which forwards them, until that node fails.

    The choice is the endpoint whose last failure is oldest, and at first the first one listed.
    """

    def __init__(self, addresses: list[str], connect: Callable[[str], Channel]) -> None:
        self._connect = connect
        self._lock = threading.Lock()
        self._failed_at = dict.fromkeys(addresses, -math.inf)
        self._current: dict[str, Connection] = {}
        self._retired: set[Connection] = set()  # Replaced, but other calls still use them.
        self._closed = False

    def acquire(self) -> Connection | None:
        """Returns the connection to use until release(), or None after close()."""
        with self._lock:
            if self._closed:
                return None
            address = min(self._failed_at, key=self._failed_at.__getitem__)
            if address not in self._current:
                self._current[address] = Connection(address, self._connect)
            connection = self._current[address]
            connection.users += 1
            return connection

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
            self._failed_at[connection.address] = time.monotonic() + penalty
            if reconnect:
                self._retired.add(self._current.pop(connection.address))

    def close(self) -> None:
        with self._lock:
            self._closed = True
            connections = [*self._current.values(), *self._retired]
            self._current.clear()
            self._retired.clear()
        for connection in connections:
            connection.close()
