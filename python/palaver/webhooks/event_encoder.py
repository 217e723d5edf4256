"""Conversion of observed room events to numbered webhook events. Clock and random numbers are arguments."""

from collections.abc import Callable, Iterator
from copy import copy
from itertools import count
from typing import Final

import msgspec
from msgspec import Struct

from palaver.protocol.methods.producer import ProducerInfo, description_of
from palaver.protocol.methods.session import PeerInfo, RoomProperties
from palaver.protocol.mixes import Mix
from palaver.protocol.types import LIVEKIT_METADATA, Kind
from palaver.protocol.webhooks import (
    LIVEKIT_EVENTS,
    SOURCES,
    EventName,
    TrackType,
    WebhookBanOrRevocation,
    WebhookDecision,
    WebhookEvent,
    WebhookInvitation,
    WebhookJob,
    WebhookLock,
    WebhookMessage,
    WebhookMute,
    WebhookParticipant,
    WebhookQuality,
    WebhookRoom,
    WebhookState,
    WebhookTrack,
)
from palaver.rooms.observer import RoomChangeEvent, RoomIncarnation
from palaver.rooms.rule_values import RoomOptions

ID_BYTES: Final = 9
IDS_PER_BLOCK: Final = 256
NO_ROOM_PREFIX: Final = "ND_"
"""Prefix of the `sid` of events that belong to no open room."""
TRACK_TYPES: Final[dict[Kind, TrackType]] = {"audio": "AUDIO", "video": "VIDEO", "data": "DATA"}
_FIELDS: Final[dict[object, str]] = {
    WebhookLock: "lock",
    WebhookMute: "mute",
    WebhookBanOrRevocation: "ruling",
    WebhookMessage: "message",
    WebhookInvitation: "invitation",
    WebhookJob: "job",
    WebhookDecision: "decision",
    WebhookQuality: "quality",
    Mix: "mix",
}
"""Name of the WebhookEvent field that holds an event's details, by the type of the details."""


class JournalRecord(Struct, frozen=True):
    """Encoded webhook event with the data that the journal stores about it."""

    number: int
    incarnation: RoomIncarnation
    """Incarnation of the room (one lifetime from opening to closing), with the sequence number of this event."""
    created: float
    """Time of creation in seconds since the Unix epoch."""
    body: bytes
    """Encoded event. Empty for a record that only marks a room's move between nodes and is not sent to receivers."""
    is_last: bool = False
    """Whether this is the room incarnation's last record at this node, because the room has closed or moved away."""
    egress_queues: tuple[str, ...] = ()
    """Queues that get this event in addition to those that get all events."""
    order_key: str = ""
    """Key within which events keep their order: see `order_key_of`."""


def order_key_of(room: str, sid: str, is_about_mix: bool) -> str:
    """Return the key within which an event keeps its order.

    Applications go by a room's name, and would take a late room_finished for the end of the next meeting. The status of a
    recording is no part of a meeting, and its handler may be slow, so it has the empty key, like a ban from all rooms.
    """
    return "" if is_about_mix and sid.startswith(NO_ROOM_PREFIX) else room


