"""What LiveKit clients learn of the room and of each other, and the parameters with which they join."""

import asyncio
import base64
import socket
import time
from collections.abc import AsyncIterator
from urllib.parse import urlsplit

import jwt
import pytest
from aiohttp import WSServerHandshakeError
from livekit import api
from livekit.protocol.models import ClientInfo, DisconnectReason, ParticipantPermission, SubscriptionError
from livekit.protocol.rtc import LeaveRequest, RequestResponse, SignalResponse, StreamState

from harness.clients.entrances import LIVEKIT
from harness.livekit.client import python_client
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.scenarios import ROOM, join, ours
from harness.livekit.server_api import call_api, server_token
from harness.livekit.server_sdks import http_url
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True}, node={"region": "north"}) as running:
        yield running


def consumer_of(node: RunningNode, identity: str):
    return next(iter(node.node.plane.sessions.rooms[ROOM].find_participant(identity).consumers.values()), None)


async def test_livekit_python_sdk_gets_participant_details_and_can_send_large_rpcs(node: RunningNode) -> None:
    async with python_client() as lena, python_client() as otto:
        before = time.time()
        await join(lena, node, "lena")
        between = time.time()
        await join(otto, node, "otto", grants={"canPublish": False, "canPublishData": True})
        for client in (lena, otto):
            state = await client.until(lambda state: state["size"] == 2, "the room counts both")
            first, second = (state["participants"][identity] for identity in ("lena", "otto"))
            assert before - 0.001 <= first["joinedAt"] <= between <= second["joinedAt"] + 0.001
            assert (first["canPublish"], second["canPublish"]) == (True, False)
        await lena.until(
            lambda state: all(who["quality"] != "QUALITY_UNKNOWN" for who in state["participants"].values()),
            "knows its own connection quality and that of the other",
        )
        # Beyond 15 KiB, the SDK calls only a participant whose `client_protocol` promises RPC as a stream.
        assert await lena.run("call", "otto", "x" * 40_000) == "lena says " + "x" * 40_000


async def test_livekit_clients_see_the_permission_changes_and_disconnect_reasons_of_other_participants(
    node: RunningNode,
) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann, joined(node, node.token("ben", ROOM)) as ben:
        await receive(ann, "update")
        permission = ParticipantPermission(can_subscribe=True)
        request = api.UpdateParticipantRequest(
            room=ROOM, identity="ben", permission=permission, name="Ben", metadata="host"
        )
        assert (
            await call_api(node, server_token(room=ROOM, roomAdmin=True), "UpdateParticipant", request)
        ).code == "ok"
        await receive(ann, "update", lambda message: message.update.participants[0].permission == permission)
        await send(ben, leave={})
        gone = await receive(ann, "update", lambda message: message.update.participants[0].disconnect_reason)
        (left,) = gone.update.participants
        assert (left.name, left.metadata, left.disconnect_reason) == ("Ben", "host", DisconnectReason.CLIENT_INITIATED)


async def test_livekit_join_response_gives_an_android_client_the_server_version_region_and_an_ice_server(
    node: RunningNode,
) -> None:
    async with joined(node, node.token("ann", ROOM), "/rtc?sdk=android") as ann:
        response = (await receive(ann, "join")).join
    assert response.server_version == response.server_info.version != ""
    assert response.server_region == "north"
    assert [list(server.urls) for server in response.ice_servers] == [["stun:127.0.0.1"]]
    assert (response.room.num_participants, abs(response.room.creation_time - time.time()) < 600) == (1, True)


async def test_query_parameters_of_a_livekit_join_take_effect_or_are_refused(node: RunningNode) -> None:
    attributes = base64.urlsafe_b64encode(b'{"seat": "7", "empty": ""}').decode()
    path = f"/rtc?attributes={attributes}&client_protocol=1&capabilities=CAP_PACKET_TRAILER,CAP_OF_TOMORROW"
    token = node.token("ann", ROOM, canUpdateOwnMetadata=True)
    async with joined(node, token, path), joined(node, node.token("ben", ROOM)) as ben:
        (ann,) = (await receive(ben, "join")).join.other_participants
    assert (ann.attributes, ann.client_protocol) == ({"seat": "7"}, 1)
    assert ann.capabilities == [ClientInfo.CAP_PACKET_TRAILER]
    restricted = node.token("cid", ROOM)
    for refused, status in ((path, 401), ("/rtc?attributes=x", 400), ("/rtc?publish=screen", 400)):
        with pytest.raises(WSServerHandshakeError) as error:
            async with joined(node, restricted, refused):
                pass
        assert error.value.status == status


async def test_livekit_client_without_the_grant_changes_no_name_metadata_or_attribute(node: RunningNode) -> None:
    grants = api.VideoGrants(room_join=True, room=ROOM)
    token = api.AccessToken(KEY_ID, SECRET).with_identity("eve").with_name("Eve").with_grants(grants).to_jwt()
    async with joined(node, token) as eve, api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server:
        assert not (await receive(eve, "join")).join.participant.permission.can_update_metadata
        for change in {"name": "Dr. Lee"}, {"metadata": "host"}, {"attributes": {"admin": "true"}}:
            await send(eve, update_metadata={**change, "request_id": 1})
            assert (await receive(eve, "request_response")).request_response.reason == RequestResponse.NOT_ALLOWED
        shown = await server.room.get_participant(api.RoomParticipantIdentity(room=ROOM, identity="eve"))
    assert (shown.name, shown.metadata, shown.attributes) == ("Eve", "", {})


