"""Tests of one application under each web server and in each framework that docs/web-servers.md names."""

import asyncio
import json
import os
import signal
import sys
import sysconfig
from contextlib import asynccontextmanager, suppress
from itertools import product
from pathlib import Path

import aiohttp
import pytest

from harness.apps.web_workers import SERVERS, hear, lock_files, web_server
from harness.networks.ports import free_port
from harness.processes.settings import LONG_LINK_TIMEOUT_SECONDS
from harness.programs.venvs import python_with
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import connect

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")

FRAMEWORKS = ("fastapi", "django", "litestar", "quart")
IN_CI = {("daphne", "django")}


@asynccontextmanager
async def site(kind, framework, directory, *options, workers=1):
    home = (await asyncio.to_thread(python_with, "web-servers")).parents[1]
    paths = str(Path(__file__).parents[2]), sysconfig.get_path("purelib", vars={"base": home})
    settings = {
        "media.addresses": LOOPBACK,
        "media.port": free_port(),
        "cluster.link_timeout_seconds": LONG_LINK_TIMEOUT_SECONDS,
    }
    environ = {"FRAMEWORK": framework, "SETTINGS": json.dumps(settings), "PYTHONPATH": os.pathsep.join(paths)}
    async with web_server(
        kind, "harness.apps.framework_site:site", directory, *options, workers=workers, **environ
    ) as server:

        async def answers():
            assert server.process.poll() is None, server.log
            with suppress(aiohttp.ClientConnectionError):
                return await server.get("/")

        await wait_until(answers, lambda: server.log, pause=0.1)
        yield server


@asynccontextmanager
async def visitor(server, user):
    url, headers = f"ws{server.url.removeprefix('http')}/rtc/v1", {"Cookie": f"user={user}", "Origin": server.url}
    async with connect(url, headers=headers, addresses=LOOPBACK, timeout=TIMEOUT_SECONDS) as client:
        await client.join("room")
        yield client


@pytest.mark.parametrize(
    ("kind", "framework"),
    [pytest.param(*row, marks=() if row in IN_CI else pytest.mark.soak) for row in product(SERVERS, FRAMEWORKS)],
)
async def test_site_serves_its_page_and_a_call_and_stops_in_order(kind, framework, tmp_path):
    async with site(kind, framework, tmp_path) as server, aiohttp.ClientSession(server.url) as web:
        assert await server.get("/") == {"started": kind != "daphne" or framework == "django"}
        for script in await asyncio.gather(web.get("/rtc/palaver.js"), web.get("/rtc/palaver-element.js")):
            assert script.status == 200 and "export" in await script.text()
        async with visitor(server, "ada") as ada, visitor(server, "bob") as bob:
            await ada.call("app.note", topic="fractions")
            await hear(ada, bob)
            assert bob.room.attributes == {"topic": "fractions"}
            await ada.call("app.kick", identity="bob")
            await wait_until(lambda: bob.state == "closed")
            twice = {"Cookie": "user=first; user=last"}
            async with web.get("/user", headers=twice) as page, web.ws_connect("/rtc/v1", headers=twice) as socket:
                await socket.send_json({"jsonrpc": "2.0", "id": 1, "method": "auth", "params": {}})
                reply = await socket.receive_json(timeout=TIMEOUT_SECONDS)
                assert reply["result"]["identity"] == (await page.json())["user"]
                await socket.send_str("x" * 500_000)
                assert (await socket.receive(TIMEOUT_SECONDS)).data == (4409 if kind == "daphne" else 1009)
            assert "Traceback" not in server.log
            await server.stop()
    assert (tmp_path / "ended").exists() and lock_files(tmp_path) == []


@pytest.mark.soak
@pytest.mark.parametrize(
    ("kind", "workers", "keeps_rooms"),
    [
        ("uvicorn", 2, True),
        ("gunicorn", 2, True),
        ("uvicorn-worker", 2, True),
        ("granian", 2, True),
        ("granian", 1, True),
        ("hypercorn", 2, False),
    ],
)
async def test_reload_keeps_seats_and_state_or_clients_join_again(kind, workers, keeps_rooms, tmp_path):
    async with site(kind, "fastapi", tmp_path, workers=workers) as server:
        await server.wait_for_workers(workers)
        async with visitor(server, "ada") as ada:
            await ada.call("app.note", topic="fractions")
            seat = ada.room.you.id
            await server.reload()
            async with visitor(server, "bob") as bob:
                await wait_until(lambda: ada.state == "joined" and ada.room.you.id in bob.room.peers)
                assert (ada.room.you.id == seat) == keeps_rooms
                assert bob.room.attributes == ({"topic": "fractions"} if keeps_rooms else {})
                await hear(ada, bob)


@pytest.mark.soak  # test_web_workers.py and test_classroom.py reload web servers
@pytest.mark.parametrize(
    ("kind", "framework"),
    [
        ("uvicorn", "channels"),
        ("uvicorn-worker", "channels"),
        ("gunicorn", "channels-with-lifespan"),
    ],
)
async def test_reload_keeps_seats_and_state_behind_the_login_middleware_of_channels(kind, framework, tmp_path):
    options = () if kind == "uvicorn" else ("--preload",)
    async with site(kind, framework, tmp_path, *options, workers=2) as server:
        if kind != "uvicorn-worker":  # which starts a node only at a worker's first request
            await server.wait_for_workers(2)
        old = await wait_until(lambda: len(workers := server.workers()) == 2 and workers)
        async with visitor(server, "ada") as ada:
            await ada.call("app.note", topic="fractions")
            seat = ada.room.you.id
            server.process.send_signal(signal.SIGHUP)
            await wait_until(lambda: old.isdisjoint(server.workers()), lambda: server.log, pause=0.05)
            async with visitor(server, "bob") as bob:
                await wait_until(lambda: ada.state == "joined" and ada.room.you.id in bob.room.peers)
                assert (ada.room.you.id, bob.room.attributes) == (seat, {"topic": "fractions"})
        await server.stop()
    assert "without a drain" not in server.log and lock_files(tmp_path) == []


@pytest.mark.soak
async def test_process_pool_keeps_no_port_from_the_next_worker_after_a_reload_or_a_kill(tmp_path):
    async def fork_in_first_worker():
        return server.first_worker() in await asyncio.gather(*(server.get("/pool") for _ in range(10)))

    async def kill():
        os.kill(victim := server.first_worker(), signal.SIGKILL)
        await server.wait_for_workers(2, without={victim})

    async with site("uvicorn-worker", "fastapi", tmp_path, "--preload", workers=2) as server:
        await server.wait_for_workers(2)
        for replace in (server.reload, kill):
            await wait_until(fork_in_first_worker)
            await replace()
            async with visitor(server, "ada") as ada, visitor(server, "bob") as bob:
                await hear(ada, bob)
