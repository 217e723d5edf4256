"""Containers with several web server workers each, by the recipe of docs/web-servers.md, behind a load balancer."""

import asyncio
import json
import os
import secrets
import signal
import sys
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

import pytest

from harness.apps.mounted import cookie
from harness.clients.barrier import catch_up
from harness.clients.operator import ADMIN_TOKEN, ask
from harness.deployment.containers import STATE, Container, Platform, container_platform, stop
from harness.networks.host_network import needs_hosts
from harness.programs.manual import code_blocks
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.cli.system_processes import locker_of
from palaver.client import Client, RequestRefused, TestTone, connect

pytestmark = needs_hosts()
soak = pytest.mark.soak

(RECIPE,) = code_blocks("docs/web-servers.md", "python", "Several containers")
UVICORN, FORCE_LEAVE = code_blocks("docs/web-servers.md", "sh", "Several containers")
GUNICORN = "gunicorn web:api --bind 0.0.0.0:8000 --workers 2 --worker-class asgi --no-control-socket --preload"
SITE = """
import logging, os
from dataclasses import dataclass, field

from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Mount, Route

import palaver.app.web_workers  # saves each worker a second with --preload
from palaver.app import App
from palaver.server import ANY_ROOM
from palaver.settings.embedded import DEFAULTS

DEFAULTS["cluster.link_timeout_seconds"] = float(os.environ["PALAVER_CLUSTER__LINK_TIMEOUT_SECONDS"])  # for a busy machine
logging.basicConfig(level="INFO", format="%(asctime)s %(process)d %(message)s")
school = App()

@school.authenticate
async def log_in(node, request):
    return {{"identity": request.cookies["session"], "room": ANY_ROOM}} if request.cookies else None

@dataclass
class Board:
    entries: set[int] = field(default_factory=set)

@school.method(role="participant")
async def write(node, caller, params: Board):
    async with node.room(caller.room).state(Board) as board:
        board.entries |= params.entries
    return board

@school.method(role="participant")
async def ban(node, caller):
    await node.admin.ban("eve")

async def token(request):
    return PlainTextResponse(rtc.node.make_token("guest", ANY_ROOM))

{recipe}
api = Starlette(routes=[Mount("/rtc", rtc), Route("/token", token)], lifespan=rtc.lifespan)
"""
BALANCER = """
defaults
    mode http
    timeout connect 1s
    timeout client 5m
    timeout server 5m
    timeout check 10s
    option redispatch 1
listen web
    bind :80
    balance roundrobin
    option httpchk GET /readyz
    default-server check port 7881 inter 250ms rise 1 fall 1
"""
MAX_CONTAINERS = 6


class Service:
    """Containers of one image. Each new one has a new name, a new address and an empty disk."""

    def __init__(self, platform: Platform, command: str, recipe: str) -> None:
        self._platform, self._command, self._secret = platform, command, secrets.token_hex(32)
        self._recipe, self.running = recipe, list[Container]()
        self.balancer = platform.add("balancer")
        self._unused = [platform.add(f"web{number}") for number in range(MAX_CONTAINERS)]
        servers = "".join(f"    server {container.name} {container.address}:8000\n" for container in self._unused)
        (self.balancer.state / "haproxy.cfg").write_text(BALANCER + servers)
        self.balancer.user = "0:0"  # for port 80
        self.balancer.start(["haproxy", "-f", f"{STATE}/haproxy.cfg"])
        self.url = f"ws://{self.balancer.address}/rtc/v1"

    def start(self) -> Container:
        self.running.append(container := self._unused.pop(0))
        self._publish()
        (disk := self._platform.directory / f"{container.name}-disk").mkdir()
        (disk / "web.py").write_text(SITE.format(recipe=self._recipe))
        container.user, container.mounts[str(disk)] = "0:0", disk
        container.variables = {"CLUSTER_SECRET": self._secret, "PALAVER_ADMIN_TOKEN": ADMIN_TOKEN}
        container.variables |= {"TMPDIR": str(disk), "PYTHONPATH": str(disk), "PALAVER_STATE_DIR": str(disk / "unused")}
        container.start([sys.executable, "-m", *self._command.split()])
        return container

    async def stop(self, container: Container) -> None:
        await asyncio.to_thread(stop, container)
        assert "Traceback" not in container.log.read_text()
        self.kill(container)

    def kill(self, container: Container) -> None:
        for pid in sorted(self.pids(container)):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.running.remove(container)
        self._publish()

    def pids(self, container: Container) -> set[int]:
        return self._platform.network.pids(container.host)

    def _publish(self) -> None:
        self._platform.publish({"web.internal": [container.address for container in self.running]})

    async def wait_until_formed(self) -> None:
        await wait_until(lambda: all(each.has_formed(2 * len(self.running)) for each in self.running), pause=0.2)

    async def sole_voter(self) -> Container:
        def voters() -> list[str]:
            return json.loads(self.running[0].ask("/v1/cluster").text)["voters"]

        await wait_until(lambda: len(voters()) == 1, pause=0.2)
        return next(container for container in self.running if container.name in voters())


