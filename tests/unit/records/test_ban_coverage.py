"""Bans and revocations end every session that they cover."""

from pathlib import Path
from typing import Any

import pytest

from harness.simulation.nodes import Cluster
from harness.simulation.plane import Client, Refusal, Stage
from palaver.records.bans import BanRecord
from palaver.records.ledger import SqliteBanStorage
from palaver.signaling.administration import OPERATOR


def watch(stage: Stage, token: str, viewer: str, room: str = "room") -> Client:
    client = stage.connect()
    client.join(room, token=f"{token}~{viewer:x<8}")
    return client


def ban(stage: Stage, identity: str, room: str = "") -> int:
    _, ended = stage.plane.administration.ban(identity, room, None, "", OPERATOR)
    return ended


def close_codes(*clients: Client) -> list[int | None]:
    return [client.closed and client.closed[0] for client in clients]


@pytest.mark.parametrize("identity", ["mallory", "m" * 128], ids=["short", "longest"])
def test_ban_ends_all_viewers_of_a_shared_token_and_keeps_new_ones_out(stage: Stage, identity: str) -> None:
    token = stage.token(identity)
    here, elsewhere, suspended = watch(stage, token, "a"), watch(stage, token, "b", "other"), watch(stage, token, "c")
    suspended.lose()
    bystander = watch(stage, stage.token("bob"), "a")
    assert ban(stage, identity) == 3
    assert close_codes(here, elsewhere, bystander) == [4503, 4503, None]
    assert [len(viewer.take("youKicked")) for viewer in (here, elsewhere)] == [1, 1]
    assert len(stage.plane.sessions.sessions) == 1
    with pytest.raises(Refusal, match="banned"):
        watch(stage, token, "new")


def test_ban_covers_viewers_who_add_suffixes_to_renewed_tokens(stage: Stage) -> None:
    token, viewers = stage.token("mallory"), []
    for number in range(14):  # more suffixes than an identity has space for
        viewers.append(watch(stage, token, str(number)))
        token = viewers[-1].call("refreshToken")["token"]
    assert ban(stage, "mallory") == len(viewers)
    with pytest.raises(Refusal, match="banned"):
        watch(stage, token, "new")


def test_ban_of_one_viewer_of_a_shared_token_spares_the_other_viewers(stage: Stage) -> None:
    token = stage.token("audience")
    banned, other = watch(stage, token, "a"), watch(stage, token, "b")
    assert ban(stage, banned.call("validateToken")["claims"]["identity"]) == 1
    assert close_codes(banned, other) == [4503, None]


def test_revocation_ends_only_the_sessions_of_older_tokens(stage: Stage, owner: Client) -> None:
    old = stage.token("mallory")
    stage.advance(10)
    new = stage.token("mallory")
    clients = watch(stage, old, "a"), stage.connect(bearer=old), watch(stage, new, "b"), stage.connect(bearer=new)
    assert owner.call("kickUser", identity="mallory", revokeBefore=stage.plane.wall() - 5)["kicked"]
    assert close_codes(*clients) == [4502, 4501, None, None]


def test_ban_closes_authenticated_connections_that_can_join_no_other_room(stage: Stage) -> None:
    bound = stage.connect(bearer=stage.token("mallory", room="room"))
    unbound = stage.connect(bearer=stage.token("mallory"))
    stage.connect(bearer=stage.token("mallory")).lose()
    assert (ban(stage, "mallory", "room"), close_codes(bound, unbound)) == (1, [4503, None])
    assert (ban(stage, "mallory"), close_codes(unbound)) == (1, [4503])


def test_banned_identity_cannot_inspect_rooms(stage: Stage, alice: Client) -> None:
    ban(stage, "mallory")
    with pytest.raises(Refusal, match="banned"):
        stage.connect(bearer=stage.token("mallory", roomList=True)).call("roomInfo", room="room")


def test_ban_disconnects_viewers_at_another_worker_process(tmp_path: Path) -> None:
    ledgers: list[Any] = [SqliteBanStorage(tmp_path / "rulings.sqlite") for _ in range(2)]
    one, other = (Stage(ledger=ledger) for ledger in ledgers)
    viewer = watch(other, other.token("mallory"), "a")
    ban(one, "mallory")
    other.plane.catch_up()
    assert close_codes(viewer) == [4503]
    for ledger in ledgers:
        ledger.close()


def test_ban_ends_viewers_and_authenticated_connections_at_every_node() -> None:
    cluster = Cluster("a", "b", "c")
    token, clients = cluster.token("mallory"), []
    for node in cluster.nodes:
        clients += cluster.connect_at(node, bearer=token), cluster.connect_at(node, bearer=f"{token}~viewer-{node}")
        clients[-1].join(f"room {node}")
    cluster.nodes["a"].plane.administration.ban("mallory", "", None, "", OPERATOR)
    cluster.advance(0.1)
    assert close_codes(*clients) == [4503] * 6


def test_new_owner_of_a_room_enforces_a_ban_that_the_failed_owner_has_missed() -> None:
    cluster = Cluster("a", "b", "c")
    cluster.enter_at("a", "alice")
    owner, successor = cluster.owner(), cluster.successor()
    mallory = cluster.enter_at(successor, "mallory")
    cluster.advance(0.5)
    cluster.nodes[successor].plane.administration.apply_replicated([BanRecord("b", "ban", "mallory", 0.0, "x")], 0.0)
    assert mallory.is_open
    cluster.kill(owner)
    cluster.advance(1.0)
    assert close_codes(mallory) == [4503]
