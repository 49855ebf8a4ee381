"""Decides what follows a failed attempt. Mirrors the C++ client's retry.cc and does no I/O."""

from __future__ import annotations

import enum
import random

from . import errors
from .errors import FlotillaError, Retry

_BACKOFF_MIN = 0.01
_BACKOFF_MAX = 0.5
# An attempt with less time than this would only replace a clear error with a timeout.
_ATTEMPT_MIN = 0.02
# The server's deadline for a request is up to this much before the client's.
SERVER_MARGIN = 0.1

# Stateless, so that neither random.seed() nor fork() makes two clients draw the same numbers.
RANDOM = random.SystemRandom()

# Errors that a write gets on every attempt or on none, so they also settle earlier attempts.
_SETTLING = (errors.ConditionFailedError, errors.TxnAbortedError, errors.KeyTooLargeError,
             errors.ValueTooLargeError, errors.BatchTooLargeError, errors.BadRangeError,
             errors.BadRequestError, errors.KeyspaceNotFoundError)


class Effect(enum.Enum):
    """What happens if a request is executed twice."""

    NONE = enum.auto()  # A read.
    DEDUPLICATED = enum.auto()  # A write with a request id; the server applies it once.
    UNREPEATABLE = enum.auto()  # A write without one; it must not be resent while in doubt.


def backoff(failures: int) -> float:
    ceiling = min(_BACKOFF_MAX, _BACKOFF_MIN * (1 << min(failures - 1, 20)))
    return RANDOM.uniform(ceiling / 2, ceiling)


def leaves_in_doubt(error: FlotillaError) -> bool:
    """Returns whether a write may have taken effect although the server sent this error."""
    return error.retry is Retry.CHECK_OUTCOME or isinstance(
        error, (errors.InternalError, errors.RequestCancelledError))


def may_run_again(error: FlotillaError) -> bool:
    """Returns whether a transaction that failed with this error should be run again."""
    return error.retry in (Retry.SAFE, Retry.REFRESH_ROUTE, Retry.RESTART_TXN)


def outcome_unknown(cause: FlotillaError, what: str = "write") -> FlotillaError:
    if cause.retry is Retry.CHECK_OUTCOME:
        return cause
    error = errors.OutcomeUnknownError(
        f"the {what} may or may not have taken effect; check before repeating it "
        f"(last error: {cause})", cause.metadata)
    error.__cause__ = cause
    return error


class Attempts:
    """Paces the attempts of one operation, and keeps the error that explains its failure."""

    def __init__(self) -> None:
        self._failures = 0
        self._cause: FlotillaError | None = None

    def cause(self, latest: FlotillaError, *, expired: bool = False) -> FlotillaError:
        """Returns `latest`, or an earlier error that says more.

        `expired` says that `latest` only reports the end of the operation's time.
        """
        # Without a quorum, the rounds over the endpoints also meet the nodes that are down.
        symptom = expired or isinstance(latest, errors.DeadlineExceededError) or (
            isinstance(latest, errors.UnreachableError)
            and isinstance(self._cause, errors.NoQuorumError))
        if self._cause is None or not symptom:
            self._cause = latest
        return self._cause

    def pause(self, remaining: float) -> float | None:
        """Returns the time to wait before the next attempt, or None if there is no time for one."""
        self._failures += 1
        pause = backoff(self._failures)
        return pause if pause + _ATTEMPT_MIN < remaining else None


class RequestAttempts:
    """The retry policy of one request. Once an attempt is in doubt, so is the whole request."""

    def __init__(self, effect: Effect) -> None:
        self._effect = effect
        self._attempts = Attempts()
        self.in_doubt = False

    def failed(self, error: FlotillaError, *, in_doubt: bool, remaining: float,
               new_token: bool = False) -> float:
        """Returns the pause before the next attempt, or raises the request's final error.

        `in_doubt` says that the server may have executed this attempt. `new_token` says that the
        error is about a token, and that the next attempt will have another.
        """
        if self._effect is not Effect.NONE and in_doubt:
            self.in_doubt = True
        cause = self._attempts.cause(error)
        if self._effect is not Effect.NONE and not self.in_doubt \
                and not isinstance(error, errors.UnreachableError):
            # A hurried attempt after the server's deadline would put a clear failure in doubt.
            remaining -= SERVER_MARGIN
        pause = self._attempts.pause(remaining) if self._may_repeat(error, new_token) else None
        if pause is None:
            raise self.final(cause)
        return pause

    def login_failed(self, error: FlotillaError) -> FlotillaError:
        """Returns the error to raise if the login before the next attempt ended with `error`."""
        return self.final(self._attempts.cause(error))

    def final(self, cause: FlotillaError) -> FlotillaError:
        """Returns the error to raise if the request ends because of `cause`."""
        if self.in_doubt and not isinstance(cause, _SETTLING):
            return outcome_unknown(cause)
        return cause

    def _may_repeat(self, error: FlotillaError, new_token: bool) -> bool:
        if self.in_doubt and self._effect is Effect.UNREPEATABLE:
            return False
        if isinstance(error, errors.SessionExpiredError):
            # Nothing was applied, so the write can be sent again under a new client id.
            return not self.in_doubt
        if isinstance(error, errors.LagBoundReachedError):
            # The keyspace is configured to refuse. Only an earlier outcome is worth waiting for.
            return self.in_doubt
        if error.retry is Retry.RESTART_TXN:
            return False
        return new_token or error.retry is not Retry.NEVER
