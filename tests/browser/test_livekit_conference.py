"""`VideoConference` of @livekit/components-react works with the codec that the application chooses, and with encryption."""

import asyncio
import subprocess
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page

from harness.browsers.browser import SMALL_CAMERA
from harness.livekit.client import HERE
from harness.livekit.scenarios import ROOM, livekit_url, ours
from harness.processes.node import RunningNode, running_node
from harness.programs.npm import installed
from harness.suite.waiting import TIMEOUT_SECONDS

PAGE = """<!doctype html>
<style>.lk-grid-layout { display: flex; height: 600px } video { width: 320px; height: 180px } svg { width: 16px }</style>
<div id="root"></div><script type="module" src="/app.js"></script>"""
"""Page of the application. Its styles keep all tiles in view, because adaptive stream pauses the others."""


@pytest.fixture(scope="module")
def application(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Bundle conference.jsx, and return the path of the script."""
    script = tmp_path_factory.mktemp("conference") / "app.js"
    installed("", HERE)
    options = ["--bundle", "--format=esm", "--jsx=automatic", "--minify", f"--outfile={script}"]
    subprocess.run([installed(".bin/esbuild"), HERE / "conference.jsx", *options], check=True)
    return script


class Conference:
    """Room at a node, which pages with the application join."""

    def __init__(self, node: RunningNode, browser: Browser, application: Path, stack: AsyncExitStack) -> None:
        self.node, self._browser, self._application, self._stack = node, browser, application, stack

    async def join(self, identity: str, **options: str) -> Page:
        context = await self._browser.new_context(permissions=["local-network-access"])
        self._stack.push_async_callback(context.close)
        worker = installed("livekit-client/dist/livekit-client.e2ee.worker.js", HERE)
        await context.add_init_script(SMALL_CAMERA)
        await context.route("http://localhost/?*", lambda route: route.fulfill(body=PAGE, content_type="text/html"))
        await context.route("http://localhost/app.js", lambda route: route.fulfill(path=self._application))
        await context.route("http://localhost/worker.js", lambda route: route.fulfill(path=worker))
        page = await context.new_page()
        query = {"url": livekit_url(self.node), "token": self.node.token(identity, ROOM), **options}
        await page.goto(f"http://localhost/?{urlencode(query)}")
        return page


@pytest_asyncio.fixture(loop_scope="package")
async def conference(browser: Browser, application: Path) -> AsyncIterator[Conference]:
    async with running_node(doors={"livekit": True}) as node, AsyncExitStack() as stack:
        yield Conference(node, browser, application, stack)


async def camera_of(page: Page, identity: str, **minimum: int) -> dict[str, Any]:
    """Wait until the statistics of a participant's camera in a page have reached these values, and return them."""
    camera: dict[str, Any] = {}
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while not all(camera.get(name, 0) >= value for name, value in minimum.items()):
                await asyncio.sleep(0.5)
                camera = await page.evaluate("(identity) => globalThis.cameraOf?.(identity) ?? {}", identity)
    except TimeoutError:
        pytest.fail(f"the camera of {identity} has not reached {minimum}: {camera}")
    return camera


@pytest.mark.soak  # test_livekit_javascript.py has the SDK, and test_livekit_tracks.py the codecs
async def test_livekit_browsers_exchange_vp9_and_h264_and_a_client_without_vp9_gets_the_backup_codec(
    conference: Conference,
) -> None:
    anna, ben = await conference.join("anna", codec="vp9"), await conference.join("ben", codec="h264")
    assert (await camera_of(ben, "anna", decoded=10, width=1))["codec"] == "video/VP9"
    assert (await camera_of(anna, "ben", decoded=10, width=1))["codec"] == "video/H264"

    async with ours(conference.node, "otto") as otto, asyncio.timeout(TIMEOUT_SECONDS):  # aiortc cannot decode VP9
        (camera,) = (producer for producer in otto.room.producers.values() if producer.codec == "VP9")
        subscription = await otto.subscribe(camera.id)
        for _ in range(5):
            await subscription.track.recv()
        assert otto.room.sent_by(camera.peer) == [camera.id]
        decoded = (await camera_of(ben, "anna", decoded=1))["decoded"]
        assert (await camera_of(ben, "anna", decoded=decoded + 5))["codec"] == "video/VP9"


@pytest.mark.soak  # test_livekit_encryption.py has the same with LiveKit's Python SDK
async def test_end_to_end_encrypted_livekit_video_is_decoded_only_with_the_key(conference: Conference) -> None:
    anna = await conference.join("anna", key="a secret")
    ben = await conference.join("ben", key="a secret", codec="h264")
    assert (await camera_of(ben, "anna", decoded=10, width=1))["codec"] == "video/VP8"
    assert (await camera_of(anna, "ben", decoded=10, width=1))["codec"] == "video/H264"
    await ben.close()  # a third page would overload a small machine

    eve = await conference.join("eve", key="a wrong guess", listens="yes")
    assert (await camera_of(eve, "anna", packets=20))["decoded"] == 0
