"""Media node with the native engine, which forwards packets without decoding them, over a single port.

The engine sees a rewritten form of each client's SDP; see `translation.py` and `agreement.py` in `protocol/sdp/`.
"""

import asyncio
import ipaddress
import logging
import time
from collections import deque
from collections.abc import Callable, Sequence
from itertools import count
from typing import TYPE_CHECKING, Any, Final, assert_never, cast

import msgspec
from msgspec import Struct

from palaver.base.forks import parent_only_ports
from palaver.media._engine import (
    ChannelBroken,
    ChannelChanged,
    Engine,
    EngineRestarted,
    InvalidInput,
    LayersChanged,
    MessageReceived,
    MessageTooLarge,
    PathChanged,
    PipeClosed,
    PipeSilent,
    QualityChanged,
    RemoteBackpressure,
    RequestCompleted,
    RequestRefused,
    SpeakersChanged,
    StateChanged,
)
from palaver.media.addresses import (
    announced_hosts,
    bound_addresses,
    engine_addresses,
    pipe_addresses,
    unserved_addresses,
)
from palaver.media.connection import LayerLimits, MediaConnection, is_incoming
from palaver.media.embedded import EmbeddedMediaNode, MediaHealthIssue, OnLayersChanged, OnState
from palaver.media.pipes import Pipes
from palaver.media.shards import ShardPlacement, ShardSpeakers
from palaver.media.transport import Producer
from palaver.protocol.sdp import Description, NegotiatedSections, SdpError, Section
from palaver.protocol.sdp.codecs import NATIVE_CODECS
from palaver.protocol.sdp.later_offers import LaterOffers
from palaver.protocol.sdp.local_candidates import replace_candidates
from palaver.protocol.sdp.text import MAX_NATIVE_SECTIONS
from palaver.protocol.sdp.translation import TranslatedOffer
from palaver.rooms.tracks import BACKUP_SUFFIX, MAX_LAYER, DataChannels
from palaver.signaling.ports import (
    BadSdp,
    Candidate,
    Direction,
    Kind,
    MediaEventListener,
    MediaUnavailable,
    PipeEnd,
    SfuTransportId,
)

if TYPE_CHECKING:
    from palaver.media._engine import _Event, _PeerEvent

log = logging.getLogger(__name__)

FAILURE_REPORT_SECONDS: Final = 3600.0
"""Time for which a crash of the engine stays in the node's health report, in seconds."""
TURN_SECONDS: Final = 0.002
"""Time after which the remaining events of the engine wait for the next turn of the event loop, in seconds."""


