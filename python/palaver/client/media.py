"""Media connections with the media node: publishing, subscribing, and recovery after failures.

The client sends on one peer connection and receives up to 32 tracks on each further one. If a connection fails or the session is
lost, all connections are replaced, and all tracks restored. Others notice only a pause, because producers keep their ids.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Literal

from aiortc import MediaStreamTrack

from palaver.client.codec import new_id
from palaver.client.errors import ClientError, MediaEnded, RequestRefused
from palaver.client.events import Event
from palaver.client.media_context import LocalTracks, SignalingClient
from palaver.client.peer_calls import PeerCalls
from palaver.client.publication import Publication
from palaver.client.subscription import Subscription
from palaver.client.transport import NodeTransport
from palaver.rtc import MediaTimeline, SenderTrack

RETRY_SECONDS = (1.0, 2.0, 4.0, 8.0, 15.0)
"""Backoff before a failed peer connection is replaced, in seconds, indexed by the number of earlier failures."""
MAX_TRACKS_PER_CONNECTION = 32
"""Maximum number of tracks received over one peer connection. A node accepts 64 media sections, and a connection may come to need
32 for audio and 32 for video."""
KEEP_ENDED_SECONDS = 0.5
"""Time for which a track stays published after its end, in seconds, so that receivers get its last frames."""
DEFAULT_SOURCES = {"audio": "microphone", "video": "camera"}

_log = logging.getLogger(__name__)


class MediaController:
    """A client's peer connections to the media node, with its publications, subscriptions and peer-to-peer calls."""

    def __init__(self, client: SignalingClient) -> None:
        self.client = client
        self.timeline = MediaTimeline()
        self.local_tracks = LocalTracks(
            self.timeline, lambda track: self.spawn(self._unpublish_ended(track), "end of a track")
        )
        self.calls = PeerCalls(self)
        self.publications: dict[str, Publication] = {}
        self.subscriptions: dict[str, Subscription] = {}
        """Subscriptions by consumer id."""
        self.on_assigned: Callable[[Subscription], None] | None = None
        """Function that gets each subscription that `youSubscriptions` has requested. None: nobody would read the track."""
        self._send: NodeTransport | None = None
        self._recv: list[NodeTransport] = []
        self._outlets: dict[SenderTrack, str | None] = {}
        """Track of each RTP sender of the send transport, mapped to the id of the producer that uses it, or None if unused."""
        self._has_data_channel = False
        """Whether one of the connections has a data channel."""
        self._restart_count = 0
        """Number of times that all connections were replaced. A task that sees it change across an `await` is obsolete."""
        self._failures = 0
        self._assignments = asyncio.Lock()
        """Lock that applies `youSubscriptions` events in their order."""
        self._closed = False
        self._tasks: set[asyncio.Task[None]] = set()
        self._remove_listeners = [
            client.on("rejoined", lambda event: self._restart(fresh=True)),
            client.on(
                "resumed", lambda event: self.spawn(self._restart_unreachable(), "check of media after a resume")
            ),
            client.on("transportState", self._on_transport_failure),
            client.on("producerClosed", self._on_producer_closed),
            client.on("consumerClosed", self._on_consumer_closed),
            client.on("youSubscriptions", self._on_subscriptions_changed),
        ]

    @property
    def states(self) -> dict[str, str]:
        """States of the connections by name (send, recv): new, connecting, connected, failed or closed."""
        return {transport.name: transport.state for transport in self._transports}

    @property
    def _transports(self) -> list[NodeTransport]:
        return [*self._recv] if self._send is None else [self._send, *self._recv]

    # --- publishing ---

    async def publish(
        self, track: MediaStreamTrack, *, source: str | None = None, label: str | None = None, paused: bool = False
    ) -> Publication:
        """Send a track to the room as a new producer. See `Client.publish` for the arguments."""
        if self._closed:
            raise MediaEnded("the client has left")
        publication = Publication(self, new_id(), track, source or DEFAULT_SOURCES[track.kind], label, paused)
        self.publications[publication.id] = publication
        try:
            await self._produce(publication)
        except BaseException:
            self.publications.pop(publication.id, None)
            self._release_outlet(publication)
            publication.drop()
            self._undo_creation("closeProducer", publication)
            raise
        return publication

    async def unpublish(self, publication: Publication) -> None:
        """Close a producer at the node. Applications use `Publication.close`."""
        self.publications.pop(publication.id, None)
        self._release_outlet(publication)
        await self._close_at_node("closeProducer", publication.id)

    async def _unpublish_ended(self, track: MediaStreamTrack) -> None:
        await asyncio.sleep(KEEP_ENDED_SECONDS)
        for publication in list(self.publications.values()):
            if publication.track is track:
                await publication.close()

    async def _produce(self, publication: Publication) -> None:
        restarts = self._restart_count
        transport = self._send = self._send or self._new_transport("send")
        if transport.has_ended:  # the restart will publish the track
            return
        outlet = self._assign_outlet(publication, transport)
        if transport.mid_of(outlet) is None and not await self._negotiate(transport):
            return
        if restarts != self._restart_count or publication.closed:
            return
        await self._create_at_node(
            "createProducer",
            publication,
            transport=transport.name,
            kind=publication.kind,
            source=publication.source,
            mid=transport.mid_of(outlet),
            label=publication.label,
            paused=publication.paused,
        )
        if not publication.closed and restarts == self._restart_count:
            publication.attach(outlet)

    def _assign_outlet(self, publication: Publication, transport: NodeTransport) -> SenderTrack:
        """Return the outgoing track (outlet) of the RTP sender that carries a publication.

        A publication without a sender gets an idle sender of the same kind, or else a new transceiver.
        """
        for outlet, owner in self._outlets.items():
            if owner == publication.id:
                return outlet
        for outlet, owner in self._outlets.items():
            if owner is None and outlet.kind == publication.kind and outlet.readyState == "live":
                break
        else:
            outlet = SenderTrack(publication.kind)
            transport.pc.addTransceiver(outlet, "sendonly")
        self._outlets[outlet] = publication.id
        return outlet

    def _release_outlet(self, publication: Publication) -> None:
        for outlet, owner in self._outlets.items():
            if owner == publication.id:
                self._outlets[outlet] = None

    # --- subscribing ---

    async def subscribe(self, producer: str, *, paused: bool = False) -> Subscription:
        """Receive a producer of the room through a new consumer. Raise MediaEnded if the producer is encrypted or is data."""
        if self._closed:
            raise MediaEnded("the client has left")
        known = self.client.room.producers.get(producer)
        if known is None:
            raise MediaEnded(f"there is no producer {producer} in the room")
        if known.kind not in DEFAULT_SOURCES:
            raise MediaEnded(f"producer {producer} is {known.kind}, which this client does not receive")
        if known.encrypted:
            raise MediaEnded(f"producer {producer} is end-to-end encrypted, and this client has no key")
        subscription = Subscription(self, new_id(), known, paused)
        self.subscriptions[subscription.id] = subscription
        try:
            await self._consume(subscription)
        except BaseException:
            self._end_subscription(subscription)
            self._undo_creation("closeConsumer", subscription)
            raise
        return subscription

    async def unsubscribe(self, subscription: Subscription) -> None:
        """Close a consumer at the node. Applications use `Subscription.close`."""
        self.subscriptions.pop(subscription.id, None)
        await self._close_at_node("closeConsumer", subscription.id)

    async def _consume(self, subscription: Subscription) -> None:
        restarts = self._restart_count
        transport = subscription.transport = subscription.transport or self._receiving_transport()
        reply = await self._create_at_node(
            "createConsumer", subscription, producer=subscription.producer.id, transport=transport.name
        )
        if restarts != self._restart_count or transport.has_ended:
            return
        mid: str | None = reply.get("mid")
        if mid is None:
            transport.pc.addTransceiver(subscription.producer.kind, "recvonly")
            if not await self._negotiate(transport):
                return
            mid = transport.mids_by_consumer.get(subscription.id)
        if restarts != self._restart_count:
            return
        if mid is None or subscription.closed:
            raise MediaEnded(f"producer {subscription.producer.id} was closed in the meantime")
        subscription.attach(transport.fanout_of(mid, self.timeline))
        if subscription.size is not None:
            await subscription.prefer(*subscription.size)
        if subscription.paused:
            return
        try:
            await self.client.call("resumeConsumer", id=subscription.id)
        except RequestRefused:
            if restarts == self._restart_count:
                raise

    def _receiving_transport(self) -> NodeTransport:
        """Return a receiving connection with space for another track."""
        load = Counter(subscription.transport for subscription in self.subscriptions.values())
        for transport in self._recv:
            if load[transport] < MAX_TRACKS_PER_CONNECTION:
                return transport
        self._recv.append(self._new_transport("recv"))
        return self._recv[-1]

    # --- events ---

    def _on_producer_closed(self, event: Event) -> None:
        for subscription in list(self.subscriptions.values()):
            if subscription.producer.id == event["id"]:
                self._end_subscription(subscription)
        publication = self.publications.pop(event["id"], None)
        if publication is not None and not publication.closed:  # closed by a moderator
            self._release_outlet(publication)
            publication.drop()

    def _on_consumer_closed(self, event: Event) -> None:
        subscription = self.subscriptions.get(event["id"])
        if subscription is not None:
            self._end_subscription(subscription)

    def _on_subscriptions_changed(self, event: Event) -> None:
        self.spawn(self._change_subscriptions(event), "change of subscriptions")

    async def _change_subscriptions(self, event: Event) -> None:
        async with self._assignments:
            for subscription in list(self.subscriptions.values()):
                if subscription.producer.id in event.get("unsubscribe", ()):
                    await subscription.close()
            for producer in event.get("subscribe", ()):
                is_received = any(known.producer.id == producer for known in self.subscriptions.values())
                if self.on_assigned is not None and not is_received:
                    with suppress(MediaEnded):  # the producer has just been closed
                        self.on_assigned(await self.subscribe(producer))

    def _end_subscription(self, subscription: Subscription) -> None:
        self.subscriptions.pop(subscription.id, None)
        subscription.end()

    def _on_connection_state(self, state: str) -> None:
        if state == "connected":
            self._failures = 0
        if state in ("failed", "closed"):  # "closed" by the other side
            self._restart_soon()

    async def _restart_unreachable(self) -> None:
        """Replace all connections if one fails its connectivity check after a resume, as after a change of networks."""
        restarts = self._restart_count
        results = await asyncio.gather(*(transport.reaches_node() for transport in self._transports))
        if restarts == self._restart_count and not all(results):
            self._restart(fresh=False)

    def _on_transport_failure(self, event: Event) -> None:
        """Handle a connection that the node has lost, for example because the room has moved and its media node is a new one."""
        if event["state"] == "failed" and any(
            transport.name == event["transport"] and transport.is_answered for transport in self._transports
        ):
            self._restart_soon(is_reported_by_node=True)

    def _restart_soon(self, *, is_reported_by_node: bool = False) -> None:
        """Replace all peer connections after a backoff, or at once if the node has reported the first failure."""
        seconds = 0.0 if is_reported_by_node and not self._failures else _backoff(self._failures)
        self._failures += 1
        self.spawn(self._restart_later(self._restart_count, seconds), "media after a failure")

    async def _restart_later(self, restarts: int, seconds: float) -> None:
        await asyncio.sleep(seconds)
        if restarts == self._restart_count:
            self._restart(fresh=False)

    def _restart(self, *, fresh: bool) -> None:
        """Replace all peer connections, and publish and subscribe again in the background.

        `fresh` means that the session is new, so the node has no old consumers to close. The old connections are out of use
        immediately, so concurrent requests use the new ones.
        """
        if self._closed:
            return
        send, outlets = self._send, self._outlets
        old = self._detach_all()
        for publication in self.publications.values():
            publication.is_at_node &= not fresh
        if send is not None:
            self._replace_send_transport(send, outlets)
        self.spawn(self._restore(old, list(self.subscriptions.values()), fresh), "restoration of media")

    async def _restore(self, old: list[NodeTransport], subscriptions: list[Subscription], fresh: bool) -> None:
        try:
            await asyncio.gather(self._republish(), self._resubscribe(subscriptions, fresh))
        finally:
            # Close the old connections last: the node would report their end under names that the new ones share.
            await asyncio.gather(*(transport.close() for transport in old))

    def _replace_send_transport(self, old: NodeTransport, outlets: dict[SenderTrack, str | None]) -> None:
        """Create a send transport with the same name and order of media sections as `old`, so that producers keep their mids."""
        self._send = NodeTransport(self.client, old.name, "send", self._on_connection_state, old.generation)
        sections = [(outlet.kind, owner) for outlet, owner in outlets.items()]
        if (position := old.data_section) is not None and position < len(sections):
            sections.insert(position, ("audio", None))  # placeholder; the new data section comes last
        for kind, owner in sections:
            replacement = SenderTrack(kind)
            self._send.pc.addTransceiver(replacement, "sendonly")
            self._outlets[replacement] = owner

    async def _republish(self) -> None:
        for publication in list(self.publications.values()):
            await self._recreate(publication)

    async def _resubscribe(self, subscriptions: list[Subscription], fresh: bool) -> None:
        restarts = self._restart_count
        if not fresh:
            for subscription in subscriptions:
                await self._close_at_node("closeConsumer", subscription.id)
        for subscription in subscriptions:
            if restarts != self._restart_count:
                return
            await self._recreate(subscription)

    async def _recreate(self, entity: Publication | Subscription, failures: int = 0) -> None:
        """Create a producer or consumer again if it is still wanted. Retry with backoff after a temporary error."""
        if entity.id not in self.publications and entity.id not in self.subscriptions:
            return
        try:
            await (self._produce(entity) if isinstance(entity, Publication) else self._consume(entity))
        except ClientError as error:
            _log.info("%s could not be resumed: %s", entity.id, error)
            if error.retry != "never":
                self.spawn(self._recreate_later(self._restart_count, entity, failures), f"retry of {entity.id}")

    async def _recreate_later(self, restarts: int, entity: Publication | Subscription, failures: int) -> None:
        await asyncio.sleep(_backoff(failures))
        if restarts == self._restart_count:
            await self._recreate(entity, failures + 1)

    def _detach_all(self) -> list[NodeTransport]:
        self._restart_count += 1
        for publication in self.publications.values():
            publication.detach()
        for subscription in self.subscriptions.values():
            subscription.detach()
            subscription.is_at_node, subscription.transport = False, None
        old = self._transports
        for transport in old:
            transport.stop_media()
        self._send, self._recv, self._outlets = None, [], {}
        self._has_data_channel = False
        return old

    def _new_transport(self, direction: Literal["send", "recv"]) -> NodeTransport:
        name = f"{direction}+{len(self._recv)}" if direction == "recv" and self._recv else direction
        name += f".{self._restart_count}" if self._restart_count else ""
        return NodeTransport(self.client, name, direction, self._on_connection_state)

    async def _negotiate(self, transport: NodeTransport) -> bool:
        """Run an offer/answer exchange, and return False if the transport has ended. Add a data channel if none exists."""
        if self.client.room.has_data_channels and not self._has_data_channel:
            self._has_data_channel = True
            self.client.open_data_channel(transport.pc)
        return await transport.negotiate()

    async def _create_at_node(self, method: str, entity: Publication | Subscription, **params: Any) -> dict[str, Any]:
        entity.is_at_node = True
        try:
            return await self.client.call(method, id=entity.id, **params)
        except RequestRefused:
            entity.is_at_node = False
            raise

    def _undo_creation(self, method: str, entity: Publication | Subscription) -> None:
        """Close a producer or consumer whose creation was cancelled.

        The node may have created the object although no reply has arrived.
        """
        if entity.is_at_node:
            self.spawn(self._close_at_node(method, entity.id), f"{method} of {entity.id}")

    async def _close_at_node(self, method: str, id: str) -> None:
        """Close a producer or consumer at the node, where it may no longer exist."""
        try:
            await self.client.call(method, id=id)
        except RequestRefused as error:
            _log.debug("%s", error)
        except ClientError as error:
            _log.info("%s of %s failed: %s", method, id, error)

    # --- shutdown ---

    def spawn(self, work: Coroutine[Any, Any, None], name: str) -> None:
        """Run a background task that `close` cancels. Its exception is logged."""
        if self._closed:
            work.close()
            return
        task = asyncio.create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._on_task_done)

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and task.exception() is not None:
            _log.warning("%s failed", task.get_name(), exc_info=task.exception())

    async def close(self) -> None:
        """End all connections, publications, subscriptions and calls. The caller keeps the tracks passed to `publish`."""
        if self._closed:
            return
        self._closed = True
        for remove in self._remove_listeners:
            remove()
        tasks = [task for task in self._tasks if task is not asyncio.current_task()]
        for task in tasks:
            task.cancel()
        for subscription in list(self.subscriptions.values()):
            self._end_subscription(subscription)
        transports = self._detach_all()
        for publication in self.publications.values():
            publication.drop()
        self.publications.clear()
        await asyncio.gather(self.calls.close(), *(transport.close() for transport in transports))
        self.local_tracks.close()
        if tasks:
            await asyncio.wait(tasks)


def _backoff(failures: int) -> float:
    return RETRY_SECONDS[min(failures, len(RETRY_SECONDS) - 1)]
