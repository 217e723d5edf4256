"""Calls that move to another network: the session resumes, and media come back without a new connection."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from harness.browsers import shaped_call
from harness.browsers.browser import SMALL_CAMERA
from harness.browsers.meeting_page import NODE_MODE_IN_CI
from harness.browsers.shaped_call import SENDER, VIEWER, ShapedCall, video
from harness.suite.waiting import TIMEOUT_SECONDS

pytestmark = [
    pytest.mark.skipif(shaped_call.missing_requirement() is not None, reason=str(shaped_call.missing_requirement())),
    pytest.mark.hosts,
]

# Resolves after three seconds' worth of frames, which is more than a jitter buffer holds. Returns whether one of the page's
# connections has failed or has been replaced meanwhile.
_PLAYS_AGAIN = """async (selector) => {
    const video = document.querySelector(selector);
    const connections = kept.length;
    let hasFailed = false;
    for (const pc of kept)
        pc.addEventListener("connectionstatechange", () => (hasFailed ||= pc.connectionState === "failed"));
    for (let frames = 0; frames < 30; frames++) await new Promise((done) => video.requestVideoFrameCallback(done));
    return { hasFailed, isReplaced: kept.length > connections };
}"""


@pytest_asyncio.fixture(loop_scope="package")
async def call(tmp_path: Path) -> AsyncIterator[ShapedCall]:
    async with shaped_call.shaped_call(tmp_path) as call:
        yield call


@pytest.mark.soak  # test_demo_page_reconnects.py renegotiates a failed connection
@NODE_MODE_IN_CI
async def test_media_recover_after_a_network_change_before_the_connection_fails(call: ShapedCall, mode: str) -> None:
    """Browsers give a dead connection up after 15 s. `make bench-networks` measures how soon media are really back."""
    ada = await call.join(SENDER, "ada", camera=SMALL_CAMERA, mode=mode, fps=10)
    ben = await call.join(VIEWER, "ben", camera=SMALL_CAMERA, mode=mode, fps=10)
    await ben.wait_for_video("ada")
    await ada.wait_for_video("ben")
    call.network.change_address(VIEWER)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        seen = await asyncio.gather(
            *(who.page.evaluate(_PLAYS_AGAIN, video(other)) for who, other in ((ben, "ada"), (ada, "ben")))
        )
    assert seen == 2 * [{"hasFailed": False, "isReplaced": False}]
