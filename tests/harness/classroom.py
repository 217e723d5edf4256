"""The classroom of the manual in a web server with four workers, and its pupils."""

from __future__ import annotations

import asyncio
import os
import signal
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import aiohttp

from harness.media import LOOPBACK
from harness.settings import LONG_LINK_TIMEOUT_SECONDS
from harness.waiting import TIMEOUT_SECONDS
from harness.web_workers import WebServer, web_server
from palaver.client import connect

FOLDER = Path(__file__).parents[2] / "examples/classroom"
WRAPPER = """
import os

from palaver.settings.embedded import DEFAULTS

DEFAULTS.update({defaults})
from classroom import api, school


@school.method(role="participant")
async def owner(node, caller):
    return {{"pid": os.getpid()}}
"""
"""Module that changes defaults of the classroom, and lets a test find the process that owns the room."""


@asynccontextmanager
async def classroom(kind: str, directory: Path, *options: str, tolerates_stalls: bool = True):
    defaults = {"media.addresses": LOOPBACK}
    if tolerates_stalls:
        defaults |= {"cluster.link_timeout_seconds": LONG_LINK_TIMEOUT_SECONDS, "rooms.grace_ms": 60_000}
    (directory / "wrapper.py").write_text(WRAPPER.format(defaults=defaults))
    environ = {"SESSION_SECRET": "only for tests", "PYTHONPATH": str(FOLDER)}
    async with web_server(kind, "wrapper:api", directory, *options, workers=4, **environ) as server:
        await server.wait_for_workers(4)
        yield server


async def log_in(server: WebServer, name: str) -> str:
    """Return the cookie of a pupil as a header's value."""
    async with aiohttp.request("GET", f"{server.url}/login?name={name}", allow_redirects=False) as response:
        return f"session={response.cookies['session'].value}"


def pupil(server: WebServer, cookie: str):
    return connect(f"ws{server.url.removeprefix('http')}/rtc/v1", headers={"Cookie": cookie}, timeout=TIMEOUT_SECONDS)


@asynccontextmanager
async def full_class(server: WebServer, size: int = 100):
    """Yield the clients of the pupils by name. At the end, check that each has kept its seat, and has only one."""
    async with AsyncExitStack() as stack:
        pupils, changes = {}, []
        for name in (f"pupil{number}" for number in range(size)):
            pupils[name] = await stack.enter_async_context(pupil(server, await log_in(server, name)))
            await pupils[name].join("maths")
        seats = {name: client.room.you.id for name, client in pupils.items()}
        for client in pupils.values():
            client.on("peerLeft", changes.append)
        yield pupils
        await asyncio.gather(*(client.call("app.hands") for client in pupils.values()))
        assert {name: client.room.you.id for name, client in pupils.items()} == seats and changes == []
        async with pupil(server, await log_in(server, "teacher")) as teacher:
            room = await teacher.join("maths")
            listed = [(peer.identity, peer.id) for peer in room.peers.values() if peer.identity in pupils]
        assert sorted(listed) == sorted(seats.items())


async def move_hands(pupils: dict, *, up: bool, midway=lambda: None) -> None:
    """Let all pupils move their hands at once, and check the result. Call `midway` after the tenth confirmation."""
    calls = [asyncio.create_task(client.call("app.hand", up=up)) for client in pupils.values()]
    for number, call in enumerate(asyncio.as_completed(calls), 1):
        await call
        if number == 10:
            midway()
    hands = (await next(iter(pupils.values())).call("app.hands"))["hands"]
    assert sorted(hands) == (sorted(pupils) if up else [])


async def raise_hands_while_the_owner_is_killed(server: WebServer) -> None:
    async with full_class(server) as pupils:
        owner = (await pupils["pupil0"].call("app.owner"))["pid"]
        await move_hands(pupils, up=True, midway=lambda: os.kill(owner, signal.SIGKILL))
        await server.wait_for_workers(4, without={owner})
        await move_hands(pupils, up=False)
