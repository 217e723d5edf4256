"""Authentication with tokens, invitations and anonymous passes, renewal of tokens, and disconnection after repeated failures."""

import logging
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any, Final, get_args

from palaver.auth.anonymous import PASS_PREFIX, AnonymousAccess
from palaver.auth.token_expiry_manager import TokenExpiryManager, claims_to_renew
from palaver.auth.token_verifier import KEY_WITHDRAWN, TokenTimeError, TokenVerifier, UnknownKey
from palaver.base.construction import part_of_node
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import MAX_BATCH, MAX_NESTING
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.auth import (
    Auth,
    AuthResult,
    RefreshToken,
    RefreshTokenResult,
    ValidateToken,
    ValidateTokenResult,
)
from palaver.protocol.types import Role, Source
from palaver.records.bans import BanStore
from palaver.records.invitations import Invitations
from palaver.rooms.rights import ClaimOverrides, Claims, RequiredGrant
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.turns import in_steps
from palaver.settings import LiveSettings
from palaver.signaling.admission import (
    AdmissionController,
    RefusedJoins,
    require_grant,
    require_moderator,
    require_publishing,
)
from palaver.signaling.message import (
    AnonymousLimits,
    ClientConnectionState,
    Forward,
    HandlerMethod,
    Message,
    Outcome,
    Resume,
    Wait,
    ask_again,
)
from palaver.signaling.ports import KeyRefreshPending, anonymous_handshake
from palaver.signaling.stream_router import StreamRouter

log = logging.getLogger(__name__)

MAX_FAILURES: Final = 3
TIME_LOG_SECONDS: Final = 600.0
"""Minimum interval between log messages about expired or premature tokens, in seconds."""
NODES_DIFFER: Final = (
    "another node has accepted this token, unlike this one: auth.keys and clocks must agree on all nodes"
)

_MEDIA_SOURCES: Final[tuple[Source, ...]] = tuple(source for source in get_args(Source) if source != "data")
_ACTION_GRANTS: Final[dict[str, RequiredGrant]] = {"subscribe": "canSubscribe", "diag": "diag", "chaos": "chaos"}
"""Required grant for each action of validateToken that depends on nothing but that grant."""


