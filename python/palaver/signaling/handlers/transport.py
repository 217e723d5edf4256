"""Negotiation with the media node and between peers: offers, answers, ICE candidates and ICE restarts."""

from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from palaver.base.construction import part_of_node
from palaver.protocol.errors import ExceededLimit, ProtocolError, stale_generation
from palaver.protocol.events import TransportIce, TransportRestart
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.protocol.methods.transport import (
    DELIVERED,
    ConnectTransport,
    ConnectTransportResult,
    IceCandidate,
    IceRestart,
    IceRestartResult,
    RelayDeliveryResult,
    RequestOffer,
    RequestOfferResult,
    SdpAnswer,
    SdpOffer,
    SdpOfferResult,
    SdpReject,
)
from palaver.protocol.sdp.local_candidates import mark_offer
from palaver.protocol.types import Candidate, DtlsFingerprint
from palaver.rooms.participant import Participant
from palaver.rooms.peer_to_peer import PeerConnection
from palaver.rooms.rights import NO_MEDIA, token_identity
from palaver.rooms.room import Room
from palaver.rooms.tracks import MAX_EARLY_CANDIDATES, PACKET_CHANNELS, WebRtcTransport
from palaver.settings import LiveSettings
from palaver.signaling.media_negotiator import MediaNegotiator, require_media, retry_at_media_nodes
from palaver.signaling.message import HandlerMethod, Message
from palaver.signaling.ports import Direction, MediaNode, SdpWithConsumerMids, SfuTransportId
from palaver.signaling.producer_manager import ProducerManager
from palaver.signaling.stream_router import StreamRouter, client_address, declare_media

OFFERS_IN_FLIGHT: Final = 4
"""Maximum number of concurrent offers for one transport."""
SLOW_PEER_AFTER_MS: Final = 500
"""Retry delay for SDP or candidates refused because the receiving peer's send queue is long, in ms. The peer must first read 128
KiB, which takes half a second at 2 Mbit/s."""
RESTARTS: Final = 5
RESTART_WINDOW: Final = 60.0
RESTART_PAUSE: Final = 5.0


MediaRequest = Callable[[MediaNode, SfuTransportId], Awaitable[SdpWithConsumerMids]]
"""Function that asks a media node for an SDP answer or offer on a transport."""


