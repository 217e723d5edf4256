"""Invalid and unauthorized requests to LiveKit's server APIs get errors in Twirp's form."""

import io
import json
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
import pytest
from livekit.protocol.agent_dispatch import JRP_NEVER, CreateAgentDispatchRequest
from livekit.protocol.models import ParticipantInfo, TrackSource
from livekit.protocol.room import (
    CreateRoomRequest,
    ListRoomsRequest,
    ListRoomsResponse,
    MuteRoomTrackRequest,
    RoomParticipantIdentity,
    SendDataRequest,
    UpdateParticipantRequest,
)

from harness.clients.raw_client import connected_client, joined_client
from harness.livekit.server_api import call_api, server_token
from harness.livekit.server_sdks import http_url
from harness.processes.node import RunningNode, running_node
from palaver.admin.open_rooms import OpenRoomLister
from palaver.admin.requests import AdminRequest
from palaver.doors.livekit.agent_dispatch import AgentDispatchService
from palaver.doors.livekit.room_service import AdminApiClient, RoomService
from palaver.doors.server import MAX_BODY_BYTES
from palaver.features.agents.jobs import jobs_of
from palaver.signaling.administration import OPERATOR

PROTOBUF = "application/protobuf"


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True}, media={"embedded": False}) as running:
        yield running


async def post(
    node: RunningNode, method: str, body: bytes, token: str, kind: str = PROTOBUF, verb: str = "POST"
) -> tuple[int, str]:
    """Return the status and the error code of a request."""
    headers = {"Authorization": f"Bearer {token}", "Content-Type": kind}
    url = f"{http_url(node)}/twirp/{method}"
    async with (
        aiohttp.ClientSession() as http,
        http.request(verb, url, data=io.BytesIO(body), headers=headers) as response,
    ):
        answer = await response.read()
        return response.status, "" if response.status == 200 else json.loads(answer)["code"]


LIST = ListRoomsRequest(names=["a", "b"]).SerializeToString()


@pytest.mark.parametrize(
    ("method", "body", "request_options", "error"),
    [
        ("livekit.RoomService/ListRooms", LIST, {}, (200, "")),
        ("livekit.RoomService/ListRooms", b'{"names": [], "new": 1}', {"kind": "application/json"}, (200, "")),
        ("livekit.RoomService/ListRooms", LIST, {"kind": "text/plain"}, (404, "bad_route")),
        ("livekit.RoomService/ListRooms", LIST, {"verb": "PUT"}, (404, "bad_route")),
        ("livekit.RoomService/ListRooms", LIST[:-1], {}, (400, "malformed")),
        ("livekit.RoomService/ListRooms", b"[", {"kind": "application/json"}, (400, "malformed")),
        ("livekit.RoomService/ListRooms", b"\xff", {"kind": "application/json"}, (400, "malformed")),
        ("livekit.RoomService/ListRooms", b"\n" * (MAX_BODY_BYTES + 1), {}, (400, "invalid_argument")),
        ("livekit.RoomService/ForwardParticipant", b"", {}, (501, "unimplemented")),
        ("livekit.Egress/StartWebEgress", b"", {}, (501, "unimplemented")),
        ("other.RoomService/ListRooms", LIST, {}, (404, "bad_route")),
        ("livekit.RoomService", LIST, {}, (404, "bad_route")),
    ],
)
async def test_livekit_api_request_gets_a_response_or_a_twirp_error(
    node: RunningNode, method: str, body: bytes, request_options: dict[str, str], error: tuple[int, str]
) -> None:
    assert await post(node, method, body, server_token(roomList=True), **request_options) == error


async def test_livekit_api_accepts_a_server_url_with_a_trailing_slash(node: RunningNode) -> None:
    headers = {"Authorization": f"Bearer {server_token(roomList=True)}"}
    url = f"{http_url(node)}//twirp/livekit.RoomService/ListRooms"
    async with aiohttp.request("POST", url, json={}, headers=headers) as response:
        assert await response.json() == {"rooms": []}


async def test_livekit_api_allows_cross_origin_requests(node: RunningNode) -> None:
    url, origin = f"{http_url(node)}/twirp/livekit.RoomService/ListRooms", {"Origin": "https://app.example.org"}
    async with aiohttp.request("OPTIONS", url, headers=origin) as preflight:
        assert (preflight.status, preflight.headers["Access-Control-Allow-Origin"]) == (204, "*")
        assert "authorization" in preflight.headers["Access-Control-Allow-Headers"]
    for token, status in ((server_token(roomList=True), 200), ("", 401)):
        headers = origin | {"Authorization": f"Bearer {token}"}
        async with aiohttp.request("POST", url, json={}, headers=headers) as response:
            assert (response.status, response.headers["Access-Control-Allow-Origin"]) == (status, "*")


