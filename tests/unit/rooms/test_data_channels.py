"""Data channels of clients with a protocol of their own, such as those of other products."""

from collections.abc import Sequence

import pytest

from harness.simulation.plane import Client, Stage
from harness.simulation.slow_media import QuietMedia
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.tracks import SfuTransportId

LABEL = "_reliable"
SENT = tuple[list[str], str, bytes, bool]


class DataMedia(QuietMedia):
    """Media node that records the data channel messages to clients."""

    def __init__(self) -> None:
        self.sent: list[SENT] = []
        self.senders: list[SfuTransportId | None] = []

    def send_data(
        self,
        room: str,
        to: Sequence[SfuTransportId],
        label: str,
        data: bytes,
        is_text: bool,
        sender: SfuTransportId | None = None,
    ) -> None:
        self.sent.append(([handle.peer for handle in to], label, data, is_text))
        self.senders.append(sender)


class Echo:
    """Handler that sends each message to everybody in the room."""

    def __init__(self) -> None:
        self.opened_by: list[str] = []
        self.without: list[str] = []

    def opened(self, room: Room, participant: Participant, label: str) -> None:
        self.opened_by.append(participant.identity)

    def received(self, room: Room, participant: Participant, label: str, data: bytes, is_text: bool) -> None:
        peers = room.participants
        self.without = room.media.send_data(label, peers, data, is_text=is_text, sender=participant.peer)


@pytest.fixture
def media() -> DataMedia:
    return DataMedia()


@pytest.fixture
def stage(media: DataMedia) -> Stage:
    stage = Stage(media={"media": media})
    stage.enter("first")
    return stage


@pytest.fixture
def echo(stage: Stage) -> Echo:
    handler = stage.plane.media_reports.data_handlers[LABEL] = Echo()
    return handler


def at(client: Client, transport: str = "t") -> SfuTransportId:
    return SfuTransportId("media", "room", client.peer, transport)


def open_channel(stage: Stage, client: Client, transport: str = "t", is_open: bool = True, label: str = LABEL) -> None:
    stage.plane.streams.assign_node(stage.plane.sessions.rooms["room"])
    stage.plane.media_reports.data_channel(at(client, transport), label, is_open)


def test_data_channel_message_reaches_the_handler_of_its_label_which_can_send_to_open_channels(
    stage: Stage, media: DataMedia, echo: Echo, alice: Client, bob: Client, carol: Client
) -> None:
    open_channel(stage, alice)
    open_channel(stage, bob)
    assert echo.opened_by == ["alice", "bob"]
    stage.plane.media_reports.data(at(alice), LABEL, b"\xff", False)
    stage.plane.media_reports.data(at(alice), "other", b"ignored", False)
    assert media.sent == [([alice.peer, bob.peer], LABEL, b"\xff", False)]
    assert media.senders == [at(alice)]
    assert carol.peer in echo.without


def test_data_channel_messages_are_ignored_if_the_sender_may_not_publish_data(
    stage: Stage, media: DataMedia, echo: Echo, alice: Client
) -> None:
    open_channel(stage, alice)
    for client in (stage.enter_with("silent", canPublishData=False), stage.enter("o", role="observer")):
        stage.plane.media_reports.data(at(client), LABEL, b"x", False)
    assert media.sent == []


def test_closed_data_channel_is_removed_from_the_room_and_receives_no_messages(
    stage: Stage, media: DataMedia, echo: Echo, alice: Client, bob: Client, carol: Client
) -> None:
    room = stage.plane.sessions.rooms["room"]
    for client in (alice, bob, carol):
        open_channel(stage, client)
    open_channel(stage, alice, is_open=False)
    open_channel(stage, bob, "t2")
    open_channel(stage, bob, "t", is_open=False)
    assert set(room.media.data_channels(LABEL)) == {bob.peer, carol.peer}, "Bob's newer channel is open"
    carol.call("leave")
    assert set(room.media.data_channels(LABEL)) == {bob.peer}
    stage.plane.media_reports.media_node_lost("media")
    assert not room.media.data_channels(LABEL)
    assert room.media.send_data(LABEL, [bob.peer], b"x") == [bob.peer]
    assert media.sent == []


def test_room_tracks_a_lossy_data_channel_without_a_handler_and_ignores_unknown_labels(
    stage: Stage, alice: Client
) -> None:
    open_channel(stage, alice, label="lossy")
    open_channel(stage, alice, label="unknown")
    room = stage.plane.sessions.rooms["room"]
    assert set(room.media.data_channels("lossy")) == {alice.peer}
    assert not room.media.data_channels("unknown")


def test_lossy_message_by_data_channel_is_not_repeated_among_held_events(
    stage: Stage, media: DataMedia, alice: Client, bob: Client
) -> None:
    open_channel(stage, alice, label="lossy")
    room = stage.plane.sessions.rooms["room"]
    session = room.participants[alice.peer].session
    session.cork(room.log.seq)
    for is_lossy in True, False:
        bob.call("sendMessage", topic="chat", data=is_lossy, lossy=is_lossy)
    session.uncork()
    assert [to for to, *_ in media.sent] == [[alice.peer]]
    assert [event["data"] for event in alice.take("message")] == [False]


def test_expired_token_blocks_data_channel_messages_in_both_directions_until_a_resume(
    stage: Stage, media: DataMedia, echo: Echo
) -> None:
    reports = stage.plane.media_reports
    alice, bob = stage.enter_with("alice", ttl_seconds=10), stage.enter("bob")
    stage.plane.verifier.reissue = lambda claims: None  # type: ignore[method-assign]  # as for a public key
    alice.call("createProducer", transport="t", kind="data", source="data")
    reports.transport_state(at(alice), "connected")
    for client in alice, bob:
        open_channel(stage, client)
    stage.advance(10 + stage.settings.auth.leeway_seconds)
    alice.lose()
    for _ in range(2):
        for client in alice, bob:
            reports.data(at(client), LABEL, client.peer.encode(), True)
        reports.data_channel(at(alice), LABEL, True)  # a new channel does not lift the block
    assert media.sent == [([bob.peer], LABEL, bob.peer.encode(), True)] * 2
    stage.connect(bearer=stage.token("alice")).resume(alice)
    reports.data(at(alice), LABEL, b"back", True)
    assert media.sent[-1] == ([alice.peer, bob.peer], LABEL, b"back", True)
