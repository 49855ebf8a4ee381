"""Watches.

Each watch has a stream of its own, so a slow consumer delays no other watch. A background operation
reads the stream into a bounded queue, and resumes it on another node when it breaks or falls
silent. The watch therefore has two positions: what has been received, where a new stream resumes,
and what has been returned to the application, which the application can save.
"""

from __future__ import annotations

import base64
import collections
import contextlib
import dataclasses
import os
import threading
import time
import zlib
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Generic, TypeVar

from google.protobuf.message import DecodeError

from . import _decode as decode
from . import _encode as encode
from . import errors
from ._core import TIMEOUT_MAX, Attempt, Core, NoResponse, closed_error, parse, wait_deadline
from ._endpoints import Connection
from ._proto import Fields, Message, message_class
from ._retry import Effect, backoff
from ._transport import Call, Ended, Op, Wait
from ._types import Data, Duration, WatchBatch, WatchEvent

T = TypeVar("T")

_WATCH = "/flotilla.v1.Watches/Watch"
# The stream is not read while the queue has this many bytes. Each entry counts for some more.
_QUEUE_BYTES_MAX = 4 << 20
_ENTRY_BYTES = 200
# A node sends a checkpoint up to this long after it is due.
_CHECKPOINT_RESOLUTION = 1.0
# The allowed silence doubles this many times while resuming does not help.
_DOUBLINGS_MAX = 4
# The fields of WatchCreate that a position is valid for.
_TARGET = ("keyspace", "key", "prefix", "start", "end")


@dataclass(frozen=True)
class Part:
    """A flotilla.v1.WatchPart: a range whose events are ordered, and a position in its feed."""

    start: bytes
    end: bytes
    first_slot: int
    past_last_slot: int
    checkpoint: int
    snapshot_from: bytes | None
    origin: int

    @staticmethod
    def of(message: Message) -> Part:
        return Part(message.start, message.end, message.first_slot, message.past_last_slot,
                    message.checkpoint, _snapshot_from(message), message.origin)

    def after(self, update: Message) -> Part:
        """Returns the position after a WatchEvents that is no fragment."""
        if update.snapshot:
            return dataclasses.replace(self, snapshot_from=_snapshot_from(update))
        return dataclasses.replace(self, checkpoint=max(self.checkpoint, update.checkpoint))


def _snapshot_from(message: Message) -> bytes | None:
    return bytes(message.snapshot_from) if message.HasField("snapshot_from") else None


def _checksum(payload: bytes) -> bytes:
    return zlib.crc32(payload).to_bytes(4, "big")


def encode_position(create: Fields, parts: Iterable[Part]) -> str:
    """Returns "1" and the base64 of a WatchCreate and its CRC-32."""
    payload = message_class("WatchCreate")(**{name: create.get(name) for name in _TARGET},
                                           parts=[vars(part) for part in parts]).SerializeToString()
    return "1" + base64.urlsafe_b64encode(payload + _checksum(payload)).decode()


def decode_position(create: Fields, position: str) -> list[Part]:
    saved = None
    with contextlib.suppress(ValueError, DecodeError):
        data = base64.urlsafe_b64decode(position[1:])
        if position[:1] == "1" and data[-4:] == _checksum(data[:-4]):
            saved = message_class("WatchCreate").FromString(data[:-4])
    if saved is None or not saved.parts:
        raise errors.BadRequestError("the position is corrupt; pass it on unchanged")
    # The parts would silently leave out the keys that only the new range has.
    if any((getattr(saved, name) or None) != (create.get(name) or None) for name in _TARGET):
        raise errors.BadRequestError(
            "the position belongs to a watch on other keys or another keyspace; "
            "repeat the arguments of that watch")
    return [Part.of(part) for part in saved.parts]


class Feed(Generic[T]):
    """An endless sequence of items, which the front ends turn into an iterator."""

    def take(self, timeout: Duration | None) -> Op[T | None]:
        """Returns the next item, or None after `timeout` or close(). Interrupting it is safe."""
        raise NotImplementedError

    @property
    def closed(self) -> bool:
        raise NotImplementedError

    def close(self) -> None:
        """Does not block, and may be called from a finalizer."""
        raise NotImplementedError

    def poll(self, timeout: Duration) -> Op[T | None]:
        # Returning None at once would make the caller's loop spin.
        if self.closed:
            raise errors.RequestCancelledError("the watch is closed")
        return (yield from self.take(timeout))


