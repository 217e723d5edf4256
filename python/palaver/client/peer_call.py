"""Peer-to-peer call with one other participant."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from time import monotonic
from typing import Any

from aiortc import MediaStreamTrack, RTCPeerConnection, RTCRtpTransceiver
from msgspec import Struct

from palaver.client.blocked_watch import BLOCKED_SECONDS
from palaver.client.errors import ClientError, MediaEnded
from palaver.client.media_context import MediaContext
from palaver.client.subscription import BACKLOG
from palaver.client.transport import is_alive, new_connection
from palaver.rtc import (
    CODECS,
    FanOut,
    SenderTrack,
    add_candidates,
    apply_description,
    close_connection,
    received_packets,
)
from palaver.rtc.timeline import Media
from palaver.sdp import Description, NegotiatedSections, Offer, complete_answer, reject_all
from palaver.timeouts import timeout_after

_SOURCES_BY_SECTION = {"audio": ("microphone", "screenAudio"), "video": ("camera", "screen")}
"""Track sources assumed for a peer's first and second media section of each kind (audio, video)."""
MAX_EARLY_CANDIDATES = 64
"""Maximum number of remote ICE candidates that are buffered until the remote description is set."""
SILENT_SECONDS = 30.0
"""Time without any packet after which the connection is replaced, in seconds (RFC 7675 § 5.1). A browser that wakes up sends
before its page can mute, so the connection must be gone by the time that counts as an absence."""
EXPIRED_SECONDS = 20.0
"""Silence after which a closed connection has expired, and was not hung up, in seconds. aioice may give up before 30 s."""
SILENCE_CHECK_SECONDS = 1.0


class _Candidate(Struct, frozen=True):
    candidate: str
    sdpMid: str | None = None
    sdpMLineIndex: int | None = None

    @classmethod
    def from_wire(cls, wire: Mapping[str, Any] | str | None) -> _Candidate:
        """Convert a candidate in any form that browsers use: an object or a line. Null or an empty candidate marks the end."""
        fields: Mapping[str, Any] = wire if isinstance(wire, Mapping) else {"candidate": wire}
        mid = fields.get("sdpMid")
        return cls(fields.get("candidate") or "", None if mid is None else str(mid), fields.get("sdpMLineIndex"))


class _SentTrack(Struct):
    track: MediaStreamTrack
    outlet: SenderTrack | None = None
    """Track of the RTP sender that carries the local track. None until a sender of its kind is free."""


class _PermissionGatedTrack(SenderTrack):
    """Remote track that discards frames while the sending peer is muted or lacks the grant for this source."""

    def __init__(self, kind: str, may_send: Callable[[], bool]) -> None:
        super().__init__(kind, BACKLOG[kind])
        self._may_send = may_send

    def push(self, frame: Media) -> bool:
        return self._may_send() and super().push(frame)


