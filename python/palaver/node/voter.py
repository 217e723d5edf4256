"""Identity with which a node's machine votes, and the file in which the node keeps its votes."""

from __future__ import annotations

import errno
import hashlib
import os
import secrets
import socket
import sqlite3
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from palaver.cluster import ClusterMember
from palaver.core import CoreError
from palaver.errors import StartError
from palaver.gossip.identity import IdentityStore
from palaver.native import HAS_CONSENSUS, RaftReplica
from palaver.net.outgoing import is_loopback
from palaver.node.gossip_membership import ADDRESSES_FILE
from palaver.node.membership import Membership
from palaver.settings import ClusterSettings, Settings
from palaver.settings.workers import Worker, machine_directory
from palaver.sharing.voters import LOG_VERSION
from palaver.sharing.voting.voter_store import RECORD_ROW, RowChanges, Voter, VoterRecord
from palaver.storage.database import LOCKED_SECONDS, replacing_database
from palaver.storage.file_owner import explain_file_error
from palaver.storage.unreadable import check_version, set_aside

CONSENSUS_FILE: Final = "consensus.sqlite"
"""Name of the file with the node's record and log. It lies beside the node's key, so that both are deleted together."""


def needs_consensus(cluster: ClusterSettings) -> bool:
    """Return whether a cluster may extend beyond this machine, and so cannot run on the core of the first `make run`."""
    is_local = is_loopback(cluster.host) and not (cluster.nats or cluster.expected_machines > 1)
    return cluster.enabled and not is_local


def load_voter(settings: Settings, worker: Worker | None, cluster: Membership) -> Voter:
    """Return a node's voter. Must first be called before the membership starts. Raises StartError."""
    is_own_cluster = bool(worker and worker.invitation)
    if needs_consensus(settings.cluster) and not HAS_CONSENSUS:
        raise StartError("the build of the first `make run` forms a cluster only on loopback: run `make setup`")
    voter = Voter(
        name=cluster.name if worker is None else cluster.name.removesuffix(f"-{worker.number}"),
        machine=cluster.node_id if worker is None else _supervisor_id(),
        record=VoterRecord(cluster.node_id, 1 + secrets.randbits(53), has_joined=is_own_cluster),
        uses_consensus=HAS_CONSENSUS and not is_own_cluster,
        is_first_worker=worker is None or worker.is_first,
        expected_machines=settings.cluster.expected_machines,
        why_not_founding=cluster.why_not_founding,
        why_outside=partial(_why_outside, cluster),
    )
    if (directory := cluster.keeper.directory) is None:
        return voter
    if worker is not None and worker.in_web_server and not is_own_cluster:
        # Any worker can become the first, so the file is bound to the machine's key. Only the first worker may write to it.
        directory = machine_directory(settings, worker).absolute() / "cluster"
        voter = replace(voter, record=replace(voter.record, node=IdentityStore(directory).keys().node_id))
        if not voter.is_first_worker:
            return replace(voter, record=_copy_record(directory / CONSENSUS_FILE, voter.record))
    path = directory / CONSENSUS_FILE
    try:
        record, rows = _load(path, voter.record)
    except (OSError, sqlite3.Error) as error:
        raise StartError(f"votes cannot be stored in {path}: {explain_file_error(path, error)}") from error
    return replace(voter, record=record, rows=rows, write=partial(_write, path))


def _why_outside(cluster: Membership) -> str | None:
    has_left = not cluster.is_member if isinstance(cluster, ClusterMember) else cluster.is_banned
    return cluster.why_displaced() or ("this node has left its cluster" if has_left else None)


def _supervisor_id() -> str:
    """Return an id of the parent process that differs between containers, and between clones of a machine."""
    parts = [socket.gethostname(), os.getppid(), _read_if_present(Path("/proc/sys/kernel/random/boot_id"))]
    with suppress(OSError):
        parts.append(Path("/proc/self/ns/pid").stat().st_ino)
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:32]


def _read_if_present(path: Path) -> bytes:
    with suppress(OSError):
        return path.read_bytes()
    return b""


