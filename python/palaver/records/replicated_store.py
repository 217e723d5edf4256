"""The replicated store of a cluster's durable records, and its versioned entries for prepared rooms and invitations."""

import logging
import math
from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import islice, takewhile
from typing import Any, Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from palaver.base.sorted_keys import SortedKeys
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.records.cluster_clock import MAX_CLOCK_SKEW_SECONDS
from palaver.records.record_index import EntryIndex, EntrySummary, RecordDigests, RetiredRows, digest_of
from palaver.records.record_kinds import kind_named
from palaver.records.write_queue import Change, Write, WriteQueue
from palaver.settings import LiveSettings

log = logging.getLogger(__name__)

SWEEP_SECONDS: Final = 60.0
"""Interval between sweeps that purge ended records, in seconds. Sweeps follow the wall clock, so all nodes purge together."""
MAX_BATCH: Final = 4000
"""Maximum number of records in one background write, behind which a request may have to wait. With smaller batches, a new node
would write more slowly than it fetches, and the backlog would take memory."""
MAX_EXCESS_ENTRIES: Final = 1000
"""Number of ended entries above the limit of their kind, or of outdated rows on disk, that triggers an immediate sweep."""
ERA: Final = 1 << 44
"""Number of versions in one era: the milliseconds until the year 2527."""
MAX_ERA: Final = 511
"""Last era whose versions are exact as floats. Greater versions, such as those of locks, only count up."""

Key = tuple[str, str]
"""Key of a stored entry: its kind and its id."""


class ReplicatedRecord(Protocol):
    @property
    def key(self) -> Hashable: ...

    @property
    def stamp(self) -> tuple[Any, ...]:
        """Version and merge rule, equal on all nodes: of two records with the same key, the greater stamp wins."""


