"""Data packets of LiveKit clients: messages, RPC, and streams of text and files.

Packets travel over data channels from the sender to the node that owns the room, and from there to their recipients. User
packets are converted to and from messages of the signaling protocol, for participants with other clients.
"""

import logging
from collections import OrderedDict
from collections.abc import Callable, Collection
from contextlib import nullcontext, suppress
from functools import partial
from typing import Annotated, Any, Final

import msgspec
from google.protobuf.message import DecodeError
from livekit.protocol.models import DataPacket, RpcAck, RpcError, RpcResponse, UserPacket
from msgspec import Meta, Struct

from palaver.admin.callers import current_claims, is_person, moderator_of
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.rooms import recipients_of
from palaver.admin.schemas import MessageBody
from palaver.doors.livekit.agent_sessions import AgentSessions
from palaver.doors.livekit.audience_chat import AudienceChat
from palaver.doors.livekit.data_track_router import DATA_TRACK_LABEL, DataTrackRouter
from palaver.doors.livekit.ids import participant_sid, peer_of
from palaver.doors.livekit.reliable_data import RELIABLE, Packet, ReliableDelivery
from palaver.features.agents.jobs import find_job
from palaver.features.livekit_data.feature import DataClients, LiveKitData, data_clients
from palaver.protocol import events
from palaver.protocol.codec import MAX_NESTING, json_nests_deeper
from palaver.protocol.errors import ProtocolError
from palaver.protocol.events import LossyMessage, Message
from palaver.protocol.methods.conversation import MAX_DATA, SendMessage
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.protocol.types import LIVEKIT_INGRESS, LIVEKIT_KIND, Params
from palaver.rooms.event_dispatcher import Recipients
from palaver.rooms.participant import Participant
from palaver.rooms.rights import Claims
from palaver.rooms.room import Room
from palaver.signaling.administration import OPERATOR
from palaver.signaling.admission import require_publishing
from palaver.signaling.plane import SignalingPlane

log = logging.getLogger(__name__)

LOSSY: Final = "_lossy"
DEFAULT_TOPIC: Final = "data"
"""Topic of messages that a LiveKit client has sent without one."""
ATTEMPT_STEP: Final = 1_000_000
"""Offset added to data packet sequence numbers for each attempt of a job, so that receivers do not drop a replacement
agent's packets as duplicates."""
MAX_DESTINATIONS: Final = 1000
"""Maximum length of a packet's list of recipients, as for `sendMessage`. In a larger room, the limit is the room's size."""
MAX_DATA_NESTING: Final = MAX_NESTING - 2
"""Maximum nesting of a message's data, in levels. The JSON-RPC envelope and its params take the other two levels."""
MAX_SERVER_DATA: Final = 63 * 1024
"""Maximum size of the payload of SendData, in bytes. With its other fields, the packet fits into a data channel's 64 KiB."""
MAX_NONCES: Final = 10_000
"""Number of nonces of user packets that a node remembers, to drop the packets of repeated requests."""
UNFORWARDED_KINDS: Final = frozenset({None, "speaker", "metrics"})
"""Kinds of packets that reach nobody: unknown ones, active speakers, which only a server may announce, and metrics, which need
a permission that no participant has here."""
HAS_METADATA: Final = "metadata" in DataPacket.DESCRIPTOR.fields_by_name
"""Whether livekit-protocol knows a packet's `metadata`. Version 1 does not, and a node must forward the same with both."""
RPC_STREAM_TOPIC: Final = "lk.rpc_request"
RPC_STREAM_ID: Final = "lk.rpc_request_id"
"""Topic of the stream in which newer SDKs send an RPC request, and the stream's attribute with the request's id."""
HIDDEN_CALLER: Final = RpcError(
    code=1505, message="a hidden participant cannot call RPC methods: no response would reach it"
)
"""Error for the RPC calls of hidden participants, with LiveKit's code SEND_FAILED."""


class DataBody(MessageBody, forbid_unknown_fields=True):
    """Payload and recipients of a SendData request."""

    data: Annotated[bytes, Meta(max_length=MAX_SERVER_DATA)]
    has_topic: bool = True
    """Whether the request has named a topic. If not, `topic` is only for the clients of the signaling protocol."""
    nonce: Annotated[bytes, Meta(max_length=16)] = b""


class ReplayBody(Params):
    received: dict[str, int]
    """Last sequence number that has reached a resuming client, by the sender's peer id."""


