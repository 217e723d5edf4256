"""The demo page loses its connection, its media path or its node, and gets them back: Chromium and a real node."""

from __future__ import annotations

from playwright.async_api import expect

from harness.browser import WebSocketProxy
from harness.meeting_page import MODES, NODE_MODE_IN_CI, SILENT, Meeting, join_url, wait_for_mutual_video
from harness.node import running_node
from palaver.signaling.ports import Direction, MediaUnavailable, SdpWithConsumerMids, SfuTransportId

FAILING = """{
    const Real = RTCPeerConnection;
    globalThis.connections = [];
    globalThis.RTCPeerConnection = class extends Real {
        constructor(...options) { super(...options); connections.push(this); }
        get connectionState() { return this.failing ? "failed" : super.connectionState; }
        get iceConnectionState() { return this.failing ? "failed" : super.iceConnectionState; }
    };
    // What a lost network path looks like to the page, without waiting half a minute for it.
    globalThis.fail = () => {
        for (const one of connections.filter((one) => one.signalingState !== "closed")) {
            one.failing = true;
            one.dispatchEvent(new Event("connectionstatechange"));
            setTimeout(() => (one.failing = false));
        }
        return connections.length;
    };
}"""


@MODES
async def test_a_failed_peer_connection_is_renegotiated(meeting: Meeting, mode: str) -> None:
    wire = WebSocketProxy()
    anna = await meeting.join("anna", mode)
    ben = await meeting.join("ben", mode, scripts=[FAILING], wire=wire)
    await wait_for_mutual_video(anna, ben)
    before = [one["method"] for one in wire.sent].count("sdpOffer")
    await ben.page.evaluate("fail()")
    await wire.wait_for_request("sdpOffer", before + (2 if mode == "node" else 1))
    await wait_for_mutual_video(anna, ben)
    assert ben.problems == []


@NODE_MODE_IN_CI
async def test_the_session_resumes_and_video_continues_after_a_lost_socket(meeting: Meeting, mode: str) -> None:
    wire = WebSocketProxy()
    anna, ben = await meeting.two_participants(mode, wire=wire)
    peer = await ben.tile("anna").get_attribute("data-peer")
    await wire.cut()
    await wire.wait_for_connections(2)
    await anna.wait_until_connected(2)
    await wire.wait_for_request("join", 2)
    assert "resume" in [one for one in wire.sent if one["method"] == "join"][1]["params"]
    assert await ben.tile("anna").get_attribute("data-peer") == peer
    await wait_for_mutual_video(anna, ben)


async def test_room_changes_during_a_disconnect_are_shown_after_the_resume(meeting: Meeting) -> None:
    wire = WebSocketProxy()
    anna, ben = await meeting.two_participants(wire=wire, scripts=[SILENT])
    await wire.cut()
    await ben.click("camera")
    cleo = await meeting.join("cleo", scripts=[SILENT])
    await cleo.wait_until_connected(3)
    await anna.wait_until_connected(3)
    await anna.wait_for_tile("ben", camera="off")
    await anna.wait_for_video("cleo")


async def test_an_offer_is_retried_when_the_media_node_is_busy(meeting: Meeting) -> None:
    node = await meeting.node()
    ben = await meeting.join("ben")
    await ben.wait_until_connected(1)
    media = node.node.media
    assert media is not None
    accept, refusals = media.accept_offer, iter(["send", "recv"])

    async def busy(handle: SfuTransportId, direction: Direction, sdp: str) -> SdpWithConsumerMids:
        caller = node.node.plane.sessions.rooms[handle.room].participants[handle.peer]
        # Not to ben: on a slow machine his first offer may come only now.
        if caller.identity == "anna" and next(refusals, None):
            raise MediaUnavailable("no room for more")
        return await accept(handle, direction, sdp)

    media.accept_offer = busy  # type: ignore[method-assign]  # a media node at its limit, for two offers
    anna = await meeting.join("anna")
    await expect(anna.page.locator("#notice")).to_contain_text("The server has no room for sound and pictures")
    await wait_for_mutual_video(anna, ben)


@NODE_MODE_IN_CI
async def test_participants_rejoin_after_a_server_restart(meeting: Meeting, mode: str) -> None:
    async with running_node(demo=True) as node:
        anna, ben = [await meeting.open(join_url(node, each, mode), each) for each in ("anna", "ben")]
        await wait_for_mutual_video(anna, ben)
        await anna.click("microphone")
        await ben.wait_for_tile("anna", microphone="off")
        again = node.settings
    await expect(anna.page.locator("#state")).to_have_attribute("data-state", "reconnecting")
    await meeting.enter_context(running_node(again))
    await wait_for_mutual_video(anna, ben)
    await ben.wait_for_tile("anna", microphone="off", camera="on")
