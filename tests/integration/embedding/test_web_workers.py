"""Nodes that `embed` starts in the workers of uvicorn and gunicorn."""

import asyncio
import json
import os
import signal
import socket
import sys
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from pathlib import Path
from urllib.parse import urlsplit

import aiohttp
import pytest

from harness.apps.embedding import NO_MEDIA
from harness.apps.web_workers import hear, lock_files, web_server
from harness.clients.barrier import catch_up
from harness.networks.ports import free_port
from harness.processes.settings import KEY_ID, LONG_LINK_TIMEOUT_SECONDS, SECRET
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.app import embed
from palaver.app.web_workers import WebWorker
from palaver.client import RequestRefused, connect
from palaver.errors import StartError

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
soak = pytest.mark.soak

ROOMS = [f"room-{number}" for number in range(8)]


@asynccontextmanager
async def site(kind, directory, *options, workers, settings=NO_MEDIA, waits=True, **environ):
    settings = json.dumps({"cluster.link_timeout_seconds": LONG_LINK_TIMEOUT_SECONDS, **settings})
    environ |= {"SETTINGS": settings, "PYTHONPATH": str(Path(__file__).parents[2])}
    async with web_server(
        kind, "harness.apps.embedding_site:site", directory, *options, workers=workers, **environ
    ) as server:
        if waits:
            await server.wait_for_workers(workers)
        yield server


@asynccontextmanager
async def visitor(server, user, room):
    access = await server.get("/access", user=user, room=room)
    async with connect(access["url"], access["token"], addresses=LOOPBACK, timeout=TIMEOUT_SECONDS) as client:
        await client.join(room)
        yield client


class Lessons:
    """Rooms with two participants and an attribute each."""

    def __init__(self, server):
        self._server, self._stack, self._peers = server, AsyncExitStack(), {}

    async def __aenter__(self):
        for room in ROOMS:
            ada, bob = [await self._stack.enter_async_context(visitor(self._server, user, room)) for user in "ab"]
            await ada.call("app.note", topic=room)
            self._peers[room] = ada, bob
        self._seats = await self._read_seats()
        assert all(len(seats) == 2 for seats in self._seats)
        return self

    async def __aexit__(self, *error):
        await self._stack.aclose()

    async def owners(self):
        """Return the process id of each room's owner, on which both participants must agree."""
        owners = [{(await client.call("app.owner"))["pid"] for client in both} for both in self._peers.values()]
        assert all(len(pids) == 1 for pids in owners)
        return [pids.pop() for pids in owners]

    async def _read_seats(self):
        lists = [await self._server.get("/admin/participants", room=room) for room in ROOMS]
        return [{participant["peer"] for participant in participants} for participants in lists]

    async def check_survival(self):
        assert set(await self.owners()) <= self._server.workers()
        assert await self._read_seats() == self._seats
        for room, (ada, _) in self._peers.items():
            await ada.call("app.note", check="done")  # a change that is confirmed has its replica again
            assert ada.room.attributes == {"topic": room, "check": "done"}


def is_bound(port):
    """Return whether a process has a UDP port."""
    return f":{port:04X} " in Path("/proc/net/udp").read_text() + Path("/proc/net/udp6").read_text()


@pytest.mark.parametrize(
    ("kind", "options", "workers"),
    [
        ("gunicorn", ["--preload"], 2),
        pytest.param("gunicorn", [], 1, marks=soak),
        pytest.param("uvicorn-worker", [], 4, marks=soak),
        pytest.param("uvicorn-worker", ["--preload"], 1, marks=soak),
        pytest.param("uvicorn", [], 2, marks=soak),
    ],
)
async def test_rooms_seats_and_ports_outlast_a_reload(kind, options, workers, tmp_path):
    ports = {"gateway.port": free_port(), "http.port": free_port(), "media.port": free_port()}
    settings = ports | {"node.state_dir": "state"}
    async with site(kind, tmp_path, *options, workers=workers, settings=settings) as server:
        async with Lessons(server) as lessons:
            await server.reload()
            await lessons.check_survival()
        await wait_until(lambda: is_bound(ports["media.port"]))
        async with visitor(server, "ada", "call") as ada, visitor(server, "bob", "call") as bob:
            assert ada.url.startswith(f"ws://127.0.0.1:{ports['gateway.port']}/")
            await hear(ada, bob)
        side_port = f"http://127.0.0.1:{ports['http.port']}"
        async with aiohttp.request("GET", f"{side_port}/readyz") as response:
            assert response.status == 200
        async with aiohttp.request("GET", f"{side_port}/metrics?workers=all") as response:
            assert response.status == 400 and "palaver serve" in await response.text()
        await server.stop()
        assert "Traceback" not in server.log
    assert lock_files(tmp_path) == []


