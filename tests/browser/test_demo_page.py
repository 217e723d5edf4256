"""People use the demo page in Chromium, against a real node with its real media node."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from typing import Any, Literal

import pytest
import pytest_asyncio
from playwright.async_api import expect

from harness.browsers.browser import Launch, Participant, headless_shell_path
from harness.browsers.meeting_page import NODE_MODE_IN_CI, ROOM, SILENT, Meeting, join_url, wait_for_mutual_video
from harness.suite.suites import for_soak

Pair = tuple[Meeting, Participant, Participant]
"""Anna and ben, who see each other."""
NO_DEVICES = (
    """navigator.mediaDevices.getUserMedia = async () => { throw new DOMException("no", "NotAllowedError"); }"""
)
FIRST_DENIED = """{
    const ask = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
    let denials = 3;  // both at once, then each alone
    navigator.mediaDevices.getUserMedia = async (what) => {
        if (denials-- > 0) throw new DOMException("no", "NotAllowedError");
        return ask(what);
    };
}"""

NO_EXTRAS = """{
    const refuse = (name) => { throw new DOMException(`no ${name}`, "NotSupportedError"); };
    globalThis.AudioContext = class { constructor() { refuse("meter, and no sounds"); } };
    AnalyserNode = OscillatorNode = class { constructor() { refuse("meter, and no sounds"); } };
    for (const storage of ["localStorage", "sessionStorage"])
        Object.defineProperty(globalThis, storage, { get: () => refuse("storage") });
    MediaDevices.prototype.enumerateDevices = async () => refuse("list of devices");
    RTCPeerConnection.prototype.getStats = async () => refuse("statistics");
    LockManager.prototype.request = async () => refuse("locks");
    HTMLMediaElement.prototype.setSinkId = async () => refuse("other speaker");
}"""
"""All that a call can do without."""


@pytest.mark.soak
async def test_three_participants_joining_in_turn_all_see_each_other(meeting: Meeting) -> None:
    people: list[Participant] = []
    for name in ("anna", "ben", "cleo"):
        people.append(await meeting.join(name, scripts=[SILENT]))
        await wait_for_mutual_video(*people)


async def test_closing_the_window_leaves_the_room_immediately(meeting: Meeting) -> None:
    await meeting.node(rooms={"grace_ms": 600_000})
    anna = await meeting.join("anna")
    ben = await meeting.join("ben")
    await anna.wait_until_connected(2)
    await ben.page.goto("about:blank")
    await anna.wait_until_connected(1)


async def test_closing_the_window_during_a_join_leaves_no_session(meeting: Meeting) -> None:
    await meeting.node(rooms={"grace_ms": 600_000})
    anna = await meeting.join("anna")
    deaf = 'Object.defineProperty(WebSocket.prototype, "onmessage", { set() {} });'
    ben = await meeting.join("ben", scripts=[deaf])
    await expect(anna.tiles).to_have_count(2)
    await ben.page.goto("about:blank")
    await anna.wait_until_connected(1)


async def test_meeting_page_joins_with_one_click_if_its_link_has_a_token(meeting: Meeting) -> None:
    anna = await meeting.join("anna", auto=False, name="Anna L")
    await expect(anna.page.locator("#summary")).to_have_text("Join garden as Anna L.")
    await anna.click("join")
    await anna.wait_until_connected(1)


async def test_a_pasted_join_link_is_accepted_in_the_token_field(meeting: Meeting) -> None:
    node = await meeting.node()
    anna = await meeting.open(f"{node.http}/", "anna")
    await anna.page.fill("#token", join_url(node, "anna", auto=False))
    await anna.click("join")
    await anna.wait_until_connected(1)


async def test_meeting_page_shows_html_in_a_participant_name_as_text(meeting: Meeting) -> None:
    name = "<img src=x onerror=alert(1)><b>Eve</b>"
    anna = await meeting.join("anna")
    eve = await meeting.join("eve", name=name)
    await anna.wait_until_connected(2)
    await expect(anna.tile("eve").locator(".name")).to_have_text(name)
    await expect(anna.page.locator("#tiles img, #tiles b")).to_have_count(0)
    await eve.wait_until_connected(2)
    assert anna.problems == []


@NODE_MODE_IN_CI
async def test_a_participant_without_devices_still_receives_media(meeting: Meeting, mode: str) -> None:
    anna = await meeting.join("anna", mode, scripts=[NO_DEVICES])
    ben = await meeting.join("ben", mode)
    await anna.wait_until_connected(2)
    await expect(anna.page.locator("#notice")).to_contain_text("You can still see and hear the others")
    await anna.wait_for_video("ben")
    await anna.wait_for_audio("ben")
    await ben.wait_for_tile("anna", camera="off", microphone="off")


@NODE_MODE_IN_CI
async def test_a_guest_whose_browser_rejects_optional_features_is_seen_and_heard(
    meeting: Meeting, mode: Literal["node", "p2p"]
) -> None:
    olga = await meeting.bot("olga", role="owner")
    invitation = await olga.call("createInvitation")
    await olga.leave()
    ben = await meeting.join("ben", mode)
    await ben.wait_until_connected(1)
    anna = await meeting.open(f"{(await meeting.node()).http}/#{invitation['code']}", "anna", [NO_EXTRAS])
    await anna.page.get_by_label("Your name").fill("Anna")
    await anna.click("join")
    await anna.wait_until_connected(2)
    (identity,) = {str(await tile.get_attribute("data-identity")) for tile in await ben.tiles.all()} - {"ben"}
    await ben.wait_for_video(identity)
    await ben.wait_for_audio(identity)
    await anna.wait_for_video("ben")
    assert anna.problems == []


@pytest.mark.parametrize("claims", [{"role": "observer"}, *for_soak({"canPublish": False})])
async def test_a_view_only_participant_is_not_asked_for_a_camera(meeting: Meeting, claims: dict[str, Any]) -> None:
    anna = await meeting.join("anna", scripts=[NO_DEVICES], **claims)
    await expect(anna.page.locator("#notice")).to_contain_text("You are here to watch")
    ben = await meeting.join("ben")
    await ben.wait_until_connected(2)
    await anna.wait_for_video("ben")


@NODE_MODE_IN_CI
async def test_meeting_page_publishes_only_the_media_sources_that_the_token_allows(meeting: Meeting, mode: str) -> None:
    anna = await meeting.join("anna", mode, canPublishSources=["camera"])
    ben = await meeting.join("ben", mode)
    await anna.wait_until_connected(2)
    await expect(anna.page.locator("#notice")).to_contain_text("Your join link does not allow that.")
    await expect(anna.page.locator("#microphone")).to_have_attribute("aria-pressed", "false")
    await ben.wait_for_tile("anna", camera="on", microphone="off")
    await ben.wait_for_video("anna")


@pytest.mark.soak  # test_lobby.py denies a camera, and another test here turns one on again
@NODE_MODE_IN_CI
async def test_a_camera_that_was_denied_can_be_turned_on_later(meeting: Meeting, mode: str) -> None:
    anna = await meeting.join("anna", mode, scripts=[FIRST_DENIED])
    ben = await meeting.join("ben", mode)
    await anna.wait_until_connected(2)
    await anna.wait_for_video("ben")
    await anna.click("camera")
    await ben.wait_for_tile("anna", camera="on", microphone="off")
    await ben.wait_for_video("anna")


async def test_a_second_join_link_works_in_the_same_browser(meeting: Meeting) -> None:
    """It finds the page in the browser's cache, and the node says that it is unchanged."""
    node = await meeting.node()
    anna = await meeting.join("anna")
    await anna.wait_until_connected(1)
    ben = Participant(await anna.page.context.new_page(), "ben")
    await ben.page.goto(join_url(node, "ben"))
    await ben.wait_until_connected(2)
    await ben.page.reload()
    await ben.wait_until_connected(2)
    assert ben.problems == []


