"""Admission at the doors for PeerJS and y-webrtc: who a client is, whose names it shares, and how much it may send."""

import json
from collections.abc import Callable, Sequence
from typing import Final

from jwt.utils import base64url_decode
from msgspec import Struct

from palaver.auth.anonymous import SWITCHED_OFF, WRONG_ORIGIN, AddressBudget
from palaver.gateway.refusal import quote_untrusted
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinAuthorizationRequest
from palaver.rooms.rights import ClaimOverrides, Claims
from palaver.signaling.admission import RequestBudget
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import JoinPolicy

MAX_APPLICATION_CHARACTERS: Final = 128


class TokenBudget:
    """Rate limits of a client with a token, with the interface of an AddressBudget."""

    __slots__ = ("_budget", "_plane", "names")

    def __init__(self, plane: SignalingPlane, budget: RequestBudget) -> None:
        self.names = 0
        self._plane, self._budget = plane, budget

    def charge(self, size: int, now: float) -> str | None:
        try:
            self._plane.admission.charge_request(self._budget, size, now)
        except ProtocolError as error:
            return str(error)
        return None


class Caller(Struct):
    """Admitted client."""

    address: str
    application: str
    """Room of the token, or else the application that the URL names."""
    budget: AddressBudget | TokenBudget
    origins: Sequence[str] = ()
    claims: Claims | None = None
    """Claims of the token; None for an anonymous client."""

    def refuse_rate(self, refusal: str) -> ProtocolError:
        """Count a refusal of `budget.charge`, and return its error."""
        if isinstance(self.budget, AddressBudget):
            self.budget.count_refusal(refusal)
        return ProtocolError("rate_limited", refusal)


