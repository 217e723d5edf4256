"""Functions for application servers: create and read tokens, use the admin API, and verify webhooks. Needs only Python.

    from palaver.server import Admin, make_token, read_webhook

    token = make_token("prod", SECRET, "alice", room="demo")
    Admin("http://127.0.0.1:7881", ADMIN_TOKEN).kick("demo", identity="mallory")
    event = read_webhook(body, request.headers["Authorization"], {"prod": SECRET})

Secrets are those of `[auth.keys]` by key id; a final line break is ignored. In asyncio, call Admin through `asyncio.to_thread`.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import ssl
import time
import warnings
from collections.abc import Mapping
from typing import Any, Final, Unpack
from urllib.error import HTTPError
from urllib.parse import quote, urlencode
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

from palaver.errors import PalaverError
from palaver.net.outgoing import Proxy, RequestFailed, explain_failure, proxy_for, through
from palaver.text.shared_secrets import normalize_secret, secret_variants
from palaver.text.surrogates import replace_surrogates
from palaver.token_issuing import ANY_ROOM as ANY_ROOM
from palaver.token_issuing import RoomScope, encode_json, find_mistakes, issue_token, sign
from palaver.token_issuing import TokenOptions as TokenOptions

_PROXY_STATUSES: Final = (407, 502)
"""HTTP statuses with which proxies report that a request has not reached its server."""
LEEWAY_SECONDS: Final = 60
"""Clock skew tolerated when the validity period of a token is checked, in seconds."""


class TokenWarning(UserWarning):
    """Warning about a call of `make_token` whose token may allow more than intended, or that has an argument without effect."""


class BadSignature(PalaverError):
    """Error for a token or webhook with a wrong signature, a modified body, or an expired or future validity."""


class AdminError(PalaverError):
    """Error response of the admin API. `reason` is a stable error code, such as `not_found` (protocol.md § 3)."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        self.status = status
        self.reason = reason
        self.message = message
        super().__init__(f"{message} ({reason})")


class AdminUnreachable(AdminError, OSError):
    """Error raised when no node answers at the URL of the admin API."""

    def __init__(self, url: str, cause: OSError) -> None:
        self.cause = cause
        reason = getattr(cause, "reason", cause)
        AdminError.__init__(self, 0, "unreachable", f"no node answers at {url}: {reason}")


def make_token(
    key_id: str,
    secret: str,
    identity: str,
    room: str | RoomScope = "",
    *,
    seconds: int = 3600,
    **options: Unpack[TokenOptions],
) -> str:
    """Return a token that lets a participant join `room` within `seconds`. With `room=ANY_ROOM`, the token opens every room.

    `options` are the claims of docs/tokens.md, such as `name`, `role` and `attributes`, and grants by name, such as
    `can_publish=False` or `recorder=True`. `video` can contain grants as well. `claims={…}` is for your own use, and `read_token`
    returns it under "claims".

    Issue a TokenWarning if the room is missing, which also opens every room, and for names and values that nodes ignore. Raise
    ValueError without a secret or identity, and for a name that looks like a misspelled grant or claim.
    """
    token = issue_token(key_id, secret, identity, "" if room is ANY_ROOM else room, seconds, options)
    for mistake in find_mistakes(room, options, json.loads(_decode_base64(token.split(".")[1]))):
        warnings.warn(f"make_token: {mistake}", TokenWarning, stacklevel=2)
    return token


def read_token(token: str, keys: Mapping[str, str]) -> dict[str, Any]:
    """Verify a token and return its claims. `keys` maps key ids to secrets. Raise BadSignature if the token is invalid."""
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
    return dict(claims)


def read_question(body: bytes, authorization: str, keys: Mapping[str, str]) -> dict[str, Any]:
    """Verify the request with which a node asks your server (`auth.ask`) to authorize a join, and return its content.

    Raise BadSignature if the verification fails. Answer with JSON: {"admit": true}, or {"admit": false, "reason": "…"}.
    docs/events.md describes all options.
    """
    return _read_signed(body, authorization, keys)


def read_webhook(body: bytes, authorization: str, keys: Mapping[str, str]) -> dict[str, Any]:
    """Verify a webhook request to your server, and return its event.

    Raise BadSignature. `body` is the unmodified body of the request. An event can be delivered more than once, with the
    same `id`.
    """
    return _read_signed(body, authorization, keys)


