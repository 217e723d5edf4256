"""nats-server on loopback that can be restarted."""

import json
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.suite.waiting import poll_until

needs_nats = pytest.mark.skipif(
    shutil.which("nats-server") is None, reason="nats-server is not installed (Debian: nats-server)"
)

NATS_LINK_TIMEOUT_SECONDS = 3
"""Link timeout of test clusters over NATS, where nothing else reveals a killed node."""

OVER_NATS = [needs_nats, pytest.mark.default_timeouts(seconds=NATS_LINK_TIMEOUT_SECONDS)]
also_over_nats = pytest.mark.parametrize("transport", ["gossip", pytest.param("nats", marks=OVER_NATS)], indirect=True)
also_over_nats_for_soak = pytest.mark.parametrize(
    "transport", ["gossip", pytest.param("nats", marks=[*OVER_NATS, pytest.mark.soak])], indirect=True
)


class NatsServer:
    """A nats-server process. `url` stays the same after a restart."""

    def __init__(self, directory: Path, *flags: str) -> None:
        self._directory = directory
        self._flags = flags
        self._port = -1  # any free port
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def url(self) -> str:
        return f"nats://127.0.0.1:{self._port}"

    def start(self) -> None:
        with (self._directory / "nats.log").open("ab") as log:
            self.process = subprocess.Popen(
                [
                    *("nats-server", "--addr", "127.0.0.1", "--port", str(self._port)),
                    *("--ports_file_dir", str(self._directory), *self._flags),
                ],
                stdout=log,
                stderr=log,
            )
        ports = self._directory / f"nats-server_{self.process.pid}.ports"
        self._port = int(_read_ports_file(self.process, ports)["nats"][0].rpartition(":")[2])

    def pause(self) -> None:
        """Suspend the server. Its connections stay open without any traffic."""
        assert self.process is not None
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        assert self.process is not None
        self.process.send_signal(signal.SIGCONT)

    def stop(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()


def _read_ports_file(process: subprocess.Popen[bytes], file: Path) -> dict[str, list[str]]:
    """Wait for the ports file, which the server writes when it listens."""

    def read() -> dict[str, list[str]]:
        assert process.poll() is None, "nats-server has ended"
        try:
            return json.loads(file.read_bytes())
        except OSError, ValueError:  # missing or incomplete
            return {}

    return poll_until(read, "nats-server listens")


@contextmanager
def nats_server(directory: Path, *flags: str) -> Iterator[NatsServer]:
    server = NatsServer(directory, *flags)
    server.start()
    try:
        yield server
    finally:
        server.stop()