async def test_each_livekit_room_service_method_requires_its_token_grant(node: RunningNode) -> None:
    create = CreateRoomRequest(name="demo").SerializeToString()
    participant = RoomParticipantIdentity(room="demo", identity="alice").SerializeToString()
    refused = (401, "unauthenticated")
    for method, body, token, answer in (
        ("CreateRoom", create, server_token(roomList=True, roomAdmin=True, room="demo"), refused),
        ("CreateRoom", create, server_token("another secret of more than 32 bytes", roomCreate=True), refused),
        ("CreateRoom", create, server_token(ttl=-3600, roomCreate=True), refused),
        ("CreateRoom", create, "", refused),
        ("CreateRoom", create, server_token(roomCreate=True), (200, "")),
        ("CreateRoom", b"", server_token(roomCreate=True), (400, "invalid_argument")),
        ("ListRooms", b"", server_token(roomCreate=True), refused),
        ("GetParticipant", participant, server_token(roomAdmin=True), refused),
        ("GetParticipant", participant, server_token(roomAdmin=True, room="other"), refused),
        ("GetParticipant", participant, server_token(roomAdmin=True, room="demo"), (404, "not_found")),
    ):
        assert await post(node, f"livekit.RoomService/{method}", body, token) == answer, (method, token)


async def test_livekit_send_data_to_a_room_that_is_not_open_gets_not_found(node: RunningNode) -> None:
    body = SendDataRequest(room="demo", data=b"hello").SerializeToString()
    token = server_token(roomAdmin=True, room="demo")
    assert await post(node, "livekit.RoomService/SendData", body, token) == (404, "not_found")


async def test_livekit_mute_published_track_gets_not_found_for_a_data_producer(node: RunningNode) -> None:
    async with joined_client(node, "ada", "demo") as ada:
        await ada.call("createProducer", id="cursor", transport="t", kind="data", source="data")
        body = MuteRoomTrackRequest(room="demo", identity="ada", track_sid="TR_cursor").SerializeToString()
        token = server_token(roomAdmin=True, room="demo")
        answer = await post(node, "livekit.RoomService/MutePublishedTrack", body, token)
        assert answer == (404, "not_found")


async def test_demoted_moderator_cannot_administer_the_room_through_the_livekit_api(node: RunningNode) -> None:
    token = node.token("mona", "demo", role="moderator")
    body = RoomParticipantIdentity(room="demo", identity="olga").SerializeToString()
    async with joined_client(node, "olga", "demo", role="owner") as olga:
        async with joined_client(node, "mona", "demo", role="moderator"):
            assert await post(node, "livekit.RoomService/GetParticipant", body, token) == (200, "")
            peer = node.node.plane.sessions.rooms["demo"].peer_of["mona"]
            await olga.call("setRole", peer=peer, role="participant")
        for held in token, node.token("mona", "demo", role="moderator"):
            assert await post(node, "livekit.RoomService/GetParticipant", body, held) == (401, "unauthenticated")


async def test_banned_moderator_cannot_administer_the_room_through_the_livekit_api(node: RunningNode) -> None:
    token = node.token("mona", "demo", role="moderator")
    body = CreateAgentDispatchRequest(room="demo", agent_name="helper").SerializeToString()
    node.node.plane.administration.ban("mona", "demo", None, "", OPERATOR)
    answer = await post(node, "livekit.AgentDispatchService/CreateDispatch", body, token)
    assert answer == (401, "unauthenticated")


async def test_token_for_one_room_cannot_register_livekit_agent_workers(node: RunningNode) -> None:
    async with aiohttp.ClientSession() as http:
        headers = {"Authorization": f"Bearer {server_token(agent=True, room='demo')}"}
        upgrade = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13"}
        headers |= upgrade | {"Sec-WebSocket-Key": "A" * 22 + "=="}
        async with http.get(f"{http_url(node)}/agent", headers=headers) as response:
            assert (response.status, "without a room" in await response.text()) == (401, True)


async def test_livekit_server_token_without_an_identity_cannot_join_a_room(node: RunningNode) -> None:
    async with aiohttp.ClientSession() as http, http.ws_connect(node.url, protocols=["palaver.v1"]) as socket:
        params = {"room": "demo", "token": server_token(roomJoin=True, roomCreate=True)}
        await socket.send_json({"jsonrpc": "2.0", "id": 1, "method": "join", "params": params})
        assert (await socket.receive_json())["error"]["data"]["reason"] == "token_invalid"