class ReplicatedStore[R: ReplicatedRecord](ABC):
    """Records that every node knows and has on disk. A subclass adds the storage, indexes and retention of its kind.

    A subclass must keep `digests` equal to its records. Methods that return a `Change` must run in the queue `writes`.
    """

    def __init__(self, writes: WriteQueue | None) -> None:
        self.writes = writes or WriteQueue()
        self.digests = RecordDigests()
        self.evictions: Counter[str] = Counter()
        """Number of records that a limit has evicted within their lifetime, by kind."""
        self.missed_until: dict[str, float] = {}
        """Unix time at which the lifetime of the last evicted record ends, by kind."""
        self._records: dict[int, R] = {}
        """Records in memory, by the 64-bit `hash` of their key."""
        self._unwritten: dict[int, R] = {}
        """Records that are in force, but not on disk yet, by key hash."""
        self._deferred: dict[int, float] = {}
        """Deadlines of the unwritten records that wait for a batch, or for another worker to write them."""
        self._is_write_queued = False
        self._is_erasing = False
        self._committing: list[list[R]] = []
        """Records of the local changes that are being written. `catch_up` may read them before the change has ended."""
        self._swept_at = -math.inf
        self.on_local_change: Callable[[list[R]], None] = lambda records: None
        """Callback for the records that this node has changed, once they are in force."""
        self.has_others: Callable[[], bool] = lambda: False
        """Whether other nodes are linked, which apply a change later than this node."""

    @contextmanager
    def batch(self) -> Iterator[None]:
        """Pass the changes of a `with` block to `on_local_change` together, at its end. The block must not wait."""
        changed: list[R] = []
        report, self.on_local_change = self.on_local_change, lambda records: changed.extend(records)
        try:
            yield
        finally:
            self.on_local_change = report
            if changed:
                report(changed)

    @abstractmethod
    def _prepare_write(self, records: list[R]) -> Write:
        """Return the function that writes records durably, and raises OSError on failure."""

    @abstractmethod
    def _is_newer(self, record: R) -> bool: ...

    @abstractmethod
    def _replace(self, record: R) -> None:
        """Put a record in force, in place of its known version."""

    def _on_written(self) -> None:  # noqa: B027 - an optional hook
        """Do whatever must follow a successful write."""

    def find_by_hash(self, key_hash: int) -> R | None:
        return self._records.get(key_hash)

    @property
    def unwritten(self) -> int:
        """Number of records that are in force, but not on disk."""
        return len(self._unwritten)

    def _commit(self, records: list[R], failure: str) -> Change[None]:
        """Write, apply and replicate a local change. If the write fails, raise ProtocolError with the text `failure`."""
        if self.writes.why_not_durable:
            raise ProtocolError("unavailable", f"{failure}: {self.writes.why_not_durable}")
        self._committing.append(records)
        try:
            yield self._prepare_write(records)
        except OSError as error:
            raise ProtocolError("unavailable", f"{failure}: {error.strerror or error}") from error
        finally:
            self._committing.remove(records)
        # Another node's newer version may have arrived meanwhile.
        self.on_local_change(self._apply(filter(self._is_newer, records), is_stored=True))
        self._on_written()

    def _is_committing(self, record: R) -> bool:
        return any(record in records for records in self._committing)

    def _merge(self, records: Iterable[R], write_by: float | None = None) -> list[R]:
        """Apply and return the records that are newer than the known ones, and write them to disk in the background.

        With the deadline `write_by`, the write waits. The caller must then call `write_pending` once `has_overdue` is true.
        """
        applied = self._apply(filter(self._is_newer, records), write_by=write_by)
        self._start_writing()
        return applied

    def _apply(self, records: Iterable[R], *, is_stored: bool = False, write_by: float | None = None) -> list[R]:
        """Replace the known versions one by one, so that a lazy filter sees the records applied so far."""
        applied = []
        for record in records:
            key_hash = hash(record.key)
            self._replace(record)
            applied.append(record)
            if is_stored:
                self._cancel_write(key_hash)
                continue
            if write_by is None:
                self._deferred.pop(key_hash, None)
            elif key_hash not in self._unwritten:
                self._deferred[key_hash] = write_by
            self._unwritten[key_hash] = record
        return applied

    def has_overdue(self, now: float) -> bool:
        return bool(self._deferred) and min(self._deferred.values()) <= now

    def write_pending(self) -> None:
        """Start to write all records that are in force, but not on disk."""
        self._deferred.clear()
        self._start_writing()

    def _start_writing(self) -> None:
        if len(self._unwritten) > len(self._deferred) and not self._is_write_queued:
            self._is_write_queued = True
            self.writes.run_in_background(self._write_batch)

    def _write_batch(self) -> Change[None]:
        try:
            yield lambda: None  # ends this turn of the event loop, so that all records of a request share a transaction
            if batch := dict(islice(self._unwritten.items(), MAX_BATCH)):
                yield self._prepare_write(list(batch.values()))
        except OSError:
            return  # the next sweep tries again
        finally:
            self._is_write_queued = False
        for key_hash, record in batch.items():
            if self._unwritten.get(key_hash) is record:
                self._cancel_write(key_hash)
        self._on_written()
        self._start_writing()

    def _cancel_write(self, key_hash: int) -> None:
        self._unwritten.pop(key_hash, None)
        self._deferred.pop(key_hash, None)

    def _erase_in_background(self, erase: Callable[[], Change[None]]) -> None:
        """Queue a change that deletes records from the disk. No further sweep begins until the change has ended."""

        def change() -> Change[None]:
            try:
                with suppress(OSError):  # the records are removed again after a restart, at the latest
                    yield from erase()
            finally:
                self._is_erasing = False

        self._is_erasing = True
        self.writes.run_in_background(change)

    def _begin_sweep(self, now: float, *, is_urgent: bool) -> bool:
        """Return whether a sweep is due. If so, retry failed writes."""
        start = now - now % SWEEP_SECONDS
        if self._is_erasing or (start == self._swept_at and not is_urgent):
            return False
        self._swept_at = start
        self._start_writing()
        return True

    def _report_evictions(self, name: str, ends: Iterable[float], now: float) -> None:
        """Count the evicted records of a kind that still matter, given the times of their ends. Log the first of a series."""
        kind, before = kind_named(name), self.missed_until.get(name, 0.0)
        if missed := [end + kind.lifetime for end in ends if end + kind.lifetime > now]:
            self.evictions[name] += len(missed)
            self.missed_until[name] = max(before, *missed)
            if before <= now:
                log.warning("records are evicted early, so %s: %s", kind.risk, kind.remedy, extra={"kind": name})


class VersionedEntry(Struct, frozen=True, omit_defaults=True):
    """One version of a prepared room or an invitation. Times are in seconds since the Unix epoch."""

    kind: str
    """Name of a row of `record_kinds.KINDS`. Nodes of other releases may replicate further kinds."""
    id: str
    version: int
    """Number that increases with each change: an era and milliseconds since the Unix epoch, or the previous version plus one."""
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

    @property
    def ended_at(self) -> float:
        """Time of the expiry, or of an earlier deletion. A kind with greater versions than milliseconds must set `until`."""
        milliseconds = self.version % ERA if self.version // ERA <= MAX_ERA else self.version
        return min(self.end, milliseconds / 1000) if self.gone else self.end

    def is_active(self, now: float) -> bool:
        return not self.gone and now < self.end


