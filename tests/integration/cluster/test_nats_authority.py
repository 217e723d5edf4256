"""Admission by authorities applies over NATS as it does with gossip."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from harness.networks.links import RecordingListener
from harness.services.nats import NatsServer, nats_server, needs_nats
from harness.suite.waiting import wait_until
from palaver.cluster import Authority, NoticeError
from palaver.cluster.links.nats.discovery import NatsDiscovery
from palaver.cluster.links.nats.handshake import Greeting
from palaver.cluster.links.nats.member import NatsMembership
from palaver.cluster.links.port import NodeIncarnation
from palaver.core import KeyManager, sign_ban
from palaver.settings.groups import ClusterSettings

pytestmark = needs_nats


class Invited:
    """Nodes that one authority has let in."""

    def __init__(self, directory: Path, server: NatsServer) -> None:
        self.authority = Authority.create(directory / "authority", "garden")
        self.members: dict[str, NatsMembership] = {}
        self.witnesses: dict[str, RecordingListener] = {}
        self._directory = directory
        self._server = server

    async def start(self, names: str) -> None:
        for name in names:
            more = {"admission": "authorities"}
            if name not in self.members:
                more = {"invitation": self.authority.invite(name=name, ttl_seconds=3_600).token()}
            settings = ClusterSettings(nats=self._server.url, **more)  # type: ignore[arg-type]
            member = self.members[name] = NatsMembership(settings, name=name, directory=self._directory / name)
            await member.start()
            self.witnesses[name] = RecordingListener(member.open_links())

    def linked(self, name: str) -> set[str]:
        """The names of those that a node has links with."""
        nodes = {each.node for each in self.witnesses[name].linked_with}
        return {other for other, member in self.members.items() if member.node_id in nodes}

    def ticket(self, name: str) -> bytes:
        credentials = self.members[name].keeper.credentials
        assert credentials is not None
        return credentials.ticket

    def shown(self, name: str) -> set[bytes]:
        """The tickets of a node that the others know."""
        node = self.members[name].node_id
        links = (each.open_links().link_with(node) for each in self.members.values())
        return {link.greeting.ticket for link in links if link is not None}


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[Invited]:
    with nats_server(tmp_path) as server:
        nodes = Invited(tmp_path, server)
        yield nodes
        for member in nodes.members.values():
            await member.close()


async def test_node_banned_from_a_nats_cluster_is_refused_permanently_by_all_members(nodes: Invited) -> None:
    await nodes.start("abc")
    await wait_until(lambda: all(len(nodes.linked(name)) == 2 for name in "abc"))
    banned = nodes.members["c"].node_id
    with pytest.raises(NoticeError):
        await nodes.members["a"].accept_notice(sign_ban(KeyManager(), "garden", banned))
    await nodes.members["b"].close()  # who is away hears of it afterwards
    await wait_until(lambda: nodes.linked("a") == {"c"})
    await nodes.members["a"].accept_notice(nodes.authority.ban(banned))
    await wait_until(lambda: not nodes.linked("a") and not nodes.linked("c"))
    await wait_until(lambda: nodes.members["c"].why_alone() == "banned from its cluster")
    await nodes.start("b")
    await wait_until(lambda: nodes.linked("b") == {"a"})
    await nodes.members["a"].close()
    await nodes.start("a")
    await wait_until(lambda: nodes.linked("a") == {"b"})
    for name in "ab":
        link = nodes.members[name].open_links()
        assert link.discovery.admission.refusal_reason(nodes.members["c"].open_links().discovery.admission.greeting)


async def test_node_banned_during_its_handshake_over_nats_gets_no_inter_node_link(
    nodes: Invited, monkeypatch: pytest.MonkeyPatch
) -> None:
    callers = []
    call = NatsDiscovery._request_link

    def call_and_ban(meetings: NatsDiscovery, member: NodeIncarnation, greeting: Greeting) -> None:
        call(meetings, member, greeting)
        caller = next(each for each in nodes.members.values() if each.open_links().discovery is meetings)
        caller._notices.apply(nodes.authority.ban(member.node))
        callers.append((caller, member.node))

    monkeypatch.setattr(NatsDiscovery, "_request_link", call_and_ban)
    await nodes.start("ab")
    await wait_until(lambda: callers)
    ((caller, banned),) = callers
    await wait_until(lambda: not caller.open_links().discovery._pending_requests)  # it has answered
    assert caller.open_links().link_with(banned) is None


async def test_cluster_authority_key_rotation_keeps_inter_node_links_over_nats_open(nodes: Invited) -> None:
    await nodes.start("abc")
    await wait_until(lambda: all(len(nodes.linked(name)) == 2 for name in "abc"))
    first = nodes.authority.ledger.keys[0].id
    before = {nodes.ticket(name) for name in "abc"}
    for notice in nodes.authority.rotate():
        await nodes.members["a"].accept_notice(notice)
    await wait_until(lambda: not before & {nodes.ticket(name) for name in "abc"})
    await wait_until(lambda: all(nodes.shown(name) == {nodes.ticket(name)} for name in "abc"))
    for notice in nodes.authority.revoke_key(first):
        await nodes.members["b"].accept_notice(notice)
    await wait_until(lambda: all(len(each.keeper.authorities) == 1 for each in nodes.members.values()))
    for member in nodes.members.values():
        member.open_links().check_admission()
    await asyncio.sleep(0)  # ends are told in the next turn
    assert all(len(nodes.linked(name)) == 2 for name in "abc")
    assert not any(each.unlinked_from for each in nodes.witnesses.values())
