"""Bans and revocations block token refresh and cover renewed tokens (protocol § 5, kickUser)."""

import pytest

from harness.simulation.plane import Client, Refusal, Stage

EPOCH = 1_700_000_000


@pytest.fixture
def owner(stage: Stage) -> Client:
    return stage.enter_with("olivia", role="owner", room="room")


def test_room_ban_blocks_refresh_of_a_token_for_that_room(stage: Stage, owner: Client) -> None:
    bound = stage.token("bob", room="room")
    bob = stage.connect()
    bob.join(token=bound)
    owner.call("kickUser", peer=bob.peer, ban={"scope": "room"})
    again = stage.connect(bearer=bound)
    with pytest.raises(Refusal, match="banned"):
        again.call("refreshToken")
    with pytest.raises(Refusal, match="banned"):
        again.call("refreshToken", token=stage.token("bob", room="room"))
    stage.connect(bearer=stage.token("bob", room="elsewhere")).call("refreshToken")


def test_global_ban_blocks_token_refresh_before_a_join(stage: Stage) -> None:
    owner = stage.enter("olivia", role="owner")
    owner.call("kickUser", identity="bob", ban={"scope": "all"})
    bob = stage.connect(bearer=stage.token("bob"))
    with pytest.raises(Refusal, match="banned"):
        bob.call("refreshToken")


def test_revoked_token_is_refused_by_refresh_and_repeated_join(stage: Stage, owner: Client) -> None:
    old = stage.token("bob")
    stage.advance(10)
    bob = stage.enter("bob")
    owner.call("kickUser", identity="bob", revokeBefore=stage.now + EPOCH - 5)
    bob = stage.enter("bob") if bob.closed else bob
    for method, more in (("refreshToken", {}), ("join", {"room": "room"})):
        with pytest.raises(Refusal, match="token_revoked"):
            bob.call(method, token=old, **more)
    bob.call("createProducer", transport="t", kind="audio", source="microphone")


def test_revocation_covers_tokens_renewed_from_a_revoked_token(stage: Stage, owner: Client) -> None:
    old = stage.connect(bearer=stage.token("bob"))
    stage.advance(100)
    fresh = old.call("refreshToken")["token"]
    stage.advance(100)
    last = stage.connect(bearer=fresh).call("refreshToken")["token"]
    owner.call("kickUser", identity="bob", revokeBefore=stage.now + EPOCH - 150)
    for token in (fresh, last):
        with pytest.raises(Refusal, match="token_revoked"):
            stage.connect().call("join", room="room", token=token)
    stage.enter("bob")
