"""Picture of a mix, into which the video and the name of each tile are drawn."""

from collections.abc import Callable, Mapping
from typing import Final

from av import VideoFrame
from av.video.reformatter import VideoReformatter

from palaver.recording.mixing.layout import Box
from palaver.recording.recording_folder import LiveStream

DARK: Final = 16, 48
"""Luma of the background, and of a tile without video."""
LIGHT: Final = 235, 200
NO_COLOR: Final = 128
"""Chroma of black, white and grey."""

RenderLabel = Callable[[LiveStream, int, int], VideoFrame | None]
"""Function that returns the label of a stream, if any, for a tile of a width and height."""


class _Tile:
    def __init__(self, box: Box) -> None:
        self.box = box
        self.label: VideoFrame | None = None
        self.area: Box | None = None
        """Part of `box` that the video or the placeholder covers. None until the tile is drawn."""
        self.frame: VideoFrame | None = None
        self.scaler = VideoReformatter()


class Canvas:
    """Picture in YUV 4:2:0 that is kept between frames, so that only the tiles with a new video frame are drawn."""

    def __init__(self, width: int, height: int, render_label: RenderLabel | None, *, is_light: bool = False) -> None:
        self._background, self._placeholder = LIGHT if is_light else DARK
        self._render_label = render_label
        self._box = Box(0, 0, width, height)
        self._strides = [plane.line_size for plane in VideoFrame(width, height, "yuv420p").planes]
        self._planes = [bytearray(stride * (height >> bool(index))) for index, stride in enumerate(self._strides)]
        self._tiles: dict[LiveStream, _Tile] = {}
        self._fill(self._box, self._background)

    def set_layout(self, boxes: Mapping[LiveStream, Box]) -> None:
        if boxes != {stream: tile.box for stream, tile in self._tiles.items()}:
            self._tiles = {stream: _Tile(box) for stream, box in boxes.items()}
            self._fill(self._box, self._background)

    def draw(self, stream: LiveStream, frame: VideoFrame | None) -> None:
        """Show a frame in the tile of a stream, or a placeholder if `frame` is None."""
        tile = self._tiles[stream]
        if tile.area is not None and frame is tile.frame:
            return
        area = tile.box.fit(16, 9) if frame is None else tile.box.fit(frame.width, frame.height)
        if area != tile.area:
            self._fill(tile.box, self._background)
            tile.label = self._render_label(stream, area.width, area.height) if self._render_label else None
        tile.area, tile.frame = area, frame
        if frame is None:
            self._fill(area, self._placeholder)
        else:
            self._copy(tile.scaler.reformat(frame, area.width, area.height, "yuv420p", threads=1), area)
        if label := tile.label:
            self._copy(label, Box(area.x, area.y + area.height - label.height, label.width, label.height))

    def count_videos(self) -> int:
        return sum(tile.frame is not None for tile in self._tiles.values())

    def to_frame(self) -> VideoFrame:
        frame = VideoFrame(self._box.width, self._box.height, "yuv420p")
        for plane, pixels in zip(frame.planes, self._planes, strict=True):
            plane.update(pixels)
        return frame

    def _copy(self, frame: VideoFrame, box: Box) -> None:
        for index, plane in enumerate(frame.planes):
            source, target = memoryview(plane), self._planes[index]
            starts, width = self._rows(index, box)
            for start, offset in zip(starts, range(0, len(source), plane.line_size), strict=False):
                target[start : start + width] = source[offset : offset + width]

    def _fill(self, box: Box, luma: int) -> None:
        for index, value in enumerate((luma, NO_COLOR, NO_COLOR)):
            starts, width = self._rows(index, box)
            row = bytes([value]) * width
            for start in starts:
                self._planes[index][start : start + width] = row

    def _rows(self, plane: int, box: Box) -> tuple[range, int]:
        """Return the offsets at which the rows of a box begin in a plane, and the length of a row."""
        x, y, width, height = (value >> bool(plane) for value in box)
        stride = self._strides[plane]
        return range(y * stride + x, (y + height) * stride + x, stride), width
