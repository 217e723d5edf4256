"""A meeting through the single port of the native media engine, with layers that fit each tile size and bandwidth."""

import asyncio
import re
from typing import Any

import pytest
from playwright.async_api import Browser, expect

from harness.browsers.browser import KEPT, Participant, WebSocketProxy, participant
from harness.browsers.console import console
from harness.browsers.meeting_page import MODES, ROOM, SILENT, Meeting, join_url, wait_for_mutual_video
from harness.browsers.restored_audio import wait_for_restored_audio
from harness.browsers.still_screen import STILL_SCREEN, wait_until_sharp
from harness.clients.operator import ADMIN_TOKEN
from harness.networks.limited_udp_proxy import limited_udp_proxy
from harness.processes.command import palaver
from harness.processes.node import RunningNode
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.rtc.patterns import TestTone

# The network lets no datagram through: candidates of UDP lead nowhere.
WITHOUT_UDP = """const take = RTCPeerConnection.prototype.setRemoteDescription;
    RTCPeerConnection.prototype.setRemoteDescription = function ({ type, sdp }) {
        const left = sdp.replace(/a=candidate:\\S+ 1 udp .*\\r\\n/g, "");
        if (left === sdp || !/ tcp /.test(left)) throw new Error("there were no two ways");
        return take.call(this, { type, sdp: left });
    };"""


@pytest.mark.soak  # test_one_port.py has a call over TCP
async def test_a_call_works_over_tcp_when_udp_is_blocked(meeting: Meeting) -> None:
    await meeting.node(media={"engine": "native"})
    anna, _ = await meeting.two_participants(scripts=[WITHOUT_UDP])
    await anna.wait_for_audio("ben")


@pytest.mark.soak  # test_demo_page_chat.py sends a reaction, and test_media_node.py has data channels
async def test_emoji_reactions_are_sent_over_data_channels_of_the_sfu(meeting: Meeting) -> None:
    wire, far_wire = WebSocketProxy(), WebSocketProxy()
    node = await meeting.node(media={"engine": "native"})
    anna = await meeting.join("anna", "node", wire=wire)
    ben = await meeting.join("ben", "node", wire=far_wire)
    await wait_for_mutual_video(anna, ben)
    room = node.node.plane.sessions.rooms[ROOM]
    await wait_until(lambda: len(room.media.data_channels("lossy")) == 2, "both pages have one")
    far_wire.lose = "message"  # so it can come by the data channel alone
    await react(anna, "👏")
    await expect(ben.tile("anna").locator(".reaction")).to_have_text("👏")
    assert "sendMessage" not in {each.get("method") for each in wire.sent}
    assert far_wire.lose is not None
    assert (anna.problems, ben.problems) == ([], [])


async def react(who: Participant, reaction: str) -> None:
    await who.click("react")
    await who.page.get_by_role("button", name=reaction).click()


OWN_CAMERA = ""
"""In place of a small one: the page opens what it wishes for."""

# Resolves once the other's picture has this width.
_IS_WIDE = """async ([identity, width]) => {
    const video = document.querySelector(`.tile[data-identity=${identity}] video`);
    while (video.videoWidth !== width) await new Promise((done) => video.requestVideoFrameCallback(done));
}"""
# Resolves after so many more frames of the other's picture.
_GOES_ON = """async ([identity, frames]) => {
    const video = document.querySelector(`.tile[data-identity=${identity}] video`);
    while (frames--) await new Promise((done) => video.requestVideoFrameCallback(done));
}"""
# The first codec of each audio section that sends.
_AUDIO_CODECS = """() => kept.flatMap((pc) => pc.getSenders())
    .filter(({ track }) => track?.kind === "audio").map((sender) => sender.getParameters().codecs[0].mimeType)"""
# The number of key frames that each received video has requested because it could not be decoded.
_PICTURE_LOSSES = """async () => {
    const reports = await Promise.all(kept.map((pc) => pc.getStats()));
    const all = reports.flatMap((report) => [...report.values()]);
    return all.filter(({ type, kind }) => type === "inbound-rtp" && kind === "video").map(({ pliCount }) => pliCount);
}"""


