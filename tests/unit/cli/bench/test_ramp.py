"""Search for a node's capacity, against a model of a node."""

from collections.abc import Callable
from typing import Any

import pytest
from msgspec.structs import replace

from palaver.cli.bench.ramp import PRECISION, find_capacity
from palaver.cli.bench.results import LoadTestResults, RejectionSummary, StageResults, latency_of
from palaver.cli.bench.scenario import JoinsStage, Scenario, load_preset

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
def test_load_ramp_finds_a_node_capacity_above_or_below_its_starting_rate(capacity: int) -> None:
    ramp = find_capacity(RELAY, node(capacity))
    assert ramp.capacity is not None and capacity / PRECISION <= ramp.capacity <= capacity
    assert (ramp.limited_by, ramp.errors) == ("node", [])


def test_load_ramp_continues_after_a_single_stall_of_the_node() -> None:
    stalls = [results(900)]
    ramp = find_capacity(RELAY, lambda scenario: stalls.pop() if stalls else node(1000)(scenario))
    assert ramp.capacity is not None and ramp.capacity > 900


def test_load_ramp_reports_a_saturated_load_generator_as_the_bottleneck() -> None:
    assert find_capacity(RELAY, node(1000, load_cpu_share=1.0)).limited_by == "load generator"


def test_load_ramp_that_hits_a_rate_limit_reports_limits_as_the_bottleneck() -> None:
    refusals = [RejectionSummary("rate_limited", 9, "")]
    assert find_capacity(RELAY, node(1000, refusals=refusals)).limited_by == "limits"


def test_load_ramp_reports_no_capacity_if_the_node_exits_during_the_run() -> None:
    ramp = find_capacity(RELAY, node(1000, has_outage=True, errors=["ended"]))
    assert (ramp.capacity, ramp.limited_by, ramp.errors) == (None, None, ["ended"])


def test_load_ramp_is_an_error_if_no_rate_meets_the_latency_limit() -> None:
    assert find_capacity(RELAY, node(0)).errors == ["no rate has passed: p99 is above 100 ms"]


def test_interrupted_load_ramp_keeps_its_last_complete_step_and_names_no_bottleneck() -> None:
    runs: list[Scenario] = []
    ramp = find_capacity(RELAY, lambda scenario: runs.append(scenario) or results(1), is_stopped=lambda: len(runs) > 2)
    assert (ramp.capacity, ramp.limited_by, ramp.errors) == (200, None, [])


def test_load_ramp_of_room_joins_adds_clients_as_the_rate_rises() -> None:
    runs: list[Scenario] = []
    find_capacity(load_preset("joins"), lambda scenario: runs.append(scenario) or node(3000)(scenario))
    (stage,) = runs[-1].stage
    assert isinstance(stage, JoinsStage) and stage.clients > 500
