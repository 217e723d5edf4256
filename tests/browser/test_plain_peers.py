"""Peers that follow docs/writing-a-client.md with other WebRTC libraries call Palaver's clients, and are called by them."""

import asyncio
import json
import os
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import websockets
from aiortc import RTCConfiguration, RTCPeerConnection, RTCSessionDescription

from harness import plain_peers
from harness.browsers.browser import chromium_path
from harness.browsers.meeting_page import ROOM, Meeting
from harness.clients.raw_client import connected_client
from harness.livekit.go_sdk import needs_go, write_picture, write_tone
from harness.networks.host_network import needs_hosts
from harness.programs.go import go_program
from harness.programs.gstreamer import SYSTEM_PYTHON, require_gstreamer
from harness.programs.manual import ROOT
from harness.rtc.media import Sink
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import connect
from palaver.client.peer_call import PeerCall
from palaver.rtc.patterns import TestPicture, TestTone

pytestmark = [
    needs_hosts(),
    pytest.mark.skipif(chromium_path() is None, reason="needs Chromium: apt-get install chromium"),
]

PEERS = Path(plain_peers.__file__).parent
PION = pytest.param("Pion", marks=[pytest.mark.soak, needs_go, pytest.mark.timeout(900)])  # compiles at its first run
Check = Callable[[], Awaitable[None]]
"""Function that waits until one of Palaver's clients plays the picture and the tone of the participant "plain"."""


class PlainPeer:
    """Program of `harness.plain_peers`."""

    def __init__(self, library: str, folder: Path) -> None:
        self._files: list[Path] = []
        self._environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        if library == "GStreamer":
            require_gstreamer()
            (folder / "websockets").symlink_to(Path(websockets.__file__).parent)
            self._environment["PYTHONPATH"] = str(folder)
            self._command = [SYSTEM_PYTHON, "-B", PEERS / "gstreamer_peer.py"]
        elif library == "aiortc":
            self._command = [sys.executable, PEERS / "aiortc_peer.py"]
        else:
            self._command, self._files = [go_program(PEERS / "pion")], [folder / "tone.ogg", folder / "picture.ivf"]
            write_tone(self._files[0])
            write_picture(self._files[1], 320, 240)

    @asynccontextmanager
    async def running(self, meeting: Meeting, role: str) -> AsyncIterator[None]:
        """Run the program. The block begins when the peer has joined."""
        node = await meeting.node()
        arguments = [node.url, ROOM, node.token("plain", room=ROOM), role, *self._files]
        self._process = await asyncio.create_subprocess_exec(
            *self._command, *arguments, env=self._environment, stdout=asyncio.subprocess.PIPE
        )
        try:
            await self.prints("joined")
            yield
        finally:
            if self._process.returncode is None:
                self._process.kill()
            await self._process.wait()

    async def prints(self, *words: str) -> None:
        """Assert that the next lines of the program are these, in any order."""
        assert self._process.stdout is not None
        async with asyncio.timeout(TIMEOUT_SECONDS):
            assert {(await self._process.stdout.readline()).decode().strip() for _ in words} == {*words}


async def open_page(meeting: Meeting) -> Check:
    """Join with the meeting page, which calls everybody."""
    anna = await meeting.join("anna", "p2p")
    await anna.wait_for_tile("anna", camera="on")

    async def check() -> None:
        await anna.wait_for_video("plain")
        await anna.wait_for_audio("plain")
        assert anna.problems == []

    return check


async def start_python_client(meeting: Meeting) -> Check:
    """Join with the Python client, which calls whoever is there, and answers calls."""
    node = await meeting.node()
    client = await meeting.enter_context(connect(node.url, node.token("bot", room=ROOM)))
    await client.join(ROOM, call="p2p")
    calls: list[PeerCall] = []

    def answer(call: PeerCall) -> list[TestPicture | TestTone]:
        calls.append(call)
        return [TestPicture(), TestTone()]

    client.answer_calls(answer)
    calls += [await client.call_peer(peer, [TestPicture(), TestTone()]) for peer in client.room.peers]

    async def check() -> None:
        await wait_until(lambda: calls, "a call")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            await calls[0].connected()
        sinks: dict[str, Any] = {track.kind: Sink(track) for track in calls[0].tracks}
        await sinks["video"].wait_for_frames()
        assert sinks["video"].last.width == 320
        await wait_until(lambda: sinks["audio"].last and sinks["audio"].last.to_ndarray().max() > 1000, "the tone")

    return check


