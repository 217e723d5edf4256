"""Media connections with the media node: publishing, subscribing, and recovery after failures.

The client sends on one peer connection and receives up to 32 tracks on each further one. If a connection fails or the session is
lost, all connections are replaced, and all tracks restored. Others notice only a pause, because producers keep their ids.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from aiortc import MediaStreamTrack, RTCPeerConnection
from msgspec import convert

from palaver.base.tasks import TaskSet
from palaver.client.blocked_watch import BlockedWatch, watch_for_silence
from palaver.client.codec import new_id
from palaver.client.errors import ClientError, MediaEnded, RequestRefused
from palaver.client.events import Event
from palaver.client.ice_servers import Route, is_built_in
from palaver.client.media_context import LocalTracks, SignalingClient
from palaver.client.peer_calls import PeerCalls
from palaver.client.placement import MAX_TRACKS_PER_CONNECTION as MAX_TRACKS_PER_CONNECTION
from palaver.client.placement import Limits, MissingReason, Track, limit_in_refusal, place, spare_sections
from palaver.client.publication import Publication
from palaver.client.quality_reports import report_quality
from palaver.client.subscription import Subscription
from palaver.client.transport import NodeTransport
from palaver.rtc import MediaTimeline, SenderTrack

RETRY_SECONDS = (1.0, 2.0, 4.0, 8.0, 15.0)
"""Backoff before a failed peer connection is replaced, in seconds, indexed by the number of earlier failures."""
GATHER_SECONDS = 0.05
"""Time after a new producer for which subscriptions wait for others to share their offer, in seconds."""
DIRECT_SECONDS = 4.0
"""Time that ICE has to reach the media node directly before the built-in TURN server is used, in seconds."""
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
        """Receiving connections. The index determines the name."""
        self._generation = 0
        """Highest generation of the closed receiving connections, above which a new one with the same name has to start."""
        self._refused_at: dict[str, int] = {}
        """Limits that the node has named in refusals."""
        self._arriving: set[Subscription] = set()
        """Subscriptions whose `subscribe` waits for the next placement, and then creates the consumer itself."""
        self._is_placement_due = False
        self._closing: set[asyncio.Task[None]] = set()
        """Pending `closeConsumer` requests, which make room for new consumers or free their ids."""
        self._gathering: asyncio.Task[None] | None = None
        """Timer of GATHER_SECONDS since a new producer."""
        self._reported_missing: dict[str, MissingReason] = {}
        self._outlets: dict[SenderTrack, str | None] = {}
        """Track of each RTP sender of the send transport, mapped to the id of the producer that uses it, or None if unused."""
        self._data_transport: NodeTransport | None = None
        """Connection that has the data channel."""
        self._restart_count = 0
        """Number of times that all connections were replaced. A task that sees it change across an `await` is obsolete."""
        self._failures = 0
        self._route: Route = "direct"
        self._assignments = asyncio.Lock()
        """Lock that applies `youSubscriptions` events in their order."""
        self._is_suspended = False
        """Whether an absence has stopped all sending. Includes later publications, which programs make without asking."""
        self._closed = self._is_watching_silence = self._is_reporting = False
        self._tasks = TaskSet(lambda name, error: _log.warning("%s failed", name, exc_info=error))
        self._blocked_watch = BlockedWatch(client, self._connections)
        self._remove_listeners = [
            client.on("reconnecting", lambda event: self._blocked_watch.set_online(False)),
            *(client.on(name, lambda event: self._blocked_watch.set_online(True)) for name in ("resumed", "rejoined")),
            client.on("rejoined", lambda event: self._restart(fresh=True)),
            client.on(
                "resumed", lambda event: self.spawn(self._restart_unreachable(), "check of media after a resume")
            ),
            client.on("transportState", self._on_transport_failure),
            client.on("producerAdded", self._on_producer_added),
            client.on("producerPaused", lambda event: self._place_soon()),
            client.on("producerResumed", lambda event: self._place_soon()),
            client.on("producerClosed", self._on_producer_closed),
            client.on("consumerClosed", self._on_consumer_closed),
            client.on("youSubscriptions", self._on_subscriptions_changed),
        ]

    @property
    def states(self) -> dict[str, str]:
        """States of the connections by name (send, recv): new, connecting, connected, failed or closed."""
        return {transport.name: transport.state for transport in self._transports}

    @property
    def is_blocked(self) -> bool:
        """Whether no connection has worked since the event `mediaBlocked`."""
        return self._blocked_watch.is_blocked

    def check_blocked(self) -> None:
        """Update `is_blocked` and start the quality reports, after a negotiation or a change of a connection's state."""
        self._blocked_watch.check()
        if not self._is_reporting and self._connections():
            self._is_reporting = True
            self.spawn(report_quality(self.client, self._connections), "reports of the connection's quality")

    def _connections(self) -> list[RTCPeerConnection]:
        return [*(transport.pc for transport in self._transports), *(call.pc for call in self.calls.open.values())]

    @property
    def missing(self) -> dict[str, MissingReason]:
        """Limit because of which a subscribed track is not received, by producer id."""
        subscriptions = self.subscriptions.values()
        return {
            subscription.producer.id: subscription.missing for subscription in subscriptions if subscription.missing
        }

    @property
    def _limits(self) -> Limits:
        return convert(self.client.room.limits | self._refused_at, Limits)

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
        if self._is_suspended and not paused:
            publication.suspend()
            _log.warning("a new publication sends no media after an absence, until `resume_sending` is called")
        try:
            try:
                await self._produce(publication)
            except RequestRefused as error:
                if error.reason != "limit" or not self._adopt_limit(error, self._limits):
                    raise
                await asyncio.sleep(_backoff(0))  # until the node has noticed the end of the surplus connections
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

    def suspend_sending(self, reason: str) -> None:
        """Stop sending after an absence, until `resume_sending`."""
        self._is_suspended = True
        for publication in self.publications.values():
            publication.suspend()
        self.calls.set_suspended(True)
        self.spawn(self._warn_if_suspended(reason), "warning after an absence")

    async def _warn_if_suspended(self, reason: str) -> None:
        """Log why nothing is sent, unless a listener of the event has resumed."""
        is_held = any(publication.is_suspended for publication in self.publications.values())
        if is_held or (self._is_suspended and self.calls.open):
            _log.warning("the client sends no media after an absence (%s), until `resume_sending` is called", reason)

    def resume_sending(self) -> None:
        self._is_suspended = False
        for publication in self.publications.values():
            publication.end_suspension()
        self.calls.set_suspended(False)

    async def _unpublish_ended(self, track: MediaStreamTrack) -> None:
        await asyncio.sleep(KEEP_ENDED_SECONDS)
        for publication in list(self.publications.values()):
            if publication.track is track:
                await publication.close()

    async def _produce(self, publication: Publication) -> None:
        restarts = self._restart_count
        transport = self._send = self._send or NodeTransport(
            self.client, "send", "send", self._on_connection_state, route=self._route
        )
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
        self._arriving.add(subscription)
        try:
            self._place_soon()
            await asyncio.sleep(0)  # concurrent calls are placed together
            self._arriving.discard(subscription)
            await self._consume(subscription)
        except BaseException:
            self._arriving.discard(subscription)
            self._end_subscription(subscription)
            self._undo_creation("closeConsumer", subscription)
            raise
        return subscription

    async def unsubscribe(self, subscription: Subscription) -> None:
        """Close a consumer at the node. Applications use `Subscription.close`."""
        self._end_subscription(subscription)
        if subscription.is_at_node:
            await self._close_at_node("closeConsumer", subscription.id)

    async def _consume(self, subscription: Subscription) -> None:
        """Create the consumer of a subscription that has a connection. After a refusal by an unknown limit, place all anew."""
        moves, limits = subscription.moves, self._limits
        try:
            await self._create_consumer(subscription)
        except RequestRefused as error:
            if moves == subscription.moves and not self._adopt_limit(error, limits):
                raise

    async def _create_consumer(self, subscription: Subscription) -> None:
        transport, moves = subscription.transport, subscription.moves

        def is_obsolete() -> bool:
            if subscription.closed:
                raise MediaEnded(f"producer {subscription.producer.id} was closed in the meantime")
            return moves != subscription.moves

        if self._closing:
            await asyncio.wait(self._closing)
        if is_obsolete() or transport is None:
            return
        transport.mids_by_consumer.pop(subscription.id, None)
        was_answered = (
            transport.is_answered
        )  # otherwise a mid in the reply belongs to the previous connection of this name
        # aiortc ignores the streams of an SDP, so any free section will do.
        reply = await self._create_at_node(
            "createConsumer", subscription, producer=subscription.producer.id, transport=transport.name, sync=False
        )
        if moves != subscription.moves or transport.has_ended:
            return
        if was_answered and reply.get("mid") is not None:
            transport.mids_by_consumer[subscription.id] = reply["mid"]
        elif self._gathering and not self._gathering.done() and any(other.is_answered for other in self._recv):
            await asyncio.wait([self._gathering])
        if is_obsolete() or transport.has_ended:
            return
        self._add_sections(transport)
        if not await self._negotiate(transport, subscription.id) or is_obsolete():
            return
        if (mid := transport.mids_by_consumer.get(subscription.id)) is None:
            raise MediaEnded(f"producer {subscription.producer.id} was closed in the meantime")
        subscription.attach(transport.fanout_of(mid, self.timeline))
        if subscription.size is not None:
            await subscription.prefer(*subscription.size)
        if not subscription.paused:
            await self.client.call("resumeConsumer", id=subscription.id)

    def _add_sections(self, transport: NodeTransport) -> None:
        """Add the media sections that the subscriptions of a receiving connection lack, and spare ones."""
        producers = [other.producer for other in self.subscriptions.values() if other.transport is transport]
        sections = transport.sections
        if missing := Counter(producer.kind for producer in producers) - sections:
            peers = len({producer.peer for producer in producers})
            spare = spare_sections(peers, (sections + missing).total(), missing, self._limits)
            for kind in (*missing.elements(), *spare):
                transport.pc.addTransceiver(kind, "recvonly")

    def _place_soon(self) -> None:
        """Place the subscriptions in the next turn of the event loop."""

        async def place_now() -> None:
            self._is_placement_due = False
            await self._place()

        if not self._is_placement_due:
            self._is_placement_due = True
            self.spawn(place_now(), "placement of subscriptions")

    async def _place(self) -> None:
        """Give each subscription that fits a connection, take it from the others, and report those."""
        subscriptions = sorted(self.subscriptions.values(), key=self._rank)
        indices: dict[NodeTransport | None, int] = {transport: index for index, transport in enumerate(self._recv)}
        tracks = [Track(one.id, one.producer.kind, indices.get(one.transport)) for one in subscriptions]
        limits, grants = self._limits, self.client.room.grants
        may_send = limits.media_transports > 1 and grants.get("canPublish") is not False and not grants.get("recorder")
        sections = {index: transport.sections for index, transport in enumerate(self._recv)}
        plan = place(tracks, sections, limits, sends=may_send or self._send is not None)
        replaced = [self._recv[index] for index in plan.replaced]
        for index in plan.replaced:
            self._retire(self._recv[index])
            self._recv[index] = self._new_receiver(index)
        while len(self._recv) <= max(plan.connections.values(), default=-1):
            self._recv.append(self._new_receiver(len(self._recv)))
        moved = []
        for subscription in subscriptions:
            subscription.missing = plan.missing.get(subscription.id)
            transport = None if subscription.missing else self._recv[plan.connections[subscription.id]]
            if transport is not subscription.transport:
                self._unplace(subscription)
                subscription.transport = transport
                if transport is not None and subscription not in self._arriving:
                    moved.append(subscription)
        if (missing := self.missing) != self._reported_missing:
            self._reported_missing = missing
            self.client.emit(Event("tracksMissing", {"tracks": missing}))
        try:
            await asyncio.gather(*(self._recreate(subscription, subscription.moves) for subscription in moved))
        finally:
            await asyncio.gather(*(transport.close() for transport in replaced))

    def _rank(self, subscription: Subscription) -> tuple[bool, ...]:
        """Return the key that sorts audio before video, then live tracks, screens and received tracks before the others."""
        producer = self.client.room.producers.get(subscription.producer.id, subscription.producer)
        is_device = producer.source in DEFAULT_SOURCES.values()
        return producer.kind != "audio", producer.paused, is_device, subscription.transport is None

    def _unplace(self, subscription: Subscription) -> None:
        """Take a subscription off its connection, and close its consumer at the node."""
        subscription.detach()
        if subscription.is_at_node and not self._closed:
            task = self._tasks.start(self._close_at_node("closeConsumer", subscription.id), "closeConsumer")
            self._closing.add(task)
            task.add_done_callback(self._closing.discard)
        subscription.is_at_node, subscription.transport = False, None
        subscription.moves += 1

    def _retire(self, transport: NodeTransport) -> None:
        """Stop using a connection. The caller must close the connection."""
        transport.stop_media()
        if transport is not self._send:
            self._generation = max(self._generation, transport.generation)
        if transport is self._data_transport:
            self._data_transport = None

    def _adopt_limit(self, error: RequestRefused, assumed: Limits) -> bool:
        """Return whether a refusal names a limit that is lower than `assumed`. If so, replace the receiving connections."""
        if not (lower := limit_in_refusal(error, assumed)):
            return False
        self._refused_at |= lower
        for subscription in self.subscriptions.values():
            self._unplace(subscription)
        for transport in self._recv:
            self._retire(transport)
            self.spawn(transport.close(), "end of a connection")
        self._recv = []
        self._place_soon()
        return True

    # --- events ---

    def _on_producer_added(self, event: Event) -> None:
        if self._gathering is None or self._gathering.done():
            self._gathering = self._tasks.start(asyncio.sleep(GATHER_SECONDS), "gathering of new producers")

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
        self._place_soon()

    def _on_connection_state(self, state: str) -> None:
        self.check_blocked()
        if state == "connected":
            self._failures = 0
        if state in ("failed", "closed"):  # "closed" by the other side
            self._restart_soon()
        may_fall_back = state == "connecting" and self._route == "direct" and self.client.uses_ice_servers
        if may_fall_back and any(map(is_built_in, self.client.room.ice_servers)):
            self.spawn(self._fall_back_to_turn(self._restart_count), "fallback to TURN")

    async def _fall_back_to_turn(self, restarts: int) -> None:
        """Replace all connections by ones with a TURN allocation if the media node cannot be reached directly."""
        await asyncio.sleep(DIRECT_SECONDS)
        if restarts == self._restart_count and any(
            each.pc.iceConnectionState == "checking" for each in self._transports
        ):
            self._route = "relayed"
            self._restart(fresh=False)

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
        for publication in self.publications.values():
            publication.is_at_node &= not fresh
        for subscription in self.subscriptions.values():
            subscription.is_at_node &= not fresh
        old = self._detach_all()
        if send is not None:
            self._replace_send_transport(send, outlets)
        self.spawn(self._restore(old), "restoration of media")

    async def _restore(self, old: list[NodeTransport]) -> None:
        try:
            await asyncio.gather(self._republish(), self._place())
        finally:
            # Close the old connections last: the node would report their end under names that the new ones share.
            await asyncio.gather(*(transport.close() for transport in old))

    def _replace_send_transport(self, old: NodeTransport, outlets: dict[SenderTrack, str | None]) -> None:
        """Create a send transport with the same name and order of media sections as `old`, so that producers keep their mids."""
        self._send = NodeTransport(
            self.client, old.name, "send", self._on_connection_state, old.generation, route=self._route
        )
        sections = [(outlet.kind, owner) for outlet, owner in outlets.items()]
        if (position := old.data_section) is not None and position < len(sections):
            sections.insert(position, ("audio", None))  # placeholder; the new data section comes last
        for kind, owner in sections:
            replacement = SenderTrack(kind)
            self._send.pc.addTransceiver(replacement, "sendonly")
            self._outlets[replacement] = owner

    async def _republish(self) -> None:
        publications = self.publications.values()
        await asyncio.gather(*(self._recreate(publication, self._restart_count) for publication in publications))

    async def _recreate(self, entity: Publication | Subscription, moves: int, failures: int = 0) -> None:
        """Create a producer or consumer if it is still wanted. Retry with backoff after a temporary error.

        `moves` is the number of times that the entity had lost its connection when the work was scheduled.
        """
        if failures:
            await asyncio.sleep(_backoff(failures - 1))
        is_wanted = entity.id in self.publications or entity.id in self.subscriptions
        if not is_wanted or moves != (self._restart_count if isinstance(entity, Publication) else entity.moves):
            return
        try:
            await (self._produce(entity) if isinstance(entity, Publication) else self._consume(entity))
        except ClientError as error:
            _log.info("%s could not be resumed: %s", entity.id, error)
            if error.retry != "never":
                self.spawn(self._recreate(entity, moves, failures + 1), f"retry of {entity.id}")

    def _detach_all(self) -> list[NodeTransport]:
        self._restart_count += 1
        for publication in self.publications.values():
            publication.detach()
        for subscription in self.subscriptions.values():
            self._unplace(subscription)
        old = self._transports
        for transport in old:
            self._retire(transport)
        self._send, self._recv, self._outlets = None, [], {}
        return old

    def _new_receiver(self, index: int) -> NodeTransport:
        """Create a receiving connection with the name of the previous one, which would otherwise count towards the limit."""
        name = f"recv+{index}" if index else "recv"
        return NodeTransport(self.client, name, "recv", self._on_connection_state, self._generation, route=self._route)

    async def _negotiate(self, transport: NodeTransport, consumer: str | None = None) -> bool:
        """Run `NodeTransport.negotiate`, and return False if the transport has ended. Add a data channel if none exists."""
        needs_offer = consumer not in transport.mids_by_consumer
        if self.client.room.has_data_channels and self._data_transport is None and needs_offer:
            self._data_transport = transport
            self.client.open_data_channel(transport.pc)
        is_open = await transport.negotiate(consumer)
        if transport.can_move and not self._is_watching_silence:
            self._is_watching_silence = True
            self.spawn(watch_for_silence(self.client, lambda: self._transports), "watch for a silent media node")
        self.check_blocked()
        return is_open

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
        else:
            self._tasks.start(work, name)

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
        self.check_blocked()  # ends the timer
        self.local_tracks.close()
        if tasks:
            await asyncio.wait(tasks)


def _backoff(failures: int) -> float:
    return RETRY_SECONDS[min(failures, len(RETRY_SECONDS) - 1)]
