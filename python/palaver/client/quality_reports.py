"""Periodic reports of a client's packet loss and delay, by which the node rates its connection."""

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import count
from typing import Any, Final

from aiortc import RTCPeerConnection

from palaver.base.version import VERSION
from palaver.client.errors import ClientError
from palaver.client.media_context import SignalingClient

PROGRAM: Final = f"palaver-python/{VERSION}"
MEASURE_SECONDS: Final = 4.0
STATS_TYPES: Final = ("remote-inbound-rtp", "inbound-rtp")
"""Types of the statistics that count the lost packets of the uplink and of the downlink."""
REPEAT_AFTER: Final = 15
"""Number of measurements after which an unchanged report is repeated, for a room's next owner."""


async def report_quality(client: SignalingClient, connections: Callable[[], Sequence[RTCPeerConnection]]) -> None:
    """Report the loss in both directions and the round-trip time after each noticeable change, like the JavaScript client."""
    before, reported = Counter[str](), None
    for measurement in count():
        await asyncio.sleep(MEASURE_SECONDS)
        with_media = (pc for pc in connections() if pc.getTransceivers())  # data channels have no statistics of loss
        reports = [await pc.getStats() for pc in with_media if pc.connectionState == "connected"]
        entries: list[Any] = [entry for report in reports for entry in report.values()]
        totals = Counter[str]()
        for entry in entries:
            if entry.type in STATS_TYPES:
                totals[entry.type] += entry.packetsReceived + entry.packetsLost
                totals[f"{entry.type} lost"] += entry.packetsLost
        added, before = totals - before, totals
        up, down = (min(1.0, added[f"{kind} lost"] / max(1, added[kind])) for kind in STATS_TYPES)
        rtt_ms = 1000 * max((getattr(entry, "roundTripTime", None) or 0.0 for entry in entries), default=0.0)
        coarse = round(up * 50), round(down * 50), round(rtt_ms / 100), measurement // REPEAT_AFTER
        if reports and coarse != reported:
            with suppress(ClientError):  # the node is busy or unreachable
                await client.call("networkQuality", lossUp=up, lossDown=down, rttMs=rtt_ms, browser=PROGRAM)
                reported = coarse
