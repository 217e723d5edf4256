"""Seeded scenarios: what four people do in a peer-to-peer call, and which faults they meet.

Unless a fault records `may lose seat`, it leaves each person 2 s of the grace period in which a node with the seat is reachable.
"""

import random
from collections.abc import Sequence
from contextlib import closing
from itertools import count
from typing import Any, Final

from harness.histories.shipped.history import Entry, Language, Scenario
from harness.histories.shipped.judge import missing_tracks
from harness.histories.shipped.testbed import Processes, Testbed

PEOPLE: Final = ("ada", "ben", "cy", "dee")
LANGUAGES: Final[tuple[Language, ...]] = ("typescript", "python")
FAULTS: Final = (
    "proxy_outage",
    "busy_absence",
    "restart_in_turn",
    "burst",
    "freeze",
    "odd_values",
    "broken_sockets",
    "failover",
    "lost_seat",
    "unusable_description",
    "silent_socket",
    "network_change",
    "restart_all",
)
"""Names of the methods of `Workload` that cause faults."""
CLUSTER_FAULTS: Final = frozenset({"restart_in_turn", "freeze", "failover"})
ODD_VALUES: Final = ("binary", "array", "set", "map", "nan", "infinity", 200_000, 300_000)
"""Values by the names that the programs know. A number stands for a text of that length."""
REACHABLE_SECONDS: Final = 2.0
SETTLE_SECONDS: Final = 90.0
"""Time after the last fault within which all tracks must arrive. An open offer is repeated at least once a minute."""


def scenario_of(seed: int, languages: Sequence[Language] = LANGUAGES) -> Scenario:
    """Return a scenario. Consecutive seeds take turns with their first fault."""
    rng = random.Random(f"scenario {seed}")
    faults = (FAULTS[seed % len(FAULTS)], *rng.choices(FAULTS, k=rng.randint(0, 2)))
    nodes = rng.randint(2 if CLUSTER_FAULTS & {*faults} else 1, 3)
    entrance = rng.choice(["urls", "urls", "proxy", "workers"]) if nodes > 1 else "proxy"
    people = dict(zip(rng.sample(PEOPLE, 4), 4 * [*languages], strict=False))
    return Scenario(seed, dict(sorted(people.items())), nodes, entrance, rng.random() < 0.5, faults)


def record_history(scenario: Scenario, processes: Processes) -> list[Entry]:
    """Run a scenario. The same scenario gives the same history."""
    with closing(Testbed(scenario, processes)) as testbed:
        testbed.run(Workload(testbed).run())
    return testbed.entries


