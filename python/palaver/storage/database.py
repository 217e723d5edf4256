"""Opening of a node's SQLite databases, with mode 0600 and durable commits."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from palaver.errors import StartError
from palaver.storage.unreadable import NewerFormatError, check_version

LOCKED_SECONDS: Final = 2.0
"""Time that a statement waits for a write lock of another process, in seconds. Workers hold it for milliseconds."""


def open_database(path: Path | None, *, one_thread: bool = True, version: int | None = None) -> sqlite3.Connection:
    """Open or create a database (mode 0600) with its directory. Without a path, the database is in memory.

    Uses a WAL journal and synchronous FULL. Callers must use BEGIN and COMMIT, and create tables without STRICT, which needs
    SQLite 3.37. Raises OSError, sqlite3.Error, and StartError if the file needs a newer SQLite, or if its format
    (PRAGMA user_version) is newer than `version`.
    """
    if path is not None:
        path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        os.close(os.open(path, os.O_CREAT | os.O_RDWR, 0o600))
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


@contextmanager
def closing_on_error(database: sqlite3.Connection) -> Iterator[None]:
    """Close the database if the block raises, because the caller of a failed constructor has no object to close."""
    try:
        yield
    except BaseException:
        database.close()
        raise
