"""Distribution of one media source to any number of senders.

A `FanOut` reads a track continuously, because aiortc would buffer unread frames without limit, and passes each frame to all
connected `SenderTrack` tracks, from which the senders read. A paused sender track is disconnected, so frames do not pile up. When
it is connected again, it can get the last video frame.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable

from aiortc import MediaStreamTrack
from aiortc.mediastreams import MediaStreamError
from av import VideoFrame
from av.filter import Graph

from palaver.rtc.timeline import VIDEO_BASE, FrameTimestampConverter, Media, MediaTimeline

_CROP_TO_EVEN = "iw-mod(iw\\,2):ih-mod(ih\\,2):0:0"
_BACKLOG = {"video": 2, "audio": 10}
"""Maximum number of frames that wait for a busy encoder (200 ms of audio). The oldest is dropped first."""

REPEAT_SECONDS = 0.5
"""Interval at which the last video frame is repeated, in seconds. A new receiver needs a key frame, which the encoder can
create only from a new input frame."""

_log = logging.getLogger(__name__)


class FrameCopier:
    """Copier of one source's video frames for several encoders. Crops to even dimensions, which aiortc's H.264 encoder needs."""

    def __init__(self) -> None:
        self._graph = Graph()
        self._input_format = (0, 0, "")
        """Width, height and pixel format for which the crop filter was built. A frame that differs needs a new filter."""

    def copies(self, media: Media, count: int) -> list[Media]:
        """Return `count` shallow copies of a video frame, or none if the frame is too small to be encoded.

        Audio frames are returned unchanged, because encoders do not modify them.
        """
        if not isinstance(media, VideoFrame):
            return [media] * count
        input_format = media.width, media.height, media.format.name
        if min(input_format[:2]) < 2:
            return []
        if input_format != self._input_format:
            self._graph, self._input_format = _crop_graph(*input_format), input_format
        copies: list[Media] = []
        for _ in range(count):
            self._graph.push(media)
            copies.append(self._graph.pull())
        return copies


def _crop_graph(width: int, height: int, format: str) -> Graph:
    graph = Graph()
    source = graph.add_buffer(width=width, height=height, format=format, time_base=VIDEO_BASE)
    graph.link_nodes(source, graph.add("crop", _CROP_TO_EVEN), graph.add("buffersink")).configure()
    return graph


class SenderTrack(MediaStreamTrack):
    """Outgoing track that frames are pushed into. Never ends by itself, because that would make its aiortc sender unusable."""

    def __init__(self, kind: str, backlog: int | None = None) -> None:
        super().__init__()
        self.kind = kind
        self._frames: deque[Media] = deque(maxlen=backlog or _BACKLOG[kind])
        self._ready = asyncio.Event()
        self._last_pts = -1

    def push(self, frame: Media) -> bool:
        """Queue a frame for the encoder. Return False if the track has ended or the frame's timestamp does not increase."""
        pts = frame.pts
        if pts is None or pts <= self._last_pts or self.readyState != "live":
            return False
        self._last_pts = pts
        self._frames.append(frame)
        self._ready.set()
        return True

    def clear(self) -> None:
        self._frames.clear()
        self._ready.clear()

    async def recv(self) -> Media:
        while self.readyState == "live":
            if self._frames:
                return self._frames.popleft()
            self._ready.clear()
            await self._ready.wait()
        raise MediaStreamError

    def stop(self) -> None:
        """End the track and wake up a waiting `recv`. aiortc also calls this when the peer connection closes."""
        super().stop()
        self._ready.set()


class FanOut:
    """Reader that distributes the frames of `track` from its creation until `stop`, which the caller must call.

    Needs a running event loop. `done` is set when reading has ended. `on_end` is called if the track has ended or failed. With
    `keeps_last`, new downtracks receive the last video frame, because a shared screen may not change for a long time. With
    `repeats_last`, all downtracks receive it again until there is a new one.
    """

    def __init__(
        self,
        track: MediaStreamTrack,
        timeline: MediaTimeline,
        *,
        keeps_last: bool = False,
        repeats_last: bool = False,
        on_end: Callable[[], None] = lambda: None,
    ) -> None:
        self.kind = track.kind
        self.frames = 0
        """Number of frames read from the source track."""
        self.forwarded = 0
        """Number of frames passed to downtracks."""
        self.done = asyncio.Event()
        self.downtracks: frozenset[SenderTrack] = frozenset()
        self._track = track
        self._converter = FrameTimestampConverter(track.kind, timeline)
        self._copier = FrameCopier()
        self._keeps_last = keeps_last
        self._repeats_last = repeats_last
        self._on_end = on_end
        self._last_frame: VideoFrame | None = None
        self._repeat_timer: asyncio.TimerHandle | None = None
        self._task = asyncio.create_task(self._run(), name=f"fan-out of {track.kind} {track.id}")

    def forward_to(self, downtracks: frozenset[SenderTrack]) -> None:
        """Pass frames to exactly these downtracks from now on."""
        for downtrack in self.downtracks - downtracks:
            downtrack.clear()
        added, self.downtracks = downtracks - self.downtracks, downtracks
        if self._last_frame is not None and added:
            self._converter.move_after_pause(self._last_frame)
            self._distribute(self._last_frame, added)

    def add_downtrack(self, downtrack: SenderTrack) -> None:
        self.forward_to(self.downtracks | {downtrack})

    def remove_downtrack(self, downtrack: SenderTrack) -> None:
        self.forward_to(self.downtracks - {downtrack})

    def reset(self) -> None:
        """Forget the last video frame, so that new downtracks do not get a frame of a previous producer."""
        self._last_frame = None

    def stop(self) -> None:
        self.forward_to(frozenset())
        self._cancel_repeat()
        self._task.cancel()

    async def _run(self) -> None:
        try:
            while True:
                for frame in self._converter.convert(await self._track.recv()):
                    self.frames += 1
                    if self._keeps_last and isinstance(frame, VideoFrame):
                        self._last_frame = frame
                        self._schedule_repeat()
                    self._distribute(frame, self.downtracks)
                await asyncio.sleep(0)  # a track that never blocks must not stall the event loop
        except MediaStreamError:
            self._on_end()
        except Exception:
            self._on_end()
            _log.warning("forwarding of a track has failed and ends", exc_info=True)
        finally:
            self.done.set()

    def _schedule_repeat(self) -> None:
        self._cancel_repeat()
        if self._repeats_last:
            self._repeat_timer = asyncio.get_running_loop().call_later(REPEAT_SECONDS, self._repeat)

    def _repeat(self) -> None:
        if self._last_frame is not None:
            self._converter.move_to_now(self._last_frame)
            self._distribute(self._last_frame, self.downtracks)
            self._schedule_repeat()

    def _cancel_repeat(self) -> None:
        if self._repeat_timer is not None:
            self._repeat_timer.cancel()

    def _distribute(self, frame: Media, downtracks: frozenset[SenderTrack]) -> None:
        copies = self._copier.copies(frame, len(downtracks))
        self.forwarded += sum(downtrack.push(copy) for downtrack, copy in zip(downtracks, copies, strict=False))
