"""Verification, renewal and statistics of tokens: JWTs with LiveKit's claims (RFC 7519, RFC 8725)."""

import hashlib
import hmac
import json
import math
import re
from base64 import b64decode
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import lru_cache, partial
from typing import Annotated, Any, Final, Literal, get_args

import jwt
import msgspec
from jwt.utils import base64url_encode
from msgspec import Meta, Raw, Struct
from msgspec.structs import replace

from palaver.auth.keys import Keys, VerificationKey, load_keys
from palaver.base.token_issuing import issue_token
from palaver.native import hs256, replace_lone_surrogates, token_parts
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import split_path
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.text import broken_rule, in_nfc, name_violation, normalized_dict
from palaver.protocol.types import (
    LIVEKIT_KIND,
    LIVEKIT_KIND_DETAILS,
    LIVEKIT_METADATA,
    MAX_TOKEN_BYTES,
    Attributes,
    CallKind,
    Count,
    Role,
    Source,
    Text,
)
from palaver.rooms.entry import decide_renewal
from palaver.rooms.observer import EXTERNAL_ACTOR
from palaver.rooms.participant import Participant
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import (
    ANONYMOUS_PREFIX,
    RANK,
    Claims,
    Grants,
    RoleAssignment,
    RoomConfigClaim,
    WorkerClaim,
    is_moderator,
    viewer_claims,
    withdrawals_of,
)
from palaver.rooms.room import Room
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.turns import in_steps
from palaver.settings import AuthSettings, LiveSettings
from palaver.settings.keys import is_pem, normalize_secret, strip_secret

_JWS: Final = jwt.PyJWS()
REFUSED_HEADERS: Final = ("crit", "jku", "jwk", "x5u", "x5c")
"""Rejected header parameters: they would let a token choose its own key (RFC 8725 § 3.10) or require unknown extensions."""
_SLOW_PATH_HEADERS: Final = (*REFUSED_HEADERS, "kid", "b64")
"""JWT header parameters for which PyJWT must parse the token instead of the native parser."""


class TokenParts(Struct, frozen=True, gc=False):
    """Unverified parts of a token."""

    header: dict[str, Any]
    """Decoded JWT header. Cached and shared between tokens, so it must not be changed."""
    payload: bytes
    signature: bytes


def parts_of(token: bytes) -> TokenParts:
    """Split a JWT into header, payload and signature. Raise jwt.InvalidTokenError.

    PyJWT takes 17 µs for this, a twentieth of the cost of a join. The native core therefore parses tokens with ordinary headers,
    which nearly all have, and PyJWT parses the others. A test checks that both parsers agree.
    """
    plain = token_parts(token)
    header = plain and _decode_plain_header(plain[0])
    if plain and header is not None:
        return TokenParts(header, plain[1], plain[2])
    parts = _JWS.decode_complete(token, options={"verify_signature": False})
    return TokenParts(parts["header"], parts["payload"], parts["signature"])


@lru_cache(maxsize=64)
def _decode_plain_header(text: bytes) -> dict[str, Any] | None:
    """Decode a JWT header, or return None if PyJWT must handle the token. Cached, because an issuer reuses its header."""
    try:
        header = json.loads(text)
    except ValueError, RecursionError:
        return None
    return header if isinstance(header, dict) and not any(name in header for name in _SLOW_PATH_HEADERS) else None


_SCHEME: Final = "bearer "
_UNDEFINED_VALUES: Final = ("", "undefined", "null", "None")
_DECODED_SECRET: Final = "the secret, decoded from"


def strip_token(text: str) -> str:
    """Return the token without a line end, quotes or the prefix `Bearer`, which are often copied along."""
    token = normalize_secret(text)
    return token[len(_SCHEME) :].lstrip() if token[: len(_SCHEME)].lower() == _SCHEME else token


_SHARED_TOKEN: Final = re.compile(r"([^~]+)~([\w-]{8,64})", re.ASCII)


def split_viewer_id(text: str) -> tuple[str, str]:
    """Split `<token>~<viewer id>`, the form in which many viewers share one token. The viewer id is empty for a plain token."""
    match = _SHARED_TOKEN.fullmatch(text) if "~" in text else None
    return (text, "") if match is None else (match[1], match[2])


