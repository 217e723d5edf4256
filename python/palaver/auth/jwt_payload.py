"""The payload of a token: a JWT's claims with LiveKit's grants, their validation, and their conversion to `Claims`."""

from collections.abc import Callable, Mapping
from typing import Annotated, Final, Literal, get_args

import msgspec
from msgspec import Meta, Raw, Struct

from palaver.protocol.codec import split_path
from palaver.protocol.errors import ProtocolError
from palaver.protocol.text import broken_rule, in_nfc, name_violation, normalized_dict
from palaver.protocol.types import (
    LIVEKIT_KIND,
    LIVEKIT_KIND_DETAILS,
    LIVEKIT_METADATA,
    Attributes,
    CallKind,
    Count,
    Role,
    Source,
    Text,
)
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import ANONYMOUS_PREFIX, RANK, Claims, Grants, RoomConfigClaim, WorkerClaim, is_moderator

SOURCE_NAMES: Final[dict[str, Source]] = {
    **{name: name for name in get_args(Source)},
    "screen_share": "screen",
    "screen_share_audio": "screenAudio",
}
"""Track sources by their names in tokens, including LiveKit's spellings such as screen_share."""
SourceName = Literal[Source, "screen_share", "screen_share_audio"]
assert SOURCE_NAMES.keys() == set(get_args(SourceName))

Seconds = Annotated[float, Meta(ge=0, le=1e12)]
"""Time in seconds since the Unix epoch. The upper limit rejects values that are mistakenly in milliseconds."""

NotSet = Literal[""] | None
"""Values that token issuers write for an unset claim: null or an empty string."""
EmptyList = Annotated[list[object], Meta(max_length=0)]
"""Empty JSON array, accepted in place of an empty object because PHP's json_encode writes one."""


class VideoGrants(Struct, rename="camel"):
    """Grants in the `video` claim. Null is the same as a missing grant, except for `room`."""

    room: str | msgspec.UnsetType | None = msgspec.UNSET
    room_join: bool | NotSet = None
    room_admin: bool | NotSet = None
    room_list: bool | NotSet = None
    room_create: bool | NotSet = None
    can_publish: bool | None = None
    can_subscribe: bool | None = None
    can_publish_sources: Annotated[list[SourceName], Meta(max_length=8)] | None = None
    can_publish_data: bool | None = None
    hidden: bool | NotSet = None
    can_update_own_metadata: bool | None = None
    recorder: bool | NotSet = None
    agent: bool | NotSet = None


class _ReceivedGrants(VideoGrants, gc=False):
    """Claim `video` with the wrong names under which issuers write limits. These fields are read only to refuse the token."""

    wrong_can_publish: object = msgspec.field(default=None, name="can_publish")
    wrong_can_subscribe: object = msgspec.field(default=None, name="can_subscribe")
    wrong_can_publish_sources: object = msgspec.field(default=None, name="can_publish_sources")
    wrong_can_publish_data: object = msgspec.field(default=None, name="can_publish_data")
    wrong_can_update_own_metadata: object = msgspec.field(default=None, name="can_update_own_metadata")
    role: object = None


_NUMBER: Final = "it must be a number: seconds since 1970"
_CLAIM_ERRORS: Final = {
    "$.exp": _NUMBER,
    "$.nbf": _NUMBER,
    "$.video": "it must be an object, not a string with JSON",
    "$.video.canPublishSources": f"it must be a list of {', '.join(get_args(Source))}",
    **{
        f"$.video.{field.encode_name}": "it must be true or false, without quotes"
        for field in msgspec.structs.fields(VideoGrants)
        if field.encode_name not in ("room", "canPublishSources")
    },
}
"""Error messages for mandatory claims of the wrong type, written for developers of token servers."""


_NULL: Final = Raw(b"null")
_TRUE: Final = Raw(b"true")
_UNSET_ROLES: Final = (_NULL, Raw(b'""'))
_EMPTY: Final = (*_UNSET_ROLES, Raw(b"[]"), Raw(b"{}"))