@soak
@pytest.mark.parametrize(("kind", "options"), [("gunicorn", ["--preload"]), ("uvicorn", [])])
async def test_rooms_outlast_a_killed_worker_and_new_rooms_open_after_most_are_killed(kind, options, tmp_path):
    async with site(kind, tmp_path, *options, workers=3) as server:
        async with Lessons(server) as lessons:
            os.kill(victim := (await lessons.owners())[0], signal.SIGKILL)
            workers = await server.wait_for_workers(3, without={victim})
            await lessons.check_survival()
        for victim in (victims := {*sorted(workers)[:2]}):
            os.kill(victim, signal.SIGKILL)
        await server.wait_for_workers(3, without=victims)
        async with visitor(server, "ada", "new") as ada, visitor(server, "bob", "new") as bob:
            await ada.call("app.note", topic="fractions")
            await catch_up(bob)
            assert bob.room.attributes == {"topic": "fractions"}
        assert len(lock_files(tmp_path)) <= 3 + 2  # one for each worker, "first" and "turn"


@soak
@pytest.mark.parametrize(
    ("kind", "option"), [("uvicorn-worker", "--max-requests"), ("uvicorn", "--limit-max-requests")]
)
async def test_rooms_outlast_workers_that_reach_max_requests_together(kind, option, tmp_path):
    default_timeout = ["--timeout-worker-healthcheck", "5"] if kind == "uvicorn" else []
    async with (
        site(kind, tmp_path, option, "60", *default_timeout, workers=2) as server,
        Lessons(server) as lessons,
    ):
        old = server.workers()
        requests = [asyncio.create_task(server.get("/admin/rooms")) for _ in range(130)]
        await asyncio.gather(*requests, return_exceptions=True)  # a worker that stops closes its idle connections
        while old & server.workers():
            await asyncio.gather(server.get("/admin/rooms"), return_exceptions=True)
        await server.wait_for_workers(2, without=old)
        await lessons.check_survival()


@soak
async def test_worker_whose_only_seed_never_answers_owns_rooms_and_is_joined_by_the_next_worker(tmp_path):
    async with site("gunicorn", tmp_path, "--preload", workers=1) as server:
        os.kill(*(frozen := server.workers()), signal.SIGSTOP)
        server.process.send_signal(signal.SIGTTIN)
        (survivor,) = await server.wait_for_workers(2) - frozen
        os.kill(*frozen, signal.SIGKILL)
        await server.wait_for_workers(2, without=frozen)
        async with Lessons(server) as lessons:
            os.kill(survivor, signal.SIGTERM)
            await server.wait_for_workers(2, without={survivor})
            await lessons.check_survival()


@soak
async def test_undelivered_events_of_former_workers_arrive_after_a_restart(tmp_path):
    settings, events = NO_MEDIA | {"node.state_dir": "state"}, tmp_path / "events/finished"
    async with site("gunicorn", tmp_path, "--preload", workers=2, settings=settings, EVENTS=str(events)) as server:
        await server.reload()
        async with Lessons(server):
            pass
        await server.stop()
    events.parent.mkdir()  # `on_event` has failed so far
    async with site("gunicorn", tmp_path, "--preload", workers=2, settings=settings, EVENTS=str(events)):
        await wait_until(lambda: events.exists() and set(events.read_text().split()) == set(ROOMS))


