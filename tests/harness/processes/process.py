"""Launcher of node processes for all tests and benchmarks."""

import json
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from harness.processes.command import clean_environ
from harness.processes.forked_nodes import fork_node
from harness.processes.formation import poll_until_formed
from harness.processes.settings import KEY_ID, LONG_LINK_TIMEOUT_SECONDS, SECRET
from harness.suite.uses import require
from harness.suite.waiting import TIMEOUT_SECONDS, poll_until
from palaver.auth.tokens import mint
from palaver.cluster.membership.user_secret import loopback_cluster_secret
from palaver.protocol.types import Role

DEBUG_BUILD = "this node runs a debug build"
LINK_TIMEOUT_VARIABLE = "PALAVER_CLUSTER__LINK_TIMEOUT_SECONDS"
TOLERATES_STALLS = {LINK_TIMEOUT_VARIABLE: str(LONG_LINK_TIMEOUT_SECONDS)}
"""Environment of the nodes of tests that run in parallel."""


class NodeProcess:
    """Process of a node that has announced its addresses. Use as a context manager, which ends the process."""

    def __init__(
        self,
        command: Sequence[str | Path],
        *,
        name: str = "the node",
        environment: Mapping[str, str] | None = None,
        log: Path | None = None,
        cores: Collection[int] | None = None,
        stop_seconds: float = 0,
    ) -> None:
        """Start `palaver serve --json` or `palaver dev --json`, and wait for its line of JSON.

        The log goes to the file `log`. Without a file, the log is kept in memory, and its end is printed after the block.
        The process runs on `cores` only. After the block, the process has `stop_seconds` to exit on SIGTERM before it is killed.
        A test's node is forked where possible (`harness.processes.forked_nodes`).
        Raises ChildProcessError if the node does not start.
        """
        self._name = name
        self._log = log
        self._stop_seconds = stop_seconds
        self._lines: list[str] = []
        environment = clean_environ() if environment is None else environment
        if _has_short_link_timeout(command, environment):
            require("default_timeouts")
        with ExitStack() as files:
            forked = fork_node(command, environment) if log is None and cores is None else None
            self.process = forked or subprocess.Popen(
                command,
                env=environment,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE if log is None else files.enter_context(log.open("wb")),
                text=True,
                preexec_fn=None if cores is None else lambda: os.sched_setaffinity(0, cores),
            )
        self._reader = threading.Thread(target=self._lines.extend, args=(self.process.stderr or (),), daemon=True)
        self._reader.start()
        try:
            self.where: dict[str, Any] = json.loads(self.read_line())
        except BaseException:
            self.__exit__()
            raise
        self.url: str = self.where["gateway"]
        self.http: str = self.where["http"]
        self.side_ports: list[str] = [worker["http"] for worker in self.where.get("workers", [self.where])]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._stop_seconds:
            self.process.terminate()
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(self._stop_seconds)
        self.kill()
        self._reader.join()
        for stream in (self.process.stdout, self.process.stderr):
            if stream is not None:
                stream.close()
        if self._log is None:  # pytest shows this output if the test fails
            print(f"--- end of the log of {self._name} (pid {self.process.pid}):\n", *self._lines[-60:], sep="")

    def read_line(self) -> str:
        """Return the next line of stdout. Raise ChildProcessError if the process ends, or is killed after the timeout."""
        assert self.process.stdout is not None
        watchdog = threading.Timer(TIMEOUT_SECONDS, self.process.kill)
        watchdog.start()
        try:
            line: str = self.process.stdout.readline()
        finally:
            watchdog.cancel()
        if not line:
            code, log = self.ended()
            when = f"within {TIMEOUT_SECONDS:g} s " if code == -signal.SIGKILL else ""
            raise ChildProcessError(f"{self._name} printed no line {when}and ended with {code}: {self._log or log}")
        return line

    @property
    def logs(self) -> list[dict[str, Any]]:
        """Log entries so far, if the log is kept in memory and has the format JSON.

        The warning about a debug build is left out, because every node of the tests logs it.
        """
        return [json.loads(line) for line in self._lines if line.startswith("{") and DEBUG_BUILD not in line]

    def logged(self, event: str) -> list[dict[str, Any]]:
        """Return the log entries whose event starts with this text."""
        return [entry for entry in self.logs if entry["event"].startswith(event)]

    def reload(self, told: str = "settings reloaded") -> dict[str, Any]:
        """Reload the settings, and return the log entry with the result."""
        before = len(self.logged(told))
        self.process.send_signal(signal.SIGHUP)
        return poll_until(lambda: self.logged(told)[before:])[0]

    def token(self, identity: str, role: Role = "participant") -> str:
        """Return a token for all rooms."""
        return mint(KEY_ID, SECRET, identity=identity, role=role, ttl_seconds=3_600, now=time.time())

    def kill(self) -> None:
        """Kill the process, and return after it has ended."""
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        """Stop the process as an operator would, and assert that it exits cleanly."""
        self.process.terminate()
        assert self.ended()[0] == 0

    def ended(self) -> tuple[int, str]:
        """Wait for the end of the process. Return the exit code and everything from stderr."""
        code = self.process.wait(timeout=TIMEOUT_SECONDS)
        self._reader.join()
        return code, "".join(self._lines)


