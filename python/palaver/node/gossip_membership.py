"""Gossip membership of a node with rooms, which must neither take itself for the whole cluster nor replace a running twin.

The gossip engine calls seeds with a backoff, and prefers the later of two processes with one key. That suits programs that use
the core alone. A node also searches for its seeds every second, and asks for a twin before it announces itself.
"""

import asyncio
import logging
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from palaver.base.net.host_and_port import split_address
from palaver.base.net.outgoing import is_loopback
from palaver.base.storage.disk_threads import on_disk
from palaver.base.storage.presence import exists
from palaver.base.storage.private_file import read_private, write_private
from palaver.base.tasks import cancel_and_wait
from palaver.cluster.links.identity_query import REPLACED, IdentityAnswer, IdentityQueries, TwinReplacement
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.links.tcp import ClusterLinks
from palaver.cluster.membership.bootstrap import Address
from palaver.cluster.membership.manager import format_address
from palaver.cluster.membership.member import ClusterMember, Vitals
from palaver.cluster.membership.seed_filter import other_nodes
from palaver.core import CoreError, StoppedError, events
from palaver.core.join_status import SECRET_REFUSALS
from palaver.errors import SettingsError
from palaver.settings import ClusterSettings
from palaver.settings.cluster_rules import parse_advertised
from palaver.settings.workers import Worker

log = logging.getLogger(__name__)

SEARCH_SECONDS: Final = 1.0
"""Interval of lookups and of queries to missing seeds, in seconds."""
LISTEN_SECONDS: Final = 2.5
"""Time for which a new seed waits for members before it may found a cluster, in seconds: two of their searches."""
UNKNOWN_NAME_SECONDS: Final = 30.0
"""Time for which the names of the seeds must have no address before a node may found a cluster, in seconds."""
MAX_CALLS: Final = 3
"""Maximum number of joins through one process that answers queries but does not become a living member, as without UDP."""
ADDRESSES_FILE: Final = "addresses"
"""Name of the file beside the node's key that lists the node's latest address, and then those of some members."""
STORED_MEMBERS: Final = 8
HEARSAY_SECONDS: Final = 2.0
"""Time for which members must report a twin that does not answer, in seconds. They notice a power loss only after a second."""
POLL_SECONDS: Final = 0.1
CONFLICT_SECONDS: Final = 60.0
"""Time for which a node watches the outcome of an identity conflict, in seconds. The engine reports one per minute."""
IGNORED_SECONDS: Final = 2.0
"""Silence of all members after which a node has lost an identity conflict, in seconds."""
OTHER_CLUSTER: Final = "it has another cluster name"
"""Text of a JoinProblem with a seed that belongs to another cluster (rust/gossip/src/engine/join_diagnosis.rs)."""


class UnknownSeedNames:
    """Decision whether a node is the first replica of a cluster whose seed name lists only ready replicas.

    Such a name has no address until a node has founded the cluster. Only a name server's "no such name" counts, because a timeout
    or a silent seed may hide a running cluster.
    """

    def __init__(self, expected_machines: int) -> None:
        self._is_enabled = expected_machines == 0
        self._since: float | None = None
        self.allows_founding = False

    @property
    def is_waiting(self) -> bool:
        return self._since is not None and not self.allows_founding

    def record_lookup(self, *, has_only_unknown_names: bool, has_other_seeds: bool, now: float) -> None:
        """Record the result of a lookup of all seeds. Any other result than "no such name" restarts the wait."""
        if not (self._is_enabled and has_only_unknown_names) or has_other_seeds:
            self._since = None
        elif self._since is None:
            self._since = now
        self.allows_founding = self._since is not None and now >= self._since + UNKNOWN_NAME_SECONDS


