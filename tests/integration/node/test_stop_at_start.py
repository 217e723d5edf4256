"""A node that gets a stop signal during startup exits with 0, also as the first process of a container."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.processes.process import write_settings
from harness.suite.waiting import TIMEOUT_SECONDS

CONTAINER = ("unshare", "--pid", "--fork", "--mount-proc", "--kill-child")


def may(command: tuple[str, ...]) -> bool:
    return not command or (
        shutil.which(command[0]) is not None
        and subprocess.run([*command, "true"], capture_output=True, check=False).returncode == 0
    )


@contextmanager
def starting_node(folder: Path, *flags: str, before: tuple[str, ...] = ()) -> Iterator[subprocess.Popen[str]]:
    serve = (sys.executable, "-m", "palaver.cli", "serve", "-c", str(write_settings(folder)))
    command = [*before, *serve, "--port", "0", "--http-port", "0", "--state-dir", str(folder), *flags]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("before", "number", "more"),
    [(CONTAINER, signal.SIGTERM, ()), ((), signal.SIGINT, ("--workers", "2"))],
    ids=["container", "workers"],
)
def test_node_exits_with_code_0_on_a_stop_signal_during_startup(
    tmp_path: Path, before: tuple[str, ...], number: signal.Signals, more: tuple[str, ...]
) -> None:
    if not may(before):
        pytest.skip("needs to make a namespace of processes")
    with socket.create_server(("127.0.0.1", 0)) as issuer:  # asked for its keys, it does not answer
        issuer.settimeout(TIMEOUT_SECONDS)
        jwks = f"auth.jwks=http://127.0.0.1:{issuer.getsockname()[1]}/keys"
        with starting_node(tmp_path, *more, "--set", jwks, before=before) as process, issuer.accept()[0]:
            children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
            os.kill(int(children.read_text()) if before else process.pid, number)
            out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, out, err) == (0, "", "")


def test_stop_signal_interrupts_the_wait_for_a_silent_stun_server(tmp_path: Path) -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        server.settimeout(TIMEOUT_SECONDS)
        stun = f"media.stun_server=stun:127.0.0.1:{server.getsockname()[1]}"
        with starting_node(tmp_path, "--set", "media.embedded=true", "--set", "media.port=0", "--set", stun) as process:
            server.recv(1500)
            process.terminate()
            out, err = process.communicate(timeout=TIMEOUT_SECONDS)
    assert (process.returncode, out, err) == (0, "", "")
