"""The operations on leases, and leases that renew themselves.

The server keeps a lease for at least its TTL from the moment at which a successful grant or renewal
was sent. The client assumes no more: once that time has passed, the lease counts as lost and is not
renewed again, even if the server still has it.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Iterable
from datetime import timedelta

from . import _decode as decode
from . import _encode as encode
from . import errors
from ._background import Latch
from ._core import Attempt, Core, wait_deadline
from ._proto import Fields, Message
from ._retry import Effect
from ._transport import Op, Pages, Wait
from ._types import Duration, LeaseInfo, LeaseLike

TTL_MIN = 1
TTL_MAX = 100 * 365 * 86_400
LEASES_PER_CALL_MAX = 10_000

# Fractions of the TTL. They leave time for three attempts on silent nodes.
_RENEW_AFTER = 1 / 3
_ATTEMPT_TIMEOUT = 1 / 5
# The pause after a round of attempts has failed, up to a second.
_FAILURE_PAUSE = 1 / 20


def _grant_fields(core: Core, ttl: Duration) -> Fields:
    milliseconds = round(encode.seconds("ttl", ttl, TTL_MIN, TTL_MAX) * 1000)
    return {"ttl": encode.duration("ttl", milliseconds / 1000), "keyspace": core.keyspace}


def _timed(core: Core, attempt: Attempt, method: str, fields: Fields) -> Op[tuple[float, Message]]:
    """Makes one attempt. Returns when it was sent, and the response."""
    sent_at = time.monotonic()
    return sent_at, (yield from core.send_unary(attempt, "Leases", method, fields))


def _ttls_ms(response: Message, count: int) -> list[int]:
    if len(response.ttl_ms) != count:
        raise errors.InternalError(f"the server renewed {len(response.ttl_ms)} of {count} leases")
    return list(response.ttl_ms)


def grant_lease(core: Core, ttl: Duration, *, timeout: Duration | None = None) -> Op[LeaseInfo]:
    """Grants a lease of 1 s to 100 years that only keep_alive() renews; see also lease()."""
    response = yield from core.unary("Leases", "Grant", _grant_fields(core, ttl),
                                     core.deadline(timeout))
    return decode.lease(response.lease)


def keep_alive(core: Core, leases: Iterable[LeaseLike], *,
               timeout: Duration | None = None) -> Op[list[timedelta | None]]:
    """Renews up to 10,000 leases once. Returns the TTL of each, or None if it has ended."""
    ids = [encode.lease_id(one) for one in encode.items("leases", leases, LEASES_PER_CALL_MAX)]
    deadline = core.deadline(timeout)
    if not ids:
        return []
    response = yield from core.unary("Leases", "KeepAlive", {"lease_ids": ids}, deadline)
    return [timedelta(milliseconds=ttl) if ttl else None for ttl in _ttls_ms(response, len(ids))]


def revoke_lease(core: Core, lease: LeaseLike, *, timeout: Duration | None = None) -> Op[None]:
    """Ends a lease and deletes its keys. Raises LeaseNotFoundError if it had ended before."""
    fields = {"lease_id": encode.lease_id(lease)}
    deadline = core.deadline(timeout)
    state = _renewed_leases(core).get(fields["lease_id"])
    if state is not None:
        state.lose("it was revoked")
    try:
        yield from core.unary("Leases", "Revoke", fields, deadline, Effect.DEDUPLICATED)
    except errors.LeaseNotFoundError:
        # Losing the lease can end its `with` block, whose own revocation may overtake this one.
        if state is None or not state.is_revoking:
            raise
    except errors.OutcomeUnknownError as error:
        # The lease is gone, presumably through the attempt whose response was lost.
        if not isinstance(error.__cause__, errors.LeaseNotFoundError):
            raise


def inspect_lease(core: Core, lease: LeaseLike, *, keys: bool = False,
                  timeout: Duration | None = None) -> Op[LeaseInfo]:
    """Describes a lease, and with `keys` also lists its keys. Raises LeaseNotFoundError."""
    fields = {"lease_id": encode.lease_id(lease), "keys": bool(keys)}
    response = yield from core.unary("Leases", "Inspect", fields, core.deadline(timeout))
    return decode.lease(response.lease, response.keys)


class _LeasePages(Pages[LeaseInfo]):
    def __init__(self, core: Core, page_size: int, seconds: float) -> None:
        self._core = core
        self._fields = {"limit": page_size}
        self._seconds = seconds

    def fetch(self) -> Op[list[LeaseInfo]]:
        core = self._core
        page = yield from core.unary("Leases", "List", self._fields, core.deadline(self._seconds))
        self._fields["after"] = page.next_after
        self.done = not page.next_after
        return [decode.lease(one) for one in page.leases]


def list_leases(core: Core, *, page_size: int = 1000,
                timeout: Duration | None = None) -> Pages[LeaseInfo]:
    """Iterates over the leases in the order of their ids. `timeout` applies to each page."""
    return _LeasePages(core, encode.integer("page_size", page_size, 1, LEASES_PER_CALL_MAX),
                       core.seconds(timeout))


def lease(core: Core, ttl: Duration = 10, *, timeout: Duration | None = None) -> Op[LeaseState]:
    """Grants a lease of 1 s to 100 years, and renews it in the background.

    The renewals end when the lease is revoked or lost, or the client is closed. The end of a `with`
    block revokes it, or lets it expire if the cluster cannot be reached.
    """
    fields = _grant_fields(core, ttl)
    deadline = core.deadline(timeout)
    while True:
        sent_at, response = yield from core.retry(
            lambda attempt: _timed(core, attempt, "Grant", fields), Effect.NONE, deadline)
        granted = decode.lease(response.lease)
        seconds = granted.ttl.total_seconds()
        # After a slow grant, too little of the TTL may be left to renew it. Such a lease expires.
        if time.monotonic() - sent_at < seconds * (1 - 2 * _ATTEMPT_TIMEOUT):
            break
    # Leases whose TTLs differ by less than a factor of two share their renewals. Others do not, so
    # that a patient attempt for a long lease cannot delay a short one.
    renewer = core.background.shared((_Renewer, int(math.log2(seconds))), lambda: _Renewer(core))
    state = LeaseState(core, renewer, granted.id, seconds, sent_at)
    renewer.add(state)
    return state


def _renewed_leases(core: Core) -> dict[int, LeaseState]:
    return core.background.shared(LeaseState, dict)


def state_of(core: Core, given: object) -> LeaseState:
    """Returns the state behind a Lease or AsyncLease of this client."""
    state = getattr(given, "_state", None)
    if not isinstance(state, LeaseState):
        raise encode.wrong_type("lease", "a lease from lease(), which renews itself", given)
    if state._core is not core:
        raise errors.BadRequestError("the lease belongs to another client")
    return state


class LeaseState:
    """What the client knows about a lease that it renews. Thread-safe."""

    def __init__(self, core: Core, renewer: _Renewer, lease_id: int, ttl: float,
                 sent_at: float) -> None:
        self.id = lease_id
        self.ttl = ttl
        self.renewed_at = sent_at  # When the last successful grant or renewal was sent.
        self.failure: errors.FlotillaError | None = None  # Of the renewals since then.
        self.is_revoking = False  # Whether revoke() has been called.
        self._core = core
        self._renewer = renewer
        # Makes checking and extending the time atomic, so that a lost lease never comes back.
        self._lock = threading.RLock()
        self._lost = Latch()
        self._why = ""
        self._revoked = False

    # The public operations.

    def wait_lost(self, timeout: Duration | None = None) -> Op[bool]:
        """Waits until the lease is no longer alive. Returns False if `timeout` passes first."""
        return self.wait(wait_deadline(timeout), self._lost)

    def revoke(self, *, timeout: Duration | None = None) -> Op[None]:
        """Stops the renewals, ends the lease and deletes its keys. It may have ended before."""
        seconds = self._core.seconds(timeout)
        self.lose("it was revoked")
        self.is_revoking = True
        if not self._revoked:
            with contextlib.suppress(errors.LeaseNotFoundError):
                yield from revoke_lease(self._core, self.id, timeout=seconds)
            self._revoked = True

    # For the front ends, locks and the renewer.

    def leave(self, error: BaseException | None) -> Op[None]:
        """Ends the lease at the end of a `with` block that raised `error`, if any."""
        with contextlib.suppress(errors.FlotillaError):
            yield from self.revoke(timeout=self.leave_timeout(error))

    def leave_timeout(self, error: BaseException | None) -> float:
        """Returns how long the end of a block may wait for the cluster."""
        # Cancellation and Ctrl-C must not wait long, and waiting beyond the TTL gains nothing.
        patient = error is None or isinstance(error, Exception)
        return min(self._core.timeout, max(self.remaining() * patient, self._core.stall_timeout))

    def remaining(self) -> float:
        with self._lock:
            left = self.renewed_at + self.ttl - time.monotonic()
            return 0 if self._lost.is_set else max(left, 0)

    def check(self) -> None:
        """Raises LeaseNotFoundError unless the lease is alive."""
        if not self.remaining():
            why = self._why or "it was not renewed within its TTL"
            raise errors.LeaseNotFoundError(f"lease {self.id:016x} is lost: {why}"
                                            ) from self.failure

    def renewed(self, sent_at: float) -> None:
        with self._lock:
            if self.remaining():
                self.renewed_at, self.failure = sent_at, None

    def lose(self, why: str) -> None:
        if self.remaining():
            self._why = why
        self._lost.set()
        self._renewer.remove(self)

    def wait(self, deadline: float, latch: Latch) -> Op[bool]:
        """Returns True once the lease is lost or `latch` is set, or False at `deadline`."""
        signal = self._core.background.signal()
        with self._lost.notifying(signal), latch.notifying(signal):
            # Even a timeout of 0 waits once, which lets an event loop run the renewals.
            expired = False
            while (left := self.remaining()) and not latch.is_set:
                if expired:
                    return False
                yield Wait(min(left, deadline - time.monotonic()), signal)
                expired = time.monotonic() >= deadline
        return True


class _Renewer:
    """Renews leases with similar TTLs together. It runs while it has any. Thread-safe."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._index = _renewed_leases(core)
        self._changed = core.background.signal()
        self._lock = threading.RLock()
        self._leases: set[LeaseState] = set()
        self._due = math.inf  # When the next round begins.
        self._running = False

    def add(self, state: LeaseState) -> None:
        with self._lock:
            self._leases.add(state)
            self._index[state.id] = state
            self._due = min(self._due, state.renewed_at + state.ttl * _RENEW_AFTER)
            running, self._running = self._running, True
        if running:
            self._changed.notify()
        else:
            self._core.background.start(self._run(), self._stop)

    def remove(self, state: LeaseState) -> None:
        with self._lock:
            self._leases.discard(state)
            self._index.pop(state.id, None)
            if not self._leases:
                self._changed.notify()

    def _stop(self) -> None:
        for state in self._leases.copy():
            state.lose("the client was closed")

    def _run(self) -> Op[None]:
        try:
            while True:
                with self._lock:
                    if not self._leases:
                        self._running, self._due = False, math.inf
                        return
                    pause = self._due - time.monotonic()
                if pause > 0:
                    yield Wait(pause, self._changed)
                else:
                    yield from self._round()
        except BaseException:
            self._stop()
            self._running = False
            raise

    def _round(self) -> Op[None]:
        # The most urgent leases go first.
        states = sorted(self._leases.copy(), key=lambda state: state.renewed_at + state.ttl)
        for first in range(0, len(states), LEASES_PER_CALL_MAX):
            yield from self._renew(states[first:first + LEASES_PER_CALL_MAX])
        with self._lock:
            now = time.monotonic()
            self._due = min((max(state.renewed_at + state.ttl * _RENEW_AFTER,
                                 now + min(state.ttl * _FAILURE_PAUSE, 1) if state.failure else now)
                             for state in self._leases), default=math.inf)

    def _renew(self, states: list[LeaseState]) -> Op[None]:
        core = self._core
        ttl = min(state.ttl for state in states)

        def send(attempt: Attempt) -> Op[None]:
            # Renewing a lease that counts as lost would only keep its keys and locks for longer.
            alive = [state for state in states if state.remaining()]
            if alive:
                sent_at, response = yield from _timed(
                    core, attempt, "KeepAlive", {"lease_ids": [state.id for state in alive]})
                for state, ttl_ms in zip(alive, _ttls_ms(response, len(alive))):
                    if ttl_ms:
                        state.renewed(sent_at)
                    else:
                        state.lose("it has expired or was revoked")

        try:
            yield from core.retry_urgently(
                send, time.monotonic() + min(ttl * (1 - _RENEW_AFTER), core.timeout),
                ttl * _ATTEMPT_TIMEOUT)
        except errors.FlotillaError as error:
            for state in states:
                state.failure = error
        for state in states:
            if not state.remaining():
                state.lose("it was not renewed within its TTL")