@soak
async def test_undelivered_events_of_former_workers_arrive_after_a_reload(tmp_path):
    settings, events = NO_MEDIA | {"node.state_dir": "state"}, tmp_path / "events/finished"
    async with site("gunicorn", tmp_path, "--preload", workers=2, settings=settings, EVENTS=str(events)) as server:
        async with Lessons(server):
            pass
        await server.reload()
        events.parent.mkdir()  # `on_event` has failed so far
        await wait_until(lambda: events.exists() and set(events.read_text().split()) == set(ROOMS))


@soak
async def test_token_is_valid_after_the_only_worker_was_killed_but_not_at_another_server(tmp_path):
    async with site("gunicorn", tmp_path, workers=1) as server, site("gunicorn", tmp_path, workers=1) as other:
        token = (await server.get("/access", user="ada", room="room"))["token"]
        os.kill(*(victims := server.workers()), signal.SIGKILL)
        await server.wait_for_workers(1, without=victims)
        async with connect((await server.get("/access", user="x", room="x"))["url"], token) as client:
            await client.join("room")
            assert await other.get("/admin/rooms") == []
        async with connect((await other.get("/access", user="x", room="x"))["url"], token) as client:
            with pytest.raises(RequestRefused, match="token"):
                await client.join("room")


@soak
async def test_bans_and_prepared_rooms_outlast_reloads_restarts_and_a_killed_master(tmp_path):
    settings = NO_MEDIA | {"node.state_dir": str(tmp_path / "state"), "gateway.port": free_port()}

    async def check(server):
        assert {ban["identity"] for ban in await server.get("/admin/bans")} == {"eve", "mallory"}
        async with visitor(server, "ada", "prepared") as ada:
            assert ada.room.attributes == {"topic": "fractions"}

    async with embed(settings=settings) as node:
        await node.admin.ban("eve")
        await node.admin.prepare("prepared", attributes={"topic": "fractions"})
    async with site("gunicorn", tmp_path, "--preload", workers=3, settings=settings) as server:
        await server.get("/admin/ban", identity="mallory")
        with pytest.raises(StartError, match="already uses this state directory"):
            async with embed(settings=settings):
                pass
        await server.reload()
        await check(server)
        server.process.kill()
        async with site("uvicorn", tmp_path, workers=2, settings=settings) as successor:
            await check(successor)
            await successor.stop()
    async with embed(settings=settings) as node:
        assert len(await node.admin.bans()) == 2
    assert lock_files(tmp_path) == []


@soak
async def test_second_web_server_gets_the_ports_only_after_the_first_has_ended(tmp_path):
    ports = {"gateway.port": free_port(), "http.port": free_port()}
    options = {"workers": 2, "settings": NO_MEDIA | ports}

    async def ports_of(server):
        access = await server.get("/access", user="ada", room="room")
        return {urlsplit(access[name]).port for name in ("url", "http")}

    async with site("gunicorn", tmp_path, "--preload", **options) as server:
        await server.reload()
        async with site("gunicorn", tmp_path, "--preload", **options) as other, visitor(other, "ada", "room"):
            assert other.log.count("the port is taken") == 4 and "is taken" not in server.log
            assert (await ports_of(other)).isdisjoint(ports.values())
            await server.stop()
            await wait_until(lambda: other.log.count("is open now") == 4)
            assert await ports_of(other) == {*ports.values()}


@pytest.mark.parametrize(
    ("workers", "require_ports"),
    [(1, True), pytest.param(2, True, marks=soak), pytest.param(1, False, marks=soak)],
)
async def test_site_falls_back_to_a_second_media_port_only_with_require_ports(workers, require_ports, tmp_path):
    settings = {"media.addresses": LOOPBACK, "media.port": free_port()}
    environ = {"OPTIONS": json.dumps({"require_ports": require_ports}), "FALLBACK": f'{{"media.port": {free_port()}}}'}
    with socket.socket(type=socket.SOCK_DGRAM) as other_program:
        other_program.bind(("127.0.0.1", settings["media.port"]))
        async with (
            site("uvicorn", tmp_path, workers=workers, settings=settings, waits=workers > 1, **environ) as server,
            visitor(server, "ada", "room") as ada,
            visitor(server, "bob", "room") as bob,
        ):
            assert ("pass require_ports=True" in server.log) != require_ports
            if require_ports:
                await hear(ada, bob)


