"""Checks of the state directory: exclusive use, write access, free space, protection of secrets, and readable files."""

import errno
import os
import shutil
import sqlite3
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from palaver.base.storage.database import check_header, open_read_only
from palaver.base.storage.disk_threads import read_disk
from palaver.base.storage.file_owner import explain_file_error
from palaver.base.storage.presence import exists
from palaver.base.storage.private_file import why_exposed
from palaver.base.storage.unreadable import NewerFormatError
from palaver.cli.doctor.check_target import CheckTarget
from palaver.cli.doctor.finding import Finding, warning
from palaver.cli.system_processes import belongs_to, listener_at, locker_of
from palaver.cluster.membership.identity import CREDENTIALS_FILE, IDENTITY_FILE
from palaver.cluster.membership.member import explain_view_error
from palaver.core import CoreError, StateStore
from palaver.node.state_lock import LOCK_FILE, StateDirectoryInUse, explain_unusable
from palaver.node.stored_formats import DATABASE_VERSIONS, check_format, versioned_files
from palaver.node.voter import CONSENSUS_FILE
from palaver.settings import DEV_KEY_ID
from palaver.settings.domain import SECRET_PATHS, SECRETS_FOLDER
from palaver.settings.rules import listen_addresses

MIN_FREE_BYTES: Final = 64 << 20
"""Recommended free disk space, in bytes. The event journal (webhooks.queue_events) takes some tens of MiB."""
SECRET_FILES: Final = (
    *("devkey", "running.json", f"cluster/{IDENTITY_FILE}", f"cluster/{CREDENTIALS_FILE}"),
    *(f"{SECRETS_FOLDER}/{path}" for path in SECRET_PATHS.values()),
)


async def check(target: CheckTarget) -> list[Finding]:
    return await read_disk(target.state_dir, lambda: list(_findings(target)))


def _findings(target: CheckTarget) -> Iterator[Finding]:
    directory = target.state_dir
    if target.running is None:
        yield from _check_other_node(target)
    try:
        nearest = next(filter(exists, (directory, *directory.absolute().parents)))
        with tempfile.TemporaryFile(dir=nearest) as file:
            file.write(bytes(4096))
            file.flush()
            os.fsync(file.fileno())
        free = shutil.disk_usage(nearest).free
    except OSError as error:
        yield Finding(explain_unusable(directory, error))
        return
    if free < MIN_FREE_BYTES:
        yield warning(
            f"{directory}: only {free >> 20} MiB are free on its disk, and a node that cannot write accepts no new "
            f"clients and no bans: free {MIN_FREE_BYTES >> 20} MiB, or set node.state_dir to a directory on a larger disk"
        )
    for path in (*directory.glob("*"), *directory.glob("cluster/**/*"), *directory.glob("acme/*")):
        # The development key may be read-only.
        if path.name != DEV_KEY_ID and not os.access(path, os.R_OK | os.W_OK):
            denied = PermissionError(errno.EACCES, os.strerror(errno.EACCES))
            yield Finding(f"{path} cannot be used: {explain_file_error(path, denied)}")
            break
    for name in SECRET_FILES:
        secret = directory / name
        if secret.exists() and (exposed := why_exposed(secret, secret.stat().st_mode)):
            yield Finding(exposed)
    yield from _check_stored_files(target)


def _check_stored_files(target: CheckTarget) -> Iterator[Finding]:
    """Report the files of the node and its workers that the next start would refuse. Change none of them."""
    settings, root = target.settings, target.state_dir
    is_worker = target.running is not None and root.name.startswith("node-") and not (root / "rulings.sqlite").exists()
    files = [(root.parent if is_worker else root) / "rulings.sqlite"]
    for directory in (root, *sorted(root.glob("node-*"))):
        files += [directory / "running.json", *versioned_files(settings, directory)]
        if settings.cluster.enabled:
            yield from _check_incarnation(directory / "cluster/view")
    for path in filter(os.path.isfile, files):
        try:
            check_format(path)
        except NewerFormatError as error:
            yield Finding(str(error))
            continue
        if path.name not in DATABASE_VERSIONS or (damage := _find_damage(path)) is None:
            continue
        if path.name == CONSENSUS_FILE:
            yield warning(f"{path} is damaged ({damage}): the next start sets it aside, and the node is a new voter")
        else:
            yield Finding(f"{path} is damaged ({damage}): restore the file, or move it away to start without it")


def _find_damage(path: Path) -> str | None:
    """Return how a database is damaged. Return None if it is intact, or cannot be read at present."""
    try:
        check_header(path)
        with open_read_only(path) as database:
            (state,) = database.execute("PRAGMA integrity_check(1)").fetchone()
    except OSError, sqlite3.OperationalError:  # a lock, or permissions, which have their own finding
        return None
    except (sqlite3.DatabaseError, UnicodeDecodeError) as error:
        return str(error)
    return None if state == "ok" else " ".join(str(state).split())


def _check_incarnation(view: Path) -> Iterator[Finding]:
    """Let the gossip core read a copy of the incarnation file, because the core also advances the number."""
    with suppress(OSError), tempfile.TemporaryDirectory() as folder:
        shutil.copy(view / "incarnation", folder)
        try:
            with StateStore(folder) as store:
                store.first_incarnation()
        except CoreError as error:
            yield Finding(explain_view_error(view, error))


def _check_other_node(target: CheckTarget) -> Iterator[Finding]:
    lock_holder = locker_of(target.state_dir / LOCK_FILE)
    if lock_holder is None:
        return
    listeners = [listener_at(address.port) for address in listen_addresses(target.settings)]
    # If the process with the lock listens at these ports, it is the node with these settings.
    if not any(listener and belongs_to(listener.pid, lock_holder.pid) for listener in listeners):
        yield Finding(str(StateDirectoryInUse(target.state_dir, str(lock_holder))))
