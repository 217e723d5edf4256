"""In-memory ledger for nodes without a state directory, whose content is lost when the process ends."""

from collections.abc import Collection, Iterable, Mapping, Sequence

from palaver.records.bans import BanRecord
from palaver.records.replicated_store import StoredEntry, VersionedEntry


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

    def purge(self, now: float, ids: Collection[str] | None = None) -> None:
        for id in [*self._records] if ids is None else ids:
            if id in self._records and self._records[id].has_expired(now):
                del self._records[id]

    def read_changes(self) -> Mapping[str, BanRecord | None]:
        return {}

    def why_not_ready(self) -> str | None:
        return None

    def close(self) -> None:
        pass


class MemoryRoomSetupStore:
    def __init__(self) -> None:
        self._rows: dict[int, VersionedEntry] = {}
        self._last_row = 0
        self._unread: list[StoredEntry] = []

    def load(self) -> Sequence[StoredEntry]:
        self._unread = []
        return list(self._rows.items())

    def record(self, entries: Sequence[VersionedEntry], last_row: int) -> None:
        rows = list(enumerate(entries, self._last_row + 1))
        self._last_row += len(rows)
        self._rows.update(rows)
        self._unread += rows

    def erase(self, rows: Sequence[int]) -> None:
        for row in rows:
            self._rows.pop(row, None)

    def read(self, row: int) -> VersionedEntry | None:
        return self._rows.get(row)

    def read_changes(self) -> Sequence[StoredEntry]:
        rows, self._unread = self._unread, []
        return rows
