"""Remembers which node leads the shard of a key. Thread-safe, and does no I/O.

A node forwards what it does not lead, so a wrong route costs a hop and never a wrong result.
"""

from __future__ import annotations

import bisect
import math
import threading
import time
from collections.abc import Iterable

from ._hash import xxh64
from ._proto import Message

# A short program gains nothing from more connections.
DETOURS_BEFORE_DISCOVERY = 16
# The pause after a discovery doubles between these bounds while requests keep taking detours.
_PAUSE_MIN = 0.5
_PAUSE_MAX = 30.0


def first_key(kind: str, request: Message) -> bytes | None:
    """Returns a key whose shard's leader can serve the request, unless that spans shards."""
    if kind not in ("batch", "execute"):
        return getattr(request, "key", None)
    operations = request.operations if kind == "batch" else (*request.success, *request.failure)
    return next((getattr(getattr(one, one.WhichOneof("operation")), "key", None)
                 for one in operations), None)


class _Shards:
    """The shards of one keyspace, by their first keys, or first slots as two bytes."""

    def __init__(self, listed: Iterable[Message]) -> None:
        shards = list(listed)
        self._hashed = any(one.past_last_slot for one in shards)
        starts = sorted(
            (one.first_slot.to_bytes(2, "big") if self._hashed else one.start, one.group_id)
            for one in shards if self._hashed or one.start or one.end or not one.keys_hidden)
        self._starts = [start for start, _ in starts]
        self._groups = [0, *(group for _, group in starts)]

    def group_of(self, key: bytes | None) -> int:
        if key is None:
            return int(self._groups[1]) if len(self._groups) == 2 else 0
        if self._hashed:
            key = (xxh64(key) >> 48).to_bytes(2, "big")
        return int(self._groups[bisect.bisect_right(self._starts, key)])


class Routes:
    """Group and node ids are 0 if they are unknown."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._shards: dict[str, _Shards] = {}
        # Until a second group has responded for a keyspace, its shards need not be listed.
        self._only_group: dict[str, int] = {}
        # A transaction begins before its keys are known, so it follows the keyspace's last one.
        self._last_committed: dict[str, int] = {}
        self._leaders: dict[int, int] = {}
        self._outdated: set[str] = set()
        self._wanted: set[int] = set()
        self._detours = 0
        self._discovering = False
        self._pause = _PAUSE_MIN
        self._discovered_at = -math.inf

    def group_of(self, keyspace: str, key: bytes | None) -> int:
        """Without a key, it returns the group in which a new transaction is likely to commit."""
        if key is None and keyspace in self._last_committed:
            return self._last_committed[keyspace]
        shards = self._shards.get(keyspace)
        return shards.group_of(key) if shards else self._only_group.get(keyspace, 0)

    def leader_of(self, group: int) -> int:
        return self._leaders.get(group, 0)

    def learn(self, keyspace: str, key: bytes | None, asked_node: int, response: Message) -> bool:
        """Takes the response to a request that was routed by `key`.

        Returns whether the caller must begin a discovery, and call discovered() at its end.
        """
        # The responses of transactions have no header, and name a group only if there was one.
        origin = response.header if hasattr(response, "header") else response
        group, leader = origin.group_id, origin.leader_id or getattr(origin, "node_id", 0)
        if not group or not leader or not asked_node:
            return False
        if key is None:
            self._last_committed[keyspace] = group
        expected = self.group_of(keyspace, key)
        self._leaders[group] = leader
        self._only_group.setdefault(keyspace, group)
        if leader == asked_node and group == expected:
            return False
        with self._lock:
            if group != expected and (keyspace in self._shards
                                      or group != self._only_group[keyspace]):
                self._outdated.add(keyspace)
            if leader == asked_node:
                return False
            self._wanted.add(leader)
            self._detours += 1
            since = time.monotonic() - self._discovered_at
            if self._discovering or self._detours < DETOURS_BEFORE_DISCOVERY or since < self._pause:
                return False
            doubled = 2 * self._pause
            self._pause = _PAUSE_MIN if since > doubled else min(doubled, _PAUSE_MAX)
            self._discovering = True
            return True

    def take_outdated(self) -> set[str]:
        """Returns the keyspaces whose shards are to be listed."""
        with self._lock:
            outdated, self._outdated = self._outdated, set()
        return outdated

    def take_wanted(self) -> set[int]:
        """Returns the leaders that requests have reached only through another node."""
        with self._lock:
            wanted, self._wanted = self._wanted, set()
        return wanted

    def set_shards(self, keyspace: str, shards: list[Message]) -> None:
        for one in shards:
            if one.load.leader_id:
                self._leaders.setdefault(one.group_id, one.load.leader_id)
        self._shards[keyspace] = _Shards(shards)

    def discovered(self) -> None:
        self._detours = 0
        self._discovered_at = time.monotonic()
        self._discovering = False
