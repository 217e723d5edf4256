"""The replicated store of a cluster's durable records, and its versioned entries for prepared rooms and invitations."""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Hashable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import chain, islice, takewhile
from typing import Any, Final, Generic, Protocol, TypeVar

from msgspec import Struct
from msgspec.structs import replace

from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.rooms.session_manager import SortedKeys
from palaver.settings import LiveSettings
from palaver.signaling.ports import RoomSetupStore
from palaver.signaling.write_queue import Change, Write, WriteQueue

SWEEP_SECONDS: Final = 60.0
"""Minimum interval between sweeps that purge expired and deleted records, in seconds."""
MAX_BATCH: Final = 250
"""Maximum number of records in one background write, behind which a request may have to wait."""
MAX_EXCESS_ENTRIES: Final = 1000
"""Number of expired or deleted entries above `limits.prepared` that triggers an immediate sweep."""
KEEP_ENDED_SECONDS: Final = 24 * 3600.0
"""Time for which an expired entry is kept, in seconds, so that late guests learn why their invitation is refused."""

SAVED_ROOM_KIND: Final = "saved room"
"""Kind of the entries of `SavedRooms`. They expire within minutes, and do not count towards `limits.prepared`."""
LOCK_KIND: Final = "lock"
"""Kind of the entries of `RoomLocks`. They belong to rooms that are or were open, and do not count towards `limits.prepared`."""

Key = tuple[str, str]
"""Key of a stored entry: its kind and its id."""


class ReplicatedRecord(Protocol):
    @property
    def key(self) -> Hashable: ...

    @property
    def stamp(self) -> tuple[Any, ...]:
        """Version and merge rule, equal on all nodes: of two records with the same key, the greater stamp wins."""


R = TypeVar("R", bound=ReplicatedRecord)


