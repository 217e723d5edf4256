"""Interface between a room and the features that it may use, such as leases, recordings and agents.

A `Feature` exists once in a node. A room gets the feature's `RoomPart` at its first use, and has no parts until then.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, ClassVar

from msgspec import Struct

from palaver.protocol.events import Deletion, Message
from palaver.protocol.methods.session import OwnPeerInfo, RoomProperties
from palaver.protocol.webhooks import WebhookState
from palaver.rooms.observer import LeaveReason, RemovalCause
from palaver.rooms.participant import Participant
from palaver.rooms.rights import Claims

if TYPE_CHECKING:
    from palaver.rooms.room import Room


class RoomCopy(Struct, frozen=True):
    """State of a room from another node, for a takeover or a merge."""

    record: Any
    """`RoomRecord`, of which each part reads the fields that it has saved."""
    clock_offset: float
    """This node's monotonic clock minus that of the record, in seconds."""
    peer_of: Mapping[str, str] = {}
    """Peer ids of the copy's participants by identity. Only set for a merge."""


class RoomPart:
    """State of one feature in one room. The room calls these methods, which do nothing unless a part overrides them.

    After a change of its saved state, a part must call `room.mark_changed`, or the change is lost with the room's owner.
    """

    def __init__(self, room: Room, feature: Any) -> None:
        self.room = room
        """Weak proxy of the room, which must not be compared by identity or stored elsewhere."""

    # --- checks ---

    def check_join(self, claims: Claims) -> None:
        """Raise ProtocolError if the holder of a token must not join as a new participant."""

    def has_dispatched(self, claims: Claims) -> bool:
        """Return whether this part has asked a token's holder to join. No lock or application keeps that holder out."""
        return False

    def owns(self, identity: str) -> bool:
        """Return whether an identity belongs to this part, and so can neither move to another room nor keep this one open."""
        return False

    def keeps_listed(self, participant: Participant) -> bool:
        """Return whether the others must know a participant, who therefore cannot return to the audience."""
        return self.owns(participant.identity)

    def forwards_packets_of(self, participant: Participant) -> bool:
        """Return whether this part forwards a participant's data packets, which need not name their sender."""
        return False

    def resumes_without_snapshot(self, participant: Participant) -> bool:
        """Return whether a participant's client needs the events from before a takeover, because it takes no snapshot."""
        return False

    # --- participants ---

    def on_join(self, participant: Participant) -> None:
        """Handle a join that the others have just been told of."""

    def on_suspend(self, participant: Participant) -> None:
        """Handle the start of a participant's grace period, also after a takeover."""

    def on_acknowledge(self, participant: Participant, seen_before: int, done: int) -> None:
        """Handle a client's acknowledgment, before the log drops the events up to `done`."""

    def on_data_forbidden(self, participant: Participant) -> None:
        """Handle a role or grants that let a participant publish no data."""

    def before_leave(self, participant: Participant, reason: LeaveReason, cause: RemovalCause | None) -> None:
        """Handle a leave while the participant still has its media."""

    def on_clear(self, participant: Participant) -> None:
        """Drop what a participant's client held, after its media. The participant leaves, or another client takes its place."""

    def after_leave(self, participant: Participant, reason: LeaveReason) -> None:
        """Handle a leave after the session has ended."""

    # --- messages and descriptions ---

    def on_message(self, message: Message, to: frozenset[str] | str | None) -> None:
        """Handle a chat message. The fast path skips this method while `dispatcher.message_readers` is 0."""

    def on_deletion(self, deletion: Deletion) -> None:
        """Forget the chat messages that a moderator has deleted."""

    def describe_room(self, properties: RoomProperties) -> None:
        """Fill in this part's fields of the room's description for clients."""

    def describe_state(self, state: WebhookState) -> None:
        """Fill in this part's fields of the room's description for webhooks."""

    def describe_resume(self, participant: Participant, you: OwnPeerInfo) -> None:
        """Fill in this part's fields of the reply to a resume."""

    # --- replication ---

    def save(self) -> dict[str, Any]:
        """Return this part's fields of the `RoomRecord`."""
        return {}

    def save_participant(self, participant: Participant) -> dict[str, Any]:
        """Return this part's fields of a `ParticipantRecord`."""
        return {}

    @staticmethod
    def is_in(record: Any) -> bool:
        """Return whether a `RoomRecord` has state of this part, so that `restore` or `merge` must be called."""
        return False

    @staticmethod
    def is_in_participant(record: Any) -> bool:
        """Return whether a `ParticipantRecord` needs this part, so that `restore_participant` must be called."""
        return False

    def restore(self, copy: RoomCopy) -> None:
        """Take the saved state in a takeover, before the room has participants."""

    def restore_participant(self, participant: Participant, record: Any) -> None:
        """Take the saved state of a participant who is about to be added in a takeover or a merge."""

    def resume(self) -> None:
        """Start this part's timers at the end of a takeover."""

    def merge(self, copy: RoomCopy) -> None:
        """Adopt the state of the other side of a partition, before the room adopts that side's participants."""

    def finish_merge(self, copy: RoomCopy) -> None:
        """Adopt the state of the other side that refers to its participants. Also called if `is_in` is false for the copy."""

    def save_at_stop(self) -> dict[str, bytes]:
        """Return the state that `Feature.on_reopen` gets after a planned restart, by a name of the feature's choice."""
        return {}

    def close(self) -> None:
        """Cancel this part's timers, because the room has closed or has moved to another node."""