class NativeMediaNode(EmbeddedMediaNode):
    """Media node that listens on `addresses`; empty: all addresses of the host except loopback.

    Behind NAT or in a container, clients receive the `advertised` addresses and the `advertised_port` instead. Raises OSError
    if the port is in use. The engine has one shard for each of `threads`.
    """

    codecs = NATIVE_CODECS
    is_native = True
    data_channels = True
    max_sections = MAX_NATIVE_SECTIONS

    def __init__(
        self,
        node: str,
        events: MediaEventListener,
        addresses: Sequence[str] = (),
        *,
        port: int = 0,
        advertised: Sequence[str] = (),
        advertised_port: int = 0,
        ipv6_prefix: int = 64,
        threads: int = 1,
    ) -> None:
        super().__init__(node, events)
        engine = Engine(
            [ipaddress.ip_address(address) for address in engine_addresses(addresses, advertised)],
            port=port,
            advertised=[ipaddress.ip_address(address) for address in advertised],
            advertised_port=advertised_port,
            ipv6_prefix=ipv6_prefix,
            shards=threads,
        )
        self._engine = AsyncEngineWrapper(engine, events)
        self._pipes = self._engine.pipes
        self.pipe_addresses = self._own_addresses = pipe_addresses(engine.addresses)
        self._chosen, self._bound = addresses, bound_addresses(addresses, advertised)
        parent_only_ports[self] = self._bound, engine.port
        self._announced_port = advertised_port or engine.port
        self.announced_addresses = self._candidates_for(advertised)

    def announce(self, advertised: Sequence[str]) -> Sequence[str]:
        unserved = unserved_addresses(self._bound, self._chosen, advertised)
        candidates = self._candidates_for([address for address in advertised if address not in unserved])
        if candidates and candidates != self.announced_addresses:
            self.announced_addresses = self._engine.changed_candidates = candidates
            addresses = (*candidates, *((host, self.port) for host in self._bound))
            self._own_addresses = pipe_addresses((ipaddress.ip_address(host), port) for host, port in addresses)
            if self.pipe_addresses:  # otherwise pipes are switched off
                self.pipe_addresses = self._own_addresses
        return unserved

    def _candidates_for(self, advertised: Sequence[str]) -> tuple[tuple[str, int], ...]:
        return tuple((host, self._announced_port) for host in announced_hosts(self._bound, advertised))

    def _new_connection(
        self, handle: SfuTransportId, on_state: OnState, on_layers: OnLayersChanged
    ) -> NativeConnection:
        return NativeConnection(self._engine, handle, on_state, on_layers)

    def _update_speaker_detection(self, room: str, producer: Producer) -> None:
        cast("_IncomingSection", producer.source).set_speaker(None if producer.paused else (room, producer.speaker))

    def _update_cache(self, producer: Producer, paused: bool) -> None:
        cast("_IncomingSection", producer.source).set_paused(paused)

    def add_candidates(self, handle: SfuTransportId, candidates: Sequence[Candidate]) -> None:
        """Ignore the client's candidates: the node has a fixed port and only answers connectivity checks (RFC 8445 § 2.5)."""

    def send_track(self, room: str, producer: str, pipe: PipeEnd) -> None:
        # A node sends only the tracks of its own publishers, so that no track circles between nodes.
        if not self._closed and pipe.id not in self._pipes and producer not in self._piped.get(room, ()):
            entry = self._producers.get((room, producer))
            publisher = None if entry is None or entry.transport is None else self._peer(entry.transport.handle)
            self._engine.start_reading()
            self._pipes.open_sending(room, producer, pipe, publisher)
            self._schedule_forwarding(room, [producer])

    def receive_track(self, room: str, producer: str, kind: Kind, paused: bool, speaker: str, pipe: PipeEnd) -> None:
        if self._closed or pipe.id in self._pipes:
            return
        if producer not in self._piped.get(room, ()):
            self._remove_producer(room, producer)
            self._producers[room, producer] = Producer(producer, kind, None, paused, None, speaker)
            self._piped.setdefault(room, set()).add(producer)
        entry = self._producers[room, producer]
        entry.paused = paused
        self._engine.start_reading()
        section = self._pipes.open_receiving(room, producer, pipe)
        if entry.source is None or cast("_IncomingSection", entry.source).section != section:
            entry.source = _IncomingSection(self._engine.engine, kind, section)
        self._schedule_forwarding(room, [producer])

    def close_pipe(self, room: str, pipe: int) -> None:
        if self._pipes.room_of(pipe) == room:
            self._pipes.close(pipe)

    def keep_only(
        self, room: str, transports: Sequence[SfuTransportId], producers: Sequence[str], consumers: Sequence[str]
    ) -> None:
        super().keep_only(room, transports, producers, consumers)
        self._pipes.keep_only(room, {*producers})

    def _remove_producer(self, room: str, producer: str) -> None:
        super()._remove_producer(room, producer)
        self._pipes.close_producer(room, producer)

    def _update_pipes(self, room: str, producer: Producer, paused: bool) -> None:
        source = cast("_IncomingSection | None", producer.source)
        if source is None or producer.transport is not None:
            self._pipes.update(room, producer.id, None if source is None or paused else source.section, False)
            return
        # A pause of the producer does not end the demand, so that the first words after it need not wait for a round trip.
        consumers = self._consumers_of(room, producer.id.removesuffix(BACKUP_SUFFIX)) if paused else ()
        is_wanted = source.downtrack_count > 0 or any(
            not consumer.paused and self._producer_for(consumer) is producer for consumer in consumers
        )
        self._pipes.update(room, producer.id, None, is_wanted)

    def send_data(
        self,
        room: str,
        to: Sequence[SfuTransportId],
        label: str,
        data: bytes,
        is_text: bool,
        sender: SfuTransportId | None = None,
    ) -> None:
        peers = [peer for handle in to if (peer := self._peer(handle)) is not None]
        source = None if sender is None else self._peer(sender)
        remote_sender = None if sender is None or sender in self._transports else msgspec.msgpack.encode(sender)
        self._engine.engine.send(peers, label, data, is_text, source, remote_sender)

    def throttle_data(self, room: str, sender: SfuTransportId, penalty: int) -> None:
        if (peer := self._peer(sender)) is not None:
            self._engine.engine.throttle(peer, penalty)

    def _peer(self, handle: SfuTransportId) -> int | None:
        """Return the engine's id for the client of a transport, or None if the transport has no connection."""
        transport = self._transports.get(handle)
        connection = None if transport is None else transport.connection
        return connection.peer if isinstance(connection, NativeConnection) else None

    @property
    def port(self) -> int:
        """Port on which the engine receives the media of all clients, by UDP and TCP."""
        return self._engine.engine.port

    def issues(self) -> Sequence[MediaHealthIssue]:
        issues = [*self.limitations]
        crashed_at = self._engine.crashed_at
        if crashed_at is not None and time.monotonic() - crashed_at < FAILURE_REPORT_SECONDS:
            what = "a thread of the media engine has crashed within the last hour, and its calls had to reconnect"
            cure = 'report the error from the log, or set media.engine = "aiortc" for now'
            issues.append(MediaHealthIssue(what, cure))
        are_full = [meter.current.is_full for meter in self._engine.placement.meters()]
        if any(are_full) and not all(are_full):  # otherwise the whole node is reported as full
            what = "a thread of the media engine is overloaded, so its calls may lose packets"
            cure = "new connections use other threads; lower the bitrates, or stop programs that compete for the cores"
            issues.append(MediaHealthIssue(what, cure))
        return issues

    def thread_loads(self) -> list[float]:
        return [meter.shares["media_thread"] for meter in self._engine.placement.meters()]

    def stats(self) -> dict[str, int]:
        engine = self._engine.engine
        pipe_bytes_sent, pipe_bytes_received = engine.pipe_bytes
        busy_micros = engine.busy_micros
        return super().stats() | {
            "framesForwarded": engine.forwarded,
            "busyMicros": sum(busy_micros) // len(busy_micros),  # the mean, because new rooms go to the lightest thread
            "shards": len(busy_micros),
            "overloadedShards": sum(self._engine.overloaded()),
            "videosLimited": engine.limited_videos,
            "videoPacketsShed": engine.shed_packets,
            "socketDrops": engine.socket_drops,
            "datagramsRedirected": engine.redirected,
            "bytesSent": engine.bytes_sent,
            "pipes": len(self._pipes),
            "pipeBytesSent": pipe_bytes_sent,
            "pipeBytesReceived": pipe_bytes_received,
        }

    async def close(self) -> None:
        await super().close()
        self._engine.close()
        parent_only_ports.pop(self, None)


