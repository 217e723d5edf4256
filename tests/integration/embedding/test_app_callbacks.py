"""The callbacks `on_join` and `on_event` and the admin API of an embedded node, with real clients."""

import asyncio
import logging
import sys
from contextlib import suppress

import pytest

from harness.apps.embedding import NO_MEDIA, health_issues, joined, recording_app
from harness.clients.entrances import CLIENTS, is_admitted
from harness.clients.raw_client import connected_client
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import wait_until
from palaver.app import App, ProtocolError, embed
from palaver.client import RequestRefused
from palaver.errors import SettingsError
from palaver.server import AdminError, AsyncAdmin

ADMIN_TOKEN = "admin-token-of-more-than-32-bytes-for-tests"


async def test_on_join_refuses_admits_and_changes_participants():
    app, requests = App(), []

    @app.on_join
    async def admit(node, join):
        requests.append(join)
        assert await node.admin.rooms() == []
        if join["identity"] == "mallory":
            return {"admit": False, "reason": "no appointment"}
        if join["identity"] == "eve":
            raise ProtocolError("forbidden", "no appointment")
        return {"admit": True, "role": "moderator", "name": "Dr. Alice"}

    async with embed(app, NO_MEDIA) as node:
        for stranger in ("mallory", "eve"):
            with pytest.raises(RequestRefused, match="no appointment"):
                async with joined(node, stranger):
                    pass
        async with joined(node, "alice"):
            (alice,) = await node.admin.participants("room")
    assert (alice["role"], alice["name"]) == ("moderator", "Dr. Alice")
    assert (requests[0]["room"], requests[0]["address"], requests[0]["role"]) == ("room", "127.0.0.1", "participant")


@pytest.mark.parametrize(
    "client", [client for client in CLIENTS if client.is_participant], ids=lambda client: client.name
)
async def test_on_join_decides_at_every_door(client):
    app = App()

    @app.on_join
    async def admit(node, join):
        return {"admit": not join["identity"].startswith("mallory")}

    async with embed(app, {"doors": {"whip": True, "livekit": True}, "auth.keys": {KEY_ID: SECRET}}) as node:
        assert not await is_admitted(node.url, client, client.token("mallory"))
        assert await is_admitted(node.url, client, client.token("alice"))


async def test_reload_refuses_a_join_hook_beside_on_join(tmp_path, caplog):
    app, file = App(), tmp_path / "palaver.toml"
    app.on_join(returns({"admit": True}))
    file.write_text("[media]\nembedded = false\n")
    async with embed(app, file) as node:
        token = node.make_token("alice", "room")
        assert await node._node.reload()
        file.write_text(f'{file.read_text()}[auth]\nask_away = "admit"\n')
        assert not await node._node.reload()
        async with connected_client(node.url) as client:
            assert "you" in await client.call("join", room="room", token=token)
    assert "auth.ask_away would have no effect" in caplog.text


async def raises(node, join):
    raise KeyError("private detail")


async def exits(node, join):
    sys.exit(1)


async def is_cancelled(node, join):
    raise asyncio.CancelledError


async def hangs(node, join):
    await asyncio.Event().wait()


async def admits_after_its_cancellation(node, join):
    with suppress(asyncio.CancelledError):
        await asyncio.Event().wait()
    return {"admit": True}


def returns(answer):
    async def callback(node, join):
        return answer

    return callback


@pytest.mark.parametrize(
    ("callback", "logged"),
    [
        (raises, 'raise KeyError("private detail")'),
        (exits, "sys.exit(1)"),
        (is_cancelled, "in is_cancelled"),
        (hangs, "in hangs"),
        (admits_after_its_cancellation, "on_join has not returned within 0.05 s"),
        (returns(True), 'expected a dict such as {"admit": True}, got bool'),
        (returns(None), "got NoneType"),
        (returns({"admit": "yes"}), "$.admit"),
        (returns({"admit": True, "grant": {}}), "grant"),
        (returns({"admit": True, "name": object()}), "object"),
    ],
)
async def test_failing_on_join_admits_nobody_and_is_reported(callback, logged, caplog):
    app = App()
    app.on_join(callback)
    async with embed(app, NO_MEDIA | {"auth.ask_seconds": 0.05}) as node:
        async with connected_client(node.url) as client:
            reply = await client.ask("join", room="room", token=node.make_token("alice", "room"))
        assert reply["error"]["data"]["reason"] == "unavailable" and "private detail" not in str(reply)
        assert await node.admin.rooms() == []
        assert "on_join does not authorize joins" in (await health_issues(node))["joins"]
    assert logged in caplog.text


