"""WHIP (RFC 9725) and WHEP: an encoder publishes into a room, or a player watches it, with one HTTP request.

A POST joins the room and exchanges offer and answer, a PATCH restarts ICE, and a DELETE leaves. Any node answers any request.
"""

import re
import secrets
from collections.abc import Callable
from functools import partial
from http import HTTPStatus
from typing import Final
from urllib.parse import quote

import msgspec
from aiohttp import web

from palaver.admin import AdminResponse
from palaver.doors.client import RequestRefused
from palaver.doors.entrance import Entrance, HttpEntrance, HttpError
from palaver.doors.guard import SMALL_BODY_BYTES, AdmittedHttpRequest
from palaver.doors.media_session import ICE_CREDENTIALS, IcePatchResult, MediaSessionRecord, answer_sdp
from palaver.doors.media_session_table import IcePatchBody, MediaSessionTable
from palaver.doors.requests import HTTP_STATUS, RequestHead, bearer_of, error_of
from palaver.doors.stream_keys import StreamKeys
from palaver.gateway.public_url import location_of
from palaver.protocol.sdp.text import SdpError
from palaver.protocol.types import IceServer
from palaver.records.invitations import ENCODER_SUFFIX
from palaver.settings import GatewaySettings

CORS: Final = {
    "Access-Control-Allow-Origin": "*",
    "Access-Control-Allow-Methods": "GET, POST, PATCH, DELETE, OPTIONS",
    "Access-Control-Allow-Headers": "authorization, content-type, if-match, etag",
    "Access-Control-Expose-Headers": "location, etag, link, accept-patch, access-control-allow-methods",
    "Access-Control-Max-Age": "86400",
}
"""CORS headers that allow any origin. This is safe because requests need a token and cookies are ignored."""
SDP: Final = "application/sdp"
FRAGMENT: Final = "application/trickle-ice-sdpfrag"
STATUS: Final = HTTP_STATUS | {"codec_unsupported": 406, "stale_generation": 412, "limit": 503}
"""HTTP status for each error code of a ProtocolError (RFC 9725 § 4)."""
MAX_PUBLISHER_NAME: Final = 256
"""Maximum length of `publisher` and `backup` in a player's URL, in characters."""

_INVITATION: Final = re.compile(r"[a-z2-9]{18}")


