"""SQLite file with a voter's rows, which needs one sync for a write, and no free space after it has been opened.

SQLite does not check that a write-ahead log (WAL) belongs to its database. After a crash and the restoration of a backup, it
would mix the pages of both. So each transaction sets a stamp (PRAGMA application_id), which a checkpoint copies into the
database file. The lower half of a stamp is random, and the upper half repeats the lower half of the stamp in that file.
"""

import errno
import logging
import os
import secrets
import shutil
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO, Final

from palaver.base.storage.database import LOCKED_SECONDS, replacing_database
from palaver.base.storage.presence import exists
from palaver.base.storage.unreadable import check_version
from palaver.cluster.rooms.voters import LOG_VERSION
from palaver.cluster.rooms.voting.voter_store import RowChanges

log = logging.getLogger(__name__)

RESERVE_BYTES: Final = 1 << 20
"""Space that is reserved in the database, and again in its WAL, in bytes. It holds the log between two snapshots."""
CHECKPOINT_PAGES: Final = 200
"""Length of the WAL at which SQLite begins it again, in pages of 4 KiB. This costs three more syncs."""
STAMP_OFFSET: Final = 68
"""Position of the application id in the header of an SQLite file, in bytes."""
STAMP_BASE: Final = 46_340
"""Number of values of each half of a stamp, which must fit into 31 bits."""


class VoterFile:
    """Only writer of an existing file. All methods block, and any thread may call them. `close` removes the WAL."""

    def __init__(self, path: Path) -> None:
        """Open the file and reserve its space. Raise OSError or sqlite3.Error."""
        self._path = path
        self._lock = threading.Lock()
        with ExitStack() as stack:
            # Closing any descriptor of a file ends the process's locks on it, so this one outlives the connection.
            self._file = stack.enter_context(path.open("r+b", buffering=0))
            self._database = stack.enter_context(_connect(path, "rw"))
            self._database.executescript(
                "PRAGMA synchronous=FULL; PRAGMA journal_mode=WAL; PRAGMA journal_size_limit=-1;"
                f"PRAGMA wal_autocheckpoint={CHECKPOINT_PAGES}; PRAGMA wal_checkpoint"
            )
            self._database.execute("PRAGMA temp_store=MEMORY")  # a container may have no writable /tmp
            self._stamp: int = self._database.execute("PRAGMA application_id").fetchone()[0]
            self._reserve_space()
            self._opened = {file: file.stat() for file in (path, _wal_of(path))}
            self._resources = stack.pop_all()

    def _reserve_space(self) -> None:
        """Pass a large row through the WAL into the database. Both files keep their size, and reuse the space."""
        if shutil.disk_usage(self._path).free < 3 * RESERVE_BYTES:  # the other files of a node need some space, too
            log.warning("%s: the disk is too full to reserve space for votes", self._path)
            return
        self._database.executescript("PRAGMA secure_delete=ON")  # writes the freed pages, too
        with self._transaction():
            self._database.execute("CREATE TABLE reserve AS SELECT zeroblob(?)", (RESERVE_BYTES,))
            self._database.execute("DROP TABLE reserve")
        self._database.executescript("PRAGMA secure_delete=OFF")

    def write(self, rows: RowChanges) -> None:
        """Change rows in one durable transaction. Raise OSError with the file's name and the cause."""
        with self._lock:
            try:
                self._check_in_place()
                self._commit(rows)
            except sqlite3.Error as error:
                raise OSError(errno.ENOSPC if _is_full(error) else errno.EIO, str(error), str(self._path)) from error

    def _commit(self, rows: RowChanges) -> None:
        try:
            with self._transaction():
                _change_rows(self._database, rows)
        except sqlite3.OperationalError as error:
            if not _is_full(error):
                raise
            # A snapshot may need the whole WAL, or a reader has prevented the last checkpoint.
            self._database.executescript("PRAGMA wal_checkpoint(RESTART)")
            with self._transaction():
                _change_rows(self._database, rows)

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        with self._database:
            self._database.execute("BEGIN IMMEDIATE")
            stamp = _read_stamp(self._file) % STAMP_BASE * STAMP_BASE + secrets.randbelow(STAMP_BASE)
            self._database.execute(f"PRAGMA application_id = {stamp}")
            self._database.execute(f"PRAGMA user_version = {LOG_VERSION}")
            yield
        self._stamp = stamp

    def _check_in_place(self) -> None:
        """Raise OSError if the next start would not find what the open connection writes."""
        if self._file.closed:
            raise OSError(errno.EBADF, "the file has been closed", str(self._path))
        for file, opened in self._opened.items():
            if not (os.path.samestat(file.stat(), opened) and _continues(self._stamp, self._file)):
                raise OSError(errno.ESTALE, "the file was replaced while the node was running", str(file))

    def close(self) -> None:
        """Copy the WAL into the database, and close both. Further calls have no effect."""
        with self._lock, ExitStack() as readers, self._resources, suppress(OSError, sqlite3.Error):
            if not (self._file.closed or _continues(self._stamp, self._file)):
                # The file was overwritten. A reader prevents the checkpoint, which would hide this from the next start.
                readers.enter_context(_connect(self._path, "ro")).execute("PRAGMA user_version").fetchall()


