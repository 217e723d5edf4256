"""Event journal in an SQLite file, with a queue of pending events for each receiver.

All calls block, so they must run in a thread. With WAL and synchronous=FULL, events are on disk when `write` returns.
"""

import errno
import logging
import math
import sqlite3
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import closing
from itertools import chain
from pathlib import Path
from typing import Final

import msgspec

from palaver.base.storage.database import closing_on_error, open_database
from palaver.base.storage.file_owner import explain_file_error
from palaver.base.storage.presence import exists
from palaver.errors import StartError
from palaver.rooms.observer import RoomIncarnation
from palaver.webhooks.event_encoder import NO_ROOM_PREFIX, JournalRecord, order_key_of

log = logging.getLogger(__name__)

VERSION: Final = 1
"""Version of the file format (PRAGMA user_version). Releases up to 0.7 write the same format with the number 0."""
SCHEMA: Final = """
CREATE TABLE IF NOT EXISTS events (number INTEGER PRIMARY KEY, life TEXT NOT NULL, created REAL NOT NULL,
                                   body BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS pending (url TEXT NOT NULL, number INTEGER NOT NULL, PRIMARY KEY (url, number))
                                   WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS lives (sid TEXT PRIMARY KEY, room TEXT NOT NULL, epoch INTEGER NOT NULL,
                                  seq INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS events_of_life ON events (life, number);
CREATE TABLE IF NOT EXISTS ended (room TEXT PRIMARY KEY, life TEXT NOT NULL, number INTEGER NOT NULL);
CREATE INDEX IF NOT EXISTS ended_first ON ended (number);
"""
ROWS_PER_STATEMENT: Final = 100
"""Maximum number of rows in one SQL statement. SQLite before 3.32 binds at most 999 values."""


class _EventSeq(msgspec.Struct):
    seq: int = 0


_seq_of: Final = msgspec.json.Decoder(_EventSeq).decode

DeliveredEvent = tuple[str, int]
"""Receiver's name and event number of an entry that can be removed from that receiver's queue."""


def has_pending(path: Path) -> bool:
    """Return whether a journal that no process uses contains unsent events."""
    try:
        if not exists(path):
            return False
        with closing(open_database(path, version=VERSION)) as database:
            return database.execute("SELECT 1 FROM pending LIMIT 1").fetchone() is not None
    except (OSError, sqlite3.Error, StartError) as error:
        log.warning("events of a former worker cannot be read: %s", error, extra={"file": str(path)})
        return False


def _row_of(incarnation: RoomIncarnation) -> tuple[str, str, int, int]:
    return incarnation.sid, incarnation.room, incarnation.epoch, incarnation.seq


