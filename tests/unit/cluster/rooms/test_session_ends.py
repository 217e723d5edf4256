"""A decision that ends a session is final at every node, also after failures, for a bounded time and in bounded memory."""

from collections.abc import Callable
from typing import Any

import pytest

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.protocol import events
from palaver.records.record_kinds import DAY
from palaver.records.replicated_store import MAX_EXCESS_ENTRIES, SWEEP_SECONDS
from palaver.signaling.administration import OPERATOR
from palaver.signaling.moves import FOLLOW_SECONDS
from palaver.signaling.plane import SignalingPlane

MOVE = events.YouMoved("operator", "shed", 1, "token")
PAST_GRACE_SECONDS = 60.0


def away(stage: Stage, client: Client) -> dict[str, Any]:
    """Cut ada's line, and return the `previous` of her next join."""
    client.join(token=stage.token("ada"))
    reply = client.call("join", room="room")
    client.lose()
    epoch, joined_at = reply["room"]["epoch"], reply["you"]["joinedAt"]
    return {"ticket": client.ticket, "lastSeq": 0, "epoch": epoch, "joinedAt": joined_at}


def refusal(stage: Stage, client: Client, **params: Any) -> dict[str, Any]:
    with pytest.raises(Refusal) as refused:
        client.join(token=stage.token("ada"), **params)
    return dict(refused.value.data)


def close(plane: SignalingPlane) -> None:
    plane.administration.close_room(plane.sessions.rooms["room"], OPERATOR, "")


def move(plane: SignalingPlane) -> None:
    room = plane.sessions.rooms["room"]
    plane.moves.begin(room, room.participants[room.peer_of["ada"]], MOVE)


def close_after_expiry(cluster: Cluster, host: Client) -> None:
    cluster.advance(PAST_GRACE_SECONDS)
    close(cluster.nodes[cluster.owner()].plane)
    cluster.enter_at("b", "next meeting")


ENDS: dict[str, tuple[int, Callable[[Cluster, Client], object]]] = {
    "kick": (4502, lambda _, host: host.call("kickUser", identity="ada")),
    "ban that has expired": (4503, lambda _, host: host.call("kickUser", identity="ada", ban={"ttlS": 1})),
    "revocation": (4502, lambda cluster, host: host.call("kickUser", identity="ada", revokeBefore=2 * 10**9)),
    "newer device that has left": (4504, lambda cluster, _: cluster.enter_at("c", "ada").call("leave")),
    "closed room": (4506, lambda cluster, _: close(cluster.nodes[cluster.owner()].plane)),
    "room closed after the grace period, and open again": (4506, close_after_expiry),
    "move": (4502, lambda cluster, _: move(cluster.nodes[cluster.owner()].plane)),
}


@pytest.mark.parametrize("name", ENDS)
def test_every_node_refuses_resume_and_rejoin_with_the_end_after_a_failover(cluster: Cluster, name: str) -> None:
    code, end = ENDS[name]
    host = cluster.enter_at("a", "host", role="owner")
    owner = cluster.owner()
    previous = away(cluster, cluster.connect_at("b"))
    end(cluster, host)
    cluster.pump()
    cluster.kill(owner)
    cluster.advance(PAST_GRACE_SECONDS if name == "move" else 2.0)
    for node in cluster.others(owner):
        for params in ({"resume": previous}, {"previous": previous}):
            client = cluster.connect_at(node)
            data = refusal(cluster, client, **params)
            assert (data["reason"], data["closeCode"]) == ("session_ended", code)
            if name == "move":
                assert data["move"] == {"by": "operator", "room": "shed", "roomEpoch": 1, "token": "token"}
            else:
                assert client.closed is not None
                assert client.closed[0] == code
    assert cluster.enter_at(node, "ada").is_open, "the person may still ask to join"


def test_joins_leaves_timeouts_and_own_rejoins_write_no_record(cluster: Cluster) -> None:
    cluster.enter_at("a", "bob").call("leave")
    previous = away(cluster, cluster.connect_at("b"))
    for _ in range(2):  # the first reply is lost
        cluster.advance(1.0)
        client = cluster.connect_at("c")
        client.join(token=cluster.token("ada"), previous=previous)
        client.lose()
        assert refusal(cluster, cluster.connect_at("a"), resume=previous)["reason"] == "not_found"
    cluster.advance(PAST_GRACE_SECONDS)
    assert not any(node.plane.register.records() for node in cluster.nodes.values())


def test_rejoin_after_an_expired_session_yields_to_a_newer_device() -> None:
    stage = Stage()
    previous = away(stage, stage.connect())
    stage.advance(PAST_GRACE_SECONDS)
    phone = stage.enter("ada")
    assert refusal(stage, stage.connect(), previous=previous)["closeCode"] == 4504
    phone.call("leave")
    assert stage.enter("ada", previous=previous).is_open


def test_room_that_has_reached_its_maximum_duration_stays_closed_after_a_restart_for_a_day() -> None:
    stage = Stage(node_settings(rooms={"max_seconds": 5}))
    previous = away(stage, stage.connect())
    stage.advance(6.0)
    stage = Stage(ledger=stage.ledger)
    stage.advance(DAY)
    assert refusal(stage, stage.connect(), resume=previous)["closeCode"] == 4506
    stage.advance(6.0)
    assert refusal(stage, stage.connect(), resume=previous)["reason"] == "not_found"


def test_resume_with_a_snapshot_repeats_a_move_and_its_new_ticket_leads_there_too() -> None:
    stage = Stage()
    previous = away(stage, stage.connect())
    move(stage.plane)
    client = stage.connect()
    resume = previous | {"epoch": previous["epoch"] + 1}
    ticket = client.call("join", room="room", token=stage.token("ada"), resume=resume)["session"]["ticket"]
    assert [event["room"] for event in client.take("youMoved")] == ["shed"]
    stage.advance(FOLLOW_SECONDS + 2)
    assert refusal(stage, stage.connect(), resume={"ticket": ticket, "lastSeq": 0})["move"]["room"] == "shed"


def test_records_are_bounded_and_one_identity_displaces_no_others() -> None:
    stage = Stage(node_settings(limits={"prepared": 2}))
    previous = away(stage, stage.connect())
    stage.enter("ada")
    for _ in range(20):
        stage.advance(SWEEP_SECONDS)
        stage.enter("eve")
    assert refusal(stage, stage.connect(), previous=previous)["closeCode"] == 4504
    assert sum(len(entry.body) for entry in stage.plane.register.records()) < 2000
    for number in range(MAX_EXCESS_ENTRIES + 10):
        stage.plane.sessions.close_room(stage.plane.sessions.open_room(str(number), "p2p", None, 1), "")
    assert len(list(stage.plane.register.records())) < 20


def test_kicked_client_cannot_return_while_its_record_is_unreadable(monkeypatch: pytest.MonkeyPatch) -> None:
    stage = Stage()
    mona, ada = stage.enter("mona", role="moderator"), stage.enter("ada")
    mona.call("kickUser", peer=ada.peer)
    stage.advance(1)
    stage.plane.register.catch_up()
    monkeypatch.setattr(stage.ledger.entries, "read", lambda row: None)
    with pytest.raises(Refusal, match="unavailable"):
        stage.connect().join(token=stage.token("ada"), previous={"ticket": ada.ticket, "lastSeq": 0})
