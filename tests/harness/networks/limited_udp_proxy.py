"""UDP proxy with limited bandwidth between a browser and the media node."""

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import cast

from harness.suite.uses import require

Address = tuple[str, int]
QUEUE_SECONDS = 0.3
"""Longest queueing delay in seconds, as in a household router. Further packets are dropped."""

# Directs all media of a page through the proxy.
_LED = """{
    const take = RTCPeerConnection.prototype.setRemoteDescription;
    RTCPeerConnection.prototype.setRemoteDescription = function ({ type, sdp }) {
        const udp = sdp.replace(/a=candidate:\\S+ 1 tcp .*\\r\\n/gi, "");
        return take.call(this, { type, sdp: udp.replace(/(a=candidate:\\S+ 1 udp \\d+ \\S+) \\d+/gi, "$1 PORT") });
    };
}"""


class LimitedUdpProxy(asyncio.DatagramProtocol):
    """Forwards datagrams to a local port, and replies at `rate` bits per second. A rate of 0 drops everything.

    With `lost_every` n, every nth datagram is dropped, counted over both directions. `reply_loss` is the share of
    replies that are dropped at random.
    """

    def __init__(self, target: int, rate: float) -> None:
        self.rate = rate
        self.lost_every = 0
        self.reply_loss = 0.0
        self._rng = random.Random(1)
        self._carried = 0
        self._target = target
        self._backs: dict[Address, asyncio.Task[asyncio.DatagramTransport]] = {}
        """Socket towards the node by browser address."""
        self._free_at = 0.0

    def limit_bandwidth(self, bits_per_second: float) -> None:
        require("shaped_link")
        self.rate = bits_per_second

    @property
    def script(self) -> str:
        """Script that must run in the page before its own."""
        return _LED.replace("PORT", str(self._front.get_extra_info("sockname")[1]))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._front = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, sender: Address) -> None:
        if self.rate and not self._is_lost():
            if sender not in self._backs:
                self._backs[sender] = asyncio.create_task(self._open(sender))
            self._backs[sender].add_done_callback(lambda back: back.result().sendto(data))

    async def _open(self, browser: Address) -> asyncio.DatagramTransport:
        line = self

        class Back(asyncio.DatagramProtocol):
            def datagram_received(self, data: bytes, sender: Address) -> None:
                line.carry(data, browser)

        loop = asyncio.get_running_loop()
        return (await loop.create_datagram_endpoint(Back, remote_addr=("127.0.0.1", self._target)))[0]

    def carry(self, data: bytes, browser: Address) -> None:
        loop = asyncio.get_running_loop()
        if self._rng.random() < self.reply_loss:
            return
        begin = max(loop.time(), self._free_at)
        if self.rate and begin - loop.time() < QUEUE_SECONDS and not self._is_lost():
            self._free_at = begin + 8 * len(data) / self.rate
            loop.call_at(self._free_at, self._front.sendto, data, browser)

    def _is_lost(self) -> bool:
        self._carried += 1
        return self.lost_every > 0 and self._carried % self.lost_every == 0

    async def close(self) -> None:
        self.rate = 0.0
        for back in self._backs.values():
            (await back).close()
        self._front.close()


@asynccontextmanager
async def limited_udp_proxy(target: int, rate: float = 1e9) -> AsyncIterator[LimitedUdpProxy]:
    loop = asyncio.get_running_loop()
    _, line = await loop.create_datagram_endpoint(lambda: LimitedUdpProxy(target, rate), local_addr=("127.0.0.1", 0))
    try:
        yield line
    finally:
        await line.close()