class DataPacketRouter:
    """Router of LiveKit's data packets between the clients' data channels, in rooms that this node owns (DataChannelHandler).

    The caller must pass only packets of participants who may publish data.
    """

    def __init__(self, plane: SignalingPlane) -> None:
        """Create the router, and register it for LiveKit's data channels and for the messages of all rooms."""
        self.delivery = ReliableDelivery(plane.sessions)
        self.intercept_rpc: Callable[[Participant, DataPacket], bool] = lambda sender, packet: False
        """Function that returns whether an RPC packet is for the node, and must therefore not be forwarded."""
        self._send_message = plane.messages.send_message
        self._administration = plane.administration
        self._agent_sessions = AgentSessions()
        self._audience_chat = AudienceChat(plane.sessions)
        self._nonces: OrderedDict[int, None] = OrderedDict()
        """Hashes of the recent nonces, each with its room and sender, oldest first."""
        self._is_converting = False
        """Whether a packet that the data channels have carried already is being sent as a message."""
        self.operations = (
            Operation("POST", "/v1/rooms/{room}/data", "sendData", "Send bytes to participants.",
                      self._send_data, Empty, body=DataBody, body_required=True, accepts_caller=True),
            Operation("POST", "/v1/rooms/{room}/peers/{peer}/replay", "replayData", "Repeat missed data packets.",
                      self._replay, Empty, body=ReplayBody, body_required=True),
        )  # fmt: skip
        """Internal admin operations that other nodes call at the owner of a room."""
        plane.media_reports.data_handlers |= dict.fromkeys((RELIABLE, LOSSY), self)
        plane.media_reports.data_handlers[DATA_TRACK_LABEL] = DataTrackRouter()
        plane.media_reports.on_custom_data = self.received_custom
        plane.sessions.features.get(LiveKitData).send = self.send

    def opened(self, room: Room, participant: Participant, label: str) -> None:
        if participant.peer not in data_clients(room):  # the client has not announced the channel when it joined
            room.part(DataClients).expect(participant)
        if label == RELIABLE:
            self.delivery.opened(room, participant.peer)

    def received(self, room: Room, participant: Participant, label: str, data: bytes, is_text: bool) -> None:
        """Forward a packet to its recipients, stamped with the sender's identity."""
        try:
            packet = DataPacket.FromString(data)
        except DecodeError:
            return
        # A known field with another wire type counts as unknown. A client that ignores wire types would read it as the sender.
        packet.DiscardUnknownFields()
        if HAS_METADATA:
            packet.ClearField("metadata")
        if label == RELIABLE and not room.part(DataClients).accept_sequence(participant, packet.sequence):
            return
        kind = packet.WhichOneof("value")
        if kind in UNFORWARDED_KINDS or (kind == "transcription" and not _is_agent(participant)):
            return
        if self._is_repeated(room, participant.peer, packet.user.nonce) or self._takes_rpc(room, participant, packet):
            return
        audience, addressed = room.dispatcher.audience, _recipients(room, packet)
        if room.is_chat_closed_to(participant):  # LiveKit's protocol cannot refuse a packet
            exempt = (other.peer for other in room.dispatcher.outside_audience() if other.is_exempt_from_closed_chat)
            addressed = [peer for peer in exempt if peer in addressed]
        if (
            addressed is not room.participants
            or audience is None
            or not (audience.participants or participant.is_viewer)
        ):
            audience = None
        elif participant.is_viewer and not self._audience_chat.admit(audience, participant, packet):
            log.debug("a data packet exceeds the budget of a room with an audience", extra={"room": room.id})
            return
        else:
            addressed = data_clients(room)
        peers = [peer for peer in addressed if peer != participant.peer]
        if self._agent_sessions.read(room, participant, packet) and not participant.is_moderator:
            # AgentSession streams reveal the agent's instructions and can change them, so only moderators get the streams.
            peers = [peer for peer in peers if room.participants[peer].is_moderator]
        if packet.sequence and (job := find_job(room, participant.identity)) is not None:
            # Receivers would drop packets as duplicates if they repeated the previous agent's sequence numbers.
            packet.sequence = (packet.sequence + job.attempts * ATTEMPT_STEP) % 2**32
        _name_sender(packet, participant)
        others = self._send_packet(room, label, peers, packet, participant.peer)
        # A message of the signaling protocol would reveal a hidden sender.
        is_convertible = kind == "user" and len(packet.user.payload) <= MAX_DATA and not participant.hidden
        if is_convertible and (others or audience is not None):
            topic, to = packet.user.topic or DEFAULT_TOPIC, others if audience is None else None
            message = SendMessage(topic, data_of(packet.user.payload), to=to, lossy=label == LOSSY)
            with audience.prepaid() if audience is not None and participant.is_viewer else nullcontext():
                self._convert(participant, message)

    def received_custom(self, room: Room, participant: Participant, data: bytes) -> None:
        """Forward a message from a channel with a custom label to everybody as a reliable user packet, like LiveKit's server."""
        if participant.peer in data_clients(room):
            self.received(
                room, participant, RELIABLE, DataPacket(user=UserPacket(payload=data)).SerializeToString(), False
            )

    def _takes_rpc(self, room: Room, sender: Participant, packet: DataPacket) -> bool:
        """Return whether the node has consumed an RPC packet: a response to its own call, or a hidden participant's request."""
        if packet.HasField("rpc_ack") or packet.HasField("rpc_response"):
            return self.intercept_rpc(sender, packet)
        if not sender.hidden or (id := _rpc_request_id(packet)) is None:
            return False
        callee = next(iter(packet.destination_identities), "")
        for reply in (
            DataPacket(participant_identity=callee, rpc_ack=RpcAck(request_id=id)),
            DataPacket(participant_identity=callee, rpc_response=RpcResponse(request_id=id, error=HIDDEN_CALLER)),
        ):
            self._send_packet(room, RELIABLE, [sender.peer], reply, OPERATOR.peer)
        return True

    def _is_repeated(self, room: Room, sender: str, nonce: bytes) -> bool:
        """Return whether a sender has used a nonce before, and remember the nonce. Packets without a nonce are never repeats."""
        if not nonce:
            return False
        key = hash((room.id, room.log.epoch, sender, nonce))
        is_repeated, self._nonces[key] = key in self._nonces, None
        if len(self._nonces) > MAX_NONCES:
            self._nonces.popitem(last=False)
        return is_repeated

    def _convert(self, sender: Participant, message: SendMessage) -> None:
        """Send a user packet as a message to the participants who are no LiveKit clients."""
        self._is_converting = True
        try:
            self._send_message(sender.session, message)
        finally:
            self._is_converting = False

    def send(self, room: Room, message: Message, to: Recipients) -> None:
        """Send a message of the signaling protocol to LiveKit clients, as a `UserPacket` on their data channels."""
        clients = data_clients(room)
        if not clients or self._is_converting:
            return
        addressed = clients if to is None else [to] if isinstance(to, str) else to
        if peers := [peer for peer in addressed if peer != message.from_ and peer in clients]:
            self._send_user_packet(
                room, message, UserPacket(payload=payload_of(message.data), topic=message.topic), peers
            )

    def _send_user_packet(self, room: Room, message: Message, user: UserPacket, peers: Collection[str]) -> list[str]:
        """Send a packet with the id, sender and reliability of a message. Return the peers that are no LiveKit clients."""
        sid = participant_sid(message.from_) if message.from_ else ""
        user.id, user.participant_identity, user.participant_sid = message.id, message.identity, sid
        packet = DataPacket(participant_identity=message.identity, participant_sid=sid, user=user)
        return self._send_packet(room, _label_of(message), peers, packet, message.from_)

    def _send_packet(
        self, room: Room, label: str, peers: Collection[str], packet: DataPacket, sender: str
    ) -> list[str]:
        """Send a packet of the peer `sender` on the channels with this label. Return the peers that are no LiveKit clients."""
        packet.kind = DataPacket.LOSSY if label == LOSSY else DataPacket.RELIABLE
        data = packet.SerializeToString()
        if label == RELIABLE:
            return self._send_reliable(room, peers, Packet(data, sender, packet.sequence))
        without_channel = room.media.send_data(label, peers, data, sender=sender)
        return [peer for peer in without_channel if peer not in data_clients(room)]

    def _send_reliable(self, room: Room, peers: Collection[str], packet: Packet) -> list[str]:
        sender, clients = room.participants.get(packet.sender), data_clients(room)
        if sender is not None and room.dispatcher.audience is not None and not clients.keys().isdisjoint(peers):
            self._audience_chat.introduce(room, sender)
            if self._audience_chat.hold(sender, len(packet.data), partial(self._send_held, room, peers, packet)):
                return [peer for peer in peers if peer not in clients]
        return self.delivery.send(room, peers, packet)

    def _send_held(self, room: Room, peers: Collection[str], packet: Packet) -> None:
        if not room.has_moved:
            self.delivery.send(room, peers, packet)

    # --- requests of other nodes ---

    def _send_data(self, call: OperationCall) -> Empty:
        """Send the unchanged payload to LiveKit clients, and a message with the converted payload to other recipients.

        The sender is always the operator, because LiveKit's applications recognize data from a server by its unknown sender.
        """
        administration, body = self._administration, call.body
        room = administration.find_room(call.path["room"])
        require_data_rights(call.caller, room)
        peers, fits_message = recipients_of(room, body), len(body.data) <= MAX_DATA
        if not fits_message and any(
            _reads_messages(room.participants[peer]) for peer in peers.difference(data_clients(room))
        ):
            raise ProtocolError("too_large", f"recipients that are not LiveKit clients take at most {MAX_DATA} bytes")
        if self._is_repeated(room, OPERATOR.peer, body.nonce):
            return EMPTY
        kind = events.LossyMessage if body.lossy else events.Message
        id, at = administration.sessions.new_id("m"), int(administration.wall() * 1000)
        message = kind(OPERATOR.peer, OPERATOR.identity, body.topic, data_of(body.data), id, at)
        user = UserPacket(payload=body.data, topic=body.topic if body.has_topic else None, nonce=body.nonce)
        if (others := self._send_user_packet(room, message, user, peers)) and fits_message:
            room.messages.send(message, frozenset(others))
        return EMPTY

    def _replay(self, call: OperationCall) -> Empty:
        room, peer = self._administration.find_room(call.path["room"]), call.path["peer"]
        if peer in data_clients(room):
            self.delivery.replay(room, peer, call.body.received)
        return EMPTY


