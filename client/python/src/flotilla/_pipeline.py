"""Lets the concurrent requests of one connection share the messages of a stream. Thread-safe."""

from __future__ import annotations

import collections
import contextlib
import itertools
import math
import threading
import time
from collections.abc import Iterator

from google.protobuf.message import DecodeError

from . import _fork
from ._background import Background
from ._proto import Message, message_class
from ._transport import CLOSED, Channel, Ended, Metadata, Op, Signal, Wait

PIPELINE = "/flotilla.v1.KV/Pipeline"
TRANSACT = "/flotilla.v1.Transactions/Transact"
# A larger request has a call of its own, so that small ones do not wait behind it.
SHARED_BYTES_MAX = 32 << 10
# An unused stream is closed, because it counts against the user's limit and takes threads.
IDLE_SECONDS = 2.0
# A single caller gets a stream after this many requests within IDLE_SECONDS. A stream costs less
# per request, mainly because gRPC's blocking API starts a thread for each call on an idle channel.
LONE_REQUESTS_MAX = 32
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
    def __init__(self, channel: Channel, method: str, metadata: Metadata) -> None:
        self.metadata = metadata
        self.ids = itertools.count(1)
        # By request id. A slot leaves with its response.
        self.slots: dict[int, Slot] = {}
        # When each open transaction expires, by its number.
        self.transactions: dict[int, float] = {}
        self.ended: Ended | None = None
        self._response = message_class(f"{method.rpartition('/')[2]}Response")
        self.stream = channel.stream(method, _STREAM_SECONDS, metadata, self._linger)

    def _linger(self) -> float:
        # Otherwise each small response would lead to a small request, which costs as much as a
        # large one.
        return min(max(len(self.slots) - _UNDELAYED_REQUESTS, 0) * _LINGER_STEP, _LINGER_MAX)

    def is_unused(self) -> bool:
        return not self.slots and not self.transactions

    def deliver(self, payload: bytes) -> None:
        for response in self._response.FromString(payload).responses:
            slot = self.slots.pop(response.id, None)
            if slot is not None:
                slot.response = response
                slot.signal.notify()

    def roll_back(self, number: int) -> None:
        """Does not wait for the response."""
        self.stream.send(message_class("TransactRequest")(requests=[
            {"id": next(self.ids), "transaction": number, "roll_back": {}}]).SerializeToString())

    def drop_abandoned_transactions(self) -> None:
        now = time.monotonic()
        for number, expires_at in self.transactions.copy().items():
            if now > expires_at + 1 and self.transactions.pop(number, 0):
                self.roll_back(number)


