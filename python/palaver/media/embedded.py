"""Common part of the media nodes inside this process, independent of the engine.

Assigns producers and consumers to the media sections of each transport. Sections of an offer that the engine does not
support are rejected one by one.
"""

import asyncio
import logging
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext
from functools import partial
from itertools import count
from typing import Final, NamedTuple
from weakref import WeakValueDictionary

from msgspec.structs import replace

from palaver.base.net.turn_share import TurnShare
from palaver.base.tasks import TaskSet
from palaver.media.connection import IncomingSection, LayerLimits, MediaConnection, OutgoingSection
from palaver.media.transport import Consumer, Producer, Transport
from palaver.observe.connection_outcomes import Attempt, ConnectionOutcomes, Outcome, Path
from palaver.protocol.sdp import (
    Codec,
    Description,
    NoUsableMedia,
    Offer,
    SdpError,
    complete_answer,
    local_candidates,
    reject_all,
)
from palaver.protocol.sdp.streams import set_stream_ids
from palaver.protocol.sdp.text import MAX_SECTIONS
from palaver.protocol.sdp.translation import TranslatedOffer
from palaver.rooms.tracks import BACKUP_SUFFIX, DataChannels
from palaver.signaling.ports import (
    BadSdp,
    Candidate,
    CodecUnsupported,
    Direction,
    Kind,
    LayerReason,
    MediaEventListener,
    MediaUnavailable,
    PipeEnd,
    Restart,
    SdpWithConsumerMids,
    SfuTransportId,
    TransportState,
)

log = logging.getLogger(__name__)

LARGE_SDP_BYTES: Final = 24 * 1024
"""Size above which an SDP is large, in bytes. The first offer of a browser is smaller."""
LARGE_SDP_CONSUMERS: Final = 12
"""Number of consumers above which an offer of the node is large."""
LARGE_NEGOTIATIONS: Final = 2
"""Maximum number of a room's negotiations with a large SDP that run at once. A newcomer makes everybody in a meeting negotiate,
and the offers and packets of other rooms must not wait for all of them."""


class MediaHealthIssue(NamedTuple):
    """Problem that prevents media for some clients or reduces performance, and its solution."""

    what: str
    cure: str


OnState = Callable[[MediaConnection, TransportState], None]
OnLayersChanged = Callable[[MediaConnection, str, int, int, LayerReason, bool], None]
"""Callback (connection, mid, spatial, temporal, reason) for a change of the layers that a client receives on a section."""
NEGOTIATION_SHARE_SECONDS: Final = 0.025
"""Time of each turn of the event loop for offers and answers, in seconds. As long as a room's share, because the negotiations of
admitted participants must not fall behind new connections."""


