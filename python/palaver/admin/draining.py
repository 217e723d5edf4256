"""Admin operations that start and cancel a drain, which moves a node's clients to other nodes."""

from collections.abc import Awaitable, Callable
from typing import Protocol

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import DrainBody, DrainState, EmptyBody


class DrainControl(Protocol):
    """Interface for starting and cancelling the drain of this node."""

    @property
    def is_on(self) -> bool: ...
    def begin(self, seconds: float | None) -> None:
        """Refuse new clients, and move the connected ones to other nodes within `seconds` (None: gateway.drain_seconds)."""

    def undrain(self) -> None: ...


class DrainApi:
    """Admin operations /v1/drain and /v1/undrain. `sessions()` returns the number of sessions in this process.

    With workers, `wait_for_workers()` returns the number of sessions at the others, once they have applied the change.
    """

    def __init__(
        self,
        drain: DrainControl,
        sessions: Callable[[], int],
        wait_for_workers: Callable[[], Awaitable[int]] | None = None,
    ) -> None:
        self._wait_for_workers = wait_for_workers
        self._drain = drain
        self._sessions = sessions
        self.operations = (
            Operation("POST", "/v1/drain", "drain", "Drain the node: refuse new clients and move connected ones to other nodes.",
                      self.drain, DrainState, body=DrainBody),
            Operation("POST", "/v1/undrain", "undrain", "Stop draining and accept clients again.",
                      self.undrain, DrainState, body=EmptyBody),
        )  # fmt: skip

    def drain(self, call: OperationCall) -> DrainState | Awaitable[DrainState]:
        self._drain.begin(call.body.deadline_s)
        return self._state()

    def undrain(self, call: OperationCall) -> DrainState | Awaitable[DrainState]:
        self._drain.undrain()
        return self._state()

    def _state(self) -> DrainState | Awaitable[DrainState]:
        own = DrainState(self._drain.is_on, self._sessions())
        return own if self._wait_for_workers is None else _add_sessions(own, self._wait_for_workers())


async def _add_sessions(state: DrainState, sessions: Awaitable[int]) -> DrainState:
    return DrainState(state.draining, state.sessions + await sessions)
