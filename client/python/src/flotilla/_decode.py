"""Turns responses into results, and statuses into exceptions."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime, timedelta, timezone

from google.protobuf.message import DecodeError

from . import errors
from ._proto import Message, enum_name, message_class
from ._types import (Contender, Entry, GroupStatus, Keyspace, KeyVersion, LeasedKey, LeaseInfo,
                     LockInfo, Status, WatchEvent)

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)

BY_REASON: dict[str, type[errors.FlotillaError]] = {
    kind.reason: kind for kind in vars(errors).values()
    if isinstance(kind, type) and issubclass(kind, errors.FlotillaError)
    and kind.reason != errors.FlotillaError.reason}

# The category of a reason that is newer than this library, by gRPC status code.
_BY_CODE: dict[int, type[errors.FlotillaError]] = {
    3: errors.InvalidArgumentError, 4: errors.UnavailableError, 5: errors.NotFoundError,
    6: errors.FailedPreconditionError, 7: errors.PermissionDeniedError,
    8: errors.ResourceExhaustedError, 9: errors.FailedPreconditionError, 10: errors.AbortedError,
    11: errors.FailedPreconditionError, 14: errors.UnavailableError,
    16: errors.PermissionDeniedError}

# Statuses that gRPC or a proxy made up. With any other code, the connection broke.
_WITHOUT_REASON: dict[int, type[errors.FlotillaError]] = {
    4: errors.DeadlineExceededError, 7: errors.PermissionDeniedError, 8: errors.OverloadedError,
    12: errors.UnimplementedError, 16: errors.UnauthenticatedError}


def server_error(status: Message) -> errors.FlotillaError | None:
    """Returns the error in a google.rpc.Status, or None if Flotilla did not produce it."""
    for detail in status.details:
        if detail.type_url.rpartition("/")[2] != "google.rpc.ErrorInfo":
            continue
        info = message_class("ErrorInfo", "google.rpc").FromString(detail.value)
        if info.domain != "flotilla":
            continue
        metadata = dict(info.metadata)
        # An unknown retry class makes no promise that the request had no effect.
        retry = errors.Retry.__members__.get(metadata.pop("retry", ""), errors.Retry.CHECK_OUTCOME)
        if info.reason in BY_REASON:
            return BY_REASON[info.reason](status.message, metadata)
        kind = _BY_CODE.get(status.code, errors.FlotillaError)
        if retry is errors.Retry.CHECK_OUTCOME:
            kind = errors.OutcomeUnknownError
        error = kind(status.message, metadata)
        error.reason, error.retry = info.reason, retry
        return error
    return None


def trailer_error(trailer: bytes) -> errors.FlotillaError | None:
    try:
        return server_error(message_class("Status", "google.rpc").FromString(trailer))
    except DecodeError:
        return None


def transport_error(code: int, message: str) -> errors.FlotillaError:
    if "http1.x server" in message:
        message += "; that is an HTTP port, so use the address of the node's --listen"
    return _WITHOUT_REASON.get(code, errors.UnreachableError)(message)


def body(response: Message, expected: str, oneof: str = "response") -> Message:
    """Returns the result in a Response, TxnResponse or WatchUpdate, or raises its error."""
    kind = response.WhichOneof(oneof)
    if kind == "error":
        raise server_error(response.error) or errors.InternalError(response.error.message)
    if kind != expected:
        raise errors.InternalError(f"expected a {expected} response, but the server sent {kind}")
    return getattr(response, expected)


def _span(message: Message) -> timedelta:
    return timedelta(seconds=message.seconds, microseconds=message.nanos // 1000)


def _expiry(message: Message) -> datetime | None:
    return _EPOCH + _span(message.expires_at) if message.HasField("expires_at") else None


def entry(key: bytes, result: Message) -> Entry | None:
    return Entry(key, result.value, result.version, _expiry(result)) if result.found else None


def entries(keys: Sequence[bytes], results: Message) -> list[Entry | None]:
    if len(keys) != len(results):
        raise errors.InternalError(f"the server sent {len(results)} results for {len(keys)} keys")
    return [entry(key, result) for key, result in zip(keys, results)]


def rows(page: Message) -> list[Entry]:
    return [Entry(row.key, row.value, row.version, _expiry(row)) for row in page.rows]


def key_version(message: Message) -> KeyVersion:
    return KeyVersion(message.timestamp, enum_name(message, "kind", "VERSION_KIND_"),
                      message.value, _expiry(message), message.transaction_id)


def watch_event(message: Message) -> WatchEvent:
    kind = enum_name(message, "kind", "WATCH_EVENT_KIND_")
    previous = message.previous_value if message.HasField("previous_value") else None
    return WatchEvent(kind, message.key, message.value if kind == "put" else None,
                      message.timestamp, _expiry(message), previous, message.previous_version)


def lease(message: Message, keys: Sequence[Message] = ()) -> LeaseInfo:
    return LeaseInfo(message.lease_id, _span(message.ttl), _span(message.remaining), message.owner,
                     [LeasedKey(one.keyspace, one.key) for one in keys])


def lock(message: Message) -> LockInfo:
    queue = [Contender(one.lease_id, one.token, one.value) for one in message.contenders]
    return LockInfo(queue[0] if queue else None, queue[1:], max(message.count - 1, 0),
                    message.timestamp)


def keyspace(message: Message) -> Keyspace:
    partitioning = enum_name(message, "partitioning", "PARTITIONING_")
    replication = enum_name(message.replication, "mode", "REPLICATION_MODE_")
    return Keyspace(
        name=message.name, id=message.id, replicas=message.replicas, shards=message.shards,
        partitioning="range" if partitioning == "unspecified" else partitioning,
        replication="sync" if replication == "unspecified" else replication,
        retention=_span(message.retention), dropping=message.dropping)


def status(message: Message) -> Status:
    node = message.node
    groups = [GroupStatus(group.group_id, enum_name(group, "role", "ROLE_"), group.term,
                          group.leader_id, group.leader_address, group.commit_index,
                          group.applied_index) for group in message.groups]
    return Status(node.node_id, node.cluster_id, node.address,
                  node.version.removeprefix("flotilla "),
                  enum_name(node, "state", "NODE_STATE_"), _span(node.uptime), groups,
                  [problem.message for problem in node.problems])
