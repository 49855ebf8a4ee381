"""The blocking client: runs the shared operations on gRPC's threaded API."""

from __future__ import annotations

import collections
import functools
import inspect
import queue
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

import grpc  # type: ignore

from . import _leases as leases
from . import _locks as locks
from . import _operations as operations
from . import _watch as watches
from ._base import BaseClient, BaseHeldLock, BaseLease, BaseTransaction, BaseWatch
from ._signatures import describes, made_by, result_of
from ._tls import Tls
from ._transaction import Transact, TransactionState, begin_fields
from ._transport import (CHANNEL_OPTIONS, CLOSED, READ_AHEAD, Call, Channel, Ended, Event, Linger,
                         Metadata, Op, Pages, Signal, Stream, merged)
from ._types import Duration, Fence, HolderChange, Isolation, WatchBatch

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")

T = TypeVar("T")
StateT = TypeVar("StateT")


class _Call:
    def __init__(self, start: Callable[[], Any]) -> None:
        try:
            self._rpc = start()
        except ValueError:  # Another thread has closed the channel.
            self._rpc = None

    def cancel(self) -> None:
        if self._rpc is not None:
            self._rpc.cancel()

    def receive(self, timeout: float) -> Event:
        if self._rpc is None:
            return CLOSED
        try:
            error = self._rpc.exception(timeout)
            return bytes(self._rpc.result()) if error is None else Ended.of(error)
        except grpc.FutureTimeoutError:
            return None
        except grpc.FutureCancelledError:
            return CLOSED


class _Stream(_Call):
    def __init__(self, start: Callable[[Iterator[bytes]], Any], linger: Linger | None) -> None:
        self._ended = False
        self._outgoing: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
        self._incoming: queue.SimpleQueue[Event] = queue.SimpleQueue()
        super().__init__(lambda: start(self._requests(linger)))
        # gRPC cannot read from a stream with a timeout.
        threading.Thread(target=self._read, name="flotilla-stream", daemon=True).start()

    def _requests(self, linger: Linger | None) -> Iterator[bytes]:
        outgoing = self._outgoing
        while not self._ended and (first := outgoing.get()) is not None:
            if linger is not None and (seconds := linger()):
                time.sleep(seconds)
            yield merged(first, lambda: not outgoing.empty(), outgoing.get) if linger else first

    def _read(self) -> None:
        ended = CLOSED
        try:
            for message in self._rpc or ():
                self._incoming.put(message)
        except grpc.RpcError as error:
            ended = Ended.of(error)
        except ValueError:
            pass  # Another thread has closed the channel.
        finally:
            self._incoming.put(ended)
            self._ended = True
            self._outgoing.put(None)

    def send(self, request: bytes) -> None:
        self._outgoing.put(request)

    def receive(self, timeout: float) -> Event:
        try:
            return self._incoming.get(timeout=timeout)
        except queue.Empty:
            return None


class _Subscription(_Call):
    def __init__(self, start: Callable[[], Any]) -> None:
        super().__init__(start)
        self._incoming: queue.SimpleQueue[Event] = queue.SimpleQueue()
        # The reader takes an item for each message. False says that the call has ended.
        self._credit: queue.SimpleQueue[bool] = queue.SimpleQueue()
        for _ in range(READ_AHEAD - 1):
            self._credit.put(True)
        threading.Thread(target=self._read, name="flotilla-stream", daemon=True).start()

    def _read(self) -> None:
        ended = CLOSED
        try:
            limited = self._rpc is not None and self._rpc.add_callback(
                functools.partial(self._credit.put, False))
            for message in self._rpc or ():
                self._incoming.put(message)
                limited = limited and self._credit.get()
        except grpc.RpcError as error:
            ended = Ended.of(error)
        except ValueError:
            pass  # Another thread has closed the channel.
        finally:
            self._incoming.put(ended)

    def receive(self, timeout: float) -> Event:
        try:
            event = self._incoming.get(timeout=timeout)
        except queue.Empty:
            return None
        self._credit.put(True)
        return event


class _Signal:
    def __init__(self) -> None:
        # Unlike threading.Event, it may be used from a finalizer or a signal handler.
        self._notifications: queue.SimpleQueue[Event] = queue.SimpleQueue()

    def notify(self, event: bytes | Ended = b"") -> None:
        if self._notifications.empty():
            self._notifications.put(event)

    def cancel(self) -> None:
        pass

    def receive(self, timeout: float) -> Event:
        try:
            return self._notifications.get(timeout=timeout)
        except queue.Empty:
            return None