@pytest.mark.parametrize(
    ("permission", "is_hidden", "named"),
    [
        ({"hidden": True}, False, b"permission.hidden"),
        ({}, True, b"permission.hidden"),
        ({"recorder": True}, False, b"permission.recorder"),
        ({"can_publish": True, "can_publish_sources": [TrackSource.UNKNOWN]}, False, b"can_publish_sources"),
        ({"can_publish_sources": [TrackSource.CAMERA, 17]}, False, b"can_publish_sources"),
        ({"hidden": True}, True, None),
    ],
)
async def test_livekit_update_participant_refuses_and_names_a_permission_that_cannot_take_effect(
    node: RunningNode, permission: dict[str, Any], is_hidden: bool, named: bytes | None
) -> None:
    async with connected_client(node.url) as ada:
        await ada.call("join", room="demo", token=node.token("ada", hidden=is_hidden))
        request = UpdateParticipantRequest(room="demo", identity="ada", permission=permission)
        code, body = await call_api(node, server_token(roomAdmin=True, room="demo"), "UpdateParticipant", request)
    assert code == ("ok" if named is None else "invalid_argument")
    assert named is None or named in body


async def test_livekit_room_service_reports_room_timeouts_publisher_counts_and_join_times(node: RunningNode) -> None:
    token = server_token(roomCreate=True, roomList=True, roomAdmin=True, room="demo")
    await call_api(node, token, "CreateRoom", CreateRoomRequest(name="demo", empty_timeout=70, departure_timeout=7))
    async with joined_client(node, "ada", "demo") as ada, joined_client(node, "bob", "demo"):
        await ada.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
        (room,) = ListRoomsResponse.FromString(
            (await call_api(node, token, "ListRooms", ListRoomsRequest())).body
        ).rooms
        assert (room.empty_timeout, room.departure_timeout, room.num_participants, room.num_publishers) == (70, 7, 2, 1)
        reply = await call_api(node, token, "GetParticipant", RoomParticipantIdentity(room="demo", identity="ada"))
        participant = ParticipantInfo.FromString(reply.body)
        assert participant.joined_at == participant.joined_at_ms // 1000 >= room.creation_time


async def test_repeated_livekit_create_room_dispatches_the_agents_of_the_room_only_once(node: RunningNode) -> None:
    agents = [{"agent_name": "tutor", "metadata": "maths", "restart_policy": JRP_NEVER}, {"agent_name": "scribe"}]
    for _ in range(2):
        request = CreateRoomRequest(name="demo", agents=agents)
        assert (await call_api(node, server_token(roomCreate=True), "CreateRoom", request)).code == "ok"
    jobs = jobs_of(node.node.plane.sessions.rooms["demo"]).values()
    assert [(job.agent, job.metadata, job.restart) for job in jobs] == [("tutor", "maths", False), ("scribe", "", True)]


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"egress": {"tracks": {}}}, b"egress.tracks"),
        ({"room_preset": "class"}, b"room_preset"),
        ({"agents": [{"attributes": {"a": "b"}}]}, b"attributes"),
        ({"agents": [{}] * 33}, b"32 agents"),
    ],
)
async def test_livekit_create_room_refuses_unsupported_features(
    node: RunningNode, fields: dict[str, Any], named: bytes
) -> None:
    code, body = await call_api(
        node, server_token(roomCreate=True), "CreateRoom", CreateRoomRequest(name="demo", **fields)
    )
    assert (code, named in body, node.node.plane.sessions.rooms) == ("invalid_argument", True, {})


async def test_livekit_api_hides_and_refuses_the_room_names_reserved_for_agent_workers(node: RunningNode) -> None:
    name = "agents:bot"
    token = server_token(roomList=True, roomCreate=True, roomAdmin=True, room=name)
    execute = node.node.admin_service.door_api.execute
    admin = AdminApiClient(execute)
    methods = RoomService(admin, OpenRoomLister(execute)).methods | AgentDispatchService(admin).methods
    async with connected_client(node.url) as worker:
        await worker.call("join", room=name, token=node.token("worker", agent=True, hidden=True))
        assert await call_api(node, token, "ListRooms", methods.pop("ListRooms").request()) == ("ok", b"")
        for method, (kind, *_) in methods.items():
            request = kind(name=name) if method == "CreateRoom" else kind(room=name)
            code, body = await call_api(node, token, method, request)
            assert (code, b"reserved" in body) == ("invalid_argument", True), method


async def test_message_sent_through_the_admin_api_has_the_same_json_nesting_limit_as_client_messages(
    node: RunningNode,
) -> None:
    async with joined_client(node, "ada", "demo") as ada:
        for depth, status in ((30, 200), (31, 400), (900, 400)):
            body = b'{"topic": "t", "data": %b}' % (b"[" * depth + b"]" * depth)
            request = AdminRequest("sendMessage", {"room": "demo"}, {}, body)
            assert (await node.node.admin_service.door_api.execute(request)).status == status
        assert "error" in await ada.ask("sendMessage", topic="t", data=json.loads("[" * 31 + "]" * 31))
