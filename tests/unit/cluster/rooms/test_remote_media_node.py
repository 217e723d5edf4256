"""Rooms whose media node is not their owner: media after the loss of either node."""

from collections.abc import Callable
from functools import partial
from itertools import count, islice

import pytest

from harness.histories.takeover import drain
from harness.inputs.offers import media, offer
from harness.simulation.nodes import Cluster, ClusterClient, MediaCluster, WaitingClient
from harness.simulation.plane import SDP
from harness.simulation.simulated_calls import SimulatedMeeting, node_of
from harness.simulation.simulated_media import SimulatedMediaNode
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.media.hosted_media import BUSY_NEGOTIATIONS, BUSY_SECONDS, OWNERLESS_SECONDS
from palaver.cluster.rooms.media.media_nodes import REMOVAL_DELAY_AFTER_STALL_SECONDS
from palaver.cluster.rooms.router import RoomRouter
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.tracks import SfuTransportId
from palaver.signaling.ports import MediaUnavailable


class Call(SimulatedMeeting):
    """Alice and Bob at two nodes, in a room that a third one decides."""

    def __init__(self, *names: str) -> None:
        super().__init__(MediaCluster(*names))
        self.cluster.enter_at("a", "visitor")
        self.cluster.advance(0.1)
        self.owner = self.cluster.owner()
        self.home, *others = (name for name in names if name != self.owner)
        self.spare = others[-1] if others else self.home

    def begin(self) -> None:
        self.alice, self.bob = self.join("alice", self.home), self.join("bob", self.spare)
        self.run(0.5)
        assert self.video_pairs == self.all_pairs
        assert self.cuts == 0


@pytest.fixture
def call() -> Call:
    return Call("a", "b", "c", "d")


def test_node_that_the_first_participant_connects_to_becomes_the_rooms_media_node(call: Call) -> None:
    call.begin()
    assert call.media_nodes == {call.home}
    assert call.cluster.nodes[call.owner].plane.sessions.rooms["room"].media.media_node == call.home
    call.alice.client.call("pauseProducer", id=call.alice.camera)
    call.run(0.1)
    assert call.video_pairs == {(call.alice.peer, call.bob.peer)}


def test_audio_levels_reach_clients_from_a_remote_media_node(call: Call) -> None:
    call.begin()
    reports = call.cluster.nodes[call.home].router.hosted_media
    reports.speakers("room", [call.alice.peer], [0.25])
    call.run(0.1)
    announced = [(event["peers"], event.get("levels")) for event in call.bob.client.take("activeSpeakers")]
    assert announced == [([call.alice.peer], [0.25])]


def test_call_started_at_a_full_node_gets_a_media_node_that_is_not_full(call: Call) -> None:
    free = next(name for name in call.cluster.nodes if name not in (call.owner, call.home, call.spare))
    for name in (call.home, call.spare, call.owner):
        call.cluster.nodes[name].router.roster.set_status(load=90, is_full=True)
    call.cluster.pump()
    call.begin()
    assert call.media_nodes == {free}


def cut(cluster: Cluster, owner: str, home: str) -> None:
    """Between the two; a third node reaches both."""
    cluster.network.cut(cluster.nodes[owner].member, cluster.nodes[home].member)


@pytest.mark.parametrize(
    "lose_owner",
    [lambda cluster, owner, _: cluster.kill(owner), lambda cluster, owner, _: drain(cluster, owner), cut],
    ids=["killed", "drained", "cut"],
)
def test_loss_of_the_rooms_owner_node_does_not_interrupt_video_on_another_media_node(
    call: Call, lose_owner: Callable[[Cluster, str, str], None]
) -> None:
    call.begin()
    lose_owner(call.cluster, call.owner, call.home)
    for _ in range(20):
        assert call.video_pairs == call.all_pairs
        call.run(0.1)
    call.run(2 * OWNERLESS_SECONDS)
    assert call.video_pairs == call.all_pairs
    assert call.cuts == 0
    call.bob.client.call("pauseProducer", id=call.bob.camera)
    call.run(0.1)
    assert call.video_pairs == {(call.bob.peer, call.alice.peer)}, "whoever decides the room is obeyed"


@pytest.mark.parametrize(
    "lose",
    [Cluster.kill, lambda cluster, name: cluster.nodes[name].router.roster.set_status(weight=0, media_capacity=0)],
    ids=["killed", "drained"],
)
def test_lost_media_node_is_replaced_immediately(call: Call, lose: Callable[[Cluster, str], None]) -> None:
    call.begin()
    lose(call.cluster, call.home)
    call.run(0.3)
    assert call.video_pairs == call.all_pairs
    call.run(2 * OWNERLESS_SECONDS)
    assert call.home not in call.media_nodes


def test_media_node_takes_over_the_room_of_a_killed_owner_without_interrupting_video() -> None:
    call = Call("a", "b")
    call.begin()
    call.cluster.kill(call.owner)
    call.run(2 * OWNERLESS_SECONDS)
    assert call.cluster.owner() == call.home
    assert call.video_pairs == call.all_pairs
    assert call.cuts == 0
    call.leave("bob")
    call.leave("alice")
    call.cluster.pump()
    assert call.media_nodes == set()


