"""Background build of a missing media engine, and the estimate of its remaining time."""

import sys

import pytest

from palaver.cli.native_build import USUAL_BUILD_SECONDS, BuildProgress, can_be_built
from palaver.node.engine_switch import round_wait
from palaver.settings import MediaSettings

AUTO = MediaSettings(engine="auto")


def test_installed_media_engine_is_not_built_again() -> None:
    assert not can_be_built(AUTO)


def test_missing_media_engine_is_built_only_if_wanted_and_cargo_exists(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "palaver.media._engine", None)
    assert can_be_built(AUTO)
    assert not can_be_built(MediaSettings(embedded=False, engine="auto"))
    assert not can_be_built(MediaSettings(engine="aiortc"))
    monkeypatch.setenv("PATH", "")
    assert not can_be_built(AUTO), "there is no cargo"


def progress(done: int, seconds: float, reused: int = 0) -> BuildProgress:
    """Return the progress of a build of 103 parts that began at time 0 and finished its latest part after `seconds`."""
    return BuildProgress(pid=1, total=103, done=done, reused=reused, updated=seconds)


def test_media_engine_build_without_progress_is_estimated_to_take_the_usual_time() -> None:
    assert BuildProgress(pid=1).seconds_left(now=5) == USUAL_BUILD_SECONDS
    assert progress(0, 0).seconds_left(now=0) == pytest.approx(USUAL_BUILD_SECONDS)


@pytest.mark.parametrize("whole_seconds", [120, 600, 3000])
def test_media_engine_build_estimates_its_remaining_time_from_its_speed(whole_seconds: float) -> None:
    elapsed = whole_seconds * progress(80, 0).share_of_work(80)
    assert progress(80, elapsed).seconds_left(now=elapsed) == pytest.approx(whole_seconds - elapsed, rel=0.1)


def test_media_engine_build_estimate_does_not_count_cached_artifacts_as_speed() -> None:
    resumed, fast = progress(60, 10, reused=59), progress(60, 10)
    assert resumed.seconds_left(now=10) > 5 * fast.seconds_left(now=10)


def test_media_engine_build_estimate_counts_down_between_steps_and_rises_on_a_stall() -> None:
    last_parts = progress(100, 160)
    assert last_parts.seconds_left(now=190) == pytest.approx(last_parts.seconds_left(now=160) - 30)
    assert last_parts.seconds_left(now=2000) > last_parts.seconds_left(now=160)


@pytest.mark.parametrize(
    ("seconds", "rounded"),
    [(0, (10, "10 seconds")), (41, (50, "50 seconds")), (90, (90, "90 seconds")), (91, (120, "2 minutes"))],
)
def test_remaining_build_time_of_the_media_engine_is_rounded_up(seconds: float, rounded: tuple[int, str]) -> None:
    assert round_wait(seconds) == rounded