class BaseJwtPayload(Struct, kw_only=True):
    """JWT claims as decoded from JSON. `sub` is optional, because tokens of an application's server have no identity.

    Optional claims stay raw JSON, because other issuers use some of their names for values of other types.
    """

    iss: object = None
    sub: str | None = None
    exp: Seconds
    nbf: Seconds | NotSet = None
    video: _ReceivedGrants | EmptyList | NotSet = None
    iat: Raw = _NULL
    orig_iat: Raw = _NULL
    orig_exp: Raw = _NULL
    jti: Raw = _NULL
    aud: Raw = _NULL
    name: Raw = _NULL
    attributes: Raw = _NULL
    role: Raw = _NULL
    call: Raw = _NULL
    chaos: Raw = _NULL
    diag: Raw = _NULL
    metadata: Raw = _NULL
    kind: Raw = _NULL
    kind_details: Raw = msgspec.field(default=_NULL, name="kindDetails")
    room_config: Raw = msgspec.field(default=_NULL, name="roomConfig")
    room_preset: Raw = msgspec.field(default=_NULL, name="roomPreset")
    job: Raw = _NULL
    job_id: Raw = _NULL
    worker: Raw = _NULL
    palaver_chosen: Raw = _NULL
    palaver_login: dict[str, str] | msgspec.UnsetType = msgspec.UNSET

    @property
    def audiences(self) -> list[str]:
        audiences = _decode_optional(self.aud, _audiences) or []
        return [audiences] if isinstance(audiences, str) else audiences


class ParticipantJwtPayload(BaseJwtPayload, kw_only=True):
    """JWT claims of a participant's token, in which the identity (`sub`) is mandatory."""

    sub: Annotated[str, Meta(min_length=1)]


_decoders: Final[dict[type[BaseJwtPayload], Callable[[bytes], BaseJwtPayload]]] = {
    kind: msgspec.json.Decoder(kind).decode for kind in (ParticipantJwtPayload, BaseJwtPayload)
}
_seconds: Final = msgspec.json.Decoder(Seconds).decode
_token_id: Final = msgspec.json.Decoder(Annotated[str, Meta(min_length=1, max_length=128)]).decode
_role_name: Final[Callable[[Raw], Role]] = msgspec.json.Decoder(Role).decode
_call_kind: Final[Callable[[Raw], CallKind]] = msgspec.json.Decoder(CallKind).decode
_job_number: Final = msgspec.json.Decoder(Count).decode
_worker: Final = msgspec.json.Decoder(WorkerClaim).decode
_text: Final = msgspec.json.Decoder(str).decode
_texts: Final = msgspec.json.Decoder(list[str]).decode
_display_name: Final = msgspec.json.Decoder(Text).decode
_attribute_table: Final = msgspec.json.Decoder(Attributes).decode
_entries: Final = msgspec.json.Decoder(dict[str, Raw]).decode
_audiences: Final = msgspec.json.Decoder(str | list[str]).decode


def read_payload(
    text: bytes, kind: type[BaseJwtPayload] = ParticipantJwtPayload, wide_names: bool = False
) -> BaseJwtPayload:
    """Decode the claims. Raise ProtocolError token_invalid with the path of an invalid claim."""
    try:
        payload = _decoders[kind](text)
    except (msgspec.DecodeError, RecursionError) as error:
        rule, path = split_path(str(error))
        if path in ("$.exp", "$.nbf") and "<=" in rule:
            rule = "it must be seconds since 1970, not milliseconds"
        else:
            rule = _CLAIM_ERRORS.get(path.partition("[")[0], rule)
        raise _invalid_claims(rule, path) from None
    video = payload.video if isinstance(payload.video, _ReceivedGrants) else _ReceivedGrants()
    if not (
        video.wrong_can_publish
        is video.wrong_can_subscribe
        is video.wrong_can_publish_sources
        is video.wrong_can_publish_data
        is video.wrong_can_update_own_metadata
        is video.role
        is None
    ):
        _check_misspelled_limits(payload, video)
    if video.agent and (not video.room or video.room.startswith(REGISTRY)):
        wide_names = False  # an agent worker's names must fit WorkerClaim, or bans would miss its agents
    if payload.sub and (violation := name_violation(payload.sub, is_wide=wide_names)):
        raise _invalid_claims(violation, "$.sub")
    if payload.sub and payload.sub.startswith(ANONYMOUS_PREFIX):
        raise _invalid_claims(f"identities that begin with {ANONYMOUS_PREFIX} are those of anonymous clients", "$.sub")
    if video.room and (violation := name_violation(video.room, is_wide=wide_names)):
        raise _invalid_claims(violation, "$.video.room")
    return payload