def _read_signed(body: bytes, authorization: str, keys: Mapping[str, str]) -> dict[str, Any]:
    claims = read_token(authorization, keys)
    digest = base64.b64encode(hashlib.sha256(body).digest()).decode()
    if not _equals(str(claims.get("sha256")), digest):
        raise BadSignature("the body is not the one that was signed")
    content: dict[str, Any] = json.loads(body)
    return content


class Admin:
    """Client for the admin API of a node, which covers the whole cluster.

    `url` is that of the node's HTTP port, and `token` is `http.admin_token`. `trust` is an optional TLS context for the
    certificate.
    """

    def __init__(self, url: str, token: str, timeout: float = 10.0, trust: ssl.SSLContext | None = None) -> None:
        self._url = side_port(url)
        self._token = normalize_secret(token)
        self._timeout = timeout
        self._trust = trust

    def call(self, method: str, path: str, body: Mapping[str, Any] | None = None, **query: Any) -> dict[str, Any]:
        """Send a request from docs/admin.md and return the response.

        `path` can begin with `/v1/`. Raise AdminError, or AdminUnreachable if no node answers.
        """
        url = f"{self._url}/v1/{path.removeprefix('/').removeprefix('v1/')}{'?' if query else ''}{urlencode(query)}"
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        data = None if body is None else encode_json(body)
        try:
            with reach(Request(url, data, headers, method=method), self._timeout, self._trust) as response:
                result: dict[str, Any] = json.load(response)
                return result
        except HTTPError as error:
            with error:
                raise _parse_error(self._url, error.code, error.read()) from None
        except OSError as error:
            raise AdminUnreachable(self._url, error) from error
        except ValueError:  # the response is a page of another server
            raise _parse_error(self._url, response.status, b"") from None

    def rooms(self) -> list[dict[str, Any]]:
        """Return the rooms of the cluster."""
        return self._get_all_pages("rooms", "rooms", cluster="true")

    def participants(self, room: str) -> list[dict[str, Any]]:
        return self._get_all_pages(f"{_room_path(room)}/participants", "participants")

    def kick(self, room: str, **options: Any) -> dict[str, Any]:
        """Remove a participant by `peer` or `identity`. `ban={"scope": "room", "ttlS": 600}` prevents a new join."""
        return self.call("POST", f"{_room_path(room)}/kick", options)

    def move(self, room: str, peer: str, destination: str, token: str | None = None) -> dict[str, Any]:
        """Move a participant to another room. `token` is for the destination; by default the node signs one."""
        return self.call("POST", f"{_peer_path(room, peer)}/move", {"room": destination, "token": token})

    def assign(self, room: str, peer: str, **producers: list[str]) -> dict[str, Any]:
        """Tell a participant's client to receive the producers in `subscribe`, and not those in `unsubscribe`."""
        return self.call("POST", f"{_peer_path(room, peer)}/subscriptions", producers)

    def bans(self) -> list[dict[str, Any]]:
        """Return the bans of the cluster."""
        return self._get_all_pages("bans", "bans")

    def ban(self, identity: str, **options: Any) -> dict[str, Any]:
        """Ban an identity from one `room` or from all rooms, for `ttlS` seconds or permanently, and end the affected sessions."""
        return self.call("POST", "bans", {"identity": identity, **options})

    def unban(self, identity: str, room: str = "") -> int:
        """Lift an identity's bans from `room`, or its cluster-wide bans if `room` is empty. Return the number of lifted bans."""
        bans = [ban for ban in self.bans() if ban["identity"] == identity and (ban.get("room") or "") == room]
        for ban in bans:
            self.call("DELETE", f"bans/{quote(ban['id'], safe='')}")
        return len(bans)

    def mute(self, room: str, **target: Any) -> dict[str, Any]:
        """Mute a `peer`, a `producer`, or everybody with `allExcept=[]`. `source="microphone"` mutes only this source."""
        return self.call("POST", f"{_room_path(room)}/mute", {"target": target})

    def unmute(self, room: str, **target: Any) -> dict[str, Any]:
        return self.call("POST", f"{_room_path(room)}/unmute", {"target": target})

    def lock(self, room: str, **options: Any) -> dict[str, Any]:
        return self.call("POST", f"{_room_path(room)}/lock", options)

    def unlock(self, room: str) -> dict[str, Any]:
        return self.call("POST", f"{_room_path(room)}/unlock", {})

    def invite(self, room: str, **options: Any) -> dict[str, Any]:
        """Create an invitation and return it with its `code` for guests. Options: `role`, `ttlS`, `uses`, `knock` and `name`."""
        return self.call("POST", f"{_room_path(room)}/invitations", options)

    def invitations(self, room: str) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.call("GET", f"{_room_path(room)}/invitations")["invitations"]
        return found

    def revoke(self, room: str, invitation: str) -> dict[str, Any]:
        """Revoke the invitation with this `id`. Guests who have already joined stay."""
        return self.call("DELETE", f"{_room_path(room)}/invitations/{quote(invitation, safe='')}")

    def prepare(self, room: str, **options: Any) -> dict[str, Any]:
        """Prepare a room with the fields of `update`, and `lock`, `call`, `opensAt`, `endsAt` or `emptyS`.

        The room persists over restarts. `update` changes it, `close` ends it.
        """
        return self.call("POST", "rooms", {"id": room, **options})

    def update(self, room: str, **changes: Any) -> dict[str, Any]:
        """Change a room's `attributes` and options such as `maxPeers`, `listedPeers` and `chat`, or what `prepare` has set."""
        return self.call("PATCH", _room_path(room), changes)

    def close(self, room: str) -> dict[str, Any]:
        """Close a room and disconnect all participants."""
        return self.call("DELETE", _room_path(room))

    def start_recording(self, room: str, **options: Any) -> dict[str, Any]:
        """Start recording a room. `mix="grid"`, `"speaker"` or `"audio"` also gives one file.

        `format` (`"mp4"`, `"ogg"` or `"mp3"`), `channels`, `labels` and `mp4` describe that file.
        """
        return self.call("POST", f"{_room_path(room)}/recording", options)

    def stop_recording(self, room: str) -> dict[str, Any]:
        return self.call("DELETE", f"{_room_path(room)}/recording")

    def mixes(self, **filters: str) -> list[dict[str, Any]]:
        """Return the status of the recordings' mixes at all nodes, oldest first. Filters: `room`, `id`."""
        return self._get_all_pages("mixes", "mixes", cluster="true", **filters)

    def _get_all_pages(self, path: str, field: str, **query: Any) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = []
        while True:
            page = self.call("GET", path, **query)
            found += page[field]
            if not page.get("cursor"):
                return found
            query["cursor"] = page["cursor"]