class EmbeddedMediaNode(ABC):
    """Base class of the media nodes (SFUs) that run inside the signaling process. The caller must await `close()`."""

    kinds: frozenset[Kind] = frozenset({"audio", "video"})
    data_channels = False
    is_native = False
    """Whether this is the native engine, which takes simulcast, and for which other nodes can translate offers."""
    max_sections = MAX_SECTIONS
    """Maximum number of media sections in an SDP."""
    pipe_addresses: tuple[str, ...] = ()
    discovered_addresses: tuple[str, ...] = ()
    """Public IP addresses that their source, such as media.stun_server, has reported last."""
    announced_addresses: tuple[tuple[str, int], ...] = ()
    """IP address and port of the ICE candidates in new offers and answers. Empty for an engine without a fixed port."""
    _own_addresses: tuple[str, ...] = ()
    """Addresses of the media port as `host:port`, including those that clients are not told."""
    codecs: Sequence[Codec]
    """Codecs of the engine in order of preference."""

    def __init__(self, node: str, events: MediaEventListener) -> None:
        self.node = node
        self._events = events
        self._transports: dict[SfuTransportId, Transport] = {}
        self._rooms: dict[str, set[SfuTransportId]] = {}
        self._room_numbers: dict[str, int] = {}
        """Positive numbers of the rooms in `_rooms`, in the order of their first transports."""
        self._next_room_number = count(1).__next__
        self._producers: dict[tuple[str, str], Producer] = {}
        self._consumers: dict[tuple[str, str], Consumer] = {}
        self._consumers_by_producer: dict[tuple[str, str], dict[str, Consumer]] = {}
        """Map from (room, producer id) to the consumers by their id."""
        self._piped: dict[str, set[str]] = {}
        """Ids of the producers that come from other nodes, by room."""
        self._to_reassign: dict[Transport, None] = {}
        self._to_forward: dict[tuple[str, str], None] = {}
        """Producers, as (room, id), whose forwarding is updated at the end of this event-loop turn. Changes are batched, because
        one request may affect a thousand consumers."""
        self._to_route: dict[Consumer, None] = {}
        """Consumers whose source or media section may have changed in this turn. Their producers are in `_to_forward`."""
        self._tasks = TaskSet()
        self._turns = TurnShare(seconds=NEGOTIATION_SHARE_SECONDS)
        self._large_negotiations = WeakValueDictionary[str, asyncio.Semaphore]()
        self._forwarded = 0
        self.outcomes = ConnectionOutcomes()
        self.failure_count = 0
        """Number of failures of connections, before or after they were established."""
        self._closed = False
        self.limitations: list[MediaHealthIssue] = []
        """Fallbacks that were necessary at startup, such as another port or engine, for the health report."""

    @abstractmethod
    def _new_connection(self, handle: SfuTransportId, on_state: OnState, on_layers: OnLayersChanged) -> MediaConnection:
        """Create the engine's WebRTC peer connection for a transport, with callbacks for state and simulcast layer changes."""

    def send_data(  # noqa: B027
        self,
        room: str,
        to: Sequence[SfuTransportId],
        label: str,
        data: bytes,
        is_text: bool,
        sender: SfuTransportId | None = None,
    ) -> None:
        """Send a data channel message. Does nothing for an engine without data channels."""

    def throttle_data(self, room: str, sender: SfuTransportId, penalty: int) -> None:  # noqa: B027
        """Slow down the sender of data channel messages. Does nothing for an engine without data channels."""

    def send_track(self, room: str, producer: str, pipe: PipeEnd) -> None:  # noqa: B027
        """Open the sending end of a pipe. Does nothing for an engine without pipes."""

    def receive_track(  # noqa: B027
        self, room: str, producer: str, kind: Kind, paused: bool, speaker: str, pipe: PipeEnd
    ) -> None:
        """Open the receiving end of a pipe. Does nothing for an engine without pipes."""

    def close_pipe(self, room: str, pipe: int) -> None:  # noqa: B027
        """Close this node's end of a pipe. Does nothing for an engine without pipes."""

    def _update_pipes(self, room: str, producer: Producer, paused: bool) -> None:  # noqa: B027
        """Update the pipes of a producer or of its backup codec, after a change of its source, pause or consumers."""

    def _update_speaker_detection(self, room: str, producer: Producer) -> None:  # noqa: B027
        """Update the engine's active speaker detection, if it has one, after a microphone was connected, paused or resumed."""

    def _update_cache(self, producer: Producer, paused: bool) -> None:  # noqa: B027
        """Tell an engine that caches video for new consumers whether a producer is paused."""

    def announce(self, advertised: Sequence[str]) -> Sequence[str]:
        """Replace the advertised IP addresses, and return those that need a restart. Does nothing without a fixed port."""
        return ()

    @property
    def all_addresses(self) -> tuple[str, ...]:
        """Announced and then bound addresses of the media port, as `host:port`. Empty for an engine without a fixed port."""
        return self._own_addresses

    # negotiation

    def describe_client(self, handle: SfuTransportId, identity: str, address: str) -> None:
        if not self._closed:
            transport = self._ensure_transport(handle)
            transport.identity, transport.address = identity, address

    async def accept_offer(self, handle: SfuTransportId, direction: Direction, sdp: str) -> SdpWithConsumerMids:
        transport = self._ensure_transport(handle)
        async with transport.lock, self._queue(handle.room, is_large=len(sdp) > LARGE_SDP_BYTES):
            await self._wait_for_turn(transport)
            transport.check_open()
            try:
                offer = Offer.parse(sdp, self.codecs, data=self.data_channels, max_sections=self.max_sections)
                if transport.was_answered and offer.is_stopped:
                    self._close_connection(transport, "new")
                    return SdpWithConsumerMids(sdp=reject_all(offer), consumers={})
                offer.require(self.codecs)
            except SdpError as error:
                raise _to_bad_sdp(error) from error
            translated = TranslatedOffer.of(offer, sdp, simulcast=self.is_native)
            result = await self._answer(transport, direction, translated)
            return replace(result, sdp=set_stream_ids(complete_answer(offer, result.sdp), result.streams))

    async def apply_offer(
        self, handle: SfuTransportId, direction: Direction, offer: TranslatedOffer
    ) -> SdpWithConsumerMids:
        """Apply an offer that the room's owner has translated. See `palaver.cluster.rooms.media.rpc.TranslatedNegotiation`."""
        transport = self._ensure_transport(handle)
        async with transport.lock, self._queue(handle.room, is_large=offer.size > LARGE_SDP_BYTES):
            await self._wait_for_turn(transport)
            transport.check_open()
            return await self._answer(transport, direction, offer)

    async def _answer(self, transport: Transport, direction: Direction, offer: TranslatedOffer) -> SdpWithConsumerMids:
        """Apply an offer, and return the engine's answer. The caller must hold the transport's lock."""
        connection = transport.connection
        if connection is None or not connection.can_answer(offer):
            connection = self._create_connection(transport)
        connection.hangs_on_close |= offer.origin == "FFmpeg"
        with self._use_connection(transport, connection):
            if transport.connection is None or transport.connection is connection:
                answer = await connection.answer(offer, direction)
            else:
                answer = await connection.take_over(transport.connection, offer, direction)
        transport.was_answered = True
        if offer.is_local:
            answer = local_candidates.add_candidates(answer, self._own_addresses)
        described = transport.describe(answer, self.max_sections)
        await self._flush_candidates(transport)
        return described

    async def make_offer(
        self, handle: SfuTransportId, restart: Restart | None = None, channels: DataChannels = ()
    ) -> SdpWithConsumerMids:
        transport = self._ensure_transport(handle)
        async with transport.lock, self._queue(handle.room, is_large=len(transport.consumers) > LARGE_SDP_CONSUMERS):
            await self._wait_for_turn(transport)
            transport.check_open()
            connection = transport.connection
            if connection is None or connection.state in ("failed", "closed") or restart == "connection":
                connection = self._create_connection(transport)
            with self._use_connection(transport, connection):
                is_new = connection is not transport.connection
                consumers = transport.consumers.values() if is_new else transport.unassigned_consumers()
                kinds = [consumer.kind for consumer in consumers]
                if len(kinds) > (space := self.max_sections - connection.section_count):
                    kinds = sorted(kinds)[: max(0, space)]  # audio comes first, and the result shows who has no section
                offer = await connection.offer(kinds, restarts_ice=restart == "ice", channels=channels)
            result = transport.describe(offer, self.max_sections)
            return replace(result, sdp=set_stream_ids(offer, result.streams))

    async def accept_answer(self, handle: SfuTransportId, sdp: str) -> None:
        await self.apply_answer(handle, sdp)

    async def apply_answer(self, handle: SfuTransportId, answer: Description | str) -> None:
        """Apply a client's answer, which the room's owner may have parsed already."""
        transport = self._transports.get(handle)
        if transport is None:
            return
        size = len(answer if isinstance(answer, str) else answer.text)
        async with transport.lock, self._queue(handle.room, is_large=size > LARGE_SDP_BYTES):
            await self._wait_for_turn(transport)
            try:
                if isinstance(answer, str):
                    answer = Description.parse(answer, max_sections=self.max_sections)
            except SdpError as error:
                raise _to_bad_sdp(error) from error
            if transport.connection is None:
                raise BadSdp("this transport has no offer to answer")
            try:
                await transport.connection.accept(answer)
            finally:
                self._reassign_sections(transport)
            await self._flush_candidates(transport)

    def _queue(self, room: str, *, is_large: bool) -> AbstractAsyncContextManager[None]:
        """Return the context of a negotiation, in which one with a large SDP waits for the room's other large ones."""
        if not is_large:
            return nullcontext()
        return self._large_negotiations.setdefault(room, asyncio.Semaphore(LARGE_NEGOTIATIONS))

    async def _wait_for_turn(self, transport: Transport) -> None:
        # Running calls go first. First offers follow by room, so that a rush completes some calls instead of starting all.
        await self._turns.wait(0 if transport.was_answered else self._room_numbers.get(transport.handle.room, 0))

    def add_candidates(self, handle: SfuTransportId, candidates: Sequence[Candidate]) -> None:
        transport = self._transports.get(handle)
        if transport is None or not transport.buffer_candidates(candidates):
            return
        self._tasks.start(self._trickle(transport), f"candidates of {handle.peer}/{handle.transport}")

    # producers and consumers

    def produce(
        self, handle: SfuTransportId, producer: str, kind: Kind, mid: str | None, paused: bool, is_voice: bool = False
    ) -> None:
        if self._closed or kind not in self.kinds:
            return
        if producer in self._piped.get(handle.room, ()):
            self._remove_producer(handle.room, producer)
        if (handle.room, producer) in self._producers:
            return
        transport = self._ensure_transport(handle)
        entry = Producer(producer, kind, mid, paused, transport, handle.peer if is_voice else "")
        self._producers[handle.room, producer] = transport.producers[producer] = entry
        self._reassign_sections(transport)

    def consume(
        self, handle: SfuTransportId, consumer: str, producer: str, kind: Kind, paused: bool, sync_group: str = ""
    ) -> str | None:
        if self._closed or kind not in self.kinds:
            return None
        existing = self._consumers.get((handle.room, consumer))
        if existing is not None:
            return existing.mid
        transport = self._ensure_transport(handle)
        entry = Consumer(consumer, producer, kind, paused, transport, sync_group)
        self._consumers[handle.room, consumer] = transport.consumers[consumer] = entry
        self._consumers_by_producer.setdefault((handle.room, producer), {})[consumer] = entry
        if transport.has_free_section(kind, sync_group):
            self._reassign_sections(transport)
        return entry.mid

    def pause_producer(self, room: str, producer: str, paused: bool) -> None:
        entry = self._producers.get((room, producer))
        if entry is not None:
            entry.paused = paused
            self._schedule_forwarding(room, [producer])

    def move_producer(self, room: str, producer: str, mid: str) -> None:
        entry = self._producers.get((room, producer))
        if entry is not None and entry.transport is not None:
            entry.wanted_mid, entry.mid = mid, None
            self._reassign_sections(entry.transport)

    def pause_consumer(self, room: str, consumer: str, paused: bool) -> None:
        entry = self._consumers.get((room, consumer))
        if entry is not None:
            entry.paused = paused
            self._schedule_routing(room, [entry])

    def set_layers(self, room: str, consumer: str, spatial: int, temporal: int, priority: int) -> None:
        entry = self._consumers.get((room, consumer))
        if entry is not None:
            entry.layers = LayerLimits(spatial, temporal, priority)
            if entry.mid is not None and entry.transport.connection is not None:
                entry.transport.connection.set_layers(entry.mid, entry.layers)

    def pad_consumer(self, room: str, consumer: str, codec: str) -> None:
        entry = self._consumers.get((room, consumer))
        if entry is not None:
            entry.padding_codec = codec
            self._schedule_routing(room, [entry])

    def close_producer(self, room: str, producer: str) -> None:
        for consumer in list(self._consumers_of(room, producer)):
            self.close_consumer(room, consumer.id)
        self._remove_producer(room, producer)

    def close_consumer(self, room: str, consumer: str) -> None:
        entry = self._consumers.pop((room, consumer), None)
        if entry is not None:
            entry.transport.close_consumer(entry)
            consumers = self._consumers_by_producer[room, entry.producer]
            del consumers[consumer]
            if not consumers:
                del self._consumers_by_producer[room, entry.producer]
            entry.mid = entry.downtrack = None
            self._schedule_routing(room, [entry])
            self._to_reassign[entry.transport] = None

    def close_transport(self, handle: SfuTransportId) -> None:
        """Close a transport with its producers, their consumers, and its own consumers."""
        transport = self._transports.pop(handle, None)
        if transport is None:
            return
        transport.closed = True
        self._rooms[handle.room].remove(handle)
        if not self._rooms[handle.room]:
            del self._rooms[handle.room], self._room_numbers[handle.room]
        for consumer in list(transport.consumers):
            self.close_consumer(handle.room, consumer)
        for producer in list(transport.producers):
            self.close_producer(handle.room, producer)
        if handle.room not in self._rooms:  # a room whose owner is gone ends by closing its transports
            for producer in [*self._piped.get(handle.room, ())]:
                self.close_producer(handle.room, producer)
        if transport.connection is not None:
            self._close_later(transport.connection)
            transport.connection = None
            self._report_state(handle, "closed")

    def keep_only(
        self, room: str, transports: Sequence[SfuTransportId], producers: Sequence[str], consumers: Sequence[str]
    ) -> None:
        for handle in self._rooms.get(room, set()).difference(transports):
            self.close_transport(handle)
        kept_producers, kept_consumers = {*producers}, {*consumers}
        for transport in [self._transports[handle] for handle in self._rooms.get(room, ())]:
            for consumer in [id for id in transport.consumers if id not in kept_consumers]:
                self.close_consumer(room, consumer)
            for producer in [id for id in transport.producers if id not in kept_producers]:
                self.close_producer(room, producer)
        for producer in self._piped.get(room, set()) - kept_producers:
            self.close_producer(room, producer)
        channels: list[tuple[float, SfuTransportId, str]] = []
        for handle in transports:
            connection = self._transports[handle].connection if handle in self._transports else None
            self._report_state(handle, "failed" if connection is None else connection.state)
            if connection is not None:
                channels += [(opened_at, handle, label) for label, opened_at in connection.data_channels.items()]
        # The order decides which of a client's channels with one label is used, and the new owner must choose the same.
        for _, handle, label in sorted(channels, key=lambda channel: channel[0]):
            asyncio.get_running_loop().call_soon(self._events.data_channel, handle, label, True)

    def issues(self) -> Sequence[MediaHealthIssue]:
        """Return the current problems of this media node."""
        return self.limitations

    def thread_loads(self) -> list[float]:
        """Return the busy share of each of the engine's own threads, from 0 to 1."""
        return []

    @property
    def transport_count(self) -> int:
        return len(self._transports)

    def stats(self) -> dict[str, int]:
        connections = [t.connection for t in self._transports.values() if t.connection is not None]
        return {
            "transports": len(connections),
            "producers": len(self._producers) - sum(map(len, self._piped.values())),
            "consumers": len(self._consumers),
            "framesForwarded": self._forwarded + sum(connection.forwarded for connection in connections),
        }

    async def close(self) -> None:
        """Close all transports, and wait until their resources are released."""
        self._closed = True
        for handle in list(self._transports):
            self.close_transport(handle)
        while self._tasks:
            await asyncio.wait(self._tasks)

    # details

    def _remove_producer(self, room: str, producer: str) -> None:
        """Remove a producer, if it exists. Its consumers stay, and wait for another producer with the same id."""
        entry = self._producers.pop((room, producer), None)
        if entry is None:
            return
        if entry.source is not None:
            entry.source.reset()  # the section may carry another producer next
        self._schedule_forwarding(room, [producer])
        self._schedule_routing(room, self._consumers_of(room, producer))
        if entry.transport is not None:
            entry.transport.producers.pop(producer, None)
            self._reassign_sections(entry.transport)
        else:
            self._piped[room].remove(producer)
            if not self._piped[room]:
                del self._piped[room]

    def _ensure_transport(self, handle: SfuTransportId) -> Transport:
        if handle not in self._transports:
            if self._closed:
                raise MediaUnavailable("the media node is shutting down")
            self._transports[handle] = Transport(handle)
            self._rooms.setdefault(handle.room, set()).add(handle)
            self._room_numbers.setdefault(handle.room, self._next_room_number())
        return self._transports[handle]

    def _create_connection(self, transport: Transport) -> MediaConnection:
        def on_state(connection: MediaConnection, state: TransportState) -> None:
            if transport.connection is not connection:
                return
            self.failure_count += state == "failed" and connection.outcome == "connected"
            if state == "closed":  # the client has closed the connection
                self._close_connection(transport, state)
            else:
                self._report_state(transport.handle, state)

        def on_layers(
            connection: MediaConnection, mid: str, spatial: int, temporal: int, reason: LayerReason, overloaded: bool
        ) -> None:
            for consumer in transport.consumers.values() if transport.connection is connection else ():
                if consumer.mid == mid:
                    if reason == "codec" and not consumer.lacks_codec:
                        consumer.lacks_codec = True
                        self._schedule_routing(transport.handle.room, [consumer])
                    self._events.consumer_layers(
                        transport.handle.room, consumer.id, spatial, temporal, reason, overloaded
                    )

        created = self._new_connection(transport.handle, on_state, on_layers)
        created.on_outcome = partial(self._record_outcome, transport)
        return created

    def _record_outcome(
        self, transport: Transport, outcome: Outcome | None, path: Path, started_at: float, cause: str
    ) -> None:
        attempt = Attempt(transport.handle.room, transport.identity, transport.address, started_at, path, cause=cause)
        self.failure_count += outcome == "failed"
        if outcome is None:
            self.outcomes.record_path(attempt, time.monotonic())
        else:
            self.outcomes.record(outcome, attempt, time.monotonic())

    @contextmanager
    def _use_connection(self, transport: Transport, connection: MediaConnection) -> Iterator[None]:
        """Make `connection` the transport's peer connection if the `with` block succeeds. Close a new connection on failure."""
        old = transport.connection
        try:
            yield
            transport.check_open()
        except BaseException:
            if connection is not old:
                self._close_later(connection)
            transport.check_open()
            raise
        if transport.connection is not connection:
            if transport.connection is not None:
                self._close_later(transport.connection)
            transport.connection = connection
            self._report_state(transport.handle, "new")
            if connection.state != "new":
                self._report_state(transport.handle, connection.state)
        self._reassign_sections(transport)

    def _close_connection(self, transport: Transport, state: TransportState) -> None:
        """Close a transport's connection, if any, and report `state`. The transport can be used again."""
        if transport.connection is not None:
            self._close_later(transport.connection)
            transport.connection = None
            self._reassign_sections(transport)
            self._report_state(transport.handle, state)

    def _close_later(self, connection: MediaConnection) -> None:
        self._forwarded += connection.forwarded
        self._tasks.start(connection.close(), "closing a connection")

    def _reassign_sections(self, transport: Transport) -> None:
        """Match a transport's producers and consumers to its media sections again, and update the affected forwarding."""
        # Consumers usually begin paused, and are routed when they resume.
        moved = [consumer for consumer in transport.assign() if consumer.feed is not None or not consumer.paused]
        unpadded = [consumer for consumer in transport.consumers.values() if consumer.padding_codec]
        self._schedule_forwarding(transport.handle.room, transport.producers)
        self._schedule_routing(transport.handle.room, [*moved, *unpadded])

    def _schedule_forwarding(self, room: str, producers: Iterable[str]) -> None:
        """Schedule an update of the engine's state of these producers, for the end of this event-loop turn."""
        for producer in producers:
            if not self._to_forward:
                asyncio.get_running_loop().call_soon(self._update_forwarding)
            self._to_forward[room, producer.removesuffix(BACKUP_SUFFIX)] = None

    def _schedule_routing(self, room: str, consumers: Iterable[Consumer]) -> None:
        """Schedule an update of the media that these consumers get. The other consumers of their producers are not visited."""
        for consumer in consumers:
            self._schedule_forwarding(room, [consumer.producer])
            self._to_route[consumer] = None

    def _update_forwarding(self) -> None:
        """Apply the changes of this turn. They belong to any rooms, so an exception for one change must not drop the others."""
        transports, self._to_reassign = self._to_reassign, {}
        for transport in transports:
            try:
                self._reassign_sections(transport)
            except Exception:
                log.exception("cannot assign the media sections of a transport", extra={"room": transport.handle.room})
        producers, self._to_forward = self._to_forward, {}
        consumers, self._to_route = self._to_route, {}
        for room, name in producers:
            consumers.update(dict.fromkeys(self._consumers_to_reroute(room, name)))
        # All old feeds end first, because a media section may pass from one consumer to another.
        for step in (self._end_old_feed, self._start_feed):
            for consumer in consumers:
                try:
                    step(consumer)
                except Exception:
                    room = consumer.transport.handle.room
                    log.exception("cannot update the source of a consumer", extra={"room": room})
        for room, name in producers:
            try:
                self._update_producer(room, name)
            except Exception:
                log.exception("cannot update a producer", extra={"room": room})

    def _consumers_to_reroute(self, room: str, name: str) -> Iterable[Consumer]:
        """Return all consumers of a producer if its pause or its sources have changed since the last call, otherwise none."""
        producer, backup = self._producers.get((room, name)), self._producers.get((room, name + BACKUP_SUFFIX))
        if producer is None:
            return ()
        before = producer.routed_as
        producer.routed_as = producer.paused, producer.source, None if backup is None else backup.source
        return () if producer.routed_as == before else self._consumers_of(room, name)

    def _producer_for(self, consumer: Consumer) -> Producer | None:
        """Return the producer that a consumer receives, or that of the backup codec if the client lacks the main one."""
        room = consumer.transport.handle.room
        backup = self._producers.get((room, consumer.producer + BACKUP_SUFFIX)) if consumer.lacks_codec else None
        return self._producers.get((room, consumer.producer)) if backup is None or backup.source is None else backup

    def _wanted_feed(self, consumer: Consumer) -> tuple[IncomingSection, OutgoingSection] | None:
        """Return the sections between which a consumer's media are to be forwarded, or None if it gets no media now."""
        main = self._producers.get((consumer.transport.handle.room, consumer.producer))
        if main is None or main.paused or consumer.paused or consumer.downtrack is None:
            return None
        source = (self._producer_for(consumer) or main).source
        return None if source is None else (source, consumer.downtrack)

    def _end_old_feed(self, consumer: Consumer) -> None:
        if consumer.feed is not None and consumer.feed != self._wanted_feed(consumer):
            (source, downtrack), consumer.feed = consumer.feed, None
            source.remove_downtrack(downtrack)

    def _start_feed(self, consumer: Consumer) -> None:
        """Start to forward media to a consumer that is to get them, or send the padding that it needs for a paused producer."""
        if consumer.feed is None and (feed := self._wanted_feed(consumer)) is not None:
            source, downtrack = consumer.feed = feed
            source.add_downtrack(downtrack)
        elif consumer.padding_codec and consumer.mid is not None:
            producer = self._producers.get((consumer.transport.handle.room, consumer.producer))
            connection = consumer.transport.connection if producer is not None and producer.paused else None
            if connection is not None and connection.pad(consumer.mid, consumer.padding_codec):
                consumer.padding_codec = ""

    def _update_producer(self, room: str, name: str) -> None:
        """Pass the state of a producer and of its backup codec to the engine."""
        producer, backup = self._producers.get((room, name)), self._producers.get((room, name + BACKUP_SUFFIX))
        paused = producer is None or producer.paused
        for entry in filter(None, (producer, backup)):
            self._update_pipes(room, entry, paused)
            if entry.source is not None:
                self._update_cache(entry, paused)
        if producer is not None and producer.source is not None and producer.speaker:
            self._update_speaker_detection(room, producer)

    def _consumers_of(self, room: str, producer: str) -> Iterable[Consumer]:
        return self._consumers_by_producer.get((room, producer), {}).values()

    async def _trickle(self, transport: Transport) -> None:
        async with transport.lock:
            await self._flush_candidates(transport)

    async def _flush_candidates(self, transport: Transport) -> None:
        if transport.connection is not None and transport.connection.identity and not transport.closed:
            await transport.connection.trickle(transport.take_candidates())

    def _report_state(self, handle: SfuTransportId, state: TransportState) -> None:
        asyncio.get_running_loop().call_soon(self._events.transport_state, handle, state)


def _to_bad_sdp(error: SdpError) -> BadSdp:
    return (
        CodecUnsupported(str(error))
        if isinstance(error, NoUsableMedia)
        else BadSdp(str(error), error.line, error.limit)
    )
