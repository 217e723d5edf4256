"""Palaver's Python clients during the operations on a `StatefulSet`, and the histories of what the clients see.

| client | connects to | activity |
|---|---|---|
| holder | the ingress | keeps the lease `wheel` of a call, and claims it again after a loss |
| rival | one pod | claims `wheel`, and takes turns with the other pods' rivals at the lease `baton` |
| moderator | the ingress | locks a room, bans an identity, and stays in the room |
| intruder | one pod | joins as the banned identity, and as a stranger to the locked room |
| monitor | one pod's side port | checks that a node without a leader reports a health issue |

Rivals and intruders ignore readiness, and begin as soon as the pod's port is open.
"""

import asyncio
import math
import random
import time
from collections.abc import AsyncIterator, Coroutine
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from itertools import count
from typing import Any, Final, NamedTuple

from harness.deployment.stateful_set import Pod, StatefulSet
from harness.histories.history import DISCONNECTIONS, SESSION_LOSSES, Grant, History, Request, Seen
from harness.histories.history_judge import SPREAD_SECONDS, Violation
from harness.histories.history_testbed import Failed
from harness.histories.real_histories import ClientSession, failure_of
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import wait_until
from palaver.auth.tokens import mint
from palaver.client import ClientError, connect

CALLS: Final = 3
TTL_SECONDS: Final = 30.0
RETRY_SECONDS: Final = 0.2
LEASE_SECONDS: Final = 10.0
"""Time within which a running majority must grant leases."""
REPORT_SECONDS: Final = 30.0
"""Time within which a node must report a missing vote or leader."""
VOTING_ISSUES: Final = frozenset(
    {"majority", "parted", "voters", "disk", "ticket", "expired", "joining", "displaced", "alone"}
)
"""Kinds of health issues that explain a missing vote or leader."""
NOTICEABLE_SECONDS: Final = 1.0
"""Delay of a reply that counts as a disturbance of a call. A wait for a link timeout is longer."""
PROXY_HEADERS: Final = {"X-Forwarded-For": "203.0.113.1"}
"""Header that a node expects from the chart's trusted proxies. The ingress only forwards bytes."""


class Restriction(NamedTuple):
    """Lock and ban that a healthy cluster has acknowledged at `at`."""

    at: float
    locked_room: History
    banned: str


