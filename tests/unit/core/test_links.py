import subprocess
import sys

import pytest

from palaver.core import (
    DecodeError,
    GossipEnvelope,
    KeyManager,
    PairwiseLinks,
    SignatureError,
)

ADA, BEN = KeyManager(bytes([1]) * 32), KeyManager(bytes([2]) * 32)


def greeted() -> tuple[PairwiseLinks, PairwiseLinks]:
    ada, ben = PairwiseLinks(ADA, cluster="prod", epoch=1), PairwiseLinks(BEN, cluster="prod", epoch=9)
    ada.establish(ben.hello)
    ben.establish(ada.hello)
    return ada, ben


def test_handshake_between_two_nodes_establishes_an_encrypted_link() -> None:
    ada, ben = greeted()
    packet = ada.seal(BEN.node_id, b"a secret", type=7)
    assert len(packet) == len(b"a secret") + 64
    assert b"secret" not in packet
    assert not ben.is_confirmed(ADA.node_id)
    opened = ben.open(packet)
    assert ben.is_confirmed(ADA.node_id)
    assert opened is not None
    assert (opened.sender_id, opened.type, opened.payload) == (ADA.node_id, 7, b"a secret")
    assert (opened.epoch, opened.seq) == (1, 0)


def test_link_handshake_reveals_the_senders_key_for_admission_and_refuses_another_cluster() -> None:
    ada = PairwiseLinks(ADA, cluster="prod")
    assert PairwiseLinks.greeter(ada.hello, cluster="prod") == ADA.public_key
    with pytest.raises(DecodeError, match="another cluster"):
        PairwiseLinks.greeter(ada.hello, cluster="test")


def test_inter_node_link_cannot_encrypt_or_decrypt_without_a_handshake() -> None:
    ada, ben = greeted()
    assert ADA.node_id in ben and KeyManager().node_id not in ben
    assert ben.forget(ADA.node_id) and len(ben) == 0
    with pytest.raises(SignatureError, match="exchange handshake messages first"):
        ben.seal(ADA.node_id, b"x")
    with pytest.raises(SignatureError, match="exchange handshake messages first"):
        ben.open(ada.seal(BEN.node_id, b"x"))


def test_encrypted_link_packets_and_signed_gossip_packets_are_not_mistaken_for_each_other() -> None:
    ada, ben = greeted()
    with pytest.raises(DecodeError, match="another algorithm"):
        ben.open(GossipEnvelope(1, b"", ADA, cluster="prod").encode())
    with pytest.raises(DecodeError, match="another algorithm"):
        GossipEnvelope.decode(ada.seal(BEN.node_id, bytes(100)), cluster="prod")


FORKED = """
import os
from palaver.core import ArgumentError, KeyManager, PairwiseLinks
ada, ben = KeyManager(), KeyManager()
here, there = PairwiseLinks(ada), PairwiseLinks(ben)
here.establish(there.hello)
if os.fork() == 0:
    try:
        here.seal(ben.node_id, b"with the nonce of the parent's next packet")
    except ArgumentError:
        os._exit(7)
    os._exit(0)
here.seal(ben.node_id, b"x")
raise SystemExit(os.waitstatus_to_exitcode(os.wait()[1]))
"""


def test_forked_process_cannot_encrypt_with_the_link_key_of_its_parent() -> None:
    assert subprocess.run([sys.executable, "-c", FORKED], check=False).returncode == 7