def _check_misspelled_limits(payload: BaseJwtPayload, video: _ReceivedGrants) -> None:
    """Raise ProtocolError token_invalid for a limit that a token has only under a name that has no effect."""
    for grant in msgspec.structs.fields(VideoGrants):
        if getattr(video, f"wrong_{grant.name}", None) not in (None, True, []) and getattr(video, grant.name) is None:
            raise _invalid_claims(f"this grant is spelled {grant.encode_name}", f"$.video.{grant.name}")
    may_be_limit = video.can_publish is None or (video.can_publish and video.role == "observer")
    if video.role and may_be_limit and payload.role in _UNSET_ROLES:
        rule = "the claim role belongs beside video; if this one has another purpose, set video.canPublish"
        raise _invalid_claims(rule, "$.video.role")


def _invalid_claims(rule: str, path: str) -> ProtocolError:
    return ProtocolError("token_invalid", f"the token has invalid claims: {rule} - at `{path}`")


def claims_of(
    payload: BaseJwtPayload,
    key_id: str,
    max_lifetime: float,
    can_update_own_metadata: bool = True,
    key_digest: str = "",
) -> Claims:
    """Convert a decoded payload to Claims. Raise ProtocolError token_invalid for claims that allow more than they seem to.

    `max_lifetime` is the maximum lifetime of a token, in seconds. `can_update_own_metadata` is the default of that grant.
    """
    video = payload.video if isinstance(payload.video, _ReceivedGrants) else VideoGrants()
    can_publish = video.can_publish is not False
    name = "" if payload.name is _NULL else _name(payload.name)
    attributes = {} if payload.attributes is _NULL else _attributes(payload.attributes)
    if video.agent or payload.kind is not _NULL or payload.kind_details is not _NULL or payload.metadata is not _NULL:
        attributes |= _livekit_attributes(payload, video)
    metadata_grant = video.can_update_own_metadata
    if metadata_grant is None and _has_unusable_value(payload, name, attributes):
        metadata_grant = False  # the default would let the holder choose what the issuer has meant to sign
    sources = video.can_publish_sources
    grants = Grants(
        room=video.room or "",
        room_join=video.room_join is True,
        room_admin=video.room_admin is True,
        room_list=video.room_list is True,
        room_create=video.room_create is True,
        can_publish=can_publish,
        can_subscribe=video.can_subscribe is not False,
        can_publish_sources=tuple(dict.fromkeys(map(SOURCE_NAMES.__getitem__, sources))) if sources else (),
        can_publish_data=can_publish if video.can_publish_data is None else video.can_publish_data,
        hidden=video.hidden is True,
        chaos=payload.chaos == _TRUE,
        diag=payload.diag == _TRUE,
        can_update_own_metadata=can_update_own_metadata if metadata_grant is None else metadata_grant,
        recorder=video.recorder is True,
        agent=video.agent is True,
    )
    role = _decode_optional(payload.role, _role_name) or _default_role(payload, video)
    if grants.room_admin and RANK[role] < RANK["moderator"]:
        role = "moderator"
    if not video.room or sources == []:
        _check_empty_limits(payload, video, role)
    issued_at = _decode_optional(payload.iat, _seconds) or _issued_at_by_nbf(payload, max_lifetime)
    # Most tokens have few optional claims, and a call for each missing one would double the time of this function.
    decided_at = None if payload.orig_iat is _NULL else _decode_optional(payload.orig_iat, _seconds)
    if payload.room_preset is not _NULL and _read_setting(payload.room_preset, "$.roomPreset"):
        raise _invalid_claims("nodes have no presets: put the settings into roomConfig", "$.roomPreset")
    return Claims(
        identity=payload.sub or "",
        expires_at=payload.exp,
        key_id=key_id,
        grants=grants,
        role=role,
        name=name,
        attributes=attributes,
        issued_at=issued_at,
        token_id="" if payload.jti is _NULL else _decode_optional(payload.jti, _token_id) or "",
        decided_at=issued_at if decided_at is None else decided_at,
        decided_end=None if payload.orig_exp is _NULL else _decode_optional(payload.orig_exp, _seconds),
        call=None if payload.call is _NULL else _read_call(payload.call),
        room_config=None if payload.room_config is _NULL else _read_room_config(payload.room_config),
        # Other tokens may use a claim of this name for something else.
        job=(_decode_optional(payload.job, _job_number) or 0) if grants.agent else 0,
        job_id=(_decode_optional(payload.job_id, _token_id) or "") if grants.agent else "",
        worker=_decode_optional(payload.worker, _worker) if grants.agent else None,
        has_default_metadata_grant=metadata_grant is None,
        private=payload.palaver_login,
        key_digest=key_digest,
        chosen=() if payload.palaver_chosen is _NULL else tuple(_decode_optional(payload.palaver_chosen, _texts) or ()),
    )


