"""Permissions of participants: claims and grants of a token, roles, mutes, and overrides by the application's server."""

import math
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from hashlib import blake2b
from operator import attrgetter
from typing import Annotated, Any, Final, Literal, NamedTuple, get_args

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from palaver.base.text.file_names import replace_unsafe, shorten
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.protocol.text import in_nfc
from palaver.protocol.types import LIVEKIT_KIND, LIVEKIT_KIND_DETAILS, MAX_ATTRIBUTES, CallKind, Kind, Role, Source
from palaver.protocol.webhooks import SOURCES as WEBHOOK_SOURCES
from palaver.protocol.webhooks import EventName, TrackSource, WebhookMute
from palaver.rooms.reserved import REGISTRY, check_not_reserved

SOURCES: Final[tuple[Source, ...]] = get_args(Source)
OWNER_ENABLED_SOURCES: Final = frozenset({"microphone", "camera"})
"""Track sources that only their publisher can turn on. After a moderator's unmute, the publisher is asked to do so."""
MAX_MUTES: Final = 1000
"""Maximum number of individually muted identities. The oldest are dropped first."""
MAX_STATE: Final = 16 * 1024
"""Maximum length of a job's metadata, and of the state that an agent saves for a replacement agent, in characters."""


class ModeratorMutes(Struct):
    """Mutes that moderators have imposed in a room, by identity and track source. They also apply to tracks published later."""

    for_all: dict[Source, frozenset[str]] = {}
    """Track sources that are muted for the whole room, each with the identities that are exempt."""
    single: dict[str, frozenset[Source]] = {}
    """Track sources that are muted for one participant, by identity."""

    def covers(self, identity: str, source: Source) -> bool:
        if source in self.single.get(identity, ()):
            return True
        excepted = self.for_all.get(source)
        return excepted is not None and identity not in excepted

    def muted_sources(self, identity: str) -> list[Source]:
        """Return the track sources (camera, microphone, …) that a moderator has muted for an identity."""
        if not self.for_all and identity not in self.single:
            return []
        return [source for source in SOURCES if self.covers(identity, source)]

    def assign(self, identity: str, source: Source, value: bool | frozenset[str] | None) -> None:
        """Set whether an identity is muted, or who is exempt from the mute of the whole room. None ends that mute."""
        sources = self.single.get(identity, frozenset())
        if isinstance(value, frozenset):
            self.for_all[source] = value
        elif value is None:
            self.for_all.pop(source, None)
        elif sources := sources | {source} if value else sources - {source}:
            self.single[identity] = sources
        else:
            self.single.pop(identity, None)
        if len(self.single) > MAX_MUTES:
            del self.single[next(iter(self.single))]

    def copy(self) -> ModeratorMutes:
        return ModeratorMutes({**self.for_all}, {**self.single})

    def changes_since(self, before: ModeratorMutes) -> Iterator[tuple[EventName, WebhookMute]]:
        """Yield the webhook events for all changes since the copy `before`. Identities with the same change share one event."""
        room_unmuted: list[TrackSource] = []
        room_muted = defaultdict[frozenset[str], list[TrackSource]](list)
        muted, unmuted = defaultdict[str, set[Source]](set), defaultdict[str, set[Source]](set)
        for source in SOURCES:
            old, new = before.for_all.get(source), self.for_all.get(source)
            if old == new:
                continue
            if new is None:
                room_unmuted.append(WEBHOOK_SOURCES[source])
            elif old is None or not old < new:
                room_muted[new].append(WEBHOOK_SOURCES[source])
            else:  # more identities are exempt than before
                for identity in new - old:
                    unmuted[identity].add(source)
        if before.single != self.single:
            for identity in before.single.keys() | self.single.keys():
                old_sources, new_sources = (mutes.single.get(identity, frozenset()) for mutes in (before, self))
                muted[identity] |= new_sources - old_sources
                unmuted[identity] |= old_sources - new_sources
        if room_unmuted:
            yield "room_unmuted", WebhookMute(room_unmuted)
        for exempt, sources in room_muted.items():
            yield "room_muted", WebhookMute(sources, all_except=sorted(exempt))
        yield from _group_by_sources("participant_unmuted", unmuted)
        yield from _group_by_sources("participant_muted", muted)


