"""Workarounds for interoperability problems of aiortc."""

import asyncio
import runpy
from array import array
from pathlib import Path
from types import SimpleNamespace

import pytest
from aiortc import RTCRtpCodecParameters, RTCRtpReceiver, rtcdtlstransport, rtcrtpreceiver, rtp
from aiortc.codecs import get_encoder
from aiortc.jitterbuffer import JitterFrame
from aiortc.rtp import RtpPacket

from harness.inputs.ice_urls import RIGHT
from harness.rtc.aiortc_encoding import encode_frame
from harness.rtc.media import LOOPBACK, Sink
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.errors import StartError
from palaver.rtc import IceServer, peer_connection, workarounds
from palaver.rtc.connection import _ice_connection, reaches_peer
from palaver.rtc.patterns import TestPicture, TestTone
from palaver.rtc.workarounds import MAX_KNOWN_SOURCES, MIN_AIORTC_VERSION, require_release


def test_aiortc_below_the_minimum_version_is_refused() -> None:
    """It is the one that pyproject.toml asks for."""
    assert f'"aiortc>={MIN_AIORTC_VERSION},<' in (Path(__file__).parents[3] / "pyproject.toml").read_text()
    for good in (MIN_AIORTC_VERSION, "1.19.1", "2.0.0"):
        require_release(good)
    for old in ("1.18.2", "1.9.0"):
        with pytest.raises(StartError, match=rf"aiortc {old} is installed.*pip install 'aiortc>="):
            require_release(old)


def test_aiortc_without_a_replaced_name_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    # The module checks this name first, so its second run replaces nothing.
    monkeypatch.setattr(RTCRtpReceiver, "__init__", lambda self: None)
    with pytest.raises(StartError, match="lacks _RTCRtpReceiver__remote_bitrate_estimator"):
        runpy.run_path(workarounds.__file__)
    monkeypatch.undo()
    monkeypatch.delattr(rtp, "DYNAMIC_PAYLOAD_TYPES")
    with pytest.raises(StartError, match="lacks DYNAMIC_PAYLOAD_TYPES"):
        workarounds._replace(rtp, "DYNAMIC_PAYLOAD_TYPES", ())


async def test_video_decoding_continues_after_a_padding_only_frame() -> None:
    codec = RTCRtpCodecParameters(mimeType="video/H264", clockRate=90_000, payloadType=102)
    encoder, decoder = get_encoder(codec), rtcrtpreceiver.get_decoder(codec)
    source, decoded = TestPicture(), 0
    for _ in range(5):
        payloads, timestamp = encode_frame(encoder, await source.recv())
        data = b"".join(rtcrtpreceiver.depayload(codec, payload) for payload in payloads)
        decoded += len(decoder.decode(JitterFrame(data, timestamp)))
        assert decoder.decode(JitterFrame(b"", timestamp)) == []
    assert decoded >= 4


def test_rtp_tracks_with_one_payload_type_are_routed_by_mid() -> None:
    router = rtcdtlstransport.RtpRouter()
    receivers = {mid: RTCRtpReceiver("video", SimpleNamespace(state="new")) for mid in "01"}
    for mid, registered in receivers.items():
        router.register_receiver(registered, ssrcs=[], payload_types=[96], mid=mid)

    def receiver(ssrc: int, mid: str | None = None) -> str | None:
        packet = RtpPacket(payload_type=96, ssrc=ssrc)
        packet.extensions.mid = mid
        found = router.route_rtp(packet)
        return next((mid for mid, registered in receivers.items() if registered is found), None)

    assert [receiver(5), receiver(5, "1"), receiver(6, "0")] == [None, "1", "0"]
    assert [receiver(5), receiver(6)] == ["1", "0"], "a sender names the section in its first packets only"
    for ssrc in range(10 * MAX_KNOWN_SOURCES):
        receiver(ssrc, "0")
    assert len(router.learned_ssrc_table) <= MAX_KNOWN_SOURCES


