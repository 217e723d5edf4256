"""A participant of a room, with its producers, consumers, transports, statistics and cached replies."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final, Literal, Protocol, TypeVar

import msgspec
from msgspec import Struct, field

from palaver.protocol.events import Event, ProducerClosed
from palaver.protocol.methods.consumer import CreateConsumerResult
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.methods.producer import CreateProducerResult, ProducerInfo, ProducerPauseFlags, description_of
from palaver.protocol.methods.session import PeerInfo
from palaver.protocol.methods.transport import SdpOfferResult
from palaver.protocol.types import (
    Candidate,
    Encoding,
    Kind,
    MediaLoss,
    Params,
    Resolution,
    Role,
    Source,
    layer_sizes,
    spatial_layers,
)
from palaver.rooms.decisions import Table
from palaver.rooms.jobs import AgentHeartbeat
from palaver.rooms.quality_history import QualityHistory, QualitySample
from palaver.rooms.rights import RANK, Grants, MediaRights, is_moderator
from palaver.rooms.timers import Timer, TimerQueue

if TYPE_CHECKING:
    from palaver.rooms.session import SignalingSession


MAX_EARLY_CANDIDATES = 64
"""Maximum number of ICE candidates per sender that are buffered until their offer arrives."""
EARLY_CANDIDATE_SECONDS = 45.0

CandidateBatch = tuple[float, int, list[Candidate | str], bool]
"""Buffered ICE candidates of one request: arrival time, offer generation, candidates, and the end-of-candidates flag."""


class EarlyCandidates:
    """ICE candidates of one sender that arrived before their offer: at most 64, dropped after 45 seconds."""

    __slots__ = ("_timer", "_timers", "batches")

    def __init__(self, timers: TimerQueue, batches: Iterable[CandidateBatch] = ()) -> None:
        self.batches = list(batches)
        """Buffered candidates, oldest first. Read-only for other classes."""
        self._timers = timers
        self._timer: Timer | None = None
        self._schedule_expiry()

    def __bool__(self) -> bool:
        return bool(self.batches)

    def add(self, generation: int, candidates: list[Candidate | str], end: bool, now: float) -> bool:
        """Buffer ICE candidates. Return False if the buffer would exceed MAX_EARLY_CANDIDATES."""
        buffered = sum(max(1, len(batch[2])) for batch in self.batches)
        if buffered + max(1, len(candidates)) > MAX_EARLY_CANDIDATES:
            return False
        self.batches.append((now, generation, candidates, end))
        self._schedule_expiry()
        return True

    def take(self, generation: int) -> list[tuple[list[Candidate | str], bool]]:
        """Remove and return the candidates of this generation. Candidates of older generations are dropped."""
        current = [
            (candidates, end) for _, batch_generation, candidates, end in self.batches if batch_generation == generation
        ]
        self._set_batches([batch for batch in self.batches if batch[1] > generation])
        return current

    def clear(self) -> None:
        self._set_batches([])

    def _schedule_expiry(self) -> None:
        if self.batches and self._timer is None:
            when = self.batches[0][0] + EARLY_CANDIDATE_SECONDS
            self._timer = self._timers.call_at(when, partial(self._expire, when))

    def _expire(self, now: float) -> None:
        self._timer = None
        self._set_batches([batch for batch in self.batches if batch[0] + EARLY_CANDIDATE_SECONDS > now])
        self._schedule_expiry()

    def _set_batches(self, batches: list[CandidateBatch]) -> None:
        self.batches = batches
        if not batches and self._timer is not None:
            self._timer.cancel()
            self._timer = None


LOSSY_CHANNEL: Final = "lossy"
"""Label of the data channel for lossy messages."""
DataChannels = tuple[tuple[str, bool], ...]
"""Label of each of several data channels, and whether the channel is reliable and ordered."""
PACKET_CHANNELS: Final[DataChannels] = ("_reliable", True), ("_lossy", False), ("_data_track", False)
"""Data channels of LiveKit's clients."""
MAX_UPSCALING: Final = 1.5
"""Factor by which a video may be enlarged on screen before the next spatial layer is worth its bitrate."""
MAX_LAYER: Final = 7
"""Highest spatial layer: a producer has at most eight encodings."""


class SfuTransportId(Struct, frozen=True):
    """Identifier of one WebRTC transport at a media node."""

    node: str
    """Name of the media node that hosts the transport."""
    room: str
    peer: str
    transport: str


