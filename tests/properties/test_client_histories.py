"""Tests of the laws of the shipped clients (`harness/histories/shipped/judge.py`), in simulated faults with default timers.

`python tests/soak/client_histories.py --seed N` prints the history of a seed.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from harness.browsers.page_modules import needs_node
from harness.histories.shipped.history import Language, trace
from harness.histories.shipped.judge import judge
from harness.histories.shipped.testbed import ROOT, Processes, client_processes
from harness.histories.shipped.workload import FAULTS, LANGUAGES, record_history, scenario_of
from harness.releases.earlier_release import RELEASE_0_8, extract, missing_history
from harness.suite.suites import for_soak

pytestmark = [needs_node, pytest.mark.slow, pytest.mark.untimed]
FIRST_SEEDS = range(2 * len(FAULTS))
CI_SEEDS = (2, 3, 6, 9, 10, 11, 17, 20, 21, 25)
"""Seeds with short histories that together have every fault and entrance."""
SOAK_SEEDS = range(FIRST_SEEDS.stop, FIRST_SEEDS.stop + 80)


@pytest.fixture(scope="module")
def processes() -> Iterator[Processes]:
    with client_processes() as started:
        yield started


@pytest.fixture(scope="module")
def processes_of_0_8(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Processes]:
    if reason := missing_history():
        pytest.skip(reason)
    tree = tmp_path_factory.mktemp("release")
    for folder in ("python", "clients/js"):
        (tree / folder).mkdir(parents=True)
        extract(f"{RELEASE_0_8}:{folder}", tree / folder)
    for library in Path(ROOT, "python").rglob("*.so"):
        (tree / library.relative_to(ROOT)).symlink_to(library)
    with client_processes(tree) as started:
        yield started


def assert_laws(processes: Processes, seeds: Sequence[int], languages: Sequence[Language]) -> None:
    for seed in seeds:
        entries = record_history(scenario := scenario_of(seed, languages), processes)
        if violations := judge(entries):
            print(scenario, *trace(entries), sep="\n")
            pytest.fail(f"seed {seed} with {' and '.join(languages)}: {violations[:5]}")


@pytest.mark.parametrize("seed", [*CI_SEEDS, *for_soak(*(seed for seed in FIRST_SEEDS if seed not in CI_SEEDS))])
def test_both_clients_keep_their_laws_in_one_room(processes: Processes, seed: int) -> None:
    assert_laws(processes, [seed], LANGUAGES)


@pytest.mark.parametrize("language", LANGUAGES)
def test_snapshot_with_a_full_log_repeats_no_message(processes: Processes, language: Language) -> None:
    assert scenario_of(521).faults == ("busy_absence", "failover")
    assert_laws(processes, [521], [language])


@pytest.mark.soak
@pytest.mark.parametrize("languages", [LANGUAGES, ["typescript"], ["python"]], ids="+".join)
def test_the_clients_keep_their_laws_with_further_seeds(processes: Processes, languages: Sequence[Language]) -> None:
    assert_laws(processes, SOAK_SEEDS, languages)


def test_the_seeds_of_ci_cover_every_fault_and_entrance() -> None:
    scenarios = [*map(scenario_of, CI_SEEDS)]
    assert {fault for scenario in scenarios for fault in scenario.faults} == {*FAULTS}
    assert len({(scenario.entrance, scenario.logs_in_by_query) for scenario in scenarios}) == 6


def test_a_seed_repeats_its_history(processes: Processes) -> None:
    assert record_history(scenario_of(0), processes) == record_history(scenario_of(0), processes)


@pytest.mark.soak
@pytest.mark.parametrize("language", LANGUAGES)
def test_the_clients_of_release_0_8_break_every_law(processes_of_0_8: Processes, language: Language) -> None:
    """Show that the judge can fail. The nodes are today's."""
    seeds_by_law = defaultdict(list)
    scenarios = [scenario_of(seed, [language]) for seed in FIRST_SEEDS]
    # Today's nodes deliver missed descriptions, so a page's negotiation stalls mostly after an unusable one.
    scenarios += [scenario_of(seed, [language])._replace(faults=("unusable_description",)) for seed in range(100, 106)]
    for scenario in scenarios:
        violations = judge(record_history(scenario, processes_of_0_8))
        laws = {violation.law for violation in violations}
        # A client that has closed or become somebody else lacks tracks, too.
        for law in laws - {2} if laws & {1, 4} else laws:
            seeds_by_law[law].append(scenario.seed)
    print(sorted(seeds_by_law.items()))
    assert seeds_by_law.keys() == {1, 2, 3, 4}