async def test_refreshed_livekit_token_is_a_jwt_that_resumes_the_session(node: RunningNode) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann:
        sid = (await receive(ann, "join")).join.participant.sid
        token = (await receive(ann, "refresh_token")).refresh_token
    for _ in range(2):
        assert jwt.decode(token, SECRET, algorithms=["HS256"])["sub"] == "ann"
        async with joined(node, token, f"/rtc?reconnect=true&sid={sid}") as ann:
            await receive(ann, "reconnect")
            token = (await receive(ann, "refresh_token")).refresh_token


@pytest.mark.parametrize("has_grant", [False, True])
async def test_refreshed_livekit_token_carries_metadata_changes_by_the_server_and_permitted_own_changes(
    node: RunningNode, has_grant: bool
) -> None:
    grants = api.VideoGrants(room_join=True, room=ROOM, can_update_own_metadata=has_grant or None)
    token = api.AccessToken(KEY_ID, SECRET).with_identity("ann").with_grants(grants).with_metadata("old")
    async with joined(node, token.with_attributes({"team": "red", "seat": "1"}).to_jwt()) as ann:
        await send(ann, update_metadata={"attributes": {"mood": "calm"}, "request_id": 1})
        await receive(ann, "request_response")
        request = api.UpdateParticipantRequest(
            room=ROOM, identity="ann", name="Ann", metadata="new", attributes={"seat": ""}
        )
        await call_api(node, server_token(room=ROOM, roomAdmin=True), "UpdateParticipant", request)
        refreshed = (await receive(ann, "refresh_token")).refresh_token
        await send(ann, leave={})
    assert api.TokenVerifier(KEY_ID, SECRET).verify(refreshed).metadata == "new"
    async with joined(node, refreshed) as ann:
        own = (await receive(ann, "join")).join.participant
    assert (own.name, own.metadata) == ("Ann", "new")
    assert own.attributes == {"team": "red"} | ({"mood": "calm"} if has_grant else {})


async def test_livekit_subscriber_gets_stream_states_and_subscription_errors(node: RunningNode) -> None:
    async with ours(node, "otto") as otto, joined(node, node.token("ann", ROOM), "/rtc?adaptive_stream=1") as ann:
        await otto.call("createProducer", transport="t", kind="video", source="camera", id="cam")
        (stream,) = (await receive(ann, "stream_state_update")).stream_state_update.stream_states
        assert (stream.track_sid, stream.state) == ("TR_cam", StreamState.ACTIVE)
        consumer = consumer_of(node, "ann")
        assert consumer.spatial == 0
        await send(ann, track_setting={"track_sids": ["TR_cam"], "quality": "MEDIUM", "fps": 15, "priority": 1})
        await wait_until(lambda: (consumer.spatial, consumer.temporal, consumer.priority) == (1, 1, 255))

        report_layers = node.node.plane.media_reports.consumer_layers
        for spatial, state in ((-1, StreamState.PAUSED), (0, StreamState.ACTIVE)):
            report_layers(ROOM, consumer.media_id, spatial, 0, "line")
            assert (await receive(ann, "stream_state_update")).stream_state_update.stream_states[0].state == state
        report_layers(ROOM, consumer.media_id, -1, 0, "codec")
        await wait_until(lambda: consumer_of(node, "ann") is None)
        await send(ann, subscription={"track_sids": ["TR_gone"], "subscribe": True})
        responses = [(await receive(ann, "subscription_response")).subscription_response for _ in range(2)]
        assert {response.track_sid: response.err for response in responses} == {
            "TR_cam": SubscriptionError.SE_CODEC_UNSUPPORTED,
            "TR_gone": SubscriptionError.SE_TRACK_NOTFOUND,
        }


@pytest.mark.parametrize(
    ("scenario", "action"),
    [("migration", "RESUME"), ("node_failure", "RECONNECT"), ("server_leave", "DISCONNECT")],
)
async def test_livekit_simulate_request_makes_the_node_ask_the_client_to_reconnect_or_leave(
    node: RunningNode, scenario: str, action: str
) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann:
        await send(ann, simulate={scenario: True})
        assert LeaveRequest.Action.Name((await receive(ann, "leave")).leave.action) == action


@pytest.mark.parametrize(("protocol", "actions"), [(12, []), (13, [LeaveRequest.RESUME])])
async def test_draining_node_sends_leave_only_to_livekit_clients_that_would_resume_after_it(
    node: RunningNode, protocol: int, actions: list[int]
) -> None:
    async with joined(node, node.token("ann", ROOM), f"/rtc?protocol={protocol}") as ann:
        await receive(ann, "join")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            draining = asyncio.create_task(node.node.drain(0))
            messages = [SignalResponse.FromString(frame.data) async for frame in ann]
            await draining
        assert [message.leave.action for message in messages if message.HasField("leave")] == actions


async def test_livekit_join_abandoned_by_its_client_does_not_replace_the_existing_session(node: RunningNode) -> None:
    token, address = LIVEKIT.token(), urlsplit(node.url)
    async with joined(node, token) as client:
        await receive(client, "join")
        (room,) = node.node.plane.sessions.rooms.values()
        peers = set(room.participants)
        # Blocking calls keep the node from running, as if it were frozen.
        with socket.create_connection((address.hostname, address.port)) as abandoned:
            abandoned.sendall(LIVEKIT.request(token))
            abandoned.shutdown(socket.SHUT_WR)
            abandoned.setblocking(False)
            await asyncio.get_running_loop().sock_recv(abandoned, 100)
        assert set(room.participants) == peers
