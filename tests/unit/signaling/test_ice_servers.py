"""STUN and TURN servers as sent to clients. integration/turn/test_turn_credentials.py tests them with a real coturn."""

from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from palaver.settings import MediaSettings
from palaver.signaling.ice_servers import MAX_TURN_NAME, ice_servers, turn_name


@pytest.mark.parametrize("identity", ["alice", "a.b@example.org", "user:42", "x" * MAX_TURN_NAME])
def test_turn_username_of_a_plain_identity_is_the_identity_itself(identity: str) -> None:
    assert turn_name(identity) == identity


def test_turn_username_of_an_identity_with_special_characters_gets_a_hash_suffix() -> None:
    digits = sha256(b"Anna O'Neill").hexdigest()[:8]
    assert turn_name("Anna O'Neill") == f"Anna_O_Neill-{digits}"


@given(st.text(min_size=1, max_size=128))
def test_turn_username_is_always_short_plain_ascii(identity: str) -> None:
    name = turn_name(identity.encode(errors="replace").decode())
    assert 0 < len(name) <= MAX_TURN_NAME
    assert name.isascii()
    assert not set(name) & set(" \"'\\")


def test_turn_server_without_credentials_gets_placeholder_credentials() -> None:
    settings = MediaSettings(ice_servers=("stun:a.example", "turn:a.example"))
    stun, turn = ice_servers(settings, "alice", 0.0)
    assert (stun.username, stun.credential) == (None, None)
    assert turn.username
    assert turn.credential
