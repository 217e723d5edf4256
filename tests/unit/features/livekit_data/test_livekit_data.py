"""Data packets at the node that owns the room."""

import json
import tracemalloc
import zlib
from collections.abc import Callable
from contextlib import suppress
from itertools import product
from typing import Any

import pytest
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from livekit.protocol.agent_pb.agent_session import (
    AS_SPEAKING,
    ASSISTANT,
    USER,
    AgentSessionEvent,
    AgentSessionMessage,
    ChatContext,
    ChatMessage,
)
from livekit.protocol.models import DataPacket, DataStream, UserPacket

from harness.livekit.packets import Packets
from harness.simulation.plane import Client, Refusal
from palaver.doors.livekit.agent_sessions import (
    MAX_BUFFERED_BYTES,
    MAX_CHAT,
    MAX_STREAM_BYTES,
    MAX_STREAMS,
    TOPIC,
    list_chat,
)
from palaver.doors.livekit.data_packets import LOSSY, RELIABLE, data_of, payload_of
from palaver.doors.livekit.data_track_router import DATA_TRACK_LABEL, consumer_id, new_data_track_id
from palaver.doors.livekit.twirp import TwirpError
from palaver.features.agents import jobs
from palaver.features.agents.feature import Agents
from palaver.protocol.joins import JoinGrants


@pytest.fixture
def packets() -> Packets:
    return Packets()


def test_node_overwrites_a_forged_sender_in_a_livekit_data_packet(packets: Packets) -> None:
    forged = UserPacket(payload=b"hi", topic="chat", participant_identity="bob", participant_sid="PA_x")
    packets.send(packets.alice, DataPacket(participant_identity="bob", sequence=7, user=forged))
    ((to, label, packet),) = packets.media.sent
    assert (to, label, packet.sequence) == ({packets.bob.peer}, RELIABLE, 7)
    assert packet.participant_identity == packet.user.participant_identity == "alice"
    assert packet.participant_sid == packet.user.participant_sid == f"PA_{packets.alice.peer}"


def test_non_livekit_clients_get_livekit_user_packets_as_messages_and_no_other_packets(packets: Packets) -> None:
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=b'{"x":1}', topic="cursor")), LOSSY)
    packets.send(packets.alice, DataPacket(chat_message={"message": "old"}))
    (message,) = packets.carol.take("message")
    assert (message["from"], message["topic"], message["data"]) == (packets.alice.peer, "cursor", {"x": 1})
    assert len(packets.media.sent) == 2, "Bob got each packet once"


def test_data_on_a_channel_with_a_custom_label_reaches_the_others_as_a_user_packet(packets: Packets) -> None:
    silent = packets.stage.enter_with("silent", canPublishData=False)
    packets.send(silent, b"forbidden", "telemetry")
    packets.send(packets.alice, b"42", "telemetry")
    ((to, label, packet),) = packets.media.sent
    assert (to, label) == ({packets.bob.peer}, RELIABLE)
    assert (packet.participant_identity, packet.user.payload) == ("alice", b"42")
    assert [message["data"] for message in packets.carol.take("message")] == ["42"]


@pytest.mark.parametrize(
    "call",
    [
        {"rpc_request": {"id": "1"}},
        {"stream_header": {"topic": "lk.rpc_request", "attributes": {"lk.rpc_request_id": "1"}}},
    ],
    ids=["packet", "stream"],
)
def test_rpc_of_a_hidden_livekit_client_gets_an_error_and_calls_nobody(packets: Packets, call: dict[str, Any]) -> None:
    sender = packets.stage.enter_with("sam", hidden=True)
    packets.open(sender)
    packets.send(sender, DataPacket(destination_identities=["bob"], **call))
    assert [to for to, *_ in packets.media.sent] == [{sender.peer}] * 2
    response = packets.media.sent[-1][2].rpc_response
    assert (response.request_id, "hidden" in response.error.message) == ("1", True)


def test_addressed_livekit_data_packet_reaches_only_its_recipients(packets: Packets) -> None:
    user = UserPacket(payload=b"psst")
    packets.send(packets.alice, DataPacket(destination_identities=["carol", "nobody"], user=user))
    assert packets.media.sent == []
    assert [message["data"] for message in packets.carol.take("message")] == ["psst"]
    packets.send(packets.alice, DataPacket(destination_identities=["bob"], user=user))
    assert packets.carol.take("message") == []
    assert [to for to, *_ in packets.media.sent] == [{packets.bob.peer}]


