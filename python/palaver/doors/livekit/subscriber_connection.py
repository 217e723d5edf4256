"""Subscriber peer connection of LiveKit clients that use two connections, such as the mobile SDKs."""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from livekit.protocol.rtc import SessionDescription, SignalResponse
from msgspec.structs import replace

from palaver.doors.client import InProcessClient, RequestRefused
from palaver.doors.livekit.media_sections import (
    SubscribedTrack,
    name_tracks,
    narrow_codecs,
    park_sections,
    parse_sdp,
    reactivate_sections,
    unfit_sections,
    widen_codecs,
)
from palaver.doors.livekit.section_map import SectionCapacity, SubscriberSectionMap
from palaver.protocol.methods.session import Empty
from palaver.protocol.methods.transport import RequestOffer, RequestOfferResult, SdpAnswer
from palaver.protocol.types import Restart

log = logging.getLogger(__name__)

SUBSCRIBER: Final = "livekit-subscriber"
"""Id of the transport on which clients with two peer connections receive."""


@dataclass(eq=False)
class SubscriberConnection:
    """Negotiation of the peer connection on which a client receives media. The node offers, and the client answers.

    Only one negotiation runs at a time: call `offer` unless `is_busy`, and pass the client's answer to `accept`.

    Offers mark media sections without a track as inactive. `accept` reverts this in the answer, so that the media node can use
    such a section for a later track.
    """

    client: InProcessClient
    sections: SubscriberSectionMap
    capacity: SectionCapacity
    tracks_of: Callable[[Mapping[str, str]], dict[str, SubscribedTrack]]
    """Function that maps producers by mid to tracks by mid, and skips closed producers."""
    send: Callable[[SignalResponse], None]
    on_answer: Callable[[str, str], None]
    """Function that is called with the SDP of each answer, as the client has sent it and as it goes to the media node."""

    def __post_init__(self) -> None:
        self.restart: Restart | None = None
        """Kind of restart that the next offer performs, such as "ice", or None for no restart."""
        self.is_pion = False
        """Whether the client is built on Pion, like the Go SDK. Pion's time for an offer grows with the square of the formats
        in each section, so a section lists only the codecs that it needs."""
        self.is_primary = False
        """Whether the client is told that this connection is its primary one, and so expects the node to open data channels."""
        self._tracks: dict[str, SubscribedTrack] = {}
        """Tracks in the last offer, by mid."""
        self._known_sections = 0
        """Number of media sections in the last offer."""
        self._negotiation: asyncio.Task[None] | None = None
        self._pending_generation: int | None = None
        """Serial number (`generation`) of the node's unanswered SDP offer, or None. Not all clients repeat it in their answer."""

    @property
    def is_new(self) -> bool:
        """Whether the node has made no offer yet. Android waits for the first offer even in an empty room."""
        return self._negotiation is None

    @property
    def is_busy(self) -> bool:
        """Whether an offer is being created or awaits its answer."""
        return self._pending_generation is not None or (self._negotiation is not None and not self._negotiation.done())

    def offer(self) -> None:
        """Send an offer with all tracks that the client receives. Call only if the connection is not busy."""
        restart, self.restart = self.restart, None
        self._negotiation = asyncio.get_running_loop().create_task(self._send_offer(restart), name="LiveKit offer")

    async def wait(self) -> None:
        """Wait until the offer that is being created, if any, has been sent or refused."""
        if self._negotiation is not None:
            await asyncio.wait([self._negotiation])

    async def accept(self, answer: SessionDescription) -> None:
        """Pass the client's SDP answer to the node's pending offer on to the media node. Raise RequestRefused or SdpError."""
        if self._pending_generation is None:
            return
        generation, self._pending_generation = self._pending_generation, None
        parsed = parse_sdp(answer.sdp)
        unfit = unfit_sections(parsed, self._tracks) if self.is_pion else set()
        active = reactivate_sections(parsed, unfit)
        sdp = (widen_codecs(active) if self.is_pion else active).text
        self.on_answer(answer.sdp, sdp)
        self.sections.confirm()
        await self.client.call("sdpAnswer", SdpAnswer(SUBSCRIBER, sdp, generation), Empty)
        self.sections.unfit = unfit

    def close(self) -> None:
        if self._negotiation is not None:
            self._negotiation.cancel()

    async def _send_offer(self, restart: Restart | None) -> None:
        try:
            offer = await self._request_offer(restart)
        except RequestRefused as error:
            log.info("the media node made no offer to a LiveKit client: %s", error)
            return
        self._pending_generation = offer.generation
        sdp = parse_sdp(offer.sdp)
        self.capacity.measure(sdp, Counter(section.kind for section in sdp.media), offer.max_sections)
        tracks = self._tracks = self.tracks_of(self.sections.negotiate(offer.consumers))
        sdp = name_tracks(sdp, tracks)
        if self.is_pion:
            # A resumed client knows the sections of its earlier signaling connection.
            sdp = park_sections(narrow_codecs(sdp, tracks), len(sdp.media) if restart else self._known_sections)
        self._known_sections = len(sdp.media)
        description = SessionDescription(
            type="offer",
            sdp=sdp.text,
            id=offer.generation,
            mid_to_track_id={mid: track.sid for mid, track in tracks.items()},
        )
        self.send(SignalResponse(offer=description))

    async def _request_offer(self, restart: Restart | None) -> RequestOfferResult:
        request = RequestOffer(SUBSCRIBER, restart, data_packets=self.is_primary)
        try:
            return await self.client.call("requestOffer", request, RequestOfferResult)
        except RequestRefused as error:
            if restart is None or error.reason != "rate_limited":
                raise
            return await self.client.call("requestOffer", replace(request, restart=None), RequestOfferResult)
