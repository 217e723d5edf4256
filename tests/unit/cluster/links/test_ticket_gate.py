"""The table of cluster/links/tickets.py, with real tickets and in virtual time."""

import random
import time
from pathlib import Path

import pytest

from harness.networks.links import RecordingListener
from harness.simulation.memory_links import MemoryNetwork
from harness.simulation.virtual_time import VirtualTime
from palaver.cluster import Authority
from palaver.cluster.links.admission import EXPIRED, MemberAdmission
from palaver.cluster.links.indirect import IndirectLinks
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.links.tickets import CONFLICT_SECONDS, GRACE_SECONDS, RENEWAL_SECONDS, TicketGate
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.cluster.membership.identity import Credentials
from palaver.cluster.membership.invitation import Invitation
from palaver.errors import SettingsError
from palaver.settings import ClusterSettings

SHORT, LONG = 10, 1_000_000


class Node:
    def __init__(self, authority: Authority, clock: VirtualTime, ttl_seconds: int) -> None:
        self._authority = authority
        self.invitation = authority.invite(name="", ttl_seconds=ttl_seconds)
        self.keeper = NodeCredentialManager(ClusterSettings(invitation=self.invitation.token()), None)
        self.gate = TicketGate(MemberAdmission(self.keeper, 1), lambda: clock.now)
        self.process = NodeIncarnation(self.keeper.keys.node_id, 1)

    def refusal_of(self, other: Node) -> str | None:
        return self.gate.refusal_reason(other.process, other.gate.admission.greeting)

    def link(self, other: Node) -> None:
        self.gate.opened(other.process, other.gate.admission.greeting)
        other.gate.opened(self.process, self.gate.admission.greeting)

    def renewal(self, ttl_seconds: int = LONG) -> Invitation:
        return self._authority.invite(name="", ttl_seconds=ttl_seconds, public_key=self.keeper.keys.public_key)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> VirtualTime:
    clock, start = VirtualTime(), time.time()
    monkeypatch.setattr(time, "time", lambda: start + clock.now)
    return clock


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority.create(tmp_path / "authority", "test")


def test_expired_node_links_only_with_expired_processes_that_it_has_had_a_link_with(
    authority: Authority, clock: VirtualTime
) -> None:
    node, peer, outsider, valid = (Node(authority, clock, ttl) for ttl in (SHORT, SHORT, SHORT, LONG))
    node.link(peer)
    node.link(valid)
    clock.run(SHORT + 1)
    assert node.refusal_of(peer) is None
    assert node.refusal_of(outsider) == valid.refusal_of(node) == EXPIRED
    assert node.refusal_of(valid) == "the ticket of this node is no longer valid"
    assert valid.gate.refusal_reason(node.process, None) == EXPIRED


@pytest.mark.parametrize("cause", ["expiry", "revocation", "renewal"])
def test_open_link_with_a_lapsed_member_ends_after_a_delay(
    authority: Authority, clock: VirtualTime, cause: str
) -> None:
    node = Node(authority, clock, SHORT if cause == "renewal" else LONG)
    peer = Node(authority, clock, LONG if cause == "revocation" else SHORT)
    node.link(peer)
    clock.run(SHORT + 1)
    if cause == "revocation":
        old_key = authority.ledger.keys[0].id
        authority.rotate()
        authority.revoke_key(old_key)
        node.keeper.credentials = Credentials.of(node.renewal())
    assert node.gate.review(peer.process) is None
    node.keeper.renew(node.renewal())
    assert node.refusal_of(peer)
    assert node.gate.review(peer.process) is None
    clock.run((RENEWAL_SECONDS if cause == "renewal" else GRACE_SECONDS) - 1)
    assert node.gate.review(peer.process) is None
    clock.run(2)
    assert node.gate.review(peer.process) == node.refusal_of(peer)


