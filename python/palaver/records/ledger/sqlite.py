"""Storage of bans, revocations, prepared rooms and invitations in an SQLite file. Changes are on disk when `record` returns.

All workers of a node share one file. Triggers log the id of each inserted or deleted ban or revocation ("ruling") in the table
"changes", and each process remembers the last row that it has read.

Lifted bans and prepared rooms have separate tables.
"""

import contextlib
import errno
import logging
import sqlite3
import time
import zlib
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import Final

import msgspec

from palaver.base.storage.database import LOCKED_SECONDS, closing_on_error, open_database
from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.file_owner import explain_file_error
from palaver.errors import StartError
from palaver.records.bans import BanRecord
from palaver.records.replicated_store import StoredEntry, VersionedEntry

log = logging.getLogger(__name__)

PROBE_SECONDS: Final = 1.0
"""Minimum interval between checks whether a failed disk works again, in seconds."""
VERSION: Final = 2
"""Version of the file format (PRAGMA user_version). Version 1 added a checksum to each ban, version 2 the table "changes"."""
CHANGES_KEPT: Final = 10_000
"""Number of rows kept in the table "changes". A worker that has missed more changes reads all bans and revocations again."""
TABLES: Final = ("rulings", "lifted")
"""Tables of active and of lifted bans and revocations. Each id is in only one of the two."""
_SELECT_FROM_BOTH: Final = " UNION ALL ".join(
    f"SELECT id, until, body, checksum FROM {table} WHERE id = ?" for table in TABLES
)
ROWS_PER_STATEMENT: Final = (240, 60, 15, 4, 1)
"""Numbers of rows that one statement may write. Each stays compiled in memory, and SQLite before 3.32 allows 999 parameters."""
CACHE_KIB: Final = 512
"""Page cache of each connection, in KiB. The workers share the cache of the operating system."""

_READ_ERRORS: Final = (sqlite3.Error, msgspec.DecodeError, UnicodeDecodeError, StartError)
_decode_entry = msgspec.msgpack.Decoder(VersionedEntry).decode


class SqliteDatabase:
    """SQLite file (WAL, synchronous=FULL, mode 0600) that a node's workers share, with tracking of disk errors.

    Read from `reader` within `reading()`, write within `writing()`, and call `close` at the end. One thread may read while
    another one writes, and does not wait for it. PRAGMA data_version shows in 2 µs whether anything has been written.
    """

    def __init__(self, path: Path) -> None:
        """Open or create the file. Raises StartError if it is unusable, damaged, or locked by another process."""
        self.is_exclusive = False
        """Whether no other process writes to the file, so that there are no changes to look for."""
        self.path = path
        self._last_error: str | None = None
        with self.reading():
            self.database = open_database(path, one_thread=False, version=VERSION)
        with closing_on_error(self.database), self.reading():
            (state,) = self.database.execute("PRAGMA integrity_check(1)").fetchone()
            if state != "ok":
                raise self.damage_error(str(state))
            # `open_database` closes a descriptor of the file, which would release the POSIX locks of the first connection.
            self.reader = sqlite3.connect(path, isolation_level=None, timeout=LOCKED_SECONDS, check_same_thread=False)
            for connection in (self.database, self.reader):
                connection.execute(f"PRAGMA cache_size = -{CACHE_KIB}")
            self.database.execute("PRAGMA temp_store = MEMORY")  # a large batch would also write temporary files

    @contextlib.contextmanager
    def reading(self) -> Iterator[None]:
        """Convert read errors in this `with` block to StartError."""
        try:
            with DiskAccess(self.path):
                yield
        except (OSError, sqlite3.OperationalError) as error:
            raise StartError(
                f"bans and revocations cannot be stored in {self.path}: {explain_file_error(self.path, error)}; free or "
                "repair that disk, or set node.state_dir to a writable directory, and move the existing files there"
            ) from error
        except (sqlite3.Error, msgspec.DecodeError, UnicodeDecodeError) as error:
            raise self.damage_error(str(error)) from error  # the file is damaged, not the disk

    @contextlib.contextmanager
    def writing(self) -> Iterator[sqlite3.Connection]:
        """Run the `with` block as a transaction, which is on disk at its end. Raises OSError on failure."""
        try:
            with self.database:  # commits or rolls back
                self.database.execute("BEGIN IMMEDIATE")
                yield self.database
        except sqlite3.Error as error:
            self.record_error(error)
            raise OSError(errno.EIO, str(error)) from error
        if self._last_error is not None:
            log.info("bans and revocations can be stored again")
            self._last_error = None

    @property
    def data_version(self) -> int:
        """Number that changes when any process has written to the file."""
        (version,) = self.reader.execute("PRAGMA data_version").fetchone()
        return int(version)

    def damage_error(self, reason: str) -> StartError:
        return StartError(
            f"the bans and revocations in {self.path} are damaged: {reason}; restore the file, or move it away to "
            "start without bans"
        )

    def record_error(self, error: Exception) -> None:
        """Record a disk error, which `why_not_ready` then reports. Only the first error of a series is logged."""
        if self._last_error is None:
            log.error("bans and revocations cannot be stored", extra={"reason": str(error), "file": str(self.path)})
        self._last_error = f"bans and revocations cannot be stored: {error}"

    def why_not_ready(self) -> str | None:
        """Return why nothing can be stored, or None."""
        return self._last_error

    def probe(self) -> None:
        """Check with a write whether a failed disk works again."""
        self._set_busy_timeout(0.0)  # waiting would delay the next request
        with contextlib.suppress(OSError), self.writing() as database:
            (version,) = database.execute("PRAGMA user_version").fetchone()
            database.execute(f"PRAGMA user_version = {version}")
        self._set_busy_timeout(LOCKED_SECONDS)

    def _set_busy_timeout(self, seconds: float) -> None:
        self.database.execute(f"PRAGMA busy_timeout = {round(seconds * 1000)}")

    def close(self) -> None:
        self.reader.close()
        self.database.close()