class Feature:
    """Optional function of a node. Overrides the methods below to notice its first use in a room that has no part yet."""

    parts: ClassVar[tuple[type[RoomPart], ...]] = ()

    def on_open(self, room: Room) -> None:
        """Handle a new room that has reported its start."""

    def on_reopen(self, room: Room, saved: Mapping[str, bytes]) -> None:
        """Take what the parts of a room have saved at a stop. The room may have participants if the state arrives late."""

    def before_join(self, room: Room, participant: Participant, claims: Claims) -> None:
        """Handle a participant who has passed all checks, and is about to be added."""

    def on_publish(self, room: Room, participant: Participant) -> None:
        """Handle the first producer of a participant."""


class Features:
    """Registry of a node's features, and index of the open rooms that have each kind of part."""

    def __init__(self) -> None:
        self.all: list[Feature] = []
        self.feature_of: dict[type[RoomPart], Feature] = {}
        self.rooms_with: dict[type[RoomPart], dict[str, Room]] = {}
        """Open rooms by kind of part, and by name. A room keeps its parts until it closes."""
        # Only the methods that features override, so that a join does not pay for the others.
        self.on_open: list[Callable[[Room], None]] = []
        self.before_join: list[Callable[[Room, Participant, Claims], None]] = []
        self.on_publish: list[Callable[[Room, Participant], None]] = []

    def add(self, feature: Feature) -> None:
        self.all.append(feature)
        for kind in feature.parts:
            self.feature_of[kind], self.rooms_with[kind] = feature, {}
        for name in "on_open", "before_join", "on_publish":
            if getattr(type(feature), name) is not getattr(Feature, name):
                getattr(self, name).append(getattr(feature, name))

    def get[F: Feature](self, kind: type[F]) -> F:
        """Return the registered feature of a class. Raise LookupError if there is none."""
        for feature in self.all:
            if isinstance(feature, kind):
                return feature
        raise LookupError(f"the feature {kind.__name__} is not registered")

    def parts_in(self, room: Room, record: Any) -> list[RoomPart]:
        """Return the parts of a room of which a `RoomRecord` has state, and create the missing ones."""
        return [room.part(kind) for kind in self.feature_of if kind.is_in(record)]

    def restore_participant(self, room: Room, participant: Participant, record: Any) -> None:
        for kind in self.feature_of:
            if kind.is_in_participant(record):
                room.part(kind).restore_participant(participant, record)
