"""After a stall, a node learns of takeovers and bans before it handles queued work."""

import pytest

from harness.histories.takeover import Takeover
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal
from palaver.cluster.links.port import NodeIncarnation
from palaver.rooms.observer import Observer, RoomChangeEvent
from palaver.signaling.administration import OPERATOR

STALLS = (1.3, 1.6, 3.0, 60.0)
"""Seconds: shorter than failure detection takes, just as long, and longer."""


@pytest.fixture(params=[False, True], ids=["links first", "clients first"])
def clients_first(request: pytest.FixtureRequest) -> bool:
    """Whether the node reads from the sockets of its clients before it reads from its links."""
    return bool(request.param)


def ban(cluster: Cluster, node: str, identity: str) -> None:
    cluster.nodes[node].plane.administration.ban(identity, "", None, "", OPERATOR)


@pytest.mark.parametrize("seconds", STALLS)
@pytest.mark.parametrize("is_at_owner", [False, True], ids=["at another node", "at the owner"])
def test_join_queued_at_a_stalled_node_is_refused_if_the_identity_was_banned_meanwhile(
    cluster: Cluster, seconds: float, is_at_owner: bool, clients_first: bool
) -> None:
    people = {name: cluster.enter_at(name, f"at {name}") for name in cluster.nodes}
    owner = cluster.owner()
    other, another = cluster.others(owner)
    bob = cluster.connect_at(owner if is_at_owner else other)
    cluster.stop(owner)
    request = bob.request("join", room="room", token=cluster.token("bob"))
    ban(cluster, another, "bob")
    cluster.advance(seconds)
    cluster.resume(owner, clients_first)
    cluster.advance(8.0)
    with pytest.raises(Refusal, match="banned"):
        bob.result(request)
    assert not [each for client in people.values() for each in client.take("peerJoined") if "bob" in str(each)]


def test_admin_request_at_a_node_waking_from_a_stall_reaches_the_current_room_owner(clients_first: bool) -> None:
    takeover = Takeover("frozen")
    cluster, before = takeover.cluster, takeover.owner
    takeover.cause_failure()
    takeover.settle()
    for client in takeover.away:
        takeover.resumed_client(client)
    found: list[NodeIncarnation | None] = []
    cluster.resume(before, clients_first)
    cluster.nodes[before].router.owner_requests.send_to_owner("room", b"", lambda owner, reply: found.append(owner))
    cluster.advance(2.0)
    assert cluster.owner() != before
    assert found == [cluster.nodes[cluster.owner()].member]


class Observed(Cluster):
    """A cluster that records which participants its nodes report as having left, to webhooks and operators."""

    def __init__(self, *names: str) -> None:
        self.left: list[str] = []
        super().__init__(*names)

    def observer_at(self, name: str) -> Observer:
        def observe(seen: RoomChangeEvent) -> None:
            if seen.event == "participant_left" and seen.participant is not None:
                self.left.append(seen.participant.identity)

        return observe


def test_stalled_former_owner_does_not_expire_sessions_resumed_elsewhere(clients_first: bool) -> None:
    """By the timers of the woken node the grace period is over: the client lost its socket just before the stall."""
    cluster = Observed("a", "b", "c", "d")
    takeover = Takeover("frozen", cluster)
    takeover.away[0].lose()
    takeover.cause_failure()
    takeover.settle()
    takeover.at_owner.lose()
    for client in (takeover.at_owner, *takeover.away):
        takeover.resumed_client(client)
    cluster.advance(50.0)
    cluster.resume(takeover.owner, clients_first)
    cluster.advance(2.0)
    assert cluster.left == []
