"""An event reaches exactly the sessions that may see it, on each delivery path: by name, by subscription or by broadcast."""

import random
from collections import Counter

import pytest

from harness.inputs.random_requests import METHOD_WEIGHTS, ROLES, RandomRequests
from harness.processes.settings import node_settings
from harness.simulation.plane import Client, Stage
from harness.suite.suites import seeds
from palaver.protocol.events import ProducerClosed
from palaver.protocol.methods.table import METHODS
from palaver.rooms.event_dispatcher import EventDispatcher
from palaver.rooms.participant import Participant
from palaver.rooms.session import LogEntry, SignalingSession

MUCH = 10**9
STEPS = 1000
ASKED = sorted(METHODS.keys() - {"join", "disconnect", "kickUser", "lockRoom", "updateRoom"})
"""All but what keeps people out, who are to come again."""


def is_told_late(entry: LogEntry, participant: Participant) -> bool:
    """Of a producer that is closed, those are told after a resume who received another one of its id."""
    return type(entry.event) is ProducerClosed and entry.event.id in participant.lost_producers


@pytest.mark.parametrize("seed", seeds(4, quick=2))
def test_a_room_event_reaches_exactly_the_participants_that_may_see_it(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    met = Counter[str]()
    broadcast = EventDispatcher._broadcast

    def compare(telling: EventDispatcher, entry: LogEntry, recipients: list[SignalingSession]) -> None:
        reached = {id(session) for session in recipients}
        for each in telling.participants.values():
            is_reached = id(each.session) in reached and each.peer != entry.but
            assert is_reached == telling.is_visible(entry, each) or is_told_late(entry, each), (entry, each.peer)
            if entry.kind.of_producers:
                met[f"{each.subscribe} {'told' if is_reached else 'spared'}"] += 1
        broadcast(telling, entry, recipients)

    monkeypatch.setattr(EventDispatcher, "_broadcast", compare)
    chance = random.Random(seed)
    limits = {"requests_per_second": MUCH, "request_burst": MUCH, "errors_per_window": MUCH}
    stage = Stage(node_settings(limits=limits))
    requests = RandomRequests(stage, chance)
    clients: dict[str, Client] = {}
    for _ in range(STEPS):
        for identity, role in ROLES.items():
            if identity not in clients or not clients[identity].is_open:
                subscribe = chance.choice(["auto", "none"])
                clients[identity] = stage.enter(identity, role=role, subscribe=subscribe)
        requests.peers = [client.peer for client in clients.values()]
        identity = chance.choice([*ROLES])
        request = requests(identity, chance.choices(ASKED, [METHOD_WEIGHTS.get(each, 1) for each in ASKED])[0])
        clients[identity].receive(clients[identity]._codec.encode(request))
    assert met.keys() == {"auto told", "auto spared", "none told", "none spared"}
