"""Opening of a node's SQLite databases, with mode 0600 and durable commits."""

import os
import sqlite3
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from palaver.base.storage.files import sync_directory
from palaver.base.storage.presence import exists
from palaver.base.storage.private_file import lock_directory
from palaver.base.storage.unreadable import SQLITE_SUFFIXES, NewerFormatError, check_version
from palaver.errors import StartError

LOCKED_SECONDS: Final = 2.0
"""Time that a statement waits for a write lock of another process, in seconds. Workers hold it for milliseconds."""
HEADER_BYTES: Final = 100
"""Size of the header of an SQLite file, in bytes."""


def open_database(path: Path | None, *, one_thread: bool = True, version: int | None = None) -> sqlite3.Connection:
    """Open or create a database (mode 0600) with its directory. Without a path, the database is in memory.

    Uses a WAL journal and synchronous FULL. Callers must use BEGIN and COMMIT, and create tables without STRICT, which needs
    SQLite 3.37. Raises OSError, sqlite3.Error, and StartError if the file needs a newer SQLite, or if its format
    (PRAGMA user_version) is newer than `version`.
    """
    if path is not None:
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        if not exists(path):
            _create_if_missing(path.resolve())
        os.close(os.open(path, os.O_RDWR))  # unlike SQLite's error, an OSError names the cause
        check_header(path)
    database = sqlite3.connect(
        path or ":memory:", isolation_level=None, timeout=LOCKED_SECONDS, check_same_thread=one_thread
    )
    try:
        if path is not None and version is not None:
            check_version(path, database.execute("PRAGMA user_version").fetchone()[0], version)
        database.execute("PRAGMA journal_mode=WAL")
        database.execute("PRAGMA synchronous=FULL")
        # This query makes SQLite parse all table definitions, so a file that needs a newer SQLite fails here.
        database.execute("SELECT count(*) FROM sqlite_master").fetchone()
    except NewerFormatError:
        database.close()
        raise
    except UnicodeDecodeError as error:  # the message of SQLite quotes a damaged table definition
        database.close()
        raise sqlite3.DatabaseError(error.object.decode(errors="replace")) from error
    except sqlite3.Error as error:
        database.close()
        if 'near "STRICT": syntax error' not in str(error):
            raise
        raise StartError(
            f"{path} is intact, but was written with SQLite 3.37 or later, and this Python has "
            f"{sqlite3.sqlite_version}: run palaver with a Python that has a newer one"
        ) from error
    return database


def _create_if_missing(path: Path) -> None:
    with lock_directory(path.parent):  # the workers of a web server start together
        if not exists(path):
            with replacing_database(path) as temporary, closing(sqlite3.connect(temporary)) as database:
                database.execute("PRAGMA journal_mode=WAL")  # writes and syncs the header


@contextmanager
def replacing_database(path: Path) -> Iterator[Path]:
    """Yield an empty temporary file, and rename it to `path` after the block has written and closed a database there.

    A crash therefore never leaves an empty database, which would count as damaged. Raise OSError.
    """
    temporary = path.with_name(f".{path.name}.{threading.get_native_id()}")
    try:
        os.close(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600))
        yield temporary
        for suffix in SQLITE_SUFFIXES:  # SQLite would apply the journal of a removed database to the new one
            Path(f"{path}{suffix}").unlink(missing_ok=True)
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)
    sync_directory(path.parent)


def check_header(path: Path) -> None:
    """Raise sqlite3.DatabaseError for a file that has lost its header, which SQLite may take for a new database.

    Releases up to 0.7 created the file in place. A rollback journal proves that such a creation was interrupted.
    """
    if path.stat().st_size < HEADER_BYTES and not exists(f"{path}-journal"):
        raise sqlite3.DatabaseError("the file is empty or truncated")


def open_read_only(path: Path) -> closing[sqlite3.Connection]:
    """Open a database that a node may be using, without changing it. Raise sqlite3.Error."""
    # A database without a journal has no writer. An ordinary reader would create a write-ahead log, and leave it behind.
    is_closed = not any(os.path.exists(f"{path.resolve()}{suffix}") for suffix in ("-wal", "-journal"))
    uri = f"{path.absolute().as_uri()}?mode=ro&immutable={int(is_closed)}"
    return closing(sqlite3.connect(uri, uri=True, timeout=LOCKED_SECONDS))


@contextmanager
def closing_on_error(database: sqlite3.Connection) -> Iterator[None]:
    """Close the database if the block raises, because the caller of a failed constructor has no object to close."""
    try:
        yield
    except BaseException:
        database.close()
        raise
