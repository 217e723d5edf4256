"""Requests for debugging and tests: pings, trace events and fault injection."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from palaver.base.construction import part_of_node
from palaver.protocol import events
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.diagnostics import ChaosInject, ChaosInjectResult, DebugPing, DebugPingResult, TraceEvent
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.rooms.fault_injection import MAX_ACTIVE, Fault
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.signaling.admission import require_grant
from palaver.signaling.message import HandlerMethod, Message
from palaver.signaling.ports import RoomDirectory
from palaver.signaling.stream_router import StreamRouter

log = logging.getLogger(__name__)

_CLOSE_CODES: Final = {
    "killSession": CloseCode.STATE_GAP,
    "slowConsumer": CloseCode.SLOW_CONSUMER,
    "drain": CloseCode.SHUTDOWN,
}


@part_of_node("node.router.route(message)")
@dataclass(eq=False, repr=False, kw_only=True)
class DiagnosticsHandler:
    """Handler of `debugPing`, `traceEvent` and `chaosInject`."""

    sessions: SessionManager
    streams: StreamRouter
    directory: RoomDirectory
    settings: LiveSettings
    node: str
    clock: Callable[[], float]
    wall: Callable[[], float]
    drain: Callable[[float], None]
    """Function that makes the node fail the health checks of load balancers for some seconds."""

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {"debugPing": self.debug_ping, "traceEvent": self.trace_event, "chaosInject": self.chaos_inject}

    def debug_ping(self, message: Message, params: DebugPing) -> DebugPingResult:
        """Return the node's load and the room's owner. With the grant `diag`, include the time spent at each node, in µs."""
        session, room = message.session, message.session.room
        owner, epoch = (None, None) if room is None else (self.directory.owner(room.id)[0], room.log.epoch)
        path = []
        if session.claims is not None and session.claims.grants.diag:
            path.append({"node": self.node, "micros": round((self.clock() - message.now) * 1e6)})
            if params.target == "media" and room is not None and session.participant is not None:
                name = room.media.node_name(session.participant) or self.streams.choose_node(room.id).node
                path.append({"node": name, "micros": 0})
        load = {"rooms": len(self.sessions.rooms), "sessions": len(self.sessions.sessions)}
        return DebugPingResult(int(self.wall() * 1000), owner, epoch, load, path)

    def trace_event(self, message: Message, params: TraceEvent) -> Empty:
        """Publish a trace event in the room or, with the grant `diag`, subscribe to such events."""
        room, participant = message.room_and_participant
        if params.subscribe is not None:
            require_grant(message.session.claims, "diag")
            participant.trace_subscription = (frozenset(params.subscribe), message.now + params.ttl_s)
            room.trace_subscribers[participant.peer] = participant
            return EMPTY
        if params.name is None:
            raise ProtocolError(
                "invalid_params", "specify the name of the event, or subscribe to events", path="$.name"
            )
        subscribers = frozenset(
            subscriber.peer
            for subscriber in room.trace_subscribers.values()
            if subscriber.trace_subscription is not None
            and subscriber.trace_subscription[1] > message.now
            and not subscriber.trace_subscription[0].isdisjoint({params.name, "*"})
        )
        if subscribers:
            peer = room.dispatcher.visible_actor(participant.peer)
            event = events.Trace(peer, params.name, params.t, params.attributes or {}, params.traceparent)
            room.notify(event, to=subscribers)
        return EMPTY

    def chaos_inject(self, message: Message, params: ChaosInject) -> ChaosInjectResult:
        """Inject a fault for tests, if settings and token allow that. Faults are logged and end automatically."""
        room, participant = message.room_and_participant
        if not self.settings.diagnostics.chaos:
            raise ProtocolError(
                "forbidden", "fault injection is disabled on this node (diagnostics.chaos)", need="chaos"
            )
        require_grant(message.session.claims, "chaos")
        faults = self.sessions.faults
        if len(faults.active) >= MAX_ACTIVE:
            raise ProtocolError(
                "limit", f"at most {MAX_ACTIVE} faults can be active at once", limit=ExceededLimit("faults", MAX_ACTIVE)
            )
        fault = Fault(
            id=self.sessions.new_id("f"),
            kind=params.fault,
            scope=params.scope,
            session=message.session.session_id,
            room=room.id,
            until=message.now + params.ttl_s,
            probability=params.p,
            delay_ms=params.ms,
        )
        log.warning(
            "fault injected",
            extra={"fault": fault.kind, "scope": fault.scope, "id": fault.id, "by": participant.identity},
        )
        faults.inject(fault)
        self._apply_immediate_effects(fault, params.ttl_s, message)
        return ChaosInjectResult(fault.id, int((self.wall() + params.ttl_s) * 1000))

    def _apply_immediate_effects(self, fault: Fault, ttl: float, message: Message) -> None:
        """Apply the one-time effects of an injected fault: drain the node, or close media transports or WebSockets.

        The caller's own WebSocket is closed only after the reply.
        """
        code = _CLOSE_CODES.get(fault.kind)
        message.work = len(self.sessions.sessions)
        if fault.kind == "drain" and fault.scope == "node":
            self.drain(ttl)
        for session in self.sessions.get_active_sessions():
            if not fault.applies_to(session) or session.room is None or session.participant is None:
                continue
            if fault.kind == "mediaFail":
                for handle in self.streams.get_transport_for_session(session.session_id):
                    session.room.media.disconnect_transport(session.participant, handle.transport)
            elif code is not None and session is message.session:
                message.close_after_reply = (code, f"chaos: {fault.kind}")
            elif code is not None and session.sink is not None:
                session.sink.close(code, f"chaos: {fault.kind}")
