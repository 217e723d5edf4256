"""Deletion of recordings from a node's disk and from the stores, also at nodes that are absent when the operator asks.

A deletion is a replicated record that never expires. A node that has the record and a part of the recording:

1. ends its work on the part, and stops listing the recording
2. deletes the media on its disk
3. deletes the objects that it has uploaded, and repeats this for `recording.upload_seconds` while a store fails
4. deletes the folder

The folder names the objects, so a node that stops before step 4 begins again after its restart.
"""

import asyncio
import logging
import os
import shutil
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote

from msgspec.structs import replace

from palaver.admin.recordings import RemainingObject
from palaver.base.storage.disk_threads import on_disk
from palaver.base.tasks import TaskSet, run_in_daemon_thread
from palaver.protocol.mixes import IMAGE_SUFFIX, Mix, RecordingPart
from palaver.protocol.object_store import S3Store, configured_store, store_problem
from palaver.recording import part_folder, part_images, retention
from palaver.recording.part_processor import run_uploader
from palaver.recording.upload import UploadedObject, UploadJob, UploadResult, begun_uploads
from palaver.recording.upload_scheduler import why_no_upload
from palaver.records.record_kinds import DELETED_RECORDING_KIND
from palaver.records.replicated_store import ReplicatedEntryStore, VersionedEntry
from palaver.settings import LiveSettings

log = logging.getLogger(__name__)

MAX_DELETERS: Final = 2
"""Maximum number of processes that delete objects. Each start costs about a second of CPU time."""
MIN_PAUSE_SECONDS: Final = 2.0
MAX_PAUSE_SECONDS: Final = 600.0
"""Upper limit of the pause after a failed attempt, in seconds. The pause doubles from MIN_PAUSE_SECONDS on."""
LOCK_SECONDS: Final = 0.1
"""Interval at which the lock of a folder is tried, in seconds."""
SCAN_SECONDS: Final = 600.0
"""Interval at which all folders are compared with the records, in seconds, because a disk may be mounted late."""
REPORT_SECONDS: Final = 30.0
"""Time for which the result of an erasure is kept for the node that coordinates the deletion, in seconds."""
FLUSH_SECONDS: Final = 1.0
"""Maximum time for which a deletion waits until its record is on the disk, in seconds. A full disk must not prevent it."""
MAX_NAME_BYTES: Final = 255
"""Maximum length of a folder's name, in bytes."""
CONTINUES: Final = "the node is still deleting the object"
WILL_REPEAT: Final = "the deletion will be repeated: "
NO_CREDENTIALS: Final = "the node has no credentials for this store"


class DetachedPart(NamedTuple):
    """Part of a deleted recording on this node's disk, on which the node no longer works."""

    id: str
    mix: Mix
    folder: Path