def test_livekit_data_packet_reaches_a_recipient_who_is_named_twice_only_once(packets: Packets) -> None:
    packets.send(packets.alice, DataPacket(destination_identities=["bob"] * 3, user=UserPacket(payload=b"hi")))
    assert packets.media.copies == 1


def test_send_message_of_a_non_livekit_client_reaches_livekit_clients_as_a_data_packet(packets: Packets) -> None:
    packets.carol.call("sendMessage", topic="chat", data="hi")
    packets.carol.call("sendMessage", topic="chat", data={"x": 1}, to=[packets.bob.peer], lossy=True)
    (everybody, reliable, first), (bob, lossy, second) = packets.media.sent
    assert (everybody, reliable) == ({packets.alice.peer, packets.bob.peer}, RELIABLE)
    assert (bob, lossy) == ({packets.bob.peer}, LOSSY)
    assert (first.user.payload, second.user.payload) == (b"hi", b'{"x":1}')
    assert first.participant_identity == "carol"


def test_invalid_and_forbidden_livekit_data_packets_are_ignored(packets: Packets) -> None:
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


def test_only_moderators_exchange_livekit_agent_session_messages_with_agents(packets: Packets) -> None:
    stage = packets.stage
    room = stage.plane.sessions.rooms["room"]
    job = stage.plane.sessions.features.get(Agents).request(room, "helper")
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
        packet.sequence += len(report)
        packets.send(agent, packet)
    assert [to for to, *_ in packets.media.sent] == [{moderator.peer}] * 3
    packets.send(moderator, report[0])
    assert agent.peer in packets.media.sent[-1][0]


def test_livekit_packets_of_a_replacement_agent_continue_its_predecessors_sequence_numbers(packets: Packets) -> None:
    stage = packets.stage
    job = stage.plane.sessions.features.get(Agents).request(stage.plane.sessions.rooms["room"], "helper")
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
def test_livekit_packet_payload_round_trips_through_the_data_of_a_room_message(payload: bytes, data: object) -> None:
    assert data_of(payload) == data
    assert payload_of(data) == payload


def enter_agent(packets: Packets) -> tuple[Client, jobs.Job]:
    stage = packets.stage
    job = stage.plane.sessions.features.get(Agents).request(stage.plane.sessions.rooms["room"], "helper")
    agent = stage.enter_with(job.id, agent=True, job=1 << 50)
    packets.open(agent)
    return agent, job


def transcribe(packets: Packets, agent: Client, *words: str, speaker: str = "") -> None:
    """Send the start of a transcript, as an agent does while it or the caller speaks."""
    header = DataStream.Header(stream_id=f"t{speaker}", topic="lk.transcription", text_header={})
    packets.send(agent, DataPacket(participant_identity=speaker, stream_header=header))
    for word in words:
        packets.send(
            agent, DataPacket(stream_chunk=DataStream.Chunk(stream_id=header.stream_id, content=word.encode()))
        )


def report_event(packets: Packets, agent: Client, **event: object) -> None:
    for packet in session_packets(AgentSessionMessage(event=AgentSessionEvent(**event))):
        packet.sequence = 0
        packets.send(agent, packet)


def report_turn(packets: Packets, agent: Client, role: int, text: str) -> None:
    message = {"role": role, "content": [{"text": text}]}
    report_event(packets, agent, conversation_item_added={"item": {"message": message}})


def test_agent_chat_history_keeps_the_unfinished_utterance_of_a_disconnected_agent(packets: Packets) -> None:
    agent, job = enter_agent(packets)
    transcribe(packets, agent, "Your ", '{"text": "code "}\n', "is ")
    transcribe(packets, agent, "Yes?", speaker="alice")
    assert list_chat(job) == [jobs.ChatMessage("assistant", "Your code is")]
    agent.lose()
    packets.stage.advance(30)
    successor = packets.stage.enter_with(job.id, agent=True, job=(1 << 50) + 1)
    packets.open(successor)
    report_turn(packets, successor, USER, "Go on.")
    transcribe(packets, successor, "42")
    assert [message.content for message in list_chat(job)] == ["Your code is", "Go on.", "42"]


