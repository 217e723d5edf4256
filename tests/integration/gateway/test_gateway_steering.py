"""Steering by `?room=`: two gateways in one process pass unread sockets to each other, as workers do."""

import asyncio
import os
import socket
import ssl
import sys
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest
import trustme

from harness.services.tls import certificate, trusting_anybody
from harness.simulation.clock import Clock
from harness.suite.waiting import is_readable, wait_until
from palaver.base.net.acceptor import FIRST_ACCEPTS_PER_TURN
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms.wire import ClientAttached
from palaver.gateway import ClientGateway, upgrade
from palaver.node import worker_handoff
from palaver.node.worker_handoff import CROWDED_PARTICIPANTS, MAX_CLIENTS_PER_TURN, WorkerHandoff
from palaver.settings import Worker
from unit.gateway.raw_websocket import TEXT, RawWebSocket, Recorder, ask, frame, request, serving

pytestmark = pytest.mark.uvloop

FIRST, SECOND = NodeIncarnation("first", 1), NodeIncarnation("second", 1)


@dataclass
class Workers:
    """Two workers, of which the second owns the room "far"."""

    gateways: list[ClientGateway] = field(default_factory=list)
    handoffs: list[WorkerHandoff] = field(default_factory=list)
    rooms: dict[str, Any] = field(default_factory=dict)

    @property
    def upgrades(self) -> list[int]:
        return [gateway.counters.connections_total for gateway in self.gateways]


@asynccontextmanager
async def two_workers(
    clock: Clock | None = None, *, has_queues: bool = True, **settings: Any
) -> AsyncIterator[Workers]:
    workers = Workers()
    async with AsyncExitStack() as stack:
        pairs = [socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in range(2)]
        queue_pairs = (socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET) for _ in range(2 * has_queues))
        queue_ends = [stack.enter_context(end) for pair in queue_pairs for end in pair]
        for number, member in enumerate((FIRST, SECOND), 1):
            gateway = await stack.enter_async_context(serving(Recorder(), clock, **settings))
            inboxes = tuple(pair[index != number].detach() for index, pair in enumerate(pairs, 1))
            queues = tuple(os.dup(end.fileno()) for end in queue_ends)
            handoff = WorkerHandoff(Worker(number, 0, (), (), inboxes=inboxes, client_queues=queues), gateway.settings)
            for ends in (handoff._inboxes, handoff._queue_readers, handoff._queue_writers):
                for end in ends.values():
                    stack.enter_context(end)
            handoff.start(member, gateway, Mock(sessions=Mock(rooms=workers.rooms)))
            stack.callback(handoff.stop)
            gateway.intake.steer_to(partial(handoff.find_inbox, lambda room: SECOND if room == "far" else FIRST))
            workers.gateways.append(gateway)
            workers.handoffs.append(handoff)
        await wait_until(lambda: all(handoff._workers for handoff in workers.handoffs))
        for handoff in workers.handoffs:
            handoff.set_members({FIRST, SECOND})
        yield workers


@pytest.mark.parametrize(("target", "upgrades"), [("/v1?room=far", [0, 1]), ("/v1?room=near", [1, 0]), ("/v1", [1, 0])])
async def test_websocket_handshake_is_passed_to_the_worker_process_that_owns_the_room_in_its_url(
    target: str, upgrades: list[int]
) -> None:
    async with two_workers() as workers:
        async with RawWebSocket.open(workers.gateways[0], request(target), frame(TEXT, b"hello")) as client:
            assert await client.message() == b"hello"
        assert workers.upgrades == upgrades
        assert [gateway.counters.half_open for gateway in workers.gateways] == [0, 0]


async def test_burst_of_sockets_is_passed_to_the_worker_process_that_owns_their_room_without_loss() -> None:
    async with two_workers() as workers, AsyncExitStack() as stack:
        count = MAX_CLIENTS_PER_TURN + 10
        for _ in range(count):  # blocking, so that all requests wait before the first is accepted
            stack.enter_context(socket.create_connection(workers.gateways[0].address)).sendall(request("/v1?room=far"))
        await wait_until(lambda: workers.upgrades == [0, count])


