"""`RoomService.PerformRpc` ends with the participant's response, or with an error that says why there is none."""

import asyncio
from typing import Any

import pytest
from livekit.protocol.models import DataPacket
from livekit.protocol.room import PerformRpcRequest, PerformRpcResponse
from msgspec.structs import replace

from harness.livekit.packets import SERVER, Packets
from harness.suite.waiting import wait_until
from palaver.admin import AdminApi
from palaver.doors.livekit import server_rpc
from palaver.doors.livekit.room_service import AdminApiClient
from palaver.doors.livekit.server_rpc import ServerRpc
from palaver.doors.livekit.twirp import TwirpError
from palaver.rooms.rights import Claims


class Server(Packets):
    def __init__(self) -> None:
        super().__init__()
        self._rpc = ServerRpc(AdminApiClient(lambda request: api.execute(request)), self.stage.plane, self.router)
        api = AdminApi(self._rpc.operations, self.stage.plane.sessions.deliver_all)

    async def call(self, claims: Claims = SERVER, **fields: Any) -> PerformRpcResponse:
        fields = {"room": "room", "destination_identity": "bob", "method": "greet"} | fields
        return await self._rpc.perform_rpc(PerformRpcRequest(**fields), claims)

    async def start(self) -> tuple[asyncio.Task[PerformRpcResponse], str]:
        """Start a call to Bob. Return the call and the id of its request."""
        call = asyncio.create_task(self.call())
        await wait_until(lambda: self.media.sent)
        return call, self.media.sent.pop()[2].rpc_request.id


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Server:
    monkeypatch.setattr(server_rpc, "POLL_SECONDS", 0.001)
    return Server()


async def test_livekit_perform_rpc_accepts_a_response_only_from_the_called_participant(server: Server) -> None:
    call, id = await server.start()
    forged = DataPacket(destination_identities=["operator"], rpc_response={"request_id": id, "payload": "forged"})
    server.send(server.alice, forged)
    server.send(server.bob, DataPacket(rpc_ack={"request_id": id}))
    server.send(server.bob, DataPacket(rpc_response={"request_id": id, "payload": ""}))
    assert ((await call).payload, server.media.sent) == ("", [])


@pytest.mark.parametrize(
    ("end", "code", "text"),
    [
        ("error", "internal", "RpcError 7: sold out"),
        ("timeout", "deadline_exceeded", "RpcError 1502"),
        ("leave", "unavailable", "RpcError 1503"),
    ],
)
async def test_livekit_perform_rpc_fails_if_the_participant_returns_an_error_times_out_or_leaves(
    server: Server, end: str, code: str, text: str
) -> None:
    call, id = await server.start()
    if end == "error":
        error = {"code": 7, "message": "sold out"}
        server.send(server.bob, DataPacket(rpc_response={"request_id": id, "error": error}))
    elif end == "timeout":
        server.stage.advance(11)
    else:
        server.bob.call("leave")
    with pytest.raises(TwirpError, match=text) as raised:
        await call
    assert raised.value.code == code


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"destination_identity": ""}, "invalid_argument"),
        ({"payload": "x" * 15_361}, "invalid_argument"),
        ({"response_timeout_ms": 300_001}, "invalid_argument"),
        ({"destination_identity": "nobody"}, "not_found"),
        ({"destination_identity": "carol"}, "failed_precondition"),
        ({"room": "other"}, "unauthenticated"),
        (
            {"claims": replace(SERVER, identity="mia", grants=replace(SERVER.grants, can_publish_data=False))},
            "permission_denied",
        ),
    ],
)
async def test_livekit_perform_rpc_refuses_an_invalid_request_without_sending_a_packet(
    server: Server, fields: dict[str, Any], code: str
) -> None:
    with pytest.raises(TwirpError) as raised:
        await server.call(**fields)
    assert (raised.value.code, server.media.sent) == (code, [])


async def test_pending_livekit_rpc_calls_per_room_are_limited(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_rpc, "MAX_ROOM_CALLS", 1)
    call, id = await server.start()
    with pytest.raises(TwirpError, match="at most 1 calls"):
        await server.call()
    server.send(server.bob, DataPacket(rpc_response={"request_id": id, "payload": "done"}))
    await call
    call, _ = await server.start()
    call.cancel()
