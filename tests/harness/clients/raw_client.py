"""Minimal client over aiohttp's WebSocket, which sends only what a test requests."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp

from harness.processes.node import RunningNode
from harness.suite.waiting import TIMEOUT_SECONDS


class RawClient:
    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.socket = socket
        self.events: list[dict[str, Any]] = []
        self.peer = ""

    async def ask(self, method: str, **params: Any) -> dict[str, Any]:
        """Return the reply. Earlier events are added to `events`."""
        await self.socket.send_json({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        while "method" in (message := await self.socket.receive_json(timeout=TIMEOUT_SECONDS)):
            self.events.append(message)
        return message

    async def call(self, method: str, **params: Any) -> Any:
        """Return the result. Raises KeyError for an error reply."""
        return (await self.ask(method, **params))["result"]

    async def closed(self) -> int:
        """Read all remaining events, and return the close code."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            async for message in self.socket:
                self.events.append(message.json())
        assert self.socket.close_code is not None
        return self.socket.close_code


@asynccontextmanager
async def connected_client(url: str, *protocols: str, **how: Any) -> AsyncIterator[RawClient]:
    """Connect without joining a room. `how` has options for aiohttp."""
    async with (
        aiohttp.ClientSession() as session,
        session.ws_connect(url, protocols=["palaver.v1", *protocols], **how) as socket,
    ):
        yield RawClient(socket)


@asynccontextmanager
async def joined_client(node: RunningNode, identity: str, room: str = "room", **join: Any) -> AsyncIterator[RawClient]:
    """Join a room for the duration of the block."""
    role = join.pop("role", "participant")
    async with connected_client(node.url) as one:
        reply = await one.call("join", room=room, token=node.token(identity, role=role), **join)
        one.peer = reply["you"]["peer"]
        yield one


CALL_EVENTS = [
    "room_started",
    "participant_joined",
    "track_published",
    "track_unpublished",
    "participant_left",
    "room_finished",
]
"""Events that `join_publish_and_leave` causes."""


async def join_publish_and_leave(node: RunningNode, room: str = "room", identity: str = "alice") -> None:
    """Join a room, publish a track, and leave."""
    async with joined_client(node, identity, room) as one:
        await one.call("createProducer", id=f"mic-{room}", transport="t", kind="audio", source="microphone")
        await one.call("leave")
