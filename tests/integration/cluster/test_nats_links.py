"""The link contract over a real NATS server, with outages and with other clients of that server."""

import socket
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import nats
import pytest
from nats.aio.msg import Msg

from harness.networks.links import LinkContractTests, RecordingListener, linked_pair
from harness.networks.process_talker import SenderScript
from harness.services.nats import NatsServer, nats_server, needs_nats
from harness.suite.waiting import wait_until
from palaver.cluster.links.nats.member import NatsMembership
from palaver.cluster.membership.identity import IdentityStore
from palaver.settings.groups import ClusterSettings

pytestmark = [needs_nats, pytest.mark.usefixtures("programs")]


@pytest.fixture(scope="module")
def shared_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NatsServer]:
    """Each test has a cluster of its own there."""
    with nats_server(tmp_path_factory.mktemp("nats")) as server:
        yield server


class NatsWorld:
    until = staticmethod(wait_until)

    def __init__(self, directory: Path, server: NatsServer) -> None:
        self.directory = directory
        self.server = server
        self.running: dict[str, NatsMembership] = {}
        self._talkers: list[SenderScript] = []

    async def start(self, node: str, **more: object) -> RecordingListener:
        if node in self.running:
            await self.running.pop(node).close()
        directory = self.directory / node
        directory.mkdir(exist_ok=True)
        settings = ClusterSettings(nats=self.server.url, **more)  # type: ignore[arg-type]
        member = self.running[node] = NatsMembership(settings, name=node, directory=directory)
        await member.start()
        return RecordingListener(member.open_links())

    async def talker(self) -> SenderScript:
        self._talkers.append(talker := await SenderScript.start(self.server.url))
        return talker

    async def close(self) -> None:
        for talker in self._talkers:
            await talker.kill()
        for member in self.running.values():
            await member.close()


@pytest.fixture
async def world(tmp_path: Path, shared_server: NatsServer) -> AsyncIterator[NatsWorld]:
    world = NatsWorld(tmp_path, shared_server)
    yield world
    await world.close()


