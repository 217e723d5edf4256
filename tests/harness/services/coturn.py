"""coturn with time-limited credentials, as nodes issue them, or with a fixed user."""

import asyncio
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.networks.ports import free_port
from harness.suite.waiting import TIMEOUT_SECONDS

needs_coturn = pytest.mark.skipif(
    shutil.which("turnserver") is None, reason="turnserver is not installed (Debian: coturn)"
)
SECRET = "the secret that coturn shares with us"
FIXED_USER = {"turn_username": "tenant", "turn_password": 'a "quoted" pass\\word'}
"""`media` settings of a rented server. The password needs escaping in an HTTP header."""


def fixed_user_options() -> tuple[str, ...]:
    return "--lt-cred-mech", "--user={turn_username}:{turn_password}".format_map(FIXED_USER)


@asynccontextmanager
async def coturn(
    directory: Path, *options: str, host: str = "127.0.0.1", before: tuple[str, ...] = ()
) -> AsyncIterator[tuple[str, int]]:
    """Run a TURN server and yield its address. `options` replace the shared secret, and `before` is a prefix of the command."""
    port = free_port()
    process = await asyncio.create_subprocess_exec(
        *before,
        *("turnserver", "-n", "--realm=palaver.test"),
        *(options or ("--use-auth-secret", f"--static-auth-secret={SECRET}")),
        *(f"--listening-ip={host}", f"--relay-ip={host}", f"--listening-port={port}"),
        *("--log-file=stdout", "--simple-log", "--verbose"),
        # Several threads may handle the first packets of one client, and create two sessions with different nonces.
        "--relay-threads=1",
        *(f"--userdb={directory / 'turndb'}", f"--pidfile={directory / 'pid'}"),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        cwd=directory,
    )
    assert process.stdout is not None
    drained: asyncio.Task[bytes] | None = None
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while b"UDP listener opened on" not in (line := await process.stdout.readline()):
                assert line, "turnserver has ended"
        drained = asyncio.create_task(process.stdout.read())  # keeps the pipe from filling up
        yield host, port
    finally:
        process.kill()
        await process.wait()
        if drained is not None:
            await drained


def relay_settings(address: tuple[str, int], seconds: float) -> dict[str, Any]:
    """Return `media` settings with this TURN server and credentials valid for so many seconds."""
    host, port = address
    return {"turn_servers": (f"turn:{host}:{port}?transport=udp",), "turn_secret": SECRET, "turn_ttl_seconds": seconds}
