"""Parts of `make bench-overload` that all cases share: nodes, a crowd of browser clients, and a monitor of the generator."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, Literal, NamedTuple
from urllib.parse import urlsplit

from msgspec import Struct, convert

from benches.common.cpu_quota import CpuQuota, ThreadTimes, thread_times
from benches.common.gateway_tls import issue_certificate
from benches.common.loaded_node import print_progress
from benches.common.page import ROOT, Check
from benches.common.server import PEERS
from harness.clients.operator import metrics
from harness.processes.command import clean_environ
from harness.processes.process import NodeProcess
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import installed
from harness.releases.earlier_release import RELEASE_0_4, extract
from harness.suite.waiting import poll_until

CALL_SIZE: Final = 4
CROWD: Final = Path(__file__).parent / "crowd" / "crowd.mjs"
MAX_LAG_SECONDS: Final = 1.0
"""Longest delay of the generator in a valid run. A client waits 1.5 s for the reply to a heartbeat."""
MAX_GENERATOR_CORES: Final = 0.9
"""Highest CPU use of one thread of the generator in a valid run, over `BUSY_SECONDS`."""
BUSY_SECONDS: Final = 5
MIN_QUOTA_SHARE: Final = 0.85
"""Lowest share of its quota that a thread gets in a valid run, while the thread has work all the time."""
PROGRESS_SECONDS: Final = 5

Media = Literal["none", "silent", "audio", "video"]
"""Kind of media that people publish. `silent` negotiates audio and video with Chromium's offers, and sends no packets."""
CLIENTS: Final = {"old-client": "clients of 0.4.0", "livekit": "LiveKit's clients"}
"""Labels of the variants that replace the installation's browser client."""

_crowds = count(1)


class Installation(NamedTuple):
    """Installed release of Palaver."""

    python: str
    version: str
    client: Path
    """Directory with the modules of the browser client."""

    @classmethod
    def of(cls, python: str) -> Installation:
        script = "import palaver; print(palaver.__version__, palaver.__file__)"
        version, file = subprocess.check_output([python, "-c", script], text=True).strip().split(maxsplit=1)
        return cls(python, version, Path(file).parent / "http" / "static")


class Setup(NamedTuple):
    """Options that apply to all cases."""

    installation: Installation
    callers: Path
    is_quick: bool
    cores: float | None
    """Quota that replaces the default of the case."""
    people: int | None
    """Number of people at each node, which replaces the calibration."""
    settings: Sequence[str]
    """Settings of the nodes beyond the defaults, as `name=value`."""


class Result(NamedTuple):
    """Row of a case's table."""

    cells: Sequence[str]
    check: Check
    doubts: Sequence[str] = ()
    """Reasons why the figures show a limit of the generator or the machine, and not of the nodes."""
    is_published: bool = True


def temporary_folder(stack: ExitStack) -> Path:
    return Path(stack.enter_context(TemporaryDirectory(prefix="palaver-")))


def install_client(folder: Path, installation: Installation, variants: Collection[str]) -> tuple[str, Path]:
    """Return the protocol and the path of the browser client that the variants ask for. `folder` takes its files."""
    if "livekit" in variants:
        if shutil.which("npm") is None:
            raise OSError("npm is not installed")
        return "livekit", installed("livekit-client/dist/livekit-client.esm.mjs", ROOT / "tests/harness/livekit")
    if "old-client" in variants:
        extract(f"{RELEASE_0_4}:python/palaver/http/static", folder)
    else:
        for module in installation.client.glob("palaver*.js"):
            shutil.copy(module, folder)
    (folder / "package.json").write_text('{"type": "module"}')
    return "palaver", folder


def door_flags(variants: Collection[str]) -> list[str]:
    """Return the flags that a node needs for the client that the variants ask for."""
    return ["--set=doors.livekit=true"] if "livekit" in variants else []


def threads_named(pid: int, prefix: str) -> list[int]:
    names = Path(f"/proc/{pid}/task").glob("*/comm")
    return [int(name.parent.name) for name in names if name.read_text().startswith(prefix)]


def _sockets_of(pid: int, table: str) -> list[list[str]]:
    """Return the rows of /proc/net/tcp or /proc/net/udp whose sockets belong to a process."""
    targets = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(OSError):  # closed meanwhile
            targets.add(os.readlink(descriptor))
    rows = map(str.split, Path("/proc/net", table).read_text().splitlines()[1:])
    return [row for row in rows if f"socket:[{row[9]}]" in targets]


def client_addresses(pid: int) -> list[str]:
    """Return the IPv4 addresses with which a process has TCP connections."""
    words = (int(row[2].partition(":")[0], 16) for row in _sockets_of(pid, "tcp"))
    return [socket.inet_ntoa(word.to_bytes(4, sys.byteorder)) for word in words]


def udp_ports(pid: int) -> list[int]:
    return [int(row[1].partition(":")[2], 16) for table in ("udp", "udp6") for row in _sockets_of(pid, table)]


