"""Steps of a part of a recording after its end: the repair, the mix and the upload, each in a separate process."""

import asyncio
import errno
import json
import os
import shutil
import sys
import time
from asyncio.subprocess import DEVNULL, PIPE, STDOUT, Process
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from palaver.base.storage.disk_threads import on_disk
from palaver.base.storage.presence import exists
from palaver.base.tasks import run_in_daemon_thread
from palaver.observe.child_processes import CHILDREN
from palaver.protocol.mixes import (
    IMAGE_SUFFIX,
    RESERVED_BYTES,
    ImageSeries,
    Mix,
    RecordedObject,
    RecordingPart,
    default_file,
    format_of,
)
from palaver.protocol.object_store import S3Store
from palaver.recording import part_folder, part_images
from palaver.recording.lifecycle import Cause, StepFailed
from palaver.recording.recording_result import MAX_MISSING, NEVER_BEGAN, part_spans
from palaver.recording.upload import UploadJob, UploadResult, read_progress
from palaver.recording.upload_scheduler import UPLOAD_WAITS, UploadScheduler
from palaver.settings import LiveSettings

MAX_MIXERS: Final = 2
"""Maximum number of mixer processes of a node. With two, a long recording does not hold up all short ones."""
MAX_LINE_BYTES: Final = 16 << 20
"""Maximum length of a line that a mixer prints. The last line includes all messages about missing media."""
FILE_GONE: Final = " has been removed from the recording's folder"
STORE_UNKNOWN: Final = "the recording's store is no longer known; set recording.s3_bucket, and retry the recording"

SHORTAGES: Final = (errno.ENOSPC, errno.EDQUOT, errno.ENOMEM, errno.EAGAIN, errno.EMFILE, errno.ENFILE)
"""Errors of the system that pass when other work ends, or when files are deleted."""


def cause_of(error: Exception) -> Cause:
    return Cause.SHORTAGE if isinstance(error, OSError) and error.errno in SHORTAGES else Cause.ERROR


async def run_uploader(job: UploadJob) -> UploadResult:
    """Make one attempt at an upload, a probe or a deletion, in a process."""
    try:
        async with _process("palaver.recording.upload", stdin=PIPE) as process:
            assert process.stdin is not None and process.stdout is not None, "stdin and stdout are pipes"
            if not process.stdin.is_closing():  # uvloop would raise RuntimeError for a process that has already ended
                process.stdin.write(msgspec.json.encode(job))
                process.stdin.close()
            output = await process.stdout.read()
            await process.wait()
    except OSError as error:
        return UploadResult(error=f"the uploader cannot be started: {error.strerror}")
    if process.returncode:
        return UploadResult(error=f"the uploader exited with {process.returncode}")
    return msgspec.json.decode(output, type=UploadResult)


