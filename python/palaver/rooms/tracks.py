"""Media of a participant: transports, producers and consumers, and the commands for their media node."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Final, Literal, Protocol

from msgspec import Struct

from palaver.protocol.methods.consumer import CreateConsumerResult
from palaver.protocol.methods.producer import CreateProducerResult, ProducerInfo, ProducerPauseFlags, description_of
from palaver.protocol.methods.transport import SdpOfferResult
from palaver.protocol.types import (
    Candidate,
    Encoding,
    Kind,
    MediaLoss,
    Resolution,
    Source,
    layer_sizes,
    spatial_layers,
)
from palaver.rooms.timers import Timer, TimerQueue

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
        remember_id(self.closed, producer.id)


MAX_CLOSED_IDS = 64
"""Number of closed producers and consumers whose ids a room or participant remembers, so that a repeated close succeeds."""


def remember_id(ids: dict[str, None], id: str) -> None:
    ids[id] = None
    if len(ids) > MAX_CLOSED_IDS:
        del ids[next(iter(ids))]