class PeerCall:
    """Peer-to-peer call with one participant. Remote tracks appear in `tracks`, and `on_track` is called with each new one."""

    def __init__(self, media: MediaContext, peer: str, drop: Callable[[PeerCall], Awaitable[None]]) -> None:
        self.peer = peer
        self.tracks: list[MediaStreamTrack] = []
        """Remote tracks, which end (MediaStreamError) when the call does."""
        self.on_track: Callable[[MediaStreamTrack], None] = lambda track: None
        self.on_state: Callable[[str], None] = lambda state: None
        self.ended = asyncio.Event()
        self.lock = asyncio.Lock()
        self.has_yielded = False
        """Whether both sides sent an offer at once (glare) and the peer's offer won, so that this side must answer it."""
        self.has_peer_offered = False
        """Whether the peer has sent an offer since this call began."""
        self._media = media
        self._on_close = drop
        self.on_replaced = drop
        """Function that `PeerCalls` sets to offer the connection that has replaced a silent one."""
        self._is_suspended = False
        self.generation = 0
        """Sequence number of the last SDP offer from either side, by which stale offers and answers are detected."""
        self._sent: list[_SentTrack] = []
        self._candidate_sections = frozenset({0})
        self._early_candidates: list[_Candidate] = []
        self._state_changed = asyncio.Event()
        self._reported = ""
        """Outcome that the node has been told last: "connected", "failed" or an empty string."""
        self._failure_timer: asyncio.TimerHandle | None = None
        self._open_connection()

    @property
    def state(self) -> str:
        """State of the call: new, connecting, connected, failed or closed."""
        if self.ended.is_set():
            return "closed"
        return "connecting" if self._has_expired else str(self._pc.connectionState)

    @property
    def offering(self) -> bool:
        """Whether the local offer is unanswered."""
        return str(self._pc.signalingState) == "have-local-offer"

    async def connected(self, seconds: float = 30.0) -> None:
        """Wait until media can flow. Raise MediaEnded."""
        try:
            async with timeout_after(seconds):
                while self.state != "connected":
                    if self.state in ("failed", "closed"):
                        raise MediaEnded(f"the call with {self.peer} is {self.state}")
                    self._state_changed.clear()
                    await self._state_changed.wait()
        except TimeoutError:
            raise MediaEnded(f"the call with {self.peer} did not connect in {seconds:g} s") from None

    def send(self, *tracks: MediaStreamTrack) -> None:
        """Send tracks, each in a free media section of its kind. A call starts with one audio and one video section."""
        self._sent += map(_SentTrack, tracks)
        self._attach_tracks()

    def stop_sending(self, track: MediaStreamTrack) -> None:
        for sent in self._sent:
            if sent.track is track:
                self._detach_track(sent)
        self._sent = [sent for sent in self._sent if sent.track is not track]

    async def close(self) -> None:
        """End the call. The caller keeps the sent tracks. The peer's connection closes, too."""
        await self._on_close(self)

    # --- for PeerCalls, which holds the lock ---

    @property
    def pc(self) -> RTCPeerConnection:
        return self._pc

    def set_suspended(self, is_suspended: bool) -> None:
        """Stop or resume sending the local tracks, including later ones."""
        self._is_suspended = is_suspended
        for sent in self._sent:
            self._forward(sent)

    async def is_alive(self) -> bool:
        """Return False if the call is open but its connection fails an ICE connectivity check."""
        return self.ended.is_set() or await is_alive(self._media.client, self._pc)

    async def replace_connection(self) -> None:
        """Replace the RTCPeerConnection by a new one, keeping the call and its local tracks."""
        if not self.ended.is_set():
            await self._restart_connection()

    async def offer(self) -> dict[str, Any]:
        """Create an offer and return the params for `sdpOffer`. It always has audio and video, so tracks can be added later."""
        present_kinds = {t.kind for t in self._pc.getTransceivers()}
        unsent_kinds = [sent.track.kind for sent in self._sent if sent.outlet is None]
        for kind in [*unsent_kinds, *({"audio", "video"} - present_kinds - set(unsent_kinds))]:
            self._pc.addTransceiver(SenderTrack(kind), "sendrecv")
        self._attach_tracks()
        await self._pc.setLocalDescription(await self._pc.createOffer())
        self.generation += 1
        return {"sdp": self._pc.localDescription.sdp, "generation": self.generation}

    async def answer(self, sdp: str, generation: int) -> dict[str, Any]:
        """Apply an offer and return the fields of an sdpAnswer.

        Replace the peer connection if it cannot apply the offer. Unusable media sections are rejected individually.
        """
        offer = Offer.parse(sdp, CODECS, data=True)
        self.has_yielded = False
        self.generation = generation
        if not offer.accepted:  # the offer has no usable section left
            await self._restart_connection()
            return {"sdp": reject_all(offer), "generation": generation}
        is_new_connection = self._peer_identity not in ((), offer.transport.identity)
        if is_new_connection or self._pc.signalingState != "stable" or self._pc.connectionState in ("failed", "closed"):
            await self._restart_connection()
        negotiated = self._negotiated.extend(offer)
        if negotiated is None:
            await self._restart_connection()
            negotiated = self._negotiated.extend(offer)
            assert negotiated is not None, "a new connection accepts any offer"
        description = negotiated.description(offer)
        await apply_description(self._pc, description, "offer")
        for transceiver in self._active_transceivers():
            if not isinstance(transceiver.sender.track, SenderTrack):
                transceiver.sender.replaceTrack(SenderTrack(transceiver.kind))
            transceiver.direction = "sendrecv"
        self._attach_tracks()
        await self._pc.setLocalDescription(await self._pc.createAnswer())
        self._candidate_sections = offer.candidate_sections
        await self._store_negotiation(negotiated, description)
        return {"sdp": complete_answer(offer, self._pc.localDescription.sdp), "generation": generation}

    async def accept(self, sdp: str, generation: int) -> None:
        """Apply the answer to the last local offer. Ignore answers to older ones."""
        if generation == self.generation and self.offering:
            offered = [transceiver.mid or "" for transceiver in self._pc.getTransceivers()]
            description = Description.parse(sdp, offered)
            await apply_description(self._pc, description, "answer")
            await self._store_negotiation(NegotiatedSections.from_description(description), description)

    async def trickle(self, candidates: Sequence[Mapping[str, Any] | str | None]) -> None:
        self._early_candidates += map(_Candidate.from_wire, candidates)
        if self._peer_identity and not self.ended.is_set():
            early, self._early_candidates = self._early_candidates, []
            await add_candidates(self._pc, early, self._negotiated.client_mids, self._candidate_sections)
        del self._early_candidates[:-MAX_EARLY_CANDIDATES]

    async def end(self) -> None:
        if not self.ended.is_set():
            self.ended.set()
            if self._failure_timer is not None:
                self._failure_timer.cancel()
            self._media.check_blocked()
            self._stop_tracks()
            await close_connection(self._pc)
            self._state_changed.set()
            self.on_state("closed")

    # --- internals ---

    def _open_connection(self) -> None:
        self._pc = pc = new_connection(self._media.client, "peer")
        self._peer_identity: tuple[str, ...] = ()
        self._negotiated = NegotiatedSections()
        self._incoming: dict[MediaStreamTrack, FanOut] = {}
        self._heard_at: float | None = None
        """Monotonic time at which a new packet of the peer was last noticed. None until the connection has worked."""
        self._has_expired = False
        """Whether the connection was closed because of silence, and waits for its replacement."""

        def on_state() -> None:
            if pc is self._pc and not self.ended.is_set():
                if pc.connectionState == "closed":
                    self._has_expired = self._silent_seconds >= EXPIRED_SECONDS
                elif pc.connectionState == "connected" and self._heard_at is None:
                    self._heard_at = monotonic()
                    self._media.spawn(self._close_when_silent(pc), f"watch of the call with {self.peer}")
                self._state_changed.set()
                self._media.check_blocked()
                if self.state in ("connected", "failed"):
                    self._report(self.state)
                self.on_state(self.state)
                if pc.connectionState == "closed":
                    self._media.spawn(self._on_connection_closed(pc), f"end of the call with {self.peer}")

        def on_track(track: MediaStreamTrack) -> None:
            if pc is not self._pc or self.ended.is_set():
                # The call was closed while a description was being applied.
                return
            earlier = sum(other.kind == track.kind for other in self._incoming)
            source = _SOURCES_BY_SECTION[track.kind][min(earlier, 1)]
            outlet = _PermissionGatedTrack(track.kind, lambda: self._may_send(source))
            self._incoming[track] = FanOut(track, self._media.timeline)
            self._incoming[track].forward_to(frozenset([outlet]))
            self.tracks.append(outlet)
            self.on_track(outlet)

        pc.on("connectionstatechange", on_state)
        pc.on("track", on_track)

    def _report(self, outcome: str) -> None:
        """Send the outcome of the attempt to connect to the node, for its metrics and health. A success is final."""

        async def send() -> None:
            with suppress(ClientError):  # the peer has left, or the node is busy
                await self._media.client.call("networkQuality", peer=self.peer, connection=outcome)

        if self._reported not in (outcome, "connected"):
            self._reported = outcome
            self._media.spawn(send(), f"report of the call with {self.peer}")

    def _may_send(self, source: str) -> bool:
        room = self._media.client.room
        # A peer sends its screen in the camera's section, because this client announces no support for more sections.
        return room.may_send(self.peer, source) or (source == "camera" and room.has_unpaused(self.peer, "screen"))

    @property
    def _silent_seconds(self) -> float:
        return 0.0 if self._heard_at is None else monotonic() - self._heard_at

    async def _close_when_silent(self, pc: RTCPeerConnection) -> None:
        """Close a connection after SILENT_SECONDS without a packet, without waiting for the lock or the node."""
        packets = received_packets(pc)
        while True:
            await asyncio.sleep(SILENCE_CHECK_SECONDS)
            if pc is not self._pc or pc.connectionState == "closed":
                return
            # Before the count, because a program that has stood still finds old packets in its socket.
            if self._silent_seconds >= SILENT_SECONDS:
                return await close_connection(pc)
            earlier, packets = packets, received_packets(pc)
            if packets > earlier:
                self._heard_at = monotonic()

    async def _on_connection_closed(self, pc: RTCPeerConnection) -> None:
        """Offer a new connection in place of an expired one, and otherwise end the call, because the peer has hung up."""
        async with self.lock:
            if pc is not self._pc:  # an offer of the peer has replaced the connection
                return
            if not self._has_expired:
                return await self.close()
            await self.replace_connection()
        await self.on_replaced(self)

    async def _restart_connection(self) -> None:
        old = self._pc
        self._stop_tracks()
        self._open_connection()
        await close_connection(old)

    def _stop_tracks(self) -> None:
        for sent in self._sent:
            self._detach_track(sent)
        for fanout in self._incoming.values():
            fanout.stop()
        for track in self.tracks:
            track.stop()
        self.tracks = []

    async def _store_negotiation(self, negotiated: NegotiatedSections, remote: Description) -> None:
        self._negotiated, self._peer_identity = negotiated, remote.identity
        if self._failure_timer is None and not self.ended.is_set():
            self._failure_timer = asyncio.get_running_loop().call_later(BLOCKED_SECONDS, self._report, "failed")
        self._media.check_blocked()
        await self.trickle([])

    def _active_transceivers(self) -> list[RTCRtpTransceiver]:
        return [transceiver for transceiver in self._pc.getTransceivers() if not transceiver.stopped]

    def _attach_tracks(self) -> None:
        """Connect each local track that has no RTP sender yet to an unused sender of its kind."""
        outlets = [t.sender.track for t in self._active_transceivers() if isinstance(t.sender.track, SenderTrack)]
        for sent in self._sent:
            if sent.outlet not in outlets:
                self._detach_track(sent)
        for sent in self._sent:
            used = {other.outlet for other in self._sent}
            free = [outlet for outlet in outlets if outlet not in used and outlet.kind == sent.track.kind]
            if sent.outlet is None and free:
                sent.outlet = free[0]
                self._forward(sent)

    def _forward(self, sent: _SentTrack) -> None:
        """Read a track that has a sender, and forward its frames unless the call is suspended."""
        if sent.outlet is not None:
            self._media.local_tracks.plug(sent.track, sent.outlet)
            if self._is_suspended:
                self._media.local_tracks.unplug(sent.track, sent.outlet)

    def _detach_track(self, sent: _SentTrack) -> None:
        if sent.outlet is not None:
            self._media.local_tracks.forget(sent.track, sent.outlet)
            sent.outlet = None