def test_agent_chat_history_has_a_finished_utterance_only_as_the_agent_reported_it(packets: Packets) -> None:
    agent, job = enter_agent(packets)
    transcribe(packets, agent, "Good ")
    report_turn(packets, agent, ASSISTANT, "Good morning!")
    transcribe(packets, agent, "One moment.")  # as with `add_to_chat_ctx=False`
    report_event(packets, agent, agent_state_changed={"old_state": AS_SPEAKING})
    assert list_chat(job) == [jobs.ChatMessage("assistant", "Good morning!")]


def test_unfinished_utterance_counts_towards_the_size_limit_of_the_agent_chat_history(packets: Packets) -> None:
    agent, job = enter_agent(packets)
    report_turn(packets, agent, USER, "Tell me a story.")
    transcribe(packets, agent, *["x" * 10_000] * 3)
    assert list_chat(job) == [jobs.ChatMessage("assistant", "x" * MAX_CHAT)]


@pytest.mark.parametrize("depth", [30, 31, 980, 8000])
def test_livekit_payload_with_json_nested_too_deeply_reaches_other_clients_as_text(
    packets: Packets, depth: int
) -> None:
    text = "[" * depth + "]" * depth
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=text.encode())))
    (message,) = packets.carol.take("message")
    assert message["data"] == (json.loads(text) if depth <= 30 else text)
    assert packets.media.sent[0][2].user.payload == text.encode()


@pytest.mark.parametrize(
    "payload",
    [
        b"[" + b"9" * 30 + b"]",
        b"[" + b"9" * 5000 + b"]",
        b"[1e999]",
        rb'["\ud800"]',
        b"[" + b"1e9," * 3000 + b"1]",
        bytes(3000),
    ],
    ids=["large integer", "huge integer", "infinity", "lone surrogate", "longer when encoded again", "zeros"],
)
def test_livekit_payload_that_json_cannot_represent_reaches_other_clients_without_loss(
    packets: Packets, payload: bytes
) -> None:
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=payload)))
    (message,) = packets.carol.take("message")
    assert payload_of(message["data"]) == payload


def test_livekit_data_packet_can_name_its_recipients_by_participant_sid(packets: Packets) -> None:
    user = UserPacket(payload=b"psst", destination_sids=[f"PA_{packets.bob.peer}"])
    packets.send(packets.alice, DataPacket(user=user))
    assert packets.carol.take("message") == []
    packets.send(packets.alice, DataPacket(user=user, destination_identities=["carol"]))
    assert len(packets.carol.take("message")) == 1
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=b"psst", destination_sids=["PA_gone"])))
    assert packets.carol.take("message") == []
    assert [to for to, *_ in packets.media.sent] == [{packets.bob.peer}] * 2


SENDERS: dict[str, tuple[dict[str, Any], str | None, str | None]] = {
    "user": ({"user": {"payload": b"x"}}, "sender", "sender"),
    "sip_dtmf": ({"sip_dtmf": {"digit": "1"}}, "sender", "sender"),
    "rpc_request": ({"rpc_request": {"id": "1"}}, "sender", "sender"),
    "rpc_ack": ({"rpc_ack": {"request_id": "1"}}, "sender", "sender"),
    "rpc_response": ({"rpc_response": {"request_id": "1"}}, "sender", "sender"),
    "encrypted_packet": ({"encrypted_packet": {"iv": b"1"}}, "sender", "sender"),
    "stream_chunk": ({"stream_chunk": {"stream_id": "1"}}, "sender", "sender"),
    "stream_trailer": ({"stream_trailer": {"stream_id": "1"}}, "sender", "sender"),
    "stream_header": ({"stream_header": {"byte_header": {"name": "a"}}}, "sender", "sender"),
    "text stream": ({"stream_header": {"text_header": {"version": 1}}}, "sender", "carol"),
    "chat_message": ({"chat_message": {"message": "hi"}}, "sender", "carol"),
    "transcription": ({"transcription": {"transcribed_participant_identity": "carol"}}, None, "sender"),
    "speaker": ({"speaker": {"speakers": [{"sid": "PA_x"}]}}, None, None),
    "metrics": ({"metrics": {"str_data": ["carol"]}}, None, None),
}
"""Packets that claim to be Carol's, with the identity that arrives if a person and if an agent sends them. None: dropped."""


def test_sender_identity_tests_cover_every_kind_of_livekit_data_packet() -> None:
    assert {field.name for field in DataPacket.DESCRIPTOR.oneofs_by_name["value"].fields} <= SENDERS.keys()