def test_packets_of_a_section_whose_answer_has_not_arrived_do_not_reach_another_camera() -> None:
    router, first = rtcdtlstransport.RtpRouter(), RTCRtpReceiver("video", SimpleNamespace(state="new"))
    router.register_receiver(first, ssrcs=[5], payload_types=[96], mid="0")
    known, early = RtpPacket(payload_type=96, ssrc=5), RtpPacket(payload_type=96, ssrc=6)
    known.extensions.mid = early.extensions.mid = "1"
    assert [router.route_rtp(known), router.route_rtp(early)] == [first, None]


async def test_aiortc_receiver_estimates_the_bandwidth_of_all_its_videos_together(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A node would take the estimate of one small video for congestion of all."""
    estimates: list[tuple[int, list[int]]] = []

    def pack(bitrate: int, ssrcs: list[int]) -> bytes:
        estimates.append((bitrate, ssrcs))
        return rtp.pack_remb_fci(bitrate, ssrcs)

    monkeypatch.setattr(rtcrtpreceiver, "pack_remb_fci", pack)
    sender, receiver = peer_connection(addresses=LOOPBACK), peer_connection(addresses=LOOPBACK)
    try:
        for track in TestPicture(), TestPicture(width=160, height=120), TestTone():
            sender.addTransceiver(track, "sendonly")
        await sender.setLocalDescription(await sender.createOffer())
        await receiver.setRemoteDescription(sender.localDescription)
        sinks = [Sink(each.receiver.track) for each in receiver.getTransceivers()]
        await receiver.setLocalDescription(await receiver.createAnswer())
        await sender.setRemoteDescription(receiver.localDescription)
        await wait_until(lambda: any(len(ssrcs) == 2 for _, ssrcs in estimates), "an estimate for both videos")
        assert all(sink.frames for sink in sinks)
        assert all(len(ssrcs) == 2 for _, ssrcs in estimates), "none is for one video alone"
    finally:
        await sender.close()
        await receiver.close()


@pytest.mark.parametrize("url", RIGHT)
async def test_peer_connection_accepts_every_valid_ice_server_url(url: str) -> None:
    pc = peer_connection([IceServer(url, "user", "password")])
    try:
        pc.addTransceiver("audio")
    finally:
        await pc.close()


@pytest.mark.parametrize("sides", [(1, 1), (0, 1), (1, 0)], ids=["both", "right", "left"])
@pytest.mark.parametrize(("volume", "level"), [(1.0, -3), (0.1, -23), (0.0, -127)])
async def test_audio_level_is_computed_once_per_frame(volume: float, level: int, sides: tuple[int, int]) -> None:
    frame = await TestTone(volume=volume).recv()
    samples = memoryview(bytes(frame.planes[0])).cast("h")
    frame.planes[0].update(array("h", [each * sides[n % 2] for n, each in enumerate(samples)]).tobytes())
    before = rtp.compute_audio_level_dbov.cache_info().misses
    half = 0 if all(sides) or not volume else -3
    assert {rtp.compute_audio_level_dbov(frame) for _ in range(9)} == {level + half}
    assert rtp.compute_audio_level_dbov.cache_info().misses == before + 1


async def test_connectivity_check_ends_when_its_connection_closes(caplog: pytest.LogCaptureFixture) -> None:
    caller, callee = peer_connection((), LOOPBACK), peer_connection((), LOOPBACK)
    caller.addTransceiver("audio")
    for local, remote in (caller, callee), (callee, caller):
        await local.setLocalDescription()
        await remote.setRemoteDescription(local.localDescription)
    await wait_until(lambda: caller.connectionState == callee.connectionState == "connected")
    assert await reaches_peer(caller, TIMEOUT_SECONDS)

    unanswered = []
    _ice_connection(callee)._request_received = lambda *request: unanswered.append(request)
    check = asyncio.create_task(reaches_peer(caller, 2 * TIMEOUT_SECONDS))
    await wait_until(lambda: unanswered)
    await caller.close()
    await callee.close()
    assert not await asyncio.wait_for(check, TIMEOUT_SECONDS)
    assert "Exception in callback" not in caplog.text
