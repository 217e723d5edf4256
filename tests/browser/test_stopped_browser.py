"""A browser stands still, as in a sleeping laptop, and sends nothing when it wakes up: Chromium and a real node."""

import asyncio
import contextlib
import os
import signal
from collections.abc import AsyncIterator
from importlib.resources import files

import pytest
from aiohttp import web
from playwright.async_api import Browser, expect

from harness.apps.web_app import serve_application
from harness.browsers.browser import KEPT, RECEIVED, chromium, headless_shell_path, participant
from harness.browsers.meeting_page import MODES, ROOM, SILENT, Meeting, join_url, wait_for_mutual_video
from harness.programs.manual import GATEWAY, code_blocks
from harness.rtc.media import Sink
from harness.suite.waiting import wait_until
from palaver.client.peer_call import PeerCall
from palaver.rtc.patterns import TestPicture

pytestmark = pytest.mark.soak

ABSENCE_SECONDS = 36
"""The shortest absence, which the media connections are most likely to survive."""


@contextlib.asynccontextmanager
async def stopped(browser: Browser) -> AsyncIterator[None]:
    devtools = await browser.new_browser_cdp_session()
    pids = [process["id"] for process in (await devtools.send("SystemInfo.getProcessInfo"))["processInfo"]]
    try:
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


@MODES
async def test_a_stopped_browser_sends_nothing_when_it_resumes_its_session(meeting: Meeting, mode: str) -> None:
    node = await meeting.node(rooms={"grace_ms": 120_000})
    laptop = await meeting.enter_context(chromium(headless_shell_path()))
    anna = await meeting.enter_context(participant(laptop, join_url(node, "anna", mode), "anna"))
    await anna.wait_until_connected(1)
    ben = await meeting.join("ben", mode, [KEPT, SILENT])
    await wait_for_mutual_video(anna, ben)
    peer = str(await ben.tile("anna").get_attribute("data-peer"))
    async with stopped(laptop):
        await asyncio.sleep(ABSENCE_SECONDS)
        before = await ben.page.evaluate(RECEIVED)
        assert mode == "node" or before == 0, "the connection that has carried media is still open"
    await expect(anna.page.get_by_role("alert")).to_contain_text("You were away for a while.")
    await ben.wait_for_tile("anna", microphone="off", camera="off", peer=peer)
    await anna.wait_for_video("ben")
    assert await ben.page.evaluate(RECEIVED) in (0, before)  # a new connection counts from zero
    await anna.click("turn-on")
    await ben.wait_for_video("anna")


async def test_python_client_closes_its_connection_to_a_stopped_browser_and_calls_it_again(meeting: Meeting) -> None:
    node = await meeting.node(rooms={"grace_ms": 120_000})
    laptop = await meeting.enter_context(chromium(headless_shell_path()))
    anna = await meeting.enter_context(participant(laptop, join_url(node, "anna", "p2p"), "anna"))
    await anna.wait_until_connected(1)
    ben = await meeting.bot("ben")
    call: PeerCall = await ben.call_peer(next(iter(ben.room.peers)), [TestPicture()])
    await call.connected()
    old = call.pc
    async with stopped(laptop):
        await asyncio.sleep(ABSENCE_SECONDS)
        assert old.connectionState == "closed"
    await wait_until(lambda: call.state == "connected", "the call has a new connection")
    sinks = [Sink(track) for track in call.tracks]
    await expect(anna.page.get_by_role("alert")).to_contain_text("You were away for a while.")
    assert [sink.frames for sink in sinks] == [0, 0]
    await anna.click("turn-on")
    for sink in sinks:
        await sink.wait_for_frames()


@MODES
async def test_the_manuals_call_sends_nothing_to_a_stranger_after_a_minutes_sleep(meeting: Meeting, mode: str) -> None:
    node = await meeting.node()
    example = code_blocks("docs/browser-client.md", "html")[0].replace(GATEWAY, node.url)
    example = example.replace('token: "…"', f'token: "{node.token("anna", room=ROOM)}", call: "{mode}"')

    async def index(request: web.Request) -> web.Response:
        return web.Response(text=f"<!doctype html><title>Example</title><body>{example}", content_type="text/html")

    modules = web.static("/", str(files("palaver.http") / "static"))
    server = await meeting.enter_context(serve_application(web.get("/", index), modules))
    laptop = await meeting.enter_context(chromium(headless_shell_path()))
    anna = await meeting.enter_context(participant(laptop, server, "anna"))
    await anna.page.get_by_role("button").click()
    async with participant(meeting.browser, join_url(node, "ben", mode), "ben", [SILENT]) as ben:
        await ben.wait_for_video("anna")
    async with stopped(laptop):
        await asyncio.sleep(60)
        cleo = await meeting.join("cleo", mode, [KEPT, SILENT])
        await cleo.wait_until_connected(1)
    await anna.page.wait_for_function("[...document.querySelectorAll('video')].some((one) => one.currentTime > 2)")
    assert await cleo.page.evaluate(RECEIVED) == 0
    await anna.page.get_by_role("button", name="Turn microphone and camera on again").click()
    await cleo.wait_for_video("anna")
