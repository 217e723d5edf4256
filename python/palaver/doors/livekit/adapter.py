"""HTTP routes through which LiveKit clients join rooms, and the join requests in their URLs."""

import asyncio
import base64
import math
import time
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any, Final

import msgspec
from aiohttp import web
from livekit.protocol.models import ClientInfo
from livekit.protocol.rtc import ConnectionSettings, JoinRequest, WrappedJoinRequest

from palaver.doors.client import ClientEventListener, RequestRefused, RequestRefusedAsBusy
from palaver.doors.entrance import Entrance, HttpEntrance, HttpError, SocketEntrance
from palaver.doors.guard import AdmittedRequest, AdmittedUpgrade
from palaver.doors.livekit.agent_worker import report_agent
from palaver.doors.livekit.devices import add_browser
from palaver.doors.livekit.parsing import parse_protobuf
from palaver.doors.livekit.participant import LiveKitParticipant
from palaver.doors.livekit.resume_state import MAX_ANNOUNCED, split_resume_state, strip_resume_state
from palaver.doors.livekit.room_service import AdminApiClient
from palaver.doors.livekit.room_view import MAX_CAPABILITIES, read_numbers
from palaver.doors.livekit.signal_socket import SignalSocket
from palaver.doors.requests import RequestHead, bearer_of, claims_of
from palaver.protocol.compression import decompress
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.auth import Auth, AuthResult, ValidateToken, ValidateTokenResult
from palaver.protocol.methods.session import Join, Resume
from palaver.signaling.admission import may_update_itself
from palaver.signaling.plane import SignalingPlane

CORS: Final = {"Access-Control-Allow-Origin": "*"}
"""CORS header that allows any origin. This is safe because requests need a token and cookies are ignored."""
MAX_JOIN_REQUEST_BYTES: Final = 256 * 1024
"""Maximum size of a decompressed join request, in bytes. A request with an initial SDP offer takes 10 KiB."""
VALIDATION_SECONDS: Final = 3.0
"""Time after the refusal of a WebSocket in which its SDK asks for the reason, in seconds."""
SDKS: Final = frozenset(ClientInfo.SDK.keys())
CAPABILITIES: Final = frozenset(ClientInfo.Capability.keys())


class LiveKitAdapter:
    def __init__(self, plane: SignalingPlane, admin: AdminApiClient) -> None:
        self._plane = plane
        self._admin = admin
        self._busy_refusal = -math.inf, "", 0.0
        """Time, message and retry delay of the latest refusal for overload. The busy node may be the room's owner."""

    def entrances(self) -> list[Entrance]:
        rules: dict[str, Any] = {
            "error_response": _refusal,
            "holder": "participant",
            "token_of": _token_of,
            "needs_capacity": True,
            "is_newcomer": _is_newcomer,
        }
        validations = [(method, path) for method in ("GET", "HEAD") for path in ("/rtc/validate", "/rtc/v1/validate")]
        return [
            SocketEntrance(routes=[("GET", "/rtc"), ("GET", "/rtc/v1")], handler=self._join, joins_room=True, **rules),
            HttpEntrance(routes=validations, handler=self._validate, **rules),
        ]

    async def _join(self, request: AdmittedUpgrade) -> None:
        """Serve a client's WebSocket. Browsers hide why an upgrade failed, so SDKs get the reason from /rtc/validate."""
        room = _room_of(request)
        _, resume_state = split_resume_state(_credentials_of(request.head))
        join_request = _join_request_of(request)
        is_agent = bool(request.claims.job)
        socket = SignalSocket(request)
        participant = LiveKitParticipant(request, socket, self._plane, self._admin)
        reports: asyncio.Task[None] | None = None
        try:
            with request.joining(participant.client):
                has_entered = await participant.enter(room, resume_state, join_request)
            # Clients that send no pings get their resume state when they answer one.
            socket.open(participant.refresh_token, participant.answer_ping)
            if has_entered:
                request.release()
                if is_agent:
                    reports = asyncio.create_task(report_agent(participant.client, socket), name="reports of an agent")
                await participant.serve(join_request)
        except RequestRefusedAsBusy as refusal:
            self._busy_refusal = time.monotonic(), str(refusal), refusal.retry_seconds
            raise
        finally:
            participant.client.disconnect()
            if reports is not None:
                reports.cancel()

    async def _validate(self, request: AdmittedRequest) -> web.Response:
        """Return the reason why a WebSocket with the same token would be refused, or "success"."""
        room = _room_of(request)
        if _is_deaf_agent(request, _join_request_of(request)):
            await _fail_attempt(request, room)
        client = request.connect(ClientEventListener(), can_resume=False)
        try:
            await client.call("auth", Auth(request.token), AuthResult)
            verdict = await client.call("validateToken", ValidateToken(room=room, action="enter"), ValidateTokenResult)
        finally:
            client.disconnect()
        if not verdict.would_allow:
            raise RequestRefused(
                verdict.message or f"the token does not allow this ({verdict.why})", verdict.reason or "forbidden"
            )
        refused_at, message, retry_seconds = self._busy_refusal
        if time.monotonic() - refused_at < VALIDATION_SECONDS and _is_newcomer(request.head):
            raise RequestRefusedAsBusy(message, retry_seconds)
        return web.Response(text="success", headers=CORS)


