"""Record of the media nodes that clients cannot reach: limits the moves of each client, and steers placement. No I/O."""

from collections.abc import Callable, Collection
from typing import Final

MAX_MOVES: Final = 3
"""Number of times that an identity may leave a media node of one room within MOVE_WINDOW_SECONDS."""
MOVE_WINDOW_SECONDS: Final = 300.0
MAX_CLIENTS: Final = 10_000
"""Number of clients whose moves are remembered. Those with the oldest moves are forgotten first."""
WITNESSES: Final = 3
"""Number of identities whose evidence makes newcomers avoid a machine."""
AVOID_SECONDS: Final = 120.0


class MediaReachability:
    """Moves by room and identity, which outlast a reload. The media nodes of one machine share a network, and count as one.

    A client that connects elsewhere after a move is a witness for AVOID_SECONDS, or until anybody connects to its former machine.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self.machine_of: Callable[[str], str] = lambda node: ""
        self.moves, self._clock = 0, clock
        self._left: dict[tuple[str, str], list[tuple[float, str]]] = {}
        """Time and former machine of the last moves, by room and identity."""
        self._witnesses: dict[str, dict[str, float]] = {}
        """Time of leaving by machine and identity."""

    def machines_left(self, room: str, identity: str) -> list[str]:
        moves = self._left.get((room, identity), ())
        return [machine for at, machine in moves if at > self._clock() - MOVE_WINDOW_SECONDS]

    def is_avoided(self, node: str) -> bool:
        times = self._witnesses.get(self.machine_of(node), {}).values()
        return len(times) == WITNESSES and min(times) > self._clock() - AVOID_SECONDS

    def prefer(self, room: str, identity: str, nodes: Collection[str]) -> Collection[str]:
        """Return those of the nodes that a client most probably reaches."""
        for machine in reversed(self.machines_left(room, identity)):
            nodes = [node for node in nodes if self.machine_of(node) != machine] or nodes
        if not self._witnesses:
            return nodes
        return [node for node in nodes if not self.is_avoided(node)] or nodes

    def record_move(self, room: str, identity: str, origin: str) -> None:
        self.moves += 1
        moves = [*self._left.pop((room, identity), ()), (self._clock(), self.machine_of(origin))]
        self._left[room, identity] = moves[-MAX_MOVES:]
        if len(self._left) > MAX_CLIENTS:
            del self._left[next(iter(self._left))]

    def record_connection(self, room: str, identity: str, node: str) -> None:
        for at, origin in self._left.get((room, identity), [])[-1:]:
            if origin != self.machine_of(node) and at > self._clock() - AVOID_SECONDS:
                self._witnesses[origin] = dict(
                    [*(self._witnesses.get(origin, {}) | {identity: at}).items()][-WITNESSES:]
                )
        self._witnesses.pop(self.machine_of(node), None)
