"""Admin operations that drain a node and end the draining."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import DrainBody, DrainState, EmptyBody


class DrainControl(Protocol):
    """Interface to the draining of the node."""

    @property
    def is_on(self) -> bool: ...
    def begin(self, seconds: float | None) -> None:
        """Accept no new clients, and move the connected ones to other nodes within this time (None: gateway.drain_seconds)."""

    def undrain(self) -> None: ...


class DrainApi:
    """Drain operations. `sessions()` returns the number of sessions."""

    def __init__(self, drain: DrainControl, sessions: Callable[[], int]) -> None:
        self._drain = drain
        self._sessions = sessions
        self.operations = (
            Operation("POST", "/v1/drain", "drain", "Drain the node: refuse new clients and move connected ones to other nodes.",
                      self.drain, DrainState, body=DrainBody),
            Operation("POST", "/v1/undrain", "undrain", "Stop draining and accept clients again.",
                      self.undrain, DrainState, body=EmptyBody),
        )  # fmt: skip

    def drain(self, call: OperationCall) -> DrainState:
        self._drain.begin(call.body.deadline_s)
        return self._state()

    def undrain(self, call: OperationCall) -> DrainState:
        self._drain.undrain()
        return self._state()

    def _state(self) -> DrainState:
        return DrainState(self._drain.is_on, self._sessions())
