"""Carries out requests: connecting, logging in, stall detection, failover and safe retries."""

from __future__ import annotations

import collections
import contextlib
import math
import os
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TypeVar

from google.protobuf.message import DecodeError

from . import _decode as decode
from . import _encode as encode
from . import errors
from ._background import Background
from ._discovery import discover
from ._endpoints import Connection, Endpoints, parse_endpoints
from ._login import Login, Password
from ._pipeline import PIPELINE, SHARED_BYTES_MAX
from ._proto import Fields, Message, message_class
from ._retry import Effect, RequestAttempts, leaves_in_doubt
from ._routes import Routes, first_key
from ._sessions import RequestId, Sessions, encode_token
from ._transport import Call, Channel, Ended, Metadata, Op, Wait
from ._types import Consistency, Duration, Fence

T = TypeVar("T")

_GET_TIMESTAMP = "/flotilla.v1.Directory/GetTimestamp"
_LOGIN = "/flotilla.v1.Auth/Login"
_GET_AUTH_STATUS = "/flotilla.v1.Auth/GetAuthStatus"
# The methods whose messages are not named METHODRequest and METHODResponse.
_MESSAGE_STEMS = {
    ("Leases", "Grant"): "GrantLease", ("Leases", "Revoke"): "RevokeLease",
    ("Leases", "Inspect"): "InspectLease", ("Leases", "List"): "ListLeases",
    ("Locks", "Acquire"): "AcquireLock", ("Locks", "Release"): "ReleaseLock",
    ("Locks", "Describe"): "DescribeLock"}

TIMEOUT_MAX = 30 * 86_400
# A large request gets time to cross a network this slow before it counts as stalled.
_BYTES_PER_SECOND = 8 << 20
# How often a request checks whether another request's login has finished.
_LOGIN_POLL = 0.01
# These errors are about the caller, and say nothing against the node.
_DENIALS = ("UNAUTHENTICATED", "PERMISSION_DENIED", "LIMIT_EXCEEDED")
# A leader gets this share of the stall timeout, because an endpoint can forward its requests.
_LEADER_SHARE = 0.25
_READS_OF_LEADER = (Consistency.STRONGEST.value, Consistency.LINEARIZABLE.value)


class NoResponse(Exception):
    """An attempt failed without a response to its request. It never reaches the application."""

    def __init__(self, error: errors.FlotillaError, *, sent: bool = True) -> None:
        self.error = error
        self.sent = sent


class _ProbeDenied(NoResponse):
    """The node refused a probe because of the caller's credentials, rights or limits."""


@dataclass(frozen=True)
class Attempt:
    connection: Connection
    deadline: float
    # How long the node may be silent before it is probed. None waits until the deadline.
    stall_timeout: float | None


@dataclass(frozen=True)
class _Process:
    """The state that a forked child must not share with its parent."""

    endpoints: Endpoints
    sessions: Sessions
    login: Login | None
    background: Background
    routes: Routes


def closed_error() -> errors.FlotillaError:
    return errors.RequestCancelledError("the client is closed")


def wait_deadline(timeout: Duration | None) -> float:
    """Returns the end of a wait for which 0 means not at all, and None means without limit."""
    if timeout is None:
        return math.inf
    return time.monotonic() + encode.seconds("timeout", timeout, 0, TIMEOUT_MAX)


def parse(response: str, payload: bytes) -> Message:
    try:
        return message_class(response).FromString(payload)
    except DecodeError:
        raise NoResponse(errors.UnreachableError("the response is malformed")) from None


def _set_timeout(batch: Message, attempt: Attempt) -> None:
    """Gives the server a deadline slightly before the client's, which a unary method cannot.

    The server can then still report what became of a request that ran out of time.
    """
    batch.requests[0].timeout_ms = encode.server_timeout_ms(attempt.deadline - time.monotonic())


def _on_stream(attempt: Attempt, receiving: Op[bytes]) -> Op[bytes]:
    try:
        return (yield from receiving)
    except errors.UnauthenticatedError as error:
        # A node also ends an open stream this way, whatever is in flight on it. The next attempt
        # begins with a greeting, whose refusal leaves nothing in doubt.
        attempt.connection.denied = True
        raise NoResponse(error) from None


