"""Chromium with a synthetic camera, and participants who use the meeting page in it.

The page's Content Security Policy stays in force. It forbids `wait_for_function`, so waits use promises or locators.
"""

import asyncio
import contextlib
import json
import os
import re
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, cast
from urllib.parse import urlencode

from playwright.async_api import Browser, JSHandle, Locator, Page, WebSocketRoute, async_playwright, expect

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.protocol.errors import ProtocolError

# The default of 5 s is too short on a busy machine.
expect.set_options(timeout=TIMEOUT_SECONDS * 1000)
HEADLESS_FLAGS = (
    "--headless",
    "--no-sandbox",
    "--disable-gpu",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--use-fake-device-for-media-stream=fps=5",
    "--use-fake-ui-for-media-stream",
    # These features load slow, hidden pages in each window.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup",
)
"""Flags for a machine without screen and devices. Networking, certificates and autoplay keep their defaults."""
FLAGS = (
    *HEADLESS_FLAGS,
    "--disable-quic",
    "--autoplay-policy=no-user-gesture-required",
    # Both ends of a connection are on 127.0.0.1. Only the last `--disable-features` counts.
    "--allow-loopback-in-peer-connection",
    "--disable-features=WebRtcHideLocalIpsWithMdns,WebUIOmniboxPopup,WebUIOmniboxAimPopup",
)

# Small video and unprocessed audio, because the embedded media node encodes each video once per receiver.
SMALL_CAMERA = """for (const method of ["getUserMedia", "getDisplayMedia"]) {
    const ask = navigator.mediaDevices?.[method].bind(navigator.mediaDevices);
    const small = { width: 320, height: 180, frameRate: 10 };
    const plain = { echoCancellation: false, noiseSuppression: false, autoGainControl: false };
    if (ask) navigator.mediaDevices[method] = ({ video, audio, ...rest }) => ask({
        ...rest, video: video && small, audio: audio && { ...(audio === true ? {} : audio), ...plain } });
}
MediaStreamTrack.prototype.applyConstraints = async () => {};
MediaStreamTrack.prototype.getCapabilities = () => ({});"""

# Stores the page's connections for their statistics.
KEPT = """{
    const Connection = RTCPeerConnection;
    globalThis.kept = [];
    globalThis.RTCPeerConnection = class extends Connection {
        constructor(...settings) { kept.push(super(...settings)); }
    };
}"""

# Lets a test move both clocks of the page, as a stopped browser finds them, or only the wall clock, as after a laptop's sleep.
CLOCKS = """globalThis.skip = (wallMs, monotonicMs) => {
    for (const [clock, ms] of [[Date, wallMs], [performance, monotonicMs]]) {
        const now = clock.now.bind(clock);
        clock.now = () => now() + ms;
    }
};"""
# Returns the number of video frames and audio packets that a page with `KEPT` has received on its open connections.
RECEIVED = """async () => {
    const reports = await Promise.all(kept.filter((pc) => pc.signalingState !== "closed").map((pc) => pc.getStats()));
    const streams = reports.flatMap((report) => [...report.values()]).filter(({ type }) => type === "inbound-rtp");
    return streams.reduce((sum, { kind, framesReceived = 0, packetsReceived }) =>
        sum + (kind === "video" ? framesReceived : packetsReceived), 0);
}"""

