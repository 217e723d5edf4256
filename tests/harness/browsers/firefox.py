"""Firefox, controlled by WebDriver BiDi. Playwright needs a later release than Debian's."""

import asyncio
import json
import os
import re
import shutil
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from types import MappingProxyType
from typing import Any

import aiohttp
import pytest

from harness.browsers.browser import SMALL_CAMERA
from harness.suite.waiting import TIMEOUT_SECONDS

needs_firefox = pytest.mark.skipif(
    shutil.which("firefox-esr") is None, reason="Firefox is not installed (Debian: firefox-esr)"
)
PREFERENCES = {
    "media.autoplay.default": 0,
    "media.navigator.permission.disabled": True,
    "media.navigator.streams.fake": True,
    "media.peerconnection.ice.loopback": True,
    "media.peerconnection.ice.obfuscate_host_addresses": False,
}
"""Preferences for a synthetic camera without permission prompt, and for connections on 127.0.0.1."""


class Firefox:
    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._numbers = count(1)

    async def do(self, command: str, **params: Any) -> dict[str, Any]:
        """Send a command and return its result. Commands run one at a time, and no events are subscribed."""
        number = next(self._numbers)
        await self._socket.send_json({"id": number, "method": command, "params": params})
        async with asyncio.timeout(TIMEOUT_SECONDS):
            answer = await self._socket.receive_json()
        assert (answer["id"], answer["type"]) == (number, "success"), answer
        result: dict[str, Any] = answer["result"]
        return result

    async def open(self, url: str) -> str:
        """Open a page in a separate window, so that the browser does not throttle it."""
        page: str = (await self.do("browsingContext.create", type="window"))["context"]
        await self.do("browsingContext.navigate", context=page, url=url, wait="complete")
        return page

    async def click(self, page: str, x: int, y: int) -> None:
        """Click with the mouse, which is a user activation."""
        steps = [
            {"type": "pointerMove", "x": x, "y": y},
            {"type": "pointerDown", "button": 0},
            {"type": "pointerUp", "button": 0},
        ]
        mouse = {"type": "pointer", "id": "mouse", "actions": steps}
        await self.do("input.performActions", context=page, actions=[mouse])

    async def call(self, page: str, function: str, *arguments: str) -> Any:
        """Call an async JavaScript function and return its result, converted by JSON."""
        told = await self.do(
            "script.callFunction",
            functionDeclaration=f"async (...all) => JSON.stringify(await ({function})(...all) ?? null)",
            arguments=[{"type": "string", "value": each} for each in arguments],
            target={"context": page},
            awaitPromise=True,
        )
        assert told["type"] == "success", told
        return json.loads(told["result"]["value"])


@asynccontextmanager
async def firefox(
    directory: Path,
    preferences: Mapping[str, int] = MappingProxyType({}),
    before: Sequence[str] = (),
    **capabilities: object,
) -> AsyncIterator[Firefox]:
    """Run a Firefox whose profile is `directory`. `preferences` replace those of all tests, and `before` prefixes the command."""
    chosen = {**PREFERENCES, **preferences}
    lines = [f"user_pref({json.dumps(name)}, {json.dumps(value)});" for name, value in chosen.items()]
    (directory / "user.js").write_text("\n".join(lines))
    process = await asyncio.create_subprocess_exec(
        *before,
        *("firefox-esr", "--headless", "--no-remote", "--profile", str(directory)),
        *("--remote-debugging-port", "0", "about:blank"),
        env={**os.environ, "HOME": str(directory)},
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
    )
    assert process.stderr is not None
    rest: asyncio.Task[bytes] | None = None
    try:
        where = None
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while where is None:
                line = await process.stderr.readline()
                assert line, "Firefox has ended"
                where = re.search(r"listening on (ws://\S+)", line.decode(errors="replace"))
        rest = asyncio.create_task(process.stderr.read())  # keeps the pipe from filling up
        async with aiohttp.ClientSession() as http, http.ws_connect(f"{where[1]}/session") as socket:
            browser = Firefox(socket)
            await browser.do("session.new", capabilities={"alwaysMatch": capabilities})
            await browser.do("script.addPreloadScript", functionDeclaration=f"() => {{ {SMALL_CAMERA} }}")
            yield browser
    finally:
        process.terminate()
        await process.wait()
        if rest is not None:
            await rest
