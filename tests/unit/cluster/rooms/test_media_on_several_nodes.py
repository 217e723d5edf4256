"""Rooms whose participants use different media nodes, with simulated engines and pipes."""

from collections.abc import Callable

import msgspec
import pytest
from msgspec.structs import replace

from harness.histories.takeover import drain
from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, MediaCluster
from harness.simulation.plane import SDP
from harness.simulation.simulated_calls import SimulatedMeeting, SimulatedParticipant
from harness.simulation.simulated_media import SimulatedMediaNode
from palaver.admin.views import participant_view, room_view
from palaver.cluster.links.port import SILENCE_SECONDS
from palaver.cluster.rooms.media.hosted_media import OWNERLESS_SECONDS
from palaver.cluster.rooms.media.media_placement import LARGE_ROOM_PARTICIPANTS
from palaver.cluster.rooms.replica.continuation import merge_copy
from palaver.cluster.rooms.replica.snapshot import Snapshot, take_snapshot
from palaver.rooms.room import Room
from palaver.rooms.tracks import BACKUP_SUFFIX, SfuTransportId
from palaver.signaling.stream_router import UNREACHABLE_SECONDS

LOCATIONS = {"eu": ("eu", ""), "us": ("us", ""), "asia": ("asia", ""), "owner": ("hub", "1"), "successor": ("hub", "2")}


class ThreeRegions(MediaCluster):
    """One media node in each of three regions, and two nodes without engines that own the room."""

    without = ("owner", "successor")


class Meeting(SimulatedMeeting):
    """Alice and Bob in Europe, Carol in America and Dave in Asia."""

    def __init__(self, kind: type[MediaCluster] = ThreeRegions, link_timeout: float = SILENCE_SECONDS) -> None:
        settings = node_settings(cluster={"link_timeout_seconds": link_timeout})
        super().__init__(kind(*LOCATIONS, locations=LOCATIONS, settings=settings))
        self.cluster.enter_at("owner", "visitor")
        self.cluster.advance(0.1)

    def begin(self) -> Meeting:
        homes = {"alice": "eu", "bob": "eu", "carol": "us", "dave": "asia"}
        self.alice, self.bob, self.carol, self.dave = (self.join(*entry) for entry in homes.items())
        self.run(0.5)
        return self

    @property
    def room(self) -> Room:
        return self.cluster.nodes[self.cluster.owner()].plane.sessions.rooms["room"]

    def engine(self, node: str) -> SimulatedMediaNode:
        return self.cluster.nodes[node].engine

    def node_of(self, person: SimulatedParticipant) -> str:
        return self.room.media.node_name(self.room.participants[person.peer])

    def pipes(self) -> list[tuple[str, str]]:
        """Return the producer and the receiving node of each pipe."""
        ends = [(engine.node, end) for engine in self._engines() for end in engine.pipes.values()]
        received = sorted((end.producer, node) for node, end in ends if not end.is_sending)
        assert sorted(end.producer for _, end in ends if end.is_sending) == [producer for producer, _ in received]
        return received


@pytest.fixture
def meeting() -> Meeting:
    return Meeting().begin()


def test_participants_use_the_media_node_of_their_region_and_a_track_is_sent_once_per_node(meeting: Meeting) -> None:
    assert [meeting.node_of(person) for person in meeting.people.values()] == ["eu", "eu", "us", "asia"]
    assert meeting.video_pairs == meeting.all_pairs
    assert [node for producer, node in meeting.pipes() if producer == meeting.carol.camera] == ["asia", "eu"]
    assert len(meeting.pipes()) == 8


def test_the_admin_api_shows_the_media_nodes_of_a_room_and_of_each_participant(meeting: Meeting) -> None:
    nodes = [(node.name, node.participants, node.pipes) for node in room_view(meeting.room).media_nodes]
    assert nodes == [("eu", 2, 2), ("asia", 1, 3), ("us", 1, 3)]
    assert participant_view(meeting.room.participants[meeting.carol.peer]).media_node == "us"


def test_large_room_in_a_cluster_without_regions_serves_media_from_each_newcomers_own_node() -> None:
    meeting = SimulatedMeeting(MediaCluster("a", "b", "c"))
    for number in range(LARGE_ROOM_PARTICIPANTS):
        meeting.join(f"early{number}", "abc"[number % 3])
    meeting.run(0.5)
    assert meeting.media_nodes == {"a"}
    late = {node: meeting.join(f"late at {node}", node) for node in "abc"}
    meeting.run(0.5)
    assert all(person.is_connected("recv", node) for node, person in late.items())
    assert meeting.video_pairs == meeting.all_pairs


def test_inter_node_media_pipe_closes_with_the_last_consumer_at_the_receiving_node(meeting: Meeting) -> None:
    for person, is_open in ((meeting.alice, True), (meeting.bob, False)):
        consumers = meeting.room.participants[person.peer].consumers.values()
        (consumer,) = (consumer for consumer in consumers if consumer.producer == meeting.carol.camera)
        person.client.call("closeConsumer", id=consumer.id)
        meeting.run(0.1)
        assert ((meeting.carol.camera, "eu") in meeting.pipes()) == is_open
        assert (meeting.carol.camera in meeting.engine("eu").piped) == is_open


