"""Recorded media files, read back as a player would."""

import os
from array import array
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from fractions import Fraction
from itertools import chain, pairwise
from math import pi, sin
from pathlib import Path

import av
import pytest
from av import AudioFrame, Packet, VideoFrame

from harness.suite.waiting import poll_until
from palaver.recording import file_repair
from palaver.recording.file_repair import repair_file, repair_folder
from palaver.recording.media_file import SILENCE, MediaFile
from palaver.recording.recording_folder import RecordingFolder
from palaver.recording.stream_recorder import DECODERS, StreamRecorder
from palaver.rtc.encoded import is_key_frame
from palaver.rtc.timeline import ClockOffsetEstimator

LARGE = (128, 96)
ENCODERS = {
    "VP8": ("libvpx", {"deadline": "realtime"}),
    "H264": ("libx264", {"tune": "zerolatency", "sc_threshold": "0"}),
}


def camera(codec: str, start: float, count: int = 10, size: tuple[int, int] = (64, 48)) -> Iterator[Packet]:
    """So many pictures, a tenth of a second apart, as a receiver hands them out: the first is a key frame."""
    name, options = ENCODERS[codec]
    encoder = av.CodecContext.create(name, "w")
    encoder.width, encoder.height = size
    encoder.pix_fmt, encoder.time_base, encoder.options = "yuv420p", Fraction(1, 10), options
    encoder.gop_size = 1000
    packets = []
    for number in range(count):
        frame = VideoFrame(*size, "yuv420p")
        frame.pts, frame.time_base = number, Fraction(1, 10)
        packets += encoder.encode(frame)
    for number, packet in enumerate([*packets, *encoder.encode(None)]):
        data = bytes(packet)
        assert is_key_frame(codec, data) == (number == 0)
        yield sent(data, codec, start + number / 10)


def sent(data: bytes, codec: str, seconds: float) -> Packet:
    packet = Packet(data)
    packet.pts, packet.time_base, packet.opaque = round(seconds * 90_000), Fraction(1, 90_000), codec
    packet.is_keyframe = is_key_frame(codec, data)
    return packet


def voice(start: float, seconds: float) -> Iterator[Packet]:
    return (sent(SILENCE, "opus", start + number / 50) for number in range(round(seconds * 50)))


def telephone(codec: str, start: float, seconds: float) -> Iterator[Packet]:
    """Return a tone as a telephone gateway sends it, 20 ms in each packet."""
    name, rate = DECODERS[codec]
    encoder = av.CodecContext.create(name, "w")
    encoder.sample_rate, encoder.layout, encoder.format = rate, "mono", "s16"
    encoder.time_base = Fraction(1, rate)
    samples = rate // 50
    for number in range(round(seconds * 50)):
        frame = AudioFrame("s16", "mono", samples)
        tone = (8000 * sin(2 * pi * 440 * (number * samples + each) / rate) for each in range(samples))
        frame.planes[0].update(array("h", map(int, tone)).tobytes())
        frame.sample_rate = rate
        for packet in encoder.encode(frame):
            yield sent(bytes(packet), codec, start + number / 50)


def shown(path: Path) -> list[tuple[float, int]]:
    with av.open(str(path)) as file:
        return [(round(frame.time, 2), frame.width) for frame in file.decode(video=0)]


def peak(frame: AudioFrame) -> int:
    samples = frame.to_ndarray()
    return int(abs(samples).max() * (1 if samples.dtype == "int16" else 32768))


def loud_times(path: Path) -> list[float]:
    with av.open(str(path)) as file:
        return [frame.time for frame in file.decode(audio=0) if peak(frame) > 2000]


def heard(path: Path) -> list[float]:
    with av.open(str(path)) as file:
        return [packet.pts * packet.time_base for packet in file.demux(audio=0) if packet.size]


class Folder:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.files: list[MediaFile] = []

    def open(self, start: float, codec: str, size: tuple[int, int]) -> MediaFile:
        self.files.append(MediaFile(self.path / f"{len(self.files)}", start, codec, size))
        return self.files[-1]

    def record(self, *tracks: Iterable[Packet], awaits_pictures: bool = False) -> None:
        """All packets of the tracks, one track after the other, as one recorder."""
        recorder = StreamRecorder(self.open)
        recorder.expects_video = awaits_pictures
        for packet in chain(*tracks):
            recorder.write(packet, is_video=packet.opaque in ENCODERS)
        recorder.close()


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    return Folder(tmp_path)


