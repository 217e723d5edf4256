"""TCP proxy before one node, with the kinds of outages that real proxies have."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Literal
from urllib.parse import urlsplit

from harness.networks.ports import free_port

Outage = Literal["refused", "502", "swallowed"]
"""Kind of outage: nobody listens, the proxy reaches no node, or the proxy accepts connections and never answers."""
BAD_GATEWAY = b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


class FailingProxy:
    def __init__(self, node_url: str) -> None:
        self._node, self._port = urlsplit(node_url), free_port()
        self.url = f"ws://127.0.0.1:{self._port}{self._node.path}"
        self._outage: Outage | None = None
        self._writers: set[asyncio.StreamWriter] = set()

    async def listen(self) -> None:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", self._port, backlog=1024)

    def close(self) -> None:
        self._server.close()
        self._cut()

    async def fail(self, outage: Outage, seconds: float) -> None:
        """Break all connections, and return at the end of the outage."""
        self._outage = outage
        (self.close if outage == "refused" else self._cut)()
        await asyncio.sleep(seconds)
        self._outage = None
        if outage == "refused":
            await self.listen()

    def _cut(self) -> None:
        for writer in self._writers:
            writer.transport.abort()
        self._writers.clear()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._writers.add(writer)
        with suppress(OSError):
            if self._outage == "502":
                await reader.read(65536)
                writer.write(BAD_GATEWAY)
            elif self._outage == "swallowed":
                await reader.read()
            else:
                node_reader, node_writer = await asyncio.open_connection(self._node.hostname, self._node.port)
                self._writers.add(node_writer)
                await asyncio.gather(_copy(reader, node_writer), _copy(node_reader, writer))
        writer.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
    writer.close()


@asynccontextmanager
async def failing_proxy(node_url: str) -> AsyncIterator[FailingProxy]:
    proxy = FailingProxy(node_url)
    await proxy.listen()
    try:
        yield proxy
    finally:
        proxy.close()
