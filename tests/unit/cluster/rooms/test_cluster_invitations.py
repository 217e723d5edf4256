"""Invitations are valid at every node, survive restarts, and count their uses across the cluster."""

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Refusal


def ask(cluster: Cluster, node: str, code: str, own: str) -> str:
    """What becomes of a guest who asks there: "in", or why not."""
    try:
        cluster.connect_at(node).join(token=f"{code}~{own:x<8}")
    except Refusal as refused:
        return str(refused.data.get("why", refused.reason))
    return "in"


def test_invitation_and_its_revocation_apply_at_every_node(cluster: Cluster) -> None:
    olga = cluster.enter_at("a", "olga", role="owner")
    invitation = olga.call("createInvitation")
    assert [ask(cluster, node, invitation["code"], node) for node in "abc"] == ["in"] * 3
    moderator = cluster.enter_at("b", "mona", role="moderator")
    moderator.call("revokeInvitation", id=invitation["id"])
    assert [ask(cluster, node, invitation["code"], f"{node}2") for node in "abc"] == ["revoked"] * 3


def test_single_use_invitation_admits_one_of_two_concurrent_guests(cluster: Cluster) -> None:
    code = cluster.enter_at("a", "olga", role="owner").call("createInvitation", uses=1)["code"]
    clients = [cluster.connect_at(node) for node in "bc"]
    for client in clients:
        params = {"room": "room", "token": f"{code}~at node {client.node.name}".replace(" ", "-")}
        request = {"jsonrpc": "2.0", "id": 1, "method": "join", "params": params}
        client.node.plane.messages.received(client, client._codec.encode(request))
    cluster.advance(1.0)
    assert sorted("result" in client.replies[1] for client in clients) == [False, True]


def test_invitation_and_its_use_count_survive_a_restart_of_all_nodes(cluster: Cluster) -> None:
    olga = cluster.enter_at("a", "olga", role="owner")
    code = olga.call("createInvitation", uses=2)["code"]
    assert ask(cluster, "b", code, "anna") == "in"
    for name in "abc":
        cluster.kill(name)
    for name in "abc":
        cluster.start(name)
    cluster.advance(3.0)
    assert [ask(cluster, "c", code, own) for own in ("ben", "carl", "anna")] == ["in", "used", "in"]


def test_invitation_revoked_during_a_partition_is_revoked_at_all_nodes_after_healing(cluster: Cluster) -> None:
    olga = cluster.enter_at("a", "olga", role="owner")
    cluster.enter_at("c", "carla")
    invitation = olga.call("createInvitation", uses=5)
    cluster.partition("ab", "c")
    cluster.advance(5.0)
    assert ask(cluster, "c", invitation["code"], "during") == "in"
    olga.call("revokeInvitation", id=invitation["id"])
    assert ask(cluster, "c", invitation["code"], "later") == "in"
    cluster.heal_partition()
    cluster.advance(10.0)
    assert [ask(cluster, node, invitation["code"], "after") for node in "abc"] == ["revoked"] * 3


def test_invitation_used_on_both_sides_of_a_partition_keeps_only_its_first_guests(cluster: Cluster) -> None:
    """More guests than `uses` may come in while the cluster is cut. Afterwards the later ones cannot come back."""
    code = cluster.enter_at("a", "olga", role="owner").call("createInvitation", uses=4)["code"]
    cluster.enter_at("c", "carla")
    assert ask(cluster, "b", code, "early") == "in"
    cluster.partition("ab", "c")
    cluster.advance(5.0)
    sides = {"a": ("anna", "ada"), "c": ("carl", "cleo", "cora")}
    for node, guests in sides.items():
        assert [ask(cluster, node, code, guest) for guest in guests] == ["in"] * len(guests)
        cluster.advance(0.1)
    cluster.heal_partition()
    cluster.advance(10.0)
    for node in "abc":
        assert ask(cluster, node, code, f"stranger-{node}") == "used"
        assert [ask(cluster, node, code, each) for each in ("early", *sides["a"], *sides["c"])] == ["in"] * 4 + [
            "used"
        ] * 2
