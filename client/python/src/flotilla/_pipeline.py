"""Lets the concurrent requests of one connection share the messages of a stream. Thread-safe."""

from __future__ import annotations

import contextlib
import itertools
import threading
from collections.abc import Iterator

from google.protobuf.message import DecodeError

from ._background import Background
from ._proto import Message, message_class
from ._transport import Channel, Ended, Metadata, Op, Signal, Wait

PIPELINE = "/flotilla.v1.KV/Pipeline"
# A larger request has a call of its own, so that small ones do not wait behind it.
SHARED_BYTES_MAX = 32 << 10
# An unused stream is closed, because it counts against the user's limit and takes threads.
IDLE_SECONDS = 2.0
# With more requests in flight, a message waits for others: for each request about as long as this
# library takes to make one.
_UNDELAYED_REQUESTS = 4
_LINGER_STEP = 50e-6
_LINGER_MAX = 2e-3
_STREAM_SECONDS = 30 * 86_400
_MALFORMED = Ended(14, "the response is malformed")


class Slot:
    """Where one request gets its response. `signal` delivers b"" then, or the stream's end."""

    def __init__(self, signal: Signal) -> None:
        self.signal = signal
        self.response: Message = None


class _SharedStream:
    def __init__(self, channel: Channel, metadata: Metadata) -> None:
        self.metadata = metadata
        # By request id. A slot leaves with its response.
        self.slots: dict[int, Slot] = {}
        self.stream = channel.stream(PIPELINE, _STREAM_SECONDS, metadata, self._linger)

    def _linger(self) -> float:
        # Otherwise each small response would lead to a small request, which costs as much as a
        # large one.
        return min(max(len(self.slots) - _UNDELAYED_REQUESTS, 0) * _LINGER_STEP, _LINGER_MAX)


class Pipeline:
    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._lock = threading.Lock()
        self._ids = itertools.count(1)
        self._current: _SharedStream | None = None
        # The requests that have calls of their own. A finalizer may end one, so it takes no lock.
        self._lone: set[object] = set()

    def is_in_use(self) -> bool:
        """Returns whether a new request is to share a stream, and not have a call of its own."""
        return self._current is not None or bool(self._lone)

    @contextlib.contextmanager
    def lone_request(self) -> Iterator[None]:
        self._lone.add(mark := object())
        try:
            yield
        finally:
            self._lone.discard(mark)

    @contextlib.contextmanager
    def shared_request(self, batch: Message, metadata: Metadata,
                       background: Background) -> Iterator[Slot]:
        """Sends the one request of a PipelineRequest. Its response is dropped after the block."""
        number = batch.requests[0].id = next(self._ids)
        payload = batch.SerializeToString()
        slot = Slot(background.signal())
        with self._lock:
            shared = self._current
            # A stream keeps the token that it was opened with.
            is_new = shared is None or shared.metadata is not metadata
            if shared is None or is_new:
                shared = self._current = _SharedStream(self._channel, metadata)
            shared.slots[number] = slot
        try:
            if is_new:
                background.start(self._serve(shared), shared.stream.cancel)
            shared.stream.send(payload)
            yield slot
        finally:
            shared.slots.pop(number, None)

    def _serve(self, shared: _SharedStream) -> Op[None]:
        ended = _MALFORMED
        try:
            while True:
                event = yield Wait(IDLE_SECONDS, shared.stream)
                if isinstance(event, Ended):
                    ended = event
                    return
                if event is not None:
                    _deliver(shared, event)
                elif self._retire(shared, only_if_unused=True):
                    return
        except DecodeError:
            return
        finally:
            self._retire(shared, only_if_unused=False)
            shared.stream.cancel()
            for slot in list(shared.slots.values()):
                slot.signal.notify(ended)

    def _retire(self, shared: _SharedStream, only_if_unused: bool) -> bool:
        """Returns whether the stream gets no more requests."""
        with self._lock:
            if only_if_unused and shared.slots:
                return False
            if self._current is shared:
                self._current = None
            return True


def _deliver(shared: _SharedStream, payload: bytes) -> None:
    for response in message_class("PipelineResponse").FromString(payload).responses:
        slot = shared.slots.pop(response.id, None)
        if slot is not None:
            slot.response = response
            slot.signal.notify()
