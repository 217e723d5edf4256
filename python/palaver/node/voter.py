"""Identity with which a node's machine votes, and the choice of the stored votes with which the node starts."""

import hashlib
import os
import secrets
import socket
import sqlite3
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from palaver.base.net.outgoing import is_loopback
from palaver.base.storage.file_owner import explain_file_error
from palaver.base.storage.presence import exists
from palaver.base.storage.unreadable import set_aside
from palaver.cluster import ClusterMember
from palaver.cluster.membership.identity import IdentityStore
from palaver.cluster.rooms.voting.voter_store import RECORD_ROW, Voter, VoterRecord
from palaver.core import CoreError
from palaver.errors import StartError
from palaver.native import HAS_CONSENSUS, RaftReplica
from palaver.node.gossip_membership import ADDRESSES_FILE
from palaver.node.membership import Membership
from palaver.node.voter_file import VoterFile, check_wal, create_file, read_rows
from palaver.settings import ClusterSettings, Settings
from palaver.settings.workers import Worker, machine_directory

CONSENSUS_FILE: Final = "consensus.sqlite"
"""Name of the file with the node's record and log. It lies beside the node's key, so that both are deleted together."""


def needs_consensus(cluster: ClusterSettings) -> bool:
    """Return whether a cluster may extend beyond this machine, and so cannot run on the core of the first `make run`."""
    is_local = is_loopback(cluster.host) and not (cluster.nats or cluster.expected_machines > 1)
    return cluster.enabled and not is_local


def load_voter(settings: Settings, worker: Worker | None, cluster: Membership, *, is_restart: bool = False) -> Voter:
    """Open a node's voter; the caller must close it. The first call must precede the membership's start. Raises StartError."""
    is_own_cluster = bool(worker and worker.invitation)
    if needs_consensus(settings.cluster) and not HAS_CONSENSUS:
        raise StartError(
            "the build of the first `make run` forms a cluster only on loopback, without NATS or "
            "cluster.expected_machines: run `make setup`"
        )
    voter = Voter(
        name=cluster.name if worker is None else cluster.name.removesuffix(f"-{worker.number}"),
        machine=cluster.node_id if worker is None else _supervisor_id(),
        record=VoterRecord(cluster.node_id, 1 + secrets.randbits(53), has_joined=is_own_cluster),
        uses_consensus=HAS_CONSENSUS and not is_own_cluster,
        is_first_worker=worker is None or worker.is_first,
        is_restart=is_restart,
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
        file = VoterFile(path)
    except (OSError, sqlite3.Error) as error:
        raise StartError(f"votes cannot be stored in {path}: {explain_file_error(path, error)}") from error
    return replace(voter, record=record, rows=rows, write=file.write, close=file.close)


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
    has_joined = exists(path.with_name("view")) and not exists(path.with_name(ADDRESSES_FILE))
    try:
        if rows := read_rows(path):
            check_wal(path)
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
    create_file(path, rows := {RECORD_ROW: msgspec.msgpack.encode(record)})
    return record, rows


def _keep_copy_of_damaged_log(path: Path, record: VoterRecord, rows: dict[int, bytes]) -> None:
    """Set a copy of the file aside if openraft cannot read its rows, because `Consensus` will then erase the log."""
    if HAS_CONSENSUS:
        try:
            RaftReplica(record.voter, rows, 0, 0.0)
        except CoreError as error:
            set_aside(path, error)
            create_file(path, rows)


def _copy_record(path: Path, new: VoterRecord) -> VoterRecord:
    """Return the record in another process's file without its voter id, or `new` if the file has no valid record."""
    with suppress(OSError, sqlite3.Error, msgspec.DecodeError, UnicodeDecodeError):
        record = msgspec.msgpack.decode(read_rows(path).get(RECORD_ROW, b""), type=VoterRecord)
        if record.node == new.node:
            return replace(record, voter=new.voter)
    return new