def explain_malformed_token(token: str) -> str:
    """Return an explanation of why a text is not a JWT."""
    if token in _UNDEFINED_VALUES or token.startswith("[object "):
        return "the client sent an undefined value: wait for the answer of the token server, and send the token from it"
    if token.startswith("{"):
        return "the client sent JSON; send the token that the JSON contains"
    if token == "CODE" or token.startswith(("#", "http://", "https://")):  # CODE is the placeholder in the examples
        return "send a guest code, which is only the part after # in a guest link"
    if token.count(".") != 2:
        return "a JWT has three parts, separated by dots"
    if any(character.isspace() for character in token):
        return "there is a line break or blank in the token (base64 -w 0 breaks no lines)"
    if "+" in token or "/" in token:
        return "the parts must be base64url, with - and _ in place of + and /"
    return "a part is truncated, or is not JSON in UTF-8"


def describe_time(seconds: float, now: float) -> str:
    """Format an offset from now for an error message, such as "2.0 h ago", with this node's time in case its clock is wrong."""
    size = abs(seconds)
    length = f"{size / 3600:.1f} h" if size >= 3600 else f"{size:.0f} s"
    clock = f"{datetime.fromtimestamp(now, UTC):%Y-%m-%d %H:%M} UTC"
    return f"{length} {'ago' if seconds < 0 else 'from now'} by this node's clock ({clock})"


def explain_bad_signature(signed: bytes, signature: bytes, secret: str) -> str:
    """Return a hint if the token was signed with a mangled secret, such as one with a line break; otherwise an empty string."""
    for variant, description in _secret_variants(secret):
        if hmac.compare_digest(hs256(signed, variant), signature):
            return f": it is signed with {description}"
    return ""


def _secret_variants(secret: str) -> Iterator[tuple[bytes, str]]:
    for line_end in ("\n", "\r\n"):
        yield (secret + line_end).encode(), "the secret plus a line break"
    alphabet = b"-_" if "-" in secret or "_" in secret else b"+/"
    with suppress(ValueError):
        decoded = b64decode(secret + "=" * (-len(secret) % 4), alphabet)
        yield decoded, f"{_DECODED_SECRET} base64, instead of the secret itself"
    with suppress(ValueError):
        yield bytes.fromhex(secret), f"{_DECODED_SECRET} hexadecimal, instead of the secret itself"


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


CACHED_TOKENS: Final = 10_000
UNKNOWN_KEY: Final = "unknown"
"""Value of `Claims.key_digest` that matches no key."""
KEY_WITHDRAWN: Final = "the key that signed the token has been removed or replaced: send a new token"
CLOCK_HINT: Final = "either this clock is wrong, or the clock of the token's issuer"


class _IssuerClaim(Struct):
    iss: object = None


_read_issuer: Final = msgspec.json.Decoder(_IssuerClaim).decode


class UnknownKey(ProtocolError):
    """Error for a token whose signing key is unknown to this node."""

    def __init__(self, message: str, may_be_published: bool) -> None:
        super().__init__("token_invalid", message)
        self.may_be_published = may_be_published
        """Whether an issuer may have published the key since the last fetch of the key sets."""


class TokenTimeError(ProtocolError):
    """Error for a correctly signed token that is expired or not yet valid by this node's clock."""