class ReplicatedStore(ABC, Generic[R]):
    """Records that every node has in memory and on disk. A subclass adds the storage, indexes and retention of its kind.

    Only `_apply` and `_remove` may change `_records`. Otherwise, the indexes and the digests of replication become wrong.
    Methods that return a `Change` must run in the queue `writes`.
    """

    def __init__(self, writes: WriteQueue | None) -> None:
        self.writes = writes or WriteQueue()
        self._records: dict[Hashable, R] = {}
        self._unwritten: dict[Hashable, None] = {}
        """Ordered set of the keys of records that are in force, but not on disk yet."""
        self._is_write_queued = False
        self._is_erasing = False
        self._committing: list[list[R]] = []
        """Records of the local changes that are being written. `catch_up` may read them before the change has ended."""
        self._next_sweep = 0.0
        self.on_record_changed: Callable[[R], None] = lambda record: None
        """Callback for each record that is added to or removed from memory."""
        self.on_local_change: Callable[[list[R]], None] = lambda records: None
        """Callback for the records that this node has changed, once they are in force."""
        self.has_others: Callable[[], bool] = lambda: False
        """Whether other nodes are linked, which apply a change later than this node."""

    @abstractmethod
    def _write(self, records: list[R]) -> None:
        """Write records durably, on the thread of the writer. Raise OSError on failure."""

    @abstractmethod
    def _index(self, record: R) -> None: ...

    @abstractmethod
    def _unindex(self, record: R) -> None: ...

    def records(self) -> Iterable[R]:
        """Return all records, including expired records and tombstones."""
        return self._records.values()

    @property
    def unwritten(self) -> int:
        """Number of records that are in force, but not on disk."""
        return len(self._unwritten)

    def _commit(self, records: list[R], failure: str) -> Change[None]:
        """Write, apply and replicate a local change. If the write fails, raise ProtocolError with the text `failure`."""
        self._committing.append(records)
        try:
            yield partial(self._write, records)
        except OSError as error:
            raise ProtocolError("unavailable", f"{failure}: {error.strerror or error}") from error
        finally:
            self._committing.remove(records)
        # Another node's newer version may have arrived meanwhile.
        self.on_local_change(self._apply(filter(self._is_newer, records)))

    def _is_committing(self, record: R) -> bool:
        return any(record in records for records in self._committing)

    def _merge(self, records: Iterable[R]) -> list[R]:
        """Apply and return the records that are newer than the known ones, and write them to disk in the background."""
        applied = self._apply(filter(self._is_newer, records))
        self._unwritten.update((record.key, None) for record in applied)
        self.write_pending()
        return applied

    def _is_newer(self, record: R) -> bool:
        known = self._records.get(record.key)
        return known is None or known.stamp < record.stamp

    def write_pending(self) -> None:
        """Start to write the records that are in force, but not on disk."""
        if self._unwritten and not self._is_write_queued:
            self._is_write_queued = True
            self.writes.run_in_background(self._write_batch)

    def _write_batch(self) -> Change[None]:
        batch = {key: self._records.get(key) for key in islice(self._unwritten, MAX_BATCH)}
        try:
            yield partial(self._write, [record for record in batch.values() if record is not None])
        except OSError:
            return  # the next sweep tries again
        finally:
            self._is_write_queued = False
        for key, record in batch.items():
            if self._records.get(key) is record:
                self._unwritten.pop(key, None)
        self.write_pending()

    def _erase_in_background(self, erase: Callable[[], Write]) -> None:
        """Queue the write that `erase` returns in its turn. No further sweep begins until the write has ended."""

        def change() -> Change[None]:
            try:
                with suppress(OSError):  # the records are removed again after a restart
                    yield erase()
            finally:
                self._is_erasing = False

        self._is_erasing = True
        self.writes.run_in_background(change)

    def _still_removed(self, records: list[R]) -> list[R]:
        return [record for record in records if record.key not in self._records]

    def _begin_sweep(self, now: float, *, is_urgent: bool) -> bool:
        """Return whether a sweep is due. If so, schedule the next sweep and retry failed writes."""
        if self._is_erasing or (now < self._next_sweep and not is_urgent):
            return False
        self._next_sweep = now + SWEEP_SECONDS
        self.write_pending()
        return True

    def _apply(self, records: Iterable[R]) -> list[R]:
        """Replace the known versions in memory, one by one, so that a lazy filter sees the records applied so far."""
        applied = []
        for record in records:
            self._remove([record.key])
            self.on_record_changed(record)
            self._records[record.key] = record
            self._index(record)
            applied.append(record)
        return applied

    def _remove(self, keys: Iterable[Hashable]) -> list[R]:
        """Remove and return the records that exist for `keys`, which may iterate over an index."""
        removed = [self._records.pop(key) for key in keys if key in self._records]
        for record in removed:
            self.on_record_changed(record)
            self._unindex(record)
        return removed


class VersionedEntry(Struct, frozen=True):
    """One version of a prepared room or an invitation. Times are in seconds since the Unix epoch."""

    kind: str
    """Type of the entry: "room", "invitation", "saved room" or "lock". Nodes of other releases may replicate further kinds."""
    id: str
    version: int
    """Number that increases with each change: milliseconds since the Unix epoch, or the previous version plus one."""
    until: float | None = None
    """Expiry time; None: never."""
    gone: bool = False
    """Whether the entry is a tombstone, which keeps replication from restoring a deleted entry."""
    body: bytes = b""
    """Encoded content of the entry: the settings of a prepared room, an invitation, or a list of guests."""
    reach: float = math.inf
    """Latest expiry time among all versions of the entry. The entry is kept beyond this time, because a node that was
    offline could otherwise restore an older version that is still valid."""

    @property
    def key(self) -> Key:
        return self.kind, self.id

    @property
    def stamp(self) -> tuple[str, str, int, bool, float, bytes]:
        return self.kind, self.id, self.version, self.gone, self.end, self.body

    @property
    def end(self) -> float:
        return math.inf if self.until is None else self.until

    def is_active(self, now: float) -> bool:
        return not self.gone and now < self.end


