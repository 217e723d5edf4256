"""Track that the client sends to the room."""

from typing import Protocol

from aiortc import MediaStreamTrack

from palaver.client.errors import ClientError, MediaEnded, RequestTimeout
from palaver.client.media_context import MediaContext
from palaver.rtc import FanOut, SenderTrack


class PublicationOwner(MediaContext, Protocol):
    """Part of `MediaController` that a publication uses."""

    async def unpublish(self, publication: Publication) -> None: ...


class Publication:
    """Producer of this client, created by `Client.publish`.

    Closes when its track ends. After a lost session, the client publishes the track again under the same id.
    """

    def __init__(
        self, media: PublicationOwner, id: str, track: MediaStreamTrack, source: str, label: str | None, paused: bool
    ) -> None:
        self.id = id
        """Producer id in the room."""
        self.track = track
        self.source = source
        self.label = label
        self.paused = paused
        """Whether this client has paused the producer. A moderator may have paused it, too."""
        self.is_suspended = False
        """Whether an absence has paused the producer, and the program has neither paused nor resumed it since."""
        self.closed = False
        self.is_at_node = False
        """Whether `createProducer` has been sent. Until then, pause and resume only change the state that it will send."""
        self._media = media
        self._outlet: SenderTrack | None = None
        self._fanout: FanOut | None = None

    @property
    def kind(self) -> str:
        return str(self.track.kind)

    @property
    def frames(self) -> int:
        """Number of frames read from the track."""
        return self._fanout.frames if self._fanout is not None else 0

    async def pause(self) -> None:
        """Stop sending immediately, then notify the room. The track is still read."""
        self._check_open()
        self.paused, self.is_suspended = True, False
        self._stop_forwarding()
        if self.is_at_node:
            await self._media.client.call("pauseProducer", id=self.id)

    async def resume(self) -> None:
        self._check_open()
        self.paused = self.is_suspended = False
        if self.is_at_node:
            await self._media.client.call("resumeProducer", id=self.id)
        if not self.paused:
            self._start_forwarding()

    async def close(self) -> None:
        """End the publication. The caller keeps the track. Further calls have no effect."""
        if not self.closed:
            self.drop()
            await self._media.unpublish(self)

    # --- for MediaController ---

    def suspend(self) -> None:
        """Pause after an absence, unless the publication is paused. The room is notified in the background."""
        if not self.paused:
            self.paused = self.is_suspended = True
            self._stop_forwarding()
            self._media.spawn(self._announce_state(), f"pause of {self.id}")

    def end_suspension(self) -> None:
        """Undo `suspend`. The room is notified in the background."""
        if self.is_suspended:
            self.paused = self.is_suspended = False
            self._media.spawn(self._announce_state(), f"resume of {self.id}")

    def attach(self, outlet: SenderTrack) -> None:
        """Forward the track's frames to `outlet`, the track of an RTP sender, unless the publication is paused."""
        self.detach()
        self._outlet = outlet
        if not self.paused:
            self._start_forwarding()

    def detach(self) -> None:
        self._stop_forwarding()
        self._outlet = None

    def drop(self) -> None:
        """Close the publication locally, without notifying the node."""
        self.closed = True
        self._media.local_tracks.forget(self.track, self._outlet)
        self._outlet = None

    async def _announce_state(self) -> None:
        """Tell the node whether the producer is paused, however long the reconnect takes. Forward frames if it is not."""
        while self.is_at_node and not self.closed:
            try:
                await self._media.client.call("pauseProducer" if self.paused else "resumeProducer", id=self.id)
            except RequestTimeout:
                continue
            except ClientError:  # the producer has ended with its session, and a new one gets the current state
                pass
            break
        if not self.paused:
            self._start_forwarding()

    def _start_forwarding(self) -> None:
        if self._outlet is not None:
            self._fanout = self._media.local_tracks.plug(self.track, self._outlet)

    def _stop_forwarding(self) -> None:
        if self._outlet is not None:
            self._media.local_tracks.unplug(self.track, self._outlet)

    def _check_open(self) -> None:
        if self.closed:
            raise MediaEnded(f"producer {self.id} is closed")
