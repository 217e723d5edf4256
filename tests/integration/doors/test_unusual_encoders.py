"""WHIP encoders that follow the standards in unusual ways, at the native media engine."""

import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from fractions import Fraction

import av
import pytest
from aiortc import RTCPeerConnection, RTCRtpSender, RTCSessionDescription, VideoStreamTrack

from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK
from harness.rtc.whip import ENCODER, WHIP_ENABLED, ask, endpoint_url, player
from harness.suite.waiting import wait_until
from palaver.rtc import peer_connection

KEY_FRAME_INTERVAL = 10
START_CODE = b"\0\0\1"
SPS, PPS = 7, 8


class H264Camera(VideoStreamTrack):
    """Encoded video, whose key frames have parameter sets only while `sends_parameter_sets` is true."""

    def __init__(self) -> None:
        super().__init__()
        self.sends_parameter_sets = True
        self.bare_key_frames = 0
        self._encoder = av.CodecContext.create("libx264", "w")
        self._encoder.width, self._encoder.height, self._encoder.pix_fmt = 160, 120, "yuv420p"
        self._encoder.time_base = Fraction(1, 90_000)
        self._encoder.options = {"tune": "zerolatency", "profile": "baseline", "g": str(KEY_FRAME_INTERVAL)}

    async def recv(self) -> av.Packet:
        (whole,) = self._encoder.encode(await super().recv())
        if self.sends_parameter_sets or not whole.is_keyframe:
            return whole
        self.bare_key_frames += 1
        units = bytes(whole).split(START_CODE)[1:]
        bare = av.Packet(b"".join(START_CODE + unit for unit in units if unit[0] & 0x1F not in (SPS, PPS)))
        bare.pts, bare.time_base = whole.pts, whole.time_base
        return bare


@asynccontextmanager
async def encoder(
    node: RunningNode, camera: H264Camera, edit_offer: Callable[[str], str] = str
) -> AsyncIterator[RTCPeerConnection]:
    connection = peer_connection(addresses=LOOPBACK)
    try:
        h264 = [codec for codec in RTCRtpSender.getCapabilities("video").codecs if codec.name == "H264"]
        connection.addTransceiver(camera, direction="sendonly").setCodecPreferences(h264)
        await connection.setLocalDescription(await connection.createOffer())
        offer = edit_offer(connection.localDescription.sdp)
        reply = await ask(endpoint_url(node, "/whip/studio"), body=offer, token=node.token("camera"))
        await connection.setRemoteDescription(RTCSessionDescription(reply.text, "answer"))
        yield connection
    finally:
        await connection.close()


async def wait_for_picture(node: RunningNode) -> None:
    async with player(endpoint_url(node, "/whep/studio"), node.token("viewer")) as viewer:
        await viewer.video.wait_for_frames()
        assert (viewer.video.last.width, viewer.video.last.height) == (160, 120)


async def test_late_viewer_decodes_h264_whose_parameter_sets_are_not_repeated() -> None:
    camera = H264Camera()
    async with running_node(doors=WHIP_ENABLED) as node, encoder(node, camera):
        await wait_for_picture(node)
        camera.sends_parameter_sets = False
        await wait_until(lambda: camera.bare_key_frames >= 2, "key frames without parameter sets")
        await wait_for_picture(node)


@pytest.mark.parametrize(
    ("pattern", "replacement"),
    [
        pytest.param(r"a=fingerprint:sha-(256|512) .*\n", "", id="only SHA-384"),
        pytest.param(r"a=fingerprint:sha-(256|384) .*\n", "", id="only SHA-512"),
        pytest.param(r"(a=fingerprint:sha-256) ..:..:..:..(.*\n)", r"\1 00:00:00:00\2\g<0>", id="second of two"),
    ],
)
async def test_encoder_is_seen_if_its_certificate_matches_any_fingerprint(pattern: str, replacement: str) -> None:
    def edit_offer(offer: str) -> str:
        assert re.search(pattern, offer)
        return re.sub(pattern, replacement, offer)

    async with running_node(doors=WHIP_ENABLED) as node, encoder(node, H264Camera(), edit_offer):
        await wait_for_picture(node)


@pytest.mark.parametrize("role", ["active", "passive"])
async def test_certificate_with_another_fingerprint_is_refused_in_both_dtls_roles(
    role: str, caplog: pytest.LogCaptureFixture
) -> None:
    def edit_offer(offer: str) -> str:
        return re.sub(r"(a=fingerprint:\S+) ..:..:..:..", r"\1 00:00:00:00", offer).replace("actpass", role)

    async with running_node(doors=WHIP_ENABLED) as node, encoder(node, H264Camera(), edit_offer) as connection:
        await wait_until(lambda: "matches no fingerprint" in caplog.text, "the node refuses the certificate")
        assert connection.connectionState != "connected"


async def test_offer_whose_fingerprint_has_an_unknown_hash_function_is_refused_with_the_cause() -> None:
    async with running_node(doors=WHIP_ENABLED) as node:
        offer = ENCODER.replace("sha-256", "md5")
        reply = await ask(endpoint_url(node, "/whip/studio"), body=offer, token=node.token("camera"))
        assert reply.status == 400
        assert "fingerprint with SHA-2" in reply.text