@pytest.mark.parametrize("kind", SENDERS)
def test_only_an_agent_can_send_livekit_text_packets_in_the_name_of_another_participant(
    packets: Packets, kind: str
) -> None:
    fields, of_person, of_agent = SENDERS[kind]
    agent, job = enter_agent(packets)
    for client, identity, expected in ((packets.alice, "alice", of_person), (agent, job.id, of_agent)):
        packets.media.sent.clear()
        packets.send(client, DataPacket(participant_identity="carol", participant_sid="PA_x", **fields))
        senders = [(packet.participant_identity, packet.participant_sid) for *_, packet in packets.media.sent]
        assert senders == ([] if expected is None else [(expected.replace("sender", identity), f"PA_{client.peer}")])
        for *_, packet in packets.media.sent:
            assert (packet.chat_message.generated or packet.stream_header.text_header.generated) == (
                expected == "carol"
            )


def test_kind_attribute_does_not_let_a_participant_send_livekit_transcriptions_as_an_agent(packets: Packets) -> None:
    packets.stage.plane.sessions.rooms["room"].participants[packets.alice.peer].attributes = {"lk.kind": "agent"}
    packets.send(packets.alice, DataPacket(**SENDERS["transcription"][0]))
    assert packets.media.sent == []


def test_forged_sender_field_with_another_protobuf_wire_type_is_removed_from_a_livekit_packet(packets: Packets) -> None:
    forged = bytes([DataPacket.PARTICIPANT_IDENTITY_FIELD_NUMBER << 3 | 5]) + b"\x03bob"  # fixed32 in place of a string
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=b"x")).SerializeToString() + forged)
    assert b"bob" not in packets.media.sent[0][2].SerializeToString()


@pytest.mark.parametrize("change", ["none", "canPublishData", "observer", "demoted", "withdrawn", "muted", "banned"])
def test_livekit_data_packet_is_forwarded_only_if_its_sender_may_call_send_message(
    packets: Packets, change: str
) -> None:
    stage = packets.stage
    grants = {"canPublishData": change != "canPublishData"}
    sender = stage.enter_with("sam", "observer" if change == "observer" else "participant", **grants)
    packets.open(sender)
    owner, room = stage.enter("olga", role="owner"), stage.plane.sessions.rooms["room"]
    match change:
        case "demoted":
            owner.call("setRole", peer=sender.peer, role="observer")
        case "withdrawn":
            stage.plane.administration.set_grants(
                room, room.participants[sender.peer], JoinGrants(can_publish_data=False)
            )
        case "muted":
            owner.call("mute", target={"peer": sender.peer})
        case "banned":
            owner.call("kickUser", peer=sender.peer, ban={"scope": "room"})
    for label in (RELIABLE, LOSSY):
        packets.send(sender, DataPacket(user=UserPacket(payload=b"x")), label)
    forwarded = len(packets.media.sent), len(packets.carol.take("message"))
    with suppress(Refusal):
        if sender.is_open:
            sender.call("sendMessage", topic="chat", data="x")
    assert forwarded == ((2, 2) if packets.carol.take("message") else (0, 0))


@pytest.mark.parametrize("is_in_audience", [False, True])
def test_data_of_a_hidden_livekit_client_reaches_only_livekit_clients_and_names_no_sender(
    packets: Packets, is_in_audience: bool
) -> None:
    if is_in_audience:
        packets.stage.enter("olga", role="owner").call("updateRoom", listedPeers=4)
    sender = packets.stage.enter_with("sam", "participant", hidden=True)
    packets.open(sender)
    packets.stage.advance(1)
    packets.carol.take("peerJoined")
    packets.send(sender, DataPacket(participant_identity="bob", user=UserPacket(payload=b"x", participant_sid="PA_b")))
    packets.stage.advance(1)
    ((recipients, _, packet),) = packets.media.sent
    assert recipients == {packets.alice.peer, packets.bob.peer}
    assert (packet.participant_identity, packet.user) == ("", UserPacket(payload=b"x"))
    assert packets.carol.take("message") == packets.carol.take("peerJoined") == []
    assert packets.room.participants[sender.peer].is_unlisted == is_in_audience


@pytest.mark.parametrize(("role", "may_publish"), [("observer", True), ("participant", False)])
def test_hidden_livekit_client_needs_the_right_to_publish_data(packets: Packets, role: Any, may_publish: bool) -> None:
    sender = packets.stage.enter_with("sam", role, hidden=True, canPublishData=may_publish)
    packets.open(sender)
    packets.send(sender, DataPacket(user=UserPacket(payload=b"x")))
    assert packets.media.sent == []


