"""A simulated cluster admits the same people with the same roles as a model of "Who may enter" in docs/protocol.md.

The test sees only the protocol. After each step, the host reads the roles in the room, and asks whether each token would enter.
"""

import random
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import jwt
import pytest

from harness.processes.settings import KEY_ID, SECRET
from harness.simulation.nodes import Cluster, ClusterClient, WaitingClient
from harness.simulation.plane import Refusal, save_rooms
from harness.suite.suites import first_in_ci, seeds
from palaver.auth.tokens import mint

pytestmark = pytest.mark.untimed

ROLES = ("observer", "participant", "presenter", "moderator")
"""Roles by rank. The model uses the ranks."""
MODERATOR = 3
RETURN_SECONDS = 300


class Token(NamedTuple):
    role: int
    issued: float
    """Issue time; 0 for a token without a date, which is never newer than a demotion."""
    text: str


@dataclass
class Person:
    """The model: what the manual's rules remember of one identity."""

    token: Token
    role: int | None = None
    """Role in the room; None while absent."""
    demotion: tuple[int, float] | None = None
    """Role, and the latest issue time of the tokens that it limits."""
    demoted_from: set[int] = field(default_factory=set)
    """Roles of the newer tokens that the demotion limits, too."""
    promotion: tuple[int, int] | None = None
    """Role, and the role of the token at the promotion."""
    passes: set[str] = field(default_factory=set)
    """Rows of the manual's table that apply: "listed", "left" and "restart"."""
    is_banned: bool = False

    def unpromoted_role(self, token: Token) -> int:
        return min(token.role, self.demotion[0]) if self.demotion and self.is_limited(token) else token.role

    def is_limited(self, token: Token) -> bool:
        return self.demotion is not None and (token.issued <= self.demotion[1] or token.role in self.demoted_from)

    def note_changed_role(self, token: Token) -> None:
        if self.demotion and self.demoted_from and not self.is_limited(token):
            self.demotion, self.demoted_from = (self.demotion[0], max(self.demotion[1], token.issued - 0.5)), set()

    def role_with(self, token: Token) -> int:
        if self.promotion and self.promotion[1] <= token.role < self.promotion[0]:
            return self.promotion[0]
        return self.unpromoted_role(token)

    def refusal(self, token: Token, lock: str | None) -> str | None:
        if self.is_banned:
            return "banned"
        may_pass = self.role is not None or self.passes or self.role_with(token) >= MODERATOR
        return "room_locked" if lock and not may_pass else None

    def join(self, token: Token) -> None:
        self.token, self.role = token, self.role_with(token)
        self.note_changed_role(token)
        self.passes &= {"listed"}
        if self.role <= token.role:
            self.promotion = None

    def present_token(self, token: Token) -> None:
        if token.role != self.token.role:
            self.join(token)
            return
        self.note_changed_role(token)
        if self.demotion and self.unpromoted_role(self.token) < self.unpromoted_role(token):
            self.demotion = self.demotion[0], max(self.demotion[1], token.issued)
        self.token = token

    def set_role(self, role: int, now: float) -> None:
        self.role = role
        self.demotion = (role, now) if role < self.token.role else None
        self.demoted_from = self.demoted_from | {self.token.role} if self.demotion else set()
        self.promotion = (role, self.token.role) if role > self.token.role else None

    def leave(self, lock: str | None) -> None:
        self.role = None
        if lock and "listed" not in self.passes and self.unpromoted_role(self.token) < MODERATOR:
            self.passes.add("left")

    def remove(self) -> None:
        self.role, self.promotion, self.passes = None, None, set()

    def restart(self) -> None:
        if self.role is not None:
            self.passes.add("restart")
        self.role = None

    def wait_five_minutes(self) -> None:
        self.passes &= {"listed"}
        self.is_banned = False
        if self.role is None:
            self.promotion = None


class Disagreement(AssertionError):
    """Raised if the cluster and the model differ."""


class EntryCluster(Cluster):
    client = WaitingClient
    tick = 0.1
    uses_system_clocks = True

    @property
    def wall(self) -> float:
        return self.plane.sessions.wall()

    def skip(self, seconds: float) -> None:
        """Move the wall clocks of all nodes, which is much faster than simulating that time."""
        self.skews = {name: self.skews.get(name, 0.0) + seconds for name in self.nodes}

    def token(self, identity: str, role: Any = "participant", ttl_seconds: float = 20_000, **grants: Any) -> str:
        return mint(KEY_ID, SECRET, identity=identity, role=role, ttl_seconds=ttl_seconds, grants=grants, now=self.wall)

    def replace_owner(self) -> None:
        self.kill(owner := self.owner())
        self.advance(1.0)
        self.start(owner)
        self.advance(1.0)

    def restart(self, *, is_planned: bool = True) -> None:
        """Stop all nodes at once, and start them again."""
        if is_planned:
            plane = self.nodes[self.owner()].plane
            save_rooms(plane)
        self.advance(0.1 if is_planned else 1.0)
        for name, node in self.nodes.items():
            if is_planned:
                node.plane.rulings.write_pending()
                node.plane.register.write_pending()
            self.kill(name)
        for name in self.nodes:
            self.start(name)
        self.advance(2.0)