async def test_meeting_page_url_keeps_room_and_call_mode_but_not_the_token(meeting: Meeting) -> None:
    way = f"#room={ROOM}"
    node = await meeting.node()
    anna = await meeting.join("anna", "p2p", auto=False)
    address = f"{node.http}/{way}&mode=p2p"
    await expect(anna.page).to_have_url(address)
    await anna.page.reload()
    await expect(anna.page.locator("#summary")).to_have_text("Join garden as anna.")
    await anna.click("join")
    await anna.wait_until_connected(1)
    await expect(anna.page).to_have_url(address)
    other = await meeting.open(address)  # which anna has sent them
    await expect(other.page.locator("#summary")).to_contain_text("Paste your join link")
    await anna.page.evaluate("(link) => location = link", join_url(node, "ben", auto=False))
    await expect(anna.page).to_have_url(f"{node.http}/{way}")
    await anna.wait_until_connected(1)
    await anna.click("leave")
    await anna.page.reload()
    await expect(anna.page.locator("#summary")).to_have_text("Join garden as ben.")


async def test_the_token_stays_in_the_url_if_session_storage_is_unavailable(meeting: Meeting) -> None:
    locked = (
        "Object.defineProperty(window, 'sessionStorage', { get() { throw new DOMException('', 'SecurityError'); } })"
    )
    anna = await meeting.join("anna", scripts=[locked], auto=False)
    for _ in range(2):
        await expect(anna.page.locator("#summary")).to_have_text("Join garden as anna.")
        await anna.page.reload()