def port_of(node: RunningNode) -> int:
    media: Any = node.node.media
    return media.port


async def gets(person: Participant, identity: str, width: int) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await person.page.evaluate(_IS_WIDE, [identity, width])


async def join_in_720p(meeting: Meeting, identity: str) -> Participant:
    """Join, and wait until the page has raised its camera to 720p.

    All pages share one fake camera, whose resolution Chromium changes only while a single page has it open.
    """
    person = await meeting.join(identity, scripts=[SILENT], camera=OWN_CAMERA)
    await expect(person.tile(identity).locator("video").first).to_have_js_property("videoWidth", 1280)
    return person


@pytest.mark.measured_gaps
async def test_the_received_layer_follows_the_tile_size_and_stays_decodable(meeting: Meeting) -> None:
    """`make bench-media` counts the freezes at changes of layer."""
    await meeting.node(media={"engine": "native"})
    anna = await join_in_720p(meeting, "anna")
    ben = await meeting.join("ben", scripts=[SILENT, KEPT])
    await wait_for_mutual_video(anna, ben)
    (losses,) = await ben.page.evaluate(_PICTURE_LOSSES)
    for window, width in ((1280, 900), 1280), ((400, 320), 320), ((900, 600), 640):
        await ben.page.set_viewport_size({"width": window[0], "height": window[1]})
        await gets(ben, "anna", width)
    assert await ben.page.evaluate(_PICTURE_LOSSES) == [losses]
    assert (anna.problems, ben.problems) == ([], [])


@pytest.mark.soak
async def test_video_keeps_playing_in_the_picture_in_picture_window(meeting: Meeting) -> None:
    await meeting.node(media={"engine": "native"})
    anna, _ = await meeting.two_participants(scripts=[SILENT])
    async with anna.page.context.expect_page() as opened:
        await anna.click("apart")
    small = await opened.value
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await small.evaluate(_GOES_ON, ["ben", 40])  # longer than a picture that nobody sees is sent


@pytest.mark.measured_gaps
async def test_a_late_joiner_receives_a_static_screen_share_in_high_resolution(
    browser: Browser, meeting: Meeting
) -> None:
    """`make bench-networks` measures how soon, and rust/sfu/tests/integration/lines.rs checks the time on a simulated clock."""
    node = await meeting.node(media={"engine": "native"})
    anna = await meeting.join("anna", scripts=[SILENT, STILL_SCREEN])
    ben = await meeting.join("ben", scripts=[SILENT])
    await anna.wait_until_connected(2)
    await anna.click("screen")
    await expect(ben.page.locator(".screen.large")).to_have_count(1)
    async with participant(browser, join_url(node, "cleo"), "cleo", [SILENT, KEPT]) as cleo:
        await wait_until_sharp(cleo, "anna")


@pytest.mark.soak  # the simulations of `sfu` limit the bandwidth
@pytest.mark.shaped_link
async def test_low_bandwidth_selects_a_low_layer_until_the_bandwidth_recovers(meeting: Meeting) -> None:
    node = await meeting.node(media={"engine": "native"})
    line = await meeting.enter_context(limited_udp_proxy(port_of(node)))
    anna = await join_in_720p(meeting, "anna")
    ben = await meeting.join("ben", scripts=[SILENT, KEPT, line.script])
    await wait_for_mutual_video(anna, ben)
    await ben.page.set_viewport_size({"width": 1280, "height": 900})
    await gets(ben, "anna", 1280)
    line.limit_bandwidth(100_000)
    await gets(ben, "anna", 320)
    await expect(ben.tile("anna").locator(".line")).to_have_text("your line is weak")
    line.rate = 1e9
    await gets(ben, "anna", 1280)


@pytest.mark.soak  # the next test needs the same redundancy
@MODES
async def test_browser_audio_is_sent_with_red_redundancy(meeting: Meeting, mode: str) -> None:
    anna, ben = await meeting.two_participants(mode, scripts=[KEPT])
    for each in (anna, ben):
        assert await each.page.evaluate(_AUDIO_CODECS) == ["audio/red"]


