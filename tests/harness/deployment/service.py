"""`palaver serve` started as by systemd, with the command, environment, credentials and socket from deploy/systemd/."""

import configparser
import re
import shlex
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from harness.processes.command import clean_environ
from harness.suite.waiting import TIMEOUT_SECONDS

UNITS = Path(__file__).parents[3] / "deploy/systemd"
ONE_SERVER_UNIT = UNITS.parent / "wheel/data/share/palaver/palaver@.service"
PASS_SOCKET_COMMAND = (
    "import os, sys; os.dup2(int(sys.argv[1]), 3); os.environ['LISTEN_PID'] = str(os.getpid());"
    "os.execv(sys.argv[2], sys.argv[2:])"
)
"""Program that passes one of our descriptors to a command as descriptor 3."""
STALLING_COMMAND = (
    "import signal, time; signal.signal(signal.SIGUSR1, lambda *_: time.sleep(60));from palaver.cli import main; main()"
)
"""The palaver command, with an event loop that stalls after SIGUSR1."""


class Unit(configparser.RawConfigParser):
    """Parser for unit files. The last value of a repeated key counts."""

    def __init__(self, name: str) -> None:
        super().__init__(strict=False, delimiters=("=",), comment_prefixes=("#",))
        self.optionxform = str  # type: ignore[assignment,method-assign]  # names keep their case
        self.read_string((UNITS / name).read_text())


class ServiceManagerStub:
    """Replacement for systemd. It owns the socket, starts the process, and receives its notifications."""

    def __init__(self, directory: Path, settings: str, secrets: dict[str, str], host: str = "127.0.0.1") -> None:
        self._unit = Unit("palaver.service")["Service"]
        self._directory = directory
        (directory / "palaver.toml").write_text(settings)
        prefix, _ = self._unit["LoadCredential"].split(":")
        (directory / "credentials").mkdir()
        for name, text in secrets.items():
            (directory / "credentials" / f"{prefix}_{name}").write_text(text)
        self.port = socket.create_server((host, 0))
        self._told = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._told.bind(str(directory / "notify"))

    def close(self) -> None:
        self.port.close()
        self._told.close()

    def reload(self, process: subprocess.Popen[str]) -> subprocess.CompletedProcess[str]:
        """Run the commands of a reload until one fails. Return the result of the last one."""
        text = (UNITS / "palaver.service").read_text().replace("/etc/palaver/secrets", "/etc/palaver/credentials")
        for line in re.findall(r"^ExecReload=\+?(.+)$", text, re.MULTILINE):
            command = shlex.split(self._here(line).replace("$MAINPID", str(process.pid)))
            if (program := next((each for each in command if each.endswith("/bin/palaver")), None)) is not None:
                at = command.index(program)
                command[at : at + 1] = [sys.executable, "-m", "palaver.cli"]
            done = subprocess.run(command, capture_output=True, text=True, check=False)
            if done.returncode:
                return done
        return done

    def _here(self, command: str) -> str:
        return command.replace("%S", str(self._directory)).replace("/etc/palaver", str(self._directory))

    @contextmanager
    def started(self, *flags: str, watchdog_seconds: float = 30) -> Iterator[subprocess.Popen[str]]:
        """Run the service during the block, which begins when the service is ready."""
        program, *arguments = shlex.split(self._here(self._unit["ExecStart"]))
        assert program.endswith("/bin/palaver")
        variable, value = self._unit["Environment"].split("=")
        variables = {
            variable: value,
            "CREDENTIALS_DIRECTORY": str(self._directory / "credentials"),
            "NOTIFY_SOCKET": str(self._directory / "notify"),
            "LISTEN_FDS": "1",
            "WATCHDOG_USEC": str(int(watchdog_seconds * 1e6)),
        }
        number = self.port.fileno()
        process = subprocess.Popen(
            [
                sys.executable,
                "-c",
                PASS_SOCKET_COMMAND,
                str(number),
                sys.executable,
                "-c",
                STALLING_COMMAND,
                *arguments,
                *flags,
            ],
            env=clean_environ(**variables),
            pass_fds=[number],
            stderr=subprocess.PIPE,
            text=True,
        )
        try:
            self.wait_for_notification("READY")
            yield process
        finally:
            process.kill()
            process.wait()
            assert process.stderr is not None
            process.stderr.close()

    def wait_for_notification(self, name: str, seconds: float = TIMEOUT_SECONDS) -> str:
        """Wait for a notification, or any if `name` is empty, and return its value. Raises TimeoutError if none arrives."""
        self._told.settimeout(seconds)
        while True:
            facts = dict(line.split("=", 1) for line in self._told.recv(4096).decode().splitlines())
            if name in facts or not name:
                return facts.get(name, "")

    def wait_for_silence(self, seconds: float) -> None:
        """Wait until there was no notification for this time."""
        with suppress(TimeoutError):
            while True:
                self.wait_for_notification("", seconds)

    def stop(self, process: subprocess.Popen[str]) -> int:
        process.send_signal(signal.SIGTERM)
        return process.wait(timeout=TIMEOUT_SECONDS)
