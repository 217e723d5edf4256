"""A client's node shows that it is alive while the room's owner leaves a heartbeat unanswered, so that the client stays."""

from typing import Any

import pytest

from harness.simulation.nodes import Cluster, ClusterClient
from palaver.protocol.close_codes import KEEPALIVE_METHOD

PATIENCE_SECONDS = 0.7
"""Time for which a browser whose media have stopped waits for any message after a heartbeat."""


class KeepaliveClient(ClusterClient):
    accepts_keepalives = True
    keepalives = 0

    def _see(self, event: dict[str, Any]) -> None:
        if event["method"] == KEEPALIVE_METHOD:
            self.keepalives += 1
        else:
            super()._see(event)


class KeepaliveCluster(Cluster):
    client = KeepaliveClient


def forwarded_client(*, binary: bool = False) -> tuple[Cluster, Any]:
    cluster = KeepaliveCluster("a", "b", "c")
    cluster.enter_at("a", "bob")
    return cluster, cluster.enter_at(cluster.others(cluster.owner())[0], "alice", binary=binary)


@pytest.mark.parametrize("binary", [False, True], ids=["JSON", "MessagePack"])
@pytest.mark.parametrize("phase", [0.0, 0.1, 0.2])
def test_heartbeat_to_a_frozen_owner_gets_one_keepalive_in_time_and_its_reply_later(phase: float, binary: bool) -> None:
    cluster, alice = forwarded_client(binary=binary)
    cluster.advance(phase)
    cluster.stop(cluster.owner())
    heartbeat = alice.request("heartbeat", t=7)
    cluster.advance(PATIENCE_SECONDS)
    assert (alice.keepalives, alice.replies) == (1, {})
    cluster.advance(2.0)
    assert (alice.keepalives, alice.result(heartbeat)["t"]) == (1, 7)


@pytest.mark.parametrize(("method", "accepts_keepalives"), [("roomInfo", True), ("heartbeat", False)])
def test_no_keepalive_goes_to_a_client_that_does_not_expect_one(
    method: str, accepts_keepalives: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(KeepaliveClient, "accepts_keepalives", accepts_keepalives)
    cluster, alice = forwarded_client()
    cluster.stop(cluster.owner())
    alice.request(method, **{"t": 7} if method == "heartbeat" else {})
    cluster.advance(1.0)
    assert (alice.keepalives, alice.replies) == (0, {})


def test_heartbeats_that_the_owner_answers_in_time_cause_no_keepalives() -> None:
    cluster, alice = forwarded_client()
    cluster.network.fixed_delays[alice.node.member.node, cluster.nodes[cluster.owner()].member.node] = 0.2
    for _ in range(5):
        heartbeat = alice.request("heartbeat", t=7)
        assert heartbeat not in alice.replies
        cluster.advance(0.21)
        assert alice.result(heartbeat)["t"] == 7
    assert alice.keepalives == 0