class WhipAdapter:
    """HTTP routes of WHIP and WHEP."""

    def __init__(
        self,
        max_sdp_bytes: Callable[[], int],
        sessions: MediaSessionTable,
        stream_keys: StreamKeys | None = None,
        *,
        accepts_tokens: bool = True,
        gateway_settings: Callable[[], GatewaySettings] = GatewaySettings,
    ) -> None:
        """Create the adapter. Without `accepts_tokens`, the adapter serves only encoders that have one of the `stream_keys`."""
        self._max_sdp_bytes = max_sdp_bytes
        self._gateway_settings = gateway_settings
        self._sessions = sessions
        self._stream_keys = stream_keys
        self._accepts_tokens = accepts_tokens

    def entrances(self) -> list[Entrance]:
        entrance = partial(HttpEntrance, error_response=_refusal, statuses=STATUS)
        entrances: list[Entrance] = []
        players = [("/whep", _player_token)] if self._accepts_tokens else []
        for path, token_of in (("/whip", self._encoder_token), *players):
            posts = [("POST", path + "{end:/?}"), ("POST", path + "/{room}{end:/?}")]
            session = path + "/{room}/{session}"  # the random id in this URL stands in for a token
            anywhere = path + "{rest:.*}"
            entrances += [
                entrance(routes=[("OPTIONS", anywhere), ("GET", anywhere)], handler=self._answer_empty, holder=None),
                entrance(
                    routes=posts,
                    handler=self._answer_post,
                    holder="participant",
                    token_of=token_of,
                    needs_capacity=True,
                    is_newcomer=lambda head: True,
                ),
                entrance(routes=[("PATCH", session)], handler=self._answer_patch, holder=None),
                entrance(routes=[("DELETE", session)], handler=self._answer_delete, holder=None),
            ]
        return entrances

    # --- stream keys ---

    def _stream_key(self, head: RequestHead) -> str:
        """Return the stream key of a POST, which is the bearer token or the last segment of the path; or an empty string."""
        keys = self._stream_keys
        return next((text for text in _token_and_room(head) if keys is not None and keys.is_key(text)), "")

    def _encoder_token(self, head: RequestHead) -> str:
        if self._stream_keys is not None and (key := self._stream_key(head)):
            return self._stream_keys.token_of(self._stream_keys.publisher_of(key))
        if not self._accepts_tokens:
            raise HttpError(401, "without the setting doors.whip, an encoder needs the stream key of a LiveKit ingress")
        token, _ = _token_and_room(head)
        return f"{token}~{ENCODER_SUFFIX}" if _INVITATION.fullmatch(token) else token

    # --- HTTP requests ---

    async def _answer_empty(self, request: AdmittedHttpRequest) -> web.Response:
        """Answer OPTIONS and GET. Endpoints and sessions have no representation (RFC 9725 § 4.1)."""
        return web.Response(status=204, headers=CORS | {"Accept-Post": SDP, "Accept-Patch": FRAGMENT})

    async def _answer_post(self, request: AdmittedHttpRequest) -> web.Response:
        path, grants = request.http.path.split("/")[1], request.claims.grants
        key = self._stream_key(request.head) if path == "whip" else ""
        room = grants.room if key else _token_and_room(request.head)[1] or grants.room
        if not room:
            raise HttpError(400, "neither the URL nor the token names a room: add one to the URL, as in /whip/studio")
        if path == "whep" and not grants.can_subscribe:
            raise HttpError(403, "the token does not allow you to watch (canSubscribe)")
        wanted = _wanted_publishers(request.http, is_player=path == "whep")
        offer = await _read_text(request, SDP, self._max_sdp_bytes())
        # The key may have changed while the body was on its way.
        publisher = self._stream_keys.publisher_of(key) if key and self._stream_keys is not None else None
        if publisher is not None and publisher.room != room:
            raise HttpError(503, "the stream key has just been assigned to another room")
        record = MediaSessionRecord(
            id=self._sessions.new_id(),
            address=request.address,
            host=request.host,
            direction="send" if path == "whip" else "recv",
            offer=offer,
            invitation=request.claims.invitation,
            stream_key=key,
            publisher=publisher,
            wanted=wanted,
        )
        needs_name = request.claims.invitation and not request.claims.name
        name = ("Encoder" if path == "whip" else "Player") if needs_name else None
        session = self._sessions.open(room, record, partial(request.connect, can_resume=False))
        try:
            with request.joining(session.client):
                joined = await session.start(request.token, name)
        except Exception as error:
            await session.client.leave()
            if isinstance(error, SdpError):
                raise RequestRefused(str(error), "bad_sdp") from None
            raise
        resource, http = f"/{path}/{quote(session.room, safe='')}/{record.id}", request.http
        headers = CORS | {
            "Location": location_of(resource, self._gateway_settings(), http.headers, http.rel_url.raw_path),
            "ETag": f'"{session.generation}"',
            "Accept-Patch": FRAGMENT,
        }
        if links := [_link_header(url, server) for server in joined.ice_servers for url in server.urls]:
            headers["Link"] = ", ".join(links)
        return web.Response(status=201, body=answer_sdp(joined).encode(), content_type=SDP, headers=headers)

    async def _answer_patch(self, request: AdmittedHttpRequest) -> web.Response:
        """Restart ICE if the client has new credentials.

        Candidates are ignored: the node learns the client's address from ICE checks (RFC 8445 § 2.5). Clients that omit
        If-Match are served, too.
        """
        fragment = await _read_text(request, FRAGMENT, SMALL_BODY_BYTES)
        credentials = dict(ICE_CREDENTIALS.findall(fragment))
        if len(credentials) != 2:
            return _refusal(400, "the fragment needs a=ice-ufrag and a=ice-pwd")
        version = request.http.headers.get("If-Match", "*").removeprefix("W/").strip('"')
        body = IcePatchBody(credentials["ice-ufrag"], credentials["ice-pwd"], version)
        path = request.http.match_info
        response = await self._sessions.patch(path["room"], path["session"], body)
        if response.status != HTTPStatus.OK:
            return _refusal_of(response)
        result = msgspec.json.decode(response.body, type=IcePatchResult)
        if not result.fragment:
            return web.Response(status=204, headers=CORS)
        headers = CORS | {"ETag": f'"{result.version}"'}
        return web.Response(body=result.fragment.encode(), content_type=FRAGMENT, headers=headers)

    async def _answer_delete(self, request: AdmittedHttpRequest) -> web.Response:
        path = request.http.match_info
        response = await self._sessions.end(path["room"], path["session"])
        # Some clients close the media connection first, which ends the session, too.
        if response.status not in (HTTPStatus.OK, HTTPStatus.NOT_FOUND):
            return _refusal_of(response)
        return web.Response(headers=CORS)


