"""The capacity table and the presets of docs/load-testing.md match the benchmark figures and the documented load."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from harness.program_import import import_program
from palaver.bench.scenario import HeartbeatStage, JoinsStage, RelayStage, TrickleStage, load_preset
from palaver.settings import GatewaySettings

DOCS = Path(__file__).parent.parent / "docs"
capacity = import_program("capacity", "docs")


def numbers(table: str) -> list[float]:
    return [float(each.replace(",", "")) for each in re.findall(r"(?<=\| )[\d.,]+", table)]


def test_the_capacity_table_matches_the_current_benchmark_figures() -> None:
    """To mend: `make docs`. A measurement that comes out a little differently is no reason."""
    page = (DOCS / "load-testing.md").read_text()
    shown = numbers(page.split("<!-- table -->\n")[1].split("\n<!-- /table -->")[0])
    assert len(shown) == 6 * len(capacity.PEOPLE)
    assert shown == pytest.approx(numbers(capacity.table()), rel=0.25)


@pytest.mark.parametrize(("name", "people"), [("people-1k", 1_000), ("people-15k", 15_000)])
def test_load_test_presets_match_the_documented_user_behaviour(name: str, people: int) -> None:
    beats, joins, offers, candidates = load_preset(name).stage
    assert isinstance(beats, HeartbeatStage) and isinstance(joins, JoinsStage)
    assert isinstance(offers, RelayStage) and isinstance(candidates, TrickleStage)
    assert beats.sessions + 2 * (offers.pairs + candidates.pairs) == people
    assert (beats.room_size, joins.room_size, candidates.burst) == (4, 4, 10)
    assert beats.rate == people / (GatewaySettings().ping_ms / 1000)
    coming = people / capacity.STAY_SECONDS
    assert joins.rate == pytest.approx(coming, rel=0.05) == candidates.rate
    assert offers.rate == pytest.approx(4 * coming, rel=0.05)