class TokenVerifier:
    """Verifier for tokens, with a cache of verified ones by hash.

    A token names its key by `kid`, for keys that issuers publish (auth.jwks), or else by `iss`, for configured keys (auth.keys).
    Without either, the only published key for the algorithm is tried. `wall()` returns seconds since the Unix epoch.
    """

    def __init__(self, settings: AuthSettings, wall: Callable[[], float], *, wide_names: bool = False) -> None:
        self._wall = wall
        self._wide_names = wide_names
        self._keys: Keys = {}
        self._published: Keys = {}
        self._revoked: dict[str, float] = {}
        """Time at which a key has left its key set or was replaced in `auth.keys`, by the key's digest."""
        self.configure(settings, load_keys(settings))

    def configure(self, settings: AuthSettings, keys: Keys) -> None:
        """Replace settings and configured keys. Tokens signed with a removed key are rejected from now on."""
        self._settings = settings
        self._max_lifetime = settings.max_ttl_seconds + settings.leeway_seconds
        if _digests_of(keys) - _digests_of(self._keys):
            self._revoke(self._keys, keys)
        self._keys = keys
        self._verified: OrderedDict[bytes, tuple[Claims, float]] = OrderedDict()

    def set_published_keys(self, published: Keys) -> bool:
        """Replace the keys that were fetched from the issuers' JSON Web Key Sets. Return whether a key was withdrawn."""
        if published == self._published:
            return False
        before, self._published = self._published, published
        self._verified.clear()
        return self._revoke(before, published)

    def _revoke(self, before: Keys, after: Keys) -> bool:
        """Remember the keys that are missing in `after` for as long as their tokens can last. Return whether there are any."""
        now, current = self._wall(), _digests_of(after)
        missing = dict.fromkeys(_digests_of(before) - current, now)
        self._revoked = missing | {
            digest: time
            for digest, time in self._revoked.items()
            if digest not in current and now - time <= self._max_lifetime
        }
        return bool(missing)

    def clear_cache(self) -> None:
        self._verified.clear()

    def verify(self, token: str) -> Claims:
        """Return the claims of a valid token. Raise ProtocolError token_invalid or token_expired, naming the violated rule."""
        bare, viewer_id = _strip_bounded(token), ""
        if "~" in bare:
            bare, viewer_id = split_viewer_id(bare)
        text = bare.encode()
        digest = _digest(text)
        cached = self._verified.get(digest)
        if cached is None:
            cached = self._verified[digest] = self._verify_uncached(text, ParticipantJwtPayload)
            if len(self._verified) > CACHED_TOKENS:
                self._verified.popitem(last=False)
        claims, not_before = cached
        self._check_time(claims, not_before)
        return viewer_claims(claims, viewer_id) if viewer_id else claims

    def verify_server(self, token: str) -> Claims:
        """Return the claims of a valid token of an application's server, which may lack an identity. Raise like `verify`."""
        return self._check_time(*self._verify_uncached(_strip_bounded(token).encode(), BaseJwtPayload))

    def _check_time(self, claims: Claims, not_before: float) -> Claims:
        now, leeway = self._wall(), self._settings.leeway_seconds
        if now > claims.expires_at + leeway:
            ended = describe_time(claims.expires_at - now, now)
            raise TokenTimeError("token_expired", f"the token has expired, {ended}")
        if now < not_before - leeway:
            begins = describe_time(not_before - now, now)
            raise TokenTimeError(
                "token_invalid", f"the token is not valid yet (nbf): its validity begins {begins}; {CLOCK_HINT}"
            )
        return claims

    def claims_of(self, token: str) -> Claims | None:
        """Return the claims of a recently verified token, even if it has expired or been revoked since; otherwise None."""
        token, viewer_id = split_viewer_id(strip_token(token))
        cached = self._verified.get(_digest(token.encode()))
        if cached is None:
            return None
        return viewer_claims(cached[0], viewer_id) if viewer_id else cached[0]

    def is_key_withdrawn(self, claims: Claims) -> bool:
        """Return whether the key that has verified a token has been removed or replaced since.

        A published key that this node has never seen is not withdrawn, because the node's copy of the set may be outdated.
        """
        if claims.key_id:
            return self._digest_of(claims.key_id) != claims.key_digest
        return claims.key_digest in self._revoked

    def is_key_retired(self, claims: Claims) -> bool:
        """Return whether a token's key has left `auth.keys` as in a rotation, without a new key in the same step."""
        return bool(claims.key_id) and claims.key_id not in self._keys and claims.key_digest not in self._revoked

    def can_sign(self, claims: Claims) -> bool:
        """Return whether `auth.keys` still has the very secret that has verified a token."""
        key = self._keys.get(claims.key_id)
        return key is not None and key.algorithm == "HS256" and key.digest == claims.key_digest

    def with_key(self, claims: Claims, key_id: str) -> Claims:
        """Return claims that count as verified by this node's current key `key_id`. The caller must vouch for the claims."""
        return replace(claims, key_id=key_id, key_digest=self._digest_of(key_id) or UNKNOWN_KEY)

    def _digest_of(self, key_id: str) -> str | None:
        key = self._keys.get(key_id)
        return None if key is None else key.digest

    def can_renew(self, claims: Claims) -> bool:
        """Return whether `reissue` would extend the token's lifetime, which `auth.renewal_seconds` limits."""
        next_end = max(claims.expires_at + 1, self._wall())  # tokens expire on whole seconds
        return next_end <= self._renewal_limit(claims) and self._lifetime(claims) > 0

    def reissue(self, claims: Claims, is_in_room: bool = True) -> str | None:
        """Return a renewed token with the same claims, or None for a login, or without the secret that verified the token.

        For a participant in a room, the new token lasts as long as the old one did, but at most `auth.renewal_seconds` beyond the
        expiry of the application's original token. For other clients, the expiry time stays the same.
        """
        if claims.private is not msgspec.UNSET or not self.can_sign(claims):
            return None
        issued_at, expires_at = claims.issued_at, claims.expires_at
        if is_in_room:
            issued_at = self._wall()
            lifetime = min(self._lifetime(claims), self._settings.max_ttl_seconds)
            expires_at = max(expires_at, min(issued_at + lifetime, self._renewal_limit(claims)))
        video: dict[str, Any] = msgspec.to_builtins(claims.grants)
        top_level = {name: video.pop(name) for name in ("chaos", "diag")}
        if not video["room"]:
            del video["room"]
        if claims.has_default_metadata_grant:
            del video["canUpdateOwnMetadata"]
        payload = {
            "iss": claims.key_id,
            "sub": claims.identity,
            **({} if issued_at is None else {"iat": int(issued_at)}),
            "exp": int(expires_at),
            "role": claims.role,
            "name": claims.name,
            "attributes": claims.attributes,
            "video": video,
            "orig_iat": claims.decided_at or 0,
            "orig_exp": claims.original_expiry,
            **({"jti": claims.token_id} if claims.token_id else {}),
            **({"palaver_chosen": claims.chosen} if claims.chosen else {}),
            **({"call": claims.call} if claims.call else {}),
            **({"roomConfig": msgspec.to_builtins(claims.room_config)} if claims.room_config else {}),
            **({"job": claims.job} if claims.job else {}),
            **({"job_id": claims.job_id} if claims.job_id else {}),
            **({"worker": msgspec.to_builtins(claims.worker)} if claims.worker else {}),
            **({"aud": self._settings.audience} if self._settings.audience else {}),
            **top_level,
        }
        return jwt.encode(payload, jwt.Key.load(self._keys[claims.key_id].material, "HS256"))

    def add_claims(self, token: str, claims: Mapping[str, object]) -> str | None:
        """Return a token with claims added or replaced, or None unless a current secret of this node has signed the token."""
        signed = token.encode().rpartition(b".")[0]
        try:
            parts = parts_of(token.encode())
            payload = _entries(parts.payload)
            named = self._key_of(parts.header.get("kid"), _read_issuer(parts.payload).iss)
        except jwt.PyJWTError, msgspec.DecodeError, ValueError, RecursionError:
            return None
        if named is None or named[0].algorithm != "HS256" or not self._is_signed_by(signed, parts.signature, named[0]):
            return None
        signed = b".".join((signed.partition(b".")[0], base64url_encode(msgspec.json.encode({**payload, **claims}))))
        return b".".join((signed, base64url_encode(hs256(signed, named[0].prepared)))).decode()

    def _verify_uncached(self, token: bytes, kind: type[BaseJwtPayload]) -> tuple[Claims, float]:
        """Verify a token that is not cached. Return its claims and `nbf`. Raise ProtocolError token_invalid."""
        try:
            # `jwt.decode` would parse the token twice and prepare the key each time, which takes 90 of 116 µs.
            parts = parts_of(token)
            text = replace_lone_surrogates(parts.payload, False)
            try:
                payload = read_payload(text, kind, self._wide_names)
                issuer = payload.iss
            except ProtocolError:  # an invalid signature is reported before invalid claims
                payload, issuer = None, _read_issuer(text).iss
        except jwt.PyJWTError, msgspec.DecodeError, ValueError, RecursionError:
            explanation = explain_malformed_token(token.decode())
            raise ProtocolError("token_invalid", f"the token is not a JWT: {explanation}") from None
        key, key_id = self._verify_signature(token, parts, issuer)
        if payload is None:
            payload = read_payload(text, kind, self._wide_names)
        settings = self._settings
        claims = claims_of(payload, key_id, self._max_lifetime, settings.can_update_own_metadata, key.digest)
        if self._lifetime(claims) > self._max_lifetime:
            raise self._lifetime_error(claims)
        if settings.audience and settings.audience not in payload.audiences:
            raise ProtocolError("token_invalid", "the token is for another audience (aud)")
        if claims.is_undated:
            claims = replace(claims, seen_at=self._wall())
        return claims, payload.nbf or 0.0

    def _verify_signature(self, token: bytes, parts: TokenParts, issuer: object) -> tuple[VerificationKey, str]:
        """Return the token's key, and its id if the key is a configured one, or else "". Raise ProtocolError token_invalid."""
        header, signature = parts.header, parts.signature
        for name in header:
            if name in REFUSED_HEADERS:
                raise ProtocolError("token_invalid", f"the header of the token must not contain {name}")
        kid, algorithm = header.get("kid") or None, header.get("alg")
        named = self._key_of(kid, issuer)
        if named is None:
            return self._check_unnamed(token, signature, kid, algorithm), ""
        key = named[0]
        if algorithm != key.algorithm and not key.signs_with(algorithm):
            raise ProtocolError("token_invalid", f"this key can only sign with {key.algorithm}")
        signed = token.rpartition(b".")[0]
        if not self._is_signed_by(signed, signature, key):
            explanation = explain_bad_signature(signed, signature, key.material) if key.algorithm == "HS256" else ""
            raise ProtocolError("token_invalid", f"the signature of the token is invalid{explanation}")
        return named

    @staticmethod
    def _is_signed_by(signed: bytes, signature: bytes, key: VerificationKey) -> bool:
        """Return whether the signature is valid for the key's own algorithm; the header's `alg` is ignored (RFC 8725 § 3.1)."""
        if key.algorithm == "HS256":
            if hmac.compare_digest(hs256(signed, key.prepared), signature):
                return True
            return key.raw_secret is not None and hmac.compare_digest(hs256(signed, key.raw_secret), signature)
        return bool(jwt.get_algorithm_by_name(key.algorithm).verify(signed, key.prepared, signature))

    def _key_of(self, kid: object, issuer: object) -> tuple[VerificationKey, str] | None:
        """Return the verification key that a token's `kid` or `iss` names, and the key's id in `auth.keys`; or None.

        The id is empty for keys from an issuer's JWKS, so that this node never renews their tokens with its own secret.
        """
        if isinstance(kid, str) and (published := self._published.get(kid)) is not None:
            return published, ""
        if isinstance(issuer, str) and (own := self._keys.get(issuer)) is not None:
            return own, issuer
        return None

    def _check_unnamed(self, token: bytes, signature: bytes, kid: object, algorithm: object) -> VerificationKey:
        """Verify a token when it or the key has no `kid`: the signing key must be the only one for its algorithm in its key set.

        `kid` is optional (RFC 7517 § 4.5), except with several keys (OpenID Connect Core § 10.1).
        Return the key, or raise UnknownKey.
        """
        signed = token.rpartition(b".")[0]
        same_algorithm = [key for key in self._published.values() if key.signs_with(algorithm)]
        candidates = [key for key in same_algorithm if key.is_alone and (kid is None or not key.is_named)]
        for key in candidates:
            if self._is_signed_by(signed, signature, key):
                return key
        message = "neither iss nor kid of the token matches a key of this node"
        if candidates:
            message += ", and the only possible key without a matching id did not sign the token"
        elif kid is None and same_algorithm:
            message += (
                f": a key set contains several keys for {algorithm}, so the issuer must add the kid to the header"
            )
        elif isinstance(kid, str) and kid in self._keys:
            message += " (iss is for keys in auth.keys, kid for keys in auth.jwks)"
        raise UnknownKey(message, may_be_published=kid is not None or algorithm != "HS256")

    def _lifetime(self, claims: Claims) -> float:
        """Return the total lifetime of a token in seconds, or its remaining lifetime if the token has no issue time."""
        now = self._wall()
        issued_at = claims.issued_at
        return claims.expires_at - (now if issued_at is None or issued_at > now else issued_at)

    def _renewal_limit(self, claims: Claims) -> float:
        """Return the time beyond which renewals cannot extend a token: its original expiry plus any `auth.renewal_seconds`."""
        return claims.original_expiry + (self._settings.renewal_seconds or math.inf)

    def _lifetime_error(self, claims: Claims) -> ProtocolError:
        """Return the error for a token that lasts too long, which may be due to a wrong clock."""
        settings, now, issued = self._settings, self._wall(), claims.issued_at or 0.0
        if issued > now + settings.leeway_seconds:
            when = describe_time(issued - now, now)
            return TokenTimeError("token_invalid", f"the token was issued (iat) {when}; {CLOCK_HINT}")
        return ProtocolError(
            "token_invalid",
            f"the lifetime of a token can be at most {settings.max_ttl_seconds:.0f} s",
            limit=ExceededLimit("tokenSeconds", round(settings.max_ttl_seconds)),
        )


