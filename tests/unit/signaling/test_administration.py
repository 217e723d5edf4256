"""Locks, kicks, bans and roles (protocol § 5, RoomAdminHandler)."""

from pathlib import Path

import pytest

from harness.simulation.plane import Client, Refusal, Stage
from palaver.errors import StartError
from palaver.protocol.close_codes import CloseCode
from palaver.records.ledger import MemoryBanStorage, SqliteBanStorage


def test_room_lock_refuses_new_joins_and_removes_no_participant(stage: Stage, owner: Client, bob: Client) -> None:
    bob.take()
    reply = owner.call("lockRoom", mode="closed", message="we have begun")
    assert reply["changed"] is True
    assert bob.take() == [{"event": "roomLocked", "by": owner.peer, "mode": "closed", "message": "we have begun"}]
    with pytest.raises(Refusal, match="we have begun") as refused:
        stage.enter("carol")
    assert refused.value.code == -32011
    assert refused.value.data["retry"] == "never"
    seen = bob.call("roomInfo")["room"]
    assert (seen["locked"], seen["lock"]) == (True, "closed")
    again = owner.call("lockRoom", mode="closed", message="we have begun")
    assert again == {"version": reply["version"], "changed": False}
    assert bob.take() == []
    assert owner.call("unlockRoom")["changed"] is True
    assert bob.take() == [{"event": "roomUnlocked", "by": owner.peer}]
    assert "lock" not in bob.call("roomInfo")["room"]
    assert owner.call("unlockRoom")["changed"] is False
    stage.enter("carol")


def test_room_lock_does_not_block_resume_or_session_replacement(stage: Stage, owner: Client, bob: Client) -> None:
    bob.lose()
    owner.call("lockRoom", mode="closed")
    again = stage.connect(bearer=stage.token("bob"))
    assert again.resume(bob)["resumed"] is True
    assert stage.enter("bob").peer != bob.peer


def test_moderators_and_admitted_identities_can_join_a_locked_room(stage: Stage, owner: Client) -> None:
    owner.call("lockRoom", mode="closed", admit=["guest"])
    stage.enter("mo", role="moderator")
    stage.enter("guest")
    with pytest.raises(Refusal, match="room_locked"):
        stage.enter("stranger")


def test_lock_room_with_keep_admitted_extends_the_admit_list_of_the_previous_lock(stage: Stage, owner: Client) -> None:
    for guest in ("ada", "bob"):
        owner.call("lockRoom", mode="knock", admit=[guest], keepAdmitted=True)
    stage.enter("ada")
    stage.enter("bob")
    with pytest.raises(Refusal, match="a locked room can have at most 1000 exceptions"):
        owner.call("lockRoom", admit=[f"guest-{number}" for number in range(999)], keepAdmitted=True)
    owner.call("lockRoom", mode="knock", admit=["carol"])
    with pytest.raises(Refusal, match="room_locked"):
        stage.enter("dan")


def test_knock_at_a_locked_room_is_announced_only_to_moderators(stage: Stage, owner: Client, bob: Client) -> None:
    owner.call("lockRoom", mode="knock")
    owner.take()
    bob.take()
    with pytest.raises(Refusal, match="room_locked") as refused:
        stage.enter("carol", name="Carol")
    assert refused.value.data["mode"] == "knock"
    assert owner.take() == [{"event": "peerKnocking", "identity": "carol", "name": "Carol"}]
    assert bob.take() == []


def test_join_that_knocks_at_a_locked_room_leaves_the_socket_authenticated(stage: Stage, owner: Client) -> None:
    owner.call("lockRoom", mode="knock")
    carol = stage.connect()
    with pytest.raises(Refusal, match="room_locked"):
        carol.join(token=stage.token("carol"))
    assert carol.authenticated
    owner.call("lockRoom", mode="knock", admit=["carol"])
    assert carol.join()["you"]["identity"] == "carol"
    owner.call("lockRoom", mode="closed")
    dave = stage.connect()
    with pytest.raises(Refusal, match="room_locked"):
        dave.join(token=stage.token("dave"))
    assert not dave.authenticated


