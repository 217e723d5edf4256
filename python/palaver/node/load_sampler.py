"""Periodic measurement of a node's resources for its `LoadMeter`, and for the admission of clients and recorders.

Adds no work to the handling of a message or a packet.
"""

import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from palaver.base.net.cpu_usage import CpuQuotas, QuotaUsage, thread_runnable_seconds, usable_cores
from palaver.node.overload import ReportedCause
from palaver.observe.child_processes import CHILDREN, ChildUsage
from palaver.observe.load import Resource, update_average
from palaver.observe.memory_usage import MemoryGauge, available_bytes
from palaver.recording.capacity import NodeUsage
from palaver.signaling.plane import NodePressure

if TYPE_CHECKING:
    from palaver.cluster.rooms.roster import NodeRoster
    from palaver.node.wiring import NodeParts

SAMPLE_SECONDS: Final = 1.0
"""Interval at which CPU times and the counters of the media engine are read, in seconds."""
IDLE_SAMPLE_SECONDS: Final = 3.0
"""Interval of these readings while the node has no rooms and less than LOW_LOAD_PERCENT, in seconds."""
LOW_LOAD_PERCENT: Final = 10
TIMER_SLACK_SECONDS: Final = 0.005
"""Delay of a timer that also occurs in an idle process, in seconds."""
SATURATED_SECONDS: Final = 0.02
"""Delay of the timer from which the event loop counts as fully used, in seconds."""
LATE_SECONDS: Final = 0.2
"""Delay of the timer from which the event loop counts as behind, in seconds."""
MIN_DROPS_PER_SECOND: Final = 10
"""Rate of datagrams that the kernel drops from which the operator is told. Codecs conceal a few."""
MAX_BACKGROUND_LOAD: Final = 0.5
"""CPU load up to which mixers and uploaders count. They yield to calls, so they must not make a node full."""


class Totals(NamedTuple):
    """Cumulative counters of a node at one moment. Times are in seconds."""

    wall: float
    loop_runnable: float
    loop_stalled: float
    process_cpu: float
    quotas: dict[Path, QuotaUsage]
    media_busy: float
    media_bytes_sent: int
    is_media_overloaded: bool = False
    overloaded_threads: int = 0
    shed_packets: int = 0
    socket_drops: int = 0
    turn_busy: float = 0.0
    turn_bytes_sent: int = 0
    children: ChildUsage = ChildUsage()


def stalled_seconds(elapsed: float, interval: float) -> float:
    """Estimate for how long the event loop was not waiting, from a timer of `interval` seconds that fired after `elapsed`.

    The timer only shows the part of a stall after its deadline. On average, the part before the deadline is as long.
    """
    late = max(0.0, elapsed - interval - TIMER_SLACK_SECONDS)
    return late + min(late, interval)


def cpu_share(before: Totals, after: Totals, cores: int, workers: int = 1) -> float:
    """Return the fraction of the cores or of a quota that was used between two readings, without background processes.

    Each of the machine's other `workers` is assumed to spend as much on recorders as this one.
    """
    seconds = after.wall - before.wall
    recorders = after.children.live_seconds - before.children.live_seconds
    background = after.children.background_seconds - before.children.background_seconds
    quotas = [
        usage._replace(cpu_seconds=usage.cpu_seconds - background).share_since(
            before.quotas.get(cgroup, usage), seconds
        )
        for cgroup, usage in after.quotas.items()
    ]
    return max([(after.process_cpu - before.process_cpu + workers * recorders) / seconds / cores, *quotas])


def _cores_within_quotas(totals: Totals, cores: int) -> float:
    return min([cores, *(usage.cores for usage in totals.quotas.values())])


def used_shares(before: Totals, after: Totals, cores: int, max_bits_per_second: int) -> dict[Resource, float]:
    """Return the fraction of each resource that was used between two readings."""
    seconds = after.wall - before.wall
    # The scheduler's times miss a process that is stopped, blocked or on a starved virtual machine. Timers miss short turns.
    loop_busy = max(after.loop_runnable - before.loop_runnable, after.loop_stalled - before.loop_stalled)
    cpu = cpu_share(before, after, cores)
    background_seconds = after.children.background_seconds - before.children.background_seconds
    background = background_seconds / seconds / _cores_within_quotas(after, cores)
    turn_bytes = max(0, after.turn_bytes_sent - before.turn_bytes_sent)  # a restarted thread counts from 0
    bits_per_second = 8 * (after.media_bytes_sent - before.media_bytes_sent + turn_bytes) / seconds
    return {
        "event_loop": loop_busy / seconds,
        "media_thread": max(after.media_busy - before.media_busy, after.turn_busy - before.turn_busy) / seconds,
        "cpu": max(cpu, min(cpu + background, MAX_BACKGROUND_LOAD)),
        "bandwidth": bits_per_second / max_bits_per_second if max_bits_per_second else 0.0,
    }


def media_causes(before: Totals, after: Totals) -> list[ReportedCause]:
    """Return the kinds of overload from which the node's own calls have suffered between two readings."""
    causes: list[ReportedCause] = ["media_thread"] if after.overloaded_threads else []
    if after.socket_drops - before.socket_drops >= MIN_DROPS_PER_SECOND * (after.wall - before.wall):
        causes.append("socket_drops")
    return causes


