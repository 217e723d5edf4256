"""Operations that people perform on a cluster, in seeded random sequences, while clients hold leases, locks and bans.

Each operation begins with a healthy cluster. Afterwards, the cluster must become healthy again without further help.
"""

import asyncio
import random
import re
import shutil
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from pathlib import Path
from typing import Final, NamedTuple

from harness.clients.operator import parse_metrics
from harness.deployment.pod_volume import DiskFault
from harness.deployment.stateful_set import RELEASE, Layout, StatefulSet, stateful_set
from harness.histories.history_call import MAX_HOLD_SECONDS
from harness.histories.history_judge import Violation, judge
from harness.histories.history_testbed import Failed
from harness.histories.operation_clients import REPORT_SECONDS, VOTING_ISSUES, Clients
from harness.histories.voter_logs import assert_logs_agree
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import RequestRefused

DISK_OPERATIONS: Final = ("fill_disk", "slow_down_disks", "hang_disk", "make_disk_read_only")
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
    "restore_several",
    "expire_tickets",
    *DISK_OPERATIONS,
)
"""Methods of `Operations` from which random sequences are made."""
LAYOUTS: Final = [
    Layout(machines, workers=workers, over_nats=over_nats)
    for workers, over_nats in ((1, False), (2, False), (1, True))
    for machines in (3, 2, 5)
]
FLAP_HOLD_SECONDS: Final = 70
"""Longest hold of a member that keeps failing (60 s, in rust/gossip/src/engine/flap.rs), plus time for gossip of its return."""
FAULT_SECONDS: Final = MAX_HOLD_SECONDS + 4
"""Duration of a fault, in which an unrenewed lease expires, and a second majority would grant the lease again."""
RESTORE_SECONDS: Final = 20.0
"""Time within which restored machines must grant leases, once all machines run."""
TICKET_SECONDS: Final = 40
"""Lifetime of a ticket that expires during a test. Its pod must start and join in this time."""
NIGHT_SECONDS: Final = 12 * 3_600
"""Time after which gossip has forgotten all members."""


class OperationSequence(NamedTuple):
    seed: int
    layout: Layout
    operations: tuple[str, ...]


def sequence_of(seed: int) -> OperationSequence:
    """Return eight operations. The seeds 0 to 17, and each further 18, have every operation in every layout."""
    turn, cell = divmod(seed, len(LAYOUTS))
    rng, half = random.Random(f"{turn // 2} {cell}"), turn % 2
    operations = tuple(rng.sample(OPERATIONS, len(OPERATIONS))[half::2])
    partition = rng.choice(["serve", "refuse"])
    return OperationSequence(seed, LAYOUTS[cell]._replace(partition=partition), operations)