def continue_handshakes(clients: list[ssl.SSLSocket]) -> bool:
    """Return whether the TLS handshakes of all non-blocking clients are complete."""
    for client in clients:
        with suppress(ssl.SSLWantReadError):
            client.do_handshake()
    return all(client.version() for client in clients)


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "TLS"])
@pytest.mark.parametrize("room", ["far", "near"])
async def test_accepting_worker_runs_python_for_each_socket_only_if_the_socket_stays(
    room: str, has_tls: bool, tmp_path: Path
) -> None:
    count, calls = MAX_CLIENTS_PER_TURN + 10, Counter[str]()

    def record_call(frame: FrameType, event: str, _: object) -> None:
        if event == "call" and frame.f_globals.get("__name__", "").startswith("palaver."):
            calls[frame.f_code.co_qualname] += 1

    settings = certificate(tmp_path, trustme.CA()) if has_tls else {}
    async with two_workers(workers=2, **settings) as workers, AsyncExitStack() as stack:
        workers.handoffs[1].stop()  # so that only the first worker runs, without timers
        for gateway in workers.gateways:
            gateway.table.stop()
        address, counters = workers.gateways[0].address, workers.gateways[0].counters
        clients: list[Any] = [stack.enter_context(socket.create_connection(address)) for _ in range(count)]
        stack.callback(sys.setprofile, sys.getprofile())
        sys.setprofile(record_call)
        if has_tls:
            wrap = partial(trusting_anybody().wrap_socket, do_handshake_on_connect=False)
            clients = [stack.enter_context(wrap(client)) for client in clients]
            for client in clients:
                client.setblocking(False)
            await wait_until(lambda: continue_handshakes(clients))
        for client in clients:
            client.sendall(request(f"/v1?room={room}"))
        await wait_until(lambda: counters.sockets_steered + counters.connections_total == count)
        sys.setprofile(None)
        assert (counters.half_open, counters.tls_handshakes["full"]) == (0, count * has_tls)
    constructors = [name for name in calls if name.endswith(("__init__", "__new__"))]
    per_socket = [name for name, number in calls.items() if number >= count]
    assert bool(constructors) == bool(per_socket) == (room == "near"), calls


@pytest.mark.parametrize(("proxies", "admitted"), [("127.0.0.0/8", 3), ("127.0.0.2", 1), ("::/0", 1)])
async def test_worker_limits_silent_sockets_per_address_unless_they_come_from_a_proxy(
    proxies: str, admitted: int
) -> None:
    async with two_workers() as workers, AsyncExitStack() as stack:
        first = workers.gateways[0]
        first.prepare(
            msgspec.structs.replace(first.settings, max_half_open_per_address=1, trusted_proxies=(proxies,))
        )()
        for _ in range(3):
            stack.enter_context(socket.create_connection(first.address))
        await wait_until(lambda: (first.counters.half_open, first.counters.refused[0]) == (admitted, 3 - admitted))


async def test_tls_clients_that_have_given_up_in_the_backlog_get_no_handshake(tmp_path: Path) -> None:
    async with two_workers(workers=2, **certificate(tmp_path, trustme.CA())) as workers:
        first = workers.gateways[0]
        for _ in range(5 * FIRST_ACCEPTS_PER_TURN):
            with socket.create_connection(first.address) as client:
                client.sendall(b"\x16\x03\x01")
        async with RawWebSocket.open(first, request("/v1?room=far"), ssl=trusting_anybody()):
            assert (first.counters.refused[0], first.counters.half_open) == (FIRST_ACCEPTS_PER_TURN, 0)


async def test_plain_clients_that_have_given_up_in_the_backlog_get_no_websocket() -> None:
    async with two_workers() as workers:
        first = workers.gateways[0]
        for _ in range(5 * FIRST_ACCEPTS_PER_TURN):
            with socket.create_connection(first.address) as client:
                client.sendall(request("/v1"))
        async with RawWebSocket.open(first, request("/v1")):
            assert (first.counters.connections_total, first.counters.half_open) == (FIRST_ACCEPTS_PER_TURN + 1, 0)


async def test_socket_counts_as_a_pending_handshake_until_it_is_passed_to_the_worker_that_owns_its_room() -> None:
    async with two_workers(max_half_open=1) as workers:
        first = workers.gateways[0]
        reader, writer = await asyncio.open_connection(*first.address)
        await wait_until(lambda: first.counters.half_open == 1)
        assert (await ask(first, b"")).status == 0
        writer.write(request("/v1?room=far"))
        assert await reader.readline() == b"HTTP/1.1 101 Switching Protocols\r\n"
        assert (workers.upgrades, first.counters.half_open, len(first.table.wheel)) == ([0, 1], 0, 0)
        writer.close()


