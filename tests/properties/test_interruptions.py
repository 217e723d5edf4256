"""Random histories of one node, in which no timeout, reload, stop or crash changes what was decided or lets a stranger in."""

import random

import pytest

from harness.simulation.plane import Refusal, Stage, make_plane, save_rooms
from palaver.admin.room_state import StateBlock, read_state, write_state
from palaver.records.rule_store import OUTAGE_SECONDS, RuleStore
from unit.rooms.test_changed_grants import set_grants

FRESH = {
    "locked": False,
    "title": None,
    "maxPeers": None,
    "chat": None,
    "role": "presenter",
    "muted": False,
    "canSubscribe": True,
    "state": None,
}
VALUES = {
    "locked": [False, True],
    "title": [None, "Plenum", "Budget"],
    "maxPeers": [None, 5, 9],
    "chat": [None, "moderators"],
    "role": ["participant", "presenter", "moderator"],
    "muted": [False, True],
    "canSubscribe": [False, True],
    "state": [None, "1", "2"],
}


class Disagreement(AssertionError):
    """Raised if the participants see other rules than were decided."""


class History(Stage):
    """Meeting of the owner Otto, who decides, and the presenter Tom."""

    def __init__(self, seed):
        super().__init__()
        self.rng, self.steps, self.expected = random.Random(seed), [f"seed {seed}"], dict(FRESH)
        self.tokens = {"otto": self.token("otto", "owner", 80_000), "tom": self.token("tom", "presenter", 80_000)}
        self.gather()

    def run(self):
        for _ in range(20):
            for _ in range(self.rng.randrange(3)):
                self.decide(key := self.rng.choice([*VALUES]), self.rng.choice(VALUES[key]))
                self.advance(self.rng.choice([0, 0.1, 70]))
            step = self.rng.choice([self.crash, self.stop, self.outage, self.reload, self.slow_drain, self.close])
            self.steps.append(step.__name__)
            step()
            self.gather()

    def decide(self, key, value):
        self.steps.append(f"{key}={value}")
        otto, tom, room = self.otto.call, self.tom, self.plane.sessions.rooms["room"]
        {
            "locked": lambda: otto("lockRoom" if value else "unlockRoom"),
            "title": lambda: otto("updateRoom", attributes={"title": value}),
            "maxPeers": lambda: otto("updateRoom", maxPeers=value or 0),
            "chat": lambda: otto("updateRoom", chat=value or "participants"),
            "role": lambda: otto("setRole", peer=tom.peer, role=value),
            "muted": lambda: otto("mute" if value else "unmute", target={"peer": tom.peer}),
            "canSubscribe": lambda: set_grants(self.plane, tom, can_subscribe=value),
            "state": lambda: write_state(room, StateBlock("", data={"score": value or ""})),
        }[key]()
        self.expected[key] = value

    def gather(self):
        """Let a stranger try first, then let both return, and compare what they see with the decisions."""
        try:
            self.enter(f"stranger {len(self.steps)}").call("leave", mayReturn=True)
        except Refusal as refusal:
            is_refused = refusal.reason == "room_locked"
        else:
            is_refused = False
        self.tom, self.otto = self.connect(), self.connect()
        you, joined = self.tom.join(token=self.tokens["tom"])["you"], self.otto.join(token=self.tokens["otto"])
        room = joined["room"]
        seen = {
            "locked": is_refused,
            "title": room["attributes"].get("title"),
            "maxPeers": room.get("maxPeers"),
            "chat": room.get("chat"),
            "role": you["role"],
            "muted": bool(joined["peers"][0].get("muted")),
            "canSubscribe": you["grants"].get("canSubscribe", True),
            "state": read_state(self.plane.sessions.rooms["room"]).get("score"),
        }
        if seen != self.expected:
            raise Disagreement(f"{seen} instead of {self.expected} after {', '.join(self.steps)}")

    def _pause(self):
        self.advance(self.rng.choice([1, 50, 400, OUTAGE_SECONDS - 60]))

    def crash(self):
        self.advance(1)
        self.plane = make_plane(self)
        self._pause()

    def stop(self):
        save_rooms(self.plane)
        self.plane = make_plane(self)
        self._pause()

    def outage(self):
        for client in self.rng.sample([self.otto, self.tom], 2):
            client.lose()
            self.advance(self.rng.choice([0, 3, 30]))
        self._pause()

    def slow_drain(self):
        self.plane.sessions.capacity.is_draining = True
        self.otto.lose()
        self.tom.lose()
        self.advance(30)
        self.stop()

    def reload(self):
        for client in self.otto, self.tom:
            client.call("leave", mayReturn=True)
        self.advance(self.rng.choice([0, 15]))

    def close(self):
        self.plane.prepared.close("room", "")
        self.expected = dict(FRESH)


def run_histories(seeds):
    for seed in seeds:
        History(seed).run()


@pytest.mark.parametrize("seeds", [range(8), pytest.param(range(8, 200), marks=pytest.mark.soak)], ids=str)
def test_participants_see_every_decision_after_every_interruption(seeds):
    run_histories(seeds)


@pytest.mark.parametrize("method", ["_on_rules_changed", "_on_reload", "_note_absence", "_end_meeting"])
def test_histories_notice_a_planted_mistake(method, monkeypatch):
    monkeypatch.setattr(RuleStore, method, lambda *arguments, **options: None)
    with pytest.raises((Disagreement, Refusal)):
        run_histories(range(8))