BACKUP_SUFFIX: Final = "\n\nbackup"
"""Suffix that turns a producer's id at the media node into the id of the source of its backup codec. The media node forwards
that source to the producer's consumers that lack its codec. Ids of clients cannot contain line breaks."""


class SfuCommands(Protocol):
    """Control interface of the SFU, as a room uses it. The methods only queue a command, and ignore unknown ids."""

    def pause_producer(self, room: str, producer: str, paused: bool) -> None: ...

    def move_producer(self, room: str, producer: str, mid: str) -> None:
        """Assign the producer to another media section (`mid`) of its transport."""

    def pause_consumer(self, room: str, consumer: str, paused: bool) -> None: ...

    def set_layers(self, room: str, consumer: str, spatial: int, temporal: int, priority: int) -> None:
        """Set the highest layers that the consumer can use, and its priority (greater first) if bandwidth is short."""

    def close_producer(self, room: str, producer: str) -> None: ...

    def close_consumer(self, room: str, consumer: str) -> None: ...

    def close_transport(self, handle: SfuTransportId) -> None: ...

    def send_data(
        self,
        room: str,
        to: Sequence[SfuTransportId],
        label: str,
        data: bytes,
        is_text: bool,
        sender: SfuTransportId | None = None,
    ) -> None:
        """Send a message to all of these transports that have a data channel with this label.

        The client that the message comes from (`sender`) is slowed down while others read too slowly.
        """


