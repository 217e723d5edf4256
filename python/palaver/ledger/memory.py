"""In-memory ledger for nodes without a state directory, whose content is lost when the process ends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from palaver.signaling.bans import BanRecord
from palaver.signaling.replicated_store import VersionedEntry


class MemoryBanStorage:
    def __init__(self) -> None:
        self._records: dict[str, BanRecord] = {}
        """Bans, revocations and the tombstones of lifted bans, by id."""
        self.entries = MemoryRoomSetupStore()

    def load(self) -> Iterable[BanRecord]:
        return [record for record in self._records.values() if not record.lifted]

    def lifted(self) -> Iterable[BanRecord]:
        return [record for record in self._records.values() if record.lifted]

    def record(self, records: Sequence[BanRecord]) -> None:
        self._records.update((record.id, record) for record in records)

    def lift(self, records: Sequence[BanRecord]) -> None:
        self.record(records)

    def erase(self, id: str) -> None:
        self._records.pop(id, None)

    def purge(self, now: float) -> None:
        self._records = {id: record for id, record in self._records.items() if not record.has_expired(now)}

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
            self._entries[entry.key] = entry

    def erase(self, entries: Sequence[VersionedEntry]) -> None:
        for entry in entries:
            self._entries.pop(entry.key, None)

    def read_changes(self) -> Sequence[VersionedEntry]:
        return ()
