"""Handling of stored files that this release cannot read: those of a newer format are refused, damaged ones are set aside."""

import logging
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Final

from palaver.base.storage.presence import is_file
from palaver.errors import StartError

log = logging.getLogger(__name__)

SQLITE_SUFFIXES: Final = ("-wal", "-shm", "-journal")
"""Suffixes of the files that belong to an SQLite database. SQLite would apply or delete them if a new database got the name."""


class NewerFormatError(StartError):
    """Refusal of a file that a newer release has written. The file must stay unchanged."""


def check_version(path: Path, found: int, supported: int) -> None:
    """Raise NewerFormatError if the format version of a file is higher than the highest one that this release reads."""
    if found > supported:
        raise NewerFormatError(
            f"{path} was written by a newer release of palaver (format {found}, and this release reads up to "
            f"{supported}): run that release, or move the file away to start without it"
        )


def set_aside(path: Path, reason: object) -> None:
    """Rename a damaged file to `NAME.corrupt-N`, as the gossip core does with its log, and log a warning with the reason.

    Close a database first. Raises OSError if the file cannot be renamed; the caller must then not overwrite it.
    """
    names = (path.with_name(f"{path.name}.corrupt-{number}") for number in count(1))
    kept = next(name for name in names if not os.path.lexists(name))
    for suffix in (*SQLITE_SUFFIXES, ""):
        if os.path.lexists(file := f"{path}{suffix}"):
            os.rename(file, f"{kept}{suffix}")
    _log_kept(path, kept, reason)


def set_aside_if_damaged(path: Path, decode: Callable[[bytes], object]) -> None:
    """Set a file aside if it may not be read, or if `decode` raises ValueError for its content. Raise OSError."""
    try:
        if is_file(path):
            decode(path.read_bytes())
    except (PermissionError, ValueError) as error:
        set_aside(path, error)


@contextmanager
def logging_set_aside(directory: Path | None) -> Iterator[None]:
    """Log the files that the native core sets aside in a directory during the block, because the core has no logger."""

    def list_kept() -> set[Path]:
        with suppress(OSError):  # the core reports an unusable directory
            return set(directory.glob("*.corrupt-*") if directory else ())
        return set()

    earlier = list_kept()
    try:
        yield
    finally:
        for kept in sorted(list_kept() - earlier):
            _log_kept(kept.with_suffix(""), kept, "a checksum is wrong")


def _log_kept(path: Path, kept: Path, reason: object) -> None:
    log.warning("%s is damaged or unreadable (%s), and is kept as %s", path, reason, kept.name)