class Producer(Struct, eq=False):
    id: str
    peer: str
    identity: str
    transport: str
    kind: Kind
    source: Source
    label: str = ""
    mid: str | None = None
    encodings: list[Encoding] = []
    allow: frozenset[str] | None = None
    """Identities that may consume the producer; None: everybody."""
    older_duplicates: tuple[Producer, ...] = ()
    """Older producers with the same id. Their allow-lists hide them from this publisher, who could therefore reuse the id."""
    media_id: str = ""
    """Id of the producer at the media node, which unlike `id` is unique in the room."""
    first_result: CreateProducerResult | None = None
    """Cached reply to createProducer, returned again if the client repeats the request."""
    paused_by_self: bool = False
    paused_by_moderator: bool = False
    generation: int = -1
    """Counter of track replacements, chosen by the client. Each replaceTrack must carry a greater value."""
    version: int = 1
    """Counter of changes to the simulcast encodings, for `ifVersion` in changeEncoding."""
    announced_layers: list[int] = []
    """Spatial layers with subscribers, as last announced to the publisher."""
    consumers: dict[tuple[str, str], Consumer] = {}
    """Consumers by peer id and consumer id."""
    creation_number: int = 0
    """Position in the order in which the room's producers were created."""
    viewers: dict[int, int] = {}
    """Number of unpaused consumers by preferred spatial layer. Kept up to date to avoid scanning thousands of consumers."""
    encrypted: bool = False
    """Whether the publisher has declared the media as end-to-end encrypted."""
    codec: str = ""
    backup_codec: str = ""
    """Codec in which the publisher sends the video a second time on request, for subscribers that lack `codec`."""
    backup_mid: str | None = None
    """Media section in which the publisher sends the backup codec."""
    backup_viewers: int = 0
    """Number of unpaused consumers that cannot decode `codec`."""
    announced_backup: bool = False
    """Value of `needs_backup` that was last announced to the publisher."""
    metadata: str = ""
    """Text of the publisher's application about the track, which the node does not interpret."""

    def add_consumer(self, consumer: Consumer) -> None:
        self.consumers[consumer.peer, consumer.id] = consumer
        self._count(consumer, 1)

    def remove_consumer(self, consumer: Consumer) -> None:
        if self.consumers.pop((consumer.peer, consumer.id), None) is not None:
            self._count(consumer, -1)

    def change_consumer(
        self,
        consumer: Consumer,
        *,
        paused: bool | None = None,
        spatial: int | None = None,
        lacks_codec: bool | None = None,
    ) -> None:
        """Change the fields of a consumer by which subscribers are counted, and update the counts. None changes nothing."""
        self._count(consumer, -1)
        if lacks_codec is not None:
            consumer.lacks_codec = lacks_codec
        if paused is not None:
            consumer.paused = paused
        if spatial is not None:
            consumer.spatial = spatial
        self._count(consumer, 1)

    def _count(self, consumer: Consumer, delta: int) -> None:
        if not consumer.paused:
            layer = min(consumer.spatial, MAX_LAYER)
            self.viewers[layer] = self.viewers.get(layer, 0) + delta
            if consumer.lacks_codec:
                self.backup_viewers += delta

    @property
    def source_ids(self) -> tuple[str, ...]:
        """Ids of the producer's sources at media nodes: `media_id`, and that of the backup codec if the publisher sends one."""
        return (self.media_id,) if self.backup_mid is None else (self.media_id, self.media_id + BACKUP_SUFFIX)

    @property
    def needs_backup(self) -> bool:
        return bool(self.backup_codec and self.backup_viewers)

    @property
    def paused(self) -> bool:
        return self.paused_by_self or self.paused_by_moderator

    @property
    def is_voice(self) -> bool:
        """Whether the producer is a microphone that the whole room may hear."""
        return self.source == "microphone" and self.allow is None

    @property
    def sync_group(self) -> str:
        """Name shared by tracks that receivers play in sync: camera and microphone, or a shared screen and its audio."""
        return f"{self.peer}/{'screen' if self.source in ('screen', 'screenAudio') else 'camera'}"

    @property
    def pause_bits(self) -> ProducerPauseFlags:
        return ProducerPauseFlags(self.paused_by_self, self.paused_by_moderator)

    @property
    def info(self) -> ProducerInfo:
        return ProducerInfo(
            self.id, self.peer, self.kind, self.source, self.paused, self.label, self.mid, layer_sizes(self.encodings),
            **description_of(self),
        )  # fmt: skip

    @property
    def top_layer(self) -> int:
        """Highest active spatial layer, starting from 0."""
        return max(0, len(spatial_layers(self.encodings)) - 1)

    def layer_for(self, width: int | None, height: int | None) -> int:
        """Return the lowest spatial layer that fills this size in pixels. If the publisher gave no sizes, full HD is assumed."""
        active = spatial_layers(self.encodings)
        if len(active) < 2:
            return MAX_LAYER  # the video may have layers that the publisher has not announced, of unknown sizes
        for layer, encoding in enumerate(active):
            scale = encoding.scale_resolution_down_by
            fraction = 1 / (scale if isinstance(scale, float | int) else 2 ** (len(active) - 1 - layer))
            max_size = 1920 * fraction, 1080 * fraction
            if isinstance(size := encoding.scale_resolution_down_to, Resolution):
                max_size = MAX_UPSCALING * size.max_width, MAX_UPSCALING * size.max_height
            if (width or 0) <= max_size[0] and (height or 0) <= max_size[1]:
                return layer
        return self.top_layer

    def requested_layers(self) -> list[int]:
        """Return the spatial layers that unpaused consumers request, lowest first."""
        top = self.top_layer
        return sorted({min(layer, top) for layer, viewers in self.viewers.items() if viewers})

    @property
    def is_public(self) -> bool:
        return self.allow is None and not self.older_duplicates

    def is_visible_to(self, identity: str) -> bool:
        """Return whether the allow-list lets an identity see the producer, and no older producer with the same id shadows it."""
        if identity == self.identity:
            return True
        if self.allow is not None and identity not in self.allow:
            return False
        return not any(older.is_visible_to(identity) for older in self.older_duplicates)


class Consumer(Struct, eq=False):
    id: str
    peer: str
    transport: str
    source: Producer
    kind: Kind
    paused: bool
    mid: str | None = None
    priority: int | None = None
    spatial: int = MAX_LAYER
    """Preferred spatial layer, limited by the producer's top layer. Only `Producer.change_consumer` may change `spatial` and
    `paused`, because the producer counts them."""
    temporal: int = 7
    first_result: CreateConsumerResult | None = None
    """Cached reply to createConsumer, returned again if the client repeats the request."""
    is_synced: bool = True
    """Whether the subscriber plays the track in sync with the other tracks of the producer's `sync_group`."""
    lacks_codec: bool = False
    """Whether the media node has reported that the subscriber cannot decode the producer's codec."""

    @property
    def sync_group(self) -> str:
        return self.source.sync_group if self.is_synced else ""

    @property
    def producer(self) -> str:
        return self.source.id

    @property
    def rank(self) -> int:
        """Priority in the SFU's bandwidth allocation: the subscriber's choice, or by default screen shares before cameras."""
        if self.priority is not None:
            return self.priority
        return 192 if self.source.source == "screen" else 128

    @property
    def media_id(self) -> str:
        """Id of the consumer at the media node. Includes the peer id, because `id` is unique only within one participant."""
        return f"{self.peer}/{self.id}"