class SqliteBanStorage(SqliteDatabase):
    """SQLite store of bans and token revocations, which a node's worker processes share. Call `close` at the end."""

    def __init__(self, path: Path) -> None:
        """Open or create the file.

        Raises StartError if it is unusable, damaged, or locked by another process. If several processes share a new
        file, the first one must finish this call before the others start.
        """
        super().__init__(path)
        self._last_read = self._data_version = 0
        with closing_on_error(self.database), closing_on_error(self.reader), self.reading():
            self._create_tables()
            self.entries = SqliteRoomSetupStore(self)
            """Store of prepared rooms and invitations, in the same file."""

    def _create_tables(self) -> None:
        database = self.database
        database.execute("CREATE TABLE IF NOT EXISTS rulings (id TEXT PRIMARY KEY, until REAL, body BLOB NOT NULL)")
        database.execute("CREATE INDEX IF NOT EXISTS rulings_until ON rulings (until)")
        (version,) = database.execute("PRAGMA user_version").fetchone()
        if version == 0:
            columns = [row[1] for row in database.execute("PRAGMA table_info(rulings)")]
            if "checksum" not in columns:
                database.execute("ALTER TABLE rulings ADD COLUMN checksum INTEGER")
        elif version not in (1, VERSION):
            raise self.damage_error(f"the file has the unknown version {version}")
        database.execute(
            "CREATE TABLE IF NOT EXISTS changes (number INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL)"
        )
        for event, row in (("INSERT", "new"), ("DELETE", "old")):
            database.execute(
                f"CREATE TRIGGER IF NOT EXISTS rulings_{event.lower()} AFTER {event} ON rulings BEGIN "
                f"INSERT INTO changes (id) VALUES ({row}.id); "
                f"DELETE FROM changes WHERE number <= last_insert_rowid() - {CHANGES_KEPT}; END"
            )
        database.execute(
            "CREATE TABLE IF NOT EXISTS lifted (id TEXT PRIMARY KEY, until REAL, body BLOB NOT NULL, checksum INTEGER)"
        )
        if version != VERSION:
            database.execute(f"PRAGMA user_version = {VERSION}")

    def load(self) -> Iterable[BanRecord]:
        """Return the bans and revocations that have not been lifted. Raise StartError if a record is damaged."""
        return self._load("rulings")

    def lifted(self) -> Iterable[BanRecord]:
        """Return the tombstones of lifted bans. Raise StartError if a record is damaged."""
        return self._load("lifted")

    def _load(self, table: str) -> list[BanRecord]:
        database = self.reader
        with self.reading():
            if table == "rulings":  # must come first, so that no concurrent change is missed
                self._data_version = self.data_version
                (self._last_read,) = database.execute("SELECT coalesce(max(number), 0) FROM changes").fetchone()
            rows = database.execute(f"SELECT id, until, body, checksum FROM {table}").fetchall()
            return [self._read(*row) for row in rows]

    def record(self, records: Sequence[BanRecord]) -> None:
        self._move(records, "lifted", "rulings")

    def lift(self, records: Sequence[BanRecord]) -> None:
        self._move(records, "rulings", "lifted")

    def _move(self, records: Sequence[BanRecord], source: str, target: str) -> None:
        rows = []
        for record in records:
            body = msgspec.json.encode(record)
            rows.append((record.id, record.until, body, _checksum(record.id, record.until, body)))
        with self.writing() as database:
            _execute_for(database, f"DELETE FROM {source} WHERE id IN ({{}})", [(record.id,) for record in records])
            _execute_for(database, f"INSERT OR REPLACE INTO {target} (id, until, body, checksum) VALUES {{}}", rows)

    def erase(self, id: str) -> None:
        with self.writing() as database:
            for table in TABLES:
                database.execute(f"DELETE FROM {table} WHERE id = ?", (id,))

    def purge(self, now: float, ids: Collection[str] | None = None) -> None:
        with self.writing() as database:
            for table in TABLES:
                expired = database.execute(f"SELECT id FROM {table} WHERE until <= ?", (now,)).fetchall()
                rows = [row for row in expired if ids is None or row[0] in ids]
                _execute_for(database, f"DELETE FROM {table} WHERE id IN ({{}})", rows)

    def mark_exclusive(self) -> None:
        """Stop looking for changes of other processes, which costs each join a query. The caller must be the only writer."""
        self.is_exclusive = True

    def read_changes(self) -> Mapping[str, BanRecord | None] | None:
        if self.is_exclusive:
            return {}
        database = self.reader
        try:
            version = self.data_version
            if version == self._data_version:
                return {}
            changes = database.execute(
                "SELECT number, id FROM changes WHERE number > ? ORDER BY number", (self._last_read,)
            ).fetchall()
            if changes and changes[0][0] > self._last_read + 1:
                return None
            changed: dict[str, BanRecord | None] = {}
            for _, id in changes:
                row = database.execute(_SELECT_FROM_BOTH, (id, id)).fetchone()
                changed[id] = None if row is None else self._read(*row)
        except _READ_ERRORS as error:
            self.record_error(error)
            return {}
        self._data_version = version
        self._last_read = changes[-1][0] if changes else self._last_read
        return changed

    def _read(self, id: str, until: float | None, body: bytes, checksum: int | None) -> BanRecord:
        """Decode a stored ban or revocation. Raise StartError if its checksum is wrong."""
        if checksum is not None and checksum != _checksum(id, until, body):
            raise self.damage_error(f"the ban or revocation {id!r} is damaged")
        return msgspec.json.decode(body, type=BanRecord)


