"""Testbed of poor_networks.py: servers, publishers, and viewers who each have a shaped link of their own.

All hosts are network namespaces without a route to the outside. A call costs little CPU time, so that several can run at once:
the videos are padded tiny pictures (peers/servers/clients/cameras), no frame is painted, and all speakers share one page.
"""

import asyncio
import json
import math
import os
import re
import socket
import subprocess
import sys
import time
import wave
from array import array
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from fractions import Fraction
from functools import cache, partial
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, Literal, NamedTuple

import av
import jwt
import msgspec
from playwright.async_api import JSHandle, Page, Route

from benches.common.page import ROOT
from benches.program import WorkMissing
from benches.servers.rival_servers import build_clients
from harness.browsers.browser import KEPT
from harness.browsers.shaped_call import chromium_on_host
from harness.networks.host_network import HostNetwork
from harness.networks.shaped_link import ShapedLink
from harness.processes.process import serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import CLIENT, installed
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.server import make_token

HERE: Final = Path(__file__).parent
SERVERS, PUBLISHERS, FIRST_VIEWER = 1, 2, 3
NODE_PORT, LIVEKIT_PORT = 7880, 7900
NODE_SETTINGS: Final = """
[gateway]
host = "0.0.0.0"
origins = ["http://localhost"]
[doors]
livekit = true
[limits]
address_factor = 1000  # all publishers have one address
"""
PRIORITY: Final = ("nice", "-n", "-15")
"""Prefix of the servers' commands. A node that has to wait for the browsers counts as overloaded, and reduces video."""
PICTURE_SCALE: Final = 10
"""Ratio of the announced height of a layer to the height of its pictures."""

ClientName = Literal["palaver", "livekit", "python"]


class Layer(NamedTuple):
    """Simulcast layer. The publisher announces `height` and `kbit`."""

    height: int
    kbit: int
    frame_bytes: int
    key_frame_bytes: int


class Video(NamedTuple):
    name: str
    layers: Sequence[Layer]
    frame_rate: int = 20
    frames_per_slide: int = 0
    """Distance between two slides of a shared screen, in frames. A camera has 0."""


class Sample(msgspec.Struct):
    """Everything that a viewer has received since joining. Times are Unix times."""

    time: float
    videos: list[list[tuple[float, int]]]
    """Time and height of each frame of each video."""
    video_bytes: int = 0
    audio_packets: int = 0
    played_samples: int = 0
    concealed_samples: int = 0
    buffered_seconds: float = 0
    """Sum of the times that the video frames have spent in the jitter buffer."""


Sampler = Callable[[], Awaitable[Sample]]


class ViewerHost(NamedTuple):
    number: int
    link: ShapedLink
    page: Page


class Download:
    """Endless TCP transfer with CUBIC from the servers' host to a viewer's host."""

    def __init__(self, network: HostNetwork, host: int) -> None:
        self.received_bytes = 0
        with network.inside(SERVERS):
            self._listener = socket.create_server((network.address(SERVERS), 0))
        with network.inside(host):
            self._receiver = socket.socket()
        self._listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
        self._listener.setblocking(False)
        self._receiver.setblocking(False)

    async def run(self) -> None:
        """Transfer data until the task is cancelled."""
        loop = asyncio.get_running_loop()
        with self._listener, self._receiver:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._send())
                await loop.sock_connect(self._receiver, self._listener.getsockname())
                while data := await loop.sock_recv(self._receiver, 1 << 20):
                    self.received_bytes += len(data)
                    await asyncio.sleep(0.02)  # saves a wake-up for each segment

    async def _send(self) -> None:
        loop = asyncio.get_running_loop()
        sender, _ = await loop.sock_accept(self._listener)
        with sender:
            # A zero linger time discards unsent data, which would otherwise compete with the next call on the link.
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, array("i", (1, 0)).tobytes())
            while True:
                await loop.sock_sendall(sender, bytes(1 << 16))


@cache
def encode_pictures(height: int) -> list[bytes]:
    """Return a VP8 key frame and a delta frame of a blank picture. The delta frame can be repeated."""
    encoder = av.VideoCodecContext.create("libvpx", "w")
    encoder.width, encoder.height = height * 16 // 9, height
    encoder.pix_fmt, encoder.time_base = "yuv420p", Fraction(1, 20)
    encoder.options = {"error-resilient": "1", "lag-in-frames": "0"}
    packets = []
    for number in range(2):
        frame = av.VideoFrame(encoder.width, height, "yuv420p")
        for plane in frame.planes:
            plane.update(b"\x80" * plane.buffer_size)
        frame.pts = number
        packets += encoder.encode(frame)
    return [bytes(packet) for packet in packets]


