"""A successor gets only the changed keys of a room's rules."""

import pytest

from harness.simulation.nodes import Cluster
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.replica.replica_store import Replica
from palaver.cluster.rooms.replica.snapshot import room_record
from palaver.rooms.rights import RoleAssignment
from palaver.rooms.rule_values import LOCK, RoomLock, Values
from palaver.rooms.rules.room_rules import KEPT_DELETED_KEYS

NAMES = [f"name{number}" for number in range(2 * KEPT_DELETED_KEYS)]
HISTORIES: dict[str, Values] = {
    "deleted attributes": {("attribute", "", name): None for name in NAMES},
    "attributes": {("attribute", "", name): "x" * 100 for name in NAMES[:60]},
    "state": {("state", "", name): "1" * 100 for name in NAMES[:500]},
    "mutes": {("mute", name, "camera"): True for name in NAMES[:1000]},
    "demotions": {("role", name, ""): RoleAssignment("observer", "", 1.0) for name in NAMES[:1000]},
    "admissions": {LOCK: RoomLock("knock", admit=frozenset(NAMES[:200]))},
}


@pytest.mark.parametrize("history", HISTORIES)
def test_one_attribute_costs_the_same_whatever_other_rules_a_room_has(
    history: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster, sizes, put_room = Cluster(*"ab"), [], Replica.put_room

    def measure(replica: Replica, message: wire.ReplicatedRoom) -> None:
        sizes.append(len(wire.encode(message)))
        put_room(replica, message)

    monkeypatch.setattr(Replica, "put_room", measure)
    otto = cluster.enter_at("a", "otto", role="owner")
    otto.call("updateRoom", attributes={"first": "x"})
    in_new_room, room = sizes[-1], cluster.nodes[cluster.owner()].plane.sessions.rooms["room"]
    room.decide(HISTORIES[history], "otto", "")
    cluster.advance(1)
    otto.call("updateRoom", attributes={"later": "x"})
    assert sizes[-1] <= 1.1 * in_new_room
    snapshot = cluster.nodes[cluster.successor()].router.replicas["room"].snapshot()
    assert (snapshot.room, snapshot.decisions.table) == (room_record(room), room.rules.table)
