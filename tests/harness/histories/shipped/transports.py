"""Models of the sockets below the Python client: picows' WebSocket, and aiortc's ICE, DTLS and RTP.

aiortc's RTCPeerConnection itself runs unchanged. `media_network.py` decides which connections meet.
"""

import asyncio
import os
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from types import SimpleNamespace
from typing import Any, Final

import aiortc
from aioice import Candidate, ConnectionClosed
from aiortc import rtcicetransport
from aiortc.mediastreams import MediaStreamError
from aiortc.rtcdtlstransport import State
from av import AudioFrame, VideoFrame
from picows import WSMsgType

from harness.histories.shipped.lockstep import hash_by_order, ids, inputs, output, person
from palaver.client import websocket

CONSENT_SECONDS: Final = 30.0
"""Time without an answer to its checks after which aioice closes a connection."""
GATHER_SECONDS: Final = 0.02

refusing: set[str] = set()
"""People whose next remote description is refused."""
_models: dict[int, Model] = {}


def frame_of(kind: str, picture: int) -> AudioFrame | VideoFrame:
    """Return a frame whose size encodes a number."""
    if kind == "video":
        return VideoFrame(2 * picture + 2, 2, "yuv420p")
    frame = AudioFrame("s16", "stereo", picture + 1)
    frame.sample_rate = 48_000
    return frame


def picture_of(frame: Any) -> int:
    return frame.width // 2 - 1 if isinstance(frame, VideoFrame) else frame.samples - 1


class Model:
    """Object whose methods the simulation calls, in the context of the person who has created the object."""

    def __init__(self) -> None:
        self.id, self.context = next(ids), copy_context()
        _models[self.id] = self


class Socket(Model):
    """Transport of picows."""

    def __init__(self, listener: Any) -> None:
        super().__init__()
        self.handshake: asyncio.Future[None] = asyncio.Future()
        self.underlying_transport = self
        self._listener = listener

    def get_extra_info(self, name: str) -> None:
        raise OSError("there is no socket")

    def send(self, kind: WSMsgType, payload: bytes) -> None:
        if kind == WSMsgType.CLOSE:
            output("close", self.id, int.from_bytes(payload[:2]))
        else:
            output("send", self.id, payload.decode())

    def disconnect(self, is_graceful: bool = True) -> None:
        if _models.pop(self.id, None):
            output("close", self.id, 1006)
            asyncio.get_running_loop().call_soon(self._listener.on_ws_disconnected, self)

    def opened(self) -> None:
        self._listener.on_ws_connected(self)
        if not self.handshake.done():
            self.handshake.set_result(None)

    def message(self, text: str) -> None:
        self._pass_frame(WSMsgType.TEXT, text.encode())

    def closed(self, code: int, reason: str) -> None:
        if not self.handshake.done():
            return self.handshake.set_exception(ConnectionRefusedError())
        if code != 1006:
            self._pass_frame(WSMsgType.CLOSE, code.to_bytes(2) + reason.encode())
        self.disconnect()

    def _pass_frame(self, kind: WSMsgType, payload: bytes) -> None:
        frame = SimpleNamespace(msg_type=kind, fin=True, rsv1=0, rsv2=0, rsv3=0, get_payload_as_bytes=lambda: payload)
        self._listener.on_ws_frame(self, frame)


async def _connect_socket(create_listener: Callable[[], Any], url: str, **options: Any) -> tuple[Socket, Any]:
    socket = Socket(listener := create_listener())
    output("connect", socket.id, person.get(), url)
    try:
        await socket.handshake
    except BaseException:
        _models.pop(socket.id, None)
        output("close", socket.id, 1006)
        raise
    return socket, listener