def describe_video(video: Video) -> dict[str, object]:
    """Return a video in the form that the program `cameras` reads."""
    layers = [
        {
            "Height": layer.height,
            "Kbit": layer.kbit,
            "FrameBytes": layer.frame_bytes,
            "KeyFrameBytes": layer.key_frame_bytes,
            "KeyPicture": encode_pictures(layer.height // PICTURE_SCALE)[0],
            "DeltaPicture": encode_pictures(layer.height // PICTURE_SCALE)[1],
        }
        for layer in video.layers
    ]
    return {
        "Name": video.name,
        "FrameRate": video.frame_rate,
        "FramesPerSlide": video.frames_per_slide,
        "Layers": layers,
    }


def write_voice(file: Path) -> None:
    """Write two seconds of a vowel with changing pitch and loudness. Chromium would count pauses as concealed."""
    rate, phase, samples = 16_000, 0.0, array("h")
    for index in range(2 * rate):
        angle = math.tau * index / rate
        phase += math.tau * (150 + 40 * math.sin(1.5 * angle)) / rate
        vowel = sum(math.sin(harmonic * phase) / harmonic for harmonic in range(1, 16))
        samples.append(round(6000 * (1 + 0.7 * math.sin(4 * angle)) * vowel))
    with wave.open(str(file), "wb") as output:
        output.setparams((1, 2, rate, 0, "NONE", ""))
        output.writeframes(samples.tobytes())


async def serve_file(route: Route) -> None:
    name = route.request.url.rpartition("/")[2]
    if name.endswith(".js"):
        await route.fulfill(path=HERE / name if name == "impaired_page.js" else CLIENT / "dist" / name)
    else:
        await route.fulfill(body="<!doctype html>", content_type="text/html")


@asynccontextmanager
async def open_page(network: HostNetwork, host: int, folder: Path, *flags: str) -> AsyncIterator[Page]:
    """Run Chromium with a page for impaired_page.js during the block. Its microphone plays `voice.wav` of `folder`."""
    sdk = installed("livekit-client/dist/livekit-client.umd.js", ROOT / "tests/harness/livekit")
    audio_flags = (
        f"--use-file-for-fake-audio-capture={folder / 'voice.wav'}",
        "--audio-buffer-size=960",  # halves the wake-ups of the audio threads
    )
    async with chromium_on_host(network, host, folder, *audio_flags, *flags) as browser:
        page = await browser.new_page(permissions=["local-network-access"], viewport={"width": 100, "height": 100})
        await page.add_init_script(KEPT)
        await page.route("http://localhost/**", serve_file)
        await page.goto("http://localhost/")
        await page.add_script_tag(path=sdk)
        yield page


def grant_access(client: ClientName, url: str, room: str, identity: str) -> dict[str, str]:
    """Return the arguments with which a client joins a room. `url` is the server's WebSocket URL without a path."""
    if client != "livekit":
        return {"url": f"{url}/v1", "token": make_token(KEY_ID, SECRET, identity, room=room), "room": room}
    claims = {"iss": KEY_ID, "sub": identity, "exp": int(time.time()) + 600}
    return {"url": url, "token": jwt.encode(claims | {"video": {"room": room, "roomJoin": True}}, SECRET)}


def check_node_load(network: HostNetwork, host: int, http_port: int) -> None:
    """Raise WorkMissing if the node reduces video for lack of CPU time, which would be taken for an effect of the link."""
    with closing(HTTPConnection("127.0.0.1")) as connection:
        connection.sock = network.connect(host, http_port)
        connection.request("GET", "/metrics")
        metrics = connection.getresponse().read().decode()
    (threads,) = re.findall(r"^palaver_media_overloaded_threads\S* (\S+)", metrics, re.MULTILINE)
    if float(threads):
        raise WorkMissing("the node was overloaded: use an idle machine, or a lower --parallel")


class Testbed:
    """Hosts with their programs, which end with the stack. Call `start` first."""

    def __init__(self, stack: AsyncExitStack) -> None:
        self._stack = stack
        self._cameras = build_clients("cameras")
        self._folder = Path(stack.enter_context(TemporaryDirectory(prefix="palaver-")))
        self.network = stack.enter_context(closing(HostNetwork()))
        self._address = self.network.address(SERVERS)
        self._room_numbers = count()
        self.hosts: list[ViewerHost] = []

    async def start(self, viewers: int, livekit: Path | None) -> None:
        """Start a node, LiveKit's server if its program is given, and the browsers of the speakers and of the viewers."""
        self.network.add(SERVERS)
        self.network.add(PUBLISHERS)
        links = {host: self.network.add_shaped(host) for host in range(FIRST_VIEWER, FIRST_VIEWER + viewers)}
        media = ("media.embedded=true", "media.engine=native", f"media.addresses={self._address}")
        flags = ("--port", str(NODE_PORT), *(f"--set={setting}" for setting in media))
        before = (*PRIORITY, *self.network.command(SERVERS))
        node = self._stack.enter_context(serving_process(self._folder, NODE_SETTINGS, *flags, before=before))
        self._http_port = int(node.http.rpartition(":")[2])
        if livekit is not None:
            self._start_livekit(livekit)
        write_voice(self._folder / "voice.wav")
        self._speakers, *pages = await asyncio.gather(*map(self._open_page, (PUBLISHERS, *links)))
        self.hosts = [ViewerHost(host, link, page) for (host, link), page in zip(links.items(), pages, strict=True)]

    def check_node_load(self) -> None:
        check_node_load(self.network, SERVERS, self._http_port)

    def _start_livekit(self, program: Path) -> None:
        # Without a STUN server of its own, LiveKit names public ones to its clients.
        media = {"node_ip": self._address, "udp_port": LIVEKIT_PORT + 2, "stun_servers": [f"{self._address}:3478"]}
        settings = {"port": LIVEKIT_PORT, "rtc": media | {"tcp_port": LIVEKIT_PORT + 1}, "keys": {KEY_ID: SECRET}}
        command = [*PRIORITY, *self.network.command(SERVERS), str(program), "--config-body", json.dumps(settings)]
        server = self._stack.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL))
        self._stack.callback(server.kill)

        def is_listening() -> bool:
            with suppress(ConnectionError), self.network.connect(SERVERS, LIVEKIT_PORT):
                return True
            return False

        poll_until(is_listening, "LiveKit's server listens")

    async def _open_page(self, host: int) -> Page:
        return await self._stack.enter_async_context(open_page(self.network, host, self._folder))

    @asynccontextmanager
    async def call(
        self, host: ViewerHost, client: ClientName, videos: Sequence[Video], *, is_at_livekit: bool
    ) -> AsyncIterator[Sampler]:
        """Run a call in a new room during the block. A viewer in Chromium also hears a speaker who uses the same client."""
        room = f"call-{next(self._room_numbers)}"
        url = f"ws://{self._address}:{LIVEKIT_PORT if is_at_livekit else NODE_PORT}"

        access = partial(grant_access, client, url, room)
        async with AsyncExitStack() as stack:
            cameras = await stack.enter_async_context(
                run_on_host(self.network, PUBLISHERS, self._cameras, url, KEY_ID, SECRET, room)
            )
            await _ask(cameras, msgspec.json.encode([describe_video(video) for video in videos]), "the cameras")
            if client == "python":
                command = (sys.executable, "-m", "benches.networks.impaired_viewer", *access("viewer").values())
                process = await stack.enter_async_context(run_on_host(self.network, host.number, *command))
            else:
                await stack.enter_async_context(join_in_page(self._speakers, "speak", client, access("speaker")))
                viewer = await stack.enter_async_context(join_in_page(host.page, "watch", client, access("viewer")))

            async def sample() -> Sample:
                if client == "python":
                    return msgspec.json.decode(await _ask(process, b"", "the Python client"), type=Sample)
                return msgspec.json.decode(await viewer.evaluate("(viewer) => viewer.sample()"), type=Sample)

            yield sample