def _group_by_sources(
    event: EventName, sources_by_identity: dict[str, set[Source]]
) -> Iterator[tuple[EventName, WebhookMute]]:
    """Yield one webhook event for each distinct set of track sources, listing all identities with that set."""
    groups = defaultdict[tuple[Source, ...], list[str]](list)
    for identity, sources in sources_by_identity.items():
        if sources:
            groups[tuple(source for source in SOURCES if source in sources)].append(identity)
    for source_set, identities in groups.items():
        yield event, WebhookMute([WEBHOOK_SOURCES[source] for source in source_set], sorted(identities))


def sources_of(source: Source | None) -> tuple[Source, ...]:
    """Expand the `source` of a mute request to a tuple of track sources. None stands for all sources."""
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

    takes_no_place = property(attrgetter("recorder"))
    """Whether the holder counts towards no limit of a room's size."""
    hears_closed_chat = property(attrgetter("agent"))

    @property
    def is_service(self) -> bool:
        """Whether the holder is a program that serves the room, and therefore never belongs to its audience."""
        return self.recorder or self.agent

    def renewed_by(self, newer: Grants) -> Grants:
        """Return newer grants with these values of `hidden` and `recorder`, which clients expect to last from join to leave."""
        return replace(newer, hidden=self.hidden, recorder=self.recorder)

    def admits(self, room: str) -> bool:
        """Return whether the token allows joining this room. A token without a room name is valid for all rooms.

        The registries of agent workers also need the grant `agent`.
        """
        return self.room_join and self.room in ("", room) and (self.agent or not room.startswith(REGISTRY))

    def check_room(self, room: str) -> None:
        """Raise ProtocolError forbidden, with the missing grant as `need`, unless the token allows joining this room."""
        if not self.room_join:
            raise ProtocolError("forbidden", "the token lacks the grant roomJoin", need="roomJoin")
        if self.room not in ("", room):
            raise ProtocolError("forbidden", "the token is for another room", need="room")
        if not self.agent:
            check_not_reserved(room, need="agent")

    def shown_to_others(self) -> dict[str, Any]:
        """Return the grants that other participants see, by their names in tokens. Omit those with their default value."""
        shown: dict[str, Any] = {}
        if not self.can_publish:
            shown["canPublish"] = False
        if not self.can_subscribe:
            shown["canSubscribe"] = False
        if self.can_publish_sources:
            shown["canPublishSources"] = self.can_publish_sources
        if not self.can_publish_data:
            shown["canPublishData"] = False
        if not self.can_update_own_metadata:
            shown["canUpdateOwnMetadata"] = False
        if self.recorder:
            shown["recorder"] = True
        if self.agent:
            shown["agent"] = True
        return shown

    def may_publish(self, source: Source) -> bool:
        if source == "data":
            return self.can_publish_data
        return self.can_publish and (not self.can_publish_sources or source in self.can_publish_sources)


class AgentDispatchClaim(Struct, frozen=True, rename="camel", omit_defaults=True):
    """Agent that a token's `roomConfig` claim dispatches to the room."""

    agent_name: Annotated[str, Meta(max_length=128)] = ""
    metadata: Annotated[str, Meta(max_length=MAX_STATE)] = ""
    restart_policy: str = ""
    """LiveKit's restart policy. With "JRP_NEVER", a lost agent is not replaced."""
    deployment: str | None = None
    """Group of LiveKit workers that must run the agent. Read only to refuse the token, because nodes have no such groups."""


class RoomConfigClaim(Struct, frozen=True, rename="camel", omit_defaults=True):
    """Initial settings of a room that a token's holder creates by joining: some fields of LiveKit's claim `roomConfig`."""

    max_participants: Annotated[int, Meta(ge=0)] = 0
    """Maximum number of participants; 0: the node's limit."""
    departure_timeout: Annotated[int, Meta(ge=0)] = 0
    """Time that the room stays open after the last participant has left, in seconds; 0: the node's default."""
    metadata: Annotated[str, Meta(max_length=MAX_ATTRIBUTES)] = ""
    agents: tuple[AgentDispatchClaim, ...] = ()
    """Agents that the room requests when the holder joins, unless the room has them already."""


