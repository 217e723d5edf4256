"""AsyncCluster on loopback."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, TypeVar

import pytest

from harness.waiting import TIMEOUT_SECONDS
from palaver.core import (
    ArgumentError,
    AsyncCluster,
    BroadcastReceived,
    KeyManager,
    MessageReceived,
    RequestError,
    Stopped,
    StoppedError,
    async_cluster,
)

T = TypeVar("T")
Join = Callable[..., Awaitable[AsyncCluster]]
LARGEST = bytes(64 << 10)

pytestmark = pytest.mark.timeout(120)


@pytest.fixture
async def join() -> AsyncIterator[Join]:
    """Yield a function that starts a member, and returns it when all its seeds know it."""
    async with AsyncExitStack() as stack:

        async def start(*seeds: AsyncCluster, **options: Any) -> AsyncCluster:
            member = AsyncCluster(seeds=[seed.address for seed in seeds], join_timeout=TIMEOUT_SECONDS, **options)
            await stack.enter_async_context(member)
            for seed in seeds:
                while seed.driver.status(member.node_id) != "alive":
                    await anext(seed)
            return member

        yield start


@pytest.fixture
def silent_seed() -> Iterator[str]:
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{silent.getsockname()[1]}"


async def read(member: AsyncCluster, kind: type[T], count: int = 1) -> list[T]:
    """Return the next `count` events of a kind, and skip all others."""
    events: list[T] = []
    while len(events) < count:
        if isinstance(event := await anext(member), kind):
            events.append(event)
    return events


async def echo(_: str, payload: bytes) -> bytes:
    return payload


class StalledHandler:
    """Request handler that never replies."""

    def __init__(self) -> None:
        self.was_called = asyncio.Event()
        self.was_cancelled = asyncio.Event()

    async def __call__(self, origin: str, payload: bytes) -> bytes:
        self.was_called.set()
        try:
            return await asyncio.Future[bytes]()
        finally:
            self.was_cancelled.set()


async def test_async_cluster_joins_on_entering_its_context_and_filters_peers_by_tags(join: Join) -> None:
    cache = await join(name="cache", tags={"role": "cache", "zone": "a"})
    web = await join(cache, name="web", tags={"role": "web", "zone": "a"})
    member = await join(cache, tags={"role": "cache"})
    assert member.has_joined
    assert len(member.members()) == 3
    assert {peer.name for peer in member.peers()} == {"cache", "web"}
    assert [peer.name for peer in member.peers(tags={"role": "cache", "zone": "a"})] == ["cache"]
    web.set_tags({"role": "cache"})
    assert await cache.leave()
    while [peer.name for peer in member.peers(tags={"role": "cache"})] != ["web"]:
        await anext(member)


async def test_async_cluster_stops_waiting_at_the_join_timeout_and_keeps_asking_its_seeds(silent_seed: str) -> None:
    async with AsyncCluster(seeds=[silent_seed], join_timeout=0.01, settings={"leave_timeout": 0.05}) as member:
        assert not member.has_joined
        assert member.driver.reachability().seeds == "asking"


async def test_async_cluster_broadcast_waits_for_a_slow_reader_and_loses_nothing(join: Join) -> None:
    reader = await join(queue=64)
    sender = await join(reader)
    payloads = [bytes([number]) * len(LARGEST) for number in range(80)]

    async def send_all() -> None:
        for payload in payloads:
            await sender.broadcast(payload)

    sending = asyncio.create_task(send_all())
    await asyncio.sleep(0)  # the task runs until the log is full
    assert await sender.flush(0.05) == [reader.node_id]
    assert not sending.done()
    assert [event.payload for event in await read(reader, BroadcastReceived, len(payloads))] == payloads
    await sending


async def test_cancelled_async_cluster_broadcast_sends_nothing(join: Join, silent_seed: str) -> None:
    """Before the join, the log keeps all broadcasts, so its room does not depend on a reader."""
    reader, count = await join(), 0
    async with AsyncCluster(seeds=[silent_seed], join_timeout=0) as sender:
        for _ in range(100):
            try:
                async with asyncio.timeout(0):
                    await sender.broadcast(LARGEST)
            except TimeoutError:
                break
            count += 1
        assert count < 100
        sender.driver.join([reader.address])
        await sender.broadcast(b"last")
        received = await read(reader, BroadcastReceived, count + 1)
        assert [event.payload for event in received] == [LARGEST] * count + [b"last"]


async def test_leaving_the_cluster_fails_a_broadcast_that_waits_for_buffer_space(silent_seed: str) -> None:
    async def send_for_ever() -> None:
        while True:
            await sender.broadcast(LARGEST)

    async with AsyncCluster(seeds=[silent_seed], join_timeout=0, settings={"leave_timeout": 0.05}) as sender:
        sending = asyncio.create_task(send_for_ever())
        await asyncio.sleep(0)  # the task runs until the log is full
        assert not await sender.leave()
        with pytest.raises(StoppedError):
            await sending


async def test_async_cluster_flushes_messages_and_leaves_on_exiting_its_context(join: Join) -> None:
    reader = await join()
    async with AsyncCluster(seeds=[reader.address], join_timeout=TIMEOUT_SECONDS) as sender:
        await sender.broadcast(b"to all")
        await sender.send(reader.node_id, b"to one")
    assert reader.driver.status(sender.node_id) == "left"
    assert await reader.leave()
    events = [event async for event in reader]
    assert BroadcastReceived(sender.node_id, False, b"to all") in events
    assert MessageReceived(sender.node_id, b"to one") in events
    assert events[-1] == Stopped(0, "left")


async def test_async_cluster_warns_of_unacknowledged_messages_on_exiting_its_context(
    silent_seed: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with AsyncCluster(seeds=[silent_seed], join_timeout=0, settings={"leave_timeout": 0.05}) as sender:
        await sender.broadcast(b"to nobody")
    assert "before all of its messages were acknowledged" in caplog.text
    assert not await sender.leave()


async def test_async_cluster_event_iteration_in_another_task_ends_when_the_member_leaves(join: Join) -> None:
    member = await join()

    async def read_all() -> list[object]:
        return [event async for event in member]

    events, has_left = await asyncio.gather(read_all(), member.leave())
    assert (events[-1], has_left) == (Stopped(0, "left"), True)
    assert await read_all() == []
    with pytest.raises(StoppedError):
        await member.broadcast(b"")


async def test_async_cluster_matches_replies_to_concurrent_requests_while_its_events_go_unread(join: Join) -> None:
    server = await join(on_request=echo, queue=8)
    client = await join(server, queue=8, settings={"leave_timeout": 0.05})
    for _ in range(20):
        await client.broadcast(b"unread")
        await client.send(server.node_id, b"unread")
    payloads = [LARGEST, *(bytes([number]) for number in range(100))]
    replies = await asyncio.gather(
        *(client.request(server.node_id, each, timeout=TIMEOUT_SECONDS) for each in payloads)
    )
    assert replies == payloads


async def test_async_cluster_refuses_a_request_and_logs_the_error_if_its_handler_fails(
    join: Join, caplog: pytest.LogCaptureFixture
) -> None:
    async def answer(origin: str, payload: bytes) -> Any:
        return {b"origin": origin.encode(), b"text": "no bytes", b"long": LARGEST + b"."}[payload]

    server = await join(on_request=answer)
    client = await join(server)
    for payload, error in [(b"unknown", "KeyError"), (b"text", "TypeError"), (b"long", "ArgumentError")]:
        with pytest.raises(RequestError, match=rf"refused \({error}: ") as refusal:
            await client.request(server.node_id, payload, timeout=TIMEOUT_SECONDS)
        assert refusal.value.why == "refused"
    assert await client.request(server.node_id, b"origin", timeout=TIMEOUT_SECONDS) == client.node_id.encode()
    assert caplog.text.count("on_request has failed") == 3


async def test_async_cluster_request_fails_for_a_member_without_a_handler_or_an_unknown_member(join: Join) -> None:
    server = await join()
    client = await join(server)
    with pytest.raises(RequestError, match="has no on_request"):
        await client.request(server.node_id, b"", timeout=TIMEOUT_SECONDS)
    with pytest.raises(ArgumentError):
        await client.request(KeyManager().node_id, b"")


async def test_stalled_async_cluster_handler_times_out_and_counts_against_the_concurrency_limit(
    join: Join, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(async_cluster, "MAX_HANDLERS", 1)
    server = await join(on_request=StalledHandler())
    client = await join(server)
    with pytest.raises(TimeoutError):
        await client.request(server.node_id, b"", timeout=0.01)
    with pytest.raises(RequestError, match="too many requests"):
        await client.request(server.node_id, b"", timeout=TIMEOUT_SECONDS)


@pytest.mark.parametrize(("leaver", "error"), [("server", RequestError), ("client", StoppedError)])
async def test_async_cluster_request_fails_when_either_member_leaves(
    join: Join, leaver: str, error: type[Exception]
) -> None:
    handler = StalledHandler()
    server = await join(on_request=handler)
    client = await join(server)
    request = asyncio.create_task(client.request(server.node_id, b"", timeout=TIMEOUT_SECONDS))
    await handler.was_called.wait()
    await {"server": server, "client": client}[leaver].leave()
    with pytest.raises(error):
        await request
    await server.leave()
    assert handler.was_cancelled.is_set()


async def test_failed_async_cluster_start_frees_the_state_directory(join: Join, tmp_path: Path) -> None:
    first, keys = await join(), KeyManager()
    with pytest.raises(OSError, match="cannot listen on"):
        await join(bind=first.address, keys=keys, state_dir=tmp_path)
    assert (await join(first, keys=keys, state_dir=tmp_path)).node_id == keys.node_id


async def test_cancelled_async_cluster_start_frees_the_port_and_the_state_directory(
    join: Join, silent_seed: str, tmp_path: Path
) -> None:
    keys = KeyManager()
    member = AsyncCluster(seeds=[silent_seed], join_timeout=TIMEOUT_SECONDS, keys=keys, state_dir=tmp_path)
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0), member:
            pytest.fail("no seed has answered")
    assert not asyncio.get_running_loop().remove_reader(member.driver.fd)
    await join(bind=member.address, keys=keys, state_dir=tmp_path)


async def test_async_cluster_used_before_entering_its_context_raises_stopped_error() -> None:
    member, other = AsyncCluster(), KeyManager().node_id
    calls = member.broadcast(b""), member.send(other, b""), member.request(other, b""), member.flush(), member.leave()
    for call in (*calls, anext(member)):
        with pytest.raises(StoppedError, match="not been started"):
            await call
    async with member:
        assert member.peers() == []