class AsyncEngineWrapper:
    """asyncio wrapper of the native engine, which dispatches replies and events on the loop of the first peer or pipe."""

    def __init__(self, engine: Engine, events: MediaEventListener) -> None:
        self.engine = engine
        self._events = events
        self._numbers = count(1)
        self.placement = ShardPlacement(lambda: engine.busy_micros, self.overloaded, time.monotonic)
        self.pipes = Pipes(self.engine, self.placement)
        self._speakers = ShardSpeakers()
        self._requests: dict[int, tuple[int, asyncio.Future[str]]] = {}
        """Peer and reply of each pending request, by its number."""
        self._peers: dict[int, NativeConnection] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._batch: deque[_Event] = deque()
        """Events that were taken from the engine and are not handled yet."""
        self._closed = False
        self.changed_candidates: Sequence[tuple[str, int]] = ()
        """Addresses that replace the engine's own candidates in its SDP. As behind NAT, the engine need not know them."""
        self.crashed_at: float | None = None
        """Time at which a shard was last restarted after a crash, in monotonic seconds. None if none has crashed."""

    def overloaded(self) -> list[bool]:
        """Return for each shard whether it sheds video or is behind with its work."""
        return self.engine.overloaded

    def start_reading(self) -> None:
        """Dispatch the engine's events on the running loop from now on."""
        if self._loop is None:
            self._loop = asyncio.get_running_loop()
            self._loop.add_reader(self.engine.fileno(), self._on_readable)

    def new_peer(self, connection: NativeConnection) -> int:
        self.start_reading()
        number = self.placement.new_id(connection.handle.room)
        self._peers[number] = connection
        return number

    async def request(self, method: Callable[..., None], peer: int, *arguments: Any) -> str:
        """Send a request to the engine and return its reply. Raise BadSdp or MediaUnavailable."""
        number = next(self._numbers)
        reply: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._requests[number] = peer, reply
        try:
            method(number, peer, *arguments)
            return await reply
        finally:
            del self._requests[number]

    async def negotiate(self, method: Callable[..., None], peer: int, *arguments: Any) -> str:
        """Request an offer or answer, and return the SDP with the node's present candidates."""
        sdp = await self.request(method, peer, *arguments)
        return replace_candidates(sdp, self.changed_candidates) if self.changed_candidates else sdp

    def close_peer(self, peer: int) -> None:
        if (connection := self._peers.pop(peer, None)) is not None:
            self.engine.end(peer, notify=not (connection.hangs_on_close or connection.is_taken_over))
            self.placement.release(connection.handle.room, peer)

    def close(self) -> None:
        if not self._closed:
            self._closed = True
            self._batch.clear()
            if self._loop is not None:
                self._loop.remove_reader(self.engine.fileno())
            self.engine.close()

    def _on_readable(self) -> None:
        if not self._batch:  # otherwise `_dispatch_batch` is already scheduled
            self._batch.extend(self.engine.events())
            self._dispatch_batch()

    def _dispatch_batch(self) -> None:
        """Handle events in order for one turn's share of time, and schedule the rest. An exception affects only its own event."""
        deadline = time.monotonic() + TURN_SECONDS
        while self._batch:
            event = self._batch.popleft()
            try:
                self._dispatch(event)
            except Exception:
                connection = self._peers.get(getattr(event, "peer", 0))
                fields = {} if connection is None else _log_fields(connection.handle)
                log.exception("cannot handle an event of the media engine: %s", type(event).__name__, extra=fields)
            if self._batch and time.monotonic() >= deadline:
                asyncio.get_running_loop().call_soon(self._dispatch_batch)
                return
        self.engine.acknowledge()

    def _dispatch(self, event: _Event) -> None:
        match event:
            case RequestCompleted():
                self._complete_request(event.request, event.description)
            case RequestRefused(reason=None):
                self._complete_request(event.request, MediaUnavailable("this transport has nothing to offer"))
            case RequestRefused():
                self._complete_request(event.request, BadSdp(f"the description cannot be applied: {event.reason}"))
            case EngineRestarted():
                self._handle_crash(event.shard, event.reason)
            case SpeakersChanged(speakers=speakers):
                self._report_speakers(event.room, event.shard, {name: 10 ** (dbov / 20) for name, dbov in speakers})
            case PipeSilent() | PipeClosed():
                if (room := self.pipes.room_of(event.pipe)) is not None:
                    self._dispatch_pipe_event(room, event)
            case RemoteBackpressure():
                sender = msgspec.msgpack.decode(event.remote_sender, type=SfuTransportId)
                self._events.data_backpressure(sender.room, sender, event.penalty)
            case _:
                if (connection := self._peers.get(event.peer)) is not None:  # otherwise it was closed meanwhile
                    self._dispatch_peer_event(connection, event)

    def _dispatch_pipe_event(self, room: str, event: PipeSilent | PipeClosed) -> None:
        match event:
            case PipeSilent(has_recovered=True):
                # A replacement loses no frame, and makes an owner of any release forget the silence.
                self._events.pipe_lost(room, event.pipe)
            case PipeSilent():
                self._events.pipe_silent(room, event.pipe)
            case PipeClosed():
                self.pipes.close(event.pipe)
                self._events.pipe_lost(room, event.pipe)

    def _dispatch_peer_event(self, connection: NativeConnection, event: _PeerEvent) -> None:
        handle = connection.handle
        match event:
            case MessageReceived():
                self._events.data(handle, event.label, event.data, event.is_text)
            case StateChanged():
                connection.report_state(event.state)
            case PathChanged():
                connection.report_path(event.path)
                self._events.connection_path(handle, event.path)
            case LayersChanged(reason=reason):
                # The protocol reports an overload as "line" with a flag, so a client may ignore the flag.
                known_reason = "line" if reason == "overload" else reason
                temporal = min(event.temporal, MAX_LAYER)  # the engine's own default is 255
                connection.on_layers(connection, event.mid, event.spatial, temporal, known_reason, reason == "overload")
            case QualityChanged():
                self._events.connection_quality(handle, event.loss_percent / 100, event.rtt_ms)
            case InvalidInput() if connection.outcome is None and connection.negotiated_at is not None:
                connection.failure_cause = event.reason  # the state "failed" follows
            case InvalidInput():
                log.info(
                    "closed a media connection because of invalid data from its client: %s",
                    event.reason,
                    extra=_log_fields(handle),
                )
            case ChannelChanged():
                connection.report_data_channel(event.label, event.is_open)
                self._events.data_channel(handle, event.label, event.is_open)
            case ChannelBroken():
                log.info(
                    "closed a media connection, because a reliable data channel cannot deliver all messages: %s",
                    event.reason,
                    extra=_log_fields(handle) | {"label": event.label},
                )
                # Clients do not reopen a channel, but they replace a failed connection.
                self.close_peer(event.peer)
                connection.report_state("failed")
            case MessageTooLarge():
                log.warning(
                    "dropped a data channel message of %d bytes, which exceeds the max-message-size of its receiver",
                    event.size,
                    extra=_log_fields(handle) | {"label": event.label},
                )
            case _:
                assert_never(event)

    def _report_speakers(self, room: str, shard: int, levels: dict[str, float]) -> None:
        combined = self._speakers.update(room, shard, levels)
        self._events.speakers(room, [*combined], [*combined.values()])

    def _handle_crash(self, shard: int, reason: str) -> None:
        """Fail the pending requests of a shard that has restarted without its peers. Their clients will connect again."""
        self.crashed_at = time.monotonic()
        log.error("a thread of the media engine has crashed and was restarted; its calls reconnect: %s", reason)
        for request, (peer, _) in self._requests.items():
            if self.placement.shard_of(peer) == shard:
                self._complete_request(request, MediaUnavailable("the media engine was restarted: send a new offer"))
        for room in self._speakers.rooms_of(shard):
            self._report_speakers(room, shard, {})

    def _complete_request(self, request: int, result: str | Exception) -> None:
        _, reply = self._requests.get(request, (0, None))
        if reply is None or reply.done():
            return
        if isinstance(result, str):
            reply.set_result(result)
        else:
            reply.set_exception(result)


