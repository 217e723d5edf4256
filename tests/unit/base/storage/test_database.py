"""Creation of database files, and their compatibility with older SQLite versions."""

import contextlib
import sqlite3
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import Mock

import pytest

from palaver.base.storage.database import open_database
from palaver.errors import StartError
from palaver.records.ledger import SqliteBanStorage
from palaver.webhooks.journal import Journal


def test_sqlite_schemas_avoid_strict_tables_which_older_versions_cannot_read(tmp_path: Path) -> None:
    SqliteBanStorage(tmp_path / "rulings.sqlite").close()
    Journal(tmp_path / "events.sqlite", (), 10).close()
    for file in tmp_path.glob("*.sqlite"):
        with contextlib.closing(sqlite3.connect(file)) as database:
            (schema,) = database.execute("SELECT group_concat(sql) FROM sqlite_master").fetchone()
        assert "CREATE TABLE" in schema
        assert "STRICT" not in schema


def test_database_file_that_needs_a_newer_sqlite_is_not_reported_as_damaged(tmp_path: Path) -> None:
    """An SQLite before 3.37 fails at the word STRICT; today's does at a second one."""
    path = tmp_path / "file.sqlite"
    with contextlib.closing(sqlite3.connect(path)) as database, database:
        database.execute("CREATE TABLE rulings (id TEXT PRIMARY KEY) STRICT")
        database.execute("PRAGMA writable_schema=ON")
        database.execute("UPDATE sqlite_master SET sql = sql || ' STRICT'")
    for opened in (lambda: SqliteBanStorage(path), lambda: Journal(path, (), 10)):
        with pytest.raises(StartError, match=r"is intact, but was written with SQLite 3\.37 or later"):
            opened()


def test_interrupted_creation_leaves_no_empty_database(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sqlite3, "connect", Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        SqliteBanStorage(tmp_path / "rulings.sqlite")
    assert [*tmp_path.iterdir()] == []


def test_database_whose_creation_release_0_7_has_begun_opens(tmp_path: Path) -> None:
    (tmp_path / "rulings.sqlite").touch()
    (tmp_path / "rulings.sqlite-journal").touch()
    SqliteBanStorage(tmp_path / "rulings.sqlite").close()


def test_workers_that_start_together_create_one_database(tmp_path: Path) -> None:
    def open_and_identify(_: int) -> int:
        with contextlib.closing(open_database(tmp_path / "rulings.sqlite")):
            return (tmp_path / "rulings.sqlite").stat().st_ino

    with ThreadPoolExecutor(8) as pool:
        assert len({*pool.map(open_and_identify, range(8))}) == 1