@part_of_node("node.router.route(message)")
@dataclass(eq=False, repr=False)
class TransportHandler:
    """Handler of the requests that negotiate transports and peer-to-peer connections."""

    streams: StreamRouter
    publishing: ProducerManager
    negotiation: MediaNegotiator
    settings: LiveSettings

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "sdpOffer": self.sdp_offer,
            "requestOffer": self.request_offer,
            "sdpAnswer": self.sdp_answer,
            "sdpReject": self.sdp_reject,
            "iceCandidate": self.ice_candidate,
            "iceRestart": self.ice_restart,
            "connectTransport": self.connect_transport,
        }

    # --- offers and answers ---

    def sdp_offer(
        self, message: Message, params: SdpOffer
    ) -> RelayDeliveryResult | SdpOfferResult | Coroutine[Any, Any, SdpOfferResult]:
        room, participant = message.room_and_participant
        self.negotiation.check(params.sdp, for_peer=params.direction == "p2p", transport=params.transport)
        if params.direction == "p2p":
            return self._offer_to_peer(room, participant, params)
        self.streams.assign_node(room, participant)
        transport = self.publishing.transport(room, participant, params.transport)
        if transport.direction not in (None, params.direction):
            raise ProtocolError(
                "conflict",
                f"the direction of this transport is already {transport.direction}",
                path="$.direction",
            )
        newest = transport.generation if transport.pending_generation is None else transport.pending_generation
        if newest is not None and params.generation < newest:
            raise stale_generation(newest)
        if params.generation == transport.generation and transport.answer is not None:
            return transport.answer
        if params.generation == transport.pending_generation:
            raise ProtocolError("unavailable", "this offer is already being answered", after_ms=100)
        if transport.offers_in_flight >= OFFERS_IN_FLIGHT:
            raise ProtocolError("unavailable", "earlier offers are still being answered", after_ms=100)
        direction = params.direction
        is_local = participant.grants.recorder and bool(
            (claims := participant.session.claims) and room.has_dispatched(claims)
        )

        def request(media: MediaNode, handle: SfuTransportId) -> Awaitable[SdpWithConsumerMids]:
            return media.accept_offer(handle, direction, mark_offer(params.sdp, is_local=is_local))

        return self._negotiate(room, participant, transport, direction, params.generation, request)

    def _offer_to_peer(self, room: Room, participant: Participant, params: SdpOffer) -> RelayDeliveryResult:
        other = self._target_peer(room, participant, params.to)
        require_media(params.sdp, participant.media_rights)
        connection = self._peer_connection(room, participant, other, params.transport)
        outcome = connection.offer(participant.peer, other.peer, params.generation)
        if outcome != "repeat":
            room.negotiation.send_offer(connection, participant, other, params.sdp, outcome == "glare")
            for candidates, end in connection.take_early_candidates(participant.peer):
                ice = TransportIce(participant.peer, params.transport, params.generation, candidates, end)
                other.session.send_event(ice)
        return DELIVERED

    def request_offer(self, message: Message, params: RequestOffer) -> Coroutine[Any, Any, RequestOfferResult]:
        room, participant = message.room_and_participant
        self.streams.assign_node(room, participant)
        transport = self.publishing.transport(room, participant, params.transport)
        if transport.direction == "send":
            raise ProtocolError("conflict", "the media node only offers what you receive", path="$.transport")
        if transport.offers_in_flight:
            raise ProtocolError("unavailable", "this transport is already being negotiated", after_ms=100)
        if params.restart is not None:
            transport.restarts = self._add_restart(transport.restarts, message.now)
        message.work = len(participant.consumers)
        generation = transport.next_generation

        def request(media: MediaNode, handle: SfuTransportId) -> Awaitable[SdpWithConsumerMids]:
            return media.make_offer(handle, params.restart, PACKET_CHANNELS if params.data_packets else ())

        work = self._negotiate(room, participant, transport, "recv", generation, request)
        return self._await_offer(transport, work)

    async def _await_offer(
        self, transport: WebRtcTransport, work: Coroutine[Any, Any, SdpOfferResult]
    ) -> RequestOfferResult:
        """Wait for the media node's offer, and mark the transport as waiting for the client's answer."""
        offer = await work
        transport.answer, transport.awaits_answer = None, True
        return RequestOfferResult(offer.sdp, offer.generation, offer.ice_servers, offer.consumers, offer.max_sections)

    def _negotiate(
        self,
        room: Room,
        participant: Participant,
        transport: WebRtcTransport,
        direction: Direction,
        generation: int,
        request: MediaRequest,
    ) -> Coroutine[Any, Any, SdpOfferResult]:
        """Mark a negotiation as pending on the transport, and return a coroutine that gets the media node's answer or offer."""
        old_direction, transport.direction = transport.direction, direction
        transport.pending_generation = generation
        transport.offers_in_flight += 1

        async def work() -> SdpOfferResult:
            try:
                responder, answer = await self._ask_media(room, participant, transport, generation, request)
            except BaseException:
                _finish_offer(transport, generation)
                transport.direction = old_direction
                if transport.is_unused and participant.transports.get(transport.id) is transport:
                    room.media.close_transport(participant, transport)
                raise
            _finish_offer(transport, generation)
            return self._complete_negotiation(room, participant, transport, generation, responder, answer)

        return work()

    def _complete_negotiation(
        self,
        room: Room,
        participant: Participant,
        transport: WebRtcTransport,
        generation: int,
        media: MediaNode,
        answer: SdpWithConsumerMids,
    ) -> SdpOfferResult:
        """Store the result of a negotiation, pass on the candidates that preceded it, and return the result for the client."""
        handle = SfuTransportId(media.node, room.id, participant.peer, transport.id)
        if participant.transports.get(transport.id) is not transport or participant.session.room is not room:
            media.close_transport(handle)
            raise ProtocolError("wrong_state", "the session has ended in the meantime")
        transport.negotiated_with = media
        result = self.negotiation.store_result(participant, transport, generation, answer)
        for candidates, end in transport.early_candidates.take(generation):
            media.add_candidates(handle, _as_candidate_objects(candidates, end))
        return result

    async def _ask_media(
        self, room: Room, participant: Participant, transport: WebRtcTransport, generation: int, request: MediaRequest
    ) -> tuple[MediaNode, SdpWithConsumerMids]:
        """Send a request to the participant's media node. Repeat the request if the participant loses that node meanwhile."""
        first_node = participant.media_at

        def choose_node() -> MediaNode:
            if participant.session.room is not room:
                raise ProtocolError("wrong_state", "the session has ended in the meantime")
            newest = max(transport.generation or 0, transport.pending_generation or 0)
            if participant.media_at != first_node and newest > generation:  # the request would undo a new connection
                raise stale_generation(newest)
            media = self.streams.assign_node(room, participant)
            if transport.negotiated_with is not media or transport.state != "connected":
                handle = room.media.handle(participant, transport.id)
                media.describe_client(handle, token_identity(participant.identity), client_address(participant.session))
                declare_media(room, participant, transport.id, media)
            return media

        def is_current(media: MediaNode) -> bool:
            return participant.session.room is not room or self.streams.nodes.get(participant.media_at) is media

        async def attempt(media: MediaNode) -> tuple[MediaNode, SdpWithConsumerMids] | None:
            answer = await self.negotiation.ask(request(media, room.media.handle(participant, transport.id)))
            return (media, answer) if is_current(media) else None

        return await retry_at_media_nodes(choose_node, attempt, is_current=is_current)

    def sdp_answer(self, message: Message, params: SdpAnswer) -> Empty | Coroutine[Any, Any, Empty]:
        room, participant = message.room_and_participant
        self.negotiation.check(params.sdp, for_peer=params.to is not None, transport=params.transport)
        if params.to is None:
            transport = _existing_transport(participant, params.transport)
            if not transport.awaits_answer:
                raise ProtocolError("wrong_state", "there is no open offer from the media node to answer")
            if params.generation != transport.generation:
                raise stale_generation(transport.generation)
            media = self.streams.assign_node(room, participant)
            return self._answer_media(media, room.media.handle(participant, transport.id), transport, params)
        other = self._target_peer(room, participant, params.to)
        connection = room.negotiation.connections.find(params.transport, participant.peer, other.peer)
        if connection is None:
            raise ProtocolError("wrong_state", "there is no open offer from that peer to answer")
        if connection.filtered is not None and connection.filtered.rights == NO_MEDIA:
            # The other side was offered no media.
            require_media(params.sdp, participant.media_rights)
        if connection.answer(participant.peer, other.peer, params.generation):
            room.negotiation.send_answer(connection, participant, other, params.sdp)
        return EMPTY

    async def _answer_media(
        self, media: MediaNode, handle: SfuTransportId, transport: WebRtcTransport, params: SdpAnswer
    ) -> Empty:
        await self.negotiation.ask(media.accept_answer(handle, params.sdp))
        if transport.generation == params.generation:
            transport.awaits_answer = False
        return EMPTY

    def sdp_reject(self, message: Message, params: SdpReject) -> Empty:
        room, participant = message.room_and_participant
        other = self._target_peer(room, participant, params.to)
        connection = room.negotiation.connections.find(params.transport, participant.peer, other.peer)
        if connection is None:
            raise ProtocolError("wrong_state", "there is no offer or answer from that peer to reject")
        connection.reject(other.peer, params.generation)
        room.negotiation.send_rejection(connection, participant, other, params.message)
        return EMPTY

    # --- ICE candidates ---

    def ice_candidate(self, message: Message, params: IceCandidate) -> Empty:
        room, participant = message.room_and_participant
        if params.to is not None:
            other = self._target_peer(room, participant, params.to)
            connection = self._peer_connection(room, participant, other, params.transport)
            sender, candidates, timers = participant.peer, params.candidates, self.streams.sessions.timers
            if connection.admit_candidates(sender, params.generation, candidates, params.end, message.now, timers):
                ice = TransportIce(sender, params.transport, connection.generation, candidates, params.end)
                other.session.send_event(ice)
            return EMPTY
        transport = self.publishing.transport(room, participant, params.transport)
        if params.generation == transport.generation:
            media = self.streams.assign_node(room, participant)
            handle = room.media.handle(participant, transport.id)
            media.add_candidates(handle, _as_candidate_objects(params.candidates, params.end))
        elif transport.generation is not None and params.generation < transport.generation:
            raise stale_generation(transport.generation)
        elif not transport.early_candidates.add(params.generation, params.candidates, params.end, message.now):
            raise ProtocolError(
                "limit",
                f"at most {MAX_EARLY_CANDIDATES} candidates can be sent before their offer",
                limit=ExceededLimit("earlyCandidates", MAX_EARLY_CANDIDATES),
            )
        return EMPTY

    def ice_restart(self, message: Message, params: IceRestart) -> IceRestartResult:
        """Return new TURN credentials and the generation for the offer that restarts ICE (RFC 8445 § 2.4)."""
        room, participant = message.room_and_participant
        if params.to is not None:
            other = self._target_peer(room, participant, params.to)
            connection = room.negotiation.connections.find(params.transport, participant.peer, other.peer)
            if connection is None:
                raise ProtocolError("not_found", "there is no such connection to that peer", path="$.transport")
            connection.set_restarts(self._add_restart(connection.restarts, message.now))
            generation = connection.generation + 1
            room.notify(TransportRestart(participant.peer, params.transport, generation, params.reason), to=other.peer)
        else:
            transport = _existing_transport(participant, params.transport)
            transport.restarts = self._add_restart(transport.restarts, message.now)
            generation = transport.next_generation
        return IceRestartResult(generation, self.streams.ice_servers(participant.identity, participant.session))

    def _add_restart(self, restarts: Sequence[float], now: float) -> list[float]:
        """Return the recent restarts and `now`. Raise ProtocolError rate_limited if ICE restarts too often (protocol § 5)."""
        restarts = [when for when in restarts if when > now - RESTART_WINDOW]
        wait = restarts[-1] + RESTART_PAUSE - now if restarts else 0.0
        if len(restarts) >= RESTARTS:
            wait = max(wait, restarts[0] + RESTART_WINDOW - now)
        if wait > 0:
            raise ProtocolError("rate_limited", "ICE was restarted a moment ago", after_ms=round(wait * 1000))
        return [*restarts, now]

    # --- DTLS ---

    def connect_transport(self, message: Message, params: ConnectTransport) -> ConnectTransportResult:
        room, participant = message.room_and_participant
        transport = self.publishing.transport(room, participant, params.transport)
        fingerprints = frozenset(
            f"{fingerprint.algorithm} {fingerprint.value}".upper()
            if isinstance(fingerprint, DtlsFingerprint)
            else fingerprint.upper()
            for fingerprint in params.dtls.fingerprints
        )
        if transport.fingerprints is not None and transport.fingerprints != fingerprints:
            raise ProtocolError("conflict", "a different fingerprint requires a new generation", path="$.dtls")
        transport.fingerprints = fingerprints
        return ConnectTransportResult(transport.state)

    def _peer_connection(
        self, room: Room, participant: Participant, other: Participant, transport: str
    ) -> PeerConnection:
        """Return the peer-to-peer connection with another participant, creating it if needed. Raise ProtocolError limit."""
        connection = room.negotiation.connections.find(transport, participant.peer, other.peer)
        if connection is None:
            limit = self.settings.limits.transports_per_peer
            if participant.peer_connections_opened >= limit:
                raise ProtocolError(
                    "limit",
                    f"a participant can have at most {limit} peer-to-peer connections",
                    limit=ExceededLimit("transports", limit),
                )
            self.streams.sessions.capacity.check_listing(room, participant)
            connection = room.negotiation.connect(transport, participant, other)
        return connection

    def _target_peer(self, room: Room, participant: Participant, to: str | None) -> Participant:
        if to is None:
            raise ProtocolError("invalid_params", "a peer-to-peer message must contain the peer", path="$.to")
        if participant.hidden:
            raise ProtocolError("forbidden", "a hidden participant cannot have peer-to-peer connections", need="hidden")
        other = room.participants.get(to)
        if other is None or other is participant or not other.is_listed:
            raise ProtocolError("not_found", "there is no such peer in this room", path="$.to")
        sink = other.session.sink
        if sink is not None and sink.is_slow:
            # Otherwise a sender could fill the queue of a peer on a slow network.
            raise ProtocolError(
                "rate_limited", "that peer reads more slowly than you send", after_ms=SLOW_PEER_AFTER_MS
            )
        return other


def _existing_transport(participant: Participant, id: str) -> WebRtcTransport:
    if id not in participant.transports:
        raise ProtocolError("not_found", "you have no such transport", path="$.transport")
    return participant.transports[id]


def _finish_offer(transport: WebRtcTransport, generation: int) -> None:
    """Clear the pending state of a negotiation with the media node, after success or failure."""
    transport.offers_in_flight -= 1
    if transport.pending_generation == generation:
        transport.pending_generation = None


def _as_candidate_objects(candidates: list[Candidate | str], end: bool) -> list[Candidate]:
    """Return all candidates as objects. An empty candidate marks the end (RFC 8838 § 14)."""
    objects = [candidate if isinstance(candidate, Candidate) else Candidate(candidate) for candidate in candidates]
    return [*objects, Candidate("")] if end else objects
