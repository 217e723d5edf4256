"""Choice of a participant's media node by region, load, and the nodes that the room already uses."""

from collections import Counter, deque
from collections.abc import Callable, Collection, Mapping
from typing import Final

from palaver.cluster.rooms import wire

LARGE_ROOM_PARTICIPANTS: Final = 10
"""Number of participants at media nodes from which a room spreads over the homes of its newcomers."""
HOME_MARGIN: Final = 10
"""Load by which a client's home may exceed the lightest node of its region and still get a new call, in percentage points."""
LIGHT_LOAD: Final = 30
"""Load up to which nodes count as equally loaded, in percent. Smaller figures mostly reflect bursts and other processes."""
RECENT_SECONDS: Final = 10.0
"""Time for which a placement counts as load, in seconds. After that, the node's announced load includes the participant."""
FULL_LOAD: Final = 80
"""Load from which a node counts as full where its own verdict may be out of date, in percent."""

_UNKNOWN: Final = wire.NodeStatus(0, load=100)
"""Status of a node that has announced none, or whose link is down."""


class MediaPlacement:
    """Chooser of media nodes for the participants of the rooms that this node owns.

    Full nodes are only chosen if there is no other, then those with overloaded media threads, then draining ones. Among the
    remaining nodes, the first rule that matches wins:

    1. In a large room: the client's home, or a node on the same machine.
    2. A node in the home's region that the room already uses.
    3. The home, or a node on the same machine, if its load is within HOME_MARGIN of the region's lightest node.
    4. The lighter of two random nodes in the home's region.
    5. A node in another region that the room already uses.
    6. The lightest node.

    Announced loads lag by seconds, so recent placements are added to them.
    """

    def __init__(
        self,
        statuses: Callable[[], Mapping[str, wire.NodeStatus]],
        clock: Callable[[], float],
        random: Callable[[], float],
    ) -> None:
        """Create a chooser.

        `statuses` returns the latest status of every node, including this one, by node id. `random` returns a random number.
        """
        self._statuses = statuses
        self._clock = clock
        self._random = random
        self.machines: Mapping[str, str] = {}
        """Machine on which each node runs, by node id."""
        self._recent: deque[tuple[float, str, int]] = deque()
        """Time, node id and assumed load of each placement within RECENT_SECONDS, oldest first."""
        self._recent_load: Counter[str] = Counter()
        """Sum of the assumed loads of the recent placements by node id, in percentage points."""

    def choose(self, home: str, candidates: Collection[str], used: Mapping[str, int]) -> str:
        """Return the candidate that a client with this home would get, without counting a placement.

        `used` has the number of the room's other participants at each media node.
        """
        self._expire_placements()
        if len(candidates) == 1:
            return next(iter(candidates))
        statuses = self._statuses()
        known = {node: statuses.get(node, _UNKNOWN) for node in candidates}
        loads = {node: max(status.load, LIGHT_LOAD) + self._recent_load[node] for node, status in known.items()}
        serving = [node for node, status in known.items() if status.media_capacity]
        healthy = [node for node in serving if not known[node].is_media_overloaded]
        not_full = [node for node in healthy if not known[node].is_full]
        nodes = not_full or healthy or serving or [*known]
        nodes.sort(
            key=lambda _: self._random()
        )  # `min` returns the first of equal nodes, and all owners would agree on it

        def lightest(among: list[str]) -> str:
            return min(among, key=loads.__getitem__)

        region = statuses.get(home, _UNKNOWN).region
        regional = [node for node in nodes if known[node].region == region]
        if not regional:
            return lightest([node for node in nodes if used.get(node)] or nodes)

        machine = self.machines.get(home, home)
        local = [home] if home in regional else [node for node in regional if self.machines.get(node, node) == machine]
        in_use = [node for node in regional if used.get(node)]
        if sum(used.values()) >= LARGE_ROOM_PARTICIPANTS:
            # An audience can arrive faster than a node can announce that it is full.
            in_use = [node for node in in_use if loads[node] < FULL_LOAD]
            if local and not_full:
                return lightest([node for node in local if node in in_use] or local)
        if in_use:
            return lightest([node for node in in_use if node in local] or in_use)
        limit = loads[lightest(regional)] + HOME_MARGIN
        # Two random choices keep owners with the same outdated loads from all picking one node (Mitzenmacher, 2001).
        return lightest(([node for node in local if loads[node] <= limit] or regional)[:2])

    def place(self, home: str, candidates: Collection[str], used: Mapping[str, int]) -> str:
        """Choose a media node like `choose`, and count the participant as load of that node."""
        node = self.choose(home, candidates, used)
        load = 1
        if not used:
            # Rooms are spread over all owners, which cannot see each other's placements and probably choose alike.
            load = max(1, sum(status.weight > 0 for status in self._statuses().values()))
        self._recent.append((self._clock(), node, load))
        self._recent_load[node] += load
        return node

    def _expire_placements(self) -> None:
        expired_before = self._clock() - RECENT_SECONDS
        while self._recent and self._recent[0][0] <= expired_before:
            _, node, load = self._recent.popleft()
            self._recent_load[node] -= load
            if not self._recent_load[node]:
                del self._recent_load[node]
