"""The delivery queue tells a receiver's refusals from its outages, in virtual time."""

import random
from collections import deque

import pytest

from palaver.webhooks.schedule import REPEATED_EVENTS, DeliveryQueue

REQUEST_SECONDS = 0.05
DEADLINE_SECONDS = 3_000


def deliver(times, refuses, chance, attempts=5, kept=None):
    """Queue an event of one room at each of `times`. Return the arrivals as number and time, and the count of requests."""
    queue, future = DeliveryQueue(DEADLINE_SECONDS, chance.random), deque(enumerate(times, 1))
    now, arrivals, requests = 0.0, [], 0
    while queue or future:
        number = queue.take_next(now)
        if number is None:
            now = min(due for due in (queue.next_due(), future[0][1] if future else None) if due is not None)
        while future and future[0][1] <= now:
            added, created = future.popleft()
            queue.add(added, "room", created)
            if kept:
                queue.drop_until(added - kept)
        if number is None:
            continue
        if not queue.has_arrived(number):
            now, requests = now + REQUEST_SECONDS, requests + 1
            if refuses(number, now):
                queue.refused(number, now, now, attempts)
                continue
            arrivals.append((number, now))
        queue.accepted(number)
    return arrivals, requests


def test_event_that_has_stepped_aside_is_retried_rarely_until_its_deadline():
    for seed in range(20):
        chance, attempts = random.Random(seed), []

        def refuses(number, now, attempts=attempts):
            attempts += [now] * (number == 1)
            return number == 1

        assert [number for number, _ in deliver([0, 0], refuses, chance, 1)[0]] == [2]
        assert attempts[-1] >= DEADLINE_SECONDS > attempts[-2] and len(attempts) < 20, seed


def test_refused_events_arrive_once_the_receiver_is_mended():
    for seed in range(50):
        chance = random.Random(seed)
        times, refused = random_times(chance, 40, 500), set(chance.sample(range(1, 40), chance.randrange(1, 39)))
        arrivals, _ = deliver(times, lambda number, now, refused=refused: number in refused and now < 600, chance)
        assert [number for number, _ in arrivals] == sorted({*range(1, 41)} - refused) + sorted(refused), seed


def random_times(chance, count, seconds):
    return sorted(chance.uniform(0, seconds) for _ in range(count))


@pytest.mark.parametrize("attempts", [1, 5])
def test_events_that_the_receiver_accepts_arrive_once_in_order_and_soon(attempts):
    for seed in range(50):
        chance = random.Random(seed)
        times, refused = random_times(chance, 40, 2_000), set(chance.sample(range(1, 41), chance.randrange(40)))
        arrivals, _ = deliver(times, lambda number, _, refused=refused: number in refused, chance, attempts)
        assert [number for number, _ in arrivals] == sorted({*range(1, 41)} - refused), seed
        assert max(time - times[number - 1] for number, time in arrivals) < 3 * attempts, seed


@pytest.mark.parametrize("attempts", [1, 5])
def test_outage_with_error_statuses_loses_no_event_and_ends_in_order(attempts):
    repeats = 0
    for seed in range(200):
        chance = random.Random(seed)
        outage, refused = random_times(chance, 2, 60), set(chance.sample(range(1, 61), chance.choice([0, 3, 30])))

        def refuses(number, now, outage=outage, refused=refused):
            return number in refused or outage[0] < now < outage[1]

        numbers = [number for number, _ in deliver(random_times(chance, 60, 50), refuses, chance, attempts)[0]]
        last_arrivals = [*dict.fromkeys(reversed(numbers))][::-1]
        assert last_arrivals == sorted({*range(1, 61)} - refused), seed
        repeats += len(numbers) - len(last_arrivals)
    assert repeats, "no outage has ended just before a probe"


def test_requests_during_an_outage_grow_only_linearly_with_the_backlog():
    chance = random.Random(0)
    arrivals, requests = deliver(random_times(chance, 1_000, 1_000), lambda _, now: now < 2_000, chance)
    assert len(arrivals) == 1_000
    assert requests < 1_000 * (REPEATED_EVENTS + 2)


def test_full_queue_keeps_its_newest_events_during_probes():
    for seed in range(50):
        chance = random.Random(seed)
        kept = chance.randint(1, 10)
        arrivals, _ = deliver(random_times(chance, 100, 10), lambda _, now: now < 100, chance, 1, kept)
        assert [number for number, _ in arrivals][-kept:] == [*range(101 - kept, 101)], seed
