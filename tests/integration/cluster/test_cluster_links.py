"""The link contract over sockets, between real cluster members on loopback, and the refusal of non-members."""

import asyncio
import logging
import socket
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

import pytest
import uvloop

from harness.networks.links import LinkContractTests, RecordingListener, linked_pair
from harness.networks.process_talker import SenderScript
from harness.suite.waiting import wait_until
from palaver.base.net.platform import IS_LINUX
from palaver.cluster import ClusterMember
from palaver.cluster.links import liveness
from palaver.cluster.links.handshake import Handshaker, configure_socket
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.links.tcp import MAX_HANDSHAKES, ClusterLinks
from palaver.cluster.membership.invitation import invite_by_secret
from palaver.cluster.membership.user_secret import loopback_cluster_secret
from palaver.core import CoreError, KeyManager
from palaver.settings.groups import ClusterSettings


class SocketWorld:
    until = staticmethod(wait_until)

    def __init__(self, directory: Path, host: str = "127.0.0.1") -> None:
        self.allows_dormancy = False
        self._directory = directory
        self._host = host
        self.running: dict[str, tuple[ClusterMember, ClusterLinks]] = {}
        self._talkers: list[SenderScript] = []

    async def start(self, node: str) -> RecordingListener:
        if node in self.running:
            await self.end(node)
        directory = self._directory / node
        directory.mkdir(exist_ok=True)
        seeds = tuple(cluster.address for cluster, _ in self.running.values())
        cluster = ClusterMember(
            ClusterSettings(host=self._host, port=0, seeds=seeds, leave_seconds=0.5), name=node, directory=directory
        )
        await cluster.start()
        links = ClusterLinks(cluster, allows_dormancy=self.allows_dormancy)
        self.running[node] = cluster, links
        return RecordingListener(links)

    async def end(self, node: str) -> None:
        cluster, links = self.running.pop(node)
        await links.stop()
        await cluster.close()

    async def talker(self) -> SenderScript:
        (cluster, _), *_ = self.running.values()
        self._talkers.append(talker := await SenderScript.start(cluster.address))
        return talker

    async def close(self) -> None:
        for talker in self._talkers:
            await talker.kill()
        for node in list(self.running):
            await self.end(node)


@pytest.fixture
async def world(tmp_path: Path) -> AsyncIterator[SocketWorld]:
    world = SocketWorld(tmp_path)
    yield world
    await world.close()


class TestClusterLinks(LinkContractTests):
    pass


class RingWorld(SocketWorld):
    """Nodes whose links continue in shared memory, as between workers."""

    async def start(self, node: str) -> RecordingListener:
        listener = await super().start(node)
        links = self.running[node][1]
        links.has_rings, links.on_open = True, partial(self._exchange_rings, links)
        return listener

    def _exchange_rings(self, links: ClusterLinks, member: NodeIncarnation) -> None:
        here = links.link(member)
        for _, other in self.running.values():
            there = other.link(links.me) if other.me == member else None
            if here is not None and there is not None and there.outgoing_number == here.incoming_number:
                here.offer_ring(lambda descriptors, there=there: there.accept_ring(*descriptors) or True)
                there.offer_ring(lambda descriptors: here.accept_ring(*descriptors) or True)


@pytest.mark.skipif(not IS_LINUX, reason="needs Linux")
class TestLinksInSharedMemory(LinkContractTests):
    @pytest.fixture
    async def world(self, tmp_path: Path) -> AsyncIterator[SocketWorld]:
        world = RingWorld(tmp_path)
        yield world
        await world.close()


def test_inter_node_links_pass_the_delivery_flush_and_close_contract_tests_on_uvloop(tmp_path: Path) -> None:
    """uvloop, and IPv6 where the machine has it."""
    laws = LinkContractTests()

    async def hold() -> None:
        for law in (
            laws.test_inter_node_link_delivers_all_messages_once_and_in_order_in_both_directions,
            laws.test_inter_node_link_flush_reports_backpressure_until_the_receiver_has_read_the_backlog,
            laws.test_closing_an_inter_node_link_notifies_both_ends_and_a_new_link_is_established,
        ):
            world = SocketWorld(tmp_path, "::1" if has_ipv6() else "127.0.0.1")
            await law(world)
            await world.close()

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(hold())