def _has_short_link_timeout(command: Sequence[str | Path], environment: Mapping[str, str]) -> bool:
    """Return whether a command starts a node with links to other processes, which a busy machine could make time out."""
    line = " ".join(map(str, command))
    if not re.search(r"--join|--workers|cluster\.(enabled=true|nats=)|gateway\.workers=", line):
        return False
    flags = re.findall(r"cluster\.link_timeout_seconds=([\d.]+)", line)
    return float(flags[-1] if flags else environment.get(LINK_TIMEOUT_VARIABLE, 0)) < LONG_LINK_TIMEOUT_SECONDS


def _lacks_credentials(settings: str, state: Path) -> bool:
    """Return whether a node is in a cluster without an invitation, a secret or keys. `settings` has TOML, flags and variables."""
    is_member = re.search(r"--join|cluster\.enabled=true", settings)
    has_credentials = re.search(r"(?im)(^|cluster\.|cluster__)(invitation|secret|admission)\b", settings)
    return bool(is_member and not has_credentials and not (state / "cluster/credentials").exists())


def write_settings(directory: Path, more: str = "") -> Path:
    """Write a settings file for a node without media, with the test key."""
    config = directory / "palaver.toml"
    config.write_text(
        f"{more}\n[auth.keys]\n{KEY_ID} = '{SECRET}'\n[media]\nembedded = false\n[log]\nformat = 'json'\n"
    )
    return config


@contextmanager
def serving_process(
    directory: Path,
    more: str = "",
    *flags: str,
    before: tuple[str, ...] = (),
    python: Path | str = sys.executable,
    tolerates_stalls: bool = True,
    **variables: str,
) -> Iterator[NodeProcess]:
    """Run `palaver serve` during the block. `more` is TOML for its settings file, and `flags` are additional flags.

    `before` is a prefix that becomes the process, such as `ip netns exec …`. `python` may belong to another release.
    A test of silent nodes needs the default link timeout: it turns `tolerates_stalls` off, and has the marker
    `default_timeouts`. `variables` are added to the environment.

    The block begins when the node's workers have formed their cluster, unless the settings allow further machines.
    """
    if not tolerates_stalls:
        require("default_timeouts")
    if tolerates_stalls and python == sys.executable:  # earlier releases lack the setting
        variables = TOLERATES_STALLS | variables
    if python != sys.executable and _lacks_credentials(" ".join((more, *flags, *variables)), directory / "state"):
        variables |= {"PALAVER_CLUSTER__SECRET": loopback_cluster_secret()}  # today's nodes have it without a setting
    command = [
        *before,
        *(python, "-m", "palaver.cli", "serve", "--config", write_settings(directory, more), "--json"),
        *("--port", "0", "--http-port", "0", "--state-dir", directory / "state", *flags),
    ]
    with NodeProcess(command, name=directory.name, environment=clean_environ(**variables)) as node:
        if "workers" in node.where and not re.search(r"--join|cluster\.enabled|\[cluster\]", " ".join((more, *flags))):
            poll_until_formed(lambda: [node])
        yield node


def dev_command(directory: Path, *flags: str, python: Path | str = sys.executable) -> list[str | Path]:
    """Return the command that runs `palaver dev` on free ports, with its state in `directory`."""
    ports = ("--port", "0", "--http-port", "0", "--gossip-port", "0")
    return [python, "-m", "palaver.cli", "dev", "--json", "--state-dir", directory, *ports, *flags]


@contextmanager
def dev_node(directory: Path, *flags: str) -> Iterator[dict[str, Any]]:
    """Run `palaver dev` during the block, and yield its JSON output."""
    with NodeProcess(dev_command(directory, *flags), environment=clean_environ(**TOLERATES_STALLS)) as node:
        yield node.where
        node.process.terminate()
        node.ended()