def _is_deaf_agent(request: AdmittedRequest, join_request: JoinRequest) -> bool:
    """Return whether a validation comes from the process of a job whose first connection has failed.

    The SDKs for Python and Node then close the peer connection that has made their first offer. That stops the audio device of
    the process for good (`AdmProxy::Terminate` in rust-sdks), so after a retry the agent would speak but hear nothing.
    """
    _, resume_state = split_resume_state(_credentials_of(request.head))
    is_first_join = bool(claims_of(request.token).ticket) and resume_state is None and not join_request.reconnect
    has_audio_device = join_request.client_info.sdk in (ClientInfo.PYTHON, ClientInfo.NODE)
    return is_first_join and has_audio_device and join_request.HasField("publisher_offer")


async def _fail_attempt(request: AdmittedRequest, room: str) -> None:
    """Make the job of an agent that has not joined go to a new process. Raise HttpError, unless its reservation is gone."""
    # Taking the reserved seat and dropping it counts as a lost agent. A process that only gave up would end the job.
    client = request.connect(ClientEventListener())
    try:
        await client.join(Join(room, token=request.token, resume=Resume(claims_of(request.token).ticket, 0)))
    except RequestRefused:
        return
    finally:
        client.disconnect()
    # The SDK would retry after any other status.
    raise HttpError(HTTPStatus.UNAUTHORIZED, "the first connection has failed, so the job needs a new process")


def _room_of(request: AdmittedRequest) -> str:
    """Return the room that the token of a request may join. Raise HttpError."""
    grants = request.claims.grants
    if not claims_of(request.token).video.room:  # also for invitation codes, which cannot carry a resume state
        raise HttpError(HTTPStatus.UNAUTHORIZED, "the token lacks the grant `room`")
    if not grants.room_join:
        raise HttpError(HTTPStatus.UNAUTHORIZED, "the token lacks the grant `roomJoin`")
    return grants.room


def _join_request_of(request: AdmittedRequest) -> JoinRequest:
    """Return the join request of a client. Raise HttpError if it is invalid, or asks for more than the token allows."""
    join_request, fields = read_join_request(request.head.query)
    request.charge_items(fields)
    add_browser(join_request.client_info, request.head.header("user-agent"))
    claims = request.claims.without_default_metadata_grant()
    sets_profile = not join_request.reconnect and (join_request.metadata or join_request.participant_attributes)
    if sets_profile and not may_update_itself(claims.grants, claims.role):
        raise HttpError(HTTPStatus.UNAUTHORIZED, "metadata and attributes need the grant `canUpdateOwnMetadata`")
    return join_request


