"""Producer of another participant that the client receives."""

import asyncio
from typing import Protocol

from aiortc import MediaStreamTrack

from palaver.client.errors import MediaEnded
from palaver.client.media_context import MediaContext
from palaver.client.placement import MissingReason
from palaver.client.room import Producer
from palaver.client.transport import NodeTransport
from palaver.rtc import FanOut, SenderTrack

BACKLOG = {"audio": 100, "video": 30}
"""Maximum number of decoded frames buffered for a slow reader, at most two seconds. Beyond that, the oldest are dropped."""
ENCODED_BACKLOG = 1000
"""Maximum number of buffered packets if the client does not decode. Generous, because a dropped packet damages later frames."""


class SubscriptionOwner(MediaContext, Protocol):
    """Part of `MediaController` that a subscription uses."""

    async def unsubscribe(self, subscription: Subscription) -> None: ...


class Subscription:
    """Received track of one remote producer. `track` raises MediaStreamError after the subscription has ended."""

    def __init__(self, media: SubscriptionOwner, id: str, producer: Producer, paused: bool) -> None:
        self.id = id
        """Consumer id."""
        self.producer = producer
        self.paused = paused
        """Whether this client has paused the subscription. The producer may be paused, too (`producer.paused`)."""
        self.ended = asyncio.Event()
        self.is_at_node = False
        """Whether `createConsumer` has been sent. Until then, pause, resume and `prefer` only change local state."""
        self.transport: NodeTransport | None = None
        """Peer connection over which the track is received; None while connections are replaced, or the track is missing."""
        self.missing: MissingReason | None = None
        """Limit because of which the track gets no frames at present, or None. The client receives it when there is room."""
        self.moves = 0
        """Number of times that the track has lost its connection. A task that sees it change across an `await` is obsolete."""
        self.size: tuple[int, int] | None = None
        """Width and height in pixels that the application needs, set by `prefer`."""
        self._media = media
        self._track = SenderTrack(producer.kind, BACKLOG[producer.kind] if media.client.decode else ENCODED_BACKLOG)
        self._fanout: FanOut | None = None

    @property
    def track(self) -> MediaStreamTrack:
        return self._track

    @property
    def closed(self) -> bool:
        return self.ended.is_set()

    async def pause(self) -> None:
        """Ask the node to stop sending frames."""
        self._check_open()
        self.paused = True
        if self.is_at_node:
            await self._media.client.call("pauseConsumer", id=self.id)

    async def resume(self) -> None:
        self._check_open()
        self.paused = False
        if self.is_at_node:
            await self._media.client.call("resumeConsumer", id=self.id)

    async def prefer(self, width: int, height: int) -> None:
        """Set the video size that the application needs. With simulcast, the node sends the smallest layer that covers it."""
        self._check_open()
        self.size = width, height
        if self.is_at_node:
            await self._media.client.call("preferredLayers", id=self.id, width=width, height=height)

    async def close(self) -> None:
        """End the subscription and its track. Further calls have no effect."""
        if not self.closed:
            self.end()
            await self._media.unsubscribe(self)

    # --- for MediaController ---

    def attach(self, section: FanOut) -> None:
        """Feed the subscription's track from `section`, the reader of a received media section, from now on."""
        self.detach()
        self._fanout = section
        section.forward_to(frozenset([self._track]))

    def detach(self) -> None:
        if self._fanout is not None:
            self._fanout.forward_to(frozenset())
            self._fanout = None

    def end(self) -> None:
        self.detach()
        self._track.stop()
        self.ended.set()

    def _check_open(self) -> None:
        if self.closed:
            raise MediaEnded(f"producer {self.producer.id} is closed")