async def run_sequence(directory: Path, sequence: OperationSequence) -> None:
    """Run a sequence on a new cluster. Raise AssertionError with its violations."""
    has_sidecars = "close_links" in sequence.operations
    async with operate(directory, sequence.layout, sequence.seed, has_sidecars=has_sidecars) as operations:
        await operations.install(has_failing_disks=any(name in DISK_OPERATIONS for name in sequence.operations))
        if {"restore", "restore_several"} & {*sequence.operations}:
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

    async def install(self, *, has_failing_disks: bool = False) -> None:
        """Start the expected machines and the clients."""
        if has_failing_disks:
            self.cluster.mount_volumes(*self.names)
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

    async def back_up(self, name: str) -> None:
        """Stop a node, copy its state directory, and start the node again, as the manual says."""
        await self.stop(name)
        await self.copy_disk(name, f"backup-{name}")
        await self.start(name)
        await self._wait_for_health(TIMEOUT_SECONDS, needs_formed=False)

    async def put_back(self, *names: str, has_votes: bool = True) -> None:
        """Replace the state directories of stopped nodes by their backups."""
        for name in names:
            await self.copy_disk(f"backup-{name}", name)
            for file in [] if has_votes else list(self.cluster.disk(name).rglob("consensus.sqlite")):
                file.unlink()
        if {*names} == {*self.names}:
            self.clients.forget_restrictions(after=max(self.clients.outdated_since[name] for name in names))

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
        """Wait for a healthy cluster whose pods grant leases, refuse intruders and agree in their logs. Add a lock and a ban."""
        await self.wait_until_healthy()
        for name in self.cluster.pods:
            await self._wait_for_issues(name, VOTING_ISSUES.isdisjoint, "no issue about votes")
            self.clients.outdated_since.pop(name, None)
        await self.clients.expect_leases()
        await self.clients.restrict()
        await self.clients.expect_refusals()
        await self.clients.wait_for_holders()
        assert_logs_agree({name: await self.cluster.read_votes(name) for name in self.cluster.pods})

    async def expect_issue(self, name: str, kind: str, *words: str) -> None:
        """Wait until a pod has an issue with all these words. No advice of the pod may remove a machine that runs."""
        issues = await self._wait_for_issues(
            name, lambda issues: all(word in issues.get(kind, "") for word in words), f"`{kind}` with {words}"
        )
        self.cluster.log(f"{name} reports {issues}")
        removed = " ".join(re.findall(r"force-leave ([^`]+)`", "\n".join(issues.values()))).split()
        assert self.cluster.pods.keys().isdisjoint(removed), f"{name} advises to remove a running machine: {issues}"

    async def _wait_for_issues(
        self, name: str, condition: Callable[[dict[str, str]], bool], what: str
    ) -> dict[str, str]:
        issues: dict[str, str] = {}

        async def is_met() -> bool:
            nonlocal issues
            return condition(issues := await self.cluster.issues(name))

        await wait_until(is_met, lambda: f"{name} reports {what}: {issues}", REPORT_SECONDS, pause=0.5)
        return issues

    async def expect_disk_reported(self, name: str) -> None:
        """Wait until a voter reports that it cannot store votes, and all other pods name that voter and the cause."""
        kind = "voters" if len(self.cluster.pods) > 2 else "majority"
        others = (self.expect_issue(other, kind, name, "disk") for other in self.cluster.pods if other != name)
        await asyncio.gather(self.expect_issue(name, "disk", "vote"), *others)

    async def expect_claims_refused_for_disk(self) -> None:
        for error in await asyncio.gather(*map(self.clients.claim, self.cluster.pods.values())):
            assert isinstance(error, RequestRefused), f"a claim has ended with {error!r}"
            assert (error.reason, "disk" in str(error)) == ("unavailable", True), error

    async def _fail_disk_of_voter(self, fault: DiskFault, name: str | None) -> None:
        """Keep a fault until all pods report it. Calls and leases go on, and grants do if the cluster has other voters."""
        await self._remove_spare()
        is_only_voter = len(self.names) < 3
        name = name or await (self.cluster.leader() if is_only_voter else self._choose_machine())
        async with self.clients.expect_undisturbed_cluster():
            with self.cluster.failing_disks(fault, name):
                await asyncio.gather(self.expect_disk_reported(name), self.let_clients_act())
                await (self.expect_claims_refused_for_disk() if is_only_voter else self.clients.expect_leases())
            await self.clients.expect_leases()

    async def let_tickets_expire(self, *names: str) -> None:
        """Restart pods with short tickets, and wait until all pods report their expiry."""
        for name in names:
            await self.cluster.kill(name)
            for file in list(self.cluster.disk(name).rglob("credentials")):
                file.unlink()  # a node would keep the ticket that lasts longer
        self.cluster.ticket_seconds = dict.fromkeys(names, TICKET_SECONDS)
        await self.start(*names)
        await self.let_clients_act(TICKET_SECONDS)
        for name in self.names:
            kind = "expired" if name in names and len(names) < len(self.names) else "ticket"
            await self.expect_issue(name, kind, "expired", "palaver cluster invite", "SIGHUP")

    async def renew_by_reload(self, *names: str) -> None:
        """Renew one running pod at a time. If all tickets have expired, no client may notice."""
        async with self.clients.expect_undisturbed_cluster() if len(names) == len(self.names) else nullcontext():
            for name in names:
                await self.cluster.renew_ticket(name)
                await self.let_clients_act()

    async def renew_by_restart(self, *names: str) -> None:
        """Restart one pod at a time, which the chart then invites. The pod must link with none of the expired ones."""
        expired = [*names]
        while expired:
            await self.stop(name := expired.pop())
            await self.start(name)
            if expired:
                await asyncio.gather(self.expect_issue(name, "ticket", *expired), self.let_clients_act())
                figures = parse_metrics((await self.cluster.ask(self.cluster.pods[name], "/metrics")).text)
                valid = (len(self.names) - len(expired)) * self.cluster.layout.workers
                assert figures["palaver_links_open"] < valid, f"{name} has a link with one of {expired}"

    def _choose_machines(self) -> list[str]:
        return self._rng.sample(self.names, self._rng.randint(1, len(self.names)))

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
        """Restart a pod with its last backup."""
        await self._end_before_losing_disk(name := await self._choose_machine())
        await self.put_back(name)
        await self.start(name)

    async def restore_several(self) -> None:
        """Back up any machines in turn, and restore any machines from their last backups. The others may restart, too."""
        await self._remove_spare()
        for name in self._choose_machines():
            await (self.back_up(name) if self._rng.random() < 0.5 else self.copy_disk(name, f"backup-{name}"))
            await self.clients.use_leases(self._rng.choice([10, 100]))
        restored = self._choose_machines()
        restarted = [name for name in self.names if name not in restored and self._rng.random() < 0.5]
        await self.stop(*restored, *restarted)
        await self.put_back(*restored, has_votes=self._rng.random() < 0.8)
        for name in (*restored, *restarted):
            await self.start(name)
        await self.clients.expect_leases(RESTORE_SECONDS)

    async def fill_disk(self, name: str | None = None) -> None:
        """Fill a disk for a while. Even grants go on, because the votes have reserved space."""
        async with self.clients.expect_undisturbed_cluster():
            with self.cluster.failing_disks("full", name or await self._choose_machine()):
                await self.let_clients_act()
                await self.clients.expect_leases()

    async def slow_down_disks(self, *names: str) -> None:
        """Let each sync take a second. The first claim at each pod must succeed."""
        async with self.clients.expect_undisturbed_cluster():
            with self.cluster.failing_disks("slow", *(names or self._choose_machines())):
                await self.let_clients_act()
                errors = await asyncio.gather(*map(self.clients.claim, self.cluster.pods.values()))
                assert not any(errors), f"claims have failed: {errors}"

    async def hang_disk(self, name: str | None = None) -> None:
        await self._fail_disk_of_voter("hanging", name)

    async def make_disk_read_only(self, name: str | None = None) -> None:
        await self._fail_disk_of_voter("read-only", name)

    async def expire_tickets(self) -> None:
        await self._remove_spare()
        await self.let_tickets_expire(*(names := self._choose_machines()))
        await self._rng.choice([self.renew_by_reload, self.renew_by_restart])(*names)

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
