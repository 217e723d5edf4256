"""The warning about blocked UDP when all clients connect over TCP."""

from __future__ import annotations

import socket

from harness.media import LOOPBACK, RecordedMediaEvents
from harness.waiting import wait_until
from palaver.media.native import MIN_TCP_PACKETS, NativeMediaNode

PACKET = b"\x00\x04ping"
"""With its length before it (RFC 4571)."""


async def test_media_node_warns_of_blocked_udp_on_tcp_only_traffic_until_a_datagram_arrives() -> None:
    node = NativeMediaNode("n1", RecordedMediaEvents(), LOOPBACK)
    try:
        at = (LOOPBACK[0], node.port)
        with socket.create_connection(at) as client, socket.socket(type=socket.SOCK_DGRAM) as other:
            client.sendall(PACKET * (MIN_TCP_PACKETS - 1))
            await wait_until(lambda: node._engine.engine.heard == (0, MIN_TCP_PACKETS - 1), "all have come")
            assert node.issues() == []
            client.sendall(PACKET)
            await wait_until(lambda: bool(node.issues()), "it is told")
            assert f"no datagram has arrived at port {node.port}" in node.issues()[0].what
            other.sendto(b"ping", at)
            await wait_until(lambda: not node.issues(), "it is well")
    finally:
        await node.close()