class PartProcessor:
    """Runner of a node's mixers and uploaders. The caller must hold the lock of the folder. Methods update `part` in place."""

    def __init__(self, settings: LiveSettings) -> None:
        self._settings = settings
        self._mixers = asyncio.Semaphore(MAX_MIXERS)
        self.uploads = UploadScheduler(settings, run_uploader)
        self.requested_stores: dict[str, S3Store | None] = {}
        """Store of each unfinished upload, by recording id. None stands for the store of the settings."""

    async def repair(self, folder: Path) -> None:
        """Complete the files that a crashed recorder has left. Raise StepFailed or OSError."""
        if not (await on_disk(folder, _read_index, folder)).get("ended"):
            async with self._mixers, _process("palaver.recording.file_repair", str(folder), stdout=DEVNULL) as repair:
                _raise_if_killed("repair", await repair.wait())

    async def prepare(self, mix: Mix, part: RecordingPart, folder: Path) -> None:
        """Mix a part, or describe its sources if the recording has no mix. Raise StepFailed or OSError."""
        index = await on_disk(folder, _read_index, folder)
        part.missing = index.get("missing", [])[:MAX_MISSING]
        if mix.layout != "none":
            async with self._mixers:
                await self._mix(mix, part, folder)
        elif files := await on_disk(folder, part_folder.media_files, folder):
            part.first_media, part.seconds = datetime.fromisoformat(index["started"]).timestamp(), index["seconds"]
            part.bytes = await on_disk(folder, lambda: sum(file.stat().st_size for file in files))
            part.path = str(folder)
        else:
            await _note_absent_files(part, folder)
            raise StepFailed("the recording has no media", Cause.NO_MEDIA)
        # Recorders of release 0.3.0 store no spans.
        spans = index.get("spans") or [(part.first_media, part.first_media + part.seconds)]
        part.spans = part_spans(part, spans, datetime.fromisoformat(index["started"]).timestamp())

    async def _mix(self, mix: Mix, part: RecordingPart, folder: Path) -> None:
        target = folder.parent / mix.file
        if not await on_disk(folder, lambda: target.parent.resolve().is_relative_to(folder.parent.resolve())):
            raise StepFailed(f"{mix.mp4.file} leads out of recording.folder through a symbolic link")
        if (free := await on_disk(folder, _free_bytes, target)) < RESERVED_BYTES:
            raise StepFailed(f"the disk is full ({free // 1_000_000} MB free)", Cause.SHORTAGE, has_run=False)
        options = msgspec.json.encode(replace(mix.mp4, file="")).decode()
        arguments = ["mix", str(folder), "--json", "--layout", mix.layout, "--to", str(target), "--mp4", options]
        arguments += ["--channels", mix.channels, "--labels" if mix.labels else "--no-labels", "--for-node"]
        if mix.egress is not None:  # without URLs, because all users can read a command line
            arguments += ["--egress", msgspec.json.encode(replace(mix.egress, webhooks=[], request={})).decode()]
        report: dict[str, Any] = {"event": ""}
        last_text = ""
        async with _process("palaver", *arguments, stderr=STDOUT) as process:
            assert process.stdout is not None, "stdout is a pipe"
            async for line in process.stdout:
                if line.startswith(b'{"event"'):
                    report = json.loads(line)
                    mix.progress, mix.updated = report.get("progress", 1.0), time.time()
                elif line.strip():
                    last_text = line.decode(errors="replace").strip().removeprefix("palaver: ")[:1000]
            code = await process.wait()
        if report["event"] == "mixed":
            part.path, part.bytes, part.seconds = report["path"], report["bytes"], report["seconds"]
            part.first_media, part.missing = report["firstMedia"], report["missing"][:MAX_MISSING]
            part.images = [ImageSeries(count) for count in report.get("images", ())]
        elif report["event"] == "empty":
            raise StepFailed(last_text, Cause.NO_MEDIA)
        else:
            _raise_if_killed("mixer", code)
            is_short = last_text.startswith(("the disk is full", "MemoryError")) or last_text.endswith(
                tuple(map(os.strerror, SHORTAGES))
            )
            raise StepFailed(last_text or f"the mixer exited with {code}", Cause.SHORTAGE if is_short else Cause.ERROR)

    async def upload(self, mix: Mix, part: RecordingPart, folder: Path, report: Callable[[str], None]) -> None:
        """Upload a part if it has a store. `report` gets the cause of each failed attempt. Raise StepFailed or OSError."""
        requested = await on_disk(folder, part_folder.read_store, folder)
        await on_disk(folder, read_progress, folder)  # logs a damaged file, because the uploader's process has no log

        def note(failure: UploadResult) -> None:
            part.objects = _without_images(failure.objects)
            report(UPLOAD_WAITS + failure.error)

        list_files = partial(self._object_keys, mix, part, folder, requested)
        self.requested_stores[mix.id] = requested
        try:
            result = await self.uploads.upload(requested, folder, list_files, note)
        except _MixGone:  # as after a failed mix, any wanted sources are uploaded, and a retry mixes again
            part.path, part.bytes, part.error = "", 0, f"the mix {part.path} has been removed before its upload"
            result = await self.uploads.upload(requested, folder, list_files, note)
        finally:
            self.requested_stores.pop(mix.id, None)
        part.objects = _without_images(result.objects)
        has_store = bool(requested or result.objects or self._settings.recording.s3_bucket)
        if error := result.error or (STORE_UNKNOWN if mix.has_store and not has_store else ""):
            raise StepFailed(f"the upload has failed, and the files stay at {part.path or folder}: {error}")
        if part.path and part.images and not has_store:
            _name_images(part, [f"{folder.parent}/{output.file}" for output in mix.image_outputs])
            await run_in_daemon_thread(part_images.copy_images, folder, mix, part)  # may take long on a healthy disk
        if mix.layout == "none" or (has_store and self._wants_sources(mix, requested)):  # the result includes sources
            await on_disk(folder, _raise_if_gone, folder)
            await _note_absent_files(part, folder)
        if mix.layout == "none" and not await on_disk(folder, _has_media, part, folder):
            raise StepFailed("all media files have been removed from the recording's folder")

    def _wants_sources(self, mix: Mix, requested: S3Store | None) -> bool:
        """Return whether the store gets the participants' files in addition to a mix."""
        return requested is None and not mix.is_egress and self._settings.recording.upload_sources

    def _object_keys(
        self, mix: Mix, part: RecordingPart, folder: Path, requested: S3Store | None
    ) -> tuple[dict[str, str], dict[str, str]]:
        """Return the key for each file to upload, the mix first, and the fallback keys. Raise StepFailed or _MixGone.

        Without a mix, every store gets the participants' files, except those of an egress.
        """
        _raise_if_gone(folder)
        prefix = "" if requested else self._settings.recording.s3_prefix
        suffix = _part_suffix(part)
        own_prefix = f"{prefix}{mix.id}{suffix}/"
        keys, fallback_keys = {}, {}
        if mix.layout != "none" and part.path:
            if not exists(part.path):
                raise _MixGone
            stem, _, format = mix.object_key.rpartition(".")
            keys[part.path] = f"{prefix}{stem}{suffix}.{format}"
            # An egress and a request with its own store choose the exact key, and a key with the recording's id is unique.
            if not (requested or mix.key or stem.startswith(f"{mix.id}/")):
                fallback_keys[part.path] = own_prefix + default_file(format_of(mix.file))
            _name_images(part, [prefix + output.key for output in mix.image_outputs])
            for file, key in part_images.named_images(folder, mix, part):
                keys[str(file)] = key
        if not (keys or mix.is_egress) or self._wants_sources(mix, requested):
            files = [
                *part_folder.media_files(folder),
                *folder.glob(part_folder.SCENES_FILE),
                *folder.glob(part_folder.INDEX_FILE),
            ]
            keys |= {str(file): own_prefix + file.name for file in files}
        return keys, fallback_keys