def _checksum(id: str, until: float | None, body: bytes) -> int:
    end = None if until is None else float(until)  # SQLite returns REAL values as float
    return zlib.crc32(body, zlib.crc32(f"{id}\n{end!r}\n".encode()))


def _execute_for(database: sqlite3.Connection, statement: str, rows: Sequence[tuple[object, ...]]) -> None:
    """Execute a statement with a list of rows in place of `{}`.

    `executemany` would wait for Python's interpreter lock after each row, while it holds the file's write lock.
    """
    start = 0
    while start < len(rows):
        count = next(count for count in ROWS_PER_STATEMENT if start + count <= len(rows))
        part, start = rows[start : start + count], start + count
        placeholders = ",".join(f"({','.join('?' * len(row))})" for row in part)
        database.execute(statement.format(placeholders), list(chain.from_iterable(part)))


class SqliteRoomSetupStore:
    """RoomSetupStore in the table "entries". Rows are numbered in order of writing, so that workers find new ones.

    An active entry fills the columns `kind` and `id`, by which the next version replaces its row. An ended entry has a serial
    number there, because each random key would rewrite a page of the index. So have the snapshots that release 0.8 stored
    at a stop.
    """

    def __init__(self, file: SqliteDatabase) -> None:
        """Create the table if necessary. Must be called within `file.reading()`."""
        self._file = file
        self._has_written = False
        self._last_read = self._data_version = 0
        file.database.execute(
            "CREATE TABLE IF NOT EXISTS entries (number INTEGER PRIMARY KEY AUTOINCREMENT, "
            "kind TEXT NOT NULL, id TEXT NOT NULL, record BLOB NOT NULL, checksum INTEGER NOT NULL, UNIQUE (kind, id))"
        )

    def load(self) -> Iterator[StoredEntry]:
        with self._file.reading():
            self._data_version = self._file.data_version  # must come first, so that no concurrent change is missed
            for row, entry in self._rows_after(self._file.reader, 0):
                self._last_read = row
                yield row, entry

    def record(self, entries: Sequence[VersionedEntry], last_row: int) -> None:
        now = time.time()
        with self._file.writing() as database:
            stored = {entry.key: entry.stamp for _, entry in self._rows_after(database, last_row)}
            missing = (entry for entry in entries if stored.get(entry.key, ()) < entry.stamp)
            (first,) = database.execute("SELECT coalesce(max(number), 0) + 1 FROM entries").fetchone()
            rows = []
            for serial, entry in enumerate(missing, first):
                key = entry.key if entry.is_active(now) else ("", f"{serial:08x}")
                record = msgspec.msgpack.encode(entry)
                rows.append((*key, record, zlib.crc32(record)))
            _execute_for(database, "INSERT OR REPLACE INTO entries (kind, id, record, checksum) VALUES {}", rows)
        self._has_written = True

    def erase(self, rows: Sequence[int]) -> None:
        with self._file.writing() as database:
            _execute_for(database, "DELETE FROM entries WHERE number IN ({})", [(row,) for row in rows])

    def read(self, row: int) -> VersionedEntry | None:
        try:
            with DiskAccess(self._file.path):
                found = self._file.reader.execute(
                    "SELECT record, checksum FROM entries WHERE number = ?", (row,)
                ).fetchone()
            return None if found is None else self._read(*found)
        except _READ_ERRORS as error:
            self._file.record_error(error)
            return None

    def read_changes(self) -> Sequence[StoredEntry]:
        if self._file.is_exclusive and not self._has_written:
            return ()
        self._has_written = False
        try:
            version = self._file.data_version
            if version == self._data_version:
                return ()
            rows = list(self._rows_after(self._file.reader, self._last_read))
        except _READ_ERRORS as error:
            self._file.record_error(error)
            return ()
        self._data_version = version
        self._last_read = rows[-1][0] if rows else self._last_read
        return rows

    def _rows_after(self, database: sqlite3.Connection, last_row: int) -> Iterator[StoredEntry]:
        query = "SELECT number, record, checksum FROM entries WHERE number > ? ORDER BY number"
        with contextlib.closing(database.execute(query, (last_row,))) as rows:
            for row, record, checksum in rows:
                yield row, self._read(record, checksum)

    def _read(self, record: bytes, checksum: int) -> VersionedEntry:
        """Decode a stored prepared room or invitation. Raise StartError if its checksum is wrong."""
        if checksum != zlib.crc32(record):
            raise self._file.damage_error("a prepared room or invitation is damaged")
        return _decode_entry(record)
