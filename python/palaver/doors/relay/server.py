"""Handshakes and HTTP routes of the doors for PeerJS and y-webrtc, at the gateway's port."""

import asyncio
import re
from collections.abc import Callable, Coroutine
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import parse_qsl, unquote

from msgspec import Struct

from palaver.cluster.rooms.names.relay import NameRelay
from palaver.doors.relay.access import Caller, RelayAccess, is_palaver_token, quote_origins
from palaver.doors.relay.peerjs import PeerJsSocket, check_id, expiry_frame, random_id
from palaver.doors.relay.socket import POLICY_VIOLATION, RelayContext, RelaySocket, name_prefix
from palaver.doors.relay.y_webrtc import YWebrtcSocket
from palaver.doors.requests import HTTP_STATUS, claims_of
from palaver.doors.websocket import PendingSocket
from palaver.gateway import ClientGateway
from palaver.gateway.connection_table import HttpRequestHandler
from palaver.gateway.frames import close_frame
from palaver.gateway.handshake import parse_request, split_list, upgrade_refusal, upgrade_response
from palaver.gateway.refusal import REFUSED, HttpRefusal
from palaver.gateway.socket_transport import SocketTransport
from palaver.native import upgrade_request
from palaver.protocol.errors import ProtocolError
from palaver.settings import LiveSettings

MAX_QUERY_PARAMETERS: Final = 16
"""Number of parameters of a URL that are read."""
CHECKS_PER_TICK: Final = 4000
"""Number of sockets whose access is checked again in one tick: about 10 ms of work."""
_ROUTE: Final = re.compile(
    rb"GET (?P<path>/y-webrtc(?:/(?P<application>[^ ?]*)(?!(?<=/id)\?ts=|(?<=/peers)\?ts=|(?<=/peerjs)\?key=))?"
    rb"|[^ ?]*/(?:(?P<peerjs>peerjs)|(?P<api>id|peers)))"
    rb"(?:\?(?P<query>[^ ]*))? HTTP/"
)
"""Pattern of the request lines of both doors. PeerJS puts its options `path` and `key` in front of its routes. Its `path` may be
that of another door, so the first parameter that the library sends, `ts` or `key`, decides."""
_ID_RESPONSE: Final = (
    b"HTTP/1.1 200 OK\r\nAccess-Control-Allow-Origin: *\r\nCache-Control: no-store\r\nConnection: close\r\n"
    b"Content-Type: text/plain\r\nContent-Length: 36\r\n\r\n"
)
_NO_DISCOVERY: Final = HttpRefusal(HTTPStatus.UNAUTHORIZED, "this server does not list its ids")


class _Target(Struct):
    """Values from the URL of a WebSocket."""

    kind: type[RelaySocket]
    application: str
    id: str
    token: str
    has_token: bool
    """Whether `token` is meant for the node. Without that option, PeerJS sends some random characters in its place."""


class _Upgrade(Struct):
    target: _Target
    response: bytes
    address: str
    host: str
    origins: list[str]


