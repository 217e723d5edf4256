"""Login by cookie: the result of the application's `authenticate` becomes a token that never leaves the nodes."""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from http.cookies import SimpleCookie
from typing import TYPE_CHECKING, Any, Final, NotRequired
from urllib.parse import parse_qsl, urlsplit

import msgspec

from palaver.base.token_issuing import RoomScope
from palaver.protocol.close_codes import CloseCode
from palaver.server import TokenOptions
from palaver.settings.addresses import AllowedOrigins, normalize_origin

if TYPE_CHECKING:
    from datetime import timedelta
    from uuid import UUID

    from palaver.app.running_node import RunningNode
    from palaver.gateway import WebSocketConnection
    from palaver.gateway.refusal import RefusalLog
    from palaver.node import SignalingNode
    from palaver.webhooks.callbacks import Callback

log = logging.getLogger(__name__)

_UNSET: Final = object()
MAX_PRIVATE_BYTES: Final = 2048
"""Maximum size of an identity's private data as JSON, in bytes. The data is replicated with the session."""
FIRST_COOKIE_WINS: Final = "palaver.first_cookie_wins"
"""Key of an ASGI scope that is true if the site's framework takes the first of several cookies with one name."""


@dataclass(frozen=True, kw_only=True, repr=False)
class LoginRequest:
    """Request that has opened a WebSocket. Header names are in lower case, and `address` is the client's IP address."""

    headers: Mapping[str, str]
    cookies: Mapping[str, str]
    query: Mapping[str, str]
    address: str
    scope: Mapping[str, Any] = field(default_factory=dict)
    """ASGI scope, with the entries of the site's middleware. Empty at the node's own gateway."""


class Identity(TokenOptions):
    """Result of `authenticate`: the arguments of `make_token`, and private data for `on_join` and the methods."""

    identity: str | int | UUID
    room: str | int | UUID | RoomScope
    seconds: NotRequired[int | timedelta]
    private: NotRequired[Mapping[str, str]]


LoginCallback = Callable[["RunningNode", LoginRequest], Awaitable[Identity | None]]


def parse_login_origins(origins: Iterable[str]) -> AllowedOrigins:
    """Return the other origins whose pages may log in. Raise TypeError or ValueError unless each entry names one origin."""
    if isinstance(origins, str):
        raise TypeError(f"authenticate: origins must be a list, such as [{origins!r}]")
    if not isinstance(origins, Iterable):
        raise TypeError(f"authenticate: origins must be a list of strings, not {origins!r}")
    entries = tuple(origins)
    for entry in entries:
        if not isinstance(entry, str):
            raise TypeError(f"authenticate: each origin must be a string such as 'https://app.example', not {entry!r}")
        if "*" in entry or normalize_origin(entry) is None:
            raise ValueError(f"authenticate: the origin {entry!r} is not scheme://host[:port] without wildcard or path")
    return AllowedOrigins(entries)


def warn_of_refused_origins(node: SignalingNode, origins: AllowedOrigins) -> None:
    """Log each origin of `authenticate` whose sockets the gateway refuses before a login."""
    own_host = urlsplit(node.settings.gateway.url).netloc
    for origin in origins.exact_entries:
        if not node.gateway.policy.origin_allowed([origin], [own_host]):
            log.warning(
                "authenticate(origins=[...]) names %s, but gateway.origins does not allow it: add it there, unless it is "
                "the site's own origin, which needs neither entry",
                origin,
            )


