"""Data packets at the node that owns the room."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
from livekit.protocol.agent_pb.agent_session import (
    ASSISTANT,
    AgentSessionEvent,
    AgentSessionMessage,
    ChatContext,
    ChatMessage,
)
from livekit.protocol.models import DataPacket, DataStream, UserPacket

from harness.plane import Client, Stage
from harness.slow_media import QuietMedia
from palaver.doors.livekit.agent_sessions import MAX_STREAMS, TOPIC
from palaver.doors.livekit.data_packets import LOSSY, RELIABLE, DataPacketRouter, data_of, payload_of
from palaver.rooms.participant import SfuTransportId


class PacketMedia(QuietMedia):
    """Media node that records the packets to clients."""

    def __init__(self) -> None:
        self.sent: list[tuple[set[str], str, DataPacket]] = []
        self.copies = 0
        """Number of recipients of all packets."""

    def send_data(
        self,
        room: str,
        to: Sequence[SfuTransportId],
        label: str,
        data: bytes,
        is_text: bool,
        sender: SfuTransportId | None = None,
    ) -> None:
        self.copies += len(to)
        self.sent.append(({handle.peer for handle in to}, label, DataPacket.FromString(data)))


class Packets:
    """Room in which everybody but Carol is a LiveKit client."""

    def __init__(self) -> None:
        self.media = PacketMedia()
        self.stage = Stage(media={"media": self.media})
        packets = DataPacketRouter(self.stage.plane.messages.send_message)
        self.stage.plane.media_reports.data_handlers |= dict.fromkeys(packets.LABELS, packets)
        self.stage.plane.sessions.message_listeners.append(packets.send)
        self.alice, self.bob, self.carol = map(self.stage.enter, ("alice", "bob", "carol"))
        self.stage.plane.streams.assign_node(self.stage.plane.sessions.rooms["room"])
        self.open(self.alice)
        self.open(self.bob)

    def open(self, client: Client) -> None:
        for label in (RELIABLE, LOSSY):
            handle = SfuTransportId("media", "room", client.peer, "t")
            self.stage.plane.media_reports.data_channel(handle, label, True)

    def send(self, client: Client, packet: DataPacket | bytes, label: str = RELIABLE) -> None:
        data = packet if isinstance(packet, bytes) else packet.SerializeToString()
        handle = SfuTransportId("media", "room", client.peer, "t")
        self.stage.plane.media_reports.data(handle, label, data, False)


@pytest.fixture
def packets() -> Packets:
    return Packets()


def test_the_node_names_the_sender_of_a_packet(packets: Packets) -> None:
    forged = UserPacket(payload=b"hi", topic="chat", participant_identity="bob", participant_sid="PA_x")
    packets.send(packets.alice, DataPacket(participant_identity="bob", sequence=7, user=forged))
    ((to, label, packet),) = packets.media.sent
    assert (to, label, packet.sequence) == ({packets.bob.peer}, RELIABLE, 7)
    assert packet.participant_identity == packet.user.participant_identity == "alice"
    assert packet.participant_sid == packet.user.participant_sid == f"PA_{packets.alice.peer}"


def test_other_clients_get_messages_but_no_other_packets(packets: Packets) -> None:
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=b'{"x":1}', topic="cursor")), LOSSY)
    packets.send(packets.alice, DataPacket(chat_message={"message": "old"}))
    (message,) = packets.carol.take("message")
    assert (message["from"], message["topic"], message["data"]) == (packets.alice.peer, "cursor", {"x": 1})
    assert len(packets.media.sent) == 2, "Bob got each packet once"


def test_a_packet_for_some_participants_reaches_no_others(packets: Packets) -> None:
    user = UserPacket(payload=b"psst")
    packets.send(packets.alice, DataPacket(destination_identities=["carol", "nobody"], user=user))
    assert packets.media.sent == []
    assert [message["data"] for message in packets.carol.take("message")] == ["psst"]
    packets.send(packets.alice, DataPacket(destination_identities=["bob"], user=user))
    assert packets.carol.take("message") == []
    assert [to for to, *_ in packets.media.sent] == [{packets.bob.peer}]


def test_a_recipient_who_is_named_twice_gets_one_packet(packets: Packets) -> None:
    packets.send(packets.alice, DataPacket(destination_identities=["bob"] * 3, user=UserPacket(payload=b"hi")))
    assert packets.media.copies == 1


def test_messages_of_other_clients_become_packets(packets: Packets) -> None:
    packets.carol.call("sendMessage", topic="chat", data="hi")
    packets.carol.call("sendMessage", topic="chat", data={"x": 1}, to=[packets.bob.peer], lossy=True)
    (everybody, reliable, first), (bob, lossy, second) = packets.media.sent
    assert (everybody, reliable) == ({packets.alice.peer, packets.bob.peer}, RELIABLE)
    assert (bob, lossy) == ({packets.bob.peer}, LOSSY)
    assert (first.user.payload, second.user.payload) == (b"hi", b'{"x":1}')
    assert first.participant_identity == "carol"


def test_invalid_and_forbidden_packets_are_ignored(packets: Packets) -> None:
    silent = packets.stage.enter_with("silent", canPublishData=False)
    packets.open(silent)
    packets.send(silent, DataPacket(user=UserPacket(payload=b"x")))
    packets.send(packets.alice, b"\xff\xff\xff")
    assert packets.media.sent == []
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=b"x", topic="line\nbreak")))
    assert packets.carol.take("message") == []


def session_packets(message: AgentSessionMessage) -> list[DataPacket]:
    """Return the packets with which an AgentSession reports something to the room, or a client sends it a request."""
    header = DataStream.Header(stream_id="s", topic="lk.agent.session")
    chunk = DataStream.Chunk(stream_id="s", content=message.SerializeToString())
    return [
        DataPacket(sequence=1, stream_header=header),
        DataPacket(sequence=2, stream_chunk=chunk),
        DataPacket(sequence=3, stream_trailer=DataStream.Trailer(stream_id="s")),
    ]


def test_only_moderators_exchange_session_messages_with_agents(packets: Packets) -> None:
    stage = packets.stage
    room = stage.plane.sessions.rooms["room"]
    job = stage.plane.sessions.request_agent(room, "helper")
    agent = stage.enter_with(job.id, agent=True, job=1 << 50)
    packets.open(agent)
    message = ChatMessage(role=ASSISTANT, content=[ChatMessage.ChatContent(text="Hello!")])
    added = AgentSessionEvent.ConversationItemAdded(item=ChatContext.ChatItem(message=message))
    report = session_packets(AgentSessionMessage(event=AgentSessionEvent(conversation_item_added=added)))
    for packet in report:
        packets.send(agent, packet)
        packets.send(packets.alice, packet)
    assert packets.media.sent == []
    assert [(known.role, known.content) for known in job.chat] == [("assistant", "Hello!")]
    moderator = stage.enter_with("mia", "moderator")
    packets.open(moderator)
    for packet in report:
        packets.send(agent, packet)
    assert [to for to, *_ in packets.media.sent] == [{moderator.peer}] * 3
    packets.send(moderator, report[0])
    assert agent.peer in packets.media.sent[-1][0]


def test_packets_of_the_next_agent_continue_the_sequence(packets: Packets) -> None:
    stage = packets.stage
    job = stage.plane.sessions.request_agent(stage.plane.sessions.rooms["room"], "helper")
    for number in (1, 2):
        agent = stage.enter_with(job.id, agent=True, job=(1 << 50) + number)
        packets.open(agent)
        packets.send(agent, DataPacket(sequence=10 // number, chat_message={"message": "hi"}))
        agent.lose()
        stage.advance(0.5)
    first, second = (packet.sequence for *_, packet in packets.media.sent)
    assert first < second


@pytest.mark.parametrize(
    ("payload", "data"),
    [
        (b"hello", "hello"),
        (b'{"a":[1]}', {"a": [1]}),
        (b"{no json", "{no json"),
        (b"\xff\x00", {"base64": "/wA="}),
        (b'{"base64":"no base64"}', {"base64": "no base64"}),
    ],
)
def test_a_payload_survives_the_way_through_a_message(payload: bytes, data: object) -> None:
    assert data_of(payload) == data
    assert payload_of(data) == payload


def test_streams_of_a_participant_do_not_displace_the_report_of_an_agent(packets: Packets) -> None:
    stage = packets.stage
    job = stage.plane.sessions.request_agent(stage.plane.sessions.rooms["room"], "helper")
    agent = stage.enter_with(job.id, agent=True, job=1 << 50)
    header, chunk, _ = session_packets(AgentSessionMessage())
    packets.send(agent, header)
    for number in range(MAX_STREAMS + 1):
        other = DataStream.Header(stream_id=str(number), topic=TOPIC)
        packets.send(packets.alice, DataPacket(stream_header=other))
    packets.send(agent, chunk)
    assert packets.media.sent == []