class WorkerClaim(Struct, frozen=True, array_like=True):
    """Claim `worker` of an agent's token: the parts of its worker's token to which bans and revocations apply."""

    identity: Annotated[str, Meta(max_length=128)]
    room: Annotated[str, Meta(max_length=128)]
    """Registry room that the worker has joined with its own token; empty for LiveKit's workers."""
    token_id: Annotated[str, Meta(max_length=128)]
    decided_at: float | None

    @classmethod
    def of(cls, worker: Claims, room: str = "") -> WorkerClaim:
        return cls(worker.identity, room, worker.token_id, worker.decided_at)

    def as_claims(self) -> Claims:
        """Return claims that stand for the worker's token in checks of bans and revocations."""
        grants = Grants(room=self.room)
        return Claims(self.identity, 0.0, "", grants, "participant", token_id=self.token_id, decided_at=self.decided_at)


OWN_NAME: Final = ""
"""Entry of `Claims.chosen` for the display name. No attribute has this key."""
ANONYMOUS_PREFIX: Final = "palaver-anonymous-"
"""Beginning of the identity of every anonymous client. No token may have such an identity."""
GUEST_PREFIX: Final = "guest-"
"""Beginning of the identity of every guest of an invitation."""


def is_anonymous(identity: str) -> bool:
    return identity.startswith(ANONYMOUS_PREFIX)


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
    """Issue time of the application's original token, in seconds since the Unix epoch. Renewals by a node keep this value."""
    decided_end: float | None = None
    """Expiry time of the application's original token if a node has renewed it; None for the original itself. Far in the future
    for a token that a node has issued on its own authority."""
    call: CallKind | None = None
    """Topology of the call (SFU or peer to peer) if this participant creates the room."""
    invitation: str = ""
    """Id of the invitation that admitted a guest without a token; empty for others."""
    room_config: RoomConfigClaim | None = None
    """Settings that a room gets if this participant creates it."""
    job: int = 0
    """Serial number of the job offer that an agent accepts by joining with this token; 0 for all other participants."""
    has_default_metadata_grant: bool = False
    """Whether the token lacks the grant canUpdateOwnMetadata, so that `grants` has a default, which never extends to
    the values that the application has set. Renewals omit the grant, too."""
    worker: WorkerClaim | None = None
    """Worker that runs the agent of a job."""
    private: dict[str, str] | msgspec.UnsetType = msgspec.UNSET
    """Private data of a login by the application's `authenticate`, whose token must never reach a client. Unset for others."""
    seen_at: float | None = None
    """Time at which a node first saw an undated token, in seconds since the Unix epoch. None for other tokens."""
    job_id: str = ""
    """Id of an agent's job. May be empty if `identity` is that id."""
    key_digest: str = ""
    """Digest of the key that has verified the token. Empty for guests, and in claims from a node of release 0.8."""
    chosen: tuple[str, ...] = ()
    """Keys of the attributes, and OWN_NAME, whose values the holder has chosen or may choose although the claims have them."""

    @property
    def is_anonymous(self) -> bool:
        """Whether the holder has neither a token nor an invitation (auth/anonymous.py)."""
        return self.identity.startswith(ANONYMOUS_PREFIX)

    @property
    def has_own_entry(self) -> bool:
        """Whether a feature has a say in the holder's joins, because the node may have dispatched the holder."""
        return bool(self.job) or self.grants.recorder

    @property
    def is_undated(self) -> bool:
        """Whether the application's token has no issue time. Renewals then state the time 0, as logins do."""
        return self.decided_at is None or (self.decided_at == 0 and self.decided_end is not None)

    @property
    def original_expiry(self) -> float:
        """Expiry time of the token that the application issued, before any renewal by a node."""
        return self.expires_at if self.decided_end is None else self.decided_end

    def is_signed(self, key: str) -> bool:
        """Return whether the application has set an attribute, or with OWN_NAME the name, in the token or by an override."""
        return (bool(self.name) if key == OWN_NAME else key in self.attributes) and key not in self.chosen

    def may_choose(self, key: str) -> bool:
        """Return whether the grants let the holder set an own attribute, or with OWN_NAME the name."""
        return self.grants.can_update_own_metadata and not (self.has_default_metadata_grant and self.is_signed(key))

    def without_default_metadata_grant(self) -> Claims:
        """Return claims that have the grant canUpdateOwnMetadata only if the token states it, as at LiveKit's server."""
        if not (self.has_default_metadata_grant and self.grants.can_update_own_metadata):
            return self
        return replace(self, grants=replace(self.grants, can_update_own_metadata=False))

    def wire_grants(self) -> dict[str, Any]:
        grants: dict[str, Any] = msgspec.to_builtins(self.grants)
        return grants