TransportState = Literal["new", "connecting", "connected", "failed", "closed"]


class WebRtcTransport(Struct, eq=False):
    """Transport between a participant and the media node, created by the first request that uses its id."""

    id: str
    early_candidates: EarlyCandidates
    direction: Literal["send", "recv"] | None = None
    generation: int | None = None
    state: TransportState = "new"
    answer: SdpOfferResult | None = None
    awaits_answer: bool = False
    """Whether the media node has made the offer of this generation, and the client has not answered yet."""
    pending_generation: int | None = None
    """Generation of the newest offer that the media node is processing or creating."""
    offers_in_flight: int = 0
    """Number of offers that the media node is processing."""
    fingerprints: frozenset[str] | None = None
    is_referenced: bool = False
    """Whether a producer or consumer was created on this transport. If so, a rejected offer must not delete the transport."""
    restarts: list[float] = []
    """Times of recent iceRestart calls, for the rate limit."""
    measurement: tuple[float, float] | None = None
    """Loss from 0 to 1 and round-trip time in milliseconds, as the media node has last measured them."""
    negotiated_with: object = None
    """Media node of the last negotiation by this process, which has been told of all producers and consumers since."""
    loss: MediaLoss | None = None
    """Cause of the state "failed". None in other states, and if the client has closed the connection."""

    @property
    def next_generation(self) -> int:
        return 1 if self.generation is None else self.generation + 1

    @property
    def has_no_offer(self) -> bool:
        """Whether the transport has had no successful or pending offer and has no buffered candidates."""
        return (
            not self.offers_in_flight
            and not self.early_candidates
            and self.generation is None
            and self.fingerprints is None
        )

    @property
    def is_unused(self) -> bool:
        """Whether the transport can be deleted after a rejected offer, because nothing refers to it."""
        return self.has_no_offer and not self.is_referenced


MAX_DUPLICATE_IDS: Final = 8
"""Maximum number of duplicates of one producer id in a room. A publisher may reuse an id that an allow-list hides from them."""


class ProducerRegistry:
    """Producers of a room. Each identity sees at most one producer with a given id.

    A producer with an allow-list does not exist for other identities. Even its id is free for them, because a conflict would
    reveal the producer. Identities that may see two producers with one id see only the older one until it is closed.
    """

    def __init__(self, closed: Iterable[str] = ()) -> None:
        self._all: dict[Producer, None] = {}
        """All open producers of the room, oldest first."""
        self._by_id: dict[str, list[Producer]] = {}
        self.closed = dict.fromkeys(closed)
        """Ids of recently closed producers, kept so that a moderator's repeated close request succeeds."""
        self._last_number = 0

    def __len__(self) -> int:
        return len(self._all)

    def __iter__(self) -> Iterator[Producer]:
        return iter(self._all)

    def __contains__(self, producer: Producer) -> bool:
        return producer in self._all

    def find(self, identity: str, id: str) -> Producer | None:
        """Return the producer with this id that an identity can see, or None."""
        return next((producer for producer in self._by_id.get(id, ()) if producer.is_visible_to(identity)), None)

    def find_any(self, id: str) -> Producer | None:
        """Return the oldest producer with this id, regardless of allow-lists, or None."""
        return next(iter(self._by_id.get(id, ())), None)

    def is_taken(self, identity: str, id: str) -> bool:
        """Return whether an identity must not use a producer id: it can see a producer with that id, or too many share the id."""
        return self.find(identity, id) is not None or len(self._by_id.get(id, ())) > MAX_DUPLICATE_IDS

    def add(self, producer: Producer) -> None:
        """Register a producer and give it a unique id for the media node. The caller must have checked `is_taken`."""
        duplicates = self._by_id.setdefault(producer.id, [])
        producer.older_duplicates = tuple(duplicates)
        if not producer.media_id:  # ids cannot contain line breaks
            producer.media_id = f"{producer.id}\n{producer.peer}" if duplicates else producer.id
        self._last_number = producer.creation_number = self._last_number + 1
        duplicates.append(producer)
        self._all[producer] = None

    def newer_duplicates(self, producer: Producer) -> list[Producer]:
        """Return the newer producers with the same id as `producer`. Participants who see `producer` do not see these."""
        return [newer for newer in self._by_id[producer.id] if producer in newer.older_duplicates]

    def remove(self, producer: Producer) -> None:
        for newer in self.newer_duplicates(producer):
            newer.older_duplicates = tuple(older for older in newer.older_duplicates if older is not producer)
        del self._all[producer]
        duplicates = self._by_id[producer.id]
        duplicates.remove(producer)
        if not duplicates:
            del self._by_id[producer.id]
        self.closed.pop(producer.id, None)
        _remember(self.closed, producer.id)


