"""Life cycle of a node, from start to shutdown. The module `wiring` creates its parts."""

import asyncio
import logging
import math
import signal
import socket
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack, nullcontext
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from palaver.admin import AdminApi
from palaver.base.storage.disk_access import GIVE_UP_SECONDS, HANG_SECONDS, DiskTimeoutError
from palaver.base.storage.disk_threads import DiskThreads
from palaver.base.tasks import await_shielded, cancel_and_wait
from palaver.base.ticks import TICK_SECONDS as TICK_SECONDS
from palaver.base.ticks import next_tick
from palaver.errors import StartError
from palaver.node.cluster_rooms import hand_over_vote
from palaver.node.cluster_size import warn_of_two_machines
from palaver.node.engine_switch import EngineBuild
from palaver.node.event_delivery import adopt_stopped_workers, start_event_delivery
from palaver.node.load_sampler import LoadSampler
from palaver.node.membership import Membership
from palaver.node.port_retries import check_gossip_port
from palaver.node.reload import ReloadContext
from palaver.node.shared_port import SharedPort
from palaver.node.tick_pacer import SETTLING_SECONDS
from palaver.node.voter import load_voter
from palaver.node.wiring import NodeComponents, log_failure
from palaver.records.ledger import SqliteBanStorage
from palaver.settings import Settings, Worker
from palaver.webhooks.callbacks import ApplicationCallbacks

if TYPE_CHECKING:
    from palaver.cluster.rooms.voting.voter_store import Voter
    from palaver.media import EmbeddedMediaNode

log = logging.getLogger(__name__)

CATCH_UP_SECONDS: Final = 0.25
"""Longest interval at which a node with clients looks for other workers' stored changes and a corrected clock, in seconds."""
IDLE_SECONDS: Final = 0.9
"""Time after which an idle node ticks its parts although no timer is due and no member has sent anything, in seconds."""
QUICK_CLOSE_SECONDS: Final = 0.2
"""Timeout for closing handshakes after a drain or a second stop signal, in seconds."""
TWIN_SECONDS: Final = 0.5
"""Interval at which a node checks whether another process claims its place, in seconds."""
RESTART_SECONDS: Final = 1.0
"""Minimum time from a displacement to the restart, in seconds, which bounds the rate of restarts."""
REPLACEMENT_SECONDS: Final = 30.0
"""Time that a new process gets to join after this one has drained for it, in seconds. This node then restarts as a standby."""
ERROR_LOG_SECONDS: Final = 60.0
"""Interval at which a lasting error of a part is logged, in seconds."""

Step = Callable[[], Awaitable[object] | None]


class _ErrorBoundary:
    """Reusable context manager that catches the exceptions of a part, and logs each type once in ERROR_LOG_SECONDS."""

    def __init__(self, part: str) -> None:
        self._part = part
        self._next_log_at: dict[type, float] = {}

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> bool:
        if not isinstance(error, Exception):
            return False
        if (now := time.monotonic()) >= self._next_log_at.get(type(error), 0.0):
            self._next_log_at[type(error)] = now + ERROR_LOG_SECONDS
            log_failure(self._part, error)
        return True


