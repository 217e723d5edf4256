"""Simulated links with real heartbeats, dormancy and alarms. A plain MemoryNetwork only simulates the resulting timeouts."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from random import Random
from typing import Any
from unittest.mock import patch

from harness.simulation.memory_links import MemoryLinks, MemoryNetwork, _Direction, _Parcel
from harness.simulation.nodes import Cluster
from harness.simulation.virtual_time import VirtualTime
from palaver.cluster.links import liveness
from palaver.cluster.links.liveness import LinkMonitor, Liveness
from palaver.cluster.links.port import HEARTBEAT_SECONDS, SILENCE_SECONDS, is_timed_out


class HeartbeatNetwork(MemoryNetwork):
    """Network whose processes drive a LinkMonitor as `ClusterLinks` does."""

    def __init__(self, clock: VirtualTime, chance: Random, **options: Any) -> None:
        super().__init__(clock.later, chance, **options)
        self.clock = clock
        self.earlier: set[str] = set()
        """Ids of the nodes whose release knows no dormancy."""
        self.monitors: dict[MemoryLinks, LinkMonitor] = {}
        self.packets = 0
        self._phases = Random(chance.random())
        self._received: Counter[_Direction] = Counter()

    @property
    def dormant_links(self) -> int:
        return sum(link.is_dormant for monitor in self.monitors.values() for link in monitor.links.values()) // 2

    def join(self, node: str, life: int) -> MemoryLinks:
        process = super().join(node, life)
        self.monitors[process] = LinkMonitor(node, lambda: self.clock.now)
        self._later(self._phases.uniform(0, HEARTBEAT_SECONDS), partial(self._tick, process))
        return process

    def end(self, way: _Direction, is_complete: bool = False, gives_up: bool = False) -> None:
        if way.is_linked:
            del self.monitors[way.source].links[way.target.me.node]
        super().end(way, is_complete, gives_up)

    def _tick(self, process: MemoryLinks) -> None:
        if not process.is_awake:
            process.missed.append(partial(self._tick, process))
            return
        monitor = self.monitors[process]
        for node, link in [*monitor.links.items()]:
            way = process.ways[node]
            link.tick()
            if is_timed_out(link.silent_ticks, SILENCE_SECONDS):
                self.end(way, gives_up=True)
            elif link.is_heartbeat_due:
                self._send_parcel(way, _Parcel())
        monitor.tick()
        self._later(HEARTBEAT_SECONDS, partial(self._tick, process))

    def _send_parcel(self, way: _Direction, parcel: _Parcel) -> None:
        self.packets += 1
        super()._send_parcel(way, parcel)

    def _report_linked(self, way: _Direction) -> None:
        here, there = way.target, way.source.me
        self.monitors[here].links[there.node] = Liveness(
            send=partial(MemoryLinks.send, here, there),
            count_messages=lambda: way.back.sent_messages + self._received[way],
            knows_dormancy=self.earlier.isdisjoint([here.me.node, there.node]),
        )
        super()._report_linked(way)

    def _report_received(self, way: _Direction, messages: list[bytes]) -> None:
        monitor = self.monitors[way.target]
        link = monitor.links[way.source.me.node]
        link.hear(self.clock.now)
        self._received[way] += len(messages)
        if others := monitor.take_messages(link, messages):
            super()._report_received(way, others)

    def _watch(self, way: _Direction) -> None:
        """Do nothing, because missing heartbeats end the link."""


def create_heartbeat_network(cluster: Cluster, chance: Random) -> HeartbeatNetwork:
    return HeartbeatNetwork(cluster.clock, chance, delay=cluster.delay)


@contextmanager
def dormancy_in_small_clusters() -> Iterator[None]:
    """Let the links of simulated clusters become dormant from four nodes on, and sooner than in the product."""
    limits = {"FEW_LINKS": 2, "NEIGHBOURS": 1, "IDLE_TICKS": 1, "AWAKE_TICKS": 5, "ALARM_TICKS": 2}
    with patch.object(Cluster, "create_network", create_heartbeat_network), patch.multiple(liveness, **limits):
        yield
