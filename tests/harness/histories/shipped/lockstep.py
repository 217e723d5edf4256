"""Virtual time and seeded randomness of a Python process that runs in lockstep with the simulation.

Importing this module replaces the clocks of the process, so only `robot.py` may do that, and before any other import.
`testbed.py` describes the messages.
"""

import asyncio
import json
import logging
import os
import random
import selectors
import sys
import time
from collections.abc import Callable
from contextvars import ContextVar
from itertools import count
from typing import Any, Final

WALL_OFFSET_SECONDS: Final = 1_700_000_000

person: ContextVar[str] = ContextVar("person", default="")
"""Name of the person whose program runs the current code."""
inputs: dict[str, Callable[..., object]] = {}
"""Handlers of the simulation's inputs, by name."""
ids = count(1)
_outputs: list[tuple[Any, ...]] = []
_now = 0.0


def output(*message: Any) -> None:
    _outputs.append(message)


def see(name: str, /, **details: Any) -> None:
    output("see", person.get(), name, details)


def hash_by_order(cls: type) -> None:
    """Make the order of a class's instances in sets independent of their addresses."""

    def order_of(instance: Any) -> int:
        if not hasattr(instance, "_order"):
            instance._order = next(ids)
        return instance._order

    cls.__hash__ = order_of


class _Task(asyncio.Task[Any]):
    __slots__ = ("_order",)


class _Log(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if record.levelno >= logging.ERROR:
            see("crash", error=self.format(record))
        else:
            see("log", text=self.format(record))


class _Selector(selectors.SelectSelector):
    """Selector that waits for the simulation's next step."""

    def select(self, timeout: float | None = None) -> list[Any]:
        if timeout is None or timeout > 0:
            _answer(None if timeout is None else _now + timeout)
            for name, *arguments in _read_step():
                asyncio.get_running_loop().call_soon(inputs[name], *arguments)
        return []


def _read_step() -> list[list[Any]]:
    global _now
    if not (line := sys.stdin.buffer.readline()):
        os._exit(1)
    _now, messages = json.loads(line)
    return messages


def _answer(wake_at: float | None) -> None:
    print(json.dumps([wake_at, _outputs]), flush=True)
    _outputs.clear()


def _end() -> None:
    _answer(None)
    os._exit(0)


def serve() -> None:
    """Run each history in a fork of this process, until the standard input ends."""
    logging.basicConfig(handlers=[_Log()], format="%(message)s")
    hash_by_order(_Task)
    inputs["end"] = _end
    while child := os.fork():
        if os.waitpid(child, 0)[1]:
            return
    ((_, seed),) = _read_step()
    random.seed(seed)
    os.urandom = random._urandom = random.Random(seed).randbytes
    loop = asyncio.SelectorEventLoop(_Selector())
    loop.set_task_factory(lambda loop, work, **options: _Task(work, loop=loop, **options))
    loop.run_forever()


time.monotonic = lambda: _now
time.clock_gettime = lambda clock: _now
time.time = lambda: WALL_OFFSET_SECONDS + _now
