"""The services of docs/core.md run as printed, and keep a correct state while their processes restart under load.

Forced restarts alternate between SIGTERM and SIGKILL. A key is written once per restart, so no later write hides a lost one.
"""

import asyncio
import os
import re
import secrets
import signal
import socket
import sqlite3
import sys
from asyncio.subprocess import PIPE, STDOUT, Process
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from itertools import count
from pathlib import Path

import aiohttp
import pytest

from harness.programs.manual import code_blocks
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.core import AsyncCluster

SECTIONS = {
    "pages.py": ("docs/core.md", "Cache invalidation among workers"),
    "service.py": ("docs/core.md", "A cluster"),
    "shared_map.py": ("docs/shared-map.md", "Following changes"),
    "wsgi_pages.py": ("docs/core.md", "Without asyncio"),
}
WORKERS = 4
WRITE_INTERVAL = 0.01
"""Pause between the writes of one writer, in seconds."""

FASTAPI_SERVICE = """
import os
from contextlib import asynccontextmanager

from fastapi import FastAPI
from palaver.core import AsyncCluster

cluster = AsyncCluster(seeds=[{seed!r}], secret=os.environ["CLUSTER_SECRET"])


@asynccontextmanager
async def lifespan(app):
    async with cluster:
        yield


app = FastAPI(lifespan=lifespan)
"""

pytestmark = pytest.mark.timeout(1800)
with_restarts = pytest.mark.parametrize("restarts", [2, *for_soak(50)])


def write_program(name: str, folder: Path) -> list[str]:
    """Write a program of the guide with free addresses, and return them. No other test uses their loopback address."""
    host = ".".join(map(str, (127, *(1 + secrets.randbelow(254) for _ in range(3)))))
    sockets = [socket.create_server((host, 0)) for _ in range(8)]
    addresses = [f"{host}:{each.getsockname()[1]}" for each in sockets]
    for each in sockets:
        each.close()
    page, section = SECTIONS[name]
    (program,) = code_blocks(page, "python", section)
    program, replaced = re.subn(r"^ADDRESSES = .*", f"ADDRESSES = {addresses}", program, flags=re.MULTILINE)
    assert replaced == 1
    (folder / name).write_text(program, "utf-8")
    return addresses


