"""Life cycle of a node, from start to shutdown. The module `wiring` creates its subsystems, which bring their own steps."""

import asyncio
import logging
import signal
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import AsyncExitStack, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Final

from palaver.admin import AdminApi
from palaver.base.storage.disk_access import GIVE_UP_SECONDS, HANG_SECONDS
from palaver.base.tasks import cancel_and_wait
from palaver.base.ticks import next_tick
from palaver.errors import StartError
from palaver.node.cluster_rooms import hand_over_vote
from palaver.node.clustering import Clustering
from palaver.node.embedding import STANDALONE, Embedding
from palaver.node.engine_switch import EngineBuild
from palaver.node.lifecycle import Close, Lifecycle, Start, Step
from palaver.node.main_loop import MainLoop
from palaver.node.membership import Membership
from palaver.node.operations import Operations
from palaver.node.reload import ReloadContext
from palaver.node.subsystems.runtime import Runtime
from palaver.node.wiring import create_parts
from palaver.settings import Settings, Worker

if TYPE_CHECKING:
    from palaver.media import EmbeddedMediaNode

log = logging.getLogger(__name__)

TWIN_SECONDS: Final = 0.5
"""Interval at which a node checks whether another process claims its place, in seconds."""
RESTART_SECONDS: Final = 1.0
"""Minimum time from a displacement to the restart, in seconds, which bounds the rate of restarts."""
REPLACEMENT_SECONDS: Final = 30.0
"""Time that a new process gets to join after this one has drained for it, in seconds. This node then restarts as a standby."""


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
        embedding: Embedding = STANDALONE,
        undo: AsyncExitStack | None = None,
    ) -> None:
        """Create a node that has not started yet.

        `source` loads the settings for a `reload`. It is called in a thread and raises SettingsError. `worker` is set
        for one of several workers on a port. In this case, pass the result of `worker_settings` as settings. With an
        `engine_build`, the node starts with aiortc and switches to the native media engine after that build.
        A process that outlives an error of this constructor must pass `undo`, and close that stack after an error.
        """
        runtime = Runtime(settings, worker, embedding)
        parts = self._parts = create_parts(runtime, engine_build, undo or AsyncExitStack())
        self._operations = operations = Operations(parts, source)
        self._clustering = Clustering(parts, operations.admin.handle_request)
        subsystems = (*vars(parts).values(), operations, self._clustering)
        self._lifecycle = Lifecycle([self._steps, *(subsystem.steps for subsystem in subsystems)], runtime.tasks)

        self.name, self.ports, self.disks = runtime.name, runtime.ports, parts.storage.disks
        self.plane, self.admin_service = parts.plane, operations.admin
        self.gateway, self.side_port = parts.gateway, operations.side_port
        self.cluster, self.rooms, self.other_nodes = parts.cluster, parts.rooms, parts.signaling.other_nodes
        self.webhooks, self.spans = parts.events.webhooks, parts.signaling.spans
        self.app_calls, self.relay_doors = runtime.app_calls, parts.doors.relay
        self.health, self.recorders = runtime.health, parts.recording.recorders
        self.reloader, self.lag, self.load = operations.reloader, runtime.lag, runtime.load
        self.started = asyncio.Event()
        """Event that is set when `start` has succeeded."""
        self.on_restart_needed: Callable[[], None] = lambda: None
        """Function that is called when this node is displaced for good, so that only a new SignalingNode can join again."""
        self._standby: asyncio.Task[None] | None = None
        self._tasks, self._stop, self._drain = runtime.tasks, runtime.stop, parts.clients.drain
        self._is_closed = False
        self._transition = asyncio.Lock()
        """Lock that `start` and `close` hold, so that `close` waits for both."""

    @property
    def settings(self) -> Settings:
        return self._parts.live.tree

    @property
    def media(self) -> EmbeddedMediaNode | None:
        return self._parts.media.engine

    @property
    def admin_api(self) -> AdminApi | None:
        return self.admin_service.api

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
        return self._operations.http_address

    @property
    def has_left_others(self) -> bool:
        """Whether `close` has disconnected this node from other nodes, so that the admin API no longer covers the cluster."""
        return self._parts.signaling.has_left_others

    def reserve_state_directory(self) -> None:
        """Keep other nodes of this process from the state directory before `start` does. Raises StateDirectoryInUse."""
        self._parts.storage.reserve()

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
            if self._is_closed:
                raise StartError("a closed node cannot start again: create a new one")
            await self._lifecycle.start(Start.CLAIM)
            if (on_start := self._parts.runtime.embedding.on_start) is not None:
                await on_start()
            await self._lifecycle.start(Start.PREPARE)
            has_twin = self.cluster is not None and await self.cluster.find_twin()
            with self.gateway.holding_clients():  # a restarted node would refuse them until it has read its state
                await self._parts.clients.listen(listeners)
                await self._lifecycle.start(Start.LISTEN)
                if has_twin:
                    self._standby = self._tasks.start(self._replace_twin(), "standby")
                else:
                    await self._start_rooms()
            self._tasks.start(self.health.run(), "health report")
            if (gate := self._parts.signaling.gate) is not None and not has_twin and "cluster" not in self.ports.errors:
                await gate.wait_for_join()
            on_failure.pop_all()
        self.started.set()
        self.ports.may_retry.set()
        self.reloader.log_warnings()
        log.info("serving", extra={"node": self.name, "gateway": self.gateway_address, "http": self.http_address})

    def _steps(self) -> Iterator[Step]:
        yield Step(Start.RUN, "session timers", lambda: MainLoop(self._parts, self._lifecycle).run())
        if self.cluster is not None:
            yield Step(Start.RUN, "displacement", partial(self._give_way_to_twin, self.cluster))
        yield Step(Close.REFUSE, "standby", lambda: cancel_and_wait(self._standby))
        if (on_close := self._parts.runtime.embedding.on_close) is not None:
            yield Step(Close.END_APPLICATION, "application", on_close)

    async def _start_rooms(self) -> None:
        """Start all that a copy of a running node must not do: the membership, rooms, and deliveries of events and files."""
        await self.ports.open("cluster", partial(self._lifecycle.start, Start.JOIN, Start.SERVE, Start.RUN))

    async def _replace_twin(self) -> None:
        gate = self._parts.signaling.gate
        assert gate is not None, "only a node in a cluster has a twin"
        self.health.log_issues()
        await gate.wait_for_end_of_twin()
        try:
            async with self._transition:
                await self._start_rooms()
        except StartError as error:
            log.error("this node cannot take the place of the process that had its key: %s", error)
            self.on_restart_needed()

    async def _give_way_to_twin(self, cluster: Membership) -> None:
        """Send the clients elsewhere once a twin has taken this node's place. Members never accept this incarnation again."""
        restart_seconds = RESTART_SECONDS
        while cluster.why_displaced() is None:
            if cluster.replacement.is_drain_requested and not self._stop.is_made.is_set():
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
        await self._lifecycle.start(Start.BECOME_FIRST)

    async def take_over_vote(self) -> None:
        """Vote for this machine in place of a first worker that has ended. The node's rooms must have started."""
        await self._clustering.take_over_vote()

    async def wait_for_certificate(self) -> None:
        """Return when the gateway has a valid certificate for acme.domain, or at once without this setting.

        The node never gives up, so the wait has no end of its own. The log and a health issue say what is missing.
        """
        if (certificates := self._parts.clients.certificates) is not None:
            await certificates.wait_for_certificate()

    def stop(self, at_once: bool = False, *, drain_seconds: float | None = None, delivery_seconds: float = 0.0) -> None:
        """Make `run_until_stopped` drain and return, like SIGTERM. Not thread-safe.

        `drain_seconds` replaces gateway.drain_seconds. `at_once` skips the drain, and limits the wait for the receivers of the
        last events to `delivery_seconds`.
        """
        self._stop.make(at_once, drain_seconds, delivery_seconds)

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
            loop.add_signal_handler(number, lambda: self.stop(at_once=self._stop.is_made.is_set()))
        hangup = asyncio.Event()
        if heeds_hangup and self.reloader.has_source:
            loop.add_signal_handler(signal.SIGHUP, hangup.set)
            signals.append(signal.SIGHUP)
        reload_task = asyncio.create_task(self.reloader.run(hangup, reload_in), name="reload")
        try:
            await self._stop.is_made.wait()
            self._parts.storage.announce_stop()
            await self._stop.wait_for_drain(asyncio.create_task(self._drain_before_shutdown(), name="drain"))
        finally:
            reload_task.cancel()
            self._stop.clear()
            for number in signals:
                loop.remove_signal_handler(number)

    async def _drain_before_shutdown(self) -> None:
        self.recorders.request_replacements()
        await self._drain.drain_before_shutdown(self._stop.drain_seconds)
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
        async with self._transition:
            if self._is_closed:
                return []
            self._is_closed = True
            with self.disks.limiting_waits(HANG_SECONDS):
                return await self._lifecycle.close()
