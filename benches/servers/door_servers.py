"""The servers of `compare_doors`, each with its clients: nodes with default settings, peerjs-server and y-webrtc's server.

All processes of a server share `SERVER_CORE`, and log to files in `PEERS`. The clients are peers/servers/clients/doors.
"""

import json
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from benches.common.loaded_node import PROGRAM, check_tuned_paths, print_progress
from benches.common.server import PEERS, SERVER_CORE, STOP_SECONDS, Server
from benches.overload.overload_lab import wait_until_linked
from benches.program import install
from benches.servers.rival_servers import KEY, SECRET, SOURCES, Side
from harness.networks.ports import free_port
from harness.processes.command import clean_environ
from harness.processes.process import NodeProcess

PROJECT: Final = SOURCES / "doors"
"""Folder whose lock file pins the rivals."""
PACKAGES: Final = PROJECT / "node_modules"
ORIGIN: Final = "https://game.example"
"""Origin of the clients' page."""
PATHS: Final = {"y-webrtc": "/y-webrtc", "palaver": "/v1"}
"""Path of a node's socket, by protocol. PeerJS's clients add their own."""
FREE_PORTS: Final = ("--port=0", "--set=http.port=0", "--set=media.port=0")


class Rival(NamedTuple):
    """Server of a library, which reads its port from the variable `PORT`."""

    name: str
    package: str
    program: str
    """Path in the package."""
    flags: Sequence[str] = ()

    def start(self, clients: Path, protocol: str, stack: ExitStack) -> Side:
        port, command = free_port(), ("node", str(PACKAGES / self.package / self.program), *self.flags)
        PEERS.mkdir(parents=True, exist_ok=True)
        server = stack.enter_context(Server(command, {"PORT": str(port)}, log=PEERS / f"doors-{self.package}.log"))
        server.wait_for(port)
        return Side(stack, server.pid, clients, protocol, f"ws://127.0.0.1:{port}", ORIGIN)


PEERJS_SERVER: Final = Rival("peerjs-server", "peer", "dist/bin/peerjs.js", ("--host", "127.0.0.1"))
Y_WEBRTC_SERVER: Final = Rival("y-webrtc's server", "y-webrtc", "bin/server.js")


def install_rivals() -> list[str]:
    """Install the locked packages unless they are there, and return a sentence with each version. Raise OSError."""
    node = install("node", "--version", folder=PROJECT).strip().removeprefix("v")
    installed = PACKAGES / ".package-lock.json"
    if not installed.exists() or installed.stat().st_mtime < (PROJECT / "package-lock.json").stat().st_mtime:
        install("npm", "ci", "--loglevel=error", "--no-audit", "--no-fund", folder=PROJECT)
    versions = [
        f"{rival.name} {json.loads((PACKAGES / rival.package / 'package.json').read_bytes())['version']}."
        for rival in (PEERJS_SERVER, Y_WEBRTC_SERVER)
    ]
    return [*versions, f"Node.js {node}."]


def start_node(clients: Path, protocol: str, workers: int, flags: Sequence[str], stack: ExitStack) -> Side:
    """Start `palaver serve` with the settings that the protocol's clients need, and with further flags."""
    state = stack.enter_context(TemporaryDirectory(prefix="palaver-"))
    settings = f"auth.keys.{KEY}={SECRET}", f"{'gateway' if protocol == 'palaver' else 'anonymous'}.origins={ORIGIN}"
    own = ("--json", f"--state-dir={state}", f"--workers={workers}", *(f"--set={setting}" for setting in settings))
    PEERS.mkdir(parents=True, exist_ok=True)
    node = NodeProcess(
        (PROGRAM, "serve", *FREE_PORTS, *own, *flags),
        environment=clean_environ(),
        log=PEERS / f"doors-{protocol}-{workers}.log",
        cores=[SERVER_CORE],
        stop_seconds=STOP_SECONDS,
    )
    stack.enter_context(node)
    if workers > 1:
        wait_until_linked(node.side_ports)
    if protocol == "palaver":
        check = partial(check_tuned_paths, node.side_ports, ("sdpOffer", "iceCandidate"), has_workers=workers > 1)
        stack.push(lambda error_type, *_: None if error_type else check())
    pids = [node.process.pid, *(worker["pid"] for worker in node.where.get("workers", ()))]
    print_progress(f"  processes of the node for {protocol}: {', '.join(map(str, pids))}")  # for a profiler
    return Side(stack, pids, clients, protocol, node.url.removesuffix("/v1") + PATHS.get(protocol, ""), ORIGIN)
