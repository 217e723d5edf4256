"""The list of people on the page, and what a moderator does from there."""

from playwright.async_api import Locator, expect

from harness.browsers.browser import Participant
from harness.browsers.meeting_page import Meeting, wait_for_mutual_video


def row(person: Participant, identity: str) -> Locator:
    return person.page.locator(f'#roll li[data-identity="{identity}"]')


async def test_a_moderator_can_mute_ask_to_unmute_promote_and_remove_a_participant_on_the_meeting_page(
    meeting: Meeting,
) -> None:
    olga = await meeting.join("olga", role="owner")
    ben = await meeting.join("ben")
    await wait_for_mutual_video(olga, ben)
    await ben.click("people-button")
    await expect(row(ben, "olga")).to_contain_text("Host")
    await expect(ben.page.get_by_role("button", name="Manage")).to_have_count(0)
    await olga.click("people-button")
    await olga.page.get_by_role("button", name="Manage ben").click()

    async def press(label: str) -> None:
        await row(olga, "ben").get_by_role("button", name=label, exact=True).click()

    await olga.page.get_by_role("button", name="Mute everybody").click()
    await expect(ben.page.locator("#microphone")).to_have_attribute("aria-pressed", "false")
    for is_locked in (False, True):
        await ben.click("microphone")
        await expect(row(olga, "ben")).not_to_contain_text("Muted")
        await olga.page.get_by_label("Lock my mutes").set_checked(is_locked)
        await press("Mute")
        await expect(ben.page.locator("#microphone")).to_have_attribute("aria-pressed", "false")
    await expect(ben.page.locator("#notice")).to_contain_text("A moderator muted your microphone.")
    await expect(row(olga, "ben")).to_contain_text("Muted")
    await olga.wait_for_tile("ben", microphone="off", camera="on")
    await ben.click("microphone")
    await expect(ben.page.locator("#notice")).to_contain_text("Only a moderator can turn your microphone on")
    await expect(ben.page.locator("#microphone")).to_have_attribute("aria-pressed", "false")
    await press("Ask to turn the microphone on")
    await expect(ben.page.locator("#notice")).to_contain_text("asks you to turn on your microphone")
    await olga.wait_for_tile("ben", microphone="off")
    await ben.page.get_by_role("button", name="Turn on").click()
    await expect(row(olga, "ben")).not_to_contain_text("Muted")
    await expect(ben.page.locator("#microphone")).to_have_attribute("aria-pressed", "true")
    await ben.click("screen")
    await expect(olga.page.locator(".screen")).to_have_count(1)
    await press("End the screen share")
    await expect(ben.page.locator("#screen")).to_have_attribute("aria-pressed", "false")
    await expect(olga.page.locator(".screen")).to_have_count(0)
    await press("Make a moderator")
    await expect(row(ben, "ben")).to_contain_text("Moderator")
    await expect(ben.page.locator("#moderation")).to_be_visible()
    await press("Remove…")
    await olga.page.get_by_label("Ban them").check()
    await olga.page.get_by_role("button", name="Remove", exact=True).click()
    await expect(ben.page.locator("#problem")).to_contain_text("You are banned")
    await olga.wait_until_connected(1)
    await ben.click("join")
    await expect(ben.page.locator("#join")).to_be_enabled()
    await expect(ben.page.locator("#problem")).to_contain_text("You are banned")
    assert (olga.problems, ben.problems) == ([], [])


async def test_meeting_page_opened_without_a_token_asks_for_one_and_validates_the_input(meeting: Meeting) -> None:
    node = await meeting.node()
    anna = await meeting.join("anna", "p2p")
    await anna.wait_until_connected(1)
    ben = await meeting.open(f"{node.http}/#room=garden&mode=p2p", "ben")
    await expect(ben.page.locator("#summary")).to_contain_text("garden")
    for pasted, told in ("nonsense", "This is not a join link."), (ben.page.url, "only shows the way"):
        await ben.page.fill("#token", pasted)
        await ben.click("join")
        await expect(ben.page.locator("#problem")).to_contain_text(told)
    await ben.page.fill("#token", node.token("ben"))
    await ben.click("join")
    await ben.wait_until_connected(2)


async def test_js_client_follows_a_moderators_mute_and_unmute_but_leaves_unmuting_the_microphone_to_its_user(
    meeting: Meeting,
) -> None:
    """Also while a moderator keeps it from them."""
    take = """import("/palaver-call.js").then(async ({ Call }) => {
        const call = client.sending = new Call(client);
        call.take({ microphone: { kind: "audio", enabled: true }, screen: { kind: "video", enabled: true } });
        for (const one of call.local.values()) await call.produce(one, { transport: "p2p" });
    })"""
    state = (
        "(({ on, tracks }) => [on.microphone, on.screen, Object.keys(tracks)])(client.sending.state.participants[0])"
    )
    tracks = ["microphone", "screen"]

    ben = await meeting.bot("ben", role="moderator")
    anna = await meeting.client("anna")
    await anna.evaluate(take)
    assert await anna.evaluate(state) == [True, True, tracks]
    everybody = {"allExcept": []}
    await ben.call("mute", target=everybody)
    await anna.call("roomInfo", {})
    assert await anna.evaluate(state) == [False, False, tracks]
    await ben.call("unmute", target=everybody)
    await anna.call("roomInfo", {})
    assert await anna.evaluate(state) == [False, True, tracks]  # a microphone is opened by its owner alone
    assert await anna.evaluate("client.sending.setMuted('microphone', false)")
    assert await anna.evaluate(state) == [True, True, tracks]
