"""A meeting with more cameras and microphones than the connections of one browser can carry."""

import asyncio

import pytest
from playwright.async_api import Page, expect

from harness.browsers.browser import KEPT
from harness.browsers.large_meeting import (
    IS_HEARD,
    PLAYS,
    SCROLL_TO,
    VISIBLE,
    StillCamera,
    join_with_camera,
    received_cameras,
    wait_for,
)
from harness.browsers.meeting_page import ROOM, Meeting
from harness.processes.node import RunningNode
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.rtc.patterns import TestTone

pytestmark = pytest.mark.measured_gaps

PEOPLE = 130
FIRST, SPEAKER, LAST = 0, 70, PEOPLE - 1
"""Numbers of the participants whose cameras send frames."""
FRAMELESS = 90
"""Number of a speaker whose camera never sends a frame."""

_VIDEO_SECTIONS = """() => kept.filter(({ signalingState }) => signalingState !== "closed")
    .flatMap((pc) => pc.getReceivers()).filter(({ track }) => track.kind === "video").length"""


async def wait_until_only_visible_are_received(node: RunningNode, page: Page, identity: str) -> set[str]:
    """Wait until the cameras with a consumer are those of the visible tiles, and return their identities."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while (visible := set(await page.evaluate(VISIBLE)) - {identity}) != received_cameras(node, identity):
            await asyncio.sleep(0.2)
    assert 0 < len(visible) < 40
    return visible


@pytest.mark.soak  # test_react.py hides tiles, and test_native_media.py changes their size
async def test_only_visible_cameras_are_received_and_every_speaker_is_heard(meeting: Meeting) -> None:
    node = await meeting.node(media={"engine": "native"})
    bots = [await join_with_camera(meeting, n, sends_frames=n in (FIRST, SPEAKER, LAST)) for n in range(PEOPLE)]
    microphone = await bots[SPEAKER].publish(TestTone(volume=0.3), paused=True)

    page = await meeting.page_with_element(
        [KEPT], token=node.token("anna", room=ROOM), auto="", microphone="off", camera="off"
    )
    tiles = page.locator("palaver-tile")
    await expect(tiles).to_have_count(PEOPLE + 1)
    await wait_for(page, PLAYS, FIRST)
    assert f"p{SPEAKER}" not in await wait_until_only_visible_are_received(node, page, "anna")
    box = await tiles.first.bounding_box()
    assert box is not None
    assert box["width"] >= 160
    assert box["height"] >= 90

    await microphone.resume()
    await wait_for(page, IS_HEARD, SPEAKER)
    await wait_for(page, PLAYS, SPEAKER)
    other_microphone = await bots[FRAMELESS].publish(TestTone(volume=0.3))
    await wait_for(page, IS_HEARD, FRAMELESS)
    await wait_for(page, SCROLL_TO, LAST)
    await wait_for(page, PLAYS, LAST)
    visible = await wait_until_only_visible_are_received(node, page, "anna")
    assert f"p{FIRST}" not in visible
    for speaker in SPEAKER, FRAMELESS:
        await wait_for(page, IS_HEARD, speaker)
    assert await page.evaluate("document.querySelector('palaver-call').view.problem") is None
    await page.close()

    await microphone.pause()
    await other_microphone.pause()
    ben = await meeting.join("ben", scripts=[KEPT], canPublish=False)
    await expect(ben.tile(f"p{LAST}")).to_be_attached()
    await wait_for(ben.page, PLAYS, FIRST)
    await wait_for(ben.page, SCROLL_TO, 40)
    before = await wait_until_only_visible_are_received(node, ben.page, "ben")
    sections = await ben.page.evaluate(_VIDEO_SECTIONS)
    await wait_for(ben.page, SCROLL_TO, LAST)
    await wait_for(ben.page, PLAYS, LAST)
    added = received_cameras(node, "ben") - before
    assert await ben.page.evaluate(_VIDEO_SECTIONS) < sections + len(added), "free media sections are reused"

    await microphone.resume()
    await wait_for(ben.page, IS_HEARD, SPEAKER)
    await expect(ben.page.locator(".large")).to_have_attribute("data-identity", f"p{SPEAKER}")
    await wait_for(ben.page, PLAYS, SPEAKER)
    await wait_for(ben.page, SCROLL_TO, FRAMELESS)
    await ben.wait_for_tile(f"p{FRAMELESS}", camera="on")
    await other_microphone.resume()
    await wait_for(ben.page, IS_HEARD, FRAMELESS)
    await bots[LAST].publish(StillCamera(0), source="screen")
    await expect(ben.page.locator(".screen.large")).to_be_in_viewport()
    assert ben.problems == []
