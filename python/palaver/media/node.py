"""Media node with aiortc.

Needs no native code, and is suitable for small rooms and tests. Decodes the media of each producer once, and encodes them for
each consumer. The load therefore grows with the square of the number of cameras.
"""

import contextlib
from collections.abc import Iterator, Sequence
from typing import cast

from aiortc import MediaStreamTrack, RTCRtpTransceiver

from palaver.media.connection import LayerLimits, MediaConnection, is_incoming
from palaver.media.embedded import EmbeddedMediaNode, OnLayersChanged, OnState
from palaver.protocol.sdp import Description, MediaEngineSection, NegotiatedSections, Section
from palaver.protocol.sdp.translation import TranslatedOffer
from palaver.rooms.tracks import DataChannels
from palaver.rtc import (
    CODECS,
    FanOut,
    IceCandidateLike,
    MediaTimeline,
    SenderTrack,
    add_candidates,
    apply_description,
    close_connection,
    peer_connection,
)
from palaver.signaling.ports import (
    BadSdp,
    Direction,
    MediaEventListener,
    MediaUnavailable,
    SfuTransportId,
    TransportState,
)

MAX_TRICKLED = 128
"""Maximum number of trickled candidates per connection. Each causes connectivity checks."""


class AiortcMediaNode(EmbeddedMediaNode):
    """Media node that gathers candidates on `addresses`; empty: all addresses of the host except loopback."""

    codecs = CODECS

    def __init__(self, node: str, events: MediaEventListener, addresses: Sequence[str] = ()) -> None:
        super().__init__(node, events)
        self._addresses = tuple(addresses)
        self._timeline = MediaTimeline()

    def _new_connection(
        self, handle: SfuTransportId, on_state: OnState, on_layers: OnLayersChanged
    ) -> AiortcConnection:
        return AiortcConnection(self._addresses, self._timeline, on_state)


