"""Reliable data packets reach each LiveKit client once and in order, or the client is asked to join again."""

import pytest
from livekit.protocol.models import DataPacket, UserPacket

from harness.livekit.packets import Packets
from harness.simulation.plane import Client
from palaver.doors.livekit import reliable_data
from palaver.doors.livekit.data_packets import LOSSY
from palaver.doors.livekit.reliable_data import HISTORY_SECONDS, MAX_BACKLOG_BYTES, MAX_BACKLOG_SECONDS, RELIABLE
from palaver.rooms.tracks import SfuTransportId

LARGE = 60_000


@pytest.fixture
def packets() -> Packets:
    return Packets()


def say(packets: Packets, sender: Client, *sequences: int, label: str = RELIABLE) -> None:
    for sequence in sequences:
        packets.send(sender, DataPacket(sequence=sequence, user=UserPacket(payload=b"%d" % sequence)), label)


def upload(packets: Packets, size: int, to: str) -> None:
    for _ in range(size // LARGE + 1):
        packets.send(packets.alice, DataPacket(destination_identities=[to], stream_chunk={"content": bytes(LARGE)}))


def must_rejoin(client: Client) -> bool:
    return [event["state"] for event in client.take("transportState")] == ["failed"]


async def test_new_livekit_client_gets_buffered_reliable_data_when_its_data_channel_opens(packets: Packets) -> None:
    say(packets, packets.alice, 1)
    nora = packets.join("nora")
    say(packets, packets.alice, 2)
    say(packets, packets.alice, 9, label=LOSSY)
    packets.carol.call("sendMessage", topic="chat", data="message")
    await packets.send_as_server(data=b"server")
    packets.send(packets.bob, DataPacket(destination_identities=["alice"], user={"payload": b"private"}))
    packets.stage.advance(5)
    assert packets.payloads(nora) == []
    packets.open(nora)
    say(packets, packets.alice, 3)
    packets.stage.advance(5)
    assert packets.payloads(nora) == [b"2", b"message", b"server", b"3"]
    assert [message["data"] for message in nora.take("message")] == ["message"], "no packet was converted for Nora"


def test_new_livekit_client_in_the_unlisted_audience_gets_buffered_broadcast_data(packets: Packets) -> None:
    packets.room.decide({("option", "", "listedPeers"): 3}, "", by=None)
    nora = packets.join("nora")
    assert packets.room.participants[nora.peer].is_unlisted
    say(packets, packets.alice, 1)
    packets.open(nora)
    assert packets.payloads(nora) == [b"1"]


@pytest.mark.parametrize("limit", ["size", "time"])
def test_livekit_client_must_rejoin_if_its_reliable_data_backlog_exceeds_a_limit(packets: Packets, limit: str) -> None:
    nora = packets.join("nora")
    upload(packets, MAX_BACKLOG_BYTES if limit == "size" else 0, to="nora")
    packets.stage.advance(MAX_BACKLOG_SECONDS + 1 if limit == "time" else 0)
    say(packets, packets.alice, 1)
    assert not must_rejoin(nora), "a client that never opens a channel stays"
    packets.open(nora)
    assert must_rejoin(nora)
    assert packets.payloads(nora) == []


def test_largest_livekit_data_backlog_is_dropped_first_at_the_nodes_memory_limit(
    packets: Packets, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reliable_data, "MAX_NODE_BACKLOG_BYTES", 10 * LARGE)
    small, large = packets.join("small"), packets.join("large")
    upload(packets, 7 * LARGE, to="large")
    upload(packets, 2 * LARGE, to="small")
    packets.open(small)
    packets.open(large)
    assert (must_rejoin(small), must_rejoin(large), len(packets.payloads(small))) == (False, True, 3)


def test_data_backlog_of_a_departed_livekit_client_no_longer_counts_towards_the_node_limit(
    packets: Packets, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reliable_data, "MAX_NODE_BACKLOG_BYTES", 10 * LARGE)
    gone = packets.join("gone")
    upload(packets, 2 * LARGE, to="gone")
    gone.call("leave")
    packets.stage.advance(1)
    nora = packets.join("nora")
    upload(packets, 8 * LARGE, to="nora")
    packets.open(nora)
    assert len(packets.payloads(nora)) == 9


def test_livekit_clients_get_a_new_participants_first_message_only_after_its_join_is_announced(
    packets: Packets,
) -> None:
    packets.stage.enter("otto").call("sendMessage", topic="chat", data="first")
    say(packets, packets.alice, 1)
    assert packets.payloads(packets.bob) == []
    packets.stage.advance(1)
    assert packets.payloads(packets.bob) == [b"first", b"1"]


def test_data_of_a_new_participant_is_held_for_a_disconnected_livekit_client_until_it_resumes(packets: Packets) -> None:
    packets.bob.lose()
    say(packets, packets.alice, 1)
    nora = packets.join("nora")
    packets.open(nora)
    say(packets, nora, 7)
    packets.stage.advance(1)
    assert packets.payloads(packets.bob) == [b"1"]
    packets.stage.connect(packets.stage.token("bob")).resume(packets.bob)
    packets.stage.advance(1)
    assert packets.payloads(packets.bob) == [b"1", b"7"]


def test_reliable_packets_that_a_livekit_client_resends_after_a_resume_are_deduplicated(packets: Packets) -> None:
    say(packets, packets.alice, 1, 2, 3)
    packets.alice.lose()
    assert packets.stage.connect(packets.stage.token("alice")).resume(packets.alice)["you"]["lastPacket"] == 3
    say(packets, packets.alice, 2, 3, 4, 0, 0)
    assert packets.payloads(packets.bob) == [b"1", b"2", b"3", b"4", b"0", b"0"]
    assert len(packets.carol.take("message")) == 6


def test_livekit_reliable_data_replay_has_only_recent_packets_addressed_to_the_client(packets: Packets) -> None:
    say(packets, packets.alice, 1)
    packets.stage.advance(HISTORY_SECONDS + 2)
    say(packets, packets.alice, 2, 3)
    packets.send(packets.alice, DataPacket(sequence=4, destination_identities=["carol"], user={"payload": b"private"}))
    nora = packets.join("nora")
    packets.open(nora)
    packets.media.sent.clear()
    for client, last in ((packets.bob, 0), (packets.bob, 2), (nora, 0)):
        packets.router.delivery.replay(packets.room, client.peer, {packets.alice.peer: last})
    assert (packets.payloads(packets.bob), packets.payloads(nora)) == ([b"2", b"3", b"3"], [])


def test_replayed_livekit_packets_precede_those_buffered_for_a_reopened_data_channel(packets: Packets) -> None:
    say(packets, packets.alice, 1, 2)
    packets.room.media.lose_data_channels(packets.bob.peer)
    say(packets, packets.alice, 3)
    packets.media.sent.clear()
    packets.router.delivery.replay(packets.room, packets.bob.peer, {packets.alice.peer: 1})
    packets.open(packets.bob)
    assert packets.payloads(packets.bob) == [b"2", b"3"]


def test_sequence_number_of_a_livekit_packet_is_queued_for_replication_within_half_a_second(packets: Packets) -> None:
    packets.room.track_changes([])
    packets.send(packets.alice, DataPacket(sequence=1, chat_message={"message": "hi"}))
    packets.stage.advance(0.5)
    assert packets.room.dirty_records is not None
    assert packets.alice.peer in packets.room.dirty_records.participants


def test_new_room_owner_deduplicates_livekit_packets_and_buffers_them_until_channels_are_open(packets: Packets) -> None:
    say(packets, packets.alice, 1, 2)
    successor = packets.taken_over()
    say(successor, packets.alice, 2, 3)
    successor.open(packets.bob)
    assert successor.payloads(packets.bob) == [b"3"]


def test_livekit_client_must_rejoin_if_its_data_backlog_was_lost_with_the_rooms_owner_node(packets: Packets) -> None:
    nora = packets.join("nora")
    say(packets, packets.alice, 1)
    successor = packets.taken_over()
    successor.open(nora)
    resumed = successor.stage.connect(successor.stage.token("nora"))
    resumed.resume(nora)
    assert "failed" in [event["state"] for event in resumed.take("transportState")]


def test_client_with_two_connections_receives_on_its_first_channel_and_is_throttled_where_it_sends(
    packets: Packets,
) -> None:
    reports, second = packets.stage.plane.media_reports, SfuTransportId("media", "room", packets.alice.peer, "second")
    reports.data_channel(second, RELIABLE, True)
    reports.data(second, RELIABLE, DataPacket(user={"payload": b"hello"}).SerializeToString(), False)
    assert packets.media.last_route[1] == second
    say(packets, packets.bob, 1)
    assert [handle.transport for handle in packets.media.last_route[0]] == ["t"]
