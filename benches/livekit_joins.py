"""Benchmark of a node's processor time for a join by LiveKit's protocol, compared with a join by Palaver's protocol.

make bench-livekit                  # a minute; prints the table
make bench-livekit ARGS="--write"   # and puts it into docs/benchmarks/
"""

from __future__ import annotations

import asyncio
import json
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from itertools import count
from pathlib import Path
from statistics import median
from typing import NamedTuple

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from aiohttp import ClientSession
from call_setup import thread_seconds
from livekit.protocol.rtc import JoinRequest, SessionDescription, SignalRequest, SignalResponse
from loaded_node import ADMIN_API
from page import Row, Section, check_condition, describe_origin, format_ratio, options, report

from harness.process import NodeProcess, serving_process
from harness.scripted_calls import encode_join_request, first_livekit_offer
from harness.settings import KEY_ID, SECRET
from harness.video_measurements import NATIVE
from palaver.signaling.tokens import mint


class WorkAmount(NamedTuple):
    rounds: int = 10
    joins: int = 200
    """Number of joins of each protocol in one round."""


QUICK = WorkAmount(rounds=1, joins=5)
BAR = 2
"""Maximum ratio between the processor times of a LiveKit join and a Palaver join."""
HEAD = ("CPU of a Palaver node", "LiveKit's protocol", "Palaver's protocol", "ratio")
LIMITS = ("--set", "limits.requests_per_second=100000", "--set", "limits.request_burst=100000")
OFFER = first_livekit_offer()

Join = Callable[[ClientSession, str, str, bool], Awaitable[None]]


async def join_palaver(http: ClientSession, url: str, token: str, has_media: bool) -> None:
    def request(id: int, method: str, **params: object) -> str:
        return json.dumps({"jsonrpc": "2.0", "id": id, "method": method, "params": params})

    async with http.ws_connect(f"{url}/v1") as socket:
        await socket.send_str(request(1, "join", room="bench", token=token))
        assert "result" in json.loads(await socket.receive_str())
        if has_media:
            sdp = {"transport": "t", "direction": "send", "sdp": OFFER, "generation": 1}
            await socket.send_str(request(2, "sdpOffer", **sdp))
            while "result" not in (answer := json.loads(await socket.receive_str())):
                assert "error" not in answer, answer
        await socket.send_str(request(3, "leave"))
        await socket.receive()


async def join_livekit(http: ClientSession, url: str, token: str, has_media: bool) -> None:
    description = SessionDescription(type="offer", sdp=OFFER, id=1) if has_media else None
    query = {"access_token": token, "join_request": encode_join_request(JoinRequest(publisher_offer=description))}
    async with http.ws_connect(f"{url}/rtc/v1", params=query) as socket:
        last = "answer" if has_media else "join"
        while SignalResponse.FromString(await socket.receive_bytes()).WhichOneof("message") != last:
            pass
        await socket.send_bytes(SignalRequest(leave={}).SerializeToString())
        while not (await socket.receive()).type.name.startswith("CLOS"):
            pass


async def measure(node: NodeProcess, join: Join, has_media: bool, numbers: count[int], joins: int) -> float:
    """Return the node's CPU time per join, in milliseconds."""
    url = node.url.removesuffix("/v1").replace("ws:", "http:")
    tokens = [
        mint(KEY_ID, SECRET, identity=f"guest{next(numbers)}", room="bench", now=time.time()) for _ in range(joins)
    ]
    before = sum(thread_seconds(node))
    async with ClientSession() as http:
        for token in tokens:
            await join(http, url, token, has_media)
    return (sum(thread_seconds(node)) - before) / joins * 1000


async def compare(node: NodeProcess, has_media: bool, numbers: count[int], amount: WorkAmount) -> Row:
    """Measure both protocols in turns, and return a row of the table."""
    ours, livekit = [], []
    for _ in range(amount.rounds):
        ours.append(await measure(node, join_palaver, has_media, numbers, amount.joins))
        livekit.append(await measure(node, join_livekit, has_media, numbers, amount.joins))
    ratios = [theirs / own for theirs, own in zip(livekit, ours, strict=True)]
    return Row(
        "sequential join with a first offer" if has_media else "sequential join without media",
        f"{median(livekit):.2f} ms",
        f"{median(ours):.2f} ms",
        format_ratio(median(ratios), (min(ratios), max(ratios))),
        check_condition(f"≤ {BAR}", median(ratios) <= BAR),
    )


def main() -> int:
    chosen = options("Measure a node's processor time for joins by LiveKit's protocol and by Palaver's.").parse_args()
    numbers, amount = count(), QUICK if chosen.quick else WorkAmount()
    with (
        tempfile.TemporaryDirectory() as folder,
        serving_process(Path(folder), "", *NATIVE, *LIMITS, *ADMIN_API, "--set", "doors.livekit=true") as node,
    ):
        rows = [asyncio.run(compare(node, has_media, numbers, amount)) for has_media in (True, False)]
    return report(Section("livekit", describe_origin("bench-livekit"), rows, head=HEAD), chosen)


if __name__ == "__main__":
    sys.exit(main())