def _load(path: Path, new: VoterRecord) -> tuple[VoterRecord, dict[int, bytes]]:
    """Return the stored record and all rows. Raises StartError for the file of a newer release.

    A damaged file is set aside. A new record replaces a missing or damaged one, and that of another key.
    """
    # A view without the newer files is from a release before 0.7, whose nodes were members from their first start.
    has_joined = path.with_name("view").exists() and not path.with_name(ADDRESSES_FILE).exists()
    try:
        if rows := _read(path):
            record = msgspec.msgpack.decode(rows.get(RECORD_ROW, b""), type=VoterRecord)
            if record.node == new.node:
                _keep_copy_of_damaged_log(path, record, rows)
                return record, rows
            has_joined = False
    except sqlite3.OperationalError:
        raise
    except (sqlite3.DatabaseError, msgspec.DecodeError, UnicodeDecodeError) as error:
        set_aside(path, f"{error}, so this node is a new voter")
    record = replace(new, has_joined=has_joined)
    _create(path, rows := {RECORD_ROW: msgspec.msgpack.encode(record)})
    return record, rows


def _keep_copy_of_damaged_log(path: Path, record: VoterRecord, rows: dict[int, bytes]) -> None:
    """Set a copy of the file aside if openraft cannot read its rows, because `Consensus` will then erase the log."""
    if HAS_CONSENSUS:
        try:
            RaftReplica(record.voter, rows, 0, 0.0)
        except CoreError as error:
            set_aside(path, error)
            _create(path, rows)


def _create(path: Path, rows: RowChanges) -> None:
    with replacing_database(path) as temporary:
        _write(temporary, rows)


def _copy_record(path: Path, new: VoterRecord) -> VoterRecord:
    """Return the record in another process's file without its voter id, or `new` if the file has no valid record."""
    with suppress(OSError, sqlite3.Error, msgspec.DecodeError, UnicodeDecodeError):
        record = msgspec.msgpack.decode(_read(path).get(RECORD_ROW, b""), type=VoterRecord)
        if record.node == new.node:
            return replace(record, voter=new.voter)
    return new


def _connect(path: Path) -> closing[sqlite3.Connection]:
    """Open the existing file. Votes are rare, so no connection stays open, and a deleted file is noticed."""
    return closing(sqlite3.connect(f"{path.as_uri()}?mode=rw", uri=True, isolation_level=None, timeout=LOCKED_SECONDS))


def _read(path: Path) -> dict[int, bytes]:
    """Return all rows. Raises sqlite3.Error, and StartError for the file of a newer release."""
    if not path.exists():
        return {}
    with _connect(path) as database:
        (version,) = database.execute("PRAGMA user_version").fetchone()  # release 0.7 leaves 0 in files of version 1
        check_version(path, version, LOG_VERSION)
        tables = [name for (name,) in database.execute("SELECT name FROM sqlite_master")]
        if "votes" not in tables:  # SQLite takes an empty file for a database without tables
            raise sqlite3.DatabaseError("the table of votes is missing")
        return dict(database.execute("SELECT key, CAST(value AS BLOB) FROM votes"))


def _write(path: Path, rows: RowChanges) -> None:
    """Change rows in one durable transaction. Raises OSError."""
    deleted = [(key,) for key, value in rows.items() if value is None]
    changed = [(key, value) for key, value in rows.items() if value is not None]
    try:
        with _connect(path) as database, database:
            database.execute("PRAGMA synchronous=EXTRA")  # also syncs the removal of the journal, which is the commit
            database.execute("BEGIN IMMEDIATE")
            database.execute(f"PRAGMA user_version = {LOG_VERSION}")
            database.execute("CREATE TABLE IF NOT EXISTS votes (key INTEGER PRIMARY KEY, value BLOB NOT NULL)")
            database.executemany("DELETE FROM votes WHERE key = ?", deleted)
            database.executemany("REPLACE INTO votes VALUES (?, ?)", changed)
    except sqlite3.Error as error:
        raise OSError(errno.EIO, str(error)) from error
