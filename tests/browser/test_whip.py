"""WHIP and WHEP clients of other makers, in pages of another origin."""

import asyncio
import os
import subprocess
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from playwright.async_api import JSHandle, Page, expect

from harness.apps.web_app import serve_application
from harness.browsers.meeting_page import ROOM, Meeting
from harness.programs.manual import code_blocks
from harness.programs.npm import CLIENT, installed, needs_npm
from harness.rtc.encoder import TONES, encoder
from harness.rtc.whip import WHIP_ENABLED, endpoint_url
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.methods.room_admin import KickUser
from palaver.signaling.administration import OPERATOR

pytestmark = needs_npm

CLIENTS = CLIENT.parents[1] / "tests/harness/players"
PAGE = "<!doctype html><title>Players</title><video autoplay muted></video><script src=/clients.js></script>"

PLAYS = """new Promise((done) => {
    const video = document.querySelector("video");
    let frames = 0;
    const count = () => ++frames > 5 ? done(true) : video.requestVideoFrameCallback(count);
    count();
})"""
"""Resolves after further frames of the page's video."""
HEARS_APART = """async (tones) => {
    const context = new AudioContext();
    const splitter = context.createChannelSplitter(2);
    context.createMediaStreamSource(document.querySelector("video").srcObject).connect(splitter);
    const analysers = tones.map((_, channel) => splitter.connect(context.createAnalyser(), channel));
    const decibels = (analyser, hertz) => {
        const bins = new Float32Array(analyser.frequencyBinCount);
        analyser.getFloatFrequencyData(bins);
        return bins[Math.round((hertz * analyser.fftSize) / context.sampleRate)];
    };
    const hasOnlyItsTone = (analyser, channel) => {
        const own = decibels(analyser, tones[channel]);
        return own > -50 && own > decibels(analyser, tones[1 - channel]) + 20;
    };
    while (!analysers.every(hasOnlyItsTone)) await new Promise((done) => setTimeout(done, 50));
}"""
"""Resolves when each audio channel of the page's video has its own tone, and not the tone of the other channel."""


@pytest.fixture(scope="module")
def bundle() -> str:
    """The script of the page, with all clients."""
    command = [installed(".bin/esbuild"), CLIENTS / "clients.js", "--bundle", "--format=iife"]
    environment = os.environ | {"NODE_PATH": str(installed("", CLIENTS))}
    done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


async def open_page(meeting: Meeting, bundle: str = "", text: str = PAGE) -> Page:
    async def page(request: web.Request) -> web.Response:
        return web.Response(text=text, content_type="text/html")

    async def script(request: web.Request) -> web.Response:
        return web.Response(text=bundle, content_type="text/javascript")

    server = await meeting.enter_context(serve_application(web.get("/clients.js", script), web.get("/", page)))
    return (await meeting.open(server)).page


async def run(page: Page, function: str, *arguments: Any) -> Any:
    """Return the result of a function of the page."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return await page.evaluate(f"(given) => {function}(...given)", arguments)


async def begin(page: Page, function: str, *arguments: Any) -> JSHandle:
    """Return the client that a function of the page has connected."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return await page.evaluate_handle(f"(given) => {function}(...given)", arguments)


def statuses_of(*pages: Page) -> list[tuple[str, int]]:
    """Return a list that receives method and status of all further responses."""
    statuses: list[tuple[str, int]] = []
    for page in pages:
        page.on("response", lambda reply: statuses.append((reply.request.method, reply.status)))
    return statuses


async def test_third_party_whip_whep_library_publishes_plays_and_restarts_ice(meeting: Meeting, bundle: str) -> None:
    node = await meeting.node(doors=WHIP_ENABLED)
    sending, watching = await open_page(meeting, bundle), await open_page(meeting, bundle)
    statuses = statuses_of(sending, watching)
    player = await begin(watching, "watchWithWhipWhep", endpoint_url(node, "/whep"), node.token("viewer", ROOM))
    encoder = await begin(sending, "publishWithWhipWhep", endpoint_url(node, "/whip"), node.token("camera", ROOM))
    assert await run(watching, "plays") == ["audio", "video"]
    assert ("PATCH", 204) in statuses
    for client in (encoder, player):
        credentials = "(client) => client.pc.remoteDescription.sdp.match(/a=ice-ufrag:.*/)[0]"
        before = await client.evaluate(credentials)
        await client.evaluate("(client) => client.restart()")
        assert await client.evaluate(credentials) != before
        await run(watching, "plays")
    assert statuses.count(("PATCH", 200)) == 2
    for client in (encoder, player):
        await client.evaluate("(client) => client.stop()")
    assert statuses.count(("DELETE", 200)) == 2
    assert ROOM not in node.node.plane.sessions.rooms
    assert {status for _, status in statuses} <= {200, 201, 204}


@pytest.mark.soak
async def test_meeting_page_and_eyevinn_whep_player_play_video_from_the_eyevinn_whip_client(
    meeting: Meeting, bundle: str
) -> None:
    node = await meeting.node(doors=WHIP_ENABLED)
    anna = await meeting.join("anna")
    sending, watching = await open_page(meeting, bundle), await open_page(meeting, bundle)
    statuses = statuses_of(sending, watching)
    token = node.token("camera", ROOM, name="Stage")
    encoder = await begin(sending, "publishWithEyevinn", endpoint_url(node, "/whip"), token)
    await anna.wait_for_video("camera")
    await expect(anna.tile("camera")).to_contain_text("Stage")
    await anna.page.locator("#leave").click()
    player = await begin(watching, "watchWithEyevinn", endpoint_url(node, "/whep"), node.token("viewer", ROOM))
    assert await run(watching, "plays") == ["audio", "video"]
    await player.evaluate("(player) => player.unload()")
    await encoder.evaluate("(client) => client.destroy()")
    assert ("PATCH", 204) in statuses
    assert {status for _, status in statuses} <= {200, 201, 204}
    assert ROOM not in node.node.plane.sessions.rooms


@pytest.mark.soak  # another test here plays in a browser, and doors/test_whip.py restarts FFmpeg
async def test_documented_whep_player_page_plays_an_ffmpeg_stream_in_stereo_and_reconnects(
    meeting: Meeting, tmp_path: Path
) -> None:
    node = await meeting.node(doors=WHIP_ENABLED)
    administration = node.node.plane.administration
    invitation = administration.invite(ROOM, CreateInvitation(role="observer"), OPERATOR)
    (text,) = code_blocks("docs/streaming.md", "html")
    url = endpoint_url(node, f"/whep/{invitation.code}")
    page = await open_page(meeting, text=text.replace("https://call.example.org/whep/CODE", url))
    async with encoder(endpoint_url(node, "/whip"), node.token("camera", ROOM), tmp_path):
        await page.wait_for_function(PLAYS)
        await run(page, f"({HEARS_APART})", TONES)
        sessions = node.node.plane.sessions.sessions
        (first,) = [each for each in sessions.values() if each.participant.role == "observer"]
        administration.kick(first.room, KickUser(first.participant.peer), OPERATOR)
        await wait_until(lambda: len(sessions) == 2, "the page connects again")
        await page.wait_for_function(f"document.querySelector('video').videoWidth && ({PLAYS})")