class RelayAccess:
    """Checks of a client at its handshake and while it stays. Each raises ProtocolError with the cause of a refusal."""

    def __init__(
        self, plane: SignalingPlane, node: str, join_policy: JoinPolicy, lacks_app: Callable[[], bool]
    ) -> None:
        """`lacks_app` returns whether only other nodes of the cluster have the application that decides on joins."""
        self._plane, self._node, self._join_policy, self._lacks_app = plane, node, join_policy, lacks_app

    def admit_anonymous(self, address: str, application: str, origins: Sequence[str], now: float) -> Caller:
        _check_application(application)
        self._check_origins(origins)
        caller = Caller(address, application, self._plane.anonymous.budget(address), origins)
        self.check_names(caller, 1)
        return _charged(caller, now)

    async def admit_token(self, address: str, application: str, token: str, *, carries_media: bool) -> Caller:
        """Verify a token, and ask the application as for a join of the token's room."""
        plane = self._plane
        claims = await plane.auth.verify_at_door(token, address, is_server=False, lists_refusal=False)
        if claims.invitation:
            raise ProtocolError("forbidden", "an invitation opens only its room: use a token", need="token")
        room = claims.grants.room or application
        _check_application(room)
        claims.grants.check_room(room)
        caller = Caller(address, room, TokenBudget(plane, plane.admission.new_budget(address, claims)), (), claims)
        self.check_again(_charged(caller, plane.sessions.now()))
        _check_grants(await self._ask_application(claims, room, address), carries_media=carries_media)
        return caller

    def check_again(self, caller: Caller) -> None:
        """Check what can change while a client stays: the settings, and a token's expiry, key, revocation and bans."""
        plane, claims = self._plane, caller.claims
        if claims is None:
            return self._check_origins(caller.origins)
        if self.remaining_seconds(claims) <= 0:
            raise ProtocolError("token_expired", "the token has expired")
        if plane.verifier.is_key_withdrawn(claims):
            raise ProtocolError("token_invalid", "the key of the token has been withdrawn")
        plane.auth.check_bans(claims, caller.application)

    def remaining_seconds(self, claims: Claims) -> float:
        auth = self._plane.auth
        return claims.expires_at + auth.settings.auth.leeway_seconds - auth.system_time()

    @property
    def revision(self) -> tuple[int, object]:
        """Value that changes with each ban, revocation or reload, after which all clients must be checked again."""
        return self._plane.administration.enforced_bans, self._plane.anonymous.settings

    def check_names(self, caller: Caller, more: int) -> None:
        """Check that an anonymous client's address may have `more` further names."""
        limit = self._plane.anonymous.settings.names_per_address
        if caller.claims is None and caller.budget.names + more > limit:
            self._plane.anonymous.refusals["names_per_address"] += 1
            raise ProtocolError("limit", f"anonymous.names_per_address allows this address {limit} ids and topics")

    def known_claims(self, token: str) -> Claims | None:
        """Return the claims of a correctly signed token, even if it has expired."""
        return self._plane.auth.known_claims(token)

    def list_refusal(self, address: str, claims: Claims | None, reason: str, cause: str) -> None:
        """Add a refusal to the admin API's list, with one row for each cause."""
        identity, room = ("", "") if claims is None else (claims.identity, claims.grants.room)
        self._plane.refused_joins.record(address, reason, cause, identity, room, is_distinct=True)

    def _check_origins(self, origins: Sequence[str]) -> None:
        anonymous = self._plane.anonymous
        if not anonymous.allows_origin(origins):
            anonymous.refusals["origins"] += 1
            cause = f"{WRONG_ORIGIN}: {quote_origins(origins)}" if anonymous.settings.origins else SWITCHED_OFF
            raise ProtocolError("forbidden", f"the client has no Palaver token, and {cause}", need="anonymous")

    async def _ask_application(self, claims: Claims, room: str, address: str) -> Claims:
        plane = self._plane
        if self._lacks_app():
            raise ProtocolError("unavailable", "this node lacks the application that decides on joins")
        if not self._join_policy.is_configured:
            return claims
        request = JoinAuthorizationRequest(
            id=plane.sessions.new_id("q"),
            node=self._node,
            room=room,
            identity=claims.identity,
            address=address,
            role=claims.role,
            grants=claims.wire_grants(),
            name=claims.name,
            attributes=claims.attributes,
        )
        reply = await self._join_policy.ask(request)
        if not reply.admit:
            raise ProtocolError("forbidden", reply.reason or "the application has refused you", need="application")
        return ClaimOverrides(plane.wall(), claims, reply.role, reply.grants, reply.name, reply.attributes).claims


def is_palaver_token(token: str) -> bool:
    """Return whether a value is a JWT with the claim `video`, valid or not. Applications also pass tokens of their own."""
    if token.count(".") != 2:
        return False
    try:
        claims = json.loads(base64url_decode(token.split(".")[1]))
    except ValueError, RecursionError:
        return False
    return isinstance(claims, dict) and "video" in claims


def quote_origins(origins: Sequence[str]) -> str:
    return quote_untrusted(", ".join(origins))


def _charged(caller: Caller, now: float) -> Caller:
    if (refusal := caller.budget.charge(0, now)) is not None:
        raise caller.refuse_rate(refusal)
    return caller


def _check_application(application: str) -> None:
    if len(application) > MAX_APPLICATION_CHARACTERS or not application.isprintable():
        rule = f"the name of an application must have at most {MAX_APPLICATION_CHARACTERS} printable characters"
        raise ProtocolError("invalid_params", rule)


def _check_grants(claims: Claims, *, carries_media: bool) -> None:
    """Refuse a client with limited rights, which the node cannot enforce on connections that it does not understand."""
    grants = claims.grants
    needs = {
        "canSubscribe": grants.can_subscribe,
        "canPublish": not carries_media or (grants.can_publish and not grants.can_publish_sources),
        "canPublishData": grants.can_publish_data and not grants.hidden and claims.role != "observer",
    }
    for need, is_granted in needs.items():
        if not is_granted:
            hint = (
                ", which follows canPublish by default" if need == "canPublishData" and not grants.can_publish else ""
            )
            raise ProtocolError("forbidden", f"the token needs the unrestricted grant {need}{hint}", need=need)
