"""Tokens for participants, and the signed requests of nodes: webhooks and join authorization."""

from __future__ import annotations  # `inspect.signature` would evaluate the names that only mypy imports

import base64
import hmac
import json
import math
import time
from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Any, Final, Unpack, cast

from palaver.base.text.shared_secrets import secret_variants
from palaver.base.token_issuing import ANY_ROOM, RoomScope, TokenOptions, find_mistakes, id_to_text, issue_token, sign
from palaver.server.errors import BadSignature
from palaver.server.signature import hash_body, signature_headers
from palaver.server.signature import sign as sign_body

if TYPE_CHECKING:
    from uuid import UUID

    from palaver.server.types import JoinAuthorizationRequest, TokenClaims, WebhookEvent

LEEWAY_SECONDS: Final = 60
"""Clock skew tolerated when the validity period of a token is checked, in seconds."""


def make_token(
    key_id: str,
    secret: str,
    identity: str | int | UUID,
    room: str | int | UUID | RoomScope = "",
    *,
    seconds: int | timedelta = 3600,
    **options: Unpack[TokenOptions],
) -> str:
    """Return a token that lets a participant join `room` within `seconds`. With `room=ANY_ROOM`, the token opens every room.

    `options` are the claims of docs/tokens.md, such as `name`, `role` and `attributes`, and grants by name, such as
    `can_publish=False` or `recorder=True`. `video` can contain grants as well. `claims={…}` is for your own use, and `read_token`
    returns it under "claims". An integer or a UUID as identity or room becomes a string. Datetimes need a time zone.

    Raise ValueError without a secret, identity or room, and for names and values that would not have their apparent effect.
    """
    subject, room_name = id_to_text(identity), id_to_text(room)
    if subject and not isinstance(subject, str):
        raise TypeError(f"the identity must be a string, an integer or a UUID, not {type(identity).__name__}")
    if isinstance(seconds, timedelta):
        seconds = math.ceil(seconds.total_seconds())
    token = issue_token(key_id, secret, subject, "" if room is ANY_ROOM else room_name, seconds, options)
    if mistakes := [*find_mistakes(room_name, options, json.loads(_decode_base64(token.split(".")[1])))]:
        raise ValueError("\n".join(mistakes))
    return token


def read_token(token: str | None, keys: Mapping[str, str]) -> TokenClaims:
    """Verify a token and return its claims. `keys` maps key ids to secrets. Raise BadSignature if it is missing or invalid."""
    if token is None:
        raise BadSignature("the token or the header Authorization is missing")
    signed, _, signature = token.strip().removeprefix("Bearer ").rpartition(".")
    try:
        header, claims = (json.loads(_decode_base64(part)) for part in signed.split("."))
        algorithm, secret = header["alg"], keys[claims["iss"]]
        # This addition raises TypeError for values that are not numbers.
        expiry, valid_from = claims["exp"] + 0, (claims.get("nbf") or 0) + 0
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise BadSignature("this is no token of a known key") from error
    if algorithm != "HS256" or not any(_equals(signature, sign(signed, key)) for key in secret_variants(secret)):
        raise BadSignature("the signature is another key's")
    if not valid_from - LEEWAY_SECONDS <= time.time() <= expiry + LEEWAY_SECONDS:
        raise BadSignature("the token has expired, or does not hold yet: see that both clocks are right")
    return cast("TokenClaims", claims)


def read_question(body: bytes, authorization: str | None, keys: Mapping[str, str]) -> JoinAuthorizationRequest:
    """Verify the request with which a node asks your server (`auth.ask`) to authorize a join, and return its content.

    Raise BadSignature if the verification fails. Answer with JSON: {"admit": true}, or {"admit": false, "reason": "…"}.
    docs/events.md describes all options.
    """
    return cast("JoinAuthorizationRequest", _read_signed(body, authorization, keys))


def read_webhook(body: bytes, authorization: str | None, keys: Mapping[str, str]) -> WebhookEvent:
    """Verify a webhook request to your server, and return its event.

    Raise BadSignature. `body` is the unmodified body of the request. An event can be delivered more than once, with the
    same `id`.
    """
    return cast("WebhookEvent", _read_signed(body, authorization, keys))


def sign_webhook(body: bytes, key_id: str, secret: str) -> dict[str, str]:
    """Return the headers with which a node would sign `body`, for tests that post a webhook or a join question to your server."""
    if isinstance(body, str):
        raise TypeError("the body must be the bytes that you post, such as json.dumps(event).encode()")
    return signature_headers(sign_body(body, key_id, secret_variants(secret)[0], time.time()))


def _read_signed(body: bytes, authorization: str | None, keys: Mapping[str, str]) -> Any:
    claims = read_token(authorization, keys)
    if not _equals(str(claims.get("sha256")), hash_body(body)):
        raise BadSignature("the body is not the one that was signed")
    return json.loads(body)


def _equals(received: str, expected: str) -> bool:
    """Compare two signatures in constant time. `received` is untrusted and may contain any characters."""
    return hmac.compare_digest(received.encode(errors="replace"), expected.encode())


def _decode_base64(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