def _room_path(room: str) -> str:
    return f"rooms/{quote(replace_surrogates(room), safe='')}"


def _peer_path(room: str, peer: str) -> str:
    return f"{_room_path(room)}/participants/{quote(replace_surrogates(peer), safe='')}"


def side_port(url: str) -> str:
    """Return the base URL of a node's HTTP port: `url` without a trailing slash or `/v1`."""
    return url.rstrip("/").removesuffix("/v1")


def reach(request: Request, timeout: float, trust: ssl.SSLContext | None = None) -> Any:
    """Open a URL like `urlopen`, through the proxy that the environment names for it. This machine is reached directly."""
    proxies = _EnvironmentProxyHandler()
    try:
        return build_opener(proxies, HTTPSHandler(context=trust)).open(request, timeout=timeout)
    except OSError as error:
        if proxies.proxy is None or (isinstance(error, HTTPError) and error.code not in _PROXY_STATUSES):
            raise
        if not isinstance(error, HTTPError):
            raise RequestFailed(explain_failure(error, proxies.proxy)) from error
        with error:
            raise RequestFailed(f"status {error.code}{through(proxies.proxy)}") from None


class _EnvironmentProxyHandler(ProxyHandler):
    """Replacement for urllib's choice of a proxy, which knows neither loopback nor networks in NO_PROXY."""

    def __init__(self) -> None:
        super().__init__({})
        self.proxy: Proxy | None = None

    def http_open(self, request: Request) -> None:
        self.proxy = proxy_for(request.full_url)
        if self.proxy is not None:
            request.set_proxy(self.proxy.address, "http")
            for name, value in self.proxy.headers.items():
                request.add_unredirected_header(name, value)

    https_open = http_open


def _parse_error(url: str, status: int, body: bytes) -> AdminError:
    try:
        error = json.loads(body)["error"]
        return AdminError(status, error["data"]["reason"], error["message"])
    except (ValueError, KeyError, TypeError):
        return AdminError(
            status, "http", f"{url} answers with HTTP {status}: is this the side port of a node with http.admin_token?"
        )


def _equals(received: str, expected: str) -> bool:
    """Compare two signatures in constant time. `received` is untrusted and may contain any characters."""
    return hmac.compare_digest(received.encode(errors="replace"), expected.encode())


def _decode_base64(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
