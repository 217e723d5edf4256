"""A node inside a program: its settings, its life cycle, and what it leaves to the program."""

import asyncio
import gc
import logging
import os
import pkgutil
import re
import resource
import signal
import socket
import threading
import time
import weakref
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import aiohttp
import anyio
import pytest
from fastapi import FastAPI, Request
from fastapi.testclient import TestClient

from harness.apps.embedding import NO_MEDIA, health_issues, joined, recording_app
from harness.clients.barrier import catch_up
from harness.clients.entrances import LIVEKIT, WORKER, entered
from harness.clients.raw_client import connected_client
from harness.processes.formation import wait_until_formed
from harness.processes.settings import KEY_ID, LONG_LINK_TIMEOUT_SECONDS, SECRET, node_settings
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.app import App, embed
from palaver.app.embedded import CANCEL_SECONDS, create_node
from palaver.base.tasks import cancel_and_wait
from palaver.client import TestTone, connect
from palaver.errors import SettingsError, StartError
from palaver.node.cluster_rooms import APP_FILE
from palaver.server import AdminError, read_token
from palaver.settings.embedded import EmbeddedSettings

ON_BOTH_LOOPS = pytest.mark.parametrize("loop", ["asyncio", pytest.param("uvloop", marks=pytest.mark.uvloop)])
CLUSTER = {
    "cluster.enabled": True,
    "cluster.port": 0,
    "cluster.link_timeout_seconds": LONG_LINK_TIMEOUT_SECONDS,
    "auth.keys": {KEY_ID: SECRET},
}


@asynccontextmanager
async def raw_joined(node, identity, room="room"):
    """Join with a client that neither reconnects nor starts threads."""
    async with connected_client(node.url) as client:
        await client.call("join", room=room, token=node.make_token(identity, room))
        yield client


@ON_BOTH_LOOPS
async def test_default_node_carries_audio_on_loopback_and_writes_no_files(loop, tmp_path, monkeypatch):
    for variable in ("HOME", "XDG_STATE_HOME"):
        monkeypatch.setenv(variable, str(tmp_path))
    monkeypatch.chdir(tmp_path)
    async with embed() as node, joined(node, "alice") as alice, joined(node, "bob") as bob:
        assert node.url.startswith("ws://127.0.0.1:") and node.http_url.startswith("http://127.0.0.1:")
        tone = await alice.publish(TestTone())
        await catch_up(bob)
        subscription = await bob.subscribe(tone.id)
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while max(memoryview((await subscription.track.recv()).planes[0]).cast("h")) < 1000:
                pass
    assert [*tmp_path.iterdir()] == []


async def test_nodes_of_one_process_have_their_own_ports_keys_and_rooms():
    async with embed(settings=NO_MEDIA) as first, embed(settings=NO_MEDIA) as second, raw_joined(first, "alice"):
        assert await second.admin.rooms() == []
        async with connected_client(second.url) as client:
            reply = await client.ask("join", room="room", token=first.make_token("alice", "room"))
        assert reply["error"]["data"]["reason"] == "token_invalid"


async def test_local_pages_may_connect_only_to_a_node_that_is_not_public():
    async with embed(settings=NO_MEDIA) as node:
        async with connected_client(node.url, origin="http://localhost:8000") as client:
            assert "you" in await client.call("join", room="room", token=node.make_token("alice", "room"))
        with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
            await AsyncExitStack().enter_async_context(connected_client(node.url, origin="https://example.org"))
    async with embed(settings={"gateway.url": "wss://example.org/v1", **NO_MEDIA}) as node:
        settings = (await node.admin.call("GET", "node"))["settings"]
        assert node.url == "wss://example.org/v1"
        assert (settings["gateway"]["origins"], settings["media"]["addresses"]) == ([], [])


