"""Channels between a page and the Python client, which implement the wire apart from one another."""

import asyncio
import hashlib
import random
import time
from functools import partial
from pathlib import Path

import pytest
from aiortc import RTCConfiguration, RTCIceTransportPolicy
from playwright.async_api import Page

from harness import browsers
from harness.browsers.meeting_page import ROOM, Meeting
from harness.clients.operator import metrics
from harness.rtc.media import Sink
from harness.rtc.turn_allocation import TURN
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Channel, ChannelError, Client, TestPicture

PARTICIPANTS = (Path(browsers.__file__).parent / "peer_calls.js").read_text("utf-8")
RELAY_ONLY = """globalThis.RTCPeerConnection = class extends RTCPeerConnection {
    constructor(settings) { super({ ...settings, iceTransportPolicy: "relay" }); }
    setConfiguration(settings) { super.setConfiguration({ ...settings, iceTransportPolicy: "relay" }); }
}"""
# Opens a channel that returns each message, and notes its events.
ECHO = """([name, options]) => {
    const channel = (globalThis[name] = Object.assign(anna.call.channel(name, options), { events: [] }));
    channel.on("open", () => channel.events.push("open"));
    channel.on("close", ({ reason }) => channel.events.push(reason));
    channel.on("message", ({ data }) => channel.send(data));
}"""
START = """async () => {
    const client = await join("anna");
    const call = (await import("/palaver-media.js")).callOf(client);
    globalThis.anna = { client, call, problems: [] };
    call.on("problem", ({ error }) => anna.problems.push(error.message));
}"""
FILES = """() => {
    globalThis.files = anna.call.channel("files");
    globalThis.received = new Promise((resolve) => files.on("message", ({ data }) => resolve(data)));
}"""
DIGEST = "async () => new Uint8Array(await crypto.subtle.digest('SHA-256', await received)).toHex()"
RETURN_FILE = "async () => { await files.send(new File([await received], 'copy')); await files.flush(); }"


async def join_both(meeting: Meeting, start: str = START, *scripts: str) -> tuple[Page, Client]:
    node, page = await meeting.node(), await meeting.page(scripts=scripts)
    await page.expose_function("tokenFor", lambda identity, grants: node.token(identity, ROOM, **grants))
    await page.evaluate(PARTICIPANTS, node.url)
    await page.evaluate(start)
    return page, await meeting.bot("bot")


async def assert_echoes(channel: Channel, *messages: str | bytes) -> None:
    await channel.wait_for_peer()
    for message in messages or ["ping"]:
        await channel.send(message)
        assert (await anext(channel)).data == message


async def wait_for_picture(bot: Client) -> None:
    (call,) = bot.media.calls.open.values()
    await wait_until(lambda: any(track.kind == "video" for track in call.tracks))
    await Sink(next(track for track in call.tracks if track.kind == "video")).wait_for_frames(2)


async def test_channels_to_a_page_survive_a_new_connection_a_refusal_and_added_media(meeting: Meeting) -> None:
    page, bot = await join_both(meeting)
    chat, moves = bot.channel("chat"), bot.channel("moves", reliable=False)
    await page.evaluate(ECHO, ["chat", {"maxMessageBytes": 200_000}])
    await page.evaluate(ECHO, ["moves", {"reliable": False}])
    async with asyncio.timeout(2 * TIMEOUT_SECONDS):
        for channel in (chat, moves):
            await assert_echoes(channel, "", b"", "\ufeffgrüß " * 5000, random.Random(1).randbytes(40_000))
        (call,) = bot.media.calls.open.values()
        assert call.pc.localDescription.sdp.count("\nm=") == 1

        messages = [random.Random(number).randbytes(50_000) for number in range(10)]
        sending = asyncio.gather(*map(chat.send, messages))
        received, pc, call.has_expired = [(await anext(chat)).data], call.pc, True
        call.on_change()
        assert received + [(await anext(chat)).data for _ in messages[1:]] == messages
        await sending
        assert (call.pc is pc, await page.evaluate("chat.events")) == (False, ["open"])

        await chat.send(bytes(200_001))
        with pytest.raises(ChannelError, match="maxMessageBytes"):
            await chat.flush()
        await assert_echoes(chat)
        chat.close()
        await chat.ended.wait()
        await assert_echoes(chat := bot.channel("chat"))

        await asyncio.gather(
            page.evaluate("anna.call.publish({ camera: video(64) })"), bot.call_peer(call.peer, [TestPicture()])
        )
        await wait_for_picture(bot)
        camera = "anna.call.state.participants.find(({ identity }) => identity === 'bot').tracks.camera"
        assert await page.evaluate(f"until(() => {camera}).then(() => widthOf({camera}))") == 320
        await assert_echoes(chat)
        await bot.leave()
        await page.wait_for_function("chat.peers.length === 0")
    assert await page.evaluate("[chat.events.length, anna.problems]") == [6, []]


