"""Allocations at a TURN server, made with aioice."""

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Mapping
from typing import Any

from aioice import stun, turn

from harness.clients.entrances import exchange, http_request
from harness.services.tls import trusting_anybody
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.base.net.stun import parse_server

TURN = {"enabled": True, "port": 0}
"""Settings of a test node's TURN server."""
UDP, TLS = "turn:", "turns:"


class Allocation(asyncio.DatagramProtocol):
    def __init__(self):
        self.received = []
        self.is_closed = False

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, data, address):
        self.received.append(data)

    def connection_lost(self, error):
        self.is_closed = True

    @property
    def address(self):
        return self.transport.get_extra_info("sockname")

    async def exchange_with(self, other: Allocation) -> None:
        """Assert that a packet passes in each direction. Packets are repeated, because each end must permit the other first."""
        self.received.clear()
        other.received.clear()

        def have_arrived() -> bool:
            self.transport.sendto(b"there", other.address)
            other.transport.sendto(b"back", self.address)
            return b"there" in other.received and b"back" in self.received

        await wait_until(have_arrived, "packets pass between the allocations")


async def fetch_turn_server(gateway_url: str, token: str = "") -> dict[str, Any]:
    """Return the built-in TURN server from the route /ice-servers. Without a token, the request is anonymous."""
    headers = {"Host": "127.0.0.1"} | ({"Authorization": f"Bearer {token}"} if token else {})
    response = await exchange(gateway_url, http_request("GET", "/ice-servers", headers))
    assert response.status == 200, response.body
    return json.loads(response.body)["iceServers"][-1]


def url_of(server: Mapping[str, Any], scheme: str) -> str:
    return next(url for url in server["urls"] if url.startswith(scheme))


@contextlib.asynccontextmanager
async def allocated(server: Mapping[str, Any], url: str = UDP) -> AsyncIterator[Allocation]:
    """Hold an allocation during the block, with the credentials of an ICE server. `url` is a whole URL, or selects by scheme."""
    place = parse_server(url_of(server, url) if url in (UDP, TLS) else url)
    async with asyncio.timeout(TIMEOUT_SECONDS):
        transport, allocation = await turn.create_turn_endpoint(
            Allocation,
            (place.host, place.port),
            server["username"],
            server["credential"],
            ssl=trusting_anybody() if place.is_tls else None,
            transport="tcp" if place.is_tcp else "udp",
        )
    try:
        yield allocation
    finally:
        transport.close()
        with contextlib.suppress(TimeoutError):  # the server may be gone
            async with asyncio.timeout(0.2):
                while not allocation.is_closed:
                    await asyncio.sleep(0.002)


async def can_allocate(server: Mapping[str, Any], url: str = UDP) -> bool:
    try:
        async with allocated(server, url):
            return True
    except stun.TransactionFailed:
        return False
