"""Clients that act in a `Testbed`, and record what they see in a `History`.

In each call, moderators make decisions, participants compete for leases, and all send messages. Beside each call is a room that
was locked before the first fault, and that strangers try to enter.
"""

import random
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count
from typing import Any, Final

from harness.histories.history import DEFAULTS, Audit, Grant, History, Intrusion, Request, Seen
from harness.histories.history_testbed import REQUEST_SECONDS, Failed, Session, Testbed
from palaver.protocol.methods.lease import MAX_HOLD_MS

ROLES: Final = {"host": "owner", "cohost": "owner", "ada": "participant", "ben": "participant", "tom": "participant"}
"""Roles of those who stay in a call, by identity. Tom is the subject of decisions about a participant."""
KICKED: Final = "kim"
CHOICES: Final[dict[str, Sequence[Any]]] = {
    "lock": (False, True),
    "role": ("observer", "participant", "presenter"),
    "mute": (False, True),
    "chat": ("everybody", "participants", "moderators"),
    "maxPeers": range(20, 100),
    "attribute": [str(number) for number in range(100)],
    "peerAttribute": [str(number) for number in range(100)],
    "kick": (True,),
    "mark": ("set",),
}
"""Values that moderators decide, by kind. Each mark is a new attribute of the room, which no later decision overwrites."""
MAX_MARKS: Final = 24
"""Maximum number of marks, which is below the limit for a room's attributes."""
RECOVERY_SECONDS: Final = 20.0
"""Time within which a request must succeed after a repair."""
RETRY_SECONDS: Final = 0.25
MAX_HOLD_SECONDS: Final = MAX_HOLD_MS / 1000


def _read_overruled(event: dict[str, Any]) -> tuple[str, str, Any]:
    decision = event["decision"]
    key = decision["key"] if decision["kind"] == "option" else decision["kind"]
    value = decision["value"] is not None if key == "lock" else decision["value"]
    return event["by"]["identity"], key, DEFAULTS.get(key) if value is None else value


def _identity(session: Session) -> str:
    return session.joined["you"]["identity"]


