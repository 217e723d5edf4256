"""Broadcasts, messages and requests between drivers on loopback: delivery, order, back-pressure and flushes."""

import asyncio
import random
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.core import (
    ArgumentError,
    BroadcastReceived,
    BroadcastsLost,
    CapacityError,
    KeyManager,
    MessageReceived,
    MessagesUnconfirmed,
    ReplyReceived,
    RequestFailed,
    RequestReceived,
    StoppedError,
    Writable,
)

from .conftest import Make, Node, cluster_of

MAX_MESSAGE = 64 << 10
LARGEST = random.Random(1).randbytes(MAX_MESSAGE)


def numbered(count: int, size: int) -> list[bytes]:
    return [number.to_bytes(4).ljust(size, b".") for number in range(count)]


def fill(send: Callable[[bytes], object]) -> int:
    """Send the largest messages until one is refused. Return the number of accepted ones."""
    for count in range(1000):
        try:
            send(LARGEST)
        except CapacityError:
            return count
    raise AssertionError("the log has no limit")


@pytest.fixture
def silent_seed() -> Iterator[str]:
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{silent.getsockname()[1]}"


def test_burst_of_cluster_broadcasts_reaches_every_other_member_once_and_in_order(node: Make) -> None:
    origin, *readers = cluster_of(node(), node(), node(), node(), node())
    payloads = numbered(3000, 200)
    for payload in payloads:
        origin.driver.broadcast(payload)
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    for reader in readers:
        received = reader.events(BroadcastReceived)
        assert [(event.number, event.payload) for event in received] == list(enumerate(payloads))
        assert {event.origin for event in received} == {origin.driver.node_id}
    assert origin.events(BroadcastReceived) == []


def test_concurrent_cluster_broadcasts_keep_their_per_sender_order_through_short_queues(node: Make) -> None:
    members = cluster_of(node(queue=64), node(queue=64), node(queue=64))
    payloads = numbered(400, 800)

    def exchange(member: Node) -> None:
        for payload in payloads:
            member.driver.broadcast(payload)
        member.await_(lambda: len(member.events(BroadcastReceived)) == 2 * len(payloads))

    with ThreadPoolExecutor(len(members)) as threads:
        list(threads.map(exchange, members))
    for reader in members:
        for origin in (member.driver.node_id for member in members if member is not reader):
            assert [event.payload for event in reader.events(BroadcastReceived) if event.origin == origin] == payloads


def test_cluster_broadcast_accepts_payloads_from_0_bytes_to_64_kib(node: Make) -> None:
    origin, reader = cluster_of(node(), node())
    payloads = [b"", LARGEST, *(LARGEST[:size] for size in range(800, 1100, 7)), b""]
    with pytest.raises(ArgumentError, match="at most 65536 bytes, not 65537"):
        origin.driver.broadcast(LARGEST + b".")
    for payload in payloads:
        origin.driver.broadcast(payload)
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    assert reader.payloads(BroadcastReceived) == payloads


def test_full_send_buffer_refuses_cluster_broadcasts_until_writable_but_urgent_ones_overtake(node: Make) -> None:
    origin, reader = cluster_of(node(), node(queue=64))
    accepted = fill(origin.driver.broadcast)
    assert 3 << 20 <= accepted * MAX_MESSAGE <= 5 << 20
    origin.driver.broadcast(b"urgent", urgent=True)
    reader.await_(lambda: len(reader.events(BroadcastReceived)) == accepted + 1)
    origin.await_event(Writable)
    origin.driver.broadcast(b"last")
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    received = reader.events(BroadcastReceived)
    assert [event.payload for event in received if not event.urgent] == [LARGEST] * accepted + [b"last"]
    assert [(event.number, at < accepted) for at, event in enumerate(received) if event.urgent] == [(0, True)]


