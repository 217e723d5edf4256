"""Data tracks of LiveKit clients reach their subscribers unchanged, and only those who may receive them."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
from aiohttp import ClientWebSocketResponse
from livekit.protocol.models import DataTrackInfo, Encryption, ParticipantInfo
from livekit.protocol.room import RoomParticipantIdentity, UpdateParticipantRequest
from livekit.protocol.rtc import RequestResponse

from harness.livekit.balancer import balancer
from harness.livekit.client import python_client
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.scenarios import ROOM, deliver_frame, join, livekit_url
from harness.livekit.server_api import call_api, server_token, two_nodes
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import wait_until
from palaver.doors.livekit.data_track_router import new_data_track_id


async def test_encrypted_livekit_data_track_frames_arrive_across_nodes_and_after_a_resume() -> None:
    async with (
        two_nodes(media={}, rooms={}) as nodes,
        python_client() as lena,
        python_client(has_two_connections=True) as mike,
        balancer(*map(livekit_url, nodes)) as proxy,
    ):
        await join(lena, nodes[0], "lena", url=proxy.url, sharedKey="secret")
        await lena.run("publish_data_track", "pose")
        await join(mike, nodes[0], "mike", url=proxy.url, sharedKey="secret")
        await lena.run("publish_data_track", "depth")
        await mike.run("publish_data_track", "steering")
        await deliver_frame(lena, mike, "pose", 64)
        await deliver_frame(lena, mike, "depth", 196_000)
        await deliver_frame(mike, lena, "steering", 64)
        proxy.cut()
        for client in (lena, mike):
            await client.until(lambda state: state["log"] == ["reconnecting", "reconnected"], "has resumed")
        await deliver_frame(lena, mike, "pose", 64)
        await lena.run("unpublish_data_track", "pose")
        await mike.until(lambda state: [*state["dataTracks"]] == ["depth"], "sees the end of the track")
        await lena.run("say", "hello", "chat", [], True)
        await mike.until(lambda state: state["messages"] == [["lena", "chat", "hello"]], "gets a data packet")


@pytest.fixture
async def node() -> AsyncIterator[RunningNode]:
    async with running_node(doors={"livekit": True}) as node:
        yield node


async def publish(socket: ClientWebSocketResponse, **fields: Any) -> DataTrackInfo:
    await send(socket, publish_data_track_request={"pub_handle": 1, "name": "pose"} | fields)
    return (await receive(socket, "publish_data_track_response")).publish_data_track_response.info


async def refusal(socket: ClientWebSocketResponse, **request: Any) -> str:
    await send(socket, **request)
    return RequestResponse.Reason.Name((await receive(socket, "request_response")).request_response.reason)


async def subscribed(socket: ClientWebSocketResponse) -> list[str]:
    """Return the tracks in the next message with handles."""
    handles = (await receive(socket, "data_track_subscriber_handles")).data_track_subscriber_handles
    return [track.track_sid for track in handles.sub_handles.values()]


async def subscribe(socket: ClientWebSocketResponse, sid: str, is_wanted: bool = True) -> list[str]:
    await send(socket, update_data_subscription={"updates": [{"track_sid": sid, "subscribe": is_wanted}]})
    return await subscribed(socket)


def subscribers(node: RunningNode) -> int:
    return sum(len(producer.consumers) for producer in node.node.plane.sessions.rooms[ROOM].media.producers)


async def test_invalid_and_forbidden_livekit_data_track_requests_get_an_error(node: RunningNode) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann:
        await publish(ann)
        for fields, reason in (
            ({"pub_handle": 0}, "INVALID_HANDLE"),
            ({"pub_handle": 1 << 16}, "INVALID_HANDLE"),
            ({"pub_handle": 1}, "DUPLICATE_HANDLE"),
            ({"name": ""}, "INVALID_NAME"),
            ({"name": "x" * 257}, "INVALID_NAME"),
            ({"name": "pose"}, "DUPLICATE_NAME"),
            ({"encryption": Encryption.CUSTOM}, "UNSUPPORTED_TYPE"),
            ({"schema": {"name": "x" * 1000}}, "INVALID_REQUEST"),
        ):
            assert await refusal(ann, publish_data_track_request={"pub_handle": 2, "name": "new"} | fields) == reason
        assert await refusal(ann, unpublish_data_track_request={"pub_handle": 2}) == "NOT_FOUND"
        for request in ("store_data_blob_request", "get_data_blob_request"):
            assert await refusal(ann, **{request: {"request_id": 1}}) == "NOT_ALLOWED"
    for grants in ({"canPublishData": False}, {"hidden": True}):
        async with joined(node, node.token("bob", ROOM, **grants)) as bob:
            assert await refusal(bob, publish_data_track_request={"pub_handle": 1, "name": "pose"}) == "NOT_ALLOWED"


async def test_livekit_data_track_info_reaches_other_participants_and_the_server_api_unchanged(
    node: RunningNode,
) -> None:
    fields = {"name": "line\nbreak", "schema": {"name": "Pose"}, "frame_encoding": {"custom": "raw"}}
    async with joined(node, node.token("ann", ROOM)) as ann:
        info = await publish(ann, encryption=Encryption.GCM, **fields)
        assert info == DataTrackInfo(sid=info.sid, pub_handle=1, encryption=Encryption.GCM, **fields)
        async with joined(node, node.token("bob", ROOM), "/rtc?auto_subscribe_data_track=1") as bob:
            assert [*(await receive(bob, "join")).join.other_participants[0].data_tracks] == [info]
            assert await subscribed(bob) == [info.sid]
        request = RoomParticipantIdentity(room=ROOM, identity="ann")
        reply = await call_api(node, server_token(roomAdmin=True, room=ROOM), "GetParticipant", request)
        assert [*ParticipantInfo.FromString(reply.body).data_tracks] == [info]


async def test_livekit_data_tracks_and_subscriptions_follow_changed_permissions(node: RunningNode) -> None:
    async def permit(identity: str, **permission: bool) -> None:
        request = UpdateParticipantRequest(room=ROOM, identity=identity, permission=permission)
        assert (
            await call_api(node, server_token(roomAdmin=True, room=ROOM), "UpdateParticipant", request)
        ).code == "ok"

    async with joined(node, node.token("ann", ROOM)) as ann, joined(node, node.token("bob", ROOM)) as bob:
        info = await publish(ann)
        await receive(bob, "update", lambda message: bool(message.update.participants[0].data_tracks))
        assert await subscribe(bob, info.sid) == [info.sid]
        await permit("bob", can_subscribe=False)
        assert (await subscribed(bob), subscribers(node)) == ([], 0)
        await permit("bob", can_subscribe=True)
        await wait_until(lambda: subscribers(node) == 1)
        permissions = [{"participant_identity": "carol", "track_sids": [info.sid]}]
        await send(ann, subscription_permission={"track_permissions": permissions})
        await wait_until(lambda: subscribers(node) == 0)
        await send(ann, ping=1)
        await receive(ann, "pong")
        for identity, tracks in (("carol", [info]), ("dave", [])):
            async with joined(node, node.token(identity, ROOM)) as other:
                assert [*(await receive(other, "join")).join.other_participants[0].data_tracks] == tracks
        await permit("ann", can_publish_data=False)
        assert (await receive(ann, "unpublish_data_track_response")).unpublish_data_track_response.info == info


async def test_resumed_livekit_client_can_unsubscribe_from_a_data_track_and_restore_its_own_lost_one(
    node: RunningNode,
) -> None:
    async with joined(node, node.token("ann", ROOM)) as ann:
        info = await publish(ann)
        async with joined(node, node.token("bob", ROOM)) as bob:
            sid = (await receive(bob, "join")).join.participant.sid
            token = (await receive(bob, "refresh_token")).refresh_token
            await subscribe(bob, info.sid)
        async with joined(node, token, f"/rtc?reconnect=1&sid={sid}") as bob:
            lost = DataTrackInfo(sid=new_data_track_id(7), pub_handle=7, name="lost")
            await send(bob, sync_state={"publish_data_tracks": [{"info": lost}]})
            await receive(ann, "update", lambda message: [*message.update.participants[0].data_tracks] == [lost])
            assert subscribers(node) == 1
            assert (await subscribe(bob, info.sid, is_wanted=False), subscribers(node)) == ([], 0)