class Workload:
    def __init__(self, testbed: Testbed) -> None:
        self._testbed, self._sleep = testbed, testbed.sleep
        self._rng = random.Random(f"workload {testbed.scenario.seed}")
        self._people = [*testbed.scenario.people]
        self._calls = count(1)
        self._published = dict.fromkeys(self._people, 0)
        """Number of tracks of each person. Each has four, of which the last is kept for the end."""

    async def run(self) -> None:
        testbed = self._testbed
        await self._join_all()
        for fault in testbed.scenario.faults:
            await testbed.wait_for_replica()
            testbed.record("", "fault", kind=fault)
            await getattr(self, fault)()
            await self._sleep(self._rng.choice([0.0, 0.0, 4.0]))
        await self._audit(accepts_problems=True)
        for person in self._people:
            self._publish(person, 4)
            await self._sleep(self._rng.choice([0.0, 0.05, 1.0]))
        await self._audit(accepts_problems=False)
        for person in self._people:
            self._call(person, "say", 10, must_succeed=True)
        await self._sleep(1.0)

    async def _join_all(self) -> None:
        testbed, rng = self._testbed, self._rng
        people = testbed.scenario.people
        robots = [person for person in people if people[person] == "python"]
        for person in people:
            url = testbed.url_of(rng.choice([*testbed.cluster.nodes]))
            login = (
                (f"{url}?user={person}", "")
                if testbed.scenario.logs_in_by_query
                else (url, testbed.cluster.token(person))
            )
            only_answers = [True] if person in robots[:1] and rng.random() < 0.5 else []
            testbed.record(person, "joins", client=people[person], only_answers=bool(only_answers))
            testbed.act(person, "join", *login, person, *only_answers)
            await self._sleep(0.01)
            self._publish(person, 2)
            await self._sleep(rng.choice([0.0, 0.05, 1.0]))
        while sum(entry.name in ("joined", "closed") for entry in testbed.entries) < len(people):
            await self._sleep(0.05)
        await self._sleep(rng.choice([0.0, 3.0]))

    async def _audit(self, *, accepts_problems: bool) -> None:
        """Send a frame on every track, again and again until all have arrived or the time is up."""
        testbed = self._testbed
        deadline = testbed.now + SETTLE_SECONDS
        for pause in count(1):
            await self._sleep(pause)
            testbed.record("", "audit", accepts_problems=accepts_problems)
            for person in self._people:
                testbed.act(person, "flash")
            await self._sleep(0.2)
            if testbed.now > deadline or not missing_tracks(testbed.entries):
                break
        testbed.record("", "settled")

    # --- what people do ---

    def _publish(self, person: str, total: int) -> None:
        first = 4 * self._people.index(person)
        if pictures := [*range(first + self._published[person], first + total)]:
            self._published[person] = total
            self._testbed.record(person, "publishes", pictures=pictures)
            self._testbed.act(person, "publish", *pictures)

    def _call(self, person: str, action: str, *arguments: Any, must_succeed: bool = False) -> None:
        call = next(self._calls)
        receivers = [*arguments[1:]] or self._others(person)
        self._testbed.record(person, "called", call=call, action=action, to=receivers, must_succeed=must_succeed)
        self._testbed.act(person, action, call, *arguments)

    def _others(self, person: str) -> list[str]:
        return [other for other in self._people if other != person]

    async def _talk(self, seconds: float) -> None:
        """Let a time pass in which people send messages, change attributes and share screens."""
        rng, end = self._rng, self._testbed.clock.now + seconds
        while (rest := end - self._testbed.clock.now) > 1e-6:
            person = rng.choice(self._people)
            if rng.random() < 0.15:
                self._publish(person, 3)
            for _ in range(rng.randint(1, 3)):
                self._call(person, *rng.choice([("say", 10), ("say", 10), ("update",)]))
            await self._sleep(min(rest, rng.expovariate(1.5)))

    async def _talk_briefly(self) -> None:
        """Start some requests and perhaps a negotiation, so that the next fault interrupts them."""
        if self._rng.random() < 0.5:
            self._publish(self._rng.choice(self._people), 3)
        await self._talk(self._rng.uniform(0.001, 0.2))

    def _disconnect(self, *people: str) -> None:
        self._testbed.record("", "unreachable", people=people)
        self._testbed.unreachable = {*people}
        for socket in self._testbed.sockets_of(*people):
            socket.break_off()

    async def _reconnect(self, seconds: float = REACHABLE_SECONDS) -> None:
        self._testbed.record("", "reachable")
        self._testbed.unreachable = set()
        await self._talk(seconds)

    def _choose_node(self, action: str) -> str:
        node = self._rng.choice([*self._testbed.cluster.nodes])
        self._testbed.record("", action, node=node)
        return node

    def _start(self, node: str) -> None:
        self._testbed.record("", "start", node=node)
        self._testbed.start(node)

    # --- faults ---

    async def proxy_outage(self) -> None:
        await self._talk_briefly()
        self._disconnect(*self._people)
        await self._talk(self._rng.choice([self._rng.uniform(1.0, 8.0), 8.0]))
        await self._reconnect()

    async def broken_sockets(self) -> None:
        for person in self._rng.sample(self._people, 4):
            await self._talk_briefly()
            self._disconnect(person)
        await self._reconnect()

    async def silent_socket(self) -> None:
        await self._talk_briefly()
        await self._silence(self._rng.choice(self._people))

    async def network_change(self) -> None:
        await self._talk_briefly()
        self._testbed.media.change_address(person := self._rng.choice(self._people))
        await self._silence(person)

    async def _silence(self, person: str) -> None:
        self._testbed.record(person, "silenced")
        for socket in self._testbed.sockets_of(person):
            socket.silence()
        await self._talk(8.0)

    async def busy_absence(self) -> None:
        """Let somebody miss an offer or an answer, and more events than the room keeps."""
        absent, sharer = self._rng.sample(self._people, 2)
        if self._rng.random() < 0.5:
            self._publish(absent, 3)
            await self._sleep(self._rng.uniform(0.0, 0.2))
        self._disconnect(absent)
        self._publish(sharer, 3)
        for _ in range(20):
            await self._sleep(0.2)
            for person in 19 * self._others(absent):
                self._call(person, "say", 10)
        await self._reconnect()

    async def lost_seat(self) -> None:
        await self._talk_briefly()
        self._testbed.record(person := self._rng.choice(self._people), "may lose seat")
        self._disconnect(person)
        await self._talk(self._rng.uniform(9.0, 20.0))
        await self._reconnect(12.0)

    async def burst(self) -> None:
        """Exceed a rate limit with calls that nobody awaits, and perhaps break the socket meanwhile."""
        person = self._rng.choice(self._people)
        for index in range(self._rng.choice([70, 120])):
            self._call(person, *(("update",) if index % 10 == 9 else ("say", self._rng.choice([15_000, 15_000, 10]))))
        await self._talk(self._rng.uniform(0.0, 2.0))
        if self._rng.random() < 0.5:
            self._disconnect(person)
        await self._reconnect(8.0)

    async def odd_values(self) -> None:
        await self._sleep(12.0)  # ordinary calls must succeed, so earlier faults have to be over
        for value in self._rng.sample(ODD_VALUES, len(ODD_VALUES)):
            sender, receiver = self._rng.sample(self._people, 2)
            self._testbed.record(sender, "odd value", value=value)
            self._call(sender, *self._rng.choice([("say", value), ("ask", value, receiver)]))
            self._call(sender, "say", 10, must_succeed=True)
            await self._sleep(0.5)

    async def unusable_description(self) -> None:
        refuser, sharer = self._rng.sample(self._people, 2)
        self._testbed.record(refuser, "refuses a description")
        self._testbed.act(refuser, "refuse_description")
        self._publish(self._rng.choice([refuser, sharer]), 3)
        await self._talk(2.0)
        self._testbed.act(refuser, "accept_descriptions")

    async def freeze(self) -> None:
        await self._talk_briefly()
        self._testbed.freeze(node := self._choose_node("freeze"))
        await self._sleep(0.2)
        if self._rng.random() < 0.5:
            self._disconnect(*self._people)
        await self._reconnect(self._rng.choice([1.0, 5.0, 25.0]))
        self._testbed.record("", "thaw", node=node)
        self._testbed.thaw(node)
        await self._talk(4.0)

    async def failover(self) -> None:
        await self._talk_briefly()
        is_power_loss = self._testbed.scenario.entrance != "workers" and self._rng.random() < 0.5
        self._testbed.kill(
            node := self._choose_node("power loss" if is_power_loss else "kill"), is_power_loss=is_power_loss
        )
        await self._talk(self._rng.uniform(6.0, 15.0))
        self._start(node)

    async def restart_in_turn(self) -> None:
        testbed = self._testbed
        for node in self._rng.sample([*testbed.cluster.nodes], len(testbed.cluster.nodes)):
            await testbed.wait_for_replica()
            await self._talk_briefly()
            testbed.record("", action := self._rng.choice(["stop", "kill"]), node=node)
            if action == "stop":
                await testbed.stop(node)
            else:
                testbed.kill(node)
            await self._talk(self._rng.choice([2.0, 12.0]))
            self._start(node)

    async def restart_all(self) -> None:
        await self._talk_briefly()
        for person in self._people:
            self._testbed.record(person, "may lose seat")
        for node in self._testbed.cluster.nodes:
            self._testbed.kill(node)
        await self._talk(self._rng.uniform(1.0, 12.0))
        for node in [*self._testbed.cluster.nodes]:
            self._start(node)
        await self._talk(12.0)
