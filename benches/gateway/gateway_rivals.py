"""The servers that compare_gateway measures beside palaver's gateway, with their installation and start.

Git ignores the directory .peers, which has all installed files. Servers that this machine cannot install are skipped with a note.
"""

from __future__ import annotations

import sys
from collections.abc import Collection
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from benches.common.page import ROOT
from benches.common.server import PEERS, Server
from benches.gateway.gateway_wires import PEERJS, RAW, ServerProtocol
from benches.program import Skipped, compile_c, install

SOURCES = ROOT / "benches" / "peers" / "gateway"


class Rival(NamedTuple):
    name: str
    wire: ServerProtocol
    command: tuple[str | Path, ...]
    needs: str
    """Name of the required tool: gcc, go, node, or python, which is always available."""
    is_secure: bool = False
    """Whether the server terminates TLS, and takes the file with its certificate and key as an argument."""


RIVALS = {
    rival.name: rival
    for rival in (
        Rival("C epoll relay", RAW, (PEERS / "epoll_relay",), "gcc"),
        Rival("uvloop relay", RAW, (sys.executable, SOURCES / "uvloop_relay.py"), "python"),
        Rival("gorilla (Go)", RAW, (PEERS / "gorilla_relay",), "go"),
        Rival("gorilla (Go) with TLS", RAW, (PEERS / "gorilla_relay",), "go", is_secure=True),
        Rival("PeerJS server", PEERJS, ("node", SOURCES / "peerjs_relay.js"), "node"),
        Rival("PeerJS server with TLS", PEERJS, ("node", SOURCES / "peerjs_relay.js"), "node", is_secure=True),
    )
}


def install_rivals(needs: Collection[str]) -> Skipped:
    """Build and install what rivals need. Return the needs that cannot be met here."""
    PEERS.mkdir(parents=True, exist_ok=True)
    missing = Skipped()
    for need, steps in (("gcc", _compile), ("go", _go), ("node", _npm)):
        if need in needs:
            with missing.unless_possible(need):
                steps()
    return missing


def _compile() -> None:
    compile_c(SOURCES / "epoll_relay.c", PEERS / "epoll_relay")


def _go() -> None:
    install("go", "build", "-o", PEERS / "gorilla_relay", ".", folder=SOURCES / "gorilla")


def _npm() -> None:
    install("node", "--version", folder=PEERS)
    wanted = (SOURCES / "package.json").read_text()
    stamp = PEERS / "package.json"
    if (PEERS / "node_modules").is_dir() and stamp.is_file() and stamp.read_text() == wanted:
        return
    stamp.write_text(wanted)
    options = ("--no-audit", "--no-fund", "--no-package-lock", "--loglevel=error")
    try:
        install("npm", "install", *options, folder=PEERS)
    except OSError:
        stamp.unlink()  # the installation is incomplete
        raise


def serve(rival: Rival, stack: ExitStack, *arguments: str | Path) -> tuple[Server, int]:
    """Start a server, and return it with its port. The server ends with the stack. Raise OSError if the start fails."""
    server = stack.enter_context(Server((*rival.command, *arguments)))
    return server, int(server.first_line())