_VIEWER: Final = re.compile(r"(.+)~[0-9a-f]{10}", re.DOTALL)
_MAX_SHARED_IDENTITY: Final = 117
"""Length to which a shared token's identity is cut, so that identity and viewer suffix fit into 128 characters."""


def viewer_claims(claims: Claims, viewer_id: str) -> Claims:
    """Return the claims of one of several viewers who share a token. The viewer may only watch, under an identity of its own.

    `viewer_id` is the text that distinguishes the viewer from the others.
    """
    shared, suffix = claims.grants, blake2b(viewer_id.encode(), digest_size=5).hexdigest()
    grants = Grants(
        room=shared.room,
        room_join=shared.room_join,
        can_publish=False,
        can_publish_data=False,
        can_subscribe=shared.can_subscribe,
        can_update_own_metadata=False,
        hidden=shared.hidden,
    )
    # A viewer's renewed token can be shared again. Cutting through a suffix would hide the original identity from bans.
    names = claims.identity, *shared_identities(claims.identity)
    name = next((name for name in names if len(name) <= _MAX_SHARED_IDENTITY), viewer_prefix(names[-1]))
    return replace(
        claims, identity=f"{name}~{suffix}", grants=grants, role="observer", has_default_metadata_grant=False
    )


def viewer_prefix(identity: str) -> str:
    """Return the part of a shared token's identity with which the identities of its viewers begin."""
    return identity[:_MAX_SHARED_IDENTITY]


def shared_identities(identity: str) -> list[str]:
    """Return the identities of the shared tokens from which a viewer's identity derives, nearest first. Empty for others."""
    names = []
    while "~" in identity and (shared := token_identity(identity)) != identity:
        names.append(identity := shared)
    return names


def token_identity(identity: str) -> str:
    """Return the identity as the token states it, without the suffix that distinguishes viewers who share one token."""
    match = _VIEWER.fullmatch(identity)
    return identity if match is None else match[1]


def check_kind_unchanged(attributes: Mapping[str, str], changes: Mapping[str, str | None]) -> None:
    """Raise ProtocolError forbidden if changes to attributes would set, change or remove the participant's kind."""
    for name in LIVEKIT_KIND, LIVEKIT_KIND_DETAILS:
        if name in changes and changes[name] != attributes.get(name):
            rule = f"the attribute {name} comes from the token, and participants cannot change it"
            raise ProtocolError("forbidden", rule, path="$.attributes")


def check_may_choose(claims: Claims, keys: Iterable[str]) -> None:
    """Raise ProtocolError forbidden unless a participant may change these own attributes, and with OWN_NAME its name."""
    for key in keys:
        if not claims.may_choose(key):
            subject, path = ("your name", "$.name") if key == OWN_NAME else (f"the attribute {key}", "$.attributes")
            rule = f"the application has set {subject}, and the token does not allow you to change it"
            raise ProtocolError("forbidden", rule, need="canUpdateOwnMetadata", path=path)


def has_dependent_kind(attributes: Mapping[str, str]) -> bool:
    return LIVEKIT_KIND in attributes and attributes[LIVEKIT_KIND].lower() in ("agent", "egress")


