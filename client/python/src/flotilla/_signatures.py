"""Gives a method the name, text and signature that help() should show."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable
from typing import Any, TypeVar

F = TypeVar("F", bound=Callable[..., Any])


def result_of(operation: Callable[..., Any]) -> str:
    """The T of an operation that returns Op[T] or Pages[T]."""
    return str(operation.__annotations__["return"]).partition("[")[2][:-1]


def made_by(factory: Callable[..., Any]) -> str:
    return factory.__name__ if isinstance(factory, type) else str(factory.__annotations__["return"])


def describes(operation: Callable[..., Any], returns: str) -> Callable[[F], F]:
    """Like functools.wraps, but with `self` for the operation's state, and with this result."""
    signature = inspect.signature(operation)
    state, *others = signature.parameters.values()
    parameters = [state.replace(name="self", annotation=state.empty), *others]

    def describe(method: F) -> F:
        functools.update_wrapper(method, operation)
        vars(method)["__signature__"] = signature.replace(parameters=parameters,
                                                          return_annotation=returns)
        return method

    return describe
