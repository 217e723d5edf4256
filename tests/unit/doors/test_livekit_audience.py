"""Data packets of LiveKit's clients in the audience of a large room."""

import pytest
from livekit.protocol.models import DataPacket, UserPacket

from harness.livekit.packets import Packets
from harness.simulation.plane import Client
from palaver.doors.livekit import audience_chat

HELLO = DataPacket(user=UserPacket(payload=b"hello"))


def add_viewer(packets: Packets, identity: str) -> Client:
    packets.room.decide({("option", "", "listedPeers"): 1}, "", by=None)
    viewer = packets.join(identity)
    packets.open(viewer)
    packets.stage.advance(1)
    return viewer


def test_room_announces_a_viewer_before_its_data_and_lists_only_the_latest_senders(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(audience_chat, "MAX_LISTED_SENDERS", 2)
    packets = Packets()
    packets.alice.take()
    for number, identity in enumerate(["hand", "first", "second", "third"]):
        viewer = add_viewer(packets, identity)
        packets.send(viewer, HELLO)
        assert packets.alice.take("peerJoined")[0]["identity"] == identity
        assert len(packets.payloads(packets.alice)) == number
        if identity == "hand":
            viewer.call("refreshToken", token=packets.stage.token(identity, canUpdateOwnMetadata=True))
            viewer.call("updatePeer", attributes={"hand": "up"})
        packets.stage.advance(1)
    assert len(packets.payloads(packets.alice)) == 4
    assert [event["identity"] for event in packets.alice.take("peerLeft")] == ["first"]
    listed = packets.taken_over().room.dispatcher.listed.values()
    assert [participant.identity for participant in listed if participant.is_listed_for_chat] == ["second", "third"]


def test_flood_of_a_livekit_viewer_is_cut_alike_for_all_clients_and_spares_another_viewers_stream() -> None:
    packets = Packets()
    loud, quiet = add_viewer(packets, "loud"), add_viewer(packets, "quiet")
    for _ in range(60):
        packets.send(loud, HELLO)
    packets.send(quiet, DataPacket(stream_header={"stream_id": "s", "total_length": 8000}))
    packets.send(quiet, DataPacket(stream_chunk={"stream_id": "s", "content": bytes(8000)}))
    packets.send(quiet, DataPacket(stream_trailer={"stream_id": "s"}))
    packets.stage.advance(1)
    payloads = packets.payloads(packets.alice)
    assert 20 <= payloads.count(b"hello") == len(packets.carol.take("message")) < 40
    assert payloads.count(b"") == 3


def test_chat_mode_applies_to_livekit_data_packets() -> None:
    packets = Packets()
    host = packets.stage.enter("host", role="owner")
    host.call("updateRoom", chat="moderators")
    packets.send(packets.alice, HELLO)
    assert (packets.media.sent, packets.carol.take("message"), len(host.take("message"))) == ([], [], 1)
    host.call("setRole", peer=packets.alice.peer, role="observer")
    host.call("updateRoom", chat="everybody")
    packets.send(packets.alice, HELLO)
    assert packets.payloads(packets.bob) == [b"hello"]
