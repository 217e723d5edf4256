"""Tests of the promises about sessions, decisions, leases, locks, events and messages, as clients see them in simulated faults.

`python tests/soak/histories.py --seed N` prints the history of a seed, and `make soak-histories` checks thousands.
"""

from collections import Counter
from collections.abc import Collection
from itertools import permutations

import pytest

from harness.histories.history_excuses import describe_excuses
from harness.histories.history_faults import FAULTS, INTRUSION
from harness.histories.history_judge import judge
from harness.histories.history_testbed import Scenario
from harness.histories.simulated_histories import SimulatedTestbed, scenario_of, simulate

CI_SEEDS = range(27)


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(CI_SEEDS[:4], id="quick"),
        pytest.param(CI_SEEDS[4:], id="slow", marks=[pytest.mark.slow, pytest.mark.untimed]),
        pytest.param(range(CI_SEEDS.stop, 90), id="soak", marks=pytest.mark.soak),
    ],
)
def test_no_history_has_a_violation(seeds: range) -> None:
    verdicts = {seed: judge(*simulate(scenario_of(seed))) for seed in seeds}
    print(describe_excuses(sum((verdict.excuses for verdict in verdicts.values()), Counter())))
    assert {seed: verdict.violations for seed, verdict in verdicts.items() if verdict.violations} == {}


def test_the_seeds_of_ci_cover_every_fault_and_cluster() -> None:
    scenarios = [*map(scenario_of, CI_SEEDS)]
    assert {fault for scenario in scenarios for fault in scenario.faults} == {*FAULTS, INTRUSION}
    assert len({(scenario.machines, scenario.partition) for scenario in scenarios}) == 8
    assert any(scenario.has_workers for scenario in scenarios)


def test_both_rooms_are_audited_after_each_fault() -> None:
    for history in simulate(Scenario(0, 2, "serve", ("pair_off", "cut_power"))):
        assert len(history.outages) == 2
        for outage in history.outages:
            assert any(outage.repaired < audit.sent < outage.ended for audit in history.audits)


RARE_SEEDS = {
    "a node that is added during a partition replaces the missing voter": 403,
    "all sessions of a locked room expire while it has no majority": 677,
    "the new link with a lost owner ends before the owner's status": 691,
    "the chat closes between a resume and its repetitions": 1231,
    "an abandoned resume arrives late at the other side": 1750,
    "the owner closes its new link with a restarted node": 2506,
    "the chat is closed when a sender repeats a message": 2779,
    "a thawed home has an old request of a suspended session": 5042,
    "only another member has recently reached the session's owner": 5136,
    "a restarted node claims a room while its link with the replica's holder is replaced": 5766,
    "a closed chat delays the repetition of a message that one client has got": 6674,
    "an abandoned socket follows the room before a resume is answered": 9059,
}


@pytest.mark.slow
@pytest.mark.untimed
@pytest.mark.parametrize("situation", RARE_SEEDS)
def test_rare_history_has_no_violation(situation: str) -> None:
    assert judge(*simulate(scenario_of(RARE_SEEDS[situation]))).violations == []


class ProxiedTestbed(SimulatedTestbed):
    """Testbed whose links pass a proxy, which closes both ends of a link when the network splits."""

    def split(self, *sides: Collection[str]) -> None:
        super().split(*sides)
        for one, other in permutations(self.cluster.nodes.values(), 2):
            if not any(one.name in side and other.name in side for side in sides):
                self.cluster.network.end(one.memory_links.ways[other.member.node], is_complete=True)


@pytest.mark.slow
@pytest.mark.untimed
def test_no_history_has_a_violation_when_a_proxy_closes_the_links() -> None:
    for seed in range(6):
        scenario = Scenario(seed, 2 + seed // 3, "serve", ("split_brain",))
        assert judge(*simulate(scenario, ProxiedTestbed(scenario))).violations == []


def test_a_seed_repeats_its_history_in_which_all_clients_have_had_their_turn() -> None:
    call, locked = simulate(scenario_of(0))
    assert [call, locked] == simulate(scenario_of(0))
    assert {grant.lease for grant in call.grants} >= {"wheel", "floor"}
    assert all(any(request.error is None for request in requests) for requests in (call.decisions, call.messages))
    assert any(visit.error == "room_locked" for visit in locked.visits)