class SignalingNode:
    """Complete node: WebSocket gateway, signaling, media node, and the HTTP port for health checks, metrics and the admin API.

    Call `await start()`, then `await run_until_stopped()`, then `await close()`. SIGTERM, SIGINT and `stop` start a drain, and a
    second signal ends it immediately. SIGHUP reloads the settings. Raises StartError if the node cannot be created.

    An error of a part during `start` closes the node. Any later error is logged, and the other parts go on.
    """

    def __init__(
        self,
        settings: Settings,
        source: Callable[[], Settings] | None = None,
        worker: Worker | None = None,
        engine_build: EngineBuild | None = None,
        *,
        application: ApplicationCallbacks | None = None,
        undo: AsyncExitStack | None = None,
        retries_ports: bool = False,
        requires_ports: bool = False,
    ) -> None:
        """Create a node that has not started yet.

        `source` loads the settings for a `reload`. It is called in a thread and raises SettingsError. `worker` is set
        for one of several workers on a port. In this case, pass the result of `worker_settings` as settings. With an
        `engine_build`, the node starts with aiortc and switches to the native media engine after that build.
        A node with an `application` always has an `admin_api`. A process that outlives an error of this constructor must pass
        `undo`, and close that stack after an error. With `retries_ports`, the node keeps trying ports that are taken,
        and starts without them unless `requires_ports`.
        """
        parts = self._parts = NodeComponents(
            settings,
            source,
            worker,
            engine_build,
            application=application,
            undo=undo or AsyncExitStack(),
            retries_ports=retries_ports,
            requires_ports=requires_ports,
        )
        self.name, self.ports, self.disks = parts.name, parts.ports, parts.disks
        self.plane, self.admin_service = parts.plane, parts.admin
        self.gateway, self.side_port = parts.gateway, parts.side_port
        self.cluster, self.rooms, self.other_nodes = parts.cluster, parts.rooms, parts.other_nodes
        self.webhooks, self.spans = parts.webhooks, parts.spans
        self.app_calls, self.relay_doors = parts.app_calls, parts.relay_doors
        self.health, self.recorders = parts.health, parts.recorders
        self.reloader, self.lag, self.load = parts.reloader, parts.lag, parts.load
        self.started = asyncio.Event()
        """Event that is set when `start` has succeeded."""
        self.on_start: Callable[[], Awaitable[None]] | None = None
        """Function that `start` awaits before it binds a port."""
        self.on_close: Callable[[], Awaitable[None]] | None = None
        """Function that `close` awaits after the last call of the application, while the admin API still works."""
        self.on_restart_needed: Callable[[], None] = lambda: None
        """Function that is called when this node is displaced for good, so that only a new SignalingNode can join again."""
        self._standby: asyncio.Task[None] | None = None
        self._voter_files = ExitStack()
        self._voter_thread = DiskThreads(settings.node.state_dir)
        """Thread that opens and closes `_voter_files` in this order, also if the wait for the opening was cancelled."""
        self.has_left_others = False
        """Whether `close` has disconnected this node from other nodes, so that the admin API no longer covers the cluster."""
        self._drain = parts.drain
        self._http_address: tuple[str, int] | None = None
        self._drain_seconds: float | None = None
        self._closes_quickly = False
        self._catch_up_at = 0.0
        self._delivery_seconds = math.inf
        self._continued_rooms = frozenset[str]()
        self._isolate = cache(_ErrorBoundary)
        self._is_closed = False
        self._transition = asyncio.Lock()
        """Lock that `start` and `close` hold, so that `close` waits for both."""
        self._stop, self._stop_at_once = asyncio.Event(), asyncio.Event()

    @property
    def settings(self) -> Settings:
        return self._parts.live.tree

    @property
    def media(self) -> EmbeddedMediaNode | None:
        return self._parts.media

    @property
    def admin_api(self) -> AdminApi | None:
        return self._parts.admin.api

    @property
    def is_alone(self) -> bool:
        """Whether this node knows no other node to which its clients could move."""
        has_members = self.rooms is not None and self.rooms.has_other_nodes
        return not (has_members or self.settings.gateway.alternatives)

    @property
    def gateway_address(self) -> tuple[str, int]:
        return self.gateway.address

    @property
    def http_address(self) -> tuple[str, int]:
        """Address of the side port, which stays known after `close`."""
        return self._http_address or self.side_port.address

    def why_not_ready(self) -> str | None:
        """Return the reason why the node should get no new clients, or None."""
        return self.health.why_not_ready()

    async def start(self, listeners: Sequence[socket.socket] = ()) -> None:
        """Read the key sets, bind all ports and start serving. `listeners` replace the gateway's own listening sockets.

        A new node of a cluster waits a few seconds for its join, and may still refuse clients afterwards (`why_not_ready`).
        Raises StartError, or SettingsError for an invalid key set file. In both cases the node is closed for good.
        """
        async with AsyncExitStack() as on_failure, self._transition, AsyncExitStack() as stack:
            stack.enter_context(self.disks.limiting_waits(GIVE_UP_SECONDS))
            on_failure.push_async_callback(self._close_parts)
            parts, worker = self._parts, self._parts.worker
            if self._is_closed:
                raise StartError("a closed node cannot start again: create a new one")
            if parts.lock is not None:
                parts.lock.reserve_for(self)
                self.plane.catch_up()  # the previous holder of the lock may have changed the stored state
                if worker is None and isinstance(parts.ledger, SqliteBanStorage):
                    parts.ledger.mark_exclusive()
            if self.on_start is not None:
                await self.on_start()
            await parts.key_sets.start()
            has_twin = self.cluster is not None and await self.cluster.find_twin()
            with self.gateway.holding_clients():  # a restarted node would refuse them until it has read its state
                await self._open_ports(listeners)
                if has_twin:
                    self._standby = parts.tasks.start(self._replace_twin(), "standby")
                else:
                    await self.ports.open("cluster", self._start_rooms)
            parts.tasks.start(self.health.run(), "health report")
            if parts.gate is not None and not has_twin and "cluster" not in self.ports.errors:
                await parts.gate.wait_for_join()
            on_failure.pop_all()
        self.started.set()
        self.ports.may_retry.set()
        self.reloader.log_warnings()
        log.info("serving", extra={"node": self.name, "gateway": self.gateway_address, "http": self.http_address})

    async def _open_ports(self, listeners: Sequence[socket.socket]) -> None:
        parts, worker = self._parts, self._parts.worker
        own_port = worker.own_ports[worker.number - 1] if worker and worker.own_ports else None
        await parts.doors.start()
        gateway, http, ports = self.settings.gateway, self.settings.http, self.ports
        if ports.is_enabled:
            listeners = await ports.listen("gateway", gateway.host, gateway.port, self.gateway.move_to)
        elif worker is not None and not listeners:
            listeners = SharedPort(worker).listen(worker.number)
        await self.gateway.start(own_port=own_port, listeners=listeners, shared=worker is not None)
        is_first = worker is None or worker.is_first
        if not (is_first and await ports.open("turn", self._open_turn_port)):
            await parts.turn.start(has_port=False)
        listeners = await ports.listen("http", http.host, http.port, self._move_side_port) if ports.is_enabled else ()
        await self.side_port.start(shared=worker is not None, listeners=listeners)
        self._use_side_port()

    def _move_side_port(self, listeners: Sequence[socket.socket]) -> None:
        self.side_port.move_to(listeners)
        self._use_side_port()

    def _use_side_port(self) -> None:
        worker = self._parts.worker
        self._http_address = self.side_port.address
        if self.settings.http.demo:
            ports = (*worker.side_ports, *worker.own_ports) if worker else (self.http_address[1],)
            self.gateway.allow_page_ports((*ports, self.gateway.address[1]))

    async def _start_rooms(self) -> None:
        """Start all that a copy of a running node must not do: the membership, rooms, and deliveries of events and files."""
        parts = self._parts
        if self.cluster is not None and self.rooms is not None:
            if self.ports.is_enabled and (gossip := self.settings.cluster).port and not gossip.nats:
                await check_gossip_port(gossip.host, gossip.port)
            voter = await self._open_voter(self.cluster)
            await self.cluster.start()
            self.rooms.start(self.cluster, self.plane, self.gateway, parts.admin.handle_request, voter)
            self.rooms.router.on_link_change = partial(parts.pacer.hurry, SETTLING_SECONDS)
            parts.turn.join_cluster()
            parts.tasks.start(self._give_way_to_twin(self.cluster), "displacement")
            parts.tasks.start(warn_of_two_machines(parts.live, self.cluster, self.rooms), "cluster size")
            if self.cluster.keeper.admits_ticketless:
                parts.tasks.start(self.rooms.require_tickets_after_upgrade(parts.live), "admission")
        if self.webhooks is not None:
            await start_event_delivery(self.webhooks, parts.admin.events, self.rooms, parts.other_nodes)
            if (worker := parts.worker) and worker.in_web_server and (state_dir := self.settings.node.state_dir):
                parts.tasks.start(adopt_stopped_workers(self.webhooks, Path(state_dir)), "former workers")
        parts.tasks.start(self._run_timers(LoadSampler(parts)), "session timers")
        parts.tasks.start(self.recorders.run(), "recorders")
        parts.tasks.start(parts.engine_switch.run(), "engine switch")
        parts.tasks.start(parts.address_watcher.run(), "address watcher")
        if parts.certificates is not None:
            parts.tasks.start(parts.certificates.run(), "certificates")
        if "media" in self.ports.errors:
            self.ports.retry("media", self._start_engine)

    async def _open_voter(self, cluster: Membership) -> Voter:
        def reopen() -> Voter:
            self._voter_files.close()
            voter = load_voter(self.settings, self._parts.worker, cluster, is_restart=self._parts.is_restart)
            self._voter_files.callback(voter.close)
            return voter

        return await self._voter_thread.run(reopen)

    async def _replace_twin(self) -> None:
        assert self._parts.gate is not None, "only a node in a cluster has a twin"
        self.health.log_issues()
        await self._parts.gate.wait_for_end_of_twin()
        try:
            async with self._transition:
                await self.ports.open("cluster", self._start_rooms)
        except StartError as error:
            log.error("this node cannot take the place of the process that had its key: %s", error)
            self.on_restart_needed()

    async def _give_way_to_twin(self, cluster: Membership) -> None:
        """Send the clients elsewhere once a twin has taken this node's place. Members never accept this incarnation again."""
        restart_seconds = RESTART_SECONDS
        while cluster.why_displaced() is None:
            if cluster.replacement.is_drain_requested and not self._stop.is_set():
                await self._drain_for_twin(cluster)
                restart_seconds = REPLACEMENT_SECONDS
            else:
                await next_tick(TWIN_SECONDS)
        self.health.log_issues()
        await asyncio.gather(self.gateway.drain(0.0), asyncio.sleep(restart_seconds))
        self.on_restart_needed()

    async def _drain_for_twin(self, cluster: Membership) -> None:
        """Hand over rooms, clients and the vote, and leave the cluster.

        The process must not exit: a platform would restart it with an empty state directory, and it would replace its successor.
        """
        assert self.rooms is not None, "a node in a cluster has a router"
        log.info("a new process with the same key replaces this one (cluster.start_before_stop)")
        await self._drain_before_shutdown()
        await hand_over_vote(self.rooms.router.majority)
        await cluster.leave_for_twin()

    async def become_first_worker(self) -> None:
        """Take over the media engine, the TURN port and the orders of certificates from a worker that has ended."""
        parts = self._parts
        if parts.certificates is not None:
            parts.certificates.is_ordering_process = True
        for group, attempt in (("media", self._start_engine), ("turn", self._open_turn_port)):
            try:
                await self.ports.open(group, attempt)
            except StartError as error:
                self.ports.give_up(group, error)

    async def _start_engine(self) -> None:
        if self.settings.media.embedded and self.media is None:
            self._parts.replace_engine(self.settings.media.engine)
            if self.rooms is not None:
                self.rooms.announce_capacity()
            self._parts.tasks.start(self._parts.address_watcher.run(), "address watcher")

    async def _open_turn_port(self) -> None:
        await self._parts.turn.start(has_port=True)

    async def take_over_vote(self) -> None:
        """Vote for this machine in place of a first worker that has ended. The node's rooms must have started."""
        worker, cluster, rooms = self._parts.worker, self.cluster, self.rooms
        if worker is None or worker.invitation or cluster is None or rooms is None:
            return
        with self._isolate("vote"):
            worker.first_number = worker.number
            rooms.router.majority.take_over_vote(await self._open_voter(cluster))

    async def wait_for_certificate(self) -> None:
        """Return when the gateway has a valid certificate for acme.domain, or at once without this setting.

        The node never gives up, so the wait has no end of its own. The log and a health issue say what is missing.
        """
        if self._parts.certificates is not None:
            await self._parts.certificates.wait_for_certificate()

    def stop(self, at_once: bool = False, *, drain_seconds: float | None = None, delivery_seconds: float = 0.0) -> None:
        """Make `run_until_stopped` drain and return, like SIGTERM. Not thread-safe.

        `drain_seconds` replaces gateway.drain_seconds. `at_once` skips the drain, and limits the wait for the receivers of the
        last events to `delivery_seconds`.
        """
        self._stop.set()
        if drain_seconds is not None:
            self._drain_seconds = drain_seconds
        if at_once:
            self._delivery_seconds = delivery_seconds
            self._stop_at_once.set()

    async def run_until_stopped(
        self, *, heeds_signals: bool = True, heeds_hangup: bool = True, reload_in: ReloadContext = nullcontext
    ) -> None:
        """Serve until SIGTERM or SIGINT, then drain. A second signal ends the drain immediately.

        Without `heeds_signals`, the caller handles these signals and calls `stop`. Without `heeds_hangup`, SIGHUP is left to the
        caller, too. Reloads run inside `reload_in()`.
        """
        loop = asyncio.get_running_loop()
        signals = [signal.SIGTERM, signal.SIGINT] if heeds_signals else []
        for number in signals:
            loop.add_signal_handler(number, lambda: self.stop(at_once=self._stop.is_set()))
        hangup = asyncio.Event()
        if heeds_hangup and self.reloader.has_source:
            loop.add_signal_handler(signal.SIGHUP, hangup.set)
            signals.append(signal.SIGHUP)
        reload_task = asyncio.create_task(self.reloader.run(hangup, reload_in), name="reload")
        try:
            await self._stop.wait()
            if (lock := self._parts.lock) is not None:
                DiskThreads(lock.file).submit(lock.mark_stopping, self)  # `close` waits for this call
            draining = asyncio.create_task(self._drain_before_shutdown(), name="drain")
            second_signal = asyncio.create_task(self._stop_at_once.wait(), name="second signal")
            await asyncio.wait({draining, second_signal}, return_when=asyncio.FIRST_COMPLETED)
            self._closes_quickly = True  # all clients were notified, or the operator does not want to wait
            await cancel_and_wait(draining, second_signal)
        finally:
            reload_task.cancel()
            self._stop.clear()
            self._stop_at_once.clear()
            for number in signals:
                loop.remove_signal_handler(number)

    async def _drain_before_shutdown(self) -> None:
        self.recorders.request_replacements()
        await self._drain.drain_before_shutdown(self._drain_seconds)
        await self.recorders.wait_for_replacements()
        if self.webhooks is not None and self.rooms is not None and self.rooms.has_other_nodes:
            await self.webhooks.wait_for_callback()

    async def reload(self) -> bool:
        """Reload the settings and apply those that can change at runtime. A warning lists those that need a restart.

        Return whether the new settings are valid. If not, the old ones remain and the reason is logged.
        """
        return await self.reloader.reload()

    @property
    def draining(self) -> bool:
        """Whether the node refuses new clients because of a drain. Remains true after the drain until `undrain`."""
        return self._drain.is_on

    async def drain(self, deadline_seconds: float | None = None) -> bool:
        """Refuse new clients and disconnect the others, spread over the deadline (default: gateway.drain_seconds).

        The node remains able to serve, so `undrain` works at any time. A second call restarts the drain with its own deadline.
        Return False if another call has interrupted the drain.
        """
        return await self._drain.drain(deadline_seconds)

    def begin_drain(self, deadline_seconds: float | None) -> None:
        """Start a drain without waiting for its end (admin API)."""
        self._drain.begin(deadline_seconds)

    def undrain(self) -> None:
        """Accept clients again and keep those still connected. Raises ProtocolError wrong_state during a shutdown."""
        self._drain.undrain()

    async def close(self) -> None:
        """Stop everything that this node has started. Further calls only wait for the first one.

        The first error of a part is raised after the last step, and so is a cancellation. A cancellation interrupts the current
        step, unless that step writes to the disk. A disk that hangs causes an OSError, and stays locked until it answers.
        """
        if errors := await self._close_parts():
            raise errors[0]

    async def _close_parts(self) -> list[Exception]:
        """Run all steps of closing once, and log and return their errors."""
        errors: list[Exception] = []

        async def run(part: str, step: Step | None) -> None:
            try:
                if step is not None and (pending := step()) is not None:
                    await pending
            except DiskTimeoutError as error:
                log.error("the node stops without its last writes: %s", error, extra={"part": part})
                errors.append(error)
            except Exception as error:
                log_failure(part, error)
                errors.append(error)

        async with self._transition, AsyncExitStack() as stack:
            if not self._is_closed:
                self._is_closed = True
                stack.enter_context(self.disks.limiting_waits(HANG_SECONDS))
                for part, step in reversed(self._closing_steps().items()):
                    stack.push_async_callback(run, part, step)
        return errors

    def _closing_steps(self) -> dict[str, Step | None]:
        """Return the steps of `close` in their order, by part. Each step must also work for a part that has not started."""
        parts, rooms, webhooks, writer = self._parts, self.rooms, self.webhooks, self._parts.ledger_writer
        patience = QUICK_CLOSE_SECONDS if self._closes_quickly else None
        return {
            "drain": self._drain.close,  # first, so that no new client arrives
            "standby": lambda: cancel_and_wait(self._standby),
            "ports": self.ports.close,
            "recorders": self.recorders.close,  # while their processes can still reach their rooms
            "TURN": parts.turn.close,
            "router": self._leave_rooms,  # before the cluster, which carries its links
            "cluster": self.cluster.close if self.cluster else None,
            "gateway": lambda: self.gateway.close(patience_seconds=patience),
            "doors": parts.doors.close,
            "tasks": lambda: cancel_and_wait(*parts.tasks),
            "application's handlers": parts.app_calls.close,
            "rooms": self._end_rooms,  # once no client, timer or handler can change them
            "media": lambda: self.media.close() if self.media else None,  # a task may have replaced the engine
            "side port": self.side_port.close,
            # Before the ledger closes, which a callback may change through the admin API.
            "last events": self._flush_events,
            "event delivery": webhooks.stop_deliveries if webhooks else None,
            "application": self.on_close,
            "last write": lambda: await_shielded(self._flush_ledger()) if writer else None,
            "votes": lambda: await_shielded(self._voter_thread.run(self._voter_files.close)) if rooms else None,
            "ledger": lambda: await_shielded(writer.close()) if writer else None,
            "key sets": parts.key_sets.close,
            "join authorizer": parts.join_authorizer.close,
            "journal": lambda: await_shielded(webhooks.close(self._continued_rooms.__contains__)) if webhooks else None,
            "spans": self.spans.close if self.spans else None,
            "router's timers": rooms.timers.close if rooms else None,
            # Last, because the next node may open the files at once.
            "locks": lambda: await_shielded(self.disks.run_last(lambda: parts.release_locks(self))),
        }

    async def _leave_rooms(self) -> None:
        if self.rooms is not None:
            self._continued_rooms = self.rooms.replicated
            self.has_left_others |= self.rooms.has_other_nodes
            try:  # the successors may be stopping, too; one that continues a room replaces its records
                self.plane.rule_store.save(self._continued_rooms, is_closing=False)
            finally:
                await self.rooms.stop()

    async def _flush_events(self) -> None:
        if self.webhooks is not None and self._delivery_seconds:
            await self.webhooks.flush(lambda: self._delivery_seconds)

    async def _flush_ledger(self) -> None:
        if unwritten := await self.plane.flush_ledger():
            log.error("saved rooms or records of other nodes could not be stored", extra={"count": unwritten})

    def _end_rooms(self) -> None:
        """Save the state of the rooms that no other node continues, and emit their closing events. No client may be connected."""
        sessions, continued = self.plane.sessions, self._continued_rooms
        names = [name for name in sessions.rooms | sessions.turns.operations if name not in continued]
        rooms = [room for name in names if (room := sessions.find_room(name)) is not None]
        self.plane.rule_store.save(names, is_closing=True)
        for room in rooms:
            self.plane.prepared.open_rooms.release(room.id)
        if self.webhooks is not None:
            self.webhooks.is_shutting_down = True
            for room in rooms:
                sessions.close_room(room, "the node shuts down", is_final=False)
                sessions.turns.finish_operation(room.id)

    def _is_idle(self) -> bool:
        """Return whether the node has no clients, no rooms, and no replicas or media of other nodes' rooms."""
        has_duties = self.rooms is not None and (self.rooms.router.replicas or self.rooms.hosted_media)
        return not (self.gateway.table.sockets or self.plane.sessions.rooms or has_duties)

    async def _run_timers(self, sampler: LoadSampler) -> None:
        """Tick all parts. An idle node mostly just measures its lag and checks for a stall."""
        pacer, rooms, isolate = self._parts.pacer, self.rooms, self._isolate
        ticked_at = time.monotonic()
        pacer.hurry(0.0 if rooms is None else SETTLING_SECONDS)
        while True:
            elapsed, planned = await pacer.wait(is_idle=self._is_idle())
            now, is_idle = time.monotonic(), self._is_idle()
            with isolate("load"):
                self.plane.admission.update_shedding(self.lag.record_tick(elapsed, planned))
            has_work = self.plane.sessions.timers.has_due(now) or (rooms is not None and rooms.router.has_news)
            if is_idle and not (has_work or pacer.is_hurried) and now - ticked_at < IDLE_SECONDS:
                with isolate("stall check"):
                    if rooms is not None:
                        rooms.router.check_stall()
                continue
            period, ticked_at = now - ticked_at, now
            with isolate("load"):
                sampler.record_tick(period, period - elapsed + planned, is_idle=is_idle)
            self._tick_parts(now)

    def _tick_parts(self, now: float) -> None:
        parts, plane, rooms, isolate = self._parts, self.plane, self.rooms, self._isolate
        with isolate("stall check"):
            if rooms is None or rooms.router.may_read():
                with isolate("sessions"):
                    plane.sessions.advance(now)
                    if plane.sessions.timers.take_haste():
                        parts.pacer.hurry()
                with isolate("joins"):
                    plane.messages.finish_waiting_joins()
                with isolate("agents"):
                    parts.agents.tick()
        if rooms is not None:
            with isolate("router"):
                rooms.router.tick()
                rooms.set_load(self.load.announced)
        with isolate("disk"):
            if (hang := self.disks.find_state_hang()) is not None:
                plane.writes.refuse_requests(str(hang.strerror))
        with isolate("relay of names"):
            parts.relay_doors.tick(now)
        with isolate("TURN"):
            parts.turn.tick()
        if now >= self._catch_up_at:
            self._catch_up_at = now + CATCH_UP_SECONDS - TICK_SECONDS
            with isolate("ledger"):
                plane.catch_up()
                plane.sessions.deliver_all()
