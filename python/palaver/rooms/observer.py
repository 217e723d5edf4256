"""Events that rooms report to webhooks and the event stream, and the store for those that are not delivered yet."""

from collections.abc import Callable, Mapping
from typing import Final, Literal

from msgspec import Struct

from palaver.protocol.methods.producer import ProducerInfo
from palaver.protocol.methods.session import PeerInfo, RoomProperties
from palaver.protocol.mixes import Mix
from palaver.protocol.types import MediaLoss
from palaver.protocol.webhooks import (
    EventName,
    WebhookActor,
    WebhookBanOrRevocation,
    WebhookDecision,
    WebhookInvitation,
    WebhookJob,
    WebhookLock,
    WebhookMessage,
    WebhookMute,
    WebhookQuality,
    WebhookState,
)


class UndeliveredEvents:
    """Webhook events of one room that are not delivered yet. Replicated, so that they survive the loss of the room's owner."""

    __slots__ = ("_added", "_changed", "_removed", "_room", "events", "rooms_with_deliveries")

    def __init__(self, room: str, changed: Callable[[], None]) -> None:
        self.events: dict[int, bytes] = {}
        """Encoded webhook events by their sequence number within the room."""
        self.rooms_with_deliveries: list[str] | None = None
        """List that gets the room's id when the successor has to learn of a delivery. No client waits for that."""
        self._room = room
        self._changed = changed
        self._added: dict[int, bytes] = {}
        self._removed: list[int] = []

    def add(self, number: int, event: bytes) -> None:
        self.events[number] = self._added[number] = event
        self._changed()

    def remove(self, number: int) -> None:
        if self.events.pop(number, None) is None:
            return
        if number in self._added:
            del self._added[number]  # not replicated yet
        elif self.rooms_with_deliveries is not None:
            self._removed.append(number)
            self.rooms_with_deliveries.append(self._room)

    def take_added(self) -> dict[int, bytes]:
        """Return the events that were added since the previous call, for replication."""
        added, self._added = self._added, {}
        return added

    def take_delivered(self) -> list[int]:
        """Return the numbers of the replicated events that were removed since the previous call."""
        removed, self._removed = self._removed, []
        return removed


EXTERNAL_ACTOR: Final = "hidden"
"""Value of `by` in events that no participant of the room has caused, such as a ban from another room."""

OPERATOR: Final = "operator"
"""Value of `by` in events that the admin API has caused. Cannot collide with a peer id, which begins with "p_"."""

API_CALLER: Final = "api:"
"""Prefix that, followed by an identity, is the `by` of a change that a person makes through a server API. Unlike a peer id, this
value excludes nobody from the events: the person's own client gets no reply and needs them, too."""


LeaveReason = Literal["left", "timeout", "kicked", "replaced", "closed"]


class RemovalCause(Struct, frozen=True):
    """Actor and reason for the removal of a participant or the closing of a room."""

    by: WebhookActor
    note: str = ""
    is_replaceable: bool = False
    """Whether the node may dispatch another participant in place of the removed one."""


class RoomIncarnation(Struct):
    """One lifetime of a room, from opening to closing. Reopening the name starts a new one; moving to another node does not."""

    sid: str
    """Unique id of this lifetime of the room (`room.sid` in webhooks); empty until the first webhook event assigns one."""
    room: str
    epoch: int
    seq: int = 0
    """Number of webhook events that the room has reported so far."""


ObservedEventName = EventName | Literal["moved_here", "moved_away"]
"""Names of webhook events, and of two internal events for a room that has moved to or from this node."""


EventDetails = (
    RoomProperties
    | WebhookLock
    | WebhookMute
    | WebhookBanOrRevocation
    | WebhookMessage
    | WebhookInvitation
    | WebhookJob
    | WebhookDecision
    | WebhookQuality
    | Mix
)
"""Payload of a webhook event beyond its participant and track, such as the new lock or the ban."""


class RoomChangeEvent(Struct, frozen=True):
    """Change in a room, as reported to webhooks and the event stream."""

    event: ObservedEventName
    room: str
    epoch: int
    participant: PeerInfo | None = None
    track: ProducerInfo | None = None
    reason: str = ""
    incarnation: RoomIncarnation | None = None
    by: WebhookActor | None = None
    note: str = ""
    """Free-text reason that the moderator or operator gave for the action."""
    changes: int = 1
    """Number of name or attribute changes that rate limiting has coalesced into this `participant_updated` event."""
    details: EventDetails | None = None
    undelivered_events: UndeliveredEvents | None = None
    """Replicated store of the room that keeps the event until all webhook receivers have acknowledged it."""
    is_independent: bool = False
    """Whether the event, such as a ban, concerns a room that need not be open. An empty room name means all rooms."""
    attributes: Mapping[str, str] = {}
    """Attributes of the room at the time of the event."""
    media_loss: MediaLoss | None = None
    read_state: Callable[[], WebhookState] = WebhookState
    """Function that returns the state after the event, which few observers need. Valid only while the observer runs."""


Observer = Callable[[RoomChangeEvent], None]
"""Callback that receives the webhook events of all rooms, in order. Runs in the middle of a change, so it must not raise."""