_TILE = "document.querySelector(`.tile[data-identity=${CSS.escape(identity)}] video`)"
_SCREEN = _TILE.replace(".tile", ".screen")
# Resolves when the video differs from its first frame. Both are drawn to a canvas.
_IS_MOVING = f"""async (identity) => {{
    const video = {_TILE};
    const context = new OffscreenCanvas(64, 36).getContext("2d", {{ willReadFrequently: true }});
    const frame = () => new Promise((done) => video.requestVideoFrameCallback(done));
    const picture = () => (context.drawImage(video, 0, 0, 64, 36), context.getImageData(0, 0, 64, 36).data);
    await frame();
    const [first, since] = [picture(), video.currentTime];
    for (;;) {{
        await frame();
        const changed = picture().reduce((sum, value, n) => sum + (Math.abs(value - first[n]) > 32), 0);
        if (changed > 50 && video.currentTime > since) return [video.videoWidth, video.videoHeight];
    }}
}}"""
# Resolves when an audio track exists and is louder than silence. The video may arrive first.
_IS_AUDIBLE = f"""async (identity) => {{
    while (!{_TILE}.srcObject?.getAudioTracks().length) await new Promise((done) => requestAnimationFrame(done));
    const context = new AudioContext();
    await context.resume();
    const analyser = context.createAnalyser();
    context.createMediaStreamSource({_TILE}.srcObject).connect(analyser);
    const samples = new Float32Array(analyser.fftSize);
    while (!samples.some((value) => Math.abs(value) > 0.01)) {{
        await new Promise((done) => requestAnimationFrame(done));
        analyser.getFloatTimeDomainData(samples);
    }}
    await context.close();
}}"""
# Resolves when 15 frames of the video of `clock` have passed without one of `identity`. Frames in flight may still arrive.
_IS_FROZEN = f"""async ([identity, clock]) => {{
    const video = {_TILE};
    const ticking = {_TILE.replace("(identity)", "(clock)")};
    for (let still = 0, last = -1; still < 15; ) {{
        await new Promise((done) => ticking.requestVideoFrameCallback(done));
        const now = video.getVideoPlaybackQuality().totalVideoFrames;
        still = now === last ? still + 1 : 0;
        last = now;
    }}
}}"""


Launch = Callable[[str | None], Awaitable[Browser]]
"""Type of the fixture `launch_once`. The argument is the path of a browser, or None for Chromium."""


def chromium_path() -> str | None:
    return shutil.which("chromium")


def headless_shell_path() -> str | None:
    """Return Chromium's build without browser windows. It has the same engine and WebRTC, and needs less processor time."""
    return shutil.which("chromium-headless-shell")


@contextlib.asynccontextmanager
async def chromium(path: str | None = None, *flags: str) -> AsyncIterator[Browser]:
    """Run a browser with a moving test pattern as camera. `path` may be a wrapper script that starts Chromium elsewhere."""
    # All connections stay on this machine, so a proxy from the environment must not be used.
    env = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(
            executable_path=path or chromium_path(), args=[*FLAGS, *flags], env=cast(Any, env)
        )
        try:
            yield browser
        finally:
            await browser.close()


def join_link(http: str, token: str, room: str, mode: str = "node", auto: bool = True) -> str:
    return f"{http}/#" + urlencode({"token": token, "room": room, "mode": mode, "auto": int(auto)})