class RelayDoors:
    """Handler for the requests of PeerJS and y-webrtc. Passes all other requests to the `others`.

    An anonymous client is admitted within the call that parses its request. Only a token needs a task.
    """

    def __init__(
        self,
        *,
        gateway: ClientGateway,
        relay: NameRelay,
        access: RelayAccess,
        settings: LiveSettings,
        others: HttpRequestHandler,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        self.context = RelayContext(table=gateway.table, relay=relay, access=access)
        self._gateway, self._settings, self._others, self._spawn = gateway, settings, others, spawn
        self._revision = access.revision
        self._unchecked: list[RelaySocket] = []
        self._own_path = gateway.settings.path.encode()
        relay.on_expired = self._report_expiry

    def tick(self, now: float) -> None:
        """Expire waiting messages, and after a ban or a reload close the sockets of clients that are no longer allowed."""
        context, unchecked = self.context, self._unchecked
        context.relay.tick(now)
        if not unchecked and (revision := context.access.revision) != self._revision:
            self._revision = revision
            unchecked += context.sockets.values()
        for _ in range(min(len(unchecked), CHECKS_PER_TICK)):
            unchecked.pop().check_access()

    def _report_expiry(self, name: str, sender: str) -> None:
        self.context.expired += 1
        self.context.relay.send(sender, expiry_frame(name, sender))

    # --- what the gateway calls ---

    def serves(self, head: bytes) -> bool:
        return self._match(head) is not None or self._others.serves(head)

    def room_hint(self, start: bytes) -> str | None:
        """Return the name of a PeerJS id, so that its socket moves to the worker through which its messages pass anyway."""
        route = self._match(start)
        if route is None or not route["peerjs"]:
            return self._others.room_hint(start)
        target = _target_of(route)
        application = (target.has_token and claims_of(target.token).video.room) or target.application
        return name_prefix(PeerJsSocket.door, application, has_token=target.has_token) + target.id

    def handle_request(
        self, transport: asyncio.Transport, peer: str, head: bytes, rest: bytes, release: Callable[[], None]
    ) -> HttpRefusal | None:
        route = self._match(head)
        if route is None:
            return self._others.handle_request(transport, peer, head, rest, release)
        if route["api"] == b"peers":
            return _NO_DISCOVERY
        if route["api"]:
            _send_and_close(transport, _ID_RESPONSE + random_id().encode())
            return None
        upgrade = self._parse_upgrade(_target_of(route), head, peer)
        if isinstance(upgrade, HttpRefusal):
            return upgrade
        if (refusal := self._gateway.capacity_refusal(upgrade.address)) is not None:
            return refusal
        if upgrade.target.has_token:
            self._spawn(self._admit_token(upgrade, PendingSocket(self.context.table, transport, rest, release)))
            return None
        try:
            now, application = self.context.table.clock(), upgrade.target.application
            caller = self.context.access.admit_anonymous(upgrade.address, application, upgrade.origins, now)
            socket = self._new_socket(upgrade.target, transport, caller)
        except ProtocolError as error:
            _send_and_close(transport, self._refusal(upgrade, error))
        else:
            release()
            socket.open(upgrade.response, _descriptor_of(transport), rest)
        return None

    def _match(self, head: bytes) -> re.Match[bytes] | None:
        route = _ROUTE.match(head)
        if route is None or route["path"] == self._own_path:
            return None
        if route["api"] and not (route["query"] or b"").startswith(b"ts=") and self._others.serves(head):
            return None
        return route

    # --- handshakes ---

    def _parse_upgrade(self, target: _Target, head: bytes, peer: str) -> _Upgrade | HttpRefusal:
        if (parsed := upgrade_request(head)) is not None:
            _, host, key, origin, _, forwarded = parsed
            origins, hops = [] if origin is None else [origin], forwarded and split_list(forwarded)
        else:  # without `proxy_http_version`, nginx forwards upgrades as HTTP/1.0
            request = parse_request(head.replace(b" HTTP/1.0\r\n", b" HTTP/1.1\r\n", 1))
            if isinstance(request, HttpRefusal):
                return request
            if (refusal := upgrade_refusal(request, [])) is not None:
                return refusal
            host, key = request.all("host")[0], request.all("sec-websocket-key")[0]
            origins, hops = request.all("origin"), request.tokens("x-forwarded-for")
        address = self._gateway.policy.client_address(peer, hops) if hops else peer
        return _Upgrade(target, upgrade_response(key), address, host, origins)

    async def _admit_token(self, upgrade: _Upgrade, pending: PendingSocket) -> None:
        target, policy = upgrade.target, self._gateway.policy
        try:
            if self._settings.tree.doors.check_origins and not policy.origin_allowed(upgrade.origins, [upgrade.host]):
                cause = f"gateway.origins does not list the origin of this page: {quote_origins(upgrade.origins)}"
                raise ProtocolError("forbidden", cause, need="origin")
            caller = await self.context.access.admit_token(
                upgrade.address, target.application, target.token, carries_media=target.kind.carries_media
            )
            if (refusal := self._gateway.capacity_refusal(upgrade.address)) is not None:  # a drain may have begun
                return pending.refuse(refusal.response())
            socket = self._new_socket(target, pending.transport, caller)
            transport, rest = pending.detach()
        except ProtocolError as error:
            return pending.refuse(self._refusal(upgrade, error))
        except ConnectionError:
            return
        pending.release()
        transport.resume_reading()
        socket.open(upgrade.response, _descriptor_of(transport), rest)

    def _new_socket(self, target: _Target, transport: asyncio.Transport, caller: Caller) -> RelaySocket:
        if target.kind is YWebrtcSocket:
            return YWebrtcSocket(self.context, transport, caller)
        check_id(target.id, target.token, caller)
        return PeerJsSocket(self.context, transport, caller, target.id, target.token)

    def _refusal(self, upgrade: _Upgrade, error: ProtocolError) -> bytes:
        """Record a refusal, and return the response.

        PeerJS shows its application only errors that arrive on a WebSocket. y-webrtc only backs off if no WebSocket opens.
        """
        target, kind = upgrade.target, upgrade.target.kind
        claims = self.context.access.known_claims(target.token) if target.has_token else None
        text = self.context.record_refusal(kind.door, upgrade.address, claims, error, REFUSED)
        if kind is PeerJsSocket:
            return upgrade.response + kind.error_frame(text) + close_frame(POLICY_VIOLATION)
        status = HTTPStatus(HTTP_STATUS.get(error.reason, HTTPStatus.BAD_REQUEST))
        return HttpRefusal(status, text).response()


def _target_of(route: re.Match[bytes]) -> _Target:
    query = b"&".join((route["query"] or b"").split(b"&", MAX_QUERY_PARAMETERS)[:MAX_QUERY_PARAMETERS])
    parameters = dict(parse_qsl(query.decode("latin-1")))
    token = parameters.get("token", "")
    has_token = is_palaver_token(token)
    if route["peerjs"]:
        return _Target(PeerJsSocket, parameters.get("key", "peerjs"), parameters.get("id", ""), token, has_token)
    application = unquote((route["application"] or b"").decode("latin-1")).strip("/")
    return _Target(YWebrtcSocket, application or YWebrtcSocket.door, "", token, has_token)


def _send_and_close(transport: asyncio.Transport, response: bytes) -> None:
    transport.write(response)
    transport.close()


def _descriptor_of(transport: object) -> int:
    """Return the descriptor to which frames may be written directly, or -1 for a socket with TLS."""
    return transport.descriptor if isinstance(transport, SocketTransport) and transport.tls_context is None else -1
