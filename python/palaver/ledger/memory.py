"""In-memory ledger for nodes without a state directory, whose content is lost when the process ends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from palaver.signaling.bans import BanRecord
from palaver.signaling.invitations import Entry


class MemoryLedger:
    def __init__(self) -> None:
        self._rulings: dict[str, BanRecord] = {}
        self._lifted: dict[str, BanRecord] = {}
        self.entries = MemoryEntries()

    def load(self) -> Iterable[BanRecord]:
        return list(self._rulings.values())

    def record(self, rulings: Sequence[BanRecord]) -> None:
        for each in rulings:
            self._lifted.pop(each.id, None)
            self._rulings[each.id] = each

    def lift(self, rulings: Sequence[BanRecord]) -> None:
        for each in rulings:
            self._rulings.pop(each.id, None)
            self._lifted[each.id] = each

    def lifted(self) -> Iterable[BanRecord]:
        return list(self._lifted.values())

    def erase(self, id: str) -> None:
        self._rulings.pop(id, None)
        self._lifted.pop(id, None)

    def purge(self, now: float) -> None:
        for kept in (self._rulings, self._lifted):
            for id in [id for id, each in kept.items() if each.has_expired(now)]:
                del kept[id]

    def read_changes(self) -> Mapping[str, BanRecord | None]:
        return {}

    def why_not_ready(self) -> str | None:
        return None

    def close(self) -> None:
        pass


class MemoryEntries:
    """Prepared rooms and invitations in memory."""

    def __init__(self) -> None:
        self._entries: dict[tuple[str, str], Entry] = {}

    def load(self) -> Sequence[Entry]:
        return list(self._entries.values())

    def record(self, entries: Sequence[Entry]) -> None:
        for each in entries:
            self._entries[each.kind, each.id] = each

    def erase(self, entries: Sequence[Entry]) -> None:
        for each in entries:
            self._entries.pop((each.kind, each.id), None)

    def read_changes(self) -> Sequence[Entry]:
        return ()