class Participant:
    """A user of the meeting page, in a separate browser profile. `problems` collects errors of the page."""

    def __init__(self, page: Page, identity: str) -> None:
        self.page = page
        self.identity = identity
        self.problems: list[str] = []
        page.on("pageerror", lambda error: self.problems.append(str(error)))
        page.on("console", lambda line: self.problems.append(line.text) if line.type == "error" else None)

    @property
    def tiles(self) -> Locator:
        return self.page.locator(".tile")

    def tile(self, identity: str) -> Locator:
        return self.page.locator(f'.tile[data-identity="{identity}"]')

    async def wait_until_connected(self, people: int) -> None:
        """Wait until the page shows a connected call with this number of participants."""
        await expect(self.page.locator("#state")).to_have_attribute("data-state", "joined")
        await expect(self.tiles).to_have_count(people)

    async def wait_for_video(self, identity: str) -> None:
        """Wait until the video of another participant plays and changes."""
        await expect(self.tile(identity)).to_have_attribute("data-camera", "on")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            width, height = await self.page.evaluate(_IS_MOVING, identity)
        assert width > 0
        assert height > 0

    async def wait_for_screen(self, identity: str) -> None:
        """Wait until the shared screen of another participant plays, changes, and has audible sound."""
        await expect(self.page.locator(f'.screen[data-identity="{identity}"]')).to_be_visible()
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self.page.evaluate(_IS_MOVING.replace(_TILE, _SCREEN), identity)
            await self.page.evaluate(_IS_AUDIBLE.replace(_TILE, _SCREEN), identity)

    async def wait_for_audio(self, identity: str) -> None:
        """Wait until the audio of another participant is louder than silence."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self.page.evaluate(_IS_AUDIBLE, identity)

    async def wait_for_frozen_video(self, identity: str) -> None:
        """Wait until the video of another participant has stopped, while the own camera still delivers frames."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self.page.evaluate(_IS_FROZEN, [identity, self.identity])

    async def wait_for_tile(self, identity: str, **state: str) -> None:
        """Wait until the tile has these data attributes."""
        for name, value in state.items():
            await expect(self.tile(identity)).to_have_attribute(f"data-{name}", value)

    async def click(self, button: str) -> None:
        await self.page.click(f"#{button}")

    @contextlib.asynccontextmanager
    async def offline(self) -> AsyncIterator[None]:
        """Drop all traffic of the page during the block, including WebSocket and media."""
        devtools = await self.page.context.new_cdp_session(self.page)
        rates = {"latency": 0, "downloadThroughput": -1, "uploadThroughput": -1}
        change = "Network.emulateNetworkConditions"
        await devtools.send(change, {"offline": True, "packetLoss": 100, **rates})
        try:
            yield
        finally:
            await devtools.send(change, {"offline": False, "packetLoss": 0, **rates})


class WebSocketProxy:
    """Proxy for the page's WebSocket. It can close the connection, suppress all messages, or lose a single one."""

    def __init__(self) -> None:
        self.opened = 0
        self.sent: list[dict[str, Any]] = []
        self.silent = False
        """Whether messages to the page are dropped. Reset by the page's next connection."""
        self.lose: str | None = None
        """Name of an event to drop once on its way to the page."""
        self.withheld: tuple[str, str] | None = None
        """Pair of methods: the reply to the first is held until the page sends a request with the second."""
        self.is_busy = False
        """Whether joins are refused as by a busy node."""
        self.gate = asyncio.Event()
        """New connections wait until this event is set."""
        self.gate.set()
        self._route: WebSocketRoute | None = None
        self._more = asyncio.Condition()
        self._replies: set[asyncio.Task[None]] = set()

    async def attach(self, page: Page) -> None:
        await page.route_web_socket(re.compile("^ws:"), self._open)

    async def cut(self, code: int = 4001) -> None:
        """Close the connection on both sides with this code."""
        route, self._route = self._route, None
        assert route is not None
        await route.close(code=code, reason="cut")

    async def wait_for_request(self, method: str, times: int) -> None:
        """Wait until the page has sent this request so many times."""
        async with asyncio.timeout(TIMEOUT_SECONDS), self._more:
            await self._more.wait_for(lambda: [one["method"] for one in self.sent].count(method) >= times)

    async def wait_for_connections(self, times: int) -> None:
        """Wait until the page has connected so many times."""
        async with asyncio.timeout(TIMEOUT_SECONDS), self._more:
            await self._more.wait_for(lambda: self.opened >= times)

    async def _open(self, route: WebSocketRoute) -> None:
        await self.gate.wait()
        self.silent = False
        self._route = route
        server = route.connect_to_server()
        route.on_message(lambda data: self._to_server(route, server, data))
        server.on_message(lambda data: self._to_page(route, data))
        async with self._more:
            self.opened += 1
            self._more.notify_all()

    async def _to_server(self, route: WebSocketRoute, server: WebSocketRoute, data: str | bytes) -> None:
        if self.is_busy and (request := json.loads(data))["method"] == "join":
            error = ProtocolError("unavailable", after_ms=200, busy=True)
            route.send(json.dumps({"jsonrpc": "2.0", "id": request["id"], "error": error.body()}))
        else:
            server.send(data)
        async with self._more:
            self.sent.append(json.loads(data))
            self._more.notify_all()

    def _to_page(self, route: WebSocketRoute, data: str | bytes) -> None:
        if self.silent:
            return
        if self.withheld is not None and self._is_reply(data, self.withheld[0]):
            self._replies.add(asyncio.create_task(self._reply_after(self.withheld[1], route, data)))
            return
        if self.lose is not None and json.loads(data).get("method") == self.lose:
            self.lose = None
            return
        route.send(data)

    def _is_reply(self, data: str | bytes, method: str) -> bool:
        message = json.loads(data)
        return "id" in message and any(each["id"] == message["id"] for each in self.sent if each["method"] == method)

    async def _reply_after(self, method: str, route: WebSocketRoute, data: str | bytes) -> None:
        await self.wait_for_request(method, 1)
        route.send(data)


