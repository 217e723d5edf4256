"""Peer-to-peer offers that no call has taken yet. Does not import aiortc, because every client has an inbox."""

from collections.abc import Callable

from palaver.client.events import Event
from palaver.client.session import Session

TRANSPORT = "p2p"
"""Transport id with which this client offers peer-to-peer calls. Two peers and a transport id identify a connection."""
MAX_EVENTS = 65
"""Maximum number of events that are kept of one peer: an offer, and as many candidates as the node buffers."""


class OfferInbox:
    """Newest offer of each peer with its candidates, so that a program which starts to answer misses no caller."""

    def __init__(self, session: Session) -> None:
        self.on_offer: Callable[[str], None] = lambda peer: None
        """Function that gets the id of a peer whose offer has arrived."""
        self.events: dict[str, list[Event]] = {}
        """`transportOffer` and the `transportIce` events after it, by peer id. Whoever handles them removes them."""
        self._newest: dict[str, int] = {}
        """Hash of each peer's newest offer, which the node may deliver again after a snapshot."""
        self._listeners = session.listeners
        for name, listener in (
            ("transportOffer", self._on_offer),
            ("transportIce", self._on_candidates),
            ("peerLeft", self._on_peer_left),
            ("rejoined", self._on_rejoined),
        ):
            self._listeners.setdefault(name, {})[self] = listener

    def _on_offer(self, event: Event) -> None:
        # A program that listens to offers has connections of its own, under other transport ids.
        if event["transport"] != TRANSPORT and len(self._listeners["transportOffer"]) > 1:
            return
        peer, offer = event["from"], hash((event["transport"], event["generation"], event["sdp"]))
        if self._newest.get(peer) != offer:
            self._newest[peer], self.events[peer] = offer, [event]
            self.on_offer(peer)

    def _on_candidates(self, event: Event) -> None:
        events = self.events.get(event.get("from", ""))
        if events and events[0]["transport"] == event["transport"] and len(events) < MAX_EVENTS:
            events.append(event)

    def _on_peer_left(self, event: Event) -> None:
        self.events.pop(event["peer"], None)
        self._newest.pop(event["peer"], None)

    def _on_rejoined(self, event: Event) -> None:
        self.events.clear()
        self._newest.clear()
