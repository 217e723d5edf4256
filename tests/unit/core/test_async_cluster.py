"""AsyncCluster on loopback."""

import asyncio
import secrets
import socket
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack
from pathlib import Path
from types import MappingProxyType
from typing import Any

import pytest

from harness.networks.ports import free_port
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.core import (
    ArgumentError,
    AsyncCluster,
    BroadcastReceived,
    IdentityConflict,
    KeyManager,
    MessageReceived,
    PalaverError,
    Refused,
    RequestError,
    Stopped,
    StoppedError,
    StreamInterrupted,
    Subscribed,
    async_cluster,
)

Join = Callable[..., Awaitable[AsyncCluster]]
LARGEST = bytes(64 << 10)
SECRET = secrets.token_hex(16)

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


async def read[T](member: AsyncCluster, kind: type[T], count: int = 1) -> list[T]:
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


async def test_peers_are_as_current_as_members_whatever_happens_to_earlier_results(join: Join) -> None:
    member = await join()
    assert member.peers() == []
    other = await join(member, tags={"role": "0"})
    for number in range(1, 4):
        member.peers().clear()
        assert [peer.node_id for peer in member.peers(tags=MappingProxyType({"role": str(number - 1)}))] == [
            other.node_id
        ]
        other.set_tags({"role": str(number)})
        while member.driver.member(other.node_id).tags != {"role": str(number)}:
            member.peers()  # keeps the copy young, so that only the change can end its use
            await asyncio.sleep(0)
        assert [peer.tags for peer in member.peers()] == [{"role": str(number)}]
    assert await other.leave()
    while member.driver.status(other.node_id) != "left":
        await anext(member)
    assert member.peers() == []
    assert await member.leave()
    with pytest.raises(StoppedError):
        member.peers()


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
    assert await wait_until(lambda: sender.flush(0.05), "the reader is behind") == [reader.node_id]
    assert not sending.done()
    assert [event.payload for event in await read(reader, BroadcastReceived, len(payloads))] == payloads
    await sending


async def test_unread_broadcasts_keep_their_origin_urgency_and_order_after_the_reader_has_left(join: Join) -> None:
    reader = await join()
    first, second = await join(reader), await join(reader)
    payloads = [bytes(at % 251 for at in range(size)) for size in (0, 100, 1024, 1024, 3000)]
    expected = []
    for sender, urgent in ((first, False), (first, True), (second, True)):
        for number, payload in enumerate(payloads):
            sender.driver.broadcast(payload, urgent=urgent)
            expected.append((sender.node_id, urgent, number, payload))
        # The loop stays blocked, so that the reader drains all streams at once.
        assert sender.driver.flush(TIMEOUT_SECONDS) == []
    await reader.leave()
    events = [event async for event in reader if isinstance(event, BroadcastReceived)]
    assert [(event.origin, event.urgent, event.number, event.payload) for event in events] == expected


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


