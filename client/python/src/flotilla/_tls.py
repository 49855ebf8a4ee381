"""The certificates of a client."""

from __future__ import annotations

import os
import pathlib
import ssl
import warnings
from typing import Any, Union

import grpc  # type: ignore

from .errors import BadRequestError

Path = Union[str, "os.PathLike[str]"]


class Tls:
    """PEM files for TLS. They are read again for each new connection.

    While they do not fit together, such as during a renewal, the last good ones stay in use.
    """

    def __init__(self, ca: Path, cert: Path | None = None, key: Path | None = None) -> None:
        """Raises BadRequestError if a file is missing or malformed, or the key does not fit.

        Args:
            ca: The certificate authorities to trust.
            cert: The client's certificate, if it has one.
            key: The unencrypted key of that certificate.
        """
        if (cert is None) != (key is None):
            raise BadRequestError("give both the certificate and its key, or neither")
        self._ca = pathlib.Path(ca)
        self._identity = [pathlib.Path(path) for path in (key, cert) if path is not None]
        self._contents = self._read()

    @classmethod
    def from_directory(cls, directory: Path, user: str = "root") -> Tls:
        """Uses the files that `kvctl cert create` makes, and the user's only if they exist.

        Warns if another user than the default was named and has no certificate there.
        """
        folder = pathlib.Path(directory)
        if not (folder / f"{user}.crt").exists():
            if user != "root":
                warnings.warn(f"{folder} has no {user}.crt, so the client presents no certificate",
                              stacklevel=2)
            return cls(folder / "ca.crt")
        return cls(folder / "ca.crt", folder / f"{user}.crt", folder / f"{user}.key")

    def _read(self) -> list[bytes]:
        paths = [self._ca, *self._identity]
        try:
            contents = [path.read_bytes() for path in paths]
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.load_verify_locations(self._ca)
            if self._identity:
                key, cert = self._identity
                context.load_cert_chain(cert, key, password="")
        except OSError as error:
            names = ", ".join(map(str, paths))
            raise BadRequestError(f"cannot use the TLS files {names}: {error}") from None
        return contents

    def credentials(self) -> Any:
        """Returns the grpc.ChannelCredentials for a new channel."""
        try:
            self._contents = self._read()
        except BadRequestError:
            pass
        return grpc.ssl_channel_credentials(*self._contents)
