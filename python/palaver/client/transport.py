"""Peer connection with the media node."""

import asyncio
from collections import Counter
from collections.abc import Callable
from ipaddress import ip_address
from typing import Any, Literal
from urllib.parse import urlsplit

from aiortc import InvalidStateError, RTCPeerConnection, RTCRtpTransceiver

from palaver.client.errors import ClientError, MediaEnded, RequestRefused
from palaver.client.ice_servers import Route, choose_ice_servers
from palaver.client.media_context import SignalingClient
from palaver.protocol.sdp import Description, SdpError
from palaver.rtc import (
    FanOut,
    MediaTimeline,
    SenderTrack,
    addresses_with_loopback,
    apply_description,
    close_connection,
    peer_connection,
    reaches_peer,
)
from palaver.rtc.connection import PeerConnection

CHECK_SECONDS = 0.75
"""Minimum timeout of an ICE connectivity check, in seconds. Allows for one STUN retransmission, which is sent after 0.5 s."""


def new_connection(client: SignalingClient, route: Route = "direct") -> PeerConnection:
    """Create a peer connection with the room's ICE servers and the client's addresses.

    By default, all addresses of the host are used, and loopback if the node's URL is a loopback address.
    """
    servers = choose_ice_servers(client.room.ice_servers, route)
    addresses = client.addresses or (addresses_with_loopback() if _is_loopback_url(client.url) else ())
    return peer_connection(servers if client.uses_ice_servers else (), addresses, decode=client.decode)


async def is_alive(client: SignalingClient, pc: RTCPeerConnection) -> bool:
    """Return whether a peer connection passes an ICE connectivity check, or is still connecting."""
    return await reaches_peer(pc, max(CHECK_SECONDS, 4 * (client.rtt_seconds or 0.0)))


def _is_loopback_url(url: str) -> bool:
    host = urlsplit(url).hostname or ""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")


class NodeTransport:
    """Peer connection to the media node, for sending or for receiving. `on_state` gets each new connection state."""

    def __init__(
        self,
        client: SignalingClient,
        name: str,
        direction: Literal["send", "recv"],
        on_state: Callable[[str], None],
        generation: int = 0,
        *,
        route: Route = "direct",
    ) -> None:
        """Create a peer connection that is not negotiated yet.

        `generation` is the sequence number of the last SDP offer of an earlier connection with the same `name`.
        """
        self.name = name
        self.pc = new_connection(client, route)
        self.mids_by_consumer: dict[str, str] = {}
        """Mid of the media section that carries each consumer, by consumer id, as in the node's last SDP answer."""
        self._fanouts: dict[str, FanOut] = {}
        """Reader of each received track, by mid."""
        self.closed = self.can_move = False
        self.generation = generation
        self._client = client
        self._direction = direction
        self._lock = asyncio.Lock()
        self._last_requested = 0
        self._last_completed = 0
        """Numbers of the last call of `negotiate`, and of the last call that a finished exchange has covered."""
        self.pc.on("connectionstatechange", lambda: None if self.closed else on_state(self.pc.connectionState))

    @property
    def state(self) -> str:
        return str(self.pc.connectionState)

    @property
    def is_answered(self) -> bool:
        """Whether the node has answered an offer of this connection.

        Until then, the node's state events for this transport name refer to the previous connection.
        """
        return self._last_completed > 0

    @property
    def received_packets(self) -> int:
        """Number of DTLS, RTP and RTCP packets from the node. All media sections share one transport."""
        return sum(
            section.receiver.transport._RTCDtlsTransport__rx_packets  # type: ignore[attr-defined]
            for section in self.pc.getTransceivers()[:1]
        )

    async def reaches_node(self) -> bool:
        """Return whether media can still flow. A change of network interrupts a connection without notice."""
        return not self.has_ended and await is_alive(self._client, self.pc)

    @property
    def has_ended(self) -> bool:
        """Whether further negotiation is impossible."""
        dtls_states = {transceiver.receiver.transport.state for transceiver in self.pc.getTransceivers()}
        return self.closed or self.pc.signalingState == "closed" or "closed" in dtls_states

    def mid_of(self, outlet: SenderTrack) -> str | None:
        """Return the mid of the transceiver whose sender has the track `outlet`, or None before negotiation."""
        sending = (t for t in self.pc.getTransceivers() if t.sender.track is outlet)
        return next((t.mid for t in sending if t.currentDirection), None)

    @property
    def sections(self) -> Counter[str]:
        """Number of audio and video sections by kind, whether or not they are negotiated."""
        return Counter(transceiver.kind for transceiver in self.pc.getTransceivers())

    @property
    def data_section(self) -> int | None:
        """Index of the section for data channels, or None before negotiation."""
        mid = self.pc.sctp.mid if self.pc.sctp is not None else None
        return None if mid is None else int(mid)  # aiortc numbers the sections

    def transceiver(self, mid: str) -> RTCRtpTransceiver | None:
        return next((t for t in self.pc.getTransceivers() if t.mid == mid), None)

    def fanout_of(self, mid: str, timeline: MediaTimeline) -> FanOut:
        """Return the `FanOut` that reads the track received in the media section `mid`, with timestamps moved to `timeline`.

        Raise MediaEnded for an unknown mid.
        """
        if mid not in self._fanouts:
            transceiver = self.transceiver(mid)
            if transceiver is None or transceiver.receiver.track is None:
                raise MediaEnded(f"the answer contains an unknown media section ({mid})")
            self._fanouts[mid] = FanOut(transceiver.receiver.track, timeline)
        return self._fanouts[mid]

    async def negotiate(self, consumer: str | None = None) -> bool:
        """Run an offer/answer exchange that covers all changes so far. Return False if the connection has ended on either side.

        Calls in one turn of the event loop, or during an exchange, share the next one. With `consumer`, no further exchange runs
        once that consumer has a media section. Raise what `Client.call` raises, or MediaEnded.
        """
        self._last_requested += 1
        request_number = self._last_requested
        await asyncio.sleep(0)
        async with self._lock:
            if self._last_completed >= request_number or consumer in self.mids_by_consumer:
                return True
            last_covered = self._last_requested
            try:
                await self._offer()
            except (ClientError, InvalidStateError) as error:
                refused = error.reason if isinstance(error, RequestRefused) else ""
                if self.has_ended or (self.is_answered and refused == "media_unavailable"):
                    return False
                raise
            self._last_completed = last_covered
            return True

    async def _offer(self) -> None:
        if self.closed:
            raise MediaEnded("the transport is closed")
        await self.pc.setLocalDescription(await self.pc.createOffer())
        if self.closed:
            raise MediaEnded("another connection has replaced this one")
        self.generation += 1
        answer: dict[str, Any] = await self._client.call(
            "sdpOffer",
            transport=self.name,
            direction=self._direction,
            sdp=self.pc.localDescription.sdp,
            generation=self.generation,
        )
        if self.closed:
            raise MediaEnded("the transport was closed in the meantime")
        self.mids_by_consumer, self.can_move = dict(answer.get("consumers", {})), answer.get("canMove", False)
        try:
            await apply_description(self.pc, Description.parse(answer["sdp"]), "answer")
        except SdpError as error:
            raise MediaEnded(f"the node's answer cannot be applied: {error}") from error

    def stop_media(self) -> None:
        """Stop callbacks and received media, so that a new connection can reuse the transport name. `close` is still required."""
        self.closed = True
        for fanout in self._fanouts.values():
            fanout.stop()

    async def close(self) -> None:
        self.stop_media()
        await close_connection(self.pc)
