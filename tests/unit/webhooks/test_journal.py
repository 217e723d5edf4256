"""Durability and retention of the event journal."""

import random
import subprocess
import sys
from pathlib import Path

import pytest

from palaver.errors import StartError
from palaver.webhooks.event_encoder import JournalRecord, RoomIncarnation
from palaver.webhooks.journal import ROWS_PER_STATEMENT, Journal

URLS = ("http://one", "http://two")


def record(number: int, sid: str = "RM_a", seq: int = 1, ends: bool = False) -> JournalRecord:
    return JournalRecord(number, RoomIncarnation(sid, "room", 1, seq), 100.0 + number, b'{"n":%d}' % number, ends)


def numbers(journal: Journal, url: str) -> list[int]:
    return [number for number, _, _ in journal.pending(url)]


def test_event_journal_survives_a_restart(tmp_path: Path) -> None:
    path = tmp_path / "state" / "events.sqlite"
    journal = Journal(path, URLS, 10)
    journal.write([record(1), record(2)], [])
    journal.write([], [("http://one", 1)])
    journal.close()
    assert path.stat().st_mode & 0o777 == 0o600

    again = Journal(path, URLS, 10)
    assert again.last() == 2
    assert numbers(again, "http://one") == [2]
    assert again.pending("http://two") == [(1, "RM_a", 101.0), (2, "RM_a", 102.0)]
    assert again.page(0, 10) == ([(1, b'{"n":1}'), (2, b'{"n":2}')], 1)
    assert again.page(1, 1) == ([(2, b'{"n":2}')], 1)
    assert again.body(1) == b'{"n":1}'
    again.close()


def test_writing_a_record_to_the_event_journal_twice_is_idempotent() -> None:
    journal = Journal(None, URLS, 10)
    journal.write([record(1)], [])
    journal.write([record(1)], [("http://one", 1), ("http://two", 1)])
    assert numbers(journal, "http://one") == []
    assert journal.page(0, 10)[0] == [(1, b'{"n":1}')]


def test_event_journal_keeps_only_the_newest_records() -> None:
    journal = Journal(None, URLS, 3)
    journal.write([record(number) for number in range(1, 6)], [])
    assert journal.page(0, 10) == ([(n, b'{"n":%d}' % n) for n in (3, 4, 5)], 3)
    assert numbers(journal, "http://one") == [3, 4, 5]
    assert journal.body(1) is None


def test_event_journal_pages_backwards_through_one_rooms_events_by_sequence_number() -> None:
    """Which have gaps where other nodes decided the room."""
    journal = Journal(None, URLS, 10)
    lives = [("RM_a", 1), ("RM_b", 1), ("RM_a", 2), ("RM_b", 2), ("RM_a", 6), ("RM_a", 7)]
    for number, (sid, seq) in enumerate(lives, 1):
        journal.write([JournalRecord(number, RoomIncarnation(sid, "room", 1, seq), 1.0, b'{"seq":%d}' % seq)], [])
    for before, seqs in ((None, [2, 6, 7]), (9, [2, 6, 7]), (7, [1, 2, 6]), (5, [1, 2]), (2, [1]), (1, [])):
        assert journal.incarnation_page("RM_a", before, 3) == [b'{"seq":%d}' % seq for seq in seqs]


def test_event_journal_lists_rooms_that_started_but_never_finished() -> None:
    journal = Journal(None, (), 10)
    journal.write([record(1, "RM_a", 1), record(2, "RM_b", 1), record(3, "RM_a", 2)], [])
    journal.write([record(4, "RM_b", 2, ends=True)], [])
    assert journal.unfinished() == [RoomIncarnation("RM_a", "room", 1, 2)]


def test_event_journal_stores_the_same_rows_for_a_batch_as_for_single_writes() -> None:
    chance = random.Random(1)
    records = []
    for number in range(1, 5 * ROWS_PER_STATEMENT):
        life = chance.randrange(3 * ROWS_PER_STATEMENT)
        incarnation = RoomIncarnation(f"RM_{life}", f"room{life % 150}", life, number)
        records.append(
            JournalRecord(number, incarnation, 1.0, chance.choice([b"{}", b"{}", b""]), chance.random() < 0.5)
        )
    delivered = [(chance.choice(URLS), record.number) for record in records]
    batched, single = Journal(None, URLS, 1000), Journal(None, URLS, 1000)
    batched.write(records[:100], [])
    batched.write(records[100:], delivered)
    for one_record, delivery in zip(records, delivered, strict=True):
        single.write([one_record], [delivery])
    assert sorted(batched._database.iterdump()) == sorted(single._database.iterdump())


def test_event_journal_drops_pending_deliveries_of_a_removed_webhook_receiver(tmp_path: Path) -> None:
    path = tmp_path / "events.sqlite"
    journal = Journal(path, URLS, 10)
    journal.write([record(1)], [])
    journal.close()
    Journal(path, ("http://two",), 10).close()
    again = Journal(path, URLS, 10)
    assert (numbers(again, "http://one"), numbers(again, "http://two")) == ([], [1])
    again.close()


def test_event_journal_on_a_full_disk_raises_os_error_and_writes_nothing(tmp_path: Path) -> None:
    journal = Journal(tmp_path / "events.sqlite", URLS, 10_000)
    fill_up(journal)
    with pytest.raises(OSError, match="full"):
        journal.write([record(number) for number in range(1, 5000)], [])
    assert journal.last() == 0
    journal.close()


def fill_up(journal: Journal) -> None:
    """The file may grow no more."""
    pages = journal._database.execute("PRAGMA page_count").fetchone()[0]
    journal._database.execute(f"PRAGMA max_page_count={pages}")


def test_unopenable_event_journal_error_names_the_state_dir_setting(tmp_path: Path) -> None:
    with pytest.raises(StartError, match=r"node\.state_dir"):
        Journal(tmp_path, (), 10)


def test_damaged_event_journal_error_advises_a_restore(tmp_path: Path) -> None:
    path = tmp_path / "events.sqlite"
    path.write_bytes(b"rubbish" * 1000)
    with pytest.raises(StartError, match=r"events\.sqlite are damaged: .*; restore the file, or move it away"):
        Journal(path, (), 10)


def test_acknowledged_event_journal_records_survive_a_kill(tmp_path: Path) -> None:
    path = tmp_path / "events.sqlite"
    endless = f"""
import itertools
from pathlib import Path
from palaver.rooms.observer import RoomIncarnation
from palaver.webhooks.event_encoder import JournalRecord
from palaver.webhooks.journal import Journal
journal = Journal(Path({str(path)!r}), {URLS!r}, 100000)
for number in itertools.count(1):
    journal.write([JournalRecord(number, RoomIncarnation("RM_a", "room", 1, number), 0.0, b"{{}}")], [])
    print(number, flush=True)
"""
    with subprocess.Popen([sys.executable, "-c", endless], stdout=subprocess.PIPE, text=True) as writer:
        assert writer.stdout is not None
        said = 0
        while said < 50:
            said = int(writer.stdout.readline())
        writer.kill()
        rest = writer.stdout.read().split("\n")[:-1]  # the last line may be cut
    said = max([said, *map(int, rest)])
    journal = Journal(path, URLS, 100_000)
    assert journal.last() in (said, said + 1)
    assert numbers(journal, "http://one") == list(range(1, journal.last() + 1))
    assert journal.unfinished() == [RoomIncarnation("RM_a", "room", 1, journal.last())]
    journal.close()
