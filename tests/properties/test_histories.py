"""Tests of the promises about decisions, leases, locks, events and messages, as clients see them during simulated faults.

`python tests/soak/histories.py --seed N` prints the history of a seed, and `make soak-histories` checks ten thousand.
"""

from __future__ import annotations

from functools import cache

import pytest

from harness.history import KINDS, Violation, judge
from harness.history_workload import FAULTS
from harness.simulated_histories import scenario_of, simulate

SEEDS = (*range(30), 37, 59, 63)


@cache
def violations_of(seed: int) -> list[Violation]:
    return [violation for history in simulate(scenario_of(seed)) for violation in judge(history)]


@pytest.mark.parametrize("kind", KINDS)
def test_no_history_has_a_violation(kind: str) -> None:
    assert [(seed, found.detail) for seed in SEEDS for found in violations_of(seed) if found.kind == kind] == []


def test_the_seeds_cover_every_fault_and_cluster() -> None:
    scenarios = [*map(scenario_of, SEEDS)]
    assert {fault for scenario in scenarios for fault in scenario.faults} == {*FAULTS}
    assert len({(scenario.machines, scenario.partition) for scenario in scenarios}) == 8
    assert any(scenario.has_workers for scenario in scenarios)


def test_a_seed_repeats_its_history_in_which_all_clients_have_had_their_turn() -> None:
    call, locked = simulate(scenario_of(0))
    assert [call, locked] == simulate(scenario_of(0))
    assert {grant.lease for grant in call.grants} == {"wheel", "floor"}
    assert all(any(request.error is None for request in requests) for requests in (call.decisions, call.messages))
    assert any(visit.error == "room_locked" for visit in locked.visits)
