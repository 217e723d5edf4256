"""Read-only check of a state directory for files of a newer release, before a start and for `palaver doctor`.

Each reader checks the version of its own file, but some readers run only after the node has bound its ports or joined.
"""

import shutil
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from palaver.base.storage.database import open_read_only
from palaver.base.storage.disk_access import accesses_disk
from palaver.base.storage.documents import check_document
from palaver.base.storage.unreadable import NewerFormatError, check_version
from palaver.cluster.membership.identity import CREDENTIALS_FILE
from palaver.cluster.rooms.voters import LOG_VERSION
from palaver.core import CoreError, StateStore, WriteAheadLog
from palaver.node.event_delivery import has_event_readers
from palaver.node.voter import CONSENSUS_FILE
from palaver.records.ledger.sqlite import VERSION as RULINGS_VERSION
from palaver.settings import Settings
from palaver.webhooks.journal import VERSION as JOURNAL_VERSION
from palaver.webhooks.webhooks import JOURNAL_FILE

DATABASE_VERSIONS: Final = {
    "rulings.sqlite": RULINGS_VERSION,
    JOURNAL_FILE: JOURNAL_VERSION,
    CONSENSUS_FILE: LOG_VERSION,
}
"""Highest format that this release reads, by file name."""
VIEW_FILES: Final = ("membership.log", "state", "state.previous")
"""Names of the gossip core's files that have a version, in their eighth byte."""


def versioned_files(settings: Settings, directory: Path) -> Iterator[Path]:
    """Yield the files with a version in a node's or worker's directory that a node with these settings would read."""
    is_used = {
        JOURNAL_FILE: bool(settings.node.app) or has_event_readers(settings, None),
        "turn.state": settings.turn.enabled,
        f"cluster/{CREDENTIALS_FILE}": settings.cluster.enabled,
        f"cluster/{CONSENSUS_FILE}": settings.cluster.enabled,
        **{f"cluster/view/{name}": settings.cluster.enabled and not settings.cluster.nats for name in VIEW_FILES},
        "acme/order.json": bool(settings.acme.domain),
        "acme/orders.json": bool(settings.acme.domain),
    }
    return (directory / name for name in is_used if is_used[name])


@accesses_disk
def check_format(path: Path) -> None:
    """Raise NewerFormatError for a file of a newer release. Ignore a missing or damaged file."""
    with suppress(OSError, sqlite3.Error, UnicodeDecodeError):
        if not path.is_file():
            return
        if path.name in VIEW_FILES:
            _check_view_file(path)
        elif (supported := DATABASE_VERSIONS.get(path.name)) is None:
            check_document(path, path.read_bytes())
        else:
            with open_read_only(path) as database:
                check_version(path, database.execute("PRAGMA user_version").fetchone()[0], supported)


def _check_view_file(path: Path) -> None:
    """Let the gossip core tell a newer format from damage. The core gets a copy, because it repairs the files that it opens."""
    with path.open("rb") as file:
        if file.read(8)[7:] <= b"\x01":  # every release reads the first format
            return
    with tempfile.TemporaryDirectory() as folder, suppress(CoreError):
        copy = shutil.copyfile(path, Path(folder) / path.name)
        try:
            with StateStore(folder) as store, WriteAheadLog(copy.with_name("membership.log")):
                store.load_state()
        except OSError as error:
            if "newer release" in str(error):
                raise NewerFormatError(f"{path}: {error.strerror}") from error


def check_formats(settings: Settings, directory: Path) -> None:
    """Raise NewerFormatError if one of the `versioned_files` is from a newer release."""
    for path in versioned_files(settings, directory):
        check_format(path)