class Erasure:
    """Progress of the deletion of one recording at one node."""

    def __init__(self) -> None:
        self.part = ""
        """Id of the part on the node's disk, if any."""
        self.error: OSError | ValueError | None = None
        """Reason why files remain on the disk."""
        self.obstacles: dict[str, str] = {}
        """Reason why each object remains, by URL."""
        self.has_tried = asyncio.Event()

    @property
    def remaining(self) -> list[RemainingObject]:
        """Objects that may still exist. Images with the same obstacle share an entry, because there can be thousands."""
        groups: dict[tuple[str, str], list[str]] = {}
        for url, why in self.obstacles.items():
            series = url.rpartition("_")[0] if url.endswith(IMAGE_SUFFIX) else ""
            groups.setdefault((series or url, why), []).append(url)
        return [
            RemainingObject(urls[0] if len(urls) == 1 else f"{series}_*{IMAGE_SUFFIX}", why)
            for (series, why), urls in groups.items()
        ]

    async def wait(self, seconds: float) -> bool:
        """Wait for the end of the first attempt. Return False after `seconds`."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.has_tried.wait()
        return self.has_tried.is_set()


class RecordingEraser:
    """Executor of deletions at one node. Call `follow`, keep `run` running as a task, and cancel `tasks` at the end."""

    def __init__(
        self,
        settings: LiveSettings,
        tasks: TaskSet,
        detach: Callable[[str], Awaitable[DetachedPart | None]],
        listed: Collection[str],
        records: ReplicatedEntryStore | None,
    ) -> None:
        """`detach(id)` does step 1. `listed` is a live view of the ids of the recordings that the node lists."""
        self._settings, self._tasks, self._detach, self._listed = settings, tasks, detach, listed
        self._records = records
        self._erasures: dict[str, Erasure] = {}
        self._deleters = asyncio.Semaphore(MAX_DELETERS)
        self._news: set[str] = set()
        """Ids of the records that have arrived since the last search for their folders."""
        self._has_news = asyncio.Event()
        if records is not None:
            records.subscribe(DELETED_RECORDING_KIND, self._on_record)

    def _on_record(self, entry: VersionedEntry) -> None:
        if self._settings.recording.folder and is_folder_name(entry.id):
            self._news.add(entry.id)
            self._has_news.set()

    async def record(self, id: str) -> None:
        """Store and replicate that a recording is deleted."""
        if self._records is not None and not self._is_deleted(id):
            self._records.write_behind([VersionedEntry(DELETED_RECORDING_KIND, id, 0, gone=True)])
            with suppress(TimeoutError):
                async with asyncio.timeout(FLUSH_SECONDS):
                    await self._records.writes.flush()

    def _is_deleted(self, id: str) -> bool:
        return self._records is not None and self._records.version_of(DELETED_RECORDING_KIND, id) > 0

    async def run(self) -> None:
        """Erase the recordings that the records name: at the start, and whenever a record arrives."""
        news: set[str] | None = None
        while True:
            if root := self._settings.recording.folder:
                folders = await run_in_daemon_thread(_find_folders, Path(root), news)
                for id in filter(self._is_deleted, {*folders, *self._listed}):
                    self.erase(id)
            with suppress(TimeoutError):
                async with asyncio.timeout(SCAN_SECONDS):
                    await self._has_news.wait()
            news, self._news = self._news or None, set()
            self._has_news.clear()

    def erase(self, id: str) -> Erasure:
        """Begin to delete this node's part of a recording, unless that has begun. Return the progress."""
        erasure = self._erasures.get(id)
        if erasure is None:
            erasure = self._erasures[id] = Erasure()
            self._tasks.start(self._erase(id, erasure), f"deletion of {id}")
        return erasure

    def erase_objects(self, mix: Mix, parts: Iterable[RecordingPart]) -> Erasure:
        """Begin to delete the objects that a status lists for the parts of other nodes. Return the progress."""
        erasure, objects = Erasure(), [stored for part in parts for stored in _listed_objects(mix, part)]
        erasure.obstacles = {stored.url: CONTINUES for stored in objects}
        self._tasks.start(self._delete_objects(mix.id, objects, None, erasure), f"deletion of objects of {mix.id}")
        return erasure

    async def _erase(self, id: str, erasure: Erasure) -> None:
        try:
            part = None
            for pause in _pauses():
                try:
                    if part := part or await self._detach(id):
                        await self._erase_part(part, erasure)
                    break
                except (OSError, ValueError) as error:
                    if erasure.error is None:
                        log.warning(
                            "files of a recording cannot be deleted", extra={"recording": id, "why": str(error)}
                        )
                    erasure.error = error
                    erasure.has_tried.set()
                    await asyncio.sleep(pause)
            erasure.error = None
            erasure.has_tried.set()
            await asyncio.sleep(REPORT_SECONDS)
        finally:
            erasure.has_tried.set()
            del self._erasures[id]

    async def _erase_part(self, part: DetachedPart, erasure: Erasure) -> None:
        """Do steps 2 to 4. Raise OSError or ValueError."""
        folder, mix = part.folder, part.mix
        erasure.part = part.id
        erasure.obstacles = {stored.url: CONTINUES for own in mix.parts if own.id == part.id for stored in own.objects}
        with ExitStack() as stack:
            with suppress(FileNotFoundError):  # a node on the same disk was first
                lock = stack.enter_context(await on_disk(folder, part_folder.open_lock, folder))
                while not await on_disk(folder, part_folder.try_lock, lock):  # noqa: ASYNC110 (other processes)
                    await asyncio.sleep(LOCK_SECONDS)
            objects = await on_disk(folder, _own_objects, part)
            await run_in_daemon_thread(retention.delete_media, folder, mix)  # may take long on a healthy disk
        requested = None
        with suppress(OSError):  # without the credentials, the objects are reported as remaining
            requested = await on_disk(folder, part_folder.read_store, folder)
        erasure.error, erasure.obstacles = None, {stored.url: CONTINUES for stored in objects}
        await self._delete_objects(mix.id, objects, requested, erasure, is_last_step=False)
        await on_disk(folder, _delete_folder, folder)
        log.info("a recording is deleted", extra={"room": mix.room, "recording": mix.id})

    async def _delete_objects(
        self,
        id: str,
        objects: list[UploadedObject],
        requested: S3Store | None,
        erasure: Erasure,
        *,
        is_last_step: bool = True,
    ) -> None:
        """Delete objects, until none is left that a further attempt could delete. Log those that remain."""
        began = time.monotonic()
        for pause in _pauses():
            objects = await self._try_stores(objects, requested, erasure.obstacles)
            if not objects or time.monotonic() - began >= self._settings.recording.upload_seconds:
                break
            for url in {stored.url for stored in objects}:
                erasure.obstacles[url] = WILL_REPEAT + erasure.obstacles[url]
            erasure.has_tried.set()
            await asyncio.sleep(pause)
        for left in erasure.remaining:
            details = {"recording": id, "url": left.url, "why": left.why}
            log.warning("an object of a deleted recording remains", extra=details)
        if is_last_step:
            erasure.has_tried.set()

    async def _try_stores(
        self, objects: list[UploadedObject], requested: S3Store | None, obstacles: dict[str, str]
    ) -> list[UploadedObject]:
        """Make one attempt with each known store, and update `obstacles`. Return the objects that need another attempt."""
        settings = self._settings.recording
        failure = UploadResult(error=NO_CREDENTIALS, is_refused=True)
        for store in filter(None, (requested, configured_store(settings))):
            if not objects:
                break
            if problem := why_no_upload() or (store is requested and store_problem(store, settings)):
                result = UploadResult(error=problem, is_refused=True)
            else:
                async with self._deleters:
                    job = UploadJob(store, "", {}, is_configured=store is not requested, unwanted=objects)
                    result = await run_uploader(job)
            obstacles |= result.deletions
            for url in (url for url, why in result.deletions.items() if not why):
                del obstacles[url]
            objects = [stored for stored in objects if stored.url not in result.deletions]
            failure = result if result.error and failure.is_refused else failure
        obstacles |= {stored.url: failure.error for stored in objects}
        return [] if failure.is_refused else objects


