"""Offers, answers and candidates for a participant without a socket, which outlast the room's event log.

A snapshot of a room has no such events, so the node sends them again after the snapshot. The fast path relays only to open
sockets, and keeps nothing but the log. A backlog therefore begins with the unacknowledged events of the log, and is not
replicated. `PeerNegotiation.redeliver` asks for a new offer where that is not enough.
"""

from typing import Final, NamedTuple

from palaver.protocol.events import TransportAnswer, TransportIce, TransportOffer, TransportRejected, TransportRestart

NegotiationEvent = TransportOffer | TransportAnswer | TransportIce | TransportRejected | TransportRestart
NEGOTIATION_EVENTS: Final[frozenset[type]] = frozenset(NegotiationEvent.__args__)

MAX_CANDIDATE_BYTES: Final = 32 * 1024
"""Maximum size of the kept candidates of one connection, in bytes: about 150 candidates. Later ones are dropped."""


class KeptEvent(NamedTuple):
    seq: int
    event: NegotiationEvent
    size: int
    """Size of the encoded event, in bytes."""


class NegotiationBacklog:
    """Newest negotiation events for one receiver: of each connection an offer, an answer, and their candidates.

    If an event exceeds the limits of the whole backlog, all events of its connection are dropped.
    """

    def __init__(self, complete_after: int, max_events: int, max_bytes: int) -> None:
        self.complete_after = complete_after
        """Sequence number after which the backlog has lost no offer or answer."""
        self.last_seq = complete_after
        """Sequence number of the last event that was added."""
        self.events: dict[tuple[str, str], list[KeptEvent]] = {}
        """Kept events by transport id and sender, oldest first."""
        self._free_events = max_events
        self._free_bytes = max_bytes

    def add(self, seq: int, event: NegotiationEvent, size: int) -> None:
        """Keep an event in place of those that it supersedes. Ignore an event that was added before."""
        if seq <= self.last_seq:
            return
        self.last_seq = seq
        key = event.transport, event.from_
        before = self.events.pop(key, [])
        self._free_events += len(before)
        self._free_bytes += _size(before)
        after = _with_event(before, KeptEvent(seq, event, size))
        if len(after) > self._free_events or _size(after) > self._free_bytes:
            self.complete_after = seq
            return
        self.events[key] = after
        self._free_events -= len(after)
        self._free_bytes -= _size(after)


def _size(events: list[KeptEvent]) -> int:
    return sum(kept.size for kept in events)


def _with_event(events: list[KeptEvent], new: KeptEvent) -> list[KeptEvent]:
    """Return the events of one connection that its receiver still needs after a new event."""
    kind = type(new.event)
    if kind is TransportIce:
        candidates = [kept for kept in events if type(kept.event) is TransportIce]
        return events if _size(candidates) + new.size > MAX_CANDIDATE_BYTES else [*events, new]
    others = [kept for kept in events if type(kept.event) is not kind]
    if kind is TransportOffer or kind is TransportAnswer:
        # The receiver needs the answer to its own offer before it can apply a later offer.
        answered = {kept.event.generation for kept in others if type(kept.event) is TransportAnswer}
        others = [kept for kept in others if kept.event.generation in {new.event.generation, *answered}]
    return [*others, new]
