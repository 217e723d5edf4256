"""Peer-to-peer connections with data channels, as clients report them and operators see them."""

from typing import Any

import pytest

from harness.inputs.crowd import count_instructions
from harness.simulation.nodes import Cluster
from harness.simulation.plane import SDP, Client, Refusal, Stage
from palaver.admin.views import participant_view, room_view
from palaver.node.metrics import anonymous_metrics, signaling_metrics
from palaver.signaling.plane import SignalingPlane


def negotiate(one: Client, other: Client) -> None:
    one.call("sdpOffer", transport="p2p", direction="p2p", to=other.peer, generation=1, sdp=SDP)
    other.call("sdpAnswer", transport="p2p", to=one.peer, generation=1, sdp=SDP)


def report(one: Client, other: Client, *, has_data: bool = True) -> None:
    one.call("networkQuality", peer=other.peer, transport="p2p", hasData=has_data)


def counts(plane: SignalingPlane) -> tuple[int, int, dict[str, int]]:
    """Return the numbers of all connections, of those with data, and of those with data by identity."""
    room = plane.sessions.rooms["room"]
    view, gauges = room_view(room), {metric.name: metric.samples.get(()) for metric in signaling_metrics(plane)}
    assert (gauges["signaling_peer_connections"], gauges["signaling_data_connections"]) == (view.links, view.data_links)
    people = {person.identity: person.data_links for person in map(participant_view, room.participants.values())}
    return view.links, view.data_links, people


def test_connection_with_data_counts_once_until_it_loses_its_section_or_a_peer_leaves() -> None:
    stage = Stage()
    anna, ben, carl = map(stage.enter, ("anna", "ben", "carl"))
    for other in (ben, carl):
        negotiate(anna, other)
    assert counts(stage.plane) == (2, 0, {"anna": 0, "ben": 0, "carl": 0})
    report(anna, ben)
    report(ben, anna)
    report(carl, anna)
    assert counts(stage.plane) == (2, 2, {"anna": 2, "ben": 1, "carl": 1})
    report(anna, carl, has_data=False)
    assert counts(stage.plane) == (2, 1, {"anna": 1, "ben": 1, "carl": 0})
    ben.call("leave")
    assert counts(stage.plane) == (1, 0, {"anna": 0, "carl": 0})


def test_cpu_cost_of_the_gauges_does_not_grow_with_rooms_that_can_have_no_connection() -> None:
    def cost(rooms: int) -> int:
        stage = Stage()
        negotiate(stage.enter("anna"), stage.enter("ben"))
        for number in range(rooms):
            stage.enter(f"person{number}", room=f"room{number}")
        assert counts(stage.plane)[0] == 1
        return count_instructions(lambda: (signaling_metrics(stage.plane), anonymous_metrics(stage.plane)))

    assert cost(100) < 1.1 * cost(10)


def test_next_owner_knows_the_connections_with_data() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "host")
    home = cluster.successor()
    anna, ben = cluster.enter_at(home, "anna"), cluster.enter_at(home, "ben")
    negotiate(anna, ben)
    cluster.advance(1)
    report(anna, ben)
    cluster.kill(cluster.owner())
    cluster.advance(3)
    assert counts(cluster.nodes[cluster.owner()].plane) == (1, 1, {"host": 0, "anna": 1, "ben": 1})


@pytest.mark.parametrize(
    ("change", "reason", "path"),
    [
        ({"peer": None}, "invalid_params", "$.peer"),
        ({"transport": None}, "invalid_params", "$.transport"),
        ({"transport": "other"}, "not_found", "$.transport"),
    ],
)
def test_report_of_data_must_name_a_connection(change: dict[str, Any], reason: str, path: str) -> None:
    stage = Stage()
    anna, ben = stage.enter("anna"), stage.enter("ben")
    negotiate(anna, ben)
    with pytest.raises(Refusal) as refusal:
        anna.call("networkQuality", **{"peer": ben.peer, "transport": "p2p", "hasData": True, **change})
    assert (refusal.value.reason, refusal.value.data["path"]) == (reason, path)
    assert counts(stage.plane)[1] == 0
