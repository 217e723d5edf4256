"""Periodic measurement of a node's resources for its `LoadMeter`. Adds no work to the handling of a message or a packet."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from palaver.observe.cpu_usage import CpuQuotas, QuotaUsage, thread_runnable_seconds, usable_cores
from palaver.observe.load import Resource

if TYPE_CHECKING:
    from palaver.node.parts import NodeParts

SAMPLE_SECONDS: Final = 1.0
"""Interval at which CPU times and the counters of the media engine are read, in seconds."""
TIMER_SLACK_SECONDS: Final = 0.005
"""Delay of a timer that also occurs in an idle process, in seconds."""


class Totals(NamedTuple):
    """Cumulative counters of a node at one moment. Times are in seconds."""

    wall: float
    loop_runnable: float
    loop_stalled: float
    process_cpu: float
    quotas: dict[Path, QuotaUsage]
    media_busy: float
    media_bytes_sent: int


def stalled_seconds(elapsed: float, interval: float) -> float:
    """Estimate for how long the event loop was not waiting, from a timer of `interval` seconds that fired after `elapsed`.

    The timer only shows the part of a stall after its deadline. On average, the part before the deadline is as long.
    """
    late = max(0.0, elapsed - interval - TIMER_SLACK_SECONDS)
    return late + min(late, interval)


def used_shares(before: Totals, after: Totals, cores: int, max_bits_per_second: int) -> dict[Resource, float]:
    """Return the fraction of each resource that was used between two readings."""
    seconds = after.wall - before.wall
    # The scheduler's times miss a process that is stopped, blocked or on a starved virtual machine. Timers miss short turns.
    loop_busy = max(after.loop_runnable - before.loop_runnable, after.loop_stalled - before.loop_stalled)
    quotas = [usage.share_since(before.quotas.get(cgroup, usage), seconds) for cgroup, usage in after.quotas.items()]
    bits_per_second = 8 * (after.media_bytes_sent - before.media_bytes_sent) / seconds
    return {
        "event_loop": loop_busy / seconds,
        "media_thread": (after.media_busy - before.media_busy) / seconds,
        "cpu": max([(after.process_cpu - before.process_cpu) / seconds / cores, *quotas]),
        "bandwidth": bits_per_second / max_bits_per_second if max_bits_per_second else 0.0,
    }


class LoadSampler:
    """Source of a node's load. Must be created after the node has started, and be used only on the thread of its event loop."""

    def __init__(self, node: NodeParts, tick_seconds: float) -> None:
        self._node = node
        self._tick_seconds = tick_seconds
        self._quotas = CpuQuotas()
        self._stalled_seconds = 0.0
        self._totals = self._read_totals()

    def record_tick(self, elapsed: float) -> None:
        """Update the node's load after a timer of `tick_seconds` has fired, `elapsed` seconds after the previous one."""
        node = self._node
        sessions, gateway = node.plane.sessions, node.gateway
        self._stalled_seconds += stalled_seconds(elapsed, self._tick_seconds)
        node.load.record_counts(
            {
                "sessions": len(sessions.sessions) / sessions.settings.limits.sessions,
                "rooms": len(sessions.rooms) / sessions.settings.limits.rooms,
                "connections": len(gateway.table.sockets) / gateway.settings.max_connections,
            }
        )
        if time.monotonic() - self._totals.wall >= SAMPLE_SECONDS:
            before, self._totals = self._totals, self._read_totals()
            shares = used_shares(before, self._totals, usable_cores(), node.live.media.max_bits_per_second)
            node.load.record_rates(shares, self._totals.wall - before.wall)

    def _read_totals(self) -> Totals:
        media = {} if self._node.media is None else self._node.media.stats()
        return Totals(
            wall=time.monotonic(),
            loop_runnable=thread_runnable_seconds(),
            loop_stalled=self._stalled_seconds,
            process_cpu=time.process_time(),
            quotas=self._quotas.read(),
            media_busy=media.get("busyMicros", 0) / 1e6,  # only the native engine has these two counters
            media_bytes_sent=media.get("bytesSent", 0),
        )
