"""Number and order of a node's attempts at uploads and probes, in virtual time."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from harness.simulation import skipping_event_loop
from harness.simulation.skipping_event_loop import run
from palaver.base.tasks import cancel_and_wait
from palaver.protocol.object_store import S3Store
from palaver.recording import upload_scheduler
from palaver.recording.upload import UploadJob, UploadResult
from palaver.recording.upload_scheduler import UploadScheduler
from palaver.settings import RecordingSettings

OUTAGE = UploadResult(error="the store has answered status 503")
REFUSAL = UploadResult(error="the store has answered status 401", is_refused=True)
ENDPOINTS = ("https://one.example", "https://two.example")


def requested(secret: str = "secret", endpoint: str = ENDPOINTS[0]) -> S3Store:
    return S3Store("calls", endpoint, access_key="key", secret=secret, force_path_style=True)


class Uploads:
    """Scheduler whose attempts take a second, and end as `answer` says."""

    def __init__(self, answer: Callable[[UploadJob], UploadResult], **settings) -> None:
        self.answer, self.attempts, self.reports = answer, [], {}
        recording = RecordingSettings(s3_bucket="own", s3_allowed_endpoints=ENDPOINTS, **settings)
        self.settings = SimpleNamespace(recording=recording)
        self.scheduler = UploadScheduler(self.settings, self._attempt)

    async def _attempt(self, job: UploadJob) -> UploadResult:
        self.attempts.append(job)
        await asyncio.sleep(1)
        return self.answer(job)

    def upload(self, name: str, store: S3Store | None = None) -> asyncio.Task[UploadResult]:
        report = self.reports.setdefault(name, []).append
        return asyncio.create_task(self.scheduler.upload(store, Path(name), lambda: ({}, {}), report))

    def probe(self, name: str, store: S3Store | None = None) -> asyncio.Task[UploadResult]:
        return asyncio.create_task(self.scheduler.probe(store, name, self.reports.setdefault(name, []).append))


@pytest.fixture(autouse=True)
def fast_virtual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """Avoid threads, for which virtual time does not wait, and the wait for sockets."""

    async def call(path, function):
        return function()

    monkeypatch.setattr("palaver.recording.upload_scheduler.on_disk", call)
    monkeypatch.setattr(skipping_event_loop, "SETTLE_SECONDS", 0)


@pytest.mark.parametrize(("failure", "is_requested"), [(OUTAGE, True), (OUTAGE, False), (REFUSAL, False)])
def test_sixty_waiting_uploads_make_one_attempt_a_minute_and_all_end_after_the_failure(failure, is_requested) -> None:
    async def scene() -> None:
        uploads = Uploads(lambda job: failure)
        watch = asyncio.create_task(
            uploads.scheduler.watch_configured_store() if not is_requested else asyncio.sleep(0)
        )
        tasks = [uploads.upload(str(n), requested(f"secret {n}") if is_requested else None) for n in range(60)]
        await asyncio.sleep(100)
        assert len(uploads.attempts) <= 12
        uploads.attempts.clear()
        await asyncio.sleep(5 * 61)
        assert len(uploads.attempts) == 5
        assert [*uploads.reports.values()] == [[failure]] * 60
        uploads.answer = lambda job: UploadResult()
        async with asyncio.timeout(80):
            assert await asyncio.gather(*tasks) == [UploadResult()] * 60
        assert uploads.scheduler.configured_failure is None
        await cancel_and_wait(watch)

    run(scene())


def test_failing_store_upload_or_credentials_delay_no_other_uploads() -> None:
    def answer(job: UploadJob) -> UploadResult:
        if job.folder == "unreadable":
            return UploadResult(error="Permission denied", concerns_file=True)
        if job.store.endpoint == ENDPOINTS[1] or job.probe_key is not None:
            return OUTAGE
        return REFUSAL if job.store.secret == "wrong" else UploadResult()

    async def scene() -> None:
        uploads = Uploads(answer)
        failing = [uploads.upload("away", requested(endpoint=ENDPOINTS[1])), uploads.upload("unreadable", requested())]
        failing.append(uploads.probe("probe", requested()))
        await asyncio.sleep(200)
        assert len(uploads.attempts) <= 30
        async with asyncio.timeout(2.5):
            assert await uploads.upload("refused", requested("wrong")) == REFUSAL
            assert await uploads.upload("good", requested()) == UploadResult()
        await cancel_and_wait(*failing)

    run(scene())


def test_new_upload_gets_the_next_turn_among_uploads_that_always_fail() -> None:
    async def scene() -> None:
        uploads = Uploads(lambda job: UploadResult() if job.folder == "good" else OUTAGE)
        failing = [uploads.upload(str(number)) for number in range(6)]
        await asyncio.sleep(200)
        async with asyncio.timeout(64):
            assert await uploads.upload("good") == UploadResult()
        await cancel_and_wait(*failing)

    run(scene())


def test_reload_with_a_corrected_secret_ends_the_pause() -> None:
    async def scene() -> None:
        uploads = Uploads(lambda job: UploadResult() if job.store.secret else REFUSAL)
        task = uploads.upload("call")
        await asyncio.sleep(140)
        uploads.settings.recording = replace(uploads.settings.recording, s3_secret="corrected")
        async with asyncio.timeout(4):
            assert await task == UploadResult()

    run(scene())


def test_waiting_uploads_fail_after_upload_seconds_with_the_error_of_their_store() -> None:
    async def scene() -> None:
        uploads = Uploads(lambda job: OUTAGE, upload_seconds=30)
        async with asyncio.timeout(34):
            assert await asyncio.gather(*(uploads.upload(str(number)) for number in range(20))) == [OUTAGE] * 20

    run(scene())


@pytest.mark.parametrize("result", [UploadResult(), REFUSAL])
def test_two_hundred_recordings_with_the_same_credentials_share_one_probe(result: UploadResult) -> None:
    async def scene() -> None:
        uploads = Uploads(lambda job: result)
        probes = [uploads.probe(str(n), replace(requested(), metadata={"call": str(n)})) for n in range(200)]
        assert (await asyncio.gather(*probes), len(uploads.attempts)) == ([result] * 200, 1)
        await uploads.probe("other credentials", requested("other"))
        await asyncio.sleep(upload_scheduler.CONFIRMED_SECONDS)
        await uploads.probe("later", requested())
        assert len(uploads.attempts) == 3

    run(scene())


def test_denial_of_one_key_is_not_reported_for_another_key() -> None:
    async def scene() -> None:
        denial = replace(REFUSAL, code="AccessDenied")
        uploads = Uploads(lambda job: denial if job.probe_key == "theirs" else UploadResult())
        assert [await uploads.probe(key, requested()) for key in ("theirs", "ours")] == [denial, UploadResult()]

    run(scene())


def test_tables_of_stores_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scene() -> None:
        uploads = Uploads(lambda job: UploadResult())
        for number in range(10):
            await uploads.upload("call", replace(requested(), region=f"region-{number}"))
        assert (len(uploads.scheduler._backoffs), len(uploads.scheduler._verdicts)) == (3, 3)

    monkeypatch.setattr(upload_scheduler, "MAX_STORES", 3)
    run(scene())
