"""Description of a node as a voter, and the state that it keeps on its disk."""

import logging
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.cluster.links.port import CallLater, CallSoon
from palaver.cluster.rooms.voters import ClusterId, VoterList
from palaver.records.write_queue import Change, WriteQueue

log = logging.getLogger(__name__)

RECORD_ROW: Final = -100
"""Key of the row with the VoterRecord. All other rows belong to openraft."""
RETRY_SECONDS: Final = 1.0
"""Delay before a failed or slow write is repeated, in seconds."""
SLOW_SECONDS: Final = 4.0
"""Duration of a write from which the disk is too slow for votes, in seconds. A claim may have to wait for two writes."""
HANG_SECONDS: Final = 10.0
"""Duration of a write from which the disk counts as failed, in seconds."""

RowChanges = Mapping[int, bytes | None]
"""New values of rows by key. None deletes a row."""


class VoterRecord(Struct, frozen=True):
    """Knowledge of a node about its cluster, which outlasts a restart."""

    node: str
    """Id of the node. A node with another key must not use this record or its log."""
    voter: int
    """Random id under which the machine votes. An empty log needs a new id, because it has forgotten its promises."""
    has_joined: bool = False
    cluster: ClusterId | None = None
    voters: VoterList = VoterList()
    is_unforced: bool = False
    """Whether this machine has begun the log without an operator's command."""


class Voter(Struct, frozen=True, kw_only=True):
    """Settings, stored state and surroundings with which a node takes part in votes."""

    name: str
    """Name of the machine."""
    machine: str
    """Id that the running workers of one machine share."""
    record: VoterRecord
    """Record that is on the disk already."""
    rows: Mapping[int, bytes] = {}
    write: Callable[[RowChanges], object] = lambda rows: None
    """Function that blocks until all rows are on the disk, or changes none and raises OSError."""
    close: Callable[[], None] = lambda: None
    """Function that blocks until the file is complete and closed."""
    uses_consensus: bool = True
    """False for a cluster that cannot extend beyond one machine."""
    is_first_worker: bool = True
    is_restart: bool = False
    """Whether an earlier process has used the state directory, even if its record is lost."""
    expected_machines: int = 0
    why_not_founding: Callable[[], str | None] = lambda: None
    """Function that returns why the node must not found a cluster before it has met another machine."""
    why_outside: Callable[[], str | None] = lambda: None
    """Function that returns why the node has no part in its cluster any more, although it runs."""


class VoterStore:
    """Writer of a voter's rows, in order. After an error it keeps trying, and confirms nothing until it succeeds."""

    def __init__(
        self,
        voter: Voter,
        *,
        writes: WriteQueue,
        later: CallLater,
        soon: CallSoon,
        clock: Callable[[], float],
        on_change: Callable[[], None],
    ) -> None:
        """`on_change` is called after `is_usable` may have changed. The caller must poll `problem`."""
        self.record = voter.record
        self.rows = dict(voter.rows)
        """Rows as they will be once all writes have ended."""
        self.is_writing = False
        self.is_closed = False
        self._error = ""
        self.write_seconds = 0.0
        """Duration of the last successful write, in seconds."""
        self._began_at = 0.0
        self._clock = clock
        self._stored_voter = voter.record.voter
        self._write, self._writes = voter.write, writes
        self._later, self._soon, self._on_change = later, soon, on_change
        self._unwritten: dict[int, bytes | None] = {}
        self._waiting: list[Callable[[], None]] = []

    @property
    def is_usable(self) -> bool:
        """Whether the disk has the id under which this machine votes."""
        return not self.is_closed and self._stored_voter == self.record.voter

    @property
    def has_unwritten_log(self) -> bool:
        """Whether `rows` may have a log that the disk lacks. A replica must not start from such rows."""
        return self.is_writing and len(self.rows) > 1

    @property
    def failure(self) -> str:
        """Reason why no vote can be stored, or an empty string."""
        return self._error or (f"no answer for {HANG_SECONDS:g} s" if self._waited() > HANG_SECONDS else "")

    @property
    def problem(self) -> str:
        """Reason why votes are stored too late or not at all, or an empty string."""
        is_slow = max(self.write_seconds, self._waited()) > SLOW_SECONDS
        return self.failure or (f"a write takes more than {SLOW_SECONDS:g} s" if is_slow else "")

    def _waited(self) -> float:
        return self._clock() - self._began_at if self.is_writing else 0.0

    def update(self, **fields: object) -> None:
        """Change fields of the record."""
        self.save(self._change_record(fields))

    def erase_log(self, **fields: object) -> None:
        """Delete the log, and change fields of the record in the same write."""
        self.save([*((key, None) for key in self.rows if key != RECORD_ROW), *self._change_record(fields)])

    def _change_record(self, fields: Mapping[str, object]) -> list[tuple[int, bytes]]:
        before, self.record = self.record, replace(self.record, **fields)
        return [] if before == self.record else [(RECORD_ROW, msgspec.msgpack.encode(self.record))]

    def save(self, rows: Iterable[tuple[int, bytes | None]], on_written: Callable[[], None] | None = None) -> None:
        for key, value in rows:
            self._unwritten[key] = value
            if value is None:
                self.rows.pop(key, None)
            else:
                self.rows[key] = value
        if on_written is not None:
            self._waiting.append(on_written)
        if not self.is_writing:
            self._start()

    def _start(self) -> None:
        self.is_writing = bool(self._unwritten or self._waiting) and not self.is_closed
        if self.is_writing:
            self._began_at = self._clock()
            self._writes.run_next(self._flush)  # behind a burst of bans, a healthy disk would seem slow

    def _flush(self) -> Change[None]:
        rows, waiting, voter = self._unwritten, self._waiting, self.record.voter
        self._unwritten, self._waiting = {}, []
        try:
            yield partial(self._write, rows)
        except OSError as error:
            if not self._error:
                log.warning("this node cannot store its votes, and does not vote", extra={"error": str(error)})
            self._unwritten, self._waiting = rows | self._unwritten, waiting + self._waiting
            self._error = f"{error.filename}: {error.strerror}" if error.filename else str(error)
            self._later(RETRY_SECONDS, self._start)
        else:
            self._soon(partial(self._finish, waiting, voter))

    def _finish(self, waiting: list[Callable[[], None]], voter: int) -> None:
        was_usable, self._stored_voter = self.is_usable, voter
        self._error, self.write_seconds = "", self._waited()
        if self.write_seconds > SLOW_SECONDS:
            self._later(RETRY_SECONDS, self._probe)
        for on_written in waiting:
            on_written()
        self._start()
        if not was_usable:
            self._on_change()

    def _probe(self) -> None:
        """Write the record again, because an idle voter would never learn that its disk is fast again."""
        if self.problem and not self.is_writing:
            self.save([(RECORD_ROW, msgspec.msgpack.encode(self.record))])
