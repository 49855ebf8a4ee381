"""Named locks, which also serve as elections.

A contender is a lease in a lock's queue. Repeating Acquire on any node keeps its place. Whenever
the application stops waiting or holding, for whatever reason, the contender must leave the queue,
or it would come to hold the lock with nobody to release it.
"""

from __future__ import annotations

import collections
import contextlib
import dataclasses
import math
import time

from . import _decode as decode
from . import _encode as encode
from . import _leases as leases
from . import errors
from ._background import Latch
from ._core import TIMEOUT_MAX, Attempt, Core, wait_deadline
from ._proto import Fields, Message
from ._retry import Effect, backoff
from ._transport import Op, Wait
from ._types import Data, Duration, Fence, HolderChange, LeaseReference, LockInfo
from ._watch import Feed, WatchState, watch

NAME_BYTES_MAX = 1000
VALUE_BYTES_MAX = 4096
_TTL_DEFAULT = 10
_LEASE_ID_DIGITS = 16
# How often a contender checks whether its predecessor with the same lease has left.
_CLAIM_POLL = 0.01


def _name_fields(core: Core, name: Data, keyspace: str | None) -> Fields:
    encoded = encode.data("name", name)
    if not 0 < len(encoded) <= NAME_BYTES_MAX:
        raise errors.BadRequestError(
            f"a lock's name has 1 to {NAME_BYTES_MAX} bytes, not {len(encoded)}")
    return {"keyspace": core.keyspace_or_default(keyspace), "name": encoded}