def knock(stage: Stage, identity: str) -> None:
    with pytest.raises(Refusal, match="room_locked"):
        stage.enter(identity)


def test_repeated_knock_at_a_locked_room_is_announced_once_in_ten_seconds(stage: Stage, owner: Client) -> None:
    owner.call("lockRoom", mode="knock")
    for _ in range(5):
        knock(stage, "carol")
    knock(stage, "dave")
    assert [each["identity"] for each in owner.take()] == ["carol", "dave"]
    stage.advance(10)
    knock(stage, "carol")
    assert [each["identity"] for each in owner.take()] == ["carol"]
    owner.call("lockRoom", mode="knock", message="once more")
    knock(stage, "carol")
    assert [each["identity"] for each in owner.take()] == ["carol"]


def test_locked_room_announces_at_most_a_hundred_knocks_in_ten_seconds(stage: Stage, owner: Client) -> None:
    owner.call("lockRoom", mode="knock")
    for number in range(150):
        knock(stage, f"guest{number}")
    assert len(owner.take()) == 100
    stage.advance(10)
    knock(stage, "guest149")
    assert len(owner.take()) == 1


def test_lock_room_with_a_stale_if_version_is_refused_as_a_conflict(stage: Stage, owner: Client) -> None:
    version = owner.call("roomInfo")["version"]
    stage.enter("bob")
    with pytest.raises(Refusal, match="conflict") as refused:
        owner.call("lockRoom", ifVersion=version)
    owner.call("lockRoom", ifVersion=refused.value.data["version"])


@pytest.mark.parametrize(
    ("method", "params"),
    [
        ("lockRoom", {"mode": "knock"}),
        ("unlockRoom", {}),
        ("updateRoom", {"attributes": {"topic": "news"}}),
        ("changeEncoding", {"id": "cam", "encodings": [{"maxBitrate": 1000}]}),
    ],
)
def test_request_with_if_version_repeated_after_a_lost_reply_returns_the_first_result(
    stage: Stage, owner: Client, method: str, params: dict[str, object]
) -> None:
    owner.call("createProducer", id="cam", kind="video", source="camera", transport="t")
    owner.call("lockRoom")
    version = 1 if method == "changeEncoding" else owner.call("roomInfo")["version"]
    change = {"ifVersion": version, **params}
    first = owner.call(method, **change)
    owner.lose()
    back = stage.connect(bearer=stage.token("olivia", role="owner"))
    back.resume(owner)
    assert back.call(method, **change) == first
    with pytest.raises(Refusal, match="conflict"):
        back.call(method, **{**change, "ifVersion": version - 1})


def test_kick_closes_the_session_notifies_the_room_and_prevents_resume(
    stage: Stage, owner: Client, bob: Client, carol: Client
) -> None:
    bob.take()
    carol.take()
    owner.take()
    reply = owner.call("kickUser", peer=bob.peer, reason="noise")
    assert reply == {"kicked": True, "converged": True}
    assert bob.take() == [{"event": "youKicked", "by": owner.peer, "reason": "noise"}]
    assert bob.closed == (4502, "noise")
    left = {"event": "peerLeft", "peer": bob.peer, "reason": "kicked", "by": owner.peer, "identity": "bob"}
    assert carol.take() == [left]
    assert owner.take() == [left]
    bob.lose()
    stage.advance(60)
    with pytest.raises(Refusal, match="session_ended"):
        stage.connect(bearer=stage.token("bob")).resume(bob)


def test_kicking_an_equal_or_higher_role_is_forbidden(stage: Stage, owner: Client) -> None:
    moderator, other = stage.enter("mo", role="moderator"), stage.enter("mia", role="moderator")
    owner.take()
    for target in ({"peer": each.peer} for each in (owner, other, moderator)):
        with pytest.raises(Refusal, match="forbidden"):
            moderator.call("kickUser", **target)
    for ban in ({}, {"ban": {"scope": "room"}}):
        with pytest.raises(Refusal, match="forbidden"):
            moderator.call("kickUser", identity="olivia", **ban)
    assert owner.take() == []
    owner.call("kickUser", identity="mo")
    assert moderator.closed is not None


