"""A participant of a room, with its statistics and cached replies."""

import math
import zlib
from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import TYPE_CHECKING, Any, Final, Literal

import msgspec
from msgspec import Struct, field

from palaver.protocol.events import Event, ProducerClosed
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.methods.session import PeerInfo
from palaver.protocol.types import (
    MediaLoss,
    Params,
    Role,
)
from palaver.rooms.decisions import Table
from palaver.rooms.quality_history import QualityHistory, QualitySample
from palaver.rooms.rights import NO_MEDIA, RANK, Grants, MediaRights, is_moderator
from palaver.rooms.tracks import (
    Consumer,
    Producer,
    WebRtcTransport,
    remember_id,
)

if TYPE_CHECKING:
    from palaver.rooms.session import SignalingSession


MAX_REPLIES: Final = 64
"""Maximum number of cached replies per participant and result type. The oldest are dropped first."""


def request_key(params: Params) -> str:
    """Return a hash of a request's params, by which a repeated request is found in the reply cache."""
    return blake2b(repr(params).encode(), digest_size=8).hexdigest()


class ReplyCache:
    """Recent replies to one participant, so that a request that is repeated after a lost reply takes effect only once."""

    __slots__ = ("_kinds",)

    def __init__(self, *replies: Mapping[str, Struct]) -> None:
        self._kinds: dict[type[Struct], dict[str, Any]] = {}
        for cached in replies:
            for request, reply in cached.items():
                self.add(request, reply)

    def replies[T: Struct](self, kind: type[T]) -> dict[str, T]:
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
MIN_SAMPLE_BYTES: Final = 32
"""Size that a smaller sample counts as, in bytes, which bounds the number of samples in a reply."""
STATS_BLOCK_BYTES: Final = 8192
"""Size from which the latest samples of a producer or consumer are compressed together, in bytes."""
BLOCK_OVERHEAD_BYTES: Final = 160
"""Memory of a compressed block beyond its content, in bytes."""
MAX_STATS_RINGS: Final = 64
"""Maximum number of producers and consumers with statistics per participant. The oldest are dropped first."""

StatsSubject = tuple[Literal["producer", "consumer"], str]


class _StatsBlock(Struct, frozen=True, gc=False):
    lines: bytes
    """Compressed lines, each with a time and a sample."""
    sample_bytes: int
    ended_at: float


