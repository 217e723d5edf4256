"""Notifications to systemd over a real datagram socket."""

import asyncio
import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.cli.service_manager import SystemdNotifier


@pytest.fixture(params=["path", "abstract"])
def manager(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as here:
        here.bind(str(tmp_path / "notify") if request.param == "path" else "")
        here.settimeout(TIMEOUT_SECONDS)
        yield here


def address(manager: socket.socket) -> str:
    name = manager.getsockname()
    return name if isinstance(name, str) else "@" + name[1:].decode()


def heard(manager: socket.socket) -> dict[str, str]:
    return dict(line.split("=", 1) for line in manager.recv(4096).decode().splitlines())


def test_notifier_reports_start_reload_and_stop_to_systemd(manager: socket.socket) -> None:
    environ = {"NOTIFY_SOCKET": address(manager), "HOME": "/"}
    service = SystemdNotifier(environ)
    assert environ == {"HOME": "/"}, "processes that this one starts have nothing to tell it"
    service.ready()
    assert heard(manager) == {"READY": "1"}
    with service.reloading():
        assert heard(manager).keys() == {"RELOADING", "MONOTONIC_USEC"}
    assert heard(manager) == {"READY": "1"}
    service.stopping()
    assert heard(manager) == {"STOPPING": "1", "EXTEND_TIMEOUT_USEC": "20000000"}


@pytest.mark.parametrize("watched", [None, str(os.getpid())], ids=["any process", "this process"])
async def test_systemd_watchdog_gets_two_heartbeats_per_interval(manager: socket.socket, watched: str | None) -> None:
    environ = {"NOTIFY_SOCKET": address(manager), "WATCHDOG_USEC": "40000"}
    service = SystemdNotifier(environ | ({"WATCHDOG_PID": watched} if watched else {}))
    beats = asyncio.create_task(service.send_heartbeat(lambda: "rooms: 1"))
    loop = asyncio.get_running_loop()
    manager.setblocking(False)
    begun = loop.time()
    for _ in range(3):
        assert await loop.sock_recv(manager, 4096) == b"WATCHDOG=1\nSTATUS=rooms: 1"
    assert loop.time() - begun >= 0.04
    beats.cancel()
    with suppress(asyncio.CancelledError):
        await beats


async def test_disabled_systemd_watchdog_does_not_cause_a_busy_loop() -> None:
    beats = []
    task = asyncio.create_task(SystemdNotifier({"WATCHDOG_USEC": "0"}).send_heartbeat(lambda: beats.append(1) or ""))
    for _ in range(10):
        await asyncio.sleep(0)
    task.cancel()
    assert len(beats) == 1


def test_systemd_notifier_tolerates_a_missing_socket(tmp_path: Path) -> None:
    SystemdNotifier({}).ready()
    SystemdNotifier({"NOTIFY_SOCKET": str(tmp_path / "gone")}).ready()