@part_of_node("node.router.route(message)")
@dataclass(eq=False, repr=False, kw_only=True)
class AuthHandler:
    """Handler of `auth`, `validateToken` and `refreshToken`, which also authenticates handshakes and joins."""

    verifier: TokenVerifier
    ban_store: BanStore
    sessions: SessionManager
    streams: StreamRouter
    settings: LiveSettings
    server: dict[str, str]
    clock: Callable[[], float]
    wall: Callable[[], float]
    system_time: Callable[[], float]
    spawn: Callable[[Coroutine[Any, Any, None]], object]
    is_here: Callable[[str], bool]
    invitations: Invitations
    anonymous: AnonymousAccess
    admission: AdmissionController
    refused_joins: RefusedJoins
    refetch_keys: Callable[[], Awaitable[None] | None]
    """Function that fetches the key sets again for a token with an unknown key. Returns None if the last fetch was too recent."""
    check_entry: Callable[[Claims, str], None] = lambda claims, room: None
    """Function (claims, room) that raises the ProtocolError with which the state of a room would refuse a join."""

    def __post_init__(self) -> None:
        self.tokens = TokenStatistics(self.clock)
        self._next_time_warning: dict[str, float] = {}
        self.token_expiry = TokenExpiryManager(
            verifier=self.verifier,
            sessions=self.sessions,
            settings=self.settings,
            clock=self.clock,
            wall=self.system_time,
            check_bans=self.check_bans,
        )

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {"auth": self.auth, "validateToken": self.validate_token, "refreshToken": self.refresh_token}

    def known_claims(self, token: str) -> Claims | None:
        """Return the claims of a recently valid token, invitation code or pass, even if it has expired since; otherwise None."""
        try:
            if token.startswith(PASS_PREFIX):
                return self.anonymous.claims_of(token)
            return self.invitations.claims_of(token) or self.verifier.claims_of(token)
        except ProtocolError:
            return None

    # --- shared with SessionHandler ---

    def authenticate_handshake(self, caller: ClientConnectionState, bearer: str) -> None:
        """Authenticate a client by the token from the handshake. Close the connection if the token is invalid."""
        try:
            claims = self._verify(bearer, caller)
            if claims.is_anonymous:
                self._limit_anonymous(caller)
            self.assign_claims(caller, claims)
        except KeyRefreshPending as pending:
            self.spawn(self._authenticate_later(caller, bearer, pending))
        except ProtocolError as error:
            self.refused_joins.record_with_token(caller, bearer, error)
            caller.connection.close(CloseCode.BAD_TOKEN, str(error))

    async def _authenticate_later(self, caller: ClientConnectionState, bearer: str, pending: KeyRefreshPending) -> None:
        await pending.fetched
        if caller.connection.is_open and caller.session.state == "new":
            self.authenticate_handshake(caller, bearer)

    def _wait_for_keys(self, message: Message, pending: KeyRefreshPending) -> Wait:
        """Return the wait for the key sets. Raise ProtocolError unavailable if the request has waited for them before."""

        async def resume_later(resume: Resume) -> None:
            await pending.fetched
            resume(None)

        if message.has_awaited_keys:
            raise ask_again()
        message.has_awaited_keys = True
        return Wait(lambda resume: self.spawn(resume_later(resume)), pending)

    def claims_of(self, message: Message, token: str | None, room: str = "") -> Claims | Wait:
        """Return the claims of a verified token, those of the session if the request has none, or a wait for the token's key.

        Raise ProtocolError. After three bad tokens on a new session, the connection is closed (protocol § 4). Nothing
        else is changed. `room` is that of a join.
        """
        session = message.caller.session
        if token is None and (held := session.token_claims) is not None:
            if session.room is None and self.verifier.is_key_withdrawn(held):
                raise ProtocolError("token_invalid", KEY_WITHDRAWN)
            return held
        # The token's key may still have been unknown at the handshake.
        token = token or message.caller.connection.bearer
        if token is None:
            raise self._missing_token(message.caller, room)
        try:
            claims = self._verify(token, message.caller)
        except KeyRefreshPending as pending:
            return self._wait_for_keys(message, pending)
        except ProtocolError:
            if session.state == "new":
                session.failed_auths += 1
                if session.failed_auths >= MAX_FAILURES:
                    message.close_after_reply = (CloseCode.BAD_TOKEN, "three bad tokens")
            raise
        if session.client_id not in (None, claims.identity):
            raise ProtocolError("forbidden", "a new token must have the same identity as the session")
        if not claims.is_anonymous:
            message.caller.anonymous = None  # an earlier, refused request may have been anonymous
        elif message.caller.anonymous is None:  # admission could not know yet that this request is anonymous
            self.admission.admit_anonymous(message, self._limit_anonymous(message.caller))
        return claims

    def assign_claims(
        self,
        caller: ClientConnectionState,
        claims: Claims,
        decision: ClaimOverrides | None = None,
        *,
        is_joining: bool = False,
    ) -> None:
        """Assign verified claims to the caller's session. `decision` contains overrides by the application's server.

        `is_joining` means that the session enters a room next, and is indexed there.
        """
        session = caller.session
        caller.is_forwarded = False
        is_new = session.state == "new"
        if is_new:
            session.transition("auth")
            caller.connection.authenticated = True
        if decision is not None:
            session.decision = decision
        if decision is not None or session.token_claims != claims or session.blocked_channels is not None:
            self.token_expiry.apply_claims(session, claims)
        if is_new and not is_joining:
            self.sessions.index.add_unjoined(session)

    def check_bans(self, claims: Claims, room: str | None) -> None:
        """Raise ProtocolError token_revoked or banned if the token is not valid for a room (default: the token's room)."""
        if not self.ban_store:
            return
        where, now = room or claims.grants.room, self.wall()
        self.ban_store.check_token(claims, now, where)
        self.ban_store.check_ban(claims.identity, where, now)
        if claims.worker is not None:
            self.check_bans(claims.worker.as_claims(), None)

    def verify_server(self, token: str) -> Claims:
        """Return the claims of a token that an application's server uses for administration. Such a token may lack an identity.

        Raise ProtocolError for an invalid or revoked token, or if its holder is banned.
        """
        claims = self.invitations.without_revoked_role(self.verifier.verify_server(token))
        self.check_bans(claims, None)
        return claims

    async def verify_at_door(self, token: str, address: str, *, is_server: bool, lists_refusal: bool = True) -> Claims:
        """Return the claims of the token in a request of another protocol, before the node reads the rest of the request.

        `is_server`: the token may lack an identity. Raise ProtocolError, and with `lists_refusal` list the refusal for the
        operator. A valid token is not counted here, because a join follows.
        """
        verify = self.verify_server if is_server else self._verify_participant
        try:
            while True:
                try:
                    return self._counting_refusals(verify, token)
                except KeyRefreshPending as pending:
                    await pending.fetched
        except ProtocolError as error:
            if lists_refusal:
                claims = self.known_claims(token)
                identity, room = ("", "") if claims is None else (claims.identity, claims.grants.room)
                self.refused_joins.record(address, error.reason, str(error), identity, room)
            raise

    # --- anonymous clients ---

    def _missing_token(self, caller: ClientConnectionState, room: str) -> ProtocolError:
        """Return the refusal of a request without a token, which names the anonymous join if the caller may have meant one."""
        advice = "send a token, or log in at the site that serves this WebSocket"
        if anonymous_handshake(caller.connection) is not None or self.anonymous.allows_room(room):
            advice += "; to join without a token, pass `anonymous: true` (in Python, `anonymous=True`)"
        return ProtocolError("unauthenticated", advice)

    def _limit_anonymous(self, caller: ClientConnectionState) -> AnonymousLimits:
        caller.anonymous = AnonymousLimits(self.anonymous.budget(caller.connection.address))
        return caller.anonymous

    def take_over_anonymous(self, caller: ClientConnectionState) -> None:
        """Apply this node's settings and limits to a client whose session comes from another node, if it is anonymous."""
        claims, room = caller.session.claims, caller.session.room
        if claims is not None and claims.is_anonymous and room is not None:
            self.anonymous.add_seat(room, claims.identity, self._limit_anonymous(caller).budget)
            self._check_anonymous_session(caller.session)

    def check_anonymous_sessions(self) -> None:
        """End the anonymous sessions that the settings no longer allow. Must be called after a change of these settings."""
        self.sessions.turns.run(None, in_steps(self.sessions.index.list_authenticated(), self._check_anonymous_session))

    def _check_anonymous_session(self, session: SignalingSession) -> None:
        claims, sink = session.claims, session.sink
        if claims is None or not claims.is_anonymous or session.state == "gone":
            return
        try:
            if sink is not None:
                self.anonymous.check_handshake(anonymous_handshake(sink))
            if session.room_id is not None:
                self.anonymous.claims_in(claims, session.room_id)
        except ProtocolError as error:
            self.sessions.end(session, "kicked")  # needs no record, because the settings refuse the resume
            if sink is not None:
                sink.close(CloseCode.BAD_TOKEN, str(error))

    # --- methods ---

    def auth(self, message: Message, params: Auth) -> AuthResult | Wait:
        if isinstance(claims := self.claims_of(message, params.token), Wait):
            return claims
        self.invitations.check(claims)  # Guests should learn before the join that their invitation has ended.
        self.assign_claims(message.caller, claims)
        message.caller.token = params.token
        return AuthResult(
            session=message.session.session_id,
            identity=claims.identity,
            name=claims.name,
            grants=claims.wire_grants(),
            role=claims.role,
            expires_at=int(claims.expires_at),
            server=self.server,
            ping_ms=self.settings.gateway.ping_ms,
            grace_ms=self.settings.rooms.grace_ms,
            limits=self._client_limits(),
        )

    def validate_token(self, message: Message, params: ValidateToken) -> Outcome:
        """Check a token and return its claims and whether it permits an action. Only moderators may check tokens of others."""
        own = message.session.claims
        assert own is not None, "the method requires an authenticated session"
        try:
            if params.token is None:
                claims = own
                self.ban_store.check_token(own, self.wall())
            else:
                claims = self._verify(params.token)
        except KeyRefreshPending as pending:
            return self._wait_for_keys(message, pending)
        except ProtocolError as error:
            own_json = _claims_json(own) if params.token is None else None
            return _refusal(params, error, own_json, is_valid=False)
        if claims.identity != own.identity:
            role = self._role(message.session, own, message.session.room_id or own.grants.room)
            if isinstance(role, Forward):
                return role
            require_moderator(role)
        try:
            forward = self._check_action(message.session, claims, params)
        except ProtocolError as error:
            return _refusal(params, error, _claims_json(claims), is_valid=True)
        return forward or ValidateTokenResult(True, _claims_json(claims), True, None)

    def _check_action(self, session: SignalingSession, claims: Claims, params: ValidateToken) -> Forward | None:
        """Raise the ProtocolError with which the action named in `validateToken` would fail, unless another node must tell."""
        action = params.action
        if action == "list":
            require_grant(claims, "roomList")
            return None
        room = params.room or session.room_id or claims.grants.room
        if claims.is_anonymous:
            claims = self.anonymous.claims_in(claims, room)
        claims.grants.check_room(room)
        self.check_bans(claims, room)
        if action == "enter":
            if room and not self.is_here(room):
                return Forward(room)
            self.check_entry(claims, room)
            return None
        if session.room_id != room:
            self.invitations.check(claims)
        if isinstance(role := self._role(session, claims, room), Forward):
            return role
        if (overrides := self.sessions.rules_at(room).role_revocations.overrides_of(claims)) is not None:
            claims = overrides.claims
        if action == "publish":
            allowed = [source for source in _MEDIA_SOURCES if claims.grants.may_publish(source)]
            require_publishing(claims.grants, role, allowed[0] if allowed else _MEDIA_SOURCES[0])
        elif action == "publishData":
            require_publishing(claims.grants, role, "data")
        elif action == "admin":
            require_moderator(role)
        elif action == "chaos" and not self.settings.diagnostics.chaos:
            raise ProtocolError("forbidden", need="chaos")
        elif action != "join":
            require_grant(claims, _ACTION_GRANTS[action])
        return None

    def _role(self, session: SignalingSession, claims: Claims, room: str) -> Role | Forward:
        """Return an identity's role in a room: the caller's current role, or else the role that a join would give."""
        participant = session.participant
        if participant is not None and session.room_id == room and participant.identity == claims.identity:
            return participant.role
        return Forward(room) if room and not self.is_here(room) else self.sessions.role_at(room, claims)

    def refresh_token(self, message: Message, params: RefreshToken) -> RefreshTokenResult | Wait:
        """Accept a newer token from the client, or issue one if this node has the secret that verified the current one."""
        session = message.session
        renewed = None
        if params.token is not None:
            if isinstance(newer := self.claims_of(message, params.token), Wait):
                return newer
            if newer.is_anonymous and session.room_id is not None:
                newer = self.anonymous.claims_in(newer, session.room_id)
            if session.room_id is not None and not newer.grants.admits(session.room_id):
                raise ProtocolError(
                    "forbidden", "the token is for another room than the one that you are in", need="room"
                )
            self.check_bans(newer, session.room_id)
            self.sessions.check_renewal(session.room_id or "", newer)
            self.assign_claims(message.caller, newer)
        else:
            current = session.token_claims
            assert current is not None, "the method requires an authenticated session"
            self.check_bans(current, session.room_id)
            if not (
                current.invitation or current.is_anonymous or isinstance(current.private, dict)
            ):  # these have no token
                renewed = self.verifier.reissue(
                    claims_to_renew(current, session.room), is_in_room=session.room is not None
                )
                if renewed is None:
                    raise ProtocolError("forbidden", "this node cannot sign tokens for your key: send a new token")
                self.token_expiry.apply_claims(session, self.verifier.verify(renewed))
        claims = session.claims
        assert claims is not None, "the claims were just assigned"
        servers = self.streams.ice_servers(claims.identity, session)
        grants = None if session.participant is None else session.participant.effective_grants
        return RefreshTokenResult(int(claims.expires_at), servers, renewed, grants)

    # --- verification ---

    def _verify(self, token: str, caller: ClientConnectionState | None = None) -> Claims:
        """Return the claims of a valid token, invitation code or anonymous pass, which the origin of `caller` must allow.

        Raise ProtocolError, or KeyRefreshPending if the token's key is unknown and the issuers' key sets are being fetched again.
        """
        handshake = None if caller is None else anonymous_handshake(caller.connection)
        if token.startswith(PASS_PREFIX):  # not in the statistics, which judge the issuers of tokens
            if caller is not None:
                self.anonymous.check_handshake(handshake)
            return self.anonymous.claims_of(token)
        if handshake is not None and not handshake.allows_tokens:
            rule = "gateway.origins does not list the origin of this page, which may only join anonymously"
            raise ProtocolError("forbidden", rule, need="origin")
        claims = self._counting_refusals(self._verify_participant, token, caller)
        self.tokens.count(ACCEPTED)
        return claims

    def _verify_participant(self, token: str) -> Claims:
        claims = self.invitations.claims_of(token) or self.invitations.without_revoked_role(self.verifier.verify(token))
        self.ban_store.check_token(claims, self.wall())
        return claims

    def _counting_refusals(
        self, verify: Callable[[str], Claims], token: str, caller: ClientConnectionState | None = None
    ) -> Claims:
        """Return `verify(token)`. Count and log a refusal, or raise KeyRefreshPending instead if the key may be new."""
        try:
            return verify(token)
        except ProtocolError as error:
            if isinstance(error, UnknownKey) and error.may_be_published and (fetched := self.refetch_keys()):
                raise KeyRefreshPending(fetched) from None
            self.tokens.count(error.reason, str(error))
            if isinstance(error, TokenTimeError):
                self._log_time_error(error)
            is_bad = error.reason in ("token_invalid", "token_expired")
            if is_bad and caller is not None and caller.is_forwarded:
                # Only the forwarded token was accepted by another node, not a later one.
                caller.is_forwarded = False
                log.warning(NODES_DIFFER, extra={"reason": str(error)})
                raise ProtocolError(error.reason, NODES_DIFFER) from None
            raise

    def _log_time_error(self, error: TokenTimeError) -> None:
        """Log that a token is expired or not yet valid.

        A wrong system clock rejects all clients. Expired tokens are logged at INFO, because clients that were suspended
        often have one.
        """
        now = self.clock()
        if now >= self._next_time_warning.get(error.reason, now):
            self._next_time_warning[error.reason] = now + TIME_LOG_SECONDS
            level = logging.INFO if error.reason == "token_expired" else logging.WARNING
            log.log(level, "a token was refused because of its time limits: %s", error)

    def _client_limits(self) -> dict[str, int]:
        limits = self.settings.limits
        return {
            "messageBytes": self.settings.gateway.max_message_bytes,
            "sdpBytes": limits.sdp_bytes,
            "batch": MAX_BATCH,
            "nesting": MAX_NESTING,
            "producers": limits.producers_per_peer,
            "consumers": limits.consumers_per_peer,
            "transports": limits.transports_per_peer,
            "mediaTransports": limits.media_transports_per_peer,
        }


