"""Random client requests while nodes start and stop: each is answered, events arrive once and in order, and no state leaks."""

import logging
import random
from typing import Any

import pytest

from harness.inputs.random_requests import ROLES, RandomRequests
from harness.processes.settings import node_settings
from harness.simulation.cycles import no_reference_cycles
from harness.simulation.nodes import ClusterClient, MediaCluster, Node
from harness.simulation.simulated_media import SimulatedMediaNode
from harness.suite.suites import seeds
from palaver.rooms.standings import RETURN_SECONDS
from palaver.signaling.ports import MediaEventListener

STEPS = 200
MUCH = 1e6
"""More than any history asks for: it is not about limits of rates."""
LIMITS = {"requests_per_second": MUCH, "request_burst": MUCH, "errors_per_window": 10_000, "room_participants": 4}


class Nodes(MediaCluster):
    """Their media nodes take their time."""

    delay = (0.0001, 0.002)

    def engine_at(self, name: str, events: MediaEventListener) -> SimulatedMediaNode | None:
        engine = super().engine_at(name, events)
        if engine is not None:
            engine.seconds = 0.05
        return engine


class NodesWithoutMedia(Nodes):
    without = tuple("abcd")


class History:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        nodes = Nodes if seed % 2 else NodesWithoutMedia
        self.stage = nodes(*"abcd", seed=seed, settings=node_settings(limits=LIMITS))
        self.requests = RandomRequests(self.stage, self.chance)
        self.clients: dict[ClusterClient, str] = {}
        self.asked: dict[ClusterClient, set[int]] = {}
        self.rooms: dict[ClusterClient, str] = {}
        self.killed: list[Node] = []
        """Killed nodes, kept so that their objects do not count as garbage."""

    def step(self) -> None:
        chance, stage = self.chance, self.stage
        there = [client for client in self.clients if client.is_open]
        seated = [client for client in there if client.ticket]
        self.requests.peers = [client.peer for client in seated] or ["p_nobody"]
        what = chance.random()
        if what < 0.1 or not there:
            self.come()
        elif what < 0.2:
            chance.choice(there).lose()
        elif what < 0.25:
            stage.advance(chance.choice([0.01, 0.5, 2.1, 11.0]))
        elif what < 0.28:
            self.disturb(chance.choice([*stage.nodes]))
        else:
            client = chance.choice(seated if seated and chance.random() < 0.8 else there)
            method = "" if client.ticket or chance.random() < 0.3 else "join"
            count = 1 if method else chance.choice([1, 1, 1, 4])
            self.ask(client, *(self.requests(self.clients[client], method) for _ in range(count)))
        if chance.random() < 0.7:
            stage.advance(0.01)  # the others ask before they have their answers
        for client in there:
            self.note(client)

    def note(self, client: ClusterClient) -> None:
        for reply in client.replies.values():
            if "you" in reply.get("result", {}):
                client.ticket = reply["result"]["session"]["ticket"]
                client.peer = reply["result"]["you"]["peer"]
                self.rooms[client] = reply["result"]["room"]["id"]

    def come(self) -> None:
        """Somebody joins, or comes back with the ticket of their last seat."""
        identity = self.chance.choice([*ROLES])
        client = self.stage.connect_at(self.chance.choice([*self.stage.nodes]), binary=self.chance.random() < 0.3)
        request = self.requests(identity, "join")
        before = [each for each, who in self.clients.items() if who == identity and each.ticket and each.closed]
        if before:
            resume = {"ticket": before[-1].ticket, "lastSeq": self.chance.randrange(20)}
            request["params"] = {
                "room": self.rooms[before[-1]],
                "token": self.requests.token(identity),
                "resume": resume,
            }
        self.clients[client], self.asked[client] = identity, set()
        self.ask(client, request)

    def ask(self, client: ClusterClient, *requests: dict[str, Any]) -> None:
        """In a batch, or one behind the other."""
        self.asked[client] |= {each["id"] for each in requests}
        encode = client._codec.encode
        if len(requests) > 1 and self.chance.random() < 0.5:
            client.receive(encode(requests))
        else:
            client.receive(*map(encode, requests))

    def disturb(self, name: str) -> None:
        stage, chance = self.stage, self.chance
        how = chance.choice(["kill", "drain", "part"])
        if how == "kill":
            self.killed.append(stage.nodes[name])
            stage.kill(name, with_machine=chance.random() < 0.3)
            stage.advance(chance.choice([0.05, 2.0]))
            stage.start(name)
        elif how == "drain":
            router = stage.nodes[name].router
            router.roster.set_status(weight=0)
            for room in [*router.rooms.open_rooms]:
                router.rooms.hand_over(room)
            stage.advance(0.1)
            router.roster.set_status(weight=1)
        else:
            stage.partition([name], [each for each in stage.nodes if each != name])
            stage.advance(chance.choice([0.5, 4.0]))
            stage.heal_partition()

    def finish(self) -> None:
        """Media nodes answer, and all go."""
        self.stage.advance(8.0)
        for client, asked in self.asked.items():
            assert client.closed is not None or asked <= client.replies.keys(), "each request is answered"
            in_order(client)
            client.lose()
        self.stage.advance(60.0 + RETURN_SECONDS)  # a reopened room is followed for that time
        for node in self.stage.nodes.values():
            plane, router = node.plane, node.router
            assert (plane.sessions.rooms, plane.sessions.sessions, plane.messages._callers) == ({}, {}, {})
            assert not any(timer.is_pending for _, _, timer in plane.sessions.timers._heap)
            assert (len(router.replicas), len(router.remote_clients), len(router.proxies), len(router.ownership)) == (
                0,
            ) * 4


def in_order(client: ClusterClient) -> None:
    """No event comes before the reply of the join, and each follows the one that it names."""
    last = None
    for message in map(client._codec.decode, client.raw):
        for each in message if isinstance(message, list) else [message]:
            if "method" in each:
                assert each["params"]["prev"] == last
                last = each["params"]["seq"]
            elif "you" in each.get("result", {}):
                assert last in (None, each["result"]["seq"]), "a repeated join shows the room as it is"
                last = each["result"]["seq"]
            assert each.get("error", {}).get("data", {}).get("reason") != "internal"


@pytest.mark.parametrize("seed", seeds(6, quick=1))
def test_random_signaling_requests_are_all_answered_and_leak_no_state(
    seed: int, caplog: pytest.LogCaptureFixture
) -> None:
    history = History(seed)
    with no_reference_cycles():
        for _ in range(STEPS):
            history.step()
        history.finish()
    assert [each.getMessage() for each in caplog.records if each.levelno >= logging.ERROR] == []
