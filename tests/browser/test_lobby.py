"""Before the call: people look at themselves, choose their devices, and knock where a room is locked."""

import pytest
from playwright.async_api import expect

from harness.browsers.browser import WebSocketProxy
from harness.browsers.meeting_page import SILENT, Meeting

NO_CAMERA = """{
    const ask = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
    navigator.mediaDevices.getUserMedia = async (what) => {
        if (what.video) throw new DOMException("no", "NotAllowedError");
        return ask(what);
    };
}"""
# Chromium's microphone beeps for a moment twice a second; who looks once a second may miss it for long.
HEARS_ONESELF = """async () => {
    while (document.querySelector("#level").ariaValueNow === "0") await new Promise(requestAnimationFrame);
}"""


@pytest.mark.soak  # test_call_element.py chooses devices in a preview
@pytest.mark.full_chromium
async def test_device_choices_of_the_lobby_preview_apply_to_the_call_and_outlast_leaving_and_reloading(
    meeting: Meeting,
) -> None:
    anna = await meeting.join("anna", "p2p", auto=False)
    page = anna.page
    await expect(page.locator("#lobby-camera")).to_have_attribute("aria-pressed", "true")
    await page.evaluate(HEARS_ONESELF)
    microphones = page.locator("#lobby-devices select[name=microphone]")
    other = str(await microphones.locator("option").last.get_attribute("value"))
    await expect(microphones).not_to_have_value(other)
    await microphones.select_option(other)
    await expect(page.locator("#lobby-microphone")).to_have_attribute("aria-pressed", "true")
    await page.reload()
    await expect(microphones).to_have_value(other)
    await page.click("#lobby-camera")
    await expect(page.locator("#lobby-off")).to_be_visible()
    await anna.click("join")
    await anna.wait_until_connected(1)
    await anna.wait_for_tile("anna", microphone="on", camera="off")
    await anna.click("camera")
    await anna.wait_for_tile("anna", microphone="on", camera="on")

    await anna.click("microphone")
    await anna.wait_for_tile("anna", microphone="off")
    await anna.click("leave")
    await expect(page.locator("#lobby-microphone")).to_be_visible()
    await expect(page.locator("#lobby-microphone")).to_have_attribute("aria-pressed", "false")
    await anna.click("join")
    await anna.wait_for_tile("anna", camera="on", microphone="off")
    await page.reload()
    await microphones.select_option(index=0)
    await anna.click("join")
    await anna.wait_for_tile("anna", camera="on", microphone="off")
    assert anna.problems == []


async def test_a_denied_camera_shows_instructions_and_allows_joining_without_video(meeting: Meeting) -> None:
    anna = await meeting.join("anna", "p2p", scripts=[NO_CAMERA], auto=False)
    await expect(anna.page.locator("#lobby-problem")).to_contain_text("allow it there and try again")
    await anna.click("join")
    await anna.wait_until_connected(1)
    await anna.wait_for_tile("anna", microphone="on", camera="off")
    await expect(anna.page.locator("#alone")).to_contain_text("You are the only one here.")


async def test_joining_from_the_lobby_reuses_its_websocket_and_pipelines_subscription_and_sdp_offer(
    meeting: Meeting,
) -> None:
    anna = await meeting.join("anna", scripts=[SILENT])
    await anna.wait_until_connected(1)
    wire = WebSocketProxy()
    wire.withheld = ("createConsumer", "sdpOffer")
    ben = await meeting.join("ben", wire=wire, auto=False, canPublish=False)
    await ben.click("join")
    await ben.wait_for_video("anna")
    assert wire.opened == 1


async def test_a_guest_in_the_waiting_room_joins_when_a_moderator_admits_them_or_unlocks_the_room(
    meeting: Meeting,
) -> None:
    maud = await meeting.join("maud", "p2p", role="moderator")
    await maud.wait_until_connected(1)
    await maud.click("people-button")
    await maud.page.get_by_label("Whoever asks and is let in").check()
    notice = maud.page.locator("#notice span")
    ben = await meeting.join("ben", "p2p", name="Ben <i>O</i>")
    await expect(ben.page.locator("#problem")).to_contain_text("You have knocked.")
    await expect(notice).to_contain_text("Ben <i>O</i> would like to come in.")
    cleo = await meeting.join("cleo", "p2p")
    await expect(cleo.page.locator("#problem")).to_contain_text("You have knocked.")
    await cleo.click("stop-waiting")
    await expect(cleo.page.locator("#problem")).to_have_text("You stopped waiting.")
    await expect(notice).to_have_text(["2 people would like to come in."])
    await maud.page.locator("#knocks").get_by_role("button", name="Let in").last.click()
    await expect(notice).to_contain_text("Ben <i>O</i> would like to come in.")
    await notice.locator("..").get_by_role("button", name="Let in").click()
    await maud.page.mouse.move(0, 0)  # the notice of Ben's join would stay while it has the pointer
    await ben.wait_until_connected(2)
    await expect(notice).to_have_count(0)
    await expect(maud.page.locator("#waiting")).to_be_hidden()
    await maud.page.get_by_label("Everybody with a join link").check()
    await cleo.click("join")
    await cleo.wait_until_connected(3)
