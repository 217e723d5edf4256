"""Loop that ticks the subsystems of a started node, and samples its load."""

import time
from typing import Final

from palaver.node.lifecycle import ErrorBoundary, Lifecycle, Tick
from palaver.node.load_sampler import LoadSampler
from palaver.node.tick_pacer import SETTLING_SECONDS
from palaver.node.wiring import NodeParts

IDLE_SECONDS: Final = 0.9
"""Time after which an idle node ticks its parts although no timer is due and no member has sent anything, in seconds."""


class MainLoop:
    """Source of a node's ticks. An idle node mostly just measures its lag and checks for a stall."""

    def __init__(self, node: NodeParts, lifecycle: Lifecycle) -> None:
        self._plane, self._rooms, self._gateway = node.plane, node.rooms, node.gateway
        self._pacer, self._lag = node.runtime.pacer, node.runtime.lag
        self._sampler = LoadSampler(node)
        self._tick_rooms, self._tick_node = lifecycle.ticker(Tick.ROOMS), lifecycle.ticker(Tick.NODE)

    def _is_idle(self) -> bool:
        """Return whether the node has no clients, no rooms, and no replicas or media of other nodes' rooms."""
        has_duties = self._rooms is not None and (self._rooms.router.replicas or self._rooms.hosted_media)
        return not (self._gateway.table.sockets or self._plane.sessions.rooms or has_duties)

    async def run(self) -> None:
        pacer, plane, rooms = self._pacer, self._plane, self._rooms
        load, stall_check = ErrorBoundary("load"), ErrorBoundary("stall check")
        ticked_at = time.monotonic()
        pacer.hurry(0.0 if rooms is None else SETTLING_SECONDS)
        while True:
            elapsed, planned = await pacer.wait(is_idle=self._is_idle())
            now, is_idle = time.monotonic(), self._is_idle()
            with load:
                plane.admission.update_shedding(self._lag.record_tick(elapsed, planned))
            has_work = plane.sessions.timers.has_due(now) or (rooms is not None and rooms.router.has_news)
            if is_idle and not (has_work or pacer.is_hurried) and now - ticked_at < IDLE_SECONDS:
                with stall_check:
                    if rooms is not None:
                        rooms.router.check_stall()
                continue
            period, ticked_at = now - ticked_at, now
            with load:
                self._sampler.record_tick(period, period - elapsed + planned, is_idle=is_idle)
            with stall_check:
                if rooms is None or rooms.router.may_read():
                    self._tick_rooms()
            self._tick_node()
