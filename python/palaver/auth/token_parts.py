"""Parsing of a token's text into the parts of a JWT (RFC 7515), and explanations for malformed or wrongly signed tokens."""

import hmac
import json
import re
from base64 import b64decode
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

import jwt
from msgspec import Struct

from palaver.native import hs256, token_parts
from palaver.settings.keys import normalize_secret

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
