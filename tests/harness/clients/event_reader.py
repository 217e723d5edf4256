"""Reader of a node's event stream (server-sent events)."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

import aiohttp

from harness.clients.operator import OPERATOR
from harness.processes.node import RunningNode
from harness.suite.waiting import TIMEOUT_SECONDS


class StreamEvent(NamedTuple):
    id: str
    event: str
    data: Any


class EventStreamReader:
    def __init__(self, answer: aiohttp.ClientResponse) -> None:
        self.answer = answer
        self.last = ""

    async def read_block(self) -> dict[str, str]:
        """Return the fields of the next block of the stream. A comment has no fields."""
        async with asyncio.timeout(TIMEOUT_SECONDS):
            lines = (await self.answer.content.readuntil(b"\n\n")).decode().splitlines()
        return dict(line.split(": ", 1) for line in lines if line and not line.startswith(":"))

    async def read_events(self, count: int = 1) -> list[StreamEvent]:
        told = []
        while len(told) < count:
            fields = await self.read_block()
            self.last = fields.get("id", self.last)
            if "data" in fields:
                told.append(StreamEvent(self.last, fields["event"], json.loads(fields["data"])))
        return told

    async def wait_until_started(self) -> None:
        """Wait until the stream has started, so that it contains all later events."""
        while not self.last:
            self.last = (await self.read_block()).get("id", "")


@asynccontextmanager
async def event_stream(node: RunningNode, query: str = "", last: str = "") -> AsyncIterator[EventStreamReader]:
    """Open the event stream. `last` is the id of the last known event."""
    headers = OPERATOR | ({"Last-Event-ID": last} if last else {})
    url = f"{node.http}/v1/events/stream?{query}"
    async with aiohttp.ClientSession(headers=headers) as session, session.get(url) as answer:
        assert answer.status == 200, await answer.text()
        assert answer.content_type == "text/event-stream"
        yield EventStreamReader(answer)