def _digests_of(keys: Keys) -> set[str]:
    return {key.digest for key in keys.values()}


def _strip_bounded(token: str) -> str:
    """Remove quotes, blanks and `Bearer` around a token. Raise ProtocolError token_invalid if the text is too long."""
    if len(token) > MAX_TOKEN_BYTES:
        raise ProtocolError(
            "token_invalid",
            f"a token can have at most {MAX_TOKEN_BYTES} bytes",
            limit=ExceededLimit("tokenBytes", MAX_TOKEN_BYTES),
        )
    is_bare = token[:1] == "e" and not token[-1].isspace()  # "e" begins the encoded `{` of a header
    return token if is_bare else strip_token(token)


_EMPTY_DIGEST: Final = hashlib.blake2b(digest_size=16)
"""Initial state of a token's hash, which is faster to copy than to create."""


def _digest(token: bytes) -> bytes:
    digest = _EMPTY_DIGEST.copy()
    digest.update(token)
    return digest.digest()


NO_RENEWAL_LIMIT: Final = 10**11
"""Claim `orig_exp` of a token that a node issues on its own authority: a time in the year 5138. No application would replace such
a token, so `auth.renewal_seconds` must not end its renewals. Nodes of earlier releases read the claim in the same way."""


def mint(
    key_id: str,
    secret: str,
    *,
    identity: str,
    now: float,
    room: str | None = None,
    role: Role = "participant",
    name: str | None = None,
    ttl_seconds: float = 3600,
    grants: Mapping[str, object] = {},
    audience: str | None = None,
) -> str:
    """Return an HS256 token that lets `identity` join `room` (None: any room).

    `grants` extends or overrides the `video` claim, except for Palaver's own claims, such as `job`, which go to the top level.
    `now` is in seconds since the Unix epoch.
    """
    names = "chaos", "diag", "job", "job_id", "seat", "worker", "orig_exp"
    top_level = {key: msgspec.to_builtins(grants[key]) for key in names if key in grants}
    admin = {"roomAdmin": True} if role in ("owner", "moderator") else {}
    claims: dict[str, Any] = {
        "iat": int(now),
        "nbf": int(now),
        "exp": int(now + ttl_seconds),
        "role": role,
        "video": admin | {key: value for key, value in grants.items() if key not in top_level},
        **({"name": name} if name else {}),
        **({"aud": audience} if audience else {}),
        **top_level,
    }
    return issue_token(key_id, secret, identity, room or "", int(ttl_seconds), claims)


