"""Permissions of participants: the claims and grants of a token, roles, mutes, and decisions of an application about a join."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Annotated, Any, Final, Literal, get_args

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from palaver.protocol.joins import JoinGrants
from palaver.protocol.types import MAX_ATTRIBUTES, CallKind, Kind, Role, Source
from palaver.protocol.webhooks import SOURCES as WORDS
from palaver.protocol.webhooks import EventName, TrackSource, WebhookMute
from palaver.rooms.jobs import MAX_STATE

SOURCES: Final[tuple[Source, ...]] = get_args(Source)
MAX_MUTES: Final = 1000
"""Maximum number of individually muted identities. The oldest are dropped first."""


class ModeratorMutes(Struct):
    for_all: dict[Source, frozenset[str]] = {}
    """Exempt identities, by source that is muted for everybody."""
    single: dict[str, frozenset[Source]] = {}
    """Individually muted sources by identity."""

    def covers(self, identity: str, source: Source) -> bool:
        if source in self.single.get(identity, ()):
            return True
        excepted = self.for_all.get(source)
        return excepted is not None and identity not in excepted

    def muted_sources(self, identity: str) -> list[Source]:
        """Return the sources for which an identity is muted."""
        if not self.for_all and identity not in self.single:
            return []
        return [source for source in SOURCES if self.covers(identity, source)]

    def mute(self, identity: str, source: Source) -> bool:
        """Mute a source of an identity. Return False if it was muted already."""
        changed = not self.covers(identity, source)
        self.single[identity] = self.single.get(identity, frozenset()) | {source}
        if len(self.single) > MAX_MUTES:
            del self.single[next(iter(self.single))]
        return changed

    def unmute(self, identity: str, source: Source) -> None:
        self._lift(identity, source)
        if source in self.for_all:
            self.for_all[source] |= {identity}

    def mute_all(self, source: Source | None, excepted: Iterable[str]) -> None:
        """Mute everybody except some identities, including participants who join later. `source` None: every source."""
        for covered in sources_of(source):
            self.for_all[covered] = frozenset(excepted)

    def unmute_all(self, source: Source | None, excepted: Iterable[str]) -> None:
        """Lift the general mute and all individual ones. Identities in `excepted` stay as they are."""
        for covered in sources_of(source):
            muted = [identity for identity in excepted if self.covers(identity, covered)]
            self.for_all.pop(covered, None)
            for identity in list(self.single):
                self._lift(identity, covered)
            for identity in muted:
                self.mute(identity, covered)

    def merge(self, other: ModeratorMutes) -> None:
        """Add the mutes from the other side of a partition. An identity muted on either side stays muted."""
        for source, excepted in other.for_all.items():
            self.for_all[source] = self.for_all.get(source, excepted) & excepted
        for identity, sources in other.single.items():
            for source in sources:
                self.mute(identity, source)

    def copy(self) -> ModeratorMutes:
        return ModeratorMutes({**self.for_all}, {**self.single})

    def changes_since(self, before: ModeratorMutes) -> Iterator[tuple[EventName, WebhookMute]]:
        """Return the observer events for all changes since `before`. Identities with the same change share one event."""
        opened: list[TrackSource] = []
        closed = defaultdict[frozenset[str], list[TrackSource]](list)
        """Sources by exempt identities."""
        muted, unmuted = defaultdict[str, set[Source]](set), defaultdict[str, set[Source]](set)
        for source in SOURCES:
            former, now = before.for_all.get(source), self.for_all.get(source)
            if former == now:
                continue
            if now is None:
                opened.append(WORDS[source])
            elif former is None or not former < now:
                closed[now].append(WORDS[source])
            else:  # more identities are exempt than before
                for identity in now - former:
                    unmuted[identity].add(source)
        if before.single != self.single:
            for identity in before.single.keys() | self.single.keys():
                was, is_now = (mutes.single.get(identity, frozenset()) for mutes in (before, self))
                muted[identity] |= is_now - was
                unmuted[identity] |= was - is_now
        if opened:
            yield "room_unmuted", WebhookMute(opened)
        for spared, sources in closed.items():
            yield "room_muted", WebhookMute(sources, all_except=sorted(spared))
        yield from _group_by_sources("participant_unmuted", unmuted)
        yield from _group_by_sources("participant_muted", muted)

    def _lift(self, identity: str, source: Source) -> None:
        left = self.single.get(identity, frozenset()) - {source}
        if left:
            self.single[identity] = left
        else:
            self.single.pop(identity, None)


def _group_by_sources(event: EventName, sources_of: dict[str, set[Source]]) -> Iterator[tuple[EventName, WebhookMute]]:
    """Return one event for each set of sources, with all identities that it concerns."""
    alike = defaultdict[tuple[Source, ...], list[str]](list)
    for identity, sources in sources_of.items():
        if sources:
            alike[tuple(source for source in SOURCES if source in sources)].append(identity)
    for together, identities in alike.items():
        yield event, WebhookMute([WORDS[source] for source in together], sorted(identities))


def sources_of(source: Source | None) -> tuple[Source, ...]:
    """Return the sources that a mute refers to. None: every source."""
    return SOURCES if source is None else (source,)


RequiredGrant = Literal[
    "agent",
    "canPublish",
    "canSubscribe",
    "canPublishData",
    "canUpdateOwnMetadata",
    "roomAdmin",
    "roomJoin",
    "roomList",
    "diag",
    "chaos",
]


class Grants(Struct, frozen=True, rename="camel"):
    """Permissions in a token: the fields of LiveKit's VideoGrant and some of Palaver's own."""

    room: str = ""
    room_join: bool = False
    room_admin: bool = False
    room_list: bool = False
    room_create: bool = False
    can_publish: bool = True
    can_subscribe: bool = True
    can_publish_sources: tuple[Source, ...] = ()
    can_publish_data: bool = True
    hidden: bool = False
    chaos: bool = False
    diag: bool = False
    can_update_own_metadata: bool = True
    recorder: bool = False
    agent: bool = False

    def admits(self, room: str) -> bool:
        """Return whether the token allows joining this room. A token without a room name is valid for all rooms."""
        return self.room_join and self.room in ("", room)

    def may_publish(self, source: Source) -> bool:
        if source == "data":
            return self.can_publish_data
        return self.can_publish and (not self.can_publish_sources or source in self.can_publish_sources)


class RoomAgent(Struct, frozen=True, rename="camel", omit_defaults=True):
    """Agent that the claim `roomConfig` requests."""

    agent_name: Annotated[str, Meta(max_length=128)] = ""
    metadata: Annotated[str, Meta(max_length=MAX_STATE)] = ""
    restart_policy: str = ""
    """JRP_NEVER: no other agent continues if this one is lost."""


class RoomConfig(Struct, frozen=True, rename="camel", omit_defaults=True):
    """Settings of a room that opens when the holder of a token joins: some fields of LiveKit's claim `roomConfig`."""

    max_participants: Annotated[int, Meta(ge=0)] = 0
    """Maximum number of participants; 0: the node's limit."""
    departure_timeout: Annotated[int, Meta(ge=0)] = 0
    """Time that the room stays open after the last participant has left, in seconds; 0: the node's default."""
    metadata: Annotated[str, Meta(max_length=MAX_ATTRIBUTES)] = ""
    agents: tuple[RoomAgent, ...] = ()
    """Agents that the room requests for its first caller."""