CLIENTS = {"page": open_page, "Python": start_python_client}


@pytest.fixture(params=["GStreamer", *for_soak("aiortc"), PION])
def peer(request: pytest.FixtureRequest, tmp_path: Path) -> PlainPeer:
    return PlainPeer(request.param, tmp_path)


@pytest.mark.parametrize("client", ["page", *for_soak("Python")])
async def test_plain_peer_calls_our_client(peer: PlainPeer, isolated_meeting: Meeting, client: str) -> None:
    plays_the_peer = await CLIENTS[client](isolated_meeting)
    async with peer.running(isolated_meeting, "call"):
        await peer.prints("audio", "video")
        await plays_the_peer()


@pytest.mark.soak  # another test here has the opposite direction
@pytest.mark.parametrize("client", ["page", "Python"])
async def test_our_client_calls_a_plain_peer(peer: PlainPeer, isolated_meeting: Meeting, client: str) -> None:
    async with peer.running(isolated_meeting, "answer"):
        plays_the_peer = await CLIENTS[client](isolated_meeting)
        await peer.prints("audio", "video")
        await plays_the_peer()


@pytest.mark.soak
async def test_page_calls_a_plain_peer_that_joins_later_and_only_answers(
    peer: PlainPeer, isolated_meeting: Meeting
) -> None:
    plays_the_peer = await open_page(isolated_meeting)
    async with peer.running(isolated_meeting, "answer"):
        await peer.prints("audio", "video")
        await plays_the_peer()


async def call_as_the_guide_shows(meeting: Meeting, connection: RTCPeerConnection, transport: str = "") -> str:
    """Send the requests of the guide's first conversation, and return the answer. `transport` replaces the id."""
    guide = (ROOT / "docs/writing-a-client.md").read_text("utf-8")
    join, offer, _ = (json.loads(text) for text in re.findall(r"^→ (.*?)(?=^[←`])", guide, re.DOTALL | re.MULTILINE))
    node = await meeting.node()
    socket = (await meeting.enter_context(connected_client(node.url))).socket
    await connection.setLocalDescription(await connection.createOffer())
    async with asyncio.timeout(TIMEOUT_SECONDS):
        join["params"] |= {"room": ROOM, "token": node.token("plain", room=ROOM)}
        await socket.send_json(join)
        (other,) = (await socket.receive_json())["result"]["peers"]
        offer["params"] |= {"to": other["peer"], "sdp": connection.localDescription.sdp}
        offer["params"]["transport"] = transport or offer["params"]["transport"]
        await socket.send_json(offer)
        while (event := await socket.receive_json()).get("method") != "transportAnswer":
            assert "error" not in event and event.get("method") != "transportRejected", event
    return str(event["params"]["sdp"])


@asynccontextmanager
async def aiortc_connection() -> AsyncIterator[RTCPeerConnection]:
    connection = RTCPeerConnection(RTCConfiguration(iceServers=[]))
    try:
        yield connection
    finally:
        await connection.close()


@pytest.mark.parametrize("transport", ["", *for_soak("call")], ids=["as shown", "with another id"])
@pytest.mark.parametrize("client", CLIENTS)
async def test_first_conversation_of_the_guide_reaches_our_client(
    isolated_meeting: Meeting, client: str, transport: str
) -> None:
    plays_the_peer = await CLIENTS[client](isolated_meeting)
    connection = await isolated_meeting.enter_context(aiortc_connection())
    connection.addTrack(TestTone())
    connection.addTrack(TestPicture())
    answer = await call_as_the_guide_shows(isolated_meeting, connection, transport)
    await connection.setRemoteDescription(RTCSessionDescription(answer, "answer"))
    await plays_the_peer()


@pytest.mark.soak
async def test_page_that_may_not_publish_answers_an_offer_with_only_a_data_channel(isolated_meeting: Meeting) -> None:
    viewer = await isolated_meeting.join("viewer", "p2p", canPublish=False)
    await viewer.wait_until_connected(1)
    connection = await isolated_meeting.enter_context(aiortc_connection())
    connection.createDataChannel("chat")
    assert "\nm=application 0 " in await call_as_the_guide_shows(isolated_meeting, connection)
    assert viewer.problems == []
