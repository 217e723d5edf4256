"""Pipes of the native engine, each of which carries one track between this media node and another.

The engine has one sender for each producer and other node, and one receiver for each producer of another node. A sender or
receiver has several pipes only until the newest is established. `rust/sfu/src/pipe.rs` describes the rest.
"""

from collections.abc import Container

from msgspec import Struct

from palaver.media._engine import Engine
from palaver.media.shards import ShardPlacement
from palaver.signaling.ports import PipeEnd


class _Endpoint(Struct, eq=False):
    """Sender or receiver in the engine."""

    id: int
    room: str
    producer: str
    to_node: str | None
    """Id of the node that a sender sends to. None for a receiver."""
    pipes: set[int] = set()
    source: tuple[int, str] | None = None
    """Section that a sender sends, as peer number and mid."""
    is_wanted: bool = False
    """Whether a receiver asks for media."""


class Pipes:
    """Table of the open pipes of one engine."""

    def __init__(self, engine: Engine, placement: ShardPlacement) -> None:
        self._engine = engine
        self._placement = placement
        self._by_pipe: dict[int, _Endpoint] = {}
        self._endpoints: dict[str, dict[str, dict[str | None, _Endpoint]]] = {}
        """Senders and receivers by room, producer id and `to_node`."""

    def __len__(self) -> int:
        return len(self._by_pipe)

    def __contains__(self, pipe: int) -> bool:
        return pipe in self._by_pipe

    def open_sending(self, room: str, producer: str, pipe: PipeEnd, publisher: int | None) -> None:
        """Open the sending end of a pipe, which sends the section given to `update`.

        A new sender is placed on the shard of the peer `publisher`, if the producer has a connection yet.
        """
        sender = self._endpoint(room, producer, pipe.other_node, publisher)
        self._engine.open_sending_pipe(sender.id, pipe.id, pipe.key, pipe.other_addresses)
        self._add(sender, pipe.id)

    def open_receiving(self, room: str, producer: str, pipe: PipeEnd) -> tuple[int, str]:
        """Open the receiving end of a pipe, and return the section of its track, which a replacing pipe keeps."""
        receiver = self._endpoint(room, producer, None)
        self._engine.open_receiving_pipe(receiver.id, pipe.id, pipe.key, pipe.other_addresses)
        self._add(receiver, pipe.id)
        return receiver.id, "0"

    def update(self, room: str, producer: str, source: tuple[int, str] | None, is_wanted: bool) -> None:
        """Set the section that a producer's senders send, and whether its receiver asks for media."""
        for endpoint in self._endpoints.get(room, {}).get(producer, {}).values():
            if endpoint.to_node is not None and endpoint.source != source:
                endpoint.source = source
                self._engine.set_pipe_source(endpoint.id, source)
            elif endpoint.to_node is None and endpoint.is_wanted != is_wanted:
                endpoint.is_wanted = is_wanted
                self._engine.set_pipe_wanted(endpoint.id, is_wanted)

    def room_of(self, pipe: int) -> str | None:
        """Return the room of an open pipe."""
        return self._by_pipe[pipe].room if pipe in self._by_pipe else None

    def close(self, pipe: int) -> None:
        """Close a pipe, or forget one that the engine has closed. A sender or receiver ends with its last pipe."""
        endpoint = self._by_pipe.pop(pipe, None)
        if endpoint is None:
            return
        endpoint.pipes.remove(pipe)
        if endpoint.pipes:
            self._engine.close_pipe(endpoint.id, pipe)
            return
        self._engine.end(endpoint.id, notify=False)
        self._placement.release(endpoint.room, endpoint.id)
        producers = self._endpoints[endpoint.room]
        del producers[endpoint.producer][endpoint.to_node]
        if not producers[endpoint.producer]:
            del producers[endpoint.producer]
        if not producers:
            del self._endpoints[endpoint.room]

    def close_producer(self, room: str, producer: str) -> None:
        """Close all pipes of a producer."""
        endpoints = self._endpoints.get(room, {}).get(producer, {}).values()
        for pipe in [pipe for endpoint in endpoints for pipe in endpoint.pipes]:
            self.close(pipe)

    def keep_only(self, room: str, producers: Container[str]) -> None:
        """Close the pipes of a room, except for those of these producers."""
        for producer in [id for id in self._endpoints.get(room, ()) if id not in producers]:
            self.close_producer(room, producer)

    def _endpoint(self, room: str, producer: str, to_node: str | None, beside: int | None = None) -> _Endpoint:
        endpoints = self._endpoints.setdefault(room, {}).setdefault(producer, {})
        if to_node not in endpoints:
            endpoints[to_node] = _Endpoint(self._placement.new_id(room, beside), room, producer, to_node)
        return endpoints[to_node]

    def _add(self, endpoint: _Endpoint, pipe: int) -> None:
        endpoint.pipes.add(pipe)
        self._by_pipe[pipe] = endpoint