@pytest.mark.slow
def test_member_that_stops_reading_is_notified_of_lost_broadcasts_and_others_receive_all(node: Make) -> None:
    origin, reader, stalled = cluster_of(node(), node(), node(queue=16))
    payloads = numbered(800, 8 << 10)
    unsent = payloads[::-1]

    def has_sent_all() -> bool:
        try:
            while unsent:
                origin.driver.broadcast(unsent[-1])
                unsent.pop()
        except CapacityError:
            return False
        return True

    reader.await_(lambda: has_sent_all() and len(reader.events(BroadcastReceived)) == len(payloads))
    assert reader.payloads(BroadcastReceived) == payloads
    assert origin.driver.flush(0.1) == [stalled.driver.node_id]
    stalled.await_(lambda: stalled.payloads(BroadcastReceived)[-1:] == payloads[-1:])
    covered: list[int | None] = []
    for event in stalled.told:
        if isinstance(event, BroadcastsLost):
            assert event.origin == origin.driver.node_id and event.first is not None
            covered += range(event.first, event.first + event.count)
        elif isinstance(event, BroadcastReceived):
            assert event.payload == payloads[len(covered)]
            covered.append(event.number)
    assert covered == list(range(len(payloads)))
    assert stalled.driver.counters()["broadcasts_lost"] == sum(gap.count for gap in stalled.events(BroadcastsLost)) > 0


