"""Room names and identities of 256 bytes in any Unicode form stay unchanged wherever they go, and Palaver's own stay strict."""

import time
from pathlib import Path
from typing import Any
from urllib.parse import quote

import aiohttp
import jwt
import pytest
from aiohttp import web
from livekit import api
from livekit.protocol import agent

from harness.apps.web_app import serve_application
from harness.livekit.agent_workers import manual_worker
from harness.livekit.balancer import balancer
from harness.livekit.client import python_client
from harness.livekit.raw_client import joined, receive
from harness.livekit.scenarios import NATIVE, livekit_url
from harness.livekit.server_api import owner_and_other, two_nodes
from harness.livekit.server_sdks import http_url
from harness.processes.cluster import process_cluster
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.whip import ENCODER, ask
from harness.suite.waiting import wait_until
from palaver.auth.tokens import mint
from palaver.client import RequestRefused, connect

DOORS = {"livekit": True}
COMPOSED, DECOMPOSED = "Zo\u00eb", "Zoe\u0308"


def longest(end: str) -> str:
    """Return a name of 256 bytes that is neither in NFC nor in NFD. Such names differ only in their ends."""
    start = f"\u09df{DECOMPOSED} {COMPOSED} https://maps.example/%20?#"
    return start + end.rjust(256 - len(start.encode()), "x")


ROOM, SHED, LENA, MIKE = map(longest, ("room", "shed", "lena", "mike"))


def token_of(identity: str, **options: Any) -> str:
    return mint(KEY_ID, SECRET, identity=identity, room=ROOM, now=time.time(), **options)


def server_of(node: RunningNode) -> api.LiveKitAPI:
    return api.LiveKitAPI(http_url(node), KEY_ID, SECRET)


async def test_server_api_webhooks_and_refreshed_tokens_keep_the_names_across_nodes() -> None:
    events: set[tuple[str, str, str]] = set()

    async def hook(request: web.Request) -> web.Response:
        receiver = api.WebhookReceiver(api.TokenVerifier(KEY_ID, SECRET))
        event = receiver.receive(await request.text(), request.headers["Authorization"])
        events.add((event.event, event.room.name, event.participant.identity))
        return web.Response()

    async with (
        serve_application(web.post("/", hook)) as url,
        two_nodes(media={}, webhooks={"urls": (url,), "key": KEY_ID, "format": "livekit"}) as nodes,
    ):
        async with server_of(nodes[0]) as server:
            await server.room.create_room(api.CreateRoomRequest(name=ROOM, metadata=LENA, departure_timeout=300))
        _, home = owner_and_other(nodes, ROOM)
        token = api.AccessToken(KEY_ID, SECRET).with_identity(LENA).with_metadata(MIKE)
        token.with_grants(api.VideoGrants(room_join=True, room=ROOM))
        async with server_of(home) as server, joined(home, token.to_jwt()) as lena:
            join = (await receive(lena, "join")).join
            assert (join.room.name, join.participant.identity) == (ROOM, LENA)
            assert (join.room.metadata, join.participant.metadata) == (LENA, MIKE)
            refreshed = jwt.decode((await receive(lena, "refresh_token")).refresh_token, SECRET, ["HS256"])
            assert (refreshed["video"]["room"], refreshed["sub"]) == (ROOM, LENA)

            (room,) = (await server.room.list_rooms(api.ListRoomsRequest(names=[ROOM]))).rooms
            change = api.UpdateParticipantRequest(room=ROOM, identity=LENA, metadata=SHED)
            updated = await server.room.update_participant(change)
            assert (room.name, updated.identity, updated.metadata) == (ROOM, LENA, SHED)

            ingress = await server.ingress.create_ingress(
                api.CreateIngressRequest(input_type=api.WHIP_INPUT, room_name=ROOM, participant_identity=MIKE)
            )
            assert (await ask(f"{ingress.url}/{ingress.stream_key}", body=ENCODER)).status == 201
            await server.room.remove_participant(api.RoomParticipantIdentity(room=ROOM, identity=MIKE))

            async with manual_worker(home, "helper") as worker:
                dispatch = api.CreateAgentDispatchRequest(room=ROOM, agent_name="helper", metadata=LENA)
                await server.agent_dispatch.create_dispatch(dispatch)
                job = (await worker.receive("availability")).job
                assert (job.room.name, job.metadata) == (ROOM, LENA)
                await worker.send(availability=agent.AvailabilityResponse(job_id=job.id, available=True))
                async with joined(home, (await worker.receive("assignment")).token) as helper:
                    assert (await receive(helper, "join")).join.room.name == ROOM

            await server.room.move_participant(
                api.MoveParticipantRequest(room=ROOM, identity=LENA, destination_room=SHED)
            )
            async with joined(home, (await receive(lena, "room_moved")).room_moved.token) as moved:
                assert (await receive(moved, "join")).join.room.name == SHED
            await server.room.delete_room(api.DeleteRoomRequest(room=ROOM))
            expected = {
                ("participant_joined", SHED, LENA),
                ("participant_left", ROOM, MIKE),
                ("room_finished", ROOM, ""),
            }
            await wait_until(lambda: expected <= events, "the webhooks have the names")