class _OutgoingSection(Struct, eq=False):
    kind: str
    section: tuple[int, str]
    """Id of the section in the engine: peer number and mid."""
    layers: LayerLimits = LayerLimits()


class _IncomingSection:
    def __init__(self, engine: Engine, kind: str, section: tuple[int, str]) -> None:
        self.kind = kind
        self._engine = engine
        self.section = section
        self.downtrack_count = 0
        self._speaker: tuple[str, str] | None = None
        self._paused = False

    def add_downtrack(self, downtrack: _OutgoingSection) -> None:
        self.downtrack_count += 1
        self._engine.subscribe(self.section, downtrack.section)

    def remove_downtrack(self, downtrack: _OutgoingSection) -> None:
        self.downtrack_count -= 1
        self._engine.unsubscribe(self.section, downtrack.section)

    def set_speaker(self, speaker: tuple[str, str] | None) -> None:
        """Register the section for speaker detection as the microphone of (room, peer). None unregisters the section."""
        if speaker != self._speaker:
            self._speaker = speaker
            if speaker is None:
                self._engine.ignore(*self.section)
            else:
                self._engine.listen(*self.section, *speaker)

    def set_paused(self, paused: bool) -> None:
        """Keep the video of a paused or closed producer out of the engine's cache, so that later consumers never see it."""
        if self.kind == "video" and paused != self._paused:
            self._paused = paused
            self._engine.set_paused(*self.section, paused)

    def reset(self) -> None:
        self.set_paused(True)
        self.set_speaker(None)


