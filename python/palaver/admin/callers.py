"""Rights of the token on whose behalf a server API, such as LiveKit's, calls an admin operation.

The caller None is the operator. A token without an identity belongs to an application's server, which has the operator's rank in
the token's room. A token with an identity belongs to a person, who is subject to the same rules as in the signaling protocol. The
server API must have checked the token's grants.
"""

from typing import TypeGuard

from msgspec.structs import replace

from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.rooms.observer import API_CALLER
from palaver.rooms.participant import Participant
from palaver.rooms.rights import RANK, SOURCES, ClaimOverrides, Claims, Grants, RoleAssignment, RoleDemotions
from palaver.rooms.room import Room
from palaver.signaling.administration import OPERATOR, Principal
from palaver.signaling.admission import require_moderator


def is_person(caller: Claims | None) -> TypeGuard[Claims]:
    return caller is not None and bool(caller.identity)


def principal_of(caller: Claims | None) -> Principal:
    """Return the principal for a caller, with the role in its token."""
    if caller is None:
        return OPERATOR
    if not caller.identity:
        return replace(OPERATOR, room=caller.grants.room)
    return Principal(caller.identity, API_CALLER + caller.identity, RANK[caller.role], caller.grants.room)


def moderator_of(caller: Claims | None, room: Room | None) -> Principal:
    """Return the principal for a caller, with its current role in a room. Raise ProtocolError forbidden if it is no moderator."""
    if is_person(caller):
        caller = current_claims(caller, room)
        require_moderator(caller.role)
    return principal_of(caller)


def current_claims(claims: Claims, room: Room | None) -> Claims:
    """Return a person's claims with the demotions and the changes of grants that apply to the token in a room."""
    overrides = _overrides_of(room, claims.identity)
    applied = None if overrides is None else overrides.with_token(claims)
    if applied is None and room is not None:  # The room also remembers the changes for those who have left.
        applied = room.role_revocations.overrides_of(claims)
    grants = claims.grants if applied is None else applied.claims.grants
    return replace(claims, role=demotions_of(room, claims.identity).role_of(claims), grants=grants)


def demotions_of(room: Room | None, identity: str) -> RoleDemotions:
    """Return the demotion of one identity in a room: by a moderator, or by the application's answer to the identity's join."""
    demotions = RoleDemotions()
    token_roles = () if room is None else room.role_revocations.token_roles.get(identity, ())
    if room is not None and identity in room.role_revocations.roles:
        role, _ = room.role_revocations.roles[identity]
        cutoff = room.role_revocations.role_cutoff(identity)
        demotions.assign(identity, RoleAssignment.of(role, "", cutoff, token_roles))
    overrides = _overrides_of(room, identity)
    if overrides is not None and overrides.role is not None:
        role, _ = demotions.roles.get(identity, (overrides.role, 0.0))
        cutoff = overrides.cutoff.after(demotions.role_cutoff(identity))
        lowest = min(role, overrides.role, key=RANK.__getitem__)
        demotions.assign(identity, RoleAssignment.of(lowest, "", cutoff, token_roles))
    return demotions


def _overrides_of(room: Room | None, identity: str) -> ClaimOverrides | None:
    participant = None if room is None else room.find_participant(identity)
    return None if participant is None else participant.session.decision


def check_withdrawal(actor: Principal, target: Participant, changes: JoinGrants) -> None:
    """Raise ProtocolError forbidden unless a moderator may change the grants of a participant.

    Grants come from the application, so a moderator can only withdraw them: from lower roles, as with `setRole`, and from itself.
    """
    token = target.session.claims
    assert token is not None, "every participant has a token"
    before = _permissions(target.grants)
    after = _permissions(ClaimOverrides(0.0, replace(token, grants=target.grants), grants=changes).claims.grants)
    if gained := sorted(after - before):
        raise ProtocolError("forbidden", f"only the application's server can grant {', '.join(gained)}", need="role")
    if after != before and target.identity != actor.identity and target.rank >= actor.rank:
        rule = "you can only withdraw permissions from participants below your own role"
        raise ProtocolError("forbidden", rule, need="role")


def _permissions(grants: Grants) -> set[str]:
    """Return the names of the changeable permissions that grants contain, with one name for each source of tracks or data."""
    permissions = {f"canPublish ({source})": grants.may_publish(source) for source in SOURCES}
    permissions |= {"canSubscribe": grants.can_subscribe, "canUpdateOwnMetadata": grants.can_update_own_metadata}
    return {name for name, is_granted in permissions.items() if is_granted}
