"""Rules for the webhooks that the request of an egress names: their number, their URLs and their keys."""

import re
from collections.abc import Iterable
from typing import Final
from urllib.parse import unquote

from palaver.settings import AuthSettings
from palaver.settings.keys import is_pem

MAX_EGRESS_WEBHOOKS: Final = 4
"""Maximum number of webhooks of one egress. A node has this many queues for each allowed origin."""
NOT_ALLOWED: Final = (
    "the URL of the webhook is not allowed: add it, without its query, to webhooks.egress_allowed_urls, and restart"
)
NO_SECRET: Final = "the signing_key of the webhook, or else webhooks.key, must be the id of a secret in auth.keys"
_URL: Final = re.compile(r"(https?://[\w.:\[\]-]+)(/[^?#\x00-\x20]*)?(?:\?[^#\x00-\x20]*)?", re.ASCII)
"""Pattern of a URL without credentials and fragment. The groups are the origin and the path."""


def origin_of(url: str) -> str:
    """Return the scheme, the host and any port other than the default, or an empty string for an invalid URL."""
    match = _URL.fullmatch(url)
    return match[1].lower().removesuffix(":443" if url.startswith("https") else ":80") if match else ""


def is_allowed(url: str, allowed: Iterable[str]) -> bool:
    """Return whether a URL has the origin of an allowed URL, and the same path or one below that path."""
    origin, path = origin_of(url), _path_of(url)
    if not origin or ".." in re.split(r"[/\\;]", unquote(path)):
        return False
    return any(origin == origin_of(entry) and path.startswith(_path_of(entry)) for entry in allowed)


def signing_secret(auth: AuthSettings, id: str) -> str:
    """Return the secret with an id, or an empty string if the id is unknown or names a public key."""
    key = auth.keys.get(id, "")
    return "" if is_pem(key) else key


def _path_of(url: str) -> str:
    match = _URL.fullmatch(url)
    return ((match and match[2]) or "").rstrip("/") + "/"
