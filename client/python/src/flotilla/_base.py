"""The methods of the blocking and asyncio classes that do no I/O."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta
from typing import Generic, TypeVar

from . import _encode as encode
from ._background import Background
from ._core import Core
from ._leases import LeaseState
from ._locks import LockState
from ._login import Password
from ._sessions import decode_token, encode_token
from ._tls import Tls
from ._transaction import LIFETIME_MAX, TransactionState, begin_fields
from ._transport import Call, Channel, Op, Signal
from ._types import Duration, Fence, Isolation, LeaseReference
from ._watch import WatchState


class BaseTransaction:
    _state: TransactionState

    @property
    def id(self) -> int:
        """The id that `kvctl txn list` shows, or 0 before the transaction has begun."""
        return self._state.id

    @property
    def read_timestamp(self) -> int:
        """The snapshot's timestamp at REPEATABLE_READ and SERIALIZABLE, once it has begun."""
        return self._state.read_timestamp

    @property
    def commit_timestamp(self) -> int | None:
        """The version of everything it wrote, or None unless it is known to have committed."""
        return self._state.commit_timestamp


class BaseWatch:
    _state: WatchState

    @property
    def position(self) -> str:
        """The place after the last batch that was returned, for watch(position=...)."""
        return self._state.position

    @property
    def checkpoint(self) -> int:
        """All changes up to this timestamp have been returned, in all parts."""
        return min(part.checkpoint for part in self._state.returned)

    @property
    def in_snapshot(self) -> bool:
        """Whether further batches of the snapshot will follow."""
        return any(part.snapshot_from is not None for part in self._state.returned)

    @property
    def parts(self) -> int:
        """The number of independently ordered parts: 1, unless the watch is per shard."""
        return len(self._state.returned)


class BaseLease(LeaseReference):
    def __init__(self, state: LeaseState) -> None:
        self._state = state
        self.id = state.id

    def __repr__(self) -> str:
        return f"{type(self).__name__}(id={self.id:#018x}, alive={self.alive})"

    @property
    def ttl(self) -> timedelta:
        return timedelta(seconds=self._state.ttl)

    @property
    def remaining(self) -> timedelta:
        """The TTL less the time since the last successful renewal was sent, or 0 if it is lost."""
        return timedelta(seconds=self._state.remaining())

    @property
    def alive(self) -> bool:
        """False, for good, once the lease has ended or was not renewed within its TTL."""
        return self._state.remaining() > 0


class BaseHeldLock:
    _state: LockState

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.fence}, held={self.held})"

    @property
    def fence(self) -> Fence:
        """Pass it as `fence` to make a write or transaction conditional on holding the lock."""
        assert self._state.fence is not None
        return self._state.fence

    @property
    def held(self) -> bool:
        """False, for good, once the lock is released or may be lost. Only a fence is exact."""
        return self._state.held()


TransactionT = TypeVar("TransactionT", bound=BaseTransaction)


class BaseClient(Generic[TransactionT]):
    def __init__(self, endpoints: str | Iterable[str] = "127.0.0.1:7101", *,
                 keyspace: str = "default", timeout: Duration = 10,
                 stall_timeout: Duration = 1, tls: Tls | None = None,
                 user: str | None = None, password: str | bytes | None = None,
                 route_to_leaders: bool = True) -> None:
        """Creates a client. It connects on first use.

        Args:
            endpoints: Nodes of the cluster as "host:port", in a list or separated by commas.
            keyspace: The keyspace of calls that name none.
            timeout: The time limit of calls that give none, including all retries.
            stall_timeout: A node that is silent for this long is probed, and is abandoned if it
                stays silent as long again. Connecting may take twice this time.
            tls: The certificates for TLS. Without them, connections are plaintext.
            user: The user to log in as. It takes precedence over a certificate in `tls`.
            password: That user's password. It needs `tls`.
            route_to_leaders: Also connect to the nodes that lead shards, at the addresses that
                they advertise. Without it, one endpoint at a time forwards all requests.
        """
        if tls is not None and not isinstance(tls, Tls):
            raise TypeError("tls must be a flotilla.Tls, such as flotilla.Tls('ca.crt')")
        self._tls = tls
        self._state = Core(endpoints, self._connect, self._admit,
                           lambda: Background(self._spawn, self._signal), keyspace, timeout,
                           stall_timeout, Password.of(user, password, tls=tls is not None),
                           bool(route_to_leaders))

    def _connect(self, address: str) -> Channel:
        raise NotImplementedError

    def _spawn(self, operation: Op[None]) -> None:
        """Runs an operation in a thread or task of its own."""
        raise NotImplementedError

    def _signal(self) -> Signal:
        raise NotImplementedError

    def _admit(self) -> Call | None:
        """Returns a place in a queue for a request to wait on, and to cancel when it has ended."""
        return None

    def _wrap(self, state: TransactionState) -> TransactionT:
        raise NotImplementedError

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self._state.addresses}, keyspace={self._state.keyspace!r})"

    @property
    def session_token(self) -> str:
        """What this client has written and read so far, for join_session() in another process."""
        return encode_token(self._state.sessions.seen)

    def join_session(self, token: str) -> None:
        """Makes reads with Consistency.SESSION also reflect what the token's client had seen."""
        self._state.sessions.note_seen(decode_token(encode.instance("token", token, str)))

    def transaction(self, *, isolation: Isolation = Isolation.SERIALIZABLE,
                    pessimistic: bool = False, lock_timeout: Duration | None = None,
                    read_only: bool = False, read_timestamp: int | None = None,
                    fence: Fence | None = None, keyspace: str | None = None,
                    timeout: Duration = 60) -> TransactionT:
        """Returns a transaction that is not retried; transact() is the one that retries.

        It begins on entering a `with` block or on first use. The block commits at its end, and
        rolls back on an exception.

        Args:
            pessimistic: Lock keys when they are written and, if serializable, when they are read,
                instead of checking for conflicts at commit.
            lock_timeout: How long to wait for a lock. Default: the request's timeout.
            read_only: Never conflicts with other transactions.
            read_timestamp: Read as of this timestamp. Implies `read_only`.
            fence: Commit the writes only if this lock is still held, or raise LockLostError.
            timeout: The transaction is aborted after this long. At most 10 minutes.
        """
        begin = begin_fields(self._state, isolation, pessimistic, lock_timeout, read_only,
                             read_timestamp, fence, keyspace)
        lifetime = encode.seconds("timeout", timeout, high=LIFETIME_MAX)
        return self._wrap(TransactionState(self._state, begin, lifetime))
