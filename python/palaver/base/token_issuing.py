"""Construction and signing of tokens, and the search for arguments that nodes would ignore. Needs only the standard library.

`clients/js/src/server.ts` has the same rules and messages.
"""

import base64
import hmac
import json
import re
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from enum import Enum
from typing import Any, Final, Literal, TypedDict, get_args

from palaver.base.text.shared_secrets import secret_variants
from palaver.base.text.surrogates import replace_surrogates


class RoomScope(Enum):
    """Type of ANY_ROOM. No string could serve instead, because even "*" is the name of a room."""

    ANY_ROOM = "any room"


ANY_ROOM: Final = RoomScope.ANY_ROOM
"""Value of `room` for a token that is meant to open every room."""

RoleName = Literal["owner", "moderator", "presenter", "participant", "observer"]
SourceName = Literal["camera", "microphone", "screen", "screenAudio", "data", "screen_share", "screen_share_audio"]


class TokenOptions(TypedDict, total=False):
    """Keyword arguments of `make_token`: the claims and grants of docs/tokens.md. Grants have two spellings."""

    name: str | None
    role: RoleName | None
    attributes: Mapping[str, str] | None
    metadata: str | None
    kind: str | None
    kindDetails: Sequence[str] | None
    call: Literal["node", "p2p"] | None
    roomConfig: Mapping[str, Any] | None
    chaos: bool | None
    diag: bool | None
    aud: str | Sequence[str] | None
    exp: float | datetime
    nbf: float | datetime | None
    iat: float | datetime | None
    jti: str | None
    sha256: str | None
    claims: Mapping[str, Any] | None
    """Private claims of the application. The token has them in its claim `claims`, which nodes never read."""
    video: Mapping[str, Any]
    """Grants as one mapping. Only here, LiveKit's `ingressAdmin` and `destinationRoom` take effect."""
    hidden: bool | None
    recorder: bool | None
    agent: bool | None
    room_join: bool | None
    room_admin: bool | None
    room_list: bool | None
    room_create: bool | None
    room_record: bool | None
    can_publish: bool | None
    can_publish_sources: Sequence[SourceName] | None
    can_publish_data: bool | None
    can_subscribe: bool | None
    can_update_own_metadata: bool | None
    roomJoin: bool | None
    roomAdmin: bool | None
    roomList: bool | None
    roomCreate: bool | None
    roomRecord: bool | None
    canPublish: bool | None
    canPublishSources: Sequence[SourceName] | None
    canPublishData: bool | None
    canSubscribe: bool | None
    canUpdateOwnMetadata: bool | None


_CLAIMS: Final = (
    *("iss", "sub", "aud", "exp", "nbf", "iat", "jti", "name", "attributes", "role", "call", "chaos", "diag"),
    *("orig_iat", "orig_exp", "sha256", "room", "metadata", "kind", "roomConfig"),
)
_GRANTS: Final = {
    spelling: grant
    for grant in (
        *("roomJoin", "roomAdmin", "roomList", "canPublish", "canSubscribe", "canPublishSources", "canPublishData"),
        *("hidden", "canUpdateOwnMetadata", "recorder", "roomCreate", "roomRecord", "agent"),
    )
    for spelling in (grant, re.sub("[A-Z]", lambda capital: f"_{capital[0].lower()}", grant))
}
"""Map from both spellings of a grant, such as `can_publish` and `canPublish`, to the spelling in tokens."""
_REFUSED_IF_MISSPELLED: Final = (*_GRANTS, *_CLAIMS)
"""Names whose near misses `issue_token` refuses."""


def issue_token(key_id: str, secret: str, identity: str, room: str, seconds: int, options: Mapping[str, Any]) -> str:
    """Return an HS256 token for `room` (empty: any room), with the claims and grants in `options`.

    Raise ValueError without a secret or identity, and for a name that looks like a misspelled grant or claim.
    """
    if not (secret and identity):
        raise ValueError("a token needs a secret and an identity")
    video = {"roomJoin": True, **({"room": room} if room else {}), **dict(_given_grants(options))}
    claims = {name: value for name, value in options.items() if name != "video" and name not in _GRANTS}
    for name in claims | video:
        if name not in _REFUSED_IF_MISSPELLED and (suggestion := _closest(name, _REFUSED_IF_MISSPELLED)):
            raise ValueError(f"there is no claim {name}; did you mean {suggestion}?")
    now = int(time.time())
    payload = {"iss": key_id, "sub": identity, "iat": now, "exp": now + seconds, "video": video} | claims
    return encode_token(payload, secret_variants(secret)[0])


