"""Nodes connected only by a NATS server form a cluster, and each keeps serving during a NATS outage."""

from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import RawClient, joined_client
from harness.processes.counters import assert_metrics
from harness.processes.formation import poll_until_formed, wait_until_formed
from harness.processes.node import RunningNode, running_node
from harness.processes.process import NodeProcess, serving_process
from harness.services.nats import NatsServer, nats_server, needs_nats
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import connect
from palaver.cluster import IdentityStore

pytestmark = needs_nats


def node_at(server: NatsServer, name: str, **rooms: Any) -> AbstractAsyncContextManager[RunningNode]:
    parts = {
        "node": {"name": name},
        "media": {"embedded": False},
        "http": {"admin_token": ADMIN_TOKEN},
        "cluster": {"enabled": True, "nats": server.url},
    }
    return running_node(rooms=rooms, **parts)


@asynccontextmanager
async def two_nodes(server: NatsServer, **rooms: Any) -> AsyncIterator[tuple[RunningNode, RunningNode]]:
    async with node_at(server, "a", **rooms) as a, node_at(server, "b", **rooms) as b:
        await wait_until_formed(a.node, b.node)
        yield a, b


def has(node: RunningNode, room: str) -> bool:
    """Whether the node decides the room."""
    return room in node.node.plane.sessions.rooms


async def test_rooms_bans_and_admin_views_span_nodes_connected_only_by_nats(tmp_path: Path) -> None:
    with nats_server(tmp_path) as server:
        async with two_nodes(server) as (a, b), joined_client(a, "alice") as alice, joined_client(b, "bob") as bob:
            assert has(a, "room") != has(b, "room")
            await bob.call("createProducer", id="cam", transport="t", kind="video", source="camera")
            while not any(event["params"].get("id") == "cam" for event in alice.events):
                alice.events.append(await alice.socket.receive_json(timeout=TIMEOUT_SECONDS))
            for node in (a, b):
                seen = (await node.ask("/v1/rooms?cluster=true")).json
                assert [each["participants"] for each in seen["rooms"]] == [2]
                assert {each["name"] for each in seen["nodes"]} == {"a", "b"}
            assert (await b.ask("/v1/bans", "POST", {"identity": "alice"})).status == 201
            assert await alice.closed() == 4503
            with pytest.raises(KeyError):
                async with joined_client(b, "alice"):
                    pass
            await bob.call("roomInfo")


async def test_nats_cluster_lists_members_with_their_machines_and_refuses_gossip_only_commands(tmp_path: Path) -> None:
    with nats_server(tmp_path) as server:
        async with two_nodes(server) as (a, b):
            members = (await a.ask("/v1/cluster/members")).json["members"]
            assert {each["name"]: (each["status"], each["self"]) for each in members} == {
                "a": ("alive", True),
                "b": ("alive", False),
            }
            assert next(member for member in members if member["self"])["scarcestResource"]
            view = (await b.ask("/v1/cluster")).json
            assert (view["state"], view["members"], view["address"]) == ("member", 2, server.url)
            found = (await b.ask("/v1/cluster/reachability")).json["findings"]
            assert found == ["all 2 members can be reached"]
            await assert_metrics(a.http, {"palaver_cluster_size": 2, "palaver_links_open": 1})
            machines = b.node.rooms.router.media.placement.machines
            assert [*machines.values()] == 2 * [Path("/proc/sys/kernel/random/boot_id").read_text().strip()]
            refused = await a.ask("/v1/cluster/leave", "POST", {})
            assert refused.status >= 400 and "this command needs gossip" in refused.text


async def rooms_of(node: RunningNode, people: AsyncExitStack) -> tuple[str, RawClient, RawClient]:
    """A room that the node decides, with two of its clients."""
    for number in range(100):
        room = f"{node.node.name}{number}"
        first = await people.enter_async_context(joined_client(node, "first", room))
        if has(node, room):
            return room, first, await people.enter_async_context(joined_client(node, "second", room))
    raise AssertionError("it decides no room")


