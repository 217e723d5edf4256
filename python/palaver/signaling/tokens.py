"""Verification, renewal and statistics of tokens: JWTs with LiveKit's claims (RFC 7519, RFC 8725)."""

from __future__ import annotations

import hashlib
import hmac
import json
import math
import re
from base64 import b64decode
from collections import Counter, OrderedDict, deque
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache, partial
from typing import Annotated, Any, Final, Literal, NamedTuple, TypeVar, get_args

import jwt
import msgspec
from msgspec import Meta, Raw, Struct

from palaver.native import hs256, mend_text, token_parts
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import split_path
from palaver.protocol.errors import ProtocolError
from palaver.protocol.text import broken_rule, in_nfc
from palaver.protocol.types import (
    LIVEKIT_KIND,
    LIVEKIT_METADATA,
    MAX_TOKEN_BYTES,
    Attributes,
    CallKind,
    Count,
    Name,
    Role,
    Source,
    Text,
)
from palaver.rooms.rights import RANK, Claims, Grants, RoomConfig, viewer_claims
from palaver.rooms.session import SignalingSession
from palaver.rooms.session_manager import SessionManager
from palaver.server import make_token
from palaver.settings import AuthSettings, LiveSettings
from palaver.settings.keys import is_pem, normalize_secret, strip_secret
from palaver.signaling.keys import Keys, VerificationKey, load_keys

_JWS: Final = jwt.PyJWS()
REFUSED_HEADERS: Final = ("crit", "jku", "jwk", "x5u", "x5c")
"""Rejected header parameters: they would let a token choose its own key (RFC 8725 § 3.10) or require unknown extensions."""
_SLOW_PATH_HEADERS: Final = (*REFUSED_HEADERS, "kid", "b64")
"""Header parameters that need the slow path: the rejected ones, and those with special rules in PyJWT."""


class TokenParts(NamedTuple):
    """Unverified parts of a token."""

    header: dict[str, Any]
    """Header, shared between tokens. Must not be changed."""
    payload: bytes
    signature: bytes


def parts_of(token: bytes) -> TokenParts:
    """Split a token into its parts.

    Raise jwt.InvalidTokenError. PyJWT takes 17 µs, a twentieth of the cost of a join. The native core therefore parses
    plain tokens, which nearly all are, and PyJWT the others; a test checks that both agree.
    """
    plain = token_parts(token)
    header = plain and plain_header(plain[0])
    if plain and header is not None:
        return TokenParts(header, plain[1], plain[2])
    parts = _JWS.decode_complete(token, options={"verify_signature": False})
    return TokenParts(parts["header"], parts["payload"], parts["signature"])


@lru_cache(maxsize=64)
def plain_header(text: bytes) -> dict[str, Any] | None:
    """Return the header if it needs no special handling, or else None. Cached, because an issuer reuses its header."""
    try:
        header = json.loads(text)
    except (ValueError, RecursionError):
        return None
    return header if isinstance(header, dict) and not any(name in header for name in _SLOW_PATH_HEADERS) else None


_SCHEME: Final = "bearer "
_NO_VALUES: Final = ("", "undefined", "null", "None")
_DECODED_SECRET: Final = "the secret, decoded from"


def strip_token(text: str) -> str:
    """Return the token without a line end, quotes or the prefix `Bearer`, which are often copied along."""
    token = normalize_secret(text)
    return token[len(_SCHEME) :].lstrip() if token[: len(_SCHEME)].lower() == _SCHEME else token


_PASS: Final = re.compile(r"([^~]+)~([\w-]{8,64})", re.ASCII)


def split_pass(text: str) -> tuple[str, str]:
    """Return the token and the viewer's own part of `<token>~<8 to 64 characters>`, which is empty for a plain token."""
    match = _PASS.fullmatch(text) if "~" in text else None
    return (text, "") if match is None else (match[1], match[2])


