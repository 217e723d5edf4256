"""Writer of JPEG images from the frames of a mix."""

from collections.abc import Callable
from fractions import Fraction
from pathlib import Path
from typing import Any, Final

import av
from av.filter import Graph

from palaver.base.storage.media_files import create_private_file, create_private_folder
from palaver.protocol.mixes import ImageOutput
from palaver.recording.part_images import image_file

MAX_IMAGES: Final = 10_000
"""Maximum number of files of one output in one part. At the default interval, they cover 27 hours."""
FIRST_IMAGE_SECONDS: Final = 3.0
"""Time for which the first image waits for video, in seconds. A mix usually begins with audio, ahead of the key frames."""
QUANTIZER: Final = "3"
"""FFmpeg's JPEG quantizer, from 2 (best) to 31."""


class ImageWriter:
    """Writer for the image output number `position` of the recording in `folder`. `add` must get every frame, in order."""

    def __init__(self, folder: Path, position: int, output: ImageOutput, report_missing: Callable[[str], Any]) -> None:
        self.count = 0
        """Number of captured images, including those that a later one has overwritten."""
        self._folder, self._position, self._output = folder, position, output
        self._report_missing = report_missing
        self._first_videos = 0
        """Number of tiles with video in the first image."""

    def add(self, frame: av.VideoFrame, time: float, videos: int) -> None:
        """Capture a frame if an image is due. `time` is in seconds of the mix; `videos` tiles show video. Raise OSError."""
        overwrites = self._output.suffix == "none"
        if time >= self.count * self._output.interval_s:
            if self.count >= MAX_IMAGES and not overwrites:
                self._report_missing(f"the images end after the first {MAX_IMAGES:,}")
                return
            self.count += 1
        elif self.count > 1 or time > FIRST_IMAGE_SECONDS or videos <= self._first_videos:
            return
        if self.count == 1:
            self._first_videos = videos
        file = image_file(self._folder, self._position, 0 if overwrites else self.count - 1)
        create_private_folder(file.parent)
        create_private_file(file).write_bytes(_encode(frame, self._output.width, self._output.height))


def _encode(frame: av.VideoFrame, width: int, height: int) -> bytes:
    """Return a frame as a JPEG of a size. Another aspect ratio gives black borders."""
    scale = min(width / frame.width, height / frame.height)
    # Without chroma subsampling, the filter also pads to odd sizes.
    fitted = frame.reformat(max(1, round(frame.width * scale)), max(1, round(frame.height * scale)), "rgb24", threads=1)
    graph = Graph()
    graph.link_nodes(
        graph.add_buffer(width=fitted.width, height=fitted.height, format=fitted.format, time_base=Fraction(1)),
        graph.add("pad", f"{width}:{height}:-1:-1"),
        graph.add("format", "yuvj420p"),
        graph.add("buffersink"),
    ).configure()
    graph.vpush(fitted)
    encoder: Any = av.CodecContext.create("mjpeg", "w")
    encoder.width, encoder.height, encoder.pix_fmt, encoder.thread_count = width, height, "yuvj420p", 1
    encoder.time_base, encoder.options = Fraction(1), {"qmin": QUANTIZER, "qmax": QUANTIZER}
    return b"".join(map(bytes, [*encoder.encode(graph.vpull()), *encoder.encode(None)]))
