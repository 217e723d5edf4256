"""Accessibility checks of all pages with axe-core."""

from collections.abc import AsyncGenerator, Callable
from itertools import cycle
from typing import Literal

import pytest
from playwright.async_api import Page, ViewportSize, expect

from harness.browsers.console import console, node_of_an_operator
from harness.browsers.meeting_page import ROOM, Meeting
from harness.clients.raw_client import joined_client
from harness.programs.npm import installed, needs_npm

pytestmark = needs_npm

PHONE: ViewportSize = {"width": 390, "height": 844}
DESKTOP: ViewportSize = {"width": 1280, "height": 800}
Scheme = Literal["light", "dark"]
SCREENS: tuple[dict[Scheme, ViewportSize], ...] = ({"light": PHONE, "dark": DESKTOP}, {"light": DESKTOP, "dark": PHONE})
"""By turns from view to view: colours go by the scheme and places by the size, and each look takes half a second."""
NO_DEVICES = """navigator.mediaDevices.getUserMedia = async () => { throw new DOMException("no", "NotFoundError"); }"""
"""Videos take the processor from everybody else, and have nothing to read."""
Views = AsyncGenerator[tuple[str, Page]]
"""One after the other, with a name."""
SERIOUS = ("serious", "critical")
LOOK = """async () => {
    const { violations, passes } = await axe.run({ resultTypes: ["violations"] });
    const told = ({ impact, help, nodes }) =>
        nodes.map(({ target, any }) => [impact, `${help}: ${target} ${any[0]?.message ?? ""}`]);
    return [violations.flatMap(told), [...violations, ...passes].map(({ id }) => id)];
}"""


async def door(meeting: Meeting) -> Views:
    anna = await meeting.join("anna", auto=False)
    await expect(anna.page.locator("#lobby-devices")).to_be_visible()
    yield "with a link", anna.page
    await anna.click("other-token")
    yield "without a link", anna.page


async def call(meeting: Meeting) -> Views:
    """Of a moderator who shares her screen, with a notice, somebody else, and a message of hers."""
    anna = await meeting.join("anna", "p2p", [NO_DEVICES], role="owner")
    ben = await meeting.join("ben", "p2p", [NO_DEVICES])
    for one in (anna, ben):
        await one.wait_until_connected(2)
        await one.click("chat-button")
    await anna.click("screen")
    await expect(anna.page.locator("#sharing")).to_be_visible()
    await ben.page.fill("#line", "Hello")
    await ben.page.press("#line", "Enter")
    await anna.page.wait_for_selector("#messages li")
    await anna.click("react")
    yield "chat", anna.page
    await anna.click("people-button")
    await expect(anna.page.locator("#moderation")).to_be_visible()
    yield "people", anna.page
    await anna.click("invite-button")
    yield "an invitation", anna.page
    await anna.page.keyboard.press("Escape")
    await anna.click("settings-button")
    yield "devices", anna.page


async def operators(meeting: Meeting) -> Views:
    node = await meeting.enter_context(node_of_an_operator())
    anna = await meeting.enter_context(joined_client(node, "anna", "garden"))
    page = await meeting.enter_context(console(meeting.browser, node))
    await anna.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    room = page.get_by_role("link", name="garden")
    await room.wait_for()
    yield "rooms", page
    await room.click()
    await expect(page.locator("#events li")).to_have_count(3)
    yield "a room", page


async def element(meeting: Meeting) -> Views:
    """`<palaver-call>` of a moderator, in a page with the strictest of policies."""
    node = await meeting.node()
    token = node.token("anna", room=ROOM, role="moderator")
    page = await meeting.page_with_element([NO_DEVICES], room=ROOM, token=token)
    await page.get_by_role("button", name="Start preview").click()
    await expect(page.get_by_text("The browser finds no microphone and camera.")).to_be_visible()
    yield "the door of an element", page
    await page.get_by_role("button", name="Join").click()
    await page.get_by_role("button", name="Camera").click()
    await expect(page.get_by_role("status")).to_contain_text("The browser finds no camera.")
    olga = await meeting.bot("olga")
    await olga.say("The plan is at https://example.org/plan.")
    await olga.say("<b>Hello</b>")
    await page.get_by_role("button", name="Chat").click()
    await page.keyboard.type("Hello, Olga")
    await page.keyboard.press("Enter")
    await page.evaluate("document.querySelector('palaver-call').client.call('lockRoom', { mode: 'knock' })")
    await meeting.page_with_element([NO_DEVICES], room=ROOM, token=node.token("ben", room=ROOM), auto="")
    await expect(page.get_by_role("button", name="Let in")).to_be_visible()
    yield "an element", page
    await page.get_by_role("button", name="Devices").click()
    yield "the devices of an element", page


@pytest.mark.parametrize("views", [door, call, operators, element])
async def test_no_web_page_has_a_serious_accessibility_violation(
    meeting: Meeting, views: Callable[[Meeting], Views]
) -> None:
    axe = installed("axe-core/axe.min.js").read_text("utf-8")
    screens, found = cycle(SCREENS), []
    async for view, page in views(meeting):
        await page.evaluate(axe)
        for scheme, size in next(screens).items():
            await page.set_viewport_size(size)
            await page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
            faults, looked_at = await page.evaluate(LOOK)
            assert "color-contrast" in looked_at
            where = f"{view}, {size['width']} wide, {scheme}"
            found += [f"{where}: {fault}" for impact, fault in faults if impact in SERIOUS]
    assert found == []