def signing_key(auth: AuthSettings) -> tuple[str, str]:
    """Return the id and the secret of the first key in `auth.keys` that can sign. Raise LookupError if there is none."""
    for key, text in auth.keys.items():
        if not is_pem(text):
            return key, strip_secret(text)
    raise LookupError("auth.keys contains no secret that can sign")


def mint_for_room(auth: AuthSettings, identity: str, room: str, now: float, **grants: object) -> str:
    """Return a token for a recorder or agent that this node starts itself, signed with the first secret in `auth.keys`.

    The token has the maximum lifetime, and lets its holder set its name and attributes. Nodes renew the token for as long as
    its holder stays in the room. Raise LookupError if there is no secret.
    """
    return mint(
        *signing_key(auth),
        identity=identity,
        room=room,
        now=now,
        ttl_seconds=auth.max_ttl_seconds,
        grants={"canUpdateOwnMetadata": True, "orig_exp": NO_RENEWAL_LIMIT, **grants},
        audience=auth.audience or None,
    )


def claims_to_renew(token: Claims, room: Room | None) -> Claims:
    """Return the claims for a participant's renewed token: those of `token`, with the grants that were changed in its room.

    A token for any room only loses grants, because additional ones would apply in other rooms, too.
    """
    overrides = None if room is None else room.role_revocations.overrides_of(token)
    if overrides is None or overrides.grants is None:
        return token
    if not token.grants.room:
        overrides = replace(overrides, grants=withdrawals_of(overrides.grants, token.grants))
    return overrides.claims


