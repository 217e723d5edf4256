"""A node does not harm the program that runs it: forked children, and ports that are taken."""

import asyncio
import multiprocessing
import os
import socket
import sys
from concurrent.futures import ProcessPoolExecutor
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import aiohttp
import pytest

from harness.apps.web_workers import hear
from harness.networks.ports import free_port
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.media import LOOPBACK
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.app import App, embed
from palaver.base.forks import parent_only
from palaver.base.net.http_client import HttpClient
from palaver.client import connect
from palaver.errors import StartError
from palaver.media import engine_choice

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="reads /proc"),
    pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning"),
]


def settings_with_all_ports(directory):
    ports = {f"{group}.port": free_port() for group in ("gateway", "http", "media", "turn", "cluster")}
    cluster = {"cluster.enabled": True, "auth.keys": {KEY_ID: SECRET}, "node.state_dir": directory}
    return ports | cluster | {"turn.enabled": True, "media.addresses": LOOPBACK}


async def call(node, stack):
    """Let two clients hear each other, who stay until `stack` closes."""
    clients = []
    for user in ("ada", "bob"):
        client = connect(node.url, node.make_token(user, "room"), addresses=LOOPBACK, timeout=TIMEOUT_SECONDS)
        clients.append(await stack.enter_async_context(client))
        await clients[-1].join("room")
    await hear(*clients)


def sockets_and_locks():
    """Return this process's locked files, and its sockets with the port of their peer, or 0."""
    found = set()
    for entry in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            target, port = os.readlink(entry), 0
            if target.startswith("socket:"):
                with socket.socket(fileno=os.dup(int(entry.name))) as copy, suppress(OSError, IndexError):
                    port = copy.getpeername()[1]
            if target.startswith("socket:") or "FLOCK" in Path("/proc/self/fdinfo", entry.name).read_text():
                found.add((target, port))
    return found


async def in_forked_child(function):
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        return await asyncio.wrap_future(pool.submit(function))


async def test_forked_child_keeps_the_sockets_of_the_program_and_nothing_of_the_node(tmp_path):
    before, settings = sockets_and_locks(), settings_with_all_ports(tmp_path)
    async with embed(settings=settings) as node, AsyncExitStack() as stack:
        stack.enter_context(socket.create_connection(("127.0.0.1", settings["media.port"])))
        stack.enter_context(socket.create_server(("127.0.0.2", settings["media.port"])))
        stack.push_async_callback((webhooks := HttpClient()).close)
        await webhooks.request(f"{node.http_url}/livez", {}, seconds=TIMEOUT_SECONDS, max_bytes=100)
        await call(node, stack)
        kept = await in_forked_child(sockets_and_locks) - before
        expected = [0, settings["media.port"], settings["gateway.port"], settings["gateway.port"]]
        assert sorted(port for _, port in kept) == sorted(expected)
        await call(node, stack)


async def test_forked_child_keeps_a_socket_that_has_the_number_of_a_closed_one():
    with parent_only(socket.socket()) as reused, socket.socket() as own:
        os.dup2(own.fileno(), reused.fileno())
        own.close()
        assert (f"socket:[{os.fstat(reused.fileno()).st_ino}]", 0) in await in_forked_child(sockets_and_locks)


async def test_forked_child_writes_to_a_file_that_has_the_number_and_inode_of_a_closed_lock(tmp_path):
    path = tmp_path / "file"
    with parent_only(path.open("wb")) as reused, path.open("wb") as own:
        os.dup2(own.fileno(), reused.fileno())
        await in_forked_child(partial(os.write, reused.fileno(), b"kept"))
    assert path.read_bytes() == b"kept"


async def test_forked_child_that_uses_the_node_gets_an_error():
    def use_node():
        with pytest.raises(RuntimeError, match="forked child"):
            asyncio.run(asyncio.wait_for(node.admin.rooms(), TIMEOUT_SECONDS))

    async with embed() as node:
        child = multiprocessing.get_context("fork").Process(target=use_node)
        child.start()
        await asyncio.to_thread(child.join)
    assert child.exitcode == 0


@pytest.mark.parametrize("name", ["gateway.port", "http.port", "media.port", "turn.port", "cluster.port"])
async def test_mounted_node_that_requires_its_ports_does_not_start_without_one(name, tmp_path, monkeypatch):
    settings = settings_with_all_ports(tmp_path)
    monkeypatch.setattr(engine_choice, "DEFAULT_PORT", settings["media.port"])  # which would give way to a free port
    with socket.socket(
        type=socket.SOCK_STREAM if name in ("gateway.port", "http.port") else socket.SOCK_DGRAM
    ) as holder:
        holder.bind(("127.0.0.1", settings[name]))
        with pytest.raises(StartError, match=name):
            async with App().asgi(settings, require_ports=True).lifespan():
                pass


@pytest.mark.parametrize("groups", ["gateway http media turn cluster", *for_soak("media", "turn")])
async def test_mounted_node_reports_taken_ports_and_opens_them_when_they_are_free(
    groups, tmp_path, caplog, monkeypatch
):
    settings = settings_with_all_ports(tmp_path) | {"cluster.enabled": "cluster" in groups}
    monkeypatch.setattr(engine_choice, "DEFAULT_PORT", settings["media.port"])  # as in the manual's examples
    rtc, names = App().asgi(settings), [f"{group}.port" for group in groups.split()]

    def missing():
        return {issue.summary for issue, _ in rtc.node._node.health.current_issues() if "not open" in issue.summary}

    async def is_ready():
        async with aiohttp.request("GET", f"{rtc.node.http_url}/readyz") as response:
            return response.status == 200

    async with AsyncExitStack() as other_program:
        for name in names:
            kind = socket.SOCK_STREAM if name in ("gateway.port", "http.port") else socket.SOCK_DGRAM
            holder = other_program.enter_context(socket.socket(type=kind))
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
            holder.bind(("127.0.0.1", settings[name]))
            if kind == socket.SOCK_STREAM:
                holder.listen()
        async with rtc.lifespan():
            pass  # a stop does not wait for the ports
        async with rtc.lifespan(), AsyncExitStack() as clients:
            assert missing() == {f"{name} is not open" for name in names}
            assert all(f"runs without {name}" in caplog.text for name in names)
            assert "require_ports=True" in caplog.text
            assert await is_ready() == ("cluster" not in groups)
            await other_program.aclose()
            await wait_until(lambda: not missing())
            await wait_until(is_ready)
            assert urlsplit(rtc.node.url).port == settings["gateway.port"]
            assert urlsplit(rtc.node.http_url).port == settings["http.port"]
            await call(rtc.node, clients)
            with socket.socket(type=socket.SOCK_DGRAM) as late, pytest.raises(OSError, match="in use"):
                late.bind(("127.0.0.1", settings["turn.port"]))
