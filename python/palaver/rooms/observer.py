"""Interface through which replication follows the rooms of a node, and events that no client has received yet."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal

from msgspec import Struct

from palaver.protocol.methods.producer import ProducerInfo
from palaver.protocol.methods.session import PeerInfo, RoomHead
from palaver.protocol.webhooks import (
    EventName,
    WebhookActor,
    WebhookInvitation,
    WebhookLock,
    WebhookMessage,
    WebhookMute,
    WebhookRuling,
)


class UndeliveredEvents:
    """Store of events that are still to be confirmed. `changes` returns the differences for replication."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self.events: dict[int, bytes] = {}
        """Encoded events by their number within the room's incarnation."""
        self._changed = changed
        self._added: dict[int, None] = {}
        self._removed: list[int] = []

    def add(self, number: int, event: bytes) -> None:
        self.events[number] = event
        self._added[number] = None
        self._changed()

    def remove(self, number: int) -> None:
        if self.events.pop(number, None) is None:
            return
        if number in self._added:
            del self._added[number]  # not replicated yet
        else:
            self._removed.append(number)
            self._changed()

    def changes(self) -> tuple[dict[int, bytes], list[int]]:
        """Return the events that were added and the numbers that were removed since the previous call."""
        added, self._added = {number: self.events[number] for number in self._added}, {}
        taken, self._removed = self._removed, []
        return added, taken


EXTERNAL_ACTOR: Final = "hidden"
"""Actor in an event whose cause is outside the room. Participants are not told who it was."""

OPERATOR: Final = "operator"
"""Actor in place of a peer id and identity if the node's operator caused an event. Peer ids begin with "p_"."""


class RemovalCause(Struct, frozen=True):
    """Actor and reason for the removal of a participant or the closing of a room."""

    by: WebhookActor
    note: str = ""


class RoomIncarnation(Struct):
    """Incarnation of a room, from its first participant to its last, at one node or several."""

    sid: str
    """Unique id, set by the observer; empty until then."""
    room: str
    epoch: int
    seq: int = 0
    """Number of events reported so far."""


ObservedEventName = EventName | Literal["moved_here", "moved_away"]
"""Event names for observers. The last two report that a room has moved to or from this node."""


EventDetails = RoomHead | WebhookLock | WebhookMute | WebhookRuling | WebhookMessage | WebhookInvitation
"""Additional data of an event, by type of event."""


class ObservedEvent(Struct, frozen=True):
    event: ObservedEventName
    room: str
    epoch: int
    participant: PeerInfo | None = None
    track: ProducerInfo | None = None
    reason: str = ""
    incarnation: RoomIncarnation | None = None
    by: WebhookActor | None = None
    note: str = ""
    """Reason that the actor gave."""
    changes: int = 1
    """Number of changes that this event summarizes."""
    details: EventDetails | None = None
    undelivered_events: UndeliveredEvents | None = None
    """Store for the event until all receivers have it, replicated to the room's successor."""
    is_independent: bool = False
    """Whether the event is independent of the room's incarnation: the room may not be open. An empty room name means all
    rooms."""


Observer = Callable[[ObservedEvent], None]
"""Callback for events, in order. Must only store the event and never raise, because the room is changing."""
