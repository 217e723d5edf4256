"""Calls in React: the conference component, and the hooks for a call of one's own."""

import os
import subprocess
from urllib.parse import urlencode

import pytest
from aiohttp import web
from playwright.async_api import Browser, Page, expect
from starlette.responses import HTMLResponse, Response
from starlette.routing import Route, Router

from harness.apps.embedding import NO_MEDIA
from harness.apps.mounted import login_app, site, web_server
from harness.apps.web_app import serve_application
from harness.browsers.browser import CLOCKS, WebSocketProxy
from harness.browsers.large_meeting import join_with_camera, received_cameras
from harness.browsers.meeting_page import ROOM, Meeting
from harness.programs.npm import CLIENT, installed, needs_npm
from harness.suite.waiting import wait_until

pytestmark = needs_npm

HARNESS = CLIENT.parents[1] / "tests/harness"
PAGE = '<!doctype html><title>App</title><div id="root"></div><script type="module" src="/react.js"></script>'


@pytest.fixture(scope="module")
def bundle(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The application of react.tsx, with React 18."""
    packages = tmp_path_factory.mktemp("packages")
    (packages / "palaver-rtc").symlink_to(CLIENT)
    esbuild, react = installed(".bin/esbuild"), installed("", HARNESS / "commonjs")
    command = [esbuild, HARNESS / "browsers/react.tsx", "--bundle", "--format=esm", "--jsx=automatic"]
    done = subprocess.run(
        command, env={**os.environ, "NODE_PATH": f"{packages}:{react}"}, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


async def app(meeting: Meeting, bundle: str, path: str, wire: WebSocketProxy | None = None, **given: str) -> Page:
    async def page(request: web.Request) -> web.Response:
        return web.Response(text=PAGE, content_type="text/html")

    async def script(request: web.Request) -> web.Response:
        return web.Response(text=bundle, content_type="text/javascript")

    server = await meeting.enter_context(serve_application(web.get("/react.js", script), web.get("/{path}", page)))
    query = urlencode({"url": (await meeting.node()).url, **given})
    return (await meeting.open(f"{server}/{path}?{query}", wire=wire)).page


async def test_react_hooks_send_the_devices_of_the_preview_and_ask_again_after_an_absence(
    meeting: Meeting, bundle: str
) -> None:
    node = await meeting.node()
    page = await app(meeting, bundle, "own", token=node.token("anna", room=ROOM))
    await expect(page.locator("palaver-preview video")).to_be_visible()
    await page.get_by_role("button", name="Hide").click()
    await expect(page.locator("palaver-preview video")).to_be_hidden()
    await page.get_by_role("button", name="Enter").click()
    tile = page.locator("palaver-tile")
    await expect(tile.get_by_text("muted")).to_be_hidden()
    await expect(page.get_by_role("status")).to_have_text("joined")
    await expect(page.locator("palaver-tile[part~=camera]")).to_have_count(0)

    ben = await meeting.join("ben", canPublish=False)
    await ben.wait_for_tile("anna", microphone="on", camera="off")
    await page.evaluate(CLOCKS + "skip(40_000, 40_000)")
    await ben.wait_for_tile("anna", microphone="off")
    await page.get_by_role("button", name="away: microphone").click()
    await ben.wait_for_audio("anna")
    await page.evaluate("skip(40_000, 40_000)")
    await ben.wait_for_tile("anna", microphone="off", camera="off")
    await page.get_by_role("button", name="Video").click()  # all that a program without the question has
    await ben.wait_for_video("anna")
    await ben.wait_for_tile("anna", microphone="off")
    await expect(page.get_by_role("button", name="away")).to_have_count(0)


async def test_react_guest_with_a_single_use_invitation_requests_admission_joins_and_can_reload(
    meeting: Meeting, bundle: str
) -> None:
    olga = await meeting.bot("olga", role="owner")
    invitation = await olga.call("createInvitation", uses=1, knock=True)
    page = await app(meeting, bundle, "own", token=invitation["code"])
    await page.get_by_role("button", name="Enter").click()
    await expect(page.get_by_role("status")).to_have_text("knocking")
    knock = await anext(event async for event in olga.events() if event.name == "peerKnocking")
    await olga.call("admit", identity=knock["identity"])
    await expect(page.locator("palaver-tile")).to_have_count(2)
    await page.reload()
    await page.get_by_role("button", name="Enter").click()
    await expect(page.locator("palaver-tile")).to_have_count(2)


async def test_react_guest_in_the_waiting_room_joins_with_a_renewed_token(meeting: Meeting, bundle: str) -> None:
    olga = await meeting.bot("olga", role="owner")
    await olga.call("lockRoom", mode="knock")
    node = await meeting.node()
    token, newer = node.token("anna", room=ROOM), node.token("anna", room=ROOM, role="moderator")
    page = await app(meeting, bundle, "own", token=token, newer=newer)
    await page.get_by_role("button", name="Enter").click()
    await expect(page.get_by_role("status")).to_have_text("knocking")
    await page.get_by_role("button", name="Renew").click()
    await expect(page.get_by_role("status")).to_have_text("joined")  # a lock does not keep moderators out


async def test_react_conference_component_keeps_its_session_with_a_renewed_token(meeting: Meeting, bundle: str) -> None:
    node = await meeting.node()
    token, newer = (node.token("anna", room=ROOM, ttl_seconds=seconds) for seconds in (600, 900))
    wire = WebSocketProxy()
    page = await app(meeting, bundle, "ready", wire, token=token, newer=newer)
    log = page.locator("pre")
    await expect(log).to_have_text(f"joined {ROOM}")
    await expect(page.locator("palaver-call.large palaver-tile")).to_have_count(1)
    await page.get_by_role("button", name="Renew").click()
    await wire.wait_for_request("refreshToken", 1)
    assert [request["params"] for request in wire.sent if request["method"] == "refreshToken"] == [{"token": newer}]
    await page.evaluate("document.querySelector('palaver-call').client.call('roomInfo', {})")
    await expect(log).to_have_text(f"joined {ROOM}")
    await page.get_by_role("button", name="Leave").click()
    await expect(log).to_have_text(f"joined {ROOM}\nleft")


async def test_react_call_hook_subscribes_to_all_cameras_except_those_of_hidden_tiles(
    meeting: Meeting, bundle: str
) -> None:
    node = await meeting.node(media={"engine": "native"})
    for number in range(12):
        await join_with_camera(meeting, number, sends_frames=False)
    page = await app(meeting, bundle, "paged", token=node.token("anna", room=ROOM))
    await expect(page.get_by_role("status")).to_have_text("2")
    await wait_until(lambda: received_cameras(node, "anna") == {"p0", "p10", "p11"}, "hidden tiles have no consumer")


async def test_use_call_joins_by_cookie_from_a_front_end_at_a_named_origin(browser: Browser, bundle: str) -> None:
    routes = [Route("/cookie", HTMLResponse(PAGE)), Route("/react.js", Response(bundle, media_type="text/javascript"))]
    async with web_server(Router(routes)) as front_end:
        origins = [f"http://{front_end}"]
        rtc = login_app(origins)[0].asgi(NO_MEDIA | {"gateway.origins": origins})
        async with web_server(site(rtc)) as host, await browser.new_context() as context:
            page = await context.new_page()
            await page.goto(f"http://{front_end}/cookie?url=ws://{host}/rtc/v1")
            status, switch = page.get_by_role("status"), page.get_by_role("checkbox")
            await switch.check()
            await expect(status).to_contain_text("log in")
            await switch.uncheck()
            await expect(status).to_have_text("idle")

            await context.add_cookies([{"name": "session", "value": "ada", "url": f"http://{host}", "httpOnly": True}])
            await switch.check()
            await expect(status).to_have_text("joined ada")
