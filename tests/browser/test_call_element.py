"""The `<palaver-call>` element: preview, admission, call, chat and waiting guests."""

import asyncio
import time
from importlib.resources import files

import pytest
from aiohttp import web
from playwright.async_api import Page, expect

from harness.apps.web_app import serve_application
from harness.browsers.browser import WebSocketProxy, chromium, participant
from harness.browsers.meeting_page import PUT_ELEMENT, ROOM, Meeting
from harness.clients.operator import ADMIN_TOKEN
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import RequestRefused
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom
from palaver.server import Admin

COUNTED = """{
    const ask = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
    globalThis.asked = [];
    navigator.mediaDevices.getUserMedia = (what) => {
        asked.push(Object.keys(what).filter((kind) => what[kind]).join(" "));
        return ask(what);
    };
}"""
"""Keeps what the page asked the browser for."""
SLOW_DEVICES = """{
    const ask = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
    const opened = new Promise((done) => globalThis.finishOpening = done);
    navigator.mediaDevices.getUserMedia = (what) => opened.then(() => ask(what));
}"""
"""Script that keeps requests for devices pending until the test calls `finishOpening`."""
# Chromium's microphone beeps for a moment twice a second.
MEASURES = """async () => {
    const { shadowRoot } = document.querySelector("palaver-call");
    while (!(Number(shadowRoot.querySelector("[part=level]").ariaValueNow) > 0)) await new Promise(requestAnimationFrame);
}"""
TRACKS = """() => {
    const { devices, call } = document.querySelector("palaver-call");
    return [devices.tracks.microphone?.id, call?.local.get("microphone")?.track.id];
}"""
SENT_CAMERA = """async (id) => {
    const { call } = document.querySelector("palaver-call");
    const isChosen = ({ track }) => track?.readyState === "live" && track.getSettings().deviceId === id;
    while (!call.connections.flatMap((pc) => pc.getSenders()).some(isChosen)) await new Promise(requestAnimationFrame);
}"""
OTHER_CAMERA = """async () => {
    const { id } = document.querySelector("palaver-call").view.options.camera.find(({ isChosen }) => !isChosen);
    return (await navigator.mediaDevices.getUserMedia({ video: { deviceId: { exact: id } } })).getVideoTracks()[0];
}"""
CANVAS = """() => document.createElement("canvas").getContext("2d").canvas.captureStream().getVideoTracks()[0]"""
OFF = {"microphone": "off", "camera": "off"}


async def test_call_element_requests_device_permission_only_after_a_click_or_for_a_preview(meeting: Meeting) -> None:
    node = await meeting.node()
    token = node.token("anna", room=ROOM)
    page = await meeting.page_with_element([COUNTED], token=token)
    await expect(page.get_by_role("button", name="Camera")).to_have_attribute("aria-pressed", "true")
    assert await page.evaluate("asked") == []
    await page.get_by_role("button", name="Start preview").click()
    await expect(page.locator("[part=mirror] video")).to_be_visible()
    await page.evaluate(MEASURES)
    assert await page.evaluate("asked") == ["audio video"]
    page = await meeting.page_with_element([COUNTED], token=token, preview="")
    await expect(page.locator("[part=mirror] video")).to_be_visible()


async def test_call_element_starts_the_call_with_the_devices_chosen_in_its_preview(meeting: Meeting) -> None:
    node = await meeting.node()
    page = await meeting.page_with_element([COUNTED], token=node.token("anna", room=ROOM), preview="")
    microphones = page.get_by_role("combobox", name="Microphone")
    other = str(await microphones.locator("option").last.get_attribute("value"))
    await microphones.select_option(other)
    await page.get_by_role("button", name="Camera").click()
    await expect(page.get_by_role("button", name="Camera off")).to_have_attribute("aria-pressed", "false")
    await page.evaluate(MEASURES)
    asked = await page.evaluate("asked")
    await page.get_by_role("button", name="Join").click()
    await expect(page.get_by_role("status")).to_have_text("Nobody else is here yet.")
    tile = page.locator("palaver-tile")
    await expect(tile.get_by_text("muted")).to_be_hidden()
    await expect(page.get_by_role("button", name="Camera off")).to_be_visible()
    shown, sent = await page.evaluate(TRACKS)
    assert shown == sent
    assert await page.evaluate("asked") == asked
    await page.get_by_role("button", name="Devices").click()
    await expect(microphones).to_have_value(other)
    await page.get_by_role("button", name="Leave").click()
    await expect(page.get_by_role("button", name="Camera off")).to_be_visible()
    await expect(page.get_by_role("button", name="Microphone")).to_have_attribute("aria-pressed", "true")


