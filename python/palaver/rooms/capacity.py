"""Limits on the rooms and sessions of a node, and on the listed participants of a room."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.rooms.entry import decide_entry
from palaver.rooms.fault_injection import FaultInjector
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import RANK, Claims, is_dependent, is_moderator
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.settings import LiveSettings

FULL_RETRY_MS: Final = 2000
"""Retry delay for a join to a room whose owner is at `limits.sessions` and cannot move the room, in milliseconds."""


class NodeFullError(ProtocolError):
    """Refusal because this node is at `limits.sessions` or `limits.rooms`. Another node may have space."""


@dataclass(eq=False, repr=False, kw_only=True)
class Capacity:
    """Checks for whether a node and its rooms have a place for a newcomer. No check changes anything."""

    rooms: dict[str, Room]
    sessions: dict[str, SignalingSession]
    settings: LiveSettings
    faults: FaultInjector
    has_successor: Callable[[str], bool]
    """Function that returns whether another node can take a room over, so that joins are accepted during a drain."""
    wall: Callable[[], float]
    is_draining: bool = False
    """Whether new participants are refused. Existing ones remain and may resume."""
    reserved: dict[str, int] = field(default_factory=dict)
    """Places of the rooms that are on their way to this node, by room. They count for the limits."""
    reserved_sessions: int = 0

    def reserve(self, room: str, places: int | None) -> None:
        """Replace the reservation of a room. None releases it."""
        self.reserved_sessions += (places or 0) - self.reserved.pop(room, 0)
        if places is not None:
            self.reserved[room] = places

    def check_place(self, claims: Claims, id: str, *, publishes: bool = False) -> None:
        """Raise ProtocolError node_draining, room_full or limit if the room or the node has no place for a token's holder."""
        self.check_not_draining(id)
        room = self.rooms.get(id)
        if room is None:
            self.check_room_limit()
        else:
            replaced = room.find_participant(claims.identity)
            _check_max_peers(room, claims, replaced)
            if replaced is not None and not replaced.is_unlisted:
                return  # takes the place of that participant, so no limit applies
            if not claims.grants.takes_no_place and not self.joins_audience(room, claims, publishes):
                self._check_room_size(room)
            if replaced is not None:
                return
        if len(self.sessions) + self.reserved_sessions >= self.settings.limits.sessions:
            limit = ExceededLimit("sessions", self.settings.limits.sessions)
            rule = f"this node holds at most {limit.max} sessions"
            if room is not None and self.has_successor(id):  # every node of the cluster would forward the client here
                raise NodeFullError("limit", rule, after_ms=FULL_RETRY_MS, retry="same", limit=limit)
            raise NodeFullError("limit", rule, limit=limit)

    def _check_room_size(self, room: Room) -> None:
        limit = self.settings.limits.room_participants
        if room.dispatcher.count_outside_audience >= limit:
            raise ProtocolError(
                "room_full",
                f"the room holds at most {limit} participants",
                limit=ExceededLimit("roomParticipants", limit),
            )

    def joins_audience(self, room: Room, claims: Claims, publishes: bool) -> bool:
        """Return whether the holder of a token would join a room as an unlisted participant."""
        listed_peers = room.listed_peers or self.settings.rooms.listed_peers
        grants, dispatcher = claims.grants, room.dispatcher
        if not listed_peers or publishes or grants.is_service or claims.job or room.id.startswith(REGISTRY):
            return False
        replaced = room.find_participant(claims.identity)
        role = decide_entry(claims, room.rules, replaced, self.wall()).role
        if is_moderator(role) or (replaced is not None and not replaced.is_unlisted):
            return False
        if RANK[role] > RANK[claims.role] and not grants.hidden and self.can_list(room, by_moderator=True):
            return False
        has_place = len(dispatcher.listed) < listed_peers and self.can_list(room)
        return grants.hidden or not has_place

    def _listing_limit(self, by_moderator: bool) -> int:
        """Return the number of places outside an audience. A tenth is kept for moderators and promotions."""
        places = self.settings.limits.room_participants
        return places if by_moderator else places - places // 10

    def can_list(self, room: Room, *, by_moderator: bool = False) -> bool:
        return room.dispatcher.count_outside_audience < self._listing_limit(by_moderator)

    def check_listing(self, room: Room, participant: Participant, *, by_moderator: bool = False) -> None:
        """Raise ProtocolError limit if a participant is in the audience, and the room cannot list one more."""
        if participant.is_unlisted and not self.can_list(room, by_moderator=by_moderator):
            limit = self._listing_limit(by_moderator)
            raise ProtocolError(
                "limit",
                f"the room lists at most {limit} participants besides its audience",
                limit=ExceededLimit("listedParticipants", limit),
            )

    def is_ending(self, room: str) -> bool:
        """Return whether this node drains and no other node could take the room over."""
        return self.is_draining and not self.has_successor(room)

    def check_not_draining(self, id: str) -> None:
        if self.is_ending(id) or (self.faults.active and self.faults.rejects_joins):
            raise ProtocolError("node_draining")

    def check_room_limit(self) -> None:
        limit = self.settings.limits.rooms
        if len(self.rooms) + len(self.reserved) >= limit:
            raise NodeFullError("limit", f"this node holds at most {limit} rooms", limit=ExceededLimit("rooms", limit))


def _check_max_peers(room: Room, claims: Claims, replaced: Participant | None) -> None:
    """Raise ProtocolError room_full if a newcomer, who may replace a participant, would exceed the room's own limit."""
    if room.max_peers is None:
        return
    if room.plan is not None and room.plan.ignores_dependents:
        exempt = room.dispatcher.dependents
        needs_place = not is_dependent(claims.grants, claims.attributes) and (
            replaced is None or replaced.peer in exempt
        )
    else:
        exempt, needs_place = room.dispatcher.uncounted, replaced is None and not claims.grants.takes_no_place
    if needs_place and len(room.participants) - len(exempt) >= room.max_peers:
        rule = f"the room holds at most {room.max_peers} participants"
        raise ProtocolError("room_full", rule, limit=ExceededLimit("maxPeers", room.max_peers))
