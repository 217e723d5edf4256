"""A call in Chromium whose sender loses packets: the ratings, and the viewer's receive buffer."""

import re
from pathlib import Path

import pytest
from playwright.async_api import expect

from harness.browsers.meeting_page import SILENT
from harness.browsers.shaped_call import SENDER, VIEWER, missing_requirement, shaped_call
from harness.suite.waiting import wait_until

pytestmark = [
    pytest.mark.skipif(missing_requirement() is not None, reason=str(missing_requirement())),
    pytest.mark.hosts,
    pytest.mark.shaped_link,
    pytest.mark.measured_gaps,
]
SHAPED_HOST, CLEAN_HOST = VIEWER, SENDER
_DELAYED_TRACKS = """(count) =>
    kept.flatMap((pc) => pc.getReceivers()).filter((receiver) => receiver.jitterBufferTarget).length === count"""


@pytest.mark.soak  # tests/unit/client/poor-sender.test.mjs has the rules
async def test_only_a_lossy_sender_is_rated_poor_and_delayed_until_the_loss_ends(tmp_path: Path) -> None:
    async with shaped_call(tmp_path) as call:
        await call.join(SHAPED_HOST, "ada")
        viewer = await call.join(CLEAN_HOST, "ben", SILENT)
        await viewer.page.set_viewport_size({"width": 640, "height": 480})
        await viewer.wait_for_video("ada")
        ada, ben = (viewer.tile(name).locator(".line") for name in ("ada", "ben"))

        call.link.shape(round_trip_ms=100, loss=15)
        await wait_until(lambda: viewer.page.evaluate(_DELAYED_TRACKS, 2))
        await expect(ada).to_have_text(re.compile("weak line|bad line"))
        assert await ben.is_hidden()

        call.link.shape(round_trip_ms=100)
        await wait_until(lambda: viewer.page.evaluate(_DELAYED_TRACKS, 0))
        await expect(ada).to_be_hidden()
