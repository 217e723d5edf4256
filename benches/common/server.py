"""Server process on a core of its own, for the servers that are compared with Palaver."""

import os
import socket
import subprocess
from collections.abc import Collection
from contextlib import nullcontext
from pathlib import Path

from benches.common.page import ROOT
from harness.suite.waiting import poll_until

PEERS = ROOT / ".peers" / "gateway"
"""Directory of the installed servers and of the logs of nodes. Git ignores the directory."""
STOP_SECONDS = 20
SERVER_CORE = min(os.sched_getaffinity(0))


class Server:
    """Server process that runs on the given cores only. Use as a context manager.

    A server that keeps printing needs a `log` file for its output, because nobody empties the pipe of `first_line`.
    """

    def __init__(
        self,
        command: tuple[str | Path, ...],
        environment: dict[str, str] | None = None,
        cores: Collection[int] = (SERVER_CORE,),
        log: Path | None = None,
    ) -> None:
        with log.open("wb") if log else nullcontext(subprocess.PIPE) as output:
            self._process = subprocess.Popen(
                list(map(str, command)),
                stdout=output,
                stderr=subprocess.DEVNULL,
                text=True,
                env={**os.environ, **(environment or {})},
                preexec_fn=lambda: os.sched_setaffinity(0, cores),
            )
        self.pid = self._process.pid

    def first_line(self) -> str:
        """Return the first line of output, which the server prints when it listens. Raise OSError if the server ends instead."""
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            raise OSError(f"{self._process.args} ended with {self._process.wait()}")
        return line

    def wait_for(self, port: int) -> None:
        """Wait until the server accepts connections on a port. Raise OSError if the server ends instead."""

        def is_listening() -> bool:
            if (code := self._process.poll()) is not None:
                raise OSError(f"{self._process.args} ended with {code}")
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", port)) == 0

        poll_until(is_listening, f"{self._process.args} listens")

    def __enter__(self) -> Server:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.terminate()
        try:
            self._process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
