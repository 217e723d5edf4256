"""Phases in which a node starts, ticks and closes, and the runner of the steps that its subsystems have in them."""

import logging
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from contextlib import AsyncExitStack
from enum import Enum, auto
from typing import Any, Final, NamedTuple, cast

from palaver.base.storage.disk_access import DiskTimeoutError
from palaver.base.tasks import TaskSet

log = logging.getLogger(__name__)

ERROR_LOG_SECONDS: Final = 60.0
"""Interval at which a lasting error of a part is logged, in seconds."""


class Start(Enum):
    """Phases of a start, in their order. Within a phase, the subsystems follow in the order of their creation."""

    CLAIM = auto()
    """Take the state directory. The application's own start follows."""
    PREPARE = auto()
    LISTEN = auto()
    """Bind the ports. Clients wait in the backlog until the last phase has ended."""
    JOIN = auto()
    """Join the cluster. A copy of a running node stops before this phase, until the original has ended."""
    SERVE = auto()
    RUN = auto()
    """Start tasks, which run until `Close.CANCEL`."""
    BECOME_FIRST = auto()
    """Take over the duties of the machine's first worker. This phase runs only when that worker has ended."""


class Tick(Enum):
    """Phases of a tick, in their order."""

    ROOMS = auto()
    """Change rooms. This phase is skipped after a stall, while other nodes may own the rooms."""
    NODE = auto()


class Close(Enum):
    """Phases of closing, in their order. Within a phase, a subsystem closes before those that were created earlier.

    Each step must also work for a component that has not started.
    """

    REFUSE = auto()
    """Stop all that could bring new clients or open further ports."""
    STOP_SERVICES = auto()
    """Stop services while they can still reach their rooms."""
    LEAVE = auto()
    DISCONNECT = auto()
    CANCEL = auto()
    """End all tasks and handlers."""
    END_ROOMS = auto()
    """Save and close the rooms, which no client, timer or handler can change any more."""
    STOP_SERVERS = auto()
    DELIVER = auto()
    """Deliver the last events. A callback may still change the ledger, through the admin API."""
    END_APPLICATION = auto()
    WRITE = auto()
    FREE = auto()
    """Close files, threads and outgoing connections."""
    UNLOCK = auto()
    """Release the state directory, whose files the next node may open at once."""


class Step(NamedTuple):
    """Work of one component in one phase."""

    phase: Start | Tick | Close
    part: str
    """Name of the component in the log."""
    call: Callable[[], Awaitable[object] | None]
    """Function that does the work. Its result is awaited, except in a tick. In `Start.RUN`, the result becomes a task."""


def log_failure(part: str, error: BaseException) -> None:
    log.error("a part of the node has failed", exc_info=error, extra={"part": part})


class ErrorBoundary:
    """Reusable context manager that catches the exceptions of a part, and logs each type once in ERROR_LOG_SECONDS."""

    def __init__(self, part: str) -> None:
        self._part = part
        self._next_log_at: dict[type, float] = {}

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if not isinstance(error, Exception):
            return False
        if (now := time.monotonic()) >= self._next_log_at.get(type(error), 0.0):
            self._next_log_at[type(error)] = now + ERROR_LOG_SECONDS
            log_failure(self._part, error)
        return True


class Lifecycle:
    """Runner of the steps of all subsystems, which `subsystems` lists in the order of their creation."""

    def __init__(self, subsystems: Sequence[Callable[[], Iterable[Step]]], tasks: TaskSet) -> None:
        self._subsystems = subsystems
        self._tasks = tasks

    async def start(self, *phases: Start) -> None:
        """Run the steps of some phases, up to the first error."""
        for phase in phases:
            for _, part, call in _steps_in(phase, self._subsystems):
                work = call()
                if phase is Start.RUN:
                    self._tasks.start(cast("Coroutine[Any, Any, object]", work), part)
                elif work is not None:
                    await work

    def ticker(self, phase: Tick) -> Callable[[], None]:
        """Return a function that runs the steps of a phase. An error of one step is logged, and the others go on."""
        steps = [(ErrorBoundary(part), call) for _, part, call in _steps_in(phase, self._subsystems)]

        def tick() -> None:
            for boundary, call in steps:
                with boundary:
                    call()

        return tick

    async def close(self) -> list[Exception]:
        """Run all steps of closing, and log and return their errors. A cancellation interrupts only the current step."""
        errors: list[Exception] = []

        async def run(step: Step) -> None:
            try:
                if (work := step.call()) is not None:
                    await work
            except DiskTimeoutError as error:
                log.error("the node stops without its last writes: %s", error, extra={"part": step.part})
                errors.append(error)
            except Exception as error:
                log_failure(step.part, error)
                errors.append(error)

        steps = [step for phase in Close for step in _steps_in(phase, self._subsystems[::-1])]
        async with AsyncExitStack() as stack:
            for step in reversed(steps):
                stack.push_async_callback(run, step)
        return errors


def _steps_in(phase: Start | Tick | Close, subsystems: Iterable[Callable[[], Iterable[Step]]]) -> list[Step]:
    return [step for steps in subsystems for step in steps() if step.phase is phase]
