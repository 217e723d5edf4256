import asyncio
from fractions import Fraction

import pytest
from aiortc import MediaStreamTrack, RTCRtpCodecParameters
from aiortc.codecs import get_encoder
from aiortc.mediastreams import MediaStreamError
from av import AudioFrame, CodecContext, Packet, VideoFrame
from hypothesis import given
from hypothesis import strategies as st

from harness.rtc.aiortc_encoding import encode_frame
from harness.simulation.clock import Clock
from palaver.rtc import FanOut, MediaTimeline, SenderTrack
from palaver.rtc.patterns import TestTone
from palaver.rtc.timeline import FrameTimestampConverter


def picture(pts: int | None = 0, width: int = 16, height: int = 16) -> VideoFrame:
    frame = VideoFrame(width, height, "yuv420p")
    frame.pts, frame.time_base = pts, Fraction(1, 90_000)
    return frame


def stamped(stamper: FrameTimestampConverter, frame: VideoFrame | AudioFrame) -> int:
    (out,) = stamper.convert(frame)
    return out.pts


def test_forwarded_frame_timestamps_keep_the_source_spacing_from_the_first_frame() -> None:
    clock = Clock(0.0)
    stamper = FrameTimestampConverter("video", MediaTimeline(clock))
    clock.now = 5
    assert stamped(stamper, picture(1_000_000)) == 5 * 90_000
    clock.now = 5.5
    assert stamped(stamper, picture(1_003_000)) == 5 * 90_000 + 3000


def test_forwarded_frame_timestamps_of_a_stalled_source_jump_to_the_present() -> None:
    clock = Clock(0.0)
    stamper = FrameTimestampConverter("video", MediaTimeline(clock))
    stamped(stamper, picture(0))
    clock.now = 60
    assert stamped(stamper, picture(3000)) == 60 * 90_000


@given(st.lists(st.tuples(st.one_of(st.none(), st.integers(-(2**40), 2**40)), st.floats(0, 100)), max_size=50))
def test_forwarded_frame_timestamps_increase_for_any_source_timestamps(steps: list[tuple[int | None, float]]) -> None:
    clock = Clock(0.0)
    stamper = FrameTimestampConverter("video", MediaTimeline(clock))
    last = -1
    for pts, wait in steps:
        clock.now += wait
        now = stamped(stamper, picture(pts))
        assert now > last
        last = now


