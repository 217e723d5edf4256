"""ShapedCall: two participants in Chromium on separate simulated hosts, in a call over the media node of a third host.

The viewer's link is a ShapedLink, so delay, loss and bandwidth can change during the call.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

from playwright.async_api import Browser

from harness.browsers.browser import KEPT, Participant, chromium, chromium_path, join_link, participant
from harness.networks import host_network, shaped_link
from harness.networks.host_network import HostNetwork
from harness.processes.process import NodeProcess, serving_process
from harness.suite.uses import require
from harness.suite.waiting import TIMEOUT_SECONDS

NODE, SENDER, VIEWER = 1, 2, 3
ROOM: Final = "meeting"
CAMERA_LINES: Final = 720
"""Height of the synthetic camera's full resolution, in pixels."""
SETTINGS: Final = """
[gateway]
host = "0.0.0.0"
[http]
host = "0.0.0.0"
demo = true
"""

# The viewer's own camera would only use processor time.
_NO_DEVICES: Final = (
    """navigator.mediaDevices.getUserMedia = async () => { throw new DOMException("none", "NotFoundError"); };"""
)
TEXT_SCREEN: Final = """navigator.mediaDevices.getDisplayMedia = async () => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 1920, height: 1080 });
    const context = canvas.getContext("2d", { alpha: false });
    let first = 0;
    setInterval(() => {
        context.fillStyle = "white";
        context.fillRect(0, 0, 1920, 1080);
        context.fillStyle = "black";
        context.font = "20px monospace";
        for (let row = 0; row < 45; row++)
            context.fillText(`${first + row}: the quick brown fox jumps over the lazy dog, ${(first + row) ** 3}`, 20, 24 * row);
        first++;
    }, 50);
    const stream = canvas.captureStream(30);
    stream.getVideoTracks()[0].contentHint = "detail";
    return stream;
}"""
"""Script that shares a scrolling text of 1080 lines as the screen."""

# Records a video for some seconds. Returns start and end, and time and height of each frame. Times are in ms.
_FRAMES: Final = """async ([selector, seconds]) => {
    const video = document.querySelector(selector);
    const frames = [];
    const note = (now) => {
        frames.push([now, video.videoHeight]);
        video.requestVideoFrameCallback(note);
    };
    video.requestVideoFrameCallback(note);
    const begin = performance.now();
    await new Promise((done) => setTimeout(done, 1000 * seconds));
    return [begin, performance.now(), frames];
}"""
# Resolves when the height of a video is in this range.
_RESIZED: Final = """async ([selector, least, most]) => {
    const video = document.querySelector(selector);
    while (video.videoHeight < least || video.videoHeight > most)
        await new Promise((done) => video.requestVideoFrameCallback(done));
}"""


def missing_requirement() -> str | None:
    """Return why this machine cannot run such a call, or None if it can."""
    missing = host_network.missing_requirement() or shaped_link.missing_requirement()
    return missing or ("needs Chromium" if chromium_path() is None else None)


def chromium_on_host(
    network: HostNetwork, host: int, folder: Path, *flags: str
) -> AbstractAsyncContextManager[Browser]:
    """Run Chromium on a simulated host during the block. The script that starts Chromium there is written to `folder`."""
    script = folder / f"chromium-{host}"
    script.write_text(f'#!/bin/sh\nexec {" ".join(network.command(host))} {chromium_path()} "$@"\n')
    script.chmod(0o755)
    return chromium(str(script), *flags)


def video(identity: str, kind: str = "tile") -> str:
    """Return the selector of a participant's camera (`tile`) or shared screen (`screen`) on the meeting page."""
    return f'.{kind}[data-identity="{identity}"] video'


class Frames(NamedTuple):
    """Frames that a video showed during a measurement, each with its time in seconds and its height."""

    begin: float
    end: float
    shown: list[tuple[float, int]]

    @property
    def longest_gap(self) -> float:
        """Longest time without a new frame, in seconds."""
        times = [self.begin, *(at for at, _ in self.shown), self.end]
        return max(after - before for before, after in pairwise(times))

    @property
    def rate(self) -> float:
        """Frames per second."""
        return len(self.shown) / (self.end - self.begin)

    @property
    def small_seconds(self) -> float:
        """Time between the first and the last frame that is smaller than the very first one, in seconds."""
        full = self.shown[0][1] if self.shown else 0
        small = [at for at, height in self.shown if height < full]
        return small[-1] - small[0] if small else 0.0


class ShapedCall:
    """Hosts, node and browsers of the call. `link` belongs to the viewer."""

    def __init__(self, network: HostNetwork, node: NodeProcess, stack: AsyncExitStack, folder: Path) -> None:
        self.network = network
        self._node = node
        self._stack = stack
        self._folder = folder
        self.link = network.add_shaped(VIEWER)
        network.add(SENDER)

    async def join(
        self,
        host: int,
        name: str,
        *scripts: str,
        auto: bool = True,
        camera: str = "",
        fps: int = 20,
        mode: str = "node",
    ) -> Participant:
        """Open the meeting page on a host. Without `auto`, the participant stays in the lobby."""
        port = self._node.http.rpartition(":")[2]
        page = f"http://{self.network.address(NODE)}:{port}"
        flags = (f"--unsafely-treat-insecure-origin-as-secure={page}", f"--use-fake-device-for-media-stream=fps={fps}")
        there = await self._stack.enter_async_context(chromium_on_host(self.network, host, self._folder, *flags))
        link = join_link(page, self._node.token(name), ROOM, mode, auto)
        window = {"width": 1920, "height": 1200}
        visitor = participant(there, link, name, [KEPT, *scripts], camera=camera, viewport=window)
        return await self._stack.enter_async_context(visitor)

    async def begin(self, *scripts: str) -> tuple[Participant, Participant]:
        """Add a sender and a viewer. Return when the viewer sees full resolution. `scripts` run in the sender's page."""
        sender = await self.join(SENDER, "ada", *scripts)
        await sender.wait_until_connected(1)
        viewer = await self.join(VIEWER, "ben", camera=_NO_DEVICES)
        await viewer.wait_for_video("ada")
        await wait_until_higher(viewer, video("ada"), CAMERA_LINES)
        return sender, viewer


@asynccontextmanager
async def shaped_call(folder: Path) -> AsyncIterator[ShapedCall]:
    network = HostNetwork()
    try:
        network.add(NODE)
        media = ("--set", "media.embedded=true", "--set", "media.engine=native", "--set", "media.port=0")
        where = ("--set", f"media.addresses={network.address(NODE)}")
        with serving_process(folder, SETTINGS, *media, *where, before=network.command(NODE)) as node:
            async with AsyncExitStack() as stack:
                yield ShapedCall(network, node, stack, folder)
    finally:
        network.close()


async def wait_until_higher(viewer: Participant, selector: str, lines: int) -> None:
    """Wait until a video is at least this high."""
    await _resized(viewer, selector, lines, 10_000)


async def wait_until_lower(viewer: Participant, selector: str, lines: int) -> None:
    """Wait until a video is at most this high."""
    await _resized(viewer, selector, 1, lines)


async def _resized(viewer: Participant, selector: str, least: int, most: int) -> None:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await viewer.page.evaluate(_RESIZED, [selector, least, most])


async def record_frames(viewer: Participant, selector: str, seconds: float) -> Frames:
    """Record the frames of a video for some seconds."""
    require("measured_gaps")
    begin, end, shown = await viewer.page.evaluate(_FRAMES, [selector, seconds])
    return Frames(begin / 1000, end / 1000, [(at / 1000, height) for at, height in shown])
