"""Identity with which a node's machine votes, and the file in which the node keeps its electorate."""

from __future__ import annotations

import logging
import os
import secrets
import socket
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from palaver.cluster import ClusterMember
from palaver.node.membership import Membership
from palaver.settings import Settings
from palaver.settings.workers import Worker, machine_directory
from palaver.sharing.majority import Voter
from palaver.storage.files import write_atomically

log = logging.getLogger(__name__)

VOTERS_FILE: Final = "voters"
"""Name of the file with the electorate, in the state directory of each node or worker."""
MACHINE_FILE: Final = "machine-id"
"""Name of the file with the id that the workers of a machine share, in the machine's state directory."""


def load_voter(settings: Settings, worker: Worker | None, cluster: Membership) -> Voter:
    """Return a node's voter. Without a usable state directory, the node learns the electorate from the others at each start."""
    voter = Voter(
        name=cluster.name,
        is_seeking=lambda: cluster.why_alone() is not None and not (worker and worker.in_web_server),
        has_left=lambda: not cluster.is_member if isinstance(cluster, ClusterMember) else cluster.is_banned,
    )
    if worker is not None:
        machine = f"{socket.gethostname()}/{os.getppid()}"
        voter = replace(voter, machine=machine, name=cluster.name.removesuffix(f"-{worker.number}"))
    if not settings.node.state_dir or (
        worker is not None and worker.invitation
    ):  # the cluster ends with the supervisor
        return voter
    path = Path(settings.node.state_dir) / VOTERS_FILE
    try:
        if worker is not None:
            voter = replace(voter, machine=_machine_id(machine_directory(settings, worker) / MACHINE_FILE))
        with suppress(FileNotFoundError):
            voter = replace(voter, stored=path.read_bytes())
    except OSError as error:
        log.warning("the list of voters cannot be read", extra={"error": str(error)})
    return replace(voter, store=partial(write_atomically, path))


def _machine_id(path: Path) -> str:
    """Read the id, which the first worker to start creates. Raise OSError."""
    if not path.exists():
        own = path.with_name(f".{path.name}.{os.getpid()}")
        write_atomically(own, secrets.token_hex(16).encode())
        with suppress(FileExistsError):
            os.link(own, path)
        own.unlink()
    return path.read_text("ascii", errors="replace")
