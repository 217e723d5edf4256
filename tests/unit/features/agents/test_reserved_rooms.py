"""Rooms whose names begin with `agents:` are reserved for agent workers."""

import msgspec
import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.plane import Client, Refusal, Stage
from palaver.features.agents.feature import Agents
from palaver.features.agents.jobs import jobs_of
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.invitation import CreateInvitation
from palaver.protocol.methods.prepared import PrepareRoom
from palaver.rooms.rule_values import PreparedRoomSettings, RoomLock
from palaver.server import ANY_ROOM, make_token
from palaver.signaling.administration import OPERATOR

REGISTRY = "agents:bot"


def register(stage: Stage, identity: str, **grants: object) -> Client:
    worker = stage.connect()
    worker.join(REGISTRY, token=stage.token(identity, room=REGISTRY, agent=True, hidden=True, **grants))
    return worker


def test_token_without_the_agent_grant_cannot_join_an_agent_registry_room(stage: Stage) -> None:
    viewer = stage.token("worker", room=REGISTRY, agent=True) + "~abcdefgh"
    for token in stage.token("bob"), stage.token("olivia", "owner", room=REGISTRY), viewer:
        client = stage.connect(bearer=token)
        assert client.call("validateToken", room=REGISTRY, action="enter")["why"] == "agent"
        with pytest.raises(Refusal, match="reserved"):
            client.join(REGISTRY)
    assert stage.plane.sessions.rooms == {}


def test_agent_worker_cannot_lock_limit_or_kick_in_the_agent_registry_room(stage: Stage) -> None:
    now, config = int(stage.plane.wall()), {"maxParticipants": 1, "agents": [{"agentName": "bot"}]}
    times = {"iat": now, "nbf": now, "exp": now + 600}
    first = stage.connect()
    first.join(
        REGISTRY,
        token=make_token(KEY_ID, SECRET, "first", ANY_ROOM, agent=True, role="owner", roomConfig=config, **times),
    )
    second = register(stage, "second")
    for method, params in {"lockRoom": {}, "updateRoom": {"maxPeers": 1}, "kickUser": {"peer": second.peer}}.items():
        with pytest.raises(Refusal, match="reserved"):
            first.call(method, **params)
    assert jobs_of(stage.plane.sessions.rooms[REGISTRY]) == {}


def test_agent_registry_room_refuses_invitations_prepared_settings_and_jobs(stage: Stage) -> None:
    plane = stage.plane
    room = plane.prepared.open(REGISTRY, PreparedRoomSettings(), 60)
    for change in (
        lambda: plane.administration.invite(REGISTRY, CreateInvitation(), OPERATOR),
        lambda: plane.prepared.prepare(PrepareRoom(id=REGISTRY)),
        lambda: plane.prepared.open(REGISTRY, PreparedRoomSettings(max_peers=1), 60),
        lambda: plane.sessions.features.get(Agents).request(room, "bot"),
    ):
        with pytest.raises(ProtocolError, match="reserved"):
            change()


def test_agent_registry_room_ignores_a_lock_and_limits_stored_by_an_earlier_release(stage: Stage) -> None:
    ends = stage.plane.wall() + 10
    plan = PreparedRoomSettings(max_peers=1, lock=RoomLock("closed"), ends_at=ends)
    stage.plane.writes.run(lambda: stage.plane.register.put("room", REGISTRY, msgspec.msgpack.encode(plan), ends))
    first = register(stage, "first")
    stage.advance(11)
    register(stage, "second")
    assert first.is_open


def test_tokens_of_agent_workers_and_jobs_are_refused_in_other_rooms(stage: Stage, alice: Client) -> None:
    job = stage.plane.sessions.features.get(Agents).request(stage.plane.sessions.rooms["room"], "bot")
    for token, rooms in (
        (stage.token(job.id, room="room", agent=True, job=1), [REGISTRY, "other"]),
        (stage.token("worker", room=REGISTRY, agent=True), ["agents:other", "room"]),
    ):
        for room in rooms:
            for method in "join", "roomInfo":
                with pytest.raises(Refusal, match="forbidden"):
                    stage.connect(bearer=token).call(method, room=room)
