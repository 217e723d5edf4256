"""tinyproxy on loopback: a forward proxy that requires a password."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest

from harness.networks.ports import free_port
from harness.suite.waiting import poll_until

needs_tinyproxy = pytest.mark.skipif(
    shutil.which("tinyproxy") is None or os.geteuid() != 0, reason="needs root and tinyproxy (Debian: tinyproxy-bin)"
)
OUTSIDE_HOST = "app.test"
"""Name that only the proxy can resolve, to 127.0.0.1. A request that arrives under this name has passed the proxy."""
PASSWORD = "proxy-sesame"


class Tinyproxy(NamedTuple):
    address: str
    log_file: Path

    def url(self, password: str = PASSWORD) -> str:
        return f"http://node:{password}@{self.address}"


@contextmanager
def tinyproxy(directory: Path) -> Iterator[Tinyproxy]:
    """Run the proxy during the block, with a hosts file of its own in a mount namespace."""
    port, hosts, config, log = free_port(), directory / "hosts", directory / "tinyproxy.conf", directory / "proxy.log"
    hosts.write_text(f"127.0.0.1 {OUTSIDE_HOST}\n")
    config.write_text(f'Listen 127.0.0.1\nPort {port}\nTimeout 60\nBasicAuth node {PASSWORD}\nLogFile "{log}"\n')
    log.touch()
    script = 'mount --bind "$0" /etc/hosts && exec tinyproxy -d -c "$1"'
    with subprocess.Popen(["unshare", "--mount", "sh", "-c", script, hosts, config]) as process:
        try:
            poll_until(lambda: "Accepting connections" in log.read_text() or process.poll() is not None)
            assert process.poll() is None, "tinyproxy has ended"
            yield Tinyproxy(f"127.0.0.1:{port}", log)
        finally:
            process.kill()
