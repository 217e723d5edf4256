"""Common part of the peer connections of all engines: state, negotiation and connection timeout."""

import asyncio
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

from palaver.observe.connection_outcomes import GIVE_UP_SECONDS, Outcome, Path
from palaver.protocol.sdp import Description, NegotiatedSections, SdpError, Section
from palaver.protocol.sdp.translation import TranslatedOffer
from palaver.rooms.tracks import MAX_LAYER, DataChannels
from palaver.signaling.ports import BadSdp, Candidate, Direction, TransportState

CONNECT_SECONDS: Final = 30.0
"""Time after which a connection that has not connected fails, in seconds. Browsers give up after 15 to 30 s (RFC 8445 § 14.3)."""


class LayerLimits(NamedTuple):
    """Highest layers that a consumer can use, and its priority. All values are from 0 to 255.

    The defaults are those of a new consumer and allow all layers, so an engine need not be told about them.
    """

    spatial: int = MAX_LAYER
    temporal: int = MAX_LAYER
    priority: int = 128


class OutgoingSection(Protocol):
    """Media section that sends to the client."""

    @property
    def kind(self) -> str: ...


class IncomingSection(Protocol):
    """Media section that receives from the client, or the track of a pipe from another node."""

    @property
    def kind(self) -> str: ...

    def add_downtrack(self, downtrack: Any) -> None:
        """Forward the received media to an outgoing section, which must belong to the same engine and have no other source."""

    def remove_downtrack(self, downtrack: Any) -> None: ...

    def reset(self) -> None:
        """Forget the state of the current producer, because the section will carry another one."""


