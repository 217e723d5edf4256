"""Files with which a node keeps track of one part of a recording, in the recording's folder. All functions block on the disk."""

from __future__ import annotations

import fcntl
import json
import secrets
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Final

import msgspec

from palaver.protocol.mixes import Mix
from palaver.protocol.object_store import S3Store
from palaver.storage.files import write_atomically

STATUS_FILE: Final = "mix.json"
PART_FILE: Final = ".part"
"""File with the random id of the part. Nodes that share the disk read the same id, and so have one part."""
STORE_FILE: Final = ".store.json"
"""File with the store and the credentials of the recording's request, which exists until the part is done."""
INDEX_FILE: Final = "recording.json"


def part_id(folder: Path) -> str:
    """Return the id of the part in a folder. Create the folder and the id if necessary. Raise OSError."""
    with suppress(FileNotFoundError):
        return (folder / PART_FILE).read_text()
    folder.mkdir(parents=True, exist_ok=True)
    write_atomically(folder / PART_FILE, secrets.token_hex(4).encode(), mode=0o644)
    return (folder / PART_FILE).read_text()


def write_store(folder: Path, store: S3Store) -> None:
    write_atomically(folder / STORE_FILE, msgspec.json.encode(store), mode=0o600)


def read_store(folder: Path) -> S3Store | None:
    with suppress(FileNotFoundError):
        return msgspec.json.decode((folder / STORE_FILE).read_bytes(), type=S3Store)
    return None


def write_status(folder: Path, mix: Mix) -> None:
    write_atomically(folder / STATUS_FILE, msgspec.json.format(msgspec.json.encode(mix), indent=2) + b"\n", mode=0o644)


def read_status(folder: Path) -> Mix | None:
    with suppress(OSError, msgspec.DecodeError):
        return msgspec.json.decode((folder / STATUS_FILE).read_bytes(), type=Mix)
    return None


def read_statuses(root: Path, max_finished: int) -> list[Mix]:
    """Return the unfinished recordings below a folder, and the latest finished ones. Ids begin with their date."""
    unfinished: list[Mix] = []
    finished: list[Mix] = []
    with suppress(OSError):  # RecorderManager reports a folder that cannot be used
        for file in sorted(root.glob(f"*/{STATUS_FILE}"), reverse=True):
            mix = read_status(file.parent)
            if mix is None or mix.id != file.parent.name:  # a renamed folder is no longer the node's
                continue
            if not mix.is_final:
                unfinished.append(mix)
            elif len(finished) < max_finished:
                finished.append(mix)
    return unfinished + finished


def read_index(folder: Path) -> dict[str, Any]:
    """Return the recorders' index, or an empty dict. The module with its type would load FFmpeg into the node."""
    with suppress(OSError, ValueError):
        return dict(json.loads((folder / INDEX_FILE).read_bytes()))
    return {}


def media_files(folder: Path) -> list[Path]:
    """Return the files of the participants. After a crash, the index may lack the newest ones."""
    return sorted(file for file in folder.glob("[!.]*") if file.suffix in (".webm", ".mkv"))


def try_lock(file: IO[bytes]) -> bool:
    """Lock a file exclusively without waiting. Return False if another process holds a lock."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:  # some network file systems have no locks
        return not isinstance(error, BlockingIOError)
    return True
