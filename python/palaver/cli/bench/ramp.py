"""Search for the highest rate that a node sustains: the rate doubles until a step fails, and the interval is then bisected."""

import math
from collections.abc import Callable
from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from palaver.cli.bench.result_warnings import BUSY_SHARE, UNSENT_SHARE, WAITING_SHARE, has_hit_limits, is_rate_limited
from palaver.cli.bench.results import LoadTestResults
from palaver.cli.bench.scenario import JoinsStage, Scenario

FIRST_RATE: Final = 100.0
"""Rate of the first step if the scenario has none, per second."""
MIN_RATE: Final = 1.0
MAX_RATE: Final = 1e6
"""Highest rate that a scenario can have, per second."""
PRECISION: Final = 1.1
"""Ratio between the lowest failed and the highest passed rate at which the search ends."""
MAX_JOINING_CLIENTS: Final = 10_000

Bottleneck = Literal["node", "limits", "load generator"]


class RampStep(Struct, frozen=True, rename="camel"):
    """Summary of one run at a fixed rate."""

    rate: float
    p99: float | None
    """99th percentile of the latency, in ms."""
    cpu_share: float | None
    """Average number of cores that the node used."""
    failure: str | None
    """Reason why the node has not sustained the rate, or None if the step has passed."""


class RampResults(Struct, frozen=True, rename="camel"):
    """Results of a ramp, in the format of `palaver bench --ramp --json`."""

    capacity: float | None
    """Highest rate that has passed, per second. None if no rate has passed, or if the node has failed."""
    limited_by: Bottleneck | None
    """Bottleneck at the lowest rate that has failed. None if the search has not come to its end."""
    max_latency_ms: float
    steps: list[RampStep]
    results: LoadTestResults | None
    """Results at the highest rate that has passed."""
    notes: list[str]
    """Warnings of the lowest rate that has failed, or of the run with the errors."""
    errors: list[str]


def find_capacity(
    scenario: Scenario,
    run: Callable[[Scenario], LoadTestResults],
    *,
    is_stopped: Callable[[], bool] = lambda: False,
    on_step: Callable[[RampStep], None] = lambda step: None,
) -> RampResults:
    """Run a scenario of one stage at changing rates. A rate has to fail twice, so that one stall ends no search."""
    steps: list[RampStep] = []
    passed_rate = failed_rate = None
    passed = failed = None
    errors: list[str] = []
    has_seen_limits = False
    rate: float | None = scenario.stage[0].rate or FIRST_RATE
    while rate is not None and not is_stopped():
        results = run(_at_rate(scenario, rate))
        if is_stopped():
            break
        if results.has_outage or (passed is None and results.is_empty):
            errors, failed = results.errors, results
            break
        step = _summarize(results, rate, scenario.max_latency_ms)
        is_repetition = bool(steps) and steps[-1].rate == rate
        has_seen_limits |= has_hit_limits(results)
        steps.append(step)
        on_step(step)
        if step.failure is None:
            passed_rate, passed = rate, results
        elif is_repetition:
            failed_rate, failed = rate, results
        else:
            continue
        rate = _next_rate(passed_rate, failed_rate)
    if passed is None and not errors:
        errors = [f"no rate has passed: {steps[-1].failure}" if steps else "the ramp was stopped during its first step"]
    return RampResults(
        capacity=None if errors else passed_rate,
        limited_by=_bottleneck(failed, has_seen_limits) if failed is not None and rate is None else None,
        max_latency_ms=scenario.max_latency_ms,
        steps=steps,
        results=passed,
        notes=failed.notes if failed else [],
        errors=errors,
    )


def _next_rate(passed: float | None, failed: float | None) -> float | None:
    """Return the rate of the next step, given the highest passed and the lowest failed rate, or None at the end of the search."""
    if passed is None:
        return failed / 4 if failed is not None and failed / 4 >= MIN_RATE else None
    if failed is None:
        return min(2 * passed, MAX_RATE) if passed < MAX_RATE else None
    return math.sqrt(passed * failed) if failed / passed > PRECISION else None


def _at_rate(scenario: Scenario, rate: float) -> Scenario:
    (stage,) = scenario.stage
    if isinstance(stage, JoinsStage) and not stage.audience:
        # Enough clients for joins of twice the allowed latency (Little's law), so that their number is no bottleneck.
        needed = math.ceil(2 * rate * scenario.max_latency_ms / 1000)
        stage = replace(stage, clients=max(stage.clients, min(needed, MAX_JOINING_CLIENTS)))
    return replace(scenario, stage=[replace(stage, rate=rate)])


def _summarize(results: LoadTestResults, rate: float, max_latency_ms: float) -> RampStep:
    (stage,) = results.stages
    p99 = stage.latency.p99 if stage.latency else None
    unsent = stage.left_out + stage.overdue
    if is_rate_limited(stage, results):
        failure = "the node's rate limits were hit"
    elif results.errors:
        failure = results.errors[0]
    elif missing := stage.undrained + stage.cut:
        failure = f"{missing:,} deliveries were missing at the end"
    elif p99 is None:
        failure = "nothing arrived"
    elif p99 > max_latency_ms:
        failure = f"p99 is above {max_latency_ms:g} ms"
    elif unsent > stage.sent * UNSENT_SHARE:
        failure = f"{unsent:,} messages were not sent"
    else:
        failure = None
    return RampStep(rate, p99, results.server.cpu_share if results.server else None, failure)


def _bottleneck(results: LoadTestResults, has_seen_limits: bool) -> Bottleneck:
    # Slightly above a rate limit, a step can end before a refusal has shown why the node drops messages.
    if has_hit_limits(results) or (has_seen_limits and results.stages[0].lost):
        return "limits"
    if (results.load_cpu_share or 0) >= BUSY_SHARE or (results.load_waited_share or 0) >= WAITING_SHARE:
        return "load generator"
    return "node"
