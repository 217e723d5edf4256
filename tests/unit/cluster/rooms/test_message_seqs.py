"""The reply to a join has the `seq` of each kept message, whichever node owns the room by then."""

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster, ClusterClient


def say(client: ClusterClient, *ids: str) -> None:
    for id in ids:
        client.call("sendMessage", topic="chat", data="", id=id, keep=True)


def received_seqs(client: ClusterClient) -> dict[str, int]:
    return {event["params"]["id"]: event["params"]["seq"] for event in client.events if event["method"] == "message"}


def seqs_at_join(cluster: Cluster, node: str) -> dict[str, int]:
    return cluster.connect_at(node).join(token=cluster.token("newcomer"))["messageSeqs"]


def test_kept_messages_keep_their_seq_through_two_takeovers() -> None:
    cluster = Cluster("a", "b", "c", "d", settings=node_settings(limits={"kept_messages": 2}))
    cluster.enter_at("a", "first")
    home = cluster.others(cluster.owner(), cluster.successor())[0]
    ada, ben = (cluster.enter_at(home, name) for name in ("ada", "ben"))
    say(ada, "dropped", "one", "two")
    cluster.advance(0.1)
    expected = received_seqs(ben)
    del expected["dropped"]
    assert seqs_at_join(cluster, home) == expected
    for _ in range(2):
        cluster.kill(owner := cluster.owner())
        cluster.advance(1.0)
        cluster.start(owner)
        cluster.advance(1.0)
        assert seqs_at_join(cluster, cluster.owner()) == expected


@pytest.mark.parametrize("log_events", [2, 100])
def test_merged_messages_have_the_seq_under_which_the_merge_has_sent_them(log_events: int) -> None:
    cluster = Cluster("a", "b", settings=node_settings(limits={"log_events": log_events}))
    cluster.enter_at("a", "first")
    loser, winner = cluster.owner(), cluster.successor()
    ada = cluster.enter_at(loser, "ada")
    cluster.partition([loser], [winner])
    cluster.advance(3.0)
    ben = cluster.enter_at(winner, "ben")
    say(ada, "one", "two", "three")
    cluster.heal_partition()
    cluster.advance(1.0)
    assert cluster.owner() == winner
    assert [*received_seqs(ben)] == ["one", "two", "three"]
    assert seqs_at_join(cluster, winner) == received_seqs(ben)