class Claims(Struct, frozen=True):
    identity: str
    expires_at: float
    """Expiry time in seconds since the Unix epoch."""
    key_id: str
    grants: Grants
    role: Role
    name: str = ""
    attributes: dict[str, str] = {}
    issued_at: float | None = None
    token_id: str = ""
    decided_at: float | None = None
    """Time when the application issued the original token, in seconds since the Unix epoch. Derived tokens keep it."""
    decided_end: float | None = None
    """Expiry time of the original token if a node derived this one from another; None for an original."""
    call: CallKind | None = None
    """Kind of call that a room gets if this participant creates it."""
    invitation: str = ""
    """Id of the invitation that admitted a guest without a token; empty for others."""
    room_config: RoomConfig | None = None
    """Settings that a room gets if this participant creates it."""
    job: int = 0
    """Number of the job offer that the token accepts; 0 for participants who are no agents with a job."""

    @property
    def original_expiry(self) -> float:
        """Expiry time of the original token, which the application issued."""
        return self.expires_at if self.decided_end is None else self.decided_end

    def wire_grants(self) -> dict[str, Any]:
        grants: dict[str, Any] = msgspec.to_builtins(self.grants)
        return grants


_VIEWER: Final = re.compile(r"(.+)~[0-9a-f]{10}", re.DOTALL)
_TOKEN_NAME: Final = 117
"""Maximum length of the part of a viewer's identity that comes from the shared token. An identity has up to 128 characters."""


def viewer_claims(claims: Claims, own: str) -> Claims:
    """Return the claims of one of several viewers who share a token. The viewer may only watch, under an identity of its own.

    `own` is the text that distinguishes the viewer from the others.
    """
    given, suffix = claims.grants, blake2b(own.encode(), digest_size=5).hexdigest()
    grants = Grants(
        room=given.room,
        room_join=given.room_join,
        can_publish=False,
        can_publish_data=False,
        can_subscribe=given.can_subscribe,
        can_update_own_metadata=False,
        hidden=given.hidden,
    )
    return replace(claims, identity=f"{claims.identity[:_TOKEN_NAME]}~{suffix}", grants=grants, role="observer")


