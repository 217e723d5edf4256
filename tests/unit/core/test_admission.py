"""Tickets and bans, as an authority signs them."""

import pytest

from palaver.core import ArgumentError, KeyManager, node_id_of, sign_ban, sign_ticket

AUTHORITY, NODE = KeyManager(bytes([1] * 32)), KeyManager(bytes([2] * 32))


def test_cluster_admission_ticket_consists_of_expiry_and_signature() -> None:
    ticket = sign_ticket(AUTHORITY, "c", NODE.public_key, 1_000)
    assert int.from_bytes(ticket[:8], "little") == 1_000
    assert len(ticket) == 72


def test_signed_cluster_ban_starts_with_the_authority_key_and_the_banned_node_id() -> None:
    ban = sign_ban(AUTHORITY, "c", NODE.node_id)
    assert ban[:32] == AUTHORITY.public_key
    assert ban[32:48].hex() == NODE.node_id
    assert len(ban) == 120


def test_node_id_is_derived_from_the_public_key() -> None:
    assert node_id_of(NODE.public_key) == NODE.node_id


def test_ticket_signing_and_node_id_derivation_refuse_a_public_key_of_the_wrong_size() -> None:
    with pytest.raises(ArgumentError, match="public key"):
        sign_ticket(AUTHORITY, "c", b"short", 1)
    with pytest.raises(ArgumentError, match="public key"):
        node_id_of(bytes(33))
