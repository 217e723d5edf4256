"""Joins, resumed sessions, leaves, heartbeats, and information about rooms."""

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache, partial
from typing import Final, Protocol

from msgspec import Raw
from msgspec.structs import replace

from palaver.auth.anonymous import AnonymousAccess
from palaver.base.construction import part_of_node
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ProtocolError, optional_data
from palaver.protocol.joins import JoinAuthorizationRequest
from palaver.protocol.methods.conversation import SendMessageResult
from palaver.protocol.methods.session import (
    EMPTY,
    KEEP_WAITING_SECONDS,
    MAX_NODES,
    Disconnect,
    DisconnectResult,
    Empty,
    Heartbeat,
    HeartbeatResult,
    Join,
    JoinOffer,
    JoinResult,
    JoinSdpAnswer,
    Leave,
    NotModifiedResult,
    OwnPeerInfo,
    Resume,
    RoomInfo,
    RoomInfoResult,
    SessionInfo,
)
from palaver.protocol.sdp.local_candidates import mark_offer
from palaver.protocol.text import check_name, name_violation
from palaver.protocol.types import CallKind
from palaver.records.invitations import Invitations
from palaver.records.session_ends import SessionEnd, SessionEnds
from palaver.records.write_queue import completed
from palaver.rooms.capacity import NodeFullError
from palaver.rooms.entry import decide_entry
from palaver.rooms.event_dispatcher import ChatHistory
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import (
    OWN_NAME,
    RANK,
    ClaimOverrides,
    Claims,
    check_kind_unchanged,
    combine_grants,
    is_moderator,
    token_identity,
)
from palaver.rooms.room import Room
from palaver.rooms.rule_values import RoomLock
from palaver.rooms.rules.room_rules import RuleViews
from palaver.rooms.session import REJOINED, SignalingSession
from palaver.rooms.session_manager import JOINED_AGAIN, JoinRequest, SessionManager
from palaver.rooms.tracks import Producer
from palaver.settings import LiveSettings
from palaver.signaling.admission import (
    AdmissionController,
    attributes_size,
    check_attributes,
    refuse_media,
    require_grant,
    require_moderator,
)
from palaver.signaling.feature import SignalingFeature
from palaver.signaling.media_negotiator import MediaNegotiator, retry_at_media_nodes
from palaver.signaling.message import NO_NODES, ClientConnectionState, Forward, HandlerMethod, Message, Outcome, Wait
from palaver.signaling.ports import (
    ClientForwarder,
    JoinPolicy,
    MediaNode,
    RoomDirectory,
    RoomOwnedByOtherNode,
    SfuTransportId,
)
from palaver.signaling.producer_manager import ProducerManager
from palaver.signaling.stream_router import StreamRouter, client_address

JOINS_IN_FLIGHT: Final = 4
"""Maximum number of joins of one identity that wait for the media node or the application's authorization. Such joins use
resources before the participant counts towards any limit."""
RETRY_MERGE_MS: Final = 100
"""Retry delay for a resume in a room whose merge waits for the records of other nodes, in ms."""
RETRY_ELSEWHERE_MS: Final = 500
"""Retry delay for a client whose session is unknown here but may exist on a node that this one has lost contact with, in ms."""
PAGE: Final = 200
"""Maximum number of participants in one page of `roomInfo`."""


class JoinAuthenticator(Protocol):
    """Methods of AuthHandler that SessionHandler needs. An interface, because handlers must not import each other."""

    def claims_of(self, message: Message, token: str | None, room: str = "") -> Claims | Wait: ...

    def assign_claims(
        self,
        caller: ClientConnectionState,
        claims: Claims,
        decision: ClaimOverrides | None = None,
        *,
        is_joining: bool = False,
    ) -> None: ...

    def check_bans(self, claims: Claims, room: str | None) -> None: ...

    invitations: Invitations
    anonymous: AnonymousAccess


