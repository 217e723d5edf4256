"""A real node sends room events to a real webhook receiver."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.apps.webhook_receiver import WebhookReceiver, webhook_receiver
from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import CALL_EVENTS, join_publish_and_leave, joined_client
from harness.livekit.server_api import two_nodes
from harness.processes.counters import assert_metrics
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.server import AsyncAdmin
from palaver.webhooks.journal import Journal


@asynccontextmanager
async def telling(
    to: WebhookReceiver, state_dir: Path | None = None, secret: str = SECRET, **webhooks: Any
) -> AsyncIterator[RunningNode]:
    parts = {"urls": (to.url,), "key": KEY_ID, **webhooks}
    where = str(state_dir) if state_dir else ""
    auth, http = {"keys": {KEY_ID: secret}}, {"admin_token": ADMIN_TOKEN}
    async with running_node(state_dir=where, auth=auth, webhooks=parts, http=http) as node:
        yield node


async def is_told(node: RunningNode, away: dict[str, str]) -> None:
    """Waits until that is what `palaver doctor` hears of receivers."""
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while (await node.ask("/v1/node")).json.get("away", {}) != away:
            pass


async def test_webhook_events_of_a_call_are_delivered_in_order_and_signed() -> None:
    async with webhook_receiver() as to, telling(to) as node:
        await join_publish_and_leave(node)
        told = await to.wait_for_events(taken=6)
        assert [each["event"] for each in told] == CALL_EVENTS
        assert [each["seq"] for each in told] == [1, 2, 3, 4, 5, 6]
        assert told[2]["track"] == {"sid": "mic-room", "type": "AUDIO", "source": "MICROPHONE"}
        assert told[2]["participant"]["identity"] == "alice"
        assert {each["room"]["name"] for each in told} == {"room"}


@pytest.mark.parametrize("its_own", [SECRET, f"{SECRET}\n"], ids=["bare", "all bytes of the file"])
async def test_webhook_signed_with_a_secret_file_verifies_with_the_same_file(its_own: str) -> None:
    async with webhook_receiver(its_own) as to, telling(to, secret=f"{SECRET}\n") as node:
        await join_publish_and_leave(node)
        assert [each["event"] for each in await to.wait_for_events(taken=6)] == CALL_EVENTS
        assert node.node.webhooks is not None
        (deliverer,) = node.node.webhooks._http_deliveries
        assert deliverer.failed == 0


async def test_failed_webhook_deliveries_are_retried_in_order() -> None:
    async with webhook_receiver() as to, telling(to) as node:
        to.status = 500
        await join_publish_and_leave(node)
        await to.wait_for_events(refused=2)
        to.status = 302  # is not followed, and counts as not arrived
        await to.wait_for_events(refused=3)
        await is_told(node, {"webhooks.urls": "127.0.0.1: status 302"})
        to.status = 200
        told = await to.wait_for_events(taken=6)
        assert {each["id"] for each in to.refused} == {told[0]["id"]}, "the later ones wait for the first"
        assert [each["seq"] for each in told] == [1, 2, 3, 4, 5, 6]
        await is_told(node, {})


async def test_retry_after_header_pauses_webhook_deliveries_to_that_receiver_for_all_rooms() -> None:
    async with webhook_receiver() as busy, webhook_receiver() as other:
        busy.status, busy.retry_after = 429, "3600"
        async with telling(busy, urls=(busy.url, other.url)) as node:
            await join_publish_and_leave(node, "first")
            await busy.wait_for_events(refused=1)
            for room in ("a", "b", "c"):
                await join_publish_and_leave(node, room)
            await other.wait_for_events(taken=24)
        assert len(busy.refused) == 1


async def test_webhook_delivery_is_retried_after_a_timeout() -> None:
    async with webhook_receiver() as to, telling(to, timeout_seconds=0.1) as node:
        to.status = -1
        await join_publish_and_leave(node)
        await to.wait_for_events(refused=2)
        to.status = 200
        assert [each["event"] for each in await to.wait_for_events(taken=6)] == CALL_EVENTS


async def test_webhook_delivery_to_an_invalid_url_counts_as_a_retryable_failure() -> None:
    async with webhook_receiver() as to, telling(to, urls=("http://[::1/", to.url)) as node:
        await join_publish_and_leave(node)
        await to.wait_for_events(taken=6)
        assert node.node.webhooks is not None
        assert node.node.webhooks._http_deliveries[0].failed == 1


async def test_secrets_in_a_webhook_url_are_redacted(caplog: pytest.LogCaptureFixture) -> None:
    async with webhook_receiver() as to, telling(to, urls=(f"{to.url}?key=hush",)) as node:
        to.status = 500
        await join_publish_and_leave(node)
        await to.wait_for_events(refused=1)
        to.status = 200
        await to.wait_for_events(taken=6)
        report = (await node.ask("/v1/node")).json
    assert report["settings"]["webhooks"]["urls"] == [f"{to.url}?key=…"]
    assert "hush" not in f"{report}{[vars(each) for each in caplog.records]}"


async def test_webhook_deliveries_of_different_rooms_do_not_block_each_other() -> None:
    async with webhook_receiver() as to, telling(to) as node:
        for room in ("a", "b", "c"):
            await join_publish_and_leave(node, room)
        told = await to.wait_for_events(taken=18)
        for room in ("a", "b", "c"):
            assert [each["event"] for each in told if each["room"]["name"] == room] == CALL_EVENTS


async def test_each_webhook_receiver_gets_all_events_even_if_another_one_fails() -> None:
    async with webhook_receiver() as one, webhook_receiver() as two:
        two.status = 503
        async with telling(one, urls=(one.url, two.url)) as node:
            await join_publish_and_leave(node)
            await one.wait_for_events(taken=6)
            assert two.taken == []
            two.status = 200
            assert [each["event"] for each in await two.wait_for_events(taken=6)] == CALL_EVENTS


async def test_webhook_queue_survives_a_restart(tmp_path: Path) -> None:
    async with webhook_receiver() as to:
        to.status = 503
        async with telling(to, tmp_path) as node:
            await join_publish_and_leave(node, "whole")
            async with joined_client(node, "bob", "cut off"):
                await to.wait_for_events(refused=2)
        assert to.taken == []
        to.status = 200
        async with telling(to, tmp_path) as node:
            told = await to.wait_for_events(taken=10)
            whole = [each for each in told if each["room"]["name"] == "whole"]
            cut_off = [each for each in told if each["room"]["name"] == "cut off"]
            assert [each["event"] for each in whole] == CALL_EVENTS
            assert [(each["event"], each["seq"]) for each in cut_off] == [
                ("room_started", 1),
                ("participant_joined", 2),
                ("participant_left", 3),
                ("room_finished", 4),
            ]
            assert cut_off[-1]["reason"] == "shutdown"
            await join_publish_and_leave(node, "afterwards")
            told = await to.wait_for_events(taken=16)
            assert sorted(each["number"] for each in told) == list(range(1, 17))


async def test_webhook_queue_of_a_removed_worker_is_delivered_by_the_remaining_workers(tmp_path: Path) -> None:
    """The third of three, of which the next start has none."""
    async with webhook_receiver() as to:
        to.status = 503
        async with telling(to, tmp_path / "node-3") as node:
            await join_publish_and_leave(node)
            await to.wait_for_events(refused=1)
        to.status = 200
        async with telling(to, tmp_path) as node:
            assert [each["event"] for each in await to.wait_for_events(taken=6)] == CALL_EVENTS
            await assert_metrics(node.http, {"palaver_webhooks_sent_total": 6})


async def test_new_meeting_follows_the_webhooks_that_a_removed_worker_has_left(tmp_path: Path) -> None:
    async with webhook_receiver() as to:
        to.statuses["room_finished"] = 503
        async with telling(to, tmp_path / "node-3") as node:
            await join_publish_and_leave(node)
            await to.wait_for_events(refused=1)
        async with telling(to, tmp_path) as node:
            await join_publish_and_leave(node)
            await to.wait_for_events(refused=len(to.refused) + 2)
            to.statuses.clear()
            assert [each["event"] for each in await to.wait_for_events(taken=12)] == CALL_EVENTS * 2


@pytest.mark.parametrize("status", [503, 422])
async def test_meeting_at_another_node_waits_for_a_receiver_that_is_down_but_not_for_a_refused_event(status) -> None:
    async with webhook_receiver() as to, two_nodes(webhooks={"urls": (to.url,), "key": KEY_ID}) as nodes:
        to.statuses["room_finished"] = status
        await join_publish_and_leave(nodes[0])
        first, second = sorted(nodes, key=lambda node: not node.node.rooms.router.ownership.is_first("room"))
        first.node.rooms._weight = 0  # as in a drain, new rooms open at the other node
        first.node.rooms.router.roster.set_status(weight=0)
        await wait_until(lambda: second.node.webhooks.order._reports, "the overdue event is reported")
        async with joined_client(second, "bob"):
            assert "room" in second.node.plane.sessions.rooms
            if status == 503:
                await to.wait_for_events(refused=len(to.refused) + 1)
                expected = ["room_finished", "room_started", "participant_joined"]
            else:
                await to.wait_for_events(taken=7)
                expected = ["room_started", "participant_joined", "room_finished"]
            to.statuses.clear()
            assert [each["event"] for each in (await to.wait_for_events(taken=8))[5:]] == expected


@pytest.mark.parametrize("restarts", [False, True])
async def test_ban_from_a_closed_room_keeps_its_place_before_the_next_meeting(tmp_path: Path, restarts: bool) -> None:
    async with webhook_receiver() as to, AsyncExitStack() as stack:
        node = await stack.enter_async_context(telling(to, tmp_path))
        to.statuses["participant_banned"] = 503
        await AsyncAdmin(node.http, ADMIN_TOKEN).ban("eve", room="room")
        await to.wait_for_events(refused=1)
        if restarts:
            await stack.aclose()
            node = await stack.enter_async_context(telling(to, tmp_path))
        await join_publish_and_leave(node)
        await join_publish_and_leave(node, "other")
        await to.wait_for_events(taken=6)
        to.statuses.clear()
        events = [each["event"] for each in await to.wait_for_events(taken=13) if each["room"]["name"] == "room"]
        assert events == ["participant_banned", *CALL_EVENTS]


async def test_delivered_webhook_events_can_be_read_from_the_admin_api(tmp_path: Path) -> None:
    async with webhook_receiver() as to, telling(to, tmp_path) as node:
        await join_publish_and_leave(node)
        told = await to.wait_for_events(taken=6)
        first = (await node.ask("/v1/events?limit=4")).json
        assert first == {"events": told[:4], "after": 4, "oldest": 1}
        rest = (await node.ask("/v1/events?after=4&limit=4")).json
        assert rest == {"events": told[4:], "after": 6, "oldest": 1}
        assert (await node.ask("/v1/events?after=6")).json == {"events": [], "after": 6, "oldest": 1}


async def test_room_events_can_be_read_from_the_admin_api_without_any_webhook_receiver(tmp_path: Path) -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}, state_dir=str(tmp_path)) as node:
        await join_publish_and_leave(node)
    async with running_node(http={"admin_token": ADMIN_TOKEN}, state_dir=str(tmp_path)) as node:
        assert [each["event"] for each in (await node.ask("/v1/events")).json["events"]] == CALL_EVENTS


async def test_full_disk_under_the_event_journal_fails_readiness_and_stops_no_call(tmp_path: Path) -> None:
    def fill_up(journal: Journal) -> None:
        pages = journal._database.execute("PRAGMA page_count").fetchone()[0]
        journal._database.execute(f"PRAGMA max_page_count={pages}")

    def make_room(journal: Journal) -> None:
        journal._database.execute("PRAGMA max_page_count=1000000")

    async with webhook_receiver() as to, telling(to, tmp_path) as node:
        webhooks = node.node.webhooks
        assert webhooks is not None
        assert (await node.ask("/readyz")).status == 200
        await webhooks._journal_writer.read(fill_up)
        async with joined_client(node, "alice") as alice:
            calls = 0
            while webhooks.why_not_ready() is None:
                calls += 1
                await alice.call("createProducer", id="x", transport="t", kind="audio", source="microphone")
                await alice.call("closeProducer", id="x")
            status, why = await node.ask("/readyz")
            assert (status, why) == (503, "events cannot be stored: database or disk is full\n")
            async with joined_client(node, "bob"):
                assert (await alice.call("roomInfo"))["counts"]["peers"] == 2
            await webhooks._journal_writer.read(make_room)
            told = await to.wait_for_events(taken=2 + 2 * calls + 1)
        assert [each["seq"] for each in told] == list(range(1, len(told) + 1))
        assert (await node.ask("/readyz")).status == 200


async def test_unreadable_event_journal_gives_503_and_its_webhooks_are_sent_after_it_recovers(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A table that is away stands for a disk that does not give it."""
    async with webhook_receiver() as to, telling(to, tmp_path) as node:
        webhooks = node.node.webhooks
        assert webhooks is not None

        async def rename(old: str, new: str) -> None:
            await webhooks._journal_writer.read(
                lambda journal: journal._database.execute(f"ALTER TABLE {old} RENAME TO {new}")
            )

        to.status = 503
        await join_publish_and_leave(node)
        await to.wait_for_events(refused=1)
        await wait_until(lambda: not webhooks._journal_writer._buffer)  # the room has a log
        await rename("events", "away")
        to.status = 200
        for path in ("/v1/events", "/v1/rooms/room/log"):
            status, told = await node.ask(path)
            assert (status, "events cannot be read: no such table" in told) == (503, True)
        await wait_until(lambda: webhooks._http_deliveries[0].failed >= 2)
        await rename("away", "events")
        assert [each["event"] for each in await to.wait_for_events(taken=6)] == CALL_EVENTS
    assert [each for each in caplog.records if each.exc_info] == []


async def test_webhook_deliveries_are_counted_in_metrics(tmp_path: Path) -> None:
    async with webhook_receiver() as to, telling(to, tmp_path) as node:
        await join_publish_and_leave(node)
        await to.wait_for_events(taken=6)
        await assert_metrics(node.http, {"palaver_webhooks_given_up_total": 0, "palaver_webhooks_sent_total": 6})
