"""The events of a room are complete: replaying them reproduces the state of the room."""

import random
from collections import Counter
from typing import Any

import msgspec
import pytest

from harness.apps.replayed_room import ReplayedRoom
from harness.processes.settings import node_settings
from harness.simulation.plane import Refusal, Stage
from harness.suite.suites import seeds
from palaver.admin.schemas import ParticipantBody
from palaver.protocol.methods.conversation import UpdateRoom
from palaver.protocol.methods.prepared import PrepareRoom
from palaver.protocol.methods.room_admin import LockRoom
from palaver.rooms.observer import RoomChangeEvent
from palaver.rooms.rights import RANK
from palaver.signaling.administration import OPERATOR
from palaver.webhooks.event_encoder import EventEncoder

PEOPLE = {"olivia": "owner", "mo": "moderator", "ben": "participant", "eve": "observer", "pat": "presenter"}
SOURCES = (None, "microphone", "camera", "screen")
STEPS = 60


class History:
    """A room in which anything may happen, and what was told of it."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.told: list[dict[str, Any]] = []
        self.tell = EventEncoder("node", 0, lambda: 0.0, random.Random(seed).randbytes).encode
        self.stage = Stage(node_settings(rooms={"empty_seconds": 1000.0}), observer=self.note)
        self.clients = {"olivia": self.stage.enter("olivia", role="owner")}
        self.refused: Counter[str] = Counter()

    def note(self, seen: RoomChangeEvent) -> None:
        record = self.tell(seen)
        if record.body:
            self.told.append(msgspec.json.decode(record.body))

    def step(self) -> None:
        pick = self.chance.choice
        who, other = pick([*PEOPLE]), pick([*PEOPLE])
        client, target = self.clients.get(who), self.clients.get(other)
        if client is None or client.closed is not None:
            self.clients[who] = self.stage.connect()
            self.clients[who].join(token=self.stage.token(who, role=PEOPLE[who]), name=pick(["", who.title()]))
            return
        peer = target.peer if target is not None else "nobody"
        everybody = {"allExcept": self.chance.sample([*PEOPLE, peer], self.chance.randrange(4))}
        whom: dict[str, Any] = pick([{"peer": peer}, {"peer": peer}, everybody])
        attributes = {pick("xyz"): pick([None, "1", "2"])}
        asked: tuple[str, dict[str, Any]] = pick(
            [
                ("updatePeer", {"peer": pick([None, peer]), "name": pick("ab"), "attributes": attributes}),
                ("updateRoom", {"attributes": attributes, "maxPeers": pick([None, 0, 9])}),
                ("lockRoom", {"mode": pick(["closed", "knock"]), "admit": pick([[], ["ben"]]), "message": pick("ab")}),
                ("unlockRoom", {}),
                ("setRole", {"peer": peer, "role": pick([*RANK])}),
                ("kickUser", {"identity": other, "reason": "enough", "ban": pick([None, {"ttlS": 1}])}),
                ("leave", {}),
                ("createProducer", {"id": who, "transport": "t", "kind": "audio", "source": "microphone"}),
                ("pauseProducer", {"id": other}),
                ("resumeProducer", {"id": other}),
                *[(verb, {"target": whom | {"source": pick(SOURCES)}}) for verb in ("mute", "unmute") * 2],
            ]
        )
        client.call(*asked[:1], **asked[1])

    def run(self) -> None:
        for _ in range(STEPS):
            try:
                self.step()
            except Refusal as refused:
                self.refused[refused.reason] += 1
            self.stage.advance(self.chance.choice([0.0, 0.0, 2.0]))


@pytest.mark.parametrize("seed", seeds(60, quick=20))
def test_replaying_the_events_of_a_room_reproduces_its_state(seed: int) -> None:
    history = History(seed)
    history.run()
    assert [each["seq"] for each in history.told] == [*range(1, len(history.told) + 1)]
    ReplayedRoom(history.told).check(history.stage.plane.sessions.rooms["room"], *PEOPLE, "somebody else")
    known = {"operator": "operator"}
    for each in history.told:
        if each["event"] == "participant_joined":
            known[each["participant"]["sid"]] = each["participant"]["identity"]
        elif each["event"] not in ("room_started", "participant_left", "track_published", "track_unpublished"):
            assert known[each["by"]["sid"]] == each["by"]["identity"]


def test_random_room_scenarios_cover_at_least_15_event_types() -> None:
    seen: Counter[str] = Counter()
    for seed in range(20):  # the seeds that the quick suite replays
        history = History(seed)
        history.run()
        seen.update(each["event"] for each in history.told)
        if len(seen) >= 15:
            break
    assert len(seen) >= 15, seen


def test_replaying_the_events_of_a_preconfigured_room_reproduces_its_settings() -> None:
    history = History(0)
    lock = LockRoom(mode="knock", admit=["ben"])
    asked = PrepareRoom(id="hall", attributes={"topic": "a hearing"}, max_peers=9, lock=lock)
    history.stage.plane.administration.prepared.prepare(asked)
    history.stage.enter("olivia", "hall", role="owner")
    told = [each for each in history.told if each["room"]["name"] == "hall"]
    ReplayedRoom(told).check(history.stage.plane.sessions.rooms["hall"], "olivia")


def test_events_of_operator_actions_name_the_operator_as_actor() -> None:
    history = History(0)
    plane, room = history.stage.plane, history.stage.plane.sessions.rooms["room"]
    (olivia,) = room.participants.values()
    plane.administration.update_room(room, UpdateRoom(attributes={"topic": "a hearing"}), OPERATOR)
    plane.administration.update_peer(room, olivia, ParticipantBody(name="Olivia"), OPERATOR)
    plane.administration.ban("olivia", "", 60, "enough", OPERATOR)
    last = history.told[-4:]
    assert [each["event"] for each in last] == [
        "room_updated",
        "participant_updated",
        "participant_banned",
        "participant_left",
    ]
    assert [each["by"] for each in last] == [{"identity": "operator", "sid": "operator"}] * 4
