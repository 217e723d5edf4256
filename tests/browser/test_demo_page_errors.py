"""Error messages of the demo page, in Chromium against a real node."""

import html
import time

import pytest
from aiohttp import web
from playwright.async_api import Browser, expect

from harness.apps.application import application
from harness.apps.web_app import serve_application
from harness.browsers.browser import Participant, WebSocketProxy, join_link
from harness.browsers.meeting_page import PUT_ELEMENT, ROOM, Meeting, join_url
from harness.networks.ports import free_port
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID
from palaver.protocol.methods.prepared import ChangeRoomSettings, PrepareRoom


async def problem(person: Participant, text: str) -> None:
    await expect(person.page.locator("#problem")).to_contain_text(text)
    await expect(person.page.locator("#join")).to_be_enabled()


async def test_meeting_page_shows_an_error_for_an_invalid_token(meeting: Meeting) -> None:
    node = await meeting.node()
    token = node.token("anna", room=ROOM)
    forged = token[:-4] + ("AAAA" if not token.endswith("AAAA") else "BBBB")
    await problem(await meeting.open(join_link(node.http, forged, ROOM)), "Your join link is not valid.")


async def test_meeting_page_shows_an_error_for_an_expired_token(meeting: Meeting) -> None:
    await problem(await meeting.join("anna", ttl_seconds=-3600), "Your join link has expired.")


async def test_meeting_page_shows_an_error_for_a_token_of_another_room(meeting: Meeting) -> None:
    await problem(await meeting.join("anna", room="attic"), "Your join link does not allow that.")


async def test_meeting_page_shows_an_error_if_the_room_is_full(meeting: Meeting) -> None:
    await meeting.node(limits={"room_participants": 1})
    anna = await meeting.join("anna")
    await anna.wait_until_connected(1)
    await problem(await meeting.join("ben"), "The room is full.")


@pytest.mark.soak  # other tests here show refusals and retry
async def test_meeting_page_lets_an_early_participant_wait_until_the_room_opens(meeting: Meeting) -> None:
    node = await meeting.node()
    rooms = node.node.plane.administration.prepared
    rooms.prepare(PrepareRoom(ROOM, opens_at=time.time() + 3600))
    anna = await meeting.join("anna")
    await expect(anna.page.locator("#problem")).to_contain_text("The room is not open yet.")
    rooms.change(ROOM, ChangeRoomSettings(opens_at=None))
    await anna.wait_until_connected(1)


@pytest.mark.soak
async def test_meeting_page_and_call_element_tell_a_guest_to_wait_for_a_busy_server(meeting: Meeting) -> None:
    wire, text = WebSocketProxy(), "The server is busy. You will be let in automatically."
    wire.is_busy = True
    anna = await meeting.join("anna", wire=wire)
    await expect(anna.page.locator("#problem")).to_have_text(text)
    page = await meeting.page(wire=wire)
    node = await meeting.node()
    await page.evaluate(PUT_ELEMENT, {"url": node.url, "token": node.token("ben", room=ROOM)})
    await page.get_by_role("button", name="Join").click()
    await expect(page.get_by_text(text)).to_be_visible()
    wire.is_busy = False
    await anna.wait_until_connected(2)
    await expect(page.get_by_text(text)).to_be_hidden()


async def test_the_rejection_reason_of_the_admission_hook_is_shown_as_text(meeting: Meeting) -> None:
    hook = await meeting.enter_context(application())
    hook.reply = {"admit": False, "reason": "<b>Your</b> ticket is for tomorrow."}
    await meeting.node(auth={"ask": hook.url, "ask_key": KEY_ID})
    await problem(await meeting.join("anna"), "<b>Your</b> ticket is for tomorrow.")


async def test_joining_from_a_second_window_disconnects_the_first(meeting: Meeting) -> None:
    first = await meeting.join("anna")
    await first.wait_until_connected(1)
    second = await meeting.join("anna")
    await problem(first, "You joined again from another window")
    await second.wait_until_connected(1)


@pytest.mark.parametrize(
    ("code", "text"),
    [
        (4502, "A moderator removed you from the room."),
        (4503, "You are banned from this room."),
        (4506, "The room was closed."),
    ],
)
async def test_meeting_page_shows_an_error_and_does_not_reconnect_after_a_fatal_websocket_close_code(
    meeting: Meeting, code: int, text: str
) -> None:
    wire = WebSocketProxy()
    anna = await meeting.join("anna", wire=wire)
    await anna.wait_until_connected(1)
    sessions = (await meeting.node()).node.plane.sessions
    (session,) = sessions.index.sessions_covered_by("anna")
    session.sink.close(code, "")
    await problem(anna, text)
    assert wire.opened == 1


def name_gateway(monkeypatch: pytest.MonkeyPatch, url: str) -> None:
    """Make the node tell its page to connect to another gateway."""
    monkeypatch.setattr("palaver.node.page_config.gateway_url", lambda *_: url)


async def test_meeting_page_shows_an_error_if_the_server_rejects_its_http_origin(meeting: Meeting, monkeypatch) -> None:
    other = await meeting.enter_context(running_node(gateway={"origins": ()}))
    name_gateway(monkeypatch, other.url)
    anna = await meeting.join("anna")
    await problem(anna, "The server is running, but does not let this page in.")


async def test_meeting_page_retries_an_unreachable_server_until_it_is_back(meeting: Meeting, monkeypatch) -> None:
    port = free_port()
    name_gateway(monkeypatch, f"ws://127.0.0.1:{port}/v1")
    anna = await meeting.join("anna")
    await expect(anna.page.locator("#problem")).to_contain_text("Is it running? The page tries again")
    await meeting.enter_context(running_node(gateway={"port": port}))
    await anna.wait_until_connected(1)


async def test_meeting_page_shows_an_error_if_the_room_is_locked(meeting: Meeting) -> None:
    moderator = await meeting.client("mo", role="moderator")
    await moderator.call("lockRoom", {"mode": "closed"})
    await problem(await meeting.join("anna"), "The room is locked.")


@pytest.mark.full_chromium
async def test_only_allowed_origins_embed_the_page_and_missing_iframe_permissions_are_explained(
    browser: Browser,
) -> None:
    frame = ""

    async def page(_: web.Request) -> web.Response:
        return web.Response(text=frame, content_type="text/html")

    async with serve_application(web.get("/", page)) as other:
        named = other.replace("127.0.0.1", "localhost")
        async with running_node(demo=True, http={"frames": [named]}) as node:
            frame = f'<iframe src="{html.escape(join_url(node, "anna", auto=False))}"></iframe>'
            window = await browser.new_page()
            for address, said in ((named, "Open it in a window of its own"), (other, "refused to connect")):
                await window.goto(address)
                await expect(window.frame_locator("iframe").locator("body")).to_contain_text(said)
            await window.close()
