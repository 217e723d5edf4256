"""File with the results of the release check.

Each line is a JSON object with the fields of `Entry`. The order of the lines has no meaning, and unreadable lines are ignored, so
the concatenation of two files is their merge.
"""

from __future__ import annotations

import json
import os
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, NamedTuple

Outcome = Literal["collected", "passed", "repeated", "excused", "skipped", "failed"]
"""Kind of an entry.

| outcome | meaning |
|---|---|
| collected | the names are all tests that the part has in the file |
| passed, failed | the case ran |
| repeated | the test passed when the harness repeated it after starvation |
| excused | the test was skipped, or failed as expected, for a listed reason |
| skipped | the test was skipped for another reason, and is still missing |
"""
DONE: Final = ("passed", "repeated", "excused")
WHOLE: Final = ""
"""Name that stands for a whole file instead of a test, or for a whole part instead of a file."""
COMMIT_DIGITS: Final = 12


class Entry(NamedTuple):
    """Outcome of some cases of one file in one attempt."""

    part: str
    """Name of a step, or `step/part` if the step runs pytest several times."""
    file: str
    time: str
    """Start of the attempt, in UTC. Of two outcomes with the same inputs, the later one counts."""
    commit: str
    inputs: str
    """Digest of the inputs of the cases."""
    outcome: Outcome
    note: str = ""
    names: tuple[str, ...] = (WHOLE,)
    """Node IDs of the tests, without their file."""


class ResultsFile:
    def __init__(self, path: Path) -> None:
        self.path = path

    def read(self) -> list[Entry]:
        """Return all entries, from the oldest to the newest."""
        entries = []
        for line in self.path.read_bytes().splitlines() if self.path.exists() else ():
            with suppress(ValueError, TypeError):  # a line that a crash has cut off, or the marker of a merge conflict
                entry = Entry(**json.loads(line))
                entries.append(entry._replace(names=tuple(entry.names)))
        return sorted(entries, key=lambda entry: (entry.time, entry.outcome == "failed"))

    def append(self, *entries: Entry) -> None:
        """Add entries with one write, because several processes of pytest share the file."""
        with self.path.open("a+b", buffering=0) as file:
            size = file.tell()
            is_cut_off = size > 0 and os.pread(file.fileno(), 1, size - 1) != b"\n"
            file.write(b"\n" * is_cut_off + _encode(entries))

    def rewrite(self, entries: Iterable[Entry]) -> None:
        """Replace the content atomically, with one line for all entries that differ only in their names."""
        names: dict[Entry, set[str]] = defaultdict(set)
        for entry in entries:
            names[entry._replace(names=())].update(entry.names)
        fresh = self.path.with_suffix(".new")
        fresh.write_bytes(_encode(entry._replace(names=tuple(sorted(names[entry]))) for entry in sorted(names)))
        fresh.replace(self.path)


def _encode(entries: Iterable[Entry]) -> bytes:
    return "".join(json.dumps(entry._asdict(), separators=(",", ":")) + "\n" for entry in entries).encode()