@pytest.mark.soak  # test_failure_table.py has both kinds of clients
async def test_call_with_both_kinds_of_clients_survives_the_loss_of_its_owner(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "", "--set", "doors.livekit=true") as cluster:
        owner = cluster.start("a").running
        async with api.LiveKitAPI(owner.url.removesuffix("/v1"), KEY_ID, SECRET) as server:
            await server.room.create_room(api.CreateRoomRequest(name=ROOM))
        other = cluster.start("b", *NATIVE).running
        async with (
            python_client() as lena,
            python_client() as mike,
            balancer(owner.url, other.url) as proxy,
            connect(other.url, token_of("otto", role="moderator")) as otto,
            api.LiveKitAPI(other.url.removesuffix("/v1"), KEY_ID, SECRET) as server,
        ):
            senders: list[str] = []
            otto.on("message", lambda event: senders.append(event["identity"]))
            await lena.join(proxy.url, token_of(LENA))
            await mike.join(proxy.url, token_of(MIKE))
            await otto.join(ROOM)
            await lena.run("restrict", [MIKE])
            await lena.run("speak")
            await mike.hears(LENA)
            await lena.run("say", "hello", "chat", [MIKE, "otto"], True)
            await mike.until(lambda state: state["messages"] == [[LENA, "chat", "hello"]], "gets the message")
            await wait_until(lambda: senders == [LENA], "Palaver's client gets the message")

            owner.kill()
            await lena.until(lambda state: state["log"][-1:] == ["reconnected"], "has resumed")
            await mike.hears(LENA)
            await server.room.send_data(api.SendDataRequest(room=ROOM, data=b"bye", destination_identities=[LENA]))
            await lena.until(lambda state: state["messages"], "gets the server's data")
            await otto.call("kickUser", identity=LENA)
            await lena.until(lambda state: state["log"][-1].startswith("disconnected"), "is removed")


@pytest.mark.parametrize("room", [ROOM, "\U00020000" * 64], ids=["mixed", "four-byte letters"])
@pytest.mark.soak  # the replay of LiveKit Meet records a room with a long name, too
async def test_egress_records_the_room(tmp_path: Path, room: str) -> None:
    async with (
        running_node(doors=DOORS, recording={"folder": str(tmp_path)}) as node,
        server_of(node) as server,
        python_client() as lena,
    ):

        async def has_status(status: int) -> bool:
            (info,) = (await server.egress.list_egress(api.ListEgressRequest(room_name=room))).items
            assert (info.room_name, info.error) == (room, "")
            return info.status == status

        await lena.join(livekit_url(node), node.token(room, room))
        await lena.run("speak")
        outputs = [api.EncodedFileOutput(filepath="calls/{room_name}-{time}.ogg")]
        request = api.RoomCompositeEgressRequest(room_name=room, audio_only=True, file_outputs=outputs)
        started = await server.egress.start_room_composite_egress(request)
        await wait_until(lambda: has_status(api.EGRESS_ACTIVE), "the egress is active")
        await wait_until(
            lambda: any(tmp_path.glob("*/*.webm")) or any(tmp_path.glob("*/*.mkv")), "the sound has a file"
        )
        await server.egress.stop_egress(api.StopEgressRequest(egress_id=started.egress_id))
        await wait_until(lambda: has_status(api.EGRESS_COMPLETE), "the egress is complete")
    assert any(tmp_path.glob("calls/*.ogg"))


