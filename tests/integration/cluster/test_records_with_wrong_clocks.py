"""Records of real nodes while the clock of one node jumps."""

import time
from pathlib import Path

import pytest

from harness.clients.operator import ask, metrics
from harness.processes.clock_ahead import TWO_YEARS, MovableClock
from harness.processes.cluster import process_cluster
from harness.suite.waiting import poll_until

pytestmark = pytest.mark.default_timeouts


def ban_ends(http: str) -> list[float]:
    return [ban["until"] for ban in ask(http, "/v1/bans").json["bans"]]


def test_bans_keep_their_ends_through_a_jump_of_years(tmp_path: Path) -> None:
    clock = MovableClock(tmp_path)
    with process_cluster(tmp_path) as cluster:
        right = cluster.start("a")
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
