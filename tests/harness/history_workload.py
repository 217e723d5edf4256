"""Clients and faults that produce histories for `history.judge`, in any `Testbed`: with simulated or with real nodes.

In each call, moderators make decisions, participants compete for leases, and all send messages. Beside each call is a room that
was locked before the first fault, and that strangers try to enter.
"""

from __future__ import annotations

import math
import random
from collections.abc import Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from typing import Any, Final, Protocol

from harness.history import DEFAULTS, LOCK_SPREAD_SECONDS, Crash, Grant, History, Partition, Request, Seen, judge

RENEW_SECONDS: Final = 1.0
"""Interval at which a holder renews its lease."""
REQUEST_SECONDS: Final = 15.0
"""Timeout of a request, as in Palaver's clients."""
RECOVERY_SECONDS: Final = 20.0
"""Time after the repair within which the rooms must be in order."""


class Failed(Exception):
    """A request was refused, or got no reply. The argument is the reason."""


class Session(Protocol):
    """Client that resumes its session, or else joins again."""

    joined: dict[str, Any]
    """Reply to the first join."""

    @property
    def peer(self) -> str: ...
    @property
    def home(self) -> str: ...
    async def call(self, method: str, seconds: float = REQUEST_SECONDS, **params: Any) -> dict[str, Any]: ...
    async def hold(self, lease: str, ttl_seconds: float, seconds: float, grants: list[Grant]) -> None:
        """Claim a lease, keep it for up to `seconds`, and release it. Record when the client counts it as its own."""

    async def leave(self) -> None: ...


class Testbed(Protocol):
    """Running cluster with its clock. Clients reach every running machine, whatever happens between the machines."""

    machines: list[str]

    def now(self) -> float: ...
    def sleep(self, seconds: float) -> Awaitable[None]: ...
    def spawn(self, work: Coroutine[Any, Any, None]) -> None: ...
    async def join(self, machine: str, room: str, identity: str, role: str, seen: list[Seen] | None) -> Session:
        """Join a room or raise Failed. With `seen`, the client records its events there and reconnects."""

    def overruled(self, room: str) -> list[dict[str, Any]]:
        """Return the `decision_overruled` events of a room that the application has received."""

    def split(self, *sides: Collection[str]) -> None: ...
    def lose_packets(self, machine: str, share: float) -> None: ...
    def heal(self) -> None: ...
    def freeze(self, machine: str) -> None: ...
    def thaw(self, machine: str) -> None: ...
    def kill(self, machine: str, is_power_loss: bool) -> None: ...
    async def restart(self, machine: str) -> None: ...
    async def add_machine(self, side: Collection[str]) -> str:
        """Start a new node on one side of the current partition, and return its name."""

    async def settle(self) -> None:
        """Wait until all nodes have links with each other, and have had time to merge their rooms."""


@dataclass(frozen=True)
class Scenario:
    seed: int
    machines: int
    partition: Partition
    faults: tuple[str, ...]
    has_workers: bool = False
    over_nats: bool = False
    calls: int = 1


# --- faults ---