@pytest.mark.parametrize("form", ["paths", "groups", "file", "tree"])
async def test_settings_can_be_a_dict_a_file_or_a_tree(form, tmp_path):
    (secret := tmp_path / "secret").write_text(SECRET)
    (file := tmp_path / "palaver.toml").write_text(f'[auth]\naudience = "clinic"\nkeys.{KEY_ID} = "file:{secret}"\n')
    settings = {
        "paths": {"auth.audience": "clinic", f"auth.keys.{KEY_ID}": SECRET},
        "groups": {"auth": {"audience": "clinic", "keys": {KEY_ID: SECRET}}},
        "file": file,
        "tree": node_settings(auth={"audience": "clinic"}),
    }[form]
    async with embed(settings=settings) as node, raw_joined(node, "alice"):
        assert read_token(node.make_token("alice", "room"), {KEY_ID: SECRET})["aud"] == "clinic"


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"gateway.prot": 1}, "unknown setting gateway.prot; did you mean gateway.port?"),
        ({"gateway": {"port": -1}}, "gateway.port must be"),
        ({"auth.keys": {"key": "short"}}, "auth.keys.key must be a secret of at least 32 bytes"),
        ({"auth.keys": {}}, "auth.keys is empty"),
        ({"gateway.workers": 2}, "gateway.workers has no effect here: an embedded node is one process"),
        ({"log.level": "info"}, "log.level has no effect here: the program configures logging"),
        (node_settings(log={"format": "json"}), "log.format has no effect here"),
        ({"node.app": "clinic:app"}, "node.app has no effect here: pass the App"),
        ({"cluster.enabled": True}, "cluster.enabled requires auth.keys"),
        ({"cluster.seeds": ["127.0.0.1:1"]}, "cluster.seeds has no effect while cluster.enabled is false"),
        ("missing.toml", "missing.toml"),
    ],
)
async def test_invalid_or_useless_settings_are_refused_with_their_cause(settings, message):
    with pytest.raises(SettingsError) as refusal:
        async with embed(settings=settings):
            pass
    assert message in str(refusal.value)


async def test_settings_in_place_of_the_app_are_refused():
    with pytest.raises(TypeError, match=r"embed\(settings=…\)"):
        async with embed({"gateway.port": 0}):
            pass


async def test_second_node_in_a_state_directory_is_refused_and_leaves_the_first_alone(tmp_path):
    app, events = recording_app()
    settings = NO_MEDIA | {"node.state_dir": tmp_path}
    async with embed(app, settings) as node:
        with pytest.raises(StartError, match="already uses this state directory"):
            async with embed(settings=settings):
                pass
        assert (tmp_path / "node.lock").read_text().startswith(f"process {os.getpid()}")
        async with raw_joined(node, "alice"):
            await wait_until(lambda: len(events) == 2)


def process_state():
    """Return everything of the process that a node must leave as it is, even while it runs."""
    loop = asyncio.get_running_loop()
    loggers = [logging.root, *map(logging.getLogger, ("palaver", "asyncio", "aiohttp.server", "opentelemetry"))]
    return {
        "signals": [signal.getsignal(number) for number in signal.valid_signals()],
        "signal mask": signal.pthread_sigmask(signal.SIG_BLOCK, ()),
        "logging": [(logger.level, [*logger.handlers], [*logger.filters], logger.propagate) for logger in loggers],
        "loop": (loop.get_exception_handler(), loop.get_task_factory(), loop.get_debug()),
        "gc": gc.get_threshold(),
        "open files": resource.getrlimit(resource.RLIMIT_NOFILE),
        "environment": (dict(os.environ), os.getcwd()),
    }


def resources():
    """Return the tasks, timers, threads and descriptors of the process, except the workers of the loop's default executor."""
    pool = {thread.native_id for thread in threading.enumerate() if thread.name.startswith(("asyncio_", "ThreadPool"))}
    descriptors = [entry for entry in [*Path("/proc/self/fd").iterdir()] if entry.is_symlink()]
    return {
        *asyncio.all_tasks(),
        *(repr(timer) for timer in getattr(asyncio.get_running_loop(), "_scheduled", ()) if not timer.cancelled()),
        *(f"thread {name}" for name in os.listdir("/proc/self/task") if int(name) not in pool),
        *(f"descriptor {entry.name} {entry.readlink()}" for entry in descriptors),
    }


