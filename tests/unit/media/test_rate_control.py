"""Adaptation of the Python client's video to a bandwidth estimate, in virtual time."""

from types import SimpleNamespace

import pytest
from aiortc import RTCRtpCodecParameters, rtcdtlstransport, rtcpeerconnection
from aiortc.rtp import RTCP_PSFB_APP, RtcpPsfbPacket, pack_remb_fci

from palaver.rtc.patterns import TestPicture
from palaver.rtc.rate_control import AdaptiveSender, SendBudget, share_estimate


def sender_of(kind: str, kbit: int = 0) -> AdaptiveSender:
    """Return a sender that uses this bitrate at the time 0."""
    sender = rtcpeerconnection.RTCRtpSender(kind, SimpleNamespace(state="new", _max_rtp_length=1200))
    sender.budget.record_frame(125 * kbit, 0)
    return sender


@pytest.mark.parametrize("codec", ["video/VP8", "video/H264"])
async def test_encoder_follows_a_remb_down_and_up(codec: str) -> None:
    router, sender, picture = rtcdtlstransport.RtpRouter(), sender_of("video"), TestPicture()
    router.register_sender(sender, 1)
    for bitrate in 150_000, 1_200_000:
        router.route_rtcp(RtcpPsfbPacket(RTCP_PSFB_APP, 2, 0, pack_remb_fci(bitrate, [1])))
        await sender._next_encoded_frame(RTCRtpCodecParameters(codec, 90_000), picture)
        assert sender._RTCRtpSender__encoder.codec.bit_rate == bitrate


@pytest.mark.parametrize(
    ("used", "allowed"), [([1000], [800]), ([1000, 1000], [400, 400]), ([1000, 50], [750, 400])], ids=str
)
async def test_videos_share_what_audio_leaves_of_an_estimate(used: list[int], allowed: list[int]) -> None:
    videos = [sender_of("video", kbit) for kbit in used]
    share_estimate(900_000, [sender_of("audio", 100), *videos], 0)
    assert [video.budget.allowed / 1000 for video in videos] == allowed


@pytest.mark.parametrize(("frame_bytes", "frames"), [(1250, 200), (5000, 50)])
def test_frames_are_skipped_only_if_the_encoder_exceeds_its_bitrate(frame_bytes: int, frames: int) -> None:
    budget, sent = SendBudget(), 0
    budget.allowed = 200_000
    for frame in range(200):
        if not budget.is_exceeded(frame / 20):
            budget.record_frame(frame_bytes, frame / 20)
            sent += 1
    assert sent == pytest.approx(frames, abs=2)


def test_small_increase_waits_because_each_change_costs_a_key_frame() -> None:
    budget, bitrate, chosen = SendBudget(), 500, []
    for now, allowed in (0, 600), (1, 700), (2, 900), (3, 700), (4, 800), (7, 800):
        budget.allowed = allowed
        bitrate = budget.choose_bitrate(bitrate, now)
        chosen.append(bitrate)
    assert chosen == [600, 600, 900, 700, 700, 800]