MAX_REPLIES: Final = 64
"""Maximum number of cached replies per participant and result type. The oldest are dropped first."""

T = TypeVar("T", bound=Struct)


def request_key(params: Params) -> str:
    """Return a hash of a request's params, by which a repeated request is found in the reply cache."""
    return blake2b(repr(params).encode(), digest_size=8).hexdigest()


class ReplyCache:
    """Recent replies to one participant, so that a request that is repeated after a lost reply takes effect only once."""

    def __init__(self, *replies: Mapping[str, Struct]) -> None:
        self._kinds: dict[type[Struct], dict[str, Any]] = {}
        for cached in replies:
            for request, reply in cached.items():
                self.add(request, reply)

    def replies(self, kind: type[T]) -> dict[str, T]:
        """Return the cached replies of one result type, by the key that identifies their request."""
        return self._kinds.get(kind) or {}

    def add(self, request: str, reply: Struct) -> None:
        cached = self._kinds.get(type(reply)) or self._kinds.setdefault(type(reply), {})
        cached[request] = reply
        if len(cached) > MAX_REPLIES:
            del cached[next(iter(cached))]

    def merge(self, other: ReplyCache) -> None:
        """Add the replies that a node on the other side of a partition has sent to the same participant."""
        for kind, cached in other._kinds.items():
            merged = [*(self._kinds.get(kind, {}) | cached).items()]
            if kind is SendMessageResult:  # the full cache of an outdated copy must not displace the latest replies
                merged.sort(key=lambda entry: entry[1].at)
            self._kinds[kind] = dict(merged[-MAX_REPLIES:])


Trend = Literal["up", "steady", "down"]

MIN_QUALITY_INTERVAL_SECONDS: Final = 2.0
"""Minimum interval between peerQuality events about one participant, in seconds."""


def mean_opinion_score(rtt_ms: float, jitter_ms: float, loss: float) -> float:
    """Return a mean opinion score from 0 (unusable) to 5, from a simplified E-model (ITU-T G.107) with delay and loss only.

    `rtt_ms` and `jitter_ms` are in milliseconds, `loss` is a ratio from 0 to 1. The delay is half the round-trip time, a jitter
    buffer of twice the jitter, and 10 ms for the codec. The effect of loss is that of a robust codec (Bpl 25).
    """
    delay = rtt_ms / 2 + 2 * jitter_ms + 10
    rating = 93.2 - 0.024 * delay - (0.11 * (delay - 177.3) if delay > 177.3 else 0.0)
    percent = 100 * loss
    rating -= 95 * percent / (percent + 25)
    if rating <= 0:
        return 0.0
    if rating >= 100:
        return 5.0
    opinion = 1 + 0.035 * rating + rating * (rating - 60) * (100 - rating) * 7e-6
    return round(max(0.0, min(5.0, (opinion - 1) * 5 / 3.5)), 2)


class ConnectionQuality(Struct, rename={"announced": "told", "announced_at": "told_at", "is_scheduled": "waiting"}):
    """Current quality of a participant's connection with its trend, and the value that was last announced."""

    score: float | None = None
    trend: Trend = "steady"
    is_scheduled: bool = False
    """Whether a timer is pending that will announce a changed score once MIN_QUALITY_INTERVAL_SECONDS have passed."""
    announced: int | None = None
    announced_at: float = -math.inf

    def update(self, score: float) -> None:
        change = 0.0 if self.score is None else score - self.score
        self.trend = "up" if change > 0.25 else "down" if change < -0.25 else "steady"
        self.score = score


