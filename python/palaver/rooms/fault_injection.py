"""Fault injection (chaosInject): loses, delays, duplicates or reorders the messages to a session for a limited time.

Events keep their sequence numbers, so clients detect a gap and resume. The faults exist to test that recovery.
"""

from collections.abc import Callable
from typing import Final, Literal, Protocol, get_args

from msgspec import Struct

from palaver.rooms.timers import TimerQueue

FaultKind = Literal[
    "drop", "delay", "duplicate", "reorder", "partition", "killSession", "slowConsumer", "drain", "mediaFail"
]
Scope = Literal["self", "session", "room", "node"]

_MESSAGE_FAULTS: Final = frozenset({"drop", "delay", "duplicate", "reorder", "partition"})
MAX_ACTIVE: Final = 16
REORDER_MS: Final = 200.0
"""Maximum time that a message is held back so that the next one can overtake it, in milliseconds."""


class Target(Protocol):
    """Session whose messages a fault may affect."""

    @property
    def session_id(self) -> str: ...

    @property
    def room_id(self) -> str | None: ...


class Fault(Struct, frozen=True):
    id: str
    kind: FaultKind
    scope: Scope
    session: str
    room: str
    until: float
    probability: float = 1.0
    delay_ms: float = 0.0

    def applies_to(self, session: Target) -> bool:
        if self.scope == "node":
            return True
        return session.room_id == self.room if self.scope == "room" else session.session_id == self.session


class FaultInjector:
    """Faults that tests have injected into a node. Without faults, the only cost is a check that `active` is empty."""

    def __init__(self, timers: TimerQueue, clock: Callable[[], float], entropy: Callable[[int], bytes]) -> None:
        self.active: list[Fault] = []
        self.injected: dict[str, int] = dict.fromkeys(get_args(FaultKind), 0)
        """Number of injected faults, by kind."""
        self.affected: dict[str, int] = dict.fromkeys(get_args(FaultKind), 0)
        """Number of affected messages, by kind."""
        self._timers = timers
        self._clock = clock
        self._entropy = entropy
        self._reordered: dict[str, Callable[[], object]] = {}
        """Message that is held back for reordering, by session id."""

    def inject(self, fault: Fault) -> None:
        self.active.append(fault)
        self.injected[fault.kind] += 1
        self._timers.call_at(fault.until, lambda: self.active.remove(fault))

    @property
    def rejects_joins(self) -> bool:
        """Whether an injected fault makes this node reject new participants."""
        return any(fault.kind == "drain" and fault.scope == "node" for fault in self.active)

    def is_partitioned(self, session: Target) -> bool:
        """Return whether an injected partition drops the messages from this session."""
        return any(fault.kind == "partition" and fault.applies_to(session) for fault in self.active)

    def send(self, session: Target, send: Callable[[], object]) -> None:
        """Call `send` to deliver a message to a session, unless an injected fault drops, delays, duplicates or reorders it."""
        overtaken = self._reordered.pop(session.session_id, None)
        if overtaken is not None:
            send()
            overtaken()
            return
        for fault in self.active:
            if fault.kind not in _MESSAGE_FAULTS or not fault.applies_to(session) or not self._is_triggered(fault):
                continue
            self.affected[fault.kind] += 1
            if fault.kind == "delay":
                self._timers.call_at(self._clock() + fault.delay_ms / 1000, send)
            elif fault.kind == "duplicate":
                send()
                send()
            elif fault.kind == "reorder":
                self._reorder(session, send, fault.delay_ms or REORDER_MS)
            return  # "drop" and "partition" lose the message
        send()

    def _is_triggered(self, fault: Fault) -> bool:
        return fault.probability >= 1 or int.from_bytes(self._entropy(4), "big") < fault.probability * 2**32

    def _reorder(self, session: Target, send: Callable[[], object], delay_ms: float) -> None:
        sent = False

        def send_once() -> None:
            nonlocal sent
            if not sent:
                sent = True
                self._reordered.pop(session.session_id, None)
                send()

        self._reordered[session.session_id] = send_once
        self._timers.call_at(self._clock() + delay_ms / 1000, send_once)