class Call:
    """Clients of one call and of the locked room beside it."""

    def __init__(self, testbed: Testbed, rng: random.Random, open_room: History, locked_room: History) -> None:
        self.history = open_room
        self.is_deciding = self.is_running = False
        self._busy_clients = 0
        self._reserved_kinds: set[str] = set()
        """Kinds of decisions that nobody may overwrite before the next audit."""
        self._testbed = testbed
        self._rng = rng
        self._locked = locked_room
        self._sessions: dict[str, Session] = {}
        self._marks: list[str] = []
        self._numbers = count(1)

    async def enter(self) -> None:
        history, locked = self.history, self._locked
        keeper = self._sessions["keeper"] = await self._join(locked, "keeper", "owner", locked.seen)
        lock = await self._record(locked.decisions, keeper, "lock", True, keeper.call("lockRoom"))
        assert lock.error is None, lock
        for identity, role in (*ROLES.items(), (KICKED, "participant")):
            self._sessions[identity] = await self._join(history, identity, role, history.seen)
        history.listeners, locked.listeners = [*ROLES], ["keeper"]
        self._spawn_clients()

    def start(self) -> None:
        """Let the clients act, at the beginning or after an audit."""
        self.is_deciding = self.is_running = True
        self._reserved_kinds.clear()

    async def leave(self) -> None:
        self.history.overruled = [*map(_read_overruled, self._testbed.overruled(self.history.room))]
        for session in self._sessions.values():
            await session.leave()

    # --- requests that time a fault ---

    async def join_chair(self, machine: str) -> Session:
        """Add a moderator that stays at one machine."""
        return await self._testbed.join(machine, self.history.room, f"chair{next(self._numbers)}", "owner", None)

    async def decide_last(self, chair: Session, seconds: float) -> None:
        """Make a decision that nobody overwrites before the next audit. Return at the reply, or after `seconds`."""
        kind = self._choose_kind()
        self._reserved_kinds.add(kind)
        await self._decide(chair, kind, seconds)

    async def preside(self, machine: str) -> None:
        """Let a new moderator decide, send a message and hold a lease, as far as a machine allows."""
        with suppress(Failed), self._counting_as_busy():
            chair = await self.join_chair(machine)
            try:
                await self.decide_last(chair, REQUEST_SECONDS)
                await self._send_message_from(chair)
                await chair.hold("gavel", MAX_HOLD_SECONDS, 1.0, self.history.grants)
            finally:
                await chair.leave()

    async def claim_and_keep(self, chair: Session) -> str:
        """Claim a new lease, and return its name. The holder counts the whole time, like a client without a network."""
        lease, sent = f"lease{next(self._numbers)}", self._testbed.now()
        number = (await chair.call("claim", name=lease, ttlMs=MAX_HOLD_MS))["number"]
        grant = Grant(_identity(chair), lease, number, sent, self._testbed.now(), sent + MAX_HOLD_SECONDS)
        self.history.grants.append(grant)
        return lease

    async def contest(self, lease: str) -> None:
        """Let a new client claim a lease as early as the repaired cluster allows."""
        await self._probe(self.history, "a new client", "get a lease", partial(self._claim_briefly, lease))

    async def open_side_room(self) -> tuple[str, Session]:
        """Return the name of a new room, and a moderator who keeps that room open."""
        room = f"{self.history.room}-side{next(self._numbers)}"
        return room, await self._testbed.join(self._rng.choice(self._testbed.machines), room, "resident", "owner", [])

    async def intrude(self, room: str, here: str, there: str, repair: Callable[[], Awaitable[None]]) -> None:
        """Exclude a newcomer at the machine `here`, let the newcomer try `there`, and record its fate after the repair."""
        name, seen, sessions = f"intruder{next(self._numbers)}", list[Seen](), list[Session]()
        method, params = self._rng.choice(
            [("lockRoom", {}), ("kickUser", {"identity": name, "ban": {"ttlS": 3600}}), ("updateRoom", {"maxPeers": 2})]
        )
        with suppress(Failed):  # a minority refuses either of them
            sessions.append(chair := await self._testbed.join(here, room, "chair", "owner", []))
            await chair.call(method, **params)
            await chair.call("sendMessage", topic="chat", data="secret", id="secret", keep=True)
            visit = Request(name, "join", None, self._testbed.now(), home=there)
            sessions.append(intruder := await self._testbed.join(there, room, name, "participant", seen))
            visit.ended, visit.error = self._testbed.now(), None
        await repair()
        if len(sessions) == 2:
            with suppress(Failed):
                await chair.call("sendMessage", topic="chat", data="secret", id="later")
            try:
                has_stayed = bool(await intruder.call("roomInfo"))
            except Failed:
                has_stayed = False
            messages = [event.params["id"] for event in seen if event.name == "message"]
            was_told = any(event.name == "closed" for event in seen)
            self.history.intrusions.append(Intrusion(visit, method, has_stayed, was_told, messages))
        for session in sessions:
            await session.leave()

    # --- audits ---

    async def try_audit(self, machine: str) -> None:
        """Audit the call during a fault, in which the machine need not serve the room."""
        with suppress(Failed):
            await self._read_room(self.history, machine)

    async def audit(self) -> None:
        """Record the state of both rooms after a repair."""
        for history in (self.history, self._locked):
            read = partial(self._read_room, history, self._rng.choice(self._testbed.machines))
            await self._probe(history, "an auditor", "join", read)

    async def probe_recovery(self) -> None:
        """Record whether a free lease is granted, and whether each client is in its room. `is_running` must be False."""
        await self.contest(f"lease{next(self._numbers)}")
        await self._probe(self.history, "a client", "finish its requests", self._check_idle)
        for history in (self.history, self._locked):
            for identity in history.listeners:
                await self._probe(history, identity, "reach its room", partial(self._check_seat, identity))

    async def _probe(self, history: History, client: str, aim: str, attempt: Callable[[], Awaitable[None]]) -> None:
        """Repeat an attempt for up to `RECOVERY_SECONDS` until it succeeds, and record the outcome."""
        history.probes.append(probe := Request(client, aim, None, self._testbed.now()))
        while probe.error is not None and self._testbed.now() < probe.sent + RECOVERY_SECONDS:
            try:
                await attempt()
                probe.error = None
            except Failed as failure:
                probe.error = str(failure)
                await self._testbed.sleep(RETRY_SECONDS)
        probe.ended = self._testbed.now()

    async def _check_idle(self) -> None:
        if self._busy_clients:
            raise Failed("unanswered")

    async def _check_seat(self, identity: str) -> None:
        session = self._sessions[identity]
        peers = (await session.call("roomInfo", fields=["peers"], identity=identity))["peers"]
        if [peer["peer"] for peer in peers] != [session.peer]:
            raise Failed(f"{session.peer} is listed as {peers}")

    async def _claim_briefly(self, lease: str) -> None:
        chair = await self.join_chair(self._rng.choice(self._testbed.machines))
        try:
            await chair.hold(lease, MAX_HOLD_SECONDS, 0.1, self.history.grants)
        finally:
            await chair.leave()

    async def _read_room(self, history: History, machine: str) -> None:
        """Read the values with a new client, because only the reply to a join shows mutes."""
        sent = self._testbed.now()
        auditor = await self._testbed.join(machine, history.room, f"auditor{next(self._numbers)}", "owner", None)
        values = {"lock": auditor.joined["room"]["locked"]}
        if history is self.history:
            values |= self._read_decisions(auditor.joined["room"], auditor.joined["peers"])
        history.audits.append(Audit(sent, self._testbed.now(), values))
        await auditor.leave()

    def _read_decisions(self, room: dict[str, Any], peers: list[dict[str, Any]]) -> dict[str, Any]:
        values = {
            "chat": room.get("chat", "participants"),
            "maxPeers": room.get("maxPeers"),
            "attribute": room["attributes"].get("note"),
            **{mark: room["attributes"].get(mark) for mark in self._marks},
        }
        if any(decision.key == "kick" for decision in self.history.decisions):
            # A participant who is kicked without a ban may join again, as another peer.
            values["kick"] = all(peer["peer"] != self._sessions[KICKED].joined["you"]["peer"] for peer in peers) or None
        for tom in (peer for peer in peers if peer["identity"] == "tom"):
            values |= {"role": tom["role"], "mute": "microphone" in tom.get("muted", ())}
            values[f"note of {tom['peer']}"] = tom.get("attributes", {}).get("note")
        return values

    # --- the clients' activity ---

    def _spawn_clients(self) -> None:
        moderators = ("host", "cohost")[: self._rng.choice([1, 2])]
        for identity in moderators:
            self._repeat(self._moderate, identity, 0.6 * len(moderators))
        for identity in ("ada", "ben"):
            self._repeat(self._hold_lease, identity, 0.7)
        for identity in ("host", "cohost"):
            self._repeat(self._claim_without_ttl, identity, 2.5)
        for identity, mean_seconds in ("host", 2.5), ("cohost", 0.6), ("ada", 2.5):
            self._repeat(self._send_message, identity, mean_seconds)
        self._repeat(self._visit, "stranger", 1.2)

    def _repeat(self, act: Callable[[str], Awaitable[None]], identity: str, mean_seconds: float) -> None:
        async def run() -> None:
            await self._testbed.sleep(self._rng.uniform(0.0, mean_seconds))
            while True:
                if self.is_running:
                    with suppress(Failed), self._counting_as_busy():
                        await act(identity)
                await self._testbed.sleep(self._rng.uniform(0.2, 1.8) * mean_seconds)

        self._testbed.spawn(run())

    @contextmanager
    def _counting_as_busy(self) -> Iterator[None]:
        self._busy_clients += 1
        try:
            yield
        finally:
            self._busy_clients -= 1

    async def _moderate(self, identity: str) -> None:
        if self.is_deciding:
            await self._decide(self._sessions[identity], self._choose_kind(), REQUEST_SECONDS)

    def _choose_kind(self) -> str:
        kinds = [kind for kind in CHOICES if kind not in self._reserved_kinds and self._new_values(kind)]
        return self._rng.choice(kinds or ["attribute"])

    def _new_values(self, kind: str) -> list[Any]:
        """Return the values that differ from the last acknowledged one, so that an audit can notice their loss."""
        if kind == "mark" and len(self._marks) >= MAX_MARKS:
            return []
        key = self._key_of(kind)
        values = [
            decision.value for decision in self.history.decisions if (decision.key, decision.error) == (key, None)
        ]
        last = values[-1] if values else DEFAULTS.get(key)
        return [value for value in CHOICES[kind] if value != last]

    def _key_of(self, kind: str) -> str:
        """Return the key of the next decision of a kind. A participant's attributes belong to one session."""
        keys = {"mark": f"mark{len(self._marks)}", "peerAttribute": f"note of {self._sessions['tom'].peer}"}
        return keys.get(kind, kind)

    async def _decide(self, session: Session, kind: str, seconds: float) -> None:
        key, value, tom = self._key_of(kind), self._rng.choice(self._new_values(kind)), self._sessions["tom"].peer
        if kind == "mark":
            self._marks.append(key)
        method, params = {
            "lock": ("lockRoom", {"admit": [*ROLES]}) if value else ("unlockRoom", {}),
            "role": ("setRole", {"peer": tom, "role": value}),
            "mute": ("mute" if value else "unmute", {"target": {"peer": tom, "source": "microphone"}}),
            "chat": ("updateRoom", {"chat": value}),
            "maxPeers": ("updateRoom", {"maxPeers": value}),
            "attribute": ("updateRoom", {"attributes": {"note": value}}),
            "peerAttribute": ("updatePeer", {"peer": tom, "attributes": {"note": value}}),
            "kick": ("kickUser", {"peer": self._sessions[KICKED].joined["you"]["peer"]}),
            "mark": ("updateRoom", {"attributes": {key: value}}),
        }[kind]
        await self._record(self.history.decisions, session, key, value, session.call(method, seconds, **params))

    async def _hold_lease(self, identity: str) -> None:
        ttl_seconds, seconds = self._rng.choice([1.5, 3.0, 30.0]), self._rng.choice([0.3, 2.0, 6.0])
        await self._sessions[identity].hold("wheel", ttl_seconds, seconds, self.history.grants)

    async def _claim_without_ttl(self, identity: str) -> None:
        session, sent = self._sessions[identity], self._testbed.now()
        number = (await session.call("claim", name="floor"))["number"]
        self.history.grants.append(Grant(identity, "floor", number, sent, self._testbed.now()))
        await self._testbed.sleep(self._rng.uniform(0.0, 1.0))
        await session.call("release", name="floor", number=number)

    async def _send_message(self, identity: str) -> None:
        await self._send_message_from(self._sessions[identity])

    async def _send_message_from(self, session: Session) -> None:
        number = next(self._numbers)
        id = f"m{number}"
        reply = session.call("sendMessage", topic="chat", data=id, id=id, keep=number % 3 == 0)
        await self._record(self.history.messages, session, id, None, reply)

    async def _visit(self, prefix: str) -> None:
        machine, identity = self._rng.choice(self._testbed.machines), f"{prefix}{next(self._numbers)}"
        visit = Request(identity, "join", None, self._testbed.now(), home=machine)
        self._locked.visits.append(visit)
        try:
            stranger = await self._testbed.join(machine, self._locked.room, identity, "participant", None)
        except Failed as failure:
            visit.ended, visit.error = self._testbed.now(), str(failure)
        else:
            visit.ended, visit.error = self._testbed.now(), None
            await stranger.leave()

    async def _join(self, history: History, identity: str, role: str, seen: list[Seen] | None) -> Session:
        return await self._testbed.join(self._rng.choice(self._testbed.machines), history.room, identity, role, seen)

    async def _record(
        self, requests: list[Request], session: Session, key: str, value: Any, reply: Awaitable[object]
    ) -> Request:
        request = Request(_identity(session), key, value, self._testbed.now())
        requests.append(request)
        try:
            await reply
            request.error = None
        except Failed as failure:
            request.error = str(failure)
        request.ended, request.home = self._testbed.now(), session.home
        return request
