"""Files with which a node keeps track of one part of a recording, in the recording's folder. All functions block on the disk."""

import errno
import fcntl
import json
import logging
import os
import secrets
import zlib
from contextlib import suppress
from pathlib import Path
from typing import IO, Any, Final

import msgspec

from palaver.base.forks import parent_only
from palaver.base.storage.documents import check_document, with_version
from palaver.base.storage.files import write_atomically
from palaver.base.storage.media_files import create_private_folder, open_private
from palaver.base.storage.presence import exists
from palaver.base.storage.unreadable import NewerFormatError, set_aside_if_damaged
from palaver.protocol.mixes import LOCK_FILE, Mix, RecordingPart
from palaver.protocol.object_store import S3Store
from palaver.recording.lifecycle import PartFiles

log = logging.getLogger(__name__)

STATUS_FILE: Final = "mix.json"
PART_FILE: Final = ".part"
"""File with the random id of the part. Nodes that share the disk read the same id, and so have one part."""
STORE_FILE: Final = ".store.json"
"""File with the store and the credentials of the recording's request, which exists while an upload may need them."""
UNRELEASED_FILE: Final = ".unreleased"
"""Empty file that exists from the final event until the step RELEASE, so that a restarted node makes up for that step."""
RECEIPT_FILE: Final = ".mixed"
"""File in which a node's mixer names its result, because the node may stop before it stores the name. RELEASE deletes it."""
INDEX_FILE: Final = "recording.json"
SCENES_FILE: Final = "scenes.jsonl"
MEDIA_SUFFIXES: Final = (".webm", ".mkv")
FOLDER_GONE: Final = "the recording's folder has been removed"


def check_format(folder: Path) -> None:
    """Raise OSError if a newer release has written the status or the index. Their versions cover the folder's other files."""
    for path in (folder / STATUS_FILE, folder / INDEX_FILE):
        try:
            with suppress(OSError):  # the reader of the file reports the error
                check_document(path, path.read_bytes())
        except NewerFormatError as error:
            raise OSError(errno.ENOTSUP, str(error)) from error


def part_id(folder: Path) -> str:
    """Return the id of the part in a folder. Create the folder and the id if necessary. Raise OSError."""
    with suppress(FileNotFoundError):
        return (folder / PART_FILE).read_text()
    create_private_folder(folder)
    write_atomically(folder / PART_FILE, secrets.token_hex(4).encode())
    return (folder / PART_FILE).read_text()


def accept(folder: Path, mix: Mix) -> str:
    """Store the first status of a recording, unless a node on the same disk has done so. Return the part id. Raise OSError."""
    id = part_id(folder)
    if not exists(folder / STATUS_FILE):
        write_status(folder, mix)
    return id


def write_store(folder: Path, store: S3Store) -> None:
    set_aside_if_damaged(folder / STORE_FILE, msgspec.json.Decoder(S3Store).decode)
    write_atomically(folder / STORE_FILE, msgspec.json.encode(store))


def read_store(folder: Path) -> S3Store | None:
    """Return the store of the recording's request, if it has one. Raise OSError, also for a damaged file."""
    try:
        return msgspec.json.decode((folder / STORE_FILE).read_bytes(), type=S3Store)
    except FileNotFoundError:
        return None
    except ValueError as error:
        raise OSError(errno.EBADMSG, f"{folder / STORE_FILE} is damaged: {error}") from error


def write_status(folder: Path, mix: Mix) -> None:
    check_format(folder)
    set_aside_if_damaged(folder / STATUS_FILE, _decode_status)
    if mix.is_final:
        (folder / UNRELEASED_FILE).touch(0o600)
    content = msgspec.json.format(msgspec.json.encode(with_version(mix)), indent=2)
    write_atomically(folder / STATUS_FILE, content + b"\n")


def read_status(folder: Path) -> Mix | None:
    """Return the status of a recording, or None if it is missing, damaged or of a newer format."""
    with suppress(OSError, ValueError):
        return _load_status(folder)
    return None


def _load_status(folder: Path) -> Mix:
    check_format(folder)
    return _decode_status((folder / STATUS_FILE).read_bytes())


def _decode_status(content: bytes) -> Mix:
    return msgspec.json.decode(content, type=Mix)


def read_statuses(root: Path, max_finished: int) -> list[Mix]:
    """Return the unfinished recordings below a folder, and the latest finished ones. Ids begin with their date."""
    unfinished: list[Mix] = []
    finished: list[Mix] = []
    with suppress(OSError):  # RecorderManager reports a folder that cannot be used
        for file in sorted(root.glob(f"*/{STATUS_FILE}"), reverse=True):
            try:
                mix = _load_status(file.parent)
            except (OSError, ValueError) as error:
                log.warning("a recording is skipped, and its files are kept: %s cannot be used: %s", file, error)
                continue
            if mix.id != file.parent.name:  # a renamed folder is no longer the node's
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
    return sorted(file for file in folder.glob("[!.]*") if file.suffix in MEDIA_SUFFIXES)


