"""Promotions and admissions that stay with an identity for a few minutes after its session, as during a reload of the page."""

from collections.abc import Container, Iterable
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.types import Role
from palaver.rooms.rights import (
    RANK,
    SOURCES,
    ClaimOverrides,
    Claims,
    Grants,
    RoleDemotions,
    is_moderator,
    token_identity,
)

RETURN_SECONDS: Final = 300.0
"""Time that participants have to return, in seconds. Enough for a reload, an upgrade or a reboot."""
MAX_STANDINGS: Final = 200
"""Maximum number of identities that a room remembers. The table is replicated with every change of the room."""


class MemberSession(Protocol):
    """Attributes of a SignalingSession that the rules read."""

    claims: Claims | None
    decision: ClaimOverrides | None
    moves_by: int

    @property
    def token_claims(self) -> Claims | None: ...


class Member(Protocol):
    """Attributes of a Participant that the rules read."""

    peer: str
    identity: str
    role: Role
    media_session: bytes

    @property
    def rank(self) -> int: ...

    @property
    def session(self) -> MemberSession: ...


def _rights_of(grants: Grants) -> frozenset[str]:
    """Return the names of the grants that matter inside a room, with one name for each source that may be published."""
    held = {"admin": grants.room_admin, "subscribe": grants.can_subscribe, "metadata": grants.can_update_own_metadata}
    return frozenset([*filter(held.__getitem__, held), *filter(grants.may_publish, SOURCES)])


class Promotion(Struct, frozen=True, array_like=True):
    """Role that a moderator has assigned, with the rights that the application had given the participant at that time."""

    role: Role
    token_role: Role
    token_rights: frozenset[str]
    decided_at: float | None

    def applies_to(self, claims: Claims, demotions: RoleDemotions) -> bool:
        """Return False if the claims have fewer rights than the claims of the promoted participant had."""
        if RANK[demotions.role_of(claims)] < max(RANK[claims.role], RANK[self.token_role]):
            return False
        cutoff = demotions.grant_cutoff(claims.identity)
        has_changed_grants = cutoff is not None and cutoff.covers(claims) and not cutoff.seems_newer(claims)
        if has_changed_grants and claims.decided_at == self.decided_at:
            return True
        held = _rights_of(claims.grants)
        if cutoff is not None and not cutoff.covers(claims):  # the room's own withdrawals say nothing about the token
            unlimited = replace(claims, grants=Grants())
            limited = ClaimOverrides(0.0, unlimited, grants=demotions.withdrawals_from(claims)).claims
            held |= _rights_of(unlimited.grants) - _rights_of(limited.grants)
        return self.token_rights <= held


class Standing(Struct, frozen=True, array_like=True):
    """Promotion and admission that a room remembers for one identity."""

    peer: str
    """Peer id of the identity's latest session."""
    until: float
    """Expiry time in seconds since the Unix epoch. Has no effect while the identity is in the room."""
    promotion: Promotion | None = None
    is_admitted: bool = False
    """Whether the identity has left the locked room, and may pass the lock."""
    is_withdrawn: bool = False
    """Whether the identity has lost a promotion or was removed, so that a merge must not restore an older standing."""


