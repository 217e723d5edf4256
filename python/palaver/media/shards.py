"""Placement of rooms on the shards of the native engine, each of which runs on its own thread. Does no I/O."""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from typing import Final

from palaver.observe.load import FULL_UNTIL, LoadMeter
from palaver.rooms.speakers import MAX_SPEAKERS, merge_speakers

ROOM_CONNECTIONS: Final = 32
"""Number of a room's connections on one shard from which further ones go to the lightest shard. Connections cannot move, and an
audience often joins before its video starts, so a large room must spread before it causes load."""
MIN_ROOM_CONNECTIONS: Final = 8
"""Number of connections that a room is expected to reach. Many rooms may open at once, long before they fill."""
CONNECTION_LOAD: Final = 0.003
"""Share of a thread that a connection is expected to need. Added to the measured load, which lags by seconds."""
SAMPLE_SECONDS: Final = 0.5
"""Minimum interval between two measurements of the shards' loads, in seconds."""


class ShardPlacement:
    """Source of the engine's ids for connections and ends of pipes. An id modulo the number of shards is the index of its shard.

    A room stays on one shard until it is large or that shard is busy, because each further shard needs a copy of its tracks.
    """

    def __init__(
        self,
        busy_micros: Callable[[], Sequence[int]],
        overloaded: Callable[[], Sequence[bool]],
        clock: Callable[[], float],
    ) -> None:
        """Create a placement. `busy_micros` returns each shard's total busy time, and `overloaded` its state of overload."""
        self._busy_micros = busy_micros
        self._overloaded = overloaded
        self._clock = clock
        self._sampled_at, self._sample = clock(), busy_micros()
        self._meters = [LoadMeter() for _ in self._sample]
        self._expected = [0] * len(self._meters)
        """Number of connections that the rooms of each shard have or are expected to reach."""
        self._rooms: dict[str, Counter[int]] = {}
        """Number of ids in use, by room and shard."""
        self._numbers = count(1)

    def shard_of(self, id: int) -> int:
        return id % len(self._meters)

    def new_id(self, room: str, beside: int | None = None) -> int:
        """Return a new id, which the caller must `release`. With `beside`, the new id has the same shard as that id."""
        shard = self._choose(room) if beside is None else self.shard_of(beside)
        self._count(room, shard, 1)
        return next(self._numbers) * len(self._meters) + shard

    def release(self, room: str, id: int) -> None:
        self._count(room, self.shard_of(id), -1)

    def meters(self) -> Sequence[LoadMeter]:
        """Return the current load of each shard."""
        if (seconds := self._clock() - self._sampled_at) >= SAMPLE_SECONDS:
            sample = self._busy_micros()
            for meter, before, after in zip(self._meters, self._sample, sample, strict=True):
                meter.record_rates({"media_thread": (after - before) / 1e6 / seconds}, seconds)
            self._sampled_at, self._sample = self._sampled_at + seconds, sample
        return self._meters

    def _choose(self, room: str) -> int:
        loads = [meter.current.percent for meter in self.meters()]
        # A shard that sheds video can look less busy than one that forwards everything.
        healthy = [shard for shard, is_overloaded in enumerate(self._overloaded()) if not is_overloaded]
        usable = [shard for shard in healthy if loads[shard] < FULL_UNTIL] or healthy or range(len(loads))
        used = self._rooms.get(room, Counter())
        own = [shard for shard in usable if 0 < used[shard] < ROOM_CONNECTIONS]
        return min(own or usable, key=lambda shard: loads[shard] / 100 + CONNECTION_LOAD * self._expected[shard])

    def _count(self, room: str, shard: int, change: int) -> None:
        used = self._rooms.setdefault(room, Counter())
        self._expected[shard] += _expected_connections(used[shard] + change) - _expected_connections(used[shard])
        used[shard] += change
        if not used.total():
            del self._rooms[room]


def _expected_connections(connections: int) -> int:
    return max(connections, MIN_ROOM_CONNECTIONS) if connections else 0


class ShardSpeakers:
    """Active speakers of each room, combined from the reports of its shards, each of which knows only its own publishers."""

    def __init__(self) -> None:
        self._rooms: dict[str, dict[str, tuple[int, float]]] = {}
        """Shard and audio level by room and speaker, loudest first."""

    def update(self, room: str, shard: int, levels: Mapping[str, float]) -> dict[str, float]:
        """Replace the speakers of one shard, and return the levels of the room's speakers. Both are ordered loudest first."""
        before = self._rooms.pop(room, {})
        others = {name: entry for name, entry in before.items() if entry[0] != shard and name not in levels}
        entries = others | {name: (shard, level) for name, level in levels.items()}
        all_levels = {name: level for name, (_, level) in entries.items()}
        order = merge_speakers([*before], others, [*levels], all_levels)
        if order:
            self._rooms[room] = {name: entries[name] for name in order}
        return {name: all_levels[name] for name in order[:MAX_SPEAKERS]}

    def rooms_of(self, shard: int) -> list[str]:
        """Return the rooms with a speaker on this shard."""
        return [room for room, speakers in self._rooms.items() if any(at == shard for at, _ in speakers.values())]
