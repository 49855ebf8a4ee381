"""Interactive transactions and the retry policy of transact().

The optimistic transactions of a connection share a stream. The front ends run one operation of a
transaction at a time, and take their methods' signatures and docstrings from here.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterable
from dataclasses import dataclass, field

from . import _decode as decode
from . import _encode as encode
from . import errors
from ._core import Attempt, Core, NoResponse
from ._endpoints import Connection
from ._operations import ScanPages
from ._pipeline import Lane
from ._proto import Fields, Message, message_class
from ._retry import Attempts, Effect, leaves_in_doubt, may_run_again, outcome_unknown
from ._transport import Op, Pages, Wait
from ._types import Data, Duration, Entry, Fence, Isolation, LeaseLike, Lock

LIFETIME_MAX = 600
# An optimistic transaction buffers writes up to these limits, or until its next request.
_BUFFER_BYTES_MAX = 1 << 20
_BUFFER_WRITES_MAX = 1000


@dataclass(frozen=True)
class Savepoint:
    """A position in a transaction, for rollback_to()."""

    _owner: object = field(repr=False)
    _name: bytes


def begin_fields(core: Core, isolation: Isolation, pessimistic: bool,
                 lock_timeout: Duration | None, read_only: bool, read_timestamp: int | None,
                 fence: Fence | None, keyspace: str | None) -> Fields:
    if read_timestamp is not None:
        encode.integer("read_timestamp", read_timestamp, 1)
    return {"keyspace": core.keyspace_or_default(keyspace),
            "isolation": encode.member("isolation", isolation, Isolation),
            "locking": "LOCKING_PESSIMISTIC" if pessimistic else None,
            "lock_timeout": encode.duration("lock_timeout", lock_timeout),
            "read_only": bool(read_only) or read_timestamp is not None,
            "read_timestamp": read_timestamp, "fence": encode.fence(fence)}


class TransactionState:
    """One transaction, from its begin to its commit or rollback."""

    def __init__(self, core: Core, begin: Fields, lifetime: float, managed: bool = False) -> None:
        self.id = 0
        self.read_timestamp = 0
        self.commit_timestamp: int | None = None
        self.ended = False  # By a commit or a rollback, whatever its outcome.
        self.raised: list[errors.FlotillaError] = []  # What its requests have failed with.
        self._core = core
        self._begin = begin
        self._lifetime = lifetime
        self._managed = managed  # Whether transact() owns it.
        self._expires_at = 0.0
        self._pid = 0
        self._link: tuple[Connection, Lane] | None = None
        self._broken: errors.FlotillaError | None = None  # Why it cannot continue.
        self._buffer: list[Fields] = []
        self._buffer_bytes = 0
        self._wrote = False
        self._in_doubt = False  # Whether a commit was sent and has no definite result.
        self._is_over = False  # Whether the node has confirmed its end.
        self._savepoints = 0

    # The public operations.

    def get(self, key: Data, *, lock: Lock | None = None, nowait: bool = False,
            keyspace: str | None = None, timeout: Duration | None = None) -> Op[Entry | None]:
        """Returns the key's entry, or None. It sees the transaction's own writes.

        With `lock`, it locks the key until the transaction ends. `nowait` raises LockTimeoutError
        instead of waiting for the lock; the transaction can continue after that.
        """
        encoded = encode.key(key)
        fields = {"key": encoded, "keyspace": encode.keyspace(keyspace),
                  "lock": encode.lock(lock, nowait)}
        return decode.entry(encoded, (yield from self._request({"get": fields}, "get", timeout)))

    def batch_get(self, keys: Iterable[Data], *, lock: Lock | None = None, nowait: bool = False,
                  keyspace: str | None = None,
                  timeout: Duration | None = None) -> Op[list[Entry | None]]:
        """Returns an entry or None for each key, in order. The options are those of get()."""
        encoded = encode.keys(keys)
        fields = {"keys": encoded, "keyspace": encode.keyspace(keyspace),
                  "lock": encode.lock(lock, nowait)}
        response = yield from self._request({"batch_get": fields}, "batch_get", timeout)
        return decode.entries(encoded, response.results)

    def scan(self, *, prefix: Data | None = None, start: Data | None = None,
             end: Data | None = None, reverse: bool = False, limit: int | None = None,
             keys_only: bool = False, page_size: int = 1000, lock: Lock | None = None,
             nowait: bool = False, skip_locked: bool = False, keyspace: str | None = None,
             timeout: Duration | None = None) -> Pages[Entry]:
        """Iterates in key order over the keys with a prefix, or in [start, end).

        With `lock`, `skip_locked` leaves out the rows that other transactions have locked.
        """
        fields = {**encode.key_range(prefix, start, end), "reverse": bool(reverse),
                  "keys_only": bool(keys_only), "keyspace": encode.keyspace(keyspace),
                  "lock": encode.lock(lock, nowait, skip_locked)}

        def fetch_page(token: bytes, rows: int) -> Op[Message]:
            page = {**fields, "continuation_token": token, "limit": rows}
            return self._request({"scan": page}, "scan", timeout)

        return ScanPages(fetch_page, limit, page_size)

    def put(self, key: Data, value: Data, *, ttl: Duration | None = None,
            lease: LeaseLike | None = None, keyspace: str | None = None) -> Op[None]:
        """Writes a key at commit. A pessimistic transaction locks it now.

        If `lease` has ended, the commit raises LeaseNotFoundError.
        """
        yield from self._write(
            {"put": {**encode.put(key, value, ttl, lease), "keyspace": encode.keyspace(keyspace)}})

    def delete(self, key: Data, *, keyspace: str | None = None) -> Op[None]:
        """Deletes a key at commit. A pessimistic transaction locks it now."""
        yield from self._write(
            {"delete": {"key": encode.key(key), "keyspace": encode.keyspace(keyspace)}})

    def savepoint(self) -> Op[Savepoint]:
        """Marks the current position for rollback_to()."""
        self._savepoints += 1
        name = b"%d" % self._savepoints
        yield from self._request({"set_savepoint": {"name": name}}, "done")
        return Savepoint(self, name)

    def rollback_to(self, savepoint: Savepoint) -> Op[None]:
        """Undoes the writes since `savepoint`, even failed ones, and drops later savepoints."""
        if encode.instance("savepoint", savepoint, Savepoint)._owner is not self:
            raise errors.BadRequestError("the savepoint belongs to another transaction")
        yield from self._request({"roll_back_to": {"name": savepoint._name}}, "done")

    def commit(self) -> Op[int]:
        """Commits and returns the commit timestamp.

        After OutcomeUnknownError the transaction may have committed. After any other FlotillaError
        it has not.
        """
        self._refuse_if_managed("commit")
        return (yield from self.finish())

    def rollback(self) -> Op[None]:
        """Discards the writes and releases the locks. Does nothing if the transaction has ended."""
        self._refuse_if_managed("rollback")
        yield from self.discard()

    # For the front ends.

    def start(self) -> Op[None]:
        """Begins the transaction on a node unless it has begun, and checks that it is usable."""
        if self._in_doubt:
            raise errors.OutcomeUnknownError(
                "the transaction has ended with a commit that may or may not have taken effect")
        if self.ended:
            raise errors.BadRequestError("the transaction has ended; start a new one")
        if self._broken is not None:
            raise self._broken
        if self._link is None:
            self._pid = os.getpid()
            self._expires_at = time.monotonic() + self._lifetime
            try:
                yield from self._core.retry(self._open, Effect.NONE, self._deadline(None),
                                            self._core.leader_of(self._begin["keyspace"], None))
            except errors.FlotillaError as error:
                raise self._break(error)
        elif self._pid != os.getpid():
            raise errors.BadRequestError("the transaction belongs to the parent process")
        elif time.monotonic() >= self._expires_at:
            raise self._break(errors.TxnAbortedError(
                f"the transaction exceeded its timeout of {self._lifetime:.3g} seconds"))

    def finish(self) -> Op[int]:
        try:
            response = yield from self._request({"commit": {}}, "committed")
            assert self._link is not None
            self._is_over = True
            self._core.learn(self._begin["keyspace"], None, self._link[0], response)
        finally:
            self.ended = True
            self._disconnect()
        self.commit_timestamp = timestamp = int(response.timestamp)
        self._core.observe(timestamp)
        return timestamp

    def discard(self) -> Op[None]:
        try:
            if self._link is not None and not self.ended:
                self._buffer.clear()
                # Waiting for the response ensures that the locks are gone on return.
                yield from self._request({"roll_back": {}}, "done", self._core.stall_timeout)
                self._is_over = True
        except errors.FlotillaError:
            pass
        finally:
            self.ended = True
            self._disconnect()

    def leave(self, error: BaseException | None) -> Op[None]:
        """Ends the transaction at the end of a `with` block that raised `error`, if any."""
        if error is None and not self.ended:
            yield from self.finish()
        elif isinstance(error, Exception):
            yield from self.discard()
        else:
            # Cancellation and Ctrl-C must not wait for the network.
            self.ended = True
            self._disconnect()

    # The stream.

    def _refuse_if_managed(self, method: str) -> None:
        if self._managed:
            raise errors.BadRequestError(
                f"do not call {method}() inside transact(); return to commit or raise to roll back")

    def _deadline(self, timeout: Duration | None) -> float:
        deadline = self._core.deadline(timeout)
        lock_timeout = self._begin["lock_timeout"]
        if timeout is None and lock_timeout is not None:
            deadline += lock_timeout["seconds"] + 1
        return min(deadline, self._expires_at)

    def _open(self, attempt: Attempt) -> Op[None]:
        remaining = max(self._expires_at - time.monotonic(), 0.001)
        self._core.endpoints.retain(attempt.connection)
        lane = attempt.connection.transactions.open_transaction(
            self._core.metadata, self._core.background, self._expires_at,
            alone=bool(self._begin["locking"]))
        self._link = (attempt.connection, lane)
        begin = {**self._begin, "timeout": encode.duration("timeout", remaining)}
        try:
            begun = yield from self._exchange(attempt, lane, [{"begin": begin}], "begun")
        except BaseException:
            self._disconnect()
            raise
        self.id, self.read_timestamp = begun.transaction_id, begun.read_timestamp

    def _disconnect(self) -> None:
        link, self._link = self._link, None
        if link is not None and self._pid == os.getpid():
            link[1].close(self._is_over)
            self._core.endpoints.release(link[0])

    def _break(self, error: errors.FlotillaError) -> errors.FlotillaError:
        self._disconnect()
        self._broken = error
        self.raised.append(error)
        return error

    def _write(self, request: Fields) -> Op[None]:
        yield from self.start()
        if self._begin["read_only"]:
            raise errors.BadRequestError("the transaction is read-only")
        self._wrote = True
        self._buffer_bytes += encode.payload_bytes(request)
        if self._begin["locking"] or self._buffer_bytes >= _BUFFER_BYTES_MAX \
                or len(self._buffer) >= _BUFFER_WRITES_MAX:
            yield from self._request(request, "done")
        else:
            self._buffer.append(request)

    def _request(self, request: Fields, expected: str,
                 timeout: Duration | None = None) -> Op[Message]:
        """Sends the buffered writes and `request`, which fails too if one of them has failed."""
        yield from self.start()
        assert self._link is not None
        connection, lane = self._link
        decisive = "commit" in request and self._wrote
        # Giving up on a commit early could only turn its outcome into an unknown one.
        attempt = Attempt(connection, self._deadline(timeout),
                          None if decisive else self._core.stall_timeout)
        requests, self._buffer, self._buffer_bytes = [*self._buffer, request], [], 0
        self._in_doubt = decisive
        try:
            response = yield from self._exchange(attempt, lane, requests, expected)
            self._in_doubt = False
            return response
        except NoResponse as failure:
            error = outcome_unknown(failure.error, "commit") if decisive else failure.error
            self._break(error)
        except errors.FlotillaError as refusal:
            error = refusal
            self._in_doubt = decisive and leaves_in_doubt(error)
            if self._in_doubt:
                error = outcome_unknown(error, "commit")
            elif isinstance(error, errors.TxnNotFoundError) and self.raised:
                error = self.raised[-1]  # The failure that ended the transaction says more.
            elif isinstance(error, errors.UnavailableError):
                self._core.endpoints.avoid(connection)
            self.raised.append(error)
        except BaseException:
            self._break(errors.RequestCancelledError(
                "the transaction was rolled back because one of its requests was interrupted"))
            raise
        raise error

    def _exchange(self, attempt: Attempt, lane: Lane, requests: list[Fields],
                  expected: str) -> Op[Message]:
        """Sends `requests` in one message and returns the result of the last one."""
        timeout_ms = encode.server_timeout_ms(attempt.deadline - time.monotonic())
        batch = message_class("TransactRequest")()
        for request in requests:
            batch.requests.add(timeout_ms=timeout_ms, **request)
        with lane.request(batch) as slot:
            try:
                yield from self._core.receive(attempt, slot.signal, batch.ByteSize())
            except errors.FlotillaError as error:
                # The status of the whole stream says nothing about the requests in flight.
                raise NoResponse(error) from None
        return decode.body(slot.response, expected)


class Transact:
    """The attempts of one transact() call."""

    def __init__(self, core: Core, begin: Fields, timeout: Duration | None) -> None:
        self._core = core
        self._begin = begin
        self._deadline = core.deadline(timeout)
        self._attempts = Attempts()

    def next_attempt(self) -> TransactionState:
        lifetime = min(max(self._deadline - time.monotonic(), 0.001), LIFETIME_MAX)
        return TransactionState(self._core, self._begin, lifetime, managed=True)

    def recover(self, state: TransactionState, error: BaseException) -> Op[bool]:
        """Rolls back a failed attempt. Returns True after a backoff if it should be run again."""
        yield from state.leave(error)
        # An error from anything else that the function called is not ours to retry.
        if not (isinstance(error, errors.FlotillaError) and may_run_again(error)
                and any(error is raised for raised in state.raised)):
            return False
        remaining = self._deadline - time.monotonic()
        cause = self._attempts.cause(
            error, expired=remaining <= 0 and isinstance(error, errors.TxnAbortedError))
        pause = self._attempts.pause(remaining)
        if pause is None:
            if cause is error:
                return False
            raise cause
        # Keeping the first attempt's age stops it from being the deadlock victim every time.
        first = self._begin.get("first_transaction_id") or state.id
        self._begin = {**self._begin, "first_transaction_id": first}
        yield Wait(pause)
        return True