class _Channel:
    def __init__(self, address: str, tls: Tls | None) -> None:
        self._channel = (grpc.insecure_channel(address, CHANNEL_OPTIONS) if tls is None else
                         grpc.secure_channel(address, tls.credentials(), CHANNEL_OPTIONS))

    def call(self, method: str, request: bytes, timeout: float, metadata: Metadata) -> Call:
        return _Call(lambda: self._channel.unary_unary(method).future(
            request, timeout=timeout, metadata=metadata))

    def stream(self, method: str, timeout: float, metadata: Metadata,
               linger: Linger | None = None) -> Stream:
        return _Stream(lambda source: self._channel.stream_stream(method)(
            source, timeout=timeout, metadata=metadata), linger)

    def subscribe(self, method: str, request: bytes, metadata: Metadata) -> Call:
        return _Subscription(lambda: self._channel.unary_stream(method)(request, metadata=metadata))

    def close(self) -> None:
        self._channel.close()


def _run(operation: Op[T]) -> T:
    event: Event = None
    try:
        while True:
            wait = operation.send(event)
            if isinstance(wait.call, (_Call, _Signal)):
                event = wait.call.receive(max(wait.seconds, 0))
            else:
                event = None
                time.sleep(wait.seconds)
    except StopIteration as stop:
        result: T = stop.value
        return result
    finally:
        operation.close()


class _Rows(Iterator[T]):
    def __init__(self, pages: Pages[T], run: Callable[[Op[list[T]]], list[T]]) -> None:
        self._pages = pages
        self._run = run
        self._rows: collections.deque[T] = collections.deque()

    def __next__(self) -> T:
        while not self._rows:
            if self._pages.done:
                raise StopIteration
            self._rows.extend(self._run(self._pages.fetch()))
        return self._rows.popleft()


def _method(operation: Callable[Concatenate[Any, P], Op[T]]) -> Callable[Concatenate[Any, P], T]:
    @describes(operation, result_of(operation))
    def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        result: T = self._run(operation(self._state, *args, **kwargs))
        return result

    return method


def _iterator(operation: Callable[Concatenate[Any, P], Pages[T]]
              ) -> Callable[Concatenate[Any, P], Iterator[T]]:
    @describes(operation, f"Iterator[{result_of(operation)}]")
    def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return _Rows(operation(self._state, *args, **kwargs), self._run)

    return method


def _opener(operation: Callable[Concatenate[Any, P], Op[StateT]],
            wrap: Callable[[StateT], T]) -> Callable[Concatenate[Any, P], T]:
    @describes(operation, made_by(wrap))
    def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return wrap(self._run(operation(self._state, *args, **kwargs)))

    return method


class _Feed(Iterator[T]):
    def __init__(self, feed: watches.Feed[T]) -> None:
        self._feed = feed
        weakref.finalize(self, feed.close).atexit = False

    def __next__(self) -> T:
        item = _run(self._feed.take(None))
        if item is None:
            raise StopIteration
        return item

    def poll(self, timeout: Duration = 0) -> T | None:
        """Returns the next item, or None if there is none within `timeout`."""
        return _run(self._feed.poll(timeout))

    def close(self) -> None:
        """Releases the stream and ends the iteration. Any thread may call it."""
        self._feed.close()

    def __enter__(self: FeedT) -> FeedT:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 traceback: TracebackType | None) -> None:
        self.close()


FeedT = TypeVar("FeedT", bound=_Feed[Any])


class Watch(BaseWatch, _Feed[WatchBatch]):
    """An iterator over batches of changes, for one thread at a time; see Client.watch()."""

    def __init__(self, state: watches.WatchState) -> None:
        super().__init__(state)
        self._state = state


class LockObserver(_Feed[HolderChange]):
    """An iterator over the holders of a lock; see Client.observe_lock()."""


class Lease(BaseLease):
    """A lease that renews itself; see Client.lease(). Thread-safe."""

    _run = staticmethod(_run)

    def __enter__(self) -> Lease:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 traceback: TracebackType | None) -> None:
        _run(self._state.leave(error))

    wait_lost = _method(leases.LeaseState.wait_lost)
    revoke = _method(leases.LeaseState.revoke)


class HeldLock(BaseHeldLock):
    """A lock that has been acquired; see Client.lock(). Thread-safe.

    Attributes:
        lease: The lease that the lock depends on. Keys can be attached to it.
    """

    _run = staticmethod(_run)

    def __init__(self, state: locks.LockState) -> None:
        self._state = state
        self.lease = Lease(state.lease)

    def __enter__(self) -> HeldLock:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 traceback: TracebackType | None) -> None:
        _run(self._state.leave(error))

    wait_lost = _method(locks.LockState.wait_lost)
    release = _method(locks.LockState.release)


