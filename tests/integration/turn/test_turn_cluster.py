"""The built-in TURN servers of several processes: nodes of a cluster, and workers."""

import asyncio
from contextlib import AsyncExitStack
from urllib.parse import urlsplit

import pytest
import trustme
from msgspec import to_builtins

from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_SETTINGS
from harness.networks.host_cluster import host_cluster
from harness.networks.host_network import needs_hosts
from harness.processes.cluster import open_room_at, process_cluster
from harness.processes.counters import assert_metrics
from harness.processes.node import running_node
from harness.processes.process import serving_process
from harness.rtc.media import LOOPBACK, Sink
from harness.rtc.turn_allocation import TLS, UDP, allocated, can_allocate, fetch_turn_server, url_of
from harness.services.tls import certificate, trusting
from harness.suite.waiting import wait_until
from palaver.client import connect
from palaver.client import media as client_media
from palaver.rtc import IceServer
from palaver.rtc.patterns import TestTone

pytestmark = pytest.mark.timeout(180)


def flags(*assignments):
    return [word for assignment in assignments for word in ("--set", assignment)]


TURN = flags("turn.enabled=true", "turn.port=0", "media.addresses=127.0.0.1")
OPEN = flags("anonymous.origins=*")
UNREACHABLE_ENGINE = flags(
    *("media.embedded=true", "media.engine=native", "media.port=0", "media.pipes=false"),
    *("media.addresses=127.0.0.1", "media.advertise=127.0.0.2"),
)
"""Flags for an engine that does not listen at the address that it announces, so that only a TURN server reaches it."""


@pytest.fixture(autouse=True)
def quick_fallback(monkeypatch):
    monkeypatch.setattr(client_media, "DIRECT_SECONDS", 0.1)


async def join(stack, process, identity, room, url=None, **options):
    client = connect(url or process.url, process.token(identity), addresses=LOOPBACK, **options)
    await stack.enter_async_context(client)
    return client, (await client.join(room)).ice_servers[-1]


async def listen(speaker, listener):
    publication = await speaker.publish(TestTone())
    await catch_up(listener)
    sink = Sink((await listener.subscribe(publication.id)).track)
    await sink.wait_for_frames()
    return sink


async def is_refused(server, url):
    return not await can_allocate(server, url)


async def test_calls_are_relayed_across_nodes_and_continue_after_their_node_is_killed(tmp_path):
    with process_cluster(tmp_path) as cluster:
        cluster.start("engine", *UNREACHABLE_ENGINE)
        a, b = await asyncio.gather(*(asyncio.to_thread(cluster.start, name, *TURN, *OPEN) for name in "ab"))
        engine = cluster.nodes["engine"]
        room = await asyncio.to_thread(open_room_at, a)
        async with AsyncExitStack() as stack:
            ann, at_a = await join(stack, a.running, "ann", room)
            ben, at_b = await join(stack, b.running, "ben", room)
            _, borrowed = await join(stack, engine.running, "cy", room)
            assert at_a["urls"] != at_b["urls"], "each client gets the server of its home"
            assert borrowed["urls"] in (at_a["urls"], at_b["urls"])
            async with allocated(at_a) as first, allocated(at_b) as second:
                await first.exchange_with(second)
            anonymous = await fetch_turn_server(a.running.url)
            roomless = await fetch_turn_server(b.running.url, b.running.token("cy"))
            async with allocated(anonymous) as first, allocated(roomless) as second:
                await first.exchange_with(second)

            await asyncio.to_thread(engine.post, "/v1/bans", {"identity": "cy"})
            for server in (at_a, at_b):
                await wait_until(lambda server=server: is_refused(borrowed, url_of(server, UDP)))
                await wait_until(lambda server=server: is_refused(roomless, url_of(server, UDP)))

            sink = await listen(ann, ben)
            await asyncio.to_thread(a.running.kill)
            await wait_until(lambda: ann.room.ice_servers[-1]["urls"] == at_b["urls"], "ann has a living server")
            assert await can_allocate(at_a, url_of(at_b, UDP)), "credentials outlive their issuer"
            await assert_metrics(b.http, {'palaver_turn_allocations{protocol="udp"}': 2})
            await sink.wait_for_frames(25)


