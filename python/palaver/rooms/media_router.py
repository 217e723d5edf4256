"""Routing of a room's media commands to the media nodes of its participants, and the pipes between these nodes. No I/O."""

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from msgspec import Struct

from palaver.protocol.types import Kind
from palaver.rooms.tracks import Consumer, Producer, SfuCommands, SfuTransportId

PIPE_KEY_BYTES: Final = 16
PIPE_ID_BYTES: Final = 4


class PipeEnd(Struct, frozen=True, array_like=True):
    """Parameters for one end of a pipe, which carries one track from its publisher's media node to one other media node."""

    id: int
    """Random number of 32 bits that identifies the pipe at both ends."""
    key: bytes
    """Secret of 16 bytes that both ends share. A key is used for only one pipe."""
    other_node: str
    """Id of the media node at the other end."""
    other_addresses: tuple[str, ...]
    """`MediaNode.pipe_addresses` of the other end."""


class RoutedSfu(SfuCommands, Protocol):
    """Media node as a RoomMediaRouter controls it."""

    node: str
    """Name of the media node, as in `SfuTransportId.node`."""
    pipe_addresses: tuple[str, ...]
    """UDP addresses as `host:port` at which other media nodes may reach this one. Empty if the node supports no pipes."""

    def send_track(self, room: str, producer: str, pipe: PipeEnd) -> None:
        """Open the sending end of a pipe for a producer of this node, whose publisher need not have connected yet.

        The pipe carries media only while the other end has a consumer that is not paused. An earlier pipe of the producer to the
        same node ends when the new pipe is established. The pipe also ends with the producer.
        """

    def receive_track(self, room: str, producer: str, kind: Kind, paused: bool, speaker: str, pipe: PipeEnd) -> None:
        """Open the receiving end of a pipe, and make the pipe the source of a producer that this node's transports can consume.

        The consumers of the producer stay, and continue without a new offer, if the pipe replaces another pipe or a local
        publisher, and if `produce` later replaces the pipe. An earlier pipe works until the new one is established.
        `pause_producer`, `close_producer` and `keep_only` apply as to a local producer. `speaker` is the publisher's peer id for
        a track that `produce` would mark with `is_voice`, and otherwise empty.
        """

    def close_pipe(self, room: str, pipe: int) -> None:
        """Close this node's end of a pipe. Consumers stay, but get no media from the pipe."""

    def throttle_data(self, room: str, sender: SfuTransportId, penalty: int) -> None:
        """Slow down a client's data channels for the sake of another node's receivers, as if it had sent `penalty` more bytes."""


class Pipe(Struct, frozen=True):
    """Open pipe, with the ids of the nodes at its ends."""

    producer: Producer
    source: str
    """One of the producer's `source_ids`."""
    sender: str
    receiver: str


class _Destination(Struct):
    """Consumers of one producer at one media node, and the pipes that bring the producer there."""

    consumers: set[Consumer] = set()
    pipes: dict[str, int] = {}
    """Pipe id by source: the producer's id at media nodes, or that of its backup codec. Empty at the publisher's own node."""