class LockState:
    """One contender, from joining the queue to leaving it. Thread-safe once it holds the lock."""

    def __init__(self, core: Core, name: Fields, lease: leases.LeaseState,
                 owns_lease: bool) -> None:
        self.lease = lease
        self.fence: Fence | None = None
        self._core = core
        self._fields: Fields = {**name, "lease_id": lease.id}
        self._owns_lease = owns_lease
        # The server takes all calls with one lease and name for one contender. So the client lets
        # only one LockState at a time use them: the one that has the claim.
        self._claims: dict[object, LockState] = core.background.shared(LockState, dict)
        self._claim = tuple(self._fields.values())
        self._ended = Latch()  # Set when the lock is lost or given up.
        self._leaving = False

    # The public operations.

    def wait_lost(self, timeout: Duration | None = None) -> Op[bool]:
        """Waits until the lock is no longer held. Returns False if `timeout` passes first."""
        return self.lease.wait(wait_deadline(timeout), self._ended)

    def release(self, *, timeout: Duration | None = None) -> Op[None]:
        """Releases the lock, and revokes its lease unless that was given to lock().

        It succeeds if the lock was lost or released before. After an error, the client keeps trying
        in the background.
        """
        seconds = self._core.seconds(timeout)
        self._give_up()
        try:
            yield from self._remove(seconds)
        except BaseException:
            self.abandon()
            raise

    # For the front ends and lock().

    def held(self) -> bool:
        return not self._ended.is_set and self.lease.remaining() > 0

    def leave(self, error: BaseException | None) -> Op[None]:
        """Releases the lock at the end of a `with` block that raised `error`, if any."""
        with contextlib.suppress(errors.FlotillaError):
            yield from self.release(timeout=self.lease.leave_timeout(error))

    def abandon(self) -> None:
        """Leaves the queue in the background."""
        self._give_up()
        self._core.background.clean_up(self._remove_eventually())

    def acquire(self, value: bytes, wait_until: float, deadline: float) -> Op[bool]:
        """Waits for the lock until `wait_until`, and for the cluster until `deadline`."""
        while (other := self._claims.setdefault(self._claim, self)) is not self:
            if not other._leaving:
                raise errors.BadRequestError(
                    "this lease already holds or awaits the lock; use a lease for each contender")
            if time.monotonic() >= deadline:
                raise errors.DeadlineExceededError("the lease was still leaving the lock's queue")
            yield Wait(_CLAIM_POLL)
        response = yield from self._wait_in_queue(value, wait_until, deadline)
        if not response.acquired:
            return False
        fence = response.fence
        self.fence = Fence(fence.keyspace or self._fields["keyspace"], fence.key, fence.token)
        self.lease.check()
        self._core.background.start(self._monitor(self.fence), self._ended.set)
        return True

    def _wait_in_queue(self, value: bytes, wait_until: float, deadline: float) -> Op[Message]:
        core = self._core

        def send(attempt: Attempt) -> Op[Message]:
            self.lease.check()
            now = time.monotonic()
            wait = None if wait_until == math.inf else max(wait_until - now, 0)
            fields = {**self._fields, "value": value, "wait": encode.duration("wait", wait, 0)}
            # The call outlasts the round. Probes tell whether its node still works.
            patient = dataclasses.replace(attempt, deadline=min(deadline, now + TIMEOUT_MAX))
            return core.send_unary(patient, "Locks", "Acquire", fields)

        # Each round of attempts is short enough to notice that the lease is lost.
        failures = 0
        while True:
            self.lease.check()
            round_ends = time.monotonic() + min(self.lease.ttl, core.timeout)
            try:
                return (yield from core.retry(send, Effect.NONE, min(round_ends, deadline)))
            except errors.FlotillaError as error:
                failures += 1
                pause = backoff(failures)
                if error.retry is errors.Retry.NEVER or time.monotonic() + pause >= deadline:
                    raise
            yield Wait(pause)

    def _monitor(self, fence: Fence) -> Op[None]:
        """Notices if the holder's key is deleted while its lease lives on."""
        core = self._core
        while not (yield from self.lease.wait(time.monotonic() + self.lease.ttl / 3, self._ended)):
            fields = {"header": {"keyspace": fence.keyspace}, "key": fence.key}
            try:
                entry = yield from core.unary("KV", "Get", fields, core.deadline(None))
                if not entry.found or entry.version != fence.token:
                    self._ended.set()
            except errors.KeyspaceNotFoundError:
                self._ended.set()
            except errors.FlotillaError:
                pass  # The lease decides how long the lock may be assumed to be held.

    def _give_up(self) -> None:
        self._leaving = True
        self._ended.set()
        if self._owns_lease:
            self.lease.lose("its lock was released")

    def _remove(self, seconds: float) -> Op[None]:
        if self._claims.get(self._claim) is not self:
            return
        if self._owns_lease:
            yield from self.lease.revoke(timeout=seconds)
        else:
            fields = {**self._fields, "token": self.fence.token if self.fence else 0}
            yield from self._core.unary("Locks", "Release", fields, self._core.deadline(seconds),
                                        Effect.DEDUPLICATED)
        self._drop_claim()

    def _remove_eventually(self) -> Op[None]:
        """Tries for as long as the lease is renewed. After that, its expiry does the work."""
        try:
            while True:
                try:
                    yield from self._remove(self._core.timeout)
                    return
                except errors.FlotillaError as error:
                    if error.retry is errors.Retry.NEVER or not self.lease.remaining():
                        return
                yield Wait(backoff(10))
        finally:
            self._drop_claim()

    def _drop_claim(self) -> None:
        if self._claims.get(self._claim) is self:
            self._claims.pop(self._claim, None)


def _contend(core: Core, name: Data, value: Data, ttl: Duration | None,
             lease: LeaseReference | None, keyspace: str | None, wait_until: float,
             deadline: float) -> Op[LockState | None]:
    fields = _name_fields(core, name, keyspace)
    encoded = encode.data("value", value)
    if len(encoded) > VALUE_BYTES_MAX:
        raise errors.BadRequestError(
            f"a lock's value has at most {VALUE_BYTES_MAX} bytes, not {len(encoded)}")
    if lease is None:
        renewed = yield from leases.lease(core, _TTL_DEFAULT if ttl is None else ttl)
    elif ttl is not None:
        raise errors.BadRequestError("give either ttl or lease, not both")
    else:
        renewed = leases.state_of(core, lease)
    state = LockState(core, fields, renewed, owns_lease=lease is None)
    try:
        if (yield from state.acquire(encoded, wait_until, deadline)):
            return state
    except BaseException:
        state.abandon()
        raise
    yield from state.leave(None)
    return None


