"""The manual's statements on capacity match the benchmark figures, and the presets of load tests match the documented load."""

import re
from pathlib import Path

import pytest

from palaver.cli.bench.scenario import HeartbeatStage, JoinsStage, RelayStage, TrickleStage, load_preset
from palaver.settings import ClusterSettings, GatewaySettings

pytestmark = pytest.mark.quick

DOCS = Path(__file__).parent.parent / "docs"
STAY_SECONDS = 1800


def sentences(page: str) -> str:
    return " ".join((DOCS / page).read_text().split())


def test_documented_audience_with_media_is_the_largest_that_received_packets() -> None:
    audiences = re.findall(r"\| CPU per packet, ([\d,]+) receivers", sentences("benchmarks/media.md"))
    largest = max(int(audience.replace(",", "")) for audience in audiences)
    assert f"with {largest:,} who receive" in sentences("../README.md")
    assert f"is {largest:,} receivers of one video" in sentences("webinars.md")


def test_documented_link_timeout_is_the_default() -> None:
    timeout = ClusterSettings().link_timeout_seconds
    assert f"`cluster.link_timeout_seconds` ({timeout:g} s)" in sentences("guarantees.md")


@pytest.mark.parametrize(("name", "people"), [("people-1k", 1_000), ("people-15k", 15_000)])
def test_load_test_presets_match_the_documented_user_behaviour(name: str, people: int) -> None:
    beats, joins, offers, candidates = load_preset(name).stage
    assert isinstance(beats, HeartbeatStage) and isinstance(joins, JoinsStage)
    assert isinstance(offers, RelayStage) and isinstance(candidates, TrickleStage)
    assert beats.sessions + 2 * (offers.pairs + candidates.pairs) == people
    assert (beats.room_size, joins.room_size, candidates.burst) == (4, 4, 10)
    assert beats.rate == people / (GatewaySettings().ping_ms / 1000)
    coming = people / STAY_SECONDS
    assert joins.rate == pytest.approx(coming, rel=0.05) == candidates.rate
    assert offers.rate == pytest.approx(4 * coming, rel=0.05)
