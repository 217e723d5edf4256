"""User preferences during a call: devices, keyboard shortcuts, sounds, language and picture-in-picture."""

import pytest
from playwright.async_api import expect

from harness.browsers.browser import WebSocketProxy
from harness.browsers.meeting_page import ROOM, Meeting
from harness.clients.raw_client import joined_client

PULL_OUT = """(video) => {
    const [track] = video.srcObject.getVideoTracks();
    track.stop();
    track.dispatchEvent(new Event("ended")); // stop() tells only others of it
}"""


async def test_switching_devices_needs_no_renegotiation(meeting: Meeting) -> None:
    wire = WebSocketProxy()
    anna, ben = await meeting.two_participants("p2p", wire=wire)
    await anna.wait_for_audio("ben")
    await wire.wait_for_request("networkQuality", 1)  # by then the connections have been measured
    offers = [one["method"] for one in wire.sent].count("sdpOffer")
    await anna.click("settings-button")
    microphones = anna.page.locator("#call-devices select[name=microphone]")
    await microphones.select_option(index=2)
    await anna.page.get_by_role("button", name="Done").click()
    await ben.wait_for_audio("anna")
    await anna.tile("anna").locator("video").evaluate(PULL_OUT)
    await expect(anna.page.locator("#notice")).to_contain_text("Your camera was disconnected.")
    await ben.wait_for_video("anna")
    assert [one["method"] for one in wire.sent].count("sdpOffer") == offers
    assert (anna.problems, ben.problems) == ([], [])


COUNTED = """{
    globalThis.tones = 0;
    const { start } = AudioScheduledSourceNode.prototype;
    AudioScheduledSourceNode.prototype.start = function (...when) { tones++; return start.apply(this, when); };
}"""


@pytest.mark.soak  # other tests here change settings, and test_demo_page.py toggles devices
async def test_keyboard_shortcuts_toggle_devices_and_notification_sounds_can_be_disabled(meeting: Meeting) -> None:
    node = await meeting.node()
    anna = await meeting.join("anna", "p2p", scripts=[COUNTED])
    keyboard, microphone = anna.page.keyboard, anna.page.locator("#microphone")
    await anna.wait_for_tile("anna", microphone="on", camera="on")
    await keyboard.press("v")
    await anna.wait_for_tile("anna", camera="off")
    await anna.click("microphone")
    await anna.wait_for_tile("anna", microphone="off")
    await keyboard.down(" ")  # which does not press the button that was clicked
    await expect(microphone).to_have_attribute("aria-pressed", "true")
    await keyboard.up(" ")
    await expect(microphone).to_have_attribute("aria-pressed", "false")
    await anna.click("chat-button")
    await keyboard.type("m v")
    await expect(anna.page.locator("#line")).to_have_value("m v")
    await anna.wait_for_tile("anna", microphone="off", camera="off")

    async with joined_client(node, "ben", ROOM, name="<i>Ben</i>"):
        await expect(anna.page.locator("#notice")).to_contain_text("<i>Ben</i> is here.")
        await expect(anna.page.locator("#notice")).to_be_empty()
        assert await anna.page.evaluate("tones") == 2
        await anna.click("settings-button")
        await anna.page.get_by_label("Sounds").uncheck()
    await expect(anna.page.locator("#notice")).to_contain_text("<i>Ben</i> left.")
    assert await anna.page.evaluate("tones") == 2
    assert anna.problems == []


AUSTRIAN = 'Object.defineProperty(navigator, "languages", { get: () => ["eo", "de-AT", "en"] });'


async def test_meeting_page_language_follows_the_browser_and_can_be_changed_in_the_settings(meeting: Meeting) -> None:
    anna = await meeting.join("anna", "p2p", scripts=[AUSTRIAN], auto=False)
    html, join, choice = (anna.page.locator(each) for each in ("html", "#join", ".way-in [name=language]"))
    await expect(html).to_have_attribute("lang", "de")
    await expect(join).to_have_text("Teilnehmen")
    await choice.select_option("fr")
    await expect(anna.page.locator("#summary")).to_have_text("Rejoindre garden en tant que anna.")
    await anna.page.reload()
    await expect(html).to_have_attribute("lang", "fr")
    await expect(choice).to_have_value("fr")
    await anna.click("join")
    await anna.wait_until_connected(1)
    await expect(anna.tile("anna")).to_have_attribute("aria-label", "anna (vous)")
    await anna.click("settings-button")
    await anna.page.locator("#settings [name=language]").select_option("es")
    await expect(anna.tile("anna")).to_have_attribute("aria-label", "anna (usted)")
    await expect(anna.page.locator("#state")).to_have_text("Conectado")
    assert anna.problems == []


@pytest.mark.soak  # other tests here change settings
@pytest.mark.full_chromium
async def test_video_tiles_move_to_a_picture_in_picture_window_and_back(meeting: Meeting) -> None:
    anna, ben = await meeting.two_participants("p2p")
    async with anna.page.context.expect_page() as opened:
        await anna.click("apart")
    small = await opened.value
    await expect(small.locator(".tile.large")).to_have_attribute("data-identity", "ben")
    await expect(small.locator("#view")).to_have_attribute("data-place", "corner")
    await ben.click("camera")
    await expect(small.locator(".tile.large")).to_have_attribute("data-camera", "off")
    await small.click("#microphone")
    await ben.wait_for_tile("anna", microphone="off")
    await expect(small.locator("#microphone")).to_have_attribute("aria-pressed", "false")
    await anna.click("apart-back")
    await ben.click("camera")
    await anna.wait_for_video("ben")
    assert small.is_closed()
    assert anna.problems == []