class IceConnection(Model):
    """Connection of aioice, which cannot restart ICE, and waits for its peer without a limit."""

    recv = send = None

    def __init__(self, ice_controlling: bool, **options: Any) -> None:
        super().__init__()
        self.ice_controlling = ice_controlling
        self.local_username, self.local_password = os.urandom(4).hex(), os.urandom(12).hex()
        self.local_candidates: list[Candidate] = []
        self.remote_candidates: list[Candidate] = []
        self.remote_username = self.fingerprint = self.remote_fingerprint = ""
        self.dtls: Any = None
        self.tracks: dict[int, Any] = {}
        """Remote tracks by SSRC."""
        self._nominated: dict[int, Any] = {}
        self._linked, self._closed = asyncio.Event(), asyncio.Event()
        self._heard_until = 0.0
        self._expiry: asyncio.TimerHandle | None = None

    async def gather_candidates(self) -> None:
        await asyncio.sleep(GATHER_SECONDS)
        port = 30_000 + self.id % 30_000
        self.local_candidates = [Candidate("1", 1, "udp", 2130706431, "127.0.0.1", port, "host")]
        output("bind", person.get(), port)

    async def add_remote_candidate(self, candidate: Candidate | None) -> None:
        if candidate is not None:
            self.remote_candidates.append(candidate)
            self._report()

    async def connect(self) -> None:
        self._report()
        await self._linked.wait()
        if self._closed.is_set():
            raise ConnectionError
        self._nominated[1] = SimpleNamespace(local_candidate=self.local_candidates[0], protocol=self, remote_addr=None)

    async def close(self) -> None:
        self._end()

    async def get_event(self) -> ConnectionClosed:
        await self._closed.wait()
        return ConnectionClosed()

    def get_statistics(self) -> list[IceConnection]:
        return [self] if self._nominated else []

    # --- the nominated pair ---

    selected = True
    requests_received = responses_received = 0

    @property
    def packets_received(self) -> int:
        return round(50 * min(self._heard_until, asyncio.get_running_loop().time()))

    def _build_request(self, pair: Any, nominate: bool) -> None:
        pass

    async def request(self, *arguments: Any, **options: Any) -> None:
        await asyncio.sleep(0.02 if self._expiry is None else CONSENT_SECONDS)

    # --- the media network's side ---

    def link(self) -> None:
        if self._expiry is not None:
            self._expiry.cancel()
        self._heard_until, self._expiry = float("inf"), None
        self._linked.set()

    def unlink(self, is_hang_up: bool) -> None:
        loop = asyncio.get_running_loop()
        self._heard_until = loop.time()
        self._expiry = loop.call_later(0.001 if is_hang_up else CONSENT_SECONDS, self._lose_peer, is_hang_up)

    def receive(self, ssrc: int, picture: int) -> None:
        if (track := self.tracks.get(ssrc)) is not None:
            track._queue.put_nowait(frame_of(track.kind, picture))

    def _report(self) -> None:
        if self.remote_username and self.remote_candidates and not self._closed.is_set():
            own, remote = (
                f"{self.local_username} {self.fingerprint}",
                f"{self.remote_username} {self.remote_fingerprint}",
            )
            ports = [candidate.port for candidate in self.remote_candidates]
            output("endpoint", self.id, person.get(), [own, self.local_candidates[0].port, remote, ports])

    def _lose_peer(self, is_hang_up: bool) -> None:
        if not self._closed.is_set():
            self.dtls._set_state(State.CLOSED)
            if not is_hang_up:
                self._end()

    def _end(self) -> None:
        if _models.pop(self.id, None):
            output("endpoint", self.id, person.get(), None)
        self._closed.set()
        self._linked.set()


class _Certificate:
    def __init__(self) -> None:
        self._fingerprint = aiortc.RTCDtlsFingerprint("sha-256", os.urandom(32).hex(":").upper())

    def getFingerprints(self) -> list[aiortc.RTCDtlsFingerprint]:  # noqa: N802
        return [self._fingerprint]


async def _set_remote_description(pc: Any, description: Any, original: Any) -> None:
    if person.get() in refusing:
        refusing.remove(person.get())
        raise ValueError("the description is unusable")
    await original(pc, description)
    fingerprint = description.sdp.partition("a=fingerprint:")[2].split()[1]
    for receiver in pc.getReceivers():
        ice, dtls = receiver.transport.transport._connection, receiver.transport
        ice.dtls, ice.fingerprint = dtls, dtls.getLocalParameters().fingerprints[0].value
        ice.remote_fingerprint = ice.remote_fingerprint or fingerprint


async def _start_dtls(dtls: Any, parameters: Any) -> None:
    dtls._set_state(State.CONNECTED)


async def _send_frames(sender: Any, parameters: Any) -> None:
    async def forward() -> None:
        with suppress(MediaStreamError):
            while sender.track is not None:
                picture = picture_of(await sender.track.recv())
                if sender._enabled:
                    output("frame", sender.transport.transport._connection.id, person.get(), sender._ssrc, picture)

    if not hasattr(sender, "forwarding"):
        sender.forwarding = asyncio.create_task(forward())


async def _stop_sender(sender: Any) -> None:
    if hasattr(sender, "forwarding"):
        sender.forwarding.cancel()


async def _receive_frames(receiver: Any, parameters: Any) -> None:
    for encoding in parameters.encodings:
        receiver.transport.transport._connection.tracks[encoding.ssrc] = receiver.track


async def _get_no_stats(pc: Any) -> dict[str, Any]:
    return {}


def _dispatch(name: str, id: int, *arguments: Any) -> None:
    if (model := _models.get(id)) is not None:
        model.context.run(getattr(model, name), *arguments)


def install() -> None:
    """Put the models in the place of the real sockets."""
    websocket.ws_connect = _connect_socket
    rtcicetransport.Connection = IceConnection
    aiortc.RTCCertificate.generateCertificate = _Certificate
    aiortc.RTCDtlsTransport.start = _start_dtls
    aiortc.RTCRtpSender.send, aiortc.RTCRtpSender.stop = _send_frames, _stop_sender
    aiortc.RTCRtpReceiver.receive = _receive_frames
    peer_connection, original = aiortc.RTCPeerConnection, aiortc.RTCPeerConnection.setRemoteDescription
    peer_connection.setRemoteDescription = lambda pc, description: _set_remote_description(pc, description, original)
    peer_connection.getStats = _get_no_stats
    for cls in (websocket.SessionSocket, aiortc.MediaStreamTrack):
        hash_by_order(cls)
    for name in ("opened", "message", "closed", "link", "unlink", "receive"):
        inputs[name] = partial(_dispatch, name)
