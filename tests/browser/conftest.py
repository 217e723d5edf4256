import asyncio
import os
import shutil
import subprocess
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, closing
from pathlib import Path

import pytest
import pytest_asyncio
from playwright.async_api import Browser
from pytest_asyncio import is_async_test

from harness.browsers.browser import Launch, chromium, chromium_path, headless_shell_path
from harness.browsers.meeting_page import Meeting
from harness.networks.host_network import HostNetwork
from harness.suite.suites import suite_of


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """All tests of this folder run on the loop that has the browser."""
    for item in items:
        if Path(__file__).parent in item.path.parents and is_async_test(item):
            item.add_marker(pytest.mark.asyncio(loop_scope="package"), append=False)


@pytest_asyncio.fixture(autouse=True, loop_scope="package")
async def new_executor() -> None:
    """Give each test new threads for `asyncio.to_thread`, because a thread stays in the network namespace in which it began."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor())


@pytest_asyncio.fixture(scope="package", loop_scope="package")
async def launch_once() -> AsyncIterator[Launch]:
    """Provide a function that returns the running browser of a program, and starts it at the first call."""
    if chromium_path() is None:
        pytest.skip("needs Chromium: apt-get install chromium")
    browsers: dict[str | None, Browser] = {}
    async with AsyncExitStack() as stack:

        async def launch(path: str | None) -> Browser:
            if path not in browsers:
                browsers[path] = await stack.enter_async_context(chromium(path))
            return browsers[path]

        yield launch


@pytest_asyncio.fixture(loop_scope="package")
async def browser(request: pytest.FixtureRequest, launch_once: Launch) -> Browser:
    """Provide Chromium: its cheaper headless shell in the suite `slow`, unless the test has the marker `full_chromium`."""
    is_full = suite_of(request.node) != "slow" or request.node.get_closest_marker("full_chromium")
    return await launch_once(None if is_full else headless_shell_path())


@pytest_asyncio.fixture(loop_scope="package")
async def meeting(browser: Browser) -> AsyncIterator[Meeting]:
    async with AsyncExitStack() as stack:
        yield Meeting(browser, stack)


@pytest_asyncio.fixture(loop_scope="package")
async def isolated_meeting() -> AsyncIterator[Meeting]:
    """A meeting on a simulated host, where the test's programs run too, because GStreamer searches its network for routers."""
    with closing(HostNetwork()) as network:
        network.add(1)
        # A thread stays in the network namespace in which it was started, and later tests use the same event loop.
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor())
        try:
            with network.inside(1):
                async with chromium() as browser, AsyncExitStack() as stack:
                    yield Meeting(browser, stack)
        finally:
            loop.set_default_executor(ThreadPoolExecutor())


@pytest.fixture(scope="module")
def ffmpeg() -> Path:
    """The first FFmpeg in PATH that has WHIP. Debian's older release may come before it."""
    for program in filter(None, (shutil.which("ffmpeg", path=folder) for folder in os.get_exec_path())):
        if b"whip" in subprocess.run([program, "-muxers"], capture_output=True).stdout:
            return Path(program)
    pytest.skip("FFmpeg 8 or later is not installed (conda-forge: ffmpeg)")
