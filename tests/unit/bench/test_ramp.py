"""Search for a node's capacity, against a model of a node."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from palaver.bench.ramp import PRECISION, find_capacity
from palaver.bench.results import LoadTestResults, RejectionSummary, StageResults, latency_of
from palaver.bench.scenario import JoinsStage, Scenario, load_preset

RELAY = load_preset("relay")


def results(latency_ms: int, **changes: Any) -> LoadTestResults:
    latency = latency_of([(latency_ms * 1_000_000, 100)])
    stage = StageResults("relay", 100, 100, 0, 0, 0, 0, 0, 0, 100.0, latency, None, None, None, None)
    healthy = LoadTestResults("relay", "ws://a", 1.0, 2, 0, [stage], None, None, 0.0, None, 0.2, 0.0, [], {}, {}, [])
    return replace(healthy, **changes)


def node(capacity: float, **overload: Any) -> Callable[[Scenario], LoadTestResults]:
    """Return a node that is slow above `capacity`. `overload` are further results of such a step."""
    return lambda scenario: results(1) if (scenario.stage[0].rate or 0) <= capacity else results(900, **overload)


@pytest.mark.parametrize("capacity", [3, 99, 100, 2_345, 70_000])
def test_a_ramp_finds_the_capacity_above_and_below_its_first_rate(capacity: int) -> None:
    ramp = find_capacity(RELAY, node(capacity))
    assert ramp.capacity is not None and capacity / PRECISION <= ramp.capacity <= capacity
    assert (ramp.limited_by, ramp.errors) == ("node", [])


def test_one_stall_does_not_end_a_ramp() -> None:
    stalls = [results(900)]
    ramp = find_capacity(RELAY, lambda scenario: stalls.pop() if stalls else node(1000)(scenario))
    assert ramp.capacity is not None and ramp.capacity > 900


def test_a_busy_load_generator_is_not_taken_for_the_limit_of_the_node() -> None:
    assert find_capacity(RELAY, node(1000, load_cpu_share=1.0)).limited_by == "load generator"


def test_ramp_that_hits_a_rate_limit_reports_limits_as_the_bottleneck() -> None:
    refusals = [RejectionSummary("rate_limited", 9, "")]
    assert find_capacity(RELAY, node(1000, refusals=refusals)).limited_by == "limits"


def test_a_node_that_ends_during_a_ramp_has_no_capacity() -> None:
    ramp = find_capacity(RELAY, node(1000, has_outage=True, errors=["ended"]))
    assert (ramp.capacity, ramp.limited_by, ramp.errors) == (None, None, ["ended"])


def test_a_ramp_without_a_passed_step_is_an_error() -> None:
    assert find_capacity(RELAY, node(0)).errors == ["no rate has passed: p99 is above 100 ms"]


def test_a_stopped_ramp_keeps_its_last_complete_step_and_names_no_bottleneck() -> None:
    runs: list[Scenario] = []
    ramp = find_capacity(RELAY, lambda scenario: runs.append(scenario) or results(1), is_stopped=lambda: len(runs) > 2)
    assert (ramp.capacity, ramp.limited_by, ramp.errors) == (200, None, [])


def test_a_ramp_of_joins_adds_clients_with_the_rate() -> None:
    runs: list[Scenario] = []
    find_capacity(load_preset("joins"), lambda scenario: runs.append(scenario) or node(3000)(scenario))
    (stage,) = runs[-1].stage
    assert isinstance(stage, JoinsStage) and stage.clients > 500
