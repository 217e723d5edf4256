"""Participants with LiveKit's SDKs, for tests."""

import asyncio
import contextlib
import json
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any

from playwright.async_api import Browser, Page

from harness.browsers.browser import SMALL_CAMERA
from harness.programs.npm import installed
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

HERE = Path(__file__).parent


@contextlib.asynccontextmanager
async def _limited(step: str) -> AsyncIterator[None]:
    """Cancel the block after `TIMEOUT_SECONDS`, and raise an AssertionError that names the step."""
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS) as timeout:
            yield
    except TimeoutError as error:
        if not timeout.expired():
            raise
        raise AssertionError(f"not within {TIMEOUT_SECONDS:g} s: {step}") from error


class LiveKitClient:
    """Participant with one of LiveKit's SDKs. The commands are those of python_sdk.py."""

    def __init__(self, run: Callable[[list[Any]], Awaitable[Any]], has_two_connections: bool) -> None:
        self._run = run
        self._options = {"singlePeerConnection": not has_two_connections}

    async def join(self, url: str, token: str, **options: object) -> None:
        await self.run("join", url, token, self._options | options)

    async def run(self, command: str, *arguments: Any) -> Any:
        """Run a command, and return its result. Raise AssertionError if the SDK does not answer in time."""
        async with _limited(f"the LiveKit command {command!r}"):
            return await self._run([command, *arguments])

    async def until(self, condition: Callable[[dict[str, Any]], object], what: str) -> dict[str, Any]:
        """Wait until a condition holds for the participant's state, and return the state."""
        state: dict[str, Any] = {}

        async def holds() -> object:
            nonlocal state
            state = await self.run("state")
            return condition(state)

        try:
            await wait_until(holds, lambda: f"{what}: {state}")
        except KeyError as error:
            raise AssertionError(f"not {what}: {state}") from error
        return state

    async def receives(self, identity: str, *kinds: str) -> None:
        """Wait until further frames of another participant arrive."""
        before = (await self.run("state"))["received"]
        for kind in kinds:
            key = f"{identity} {kind}"
            await self.until(
                lambda state, key=key: state["received"].get(key, 0) > before.get(key, 0) + 2, f"received {key}"
            )

    async def hears(self, identity: str, frames: int = 20) -> None:
        """Wait for further loud audio frames of another participant. Only the Python SDK counts loud frames."""
        goal = (await self.run("state"))["loud"].get(identity, 0) + frames
        await self.until(lambda state: state["loud"].get(identity, 0) >= goal, f"hears {identity}")

    async def sees_height(self, identity: str, height: int) -> None:
        """Wait until the video of another participant has this height, in pixels."""
        await self.until(lambda state: state["heights"].get(identity) == height, f"sees {identity} with {height} lines")


class PageClient(LiveKitClient):
    """Participant with livekit-client in a page."""

    def __init__(self, page: Page, has_two_connections: bool) -> None:
        super().__init__(
            lambda command: page.evaluate("(command) => participant(command)", command), has_two_connections
        )
        self.page = page


Sdk = Callable[[], AbstractAsyncContextManager[LiveKitClient]]
"""Function that starts a participant with one of the SDKs, who has not joined yet."""


@contextlib.asynccontextmanager
async def python_client(has_two_connections: bool = False) -> AsyncIterator[LiveKitClient]:
    """Run LiveKit's Python SDK in a process of its own. With two peer connections, the SDK behaves as those for phones."""
    async with process_client([sys.executable, "-m", "harness.livekit.python_sdk"], has_two_connections) as client:
        yield client


@contextlib.asynccontextmanager
async def process_client(program: Sequence[str | Path], has_two_connections: bool) -> AsyncIterator[LiveKitClient]:
    """Run a program that reads commands from stdin and writes answers to stdout, both as JSON lines."""
    process = await asyncio.create_subprocess_exec(
        *program,
        # The threads of NumPy's BLAS would spin after their start.
        env=os.environ | {"PYTHONPATH": str(HERE.parents[1]), "OPENBLAS_NUM_THREADS": "1"},
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        limit=1 << 20,
    )
    assert process.stdin is not None and process.stdout is not None
    stdin, stdout = process.stdin, process.stdout

    async def run(command: list[Any]) -> Any:
        stdin.write(json.dumps(command).encode() + b"\n")
        line = await stdout.readline()
        assert line, f"the program has ended before it answered the LiveKit command {command[0]!r}"
        answer = json.loads(line)
        assert "error" not in answer, answer["error"]
        return answer["result"]

    try:
        yield LiveKitClient(run, has_two_connections)
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        async with _limited(f"the end of {program}"):
            await process.wait()


@contextlib.asynccontextmanager
async def javascript_client(
    browser: Browser, has_two_connections: bool = False, scripts: Sequence[str] = ()
) -> AsyncIterator[PageClient]:
    """Open a page with livekit-client, after `scripts`. Its origin is served by the browser's driver."""
    context = await browser.new_context(permissions=["local-network-access"])
    try:
        page = await context.new_page()
        for script in (SMALL_CAMERA, *scripts):
            await page.add_init_script(script)
        await page.route(
            "http://localhost/", lambda route: route.fulfill(body="<!doctype html>", content_type="text/html")
        )
        await page.goto("http://localhost/")
        sdk = installed("livekit-client/dist/livekit-client.umd.js", HERE)
        await page.add_script_tag(path=sdk)
        await page.add_script_tag(path=HERE / "page.js")
        yield PageClient(page, has_two_connections)
    finally:
        async with _limited("the closing of the page with livekit-client"):
            await context.close()
