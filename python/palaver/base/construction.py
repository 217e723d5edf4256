"""Errors that tell a program how to get an instance of a class whose constructor needs internal parts."""

from collections.abc import Callable
from functools import wraps
from typing import Any


def obtained_by[Class: type[Any]](advice: str) -> Callable[[Class], Class]:
    """Return a class decorator that adds `advice` to the TypeError for missing or unknown arguments of `__init__`."""

    def decorate(cls: Class) -> Class:
        initialize = cls.__init__

        @wraps(initialize)
        def initialize_or_advise(*arguments: object, **named: object) -> None:
            try:
                initialize(*arguments, **named)
            except TypeError as error:
                if error.__traceback__ is None or error.__traceback__.tb_next is not None:  # raised in the body
                    raise
                raise TypeError(f"{cls.__name__} is not constructed directly: {advice}") from error

        cls.__init__ = initialize_or_advise
        return cls

    return decorate


def part_of_node[Class: type[Any]](usage: str) -> Callable[[Class], Class]:
    """Return `obtained_by` for a class that a node creates. `usage` is an expression with the `node` of `embed`."""
    return obtained_by(f"write `async with palaver.app.embed() as node`, and use `{usage}`")