class RoomMediaRouter:
    """Media nodes that one room uses. Keeps one pipe from a producer's node to each other node with a consumer of that producer.

    The router knows only the producers and consumers that were registered with their media nodes, and is not replicated. A new
    owner of the room creates a new router and registers everything again, which replaces all pipes.
    """

    def __init__(self, room: str, entropy: Callable[[int], bytes]) -> None:
        self.nodes: dict[str, RoutedSfu] = {}
        """Media nodes by node id. The caller must add a node before registering anything there."""
        self.pipes: dict[int, Pipe] = {}
        """Open pipes by id."""
        self._room = room
        self._entropy = entropy
        self._origins: dict[Producer, str] = {}
        """Id of the publisher's media node, by producer."""
        self._destinations: dict[Producer, dict[str, _Destination]] = {}
        """Consumers by producer and node id."""

    def add_producer(self, producer: Producer, node: str) -> None:
        """Record that a media node has a producer with all its sources, and open the pipes that its consumers need."""
        self._origins[producer] = node
        for receiver, destination in self._destinations.get(producer, {}).items():
            self._open_pipes(producer, receiver, destination)

    def add_consumer(self, consumer: Consumer, node: str) -> None:
        """Record that a media node has a consumer, and open a pipe if that node does not get the producer yet."""
        destinations = self._destinations.setdefault(consumer.source, {})
        if node not in destinations:
            destinations[node] = _Destination()
            self._open_pipes(consumer.source, node, destinations[node])
        destinations[node].consumers.add(consumer)

    def remove_consumer(self, consumer: Consumer, node: str, publisher_node: str) -> None:
        """Forget a closed consumer. If it was the producer's last at a node other than the publisher's, close the pipes there."""
        producer = consumer.source
        destination = self._destinations.get(producer, {}).get(node)
        if destination is None:
            return
        destination.consumers.discard(consumer)
        if not destination.consumers:
            self._remove_destination(producer, node)
            if node != publisher_node:
                for source in producer.source_ids:
                    self.nodes[node].close_producer(self._room, source)

    def pause_producer(self, producer: Producer, paused: bool) -> None:
        # All nodes get the command, because a pipe of the previous owner may lead to any of them.
        for node in self.nodes.values():
            node.pause_producer(self._room, producer.media_id, paused)

    def close_producer(self, producer: Producer) -> None:
        """Close a producer and its pipes at all media nodes."""
        for source in producer.source_ids:
            self.close_source(producer, source)
        self._origins.pop(producer, None)
        self._destinations.pop(producer, None)

    def close_source(self, producer: Producer, source: str) -> None:
        """Close one of a producer's `source_ids` and its pipes at all media nodes."""
        for node in self.nodes.values():
            node.close_producer(self._room, source)
        for destination in self._destinations.get(producer, {}).values():
            if source in destination.pipes:
                self.pipes.pop(destination.pipes.pop(source), None)

    def lose_producers(self, producers: Iterable[Producer]) -> None:
        """Record that the publisher's node no longer has these producers. Their consumers wait for the next `add_producer`."""
        for producer in producers:
            self._origins.pop(producer, None)
            for destination in self._destinations.get(producer, {}).values():
                while destination.pipes:
                    self.pipes.pop(destination.pipes.popitem()[1], None)

    def reopen_pipe(self, id: int) -> None:
        """Replace a pipe by one with a new key. Do nothing for an unknown id."""
        if (pipe := self.pipes.pop(id, None)) is not None:
            destination = self._destinations[pipe.producer][pipe.receiver]
            del destination.pipes[pipe.source]
            self._open_pipes(pipe.producer, pipe.receiver, destination)

    def remove_node(self, node: str) -> None:
        """Stop using a media node, and close the pipes to it.

        Pipes from that node are not closed, because a draining node keeps sending until its publishers have connected elsewhere.
        """
        self.nodes.pop(node, None)
        self.lose_producers([producer for producer, origin in self._origins.items() if origin == node])
        for producer in [producer for producer, destinations in self._destinations.items() if node in destinations]:
            self._remove_destination(producer, node)

    def _open_pipes(self, producer: Producer, receiver: str, destination: _Destination) -> None:
        sender = self._origins.get(producer, receiver)
        if sender == receiver:
            return
        sending, receiving = self.nodes[sender], self.nodes[receiver]
        speaker = producer.peer if producer.is_voice else ""
        for source in producer.source_ids:
            if source in destination.pipes:
                continue
            id, key = int.from_bytes(self._entropy(PIPE_ID_BYTES)), self._entropy(PIPE_KEY_BYTES)
            destination.pipes[source], self.pipes[id] = id, Pipe(producer, source, sender, receiver)
            paused = producer.paused and source == producer.media_id  # a backup codec follows the producer's own source
            incoming = PipeEnd(id, key, sender, sending.pipe_addresses)
            receiving.receive_track(self._room, source, producer.kind, paused, speaker, incoming)
            sending.send_track(self._room, source, PipeEnd(id, key, receiver, receiving.pipe_addresses))

    def _remove_destination(self, producer: Producer, node: str) -> None:
        """Forget a producer's consumers at a node, and close the sending ends of the pipes to that node."""
        destinations = self._destinations[producer]
        for id in destinations.pop(node).pipes.values():
            self.pipes.pop(id, None)
            self.nodes[self._origins[producer]].close_pipe(self._room, id)
        if not destinations:
            del self._destinations[producer]