class _MixGone(Exception):
    """Absence of the mixed file of a part that waits for its upload."""


def _part_suffix(part: RecordingPart) -> str:
    return "" if part.number == 1 else f"-part{part.number}-{part.id}"  # a partition can repeat a number


def _name_images(part: RecordingPart, prefixes: list[str]) -> None:
    part.images = [
        ImageSeries(series.count, prefix + _part_suffix(part))
        for series, prefix in zip(part.images, prefixes, strict=False)
    ]


def _without_images(objects: list[RecordedObject]) -> list[RecordedObject]:
    """Return the objects that a status lists. Thousands of images would not fit into a webhook."""
    return [stored for stored in objects if not stored.key.endswith(IMAGE_SUFFIX)]


async def _note_absent_files(part: RecordingPart, folder: Path) -> None:
    """Name in `part.missing` the files of the index that are neither in the folder nor in the store."""
    uploaded = {Path(stored.key).name for stored in part.objects}
    absent = [name for name in await on_disk(folder, part_folder.absent_files, folder) if name not in uploaded]
    others = [
        message for message in part.missing if not message.endswith(FILE_GONE)
    ]  # a retry may find the files again
    part.missing = [*(name + FILE_GONE for name in absent), *others][:MAX_MISSING]


def _has_media(part: RecordingPart, folder: Path) -> bool:
    is_uploaded = any(stored.key.endswith(part_folder.MEDIA_SUFFIXES) for stored in part.objects)
    return is_uploaded or bool(part_folder.media_files(folder))


def _raise_if_gone(folder: Path) -> None:
    if not exists(folder):
        raise StepFailed(part_folder.FOLDER_GONE)


def _read_index(folder: Path) -> dict[str, Any]:
    try:
        return dict(json.loads((folder / part_folder.INDEX_FILE).read_bytes()))
    except FileNotFoundError:
        _raise_if_gone(folder)
        if part_folder.media_files(folder):
            raise StepFailed(part_folder.INDEX_FILE + FILE_GONE) from None
        raise StepFailed(NEVER_BEGAN, Cause.NO_MEDIA) from None


def _free_bytes(file: Path) -> int:
    return shutil.disk_usage(next(filter(exists, file.parents))).free


def _raise_if_killed(name: str, code: int) -> None:
    if code < 0 or code > 128:  # a program that handles a signal exits with 128 and the signal's number
        raise StepFailed(f"the {name} was killed by signal {-code if code < 0 else code - 128}", Cause.CRASH)


@asynccontextmanager
async def _process(
    module: str, *arguments: str, stdin: int = DEVNULL, stdout: int = PIPE, stderr: int = DEVNULL
) -> AsyncIterator[Process]:
    """Run a Python module as a process, which is killed if it outlasts the block."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", module, *arguments),
        stdin=stdin,
        stdout=stdout,
        stderr=stderr,
        limit=MAX_LINE_BYTES,
        start_new_session=True,
    )
    try:
        CHILDREN.add(process, is_background=True)
        yield process
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
