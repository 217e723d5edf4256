"""Old and new tracks play after each kind of renegotiation with the native media engine, in Chromium and in Firefox.

The participants are those of harness/browsers/renegotiating_call.js. Everybody receives all tracks of the two others.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from harness.browsers.browser import KEPT
from harness.browsers.firefox import firefox, needs_firefox
from harness.browsers.meeting_page import ROOM, Meeting
from harness.livekit.client import HERE
from harness.livekit.scenarios import livekit_url
from harness.processes.node import RunningNode
from harness.programs.npm import installed
from harness.suite.waiting import TIMEOUT_SECONDS

NODE: dict[str, Any] = {"media": {"engine": "native", "port": 0, "addresses": ()}, "doors": {"livekit": True}}
"""Settings of the node. Firefox sends nothing to 127.0.0.1 from another address, so the engine listens on all addresses."""
DEVICES = ("microphone", "camera")
RUN = "(command) => renegotiatingCall(...JSON.parse(command))"


def page_scripts() -> list[str]:
    paths = installed("livekit-client/dist/livekit-client.umd.js", HERE), HERE.parent / "browsers/renegotiating_call.js"
    return [KEPT, *(Path(path).read_text() for path in paths)]


class Call:
    """Call in a page that has the `page_scripts`. `evaluate` calls a JavaScript function with one argument in that page."""

    def __init__(self, evaluate: Callable[[str, str], Awaitable[Any]]) -> None:
        self._evaluate = evaluate

    async def start(self, node: RunningNode) -> None:
        """Let everybody join, and wait until Anna's microphone is heard."""
        tokens = {identity: node.token(identity, ROOM) for identity in ("anna", "ben", "lena")}
        await self.run("everybody", "join", node.url, livekit_url(node), ROOM, tokens)
        await self.run("anna", "publish", "microphone")
        await self.check("the first offers")

    async def run(self, *command: object) -> Any:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await self._evaluate(RUN, json.dumps(command))

    async def check(self, change: str) -> None:
        missing = await self.run("everybody", "perceive", TIMEOUT_SECONDS * 1000 / 2)
        assert missing == [], f"after {change}"


async def renegotiate_in_every_way(call: Call) -> None:
    run, check = call.run, call.check
    await run("anna", "publish", "camera")
    await run("lena", "publish", "microphone")
    await run("lena", "publish", "camera")
    sections = [await run("anna", "subscribe", f"lena {source}") for source in DEVICES]
    await check("added tracks")

    await run("lena", "unpublish", "camera")
    await check("a removed track")
    await run("lena", "unpublish", "microphone")
    for source in DEVICES:
        await run("ben", "publish", source)
    assert [await run("anna", "subscribe", f"ben {source}") for source in DEVICES] == sections
    await check("the reuse of sections for another publisher")
    for source in DEVICES:
        await run("ben", "unpublish", source)
    await run("lena", "publish", "camera")
    await run("ben", "publish", "microphone")
    await run("anna", "subscribe", "lena camera")
    await run("anna", "subscribe", "ben microphone")
    await check("tracks that were published again")

    for name, direction in ("anna camera", "sendonly"), ("lena camera", "recvonly"), ("ben microphone", "recvonly"):
        assert await run("anna", "setDirection", name, "inactive") == "inactive"
        assert await run("anna", "setDirection", name, direction) == direction
    await check("sections that were inactive")
    await run("anna", "publishBeside", "screen", "lena camera")
    await check("the change from recvonly to sendrecv")

    await run("anna", "prefer", "anna camera", "video/VP9")
    await run("anna", "sends", "anna camera", "video/VP9")
    await run("anna", "prefer", "lena camera", "video/VP9", "video/VP8")
    await check("changed codec preferences")

    mids = await run("anna", "mids")
    await run("anna", "stop", "anna camera")
    await check("a stopped transceiver")
    await run("anna", "publishSimulcast", "camera")
    await run("anna", "stop", "ben microphone")
    await run("anna", "subscribe", "ben microphone")
    recycled = await run("anna", "mids")
    assert (len(recycled), len({*recycled} - {*mids})) == (len(mids), 2)
    await check("recycled m-lines, one with simulcast")

    await run("lena", "unpublish", "camera")
    await run("lena", "publish", "camera", 360)
    await run("lena", "publish", "screen", 90, {"videoCodec": "vp9"})
    await run("anna", "subscribe", "lena camera")
    await run("anna", "subscribe", "lena screen")
    await check("simulcast and another codec from livekit-client")

    await run("anna", "addDataChannel")
    await check("an added data channel")

    assert await run("anna", "restartIce")
    await run("lena", "restartIce")
    await check("ICE restarts")
    await run("ben", "publish", "screenAudio")
    await run("anna", "subscribe", "ben screenAudio")
    await check("a track added after the ICE restarts")
    assert await run("anna", "encodings", "anna camera") == 2

    first = (await run("anna", "mids"))[0]
    await run("anna", "stop", "anna microphone")
    await check("the stop of the BUNDLE-tagged section")
    await run("anna", "publish", "microphone")
    assert await run("anna", "tag") == (await run("anna", "mids"))[0] != first
    await check("a new BUNDLE tag on the recycled first m-line")


@pytest.mark.soak  # test_media_offers.py and test_shared_offers.py renegotiate with Chromium
async def test_chromium_plays_all_tracks_after_each_kind_of_renegotiation(meeting: Meeting) -> None:
    node = await meeting.node(**NODE)
    page = await meeting.page()
    for script in page_scripts():
        await page.evaluate(f"() => {{ {script}\n}}")
    call = Call(page.evaluate)
    await call.start(node)
    await renegotiate_in_every_way(call)


async def start_in_firefox(meeting: Meeting, profile: Path) -> Call:
    node = await meeting.node(**NODE)
    browser = await meeting.enter_context(firefox(profile))
    page = await browser.open(node.http)
    for script in page_scripts():
        await browser.call(page, f"() => {{ {script}\n}}")
    call = Call(lambda function, argument: browser.call(page, function, argument))
    await call.start(node)
    return call


@needs_firefox
@pytest.mark.soak
async def test_firefox_plays_all_tracks_after_each_kind_of_renegotiation(meeting: Meeting, tmp_path: Path) -> None:
    await renegotiate_in_every_way(await start_in_firefox(meeting, tmp_path))


@pytest.mark.soak  # test_livekit_tracks.py shows that no packet precedes the SDP of its track
@needs_firefox
async def test_early_packets_of_a_new_track_interrupt_no_other_track_of_livekit_client_in_firefox(
    meeting: Meeting, tmp_path: Path
) -> None:
    call = await start_in_firefox(meeting, tmp_path)
    await call.run("lena", "delayAnswers", 300)
    before = await call.run("lena", "packetsOf", "anna microphone", 100)
    await call.run("ben", "publish", "microphone")
    await call.run("lena", "receives", "ben microphone")
    assert await call.run("lena", "packetsOf", "anna microphone", 0) >= before
    await call.run("anna", "subscribe", "ben microphone")
    await call.check("a late answer")
