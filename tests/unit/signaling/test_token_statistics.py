"""Statistics of token refusals, which name the main cause when most tokens are refused."""

import pytest

from harness.simulation.clock import Clock
from palaver.signaling.handlers.auth import MINUTE, NORMAL_REFUSALS, STATISTICS_MINUTES, TokenStatistics


@pytest.fixture
def clock() -> Clock:
    return Clock()


def shown(clock: Clock, **outcomes: int) -> TokenStatistics:
    tokens = TokenStatistics(clock)
    for outcome, times in outcomes.items():
        for _ in range(times):
            tokens.count(outcome, f"because of {outcome}")
    return tokens


def test_token_statistics_report_the_most_frequent_refusal_reason(clock: Clock) -> None:
    tokens = shown(clock, accepted=20, token_expired=9, token_invalid=12)
    assert tokens.why_refused() == "because of token_invalid"
    assert tokens.totals == {"accepted": 20, "token_expired": 9, "token_invalid": 12}


def test_token_statistics_report_no_problem_if_refusals_are_few_or_not_the_majority(clock: Clock) -> None:
    assert shown(clock, token_expired=NORMAL_REFUSALS).why_refused() is None
    assert shown(clock, token_expired=20, accepted=20).why_refused() is None


def test_token_statistics_forget_refusals_after_some_minutes(clock: Clock) -> None:
    tokens = shown(clock, token_expired=20)
    clock.now += (STATISTICS_MINUTES - 1) * MINUTE
    assert tokens.why_refused() == "because of token_expired"
    clock.now += MINUTE
    assert tokens.why_refused() is None