@pytest.mark.parametrize(("codec", "suffix"), [("VP8", ".webm"), ("H264", ".mkv")])
def test_recording_stays_in_the_same_file_when_the_video_resolution_drops(
    folder: Folder, codec: str, suffix: str
) -> None:
    folder.record(camera(codec, 7, 40, LARGE), camera(codec, 11), camera(codec, 12, size=LARGE))
    (file,) = folder.files
    assert (file.path.suffix, file.start, file.size) == (suffix, 7, LARGE)
    times = [number / 10 for number in range(60)]
    assert shown(file.path) == list(zip(times, [128] * 40 + [64] * 10 + [128] * 10, strict=True))


def test_recording_keeps_audio_and_video_in_one_file_if_the_video_stalls_at_the_start(folder: Folder) -> None:
    folder.record(camera("VP8", 0, 5), voice(0, 4), camera("VP8", 4))
    (file,) = folder.files
    assert len(shown(file.path)) == 15
    assert heard(file.path)[-1] == pytest.approx(4.9, abs=0.05)


def test_recording_file_uses_the_resolution_of_the_settled_simulcast_layer(folder: Folder) -> None:
    folder.record(voice(1, 1), camera("VP8", 2, 15), camera("VP8", 3.5, 40, LARGE), awaits_pictures=True)
    (file,) = folder.files
    assert (file.start, file.size) == (1, LARGE)
    assert {width for _, width in shown(file.path)} == {128}
    assert shown(file.path)[0][0] == 2.5


def test_lasting_rise_in_video_resolution_starts_a_new_recording_file(folder: Folder) -> None:
    folder.record(camera("VP8", 0, 50), camera("VP8", 5, 40, LARGE))
    assert [(file.start, file.size) for file in folder.files] == [(0, (64, 48)), (5, LARGE)]
    assert [len(shown(file.path)) for file in folder.files] == [50, 40]


def test_recording_stays_in_the_same_file_during_a_brief_rise_in_resolution(folder: Folder) -> None:
    folder.record(camera("VP8", 0, 50), camera("VP8", 5, size=LARGE), camera("VP8", 6))
    (file,) = folder.files
    assert [width for _, width in shown(file.path)] == [64] * 50 + [128] * 10 + [64] * 10


@pytest.mark.parametrize("codec", DECODERS)
def test_telephone_codecs_are_recorded_as_opus(folder: Folder, codec: str) -> None:
    folder.record(telephone(codec, 0, 2), telephone(codec, 4, 1))
    (file,) = folder.files
    with av.open(str(file.path)) as recorded:
        assert recorded.streams.audio[0].codec_context.name == "opus"
    loud = loud_times(file.path)
    silence = [(before, after) for before, after in pairwise(loud) if after - before > 0.1]
    assert silence == [(pytest.approx(2, abs=0.05), pytest.approx(4, abs=0.05))]
    assert loud[-1] == pytest.approx(5, abs=0.05)


def test_recording_repair_finalizes_an_abandoned_file_but_not_one_being_written(folder: Folder) -> None:
    file = folder.open(0, "VP8", (64, 48))
    for packet in camera("VP8", 0, 100):
        file.write(packet, is_video=True)
    assert not repair_file(file.path), "it is being written"
    torn = folder.path / "torn.webm"
    torn.write_bytes(file.path.read_bytes())
    file.close()
    played = shown(torn)
    with av.open(str(torn)) as before:
        assert before.duration is None
    assert repair_file(torn)
    assert not repair_file(torn), "it is finished"
    assert shown(torn) == played
    with av.open(str(torn)) as after:
        assert after.duration == pytest.approx(played[-1][0] * 1_000_000, abs=200_000)
        after.seek(5_000_000)
        assert next(after.decode(video=0)).time <= 5
    assert [each.name for each in folder.path.iterdir()] == ["0.webm", "torn.webm"]


@pytest.fixture
def crashed_file(tmp_path: Path) -> Path:
    """Return the file of a recorder that has crashed before its first periodic save of the index."""
    with closing(RecordingFolder(tmp_path, "r", 0)) as recording:
        file = recording.open_file("alice", "", ["camera", "microphone"], 0, "VP8", (64, 48))
        for packet in camera("VP8", 0, 100):
            file.write(packet, is_video=True)
        torn = file.path.read_bytes()
        file.close()
    file.path.write_bytes(torn)
    return file.path


def test_file_that_began_right_before_a_crash_is_repaired(crashed_file: Path) -> None:
    assert repair_folder(crashed_file.parent) == [crashed_file]


