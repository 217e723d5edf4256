"""Heartbeats without news for the room's owner are answered by the client's own node."""

import pytest

from harness.simulation.nodes import Cluster
from palaver.cluster.rooms.clients.proxies import HEARTBEAT_FORWARD_SECONDS, MIN_HEARTBEAT_SECONDS

BEAT = 10.0


class Call:
    """Alice is at a node that neither decides her room nor has a copy of it."""

    def __init__(self, binary: bool = False) -> None:
        self.cluster = Cluster("a", "b", "c")
        self.bob = self.cluster.enter_at("a", "bob", binary=binary)
        self.owner = self.cluster.owner()
        (away,) = self.cluster.others(self.owner, self.cluster.successor())
        self.alice = self.cluster.enter_at(away, "alice", binary=binary)
        self.beat()

    def heard(self, by: str) -> int:
        return self.cluster.nodes[by].plane.router.calls["heartbeat"]

    def beat(self, after: float = BEAT, **params: int) -> bool:
        """Alice's next heartbeat. Whether the owner of the room has heard it."""
        self.cluster.advance(after)
        before = self.heard(self.owner), self.heard(self.alice.node.name)
        reply = self.alice.call("heartbeat", t=7, **params)
        assert (reply["t"], reply["seq"]) == (7, self.alice.seq)
        assert reply["serverTime"] == int((self.cluster.now + 1_700_000_000) * 1000)
        now = self.heard(self.owner), self.heard(self.alice.node.name)
        assert sum(now) == sum(before) + 1, "each is counted once"
        return now[0] > before[0]


@pytest.mark.parametrize("binary", [False, True])
def test_heartbeats_answered_by_the_clients_node_are_forwarded_to_the_room_owner_periodically(binary: bool) -> None:
    call = Call(binary)
    heard = [call.beat() for _ in range(13)]
    assert heard == [*[False] * 5, True] * 2 + [False]
    assert HEARTBEAT_FORWARD_SECONDS == 6 * BEAT


def test_heartbeat_is_forwarded_to_the_room_owner_after_an_event_or_a_new_acknowledgement() -> None:
    call = Call()
    assert not call.beat()
    call.bob.call("updatePeer", name="Bob")
    call.alice.take()
    assert call.beat(), "an event was told meanwhile"
    assert call.beat(seqSeen=call.alice.seq)
    assert not call.beat(seqSeen=call.alice.seq)


def test_too_frequent_heartbeats_are_forwarded_to_the_room_owner_for_rate_limiting() -> None:
    call = Call()
    assert not call.beat()
    assert call.beat(after=MIN_HEARTBEAT_SECONDS / 2)
    assert call.beat(after=MIN_HEARTBEAT_SECONDS / 2)
    assert not call.beat(after=MIN_HEARTBEAT_SECONDS)


def test_first_heartbeat_after_a_takeover_is_forwarded_to_the_new_room_owner() -> None:
    call = Call()
    assert not call.beat()
    call.cluster.kill(call.owner)
    call.cluster.advance(1.0)
    call.owner = call.cluster.owner()
    assert call.beat()
    assert not call.beat()
