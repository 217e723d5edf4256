"""Ports at which clients reach a node, and the drain that sends them elsewhere."""

import socket
from collections.abc import Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from palaver.gateway import ClientGateway
from palaver.node.drain import NodeDrain
from palaver.node.lifecycle import Close, Start, Step, Tick
from palaver.node.machine_drain import MachineDrain
from palaver.node.shared_port import SharedPort
from palaver.node.subsystems.media import Media
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.signaling import Signaling
from palaver.node.turn import TurnDriver

if TYPE_CHECKING:
    from palaver.gateway.certificates.manager import CertificateManager

QUICK_CLOSE_SECONDS: Final = 0.2
"""Timeout for closing handshakes after a drain or a second stop signal, in seconds."""


class Clients:
    """Gateway with its certificates, the TURN server, and the drain."""

    def __init__(self, runtime: Runtime, signaling: Signaling, media: Media) -> None:
        self._runtime = runtime
        live, settings, worker = runtime.live, runtime.live.tree, runtime.worker
        plane, rooms, gate = signaling.plane, signaling.rooms, signaling.gate
        self.gateway = ClientGateway(
            settings.gateway,
            plane.messages,
            token_in_query=settings.auth.token_in_query,
            anonymous_origins=settings.anonymous.origins,
            is_ready=lambda: runtime.health.why_not_ready() is None,
            why_unavailable=None if gate is None else gate.reason_for_clients,
            report_refusal=plane.record_gateway_refusal,
            may_read=None if rooms is None else rooms.forwarding.may_read,
            may_write=None if rooms is None else rooms.forwarding.may_write,
            sends_keepalives=lambda: not plane.sessions.faults.active,  # they would hide a partition
            may_defer_routine=True,
            log_in=runtime.embedding.log_in,
            is_mounted=runtime.embedding.is_mounted,
            ticket_secrets=-1 if worker is None else worker.ticket_secrets,
        )
        self.certificates: CertificateManager | None = None
        if settings.acme.domain:
            from palaver.gateway.certificates import manager  # imports cryptography's X.509

            self.certificates = manager.CertificateManager(settings, worker, self.gateway)
        self.turn = TurnDriver(
            live=live,
            worker=worker,
            plane=plane,
            gateway=self.gateway,
            cluster=signaling.cluster,
            rooms=rooms,
            media=lambda: media.engine,
        )
        self.drain = NodeDrain(
            state=runtime.drain_state,
            settings=live,
            sessions=plane.sessions,
            gateway=self.gateway,
            rooms=rooms,
            end_allocations=self.turn.drain,
            spawn=partial(runtime.tasks.start, name="drain"),
        )
        self.machine_drain = None
        if signaling.handoff is not None:
            self.machine_drain = MachineDrain(live, self.drain, signaling.handoff, lambda: len(plane.sessions.sessions))

    def steps(self) -> Iterator[Step]:
        """Yield all steps but `listen`, which has an argument and precedes them in `Start.LISTEN`."""
        yield Step(Start.LISTEN, "TURN", self._start_turn)
        if self.certificates is not None:
            yield Step(Start.RUN, "certificates", self.certificates.run)
            yield Step(Start.BECOME_FIRST, "certificates", self.certificates.take_over_orders)
        yield Step(
            Start.BECOME_FIRST, "TURN", partial(self._runtime.ports.open_or_give_up, "turn", self._open_turn_port)
        )
        yield Step(Tick.NODE, "TURN", self.turn.tick)
        yield Step(Close.REFUSE, "drain", self.drain.close)
        yield Step(Close.STOP_SERVICES, "TURN", self.turn.close)
        patience = QUICK_CLOSE_SECONDS if self._runtime.stop.has_ended_drain else None
        yield Step(Close.DISCONNECT, "gateway", partial(self.gateway.close, patience_seconds=patience))

    async def listen(self, listeners: Sequence[socket.socket]) -> None:
        """Start the gateway. `listeners` replace its own listening sockets."""
        settings, worker, ports = self._runtime.live.gateway, self._runtime.worker, self._runtime.ports
        own_port = worker.own_ports[worker.number - 1] if worker and worker.own_ports else None
        if ports.is_enabled:
            listeners = await ports.listen("gateway", settings.host, settings.port, self.gateway.move_to)
        elif worker is not None and not listeners:
            listeners = SharedPort(worker).listen(worker.number)
        await self.gateway.start(own_port=own_port, listeners=listeners, shared=worker is not None)

    async def _start_turn(self) -> None:
        worker = self._runtime.worker
        is_first = worker is None or worker.is_first
        if not (is_first and await self._runtime.ports.open("turn", self._open_turn_port)):
            await self.turn.start(has_port=False)

    async def _open_turn_port(self) -> None:
        await self.turn.start(has_port=True)
