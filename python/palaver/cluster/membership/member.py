"""Membership of this node in its cluster: start, seeds, credentials, events, and departure.

The native driver runs the gossip protocol in its own thread, so that the Python interpreter cannot delay probes. This module
passes the driver's events to the event loop, and tells the driver that the loop is alive. Call everything on the event loop.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import Struct

from palaver.base.net.listening import explain_bind_error
from palaver.base.storage.disk_threads import DiskThreads
from palaver.base.storage.file_owner import explain_file_error
from palaver.base.storage.unreadable import logging_set_aside
from palaver.base.tasks import cancel_and_wait, run_in_daemon_thread
from palaver.base.ticks import next_tick
from palaver.cluster.membership.bootstrap import Address, BootstrapConfig
from palaver.cluster.membership.credential_keeper import NodeCredentialManager, log_notice_error
from palaver.cluster.membership.invitation import Invitation
from palaver.cluster.membership.journal import EventJournal, log_entries
from palaver.cluster.membership.manager import ClusterManager, format_address
from palaver.cluster.membership.notice import is_notice
from palaver.cluster.membership.seed_filter import other_nodes
from palaver.core import ClusterDriver, CoreError, DecodeError, NodeMetadata, StoppedError, events
from palaver.errors import StartError
from palaver.observe import MetricsTracker, member_names
from palaver.settings.cluster_rules import parse_advertised
from palaver.settings.groups import ClusterSettings

log = logging.getLogger(__name__)

LAST_WRITE_SECONDS: Final = 3.0
"""Time that `leave` waits for the disk after the members have had their time to answer, in seconds."""
HEARTBEAT_SECONDS: Final = 1.0
MAX_SEED_LOOKUP_SECONDS: Final = 2.0
"""Time that a start waits for the addresses of seeds, in seconds. Without a name server, each name takes ten seconds or more."""
TICKET_DELAY_SECONDS: Final = 5.0
"""Delay before this node announces its renewed admission ticket, in seconds. Members would reject the ticket until they know its
signing key, whose broadcast takes about a second."""
MEMBERS_PER_SECOND: Final = 1_000
"""Maximum number of members per second whose heartbeat time is copied to the metrics tracker. Each takes about 1 µs."""

Broadcast = Callable[[str, bytes], None]
Watcher = Callable[[events.Event], None]


class Vitals(Struct, frozen=True):
    """Load of a node, as announced to the cluster."""

    load: int = 0
    """Load in thousandths of the node's capacity, from 0 to 1,000."""
    sessions: int = 0
    draining: bool = False


def explain_view_error(view: Path | None, error: Exception) -> str:
    """Return an error of the gossip core about its directory, with the path of the file if the error says to remove one."""
    path = view / "incarnation" if view is not None and "the incarnation file" in str(error) else view
    return f"{path}: {getattr(error, 'strerror', None) or error}"


