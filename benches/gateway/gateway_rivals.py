"""Relays that check nothing, as baselines of the gateway: their programs, and the workloads in their protocol.

A client connects with `/?id=N`. A message that begins with `{"to":"N"` goes to that client, and `{"to":"*"` to all others.
"""

import json
import sys
from contextlib import ExitStack
from typing import Final

from benches.common.page import ROOT
from benches.common.server import PEERS, Server
from benches.program import compile_c
from palaver.cli.bench.plan import Client, Message, MessageFlow, PhaseDurations, Plan, Stage
from palaver.cli.bench.sample_sdp import candidate, offer

SOURCES: Final = ROOT / "benches" / "peers" / "gateway"
C_RELAY, UVLOOP_RELAY = "C epoll relay", "uvloop relay"
RIVALS: Final = {C_RELAY: (PEERS / "epoll_relay",), UVLOOP_RELAY: (sys.executable, SOURCES / "uvloop_relay.py")}
"""Command of each relay, by name."""

MESSAGE_BYTES: Final = 2048
CANDIDATES_PER_BURST: Final = 10
OFFER: Final = f'"sdp":{json.dumps(offer(MESSAGE_BYTES))},"generation":'
FIELDS: Final = {
    "trickle": f'"candidate":{json.dumps(candidate(200))},"sdpMid":"0","n":',
    "fanout": f'"message":"{"m" * MESSAGE_BYTES}","n":',
}
"""JSON of a message between its type and its number, by preset. The other presets send `OFFER`."""


def build_c_relay() -> None:
    """Compile the relay in C. Raise OSError if there is no C compiler."""
    compile_c(SOURCES / "epoll_relay.c", PEERS / "epoll_relay")


def serve(name: str, stack: ExitStack) -> tuple[Server, int]:
    """Start a relay, and return it with its port. The relay ends with the stack. Raise OSError if the start fails."""
    server = stack.enter_context(Server(RIVALS[name]))
    return server, int(server.first_line())


def rival_plan(port: int, preset: str, size: int, timing: PhaseDurations) -> Plan:
    """Return the plan that gives a relay the same workload as a preset of `palaver bench`.

    `size` is the number of pairs for relay and trickle, of members of the room for fanout, and of clients that repeatedly connect
    and leave for joins.
    """
    has_churn = preset == "joins"
    pairs = size if preset in ("relay", "trickle") else 0
    clients = tuple(
        Client(
            f"/?id={index}&room={0 if preset == 'fanout' else index // 2}",
            "",
            (),
            source="127.0.1.1",  # leaves the ports of 127.0.0.1 to the clients of Palaver
            churns=0 if has_churn else None,
        )
        for index in range(2 * pairs or size)
    )
    ends: list[tuple[int, tuple[int, ...], int | str]] = [
        (2 * pair, (2 * pair + 1,), 2 * pair + 1) for pair in range(pairs)
    ]
    if preset == "fanout":
        ends = [(0, tuple(range(1, size)), "*")]
    flows = tuple(
        MessageFlow(
            sender=sender,
            receivers=receivers,
            messages=(Message((f'{{"to":"{to}","type":"x",{FIELDS.get(preset, OFFER)}'.encode(), ..., b"}")),),
            arrival=b'"type":"x"',
            burst=CANDIDATES_PER_BURST if preset == "trickle" else 1,
        )
        for sender, receivers, to in ends
    )
    stage = Stage(preset, window=None if has_churn else 1, churn=has_churn)
    return Plan("127.0.0.1", port, f"127.0.0.1:{port}", clients, (stage,), flows, timing)