class MediaConnection(ABC):
    """Peer connection of a transport. Each engine has its own subclass.

    `on_state` is called on the event loop with each new state. After "closed", the connection cannot be used again. The caller
    must not run two negotiations at once, and must `close` every connection.
    """

    sources: Mapping[str, IncomingSection]
    """Incoming media sections by mid."""
    downtracks: Mapping[str, OutgoingSection]
    """Outgoing media sections by mid, whether or not they are in use."""

    def __init__(self, on_state: Callable[[Any, TransportState], None]) -> None:
        self.state: TransportState = "new"
        self.identity: tuple[str, ...] = ()
        """ICE credentials and certificate of the client, once known."""
        self.streams: dict[str, str] = {}
        """MediaStream id of each outgoing section by mid. See `palaver.protocol.sdp.streams`."""
        self.data_channels: dict[str, float] = {}
        """Monotonic time at which each open data channel was opened, by label."""
        self.hangs_on_close = False
        """Whether the client is FFmpeg, which hangs after a DTLS `close_notify`, but notices a closed or silent port."""
        self.path: Path = "none"
        self.negotiated_at: float | None = None
        """Monotonic time of the first complete exchange of offer and answer, from which the client can connect."""
        self.outcome: Outcome | None = None
        """Result of the attempt to connect. None while it is open, and for a connection that was never negotiated."""
        self.failure_cause = ""
        """Error for which the engine has ended the attempt to connect, such as a refused certificate. Empty if there is none."""
        self.on_outcome: Callable[[Outcome | None, Path, float, str], None] = lambda *_: None
        """Callback for the outcome, the path, `negotiated_at` and `failure_cause`. A change of path has the outcome None."""
        self._on_state = on_state
        self._negotiated = NegotiatedSections()
        self._receiving: set[str] = set()
        """Mids of the sections on which the client wants to receive."""
        self._last_offer = ""
        self._closed = False
        self._deadline = asyncio.get_running_loop().call_later(CONNECT_SECONDS, self._time_out)

    @property
    def forwarded(self) -> int:
        """Number of frames forwarded by this connection, or 0 if the engine counts them for all connections together."""
        return 0

    @property
    def section_count(self) -> int:
        """Number of media sections that the engine has for this connection, including stopped ones."""
        return len(self._negotiated.engine)

    def can_answer(self, offer: TranslatedOffer) -> bool:
        """Return whether this peer connection can apply an offer, or whether the offer needs a new peer connection (False).

        Raise BadSdp and MediaUnavailable.
        """
        if self._awaits_answer():
            raise BadSdp("the client has not yet answered the node's offer on this transport")
        if self.identity and not self._is_current_peer(offer.transport.identity):
            return False  # the client has created a new peer connection
        self._check_open()
        try:
            return self._negotiated.extend(offer) is not None
        except SdpError as error:
            raise BadSdp(str(error), error.line, error.limit) from error

    @abstractmethod
    async def answer(self, offer: TranslatedOffer, direction: Direction) -> str:
        """Apply an offer for which `can_answer` is true, and return the engine's answer, which `complete_answer` takes.

        After a failure, the connection is unchanged. Raise BadSdp and MediaUnavailable.
        """

    async def take_over(self, old: MediaConnection, offer: TranslatedOffer, direction: Direction) -> str:
        """Answer the first offer of a connection that replaces `old`, like `answer`.

        If the client has kept its peer connection, an engine may adopt what `old` has learned beyond that offer.
        """
        return await self.answer(offer, direction)

    async def offer(self, kinds: Sequence[str], *, restarts_ice: bool = False, channels: DataChannels = ()) -> str:
        """Return an offer of the node with one more outgoing section for each of `kinds`. Only the first offer opens `channels`.

        An offer that the client has not answered yet is returned again instead. Raise MediaUnavailable.
        """
        if not self._awaits_answer():
            self._last_offer = await self._make_offer(kinds, restarts_ice, channels)
        return self._last_offer

    async def accept(self, answer: Description) -> None:
        """Apply the answer to the last offer. Raise BadSdp and MediaUnavailable."""
        if not self._awaits_answer():
            raise BadSdp("this transport has no offer to answer")
        if [(s.mid, s.kind) for s in answer.sections] != [(s.mid, s.kind) for s in self._negotiated.engine]:
            raise BadSdp("the media sections of the answer do not match those of the offer")
        await self._apply_answer(answer)
        self._store_negotiation(NegotiatedSections.from_description(answer), answer)

    async def trickle(self, candidates: Sequence[Candidate]) -> None:  # noqa: B027
        """Add ICE candidates of the client. Does nothing for an ICE-lite engine."""

    @abstractmethod
    def set_layers(self, mid: str, limits: LayerLimits) -> None:
        """Set the layers and priority that the client can use on an outgoing section."""

    def pad(self, mid: str, codec: str) -> bool:
        """Announce an outgoing section by padding, if the engine can. Return False to be asked again after the negotiation."""
        return True

    def can_receive(self, mid: str) -> bool:
        """Return whether the media section with this mid is outgoing and the client has negotiated to receive on it."""
        return mid in self.downtracks and mid in self._receiving

    def report_state(self, state: TransportState) -> None:
        if state not in ("new", "connecting"):
            self._deadline.cancel()
        if not self._closed and state != self.state:
            self.state = state
            self._decide_outcome(state)
            self._on_state(self, state)

    def report_path(self, path: Path) -> None:
        self.path = path
        if self.outcome == "connected" and self.negotiated_at is not None:
            self.on_outcome(None, path, self.negotiated_at, "")

    def report_data_channel(self, label: str, is_open: bool) -> None:
        if is_open:
            self.data_channels[label] = time.monotonic()
        else:
            self.data_channels.pop(label, None)

    async def close(self) -> None:
        """Release all resources of the connection."""
        self._closed = True
        self._decide_outcome("closed")
        self._deadline.cancel()

    # --- implemented by each engine ---

    @abstractmethod
    def _awaits_answer(self) -> bool:
        """Return whether an offer of the node is waiting for the client's answer."""

    @abstractmethod
    async def _make_offer(self, kinds: Sequence[str], restarts_ice: bool, channels: DataChannels) -> str:
        """Create an SDP offer with one more outgoing section for each of `kinds`. No other offer is pending."""

    @abstractmethod
    def _check_open(self) -> None:
        """Raise MediaUnavailable if the connection has ended."""

    @abstractmethod
    async def _apply_answer(self, answer: Description) -> None:
        """Apply an answer that has the same sections as the offer. Raise BadSdp and MediaUnavailable."""

    @abstractmethod
    def _release_section(self, mid: str) -> None:
        """Free the resources of a media section that was stopped. Repeated calls have no effect."""

    def _is_current_peer(self, identity: tuple[str, ...]) -> bool:
        """Return whether an offer's ICE credentials and certificate show that the client has kept its peer connection."""
        return identity == self.identity

    # --- details ---

    def _store_negotiation(self, negotiated: NegotiatedSections, remote: Description) -> None:
        """Store the media sections and the client's ICE and DTLS identity after a successful negotiation."""
        self._negotiated = negotiated
        self._receiving = {s.mid for s in remote.sections if s.direction in ("recvonly", "sendrecv")}
        self.identity = remote.identity
        if self.negotiated_at is None:
            self.negotiated_at = time.monotonic()
            self._decide_outcome(self.state)  # the engine may have been faster than its reply
        for section in negotiated.engine:
            if not section.is_live:
                self._release_section(section.mid)

    def _decide_outcome(self, state: TransportState) -> None:
        if self.outcome is not None or self.negotiated_at is None or state in ("new", "connecting"):
            return
        if state == "closed" and time.monotonic() - self.negotiated_at < GIVE_UP_SECONDS:
            self.outcome = "abandoned"
        else:
            self.outcome = "connected" if state == "connected" else "failed"
        self.on_outcome(self.outcome, self.path, self.negotiated_at, self.failure_cause)

    def _time_out(self) -> None:
        if self.state in ("new", "connecting"):
            self.report_state("failed")


def is_incoming(section: Section, direction: Direction) -> bool:
    """Return whether an offered section is for media from the client. `direction` is that of the transport."""
    return section.direction == "sendonly" or (section.direction != "recvonly" and direction == "send")
