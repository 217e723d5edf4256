"""One link over real sockets: handshake, admission and heartbeats."""

import asyncio
import random
import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from msgspec.msgpack import decode, encode

from harness.suite.waiting import TIMEOUT_SECONDS, is_readable, wait_until
from palaver.base.net.platform import IS_LINUX
from palaver.cluster.links.handshake import HandshakeError, Handshaker, LinkConnection, configure_socket, with_length
from palaver.cluster.links.link import RING_BYTES, Link
from palaver.cluster.links.port import MAX_QUEUED_BYTES, NodeIncarnation
from palaver.core import CoreError, KeyManager
from palaver.native import ClientTrafficLink, RelayReplicationQueue

MAGIC = b"PLNK"
needs_linux = pytest.mark.skipif(not IS_LINUX, reason="needs Linux")


def greeter(keys: KeyManager | None = None, *, cluster: str = "test", life: int = 1) -> Handshaker:
    keys = keys or KeyManager()
    return Handshaker(keys, cluster, NodeIncarnation(keys.node_id, life))


async def admit_all(node: str) -> None:
    pass


class Wire:
    """The two ends of a TCP connection, of which the driver has read the first word."""

    def __init__(self, stack: ExitStack) -> None:
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.dialler = stack.enter_context(socket.create_connection(server.getsockname()))
            self.other = stack.enter_context(server.accept()[0])
        for end in (self.dialler, self.other):
            configure_socket(end)

    async def greet(
        self, dialler: Handshaker, other: Handshaker, *, is_outgoing: bool = True
    ) -> tuple[LinkConnection, LinkConnection]:
        async def welcome() -> LinkConnection:
            assert await asyncio.get_running_loop().sock_recv(self.other, 4) == MAGIC
            return await other.accept(self.other, admit_all)

        node = other.pairwise.node_id
        async with asyncio.timeout(TIMEOUT_SECONDS), asyncio.TaskGroup() as group:
            there = group.create_task(dialler.connect(self.dialler, node, 5, is_outgoing=is_outgoing))
            here = group.create_task(welcome())
        return there.result(), here.result()


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


async def test_inter_node_link_handshake_agrees_on_identities_and_link_numbers(stack: ExitStack) -> None:
    a, b = greeter(life=7), greeter(life=9)
    for is_outgoing in (True, False):
        dialled, welcomed = await Wire(stack).greet(a, b, is_outgoing=is_outgoing)
        assert dialled.member == NodeIncarnation(b.pairwise.node_id, 9)
        assert welcomed.member == NodeIncarnation(a.pairwise.node_id, 7)
        assert (dialled.is_outgoing, welcomed.is_outgoing) == (is_outgoing, not is_outgoing)
        assert dialled.number == welcomed.number
        assert dialled.link == welcomed.link == 5


async def test_inter_node_link_handshake_refuses_a_node_of_another_cluster(stack: ExitStack) -> None:
    with pytest.raises(ExceptionGroup) as caught:
        await Wire(stack).greet(greeter(cluster="other"), greeter())
    assert caught.group_contains(CoreError)


async def test_inter_node_link_handshake_refuses_a_replayed_hello_of_another_node(stack: ExitStack) -> None:
    """The greeting is no secret; only its owner can introduce itself after it."""
    a, b, wire, thief = greeter(), greeter(), Wire(stack), greeter()
    hello = with_length(encode({"hello": a.pairwise.hello, "version": 1}))
    b_hello = b.pairwise.hello
    thief.pairwise.establish(b_hello)
    introduction = thief.pairwise.seal(b.pairwise.node_id, encode({"life": 1, "number": 1}))
    wire.dialler.setblocking(True)
    wire.dialler.sendall(hello + with_length(introduction))
    with pytest.raises(CoreError):
        await b.accept(wire.other, admit_all)


async def test_inter_node_link_handshake_accepts_extra_fields_of_a_later_version(stack: ExitStack) -> None:
    a, b, wire = greeter(), greeter(), Wire(stack)
    wire.dialler.setblocking(True)
    a.pairwise.establish(b.pairwise.hello)
    wire.dialler.sendall(with_length(encode({"version": 9, "hello": a.pairwise.hello, "new": [1]})))
    task = asyncio.create_task(b.accept(wire.other, admit_all))

    def introduce() -> None:
        def frame() -> bytes:
            length = int.from_bytes(wire.dialler.recv(4, socket.MSG_WAITALL), "little")
            return wire.dialler.recv(length, socket.MSG_WAITALL)

        frame()
        opened = a.pairwise.open(frame())
        assert opened is not None
        theirs = decode(opened.payload)
        ours = {"life": 3, "number": 1, "echo": theirs["number"], "link": 2, "colour": "red"}
        wire.dialler.sendall(with_length(a.pairwise.seal(b.pairwise.node_id, encode(ours))))

    await asyncio.to_thread(introduce)
    assert (await task).member == NodeIncarnation(a.pairwise.node_id, 3)