def _rpc_request_id(packet: DataPacket) -> str | None:
    """Return the id of the RPC request that a packet contains or begins, or None."""
    if packet.HasField("rpc_request"):
        return packet.rpc_request.id
    header = packet.stream_header
    return header.attributes.get(RPC_STREAM_ID) if header.topic == RPC_STREAM_TOPIC else None


def _reads_messages(participant: Participant) -> bool:
    return not participant.grants.recorder and LIVEKIT_INGRESS not in participant.attributes


def require_data_rights(caller: Claims | None, room: Room) -> None:
    """Raise ProtocolError forbidden unless the caller of a server API may send data into a room."""
    moderator_of(caller, room)
    if is_person(caller):
        claims = current_claims(caller, room)
        require_publishing(claims.grants, claims.role, "data")


def _label_of(message: Message) -> str:
    return LOSSY if isinstance(message, LossyMessage) else RELIABLE


def _recipients(room: Room, packet: DataPacket) -> Collection[str]:
    """Return the peer ids of the participants that a packet names by identity or by id, or of everybody if it names nobody."""
    identities, sids = packet.destination_identities or packet.user.destination_identities, packet.user.destination_sids
    if not identities and not sids:
        return room.participants
    if max(len(identities), len(sids)) > max(MAX_DESTINATIONS, len(room.participants)):
        log.debug("a data packet names too many recipients", extra={"room": room.id})
        return ()
    return room.participants.keys() & {*map(room.peer_of.get, identities), *map(peer_of, sids)}


