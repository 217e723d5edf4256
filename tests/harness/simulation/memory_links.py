"""MemoryNetwork: simulated links between nodes in one process.

The caller provides time and randomness, so the same seed and the same PYTHONHASHSEED give the same history:

    network = MemoryNetwork(later, random.Random(7))
    links = network.join("a", life=1)
    links.listen(listener)  # before time advances

Exceptions of a listener propagate to the caller that advances the clock.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from palaver.cluster.links.port import (
    HEARTBEAT_SECONDS,
    MAX_QUEUED_BYTES,
    SILENCE_SECONDS,
    CallLater,
    LinkListener,
    NodeIncarnation,
    check_size,
)

if TYPE_CHECKING:  # passed in by the caller
    from random import Random

DIAL_SECONDS: Final = (0.01, 0.1)
"""Range of the delay before two processes establish a link, in seconds."""
SYSTEM_BYTES: Final = 1 << 20
"""Size of the simulated socket buffers per direction, in bytes."""

# msgspec's hash includes the address of the class, so the order of a set of members would differ from process to process. With
# this hash, the order depends only on PYTHONHASHSEED.
NodeIncarnation.__hash__ = lambda member: hash(member.node)  # type: ignore[method-assign, assignment]


class MemoryNetwork:
    """Processes and the network between them. Every two running processes that can reach each other get a link."""

    def __init__(
        self,
        later: CallLater,
        chance: Random,
        *,
        delay: tuple[float, float] = (0.0002, 0.002),
        max_waiting: int = MAX_QUEUED_BYTES,
    ) -> None:
        """`delay` is the range of packet delays in seconds."""
        self._later = later
        self._chance = chance
        self._delay = delay
        self.fixed_delays: dict[tuple[str, str], float] = {}
        """Packet delays that replace the random ones, in seconds, by the node ids of sender and receiver."""
        self.max_waiting = max_waiting
        self.sent_messages = 0
        self._processes: dict[str, MemoryLinks] = {}
        """Latest process of each node."""
        self._heard: dict[_Direction, None] = {}
        """Directions with an active receiver, in the order of creation (a dict as an ordered set)."""
        self._cuts: set[tuple[str, str]] = set()

    def join(self, node: str, life: int) -> MemoryLinks:
        """Start a process of a node, and kill its previous one. Raises ValueError unless `life` has increased."""
        before = self._processes.get(node)
        if before is not None:
            if life <= before.me.life:
                raise ValueError(f"node {node} has had life {before.me.life}: {life} is no later one")
            self.kill(before.me)
        process = self._processes[node] = MemoryLinks(self, NodeIncarnation(node, life))
        self._dial_all(process)
        return process

    # --- faults ---

    def kill(self, member: NodeIncarnation) -> None:
        """Kill a process. Its buffered data still arrive, then the others get `unlinked`."""
        if process := self._stop(member):
            for way in process.ways.values():
                self._send_parcel(way, _Parcel(ends=True))

    def lose_machine(self, member: NodeIncarnation) -> None:
        """Lose a machine. Its data in flight are lost, and the others get `unlinked` after the silence timeout."""
        if process := self._stop(member):
            process.is_lost = True
            self._notice_silence()

    def stall(self, member: NodeIncarnation) -> None:
        """Suspend a process, which then neither receives nor sends. The others close the link after the silence timeout."""
        if process := self._running(member):
            process.is_stalled = True
            self._notice_silence()

    def resume(self, member: NodeIncarnation) -> None:
        """Continue a suspended process. It receives everything that has arrived meanwhile."""
        process = self._running(member)
        if process is None or not process.is_stalled:
            return
        process.is_stalled = False
        self._notice_silence()
        for way in list(process.ways.values()):
            self.push(way)
            self._deliver(way.back)
            if way.back.is_quiet:
                self._watch(way.back)
        missed, process.missed = process.missed, []
        for call in missed:
            call()
        self._dial_all(process)

    def cut(self, a: NodeIncarnation, b: NodeIncarnation, *, one_way: bool = False) -> None:
        """Block the packets between two nodes, or only those from `a` to `b`. Also applies to their later lives."""
        self._cuts.add((a.node, b.node))
        if not one_way:
            self._cuts.add((b.node, a.node))
        self._notice_silence()

    def heal(self, a: NodeIncarnation, b: NodeIncarnation) -> None:
        """Remove a cut in both directions. Held packets of surviving links arrive."""
        self._cuts -= {(a.node, b.node), (b.node, a.node)}
        self._notice_silence()
        for way in list(self._heard):
            if {way.source.me.node, way.target.me.node} == {a.node, b.node}:
                for parcel in way.under_way:
                    if parcel.is_held:
                        self._transmit(way, parcel)
        if a.node in self._processes and b.node in self._processes:
            self._dial(self._processes[a.node], self._processes[b.node])

    def _running(self, member: NodeIncarnation) -> MemoryLinks | None:
        process = self._processes.get(member.node)
        return process if process is not None and process.me == member and process.runs else None

    def _stop(self, member: NodeIncarnation) -> MemoryLinks | None:
        """Mark the process as stopped. Return None if it was not running."""
        if process := self._running(member):
            process.runs = process.is_stalled = False
            for way in process.ways.values():
                way.waiting.clear()
                self._heard.pop(way.back, None)
        return process

    # --- links begin and end ---

    def _dial_all(self, process: MemoryLinks) -> None:
        for other in self._processes.values():
            if other is not process:
                self._dial(process, other)

    def _dial(self, a: MemoryLinks, b: MemoryLinks) -> None:
        """Establish a link after a delay, unless an obstacle exists by then. The code that removes the obstacle dials again."""

        def begin() -> None:
            if not (a.is_awake and b.is_awake) or a.me.node in b.ways or b.me.node in a.ways:
                return
            if a.me in b.refused or b.me in a.refused:
                return
            there, back = _Direction(a, b), _Direction(b, a)
            if self._is_cut(there) or self._is_cut(back):
                return
            there.back, back.back = back, there
            for way in (there, back):
                way.source.ways[way.target.me.node] = way
                self._heard[way] = None
                self._send_parcel(way, _Parcel(begins=True))

        self._later(self._chance.uniform(*DIAL_SECONDS), begin)

    def end(self, way: _Direction, is_complete: bool = False, gives_up: bool = False) -> None:
        """End a link from the sending side of `way`. With `gives_up`, the other side learns that it was at fault."""
        if way.back not in self._heard:
            return
        del self._heard[way.back]
        way.has_ended = True
        way.waiting.clear()
        self._send_parcel(way, _Parcel(ends=True, gives_up=gives_up))
        here, there = way.source, way.target.me

        def tell() -> None:
            del here.ways[there.node]
            if way.was_linked:
                here.listener.unlinked(there, is_complete)
            self._dial(here, self._processes[there.node])

        self._notify(here, tell)

    def _notify(self, process: MemoryLinks, call: Callable[[], None]) -> None:
        def now() -> None:
            if process.is_stalled:
                process.missed.append(call)
            elif process.runs:
                call()

        self._later(0.0, lambda: process.handle_input(now))

    # --- packets ---

    def push(self, way: _Direction) -> bool:
        """Move messages into the socket buffer. Return whether none are left."""
        if way.source.is_stalled:
            return not way.waiting
        messages: list[bytes] = []
        before = way.taken
        while way.waiting and way.taken < SYSTEM_BYTES:
            messages.append(way.waiting.popleft())
            way.taken += len(messages[-1])
        if messages:
            way.waiting_bytes -= way.taken - before
            self._send_parcel(way, _Parcel(messages, way.taken - before))
        if way.owes_drained and not way.waiting:
            way.owes_drained = False
            self._notify(way.source, way.tell_drained)
        return not way.waiting

    def push_soon(self, way: _Direction) -> None:
        """Send all messages of this loop turn in one parcel."""

        def push() -> None:
            if way.is_linked:
                self.push(way)

        self._later(0.0, push)

    def _send_parcel(self, way: _Direction, parcel: _Parcel) -> None:
        way.under_way.append(parcel)
        self._transmit(way, parcel)

    def _transmit(self, way: _Direction, parcel: _Parcel) -> None:
        """Deliver a parcel after the network delay. At a cut, hold it, as TCP retransmits."""
        parcel.is_held = False

        def arrive() -> None:
            if self._is_cut(way):
                parcel.is_held = True
            else:
                parcel.has_arrived = True
                way.target.handle_input(lambda: self._deliver(way))

        delay = self.fixed_delays.get((way.source.me.node, way.target.me.node))
        self._later(self._chance.uniform(*self._delay) if delay is None else delay, arrive)

    def _deliver(self, way: _Direction) -> None:
        """Deliver the parcels that have arrived in order."""
        while way.under_way and way.under_way[0].has_arrived and not way.target.is_stalled:
            parcel = way.under_way.popleft()
            way.taken -= parcel.size
            if way not in self._heard:
                continue
            if parcel.begins:
                self._report_linked(way)
            elif parcel.ends:
                self.end(way.back, is_complete=not parcel.gives_up)
            else:
                self._report_received(way, parcel.messages)
        if way.waiting:
            self.push(way)

    def _report_linked(self, way: _Direction) -> None:
        way.back.was_linked = True
        way.target.listener.linked(way.source.me)

    def _report_received(self, way: _Direction, messages: list[bytes]) -> None:
        way.target.listener.received(way.source.me, messages)

    # --- silence ---

    def _is_cut(self, way: _Direction) -> bool:
        a, b = way.source, way.target
        return a.is_lost or b.is_lost or (a.me.node, b.me.node) in self._cuts

    def _notice_silence(self) -> None:
        for way in list(self._heard):
            is_quiet = way.source.is_stalled or self._is_cut(way)
            if is_quiet != way.is_quiet:
                way.is_quiet = is_quiet
                self._watch(way)

    def _watch(self, way: _Direction) -> None:
        """End the link if it stays silent until the timeout."""
        way.watches = watch = way.watches + 1

        def judge() -> None:
            if way.is_quiet and way.watches == watch and way in self._heard and way.target.is_awake:
                self.end(way.back, gives_up=True)

        if way.is_quiet:
            self._later(SILENCE_SECONDS + self._chance.uniform(0.0, HEARTBEAT_SECONDS), judge)


class MemoryLinks:
    """Implementation of `Links` for one simulated process."""

    listener: LinkListener

    def __init__(self, network: MemoryNetwork, me: NodeIncarnation) -> None:
        self.me = me
        self._network = network
        self.ways: dict[str, _Direction] = {}
        """Outgoing direction by node, from before `linked` until `unlinked`."""
        self.refused: set[NodeIncarnation] = set()
        self.runs = True
        self.is_stalled = False
        self.is_lost = False
        self.missed: list[Callable[[], None]] = []
        """Listener calls postponed until the process continues."""
        self.handle_input: Callable[[Callable[[], None]], None] = lambda read: read()
        """Function that lets the process read from its sockets. A busy process does so later."""

    @property
    def is_awake(self) -> bool:
        return self.runs and not self.is_stalled

    def listen(self, listener: LinkListener) -> None:
        self.listener = listener

    def send(self, to: NodeIncarnation, message: bytes) -> bool:
        check_size(message)
        way = self._way(to)
        if way is None:
            return False
        if way.is_linked:
            if not way.waiting:
                self._network.push_soon(way)
            self._network.sent_messages += 1
            way.sent_messages += 1
            way.waiting.append(message)
            way.waiting_bytes += len(message)
            if way.waiting_bytes > self._network.max_waiting:
                self._network.end(way, gives_up=True)
        return True

    def pipe(self, to: NodeIncarnation) -> None:
        return None

    def flush(self, to: NodeIncarnation) -> bool:
        way = self._way(to)
        if way is None:
            return True
        if way.is_linked and self._network.push(way):
            return True
        way.owes_drained = True
        return False

    def close(self, to: NodeIncarnation, why: str) -> None:
        way = self._way(to)
        if way is not None and way.is_linked:
            self._network.push(way)
            self._network.end(way)

    def refuse(self, member: NodeIncarnation, why: str) -> None:
        self.refused.add(member)
        self.close(member, why)

    def _way(self, to: NodeIncarnation) -> _Direction | None:
        """Return the direction to a member between its `linked` and `unlinked`, otherwise None."""
        way = self.ways.get(to.node) if self.runs else None
        return way if way is not None and way.target.me == to and way.was_linked else None


@dataclass(slots=True)
class _Parcel:
    """Data that entered the socket buffer together, or the start or end of a link."""

    messages: list[bytes] = field(default_factory=list)
    size: int = 0
    begins: bool = False
    ends: bool = False
    gives_up: bool = False
    has_arrived: bool = False
    is_held: bool = False


@dataclass(eq=False, repr=False)
class _Direction:
    """One direction of a link, with the sender's queue and the socket buffer."""

    source: MemoryLinks
    target: MemoryLinks
    back: _Direction = field(init=False)
    was_linked: bool = False
    """Whether the source has received `linked`."""
    has_ended: bool = False
    """Whether the source has ended the link and will receive `unlinked`."""
    waiting: deque[bytes] = field(default_factory=deque)
    waiting_bytes: int = 0
    sent_messages: int = 0
    under_way: deque[_Parcel] = field(default_factory=deque)
    taken: int = 0
    owes_drained: bool = False
    is_quiet: bool = False
    watches: int = 0

    @property
    def is_linked(self) -> bool:
        return self.was_linked and not self.has_ended

    def tell_drained(self) -> None:
        if self.is_linked:
            self.source.listener.drained(self.target.me)
