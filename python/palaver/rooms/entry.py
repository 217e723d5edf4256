"""Decision about who may enter a room, and with which role, as "Who may enter" in docs/protocol.md describes it.

Joins, doors, moves, `validateToken` and new tokens all ask here. The functions change nothing, and `now` is in seconds since the
Unix epoch. The caller must check what the room's rules do not cover: grants, bans, opening hours and free places.
"""

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.types import Role
from palaver.rooms.rights import RANK, ClaimOverrides, Claims, is_moderator
from palaver.rooms.rule_values import RoomLock
from palaver.rooms.rules.room_rules import RuleViews
from palaver.rooms.standings import Member

KNOCK_LOCK: Final = RoomLock("knock")
"""Stand-in for a room lock. Sends a guest whose invitation requires approval to the waiting room even if the room is unlocked."""


class Entry(Struct, frozen=True, gc=False):
    role: Role
    lock: RoomLock | None = None
    """Lock that keeps the client out, or None if the client may enter."""


def decide_entry(
    claims: Claims, rules: RuleViews, present: Member | None, now: float, *, needs_approval: bool = False
) -> Entry:
    """Return whether the holder of a token may enter a room, and with which role.

    `present` is the room's participant with the same identity. `needs_approval`: the holder's invitation makes the holder knock.
    """
    identity, lock, standings = claims.identity, rules.lock, rules.standings
    role = rules.role_revocations.role_of(claims)
    if identity in standings.by_identity:
        promotion = standings.promotion_of(identity, rules.role_revocations, present, now)
        if promotion is not None and promotion.applies_to(claims, rules.role_revocations):
            role = max(role, promotion.role, key=RANK.__getitem__)
    needs_approval = needs_approval or (identity, "invitation") in rules.removed
    if lock is None and not needs_approval:
        return Entry(role)
    if present is not None or now < rules.returning.get(identity, 0.0) or (lock is not None and identity in lock.admit):
        return Entry(role)
    if lock is not None and not is_moderator(role) and not standings.admits(identity, now):
        return Entry(role, lock)
    return Entry(role, KNOCK_LOCK if needs_approval else None)


def decide_renewal(token: Claims, rules: RuleViews, present: Member, now: float) -> tuple[Role, ClaimOverrides | None]:
    """Return the role and the application's overrides with which a participant continues after presenting another token.

    Clients fetch tokens by themselves, so a token with the role of the previous one is no decision about the role. Nor
    is a guest's pass, whose role changes with a revocation that the room has applied already.
    """
    previous, overrides = present.session.token_claims, present.session.decision
    overrides = (overrides and overrides.with_token(token)) or rules.role_revocations.overrides_of(token)
    if previous is None or token.role == previous.role or token.invitation:
        return present.role, overrides
    if overrides and overrides.role and RANK[token.role] < min(RANK[previous.role], RANK[overrides.role]):
        overrides = replace(overrides, role=token.role)  # a login never voids overrides, but must be able to demote
    return decide_entry(overrides.claims if overrides else token, rules, present, now).role, overrides