@asynccontextmanager
async def nothing_left():
    """Fail if the block leaves resources behind. Only the eventfds of native objects may wait for the garbage collector."""
    await asyncio.get_running_loop().getaddrinfo("127.0.0.1", 0)  # starts the thread pool of libuv
    (await asyncio.get_running_loop().create_server(asyncio.Protocol, "127.0.0.1")).close()  # and its spare descriptor
    before = resources()
    gc.disable()
    try:
        yield

        def left():
            return [resource for resource in resources() - before if "[eventfd]" not in str(resource)]

        # The kernel lists a thread for a moment after its join.
        await wait_until(lambda: not left(), lambda: f"the end of {left()}", seconds=1)
    finally:
        gc.enable()


@ON_BOTH_LOOPS
async def test_node_leaves_the_process_alone_and_frees_everything(loop, tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "palaver")
    app, _ = recording_app()
    settings = CLUSTER | {"node.state_dir": tmp_path, "doors.whip": True, "doors.livekit": True}
    hangup = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, hangup.set)
    before = process_state()
    for _ in range(2):
        gc.collect()
        resources_before = resources()
        async with nothing_left(), embed(app, settings) as node, raw_joined(node, "alice") as alice:
            await alice.call("mediaError", where="capture", name="Error", message=node.make_token("alice", "room"))
            plane = weakref.ref(node._node.plane)
            await node.admin.ban("mallory")
            async with aiohttp.ClientSession() as session, session.get(f"{node.http_url}/metrics") as response:
                assert 'receiver="on_event"' in await response.text()
            assert process_state() == before
    assert process_state() == before
    signal.raise_signal(signal.SIGHUP)
    await asyncio.wait_for(hangup.wait(), TIMEOUT_SECONDS)
    asyncio.get_running_loop().remove_signal_handler(signal.SIGHUP)
    logged = str([vars(record) for record in caplog.records])
    assert "serving" in logged and SECRET not in logged and "eyJ" not in logged
    gc.collect()
    assert plane() is None and node.url and resources() <= resources_before


async def test_node_that_closes_with_livekit_clients_leaves_no_timers(monkeypatch):
    monkeypatch.setattr("palaver.doors.livekit.signal_socket.CLOSE_SECONDS", 3600)
    monkeypatch.setattr("palaver.doors.guard.CLOSE_SECONDS", 0.1)  # these clients never finish the closing handshake
    settings = NO_MEDIA | {"doors.livekit": True, "auth.keys": {KEY_ID: SECRET}}
    async with nothing_left(), AsyncExitStack() as clients, embed(App(), settings) as node:
        async with entered(node.url, LIVEKIT, LIVEKIT.token("gone")) as gone:
            assert gone.is_admitted
        for client in (LIVEKIT, WORKER):
            connection = await clients.enter_async_context(entered(node.url, client, client.token()))
            assert connection.is_admitted


@pytest.mark.parametrize("port", ["gateway.port", "http.port", "media.port", "cluster.port"])
async def test_failed_start_names_the_port_and_frees_everything(port, tmp_path):
    app, _ = recording_app()
    with socket.create_server(("127.0.0.1", 0)) as taken:
        settings = CLUSTER | {"node.state_dir": tmp_path, port: taken.getsockname()[1]}
        async with nothing_left():
            with pytest.raises(StartError, match=port):
                async with embed(app, settings):
                    pass