@asynccontextmanager
async def run_python(*arguments: str, folder: Path, secret: str) -> AsyncIterator[Process]:
    """Run Python in a process group of its own, which is killed at the end. Standard error goes to the standard output."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-u", *arguments),
        stdin=PIPE,
        stdout=PIPE,
        stderr=STDOUT,
        cwd=folder,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), "CLUSTER_SECRET": secret},
        start_new_session=True,
        limit=1 << 24,
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)
            await process.communicate()


async def read_line(process: Process) -> str:
    assert process.stdout is not None
    line = await asyncio.wait_for(process.stdout.readline(), TIMEOUT_SECONDS)
    assert line, "the program has ended"
    return line.decode()


def type_line(process: Process, line: str) -> None:
    assert process.stdin is not None
    process.stdin.write(f"{line}\n".encode())


class PageService:
    """Client of the workers that run pages.py or wsgi_pages.py."""

    def __init__(self, url: str, database: Path) -> None:
        self._url = url
        self._database = database
        self.workers: set[int] = set()
        """Process ids of all workers that have answered so far."""
        self.paths: list[str] = []
        """Paths that the load has written since the last check."""
        self._numbers = count()

    async def call(self, session: aiohttp.ClientSession, method: str, path: str) -> tuple[int, bytes]:
        """Return the process id of the worker that has answered, and its text."""
        async with session.request(method, self._url + path, raise_for_status=True) as response:
            self.workers.add(worker := int(response.headers["worker"]))
            return worker, await response.read()

    async def write_next_path(self) -> None:
        """Let some workers cache a new path, then change its text. New connections spread over the workers."""
        self.paths.append(path := f"/{next(self._numbers)}")
        with suppress(aiohttp.ClientConnectionError, aiohttp.ClientPayloadError):  # the worker has ended
            async with aiohttp.ClientSession() as session:
                results = await asyncio.gather(
                    *(self.call(session, "GET", path) for _ in range(WORKERS)), return_exceptions=True
                )
                assert not any(isinstance(result, aiohttp.ClientResponseError) for result in results)
                await self.call(session, "PUT", f"{path}?written")

    async def wait_for_texts(self, workers: set[int], expected: dict[str, bytes]) -> None:
        """Wait until each of the workers has served each expected text."""
        unconfirmed = defaultdict(dict, {worker: dict(expected) for worker in workers})

        async def read_at_one_worker() -> None:
            async with aiohttp.ClientSession() as session:  # keeps its connection, and so its worker
                worker, _ = await self.call(session, "GET", "/")
                for path in list(unconfirmed[worker]):
                    worker, text = await self.call(session, "GET", path)
                    if text == expected[path]:
                        unconfirmed[worker].pop(path, None)

        async def is_confirmed() -> bool:
            await asyncio.gather(*(read_at_one_worker() for _ in range(WORKERS)))
            return not any(unconfirmed.values())

        await wait_until(is_confirmed, lambda: f"workers have not served these texts: {dict(unconfirmed)}")

    def query(self, statement: str) -> list[tuple[str, bytes]]:
        with closing(sqlite3.connect(self._database, timeout=TIMEOUT_SECONDS, isolation_level=None)) as database:
            return database.execute(statement).fetchall()

    async def check_written_paths(self, workers: set[int]) -> None:
        stored = dict(self.query("SELECT path, text FROM pages"))
        assert any(path in stored for path in self.paths)
        await self.wait_for_texts(workers, {path: stored.get(path, b"") for path in self.paths})
        self.paths.clear()


@with_restarts
async def test_no_uvicorn_worker_keeps_a_stale_page_while_workers_restart(tmp_path: Path, restarts: int) -> None:
    write_program("pages.py", tmp_path)
    command = f"-m uvicorn pages:app --workers {WORKERS} --lifespan on --port 0 --no-access-log".split()
    async with run_python(*command, folder=tmp_path, secret=secrets.token_hex(32)) as server:
        output, ended = "", set[int]()
        while output.count("Application startup complete") < WORKERS:
            output += await read_line(server)
        service = PageService(re.findall(r"running on (\S+)", output)[0], tmp_path / "pages.db")
        assert server.stdout is not None
        remaining_output = asyncio.create_task(server.stdout.read())

        async def write_until_all_workers_answer(paths: int) -> None:
            async def write() -> bool:
                await service.write_next_path()
                return len(service.paths) >= paths and len(service.workers - ended) == WORKERS

            await asyncio.gather(*(wait_until(write, pause=WRITE_INTERVAL) for _ in range(2)))

        for restart in range(restarts):
            await write_until_all_workers_answer(10)
            writing = asyncio.create_task(write_until_all_workers_answer(len(service.paths) + 10))
            ended.add(oldest := min(service.workers - ended))
            os.kill(oldest, signal.SIGTERM if restart % 2 else signal.SIGKILL)
            await writing
            await write_until_all_workers_answer(len(service.paths) + 10)
            await service.check_written_paths(service.workers - ended)

        # The checks could not fail if the workers cached nothing.
        async def serves_from_its_cache() -> bool:
            async with aiohttp.ClientSession() as session:
                await service.call(session, "PUT", "/unannounced?old")
                service.query("DELETE FROM pages WHERE path = '/unannounced'")
                return (await service.call(session, "GET", "/unannounced"))[1] == b"old"

        await wait_until(serves_from_its_cache)
        server.terminate()
        output += (await asyncio.wait_for(remaining_output, TIMEOUT_SECONDS)).decode()
        await server.wait()
        assert "Traceback" not in output


@asynccontextmanager
async def run_gunicorn(*arguments: str, folder: Path, secret: str) -> AsyncIterator[tuple[Process, str]]:
    """Yield gunicorn with `--preload`, and its URL. End it with SIGTERM, and check that it has reported no error."""
    command = f"-m gunicorn --preload --workers {WORKERS} --bind 127.0.0.1:0 --no-control-socket".split()
    async with run_python(*command, *arguments, folder=folder, secret=secret) as server:
        output = ""
        while not (urls := re.findall(r"Listening at: (\S+)", output)):
            output += await read_line(server)
        assert server.stdout is not None
        remaining_output = asyncio.create_task(server.stdout.read())
        yield server, urls[0]
        server.terminate()
        output += (await asyncio.wait_for(remaining_output, TIMEOUT_SECONDS)).decode()
        assert await server.wait() == 0
        assert "Traceback" not in output


async def wait_for_departures(observer: AsyncCluster, workers: int) -> None:
    """Wait until the observer has seen exactly this number of other members, all of which have left."""

    def statuses() -> list[str]:
        return [member.status for member in observer.members() if member.node_id != observer.node_id]

    await wait_until(lambda: statuses() == ["left"] * workers, lambda: f"{workers} departures, not {statuses()}")


def is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


@with_restarts
async def test_no_gunicorn_worker_keeps_a_stale_page_and_each_one_leaves(tmp_path: Path, restarts: int) -> None:
    addresses, secret = write_program("wsgi_pages.py", tmp_path), secrets.token_hex(32)
    paths = (f"/{number}" for number in count())

    async def read_at_all_workers(path: str, expected: bytes | None = None) -> set[bytes]:
        """Return the texts that the running workers serve. Wait until all serve the `expected` text, if there is one."""
        texts = dict[int, bytes]()

        async def read() -> set[bytes] | None:
            texts.update(await asyncio.gather(*(service.call(session, "GET", path) for _ in range(WORKERS))))
            served = [text for worker, text in texts.items() if is_running(worker)]
            return set(served) if len(served) == WORKERS and (expected is None or set(served) == {expected}) else None

        return await wait_until(read, lambda: f"{expected!r} at all workers, not {texts}", pause=WRITE_INTERVAL)

    async def change_a_page() -> bool:
        """Return whether all workers have kept another page meanwhile. A restart clears all caches, and would hide a fault."""
        await read_at_all_workers(unannounced := next(paths), b"")
        await read_at_all_workers(path := next(paths), b"")
        service.query(f"INSERT INTO pages VALUES ('{unannounced}', x'00')")
        await service.call(session, "PUT", f"{path}?written")
        await read_at_all_workers(path, b"written")
        return await read_at_all_workers(unannounced) == {b""}

    async def change_pages_until_replaced(workers: int) -> None:
        async def has_replaced() -> bool:
            return await change_a_page() and sum(not is_running(worker) for worker in service.workers) >= workers

        await wait_until(has_replaced, pause=0)

    async with AsyncCluster(secret=secret, bind=addresses[0]) as observer, aiohttp.ClientSession() as session:
        limits = ["--max-requests", "100", "--max-requests-jitter", "100"]
        async with run_gunicorn("wsgi_pages:app", *limits, folder=tmp_path, secret=secret) as (server, url):
            service = PageService(url, tmp_path / "pages.db")
            for replaced in range(restarts + 1):
                await change_pages_until_replaced(replaced)
            old_workers = set(service.workers)
            server.send_signal(signal.SIGHUP)
            await wait_until(lambda: not any(map(is_running, old_workers)))
            await change_pages_until_replaced(len(old_workers))
        await wait_for_departures(observer, len(service.workers))


async def test_each_preloaded_fastapi_worker_joins_with_its_own_key_and_leaves(tmp_path: Path) -> None:
    secret = secrets.token_hex(32)
    async with AsyncCluster(secret=secret) as observer:
        (tmp_path / "service.py").write_text(FASTAPI_SERVICE.format(seed=observer.address), "utf-8")
        arguments = ["service:app", "--worker-class", "uvicorn.workers.UvicornWorker"]
        async with run_gunicorn(*arguments, folder=tmp_path, secret=secret):
            await wait_until(lambda: len(observer.peers()) == WORKERS)
        await wait_for_departures(observer, WORKERS)


@with_restarts
async def test_all_copies_of_the_map_have_all_writes_while_members_restart(tmp_path: Path, restarts: int) -> None:
    write_program("shared_map.py", tmp_path)
    secret, members, expected = secrets.token_hex(32), list[Process](), dict[str, str]()
    copies, first_keys = defaultdict[Process, dict[str, str]](dict), set[str]()

    async def start() -> None:
        member = await stack.enter_async_context(run_python("shared_map.py", folder=tmp_path, secret=secret))
        assert int((await read_line(member)).removesuffix(" entries\n")) >= len(first_keys)
        stack.callback(asyncio.create_task(follow(member)).cancel)
        members.append(member)

    async def follow(member: Process) -> None:
        assert member.stdout is not None
        async for line in member.stdout:
            key, has_value, value = line.decode().strip().partition("=")
            if has_value:
                copies[member][key] = value
            else:
                del copies[member][key]

    def are_copies_correct() -> bool:
        first, *others = (copies[member] for member in members)
        return expected.items() <= first.items() and all(other == first for other in others)

    async def restart_oldest(value: str, *, is_crash: bool) -> None:
        keys, writers = map(str, count()), dict[str, Process]()

        def write() -> None:
            for member in members:
                type_line(member, f"{(key := next(keys))}={value}")
                expected[key], writers[key] = value, member

        async def write_until(total: int) -> None:
            await wait_until(lambda: write() or len(writers) >= total, pause=WRITE_INTERVAL)

        await write_until(30)
        oldest = members.pop(0)
        if is_crash:
            oldest.kill()
            for key in [key for key, writer in writers.items() if writer is oldest]:
                del expected[key]  # the write may be lost, but then at all members
        else:
            assert oldest.stdin is not None
            oldest.stdin.close()
        starting = asyncio.create_task(start())
        await wait_until(lambda: write() or starting.done(), pause=WRITE_INTERVAL)
        await starting
        await write_until(len(writers) + 30)
        assert await oldest.wait() == (-signal.SIGKILL if is_crash else 0)

    async with AsyncExitStack() as stack:
        await asyncio.gather(*(start() for _ in range(WORKERS)))
        expected |= {f"first {number}": "value" for number in range(250)}
        first_keys = set(expected)
        for key, value in expected.items():
            type_line(members[0], f"{key}={value}")
        await wait_until(are_copies_correct)
        for restart in range(restarts):
            await restart_oldest(f"restart {restart}", is_crash=restart % 2 == 0)
            await wait_until(are_copies_correct, f"correct copies after restart {restart}")
        type_line(members[0], "first 0")
        await wait_until(lambda: all("first 0" not in copies[member] for member in members))


@pytest.mark.parametrize("restarts", [2, *for_soak(12)])
async def test_service_lists_the_living_instances_and_serves_no_stale_price(tmp_path: Path, restarts: int) -> None:
    write_program("service.py", tmp_path)
    instances: dict[str, Process] = {}
    registries: dict[str, list[str]] = defaultdict(list)
    answers: dict[str, asyncio.Queue[str]] = defaultdict(asyncio.Queue)

    async def follow(name: str) -> None:
        async for line in instances[name].stdout:
            match line.decode().split():
                case ["running:", *names]:
                    registries[name] = names
                case _:
                    answers[name].put_nowait(line.decode())

    async def prices(*names: str, line: str = "tea") -> set[str]:
        for name in names:
            type_line(instances[name], line)
        return {await answers[name].get() for name in names}

    async with asyncio.TaskGroup() as readers, AsyncExitStack() as stack:
        for number in range(3 + restarts):
            if len(instances) == 3:
                oldest = instances.pop(next(iter(instances)))
                oldest.kill() if number % 2 else oldest.stdin.close()
                assert await oldest.wait() == (-signal.SIGKILL if number % 2 else 0)
            name = f"instance-{number}"
            instances[name] = await stack.enter_async_context(
                run_python("service.py", name, folder=tmp_path, secret="")
            )
            readers.create_task(follow(name))
            living = sorted(instances)
            await wait_until(
                lambda living=living: all(registries[name] == living for name in living), registries.__repr__
            )

            await prices(*instances)  # fills the caches
            written = await prices(name, line=f"tea={number}")
            assert written == {f"tea costs {number}\n"}

            async def is_current(written: set[str] = written) -> bool:
                return await prices(*instances) == written

            await wait_until(is_current)

        with closing(sqlite3.connect(tmp_path / "prices.db", isolation_level=None)) as database:
            database.execute("DELETE FROM prices")
        assert await prices(name) == written, "the checks could not fail if the instances cached nothing"
        for process in instances.values():
            process.stdin.close()
        assert [await process.wait() for process in instances.values()] == [0] * 3
