"""Prediction of the SDP media sections on which clients receive, so that a room's owner need not wait for a remote media node.

A media node assigns free sections to consumers in the order of their creation, by the rules of `protocol/sdp/streams.py`. So the
owner can predict the next consumer's section, unless an offer is pending or a consumer waits for a section. The client then sends
an offer, and the answer contains the actual assignment.
"""

from palaver.protocol.sdp.streams import find_section
from palaver.signaling.ports import Kind, SdpWithConsumerMids, SfuTransportId


class TransportSdpSections:
    """Assignment of consumers to the SDP media sections of one transport."""

    def __init__(self) -> None:
        self.pending_offers = 0
        """Number of SDP negotiations that the media node has not answered yet. No section is predicted while there are any."""
        self.consumers: dict[str, tuple[Kind, str | None]] = {}
        """Media kind and mid of each consumer, by consumer id. The mid is None until a media section is free."""
        self._groups: dict[str, str] = {}
        """Sync group (tracks that are played in sync, such as a camera and its microphone) of each consumer, by consumer id."""
        self._streams: dict[str, str] = {}
        """Id of the MediaStream that each SDP media section belongs to, by mid."""
        self._is_uncertain = False
        """Whether the media node's assignment may differ from this one. No section is predicted until the next answer."""
        self._sections: dict[str, Kind] = {}
        """Media kinds by mid, in the order in which the media node assigns the sections."""

    def apply_answer(self, answer: SdpWithConsumerMids) -> None:
        self._sections, self._streams = answer.sections, answer.streams
        self._is_uncertain = False
        for consumer, (kind, _) in self.consumers.items():
            self.consumers[consumer] = kind, answer.consumers.get(consumer)

    def expect_changes(self) -> None:
        """Stop predicting the media sections of new consumers until the media node's next SDP answer."""
        self._is_uncertain = True

    def consume(self, consumer: str, kind: Kind, sync_group: str) -> str | None:
        if consumer not in self.consumers:
            self.consumers[consumer] = kind, self._find_section(kind, sync_group)
            self._groups[consumer] = sync_group
        return self.consumers[consumer][1]

    def close_consumer(self, consumer: str) -> None:
        del self.consumers[consumer], self._groups[consumer]
        self._is_uncertain |= any(mid is None for _, mid in self.consumers.values())

    def _find_section(self, kind: Kind, sync_group: str) -> str | None:
        if self.pending_offers or self._is_uncertain or (kind, None) in self.consumers.values():
            return None
        groups_by_mid = {
            mid: self._groups[consumer] for consumer, (_, mid) in self.consumers.items() if mid is not None
        }
        return find_section(kind, sync_group, self._sections, self._streams, groups_by_mid)


class RoomSdpSectionAllocator:
    """Assignment of consumers to SDP media sections, for all transports of one room."""

    def __init__(self) -> None:
        self.transports: dict[SfuTransportId, TransportSdpSections] = {}
        self._producers: dict[str, str] = {}
        """Id of the producer that each consumer receives, by consumer id."""
        self._consumers: dict[str, dict[str, TransportSdpSections]] = {}
        """Sections of each consumer's transport, by producer id and consumer id."""

    def transport(self, handle: SfuTransportId) -> TransportSdpSections:
        return self.transports.setdefault(handle, TransportSdpSections())

    def consume(self, handle: SfuTransportId, consumer: str, producer: str, kind: Kind, sync_group: str) -> str | None:
        sections = self.transport(handle)
        self._producers[consumer] = producer
        self._consumers.setdefault(producer, {})[consumer] = sections
        return sections.consume(consumer, kind, sync_group)

    def close_consumer(self, consumer: str) -> None:
        producer = self._producers.pop(consumer, None)
        if producer is not None:
            self._consumers[producer].pop(consumer).close_consumer(consumer)
            if not self._consumers[producer]:
                del self._consumers[producer]

    def close_producer(self, producer: str) -> None:
        for consumer in [*self._consumers.get(producer, ())]:
            self.close_consumer(consumer)

    def close_transport(self, handle: SfuTransportId) -> None:
        sections = self.transports.pop(handle, None)
        if sections is not None:
            for consumer in [*sections.consumers]:
                self.close_consumer(consumer)
