"""One suite for every Transport: UDP on loopback and memory."""

import asyncio
import random
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any
from weakref import ref

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.cluster import GossipMessage, KeyManager, MemoryNetwork, ProductionNode, TransportError, UdpTransport
from palaver.cluster.membership import transport as transport_module
from palaver.cluster.membership.transport import MAX_PAYLOAD_BYTES, MAX_PEER_BYTES, MAX_QUEUED_PAYLOADS
from palaver.core import BroadcastReceived, NodeRecord

Make = Callable[[str], Awaitable[Any]]


@pytest.fixture(params=["memory", "udp"])
async def make(request: pytest.FixtureRequest) -> AsyncIterator[Make]:
    opened: list[Any] = []
    network = MemoryNetwork()

    async def transport(node_id: str) -> Any:
        one = network.transport(node_id) if request.param == "memory" else await UdpTransport.open(node_id)
        opened.append(one)
        return one

    yield transport
    for one in opened:
        await one.close()


async def pair(make: Make) -> tuple[Any, Any]:
    a, b = await make("a"), await make("b")
    a.add_peer("b", b.address)
    b.add_peer("a", a.address)
    return a, b


async def soon(what: Awaitable[Any]) -> Any:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        return await what


async def test_gossip_transport_delivers_payloads_intact_in_both_directions(make: Make) -> None:
    a, b = await pair(make)
    await a.send("b", b"to b")
    await b.send("a", b"x" * MAX_PAYLOAD_BYTES)
    assert await soon(b.receive("a")) == b"to b"
    assert await soon(a.receive("b")) == b"x" * MAX_PAYLOAD_BYTES
    assert (a.node_id, b.node_id) == ("a", "b")


async def test_gossip_transport_delivers_payloads_of_one_sender_in_order(make: Make) -> None:
    a, b = await pair(make)
    for payload in (b"1", b"2", b"3"):
        await a.send("b", payload)
    assert [await soon(b.receive("a")) for _ in range(3)] == [b"1", b"2", b"3"]


async def test_gossip_transport_queues_received_payloads_per_sender(make: Make) -> None:
    a, b = await pair(make)
    c = await make("c")
    c.add_peer("b", b.address)
    b.add_peer("c", c.address)
    await c.send("b", b"from c")
    await a.send("b", b"from a")
    assert await soon(b.receive("a")) == b"from a"
    assert await soon(b.receive("c")) == b"from c"


async def test_gossip_transport_drops_and_counts_payloads_of_an_unknown_sender(make: Make) -> None:
    a, b = await pair(make)
    c = await make("c")
    c.add_peer("b", b.address)
    await c.send("b", b"who am i")
    await a.send("b", b"me")
    assert await soon(b.receive("a")) == b"me"
    assert b.inbox.unknown_senders == 1


async def test_gossip_transport_pending_receive_gets_a_later_payload(make: Make) -> None:
    a, b = await pair(make)
    waiting = asyncio.create_task(b.receive("a"))
    await asyncio.sleep(0)
    await a.send("b", b"late")
    assert await soon(waiting) == b"late"


@pytest.mark.parametrize("verb", ["send", "receive"])
async def test_gossip_transport_send_and_receive_refuse_an_unknown_peer(make: Make, verb: str) -> None:
    a, _ = await pair(make)
    with pytest.raises(TransportError, match="'z' is not a peer"):
        await (a.send("z", b"x") if verb == "send" else a.receive("z"))


@pytest.mark.parametrize("size", [0, MAX_PEER_BYTES + 1])
async def test_gossip_transport_refuses_to_send_an_empty_or_oversized_payload(make: Make, size: int) -> None:
    a, b = await pair(make)
    with pytest.raises(TransportError, match=f"1 to {MAX_PEER_BYTES} bytes, not {size}"):
        await a.send("b", b"x" * size)
    await a.send("b", b"next")
    assert await soon(b.receive("a")) == b"next"