def _is_agent(participant: Participant) -> bool:
    claims = participant.session.claims
    return participant.grants.agent or (
        claims is not None and claims.attributes.get(LIVEKIT_KIND, "").lower() == "agent"
    )


def _name_sender(packet: DataPacket, sender: Participant) -> None:
    """Overwrite the fields that name the sender of a packet, as LiveKit's server does.

    An agent may send chat messages and text streams, such as transcripts, under the identity of the person who spoke. These
    packets are marked as generated. Of a hidden sender, only the SID remains, by which receivers recognize repeated packets.
    """
    packet.participant_sid = participant_sid(sender.peer)
    if packet.participant_identity not in ("", sender.identity) and _is_agent(sender):
        if packet.HasField("chat_message"):
            packet.chat_message.generated = True
            return
        if packet.stream_header.HasField("text_header"):
            packet.stream_header.text_header.generated = True
            return
    packet.participant_identity = "" if sender.hidden else sender.identity
    if packet.HasField("user"):
        packet.user.participant_identity = packet.participant_identity
        packet.user.participant_sid = "" if sender.hidden else packet.participant_sid


class Base64Payload(Struct):
    """Representation of a binary payload in a message of the signaling protocol."""

    base64: bytes


def data_of(payload: bytes) -> Any:
    """Convert the payload of a LiveKit packet to message data: a JSON object or list, text, or `{"base64": …}`.

    Take the first of these forms that the signaling protocol can carry. A form counts as too large if its JSON exceeds both
    MAX_DATA and the size of the last form.
    """
    binary = msgspec.to_builtins(Base64Payload(payload))
    try:
        text = payload.decode()
    except UnicodeDecodeError:
        return binary
    max_bytes = max(MAX_DATA, len(msgspec.json.encode(binary)))
    if text.startswith(("{", "[")) and not json_nests_deeper(payload, MAX_DATA_NESTING):
        with suppress(msgspec.DecodeError, OverflowError):
            value = msgspec.json.decode(payload)
            msgspec.msgpack.encode(value)  # MessagePack has no integers beyond 64 bits.
            if len(msgspec.json.encode(value)) <= max_bytes:
                return value
    return text if len(msgspec.json.encode(text)) <= max_bytes else binary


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
