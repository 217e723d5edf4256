"""Shared state of publications, subscriptions and peer-to-peer calls: the client, the local tracks, and background tasks."""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Protocol

from aiortc import MediaStreamTrack, RTCPeerConnection

from palaver.client.events import Event
from palaver.client.room import Room
from palaver.rtc import FanOut, MediaTimeline, SenderTrack


class SignalingClient(Protocol):
    """Part of `Client` that media connections use. `Client` documents the members."""

    addresses: tuple[str, ...]
    decode: bool
    uses_ice_servers: bool

    @property
    def url(self) -> str: ...

    @property
    def state(self) -> str: ...

    @property
    def rtt_seconds(self) -> float | None: ...

    @property
    def room(self) -> Room: ...

    def on(self, name: str, listener: Callable[[Event], None]) -> Callable[[], None]: ...

    async def call(self, method: str, /, *, seconds: float | None = None, **params: Any) -> dict[str, Any]: ...

    def emit(self, event: Event) -> None: ...

    def open_data_channel(self, pc: RTCPeerConnection) -> None: ...


class MediaContext(Protocol):
    """Part of `MediaController` that its publications, subscriptions and peer-to-peer calls use."""

    client: SignalingClient
    timeline: MediaTimeline
    local_tracks: LocalTracks

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> None: ...

    def check_blocked(self) -> None: ...


class LocalTracks:
    """Fan-out from each local track to its RTP senders ("outlets"). `on_end` is called with a track that ends or fails."""

    def __init__(
        self, timeline: MediaTimeline, on_end: Callable[[MediaStreamTrack], None] = lambda track: None
    ) -> None:
        self._timeline = timeline
        self._on_end = on_end
        self._frames_of_stopped = {"audio": 0, "video": 0}
        self._fanouts: dict[MediaStreamTrack, FanOut] = {}

    @property
    def frames(self) -> dict[str, int]:
        """Total number of frames read from all local tracks, by kind (audio, video)."""
        totals = dict(self._frames_of_stopped)
        for fanout in self._fanouts.values():
            totals[fanout.kind] += fanout.frames
        return totals

    def plug(self, track: MediaStreamTrack, outlet: SenderTrack) -> FanOut:
        """Forward a track's frames to `outlet`, the track of an RTP sender. The first outlet starts the reading."""
        if track not in self._fanouts:
            on_end = partial(self._on_end, track)
            self._fanouts[track] = FanOut(track, self._timeline, keeps_last=True, repeats_last=True, on_end=on_end)
        fanout = self._fanouts[track]
        fanout.forward_to(fanout.downtracks | {outlet})
        return fanout

    def unplug(self, track: MediaStreamTrack, outlet: SenderTrack) -> None:
        """Stop forwarding a track to one sender. The track is still read, so a paused camera keeps running."""
        if (fanout := self._fanouts.get(track)) is not None:
            fanout.forward_to(fanout.downtracks - {outlet})

    def forget(self, track: MediaStreamTrack, outlet: SenderTrack | None) -> None:
        """Stop forwarding a track to `outlet`, and stop reading the track if no other sender uses it. The track stays open."""
        if outlet is not None:
            self.unplug(track, outlet)
        if track in self._fanouts and not self._fanouts[track].downtracks:
            fanout = self._fanouts.pop(track)
            fanout.stop()
            self._frames_of_stopped[fanout.kind] += fanout.frames

    def close(self) -> None:
        for fanout in self._fanouts.values():
            fanout.stop()
        self._fanouts.clear()
