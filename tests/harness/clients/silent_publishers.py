"""Participants who announce a microphone and a camera but have no media connection, so that a hundred are cheap."""

import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from harness.processes.settings import KEY_ID, SECRET
from palaver.auth.tokens import mint
from palaver.client import Client, connect


class SilentPublishers:
    """Publishers "s0", "s1" and so on, with the producers "mic-0", "camera-0" and so on."""

    def __init__(self, url: str, room: str, stack: AsyncExitStack) -> None:
        self.clients: list[Client] = []
        self._url, self._room, self._stack = url, room, stack

    async def add(self, people: int = 1) -> None:
        for number in range(len(self.clients), len(self.clients) + people):
            token = mint(KEY_ID, SECRET, identity=f"s{number}", room=self._room, ttl_seconds=3_600, now=time.time())
            client = await self._stack.enter_async_context(connect(self._url, token))
            self.clients.append(client)
            await client.join(self._room)
            for id, kind, source in ("mic", "audio", "microphone"), ("camera", "video", "camera"):
                await client.call("createProducer", id=f"{id}-{number}", transport="idle", kind=kind, source=source)


@asynccontextmanager
async def silent_publishers(url: str, room: str, people: int = 0) -> AsyncIterator[SilentPublishers]:
    async with AsyncExitStack() as stack:
        publishers = SilentPublishers(url, room, stack)
        await publishers.add(people)
        yield publishers