def is_dependent(grants: Grants, attributes: Mapping[str, str]) -> bool:
    """Return whether a participant only serves the others: an agent or a recorder, by its grants or by its kind."""
    return grants.is_service or has_dependent_kind(attributes)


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
    """Kinds of media that a participant may send and receive."""

    sends: frozenset[Kind] = _KINDS
    receives: frozenset[Kind] = _KINDS

    @classmethod
    def of(cls, grants: Grants, role: Role) -> MediaRights:
        """Derive the media permissions from grants and role. A kind may be sent if the grants allow one of its sources."""
        is_receive_only = role == "observer" or grants.hidden
        sends_all = grants.can_publish and grants.can_publish_data and not grants.can_publish_sources
        if sends_all and grants.can_subscribe and not is_receive_only:  # nearly all participants
            return UNRESTRICTED
        sends = frozenset(
            kind for kind, sources in SOURCES_OF.items() if any(grants.may_publish(source) for source in sources)
        )
        return cls(frozenset() if is_receive_only else sends, _KINDS if grants.can_subscribe else frozenset())

    def limited_by(self, other: MediaRights) -> MediaRights:
        """Return the kinds of media that can flow to and from a peer with the rights `other`: one sends, the other receives."""
        if self is other is UNRESTRICTED:
            return self
        return MediaRights(self.sends & other.receives, self.receives & other.sends)


UNRESTRICTED: Final = MediaRights()
NO_MEDIA: Final = MediaRights(frozenset(), frozenset())


JUST_BEFORE: Final = 0.001
"""Distance of a cutoff from the first whole second that counts as newer, in seconds."""


class TokenCutoff(NamedTuple):
    """Boundary between the tokens that a change of rights covers and newer ones. Times are in seconds since the Unix epoch.

    Only an issue time proves that a token is newer. The age of an undated token is an estimate from its expiry, which a spare
    token from before the change can also pass. The estimate may therefore take rights away, but must never give any.
    """

    issued_at: float
    expires_at: float | None = None
    """Original expiry after which an undated token seems newer than the change. With None, no token seems newer."""

    @classmethod
    def of_change(cls, held: Claims, now: float) -> TokenCutoff:
        """Return the cutoff for a change to the holder of a token. The cutoff always covers that token and its renewals.

        Issuers round times down, so a token of the current second counts as newer. Undated tokens are assumed to have one
        lifetime: a token that is issued from now on outlasts `held` by at least the time since `held` was first seen.
        """
        second = math.floor(now) - JUST_BEFORE
        if held.seen_at is not None:
            return cls(second, held.original_expiry + max(0.0, second - math.floor(held.seen_at)))
        issued_at = held.decided_at or 0.0
        is_rounded = issued_at > 0 and issued_at % 1 == 0
        return cls(max(issued_at, second if is_rounded else now))

    def covers(self, token: Claims) -> bool:
        """Return whether the change applies to a token. A change applies to all undated tokens."""
        return token.is_undated or (token.decided_at or 0.0) <= self.issued_at

    def seems_newer(self, token: Claims) -> bool:
        """Return whether an undated token was probably issued after the change."""
        if not token.is_undated or self.expires_at is None:
            return False
        was_seen_before = token.seen_at is not None and token.seen_at <= self.issued_at
        return not was_seen_before and token.original_expiry > self.expires_at

    def extended_to(self, token: Claims) -> TokenCutoff:
        """Return the cutoff that also covers a newer token."""
        return self._replace(issued_at=token.decided_at or 0.0)

    def after(self, earlier: TokenCutoff | None) -> TokenCutoff:
        """Return this cutoff, with no time before that of an earlier change. A participant may have returned to an old token."""
        if earlier is None:
            return self
        expires_at = self.expires_at and max(self.expires_at, earlier.expires_at or 0.0)
        return TokenCutoff(max(self.issued_at, earlier.issued_at), expires_at)


