"""Timing of a node's uploads and probes, with one back-off for each store.

Each attempt is a process, which costs about a second of CPU time. So while a store fails, only one of its waiting jobs is tried
after each pause, and the other jobs report the error of that attempt.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from msgspec import Struct, field

from palaver.base.storage.disk_threads import on_disk
from palaver.protocol.object_store import S3Store, configured_store, store_problem
from palaver.recording.upload import UploadJob, UploadResult
from palaver.settings import LiveSettings

MAX_UPLOADERS: Final = 4
MAX_PROBES: Final = 2
"""Maximum number of probes at a time. Probes do not wait for uploads, which can take hours."""
MIN_PAUSE_SECONDS: Final = 1.0
MAX_PAUSE_SECONDS: Final = 60.0
"""Upper limit of the pause after a failed attempt, in seconds. The pause doubles from MIN_PAUSE_SECONDS on."""
SETTINGS_SECONDS: Final = 2.0
"""Interval at which waiting jobs read the settings, which a reload may have corrected, in seconds."""
CONFIRMED_SECONDS: Final = 600.0
"""Time for which a successful upload or probe replaces further probes with the same credentials, in seconds."""
MAX_STORES: Final = 1000
"""Maximum number of entries of each table, since requests choose buckets and credentials. The oldest entry is dropped."""
STORE_FAILS: Final = "the recording continues, but cannot be uploaded now: "
"""Start of the problem of a running recording whose store fails."""
UPLOAD_WAITS: Final = "the upload has failed and will be repeated: "
"""Start of the problem of a stopped recording whose upload waits."""


def why_no_upload() -> str:
    """Return why this installation cannot upload, or an empty string if it can."""
    return "" if find_spec("botocore") else "uploads need the extra s3: pip install 'palaver-rtc[s3]'"


class _Waiter(Struct, eq=False):
    """Upload or probe, over all its attempts."""

    requested: S3Store | None
    is_probe: bool
    failure: UploadResult = field(default_factory=UploadResult)
    """Result of the latest attempt."""
    failures: int = 0
    retry_at: float = 0.0
    """End of the job's own pause, which slows a job that fails while the store works for others."""


class _Backoff:
    """State of one store. The times are those of the event loop."""

    def __init__(self) -> None:
        self.failure: UploadResult | None = None
        """Result of the latest attempt if the store has failed."""
        self.retry_at = 0.0
        self.waiters: dict[_Waiter, None] = {}
        self.changed = asyncio.Event()
        self.probe_lock = asyncio.Lock()
        self._failures = 0
        self._has_upload_failed = False
        """Whether an upload has failed since the last successful one. Failed probes alone delay no upload."""

    def failure_for(self, waiter: _Waiter) -> UploadResult | None:
        """Return the failure because of which a job has to wait for its turn, if any."""
        return self.failure if waiter.is_probe or self._has_upload_failed else None

    def admits(self, waiter: _Waiter, now: float) -> bool:
        if now < waiter.retry_at or self.failure_for(waiter) is None:
            return now >= waiter.retry_at
        if now < self.retry_at:
            return False
        # The job with the fewest failures goes first, so that a job that always fails cannot keep the others waiting.
        ready = (other for other in self.waiters if other.retry_at <= now)
        return waiter.failures <= min((other.failures for other in ready), default=waiter.failures)

    def fail(self, waiter: _Waiter, failure: UploadResult, is_trial: bool, now: float) -> None:
        """Begin the next pause. `is_trial` says whether the attempt has followed a pause."""
        if not (waiter.is_probe or self._has_upload_failed):
            self._has_upload_failed, self._failures, self.failure = True, 0, None
        if is_trial or self.failure is None:  # attempts that began together count once
            self._failures += 1
            self.retry_at = now + _pause(self._failures)
        self.failure = failure

    def succeed(self, waiter: _Waiter) -> None:
        self.failure, self.retry_at = None, 0.0
        if not (waiter.is_probe and self._has_upload_failed):  # a full store may pass a probe
            self._has_upload_failed, self._failures = False, 0

    def notify(self) -> None:
        self.changed.set()
        self.changed = asyncio.Event()