class GossipMembership(ClusterMember):
    """Implementation of `Membership` by gossip. Call `start` only after `find_twin` has returned False."""

    def __init__(
        self,
        settings: ClusterSettings,
        *,
        name: str,
        region: str,
        directory: Path | None,
        vitals: Callable[[], Vitals],
        worker: Worker | None,
    ) -> None:
        super().__init__(settings, name=name, region=region, directory=directory, vitals=vitals)
        self._worker = worker
        self._is_private = bool(worker and worker.invitation)
        """Whether the cluster consists of one machine's workers, whose keys and ports nobody else has."""
        self._has_lasting_key = not self._is_private and bool(directory or settings.invitation)
        self._sibling_ports = {*worker.gossip_ports} - {settings.port} if worker else set()
        self._sibling_seeds = {(settings.host, port) for port in self._sibling_ports}
        siblings = {*map(format_address, self._sibling_seeds)}
        self._has_seeds = not (self._is_private or siblings.issuperset(self.bootstrap.entries))
        self._queries = IdentityQueries(self.keeper)
        self._file = None if directory is None else directory.absolute() / ADDRESSES_FILE
        self._stored: list[str] = []
        self._lookup: asyncio.Task[Sequence[Address]] | None = None
        self._looked_up = asyncio.Event()
        self._listens_since: float | None = None
        """Time from which all lookups have worked and have shown this machine among the seeds."""
        self._unknown_names = UnknownSeedNames(settings.expected_machines)
        self._join_problems: dict[str, str] = {}
        """Description of each running seed through which this node cannot join, by address."""
        self._refusals: dict[Address, str] = {}
        """Description of each seed that has refused the latest query. The engine's diagnosis ends when two workers meet."""
        self._calls = Counter[NodeIncarnation]()
        self.replacement = TwinReplacement(settings, directory)
        self._displacement: str | None = None
        self._conflict: asyncio.Task[None] | None = None

    async def start(self) -> None:
        await super().start()
        if self._displacement is not None:
            self._displacement = None
            self._update_admission()  # the settings may have been reloaded during the wait
        if not self._is_private:
            self._tasks += [
                asyncio.create_task(self._search_seeds(), name="cluster seed search"),
                asyncio.create_task(self._store_addresses(), name="cluster addresses"),
            ]

    def open_links(self) -> ClusterLinks:
        """Create this node's links with the other members. Must be called once, after `start`."""
        return ClusterLinks(
            self,
            pings_quiet_members=True,
            allows_dormancy=True,
            on_drain_request=self.replacement.request_drain,
            earlier_addresses=(*self._stored[1:], *map(format_address, self.manager.seeds)),
        )

    async def close(self) -> None:
        await cancel_and_wait(self._conflict)
        await super().close()
        await cancel_and_wait(self._lookup)

    @property
    def address(self) -> str:
        """Bound address of the gossip port as `host:port`, or the configured one before `start`."""
        try:
            return self.driver.address
        except StoppedError:
            return format_address((self.settings.host, self.settings.port))

    def why_alone(self) -> str | None:
        reason = super().why_alone()
        if reason is None and self._unknown_names.allows_founding:  # a name for the ready replicas would list this one
            reason = f"alone, and perhaps a second cluster, as no seed has an address ({'; '.join(self.bootstrap.failures[:1])})"
        # New addresses of seeds make the engine join again, and those seeds may all be silent.
        return None if reason and self._has_other_machine(self.members()) else reason

    def _explain_refusal(self, seed: str, reason: str) -> str:
        cure = f": {self.keeper.secret_advice}" if self.keeper.secret_advice and reason in SECRET_REFUSALS else ""
        return f"the seed {seed} refuses this node, because {reason}{cure}"

    def _handle(self, event: events.Event) -> None:
        super()._handle(event)
        match event:
            case events.JoinProblem(why=why, seed=seed, text=text) if why == "ended" or text == OTHER_CLUSTER:
                self._join_problems.pop(seed, None)
            case events.JoinProblem(why="refused", seed=seed, text=text):
                self._join_problems[seed] = self._explain_refusal(seed, text)
            case events.JoinProblem(why="address" | "seed_address" | "udp", seed=seed):
                self._join_problems[seed] = f"the seed {seed} runs, but datagrams do not pass in both directions"
            case events.Joined():
                self._join_problems.clear()
            case events.ViewChanged(changes=changes):
                # A greeting does not make a seed know this node, and the first probe may be many seconds away.
                for node in {change.node_id for change in changes} & {called.node for called in self._calls}:
                    with suppress(CoreError, StoppedError):
                        self.driver.send(node, b"")
            case events.IdentityConflict() if not self._is_private and (not self._conflict or self._conflict.done()):
                self._conflict = asyncio.create_task(self._resolve_conflict(), name="identity conflict")

    # --- founding ---

    @property
    def may_know_others(self) -> bool:
        return super().may_know_others and not self._unknown_names.allows_founding

    @property
    def may_found_soon(self) -> bool:
        if self._unknown_names.allows_founding or self._has_seed_without_rooms():
            return True
        if (
            not self._has_seeds
        ):  # beyond loopback, this may be a rebuilt machine whose cluster does not know its address
            return is_loopback(self.settings.host)
        return self._listens_since is not None and not (self._join_problems or self._refusals)

    def _has_seed_without_rooms(self) -> bool:
        """Return whether a seed has answered that is no node, such as a program of the core. That seed founds nothing."""
        programs = (member for member in self.members() if member.status == "alive" and not member.takes_links)
        return not _parse(member.address or "" for member in programs).isdisjoint(self.manager.seeds)

    def why_not_founding(self) -> str | None:
        if not self.is_member:
            return self._displacement or "this node is not a member"
        if self._unknown_names.is_waiting:
            return (
                f"a lookup has failed ({'; '.join(self.bootstrap.failures[:1])}), and this node founds a cluster if the "
                f"name has no address for {UNKNOWN_NAME_SECONDS:g} s"
            )
        if not (self.may_found_soon or self._has_seeds):
            return "cluster.seeds is empty, and no other machine has contacted this one"
        if not self.may_found_soon:
            failures = (f"a lookup has failed ({failure})" for failure in self.bootstrap.failures)
            causes = (*self._join_problems.values(), *self._refusals.values(), *failures)
            return causes[0] if causes else "no seed has answered, and this machine is not among cluster.seeds"
        if self._worker is not None and not self._worker.is_first:
            return "the first worker of this machine has not joined"
        if self._listens_since is not None and time.monotonic() < self._listens_since + LISTEN_SECONDS:
            return "this seed listens for members before it founds a cluster"
        return None

    def _set_seeds(self, seeds: Sequence[Address]) -> bool:
        configured = [seed for seed in seeds if seed not in self._sibling_seeds]
        others = other_nodes(configured, self.address, self.advertised)
        for port in self._sibling_ports:
            others = other_nodes(others, format_address((self.settings.host, port)), self.advertised)
        is_seed = self._has_seeds and len(others) < len(configured) and not self.bootstrap.failures
        self._listens_since = (self._listens_since or time.monotonic()) if is_seed else None
        current = {*map(format_address, seeds)}
        self._join_problems = {seed: text for seed, text in self._join_problems.items() if seed in current}
        self._looked_up.set()
        expected_others = self.may_know_others
        self._unknown_names.record_lookup(
            has_only_unknown_names=self.bootstrap.has_only_unknown_names,
            has_other_seeds=bool(others or self._refusals),
            now=time.monotonic(),
        )
        has_changed = super()._set_seeds(sorted(seeds))  # name servers rotate their answers
        # The engine keeps the last addresses of a name that has lost them all, and reports the silence of those itself.
        if expected_others and not (self.may_know_others or self.manager.seeds):
            for watcher in self._watchers:  # the engine has had no address to try, so it reports nothing
                watcher(events.Alone())
        return has_changed

    # --- missing seeds ---

    def _is_living(self, member: events.Member) -> bool:
        """Return whether a member runs. Gossip takes seconds to notice a death, in which another node may get the address."""
        if member.node_id == self.node_id:
            return True
        return member.status == "alive" and (not member.takes_links or self.has_link(member.node_id))

    def _has_other_machine(self, members: Iterable[events.Member]) -> bool:
        machine = self.name.rpartition("-")[0] if self._worker else None
        others = (member for member in members if member.node_id != self.node_id and member.takes_links)
        return any(self._is_living(member) and member.name.rpartition("-")[0] != machine for member in others)

    def _missing_seeds(self, members: Iterable[events.Member]) -> list[Address]:
        occupied = _parse(member.address or "" for member in members if self._is_living(member))
        return [seed for seed in self.manager.seeds if seed not in occupied and seed not in self._sibling_seeds]

    @property
    def has_missing_seed(self) -> bool:
        """Whether a seed cannot be resolved, or no living member has its address."""
        return bool(self.bootstrap.failures or self._missing_seeds(self.members()))

    @property
    def _is_searcher(self) -> bool:
        """Whether this process searches for the seeds. A supervisor's other workers learn of them from the first one."""
        return self._has_seeds and (self._worker is None or self._worker.is_first or self._worker.in_web_server)

    async def _wait_for_next_lookup(self) -> None:
        due = time.monotonic() + self.settings.seed_seconds
        while (remaining := due - time.monotonic()) > 0:
            await asyncio.sleep(min(SEARCH_SECONDS, remaining))
            if self._is_searcher:
                members = self.members()
                is_complete = self._has_other_machine(members) and all(map(self._is_living, members))
                if not is_complete or self.has_missing_seed:
                    return

    async def _search_seeds(self) -> None:
        """Query the missing seeds after each lookup, and at least every SEARCH_SECONDS. Join through those that run.

        The query comes first because a join restarts the engine's diagnosis of seeds, and causes a full exchange of views.
        """
        await asyncio.sleep(SEARCH_SECONDS)  # the engine makes the first call
        while self._is_searcher:
            self._looked_up.clear()
            due = time.monotonic() + SEARCH_SECONDS
            missing = self._missing_seeds(self.members())
            self._refusals = {seed: text for seed, text in self._refusals.items() if seed in missing}
            found = await asyncio.gather(*map(self._call_seed, missing))
            self._calls = Counter({process: calls for process, calls in self._calls.items() if process in found})
            with suppress(TimeoutError):
                async with asyncio.timeout(due - time.monotonic()):
                    await self._looked_up.wait()

    async def _call_seed(self, seed: Address) -> NodeIncarnation | None:
        """Join again if a node runs at the seed that is not a living member, and return that node's process."""
        answer, refusal = await self._queries.ask_with_refusal(seed)
        self._refusals.pop(seed, None)
        if refusal:
            self._refusals[seed] = self._explain_refusal(format_address(seed), refusal)
        if answer is None or format_address(seed) in self._join_problems:
            return None
        member = self.member(answer.sender.node)
        is_known = member is not None and member.status == "alive" and member.incarnation >= answer.sender.life
        if answer.sender.node == self.node_id or (is_known and answer.known_address):
            return None
        if self._calls[answer.sender] < MAX_CALLS:
            self._calls[answer.sender] += 1
            self._query_driver(lambda: self.driver.join(self.manager.seeds), None)
        return answer.sender

    # --- twins ---

    def why_displaced(self) -> str | None:
        return self._displacement

    async def _begin_lookup(self) -> asyncio.Task[Sequence[Address]]:
        if self._lookup is None or (self._displacement and self._lookup.done()):
            self._lookup = await super()._begin_lookup()
        return self._lookup

    async def find_twin(self) -> bool:
        if not self._has_lasting_key:
            return False
        if self._file is not None and not self._stored:
            with suppress(SettingsError):  # `start` replaces the file
                content = await on_disk(self._file, read_private, self._file) or b""
                self._stored = content.decode(errors="replace").split()[: 1 + STORED_MEMBERS]
        lookup = await self._begin_lookup()
        seeds = lookup.result() if lookup.done() else ()
        deadline = time.monotonic() + HEARSAY_SECONDS
        while (found := await self._locate(_parse(self._stored[:1]), {*seeds, *_parse(self._stored[1:])})) is not None:
            address, answer = found
            is_twin = answer.sender.node == self.node_id
            if is_twin and self.replacement.replaces_twin:
                await self._request_drain(address, answer.drain_token, seeds)
            if is_twin or time.monotonic() >= deadline:
                self._displacement = f"a process with the same key runs at {address}"
                return True
            await asyncio.sleep(POLL_SECONDS)
        return False

    async def _request_drain(self, twin: str, drain_token: bytes, seeds: Sequence[Address]) -> None:
        """Ask the twin to drain, but only if another member answers at a seed. A twin that has left lets nobody join."""
        replacement = self.replacement
        if not replacement.has_asked_twin:
            answers = await asyncio.gather(*map(self._queries.ask, seeds))
            replacement.lacks_other_seed = all(not answer or answer.sender.node == self.node_id for answer in answers)
            if replacement.lacks_other_seed:
                return
        replacement.has_asked_twin = True
        await asyncio.gather(*(self._queries.ask(address, drain_token) for address in _parse([twin])))

    async def _locate(self, own: set[Address], members: set[Address]) -> tuple[str, IdentityAnswer] | None:
        """Return the address of a twin with its answer, or else with the answer of a member that sees it run.

        `own` has earlier addresses of this node. The first member that knows the node adds one, and ends the wait for the others.
        """
        asked, hearsay, is_known = set[Address](), None, False
        tasks: dict[asyncio.Task[IdentityAnswer | None], Address] = {}
        try:
            while True:
                tasks |= {asyncio.create_task(self._queries.ask(new)): new for new in (own | members) - asked}
                asked |= own | members
                if not tasks or (is_known and own.isdisjoint(tasks.values())):
                    return hearsay
                done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                for address, answer in [(tasks.pop(task), task.result()) for task in done]:
                    if answer is not None and answer.sender.node == self.node_id:
                        return format_address(address), answer
                    if answer is not None and answer.known_address and address in members:
                        own, is_known = own | _parse([answer.known_address]), True
                        hearsay = (answer.known_address, answer) if answer.is_running else hearsay
        finally:
            await cancel_and_wait(*tasks)

    async def _store_addresses(self) -> None:
        """Keep ADDRESSES_FILE up to date. Members matter to an old copy of the disk, whose original has moved since."""
        while self._file is not None:
            others = (member for member in self.members() if member.node_id != self.node_id)
            living = [member.address for member in others if member.address and member.status == "alive"]
            addresses = [*dict.fromkeys((self.advertised, *living, *self._stored[1:]))][: 1 + STORED_MEMBERS]
            if addresses[:1] != self._stored[:1] or {*addresses} != {*self._stored}:
                self._stored = addresses
                try:
                    await self.keeper.run_on_thread(self._write_addresses, lambda _: None)
                except (SettingsError, OSError) as error:
                    log.warning("the address of this node cannot be stored: %s", error)
            await asyncio.sleep(SEARCH_SECONDS)

    def _write_addresses(self) -> None:
        if self._file is not None and exists(self._file.parent):  # a deleted state directory must not reappear
            content = "".join(f"{address}\n" for address in self._stored).encode()
            write_private(self._file, content, decode=_check_addresses)

    async def leave_for_twin(self) -> None:
        self._displacement = REPLACED
        await self.leave()

    async def _resolve_conflict(self) -> None:
        """Give way if the members now ignore this process. The engine may report a conflict to the winner, too."""
        began = time.monotonic()
        while self.is_member and time.monotonic() < began + CONFLICT_SECONDS:
            others = [member for member in self.members() if member.node_id != self.node_id]
            heard_at = max([began, *(member.last_heartbeat for member in others)])
            if others and time.monotonic() > heard_at + IGNORED_SECONDS:
                self._displacement = "the members have accepted a later process with the same key"
                self._has_left = True  # without an announcement, which would apply to the twin
                await self._close_driver()
                self._handle_events()
                return
            await asyncio.sleep(POLL_SECONDS)


def _check_addresses(content: bytes) -> None:
    """Raise ValueError unless the content of ADDRESSES_FILE consists of addresses with ports."""
    if not all(split_address(address)[1] for address in content.decode().split()):
        raise ValueError("a line is not an address")


def _parse(addresses: Iterable[str]) -> set[Address]:
    """Return the valid ones among addresses of the form `IP:PORT`."""
    return {(host, port) for host, port in filter(None, map(parse_advertised, addresses)) if port}