def token_identity(identity: str) -> str:
    """Return the identity in the token of a participant, which is shorter for viewers who share a token."""
    match = _VIEWER.fullmatch(identity)
    return identity if match is None else match[1]


RANK: Final[dict[Role, int]] = {role: rank for rank, role in enumerate(reversed(get_args(Role)))}
"""Rank by role: observer 0, participant 1, presenter 2, moderator 3, owner 4."""


def is_moderator(role: Role) -> bool:
    return RANK[role] >= RANK["moderator"]


SOURCES_OF: Final[dict[Kind, tuple[Source, ...]]] = {
    "audio": ("microphone", "screenAudio"),
    "video": ("camera", "screen"),
    "data": ("data",),
}
_KINDS: Final[frozenset[Kind]] = frozenset(get_args(Kind))


class MediaRights(Struct, frozen=True):
    sends: frozenset[Kind] = _KINDS
    receives: frozenset[Kind] = _KINDS

    @classmethod
    def of(cls, grants: Grants, role: Role) -> MediaRights:
        """Return the rights of a participant. A kind may be sent if the grants allow at least one of its sources."""
        sends = frozenset(
            kind for kind, sources in SOURCES_OF.items() if any(grants.may_publish(source) for source in sources)
        )
        silent = role == "observer" or grants.hidden
        return cls(frozenset() if silent else sends, _KINDS if grants.can_subscribe else frozenset())

    def limited_by(self, other: MediaRights) -> MediaRights:
        """Return the rights that remain in a connection with a peer that has the rights `other`."""
        return MediaRights(self.sends & other.receives, self.receives & other.sends)


UNRESTRICTED: Final = MediaRights()
NO_MEDIA: Final = MediaRights(frozenset(), frozenset())


class JoinDecision(Struct, frozen=True):
    made_at: float
    """Time of the decision in seconds since the Unix epoch."""
    token: Claims
    """Claims of the current token, without this decision."""
    role: Role | None = None
    grants: JoinGrants | None = None
    name: str | None = None
    attributes: dict[str, str] = {}

    @property
    def claims(self) -> Claims:
        """Claims of the token after applying the decision."""
        token = self.token
        given = {} if self.grants is None else msgspec.structs.asdict(self.grants)
        grants = replace(token.grants, **{name: value for name, value in given.items() if value is not None})
        return replace(
            token,
            role=self.role or token.role,
            grants=grants,
            name=token.name if self.name is None else self.name,
            attributes={**token.attributes, **self.attributes},
        )

    def with_token(self, token: Claims) -> JoinDecision | None:
        """Return the decision for a new token of the participant, or None if the token was issued after the decision."""
        is_newer = token.decided_at is not None and token.decided_at > self.made_at
        return None if is_newer else replace(self, token=token)


MAX_REVOCATIONS: Final = 1000
"""Maximum number of demotions per room. The oldest are dropped first."""


class RoleRevocations(Struct):
    """Demoted identities of one room.

    A token that the application issues after the demotion overrides it. A token that a node derived from an older one
    (refreshToken) does not.
    """

    roles: dict[str, tuple[Role, float]] = {}
    """New role and time of the demotion (seconds since the Unix epoch), by identity."""

    def record(self, claims: Claims, role: Role, now: float) -> None:
        """Record a role change as a demotion if the new role is lower than the one in the participant's token."""
        self.roles.pop(claims.identity, None)
        if RANK[role] < RANK[claims.role]:
            self.roles[claims.identity] = (role, now)
        self._drop_oldest()

    def merge(self, other: RoleRevocations) -> None:
        """Add the demotions from the other side of a partition. For an identity in both, the lower role and later time apply."""
        for identity, theirs in other.roles.items():
            ours = self.roles.pop(identity, theirs)
            lower = min(ours[0], theirs[0], key=RANK.__getitem__)
            self.roles[identity] = (lower, max(ours[1], theirs[1]))
        self._drop_oldest()

    def _drop_oldest(self) -> None:
        while len(self.roles) > MAX_REVOCATIONS:
            del self.roles[next(iter(self.roles))]

    def role_of(self, claims: Claims) -> Role:
        """Return the role that the holder of a token gets when joining."""
        role, when = self.roles.get(claims.identity, (claims.role, 0.0))
        if claims.decided_at is not None and claims.decided_at > when:
            return claims.role
        return min(role, claims.role, key=RANK.__getitem__)