RENEWAL_SECONDS: Final = 1.0
"""Minimum time between renewals of a token, in seconds."""
NEW_TOKEN_SECONDS: Final = 10.0
"""Time in which the holder of a withdrawn key's token must send a new one, in seconds: that of a client's token function.
`auth.leeway_seconds` adds to it."""


@dataclass(eq=False, repr=False, kw_only=True)
class TokenExpiryManager:
    """Token expiry for all sessions.

    Renews a token at half of its lifetime if its holder may stay, and stops the connection and the media when it expires.
    A token expires early when its key is withdrawn.
    `check_bans(claims, room)` raises ProtocolError if a participant may not stay.
    """

    verifier: TokenVerifier
    sessions: SessionManager
    settings: LiveSettings
    clock: Callable[[], float]
    wall: Callable[[], float]
    check_bans: Callable[[Claims, str | None], None]
    set_media_blocked: Callable[[SignalingSession, bool], None] = lambda session, is_blocked: None

    def apply_claims(self, session: SignalingSession, claims: Claims) -> None:
        """Apply the claims of a new token to a session, keep the application's overrides, and schedule the renewal."""
        if session.room is not None and session.participant is not None:
            self._apply_in_room(session.room, session.participant, claims)
        else:
            session.decision = session.decision and session.decision.with_token(claims)
            session.claims = session.decision.claims if session.decision else claims
        self.set_media_blocked(session, False)
        session.renews_at = self.clock() + max(RENEWAL_SECONDS, self._remaining_seconds(claims) / 2)
        self.schedule(session)

    def _apply_in_room(self, room: Room, participant: Participant, token: Claims) -> None:
        """Give a participant the grants and the role that follow from a new token."""
        session, before = participant.session, participant.effective_grants
        previous = session.token_claims or token
        if token.seen_at and previous.seen_at and token.original_expiry == previous.original_expiry:  # a renewal
            token = replace(token, seen_at=min(token.seen_at, previous.seen_at))
        if previous.has_default_metadata_grant and not previous.grants.can_update_own_metadata:
            token = token.without_default_metadata_grant()  # LiveKit's clients keep their default
        role, session.decision = decide_renewal(token, room.rules, participant, self.wall())
        claims = session.claims = session.decision.claims if session.decision else token
        room.set_grants(participant, claims.grants)
        if room.set_role(participant, role, EXTERNAL_ACTOR, lists=is_moderator(role)):
            room.return_to_audience(participant)
        elif (grants := participant.effective_grants) != before and not session.awaits_join_reply:
            room.notify(events.YouRole(role, grants, participant.peer), to=participant.peer)
        demotions, identity = room.role_revocations, token.identity
        room.end_restrictions(token, claims.role)
        cutoff, token_roles = demotions.role_cutoff(identity), demotions.token_roles.get(identity, ())
        if token.role != previous.role:
            # A merge must not repeat an earlier `setRole` for this session. A demotion stays for the older tokens.
            kept = role if cutoff is None else demotions.roles[identity][0]
            assigned = RoleAssignment.of(kept, "", cutoff, token_roles)
            room.decide({("role", identity, ""): assigned}, identity, by=None)
            room.rules.record_join(participant, claims, self.wall)
        elif cutoff and RANK[demoted := demotions.role_of(previous)] < RANK[demotions.role_of(token)]:
            # The client joins with this token after a restart, so the demotion must cover the token.
            assigned = RoleAssignment.of(demoted, participant.peer, cutoff.extended_to(token), token_roles)
            room.decide({("role", identity, ""): assigned}, identity, by=None)

    def send_changed_token(self, session: SignalingSession) -> None:
        """Send `youToken` with a token that has the participant's changed grants and the same expiry.

        Send nothing if this node cannot sign: `youToken` without a token makes clients fetch one that ends added grants.
        """
        claims, room, participant = session.token_claims, session.room, session.participant
        assert claims is not None and room is not None and participant is not None, "the session is in a room"
        renewed = self.verifier.reissue(claims_to_renew(claims, room), is_in_room=False)
        if renewed is not None:
            room.notify(events.YouToken(int(claims.expires_at), renewed), to=participant.peer)

    def take_over(self, session: SignalingSession) -> None:
        """Set the token's timer for a session that comes from another node.

        Release 0.8 records only the id of a token's key, so its sessions are bound to the key that has this id now.
        """
        if (token := session.token_claims) is not None and token.key_id and not token.key_digest:
            token = self.verifier.with_key(token, token.key_id)
            session.decision = session.decision and replace(session.decision, token=token)
            session.claims = session.decision.claims if session.decision else token
            session.mark_changed()
        self.schedule(session)

    def schedule(self, session: SignalingSession) -> None:
        """Set the timer for renewing the session's token or, if that has happened, for its expiry."""
        if session.claims is not None and self.verifier.is_key_withdrawn(session.claims):
            session.renews_at = self.clock()
        if session.renews_at is None:
            self._schedule_expiry(session)
        else:
            timer = self.sessions.timers.call_at(session.renews_at, partial(self._renew_or_end, session))
            session.set_token_timers([timer])

    def check_keys(self) -> None:
        """Renew the tokens of withdrawn keys now, or ask their holders for new ones. Must be called after a change of keys."""

        def check(session: SignalingSession) -> None:
            # A session that has ended since the list was made has no timers.
            if session.token_timers and session.claims is not None and self.verifier.is_key_withdrawn(session.claims):
                self.schedule(session)

        self.sessions.turns.run(None, in_steps(self.sessions.index.list_authenticated(), check))

    def _expiry_of(self, session: SignalingSession, claims: Claims) -> float:
        """Return when a session's token stops counting, in seconds since the Unix epoch: early if its key is withdrawn.

        A rotation removes a key after the application's last token has expired, when long calls still hold renewals. Renewals
        may run out. A leaked secret can sign such claims, too, so they last at most as long as their holder has been in the room.
        """
        if not self.verifier.is_key_withdrawn(claims):
            return claims.expires_at
        now, seconds, participant = self.wall(), NEW_TOKEN_SECONDS, session.participant
        is_from_node = not now < claims.original_expiry < NO_RENEWAL_LIMIT
        if is_from_node and participant is not None and self.verifier.is_key_retired(claims):
            seconds = max(seconds, now - participant.joined_at / 1000)
        return min(claims.expires_at, now + seconds)

    def _schedule_expiry(self, session: SignalingSession) -> None:
        if session.claims is not None:
            seconds = self._expiry_of(session, session.claims) + self.settings.auth.leeway_seconds - self.wall()
            end = self.clock() + max(0.0, seconds)
            session.set_token_timers([self.sessions.timers.call_at(end, partial(self._expire, session))])

    def _remaining_seconds(self, claims: Claims) -> float:
        return max(0.0, claims.expires_at - self.wall())

    def _renew_or_end(self, session: SignalingSession) -> None:
        """Send `youToken` with a renewed token (protocol § 4), or end the session after a ban or revocation."""
        claims, room, participant = session.token_claims, session.room, session.participant
        session.clear_renewal()
        self._schedule_expiry(session)
        if claims is None or room is None or participant is None:
            return
        try:
            self.check_bans(claims, room.id)
        except ProtocolError as error:
            code = CloseCode.BANNED if error.reason == "banned" else CloseCode.BAD_TOKEN
            self.sessions.kick(session, code, str(error))
            return
        if claims.private is not msgspec.UNSET:  # only a new handshake shows whether the client is still logged in
            if session.sink is not None:
                session.sink.close(CloseCode.TOKEN_EXPIRED, "the login must be checked again")
            return
        renewal = self._replace_retired_key(claims_to_renew(claims, room), room)
        renewed = self.verifier.reissue(renewal) if self.verifier.can_renew(claims) else None
        if renewed is not None:
            claims = self.verifier.verify(renewed)
            self.apply_claims(session, claims)
        room.notify(events.YouToken(int(self._expiry_of(session, claims)), renewed), to=participant.peer)

    def _replace_retired_key(self, claims: Claims, room: Room) -> Claims:
        """Return the claims with a current secret in place of a retired one, if the node has dispatched their holder.

        No claim proves that the node has issued the token. The room's state decides, and the new token is only good for the
        recording or job in this room. The holder of a replaced secret gets none, because a stranger can pose as either program.
        """
        if not (self.verifier.is_key_retired(claims) and room.has_dispatched(claims)):
            return claims
        try:
            key_id, _ = signing_key(self.settings.auth)
        except LookupError:
            return claims
        grants = replace(
            claims.grants, room=room.id, room_admin=False, room_list=False, room_create=False, chaos=False, diag=False
        )
        return self.verifier.with_key(replace(claims, grants=grants, role="participant"), key_id)

    def _expire(self, session: SignalingSession) -> None:
        """Close a session's connection and block its media. Within the grace period, the client can resume with a new token."""
        if session.sink is not None:
            is_withdrawn = session.claims is not None and self.verifier.is_key_withdrawn(session.claims)
            session.sink.close(CloseCode.TOKEN_EXPIRED, KEY_WITHDRAWN if is_withdrawn else "the token has expired")
        self.set_media_blocked(session, True)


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
