"""Assignment of the producers and consumers of a transport to the media sections of its connection, without I/O."""

import asyncio
from collections.abc import Mapping, Sequence
from typing import cast

from msgspec import Struct

from palaver.media.connection import IncomingSection, LayerLimits, MediaConnection, OutgoingSection
from palaver.protocol.sdp.streams import assign_streams, find_section, join_stream
from palaver.signaling.ports import Candidate, Kind, MediaUnavailable, SdpWithConsumerMids, SfuTransportId

MAX_EARLY_CANDIDATES = 64
"""Maximum number of candidates that are buffered until a remote description exists."""


class Producer(Struct, eq=False):
    id: str
    kind: Kind
    wanted_mid: str | None
    paused: bool
    transport: Transport | None
    """Transport of the publisher, or None if the producer comes from another node through a pipe."""
    speaker: str
    """Peer id of the publisher if the track takes part in active speaker detection, otherwise an empty string."""
    mid: str | None = None
    """Mid of the section that carries the producer, if any."""
    source: IncomingSection | None = None
    routed_as: tuple[bool, IncomingSection | None, IncomingSection | None] | None = None
    """Pause, source and source of the backup codec at the time when all consumers were last connected to their sources."""


class Consumer(Struct, eq=False):
    id: str
    producer: str
    kind: Kind
    paused: bool
    transport: Transport
    sync_group: str = ""
    mid: str | None = None
    downtrack: OutgoingSection | None = None
    layers: LayerLimits = LayerLimits()
    lacks_codec: bool = False
    """Whether the client cannot decode the producer's codec, and therefore gets the backup codec if there is one."""
    padding_codec: str = ""
    """Codec for which the consumer's section has yet to be announced by padding, or an empty string."""
    feed: tuple[IncomingSection, OutgoingSection] | None = None
    """Sections between which the engine forwards media for the consumer at present."""