class Meeting:
    """Random steps, each of which is applied to the cluster and to the model."""

    ANY_TIME = {"lock": 3, "unlock": 1, "admit": 2, "ban": 1, "wait": 1, "takeover": 0.7, "restart": 0.7, "join": 2}
    ABSENT = ANY_TIME | {"join": 12}
    PRESENT = ANY_TIME | {"leave": 4, "kick": 3, "set_role": 6, "refresh": 4, "resume": 2, "renew": 1}
    """Weights of the steps."""

    def __init__(self, seed: int) -> None:
        self.rng, self.cluster = random.Random(seed), EntryCluster("a", "b", "c", seed=seed)
        self.steps = [f"seed {seed}"]
        self.tokens: dict[str, list[Token]] = {"ada": [], "bob": []}
        self.people = {name: Person(self._issue(name, 1)) for name in self.tokens}
        self.clients: dict[str, ClusterClient] = {}
        self.mode: str | None = None
        self.has_knocked: set[str] = set()
        self._open()

    def run(self, count: int = 60) -> None:
        for _ in range(count):
            name, person = self.rng.choice([*self.people.items()])
            weights = self.ABSENT if person.role is None else self.PRESENT
            (step,) = self.rng.choices([*weights], [*weights.values()])
            self.steps.append(f"{step} {name}")
            getattr(self, step)(name, person)
            self.cluster.advance(0.2)
            self.cluster.skip(1)  # tokens have whole seconds
            self._compare()

    def _compare(self) -> None:
        roles = {peer["identity"]: peer["role"] for peer in self.host.call("roomInfo")["peers"]}
        for name, person in self.people.items():
            self._expect(roles.get(name), None if person.role is None else ROLES[person.role], name)
            verdict = self.host.call("validateToken", token=person.token.text, action="enter")
            self._expect(verdict.get("reason"), person.refusal(person.token, self.mode), name)

    def _expect(self, actual: object, expected: object, name: str) -> None:
        if actual != expected:
            raise Disagreement(f"{name}: {actual} instead of {expected} after {', '.join(self.steps)}")

    def _connect(self, token: str | None = None) -> ClusterClient:
        return self.cluster.connect_at(self.rng.choice(self.cluster.others()), token)

    def _open(self) -> None:
        self.host = self._connect()
        self.host.join(token=self.cluster.token("host", "owner"))
        self.host.call("updateRoom", attributes={"title": "Plenum"})  # a room without any rules is not saved

    def _resume(self, before: ClusterClient, token: str) -> ClusterClient:
        client = self._connect(token)
        client.resume(before)
        return client

    def _issue(self, name: str, role: int) -> Token:
        token = Token(role, int(self.cluster.wall), self.cluster.token(name, ROLES[role]))
        if name == "bob" and len(self.tokens[name]) % 5:  # most of Bob's tokens have no date
            claims = jwt.decode(token.text, options={"verify_signature": False})
            undated = {claim: value for claim, value in claims.items() if claim not in ("iat", "nbf")}
            token = Token(role, 0, jwt.encode(undated, SECRET, "HS256"))
        self.tokens[name].append(token)
        return token

    def _choose_token(self, name: str, person: Person) -> Token:
        old = self.rng.choice(self.tokens[name])
        kinds = {"last": person.token, "old": old, "same": self._issue(name, person.token.role)}
        kind, token = self.rng.choice([*kinds.items(), ("new", self._issue(name, self.rng.randrange(len(ROLES))))])
        self.steps[-1] += f" ({kind} {ROLES[token.role]})"
        return token

    # --- steps ---

    def join(self, name: str, person: Person) -> None:
        token, client = self._choose_token(name, person), self._connect()
        refusal = person.refusal(token, self.mode)
        try:
            outcome = client.join(token=token.text)["you"]["role"]
        except Refusal as error:
            outcome = error.reason
            client.lose()
        self._expect(outcome, refusal or ROLES[person.role_with(token)], name)
        knocks = [name] if (refusal, self.mode) == ("room_locked", "knock") else []
        heard = [event["identity"] for event in self.host.take("peerKnocking")]
        if not self.has_knocked.intersection(knocks):  # repeated knocks are throttled
            self._expect(heard, knocks, name)
        self.has_knocked.update(knocks)
        if refusal is None:
            self.clients[name] = client
            person.join(token)

    def leave(self, name: str, person: Person) -> None:
        self.clients[name].call("leave")
        person.leave(self.mode)

    def lock(self, name: str, person: Person) -> None:
        self.mode, keeps, lists = self.rng.choice(["closed", "knock"]), self.rng.random() < 0.5, self.rng.random() < 0.3
        self.steps[-1] += f" ({keeps=} {lists=})"
        self.host.call("lockRoom", mode=self.mode, keepAdmitted=keeps, admit=[name] if lists else [])
        for other in () if keeps else self.people.values():
            other.passes.discard("listed")
        if lists:
            person.passes.add("listed")

    def unlock(self, name: str, person: Person) -> None:
        self.host.call("unlockRoom")
        self.mode = None
        self.has_knocked.clear()
        for other in self.people.values():
            other.passes &= {"restart"}

    def admit(self, name: str, person: Person) -> None:
        self.host.call("admit", identity=name)
        if self.mode:
            person.passes.add("listed")

    def kick(self, name: str, person: Person) -> None:
        self.host.call("kickUser", identity=name)
        person.remove()

    def ban(self, name: str, person: Person) -> None:
        if person.is_banned:  # the same request again would count as a repetition
            return
        seconds = self.rng.choice([1, 1, RETURN_SECONDS])
        self.host.call("kickUser", identity=name, ban={"ttlS": seconds, "scope": self.rng.choice(["room", "all"])})
        person.remove()
        person.is_banned = seconds > 1

    def set_role(self, name: str, person: Person) -> None:
        role = self.rng.randrange(len(ROLES))
        self.steps[-1] += f" ({ROLES[role]})"
        self.host.call("setRole", peer=self.clients[name].peer, role=ROLES[role])
        person.set_role(role, self.cluster.wall)

    def refresh(self, name: str, person: Person) -> None:
        person.present_token(self._choose_token(name, person))
        self.clients[name].call("refreshToken", token=person.token.text)

    def resume(self, name: str, person: Person) -> None:
        person.present_token(self._choose_token(name, person))
        self.clients[name] = self._resume(self.clients[name], person.token.text)

    def renew(self, name: str, person: Person) -> None:
        person.token = person.token._replace(text=self.clients[name].call("refreshToken")["token"])

    def wait(self, name: str, person: Person) -> None:
        self.cluster.skip(RETURN_SECONDS)
        for other in self.people.values():
            other.wait_five_minutes()

    def takeover(self, name: str, person: Person) -> None:
        self.cluster.replace_owner()
        if self.host.closed:
            self.host = self._resume(self.host, self.cluster.token("host", "owner"))
        for identity, other in self.people.items():
            if other.role is not None and self.clients[identity].closed:
                self.clients[identity] = self._resume(self.clients[identity], other.token.text)

    def restart(self, name: str, person: Person) -> None:
        self.cluster.restart()
        self._open()
        for other in self.people.values():
            other.restart()


