"""End of the files of finished recordings: the steps that follow the final event. All functions block on the disk."""

import logging
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from palaver.base.storage.media_files import is_private, make_private
from palaver.protocol.mixes import LOCK_FILE, Mix, RecordingPart, default_file, format_of
from palaver.recording import part_folder, part_images
from palaver.recording.lifecycle import (
    PartFiles,
    Step,
    confirmed_sources,
    disposal_step,
    is_confirmed,
    keeps_sources,
    why_no_retry,
)
from palaver.recording.upload import PROGRESS_FILE
from palaver.settings import RecordingSettings

log = logging.getLogger(__name__)

STATUS_FILES: Final = (PROGRESS_FILE, part_folder.STATUS_FILE, part_folder.PART_FILE, LOCK_FILE)
"""Files that outlast the media of a recording. A deletion needs them to find the uploaded objects."""


class DiskUse(NamedTuple):
    """Space of the finished recordings whose files have no end, and the free space beside them."""

    kept_bytes: int = 0
    free_bytes: int = 0


def sweep(settings: RecordingSettings, now: float, max_listed: int) -> DiskUse:
    """Do the due steps of all finished recordings. With a retention time, only the latest `max_listed` keep their status."""
    kept = finished = 0
    with suppress(OSError):  # RecorderManager reports a folder that cannot be used
        for folder in sorted(Path(settings.folder).absolute().iterdir(), reverse=True):
            step, size = dispose(folder, settings, now)
            finished += step is not None
            kept += size if step is Step.KEEP else 0
            if step is Step.DONE and finished > max_listed and settings.retention_seconds >= 0:
                with suppress(OSError):  # files of others keep the folder
                    for name in STATUS_FILES:
                        (folder / name).unlink(missing_ok=True)
                    folder.rmdir()
        return DiskUse(kept, shutil.disk_usage(settings.folder).free)
    return DiskUse()


def dispose(folder: Path, settings: RecordingSettings, now: float) -> tuple[Step | None, int]:
    """Do the due steps of a recording. Return its step afterwards, or None if it is not finished, and the bytes of its media."""
    try:
        if (found := _inspect(folder)) is None:
            return None, 0
        _restrict_access(folder, *found)
        if (step := disposal_step(*found, now, settings.retention_seconds)) in (Step.RELEASE, Step.REMOVE):
            with part_folder.open_lock(folder) as lock:
                # The status is read again, because a retry may have begun. The next sweep comes back to a locked folder.
                while part_folder.try_lock(lock) and (found := _inspect(folder)) is not None:
                    step = disposal_step(*found, now, settings.retention_seconds)
                    if step is Step.RELEASE:
                        _release(folder, *found, deletes_uploaded=settings.delete_uploaded)
                    elif step is Step.REMOVE:
                        _remove(folder, *found)
                    else:
                        break
    except (OSError, ValueError) as error:
        log.warning("files of a recording cannot be deleted", extra={"recording": folder.name, "why": str(error)})
        return Step.KEEP, 0
    if found is None:
        return None, 0
    _, part, files = found
    return step, sum(files.sources.values()) + (part.bytes if files.has_mix else 0)


def delete_media(folder: Path, mix: Mix) -> None:
    """Delete all files of a recording, confirmed or not, except its status and credentials. Raise OSError or ValueError.

    `mix` is the status in the node's memory, because a full disk may have prevented storing the final one.
    """
    with suppress(FileNotFoundError):  # a node on the same disk does the same
        part = part_folder.stored_part(folder, mix)
        _discard_unfinished_mixes(folder, mix, part)
        _remove(folder, mix, part, part_folder.list_files(folder, mix, part), (*STATUS_FILES, part_folder.STORE_FILE))


def _inspect(folder: Path) -> tuple[Mix, RecordingPart, PartFiles] | None:
    mix = part_folder.read_status(folder)
    if mix is None or mix.id != folder.name or not mix.is_final:  # a renamed folder is no longer the node's
        return None
    part = part_folder.stored_part(folder, mix)
    return mix, part, part_folder.list_files(folder, mix, part)


def _restrict_access(folder: Path, mix: Mix, part: RecordingPart, files: PartFiles) -> None:
    """Make a recording private that a release up to 0.8 has left readable."""
    with suppress(OSError):  # the files may belong to another user, or the file system may have fixed permissions
        if not is_private(folder):
            make_private(folder)
            if is_private(folder):
                for file in (*[Path(part.path)] * files.has_mix, *part_images.find_copies(folder, mix, part)):
                    make_private(file)


def _release(folder: Path, mix: Mix, part: RecordingPart, files: PartFiles, *, deletes_uploaded: bool) -> None:
    if not keeps_sources(mix, part, files):
        _delete_sources(folder, files)
    if (deletes_uploaded or mix.is_egress) and part.state != "failed" and is_confirmed(mix, part, files):
        if files.has_mix:
            Path(part.path).unlink(missing_ok=True)
        part_images.delete_originals(folder)
        for name in confirmed_sources(part, files):
            (folder / name).unlink(missing_ok=True)
    if part.state != "failed" and not part.objects:
        part_images.replace_originals_by_digests(folder)
    if why_no_retry(mix, part, part_folder.list_files(folder, mix, part)):
        (folder / part_folder.STORE_FILE).unlink(missing_ok=True)
    _discard_unfinished_mixes(folder, mix, part)
    (folder / part_folder.RECEIPT_FILE).unlink(missing_ok=True)
    # A recorder that meets a full disk leaves the draft of its index, even in a folder that has nothing else to remove.
    (folder / f".{part_folder.INDEX_FILE}").unlink(missing_ok=True)
    (folder / part_folder.UNRELEASED_FILE).unlink(missing_ok=True)


def _remove(
    folder: Path, mix: Mix, part: RecordingPart, files: PartFiles, kept: Collection[str] = STATUS_FILES
) -> None:
    if files.has_mix:
        Path(part.path).unlink(missing_ok=True)
    for copy in part_images.find_copies(folder, mix, part):
        copy.unlink(missing_ok=True)
    part_images.delete_originals(folder)
    hidden = [file for file in folder.glob(".*") if file.name not in kept and not file.is_dir()]
    # A node of release 0.4.0 that stops just as its mixer ends has the mix made again, under a numbered name.
    first_mixes = folder.glob(default_file(format_of(mix.file))) if mix.layout != "none" else ()
    for file in (*hidden, *first_mixes):
        file.unlink(missing_ok=True)
    _delete_sources(folder, files)


def _delete_sources(folder: Path, files: PartFiles) -> None:
    copies = (f".{name}" for name in files.sources)  # of a killed repair
    for name in (*copies, *files.sources, part_folder.SCENES_FILE, part_folder.INDEX_FILE):
        (folder / name).unlink(missing_ok=True)


def _discard_unfinished_mixes(folder: Path, mix: Mix, part: RecordingPart) -> None:
    part_folder.discard_drafts(folder, folder.parent / mix.file)
    if not part.path:
        part_folder.discard_unstored_mix(folder)
