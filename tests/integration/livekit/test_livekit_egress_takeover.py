"""The webhook of an egress learns of the end although the room has changed its owner."""

from pathlib import Path

import pytest
from livekit import api

from harness.apps.webhook_receiver import WebhookReceiver, webhook_receiver
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import wait_until

pytestmark = pytest.mark.soak


def flags(folder: Path) -> tuple[str, ...]:
    settings = ("doors.livekit=true", "media.embedded=true", "media.port=0", f"recording.folder={folder}")
    return tuple(f"--set={setting}" for setting in settings)


def server_api(node: ClusterNode) -> api.LiveKitAPI:
    return api.LiveKitAPI(node.running.url.removesuffix("/v1"), KEY_ID, SECRET)


async def start_egress(server: api.LiveKitAPI, room: str, receiver: WebhookReceiver) -> str:
    webhooks = [{"url": receiver.url, "signing_key": KEY_ID}]
    request = api.RoomCompositeEgressRequest(room_name=room, file_outputs=[{}], webhooks=webhooks)
    return (await server.egress.start_room_composite_egress(request)).egress_id


async def stop_at(owner: ClusterNode, room: str, id: str, receiver: WebhookReceiver) -> None:
    await wait_until(lambda: room in owner.rooms(), "the room has moved")
    async with server_api(owner) as server:
        await server.egress.stop_egress(api.StopEgressRequest(egress_id=id))
    await wait_until(lambda: receiver.taken[-1]["event"] == "egress_ended", "the end is announced")
    assert {event["egressInfo"]["egressId"] for event in receiver.taken} == {id}


async def test_next_owner_sends_the_webhooks_of_an_egress_after_a_crash(tmp_path: Path) -> None:
    async with webhook_receiver() as receiver:
        allowed = f"--set=webhooks.egress_allowed_urls={receiver.url}"
        with process_cluster(tmp_path) as cluster:
            owner = cluster.start("a", *flags(tmp_path / "disk-a"), allowed)
            async with server_api(owner) as server:
                await server.room.create_room(api.CreateRoomRequest(name="room"))
                other = cluster.start("b", *flags(tmp_path / "disk-b"), allowed)
                await wait_until(lambda: "successor" in owner.get("/v1/rooms/room"), "the room has a replica")
                id = await start_egress(server, "room", receiver)
            await receiver.wait_for_events(taken=1)
            owner.running.kill()
            await stop_at(other, "room", id, receiver)