async def test_call_element_uses_a_microphone_chosen_while_its_device_preview_is_still_opening(
    meeting: Meeting,
) -> None:
    node = await meeting.node()
    page = await meeting.page_with_element([SLOW_DEVICES], token=node.token("anna", room=ROOM), preview="")
    microphones = page.get_by_role("combobox", name="Microphone")
    other = str(await microphones.locator("option").last.get_attribute("value"))
    await microphones.select_option(other)
    await page.evaluate("finishOpening()")
    await page.evaluate(MEASURES)
    microphone = 'document.querySelector("palaver-call").devices.tracks.microphone'
    assert await page.evaluate(f"{microphone}.getSettings().deviceId") == other


@pytest.mark.soak  # other tests here choose devices
async def test_call_element_keeps_the_chosen_camera_and_speaker_across_toggling_reload_and_a_missing_microphone(
    meeting: Meeting,
) -> None:
    node = await meeting.node()
    attributes = {"url": node.url, "token": node.token("anna", room=ROOM), "auto": "", "microphone": "off"}
    async with (
        chromium(None, "--use-fake-device-for-media-stream=fps=5,device-count=2") as browser,
        participant(browser, node.http, "anna", camera="") as anna,
    ):
        page = anna.page
        chosen: dict[str, str] = {}

        async def expect_choice() -> None:
            await expect(page.locator("palaver-tile[part~=camera]")).to_be_visible()
            await asyncio.wait_for(page.evaluate(SENT_CAMERA, chosen["Camera"]), TIMEOUT_SECONDS)
            await expect(page.locator("palaver-tile video")).to_have_js_property("sinkId", chosen["Speaker"])

        await page.evaluate(PUT_ELEMENT, attributes)
        await expect(page.locator("palaver-tile[part~=camera]")).to_be_visible()
        await page.get_by_role("button", name="Devices").click()
        for kind in ("Camera", "Speaker"):
            (chosen[kind],) = await page.get_by_role("combobox", name=kind).select_option(index=1)
        await page.get_by_role("button", name="Microphone off").click()  # the first audio arrives after the choice
        await expect_choice()
        await page.get_by_role("button", name="Camera", exact=True).click()
        await page.get_by_role("button", name="Camera off").click()
        await expect_choice()
        await page.reload()
        await page.evaluate(PUT_ELEMENT, attributes)
        await expect_choice()
        await page.get_by_role("button", name="Microphone off").click()
        await expect(page.locator("palaver-tile[part~=muted]")).to_have_count(0)
        await page.get_by_role("button", name="Leave").click()
        await page.evaluate("document.querySelector('palaver-call').devices.choose('microphone', 'unplugged')")
        await page.get_by_role("button", name="Join").click()
        await expect(page.get_by_role("button", name="Microphone", exact=True)).to_have_attribute(
            "aria-pressed", "true"
        )
        await expect_choice()

        for replacement in OTHER_CAMERA, CANVAS:
            track = await page.evaluate_handle(replacement)
            device = await track.evaluate("(track) => track.getSettings().deviceId")
            assert device != chosen["Camera"]
            await track.evaluate("(track) => document.querySelector('palaver-call').call.replace('camera', track)")
            await page.get_by_role("button", name="Camera", exact=True).click()
            await expect(page.get_by_role("button", name="Camera off")).to_be_visible()
            state = await track.evaluate("({ readyState, enabled }) => [readyState, enabled]")
            assert state == ["live" if replacement == CANVAS else "ended", False]
            await page.get_by_role("button", name="Camera off").click()
            await expect(page.locator("palaver-tile[part~=camera]")).to_be_visible()
            await asyncio.wait_for(page.evaluate(SENT_CAMERA, device), TIMEOUT_SECONDS)


