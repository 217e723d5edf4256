"""Webhooks across stops, crashes and takeovers, without a node."""

import asyncio
from pathlib import Path

import msgspec

from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.node.event_delivery import abandoned_journals, adopt_stopped_workers
from palaver.node.state_lock import StateLock
from palaver.rooms.observer import RoomChangeEvent, RoomIncarnation
from palaver.settings import EventSettings, NodeSettings, Settings, WebhookSettings, Worker, worker_settings
from palaver.webhooks import WebhookService
from palaver.webhooks.event_encoder import JournalRecord
from palaver.webhooks.journal import Journal, has_pending


async def told(webhooks: WebhookService) -> list[tuple[str, str, int]]:
    rows, _ = await webhooks.events(0, 100)
    events = [msgspec.json.decode(body) for _, body in rows]
    return [(each["event"], each.get("reason", ""), each["seq"]) for each in events]


async def told_of(webhooks: WebhookService, count: int) -> list[tuple[str, str, int]]:
    """Once there are so many."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while len(found := await told(webhooks)) < count:
            pass
    return found


def begin(state_dir: Path) -> WebhookService:
    return WebhookService(
        settings=WebhookSettings(), state_dir=str(state_dir), node="node", secret=lambda: "", events=EventSettings()
    )


async def test_rooms_open_at_a_crash_get_a_room_finished_webhook_at_the_next_start(tmp_path: Path) -> None:
    crashed = begin(tmp_path)
    await crashed.start()
    crashed.observe(RoomChangeEvent("room_started", "room", 1))
    await told_of(crashed, 1)
    for task in crashed._tasks:  # nothing else is left of it
        task.cancel()

    for _ in range(2):  # once is enough
        again = begin(tmp_path)
        await again.start()
        assert await told_of(again, 2) == [("room_started", "", 1), ("room_finished", "restart", 2)]
        await again.close()
    await crashed.close()


async def test_ban_event_does_not_cancel_the_pending_room_finished_webhook_of_a_crashed_room(tmp_path: Path) -> None:
    journal = Journal(tmp_path / "events.sqlite", (), 10)
    journal.write([JournalRecord(1, RoomIncarnation("RM_a", "room", 1, 1), 0.0, b"{}")], [])
    journal.close()
    again = begin(tmp_path)
    again.observe(RoomChangeEvent("participant_banned", "room", 0, is_independent=True))
    assert again._interrupted.keys() == {"room"}
    await again.close()


async def test_node_shutdown_emits_room_finished_webhooks_for_open_rooms(tmp_path: Path) -> None:
    webhooks = begin(tmp_path)
    await webhooks.start()
    webhooks.observe(RoomChangeEvent("room_started", "room", 1))
    await webhooks.close()
    await webhooks.close()
    again = begin(tmp_path)
    assert await told(again) == [("room_started", "", 1), ("room_finished", "shutdown", 2)]
    await again.close()


async def test_stop_or_crash_emits_no_room_finished_webhook_for_rooms_that_another_node_took_over(
    tmp_path: Path,
) -> None:
    async def is_elsewhere(life: RoomIncarnation) -> bool:
        return life.room == "elsewhere"

    webhooks = begin(tmp_path)
    await webhooks.start()
    for room in ("elsewhere", "here"):
        webhooks.observe(RoomChangeEvent("room_started", room, 1))
    await webhooks.close(lambda room: room == "elsewhere")
    again = begin(tmp_path)
    began = [("room_started", "", 1), ("room_started", "", 1)]
    assert await told(again) == [*began, ("room_finished", "shutdown", 2)]

    await again.start()
    for room in ("elsewhere", "here"):
        again.observe(RoomChangeEvent("room_started", room, 2))
    await told_of(again, 5)
    for task in again._tasks:  # it has crashed
        task.cancel()
    last = begin(tmp_path)
    await last.start(is_elsewhere)
    await told_of(last, 6)
    await last.close()
    after = begin(tmp_path)
    assert await told(after) == [*began, ("room_finished", "shutdown", 2), *began, ("room_finished", "restart", 2)]
    await after.close()
    await again.close()


async def test_running_worker_of_a_web_server_delivers_the_events_of_one_that_stops(tmp_path: Path) -> None:
    arrived: list[str] = []

    async def on_event(event: dict, seconds: float) -> None:
        arrived.append(event["event"])

    new, old = (
        WebhookService(
            settings=WebhookSettings(),
            state_dir=str(tmp_path / name),
            node=name,
            secret=lambda: "",
            events=EventSettings(),
            callback=on_event,
        )
        for name in ("node-2", "node-1")
    )
    await new.start()
    adoption = asyncio.create_task(adopt_stopped_workers(new, tmp_path / "node-2"))
    old.observe(RoomChangeEvent("room_started", "room", 1))
    await old.close()
    await wait_until(lambda: len(arrived) == 2 and not StateLock.of(tmp_path / "node-1").is_held)
    assert arrived == ["room_started", "room_finished"] and not has_pending(tmp_path / "node-1/events.sqlite")
    adoption.cancel()
    await new.close()


def test_each_orphaned_event_journal_is_adopted_by_one_worker(tmp_path: Path) -> None:
    """Three workers were there, and before them a node without any; now there are two."""
    for name in ("", "node-1", "node-2", "node-3", "other"):
        journal = Journal(tmp_path / name / "events.sqlite", ("http://one",), 10)
        if name != "other":
            journal.write([JournalRecord(1, RoomIncarnation("RM_a", "room", 1, 1), 0.0, b"{}")], [])
        journal.close()
    shared = Settings(node=NodeSettings(state_dir=str(tmp_path)))
    assert abandoned_journals(shared, None) == [str(tmp_path / f"node-{number}") for number in (1, 2, 3)]
    workers = [Worker(number, 1, (2, 3), (4, 5)) for number in (1, 2)]
    first, second = (abandoned_journals(worker_settings(shared, worker), worker) for worker in workers)
    assert (first, second) == ([str(tmp_path / "node-3"), str(tmp_path)], [])