STATS_SECONDS: Final = 300.0
STATS_BYTES: Final = 128 * 1024
"""Maximum size of the stored WebRTC statistics per producer or consumer, in bytes. Sufficient for five minutes with one sample of
430 bytes per second."""
SAMPLE_BYTES: Final = 120
"""Memory overhead of one stored statistics sample, in bytes (CPython 3.11: the bytes object, timestamp and tuple)."""
MAX_STATS_RINGS: Final = 64
"""Maximum number of producers and consumers with statistics per participant. The oldest are dropped first."""

StatsSubject = tuple[Literal["producer", "consumer"], str]


class StatsRing:
    """Ring buffer with the WebRTC statistics of one producer or consumer from the last five minutes, as encoded JSON."""

    __slots__ = ("_bytes", "_samples")

    def __init__(self) -> None:
        self._samples: deque[tuple[float, bytes]] = deque()
        self._bytes = 0

    @property
    def memory_bytes(self) -> int:
        return self._bytes + SAMPLE_BYTES * len(self._samples)

    def add(self, samples: list[dict[str, Any]], now: float) -> None:
        for sample in samples:
            encoded = msgspec.json.encode(sample)
            self._samples.append((now, encoded))
            self._bytes += len(encoded)
        while self._bytes > STATS_BYTES:
            self.drop_oldest()

    def read(self) -> list[dict[str, Any]]:
        return [msgspec.json.decode(encoded) for _, encoded in self._samples]

    def drop_before(self, cutoff: float) -> None:
        while self._samples and self._samples[0][0] < cutoff:
            self.drop_oldest()

    def drop_oldest(self) -> None:
        self._bytes -= len(self._samples.popleft()[1])


class ParticipantStats:
    """WebRTC statistics that one participant has reported. Above the memory limit, the largest buffer is shortened."""

    __slots__ = ("_rings",)

    def __init__(self) -> None:
        self._rings: dict[StatsSubject, StatsRing] = {}

    @property
    def memory_bytes(self) -> int:
        return sum(ring.memory_bytes for ring in self._rings.values())

    def add(self, subject: StatsSubject, samples: list[dict[str, Any]], now: float, budget: int) -> None:
        ring = self._rings.get(subject)
        if ring is None:
            if len(self._rings) >= MAX_STATS_RINGS:
                del self._rings[next(iter(self._rings))]
            ring = self._rings[subject] = StatsRing()
        ring.add(samples, now)
        ring.drop_before(now - STATS_SECONDS)
        if self.memory_bytes > budget:
            for other in self._rings.values():
                other.drop_before(now - STATS_SECONDS)
            excess = self.memory_bytes - budget
            while excess > 0:
                longest = max(self._rings.values(), key=lambda other: other.memory_bytes)
                before = longest.memory_bytes
                longest.drop_oldest()
                excess -= before - longest.memory_bytes

    def read(self, subject: StatsSubject, now: float) -> list[dict[str, Any]]:
        ring = self._rings.get(subject)
        if ring is None:
            return []
        ring.drop_before(now - STATS_SECONDS)
        return ring.read()

    def remove(self, id: str) -> None:
        """Drop the statistics of a closed producer or consumer."""
        self._rings.pop(("producer", id), None)
        self._rings.pop(("consumer", id), None)


MAX_CLOSED_IDS = 64
"""Number of closed producers and consumers whose ids a room or participant remembers, so that a repeated close succeeds."""


class DataClient(Struct, eq=False, array_like=True):
    """State of a client that gets reliable data over a data channel with a protocol of its own, instead of as messages."""

    last_sequence: int = 0
    """Highest sequence number of the client's packets that the room has accepted."""
    is_behind: bool = False
    """Whether packets for the client wait at the room's owner, or were lost there."""


