"""Rooms across nodes under faults: clock skew, mismatched keys, partial connectivity and stalled members."""

import logging

import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.nodes import Cluster, ClusterClient
from harness.simulation.plane import SDP, Refusal
from palaver.auth.keys import load_keys
from palaver.auth.tokens import mint
from palaver.settings import AuthSettings
from palaver.signaling.handlers.auth import NODES_DIFFER

HOUR = 3600.0


def long_lived(cluster: Cluster, identity: str) -> str:
    """A token that is good by clocks which are off by an hour, too."""
    now = cluster.now + 1_700_000_000 - 2 * HOUR
    return mint(KEY_ID, SECRET, identity=identity, ttl_seconds=4 * HOUR, now=now)


@pytest.mark.parametrize("hours", [-1, 1])
def test_sessions_resume_after_takeover_despite_hours_of_clock_skew(cluster: Cluster, hours: int) -> None:
    alice = cluster.enter_at("a", "alice")
    for _ in range(3):  # owners of either kind, one after another
        owner = cluster.owner()
        cluster.use_system_clocks()
        cluster.skews = {cluster.others(owner)[0]: hours * HOUR}
        epoch = alice.call("roomInfo")["room"]["epoch"]
        cluster.kill(owner)
        cluster.advance(0.2)
        home = cluster.others(owner)[0]
        again = cluster.connect_at(home)
        resume = {"ticket": alice.ticket, "lastSeq": alice.seq}
        reply = again.call("join", room="room", token=long_lived(cluster, "alice"), resume=resume)
        assert (reply["resumed"], reply["room"]["epoch"]) == (True, epoch)
        again._note(reply)
        alice = again
        cluster.start(owner)
        cluster.advance(1.0)


def test_token_refused_for_mismatched_node_keys_names_the_setting(
    cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.enter_at("a", "alice")
    owner = cluster.owner()
    (home, *_) = cluster.others(owner)
    plane = cluster.nodes[owner].plane
    strange = AuthSettings(keys={KEY_ID: "another secret of that name, as long as it has to be"})
    plane.verifier.configure(strange, load_keys(strange))
    bob = cluster.connect_at(home)
    with caplog.at_level(logging.WARNING), pytest.raises(Refusal, match=r"auth\.keys") as refused:
        bob.join(token=cluster.token("bob"))
    assert refused.value.reason == "token_invalid"
    assert NODES_DIFFER in [record.getMessage() for record in caplog.records]
    with pytest.raises(Refusal) as refused:  # nobody has taken this one
        bob.join(token="x.y.z")
    assert "auth.keys" not in str(refused.value)


def test_clock_skew_is_logged_once_per_cluster_member(caplog: pytest.LogCaptureFixture) -> None:
    cluster = Cluster("a", "b")
    cluster.skews = {"b": HOUR}
    with caplog.at_level(logging.WARNING):
        cluster.advance(30.0)
    told = [(record.member, record.aheadSeconds) for record in caplog.records]
    a, b = (node.member.node for node in cluster.nodes.values())
    assert sorted(told) == sorted([(b, 3600), (a, -3600)])


def test_only_the_skewed_node_reports_clock_skew_until_corrected(cluster: Cluster) -> None:
    def skews() -> list[int]:
        return [round(node.router.clock_skew) for node in cluster.nodes.values()]

    cluster.skews = {"b": 300.0}
    cluster.advance(60.0)
    assert skews() == [0, 300, 0]
    cluster.skews = {}
    cluster.advance(60.0)
    assert skews() == [0, 0, 0]


@pytest.mark.parametrize("names", ["ab", "abc"])
def test_stalled_replica_node_delays_join_replies_until_it_times_out(names: str) -> None:
    """It is the last other node, or another one takes its place."""
    cluster = Cluster(*names)
    alice = cluster.enter_at("a", "alice")
    successor = cluster.successor()
    cluster.network.stall(cluster.nodes[successor].member)
    bob = cluster.connect_at(cluster.owner())
    request = bob.request("join", room="room", token=cluster.token("bob"))
    assert bob.replies == {}, "nobody has confirmed it"
    if alice.node.name != successor:
        assert alice.call("heartbeat", t=0) is not None, "others notice nothing"
    cluster.advance(2.0)
    assert {each["identity"] for each in bob.result(request)["peers"]} == {"alice"}


def with_a_stalled_successor() -> tuple[Cluster, dict[str, ClusterClient]]:
    """A room whose successor reads nothing, with somebody at its owner, at the successor and at a third node."""
    cluster = Cluster("a", "b", "c")
    at = {name: cluster.enter_at(name, name) for name in cluster.nodes}
    people = {"owner": at.pop(cluster.owner()), "successor": at.pop(cluster.successor())}
    (people["third"],) = at.values()
    people["successor"].take()
    cluster.network.stall(people["successor"].node.member)
    return cluster, people


def with_a_full_link() -> tuple[Cluster, dict[str, ClusterClient], int]:
    """And the number of the first offer of the owner's client to the third that the successor's link has not taken."""
    cluster, people = with_a_stalled_successor()
    copying, to = people["owner"].node.router.replica_sender, people["third"].peer
    offer = {"transport": "p", "direction": "p2p", "to": to, "sdp": SDP + "a=x\r\n" * 5000}
    generation = 0
    while not copying.blocked:
        generation += 1
        people["owner"].request("sdpOffer", generation=generation, **offer)
        cluster.advance(0.001)
    return cluster, people, generation


def offers(client: ClusterClient) -> list[int]:
    return [each["generation"] for each in client.take("transportOffer")]


def test_room_event_is_not_delivered_to_clients_before_it_is_replicated() -> None:
    cluster, people, last = with_a_full_link()
    assert offers(people["third"]) == [*range(1, last)]
    cluster.network.resume(people["successor"].node.member)
    cluster.advance(0.1)
    assert offers(people["third"]) == [last]


def test_acknowledged_leave_request_stays_in_effect_after_the_rooms_owner_node_is_killed() -> None:
    cluster, people, _ = with_a_full_link()
    request = people["third"].request("leave")
    cluster.advance(0.1)
    cluster.kill(people["owner"].node.name)
    cluster.network.resume(people["successor"].node.member)
    cluster.advance(0.5)
    people["third"].result(request)
    room = cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    assert people["third"].peer not in room.participants


def test_room_handover_delivers_no_event_to_clients_before_it_is_replicated() -> None:
    cluster, people, last = with_a_full_link()
    assert people["owner"].node.router.rooms.hand_over("room")
    cluster.advance(0.1)
    assert offers(people["third"]) == [*range(1, last)]
    cluster.network.resume(people["successor"].node.member)
    cluster.advance(0.5)
    assert offers(people["third"]) == [last]
    assert people["third"].closed is None


@pytest.mark.parametrize(("with_machine", "reason"), [(False, "not_found"), (True, "unavailable")])
def test_resume_is_retryable_only_if_the_session_may_exist_behind_a_partition(
    cluster: Cluster, with_machine: bool, reason: str
) -> None:
    """Owner and successor go together. An ended process has no seats; a silent machine may be on the other side of a cut."""
    people = {name: cluster.enter_at(name, name) for name in cluster.nodes}
    lost = cluster.owner(), cluster.successor()
    (left,) = cluster.others(*lost)
    for name in lost:
        cluster.kill(name, with_machine)
    cluster.advance(2.0)
    with pytest.raises(Refusal) as refused:
        cluster.connect_at(left, bearer=cluster.token(lost[0])).resume(people[lost[0]])
    assert refused.value.reason == reason
    cluster.advance(3.0)
    assert people[left].closed is not None
    assert people[left].closed[0] == 4010
