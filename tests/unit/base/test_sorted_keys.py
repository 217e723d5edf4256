"""`SortedKeys` behaves like a sorted list under insertions and removals."""

import random
from bisect import bisect_right, insort

import pytest

from palaver.base.sorted_keys import MAX_RUN_KEYS, SortedKeys


@pytest.mark.parametrize("most", [3, MAX_RUN_KEYS - 1, 2 * MAX_RUN_KEYS])
def test_sorted_keys_match_a_sorted_list_under_random_changes(most: int) -> None:
    chance = random.Random(most)
    ordered, expected = SortedKeys[int](), list[int]()
    for step in range(3 * most):
        number = chance.randrange(100 * most)
        if number not in expected and chance.random() < (0.8 if len(expected) < most else 0.2):
            ordered.add(number)
            insort(expected, number)
        elif expected:
            ordered.remove(expected.pop(chance.randrange(len(expected))))
        if step % (1 + most // 10) == 0:
            assert [*ordered] == expected
            assert [*reversed(ordered)] == expected[::-1]
            assert [*ordered.after(number)] == expected[bisect_right(expected, number) :]
    for each in expected:
        ordered.remove(each)
    assert not ordered


def test_sorted_keys_stay_ordered_when_read_after_each_insertion() -> None:
    ordered, keys = SortedKeys[int](), random.Random(1).sample(range(10**6), 3 * MAX_RUN_KEYS)
    for key in keys:
        ordered.add(key)
        assert next(ordered.after(key - 1)) == key
    assert [*ordered] == sorted(keys)
