"""Protocols of the servers that compare_gateway measures, and the workloads encoded in each protocol."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import NamedTuple

from palaver.bench.plan import Client, JoinStep, Message, MessageFlow, Part, PhaseDurations, Plan, Stage
from palaver.bench.sample_sdp import candidate, offer

MESSAGE_BYTES = 2048
BURST = 10
ACTIVE_PAIRS = 64
"""Number of pairs that relay messages while all other clients are idle."""
PER_SOURCE = 20_000
"""Maximum number of connections from one address, which has some 28,000 ports."""


class ServerProtocol(NamedTuple):
    """Protocol of a server: how a client connects, and how messages look. `...` in a message stands for its number."""

    target: Callable[[str, str], str]
    """Function that returns the request target for the ID and the room of a client."""
    relayed: Callable[[int | str, bytes], tuple[Part, ...]]
    """Function that encodes a message, given the index of its receiver ("*" for all) and the JSON of its body without braces."""
    arrival: bytes
    opening: Callable[[str], tuple[JoinStep, ...]] = lambda id: ()
    error: bytes = b""


def _wrapped(before: str, after: str) -> Callable[[int | str, bytes], tuple[Part, ...]]:
    def relayed(to: int | str, body: bytes) -> tuple[Part, ...]:
        head, _, tail = body.partition(b'"#"')
        return (before.replace("TO", str(to)).encode() + head, ..., tail + after.encode())

    return relayed


def _query(id: str, room: str) -> str:
    return f"/?id={id}&room={room}"


RAW = ServerProtocol(_query, _wrapped('{"to":"TO",', "}"), b'"type":"x"')
PEERJS = ServerProtocol(
    lambda id, room: f"/peerjs?key=peerjs&id={id}&token=t&version=1",
    _wrapped('{"type":"OFFER","dst":"TO","payload":{', "}}"),
    b'"type":"OFFER"',
    opening=lambda id: (JoinStep(b'"OPEN"'),),
    error=b'"type":"ERROR"',
)

SDP = json.dumps(offer(MESSAGE_BYTES))
BODIES = {
    "relay": f'"type":"x","sdp":{SDP},"generation":"#"'.encode(),
    "trickle": f'"type":"x","candidate":{json.dumps(candidate(200))},"sdpMid":"0","n":"#"'.encode(),
    # ASCII, because two-byte characters cost V8 twice as much. Palaver gets 1,024 two-byte characters instead.
    "fanout": f'"type":"x","message":"{"m" * MESSAGE_BYTES}","n":"#"'.encode(),
}


def rival_plan(
    wire: ServerProtocol, port: int, work: str, size: int, timing: PhaseDurations, rate: float | None = None
) -> Plan:
    """Return the plan for the same workload as a scenario of `palaver bench`.

    `size` is the number of pairs for relay and trickle, of members of the room for fanout, of clients that repeatedly connect and
    leave for joins, and of sessions for idle, where 64 pairs relay messages at a given rate while the others are silent.
    """
    comes_and_goes = work == "joins"
    count = {"relay": 2 * size, "trickle": 2 * size}.get(work, size)
    clients = tuple(
        Client(
            wire.target(str(index), str(0 if work == "fanout" else index // 2)),
            "",
            wire.opening(str(index)),
            # Other addresses than those of palaver's clients, because one address has too few ports for 30,000 clients.
            source=f"127.0.1.{index // PER_SOURCE + 1}",
            churns=0 if comes_and_goes else None,
        )
        for index in range(count)
    )
    pairs = {"relay": size, "trickle": size, "idle": ACTIVE_PAIRS}.get(work, 0)
    ends: list[tuple[int, tuple[int, ...], int | str]] = [
        (2 * pair, (2 * pair + 1,), 2 * pair + 1) for pair in range(pairs)
    ]
    if work == "fanout":
        ends = [(0, tuple(range(1, size)), "*")]
    body = BODIES.get(work, BODIES["relay"])
    flows = tuple(
        MessageFlow(
            sender=sender,
            receivers=receivers,
            messages=(Message(wire.relayed(to, body)),),
            arrival=wire.arrival,
            burst=BURST if work == "trickle" else 1,
        )
        for sender, receivers, to in ends
    )
    stage = Stage(work, window=None if comes_and_goes or rate else 1, rate=rate, churn=comes_and_goes)
    authority = f"127.0.0.1:{port}"
    return Plan("127.0.0.1", port, authority, clients, (stage,), flows, timing, error=wire.error)
