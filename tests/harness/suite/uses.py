"""Markers that declare what a test uses. The suite and the process of a test follow from its markers.

The harness calls `require` wherever it provides something that needs a marker. Programs outside pytest need no markers.
"""

import os
from typing import TYPE_CHECKING

from harness.suite.waiting import TIMEOUT_SECONDS

if TYPE_CHECKING:
    import pytest

MARKERS = {
    "default_timeouts": "runs nodes that take a few seconds of silence for a failure",
    "shaped_link": "sends packets through a link with delay, loss or a limited rate",
    "measured_gaps": "measures gaps or lost frames in real time",
    "hosts": "creates sockets in network namespaces",
    "full_chromium": "needs windows, permission prompts or other parts that Chromium's headless shell lacks",
    "real_start": "tests a command, a signal or an installation, so its nodes and commands are not forked",
}
"""Meaning of each marker."""
TIMERS = {"default_timeouts": 1.5, "shaped_link": 0.3, "measured_gaps": 0.3}
"""Markers of the tests that run alone, and the delay that can fail such a test, in seconds.

The delays are the default `cluster.link_timeout_seconds`, the queue of a shaped link, and a freeze that a viewer notices.
The marker's argument `seconds` replaces the value.
"""

running_test: pytest.Item | None = None
"""Test that runs in this process, including its fixtures. `harness.suite.runner` sets the variable."""


def runs_alone(test: pytest.Item) -> bool:
    return any(map(test.get_closest_marker, TIMERS))


def timer_of(test: pytest.Item) -> float:
    """Return the shortest delay that can fail a test, in seconds."""
    markers = filter(None, map(test.get_closest_marker, TIMERS))
    timers = (marker.kwargs.get("seconds", TIMERS[marker.name]) for marker in markers)
    return min((timer for timer in timers if isinstance(timer, int | float)), default=TIMEOUT_SECONDS)


def check_markers(test: pytest.Item) -> None:
    """Raise RuntimeError if a test that has to run alone runs in parallel, or if its timer is not given as `seconds`."""
    for marker in filter(None, map(test.get_closest_marker, TIMERS)):
        if (
            marker.args
            or marker.kwargs.keys() - {"seconds"}
            or not isinstance(marker.kwargs.get("seconds", 1), int | float)
        ):
            raise RuntimeError(f"the only argument of @pytest.mark.{marker.name} is a number, as in seconds=1")
        if int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")) > 1:
            raise RuntimeError(f"this test {MARKERS[marker.name]}, so it has to run alone: leave out --numprocesses")


def require(marker: str) -> None:
    """Raise RuntimeError if the running test lacks a marker."""
    if running_test is not None and running_test.get_closest_marker(marker) is None:
        decorator = "needs_hosts() of harness.networks.host_network" if marker == "hosts" else f"pytest.mark.{marker}"
        raise RuntimeError(f"this test {MARKERS[marker]}, so it needs @{decorator}")
