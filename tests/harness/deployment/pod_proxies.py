"""TCP proxies around the pods of a `StatefulSet`: the ingress for clients, and sidecars for the links between nodes."""

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable, Collection
from contextlib import suppress
from itertools import count
from typing import Final

from harness.networks.host_network import HostNetwork

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]

CONNECT_SECONDS: Final = 1.0
SO_ORIGINAL_DST: Final = 80
"""Socket option from linux/netfilter_ipv4.h."""
SIDECAR_MARK: Final = 1
"""Firewall mark that exempts a sidecar's own connections from the redirection."""


class Proxy:
    """Forwarder that closes both ends of a connection when one ends. Subclasses choose the upstream."""

    def __init__(self) -> None:
        self._servers: list[asyncio.Server] = []
        self._connections: dict[asyncio.StreamWriter, asyncio.Task[None]] = {}

    async def close(self) -> None:
        for server in self._servers:
            server.close()
        for downstream, task in self._connections.items():
            downstream.transport.abort()
            task.cancel()
        await asyncio.gather(*self._connections.values(), return_exceptions=True)

    async def _connect(self, downstream: asyncio.StreamWriter) -> Streams:
        raise NotImplementedError

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections[writer] = asyncio.create_task(self._forward(reader, writer))

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            with suppress(OSError):
                upstream_reader, upstream_writer = await self._connect(writer)
                await asyncio.gather(_copy(reader, upstream_writer), _copy(upstream_reader, writer))
        finally:
            del self._connections[writer]
            if not writer.is_closing():
                writer.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        with suppress(OSError):
            while data := await reader.read(65_536):
                writer.write(data)
                await writer.drain()
    finally:
        writer.close()


class Ingress(Proxy):
    """Load balancer that terminates TLS, and passes connections to the ready pods in turn."""

    def __init__(self, endpoints: Callable[[], list[tuple[str, int]]]) -> None:
        super().__init__()
        self._endpoints = endpoints
        self._turns = count()

    async def listen(self, address: str, tls: ssl.SSLContext) -> None:
        self._servers.append(await asyncio.start_server(self._accept, address, 443, ssl=tls))

    async def _connect(self, downstream: asyncio.StreamWriter) -> Streams:
        endpoints, first = self._endpoints(), next(self._turns)
        for turn in range(first, first + len(endpoints)):
            with suppress(OSError):
                async with asyncio.timeout(CONNECT_SECONDS):
                    return await asyncio.open_connection(*endpoints[turn % len(endpoints)])
        raise ConnectionRefusedError


class Sidecar(Proxy):
    """Transparent proxy for the TCP connections from one host to the others, as in a service mesh. UDP bypasses the proxy."""

    def __init__(self, network: HostNetwork, host: int) -> None:
        super().__init__()
        self._network = network
        self._host = host
        self._blocked: Collection[str] = ()
        self._upstreams: dict[asyncio.StreamWriter, str] = {}

    async def listen(self) -> None:
        with self._network.inside(self._host):
            listener = socket.create_server(("127.0.0.1", 0), backlog=128)
        self._servers.append(await asyncio.start_server(self._accept, sock=listener))
        rules = (
            "table ip sidecar { chain c { type nat hook output priority -100;",
            f'oifname "eth0" meta l4proto tcp meta mark != {SIDECAR_MARK} redirect to {listener.getsockname()[1]}',
            "}\n}",
        )
        await asyncio.to_thread(self._network.run, self._host, "nft -f -", *rules)

    def block(self, addresses: Collection[str]) -> int:
        """Close the current and future connections to exactly these addresses. Return the number of current ones."""
        self._blocked = addresses
        tasks = [task for downstream, task in self._connections.items() if self._upstreams.get(downstream) in addresses]
        return sum(task.cancel() for task in tasks)

    async def _connect(self, downstream: asyncio.StreamWriter) -> Streams:
        accepted = downstream.get_extra_info("socket")
        accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        port, packed = struct.unpack("!2xH4s8x", accepted.getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16))
        if (address := socket.inet_ntoa(packed)) in self._blocked:
            raise ConnectionRefusedError
        self._upstreams[downstream] = address
        with self._network.inside(self._host):
            upstream = socket.socket(proto=socket.IPPROTO_TCP)
        try:
            upstream.setblocking(False)
            upstream.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, SIDECAR_MARK)
            async with asyncio.timeout(CONNECT_SECONDS):
                await asyncio.get_running_loop().sock_connect(upstream, (address, port))
        except BaseException:
            upstream.close()
            raise
        return await asyncio.open_connection(sock=upstream)
