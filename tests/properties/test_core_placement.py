"""Properties of rendezvous placement: all nodes compute the same owner for a key."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.core import ArgumentError, rendezvous

weights = st.dictionaries(st.integers(0, 99).map(str), st.integers(0, 9), max_size=20)


@given(st.text(st.characters(codec="utf-8")), weights, st.randoms(use_true_random=False))
def test_rendezvous_hashing_is_independent_of_member_order(key: str, nodes: dict[str, int], random) -> None:
    shuffled = list(nodes.items())
    random.shuffle(shuffled)
    assert rendezvous(key, nodes, 20) == rendezvous(key.encode(), dict(shuffled), 20)


@given(st.binary(), weights)
def test_rendezvous_hashing_ranks_each_node_with_positive_weight_once(key: bytes, nodes: dict[str, int]) -> None:
    order = rendezvous(key, nodes, 99)
    assert sorted(order) == sorted(node for node, weight in nodes.items() if weight)


@given(st.binary(), weights.filter(lambda nodes: any(nodes.values())))
def test_rendezvous_hashing_promotes_the_second_ranked_node_when_the_owner_is_removed(
    key: bytes, nodes: dict[str, int]
) -> None:
    owner, *successors = rendezvous(key, nodes, 99)
    rest = {node: weight for node, weight in nodes.items() if node != owner}
    assert rendezvous(key, rest, 99) == successors


@given(st.binary(), weights, st.integers(1, 9))
def test_rendezvous_hashing_moves_keys_only_to_a_newly_added_node(
    key: bytes, nodes: dict[str, int], weight: int
) -> None:
    before, after = rendezvous(key, nodes), rendezvous(key, nodes | {"new": weight})
    assert after in (before, ["new"])


@pytest.mark.parametrize("weight", [-1, 2**32])
def test_rendezvous_hashing_rejects_a_node_weight_out_of_range(weight: int) -> None:
    with pytest.raises(ArgumentError, match="a weight must be a whole number"):
        rendezvous("room", {"a": weight})
