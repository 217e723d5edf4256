import pytest

from palaver.core import ArgumentError, FanoutStrategy, GossipStrategy


def test_gossip_target_selection_is_reproducible_with_a_random_seed() -> None:
    assert FanoutStrategy(seed=1).select_targets(range(10_000), 3) == [8114, 7470, 1001]


def test_gossip_target_selection_differs_between_instances_without_a_random_seed() -> None:
    nodes = list(range(10**6))
    assert FanoutStrategy().select_targets(nodes, 8) != FanoutStrategy().select_targets(nodes, 8)


def test_node_with_weight_zero_is_never_selected_as_a_gossip_target() -> None:
    assert set(FanoutStrategy().select_targets("abc", 3, weights=[1, 0, 3])) == {"a", "c"}


@pytest.mark.parametrize("weights", [[1.0], [1, 2, -1], [1, 2, float("inf")]])
def test_gossip_target_selection_refuses_weights_that_do_not_match_the_nodes(weights: list[float]) -> None:
    with pytest.raises(ArgumentError, match="weight"):
        FanoutStrategy().select_targets("abc", 1, weights=weights)


def test_gossip_peer_selection_honors_node_weights() -> None:
    assert GossipStrategy().select_peers("abc", 2, weights=[0, 1, 0]) == ["b"]
    with pytest.raises(ArgumentError, match="one weight for each node"):
        GossipStrategy().select_peers("abc", 3, weights=[1.0])


def test_gossip_peer_selection_picks_from_all_peers_if_no_location_is_given() -> None:
    strategy = GossipStrategy(seed=1)
    assert {strategy.select_peer("abc") for _ in range(100)} == set("abc")
    assert strategy.select_peer([]) is None