@pytest.fixture
async def own(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[NatsWorld]:
    """With a server of its own; a parameter is what that is to be told."""
    config = tmp_path / "nats.conf"
    config.write_text(getattr(request, "param", ""))
    with nats_server(tmp_path, "--config", str(config)) as server:
        world = NatsWorld(tmp_path, server)
        yield world
        await world.close()


class TestNatsLinks(LinkContractTests):
    pass


async def test_nats_outage_breaks_all_inter_node_links_and_recovery_restores_them(own: NatsWorld) -> None:
    a, b = await linked_pair(own)
    wholes: list[bool] = []
    a.ended = lambda member, is_complete: wholes.append(is_complete)
    a.links.send(b.links.me, b"before")
    await own.until(lambda: b.heard)
    own.server.stop()
    await own.until(lambda: a.unlinked_from and b.unlinked_from)
    assert wholes == [False]
    assert not a.links.send(b.links.me, b"to nobody")
    assert "NATS cannot be reached" in (own.running["a"].why_alone() or "")
    assert [each.status for each in own.running["a"].members()] == ["alive", "unreachable"]
    own.server.start()
    await own.until(lambda: a.linked_with and b.linked_with)
    a.links.send(b.links.me, b"after")
    await own.until(lambda: len(b.heard[a.links.me]) == 2)
    assert b.heard == {a.links.me: [b"before", b"after"]}
    assert own.running["a"].why_alone() is None


async def test_stalled_nats_server_is_disconnected_and_inter_node_links_recover(own: NatsWorld) -> None:
    a, b = await linked_pair(own)
    own.server.pause()
    await own.until(lambda: a.unlinked_from and b.unlinked_from)
    own.server.resume()
    await own.until(lambda: a.linked_with and b.linked_with)


@pytest.mark.parametrize("own", ["max_pending: 1048576\nwrite_deadline: 100ms\n"], indirect=True, ids=["impatient"])
async def test_node_dropped_by_nats_as_a_slow_consumer_loses_its_inter_node_links_and_gets_new_ones(
    own: NatsWorld,
) -> None:
    a, b = await linked_pair(own)
    wholes: list[bool] = []
    a.ended = lambda member, is_complete: wholes.append(is_complete)
    with socket.create_connection(("127.0.0.1", int(own.server.url.rpartition(":")[2]))) as talker:
        talker.sendall(b"CONNECT {}\r\n")
        for _ in range(40):  # nobody reads meanwhile, as the loop stands still
            talker.sendall(b"PUB palaver.palaver.all 1000000\r\n" + bytes(1_000_000) + b"\r\n")
    await own.until(lambda: a.unlinked_from and b.unlinked_from)
    assert wholes == [False]
    await own.until(lambda: a.linked_with and b.linked_with)


@pytest.mark.parametrize("own", ["max_payload: 4096\n"], indirect=True, ids=["4 KiB"])
async def test_inter_node_messages_are_split_to_fit_the_nats_max_payload(own: NatsWorld) -> None:
    a, b = await linked_pair(own)
    long = bytes(range(256)) * 1_000
    a.links.send(b.links.me, long)
    await own.until(lambda: b.heard)
    assert b.heard == {a.links.me: [long]}


async def test_nats_eavesdropper_that_replays_messages_cannot_read_or_break_inter_node_links(world: NatsWorld) -> None:
    a, b = await linked_pair(world)
    stranger = await nats.connect(world.server.url)
    heard: list[tuple[str, bytes]] = []

    async def keep(message: Msg) -> None:
        heard.append((message.subject, message.data))

    await stranger.subscribe(">", cb=keep)
    await stranger.flush()
    said = [f"secret {number}".encode() for number in range(50)]
    for message in said:
        a.links.send(b.links.me, message)
        await world.until(lambda message=message: b.heard.get(a.links.me, [b""])[-1] == message)
    c = await world.start("c")  # so that greetings and calls are among what is repeated
    await world.until(lambda: len(c.linked_with) == 2 and len(a.linked_with) == len(b.linked_with) == 2)
    seen = [each.links_seen[:] for each in (a, b, c)]
    captured = heard[:]
    assert len(captured) > 50
    assert not any(b"secret" in data for _, data in captured)
    inboxes = {subject.rpartition(".")[0] for subject, _ in captured if subject.count(".") > 2}
    for subject, data in captured:
        await stranger.publish(subject, data)
        for inbox in inboxes:
            for kind in ("packet", "call", "greeting", "mark"):
                await stranger.publish(f"{inbox}.{kind}", data[:-1] + b"?")
                await stranger.publish(f"{inbox}.{kind}", data)
    await stranger.flush()
    a.links.send(b.links.me, b"the end")
    await world.until(lambda: b.heard[a.links.me][-1] == b"the end")
    assert b.heard[a.links.me] == [*said, b"the end"]
    assert [each.links_seen for each in (a, b, c)] == seen
    assert not a.unlinked_from + b.unlinked_from + c.unlinked_from
    await stranger.close()


async def test_only_nodes_on_the_key_allowlist_get_inter_node_links_over_nats(world: NatsWorld) -> None:
    names = ("a", "b")
    for name in names:
        (world.directory / name).mkdir()
    keys = tuple(IdentityStore(world.directory / name).keys().public_key.hex() for name in names)
    a, b = [await world.start(name, admission="keys", keys=keys) for name in names]
    stranger = await world.start("stranger")
    await world.until(lambda: a.linked_with and b.linked_with)
    late = await world.start("b", admission="keys", keys=keys)  # whom the stranger has greeted by now, too
    await world.until(lambda: late.linked_with and len(a.links_seen) == 2)
    assert not stranger.links_seen
    assert a.links_seen == [b.links.me, late.links.me]


async def test_node_removed_from_the_key_allowlist_loses_its_inter_node_link_over_nats(world: NatsWorld) -> None:
    a, b = await linked_pair(world)
    assert a.linked_with == {b.links.me}
    mine = world.running["a"].keeper.keys.public_key.hex()
    world.running["a"].reconfigure(ClusterSettings(nats=world.server.url, admission="keys", keys=(mine,)))
    await world.until(lambda: a.unlinked_from and b.unlinked_from)
    assert a.links_seen == [b.links.me]
