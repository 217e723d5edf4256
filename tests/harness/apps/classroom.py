"""The classroom of the manual in a web server with several workers, and its pupils."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import aiohttp

from harness.apps.web_workers import WebServer, web_server
from harness.processes.settings import LONG_LINK_TIMEOUT_SECONDS
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import Client, connect

FOLDER = Path(__file__).parents[3] / "examples/classroom"
WRAPPER = """
import os

import palaver.app.web_workers  # saves each worker a second with --preload
from palaver.settings.embedded import DEFAULTS

DEFAULTS.update({defaults})
from classroom import api, school


@school.method(role="participant")
async def owner(node, caller):
    return {{"pid": os.getpid()}}
"""
"""Module that changes defaults of the classroom, and lets a test find the process that owns the room."""


@asynccontextmanager
async def classroom(
    kind: str,
    directory: Path,
    *options: str,
    tolerates_stalls: bool = True,
    workers: int = 4,
    grace_ms: int | None = None,
):
    defaults = {"media.addresses": LOOPBACK}
    if tolerates_stalls:
        defaults |= {"cluster.link_timeout_seconds": LONG_LINK_TIMEOUT_SECONDS, "rooms.grace_ms": 60_000}
    if grace_ms is not None:
        defaults |= {"rooms.grace_ms": grace_ms}
    (directory / "wrapper.py").write_text(WRAPPER.format(defaults=defaults))
    environ = {"SESSION_SECRET": "only for tests", "PYTHONPATH": str(FOLDER)}
    async with web_server(kind, "wrapper:api", directory, *options, workers=workers, **environ) as server:
        await server.wait_for_workers(workers)
        yield server


async def log_in(server: WebServer, name: str) -> str:
    """Return the cookie of a pupil as a header's value."""
    async with aiohttp.request("GET", f"{server.url}/login?name={name}", allow_redirects=False) as response:
        return f"session={response.cookies['session'].value}"


def pupil(server: WebServer, cookie: str):
    return connect(f"ws{server.url.removeprefix('http')}/rtc/v1", headers={"Cookie": cookie}, timeout=TIMEOUT_SECONDS)


@asynccontextmanager
async def full_class(server: WebServer, size: int = 100):
    """Yield the teacher's client, and those of the pupils. At the end, check that each has kept its seat, and has only one."""
    async with AsyncExitStack() as stack:
        clients, departures = [], []
        for name in ("teacher", *(f"pupil{number}" for number in range(size))):
            clients.append(await stack.enter_async_context(pupil(server, await log_in(server, name))))
            await clients[-1].join("maths")
        teacher, *pupils = clients
        seats = [client.room.you.id for client in clients]
        teacher.on("peerLeft", departures.append)
        yield teacher, pupils
        assert [client.room.you.id for client in clients] == seats and departures == []
        async with pupil(server, await log_in(server, "visitor")) as visitor:
            assert sorted((await visitor.join("maths")).peers) == sorted(seats)


async def move_hands(teacher: Client, pupils: list[Client], *, up: bool, midway=lambda: None) -> None:
    """Let all pupils move their hands at once, and check the result. Call `midway` after the first confirmation."""
    calls = [asyncio.create_task(client.call("app.hand", up=up)) for client in pupils]
    await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
    midway()
    await asyncio.gather(*calls)
    expected = [client.room.you.identity for client in pupils if up]
    assert sorted((await teacher.call("app.hands"))["hands"]) == sorted(expected)
