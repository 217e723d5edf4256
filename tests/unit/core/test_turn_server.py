"""The native TURN server with real sockets and aioice's client. The tests of rust/turn cover the protocol with a moved clock."""

import asyncio
import base64
import hmac
import os
import socket
import time

import pytest
import trustme
from aioice import stun, turn

from harness.services.tls import certificate, trusting
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.core import ArgumentError, StoppedError
from palaver.gateway.socket_transport import new_transport
from palaver.gateway.tls import GatewayTls
from palaver.native import TurnServer
from palaver.settings import GatewaySettings
from unit.gateway.raw_websocket import serving

from .test_fork import forked

pytestmark = pytest.mark.uvloop

SECRET = b"secret of the TURN server's tests"
ANNOUNCED = ("203.0.113.7", 7883)
BINDING = bytes(stun.Message(stun.Method.BINDING, stun.Class.REQUEST))
LIMITS = {
    "allocations": 100,
    "allocations_per_address": 100,
    "allocations_per_participant": 100,
    "half_open": 100,
    "half_open_per_address": 100,
    "half_open_seconds": 3600,
}


class Endpoint(asyncio.DatagramProtocol):
    """UDP socket or allocation that collects its packets."""

    def __init__(self):
        self.packets = asyncio.Queue()
        self.lost = asyncio.Event()

    def connection_made(self, transport):
        self.transport, self.address = transport, transport.get_extra_info("sockname")[:2]

    def datagram_received(self, data, address):
        self.packets.put_nowait((data, address[:2]))

    def connection_lost(self, error):
        self.lost.set()

    async def receive(self):
        return await asyncio.wait_for(self.packets.get(), TIMEOUT_SECONDS)


class Handover(asyncio.BufferedProtocol):
    """Protocol that gives its TLS connection to the server after only a part of the first message."""

    def __init__(self, server):
        self.server, self.start = server, bytearray(8)

    def connection_made(self, transport):
        self.transport = transport

    def get_buffer(self, hint):
        return self.start

    def buffer_updated(self, count):
        descriptor, address = (
            self.transport.get_extra_info("socket").fileno(),
            self.transport.get_extra_info("peername"),
        )
        self.server.accept(descriptor, address, bytes(self.start[:count]), self.transport)
        self.transport.abort()


class Lab:
    """Servers, clients and sockets of one test."""

    def __init__(self, table, tls, trust):
        self.table, self.tls, self.trust = table, tls, trust
        self.loop = asyncio.get_running_loop()
        self.ports, self.clients, self.closables = {}, [], []

    def start(self, id="one", host="127.0.0.1"):
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.bind((host, 0))
            server = TurnServer(id, [udp.fileno()])
            self.ports[server] = udp.getsockname()[1]
        server.set_keys({"key": SECRET}, "key")
        self.closables.append(server)
        return server

    async def bind(self, host="127.0.0.1"):
        transport, endpoint = await self.loop.create_datagram_endpoint(Endpoint, local_addr=(host, 0))
        self.closables.append(transport)
        return endpoint

    async def start_engine(self, server):
        engine = await self.bind()
        server.set_engines({ANNOUNCED: engine.address})
        return engine

    async def allocate(self, server, transport="udp", room="room", participant="ann", host="127.0.0.1"):
        name = f"{int(time.time()) + 600}:key:{room}:{participant}"
        password = base64.b64encode(hmac.digest(SECRET, name.encode(), "sha1")).decode()
        if transport == "udp":
            _, client = await turn.create_turn_endpoint(Endpoint, (host, self.ports[server]), name, password)
        else:
            with socket.create_server((host, 0)) as listener:
                listener.setblocking(False)
                trust = self.trust if transport == "tls" else None
                (_, client), _ = await asyncio.gather(
                    turn.create_turn_endpoint(
                        Endpoint, listener.getsockname(), name, password, ssl=trust, transport="tcp"
                    ),
                    self.hand_over(server, listener, transport),
                )
        self.clients.append(client)
        return client

    async def hand_over(self, server, listener, transport):
        connection, address = await self.loop.sock_accept(listener)
        if transport == "tls":
            new_transport(self.table, connection.detach(), address[0], self.tls).start(Handover(server))
        else:
            with connection:
                server.accept(connection.fileno(), address, b"")

    def connect(self, server, host="198.51.100.1", received=b"", **options):
        """Return the client's end of a stream that does not allocate."""
        ours, theirs = socket.socketpair()
        with theirs:
            server.accept(theirs.fileno(), (host, 5000), received, **options)
        ours.settimeout(TIMEOUT_SECONDS)
        self.closables.append(ours)
        return ours