class Transport:
    """Server side of one client transport: its peer connection, and the producers and consumers that the connection carries.

    `lock` must be held during a negotiation. Producers and consumers are kept in order of creation, and earlier ones get a media
    section first.
    """

    def __init__(self, handle: SfuTransportId) -> None:
        self.handle = handle
        self.lock = asyncio.Lock()
        self.connection: MediaConnection | None = None
        self.identity = handle.peer
        """Identity of the participant. The peer id stands in for it until the room's owner has sent the identity."""
        self.address = ""
        """IP address of the participant's signaling connection, or an empty string."""
        self.closed = False
        self.was_answered = False
        """Whether an offer of the client has been answered."""
        self.producers: dict[str, Producer] = {}
        self.consumers: dict[str, Consumer] = {}
        self._sections_in_use: dict[str, str] = {}
        """Lip-sync group of the track on each outgoing media section that is in use, by mid."""
        self._pending_candidates: list[Candidate] = []

    def check_open(self) -> None:
        if self.closed:
            raise MediaUnavailable("the transport was closed in the meantime")

    def assign(self) -> list[Consumer]:
        """Assign a media section to each producer and consumer, as far as the connection has suitable sections.

        Existing assignments stay. Producers and consumers without a section get a free one of their kind, the oldest first.
        Return the consumers whose section has changed.
        """
        if self.producers:
            self._assign_producers(self.connection.sources if self.connection is not None else {})
        if not self.consumers:
            return []
        before = [(consumer, consumer.downtrack) for consumer in self.consumers.values()]
        self._assign_consumers(self.connection.downtracks if self.connection is not None else {})
        return [consumer for consumer, downtrack in before if consumer.downtrack is not downtrack]

    def _assign_producers(self, sources: Mapping[str, IncomingSection]) -> None:
        producers = self.producers.values()
        for producer in producers:
            if producer.mid not in sources:
                producer.mid = None
        in_use = {producer.mid for producer in producers}
        requested = {producer.wanted_mid for producer in producers}
        for producer in producers:
            if producer.mid is None:
                wanted = producer.wanted_mid
                choice = [wanted] if wanted is not None else [mid for mid in sources if mid not in requested]
                free = (mid for mid in choice if mid in sources and mid not in in_use)
                producer.mid = next((mid for mid in free if sources[mid].kind == producer.kind), None)
                in_use.add(producer.mid)
            producer.source = None if producer.mid is None else sources[producer.mid]

    def _assign_consumers(self, downtracks: Mapping[str, OutgoingSection]) -> None:
        former: dict[Consumer, str] = {}
        for consumer in self.consumers.values():
            if consumer.mid is not None and downtracks.get(consumer.mid) is not consumer.downtrack:
                former[consumer] = consumer.mid
                consumer.mid, consumer.downtrack = None, None
        in_use = self._sections_in_use = {
            consumer.mid: consumer.sync_group for consumer in self.consumers.values() if consumer.mid is not None
        }
        if self.connection is None or not (waiting := self.unassigned_consumers()):
            return
        sections, streams = self.outgoing_sections(), self.connection.streams
        free = sections.keys() - in_use.keys()
        # A browser keeps its receivers when a new BUNDLE tag replaces the connection, so consumers keep their mids.
        kept = {consumer: mid for consumer, mid in former.items() if mid in free and sections[mid] == consumer.kind}
        for consumer in (*kept, *(consumer for consumer in waiting if consumer not in kept)):
            if not free:
                break
            mid = kept.get(consumer) or find_section(consumer.kind, consumer.sync_group, sections, streams, in_use)
            if mid is not None:
                free.remove(mid)
                join_stream(mid, consumer.sync_group, streams, in_use)
                in_use[mid] = consumer.sync_group
                consumer.mid, consumer.downtrack = mid, downtracks[mid]
                self.connection.set_layers(mid, consumer.layers)

    def has_free_section(self, kind: Kind, sync_group: str) -> bool:
        """Return whether a new consumer of this kind and lip-sync group could get a media section without renegotiation."""
        streams = {} if self.connection is None else self.connection.streams
        return find_section(kind, sync_group, self.outgoing_sections(), streams, self._sections_in_use) is not None

    def close_consumer(self, consumer: Consumer) -> None:
        """Remove a consumer, and free its media section for another consumer."""
        self.consumers.pop(consumer.id, None)
        self._sections_in_use.pop(consumer.mid or "", None)

    def unassigned_consumers(self) -> list[Consumer]:
        """Return the consumers that have no media section yet and need a renegotiation."""
        return [consumer for consumer in self.consumers.values() if consumer.mid is None]

    def outgoing_sections(self) -> dict[str, Kind]:
        """Return the kinds of all outgoing sections that the client can receive on, by mid."""
        if self.connection is None:
            return {}
        downtracks = self.connection.downtracks
        return {mid: cast("Kind", downtracks[mid].kind) for mid in downtracks if self.connection.can_receive(mid)}

    def describe(self, sdp: str, max_sections: int) -> SdpWithConsumerMids:
        """Return the engine's SDP with the mid of each consumer, and the MediaStream ids that `set_stream_ids` must insert."""
        streams = {} if self.connection is None else self.connection.streams
        sections = self.outgoing_sections()
        assign_streams(sections, streams, self._sections_in_use)
        mids = {consumer.id: consumer.mid for consumer in self.consumers.values() if consumer.mid is not None}
        return SdpWithConsumerMids(sdp, mids, sections, {**streams}, max_sections)

    def buffer_candidates(self, candidates: Sequence[Candidate]) -> bool:
        """Buffer trickled ICE candidates up to the limit. Return whether any candidates are pending."""
        self._pending_candidates += candidates[: MAX_EARLY_CANDIDATES - len(self._pending_candidates)]
        return bool(self._pending_candidates)

    def take_candidates(self) -> list[Candidate]:
        candidates, self._pending_candidates = self._pending_candidates, []
        return candidates
