"""PostgreSQL server of a test, on a Unix socket in a temporary directory."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.suite.waiting import TIMEOUT_SECONDS

PG_CTL = shutil.which("pg_ctl") or max(Path("/usr/lib/postgresql").glob("*/bin/pg_ctl"), default=None)
"""Path of the program, which Debian keeps off the PATH."""
USER = "nobody" if os.geteuid() == 0 else None
"""User that runs the server, which refuses to run as root."""

needs_postgres = pytest.mark.skipif(PG_CTL is None, reason="PostgreSQL is not installed (Debian: postgresql)")


class Postgres:
    """Server with the database `postgres`, which the user `test` may use without a password."""

    def __init__(self, directory: str) -> None:
        self.host = directory

    def control(self, *arguments: str) -> None:
        command = [str(PG_CTL), "--pgdata", "data", "--log", "log", "--timeout", f"{TIMEOUT_SECONDS:.0f}", *arguments]
        done = subprocess.run(command, cwd=self.host, user=USER, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    def restart(self) -> None:
        self.control("restart", "--mode", "fast")


@contextmanager
def running_postgres() -> Iterator[Postgres]:
    with tempfile.TemporaryDirectory(prefix="postgres-") as directory:  # only its owner may enter pytest's tmp_path
        if USER is not None:
            shutil.chown(directory, USER)
        server = Postgres(directory)
        server.control("init", "-o", "--username test --auth trust --no-sync --no-locale --encoding UTF8")
        server.control("start", "-o", f"-k {directory} -c listen_addresses= -c fsync=off")
        try:
            yield server
        finally:
            server.control("stop", "--mode", "immediate")