@pytest.fixture
async def lab(tmp_path):
    authority = trustme.CA()
    async with serving() as gateway:
        lab = Lab(
            gateway.table, GatewayTls.load(GatewaySettings(**certificate(tmp_path, authority))), trusting(authority)
        )
        yield lab
        for client in lab.clients:
            client.transport.close()
            await asyncio.wait_for(client.lost.wait(), TIMEOUT_SECONDS)
        for closable in lab.closables:
            closable.close()


@pytest.mark.parametrize("transport", ["udp", "tls", "plain"])
async def test_packets_of_all_sizes_reach_the_engine_and_return(lab, transport):
    server = lab.start()
    engine, client = await lab.start_engine(server), await lab.allocate(server, transport)
    payloads = [os.urandom(size) for size in (1, 2, 3, 4, 160, 1200, 1200, 1200, 1201, 1900)]
    for payload in payloads:
        client.transport.sendto(payload, ANNOUNCED)
    arrived = [await engine.receive() for _ in payloads]
    assert sorted(data for data, _ in arrived) == sorted(payloads)
    for payload in payloads:
        engine.transport.sendto(payload, arrived[0][1])
    assert [await client.receive() for _ in payloads] == [(payload, ANNOUNCED) for payload in payloads]
    stats = server.stats()
    assert stats["allocations"] == {"udp": transport == "udp", "tls": transport != "udp"}
    assert stats["packets"] == {"from_client": 10, "to_client": 10}
    assert stats["half_open"] == 0 and not any(stats["drops"].values())


async def test_engine_gets_a_valid_ice_check_with_the_relayed_address(lab):
    server = lab.start()
    engine, client = await lab.start_engine(server), await lab.allocate(server)
    check = stun.Message(stun.Method.BINDING, stun.Class.REQUEST, attributes={"USERNAME": "engine:client"})
    check.add_message_integrity(b"password")
    client.transport.sendto(bytes(check), ANNOUNCED)
    data, _ = await engine.receive()
    assert stun.parse_message(data).check_message_integrity(b"password")
    host, port = client.address
    mapped = socket.inet_pton(socket.AF_INET6, f"::ffff:{host}")
    assert data[-32:-8] == b"\xc1\xa7\0\x14" + mapped + port.to_bytes(4)


async def test_other_sockets_neither_get_nor_send_packets(lab):
    server = lab.start()
    engine, stranger, client = await lab.start_engine(server), await lab.bind(), await lab.allocate(server)
    client.transport.sendto(b"out", stranger.address)
    await wait_until(lambda: server.stats()["drops"]["unreachable"] == 1)
    client.transport.sendto(b"hello", ANNOUNCED)
    _, source = await engine.receive()
    stranger.transport.sendto(b"in", source)
    engine.transport.sendto(b"reply", source)
    assert await client.receive() == (b"reply", ANNOUNCED)
    assert stranger.packets.empty()


async def test_server_opens_at_most_two_engine_sockets_for_each_allowed_allocation(lab):
    server, engine = lab.start(), await lab.bind()
    announced = [(ANNOUNCED[0], port) for port in (1001, 1002, 1003)]
    server.set_limits(**LIMITS | {"allocations": 1})
    server.set_engines(dict.fromkeys(announced, engine.address))
    client = await lab.allocate(server)
    for address in announced:
        client.transport.sendto(b"hello", address)
    assert await engine.receive() != await engine.receive()
    await wait_until(lambda: server.stats()["drops"]["socket"] == 1)


async def test_ipv6_client_reaches_a_tls_client_at_a_worker_of_another_node(lab):
    here, entry, worker = lab.start("here", "::"), lab.start("entry"), lab.start("worker")
    here.set_servers({"worker": ("127.0.0.1", lab.ports[entry])})
    entry.set_servers({"worker": worker.local_address})
    worker.set_servers({"here": ("::1", lab.ports[here])})
    ann, bob = await lab.allocate(here, host="::1"), await lab.allocate(worker, "tls", participant="bob")

    def have_exchanged():  # packets before the receiver has bound its channel are lost
        ann.transport.sendto(b"ping", bob.address)
        bob.transport.sendto(b"pong", ann.address)
        return ann.packets.qsize() and bob.packets.qsize()

    await wait_until(have_exchanged)
    assert (await ann.receive(), await bob.receive()) == ((b"pong", bob.address), (b"ping", ann.address))


@pytest.mark.parametrize("wildcard", ["0.0.0.0", "::"])
async def test_stun_reply_leaves_from_the_address_that_was_asked(lab, wildcard):
    server, client = lab.start(host=wildcard), await lab.bind()
    for asked in ("127.0.0.1", "127.0.0.9"):
        client.transport.sendto(BINDING, (asked, lab.ports[server]))
        reply, source = await client.receive()
        assert (source[0], stun.parse_message(reply).attributes["XOR-MAPPED-ADDRESS"]) == (asked, client.address)