@asynccontextmanager
async def web_service(directory: Path, command: str, recipe: str = RECIPE):
    with container_platform(directory) as platform:
        service = Service(platform, command, recipe)
        try:
            with platform.network.inside(service.balancer.host):
                yield service
        finally:
            for container in [*service.running]:
                service.kill(container)
            for log in sorted(directory.glob("web*.log")):
                print(log.name, log.read_text())  # shown for a failed test


async def wait_for_readiness(container: Container, text: str = "ok\n") -> None:
    await wait_until(lambda: text in container.ask("/readyz").text, lambda: container.ask("/readyz").text, pause=0.1)


def direct_url(container: Container) -> str:
    return f"ws://{container.address}:8000/rtc/v1"


class Lesson:
    """Room whose two participants have seats, write to its state, and compete for a lease."""

    def __init__(self, ada: Client, bob: Client) -> None:
        self.ada, self.bob = ada, bob
        self._seats, self._entries, self._fencing_number = (ada.room.you.id, bob.room.you.id), 0, 0

    async def write(self) -> None:
        for client in (self.ada, self.bob):
            board = await client.call("app.write", entries=[self._entries])
            self._entries += 1
            assert sorted(board["entries"]) == [*range(self._entries)]
        assert (self.ada.room.you.id, self.bob.room.you.id) == self._seats

    async def check(self) -> None:
        await self.write()
        number = (await self.ada.call("claim", name="chalk"))["number"]
        assert number >= self._fencing_number
        self._fencing_number = number
        with pytest.raises(RequestRefused) as refused:
            await self.bob.call("claim", name="chalk")
        assert refused.value.reason == "held"


@asynccontextmanager
async def open_lessons(service: Service):
    await service.wait_until_formed()
    await wait_until(lambda: ask(f"http://{service.balancer.address}", "/token").status == 200)
    async with AsyncExitStack() as stack:

        async def enter(name: str, room: str) -> Client:
            client = await stack.enter_async_context(
                connect(service.url, headers=cookie(name), timeout=TIMEOUT_SECONDS)
            )
            await client.join(room)
            return client

        lessons = [Lesson(await enter("ada", room), await enter("bob", room)) for room in "abcdef"]
        await check(lessons)
        yield lessons


async def check(lessons: list[Lesson]) -> None:
    await asyncio.gather(*(lesson.check() for lesson in lessons))


async def write_during(step, lessons: list[Lesson]) -> None:
    task = asyncio.create_task(step)
    while not (await asyncio.wait([task], timeout=0.2))[0]:
        await asyncio.gather(*(lesson.write() for lesson in lessons))
    await task