async def test_nats_outage_keeps_local_rooms_available(tmp_path: Path) -> None:
    with nats_server(tmp_path) as server:
        async with two_nodes(server) as nodes, AsyncExitStack() as people:
            own = [await rooms_of(node, people) for node in nodes]
            server.stop()
            await wait_until(
                lambda: not any(each.node.rooms.has_other_nodes or each.node.rooms.links.figures() for each in nodes)
            )
            for node, (room, first, second) in zip(nodes, own, strict=True):
                for one in (first, second):
                    await one.call("roomInfo")
                async with joined_client(node, "newcomer", room) as newcomer:
                    assert len((await newcomer.call("roomInfo"))["peers"]) == 3
                async with joined_client(node, "newcomer", "opened meanwhile"):
                    assert has(node, "opened meanwhile")
                status, why = await node.ask("/readyz")
                assert status == 200 and "NATS cannot be reached" in why
            server.start()
            await wait_until_formed(*(each.node for each in nodes))
            for node, (room, first, second) in zip(nodes, own, strict=True):
                await wait_until(lambda room=room: sum(has(each, room) for each in nodes) == 1)
                assert has(node, room)
                for one in (first, second):
                    await one.call("roomInfo")
                assert await node.ask("/readyz") == (200, "ok\n")


async def test_all_nodes_refuse_clients_during_a_nats_outage_if_set_to_refuse_in_a_minority_partition(
    tmp_path: Path,
) -> None:
    with nats_server(tmp_path) as server:
        async with AsyncExitStack() as stack:
            nodes = [await stack.enter_async_context(node_at(server, name, partition="refuse")) for name in "abc"]
            await wait_until_formed(*(each.node for each in nodes))
            await wait_until(lambda: all(len(each.node.rooms.majority().voter_names) == 3 for each in nodes))
            alice = await stack.enter_async_context(joined_client(nodes[0], "alice"))
            server.stop()
            assert await alice.closed() == 4010
            with pytest.raises(KeyError):
                async with joined_client(nodes[1], "bob"):
                    pass
            server.start()
            await wait_until_formed(*(each.node for each in nodes))
            async with joined_client(nodes[1], "bob"):
                pass


def example(server: NatsServer, keys: list[str]) -> str:
    """The settings of docs/cluster-reference.md, with this server and the keys of these nodes."""
    page = (Path(__file__).parents[3] / "docs/cluster-reference.md").read_text()
    settings = page.partition("## Over a NATS server")[2].partition("```toml\n")[2].partition("```")[0]
    settings = settings.replace("nats.example.org:4222", server.url.removeprefix("nats://"))
    for place, key in zip(("first", "second"), keys, strict=True):
        settings = settings.replace(f"the key of the {place} node", key)
    return settings


@pytest.mark.default_timeouts
async def test_documented_nats_cluster_keeps_sessions_when_a_node_is_killed(tmp_path: Path) -> None:
    directories = [tmp_path / name for name in ("one", "two")]
    keys = [IdentityStore(each / "state/cluster").keys().public_key.hex() for each in directories]
    with nats_server(tmp_path, "--user", "palaver", "--pass", "a-password") as server, ExitStack() as running:
        flags = ("--set", f"http.admin_token={ADMIN_TOKEN}")

        def start(directory: Path) -> NodeProcess:
            return running.enter_context(
                serving_process(directory, example(server, keys), *flags, tolerates_stalls=False)
            )

        with ThreadPoolExecutor(2) as pool:
            one, two = pool.map(start, directories)
        assert one.where["nats"] == server.url
        poll_until_formed(lambda: [one, two])
        async with connect(one.url, one.token("alice")) as alice, connect(two.url, two.token("bob")) as bob:
            await alice.join("room")
            await bob.join("room")
            seat = alice.room.you.id
            one.process.kill()
            await wait_until(lambda: (alice.url, alice.state) == (two.url, "joined"))
            assert (alice.room.you.id, set(bob.room.peers)) == (seat, {seat})


async def test_worker_processes_share_rooms_over_a_nats_server(tmp_path: Path) -> None:
    cluster = "[cluster]\nenabled = true\nnats = '{}'\n"
    with (
        nats_server(tmp_path) as server,
        serving_process(tmp_path, cluster.format(server.url), "--workers", "2") as node,
    ):
        poll_until_formed(lambda: [node])
        async with AsyncExitStack() as people:
            clients = []
            for worker in node.where["workers"]:  # one at each
                url, identity = worker["ownGateway"], f"at {worker['worker']}"
                clients.append(await people.enter_async_context(connect(url, node.token(identity))))
                await clients[-1].join("room")
            await catch_up(*clients)
            assert [len(each.room.peers) for each in clients] == [1, 1]