def _refusal(
    params: ValidateToken, error: ProtocolError, claims: dict[str, Any] | None, *, is_valid: bool
) -> ValidateTokenResult:
    """Return the result of `validateToken` for an action that would fail with `error`."""
    result = ValidateTokenResult(is_valid, claims, False, error.extra.get("need", error.reason))
    if params.action == "enter":
        result.reason, result.message = error.reason, str(error)
    return result


def _claims_json(claims: Claims) -> dict[str, Any]:
    return {
        "identity": claims.identity,
        "name": claims.name,
        "role": claims.role,
        "expiresAt": int(claims.expires_at),
        "grants": claims.wire_grants(),
    }


MINUTE: Final = 60.0
STATISTICS_MINUTES: Final = 10
"""Period over which accepted and rejected tokens are compared for the node's health report, in minutes."""
NORMAL_REFUSALS: Final = 10
"""Number of rejected tokens within STATISTICS_MINUTES that the health report tolerates, since outdated join links cause some."""
ACCEPTED: Final = "accepted"


class TokenStatistics:
    """Counts of accepted and rejected tokens, for metrics and for detecting a misconfigured issuer."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.totals: dict[str, int] = {}
        """Number of presented tokens since the start, by outcome: "accepted" or the reason of the error."""
        self._clock = clock
        self._recent: deque[tuple[float, Counter[str]]] = deque(maxlen=STATISTICS_MINUTES)
        """Counters for each of the last minutes in which tokens were presented, oldest first."""
        self._messages: dict[str, str] = {}
        """Last error message by reason."""

    def count(self, outcome: str, message: str = "") -> None:
        """Count a presented token. `message` is the error message that a refused client received."""
        self.totals[outcome] = self.totals.get(outcome, 0) + 1
        self._messages[outcome] = message
        minute = self._clock() // MINUTE
        if not self._recent or self._recent[-1][0] != minute:
            self._recent.append((minute, Counter()))
        self._recent[-1][1][outcome] += 1

    def why_refused(self) -> str | None:
        """Return the message of the most frequent refusal if more tokens were recently refused than accepted, or else None."""
        oldest = self._clock() // MINUTE - STATISTICS_MINUTES
        refused: Counter[str] = Counter()
        for minute, outcomes in self._recent:
            if minute > oldest:
                refused.update(outcomes)
        accepted = refused.pop(ACCEPTED, 0)
        if refused.total() <= max(NORMAL_REFUSALS, accepted):
            return None
        return self._messages[refused.most_common(1)[0][0]]