@dataclass(frozen=True)
class _Entry:
    batch: WatchBatch
    position: Part  # Of the batch's part, after the batch.
    size: int


class _Queue:
    """Passes entries from the receiver to the consumer, and then the error that ended the watch."""

    def __init__(self, core: Core) -> None:
        self.arrived = core.background.signal()
        self.room = core.background.signal()
        self.error: errors.FlotillaError | None = None
        self._entries: collections.deque[_Entry] = collections.deque()
        # Each counter has one writer, so neither needs a lock.
        self._bytes_in = 0
        self._bytes_out = 0

    def full(self) -> bool:
        return self._bytes_in - self._bytes_out >= _QUEUE_BYTES_MAX

    def push(self, entry: _Entry) -> None:
        self._bytes_in += entry.size
        self._entries.append(entry)
        self.arrived.notify()

    def fail(self, error: errors.FlotillaError) -> None:
        self.error = self.error or error
        self.arrived.notify()

    def pop(self) -> _Entry | None:
        error = self.error  # Read first: entries that precede the error must not be skipped.
        if not self._entries:
            if error is not None:
                raise error
            return None
        entry = self._entries.popleft()
        self._bytes_out += entry.size
        if not self.full():
            self.room.notify()
        return entry


class _Stream:
    """One stream of a watch, and the state that ends with it."""

    def __init__(self, connection: Connection, call: Call, parts: int,
                 updates: list[Message]) -> None:
        self.connection = connection
        self.call = call
        self.updates = updates  # Those that arrived together with WatchCreated.
        self.fragments: dict[int, list[Message]] = {}  # By part.
        # The time spent waiting for the node. Time spent waiting for the consumer does not count.
        self.waited = 0.0
        # The value of `waited` at each part's last update, oldest first.
        self._heard = collections.OrderedDict.fromkeys(range(parts), 0.0)

    def heard(self, part: int) -> None:
        self._heard[part] = self.waited
        self._heard.move_to_end(part)

    def longest_silence(self) -> tuple[int, float]:
        """Returns the part that has had no update for longest, and for how many seconds."""
        part, heard = next(iter(self._heard.items()))
        return part, self.waited - heard