@asynccontextmanager
async def run_on_host(
    network: HostNetwork, host: int, *command: str | Path
) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run a program that ends with its stdin on a host during the block."""
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    process = await asyncio.create_subprocess_exec(
        *network.command(host),
        *command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=environment | {"GOMAXPROCS": "1"},  # Go's idle threads would spin
        limit=1 << 24,
    )
    assert process.stdin is not None
    try:
        yield process
    finally:
        process.stdin.close()
        try:
            await asyncio.wait_for(process.wait(), 5)
        except TimeoutError:
            process.kill()


async def _ask(process: asyncio.subprocess.Process, line: bytes, name: str) -> bytes:
    """Send a line to a program, and return its next line. Raise WorkMissing if the program has ended."""
    assert process.stdin is not None and process.stdout is not None
    process.stdin.write(line + b"\n")
    if not (reply := await asyncio.wait_for(process.stdout.readline(), TIMEOUT_SECONDS)):
        raise WorkMissing(f"{name} ended with {await process.wait()}")
    return reply


@asynccontextmanager
async def join_in_page(page: Page, function: str, *arguments: object) -> AsyncIterator[JSHandle]:
    """Keep a participant in a room during the block. `function` is an export of impaired_page.js."""
    script = "async ([name, ...rest]) => (await import('/impaired_page.js'))[name](...rest)"
    participant = await asyncio.wait_for(page.evaluate_handle(script, [function, *arguments]), TIMEOUT_SECONDS)
    try:
        yield participant
    finally:
        await asyncio.wait_for(participant.evaluate("(participant) => participant.leave()"), TIMEOUT_SECONDS)
