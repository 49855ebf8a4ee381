"""The boundary between the shared logic and the blocking and asyncio front ends.

An operation is a generator. It starts calls, sends and cancels without blocking, and yields a Wait
whenever it needs time to pass. The front end that runs it sends back what arrived. If the front end
is interrupted, it closes the generator, so cleanup belongs in `finally` and must not yield.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from dataclasses import dataclass
from typing import Any, Generic, Protocol, TypeVar, Union

T = TypeVar("T")

# The headers of a call.
Metadata = tuple[tuple[str, str], ...]

# Returns how many seconds the next message of a stream is to wait for more to join it.
Linger = Callable[[], float]

READ_AHEAD = 2
_MERGED_BYTES_MAX = 256 << 10

CHANNEL_OPTIONS = (
    ("grpc.max_send_message_length", -1),
    ("grpc.max_receive_message_length", -1),
    ("grpc.enable_http_proxy", 0),
    # Only this library knows which requests are safe to resend.
    ("grpc.enable_retries", 0),
    # A new channel must get a new connection, not the stalled one of its predecessor.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.initial_reconnect_backoff_ms", 50),
    ("grpc.max_reconnect_backoff_ms", 1000),
)


@dataclass(frozen=True)
class Ended:
    """The end of a call on which a response was still expected."""

    code: int  # A gRPC status code.
    message: str
    trailer: bytes = b""  # A serialized google.rpc.Status, if the server sent one.

    @staticmethod
    def of(error: Any) -> Ended:
        """Converts a grpc.RpcError."""
        trailer = next((value for key, value in error.trailing_metadata() or ()
                        if key == "grpc-status-details-bin"), b"")
        return Ended(error.code().value[0], error.details() or error.code().name, trailer)


CLOSED = Ended(1, "the call was closed")

# A serialized response, the end of the call, or None if nothing arrived in time.
Event = Union[bytes, Ended, None]


def merged(first: bytes, has_next: Callable[[], bool], take: Callable[[], bytes | None]) -> bytes:
    """Joins waiting messages. Protocol Buffers reads the result as one with all their elements."""
    parts, size = [first], len(first)
    while size < _MERGED_BYTES_MAX and has_next() and (part := take()) is not None:
        parts.append(part)
        size += len(part)
    return b"".join(parts)


class Call(Protocol):
    def cancel(self) -> None:
        """Ends the call. Does nothing if it has ended."""


class Stream(Call, Protocol):
    def send(self, request: bytes) -> None:
        """Queues a message."""


class Signal(Call, Protocol):
    """Wakes the one operation that waits on it. A notification is kept until the next wait."""

    def notify(self, event: bytes | Ended = b"") -> None:
        """Never blocks. A waiter may also wake without cause, so it must check its condition."""


class Channel(Protocol):
    """A connection to one node. No method blocks or raises; failures arrive as Ended."""

    def call(self, method: str, request: bytes, timeout: float, metadata: Metadata) -> Call:
        """Starts a call with one request message and one response message."""

    def stream(self, method: str, timeout: float, metadata: Metadata,
               linger: Linger | None = None) -> Stream:
        """Starts a bidirectional stream. With `linger`, messages that wait are sent as one."""

    def subscribe(self, method: str, request: bytes, metadata: Metadata) -> Call:
        """Starts a call with one request message, any number of responses, and no deadline.

        It reads at most READ_AHEAD responses before they are waited for. Beyond that, gRPC's flow
        control makes the server wait.
        """

    def close(self) -> None:
        """Ends all calls and releases the connection."""


@dataclass(frozen=True)
class Wait:
    """Waits up to `seconds` for the next event of `call`. Without a call, sleeps."""

    seconds: float
    call: Call | None = None


Op = Generator[Wait, Event, T]


class Pages(Generic[T]):
    """A result that is fetched page by page. A fetch that failed can be repeated."""

    done = False

    def fetch(self) -> Op[list[T]]:
        raise NotImplementedError
