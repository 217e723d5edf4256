"""Overload does not feed itself: timeouts and retries turn neither the loss of a node nor a rush into a collapse.

The nodes' processors are slow, so that few people load them as thousands load a real core.
"""

import math
import random

import pytest

from harness.simulation.impatient_clients import IDLE_SECONDS, ImpatientClient
from harness.simulation.loaded_cluster import Cost, LoadedCluster
from harness.suite.suites import for_soak, seeds
from palaver.protocol.close_codes import CloseCode
from palaver.rooms import session_manager, turns
from palaver.signaling import admission

CALL_SIZE = 4


class NodeLoss:
    """History of three nodes, each as busy as with the documented 15,000 people in calls of four. Node `a` fails."""

    PEOPLE_PER_NODE = 200
    """With fewer, the first handshakes of a burst alone would take as long as a heartbeat may."""
    SECONDS = 60

    def __init__(self, failure: str, seed: int) -> None:
        cluster, chance = LoadedCluster("a", "b", "c", seed=seed), random.Random(seed)
        self.people = [
            ImpatientClient(cluster, chance, chance.choice("abc"), f"person {number}", f"call {number // CALL_SIZE}")
            for number in range(3 * self.PEOPLE_PER_NODE)
        ]
        cluster.advance(IDLE_SECONDS + 0.5)
        assert all(person.is_seated for person in self.people)
        self.bystanders = [person for person in self.people if person.home != "a"]
        self._silent_rooms = {*cluster.nodes["a"].plane.sessions.rooms} if failure == "frozen" else set()

        cluster.slow_down(15_000 / self.PEOPLE_PER_NODE)
        (cluster.stop if failure == "frozen" else cluster.kill)("a")
        end = cluster.now + self.SECONDS
        while cluster.now < end and not self.is_everybody_back:
            cluster.advance(0.5)

    @property
    def is_everybody_back(self) -> bool:
        return all(person.is_seated and person.home != "a" for person in self.people)

    @property
    def lost_seats(self) -> int:
        return sum(person.has_lost_seat for person in self.people)

    @property
    def disconnected_bystanders(self) -> int:
        """Number of the other nodes' clients that have lost a socket. Those of a frozen owner must resume once, by design."""
        return sum(
            person.losses != ([CloseCode.STATE_GAP] if person.room in self._silent_rooms else [])
            for person in self.bystanders
        )


class Rush:
    """History of one node at which calls arrive at twice its capacity, and then at half of it.

    A call is served if all its people have media within PATIENCE_SECONDS. Then they leave.
    """

    SLOWDOWN = 5
    CALL_SECONDS = SLOWDOWN * CALL_SIZE * (Cost.HANDSHAKE + 2 * Cost.OFFER + 4 * (Cost.CLIENT_MESSAGE + Cost.REQUEST))
    """Processor time of a call: each person connects, joins, sends two offers, and leaves."""
    RUSH_SECONDS, CALM_SECONDS, PATIENCE_SECONDS = 30, 25, 15

    def __init__(self, seed: int) -> None:
        cluster = self._cluster = LoadedCluster("a", seed=seed)
        self._chance = random.Random(seed)
        self.residents = self._open_call("running call")
        cluster.advance(1)
        cluster.slow_down(self.SLOWDOWN)
        self._began = cluster.now
        self.calls: dict[float, float] = {}
        """Times at which calls were served, by the times of their arrival, in seconds. Infinite for the other calls."""
        while (now := cluster.now - self._began) < self.RUSH_SECONDS + self.CALM_SECONDS:
            self._arrive(now)
            load = 2 if now < self.RUSH_SECONDS else 0.5
            cluster.advance(self._chance.uniform(0.5, 1.5) * self.CALL_SECONDS / load)
        cluster.advance(5)

    def _open_call(self, room: str) -> list[ImpatientClient]:
        return [
            ImpatientClient(self._cluster, self._chance, "a", f"{number} in {room}", room, has_media=True)
            for number in range(CALL_SIZE)
        ]

    def _arrive(self, arrived_at: float) -> None:
        people, self.calls[arrived_at] = self._open_call(f"call {len(self.calls)}"), math.inf

        def leave() -> None:
            for person in people:
                person.leave()

        def check_media() -> None:
            if all(person.has_media for person in people):
                self.calls[arrived_at] = self._cluster.now - self._began
                leave()

        for person in people:
            person.on_media = check_media
        self._cluster.clock.later(self.PATIENCE_SECONDS, leave)

    @property
    def goodput(self) -> float:
        """Calls served in the last 10 s of the rush, as a fraction of the node's capacity."""
        return sum(0 <= self.RUSH_SECONDS - at < 10 for at in self.calls.values()) * self.CALL_SECONDS / 10

    @property
    def longest_late_setup(self) -> float:
        """Longest setup of a call that has arrived at least 2 s after the rush, in seconds."""
        since = self.RUSH_SECONDS + 2
        return max(served_at - arrived_at for arrived_at, served_at in self.calls.items() if arrived_at > since)


@pytest.mark.parametrize("seed", seeds(5, quick=1))
@pytest.mark.parametrize("failure", ["killed", *for_soak("frozen")])
def test_loss_of_a_loaded_node_costs_no_seat_and_disconnects_no_bystander(failure, seed):
    loss = NodeLoss(failure, seed)
    assert (loss.lost_seats, loss.disconnected_bystanders, loss.is_everybody_back) == (0, 0, True)


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(5, quick=1))
@pytest.mark.untimed
def test_rush_at_twice_the_capacity_keeps_goodput_and_ends_with_the_rush(seed):
    rush = Rush(seed)
    assert rush.goodput > 0.6
    assert rush.longest_late_setup < 3
    assert all(person.is_seated and not person.losses for person in rush.residents)


# --- the histories reveal a missing defence ---


@pytest.mark.soak
def test_bystanders_are_disconnected_without_a_budget_per_turn(monkeypatch):
    monkeypatch.setattr(turns, "BUDGET_SECONDS", math.inf)
    monkeypatch.setattr(turns, "BACKGROUND_SECONDS", math.inf)
    assert NodeLoss("killed", 0).disconnected_bystanders > 50


@pytest.mark.soak
def test_seats_are_lost_if_grace_periods_do_not_restart(monkeypatch):
    monkeypatch.setattr(session_manager, "MAX_GRACE_EXTENSION_SECONDS", 0.0)
    assert NodeLoss("killed", 0).lost_seats > 20


@pytest.mark.soak
def test_rush_collapses_without_admission(monkeypatch):
    monkeypatch.setattr(admission, "OVERLOAD_LIMITS", {})
    assert Rush(0).goodput < 0.4
