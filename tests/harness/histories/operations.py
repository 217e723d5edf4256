"""Operations that people perform on a cluster, in seeded random sequences, while clients hold leases, locks and bans.

Each operation begins with a healthy cluster. Afterwards, the cluster must become healthy again without further help.
"""

from __future__ import annotations

import asyncio
import random
import shutil
from collections.abc import AsyncIterator, Collection
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final, NamedTuple

from harness.deployment.stateful_set import RELEASE, Layout, StatefulSet, stateful_set
from harness.histories.history_call import MAX_HOLD_SECONDS
from harness.histories.history_judge import Violation, judge
from harness.histories.history_testbed import Failed
from harness.histories.operation_clients import Clients
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until

OPERATIONS: Final = (
    "add",
    "drain",
    "replace_disk",
    "clone",
    "clone_with_key",
    "restore",
    "restart_all",
    "fail_dns",
    "close_links",
    "kill_leader",
)
"""Methods of `Operations` from which random sequences are made."""
LAYOUTS: Final = [
    Layout(machines, workers=workers, over_nats=over_nats)
    for workers, over_nats in ((1, False), (2, False), (1, True))
    for machines in (3, 2, 5)
]
FLAP_HOLD_SECONDS: Final = 70
"""Longest hold of a member that was lost twice (60 s, in rust/gossip/src/engine/flap.rs), plus time for gossip of its return."""
FAULT_SECONDS: Final = MAX_HOLD_SECONDS + 4
"""Duration of a fault, in which an unrenewed lease expires, and a second majority would grant the lease again."""
NIGHT_SECONDS: Final = 12 * 3_600
"""Time after which gossip has forgotten all members."""


class OperationSequence(NamedTuple):
    seed: int
    layout: Layout
    operations: tuple[str, ...]


def sequence_of(seed: int) -> OperationSequence:
    """Return five operations. The seeds 0 to 17, and each further 18, have every operation in every layout."""
    turn, cell = divmod(seed, len(LAYOUTS))
    rng, half = random.Random(f"{turn // 2} {cell}"), turn % 2
    operations = tuple(rng.sample(OPERATIONS, len(OPERATIONS))[half::2])
    partition = rng.choice(["serve", "refuse"])
    return OperationSequence(seed, LAYOUTS[cell]._replace(partition=partition), operations)


async def run_sequence(directory: Path, sequence: OperationSequence) -> None:
    """Run a sequence on a new cluster. Raise AssertionError with its violations."""
    has_sidecars = "close_links" in sequence.operations
    async with operate(directory, sequence.layout, sequence.seed, has_sidecars=has_sidecars) as operations:
        await operations.install()
        if "restore" in sequence.operations:
            for name in operations.names:
                await operations.copy_disk(name, f"backup-{name}")
        for name in sequence.operations:
            operations.cluster.log(f"--- {name}")
            await getattr(operations, name)()
            await operations.expect_recovery()


@asynccontextmanager
async def operate(
    directory: Path, layout: Layout, seed: int = 0, *, has_sidecars: bool = False
) -> AsyncIterator[Operations]:
    """Provide a cluster without pods. After the block, write `history.txt`, and raise AssertionError after any violation."""
    failure = None
    async with stateful_set(directory, layout, has_sidecars=has_sidecars) as cluster:
        clients = Clients(cluster, random.Random(seed))
        try:
            yield Operations(cluster, clients, random.Random(seed))
        except (AssertionError, Failed) as error:
            failure = error
            clients.violations.append(Violation("no recovery", f"at {cluster.now():.2f}: {error}"))
        finally:
            violations = judge(*clients.histories).violations + clients.violations
            steps = "\n".join(f"{at:7.2f}  {text}" for at, text in cluster.steps)
            histories = (history.describe() for history in clients.histories)
            (directory / "history.txt").write_text("\n\n".join([steps, *histories, *map(str, violations)]))
            await clients.close()
    if violations:
        raise AssertionError(f"{_summarize(violations)}\nhistory and logs: {directory}\n\n{steps}") from failure


def _summarize(violations: list[Violation]) -> str:
    details: dict[str, list[str]] = {}
    for kind, detail in violations:
        details.setdefault(kind, []).append(detail)
    return "\n".join(f"{kind} ({len(cases)}): {cases[0]}" for kind, cases in details.items())