class ReplicatedEntryStore(ReplicatedStore[VersionedEntry]):
    """Replicated store of prepared rooms and invitations, by kind and id.

    Local changes are written to disk before they take effect, except with `write_behind`. Expired and deleted entries are kept
    for a while, up to `limits.prepared` entries.
    """

    def __init__(
        self,
        disk: RoomSetupStore | None,
        settings: LiveSettings,
        wall: Callable[[], float],
        writes: WriteQueue | None = None,
    ) -> None:
        """Load the entries from `disk`. If `disk` is None, `put` fails. `wall()` returns seconds since the Unix epoch."""
        super().__init__(writes)
        self._disk = disk
        self._settings = settings
        self._wall = wall
        self._subscribers: dict[str, list[Callable[[VersionedEntry], object]]] = {}
        self._ids: dict[str, SortedKeys[str]] = {}
        """Ids of active entries by kind."""
        self._active: set[Key] = set()
        self._uncounted = 0
        """Number of active entries of SAVED_ROOM_KIND and LOCK_KIND."""
        self._ends: SortedKeys[tuple[float, Key]] = SortedKeys()
        """Expiry times and keys of active entries."""
        self._ended: SortedKeys[tuple[float, int, Key]] = SortedKeys()
        """Time of removal, version and key of each expired or deleted entry, in the order in which `sweep` purges them."""
        self._apply(disk.load() if disk is not None else ())

    def __len__(self) -> int:
        """Return the number of active entries that count towards `limits.prepared`."""
        return len(self._active) - self._uncounted

    def subscribe(self, kind: str, changed: Callable[[VersionedEntry], object]) -> None:
        """Call `changed` with each new version of an entry of this kind, from any node."""
        self._subscribers.setdefault(kind, []).append(changed)

    def get(self, kind: str, id: str) -> VersionedEntry | None:
        """Return the latest version of an entry, which may be expired or deleted (see `VersionedEntry.is_active`), or None."""
        return self._records.get((kind, id))

    def after(self, kind: str, id: str = "") -> Iterator[VersionedEntry]:
        """Yield the active entries with ids greater than `id`, sorted by id.

        Entries must not change during the iteration. The cost per entry does not depend on the total number.
        """
        self._expire(self._wall())
        for entry_id in self._ids.get(kind, SortedKeys()).after(id):
            yield self._records[kind, entry_id]

    def put(self, kind: str, id: str, body: bytes, until: float | None = None) -> Change[VersionedEntry]:
        """Create or update an entry.

        Raise ProtocolError with `limit` if a new entry would exceed `limits.prepared`, or `unavailable` if the entry
        cannot be written to disk.
        """
        self.check_limit(kind, id)
        return (
            yield from self._commit_entry(
                VersionedEntry(kind, id, 0, None if until is None else float(until), body=body)
            )
        )

    def check_limit(self, kind: str, id: str) -> None:
        """Raise ProtocolError with `limit` if the entry is new and would exceed `limits.prepared`."""
        self.catch_up()
        self.sweep()
        limit = self._settings.limits.prepared
        if (kind, id) not in self._active and len(self) >= limit:
            raise ProtocolError(
                "limit",
                f"this node stores at most {limit} prepared rooms and invitations",
                limit=ExceededLimit("prepared", limit),
            )

    def drop(self, kind: str, id: str) -> Change[None]:
        """Replace an entry with a tombstone. Raise ProtocolError with `unavailable` if the change cannot be written to disk."""
        self.catch_up()
        known = self.get(kind, id)
        if known is not None and not known.gone:
            yield from self._commit_entry(VersionedEntry(kind, id, 0, known.until, gone=True))

    def _next_version(self, entry: VersionedEntry) -> VersionedEntry:
        known = self._records.get(entry.key)
        version = max(entry.version or round(self._wall() * 1000), known.version + 1 if known is not None else 0)
        reach = max(entry.end, known.reach) if known is not None else entry.end
        return replace(entry, version=version, reach=reach)

    def _commit_entry(self, entry: VersionedEntry) -> Change[VersionedEntry]:
        if self._disk is None:
            raise ProtocolError("unavailable", "this node cannot store prepared rooms and invitations")
        changed = self._next_version(entry)
        yield from self._commit([changed], "the change cannot be stored")
        return changed

    def write_behind(self, entries: Iterable[VersionedEntry]) -> None:
        """Apply and replicate the next versions of entries at once, and write them in the background. No limit applies.

        An entry's `version` is the lowest version that it gets. 0 stands for the current time.
        """
        if changed := self._merge(map(self._next_version, entries)):
            self.on_local_change(changed)

    # --- entries of other workers and nodes ---

    def catch_up(self) -> None:
        """Apply the entries that other worker processes of this node have written to the shared store."""
        if self._disk is not None and (changes := self._disk.read_changes()):
            self._apply(entry for entry in changes if self._is_newer(entry) and not self._is_committing(entry))

    def apply_replicated(self, entries: Iterable[VersionedEntry]) -> None:
        """Apply entries from other cluster nodes, in any order, even if the entries cannot be written to disk."""
        # Entries of this node's workers must be read first, because they may be among those received.
        self.catch_up()
        now = self._wall()
        self._merge(entry for entry in entries if entry.reach + KEEP_ENDED_SECONDS > now)
        self.sweep()

    # --- records ---

    def _apply(self, entries: Iterable[VersionedEntry]) -> list[VersionedEntry]:
        applied = super()._apply(entries)
        for entry in applied:
            for changed in self._subscribers.get(entry.kind, ()):
                changed(entry)
        return applied

    def _write(self, entries: list[VersionedEntry]) -> None:
        if self._disk is not None:
            self._disk.record(entries)

    def _index(self, entry: VersionedEntry) -> None:
        if entry.gone:
            self._ended.add(_removal_key(entry))
            return
        self._active.add(entry.key)
        self._uncounted += entry.kind in (SAVED_ROOM_KIND, LOCK_KIND)
        self._ids.setdefault(entry.kind, SortedKeys()).add(entry.id)
        if entry.until is not None:
            self._ends.add((entry.until, entry.key))

    def _unindex(self, entry: VersionedEntry) -> None:
        if entry.key in self._active:
            self._deactivate(entry)
        else:
            self._ended.remove(_removal_key(entry))

    def _deactivate(self, entry: VersionedEntry) -> None:
        """Remove an entry from the indexes of active entries."""
        self._active.remove(entry.key)
        self._uncounted -= entry.kind in (SAVED_ROOM_KIND, LOCK_KIND)
        self._ids[entry.kind].remove(entry.id)
        if entry.until is not None:
            self._ends.remove((entry.until, entry.key))

    def _expire(self, now: float) -> None:
        for _, key in list(takewhile(lambda end: end[0] <= now, self._ends)):
            self._deactivate(self._records[key])
            self._ended.add(_removal_key(self._records[key]))

    def sweep(self) -> None:
        """Purge expired and deleted entries that are past their retention time or exceed `limits.prepared`.

        Run at most once per SWEEP_SECONDS, unless the excess has reached MAX_EXCESS_ENTRIES.
        """
        now, limit = self._wall(), self._settings.limits.prepared
        self._expire(now)
        excess = max(0, len(self._records) - len(self._active) - limit)
        if not self._begin_sweep(now, is_urgent=excess >= MAX_EXCESS_ENTRIES):
            return
        due = takewhile(lambda removal: removal[0] <= now, self._ended)
        purged = self._remove(key for _, _, key in chain(due, islice(self._ended, excess)))
        for entry in purged:  # or the keys would accumulate while the disk fails
            self._unwritten.pop(entry.key, None)
        if purged and (disk := self._disk) is not None:
            self._erase_in_background(lambda: partial(disk.erase, self._still_removed(purged)))


def _removal_key(entry: VersionedEntry) -> tuple[float, int, Key]:
    """Return the key that orders expired and deleted entries for purging: time of removal, version and key.

    Entries without an expiry time sort last, by version.
    """
    return entry.reach + KEEP_ENDED_SECONDS, entry.version, entry.key