class SocketContext:
    """Wrapper of `authenticate` that adds the context variables of a socket's middleware to the callback's task.

    A variable that the App's lifespan has set keeps that value, as in all other callbacks, unless `prefer_middleware` is true.
    """

    def __init__(self, callback: LoginCallback, *, prefer_middleware: bool) -> None:
        self._callback, self._prefer_middleware = callback, prefer_middleware
        self._at_import = copy_context()
        self._conflicts_logged: set[str] = set()

    async def call(self, at_start: Context, node: RunningNode, login: tuple[LoginRequest, Context]) -> Identity | None:
        """Run the callback for a request and its socket's context. `at_start` is the context before the App's lifespan."""
        request, socket_context = login
        after_lifespan = copy_context()
        for variable, value in socket_context.items():
            if any(context.get(variable, _UNSET) is value for context in (self._at_import, at_start, after_lifespan)):
                continue  # the socket has merely inherited the value
            is_from_lifespan = after_lifespan.get(variable, _UNSET) is not at_start.get(variable, _UNSET)
            if self._prefer_middleware or not is_from_lifespan:
                variable.set(value)
            elif variable.name not in self._conflicts_logged:
                self._conflicts_logged.add(variable.name)
                log.warning(
                    "authenticate sees the lifespan's value of the context variable %r. For the value of the socket's "
                    "middleware, use authenticate(prefer_middleware=True)",
                    variable.name,
                )
        return await self._callback(node, request)


def parse_cookies(header: str, *, first_wins: bool) -> dict[str, str]:
    """Parse a Cookie header like Starlette and Django, which take the last of several cookies with one name."""
    pairs = [pair.partition("=") for pair in header.split(";") if "=" in pair]
    if first_wins:
        pairs.reverse()
    return {name.strip(): SimpleCookie().value_decode(value.strip())[0] for name, _, value in pairs if name.strip()}


def log_in(
    node: SignalingNode,
    running: RunningNode,
    call: Callback,
    origins: AllowedOrigins,
    warnings: RefusalLog,
    client: WebSocketConnection,
    head: bytes,
    is_secure: bool,
    scope: Mapping[str, Any],
) -> None:
    """Hold back the messages of a new client until `authenticate` has decided, unless its page may not use cookies."""
    from palaver.gateway.handshake import Request, parse_request
    from palaver.gateway.public_url import requested_origin

    async def authenticate(request: LoginRequest) -> None:
        try:
            context = copy_context() if scope else Context()  # the node's own gateway has no middleware
            identity: Any = await call((request, context), node.settings.auth.ask_seconds)
            if identity is not None:
                options = dict(identity)
                private = msgspec.convert(options.pop("private", {}), dict[str, str])
                if len(msgspec.json.encode(private)) > MAX_PRIVATE_BYTES:
                    raise ValueError(f"the private data of an identity has more than {MAX_PRIVATE_BYTES} bytes as JSON")
                # With its real issue time, each resume would undo the decisions of moderators and of `on_join`.
                claims = {"palaver_login": private, "orig_iat": 0}
                token = node.plane.verifier.add_claims(running.make_token(**options), claims)
                client.bearer, client.may_reset = token, False  # a resume needs a new handshake, with the cookie
        except Exception:
            node.gateway.table.log_exception("authenticate has failed")
            client.close(CloseCode.INTERNAL_ERROR, "the application that checks logins has failed")
        client.resume_reading()

    if client.bearer is not None or client.is_local or not isinstance(request := parse_request(head), Request):
        return
    if client.anonymous is not None and not client.anonymous.allows_tokens:
        return
    headers = {name: ("; " if name == "cookie" else ", ").join(values) for name, values in request.headers.items()}
    is_secure, host = requested_origin({name.title(): value for name, value in headers.items()}, is_secure)
    # A proxy that terminates TLS need not report the scheme. Only programs send no Origin.
    own = {normalize_origin(f"{scheme}://{host}") for scheme in (["https"] if is_secure else ["https", "http"])}
    origin = headers.get("origin")
    if origin is None or normalize_origin(origin) in own - {None} or origins.has_exactly(origin):
        cookies = parse_cookies(headers.get("cookie", ""), first_wins=scope.get(FIRST_COOKIE_WINS, False))
        query = dict(parse_qsl(request.target.partition("?")[2]))
        client.pause_reading()
        login = LoginRequest(headers=headers, cookies=cookies, query=query, address=client.address, scope=scope)
        node.plane.spawn(authenticate(login))
    elif "cookie" in headers or node.gateway.policy.origins.has_exactly(origin):  # a login can also use the query
        advice = (
            f"pages at {origin[:100]!r} need a token. If they are your own, and may act as any user who visits them, "
            "add their origin to authenticate(origins=[...])"
        )
        warnings.warn("cookie", advice, client.address, "authenticate was not called for another origin: %s")
