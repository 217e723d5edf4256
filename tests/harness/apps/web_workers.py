"""Web servers with several worker processes, as their users start them."""

import asyncio
import os
import signal
import socket
import subprocess
import sys
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import aiohttp

from harness.clients.barrier import catch_up
from harness.networks.ports import free_port
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until, wait_until
from palaver.cli.system_processes import locker_of
from palaver.client import TestTone

SERVERS = {
    "uvicorn": ["uvicorn", "--timeout-worker-healthcheck", "30", "--log-level", "warning"],
    "gunicorn": ["gunicorn", "--no-control-socket", "--worker-class", "asgi"],
    "uvicorn-worker": ["gunicorn", "--no-control-socket", "--worker-class", "uvicorn_worker.UvicornWorker"],
    "hypercorn": ["hypercorn"],
    "granian": ["granian", "--interface", "asgi"],
    "daphne": ["daphne"],
}
"""Module and options of each web server. If a worker dies during uvicorn's health check, the master waits out its timeout."""


class WebServer:
    """Master process of a web server. `directory` is its TMPDIR, and so has the lock files of its workers."""

    def __init__(self, process: subprocess.Popen, directory: Path, port: int, log: Path) -> None:
        self.process, self.directory, self._log = process, directory, log
        self.url = f"http://127.0.0.1:{port}"

    @property
    def log(self) -> str:
        return self._log.read_text()

    def workers(self) -> set[int]:
        """Return the process ids of the workers that run."""
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        return {pid for pid in map(int, children) if (command := _command(pid)) and b"resource_tracker" not in command}

    def first_worker(self) -> int:
        """Return the process id of the worker that runs the media engine."""
        return poll_until(
            lambda: locker_of(next(self.directory.glob(f"palaver-*/{self.process.pid}-*.first.lock")))
        ).pid

    async def wait_for_workers(self, count: int, *, without: set[int] = frozenset()) -> set[int]:
        """Wait until exactly `count` workers run, whose nodes have started and which are not in `without`. Return their ids."""

        def started() -> set[int] | None:
            assert self.process.poll() is None, f"the web server has ended:\n{self.log}"
            workers = self.workers()
            records = (self.directory / f"palaver-{os.geteuid()}").glob(f"{self.process.pid}-*.*.lock")
            with suppress(FileNotFoundError):
                ready = sum(b"127.0.0.1" in record.read_bytes() for record in records)
                return workers if len(workers) == count == ready and not workers & without else None
            return None

        return await wait_until(started, lambda: self.log, pause=0.05)

    async def reload(self) -> set[int]:
        """Send SIGHUP, wait until all workers have been replaced, and return the ids of the new ones."""
        old = self.workers()
        self.process.send_signal(signal.SIGHUP)
        return await self.wait_for_workers(len(old), without=old)

    async def wait_for_exit(self) -> int:
        await wait_until(lambda: self.process.poll() is not None, lambda: self.log)
        return self.process.returncode

    async def stop(self) -> None:
        self.process.terminate()
        await self.wait_for_exit()

    async def get(self, path: str, **query: str):
        """Return the JSON response to a request on a new connection."""
        async with aiohttp.request("GET", self.url + path, params=query, raise_for_status=True) as response:
            return await response.json()


async def hear(speaker, listener):
    """Publish a tone, and wait until the listener hears it."""
    publication = await speaker.publish(TestTone())
    await catch_up(listener)
    subscription = await listener.subscribe(publication.id)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        while max(memoryview((await subscription.track.recv()).planes[0]).cast("h")) < 1000:
            pass


def lock_files(directory):
    return [*(directory / f"palaver-{os.geteuid()}").glob("*.lock")]


def _command(pid: int) -> bytes:
    with suppress(OSError):
        return Path(f"/proc/{pid}/cmdline").read_bytes()
    return b""


@asynccontextmanager
async def web_server(
    kind: str, application: str, directory: Path, *options: str, workers: int, upgrades: bool = False, **environ: str
):
    """Start a web server in `directory`, and yield it at once. Kill its processes at the end."""
    with socket.create_server(("127.0.0.1", 0), backlog=512) as listener:
        descriptor, port = listener.fileno(), listener.getsockname()[1]
        address = ["--fd", str(descriptor)] if kind in ("uvicorn", "daphne") else ["--bind", f"fd://{descriptor}"]
        if kind == "granian":  # takes no descriptor
            address = ["--port", str(port := free_port())]
        if upgrades:  # gunicorn's SIGUSR2 fails with an inherited descriptor
            address = ["--bind", f"127.0.0.1:{(port := free_port())}"]
        count = ["--workers", str(workers)] if kind != "daphne" else []
        command = [sys.executable, "-m", *SERVERS[kind], *address, *count, *options, application]
        with (log := directory / f"server-{port}.log").open("w") as output:
            process = await asyncio.to_thread(
                subprocess.Popen,
                command,
                cwd=directory,
                env=os.environ | {"TMPDIR": str(directory)} | environ,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=[descriptor],
                process_group=0,
            )
    server = WebServer(process, directory, port, log)
    try:
        yield server
    finally:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await asyncio.to_thread(process.wait)
        print(server.log)  # shown for a failed test