async def test_damaged_cluster_key_fails_the_start_and_frees_everything(tmp_path):
    settings = CLUSTER | {"node.state_dir": tmp_path}
    async with embed(settings=settings):
        pass
    for file in (tmp_path / "cluster").iterdir():
        if file.is_file():
            file.write_text("damaged")
    async with nothing_left():
        with pytest.raises(SettingsError, match=str(tmp_path)):
            async with embed(settings=settings):
                pass


async def test_exception_in_the_block_disconnects_clients_and_frees_everything():
    app, events = recording_app()
    async with nothing_left(), AsyncExitStack() as clients:
        with pytest.raises(KeyError):  # noqa: PT012
            # A node without others has no reason to spread its disconnects over this time.
            async with embed(app, {"gateway.drain_seconds": 3600}) as node:
                both = [await clients.enter_async_context(raw_joined(node, name)) for name in ("alice", "bob")]
                closed = asyncio.gather(*(client.closed() for client in both))
                raise KeyError
        assert await closed == [4001, 4001]
    assert (events[-1]["event"], events[-1]["reason"]) == ("room_finished", "shutdown")


async def run_forever(settings):
    async with embed(settings=settings):
        await asyncio.Event().wait()


@pytest.mark.parametrize("turns", [1, 3, 10])
async def test_node_that_is_cancelled_in_every_turn_of_the_loop_frees_everything(turns, tmp_path):
    async with nothing_left():
        task = asyncio.create_task(run_forever(CLUSTER | {"node.state_dir": tmp_path}))
        for _ in range(turns):
            await asyncio.sleep(0)
        while task.cancel():
            await asyncio.sleep(0)
        assert task.cancelled()


@pytest.mark.parametrize(
    "function", ["palaver.node.clustering.load_voter", "palaver.cluster.membership.member.logging_set_aside"]
)
async def test_start_that_is_cancelled_during_a_slow_disk_access_frees_everything(function, tmp_path, monkeypatch):
    is_waiting, access = threading.Event(), pkgutil.resolve_name(function)

    def access_slow_disk(*arguments, **options):
        is_waiting.set()
        time.sleep(0.3)  # the disk's latency
        return access(*arguments, **options)

    monkeypatch.setattr(function, access_slow_disk)
    monkeypatch.setattr("palaver.app.embedded.CANCEL_SECONDS", 0.0)
    async with nothing_left():
        task = asyncio.create_task(run_forever(CLUSTER | NO_MEDIA | {"node.state_dir": tmp_path}))
        await wait_until(is_waiting.is_set)
        await cancel_and_wait(task)


@pytest.mark.parametrize("obstacle", ["silent client", "stall"])
async def test_cancelled_node_delivers_the_closing_events_after_a_slow_drain_or_a_stall(obstacle):
    app, events, has_joined = App(), [], asyncio.Event()

    @app.on_event
    async def record(node, event):
        events.append(event["event"])
        if (event["event"], obstacle) == ("participant_left", "stall"):
            time.sleep(CANCEL_SECONDS)  # the process gets no processor

    async def program(clients):
        async with embed(app, NO_MEDIA) as node:
            alice = await clients.enter_async_context(raw_joined(node, "alice"))
            if obstacle == "stall":  # a client answers the closing handshake only while it reads
                clients.push_async_callback(cancel_and_wait, asyncio.create_task(alice.closed()))
            has_joined.set()
            await asyncio.Event().wait()

    async with AsyncExitStack() as clients:
        task = asyncio.create_task(program(clients))
        await has_joined.wait()
        await cancel_and_wait(task)
    assert events[-2:] == ["participant_left", "room_finished"]


async def test_cancelled_scope_of_anyio_still_delivers_the_closing_events():
    app, events, cancellations, task = App(), [], [], asyncio.current_task()

    @app.on_event
    async def record(node, event):
        events.append(event)
        cancellations.append(task.cancelling())

    async with nothing_left():
        with anyio.CancelScope() as scope:
            async with embed(app, NO_MEDIA) as node:
                async with raw_joined(node, "alice"):
                    pass
                scope.cancel()
                await asyncio.Event().wait()
    assert scope.cancelled_caught and events[-1]["event"] == "room_finished"
    assert max(cancellations) <= 2  # a cancellation in each turn keeps the loop busy, and other threads from the GIL


