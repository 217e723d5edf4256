"""Bans of an embedded node whose settings name no state directory."""

import os
import shutil
import signal
import sys
import unittest
from contextlib import asynccontextmanager

import pytest

from harness.apps import embedding_site
from harness.apps.embedding import NO_MEDIA
from harness.apps.web_workers import web_server
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import wait_until
from palaver.app import App, embed
from palaver.client import RequestRefused, connect
from palaver.errors import StartError
from palaver.server import AdminError

KEYS = NO_MEDIA | {"auth.keys": {KEY_ID: SECRET}}


@pytest.fixture
def home(tmp_path, monkeypatch):
    """Provide the folder for this user's state."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


def leave_test():
    """Let nodes start as outside of tests. pytest sets the variable again for each phase."""
    del os.environ["PYTEST_CURRENT_TEST"]


def run_from(file, call, settings=KEYS):
    """Return the context manager of a node, as the program in `file` creates it."""
    return eval(call, {"__file__": str(file), "App": App, "embed": embed, "mounted": mounted, "settings": settings})


@asynccontextmanager
async def mounted(rtc):
    async with rtc.lifespan():
        yield rtc.node


async def is_banned(node, identity):
    async with connect(node.url, node.make_token(identity, "room")) as client:
        try:
            await client.join("room")
        except RequestRefused as refusal:
            return refusal.reason == "banned"
    return False


@pytest.mark.parametrize(
    ("call", "settings"), [("mounted(App().asgi(settings))", NO_MEDIA), ("embed(App(), settings)", KEYS)]
)
async def test_ban_outlasts_a_restart_and_stays_within_its_application(home, call, settings):
    leave_test()
    async with run_from("/srv/school/releases/1/web.py", call, settings) as node:
        await node.admin.ban("eve")
        async with run_from("/srv/clinic/releases/1/web.py", call, settings) as other:
            assert not await is_banned(other, "eve")
    replaced_key = settings | {"auth.keys": {"new": SECRET[::-1]}}
    async with run_from("/srv/school/releases/2/web.py", call, replaced_key) as node:
        assert await is_banned(node, "eve")


async def test_second_node_of_one_program_needs_another_name(home):
    leave_test()
    async with embed(App(), KEYS) as node:
        await node.admin.ban("eve")
        with pytest.raises(StartError, match="already uses this state directory"):
            await embed(App(), KEYS).__aenter__()
        async with embed(App("other"), KEYS) as other:
            assert not await is_banned(other, "eve")


async def test_moved_program_is_told_its_earlier_directory(home, caplog):
    leave_test()
    async with run_from("/srv/old/web.py", "embed(App(), settings)"):
        (earlier,) = home.glob("palaver-apps/*")
    async with run_from("/srv/new/web.py", "embed(App(), settings)"):
        assert f"its earlier directory, such as {earlier}" in caplog.text


async def test_node_without_a_writable_directory_serves_but_refuses_what_it_would_lose(home):
    leave_test()
    home.touch()
    async with embed(App(), KEYS) as node:
        for change in (node.admin.ban, node.admin.prepare):
            with pytest.raises(AdminError, match=r"palaver-apps/.* is not writable: .*set node\.state_dir"):
                await change("eve")
        assert not await is_banned(node, "eve")


async def test_nodes_of_tests_and_local_nodes_with_a_random_key_write_no_files(home):
    async with mounted(App().asgi(KEYS)) as node:
        await node.admin.ban("eve")
    leave_test()
    async with embed(App(), NO_MEDIA) as node:
        await node.admin.ban("eve")
    assert not home.exists()


def test_node_in_a_test_of_unittest_writes_no_files(home):
    class Case(unittest.IsolatedAsyncioTestCase):
        async def test(self):
            async with embed(App(), KEYS) as node:
                await node.admin.ban("eve")

    leave_test()
    assert Case("test").run().wasSuccessful()
    assert not home.exists()


@pytest.mark.soak
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
async def test_bans_of_workers_outlast_a_reload_a_second_master_and_a_restart(home, tmp_path):
    def site(kind, workers):
        # SIGUSR2 runs gunicorn's __main__.py as a script, whose folder must not hide the standard library's `http`.
        environ = {"SETTINGS": '{"media.embedded": false}', "PYTHONSAFEPATH": "1"}
        return web_server(kind, "web:site", tmp_path, workers=workers, upgrades=kind == "gunicorn", **environ)

    async def banned(server):
        return {ban["identity"] for ban in await server.get("/admin/bans")}

    leave_test()
    shutil.copy(embedding_site.__file__, tmp_path / "web.py")
    async with site("gunicorn", 2) as old:
        await old.wait_for_workers(2)
        await old.get("/admin/ban", identity="eve")
        await old.reload()
        assert await banned(old) == {"eve"}

        old.process.send_signal(signal.SIGUSR2)
        await wait_until(lambda: old.log.count("ASGI server listening") == 6, lambda: old.log)
        await old.get("/admin/ban", identity="mallory")
        await old.stop()
        assert await banned(old) == {"eve", "mallory"}, "the new master serves the same port"
    async with site("uvicorn", 3) as server:
        await server.wait_for_workers(3)
        assert await banned(server) == {"eve", "mallory"}
