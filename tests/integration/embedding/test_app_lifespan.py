"""The lifespan of an App, and its hook around callbacks."""

import asyncio
import socket
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar

import pytest

from harness.apps.embedding import NO_MEDIA, joined
from harness.suite.waiting import wait_until
from palaver.app import App, ProtocolError, embed, embedded, local_admin
from palaver.app.node_thread import node_on_thread
from palaver.client import RequestRefused
from palaver.errors import StartError
from palaver.server import AdminError


def app_with_lifespan():
    """Return an App, and the list to which its lifespan appends."""
    app, steps = App(), []

    @app.lifespan
    async def lifespan(node):
        task = asyncio.current_task()
        await asyncio.sleep(0)
        steps.append("opened")
        yield
        assert asyncio.current_task() is task, "task groups and cancel scopes must end in their own task"
        steps.append("closed")

    return app, steps


async def test_lifespan_encloses_running_methods_and_the_last_events():
    app, steps = app_with_lifespan()

    @app.on_event
    async def record(node, event):
        steps.append(event["event"])

    @app.method(role="participant", seconds=300)
    async def hold(node, caller):
        steps.append("called")
        try:
            await asyncio.Future()
        finally:
            steps.append("cancelled")

    async with embed(app, NO_MEDIA) as node, joined(node, "ada") as client:
        call = asyncio.create_task(client.call("app.hold"))
        await wait_until(lambda: "called" in steps)
        call.cancel()
    assert (steps[0], steps[-1]) == ("opened", "closed")
    assert {"cancelled", "room_finished"} <= {*steps}


def test_lifespan_runs_for_the_node_of_the_pytest_fixture():
    app, steps = app_with_lifespan()
    with node_on_thread(app, NO_MEDIA):
        assert steps == ["opened"]
    assert steps == ["opened", "closed"]


async def test_lifespan_is_closed_if_the_node_cannot_start():
    app, steps = app_with_lifespan()
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(StartError, match="is taken"):
        async with embed(app, {"gateway.port": taken.getsockname()[1], **NO_MEDIA}):
            pass
    assert steps == ["opened", "closed"]


@pytest.mark.parametrize("error", [ConnectionRefusedError("no database"), SystemExit("no database")])
async def test_failed_lifespan_is_a_start_error_and_frees_the_state_directory(error, tmp_path):
    app, settings = App(), {"node.state_dir": tmp_path, **NO_MEDIA}

    @app.lifespan
    async def lifespan(node):
        raise error
        yield

    with pytest.raises(StartError, match=f"lifespan has failed: {type(error).__name__}: no database"):
        async with embed(app, settings):
            pass
    async with embed(settings=settings):
        pass


async def test_task_of_a_lifespan_waits_for_the_admin_api_and_the_lifespan_itself_is_told_why_it_cannot(monkeypatch):
    app, tasks = App(), []

    @app.lifespan
    async def lifespan(node):
        with monkeypatch.context() as patch:
            patch.setattr(local_admin, "TIMEOUT_SECONDS", 0.01)
            with pytest.raises(AdminError, match="after its lifespan's `yield`"):
                await node.admin.rooms()
        tasks.append(asyncio.create_task(node.admin.rooms()))
        await asyncio.sleep(0)
        yield

    async with embed(app, NO_MEDIA):
        assert await tasks[0] == []


async def test_lifespan_that_never_ends_is_logged_and_does_not_keep_the_node(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(embedded, "LIFESPAN_END_SECONDS", 0.01)
    app, settings = App(), {"node.state_dir": tmp_path, **NO_MEDIA}

    @app.lifespan
    async def lifespan(node):
        yield
        await asyncio.Future()

    for _ in range(2):
        async with embed(app, settings):
            pass
    assert caplog.messages.count("the end of the application's lifespan has failed") == 2


async def test_hook_runs_around_each_callback_in_its_context_and_sees_its_exception():
    app, current, names, refusals = App(), ContextVar("current"), set(), []

    @app.on_join
    async def admit(node, join):
        names.add(current.get())
        if join["identity"] == "eve":
            raise ProtocolError("forbidden", "no appointment")
        return {"admit": True}

    @app.around
    async def hook(node, name):
        current.set(name)
        try:
            yield
        except ProtocolError as error:
            refusals.append(str(error))
            raise

    @app.on_event
    async def record(node, event):
        names.add(current.get())

    @app.method(role="participant")
    async def echo(node, caller, params: dict[str, str]):
        return {"name": current.get(), **params}

    async with embed(app, NO_MEDIA) as node, joined(node, "ada") as client:
        assert await client.call("app.echo", text="hello") == {"name": "app.echo", "text": "hello"}
        with pytest.raises(RequestRefused, match="no appointment"):
            async with joined(node, "eve"):
                pass
    assert (names, refusals) == ({"on_join", "on_event"}, ["no appointment"])


async def test_hook_cannot_turn_a_failure_into_a_success():
    app = App()

    @app.around
    async def hook(node, name):
        with suppress(KeyError):
            yield

    @app.method(role="participant")
    async def fail(node, caller):
        raise KeyError("lesson")

    async with embed(app, NO_MEDIA) as node, joined(node, "ada") as client:
        with pytest.raises(RequestRefused) as refusal:
            await client.call("app.fail")
    assert refusal.value.reason == "internal"


def test_lifespan_and_hook_must_be_plain_generators():
    async def coroutine(node): ...

    async def generator(node):
        yield

    for function in (coroutine, asynccontextmanager(generator)):
        with pytest.raises(TypeError, match="with one `yield`"):
            App().lifespan(function)
    with pytest.raises(TypeError, match=r"around must take the arguments \(node, name\)"):
        App().around(generator)
