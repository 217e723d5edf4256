import pytest

from palaver.core import DecodeError, GossipEnvelope, GossipMessage, KeyManager, MembershipTable, SignatureError

KEYS = KeyManager(bytes(32))


def test_gossip_envelope_round_trips_within_its_cluster() -> None:
    sent = GossipEnvelope(7, b"payload", KEYS, cluster="prod", epoch=3, seq=4)
    read = GossipEnvelope.decode(sent.encode(), cluster="prod")
    assert read == sent
    assert (read.type, read.payload, read.epoch, read.seq) == (7, b"payload", 3, 4)
    assert (read.sender_id, read.public_key) == (KEYS.node_id, KEYS.public_key)
    with pytest.raises(DecodeError, match="for another cluster"):
        GossipEnvelope.decode(sent.encode(), cluster="test")


def test_tampered_gossip_packet_fails_signature_verification() -> None:
    packet = bytearray(GossipEnvelope(7, b"payload", KEYS).encode())
    packet[81] ^= 1
    with pytest.raises(SignatureError):
        GossipEnvelope.decode(bytes(packet))
    assert not GossipEnvelope.decode(bytes(packet), verify=False).verify()


def test_gossip_message_carries_a_membership_snapshot_to_another_nodes_table() -> None:
    sender, receiver = MembershipTable(KEYS.node_id), MembershipTable("b")
    sender.update("c", 4, "suspect")
    message = GossipMessage.decode(GossipMessage(sender.snapshot(), KEYS, seq=1).encode())
    assert message.sender_id == KEYS.node_id
    assert message.signature == message.envelope.signature
    receiver.merge(message.membership_snapshot)
    assert receiver.get("c") == (4, "suspect", 0.0)


def test_decoding_a_gossip_message_refuses_an_envelope_of_another_type() -> None:
    with pytest.raises(DecodeError, match="holds no gossip message"):
        GossipMessage.decode(GossipEnvelope(2, b"", KEYS).encode())