def test_repair_of_a_folder_waits_for_a_running_repair(crashed_file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A starting node repairs all interrupted recordings, and each of them again before its upload."""
    copy_packets, waited = file_repair._copy_packets, []

    def is_waiting_for_a_lock() -> bool:
        return any({"->", str(os.getpid())} <= {*line.split()} for line in Path("/proc/locks").read_text().splitlines())

    def copy_after_the_start_of_a_second_repair(path: Path, copy: Path) -> None:
        second = thread.submit(repair_folder, path.parent)
        poll_until(lambda: second.done() or is_waiting_for_a_lock())
        waited.append(not second.done())
        copy_packets(path, copy)

    monkeypatch.setattr(file_repair, "_copy_packets", copy_after_the_start_of_a_second_repair)
    with ThreadPoolExecutor(1) as thread:
        repair_folder(crashed_file.parent)
    assert waited == [True]


def test_recorded_video_starts_with_a_key_frame(folder: Folder) -> None:
    folder.record([*camera("VP8", 1)][4:], camera("VP8", 2))
    assert [file.start for file in folder.files] == [2]
    assert len(shown(folder.files[0].path)) == 10


def test_recorder_buffers_audio_until_the_announced_video_arrives(folder: Folder) -> None:
    folder.record(voice(1, 1), camera("VP8", 2), awaits_pictures=True)
    (file,) = folder.files
    assert file.start == 1
    assert shown(file.path)[0] == (1.0, 64)


def test_late_camera_starts_a_new_recording_file_with_audio_and_video(folder: Folder) -> None:
    folder.record(voice(1, 1), camera("VP8", 2), camera("H264", 3))
    assert [(file.path.name, file.start) for file in folder.files] == [("0.webm", 1), ("1.webm", 2), ("2.mkv", 3)]


def test_recorder_fills_gaps_in_audio_with_silence(folder: Folder) -> None:
    folder.record(camera("VP8", 0, 40), voice(4, 1), voice(7, 1))
    times = heard(folder.files[0].path)
    assert max(later - time for time, later in pairwise(times)) <= 0.03
    assert times[-1] == pytest.approx(7.98, abs=0.02)


def test_recorder_keeps_audio_that_arrives_later_than_its_video(folder: Folder) -> None:
    """As after a stall of the recorder, which reads waiting pictures faster than audio; meanwhile the picture has grown."""
    folder.record(camera("VP8", 0, 50), camera("VP8", 5, 40, LARGE), telephone("PCMU", 0, 9))
    assert [file.start for file in folder.files] == pytest.approx([0, 5], abs=0.02)
    assert [len(shown(file.path)) for file in folder.files] == [50, 40]
    for file, seconds in zip(folder.files, (5, 4), strict=True):
        loud = loud_times(file.path)
        assert (loud[0], loud[-1]) == pytest.approx((0, seconds), abs=0.1)
        assert max(later - time for time, later in pairwise(loud)) < 0.05


def test_recorder_holds_video_back_for_audio_only_while_audio_keeps_arriving(folder: Folder) -> None:
    recorder = StreamRecorder(folder.open)
    *pictures, last = camera("VP8", 0, 100)
    for packet in pictures:
        recorder.write(packet, is_video=True)
    recorder.flush_overdue()
    recorder.write(sent(SILENCE, "opus", 9), is_video=False)
    (file,) = folder.files
    recorder.flush_overdue()
    assert file.length_ms == 9000, "later pictures wait for the audio of their time"
    recorder.write(last, is_video=True)
    recorder.flush_overdue()
    assert file.length_ms == 9800, "no audio has come"
    recorder.close()
    assert len(shown(file.path)) == 100


def test_unfinished_recording_file_is_playable(folder: Folder) -> None:
    file = folder.open(0, "VP8", (64, 48))
    for packet in camera("VP8", 0, 100):
        file.write(packet, is_video=True)
    torn = folder.path / "torn.webm"
    torn.write_bytes(file.path.read_bytes())
    file.close()
    assert shown(torn)[-1][0] > 7


def test_writing_a_recording_to_a_full_disk_raises_os_error(tmp_path: Path) -> None:
    (tmp_path / "full.webm").symlink_to("/dev/full")
    file = MediaFile(tmp_path / "full", 0, "VP8", (64, 48))
    pictures = camera("VP8", 0, 100)
    with pytest.raises(OSError, match="No space left"):
        deque(file.write(packet, is_video=True) for packet in pictures)


def test_recorder_clock_offset_converges_to_the_smallest_packet_delay() -> None:
    delay = ClockOffsetEstimator()
    places = [delay.offset(number / 10, 5 + number / 10 + late) for number, late in enumerate([0.3, 0.2, 0.05, 0.1])]
    assert places == pytest.approx([5.3, 5.2, 5.05, 5.05])


def test_recorder_clock_offset_follows_a_slow_sender_clock() -> None:
    delay = ClockOffsetEstimator()
    ends = [second + delay.offset(second, second * 1.001) - second * 1.001 for second in range(3600)]
    assert min(ends) > -0.05