@pytest.mark.parametrize(("renewal_at", "delay"), [(SHORT - 2, GRACE_SECONDS), (SHORT + 1, RENEWAL_SECONDS)])
def test_link_lasts_an_hour_after_a_late_renewal_even_if_no_review_saw_both_tickets_expired(
    authority: Authority, clock: VirtualTime, renewal_at: int, delay: float
) -> None:
    node, peer = Node(authority, clock, SHORT), Node(authority, clock, SHORT)
    node.link(peer)
    clock.run(renewal_at)
    node.keeper.renew(node.renewal())
    assert node.gate.review(peer.process) is None
    clock.run(SHORT + 1 - renewal_at)
    assert node.gate.review(peer.process) is None
    clock.run(delay - 1)
    assert node.gate.review(peer.process) is None
    clock.run(2)
    assert node.gate.review(peer.process) == EXPIRED


def test_replayed_greeting_does_not_undo_a_renewal(authority: Authority, clock: VirtualTime) -> None:
    node, peer = Node(authority, clock, LONG), Node(authority, clock, SHORT)
    node.link(peer)
    old = peer.gate.admission.greeting
    clock.run(SHORT + 1)
    peer.keeper.renew(peer.renewal())
    for greeting in (peer.gate.admission.greeting, old):
        node.gate.observe(greeting)
    assert not node.gate.has_lapsed_with(peer.process.node)
    assert not node.gate.conflicts()


def test_conflict_ends_when_the_valid_member_falls_silent(authority: Authority, clock: VirtualTime) -> None:
    node, valid = Node(authority, clock, SHORT), Node(authority, clock, LONG)
    clock.run(SHORT + 1)
    node.gate.observe(valid.gate.admission.greeting)
    assert node.gate.conflicts()[valid.process.node].problem is None
    clock.run(CONFLICT_SECONDS + 1)
    assert not node.gate.conflicts()


def test_running_node_takes_only_a_newer_invitation_of_its_own_key_and_authority(
    authority: Authority, clock: VirtualTime, tmp_path: Path
) -> None:
    node = Node(authority, clock, SHORT)
    other = Authority.create(tmp_path / "other", "test")
    unusable = {
        "for another node": authority.invite(name="", ttl_seconds=LONG),
        "other authority keys": other.invite(name="", ttl_seconds=LONG, public_key=node.keeper.keys.public_key),
        "has expired": node.renewal(2 * SHORT),
    }
    clock.run(3 * SHORT)
    for message, invitation in unusable.items():
        with pytest.raises(SettingsError, match=message):
            node.keeper.renew(invitation)
    assert node.gate.own_problem == EXPIRED
    assert (node.keeper.renew(node.renewal()), node.keeper.renew(node.invitation)) == ("ticket", "")
    assert node.gate.own_problem is None


def test_relayed_link_ends_with_the_ticket_and_opens_again_after_a_renewal(
    authority: Authority, clock: VirtualTime
) -> None:
    valid, _, expiring = nodes = [Node(authority, clock, ttl) for ttl in (LONG, LONG, SHORT)]
    network = MemoryNetwork(clock.later, random.Random(1))
    network.cut(valid.process, expiring.process)
    links = {node: IndirectLinks(network.join(node.process.node, 1), clock.later, lambda: clock.now) for node in nodes}
    for node in nodes:
        links[node].tickets = node.gate
        RecordingListener(links[node])

    def count_routes(seconds: float) -> list[int]:
        counts = []
        for _ in range(round(10 * seconds)):
            links[valid].search_relays([expiring.process.node])
            links[expiring].search_relays([valid.process.node])
            clock.run(0.1)
            counts.append(len(links[valid]) + len(links[expiring]))
        return counts

    assert count_routes(SHORT)[-1] == 2
    count_routes(GRACE_SECONDS + 1)
    assert not any(count_routes(10))
    expiring.keeper.renew(expiring.renewal())
    assert count_routes(5)[-1] == 2