@pytest.mark.parametrize("first", ["page", *for_soak("python", "both")])
async def test_channel_joins_a_call_with_media_between_a_page_and_python(meeting: Meeting, first: str) -> None:
    page, bot = await join_both(meeting, "async () => void (globalThis.anna = await startCall(await join('anna'), 64))")
    async with asyncio.timeout(2 * TIMEOUT_SECONDS):
        call = await bot.call_peer(next(iter(bot.room.peers)), [TestPicture()])
        assert await page.evaluate("anna.sees('bot')") == 320
        pc = call.pc
        if first != "python":
            await page.evaluate(ECHO, ["chat", {}])
        if first == "page":
            await wait_until(lambda: call.carries_data)
            await wait_for_picture(bot)
        chat = bot.channel("chat")
        if first == "python":
            await wait_until(lambda: call.carries_data)
            await page.evaluate(ECHO, ["chat", {}])
        await assert_echoes(chat)
        assert (await page.evaluate("anna.sees('bot')"), call.pc) == (320, pc)
    assert await page.evaluate("anna.problems") == []


@pytest.mark.parametrize("size", [500_000, *for_soak(100_000_000)])
@pytest.mark.parametrize("route", ["direct", "relayed"])
@pytest.mark.timeout(1_800)
async def test_file_arrives_intact_in_both_directions(
    meeting: Meeting, monkeypatch: pytest.MonkeyPatch, route: str, size: int
) -> None:
    is_relayed, file = route == "relayed", random.Random(1).randbytes(size)
    node = await meeting.node(**({"turn": TURN} if is_relayed else {}))
    if is_relayed:
        relay_only = partial(RTCConfiguration, iceTransportPolicy=RTCIceTransportPolicy.RELAY)
        monkeypatch.setattr("palaver.rtc.connection.RTCConfiguration", relay_only)
    page, bot = await join_both(meeting, START, *([RELAY_ONLY] if is_relayed else []))
    await page.evaluate(FILES)
    files = bot.channel("files")
    async with asyncio.timeout(TIMEOUT_SECONDS * (2 + size / 4_000_000)):
        await files.wait_for_peer()
        began = time.monotonic()
        await files.send(file)
        await files.flush()
        sent = time.monotonic()
        assert await page.evaluate(DIGEST) == hashlib.sha256(file).hexdigest()
        turned = time.monotonic()
        _, copy = await asyncio.gather(page.evaluate(RETURN_FILE), anext(files))
    print(
        f"{route}: {size / 1e6 / (sent - began):.1f} MB/s to the page, {size / 1e6 / (time.monotonic() - turned):.1f} back"
    )
    assert hashlib.sha256(copy.data).digest() == hashlib.sha256(file).digest()

    async def has_counted_both_directions() -> bool:
        counters = await asyncio.to_thread(metrics, node.http)
        relayed = [value for name, value in counters.items() if name.startswith("palaver_turn_relayed_bytes_total")]
        return len(relayed) == 2 and min(relayed) >= 2 * size

    if is_relayed:
        await wait_until(has_counted_both_directions)