def create_file(path: Path, rows: RowChanges) -> None:
    """Create or replace a file atomically. Raise OSError or sqlite3.Error."""
    with replacing_database(path) as temporary:
        with _connect(temporary, "rw") as database:
            database.executescript("PRAGMA synchronous=OFF; PRAGMA auto_vacuum=NONE")
            database.execute("CREATE TABLE votes (key INTEGER PRIMARY KEY, value BLOB NOT NULL)")
            _change_rows(database, rows)
            database.executescript(f"PRAGMA user_version={LOG_VERSION}; PRAGMA journal_mode=WAL")
        with temporary.open("r+b") as file:
            os.fsync(file.fileno())


def read_rows(path: Path) -> dict[int, bytes]:
    """Return all rows, also while another process writes. Raise sqlite3.Error, and StartError for the file of a newer release."""
    if not exists(path):
        return {}
    # Only a writer can roll back a journal of release 0.7. But a writer would also apply a WAL that has not been checked.
    with _connect(path, "ro" if exists(_wal_of(path)) else "rw") as database:
        (version,) = database.execute("PRAGMA user_version").fetchone()  # release 0.7 leaves 0 in files of version 1
        check_version(path, version, LOG_VERSION)
        tables = [name for (name,) in database.execute("SELECT name FROM sqlite_master")]
        if "votes" not in tables:  # SQLite takes an empty file for a database without tables
            raise sqlite3.DatabaseError("the table of votes is missing")
        return dict(database.execute("SELECT key, CAST(value AS BLOB) FROM votes"))


def check_wal(path: Path) -> None:
    """Raise sqlite3.DatabaseError if a crash has left a WAL, and the database was replaced since. No writer may be open."""
    if exists(_wal_of(path)):
        with path.open("rb") as file, _connect(path, "ro") as database:
            if not _continues(database.execute("PRAGMA application_id").fetchone()[0], file):
                raise sqlite3.DatabaseError("its write-ahead log belongs to another copy of the file")


def _connect(path: Path, mode: str) -> closing[sqlite3.Connection]:
    uri = f"{path.as_uri()}?mode={mode}"
    return closing(
        sqlite3.connect(uri, uri=True, isolation_level=None, timeout=LOCKED_SECONDS, check_same_thread=False)
    )


def _change_rows(database: sqlite3.Connection, rows: RowChanges) -> None:
    database.executemany("DELETE FROM votes WHERE key = ?", [(key,) for key in rows])  # first, to reuse their pages
    database.executemany("INSERT INTO votes VALUES (?, ?)", [row for row in rows.items() if row[1] is not None])


def _wal_of(path: Path) -> Path:
    return Path(f"{path.resolve()}-wal")


def _read_stamp(file: BinaryIO) -> int:
    return int.from_bytes(os.pread(file.fileno(), 4, STAMP_OFFSET))


def _continues(stamp: int, file: BinaryIO) -> bool:
    """Return whether the transaction with this stamp is the last one in a database file, or is based on that file."""
    stored = _read_stamp(file)
    return stamp == stored or stamp // STAMP_BASE == stored % STAMP_BASE


def _is_full(error: sqlite3.Error) -> bool:
    return getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL
