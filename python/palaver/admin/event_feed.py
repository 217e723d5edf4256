"""Room events of this node or the whole cluster, encoded as server-sent events (HTML Standard § 9.2) for one HTTP client."""

import asyncio
import math
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from palaver.admin.event_log import EventLog, read_new_events
from palaver.admin.event_schemas import EventPollReply, StreamQuery
from palaver.admin.schemas import NodeRef
from palaver.admin.stream_position import decode_header, format_position, node_key, parse_position

POLL_SECONDS: Final = 1.0
"""Interval for polling other nodes for events and for checking that the client is still connected, in seconds."""
HEARTBEAT_SECONDS: Final = 10.0
"""Idle time after which the stream sends a keepalive comment, in seconds. Proxies close idle connections."""
MAX_ABSENT_NODES: Final = 32
"""Maximum number of departed nodes whose event cursors the stream keeps, so that no event is missed when a node returns."""
CHUNK_BYTES: Final = 32 * 1024
"""Size at which a batch of encoded events is written to the stream, in bytes."""
STREAM_START: Final = b"retry: 1000\n\n"

EventsByNode = list[tuple[NodeRef, EventPollReply | None]]
"""New events of each node, or None if the node does not respond."""
ReadEvents = Callable[[StreamQuery], Awaitable[EventsByNode]]


class EventFeed:
    """Event stream for one HTTP client: merges local and remote events, and tracks the client's position at each node."""

    def __init__(self, query: StreamQuery, log: EventLog, own: NodeRef, ask_others: ReadEvents | None) -> None:
        """Without `ask_others`, only events of this node are sent. Raises ProtocolError invalid_params for a bad position."""
        self._query = query
        self._log = log
        self._own_node = own
        self._ask_others = ask_others
        self._position = parse_position(query.after)
        self._unresponsive: set[str] = set()
        self._has_read_own_events = False
        self._poll_delay = 0.0
        """Delay before the next request to the other nodes, in seconds."""

    async def run(self) -> AsyncGenerator[bytes]:
        """Yield the bytes of the stream forever. An idle stream yields an empty chunk each second, to detect disconnects."""
        clock = asyncio.get_running_loop().time
        last_sent_at = -math.inf
        yield STREAM_START
        readers = [self._read_own_events]
        if self._ask_others is not None:
            readers.append(self._read_other_events)
        pending_reads = {self._start_read(reader): reader for reader in readers}
        try:
            while True:
                done, _ = await asyncio.wait(pending_reads, timeout=POLL_SECONDS, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    reader = pending_reads.pop(task)
                    for chunk in self._encode_chunks(task.result()):
                        last_sent_at = clock()
                        yield chunk
                    pending_reads[self._start_read(reader)] = reader
                if clock() - last_sent_at >= HEARTBEAT_SECONDS:
                    last_sent_at = clock()
                    yield f": nothing new\nid: {format_position(self._position)}\n\n".encode()
                else:
                    yield b""
        finally:
            for task in pending_reads:
                task.cancel()

    def _start_read(self, reader: ReadEvents) -> asyncio.Task[EventsByNode]:
        query = replace(self._query, after=format_position(self._position))
        return asyncio.ensure_future(reader(query))

    async def _read_own_events(self, query: StreamQuery) -> EventsByNode:
        if self._has_read_own_events:
            await self._log.wait_beyond(self._position[node_key(self._own_node.id)].number)
        self._has_read_own_events = True
        return [(self._own_node, await read_new_events(query, self._log, self._own_node.id))]

    async def _read_other_events(self, query: StreamQuery) -> EventsByNode:
        assert self._ask_others is not None, "only a cluster-wide stream reads other nodes"
        await asyncio.sleep(self._poll_delay)
        self._poll_delay = POLL_SECONDS
        replies = await self._ask_others(query)
        members = {node_key(node.id) for node in (self._own_node, *(node for node, _ in replies))}
        absent = [name for name in self._position if name not in members]
        for name in absent[:-MAX_ABSENT_NODES]:
            del self._position[name]
        return replies

    def _encode_chunks(self, replies: EventsByNode) -> Iterator[bytes]:
        chunk = bytearray()
        for event in self._encode_events(replies):
            chunk += event
            if len(chunk) >= CHUNK_BYTES:
                yield bytes(chunk)
                chunk.clear()
        if chunk:
            yield bytes(chunk)

    def _encode_events(self, replies: EventsByNode) -> Iterator[bytes]:
        """Yield the nodes' new room events as server-sent events, and advance the client's stream position.

        Also yields an event when a node stops or resumes responding, and when the client may have missed events of a node.
        """
        for node, new_events in replies:
            name, node_json = node_key(node.id), msgspec.json.encode({"node": node})
            if (new_events is None) != (name in self._unresponsive):
                self._unresponsive ^= {name}
                yield self._encode_event("silent" if new_events is None else "heard", node_json)
            if new_events is None:
                continue
            if new_events.missed:
                self._position[name] = new_events.cursor
                yield self._encode_event("missed", node_json)
            for body in new_events.events:
                header = decode_header(body)
                self._position[name] = header.cursor
                yield self._encode_event(header.event, bytes(body))
            self._position[name] = new_events.cursor
            if new_events.more:
                self._poll_delay = 0.0

    def _encode_event(self, kind: str, data: bytes) -> bytes:
        """Encode a server-sent event with the current position as its id. `data` must not contain line breaks."""
        return b"id: %b\nevent: %b\ndata: %b\n\n" % (format_position(self._position).encode(), kind.encode(), data)
