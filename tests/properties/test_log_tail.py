"""EventLogTail, compared with a deque as its model."""

from collections import deque
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.native import EventLogTail

steps = st.one_of(
    st.tuples(st.just("entry"), st.integers(0, 60)),
    st.tuples(st.just("frame"), st.integers(0, 60)),
    st.tuples(st.just("shorten"), st.integers(0, 12)),
)


@given(st.integers(0, 8), st.integers(0, 100), st.lists(steps, max_size=60), st.integers(0, 12))
def test_event_log_tail_matches_a_deque_bounded_by_count_and_bytes(
    max_entries: int, max_bytes: int, script: list[tuple[str, int]], count: int
) -> None:
    tail, naive = EventLogTail(7, max_entries, max_bytes), deque[tuple[Any, int]]()
    for number, (step, size) in enumerate(script):
        most = max_entries
        if step == "entry":
            entry = object()
            tail.keep(entry, size)
            naive.append((entry, size))
        elif step == "frame":
            kept = str(number), bytes([number]) * size
            tail.keep_frame(kept[1], kept[0])
            naive.append((kept, size))
        else:
            tail.shorten(size)
            most = size
        while len(naive) > most or sum(size for _, size in naive) > max_bytes:
            naive.popleft()
        assert len(tail) == len(naive)
        assert (tail.epoch, tail.seq) == (7, sum(step != "shorten" for step, _ in script[: number + 1]))
        assert tail.newest(count) == [kept for kept, _ in naive][max(len(naive) - count, 0) :]


def test_event_log_rejects_an_entry_size_that_overflows_its_byte_counter() -> None:
    tail = EventLogTail(1, 2, 10)
    tail.keep("kept", 5)
    with pytest.raises(OverflowError):
        tail.keep("too large", 1 << 64)
    with pytest.raises(ValueError, match="the size is too large"):
        tail.keep("too large", (1 << 64) - 1)
    assert tail.newest(2) == ["kept"]