def encode_token(payload: Mapping[str, Any], secret: str) -> str:
    """Return a JWT with these claims, signed with HS256."""
    signed = ".".join(_encode_base64(encode_json(part)) for part in ({"alg": "HS256", "typ": "JWT"}, payload))
    return f"{signed}.{sign(signed, secret)}"


def _given_grants(options: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    """Yield the grants in `options` by their spelling in tokens. A later one overrides an earlier one."""
    yield from ((_GRANTS.get(name, name), value) for name, value in options.get("video", {}).items())
    yield from ((_GRANTS[name], value) for name, value in options.items() if name in _GRANTS)


def encode_json(value: Mapping[str, Any]) -> bytes:
    """Encode a dict, with datetimes as Unix time, timedeltas as seconds, and UUIDs as strings."""
    return replace_surrogates(json.dumps(value, ensure_ascii=False, default=_to_json_value)).encode()


def _to_json_value(value: object) -> object:
    if isinstance(value, datetime) and value.utcoffset() is None:
        # Python reads such a value as local time, but `utcnow()` and many databases mean UTC.
        raise ValueError("a datetime needs a time zone, as in datetime.now(UTC)")
    if isinstance(value, datetime | timedelta):
        seconds = value.timestamp() if isinstance(value, datetime) else value.total_seconds()
        return int(seconds) if seconds.is_integer() else seconds
    if isinstance(value, Mapping):
        return dict(value)
    if _is_uuid(value):
        return str(value)
    raise TypeError(f"a value of the type {type(value).__name__} cannot be encoded as JSON")


def id_to_text(value: Any) -> Any:
    """Return an integer or a UUID as the string that nodes need for an identity or a room, and other values unchanged."""
    if isinstance(value, int) and not isinstance(value, bool):
        return str(int(value))
    return str(value) if _is_uuid(value) else value


def _is_uuid(value: object) -> bool:
    # The module uuid is slow to import, and a program that has a UUID has imported it.
    return "uuid" in sys.modules and isinstance(value, sys.modules["uuid"].UUID)


def sign(signed: str, secret: str) -> str:
    """Return the HS256 signature of a token's header and payload, in base64url."""
    return _encode_base64(hmac.digest(secret.encode(), signed.encode(), "sha256"))


def _encode_base64(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


_TEXT: Final = "a string"
_COUNT: Final = "a whole number, 0 or more"
_FLAG: Final = "true or false"
_SHAPE: Final[dict[str, Any]] = {
    **dict.fromkeys(name for name in _CLAIMS if name != "room"),
    **dict.fromkeys(("name", "metadata", "kind", "jti"), _TEXT),
    **dict.fromkeys(("chaos", "diag"), _FLAG),
    "role": get_args(RoleName),
    "call": ("node", "p2p"),
    "attributes": {"*": _TEXT},
    "kindDetails": [_TEXT],
    "video": {
        **dict.fromkeys((*_GRANTS.values(), "ingressAdmin"), _FLAG),
        "canPublishSources": [get_args(SourceName)],
        "room": None,
        "destinationRoom": _TEXT,
    },
    "roomConfig": {
        "maxParticipants": _COUNT,
        "departureTimeout": _COUNT,
        "metadata": _TEXT,
        "agents": [{"agentName": _TEXT, "metadata": _TEXT, "restartPolicy": _TEXT, "deployment": None}],
    },
    "claims": None,
}
"""Claims that have an effect, with the values that nodes read.

A dict has the fields of an object ("*": any name), a list the shape of its items, and a tuple the allowed strings. None marks a
value that needs no check, mostly because nodes refuse a token in which the value is invalid.
"""
_ARGUMENTS: Final = (*_CLAIMS, *_GRANTS.values(), "seconds", "video")
_SYNONYMS: Final = {
    "room": "roomName roomId roomSid channel meeting meetingId",
    "identity": "identity participantIdentity",
    "seconds": "ttl ttlS ttlMs ttlSeconds expires expiresIn expiry expiration validFor lifetime duration maxAge minutes hours",
    "exp": "expiresAt",
    "nbf": "notBefore",
    "aud": "audience",
    "name": "displayName participantName userName",
    "metadata": "participantMetadata",
    "attributes": "participantAttributes",
    "video": "grants videoGrants permissions",
    "canPublish": "publish",
    "canPublishSources": "sources",
    "canSubscribe": "subscribe",
    "roomAdmin": "admin isAdmin",
    "video.ingressAdmin": "ingressAdmin",
    "video.destinationRoom": "destinationRoom",
    "roomConfig.maxParticipants": "maxParticipants maxPeers",
    "roomConfig.departureTimeout": "departureTimeout",
    "roomConfig.agents": "agentName",
}
"""Words that other libraries, the `palaver` command and the admin API have for an argument."""


def find_mistakes(room: object, options: Mapping[str, Any], payload: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each part of a call to `make_token` that does not have its apparent effect at a node.

    `payload` is the decoded result of the call. Messages quote no free text, which may be personal data.
    """
    yield from _check_value("", payload, _SHAPE)
    video, private = payload["video"], payload.get("claims")
    for name in private if isinstance(private, dict) else ():
        if name in _ARGUMENTS or name in _GRANTS:
            yield f"nodes ignore claims.{name}; use the argument {name}, or rename the private claim"
    given = [*([("room", room)] if room else []), *_given_grants(options)]
    final = dict(given)
    for name in dict.fromkeys(name for name, value in given if value is not None and value != final[name]):
        yield f"{name} is given twice with different values, of which only one counts"
    if video.get("roomAdmin") is False and payload.get("role") in ("owner", "moderator"):
        yield f"the role {payload['role']} includes roomAdmin; to withhold that grant, choose a lower role"
    if video.get("roomAdmin") is True and payload.get("role") in ("presenter", "participant", "observer"):
        yield f"roomAdmin makes a moderator of the role {payload['role']}; to keep the role, leave out that grant"
    if video.get("canPublishSources") == [] and video.get("canPublish") is not False:
        yield "canPublishSources is empty; to allow no source, set canPublish to false"
    if not video.get("room"):
        if room is not ANY_ROOM:
            yield "the room is missing; set the argument room to a name, or to ANY_ROOM to open every room"
    elif not isinstance(video["room"], str):
        yield "nodes refuse the token; the argument room must be a string"


def _check_value(path: str, value: object, shape: Any) -> Iterator[str]:
    """Yield a message for each part of a decoded claim that does not fit its part of _SHAPE."""
    if shape is None or value is None:
        return
    if isinstance(shape, dict) and isinstance(value, dict):
        prefix = path and f"{path}."
        for name, item in value.items():
            if name in shape or "*" in shape:
                yield from _check_value(prefix + name, item, shape.get(name, shape.get("*")))
            else:
                yield f"nodes ignore {prefix}{name}; {_advise(prefix, name, shape)}"
    elif isinstance(shape, list) and isinstance(value, list):
        for item in value:
            yield from _check_value(path, item, shape[0])
    elif isinstance(shape, tuple):
        if value not in shape:
            suggestion = _closest(str(value).lower(), shape)
            hint = f"; did you mean {suggestion}?" if suggestion else ""
            yield f"{path} must be one of {', '.join(shape)}{hint}"
    elif shape != _type_of(value):
        yield f"{path} must be {shape if isinstance(shape, str) else _type_of(shape)}"


def _type_of(value: object) -> str | None:
    if type(value) is int:
        return _COUNT if value >= 0 else None
    types: dict[type, str] = {str: _TEXT, bool: _FLAG, list: "a list", dict: "an object"}
    return types.get(type(value))


def _advise(prefix: str, name: str, fields: Mapping[str, object]) -> str:
    """Return what to write instead of an unknown name in the object that has `fields`."""
    if prefix.startswith("roomConfig."):
        field = _look_up(name, {field: field for field in fields})
        return f"use {prefix}{field}" if field else f"they read only {', '.join(fields)}"
    synonyms = {word: argument for argument, words in _SYNONYMS.items() for word in words.split()}
    if argument := _look_up(name, {argument: argument for argument in _ARGUMENTS} | synonyms):
        return f"use the argument {argument}, or claims={{…}} for a private claim"
    return 'put private claims into claims={…}, and read them from the token\'s "claims"'


def _look_up(name: str, meanings: Mapping[str, str]) -> str | None:
    """Return the meaning of the word that is closest to `name`, regardless of case and underscores."""
    folded = {word.replace("_", "").lower(): meaning for word, meaning in meanings.items()}
    word = _closest(name.replace("_", "").lower(), [*folded])
    return word and folded[word]


def _closest(name: str, names: Sequence[str]) -> str | None:
    from difflib import get_close_matches  # only calls with an unknown name need it

    return next(iter(get_close_matches(name, names, 1, 0.8)), None)
