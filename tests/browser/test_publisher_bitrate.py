"""Chromium's publishers keep their bandwidth estimate although their offers have named SSRCs that they do not send.

libwebrtc ignores transport-wide feedback for such an SSRC. Feedback to an arbitrary SSRC would starve at least every second
publisher, so each test has many.
"""

import asyncio
from typing import Any

import pytest
from playwright.async_api import Page

from harness.browsers.browser import chromium, headless_shell_path, participant
from harness.browsers.meeting_page import Meeting
from harness.rtc.uplinks import assert_no_publisher_starves
from harness.rtc.whip import WHIP_ENABLED, ask, endpoint_url
from harness.suite.waiting import TIMEOUT_SECONDS

FLEXFEC = "--force-fieldtrials=WebRTC-FlexFEC-03-Advertised/Enabled/WebRTC-FlexFEC-03/Enabled/"
PUBLISHERS = """() => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 320, height: 180 });
    const context = canvas.getContext("2d", { alpha: false });
    // A strip of noise fills the bitrate at little cost for the encoder.
    const noise = context.createImageData(canvas.width, 16);
    setInterval(() => {
        noise.data.set(crypto.getRandomValues(noise.data).map((value, index) => (index % 4 === 3 ? 255 : 64 + value / 2)));
        context.putImageData(noise, 0, 0);
    }, 100);
    const [track] = canvas.captureStream().getTracks();
    const cameras = [];
    const addVideo = (pc) => pc.addTransceiver(track, { direction: "sendonly" });
    const uplinkOf = async ({ sender }) => {
        const entries = [...(await sender.getStats()).values()];
        const highest = (name) => Math.max(0, ...entries.map((entry) => entry[name] ?? 0));
        return { frames: highest("framesSent"), estimate: highest("availableOutgoingBitrate") };
    };
    // Resolves to a function that negotiates by Palaver's protocol, and returns the offer.
    const join = async (pc, url, room, token) => {
        const { Palaver } = await import("/palaver.js");
        const client = new Palaver(url);
        await client.join({ room, token });
        let generation = 0;
        return async () => {
            await pc.setLocalDescription();
            const offer = { transport: "up", direction: "send", sdp: pc.localDescription.sdp, generation: ++generation };
            await pc.setRemoteDescription({ type: "answer", sdp: (await client.call("sdpOffer", offer)).sdp });
            return offer.sdp;
        };
    };
    globalThis.publishers = {
        async publish(url, room, token) {
            const pc = new RTCPeerConnection();
            cameras.push(addVideo(pc));
            return (await join(pc, url, room, token))();
        },
        async offerWhip() {
            this.pc = new RTCPeerConnection();
            cameras.push(addVideo(this.pc));
            await this.pc.setLocalDescription();
            return this.pc.localDescription.sdp;
        },
        acceptWhip(sdp) {
            return this.pc.setRemoteDescription({ type: "answer", sdp });
        },
        async publishAndStopOthers(url, room, token) {
            const pc = new RTCPeerConnection();
            const negotiate = await join(pc, url, room, token);
            const [camera, ...others] = [1, 2, 3, 4].map(() => addVideo(pc));
            cameras.push(camera);
            await negotiate();
            while (!(await Promise.all(others.map(uplinkOf))).every(({ frames }) => frames > 0)) {
                await new Promise((done) => setTimeout(done, 50));
            }
            for (const other of others) other.stop();
            await negotiate();
        },
        uplinks: () => Promise.all(cameras.map(uplinkOf)),
    };
}"""


async def run(page: Page, command: str, *arguments: str) -> Any:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return await page.evaluate("([command, ...rest]) => publishers[command](...rest)", [command, *arguments])


async def test_no_publisher_that_offers_flexfec_starves(meeting: Meeting) -> None:
    """Half of the publishers use Palaver's protocol, and half use WHIP."""
    rooms = [f"room-{number}" for number in range(6)]
    node = await meeting.node(doors=WHIP_ENABLED)
    browser = await meeting.enter_context(chromium(headless_shell_path(), FLEXFEC))
    page = (await meeting.enter_context(participant(browser, node.http, ""))).page
    await page.evaluate(PUBLISHERS)
    for room in rooms:
        assert "a=ssrc-group:FEC-FR " in await run(page, "publish", node.url, room, node.token("anna", room))
        offer = await run(page, "offerWhip")
        assert "a=ssrc-group:FEC-FR " in offer
        reply = await ask(endpoint_url(node, "/whip"), body=offer, token=node.token("ben", room))
        assert reply.status == 201, reply.text
        await run(page, "acceptWhip", reply.text)
    await assert_no_publisher_starves(lambda: run(page, "uplinks"), 2 * len(rooms))


@pytest.mark.soak  # another test here checks that no publisher starves
async def test_no_publisher_starves_after_it_has_stopped_other_videos(meeting: Meeting) -> None:
    rooms = [f"room-{number}" for number in range(6)]
    node, page = await meeting.node(), await meeting.page()
    await page.evaluate(PUBLISHERS)
    for room in rooms:
        await run(page, "publishAndStopOthers", node.url, room, node.token("anna", room))
    await assert_no_publisher_starves(lambda: run(page, "uplinks"), len(rooms))
