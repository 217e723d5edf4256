"""Browsers far away from the node, on a link with a long round trip.

`make bench-networks` measures how many round trips a connection takes. rust/sfu/tests/integration/forwarding.rs
checks on a simulated clock that DTLS does not wait for the nomination of an address.
"""

from pathlib import Path

import pytest

from harness.browsers.browser import chromium_path
from harness.browsers.distant_browser import distant_browser
from harness.browsers.firefox import needs_firefox
from harness.networks import shaped_link
from harness.networks.host_network import needs_hosts

ROUND_TRIP_MS = 300
pytestmark = [
    needs_hosts(),
    pytest.mark.skipif(shaped_link.missing_requirement() is not None, reason="no shaped links"),
    pytest.mark.shaped_link,
]


@pytest.mark.skipif(chromium_path() is None, reason="needs Chromium")
async def test_chromium_connects_over_a_link_with_a_long_round_trip(tmp_path: Path) -> None:
    with distant_browser(tmp_path) as distant:
        assert await distant.connect_chromium(ROUND_TRIP_MS) > 1, "the connection uses the delayed link"


@needs_firefox
@pytest.mark.soak
async def test_firefox_connects_over_a_link_with_a_long_round_trip(tmp_path: Path) -> None:
    with distant_browser(tmp_path) as distant:
        assert await distant.connect_firefox(ROUND_TRIP_MS) > 1, "the connection uses the delayed link"