async def test_the_call_element_is_operable_by_keyboard(meeting: Meeting) -> None:
    node = await meeting.node()
    page = await meeting.page_with_element(token=node.token("anna", room=ROOM), **OFF)
    await page.get_by_role("button", name="Join").focus()
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("status")).to_have_text("Nobody else is here yet.")
    await page.keyboard.press("Tab")
    await expect(page.get_by_role("button", name="Microphone off")).to_be_focused()
    await page.keyboard.press("Space")
    await expect(page.get_by_role("button", name="Microphone", exact=True)).to_be_focused()
    await page.get_by_role("button", name="Leave").focus()
    await page.keyboard.press("Enter")
    await expect(page.get_by_role("button", name="Join")).to_be_focused()


async def test_call_element_hides_publish_buttons_when_the_permission_to_publish_is_revoked(meeting: Meeting) -> None:
    node = await meeting.node(http={"admin_token": ADMIN_TOKEN})
    page = await meeting.page_with_element(token=node.token("anna", room=ROOM), auto="", **OFF)
    await expect(page.get_by_role("status")).to_have_text("Nobody else is here yet.")
    await expect(page.get_by_role("button", name="Microphone")).to_be_visible()
    peer = await page.locator("palaver-call").evaluate("(call) => call.client.you.id")
    path, change = f"rooms/{ROOM}/participants/{peer}", {"grants": {"canPublish": False}}
    await asyncio.to_thread(Admin(node.http, ADMIN_TOKEN).call, "PATCH", path, change)
    await expect(page.get_by_role("button", name="Microphone")).to_be_hidden()


async def test_call_element_chat_shows_earlier_messages_and_counts_unread_ones(meeting: Meeting) -> None:
    node = await meeting.node()
    olga = await meeting.bot("olga", name="Olga")
    await olga.say("<i>Before</i> you came: https://example.org/plan.", keep=True)
    page = await meeting.page_with_element(token=node.token("anna", room=ROOM), auto="", **OFF)
    chat = page.get_by_role("button", name="Chat")
    await expect(chat).to_have_accessible_name("Chat, 1 unread")
    await chat.click()
    messages = page.get_by_role("log")
    await expect(messages).to_contain_text("<i>Before</i> you came: https://example.org/plan.")
    await expect(messages.get_by_role("link")).to_have_attribute("href", "https://example.org/plan")
    await expect(chat).to_have_accessible_name("Chat")
    await expect(page.get_by_label("Message")).to_be_focused()
    await page.keyboard.type("Hello, Olga")
    await page.keyboard.press("Enter")
    told = await anext(event async for event in olga.events() if event.name == "message")
    assert told["data"] == "Hello, Olga"
    await expect(messages.locator("li").last).to_contain_text("Hello, Olga")
    await page.keyboard.press("Escape")
    await expect(messages).to_be_hidden()
    await expect(chat).to_be_focused()
    await olga.say("One more")
    await expect(chat).to_have_accessible_name("Chat, 1 unread")
    quiet = await meeting.page_with_element(token=node.token("ben", room=ROOM), auto="", chat="off", **OFF)
    await expect(quiet.get_by_role("button", name="Devices")).to_be_visible()
    await expect(quiet.get_by_role("button", name="Chat")).to_be_hidden()