class Node:
    """Node with TLS, free ports and otherwise default settings, which ends with the stack. Its log is in `PEERS`."""

    def __init__(
        self,
        stack: ExitStack,
        setup: Setup,
        name: str,
        *flags: str,
        environment: Mapping[str, str] | None = None,
        state: Path | None = None,
    ) -> None:
        self.name = name
        self._stack = stack
        self._environment = clean_environ(**(environment or {}))
        self._starts = count(1)
        settings = (f"node.name={name}", f"auth.keys.{KEY_ID}={SECRET}", "media.addresses=127.0.0.1", *setup.settings)
        self._command = [
            *(
                setup.installation.python,
                "-m",
                "palaver.cli",
                "serve",
                "--json",
                "--state-dir",
                state or temporary_folder(stack),
            ),
            *("--http-port", "0", "--set=media.port=0", *issue_certificate(stack).flags),
            *(f"--set={setting}" for setting in settings),
            *flags,
        ]
        self._start("--port", "0")

    def _start(self, *flags: str) -> None:
        PEERS.mkdir(parents=True, exist_ok=True)
        log = PEERS / f"overload-{self.name}-{next(self._starts)}.log"
        self.running = NodeProcess([*self._command, *flags], environment=self._environment, log=log)
        self._stack.enter_context(self.running)
        self._stack.callback(self._kill_workers)
        self.url, self.pid = self.running.url, self.running.process.pid

    def start_again(self, *flags: str) -> None:
        """Start the node at the same gateway port and with the same state, after its process has ended."""
        self._start("--port", str(urlsplit(self.url).port), *flags)

    def workers(self) -> list[int]:
        """Return the process ids of the node's workers."""
        files = Path(f"/proc/{self.pid}/task").glob("*/children")
        return [int(pid) for file in files for pid in file.read_text().split()]

    def _kill_workers(self) -> None:
        if self.running.process.poll() is None:
            self.running.process.send_signal(signal.SIGSTOP)  # a supervisor would start new workers
            for pid in self.workers():
                os.kill(pid, signal.SIGKILL)


def wait_until_linked(side_ports: Sequence[str]) -> None:
    """Wait until each of the nodes with these side ports has a link to all others."""
    for http in side_ports:
        poll_until(lambda http=http: metrics(http).get("palaver_links_open") == len(side_ports) - 1, "nodes are linked")


class Presence(Struct, frozen=True, rename="camel"):
    """Statistics of the people in running calls since `Crowd.mark`. Times are in seconds."""

    people: int
    away: int
    """Number of people who lack their room, another participant or a track now."""
    seats_lost: int
    """Number of people whose session has ended, as they or others have seen."""
    bystanders: int
    """Number of people who were not clients of the failed node. For LiveKit's clients, it was not their media node either."""
    disconnected: int
    """Number of bystanders whose socket was closed, by either side."""
    connections: int
    """Number of peer connections, without those of a failed media node."""
    connections_lost: int
    back_at: float
    """End of the last absence on the monotonic clock, or 0 if nobody was away."""
    longest_absence: float
    longest_chat_wait: float
    failed_chats: int

    @property
    def chat_wait(self) -> str:
        """Longest wait for a chat message as a table shows it, with the number of messages that failed."""
        return f"{self.longest_chat_wait:.1f} s" + (f", {self.failed_chats:,} failed" if self.failed_chats else "")


class ShortCall(Struct, frozen=True, rename="camel"):
    """Call whose people leave after its setup. Times are those of the monotonic clock."""

    arrived_at: float
    settled_at: float | None
    """Time at which the call was set up or given up."""
    is_set_up: bool


class Crowd:
    """Process of Node.js with people who use a browser client, which ends with the stack. `crowd.mjs` has the commands."""

    def __init__(self, stack: ExitStack, setup: Setup, media: Media, variants: Collection[str] = ()) -> None:
        folder = temporary_folder(stack)
        protocol, client = install_client(folder, setup.installation, variants)
        (folder / "authority.pem").write_bytes(issue_certificate(stack).authority)
        options = {"client": str(client), "callers": str(setup.callers), "keyId": KEY_ID, "secret": SECRET}
        options |= {"protocol": protocol, "media": media, "name": f"crowd{next(_crowds)}"}
        self._process = subprocess.Popen(
            ["node", "--max-semi-space-size=64", CROWD, json.dumps(options)],  # fewer collections of young objects
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "NODE_EXTRA_CA_CERTS": str(folder / "authority.pem")},  # for the client's `fetch`
        )
        stack.enter_context(self._process)
        stack.callback(self._process.kill)
        self.pids: list[int] = self.ask("pids")

    def ask(self, command: str, **arguments: object) -> Any:
        """Run a command, and return its result. Raise ChildProcessError if the crowd has ended."""
        assert self._process.stdin is not None and self._process.stdout is not None
        print(json.dumps([command, arguments]), file=self._process.stdin, flush=True)
        if not (reply := self._process.stdout.readline()):
            raise ChildProcessError(f"the crowd has ended with {self._process.wait()}")
        return json.loads(reply)

    def seat(self, urls: Sequence[str], calls: int, width: int = 4) -> None:
        """Add or end running calls until there are `calls`. Raise ChildProcessError if a call cannot be set up."""
        if missing := self.ask("seat", urls=urls, calls=calls, width=width):
            raise ChildProcessError(f"{missing} of {calls} calls were not set up: {self.ask('takeEvents')['events']}")

    def mark(self, addresses: Sequence[str] = ()) -> None:
        """Start counting for `presence`. The people at `addresses` are the clients of a node that is about to fail."""
        self.ask("mark", addresses=addresses)

    def presence(self) -> Presence:
        return convert(self.ask("presence"), Presence)

    def short_calls(self) -> list[ShortCall]:
        return convert(self.ask("shortCalls"), list[ShortCall])


