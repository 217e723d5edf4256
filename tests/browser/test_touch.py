"""The first tap on a phone whose browser plays no sound before a user activation."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import Any

import pytest
import pytest_asyncio
from playwright.async_api import CDPSession

from harness.browsers.browser import chromium
from harness.browsers.meeting_page import PUT_ELEMENT, ROOM, Meeting
from harness.suite.waiting import TIMEOUT_SECONDS

PHONE = {"viewport": {"width": 360, "height": 640}, "has_touch": True, "is_mobile": True}
BLOCKED = "--autoplay-policy=document-user-activation-required"
MESSAGE = "document.querySelector('#notice').textContent.includes('Tap or click anywhere')"
PAGE_VIDEO = "document.querySelector('.tile[data-identity=ben] video')"
ELEMENT_VIDEO = (
    "document.querySelector('palaver-call')?.shadowRoot.querySelector('palaver-tile:not([part~=you]) > video')"
)
PLAYS = "({0}?.currentTime > 0 && !{0}.paused && !{0}.muted)"


class Phone:
    """A page on a touch screen, driven without Playwright's locators and evaluation, which count as user activations."""

    def __init__(self, devtools: CDPSession) -> None:
        self._devtools = devtools

    async def run(self, expression: str) -> Any:
        """Return the value of the expression, or that of its promise."""
        how = {"expression": expression, "awaitPromise": True, "returnByValue": True, "userGesture": False}
        result = await self._devtools.send("Runtime.evaluate", how)
        assert "exceptionDetails" not in result, result
        return result["result"].get("value")

    async def until(self, condition: str) -> None:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self.run(
                f"new Promise((done) => {{ const look = () => ({condition}) ? done() : setTimeout(look, 20); look(); }})"
            )

    async def touch(self, *points: tuple[int, int]) -> None:
        """Put a finger on the first point, move it over the others, and lift it."""
        for number, (x, y) in enumerate(points):
            await self._send("touchMove" if number else "touchStart", {"x": x, "y": y})
        await self._send("touchEnd")

    async def _send(self, kind: str, *points: dict[str, int]) -> None:
        await self._devtools.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": list(points)})


@pytest_asyncio.fixture(loop_scope="package")
async def meeting() -> AsyncIterator[Meeting]:
    """People whose browser plays no sound until they have tapped, clicked or pressed a key."""
    async with chromium(None, BLOCKED) as browser, AsyncExitStack() as stack:
        yield Meeting(browser, stack)


async def phone(meeting: Meeting, address: str) -> Phone:
    page = (await meeting.open(address, **PHONE)).page
    return Phone(await page.context.new_cdp_session(page))


async def test_the_first_tap_starts_playback_and_hides_the_autoplay_notice(meeting: Meeting) -> None:
    ben = await meeting.join("ben")
    await ben.wait_until_connected(1)
    node = await meeting.node()
    anna = await phone(meeting, f"{node.http}/#token={node.token('anna', room=ROOM, role='observer')}&auto=1")
    await anna.until(MESSAGE)
    assert await anna.run(f"{PAGE_VIDEO}.paused")
    await anna.touch((180, 300))
    await anna.until(PLAYS.format(PAGE_VIDEO))
    await anna.until(f"!{MESSAGE}")


@pytest.mark.soak
async def test_the_first_tap_unmutes_the_tiles_of_the_call_element(meeting: Meeting) -> None:
    ben = await meeting.join("ben")
    await ben.wait_until_connected(1)
    node = await meeting.node()
    anna = await phone(meeting, node.http)
    given = {"url": node.url, "token": node.token("anna", room=ROOM, role="observer"), "auto": ""}
    await anna.run(f"({PUT_ELEMENT})({json.dumps(given)})")
    await anna.until(f"{ELEMENT_VIDEO}?.currentTime > 0")  # the video without its sound
    assert await anna.run(f"{ELEMENT_VIDEO}.muted")
    await anna.touch((180, 300))
    await anna.until(PLAYS.format(ELEMENT_VIDEO))
