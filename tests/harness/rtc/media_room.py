"""Python clients in a room of a node, exchanging media."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

from harness.clients.barrier import catch_up
from harness.processes.node import RunningNode, running_node
from harness.rtc.media import LOOPBACK, Sink, count_decoders, no_tasks_left, open_sockets
from harness.suite.waiting import wait_until
from palaver.client import Client, connect
from palaver.client.publication import Publication
from palaver.media.native import NativeConnection


@contextlib.asynccontextmanager
async def room_with_clients(*names: str, **parts: Any) -> AsyncIterator[tuple[RunningNode, list[Client]]]:
    """Run a node with a client for each name, all in one room. `parts` are arguments of `node_settings`."""
    sockets = open_sockets()
    async with no_tasks_left(), running_node(**parts) as node, contextlib.AsyncExitStack() as stack:
        clients = []
        for i, name in enumerate(names):
            encoding = "msgpack" if i % 2 else "json"
            client = connect(node.url, node.token(name, "r"), encoding=encoding, addresses=LOOPBACK)
            clients.append(await stack.enter_async_context(client))
            await client.join("r")
        await catch_up(*clients)
        yield node, clients
    await wait_until(lambda: count_decoders() == 0, "decoder threads end")
    await wait_until(lambda: open_sockets() <= sockets, "sockets are closed")


async def subscribe_and_wait(client: Client, publication: Publication) -> Sink:
    """Subscribe to a publication, and return when media have arrived."""
    # No barrier would do, because a publisher whose transport is being replaced announces the track after `publish` returns.
    await wait_until(lambda: publication.id in client.room.producers, "the producer is announced")
    sink = Sink((await client.subscribe(publication.id)).track)
    await sink.wait_for_frames()
    return sink


def break_connection(link: NativeConnection) -> None:
    """Close the node's end of a connection, as after a failure."""
    link._engine.engine.end(link.peer)
    link.report_state("closed")


def server_connection(node: RunningNode, transport: str) -> NativeConnection:
    return next(t.connection for t in node.node.media._transports.values() if t.handle.transport == transport)