def test_replacement_media_node_keeps_preferred_layers(call: Call) -> None:
    call.begin()
    room = call.cluster.nodes[call.owner].plane.sessions.rooms["room"]
    (consumer,) = room.participants[call.bob.peer].consumers.values()
    call.bob.client.call("preferredLayers", id=consumer.id, spatial=0, temporal=1)
    call.cluster.kill(call.home)
    call.run(0.3)
    (carrier,) = call.media_nodes
    assert call.cluster.nodes[carrier].engine.layers[consumer.media_id][:2] == (0, 1)


@pytest.mark.parametrize("sync", [True, False])
def test_replacement_media_node_keeps_the_lip_sync_setting_of_a_consumer(call: Call, sync: bool) -> None:
    call.begin()
    room = call.cluster.nodes[call.owner].plane.sessions.rooms["room"]
    consumers = room.participants[call.bob.peer].consumers
    (first,) = consumers.values()
    call.bob.client.call("closeConsumer", id=first.id)
    call.bob.client.call("createConsumer", producer=first.producer, transport=first.transport, sync=sync)
    (consumer,) = consumers.values()
    call.cluster.kill(call.home)
    call.run(0.3)
    (carrier,) = call.media_nodes
    assert bool(call.cluster.nodes[carrier].engine.sync_groups[consumer.media_id]) == sync


def test_a_media_node_that_falls_silent_is_replaced_within_two_seconds(call: Call) -> None:
    call.begin()
    call.bob.client.take()
    call.cluster.stop(call.home)
    call.people.pop("alice")  # whose socket is there
    call.run(2.2)
    assert call.bob.cuts == 1
    assert call.home not in call.media_nodes


def test_media_node_closes_transports_of_a_room_without_owner(call: Call) -> None:
    call.begin()
    engine = call.cluster.nodes[call.home].engine
    call.cluster.partition({call.home}, call.cluster.nodes.keys() - {call.home})
    call.cluster.advance(OWNERLESS_SECONDS / 2)
    assert engine.connected
    call.cluster.advance(OWNERLESS_SECONDS)
    assert not engine.connected
    assert not len(call.cluster.nodes[call.home].router.hosted_media)


def test_pending_sdp_offer_is_answered_after_the_rooms_owner_node_is_killed(call: Call) -> None:
    call.begin()
    for node in call.cluster.nodes.values():
        node.engine.seconds = 0.5
    request = call.bob.offer("recv")
    call.cluster.advance(0.2)
    call.cluster.kill(call.owner)
    call.cluster.advance(2.0)
    assert node_of(call.bob.client.result(request)["sdp"]) == call.home
    assert call.video_pairs == call.all_pairs


class Transcript:
    """Handler that records data channel messages."""

    def __init__(self) -> None:
        self.messages: list[bytes] = []

    def opened(self, *_: object) -> None: ...

    def received(self, room: Room, participant: Participant, label: str, data: bytes, is_text: bool) -> None:
        self.messages.append(data)


def test_media_node_buffers_data_channel_messages_until_the_room_has_a_new_owner(call: Call) -> None:
    call.begin()
    handler = Transcript()
    for node in call.cluster.nodes.values():
        node.plane.media_reports.data_handlers["notes"] = handler
    media = call.cluster.nodes[call.home]
    handle = SfuTransportId(media.engine.node, "room", call.alice.peer, "send")

    def send(number: int) -> None:
        for label in ("notes", "lossy"):
            media.engine._events.data(handle, label, bytes([number]), False)

    send(0)
    call.cluster.pump()
    call.cluster.kill(call.owner)
    call.cluster.advance(0.02)  # messages that are already on their way to the owner are lost
    for number in range(1, 20):
        send(number)
        call.run(0.1)
    assert handler.messages == [bytes([number]) for number in range(20)]


def test_sdp_answer_reaches_the_media_node_although_the_room_owner_was_killed_after_the_offer(call: Call) -> None:
    call.begin()
    carol = call.cluster.connect_at(call.spare)
    carol.join(token=call.cluster.token("carol"))
    carol.call("createConsumer", id="c", producer=call.alice.camera, transport="recv", paused=False)
    request = carol.request("requestOffer", transport="recv")
    call.run(0.2)
    offer = carol.result(request)
    assert (node_of(offer["sdp"]), [*offer["consumers"]]) == (call.home, ["c"])
    call.cluster.kill(call.owner)
    call.run(0.5)
    request = carol.request("sdpAnswer", transport="recv", sdp=SDP, generation=offer["generation"])
    call.run(0.2)
    assert carol.result(request) == {}
    assert carol.peer in {handle.peer for handle in call.cluster.nodes[call.home].engine.connected}


def test_join_with_an_offer_fails_over_to_another_media_node(call: Call) -> None:
    call.begin()
    call.cluster.nodes[call.home].engine.seconds = 0.5
    carol = call.cluster.connect_at(call.spare)
    offer = {"transport": "send", "direction": "send", "sdp": SDP, "generation": 1}
    request = carol.request("join", room="room", token=call.cluster.token("carol"), offer=offer)
    call.cluster.advance(0.2)
    call.cluster.kill(call.home)
    call.cluster.advance(0.2)
    assert node_of(carol.result(request)["answer"]["sdp"]) != call.home


