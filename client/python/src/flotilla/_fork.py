"""Refuses to use gRPC in a child that was forked while connections were open.

Such a child inherits gRPC's state without its threads, and crashes or hangs.
"""

from __future__ import annotations

import os
import weakref

_open: weakref.WeakSet[object] = weakref.WeakSet()
_inherited = False


def _after_fork() -> None:
    global _inherited
    _inherited = _inherited or bool(_open)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)


def is_supported() -> bool:
    """Returns whether the application has enabled gRPC's own support for fork()."""
    return os.environ.get("GRPC_ENABLE_FORK_SUPPORT", "").lower() in ("1", "true")


def opening(connection: object) -> None:
    """Registers a connection that is about to be opened, or raises RuntimeError."""
    if _inherited and not is_supported():
        raise RuntimeError(
            "this process was forked while a Flotilla client was connected, which gRPC does not "
            'support; fork before the first request, or use the "spawn" start method')
    _open.add(connection)


def closed(connection: object) -> None:
    _open.discard(connection)
