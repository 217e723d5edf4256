"""LiveKit's `RoomService.PerformRpc`, with which an application's server calls a method of a participant.

The node that owns the room sends the request on the participant's data channel, and takes the response from there. A call may
last longer than a request between nodes, so the node that has the HTTP request polls the owner for the outcome.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Annotated, Final

from livekit.protocol.models import DataPacket, RpcRequest
from livekit.protocol.room import PerformRpcRequest, PerformRpcResponse
from msgspec import Meta, Struct

from palaver.admin.callers import is_person
from palaver.admin.operation import Operation, OperationCall
from palaver.doors.livekit.data_packets import DataPacketRouter, require_data_rights
from palaver.doors.livekit.reliable_data import Packet
from palaver.doors.livekit.room_service import NOT_IN_ROOM, AdminApiClient, person_of, require_admin
from palaver.doors.livekit.twirp import Method, TwirpError
from palaver.features.livekit_data.feature import data_clients
from palaver.protocol.errors import ProtocolError
from palaver.protocol.types import Params
from palaver.rooms.participant import Participant
from palaver.rooms.rights import Claims
from palaver.rooms.timers import Timer
from palaver.signaling.administration import OPERATOR
from palaver.signaling.plane import SignalingPlane

MAX_PAYLOAD_BYTES: Final = 15 * 1024
"""Maximum size of a request's payload, in bytes, as at LiveKit's server."""
MAX_METHOD_BYTES: Final = 256
DEFAULT_TIMEOUT_MS: Final = 10_000
MAX_TIMEOUT_MS: Final = 300_000
MAX_ROOM_CALLS: Final = 100
"""Maximum number of unfinished calls in one room."""
MAX_CALLS: Final = 1000
"""Maximum number of unfinished calls at one node. Each may hold a response of 64 KiB."""
POLL_SECONDS: Final = 1.0
"""Time that the owner waits for a response before it answers a poll, in seconds. Requests between nodes time out after 2 s."""
RESULT_SECONDS: Final = 5.0
"""Time after its timeout at which the owner forgets a call whose outcome nobody has fetched, in seconds."""
ERROR_CODES: Final = {
    1400: "unimplemented",  # unsupported method
    1401: "not_found",  # recipient not found
    1402: "invalid_argument",  # request payload too large
    1501: "deadline_exceeded",  # connection timeout
    1502: "deadline_exceeded",  # response timeout
    1503: "unavailable",  # recipient disconnected
}
"""Twirp error code for each code of an RpcError. All other errors, such as those of applications, become `internal`."""


class RpcBody(Params):
    opaque_fields = ("payload",)
    identity: str
    method: str
    payload: str
    timeout_ms: Annotated[int, Meta(ge=1, le=MAX_TIMEOUT_MS)]


class RpcStatus(Struct, omit_defaults=True):
    """State of a call. The call has ended if there is a payload or an error."""

    id: str
    payload: str | None = None
    error: tuple[int, str] | None = None
    """Code and text of an RpcError."""


@dataclass(eq=False)
class _Call:
    room: str
    peer: str
    status: RpcStatus
    deadline: float
    expiry: Timer
    answered: asyncio.Event = field(default_factory=asyncio.Event)


class ServerRpc:
    """Calls from an application's server to participants."""

    def __init__(self, admin: AdminApiClient, plane: SignalingPlane, packets: DataPacketRouter) -> None:
        self._call = admin.call
        self._administration = plane.administration
        self._sessions = plane.sessions
        self._delivery = packets.delivery
        packets.intercept_rpc = self._intercept
        self._calls: dict[str, _Call] = {}
        """Unfinished calls in the rooms that this node owns, by id."""
        self.methods = {"PerformRpc": Method(PerformRpcRequest, self.perform_rpc)}
        self.operations = (
            Operation("POST", "/v1/rooms/{room}/calls", "startRpc", "Call a method of a participant.",
                      self._start, RpcStatus, body=RpcBody, body_required=True, accepts_caller=True),
            Operation("GET", "/v1/rooms/{room}/calls/{id}", "awaitRpc", "Wait briefly for the outcome of a call.",
                      self._poll, RpcStatus),
        )  # fmt: skip
        """Internal admin operations that other nodes call at the owner of a room."""

    async def perform_rpc(self, request: PerformRpcRequest, claims: Claims) -> PerformRpcResponse:
        require_admin(claims, request.room)
        if not request.destination_identity:
            raise TwirpError("invalid_argument", "destination_identity is required")
        for name, limit in (("payload", MAX_PAYLOAD_BYTES), ("method", MAX_METHOD_BYTES)):
            if len(getattr(request, name).encode()) > limit:
                raise TwirpError("invalid_argument", f"{name} can have at most {limit} bytes")
        body = {
            "identity": request.destination_identity,
            "method": request.method,
            "payload": request.payload,
            "timeoutMs": request.response_timeout_ms or DEFAULT_TIMEOUT_MS,
        }
        status = await self._call("startRpc", RpcStatus, room=request.room, body=body, caller=person_of(claims))
        while status.payload is None:
            if status.error is not None:
                code, text = status.error
                raise TwirpError(ERROR_CODES.get(code, "internal"), f"RpcError {code}: {text}")
            status = await self._call("awaitRpc", RpcStatus, room=request.room, id=status.id)
        return PerformRpcResponse(payload=status.payload)

    # --- at the owner of the room ---

    def _start(self, call: OperationCall) -> RpcStatus:
        """Send a request to a participant. The sender is the operator, and the caller needs the same rights as for SendData."""
        body, room = call.body, self._administration.find_room(call.path["room"])
        require_data_rights(call.caller, room)
        target = room.find_participant(body.identity)
        if target is None or (target.hidden and is_person(call.caller)):
            raise ProtocolError("not_found", NOT_IN_ROOM)
        if target.peer not in data_clients(room):
            raise ProtocolError("wrong_state", "the participant is no LiveKit client")
        if "data" not in target.transport_rights.sends:
            raise ProtocolError("wrong_state", "the participant could not answer, because it may not publish data")
        in_room = sum(other.room == room.id for other in self._calls.values())
        if in_room >= MAX_ROOM_CALLS or len(self._calls) >= MAX_CALLS:
            raise ProtocolError(
                "limit", f"at most {MAX_ROOM_CALLS} calls can wait in a room, and {MAX_CALLS} at a node"
            )
        id, deadline = self._sessions.new_id("rpc"), self._sessions.now() + body.timeout_ms / 1000
        expiry = self._sessions.timers.call_at(deadline + RESULT_SECONDS, partial(self._calls.pop, id))
        self._calls[id] = _Call(room.id, target.peer, RpcStatus(id), deadline, expiry)
        request = RpcRequest(
            id=id, method=body.method, payload=body.payload, response_timeout_ms=body.timeout_ms, version=1
        )
        packet = DataPacket(participant_identity=OPERATOR.identity, rpc_request=request)
        self._delivery.send(room, [target.peer], Packet(packet.SerializeToString()))
        return RpcStatus(id)

    async def _poll(self, request: OperationCall) -> RpcStatus:
        """Return the state of a call when it has ended, or after POLL_SECONDS. An outcome is returned only once."""
        call = self._calls.get(request.path["id"])
        if call is None:
            raise ProtocolError("unavailable", "the room has moved to another node during the call")
        with suppress(TimeoutError):
            async with asyncio.timeout(min(POLL_SECONDS, call.deadline - self._sessions.now())):
                await call.answered.wait()
        if not call.answered.is_set():
            room = self._sessions.rooms.get(call.room)
            if room is None or call.peer not in room.participants:
                call.status.error = 1503, "Recipient disconnected"
            elif self._sessions.now() >= call.deadline:
                call.status.error = 1502, "Response timeout"
            else:
                return call.status
        call.expiry.cancel()
        self._calls.pop(call.status.id, None)
        return call.status

    def _intercept(self, sender: Participant, packet: DataPacket) -> bool:
        """Return whether a packet acknowledges or answers a server's call to its sender, and record the answer."""
        response = packet.rpc_response
        call = self._calls.get(response.request_id or packet.rpc_ack.request_id)
        if call is None or call.peer != sender.peer:
            return False
        if response.request_id and not call.answered.is_set():
            match response.WhichOneof("value"):
                case "error":
                    error = response.error
                    call.status.error = error.code, f"{error.message} ({error.data})" if error.data else error.message
                case "compressed_payload":
                    call.status.error = 1500, "The response is compressed, although the request has version 1"
                case _:
                    call.status.payload = response.payload
            call.answered.set()
        return True
