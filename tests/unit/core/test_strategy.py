import pytest

from palaver.core import ArgumentError, FanoutStrategy, GossipStrategy


def test_a_seed_fixes_the_picks_on_every_platform() -> None:
    assert FanoutStrategy(seed=1).select_targets(range(10_000), 3) == [8114, 7470, 1001]


def test_without_a_seed_the_picks_differ() -> None:
    nodes = list(range(10**6))
    assert FanoutStrategy().select_targets(nodes, 8) != FanoutStrategy().select_targets(nodes, 8)


def test_a_node_without_weight_is_never_picked() -> None:
    assert set(FanoutStrategy().select_targets("abc", 3, weights=[1, 0, 3])) == {"a", "c"}


@pytest.mark.parametrize("weights", [[1.0], [1, 2, -1], [1, 2, float("inf")]])
def test_weights_that_do_not_match_the_nodes_are_refused(weights: list[float]) -> None:
    with pytest.raises(ArgumentError, match="weight"):
        FanoutStrategy().select_targets("abc", 1, weights=weights)


def test_weights_also_apply_to_peer_selection() -> None:
    assert GossipStrategy().select_peers("abc", 2, weights=[0, 1, 0]) == ["b"]
    with pytest.raises(ArgumentError, match="one weight for each node"):
        GossipStrategy().select_peers("abc", 3, weights=[1.0])


def test_any_peer_is_picked_without_a_location() -> None:
    strategy = GossipStrategy(seed=1)
    assert {strategy.select_peer("abc") for _ in range(100)} == set("abc")
    assert strategy.select_peer([]) is None