class _Receiver:
    """Fills the queue from one stream after another."""

    def __init__(self, core: Core, create: Fields, parts: list[Part], queue: _Queue) -> None:
        self.parts = parts  # What has been received. Empty until the watch has been created.
        self._core = core
        self._create = create
        self._queue = queue
        self._stream: _Stream | None = None
        self._stopped = False
        self._failures = 0  # Of streams, since the last update.
        # By part, how many streams in a row were abandoned because that part was silent.
        self._silences: collections.Counter[int] = collections.Counter()

    def stop(self) -> None:
        self._stopped = True
        self._queue.fail(closed_error())
        self._queue.room.notify()
        stream = self._stream
        if stream is not None:
            stream.call.cancel()

    def connect(self, deadline: float) -> Op[None]:
        return self._core.retry(self._open, Effect.NONE, deadline)

    def run(self) -> Op[None]:
        try:
            while not self._stopped:
                yield from self._run_stream()
                self._failures += 1
                yield Wait(backoff(self._failures), self._queue.room)
        except errors.FlotillaError as error:
            self._queue.fail(error)
        finally:
            self._disconnect()
            self._queue.fail(errors.RequestCancelledError("the watch was interrupted"))

    def _run_stream(self) -> Op[None]:
        """Returns if the watch should be resumed, and raises if it has failed for good."""
        try:
            if self._stream is None:
                yield from self.connect(self._core.deadline(None))
            if self._stream is not None:
                yield from self._follow(self._stream)
        except NoResponse:
            pass
        except errors.FlotillaError as error:
            stream = self._stream
            # A node ends a stream whose token was invalidated. Resuming logs in again.
            resumable = stream is not None and isinstance(
                error, (errors.UnauthenticatedError, errors.RequestCancelledError))
            if error.retry is errors.Retry.NEVER and not resumable:
                raise
            if stream is not None and isinstance(error, errors.UnavailableError):
                self._core.endpoints.avoid(stream.connection)
        finally:
            self._disconnect()

    def _open(self, attempt: Attempt) -> Op[None]:
        if self._stopped:
            return
        create = {**self._create, "watch_id": 1, "parts": [vars(part) for part in self.parts]}
        request = message_class("WatchRequest")(create=[create]).SerializeToString()
        call = attempt.connection.channel.subscribe(_WATCH, request, self._core.metadata)
        try:
            updates: list[Message] = []
            while not updates:
                payload = yield from self._core.receive(attempt, call, len(request))
                updates.extend(parse("WatchResponse", payload).updates)
            created = [Part.of(part) for part in decode.body(updates[0], "created", "update").parts]
            if not created or (self.parts and len(created) != len(self.parts)):
                raise errors.InternalError(f"the server created a watch with {len(created)} parts")
        except BaseException:
            call.cancel()
            raise
        self.parts = self.parts or created
        self._core.endpoints.retain(attempt.connection)
        self._stream = _Stream(attempt.connection, call, len(created), updates[1:])

    def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.call.cancel()
            self._core.endpoints.release(stream.connection)

    def _follow(self, stream: _Stream) -> Op[None]:
        while not self._stopped:
            updates, stream.updates = stream.updates, []
            for update in updates:
                self._accept(stream, decode.body(update, "events", "update"))
            if self._queue.full():
                yield Wait(TIMEOUT_MAX, self._queue.room)
            else:
                yield from self._receive(stream)

    def _receive(self, stream: _Stream) -> Op[None]:
        # A stopped node, and one that is cut off from a shard, both stop sending checkpoints. So
        # does every node while a shard is unavailable, which is why the limit grows.
        part, silence = stream.longest_silence()
        interval = self._create["checkpoint_interval"]
        limit = (interval["seconds"] + interval["nanos"] / 1e9 + _CHECKPOINT_RESOLUTION
                 + self._core.stall_timeout) * (1 << min(self._silences[part], _DOUBLINGS_MAX))
        if silence >= limit:
            self._silences[part] += 1
            raise self._core.stalled(stream.connection)
        started = time.monotonic()
        event = yield Wait(limit - silence, stream.call)
        stream.waited += time.monotonic() - started
        if isinstance(event, bytes):
            stream.updates = list(parse("WatchResponse", event).updates)
        elif isinstance(event, Ended) and not self._stopped:
            raise self._core.ended(stream.connection, event)

    def _accept(self, stream: _Stream, update: Message) -> None:
        index = update.part
        if index >= len(self.parts):
            raise errors.InternalError(f"the server sent events of an unknown part, {index}")
        stream.heard(index)
        if update.fragment:
            stream.fragments.setdefault(index, []).append(update)
            return
        events: list[WatchEvent] = []
        size = _ENTRY_BYTES
        for piece in (*stream.fragments.pop(index, ()), update):
            events.extend(map(decode.watch_event, piece.events))
            size += piece.ByteSize() + _ENTRY_BYTES * len(piece.events)
        self._failures = 0
        self._silences.pop(index, None)
        self.parts[index] = part = self.parts[index].after(update)
        self._queue.push(_Entry(WatchBatch(events, part.checkpoint, update.snapshot, index), part,
                                size))


