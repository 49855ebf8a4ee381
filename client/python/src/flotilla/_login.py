"""A user's password and the token that it was exchanged for. Thread-safe, and does no I/O."""

from __future__ import annotations

import math
import re
import threading
import time
from dataclasses import dataclass, field

from . import _encode as encode
from . import errors
from ._proto import Message, message_class
from ._transport import Metadata

PASSWORD_BYTES_MAX = 1024
# A refused password is not sent again for a time that doubles between these bounds. Otherwise a
# busy application would make the server throttle all logins from its host.
_REFUSAL_HOLD_MIN = 1.0
_REFUSAL_HOLD_MAX = 8.0
_RENEWAL_PAUSE = 1.0


@dataclass(frozen=True)
class Password:
    """The arguments of a login. No message or repr() shows the secret."""

    user: str
    secret: bytes = field(repr=False)

    @staticmethod
    def of(user: str | None, password: str | bytes | None, *, tls: bool) -> Password | None:
        """Checks the arguments of a client. Returns None if it has neither."""
        if user is None and password is None:
            return None
        if user is None or password is None:
            raise errors.BadRequestError(
                "give both user and password; to use a user's certificate, pass it in tls")
        if not isinstance(password, (str, bytes)):
            raise TypeError(f"password must be str or bytes, not {type(password).__name__}")
        if not tls:
            raise errors.BadRequestError(
                "a password is sent only over TLS; also pass tls=flotilla.Tls('ca.crt')")
        if isinstance(password, str):
            # A UnicodeEncodeError would carry the password.
            if re.search("[\ud800-\udfff]", password):
                raise errors.BadRequestError("the password is not valid Unicode; pass it as bytes")
            password = password.encode()
        if not 0 < len(password) <= PASSWORD_BYTES_MAX:
            raise errors.BadRequestError(f"a password has 1 to {PASSWORD_BYTES_MAX} bytes")
        if not encode.text("user", user):
            raise errors.BadRequestError("user must not be empty")
        return Password(user, password)

    def request(self) -> bytes:
        """Returns a serialized LoginRequest."""
        request = message_class("LoginRequest")(user=self.user, password=self.secret)
        return bytes(request.SerializeToString())


class Login:
    """The token of one client in one process. One request at a time logs in, for all of them."""

    def __init__(self, password: Password) -> None:
        self.password = password
        # It keeps even an invalid token. Without one, a call would act as the certificate's user.
        self.metadata: Metadata = ()
        self._lock = threading.Lock()
        self._claimed = False
        self._renew_at = -math.inf
        self._expires_at = -math.inf
        self._refusal: str | None = None  # Why the password was refused, until it is accepted.
        self._refusal_hold = _REFUSAL_HOLD_MIN
        self._refused_until = -math.inf

    def valid(self) -> bool:
        return time.monotonic() < self._expires_at

    def claim(self) -> bool:
        """Returns whether the caller must log in and then call release().

        Raises UnauthenticatedError if the password was refused a moment ago.
        """
        with self._lock:
            now = time.monotonic()
            if self._refusal is not None and now < self._refused_until:
                raise errors.UnauthenticatedError(self._refusal)
            if self._claimed or now < self._renew_at:
                return False
            self._claimed = True
            return True

    def release(self) -> None:
        with self._lock:
            self._claimed = False

    def accepted(self, response: Message, sent_at: float) -> None:
        """Stores the token of a LoginResponse, to be renewed after half of its lifetime."""
        if not re.fullmatch("[ -~]+", response.token):
            raise errors.InternalError("the server sent a malformed token")
        lifetime = response.lifetime.seconds + response.lifetime.nanos / 1e9
        with self._lock:
            self.metadata = (("authorization", f"Bearer {response.token}"),)
            self._renew_at = sent_at + lifetime / 2
            self._expires_at = sent_at + lifetime
            self._refusal, self._refusal_hold = None, _REFUSAL_HOLD_MIN

    def failed(self, error: errors.FlotillaError) -> errors.FlotillaError:
        """Records the server's response to a login, and returns the error to report."""
        with self._lock:
            if isinstance(error, errors.UnauthenticatedError):
                self._refusal = error.message
            # Waiting out the throttle would only delay the same refusal.
            elif self._refusal is None or not isinstance(error, errors.LimitExceededError):
                return error
            self._renew_at = self._expires_at = -math.inf
            self._refused_until = time.monotonic() + self._refusal_hold
            self._refusal_hold = min(2 * self._refusal_hold, _REFUSAL_HOLD_MAX)
            return errors.UnauthenticatedError(self._refusal)

    def postpone(self) -> None:
        """Lets requests use the old token for a while after its renewal has failed."""
        with self._lock:
            self._renew_at = min(time.monotonic() + _RENEWAL_PAUSE, self._expires_at)

    def rejected(self, metadata: Metadata) -> None:
        """Records that a node refused this token, unless it has been replaced since."""
        with self._lock:
            if metadata is self.metadata:
                self._renew_at = self._expires_at = -math.inf