class StatsRing:
    """Ring buffer with the WebRTC statistics of one producer or consumer from the last five minutes.

    Samples repeat their field names, so they are compressed in blocks. Only `read` applies the limits to single samples.
    """

    __slots__ = ("_blocks", "_closed_bytes", "_ended_at", "_open", "_open_bytes", "memory_bytes")

    def __init__(self) -> None:
        self._blocks: list[_StatsBlock] = []
        self._open = bytearray()
        """Lines that do not fill a block yet."""
        self._closed_bytes = self._open_bytes = 0
        """Size as JSON of the samples in `_blocks`, and of those in `_open`."""
        self._ended_at = -math.inf
        self.memory_bytes = 0

    def add(self, samples: list[dict[str, Any]], now: float) -> None:
        self._ended_at = now
        for encoded in map(msgspec.json.encode, samples):
            line = b"%a %b\n" % (now, encoded)
            self._open += line
            self._open_bytes += max(len(encoded), MIN_SAMPLE_BYTES)
            self.memory_bytes += len(line)
            if len(self._open) >= STATS_BLOCK_BYTES:
                self._close_block()
        while self._blocks and self._closed_bytes + self._open_bytes - self._blocks[0].sample_bytes >= STATS_BYTES:
            self.drop_oldest()

    def _close_block(self) -> None:
        block = _StatsBlock(zlib.compress(self._open, 1), self._open_bytes, self._ended_at)
        self._blocks.append(block)
        self._closed_bytes += block.sample_bytes
        self.memory_bytes += len(block.lines) + BLOCK_OVERHEAD_BYTES - len(self._open)
        self._open, self._open_bytes = bytearray(), 0

    def read(self, cutoff: float) -> list[dict[str, Any]]:
        """Return the latest samples since `cutoff` that fit into STATS_BYTES, oldest first."""
        lines = b"".join([*(zlib.decompress(block.lines) for block in self._blocks), self._open]).splitlines()
        samples, size = [], 0
        for line in reversed(lines):
            time, _, encoded = line.partition(b" ")
            if (size := size + max(len(encoded), MIN_SAMPLE_BYTES)) > STATS_BYTES or float(time) < cutoff:
                break
            samples.append(msgspec.json.decode(encoded))
        return samples[::-1]

    def drop_before(self, cutoff: float) -> None:
        while self.memory_bytes and (self._blocks[0].ended_at if self._blocks else self._ended_at) < cutoff:
            self.drop_oldest()

    def drop_oldest(self) -> None:
        """Drop the oldest block, or without one the oldest sample."""
        if self._blocks:
            block = self._blocks.pop(0)
            self._closed_bytes -= block.sample_bytes
            self.memory_bytes -= len(block.lines) + BLOCK_OVERHEAD_BYTES
        else:
            end = self._open.index(b"\n")
            self._open_bytes -= max(end - self._open.index(b" ") - 1, MIN_SAMPLE_BYTES)
            self.memory_bytes -= end + 1
            del self._open[: end + 1]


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
        return ring.read(now - STATS_SECONDS)

    def remove(self, id: str) -> None:
        """Drop the statistics of a closed producer or consumer."""
        self._rings.pop(("producer", id), None)
        self._rings.pop(("consumer", id), None)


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
    stats: ParticipantStats | None = None
    """Reported statistics. None until the first report."""
    trace_subscription: tuple[frozenset[str], float] | None = None
    """Names of the trace events that the participant has subscribed to, and the expiry time of the subscription."""
    media_error_times: Sequence[float] = ()
    """Times of recent media error reports, for the rate limit."""
    logged_error_times: Sequence[float] = ()
    """Times of recent media error reports that were logged at INFO, to limit the rate of log messages."""
    unreported_changes: int = 0
    """Number of changes to name and attributes whose webhook event the throttle still delays."""
    peer_connections: dict[tuple[str, str, str], None] = {}
    """Keys of the participant's peer-to-peer connections."""
    peer_connections_opened: int = 0
    """Number of peer-to-peer connections that this participant initiated. Only these count against the participant's limit, so
    that other peers cannot exhaust the limit."""
    seatless_peers: Mapping[str, str] | None = None
    """Identities by peer id of those who have no session, but are connected to the participant by its last `keepPeers`."""
    is_unlisted: bool = False
    """Whether the participant is in the room's audience. Only `Room` may change the value after the join."""
    is_listed_for_chat: bool = False
    """Whether the participant is listed only so that clients can name the sender of its data packets."""
    chatted_at: float = -math.inf
    """Time of the viewer's last reliable data packet, in monotonic seconds."""
    caught_up_seq: int = 0
    """Number of the last event that was examined for the unlisted participant ahead of the audience's batch."""
    joined_at: int = 0
    """Time of the join, in milliseconds since the Unix epoch."""
    traits: dict[str, str] = {}
    """Features of the client program. The node only passes them on to the other participants."""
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
    media_rights: MediaRights = NO_MEDIA
    """Kinds of media that the participant may send and receive, derived from `role` and `grants`."""

    def __post_init__(self) -> None:
        self.shown_grants = self.grants.shown_to_others()
        self.media_rights = MediaRights.of(self.grants, self.role)

    def set_rights(self, role: Role, grants: Grants) -> None:
        """Change the role and the grants. Nothing else may assign them, because the fast path relies on `media_rights`."""
        self.role, self.grants, self.media_rights = role, grants, MediaRights.of(grants, role)

    @property
    def rank(self) -> int:
        return RANK[self.role]

    @property
    def is_moderator(self) -> bool:
        return is_moderator(self.role)

    @property
    def effective_grants(self) -> dict[str, Any]:
        """Permissions after applying the role: observers and hidden participants have no tracks, moderators have `roomAdmin`."""
        grants: dict[str, Any] = msgspec.to_builtins(self.grants)
        if self.role == "observer" or self.hidden:
            grants["canPublish"], grants["canPublishData"] = False, "data" in self.transport_rights.sends
        if self.role == "observer" and self.grants.can_publish_data and not self.hidden:
            grants["canChat"] = True  # independent of the chat mode, whose changes would otherwise walk the audience
        grants["roomAdmin"] = self.is_moderator
        return grants

    @property
    def transport_rights(self) -> MediaRights:
        """Rights on a transport to a media node. Beyond `media_rights`, a hidden participant may send anonymous data packets."""
        room = self.session.room
        if not self.hidden or room is None or self.role == "observer" or not self.grants.can_publish_data:
            return self.media_rights
        has_packets = any(part.forwards_packets_of(self) for part in room.parts)
        return MediaRights(frozenset({"data"}), self.media_rights.receives) if has_packets else self.media_rights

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
        return self.is_moderator or self.grants.hears_closed_chat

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
                if transport.id in receiving:  # some clients also send on this transport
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
        if self.stats is not None:
            self.stats.remove(id)
        remember_id(self.closed_ids, id)

    def store_media_session(self, record: bytes) -> None:
        self.media_session = record
        self.session.mark_changed()

    def remember_lost(self, producer: str) -> None:
        remember_id(self.lost_producers, producer)
