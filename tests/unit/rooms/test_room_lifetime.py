"""Room lifetime: the empty timeout, the maximum duration, and epochs."""

from contextlib import nullcontext

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom
from palaver.rooms.rule_values import PreparedRoomSettings
from palaver.settings import load


def test_empty_room_keeps_its_lock_and_epoch_until_its_empty_timeout() -> None:
    stage = Stage(node_settings(rooms={"empty_seconds": 30.0}))
    owner = stage.enter("olivia", role="owner")
    owner.call("lockRoom")
    seq, epoch = owner.seq, owner.call("debugPing")["epoch"]
    owner.call("leave")
    stage.advance(29)
    with pytest.raises(Refusal, match="room_locked"):
        stage.enter("bob")
    again = stage.enter("olivia", role="owner")
    assert again.seq > seq
    assert again.call("debugPing")["epoch"] == epoch
    stage.advance(100)
    assert stage.plane.sessions.rooms.keys() == {"room"}


def test_empty_room_closes_after_empty_seconds() -> None:
    stage = Stage(node_settings(rooms={"empty_seconds": 30.0}))
    stage.enter("alice").call("leave")
    stage.advance(31)
    assert stage.plane.sessions.rooms == {}
    assert stage.enter("alice").seq == 1


def test_room_closes_for_all_participants_after_max_seconds() -> None:
    stage = Stage(node_settings(rooms={"max_seconds": 60.0}))
    alice, bob = stage.enter("alice"), stage.enter("bob")
    bob.lose()
    stage.advance(5)
    alice.take()
    stage.advance(56)
    assert alice.closed == (4506, "the room has expired")
    assert alice.take("peerLeft") == [{"event": "peerLeft", "peer": bob.peer, "reason": "timeout", "identity": "bob"}]
    assert stage.plane.sessions.rooms == {}
    assert stage.plane.sessions.sessions == {}
    stage.advance(100)


def test_replacing_the_only_participant_keeps_the_room(stage: Stage, owner: Client) -> None:
    owner.call("lockRoom")
    again = stage.enter("olivia", role="owner")
    assert again.call("roomInfo")["room"]["locked"] is True
    assert again.seq > owner.seq


def test_reopened_room_has_a_higher_epoch(stage: Stage) -> None:
    seen = []
    for _ in range(3):
        alice = stage.connect()
        reply = alice.join(token=stage.token("alice"))
        seen.append(reply["room"]["epoch"])
        assert alice.seq == 1
        assert alice.call("debugPing")["epoch"] == reply["room"]["epoch"]
        alice.call("leave")
        stage.enter("bob", room="another").call("leave")
    assert seen == sorted(set(seen))


@pytest.mark.parametrize(
    ("given", "is_livekit", "seconds"),
    [
        ({}, True, 20),
        ({}, False, 0),
        ({"EMPTY_SECONDS": "0"}, True, 0),
        ({"EMPTY_SECONDS": "5"}, True, 5),
        ({"DEPARTURE_SECONDS": "7"}, True, 7),
    ],
)
def test_first_client_and_explicit_settings_decide_how_long_an_empty_room_stays(
    given: dict[str, str], is_livekit: bool, seconds: int
) -> None:
    environ = {f"PALAVER_ROOMS__{name}": value for name, value in given.items()}
    stage = Stage(load(environ=environ, base=node_settings(), dev=True))
    for client in stage.enter("ada", dataPackets=is_livekit), stage.enter("bob", dataPackets=not is_livekit):
        client.call("leave")
    for _ in range(seconds):
        assert stage.plane.sessions.rooms
        stage.advance(1)
    assert not stage.plane.sessions.rooms


def test_prepared_room_needs_no_auto_create_and_keeps_livekits_default_through_a_change() -> None:
    stage = Stage(node_settings(rooms={"auto_create": False}))
    with pytest.raises(Refusal, match="not_found"):
        stage.enter("ada")
    stage.plane.prepared.prepare(PrepareRoom(id="room"))
    ada = stage.enter("ada", dataPackets=True)
    stage.plane.prepared.change("room", ChangeRoomSettings(max_peers=5))
    ada.call("leave")
    stage.advance(19)
    assert stage.plane.sessions.rooms["room"].max_peers == 5