def measure_pressure(
    roster: NodeRoster | None,
    *,
    delay: float,
    has_waiting_connections: bool,
    is_media_overloaded: bool,
    memory: float,
) -> NodePressure:
    """Combine a node's own measurements with those of its members.

    `delay` is the time by which the node's tick is late, in seconds. A node without a cluster has no `roster`.
    """
    has_lost_node = does_member_delay = False
    if roster is not None:
        statuses = roster.statuses.values()
        media = [status.is_media_overloaded for status in statuses if status.media_capacity]
        is_media_overloaded = bool(media) and all(media)
        has_lost_node = roster.expects_resumes()
        does_member_delay = any(status.delays_resumes for status in statuses)
    return NodePressure(
        is_saturated=delay >= SATURATED_SECONDS,
        is_late=delay >= LATE_SECONDS,
        has_waiting_connections=has_waiting_connections,
        has_lost_node=has_lost_node,
        does_member_delay_resumes=does_member_delay,
        is_media_overloaded=is_media_overloaded,
        memory=memory,
    )


class LoadSampler:
    """Source of a node's load. Must be created after the node has started, and be used only on the thread of its event loop."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._quotas = CpuQuotas()
        self._stalled_seconds = 0.0
        self._totals = self._read_totals()
        self._media_causes: list[ReportedCause] = []
        self._workers = 1 if node.runtime.worker is None else max(1, len(node.runtime.worker.side_ports))
        self._memory = MemoryGauge(workers=self._workers)
        self._cpu = 0.0
        """Moving average of `cpu_share`."""
        self._memory.read(0)
        self._update_recording_capacity()

    def record_tick(self, elapsed: float, planned: float, *, is_idle: bool) -> None:
        """Update load and admission after a timer of `planned` seconds has fired, `elapsed` seconds after the previous one."""
        node = self._node
        sessions, gateway = node.plane.sessions, node.gateway
        self._stalled_seconds += stalled_seconds(elapsed, planned)
        pressure = self._pressure(elapsed - planned)
        node.plane.update_pressure(pressure)
        if pressure.is_saturated or node.plane.is_behind or node.plane.admission.overload or node.plane.admission.joins:
            node.runtime.pacer.hurry()
        node.runtime.load.record_overload(bool(node.plane.admission.overload), elapsed)
        if node.rooms is not None:
            node.rooms.router.roster.set_status(
                delays_resumes=node.plane.delays_resumes, is_media_overloaded=self._totals.is_media_overloaded
            )
        node.runtime.load.record_counts(
            {
                "sessions": len(sessions.sessions) / sessions.settings.limits.sessions,
                "rooms": len(sessions.rooms) / sessions.settings.limits.rooms,
                "connections": len(gateway.table.sockets) / gateway.settings.max_connections,
            }
        )
        is_low = is_idle and node.runtime.load.current.percent < LOW_LOAD_PERCENT
        if time.monotonic() - self._totals.wall >= (IDLE_SAMPLE_SECONDS if is_low else SAMPLE_SECONDS):
            before, self._totals = self._totals, self._read_totals()
            shares = used_shares(before, self._totals, usable_cores(), node.live.media.max_bits_per_second)
            node.runtime.load.record_rates(shares, self._totals.wall - before.wall)
            occupants = len(sessions.sessions) + (0 if node.media.engine is None else node.media.engine.transport_count)
            node.runtime.load.record_counts(
                {"memory": self._memory.read(occupants, self._totals.children.memory_bytes)}
            )
            cpu = cpu_share(before, self._totals, usable_cores(), self._workers)
            self._cpu = update_average(self._cpu, cpu, self._totals.wall - before.wall)
            self._update_recording_capacity()
            self._media_causes = media_causes(before, self._totals)
        self._report_overload(elapsed)

    def _update_recording_capacity(self) -> None:
        node = self._node
        if node.live.recording.folder:
            node.recording.recorders.usage = NodeUsage(
                cores=_cores_within_quotas(self._totals, usable_cores()) / self._workers,
                cpu=self._cpu,
                busiest_thread=max(node.runtime.load.shares["event_loop"], node.runtime.load.shares["media_thread"]),
                is_overloaded=bool(node.plane.admission.overload),
                memory=self._memory.usages,
                available_bytes=available_bytes(),
            )

    def _report_overload(self, elapsed: float) -> None:
        admission = self._node.plane.admission
        self._node.runtime.overload.record(
            time.monotonic(),
            elapsed,
            [*admission.overload, *self._media_causes],
            has_waiting_joins=bool(admission.joins),
            totals={
                "held_joins": admission.joins.held.total(),
                "refused_joins": admission.joins.refused.total(),
                "shed_packets": self._totals.shed_packets,
                "socket_drops": self._totals.socket_drops,
            },
        )

    def _pressure(self, delay: float) -> NodePressure:
        node = self._node
        return measure_pressure(
            None if node.rooms is None else node.rooms.router.roster,
            delay=delay,
            has_waiting_connections=node.gateway.take_backlog(),
            is_media_overloaded=self._totals.is_media_overloaded,
            memory=node.runtime.load.shares["memory"],
        )

    def _read_totals(self) -> Totals:
        media = {} if self._node.media.engine is None else self._node.media.engine.stats()
        turn = self._node.clients.turn.stats
        return Totals(
            wall=time.monotonic(),
            loop_runnable=thread_runnable_seconds(),
            loop_stalled=self._stalled_seconds,
            process_cpu=time.process_time(),
            quotas=self._quotas.read(),
            media_busy=media.get("busyMicros", 0) / 1e6,  # only the native engine has these two counters
            media_bytes_sent=media.get("bytesSent", 0),
            is_media_overloaded=media.get("overloadedShards", 0) >= media.get("shards", 1),
            overloaded_threads=media.get("overloadedShards", 0),
            shed_packets=media.get("videoPacketsShed", 0),
            socket_drops=media.get("socketDrops", 0),
            turn_busy=0.0 if turn is None else turn["busy_seconds"],
            turn_bytes_sent=0 if turn is None else turn["bytes"]["to_client"],
            children=CHILDREN.read(),
        )