class Journal:
    """Journal with a single writer, in a file with mode 0600 or, without a path, in memory. Keeps the newest `keep` events."""

    def __init__(self, path: Path | None, urls: Sequence[str], keep: int, egress_queues: Sequence[str] = ()) -> None:
        """Open or create the journal, with a queue for each receiver in `urls`. Raises StartError if the file cannot be used.

        The `egress_queues` get only the records that name them.
        """
        self._urls = tuple(dict.fromkeys(urls))
        self._queues = (*self._urls, *egress_queues)
        self._keep = keep
        try:
            self._database = open_database(path, one_thread=False, version=VERSION)
            with closing_on_error(self._database):
                self._database.executescript(SCHEMA)
                if self._database.execute("PRAGMA user_version").fetchone() != (VERSION,):
                    self._database.execute(f"PRAGMA user_version = {VERSION}")
                stored_urls = {url for (url,) in self._database.execute("SELECT DISTINCT url FROM pending")}
                for url in stored_urls - set(self._queues):
                    count = self._database.execute("DELETE FROM pending WHERE url = ?", (url,)).rowcount
                    log.warning(
                        "%d undelivered events of a receiver that the settings no longer name were discarded; "
                        "GET /v1/events still has them",
                        count,
                    )
        except (OSError, sqlite3.Error) as error:
            if isinstance(error, sqlite3.DatabaseError) and not isinstance(error, sqlite3.OperationalError):
                raise StartError(
                    f"the events in {path} are damaged: {error}; restore the file, or move it away to start without "
                    "them"
                ) from error
            raise StartError(
                f"events cannot be stored in {path}: {explain_file_error(path or Path(), error)}; set node.state_dir to a "
                "writable directory"
            ) from error

    def last(self) -> int:
        """Return the number of the newest event, or 0."""
        (number,) = self._database.execute("SELECT coalesce(max(number), 0) FROM events").fetchone()
        return int(number)

    def unfinished(self) -> list[RoomIncarnation]:
        """Return the rooms that were still open when the journal was last written, as after a crash."""
        rows = self._database.execute("SELECT sid, room, epoch, seq FROM lives ORDER BY sid").fetchall()
        return [RoomIncarnation(*row) for row in rows]

    def pending(self, url: str) -> list[tuple[int, str, float]]:
        """Return number, room incarnation and creation time of the events that a receiver still needs, oldest first."""
        return self._database.execute(
            "SELECT number, life, created FROM pending JOIN events USING (number) WHERE url = ? ORDER BY number", (url,)
        ).fetchall()

    def pending_in_order(self, url: str) -> Iterator[tuple[int, str, float]]:
        """Yield number, order key and creation time of the events that a receiver still needs, oldest first."""
        keys: dict[str, str] = {}
        for number, sid, created in self.pending(url):
            if sid not in keys or sid.startswith(NO_ROOM_PREFIX):  # the events of an incarnation have the same key
                keys[sid] = self._order_key(number, sid)
            yield number, keys[sid], created

    def _order_key(self, number: int, sid: str) -> str:
        row = self._database.execute(
            "SELECT json_extract(CAST(body AS TEXT), '$.room.name'), json_type(CAST(body AS TEXT), '$.mix') "
            "FROM events WHERE number = ? AND json_valid(CAST(body AS TEXT))",
            (number,),
        ).fetchone()
        return "" if row is None else order_key_of(row[0] or "", sid, row[1] == "object")

    def body(self, number: int) -> bytes | None:
        """Return the encoded event with this number, or None if it has been dropped."""
        row = self._database.execute("SELECT body FROM events WHERE number = ?", (number,)).fetchone()
        return None if row is None else row[0]

    def page(self, after: int, limit: int, max_bytes: float = math.inf) -> tuple[list[tuple[int, bytes]], int]:
        """Return the events after a number, oldest first, and the number of the oldest stored event (0: none).

        The page ends when it reaches `max_bytes` or `limit`.
        """
        rows, size = [], 0
        for row in self._database.execute(
            "SELECT number, body FROM events WHERE number > ? ORDER BY number LIMIT ?", (after, limit)
        ):
            rows.append(row)
            size += len(row[1])
            if size >= max_bytes:
                break
        (oldest,) = self._database.execute("SELECT coalesce(min(number), 0) FROM events").fetchone()
        return rows, int(oldest)

    def incarnation_page(self, sid: str, before: int | None, limit: int) -> list[bytes]:
        """Return the newest events of a room incarnation, oldest first, optionally only those with a `seq` below `before`."""
        rows = self._database.execute(
            "SELECT body FROM events WHERE life = ? AND number < ? ORDER BY number DESC LIMIT ?",
            (sid, self.last() + 1 if before is None else self._number_of(sid, before), limit),
        ).fetchall()
        return [body for (body,) in reversed(rows)]

    def rated_leaves(self, room: str, limit: int) -> list[bytes]:
        """Return the newest events with a `quality` from all incarnations of a room, newest first.

        The query scans the journal, because an index would slow down every write. `instr` spares most events the parser.
        """
        rows = self._database.execute(
            "SELECT body FROM events WHERE instr(body, ?) AND json_type(CAST(body AS TEXT), '$.quality') = 'object' "
            "AND json_extract(CAST(body AS TEXT), '$.room.name') = ? ORDER BY number DESC LIMIT ?",
            (b'"quality":{', room, limit),
        )
        return [body for (body,) in rows]

    def _number_of(self, sid: str, seq: int) -> int:
        """Return the number of a room incarnation's first event with at least this `seq`, or a number above all events."""
        rows = self._database.execute("SELECT number FROM events WHERE life = ? ORDER BY number", (sid,))
        numbers = [number for (number,) in rows]
        index = bisect_left(numbers, seq, key=lambda number: _seq_of(self.body(number) or b"{}").seq)
        return numbers[index] if index < len(numbers) else self.last() + 1

    def last_incarnation(self, room: str) -> str | None:
        """Return the id (`sid`) of the room's last finished lifetime from opening to closing, or None if unknown."""
        row = self._database.execute("SELECT life FROM ended WHERE room = ?", (room,)).fetchone()
        return None if row is None else row[0]

    def write(self, records: Sequence[JournalRecord], delivered: Sequence[DeliveredEvent]) -> None:
        """Store events and update the queues in one transaction. Can be repeated safely. Raises OSError on failure."""
        try:
            with self._database:  # commits or rolls back
                self._database.execute("BEGIN IMMEDIATE")
                self._write(records, delivered)
        except sqlite3.Error as error:
            raise OSError(errno.EIO, str(error)) from error

    def _write(self, records: Sequence[JournalRecord], delivered: Sequence[DeliveredEvent]) -> None:
        database = self._database
        events = [
            (record.number, record.incarnation.sid, record.created, record.body) for record in records if record.body
        ]
        self._execute_for_rows("INSERT OR IGNORE INTO events VALUES {}", events)
        for url in self._urls:
            self._execute_for_rows("INSERT OR IGNORE INTO pending VALUES {}", [(url, event[0]) for event in events])
        named = [(queue, record.number) for record in records for queue in record.egress_queues]
        self._execute_for_rows("INSERT OR IGNORE INTO pending VALUES {}", named)
        self._write_incarnations(records)
        for url in self._queues:
            numbers = [(number,) for receiver, number in delivered if receiver == url]
            self._execute_for_rows("DELETE FROM pending WHERE url = ? AND number IN ({})", numbers, url)
        if records:
            oldest = records[-1].number - self._keep
            database.execute("DELETE FROM events WHERE number <= ?", (oldest,))
            database.execute("DELETE FROM ended WHERE number <= ?", (oldest,))
            for url in self._queues:
                database.execute("DELETE FROM pending WHERE url = ? AND number <= ?", (url, oldest))

    def _write_incarnations(self, records: Sequence[JournalRecord]) -> None:
        """Store which room incarnations are open and which have ended. Only the newest record of each one matters."""
        newest = {record.incarnation.sid: record for record in records}
        still_open = [_row_of(record.incarnation) for record in newest.values() if not record.is_last]
        self._execute_for_rows("INSERT OR REPLACE INTO lives VALUES {}", still_open)
        closed = [(sid,) for sid, record in newest.items() if record.is_last]
        self._execute_for_rows("DELETE FROM lives WHERE sid IN ({})", closed)
        ends = [
            (record.incarnation.room, record.incarnation.sid, record.number) for record in records if record.is_last
        ]
        self._execute_for_rows("INSERT OR REPLACE INTO ended VALUES {}", ends)

    def _execute_for_rows(self, statement: str, rows: Sequence[tuple[object, ...]], *parameters: object) -> None:
        """Execute a statement whose `{}` stands for a list of rows. `parameters` are bound before those of the rows.

        `executemany` would release the interpreter lock for each row, and each time compete for it with the event loop.
        """
        for start in range(0, len(rows), ROWS_PER_STATEMENT):
            chunk = rows[start : start + ROWS_PER_STATEMENT]
            row = f"({','.join('?' * len(chunk[0]))})"
            self._database.execute(statement.format(",".join([row] * len(chunk))), [*parameters, *chain(*chunk)])

    def close(self) -> None:
        self._database.close()
