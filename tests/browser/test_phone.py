"""The meeting page on small touch screens: what fits on them, held upright, on their side, and beside a keyboard."""

from typing import Final

import pytest
from playwright.async_api import Page, ViewportSize, expect

from harness.browsers.browser import Participant
from harness.browsers.meeting_page import ROOM, Meeting

UPRIGHT: ViewportSize = {"width": 360, "height": 640}
ON_ITS_SIDE: ViewportSize = {"width": 640, "height": 360}
WITH_KEYBOARD: ViewportSize = {"width": 360, "height": 340}
TABLET: ViewportSize = {"width": 768, "height": 1024}
NO_SCREEN: Final = "navigator.mediaDevices.getDisplayMedia = undefined;"
"""Phones cannot share theirs."""
# Returns what can be pressed or filled in and is cut off: by an edge of the screen, or a word by its button.
CUT_OFF: Final = """() => [...document.querySelectorAll("button, input, select, .round > span")]
    .filter((each) => each.checkVisibility() && !each.closest(".scroll, #tiles"))
    .filter((each) => {
        const { left, right, top, bottom } = each.getBoundingClientRect();
        const isOutside = left < 0 || right > innerWidth || top < 0 || bottom > innerHeight;
        const isWord = each.localName === "span" && right - left > 1; // narrower ones are for screen readers
        return isOutside || (isWord && each.scrollWidth > Math.ceil(right - left));
    })
    .map((each) => `${each.id || each.dataset.text} ${JSON.stringify(each.getBoundingClientRect())}`)"""


async def guest(meeting: Meeting, language: str = "en") -> Participant:
    """Somebody who has opened an invitation on a phone."""
    olga = await meeting.bot("olga", role="owner")
    code = (await olga.call("createInvitation"))["code"]
    await olga.leave()
    phone = {"has_touch": True, "is_mobile": True, "locale": language}
    address = f"{(await meeting.node()).http}/#{code}"
    return await meeting.open(address, "anna", [NO_SCREEN], viewport=UPRIGHT, **phone)


async def shows_everything(page: Page, *sizes: ViewportSize) -> None:
    for size in sizes:
        await page.set_viewport_size(size)
        assert await page.evaluate(CUT_OFF) == [], size


async def test_meeting_page_on_a_phone_shows_name_field_and_join_button_without_scrolling(meeting: Meeting) -> None:
    anna = await guest(meeting)
    page = anna.page
    await expect(page.locator("#lobby-devices select").first).to_be_visible()
    devices, language = [await page.locator(part).bounding_box() for part in ("#lobby-devices", ".way-in .languages")]
    assert devices and language and devices["y"] < language["y"]
    for size in (UPRIGHT, ON_ITS_SIDE):
        await page.set_viewport_size(size)
        for field in ("#guest-name", "#join"):
            await expect(page.locator(field)).to_be_in_viewport(ratio=1)


@pytest.mark.parametrize("language", ["en", "de", "es"])
async def test_no_call_button_is_cut_off_on_a_phone_screen(meeting: Meeting, language: str) -> None:
    anna = await guest(meeting, language)
    page = anna.page
    await page.fill("#guest-name", "Anna")
    await page.tap("#join")
    await anna.wait_until_connected(1)
    await shows_everything(page, UPRIGHT, ON_ITS_SIDE, TABLET)
    await page.set_viewport_size(UPRIGHT)
    await page.tap("#chat-button")
    await expect(page.locator("#line")).to_be_focused()
    await shows_everything(page, UPRIGHT, WITH_KEYBOARD)
    for line in ("One", "Two"):
        await page.keyboard.type(line)
        await page.tap("#say button")
        await expect(page.locator("#messages li").last).to_contain_text(line)
        await expect(page.locator("#messages li").last).to_be_in_viewport(ratio=1)
    assert anna.problems == []


async def test_the_call_element_hides_screen_sharing_if_the_browser_lacks_it(meeting: Meeting) -> None:
    node = await meeting.node()
    page = await meeting.page_with_element([NO_SCREEN], room=ROOM, token=node.token("anna", room=ROOM))
    await page.get_by_role("button", name="Join").click()
    await expect(page.get_by_role("status")).to_have_text("Nobody else is here yet.")
    await expect(page.get_by_role("button", name="Camera")).to_be_visible()
    await expect(page.get_by_role("button", name="Share screen")).to_be_hidden()
    await page.evaluate("document.querySelector('palaver-call').toggle('screen')")
    await expect(page.get_by_role("status")).to_have_text("this browser cannot share a screen")
