"""The servers that `rates` and `compare_servers` measure, each with its clients: nodes, Centrifugo and LiveKit's server.

A server runs on `SERVER_CORE`, and its clients on `LOAD_CORE`. The clients are the Go programs in peers/servers/clients.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from ipaddress import ip_address
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any, Final, NamedTuple

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from gateway_tls import HOST, issue_certificate
from janus import free_port
from loaded_node import CONFIG, LoadedNode
from page import ROOT
from pairs import LOAD_CORE
from program import WorkMissing, install
from server import Server

from harness.host_network import HostNetwork, missing_requirement
from palaver.bench.server_process import ServerProcess
from palaver.media.addresses import media_addresses

SOURCES: Final = Path(__file__).parent / "peers" / "servers"
PROGRAMS: Final = ROOT / ".peers" / "servers"
((KEY, SECRET),) = tomllib.loads(CONFIG.read_text())["auth"]["keys"].items()
SETTLE_SECONDS: Final = 0.1
"""Time after a step during which a server's CPU time still counts, for work that the server defers."""
CENTRIFUGO_CHANNELS: Final = {
    "presence": True,
    "allow_presence_for_subscriber": True,
    "join_leave": True,
    "force_push_join_leave": True,
    "history_size": 100,
    "history_ttl": "60s",
    "force_recovery": True,
    "allow_publish_for_subscriber": True,
}
"""Options with which a channel does the work of a room: a list of people, their joins and leaves, and recovery of messages."""


class Step(NamedTuple):
    """Measurement of one command of the clients. Times are in seconds."""

    reply: dict[str, Any]
    seconds: float
    cpu: float
    """CPU time of all threads of the server, until `SETTLE_SECONDS` after the step."""
    main_thread_cpu: float
    """Part of `cpu` that the first thread used, which is the event loop of a node."""
    server_load: float
    """Share of its core that the server used during the step."""
    client_load: float
    memory: int
    """Growth of the server's resident memory, in bytes."""

    @property
    def units(self) -> int:
        """Number of joins, messages, leaves or packets."""
        count: int = self.reply["count"]
        return count


class Side:
    """Running server with its clients, which end with the stack."""

    def __init__(self, stack: ExitStack, pid: int, *clients: str | Path) -> None:
        self._server = ServerProcess(pid)
        self._errors = stack.enter_context(TemporaryFile("w+"))  # noqa: SIM115
        self._clients = subprocess.Popen(
            [*clients, KEY, SECRET],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            text=True,
            preexec_fn=lambda: os.sched_setaffinity(0, {LOAD_CORE}),
        )
        stack.callback(self._stop_clients)

    def run(self, command: str, *arguments: int) -> Step:
        """Let the clients run a command, and measure both processes. Raise WorkMissing."""
        assert self._clients.stdin is not None and self._clients.stdout is not None
        clients = ServerProcess(self._clients.pid)
        memory, main_thread = self._server.memory() or 0, self._main_thread_seconds()
        server_before, clients_before, began = _cpu_seconds(self._server), clients.cpu_seconds() or 0, time.monotonic()
        with suppress(BrokenPipeError):  # the clients have failed since the last command
            print(command, *arguments, file=self._clients.stdin, flush=True)
        if not (reply := self._clients.stdout.readline()):
            self._errors.seek(0)
            raise WorkMissing(self._errors.read() or f"the clients ended with {self._clients.wait()}")
        seconds = time.monotonic() - began
        server_load = (_cpu_seconds(self._server) - server_before) / seconds
        client_load = (_cpu_seconds(clients) - clients_before) / seconds
        time.sleep(SETTLE_SECONDS)
        return Step(
            reply=json.loads(reply),
            seconds=seconds,
            cpu=_cpu_seconds(self._server) - server_before,
            main_thread_cpu=self._main_thread_seconds() - main_thread,
            server_load=server_load,
            client_load=client_load,
            memory=(self._server.memory() or 0) - memory,
        )

    def _main_thread_seconds(self) -> float:
        return int(Path(f"/proc/{self._server.pids[0]}/schedstat").read_text().split()[0]) / 1e9

    def _stop_clients(self) -> None:
        self._clients.kill()
        self._clients.communicate()


def _cpu_seconds(process: ServerProcess) -> float:
    if (seconds := process.cpu_seconds()) is None:
        raise WorkMissing(f"process {process.pids[0]} has ended")
    return seconds


def build_clients(name: str) -> Path:
    """Return the program `rooms` or `calls`. Raise OSError if it cannot be built."""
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
    """Return the version of a Go program's module. The programs themselves know it only if their makers have built them."""
    found = re.search(r"^\tmod\t\S+\tv(\S+)", install("go", "version", "-m", program, folder=ROOT), re.MULTILINE)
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
    # Without the admin API, as by default: its journal of events is work that Centrifugo does not do.
    node = LoadedNode(stack, "--set=http.admin_token=", tls=True, program=palaver)
    return Side(stack, node.pid, clients, "palaver", node.url)


def centrifugo_with_rooms(centrifugo: Path, clients: Path, stack: ExitStack) -> Side:
    port, certificate = free_port(), str(issue_certificate(stack).file)
    tls = {"enabled": True, "cert_pem": certificate, "key_pem": certificate}
    settings = {
        "http_server": {"address": HOST, "port": port, "tls": tls},
        "client": {"token": {"hmac_secret_key": SECRET}},
        "channel": {"without_namespace": CENTRIFUGO_CHANNELS},
        "prometheus": {"enabled": True},
        "usage_stats": {"disabled": True},
        "log": {"file": str(PROGRAMS / "centrifugo.log")},
    }
    server = _start(stack, centrifugo, settings, port)
    return Side(stack, server.pid, clients, "centrifugo", f"wss://{HOST}:{port}/connection/websocket")


def node_with_calls(palaver: Path, clients: Path, address: str, stack: ExitStack) -> Side:
    settings = ("doors.livekit=true", "media.embedded=true", "media.engine=native", "media.port=0")
    flags = (f"--set={setting}" for setting in (*settings, f"media.addresses={address}"))
    node = LoadedNode(stack, *flags, program=palaver)
    return Side(stack, node.pid, clients, node.url.removesuffix("/v1"))


def livekit_with_calls(livekit: Path, clients: Path, address: str, stack: ExitStack) -> Side:
    port = free_port()
    # One media port, as a node has. Without a STUN server of its own, LiveKit names public ones to its clients.
    media = {"node_ip": address, "udp_port": free_port(), "tcp_port": 0, "stun_servers": [f"{address}:{free_port()}"]}
    server = _start(stack, livekit, {"port": port, "bind_addresses": [HOST], "rtc": media, "keys": {KEY: SECRET}}, port)
    return Side(stack, server.pid, clients, f"ws://{HOST}:{port}")


def _start(stack: ExitStack, program: Path, settings: dict[str, Any], port: int) -> Server:
    """Start a rival, and wait until it listens. The settings are written as JSON, which is also YAML."""
    file = Path(stack.enter_context(TemporaryDirectory(prefix="palaver-"))) / "settings.json"
    file.write_text(json.dumps(settings))
    server = stack.enter_context(Server((program, "--config", file)))
    server.wait_for(port)
    return server
