"""A node on loopback and free ports, in the event loop of the test."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from msgspec.structs import replace

from harness.clients.operator import Answer, ask
from harness.processes.settings import KEY_ID, SECRET, node_settings
from palaver.auth.tokens import mint
from palaver.node import SignalingNode
from palaver.protocol.types import Role
from palaver.settings import Settings


class RunningNode:
    def __init__(self, node: SignalingNode) -> None:
        self.node = node
        host, port = node.gateway_address
        self.url = f"ws://{host}:{port}/v1"
        self.http = node.side_port.url

    @property
    def settings(self) -> Settings:
        """Settings for another node on the same ports, to start after this one has closed."""
        ours = self.node.settings
        gateway = replace(ours.gateway, port=self.node.gateway_address[1])
        return replace(ours, gateway=gateway, http=replace(ours.http, port=self.node.http_address[1]))

    async def ask(self, path: str, method: str = "GET", body: Any = None, **how: Any) -> Answer:
        """Send a request to the node's side port, by default with the admin token."""
        return await asyncio.to_thread(ask, self.http, path, method, body, **how)

    def token(
        self,
        identity: str,
        room: str | None = None,
        role: Role = "participant",
        name: str | None = None,
        ttl_seconds: float = 3600,
        **grants: object,
    ) -> str:
        return mint(
            KEY_ID,
            SECRET,
            identity=identity,
            room=room,
            role=role,
            name=name,
            ttl_seconds=ttl_seconds,
            grants=grants,
            now=time.time(),
        )


@asynccontextmanager
async def running_node(
    settings: Settings | None = None, source: Callable[[], Settings] | None = None, **parts: Any
) -> AsyncIterator[RunningNode]:
    """Run a node during the block. `parts` are arguments of `node_settings`, and `source` provides the settings for a reload."""
    node = SignalingNode(settings or node_settings(**parts), source)
    await node.start()
    try:
        yield RunningNode(node)
    finally:
        await node.close()
