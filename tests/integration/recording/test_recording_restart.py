"""A recording behind NAT, through a rolling restart of three nodes with separate disks, into a store that is down at first."""

import asyncio
import time
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from livekit import api

from harness.networks.host_cluster import HostNode, host_cluster
from harness.networks.host_network import needs_hosts
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.mp4 import Mp4
from harness.services.object_store import ACCESS_KEY, BUCKET, SECRET_KEY, ObjectStore, needs_store
from harness.suite.waiting import wait_until
from palaver.client import TestTone, connect

pytestmark = [pytest.mark.default_timeouts, pytest.mark.measured_gaps(seconds=1)]

NODES, ROUTER, OUTSIDE = (1, 2, 3), 4, 5
HERTZ = 400


@pytest.mark.soak
@needs_hosts()
@needs_store
async def test_recording_through_a_rolling_restart_ends_with_one_event_whose_files_cover_the_call(
    tmp_path: Path,
) -> None:
    events: list[api.WebhookEvent] = []
    receiver = api.WebhookReceiver(api.TokenVerifier(KEY_ID, SECRET))

    async def receive(request: web.BaseRequest) -> web.Response:
        events.append(receiver.receive(await request.text(), request.headers["Authorization"]))
        return web.Response()

    def recorded_bytes(node: HostNode) -> int:
        return sum(file.stat().st_size for file in tmp_path.glob(f"disk{node.host}/*/alice*.webm"))

    async def recording_owner() -> HostNode:
        """Wait until the room has a replica, and its owner has recorded some more audio."""
        await wait_until(lambda: any("r" in node.rooms() for node in cluster.alive), "the room has an owner")
        (owner,) = (node for node in cluster.alive if "r" in node.rooms())
        goal = recorded_bytes(owner) + 20_000
        await wait_until(lambda: recorded_bytes(owner) > goal, f"{owner.name} records")
        await wait_until(lambda: "successor" in owner.get("/v1/rooms/r"), "the room has a replica")
        return owner

    with host_cluster(tmp_path, 0) as cluster:
        network = cluster.network
        for host in (*NODES, ROUTER, OUTSIDE):
            network.add(host)
        for host in NODES:
            network.map_ports(ROUTER, host, [8000 + host], only_from=OUTSIDE)
        store = ObjectStore(tmp_path / "store", network.address(OUTSIDE), network.command(OUTSIDE))
        with network.inside(OUTSIDE):
            async with RawTestServer(receive, host=network.address(OUTSIDE)) as application:
                for host in NODES:
                    settings = (
                        *(
                            "media.embedded=true",
                            f"media.advertise={network.address(ROUTER)}",
                            f"media.port={8000 + host}",
                        ),
                        *(f"gateway.host={network.address(host)}", "gateway.drain_seconds=1", "doors.livekit=true"),
                        *(f"recording.folder={tmp_path}/disk{host}", f"recording.s3_allowed_endpoints={store.url}"),
                        *(
                            f"webhooks.urls={application.make_url('/')}",
                            f"webhooks.key={KEY_ID}",
                            "webhooks.format=livekit",
                        ),
                    )
                    cluster.flags[host] = ("--port", "7880", *(word for each in settings for word in ("--set", each)))
                cluster.launch_all(NODES)
                home = cluster.nodes[1].running
                async with (
                    connect(home.url, home.token("alice"), addresses=(network.address(OUTSIDE),)) as alice,
                    api.LiveKitAPI(home.url.removesuffix("/v1"), KEY_ID, SECRET) as server,
                ):
                    await alice.join("r", call="node")
                    await alice.publish(TestTone(HERTZ))
                    s3 = api.S3Upload(bucket=BUCKET, endpoint=store.url, access_key=ACCESS_KEY, secret=SECRET_KEY)
                    outputs = [api.EncodedFileOutput(filepath="call.mp4", s3=s3)]
                    request = api.RoomCompositeEgressRequest(room_name="r", audio_only=True, file_outputs=outputs)
                    egress = await server.egress.start_room_composite_egress(request)
                    first = await recording_owner()
                    began = time.time()
                    for node in (first, *cluster.others(first)):
                        await asyncio.to_thread(node.running.stop)
                        await asyncio.to_thread(cluster.restart, node.host)
                        await recording_owner()
                    ended = time.time()
                    await server.egress.stop_egress(api.StopEgressRequest(egress_id=egress.egress_id))
                await wait_until(lambda: any("upload has failed" in each.egress_info.details for each in events))
                disks = {node.name for node in cluster.alive if recorded_bytes(node)}
                with store.running():
                    await wait_until(
                        lambda: all("ended" in mix for node in cluster.alive for mix in node.get("/v1/mixes")["mixes"]),
                        "all nodes have the final status",
                    )
                    await wait_until(lambda: any(each.event == "egress_ended" for each in events))
                    (info,) = (each.egress_info for each in events if each.event == "egress_ended")
                    for file in info.file_results:
                        (tmp_path / file.filename).write_bytes(store.read(file.filename))
        assert sum(len(node.running.logged("a mix has ended")) for node in cluster.alive) == 1
        (mix,) = cluster.nodes[1].get("/v1/mixes?cluster=true")["mixes"]

    assert (info.status, info.file.filename) == (api.EGRESS_COMPLETE, "call.mp4")
    assert {part["node"] for part in mix["parts"]} == disks
    assert len(info.file_results) == len(disks) > 1
    gaps = [(gap["start"], gap["end"]) for gap in mix.get("gaps", ())]
    assert info.details.count("gap of") == len(gaps)
    heard = []
    for file in info.file_results:
        sound = Mp4(tmp_path / file.filename)
        steps = (step / 10 for step in range(int(10 * sound.seconds) - 1))
        heard += [file.started_at / 1e9 + at for at in steps if sound.volume(HERTZ, at, at + 0.1) > 0.02]
    for moment in (began + step / 10 for step in range(int(10 * (ended - began)))):
        # Interruptions of less than a second are no gaps.
        assert any(abs(at - moment) < 1 for at in heard) or any(start <= moment <= end for start, end in gaps)
    assert not any(start + 0.5 < at < end - 0.5 for at in heard for start, end in gaps)