@pytest.mark.parametrize(("count", "copies"), [(1000, 1), (1001, 0)])
def test_livekit_data_packet_has_the_same_recipient_limit_as_send_message(
    packets: Packets, count: int, copies: int
) -> None:
    packets.send(packets.alice, DataPacket(destination_identities=["bob"] * count, chat_message={"message": "hi"}))
    assert packets.media.copies == copies


def peak_bytes(action: Callable[[], None]) -> int:
    """Return the maximum of the memory that an action has allocated at any time."""
    tracemalloc.start()
    try:
        action()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


def test_livekit_agent_session_streams_from_a_non_agent_are_neither_decompressed_nor_stored(packets: Packets) -> None:
    packed = zlib.compress(bytes(MAX_STREAM_BYTES), wbits=-zlib.MAX_WBITS)
    headers = [DataStream.Header(topic=TOPIC, inline_content=packed, compression=DataStream.DEFLATE_RAW)]
    headers += [DataStream.Header(topic=TOPIC, stream_id=f"{number:030000}") for number in range(16)]

    def send() -> None:
        for header in headers:
            packets.send(packets.alice, DataPacket(stream_header=header))

    assert peak_bytes(send) < MAX_STREAM_BYTES


def test_unfinished_livekit_data_streams_of_all_agents_share_one_memory_limit(packets: Packets) -> None:
    agents = [enter_agent(packets)[0] for _ in range(4)]

    def send() -> None:
        for agent, stream in product(agents, map(str, range(16))):
            packets.send(agent, DataPacket(stream_header={"topic": TOPIC, "stream_id": stream}))
            for _ in range(4):
                packets.send(agent, DataPacket(stream_chunk={"stream_id": stream, "content": bytes(60_000)}))

    assert peak_bytes(send) < MAX_BUFFERED_BYTES * 1.25
    assert packets.media.sent == []