class NarrowPath(asyncio.DatagramProtocol):
    """Proxy in front of one member for one other member. It forwards TCP, and only UDP datagrams of up to 1,000 bytes."""

    def __init__(self) -> None:
        self.member = self.other = ("127.0.0.1", 0)
        self.dropped = 0

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, source: tuple[str, int]) -> None:
        if len(data) > 1000:
            self.dropped += 1
        else:
            self.transport.sendto(data, self.other if source == self.member else self.member)

    async def forward_stream(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        _, to_member = await asyncio.open_connection(*self.member)
        with closing(writer), closing(to_member):
            while data := await reader.read(1 << 16):
                to_member.write(data)


@pytest.mark.slow
async def test_large_cluster_broadcasts_arrive_over_a_path_that_drops_large_datagrams(node: Make) -> None:
    origin, reader, path = node().start(), node(), NarrowPath()
    async with await asyncio.start_server(path.forward_stream, "127.0.0.1", 0) as server:
        host, port = server.sockets[0].getsockname()
        await asyncio.get_running_loop().create_datagram_endpoint(lambda: path, local_addr=(host, port))
        with closing(path.transport):
            reader.driver.start("127.0.0.1:0", advertise=f"{host}:{port}", seeds=[origin.driver.address])
            path.member, path.other = ((host, int(end.driver.address.rpartition(":")[2])) for end in (reader, origin))
            await asyncio.to_thread(origin.await_, lambda: origin.sees(reader))
            payloads = [LARGEST[:850], LARGEST, b"short"]
            for payload in payloads:
                origin.driver.broadcast(payload)
            assert await asyncio.to_thread(origin.driver.flush, TIMEOUT_SECONDS) == []
            origin.driver.close()
    assert reader.payloads(BroadcastReceived) == payloads
    assert path.dropped > 0


def test_broadcasts_sent_before_joining_the_cluster_reach_all_members_after_the_join(
    node: Make, silent_seed: str
) -> None:
    readers, origin = cluster_of(node(), node()), node()
    origin.driver.start("127.0.0.1:0", seeds=[silent_seed])
    origin.driver.broadcast(b"early")
    origin.driver.broadcast(LARGEST)
    with pytest.raises(TimeoutError, match="no seed has answered"):
        origin.driver.flush(0.01)
    origin.driver.join([readers[0].driver.address])
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    assert [reader.payloads(BroadcastReceived) for reader in readers] == [[b"early", LARGEST]] * 2


def test_late_joining_cluster_member_gets_neither_earlier_broadcasts_nor_a_loss_event(node: Make) -> None:
    origin, reader = cluster_of(node(), node())
    origin.driver.broadcast(b"before")
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    late = node().start(reader)
    late.await_(lambda: origin.sees(late))
    origin.driver.broadcast(b"after")
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    assert [(event.number, event.payload) for event in late.events(BroadcastReceived)] == [(1, b"after")]
    assert late.events(BroadcastsLost) == []


def test_restarted_cluster_member_numbers_its_broadcasts_from_zero(node: Make, tmp_path: Path) -> None:
    reader, keys = node().start(), KeyManager()
    for payload in (b"first run", b"second run"):
        with node(keys, state_dir=tmp_path).start(reader).driver as origin:
            origin.broadcast(payload)
            assert origin.flush(TIMEOUT_SECONDS) == []
    received = reader.events(BroadcastReceived)
    assert [(event.number, event.payload) for event in received] == [(0, b"first run"), (0, b"second run")]


def test_broadcasts_of_a_node_without_saved_state_arrive_after_an_immediate_restart(node: Make) -> None:
    reader, keys, payloads = node().start(), KeyManager(), numbered(2, 4)
    for payload in payloads:
        with node(keys).start(reader).driver as origin:
            origin.broadcast(payload)
            assert origin.flush(TIMEOUT_SECONDS) == []
    assert reader.payloads(BroadcastReceived) == payloads


def test_broadcast_flush_names_a_member_that_never_acknowledged_and_leave_returns_false(node: Make) -> None:
    origin, reader, closed = cluster_of(node(settings={"leave_timeout": 0.3}), node(), node())
    closed.driver.close()
    origin.driver.broadcast(b"news")
    origin.await_(lambda: origin.driver.flush(0.05) == [closed.driver.node_id])
    assert reader.payloads(BroadcastReceived) == [b"news"]
    origin.driver.broadcast(b"more news")
    assert not origin.driver.leave(TIMEOUT_SECONDS)


def test_broadcast_of_a_node_that_joins_and_leaves_the_cluster_at_once_still_arrives(node: Make) -> None:
    reader, payloads = node().start(), numbered(10, 4)
    for payload in payloads:
        origin = node().start(reader).driver
        origin.broadcast(payload)
        assert origin.leave(TIMEOUT_SECONDS)
        with pytest.raises(StoppedError):
            origin.broadcast(b"too late")
    assert reader.payloads(BroadcastReceived) == payloads


def test_cluster_leave_returns_false_if_a_broadcast_is_unsent_because_no_seed_answered(
    node: Make, silent_seed: str
) -> None:
    origin = node(settings={"leave_timeout": 0.1}).driver
    origin.start("127.0.0.1:0", seeds=[silent_seed])
    origin.broadcast(b"news")
    assert not origin.leave(TIMEOUT_SECONDS)


def test_gossip_driver_flushes_broadcasts_on_exiting_its_context(node: Make) -> None:
    reader = node().start()
    with node().start(reader).driver as origin:
        origin.broadcast(b"last words")
    assert reader.await_event(BroadcastReceived).payload == b"last words"


def test_direct_cluster_messages_reach_only_their_receiver_once_and_in_order(node: Make) -> None:
    origin, receiver, other = cluster_of(node(), node(), node())
    payloads = [b"", LARGEST, *numbered(300, 100)]
    for payload in payloads:
        origin.driver.send(receiver.driver.node_id, payload)
    assert origin.driver.flush(TIMEOUT_SECONDS) == []
    assert receiver.events(MessageReceived) == [MessageReceived(origin.driver.node_id, payload) for payload in payloads]
    assert other.events(MessageReceived) == []


def test_full_send_buffer_for_one_cluster_member_does_not_block_messages_to_another(node: Make) -> None:
    origin, slow, other = cluster_of(node(), node(queue=1), node())
    accepted = fill(lambda payload: origin.driver.send(slow.driver.node_id, payload))
    assert 1 << 19 <= accepted * MAX_MESSAGE <= 2 << 20
    origin.driver.send(other.driver.node_id, LARGEST)
    assert other.await_event(MessageReceived).payload == LARGEST
    slow.await_(lambda: len(slow.events(MessageReceived)) == accepted)
    origin.await_event(Writable)


@pytest.mark.parametrize("method", ["send", "request"])
def test_direct_cluster_message_is_refused_above_64_kib_or_to_self_unknown_or_departed_nodes(
    node: Make, method: str
) -> None:
    origin, departed = cluster_of(node(), node())
    send = getattr(origin.driver, method)
    with pytest.raises(ArgumentError, match="at most 65536 bytes, not 65537"):
        send(departed.driver.node_id, LARGEST + b".")
    assert departed.driver.leave(TIMEOUT_SECONDS)
    origin.await_(lambda: origin.sees(departed, status="left"))
    invalid = [KeyManager().node_id, origin.driver.node_id]
    if method == "request":
        request_id = send(departed.driver.node_id, b"")
        assert origin.await_event(RequestFailed) == RequestFailed(departed.driver.node_id, request_id, "unreachable")
    else:
        invalid.append(departed.driver.node_id)
    for node_id in invalid:
        with pytest.raises(ArgumentError, match="is this node itself, is unknown, is dead or has left"):
            send(node_id, b"")


def test_restart_of_a_cluster_member_fails_the_messages_and_requests_pending_for_it(node: Make, tmp_path: Path) -> None:
    origin, receiver = cluster_of(node(), node(state_dir=tmp_path))
    node_id = receiver.driver.node_id
    receiver.driver.close()
    origin.driver.send(node_id, b"one")
    origin.driver.send(node_id, b"two")
    request_id = origin.driver.request(node_id, b"three", timeout=TIMEOUT_SECONDS)
    restarted = node(receiver.keys, state_dir=tmp_path).start(origin)
    assert origin.await_event(MessagesUnconfirmed) == MessagesUnconfirmed(node_id, 2)
    assert origin.await_event(RequestFailed) == RequestFailed(node_id, request_id, "restarted")
    origin.driver.send(node_id, b"four")
    assert restarted.await_event(MessageReceived).payload == b"four"
    assert restarted.events(RequestReceived) == []


def test_request_between_cluster_members_gets_exactly_one_reply_or_refusal(node: Make) -> None:
    client, server = cluster_of(node(), node())
    client_id, server_id = client.driver.node_id, server.driver.node_id
    first, second = (client.driver.request(server_id, payload, timeout=TIMEOUT_SECONDS) for payload in (LARGEST, b""))
    server.await_(lambda: len(server.events(RequestReceived)) == 2)
    assert server.events(RequestReceived) == [
        RequestReceived(client_id, first, LARGEST),
        RequestReceived(client_id, second, b""),
    ]
    server.driver.refuse(client_id, second, "not today")
    server.driver.reply(client_id, first, LARGEST[::-1])
    server.driver.reply(client_id, first, b"a second reply")
    assert server.driver.flush(TIMEOUT_SECONDS) == []
    assert client.events(RequestFailed) == [RequestFailed(server_id, second, "refused", "not today")]
    assert client.events(ReplyReceived) == [ReplyReceived(server_id, first, LARGEST[::-1])]


def test_request_between_cluster_members_times_out_and_its_late_reply_is_dropped(node: Make) -> None:
    client, server = cluster_of(node(), node())
    request_id = client.driver.request(server.driver.node_id, b"", timeout=0.5)
    assert client.await_event(RequestFailed) == RequestFailed(server.driver.node_id, request_id, "timeout")
    server.driver.reply(client.driver.node_id, server.await_event(RequestReceived).request_id, b"late")
    assert server.driver.flush(TIMEOUT_SECONDS) == []
    assert client.events(ReplyReceived) == []


def test_request_between_cluster_members_fails_when_its_receiver_leaves(node: Make) -> None:
    client, server = cluster_of(node(), node())
    request_id = client.driver.request(server.driver.node_id, b"", timeout=10 * TIMEOUT_SECONDS)
    server.await_event(RequestReceived)
    assert server.driver.leave(TIMEOUT_SECONDS)
    assert client.await_event(RequestFailed) == RequestFailed(server.driver.node_id, request_id, "unreachable")
