"""The commands of docs/streaming.md with the real programs, watched in Chromium on the page of the same manual."""

import asyncio
import os
import shlex
import subprocess
from pathlib import Path

import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.browsers.browser import chromium_path
from harness.browsers.meeting_page import ROOM, Meeting
from harness.networks.host_network import needs_hosts
from harness.processes.node import RunningNode
from harness.programs.gstreamer import SYSTEM_PYTHON, require_gstreamer
from harness.programs.manual import code_blocks
from harness.rtc.whip import WHIP_ENABLED, endpoint_url
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.signaling.administration import OPERATOR

pytestmark = [
    needs_hosts(),
    pytest.mark.skipif(chromium_path() is None, reason="needs Chromium: apt-get install chromium"),
]

MANUAL = "docs/streaming.md"
TONE_HZ = 440
"""Frequency of GStreamer's test tone."""

PLAYS = """async (tone) => {
    const video = document.querySelector("video");
    const frame = () => new Promise((done) => video.requestVideoFrameCallback(done));
    for (let count = 0; count < 10; count++) await frame();
    const context = new AudioContext();
    const analyser = context.createAnalyser();
    context.createMediaStreamSource(video.srcObject).connect(analyser);
    const levels = new Float32Array(analyser.frequencyBinCount);
    const loudest = () => levels.indexOf(Math.max(...levels)) * context.sampleRate / analyser.fftSize;
    while (Math.abs(loudest() - tone) > 50) {
        await frame();
        analyser.getFloatFrequencyData(levels);
    }
    return [video.videoWidth, video.videoHeight];
}"""
"""Resolves with the size of the page's video, after ten frames and when the tone is its loudest sound."""


@pytest.fixture(scope="module")
def folder(ffmpeg: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with `talk.mp4`: two minutes of a test pattern and a tone."""
    folder = tmp_path_factory.mktemp("encoders")
    sources = ["-f", "lavfi", "-i", "testsrc=size=320x240:rate=15", "-f", "lavfi", "-i", f"sine={TONE_HZ}"]
    for arguments in (
        [*sources, "-t", "2", "-pix_fmt", "yuv420p", "clip.mp4"],
        ["-stream_loop", "59", "-i", "clip.mp4", "-c", "copy", "talk.mp4"],
    ):
        subprocess.run([ffmpeg, "-loglevel", "error", *arguments], cwd=folder, check=True)
    return folder


def with_url(text: str, node: RunningNode, path: str, invitation: CreateInvitation) -> str:
    """Return a text of the manual with the URL of a new invitation."""
    code = node.node.plane.administration.invite(ROOM, invitation, OPERATOR).code
    return text.replace(f"https://call.example.org/{path}/CODE", endpoint_url(node, f"/{path}/{code}"))


async def watch_twice(meeting: Meeting, command: list[str], folder: Path) -> None:
    """Run an encoder, and check picture and sound for a viewer who was waiting and for one who joins late."""
    (html,) = code_blocks(MANUAL, "html")
    html = with_url(html, await meeting.node(), "whep", CreateInvitation(role="observer"))

    async def player(request: web.Request) -> web.Response:
        return web.Response(text=html, content_type="text/html")

    page = (await meeting.open(await meeting.enter_context(serve_application(web.get("/", player))))).page
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    with subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL) as encoder:
        try:
            async with asyncio.timeout(2 * TIMEOUT_SECONDS):
                assert await page.evaluate(PLAYS, TONE_HZ) == [320, 240]
                await page.reload()
                assert await page.evaluate(PLAYS, TONE_HZ) == [320, 240]
        finally:
            encoder.kill()


@pytest.mark.parametrize(
    "more_options", ["", *for_soak("-g 9999 -sc_threshold 0")], ids=["as shown", "with a single key frame"]
)
async def test_a_late_joining_browser_plays_audio_and_video_published_by_ffmpeg(
    ffmpeg: Path, folder: Path, isolated_meeting: Meeting, more_options: str
) -> None:
    node = await isolated_meeting.node(doors=WHIP_ENABLED)
    (shown,) = code_blocks(MANUAL, "sh", "FFmpeg")
    program, *options, url = shlex.split(with_url(shown, node, "whip", CreateInvitation()).replace("\\\n", ""))
    await watch_twice(isolated_meeting, [str(ffmpeg.with_name(program)), *options, *more_options.split(), url], folder)


@pytest.mark.soak  # another test here publishes with FFmpeg
async def test_a_late_joining_browser_plays_audio_and_video_published_by_gstreamer(
    isolated_meeting: Meeting, tmp_path: Path
) -> None:
    require_gstreamer()
    node = await isolated_meeting.node(doors=WHIP_ENABLED)
    (shown,) = code_blocks(MANUAL, "python", "GStreamer")
    await watch_twice(
        isolated_meeting, [SYSTEM_PYTHON, "-c", with_url(shown, node, "whip", CreateInvitation())], tmp_path
    )