async def test_stalled_async_cluster_handler_counts_against_the_concurrency_limit(
    join: Join, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(async_cluster, "MAX_HANDLERS", 1)
    handler = StalledHandler()
    server = await join(on_request=handler)
    client = await join(server)
    request = asyncio.create_task(client.request(server.node_id, b"", timeout=None))
    await handler.was_called.wait()
    with pytest.raises(RequestError, match="too many requests"):
        await client.request(server.node_id, b"", timeout=TIMEOUT_SECONDS)
    request.cancel()
    await server.leave(0.1)


async def test_handler_of_an_expired_request_is_cancelled_without_an_error_log(
    join: Join, caplog: pytest.LogCaptureFixture
) -> None:
    handler = StalledHandler()
    server = await join(on_request=handler)
    client = await join(server)
    while not handler.was_called.is_set():  # a request can also expire before its handler starts
        with pytest.raises(TimeoutError):
            await client.request(server.node_id, b"", timeout=0.05)
    await handler.was_cancelled.wait()
    assert await server.leave(None)
    assert "on_request has failed" not in caplog.text


@pytest.mark.parametrize(("leaver", "error"), [("server", RequestError), ("client", StoppedError)])
async def test_async_cluster_request_fails_when_either_member_leaves(
    join: Join, leaver: str, error: type[Exception]
) -> None:
    handler = StalledHandler()
    server = await join(on_request=handler)
    client = await join(server)
    request = asyncio.create_task(client.request(server.node_id, b"", timeout=TIMEOUT_SECONDS))
    await handler.was_called.wait()
    await {"server": server, "client": client}[leaver].leave(0.1)
    with pytest.raises(error):
        await request
    await server.leave(0.1)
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


async def test_leave_lets_open_requests_finish_and_turns_new_ones_away(join: Join) -> None:
    was_called, may_reply = asyncio.Event(), asyncio.Event()

    async def answer(_: str, payload: bytes) -> bytes:
        was_called.set()
        await may_reply.wait()
        return payload

    server = await join(on_request=answer)
    client = await join(server)
    request = asyncio.create_task(client.request(server.node_id, b"open", timeout=None))
    await was_called.wait()
    leaving = asyncio.create_task(server.leave(None))
    with pytest.raises(RequestError, match="is leaving") as refusal:
        await client.request(server.node_id, b"new", timeout=None)
    assert refusal.value.why == "unreachable"
    may_reply.set()
    assert (await request, await leaving) == (b"open", True)


async def test_leave_returns_false_if_it_has_to_cancel_a_handler(join: Join) -> None:
    handler = StalledHandler()
    member = await join(on_request=handler)
    request = asyncio.create_task(member.request(member.node_id, b"", timeout=None))
    await handler.was_called.wait()
    assert not await member.leave(0.1)
    assert handler.was_cancelled.is_set()
    with pytest.raises(StoppedError):
        await request


async def test_request_to_oneself_has_the_results_and_limits_of_any_other(join: Join) -> None:
    async def answer(origin: str, payload: bytes) -> Any:
        return {b"origin": origin.encode(), b"text": "no bytes", b"long": LARGEST + b"."}[payload]

    member = await join(on_request=answer)
    assert await member.request(member.node_id, b"origin") == member.node_id.encode()
    for payload, error in [(b"unknown", "KeyError"), (b"text", "TypeError"), (b"long", "ArgumentError")]:
        with pytest.raises(RequestError, match=rf"refused \({error}: "):
            await member.request(member.node_id, payload)
    with pytest.raises(ArgumentError):
        await member.request(member.node_id, LARGEST + b".")
    silent = await join()
    with pytest.raises(RequestError, match="has no on_request"):
        await silent.request(silent.node_id, b"")


async def test_request_to_oneself_cancels_its_handler_at_the_timeout(join: Join) -> None:
    handler = StalledHandler()
    member = await join(on_request=handler)
    with pytest.raises(TimeoutError):
        await member.request(member.node_id, b"", timeout=0.01)
    await handler.was_cancelled.wait()


async def test_messages_to_oneself_arrive_in_order_and_wait_for_the_reader(join: Join) -> None:
    member = await join()
    payloads = [bytes([number]) * len(LARGEST) for number in range(80)]

    async def send_all() -> None:
        for payload in payloads:
            await member.send(member.node_id, payload)

    sending = asyncio.create_task(send_all())
    await asyncio.sleep(0)  # the task runs until the queue is full
    assert not sending.done()
    assert await read(member, MessageReceived, 80) == [MessageReceived(member.node_id, each) for each in payloads]
    await sending


async def test_request_all_returns_the_reply_or_error_of_each_member_with_the_tags(join: Join) -> None:
    asker = await join(on_request=echo, tags={"role": "cache"})
    cache = await join(asker, on_request=echo, tags={"role": "cache"})
    web, gone = await join(asker), await join(asker)
    await gone.leave()
    results = await asker.request_all(b"hello", timeout=None)
    refusal = results.pop(web.node_id)
    assert isinstance(refusal, RequestError) and refusal.why == "refused"
    assert results == {asker.node_id: b"hello", cache.node_id: b"hello"}
    assert await asker.request_all(b"hello", tags={"role": "cache"}, timeout=None) == results
    stalled = await join(asker, on_request=StalledHandler(), tags={"role": "slow"})
    (result,) = (await asker.request_all(b"", tags={"role": "slow"}, timeout=0.01)).values()
    assert isinstance(result, TimeoutError)
    await stalled.leave(0.1)


async def test_members_that_answer_each_other_by_requests_do_not_stall_under_load(join: Join) -> None:
    one = await join(on_request=echo, queue=8)
    other = await join(one, on_request=echo, queue=8)

    async def ask(asker: AsyncCluster, asked: AsyncCluster) -> list[bytes]:
        return await asyncio.gather(*(asker.request(asked.node_id, LARGEST, timeout=None) for _ in range(40)))

    assert await asyncio.gather(ask(one, other), ask(other, one)) == [[LARGEST] * 40] * 2


@pytest.mark.parametrize("kind", [bytearray, memoryview])
async def test_async_cluster_takes_buffers_as_payloads(join: Join, kind: Callable[[bytes], Any]) -> None:
    async def answer(_: str, payload: bytes) -> Any:
        return kind(payload)

    reader = await join(on_request=answer)
    sender = await join(reader)
    await sender.broadcast(kind(b"all"))
    assert (await read(reader, BroadcastReceived))[0].payload == b"all"
    for member in (sender, reader):
        await member.send(reader.node_id, kind(b"one"))
        assert (await read(reader, MessageReceived))[0].payload == b"one"
        reply = await member.request(reader.node_id, kind(b"request"), timeout=None)
        assert (type(reply), reply) == (bytes, b"request")
    assert await sender.flush(None) == []


async def test_async_cluster_binds_and_advertises_host_names(join: Join) -> None:
    assert (await join(bind="localhost:0")).address.startswith("127.0.0.1:")
    assert (await join(advertise="localhost:7946")).address == "127.0.0.1:7946"
    with pytest.raises(ArgumentError, match="IP:PORT"):
        await join(bind="localhost")


async def test_members_with_one_list_of_addresses_each_take_a_free_one(join: Join) -> None:
    of_another_machine, taken = "192.0.2.7:7946", (await join()).address
    options = {"bind": [of_another_machine, taken, f"127.0.0.1:{free_port()}"], "secret": SECRET}
    assert (await join(**options)).address == options["bind"][2]
    with pytest.raises(OSError, match="none of these addresses is free"):
        await join(**options)
    with pytest.raises(ArgumentError, match="exactly one"):
        AsyncCluster(options["bind"], advertise=taken)


async def test_secret_admits_its_holders_and_nobody_else(join: Join) -> None:
    first = await join(secret=SECRET, on_request=echo)
    for form in (f"{SECRET}\n", SECRET.encode()):
        assert await (await join(first, secret=form)).request(first.node_id, b"in", timeout=None) == b"in"
    for secret, why in [(SECRET[::-1], "another secret"), (None, "no secret")]:
        member = await join(secret=SECRET)
        async with AsyncCluster(seeds=[member.address], secret=secret, join_timeout=0) as stranger:
            (refusal,) = await read(member, Refused)
            assert refusal.node_id == stranger.node_id and why in refusal.why
            assert member.peers() == stranger.peers() == []


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"secret": SECRET[:31]}, "too short.*at least 32 bytes"),
        ({"secret": SECRET[:16] + " " * 16}, "too short"),
        ({"secret": SECRET[:16] + "\udcff"}, "too short"),
        ({"secret": ""}, "too short"),
        ({"secret": [SECRET]}, "must be a str or bytes"),
        ({"secret": SECRET, "allowed_keys": []}, "cannot be combined with `allowed_keys`"),
    ],
    ids=["short", "padded", "surrogate", "empty", "list", "combined"],
)
def test_unusable_secret_is_refused_with_the_cause_and_is_not_shown(options: dict[str, Any], cause: str) -> None:
    with pytest.raises((PalaverError, TypeError), match=cause) as refusal:
        AsyncCluster(**options)
    assert SECRET[:16] not in repr(refusal.value) + "".join(traceback.format_exception(refusal.value))