async def test_removing_a_gossip_transport_peer_fails_pending_receives_and_later_sends(make: Make) -> None:
    _, b = await pair(make)
    waiting = asyncio.create_task(b.receive("a"))
    await asyncio.sleep(0)
    b.remove_peer("a")
    with pytest.raises(TransportError, match="is not a peer"):
        await soon(waiting)
    with pytest.raises(TransportError, match="is not a peer"):
        await b.send("a", b"x")


async def test_two_gossip_transport_peers_cannot_share_an_address(make: Make) -> None:
    a, b = await pair(make)
    with pytest.raises(TransportError, match="is the address of 'b'"):
        a.add_peer("c", b.address)


async def test_gossip_transport_peer_can_change_its_address(make: Make) -> None:
    a, _ = await pair(make)
    moved = await make("b")
    moved.add_peer("a", a.address)
    a.add_peer("b", moved.address)
    await a.send("b", b"here?")
    assert await soon(moved.receive("a")) == b"here?"
    await moved.send("a", b"here")
    assert await soon(a.receive("b")) == b"here"


async def test_closed_gossip_transport_fails_pending_receives_and_sends(make: Make) -> None:
    a, b = await pair(make)
    waiting = asyncio.create_task(b.receive("a"))
    await asyncio.sleep(0)
    await b.close()
    await b.close()
    with pytest.raises(TransportError, match="is closed"):
        await soon(waiting)
    with pytest.raises(TransportError, match="is closed"):
        await b.send("a", b"x")
    await a.send("b", b"into the void")


async def test_full_gossip_transport_inbox_drops_the_oldest_payloads() -> None:
    network = MemoryNetwork()
    a, b = network.transport("a"), network.transport("b")
    a.add_peer("b", b.address)
    b.add_peer("a", a.address)
    for number in range(MAX_QUEUED_PAYLOADS + 2):
        await a.send("b", str(number).encode())
    assert await b.receive("a") == b"2"
    assert b.inbox.dropped == 2


async def test_udp_gossip_transport_error_names_the_port_that_is_in_use() -> None:
    one = await UdpTransport.open("a")
    host, port = one.address
    with pytest.raises(TransportError, match=f"127.0.0.1 port {port} cannot be bound: it is in use"):
        await UdpTransport.open("b", host, port)
    await one.close()


@pytest.mark.parametrize(
    "address", [("127.0.0.1", 99_999), ("127.0.0.1", 0), ("localhost", 7882), ("999.1.1.1", 7882), ("::1", 7882), "x:1"]
)
async def test_udp_gossip_transport_refuses_an_unusable_peer_address(address: Any) -> None:
    one = await UdpTransport.open("a")
    with pytest.raises(TransportError, match=r"an address is|one is IPv4"):
        one.add_peer("b", address)
    await one.close()


@pytest.mark.parametrize(("host", "port"), [("127.0.0.1", 70_000), ("127.0.0.1", -1), ("\0", 0), ("x" * 300, 0)])
async def test_udp_gossip_transport_raises_for_an_address_that_cannot_be_bound(host: str, port: int) -> None:
    with pytest.raises(TransportError, match="cannot be bound"):
        await UdpTransport.open("a", host, port)


async def test_udp_gossip_transport_normalizes_ipv6_peer_addresses() -> None:
    a, b = await UdpTransport.open("a", "::1"), await UdpTransport.open("b", "::1")
    a.add_peer("b", b.address)
    b.add_peer("a", ("0:0:0:0:0:0:0:1", a.address[1]))
    await a.send("b", b"x")
    assert await soon(b.receive("a")) == b"x"
    await a.close()
    await b.close()


async def test_in_memory_network_frees_closed_gossip_transports() -> None:
    network = MemoryNetwork()
    kept, gone = network.transport("a"), network.transport("b")
    inbox, address = ref(gone.inbox), gone.address
    await gone.close()
    del gone
    assert inbox() is None
    assert network.transport("c").address not in (kept.address, address)