StoredEntry = tuple[int, VersionedEntry]
"""Number of a row on disk, and its entry. Later rows have greater numbers."""


class RoomSetupStore(Protocol):
    """Durable storage of entries in numbered rows, which a BanStorage offers as its attribute `entries`.

    Rows with older versions of an entry may stay until the caller erases them.
    """

    def load(self) -> Iterable[StoredEntry]: ...

    def record(self, entries: Sequence[VersionedEntry], last_row: int) -> None:
        """Write entries atomically and durably. Raise OSError on failure.

        The caller has read the rows up to `last_row`. Skip each entry that a later row has in the same or a newer version.
        """

    def erase(self, rows: Sequence[int]) -> None:
        """Delete rows atomically and durably, as far as they exist. Raise OSError on failure."""

    def read(self, row: int) -> VersionedEntry | None:
        """Return the entry of a row, or None if the row is deleted or unreadable. Never raise."""

    def read_changes(self) -> Sequence[StoredEntry]:
        """Return the rows that any process has written since `load` or the previous call. Never raise."""


class ReplicatedEntryStore(ReplicatedStore[VersionedEntry]):
    """Replicated store of all records but bans, by kind and id.

    Local changes are written to disk before they take effect, except with `write_behind`. Of an entry that has ended and is
    on disk, only a summary stays in memory. The store learns the numbers of all rows, also of its own, in `catch_up`.

    A lifetime may only seem over, because the wall clock is ahead. The row of a purged entry is therefore *retired* first, and
    deleted once the monotonic `clock` has advanced by the whole time for which the entry mattered.
    """

    def __init__(
        self,
        disk: RoomSetupStore | None,
        settings: LiveSettings,
        wall: Callable[[], float],
        writes: WriteQueue | None = None,
        clock: Callable[[], float] = lambda: 0.0,
    ) -> None:
        """Load the entries from `disk`. If `disk` is None, `put` fails. `wall()` returns seconds since the Unix epoch."""
        super().__init__(writes)
        self._disk = disk
        self._settings = settings
        self._wall, self._clock = wall, clock
        self._subscribers: dict[str, list[Callable[[VersionedEntry], object]]] = {}
        self._ids: dict[str, SortedKeys[str]] = {}
        """Ids of active entries by kind."""
        self._ends: SortedKeys[tuple[float, int]] = SortedKeys()
        """Expiry times and key hashes of active entries."""
        self._indexes: defaultdict[str, EntryIndex] = defaultdict(EntryIndex)
        self._retired: dict[str, RetiredRows] = {}
        self._expired_at = wall()
        self._last_row = 0
        self._committing_rows: list[StoredEntry] = []
        """Rows that were read before their local change had ended."""
        self._replaced_rows: dict[int, list[int]] = {}
        """Rows of older versions, which must stay until the latest version is on disk, by key hash."""
        self._outdated_rows: list[int] = []
        """Rows of replaced and purged entries, which the next sweep deletes."""
        self._outdated_at_sweep = 0
        """Number of outdated rows that the latest sweep has not deleted. They make no further sweep urgent."""
        for row, entry in disk.load() if disk is not None else ():
            self._read_row(row, entry)

    def __len__(self) -> int:
        """Return the number of active entries that count towards `limits.prepared`."""
        return sum(index.active for name, index in self._indexes.items() if kind_named(name).is_prepared)

    def count_ended(self) -> dict[str, int]:
        return {kind: index.ended for kind, index in self._indexes.items()}

    def subscribe(self, kind: str, changed: Callable[[VersionedEntry], object]) -> None:
        """Call `changed` with each new version of an entry of this kind, from any node."""
        self._subscribers.setdefault(kind, []).append(changed)

    def get(self, kind: str, id: str) -> VersionedEntry | None:
        """Return the latest version of an entry, which may be expired or deleted (see `VersionedEntry.is_active`), or None.

        Only an ended entry is read from the disk, not an active or unknown one.
        """
        self._notice_correction()
        return self._load(kind, hash((kind, id))) if kind in self._indexes else None

    def get_reliably(self, kind: str, id: str) -> VersionedEntry | None:
        """Like `get`, but raise ProtocolError unavailable for an unreadable entry, whose absence would admit somebody."""
        if (entry := self.get(kind, id)) is not None or not self.version_of(kind, id):
            return entry
        self.catch_up()  # another worker may have replaced the row
        summary = self._summary(kind, hash((kind, id)))
        if (entry := self.get(kind, id)) is None and summary is not None and summary.purge_at > self._wall():
            raise ProtocolError("unavailable", f"this node cannot read a record of the kind {kind!r} from its disk")
        return entry

    def version_of(self, kind: str, id: str) -> float:
        """Return the version of an entry with the precision of a float, or 0, without reading the disk."""
        self._notice_correction()
        summary = self._summary(kind, hash((kind, id))) if kind in self._indexes else None
        return 0 if summary is None else summary.version

    def records(self, *kinds: str) -> list[VersionedEntry]:
        """Return all entries of these kinds, by default of all kinds. Reads each ended entry from the disk."""
        keys = ((kind, key_hash) for kind in kinds or self._indexes for key_hash in self._indexes.get(kind, ()))
        return [entry for kind, key_hash in keys if (entry := self._load(kind, key_hash))]

    def find_by_hash(self, key_hash: int) -> VersionedEntry | None:
        return next(filter(None, (self._load(kind, key_hash) for kind in self._indexes)), None)

    def ids(self, kind: str) -> list[str]:
        """Return the sorted ids of the active entries, without the cost of looking up each entry."""
        self._expire(self._wall())
        return [*self._ids.get(kind, SortedKeys())]

    def after(self, kind: str, id: str = "") -> Iterator[VersionedEntry]:
        """Yield the active entries with ids greater than `id`, sorted by id.

        Entries must not change during the iteration. The cost per entry does not depend on the total number.
        """
        self._expire(self._wall())
        for entry_id in self._ids.get(kind, SortedKeys()).after(id):
            yield self._records[hash((kind, entry_id))]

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
        limit, known = self._settings.limits.prepared, self._summary(kind, hash((kind, id)))
        if not (known and known.is_active) and len(self) >= limit:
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
        known = self.get(*entry.key)
        lowest = 0 if known is None else known.version + 1
        version = max(entry.version or _version_at(self._wall(), lowest), lowest)
        reach = max(entry.end, known.reach) if known is not None else entry.end
        return replace(entry, version=version, reach=reach)

    def _commit_entry(self, entry: VersionedEntry) -> Change[VersionedEntry]:
        if self._disk is None:
            raise ProtocolError("unavailable", "this node cannot store prepared rooms and invitations")
        changed = self._next_version(entry)
        yield from self._commit([changed], "the change cannot be stored")
        return changed

    def update_all(self, entries: Iterable[VersionedEntry]) -> Change[None]:
        """Store the next versions of known entries atomically. Raise ProtocolError unavailable if they cannot be written."""
        yield from self._commit([*map(self._next_version, entries)], "the change cannot be stored")

    def write_behind(self, entries: Iterable[VersionedEntry]) -> None:
        """Apply and replicate the next versions of entries at once, and write them in the background. No limit applies.

        An entry's `version` is the lowest version that it gets. 0 stands for the current time.
        """
        if changed := self._merge(map(self._next_version, entries)):
            self.on_local_change(changed)
        self.sweep()  # nothing else does at a standalone node

    # --- entries of other workers and nodes ---

    def catch_up(self) -> None:
        """Apply the entries that other worker processes of this node have written to the shared store."""
        if self._disk is not None and ((rows := self._disk.read_changes()) or self._committing_rows):
            rows, self._committing_rows = [*self._committing_rows, *rows], []
            self._notify([entry for row, entry in rows if self._read_row(row, entry)])

    def _read_row(self, row: int, entry: VersionedEntry) -> bool:
        """Note that a version of an entry is on disk. If that version is newer than the known one, apply it and return True."""
        self._last_row = max(self._last_row, row)
        if self._committing and self._is_committing(entry):
            self._committing_rows.append((row, entry))
            return False
        key_hash = hash(entry.key)
        if (known := self._summary(entry.kind, key_hash)) is None:
            self._add(entry, key_hash, row)
            return True
        is_known = known.digest == digest_of(entry.stamp)
        is_newer = not is_known and self._is_newer(entry)
        if is_known or is_newer:
            self._replace(entry if is_newer else self._records.get(key_hash, entry), row)
            self._cancel_write(key_hash)
        elif key_hash in self._unwritten:
            self._replaced_rows.setdefault(key_hash, []).append(row)
        else:
            self._outdated_rows.append(row)
        return is_newer

    def apply_replicated(self, entries: Iterable[VersionedEntry], write_by: float | None = None) -> None:
        """Apply entries from other cluster nodes, in any order, even if the entries cannot be written to disk."""
        # Entries of this node's workers must be read first, because they may be among those received.
        self.catch_up()
        self._merge(filter(self._is_wanted, entries), write_by)
        self.sweep()

    def _is_wanted(self, entry: VersionedEntry) -> bool:
        """Return False for an entry that replaces nothing, and that this node has purged or would have purged."""
        now, index = self._wall(), self._indexes[entry.kind]
        is_outlived = _purge_time(entry) <= now - now % SWEEP_SECONDS
        is_evicted = not entry.is_active(now) and (entry.ended_at, digest_of(entry.stamp)) < index.oldest_kept
        return not (is_outlived or is_evicted) or index.get(hash(entry.key)) is not None

    # --- records ---

    def _summary(self, kind: str, key_hash: int) -> EntrySummary | None:
        return self._indexes[kind].get(key_hash)

    def _load(self, kind: str, key_hash: int) -> VersionedEntry | None:
        if (entry := self._records.get(key_hash)) is not None or self._disk is None:
            return entry
        summary = self._summary(kind, key_hash)
        return None if summary is None else self._disk.read(summary.row)

    def _is_newer(self, entry: VersionedEntry) -> bool:
        summary = self._summary(entry.kind, hash(entry.key))
        if summary is None or summary.version != float(entry.version):
            return summary is None or summary.version < entry.version
        if summary.digest == digest_of(entry.stamp):
            return False
        known = self.get(*entry.key)
        return known is None or known.stamp < entry.stamp

    def _apply(
        self, entries: Iterable[VersionedEntry], *, is_stored: bool = False, write_by: float | None = None
    ) -> list[VersionedEntry]:
        applied = super()._apply(entries, is_stored=is_stored, write_by=write_by)
        self._notify(applied)
        return applied

    def _notify(self, entries: list[VersionedEntry]) -> None:
        for entry in entries:
            for changed in self._subscribers.get(entry.kind, ()):
                changed(entry)

    def _prepare_write(self, entries: list[VersionedEntry]) -> Write:
        return (lambda: None) if self._disk is None else partial(self._disk.record, entries, self._last_row)

    def _on_written(self) -> None:
        self.catch_up()

    def _replace(self, entry: VersionedEntry, row: int = 0) -> None:
        """Put an entry in force. `row` is its row on disk, if that is known."""
        key_hash = hash(entry.key)
        if self._summary(entry.kind, key_hash) and (previous_row := self._remove(entry.kind, key_hash).row):
            self._replaced_rows.setdefault(key_hash, []).append(previous_row)
        if row:
            self._outdated_rows += self._replaced_rows.pop(key_hash, ())
        self._add(entry, key_hash, row)

    def _add(self, entry: VersionedEntry, key_hash: int, row: int) -> None:
        if (retired := self._retired.get(entry.kind)) and (old_row := retired.take(key_hash)):
            (self._outdated_rows if row else self._replaced_rows.setdefault(key_hash, [])).append(old_row)
        is_active, digest = entry.is_active(self._wall()), digest_of(entry.stamp)
        ended_at = math.inf if is_active else entry.ended_at
        summary = EntrySummary(key_hash, digest, entry.version, ended_at, _purge_time(entry), row)
        self._indexes[entry.kind].add(summary)
        self.digests.add(digest, key_hash)
        if is_active or not row:
            self._records[key_hash] = entry
        if is_active:
            self._ids.setdefault(entry.kind, SortedKeys()).add(entry.id)
            self._ends.add((entry.end, key_hash))

    def _remove(self, kind: str, key_hash: int) -> EntrySummary:
        summary, entry = self._indexes[kind].pop(key_hash), self._records.pop(key_hash, None)
        self.digests.remove(summary.digest)
        if entry is not None and summary.is_active:
            self._ids[kind].remove(entry.id)
            self._ends.remove((entry.end, key_hash))
        return summary

    def _restore_unexpired(self, now: float) -> None:
        """Make the entries active again that had expired only because the clock was ahead."""
        for kind, index in self._indexes.items():
            for key_hash in index.find_ended_after(now):
                if (entry := self._load(kind, key_hash)) is not None:
                    self._add(entry, key_hash, self._remove(kind, key_hash).row)
        for retired in self._retired.values():
            for row in retired.take_unexpired(now):
                if self._disk is not None and (entry := self._disk.read(row)) is not None:
                    self._add(entry, hash(entry.key), row)

    def _notice_correction(self) -> None:
        """Restore retired entries if the clock has been set back."""
        if self._retired and (now := self._wall()) < self._expired_at - MAX_CLOCK_SKEW_SECONDS:
            self._expire(now)

    def _expire(self, now: float) -> None:
        if now < self._expired_at - MAX_CLOCK_SKEW_SECONDS:
            self._restore_unexpired(now)
        self._expired_at = now
        for _, key_hash in list(takewhile(lambda end: end[0] <= now, self._ends)):
            entry = self._records[key_hash]
            self._add(entry, key_hash, self._remove(entry.kind, key_hash).row)

    def sweep(self) -> None:
        """Purge the ended entries that are past the lifetime or beyond the limit of their kind.

        Run once per SWEEP_SECONDS, and whenever an excess has reached MAX_EXCESS_ENTRIES.
        """
        now = self._wall()
        self._expire(now)
        limits = {kind: kind_named(kind).limit(self._settings) for kind in self._indexes}
        excesses = [self._indexes[kind].ended - limit for kind, limit in limits.items()]
        outdated = len(self._outdated_rows) - self._outdated_at_sweep
        if not self._begin_sweep(now, is_urgent=max([outdated, *excesses]) >= MAX_EXCESS_ENTRIES):
            return
        for kind, limit in limits.items():
            self._retire(kind, self._indexes[kind].find_outlived(self._swept_at), limit)
            evicted = self._purge(kind, self._indexes[kind].find_excess(limit))
            self._report_evictions(kind, (summary.ended_at for summary in evicted), now)
        self._outdated_at_sweep = len(self._outdated_rows)
        if self._outdated_rows and self._disk is not None:
            self._erase_in_background(partial(self._erase_outdated, self._disk))

    def _retire(self, kind: str, key_hashes: list[int], limit: int) -> None:
        """Purge entries but keep their rows, and give up the retired rows that are due or beyond `limit`."""
        retired, now = self._retired.pop(kind, None) or RetiredRows(), self._clock()
        for summary in self._purge(kind, key_hashes, keeps_rows=True):
            if summary.row:
                retired.add(summary, now + _lifespan(summary, kind))
        self._outdated_rows += retired.take_deletable(now, limit)
        if retired:
            self._retired[kind] = retired

    def _purge(self, kind: str, key_hashes: list[int], *, keeps_rows: bool = False) -> list[EntrySummary]:
        purged = [self._remove(kind, key_hash) for key_hash in key_hashes]
        for summary in purged:
            self._cancel_write(summary.key_hash)
            self._outdated_rows += self._replaced_rows.pop(summary.key_hash, ())
            if summary.row and not keeps_rows:
                self._outdated_rows.append(summary.row)
        return purged

    def _erase_outdated(self, disk: RoomSetupStore) -> Change[None]:
        """Delete all outdated rows or none, so that no replaced version outlasts its tombstone."""
        rows = self._outdated_rows.copy()
        yield partial(disk.erase, rows)
        del self._outdated_rows[: len(rows)]
        self._outdated_at_sweep = 0


def _version_at(now: float, lowest: int) -> int:
    """Return the version for the time `now` in the era of `lowest`, or in the next era if `lowest` is dated in the future.

    Counting up from a future date would let the node with more writes win until that date, instead of the later write.
    """
    era, milliseconds = divmod(lowest, ERA)
    is_from_future = milliseconds / 1000 > now + MAX_CLOCK_SKEW_SECONDS
    return min(era + is_from_future, MAX_ERA) * ERA + round(now * 1000)


def _lifespan(summary: EntrySummary, kind: str) -> float:
    """Return the seconds from an entry's last write to the end of its lifetime. Only the lifetime, if its version has no date."""
    era, milliseconds = divmod(summary.version, ERA)
    return max(kind_named(kind).lifetime, summary.purge_at - milliseconds / 1000 if era <= MAX_ERA else 0.0)


def _purge_time(entry: VersionedEntry) -> float:
    kind = kind_named(entry.kind)
    return math.inf if kind.is_kept_to_limit else entry.reach + kind.lifetime
