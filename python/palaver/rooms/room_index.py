"""Indexes of a node's rooms and sessions by name, age, size and identity."""

from collections.abc import Iterator
from functools import partial
from itertools import takewhile
from typing import Literal

from palaver.base.sorted_keys import SortedKeys
from palaver.rooms.parts import RoomPart
from palaver.rooms.rights import GUEST_PREFIX, is_anonymous
from palaver.rooms.room import Room
from palaver.rooms.session import IdentityIndex, SignalingSession

RoomOrder = Literal["name", "people", "newest", "oldest"]


class RoomIndex:
    """Sorted indexes of a node's rooms and sessions, for paginated listings and lookups by identity."""

    def __init__(self, with_part: dict[type[RoomPart], dict[str, Room]]) -> None:
        self._with_part = with_part
        self._names: SortedKeys[str] = SortedKeys()
        self._by_age: SortedKeys[tuple[int, str]] = SortedKeys()
        """Epoch and name of each room, oldest first."""
        self._sizes: dict[str, int] = {}
        """Number of participants by room name."""
        self._by_size: SortedKeys[tuple[int, str]] = SortedKeys()
        """Rooms as (negated number of participants, name), so that the largest room comes first."""
        self.sessions: dict[str, SignalingSession] = {}
        """Joined and suspended sessions by id."""
        self.session_ids: SortedKeys[str] = SortedKeys()
        self.with_standings: dict[str, Room] = {}
        """Rooms that may remember promotions or admissions of absent identities, by name."""
        self.anonymous: set[str] = set()
        """Ids of the `sessions` of anonymous participants."""
        self.with_guests: dict[str, None] = {}
        """Names of the rooms that may have guests of invitations."""
        self._joined = IdentityIndex()
        self._unjoined = IdentityIndex()
        """Sessions that have authenticated and are in no room."""

    # --- rooms ---

    def open(self, room: Room) -> None:
        self._names.add(room.id)
        self._by_age.add((room.log.epoch, room.id))
        size = self._sizes[room.id] = len(room.participants)  # a restored room has some
        self._by_size.add((-size, room.id))
        self.note_standings(room)
        for part in room.parts:
            self._with_part[type(part)][room.id] = room

    def note_standings(self, room: Room) -> None:
        if room.standings.by_identity or room.lock is not None:
            self.with_standings[room.id] = room

    def close(self, room: Room) -> None:
        self._names.remove(room.id)
        self._by_age.remove((room.log.epoch, room.id))
        self._by_size.remove((-self._sizes.pop(room.id), room.id))
        for part in room.parts:
            del self._with_part[type(part)][room.id]
        self.with_standings.pop(room.id, None)
        self.with_guests.pop(room.id, None)

    def _resize(self, room: Room) -> None:
        size = len(room.participants)
        if self._sizes.get(room.id, size) != size:
            self._by_size.remove((-self._sizes[room.id], room.id))
            self._by_size.add((-size, room.id))
            self._sizes[room.id] = size

    def in_order(self, order: RoomOrder, after: str = "") -> Iterator[str]:
        """Return the room names in this order. `after` skips all names up to this one; it applies to the order "name" only."""
        match order:
            case "name":
                return self._names.after(after)
            case "people":
                return (name for _, name in self._by_size)
            case "newest":
                return (name for _, name in reversed(self._by_age))
            case "oldest":
                return (name for _, name in self._by_age)

    def with_several_people(self) -> list[str]:
        """Return the names of the rooms that have at least two participants."""
        return [name for _, name in takewhile((-1, "").__gt__, self._by_size)]

    # --- sessions ---

    def add_unjoined(self, session: SignalingSession) -> None:
        """Add a session that has just authenticated. The session removes itself at its next transition."""
        assert session.claims is not None, "the session has authenticated"
        self._unjoined.add(session.claims.identity, session)
        session.unindex = partial(self._unjoined.remove, session.claims.identity, session)

    def list_authenticated(self) -> list[SignalingSession]:
        return [*self.sessions.values(), *self._unjoined]

    def add_session(self, session: SignalingSession) -> None:
        """Add a session that has joined a room, or replace the session with the same id."""
        room, participant = session.room, session.participant
        assert room is not None and participant is not None, "the session has joined a room"
        if session.session_id not in self.sessions:
            self.session_ids.add(session.session_id)
        self.sessions[session.session_id] = session
        self._joined.add(participant.identity, session)
        if participant.identity.startswith(GUEST_PREFIX):
            self.with_guests[room.id] = None
        elif is_anonymous(participant.identity):
            self.anonymous.add(session.session_id)
        self._resize(room)

    def remove_session(self, session: SignalingSession) -> None:
        """Remove a session that has just left its room but still refers to it."""
        id, room, participant = session.session_id, session.room, session.participant
        assert room is not None and participant is not None, "the session had joined a room"
        self._resize(room)
        self._joined.remove(participant.identity, session)
        if self.sessions.get(id) is not session:  # the client has resumed with a new session object of the same id
            return
        del self.sessions[id]
        self.session_ids.remove(id)
        self.anonymous.discard(id)

    def sessions_covered_by(self, identity: str) -> list[SignalingSession]:
        """Return all authenticated sessions of an identity and of the viewers who share its tokens, in a room or not."""
        return self._joined.find(identity) + self._unjoined.find(identity)