async def test_gossip_transport_carries_the_message_of_ten_thousand_members(
    make: Make,
) -> None:
    a, b = await pair(make)
    rows: Any = {f"node-{number}": (number, "alive", 0.0) for number in range(10_000)}
    message = GossipMessage(rows, KeyManager(), cluster="prod")
    records = NodeRecord(KeyManager(), 1, 1, name="node", address="10.0.0.1:7946").encode() * 10_000
    await soon(asyncio.gather(a.send("b", message), a.send("b", records), b.send("a", rows)))
    received = await soon(b.receive("a"))
    assert (received, received.membership_snapshot) == (message, rows)
    assert await soon(b.receive("a")) == records
    assert (await soon(a.receive("b"))).keys() == rows.keys()


async def test_large_payloads_arrive_once_although_datagrams_are_lost_duplicated_and_reordered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class BadNetwork(MemoryNetwork):
        def deliver(self, source: tuple[str, int], target: tuple[str, int], payload: bytes) -> None:
            delayed.extend([(source, target, payload)] * rng.choices([0, 1, 2], [1, 18, 1])[0])
            while delayed and rng.random() < 0.9:
                super().deliver(*delayed.pop())

    monkeypatch.setattr(transport_module, "RETRY_SECONDS", 0)
    delayed: list[Any] = []
    rng, network = random.Random(1), BadNetwork()
    a, b = network.transport("a"), network.transport("b")
    a.add_peer("b", b.address)
    b.add_peer("a", a.address)
    payloads = [rng.randbytes(size) for size in (MAX_PAYLOAD_BYTES + 1, 200_000, 2 * 1_178, 50_000)]
    for payload in payloads:
        await a.send("b", payload)
    assert [await soon(b.receive("a")) for _ in payloads] == payloads


async def test_large_payload_fails_at_its_sender_if_the_peer_has_no_room_or_is_gone(
    make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transport_module, "MAX_PEER_BYTES", 5_000)
    a, b = await pair(make)
    await a.send("b", b"1" * 3_000)
    monkeypatch.setattr(transport_module, "RETRY_SECONDS", 0)
    with pytest.raises(TransportError, match="too many unread payloads"):
        await a.send("b", b"2" * 3_000)
    assert await soon(b.receive("a")) == b"1" * 3_000
    await b.close()
    with pytest.raises(TransportError, match="does not answer"):
        await a.send("b", b"3" * 3_000)


async def test_gossip_transport_drops_and_counts_a_message_with_a_wrong_signature(make: Make) -> None:
    a, b = await pair(make)
    message = GossipMessage({}, KeyManager())
    await a.send("b", GossipMessage.decode(message.encode().replace(message.signature, bytes(64)), verify=False))
    await a.send("b", message)
    assert await soon(b.receive("a")) == message
    assert b.inbox.dropped == 1


async def test_nodes_meet_broadcast_and_leave_over_their_transports(
    make: Make, caplog: pytest.LogCaptureFixture
) -> None:
    a, b = await pair(make)
    ada, ben = ProductionNode("ada", transport=a), ProductionNode("ben", transport=b)
    await a.send("b", {"type": "view", "data": "not a view"})
    runs = [asyncio.create_task(node.run()) for node in (ada, ben)]
    await wait_until(lambda: ada.root == ben.root)
    assert "refused a payload from its peer a" in caplog.text
    ada.broadcast(b"x" * 1_000)
    await wait_until(lambda: BroadcastReceived(ada.node_id, False, b"x" * 1_000) in ben.drain())
    ada.update_status("left")
    await soon(runs[0])
    await wait_until(lambda: ben.membership[ada.node_id][1] == "left")

    restarted = ProductionNode("ada", transport=a)
    runs[0] = asyncio.create_task(restarted.run())
    await wait_until(lambda: restarted.node_id in ben.membership and ben.node_id in restarted.membership)
    await a.close()
    await b.close()
    for result in await soon(asyncio.gather(*runs, return_exceptions=True)):
        assert "the transport is closed" in repr(result)