class ClusterMember:
    """Membership of this node in a gossip cluster. Call `start` first, and `close` at the end, which announces the departure."""

    def __init__(
        self,
        settings: ClusterSettings,
        *,
        name: str,
        region: str = "",
        directory: Path | None = None,
        vitals: Callable[[], Vitals] = Vitals,
        tracker: MetricsTracker | None = None,
    ) -> None:
        """Create a node that is not connected to a cluster yet.

        `directory` stores identity and membership over restarts. Without it, the node has a new identity after each
        start. Raises SettingsError if the credentials are unusable.
        """
        self.settings = settings
        self.keeper = NodeCredentialManager(settings, directory)
        self.name = name
        self.tracker = tracker or MetricsTracker()
        self.journal = EventJournal()
        seeds = (*settings.seeds, *self.keeper.seeds)
        self.bootstrap = BootstrapConfig(tuple(dict.fromkeys(seeds)))
        self._vitals = vitals
        self._watchers: list[Watcher] = []
        self._next_member_check = 0.0
        self._ticket_due = 0.0
        """Event loop time from which a renewed admission ticket may be announced, because all members should know its signing
        key."""
        self._ticket_timer: asyncio.TimerHandle | None = None
        self._tasks: list[asyncio.Task[object]] = []
        self._is_running = False
        self._has_left = False
        self.is_banned = False
        """Whether an authority has banned this node. It needs a new key to join again."""
        self._has_no_answer = False
        """Whether no seed and no previously known member has answered."""
        self._is_only_seed = False
        """Whether all seeds are addresses of this node, as for the first node when all nodes share one settings file."""
        self._muted_until: dict[str, float] = {}
        self._acknowledged = 0
        self._event_descriptor: int | None = None
        self.has_link: Callable[[str], bool] = lambda node: True
        """Function that returns whether this node has a link with a member. Set by ClusterLinks."""
        self.unheard: dict[str, events.Member] = {}
        """Members whose gossip is dropped because of a ticket, by node id. Gossip takes them for dead and forgets them, so only
        their links show whether they run. Maintained by ClusterLinks."""
        self._view_directory = None if directory is None else directory.absolute() / "view"
        self._driver_thread = DiskThreads(self._view_directory or "")
        """Thread that starts and closes the driver in this order, also if the wait for the start was cancelled."""
        self._announced_vitals: Vitals | None = None
        self.driver = ClusterDriver(
            self.keeper.keys,
            cluster=self.keeper.cluster,
            name=name,
            metadata=NodeMetadata(region, settings.zone),
            state_dir=self._view_directory,
            blocked_after=settings.silence_seconds,
            leave_after=settings.silence_leave_seconds,
            settings={"gossip_interval": self.bootstrap.get_gossip_interval()},
            **self.keeper.admission(),
        )
        self.node_id = self.keeper.keys.node_id
        self.manager = ClusterManager(self.driver, self.node_id)

    async def start(self) -> None:
        """Bind the port, load the stored state, and contact the seeds. Raises StartError and stops everything if this fails."""
        if self._is_running:
            raise StartError("this node has been started, and is in its cluster")
        lookup = await self._begin_lookup()
        bind = format_address((self.settings.host, self.settings.port))
        try:
            await self._driver_thread.run(self._start_driver, bind)
        except (OSError, CoreError) as error:
            lookup.cancel()
            await self._close_driver()
            raise StartError(self._explain_start_error(error)) from error
        self._is_running = True
        if lookup.done():
            self._set_seeds(lookup.result())
        loop = asyncio.get_running_loop()
        self._event_descriptor = self.driver.fd
        loop.add_reader(self._event_descriptor, self._handle_events)
        self._send_heartbeat()
        self._tasks = [
            asyncio.create_task(self._send_heartbeats(), name="cluster heartbeat"),
            asyncio.create_task(self._refresh_seeds(lookup), name="cluster seeds"),
        ]
        log.info(
            "in the cluster",
            extra={"cluster": self.keeper.cluster, "nodeId": self.node_id, "gossip": self.driver.address},
        )
        if self.bootstrap.entries and not (lookup.done() and lookup.result()):
            # The engine has no address to try, so it reports no problem.
            log.warning("no seed address can be resolved; the node is alone and keeps trying")

    def _start_driver(self, bind: str) -> None:
        with logging_set_aside(self._view_directory):
            self.driver.start(bind, advertise=self._advertised_address(), seeds=[])

    async def _begin_lookup(self) -> asyncio.Task[Sequence[Address]]:
        """Return the task that resolves the seeds, once it is done or MAX_SEED_LOOKUP_SECONDS have passed."""
        lookup = asyncio.create_task(self._resolve_seeds(), name="cluster seeds")
        self._tasks.append(lookup)  # for `close` after a cancelled start
        await asyncio.wait({lookup}, timeout=MAX_SEED_LOOKUP_SECONDS)
        return lookup

    def _explain_start_error(self, error: OSError | CoreError) -> str:
        match error:
            case OSError(filename=str(file)):
                return f"{file}: {explain_file_error(Path(file), error)}"
            case DecodeError():
                return explain_view_error(self._view_directory, error)
            case OSError():
                return explain_bind_error("cluster", self.settings.host, self.settings.port, error)
        return f"this node cannot join its cluster: {error}"

    def _advertised_address(self) -> str | None:
        address = parse_advertised(self.settings.advertise) if self.settings.advertise else None
        if address is None:
            return None
        host, port = address
        return format_address((host, self.settings.port if port is None else port))

    @property
    def address(self) -> str:
        """Bound address of the gossip port as `host:port`. Available after `start`."""
        return self.driver.address

    @property
    def advertised(self) -> str:
        """Address as `host:port` that this node announces to the others. Available after `start`."""
        return self.driver.advertised

    @property
    def may_know_others(self) -> bool:
        """Whether other nodes are configured as seeds, so that the list of members is incomplete until one answers."""
        return bool(self.bootstrap.entries) and not self._is_only_seed

    @property
    def is_member(self) -> bool:
        """Whether the node has started and has not left the cluster."""
        return self._is_running and not self._has_left

    def members(self) -> list[events.Member]:
        """Return all members, including this node, or an empty list after it has left.

        A member's `status` is its proven status, unless its link is lost. The driver's own verdicts are left out: with them, a
        node with a bad network would choose other owners for rooms than the rest, and a minority would count itself a majority.
        """
        members: list[events.Member] = self._query_driver(self.driver.members, [])
        if members and self.unheard:
            members += map(self._forgotten, self.unheard.keys() - {member.node_id for member in members})
        return [self._with_link_status(member) for member in members]

    def member(self, node: str) -> events.Member | None:
        member = self._query_driver(lambda: self.driver.member(node), None)
        if member is None and node in self.unheard:
            member = self._forgotten(node)
        return None if member is None else self._with_link_status(member)

    def _forgotten(self, node: str) -> events.Member:
        return replace(self.unheard[node], status="dead", proven_status="dead", hidden=False)

    def rejoin_if_forgotten(self, member: events.Member) -> None:
        """Join through a member that gossip has forgotten. The seeds may have forgotten that member, too."""
        with suppress(StoppedError):
            if member.address and self.driver.member(member.node_id) is None:
                self.driver.join([member.address])

    def hears(self, node: str) -> bool:
        """Return whether gossip alone shows that a member runs."""
        member = self._query_driver(lambda: self.driver.member(node), None)
        return member is not None and member.proven_status == "alive" and not member.suspected

    def reachability(self) -> events.Reachability | None:
        """Return which members this node reaches, or None after it has left."""
        reachability = self._query_driver(self.driver.reachability, None)
        if reachability is None:
            return None
        members = self.members()
        others = [member for member in members if member.node_id != self.node_id]
        return replace(
            reachability,
            members=sum(member.status in ("alive", "unreachable") for member in members),
            suspected=tuple(member.node_id for member in members if member.status == "alive" and member.suspected),
            unreachable=tuple(member.node_id for member in others if member.status == "unreachable"),
            dead=tuple(member.node_id for member in members if member.status == "dead"),
        )

    def counters(self) -> dict[str, float]:
        """Return the counters of the driver, of which there are none before `start`."""
        try:
            return dict(self.driver.counters())
        except StoppedError:
            return {}

    def _with_link_status(self, member: events.Member) -> events.Member:
        """Return the member, with its proven status, or "unreachable" if it answers no probe and its link is closed.

        Gossip needs the agreement of other members for this status, but in a small cluster all of them may have failed.
        """
        node = member.node_id
        if node in self.unheard and self.has_link(node) and member.proven_status not in ("left", "banned"):
            known = member if member.address else self.unheard[node]
            return replace(known, status="alive", proven_status="alive", suspected=False, hidden=False)
        is_lost = member.proven_status == "alive" and member.suspected and not self.has_link(member.node_id)
        status = "unreachable" if is_lost else member.proven_status
        return member if status == member.status else replace(member, status=status, hidden=False)

    def _query_driver[T](self, query: Callable[[], T], default: T) -> T:
        """Return the result of a call to the native driver, or `default` if this node is not a member."""
        if self.is_member:
            # StoppedError: the driver has stopped itself, and its event has not been processed yet.
            with suppress(StoppedError):
                return query()
        return default

    def why_alone(self) -> str | None:
        """Return why the node is isolated (banned, or no member has answered), or None."""
        if self.is_banned:
            return "banned from its cluster"
        reachability = self._query_driver(self.driver.reachability, None)
        if reachability is not None and self.may_know_others and reachability.seeds != "joined":
            return "alone, trying seeds"
        if self._has_no_answer and any(
            member.node_id != self.node_id and member.status not in ("left", "dead") for member in self.members()
        ):
            return "alone, trying earlier members"
        return None

    def on_broadcast(self, listener: Broadcast) -> None:
        """Call `listener(origin, payload)` for each broadcast, except the key and ticket updates of the cluster's authority."""

        def watch(event: events.Event) -> None:
            if isinstance(event, events.BroadcastReceived) and not is_notice(event.payload):
                listener(event.origin, event.payload)

        self.on_event(watch)

    def on_event(self, watcher: Watcher) -> None:
        """Call the watcher for every event of the driver, after this node has processed the event."""
        self._watchers.append(watcher)

    def take_notice(self, payload: bytes) -> None:
        """Apply a signed update from the cluster's authority and broadcast it to all members. Raises NoticeError or CoreError."""
        self._apply_and_broadcast(payload, self._store_notice(payload))

    async def accept_notice(self, payload: bytes) -> None:
        """Do the same as `take_notice`, without blocking the event loop while the update is written to disk."""
        await self.keeper.run_on_thread(
            partial(self._store_notice, payload), partial(self._apply_and_broadcast, payload)
        )

    async def renew(self, invitation: Invitation) -> None:
        """Store and announce the ticket of a renewed invitation. Raises SettingsError."""
        await self.keeper.run_on_thread(
            partial(self.keeper.renew, invitation),
            lambda change: self._apply_notice(([change] if change else [], False)),
        )

    def _apply_and_broadcast(self, payload: bytes, stored: tuple[list[str], bool]) -> None:
        self._apply_notice(stored)
        self.manager.broadcast_change(payload, urgent=True)

    def reconfigure(self, settings: ClusterSettings) -> None:
        """Apply new settings cluster.keys and cluster.authorities. Raises CoreError and keeps the old ones on failure."""
        before, self.settings = self.settings, settings
        self.keeper.reconfigure(settings)
        try:
            self._update_admission()
        except CoreError:
            self.settings = before
            self.keeper.reconfigure(before)
            raise

    async def leave(self) -> int:
        """Leave the cluster and return the number of members that acknowledged this. The node still serves clients."""
        if not self.is_member:
            return 0
        self._has_left = True  # set first, so that nothing calls the driver while it stops
        self._stop_tasks()
        # The driver may have stopped itself. It also waits for its last write, as `close` will again.
        with suppress(StoppedError, TimeoutError):
            async with asyncio.timeout(self.settings.leave_seconds + LAST_WRITE_SECONDS):
                await run_in_daemon_thread(self.manager.leave, timeout=self.settings.leave_seconds)
        self._handle_events()
        return self._acknowledged

    async def close(self) -> None:
        """Leave the cluster and stop the driver. Further calls have no effect."""
        await self.leave()
        await self.keeper.close()
        await cancel_and_wait(*self._tasks)
        self._tasks = []
        if self._event_descriptor is not None:
            asyncio.get_running_loop().remove_reader(self._event_descriptor)
            self._event_descriptor = None
        self._is_running = False
        await self._close_driver()

    async def _close_driver(self) -> None:
        await self._driver_thread.run(self.driver.close)

    def _stop_tasks(self) -> None:
        for task in self._tasks:
            task.cancel()

    # --- from the driver ---

    def _handle_events(self) -> None:
        for event in self.driver.drain():
            for handle in (self._handle, *self._watchers):
                try:
                    handle(event)
                except Exception:  # the remaining events must be processed even if one fails
                    log.exception("an event of the cluster could not be handled", extra={"event": type(event).__name__})

    def _handle(self, event: events.Event) -> None:
        match event:
            case events.BroadcastReceived(origin=origin, payload=payload):
                self.tracker.record_gossip(origin)
                if is_notice(payload):
                    outcome = self.keeper.run_on_thread(partial(self._store_notice, payload), self._apply_notice)
                    outcome.add_done_callback(log_notice_error)
                return
            case events.Suspected(node_id=node_id, suspect=True):
                self.tracker.record_suspicion(node_id)
            case events.ViewChanged(changes=changes):
                # `Hidden` and `Unhidden` report the changes of this node.
                event = events.ViewChanged(tuple(change for change in changes if change.node_id != self.node_id))
                for change in event.changes:
                    if (member := self.member(change.node_id)) is not None:
                        member_names.set_name(change.node_id, member.name)
                    if change.after == "unreachable" and change.before != "unreachable":
                        self.tracker.record_suspicion(change.node_id)
                    elif change.after is None:
                        self.tracker.forget(change.node_id)
                        member_names.remove_name(change.node_id)
            case events.Alone() | events.Joined():
                self._has_no_answer = isinstance(event, events.Alone)
            case events.Stopped(acknowledged=acknowledged, why=why):
                self._acknowledged = acknowledged
                self.is_banned = why == "banned"
                self._has_left = True
                self._stop_tasks()
        for level, kind, message, fields in log_entries(event):
            self.journal.add(time.time(), kind, fields)
            log.log(level, message, extra=fields)

    def _store_notice(self, payload: bytes) -> tuple[list[str], bool]:
        """Store a notice, which blocks. Return descriptions of the changes, and whether the authority has a new key."""
        before = set(self.keeper.authorities)
        first = self.keeper.take(payload)
        changes = [first, *self.keeper.retry()] if first else []
        return changes, not before.issuperset(self.keeper.authorities)

    def _apply_notice(self, stored: tuple[list[str], bool]) -> None:
        changes, has_new_key = stored
        if not changes:
            return
        admission = self.keeper.admission()
        admission.pop("ticket", None)
        self._query_driver(lambda: self.driver.set_admission(**admission), None)
        # Even a revocation must not shorten the delay: members that lack the new key would drop the packets with the
        # notices about that key, and the cluster would split for good.
        loop = asyncio.get_running_loop()
        if has_new_key:
            self._ticket_due = loop.time() + TICKET_DELAY_SECONDS
        if self._ticket_timer is not None:
            self._ticket_timer.cancel()
        self._ticket_timer = loop.call_at(self._ticket_due, self._announce_ticket)
        for change in changes:
            self.journal.add(time.time(), "credentials", {"what": change})
            log.info("credentials changed", extra={"what": change})

    # --- to the driver ---

    def _update_admission(self) -> None:
        self._query_driver(lambda: self.driver.set_admission(**self.keeper.admission()), None)

    def _announce_ticket(self) -> None:
        if self.keeper.is_storing:  # the keeper may already have a ticket of a key that the members do not know yet
            self._ticket_timer = asyncio.get_running_loop().call_later(HEARTBEAT_SECONDS, self._announce_ticket)
            return
        try:
            self._update_admission()
        except CoreError as error:
            log.warning("the ticket of this node cannot be announced: %s", error)

    async def _send_heartbeats(self) -> None:
        while True:
            await next_tick(HEARTBEAT_SECONDS)
            self._send_heartbeat()

    def _send_heartbeat(self) -> None:
        self.driver.beat()
        try:
            self._query_driver(self._announce_vitals, None)
        except Exception:  # an error in the application must not end the node's membership
            log.exception("the status of this node could not be announced to the cluster")
        now = time.monotonic()
        if now < self._next_member_check:
            return
        members = self.members()
        self._next_member_check = now + len(members) / MEMBERS_PER_SECOND
        heartbeat_times = self.tracker.heartbeat_times
        for member in members:
            if member.node_id != self.node_id and member.last_heartbeat > heartbeat_times.get(member.node_id, 0.0):
                self.tracker.record_heartbeat(member.node_id, member.last_heartbeat)
                self.tracker.record_gossip(member.node_id)

    def _announce_vitals(self) -> None:
        vitals = self._vitals()
        if vitals != self._announced_vitals:  # the call waits for the gossip thread
            load = min(max(vitals.load, 0), 1_000)
            self.driver.set_vitals(load=load, sessions=vitals.sessions, draining=vitals.draining)
            self._announced_vitals = vitals

    async def _refresh_seeds(self, lookup: Awaitable[Sequence[Address]]) -> None:
        """Resolve the seeds repeatedly, because names and files can change."""
        while True:
            seeds = await lookup
            if self._set_seeds(seeds) and self._may_log("changed"):
                log.info("the addresses of the seeds have changed", extra={"seeds": list(map(format_address, seeds))})
            await self._wait_for_next_lookup()
            lookup = self._resolve_seeds()

    async def _wait_for_next_lookup(self) -> None:
        await asyncio.sleep(self.settings.seed_seconds)

    async def _resolve_seeds(self) -> Sequence[Address]:
        seeds = await asyncio.to_thread(self.bootstrap.get_seed_nodes)
        for problem in filter(self._may_log, self.bootstrap.problems):
            log.warning(problem)
        return seeds

    def _may_log(self, message: str) -> bool:
        """Return True once in cluster.seed_seconds for each message, however often the seeds are resolved."""
        now = time.monotonic()
        self._muted_until = {muted: until for muted, until in self._muted_until.items() if until > now}
        if message in self._muted_until:
            return False
        self._muted_until[message] = now + self.settings.seed_seconds
        return True

    def _set_seeds(self, seeds: Sequence[Address]) -> bool:
        """Replace the seeds, except this node itself. Return whether they have changed."""
        others = other_nodes(seeds, self.driver.address, self.driver.advertised)
        self._is_only_seed = bool(seeds) and not others and not self.bootstrap.problems
        return bool(others) and self._query_driver(lambda: self.manager.join(*others), False)
