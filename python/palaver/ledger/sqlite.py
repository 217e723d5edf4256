"""Storage of bans and revocations in the ledger file. Rulings are on disk when `record` returns.

All workers of a node share one file. Triggers record the id of each inserted or deleted ruling in the table "changes", and each
process remembers the last number that it has read.

Lifted rulings and prepared rooms have separate tables. Earlier releases ignore these and can still read the active rulings.
"""

from __future__ import annotations

import sqlite3
import time
import zlib
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from palaver.errors import StartError
from palaver.ledger.entries import SqliteEntries
from palaver.ledger.file import PROBE_SECONDS as PROBE_SECONDS
from palaver.ledger.file import LedgerFile
from palaver.ledger.file import log as log
from palaver.signaling.bans import BanRecord

VERSION: Final = 2
"""Version of the file format (PRAGMA user_version). 2 added the table "changes", 1 a checksum for each ruling."""
CHANGES_KEPT: Final = 10_000
"""Number of changes that are kept. A process that has missed more reads all rulings again."""
TABLES: Final = ("rulings", "lifted")
"""Tables of active and of lifted rulings. Each id is in one of them."""
_SELECT_FROM_BOTH: Final = " UNION ALL ".join(
    f"SELECT id, until, body, checksum FROM {table} WHERE id = ?" for table in TABLES
)


class SqliteLedger:
    """Ledger of one node and its workers, in a file with mode 0600. Call `close` at the end."""

    def __init__(self, path: Path) -> None:
        """Open or create the file.

        Raises StartError if it is unusable, damaged, or locked by another process. If several processes share a new
        file, the first one must finish this call before the others start.
        """
        self._file = LedgerFile(path)
        self._database = self._file.database
        self._seen = self._data_version = 0
        with self._file.reading():
            self._prepare()
            self.entries = SqliteEntries(self._file)
            """Prepared rooms and invitations."""

    def _prepare(self) -> None:
        database = self._database
        database.execute("CREATE TABLE IF NOT EXISTS rulings (id TEXT PRIMARY KEY, until REAL, body BLOB NOT NULL)")
        database.execute("CREATE INDEX IF NOT EXISTS rulings_until ON rulings (until)")
        (version,) = database.execute("PRAGMA user_version").fetchone()
        if version == 0:
            columns = [row[1] for row in database.execute("PRAGMA table_info(rulings)")]
            if "checksum" not in columns:
                database.execute("ALTER TABLE rulings ADD COLUMN checksum INTEGER")
        elif version not in (1, VERSION):
            raise self._file.damage_error(f"it says that it is of version {version}")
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
        """Return the active rulings and delete expired ones. Raises StartError if one is damaged."""
        return self._load("rulings")

    def lifted(self) -> Iterable[BanRecord]:
        """Return the lifted rulings and delete expired ones. Raises StartError if one is damaged."""
        return self._load("lifted")

    def _load(self, table: str) -> list[BanRecord]:
        now = time.time()
        kept: list[BanRecord] = []
        over: list[BanRecord] = []
        database = self._database
        with self._file.reading():
            if table == "rulings":  # must come first, so that no concurrent change is missed
                self._data_version = self._file.data_version
                (self._seen,) = database.execute("SELECT coalesce(max(number), 0) FROM changes").fetchone()
            for row in database.execute(f"SELECT id, until, body, checksum FROM {table}").fetchall():
                ruling = self._read(*row)
                (over if ruling.has_expired(now) else kept).append(ruling)
            with database:
                database.execute("BEGIN")  # one transaction, to wait for the disk only once
                database.executemany(f"DELETE FROM {table} WHERE id = ?", [(each.id,) for each in over])
        return kept

    def record(self, rulings: Sequence[BanRecord]) -> None:
        self._move(rulings, "lifted", "rulings")

    def lift(self, rulings: Sequence[BanRecord]) -> None:
        self._move(rulings, "rulings", "lifted")

    def _move(self, rulings: Sequence[BanRecord], out_of: str, into: str) -> None:
        rows = []
        for each in rulings:
            body = msgspec.json.encode(each)
            rows.append((each.id, each.until, body, _checksum(each.id, each.until, body)))
        self._transaction(
            (f"DELETE FROM {out_of} WHERE id = ?", [(each.id,) for each in rulings]),
            (f"INSERT OR REPLACE INTO {into} (id, until, body, checksum) VALUES (?, ?, ?, ?)", rows),
        )

    def erase(self, id: str) -> None:
        self._transaction(*((f"DELETE FROM {table} WHERE id = ?", [(id,)]) for table in TABLES))

    def purge(self, now: float) -> None:
        self._transaction(*((f"DELETE FROM {table} WHERE until <= ?", [(now,)]) for table in TABLES))

    def _transaction(self, *steps: tuple[str, Sequence[tuple[object, ...]]]) -> None:
        """Run statements in one transaction that is on disk afterwards. Raises OSError."""
        with self._file.writing() as database:
            for statement, rows in steps:
                if len(rows) == 1:  # faster than `executemany` for a single row
                    database.execute(statement, rows[0])
                else:
                    database.executemany(statement, rows)

    def read_changes(self) -> Mapping[str, BanRecord | None] | None:
        database = self._database
        try:
            version = self._file.data_version
            if version == self._data_version:  # no other process has written
                return {}
            changes = database.execute(
                "SELECT number, id FROM changes WHERE number > ? ORDER BY number", (self._seen,)
            ).fetchall()
            if changes and changes[0][0] > self._seen + 1:
                return None
            found: dict[str, BanRecord | None] = {}
            for _, id in changes:
                row = database.execute(_SELECT_FROM_BOTH, (id, id)).fetchone()
                found[id] = None if row is None else self._read(*row)
        except (sqlite3.Error, msgspec.DecodeError, UnicodeDecodeError, StartError) as error:
            self._file.record_error(error)
            return {}
        self._data_version = version
        self._seen = changes[-1][0] if changes else self._seen
        return found

    def _read(self, id: str, until: float | None, body: bytes, checksum: int | None) -> BanRecord:
        """Decode a ruling. Raises StartError if the checksum is wrong."""
        if checksum is not None and checksum != _checksum(id, until, body):
            raise self._file.damage_error(f"the ban or revocation {id!r} is damaged")
        return msgspec.json.decode(body, type=BanRecord)

    def why_not_ready(self) -> str | None:
        """Return why rulings cannot be stored, or None."""
        return self._file.why_not_ready()

    def close(self) -> None:
        self._file.close()


def _checksum(id: str, until: float | None, body: bytes) -> int:
    end = None if until is None else float(until)  # SQLite returns REAL values as float
    return zlib.crc32(body, zlib.crc32(f"{id}\n{end!r}\n".encode()))