class Operations:
    """Operator of a cluster. The cluster has the expected machines, and between operations at most one spare machine."""

    def __init__(self, cluster: StatefulSet, clients: Clients, rng: random.Random) -> None:
        self.cluster = cluster
        self.clients = clients
        self.names = [f"{RELEASE}-{number}" for number in range(cluster.layout.machines)]
        """Names of the expected machines."""
        self.spare = f"{RELEASE}-{len(self.names)}"
        self._rng = rng

    # --- steps ---

    async def install(self) -> None:
        """Start the expected machines and the clients."""
        await self.start(*self.names)
        self.clients.start_holders()
        await self.expect_recovery()

    async def start(self, *names: str, dns_answer: Collection[str] | None = None) -> None:
        """Start pods in parallel, and wait until they pass their startup probes."""

        async def start_pod(name: str) -> None:
            pod = await self.cluster.create(name, dns_answer)
            self.clients.start_at(pod)
            await self.cluster.wait_until_live(pod)

        for error in filter(None, await asyncio.gather(*map(start_pod, names), return_exceptions=True)):
            raise error

    async def stop(self, *names: str) -> None:
        for name in names:
            self.clients.outdated_since.setdefault(name, self.cluster.now())
        await asyncio.gather(*map(self.cluster.stop, names))

    async def copy_disk(self, source: str, target: str) -> None:
        self.clients.outdated_since[target] = self.clients.outdated_since.get(source, self.cluster.now())
        await self.cluster.copy_disk(source, target)

    def delete_key(self, name: str) -> None:
        """Delete `cluster/` of a machine and its workers, as the manual asks after a disk was copied."""
        for folder in list(self.cluster.disk(name).rglob("cluster")):
            shutil.rmtree(folder)
        self.clients.outdated_since.pop(name, None)

    def erase_disk(self, name: str) -> None:
        self.cluster.erase_disk(name)
        self.clients.outdated_since.pop(name, None)

    async def let_clients_act(self, seconds: float = FAULT_SECONDS) -> None:
        """Keep the current fault for a time in which nothing forbidden may happen."""
        await asyncio.sleep(seconds)

    async def spend_night_at_zero_replicas(self) -> None:
        await self.stop(*self.cluster.pods)
        await self.clients.close()  # tokens and locks last for an hour
        self.cluster.advance_clocks(NIGHT_SECONDS)
        self.clients.start_holders()

    async def wait_until_healthy(self) -> None:
        """Wait for readiness, links and voters, and then for gossip, whose flap damping can hide a member for a minute."""
        await self._wait_for_health(TIMEOUT_SECONDS, needs_formed=False)
        await self._wait_for_health(FLAP_HOLD_SECONDS, needs_formed=True)
        self.cluster.log(f"the cluster is healthy, and {await self.cluster.leader()} leads")

    async def _wait_for_health(self, seconds: float, *, needs_formed: bool) -> None:
        problem = None

        async def is_healthy() -> bool:
            nonlocal problem
            problem = await self.cluster.why_unhealthy(needs_formed=needs_formed)
            return problem is None

        await wait_until(is_healthy, lambda: f"the cluster is healthy: {problem}", seconds=seconds, pause=0.5)

    async def expect_recovery(self) -> None:
        """Wait for a healthy cluster in which each pod grants leases and refuses intruders. Add a lock and a ban."""
        await self.wait_until_healthy()
        for name in self.cluster.pods:
            self.clients.outdated_since.pop(name, None)
        await self.clients.expect_leases()
        await self.clients.restrict()
        await self.clients.expect_refusals()
        await self.clients.wait_for_holders()

    async def _choose_machine(self) -> str:
        """Return an expected machine, with a preference for the leader."""
        name, prefers_leader = self._rng.choice(self.names), self._rng.random() < 0.4
        leader = await self.cluster.leader()
        return leader if prefers_leader and leader in self.names else name

    async def _end_before_losing_disk(self, name: str) -> None:
        """Stop a pod, kill it, or cut its power. The only voter always stops, since its disk is a majority by itself."""
        way = self._rng.choice(["stop", "kill", "power"])
        if way == "stop" or (len(self.cluster.pods) == 2 and name == await self.cluster.leader()):
            await self.stop(name)
        else:
            await self.cluster.kill(name, is_power_loss=way == "power")
        if len(self.cluster.pods) > 1 and self._rng.random() < 0.5:
            await self.clients.expect_leases()

    async def _remove_spare(self) -> None:
        if self.spare in self.cluster.pods:
            await self.stop(self.spare)
            await self.wait_until_healthy()

    # --- operations ---

    async def add(self) -> None:
        """Scale up by one pod, which finds its former disk if it has run before."""
        await self._remove_spare()
        await self.start(self.spare)

    async def drain(self) -> None:
        """Evict a pod, and start it elsewhere with its disk."""
        await self.stop(name := await self._choose_machine())
        await self.clients.expect_leases()
        await self.start(name)

    async def replace_disk(self) -> None:
        await self._end_before_losing_disk(name := await self._choose_machine())
        self.erase_disk(name)
        await self.start(name)

    async def clone(self) -> None:
        """Add a pod with a copy of a running pod's disk, without `cluster/`."""
        await self._remove_spare()
        await self.copy_disk(await self._choose_machine(), self.spare)
        self.delete_key(self.spare)
        await self.start(self.spare)

    async def clone_with_key(self) -> None:
        """Run a complete copy of a running pod for a while. The original must keep its place."""
        await self.copy_disk(await self._choose_machine(), "clone")
        async with self.clients.expect_kept_leases():
            await self.start("clone")
            await self.let_clients_act()
            await self.stop("clone")

    async def restore(self) -> None:
        """Restart a pod with the backup from before the first operation."""
        await self._end_before_losing_disk(name := await self._choose_machine())
        await self.copy_disk(f"backup-{name}", name)
        await self.start(name)

    async def restart_all(self) -> None:
        """End all pods, together or in turn. Start any majority in any order, which must grant leases, and then the rest."""
        await self._remove_spare()
        way = self._rng.choice(["together", "in turn", "power"])
        if way == "together":
            await self.stop(*self.names)
        else:
            for name in self._rng.sample(self.names, len(self.names)):
                await (self.stop(name) if way == "in turn" else self.cluster.kill(name, is_power_loss=True))
        order, majority = self._rng.sample(self.names, len(self.names)), len(self.names) // 2 + 1
        for name in order[:majority]:
            await self.start(name)
        await self.clients.expect_leases()
        await self.start(*order[majority:])

    async def fail_dns(self) -> None:
        """Start a new or restarted pod while its lookups fail, or return only an address that no pod has any more."""
        await self._remove_spare()
        if self._rng.random() < 0.5:
            self.erase_disk(self.spare)
            await self.start(self.spare, dns_answer=())
        else:
            pod = self.cluster.pods[await self._choose_machine()]
            await self.cluster.kill(pod.name)
            await self.start(pod.name, dns_answer=self._rng.choice([(), (pod.address,)]))
        await self.let_clients_act()
        await self.cluster.repair_network()

    async def close_links(self) -> None:
        """Close the links between two halves of the cluster at their sidecars, while all nodes keep running."""
        self.cluster.close_links(self._rng.sample(sorted(self.cluster.pods), len(self.cluster.pods) // 2))
        await self.let_clients_act()
        await self.cluster.repair_network()

    async def kill_leader(self) -> None:
        """Kill the leader, and restart it later. Of two machines only the leader votes, so their leases end."""
        pods = self.cluster.pods
        leader, keeps_majority = pods[await self.cluster.leader()], len(pods) > 2
        async with AsyncExitStack() as expectations:
            if keeps_majority:
                await expectations.enter_async_context(self.clients.expect_kept_leases())
            if keeps_majority or self.cluster.layout.partition == "serve":
                for home in (pod for pod in pods.values() if pod is not leader):
                    await expectations.enter_async_context(self.clients.expect_undisturbed_call(home, leader))
            await self.cluster.kill(leader.name)
            if keeps_majority:
                await self.clients.expect_leases()
            await self.let_clients_act(MAX_HOLD_SECONDS + 1)
        await self.start(leader.name)
        await self.clients.expect_leases()
