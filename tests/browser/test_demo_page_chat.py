"""Chat, speaker highlighting, raised hands and reactions on the demo page."""

from playwright.async_api import expect

from harness.browsers.meeting_page import Meeting


async def test_chat_messages_reach_all_participants_and_late_joiners(meeting: Meeting) -> None:
    text = "<b>hello</b> & goodbye: see https://example.org/?a=1&b."
    anna, ben = await meeting.two_participants("p2p")
    await anna.click("chat-button")
    await anna.page.fill("#line", text)
    await anna.page.press("#line", "Enter")
    await expect(anna.page.locator("#messages li p")).to_have_text(text)
    await expect(ben.page.locator("#unread")).to_have_text("1")
    await ben.click("chat-button")
    await expect(ben.page.locator("#messages li")).to_contain_text(["anna"])
    await expect(ben.page.locator("#messages li p")).to_have_text(text)
    await expect(ben.page.locator("#unread")).to_be_hidden()
    await expect(ben.page.get_by_role("link")).to_have_attribute("href", "https://example.org/?a=1&b")
    await anna.click("leave")
    cleo = await meeting.join("cleo", "p2p")
    await cleo.wait_until_connected(2)
    await expect(cleo.page.locator("#unread")).to_have_text("1")
    await cleo.click("chat-button")
    await expect(cleo.page.locator("#messages li b")).to_have_text("anna")
    await anna.click("join")
    await expect(anna.page.locator("#messages li b")).to_have_text("You")
    await expect(anna.page.locator("#unread")).to_be_hidden()
    assert (anna.problems, ben.problems, cleo.problems) == ([], [], [])


async def test_the_tile_of_an_active_speaker_is_highlighted(meeting: Meeting) -> None:
    anna, ben = await meeting.two_participants("p2p")
    await ben.wait_for_tile("anna", speaks="")
    await anna.click("microphone")
    await expect(ben.tile("anna")).not_to_have_attribute("data-speaks", "")
    await ben.wait_for_tile("ben", speaks="")


async def test_meeting_page_audio_level_detection_notices_short_beeps(meeting: Meeting) -> None:
    """Made-up microphones beep for 20 ms, twice a second: a multiple of the time between two looks at the level."""
    script = """async () => {
        const { watchLevel } = await import("/palaver-audio-level.js");
        const [microphone] = (await navigator.mediaDevices.getUserMedia({ audio: true })).getTracks();
        const hears = () => new Promise((done) => {
            const levels = [];
            watchLevel(microphone, (level) => levels.push(level) > 20 && done(levels.some(Boolean)));
        });
        const ears = [];
        for (let ear = 0; ear < 10; ear++) {
            ears.push(hears());
            await new Promise((done) => setTimeout(done, 10));
        }
        return Promise.all(ears);
    }"""
    page = await meeting.page()
    assert all(await page.evaluate(script))


async def test_a_raised_hand_and_a_reaction_are_shown_to_others(meeting: Meeting) -> None:
    anna, ben = await meeting.two_participants("p2p")
    await anna.click("react")
    await anna.page.get_by_role("button", name="👏").click()
    await expect(ben.tile("anna").locator(".reaction")).to_have_text("👏")
    await expect(ben.page.locator("#announcement")).to_contain_text("👏")
    await expect(anna.page.locator("#react")).to_be_focused()
    await anna.click("hand")
    await ben.wait_for_tile("anna", hand="")
    await expect(anna.page.locator("#hand")).to_have_attribute("aria-pressed", "true")
    await anna.click("hand")
    await expect(ben.tile("anna")).not_to_have_attribute("data-hand", "")
