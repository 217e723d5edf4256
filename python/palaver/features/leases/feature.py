"""Feature of leases: its methods, and the reservations that this node knows."""

from collections.abc import Mapping

from palaver.features.leases.handler import LeaseHandler, LeaseVoters
from palaver.features.leases.reservations import LeaseRequest, LeaseReservations
from palaver.features.leases.table import RoomLeases, held_leases
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.feature import SignalingFeature
from palaver.signaling.message import HandlerMethod


class Leases(SignalingFeature):
    """Leases of a node's rooms. A room gets its part with its first lease. `cluster` is None for a single node."""

    parts = (RoomLeases,)

    def __init__(self, sessions: SessionManager, cluster: LeaseVoters | None) -> None:
        self.sessions = sessions
        self.reservations = LeaseReservations(sessions.now)
        self._cluster = cluster
        self._handler = LeaseHandler(self, cluster)

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return self._handler.routes

    def give_up(self) -> None:
        """End the leases of all rooms, because a majority that this node cannot reach may grant them again."""
        for room in self.sessions.features.rooms_with[RoomLeases].values():
            for name in [*held_leases(room)]:
                room.part(RoomLeases).end(name, "expired", is_final=False)

    def end_reservation(self, room: Room, participant: Participant, name: str, number: int | None) -> None:
        if number is None:  # after a takeover, only the room knows the number
            number = max(room.last_number, self.reservations.highest_number(room.id, name))
        self.announce(LeaseRequest("release", room.id, name, participant.session.session_id, number))

    def announce(self, request: LeaseRequest) -> None:
        self.reservations.apply(request)
        if self._cluster is not None:
            self._cluster.vote(request, None)