async def test_inter_node_link_refuses_an_unadmitted_node_before_the_key_exchange(stack: ExitStack) -> None:
    async def admit_nobody(node: str) -> None:
        raise HandshakeError(node)

    a, b, wire = greeter(), greeter(), Wire(stack)
    wire.dialler.setblocking(True)
    wire.dialler.sendall(with_length(encode({"hello": a.pairwise.hello})))
    with pytest.raises(HandshakeError, match=a.pairwise.node_id):
        await b.accept(wire.other, admit_nobody)
    assert a.pairwise.node_id not in b.pairwise


class Owner:
    def __init__(self) -> None:
        self.heard: list[bytes] = []
        self.is_over = asyncio.Event()

    def check_stall(self) -> None:
        pass

    def received(self, link: Link, messages: list[bytes]) -> None:
        self.heard += messages

    def drained(self, link: Link) -> None:
        pass

    def ended(self, link: Link) -> None:
        self.is_over.set()


@pytest.mark.parametrize(("timeout", "tolerated_heartbeats"), [(1.5, 6), (10.1, 40)])
async def test_heartbeats_keep_an_inter_node_link_open_and_silence_closes_it(
    stack: ExitStack, timeout: float, tolerated_heartbeats: int
) -> None:
    a, b = greeter(), greeter()
    there, back = Wire(stack), Wire(stack)
    a_out, b_in = await there.greet(a, b, is_outgoing=True)
    a_in, b_out = await back.greet(a, b, is_outgoing=False)
    a_owner, b_owner = Owner(), Owner()
    here = Link(a_owner, a.pairwise, a_out, a_in, MAX_QUEUED_BYTES)
    other = Link(b_owner, b.pairwise, b_out, b_in, MAX_QUEUED_BYTES)
    here.start()
    other.start()
    for _ in range(3 * tolerated_heartbeats):
        before = here.figures().bytes_in, other.figures().bytes_in
        here.send_heartbeat(timeout)
        other.send_heartbeat(timeout)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while here.figures().bytes_in == before[0] or other.figures().bytes_in == before[1]:
                await asyncio.sleep(0)
    for _ in range(tolerated_heartbeats):
        here.send_heartbeat(timeout)
    assert not here.end_reason
    here.send_heartbeat(timeout)
    assert here.end_reason == f"silent for {timeout} s"
    async with asyncio.timeout(TIMEOUT_SECONDS):
        await b_owner.is_over.wait()
    assert other.end_reason == "the other node has given up the link, or its machine has restarted"
    assert not other.is_complete, "it lives on, and decides what it has decided before"


async def linked_by_a_ring(stack: ExitStack) -> tuple[Link, Link, Owner, RelayReplicationQueue]:
    """Return a writer that has sent b"before" by TCP, its reader, the reader's listener, and the writer's queue for replicas."""
    a, b, listener = greeter(), greeter(), Owner()
    a_out, b_in = await Wire(stack).greet(a, b, is_outgoing=True)
    a_in, b_out = await Wire(stack).greet(a, b, is_outgoing=False)
    writer = Link(Owner(), a.pairwise, a_out, a_in, MAX_QUEUED_BYTES)
    reader = Link(listener, b.pairwise, b_out, b_in, MAX_QUEUED_BYTES)
    for link in (writer, reader):
        link.start()
        stack.callback(link.close, "the test has ended")
    writer.send(b"before")
    assert writer.flush()
    assert reader.offer_ring(lambda descriptors: writer.accept_ring(*descriptors) or True)
    return writer, reader, listener, RelayReplicationQueue(ClientTrafficLink(writer.member, print, writer.pipe, {}))


@needs_linux
async def test_replica_changes_wake_nobody_and_arrive_with_a_heartbeat_an_urgent_message_or_the_end_of_the_link(
    stack: ExitStack,
) -> None:
    writer, reader, listener, replicas = await linked_by_a_ring(stack)
    await wait_until(lambda: listener.heard == [b"before"])

    def replicate(change: bytes) -> None:
        assert replicas.put(change) and writer.flush()
        assert not is_readable(reader._bell, within=0) and not is_readable(reader._in, within=0)

    replicate(b"first")
    reader.send_heartbeat()
    assert listener.heard[1:] == [b"first"]
    replicate(b"second")
    writer.send(b"urgent")
    await wait_until(lambda: listener.heard[2:] == [b"second", b"urgent"])
    replicate(b"last")
    writer.close("the process has ended")
    await wait_until(listener.is_over.is_set)
    assert (listener.heard[4:], reader.is_complete) == ([b"last"], True)


@needs_linux
async def test_full_ring_blocks_its_writer_and_loses_nothing_even_if_the_socket_has_unread_data(
    stack: ExitStack,
) -> None:
    writer, _, listener, replicas = await linked_by_a_ring(stack)
    rng = random.Random(1)
    changes = [rng.randbytes(rng.choice([10, 3000, 100_000])) for _ in range(300)]
    assert sum(map(len, changes)) > 2 * RING_BYTES
    assert all(map(replicas.put, changes))
    assert not writer.flush()
    await wait_until(lambda: not writer.pipe.waiting)
    writer.close("the process has ended")
    await wait_until(listener.is_over.is_set)
    assert listener.heard == [b"before", *changes]
