"""Minting of tokens with a node's own secret, for its commands, recorders and agents."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from palaver.base.token_issuing import issue_token
from palaver.protocol.types import Role
from palaver.settings import AuthSettings
from palaver.settings.keys import is_pem, strip_secret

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
