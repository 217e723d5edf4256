"""Records of real nodes while the clock of one node jumps."""

import sys
import time
from pathlib import Path

import pytest

from harness.clients.operator import ask, metrics
from harness.processes.clock_ahead import TWO_YEARS, MovableClock
from harness.processes.cluster import process_cluster
from harness.releases.earlier_release import RELEASE_0_7, earlier_python, missing_history
from harness.suite.waiting import poll_until

pytestmark = pytest.mark.default_timeouts
EARLIER = [pytest.mark.soak, pytest.mark.skipif(bool(missing_history()), reason=missing_history() or "")]


def ban_ends(http: str) -> list[float]:
    return [ban["until"] for ban in ask(http, "/v1/bans").json["bans"]]


@pytest.mark.parametrize("is_mixed", [False, pytest.param(True, marks=EARLIER)])
def test_bans_keep_their_ends_through_a_jump_of_years(tmp_path: Path, is_mixed: bool) -> None:
    clock = MovableClock(tmp_path)
    with process_cluster(tmp_path) as cluster:
        right = cluster.start("a", python=earlier_python(RELEASE_0_7) if is_mixed else sys.executable)
        wrong = cluster.start("b", **clock.environment)
        ask(right.http, "/v1/bans", "POST", {"identity": "eve", "ttlS": 3600})
        poll_until(lambda: ban_ends(wrong.http))
        clock.shift(TWO_YEARS)
        poll_until(lambda: metrics(wrong.http)["palaver_cluster_clock_skew_seconds"] > TWO_YEARS / 2, seconds=30)
        ask(wrong.http, "/v1/bans", "POST", {"identity": "mallory", "ttlS": 3600})
        poll_until(lambda: len(ban_ends(right.http)) == 2)
        for shift in TWO_YEARS, 0:
            clock.shift(shift)
            assert ban_ends(wrong.http) + ban_ends(right.http) == pytest.approx([time.time() + 3600] * 4, abs=120)