class Standings(Struct):
    """Standings in one room, by identity, oldest first. `now` is in seconds since the Unix epoch.

    Only `RoomRules` may change a room's standings.
    """

    by_identity: dict[str, Standing] = {}

    @property
    def removed(self) -> set[str]:
        """Identities that were kicked, banned or moved, and have not joined since."""
        return {identity for identity, standing in self.by_identity.items() if not standing.peer}

    def admits(self, identity: str, now: float) -> bool:
        standing = self.by_identity.get(identity)
        return standing is not None and standing.is_admitted and now < standing.until

    def promotion_of(
        self, identity: str, demotions: RoleDemotions, present: Member | None, now: float
    ) -> Promotion | None:
        """Return the promotion of an identity that has a standing. `present` is the identity's participant."""
        standing = self.by_identity[identity]
        if present is not None:
            return _promotion_held(standing, present, demotions)
        return standing.promotion if now < standing.until else None

    def record_role(self, participant: Member, claims: Claims, now: float) -> None:
        """Record the role that a moderator has just assigned."""
        role, promotion = participant.role, None
        if is_moderator(role) and token_identity(claims.identity) != claims.identity:
            role = "presenter"  # the short suffix of a viewer's identity is too weak a proof for a moderator
        if RANK[role] > RANK[claims.role] and not _has_shared_identity(participant):
            promotion = Promotion(role, claims.role, _rights_of(claims.grants), claims.decided_at)
        standing = Standing(participant.peer, now + RETURN_SECONDS, promotion, is_withdrawn=promotion is None)
        self._put(claims.identity, standing)

    def record_join(self, participant: Member, claims: Claims) -> None:
        """Use up an admission, and end a promotion that a new session or token has not got."""
        if (standing := self.by_identity.get(participant.identity)) is None:
            return
        if standing.promotion is not None and participant.rank <= RANK[claims.role]:
            standing = replace(standing, promotion=None, is_withdrawn=True)
        self.by_identity[participant.identity] = replace(standing, peer=participant.peer, is_admitted=False)

    def record_leave(self, participant: Member, demotions: RoleDemotions, now: float, *, needs_pass: bool) -> None:
        """Start the time in which a participant may return. `needs_pass`: the room's lock would refuse the participant."""
        is_admitted = needs_pass and not _has_shared_identity(participant)
        before = self.by_identity.get(participant.identity)
        if before is None and not is_admitted:
            return
        promotion = None if before is None else _promotion_held(before, participant, demotions)
        is_withdrawn = before is not None and promotion is None and (before.is_withdrawn or bool(before.promotion))
        standing = Standing(participant.peer, now + RETURN_SECONDS, promotion, is_admitted, is_withdrawn)
        self._put(participant.identity, standing)

    def withdraw(self, identity: str, now: float) -> None:
        """End the promotion and the admission of an identity."""
        self._put(identity, Standing("", now + RETURN_SECONDS, is_withdrawn=True))

    def end_admissions(self) -> None:
        self.by_identity = {name: replace(standing, is_admitted=False) for name, standing in self.by_identity.items()}

    def forget(self, identities: Iterable[str]) -> None:
        """Drop the standings that come from outdated roles. The removal of an identity stays."""
        for identity in identities:
            if identity in self.by_identity and self.by_identity[identity].peer:
                del self.by_identity[identity]

    def merge(self, other: Standings) -> None:
        """Add the standings from the other side of a partition. Where the sides differ, the lesser rights apply."""
        for identity in self.by_identity | other.by_identity:
            local, remote = self.by_identity.get(identity), other.by_identity.get(identity)
            if local is not None and remote is not None:
                self.by_identity[identity] = _lesser(local, remote)
            elif (standing := local or remote) is not None:
                self.by_identity[identity] = standing

    def prolonged_to(self, until: float, now: float) -> Standings:
        """Return a copy in which the standings that are valid now last at least until the time `until`."""
        valid = ((name, entry) for name, entry in self.by_identity.items() if now < entry.until < until)
        return Standings(self.by_identity | {name: replace(entry, until=until) for name, entry in valid})

    def limited_to(self, until: float) -> Standings:
        """Return a copy in which no standing lasts beyond the time `until`."""
        entries = self.by_identity.items()
        return Standings({name: replace(entry, until=min(entry.until, until)) for name, entry in entries})

    def trim(self, present: Container[str], now: float) -> None:
        """Drop expired standings and, beyond MAX_STANDINGS, the oldest. Promotions are dropped last.

        A ban can end thousands of sessions, so each call only visits the start of the table, which is in the order of age.
        """
        table = self.by_identity
        oldest = now - RETURN_SECONDS  # a withdrawal must outlast the standing that another side of a partition has
        expired = []
        for name, entry in table.items():
            if entry.until > oldest:
                break
            if name not in present:
                expired.append(name)
        for name in expired:
            del table[name]
        while len(table) > MAX_STANDINGS:
            del table[next((name for name, entry in table.items() if entry.promotion is None), next(iter(table)))]

    def _put(self, identity: str, standing: Standing) -> None:
        self.by_identity.pop(identity, None)
        self.by_identity[identity] = standing


def _has_shared_identity(participant: Member) -> bool:
    """Return whether a participant is an encoder or player with an invitation, whose encoders all have one identity."""
    claims = participant.session.claims
    return bool(participant.media_session and claims is not None and claims.invitation)


def _promotion_held(standing: Standing, participant: Member, demotions: RoleDemotions) -> Promotion | None:
    """Return what is left of a promotion after merges, new tokens and a move of the participant."""
    promotion, claims = standing.promotion, participant.session.claims
    if (
        promotion is None
        or claims is None
        or participant.session.moves_by
        or not promotion.applies_to(claims, demotions)
    ):
        return None
    return promotion if RANK[promotion.role] <= participant.rank else replace(promotion, role=participant.role)


def _lesser(one: Standing, other: Standing) -> Standing:
    is_withdrawn = one.is_withdrawn or other.is_withdrawn
    promotions = () if is_withdrawn else filter(None, (one.promotion, other.promotion))
    promotion = min(promotions, key=lambda promotion: RANK[promotion.role], default=None)
    return Standing(
        one.peer, max(one.until, other.until), promotion, one.is_admitted and other.is_admitted, is_withdrawn
    )
