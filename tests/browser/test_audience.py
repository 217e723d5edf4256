"""The meeting page and `<palaver-call>` in a room with an audience."""

import pytest
from playwright.async_api import expect

from harness.browsers.meeting_page import ROOM, Meeting


@pytest.mark.soak  # test_audience_doors.py and test_webinar.py have audiences
async def test_meeting_page_and_call_element_show_the_audience_size_of_a_large_room(meeting: Meeting) -> None:
    node = await meeting.node(rooms={"listed_peers": 1})
    olga = await meeting.join("olga", role="owner")
    await olga.wait_until_connected(1)
    asker = await meeting.bot("asker", name="Asker")
    viewer = await meeting.page_with_element(token=node.token("viewer", room=ROOM, canPublish=False), auto="")
    guest = await meeting.join("guest", canPublish=False)
    for person in olga, guest:
        await expect(person.page.locator("#count")).to_have_text("1 + 3")
    await expect(olga.page.locator("#alone")).to_be_hidden()
    await expect(viewer.locator("[part=audience]")).to_have_text("Audience: 3")
    await olga.click("people-button")
    await expect(olga.page.locator("#audience")).to_contain_text("In the audience")

    await asker.say("a question", topic="chat")
    await expect(olga.page.locator("#chat")).to_contain_text("Asker")
    await asker.call("updatePeer", attributes={"hand": "1"})
    await expect(olga.page.locator('#roll li[data-identity="asker"]')).to_be_visible()
    await expect(olga.page.locator("#count")).to_have_text("2 + 2")
    await guest.click("hand")
    for person in olga, guest:
        await expect(person.page.locator("#count")).to_have_text("3 + 1")
    assert olga.problems == []
