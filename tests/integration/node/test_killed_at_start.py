"""Child processes that are killed before they get their input. Unlike asyncio, uvloop raises at a write to their pipe."""

import asyncio
from contextlib import closing

import pytest

from harness.suite.waiting import wait_until
from palaver.cli import workers
from palaver.cli.service_manager import SystemdNotifier
from palaver.node.state_lock import StateLock
from palaver.protocol.object_store import S3Store
from palaver.recording.part_processor import run_uploader
from palaver.recording.upload import UploadJob
from palaver.settings import Worker

pytestmark = [pytest.mark.quick, pytest.mark.uvloop]


@pytest.fixture(autouse=True)
def kill_new_processes(monkeypatch):
    start = asyncio.create_subprocess_exec

    async def start_and_kill(*arguments, **options):
        process = await start(*arguments, **options)
        process.kill()
        await wait_until(process.stdin.is_closing)
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_and_kill)


async def test_uploader_that_is_killed_at_its_start_counts_as_a_failed_attempt(tmp_path):
    result = await run_uploader(UploadJob(S3Store("calls"), str(tmp_path), {}))
    assert result.error == "the uploader exited with -9"


async def test_worker_that_is_killed_at_its_start_counts_as_a_failed_start(tmp_path):
    worker = Worker(1, 1, (2,), (3,))
    supervisor = workers._Supervisor(
        [worker], ["sh", "-c", "read _"], print, StateLock.of(tmp_path), SystemdNotifier({})
    )
    with closing(supervisor._watchdogs[1]), pytest.raises(workers.WorkerFailed):
        await supervisor._start(worker)
