"""All that a node offers to its operator: the admin API, the side port with its probes and metrics, and reloads."""

import socket
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from palaver.http import SidePortHttpServer
from palaver.http.side_port import PROBE_LAG_SECONDS
from palaver.node.admin import create_admin
from palaver.node.health_checks import find_issues
from palaver.node.lifecycle import Close, Start, Step
from palaver.node.metrics import metric_sources, side_port_sources
from palaver.node.reload import SettingsReloader
from palaver.node.wiring import NodeParts
from palaver.observe import MetricsExporter
from palaver.settings import Settings


class Operations:
    """Components that read or change the whole node. `source` loads the settings for a reload."""

    def __init__(self, node: NodeParts, source: Callable[[], Settings] | None) -> None:
        self._runtime, self._gateway = node.runtime, node.gateway
        settings, health, lag = node.live.tree, node.runtime.health, node.runtime.lag
        self.admin = create_admin(node)
        exporter = MetricsExporter(metric_sources(node))
        self.side_port = SidePortHttpServer(
            settings=settings.http,
            ready=health.why_not_ready,
            exporter=exporter,
            page_config=node.doors.page_config,
            admin=self.admin.api,
            remark=health.summary,
            is_late=lambda: lag.seconds > PROBE_LAG_SECONDS,
            gateway=node.gateway,
            worker=node.runtime.worker,
            in_cluster=settings.cluster.enabled,
        )
        for name, metrics in side_port_sources(node, self.side_port).items():
            exporter.add(name, metrics)
        self.reloader = SettingsReloader(node, self.side_port, source)
        health.watch(partial(find_issues, node, self.side_port, self.reloader))
        self._http_address: tuple[str, int] | None = None

    @property
    def http_address(self) -> tuple[str, int]:
        """Address of the side port, which stays known after closing."""
        return self._http_address or self.side_port.address

    def steps(self) -> Iterator[Step]:
        yield Step(Start.LISTEN, "side port", self._open_side_port)
        yield Step(Close.STOP_SERVERS, "side port", self.side_port.close)

    async def _open_side_port(self) -> None:
        http, ports = self._runtime.live.tree.http, self._runtime.ports
        listeners = await ports.listen("http", http.host, http.port, self._move_side_port) if ports.is_enabled else ()
        await self.side_port.start(shared=self._runtime.worker is not None, listeners=listeners)
        self._use_side_port()

    def _move_side_port(self, listeners: Sequence[socket.socket]) -> None:
        self.side_port.move_to(listeners)
        self._use_side_port()

    def _use_side_port(self) -> None:
        worker = self._runtime.worker
        self._http_address = self.side_port.address
        if self._runtime.live.tree.http.demo:
            ports = (*worker.side_ports, *worker.own_ports) if worker else (self.http_address[1],)
            self._gateway.allow_page_ports((*ports, self._gateway.address[1]))
