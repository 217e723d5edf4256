"""The servers of `compare_machines` and `compare_servers`, each with its clients: nodes, Centrifugo and LiveKit's server.

A server runs on `SERVER_CORE`, and its clients on `LOAD_CORE`. The clients are the Go programs in peers/servers/clients.
"""

import json
import os
import re
import shutil
import subprocess
import time
import tomllib
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from ipaddress import ip_address
from operator import sub
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any, Final, NamedTuple

from benches.common.cpu_quota import thread_times
from benches.common.gateway_tls import HOST, issue_certificate
from benches.common.loaded_node import CONFIG, LoadedNode
from benches.common.page import ROOT
from benches.common.pairs import LOAD_CORE, foreign_share, other_processes_ticks
from benches.common.server import SERVER_CORE, Server
from benches.program import WorkMissing, install
from harness.networks.host_network import HostNetwork, missing_requirement
from harness.networks.ports import free_port
from palaver.cli.bench.server_process import ServerProcess
from palaver.media.addresses import media_addresses

SOURCES: Final = ROOT / "benches" / "peers" / "servers"
PROGRAMS: Final = ROOT / ".peers" / "servers"
((KEY, SECRET),) = tomllib.loads(CONFIG.read_text())["auth"]["keys"].items()
SETTLE_SECONDS: Final = 0.1
"""Time after a step during which a server's CPU time still counts, for work that the server defers."""
CALL_FLAGS: Final = (
    "--set=doors.livekit=true",
    "--set=media.embedded=true",
    "--set=media.engine=native",
    "--set=media.port=0",
)
"""Flags of a node for the clients `calls`, which also needs `media.addresses`."""
CENTRIFUGO_RECOVERY: Final = {"history_size": 100, "history_ttl": "60s", "force_recovery": True}
CENTRIFUGO_CHANNELS: Final = {
    "presence": True,
    "allow_presence_for_subscriber": True,
    "join_leave": True,
    "force_push_join_leave": True,
    **CENTRIFUGO_RECOVERY,
    "allow_publish_for_subscriber": True,
}
"""Options with which a channel does the work of a room: a list of people, their joins and leaves, and recovery of messages."""
CENTRIFUGO_INBOXES: Final = {"name": "inbox", "allow_publish_for_client": True, **CENTRIFUGO_RECOVERY}
"""Namespace of the channels that carry offers, answers and candidates to one person each."""
DETECTION_MS: Final = 4100
"""Silence after which the browser client suspects its node, in milliseconds."""
CENTRIFUGO_PINGS: Final = {"ping_interval": "3s", "pong_timeout": "2.9s"}
"""Rarest pings that leave a client a second of tolerance within `DETECTION_MS`. The timeout must be below the interval."""


class Step(NamedTuple):
    """Measurement of one command of the clients. Times are in seconds."""

    reply: dict[str, Any]
    seconds: float
    cpu: float
    """CPU time of all threads of the server, until `SETTLE_SECONDS` after the step."""
    main_thread_cpu: list[float]
    """Part of `cpu` that the first thread of each process used, which is the event loop of a node."""
    client_load: float
    """Share of their cores that the clients used."""
    foreign_load: float
    """Number of cores that all other processes used, including the servers that wait for their turn."""
    memory: int
    """Growth of the server's resident memory, in bytes."""

    @property
    def units(self) -> int:
        """Number of joins, calls, messages, leaves or packets."""
        count: int = self.reply["count"]
        return count


class Side:
    """Running server of one or more processes with its clients, which run on `cores` and end with the stack."""

    def __init__(
        self, stack: ExitStack, pids: int | Sequence[int], *clients: str | Path, cores: Collection[int] = (LOAD_CORE,)
    ) -> None:
        self._server = ServerProcess(pids) if isinstance(pids, int) else ServerProcess(*pids)
        self._client_cores = len(cores)
        self._errors = stack.enter_context(TemporaryFile("w+"))  # noqa: SIM115
        self._clients = subprocess.Popen(
            [*clients, KEY, SECRET],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            text=True,
            preexec_fn=lambda: os.sched_setaffinity(0, cores),
        )
        stack.callback(self._stop_clients)

    def run(self, command: str, *arguments: int) -> Step:
        """Let the clients run a command, and measure both processes. Raise WorkMissing."""
        assert self._clients.stdin is not None and self._clients.stdout is not None
        clients = ServerProcess(self._clients.pid)
        known = {*self._server.pids, self._clients.pid, os.getpid()}
        memory, foreign_ticks, main_threads = (
            self.memory(),
            other_processes_ticks(known),
            self.main_thread_seconds(),
        )
        server_before, clients_before, began = self.cpu_seconds(), clients.cpu_seconds() or 0, time.monotonic()
        with suppress(BrokenPipeError):  # the clients have failed since the last command
            print(command, *arguments, file=self._clients.stdin, flush=True)
        if not (reply := self._clients.stdout.readline()):
            self._errors.seek(0)
            raise WorkMissing(self._errors.read() or f"the clients ended with {self._clients.wait()}")
        seconds = time.monotonic() - began
        client_load = (_cpu_seconds(clients) - clients_before) / seconds / self._client_cores
        foreign_load = foreign_share(known, foreign_ticks, began)
        time.sleep(SETTLE_SECONDS)
        return Step(
            reply=json.loads(reply),
            seconds=seconds,
            cpu=self.cpu_seconds() - server_before,
            main_thread_cpu=[*map(sub, self.main_thread_seconds(), main_threads, strict=False)],
            client_load=client_load,
            foreign_load=foreign_load,
            memory=self.memory() - memory,
        )

    def cpu_seconds(self) -> float:
        """Return the CPU time so far of all threads of the server. Raise WorkMissing if the server has ended."""
        return _cpu_seconds(self._server)

    def memory(self) -> int:
        """Return the resident memory of the server's processes in bytes, or 0 if one has ended."""
        return self._server.memory() or 0

    def main_thread_seconds(self) -> list[float]:
        """Return the CPU time so far of the first thread of each of the server's processes."""
        return [thread_times(pid).running for pid in self._server.pids]

    def _stop_clients(self) -> None:
        self._clients.kill()
        self._clients.communicate()


