"""Peer-to-peer call with one other participant: its tracks, its connection and its descriptions."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from time import monotonic
from typing import Any

from aiortc import MediaStreamTrack, RTCDataChannel, RTCPeerConnection, RTCRtpTransceiver, RTCSessionDescription
from msgspec import Struct
from msgspec.structs import replace

from palaver.client.blocked_watch import BLOCKED_SECONDS
from palaver.client.errors import ClientError, MediaEnded
from palaver.client.events import Event
from palaver.client.media_context import MediaContext
from palaver.client.offer_inbox import TRANSPORT
from palaver.client.subscription import BACKLOG
from palaver.client.transport import is_alive, new_connection
from palaver.protocol.sdp import Description, NegotiatedSections, NoUsableMedia, Offer, complete_answer, reject_all
from palaver.protocol.sdp.own_offers import (
    complete_offer,
    translate_answer,
    with_content_labels,
    with_stopped_data,
    without_last_section,
)
from palaver.protocol.sdp.text import ParsedSdp
from palaver.rtc import CODECS, FanOut, SenderTrack, apply_description, close_connection, received_packets
from palaver.rtc.connection import add_candidate, mline_of
from palaver.rtc.timeline import Media

_SOURCES = {"audio": ("microphone", "screenAudio"), "video": ("camera", "screen")}
"""Track sources of each kind: that of an ordinary media section, and that of one with `a=content:slides` (RFC 4796)."""
MAX_EARLY_CANDIDATES = 64
"""Maximum number of remote ICE candidates that are buffered until the remote description is set."""
SILENT_SECONDS = 30.0
"""Time without any packet after which the connection is replaced, in seconds (RFC 7675 § 5.1). A browser that wakes up sends
before its page can mute, so the connection must be gone by the time that counts as an absence."""
EXPIRED_SECONDS = 20.0
"""Silence after which a closed connection has expired, and was not hung up, in seconds. aioice may give up before 30 s."""
SILENCE_CHECK_SECONDS = 1.0
WORKING_SECONDS = 8.0
"""Silence after which a connection is not worth keeping without a node, in seconds. ICE checks come every 4 to 6 s."""

_log = logging.getLogger(__name__)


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
    is_declined: bool = False
    """Whether the peer has refused a section for the track. The track then causes no further offer."""


class _LocalOffer(Struct, frozen=True):
    sdp: str
    engine_sdp: str
    """The offer as aiortc has it, which may have other sections than the peer knows."""


class _PermissionGatedTrack(SenderTrack):
    """Remote track that discards frames while the sending peer is muted or lacks the grant for this source."""

    def __init__(self, kind: str, source: str, may_send: Callable[[], bool]) -> None:
        super().__init__(kind, BACKLOG[kind])
        self.source = source
        self._may_send = may_send

    def push(self, frame: Media) -> bool:
        return self._may_send() and super().push(frame)


class PeerCall:
    """Peer-to-peer call with one participant. Remote tracks appear in `tracks`, and `on_track` is called with each new one."""

    def __init__(self, media: MediaContext, peer: str, drop: Callable[[PeerCall], Awaitable[None]]) -> None:
        self.peer = peer
        """Peer id of the participant. Changes if the call continues with a new session of the same identity."""
        self.identity = ""
        """Identity of the participant, which `PeerCalls` sets."""
        self.has_outlasted_session = False
        self.transport = TRANSPORT
        """Transport id of the connection, which the peer chooses if it calls."""
        self.tracks: list[MediaStreamTrack] = []
        """Remote tracks, which end (MediaStreamError) when the call does."""
        self.on_track: Callable[[MediaStreamTrack], None] = lambda track: None
        self.on_state: Callable[[str], None] = lambda state: None
        self.ended = asyncio.Event()
        self.on_change: Callable[[], None] = lambda: None
        """Function that `PeerNegotiator` sets to learn of new tracks and states."""
        self.on_data_channel: Callable[[RTCDataChannel], None] = lambda channel: None
        self.on_data_change: Callable[[], None] = lambda: None
        """Function that `Channels` sets to learn of each new connection and each negotiation."""
        self.expects_media = False
        """Whether a new connection needs sections for the peer's audio and video, even if the call has channels."""
        self.generation = 0
        """Sequence number of the last SDP offer from either side, by which stale offers and answers are detected."""
        self._media = media
        self._on_close = drop
        self._wants_data = False
        self._offers_data_at_once = False
        """Whether a first offer has the section for data next to those for media. Set when the peer accepts that section with a
        new connection: a further offer might cross the peer's again, and cost one connection after the other."""
        self._is_suspended = False
        self._muted: Sequence[str] = ()
        self._sent: list[_SentTrack] = []
        self._early_candidates: list[_Candidate] = []
        self._problem = ""
        """Cause of the last failure, until a negotiation or a connection succeeds."""
        self._is_refused = False
        """Whether either side has refused the last negotiation."""
        self._needs_all_transports = False
        """Whether the peer has used other transports than that of the first section, which BUNDLE would have removed."""
        self._state_changed = asyncio.Event()
        self._announced_state = "new"
        """State that `on_state` has got last."""
        self._reported = ""
        """Outcome that the node has been told last: "connected", "failed" or an empty string."""
        self._reported_data: tuple[str, ...] = ()
        """Ids of both peers when the node was told that their connection carries data. A new session needs a new report."""
        self._failure_timer: asyncio.TimerHandle | None = None
        self._open_connection()

    def _open_connection(self) -> None:
        self._pc = new_connection(self._media.client, "peer")
        self.has_expired = False
        """Whether the connection was closed because of silence, and waits for its replacement."""
        self.has_lost_data = False
        """Whether the SCTP association has ended on a working connection, which only a new connection repairs."""
        self._offer: _LocalOffer | None = None
        """Local offer that has no answer yet."""
        self._is_offer_due = False
        """Whether there is a reason for another first offer, such as a track that the program has added after a refusal."""
        self._local_sdp = ""
        """Local description of the last finished negotiation, as the peer has got it."""
        self._is_bundled = True
        self._is_data_declined = False
        """Whether the peer has refused a section for data, which then causes no further offer."""
        self._peer_identity: tuple[str, ...] = ()
        self._negotiated = NegotiatedSections()
        self._candidate_mids: dict[int, str] = {}
        """Mid of the transport that a trickled candidate is for, by the index of the candidate's section."""
        self._own_transceivers: set[RTCRtpTransceiver] = set()
        self._screen_mids: set[str] = set()
        self._reserved_mids: set[str] = set()
        """Mids of the sections that the peer has offered for a screen, or only for sending."""
        self._incoming: dict[MediaStreamTrack, FanOut] = {}
        self._heard_at: float | None = None
        """Monotonic time at which a new packet of the peer was last noticed. None until the connection has worked."""
        for sent in self._sent:
            sent.is_declined = False
        self._watch_connection(self._pc)

    @property
    def state(self) -> str:
        """State of the call: new, connecting, connected, failed or closed."""
        if self.ended.is_set():
            return "closed"
        state = "connecting" if self.has_expired or self.awaits_replacement else str(self._pc.connectionState)
        return "failed" if self._is_refused and state in ("new", "connecting") else state

    @property
    def offering(self) -> bool:
        """Whether the local offer is unanswered."""
        return self._offer is not None and not self.ended.is_set()

    async def connected(self, seconds: float = 30.0) -> None:
        """Wait until media can flow. Raise MediaEnded, with the cause if one is known."""
        try:
            async with asyncio.timeout(seconds):
                while self.state != "connected":
                    if self.state in ("failed", "closed"):
                        raise self._failure(f"is {self.state}")
                    self._state_changed.clear()
                    await self._state_changed.wait()
        except TimeoutError:
            raise self._failure(f"did not connect in {seconds:g} s") from None

    def send(self, *tracks: MediaStreamTrack) -> None:
        """Send tracks, each in a media section of its own. If no section is free, the call offers a further one."""
        self._sent += map(_SentTrack, tracks)
        for sent in self._sent:
            sent.is_declined = False
        self._attach_tracks()
        self._is_offer_due |= self._is_refused
        self.on_change()

    def stop_sending(self, track: MediaStreamTrack) -> None:
        for sent in self._sent:
            if sent.track is track:
                self._detach_track(sent)
        self._sent = [sent for sent in self._sent if sent.track is not track]
        self._attach_tracks()

    async def close(self) -> None:
        """End the call. The caller keeps the sent tracks. The peer's connection closes, too."""
        await self._on_close(self)

    # --- for PeerCalls and PeerNegotiator, which takes one step at a time ---

    @property
    def pc(self) -> RTCPeerConnection:
        return self._pc

    @property
    def is_negotiated(self) -> bool:
        """Whether the connection has had an offer and its answer."""
        return bool(self._peer_identity)

    @property
    def carries_data(self) -> bool:
        """Whether the connection has a negotiated section for data channels."""
        has_section = any(s.kind == "application" and s.is_live for s in self._negotiated.client_sections)
        return has_section and not self.is_closing

    @property
    def is_working(self) -> bool:
        """Whether the peer has been heard lately. aiortc calls a connection connected until 30 s after its last packet."""
        return self.state == "connected" and self._silent_seconds < WORKING_SECONDS

    @property
    def is_hung_up(self) -> bool:
        return self._pc.connectionState == "closed" and not self.has_expired

    @property
    def awaits_replacement(self) -> bool:
        """Whether the peer has closed the connection during a local offer, which the peer may answer with a new connection."""
        return self.is_hung_up and self.offering

    @property
    def is_closing(self) -> bool:
        """Whether the connection takes no further description. aiortc stops its sections before its state changes."""
        return self._pc.signalingState == "closed"

    @property
    def lacks_section(self) -> bool:
        """Whether a local track or the channels have no section, and an offer can add one now."""
        if self.offering or self.is_closing:
            return False
        if not self.is_negotiated:
            return self._is_offer_due
        lacks_media = any(not sent.is_declined for sent in self._tracks_without_section())
        return self.state == "connected" and (lacks_media or self._lacks_data_section)

    def add_data_section(self) -> None:
        """Negotiate a section for data channels, on this connection and on later ones."""
        self._wants_data, self._is_data_declined = True, False
        self._is_offer_due |= self._is_refused
        self.on_change()

    def is_sending(self, track: MediaStreamTrack) -> bool:
        return any(sent.track is track for sent in self._sent)

    def report_problem(self, message: str, *, is_refusal: bool = False) -> None:
        """Emit the event `problem`, once for each cause. After a refusal, the call has failed unless it is connected."""
        if self.ended.is_set():
            return
        is_new, self._problem = message != self._problem, message
        if is_new:
            _log.warning("call with %s: %s", self.peer, message)
            self._media.client.emit(Event("problem", {"peer": self.peer, "message": message}))
        self._is_refused |= is_refusal and self.state != "connected"
        self._announce_state()

    def set_suspended(self, is_suspended: bool) -> None:
        """Stop or resume sending the local tracks, including later ones."""
        self._is_suspended = is_suspended
        for sent in self._sent:
            self._forward(sent)

    def set_muted(self, sources: Sequence[str]) -> None:
        """Stop sending the local tracks of these sources, and resume the others."""
        if {*sources} != {*self._muted}:
            self._muted = sources
            self.set_suspended(self._is_suspended)

    async def is_alive(self) -> bool:
        """Return False if the call is open but its connection fails an ICE connectivity check."""
        return self.ended.is_set() or await is_alive(self._media.client, self._pc)

    async def replace_connection(self) -> None:
        """Replace the RTCPeerConnection by a new one, keeping the call and its local tracks."""
        await self._restart_connection(is_silent=True)

    async def repair_connection(self) -> bool:
        """Replace the connection if a failed description has left it in the middle of a negotiation. Return whether it did."""
        is_broken = self._pc.signalingState != "stable" and not (self.offering or self.is_closing)
        if is_broken:
            await self.replace_connection()
        return is_broken

    async def abandon_offer(self) -> None:
        """Give up the local offer, if there is one. A negotiated connection goes on without the offered tracks."""
        self._offer, self._is_data_declined = None, self._wants_data
        for sent in self._tracks_without_section():
            sent.is_declined = True
        await self.repair_connection()

    async def offer(self) -> dict[str, Any]:
        """Return the params for `sdpOffer`, with the next generation: of the open offer, or else of a new one."""
        self._is_refused = self._is_offer_due = False
        if self._offer is None:
            self._offer = await (self._create_further_offer() if self.is_negotiated else self._create_first_offer())
        self.generation += 1
        self._announce_state()
        return {"sdp": with_content_labels(self._offer.sdp, self._screen_mids), "generation": self.generation}

    async def answer(self, sdp: str, generation: int) -> dict[str, Any]:
        """Apply an offer in place of any local one, and return the fields of an sdpAnswer. Raise SdpError, or aiortc's errors.

        Replace the peer connection if it cannot apply the offer. Unusable media sections are rejected individually.
        """
        offer = Offer.parse(sdp, CODECS, data=True, unbundled=True)
        unusable = ", ".join(f"{s.kind[:32]}: {s.refusal}" for s in offer.sections if s.refusal and not s.is_stopped)
        if unusable and not offer.accepted:
            raise NoUsableMedia(f"no media section is usable ({unusable})")
        self.generation = generation
        if not offer.accepted:  # the peer has stopped all sections
            await self._restart_connection()
            return {"sdp": reject_all(offer), "generation": generation}
        negotiated = await self._prepare_connection(offer)
        description = replace(negotiated.description(offer), tag=negotiated.tag)
        self._offer, self._is_refused = None, False
        self._pc.plan_transports(is_bundled=not offer.unbundled)
        self._read_sections(sdp, [section.mid for section in offer.sections], is_offer=True)
        unanswered = {transceiver for transceiver in self._own_transceivers if transceiver.mid is None}
        await apply_description(self._pc, description, "offer")
        # aiortc uses the transceivers of a displaced offer for the peer's new sections, which may be reserved.
        self._own_transceivers -= {transceiver for transceiver in unanswered if transceiver.mid is not None}
        for transceiver in self._active_transceivers():
            if not isinstance(transceiver.sender.track, SenderTrack):
                transceiver.sender.replaceTrack(SenderTrack(transceiver.kind))
            transceiver.direction = "sendrecv"
        self._attach_tracks()
        await self._pc.setLocalDescription(await self._pc.createAnswer())
        self._local_sdp = complete_answer(offer, self._pc.localDescription.sdp)
        self._is_bundled = bool(offer.group)
        problem = unusable and f"media sections of the peer are not received ({unusable})"
        await self._store_negotiation(negotiated, description, offer.candidate_sections, problem)
        return {"sdp": with_content_labels(self._local_sdp, self._screen_mids), "generation": generation}

    async def accept(self, sdp: str, generation: int) -> None:
        """Apply the answer to the last local offer, and ignore answers to older ones. Raise SdpError, or aiortc's errors.

        If only a new connection can take the answer, replace the connection, which then needs an offer.
        """
        if generation != self.generation or (offer := self._offer) is None:
            return
        description, negotiated = translate_answer(sdp, offer.sdp, offer.engine_sdp)
        is_data_rejected = any(s.kind == "application" and not s.is_live for s in negotiated.engine)
        if self._needs_new_connection(description, is_data_rejected=is_data_rejected):
            self._offers_data_at_once = any(s.kind == "application" and s.is_live for s in negotiated.engine)
            await self.replace_connection()
            self._is_offer_due = True
            return
        if self.is_negotiated:
            if self.is_closing:  # the peer has answered, and then hung up
                return await self.abandon_offer()
            if is_data_rejected:
                offer = _LocalOffer(with_stopped_data(offer.sdp), without_last_section(offer.engine_sdp))
                description, negotiated = translate_answer(sdp, offer.sdp, offer.engine_sdp)
            await self._pc.setLocalDescription(RTCSessionDescription(offer.engine_sdp, "offer"))
        self._read_sections(sdp, negotiated.client_mids, is_offer=False)
        await apply_description(self._pc, description, "answer")
        self._offer, self._local_sdp = None, offer.sdp
        self._is_bundled = "\na=group:BUNDLE " in description.text
        self._needs_all_transports |= bool(description.unbundled) or description.tag != negotiated.client_mids[0]
        live = {transceiver.sender.track for transceiver in self._active_transceivers()}
        declined = [sent for sent in self._sent if sent.outlet is not None and sent.outlet not in live]
        for sent in declined:
            sent.is_declined = True
        self._attach_tracks()
        kinds = " and ".join(sorted({sent.track.kind for sent in declined if sent.outlet is None}))
        problem = kinds and f"the peer has rejected a media section for {kinds}, which is therefore not sent"
        if is_data_rejected:
            self._is_data_declined, problem = True, problem or "the peer has rejected the section for channels"
        await self._store_negotiation(negotiated, description, {negotiated.client_mids.index(description.tag)}, problem)

    async def trickle(self, candidates: Sequence[Mapping[str, Any] | str | None]) -> None:
        self._early_candidates += map(_Candidate.from_wire, candidates)
        if self.is_negotiated and self._pc.signalingState != "closed":
            early, self._early_candidates = self._early_candidates, []
            mids = self._negotiated.client_mids
            for candidate in early:
                index = mline_of(candidate, mids)
                if mid := self._negotiated.tag if index is None else self._candidate_mids.get(index):
                    await add_candidate(self._pc, candidate.candidate, mid)
        del self._early_candidates[:-MAX_EARLY_CANDIDATES]

    async def end(self) -> None:
        if not self.ended.is_set():
            self.ended.set()
            if self._failure_timer is not None:
                self._failure_timer.cancel()
            self._media.check_blocked()
            self._stop_tracks()
            await close_connection(self._pc)
            self._announce_state()

    # --- descriptions ---

    def _needs_new_connection(self, answer: Description, *, is_data_rejected: bool) -> bool:
        """Return whether an answer is that of a new connection, or rejects a section for data that aiortc cannot remove."""
        if not self.is_negotiated:
            return is_data_rejected
        return answer.identity != self._peer_identity or (is_data_rejected and self.carries_data)

    async def _create_first_offer(self) -> _LocalOffer:
        """Create an offer with a section for each track, and at least one for audio and one for video, or only with one for data.

        Each section has a transport of its own for a peer without BUNDLE. Until the peer has proved to be one, only the first
        section uses the STUN and TURN servers. Data usually joins media in a further offer, because aiortc cannot apply its
        rejection.
        """
        kinds = [sent.track.kind for sent in self._sent]
        is_data_only = self._lacks_data_section and not (kinds or self.expects_media)
        if not is_data_only:
            kinds += sorted({"audio", "video"} - set(kinds))
        if is_data_only or (self._lacks_data_section and self._offers_data_at_once):
            kinds.append("application")
        for kind in kinds:
            self._add_section(kind)
            self._pc.plan_transports(is_bundled=False, uses_ice_servers=self._needs_all_transports)
        self._attach_tracks()
        await self._pc.setLocalDescription(await self._pc.createOffer())
        return _LocalOffer(self._pc.localDescription.sdp, self._pc.localDescription.sdp)

    async def _create_further_offer(self) -> _LocalOffer:
        self._pc.plan_transports(is_bundled=self._is_bundled)
        for sent in self._sent:
            if sent.outlet is None and not sent.is_declined:
                self._add_section(sent.track.kind)
        if adds_data := self._lacks_data_section:
            self._add_section("application")
        self._attach_tracks()
        sdp = await self._pc.create_further_offer(self._negotiated.client_mids)
        if self._pc.unnegotiated_sctp is not None and not adds_data:
            sdp = without_last_section(sdp)  # aiortc repeats a section for data that the peer has declined
        return _LocalOffer(complete_offer(sdp, self._local_sdp, self._negotiated, is_bundled=self._is_bundled), sdp)

    def _add_section(self, kind: str) -> None:
        if kind == "application":
            self._pc.add_data_section()
        else:
            self._own_transceivers.add(self._pc.addTransceiver(SenderTrack(kind), "sendrecv"))

    @property
    def _lacks_data_section(self) -> bool:
        is_wanted = self._wants_data and not (self._is_data_declined or self.carries_data)
        return is_wanted and not self._media.client.room.channel_obstacle(self.peer)

    async def _prepare_connection(self, offer: Offer) -> NegotiatedSections:
        """Replace the connection if it cannot apply an offer, and return the sections that it has after the offer."""
        is_new_connection = self._peer_identity not in ((), offer.transport.identity)
        if is_new_connection or self._pc.signalingState != "stable" or self._pc.connectionState in ("failed", "closed"):
            await self._restart_connection()
        negotiated = self._negotiated.extend(offer)
        if negotiated is None:
            await self._restart_connection()
            negotiated = self._negotiated.extend(offer)
            assert negotiated is not None, "a new connection accepts any offer"
        return negotiated

    def _read_sections(self, sdp: str, mids: Sequence[str], *, is_offer: bool) -> None:
        """Note which sections of a remote description have a screen, and in which ones the peer wants no camera or microphone."""
        text = ParsedSdp.parse(sdp)
        sections = dict(zip(mids, text.media, strict=True))
        self._screen_mids = {mid for mid, s in sections.items() if "slides" in ",".join(s.values("content")).split(",")}
        if is_offer:
            sending = {mid for mid, s in sections.items() if s.direction(text.attributes) in ("sendonly", "inactive")}
            self._reserved_mids = self._screen_mids | (set() if self._is_narrowed else sending)

    @property
    def _is_narrowed(self) -> bool:
        """Whether the node may have removed this side's directions because of grants. It restores them with the grants."""
        room = self._media.client.room
        peer = room.peers.get(self.peer)
        may_publish = room.grants.get("canPublish", True) and not room.grants.get("canPublishSources")
        return not may_publish or (peer is not None and not peer.grants.get("canSubscribe", True))

    async def _store_negotiation(
        self, negotiated: NegotiatedSections, remote: Description, tagged: Collection[int], problem: str
    ) -> None:
        """Record a finished negotiation. `tagged` has the indices of the sections whose candidates are for `remote.tag`."""
        self._negotiated, self._peer_identity = negotiated, remote.identity
        self._candidate_mids = dict.fromkeys(tagged, negotiated.tag)
        self._candidate_mids |= {negotiated.client_mids.index(mid): mid for mid in remote.unbundled}
        if self._failure_timer is None and not self.ended.is_set():
            self._failure_timer = asyncio.get_running_loop().call_later(BLOCKED_SECONDS, self._report, "failed")
        if problem:
            self.report_problem(problem)
        elif self.state == "connected":
            self._problem = ""
        self._media.check_blocked()
        self.expects_media |= bool(self._active_transceivers())
        self._wants_data |= self.carries_data
        if self.state == "connected":
            self._report("connected")
        self.on_data_change()
        await self.trickle([])

    # --- the connection ---

    def _watch_connection(self, pc: RTCPeerConnection) -> None:
        def on_state() -> None:
            if pc is self._pc and not self.ended.is_set():
                if pc.connectionState == "closed":
                    self.has_expired = self._silent_seconds >= EXPIRED_SECONDS
                elif pc.connectionState == "connected" and self._heard_at is None:
                    self._heard_at, self._is_refused, self._problem = monotonic(), False, ""
                    self._media.spawn(self._close_when_silent(pc), f"watch of the call with {self.peer}")
                self._media.check_blocked()
                if pc.connectionState in ("connected", "failed"):
                    self._report(pc.connectionState)
                self._announce_state()

        def on_track(track: MediaStreamTrack) -> None:
            if pc is not self._pc or self.ended.is_set():
                # The call was closed while a description was being applied.
                return
            mid = next(t.mid for t in pc.getTransceivers() if t.receiver.track is track)
            source = _SOURCES[track.kind][mid in self._screen_mids]
            outlet = _PermissionGatedTrack(
                track.kind, source, lambda: self._may_send(track.kind, mid in self._screen_mids)
            )
            self._incoming[track] = FanOut(track, self._media.timeline)
            self._incoming[track].forward_to(frozenset([outlet]))
            self.tracks.append(outlet)
            _notify(self.on_track, outlet)

        pc.on("connectionstatechange", on_state)
        pc.on("track", on_track)
        pc.on("datachannel", lambda channel: self.on_data_channel(channel) if pc is self._pc else None)

    def _announce_state(self) -> None:
        self._state_changed.set()
        self.on_change()
        if (state := self.state) != self._announced_state:
            self._announced_state = state
            _notify(self.on_state, state)

    def _failure(self, outcome: str) -> MediaEnded:
        return MediaEnded(f"the call with {self.peer} {outcome}" + (self._problem and f": {self._problem}"))

    def _report(self, outcome: str) -> None:
        """Tell the node the outcome of the attempt to connect, and whether the connection carries data. A success is final."""
        client, news = self._media.client, dict[str, Any]()
        if self._reported not in (outcome, "connected"):
            self._reported = news["connection"] = outcome
        data = (client.room.you.id, self.peer) if self.carries_data else ()
        if outcome == "connected" and data != self._reported_data:
            self._reported_data = data
            news |= {"transport": self.transport, "hasData": bool(data)}

        async def send() -> None:
            with suppress(ClientError):  # the peer has left, or the node is busy
                await client.call("networkQuality", peer=self.peer, **news)

        if news:
            self._media.spawn(send(), f"report of the call with {self.peer}")

    def _may_send(self, kind: str, is_screen: bool) -> bool:
        """Return whether the peer's mutes and grants allow the media of a section."""
        room, (device, screen) = self._media.client.room, _SOURCES[kind]
        shares_screen = room.may_send(self.peer, screen) and room.has_unpaused(self.peer, screen)
        if not is_screen:
            # A peer without `a=content` sends its screen in the camera's section.
            return self._is_allowed(device) or (kind == "video" and shares_screen)
        # The node reports later mutes of a peer without producers only for its camera and microphone.
        return shares_screen or (self._is_allowed(screen) and device not in room.peers[self.peer].muted)

    def _is_allowed(self, source: str) -> bool:
        room = self._media.client.room
        if not room.may_send(self.peer, source):
            return False
        granted = room.peers[self.peer].grants.get("canPublishSources")
        return not granted or source in granted

    @property
    def _silent_seconds(self) -> float:
        return 0.0 if self._heard_at is None else monotonic() - self._heard_at

    async def _close_when_silent(self, pc: RTCPeerConnection) -> None:
        """Close a connection after SILENT_SECONDS without a packet, without waiting for the negotiator or the node."""
        packets, had_lost_data = received_packets(pc), False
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
            if had_lost_data:  # only in the second round, because a hang-up ends SCTP first, too
                self.has_lost_data = True
                self.on_change()
            had_lost_data = self.carries_data and pc.sctp is not None and pc.sctp.state == "closed"

    async def _restart_connection(self, *, is_silent: bool = False) -> None:
        """Replace the connection. With `is_silent`, the peer is not told of the end, which it would take for a hang-up."""
        if self.ended.is_set():
            raise MediaEnded(f"the call with {self.peer} is closed")
        old = self._pc
        self._stop_tracks()
        self._open_connection()
        if is_silent:
            old.drop_packets()
        self.on_data_change()
        await close_connection(old)
        self._announce_state()

    # --- tracks ---

    def _stop_tracks(self) -> None:
        for sent in self._sent:
            self._detach_track(sent)
        for fanout in self._incoming.values():
            fanout.stop()
        for track in self.tracks:
            track.stop()
        self.tracks = []

    def _active_transceivers(self) -> list[RTCRtpTransceiver]:
        return [transceiver for transceiver in self._pc.getTransceivers() if not transceiver.stopped]

    def _tracks_without_section(self) -> list[_SentTrack]:
        negotiated = {t.sender.track for t in self._active_transceivers() if t.mid is not None}
        return [sent for sent in self._sent if sent.outlet is None or sent.outlet not in negotiated]

    def _attach_tracks(self) -> None:
        """Connect each local track that has no RTP sender yet to an unused sender of its kind."""
        usable = (
            t for t in self._active_transceivers() if t in self._own_transceivers or t.mid not in self._reserved_mids
        )
        outlets = [t.sender.track for t in usable if isinstance(t.sender.track, SenderTrack)]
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
        """Read a track that has a sender, and forward its frames unless the call is suspended or the source muted."""
        if sent.outlet is not None:
            self._media.local_tracks.plug(sent.track, sent.outlet)
            if self._is_suspended or _SOURCES[sent.track.kind][0] in self._muted:
                self._media.local_tracks.unplug(sent.track, sent.outlet)

    def _detach_track(self, sent: _SentTrack) -> None:
        if sent.outlet is not None:
            self._media.local_tracks.forget(sent.track, sent.outlet)
            sent.outlet = None


def _notify[T](callback: Callable[[T], None], value: T) -> None:
    """Call a function of the program. Its exception must not interrupt aiortc in the middle of a description."""
    try:
        callback(value)
    except Exception:
        _log.exception("a callback of a peer-to-peer call failed")