def test_media_nodes_keep_no_pipes_tracks_or_transports_after_all_participants_have_left(meeting: Meeting) -> None:
    for identity in [*meeting.people]:
        meeting.leave(identity)
    meeting.run(0.1)
    for engine in map(meeting.engine, ("eu", "us", "asia")):
        assert not (engine.pipes or engine.piped or engine.producers or engine.consumers or engine.connected)
    assert not meeting.room.media.nodes()
    assert not meeting.room.media.router.pipes


def test_paused_producer_reaches_no_subscriber_on_any_media_node_until_resumed(meeting: Meeting) -> None:
    meeting.carol.client.call("pauseProducer", id=meeting.carol.camera)
    meeting.run(0.1)
    assert meeting.video_pairs == {pair for pair in meeting.all_pairs if pair[1] != meeting.carol.peer}
    meeting.carol.client.call("resumeProducer", id=meeting.carol.camera)
    meeting.run(0.1)
    assert meeting.video_pairs == meeting.all_pairs


def test_backup_codec_has_inter_node_media_pipes_only_while_the_publisher_sends_it(meeting: Meeting) -> None:
    carol, backup = meeting.carol.client, "screen" + BACKUP_SUFFIX
    carol.call("createProducer", id="screen", transport="send", kind="video", source="screen", backupCodec="VP8")
    meeting.run(0.3)
    for mid, nodes in (("7", ["asia", "eu"]), (None, [])):
        carol.call("updateProducer", id="screen", backupMid=mid)
        meeting.run(0.1)
        assert [node for producer, node in meeting.pipes() if producer == backup] == nodes


@pytest.mark.parametrize(
    "lose",
    [Cluster.kill, lambda cluster, name: cluster.nodes[name].router.roster.set_status(weight=0, media_capacity=0)],
    ids=["killed", "drained"],
)
def test_a_lost_media_node_disturbs_only_its_own_participants(
    meeting: Meeting, lose: Callable[[Cluster, str], None]
) -> None:
    others = {pair for pair in meeting.all_pairs if meeting.carol.peer not in pair}
    lose(meeting.cluster, "us")
    for _ in range(10):
        assert meeting.video_pairs >= others
        meeting.run(0.1)
    assert meeting.video_pairs == meeting.all_pairs
    meeting.run(2 * OWNERLESS_SECONDS)
    assert [person.cuts for person in meeting.people.values()] == [0, 0, 1, 0]
    assert meeting.video_pairs == meeting.all_pairs
    assert len(meeting.pipes()) == 4


@pytest.mark.parametrize("lose_owner", [Cluster.kill, drain], ids=["killed", "drained"])
def test_new_room_owner_replaces_all_inter_node_media_pipes_without_interrupting_video(
    meeting: Meeting, lose_owner: Callable[[Cluster, str], None]
) -> None:
    before, old_ids = meeting.pipes(), {*meeting.engine("eu").pipes}
    lose_owner(meeting.cluster, meeting.cluster.owner())
    for _ in range(30):
        assert meeting.video_pairs == meeting.all_pairs
        meeting.run(0.1)
    meeting.run(2 * OWNERLESS_SECONDS)
    assert (meeting.pipes(), meeting.cuts) == (before, 0)
    assert old_ids.isdisjoint(meeting.engine("eu").pipes)


def test_participants_are_moved_off_a_media_node_that_a_firewall_separates_from_the_others() -> None:
    meeting = Meeting()
    meeting.cluster.firewalled = frozenset({"asia"})
    meeting.begin().run(6.0)
    assert meeting.video_pairs == meeting.all_pairs
    assert (meeting.alice.cuts, meeting.bob.cuts, meeting.dave.cuts) == (0, 0, 1)
    assert not meeting.engine("asia").connected
    erin = meeting.join("erin", "asia")
    meeting.run(0.5)
    assert meeting.video_pairs == meeting.all_pairs, "newcomers avoid the node at once"
    meeting.cluster.firewalled = frozenset()
    streams = meeting.cluster.nodes[meeting.cluster.owner()].plane.streams
    streams._unreachable = {pair: until - UNREACHABLE_SECONDS for pair, until in streams._unreachable.items()}
    frank = meeting.join("frank", "asia")
    assert (meeting.node_of(erin) != "asia", meeting.node_of(frank)) == (True, "asia")