@contextlib.asynccontextmanager
async def participant(
    browser: Browser,
    link: str,
    identity: str,
    scripts: Iterable[str] = (),
    wire: WebSocketProxy | None = None,
    camera: str = SMALL_CAMERA,
    **window: Any,
) -> AsyncIterator[Participant]:
    """Open a link. `scripts` run before those of the page, `wire` proxies its WebSocket, `window` is for `new_context`."""
    context = await browser.new_context(**{"viewport": {"width": 900, "height": 600}, **window})
    context.set_default_timeout(TIMEOUT_SECONDS * 1000)
    try:
        page = await context.new_page()
        for script in (camera, *scripts):
            await page.add_init_script(script)
        if wire is not None:
            await wire.attach(page)
        person = Participant(page, identity)
        await page.goto(link)
        yield person
    finally:
        await context.close()


class BrowserClient:
    """The JavaScript client in a page, used through its module without the meeting page."""

    def __init__(self, page: Page, handle: JSHandle) -> None:
        self._page = page
        self._handle = handle

    @classmethod
    async def load(cls, page: Page, url: str) -> BrowserClient:
        """Load the client module into a page of the side port, without joining a room."""
        script = """async (url) => {
            const { Palaver } = await import("/palaver.js");
            const client = new Palaver(url);
            client.log = [];
            client.on("state", ({ state, error }) => client.log.push(error ? `${state} ${error.reason}` : state));
            return client;
        }"""
        return cls(page, await page.evaluate_handle(script, url))

    @classmethod
    async def join(cls, page: Page, url: str, token: str, room: str = "garden") -> BrowserClient:
        client = await cls.load(page, url)
        assert await client.call_method("join", {"room": room, "token": token}) is None
        return client

    async def call(self, method: str, params: dict[str, Any], timeout_ms: int = 15_000) -> Any:
        return await self.call_method("call", method, params, {"timeoutMs": timeout_ms})

    async def call_method(self, verb: str, *arguments: Any) -> Any:
        """Call a method of the client. Return its result, or its error as a dict with `name` and the other fields."""
        script = """([client, verb, ...rest]) => client[verb](...rest).catch(
            (error) => ({ name: error.name, message: error.message, ...error }))"""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await self._page.evaluate(script, [self._handle, verb, *arguments])

    async def evaluate(self, expression: str) -> Any:
        """Return the value of a JavaScript expression with the variable `client`."""
        return await self._page.evaluate(f"(client) => {expression}", self._handle)

    async def wait_for_state(self, state: str) -> None:
        """Wait until the client has been in a state at any time, such as "closed" or "closed kicked"."""
        script = """([client, state]) => new Promise((done) => {
            const isSeen = () => client.log.some((line) => line.startsWith(state));
            if (isSeen()) done();
            else client.on("state", () => isSeen() && done());
        })"""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await self._page.evaluate(script, [self._handle, state])