def _cpu_seconds(process: ServerProcess) -> float:
    if (seconds := process.cpu_seconds()) is None:
        raise WorkMissing(f"process {process.pids[0]} has ended")
    return seconds


def build_clients(name: str) -> Path:
    """Return the program `rooms`, `calls` or `doors`. Raise OSError if it cannot be built."""
    install("go", "build", "-buildvcs=false", "-o", PROGRAMS / name, f"./{name}", folder=SOURCES / "clients")
    return PROGRAMS / name


def find_centrifugo() -> Path:
    """Return the Centrifugo on the PATH, or else build the pinned release. Raise OSError if that fails."""
    if installed := shutil.which("centrifugo"):
        return Path(installed).absolute()
    program = PROGRAMS / "centrifugo"
    install("go", "build", "-o", program, "github.com/centrifugal/centrifugo/v6", folder=SOURCES / "centrifugo")
    return program


def module_version(program: Path) -> str:
    """Return the version of a Go program's module, or of a program that was built in its source tree the one that it prints."""
    found = re.search(r"^\tmod\t\S+\tv(\S+)", install("go", "version", "-m", program, folder=ROOT), re.MULTILINE)
    if not found:
        found = re.search(
            r"(\d+\.\d+\S*)", subprocess.run([program, "--version"], capture_output=True, text=True).stdout
        )
    return found[1] if found else "of an unknown version"


@contextmanager
def isolated_network() -> Iterator[str | None]:
    """Move this thread and its new processes to a network without a route to the outside, if this user has the rights.

    Yields the address for media, because WebRTC clients ignore the loopback interface. Without the rights, that is an address of
    this machine, or None.
    """
    if missing_requirement():
        addresses = map(ip_address, media_addresses())
        yield next((str(address) for address in addresses if address.version == 4 and not address.is_loopback), None)
        return
    with closing(HostNetwork()) as network:
        network.add(1)
        with network.inside(1):
            yield network.address(1)


def node_with_rooms(palaver: Path, clients: Path, stack: ExitStack) -> Side:
    node = LoadedNode(stack, tls=True, program=palaver)
    stack.push(lambda error_type, *_: None if error_type else node.require_tuned_paths("sendMessage"))
    return Side(stack, node.pid, clients, "palaver", node.url)


def centrifugo_with_rooms(centrifugo: Path, clients: Path, stack: ExitStack) -> Side:
    pid, url = start_centrifugo(stack, centrifugo)
    return Side(stack, pid, clients, "centrifugo", url)


def start_centrifugo(
    stack: ExitStack,
    centrifugo: Path,
    cores: Collection[int] = (SERVER_CORE,),
    pings: Mapping[str, str] | None = None,
    **more_settings: object,
) -> tuple[int, str]:
    """Start Centrifugo with TLS, and return its process ID and the URL for clients."""
    port, certificate = free_port(), str(issue_certificate(stack).file)
    tls = {"enabled": True, "cert_pem": certificate, "key_pem": certificate}
    settings = {
        "http_server": {"address": HOST, "port": port, "tls": tls},
        "client": {"token": {"hmac_secret_key": SECRET}, **(pings or {})},
        "channel": {"without_namespace": CENTRIFUGO_CHANNELS, "namespaces": [CENTRIFUGO_INBOXES]},
        "prometheus": {"enabled": True},
        "usage_stats": {"disabled": True},
        "log": {"file": str(PROGRAMS / "centrifugo.log")},
    }
    server = _start(stack, centrifugo, settings | more_settings, port, cores)
    return server.pid, f"wss://{HOST}:{port}/connection/websocket"


def node_with_calls(palaver: Path, clients: Path, address: str, stack: ExitStack) -> Side:
    node = LoadedNode(stack, *CALL_FLAGS, f"--set=media.addresses={address}", program=palaver)
    return Side(stack, node.pid, clients, node.url.removesuffix("/v1"))


def livekit_with_calls(livekit: Path, clients: Path, address: str, stack: ExitStack) -> Side:
    port = free_port()
    # One media port, as a node has. Without a STUN server of its own, LiveKit names public ones to its clients.
    media = {"node_ip": address, "udp_port": free_port(), "tcp_port": 0, "stun_servers": [f"{address}:{free_port()}"]}
    server = _start(stack, livekit, {"port": port, "bind_addresses": [HOST], "rtc": media, "keys": {KEY: SECRET}}, port)
    return Side(stack, server.pid, clients, f"ws://{HOST}:{port}")


def _start(
    stack: ExitStack, program: Path, settings: dict[str, Any], port: int, cores: Collection[int] = (SERVER_CORE,)
) -> Server:
    """Start a rival, and wait until it listens. The settings are written as JSON, which is also YAML."""
    file = Path(stack.enter_context(TemporaryDirectory(prefix="palaver-"))) / "settings.json"
    file.write_text(json.dumps(settings))
    server = stack.enter_context(Server((program, "--config", file), cores=cores))
    server.wait_for(port)
    return server
