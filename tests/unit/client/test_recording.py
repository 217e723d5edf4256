"""Recordings whose audio and video start at different times."""

from fractions import Fraction
from pathlib import Path

import av
import pytest
from av import AudioFrame, VideoFrame

from palaver.client import recording
from palaver.client.recording import Recording

RATE = 48_000


def sound(number: int) -> AudioFrame:
    """Return the frame of 20 ms with this number."""
    frame = AudioFrame("s16", "stereo", RATE // 50)
    frame.planes[0].update(bytes(frame.planes[0].buffer_size))
    frame.sample_rate, frame.pts, frame.time_base = RATE, number * RATE // 50, Fraction(1, RATE)
    return frame


def picture(seconds: float) -> VideoFrame:
    frame = VideoFrame(321, 241, "yuv420p")
    frame.pts, frame.time_base = round(seconds * 1000), Fraction(1, 1000)
    return frame


def content(path: Path) -> tuple[int, tuple[int, int], float]:
    """Return the number and size of the video frames, and the length of the audio in seconds."""
    with av.open(str(path)) as file:
        video = file.streams.video[0]
        pictures = samples = 0
        for frame in file.decode():
            if isinstance(frame, VideoFrame):
                pictures += 1
            else:
                samples += frame.samples
        return pictures, (video.cctx.width, video.cctx.height), samples / RATE


@pytest.mark.parametrize("suffix", [".mp4", ".mkv", ".webm"])
async def test_client_recording_keeps_audio_from_before_the_first_video_frame(suffix: str, tmp_path: Path) -> None:
    file = Recording(tmp_path / f"call{suffix}", ["audio", "video"])
    for number in range(50):
        await file.write(sound(number))
    for number in range(5):
        await file.write(picture(1 + number / 25))
        await file.write(sound(50 + number))
    await file.close()
    pictures, size, seconds = content(file.path)
    assert (pictures, size, file.path.stat().st_mode & 0o077) == (5, (320, 240), 0)
    assert seconds == pytest.approx(1.1, abs=0.1)


@pytest.mark.parametrize("wait_seconds", [0.2, 60.0])
async def test_client_recording_contains_the_audio_even_if_no_video_arrives(
    wait_seconds: float, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recording, "EARLY_AUDIO_SECONDS", wait_seconds)
    file = Recording(tmp_path / "call.webm", ["audio", "video"])
    for number in range(50):
        await file.write(sound(number))
    await file.close()
    pictures, _, seconds = content(file.path)
    assert pictures == 0
    assert seconds == pytest.approx(1.0, abs=0.1)