def read_join_request(query: Mapping[str, str]) -> tuple[JoinRequest, int]:
    """Parse the query parameter `join_request`, or else the separate query parameters that clients of /rtc send.

    Return the request and its number of fields. Raise HttpError if `join_request` is malformed or too large.
    """
    wrapped = query.get("join_request")
    if wrapped is None:
        request = _read_separate_parameters(query)
        return request, len(request.participant_attributes)
    try:
        envelope, _ = parse_protobuf(WrappedJoinRequest, _decode_base64(wrapped))
        packed = envelope.join_request
        if envelope.compression == WrappedJoinRequest.GZIP:
            packed = decompress(packed, "gzip", MAX_JOIN_REQUEST_BYTES)
        request, fields = parse_protobuf(JoinRequest, packed)
        if len(request.add_track_requests) > MAX_ANNOUNCED:
            raise ValueError(f"it can announce at most {MAX_ANNOUNCED} tracks")
    except (ValueError, ProtocolError) as error:
        raise HttpError(HTTPStatus.BAD_REQUEST, f"the parameter join_request is invalid: {error}") from None
    return request, fields


def _read_separate_parameters(query: Mapping[str, str]) -> JoinRequest:
    """Return the join request that the query parameters of /rtc describe. Raise HttpError."""

    def is_on(name: str, default: str = "") -> bool:
        return (query.get(name) or default) in ("1", "true")

    if query.get("publish"):
        raise HttpError(
            HTTPStatus.BAD_REQUEST, "the parameter publish is not supported: use a token of another identity"
        )
    capabilities = [name.strip() for name in query.get("capabilities", "").split(",")[:MAX_CAPABILITIES]]
    client = ClientInfo(
        sdk=sdk if (sdk := query.get("sdk", "").upper()) in SDKS else ClientInfo.UNKNOWN,
        browser=query.get("browser", ""),
        browser_version=query.get("browser_version", ""),
        os=query.get("os", ""),
        device_model=query.get("device_model", ""),
        protocol=max(read_numbers(query.get("protocol", "")), default=0),
        client_protocol=max(read_numbers(query.get("client_protocol", "")), default=0),
        capabilities=[name for name in capabilities if name in CAPABILITIES],
    )
    return JoinRequest(
        client_info=client,
        connection_settings=ConnectionSettings(
            auto_subscribe=is_on("auto_subscribe", "1"),
            auto_subscribe_data_track=is_on("auto_subscribe_data_track"),
            adaptive_stream=is_on("adaptive_stream"),
        ),
        participant_attributes=_read_attributes(query.get("attributes", "")),
        reconnect=is_on("reconnect"),
        participant_sid=query.get("sid", ""),
    )


def _read_attributes(text: str) -> dict[str, str]:
    """Decode the query parameter `attributes`, a JSON object in base64url. Raise HttpError."""
    try:
        return msgspec.json.decode(_decode_base64(text), type=dict[str, str]) if text else {}
    except (ValueError, msgspec.DecodeError) as error:
        raise HttpError(HTTPStatus.BAD_REQUEST, f"the parameter attributes is invalid: {error}") from None


def _decode_base64(text: str) -> bytes:
    return base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True)


def _credentials_of(head: RequestHead) -> str:
    """Return the token of a request with its resume state."""
    return head.query.get("access_token") or bearer_of(head)


def _is_newcomer(head: RequestHead) -> bool:
    """Return whether the token of a request lacks a resume state, which clients get when they have joined."""
    credentials = _credentials_of(head)
    return strip_resume_state(credentials) == credentials and not claims_of(credentials).lk_resume


def _token_of(head: RequestHead) -> str:
    return strip_resume_state(_credentials_of(head))


def _refusal(status: int, message: str) -> web.Response:
    return web.Response(status=status, text=message, headers=CORS)
