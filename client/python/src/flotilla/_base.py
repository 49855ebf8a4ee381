"""The methods of the blocking and asyncio classes that do no I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Generic, TypeVar

from . import _encode as encode
from ._core import Core
from ._login import Password
from ._sessions import decode_token, encode_token
from ._tls import Tls
from ._transaction import LIFETIME_MAX, TransactionState, begin_fields
from ._transport import Call, Channel
from ._types import Duration, Isolation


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


TransactionT = TypeVar("TransactionT", bound=BaseTransaction)


class BaseClient(Generic[TransactionT]):
    def __init__(self, endpoints: str | Iterable[str] = "127.0.0.1:7101", *,
                 keyspace: str = "default", timeout: Duration = 10,
                 stall_timeout: Duration = 1, tls: Tls | None = None,
                 user: str | None = None, password: str | bytes | None = None) -> None:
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
        """
        if tls is not None and not isinstance(tls, Tls):
            raise TypeError("tls must be a flotilla.Tls, such as flotilla.Tls('ca.crt')")
        self._tls = tls
        self._state = Core(endpoints, self._connect, self._admit, keyspace, timeout, stall_timeout,
                           Password.of(user, password, tls=tls is not None))

    def _connect(self, address: str) -> Channel:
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
                    keyspace: str | None = None, timeout: Duration = 60) -> TransactionT:
        """Returns a transaction that is not retried; transact() is the one that retries.

        It begins on entering a `with` block or on first use. The block commits at its end, and
        rolls back on an exception.

        Args:
            pessimistic: Lock keys when they are written and, if serializable, when they are read,
                instead of checking for conflicts at commit.
            lock_timeout: How long to wait for a lock. Default: the request's timeout.
            read_only: Never conflicts with other transactions.
            read_timestamp: Read as of this timestamp. Implies `read_only`.
            timeout: The transaction is aborted after this long. At most 10 minutes.
        """
        begin = begin_fields(self._state, isolation, pessimistic, lock_timeout, read_only,
                             read_timestamp, keyspace)
        lifetime = encode.seconds("timeout", timeout, high=LIFETIME_MAX)
        return self._wrap(TransactionState(self._state, begin, lifetime))
