"""In-memory ledger for nodes without a state directory, whose content is lost when the process ends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from palaver.signaling.bans import BanRecord
from palaver.signaling.invitations import VersionedEntry


class MemoryBanStorage:
    def __init__(self) -> None:
        self._rulings: dict[str, BanRecord] = {}
        self._lifted: dict[str, BanRecord] = {}
        self.entries = MemoryRoomSetupStore()

    def load(self) -> Iterable[BanRecord]:
        return list(self._rulings.values())

    def record(self, rulings: Sequence[BanRecord]) -> None:
        for ruling in rulings:
            self._lifted.pop(ruling.id, None)
            self._rulings[ruling.id] = ruling

    def lift(self, rulings: Sequence[BanRecord]) -> None:
        for ruling in rulings:
            self._rulings.pop(ruling.id, None)
            self._lifted[ruling.id] = ruling

    def lifted(self) -> Iterable[BanRecord]:
        return list(self._lifted.values())

    def erase(self, id: str) -> None:
        self._rulings.pop(id, None)
        self._lifted.pop(id, None)

    def purge(self, now: float) -> None:
        for table in (self._rulings, self._lifted):
            for id in [id for id, ruling in table.items() if ruling.has_expired(now)]:
                del table[id]

    def read_changes(self) -> Mapping[str, BanRecord | None]:
        return {}

    def why_not_ready(self) -> str | None:
        return None

    def close(self) -> None:
        pass


class MemoryRoomSetupStore:
    def __init__(self) -> None:
        self._entries: dict[tuple[str, str], VersionedEntry] = {}

    def load(self) -> Sequence[VersionedEntry]:
        return list(self._entries.values())

    def record(self, entries: Sequence[VersionedEntry]) -> None:
        for entry in entries:
            self._entries[entry.kind, entry.id] = entry

    def erase(self, entries: Sequence[VersionedEntry]) -> None:
        for entry in entries:
            self._entries.pop((entry.kind, entry.id), None)

    def read_changes(self) -> Sequence[VersionedEntry]:
        return ()