async def validate(node: RunningNode, identity: str, room: str) -> tuple[int, str]:
    query = {"access_token": node.token(identity, room)}
    async with aiohttp.request("GET", f"{http_url(node)}/rtc/validate", params=query) as response:
        return response.status, await response.text()


async def test_admin_api_pages_searches_prepares_and_bans_by_such_names_beyond_a_restart(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "", "--set", "doors.livekit=true") as cluster:
        node = cluster.start("a")
        for room in ROOM, SHED:
            node.post("/v1/rooms", {"id": room, "attributes": {"lk.metadata": room}})
        node.post("/v1/bans", {"identity": LENA, "room": ROOM})
        node.running.stop()
        node = cluster.start("a")

        first = node.get("/v1/rooms?limit=1")
        second = node.get(f"/v1/rooms?limit=1&cursor={quote(first['cursor'])}")
        found = node.get(f"/v1/rooms?search={quote(SHED)}")
        assert [room["id"] for page in (first, second, found) for room in page["rooms"]] == [ROOM, SHED, SHED]
        assert node.get(f"/v1/rooms/{quote(ROOM, safe='')}")["attributes"] == {"lk.metadata": ROOM}
        async with joined(node.running, token_of(LENA)) as lena:
            assert (await receive(lena, "leave")).leave.reason == api.DisconnectReason.PARTICIPANT_REMOVED
        async with joined(node.running, token_of(MIKE)) as mike:
            await receive(mike, "join")


async def test_names_have_256_bytes_or_128_characters_and_no_control_characters() -> None:
    async with running_node(doors=DOORS) as node, server_of(node) as server:
        for name in "x" * 256, "\u4e00" * 128:
            assert await validate(node, name, name) == (200, "success")
        for name, rule in ("x" * 257, "256"), (ROOM + "x", "256 bytes"), ("a\nb", "control characters"):
            for status, text in await validate(node, name, "room"), await validate(node, "lena", name):
                assert status == 401
                assert rule in text
            with pytest.raises(api.TwirpError, match=rule):
                await server.room.create_room(api.CreateRoomRequest(name=name))


@pytest.mark.parametrize("has_door", [False, True])
@pytest.mark.parametrize(("name", "rule"), [(DECOMPOSED, "NFC"), ("x" * 129, "128")], ids=["decomposed", "long"])
async def test_own_clients_can_neither_have_nor_open_such_names(has_door: bool, name: str, rule: str) -> None:
    async with running_node(doors={"livekit": has_door}) as node:
        for token, room in (node.token(name, "room"), "room"), (node.token("otto", None), name):
            with pytest.raises(RequestRefused, match=rule):
                async with connect(node.url, token) as otto:
                    await otto.join(room)


async def test_lookalike_may_join_beside_a_livekit_client_but_not_beside_one_of_ours() -> None:
    async with running_node(doors=DOORS) as node, connect(node.url, node.token(COMPOSED, "ours")) as zoe:
        await zoe.join("ours")
        async with joined(node, node.token(DECOMPOSED, "ours")) as twin:
            assert (await receive(twin, "leave")).leave.reason == api.DisconnectReason.JOIN_FAILURE
        assert "another Unicode form" in (await validate(node, DECOMPOSED, "ours"))[1]
        async with joined(node, node.token(COMPOSED, "room")), joined(node, node.token(DECOMPOSED, "room")) as twin:
            assert [other.identity for other in (await receive(twin, "join")).join.other_participants] == [COMPOSED]