async def test_dormant_links_carry_messages_and_end_when_a_member_falls_silent(
    world: SocketWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    limits = {"FEW_LINKS": 2, "NEIGHBOURS": 1, "AWAKE_TICKS": 3, "ALARM_TICKS": 1, "OVERDUE_TICKS": 10_000}
    for name, limit in limits.items():
        monkeypatch.setattr(liveness, name, limit)
    earlier = await world.start("earlier")
    world.allows_dormancy = True
    first, _, opposite, _ = sorted([await world.start(name) for name in "abcd"], key=lambda node: node.links.me)

    def is_dormant() -> bool:
        ends = first.links.link(opposite.links.me), opposite.links.link(first.links.me)
        return all(link is not None and link.liveness.is_dormant for link in ends)

    await wait_until(is_dormant)
    first.links.send(opposite.links.me, b"message")
    await wait_until(lambda: opposite.heard == {first.links.me: [b"message"]})
    await wait_until(lambda: not is_dormant())
    await wait_until(is_dormant)
    opposite.links._heartbeat_timer.cancel()
    monkeypatch.setattr(opposite.links, "received", lambda link, messages: None)
    await wait_until(lambda: opposite.links.me in first.unlinked_from)
    assert not earlier.heard and not first.heard


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


async def dial_and_get_refused(cluster: ClusterMember, keys: KeyManager) -> None:
    host, _, port = cluster.address.rpartition(":")
    name = cluster.keeper.cluster
    ticket = invite_by_secret(name, loopback_cluster_secret(), keys.public_key).ticket
    stranger = Handshaker(keys, name, NodeIncarnation(keys.node_id, 1), own_ticket=lambda: ticket)
    with socket.create_connection((host, int(port))) as connection:
        configure_socket(connection)
        with pytest.raises((CoreError, ConnectionResetError)):
            await stranger.connect(connection, cluster.node_id, 1, is_outgoing=True)


def warnings(caplog: pytest.LogCaptureFixture) -> list[logging.LogRecord]:
    return [record for record in caplog.records if record.levelno >= logging.WARNING]


async def test_inter_node_link_from_a_non_member_is_refused_and_logged_once(
    world: SocketWorld, caplog: pytest.LogCaptureFixture
) -> None:
    witness = await world.start("a")
    cluster, links = world.running["a"]
    for _ in range(3):
        await dial_and_get_refused(cluster, KeyManager())
    await world.until(lambda: not links._refusals)
    assert [record.getMessage() for record in warnings(caplog)] == ["refused a link to a node that is no member"]
    assert not witness.links_seen


async def test_restarted_member_that_dials_before_gossip_announces_it_causes_no_warning(
    world: SocketWorld, caplog: pytest.LogCaptureFixture
) -> None:
    await linked_pair(world)
    (cluster, _), (restarting, _) = world.running.values()
    keys, stranger = restarting.keeper.keys, KeyManager()
    await world.end("b")
    await world.until(lambda: cluster.member(keys.node_id).status == "left")
    await dial_and_get_refused(cluster, keys)
    await world.start("b")
    # A warning about the member would come before the one about the stranger.
    await dial_and_get_refused(cluster, stranger)
    await world.until(lambda: warnings(caplog))
    assert [record.member for record in warnings(caplog)] == [stranger.node_id]


async def test_cluster_member_without_support_for_inter_node_links_is_still_seen_as_alive(world: SocketWorld) -> None:
    """As one of an earlier version."""
    a, b = await linked_pair(world)
    cluster, _ = world.running["a"]
    silent = ClusterMember(ClusterSettings(port=0, seeds=(cluster.address,)), name="silent")
    await silent.start()
    try:
        await world.until(lambda: len(cluster.members()) == 3)
        dropped = silent.driver.counters()["connections_dropped"]
        a.links.send(b.links.me, b"all is well")
        await world.until(lambda: b.heard)
        if a.links.me.node < silent.node_id or b.links.me.node < silent.node_id:
            await world.until(lambda: silent.driver.counters()["connections_dropped"] > dropped)
        assert a.linked_with == {b.links.me}
        assert {member.status for member in cluster.members()} == {"alive"}
    finally:
        await silent.close()


async def test_inter_node_link_stays_open_when_its_message_handler_raises(
    world: SocketWorld, caplog: pytest.LogCaptureFixture
) -> None:
    a, b = await linked_pair(world)

    def fail(member: NodeIncarnation, message: bytes) -> None:
        if message == b"bad":
            raise RuntimeError("a fault of the listener")

    b.answers = fail
    for message in (b"bad", b"good"):
        a.links.send(b.links.me, message)
        await world.until(lambda message=message: message in b.heard.get(a.links.me, ()))
    assert b.linked_with
    assert [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR] == [
        "a message over a link could not be handled"
    ]


async def test_inter_node_link_statistics_count_messages_and_bytes(world: SocketWorld) -> None:
    a, b = await linked_pair(world)
    for _ in range(5):
        a.links.send(b.links.me, bytes(1_000))
    await world.until(lambda: len(b.heard.get(a.links.me, ())) == 5)
    (there,), (here,) = world.running["a"][1].figures(), world.running["b"][1].figures()
    assert (there.member, here.member) == (b.links.me, a.links.me)
    assert (there.messages_out, here.messages_in, here.messages_out, there.waiting) == (5, 5, 0, 0)
    assert 5_000 < here.bytes_in <= there.bytes_out < 10_000


async def test_inter_node_link_listener_keeps_only_the_newest_handshakes_in_a_burst_of_silent_connections(
    world: SocketWorld,
) -> None:
    await world.start("a")
    _, links = world.running["a"]
    pairs = []
    with socket.create_server(("127.0.0.1", 0)) as server:
        for _ in range(3 * MAX_HANDSHAKES):
            dialled = socket.create_connection(server.getsockname())
            pairs.append((server.accept()[0], dialled))
    for accepted, _ in pairs:  # as one batch of the driver's events, without a turn of the event loop in between
        links._accept(accepted)
    await wait_until(lambda: pairs[0][0].fileno() == -1)
    assert [accepted.fileno() != -1 for accepted, _ in pairs] == [False] * 2 * MAX_HANDSHAKES + [True] * MAX_HANDSHAKES
    await world.end("a")
    for _, dialled in pairs:
        dialled.close()
