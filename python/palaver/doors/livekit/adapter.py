"""HTTP routes through which LiveKit clients join rooms, and the join requests in their URLs."""

from __future__ import annotations

import asyncio
import base64
import zlib
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final, cast

from aiohttp import web
from google.protobuf.message import DecodeError
from livekit.protocol.models import ClientInfo
from livekit.protocol.rtc import ConnectionSettings, JoinRequest, WrappedJoinRequest

from palaver.doors.client import ClientEventListener, InProcessClient, RequestRefused
from palaver.doors.livekit.agent_worker import report_agent
from palaver.doors.livekit.data_packets import DataPacketRouter
from palaver.doors.livekit.participant import LiveKitParticipant
from palaver.doors.livekit.resume_state import split_resume_state
from palaver.doors.livekit.signal_socket import SignalSocket
from palaver.doors.requests import HTTP_STATUS, address_of, bearer_of, claims_of
from palaver.doors.server import AdapterHttpConnection
from palaver.gateway import ClientGateway
from palaver.protocol.methods.auth import Auth, AuthResult
from palaver.signaling.plane import SignalingPlane

AGENT_HEARTBEAT_SECONDS: Final = 1.5
"""Interval of WebSocket pings to an agent, in seconds. If the agent does not answer, another worker takes over its job."""
CORS: Final = {"Access-Control-Allow-Origin": "*"}
"""CORS header that allows any origin. This is safe because requests need a token and cookies are ignored."""
MAX_JOIN_REQUEST_BYTES: Final = 256 * 1024
"""Maximum size of a decompressed join request, in bytes. A request with an initial SDP offer takes 10 KiB."""
_GZIP: Final = 16 + zlib.MAX_WBITS


class BadJoinRequest(ValueError):
    pass


class LiveKitAdapter:
    def __init__(self, gateway: ClientGateway, plane: SignalingPlane) -> None:
        self._gateway = gateway
        packets = DataPacketRouter(plane.messages.send_message)
        plane.media_reports.data_handlers |= dict.fromkeys(packets.LABELS, packets)
        plane.sessions.message_listeners.append(packets.send)

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/rtc", self._join),
            web.get("/rtc/v1", self._join),
            web.get("/rtc/v1/validate", self._validate),
            web.get("/rtc/validate", self._validate),
        ]

    async def _join(self, request: web.Request) -> web.StreamResponse:
        """Serve a client's WebSocket. Browsers hide why an upgrade failed, so SDKs get the reason from /rtc/validate."""
        token, resume_state = split_resume_state(_token_of(request))
        claims = claims_of(token)
        if (refusal := self._refusal_of(request, claims.video.room)) is not None:
            return refusal
        try:
            join_request = read_join_request(request.query)
        except BadJoinRequest as error:
            return _refusal(HTTPStatus.BAD_REQUEST, str(error))
        is_agent = bool(claims.job_offer)
        socket = SignalSocket(self._gateway.settings, AGENT_HEARTBEAT_SECONDS if is_agent else None)
        participant = LiveKitParticipant(self._gateway, socket, request)
        reports: asyncio.Task[None] | None = None
        try:
            has_entered = await participant.enter(claims.video.room, token, resume_state, join_request)
            await socket.open(request)
            if has_entered:
                cast(AdapterHttpConnection, request.protocol).release()
                if is_agent:
                    reports = asyncio.create_task(report_agent(participant.client), name="reports of an agent")
                await participant.serve(join_request)
            return socket.websocket
        except RequestRefused as error:
            return _refusal(HTTP_STATUS.get(error.reason, HTTPStatus.BAD_REQUEST), str(error))
        finally:
            participant.client.disconnect()
            if reports is not None:
                reports.cancel()
            await socket.close()

    async def _validate(self, request: web.Request) -> web.Response:
        """Return the reason why a WebSocket with the same token would be refused, or "success"."""
        token, _ = split_resume_state(_token_of(request))
        if (refusal := self._refusal_of(request, claims_of(token).video.room)) is not None:
            return refusal
        client = InProcessClient(self._gateway, ClientEventListener(), request, can_resume=False)
        try:
            await client.call("auth", Auth(token), AuthResult)
        except RequestRefused as error:
            return _refusal(HTTP_STATUS.get(error.reason, HTTPStatus.BAD_REQUEST), str(error))
        finally:
            client.disconnect()
        return web.Response(text="success", headers=CORS)

    def _refusal_of(self, request: web.Request, room: str) -> web.Response | None:
        """Return an error response if the node is full or the token names no room. The join checks everything else."""
        full = self._gateway.capacity_refusal(address_of(self._gateway, request))
        if full is not None:
            return _refusal(full.status, full.reason)
        if room:
            return None
        return _refusal(HTTPStatus.UNAUTHORIZED, "the token is missing or invalid, or lacks the grant `room`")


def read_join_request(query: Mapping[str, str]) -> JoinRequest:
    """Parse the query parameter `join_request`, or else the separate query parameters that clients of /rtc send.

    Raise BadJoinRequest if `join_request` is malformed or too large.
    """
    wrapped = query.get("join_request")
    if wrapped is None:
        settings = ConnectionSettings(
            auto_subscribe=query.get("auto_subscribe") != "0", adaptive_stream=query.get("adaptive_stream") == "1"
        )
        return JoinRequest(
            client_info=ClientInfo(browser=query.get("browser", "")),
            connection_settings=settings,
            reconnect=query.get("reconnect") == "1",
            participant_sid=query.get("sid", ""),
        )
    try:
        envelope = WrappedJoinRequest.FromString(
            base64.b64decode(wrapped + "=" * (-len(wrapped) % 4), b"-_", validate=True)
        )
        packed = envelope.join_request
        if envelope.compression == WrappedJoinRequest.GZIP:
            packed = _unpack(packed)
        return JoinRequest.FromString(packed)
    except (ValueError, DecodeError, zlib.error) as error:
        raise BadJoinRequest(f"the parameter join_request is invalid: {error}") from None


def _unpack(packed: bytes) -> bytes:
    unpacker = zlib.decompressobj(_GZIP)
    unpacked = unpacker.decompress(packed, MAX_JOIN_REQUEST_BYTES)
    if not unpacker.eof:
        raise ValueError(f"incomplete, or larger than {MAX_JOIN_REQUEST_BYTES} bytes")
    return unpacked


def _token_of(request: web.Request) -> str:
    return request.query.get("access_token") or bearer_of(request) or "none"


def _refusal(status: int, message: str) -> web.Response:
    return web.Response(status=status, text=message, headers=CORS)
