"""The demo page loses its connection, its media path or its node, and gets them back: Chromium and a real node."""

import pytest
from playwright.async_api import expect

from harness.browsers.browser import (
    CLOCKS,
    KEPT,
    RECEIVED,
    WebSocketProxy,
)
from harness.browsers.meeting_page import (
    NODE_MODE_IN_CI,
    PUT_ELEMENT,
    ROOM,
    SILENT,
    Meeting,
    join_url,
    wait_for_mutual_video,
)
from harness.processes.node import running_node
from harness.suite.waiting import wait_until
from palaver.client import connect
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


@NODE_MODE_IN_CI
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
async def test_video_continues_after_a_resume_but_waits_for_a_click_after_a_sleep(meeting: Meeting, mode: str) -> None:
    wire = WebSocketProxy()
    anna, ben = await meeting.two_participants(mode, wire=wire, scripts=[CLOCKS])
    peer = await ben.tile("anna").get_attribute("data-peer")
    await wire.cut()
    await wire.wait_for_connections(2)
    await anna.wait_until_connected(2)
    await wire.wait_for_request("join", 2)
    assert "resume" in [one for one in wire.sent if one["method"] == "join"][1]["params"]
    assert await ben.tile("anna").get_attribute("data-peer") == peer
    await wait_for_mutual_video(anna, ben)

    wire.gate.clear()
    await wire.cut()
    await anna.page.evaluate("skip(3_600_000, 0)")
    wire.gate.set()
    await expect(anna.page.get_by_role("alert")).to_contain_text("You were away for a while.")
    await ben.wait_for_tile("anna", microphone="off", camera="off", peer=str(peer))
    await anna.wait_for_video("ben")
    await anna.page.get_by_role("button", name="Turn on: Microphone, Camera").click()
    await ben.wait_for_video("anna")
    await ben.wait_for_tile("anna", microphone="on")
    await expect(anna.page.get_by_text("You were away")).to_be_hidden()


@pytest.mark.soak  # test_browser_client.py resumes from a snapshot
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


@pytest.mark.soak  # another test here renegotiates after a failure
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


@pytest.mark.soak  # another test here waits for a click, and test_client_absence.py has the Python client
@NODE_MODE_IN_CI
async def test_page_and_element_send_nothing_before_a_click_if_the_room_starts_again_with_other_people(
    meeting: Meeting, mode: str
) -> None:
    wire, small = WebSocketProxy(), {"width": 390, "height": 760}
    async with running_node(demo=True) as node:
        anna = await meeting.open(join_url(node, "anna", mode), "anna", wire=wire, viewport=small)
        await anna.wait_until_connected(1)
        erik = (await meeting.open(node.http, viewport=small)).page
        await erik.evaluate(PUT_ELEMENT, {"url": node.url, "token": node.token("erik", room=ROOM), "auto": ""})
        await anna.wait_for_tile("erik", microphone="on", camera="on")
        await anna.click("screen")
        await expect(anna.page.locator("#screen")).to_have_attribute("aria-pressed", "true")
        wire.gate.clear()
        again = node.settings
    node = await meeting.enter_context(running_node(again))
    if mode == "node":
        await expect(erik.get_by_role("status")).to_have_text("Nobody else is here yet.")
    else:  # Anna stays, because her connection works
        await wait_until(lambda: ROOM in node.node.plane.sessions.rooms, "Erik has returned")
    await expect(erik.get_by_role("alert")).to_be_hidden()

    # Erik has returned before the strangers, and Anna returns after them.
    async with connect(node.url, node.token("dora", room=ROOM)) as dora:
        await dora.join(ROOM)
        await expect(erik.get_by_role("alert")).to_contain_text("The call has started again with other people.")
    cleo = await meeting.open(join_url(node, "cleo", mode), "cleo", [KEPT, SILENT], viewport=small)
    await cleo.wait_until_connected(2)
    wire.gate.set()
    await expect(anna.page.get_by_role("alert")).to_contain_text("The call has started again with other people.")
    await anna.wait_for_video("cleo")
    await cleo.click("camera")
    for name in ("anna", "erik"):
        await cleo.wait_for_tile(name, microphone="off", camera="off")
    assert await cleo.page.evaluate(RECEIVED) == 0

    await erik.get_by_role("button", name="Turn on: Microphone, Camera").click()
    await cleo.wait_for_video("erik")
    assert await cleo.page.evaluate(RECEIVED) > 0
    await erik.get_by_role("button", name="Leave").click()
    await anna.page.get_by_role("button", name="Turn on: Microphone, Camera, Screen").click()
    await expect(cleo.page.locator(".screen video")).not_to_have_js_property("videoWidth", 0)
    await cleo.wait_for_tile("anna", microphone="on", camera="on")
    await expect(anna.page.locator("#notice .notice:not(.short)")).to_have_count(0)
