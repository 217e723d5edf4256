"""Rooms of a node: the signaling layer, the sources of its decisions, and its view of the cluster."""

import asyncio
import logging
import os
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

from palaver.admin import AdminApi
from palaver.base.tasks import await_shielded
from palaver.base.ticks import TICK_SECONDS
from palaver.base.version import VERSION
from palaver.cluster import Vitals
from palaver.features.catalog import register_features
from palaver.features.leases.feature import Leases
from palaver.http import KeySets
from palaver.node.admin_nodes import LinkedClusterAdminClient
from palaver.node.app_calls import RecentCalls
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.join_gate import JoinGate
from palaver.node.lifecycle import Close, Start, Step, Tick
from palaver.node.media_host import EngineStarter
from palaver.node.membership import create_membership
from palaver.node.room_directory import ClusterRoomDirectory, SingleNodeRoomDirectory
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.storage import Storage
from palaver.node.worker_handoff import WorkerHandoff
from palaver.observe import BackgroundSpanExporter
from palaver.records.ledger import SqliteBanStorage
from palaver.rooms.turns import TurnScheduler
from palaver.signaling.plane import SignalingPlane
from palaver.signaling.ports import MediaNode
from palaver.webhooks.join_authorizer import JoinAuthorizer

log = logging.getLogger(__name__)

CATCH_UP_SECONDS: Final = 0.25
"""Longest interval at which a node with clients looks for other workers' stored changes and a corrected clock, in seconds."""
RANDOM_BLOCK_BYTES: Final = 4096


class RandomBytePool:
    """Buffered `entropy` for a SignalingPlane, which saves a system call per id. Must not be shared by processes after a fork."""

    def __init__(self, source: Callable[[int], bytes] = os.urandom) -> None:
        self._source = source
        self._block = b""
        self._used = 0

    def __call__(self, count: int) -> bytes:
        start, end = self._used, self._used + count
        if end > len(self._block):
            self._block = self._source(max(count, RANDOM_BLOCK_BYTES))
            start, end = 0, count
        self._used = end
        return self._block[start:end]


