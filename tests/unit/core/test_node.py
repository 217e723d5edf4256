import pytest

from palaver.core import ArgumentError, Node, NodeMetadata


def test_gossip_node_defaults_to_alive_at_incarnation_0_without_a_heartbeat() -> None:
    node = Node("a")
    assert (node.node_id, node.incarnation, node.status, node.last_heartbeat) == ("a", 0, "alive", 0.0)
    assert node.metadata == NodeMetadata()


def test_last_heartbeat_time_of_a_gossip_node_never_decreases() -> None:
    node = Node("a", last_heartbeat=2.0)
    assert node.heartbeat(5.0) == 5.0
    assert node.heartbeat(4.0) == 5.0
    assert Node("a").heartbeat() > 0.0


def test_gossip_node_repr_looks_like_its_constructor_call() -> None:
    assert repr(Node("a", 3, "suspect", 1.5)) == 'Node("a", incarnation=3, status="suspect", last_heartbeat=1.500)'
    assert repr(NodeMetadata("eu", "b")) == 'NodeMetadata(region="eu", zone="b")'


def test_node_metadata_is_compared_and_hashed_by_value() -> None:
    assert NodeMetadata("eu", "b") == NodeMetadata("eu", "b") != NodeMetadata("eu", "c")
    assert len({NodeMetadata("eu"), NodeMetadata("eu")}) == 1


@pytest.mark.parametrize("arguments", [("", 0), ("a", -1), ("a", 0, "gone"), ("a", 0, "alive", -1.0)])
def test_gossip_node_constructor_refuses_invalid_fields(arguments: tuple) -> None:
    with pytest.raises(ArgumentError):
        Node(*arguments)