async def test_member_keeps_its_secret_out_of_attributes_logs_and_files(
    join: Join, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("DEBUG")
    member = await join(await join(secret=SECRET), secret=SECRET, state_dir=tmp_path)
    await member.leave()
    files = [path.read_bytes() for path in tmp_path.iterdir()]
    assert files and SECRET not in repr([member, vars(member), caplog.text, files])


@pytest.mark.parametrize(
    ("options", "is_warned"), [({}, True), ({"cluster": "palaver"}, False), ({"secret": SECRET}, False)]
)
async def test_member_at_a_fixed_port_warns_if_any_program_can_merge_with_it(
    join: Join, caplog: pytest.LogCaptureFixture, options: dict[str, str], is_warned: bool
) -> None:
    await join(**options)
    assert caplog.text == ""
    await join(bind=f"127.0.0.1:{free_port()}", **options)
    assert ("neither `cluster` nor `secret`" in caplog.text) == is_warned


async def test_member_stops_and_fails_its_calls_when_another_process_takes_over_its_key(
    join: Join, caplog: pytest.LogCaptureFixture
) -> None:
    seed, keys = await join(), KeyManager()
    older = await join(seed, keys=keys, settings={"probe_interval": 0.2, "probe_timeout_max": 0.1})
    newer = await join(seed, keys=keys, on_request=echo)
    events = [event async for event in older]
    assert IdentityConflict() in events
    assert events[-1] == Stopped(0, "another process uses its key")
    assert caplog.text.count("another process uses its key") == 1
    for call in (older.broadcast(b""), older.send(seed.node_id, b""), older.request(seed.node_id, b""), older.flush()):
        with pytest.raises(StoppedError, match="another process uses its key"):
            await call
    assert not await older.leave()
    assert await seed.request(newer.node_id, b"still there", timeout=None) == b"still there"


async def test_state_directory_keeps_the_key_of_a_member(join: Join, tmp_path: Path) -> None:
    seed, directory = await join(), tmp_path / "state"
    first = await join(seed, state_dir=directory)
    with pytest.raises(BlockingIOError):
        await join(state_dir=directory)
    await first.leave()
    assert (await join(seed, state_dir=directory)).node_id == first.node_id
    assert len(seed.members()) == 2
    assert (directory / "identity").stat().st_mode & 0o777 == 0o600
    (directory / "identity").write_text("damaged")
    with pytest.raises(OSError, match="is not a node's key"):
        AsyncCluster(state_dir=directory)


async def test_flush_and_leave_work_without_the_default_executor(join: Join) -> None:
    reader = await join(queue=1)
    sender = await join(reader)
    executor = ThreadPoolExecutor()
    executor.shutdown()  # refuses all work
    asyncio.get_running_loop().set_default_executor(executor)
    for _ in range(3):
        await sender.broadcast(LARGEST)
    flushes = asyncio.gather(*(sender.flush(None) for _ in range(100)))
    assert await sender.flush(0.01) == [reader.node_id]
    await read(reader, BroadcastReceived, 3)
    assert await flushes == [[]] * 100
    assert await sender.leave(None)


async def test_flush_fails_before_the_join_and_when_the_member_stops(silent_seed: str) -> None:
    async with AsyncCluster(seeds=[silent_seed], join_timeout=0) as sender:
        await sender.broadcast(b"to nobody")
        flush = asyncio.create_task(sender.flush(None))
        with pytest.raises(TimeoutError, match="no seed has answered"):
            await sender.flush(0.01)
        sender.driver.close()
        with pytest.raises(StoppedError, match="closed"):
            await flush


async def test_member_gets_all_broadcasts_from_the_moment_that_it_has_entered(join: Join) -> None:
    seed = await join()
    writer = await join(seed)
    await writer.broadcast(b"before")
    async with AsyncCluster(seeds=[seed.address], join_timeout=None) as newcomer:
        await writer.broadcast(b"after")
        (subscribed,) = await read(newcomer, Subscribed)
        assert [start.first for start in subscribed.starts if start.origin == writer.node_id and not start.urgent] == [
            1
        ]
        (broadcast,) = await read(newcomer, BroadcastReceived)
        assert (broadcast.payload, broadcast.number) == (b"after", 1)


async def test_reader_is_told_that_a_sender_has_restarted_without_leaving(join: Join) -> None:
    reader, keys = await join(queue=1), KeyManager()
    sender = await join(reader, keys=keys)
    await sender.broadcast(b"first start")
    (first,) = await read(reader, BroadcastReceived)
    sender.driver.close()
    sender = await join(keys=keys, bind=sender.address)
    sender.driver.join([reader.address])
    assert await read(reader, StreamInterrupted) == [StreamInterrupted(keys.node_id, first.epoch)]
    await sender.broadcast(b"second start")
    (second,) = await read(reader, BroadcastReceived)
    assert (second.payload, second.number) == (b"second start", 0)


async def test_member_that_is_its_only_seed_founds_the_cluster() -> None:
    address = f"127.0.0.1:{free_port()}"
    async with AsyncCluster(address, seeds=[address], cluster="test", join_timeout=None) as founder:
        assert founder.has_joined
        for _ in range(100):
            await founder.broadcast(LARGEST)
        assert await founder.flush(None) == []


async def test_request_to_a_member_that_has_left_fails_as_unreachable(join: Join) -> None:
    client = await join()
    server = await join(client, on_request=echo)
    await server.leave()
    with pytest.raises(RequestError, match="unreachable"):
        await client.request(server.node_id, b"", timeout=None)