def test_livekit_room_outlasts_a_reload_during_the_loss_of_its_owner() -> None:
    cluster = Cluster("a", "b", "c")
    ada = cluster.connect_at("a")
    ada.join(token=cluster.token("ada"), dataPackets=True)
    ada.call("leave")
    cluster.advance(1)
    cluster.kill(cluster.owner())
    cluster.advance(10)
    rooms = cluster.nodes[cluster.owner()].plane.sessions.rooms
    cluster.enter_at(cluster.owner(), "ada").call("leave")
    cluster.advance(19)
    assert rooms
    cluster.advance(2)
    assert not rooms


@pytest.mark.parametrize("nodes", ["a", "ab"])
def test_room_that_empties_during_a_drain_waits_if_another_node_can_take_it(nodes: str) -> None:
    cluster = Cluster(*nodes)
    ada = cluster.connect_at("a")
    ada.join(token=cluster.token("ada"), dataPackets=True)
    sessions = cluster.nodes[cluster.owner()].plane.sessions
    sessions.capacity.is_draining = True
    ada.call("leave")
    cluster.advance(1)
    assert bool(sessions.rooms) == (nodes == "ab")


def test_room_that_has_lost_all_copies_reopens_without_auto_create_until_it_ends() -> None:
    cluster = Cluster("a", "b", "c", settings=node_settings(rooms={"auto_create": False}))
    cluster.connect_at("a").join(token=cluster.token("ada", roomCreate=True))
    cluster.advance(1)
    holders = cluster.owner(), cluster.successor()
    (survivor,) = cluster.nodes.keys() - holders
    for node in holders:
        cluster.kill(node)
    cluster.advance(10)
    assert not cluster.nodes[survivor].plane.sessions.rooms
    cluster.enter_at(survivor, "bob").call("leave")
    with pytest.raises(Refusal, match="not_found"):
        cluster.enter_at(survivor, "bob")


@pytest.mark.parametrize(("outage_seconds", "reopens"), [(3500, True), (4300, False)])
def test_long_meeting_can_reopen_for_an_hour_after_a_crash(outage_seconds: int, reopens: bool) -> None:
    before, settings = Stage(), node_settings(rooms={"auto_create": False})
    before.plane.prepared.open("room", PreparedRoomSettings(), 86_400)
    before.plane.prepare(settings)()  # a reload
    before.advance(10_000)
    after = Stage(settings, ledger=before.ledger)
    after.advance(10_000 + outage_seconds)
    with nullcontext() if reopens else pytest.raises(Refusal, match="not_found"):
        after.enter("ada")


def test_room_that_has_ended_on_one_side_of_a_partition_can_still_reopen() -> None:
    cluster = Cluster("a", "b", "c", settings=node_settings(rooms={"auto_create": False}))
    cluster.connect_at("a").join(token=cluster.token("ada", roomCreate=True))
    cluster.advance(1)
    cluster.enter_at(cluster.owner(), "host")
    (outsider,) = cluster.others(cluster.owner(), cluster.successor())
    cluster.partition([outsider], cluster.others(outsider))
    cluster.advance(10)
    cluster.enter_at(outsider, "bob").call("leave")
    cluster.heal_partition()
    cluster.advance(10)
    for node in cluster.others(outsider):
        cluster.kill(node)
    cluster.advance(10)
    assert not cluster.nodes[outsider].plane.sessions.rooms
    cluster.enter_at(outsider, "host")


@pytest.mark.parametrize("is_livekit", [True, False])
def test_agents_take_no_place_only_in_livekits_rooms(is_livekit: bool) -> None:
    stage = Stage()
    stage.enter("ada", role="owner", dataPackets=is_livekit).call("updateRoom", maxPeers=1)
    with nullcontext() if is_livekit else pytest.raises(Refusal, match="room_full"):
        bot = stage.enter_with("bot", agent=True)
        assert bot.is_open
    for identity in "bob", "bot":  # a person gains no place by replacing an agent
        with pytest.raises(Refusal, match="room_full"):
            stage.enter(identity)


@pytest.mark.parametrize("grant", ["agent", "recorder", "hidden"])
@pytest.mark.parametrize("is_livekit", [True, False])
def test_agents_and_recorders_do_not_keep_an_abandoned_livekit_room_open(is_livekit: bool, grant: str) -> None:
    stage = Stage()
    ada, bot = stage.enter("ada", dataPackets=is_livekit), stage.enter_with("bot", **{grant: True})
    ada.call("leave")
    stage.advance(19)
    stage.enter("ada").call("leave")
    stage.advance(19)
    assert bot.is_open
    stage.advance(2)
    assert bot.is_open == bool(stage.plane.sessions.rooms) == (grant == "hidden" or not is_livekit)