def _default_role(payload: BaseJwtPayload, video: VideoGrants) -> Role:
    """Return the role for a token without a known one. Raise ProtocolError token_invalid if its role may be meant as a limit.

    Identity providers such as Supabase have their own claim `role`. Their tokens must state whether the holder may publish.
    """
    if payload.role not in _UNSET_ROLES and video.room_join and video.can_publish is None:
        rule = f"it must be one of {', '.join(RANK)}; if it has another purpose, set video.canPublish to true or false"
        raise _invalid_claims(rule, "$.role")
    return "participant"


def _check_empty_limits(payload: BaseJwtPayload, video: VideoGrants, role: Role) -> None:
    """Raise ProtocolError token_invalid for an empty room or an empty list of sources that would limit nothing.

    Some of LiveKit's SDKs, such as livekit-api 0.4 for Rust, write every grant, and these empty values for unset ones. An empty
    room is therefore valid with grants that need no room, and an empty list in a token that has every grant or is a node's.
    """
    if video.room in (None, "") and (video.room_join or is_moderator(role)):
        raise _invalid_claims("it is empty: name a room, or leave it out to open every room", "$.video.room")
    is_unset = (video.hidden is not None and video.recorder is not None) or payload.orig_exp is not _NULL
    if video.can_publish_sources == [] and video.room_join and video.can_publish is not False and not is_unset:
        rule = "it is empty: set canPublish to false to allow no source, or leave it out to allow all"
        raise _invalid_claims(rule, "$.video.canPublishSources")


def _read_setting(claim: Raw, path: str) -> object:
    """Return a claim that configures a room as plain values, or None if it is empty. Raise ProtocolError token_invalid."""
    try:
        return _without_nulls(msgspec.json.decode(claim)) or None
    except (msgspec.DecodeError, RecursionError) as error:
        raise _invalid_claims(split_path(str(error))[0], path) from None


def _without_nulls(value: object) -> object:
    if isinstance(value, dict):
        return {name: _without_nulls(item) for name, item in value.items() if item is not None}
    return [*map(_without_nulls, value)] if isinstance(value, list) else value


def _read_call(claim: Raw) -> CallKind | None:
    """Decode `call`. Raise ProtocolError token_invalid for an unknown kind, which would leave the choice to the client."""
    call = _decode_optional(claim, _call_kind)
    if call is None and _read_setting(claim, "$.call"):
        raise _invalid_claims(f"it must be one of {', '.join(get_args(CallKind))}", "$.call")
    return call