async def test_cancelled_node_waits_neither_for_its_drain_nor_for_a_hanging_callback(monkeypatch):
    monkeypatch.setattr("palaver.app.embedded.CANCEL_SECONDS", 0.05)
    monkeypatch.setattr("palaver.webhooks.webhooks.FLUSH_SECONDS", 3600)
    app, is_leaving = App(), asyncio.Event()
    settings = {"gateway.alternatives": ["ws://127.0.0.1:1/v1"], "gateway.drain_seconds": 3600, **NO_MEDIA}

    @app.on_event
    async def hang(node, event):
        await asyncio.Event().wait()

    async def program(clients):
        async with embed(app, settings | {"webhooks.timeout_seconds": 3600}) as node:
            for name in ("alice", "bob"):
                await clients.enter_async_context(raw_joined(node, name))
            is_leaving.set()

    async with nothing_left(), AsyncExitStack() as clients:
        task = asyncio.create_task(program(clients))
        await is_leaving.wait()
        task.cancel()
        await asyncio.wait({task}, timeout=TIMEOUT_SECONDS)
        assert task.cancelled()


def member_settings(name, *seeds):
    addresses = [seed._node.cluster.address for seed in seeds]
    return CLUSTER | NO_MEDIA | {"node.name": name, "gateway.drain_seconds": 0.1, "cluster.seeds": addresses}


async def join_at_second_node(stack, app, owner):
    """Open a room at a node that is alone, start a second node, and join the room there. Return that node and its client."""
    await stack.enter_async_context(raw_joined(owner, "alice"))
    staying = await stack.enter_async_context(embed(app, member_settings("staying", owner)))
    await wait_until_formed(owner._node, staying._node)
    bob = await stack.enter_async_context(raw_joined(staying, "bob"))
    await wait_until(lambda: owner._node.rooms.replicated)
    await staying.admin.update("room", attributes={"topic": "teeth"})
    return staying, bob


async def test_room_survives_the_end_of_its_embedded_owner():
    app, events, results = App(), [], []

    @app.on_event
    async def record(node, event):
        results.append(await node.admin.rooms())
        events.append(event["event"])

    async with nothing_left(), AsyncExitStack() as stack:
        async with embed(app, member_settings("leaving")) as leaving:
            staying, bob = await join_at_second_node(stack, app, leaving)
            (room,) = await staying.admin.rooms()
            assert room["node"]["name"] == "leaving"
        (room,) = await wait_until(staying.admin.rooms)
        assert (room["node"]["name"], room["attributes"]) == ("staying", {"topic": "teeth"})
        assert (await bob.call("roomInfo"))["counts"]["peers"] == 2
        assert "participant_left" not in events and "room_finished" not in events
    assert events[-1] == "room_finished" and results[-1] == []


async def join_error(node, room):
    async with connected_client(node.url) as client:
        return (await client.ask("join", room=room, token=node.make_token("mallory", room)))["error"]["data"]["reason"]


async def test_node_without_the_app_admits_nobody_until_an_operator_removes_the_app(tmp_path):
    school, media = App("school", version="1"), member_settings("media") | {"node.state_dir": tmp_path}

    @school.on_join
    async def refuse(node, join):
        return {"admit": False}

    async with embed(App(), media) as bare:
        async with embed(school, member_settings("web", bare)):
            await wait_until(lambda: bare._node.rooms.router.roster.lacks_app)
            assert {await join_error(bare, f"room-{number}") for number in range(8)} == {"forbidden"}
            assert "owns no rooms" in (issue := (await health_issues(bare))["app"]) and "web runs school 1" in issue
        assert await join_error(bare, "room") == "unavailable"
        await wait_until((tmp_path / APP_FILE).exists)
    async with embed(settings=media | {"cluster.weight": 0}) as bare:
        await wait_until(lambda: "app" in {issue.kind for issue in bare._node.health._find_issues()})
        assert await join_error(bare, "room") == "unavailable"
    async with embed(settings=media | {"cluster.app": "none"}) as bare, raw_joined(bare, "ada"):
        assert not (tmp_path / APP_FILE).exists()