class Clients:
    """All clients of one cluster. Call `close` at the end."""

    def __init__(self, cluster: StatefulSet, rng: random.Random) -> None:
        self.now = cluster.now
        self.violations: list[Violation] = []
        """Violations of promises about availability, which the judge of histories does not know."""
        self.histories: list[History] = []
        self.outdated_since: dict[str, float] = {}
        """Time after which a disk has missed locks and bans, by name. A new node has no entry, and must enforce all."""
        self._cluster = cluster
        self._rng = rng
        self._numbers = count(1)
        self._tasks: list[asyncio.Task[None]] = []
        self._restrictions: list[Restriction] = []
        self._calls = [self._new_room("call") for _ in range(CALLS)]
        self._lobby = self._new_room("lobby")

    def start_holders(self) -> None:
        for call in self._calls:
            self._spawn(self._hold(call))

    def start_at(self, pod: Pod) -> None:
        for call in self._calls:
            self._spawn(self._compete(call, pod))
        self._spawn(self._intrude(pod))
        self._spawn(self._monitor(pod))

    async def close(self) -> None:
        """End all clients, and stop visiting their locked rooms. Raise the exception of a failed task."""
        tasks, self._tasks, self._restrictions = self._tasks, [], []
        while running := [task for task in tasks if task.cancel()]:
            await asyncio.wait(running, timeout=5)
        for task in tasks:
            if not task.cancelled():
                task.result()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        self._tasks.append(task := asyncio.create_task(work))
        return task

    def _new_name(self, prefix: str) -> str:
        return f"{prefix}{next(self._numbers)}"

    def _new_room(self, prefix: str) -> History:
        self.histories.append(history := History(self._new_name(prefix), self._cluster.layout.partition))
        return history

    @asynccontextmanager
    async def _join(
        self, history: History, identity: str, pod: Pod | None = None, role: Any = "participant"
    ) -> AsyncIterator[ClientSession]:
        """Join at one pod, or else through the ingress with a client that reconnects. Raise Failed."""
        cluster = self._cluster
        now = time.time() + cluster.clock_shift_seconds
        token = mint(KEY_ID, SECRET, identity=identity, role=role, ttl_seconds=3_600, now=now)
        url, tls = (pod.url, None) if pod else (cluster.url, cluster.trust)
        client = connect(url, token, reconnect=pod is None, tls=tls, headers=PROXY_HEADERS)
        session = ClientSession(self.now, client)
        try:
            await client.join(history.room)
            yield session
        except ClientError as error:
            raise failure_of(error) from error
        finally:
            await client.leave()

    async def _listen(self, session: ClientSession, identity: str, history: History) -> None:
        await session.record_events(identity, history.seen)

    async def _monitor(self, pod: Pod) -> None:
        await pod.port_opened.wait()
        had_leader_at = self.now()
        while pod.is_running:
            view = await self._cluster.ask(pod, "/v1/cluster")
            if view.status != 200 or view.json.get("leader"):
                had_leader_at = self.now()
            elif self.now() > had_leader_at + REPORT_SECONDS and await self._hides_missing_leader(pod):
                self.violations.append(Violation("no issue", f"{pod.name} has no leader since {had_leader_at:.2f}"))
                return
            await asyncio.sleep(1.0)

    async def _hides_missing_leader(self, pod: Pod) -> bool:
        """Read the leader after the issues, because an election may just have ended."""
        report, view = [await self._cluster.ask(pod, path) for path in ("/v1/node", "/v1/cluster")]
        if not report.status == view.status == 200 or view.json.get("leader"):
            return False
        return VOTING_ISSUES.isdisjoint(issue["kind"] for issue in report.json.get("attention", ()))

    # --- leases ---

    async def _hold(self, call: History) -> None:
        while True:
            with suppress(Failed):
                async with self._join(call, identity := self._new_name("holder")) as session:
                    self._spawn(self._listen(session, identity, call))
                    while not session.is_closed:
                        with suppress(Failed):
                            await session.hold("wheel", TTL_SECONDS, math.inf, call.grants)
                        await asyncio.sleep(RETRY_SECONDS)
            await asyncio.sleep(RETRY_SECONDS)

    async def _compete(self, call: History, pod: Pod) -> None:
        await pod.port_opened.wait()
        while pod.is_running:
            with suppress(Failed):
                async with self._join(call, self._new_name(f"{pod.name}-rival"), pod) as session:
                    while pod.is_running and not session.is_closed:
                        for lease in ("wheel", "baton"):
                            with suppress(Failed):
                                await session.hold(lease, TTL_SECONDS, self._rng.uniform(0.2, 1.5), call.grants)
                        await asyncio.sleep(self._rng.uniform(0.3, 1.5))
            await asyncio.sleep(2 * RETRY_SECONDS)

    async def wait_for_holders(self) -> dict[str, Grant]:
        """Wait until each holder has its lease, and return the grants by room."""

        def held() -> dict[str, Grant]:
            grants = ((call.room, grant) for call in self._calls for grant in call.grants)
            recent = self.now() - 0.1
            return {room: grant for room, grant in grants if grant.client.startswith("holder") and grant.until > recent}

        return await wait_until(
            lambda: grants if len(grants := held()) == CALLS else None,
            lambda: f"all holders have their leases: {held()}",
            pause=0.1,
        )

    @asynccontextmanager
    async def expect_kept_leases(self) -> AsyncIterator[None]:
        """Record a violation for each holder that loses its lease during the block."""
        before = await self.wait_for_holders()
        yield
        after = await self.wait_for_holders()
        for room, grant in before.items():
            if after[room] is not grant:
                self.violations.append(Violation("lost lease", f"{grant.client} in {room} at {grant.until:.2f}"))

    async def expect_leases(self, within: float = LEASE_SECONDS) -> None:
        """Record a violation unless each pod grants a lease `within` seconds. Raise AssertionError if one never does."""
        began = self.now()
        seconds = max(await asyncio.gather(*map(self._wait_for_lease, self._cluster.pods.values()))) - began
        text = f"{' '.join(sorted(self._cluster.pods))} grant leases after {seconds:.1f} s"
        self._cluster.log(text)
        if seconds > within:
            self.violations.append(Violation("late lease", f"{text}, from {began:.2f}"))

    async def claim(self, pod: Pod) -> ClientError | None:
        """Claim a free lease once, and return the error, or None after a grant."""
        began, error = self.now(), None
        async with self._join(self._lobby, name := self._new_name("prober"), pod) as session:
            try:
                await session.call("claim", name=name, ttlMs=round(TTL_SECONDS * 1000))
            except Failed as failure:
                error = failure.__cause__
        self._cluster.log(f"{pod.name} answers a claim after {self.now() - began:.1f} s: {error or 'granted'}")
        return error

    async def use_leases(self, number: int) -> None:
        """Claim and release leases in turn, so that each adds entries of its own to the voters' logs."""
        for _ in range(number // 10):  # a session makes few requests, to stay within its rate limit
            async with self._join(self._lobby, self._new_name("user")) as session:
                for _ in range(10):
                    await session.hold(self._new_name("lease"), TTL_SECONDS, 0.0, self._lobby.grants)
        self._cluster.log(f"{number} leases were used")

    async def _wait_for_lease(self, pod: Pod) -> float:
        """Claim a free lease at a pod, and return the time of the grant."""
        grants: list[Grant] = []
        errors: list[str] = []

        async def is_granted() -> bool:
            try:
                async with self._join(self._lobby, name := self._new_name("prober"), pod) as session:
                    await session.hold(name, TTL_SECONDS, 0.0, grants)
            except Failed as failure:
                errors.append(str(failure))
            return bool(grants)

        await wait_until(is_granted, lambda: f"{pod.name} grants a lease: {errors[-3:]}", pause=RETRY_SECONDS)
        return grants[0].replied

    # --- calls that a failure does not concern ---

    @asynccontextmanager
    async def expect_undisturbed_call(self, home: Pod, failing: Pod | None = None) -> AsyncIterator[None]:
        """Send messages in a room that `failing` does not own. Record errors, delays and reconnects as violations."""
        for _ in range(50):
            async with self._join(history := self._new_room("bystanders"), "bystander", home) as session:
                owner = (await self._cluster.get(home, f"/v1/rooms/{history.room}"))["node"]["name"]
                if failing and failing.has_member(owner):
                    continue
                seen: list[Seen] = []
                tasks = self._spawn(session.record_events("bystander", seen)), self._spawn(self._chat(session, home))
                try:
                    yield
                finally:
                    for task in tasks:
                        task.cancel()
                losses = [event for event in seen if event.name in (*DISCONNECTIONS, *SESSION_LOSSES)]
                self.violations += [Violation("disturbed call", f"at {home.name}: {event}") for event in losses]
                return
        raise AssertionError(f"{failing.name} owns every new room")

    @asynccontextmanager
    async def expect_undisturbed_cluster(self) -> AsyncIterator[None]:
        """Record a violation for each lease that ends during the block, and for each pod at which a call is disturbed."""
        async with self.expect_kept_leases(), AsyncExitStack() as calls:
            for home in self._cluster.pods.values():
                await calls.enter_async_context(self.expect_undisturbed_call(home))
            yield

    async def _chat(self, session: ClientSession, home: Pod) -> None:
        try:
            while True:
                await session.call("sendMessage", NOTICEABLE_SECONDS, topic="chat", data="hello")
                await asyncio.sleep(RETRY_SECONDS)
        except Failed as failure:
            self.violations.append(Violation("disturbed call", f"at {home.name}: {failure} at {self.now():.2f}"))

    # --- locks and bans ---

    async def restrict(self) -> None:
        """Lock another room, and ban another identity. The cluster must be healthy."""
        number = len(self._restrictions)
        moderator = self._spawn(self._moderate(self._new_room("locked"), self._new_name("mallory")))
        await wait_until(lambda: moderator.result() if moderator.done() else len(self._restrictions) > number)

    def forget_restrictions(self, after: float) -> None:
        """Stop checking the locks and bans that are newer than every remaining disk."""
        self._restrictions = [restriction for restriction in self._restrictions if restriction.at <= after]

    async def _moderate(self, history: History, banned: str) -> None:
        async with self._join(history, "moderator", role="owner") as session:
            sent = self.now()
            await session.call("lockRoom")
            await session.call("kickUser", identity=banned, ban={"scope": "all", "ttlS": 86_400})
            history.decisions.append(Request("moderator", "lock", True, sent, self.now(), None))
            self._lobby.decisions.append(Request("moderator", "ban", banned, sent, self.now(), None))
            await asyncio.sleep(SPREAD_SECONDS)
            self._restrictions.append(Restriction(self.now(), history, banned))
            await self._listen(session, "moderator", history)

    async def expect_refusals(self) -> None:
        """Wait until each pod has answered intruders about all locks and bans, so that no other error hides an open room."""

        async def is_answered() -> bool:
            for pod in self._cluster.pods.values():
                for restriction in self._restrictions:
                    if {*await self._try_restriction(pod, restriction)} - {None, "banned", "room_locked"}:
                        return False
            return True

        await wait_until(is_answered, "intruders get `banned` and `room_locked`", pause=RETRY_SECONDS)

    async def _intrude(self, pod: Pod) -> None:
        await pod.port_opened.wait()
        while pod.is_running:
            known_until = self.outdated_since.get(pod.name, math.inf)
            if known := [restriction for restriction in self._restrictions if restriction.at <= known_until]:
                await self._try_restriction(pod, self._rng.choice(known))
            await asyncio.sleep(1.0 if pod.is_ready else 0.1)

    async def _try_restriction(self, pod: Pod, restriction: Restriction) -> tuple[str | None, str | None]:
        return await asyncio.gather(
            self._visit(self._lobby, restriction.banned, pod),
            self._visit(restriction.locked_room, self._new_name("stranger"), pod),
        )

    async def _visit(self, history: History, identity: str, pod: Pod) -> str | None:
        history.visits.append(visit := Request(identity, "join", None, self.now(), home=pod.name))
        try:
            async with self._join(history, identity, pod):
                visit.ended, visit.error = self.now(), None
        except Failed as failure:
            visit.ended, visit.error = self.now(), str(failure)
        return visit.error
