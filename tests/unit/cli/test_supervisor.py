"""The supervisor of workers, with scripts for nodes."""

import asyncio
import os
import signal
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from harness.suite.waiting import wait_until
from palaver.cli import workers
from palaver.cli.service_manager import SystemdNotifier
from palaver.node.state_lock import StateLock
from palaver.settings import Worker


@asynccontextmanager
async def supervised(
    program: Path, script: str, manager: str = "", shared_sockets: tuple[int, ...] = ()
) -> AsyncIterator[workers._Supervisor]:
    """Two workers that run a script, from before they serve until the block ends."""
    program.write_text(f"#!/bin/sh\n{script}\n")
    program.chmod(0o700)
    told = [Worker(number, 1, (2, 3), (4, 5), shared_sockets=shared_sockets) for number in (1, 2)]
    supervisor = workers._Supervisor(
        told, [str(program)], lambda _: None, StateLock.of(program.parent), SystemdNotifier({"NOTIFY_SOCKET": manager})
    )
    running = asyncio.create_task(supervisor.run())
    try:
        await wait_until(lambda: len(supervisor._processes) == 2)
        yield supervisor
        supervisor._stop(2)
        assert await running == 0
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def test_supervisor_retries_a_failed_worker_restart_and_keeps_other_workers_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """As while a new release is being installed, or when the system is out of processes for a moment."""
    monkeypatch.setattr(workers, "MIN_RESTART_SECONDS", 0.01)
    program = tmp_path / "node"
    async with supervised(program, "echo '{}'; exec cat > /dev/null") as supervisor:
        await wait_until(lambda: not supervisor._starting)
        first, second = (supervisor._processes[number] for number in (1, 2))
        program.rename(tmp_path / "away")
        first.kill()
        await wait_until(lambda: "a worker cannot be started" in caplog.text)
        assert second.returncode is None
        (tmp_path / "away").rename(program)
        await wait_until(lambda: supervisor._processes[1].returncode is None)


@pytest.mark.parametrize("end", ["queue is empty", "time limit", "no worker serves"])
async def test_supervisor_postpones_a_restart_while_connections_wait_for_the_other_workers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    monkeypatch.setattr(workers, "MIN_RESTART_SECONDS", 0.01)
    monkeypatch.setattr(workers, "BACKLOG_POLL_SECONDS", 0.001)
    monkeypatch.setattr(workers, "MAX_POSTPONED_SECONDS", 0.05 if end == "time limit" else 3600)
    has_backlog = Mock(wraps=workers._has_backlog)
    monkeypatch.setattr(workers, "_has_backlog", has_backlog)
    script = "echo '{}'; exec cat > /dev/null"
    with socket.create_server(("127.0.0.1", 0)) as listener, socket.create_connection(listener.getsockname()):
        async with supervised(tmp_path / "node", script, shared_sockets=(listener.fileno(),)) as supervisor:
            await wait_until(lambda: not supervisor._starting)
            first, second = (supervisor._processes[number] for number in (1, 2))
            first.kill()
            if end != "time limit":
                await wait_until(lambda: has_backlog.call_count > 3)
                assert supervisor._processes[1] is first
            if end == "queue is empty":
                listener.accept()[0].close()
            elif end == "no worker serves":
                second.kill()
            await wait_until(lambda: not {first, second} <= {*supervisor._processes.values()})


async def test_supervisor_delays_a_settings_reload_until_its_workers_have_started(tmp_path: Path) -> None:
    """To whom SIGHUP would be the end, as they have nobody yet who hears it."""
    heard = tmp_path / "heard"
    starts = f"while ! test -e {tmp_path}/go; do sleep 0.01; done; trap 'echo >> {heard}' HUP; echo '{{}}'"
    script = f"{starts}; while true; do sleep 0.01; done"
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "manager"))
        async with supervised(tmp_path / "node", script, manager.getsockname()) as supervisor:
            os.kill(os.getpid(), signal.SIGHUP)
            await wait_until(lambda: all(supervisor._starting.values()))
            (tmp_path / "go").touch()
            await wait_until(lambda: heard.exists() and len(heard.read_text()) == 2)
            assert {process.returncode for process in supervisor._processes.values()} == {None}
        facts = [manager.recv(4096).partition(b"=")[0] for _ in range(4)]
    assert facts == [b"WATCHDOG", b"RELOADING", b"READY", b"STOPPING"]
