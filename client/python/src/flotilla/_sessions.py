"""Request ids for exactly-once writes, and session tokens for read-your-writes. Thread-safe."""

from __future__ import annotations

import re
import threading
from dataclasses import dataclass, field

from . import errors
from ._proto import Message
from ._retry import RANDOM

# The server keeps at least this many results for each client id.
WINDOW = 4000


@dataclass
class _Writer:
    """The sequence numbers of one client id."""

    client_id: int
    since: int  # A cluster timestamp from before the first write.
    next: int = 1
    lowest: int = 1  # No lower number will be sent again.
    finished: set[int] = field(default_factory=set)  # Finished numbers above `lowest`.


@dataclass(frozen=True)
class RequestId:
    writer: _Writer
    sequence: int

    def stamp(self, header: Message) -> None:
        header.client_id = self.writer.client_id
        header.sequence = self.sequence
        header.since = self.writer.since
        header.acknowledged_below = self.writer.lowest


class Sessions:
    """What one client has written and seen, in one process."""

    def __init__(self, seen: int = 0) -> None:
        self._lock = threading.Lock()
        self._writer: _Writer | None = None
        self._cluster_time = 1  # The newest timestamp that the cluster itself has sent.
        self.seen = seen  # The newest timestamp that SESSION reads must reflect.

    def note_cluster_time(self, timestamp: int) -> None:
        with self._lock:
            self._cluster_time = max(self._cluster_time, timestamp)

    def note_seen(self, timestamp: int) -> None:
        with self._lock:
            self.seen = max(self.seen, timestamp)

    def begin_write(self) -> RequestId:
        """Returns a new id. The caller passes it to end_write() when it will not resend it."""
        with self._lock:
            writer = self._writer
            # A new client id keeps one slow write from blocking the rest or losing its result.
            if writer is None or writer.next - writer.lowest >= WINDOW:
                writer = self._writer = _Writer(RANDOM.randrange(1, 2**64), self._cluster_time)
            writer.next += 1
            return RequestId(writer, writer.next - 1)

    def end_write(self, request: RequestId) -> None:
        writer = request.writer
        with self._lock:
            writer.finished.add(request.sequence)
            while writer.lowest in writer.finished:
                writer.finished.remove(writer.lowest)
                writer.lowest += 1

    def expired(self, request: RequestId, timestamp: int) -> None:
        """Retires a client id that the server had forgotten by `timestamp`."""
        with self._lock:
            self._cluster_time = max(self._cluster_time, timestamp)
            if self._writer is request.writer:
                self._writer = None


def _crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def encode_token(timestamp: int) -> str:
    """Returns a session token in the format of base/session_token.h."""
    head = f"1{timestamp:016x}"
    return f"{head}{_crc32c(head.encode()):08x}"


def decode_token(token: str) -> int:
    if not token:
        return 0
    if re.fullmatch("1[0-9a-f]{24}", token) and encode_token(int(token[1:17], 16)) == token:
        return int(token[1:17], 16)
    raise errors.BadRequestError("the session token is corrupt; pass it on unchanged")