@pytest.mark.soak  # test_web_workers.py and test_rolling_restart.py replace processes under clients
@pytest.mark.parametrize(
    ("command", "replacements", "stops_first"),
    [
        pytest.param(GUNICORN, 1, False, id="gunicorn"),
        pytest.param(UVICORN, 4, False, id="uvicorn"),
        pytest.param(GUNICORN, 3, True, id="stop-first"),
    ],
)
async def test_seats_state_bans_and_majority_outlast_rolling_deployments(command, replacements, stops_first, tmp_path):
    async def replace_oldest() -> None:
        if stops_first:
            await service.stop(service.running[0])
        await wait_for_readiness(service.start())
        if not stops_first:
            await service.stop(service.running[0])

    async with web_service(tmp_path, command) as service:
        oldest, _ = service.start(), service.start()
        async with open_lessons(service) as lessons:
            token = ask(f"http://{oldest.address}:8000", "/token").text
            await lessons[0].ada.call("app.ban")
            for _ in range(replacements):
                await write_during(replace_oldest(), lessons)
                await check(lessons)
            newest = direct_url(service.running[-1])
            async with connect(newest, token) as guest, connect(newest, headers=cookie("eve")) as eve:
                assert len((await guest.join("a")).peers) == 2
                with pytest.raises(RequestRefused, match="ban"):
                    await eve.join("a")
                await hear(guest, lessons[0].bob)


async def hear(speaker: Client, listener: Client) -> None:
    publication = await speaker.publish(TestTone())
    await catch_up(listener)
    subscription = await listener.subscribe(publication.id)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while max(memoryview((await subscription.track.recv()).planes[0]).cast("h")) < 1000:
            pass


@soak
async def test_vote_outlasts_killed_workers_and_reloads_after_which_a_new_container_still_joins(tmp_path):
    async with web_service(tmp_path, GUNICORN) as service:
        await wait_for_readiness(service.start(), "only 1 of 2 machines")
        service.start()
        async with open_lessons(service) as lessons:
            voter = await service.sole_voter()
            for _ in range(2):
                (lock,) = Path(voter.variables["TMPDIR"]).glob("palaver-*/*.first.lock")
                os.kill(victim := locker_of(lock).pid, signal.SIGKILL)
                await wait_until(lambda victim=victim: victim not in service.pids(voter))
                await service.wait_until_formed()
                await check(lessons)
            await reload_all(service)
            await check(lessons)
            await wait_for_readiness(service.start())
            await service.stop(service.running[0])
            await check(lessons)


SLOW_START = """
import time

os.register_at_fork(after_in_child=lambda: time.sleep(18 * os.path.exists(os.environ["TMPDIR"] + "/slow")))
"""
"""Code that delays the start of workers for longer than the grace period, once their container has the file `slow`."""


@soak
async def test_seats_outlast_simultaneous_reloads_in_which_one_container_starts_slowly(tmp_path):
    async with web_service(tmp_path, GUNICORN, RECIPE + SLOW_START) as service:
        slow, _ = service.start(), service.start()
        async with open_lessons(service) as lessons:
            Path(slow.variables["TMPDIR"], "slow").touch()
            await reload_all(service)
            await check(lessons)


async def reload_all(service: Service) -> None:
    old = {container: service.pids(container) - {container.process.pid} for container in service.running}
    for container in old:
        container.process.send_signal(signal.SIGHUP)
    await wait_until(lambda: not any(pids & service.pids(container) for container, pids in old.items()), pause=0.2)
    await service.wait_until_formed()


@soak
async def test_containers_without_rooms_meet_again_after_simultaneous_reloads(tmp_path):
    async with web_service(tmp_path, GUNICORN) as service:
        service.start(), service.start()
        await service.wait_until_formed()
        await reload_all(service)
        async with open_lessons(service) as lessons:
            await check(lessons)


@soak
async def test_rooms_outlast_the_killed_voter_of_two_and_force_leave_admits_its_replacement(tmp_path):
    async with web_service(tmp_path, GUNICORN) as service:
        service.start(), service.start()
        async with open_lessons(service) as lessons:
            service.kill(voter := await service.sole_voter())
            await write_during(wait_for_readiness(replacement := service.start(), f"missing: {voter.name}"), lessons)
            await asyncio.to_thread(service.running[0].run, *FORCE_LEAVE.replace("NAME", voter.name).split())
            await wait_for_readiness(replacement)
            await check(lessons)


@soak
async def test_three_containers_replace_killed_ones_without_an_operator(tmp_path):
    async with web_service(tmp_path, GUNICORN, RECIPE.replace('machines": 2', 'machines": 3')) as service:
        originals = [service.start() for _ in range(3)]
        async with open_lessons(service) as lessons:
            for container in originals[:2]:
                service.kill(container)
                service.start()
                await write_during(service.wait_until_formed(), lessons)
                await check(lessons)
