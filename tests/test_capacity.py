"""The manual's statements on capacity match the benchmark figures, and the presets of load tests match the documented load."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from harness.program_import import import_program
from palaver.bench.scenario import HeartbeatStage, JoinsStage, RelayStage, TrickleStage, load_preset
from palaver.settings import ClusterSettings, GatewaySettings

pytestmark = pytest.mark.quick

DOCS = Path(__file__).parent.parent / "docs"
capacity = import_program("capacity", "docs")


def measured(page: str, row: str, column: int = 1) -> float:
    return capacity.figure(f"benchmarks/{page}.md", row, column)


def sentences(page: str) -> str:
    return " ".join((DOCS / page).read_text().split())


def numbers(table: str) -> list[float]:
    return [float(each.replace(",", "")) for each in re.findall(r"(?<=\| )[\d.,]+", table)]


def test_the_capacity_table_matches_the_current_benchmark_figures() -> None:
    """To mend: `make docs`. A measurement that comes out a little differently is no reason."""
    page = (DOCS / "load-testing.md").read_text()
    shown = numbers(page.split("<!-- table -->\n")[1].split("\n<!-- /table -->")[0])
    assert len(shown) == 6 * len(capacity.PEOPLE)
    assert shown == pytest.approx(numbers(capacity.table()), rel=0.25)


def test_documented_costs_beside_the_capacity_table_follow_from_the_benchmarks() -> None:
    text = sentences("load-testing.md")
    (quiet,) = re.findall(r"1,000 such browser clients .*? need about ([\d.]+) cores", text)
    three_quotas = 3 * 0.1
    cores = three_quotas * measured("failures", "killed |", 2) / 100
    assert float(quiet) == pytest.approx(1000 * cores / measured("failures", "killed |"), rel=0.3)
    (millis,) = re.findall(r"event loop about (\d+) ms per person", text)
    assert float(millis) == pytest.approx(measured("signaling", "CPU for a call of 4: Palaver", 2) / 4, rel=0.3)


def test_documented_audience_with_media_is_the_largest_that_received_packets() -> None:
    audiences = re.findall(r"\| CPU per packet, ([\d,]+) receivers", sentences("benchmarks/media.md"))
    largest = max(int(audience.replace(",", "")) for audience in audiences)
    assert f"with {largest:,} who receive" in sentences("../README.md")
    assert f"is {largest:,} receivers of one video" in sentences("webinars.md")


@pytest.mark.parametrize("page", ["../README.md", "clusters.md"])
def test_documented_saving_of_workers_without_replicas_matches_the_benchmark_ratios(page: str) -> None:
    def share(work: str) -> float:
        return measured("signaling", f"{work} at 2 workers, without", 3) / measured(
            "signaling", f"{work} at 2 workers, with replicas", 3
        )

    assert "saves a third of the cost of a relay, but nothing on a join" in sentences(page)
    shares = [share("relay"), share("join of a reopened room")]
    assert shares == pytest.approx([2 / 3, 1], abs=0.12)


def test_documented_pause_after_a_media_node_failure_matches_the_link_timeout() -> None:
    text = sentences("guarantees.md")
    assert f"after `cluster.link_timeout_seconds` ({ClusterSettings().link_timeout_seconds:g} s)" in text


def test_headline_figures_include_no_unsigned_record_which_a_node_would_refuse() -> None:
    headlines = import_program("headlines", "docs")
    assert [headline for headline in headlines.COMPARED if "unsigned" in headline.label] == []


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