class ClaimOverrides(Struct, frozen=True):
    """Overrides of a participant's role, grants, name and attributes by the application's server or the admin API."""

    made_at: float
    """Time of the overrides, in seconds since the Unix epoch. Tokens that the application issues later replace them."""
    token: Claims
    """Claims of the participant's current token, without the overrides."""
    role: Role | None = None
    grants: JoinGrants | None = None
    name: str | None = None
    attributes: dict[str, str] = {}
    covered_expiry: float | None = None

    @property
    def cutoff(self) -> TokenCutoff:
        return TokenCutoff(self.made_at, self.covered_expiry)

    @property
    def claims(self) -> Claims:
        """Claims of the token with the overrides applied."""
        token = self.token
        changes = _given(self.grants)
        assigned = self.attributes if self.name is None else {*self.attributes, OWN_NAME}
        return replace(
            token,
            role=self.role or token.role,
            grants=replace(token.grants, **changes),
            has_default_metadata_grant=token.has_default_metadata_grant and "can_update_own_metadata" not in changes,
            name=token.name if self.name is None else self.name,
            attributes={**token.attributes, **self.attributes},
            chosen=tuple(key for key in token.chosen if key not in assigned),
        )

    def with_token(self, token: Claims) -> ClaimOverrides | None:
        """Apply these overrides to a refreshed token. Return None if the application issued it later, which voids them.

        An undated token that seems newer gets only the rights that both the token and the overrides allow.
        """
        if not self.cutoff.covers(token):
            return None
        if not self.cutoff.seems_newer(token):
            return replace(self, token=token)
        role = self.role and min(self.role, token.role, key=RANK.__getitem__)
        return replace(self, token=token, role=role, grants=self.grants and _limited_to(self.grants, token.grants))


def _given(grants: JoinGrants | None) -> dict[str, Any]:
    """Return the grants that an override changes, by field name."""
    fields = {} if grants is None else msgspec.structs.asdict(grants)
    return {name: value for name, value in fields.items() if value is not None}


def given_grants(grants: JoinGrants | None) -> dict[str, Any]:
    """Return the grants that an override changes, by their names in tokens."""
    given = _given(grants)
    return {name: given[field] for name, field in _GRANT_FIELDS.items() if field in given}


def combine_grants(earlier: JoinGrants | None, later: JoinGrants | None) -> JoinGrants:
    """Return one override with the effect of two. Where both change a grant, the later one applies."""
    return JoinGrants(**(_given(earlier) | _given(later)))


def withdrawals_of(changes: JoinGrants, grants: Grants) -> JoinGrants:
    """Return the part of an override that takes something away from `grants`."""
    kept: dict[str, Any] = {
        name: False for name, value in _given(changes).items() if value is False and name != "hidden"
    }
    if changes.can_publish_sources:
        allowed = grants.can_publish_sources or SOURCES
        sources = tuple(source for source in changes.can_publish_sources if source in allowed)
        kept |= {"can_publish_sources": sources} if sources else {"can_publish": False}  # an empty list would allow all
    return JoinGrants(**kept)


def _limited_to(changes: JoinGrants, grants: Grants) -> JoinGrants:
    """Return an override that allows nothing beyond `grants`, and keeps every restriction of `changes`."""
    # Both values of `hidden` allow something that the other does not: to send, or to listen unseen.
    restrictions = JoinGrants(hidden=changes.hidden, can_publish_sources=changes.can_publish_sources or None)
    return combine_grants(restrictions, withdrawals_of(changes, grants))


MAX_REVOCATIONS: Final = 1000
"""Maximum number of demoted identities, and of identities with changed grants, that a room remembers. The oldest are dropped
first."""


class RoleAssignment(Struct, frozen=True, array_like=True):
    """Decision about the role of the session `peer`."""

    role: Role
    peer: str
    demoted_at: float | None = None
    """`TokenCutoff.issued_at` if the role is below that of the session's token. Otherwise None."""
    unused: float | None = None
    """Position at which the stored rules of release 0.7 have an expiry."""
    token_roles: frozenset[Role] = frozenset()
    """Roles that the application had given the demoted participant. The demotion also limits newer tokens with these roles."""

    @classmethod
    def of(cls, role: Role, peer: str, cutoff: TokenCutoff | None, token_roles: Iterable[Role] = ()) -> RoleAssignment:
        if cutoff is None:
            return cls(role, peer)
        return cls(role, peer, cutoff.issued_at, token_roles=frozenset(token_roles))


class GrantOrigin(Struct, frozen=True, array_like=True):
    """Role and value of a grant in the application's token before a change of that grant."""

    role: Role
    value: bool | tuple[Source, ...]


