"""Distribution of the application's tracks to RTP senders. Each track is read once, however many connections send it."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from aiortc import MediaStreamTrack

from palaver.rtc import FanOut, SenderTrack, Timeline


class LocalTracks:
    """Fan-out from each local track to its RTP senders ("outlets"). `on_end` is called with a track that ends or fails."""

    def __init__(self, timeline: Timeline, on_end: Callable[[MediaStreamTrack], None] = lambda track: None) -> None:
        self._timeline = timeline
        self._on_end = on_end
        self._frames_of_stopped = {"audio": 0, "video": 0}
        self._fanouts: dict[MediaStreamTrack, tuple[FanOut, set[SenderTrack]]] = {}

    @property
    def frames(self) -> dict[str, int]:
        """Total number of frames read from all local tracks, by kind (audio, video)."""
        now = dict(self._frames_of_stopped)
        for fanout, _ in self._fanouts.values():
            now[fanout.kind] += fanout.frames
        return now

    def plug(self, track: MediaStreamTrack, outlet: SenderTrack) -> FanOut:
        """Forward a track's frames to `outlet`, the track of an RTP sender. The first outlet starts the reading."""
        if track not in self._fanouts:
            ended = partial(self._on_end, track)
            fanout = FanOut(track, self._timeline, remembers=True, repeats=True, on_end=ended)
            self._fanouts[track] = fanout, set()
        fanout, outlets = self._fanouts[track]
        outlets.add(outlet)
        fanout.forward_to(frozenset(outlets))
        return fanout

    def unplug(self, track: MediaStreamTrack, outlet: SenderTrack) -> None:
        """Stop forwarding a track to one sender. The track is still read, so a paused camera keeps running."""
        if track in self._fanouts:
            fanout, outlets = self._fanouts[track]
            outlets.discard(outlet)
            fanout.forward_to(frozenset(outlets))

    def forget(self, track: MediaStreamTrack, outlet: SenderTrack | None) -> None:
        """Stop forwarding a track to `outlet`, and stop reading the track if no other sender uses it. The track stays open."""
        if outlet is not None:
            self.unplug(track, outlet)
        if track in self._fanouts and not self._fanouts[track][1]:
            fanout, _ = self._fanouts.pop(track)
            fanout.stop()
            self._frames_of_stopped[fanout.kind] += fanout.frames

    def close(self) -> None:
        for fanout, _ in self._fanouts.values():
            fanout.stop()
        self._fanouts.clear()