async def test_lost_audio_packets_are_recovered_at_5_percent_packet_loss(meeting: Meeting) -> None:
    """`make bench-networks` measures how much audio is missing."""
    node = await meeting.node(media={"engine": "native"})
    line = await meeting.enter_context(limited_udp_proxy(port_of(node)))
    anna = await meeting.join("anna")
    ben = await meeting.join("ben", scripts=[SILENT, KEPT, line.script])
    await anna.wait_until_connected(2)
    await ben.wait_for_audio("anna")
    line.lost_every = 20
    await wait_for_restored_audio(ben.page, losses=12)


@pytest.mark.soak  # tests/unit/signaling/test_quality.py has the ratings
@pytest.mark.shaped_link
async def test_a_guest_who_loses_half_of_the_packets_is_warned_and_named_afterwards(
    browser: Browser, meeting: Meeting
) -> None:
    node = await meeting.node(media={"engine": "native"}, http={"admin_token": ADMIN_TOKEN})
    line = await meeting.enter_context(limited_udp_proxy(port_of(node)))
    anna = await meeting.join("anna")
    ben = await meeting.join("ben", scripts=[KEPT, line.script])
    await ben.wait_until_connected(2)
    await ben.wait_for_audio("anna")
    await (await meeting.bot("cleo")).publish(TestTone())
    participants = node.node.plane.sessions.rooms[ROOM].participants.values()
    await wait_until(
        lambda: all(who.history and who.history.report.browser for who in participants), "all have reported"
    )
    line.reply_loss = 0.5
    for viewer in (ben, anna):
        await expect(viewer.tile("ben").locator(".line")).to_have_text("bad line")
    await expect(anna.tile("anna").locator(".line")).to_be_hidden()
    history = next(who.history for who in participants if who.identity == "ben")
    await wait_until(lambda: history.summarize(node.node.plane.sessions.now()).poor, "a whole interval was poor")
    element = await meeting.page_with_element(token=node.token("viewer", room=ROOM, canPublish=False), auto="")
    await expect(element.locator("palaver-tile", has_text="ben").locator("[part=line]")).to_have_text("bad line")
    await element.close()
    line.reply_loss = 0
    await expect(ben.tile("ben").locator(".line")).to_be_hidden()
    await node.ask(f"/v1/rooms/{ROOM}", "DELETE")
    table = await asyncio.to_thread(
        palaver, "rooms", ROOM, "--history", "--url", node.http, "--admin-token", ADMIN_TOKEN
    )
    assert re.search(r"ben .* poor +\d+% receiving .* udp +Chrome/\d+", table), table
    assert re.search(r"anna .* good ", table), table
    assert re.search(r"cleo .* good .* palaver-python/", table), table
    async with console(browser, node) as page:
        await page.evaluate("room => void (location.hash = `room=${room}`)", ROOM)
        await expect(page.locator("#meetings tbody tr").first).to_contain_text(re.compile(r"ben.*poor\d+% receiving"))


async def test_a_guest_whose_network_blocks_media_sees_a_notice_and_can_chat(meeting: Meeting) -> None:
    hasty = "{ const wait = setTimeout; globalThis.setTimeout = (f, ms, ...more) => wait(f, ms > 10_000 ? 100 : ms, ...more); }"
    node = await meeting.node(media={"engine": "native"})
    line = await meeting.enter_context(limited_udp_proxy(port_of(node), rate=0))
    anna = await meeting.join("anna", scripts=[SILENT])
    ben = await meeting.join("ben", scripts=[SILENT, line.script, hasty])
    await ben.wait_until_connected(2)
    notice = ben.page.locator(".notice", has_text="The server or your network may be at fault")
    await expect(notice).to_be_visible()
    await expect(ben.page.locator("#state")).to_have_text("No sound or video")
    await ben.click("chat-button")
    await ben.page.type("#line", "Can you read this?")
    await ben.page.press("#line", "Enter")
    await expect(anna.page.locator("#messages li p")).to_have_text(["Can you read this?"])
    line.rate = 1e9
    await ben.wait_for_video("anna")
    await expect(notice).to_have_count(0)
    await expect(ben.page.locator("#state")).to_have_text("Connected")