def test_forwarded_audio_of_any_format_is_converted_to_48_khz_stereo() -> None:
    """One source may change it, as a telephone does that goes over from PCMU to G.722."""
    stamper = FrameTimestampConverter("audio", MediaTimeline(Clock(0.0)))
    for number, rate in enumerate((8000, 16_000, 8000)):
        frame = AudioFrame("fltp", "mono", rate // 50)
        frame.sample_rate, frame.pts, frame.time_base = rate, number * rate // 50, Fraction(1, rate)
        (out,) = stamper.convert(frame)
        assert (out.format.name, out.layout.name, out.sample_rate) == ("s16", "stereo", 48_000)


@pytest.mark.parametrize("timed", [True, False], ids=["with times", "without"])
async def test_decoded_audio_frames_have_no_unused_buffer_space(timed: bool) -> None:
    """What a decoder left unused would count as sound when it is measured how loud that is."""
    encoder, decoder = CodecContext.create("libopus", "w"), CodecContext.create("libopus", "r")
    encoder.format, encoder.layout, encoder.sample_rate = "s16", "stereo", 48_000
    tone, stamper = TestTone(), FrameTimestampConverter("audio", MediaTimeline(Clock(0.0)))
    packets = [packet for _ in range(5) for packet in encoder.encode(await tone.recv())]
    received = packets if timed else [Packet(bytes(packet)) for packet in packets]
    decoded = [frame for packet in received for frame in decoder.decode(packet)]
    assert decoded
    for frame in decoded:
        sound = bytes(frame.planes[0])[: frame.samples * 4]
        (out,) = stamper.convert(frame)
        assert (out.samples, out.sample_rate, out.time_base) == (frame.samples, 48_000, Fraction(1, 48_000))
        assert bytes(out.planes[0]) == sound


class Script(MediaStreamTrack):
    """Gives these frames, then ends. Never waits, as a bad track might."""

    kind = "video"

    def __init__(self, count: int, width: int = 16, height: int = 16) -> None:
        super().__init__()
        self.left = count
        self.size = width, height

    async def recv(self) -> VideoFrame:
        if not self.left:
            raise MediaStreamError
        self.left -= 1
        return picture(None, *self.size)


async def test_media_fanout_sends_every_frame_to_each_subscriber_track_until_it_is_removed() -> None:
    source = FanOut(Script(3), MediaTimeline())
    a, b = SenderTrack("video"), SenderTrack("video")
    source.forward_to(frozenset([a, b]))
    assert (await a.recv()).pts == (await b.recv()).pts
    source.forward_to(frozenset([b]))
    await source.done.wait()
    assert (source.frames, source.forwarded) == (3, 4)
    await b.recv()
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(a.recv(), 0.01)


@pytest.mark.parametrize("codec", ["H264", "VP8"])
async def test_video_encoder_accepts_any_frame_size_without_mutating_the_shared_frame(codec: str) -> None:
    encoder = get_encoder(RTCRtpCodecParameters(f"video/{codec}", clockRate=90_000, payloadType=96))
    source = FanOut(Script(1, width=33, height=17), MediaTimeline())
    a, b = outlets = SenderTrack("video"), SenderTrack("video")
    source.forward_to(frozenset(outlets))
    mine, other = await a.recv(), await b.recv()
    before = other.pts, other.time_base, other.pict_type
    assert encode_frame(encoder, mine, force_keyframe=True)[0]
    assert (other.pts, other.time_base, other.pict_type) == before


async def test_media_fanout_drops_a_video_frame_that_is_one_pixel_high() -> None:
    source = FanOut(Script(1, height=1), MediaTimeline())
    source.forward_to(frozenset([SenderTrack("video")]))
    await source.done.wait()
    assert (source.frames, source.forwarded) == (1, 0)


async def test_media_fanout_logs_the_error_of_a_failing_source_track(caplog: pytest.LogCaptureFixture) -> None:
    class Unplugged(Script):
        async def recv(self) -> VideoFrame:
            raise OSError("no such device")

    await FanOut(Unplugged(0), MediaTimeline()).done.wait()
    assert "no such device" in caplog.text


async def test_unread_outgoing_video_track_keeps_only_the_latest_frames() -> None:
    outlet = SenderTrack("video")
    frames = [picture(i) for i in range(10)]
    assert all(outlet.push(frame) for frame in frames)
    assert [await outlet.recv(), await outlet.recv()] == frames[-2:]


async def test_removing_an_outgoing_video_track_drops_its_queued_frames() -> None:
    source = FanOut(Script(1), MediaTimeline())
    outlet = SenderTrack("video")
    source.forward_to(frozenset([outlet]))
    await source.done.wait()
    source.forward_to(frozenset())
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(outlet.recv(), 0.01)


async def test_late_subscriber_gets_the_last_video_frame_with_a_current_timestamp() -> None:
    clock = Clock(0.0)
    source = FanOut(Script(2), MediaTimeline(clock), keeps_last=True)
    early, late, later = SenderTrack("video"), SenderTrack("video"), SenderTrack("video")
    source.forward_to(frozenset([early]))
    await source.done.wait()
    source.forward_to(frozenset([early, late]))
    last = (await late.recv()).pts
    assert [(await early.recv()).pts for _ in range(2)][-1] == last
    clock.now = 60
    source.forward_to(frozenset([early, late, later]))
    assert (await later.recv()).pts == 60 * 90_000
    source.reset()
    source.forward_to(frozenset([SenderTrack("video")]))
    assert source.forwarded == 4


async def test_media_fanout_repeats_a_still_video_frame_until_the_source_stops() -> None:
    source, viewer = FanOut(Script(1), MediaTimeline(), keeps_last=True, repeats_last=True), SenderTrack("video")
    source.forward_to(frozenset([viewer]))
    times = [(await viewer.recv()).pts for _ in range(3)]
    assert times == sorted(set(times))
    source.stop()
    await asyncio.sleep(0)
    assert source._repeat_timer is not None
    assert source._repeat_timer.cancelled()


async def test_outgoing_video_track_drops_a_frame_whose_timestamp_does_not_increase() -> None:
    outlet = SenderTrack("video")
    assert outlet.push(picture(5))
    assert not outlet.push(picture(5))
    assert not outlet.push(picture(4))


async def test_stopping_an_outgoing_video_track_wakes_its_reader_with_an_error() -> None:
    outlet = SenderTrack("video")
    reader = asyncio.ensure_future(outlet.recv())
    await asyncio.sleep(0)
    outlet.stop()
    with pytest.raises(MediaStreamError):
        await reader
