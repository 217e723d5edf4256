"""Signature of webhooks by LiveKit's scheme: a JWT whose `sha256` claim is the hash of the body."""

import base64
import hashlib
from typing import Final

from palaver.base.token_issuing import encode_token

LIFE_SECONDS: Final = 300
"""Time for which a webhook's signature is valid before and after its creation, in seconds. Allows for clock skew."""


def signature_headers(signature: str) -> dict[str, str]:
    """Return the headers with a signature. Palaver-Signature remains if credentials in the URL replace Authorization."""
    return {"Authorization": signature, "Palaver-Signature": signature}


def sign(body: bytes, key_id: str, secret: str, now: float) -> str:
    """Return the value of the Authorization header. As in LiveKit, it has no scheme such as "Bearer"."""
    payload = {"iss": key_id, "nbf": int(now) - LIFE_SECONDS, "exp": int(now) + LIFE_SECONDS, "sha256": hash_body(body)}
    return encode_token(payload, secret)


def hash_body(body: bytes) -> str:
    return base64.b64encode(hashlib.sha256(body).digest()).decode()
