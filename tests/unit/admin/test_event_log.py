"""Cursor-based reading of the event log: each event once, and a notice when events were missed."""

import random

import msgspec
import pytest

from palaver.admin import event_log
from palaver.admin.event_log import read_new_events
from palaver.admin.event_schemas import EventPollReply, StreamQuery
from palaver.admin.stream_position import SINGLE_NODE, EventCursor, decode_header, format_position, parse_position
from palaver.protocol.errors import ProtocolError
from palaver.rooms.observer import RoomChangeEvent
from palaver.webhooks.event_encoder import EventEncoder
from palaver.webhooks.journal import Journal


class Log:
    """A journal without its thread."""

    def __init__(self, seed: int, keep: int = 1000) -> None:
        self.chance = random.Random(seed)
        self.newest = 0
        self._journal = Journal(None, (), keep)
        self._narrator = EventEncoder("node", 0, lambda: 0.0, self.chance.randbytes)

    def happen(self, room: str, length: int) -> None:
        seen = RoomChangeEvent("participant_left", room, 1, reason="x" * length)
        self._journal.write([self._narrator.encode(seen)], [])
        self.newest += 1

    async def wait_beyond(self, number: int) -> None:
        raise AssertionError("nobody waits here")

    async def events(
        self, after: int, limit: int, most_bytes: float = float("inf")
    ) -> tuple[list[tuple[int, bytes]], int]:
        return self._journal.page(after, limit, most_bytes)

    async def events_of(self, room: str, life: str, before: int | None, limit: int) -> list[bytes]:
        raise AssertionError("nobody asks here")


@pytest.mark.parametrize("seed", range(10))
async def test_admin_event_log_reader_gets_every_event_once_and_in_order(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(event_log, "MAX_EVENTS_BYTES", 2_000)
    monkeypatch.setattr(event_log, "MAX_EVENTS", 7)
    log, heard, expected = Log(seed), [], []
    room = log.chance.choice(("", "a"))
    after = format_position({SINGLE_NODE: (await read_new_events(StreamQuery(), log, SINGLE_NODE)).cursor})
    for _ in range(20):
        for _ in range(log.chance.randrange(12)):
            where = log.chance.choice("ab")
            log.happen(where, log.chance.choice((0, 100, 1_500, 5_000)))
            if room in ("", where):
                expected.append(log.newest)
        news = None
        while news is None or news.more:
            news = await read_new_events(StreamQuery(room, after=after), log, SINGLE_NODE)
            assert not news.missed
            heard += [decode_header(each).number for each in news.events]
            after = format_position({SINGLE_NODE: news.cursor})
    assert heard == expected


async def test_event_log_reader_behind_the_oldest_event_gets_a_missed_flag_and_a_new_cursor() -> None:
    log = Log(0, keep=5)
    for _ in range(20):
        log.happen("a", 0)
    late = await read_new_events(StreamQuery(after="0.3.aaaaaa"), log, SINGLE_NODE)
    assert (late.missed, late.events, late.cursor.number) == (True, [], 20)
    assert not (
        await read_new_events(StreamQuery(after=format_position({SINGLE_NODE: late.cursor})), log, SINGLE_NODE)
    ).missed


async def test_event_log_reader_that_falls_behind_during_a_read_gets_a_missed_flag() -> None:
    class Busy(Log):
        async def events(
            self, after: int, limit: int, most_bytes: float = float("inf")
        ) -> tuple[list[tuple[int, bytes]], int]:
            found = await super().events(after, limit, most_bytes)
            for _ in range(3):
                self.happen("a", 0)
            return found

    log = Busy(0, keep=5)
    for _ in range(5):
        log.happen("a", 0)
    (_, first), *_ = log._journal.page(0, 1)[0]
    news = await read_new_events(
        StreamQuery(after=format_position({SINGLE_NODE: decode_header(first).cursor})), log, SINGLE_NODE
    )
    assert news.missed


@pytest.mark.parametrize("text", ["x", "1", "0.1", "0.1.a,,", "0.1.a\n", "0.1.a 0.2.b", "0.-1.a", "," * 9])
def test_malformed_cursor_of_the_admin_event_stream_is_refused(text: str) -> None:
    with pytest.raises(ProtocolError, match="not the id of an event"):
        parse_position(text)


def test_event_poll_reply_keeps_the_wire_format_of_the_last_release() -> None:
    assert msgspec.json.encode(EventPollReply([], EventCursor(3, "aaaaaa"))) == b'{"events":[],"mark":[3,"aaaaaa"]}'
