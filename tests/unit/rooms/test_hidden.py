"""A hidden participant stays hidden for the whole session, and its peer ID is never revealed (protocol § 4)."""

import pytest

from harness.simulation.plane import SDP, Client, Refusal, Stage


def test_token_refresh_does_not_change_whether_a_session_is_hidden(stage: Stage) -> None:
    alice, bob, ghost = stage.enter("alice"), stage.enter("bob"), stage.enter_with("ghost", hidden=True)
    alice.take()
    ghost.call("refreshToken", token=stage.token("ghost"))
    bob.call("refreshToken", token=stage.token("bob", hidden=True))
    with pytest.raises(Refusal, match="hidden"):
        ghost.call("createProducer", transport="t", kind="audio", source="microphone")
    bob.call("createProducer", transport="t", kind="audio", source="microphone")
    assert [each["identity"] for each in alice.call("roomInfo")["peers"]] == ["alice", "bob"]
    ghost.call("leave")
    bob.lose()
    again = stage.connect(bearer=stage.token("bob", hidden=True))
    again.resume(bob)
    again.call("leave")
    told = [each["event"] for each in alice.take()]
    assert told == ["producerAdded", "producerClosed", "peerLeft"]


def test_rejoin_takes_the_hidden_grant_from_the_newer_token(stage: Stage) -> None:
    alice, ghost = stage.enter("alice"), stage.enter_with("ghost", hidden=True)
    fresh = stage.token("ghost")
    ghost.call("refreshToken", token=fresh)
    shown = stage.connect()
    assert shown.join(token=fresh)["you"]["grants"]["hidden"] is False
    assert [each["event"] for each in alice.take()] == ["peerJoined"]


def test_losing_the_subscribe_grant_closes_consumers(stage: Stage, alice: Client, bob: Client) -> None:
    alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
    bob.call("createConsumer", id="c", producer="mic", transport="r", paused=False)
    bob.take(), alice.take()
    bob.call("refreshToken", token=stage.token("bob", canSubscribe=False))
    assert len(bob.take("youRole")) == 1
    assert bob.take() == [{"event": "consumerClosed", "id": "c", "producer": "mic", "reason": "grants"}]
    assert alice.take("peerRole")[0]["grants"] == {"canSubscribe": False}
    assert alice.take() == [{"event": "producerWanted", "id": "mic", "layers": []}]


def test_hidden_participant_cannot_send_or_receive_p2p_signaling(stage: Stage) -> None:
    alice, ghost = stage.enter("alice"), stage.enter_with("ghost", hidden=True)
    link = {"transport": "p", "generation": 1}
    for method, more in (
        ("sdpOffer", {"direction": "p2p", "sdp": SDP}),
        ("sdpAnswer", {"sdp": SDP}),
        ("iceCandidate", {"candidates": ["c"]}),
        ("sdpReject", {"message": "no codec"}),
        ("iceRestart", {}),
    ):
        with pytest.raises(Refusal, match="forbidden"):
            ghost.call(method, to=alice.peer, **link, **more)
        with pytest.raises(Refusal, match="not_found"):
            alice.call(method, to=ghost.peer, **link, **more)
    with pytest.raises(Refusal, match="not_found"):
        alice.call("networkQuality", peer=ghost.peer)
    assert alice.take() == ghost.take() == []


def test_trace_of_a_hidden_participant_omits_its_peer_id(stage: Stage) -> None:
    doctor, ghost = stage.enter_with("doctor", diag=True), stage.enter_with("ghost", hidden=True)
    doctor.call("traceEvent", subscribe=["*"])
    ghost.call("traceEvent", name="mark", t=1)
    assert [each["peer"] for each in doctor.take("trace")] == ["hidden"]


def test_hidden_moderators_actions_are_attributed_to_hidden(stage: Stage) -> None:
    alice, ghost = stage.enter("alice"), stage.enter_with("ghost", role="owner", hidden=True)
    ghost.call("lockRoom")
    ghost.call("unlockRoom")
    assert ghost.take() == []
    ghost.call("kickUser", peer=alice.peer, reason="noise")
    assert [each.get("by") for each in alice.take()] == ["hidden"] * 3
    assert ghost.take("peerLeft") == [
        {"event": "peerLeft", "peer": alice.peer, "reason": "kicked", "by": "hidden", "identity": "alice"}
    ]


def test_hidden_participant_does_not_change_the_room_version(stage: Stage) -> None:
    alice, owner = stage.enter("alice"), stage.enter("owner", role="owner")

    def is_unchanged() -> bool:
        return bool(alice.call("roomInfo", ifVersion=version).get("unchanged"))

    version = alice.call("roomInfo")["version"]
    ghost = stage.enter_with("ghost", hidden=True)
    assert is_unchanged()
    ghost.call("updatePeer", name="Ghost")
    owner.call("updatePeer", peer=ghost.peer, name="Guest")
    owner.call("setRole", peer=ghost.peer, role="observer")
    assert is_unchanged()
    ghost.lose()
    stage.advance(3.0)
    assert is_unchanged()
    stage.advance(30.0)
    assert len(stage.plane.sessions.rooms["room"].participants) == 2, "the ghost is gone"
    assert is_unchanged()
    stage.enter("bob")
    assert not is_unchanged()