@needs_hosts()
@pytest.mark.soak
async def test_packets_pass_to_the_engine_and_the_turn_server_of_another_host(tmp_path):
    """The engine announces an address that exists nowhere, like the public address of a NAT without hairpinning."""
    turn = flags("turn.enabled=true", "gateway.host=0.0.0.0")
    engine = flags("media.embedded=true", "media.engine=native", "media.advertise=192.0.2.1")
    with host_cluster(tmp_path, 0) as cluster:
        network = cluster.network
        cluster.tolerates_stalls = True
        cluster.flags = {1: turn, 2: turn + engine + flags(f"turn.advertise={network.address(2)}")}
        await asyncio.to_thread(cluster.start_all, [1, 2])
        network.add(3)
        with network.inside(3):
            async with AsyncExitStack() as stack:

                async def join_at(host, identity):
                    process = cluster.nodes[host].running
                    url = f"ws://{network.address(host)}:{urlsplit(process.url).port}/v1"
                    client = await stack.enter_async_context(connect(url, process.token(identity)))
                    await client.join("garden", call="node")
                    return client, client.room.ice_servers[-1]

                (ann, first), (ben, second) = await join_at(1, "ann"), await join_at(2, "ben")
                assert second["urls"] == [f"turn:{network.address(2)}:3478?transport=udp"]
                async with allocated(first) as here, allocated(second) as there:
                    await here.exchange_with(there)
                await listen(ann, ben)


@pytest.mark.soak
async def test_node_without_a_server_issues_and_revokes_credentials_that_a_later_node_knows(tmp_path):
    with process_cluster(tmp_path) as cluster:
        plain, first = cluster.start("plain"), cluster.start("first", *TURN, *flags("cluster.weight=0"))
        async with AsyncExitStack() as stack:
            watcher = await stack.enter_async_context(connect(plain.running.url, plain.running.token("watcher")))
            await watcher.join("garden")

            async def offers_turn():
                return (await watcher.call("refreshToken"))["iceServers"]

            await wait_until(offers_turn, pause=0.1)
            (_, ann), (_, ben) = [await join(stack, plain.running, name, "garden") for name in ("ann", "ben")]
            await asyncio.to_thread(plain.post, "/v1/bans", {"identity": "ben"})
            later = await asyncio.to_thread(cluster.start, "later", *TURN)
            (own,) = (await asyncio.to_thread(later.get, "/v1/node"))["turnServers"]
            await wait_until(lambda: can_allocate(ann, url_of(own, UDP)))
            await wait_until(lambda: is_refused(ben, url_of(own, UDP)))

            await asyncio.to_thread(first.post, "/v1/drain")

            async def names_the_other():
                return (await offers_turn())[-1]["urls"] == own["urls"]

            await wait_until(names_the_other, "a draining server is not offered", pause=0.1)


async def test_workers_share_the_ports_and_relay_to_each_other_and_to_the_first_workers_engine(tmp_path, monkeypatch):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "authority.pem")
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "authority.pem"))
    files = [f"gateway.{name}={file}" for name, file in certificate(tmp_path, authority).items()]
    options = (*TURN, *UNREACHABLE_ENGINE, *flags(*files, "turn.advertise=127.0.0.1"), "--workers", "2")
    with serving_process(tmp_path, ADMIN_SETTINGS, *options) as node:
        urls = [worker["ownGateway"] for worker in node.where["workers"]]
        async with AsyncExitStack() as stack:
            ann, first = await join(stack, node, "ann", "garden", urls[0], tls=trusting(authority))
            ben, second = await join(stack, node, "ben", "garden", urls[1], tls=trusting(authority))

            async def has_same_urls():
                return (await ben.call("refreshToken"))["iceServers"][-1]["urls"] == first["urls"]

            await wait_until(has_same_urls, pause=0.1)
            assert url_of(first, TLS) == f"turns:{node.url.split('/')[2]}?transport=tcp"
            at_second = f"turns:{urls[1].split('/')[2]}?transport=tcp"
            async with allocated(first, UDP) as over_udp, allocated(second, at_second) as over_tls:
                await over_udp.exchange_with(over_tls)
            # At the shared port, the kernel could choose the first worker for both connections.
            relay = [IceServer([at_second], second["username"], second["credential"])]
            monkeypatch.setattr("palaver.client.transport.choose_ice_servers", lambda *_: relay)
            await listen(ann, ben)


async def test_node_accepts_the_credentials_of_another_node_as_soon_as_it_has_that_nodes_status(monkeypatch):
    """The periodic update is switched off, because a client can allocate before the next one."""
    monkeypatch.setattr("palaver.node.turn.TurnDriver.tick", lambda _: None)
    turn = {"enabled": True, "port": 0}
    async with running_node(cluster={"enabled": True}, turn=turn) as older:
        cluster = {"enabled": True, "seeds": (older.node.cluster.address,)}
        async with running_node(cluster=cluster, node={"name": "newer"}, turn=turn) as newer:
            await wait_until(
                lambda: sum(status.turn is not None for status in newer.node.rooms.statuses().values()) == 2
            )
            (issued,), (own,) = (
                each.node._parts.clients.turn.own_ice_servers("127.0.0.1", "ann") for each in (older, newer)
            )
            assert await can_allocate(to_builtins(issued), url_of(to_builtins(own), UDP))
