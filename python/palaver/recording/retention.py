"""End of the files of finished recordings: the steps that follow the final event. All functions block on the disk."""

from __future__ import annotations

import logging
import shutil
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from palaver.protocol.mixes import LOCK_FILE, Mix, RecordingPart, default_file, format_of
from palaver.recording import part_folder, part_images
from palaver.recording.lifecycle import (
    PartFiles,
    Step,
    confirmed_sources,
    disposal_step,
    is_confirmed,
    why_no_retry,
)
from palaver.settings import RecordingSettings

log = logging.getLogger(__name__)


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
                    for name in (part_folder.STATUS_FILE, part_folder.PART_FILE, LOCK_FILE):
                        (folder / name).unlink(missing_ok=True)
                    folder.rmdir()
        return DiskUse(kept, shutil.disk_usage(settings.folder).free)
    return DiskUse()


def dispose(folder: Path, settings: RecordingSettings, now: float) -> tuple[Step | None, int]:
    """Do the due steps of a recording. Return its step afterwards, or None if it is not finished, and the bytes of its media."""
    try:
        if (found := _inspect(folder)) is None:
            return None, 0
        if (step := disposal_step(*found, now, settings.retention_seconds)) in (Step.RELEASE, Step.REMOVE):
            with (folder / LOCK_FILE).open("a+b") as lock:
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


def delete_recording(folder: Path, mix: Mix) -> None:
    """Delete the mix and the folder of a finished recording, confirmed or not. Raise OSError.

    `mix` is the status in the node's memory, because a full disk may have prevented storing the final one.
    """
    if mix.is_final and mix.id == folder.name:
        with suppress(FileNotFoundError):  # a node on the same disk does the same
            part = part_folder.stored_part(folder, mix)
            _remove(folder, mix, part, part_folder.list_files(folder, mix, part))
            shutil.rmtree(folder)


def _inspect(folder: Path) -> tuple[Mix, RecordingPart, PartFiles] | None:
    mix = part_folder.read_status(folder)
    if mix is None or mix.id != folder.name or not mix.is_final:  # a renamed folder is no longer the node's
        return None
    part = part_folder.stored_part(folder, mix)
    return mix, part, part_folder.list_files(folder, mix, part)


def _release(folder: Path, mix: Mix, part: RecordingPart, files: PartFiles, *, deletes_uploaded: bool) -> None:
    if deletes_uploaded and part.state != "failed" and is_confirmed(mix, part, files):
        if files.has_mix:
            Path(part.path).unlink(missing_ok=True)
        part_images.delete_originals(folder)
        for name in confirmed_sources(part, files):
            (folder / name).unlink(missing_ok=True)
    if why_no_retry(mix, part, part_folder.list_files(folder, mix, part)):
        (folder / part_folder.STORE_FILE).unlink(missing_ok=True)
    if not part.path:
        part_folder.discard_unstored_mix(folder)
    (folder / part_folder.RECEIPT_FILE).unlink(missing_ok=True)
    # A recorder that meets a full disk leaves the draft of its index, even in a folder that has nothing else to remove.
    (folder / f".{part_folder.INDEX_FILE}").unlink(missing_ok=True)
    (folder / part_folder.UNRELEASED_FILE).unlink(missing_ok=True)


def _remove(folder: Path, mix: Mix, part: RecordingPart, files: PartFiles) -> None:
    if files.has_mix:
        Path(part.path).unlink(missing_ok=True)
    part_images.delete_copies(folder, mix, part)
    part_images.delete_originals(folder)
    kept = (part_folder.STATUS_FILE, part_folder.PART_FILE, LOCK_FILE)
    hidden = [file for file in folder.glob(".*") if file.name not in kept and not file.is_dir()]
    # A node of release 0.4.0 that stops just as its mixer ends has the mix made again, under a numbered name.
    first_mixes = folder.glob(default_file(format_of(mix.file))) if mix.layout != "none" else ()
    sources = [folder / name for name in files.sources]
    for file in (*hidden, *first_mixes, *sources, folder / part_folder.SCENES_FILE, folder / part_folder.INDEX_FILE):
        file.unlink(missing_ok=True)
