"""An application creates an ingress with LiveKit's SDK, and a WHIP encoder publishes with its URL and stream key."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from livekit import api
from livekit.protocol.ingress import IngressState
from msgspec.structs import replace

from harness.apps.web_app import serve_application
from harness.clients.raw_client import connected_client
from harness.livekit.client import python_client
from harness.livekit.scenarios import ROOM, join
from harness.livekit.server_api import call_api, server_token, two_nodes
from harness.livekit.server_sdks import http_url
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.encoder import encoder
from harness.rtc.whip import ENCODER, ask, endpoint_url
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.doors.livekit import ingress_service
from palaver.doors.livekit.ingress_store import IngressStore, new_ingress

DOORS = {"livekit": True}
STREAM: dict[str, Any] = {"input_type": api.WHIP_INPUT, "room_name": ROOM, "participant_identity": "stage"}


@asynccontextmanager
async def ingress_api(node: RunningNode) -> AsyncIterator[Any]:
    async with api.LiveKitAPI(http_url(node), KEY_ID, SECRET) as livekit:
        yield livekit.ingress


async def test_livekit_ingress_from_ffmpeg_reaches_a_subscriber_and_sends_webhooks(tmp_path: Path) -> None:
    events: asyncio.Queue[api.WebhookEvent] = asyncio.Queue()

    async def receive(request: web.Request) -> web.Response:
        receiver = api.WebhookReceiver(api.TokenVerifier(KEY_ID, SECRET))
        event = receiver.receive(await request.text(), request.headers["Authorization"])
        if event.event.startswith("ingress"):
            events.put_nowait(event)
        return web.Response()

    async with serve_application(web.post("/hook", receive)) as application:
        webhooks = {"urls": (f"{application}/hook",), "key": KEY_ID, "format": "livekit"}
        async with (
            running_node(doors=DOORS, webhooks=webhooks) as node,
            ingress_api(node) as ingress,
            python_client() as lena,
        ):
            info = await ingress.create_ingress(api.CreateIngressRequest(**STREAM, participant_name="Stage"))
            await join(lena, node, "lena")
            async with encoder(info.url, info.stream_key, tmp_path):
                await lena.receives("stage", "video", "audio")
                (listed,) = (await ingress.list_ingress(api.ListIngressRequest(room_name=ROOM))).items
                assert (listed.state.status, len(listed.state.tracks)) == (IngressState.ENDPOINT_PUBLISHING, 2)
            for name in ("ingress_started", "ingress_ended"):
                event = await asyncio.wait_for(events.get(), TIMEOUT_SECONDS)
                assert (event.event, event.ingress_info.ingress_id) == (name, info.ingress_id)
                assert event.room.name == ROOM
                assert event.ingress_info.state.started_at == listed.state.started_at > 0
            (listed,) = (await ingress.list_ingress(api.ListIngressRequest())).items
            assert listed == info


async def test_livekit_ingress_changes_at_one_node_apply_to_the_whip_encoder_at_another() -> None:
    async with two_nodes(media={}) as (one, other), ingress_api(one) as ingress:
        video = {"name": "slides", "source": api.TrackSource.SCREEN_SHARE}
        info = await ingress.create_ingress(api.CreateIngressRequest(**STREAM, video=video))
        await wait_until(lambda: len(other.node.plane.register) == 1)
        url = endpoint_url(other, f"/whip/{info.stream_key}")

        async def update(**fields: Any) -> None:
            await ingress.update_ingress(api.UpdateIngressRequest(ingress_id=info.ingress_id, **fields))
            stored = [node.node.plane.register.get for node in (one, other)]
            await wait_until(lambda: stored[0]("ingress", info.ingress_id) == stored[1]("ingress", info.ingress_id))

        def people() -> list[tuple[str, str]]:
            rooms = [room for node in (one, other) for room in node.node.plane.sessions.rooms.values()]
            return [(room.id, person.name) for room in rooms for person in room.participants.values()]

        assert (await ask(url, body=ENCODER)).status == 201
        request = api.RoomParticipantIdentity(room=ROOM, identity="stage")
        reply = await call_api(one, server_token(roomAdmin=True, room=ROOM), "GetParticipant", request)
        stage = api.ParticipantInfo.FromString(reply.body)
        assert stage.kind == api.ParticipantInfo.INGRESS
        assert (stage.tracks[1].name, stage.tracks[1].source) == tuple(video.values())

        await update(participant_name="Stage")
        await wait_until(lambda: people() == [(ROOM, "Stage")])
        await update(enabled=False)
        await wait_until(lambda: not people())
        assert (await ask(url, body=ENCODER)).status == 403
        await update(enabled=True, room_name="shed")
        assert (await ask(url, body=ENCODER)).status == 201
        assert people() == [("shed", "Stage")]
        await ingress.delete_ingress(api.DeleteIngressRequest(ingress_id=info.ingress_id))
        await wait_until(lambda: not people())
        assert (await ask(url, body=ENCODER)).status == 401


async def test_livekit_ingress_outlasts_its_token_and_a_key_rotation_until_it_is_deleted() -> None:
    auth = {"max_ttl_seconds": 2.0, "renewal_seconds": 0.1, "leeway_seconds": 5.0}
    async with running_node(doors=DOORS, auth=auth) as node:
        plane, info = node.node.plane, new_ingress()
        info.room_name, info.participant_identity = ROOM, "stage"
        plane.writes.run(lambda: IngressStore(plane).put(info))
        assert (await ask(endpoint_url(node, f"/whip/{info.stream_key}"), body=ENCODER)).status == 201
        (session,) = plane.sessions.sessions.values()
        first = session.claims
        await wait_until(lambda: session.claims.expires_at > first.expires_at)
        assert session.claims.decided_at == first.decided_at
        settings = node.node.settings
        plane.prepare(replace(settings, auth=replace(settings.auth, keys={"next": SECRET[::-1]})))()
        await wait_until(lambda: session.claims.key_id == "next")
        assert session.sink is not None
        plane.writes.run(lambda: IngressStore(plane).delete(info.ingress_id))
        await wait_until(lambda: not plane.sessions.sessions)


async def test_livekit_ingress_with_unsupported_options_is_refused_with_the_name_of_the_option() -> None:
    async with running_node(doors=DOORS, media={"embedded": False}) as node:
        for fields, named in (
            ({"input_type": api.RTMP_INPUT}, b"RTMP_INPUT"),
            ({"input_type": api.URL_INPUT}, b"URL_INPUT"),
            ({"url": "srt://127.0.0.1"}, b"url"),
            ({"enable_transcoding": True}, b"enable_transcoding"),
            ({"video": {"preset": "H264_720P_30FPS_3_LAYERS"}}, b"video.preset"),
            ({"audio": {"source": api.TrackSource.CAMERA}}, b"audio.source"),
            ({"audio": {"name": "a\nb"}}, b"audio.name"),
            ({"participant_identity": ""}, b"participant_identity"),
            ({"participant_identity": "x" * 257}, b"identity"),
            ({"participant_name": "x" * 2000}, b"participant_name"),
            ({"participant_metadata": "x" * 9000}, b"8192 bytes"),
            ({"room_name": "agents:bot"}, b"reserved"),
        ):
            request = api.CreateIngressRequest(**STREAM | fields)
            code, body = await call_api(node, server_token(ingressAdmin=True), "CreateIngress", request)
            assert (code, named in body) == ("invalid_argument", True), body
        assert not node.node.plane.register


async def test_livekit_ingress_api_needs_its_grant_and_a_stream_key_is_not_accepted_as_a_token(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with running_node(doors=DOORS, media={"embedded": False}) as node, ingress_api(node) as ingress:
        create = api.CreateIngressRequest(**STREAM)
        info, second = [await ingress.create_ingress(create) for _ in range(2)]
        elsewhere = server_token(ingressAdmin=True, room="shed")
        for token in (server_token(roomAdmin=True, room=ROOM), elsewhere):
            assert (await call_api(node, token, "CreateIngress", create)).code == "unauthenticated"
        assert await call_api(node, elsewhere, "ListIngress", api.ListIngressRequest()) == ("ok", b"")
        delete = api.DeleteIngressRequest(ingress_id=info.ingress_id)
        assert (await call_api(node, elsewhere, "DeleteIngress", delete)).code == "not_found"

        for token in (node.token("ada", ROOM), info.stream_key[:-32] + second.stream_key[-32:]):
            assert (await ask(info.url, body=ENCODER, token=token)).status == 401
        async with connected_client(node.url) as client:
            assert "error" in await client.ask("join", room=ROOM, token=info.stream_key)

        monkeypatch.setattr(ingress_service, "PAGE", 1)
        first = await ingress.list_ingress(api.ListIngressRequest())
        rest = await ingress.list_ingress(api.ListIngressRequest(page_token=first.next_page_token))
        assert {item.stream_key for item in (*first.items, *rest.items)} == {info.stream_key, second.stream_key}
        assert not rest.next_page_token.token