class GrantChange(Struct, frozen=True, array_like=True):
    """Decision about one grant. None leaves the grant to the token. The two times are those of a TokenCutoff."""

    value: bool | tuple[Source, ...] | None
    made_at: float
    covered_expiry: float | None = None
    origin: GrantOrigin | None = None
    """Content of the newer tokens to which a withdrawal also applies. None once the application has changed its tokens."""


_GRANT_FIELDS: Final = dict(zip(JoinGrants.__struct_encode_fields__, JoinGrants.__struct_fields__, strict=True))
"""Field names of the changeable grants, by their names in tokens."""


def _origin_in(token: Claims, name: str) -> GrantOrigin:
    return GrantOrigin(token.role, getattr(token.grants, _GRANT_FIELDS[name]))


class RoleDemotions(Struct):
    """Demotions and changes of grants in one room, remembered so that a participant cannot undo them by joining again.

    Sites issue a token for each page load, so a newer token alone is no decision. A demotion or a withdrawal ends only with a
    token that has an issue time after the change, and another role or another value of the withdrawn grant. An undated token ends
    neither, nor does a token that a node has merely renewed (refreshToken). Any newer token ends a grant that was added.
    """

    roles: dict[str, tuple[Role, float]] = {}
    """New role and time of the demotion (seconds since the Unix epoch), by identity."""
    grants: dict[str, tuple[JoinGrants, float]] = {}
    """Changed grants and time of the last change (seconds since the Unix epoch), by identity."""
    grant_expiries: dict[str, float] = {}
    """`TokenCutoff.expires_at` by identity, apart from `grants`, whose pairs release 0.8 reads."""
    token_roles: dict[str, frozenset[Role]] = {}
    """`RoleAssignment.token_roles` by identity, if not empty."""
    grant_origins: dict[str, dict[str, GrantOrigin]] = {}
    """`GrantChange.origin` by identity and by the grant's name in tokens."""

    def role_cutoff(self, identity: str) -> TokenCutoff | None:
        demotion = self.roles.get(identity)
        return None if demotion is None else TokenCutoff(demotion[1])

    def grant_cutoff(self, identity: str) -> TokenCutoff | None:
        change = self.grants.get(identity)
        return None if change is None else TokenCutoff(change[1], self.grant_expiries.get(identity))

    def overrides_of(self, token: Claims) -> ClaimOverrides | None:
        """Return the changes of grants that apply to a token, or None."""
        if token.identity not in self.grants:
            return None
        changes, when = self.grants[token.identity]
        expiry = self.grant_expiries.get(token.identity)
        if overrides := ClaimOverrides(when, token, grants=changes, covered_expiry=expiry).with_token(token):
            return overrides
        values = given_grants(changes)
        lasting = {
            name: values[name]
            for name, origin in self.grant_origins.get(token.identity, {}).items()
            if _origin_in(token, name) in (origin, replace(origin, value=values[name]))  # renewals have the new value
        }
        withdrawals = withdrawals_of(msgspec.convert(lasting, JoinGrants), token.grants)
        return ClaimOverrides(token.decided_at or when, token, grants=withdrawals) if _given(withdrawals) else None

    def withdrawals_from(self, token: Claims) -> JoinGrants:
        """Return the changes of grants that apply to a token and allow nothing."""
        overrides = self.overrides_of(token)
        return withdrawals_of(overrides.grants, Grants()) if overrides and overrides.grants else JoinGrants()

    def origin_of(self, token: Claims, name: str) -> GrantOrigin:
        """Return the origin for a change of a grant. A renewed token may contain an earlier change, whose origin then stays."""
        earlier, overrides = self.grant_origins.get(token.identity, {}).get(name), self.overrides_of(token)
        is_changed = overrides is not None and name in given_grants(overrides.grants)
        return earlier if earlier is not None and is_changed else _origin_in(token, name)

    def ended_by(self, token: Claims, role: Role) -> dict[tuple[str, str, str], RoleAssignment | GrantChange]:
        """Return the decisions that confine an identity's demotion and withdrawals to older tokens, if its token has changed.

        The application can then return to its earlier role or grant. `role` is the token's role with the application's overrides.
        """
        identity = token.identity
        values: dict[tuple[str, str, str], RoleAssignment | GrantChange] = {}
        if token.decided_end is not None:  # a node has signed the token, perhaps with the role or grants from a room
            return values
        if identity in self.token_roles and not self._limits_role(replace(token, role=role)):
            demoted, when = self.roles[identity]
            older = TokenCutoff(max(when, (token.decided_at or 0.0) - JUST_BEFORE))
            values["role", identity, ""] = RoleAssignment.of(demoted, "", older)
        cutoff = self.grant_cutoff(identity)
        if cutoff is not None and not cutoff.covers(token):
            changes = given_grants(self.grants[identity][0])
            for name, origin in self.grant_origins.get(identity, {}).items():
                if _origin_in(token, name) != origin:
                    values["grant", identity, name] = GrantChange(changes[name], *cutoff)
        return values

    def grants_replaced_by(self, token: Claims) -> dict[str, Any]:
        """Return the changed grants that a newer token ends (None) or narrows, by their names in tokens."""
        changes, _ = self.grants.get(token.identity, (None, 0.0))
        overrides = self.overrides_of(token)
        before, after = given_grants(changes), given_grants(None if overrides is None else overrides.grants)
        return {name: after.get(name) for name in before | after if before.get(name) != after.get(name)}

    def assign(self, identity: str, assigned: RoleAssignment) -> None:
        """Record a role change, which ends an earlier demotion."""
        self.roles.pop(identity, None)
        self.token_roles.pop(identity, None)
        if assigned.demoted_at is not None:
            self.roles[identity] = assigned.role, assigned.demoted_at
            if assigned.token_roles:
                self.token_roles[identity] = assigned.token_roles
        self._drop_oldest()

    def change_grant(self, identity: str, name: str, change: GrantChange) -> None:
        """Set one grant, by its name in tokens."""
        grants, made_at = self.grants.pop(identity, (None, 0.0))
        changed = msgspec.convert(given_grants(grants) | {name: change.value}, JoinGrants)
        self.grants[identity] = changed, max(made_at, change.made_at)
        origins = self.grant_origins.setdefault(identity, {})
        origins.pop(name, None)
        if change.origin is not None and change.value is not None:
            origins[name] = change.origin
        if change.made_at > made_at:  # the latest change decides, in whichever order a node stores the changes
            self.grant_expiries.pop(identity, None)
        if change.made_at >= made_at and change.covered_expiry is not None:
            self.grant_expiries[identity] = max(change.covered_expiry, self.grant_expiries.get(identity, 0.0))
        self._drop_oldest()

    def _drop_oldest(self) -> None:
        while len(self.roles) > MAX_REVOCATIONS:
            oldest = next(iter(self.roles))
            del self.roles[oldest]
            self.token_roles.pop(oldest, None)
        while len(self.grants) > MAX_REVOCATIONS:
            oldest = next(iter(self.grants))
            del self.grants[oldest]
            self.grant_expiries.pop(oldest, None)
            self.grant_origins.pop(oldest, None)

    def role_of(self, claims: Claims) -> Role:
        """Return the role that the holder of a token gets when joining."""
        if claims.identity not in self.roles or not self._limits_role(claims):
            return claims.role
        return min(self.roles[claims.identity][0], claims.role, key=RANK.__getitem__)

    def _limits_role(self, claims: Claims) -> bool:
        """Return whether the demotion of a demoted identity applies to a token."""
        _, when = self.roles[claims.identity]
        return claims.role in self.token_roles.get(claims.identity, ()) or TokenCutoff(when).covers(claims)


def is_node_recorder(claims: Claims, room: str) -> bool:
    """Return whether a token belongs to a recorder that a node has started for a room, as opposed to an application's recorder.

    The identity tells them apart. A claim would be missing from tokens that a node of an earlier release has issued or renewed.
    """
    if not claims.grants.recorder:
        return False
    match = re.fullmatch(r"\d{4}-\d\d-\d\d-\d{6}-(.+)-[0-9a-f]{6}", claims.identity)
    return match is not None and match[1] == name_in_recording_id(room)


def name_in_recording_id(room: str) -> str:
    """Return a room's name for the id of a recording, which is an identity and the name of a folder of at most 255 bytes."""
    return shorten(replace_unsafe(in_nfc(room)), max_bytes=230)
