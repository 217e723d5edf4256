"""The README's commands, run in a shell as printed, but with free ports and a separate state directory."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.processes.command import clean_environ
from harness.processes.process import TOLERATES_STALLS
from harness.programs.manual import ROOT, code_blocks

FREE_PORTS = {f"PALAVER_{group}__PORT": "0" for group in ("GATEWAY", "HTTP", "CLUSTER", "MEDIA")}
WITHOUT_BUILDS = (
    " ".join(f"--old-file=.venv/.{stamp}" for stamp in ("node", "whole", "tools", "release", "npm")) + " INSTALL=:"
)
"""Arguments with which make uses the existing build. A new build would replace the libraries of the running tests."""


def commands(section: str = "") -> list[str]:
    """Return the commands of a section without their comments, or those of the introduction."""
    block = code_blocks("README.md", "sh", section)[0]
    return [re.sub(r" +# .*", "", line) for line in block.splitlines()]


class Terminal:
    """Shell that takes one command at a time, and whose output a test reads."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def enter(self, command: str) -> None:
        print(command, file=self._process.stdin, flush=True)

    def run(self, command: str) -> str:
        """Run a command to its end, assert that it succeeds, and return the output."""
        self.enter(f"{command}\necho exit status $?")
        output = self.read_until("exit status")
        assert output.endswith("exit status 0\n"), output
        return output

    def read_until(self, text: str) -> str:
        """Return the output up to the next line that contains a text."""
        output = ""
        for line in self._process.stdout or ():
            output += line
            if text in line:
                return output
        raise AssertionError(f"a command failed before {text!r}:\n{output}")

    def start_dev_node(self, command: str) -> dict[str, str]:
        """Start a development node, and return the addresses and tokens in its welcome text."""
        self.enter(command)
        welcome = self.read_until("To manage the node")
        patterns = {
            "gateway": r"^gateway +(\S+)",
            "http": r"^side port +(\S+)",
            "gossip": r"--join (\S+)",
            "alice": r"^alice .*#token=([^&]+)",
            "bob": r"^bob .*#token=([^&]+)",
            "admin_token": r"with the admin token (\S+)",
            "code": r"join as guests .*#(\S+)",
        }
        return {name: re.findall(pattern, welcome, re.MULTILINE)[0] for name, pattern in patterns.items()}


@contextmanager
def terminal(state: Path, folder: Path = ROOT) -> Iterator[Terminal]:
    """Run a shell in a folder during the block, and then kill its processes. The shell ends when a command fails."""
    if not (folder / ".venv").exists():
        (folder / ".venv").symlink_to(sys.prefix)
    outer = ("MAKE", "MFLAGS", "ARGS", "PYTEST_")  # variables of the make and the pytest that run this test
    environ = {name: value for name, value in clean_environ().items() if not name.startswith(outer)}
    own = {"PALAVER_MEDIA__ADDRESSES": "127.0.0.1", "PALAVER_STATE_DIR": str(state)}
    with subprocess.Popen(
        ["bash", "-e"],
        cwd=folder,
        env=environ | FREE_PORTS | TOLERATES_STALLS | own,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            yield Terminal(process)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
