"""JournalWriter: batching, bounded buffering and recovery from a full disk."""

import asyncio
from collections.abc import Sequence

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.base.tasks import cancel_and_wait
from palaver.webhooks import journal_writer as module
from palaver.webhooks.event_encoder import JournalRecord, RoomIncarnation
from palaver.webhooks.journal import DeliveredEvent, Journal
from palaver.webhooks.journal_writer import MIN_BOUND_FOR_PAUSES, JournalWriter


class Disk(Journal):
    """A journal on a disk that can be full."""

    def __init__(self) -> None:
        super().__init__(None, ("http://one",), 1000)
        self.full = False
        self.refused = asyncio.Event()
        self.loop = asyncio.get_running_loop()

    def write(self, records: Sequence[JournalRecord], settled: Sequence[DeliveredEvent]) -> None:
        if self.full:
            self.loop.call_soon_threadsafe(self.refused.set)
            raise OSError(28, "database or disk is full")
        super().write(records, settled)


def record(number: int) -> JournalRecord:
    return JournalRecord(number, RoomIncarnation("RM_a", "room", 1, number), 0.0, b"{}")


async def test_event_journal_writer_reports_a_full_disk_and_recovers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RETRY_SECONDS", 0.0)
    written: asyncio.Queue[int] = asyncio.Queue()
    disk = Disk()

    def note(records: list[JournalRecord]) -> None:
        for each in records:
            written.put_nowait(each.number)

    recorder = JournalWriter(disk, 1000, note)
    task = asyncio.create_task(recorder.run())
    recorder.add(record(1))
    async with asyncio.timeout(TIMEOUT_SECONDS):
        assert await written.get() == 1
        disk.full = True
        recorder.add(record(2))
        await disk.refused.wait()
        disk.refused.clear()
        await disk.refused.wait()  # the second attempt begins after the first one was said
        assert recorder.problem == "events cannot be stored: database or disk is full"
        recorder.add(record(3))
        disk.full = False
        assert [await written.get(), await written.get()] == [2, 3]
    assert recorder.problem is None
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    await recorder.close()


async def test_event_journal_writer_batches_events_between_two_writes_into_one_transaction(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    batches: asyncio.Queue[list[int]] = asyncio.Queue()
    pause_ends = asyncio.Event()
    monkeypatch.setattr(asyncio, "sleep", lambda seconds: pause_ends.wait())
    writer = JournalWriter(
        Journal(None, (), 10), MIN_BOUND_FOR_PAUSES, lambda records: batches.put_nowait([row.number for row in records])
    )
    task = asyncio.create_task(writer.run())
    async with asyncio.timeout(TIMEOUT_SECONDS):
        writer.add(record(1))
        assert await batches.get() == [1], "an idle writer does not wait"
        for number in (2, 3, 4):
            writer.add(record(number))
            assert await writer.read(Journal.last) == 1
        pause_ends.set()
        assert await batches.get() == [2, 3, 4]
    await cancel_and_wait(task)
    await writer.close()


async def test_event_journal_writer_bounds_its_buffer_and_counts_lost_records() -> None:
    recorder = JournalWriter(Journal(None, (), 10), 3, lambda records: None)
    for number in range(1, 6):
        recorder.add(record(number))
    assert recorder.lost == 2
    await recorder.close()


async def test_event_journal_writer_flushes_pending_records_on_close() -> None:
    kept: list[int] = []
    recorder = JournalWriter(Journal(None, (), 10), 10, lambda records: kept.extend(each.number for each in records))
    recorder.add(record(1))
    await recorder.close()
    await recorder.close()
    assert kept == [1]