class EventEncoder:
    """Encoder that numbers the events of the node from `last + 1`, and those of each room incarnation from 1."""

    def __init__(
        self,
        node: str,
        last: int,
        wall: Callable[[], float],
        entropy: Callable[[int], bytes],
        for_livekit: bool = False,
    ) -> None:
        """Create the encoder. `for_livekit` adds the room's metadata and state to events, which LiveKit's format needs."""
        self.last = last
        """Number of this node's newest event in the journal. The next encoded event gets `last + 1`."""
        self._node = node
        self._wall = wall
        self._random_ids = _random_ids(entropy)
        self._sid_numbers = count(int.from_bytes(entropy(ID_BYTES)) // 2)
        """Numbers for the ids of room incarnations, counted up from a random start. The journal's indexes then grow at one place,
        whereas each random id would change a page of its own."""
        self._incarnations: dict[str, RoomIncarnation] = {}
        self._for_livekit = for_livekit
        self._metadata: dict[str, str] = {}
        """Metadata of the open rooms at their last event, by room name, which the events at a shutdown repeat."""
        self._no_room = RoomIncarnation(f"{NO_ROOM_PREFIX}{next(self._random_ids)}", "", 0)
        """Stand-in room incarnation, which provides the `sid` and sequence numbers of events that belong to no open room."""

    def encode(self, observed: RoomChangeEvent) -> JournalRecord:
        incarnation = self._no_room if observed.is_independent else self._incarnations.get(observed.room)
        if incarnation is None:
            incarnation = observed.incarnation or RoomIncarnation("", observed.room, observed.epoch)
            self._incarnations[observed.room] = incarnation
        elif observed.incarnation is not None and observed.incarnation.sid not in ("", incarnation.sid):
            # A partition has created two incarnations of the room, and the other one ends.
            return self.record_end(observed.incarnation, observed.reason)
        incarnation.sid = incarnation.sid or f"RM_{next(self._sid_numbers).to_bytes(ID_BYTES).hex()}"
        ends = observed.event in ("room_finished", "moved_away")
        metadata = observed.attributes.get(LIVEKIT_METADATA, "") if self._for_livekit else ""
        if ends:
            del self._incarnations[observed.room]
            self._metadata.pop(observed.room, None)
        elif self._for_livekit and not observed.is_independent:
            self._metadata[observed.room] = metadata
        match observed.event:
            case "moved_here":
                return JournalRecord(self.last, copy(incarnation), self._wall(), b"")
            case "moved_away":
                return self.record_move(copy(incarnation))
            case event:
                return self._record(incarnation, observed, event, ends or observed.is_independent, metadata)

    def encode_again(
        self, incarnation: RoomIncarnation, seq: int, event: bytes, read_state: Callable[[], WebhookState]
    ) -> JournalRecord:
        """Return a journal record for an event taken over from a room's former owner, which may not have delivered the event.

        The event keeps its id and its sequence number `seq` in the room, and gets this node's next event number. An event of a
        node without LiveKit's format gets the room's current state from `read_state`, or the room would seem empty.
        """
        webhook_event = msgspec.json.decode(event, type=WebhookEvent)
        self.last += 1
        webhook_event.number = self.last
        self._add_state(webhook_event, read_state)
        body = msgspec.json.encode(webhook_event)
        current = RoomIncarnation(incarnation.sid, incarnation.room, incarnation.epoch, seq)
        return JournalRecord(self.last, current, self._wall(), body, order_key=incarnation.room)

    def _add_state(self, event: WebhookEvent, read_state: Callable[[], WebhookState]) -> None:
        if self._for_livekit and event.state is None and event.event in LIVEKIT_EVENTS:
            event.state = read_state()

    def incarnation_of(self, room: str) -> str | None:
        """Return the id (`sid`) of the room's current lifetime from opening to closing, or None if the room has had no events."""
        incarnation = self._incarnations.get(room)
        return None if incarnation is None else incarnation.sid

    def record_end(self, incarnation: RoomIncarnation, reason: str) -> JournalRecord:
        """Return the "room_finished" event of an incarnation that ends without one, after a crash or at shutdown."""
        observed = RoomChangeEvent("room_finished", incarnation.room, incarnation.epoch, reason=reason)
        return self._record(incarnation, observed, "room_finished", True, self._metadata.get(incarnation.room, ""))

    def record_move(self, incarnation: RoomIncarnation) -> JournalRecord:
        """Return the journal record which notes that another node continues a room incarnation."""
        return JournalRecord(self.last, incarnation, self._wall(), b"", is_last=True)

    def end_all(self, reason: str, is_continued: Callable[[str], bool] = lambda room: False) -> list[JournalRecord]:
        """Return the last records of all open rooms: "room_finished", or a move for rooms that another node continues."""
        incarnations, self._incarnations = self._incarnations.values(), {}
        moves = [self.record_move(incarnation) for incarnation in incarnations if is_continued(incarnation.room)]
        ending = [incarnation for incarnation in incarnations if not is_continued(incarnation.room)]
        return moves + [self.record_end(incarnation, reason) for incarnation in ending]

    def _record(
        self, incarnation: RoomIncarnation, observed: RoomChangeEvent, event: EventName, ends: bool, metadata: str
    ) -> JournalRecord:
        room = WebhookRoom(incarnation.sid, observed.room, incarnation.epoch, metadata=metadata)
        self.last += 1
        incarnation.seq += 1
        created = self._wall()
        webhook_event = WebhookEvent(
            event,
            f"EV_{next(self._random_ids)}",
            int(created),
            self.last,
            incarnation.seq,
            self._node,
            room,
            None if observed.participant is None else _participant(observed.participant),
            None if observed.track is None else _track(observed.track),
            observed.reason,
            observed.by,
            observed.note,
            observed.changes,
            media_loss=observed.media_loss,
        )
        self._add_state(webhook_event, observed.read_state)
        if (details := observed.details) is not None:
            if isinstance(details, RoomProperties):
                for option in RoomOptions.__struct_fields__:
                    setattr(room, option, getattr(details, option))
                room.attributes, room.max_peers = details.attributes, details.max_peers or None  # never omitted
            else:
                setattr(webhook_event, _FIELDS[type(details)], details)
        current = RoomIncarnation(incarnation.sid, incarnation.room, incarnation.epoch, incarnation.seq)
        order_key = order_key_of(observed.room, incarnation.sid, isinstance(details, Mix))
        return JournalRecord(self.last, current, created, msgspec.json.encode(webhook_event), ends, (), order_key)


def _random_ids(entropy: Callable[[int], bytes]) -> Iterator[str]:
    """Yield random hexadecimal ids forever. The bytes are drawn in blocks, which saves a system call for each event."""
    while True:
        yield from entropy(ID_BYTES * IDS_PER_BLOCK).hex(" ", ID_BYTES).split()


def _participant(peer: PeerInfo) -> WebhookParticipant:
    return WebhookParticipant(peer.peer, peer.identity, peer.role, peer.name, peer.attributes, peer.joined_at)


def _track(track: ProducerInfo) -> WebhookTrack:
    return WebhookTrack(
        track.id,
        TRACK_TYPES[track.kind],
        SOURCES[track.source],
        track.label,
        track.paused,
        track.sizes,
        **description_of(track),
    )
