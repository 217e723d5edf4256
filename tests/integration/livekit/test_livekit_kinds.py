"""Kinds of participants in LiveKit's rooms: how they are described, and which of them count."""

from typing import Any

import pytest
from livekit import api
from livekit.protocol.models import ParticipantInfo
from livekit.protocol.rtc import RequestResponse, UpdateParticipantMetadata

from harness.apps.webhook_receiver import webhook_receiver
from harness.livekit.raw_client import joined, receive, send
from harness.livekit.server_sdks import http_url
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from palaver.server import make_token


def token(identity: str, **claims: Any) -> str:
    return make_token(KEY_ID, SECRET, identity, "r", **claims)


@pytest.mark.parametrize(
    ("claims", "count"),
    [
        *(({"kind": kind}, 2) for kind in ("standard", "ingress", "sip", "connector", "bridge")),
        *((claims, 1) for claims in ({"kind": "AGENT"}, {"kind": "egress"}, {"agent": True}, {"recorder": True})),
    ],
    ids=str,
)
async def test_livekit_clients_api_and_webhooks_count_all_kinds_but_agents_and_recorders(
    claims: dict[str, Any], count: int
) -> None:
    async with (
        webhook_receiver() as hook,
        running_node(
            doors={"livekit": True}, webhooks={"urls": (hook.url,), "key": KEY_ID, "format": "livekit"}
        ) as node,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
        joined(node, token("other", roomConfig={"maxParticipants": count}, **claims)),
        joined(node, token("ada")) as ada,
    ):
        response = (await receive(ada, "join")).join
        (room,) = (await server.room.list_rooms(api.ListRoomsRequest())).rooms
        event = (await hook.wait_for_events(taken=3))[2]
        assert response.room.num_participants == room.num_participants == event["room"]["numParticipants"] == count
        if "kind" in claims:
            assert ParticipantInfo.Kind.Name(response.other_participants[0].kind) == claims["kind"].upper()


async def test_livekit_participant_has_the_kind_details_of_its_token_and_a_growing_version() -> None:
    async with (
        webhook_receiver() as hook,
        running_node(
            doors={"livekit": True}, webhooks={"urls": (hook.url,), "key": KEY_ID, "format": "livekit"}
        ) as node,
        api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as server,
        joined(
            node, token("camera", canUpdateOwnMetadata=True, kind="bridge", kindDetails=["bridge_rtsp", "unknown"])
        ) as camera,
    ):
        own = (await receive(camera, "join")).join.participant
        await send(
            camera, update_metadata=UpdateParticipantMetadata(attributes={"lk.kind_details": "forwarded"}, request_id=1)
        )
        assert (await receive(camera, "request_response")).request_response.reason == RequestResponse.NOT_ALLOWED
        (listed,) = (await server.room.list_participants(api.ListParticipantsRequest(room="r"))).participants
        updated = await server.room.update_participant(
            api.UpdateParticipantRequest(room="r", identity="camera", name="Door")
        )
        for info in own, listed, updated:
            assert (info.kind_details, info.attributes) == ([ParticipantInfo.BRIDGE_RTSP], {})
        announced = (await hook.wait_for_events(taken=2))[1]["participant"]
        assert announced["kindDetails"] == ["BRIDGE_RTSP"]
        assert 0 < announced["version"] <= listed.version < updated.version
