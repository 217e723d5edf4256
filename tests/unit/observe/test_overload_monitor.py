"""An overload is logged once when it has lasted for seconds, and once when it has ended."""

import logging

import pytest

from palaver.cli.doctor.members import check_overload
from palaver.node.load_sampler import Totals, media_causes
from palaver.node.overload import END_SECONDS, OverloadMonitor


class Timeline:
    def __init__(self) -> None:
        self.monitor, self.now, self.refused = OverloadMonitor(), 0.0, 7

    def run(self, seconds: float, *causes, tick: float = 0.05) -> None:
        for _ in range(round(seconds / tick)):
            self.now += tick
            self.refused += bool(causes)
            totals = {"refused_joins": self.refused}
            self.monitor.record(self.now, tick, causes, has_waiting_joins=False, totals=totals)


@pytest.fixture
def timeline(caplog: pytest.LogCaptureFixture) -> Timeline:
    caplog.set_level(logging.INFO)
    timeline = Timeline()
    timeline.run(1)
    return timeline


def test_flickering_overload_is_logged_within_seconds_and_once_more_at_its_end(timeline, caplog):
    for second in range(60):
        timeline.run(0.5, "offers" if second < 30 else "requests")
        timeline.run(0.5)
        assert len(caplog.records) == 1 or second < 6
    assert "calls arrive faster than they can be set up): add nodes" in caplog.text
    assert timeline.monitor.causes == ["requests"]
    timeline.run(END_SECONDS)
    _, end = caplog.records
    assert (end.message, end.causes, end.refused_joins) == ("the overload has ended", "offers,requests", 600)
    assert timeline.monitor.causes == []


def test_short_overloads_and_single_stalls_are_not_reported(timeline, caplog):
    for _ in range(10):
        timeline.run(1, "requests")
        timeline.run(4)
        timeline.run(0.1, "requests")
        timeline.run(30, "requests", tick=30)
        timeline.run(4)
    assert caplog.records == []


def test_overloaded_media_thread_and_many_kernel_drops_count_as_overload():
    before = Totals(0, 0, 0, 0, {}, 0, 0, socket_drops=500)
    assert media_causes(before, before._replace(wall=1, socket_drops=503)) == []
    after = before._replace(wall=1, overloaded_threads=1, socket_drops=900)
    assert media_causes(before, after) == ["media_thread", "socket_drops"]


def test_doctor_names_an_overloaded_member():
    issues = [{"kind": "remark", "message": "other"}, {"kind": "overload", "message": "the node is overloaded"}]
    (finding,) = check_overload([{"name": "a"}, {"name": "b", "attention": issues}])
    assert (finding.message, finding.is_wrong) == ("member b: the node is overloaded", True)