async def test_revocation_closes_the_stream_and_refuses_the_credentials(lab):
    server = lab.start()
    ann, bob = await lab.allocate(server, "tls"), await lab.allocate(server, "tls", participant="bob")
    server.revoke("room", "ann", time.time() + 3600)
    await asyncio.wait_for(ann.lost.wait(), TIMEOUT_SECONDS)
    with pytest.raises(stun.TransactionFailed, match="403"):
        await lab.allocate(server)
    assert server.stats()["allocations"] == {"udp": 0, "tls": 1}
    server.close_allocations()
    await asyncio.wait_for(bob.lost.wait(), TIMEOUT_SECONDS)


async def test_slow_reader_loses_whole_packets_and_continues(lab):
    server = lab.start()
    engine, client = await lab.start_engine(server), await lab.allocate(server, "tls")
    client.transport.sendto(b"hello", ANNOUNCED)
    _, source = await engine.receive()
    connection = client.transport._TurnTransport__inner_protocol.transport
    connection.pause_reading()
    payload = os.urandom(1201)

    def overflows():
        for _ in range(50):
            engine.transport.sendto(payload, source)
        return server.stats()["drops"]["slow_reader"]

    await wait_until(overflows)
    connection.resume_reading()

    def has_caught_up():
        stats = server.stats()
        return client.packets.qsize() == stats["packets"]["to_client"] - stats["drops"]["slow_reader"]

    await wait_until(has_caught_up)
    engine.transport.sendto(b"last", source)
    while (packet := await client.receive()) != (b"last", ANNOUNCED):
        assert packet == (payload, ANNOUNCED)


async def test_half_open_streams_are_limited_per_address_and_in_total(lab):
    server = lab.start()
    server.set_limits(**LIMITS | {"half_open": 2, "half_open_per_address": 1})
    await lab.allocate(server, "plain")
    oldest, same_address = lab.connect(server), lab.connect(server)
    assert same_address.recv(1) == b""
    proxied = [lab.connect(server, received=BINDING, is_proxy=True) for _ in range(2)]
    assert oldest.recv(1) == b""
    assert all(stream.recv(100) for stream in proxied)
    stats = server.stats()
    assert (stats["half_open"], stats["refusals"]["half_open_limit"], stats["allocations"]["tls"]) == (2, 2, 1)


async def test_stream_without_an_allocation_is_closed_at_its_deadline(lab):
    server = lab.start()
    await lab.allocate(server, "plain")
    server.set_limits(**LIMITS | {"half_open_seconds": 0.001})
    assert lab.connect(server).recv(1) == b""
    stats = server.stats()
    assert (stats["refusals"]["half_open_timeout"], stats["allocations"]["tls"]) == (1, 1)


@pytest.mark.parametrize("received", [b"\xff\xff\0\0", b"\0\1\xff\xfc"], ids=["another protocol", "too large"])
async def test_stream_with_a_malformed_message_is_closed(lab, received):
    assert lab.connect(lab.start(), received=received).recv(1) == b""


async def test_end_of_a_stream_releases_its_allocation_and_sockets(lab):
    server = lab.start()
    engine = await lab.start_engine(server)
    client = await lab.allocate(server, "tls")
    client.transport.sendto(b"hello", ANNOUNCED)
    _, source = await engine.receive()
    client.transport._TurnTransport__inner_protocol.transport.abort()
    await wait_until(lambda: server.stats()["allocations"]["tls"] == 0)
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(source)


@pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")
async def test_forked_child_neither_keeps_the_port_nor_controls_the_server(lab):
    server = lab.start()
    with forked(lambda: (server.close(), server.stats())) as run:
        assert server.stats()["bindings"] == 0
        server.close()
        with socket.socket(type=socket.SOCK_DGRAM) as probe:
            probe.bind(("127.0.0.1", lab.ports[server]))
        assert "belongs to the parent" in run()
    with pytest.raises(StoppedError, match="has stopped"):
        server.stats()


async def test_invalid_tables_are_refused_with_the_cause(lab):
    server = lab.start()
    with pytest.raises(ArgumentError, match="no key has the id"):
        server.set_keys({"key": SECRET}, "other")
    with pytest.raises(ArgumentError, match="no colon"):
        server.set_keys({"a:b": SECRET}, "a:b")
    with pytest.raises(ArgumentError, match="not an IP address"):
        server.set_engines({("engine.example", 7883): ANNOUNCED})