def _held_or_none(state: locks.LockState | None) -> HeldLock | None:
    return None if state is None else HeldLock(state)


class Transaction(BaseTransaction):
    """An interactive transaction; see Client.transaction() and Client.transact()."""

    def __init__(self, state: TransactionState) -> None:
        self._state = state
        self._lock = threading.Lock()

    def _run(self, operation: Op[T]) -> T:
        with self._lock:
            return _run(operation)

    def __enter__(self) -> Transaction:
        self._run(self._state.start())
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 traceback: TracebackType | None) -> None:
        self._run(self._state.leave(error))

    get = _method(TransactionState.get)
    batch_get = _method(TransactionState.batch_get)
    scan = _iterator(TransactionState.scan)
    put = _method(TransactionState.put)
    delete = _method(TransactionState.delete)
    savepoint = _method(TransactionState.savepoint)
    rollback_to = _method(TransactionState.rollback_to)
    commit = _method(TransactionState.commit)
    rollback = _method(TransactionState.rollback)


class Client(BaseClient[Transaction]):
    """A blocking client. It is thread-safe, and one is enough for a process."""

    def _connect(self, address: str) -> Channel:
        return _Channel(address, self._tls)

    def _spawn(self, operation: Op[None]) -> None:
        threading.Thread(target=_run, args=(operation,), name="flotilla", daemon=True).start()

    def _signal(self) -> Signal:
        return _Signal()

    def _wrap(self, state: TransactionState) -> Transaction:
        return Transaction(state)

    def _run(self, operation: Op[T]) -> T:
        return _run(operation)

    def close(self) -> None:
        """Closes the connections, which ends calls in flight and rolls back open transactions.

        Watches fail. Leases that were not revoked are no longer renewed, and expire.
        """
        try:
            _run(self._state.background.drain(self._state.stall_timeout))
        finally:
            self._state.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None,
                 traceback: TracebackType | None) -> None:
        self.close()

    def transact(self, function: Callable[[Transaction], T], *,
                 isolation: Isolation = Isolation.SERIALIZABLE, pessimistic: bool = False,
                 lock_timeout: Duration | None = None, read_only: bool = False,
                 read_timestamp: int | None = None, fence: Fence | None = None,
                 keyspace: str | None = None, timeout: Duration | None = None) -> T:
        """Calls `function` in a transaction, commits, and returns the function's result.

        After a conflict or a node failure it calls the function again in a new transaction, until
        `timeout` (default: the client's). It never does so after a commit that may have succeeded;
        it raises OutcomeUnknownError. The other options are those of transaction().
        """
        attempts = Transact(self._state, begin_fields(
            self._state, isolation, pessimistic, lock_timeout, read_only, read_timestamp, fence,
            keyspace), timeout)
        while True:
            state = attempts.next_attempt()
            transaction = Transaction(state)
            try:
                transaction._run(state.start())
                result = function(transaction)
                if inspect.iscoroutine(result):
                    result.close()
                    raise TypeError("the function is a coroutine function; use AsyncClient")
                if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
                    raise TypeError("the function is a generator, so its body would not run")
                transaction._run(state.finish())
                return result
            except BaseException as error:
                if not transaction._run(attempts.recover(state, error)):
                    raise

    get = _method(operations.get)
    batch_get = _method(operations.batch_get)
    scan = _iterator(operations.scan)
    count = _method(operations.count)
    aggregate = _method(operations.aggregate)
    history = _iterator(operations.history)
    put = _method(operations.put)
    delete = _method(operations.delete)
    delete_range = _method(operations.delete_range)
    delete_prefix = _method(operations.delete_prefix)
    compare_and_swap = _method(operations.compare_and_swap)
    increment = _method(operations.increment)
    batch = _method(operations.batch)
    execute = _method(operations.execute)
    timestamp = _method(operations.timestamp)
    create_keyspace = _method(operations.create_keyspace)
    list_keyspaces = _method(operations.list_keyspaces)
    drop_keyspace = _method(operations.drop_keyspace)
    status = _method(operations.status)
    watch = _opener(watches.watch, Watch)
    lease = _opener(leases.lease, Lease)
    grant_lease = _method(leases.grant_lease)
    keep_alive = _method(leases.keep_alive)
    revoke_lease = _method(leases.revoke_lease)
    inspect_lease = _method(leases.inspect_lease)
    list_leases = _iterator(leases.list_leases)
    lock = _opener(locks.lock, HeldLock)
    try_lock = _opener(locks.try_lock, _held_or_none)
    describe_lock = _method(locks.describe_lock)
    observe_lock = _opener(locks.observe_lock, LockObserver)
