"""Clients that get reliable data over a data channel with a protocol of their own, instead of as messages."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from msgspec import Struct

from palaver.protocol.errors import ProtocolError
from palaver.protocol.events import Message
from palaver.protocol.methods.session import Join, OwnPeerInfo
from palaver.protocol.text import check_name, in_nfc, name_violation
from palaver.protocol.types import LIVEKIT_INGRESS
from palaver.rooms.event_dispatcher import Recipients
from palaver.rooms.observer import LeaveReason, RemovalCause
from palaver.rooms.participant import Participant
from palaver.rooms.parts import RoomPart
from palaver.rooms.rights import Claims
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.feature import SignalingFeature

SEQUENCE_DELAY_SECONDS: Final = 0.1
"""Delay with which the sequence numbers of senders are replicated, in seconds, so that not every packet causes a replication."""


class DataClient(Struct, eq=False, array_like=True):
    """Replicated state of one client's reliable data channel."""

    last_sequence: int = 0
    """Highest sequence number of the client's packets that the room has accepted."""
    is_behind: bool = False
    """Whether packets for the client wait at the room's owner, or were lost there."""


class DataClients(RoomPart):
    """Data clients of one room."""

    def __init__(self, room: Room, feature: LiveKitData) -> None:
        super().__init__(room, feature)
        self.by_peer: dict[str, DataClient] = {}
        self._feature = feature
        self._senders: dict[str, None] = {}
        """Peer ids of the clients whose sequence number has changed within SEQUENCE_DELAY_SECONDS."""

    def expect(self, participant: Participant) -> None:
        """Record that a participant's client gets reliable data over a data channel, and has neither sent nor missed any."""
        self._add(participant.peer, DataClient())
        self.room.mark_changed(participant.peer)

    def _add(self, peer: str, client: DataClient) -> None:
        self.room.dispatcher.message_readers += peer not in self.by_peer
        self.by_peer[peer] = client

    def set_backlog(self, peer: str, *, is_behind: bool) -> None:
        self.by_peer[peer].is_behind = is_behind
        self.room.mark_changed(peer)

    def accept_sequence(self, sender: Participant, sequence: int) -> bool:
        """Record the sequence number of a client's packet. Return False if the client has repeated the packet after a resume."""
        client = self.by_peer.get(sender.peer)
        if client is None or not sequence:
            return True
        if sequence <= client.last_sequence:
            return False
        client.last_sequence = sequence
        if self.room.dirty_records is not None:
            if not self._senders:
                sessions = self._feature.sessions
                sessions.timers.call_at(sessions.now() + SEQUENCE_DELAY_SECONDS, self._mark_senders)
            self._senders[sender.peer] = None
        return True

    def _mark_senders(self) -> None:
        for peer in self._senders:
            if peer in self.by_peer:
                self.room.mark_changed(peer)
        self._senders.clear()

    def close(self) -> None:
        self.by_peer.clear()

    def forwards_packets_of(self, participant: Participant) -> bool:
        return participant.peer in self.by_peer

    def resumes_without_snapshot(self, participant: Participant) -> bool:
        return participant.peer in self.by_peer

    def on_acknowledge(self, participant: Participant, seen_before: int, done: int) -> None:
        """Replicate that a client has seen another join, because the replay of packets depends on the joins that it knows."""
        session = participant.session
        if session.seq_seen > seen_before and participant.peer in self.by_peer and not participant.is_unlisted:
            newest = next(reversed(self.room.participants.values()))
            if newest.session.joined_seq > seen_before:
                session.mark_changed()

    def before_leave(self, participant: Participant, reason: LeaveReason, cause: RemovalCause | None) -> None:
        if self.by_peer.pop(participant.peer, None) is not None:
            self.room.dispatcher.message_readers -= 1

    def on_clear(self, participant: Participant) -> None:
        if participant.peer in self.by_peer:
            self.expect(participant)

    def on_message(self, message: Message, to: Recipients) -> None:
        if self.by_peer:
            self._feature.send(self._feature.sessions.rooms[self.room.id], message, to)

    def describe_resume(self, participant: Participant, you: OwnPeerInfo) -> None:
        if (client := self.by_peer.get(participant.peer)) is not None:
            you.last_packet = client.last_sequence

    def save_participant(self, participant: Participant) -> dict[str, Any]:
        return {"data_client": self.by_peer.get(participant.peer)}

    @staticmethod
    def is_in_participant(record: Any) -> bool:
        return record.data_client is not None

    def restore_participant(self, participant: Participant, record: Any) -> None:
        self._add(participant.peer, record.data_client)


def data_clients(room: Room) -> Mapping[str, DataClient]:
    """Return the data clients of a room, by peer id."""
    part = room.find_part(DataClients)
    return {} if part is None else part.by_peer


class LiveKitData(SignalingFeature):
    """Feature whose part a room gets when a client joins with `dataPackets`, or opens a data channel of LiveKit."""

    parts = (DataClients,)

    def __init__(self, sessions: SessionManager) -> None:
        self.sessions = sessions
        self.send: Callable[[Room, Message, Recipients], None] = lambda room, message, to: None
        """Function of LiveKit's door that forwards a chat message to the data clients."""

    @property
    def join_options(self) -> Mapping[str, Callable[[Room, Participant], None]]:
        return {"data_packets": lambda room, participant: room.part(DataClients).expect(participant)}

    def check_wide_names(self, claims: Claims, room: str, params: Join | None) -> None:
        """Leave new wide names to LiveKit's clients and ingresses, and keep lookalikes of all other participants out.

        Any client can set `dataPackets`, but gains only what its token would get at LiveKit's door.
        """
        open_room = self.sessions.rooms.get(room)
        if params is not None and not params.data_packets and LIVEKIT_INGRESS not in claims.attributes:
            if rule := name_violation(claims.identity):
                raise ProtocolError("token_invalid", f"the token has invalid claims: {rule} - at `$.sub`")
            if open_room is None:
                check_name(room, "$.room")
        if open_room is not None and (composed := in_nfc(claims.identity)) != claims.identity:
            original = open_room.find_participant(composed)
            if original is not None and original.peer not in data_clients(open_room):
                raise ProtocolError("forbidden", "a participant has the same identity in another Unicode form")
