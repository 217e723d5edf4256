"""HTTP routes through which LiveKit clients join rooms."""

from __future__ import annotations

import asyncio
import logging
from http import HTTPStatus
from typing import Final, cast

from aiohttp import web

from palaver.doors.client import InProcessClient, RequestRefused
from palaver.doors.livekit.agent_worker import report_agent
from palaver.doors.livekit.data_packets import DataPacketRouter
from palaver.doors.livekit.join_request import BadJoinRequest, read_join_request
from palaver.doors.livekit.participant import LiveKitParticipant
from palaver.doors.livekit.seat import split_seat
from palaver.doors.livekit.signal_socket import SignalSocket
from palaver.doors.requests import HTTP_STATUS, address_of, bearer_of, claims_of
from palaver.doors.server import AdapterHttpConnection
from palaver.gateway import ClientGateway
from palaver.protocol import events
from palaver.protocol.methods.auth import Auth, AuthResult
from palaver.signaling.plane import SignalingPlane

log = logging.getLogger(__name__)

AGENT_HEARTBEAT_SECONDS: Final = 1.5
"""Interval of WebSocket pings to an agent, in seconds. If the agent does not answer, another worker takes over its job."""
CORS: Final = {"Access-Control-Allow-Origin": "*"}
"""CORS header that allows any origin. This is safe because requests need a token and cookies are ignored."""


class LiveKitAdapter:
    PATHS: Final = ("/rtc",)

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
        token, seat = split_seat(_token_of(request))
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
            may_stay = await participant.enter(claims.video.room, token, seat, join_request)
            await socket.open(request)
            if may_stay:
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
        token, _ = split_seat(_token_of(request))
        if (refusal := self._refusal_of(request, claims_of(token).video.room)) is not None:
            return refusal
        client = InProcessClient(self._gateway, _NullListener(), request, can_resume=False)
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


class _NullListener:
    """Listener that ignores everything, for the temporary client with which /rtc/validate checks a token."""

    def on_event(self, event: events.Event) -> None: ...

    def on_close(self, code: int, reason: str) -> None: ...


def _token_of(request: web.Request) -> str:
    return request.query.get("access_token") or bearer_of(request) or "none"


def _refusal(status: int, message: str) -> web.Response:
    return web.Response(status=status, text=message, headers=CORS)