@pytest.mark.parametrize(
    "settings",
    [
        {"auth.ask": "http://127.0.0.1:9/", "auth.ask_key": "embedded"},
        {"auth.ask_away": "admit"},
        {"auth.ask_attempts": 3},
    ],
)
async def test_settings_of_the_http_hook_are_refused_beside_on_join(settings):
    app = App()
    app.on_join(returns({"admit": True}))
    with pytest.raises(SettingsError, match=f"on_join decides on joins, so {next(iter(settings))}"):
        async with embed(app, settings):
            pass


async def test_on_event_gets_all_events_in_order_including_those_of_the_shutdown():
    app, events = App(), []

    @app.on_event
    async def record(node, event):
        if event["event"] == "room_finished":
            await node.admin.ban("alice")
            assert [ban["identity"] for ban in await node.admin.bans()] == ["alice"]
        events.append((event["event"], event.get("reason"), node.http_url))

    async with embed(app, NO_MEDIA | {"rooms.empty_seconds": 60}) as node, joined(node, "alice"):
        url = node.http_url
    assert [name for name, _, _ in events] == [
        "room_started",
        "participant_joined",
        "participant_left",
        "room_finished",
        "participant_banned",
    ]
    assert events[3][1:] == ("shutdown", url)


async def test_event_is_repeated_after_an_exception_or_a_timeout_before_the_next_one(monkeypatch, caplog):
    monkeypatch.setattr("palaver.webhooks.schedule.MIN_BACKOFF_SECONDS", 0.01)
    app, events = App(), []

    @app.on_event
    async def record(node, event):
        events.append(event)
        if len(events) == 1:
            raise ConnectionError("the database is away")
        if len(events) == 2:
            await asyncio.Event().wait()

    async with embed(app, NO_MEDIA | {"webhooks.timeout_seconds": 0.05}) as node, joined(node, "alice"):
        await wait_until(lambda: len(events) == 4)
    assert events[0] == events[1] == events[2] and events[3]["event"] == "participant_joined"
    assert "the database is away" in caplog.text and "on_event has not returned within 0.05 s" in caplog.text


async def test_undelivered_events_reach_on_event_after_a_restart(tmp_path, monkeypatch):
    monkeypatch.setattr("palaver.webhooks.webhooks.FLUSH_RETRY_SECONDS", 0.0)
    settings, broken = NO_MEDIA | {"node.state_dir": tmp_path}, App()
    broken.on_event(raises)
    async with embed(broken, settings) as node, joined(node, "alice"):
        pass
    app, events = recording_app()
    async with embed(app, settings):
        await wait_until(lambda: len(events) == 4)
    assert [event["event"] for event in events] == [
        "room_started",
        "participant_joined",
        "participant_left",
        "room_finished",
    ]


@pytest.mark.parametrize(
    ("method", "path", "body"),
    [
        ("GET", "rooms/a%2Fb%20%25", None),
        ("GET", "rooms/missing", None),
        ("GET", "rooms/", None),
        ("GET", "nothing", None),
        ("GET", "bans?limit=1", None),
        ("GET", "bans?limit=none", None),
        ("GET", "bans?limit=1&limit=2", None),
        ("PUT", "rooms", None),
        ("POST", "bans", {"identity": "mallory", "ttl": 1}),
        ("POST", "bans", {"identity": "x" * 300_000}),
        ("POST", "bans", None),
    ],
)
async def test_local_admin_answers_like_the_http_api(method, path, body):
    async def outcome(admin):
        try:
            return await admin.call(method, path, body)
        except AdminError as error:
            return error.status, error.reason, error.message

    async with embed(settings=NO_MEDIA | {"http.admin_token": ADMIN_TOKEN}) as node:
        await node.admin.prepare("a/b %")
        assert await outcome(node.admin) == await outcome(AsyncAdmin(node.http_url, ADMIN_TOKEN))


async def test_local_admin_writes_the_audit_log_and_opens_no_http_api(caplog):
    caplog.set_level(logging.INFO, "palaver")
    async with embed(settings=NO_MEDIA) as node, joined(node, "alice"):
        await node.admin.kick("room", identity="alice")
        with pytest.raises(AdminError) as refusal:
            await AsyncAdmin(node.http_url, ADMIN_TOKEN).rooms()
        assert refusal.value.status == 404
        with pytest.raises(AdminError, match="a stream needs HTTP"):
            await node.admin.call("GET", "events/stream")
    (entry,) = [record for record in caplog.records if record.message == "administered"]
    assert (entry.room, entry.target, entry.client) == ("room", "alice", "application")


async def test_local_admin_works_on_another_loop_and_names_the_cause_after_the_end():
    async with embed(settings=NO_MEDIA) as node:
        assert await asyncio.to_thread(lambda: asyncio.run(node.admin.rooms())) == []
    with pytest.raises(RuntimeError, match="after its node has stopped"):
        await node.admin.rooms()