@pytest.mark.soak  # test_lobby.py admits a guest, and test_react.py renews a token
async def test_a_moderator_sees_waiting_room_requests_and_admits_a_guest_whose_token_was_renewed(
    meeting: Meeting,
) -> None:
    node = await meeting.node()
    moderator = node.token("maud", room=ROOM, role="moderator")
    maud = await meeting.page()
    await maud.clock.install()
    await maud.evaluate(PUT_ELEMENT, {"url": node.url, "token": moderator, "auto": "", **OFF})
    await expect(maud.get_by_role("status")).to_have_text("Nobody else is here yet.")
    await maud.evaluate("document.querySelector('palaver-call').client.call('lockRoom', { mode: 'knock' })")
    with pytest.raises(RequestRefused, match="locked"):
        await meeting.bot("carl")  # knocks once, and gives up
    await expect(maud.get_by_text("carl would like to come in.")).to_be_visible()
    await maud.clock.fast_forward(15_000)
    await expect(maud.get_by_text("carl would like to come in.")).to_have_count(0)
    ben = await meeting.page_with_element(token=node.token("ben", room=ROOM, name="Ben <i>O</i>"), auto="", **OFF)
    await expect(ben.get_by_role("status")).to_have_text("Somebody inside has to let you in.")
    guest = maud.get_by_role("listitem").filter(has_text="Ben <i>O</i> would like to come in.")
    await guest.get_by_role("button", name="Not now").click()
    await expect(guest).to_have_count(0)
    await maud.get_by_role("button", name="Show who waits outside").click()
    await expect(guest).to_be_visible()
    newer = node.token("ben", room=ROOM, name="Ben <i>O</i>", role="presenter")
    await ben.locator("palaver-call").evaluate("(call, token) => call.setAttribute('token', token)", newer)
    await guest.get_by_role("button", name="Let in").click()
    for page in (ben, maud):
        await expect(page.locator("palaver-tile")).to_have_count(2)
    await expect(guest).to_have_count(0)
    assert await ben.locator("palaver-call").evaluate("(call) => call.client.you.role") == "presenter"


async def test_devices_that_are_toggled_while_waiting_for_the_join_start_the_call_in_that_state(
    meeting: Meeting,
) -> None:
    node, wire = await meeting.node(), WebSocketProxy()
    page = await meeting.page(wire=wire)
    wire.gate.clear()
    await page.evaluate(PUT_ELEMENT, {"url": node.url, "token": node.token("anna", room=ROOM), "camera": "off"})
    await page.get_by_role("button", name="Join").click()
    for source in ("microphone", "camera", "screen"):
        await page.locator("palaver-call").evaluate("(call, source) => call.toggle(source)", source)
    await expect(page.get_by_role("status")).to_have_text("join first to share your screen")
    await expect(page.locator("[part=mirror] video")).to_be_visible()
    wire.gate.set()
    await expect(page.get_by_role("status")).to_have_text("Nobody else is here yet.")
    await expect(page.locator("palaver-tile[part~=camera]")).to_be_visible()
    await expect(page.get_by_role("button", name="Microphone off")).to_be_visible()
    assert await page.evaluate(TRACKS) == [None, None]


async def test_leaving_before_the_join_closes_a_device_that_was_toggled_on(meeting: Meeting) -> None:
    node = await meeting.node()
    node.node.plane.administration.prepared.prepare(PrepareRoom(ROOM, opens_at=time.time() + 3600))
    page = await meeting.page_with_element(token=node.token("anna", room=ROOM), auto="", preview="off", **OFF)
    await expect(page.get_by_role("status")).to_contain_text("The call opens at")
    track = await page.locator("palaver-call").evaluate_handle(
        "(call) => call.toggle('camera').then(() => call.devices.tracks.camera)"
    )
    assert await track.evaluate("(track) => track.readyState") == "live"
    await expect(page.get_by_role("status")).to_contain_text("The call opens at")
    await page.get_by_role("button", name="Leave").click()
    assert await track.evaluate("(track) => track.readyState") == "ended"


@pytest.mark.soak  # test_demo_page_errors.py has the same on the meeting page
async def test_a_guest_who_arrives_before_the_room_opens_sees_the_opening_time_and_joins_automatically(
    meeting: Meeting,
) -> None:
    node = await meeting.node()
    rooms = node.node.plane.administration.prepared
    rooms.prepare(PrepareRoom(ROOM, opens_at=time.time() + 3600))
    page = await meeting.page_with_element(token=node.token("anna", room=ROOM), auto="", **OFF)
    await expect(page.get_by_role("status")).to_contain_text("The call opens at")
    rooms.change(ROOM, ChangeRoomSettings(opens_at=None))
    await expect(page.get_by_role("status")).to_have_text("Nobody else is here yet.")


