"""A screen is shared over the media node, ended, and shared again; test_meeting.py does it from peer to peer."""

import asyncio

import pytest
from playwright.async_api import expect

from harness.browsers.browser import KEPT
from harness.browsers.meeting_page import NODE_MODE_IN_CI, ROOM, SILENT, Meeting
from harness.clients.raw_client import joined_client
from harness.suite.waiting import TIMEOUT_SECONDS

# A shared screen of 1080 lines on which somebody types, 15 characters a second.
TYPING = """navigator.mediaDevices.getDisplayMedia = async () => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 1920, height: 1080 });
    const context = canvas.getContext("2d");
    const paint = (color, ...place) => (context.fillStyle = color, context.fillRect(...place));
    paint("white", 0, 0, 1920, 1080);
    const stream = canvas.captureStream();
    Object.assign(stream.getVideoTracks()[0], { contentHint: "text" });
    let typed = 0;
    setInterval(() => {
        if (typed % 190 === 0) paint("white", 0, 500, 1920, 20);
        paint("black", 10 * (typed++ % 190), 500, 7, 20);
    }, 1000 / 15);
    return stream;
};"""
# A shared screen with a low tone on the left and a high one on the right, as far as the page asks for two channels.
STEREO = """navigator.mediaDevices.getDisplayMedia = async ({ audio }) => {
    const context = new AudioContext();
    const channelCount = audio.channelCount?.ideal ?? 1;
    const sound = new MediaStreamAudioDestinationNode(context, { channelCount, channelCountMode: "explicit" });
    const sides = new ChannelMergerNode(context, { numberOfInputs: 2 });
    sides.connect(sound);
    for (const [side, frequency] of [500, 900].entries()) {
        const tone = new OscillatorNode(context, { frequency });
        tone.connect(sides, 0, side);
        tone.start();
    }
    const canvas = Object.assign(document.createElement("canvas"), { width: 320, height: 180 });
    const picture = canvas.getContext("2d");
    setInterval(() => picture.fillRect(0, 0, 320, 180), 200);
    return new MediaStream([...canvas.captureStream().getTracks(), ...sound.stream.getTracks()]);
};"""
# Resolves once the sound of a shared screen has the low tone on the left alone, and the high one on the right.
_HEARS_STEREO = """async (identity) => {
    const sound = () => document.querySelector(`.screen[data-identity=${identity}] video`)?.srcObject?.getAudioTracks()[0];
    while (!sound()) await new Promise((done) => setTimeout(done, 50));
    const context = new AudioContext();
    const splitter = new ChannelSplitterNode(context, { numberOfOutputs: 2 });
    new MediaStreamAudioSourceNode(context, { mediaStream: new MediaStream([sound()]) }).connect(splitter);
    const sides = [0, 1].map((side) => {
        const analyser = new AnalyserNode(context, { fftSize: 8192 });
        splitter.connect(analyser, side);
        return analyser;
    });
    const loudest = (analyser) => {
        const levels = new Float32Array(analyser.frequencyBinCount);
        analyser.getFloatFrequencyData(levels);
        return (levels.indexOf(Math.max(...levels)) * context.sampleRate) / analyser.fftSize;
    };
    for (;;) {
        const [left, right] = sides.map(loudest);
        if (Math.abs(left - 500) < 20 && Math.abs(right - 900) < 20) return context.close();
        await new Promise((done) => setTimeout(done, 50));
    }
}"""
# For each section that brings media: its kind, and the number of its stream among those of the connection.
_STREAMS = """() => kept.filter(({ remoteDescription }) => remoteDescription).map(({ remoteDescription: { sdp } }) => {
    const sections = [...sdp.matchAll(/^m=(\\w+)[^]*?^a=msid:(\\S+)/gm)].map(([, kind, stream]) => [kind, stream]);
    const streams = [...new Set(sections.map(([, stream]) => stream))];
    return sections.map(([kind, stream]) => `${kind} ${streams.indexOf(stream)}`);
})"""
# Resolves after ten more frames of a shared screen.
_TEN_FRAMES = """async (identity) => {
    const video = document.querySelector(`.screen[data-identity=${identity}] video`);
    for (let frames = 0; frames < 10; frames++) await new Promise((done) => video.requestVideoFrameCallback(done));
}"""
# The limit on the frame rate of each encoding of a shared text, or null for none.
_RATE_LIMITS = """() => kept.flatMap((pc) => pc.getSenders())
    .filter(({ track }) => track?.getSettings().width === 1920)
    .flatMap((sender) => sender.getParameters().encodings.map(({ maxFramerate }) => maxFramerate ?? null))"""


