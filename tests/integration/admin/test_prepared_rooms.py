"""Prepared rooms apply at all nodes, and survive killed nodes and a full restart."""

import asyncio
import json
import time
from pathlib import Path
from typing import Any

import pytest

from harness.clients.operator import ADMIN_SETTINGS, ADMIN_TOKEN
from harness.processes.cluster import ClusterNode, process_cluster
from harness.processes.command import palaver
from harness.processes.process import serving_process
from harness.services.nats import also_over_nats_for_soak
from harness.suite.waiting import poll_until
from palaver.client import ConnectionLost, RequestRefused, connect
from palaver.server import Admin


def prepared(node: ClusterNode) -> dict[str, Any]:
    """What it shows of the rooms that are prepared, by their names."""
    shown = node.get("/v1/rooms?cluster=true")["rooms"]
    return {each["id"]: each for each in shown if "prepared" in each}


async def join(node: ClusterNode, identity: str, room: str = "plenum", role: Any = "participant") -> Any:
    async with connect(node.running.url, node.running.token(identity, role=role)) as client:
        return await client.join(room)


@pytest.mark.soak  # test_state.py reads prepared rooms from the disk
@also_over_nats_for_soak
async def test_preconfigured_room_survives_the_loss_of_every_node(tmp_path: Path, transport: tuple[str, ...]) -> None:
    with process_cluster(tmp_path, "abc", *transport) as cluster:
        a, b, c = cluster.nodes.values()
        admin = Admin(a.http, ADMIN_TOKEN)
        late = time.time() + 3600
        await asyncio.to_thread(admin.prepare, "plenum", attributes={"title": "Plenum"}, maxPeers=2, call="p2p")
        await asyncio.to_thread(admin.prepare, "later", opensAt=late)
        await asyncio.to_thread(poll_until, lambda: {*prepared(b)} == {*prepared(c)} == {"plenum", "later"})
        async with connect(b.running.url, b.running.token("bob")) as bob:
            room = await bob.join("plenum")
            assert (room.attributes, room.max_peers, room.call) == ({"title": "Plenum"}, 2, "p2p")
            with pytest.raises(RequestRefused, match="not open yet") as early:
                await join(b, "bob", "later")
            assert early.value.reason == "room_not_open"
            assert prepared(c)["plenum"]["participants"] == 1
            a.process.kill()
            await asyncio.to_thread(a.process.wait)
            assert (await join(c, "carol")).attributes == {"title": "Plenum"}
            ended = Admin(c.http, ADMIN_TOKEN).update("plenum", endsAt=time.time() + 0.5)
            assert ended["changed"]
            with pytest.raises(ConnectionLost, match="the room has expired"):
                async for _ in bob.events():
                    pass
        for node in (b, c):
            node.running.kill()
        again = cluster.start("a", forms=False)  # it was away when the end was moved, and nobody can tell it
        assert prepared(again)["plenum"]["prepared"]["maxPeers"] == 2
        assert prepared(again)["later"]["prepared"]["opensAt"] == late
        other = cluster.start("b", forms=False)
        await asyncio.to_thread(poll_until, lambda: {*prepared(again)} == {*prepared(other)} == {"later"})
        with pytest.raises(RequestRefused) as over:
            await join(again, "alice")
        assert over.value.reason == "room_over"
        assert other.delete("/v1/rooms/later") == {"closed": 0}
        await asyncio.to_thread(poll_until, lambda: not prepared(again))


def test_admin_api_and_cli_list_preconfigured_rooms_that_are_not_open_yet(tmp_path: Path) -> None:
    with process_cluster(tmp_path, "a") as cluster:
        node = cluster.nodes["a"]
        made = node.post("/v1/rooms", {"id": "plenum", "lock": {"mode": "knock"}, "endsAt": time.time() + 600})
        assert made["lock"] == {"mode": "knock"}
        with pytest.raises(AssertionError, match="409"):
            node.post("/v1/rooms", {"id": "plenum"})
        shown = node.get("/v1/rooms")
        assert [(each["id"], each["participants"]) for each in shown["rooms"]] == [("plenum", 0)]
        assert "total" not in shown, "none is open"
        assert node.get("/v1/rooms?search=PLEN&order=people")["rooms"] == shown["rooms"]
        assert node.post("/v1/rooms/plenum/unlock")["changed"]
        assert "lock" not in node.get("/v1/rooms/plenum")["prepared"]
        assert node.post("/v1/rooms/plenum/lock", {"message": "later"})["changed"]
        assert node.get("/v1/rooms/plenum")["lock"] == {"mode": "closed", "message": "later"}
        ban = {"identity": "eve", "ban": {"scope": "room", "ttlS": 600}}
        with pytest.raises(AssertionError, match="not been opened yet: ban the identity with POST /v1/bans"):
            node.post("/v1/rooms/plenum/kick", ban)
        assert node.post("/v1/bans", {"identity": "eve", "room": "plenum"})["ban"]["room"] == "plenum"
        for operation, body in (("kick", {"identity": "eve"}), ("mute", {"target": {"allExcept": []}})):
            with pytest.raises(AssertionError, match="not been opened yet: nobody is in it"):
                node.post(f"/v1/rooms/plenum/{operation}", body)
        asked = ("--url", node.http, "--admin-token", ADMIN_TOKEN)
        assert [each["id"] for each in json.loads(palaver("rooms", *asked, "--json"))] == ["plenum"]
        assert "prepared" in palaver("rooms", *asked)
        assert "not opened yet; prepared, ends " in palaver("rooms", "plenum", *asked)


@pytest.mark.soak  # the same as among the nodes of a cluster
async def test_room_preconfigured_at_one_worker_process_has_its_settings_at_all_workers(tmp_path: Path) -> None:
    names = [f"room-{number}" for number in range(8)]
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2") as node:
        first, _ = node.where["workers"]
        for each in names:
            await asyncio.to_thread(Admin(first["http"], ADMIN_TOKEN).prepare, each, maxPeers=7)
    with serving_process(tmp_path, ADMIN_SETTINGS, "--workers", "2") as node:
        for number, each in enumerate(names):
            worker = node.where["workers"][number % 2]
            async with connect(worker["ownGateway"], node.token("alice")) as alice:
                assert (await alice.join(each)).max_peers == 7
        rooms = Admin(node.where["workers"][1]["http"], ADMIN_TOKEN).rooms()
        assert [each["id"] for each in rooms] == names
