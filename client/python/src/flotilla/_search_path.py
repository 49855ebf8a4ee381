"""Keeps `from flotilla.v1 import kv_pb2` working for programs with their own generated stubs.

protoc writes a `flotilla` directory without __init__.py, and an installed regular package hides
such a directory wherever it is on sys.path.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Iterable, Iterator


class SearchPath:
    """A package's __path__ that also covers directories of the same name on today's sys.path."""

    def __init__(self, own: Iterable[str], package: str) -> None:
        self._own = list(own)
        self._package = package

    def _directories(self) -> list[str]:
        return list(pkgutil.extend_path(self._own, self._package))

    def __iter__(self) -> Iterator[str]:
        return iter(self._directories())

    def __len__(self) -> int:
        return len(self._directories())

    def __getitem__(self, index: int) -> str:
        return self._directories()[index]

    def __repr__(self) -> str:
        return repr(self._directories())

    def append(self, directory: str) -> None:
        self._own.append(directory)
