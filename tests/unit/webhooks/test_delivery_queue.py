"""DeliveryQueue: order per room, backoff and expiry."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.webhooks.schedule import MAX_BACKOFF_SECONDS, MIN_BACKOFF_SECONDS, DeliveryQueue, backoff


def schedule(*events: tuple[int, str], deadline: float = 100.0) -> DeliveryQueue:
    made = DeliveryQueue(deadline, lambda: 1.0)
    for number, life in events:
        made.add(number, life, 0.0)
    return made


def test_failed_webhook_delivery_blocks_only_its_own_room() -> None:
    queue = schedule((1, "a"), (2, "a"), (3, "b"))
    assert queue.take_next(0) == 1
    assert queue.failed(1, now=0, wall=0) is False
    assert [queue.take_next(0), queue.take_next(0)] == [3, None]
    assert queue.next_due() == MIN_BACKOFF_SECONDS
    assert queue.take_next(MIN_BACKOFF_SECONDS - 0.01) is None
    assert queue.take_next(MIN_BACKOFF_SECONDS) == 1


def test_requeued_webhook_delivery_is_taken_next_and_is_not_a_failure() -> None:
    queue = schedule((1, "a"), (2, "a"), (3, "b"), (4, "c"))
    assert [queue.take_next(0), queue.take_next(0)] == [1, 3]
    queue.put_back(1)
    assert [queue.take_next(0), queue.take_next(0), queue.take_next(0)] == [1, 4, None]
    assert queue.failed(1, now=0, wall=0) is False
    assert queue.next_due() == MIN_BACKOFF_SECONDS, "that it was put back does not count as a failure"


def test_webhook_retry_backoff_doubles_up_to_a_limit_and_resets_after_success() -> None:
    queue = schedule((1, "a"), (2, "a"), deadline=1e9)
    now, pauses = 0.0, []
    for _ in range(10):
        assert queue.take_next(now) == 1
        queue.failed(1, now, now)
        due = queue.next_due()
        assert due is not None
        pauses.append(due - now)
        now = due
    assert pauses == [0.5, 1, 2, 4, 8, 16, 32, 60, 60, 60]
    queue.take_next(now)
    queue.delivered(1)
    queue.take_next(now)
    queue.failed(2, now, now)
    assert queue.next_due() == now + MIN_BACKOFF_SECONDS


def test_expired_webhook_delivery_is_dropped_after_one_attempt() -> None:
    queue = schedule((1, "a"), (2, "a"))
    assert queue.take_next(0) == 1
    assert queue.failed(1, now=0, wall=100) is True
    assert queue.take_next(0) == 2
    assert len(queue) == 1


def test_webhook_queue_reports_the_creation_time_of_its_oldest_undelivered_event() -> None:
    queue = DeliveryQueue(100.0, lambda: 1.0)
    assert queue.oldest() is None
    for number, life, created in ((1, "a", 5.0), (2, "b", 6.0), (3, "a", 7.0)):
        queue.add(number, life, created)
    assert queue.oldest() == 5.0
    assert queue.take_next(0) == 1
    queue.delivered(1)
    assert queue.oldest() == 6.0


def test_trimming_the_webhook_queue_drops_queued_deliveries_but_not_those_in_flight() -> None:
    queue = schedule((1, "a"), (2, "a"), (3, "b"), (4, "a"), (5, "c"))
    assert queue.take_next(0) == 1
    assert queue.drop_until(3) == 2
    assert len(queue) == 3
    queue.add(6, "b", 0.0)
    queue.delivered(1)
    taken = [queue.take_next(0) for _ in range(4)]
    assert taken == [6, 5, 4, None]


def test_webhook_retry_backoff_of_a_room_resets_when_all_its_events_are_dropped() -> None:
    queue = schedule((1, "a"), (2, "b"))
    queue.take_next(0)
    queue.failed(1, now=0, wall=0)
    assert queue.drop_until(2) == 2
    assert queue.take_next(100) is None
    assert queue.next_due() is None
    queue.add(3, "a", 0.0)
    assert queue.take_next(100) == 3


@given(st.integers(1, 1000), st.floats(0, 1))
def test_webhook_retry_backoff_stays_within_its_bounds(failures: int, chance: float) -> None:
    assert MIN_BACKOFF_SECONDS / 2 <= backoff(failures, chance) <= MAX_BACKOFF_SECONDS


@pytest.mark.parametrize("seed", range(20))
def test_all_webhook_events_arrive_in_order_per_room_despite_random_failures(seed: int) -> None:
    chance = random.Random(seed)
    queue = DeliveryQueue(1e9, chance.random)
    for number in range(60):
        queue.add(number, f"room{number % 7}", 0.0)
    now = 0.0
    under_way: list[int] = []
    arrived: list[int] = []
    while len(queue):
        number = queue.take_next(now)
        if number is not None:
            under_way.append(number)
        elif under_way:
            one = under_way.pop(chance.randrange(len(under_way)))
            if chance.random() < 0.4:
                queue.failed(one, now, now)
            else:
                queue.delivered(one)
                arrived.append(one)
        else:
            due = queue.next_due()
            assert due is not None
            now = due
    assert sorted(arrived) == list(range(60))
    for room in range(7):
        of_room = [number for number in arrived if number % 7 == room]
        assert of_room == sorted(of_room)
