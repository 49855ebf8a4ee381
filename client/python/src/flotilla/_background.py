"""The operations that a client runs by itself: watches, lease renewals and cleanups."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Hashable, Iterator
from typing import Any, TypeVar

from ._transport import Op, Signal, Wait

T = TypeVar("T")

# How often close() checks whether the cleanups have finished.
_DRAIN_POLL = 0.005


class Latch:
    """A flag that is set once, and that any number of operations can wait for. Thread-safe."""

    def __init__(self) -> None:
        self.is_set = False
        self._waiters: set[Signal] = set()

    def set(self) -> None:
        self.is_set = True
        for signal in self._waiters.copy():
            signal.notify()

    @contextlib.contextmanager
    def notifying(self, signal: Signal) -> Iterator[None]:
        """Notifies `signal` if the flag is set during the block. Check `is_set` inside it."""
        self._waiters.add(signal)
        try:
            yield
        finally:
            self._waiters.discard(signal)


class Background:
    """The background operations of one client in one process. Thread-safe."""

    def __init__(self, spawn: Callable[[Op[None]], None], signal: Callable[[], Signal]) -> None:
        self.signal = signal
        self._spawn = spawn
        self._stopped = False
        self._stops: dict[Op[None], Callable[[], None]] = {}
        self._cleanups: set[Op[None]] = set()
        self._shared: dict[Hashable, Any] = {}

    def shared(self, key: Hashable, make: Callable[[], T]) -> T:
        """Returns the client's one object with this key. `make` must have no side effects."""
        if key not in self._shared:
            self._shared.setdefault(key, make())
        found: T = self._shared[key]
        return found

    def start(self, operation: Op[None], stop: Callable[[], None]) -> None:
        """Runs an operation. Closing the client calls `stop`, which must make it end soon."""
        self._stops[operation] = stop
        if self._stopped:
            stop()
        self._spawn(self._run(operation))

    def clean_up(self, operation: Op[None]) -> None:
        """Runs an operation that closing the client waits for, for a short time."""
        self._cleanups.add(operation)
        self._spawn(self._run(operation))

    def _run(self, operation: Op[None]) -> Op[None]:
        try:
            yield from operation
        finally:
            self._stops.pop(operation, None)
            self._cleanups.discard(operation)

    def drain(self, seconds: float) -> Op[None]:
        """Waits up to `seconds` for the cleanups."""
        deadline = time.monotonic() + seconds
        while self._cleanups and time.monotonic() < deadline:
            yield Wait(_DRAIN_POLL)

    def stop(self) -> None:
        self._stopped = True
        for stop in self._stops.copy().values():
            stop()
