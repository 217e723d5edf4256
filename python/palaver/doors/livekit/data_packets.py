"""Data packets of LiveKit clients: messages, RPC, and streams of text and files.

Packets travel over data channels from the sender to the node that owns the room, and from there to their recipients. User
packets are converted to and from messages of the signaling protocol, for participants with other clients.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

import msgspec
from google.protobuf.message import DecodeError
from livekit.protocol.models import DataPacket, UserPacket
from msgspec import Struct

from palaver.doors.livekit.agent_sessions import AgentSessions
from palaver.doors.livekit.ids import participant_sid
from palaver.protocol.events import LossyMessage, Message
from palaver.protocol.methods.conversation import MAX_DATA, SendMessage
from palaver.rooms.event_dispatcher import Recipients
from palaver.rooms.participant import Participant
from palaver.rooms.rights import is_moderator
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession

RELIABLE: Final = "_reliable"
LOSSY: Final = "_lossy"
DEFAULT_TOPIC: Final = "data"
"""Topic of messages that a LiveKit client has sent without one."""
ATTEMPT_STEP: Final = 1_000_000
"""Offset added to data packet sequence numbers for each attempt of a job, so that receivers do not drop a replacement
agent's packets as duplicates."""


class DataPacketRouter:
    """Router of LiveKit's data packets between the clients' data channels, in rooms that this node owns (DataChannelHandler)."""

    LABELS: Final = (RELIABLE, LOSSY)

    def __init__(self, send_message: Callable[[SignalingSession, SendMessage], None]) -> None:
        """Create the handler. `send_message` checks a participant's rights and sends a message in the participant's name."""
        self._send_message = send_message
        self._agent_sessions = AgentSessions()

    def opened(self, room: Room, participant: Participant, label: str) -> None: ...

    def received(self, room: Room, participant: Participant, label: str, data: bytes, is_text: bool) -> None:
        """Forward a packet to its recipients, stamped with the sender's identity."""
        try:
            packet = DataPacket.FromString(data)
        except DecodeError:
            return
        chosen = packet.destination_identities or packet.user.destination_identities
        identities = dict.fromkeys(chosen) or room.peer_of  # a repeated identity must not get several copies
        peers = [
            room.peer_of[identity]
            for identity in identities
            if identity in room.peer_of and identity != participant.identity
        ]
        if self._agent_sessions.read(room, participant, packet) and not is_moderator(participant.role):
            # AgentSession streams reveal the agent's instructions and can change them, so only moderators get the streams.
            peers = [peer for peer in peers if is_moderator(room.participants[peer].role)]
        if packet.sequence and (job := room.jobs.get(participant.identity)) is not None:
            # Receivers would drop packets as duplicates if they repeated the previous agent's sequence numbers.
            packet.sequence = (packet.sequence + job.attempts * ATTEMPT_STEP) % 2**32
        packet.participant_identity = participant.identity
        packet.participant_sid = participant_sid(participant.peer)
        if packet.HasField("user"):
            packet.user.participant_identity = packet.participant_identity
            packet.user.participant_sid = packet.participant_sid
        others = room.media.send_data(label, peers, packet.SerializeToString(), sender=participant.peer)
        if others and packet.HasField("user") and len(packet.user.payload) <= MAX_DATA:
            topic = packet.user.topic or DEFAULT_TOPIC
            message = SendMessage(topic, data_of(packet.user.payload), to=others, lossy=label == LOSSY)
            self._send_message(participant.session, message)

    def send(self, room: Room, message: Message, to: Recipients) -> None:
        """Send an application message from the signaling protocol to LiveKit clients, as a `UserPacket` on their data channels.

        Implements MessageListener.
        """
        label = LOSSY if isinstance(message, LossyMessage) else RELIABLE
        channels = room.media.data_channels(label)
        if not channels:
            return
        recipients = {to} if isinstance(to, str) else to
        peers = [peer for peer in channels if peer != message.from_ and (recipients is None or peer in recipients)]
        if not peers:
            return
        sid = participant_sid(message.from_) if message.from_ else ""
        user = UserPacket(
            payload=payload_of(message.data),
            topic=message.topic,
            id=message.id,
            participant_identity=message.identity,
            participant_sid=sid,
        )
        packet = DataPacket(participant_identity=message.identity, participant_sid=sid, user=user)
        room.media.send_data(label, peers, packet.SerializeToString())


class Base64Payload(Struct):
    """Representation of a binary payload in a message of the signaling protocol."""

    base64: bytes


def data_of(payload: bytes) -> Any:
    """Convert the payload of a LiveKit packet to message data: a JSON object or list, text, or `{"base64": …}`."""
    try:
        text = payload.decode()
    except UnicodeDecodeError:
        return msgspec.to_builtins(Base64Payload(payload))
    if text.startswith(("{", "[")):
        try:
            return msgspec.json.decode(text)
        except (msgspec.DecodeError, RecursionError):
            pass
    return text


def payload_of(data: Any) -> bytes:
    """Convert message data to the payload of a LiveKit packet: text as UTF-8, `Base64Payload` as bytes, and all else as JSON."""
    if isinstance(data, str):
        return data.encode(errors="replace")
    if isinstance(data, dict) and data.keys() == {"base64"}:
        try:
            return msgspec.convert(data, Base64Payload).base64
        except msgspec.ValidationError:
            pass
    return msgspec.json.encode(data)