class Core:
    """The state of one client. Thread-safe."""

    def __init__(self, endpoints: str | Iterable[str], connect: Callable[[str], Channel],
                 admit: Callable[[], Call | None], background: Callable[[], Background],
                 keyspace: str, timeout: Duration, stall_timeout: Duration,
                 password: Password | None, route_to_leaders: bool) -> None:
        self.addresses = parse_endpoints(endpoints)
        self.keyspace = encode.text("keyspace", keyspace)
        self.timeout = encode.seconds("timeout", timeout, high=TIMEOUT_MAX)
        self.stall_timeout = encode.seconds("stall_timeout", stall_timeout, high=TIMEOUT_MAX)
        self._connect = connect
        self._admit = admit
        self._background = background
        self._password = password
        self._route_to_leaders = route_to_leaders
        self._closed = False
        # By process id. A child keeps its parent's entry, whose channels it must not even close.
        self._processes = {os.getpid(): self._new_process(0)}

    def _new_process(self, seen: int) -> _Process:
        endpoints = Endpoints(self.addresses, self._connect, self.stall_timeout * _LEADER_SHARE)
        return _Process(endpoints, Sessions(seen),
                        Login(self._password) if self._password else None, self._background(),
                        Routes())

    def _process(self) -> _Process:
        pid = os.getpid()
        if pid not in self._processes:
            seen = max(process.sessions.seen for process in list(self._processes.values()))
            self._processes.setdefault(pid, self._new_process(seen))
        return self._processes[pid]

    @property
    def endpoints(self) -> Endpoints:
        return self._process().endpoints

    @property
    def sessions(self) -> Sessions:
        return self._process().sessions

    @property
    def background(self) -> Background:
        return self._process().background

    @property
    def metadata(self) -> Metadata:
        """The headers of a new call, with the latest token."""
        login = self._process().login
        return login.metadata if login else ()

    def close(self) -> None:
        self._closed = True
        self.background.stop()
        self.endpoints.close()

    def seconds(self, timeout: Duration | None) -> float:
        if timeout is None:
            return self.timeout
        return encode.seconds("timeout", timeout, high=TIMEOUT_MAX)

    def deadline(self, timeout: Duration | None) -> float:
        return time.monotonic() + self.seconds(timeout)

    def keyspace_or_default(self, keyspace: str | None) -> str:
        return self.keyspace if keyspace is None else encode.text("keyspace", keyspace)

    def observe(self, timestamp: int) -> None:
        """Records the timestamp of a result, so that SESSION reads reflect it."""
        self.sessions.note_seen(timestamp)
        self.sessions.note_cluster_time(timestamp)

    # Requests.

    def timestamp(self, deadline: float) -> Op[int]:
        response = yield from self.unary("Directory", "GetTimestamp", {}, deadline)
        return int(response.timestamp)

    def prepare_read(self, fields: Fields, deadline: float) -> Op[None]:
        """Adds the session token or the snapshot's timestamp to the fields of a read."""
        if fields["consistency"] == Consistency.SESSION.value:
            fields["header"]["session"] = encode_token(self.sessions.seen)
        if fields["consistency"] == Consistency.SNAPSHOT.value and not fields["read_timestamp"]:
            fields["read_timestamp"] = yield from self.timestamp(deadline)

    def unary(self, service: str, method: str, fields: Fields, deadline: float,
              effect: Effect = Effect.NONE) -> Op[Message]:
        return (yield from self.retry(
            lambda attempt: self.send_unary(attempt, service, method, fields), effect, deadline))

    def send_unary(self, attempt: Attempt, service: str, method: str,
                   fields: Fields) -> Op[Message]:
        """Makes one attempt of a unary request."""
        stem = _MESSAGE_STEMS.get((service, method), method)
        payload = message_class(f"{stem}Request")(**fields).SerializeToString()
        response = yield from self._call(attempt, f"/flotilla.v1.{service}/{method}", payload)
        return parse(f"{stem}Response", response)

    def read(self, kind: str, fields: Fields, deadline: float) -> Op[Message]:
        """Sends the read that is field `kind` of flotilla.v1.Request."""
        yield from self.prepare_read(fields, deadline)
        batch = message_class("PipelineRequest")(requests=[{kind: fields}])
        response = yield from self._routed(
            lambda attempt: self._pipelined(attempt, batch, kind), Effect.NONE, deadline,
            fields["header"]["keyspace"],
            fields.get("key") if fields["consistency"] in _READS_OF_LEADER else None)
        self.observe(response.header.timestamp)
        return response

    def write(self, kind: str, fields: Fields, keyspace: str | None, fence: Fence | None,
              deadline: float) -> Op[Message]:
        """Sends the write that is field `kind` of flotilla.v1.Request, exactly once."""
        fields = {**fields, "header": {"fence": encode.fence(fence)}}
        batch = message_class("PipelineRequest")(requests=[{kind: fields}])
        header = getattr(batch.requests[0], kind).header
        header.keyspace = self.keyspace_or_default(keyspace)
        sessions = self.sessions
        request_id: RequestId | None = None

        def send(attempt: Attempt) -> Op[Message]:
            nonlocal request_id
            request_id = request_id or sessions.begin_write()
            request_id.stamp(header)
            try:
                return (yield from self._pipelined(attempt, batch, kind))
            except errors.SessionExpiredError as error:
                # The retry policy allows another attempt only if no earlier one is in doubt.
                expired, request_id = request_id, None
                sessions.expired(expired, int(error.metadata.get("timestamp", 0)))
                sessions.end_write(expired)
                raise

        try:
            response = yield from self._routed(send, Effect.DEDUPLICATED, deadline, header.keyspace,
                                               first_key(kind, getattr(batch.requests[0], kind)))
        except errors.ConditionFailedError as error:
            self.observe(error.actual_version)
            raise
        finally:
            if request_id is not None:
                sessions.end_write(request_id)
        self.observe(response.header.timestamp)
        return response

    def execute(self, fields: Fields, effect: Effect, deadline: float) -> Op[Message]:
        batch = message_class("TransactRequest")(requests=[{"execute": fields}])
        response = yield from self._routed(
            lambda attempt: self._pipelined(attempt, batch, "executed"), effect, deadline,
            fields["keyspace"], first_key("execute", batch.requests[0].execute))
        self.observe(response.timestamp)
        return response

    # Routing.

    def _routed(self, send: Callable[[Attempt], Op[Message]], effect: Effect, deadline: float,
                keyspace: str, key: bytes | None) -> Op[Message]:
        """Like retry(), but prefers the leader of the key's shard, and learns from the response."""
        if key is None:
            return (yield from self.retry(send, effect, deadline))

        def send_and_learn(attempt: Attempt) -> Op[Message]:
            response = yield from send(attempt)
            self.learn(keyspace, key, attempt.connection, response)
            return response

        return (yield from self.retry(send_and_learn, effect, deadline,
                                      self.leader_of(keyspace, key)))

    def leader_of(self, keyspace: str, key: bytes | None) -> int:
        routes = self._process().routes
        return routes.leader_of(routes.group_of(keyspace, key))

    def learn(self, keyspace: str, key: bytes | None, asked: Connection, response: Message) -> None:
        process = self._process()
        if self._route_to_leaders and process.routes.learn(keyspace, key, asked.node_id, response):
            # Closing the client ends its calls, and so the discovery.
            process.background.start(discover(self, process.routes), lambda: None)

    def introduce(self, address: str) -> Op[None]:
        """Greets the node at that address, so that requests may be routed to it if it works."""
        connection = self.endpoints.acquire(address=address)
        if connection is None:
            return
        try:
            with contextlib.suppress(NoResponse):
                yield from self._check_alive(connection, 2 * self.stall_timeout,
                                             time.monotonic() + 4 * self.stall_timeout)
        finally:
            self.endpoints.release(connection)

    # Logins.

    def _authenticate(self, login: Login, deadline: float) -> Op[None]:
        """Returns when there is a token to use. Requests do not wait for another's renewal."""
        while not login.claim():
            if login.valid():
                return
            if time.monotonic() >= deadline:
                raise errors.DeadlineExceededError("the client was still logging in")
            yield Wait(_LOGIN_POLL)
        try:
            if login.valid():
                # A renewal that fails must leave time for the request.
                now = time.monotonic()
                deadline = now + min((deadline - now) / 2, 2 * self.stall_timeout)
            yield from self._attempts(lambda attempt: self._log_in(attempt, login), Effect.NONE,
                                      deadline, anonymous=True)
        except errors.FlotillaError:
            if not login.valid():
                raise
            login.postpone()
        finally:
            login.release()

    def _log_in(self, attempt: Attempt, login: Login) -> Op[None]:
        connection, deadline = attempt.connection, attempt.deadline
        patience = attempt.stall_timeout or self.stall_timeout
        sent_at = time.monotonic()
        call = connection.channel.call(_LOGIN, login.password.request(),
                                       max(deadline - sent_at, 0.001), ())
        try:
            # Hashing is slow on a busy node. The usual probes would need a token.
            while (event := (yield Wait(min(patience, deadline - time.monotonic()), call))) is None:
                if (yield from self._probe(connection, _GET_AUTH_STATUS, patience,
                                           deadline)) is None:
                    raise self.stalled(connection)
        finally:
            call.cancel()
        if isinstance(event, Ended):
            failure = self.ended(connection, event)
            raise failure if isinstance(failure, NoResponse) else login.failed(failure)
        login.accepted(parse("LoginResponse", event), sent_at)

    # Attempts.

    def retry(self, send: Callable[[Attempt], Op[T]], effect: Effect, deadline: float,
              node_id: int = 0) -> Op[T]:
        """Runs `send` on a responsive node until it succeeds or the retry policy gives up.

        The first attempt prefers the node `node_id`.
        """
        admission = self._admit()
        try:
            if admission and (yield Wait(deadline - time.monotonic(), admission)) is None:
                raise errors.DeadlineExceededError(
                    "the request was still queued behind this client's other requests")
            return (yield from self._attempts(send, effect, deadline, node_id=node_id))
        finally:
            if admission:
                admission.cancel()

    def retry_urgently(self, send: Callable[[Attempt], Op[T]], deadline: float,
                       attempt_timeout: float) -> Op[T]:
        """Like retry() for a read, but skips the queue and leaves a node after a short time."""
        return self._attempts(send, Effect.NONE, deadline, attempt_timeout=attempt_timeout)

    def _attempts(self, send: Callable[[Attempt], Op[T]], effect: Effect, deadline: float,
                  anonymous: bool = False, attempt_timeout: float = math.inf,
                  node_id: int = 0) -> Op[T]:
        attempts = RequestAttempts(effect)
        # Doubling the stall timeout for each endpoint lets a slow network succeed in the end.
        silences: collections.Counter[str] = collections.Counter()
        repeatable = effect is not Effect.UNREPEATABLE
        endpoints = self.endpoints
        login = None if anonymous else self._process().login
        may_log_in_again = True
        while True:
            if login is not None and not self._closed:
                try:
                    yield from self._authenticate(login, deadline)
                except errors.FlotillaError as refusal:
                    raise attempts.login_failed(refusal)
            metadata = self.metadata
            connection = None if self._closed else endpoints.acquire(node_id)
            if connection is None:
                raise attempts.final(closed_error())
            patience = self.stall_timeout * (1 << min(silences[connection.address], 3))
            if node_id and connection.address != endpoints.preferred():
                patience *= _LEADER_SHARE
            node_id = 0
            started = time.monotonic()
            attempt = Attempt(connection, min(deadline, started + attempt_timeout),
                              patience if repeatable else None)
            try:
                if not anonymous:
                    yield from self._greet(attempt, 2 * patience)
                return (yield from send(attempt))
            except GeneratorExit:
                self._abandoned(connection, started)
                raise
            except NoResponse as failure:
                error, in_doubt = failure.error, failure.sent
                silences[connection.address] += 1
            except errors.FlotillaError as refusal:
                error, in_doubt = refusal, leaves_in_doubt(refusal)
                if in_doubt or isinstance(refusal, errors.UnavailableError):
                    endpoints.avoid(connection)
            finally:
                endpoints.release(connection)
            new_token = False
            if login is not None and isinstance(error, errors.UnauthenticatedError):
                login.rejected(metadata)
                new_token, may_log_in_again = may_log_in_again, False
            yield Wait(attempts.failed(error, in_doubt=in_doubt, new_token=new_token,
                                       remaining=deadline - time.monotonic()))

    def _greet(self, attempt: Attempt, timeout: float) -> Op[None]:
        """Checks a new or suspect connection, so that no write is put in doubt by a dead node."""
        connection = attempt.connection
        # A request that cannot be resent deserves more recent evidence.
        max_age = self.stall_timeout if attempt.stall_timeout is None else 60
        started = time.monotonic()
        if connection.silent_since is not None or connection.denied \
                or started - connection.heard_at > max_age:
            try:
                yield from self._check_alive(connection, timeout, attempt.deadline)
            except NoResponse as failure:
                # A timeout can also be too short for a healthy node.
                if isinstance(failure.error, errors.DeadlineExceededError) \
                        and self.endpoints.add_silence(started) >= self.stall_timeout:
                    failure.error = errors.UnreachableError(failure.error.message)
                failure.sent = False
                raise
        if time.monotonic() >= attempt.deadline:
            raise NoResponse(errors.DeadlineExceededError("the timeout passed"), sent=False)

    def _probe(self, connection: Connection, method: str, timeout: float,
               deadline: float) -> Op[bytes | None]:
        """Sends an empty request. Returns the response, or None after `timeout`."""
        call = connection.channel.call(method, b"", max(deadline - time.monotonic(), 0.001),
                                       self.metadata)
        try:
            while True:
                started = time.monotonic()
                event = yield Wait(min(timeout, deadline - started), call)
                now = time.monotonic()
                # If the wait overran, this process was busy and may have missed the response.
                if event is not None or now >= deadline or now - started < 1.25 * timeout:
                    break
        finally:
            call.cancel()
        if isinstance(event, Ended):
            failure = self.ended(connection, event)
            if isinstance(failure, NoResponse):
                raise failure
            raise (_ProbeDenied(failure) if failure.reason in _DENIALS
                   else self._refused(connection, failure))
        if event is None and now >= deadline:
            raise self._timed_out(connection)
        return event

    def _check_alive(self, connection: Connection, timeout: float, deadline: float) -> Op[None]:
        """Raises NoResponse unless the node responds, which even a busy node does promptly."""
        started = time.monotonic()
        greeting = yield from self._probe(connection, PIPELINE, timeout, deadline)
        if greeting is not None:
            try:
                node = parse("PipelineResponse", greeting)
            except NoResponse as failure:
                raise self._refused(connection, failure.error) from None
            if not self.endpoints.greeted(connection, node.cluster_id, node.node_id):
                raise self._refused(connection, errors.UnreachableError(
                    f"{connection.address} is a node of another cluster"))
            self.sessions.note_cluster_time(node.timestamp)
            connection.heard(served=False)
        elif connection.heard_at < started:
            raise self.stalled(connection)

    def _check_quorum(self, connection: Connection, timeout: float, deadline: float) -> Op[None]:
        """Raises NoResponse if the node appears to be partitioned from the cluster."""
        started = time.monotonic()
        if (yield from self._probe(connection, _GET_TIMESTAMP, timeout, deadline)) is not None:
            connection.heard(served=True)
        elif connection.served_at < started:
            raise self._refused(connection, errors.NoQuorumError(
                f"{connection.address} is running but does not reach a quorum"))

    def _pipelined(self, attempt: Attempt, batch: Message, kind: str) -> Op[Message]:
        """Sends one request of a stream, in one message with others if there are any."""
        connection = attempt.connection
        pipeline = connection.transactions if kind == "executed" else connection.pipeline
        if kind == "scan" or batch.ByteSize() > SHARED_BYTES_MAX:
            return (yield from self._single(attempt, pipeline.method, batch, kind))
        if not pipeline.is_in_use():
            with pipeline.lone_request():
                return (yield from self._single(attempt, pipeline.method, batch, kind))
        _set_timeout(batch, attempt)
        with pipeline.shared_request(batch, self.metadata, self.background) as slot:
            yield from _on_stream(attempt, self.receive(attempt, slot.signal, 0))
        return decode.body(slot.response, kind)

    def _single(self, attempt: Attempt, method: str, batch: Message, expected: str) -> Op[Message]:
        """Sends one request over a streaming method, on a call of its own."""
        _set_timeout(batch, attempt)
        payload = yield from _on_stream(attempt,
                                        self._call(attempt, method, batch.SerializeToString()))
        responses = parse(f"{method.rpartition('/')[2]}Response", payload).responses
        if len(responses) != 1:
            raise errors.InternalError(f"the server sent {len(responses)} responses to one request")
        return decode.body(responses[0], expected)

    def _call(self, attempt: Attempt, method: str, payload: bytes) -> Op[bytes]:
        call = attempt.connection.channel.call(
            method, payload, max(attempt.deadline - time.monotonic(), 0.001), self.metadata)
        try:
            return (yield from self.receive(attempt, call, len(payload)))
        finally:
            call.cancel()

    def receive(self, attempt: Attempt, call: Call, sent_bytes: int) -> Op[bytes]:
        """Waits for the next message of `call` for as long as the node appears to be working."""
        connection, deadline = attempt.connection, attempt.deadline
        patience = (TIMEOUT_MAX if attempt.stall_timeout is None
                    else attempt.stall_timeout + sent_bytes / _BYTES_PER_SECOND)
        while True:
            started = time.monotonic()
            event = yield Wait(min(patience, deadline - started), call)
            if event is None and time.monotonic() >= deadline:
                raise self._timed_out(connection)
            if event is None and connection.served_at < started:
                try:
                    yield from self._check_alive(connection, patience, deadline)
                    if self.addresses != [connection.address]:
                        yield from self._check_quorum(connection, patience, deadline)
                except _ProbeDenied:
                    pass  # The node is alive, and the call has been admitted or will be refused.
                except NoResponse:
                    event = yield Wait(0, call)
                    if event is None:
                        raise
            if isinstance(event, Ended):
                raise self.ended(connection, event)
            if event is not None:
                connection.heard(served=True)
                return event

    # Failures of a connection. Each method steers later attempts away and returns the exception.

    def ended(self, connection: Connection, event: Ended) -> NoResponse | errors.FlotillaError:
        if self._closed:
            return NoResponse(closed_error())
        error = decode.trailer_error(event.trailer)
        if error is not None:
            return error
        error = decode.transport_error(event.code, f"{connection.address}: {event.message}")
        if isinstance(error, errors.DeadlineExceededError):
            return self._timed_out(connection)
        self.endpoints.avoid(connection, reconnect=True)
        return NoResponse(error)

    def _refused(self, connection: Connection, error: errors.FlotillaError) -> NoResponse:
        self.endpoints.avoid(connection)
        return NoResponse(errors.UnreachableError(f"{connection.address} is not serving ({error})")
                          if error.retry is errors.Retry.CHECK_OUTCOME else error)

    def stalled(self, connection: Connection) -> NoResponse:
        self.endpoints.avoid(connection, reconnect=True, penalty=self.stall_timeout)
        return NoResponse(errors.UnreachableError(f"{connection.address} does not respond"))

    def _abandoned(self, connection: Connection, started: float) -> None:
        """Notices a frozen node although the application cancels each call before its probes."""
        if connection.heard_at < started:
            connection.abandoned_since = min(connection.abandoned_since, started)
            if time.monotonic() - connection.abandoned_since > 2 * self.stall_timeout:
                self.stalled(connection)

    def _timed_out(self, connection: Connection) -> NoResponse:
        # One short timeout says little about the connection, but a series of them does.
        now = time.monotonic()
        since = connection.silent_since = connection.silent_since or now
        self.endpoints.avoid(connection, reconnect=now - since > 2 * self.stall_timeout)
        return NoResponse(errors.DeadlineExceededError(
            f"{connection.address} did not respond before the timeout"))