class FaultInjector:
    """Source of the faults of one scenario. Each fault ends with its repair, and is recorded for the judge."""

    def __init__(self, testbed: Testbed, rng: random.Random) -> None:
        self.log: list[tuple[float, str]] = []
        self.crashes: list[Crash] = []
        self._testbed = testbed
        self._rng = rng
        self._sides: Sequence[Collection[str]] = ()
        self._split_at = math.inf
        self._down: list[str] = []

    async def crash(self) -> None:
        self._kill(self._shuffled()[0])
        await self._wait(0.1, 2.0, 8.0)
        await self._restart_all()

    async def freeze(self) -> None:
        machine = self._shuffled()[0]
        self._note(f"freeze {machine}")
        self._testbed.freeze(machine)
        await self._wait(1.0, 1.7, 3.0, 5.0, 5.0, 8.0)
        self._note(f"thaw {machine}")
        self._testbed.thaw(machine)

    async def isolate(self) -> None:
        await self._partition(1, 1.7, 4.0, 6.0, 9.0)

    async def halve(self) -> None:
        await self._partition(len(self._testbed.machines) // 2, 4.0, 6.0, 9.0)

    async def fragment(self) -> None:
        """Cut off one machine, and then split the rest."""
        first, second, *others = self._shuffled()
        self._split([first], [second, *others])
        await self._wait(1.0, 3.0)
        self._split([first], [second], others)
        await self._wait(3.0, 5.0)
        self._heal()

    async def flap(self) -> None:
        machine, *others = self._shuffled()
        for _ in range(3):
            self._split([machine], others)
            await self._wait(1.0, 1.7, 2.5)
            self._heal()
            await self._wait(0.1, 0.5, 2.5)

    async def loss(self) -> None:
        machine = self._shuffled()[0]
        self._note(f"{machine} loses 30 % of its packets")
        self._testbed.lose_packets(machine, 0.3)
        await self._wait(6.0, 10.0)
        self._heal()

    async def crash_two(self) -> None:
        for machine in self._shuffled()[:2]:
            self._kill(machine)
            await self._wait(0.0, 1.0, 4.0)
        await self._wait(0.0, 4.0)
        await self._restart_all()

    async def crash_alone(self) -> None:
        """Cut off a machine, and kill it before the partition ends."""
        machine, *others = self._shuffled()
        self._split([machine], others)
        await self._wait(1.0, 3.0, 5.0)
        self._kill(machine)
        self._heal()
        await self._wait(0.1, 3.0)
        await self._restart_all()

    async def crash_and_split(self) -> None:
        """Split the machines that remain after a crash."""
        machine, *others = self._shuffled()
        self._kill(machine)
        await self._wait(3.0, 5.0)
        self._split([machine, *others[: len(others) // 2]], others[len(others) // 2 :])
        await self._wait(4.0, 7.0)
        self._heal()
        await self._restart_all()

    async def restart_all(self) -> None:
        for machine in self._shuffled():
            self._kill(machine)
            await self._wait(0.0, 0.0, 0.3, 2.0)
        await self._restart_all(0.0, 0.0, 1.0, 6.0)

    async def grow_apart(self) -> None:
        """Add machines to the smaller side of a partition, until that side may believe itself the larger one."""
        machines = self._shuffled()
        small, large = machines[: len(machines) // 2], machines[len(machines) // 2 :]
        self._split(small, large)
        await self._wait(0.5, 3.0)
        for _ in range(self._rng.choice([1, 2])):
            small = [*small, await self._testbed.add_machine(small)]
            self._note(f"{small[-1]} joins {small[0]}")
        await self._wait(6.0, 9.0)
        self._heal()

    async def _partition(self, size: int, *seconds: float) -> None:
        machines = self._shuffled()
        self._split(machines[:size], machines[size:])
        await self._wait(*seconds)
        self._heal()

    def _split(self, *sides: Collection[str]) -> None:
        self._sides, self._split_at = [side for side in sides if side], self._testbed.now()
        self._note("split " + " | ".join(" ".join(sorted(side)) for side in self._sides))
        self._testbed.split(*self._sides)

    def _heal(self) -> None:
        self._sides, self._split_at = (), math.inf
        self._note("heal")
        self._testbed.heal()

    def _kill(self, machine: str) -> None:
        is_power_loss = self._rng.random() < 0.5
        self._note(f"{'power off' if is_power_loss else 'kill'} {machine}")
        self._testbed.kill(machine, is_power_loss)
        self._down.append(machine)
        side = frozenset(next((side for side in self._sides if machine in side), ()))
        is_last = {*(side or self._testbed.machines)} <= {*self._down}
        self.crashes.append(Crash(self._testbed.now(), machine, is_power_loss, is_last, side, self._split_at))

    async def _restart_all(self, *gaps: float) -> None:
        self._rng.shuffle(self._down)
        while self._down:
            self._note(f"start {self._down[-1]}")
            await self._testbed.restart(self._down.pop())
            if self._down and gaps:
                await self._wait(*gaps)

    def _shuffled(self) -> list[str]:
        return self._rng.sample(self._testbed.machines, len(self._testbed.machines))

    async def _wait(self, *seconds: float) -> None:
        await self._testbed.sleep(self._rng.choice(seconds))

    def _note(self, text: str) -> None:
        self.log.append((self._testbed.now(), text))


TRANSIENT_FAULTS: Final = ("freeze", "isolate", "halve", "fragment", "flap", "loss")
"""Faults in which no process ends, so that another one may follow at once."""
FAULTS: Final = (*TRANSIENT_FAULTS, "crash", "crash_two", "crash_alone", "crash_and_split", "restart_all", "grow_apart")
"""Names of the methods of `FaultInjector`."""


# --- clients ---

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
}
"""Values that moderators decide, by key."""


def _read_overruled(event: dict[str, Any]) -> tuple[str, str, Any]:
    decision = event["decision"]
    key = {"option": decision.get("key"), "participant_attribute": "peerAttribute"}.get(
        decision["kind"], decision["kind"]
    )
    value = decision["value"] is not None if key == "lock" else decision["value"]
    return event["by"]["identity"], key, DEFAULTS.get(key) if value is None else value


class Call:
    """Clients of one call and of the locked room beside it."""

    def __init__(self, testbed: Testbed, rng: random.Random, open_room: History, locked_room: History) -> None:
        self.is_deciding = self.is_running = True
        self.busy_clients = 0
        self._testbed = testbed
        self._rng = rng
        self._history = open_room
        self._locked = locked_room
        self._sessions: dict[str, Session] = {}
        self._numbers = count(1)

    async def enter(self) -> None:
        history, locked = self._history, self._locked
        keeper = self._sessions["keeper"] = await self._join(locked, "keeper", "owner", locked.seen)
        lock = await self._record(locked.decisions, keeper, "keeper", "lock", True, keeper.call("lockRoom"))
        assert lock.error is None, lock
        for identity, role in (*ROLES.items(), (KICKED, "participant")):
            self._sessions[identity] = await self._join(history, identity, role, history.seen)
        history.listeners = [*ROLES]

    def start(self) -> None:
        moderators = ("host", "cohost")[: self._rng.choice([1, 2])]
        for identity in moderators:
            self._repeat(self._decide, identity, 0.6 * len(moderators))
        for identity in ("ada", "ben"):
            self._repeat(self._hold_lease, identity, 0.7)
        for identity in ("host", "cohost"):
            self._repeat(self._claim_without_ttl, identity, 2.5)
        for identity in ("host", "cohost", "ada"):
            self._repeat(self._send_message, identity, 2.5)
        self._repeat(self._visit, "stranger", 1.2)

    async def audit(self) -> None:
        """Read the final values with a new client, because only the reply to a join shows mutes. Claim a free lease."""
        self._history.overruled = [*map(_read_overruled, self._testbed.overruled(self._history.room))]
        for history in (self._history, self._locked):
            try:
                auditor = await self._join(history, "auditor", "owner", None)
            except Failed:
                history.final = None
                continue
            room = auditor.joined["room"]
            history.final = {"lock": room["locked"]}
            if history is self._history:
                history.final |= self._read_decisions(room, auditor.joined["peers"])
                try:
                    await auditor.call("claim", name=f"audit{next(self._numbers)}", ttlMs=1000)
                except Failed:
                    history.final = None
            await auditor.leave()

    async def leave(self) -> None:
        for session in self._sessions.values():
            await session.leave()

    def _read_decisions(self, room: dict[str, Any], peers: list[dict[str, Any]]) -> dict[str, Any]:
        values = {
            "chat": room.get("chat", "participants"),
            "maxPeers": room.get("maxPeers"),
            "attribute": room["attributes"].get("note"),
            # A participant who is kicked without a ban may join again, as another peer.
            "kick": all(peer["peer"] != self._sessions[KICKED].joined["you"]["peer"] for peer in peers) or None,
        }
        if not any(decision.key == "kick" for decision in self._history.decisions):
            del values["kick"]
        for tom in (peer for peer in peers if peer["identity"] == "tom"):
            values |= {"role": tom["role"], "mute": "microphone" in tom.get("muted", ())}
            if not self._history.has_lost_session("tom"):  # attributes end with their session
                values["peerAttribute"] = tom.get("attributes", {}).get("note")
        return values

    def _repeat(self, act: Callable[[str], Awaitable[None]], identity: str, mean_seconds: float) -> None:
        async def run() -> None:
            await self._testbed.sleep(self._rng.uniform(0.0, mean_seconds))
            while self.is_running:
                self.busy_clients += 1
                with suppress(Failed):
                    await act(identity)
                self.busy_clients -= 1
                await self._testbed.sleep(self._rng.uniform(0.2, 1.8) * mean_seconds)

        self._testbed.spawn(run())

    async def _decide(self, identity: str) -> None:
        if not self.is_deciding:
            return
        decisions, session, tom = self._history.decisions, self._sessions[identity], self._sessions["tom"].peer
        key = self._rng.choice([*CHOICES])
        last = next((one.value for one in reversed(decisions) if one.key == key and one.error is None), None)
        if not (values := [value for value in CHOICES[key] if value != last]):
            return
        value = self._rng.choice(values)
        method, params = {
            "lock": ("lockRoom", {"admit": [*ROLES]}) if value else ("unlockRoom", {}),
            "role": ("setRole", {"peer": tom, "role": value}),
            "mute": ("mute" if value else "unmute", {"target": {"peer": tom, "source": "microphone"}}),
            "chat": ("updateRoom", {"chat": value}),
            "maxPeers": ("updateRoom", {"maxPeers": value}),
            "attribute": ("updateRoom", {"attributes": {"note": value}}),
            "peerAttribute": ("updatePeer", {"peer": tom, "attributes": {"note": value}}),
            "kick": ("kickUser", {"peer": self._sessions[KICKED].joined["you"]["peer"]}),
        }[key]
        await self._record(decisions, session, identity, key, value, session.call(method, **params))

    async def _hold_lease(self, identity: str) -> None:
        ttl_seconds, seconds = self._rng.choice([1.5, 3.0, 30.0]), self._rng.choice([0.3, 2.0, 6.0])
        await self._sessions[identity].hold("wheel", ttl_seconds, seconds, self._history.grants)

    async def _claim_without_ttl(self, identity: str) -> None:
        session, sent = self._sessions[identity], self._testbed.now()
        number = (await session.call("claim", name="floor"))["number"]
        self._history.grants.append(Grant(identity, "floor", number, sent, self._testbed.now()))
        await self._testbed.sleep(self._rng.uniform(0.0, 1.0))
        await session.call("release", name="floor", number=number)

    async def _send_message(self, identity: str) -> None:
        session, id = self._sessions[identity], f"m{next(self._numbers)}"
        reply = session.call("sendMessage", topic="chat", data=id, id=id)
        await self._record(self._history.messages, session, identity, id, None, reply)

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
        self, requests: list[Request], session: Session, identity: str, key: str, value: Any, reply: Awaitable[object]
    ) -> Request:
        request = Request(identity, key, value, self._testbed.now())
        requests.append(request)
        try:
            await reply
            request.error = None
        except Failed as failure:
            request.error = str(failure)
        request.ended, request.home = self._testbed.now(), session.home
        return request


async def record_histories(testbed: Testbed, scenario: Scenario) -> list[History]:
    """Run a scenario in a healthy cluster, and return the history of each room."""
    rng = random.Random(scenario.seed)
    faults = FaultInjector(testbed, random.Random(rng.random()))
    histories, calls = [], []
    for number in range(scenario.calls):
        rooms = [
            History(
                f"{kind}-{scenario.seed}-{number}", scenario.partition, scenario.machines, faults.log, faults.crashes
            )
            for kind in ("call", "locked")
        ]
        histories += rooms
        calls.append(Call(testbed, random.Random(rng.random()), *rooms))
        await calls[-1].enter()
    for call in calls:
        call.start()
    await testbed.sleep(LOCK_SPREAD_SECONDS + rng.uniform(0.0, 1.0))
    for name in scenario.faults:
        await getattr(faults, name)()
        await testbed.sleep(rng.choice([0.0, 0.3, 1.5]))
    for call in calls:  # Later decisions would hide the lost ones.
        call.is_deciding = False
    await testbed.settle()
    for call in calls:
        call.is_running = False
    deadline = testbed.now() + RECOVERY_SECONDS
    while any(call.busy_clients for call in calls) and testbed.now() < deadline:
        await testbed.sleep(0.2)
    for pause in (0.2, 2.0, 4.0, 8.0):  # Clients may still be on their way back.
        await testbed.sleep(pause)
        for call in calls:
            await call.audit()
        kinds = {violation.kind for history in histories for violation in judge(history)}
        if not kinds & {"no recovery", "lost decision", "lost message"}:
            break
    for call in calls:
        await call.leave()
    return histories
