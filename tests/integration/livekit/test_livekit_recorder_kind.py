"""The kind of a node's recorder, by which applications such as OpenVidu Meet tell the recorder from people."""

from pathlib import Path

from aiohttp import web
from livekit import api

from harness.apps.web_app import serve_application
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import wait_until
from palaver.client import connect


async def test_recorder_has_the_kind_egress_in_webhooks_and_the_server_api(tmp_path: Path) -> None:
    receiver = api.WebhookReceiver(api.TokenVerifier(KEY_ID, SECRET))
    token = api.AccessToken(KEY_ID, SECRET).with_identity("ada")
    token.with_grants(api.VideoGrants(room_join=True, room="garden"))
    kinds = {}

    async def receive(request: web.Request) -> web.Response:
        event = receiver.receive(await request.text(), request.headers["Authorization"])
        if event.participant.identity != "ada":
            kinds[event.event] = event.participant.kind
        return web.Response()

    async with (
        serve_application(web.post("/events", receive)) as application,
        running_node(
            doors={"livekit": True},
            recording={"folder": str(tmp_path)},
            webhooks={"urls": (f"{application}/events",), "key": KEY_ID, "format": "livekit"},
        ) as node,
        api.LiveKitAPI(node.url.removesuffix("/v1"), KEY_ID, SECRET) as livekit,
        connect(node.url, token.to_jwt()) as ada,
    ):
        await ada.join("garden")
        request = api.RoomCompositeEgressRequest(room_name="garden", file_outputs=[api.EncodedFileOutput()])
        egress = await livekit.egress.start_room_composite_egress(request)
        await wait_until(lambda: "participant_joined" in kinds, "the recorder has joined")
        listed = (await livekit.room.list_participants(api.ListParticipantsRequest(room="garden"))).participants
        await livekit.egress.stop_egress(api.StopEgressRequest(egress_id=egress.egress_id))
        await wait_until(lambda: "participant_left" in kinds, "the recorder has left")

    assert kinds["participant_joined"] == kinds["participant_left"] == api.ParticipantInfo.EGRESS
    assert {participant.kind for participant in listed} == {api.ParticipantInfo.STANDARD, api.ParticipantInfo.EGRESS}
