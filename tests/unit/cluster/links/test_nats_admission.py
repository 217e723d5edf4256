"""Admission of members over NATS, which must match that of the gossip engine."""

import time
from pathlib import Path

import pytest

from palaver.cluster import Authority
from palaver.cluster.links.nats.discovery import NatsSubjects
from palaver.cluster.links.nats.handshake import Greeting, MemberAdmission
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.core import CoreError, KeyManager, PairwiseLinks, ProductionNode, sign_ticket
from palaver.settings.groups import ClusterSettings


def invited(directory: Path, authority: Authority, name: str) -> NodeCredentialManager:
    token = authority.invite(name=name, ttl_seconds=3_600).token()
    return NodeCredentialManager(ClusterSettings(invitation=token), directory / name)


def test_hello_message_over_nats_identifies_its_sender_only_within_the_same_cluster(tmp_path: Path) -> None:
    admission = MemberAdmission(NodeCredentialManager(ClusterSettings(), tmp_path), 77)
    keeper = NodeCredentialManager(ClusterSettings(), tmp_path)
    assert admission.sender_of(admission.greeting) == NodeIncarnation(keeper.keys.node_id, 77)
    other = MemberAdmission(NodeCredentialManager(ClusterSettings(name="other"), None), 1)
    with pytest.raises(CoreError):
        admission.sender_of(other.greeting)


def test_nats_cluster_admits_the_same_signed_tickets_as_the_gossip_engine(tmp_path: Path) -> None:
    authority = Authority.create(tmp_path / "authority", "garden")
    keeper = invited(tmp_path, authority, "a")
    mine = MemberAdmission(keeper, 1)
    keys, soon = KeyManager(), int(time.time()) + 100
    signer = KeyManager(
        bytes.fromhex(next((tmp_path / "authority").glob("*.key")).read_text().strip())
    )  # that of the authority
    good = sign_ticket(signer, "garden", keys.public_key, soon)
    tickets = {
        "good": good,
        "none": b"",
        "run out": sign_ticket(signer, "garden", keys.public_key, soon - 200),
        "of another cluster": sign_ticket(signer, "field", keys.public_key, soon),
        "of another node": sign_ticket(signer, "garden", KeyManager().public_key, soon),
        "of a stranger": sign_ticket(KeyManager(), "garden", keys.public_key, soon),
        "made longer": (soon + 50).to_bytes(8, "little") + good[8:],
    }
    hello = PairwiseLinks(keys, cluster="garden", epoch=1).hello
    for name, ticket in tickets.items():
        engine = ProductionNode("judge", keeper.keys, cluster="garden", **keeper.admission())
        newcomer = ProductionNode("newcomer", keys, cluster="garden", ticket=ticket or None)
        engine.gossip_to(newcomer)
        is_member = newcomer.node_id in engine.membership
        assert (mine.refusal_reason(Greeting(hello, ticket)) is None) == is_member == (name == "good"), name


def test_nats_cluster_with_a_key_allowlist_admits_only_listed_keys_and_the_nodes_own(tmp_path: Path) -> None:
    listed, stranger = (MemberAdmission(NodeCredentialManager(ClusterSettings(), None), 1) for _ in range(2))
    key = listed.greeting.hello[56:88].hex()
    admission = MemberAdmission(NodeCredentialManager(ClusterSettings(admission="keys", keys=(key,)), None), 1)
    assert admission.refusal_reason(listed.greeting) is None
    assert admission.refusal_reason(admission.greeting) is None
    assert admission.refusal_reason(stranger.greeting) == "its key is not on the list"


def test_cluster_name_is_escaped_to_one_nats_subject_token() -> None:
    for name in ("palaver", "a.b", "*", ">", "x/y%z", "all"):
        subject = NatsSubjects(name).of(NodeIncarnation("n", 5), "packet")
        assert subject.count(".") == 4
        assert not set("*> ") & set(subject)
    assert NatsSubjects("a.b").prefix != NatsSubjects("a%2Eb").prefix