def explain_malformed_token(token: str) -> str:
    """Return an explanation of why a text is not a JWT."""
    if token in _NO_VALUES or token.startswith("[object "):
        return "the client sent an undefined value: wait for the answer of the token server, and send the token from it"
    if token.startswith("{"):
        return "the client sent JSON; send the token that the JSON contains"
    if token.count(".") != 2:
        return "a JWT has three parts, separated by dots"
    if any(character.isspace() for character in token):
        return "there is a line break or blank in the token (base64 -w 0 breaks no lines)"
    if "+" in token or "/" in token:
        return "the parts must be base64url, with - and _ in place of + and /"
    return "a part is truncated, or is not JSON in UTF-8"


def describe_time(seconds: float, now: float) -> str:
    """Describe a time relative to this node's clock, and name the clock's time, because the clock may be wrong."""
    size = abs(seconds)
    length = f"{size / 3600:.1f} h" if size >= 3600 else f"{size:.0f} s"
    clock = f"{datetime.fromtimestamp(now, UTC):%Y-%m-%d %H:%M} UTC"
    return f"{length} {'ago' if seconds < 0 else 'from now'} by this node's clock ({clock})"


def explain_bad_signature(signed: bytes, signature: bytes, secret: str) -> str:
    """Return a hint on which variant of the secret was used for the signature, or an empty string if none matches."""
    for other, what in _secret_variants(secret):
        if hmac.compare_digest(hs256(signed, other), signature):
            return f": it is signed with {what}"
    return ""


def _secret_variants(secret: str) -> Iterator[tuple[bytes, str]]:
    for end in ("\n", "\r\n"):
        yield (secret + end).encode(), "the secret plus a line break"
    alphabet = b"-_" if "-" in secret or "_" in secret else b"+/"
    with suppress(ValueError):
        yield (
            b64decode(secret + "=" * (-len(secret) % 4), alphabet),
            (f"{_DECODED_SECRET} base64, instead of the secret itself"),
        )
    with suppress(ValueError):
        yield bytes.fromhex(secret), f"{_DECODED_SECRET} hexadecimal, instead of the secret itself"


SOURCE_NAMES: Final[dict[str, Source]] = {
    **{name: name for name in get_args(Source)},
    "screen_share": "screen",
    "screen_share_audio": "screenAudio",
}
"""Sources by their names in tokens. LiveKit's token servers write screen_share."""
SourceName = Literal[Source, "screen_share", "screen_share_audio"]
assert SOURCE_NAMES.keys() == set(get_args(SourceName))

Seconds = Annotated[float, Meta(ge=0, le=1e12)]
"""Seconds since the Unix epoch. The maximum rejects milliseconds."""

NotSet = Literal[""] | None
"""Values that issuers write for a missing claim."""
EmptyList = Annotated[list[object], Meta(max_length=0)]
"""Empty list, which PHP writes for an empty object."""


class VideoGrants(Struct, rename="camel"):
    """Grants in the `video` claim. Null is the same as a missing grant."""

    room: Annotated[str, Meta(max_length=128)] | None = None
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