@part_of_node("node.router.route(message)")
@dataclass(eq=False, repr=False, kw_only=True)
class SessionHandler:
    """Handler of joins, leaves, heartbeats and `roomInfo`."""

    sessions: SessionManager
    streams: StreamRouter
    publishing: ProducerManager
    negotiation: MediaNegotiator
    settings: LiveSettings
    wall: Callable[[], float]
    auth: JoinAuthenticator
    admission: AdmissionController
    directory: RoomDirectory
    is_here: Callable[[str], bool]
    join_policy: JoinPolicy | None
    node: str
    check_opening_hours: Callable[[str], object]
    """Function that raises ProtocolError room_not_open or room_over for a prepared room."""
    check_creation: Callable[[Claims, str], None]
    """Function that raises ProtocolError not_found for a room that the join may not create."""
    ends: SessionEnds
    forwarding: ClientForwarder | None = None
    wide_names: bool = False
    """Whether room names may be wide (protocol/text.py). Features decide who may open such a room."""
    features: list[SignalingFeature] = field(default_factory=list, init=False)
    join_options: dict[str, Callable[[Room, Participant], None]] = field(default_factory=dict, init=False)
    """`SignalingFeature.join_options` of all features."""
    _joining: Counter[str] = field(default_factory=Counter, init=False)
    """Number of pending joins by identity, which wait for a media node or for the application's authorization."""

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "join": self.join,
            "leave": self.leave,
            "disconnect": self.disconnect,
            "heartbeat": self.heartbeat,
            "roomInfo": self.room_info,
        }

    # --- join ---

    def join(self, message: Message, params: Join) -> Outcome:
        """Join a room, or resume a session in it.

        All checks precede the first change, so a rejected join changes nothing, not even the session's token.
        """
        session = message.caller.session
        is_wide = self.wide_names and not params.room.startswith(REGISTRY)
        check_name(params.room, "$.room", is_wide=is_wide)
        if isinstance(claims := self.auth.claims_of(message, params.token, params.room), Wait):
            return claims
        if message.caller.anonymous is not None:
            claims = self.auth.anonymous.claims_in(claims, params.room)
        claims.grants.check_room(params.room)
        if params.data_packets:  # the mark of a door whose protocol has a stricter default
            claims = claims.without_default_metadata_grant()
        if session.state != "joined" and not (self.is_here(params.room) or self._claim_locally(params.room)):
            return Forward(params.room)
        open_room = self.sessions.rooms.get(params.room)
        message.work = len(params.producers) + (0 if open_room is None else _snapshot_size(open_room))
        if session.state == "joined":
            return self._repeat_join(message, params, claims)
        if params.resume is not None:
            return self._resume(message, params, claims, params.resume)
        earlier_session = self.sessions.find_disconnected(session.session_id, claims.identity, params.room)
        if earlier_session is not None and params.offer is None:
            return self._recover_join(message, params, claims, earlier_session)
        if params.attributes:
            check_kind_unchanged(claims.attributes, params.attributes)
        try:
            for feature in self.features if claims.has_own_entry else ():
                if (result := feature.join(self, message, params, claims)) is not None:
                    return result
            return self._join_as_new_participant(message, params, claims, open_room, earlier_session)
        except RoomOwnedByOtherNode:  # this node is full, and has given the room up
            return Forward(params.room)

    def _repeat_join(self, message: Message, params: Join, claims: Claims) -> JoinResult:
        """Return a snapshot to a caller that has already joined. Raise ProtocolError wrong_state for another room."""
        if message.session.room_id != params.room:
            raise ProtocolError("wrong_state", "leave your current room first")
        self.auth.check_bans(claims, params.room)
        self.sessions.check_renewal(params.room, claims)
        self.auth.assign_claims(message.caller, claims)
        return self.join_result(message)

    def _resume(self, message: Message, params: Join, claims: Claims, resume: Resume) -> JoinResult:
        """Resume the session of a ticket, and return the missed events or a snapshot."""
        refuse_media(params, "a resumed session keeps its media: send offers and create producers afterwards")
        self.auth.check_bans(claims, params.room)
        self.sessions.check_renewal(params.room, claims)
        if self.forwarding is not None and self.forwarding.awaits_merge(params.room):
            # The client would meet newcomers whom its side has excluded, and repeat its messages to them.
            raise ProtocolError("unavailable", "the room is being merged after a partition", after_ms=RETRY_MERGE_MS)
        missed = self.resume_session(message, claims, params.room, resume)
        result = self.join_result(message)
        result.resumed = True
        room, participant = message.room_and_participant
        result.you.last_message = next(reversed(participant.reply_cache.replies(SendMessageResult)), "")
        for part in room.parts:
            part.describe_resume(participant, result.you)
        if missed is None:
            result.missed = "snapshot"
            result.messages, result.message_seqs = room.messages.visible_to(participant)
            result.change_seqs = room.messages.change_seqs(participant) if result.messages else {}
            result.may_lack_messages = participant.session.may_lack_messages(resume.last_seq, resume.epoch)
            message.work += len(room.log)
            room.media.repeat_wanted_layers(participant)
        else:
            result.missed = [Raw(event) for event in missed]
            result.messages, result.message_seqs = [], {}
            message.work += len(missed)
        room.media.announce_failed_transports(participant)  # a snapshot does not contain failed transports
        room.set_traits(participant, params.traits)
        end = self.ends.find(room.id, claims.identity, resume.ticket) if participant.session.moves_by else None
        if end is not None and end.move is not None:
            self.ends.record(participant.session, end.code, end.text, end.move)  # for the new ticket
            if missed is None:
                room.notify(end.move, to=participant.peer)
        return result

    def _recover_join(self, message: Message, params: Join, claims: Claims, session: SignalingSession) -> JoinResult:
        """Return the result of a join that had succeeded, but whose reply was lost with the room's previous owner."""
        self.auth.check_bans(claims, params.room)
        self.resume_session(message, claims, params.room, Resume(session.ticket, session.joined_seq))
        if params.previous is not None:  # this reply may get lost, too
            session.previous_ticket = REJOINED + params.previous.ticket
        return self.join_result(message)

    def _join_as_new_participant(
        self,
        message: Message,
        params: Join,
        claims: Claims,
        open_room: Room | None,
        earlier_session: SignalingSession | None,
    ) -> Outcome:
        """Add a participant. Return a coroutine if the join must wait for the application, a media node or the disk.

        The participant replaces `earlier_session`, which remains from a join with an offer whose reply was lost.
        """
        session = message.caller.session
        if claims.invitation:  # the guest may have authenticated long before
            claims = self.auth.invitations.without_revoked_role(claims)
        parts = () if open_room is None else open_room.parts
        for part in parts:
            part.check_join(claims)
        earlier_decision = None if earlier_session is None else earlier_session.decision
        decision = None if earlier_decision is None else earlier_decision.with_token(claims)
        rules = self.sessions.rules_at(params.room)
        decision = decision or rules.role_revocations.overrides_of(claims)
        effective = claims if decision is None else decision.claims
        name, attributes = self._chosen_profile(params, claims, effective)
        request = JoinRequest(
            session,
            effective,
            params.room,
            self.sessions.new_id("p"),
            name,
            attributes,
            params.subscribe,
            params.on_duplicate if earlier_session is None else "replace",
            self.streams.kind_of_call(claims.call or (params.call and self._allowed_call(effective, params))),
            decision,
            bool(params.producers),
            int(self.wall() * 1000),
            params.traits,
            "" if params.previous is None else params.previous.ticket,
            params.data_packets,
        )
        join_policy = self.join_policy
        is_preapproved = earlier_session is not None or (
            bool(parts) and any(part.has_dispatched(claims) for part in parts)
        )
        session.skipped_on_join = not (is_preapproved or (join_policy is not None and join_policy.has_callback))
        if earlier_session is not None:
            session.skipped_on_join = earlier_session.skipped_on_join
        if is_preapproved or (join_policy is not None and not join_policy.is_configured):
            join_policy = None
        waits_for_disk = bool(effective.invitation) and self.auth.invitations.delays_join(effective)
        has_to_wait = params.offer is not None or join_policy is not None or waits_for_disk
        self._check_join(message, request, params, rules, is_final=join_policy is None)
        joining = self._joining.get(claims.identity, 0)
        if session.is_joining or (has_to_wait and joining >= JOINS_IN_FLIGHT):
            raise ProtocolError("unavailable", "a join of this client is already in progress", after_ms=100)
        if not is_preapproved and (wait := self._admit(message, request, open_room)):
            return wait
        broadcast_bytes = message.size - len(params.token or "") + attributes_size(claims.attributes)
        self.admission.charge_join(claims.identity, broadcast_bytes, message.now)
        if has_to_wait:
            session.is_joining = True
            self._joining[claims.identity] += 1
            return self._join_async(message, request, params, join_policy)
        return self.add_participant(message, request, params)

    def _allowed_call(self, claims: Claims, params: Join) -> CallKind | None:
        """Return the kind of call that a join asks for, or None if the choice is not the client's.

        Peer-to-peer media bypass the node with its mutes and features, and the choice lasts for the whole meeting.
        """
        hinders_feature = params.call == "p2p" and any(feature.needs_media for feature in self.features)
        needs_moderator = claims.invitation or hinders_feature
        if needs_moderator and not is_moderator(self.sessions.role_at(params.room, claims)):
            return None
        if params.call == "node" and params.previous is None and not self.streams.has_media:
            return None  # or one newcomer could leave the whole meeting without media
        return params.call

    def _chosen_profile(
        self, params: Join, token: Claims, effective: Claims
    ) -> tuple[str | None, dict[str, str] | None]:
        """Return the name and the attributes of a join request, without those that the client may not choose."""
        name, given = params.name or None, params.attributes
        attributes = given and {key: value for key, value in given.items() if effective.may_choose(key)}
        allowed = name if name and effective.may_choose(OWN_NAME) else None, attributes
        if allowed == (name, given) or is_moderator(self.sessions.role_at(params.room, token)):
            return name, given
        return allowed

    def _admit(self, message: Message, request: JoinRequest, room: Room | None) -> Wait | None:
        """Return a wait if the node is too busy for a newcomer. Those with a seat, or for a reserved room, always pass."""
        if request.room.startswith(REGISTRY) or (room is not None and request.claims.identity in room.peer_of):
            return None
        is_open, call = room is not None and bool(room.participants), request.call if room is None else room.call
        if wait := self.admission.admit_join(message, request.room, is_open=is_open, needs_media=call == "node"):
            self._authenticate_while_waiting(message, request.token_claims)
            if request.token_claims.expires_at < self.wall() + KEEP_WAITING_SECONDS:
                message.params = replace(message.params, keep_waiting=False)  # lets the client get a new token in time
        return wait

    def check_entry(self, claims: Claims, room: str) -> None:
        """Raise the ProtocolError with which the state of a room of this node would refuse a join now. Change nothing.

        The caller must check grants and bans. The application's server is not asked.
        """
        if claims.has_own_entry and any(feature.check_entry(self, claims, room) for feature in self.features):
            return
        for part in self.sessions.rooms[room].parts if room in self.sessions.rooms else ():
            part.check_join(claims)
        self._check_wide_names(claims, room, None)
        if claims.is_anonymous:
            self._require_peer_to_peer(room)
        if (lock := self._find_lock(claims, room, self.sessions.rules_at(room))) is not None:
            raise _locked(lock)
        self.check_free_place(claims, room)

    def check_free_place(self, claims: Claims, room: str) -> None:
        """Raise ProtocolError if a token has too many attributes, or if no node has a place for its holder in a room."""
        check_attributes(claims.attributes)
        try:
            self.sessions.capacity.check_place(claims, room)
        except NodeFullError:
            if self.forwarding is None or not self.forwarding.can_relocate(room):
                raise

    def _claim_locally(self, room: str) -> bool:
        return self.forwarding is not None and self.forwarding.claim_locally(room)

    def check_place(self, request: JoinRequest) -> None:
        """Raise the errors of `SessionManager.check_join`, or RoomOwnedByOtherNode if this node is full and gave the room up."""
        try:
            self.sessions.check_join(request)
        except NodeFullError:
            if self.forwarding is not None and self.forwarding.relocate(request.room):
                raise RoomOwnedByOtherNode(request.room) from None
            raise

    def _check_join(
        self, message: Message, request: JoinRequest, params: Join, rules: RuleViews, *, is_final: bool = True
    ) -> None:
        """Raise any error that `add_participant` could meet, so that joining cannot fail afterwards.

        Bans are checked again, because they may be newer than the token's verification. Unless `is_final`, the application may
        still change the grants, so producers are not checked yet.
        """
        self.auth.check_bans(request.claims, request.room)
        if params.previous is not None:
            self._refuse_ended(message, request.claims, request.room, params.previous)
        for feature in self.features if request.claims.has_own_entry else ():
            feature.check_join(request.claims, request.room)
        self._check_wide_names(request.claims, request.room, params)
        if (limits := message.caller.anonymous) is not None:
            self._require_peer_to_peer(request.room)
            self.auth.anonymous.check_seat(request.room, request.claims.identity, limits.budget)
        check_attributes(request.all_attributes)
        if is_final:
            self.publishing.check_all(request, params.producers, params.offer)
        self._check_room_access(message, request, rules)
        self.check_place(request)

    def _require_peer_to_peer(self, room: str) -> None:
        if room in self.sessions.rooms and self.sessions.rooms[room].call != "p2p":
            rule = 'anonymous clients can only enter peer-to-peer calls: open this room with call: "p2p"'
            raise ProtocolError("forbidden", rule, need="token")

    def _check_wide_names(self, claims: Claims, room: str, params: Join | None) -> None:
        if name_violation(claims.identity) or name_violation(room):
            for feature in self.features:
                feature.check_wide_names(claims, room, params)

    def _refuse_ended(self, message: Message, claims: Claims, name: str, previous: Resume) -> None:
        """Raise ProtocolError session_ended if a decision has ended a lost session, or if a newer device has its place."""
        room = self.sessions.rooms.get(name)
        is_same_room = room is not None and room.log.epoch == previous.epoch  # only another copy may have been closed
        end = self.ends.find(name, claims.identity, previous.ticket, None if is_same_room else previous.epoch)
        if end is None and previous.joined_at is not None:
            rank = RANK[self.sessions.role_at(name, claims)]
            end = self.ends.find_seatless(name, claims.identity, previous.joined_at, rank)
        if end is None and room is not None and previous.joined_at is not None:
            seat = room.find_participant(claims.identity)
            if seat and seat.joined_at > previous.joined_at and not seat.session.has_holder(previous.ticket):
                end = SessionEnd(CloseCode.REPLACED, JOINED_AGAIN)
        if end is not None:
            if end.move is None:  # the protocol promises the close code, too
                message.close_after_reply = (end.code, end.text)
            raise ProtocolError("session_ended", end.text, closeCode=end.code, **optional_data(move=end.move)) from None

    def _check_room_access(self, message: Message, request: JoinRequest, rules: RuleViews) -> None:
        """Raise ProtocolError not_found, room_not_open, room_over, invitation_over or room_locked if the client may not enter.

        A node without a majority may raise unavailable. Moderators are notified of a client that has to wait for approval.
        """
        room, claims = self.sessions.rooms.get(request.room), request.claims
        lock = self._find_lock(claims, request.room, rules)
        if lock is None:
            return
        if lock.mode == "knock":
            self._authenticate_while_waiting(message, request.token_claims)
            if room is not None:
                room.knock(claims.identity, claims.name if request.name is None else request.name, message.now)
        raise _locked(lock)

    def _find_lock(self, claims: Claims, name: str, rules: RuleViews) -> RoomLock | None:
        """Return the lock that keeps a client out, or None. Raise the other errors of `_check_room_access`."""
        room = self.sessions.rooms.get(name)
        if room is not None and (claims.identity in room.peer_of or (room.parts and room.has_dispatched(claims))):
            return None
        self.check_opening_hours(name)
        self.check_creation(claims, name)
        needs_approval = bool(claims.invitation) and self.auth.invitations.check(claims)
        lock = decide_entry(claims, rules, None, self.wall(), needs_approval=needs_approval).lock
        if lock is None and self.forwarding is not None and self.forwarding.is_closed_to(name, claims.identity):
            reason = "this node is cut off from most of its cluster, and admits no newcomers to a running call"
            raise ProtocolError("unavailable", reason, after_ms=RETRY_ELSEWHERE_MS, retry="elsewhere")
        return lock

    def _authenticate_while_waiting(self, message: Message, claims: Claims) -> None:
        """Authenticate a client that waits for approval or admission, so that its connection stays open."""
        if message.session.state == "new":
            self.auth.assign_claims(message.caller, claims)
            message.caller.token = message.params.token

    def add_participant(
        self, message: Message, request: JoinRequest, params: Join, media: MediaNode | None = None
    ) -> JoinResult:
        """Add the participant with its producers to the room. The request must have passed `check_place` since the last `await`.

        `media` is the media node that answered the join's offer, if any.
        """
        if request.claims.invitation:
            self.auth.invitations.count_guest(request.claims)  # never waits, because `_store_guest` has come first
        self.auth.assign_claims(message.caller, request.token_claims, request.decision, is_joining=True)
        participant = self.sessions.create_or_join(request, is_checked=True)
        message.reply_precedes_events = True
        room = participant.session.room
        assert room is not None, "the session has just joined"
        if (limits := message.caller.anonymous) is not None:
            self.auth.anonymous.add_seat(room, participant.identity, limits.budget)
        for option, apply in self.join_options.items():
            if getattr(params, option):
                apply(room, participant)
        if media is not None:
            self.streams.assign(room, participant, media)
        for producer in params.producers:
            self.publishing.create(room, participant, producer)
        return self.join_result(message)

    async def _join_async(
        self, message: Message, request: JoinRequest, params: Join, join_policy: JoinPolicy | None
    ) -> JoinResult | Forward:
        """Join after the application's authorization and the media node's answer. If either refuses, nothing has been changed."""
        session = message.session
        try:
            if params.offer is not None:
                with ProtocolError.prefix_path("offer"):
                    self.negotiation.check(params.offer.sdp, for_peer=False)
            if join_policy is not None:
                self._authenticate_while_waiting(message, request.token_claims)
                request = await self._authorize(join_policy, request, message.caller.connection.address)
                self._recheck_join(message, request, params)
            if params.offer is None:
                await self._store_guest(message, request, params)
                return self.add_participant(message, request, params)
            return await self._negotiate_and_join(message, request, params, params.offer)
        except RoomOwnedByOtherNode:
            return Forward(request.room)
        finally:
            session.is_joining = False
            self._joining[request.claims.identity] -= 1
            if not self._joining[request.claims.identity]:
                del self._joining[request.claims.identity]

    async def _store_guest(self, message: Message, request: JoinRequest, params: Join) -> None:
        """Wait until a guest's use of a limited invitation is on disk. Raise what `_recheck_join` and `count_guest` raise."""
        if request.claims.invitation:
            recheck = partial(self._recheck_join, message, request, params)
            if self.auth.invitations.delays_join(request.claims):
                await completed(self.auth.invitations.count_guest(request.claims, recheck))
            recheck()

    async def check_approval(self, session: SignalingSession, claims: Claims, room: str) -> None:
        """Raise the ProtocolError with which the application would refuse a session's join of another room."""
        if self.join_policy is not None and self.join_policy.is_configured:
            address = "" if session.sink is None else session.sink.address
            await self._authorize(self.join_policy, JoinRequest(session, claims, room, ""), address)

    async def _authorize(self, join_policy: JoinPolicy, request: JoinRequest, address: str) -> JoinRequest:
        """Ask the application to authorize a join. Return the request with the application's changes.

        Raise ProtocolError forbidden, or unavailable if the application does not answer.
        """
        claims, now = request.claims, self.wall()
        reply = await join_policy.ask(
            JoinAuthorizationRequest(
                id=self.sessions.new_id("q"),
                node=self.node,
                room=request.room,
                identity=claims.identity,
                address=address,
                role=self.sessions.rules_at(request.room).role_revocations.role_of(claims),
                grants=claims.wire_grants(),
                name=claims.name if request.name is None else request.name,
                attributes=request.all_attributes,
                invitation=claims.invitation,
                private=claims.private or {},
            )
        )
        if not reply.admit:
            reason = reply.reason or "the application has refused your join"
            raise ProtocolError("forbidden", reason, need="application")
        grants = reply.grants if request.decision is None else combine_grants(request.decision.grants, reply.grants)
        if reply.grants is not None:  # the application's usual answer must not undo a withdrawal
            demotions = self.sessions.rules_at(request.room).role_revocations
            grants = combine_grants(grants, demotions.withdrawals_from(request.token_claims))
        decision = ClaimOverrides(now, request.token_claims, reply.role, grants, reply.name, reply.attributes)
        return replace(
            request,
            claims=decision.claims,
            name=request.name if reply.name is None else reply.name,
            attributes={**(request.attributes or {}), **reply.attributes},
            decision=decision,
        )

    def _recheck_join(self, message: Message, request: JoinRequest, params: Join) -> None:
        """Repeat the checks of a join after an `await`. Raise RoomOwnedByOtherNode if the room has moved, or ProtocolError."""
        if message.session.state not in ("new", "authed"):
            raise ProtocolError("wrong_state", "the session has been resumed or has ended in the meantime")
        if not self.is_here(request.room):
            raise RoomOwnedByOtherNode(request.room)
        for part in self.sessions.rooms[request.room].parts if request.room in self.sessions.rooms else ():
            part.check_join(request.claims)
        self._check_join(message, request, params, self.sessions.rules_at(request.room))

    async def _negotiate_and_join(
        self, message: Message, request: JoinRequest, params: Join, offer: JoinOffer
    ) -> JoinResult:
        """Get the answer to the join's SDP offer, then join. Retry if the media node is lost or does not suit the room."""

        async def attempt(media: MediaNode) -> JoinResult | None:
            handle = SfuTransportId(media.node, request.room, request.peer, offer.transport)
            media.describe_client(handle, token_identity(request.claims.identity), client_address(message.session))
            try:
                with ProtocolError.prefix_path("offer"):
                    answer = await self.negotiation.ask(
                        media.accept_offer(handle, offer.direction, mark_offer(offer.sdp, is_local=False))
                    )
                await self._store_guest(message, request, params)
                self._recheck_join(message, request, params)
                if not self.streams.may_serve(request.room, media):
                    media.close_transport(handle)
                    return None
                result = self.add_participant(message, request, params, media)
            except ProtocolError, RoomOwnedByOtherNode:
                media.close_transport(handle)
                if not self.is_here(request.room):  # the room's move may have closed the transport
                    raise RoomOwnedByOtherNode(request.room) from None
                raise
            room, participant = message.room_and_participant
            transport = self.publishing.transport(room, participant, offer.transport)
            transport.direction = offer.direction
            self.negotiation.store_result(participant, transport, offer.generation, answer)
            result.answer = JoinSdpAnswer(offer.transport, answer.sdp, offer.generation)
            return result

        choose_node = partial(
            self.streams.choose_node, request.room, message.caller.connection, request.claims.identity
        )
        return await retry_at_media_nodes(choose_node, attempt, is_current=self.streams.is_connected)

    def resume_session(self, message: Message, claims: Claims, room: str, resume: Resume) -> list[bytes] | None:
        """Resume the session of a ticket. Return the encoded missed events, or None if the client needs a snapshot."""
        seat = self.sessions.rooms[room].find_participant(claims.identity) if room in self.sessions.rooms else None
        former_connection = seat and seat.session.sink
        try:
            session, missed = self.sessions.resume(
                message.session, claims.identity, room, resume.ticket, resume.last_seq, resume.epoch
            )
        except ProtocolError:
            self._refuse_ended(message, claims, room, resume)
            if self.directory.may_be_elsewhere():
                reason = "the session may exist on a node that is unreachable right now"
                raise ProtocolError("unavailable", reason, after_ms=RETRY_ELSEWHERE_MS, retry="elsewhere") from None
            raise
        if self.forwarding is not None:
            self.forwarding.check_former_home(room, former_connection)
        if (limits := message.caller.anonymous) is not None:  # the session may come from another node
            self.auth.anonymous.add_seat(self.sessions.rooms[room], claims.identity, limits.budget)
        message.caller.session = session
        message.caller.connection.authenticated = True
        message.reply_precedes_events = True
        self.auth.assign_claims(message.caller, claims)
        return missed

    def join_result(self, message: Message) -> JoinResult:
        session = message.caller.session
        room, participant = message.room_and_participant
        message.caller.nodes = NO_NODES  # a join result contains the full list
        if room.speakers.levels:
            self.sessions.room_timers.repeat_speakers(room)
        limits, retained, producers = (
            self.settings.limits,
            room.messages.retained,
            room.media.producers_for(participant),
        )
        history = ChatHistory.of(retained.with_seqs()) if retained.messages else ChatHistory([], {})
        return JoinResult(
            session=SessionInfo(
                session.session_id,
                session.ticket,
                self.settings.gateway.ping_ms,
                self.settings.rooms.grace_ms,
                True,
                True,
            ),
            you=OwnPeerInfo(
                participant.peer,
                participant.identity,
                participant.role,
                participant.effective_grants,
                self.publishing.own_producers(participant) if participant.producers else [],
                participant.name,
                participant.attributes,
                participant.is_unlisted and not participant.hidden,
                participant.joined_at,
            ),
            room=room.head,
            peers=room.peers_for(participant),
            producers=[producer.info for producer in producers] if producers else [],
            ice_servers=self.streams.ice_servers(participant.identity, participant.session),
            seq=session.last_seq,
            resumed=False,
            nodes=self._other_nodes(message),
            messages=history.messages,
            message_seqs=history.seqs,
            deletions=room.chat_rules.deletions,
            data_channels=self.streams.supports_data_channels(room),
            limits={
                "consumers": limits.consumers_per_peer,
                "mediaTransports": limits.media_transports_per_peer,
                "messageBytes": self.settings.gateway.max_message_bytes,
                "sdpBytes": limits.sdp_bytes,
            },
        )

    def _other_nodes(self, message: Message) -> list[str] | None:
        """Return the URLs of other nodes for the client's failover, or None if the client's list is still current."""
        caller = message.caller
        nodes = self.directory.nodes(caller.connection.host)
        if not caller.has_outdated_nodes(nodes):
            return None
        if self.forwarding is not None:
            nodes = self.forwarding.sort_by_distance(caller.connection, nodes)
            caller.checked_urls = self.forwarding.failover_urls()
        caller.nodes = _interned(frozenset(nodes[:MAX_NODES]))
        return list(nodes[:MAX_NODES])

    # --- leave and heartbeat ---

    def leave(self, message: Message, params: Leave) -> Empty:
        session = message.caller.session
        if params.may_return and session.room is not None and session.participant is not None:
            self.sessions.on_reload(session.room, session.participant)
        self.sessions.end(session, "left")
        message.close_after_reply = (CloseCode.NORMAL, "left")
        return EMPTY

    def disconnect(self, message: Message, params: Disconnect) -> DisconnectResult | Empty:
        if not params.keep:
            return self.leave(message, Leave())
        ends = self.sessions.suspend(message.session, message.now)
        message.close_after_reply = (CloseCode.NORMAL, "kept")
        return DisconnectResult(int((self.wall() + ends - message.now) * 1000))

    def heartbeat(self, message: Message, params: Heartbeat) -> HeartbeatResult:
        session = message.session
        if params.seq_seen is not None:
            self.sessions.acknowledge(session, params.seq_seen)
        nodes = self._other_nodes(message)
        return HeartbeatResult(params.t, int(self.wall() * 1000), session.last_seq, nodes)

    # --- room information ---

    def room_info(self, message: Message, params: RoomInfo) -> RoomInfoResult | NotModifiedResult | Forward:
        room, viewer = message.session.room, message.session.participant
        if room is None or params.room not in (None, room.id):
            if isinstance(other_room := self._find_other_room(message, params.room), Forward):
                return other_room
            room, viewer = other_room, None
        if params.audience:
            require_moderator("observer" if viewer is None else viewer.role)
        elif params.if_version == room.version:  # the audience changes without a new version
            return NotModifiedResult(True)
        message.work = _snapshot_size(room)
        fields = params.fields or ["counts", "peers", "producers"]
        result = RoomInfoResult(room.head, room.version)
        present = _select_participants(room, params)
        start = _page_start(params.cursor)
        page = [participant for participant in present[start : start + PAGE] if not participant.hidden]
        if params.audience:
            message.work += len(page)
        if "counts" in fields:
            producers = sum(_may_list(viewer, producer) for producer in room.media.producers)
            result.counts = {"peers": len(room.dispatcher.listed), "producers": producers}
        if "peers" in fields:
            result.peers = [participant.info for participant in page]
        if "producers" in fields:
            result.producers = [
                producer.info
                for participant in page
                for producer in participant.producers.values()
                if _may_list(viewer, producer)
            ]
        if start + PAGE < len(present) and ("peers" in fields or "producers" in fields):
            result.cursor = str(start + PAGE)
        return result

    def _find_other_room(self, message: Message, id: str | None) -> Room | Forward:
        """Return a room that the caller is not in, or a forward if another node owns the room. Raise ProtocolError."""
        if id is None:
            raise ProtocolError("wrong_state", "join a room, or specify one")
        claims = message.session.claims
        require_grant(claims, "roomList")
        if claims is not None:
            self.auth.check_bans(claims, None)
        if id in self.sessions.rooms:
            return self.sessions.rooms[id]
        if not self.is_here(id):
            return Forward(id)
        raise ProtocolError("not_found", "there is no such room")