def lock(core: Core, name: Data, *, value: Data = b"", ttl: Duration | None = None,
         lease: LeaseReference | None = None, keyspace: str | None = None,
         timeout: Duration | None = None) -> Op[LockState]:
    """Waits for a named lock, in order of arrival. The end of a `with` block releases it.

    The waiter keeps its place when a node fails, and leaves the queue if the call fails or is
    interrupted. It raises LeaseNotFoundError if its lease is lost meanwhile, and LockLostError if
    its key is deleted. The lock is not reentrant. To win an election is to hold its lock.

    Args:
        value: Shown to others, such as a candidate's address. At most 4 KiB.
        ttl: The TTL of the lock's own lease, which is how long a dead holder keeps the lock.
            Default: 10 s.
        lease: A lease from this client's lease(), to use instead of one of its own.
        timeout: Raise LockTimeoutError if others keep the lock for this long. Default: no limit.
    """
    wait_until = wait_deadline(timeout)
    # The response to a wait that has ended needs time to arrive.
    deadline = max(wait_until + 2 * core.stall_timeout, core.deadline(None))
    state = yield from _contend(core, name, value, ttl, lease, keyspace, wait_until, deadline)
    if state is None:
        raise errors.LockTimeoutError(
            f"the lock {name!r} was not free before the timeout; describe_lock() shows its holder")
    return state


def try_lock(core: Core, name: Data, *, value: Data = b"", ttl: Duration | None = None,
             lease: LeaseReference | None = None, keyspace: str | None = None,
             timeout: Duration | None = None) -> Op[LockState | None]:
    """Acquires a lock if it is free, or returns None. The options are those of lock().

    `timeout` is the limit for reaching the cluster, as in other calls.
    """
    return (yield from _contend(core, name, value, ttl, lease, keyspace, time.monotonic(),
                                core.deadline(timeout)))


def describe_lock(core: Core, name: Data, *, keyspace: str | None = None,
                  timeout: Duration | None = None) -> Op[LockInfo]:
    """Returns the holder of a lock, which is the leader of an election, and its waiters."""
    fields = _name_fields(core, name, keyspace)
    return decode.lock((yield from core.unary("Locks", "Describe", fields, core.deadline(timeout))))


class ObserverState(Feed[HolderChange]):
    """Describes a lock at each change of its keys. Only the server knows the contenders."""

    def __init__(self, core: Core, name: Fields, keys: WatchState) -> None:
        self._core = core
        self._name = name
        self._keys = keys
        self._pending = collections.deque([keys.returned[0].checkpoint])
        self._described = 0
        self._latest: HolderChange | None = None

    @property
    def closed(self) -> bool:
        return self._keys.closed

    def close(self) -> None:
        self._keys.close()

    def take(self, timeout: Duration | None) -> Op[HolderChange | None]:
        deadline = wait_deadline(timeout)
        key_length = len(self._name["name"]) + 1 + _LEASE_ID_DIGITS
        while not self.closed:
            if not self._pending:
                batch = yield from self._keys.take(
                    None if timeout is None else max(deadline - time.monotonic(), 0))
                if batch is None:
                    break
                self._pending.extend(one.timestamp for one in batch.events
                                     if len(one.key) == key_length)
            elif self._pending[0] <= self._described:
                self._pending.popleft()
            elif (lock := (yield from self._describe(self._pending[0], deadline))) is None:
                break
            else:
                self._described = lock.timestamp
                if self._latest is None or lock.holder != self._latest.holder:
                    self._latest = HolderChange(lock.holder, lock.timestamp)
                    return self._latest
        return None

    def _describe(self, timestamp: int, deadline: float) -> Op[LockInfo | None]:
        """Returns None if the cluster is unavailable until `deadline`, or until close()."""
        core = self._core
        while not self.closed:
            fields = {**self._name, "read_timestamp": timestamp}
            until = min(core.deadline(None), max(deadline, time.monotonic() + core.stall_timeout))
            try:
                return decode.lock((yield from core.unary("Locks", "Describe", fields, until)))
            except errors.TimestampTooOldError:
                timestamp = 0
            except errors.FlotillaError as error:
                if error.retry is errors.Retry.NEVER:
                    raise
                if time.monotonic() >= deadline:
                    break
                yield Wait(backoff(3))
        return None


def observe_lock(core: Core, name: Data, *, keyspace: str | None = None,
                 timeout: Duration | None = None) -> Op[ObserverState]:
    """Iterates over the holders of a lock: the current one, and then every change.

    It resumes and is closed like a watch. An observer that falls a minute behind may skip holders.
    `timeout` is the time limit for starting it.
    """
    fields = _name_fields(core, name, keyspace)
    keys = yield from watch(core, prefix=fields["name"] + b"/", keyspace=keyspace, timeout=timeout)
    return ObserverState(core, fields, keys)