def is_folder_name(id: str) -> bool:
    """Return whether an id can name a folder directly below `recording.folder`."""
    return id.isprintable() and "/" not in id and id not in ("", ".", "..") and len(id.encode()) <= MAX_NAME_BYTES


def _pauses() -> Iterator[float]:
    pause = MIN_PAUSE_SECONDS
    while True:
        yield pause
        pause = min(2 * pause, MAX_PAUSE_SECONDS)


def _find_folders(root: Path, ids: Iterable[str] | None) -> list[str]:
    """Return those of `ids` that have a folder, or the names of all folders for None."""
    with suppress(OSError):  # RecorderManager reports a folder that cannot be used
        return os.listdir(root) if ids is None else [id for id in ids if (root / id).exists()]
    return []


def _delete_folder(folder: Path) -> None:
    shutil.rmtree(folder, ignore_errors=True)  # a node on the same disk may delete files, too, or create the lock
    with suppress(FileNotFoundError):
        shutil.rmtree(folder)


def _own_objects(part: DetachedPart) -> list[UploadedObject]:
    """Return the objects of all uploads of a part, also of those that have failed or were repeated. Raise OSError."""
    mix = part.mix
    begun = begun_uploads(part.folder, mix.ended or time.time())
    urls = {stored.url for stored in begun}
    own = [stored for entry in mix.parts if entry.id == part.id for stored in _listed_objects(mix, entry)]
    # Releases up to 0.8 delete the progress of the uploads with the media.
    return [
        *(_marked_if_unique(mix, stored) for stored in begun),
        *(stored for stored in own if stored.url not in urls),
    ]


def _listed_objects(mix: Mix, part: RecordingPart) -> list[UploadedObject]:
    """Return the objects that a status names for a part, with its images."""
    period = part.started, part.updated
    objects = [UploadedObject(stored.url, stored.bytes, period=period) for stored in part.objects]
    if part.objects:
        bucket_url = part.objects[0].url.removesuffix(quote(part.objects[0].key))
        keys = (key for _, key in part_images.named_images(Path(), mix, part))
        objects += [UploadedObject(bucket_url + quote(key), None, period=period) for key in keys]
    return [_marked_if_unique(mix, stored) for stored in objects]


def _marked_if_unique(mix: Mix, stored: UploadedObject) -> UploadedObject:
    """Drop the period of an object in the recording's own folder of the store, where no other recording writes."""
    folder_name = stored.url.rsplit("/", 2)[-2]
    return replace(stored, period=None) if quote(mix.id) in folder_name else stored