def test_a_suspended_participant_can_be_kicked(stage: Stage, owner: Client, bob: Client) -> None:
    bob.lose()
    owner.call("kickUser", identity="bob")
    stage.advance(60)
    assert [each["reason"] for each in owner.take("peerLeft")] == ["kicked"]


def test_room_ban_expires_after_its_ttl(stage: Stage, owner: Client, bob: Client) -> None:
    reply = owner.call("kickUser", peer=bob.peer, ban={"scope": "room", "ttlS": 60})
    assert reply["banId"]
    assert bob.closed == (4503, "kicked")
    with pytest.raises(Refusal, match="banned") as refused:
        stage.enter("bob")
    assert (refused.value.data["retry"], refused.value.data["afterMs"]) == ("same", 60_000)
    stage.enter("bob", room="elsewhere")
    stage.advance(61)
    stage.enter("bob")


def test_global_ban_applies_to_an_absent_identity(stage: Stage, owner: Client) -> None:
    reply = owner.call("kickUser", identity="mallory", ban={"scope": "all"})
    assert reply["kicked"] is False
    for room in ("room", "elsewhere"):
        with pytest.raises(Refusal, match="banned"):
            stage.enter("mallory", room=room)


def test_bans_and_revocations_survive_a_restart(tmp_path: Path) -> None:
    path = tmp_path / "state" / "rulings.sqlite"
    ledger = SqliteBanStorage(path)
    stage = Stage(ledger=ledger)
    owner, bob = stage.enter("olivia", role="owner"), stage.enter("bob")
    old = stage.token("carol")
    stage.advance(2)
    owner.call("kickUser", peer=bob.peer, ban={"scope": "room"})
    stage.enter("carol")
    owner.call("kickUser", identity="carol", revokeBefore=stage.now + 1_700_000_000)
    ledger.close()
    assert path.stat().st_mode & 0o777 == 0o600

    reopened = SqliteBanStorage(path)
    later = Stage(ledger=reopened)
    with pytest.raises(Refusal, match="banned"):
        later.enter("bob")
    with pytest.raises(Refusal, match="token_revoked"):
        later.connect().join(token=old)
    later.advance(10)
    later.enter("carol")
    reopened.close()


def test_ban_at_another_worker_process_ends_only_sessions_ranked_below_the_moderator(
    ledgers: list[SqliteBanStorage],
) -> None:
    here, there = (Stage(ledger=ledger) for ledger in ledgers)
    moderator = here.enter("mo", role="moderator")
    here.enter("bob"), here.enter("olivia")
    watcher, bob = there.enter("will"), there.enter("bob")
    owner = there.enter("olivia", role="owner")
    watcher.take()
    for identity in ("bob", "olivia"):
        moderator.call("kickUser", identity=identity, ban={"scope": "all"})
    there.plane.administration.catch_up()
    there.plane.sessions.deliver_all()
    assert (bob.closed, owner.closed) == ((CloseCode.BANNED, "kicked"), None)
    assert [(told["event"], told["by"]) for told in watcher.take()] == [("peerLeft", "hidden")]
    for identity in ("bob", "olivia"):
        with pytest.raises(Refusal, match="banned"):
            there.enter(identity, room="another")


def test_ban_that_expired_before_another_worker_reads_it_ends_no_session(
    ledgers: list[SqliteBanStorage],
) -> None:
    here, there = (Stage(ledger=ledger) for ledger in ledgers)
    owner, bob = here.enter("olivia", role="owner"), there.enter("bob")
    owner.call("kickUser", identity="bob", ban={"scope": "all", "ttlS": 1})
    there.advance(2)
    there.plane.administration.catch_up()
    assert bob.closed is None


def test_ban_that_cannot_be_stored_is_refused_and_has_no_effect() -> None:
    class FullDisk(MemoryBanStorage):
        def record(self, rulings: object) -> None:
            raise OSError(28, "No space left on device")

    stage = Stage(ledger=FullDisk())
    owner, bob = stage.enter("olivia", role="owner"), stage.enter("bob")
    with pytest.raises(Refusal, match="unavailable"):
        owner.call("kickUser", peer=bob.peer, ban={"scope": "room"})
    assert bob.closed is None
    stage.enter("bob")