@pytest.mark.soak  # test_invitations.py and test_react.py reload with such an invitation
async def test_a_single_use_invitation_still_works_after_its_guest_reloads_the_page(meeting: Meeting) -> None:
    olga = await meeting.bot("olga", role="owner")
    invitation = await olga.call("createInvitation", uses=1)
    url = (await meeting.node()).url
    given = {"url": url, "token": invitation["code"], "name": "Anna", "auto": "", **OFF}
    page = await meeting.page_with_element(**given)
    for _ in range(2):
        await expect(page.locator("palaver-tile")).to_have_count(2)
        await page.reload()
        await page.evaluate(PUT_ELEMENT, given)
    await expect(page.locator("palaver-tile")).to_have_count(2)
    late = await meeting.page_with_element(**given)
    await expect(late.get_by_role("status")).to_have_text("This invitation lets nobody in any more.")


async def answer_page(request: web.Request) -> web.Response:
    return web.Response(text="<!doctype html><title>App</title><body>", content_type="text/html")


async def refuse(request: web.Request) -> web.Response:
    raise web.HTTPForbidden


async def test_call_element_reports_a_failed_fetch_of_its_token_url_with_the_cause(meeting: Meeting) -> None:
    node = await meeting.node()

    async def old(request: web.Request) -> web.Response:
        return web.Response(text=node.token("anna", room=ROOM, ttl_seconds=-3600))

    other = await meeting.enter_context(serve_application(web.get("/token", answer_page)))
    modules = web.static("/", str(files("palaver.http") / "static"))
    routes = web.get("/", answer_page), web.get("/refuses", refuse), web.get("/old", old)
    app = await meeting.enter_context(serve_application(*routes, modules))
    page = (await meeting.open(app)).page
    causes = {
        f"{other}/token": f"{other}/token answers, but not to pages from {app}: it has to send the header",
        "/refuses": f"{app}/refuses gave no token, but HTTP 403",
        "/": f'{app}/ has to answer with a token as plain text, and nothing else; it sent "<!doctype html>',
        "/old": f"{app}/old gave an old token: the token has expired",
    }
    for url, cause in causes.items():
        given = {"url": node.url, "room": ROOM, "token-url": url, "name": "Anna", "auto": "", **OFF}
        await page.evaluate(PUT_ELEMENT, given)
        await expect(page.get_by_role("status")).to_contain_text(cause)


async def fits(page: Page) -> bool:
    """Return whether all that the element shows is inside of it."""
    return bool(
        await page.evaluate(
            """() => {
                const call = document.querySelector("palaver-call");
                const { left, right } = call.getBoundingClientRect();
                const seen = [...call.shadowRoot.querySelectorAll("button, select, input, p, video")].filter((one) =>
                    one.checkVisibility() && !one.closest("palaver-tile"));
                const boxes = seen.map((one) => one.getBoundingClientRect());
                return call.scrollWidth <= call.clientWidth && boxes.every((box) => box.left >= left && box.right <= right);
            }"""
        )
    )


@pytest.mark.parametrize("width", [300, 390])
async def test_all_controls_of_the_call_element_fit_into_a_narrow_viewport(meeting: Meeting, width: int) -> None:
    node = await meeting.node()
    page = await meeting.page_with_element(token=node.token("anna", room=ROOM, role="moderator"), **OFF)
    await page.set_viewport_size({"width": width, "height": 640})
    await expect(page.get_by_role("button", name="Join")).to_be_in_viewport()
    assert await fits(page)
    await page.get_by_role("button", name="Join").click()
    for panel in ("Chat", "Devices"):
        await page.get_by_role("button", name=panel).click()
        for button in ("Microphone", "Leave"):
            await expect(page.get_by_role("button", name=button)).to_be_in_viewport(ratio=1)
        assert await fits(page)
