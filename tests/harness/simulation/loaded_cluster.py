"""LoadedCluster: simulated cluster in which work takes time, because each node has one processor.

Signaling, routing, admission and the pace of handshakes are the product's code. The listening socket, the heartbeats of links and
the queue of offers are models. `impatient_clients.py` has the clients.
"""

import heapq
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import count
from typing import Any

from harness.simulation.nodes import ClusterClient, MediaCluster, Node
from harness.simulation.simulated_media import SimulatedMediaNode, VirtualFuture
from harness.simulation.virtual_time import Processor
from palaver.base.net.acceptor import AcceptPace
from palaver.cluster.links.port import SILENCE_SECONDS, NodeIncarnation
from palaver.media.embedded import NEGOTIATION_SHARE_SECONDS
from palaver.node.load_sampler import measure_pressure
from palaver.node.tick_pacer import HURRIED_TICK_SECONDS
from palaver.signaling.ports import MediaEventListener, SdpWithConsumerMids, SfuTransportId

OFFER_TIMEOUT_SECONDS = 10.0


class Cost:
    """Processor time of each kind of work on a real core, in seconds. Rounded from profiles of takeovers and of joins."""

    HANDSHAKE = 550e-6
    """TLS and WebSocket handshake."""
    CLIENT_MESSAGE = 70e-6
    """Reading a client's message and writing the reply, which is the whole cost of a heartbeat."""
    LINK_MESSAGE = 15e-6
    REQUEST = 200e-6
    """Handler of any request but a heartbeat."""
    LOST_CONNECTION = 50e-6
    """Suspending the session of a client whose connection has ended."""
    RESTORED_PARTICIPANT = 170e-6
    REPLICATED_PARTICIPANT = 110e-6
    """One participant in a complete replica."""
    OFFER = 4000e-6


class Socket(ClusterClient):
    """Connection whose client reacts to events, while the test only advances the time."""

    node: LoadedNode

    def __init__(self, node: LoadedNode, on_open: Callable[[Socket], None]) -> None:
        super().__init__(node.cluster, next(node.connections), None, False)
        self.node = node
        self.is_accepted = False
        self.on_open = on_open
        self.on_change: Callable[[], None] = lambda: None
        """Callback for a message from the node, and for the end of the connection."""
        node.cluster.clock.later(0, partial(node.enqueue_connection, self))

    def receive(self, *messages: bytes) -> None:
        def read() -> None:
            self.node.clock.spend(Cost.CLIENT_MESSAGE * len(messages))
            if not self.closing:
                self.node.plane.messages.received_together(self, list(messages))

        self.node.clock.handle_input(partial(self.node.receive_input, read))

    def lose(self, code: int = 1006) -> None:
        def read() -> None:
            if not self.closing:
                self.closing, self.closed = True, (code, "")
                self.node.ended(self, code)

        self.on_open, self.on_change = lambda socket: None, lambda: None
        if self.is_accepted:
            self.node.clock.handle_input(partial(self.node.receive_input, read))
        else:
            self.closed = (code, "")

    def send(self, message: bytes, droppable: bool = False) -> bool:
        is_sent = super().send(message, droppable)
        self.node.write_later(self.notify)
        return is_sent

    def close(self, code: int, reason: str = "") -> None:
        super().close(code, reason)
        self.node.write_later(self.notify)

    def notify(self) -> None:
        self._stage.clock.later(0, lambda: self.on_change())  # the client may replace the callback


class LoadedEngine(SimulatedMediaNode):
    """Media engine whose offers use the node's processor, in the order and with the share of a turn of `EmbeddedMediaNode`."""

    def __init__(self, name: str, events: MediaEventListener, processor: Processor) -> None:
        super().__init__(name, events, processor.later)
        self._processor = processor
        self._ranks: dict[str, int] = {}
        self._waiting: list[tuple[int, int, VirtualFuture]] = []
        self._numbers = count()

    async def accept_offer(self, handle: SfuTransportId, direction: str, sdp: str) -> SdpWithConsumerMids:
        if not self._waiting:
            self._processor.later(0, self._negotiate)
        turn, rank = VirtualFuture(self._later), self._ranks.setdefault(handle.room, len(self._ranks))
        heapq.heappush(self._waiting, (rank, next(self._numbers), turn))
        self._later(OFFER_TIMEOUT_SECONDS, lambda: turn.done() or turn.set_exception(TimeoutError()))
        await turn
        return await super().accept_offer(handle, direction, sdp)

    def _negotiate(self) -> None:
        end = self._processor.now + NEGOTIATION_SHARE_SECONDS
        while self._waiting and self._processor.now < end:
            *_, turn = heapq.heappop(self._waiting)
            if not turn.done():
                self._processor.spend(Cost.OFFER)
                turn.set_result(None)
        if self._waiting:
            self._processor.later(0, self._negotiate)


