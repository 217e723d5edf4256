"""Room changes that both clients take from the reply to their own request, which causes no event."""

import json
from typing import Any

import pytest

from harness.programs.npm import CLIENT, needs_websocket, node_command, run
from palaver.client.room import Room

JOINED = {
    "you": {"peer": "p1", "identity": "ada", "role": "owner", "grants": {}, "producers": []},
    "room": {
        "id": "r",
        "epoch": 1,
        "locked": False,
        "attributes": {"title": "Plenum", "day": "Monday"},
        "version": 1,
        "leases": {"pen": {"peer": "p2", "number": 5}},
    },
    "peers": [
        {"peer": "p2", "identity": "ben", "role": "participant"},
        {"peer": "p3", "identity": "cleo", "role": "participant"},
    ],
    "producers": [
        {"id": "b-mic", "peer": "p2", "kind": "audio", "source": "microphone", "paused": False},
        {"id": "b-cam", "peer": "p2", "kind": "video", "source": "camera", "paused": False},
        {"id": "c-mic", "peer": "p3", "kind": "audio", "source": "microphone", "paused": False},
    ],
}
BEFORE = {
    "attributes": {"title": "Plenum", "day": "Monday"},
    "locked": False,
    "grants": {},
    "roles": {"p2": "participant", "p3": "participant"},
    "paused": {"b-mic": False, "b-cam": False, "c-mic": False},
    "leases": {"pen": ["p2", 5]},
    "holds": [["pen", 5], ["pen", 8], ["wheel", 8]],
}
TRIED = [(name, number) for name in ("pen", "wheel") for number in (4, 5, 8)]
"""Commands that carry these numbers for these leases: `holds` has those which are the holder's, as far as a client can know."""
CASES: list[tuple[str, dict[str, Any], dict[str, Any], dict[str, Any]]] = [
    (
        "updateRoom",
        {"attributes": {"title": "Lunch", "day": None}},
        {"version": 2},
        {"attributes": {"title": "Lunch"}},
    ),
    ("updateRoom", {"maxPeers": 3}, {"version": 2}, {}),
    ("lockRoom", {"mode": "closed"}, {"version": 2}, {"locked": True}),
    (
        "setRole",
        {"peer": "p2", "role": "observer"},
        {"role": "observer"},
        {"roles": {"p2": "observer", "p3": "participant"}},
    ),
    ("closeProducer", {"id": "b-cam"}, {"changed": True}, {"paused": {"b-mic": False, "c-mic": False}}),
    ("mute", {"target": "self"}, {}, {}),
    ("refreshToken", {}, {"grants": {"canPublish": False}}, {"grants": {"canPublish": False}}),
    ("refreshToken", {}, {}, {}),
    (
        "release",
        {"name": "pen"},
        {"changed": True},
        {"leases": {}, "holds": [["pen", 8], ["wheel", 8]]},
    ),
    ("release", {"name": "pen", "number": 4}, {"changed": False}, {}),
    ("release", {"name": "pen", "number": 4}, {"changed": True}, {}),
    (
        "mute",
        {"target": {"producer": "b-cam"}},
        {},
        {"paused": {"b-mic": False, "b-cam": True, "c-mic": False}},
    ),
    (
        "mute",
        {"target": {"peer": "p2", "source": "microphone"}},
        {},
        {"paused": {"b-mic": True, "b-cam": False, "c-mic": False}},
    ),
    (
        "mute",
        {"target": {"allExcept": ["cleo"]}},
        {},
        {"paused": {"b-mic": True, "b-cam": True, "c-mic": False}},
    ),
]
SCRIPT = """
import { Room } from "%s/dist/cjs/palaver-room.js";
const [joined, cases, tried] = %s;
const views = cases.map(([method, params, result]) => {
  const room = new Room();
  room.replace(structuredClone(joined), true);
  room.applyReply(method, params, result);
  return {
    attributes: room.details.attributes, locked: Boolean(room.details.locked), grants: room.you.grants,
    roles: Object.fromEntries([...room.peers].map(([id, { role }]) => [id, role])),
    paused: Object.fromEntries([...room.producers].map(([id, { paused }]) => [id, paused])),
    leases: Object.fromEntries([...room.leases].map(([name, { peer, number }]) => [name, [peer, number]])),
    holds: tried.filter(([name, number]) => room.leases.holds(name, number)),
  };
});
console.log(JSON.stringify(views));
"""


@pytest.mark.parametrize(("method", "params", "result", "changes"), CASES)
def test_python_client_applies_replies_to_its_room_state(
    method: str, params: dict[str, Any], result: dict[str, Any], changes: dict[str, Any]
) -> None:
    room = Room(JOINED)
    room.replied(method, params, result)
    view = {
        "attributes": room.attributes,
        "locked": room.locked,
        "grants": room.grants,
        "roles": {id: peer.role for id, peer in room.peers.items()},
        "paused": {id: producer.paused for id, producer in room.producers.items()},
        "leases": {name: [lease.peer, lease.number] for name, lease in room.leases.items()},
        "holds": [[name, number] for name, number in TRIED if room.leases.holds(name, number)],
    }
    assert view == BEFORE | changes


@needs_websocket
def test_typescript_client_applies_replies_to_its_room_state() -> None:
    script = SCRIPT % (CLIENT, json.dumps([JOINED, CASES, TRIED]))
    views = json.loads(run(*node_command(), "--input-type=module", "--eval", script, cwd=CLIENT))
    assert views == [BEFORE | changes for *_, changes in CASES]


def test_client_applies_its_own_changes_of_room_lock_and_participant_limit_to_its_state() -> None:
    room, result = Room(JOINED), {"version": 2, "changed": True}
    room.replied("lockRoom", {"mode": "knock"}, result)
    room.replied("updateRoom", {"maxPeers": 5}, result)
    room.replied("updateRoom", {"attributes": {"day": "Friday"}}, result)
    assert (room.mode, room.max_peers) == ("knock", 5)
    room.replied("lockRoom", {}, result)
    room.replied("updateRoom", {"maxPeers": 0}, result)
    assert (room.mode, room.max_peers) == ("closed", None)


@needs_websocket
def test_both_clients_report_a_missed_deletion_and_chat_mode_of_a_snapshot_once() -> None:
    later = JOINED | {"room": JOINED["room"] | {"chat": "moderators"}, "deletions": [{"identity": "ben", "until": 5}]}
    expected = [["roomUpdated", "messagesDeleted"], []]
    room = Room(JOINED)
    assert [[event.name for event in room.replace(later)] for _ in range(2)] == expected
    script = f"""import {{ Room }} from "{CLIENT}/dist/cjs/palaver-room.js";
        const room = new Room();
        const names = {json.dumps([JOINED, later, later])}.map((reply) => room.replace(reply, false).map(([name]) => name));
        console.log(JSON.stringify(names.slice(1)));"""
    assert json.loads(run(*node_command(), "--input-type=module", "--eval", script, cwd=CLIENT)) == expected
