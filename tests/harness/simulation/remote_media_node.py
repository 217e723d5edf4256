"""A media node that is reached over a simulated link."""

import asyncio
import random
from collections.abc import Awaitable, Coroutine
from typing import Any

from msgspec.structs import astuple

from harness.simulation.memory_links import MemoryLinks, MemoryNetwork
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.media.hosted_media import EngineFactory, MediaRpcServer
from palaver.cluster.rooms.media.remote_media_node import RemoteMediaNode
from palaver.cluster.rooms.media.rpc import EVENTS
from palaver.signaling.ports import MediaEventListener

TASKS: set[asyncio.Task[Any]] = set()


def later(seconds: float, call: Any) -> None:
    asyncio.get_running_loop().call_later(seconds, call)


def soon(call: Any) -> None:
    asyncio.get_running_loop().call_soon(call)


class EngineNode:
    """Signaling of the node with the media engine. It owns no rooms."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        TASKS.add(task)
        task.add_done_callback(TASKS.discard)

    async def within(self, work: Awaitable[Any]) -> Any:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            return await work


def host_media(engine: EngineFactory) -> MediaRpcServer:
    return MediaRpcServer(later, soon, lambda room: False, engine, lambda: True)


class LinkEnd:
    """One end of a link, which passes decoded messages to `take`."""

    def __init__(self, links: MemoryLinks, take: Any) -> None:
        self.take = take
        self.is_linked = asyncio.Event()
        links.listen(self)

    def linked(self, member: NodeIncarnation) -> None:
        self.is_linked.set()

    def check_stall(self) -> None: ...
    def received(self, member: NodeIncarnation, messages: list[bytes]) -> None:
        for message in messages:
            self.take(member, wire.decode(message))

    def drained(self, member: NodeIncarnation) -> None: ...
    def unlinked(self, member: NodeIncarnation, is_complete: bool) -> None: ...


async def remote_media_node(carried: MediaRpcServer, events: MediaEventListener) -> Any:
    """Return the port to the engine as the owner of the rooms sees it."""
    network = MemoryNetwork(later, random.Random(1), delay=(0.0, 0.002))
    owner, there = network.join("1", 1), network.join("2", 1)
    carried.begin(there, EngineNode())
    node = RemoteMediaNode(
        owner, there.me, carried.engine.node, lambda room: 1, lambda: asyncio.get_running_loop().create_future()
    )
    node.may_translate = lambda: carried.engine.is_native

    def hear(member: NodeIncarnation, message: Any) -> None:
        if isinstance(message, wire.MediaRpcReply):
            node.handle_result(message)
        else:
            getattr(events, message.event)(*astuple(EVENTS[message.event].decode(message.arguments)))

    LinkEnd(there, carried.handle_call)
    end = LinkEnd(owner, hear)
    await end.is_linked.wait()
    node.stats, node.close = carried.engine.stats, carried.engine.close
    return node