async def test_gateway_with_several_workers_closes_a_silent_socket_after_the_handshake_timeout() -> None:
    clock = Clock()
    async with two_workers(clock) as workers:
        first = workers.gateways[0]
        answer = asyncio.ensure_future(ask(first, b""))
        await wait_until(lambda: first.counters.half_open == 1)
        clock.now += first.settings.handshake_seconds + 1
        first.table.tick()
        assert ((await answer).status, first.counters.half_open) == (0, 0)


async def test_worker_applies_its_pending_handshake_limit_to_sockets_passed_by_another_worker() -> None:
    async with two_workers(max_half_open=1) as workers:
        first, second = workers.gateways
        _, writer = await asyncio.open_connection(*first.address)
        writer.write(request("/v1?room=far")[:-2])
        await wait_until(lambda: second.counters.half_open == 1)
        assert (await ask(first, request("/v1?room=far"))).status == 0
        assert (first.counters.refused[0], second.counters.refused[0]) == (0, 1)
        writer.close()


async def test_worker_refuses_a_socket_passed_by_another_worker_if_only_reserved_file_descriptors_remain(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with two_workers() as workers:
        monkeypatch.setattr(upgrade, "lowest_reserved_descriptor", lambda reserved: 1)
        assert (await ask(workers.gateways[0], request("/v1?room=far"))).status == 0
        assert workers.gateways[1].counters.refused[0] == 1


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "TLS"])
async def test_accepting_worker_keeps_a_socket_if_the_handoff_queue_of_the_room_owner_is_full(
    has_tls: bool, tmp_path: Path
) -> None:
    async with two_workers(workers=2, **certificate(tmp_path, trustme.CA()) if has_tls else {}) as workers:
        workers.handoffs[1].stop()
        with suppress(BlockingIOError):
            while True:
                workers.handoffs[0]._queue_writers[2].send(bytes(1000))
        tls = trusting_anybody() if has_tls else None
        async with RawWebSocket.open(workers.gateways[0], request("/v1?room=far"), ssl=tls) as client:
            (connection,) = workers.gateways[0].table.sockets
            attached = ClientAttached(connection.id, "far", connection.address, connection.host, False, "s", None, None)
            assert not workers.handoffs[0].hand_over(SECOND, attached, connection, [])
            client.send(frame(TEXT, b"hello"))
            assert (await client.message(), workers.upgrades) == (b"hello", [1, 0])


@pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "TLS"])
async def test_worker_takes_its_sockets_back_from_a_lost_worker_which_never_gets_them(
    has_tls: bool, tmp_path: Path
) -> None:
    settings, tls = (certificate(tmp_path, trustme.CA()), trusting_anybody()) if has_tls else ({}, None)
    async with two_workers(workers=2, **settings) as workers, AsyncExitStack() as stack:
        (first, second), gateway, count = workers.handoffs, workers.gateways[0], MAX_CLIENTS_PER_TURN + 10

        async def echo() -> bytes:
            opening = RawWebSocket.open(gateway, request("/v1?room=far"), frame(TEXT, b"hello"), ssl=tls)
            return await (await stack.enter_async_context(opening)).message()

        second.stop()  # as if frozen
        echoes = []
        for number in range(1, count + 1):
            echoes.append(asyncio.create_task(echo()))
            await wait_until(lambda number=number: gateway.counters.sockets_steered == number, pause=0)
        first.set_members({FIRST})
        assert await asyncio.gather(*echoes, echo()) == [b"hello"] * (count + 1)

        second.start(SECOND, workers.gateways[1], Mock(sessions=Mock(rooms={})))
        first.set_members({FIRST, SECOND})
        assert (await echo(), workers.upgrades) == (b"hello", [count + 1, 1])


async def test_workers_of_a_supervisor_before_release_0_9_pass_sockets_through_their_inboxes() -> None:
    async with two_workers(has_queues=False) as workers:
        async with RawWebSocket.open(workers.gateways[0], request("/v1?room=far")):
            assert workers.upgrades == [0, 1]
        workers.handoffs[0].set_members({FIRST})
        async with RawWebSocket.open(workers.gateways[0], request("/v1?room=far")):
            assert workers.upgrades == [1, 1]