def _wanted_publishers(request: web.Request, *, is_player: bool) -> tuple[str, ...]:
    """Return the publishers that the query of a player's URL names, the main one first. Raise HttpError."""
    main, backups = request.query.getall("publisher", []), request.query.getall("backup", [])
    names = (*main, *backups)
    if names and not is_player:
        raise HttpError(400, "publisher and backup are only for players, which use /whep")
    if len(main) > 1 or len(backups) > len(main):
        raise HttpError(400, "the URL can name one publisher, and one backup besides: ?publisher=ID&backup=ID")
    if not all(0 < len(name) <= MAX_PUBLISHER_NAME for name in names):
        raise HttpError(400, f"publisher and backup must have 1 to {MAX_PUBLISHER_NAME} characters")
    return names


def _token_and_room(head: RequestHead) -> tuple[str, str]:
    """Return the token and the room of a POST. Clients without a field for a token have an invitation code in the URL."""
    token, room = bearer_of(head), head.path_parameters.get("room", "")
    return (room, "") if not token and _INVITATION.fullmatch(room) else (token, room)


def _player_token(head: RequestHead) -> str:
    """Return the token of a player. Viewers may share a token or an invitation code, so each gets a random suffix."""
    token, _ = _token_and_room(head)
    return f"{token}~{secrets.token_urlsafe(12)}" if token and "~" not in token else token


async def _read_text(request: AdmittedHttpRequest, content_type: str, max_bytes: int) -> str:
    """Return the body of a request as text. Raise HttpError."""
    if request.http.content_type != content_type:
        raise HttpError(415, f"the Content-Type must be {content_type}")
    body = await request.read_body(max_bytes)
    request.charge_items(body.count(b"\n"))
    try:
        return body.decode()
    except UnicodeDecodeError:
        raise HttpError(400, "the body is not text in UTF-8") from None


def _link_header(url: str, server: IceServer) -> str:
    """Return a STUN or TURN server as an element of the Link header (RFC 9725 § 4.6)."""
    link = f'<{url}>; rel="ice-server"'
    if server.username:
        username, credential = _quoted_string(server.username), _quoted_string(server.credential or "")
        link += f'; username={username}; credential={credential}; credential-type="password"'
    return link


def _quoted_string(text: str) -> str:
    """Return text as the value of a header's parameter (RFC 9110 § 5.6.4)."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _refusal(status: int, message: str) -> web.Response:
    headers = CORS | ({"WWW-Authenticate": "Bearer"} if status == HTTPStatus.UNAUTHORIZED else {})
    if status in (HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.TOO_MANY_REQUESTS):
        headers["Retry-After"] = "5"
    return web.Response(status=status, text=f"{message}\n", headers=headers)


def _refusal_of(response: AdminResponse) -> web.Response:
    """Convert the error response of an admin operation to a WHIP response."""
    reason, message = error_of(response)
    return _refusal(STATUS.get(reason, 400), message)
