"""The schedule of orders keeps the limits of Let's Encrypt, whatever fails and whenever the node restarts."""

import random

import msgspec
import pytest

from harness.suite.suites import seeds
from palaver.gateway.certificates.schedule import DAY, HOUR, ORDER_SECONDS, OrderHistory, Period, renewal_time

START = 1_800_000_000.0
LIFETIME = 90 * DAY
OUTCOMES = ("invalid", "crash in validation", "rate limit", "outage", "lost file")


def restart(history):
    return msgspec.json.decode(msgspec.json.encode(history), type=OrderHistory)


def most_within(times, seconds):
    return max((sum(start <= time < start + seconds for time in times) for start in times), default=0)


@pytest.mark.parametrize("seed", seeds(40, quick=10))
def test_orders_stay_within_the_limits_through_failures_and_restarts(seed):
    chance = random.Random(seed)
    weights = [chance.random() ** 3 for _ in OUTCOMES]
    history, now, paused_until = OrderHistory(), START, 0.0
    failed = []  # as the authority counts them
    for outcome in chance.choices(OUTCOMES, weights, k=150):
        history = restart(history).clamp(now)
        now = max(now + 1, history.next_order_time())
        assert now >= paused_until
        history = history.with_order(now)
        now += chance.choice((0, chance.uniform(0, ORDER_SECONDS)))
        if outcome in ("invalid", "crash in validation"):
            failed.append(now)
        elif outcome == "rate limit":
            seconds = chance.uniform(1, DAY)
            history, paused_until = history.with_pause(now, seconds), now + seconds
        elif outcome == "lost file":
            history = history.with_success(now)
        if chance.random() < 0.5:
            history = history.without_back_off()
    assert most_within(failed, HOUR) <= 5


def test_first_retry_follows_after_a_minute_and_none_takes_more_than_six_hours():
    history, now, delays = OrderHistory(), START, []
    for _ in range(50):
        history = history.with_order(now)
        delays.append(history.next_order_time() - now)
        now += delays[-1]
    assert (delays[0], max(delays)) == (60, 6 * HOUR)


@pytest.mark.parametrize("lifetime", [60, DAY, 160 * HOUR, 45 * DAY, LIFETIME])
def test_limits_never_delay_a_regular_renewal(lifetime):
    history, now = OrderHistory(), START
    for _ in range(30):
        assert history.next_order_time(lifetime) <= now
        history = history.with_order(now).with_success(now)
        now = renewal_time(Period(now, lifetime))


def test_clock_that_is_set_back_does_not_prolong_a_delay():
    history = OrderHistory().with_order(START + 365 * DAY).with_pause(START + 365 * DAY, HOUR)
    assert history.clamp(START).next_order_time() == START + HOUR


@pytest.mark.parametrize(("suggested", "day"), [(None, 60), (5 * DAY, 5), (70 * DAY, 70), (100 * DAY, 81)])
def test_renewal_follows_the_authority_but_precedes_the_expiry(suggested, day):
    assert renewal_time(Period(0, LIFETIME), suggested) == day * DAY