class WatchState(Feed[WatchBatch]):
    """The consumer's side of a watch."""

    def __init__(self, core: Core, create: Fields, parts: list[Part], checkpoints: bool) -> None:
        self.returned: list[Part] = []  # The position after the last batch that was returned.
        self._core = core
        self._create = create
        self._checkpoints = checkpoints
        self._queue = _Queue(core)
        self._receiver = _Receiver(core, create, parts, self._queue)
        self._pid = os.getpid()
        self._closed = False
        self._taking = threading.Lock()

    def start(self, deadline: float) -> Op[None]:
        yield from self._receiver.connect(deadline)
        self.returned = list(self._receiver.parts)
        self._core.background.start(self._receiver.run(), self._receiver.stop)

    @property
    def position(self) -> str:
        return encode_position(self._create, self.returned)

    @property
    def closed(self) -> bool:
        return self._closed

    def close(self) -> None:
        self._closed = True
        if self._pid == os.getpid():
            self._receiver.stop()

    def take(self, timeout: Duration | None) -> Op[WatchBatch | None]:
        deadline = wait_deadline(timeout)
        if self._pid != os.getpid():
            raise errors.BadRequestError("the watch belongs to the parent process")
        if not self._taking.acquire(blocking=False):
            raise RuntimeError("another thread or task is already waiting on this watch")
        try:
            # Even a timeout of 0 waits once, which lets an event loop run the receiver.
            expired = False
            while (batch := self._next_batch()) is None and not self._closed and not expired:
                yield Wait(min(deadline - time.monotonic(), TIMEOUT_MAX), self._queue.arrived)
                expired = time.monotonic() >= deadline
            return batch
        finally:
            self._taking.release()

    def _next_batch(self) -> WatchBatch | None:
        while not self._closed:
            try:
                entry = self._queue.pop()
            except errors.FlotillaError:
                if self.closed:  # Another thread has just closed it.
                    break
                raise
            if entry is None:
                break
            batch = entry.batch
            self.returned[batch.part] = entry.position
            if batch.events:
                # A SESSION read that follows an event must reflect it.
                self._core.sessions.note_seen(max(event.timestamp for event in batch.events))
            if batch.events or batch.snapshot or self._checkpoints:
                return batch
        return None


def watch(core: Core, key: Data | None = None, *, prefix: Data | None = None,
          start: Data | None = None, end: Data | None = None, after_timestamp: int | None = None,
          position: str | None = None, snapshot: bool = False, previous_values: bool = False,
          per_shard: bool = False, checkpoints: bool = False, checkpoint_interval: Duration = 1,
          keyspace: str | None = None, timeout: Duration | None = None) -> Op[WatchState]:
    """Starts to watch a key, a prefix, the range [start, end), or else the whole keyspace.

    The result iterates over batches of whole transactions in commit order, without gaps or
    duplicates. It resumes after failures for as long as they last, and raises only permanent
    errors, such as TimestampTooOldError. Close it with close() or a `with` block.

    Args:
        after_timestamp: Report the changes after this timestamp. By default, the watch reports
            every write that begins after this call has returned.
        position: Continue from the `position` of an earlier watch on the same keys. With it,
            `snapshot` and `per_shard` are those of that watch.
        snapshot: Begin with the keys that exist at the start, in one or more batches for each part.
        previous_values: Events carry the value that the key had before.
        per_shard: Order events only within each shard, so that no shard waits for another. A
            transaction arrives in one piece for each part.
        checkpoints: Also return batches without events, which only advance the checkpoint.
        checkpoint_interval: How often an idle watch gets a checkpoint, from 1 s to 1 hour. A node
            that misses one by a second and the client's `stall_timeout` is abandoned.
        timeout: The time limit for starting the watch.
    """
    create = encode.key_range(prefix, start, end)
    if key is not None:
        if create:
            raise errors.BadRequestError("give either a key, a prefix, or start and end")
        create["key"] = encode.key(key)
    if after_timestamp is not None:
        encode.integer("after_timestamp", after_timestamp, 1)
        if position is not None:
            raise errors.BadRequestError("give either after_timestamp or position, not both")
    interval = encode.seconds("checkpoint_interval", checkpoint_interval, 1, 3600)
    create.update(keyspace=core.keyspace_or_default(keyspace), after_timestamp=after_timestamp,
                  snapshot=bool(snapshot), previous_values=bool(previous_values),
                  per_shard=bool(per_shard),
                  checkpoint_interval=encode.duration("checkpoint_interval", interval))
    parts = ([] if position is None else
             decode_position(create, encode.instance("position", position, str)))
    state = WatchState(core, create, parts, bool(checkpoints))
    yield from state.start(core.deadline(timeout))
    return state
