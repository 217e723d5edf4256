"""Screenshot of the meeting page for the README: run `make pictures` after a change of the page.

The participants are drawn on a canvas, which replaces each camera.
"""

import asyncio
import sys
from contextlib import AsyncExitStack
from pathlib import Path

from playwright.async_api import Page, expect

DOCS = Path(__file__).resolve().parent
sys.path.insert(0, str(DOCS.parent / "tests"))

from harness.browsers.browser import chromium, participant  # noqa: E402
from harness.browsers.meeting_page import join_url  # noqa: E402
from harness.processes.node import running_node  # noqa: E402

PEOPLE = {"alice": 160, "bob": 215, "carol": 35, "dora": 285}
"""Hue of the background by participant, in degrees."""
CAMERA = """{
    const ask = navigator.mediaDevices.getUserMedia.bind(navigator.mediaDevices);
    const canvas = Object.assign(document.createElement("canvas"), { width: 640, height: 360 });
    const pen = canvas.getContext("2d");
    const draw = () => {
        const [light, dark] = [`hsl(HUE 45% 72%)`, `hsl(HUE 40% 42%)`];
        const room = pen.createLinearGradient(0, 0, 640, 360);
        room.addColorStop(0, light);
        room.addColorStop(1, dark);
        pen.fillStyle = room;
        pen.fillRect(0, 0, 640, 360);
        const lean = 6 * Math.sin(performance.now() / 900);
        pen.fillStyle = `hsl(HUE 35% 24%)`;
        pen.beginPath();
        pen.ellipse(320, 390, 150, 150, 0, 0, 7);
        pen.fill();
        pen.fillStyle = `hsl(HUE 30% 88%)`;
        pen.beginPath();
        pen.ellipse(320 + lean, 165, 62, 74, 0, 0, 7);
        pen.fill();
    };
    setInterval(draw, 500);
    navigator.mediaDevices.getUserMedia = async (what) => {
        const found = what.audio ? await ask({ audio: what.audio }) : new MediaStream();
        if (what.video) found.addTrack(canvas.captureStream(2).getVideoTracks()[0]);
        return found;
    };
}"""


async def write(page: Page, line: str) -> None:
    await page.fill("#line", line)
    await page.press("#line", "Enter")


async def main() -> None:
    async with AsyncExitStack() as stack:
        browser = await stack.enter_async_context(chromium())
        node = await stack.enter_async_context(running_node(demo=True, media={"embedded": False}))
        people = {
            name: await stack.enter_async_context(
                participant(
                    browser,
                    join_url(node, name, "p2p", role="owner" if name == "alice" else "participant"),
                    name,
                    [CAMERA.replace("HUE", str(hue))],
                )
            )
            for name, hue in PEOPLE.items()
        }
        for one in people.values():
            await one.wait_until_connected(len(people))
        alice = people["alice"]
        for other in [*PEOPLE][1:]:
            await alice.wait_for_tile(other, camera="on")
        for one in people.values():
            await one.click("chat-button")
        await write(people["bob"].page, "The plan is in the folder.")
        await write(people["dora"].page, "Thanks! Can we begin with the second page?")
        await people["carol"].click("hand")
        await alice.wait_for_tile("carol", hand="")
        await expect(alice.page.locator("#messages li p")).to_have_count(2)
        await alice.page.set_viewport_size({"width": 1200, "height": 720})
        await alice.page.mouse.move(0, 0)
        await alice.page.focus("h1:visible")
        await alice.page.wait_for_timeout(3000)  # until all videos are shown and all notices have disappeared
        await alice.page.screenshot(path=DOCS / "meeting.jpg", type="jpeg", quality=85)


if __name__ == "__main__":
    asyncio.run(main())