class Pipeline:
    """The streams of one method, PIPELINE or TRANSACT."""

    def __init__(self, channel: Channel, method: str) -> None:
        self.method = method
        self._channel = channel
        self._lock = threading.Lock()
        self._current: _SharedStream | None = None
        # The requests that have calls of their own. A finalizer may end one, so it takes no lock.
        self._lone: set[object] = set()
        self._lone_starts = collections.deque([-math.inf], LONE_REQUESTS_MAX)

    def is_in_use(self) -> bool:
        """Returns whether a new request is to share a stream, and not have a call of its own."""
        if self._current is not None or self._lone:
            return True
        # With gRPC's fork support, an open stream delays fork() by a second, and can make it hang.
        return time.monotonic() < self._lone_starts[0] + IDLE_SECONDS and not _fork.is_supported()

    @contextlib.contextmanager
    def lone_request(self) -> Iterator[None]:
        self._lone_starts.append(time.monotonic())
        self._lone.add(mark := object())
        try:
            yield
        finally:
            self._lone.discard(mark)

    @contextlib.contextmanager
    def shared_request(self, batch: Message, metadata: Metadata,
                       background: Background) -> Iterator[Slot]:
        """Sends the one request of `batch`. Its response is dropped after the block."""
        slot = Slot(background.signal())
        with self._lock:
            shared, is_new = self._stream_for(metadata)
            number = batch.requests[0].id = next(shared.ids)
            shared.slots[number] = slot
        try:
            if is_new:
                background.start(self._serve(shared), shared.stream.cancel)
            shared.stream.send(batch.SerializeToString())
            yield slot
        finally:
            shared.slots.pop(number, None)

    def open_transaction(self, metadata: Metadata, background: Background, expires_at: float,
                         alone: bool) -> Lane:
        with self._lock:
            shared, is_new = ((_SharedStream(self._channel, self.method, metadata), True) if alone
                              else self._stream_for(metadata))
            number = next(shared.ids)
            shared.transactions[number] = expires_at
        if is_new:
            background.start(self._serve(shared), shared.stream.cancel)
        return Lane(self, shared, number, background)

    def _stream_for(self, metadata: Metadata) -> tuple[_SharedStream, bool]:
        """Needs the lock. Also returns whether the stream is new."""
        # A stream keeps the token that it was opened with.
        if self._current is not None and self._current.metadata is metadata:
            return self._current, False
        self._current = _SharedStream(self._channel, self.method, metadata)
        return self._current, True

    def _serve(self, shared: _SharedStream) -> Op[None]:
        ended = CLOSED
        swept_at = time.monotonic()
        try:
            while True:
                event = yield Wait(IDLE_SECONDS, shared.stream)
                if isinstance(event, Ended):
                    ended = event
                    return
                if event is None or time.monotonic() > swept_at + IDLE_SECONDS:
                    swept_at = time.monotonic()
                    shared.drop_abandoned_transactions()
                if event is not None:
                    shared.deliver(event)
                elif self._retire(shared, only_if_unused=True):
                    return
        except DecodeError:
            ended = _MALFORMED
        finally:
            self._retire(shared, only_if_unused=False)
            shared.ended = ended
            shared.stream.cancel()
            for slot in list(shared.slots.values()):
                slot.signal.notify(ended)

    def _retire(self, shared: _SharedStream, only_if_unused: bool) -> bool:
        """Returns whether the stream gets no new users."""
        with self._lock:
            if only_if_unused and not shared.is_unused():
                return False
            if self._current is shared:
                self._current = None
            return True

    def release(self, shared: _SharedStream, retire: bool) -> None:
        """Ends a stream that gets no new users as soon as it has none."""
        # A finalizer may run on a thread that has the lock. The stream then ends when it is idle.
        if (retire or shared is not self._current) and self._lock.acquire(timeout=0.1):
            is_unused = shared.is_unused()
            if self._current is shared:
                self._current = None
            self._lock.release()
            if is_unused:
                shared.stream.cancel()


class Lane:
    """One transaction's part of a stream."""

    def __init__(self, pipeline: Pipeline, shared: _SharedStream, number: int,
                 background: Background) -> None:
        self._pipeline = pipeline
        self._shared = shared
        self._number = number
        self._background = background
        self._unanswered = False

    @contextlib.contextmanager
    def request(self, batch: Message) -> Iterator[Slot]:
        """Sends the requests of a TransactRequest. The slot gets the response to the last."""
        shared = self._shared
        for request in batch.requests:
            request.id, request.transaction = next(shared.ids), self._number
        number = batch.requests[-1].id
        slot = shared.slots[number] = Slot(self._background.signal())
        try:
            if shared.ended is not None:
                slot.signal.notify(shared.ended)
            shared.stream.send(batch.SerializeToString())
            yield slot
        finally:
            shared.slots.pop(number, None)
            self._unanswered = slot.response is None

    def close(self, is_over: bool) -> None:
        """Rolls the transaction back, unless the node has confirmed its end."""
        shared = self._shared
        if shared.transactions.pop(self._number, 0) and not is_over:
            shared.roll_back(self._number)
        # A rollback waits behind a request that waits for a lock. The end of the stream does not.
        self._pipeline.release(shared, retire=self._unanswered)
