"""Comparison of replicas with their owners' snapshots in random histories, which finds a missing `mark_changed`."""

import random
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
import pytest

from harness.inputs.random_requests import ROLES, RandomRequests
from harness.processes.settings import node_settings
from harness.simulation.nodes import ClusterClient, MediaCluster, Node
from palaver.cluster.rooms.replica.snapshot import Snapshot, take_snapshot
from palaver.features.agents.feature import Agents
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.conversation import SendMessage, UpdatePeer, UpdateRoom
from palaver.protocol.methods.media_control import MuteTarget
from palaver.protocol.methods.room_admin import KickUser, LockRoom, SetRole
from palaver.rooms.room import Room
from palaver.rooms.rule_values import new_lock
from palaver.rooms.tracks import EARLY_CANDIDATE_SECONDS
from palaver.signaling.administration import OPERATOR, mute_as, unmute_as

STEPS = 400
LIMITS = {"requests_per_second": 1e6, "request_burst": 1e6, "errors_per_window": 10_000}


class History:
    """Random requests, operator's actions, media events and delays at two nodes whose link has no delay."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.cluster = MediaCluster("a", "b", seed=seed, settings=node_settings(limits=LIMITS))
        self.requests = RandomRequests(self.cluster, self.chance)
        self.clients: dict[str, ClusterClient] = {}

    def rooms(self) -> list[tuple[Node, Room]]:
        return [(node, room) for node in self.cluster.nodes.values() for room in node.plane.sessions.rooms.values()]

    def step(self) -> str:
        """Make one random change, wait for its replication, and return its name."""
        chance = self.chance
        occupied = [(node, room) for node, room in self.rooms() if room.participants]
        draw = chance.random()
        if draw < 0.05:
            name = "timers"
            self.cluster.advance(chance.choice([0.6, 2.1, 11.0]))
        elif draw < 0.3 and occupied:
            node, room = chance.choice(occupied)
            name, action = chance.choice([*self._server_actions(node, room).items()])
            with suppress(ProtocolError):
                action()
            node.plane.sessions.deliver_all()
        else:
            self.requests.peers = [peer for _, room in occupied for peer in room.participants] or ["p_nobody"]
            name = self._use_client(chance.choice([*ROLES]))
        self.cluster.pump()
        for node in self.cluster.nodes.values():
            node.write()
        self.cluster.pump()
        return name

    def _use_client(self, identity: str) -> str:
        client = self.clients.get(identity)
        if client is None or not client.is_open:
            client = self.clients[identity] = self.cluster.connect_at(self.chance.choice("ab"))
        elif self.chance.random() < 0.03:
            client.lose()
            return "lost connection"
        has_joined = any("you" in reply.get("result", {}) for reply in client.replies.values())
        request = self.requests(identity, "" if has_joined else "join")
        client.receive(client._codec.encode(request))
        return str(request["method"])

    def _server_actions(self, node: Node, room: Room) -> dict[str, Callable[[], object]]:
        """Return the actions of an operator and the events of a media node for a random participant, by name."""
        pick, admin, media = self.chance.choice, node.plane.administration, node.plane.media_reports
        target = pick([*room.participants.values()])
        peer, handle = target.peer, room.media.handle(target, pick([*target.transports] or ["t"]))
        return {
            "lock": lambda: admin.set_lock(room, pick([None, None, new_lock(LockRoom(), None)]), OPERATOR),
            "update room": lambda: admin.update_room(room, UpdateRoom({"topic": pick("ab")}), OPERATOR),
            "update peer": lambda: admin.update_peer(room, target, UpdatePeer(name=pick("AB")), OPERATOR),
            "set grants": lambda: admin.set_grants(room, target, JoinGrants(can_publish=pick([True, True, False]))),
            "set role": lambda: admin.set_role(room, SetRole(peer, pick(["presenter", "moderator"])), OPERATOR),
            "send message": lambda: admin.send_message(
                room, SendMessage(topic="t", data="", keep=True), None, OPERATOR
            ),
            "kick": lambda: admin.kick(room, KickUser(peer), OPERATOR),
            "mute": lambda: mute_as(room, OPERATOR, MuteTarget(peer=peer)),
            "unmute": lambda: unmute_as(room, OPERATOR, MuteTarget(peer=peer)),
            "request agent": lambda: node.plane.sessions.features.get(Agents).request(room, "scribe"),
            "transport state": lambda: media.transport_state(handle, pick(["connected", "failed"])),
            "speakers": lambda: media.speakers(room.id, pick([[], [peer]])),
            "connection quality": lambda: media.connection_quality(handle, pick([0.0, 0.3]), 50.0),
            "media node lost": lambda: media.media_node_lost(target.media_at or "none"),
        }


def replicated_state(snapshot: Snapshot, now: float) -> dict[str, Any]:
    """Return the fields of a snapshot by path, without those that may be out of date in a replica.

    A successor expires audio levels, early candidates and old events by its own timers, and sets `last_seq` when a client
    resumes. A quality score and its measurements are replicated when the score is announced. A client repeats its
    acknowledgment, which is therefore replicated only if it extends to events for others.
    """
    decoded = msgspec.msgpack.decode(msgspec.msgpack.encode(snapshot), type=Snapshot)
    room = decoded.room
    for timer in ("log", "speakers"):
        room.timer_deadlines.pop(timer, None)
    state = {f"room.{name}": value for name, value in msgspec.structs.asdict(room).items()}
    state |= {"room.speakers": room.speakers.detected, "seq": decoded.seq, "messages": decoded.messages}

    def drop_expired(batches: list[Any]) -> None:
        batches[:] = [batch for batch in batches if batch[0] + EARLY_CANDIDATE_SECONDS > now]

    for participant in decoded.participants:
        for transport in participant.transports:
            drop_expired(transport.early_candidates)
        fields = msgspec.structs.asdict(participant)
        fields["transports"] = [
            msgspec.structs.replace(transport, measurement=transport.measurement is not None)
            for transport in participant.transports
        ]
        fields["quality"] = participant.quality.announced
        fields["session"] = msgspec.structs.replace(participant.session, last_seq=0, seq_seen=0, seq_done=0)
        state |= {f"{participant.peer}.{name}": value for name, value in fields.items()}
    for connection in decoded.connections:
        for batches in connection.early_candidates.values():
            drop_expired(batches)
        state[f"connection {connection.key}"] = connection
    return state


@pytest.mark.parametrize("seed", [0, 3])
def test_room_replica_equals_the_snapshot_of_the_room_owner_after_every_change(seed: int) -> None:
    history = History(seed)
    cluster = history.cluster
    for _ in range(STEPS):
        change = history.step()
        for _, room in history.rooms():
            replica = cluster.nodes[cluster.successor(room.id)].router.replicas[room.id]
            expected = replicated_state(take_snapshot(room), cluster.now)
            assert replicated_state(replica.snapshot(), cluster.now) == expected, f"the replica is stale after {change}"