def run_meetings(seeds: range) -> None:
    for seed in seeds:
        Meeting(seed).run()


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(15, quick=5))
def test_cluster_agrees_with_the_manual(seed: int) -> None:
    Meeting(seed).run()


@pytest.mark.soak
@pytest.mark.parametrize("first_seed", range(100, 400, 20))
def test_cluster_agrees_with_the_manual_in_many_meetings(first_seed: int) -> None:
    run_meetings(range(first_seed, first_seed + 20))


def do_nothing(*arguments: Any) -> None:
    pass


STANDINGS = "palaver.rooms.standings"
RENEWAL = "palaver.auth.token_expiry_manager.decide_renewal"
MISTAKES = {
    "a kick keeps the admission": ("palaver.signaling.administration.ModerationService._end_admission", do_nothing),
    "a ban spares the absent": ("palaver.signaling.administration.ModerationService._end_standings", do_nothing),
    "a kick keeps the promotion": (f"{STANDINGS}.Standings.withdraw", do_nothing),
    "nobody may return": (f"{STANDINGS}.Standings.admits", do_nothing),
    "standings never expire": (f"{STANDINGS}.RETURN_SECONDS", 1e6),
    "a promotion applies to every token": (f"{STANDINGS}.Promotion.applies_to", lambda *arguments: True),
    "a lock stops moderators": ("palaver.rooms.entry.is_moderator", do_nothing),
    "a join lifts a demotion": ("palaver.rooms.rights.RoleDemotions.assign", do_nothing),
    "a token never changes the role": (RENEWAL, lambda token, room, present, now: (present.role, None)),
    "a renewal resets the role": (RENEWAL, lambda token, room, present, now: (token.role, None)),
}


@pytest.mark.slow
@pytest.mark.parametrize("mistake", first_in_ci(3, MISTAKES))
def test_model_notices_a_planted_mistake(mistake: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*MISTAKES[mistake])
    with pytest.raises(Disagreement):
        run_meetings(range(15))