class UploadScheduler:
    """Gate for all requests of a node to stores. `run_job` makes one attempt at a job."""

    def __init__(self, settings: LiveSettings, run_job: Callable[[UploadJob], Awaitable[UploadResult]]) -> None:
        self._settings = settings
        self._run_job = run_job
        self._uploaders = asyncio.Semaphore(MAX_UPLOADERS)
        self._probes = asyncio.Semaphore(MAX_PROBES)
        self._backoffs: dict[Hashable, _Backoff] = {}
        self._verdicts: dict[Hashable, tuple[UploadResult, float]] = {}
        """Result that replaces a probe, and the time at which that result expires, by `_access_id`."""
        self.configured_failure: UploadResult | None = None
        """Latest failure of the store of the settings, until that store works again."""

    async def upload(
        self,
        requested: S3Store | None,
        folder: Path,
        list_files: Callable[[], tuple[dict[str, str], dict[str, str]]],
        report: Callable[[UploadResult], None],
    ) -> UploadResult:
        """Upload files to the store of a request, or else to that of the settings, if any. Raise OSError.

        `list_files` returns `files` and `fallback_keys` of the `UploadJob`. That function runs in a thread before each attempt,
        and its exception ends the upload. `report` gets each failure that will be repeated. The result has an error after a
        refusal by a request's store, or after `recording.upload_seconds`.
        """

        async def create_job(store: S3Store) -> UploadJob:
            files, fallback_keys = await on_disk(folder, list_files)
            return UploadJob(store, str(folder), files, is_configured=requested is None, fallback_keys=fallback_keys)

        return await self._repeat(_Waiter(requested, is_probe=False), create_job, report)

    async def probe(self, requested: S3Store | None, key: str, report: Callable[[UploadResult], None]) -> UploadResult:
        """Wait until a store would accept an object, or until a request's store refuses. `report` gets each other failure.

        `key` only applies to the store of a request. The store of the settings must accept all keys with its prefix.
        """

        async def create_job(store: S3Store) -> UploadJob:
            probe_key = key if requested else self._settings.recording.s3_prefix
            return UploadJob(store, "", {}, is_configured=requested is None, probe_key=probe_key)

        return await self._repeat(_Waiter(requested, is_probe=True), create_job, report)

    async def watch_configured_store(self) -> None:
        """Keep `configured_failure` current. Probe the store at the start, after a reload, and when no upload confirms it."""

        def note(failure: UploadResult) -> None:
            self.configured_failure = failure

        while True:
            await self.probe(None, "", note)
            self.configured_failure = None
            await asyncio.sleep(SETTINGS_SECONDS)

    async def _repeat(
        self,
        waiter: _Waiter,
        create_job: Callable[[S3Store], Awaitable[UploadJob]],
        report: Callable[[UploadResult], None],
    ) -> UploadResult:
        clock, requested = asyncio.get_running_loop().time, waiter.requested
        began, reported, previous = clock(), None, None
        while (store := requested or configured_store(self._settings.recording)) is not None:
            if store != previous:  # corrected settings are tried at once
                previous, waiter.retry_at, waiter.failures, waiter.failure = store, 0.0, 0, UploadResult()
            # Wrong credentials of a request must not delay other requests, and so only those of the settings have a back-off.
            id = _server_id(store) if requested else _access_id(store)
            backoff = _store_entry(self._backoffs, id, self._backoffs.get(id) or _Backoff())
            result = None
            if backoff.admits(waiter, clock()):
                result = await self._attempt(waiter, store, backoff, create_job)
            if result is not None:
                if not result.error or (requested and result.is_refused):
                    return result
                waiter.failure, waiter.failures = result, waiter.failures + 1
                waiter.retry_at = clock() + _pause(waiter.failures)
            cause = result or backoff.failure_for(waiter) or waiter.failure
            failure = UploadResult(waiter.failure.objects, cause.error, cause.is_refused)
            if failure.error and not waiter.is_probe and clock() - began >= self._settings.recording.upload_seconds:
                return failure
            if failure.error and failure != reported:
                report(reported := failure)
            await self._wait(waiter, backoff)
        return UploadResult()

    async def _wait(self, waiter: _Waiter, backoff: _Backoff) -> None:
        """Wait until a pause ends or the state of the store changes, for at most SETTINGS_SECONDS."""
        store_retry_at = backoff.retry_at if backoff.failure_for(waiter) else 0.0
        remaining = max(waiter.retry_at, store_retry_at) - asyncio.get_running_loop().time()
        backoff.waiters[waiter] = None
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(remaining + 0.01 if 0 < remaining < SETTINGS_SECONDS else SETTINGS_SECONDS):
                    await backoff.changed.wait()
        finally:
            del backoff.waiters[waiter]

    async def _attempt(
        self, waiter: _Waiter, store: S3Store, backoff: _Backoff, create_job: Callable[[S3Store], Awaitable[UploadJob]]
    ) -> UploadResult | None:
        """Make one attempt. Return None if the store has failed, or another job has taken the turn, in the meantime."""
        if waiter.requested and (problem := store_problem(store, self._settings.recording)):
            return UploadResult(error=problem)
        if not waiter.is_probe:
            async with self._uploaders:
                return await self._take_turn(waiter, store, backoff, create_job)
        async with backoff.probe_lock:
            verdict, expiry = self._verdicts.get(_access_id(store), (None, 0.0))
            if backoff.failure is None and asyncio.get_running_loop().time() < expiry:
                return verdict
            async with self._probes:
                return await self._take_turn(waiter, store, backoff, create_job)

    async def _take_turn(
        self, waiter: _Waiter, store: S3Store, backoff: _Backoff, create_job: Callable[[S3Store], Awaitable[UploadJob]]
    ) -> UploadResult | None:
        clock = asyncio.get_running_loop().time
        if not backoff.admits(waiter, clock()):
            return None
        if problem := why_no_upload():
            return UploadResult(error=problem)
        if is_trial := backoff.failure_for(waiter) is not None:
            backoff.retry_at = clock() + MAX_PAUSE_SECONDS  # a long upload keeps the others waiting no longer
        try:
            result = await self._run_job(await create_job(store))
        finally:
            if is_trial:
                backoff.retry_at = clock()
        if result.concerns_file:
            return result
        if result.error and not (waiter.requested and result.is_refused):
            backoff.fail(waiter, result, is_trial, clock())
        else:
            backoff.succeed(waiter)
            if result.code != "AccessDenied":  # the credentials may allow other keys
                expiry = clock() + (MAX_PAUSE_SECONDS if result.error else CONFIRMED_SECONDS)
                verdict = UploadResult(error=result.error, is_refused=result.is_refused)
                _store_entry(self._verdicts, _access_id(store), (verdict, expiry))
        backoff.notify()
        return result


def _pause(failures: int) -> float:
    return min(MIN_PAUSE_SECONDS * (1 << min(failures - 1, 16)), MAX_PAUSE_SECONDS)


def _server_id(store: S3Store) -> tuple[str, ...]:
    """Return what selects the host of a store."""
    return store.endpoint.rstrip("/").lower(), store.region, "" if store.force_path_style else store.bucket


def _access_id(store: S3Store) -> bytes:
    """Return a digest of what a store accepts or refuses for all keys. The credentials must not outlast their recording."""
    fields = (*_server_id(store), store.bucket, store.access_key, store.secret, store.session_token)
    return hashlib.sha256(repr((fields, bool(store.tagging))).encode()).digest()


def _store_entry[T](table: dict[Hashable, T], key: Hashable, value: T) -> T:
    """Make an entry the newest of a table, drop the oldest beyond MAX_STORES, and return the value."""
    table.pop(key, None)
    table[key] = value
    if len(table) > MAX_STORES:
        del table[next(iter(table))]
    return value
