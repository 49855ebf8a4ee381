"""Channels, calls and signals on grpc.aio."""

from __future__ import annotations

import asyncio
import collections
import contextlib
import os
import weakref
from collections.abc import Callable, Coroutine
from typing import Any

import grpc  # type: ignore

from ._tls import Tls
from ._transport import (CHANNEL_OPTIONS, CLOSED, READ_AHEAD, Call, Ended, Event, Linger, Metadata,
                         Stream, merged)

# The most completion events that gRPC has for one call or message.
_EVENTS_MAX = 6
# The events of this many messages overfill gRPC's wake-up socket, which holds 278 on Linux.
_BACKLOG_MESSAGES = 100


class _Backlog:
    """An estimate of the wake-ups that gRPC has sent to the loop, and that the loop has not read.

    gRPC's poller thread writes a byte to a socket for each event, and the loop reads one per
    iteration. Freeing the last channel or call joins that thread, which never ends if the socket is
    full (grpc/grpc#40989). So the task of the last call keeps it until the socket is empty.
    """

    def __init__(self) -> None:
        self.deliveries = 0  # Responses and ends of calls since the socket was last empty.
        self._open_calls = 0
        self._open_calls_max = 0

    def begin_call(self) -> None:
        self._open_calls += 1
        self._open_calls_max = max(self._open_calls_max, self._open_calls)

    def end_call(self) -> None:
        self._open_calls -= 1

    async def drain(self) -> None:
        """Returns early if a call is open, because that call drains it later."""
        messages = self._open_calls_max + min(self.deliveries, _BACKLOG_MESSAGES)
        for _ in range(_EVENTS_MAX * messages):
            if self._open_calls:
                return
            # asyncio.run() cancels the remaining tasks, and waits for them.
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(0)
        if not self._open_calls:
            self.deliveries = self._open_calls_max = 0


class Tasks:
    """The background tasks of one client, all on one event loop."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        self.pid = os.getpid()
        self.backlog = _Backlog()
        self._running: set[asyncio.Task[None]] = set()

    def start(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self.loop.create_task(coroutine)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    async def join(self) -> None:
        while self._running:
            await asyncio.wait(self._running)


class Inbox:
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._incoming: collections.deque[Event] = collections.deque()
        self._arrived = asyncio.Event()

    def _deliver(self, event: Event) -> None:
        self._incoming.append(event)
        self._arrived.set()

    async def receive(self, timeout: float) -> Event:
        if not self._incoming:
            self._arrived.clear()
            timer = self._loop.call_later(timeout, self._arrived.set)
            try:
                await self._arrived.wait()
            finally:
                timer.cancel()
        return self._incoming.popleft() if self._incoming else None


class AsyncSignal(Inbox):
    def notify(self, event: bytes | Ended = b"") -> None:
        if not self._incoming:
            self._deliver(event)

    def cancel(self) -> None:
        pass


class _Call(Inbox):
    def __init__(self, tasks: Tasks, start: Callable[[], Any]) -> None:
        super().__init__()
        self._backlog = tasks.backlog
        try:
            self._rpc = start()
        except grpc.aio.UsageError:  # The channel is closed.
            self._rpc = None
            self._incoming.append(CLOSED)
        else:
            tasks.start(self._read())

    def _deliver(self, event: Event) -> None:
        self._backlog.deliveries += 1
        super()._deliver(event)

    async def _read(self) -> None:
        ended = CLOSED
        self._backlog.begin_call()
        try:
            await self._read_messages()
        except grpc.RpcError as error:
            ended = Ended.of(error)
        except asyncio.CancelledError:
            pass  # The call or this task was cancelled.
        finally:
            self._backlog.end_call()
            self._deliver(ended)
            self.cancel()
        await self._backlog.drain()

    async def _read_messages(self) -> None:
        self._deliver(await self._rpc or b"")

    def cancel(self) -> None:
        if self._rpc is not None:
            self._rpc.cancel()


class _Stream(_Call):
    def __init__(self, tasks: Tasks, start: Callable[[], Any], linger: Linger | None) -> None:
        self._outgoing: asyncio.Queue[bytes] = asyncio.Queue()
        super().__init__(tasks, start)
        self._writer = None if self._rpc is None else tasks.start(self._write(linger))

    async def _read_messages(self) -> None:
        async for message in self._rpc:
            self._deliver(message)

    async def _write(self, linger: Linger | None) -> None:
        outgoing = self._outgoing
        try:
            while not self._rpc.done():
                request = await outgoing.get()
                if linger is not None:
                    await asyncio.sleep(linger())
                    request = merged(request, lambda: not outgoing.empty(), outgoing.get_nowait)
                await self._rpc.write(request)
        except (grpc.RpcError, grpc.aio.BaseError, asyncio.InvalidStateError):
            pass  # The stream has ended, and the reader reports why.

    def send(self, request: bytes) -> None:
        self._outgoing.put_nowait(request)

    def cancel(self) -> None:
        super().cancel()
        # A write waits for ever if its call is cancelled before the headers are sent.
        if self._writer is not None:
            self._writer.cancel()


class _Subscription(_Call):
    def __init__(self, tasks: Tasks, start: Callable[[], Any]) -> None:
        self._room = asyncio.Event()
        self._cancelled = False
        super().__init__(tasks, start)

    async def _read_messages(self) -> None:
        async for message in self._rpc:
            self._deliver(message)
            while len(self._incoming) >= READ_AHEAD and not self._cancelled:
                self._room.clear()
                await self._room.wait()

    async def receive(self, timeout: float) -> Event:
        event = await super().receive(timeout)
        self._room.set()
        return event

    def cancel(self) -> None:
        super().cancel()
        self._cancelled = True
        self._room.set()


class AsyncChannel:
    def __init__(self, address: str, tls: Tls | None, tasks: Tasks) -> None:
        self._channel = (grpc.aio.insecure_channel(address, CHANNEL_OPTIONS) if tls is None else
                         grpc.aio.secure_channel(address, tls.credentials(), CHANNEL_OPTIONS))
        self._tasks = tasks
        self._calls: weakref.WeakSet[_Call] = weakref.WeakSet()

    def call(self, method: str, request: bytes, timeout: float, metadata: Metadata) -> Call:
        call = _Call(self._tasks, lambda: self._channel.unary_unary(method)(
            request, timeout=timeout, metadata=metadata))
        self._calls.add(call)
        return call

    def stream(self, method: str, timeout: float, metadata: Metadata,
               linger: Linger | None = None) -> Stream:
        stream = _Stream(self._tasks, lambda: self._channel.stream_stream(method)(
            timeout=timeout, metadata=metadata), linger)
        self._calls.add(stream)
        return stream

    def subscribe(self, method: str, request: bytes, metadata: Metadata) -> Call:
        call = _Subscription(self._tasks, lambda: self._channel.unary_stream(method)(
            request, metadata=metadata))
        self._calls.add(call)
        return call

    def close(self) -> None:
        # grpc.aio looks for a channel's calls in the stacks of tasks, and misses some.
        for call in list(self._calls):
            call.cancel()
        self._tasks.start(self._channel.close())
