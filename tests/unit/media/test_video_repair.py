"""Repair of the video that the Python client receives and sends, in virtual time."""

import asyncio
from collections.abc import Iterable
from fractions import Fraction
from types import SimpleNamespace

import av
import pytest
from aiortc import RTCRtpCodecParameters, RTCRtpReceiver, rtcpeerconnection, rtcrtpreceiver
from aiortc.jitterbuffer import JitterFrame
from aiortc.rtcrtpparameters import RTCRtpSendParameters
from aiortc.rtp import RTCP_PSFB_PLI, RTCP_RTPFB_NACK, RtcpPacket, RtcpRtpfbPacket, RtpPacket, is_rtcp

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.rtc import SenderTrack
from palaver.rtc.encoded import PassthroughCodec, depayload
from palaver.rtc.video_reorder_buffer import MAX_PACKETS

VP8 = PassthroughCodec("video/VP8", 90_000, payloadType=96)


class Stream:
    """VP8 sender, and the parts of a receiver as aiortc creates and connects them. The sequence numbers soon wrap."""

    def __init__(self) -> None:
        self.now = 0.0
        self.number = 65_530
        self.ssrc = 1
        self.shown: list[int] = []
        """Indices of the frames that have left the receiver."""
        self.requested: list[int] = []
        self.key_frame_requests = 0
        self._frames = 0
        self._nacks = rtcrtpreceiver.NackGenerator()
        self._buffer = rtcrtpreceiver.JitterBuffer(capacity=512, is_video=True)
        self._decoder = rtcrtpreceiver.get_decoder(VP8)
        for part in self._nacks, self._buffer, self._decoder:
            part._clock = lambda: self.now
        self.receive(self.frame(is_key=True))

    def frame(self, size: int = 2, is_key: bool = False) -> list[RtpPacket]:
        """Return the packets of the next frame, a tenth of a second later. Without the first, they look like a key frame."""
        packets = []
        for index in range(size):
            payload = bytes([0x10, not is_key]) if index == 0 else bytes(2)
            packets.append(RtpPacket(96, index == size - 1, self.number, 9000 * self._frames, self.ssrc, payload))
            self.number = (self.number + 1) % 65_536
        self._frames += 1
        self.now += 0.1
        return packets

    def play(self, frames: int, size: int = 2) -> None:
        for _ in range(frames):
            self.receive(self.frame(size))

    def receive(self, packets: Iterable[RtpPacket]) -> None:
        for packet in packets:
            if self._nacks.add(packet):
                self.requested += self._nacks.missing
            packet._data = packet.payload and depayload(VP8, packet.payload)
            needs_key_frame, frames = self._buffer.add(packet)
            self.key_frame_requests += needs_key_frame
            for frame in frames:
                try:
                    self.shown += [encoded.pts // 9000 for encoded in self._decoder.decode(frame)]
                except av.FFmpegError:
                    self.key_frame_requests += 1


def test_late_repair_of_a_large_key_frame_loses_no_frame() -> None:
    stream = Stream()
    lost, *others = stream.frame(600, is_key=True)
    stream.receive(others)
    stream.play(9, size=50)
    assert stream.shown == [0]
    stream.receive([lost])
    assert (stream.shown, stream.key_frame_requests) == (list(range(11)), 0)


def test_missing_packets_are_requested_repeatedly_until_they_arrive_or_a_second_has_passed() -> None:
    stream = Stream()
    lost, repaired, *others = stream.frame(200)
    stream.receive([*others, repaired])
    stream.play(30)
    assert stream.requested.count(repaired.sequence_number) == 1
    assert stream.requested.count(lost.sequence_number) in (5, 6)


def test_late_duplicates_and_padding_do_not_disturb_the_stream() -> None:
    stream = Stream()
    packets = stream.frame(300)
    packets[5].payload = b""
    stream.receive(packets * 2)
    stream.play(1)
    assert (stream.shown, stream.requested, stream.key_frame_requests) == ([0, 1, 2], [], 0)


@pytest.mark.parametrize("arrived", [(), (0, 1), (0, 2), (1, 2)])
def test_frames_after_a_lost_frame_are_dropped_until_a_requested_key_frame(arrived: tuple[int, ...]) -> None:
    stream = Stream()
    packets = stream.frame(3)
    stream.receive(packets[index] for index in arrived)
    stream.play(20)
    assert (stream.shown, stream.key_frame_requests) == ([0], 2)
    stream.receive(stream.frame(is_key=True))
    stream.play(1)
    assert stream.shown == [0, 22, 23]


def test_key_frame_directly_after_a_dropout_is_kept() -> None:
    stream = Stream()
    stream.frame(100)
    stream.receive(stream.frame(is_key=True))
    stream.play(12)
    assert stream.shown == [0, *range(2, 15)]


def test_neither_a_gap_nor_a_frame_holds_more_than_the_maximum_of_packets() -> None:
    stream = Stream()
    stream.frame()
    stream.receive(stream.frame(MAX_PACKETS + 2, is_key=True))
    stream.receive(stream.frame(is_key=True))
    assert stream.shown == [0, 3]


@pytest.mark.parametrize(("ssrc", "jump"), [(2, -5), (1, -500), (1, -20_000), (1, 20_000)])
def test_video_continues_after_the_sender_has_restarted(ssrc: int, jump: int) -> None:
    stream = Stream()
    stream.ssrc, stream.number = ssrc, (stream.number + jump) % 65_536
    stream.play(12)
    stream.receive(stream.frame(is_key=True))
    assert stream.shown == [0, 13]
    assert stream.key_frame_requests


async def test_sender_repeats_the_first_packet_of_a_large_key_frame() -> None:
    sent: list[RtpPacket] = []
    is_complete = asyncio.Event()

    async def send(data: bytes) -> None:
        if not is_rtcp(data):
            sent.append(RtpPacket.parse(data))
            if sent[-1].marker:
                is_complete.set()

    transport = SimpleNamespace(state="connected", _send_rtp=send, _max_rtp_length=1200)
    transport._register_rtp_sender = transport._unregister_rtp_sender = lambda *_: None
    track, key_frame = SenderTrack("video"), av.Packet(bytes(500_000))
    key_frame.pts, key_frame.time_base = 0, Fraction(1, 90_000)
    track.push(key_frame)
    sender = rtcpeerconnection.RTCRtpSender(track, transport)
    await sender.send(RTCRtpSendParameters(codecs=[RTCRtpCodecParameters(**vars(VP8))]))
    await asyncio.wait_for(is_complete.wait(), TIMEOUT_SECONDS)
    await sender._handle_rtcp_packet(RtcpRtpfbPacket(RTCP_RTPFB_NACK, 1, sender._ssrc, [sent[0].sequence_number]))
    await sender.stop()
    assert sent[-1].sequence_number == sent[0].sequence_number


@pytest.mark.parametrize("has_loss", [False, True])
async def test_receiver_requests_a_key_frame_only_after_a_loss_and_withholds_no_frame(has_loss: bool) -> None:
    sent = []

    async def send(data: bytes) -> None:
        sent.extend(RtcpPacket.parse(data))

    receiver = RTCRtpReceiver("video", SimpleNamespace(state="connected", _send_rtp=send))
    receiver._set_rtcp_ssrc(1)
    receiver._RTCRtpReceiver__decoder_active = True  # without a thread, the frames stay in its queue
    frames = [JitterFrame(b"no key frame", timestamp) for timestamp in (0, 3000)]
    await receiver._handle_encoded_frames(RTCRtpCodecParameters("video/AV1", 90_000), 2, frames, has_loss)
    assert [frame for _, frame in receiver._RTCRtpReceiver__decoder_queue.queue] == frames
    assert [packet.media_ssrc for packet in sent if getattr(packet, "fmt", None) == RTCP_PSFB_PLI] == [2] * has_loss