async def test_a_screen_share_with_audio_is_received_alongside_the_camera(meeting: Meeting) -> None:
    anna, ben = await meeting.two_participants()
    await anna.click("screen")
    await ben.wait_for_screen("anna")
    await expect(ben.page.locator(".screen.large")).to_have_count(1)
    await expect(anna.page.locator("#screen")).to_have_attribute("aria-pressed", "true")
    await expect(anna.page.locator("#sharing")).to_contain_text("You are sharing your whole screen.")
    await anna.click("sharing-stop")
    await expect(anna.page.locator("#sharing")).to_be_hidden()
    await expect(ben.page.locator(".screen")).to_have_count(0)
    await anna.click("screen")
    await ben.wait_for_screen("anna")
    await ben.wait_for_video("anna")
    assert (anna.problems, ben.problems) == ([], [])


async def test_meeting_page_enlarges_a_remote_or_pinned_tile_and_shows_a_placeholder_for_a_new_screen_share(
    meeting: Meeting,
) -> None:
    node = await meeting.node()
    anna = await meeting.join("anna", "p2p")
    ben = await meeting.enter_context(joined_client(node, "ben", ROOM))
    place, screen = anna.page.locator("#view"), anna.page.locator(".screen")
    await expect(anna.page.locator(".large")).to_have_attribute("data-identity", "ben")
    await expect(place).to_have_attribute("data-place", "corner")
    await anna.tile("anna").hover()
    await anna.tile("anna").get_by_role("button").click()
    await expect(anna.page.locator(".large")).to_have_attribute("data-identity", "anna")
    await anna.tile("ben").hover()
    await anna.tile("ben").get_by_role("button").click()
    await ben.call("createProducer", id="s", transport="t", kind="video", source="screen", label="p2p")
    await expect(screen.locator(".coming")).to_have_text("ben’s screen is coming…")
    await expect(place).to_have_attribute("data-place", "equal")
    assert anna.problems == []


@pytest.mark.soak  # another test here shares a screen
async def test_no_screen_share_encoding_has_a_frame_rate_limit(meeting: Meeting) -> None:
    """Chromium applies the limit of one encoding to all of them. `make bench-networks` measures the frame rate."""
    await meeting.node(media={"engine": "native"})
    anna = await meeting.join("anna", scripts=[SILENT, KEPT, TYPING])
    ben = await meeting.join("ben", scripts=[SILENT])
    await anna.wait_until_connected(2)
    await anna.click("screen")
    await expect(ben.page.locator(".screen.large")).to_have_count(1)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await ben.page.evaluate(_TEN_FRAMES, "anna")
    assert await anna.page.evaluate(_RATE_LIMITS) == [None, None, None]


@NODE_MODE_IN_CI
async def test_screen_share_audio_is_stereo(meeting: Meeting, mode: str) -> None:
    anna = await meeting.join("anna", mode, scripts=[STEREO])
    ben = await meeting.join("ben", mode)
    await anna.wait_until_connected(2)
    await anna.click("screen")
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await ben.page.evaluate(_HEARS_STEREO, "anna")


@pytest.mark.soak  # another test here shares a screen with audio
async def test_peer_to_peer_audio_and_video_of_one_source_share_a_media_stream(meeting: Meeting) -> None:
    anna, ben = await meeting.two_participants("p2p", scripts=[KEPT])
    await anna.click("screen")
    await ben.wait_for_screen("anna")
    assert await ben.page.evaluate(_STREAMS) == [["audio 0", "video 0", "video 1", "audio 1"]]