async def test_client_from_before_the_apps_arrival_joins_again_by_itself_through_on_join():
    school, asked = App("school"), []

    @school.on_join
    async def admit(node, join):
        asked.append(join["identity"])
        return {"admit": True, "name": "Ada L."}

    async with embed(App(), member_settings("media")) as bare, connect(bare.url, bare.make_token("ada", "room")) as ada:
        await ada.join("room")
        async with embed(school, member_settings("web", bare)):
            await wait_until(lambda: ada.room.you.name == "Ada L.")
            assert asked == ["ada"]


async def test_health_issue_names_different_callbacks_and_spares_a_dedicated_media_server():
    (old, _), (new, _) = recording_app(), recording_app()

    @new.method(role="participant")
    async def typing(node, caller): ...

    def has_met(node, count):
        return sum(bool(status.app) for status in node._node.rooms.statuses().values()) == count

    async with (
        embed(old, member_settings("old")) as first,
        embed(settings=member_settings("media", first) | {"cluster.weight": 0}) as media,
    ):
        await wait_until(lambda: has_met(media, 1))
        assert "app" not in (await health_issues(first)) | (await health_issues(media))
        async with embed(new, member_settings("new", first)):
            await wait_until(lambda: has_met(first, 2))
            assert re.search(r"new runs app with callbacks \w+; old runs app", (await health_issues(first))["app"])


async def test_next_owner_gets_the_events_that_on_event_has_not_accepted(monkeypatch):
    monkeypatch.setattr("palaver.webhooks.webhooks.FLUSH_RETRY_SECONDS", 0.2)
    (app, events), stuck, refusals = recording_app(), App(), []

    @stuck.on_event
    async def fail_after_the_departure(node, event):
        await wait_until(lambda: owner.has_left_others)
        try:
            await node.admin.ban("mallory")
        except AdminError as error:
            refusals.append(error.message)
            raise

    async with AsyncExitStack() as stack:
        owner, leaving = create_node(stuck, EmbeddedSettings(member_settings("leaving")).load())
        stack.push_async_callback(owner.close)
        await owner.start()
        await join_at_second_node(stack, app, leaving)
        await owner.close()  # without a drain, so that the room continues from its replica
        await wait_until(lambda: len(events) >= 2)
    assert [event["event"] for event in events[:2]] == ["room_started", "participant_joined"]
    assert refusals[0] == "the node is stopping, and has left its cluster"


@pytest.mark.parametrize("options", [{}, {"use_uvloop": True}], ids=["asyncio", "uvloop"])
def test_node_runs_in_the_lifespan_of_fastapi_under_its_test_client(options):
    app, events = recording_app()

    @asynccontextmanager
    async def lifespan(api):
        async with embed(app) as node:
            yield {"node": node}

    api = FastAPI(lifespan=lifespan)

    @api.get("/rooms")
    async def rooms(request: Request):
        return [room["id"] for room in await request.state.node.admin.rooms()]

    async def visit(client):
        async with raw_joined(client.app_state["node"], "alice"):
            return client.get("/rooms").json()

    with TestClient(api, backend_options=options) as client:
        assert asyncio.run(visit(client)) == ["room"]
    assert events[-1]["event"] == "room_finished"


async def test_make_token_of_a_node_refuses_a_mistake():
    async with embed(settings={"media.embedded": False}) as node:
        with pytest.raises(ValueError, match="did you mean observer"):
            node.make_token("ada", "visit", role="observor")