def test_livekit_data_streams_of_many_participants_do_not_evict_an_agents_session_stream(packets: Packets) -> None:
    agent, _ = enter_agent(packets)
    header, chunk, _ = session_packets(AgentSessionMessage())
    packets.send(agent, header)
    for number in range(MAX_STREAMS // 16 + 1):
        client = packets.stage.enter(f"caller{number}")
        for stream in map(str, range(20)):
            packets.send(client, DataPacket(stream_header={"topic": TOPIC, "stream_id": stream}))
    packets.send(agent, chunk)
    assert packets.media.sent == []


def test_long_message_evicts_many_short_ones_from_the_agent_chat_history(packets: Packets) -> None:
    agent, job = enter_agent(packets)
    job.chat = [jobs.ChatMessage("user", "a")] * MAX_CHAT
    message = ChatMessage(role=ASSISTANT, content=[ChatMessage.ChatContent(text="b" * (MAX_CHAT - 1))])
    added = AgentSessionEvent.ConversationItemAdded(item=ChatContext.ChatItem(message=message))
    for packet in session_packets(AgentSessionMessage(event=AgentSessionEvent(conversation_item_added=added))):
        packets.send(agent, packet)
    assert [len(stored.content) for stored in job.chat] == [1, MAX_CHAT - 1]


@pytest.mark.parametrize(
    ("payload", "data"),
    [
        (b'{"price": 1.10}', {"price": 1.1}),
        (b'{"base64":"aGk="}', {"base64": "aGk="}),
        (b"[" + b"9" * 30 + b"]", "[" + "9" * 30 + "]"),
        (b"[" * 1000 + b"]" * 1000, "[" * 1000 + "]" * 1000),
        (bytes(3000), {"base64": "A" * 4000}),
        (b"\xff" * 15_000, {"base64": "/" * 20_000}),
        (b"a" * 16_384, "a" * 16_384),
        (b"", ""),
    ],
    ids=["number", "like base64", "large integer", "deep", "zeros", "binary", "16 KiB", "empty"],
)
async def test_livekit_send_data_api_delivers_the_payload_unchanged(
    packets: Packets, payload: bytes, data: object
) -> None:
    await packets.send_as_server(data=payload)
    ((to, label, packet),) = packets.media.sent
    assert (to, label, packet.user.payload) == ({packets.alice.peer, packets.bob.peer}, RELIABLE, payload)
    assert not packet.user.HasField("topic")
    (message,) = packets.carol.take("message")
    assert (message["from"], message["topic"], message["data"]) == ("operator", "data", data)


async def test_livekit_send_data_api_reaches_only_the_named_recipients(packets: Packets) -> None:
    await packets.send_as_server(
        data=b"x", topic="t", kind=DataPacket.LOSSY, destination_sids=[f"PA_{packets.bob.peer}"]
    )
    await packets.send_as_server(data=b"x", destination_identities=["nobody"])
    with pytest.raises(TwirpError, match="at most 16384 bytes"):
        await packets.send_as_server(data=bytes(16_385))
    assert [(to, label, packet.user.topic) for to, label, packet in packets.media.sent] == [
        ({packets.bob.peer}, LOSSY, "t")
    ]
    assert packets.carol.take("message") == []


async def test_livekit_data_packet_with_a_repeated_nonce_is_dropped(packets: Packets) -> None:
    for nonce in (b"1", b"1", b"2"):
        await packets.send_as_server(data=b"server", nonce=nonce)
        packets.send(packets.alice, DataPacket(user={"payload": b"alice", "nonce": nonce}))
    assert packets.payloads(packets.bob) == [b"server", b"alice"] * 2


def filled(descriptor: Descriptor) -> dict[str, Any]:
    """Return a value for each field of a message. Of the alternatives in a `oneof`, the last one remains."""
    scalars = {FieldDescriptor.TYPE_STRING: "bob", FieldDescriptor.TYPE_BYTES: b"\xff", FieldDescriptor.TYPE_BOOL: True}
    fields: dict[str, Any] = {}
    for field in descriptor.fields:
        value = filled(field.message_type) if field.message_type else scalars.get(field.type, 1)
        is_map = field.message_type and field.message_type.GetOptions().map_entry
        fields[field.name] = {"key": "value"} if is_map else [value] if field.is_repeated else value
    return fields


@pytest.mark.parametrize("kind", [kind for kind, (*_, of_agent) in SENDERS.items() if of_agent and " " not in kind])
def test_forwarded_livekit_data_packet_keeps_all_fields_except_the_sender(packets: Packets, kind: str) -> None:
    agent, job = enter_agent(packets)
    content = filled(DataPacket.DESCRIPTOR.fields_by_name[kind].message_type)
    packet = DataPacket(destination_identities=["bob", "carol"], **{kind: content})
    packets.send(agent, packet)
    for named in (packet, packet.user) if kind == "user" else (packet,):
        named.participant_identity, named.participant_sid = job.id, f"PA_{agent.peer}"
    assert packets.media.sent == [({packets.bob.peer}, RELIABLE, packet)]
    assert len(packets.carol.take("message")) == (kind == "user"), "encrypted and other packets are not converted"


def test_packet_router_covers_every_envelope_field_of_a_livekit_data_packet() -> None:
    fields = {field.name for field in DataPacket.DESCRIPTOR.fields if field.containing_oneof is None}
    assert fields == {
        "kind",
        "participant_identity",
        "participant_sid",
        "destination_identities",
        "sequence",
        "metadata",
    }


def test_metadata_of_a_livekit_data_packet_is_not_forwarded(packets: Packets) -> None:
    packets.send(packets.alice, DataPacket(user=UserPacket(payload=b"x"), metadata={"key": b"value"}))
    ((_, _, packet),) = packets.media.sent
    assert (packet.user.payload, dict(packet.metadata)) == (b"x", {})


def test_livekit_data_track_frames_get_each_subscribers_track_handle_also_after_a_takeover(packets: Packets) -> None:
    alice, bob, nora, id = packets.alice, packets.bob, packets.join("nora"), new_data_track_id(7)
    alice.call("createProducer", id=id, transport="t", kind="data", source="data")
    for client, handle in ((bob, 1), (nora, 258)):
        client.call("createConsumer", id=consumer_id(handle), producer=id, transport="t", paused=False)
    for node in (packets, packets.taken_over()):
        for client in (alice, bob, nora):
            node.open(client)
        for sender, frame in (
            (alice, b"ab\0\7frame..."),
            (alice, b"ab\0\6unknown."),
            (bob, b"ab\0\7foreign."),
            (alice, b"ab\0\7"),
        ):
            node.send(sender, frame, DATA_TRACK_LABEL)
        assert node.media.frames == [({bob.peer}, b"ab\0\1frame..."), ({nora.peer}, b"ab\1\2frame...")]
