"""simulate: a history in virtual time, from Python."""

import tomllib
from pathlib import Path

import pytest

from palaver.core import ArgumentError, simulate, simulation_scenarios

CRASH = """
title = "one crash"
nodes = 12
seconds = 20
[[faults]]
at = 2
kind = "crash"
nodes = 1
[[bars]]
measure = "unreachable_99"
of = "median"
at_most = 5
[[bars]]
measure = "rumour_99"
of = "median"
at_most = 1
"""


def test_gossip_simulation_detects_a_crash_and_checks_its_thresholds() -> None:
    shares: list[float] = []
    found = simulate(CRASH, seed=3, progress=shares.append)
    assert (found["title"], found["nodes"], found["seed"], found["rules"]) == ("one crash", 12, 3, "palaver")
    unreachable = found["measures"]["unreachable_99"]
    assert 0 < unreachable < 5
    assert found["measures"]["false_dead"] == 0
    assert found["bars"] == [("unreachable_99", 5.0, unreachable, True), ("rumour_99", 1.0, None, False)]
    assert shares == sorted(shares)
    assert shares[-1] == 1.0
    at, running, views, *sizes = found["samples"][0]
    assert (running, views, sizes) == (12, 1, [12.0, 12.0, 12.0])
    assert at <= 1.0
    assert found["samples"][-1][1] == 11
    assert found["spread"][-1][1] == 1.0


def test_gossip_simulation_can_override_the_node_count_and_protocol_of_a_scenario() -> None:
    found = simulate("crash-100", 10, rules="memberlist")
    assert (found["nodes"], found["rules"]) == (10, "memberlist")


def test_exception_in_the_progress_callback_ends_the_gossip_simulation() -> None:
    calls: list[float] = []

    def enough(share: float) -> None:
        calls.append(share)
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        simulate(CRASH, progress=enough)
    assert len(calls) == 1


def test_bundled_gossip_simulation_scenarios_match_their_toml_files() -> None:
    scenarios = simulation_scenarios()
    files = Path(__file__).parents[3] / "rust/lab/sim/scenarios"
    assert scenarios == {file.stem: file.read_text("utf-8") for file in files.glob("*.toml")}
    assert all(tomllib.loads(text)["title"] for text in scenarios.values())


@pytest.mark.parametrize(
    ("arguments", "rule"),
    [
        ({"scenario": "crush"}, "there is no scenario"),
        ({"scenario": "title = 3"}, "title"),
        ({"scenario": CRASH, "nodes": 2}, "3 to 5000 nodes"),
        ({"scenario": CRASH, "rules": "raft"}, "one of palaver, memberlist, swim"),
        ({"scenario": CRASH, "sample_every": 0.0}, "sample_every"),
    ],
)
def test_gossip_simulator_rejects_invalid_arguments(arguments: dict[str, object], rule: str) -> None:
    with pytest.raises(ArgumentError, match=rule):
        simulate(**arguments)  # type: ignore[arg-type] # wrong on purpose
