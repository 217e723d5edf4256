"""Load balancer that forwards each connection to the next node."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from urllib.parse import urlsplit


class Balancer:
    """`url` is that of all nodes, for LiveKit clients. Nodes that do not answer are skipped."""

    def __init__(self, nodes: tuple[str, ...]) -> None:
        self.url = ""
        self.gate = asyncio.Event()
        """New connections wait until this event is set."""
        self.gate.set()
        self.refusals = 0
        """Number of further connections that fail."""
        self.is_holding = False
        """Whether data for a client waits for `release`."""
        self._marker: bytes | None = None
        self._released = asyncio.Event()
        self._nodes = [urlsplit(node) for node in nodes]
        self._writers: set[asyncio.StreamWriter] = set()

    def add(self, node: str) -> None:
        self._nodes.append(urlsplit(node))

    def use(self, *nodes: str) -> None:
        """Forward new connections to these nodes only, starting with the first."""
        self._nodes = [urlsplit(node) for node in nodes]

    def hold_from(self, marker: bytes) -> None:
        """Delay the data for a client until `release`, from the next chunk that contains `marker`."""
        self._marker = marker
        self._released.clear()

    def release(self) -> None:
        self._marker, self.is_holding = None, False
        self._released.set()

    def cut(self) -> None:
        """Break all connections."""
        for writer in self._writers:
            writer.transport.abort()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await self.gate.wait()
        if self.refusals:
            self.refusals -= 1
            writer.transport.abort()
            return
        for _ in self._nodes:
            self._nodes.append(node := self._nodes.pop(0))
            try:
                there, back = await asyncio.open_connection(node.hostname, node.port)
                break
            except OSError:
                continue
        else:
            writer.transport.abort()
            return
        ends = {writer, back}
        self._writers |= ends
        try:
            async with asyncio.TaskGroup() as both:
                both.create_task(self._copy(reader, back, is_for_client=False))
                both.create_task(self._copy(there, writer, is_for_client=True))
        finally:
            self._writers -= ends

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_for_client: bool) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(65536):
                if is_for_client and self._marker is not None and self._marker in data:
                    self.is_holding = True
                    await self._released.wait()
                writer.write(data)
                await writer.drain()
        writer.close()


@contextlib.asynccontextmanager
async def balancer(*nodes: str) -> AsyncIterator[Balancer]:
    """Forward connections to the nodes with these URLs during the block."""
    balancer = Balancer(nodes)
    server = await asyncio.start_server(balancer.serve, "127.0.0.1", 0)
    host, port = server.sockets[0].getsockname()
    balancer.url = f"ws://{host}:{port}"
    try:
        yield balancer
    finally:
        server.close()
        balancer.release()
        balancer.cut()
