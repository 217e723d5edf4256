"""A real node publishes room events to a real JetStream server, which is killed, stalls, or has no stream yet."""

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import nats
import pytest
from nats.js import JetStreamContext

from harness.clients.raw_client import CALL_EVENTS, join_publish_and_leave, joined_client
from harness.processes.counters import assert_counters
from harness.processes.node import RunningNode, running_node
from harness.services.nats import NatsServer, nats_server, needs_nats
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.webhooks import nats_delivery
from palaver.webhooks.delivery import EventRefused

pytestmark = [needs_nats, pytest.mark.usefixtures("programs")]

SOON = {"deadline_seconds": 0.001}
"""Then an event is given up that the server does not take."""
ACCOUNT = "accounts { A { jetstream: %s, users: [{ user: a, password: a }] } }\nno_auth_user: a\n"
SMALL = pytest.mark.parametrize("server", ["max_payload: 2000\n"], indirect=True, ids=["2 KB"])


@pytest.fixture
def server(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[NatsServer]:
    """Has JetStream; a parameter is what else it is to be told."""
    config = tmp_path / "nats.conf"
    streams = f"jetstream {{ store_dir: {tmp_path / 'streams'} }}\n"
    config.write_text(streams + getattr(request, "param", ""))
    with nats_server(tmp_path, "--config", str(config)) as one:
        yield one


@asynccontextmanager
async def streams(server: NatsServer) -> AsyncIterator[JetStreamContext]:
    client = await nats.connect(server.url)
    try:
        yield client.jetstream()
    finally:
        await client.close()


async def make_stream(server: NatsServer) -> None:
    async with streams(server) as each:
        await each.add_stream(name="palaver-events", subjects=["palaver-events.>"])


async def published(server: NatsServer, count: int) -> list[dict[str, Any]]:
    """All that the stream has, once there are so many; each event is labelled with what it says."""
    async with streams(server) as each:
        subscription = await each.subscribe("palaver-events.>", ordered_consumer=True)
        messages = [await subscription.next_msg(timeout=TIMEOUT_SECONDS) for _ in range(count)]
    events = [json.loads(message.data) for message in messages]
    for message, event in zip(messages, events, strict=True):
        assert message.subject == f"palaver-events.{event['event']}"
        assert message.headers == {"Nats-Msg-Id": f"{event['room']['sid']}.{event['seq']}"}
    assert len({(each["room"]["sid"], each["seq"]) for each in events}) == count, "not one twice"
    return events


def told_of(room: str, events: list[dict[str, Any]]) -> list[tuple[int, str]]:
    return [(each["seq"], each["event"]) for each in events if each["room"]["name"] == room]


async def test_no_event_is_lost_when_the_nats_server_is_killed(server: NatsServer, tmp_path: Path) -> None:
    await make_stream(server)
    settings = {"state_dir": str(tmp_path / "node"), "events": {"nats": server.url}}
    rooms = [f"room-{number}" for number in range(9)]
    async with running_node(**settings) as node:
        for room in rooms[:3]:
            await join_publish_and_leave(node, room)
        server.stop()
        for room in rooms[3:6]:
            await join_publish_and_leave(node, room)
        await asyncio.to_thread(server.start)
        for room in rooms[6:8]:
            await join_publish_and_leave(node, room)
        await published(server, 8 * 6)
        server.stop()
        await join_publish_and_leave(node, rooms[8])
    await asyncio.to_thread(server.start)
    async with running_node(**settings):
        events = await published(server, 9 * 6)
    for room in rooms:
        assert told_of(room, events) == list(enumerate(CALL_EVENTS, start=1))


async def test_jetstream_deduplicates_resent_events(server: NatsServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(nats_delivery, "RETRY_SECONDS", 0.01)
    await make_stream(server)
    async with running_node(events={"nats": server.url}, webhooks={"timeout_seconds": 0.1}) as node:
        await join_publish_and_leave(node, "before")
        await published(server, 6)
        server.pause()
        await join_publish_and_leave(node, "meanwhile")
        webhooks = node.node.webhooks
        assert webhooks is not None and webhooks._nats_delivery is not None
        await wait_until(lambda: webhooks._nats_delivery.failed >= 2)  # the server has got it as often
        server.resume()
        assert told_of("meanwhile", await published(server, 12)) == list(enumerate(CALL_EVENTS, start=1))


async def test_missing_jetstream_stream_for_room_events_is_logged_with_a_remedy(
    server: NatsServer, caplog: pytest.LogCaptureFixture
) -> None:
    async with running_node(events={"nats": server.url}) as node:
        await join_publish_and_leave(node, "room")
        advice = "nats stream add palaver-events --subjects 'palaver-events.>'"
        await wait_until(lambda: advice in caplog.text)
        await make_stream(server)
        assert told_of("room", await published(server, 6)) == list(enumerate(CALL_EVENTS, start=1))


def bus_of(node: RunningNode) -> dict[str, float]:
    assert node.node.webhooks is not None
    return {
        each.name.removeprefix("bus_"): each.samples[()]
        for each in node.node.webhooks.metrics()
        if each.name.startswith("bus_")
    }


@pytest.mark.parametrize(
    ("server", "is_sealed"),
    [(ACCOUNT % "enabled", True), (ACCOUNT % "{ max_file: 1000 }", False)],
    indirect=["server"],
    ids=["sealed", "full account"],
)
async def test_no_room_event_is_dropped_while_jetstream_refuses_all_events(
    server: NatsServer, is_sealed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """JetStream answers 400 to that, as it does to an event that is too large."""
    monkeypatch.setattr(nats_delivery, "RETRY_SECONDS", 0.01)
    await make_stream(server)
    if is_sealed:
        async with streams(server) as each:
            await each.update_stream(name="palaver-events", subjects=["palaver-events.>"], sealed=True)
    async with running_node(events={"nats": server.url}, webhooks=SOON) as node:
        for name in ("one", "two"):
            await join_publish_and_leave(node, name)
        await wait_until(lambda: bus_of(node)["failed_attempts"] >= 5)
        await assert_counters(lambda: bus_of(node), {"away": 1})
        await assert_counters(lambda: bus_of(node), {"given_up": 0})
        async with streams(server) as each:
            await each.delete_stream("palaver-events")
        if is_sealed:
            await make_stream(server)
            assert told_of("two", await published(server, 12)) == list(enumerate(CALL_EVENTS, start=1))


@SMALL
async def test_only_the_room_event_that_exceeds_nats_max_payload_with_its_header_is_dropped(server: NatsServer) -> None:
    """The server counts the header, and ends the connection of whoever sends more than max_payload."""
    await make_stream(server)
    async with running_node(events={"nats": server.url}, webhooks=SOON) as node:
        body: dict[str, Any] = {"event": "participant_joined", "seq": 1, "room": {"sid": "s", "name": ""}, "more": ""}
        header = len(b"NATS/1.0\r\nNats-Msg-Id: s.1\r\n\r\n")
        body["more"] = "x" * (2000 - header - len(json.dumps(body)))
        webhooks = node.node.webhooks
        assert webhooks is not None and webhooks._nats_delivery is not None
        await join_publish_and_leave(node, "room")
        await published(server, 6)
        assert await webhooks._nats_delivery._send(json.dumps(body).encode()) == ""
        body["more"] += "x"
        with pytest.raises(EventRefused, match="2001 bytes, but the max_payload"):
            await webhooks._nats_delivery._send(json.dumps(body).encode())
        await join_publish_and_leave(node, "after")
        events = await published(server, 13)
        assert [told_of(name, events) for name in ("room", "after")] == [list(enumerate(CALL_EVENTS, start=1))] * 2


@SMALL
async def test_room_event_too_large_for_jetstream_is_dropped_and_later_events_of_its_room_follow(
    server: NatsServer,
) -> None:
    await make_stream(server)
    async with running_node(events={"nats": server.url}, webhooks=SOON) as node:
        async with joined_client(node, "alice", attributes={"a": "x" * 1000, "b": "x" * 1000}) as alice:
            await alice.call("leave")
        events = await published(server, 2)
        assert told_of("room", events) == [(1, "room_started"), (4, "room_finished")]
        await assert_counters(lambda: bus_of(node), {"given_up": 2})
