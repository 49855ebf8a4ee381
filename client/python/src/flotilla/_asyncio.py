"""The asyncio client: runs the shared operations on grpc.aio."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import os
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Generator
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from . import _leases as leases
from . import _locks as locks
from . import _operations as operations
from . import _watch as watches
from ._asyncio_transport import AsyncChannel, AsyncSignal, Inbox, Tasks
from ._base import BaseClient, BaseHeldLock, BaseLease, BaseTransaction, BaseWatch
from ._signatures import describes, made_by, result_of
from ._transaction import Transact, TransactionState, begin_fields
from ._transport import Call, Channel, Event, Op, Pages, Signal
from ._types import Duration, Fence, HolderChange, Isolation, WatchBatch

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec

    P = ParamSpec("P")

T = TypeVar("T")
StateT = TypeVar("StateT")

IN_FLIGHT_MAX = 128


class _Gate:
    """Admits requests in order, a limited number at a time.

    Thousands of simultaneous calls would delay the event loop until healthy nodes look stalled. A
    slow request stops counting after `hold` seconds, so a lock or a lost shard cannot block others.
    """

    def __init__(self, hold: float) -> None:
        self.hold = hold
        self._admitted: set[_Admission] = set()
        self._waiting: collections.OrderedDict[_Admission, None] = collections.OrderedDict()

    def enter(self) -> _Admission:
        admission = _Admission(self)
        self._waiting[admission] = None
        self._advance()
        return admission

    def leave(self, admission: _Admission) -> None:
        self._waiting.pop(admission, None)
        self._admitted.discard(admission)
        self._advance()

    def _advance(self) -> None:
        while self._waiting and len(self._admitted) < IN_FLIGHT_MAX:
            admission, _ = self._waiting.popitem(last=False)
            self._admitted.add(admission)
            admission.grant()


class _Admission(Inbox):
    def __init__(self, gate: _Gate) -> None:
        super().__init__()
        self._gate = gate
        self._timer: asyncio.TimerHandle | None = None

    def grant(self) -> None:
        self._timer = self._loop.call_later(self._gate.hold, self.cancel)
        self._deliver(b"")

    def cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._gate.leave(self)


async def _run(operation: Op[T]) -> T:
    event: Event = None
    try:
        while True:
            wait = operation.send(event)
            if isinstance(wait.call, Inbox):
                event = await wait.call.receive(wait.seconds)
            else:
                event = None
                await asyncio.sleep(wait.seconds)
    except StopIteration as stop:
        result: T = stop.value
        return result
    finally:
        operation.close()


class _Rows(AsyncIterator[T]):
    def __init__(self, pages: Pages[T], run: Callable[[Op[list[T]]], Awaitable[list[T]]]) -> None:
        self._pages = pages
        self._run = run
        self._rows: collections.deque[T] = collections.deque()
        self._fetching = False

    async def __anext__(self) -> T:
        while not self._rows:
            if self._pages.done:
                raise StopAsyncIteration
            if self._fetching:
                raise RuntimeError("another task is already advancing this iterator")
            self._fetching = True
            try:
                self._rows.extend(await self._run(self._pages.fetch()))
            finally:
                self._fetching = False
        return self._rows.popleft()


def _method(operation: Callable[Concatenate[Any, P], Op[T]]
            ) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    @describes(operation, result_of(operation))
    async def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        result: T = await self._run(operation(self._state, *args, **kwargs))
        return result

    return method


def _iterator(operation: Callable[Concatenate[Any, P], Pages[T]]
              ) -> Callable[Concatenate[Any, P], AsyncIterator[T]]:
    @describes(operation, f"AsyncIterator[{result_of(operation)}]")
    def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> AsyncIterator[T]:
        return _Rows(operation(self._state, *args, **kwargs), self._run)

    return method


class _Opening(Coroutine[Any, Any, T]):
    """A coroutine whose result is a context manager, so that `async with` needs no `await`."""

    def __init__(self, coroutine: Coroutine[Any, Any, T]) -> None:
        self._coroutine = coroutine
        self._opened: Any = None

    def __await__(self) -> Generator[Any, None, T]:
        return self._coroutine.__await__()

    def send(self, value: Any) -> Any:
        return self._coroutine.send(value)

    def throw(self, *error: Any) -> Any:
        return self._coroutine.throw(*error)

    def close(self) -> None:
        self._coroutine.close()

    async def __aenter__(self) -> T:
        self._opened = opened = await self._coroutine
        return opened

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None,
                        traceback: TracebackType | None) -> None:
        await self._opened.__aexit__(kind, error, traceback)


def _maker(operation: Callable[Concatenate[Any, P], Op[StateT]],
           wrap: Callable[[StateT, AsyncClient], T]
           ) -> Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]:
    @describes(operation, made_by(wrap))
    async def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return wrap(await self._run(operation(self._state, *args, **kwargs)), self)

    return method


def _opener(operation: Callable[Concatenate[Any, P], Op[StateT]],
            wrap: Callable[[StateT, AsyncClient], T]) -> Callable[Concatenate[Any, P], _Opening[T]]:
    make = _maker(operation, wrap)

    @describes(operation, f"Awaitable[{made_by(wrap)}]")
    def method(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> _Opening[T]:
        return _Opening(make(self, *args, **kwargs))

    return method


def _call_on(loop: asyncio.AbstractEventLoop, function: Callable[[], None]) -> None:
    with contextlib.suppress(RuntimeError):  # The loop is closed, and has ended its tasks.
        loop.call_soon_threadsafe(function)


class _Feed(AsyncIterator[T]):
    def __init__(self, feed: watches.Feed[T], client: AsyncClient) -> None:
        self._feed = feed
        self._client = client
        weakref.finalize(self, _call_on, asyncio.get_running_loop(), feed.close).atexit = False

    async def __anext__(self) -> T:
        item = await self._client._run(self._feed.take(None))
        if item is None:
            raise StopAsyncIteration
        return item

    async def poll(self, timeout: Duration = 0) -> T | None:
        """Returns the next item, or None if there is none within `timeout`."""
        return await self._client._run(self._feed.poll(timeout))

    async def close(self) -> None:
        """Releases the stream and ends the iteration. Any task may call it."""
        self._client._own_tasks()
        self._feed.close()

    async def __aenter__(self: FeedT) -> FeedT:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None,
                        traceback: TracebackType | None) -> None:
        await self.close()


FeedT = TypeVar("FeedT", bound=_Feed[Any])


class AsyncWatch(BaseWatch, _Feed[WatchBatch]):
    """An iterator over batches of changes, for one task at a time; see AsyncClient.watch().

    Cancelling a task that waits for a batch loses no events.
    """

    def __init__(self, state: watches.WatchState, client: AsyncClient) -> None:
        super().__init__(state, client)
        self._state = state


class AsyncLockObserver(_Feed[HolderChange]):
    """An iterator over the holders of a lock; see AsyncClient.observe_lock()."""


class AsyncLease(BaseLease):
    """A lease that renews itself while the event loop runs; see AsyncClient.lease()."""

    def __init__(self, state: leases.LeaseState, client: AsyncClient) -> None:
        super().__init__(state)
        self._run = client._run

    async def __aenter__(self) -> AsyncLease:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None,
                        traceback: TracebackType | None) -> None:
        await self._run(self._state.leave(error))

    wait_lost = _method(leases.LeaseState.wait_lost)
    revoke = _method(leases.LeaseState.revoke)


class AsyncHeldLock(BaseHeldLock):
    """A lock that has been acquired; see AsyncClient.lock().

    Attributes:
        lease: The lease that the lock depends on. Keys can be attached to it.
    """

    def __init__(self, state: locks.LockState, client: AsyncClient) -> None:
        self._state = state
        self._run = client._run
        self.lease = AsyncLease(state.lease, client)

    async def __aenter__(self) -> AsyncHeldLock:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None,
                        traceback: TracebackType | None) -> None:
        await self._run(self._state.leave(error))

    wait_lost = _method(locks.LockState.wait_lost)
    release = _method(locks.LockState.release)


def _held_or_none(state: locks.LockState | None, client: AsyncClient) -> AsyncHeldLock | None:
    return None if state is None else AsyncHeldLock(state, client)


class AsyncTransaction(BaseTransaction):
    """An interactive transaction; see AsyncClient.transaction() and AsyncClient.transact().

    Concurrent calls run one after another. Cancelling one that is in flight rolls the transaction
    back, unless it is the commit.
    """

    def __init__(self, state: TransactionState, client: AsyncClient) -> None:
        self._state = state
        self._client = client
        self._lock: asyncio.Lock | None = None

    async def _run(self, operation: Op[T]) -> T:
        # Python 3.9 ties a lock to the event loop that is current when it is created.
        self._lock = self._lock or asyncio.Lock()
        async with self._lock:
            return await self._client._run(operation)

    async def __aenter__(self) -> AsyncTransaction:
        await self._run(self._state.start())
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None,
                        traceback: TracebackType | None) -> None:
        await self._run(self._state.leave(error))

    get = _method(TransactionState.get)
    batch_get = _method(TransactionState.batch_get)
    scan = _iterator(TransactionState.scan)
    put = _method(TransactionState.put)
    delete = _method(TransactionState.delete)
    savepoint = _method(TransactionState.savepoint)
    rollback_to = _method(TransactionState.rollback_to)
    commit = _method(TransactionState.commit)
    rollback = _method(TransactionState.rollback)


class AsyncClient(BaseClient[AsyncTransaction]):
    """An asyncio client, for any number of tasks on the event loop that first uses it.

    A write or commit whose task is cancelled takes effect once or not at all.
    """

    _tasks: Tasks | None = None
    _gate: _Gate

    def _own_tasks(self) -> Tasks:
        if self._tasks is None or self._tasks.pid != os.getpid():
            self._tasks = Tasks()
            self._gate = _Gate(self._state.stall_timeout)
        if self._tasks.loop is not asyncio.get_running_loop():
            raise RuntimeError("this AsyncClient belongs to another event loop; create a new one")
        return self._tasks

    def _connect(self, address: str) -> Channel:
        return AsyncChannel(address, self._tls, self._own_tasks())

    def _spawn(self, operation: Op[None]) -> None:
        # The garbage collector may interrupt an operation after its loop has been closed.
        if self._tasks is not None and not self._tasks.loop.is_closed():
            self._tasks.start(_run(operation))

    def _signal(self) -> Signal:
        return AsyncSignal()

    def _admit(self) -> Call:
        return self._gate.enter()

    def _wrap(self, state: TransactionState) -> AsyncTransaction:
        return AsyncTransaction(state, self)

    async def _run(self, operation: Op[T]) -> T:
        self._own_tasks()
        return await _run(operation)

    async def close(self) -> None:
        """Closes the connections, which ends calls in flight and rolls back open transactions.

        Watches fail. Leases that were not revoked are no longer renewed, and expire.
        """
        tasks = self._own_tasks()
        try:
            await _run(self._state.background.drain(self._state.stall_timeout))
        finally:
            self._state.close()
        await tasks.join()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None,
                        traceback: TracebackType | None) -> None:
        await self.close()

    async def transact(self, function: Callable[[AsyncTransaction], Awaitable[T]], *,
                       isolation: Isolation = Isolation.SERIALIZABLE, pessimistic: bool = False,
                       lock_timeout: Duration | None = None, read_only: bool = False,
                       read_timestamp: int | None = None, fence: Fence | None = None,
                       keyspace: str | None = None, timeout: Duration | None = None) -> T:
        """Awaits `function` in a transaction, commits, and returns the function's result.

        After a conflict or a node failure it calls the function again in a new transaction, until
        `timeout` (default: the client's). It never does so after a commit that may have succeeded;
        it raises OutcomeUnknownError. The other options are those of transaction().
        """
        attempts = Transact(self._state, begin_fields(
            self._state, isolation, pessimistic, lock_timeout, read_only, read_timestamp, fence,
            keyspace), timeout)
        while True:
            state = attempts.next_attempt()
            transaction = AsyncTransaction(state, self)
            try:
                await transaction._run(state.start())
                result = await function(transaction)
                await transaction._run(state.finish())
                return result
            except BaseException as error:
                if not await transaction._run(attempts.recover(state, error)):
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
    watch = _opener(watches.watch, AsyncWatch)
    lease = _opener(leases.lease, AsyncLease)
    grant_lease = _method(leases.grant_lease)
    keep_alive = _method(leases.keep_alive)
    revoke_lease = _method(leases.revoke_lease)
    inspect_lease = _method(leases.inspect_lease)
    list_leases = _iterator(leases.list_leases)
    lock = _opener(locks.lock, AsyncHeldLock)
    try_lock = _maker(locks.try_lock, _held_or_none)
    describe_lock = _method(locks.describe_lock)
    observe_lock = _opener(locks.observe_lock, AsyncLockObserver)
