"""Life cycle of a node, from start to shutdown. The module `wiring` creates its parts."""

from __future__ import annotations

import asyncio
import logging
import signal
import socket
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, nullcontext
from typing import TYPE_CHECKING, Final

from palaver.admin import AdminApi
from palaver.errors import StartError
from palaver.ledger import SqliteBanStorage
from palaver.node.engine_switch import EngineBuild
from palaver.node.event_delivery import start_event_delivery
from palaver.node.load_sampler import LoadSampler
from palaver.node.reload import ReloadContext
from palaver.node.shared_port import SharedPort
from palaver.node.wiring import TICK_SECONDS as TICK_SECONDS
from palaver.node.wiring import NodeComponents
from palaver.settings import Settings, Worker
from palaver.tasks import cancel_and_wait
from palaver.webhooks.callbacks import ApplicationCallbacks

if TYPE_CHECKING:
    from palaver.media import EmbeddedMediaNode

log = logging.getLogger(__name__)

CATCH_UP_SECONDS: Final = 0.25
"""Interval at which a worker looks for changes in the shared file, in seconds. Its links bring them sooner."""
QUICK_CLOSE_SECONDS: Final = 0.2
"""Timeout for closing handshakes after a drain or a second stop signal, in seconds."""


class SignalingNode:
    """Complete node: WebSocket gateway, signaling, media node, and the HTTP port for health checks, metrics and the admin API.

    Call `await start()`, then `await run_until_stopped()`, then `await close()`. SIGTERM, SIGINT and `stop` start a drain, and a
    second signal ends it immediately. SIGHUP reloads the settings. Raises StartError if the node cannot be created.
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
    ) -> None:
        """Create a node that has not started yet.

        `source` loads the settings for a `reload`. It is called in a thread and raises SettingsError. `worker` is set
        for one of several workers on a port. In this case, pass the result of `worker_settings` as settings. With an
        `engine_build`, the node starts with aiortc and switches to the native media engine after that build.
        A node with an `application` always has an `admin_api`. A process that outlives an error of this constructor must pass
        `undo`, and close that stack after an error.
        """
        parts = self._parts = NodeComponents(
            settings, source, worker, engine_build, application=application, undo=undo or AsyncExitStack()
        )
        self.name = parts.name
        self.plane, self.admin_service = parts.plane, parts.admin
        self.gateway, self.side_port = parts.gateway, parts.side_port
        self.cluster, self.rooms = parts.cluster, parts.rooms
        self.webhooks, self.spans = parts.webhooks, parts.spans
        self.health, self.recorders = parts.health, parts.recorders
        self.reloader, self.lag, self.load = parts.reloader, parts.lag, parts.load
        self.started = asyncio.Event()
        """Event that is set when `start` has succeeded."""
        self.on_start: Callable[[], Awaitable[None]] | None = None
        """Function that `start` awaits before it binds a port."""
        self.on_close: Callable[[], Awaitable[None]] | None = None
        """Function that `close` awaits after the last call of the application, while the admin API still works."""
        self.has_left_others = False
        """Whether `close` has disconnected this node from other nodes, so that the admin API no longer covers the cluster."""
        self._drain = parts.drain
        self._http_address: tuple[str, int] | None = None
        self._drain_seconds: float | None = None
        self._background_tasks: list[asyncio.Task[None]] = []
        self._closes_quickly = False
        self._awaits_delivery = True
        self._has_ended_rooms = False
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

        Raises StartError, or SettingsError for an invalid key set file. In both cases everything is stopped again.
        """
        try:
            parts = self._parts
            if parts.lock is not None:
                parts.lock.reserve_for(self)
                self.plane.catch_up()  # the previous holder of the lock may have changed the stored state
                if parts.worker is None and isinstance(parts.ledger, SqliteBanStorage):
                    parts.ledger.mark_exclusive()
            if self.on_start is not None:
                await self.on_start()
            await parts.key_sets.start()
            worker = parts.worker
            own_port = worker.own_ports[worker.number - 1] if worker and worker.own_ports else None
            await parts.doors.start()
            if worker is not None and not listeners:
                listeners = SharedPort(worker).listen(worker.number)
            await self.gateway.start(own_port=own_port, listeners=listeners, shared=worker is not None)
            await parts.turn.start(has_port=worker is None or worker.is_first)
            await self.side_port.start(shared=worker is not None)
            self._http_address = self.side_port.address
            if self.settings.http.demo:
                ports = (*worker.side_ports, *worker.own_ports) if worker else (self.http_address[1],)
                self.gateway.allow_page_ports((*ports, self.gateway.address[1]))
            if self.cluster is not None:
                await self.cluster.start()
                if self.rooms is not None:
                    self.rooms.start(self.cluster, self.plane, self.gateway, parts.admin.handle_request)
                    parts.turn.join_cluster()
            if self.webhooks is not None:
                await start_event_delivery(self.webhooks, parts.admin.events, self.rooms)
        except BaseException:
            await self.close()
            raise
        self._background_tasks = [
            asyncio.create_task(self._run_timers(), name="session timers"),
            asyncio.create_task(self.health.run(), name="attention"),
            asyncio.create_task(self.recorders.run(), name="recorders"),
            asyncio.create_task(parts.engine_switch.run(), name="engine switch"),
            asyncio.create_task(parts.address_watcher.run(), name="address watcher"),
        ]
        if parts.certificates is not None:
            self._background_tasks.append(asyncio.create_task(parts.certificates.run(), name="certificates"))
        self.started.set()
        self.reloader.log_warnings()
        log.info("serving", extra={"node": self.name, "gateway": self.gateway_address, "http": self.http_address})

    async def become_first_worker(self) -> None:
        """Take over the media engine, the TURN port and the orders of certificates from a worker that has ended."""
        parts = self._parts
        if parts.certificates is not None:
            parts.certificates.is_ordering_process = True
        try:
            if self.rooms is not None and self.settings.media.embedded and self.media is None:
                parts.replace_engine(self.settings.media.engine)
                self.rooms.announce_capacity()
                self._background_tasks.append(asyncio.create_task(parts.address_watcher.run(), name="address watcher"))
            await parts.turn.start(has_port=True)
        except StartError as error:
            log.error("this worker cannot replace the first worker: %s", error)

    async def wait_for_certificate(self) -> None:
        """Return when the gateway has a valid certificate for acme.domain, or at once without this setting.

        The node never gives up, so the wait has no end of its own. The log and a health issue say what is missing.
        """
        if self._parts.certificates is not None:
            await self._parts.certificates.wait_for_certificate()

    def stop(self, at_once: bool = False, *, drain_seconds: float | None = None) -> None:
        """Make `run_until_stopped` drain and return, like SIGTERM. Not thread-safe.

        `at_once` skips the drain, and the wait for the receivers of events. `drain_seconds` replaces gateway.drain_seconds.
        """
        self._stop.set()
        if drain_seconds is not None:
            self._drain_seconds = drain_seconds
        if at_once:
            self._awaits_delivery = False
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
            lock = self._parts.lock
            marking = None if lock is None else loop.run_in_executor(None, lock.mark_stopping, self)
            draining = asyncio.create_task(self._drain_before_shutdown(), name="drain")
            second_signal = asyncio.create_task(self._stop_at_once.wait(), name="second signal")
            await asyncio.wait({draining, second_signal}, return_when=asyncio.FIRST_COMPLETED)
            self._closes_quickly = True  # all clients were notified, or the operator does not want to wait
            await cancel_and_wait(draining, second_signal)
            if marking is not None:
                await marking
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
        """Stop everything that this node has started. Further calls have no effect."""
        parts = self._parts
        self._drain.close()
        await self.recorders.close()
        await parts.turn.close()
        replicated = frozenset[str]() if self.rooms is None else self.rooms.replicated
        if self.rooms is not None:
            self.has_left_others |= self.rooms.has_other_nodes
            await self.rooms.stop()
        if self.cluster is not None:
            await self.cluster.close()
        await self.gateway.close(patience_seconds=QUICK_CLOSE_SECONDS if self._closes_quickly else None)
        await parts.doors.close()
        for task in self._background_tasks:
            task.cancel()
        await asyncio.gather(parts.tasks.close(), *self._background_tasks, return_exceptions=True)
        await parts.app_calls.close()
        self._end_rooms(replicated)
        if self.media is not None:
            await self.media.close()
        await self.side_port.close()
        if self.webhooks is not None:  # before the ledger closes, which a callback may change through the admin API
            if self._awaits_delivery:
                await self.webhooks.flush(lambda: self._awaits_delivery)
            await self.webhooks.stop_deliveries()
        if self.on_close is not None:
            await self.on_close()
        if parts.ledger_writer is not None:
            if unwritten := await self.plane.flush_ledger():
                log.error("saved rooms or records of other nodes could not be stored", extra={"count": unwritten})
            await parts.ledger_writer.close()
        await parts.key_sets.close()
        await parts.join_authorizer.close()
        if self.webhooks is not None:
            await self.webhooks.close(replicated.__contains__)
        if self.spans is not None:
            await self.spans.close()
        if self.rooms is not None:
            self.rooms.timers.close()
        parts.release_locks(self)

    def _end_rooms(self, continued: frozenset[str]) -> None:
        """Save the rules of the rooms that no other node continues, and emit their closing events. No client may be connected."""
        if self._has_ended_rooms:
            return
        self._has_ended_rooms, sessions = True, self.plane.sessions
        names = [name for name in sessions.rooms | sessions.turns.operations if name not in continued]
        rooms = [room for name in names if (room := sessions.find_room(name)) is not None]
        self.plane.saved_rooms.save(rooms)
        if self.webhooks is not None:
            self.webhooks.is_shutting_down = True
            for room in rooms:
                sessions.close_room(room, "the node shuts down", is_final=False)
                sessions.turns.finish_operation(room.id)

    async def _run_timers(self) -> None:
        sampler = LoadSampler(self._parts, TICK_SECONDS)
        before = catch_up_at = time.monotonic()
        while True:
            await asyncio.sleep(TICK_SECONDS)
            now = time.monotonic()
            elapsed, before = now - before, now
            self.plane.admission.update_overload(self.lag.record_tick(elapsed))
            try:
                sampler.record_tick(elapsed)
                if self.rooms is None or self.rooms.router.may_read():
                    self.plane.sessions.advance(now)
                    self.plane.messages.finish_waiting_joins()
                    self._parts.agents.tick()
                if self.rooms is not None:
                    self.rooms.router.tick()
                    self.rooms.set_load(self.load.announced)
                self._parts.turn.tick()
                if self._parts.worker is not None and now >= catch_up_at:
                    catch_up_at = now + CATCH_UP_SECONDS
                    self.plane.catch_up()
                    self.plane.sessions.deliver_all()
            except Exception:
                log.exception("session timers failed")
