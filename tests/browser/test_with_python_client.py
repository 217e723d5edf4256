"""The page and the Python client in one room: two implementations, written apart from one another."""

import asyncio

import pytest
from av import VideoFrame
from playwright.async_api import Page, expect

from harness.browsers.browser import KEPT
from harness.browsers.meeting_page import ROOM, Meeting
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client.peer_call import PeerCall
from palaver.rtc.patterns import TestPicture, TestTone

# Resolves once so many tracks of the others sound in the page: Chromium counts the energy of those that an element plays.
_SOUND = """async (count) => {
    const energies = async () => {
        const reports = await Promise.all(kept.map((pc) => pc.getStats()));
        const all = reports.flatMap((report) => [...report.values()]);
        return new Map(all.filter(({ type }) => type === "inbound-rtp").map((one) => [one.id, one.totalAudioEnergy ?? 0]));
    };
    for (let before = await energies(); ; ) {
        await new Promise((done) => setTimeout(done, 500));
        const now = await energies();
        if ([...now].filter(([id, energy]) => energy > (before.get(id) ?? energy)).length === count) return;
        before = now;
    }
}"""
# Resolves once the videos of a selector have these widths.
_ARE_WIDE = """async ([selector, widths]) => {
    const root = document.querySelector("palaver-call")?.shadowRoot ?? document;
    const shown = () => [...root.querySelectorAll(selector)].map(({ videoWidth }) => videoWidth);
    while (shown().join() !== widths.join()) await new Promise((done) => requestAnimationFrame(done));
}"""
TILES = {
    "the meeting page": (".tile[data-identity=bot] video", ".tile[data-identity=bot][data-camera=off]"),
    "<palaver-call>": ("palaver-tile:not([part~=you]) video", "palaver-tile:not([part~=you], [part~=camera])"),
}
"""Selectors of the bot's videos, and of its tile once there is no camera."""


def width(frame: object) -> int:
    assert isinstance(frame, VideoFrame)
    return frame.width


async def test_meeting_page_plays_audio_and_video_of_the_python_client(meeting: Meeting) -> None:
    bot = await meeting.bot("bot")
    await bot.publish(TestPicture())
    await bot.publish(TestTone())
    anna = await meeting.join("anna")
    await anna.wait_until_connected(2)
    await anna.wait_for_video("bot")
    await anna.wait_for_audio("bot")


@pytest.mark.soak  # test_client_media.py has two of each, and another test here one
@pytest.mark.parametrize("place", ["the meeting page", "<palaver-call>"])
async def test_meeting_page_plays_two_microphones_of_a_python_client_and_shows_a_tile_per_camera(
    meeting: Meeting, place: str
) -> None:
    node = await meeting.node()
    video, without_camera = TILES[place]
    if place == "<palaver-call>":
        token = node.token("anna", room=ROOM)
        page = await meeting.page_with_element([KEPT], room=ROOM, token=token, auto="")
    else:
        page = (await meeting.join("anna", scripts=[KEPT])).page
    bot = await meeting.bot("bot")
    first_tone, first_camera = await bot.publish(TestTone()), await bot.publish(TestPicture())
    second_tone = await bot.publish(TestTone())
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await page.evaluate(_ARE_WIDE, [video, [320]])
        second_camera = await bot.publish(TestPicture(width=160, height=120))
        await page.evaluate(_ARE_WIDE, [video, [320, 160]])
        await page.evaluate(_SOUND, 2)
        await first_camera.close()
        await second_tone.close()
        await page.evaluate(_ARE_WIDE, [video, [160]])
        await page.evaluate(_SOUND, 1)
        await first_tone.close()
        await page.evaluate(_SOUND, 0)
        await second_camera.close()
    await expect(page.locator(without_camera)).to_have_count(1)


async def test_python_client_receives_the_media_frames_of_the_meeting_page(meeting: Meeting) -> None:
    bot = await meeting.bot("bot")
    anna = await meeting.join("anna")
    await anna.wait_until_connected(2)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        async for _ in bot.events():
            if any(each.kind == "video" for each in bot.room.producers.values()):
                break
        video = next(each for each in bot.room.producers.values() if each.kind == "video")
        subscription = await bot.subscribe(video.id)
        assert width(await subscription.track.recv()) == 320


