"""An embedded node in programs that run as processes: a user's pytest, and uvicorn."""

import asyncio
import os
import shutil
import signal
import subprocess
import sys
import tomllib
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from harness.clients.raw_client import connected_client
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.app.node_thread import node_on_thread
from palaver.errors import SettingsError

ROOT = Path(__file__).parents[3]
UNRELATED_PLUGINS = [f"-pno:{name}" for name in ("schemathesis", "hypothesispytest", "benchmark", "xdist")]

PROJECT_TESTS = """
import asyncio
import sys

import pytest


def test_plugin_has_imported_no_node():
    assert not {"palaver.app", "msgspec", "aiohttp"} & sys.modules.keys()


@pytest.fixture
def palaver_app():
    from palaver.app import App

    app = App()

    @app.on_join
    async def admit(node, join):
        return {"admit": True, "name": "Ada"}

    return app


@pytest.fixture
def palaver_settings():
    return {"node.name": "clinic", "media.embedded": False}


async def visit(node):
    from palaver.client import connect

    assert await node.admin.rooms() == []
    async with connect(node.url, node.make_token("ada", "visit")) as client:
        await client.join("visit")
        assert [each["name"] for each in await node.admin.participants("visit")] == ["Ada"]
    await node.admin.prepare("left over")


def test_synchronous(palaver_node):
    assert asyncio.run(palaver_node.admin.call("GET", "node"))["settings"]["node"]["name"] == "clinic"
    asyncio.run(visit(palaver_node))


@pytest.mark.asyncio
async def test_with_pytest_asyncio(palaver_node):
    await visit(palaver_node)


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_with_anyio(palaver_node, anyio_backend):
    await visit(palaver_node)
"""


def test_project_gets_the_fixture_through_the_entry_point(tmp_path):
    # The package is installed again beside the tests, because an environment keeps the entry points of its installation.
    entry_points = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["entry-points"]["pytest11"]
    (info := tmp_path / "installed-1.dist-info").mkdir()
    (info / "METADATA").write_text("Name: installed\nVersion: 1\n")
    (info / "entry_points.txt").write_text("\n".join(["[pytest11]", *map(" = ".join, entry_points.items())]))
    (tmp_path / "test_project.py").write_text(PROJECT_TESTS)
    run = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", *UNRELATED_PLUGINS], cwd=tmp_path, capture_output=True, text=True
    )
    assert "4 passed" in run.stdout and run.returncode == 0, run.stdout + run.stderr


def test_clinic_of_the_manual_passes_its_own_tests(tmp_path):
    shutil.copytree(ROOT / "examples/clinic", tmp_path, dirs_exist_ok=True)
    command = [sys.executable, "-m", "pytest", "-q", "-ppalaver.pytest_plugin", *UNRELATED_PLUGINS]
    run = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert "2 passed" in run.stdout and run.returncode == 0, run.stdout + run.stderr


def test_fixture_raises_the_error_of_invalid_settings():
    with pytest.raises(SettingsError, match=r"gateway\.prot"), node_on_thread(None, {"gateway.prot": 1}):
        pass


def test_admin_of_the_fixture_names_the_cause_after_the_end():
    with node_on_thread(None, {"media.embedded": False}) as node:
        assert asyncio.run(node.admin.rooms()) == []
    with pytest.raises(RuntimeError, match="after its node has stopped"):
        asyncio.run(node.admin.rooms())


WEB_APP = """
import sys
from contextlib import asynccontextmanager

from fastapi import FastAPI

from palaver.app import App, embed

app = App()


@app.on_event
async def report(node, event):
    print("event", event["event"], file=sys.stderr)


@asynccontextmanager
async def lifespan(api):
    async with embed(app, {"media.embedded": False, **SETTINGS}) as node:
        print("access", node.url, node.make_token("ada", "visit"), file=sys.stderr)
        yield


api = FastAPI(lifespan=lifespan)
"""


class Uvicorn:
    def __init__(self, process):
        self.process = process
        self.lines = []

    async def wait_for(self, text):
        """Return the next line of the output that contains a text."""
        async with asyncio.timeout(3 * TIMEOUT_SECONDS):
            async for line in self.process.stderr:
                self.lines.append(line.decode())
                if text in self.lines[-1]:
                    return self.lines[-1]
        raise AssertionError(f"uvicorn has ended without {text!r}:\n{''.join(self.lines)}")


@asynccontextmanager
async def uvicorn(directory, *options, settings=None):
    (directory / "web.py").write_text(f"SETTINGS = {settings or {}!r}\n{WEB_APP}")
    command = [sys.executable, "-m", "uvicorn", "web:api", "--port", "0", *options]
    process = await asyncio.create_subprocess_exec(*command, cwd=directory, stderr=subprocess.PIPE, process_group=0)
    try:
        yield Uvicorn(process)
    finally:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)
        await process.communicate()


@pytest.mark.soak
async def test_sigterm_of_uvicorn_ends_the_node_with_its_closing_events(tmp_path):
    async with uvicorn(tmp_path) as server:
        _, url, token = (await server.wait_for("access")).split()
        await server.wait_for("Uvicorn running")
        async with connected_client(url) as client:
            await client.call("join", room="visit", token=token)
            server.process.terminate()
            assert await client.closed() == 4001
        await server.wait_for("event room_finished")
        await server.wait_for("Application shutdown complete")


@pytest.mark.soak
async def test_reload_of_uvicorn_starts_a_new_node_in_the_same_state_directory(tmp_path):
    async with uvicorn(tmp_path, "--reload", settings={"node.state_dir": "state"}) as server:
        await server.wait_for("Application startup complete")
        restarted = asyncio.create_task(server.wait_for("Reloading"))
        await wait_until(lambda: (tmp_path / "web.py").touch() or restarted.done(), pause=0.5)
        await server.wait_for("access")
        assert "Error" not in "".join(server.lines)