class AiortcConnection(MediaConnection):
    """Peer connection between a client and the aiortc engine.

    Each media section is either a `FanOut` for incoming media or a `SenderTrack` for outgoing media, and keeps this role: media
    sections are never removed (RFC 8829 § 5.2.2).
    """

    def __init__(self, addresses: Sequence[str], timeline: MediaTimeline, on_state: OnState) -> None:
        super().__init__(on_state)
        self.sources: dict[str, FanOut] = {}
        self.downtracks: dict[str, SenderTrack] = {}
        self._candidate_sections = frozenset({0})
        self._addresses = addresses
        self._timeline = timeline
        self._forwarded = 0
        self._trickled = 0
        self._pc = peer_connection(addresses=addresses)
        self._pc.on("connectionstatechange", lambda: self.report_state(cast(TransportState, self._pc.connectionState)))
        self._pc.on("iceconnectionstatechange", self._on_ice_state)

    # negotiation

    async def answer(self, offer: TranslatedOffer, direction: Direction) -> str:
        negotiated = self._negotiated.extend(offer)
        assert negotiated is not None, "the caller has checked can_answer"
        description = negotiated.description(offer)
        if self._negotiated.engine:
            await self._test_offer(offer)
        sections = {section.mid: section for section in description.sections}
        with self._errors_as_bad_sdp():
            await apply_description(self._pc, description, "offer")
            self._check_open()  # otherwise nobody would close the new tracks
            for transceiver in self._pc.getTransceivers():
                if transceiver.mid in sections:
                    self._assign_section(transceiver, sections[transceiver.mid], direction)
            await self._pc.setLocalDescription()
        self._candidate_sections = offer.candidate_sections
        self._store_negotiation(negotiated, description)
        return self._local_sdp()

    async def _make_offer(self, kinds: Sequence[str], restarts_ice: bool, channels: DataChannels) -> str:
        if restarts_ice:
            raise MediaUnavailable("this media node cannot restart ICE: request a new connection")
        if self._pc.signalingState == "have-remote-offer":
            raise MediaUnavailable("this transport is being negotiated")
        if not self._negotiated.is_plain:
            raise MediaUnavailable("this transport has media sections that only its client can offer")
        for kind in kinds:
            self._pc.addTransceiver(SenderTrack(kind), direction="sendonly")
        if not self._pc.getTransceivers():
            raise MediaUnavailable("this transport has nothing to offer: it has no consumers")
        await self._pc.setLocalDescription()
        for transceiver in self._pc.getTransceivers():
            track, mid = transceiver.sender.track, transceiver.mid
            if isinstance(track, SenderTrack) and mid is not None and mid not in self.downtracks:
                self.downtracks[mid] = track
                self._receiving.add(mid)  # assumed until the answer arrives
        self._negotiated = NegotiatedSections.of(
            MediaEngineSection(t.mid or "", t.kind, not t.stopped) for t in self._pc.getTransceivers()
        )
        return self._local_sdp()

    async def trickle(self, candidates: Sequence[IceCandidateLike]) -> None:
        if self._trickled < MAX_TRICKLED and not self._closed:
            mids = self._negotiated.client_mids
            self._trickled += await add_candidates(self._pc, candidates, mids, self._candidate_sections)

    def set_layers(self, mid: str, limits: LayerLimits) -> None:
        """Do nothing: each client sends only one encoding to this engine."""

    def can_receive(self, mid: str) -> bool:
        return super().can_receive(mid) and self.downtracks[mid].readyState == "live"

    @property
    def forwarded(self) -> int:
        return self._forwarded + sum(source.forwarded for source in self.sources.values())

    async def close(self) -> None:
        await super().close()
        for source in self.sources.values():
            source.stop()
        for downtrack in self.downtracks.values():
            downtrack.stop()
        await close_connection(self._pc)

    # details

    def _on_ice_state(self) -> None:
        if self._pc.iceConnectionState == "completed":
            self.report_path("udp")

    def _awaits_answer(self) -> bool:
        return bool(self._pc.signalingState == "have-local-offer")

    def _check_open(self) -> None:
        if self._closed or self._pc.signalingState == "closed":
            raise MediaUnavailable("this connection has ended: create a new one")

    async def _apply_answer(self, answer: Description) -> None:
        with self._errors_as_bad_sdp():
            await apply_description(self._pc, answer, "answer")

    def _release_section(self, mid: str) -> None:
        if mid in self.sources:
            source = self.sources.pop(mid)
            source.stop()
            self._forwarded += source.forwarded
        if mid in self.downtracks:
            self.downtracks.pop(mid).stop()

    @contextlib.contextmanager
    def _errors_as_bad_sdp(self) -> Iterator[None]:
        """Convert exceptions from aiortc to BadSdp, as aiortc has no exception of its own for invalid descriptions."""
        try:
            yield
        except Exception as error:
            self._check_open()
            raise BadSdp(f"the description cannot be applied: {error or type(error).__name__}") from error

    async def _test_offer(self, offer: TranslatedOffer) -> None:
        """Apply an offer to a temporary connection first, because aiortc changes its state before it detects errors."""
        negotiated = NegotiatedSections().extend(offer)
        assert negotiated is not None, "a new connection can apply any offer"
        temporary = peer_connection(addresses=self._addresses)
        try:
            with self._errors_as_bad_sdp():
                await apply_description(temporary, negotiated.description(offer), "offer")
                await temporary.createAnswer()
        finally:
            await close_connection(temporary)

    def _assign_section(self, transceiver: RTCRtpTransceiver, section: Section, direction: Direction) -> None:
        """Assign a role to a section that the client has offered: incoming or outgoing media."""
        mid = section.mid
        if mid not in self.sources and mid not in self.downtracks:
            if is_incoming(section, direction):
                track = transceiver.receiver.track
                if isinstance(track, MediaStreamTrack):
                    self.sources[mid] = FanOut(track, self._timeline, keeps_last=True)
            else:
                self.downtracks[mid] = SenderTrack(section.kind)
                transceiver.sender.replaceTrack(self.downtracks[mid])
        transceiver.direction = "sendonly" if mid in self.downtracks else "recvonly"

    def _local_sdp(self) -> str:
        sdp: str = self._pc.localDescription.sdp
        if "\na=candidate:" not in sdp:
            raise MediaUnavailable("there is no local address for ICE candidates")
        return sdp