async def test_meeting_page_starts_a_peer_to_peer_call_with_a_python_client_that_joined_first(meeting: Meeting) -> None:
    calls: list[PeerCall] = []

    def answer(call: PeerCall) -> list[TestPicture | TestTone]:
        calls.append(call)
        return [TestPicture(), TestTone()]

    bot = await meeting.bot("bot")
    bot.answer_calls(answer)
    anna = await meeting.join("anna", "p2p")
    await anna.wait_until_connected(2)
    await anna.wait_for_video("bot")
    await anna.wait_for_tile("bot", microphone="on")
    await calls[0].connected()
    video = next(track for track in calls[0].tracks if track.kind == "video")
    async with asyncio.timeout(TIMEOUT_SECONDS):
        assert width(await video.recv()) == 320


@pytest.mark.soak
async def test_python_client_receives_the_screen_of_a_page_beside_its_camera(meeting: Meeting) -> None:
    anna = await meeting.join("anna", "p2p")
    await anna.wait_until_connected(1)
    bot = await meeting.bot("bot")
    call = await bot.call_peer(next(iter(bot.room.peers)), [TestPicture()])
    await call.connected()
    await anna.click("screen")
    await wait_until(lambda: len(call.tracks) == 4, "the screen and its audio")
    tracks = {track.source: track for track in call.tracks}
    async with asyncio.timeout(TIMEOUT_SECONDS):
        assert width(await tracks["screen"].recv()) != 320
        await tracks["screenAudio"].recv()
        for _ in range(30):  # more than the track has queued
            assert width(await tracks["camera"].recv()) == 320
    await anna.wait_for_video("bot")
    assert anna.problems == []


async def test_python_client_that_joins_later_starts_a_peer_to_peer_call_with_the_meeting_page(
    meeting: Meeting,
) -> None:
    anna = await meeting.join("anna", "p2p")
    await anna.wait_until_connected(1)
    bot = await meeting.bot("bot")
    await bot.call_peer(next(iter(bot.room.peers)), [TestPicture()])
    await anna.wait_for_video("bot")
    await anna.wait_for_tile("bot", microphone="off")
    await expect(anna.tile("bot").locator(".note")).to_be_hidden()


def two_cameras() -> list[TestPicture]:
    return [TestPicture(), TestPicture(width=160, height=120)]


async def wait_for_cameras(page: Page, place: str, widths: list[int]) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await page.evaluate(_ARE_WIDE, [TILES[place][0], widths])


@pytest.mark.soak  # other tests here call the Python client
async def test_meeting_page_shows_both_cameras_of_a_python_client_that_only_answers_also_after_its_restart(
    meeting: Meeting,
) -> None:
    bot = await meeting.bot("bot")
    bot.answer_calls(lambda _: two_cameras())
    anna = await meeting.join("anna", "p2p")
    await wait_for_cameras(anna.page, "the meeting page", [320, 160])
    await bot.leave()
    await wait_for_cameras(anna.page, "the meeting page", [])
    (await meeting.bot("bot")).answer_calls(lambda _: two_cameras())
    await wait_for_cameras(anna.page, "the meeting page", [320, 160])
    assert anna.problems == []


@pytest.mark.soak
async def test_call_element_shows_each_camera_of_a_python_client_that_calls_it(meeting: Meeting) -> None:
    node = await meeting.node(rooms={"call": "p2p"})
    page = await meeting.page_with_element(room=ROOM, token=node.token("anna", room=ROOM), auto="")
    await expect(page.locator("palaver-tile")).to_have_count(1)
    bot = await meeting.bot("bot")
    call = await bot.call_peer(next(iter(bot.room.peers)), two_cameras())
    await wait_for_cameras(page, "<palaver-call>", [320, 160])
    call.send(TestPicture(width=240, height=120))
    await wait_for_cameras(page, "<palaver-call>", [320, 160, 240])