HELPER_PROCESS = """
import os, signal

def when_ready(server):
    if os.fork() == 0:
        while True:
            signal.pause()
"""


@soak
@pytest.mark.parametrize("event", ["stop", "end of the worker", "reload"])
async def test_other_child_of_the_master_is_not_taken_for_a_new_worker(event, tmp_path):
    (tmp_path / "gunicorn.conf.py").write_text(HELPER_PROCESS)
    async with site("gunicorn", tmp_path, workers=1, waits=False, SITE_LOG="INFO") as server:
        async with visitor(server, "ada", "room") as ada:
            worker = (await ada.call("app.owner"))["pid"]
            target = worker if event == "end of the worker" else server.process.pid
            os.kill(target, signal.SIGHUP if event == "reload" else signal.SIGTERM)
            await wait_until(lambda: worker not in server.workers())
        assert ("keeps its rooms" in server.log) == (event == "reload")


@soak
async def test_second_web_server_does_not_get_the_state_directory(tmp_path):
    settings = NO_MEDIA | {"node.state_dir": "state"}
    async with site("gunicorn", tmp_path, workers=1, settings=settings) as server:
        await server.reload()
        async with site("gunicorn", tmp_path, "--asgi-lifespan=on", workers=1, settings=settings, waits=False) as other:
            assert await other.wait_for_exit() == 3 and "already uses" in other.log


@soak
async def test_another_worker_opens_the_turn_port_after_a_reload_and_a_kill(tmp_path):
    settings = {"turn.enabled": True, "turn.port": (port := free_port())}
    async with site("gunicorn", tmp_path, "--preload", workers=2, settings=settings) as server:
        await server.reload()
        os.kill(victim := min(server.workers()), signal.SIGKILL)
        await server.wait_for_workers(2, without={victim})
        with socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(0.1)

            def is_answered():
                client.sendto(bytes.fromhex("000100002112a442") + bytes(12), ("127.0.0.1", port))  # a binding request
                try:
                    return client.recv(1500).startswith(b"\x01\x01")
                except TimeoutError:
                    return False

            await wait_until(is_answered)
        assert "Traceback" not in server.log


@soak
async def test_worker_in_a_configured_cluster_waits_for_its_predecessor_and_refuses_a_second_worker(tmp_path):
    cluster = NO_MEDIA | {"cluster.enabled": True, "auth.keys": {KEY_ID: SECRET}, "node.state_dir": "state"}
    settings = cluster | {"cluster.port": free_port(), "gateway.port": free_port()}
    async with site("uvicorn-worker", tmp_path, "--preload", workers=1, settings=settings, waits=False) as server:
        await server.get("/admin/ban", identity="mallory")
        old = server.workers()
        server.process.send_signal(signal.SIGHUP)
        await wait_until(lambda: not old & server.workers())
        assert len(await server.get("/admin/bans")) == 1
        server.process.send_signal(signal.SIGTTIN)
        assert await server.wait_for_exit() == 3 and "run one worker on each machine" in server.log


@pytest.mark.parametrize("fault", ["readable", "link", "foreign"])
def test_directory_that_is_not_private_is_refused(fault, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    user = os.geteuid() + (fault == "foreign")
    monkeypatch.setattr(os, "geteuid", lambda: user)
    directory = tmp_path / f"palaver-{user}"
    if fault == "link":
        directory.symlink_to(tmp_path)
    else:
        directory.mkdir()
        directory.chmod(0o755 if fault == "readable" else 0o700)
    with ExitStack() as stack, pytest.raises(StartError, match=r"not private to this user.*TMPDIR"):
        WebWorker(None, stack)
    assert [*tmp_path.rglob("secret")] == []


def test_nodes_of_one_worker_belong_to_different_clusters(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with ExitStack() as stack:
        first, second = WebWorker(None, stack).secret, WebWorker(None, stack).secret
    with ExitStack() as stack:
        assert WebWorker(None, stack).secret == first != second