def test_ban_storage_that_cannot_be_opened_names_the_state_dir_setting(tmp_path: Path) -> None:
    with pytest.raises(StartError, match=r"node\.state_dir"):
        SqliteBanStorage(tmp_path)


def test_set_role_is_limited_to_the_callers_own_role(owner: Client, moderator: Client, bob: Client) -> None:
    for client in (owner, bob):
        client.take()
    reply = moderator.call("setRole", peer=bob.peer, role="moderator")
    assert reply["role"] == "moderator"
    assert reply["grants"]["roomAdmin"] is True
    assert owner.take() == [{"event": "peerRole", "peer": bob.peer, "role": "moderator", "by": moderator.peer}]
    assert bob.take()[0]["event"] == "youRole"
    for whom, role in ((bob, "owner"), (owner, "participant"), (moderator, "owner")):
        with pytest.raises(Refusal, match="forbidden"):
            moderator.call("setRole", peer=whom.peer, role=role)
    assert bob.call("lockRoom")["changed"] is True


def test_role_demotion_persists_across_rejoins_until_a_token_has_another_role(stage: Stage, owner: Client) -> None:
    stage.advance(2)
    old = stage.token("mo", role="moderator")
    moderator = stage.connect()
    moderator.join(token=old)
    stage.advance(2)
    owner.call("setRole", peer=moderator.peer, role="observer")
    again = stage.connect()
    assert again.join(token=old)["you"]["role"] == "observer"
    with pytest.raises(Refusal, match="forbidden"):
        again.call("kickUser", peer=owner.peer)
    producers = [{"transport": "t", "kind": "audio", "source": "microphone"}]
    with pytest.raises(Refusal, match="forbidden"):
        stage.connect().call("join", room="room", token=old, producers=producers)
    refreshed = again.call("refreshToken")["token"]
    assert stage.connect().join(token=refreshed)["you"]["role"] == "observer"
    owner.call("lockRoom", admit=["mo"])
    elsewhere = stage.connect()
    elsewhere.call("auth", token=old)
    stage.advance(2)
    refreshed = elsewhere.call("refreshToken")["token"]
    last = stage.connect()
    assert last.join(token=refreshed)["you"]["role"] == "observer"
    last.call("leave")
    owner.call("lockRoom")
    with pytest.raises(Refusal, match="room_locked"):
        stage.connect().call("join", room="room", token=old)
    owner.call("unlockRoom")
    stage.advance(2)
    assert stage.connect().join(token=stage.token("mo", role="moderator"))["you"]["role"] == "observer"
    assert stage.connect().join(token=stage.token("mo", role="presenter"))["you"]["role"] == "presenter"
    assert stage.connect().join("elsewhere", token=old)["you"]["role"] == "moderator"


def test_moderator_who_was_demoted_and_promoted_again_rejoins_as_a_moderator(
    stage: Stage, owner: Client, moderator: Client
) -> None:
    for role in ("participant", "moderator"):
        owner.call("setRole", peer=moderator.peer, role=role)
    assert stage.connect().join(token=stage.token("mo", role="moderator"))["you"]["role"] == "moderator"


def test_last_participant_with_the_owner_role_cannot_be_demoted(stage: Stage, owner: Client) -> None:
    with pytest.raises(Refusal, match="conflict"):
        owner.call("setRole", peer=owner.peer, role="participant")
    second = stage.enter("second")
    owner.call("setRole", peer=second.peer, role="owner")
    owner.call("setRole", peer=owner.peer, role="participant")


def test_losing_the_publish_grant_closes_producers(stage: Stage, owner: Client) -> None:
    bob, carol = stage.enter("bob"), stage.enter("carol")
    bob.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    bob.take()
    carol.take()
    owner.call("setRole", peer=bob.peer, role="observer")
    assert [each["event"] for each in carol.take()] == ["peerRole", "producerClosed"]
    told = bob.take()
    assert [each["event"] for each in told] == ["youRole", "producerClosed"]
    assert told[0]["grants"]["canPublish"] is False
    with pytest.raises(Refusal, match="forbidden"):
        bob.call("createProducer", transport="t", kind="audio", source="microphone")