class _Sample(NamedTuple):
    time: float
    generator: list[float]
    """CPU time of the main thread of each process of the generator, in seconds."""
    threads: dict[CpuQuota, ThreadTimes]


class Monitor:
    """Observer of one measurement, which prints its progress and finds out whether the generator was the limit.

    The caller must call `wait` for the whole time of the measurement. `quotas` may change meanwhile.
    """

    def __init__(self, crowds: Sequence[Crowd], quotas: Sequence[CpuQuota] = ()) -> None:
        self._crowds = crowds
        self._quotas = quotas
        for crowd in crowds:
            crowd.ask("takeEvents")
        self._samples = [self._sample()]
        self._printed = self._samples[0]
        self._events: Counter[str] = Counter()
        self._lag = 0.0
        self.began = self._samples[0].time

    @property
    def seconds(self) -> float:
        return time.monotonic() - self.began

    def wait(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while (left := end - time.monotonic()) > 0:
            time.sleep(min(left, 1))
            for crowd in self._crowds:
                taken = crowd.ask("takeEvents")
                self._events.update(taken["events"])
                self._lag = max(self._lag, taken["lag"])
            self._samples.append(self._sample())
            if self._samples[-1].time - self._printed.time >= PROGRESS_SECONDS:
                self._print_progress()

    def load(self) -> float:
        """Return the mean share of their quotas that the threads have used."""
        shares = _quota_shares(self._samples[0], self._samples[-1])
        return sum(shares) / len(shares)

    def doubts(self) -> list[str]:
        """Return the reasons why the measurement shows a limit of the generator or the machine."""
        doubts = []
        if self._lag > MAX_LAG_SECONDS:
            doubts.append(f"the generator lagged by {self._lag:.1f} s")
        if (cores := self._highest_generator_cores()) > MAX_GENERATOR_CORES:
            doubts.append(f"a thread of the generator used {cores:.0%} of a core for {BUSY_SECONDS} s")
        if (share := self._share_when_saturated()) < MIN_QUOTA_SHARE:
            doubts.append(f"a busy thread got only {share:.0%} of its quota")
        return doubts

    def _highest_generator_cores(self) -> float:
        highest = 0.0
        for index, first in enumerate(self._samples):
            if last := next(
                (later for later in self._samples[index:] if later.time >= first.time + BUSY_SECONDS), None
            ):
                highest = max(highest, *_generator_cores(first, last))
        return highest

    def _share_when_saturated(self) -> float:
        """Return the share of their quotas that the threads got while they never slept, or 1 if that time was short."""
        used = granted = saturated = 0.0
        for first, last in zip(self._samples, self._samples[1:], strict=False):
            seconds = last.time - first.time
            for quota in first.threads.keys() & last.threads.keys():
                if sum(last.threads[quota]) - sum(first.threads[quota]) >= 0.95 * seconds:
                    used += last.threads[quota].running - first.threads[quota].running
                    granted += quota.cores * seconds
                    saturated += seconds
        return used / granted if saturated >= 2 else 1.0

    def _sample(self) -> _Sample:
        threads = {}
        for quota in self._quotas:
            with suppress(OSError):  # the node has ended
                threads[quota] = thread_times(quota.thread)
        generator = [thread_times(pid).running for crowd in self._crowds for pid in crowd.pids]
        return _Sample(time.monotonic(), generator, threads)

    def _print_progress(self) -> None:
        first, last = self._printed, self._samples[-1]
        away = sum(crowd.presence().away for crowd in self._crowds)
        loads = " ".join(f"{share:.0%}" for share in _quota_shares(first, last))
        generator = f"generator {sum(_generator_cores(first, last)):.2f} cores, lag {self._lag:.2f} s"
        events = ", ".join(f"{number} {name}" for name, number in self._events.most_common())
        print_progress(f"  {self.seconds:3.0f} s: load {loads or 'unlimited'}; {generator}; {away} away; {events}")
        self._printed = last
        self._events.clear()


def _quota_shares(first: _Sample, last: _Sample) -> list[float]:
    return [
        (times.running - first.threads[quota].running) / (last.time - first.time) / quota.cores
        for quota, times in last.threads.items()
        if quota in first.threads
    ]


def _generator_cores(first: _Sample, last: _Sample) -> list[float]:
    pairs = zip(first.generator, last.generator, strict=True)
    return [(after - before) / (last.time - first.time) for before, after in pairs]
