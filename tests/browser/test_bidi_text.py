"""Bidirectional control characters in names and messages do not reverse the surrounding text of a page."""

from contextlib import AsyncExitStack

from playwright.async_api import Browser, Locator, expect

from harness.browsers.console import console, node_of_an_operator
from harness.browsers.meeting_page import ROOM, Meeting
from harness.clients.raw_client import joined_client

NAMES = ("\u202eecila", "\u2069\u202eecila", "\u2067\u2067ecila", "אליס")
"""An override, one that gets out of an isolate first, isolates without an end, and somebody who is called so."""
_RUNS = """(element, words) => {
    const walker = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
    while (!walker.nextNode()?.data.includes(words));
    const [text, range] = [walker.currentNode, document.createRange()];
    const places = [...words].map((_, n) => {
        const at = text.data.indexOf(words) + n;
        range.setStart(text, at);
        range.setEnd(text, at + 1);
        return range.getBoundingClientRect().left;
    });
    return places.every((left, n) => n === 0 || left >= places[n - 1]);
}"""


async def runs(place: Locator, words: str) -> None:
    """Holds if the words are there, letter after letter from the left."""
    await expect(place).to_contain_text(words)
    assert await place.evaluate(_RUNS, words), await place.text_content()


async def test_bidi_marks_in_names_do_not_reverse_the_text_of_the_admin_console(browser: Browser) -> None:
    async with AsyncExitStack() as stack:
        node = await stack.enter_async_context(node_of_an_operator())
        for number, name in enumerate(NAMES):
            await stack.enter_async_context(joined_client(node, f"{name} {number}", "garden", name=name))
        maud = await stack.enter_async_context(joined_client(node, "maud", "garden", role="moderator"))
        page = await stack.enter_async_context(console(browser, node))
        await maud.call("updateRoom", attributes={**{name: name for name in NAMES}, "z": "last"})
        await maud.call("lockRoom", message=NAMES[1])
        await page.get_by_role("link", name="garden").click()
        await runs(page.locator("#room-facts"), "z: last")
        for number, _ in enumerate(NAMES):
            await runs(page.locator("#events li", has_text="joined").nth(-1 - number), "joined")
            await runs(page.locator("#people-rows small", has_text="participant").nth(number), "participant")
        others = page.locator("#people-rows tr").filter(has_not_text="maud")
        for number, _ in enumerate(NAMES, 1):
            await others.first.get_by_text("Remove").click()
            await runs(page.locator("#question-title"), "from garden?")
            await runs(page.locator("#question-text"), "leaves the call at once.")
            await page.get_by_role("dialog").get_by_role("button", name="Remove").click()
            await runs(page.locator("#notice-text"), "was removed.")
            await expect(others).to_have_count(len(NAMES) - number)


async def test_bidi_marks_in_names_do_not_reverse_the_text_of_the_meeting_page(meeting: Meeting) -> None:
    node = await meeting.node()
    maud = await meeting.join("maud", "p2p", role="moderator")
    await maud.wait_until_connected(1)
    await maud.click("chat-button")
    for number, name in enumerate(NAMES):
        async with joined_client(node, name, ROOM, name=name) as other:
            await other.call("sendMessage", topic="chat", data=name)
            message = maud.page.locator("#messages li").nth(number)
            time = message.locator("time")
            await runs(time, await time.inner_text())
            places = [await each.bounding_box() for each in (message.locator("b"), time)]
            assert places == sorted(places, key=lambda place: place["x"] if place else 0)
            await maud.click("people-button")
            await maud.page.get_by_role("button", name="Manage").click()
            await maud.page.get_by_role("button", name="Remove…").click()
            await runs(maud.page.locator("#remove-title"), "Remove")
            await maud.page.get_by_role("button", name="Cancel").click()
            await maud.click("chat-button")
            await other.call("leave")
        await maud.wait_until_connected(1)