class Participant(Struct, eq=False):
    peer: str
    session: SignalingSession
    identity: str
    name: str
    attributes: dict[str, str]
    role: Role
    grants: Grants
    subscribe: Literal["auto", "none"]
    transports: dict[str, WebRtcTransport] = {}
    producers: dict[str, Producer] = {}
    consumers: dict[str, Consumer] = {}
    """Consumers by id. Only `add_consumer` and `remove_consumer` may change the dictionary."""
    consumer_counts: dict[str, int] = {}
    """Number of consumers by producer id."""
    closed_ids: dict[str, None] = {}
    lost_producers: dict[str, None] = {}
    """Ids of producers that were closed while the participant consumed them, kept so that it still gets `producerClosed`."""
    reply_cache: ReplyCache = field(default_factory=ReplyCache)
    quality: ConnectionQuality = field(default_factory=ConnectionQuality)
    history: QualityHistory | None = None
    """Quality over time. None until the media node or the client reports on the connection."""
    stats: ParticipantStats = field(default_factory=ParticipantStats)
    trace_subscription: tuple[frozenset[str], float] | None = None
    """Names of the trace events that the participant has subscribed to, and the expiry time of the subscription."""
    media_error_times: list[float] = []
    """Times of recent media error reports, for the rate limit."""
    logged_error_times: list[float] = []
    """Times of recent media error reports that were logged at INFO, to limit the rate of log messages."""
    unreported_changes: int = 0
    """Number of changes to name and attributes whose webhook event the throttle still delays."""
    peer_connections: dict[tuple[str, str, str], None] = {}
    """Keys of the participant's peer-to-peer connections."""
    report: AgentHeartbeat | None = None
    """Last liveness and load report if the participant is an agent or agent worker; otherwise None."""
    peer_connections_opened: int = 0
    """Number of peer-to-peer connections that this participant initiated. Only these count against the participant's limit, so
    that other peers cannot exhaust the limit."""
    is_unlisted: bool = False
    """Whether the participant is in the room's audience. Only `Room` may change the value after the join."""
    is_listed_for_chat: bool = False
    """Whether the participant is listed only so that LiveKit's clients can name the sender of its messages."""
    chatted_at: float = -math.inf
    """Time of the viewer's last reliable data for LiveKit's clients, in monotonic seconds."""
    caught_up_seq: int = 0
    """Number of the last event that was examined for the unlisted participant ahead of the audience's batch."""
    joined_at: int = 0
    """Time of the join, in milliseconds since the Unix epoch. 0 if a node of release 0.2 has admitted the participant."""
    traits: dict[str, str] = {}
    """Features of the client program. The node only passes them on to the other participants."""
    data_client: DataClient | None = None
    """State of the reliable data channel, or None for a client that gets messages. Set by `Room.expect_data_channel`."""
    media_session: bytes = b""
    """Encoded record with which the room's owner can continue the session of a WHIP or WHEP client; otherwise empty."""
    media_at: str = ""
    """Id of the media node that has all transports of the participant, or an empty string. Set by `RoomMedia.set_node`."""
    address: str = ""
    """IP address of the client when it last connected to a media node, or reported one as silent."""
    shown_grants: dict[str, Any] = {}
    """Cached result of `grants.shown_to_others()`, which every later join needs. `Room.set_grants` updates it."""
    decisions: Table | None = None
    """Decisions about the name and the attributes. They are not in the room's table, which would grow with the room."""

    def __post_init__(self) -> None:
        self.shown_grants = self.grants.shown_to_others()

    @property
    def rank(self) -> int:
        return RANK[self.role]

    @property
    def is_moderator(self) -> bool:
        return is_moderator(self.role)

    @property
    def effective_grants(self) -> dict[str, Any]:
        """Permissions after applying the role: observers and hidden participants publish nothing, moderators have `roomAdmin`."""
        grants: dict[str, Any] = msgspec.to_builtins(self.grants)
        if self.role == "observer" or self.hidden:
            grants["canPublish"] = grants["canPublishData"] = False
        if self.role == "observer" and self.grants.can_publish_data and not self.hidden:
            grants["canChat"] = True  # independent of the chat mode, whose changes would otherwise walk the audience
        grants["roomAdmin"] = self.is_moderator
        return grants

    @property
    def media_rights(self) -> MediaRights:
        """Kinds of media that the participant may send and receive in its current role."""
        return MediaRights.of(self.grants, self.role)

    @property
    def hidden(self) -> bool:
        """Whether the participant is invisible to others. Constant from join to leave."""
        return self.grants.hidden

    @property
    def is_listed(self) -> bool:
        """Whether the others know of the participant, and are told of its changes."""
        return not (self.is_unlisted or self.grants.hidden)

    @property
    def is_viewer(self) -> bool:
        """Whether the participant shares the audience's budget for messages."""
        return self.is_unlisted or self.is_listed_for_chat or self.role == "observer"

    @property
    def may_publish_media(self) -> bool:
        return self.grants.can_publish and self.role != "observer" and not self.hidden

    @property
    def is_exempt_from_closed_chat(self) -> bool:
        """Whether the participant sends and receives messages while the room's chat is for moderators only."""
        return self.is_moderator or self.grants.agent

    @property
    def info(self) -> PeerInfo:
        return PeerInfo(
            self.peer,
            self.identity,
            self.role,
            self.name,
            self.attributes,
            self.session.suspended_shown,
            [],
            self.joined_at,
            self.shown_grants,
            self.traits,
            self.quality.score,
        )

    @property
    def live_transports(self) -> list[WebRtcTransport]:
        """Transports that have been negotiated with a media node, and have not failed."""
        transports = self.transports.values()
        return [
            transport for transport in transports if transport.generation is not None and transport.state != "failed"
        ]

    @property
    def media_loss(self) -> MediaLoss | None:
        """Reason why the participant has lost its media, or None if no transport has failed or another one is connected."""
        loss = None
        for transport in self.transports.values():
            if transport.state == "connected":
                return None
            loss = loss or transport.loss
        return loss

    def ensure_history(self) -> QualityHistory:
        self.history = self.history or QualityHistory()
        return self.history

    def rate_connection(self, now: float) -> None:
        """Rate the participant's own link by its worse direction, from the media node's measurements and the client's report.

        The loss and jitter that a client sees in received media include those of the publishers and of pipes. They count only
        if the media node does not measure the downlink.
        """
        history = self.ensure_history()
        report = history.report
        losses = {"send": report.loss_up or 0.0, "recv": 0.0, None: 0.0}
        rtt_ms, jitter_ms = report.rtt_ms or 0.0, 0.0
        receiving = {consumer.transport for consumer in self.consumers.values()}
        is_downlink_measured = False
        for transport in self.transports.values():
            if transport.measurement is not None and transport.state != "failed":
                direction = transport.direction
                if transport.id in receiving:  # LiveKit's clients also send on this transport
                    direction = None if direction == "send" and self.producers else "recv"
                is_downlink_measured |= direction != "send"
                losses[direction] = max(losses[direction], transport.measurement[0])
                rtt_ms = max(rtt_ms, transport.measurement[1])
        if not is_downlink_measured:
            losses["recv"], jitter_ms = report.loss_down or 0.0, report.jitter_ms or 0.0
        loss = max(losses.values())
        score = mean_opinion_score(rtt_ms, jitter_ms, loss)
        history.add(QualitySample(score, loss, losses["send"], losses["recv"], rtt_ms), now)
        self.quality.update(score)

    def can_drop(self, transport: WebRtcTransport) -> bool:
        """Return whether a transport may be closed to make room for a new one: unused, and failed or never negotiated."""
        if transport.offers_in_flight or not (transport.state == "failed" or transport.has_no_offer):
            return False
        used_transports = {producer.transport for producer in self.producers.values()}
        used_transports.update(consumer.transport for consumer in self.consumers.values())
        return transport.id not in used_transports

    def owns_or_consumes(self, event: Event) -> bool:
        """Return whether the participant publishes or consumes the producer that an event is about."""
        producer = getattr(event, "id", None)
        return (
            getattr(event, "peer", None) == self.peer
            or producer in self.consumer_counts
            or (type(event) is ProducerClosed and producer in self.lost_producers)
        )

    def add_consumer(self, consumer: Consumer) -> None:
        self.consumers[consumer.id] = consumer
        self.consumer_counts[consumer.producer] = self.consumer_counts.get(consumer.producer, 0) + 1

    def remove_consumer(self, consumer: Consumer) -> None:
        del self.consumers[consumer.id]
        self.consumer_counts[consumer.producer] -= 1
        if not self.consumer_counts[consumer.producer]:
            del self.consumer_counts[consumer.producer]

    def remember_closed(self, id: str) -> None:
        self.stats.remove(id)
        _remember(self.closed_ids, id)

    def store_media_session(self, record: bytes) -> None:
        self.media_session = record
        self.session.mark_changed()

    def remember_lost(self, producer: str) -> None:
        _remember(self.lost_producers, producer)


def _remember(ids: dict[str, None], id: str) -> None:
    ids[id] = None
    if len(ids) > MAX_CLOSED_IDS:
        del ids[next(iter(ids))]