def _locked(lock: RoomLock) -> ProtocolError:
    return ProtocolError("room_locked", lock.message or None, mode=lock.mode)


def _may_list(viewer: Participant | None, producer: Producer) -> bool:
    """Return whether roomInfo may list a producer for `viewer`. None stands for a caller outside the room."""
    return producer.allow is None if viewer is None else producer.is_visible_to(viewer.identity)


def _select_participants(room: Room, params: RoomInfo) -> list[Participant]:
    """Return the participants of all pages of a roomInfo. The audience includes hidden participants."""
    audience = {} if room.dispatcher.audience is None else room.dispatcher.audience.participants
    group = audience if params.audience else room.dispatcher.listed
    if params.identity is None:
        return [*group.values()]
    peer = room.peer_of.get(params.identity, "")
    return [group[peer]] if peer in group else []


def _page_start(cursor: str | None) -> int:
    if cursor is None:
        return 0
    if not cursor.isascii() or not cursor.isdigit():
        rule = "the cursor is invalid: use the one from the previous reply of roomInfo"
        raise ProtocolError("invalid_params", rule, path="$.cursor")
    return int(cursor)


def _snapshot_size(room: Room) -> int:
    """Return the number of listed participants and producers. A join or roomInfo costs that much against the rate limit."""
    return len(room.dispatcher.listed) + len(room.media.producers)


@lru_cache(maxsize=64)
def _interned(urls: frozenset[str]) -> frozenset[str]:
    """Return an equal set that clients share, which saves memory."""
    return urls