def _read_room_config(claim: Raw) -> RoomConfigClaim | None:
    """Decode `roomConfig`. Raise ProtocolError token_invalid if it is malformed, or asks for a recording or a deployment.

    As in LiveKit's server, which reads the claim as ProtoJSON, a null field is unset, and a number may be in quotes.
    """
    fields = _read_setting(claim, "$.roomConfig")
    if fields is None:
        return None
    try:
        config = msgspec.convert(fields, RoomConfigClaim, strict=False)
    except msgspec.ValidationError as error:
        rule, path = split_path(str(error))
        raise _invalid_claims(rule, f"$.roomConfig{path[1:]}") from None
    if isinstance(fields, dict) and fields.get("egress"):
        raise _invalid_claims("a token cannot start a recording: pass egress to CreateRoom", "$.roomConfig.egress")
    if any(agent.deployment not in (None, "", "default") for agent in config.agents):
        raise _invalid_claims(
            "deployment is not supported: use an agentName for each deployment", "$.roomConfig.agents"
        )
    return config


def _has_unusable_value(payload: BaseJwtPayload, name: str, attributes: Mapping[str, str]) -> bool:
    """Return whether the token has a name, metadata or an attribute that the decoded `name` and `attributes` lack."""
    if (not name and payload.name not in _EMPTY) or (
        LIVEKIT_METADATA not in attributes and payload.metadata not in _EMPTY
    ):
        return True
    if payload.attributes in _EMPTY:
        return False
    entries = _decode_optional(payload.attributes, _entries)
    return entries is None or any(in_nfc(key) not in attributes and value != _NULL for key, value in entries.items())


def _decode_optional[T](claim: Raw, read: Callable[[Raw], T]) -> T | None:
    """Return the decoded claim, or None if it is missing or has the wrong type."""
    if claim is _NULL:
        return None
    try:
        return read(claim)
    except msgspec.DecodeError, RecursionError:
        return None


def _issued_at_by_nbf(payload: BaseJwtPayload, max_lifetime: float) -> float | None:
    """Return `nbf` as the issue time of a token without `iat`, or None.

    Some issuers set `nbf` to a date long ago. Such a value is ignored if the token would exceed `max_lifetime` with it.
    """
    return payload.nbf if payload.nbf and payload.exp - payload.nbf <= max_lifetime else None


def _name(claim: Raw) -> str:
    """Return the display name on one line, or an empty string if it is invalid."""
    name = in_nfc(_decode_optional(claim, _text) or "")
    if broken_rule(name) is not None:
        name = " ".join(name.split())
    return name if broken_rule(name) is None and _is_valid(name, _display_name) else ""


def _attributes(claim: Raw) -> dict[str, str]:
    """Return the valid entries of the `attributes` claim. Invalid ones are skipped."""
    valid: dict[str, str] = {}
    for key, value in (_decode_optional(claim, _entries) or {}).items():
        text = _decode_optional(value, _text)
        if text is not None:
            entry = normalized_dict({key: text})
            if broken_rule(*entry) is None and _is_valid(entry, _attribute_table):
                valid |= entry
    return valid


def _livekit_attributes(payload: BaseJwtPayload, video: VideoGrants) -> dict[str, str]:
    """Convert LiveKit's claims `metadata`, `kind` and `kindDetails` to participant attributes."""
    kind = "agent" if video.agent else _decode_optional(payload.kind, _text) or "standard"
    attributes = {LIVEKIT_METADATA: _decode_optional(payload.metadata, _text) or ""}
    if kind != "standard" and broken_rule(kind) is None:
        attributes[LIVEKIT_KIND] = kind
    attributes[LIVEKIT_KIND_DETAILS] = ",".join(
        filter(str.isascii, _decode_optional(payload.kind_details, _texts) or ())
    )
    return {name: value for name, value in attributes.items() if value}


def _is_valid(value: object, decode: Callable[[bytes], object]) -> bool:
    """Return whether a decoder accepts a value. `msgspec.convert` would analyze the type again in each call."""
    try:
        decode(msgspec.json.encode(value))
    except msgspec.ValidationError:
        return False
    return True