def absent_files(folder: Path) -> list[str]:
    """Return the names of the files that the index lists and the folder lacks, or the name of an absent index."""
    names = [INDEX_FILE, *(entry["file"] for entry in read_index(folder).get("files", ()))]
    return [name for name in names if not exists(folder / name)]


def stored_part(folder: Path, mix: Mix) -> RecordingPart:
    """Return the entry of a folder's part in a final status. Raise OSError."""
    id = ""
    with suppress(FileNotFoundError):
        id = (folder / PART_FILE).read_text()
    # A status of release 0.3.0 has no parts.
    path = "" if mix.parts else mix.path
    unlisted = RecordingPart(id, 1, "", "complete", mix.started, mix.updated, path=path, bytes=mix.bytes)
    return next((part for part in mix.parts if part.id == id), unlisted)


def list_files(folder: Path, mix: Mix, part: RecordingPart) -> PartFiles:
    """Return the files that a finished part still has. Raise OSError."""
    sources, has_mix = {}, False
    for file in media_files(folder):
        with suppress(FileNotFoundError):  # a node on the same disk is deleting the files
            sources[file.name] = file.stat().st_size
    if part.path and mix.layout != "none":
        with suppress(FileNotFoundError):
            # Once the mix is deleted, a later recording can get its name.
            mixed, status = Path(part.path).stat(), (folder / STATUS_FILE).stat()
            has_mix = mixed.st_size == part.bytes and mixed.st_mtime <= status.st_mtime
    return PartFiles(sources, has_mix, exists(folder / INDEX_FILE), not exists(folder / UNRELEASED_FILE))


def downloads(folder: Path, mix: Mix) -> tuple[dict[str, Path], list[str]]:
    """Return the media files of a finished recording by name, and where the results of other parts are. Raise OSError."""
    own = stored_part(folder, mix)
    present = list_files(folder, mix, own)
    paths = [Path(own.path)] * present.has_mix + [folder / name for name in present.sources]
    has_result = present.has_mix if own.path and mix.layout != "none" else bool(paths)
    absent = [
        f"the result of part {part.number} "
        + ("is in the object store" if part.objects else "is deleted" if part.id == own.id else f"is at {part.node}")
        for part in mix.parts
        if part.state != "aborted" and not (part.id == own.id and has_result)
    ]
    return {path.name: path for path in paths if not path.is_symlink()}, absent


def draft_of_mix(folder: Path, target: Path, process: str) -> Path:
    """Return the hidden file beside `target` to which a process writes the mix of a folder."""
    return target.with_name(f".{zlib.crc32(os.fsencode(folder.resolve() / target.name)):08x}.{process}.part")


def discard_drafts(folder: Path, target: Path) -> None:
    """Delete the drafts that killed mixers have left. Raise OSError."""
    for draft in target.parent.glob(draft_of_mix(folder, target, "*").name):
        draft.unlink(missing_ok=True)


def write_receipt(folder: Path, draft: Path, path: Path) -> None:
    """Note that the finished mix `draft` is about to get the name `path`. Raise OSError."""
    stat = draft.stat()
    receipt = str(path.absolute()), stat.st_size, stat.st_mtime_ns
    write_atomically(folder / RECEIPT_FILE, msgspec.json.encode(receipt))


def discard_unstored_mix(folder: Path) -> None:
    """Delete the mix that the receipt names, for a part whose status names no mix. Raise OSError."""
    decode = msgspec.json.Decoder(tuple[str, int, int]).decode
    set_aside_if_damaged(folder / RECEIPT_FILE, decode)
    with suppress(FileNotFoundError, NotADirectoryError):
        path, size, modified = decode((folder / RECEIPT_FILE).read_bytes())
        stat = Path(path).stat()
        # An empty file reserves the name. Any other file belongs to a recording that has taken the name since.
        if not stat.st_size or (stat.st_size, stat.st_mtime_ns) == (size, modified):
            Path(path).unlink()
    (folder / RECEIPT_FILE).unlink(missing_ok=True)


def try_reopen(folder: Path, mix: Mix, store: S3Store | None) -> bool:
    """Store the status with which a retry begins, and its store. Return False if the folder is locked. Raise OSError."""
    with open_lock(folder) as lock:
        is_locked, stored = try_lock(lock), read_status(folder)
        if stored is not None and stored.retries >= mix.retries:  # a node on the same disk was first
            return True
        if is_locked:
            if store is not None:
                write_store(folder, store)
            write_status(folder, mix)
        return is_locked


def open_lock(folder: Path) -> IO[bytes]:
    """Open the LOCK_FILE of a folder, without locking it. Raise OSError."""
    return open(folder / LOCK_FILE, "a+b", opener=open_private)


def try_lock(file: IO[bytes]) -> bool:
    """Lock a file exclusively without waiting. Return False if another process holds a lock."""
    try:
        fcntl.flock(parent_only(file), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:  # some network file systems have no locks
        return not isinstance(error, BlockingIOError)
    return True
