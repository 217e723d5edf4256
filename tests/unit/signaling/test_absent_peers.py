"""Peers who have lost their node, but not their peer-to-peer connection (`keepPeers`)."""

import pytest

from harness.processes.settings import node_settings
from harness.simulation.plane import SDP, Refusal, Stage


def connect(one, other):
    one.call("sdpOffer", transport="p2p", direction="p2p", to=other.peer, sdp=SDP, generation=1)
    other.call("sdpAnswer", transport="p2p", to=one.peer, sdp=SDP, generation=1)


def enter(stage, identity, role="participant", **token):
    client = stage.connect()
    reply = client.join(token=stage.token(identity, role, **token))
    joined_at = reply["you"]["joinedAt"]
    client.entry = {"peer": client.peer, "identity": identity, "joinedAt": joined_at}
    client.previous = {"ticket": client.ticket, "lastSeq": 0, "epoch": reply["room"]["epoch"], "joinedAt": joined_at}
    return client


def keep(stage, keeper, absent, seconds=2):
    """Send `keepPeers` as the clients do, and return the last result."""
    for _ in range(seconds // 2):
        stage.advance(2)
        kept = keeper.call("keepPeers", peers=[absent.entry])["kept"]
    return kept


@pytest.fixture
def ada(stage: Stage):
    return enter(stage, "ada", "moderator")


@pytest.fixture
def seatless(stage, ada):
    """A peer whose session has expired, and whom Ada has reported."""
    ben = enter(stage, "ben")
    ben.lose()
    stage.advance(11)
    assert keep(stage, ada, ben) == {ben.peer: []}
    return ben


def test_seat_stays_while_a_connected_peer_keeps_it_and_ends_soon_afterwards(stage, ada):
    ben = enter(stage, "ben")
    connect(ada, ben)
    ben.lose()
    assert keep(stage, ada, ben, 600) == {ben.peer: []}
    back = stage.connect(bearer=stage.token("ben"))
    assert back.resume(ben)["resumed"]
    back.lose()
    keep(stage, ada, ben, 60)
    assert not ada.take("peerLeft")
    stage.advance(5.1)
    assert [event["reason"] for event in ada.take("peerLeft")] == ["timeout"]


def test_participant_without_a_connection_keeps_no_seat(stage, ada):
    ben = enter(stage, "ben")
    ben.lose()
    assert keep(stage, ada, ben, 8) == {}
    stage.advance(2.1)
    assert ada.take("peerLeft")


def test_seat_ends_with_its_token():
    stage = Stage(node_settings(auth={"renewal_seconds": 1}))
    ada, ben = enter(stage, "ada"), enter(stage, "ben", ttl_seconds=100)
    connect(ada, ben)
    ben.lose()
    assert keep(stage, ada, ben, 90)
    assert not all(keep(stage, ada, ben) for _ in range(100))
    assert not ada.take("peerLeft"), "the refusal must precede the end of the seat"
    stage.advance(5)
    assert ada.take("peerLeft")


@pytest.mark.parametrize("named_by", ["peer", "identity"])
def test_kick_of_a_peer_without_a_seat_ends_the_connections_and_the_return(stage, ada, seatless, named_by):
    cem = enter(stage, "cem")
    assert ada.call("kickUser", **{named_by: seatless.entry[named_by]})["kicked"]
    assert keep(stage, cem, seatless) == {}
    with pytest.raises(Refusal, match="session_ended"):
        stage.connect().join(token=stage.token("ben"), previous=seatless.previous)
    again = enter(stage, "ben")  # a kick is no ban
    again.lose()
    stage.advance(11)
    assert keep(stage, cem, again)
    stage.connect().join(token=stage.token("ben"), previous=again.previous)


def test_report_of_another_participant_cannot_divert_a_kick(stage, ada):
    cem = enter(stage, "cem")
    cem.call("keepPeers", peers=[{"peer": "p_lost", "identity": "dora", "joinedAt": 1}])
    with pytest.raises(Refusal, match="not_found"):
        ada.call("kickUser", peer="p_lost")


def test_kick_of_a_higher_role_without_a_seat_does_not_stop_the_return(stage, ada):
    owner = enter(stage, "olga", "owner")
    owner.lose()
    stage.advance(11)
    keep(stage, ada, owner)
    ada.call("kickUser", peer=owner.peer)
    stage.connect().join(token=stage.token("olga", "owner"), previous=owner.previous)


@pytest.mark.parametrize("decision", [{"ban": {}}, {"revokeBefore": 1e11}])
def test_ban_or_revocation_ends_a_connection_without_a_seat(stage, ada, seatless, decision):
    enter(stage, "olga", "owner").call("kickUser", identity="ben", **decision)
    assert keep(stage, ada, seatless) == {}


def test_kick_that_a_client_has_missed_ends_its_connection(stage, ada):
    ben, cem = enter(stage, "ben"), enter(stage, "cem")
    stage.advance(1)
    ada.call("kickUser", peer=ben.peer)
    assert keep(stage, cem, ben) == {}


def test_peer_who_had_replaced_another_device_is_kept(stage, ada):
    enter(stage, "ben")
    ben = enter(stage, "ben")
    ben.entry["joinedAt"] -= 1  # a real clock advances between the join's request and its record
    ben.lose()
    stage.advance(11)
    assert keep(stage, ada, ben)


@pytest.mark.parametrize("lasting", [True, False])
def test_mute_and_unmute_find_a_peer_without_a_seat(stage, ada, seatless, lasting):
    target = {"peer": seatless.peer, "source": "camera"}
    cem = enter(stage, "cem")
    keep(stage, cem, seatless)
    with pytest.raises(Refusal, match="forbidden"):
        cem.call("mute", target=target)
    ada.call("mute", target=target, lasting=lasting)
    assert keep(stage, cem, seatless) == {seatless.peer: ["camera"]}
    ada.call("unmute", target=target)
    assert keep(stage, cem, seatless) == {seatless.peer: []}


def test_mute_of_everybody_reaches_a_peer_without_a_seat(stage, ada, seatless):
    ada.call("mute", target={"allExcept": [], "source": "microphone"})
    assert keep(stage, ada, seatless) == {seatless.peer: ["microphone"]}
