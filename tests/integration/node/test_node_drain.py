"""Draining a node: effects on load balancers, new clients and connected clients, and undraining."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count, islice
from types import SimpleNamespace

import pytest
from aiohttp import WSMsgType

from harness.clients.raw_client import RawClient, connected_client, joined_client
from harness.livekit.server_api import two_nodes
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.admin.requests import AdminRequest
from palaver.cluster.rooms import local_rooms
from palaver.node import cluster_rooms
from palaver.protocol.errors import ProtocolError
from unit.gateway.raw_websocket import ask, request

pytestmark = pytest.mark.uvloop

LONG = 3600.0
ELSEWHERE = "wss://b.example/v1"


@asynccontextmanager
async def guests(node: RunningNode, *identities: str) -> AsyncIterator[list[RawClient]]:
    """Clients that have joined; an empty identity stands for one that has only connected."""
    async with AsyncExitStack() as stack:
        yield [
            await stack.enter_async_context(joined_client(node, each) if each else connected_client(node.url))
            for each in identities
        ]


async def goodbye(one: RawClient) -> tuple[int, str]:
    """With what the node closes."""
    while (message := await one.socket.receive(timeout=TIMEOUT_SECONDS)).type is not WSMsgType.CLOSE:
        pass
    return message.data, message.extra


def start(node: RunningNode, seconds: float | None = None) -> asyncio.Task[bool]:
    return asyncio.create_task(node.node.drain(seconds))


async def test_drain_fails_readiness_and_answers_new_clients_with_503_and_retry_after() -> None:
    async with running_node(media={"embedded": False}) as node, guests(node, "alice", "bob") as here:
        assert await node.ask("/readyz") == (200, "ok\n")
        start(node, LONG)
        assert await goodbye(here[0]) == (4001, "the node shuts down")
        assert await node.ask("/readyz") == (503, "the node is draining\n")
        answer = await ask(node.node.gateway, request())
        assert (answer.status, answer.headers["retry-after"]) == (503, "5")


async def test_draining_node_redirects_its_clients_to_the_configured_alternative_url() -> None:
    async with running_node(gateway={"alternatives": (ELSEWHERE,)}) as node, guests(node, "alice") as here:
        draining = start(node)
        assert await goodbye(here[0]) == (4001, f"go to {ELSEWHERE}")
        assert await draining is True


async def test_drain_disconnects_clients_gradually_until_the_deadline() -> None:
    async with running_node() as node, guests(node, "a", "b", "c") as here:
        draining = start(node, 0.3)
        codes = await asyncio.gather(*map(goodbye, here))
        assert {code for code, _ in codes} == {4001}
        assert await draining is True


async def test_cancelling_a_node_drain_keeps_the_remaining_clients_connected() -> None:
    async with running_node() as node, guests(node, "a", "b", "c") as here:
        draining = start(node, LONG)
        assert await goodbye(here[0]) == (4001, "the node shuts down")
        node.node.undrain()
        assert await draining is False
        assert await node.ask("/readyz") == (200, "ok\n")
        for one in here[1:]:
            assert "result" in await one.ask("heartbeat", t=1)
        async with guests(node, "d"):
            pass  # who comes now is let in


async def test_draining_node_tells_new_sessions_to_retry_elsewhere_and_keeps_existing_ones() -> None:
    async with running_node() as node, guests(node, "first", "alice", "") as (first, alice, late):
        bob = {"room": "room", "token": node.token("bob")}
        start(node, LONG)
        await goodbye(first)
        error = (await late.ask("join", **bob))["error"]
        assert (error["data"]["reason"], error["data"]["retry"]) == ("node_draining", "elsewhere")
        assert "result" in await alice.ask("join", room="room", token=node.token("alice"))
        node.node.undrain()
        assert "result" in await late.ask("join", **bob)


async def test_second_drain_request_restarts_the_node_drain_with_the_new_deadline() -> None:
    async with running_node() as node, guests(node, "a", "b") as here:
        slow = start(node, LONG)
        await goodbye(here[0])
        fast = start(node, 0.0)
        assert await goodbye(here[1]) == (4001, "the node shuts down")
        assert (await slow, await fast) == (False, True)


async def test_node_shutdown_follows_the_deadline_of_a_later_drain_request_and_cannot_be_cancelled() -> None:
    async with running_node(gateway={"drain_seconds": LONG}) as node, guests(node, "a", "b", "c") as here:
        running = asyncio.create_task(node.node.run_until_stopped())
        node.node.stop()
        assert await goodbye(here[0]) == (4001, "the node shuts down")
        with pytest.raises(ProtocolError, match="stopping"):
            node.node.undrain()
        node.node.begin_drain(LONG)
        assert await goodbye(here[1]) == (4001, "the node shuts down")
        assert "result" in await here[2].ask("heartbeat", t=1)
        assert not running.done()
        node.node.begin_drain(0.0)
        assert await goodbye(here[2]) == (4001, "the node shuts down")
        await running


@pytest.mark.parametrize("is_last_step", [False, True])
async def test_busy_node_hands_over_a_bounded_batch_of_rooms_in_each_turn(
    monkeypatch: pytest.MonkeyPatch, is_last_step: bool
) -> None:
    size, batch, turn = 40, 5, 0
    moved: Counter[int] = Counter()
    async with two_nodes() as (stopping, staying):
        driver = stopping.node.rooms
        for name in islice(filter(driver.router.ownership.is_first, map(str, count())), size):
            opening = AdminRequest("openRoom", {"room": name}, {}, b'{"waitS": 600}')
            assert (await stopping.node.admin_service.door_api.execute(opening)).status == 200
        hand_over = driver.router.rooms.hand_over
        monkeypatch.setattr(driver.router.rooms, "hand_over", lambda room: moved.update([turn]) or hand_over(room))
        # Each turn takes a second, and each handover one unit of the turn's share.
        monkeypatch.setattr(cluster_rooms, "time", SimpleNamespace(monotonic=lambda: turn, perf_counter=moved.total))
        monkeypatch.setattr(cluster_rooms, "HANDOVER_SHARE_SECONDS", batch)
        monkeypatch.setattr(local_rooms, "ROOMS_PER_TICK", batch)
        driver.set_draining(True)
        moving = asyncio.create_task(driver.finish_handovers() if is_last_step else driver.hand_over(0.001))
        while not moving.done():
            turn += 1
            await asyncio.sleep(0)
        monkeypatch.undo()
        assert max(moved.values()) == batch
        assert len(moved) <= 1 + size // batch
        await wait_until(lambda: len(staying.node.plane.sessions.rooms) == size)
