"""A shared screen that never changes, and the time until a late joiner sees it sharply."""

import asyncio

from harness.browsers.browser import Participant
from harness.suite.waiting import TIMEOUT_SECONDS

# A shared window with a still pattern of fine lines.
STILL_SCREEN = """navigator.mediaDevices.getDisplayMedia = async () => {
    const canvas = Object.assign(document.createElement("canvas"), { width: 1280, height: 720 });
    const context = canvas.getContext("2d");
    const stream = canvas.captureStream();
    Object.assign(stream.getVideoTracks()[0], { contentHint: "text" });
    setInterval(() => { // a canvas gives a frame for each time that it is painted
        context.fillStyle = "white";
        context.fillRect(0, 0, 1280, 720);
        context.fillStyle = "black";
        for (let x = 0; x < 1280; x += 8) context.fillRect(x, 0, 4, 720);
    }, 100);
    return stream;
};"""
# Resolves with how long after the connection the lines of the shared screen are there, black beside white.
_SHARP_AFTER = """async (identity) => {
    const context = new OffscreenCanvas(1280, 720).getContext("2d", { willReadFrequently: true });
    const video = () => document.querySelector(`.screen[data-identity=${identity}] video`);
    for (let connected = 0; ; ) {
        await new Promise((done) => requestAnimationFrame(done));
        if (kept.some((pc) => pc.connectionState === "connected")) connected ||= performance.now();
        if (!video()?.videoWidth) continue;
        context.drawImage(video(), 0, 0, 1280, 720);
        const { data } = context.getImageData(640, 360, 16, 1);
        const [black, white] = [data[4 * 2], data[4 * 6]];
        if (black < 60 && white > 195) return performance.now() - connected;
    }
}"""


async def wait_until_sharp(viewer: Participant, identity: str) -> float:
    """Wait until the viewer sees the lines of a participant's `STILL_SCREEN`. Return the seconds since the viewer connected.

    The viewer's page needs the script `KEPT`.
    """
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return float(await viewer.page.evaluate(_SHARP_AFTER, identity)) / 1000