def test_power_loss_of_a_media_node_moves_nobody_else_despite_a_long_link_timeout(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("harness.simulation.memory_links.SILENCE_SECONDS", 10.0)
    meeting = Meeting(link_timeout=10.0).begin()
    meeting.cluster.kill("eu", with_machine=True)
    meeting.run(15.0)
    assert (meeting.carol.cuts, meeting.dave.cuts) == (0, 0)
    assert meeting.video_pairs == meeting.all_pairs


def test_whip_encoder_that_two_owners_have_served_keeps_its_connection_in_the_merge(meeting: Meeting) -> None:
    meeting.room.participants[meeting.dave.peer].media_session = b"record"
    stale = msgspec.msgpack.decode(msgspec.msgpack.encode(take_snapshot(meeting.room)), type=Snapshot)
    encoder = [record for record in stale.participants if record.media_session]
    # The delay of the snapshot makes the same time of joining look later.
    merge_copy(meeting.cluster.nodes[meeting.cluster.owner()].plane, replace(stale, participants=encoder), 0.01)
    transports = meeting.room.participants[meeting.dave.peer].transports.values()
    assert {transport.state for transport in transports} == {"connected"}


def test_whip_encoder_keeps_its_connection_when_a_firewall_separates_the_media_nodes_of_its_room() -> None:
    meeting = Meeting()
    meeting.cluster.firewalled = frozenset({"asia"})
    alice, bob, encoder = meeting.join("alice", "eu"), meeting.join("bob", "eu"), meeting.join("encoder", "asia")
    meeting.room.participants[encoder.peer].media_session = b"record"
    meeting.run(6.0)
    assert meeting.video_pairs == meeting.all_pairs
    assert (alice.cuts, bob.cuts, encoder.cuts) == (1, 1, 0)


@pytest.mark.parametrize(("old", "nodes"), [("eu", {"eu"}), ("asia", {"eu", "us"})])
def test_media_node_without_pipes_shares_no_room_with_another_media_node(old: str, nodes: set[str]) -> None:
    meeting = Meeting(type("PartlyUpgraded", (ThreeRegions,), {"without_pipes": (old,)})).begin()
    assert meeting.media_nodes == nodes
    assert (meeting.video_pairs, meeting.cuts) == (meeting.all_pairs, 0)


def test_active_speakers_of_all_media_nodes_are_announced_together(meeting: Meeting) -> None:
    alice, carol = meeting.alice.peer, meeting.carol.peer

    def report(node: str, peers: list[str], levels: list[float]) -> list[list[str]]:
        meeting.engine(node)._events.speakers("room", peers, levels)
        meeting.cluster.advance(0.1)
        return [event["peers"] for event in meeting.bob.client.take("activeSpeakers")]

    assert report("eu", [alice], [0.2]) == [[alice]]
    assert report("us", [carol], [0.22]) == [[alice, carol]]
    assert report("us", [carol], [0.5])[-1] == [carol, alice]
    assert report("eu", [], []) == [[carol]]
    meeting.cluster.kill("us")
    assert report("asia", [], []) == [[]]


def test_data_channel_message_is_sent_once_to_each_media_node_with_recipients(meeting: Meeting) -> None:
    sent: list[tuple[str, list[str]]] = []
    for person in meeting.people.values():
        engine = meeting.engine(meeting.node_of(person))
        engine.send_data = lambda room, to, *_, node=engine.node: sent.append((node, [handle.peer for handle in to]))
        engine._events.data_channel(SfuTransportId(engine.node, "room", person.peer, "send"), "lossy", True)
    meeting.run(0.1)
    meeting.dave.client.call("sendMessage", topic="cursor", data="hello", lossy=True)
    meeting.run(0.1)
    assert sorted(sent) == [("eu", [meeting.alice.peer, meeting.bob.peer]), ("us", [meeting.carol.peer])]


def test_a_late_report_of_a_former_media_node_does_not_fail_the_new_transport(meeting: Meeting) -> None:
    meeting.engine("us").node = "eu"  # names need not be unique
    meeting.engine("us")._events.transport_state(SfuTransportId("eu", "room", meeting.alice.peer, "send"), "closed")
    meeting.run(0.2)
    assert meeting.cuts == 0


def test_joins_with_offers_at_two_regions_at_once_both_keep_their_node() -> None:
    meeting = Meeting()
    offer = {"transport": "send", "direction": "send", "sdp": SDP, "generation": 1}
    requests = {}
    for node in ("eu", "us"):
        meeting.engine(node).seconds = 0.2
        client = meeting.cluster.connect_at(node)
        requests[node] = client, client.request("join", room="room", token=meeting.cluster.token(node), offer=offer)
    meeting.run(0.5)
    for node, (client, request) in requests.items():
        assert client.result(request)["answer"]["sdp"].endswith(f"s={node}\r\n")
    assert [*meeting.room.media.nodes().values()] == [1, 1]


def test_data_channel_backpressure_reaches_the_media_node_of_the_sender(meeting: Meeting) -> None:
    throttled, sender = [], SfuTransportId("us", "room", meeting.carol.peer, "send")
    meeting.engine("us").throttle_data = lambda *arguments: throttled.append(arguments)
    meeting.engine("eu")._events.data_backpressure("room", sender, 4096)
    meeting.run(0.1)
    assert throttled == [("room", sender, 4096)]


def test_inter_node_media_pipes_that_the_media_engine_has_lost_are_reopened(meeting: Meeting) -> None:
    engine = meeting.engine("us")
    lost, engine.pipes = engine.pipes, {}
    for pipe in lost:
        engine._events.pipe_lost("room", pipe)
    meeting.run(0.1)
    assert meeting.video_pairs == meeting.all_pairs
    meeting.run(10.0)
    assert meeting.cuts == 0