_NUMBER: Final = "it must be a number: seconds since 1970"
_WANTED: Final = {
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

T = TypeVar("T")


_NULL: Final = Raw(b"null")
_TRUE: Final = Raw(b"true")


class ServerPayload(Struct, kw_only=True):
    """Claims of a token, which lacks an identity if an application's server has signed the token for itself.

    Optional claims stay raw JSON, so that unusable values do not invalidate the token.
    """

    sub: Annotated[str, Meta(max_length=128)] | None = None
    exp: Seconds
    nbf: Seconds | NotSet = None
    video: VideoGrants | EmptyList | NotSet = None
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
    room_config: Raw = msgspec.field(default=_NULL, name="roomConfig")
    job: Raw = _NULL

    @property
    def audiences(self) -> list[str]:
        accepted = _decode_optional(self.aud, _audiences) or []
        return [accepted] if isinstance(accepted, str) else accepted


class Payload(ServerPayload, kw_only=True):
    """Claims of a participant's token."""

    sub: Name


_decoders: Final[dict[type[ServerPayload], Callable[[bytes], ServerPayload]]] = {
    kind: msgspec.json.Decoder(kind).decode for kind in (Payload, ServerPayload)
}
_seconds: Final = msgspec.json.Decoder(Seconds).decode
_token_id: Final = msgspec.json.Decoder(Annotated[str, Meta(min_length=1, max_length=128)]).decode
_role_name: Final[Callable[[Raw], Role]] = msgspec.json.Decoder(Role).decode
_call_kind: Final[Callable[[Raw], CallKind]] = msgspec.json.Decoder(CallKind).decode
_job_number: Final = msgspec.json.Decoder(Count).decode
_text: Final = msgspec.json.Decoder(str).decode
_entries: Final = msgspec.json.Decoder(dict[str, Raw]).decode
_room_config: Final = msgspec.json.Decoder(RoomConfig).decode
_audiences: Final = msgspec.json.Decoder(str | list[str]).decode


def read_payload(text: bytes, kind: type[ServerPayload] = Payload) -> ServerPayload:
    """Decode the claims. Raise ProtocolError token_invalid with the path of an invalid claim."""
    try:
        payload = _decoders[kind](text)
    except (msgspec.DecodeError, RecursionError) as error:
        rule, path = split_path(str(error))
        if path in ("$.exp", "$.nbf") and "<=" in rule:
            rule = "it must be seconds since 1970, not milliseconds"
        else:
            rule = _WANTED.get(path.partition("[")[0], rule)
        raise _unfit(rule, path) from None
    room = payload.video.room if isinstance(payload.video, VideoGrants) else None
    for path, name in (("$.sub", payload.sub or ""), ("$.video.room", room or "")):
        if (fault := broken_rule(name)) is not None:
            raise _unfit(fault, path)
    return payload


def _unfit(rule: str, path: str) -> ProtocolError:
    return ProtocolError("token_invalid", f"the token has invalid claims: {rule} - at `{path}`")


def claims_of(payload: ServerPayload, key_id: str, longest: float) -> Claims:
    """Convert a decoded payload to Claims. `longest` is the maximum lifetime of a token, in seconds."""
    video = payload.video if isinstance(payload.video, VideoGrants) else VideoGrants()
    can_publish = video.can_publish is not False
    grants = Grants(
        room=video.room or "",
        room_join=bool(video.room_join),
        room_admin=bool(video.room_admin),
        room_list=bool(video.room_list),
        room_create=bool(video.room_create),
        can_publish=can_publish,
        can_subscribe=video.can_subscribe is not False,
        can_publish_sources=tuple(dict.fromkeys(map(SOURCE_NAMES.__getitem__, video.can_publish_sources or ()))),
        can_publish_data=can_publish if video.can_publish_data is None else video.can_publish_data,
        hidden=bool(video.hidden),
        chaos=payload.chaos == _TRUE,
        diag=payload.diag == _TRUE,
        can_update_own_metadata=video.can_update_own_metadata is not False,
        recorder=bool(video.recorder),
        agent=bool(video.agent),
    )
    issued_at = _issued_at(payload, longest)
    decided_at = _decode_optional(payload.orig_iat, _seconds)
    return Claims(
        identity=payload.sub or "",
        expires_at=payload.exp,
        key_id=key_id,
        grants=grants,
        role=_role(payload.role, grants.room_admin),
        name=_name(payload.name),
        attributes=_attributes(payload.attributes) | _livekit_attributes(payload, video),
        issued_at=issued_at,
        token_id=_decode_optional(payload.jti, _token_id) or "",
        decided_at=issued_at if decided_at is None else decided_at,
        decided_end=_decode_optional(payload.orig_exp, _seconds),
        call=_decode_optional(payload.call, _call_kind),
        room_config=_decode_optional(payload.room_config, _room_config),
        # Other tokens may use a claim of this name for something else.
        job=(_decode_optional(payload.job, _job_number) or 0) if grants.agent else 0,
    )


def _decode_optional(claim: Raw, read: Callable[[Raw], T]) -> T | None:
    """Return the decoded claim, or None if it is missing or has the wrong type."""
    if claim is _NULL:
        return None
    try:
        return read(claim)
    except (msgspec.DecodeError, RecursionError):
        return None


def _issued_at(payload: ServerPayload, longest: float) -> float | None:
    """Return `iat`, or `nbf` if `iat` is missing.

    An `nbf` so old that the token would exceed its maximum lifetime only means "always valid" and is ignored.
    """
    stand_in = payload.nbf if payload.nbf and payload.exp - payload.nbf <= longest else None
    return _decode_optional(payload.iat, _seconds) or stand_in


def _role(claim: Raw, room_admin: bool) -> Role:
    """Return the role. `roomAdmin` grants at least the role of a moderator."""
    role = _decode_optional(claim, _role_name) or "participant"
    return "moderator" if room_admin and RANK[role] < RANK["moderator"] else role


def _name(claim: Raw) -> str:
    """Return the display name on one line, or an empty string if it is invalid."""
    name = in_nfc(_decode_optional(claim, _text) or "")
    if broken_rule(name) is not None:
        name = " ".join(name.split())
    return name if broken_rule(name) is None and _fits(name, Text) else ""


def _attributes(claim: Raw) -> dict[str, str]:
    """Return the attributes that would be valid in a join."""
    fitting: dict[str, str] = {}
    for key, value in (_decode_optional(claim, _entries) or {}).items():
        text = _decode_optional(value, _text)
        if text is not None:
            entry = {in_nfc(key): in_nfc(text)}
            if broken_rule(*entry) is None and _fits(entry, Attributes):
                fitting |= entry
    return fitting


def _livekit_attributes(payload: ServerPayload, video: VideoGrants) -> dict[str, str]:
    """Return the attributes that stand for LiveKit's claims `metadata` and `kind`."""
    kind = "agent" if video.agent else _decode_optional(payload.kind, _text) or "standard"
    found = {LIVEKIT_METADATA: in_nfc(_decode_optional(payload.metadata, _text) or "")}
    if kind != "standard" and broken_rule(kind) is None:
        found[LIVEKIT_KIND] = kind
    return {name: value for name, value in found.items() if value}


def _fits(value: object, kind: Any) -> bool:
    try:
        msgspec.convert(value, kind)
    except msgspec.ValidationError:
        return False
    return True


CACHED_TOKENS: Final = 10_000
CLOCK_HINT: Final = "either this clock is wrong, or the clock of the token's issuer"


class _Issuer(Struct):
    iss: object = None


_read_issuer: Final = msgspec.json.Decoder(_Issuer).decode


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

    def __init__(self, settings: AuthSettings, wall: Callable[[], float]) -> None:
        self._wall = wall
        self._published: Keys = {}
        self.configure(settings, load_keys(settings))

    def configure(self, settings: AuthSettings, keys: Keys) -> None:
        """Replace settings and configured keys. Tokens signed with a removed key are rejected from now on."""
        self._settings = settings
        self._keys = keys
        self._verified: OrderedDict[bytes, tuple[Claims, float]] = OrderedDict()

    def set_published_keys(self, published: Keys) -> None:
        """Replace all published keys."""
        if published != self._published:
            self._published = published
            self._verified.clear()

    def verify(self, token: str) -> Claims:
        """Return the claims of a valid token. Raise ProtocolError token_invalid or token_expired, naming the violated rule."""
        bare, own = split_pass(_checked(token))
        text = bare.encode()
        digest = _digest(text)
        known = self._verified.get(digest)
        if known is None:
            known = self._verified[digest] = self._read(text, Payload)
            if len(self._verified) > CACHED_TOKENS:
                self._verified.popitem(last=False)
        claims = self._check_time(*known)
        return viewer_claims(claims, own) if own else claims

    def verify_server(self, token: str) -> Claims:
        """Return the claims of a valid token for administration, which may lack an identity. Raise what `verify` raises."""
        return self._check_time(*self._read(_checked(token).encode(), ServerPayload))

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
        token, own = split_pass(strip_token(token))
        known = self._verified.get(_digest(token.encode()))
        if known is None:
            return None
        return viewer_claims(known[0], own) if own else known[0]

    def can_renew(self, claims: Claims) -> bool:
        """Return whether `reissue` would extend the token's lifetime, which `auth.renewal_seconds` limits."""
        next_end = max(claims.expires_at + 1, self._wall())  # tokens expire on whole seconds
        return next_end <= self._last_end(claims) and self._life_of(claims) > 0

    def reissue(self, claims: Claims, has_seat: bool = True) -> str | None:
        """Return a new token with the same claims, or None if this node has no secret to sign with.

        For a participant in a room, the new token lasts as long as the old one did, within the renewal limit. For other clients,
        the expiry time stays the same.
        """
        key = self._keys.get(claims.key_id)
        if key is None or key.algorithm != "HS256":
            return None
        since, ends = claims.issued_at, claims.expires_at
        if has_seat:
            since = self._wall()
            life = min(self._life_of(claims), self._settings.max_ttl_seconds)
            ends = max(ends, min(since + life, self._last_end(claims)))
        video: dict[str, Any] = msgspec.to_builtins(claims.grants)
        top = {name: video.pop(name) for name in ("chaos", "diag")}
        if not video["room"]:
            del video["room"]
        payload = {
            "iss": claims.key_id,
            "sub": claims.identity,
            **({} if since is None else {"iat": int(since)}),
            "exp": int(ends),
            "role": claims.role,
            "name": claims.name,
            "attributes": claims.attributes,
            "video": video,
            "orig_iat": claims.decided_at or 0,
            "orig_exp": claims.original_expiry,
            **({"jti": claims.token_id} if claims.token_id else {}),
            **({"call": claims.call} if claims.call else {}),
            **({"roomConfig": msgspec.to_builtins(claims.room_config)} if claims.room_config else {}),
            **({"job": claims.job} if claims.job else {}),
            **({"aud": self._settings.audience} if self._settings.audience else {}),
            **top,
        }
        return jwt.encode(payload, key.material, algorithm="HS256")

    def _read(self, token: bytes, kind: type[ServerPayload]) -> tuple[Claims, float]:
        """Verify a token that is not cached. Return its claims and `nbf`. Raise ProtocolError token_invalid."""
        text, key_id = self._verify_signature(token)
        payload = read_payload(text, kind)
        claims = claims_of(payload, key_id, self._longest_life)
        self._check(claims, payload.audiences)
        return claims, payload.nbf or 0.0

    def _verify_signature(self, token: bytes) -> tuple[bytes, str]:
        """Return the signed payload, and the id of its key if it is a configured one. Raise ProtocolError token_invalid."""
        try:
            # `jwt.decode` would parse the token twice and prepare the key each time, which takes 90 of 116 µs.
            header, payload, signature = parts_of(token)
            payload = mend_text(payload, False)
            issuer = _read_issuer(payload).iss
        except (jwt.PyJWTError, msgspec.DecodeError, ValueError, RecursionError):
            why = explain_malformed_token(token.decode())
            raise ProtocolError("token_invalid", f"the token is not a JWT: {why}") from None
        refused = [name for name in REFUSED_HEADERS if name in header]
        if refused:
            raise ProtocolError("token_invalid", f"the header of the token must not contain {refused[0]}")
        kid, algorithm = header.get("kid") or None, header.get("alg")
        named = self._key_of(kid, issuer)
        if named is None:
            self._check_unnamed(token, signature, kid, algorithm)
            return payload, ""
        key, key_id = named
        if not key.signs_with(algorithm):
            raise ProtocolError("token_invalid", f"this key can only sign with {key.algorithm}")
        signed = token.rpartition(b".")[0]
        if not self._signed(signed, signature, key):
            why = explain_bad_signature(signed, signature, key.material) if key.algorithm == "HS256" else ""
            raise ProtocolError("token_invalid", f"the signature of the token is invalid{why}")
        return payload, key_id

    @staticmethod
    def _signed(signed: bytes, signature: bytes, key: VerificationKey) -> bool:
        """Return whether the signature is valid for the key's own algorithm; the header's `alg` is ignored (RFC 8725 § 3.1)."""
        if key.algorithm == "HS256":
            secrets = (key.prepared,) if key.raw_secret is None else (key.prepared, key.raw_secret)
            return any(hmac.compare_digest(hs256(signed, secret), signature) for secret in secrets)
        return bool(jwt.get_algorithm_by_name(key.algorithm).verify(signed, key.prepared, signature))

    def _key_of(self, kid: object, issuer: object) -> tuple[VerificationKey, str] | None:
        """Return the key that a token names, with its id if it is a configured key.

        The id is empty for published keys, so that this node never renews their tokens with its own secret.
        """
        if isinstance(kid, str) and (published := self._published.get(kid)) is not None:
            return published, ""
        if isinstance(issuer, str) and (own := self._keys.get(issuer)) is not None:
            return own, issuer
        return None

    def _check_unnamed(self, token: bytes, signature: bytes, kid: object, algorithm: object) -> None:
        """Verify a token when it or the key has no `kid`: the signing key must be the only one for its algorithm in its key set.

        `kid` is optional (RFC 7517 § 4.5), except with several keys (OpenID Connect Core § 10.1). Raise UnknownKey.
        """
        signed = token.rpartition(b".")[0]
        fitting = [key for key in self._published.values() if key.signs_with(algorithm)]
        candidates = [key for key in fitting if key.is_alone and (kid is None or not key.is_named)]
        if any(self._signed(signed, signature, key) for key in candidates):
            return
        why = "neither iss nor kid of the token matches a key of this node"
        if candidates:
            why += ", and the only possible key without a matching id did not sign the token"
        elif kid is None and fitting:
            why += f": a key set contains several keys for {algorithm}, so the issuer must add the kid to the header"
        elif isinstance(kid, str) and kid in self._keys:
            why += " (iss is for keys in auth.keys, kid for keys in auth.jwks)"
        raise UnknownKey(why, may_be_published=kid is not None or algorithm != "HS256")

    @property
    def _longest_life(self) -> float:
        return self._settings.max_ttl_seconds + self._settings.leeway_seconds

    def _life_of(self, claims: Claims) -> float:
        """Return the total lifetime of a token in seconds, or its remaining lifetime if the token has no issue time."""
        now = self._wall()
        return claims.expires_at - (now if claims.issued_at is None else min(claims.issued_at, now))

    def _last_end(self, claims: Claims) -> float:
        """Return the latest expiry time for renewals of a token."""
        return claims.original_expiry + (self._settings.renewal_seconds or math.inf)

    def _check(self, claims: Claims, audiences: list[str]) -> None:
        settings = self._settings
        if self._life_of(claims) > self._longest_life:
            now, issued = self._wall(), claims.issued_at or 0.0
            if issued > now + settings.leeway_seconds:
                when = describe_time(issued - now, now)
                raise TokenTimeError("token_invalid", f"the token was issued (iat) {when}; {CLOCK_HINT}")
            raise ProtocolError(
                "token_invalid", f"the lifetime of a token can be at most {settings.max_ttl_seconds:.0f} s"
            )
        if settings.audience and settings.audience not in audiences:
            raise ProtocolError("token_invalid", "the token is for another audience (aud)")


def _checked(token: str) -> str:
    """Return a token without surrounding text. Raise ProtocolError token_invalid if the text is too long."""
    if len(token) > MAX_TOKEN_BYTES:
        raise ProtocolError("token_invalid", f"a token can have at most {MAX_TOKEN_BYTES} bytes")
    return strip_token(token)


def _digest(token: bytes) -> bytes:
    return hashlib.blake2b(token, digest_size=16).digest()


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

    `grants` extends or overrides the `video` claim; `chaos`, `diag`, `job` and `seat` go to the top level. `now` is in seconds
    since the Unix epoch.
    """
    top = {key: grants[key] for key in ("chaos", "diag", "job", "seat") if key in grants}
    admin = {"roomAdmin": True} if role in ("owner", "moderator") else {}
    claims: dict[str, Any] = {
        "iat": int(now),
        "nbf": int(now),
        "exp": int(now + ttl_seconds),
        "role": role,
        "video": admin | {key: value for key, value in grants.items() if key not in top},
        **({"name": name} if name else {}),
        **({"aud": audience} if audience else {}),
        **top,
    }
    return make_token(key_id, secret, identity, room or "", **claims)


def mint_for_room(auth: AuthSettings, identity: str, room: str, now: float, **grants: object) -> str:
    """Return a token for a participant whom this node has requested itself, signed with the first secret in `auth.keys`.

    The token has the maximum lifetime. The node renews the tokens of its clients. Raise LookupError if there is no secret.
    """
    secrets = ((key, strip_secret(text)) for key, text in auth.keys.items() if not is_pem(text))
    if (signer := next(secrets, None)) is None:
        raise LookupError("auth.keys contains no secret that can sign")
    return mint(
        *signer,
        identity=identity,
        room=room,
        now=now,
        ttl_seconds=auth.max_ttl_seconds,
        grants=grants,
        audience=auth.audience or None,
    )


RENEWAL_SECONDS: Final = 1.0
"""Minimum time between renewals of a token, in seconds."""


class TokenExpiry:
    """Token expiry for all sessions.

    Renews a token at half of its lifetime if its holder may stay, and closes the connection when it expires.
    `check_standing(claims, room)` raises ProtocolError if a participant may not stay.
    """

    def __init__(
        self,
        *,
        verifier: TokenVerifier,
        sessions: SessionManager,
        settings: LiveSettings,
        clock: Callable[[], float],
        wall: Callable[[], float],
        check_standing: Callable[[Claims, str | None], None],
    ) -> None:
        self._verifier = verifier
        self._sessions = sessions
        self._settings = settings
        self._clock = clock
        self._wall = wall
        self._check_standing = check_standing

    def apply_claims(self, session: SignalingSession, claims: Claims) -> None:
        """Apply new claims to a session. Decisions of the authorizing application take precedence."""
        if session.decision is not None:
            session.decision = session.decision.with_token(claims)
        if session.decision is not None:
            claims = session.decision.claims
        session.claims = claims
        if session.room is not None and session.participant is not None:
            session.room.set_grants(session.participant, claims.grants)
        session.renews_at = self._clock() + max(RENEWAL_SECONDS, self._remaining_seconds(claims) / 2)
        self.schedule(session)

    def schedule(self, session: SignalingSession) -> None:
        """Set the timer for renewing the session's token or, if that has happened, for its expiry."""
        if session.renews_at is None:
            self._schedule_expiry(session)
        else:
            look_again = self._sessions.timers.call_at(session.renews_at, partial(self._renew_or_end, session))
            session.set_token_timers([look_again])

    def _schedule_expiry(self, session: SignalingSession) -> None:
        if session.claims is not None:
            end = self._clock() + self._remaining_seconds(session.claims, self._settings.auth.leeway_seconds)
            session.set_token_timers([self._sessions.timers.call_at(end, partial(self._expire, session))])

    def _remaining_seconds(self, claims: Claims, leeway: float = 0.0) -> float:
        """Return the remaining lifetime of a token, in seconds."""
        return max(0.0, claims.expires_at + leeway - self._wall())

    def _renew_or_end(self, session: SignalingSession) -> None:
        """Check whether the participant may stay. Send `youToken` with a renewed token (protocol § 4), or end the session."""
        claims, room, participant = session.token_claims, session.room, session.participant
        session.renews_at = None
        if room is not None and participant is not None:
            room.mark_changed(participant.peer)
        self._schedule_expiry(session)
        if claims is None or room is None or participant is None:
            return
        try:
            self._check_standing(claims, room.id)
        except ProtocolError as error:
            code = CloseCode.BANNED if error.reason == "banned" else CloseCode.BAD_TOKEN
            sink = session.sink
            self._sessions.end(session, "kicked")
            if sink is not None:
                sink.close(code, str(error))
            return
        fresh = self._verifier.reissue(claims) if self._verifier.can_renew(claims) else None
        if fresh is not None:
            claims = self._verifier.verify(fresh)
            self.apply_claims(session, claims)
        room.notify(events.YouToken(int(claims.expires_at), fresh), to=participant.peer)

    def _expire(self, session: SignalingSession) -> None:
        if session.sink is not None:
            session.sink.close(CloseCode.TOKEN_EXPIRED, "the token has expired")


MINUTE: Final = 60.0
STATISTICS_MINUTES: Final = 10
"""Period that `why_refused` considers, in minutes."""
NORMAL_REFUSALS: Final = 10
"""Number of refusals that are normal, for example because of old links."""
ACCEPTED: Final = "accepted"


class TokenStatistics:
    def __init__(self, clock: Callable[[], float]) -> None:
        self.totals: dict[str, int] = {}
        """Number of tokens since the start, by ACCEPTED or the reason of the refusal."""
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
