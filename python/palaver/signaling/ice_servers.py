"""The configured STUN and TURN servers for a client, with their credentials."""

import base64
import hashlib
import hmac
import re
from functools import lru_cache
from typing import Final

from palaver.protocol.types import IceServer
from palaver.rooms.rights import is_anonymous
from palaver.settings import MediaSettings

MAX_TURN_NAME: Final = 64
"""Maximum length of an identity in a TURN username, in characters. Longer identities are shortened and end with a hash."""
HASH_DIGITS: Final = 8
_UNSAFE: Final = re.compile(r"[^A-Za-z0-9._~@:+/=-]")
"""Characters that are replaced in TURN usernames. coturn does not answer at all for blanks, quotes and
backslashes, and logs others inconsistently."""


def ice_servers(settings: MediaSettings, identity: str, now: float) -> list[IceServer]:
    """Return the ICE servers with the fixed TURN user, or with time-limited credentials as coturn's use-auth-secret expects.

    A time-limited username is expiry:name, and the password base64(HMAC-SHA1(secret, username)), see
    draft-uberti-behave-turn-rest-00. `now` is in seconds since the Unix epoch. An anonymous client gets no credentials, because
    a node cannot limit its bytes at an external server.
    """
    servers = list(_servers_without_credentials(settings.ice_servers))
    if is_anonymous(identity):
        return servers
    if settings.turn_servers and settings.turn_secret:
        username = f"{int(now + settings.turn_ttl_seconds)}:{turn_name(identity)}"
        digest = hmac.new(settings.turn_secret.encode(), username.encode(), hashlib.sha1).digest()
        servers.append(IceServer(list(settings.turn_servers), username, base64.b64encode(digest).decode()))
    elif settings.turn_servers and settings.turn_username:
        servers.append(IceServer(list(settings.turn_servers), settings.turn_username, settings.turn_password))
    return servers


@lru_cache(maxsize=4)
def _servers_without_credentials(urls: tuple[str, ...]) -> tuple[IceServer, ...]:
    """Return the ICE server entries for URLs that need no credentials. Cached while the URLs stay the same."""
    return tuple(map(open_server, urls))


def open_server(url: str) -> IceServer:
    """Return the ICE server entry for a URL without credentials. TURN URLs get dummy credentials, which browsers require."""
    return IceServer([url], "none", "none") if url.lower().startswith("turn") else IceServer([url])


def turn_name(identity: str) -> str:
    """Return the identity as part of a TURN username.

    Long or unsafe identities are shortened and end with the first digits of their SHA-256, so that `printf %s IDENTITY
    | sha256sum` identifies the user.
    """
    plain = _UNSAFE.sub("_", identity)
    if plain == identity and len(identity) <= MAX_TURN_NAME:
        return identity
    return f"{plain[: MAX_TURN_NAME - HASH_DIGITS - 1]}-{hashlib.sha256(identity.encode()).hexdigest()[:HASH_DIGITS]}"