async def test_tls_sockets_move_in_a_burst_with_large_requests_but_not_to_a_worker_with_another_tls_format(
    tmp_path: Path,
) -> None:
    head, tls = request("/v1?room=far", extra=[("Cookie", "c" * 12_000)]), trusting_anybody()
    async with two_workers(workers=2, **certificate(tmp_path, trustme.CA())) as workers, AsyncExitStack() as stack:
        openings = [RawWebSocket.open(workers.gateways[0], head, frame(TEXT, b"hello"), ssl=tls) for _ in range(10)]
        for client in await asyncio.gather(*map(stack.enter_async_context, openings)):
            assert await client.message() == b"hello"
        assert workers.upgrades == [0, 10]
        workers.handoffs[1]._inboxes[1].send(msgspec.msgpack.encode(["Hello", 2, SECOND, True, True, None, True]))
        await wait_until(lambda: not workers.handoffs[0]._workers[SECOND].tls_format)
        await stack.enter_async_context(RawWebSocket.open(workers.gateways[0], head, ssl=tls))
        assert workers.upgrades == [1, 10]


async def test_silent_and_unfinished_tls_handshakes_at_a_worker_end_after_the_handshake_timeout(tmp_path: Path) -> None:
    clock = Clock()
    async with two_workers(clock, workers=2, **certificate(tmp_path, trustme.CA())) as workers:
        first = workers.gateways[0]
        answers = asyncio.gather(ask(first, b""), ask(first, b"\x16\x03\x01\x01"))
        await wait_until(lambda: first.counters.half_open == 2)
        clock.now += first.settings.handshake_seconds + 1
        first.table.tick()
        assert ([answer.status for answer in await answers], first.counters.half_open) == ([0, 0], 0)


async def test_sockets_of_a_crowded_room_stay_at_any_worker_until_the_room_has_shrunk(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(worker_handoff, "CROWD_CHECK_SECONDS", 0.01)
    async with two_workers() as workers:
        first = workers.handoffs[0]
        workers.rooms["far"] = Mock(participants=range(CROWDED_PARTICIPANTS))
        async with RawWebSocket.open(workers.gateways[0], request("/v1?room=far")):
            await wait_until(lambda: first._workers[SECOND].crowded_rooms == {"far"})
        async with RawWebSocket.open(workers.gateways[0], request("/v1?room=far")):
            (connection,) = workers.gateways[0].table.sockets
            attached = ClientAttached(connection.id, "far", connection.address, connection.host, False, "s", None, None)
            assert (first.hand_over(SECOND, attached, connection, []), workers.upgrades) == (False, [1, 1])
        del workers.rooms["far"]
        await wait_until(lambda: not first._workers[SECOND].crowded_rooms)


async def test_announcement_is_repeated_until_it_fits_into_the_inbox_of_a_stalled_worker() -> None:
    async with two_workers() as workers:
        first, second = workers.handoffs
        with suppress(BlockingIOError):
            while True:  # outdated announcements
                first._inboxes[2].send(msgspec.msgpack.encode(["Hello", 1, NodeIncarnation("first", 0), True]))
        first.announce()
        while is_readable(second._inboxes[2], within=0):
            second._read(second._inboxes[2])
        assert not second.is_sibling(FIRST)
        await wait_until(lambda: second.is_sibling(FIRST))


async def test_client_that_is_handed_to_another_worker_process_can_still_resume_on_its_socket() -> None:
    offer = request(extra=[("Sec-WebSocket-Protocol", "palaver.v1, palaver.reset")])
    async with two_workers() as workers, RawWebSocket.open(workers.gateways[0], offer) as client:
        (connection,) = workers.gateways[0].table.sockets
        attached = ClientAttached(connection.id, "far", connection.address, connection.host, False, "s", None, None)
        assert workers.handoffs[0].hand_over(SECOND, attached, connection, [])
        await wait_until(lambda: workers.gateways[1].table.sockets)
        (adopted,) = workers.gateways[1].table.sockets
        adopted.close(4010, "resume")
        assert b"socketReset" in await client.message()