class NativeConnection(MediaConnection):
    def __init__(
        self, engine: AsyncEngineWrapper, handle: SfuTransportId, on_state: OnState, on_layers: OnLayersChanged
    ) -> None:
        super().__init__(on_state)
        self.sources: dict[str, _IncomingSection] = {}
        self.downtracks: dict[str, _OutgoingSection] = {}
        self._engine = engine
        self.on_layers = on_layers
        self.handle = handle
        self.peer = engine.new_peer(self)
        self.is_taken_over = False
        """Whether the client's peer connection goes on with a replacement. After a DTLS `close_notify`, Firefox would
        never send its tracks again."""
        self._later_offers = LaterOffers()
        self._has_open_offer = False
        self._negotiated_before_offer = self._negotiated

    # --- negotiation ---

    def can_answer(self, offer: TranslatedOffer) -> bool:
        is_extensible = super().can_answer(offer)
        if not self.identity or not self._is_current_peer(offer.transport.identity):
            return is_extensible
        try:
            return self._later_offers.can_apply(offer, self._negotiated, is_extensible=is_extensible)
        except SdpError as error:
            raise BadSdp(str(error), error.line, error.limit) from error

    async def answer(self, offer: TranslatedOffer, direction: Direction, old_state: str | None = None) -> str:
        negotiated = self._negotiated.extend(offer)
        assert negotiated is not None, "the caller has checked can_answer"
        description = negotiated.description(offer)
        answer = await self._engine.negotiate(self._engine.engine.answer, self.peer, description.text, old_state)
        self._check_open()
        for section in description.sections:
            if section.kind != "application":
                self._assign_section(section, direction)
        self._later_offers.record_offer(offer)
        self._store_negotiation(negotiated, description)
        return answer

    async def take_over(self, old: MediaConnection, offer: TranslatedOffer, direction: Direction) -> str:
        assert isinstance(old, NativeConnection), "the connections of a transport belong to one engine"
        if not old._is_current_peer(offer.transport.identity):
            return await self.answer(offer, direction)
        state = await self._engine.request(self._engine.engine.export_state, old.peer, [*old.sources])
        self._check_open()
        answer = await self.answer(offer, direction, state)
        old.is_taken_over = True
        # A sendrecv section carries media both ways only if an earlier offer has given it the other direction.
        for mid, source in old.sources.items():
            if mid not in self.sources and mid in self.downtracks and self.downtracks[mid].kind == source.kind:
                self.sources[mid] = _IncomingSection(self._engine.engine, source.kind, (self.peer, mid))
        for mid, downtrack in old.downtracks.items():
            if mid not in self.downtracks and mid in self.sources and self.sources[mid].kind == downtrack.kind:
                self.downtracks[mid] = _OutgoingSection(downtrack.kind, (self.peer, mid))
        return answer

    async def _make_offer(self, kinds: Sequence[str], restarts_ice: bool, channels: DataChannels) -> str:
        if not self._negotiated.is_plain:
            raise MediaUnavailable("this transport has media sections that only its client can offer")
        offer = await self._engine.negotiate(self._engine.engine.offer, self.peer, kinds, restarts_ice, channels)
        self._check_open()
        self._negotiated_before_offer, self._negotiated = self._negotiated, NegotiatedSections.from_engine_offer(offer)
        known = self.sources.keys() | self.downtracks.keys()
        for section in self._negotiated.engine:
            if section.kind != "application" and section.mid not in known:
                self.downtracks[section.mid] = _OutgoingSection(section.kind, (self.peer, section.mid))
                self._receiving.add(section.mid)  # assumed until the answer arrives
        self._has_open_offer = True
        return offer

    def set_layers(self, mid: str, limits: LayerLimits) -> None:
        downtrack = self.downtracks[mid]
        if limits != downtrack.layers:
            downtrack.layers = limits
            self._engine.engine.prefer(*downtrack.section, *limits)

    def pad(self, mid: str, codec: str) -> bool:
        if self._has_open_offer:
            return False
        self._engine.engine.pad(self.peer, mid, codec)
        return True

    async def close(self) -> None:
        await super().close()
        self._engine.close_peer(self.peer)

    # --- details ---

    def _assign_section(self, section: Section, direction: Direction) -> None:
        """Make an offered section incoming or outgoing. A section whose direction changes becomes both (RFC 8829 § 4.2.3)."""
        mid = section.mid
        if section.direction == "inactive" and (mid in self.sources or mid in self.downtracks):
            return
        if not is_incoming(section, direction):
            if mid not in self.downtracks:
                self.downtracks[mid] = _OutgoingSection(section.kind, (self.peer, mid))
        elif mid not in self.sources:
            self.sources[mid] = _IncomingSection(self._engine.engine, section.kind, (self.peer, mid))

    def _store_negotiation(self, negotiated: NegotiatedSections, remote: Description) -> None:
        self._later_offers.record_description(negotiated, remote)
        super()._store_negotiation(negotiated, remote)

    def _awaits_answer(self) -> bool:
        return self._has_open_offer

    def _is_current_peer(self, identity: tuple[str, ...]) -> bool:
        """Return whether the client's DTLS certificate is unchanged. New ICE credentials alone are only an ICE restart."""
        return _certificates(identity) == _certificates(self.identity)

    def _check_open(self) -> None:
        if self._closed or self.state in ("closed", "failed"):
            raise MediaUnavailable("this connection has ended: create a new one")

    async def _apply_answer(self, answer: Description) -> None:
        self._has_open_offer = False
        try:
            await self._engine.request(self._engine.engine.accept, self.peer, answer.text)
        except BadSdp:  # the engine has dropped the offer with its new sections
            known = {section.mid for section in self._negotiated_before_offer.engine}
            for mid in self.downtracks.keys() - known:
                self._release_section(mid)
            self._negotiated = self._negotiated_before_offer
            raise

    def _release_section(self, mid: str) -> None:
        self.downtracks.pop(mid, None)
        if (source := self.sources.pop(mid, None)) is not None:
            source.reset()


def _log_fields(handle: SfuTransportId) -> dict[str, str]:
    return {"room": handle.room, "peer": handle.peer, "transport": handle.transport}


def _certificates(identity: Sequence[str]) -> list[str]:
    return [line for line in identity if line.startswith("a=fingerprint:")]