async def test_meeting_page_served_from_an_ipv6_address_joins_a_room(meeting: Meeting) -> None:
    """No policy can name such an address."""
    here = {"host": "::1"}
    await meeting.node(gateway=here, http=here)
    anna = await meeting.join("anna", "p2p")
    await anna.wait_until_connected(1)
    assert anna.problems == []


# --- what two of them do, one thing after another


@pytest_asyncio.fixture(scope="module", loop_scope="package", params=["node", "p2p"])
async def pair(request: pytest.FixtureRequest, launch_once: Launch) -> AsyncIterator[Pair]:
    """Two in a call for several tests, each of which leaves it as it was."""
    async with AsyncExitStack() as stack:
        meeting = Meeting(await launch_once(headless_shell_path()), stack)
        yield meeting, *await meeting.two_participants(request.param)


async def test_two_browsers_on_the_meeting_page_see_and_hear_each_other(pair: Pair) -> None:
    _, anna, ben = pair
    await anna.wait_for_tile("ben", microphone="on", camera="on")
    await anna.wait_for_audio("ben")
    await ben.wait_for_audio("anna")
    assert anna.problems == []
    assert ben.problems == []


async def test_a_muted_camera_is_shown_as_off_to_others_and_stops_its_frames(pair: Pair) -> None:
    _, anna, ben = pair
    await anna.click("camera")
    await ben.wait_for_tile("anna", camera="off", microphone="on")
    await ben.wait_for_frozen_video("anna")
    await anna.click("camera")
    await ben.wait_for_tile("anna", camera="on")
    await ben.wait_for_video("anna")


async def test_a_muted_microphone_is_shown_as_off_to_others(pair: Pair) -> None:
    _, anna, ben = pair
    await anna.click("microphone")
    await ben.wait_for_tile("anna", camera="on", microphone="off")
    await expect(ben.tile("anna").locator(".badge")).to_be_visible()
    await expect(anna.page.locator("#microphone")).to_have_attribute("aria-pressed", "false")
    await anna.click("microphone")
    await ben.wait_for_tile("anna", microphone="on")
    await expect(ben.tile("anna").locator(".badge")).to_be_hidden()


async def test_leaving_the_meeting_page_removes_the_video_tile_and_allows_rejoining(pair: Pair) -> None:
    _, anna, ben = pair
    await ben.click("leave")
    await expect(ben.page.locator("#problem")).to_have_text("You left the room.")
    await anna.wait_until_connected(1)
    await ben.click("join")
    await wait_for_mutual_video(anna, ben)


async def test_a_camera_closed_by_a_moderator_can_be_turned_on_again(pair: Pair) -> None:
    meeting, anna, ben = pair
    moderator = await meeting.client("mo", page=ben.page, role="moderator")
    peer = await ben.tile("anna").get_attribute("data-peer")
    camera = f"[...client.producers.values()].find(({{ peer, kind }}) => kind === 'video' && peer === '{peer}')"
    await moderator.call("closeProducer", {"id": await moderator.evaluate(f"{camera}.id")})
    await moderator.call_method("leave")
    await expect(anna.page.locator("#notice")).to_contain_text("A moderator turned your camera off.")
    await ben.wait_for_tile("anna", camera="off", microphone="on")
    await anna.click("camera")
    await ben.wait_for_video("anna")