def test_restarted_media_node_is_not_removed_with_its_previous_incarnation(call: Call) -> None:
    """The owner of the room has stood still, and hears of the new process before it has given up the old one."""
    call.begin()
    media = call.cluster.nodes[call.owner].router.media
    before = call.cluster.nodes[call.home].member
    again = NodeIncarnation(before.node, before.life + 1)
    media.unlinked(before, has_ended=False, has_stalled=True)
    media.update_status(again, wire.NodeStatus(1, media_capacity=500))
    engine = media.by_node[again.node]
    call.cluster.advance(10 * REMOVAL_DELAY_AFTER_STALL_SECONDS)
    assert media.by_node[again.node] is engine


class Slow(MediaCluster):
    without = ("a", "b")
    delay = (0.01, 0.02)
    client = WaitingClient


@pytest.mark.parametrize("starting", [("a",), ("a", "server"), ("server", "a")])
def test_starting_node_learns_the_media_nodes_before_owning_a_room(starting: tuple[str, ...]) -> None:
    """Else its first rooms would be peer-to-peer calls for as long as they live."""
    cluster = Slow("a", "server", "b")
    for name in starting:
        cluster.kill(name)
    for name in starting:
        cluster.start(name)
        cluster.nodes["server"].router.roster.set_status(weight=0, media_capacity=1000)
    cluster.nodes["b"].router.roster.set_status(weight=0, media_capacity=0)
    cluster.enter_at("a", "alice")
    assert cluster.owner() == "a"
    assert cluster.nodes["a"].plane.sessions.rooms["room"].call == "node"


@pytest.mark.parametrize(
    ("is_native", "has_time", "command"),
    [(True, True, "apply_offer"), (False, True, "accept_offer"), (True, False, "accept_offer")],
)
def test_owner_translates_an_offer_only_for_a_native_engine_and_within_its_share_of_time(
    monkeypatch: pytest.MonkeyPatch, is_native: bool, has_time: bool, command: str
) -> None:
    def refuse_as(name: str) -> Callable[..., object]:
        async def refuse(*_: object) -> None:
            raise MediaUnavailable(name)

        return refuse

    monkeypatch.setattr(SimulatedMediaNode, "is_native", is_native, raising=False)
    for name in ("accept_offer", "apply_offer"):
        monkeypatch.setattr(SimulatedMediaNode, name, refuse_as(name), raising=False)
    monkeypatch.setattr("harness.simulation.nodes.RoomRouter", partial(RoomRouter, has_time_for_sdp=lambda: has_time))
    call = Call("a", "b")
    alice = call.cluster.enter_at(call.home, "alice")
    request = alice.request("sdpOffer", transport="send", direction="send", sdp=offer(media("opus")), generation=1)
    call.cluster.advance(0.1)
    assert alice.replies[request]["error"]["message"] == command


class Machine(MediaCluster):
    """Workers of one supervisor, of which the first has the media engine."""

    without = ("b", "c", "d")

    def __init__(self, *workers: str) -> None:
        self.workers = workers
        super().__init__(*workers)
        self._rooms = map("room {}".format, count())

    def open_rooms(self) -> dict[str, ClusterClient]:
        """Open some rooms, and return a client for each of their owners."""
        clients = {room: self.enter_at("b", "alice", room) for room in islice(self._rooms, 24)}
        return {self.owner(room): client for room, client in clients.items()}

    def negotiate(self, client: ClusterClient, offers: int) -> None:
        for generation in range(1, offers + 1):
            client.request("sdpOffer", transport="send", direction="send", sdp=SDP, generation=generation)
            self.advance(0.01)
        self.advance(0.2)


def test_first_of_four_workers_leaves_new_rooms_to_the_others_during_a_rush_of_calls_unless_they_are_full() -> None:
    machine = Machine(*"abcd")
    clients = machine.open_rooms()
    machine.negotiate(clients["b"], BUSY_NEGOTIATIONS // 2)
    machine.advance(1.0)
    assert {*machine.open_rooms()} == {*"abcd"}
    machine.negotiate(clients["c"], BUSY_NEGOTIATIONS)
    assert {*machine.open_rooms()} == {*"bcd"}
    for is_full, owners in (True, "a"), (False, "bcd"):
        for name in "bcd":
            machine.nodes[name].router.roster.set_status(is_full=is_full)
        machine.advance(0.1)
        assert {*machine.open_rooms()} == {*owners}
    machine.advance(BUSY_SECONDS)
    assert {*machine.open_rooms()} == {*"abcd"}


def test_first_of_three_workers_keeps_taking_rooms_during_a_rush_of_calls() -> None:
    machine = Machine(*"abc")
    machine.negotiate(machine.open_rooms()["b"], BUSY_NEGOTIATIONS)
    assert machine.nodes["a"].router.hosted_media.is_busy
    assert {*machine.open_rooms()} == {*"abc"}