class Signaling:
    """Signaling layer with all that it asks. `rooms`, `cluster`, `other_nodes` and `gate` exist only in a cluster."""

    def __init__(self, runtime: Runtime, storage: Storage, engines: EngineStarter, undo: AsyncExitStack) -> None:
        self._runtime, self._storage = runtime, storage
        live, settings, name, worker = runtime.live, runtime.live.tree, runtime.name, runtime.worker
        application = runtime.embedding.callbacks
        self.join_authorizer = JoinAuthorizer(lambda: live.auth, None if application is None else application.on_join)
        self.key_sets = KeySets(settings.auth)
        self.spans = BackgroundSpanExporter(settings.tracing, name) if settings.tracing.endpoint else None
        if self.spans is not None:
            undo.push_async_callback(self.spans.close)
        self.handoff = self.rooms = rooms = None
        self.media_nodes: dict[str, MediaNode] = {}
        self.directory = SingleNodeRoomDirectory(name, time.time)
        if settings.cluster.enabled:
            self.handoff = WorkerHandoff(worker, settings.gateway) if worker and worker.inboxes else None
            app = () if application is None else application.description
            self.rooms = rooms = RoomRouterDriver(engines.start_first, self.handoff, settings, worker, app)
            self.media_nodes = rooms.media_nodes
            self.directory = ClusterRoomDirectory(name, time.time, rooms.forwarding)
        self.plane = self._create_plane(rooms, expects_media=engines.is_at_other_worker)
        self.cluster = self.other_nodes = self.gate = None
        if rooms is not None:
            is_new = bool(worker and worker.invitation)
            self.cluster = create_membership(settings, name, self.vitals, is_new=is_new, worker=worker)
            self.other_nodes = LinkedClusterAdminClient(rooms, self.cluster, self.plane.sessions, worker)
            self.gate = JoinGate(settings, worker, self.cluster, rooms)
        self.door_api = AdminApi(
            (),
            self.plane.sessions.deliver_all,
            self.other_nodes,
            wide_names=settings.doors.livekit,
            why_unavailable=None if self.gate is None else self.gate.reason_for_operators,
        )
        """Room operations for the application and for other protocols. `create_admin` adds the operations."""
        self.continued_rooms = frozenset[str]()
        """Rooms that other nodes continue after this one has left the cluster."""
        self.has_left_others = False
        """Whether closing has disconnected this node from other nodes, so that the admin API no longer covers the cluster."""
        self._catch_up_at = 0.0

    def _create_plane(self, rooms: RoomRouterDriver | None, *, expects_media: bool) -> SignalingPlane:
        runtime, storage = self._runtime, self._storage
        forwarding = None if rooms is None else rooms.forwarding

        async def wait_for_media_node[T](answer: Awaitable[T]) -> T:
            async with asyncio.timeout(runtime.live.media.answer_seconds):
                return await answer

        plane = SignalingPlane(
            runtime.live.tree,
            node=runtime.name,
            version=VERSION,
            directory=self.directory,
            media=self.media_nodes,
            ledger=storage.ledger,
            disk_writer=storage.ledger_writer,
            why_not_durable=runtime.embedding.why_not_durable,
            clock=time.monotonic,
            wall=time.time,
            entropy=RandomBytePool().__call__,  # a bound method is faster to call than an object
            spawn=partial(runtime.tasks.start, name="request"),
            observer=None if storage.webhooks is None else storage.webhooks.observe,
            tracer=self.spans,
            forwarding=forwarding,
            within=wait_for_media_node,
            join_policy=self.join_authorizer,
            refetch_keys=self.key_sets.refresh_for_unknown_key,
            simulate_drain=runtime.drain_state.fail_health_checks_for,
            expects_media=expects_media,
            new_future=lambda: asyncio.get_running_loop().create_future(),
            turns=TurnScheduler(
                time.perf_counter,
                lambda call: asyncio.get_running_loop().call_soon(call),
                lambda: forwarding is None or forwarding.may_read(),
            ),
        )
        register_features(plane, forwarding, runtime.app_calls.run, RecentCalls().run_once)
        if storage.is_restart:
            plane.sessions.features.get(Leases).reservations.mark_restarted()
        return plane

    def vitals(self) -> Vitals:
        """Return the figures that gossip spreads about this node."""
        load = round(1_000 * max(self._runtime.load.shares.values()))
        return Vitals(load, len(self.plane.sessions.sessions), self._runtime.drain_state.is_on)

    def steps(self) -> Iterator[Step]:
        plane, storage = self.plane, self._storage
        if isinstance(storage.ledger, SqliteBanStorage):
            yield Step(Start.CLAIM, "ledger", plane.catch_up)  # the previous holder of the lock may have changed it
            if self._runtime.worker is None:
                yield Step(Start.CLAIM, "ledger", storage.ledger.mark_exclusive)
        yield Step(Start.PREPARE, "key sets", partial(self.key_sets.start, plane.set_published_keys))
        yield Step(Tick.ROOMS, "sessions", self._advance_sessions)
        yield Step(Tick.ROOMS, "joins", plane.messages.finish_waiting_joins)
        if (rooms := self.rooms) is not None and self.cluster is not None:
            yield Step(Tick.NODE, "router", lambda: rooms.tick(self._runtime.load.announced))
            yield Step(Close.LEAVE, "router", partial(self._leave_rooms, rooms))
            yield Step(Close.LEAVE, "cluster", self.cluster.close)  # after the router, whose links it carries
            yield Step(Close.FREE, "router's timers", rooms.timers.close)
        yield Step(Tick.NODE, "disk", self._check_disk)
        yield Step(Tick.NODE, "ledger", self._catch_up)
        yield Step(Close.END_ROOMS, "rooms", self._end_rooms)
        if storage.ledger_writer is not None:
            yield Step(Close.WRITE, "last write", lambda: await_shielded(self._flush_ledger()))
        yield Step(Close.FREE, "key sets", self.key_sets.close)
        yield Step(Close.FREE, "join authorizer", self.join_authorizer.close)
        if self.spans is not None:
            yield Step(Close.FREE, "spans", self.spans.close)

    def _advance_sessions(self) -> None:
        # The time from before the check for a stall, so that a stall since then lets no grace period end.
        self.plane.sessions.advance(self._runtime.pacer.ticked_at)
        if self.plane.sessions.timers.take_haste():
            self._runtime.pacer.hurry()

    def _check_disk(self) -> None:
        if (hang := self._storage.disks.find_state_hang()) is not None:
            self.plane.writes.refuse_requests(str(hang.strerror))

    def _catch_up(self) -> None:
        if (now := time.monotonic()) >= self._catch_up_at:
            self._catch_up_at = now + CATCH_UP_SECONDS - TICK_SECONDS
            self.plane.catch_up()
            self.plane.sessions.deliver_all()

    async def _leave_rooms(self, rooms: RoomRouterDriver) -> None:
        self.continued_rooms = rooms.replicated
        self.has_left_others |= rooms.has_other_nodes
        try:  # the successors may be stopping, too; one that continues a room replaces its records
            self.plane.rule_store.save(self.continued_rooms, is_closing=False)
        finally:
            await rooms.stop()

    def _end_rooms(self) -> None:
        """Save the state of the rooms that no other node continues, and emit their closing events. No client may be connected."""
        sessions, webhooks = self.plane.sessions, self._storage.webhooks
        names = [name for name in sessions.rooms | sessions.turns.operations if name not in self.continued_rooms]
        rooms = [room for name in names if (room := sessions.find_room(name)) is not None]
        self.plane.rule_store.save(names, is_closing=True)
        for room in rooms:
            self.plane.prepared.open_rooms.release(room.id)
        if webhooks is not None:
            webhooks.begin_shutdown()
            for room in rooms:
                sessions.close_room(room, "the node shuts down", is_final=False)
                sessions.turns.finish_operation(room.id)

    async def _flush_ledger(self) -> None:
        if unwritten := await self.plane.flush_ledger():
            log.error("saved rooms or records of other nodes could not be stored", extra={"count": unwritten})
