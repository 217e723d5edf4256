"""Threads for disk calls while a call does not return."""

import asyncio
import threading

import pytest

from harness.suite.waiting import poll_until
from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.disk_threads import THREADS_PER_PATH, PolledFile, on_disk, read_disk, unfinished_calls


@pytest.fixture
def answer():
    yield (event := threading.Event())
    event.set()


async def test_reads_of_a_hanging_disk_name_the_file_and_hold_few_threads(answer, monkeypatch):
    monkeypatch.setattr("palaver.base.storage.disk_threads.HANG_SECONDS", 0.5)

    def read():
        with DiskAccess("lost/file"):
            answer.wait()

    errors = await asyncio.gather(*(read_disk("lost", read) for _ in range(100)), return_exceptions=True)
    assert set(map(str, errors)) == {"lost/file: the disk has not answered for 0.5 s"}
    assert await on_disk("healthy", int, "1") == await asyncio.to_thread(int, "1")
    assert sum(call.path == "lost" for call in unfinished_calls.copy()) == THREADS_PER_PATH


def test_polled_file_has_its_previous_value_until_the_disk_answers(answer):
    file = PolledFile("slow", lambda: answer.wait() and "new", "old")
    assert {file.poll() for _ in range(1000)} == {"old"}
    assert sum(call.path == "slow" for call in unfinished_calls.copy()) == 1
    answer.set()
    poll_until(lambda: file.poll() == "new")
