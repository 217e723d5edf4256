"""Disks that never answer, under real processes: calls go on, everything else ends in time, and the message has the path."""

import asyncio
import signal
import subprocess
import sys
import threading
from contextlib import ExitStack

import pytest

from harness.clients.operator import ADMIN_SETTINGS, ask, operator_of
from harness.processes.command import clean_environ
from harness.processes.failing_disk import FailingDisk
from harness.processes.node import running_node
from harness.processes.process import serving_process, write_settings
from harness.processes.real_disk import lost_mount
from harness.suite.suites import for_soak
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.storage.disk_threads import on_disk
from palaver.client import connect
from palaver.node.state_lock import StateLock

HANG = "the disk has not answered for"
STOP_SECONDS = 30
"""TimeoutStopSec of the systemd unit."""
IMPATIENT_PALAVER = """
from palaver.base.storage import disk_access
disk_access.HANG_SECONDS, disk_access.GIVE_UP_SECONDS = 0.5, 1.0
from palaver.cli.entry import main
main()
"""
CLUSTER = ("--set", "cluster.enabled=true", "--gossip-port", "0")


def run_impatiently(command, **variables):
    """Run a command that must fail, with timeouts for the disk that a test can wait for. Return its output."""
    arguments, environ = [sys.executable, "-c", IMPATIENT_PALAVER, *command.split()], clean_environ(**variables)
    done = subprocess.run(arguments, env=environ, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    assert (done.returncode, "Traceback" in done.stderr) == (1, False), done.stderr
    return done.stdout + done.stderr


def names(output, path):
    return any(str(path) in line and HANG in line for line in output.splitlines())


@pytest.mark.soak  # test_node_disk.py has a node whose sync hangs
@pytest.mark.parametrize("flags", [CLUSTER, ()], ids=["cluster", "alone"])
async def test_node_serves_refuses_changes_and_stops_while_all_its_disks_hang(tmp_path, failing_disk_library, flags):
    state, folder = tmp_path / "state", tmp_path / "recordings"
    disk = FailingDisk.make(failing_disk_library, state, tmp_path / "disk")
    settings = f"{ADMIN_SETTINGS}[recording]\nfolder = '{folder}'\n[turn]\nenabled = true\nport = 0\n"
    with serving_process(tmp_path, settings, *flags, **disk.environ) as node, ExitStack() as mounts:
        async with operator_of(node) as operator, connect(node.url, node.token("alice")) as alice:
            await alice.join("room")
            disk.start_failing("busy")
            mounts.enter_context(lost_mount(state))
            mounts.enter_context(lost_mount(folder))
            node.process.send_signal(signal.SIGHUP)
            listing = asyncio.to_thread(ask, node.http, "/v1/rooms/room/recordings")
            download = asyncio.to_thread(ask, node.http, "/v1/recordings/old/files/mix.mp4")
            *bans, _, refusal = await asyncio.gather(operator.ban("bob"), operator.ban("eve"), listing, download)
            assert bans == [(503, "unavailable")] * 2
            assert (refusal.status, HANG in refusal.text) == (503, True)
            status, why = await operator.readiness()
            assert (status, HANG in why, str(state) in why) == (503, True, False)
            assert f"check the disk of {state}" in (await asyncio.to_thread(ask, node.http, "/v1/node")).text
            await alice.call("sendMessage", topic="chat", data="hello")
            await wait_until(lambda: node.logged(f"{state}/rulings.sqlite: {HANG}"))
        node.process.terminate()
        assert await asyncio.to_thread(node.process.wait, STOP_SECONDS) == 1
        log = node.ended()[1]
        assert names(log.splitlines()[-1], state)
        assert "Traceback" not in log


async def test_node_of_a_program_keeps_its_directory_locked_until_an_abandoned_write_has_ended(tmp_path, monkeypatch):
    monkeypatch.setattr("palaver.node.node.HANG_SECONDS", 0.2)
    answer, lock = threading.Event(), StateLock.of(tmp_path)
    async with running_node(node={"state_dir": str(tmp_path)}, media={"embedded": False}) as running:
        write = on_disk(tmp_path / "file", answer.wait)
        for waiting in (running.node.close(), write):
            with pytest.raises(OSError, match=f"{tmp_path}.*{HANG}"):
                await waiting
    assert lock.is_held
    answer.set()
    await wait_until(lambda: not lock.is_held)


@pytest.mark.parametrize("flags", for_soak(CLUSTER, ("--workers", "2")), ids=" ".join)
def test_stop_ends_if_it_is_the_first_to_meet_the_hang(tmp_path, failing_disk_library, flags):
    disk = FailingDisk.make(failing_disk_library, tmp_path / "state", tmp_path / "disk")
    with serving_process(tmp_path, ADMIN_SETTINGS, *flags, **disk.environ) as node:
        disk.start_failing("busy")
        node.process.terminate()
        node.process.wait(STOP_SECONDS)
        assert names(node.ended()[1], disk.files)


@pytest.mark.parametrize(
    "command",
    [
        "members",
        "serve --config {lost}/palaver.toml",
        *for_soak(
            "serve --config {config}",
            "serve --domain localhost.example",
            "dev",
            "doctor",
            "doctor --config {config}",
            "serve --config {config} --set gateway.tls_certificate={lost}/chain.pem --set gateway.tls_key={lost}/key.pem",
            "serve --config {config} --set http.admin_token=file:{lost}/token",
            "token --room room --identity ann",
            "check-config {lost}/palaver.toml",
            "mix {lost}",
            "health",
            "cluster init",
            "cluster invite --authority {lost}",
        ),
    ],
)
def test_command_names_a_lost_mount_and_ends(tmp_path, command):
    with lost_mount(lost := tmp_path / "lost"):
        assert names(
            run_impatiently(command.format(lost=lost, config=write_settings(tmp_path)), XDG_STATE_HOME=str(lost)), lost
        )


@pytest.mark.parametrize(
    "command",
    [
        "doctor --config {config} --set gateway.port=0 --set http.port=0",
        *for_soak("cluster init", "dev", "serve --config {config}", "serve --config {config} --workers 2"),
    ],
)
def test_command_names_a_sync_that_hangs_and_ends(tmp_path, failing_disk_library, command):
    disk = FailingDisk.make(failing_disk_library, tmp_path / "state", tmp_path / "disk")
    disk.start_failing("busy")
    command = f"{command.format(config=write_settings(tmp_path))} --state-dir {disk.files}"
    assert names(run_impatiently(command, **disk.environ), disk.files)