class LoadedNode(Node):
    clock: Processor

    def __init__(self, stage: LoadedCluster, name: str, life: int) -> None:
        self.cluster = stage
        self.backlog: deque[Socket] = deque()
        """Connections that wait in the kernel."""
        self.pace = AcceptPace()
        self._is_accepting = False
        self._ticked_at = stage.now
        super().__init__(stage, name, life)
        self.memory_links.handle_input = self.clock.handle_input
        self._charge_for_signaling()

    def _read_work_clock(self) -> float:
        return self.clock.now

    def _charge_for_signaling(self) -> None:
        plane, sender, spend = self.plane, self.router.replica_sender, self.clock.spend
        rooms = self.router.rooms
        call_handler, continue_room, replicate = plane.router.call_handler, rooms.continue_room, sender._replicate
        suspend, received = plane.sessions.suspend, self.router.received

        def charged_reading(member: NodeIncarnation, messages: list[bytes]) -> None:
            spend(Cost.LINK_MESSAGE * len(messages))
            received(member, messages)

        def charged_handler(message: Any) -> Any:
            spend(0.0 if message.method == "heartbeat" else Cost.REQUEST)
            return call_handler(message)

        def charged_suspension(*arguments: Any) -> float:
            spend(Cost.LOST_CONNECTION)
            return suspend(*arguments)

        def charged_records(participants: Iterable[Any]) -> Iterator[Any]:
            for participant in participants:
                spend(Cost.RESTORED_PARTICIPANT)
                yield participant

        def charged_takeover(snapshot: Any, *arguments: Any, participants: Any = None, **options: Any) -> None:
            records = charged_records(snapshot.participants if participants is None else participants)
            continue_room(snapshot, *arguments, participants=records, **options)

        def charged_replication(room: Any, state: Any, **options: Any) -> None:
            spend(0.0 if state.room else Cost.REPLICATED_PARTICIPANT * len(room.participants))
            replicate(room, state, **options)

        self.router.received = charged_reading
        plane.router.call_handler, rooms.continue_room = charged_handler, charged_takeover
        plane.sessions.suspend, sender._replicate = charged_suspension, charged_replication

    def _tick(self) -> None:
        """Do the work of `LoadSampler` before that of the timers."""
        if not self.runs:
            return
        elapsed, self._ticked_at = self.clock.now - self._ticked_at, self.clock.now
        self.cluster.clock.later(SILENCE_SECONDS, partial(self._check_silence, self._ticked_at))
        roster = self.router.roster
        self.pressure = measure_pressure(
            roster,
            delay=elapsed - HURRIED_TICK_SECONDS,
            has_waiting_connections=self.pace.take_backlog(),
            is_media_overloaded=False,
            memory=0.0,
        )
        super()._tick()
        roster.set_status(delays_resumes=self.plane.delays_resumes)
        self._accept_soon()

    def _check_silence(self, ticked_at: float) -> None:
        """Let the members close their links if the node's timers have not run since, because heartbeats need a timer, too."""
        if self.runs and self._ticked_at == ticked_at:
            for way in [*self.memory_links.ways.values()]:
                self.cluster.network.end(way.back, gives_up=True)

    def enqueue_connection(self, socket: Socket) -> None:
        if self.runs or self.unread is not None:
            self.backlog.append(socket)
            self._accept_soon()
        else:
            socket.closed = (1006, "")
            socket.notify()

    def _accept_soon(self) -> None:
        if self.backlog and self.runs and not self._is_accepting:
            self._is_accepting = True
            self.clock.handle_input(self._accept)

    def _accept(self) -> None:
        self._is_accepting, began = False, self.clock.now
        accepted, allowed = 0, self.pace.begin_turn(began)
        while self.backlog and accepted < allowed:
            socket = self.backlog.popleft()
            if socket.closed is None or not self.pace.is_behind:
                accepted += 1
                self.clock.handle_input(partial(self._shake_hands, socket))
        if accepted < allowed:
            self.pace.record_empty(accepted)
        else:
            self.pace.record_backlog(began)
        self._accept_soon()

    def _shake_hands(self, socket: Socket) -> None:
        self.clock.spend(Cost.HANDSHAKE)
        if socket.closed is None:
            socket.is_accepted = True
            self.clients.append(socket)
            self.plane.messages.connected(socket)
            self.write_later(partial(self.cluster.clock.later, 0, lambda: socket.on_open(socket)))


class LoadedCluster(MediaCluster):
    """Cluster whose nodes have one processor each. Work takes time from the call of `slow_down`."""

    node_class = LoadedNode
    nodes: dict[str, LoadedNode]
    delay = (0.0005, 0.0005)

    def __init__(self, *names: str, **options: Any) -> None:
        self._processors: dict[str, Processor] = {}
        super().__init__(*names, **options)

    def slow_down(self, factor: float) -> None:
        """Make the running nodes `factor` times slower than a real core, so that fewer people keep them as busy."""
        for node in self.nodes.values():
            node.clock.slowdown = factor
            node.pace = AcceptPace()  # the previous one has adapted to the previous speed

    def clock_at(self, name: str) -> Processor:
        self._processors[name] = Processor(self.clock)
        return self._processors[name]

    def engine_at(self, name: str, events: MediaEventListener) -> LoadedEngine:
        return LoadedEngine(name, events, self._processors[name])

    def stop(self, name: str) -> None:
        super().stop(name)
        self._processors[name].suspend()

    def resume(self, name: str, clients_first: bool = False) -> None:
        super().resume(name, clients_first)
        self._processors[name].resume()

    def kill(self, name: str, with_machine: bool = False) -> None:
        super().kill(name, with_machine)
        self._processors[name].suspend()
        for socket in (*self.nodes[name].clients, *self.nodes[name].backlog):
            socket.closed = socket.closed or (1006, "")
            socket.notify()
