"""Clients of other nodes in rooms that this node owns. Signaling handles them like local connections."""

import logging
from collections.abc import Callable
from operator import sub
from typing import Final, Self

from palaver.cluster.links.port import CallSoon, Links, NodeIncarnation
from palaver.cluster.rooms import wire
from palaver.cluster.rooms.client_links import ClientTrafficLinks
from palaver.native import ClientTrafficLink, Outbox, Outboxes
from palaver.protocol.close_codes import CloseCode
from palaver.protocol.codec import BINARY, TEXT, data_frame
from palaver.rooms.room import Room
from palaver.signaling.message_handler import SignalingMessageHandler
from palaver.signaling.ports import FastPathHandler

log = logging.getLogger(__name__)

LONG_QUEUE_BYTES: Final = 1 << 20
"""Size of a client's send queue within one loop iteration above which the native core consults `admit_frame`, in bytes."""
PIECE_BYTES: Final = 128 * 1024


class RemoteClient(Outbox):
    """Connection of a client whose socket is at another node, its home. Frames go there at the end of the loop iteration."""

    __slots__ = (
        "_final_message",
        "_link",
        "_links",
        "address",
        "anonymous",
        "authenticated",
        "bearer",
        "fast_path",
        "home",
        "host",
        "id",
        "is_open",
        "number",
    )

    def __new__(cls, outboxes: Outboxes[RemoteClient], **_: object) -> Self:
        return super().__new__(cls, outboxes)

    def __init__(
        self,
        *,
        outboxes: Outboxes[RemoteClient],
        links: Links,
        link: ClientTrafficLink,
        home: NodeIncarnation,
        id: int,
        attached: wire.ClientAttached,
    ) -> None:
        self.id = id
        self.home = home
        self.number = attached.client
        """Id of the client's connection at the node that has its socket."""
        self.address = attached.address
        self.anonymous = attached.anonymous
        self.bearer = attached.token
        self.host = attached.host
        self.binary = attached.binary
        self.authenticated = False
        self.fast_path: FastPathHandler | None = None
        self.is_open = True
        self._link = link
        self._links = links
        self._final_message: wire.Message | None = None
        """Close or redirect message that is sent to the client's node after all queued frames."""

    @property
    def may_share_frames(self) -> bool:
        """Whether one call of `take_frames` returns everything that must go to the client's node."""
        return 0 < self.waiting_bytes <= PIECE_BYTES and self._final_message is None

    def send(self, message: bytes, droppable: bool = False) -> bool:
        return self.send_frame(data_frame(BINARY if self.binary else TEXT, message), droppable)

    def admit_frame(self, size: int, droppable: bool) -> bool:
        """Return whether to queue another frame for a client that is slow or has a long queue.

        Only droppable frames are refused here. The node with the client's socket limits the total amount.
        """
        return self.is_open and not (droppable and self.is_slow)

    def set_slow(self, is_slow: bool) -> None:
        self.is_slow, self.is_clear = is_slow, self.is_open and not is_slow

    def flush(self) -> None:
        if self.waiting_bytes <= wire.PIECE_BYTES:
            self._link.tell(self.number, self)
        while self.waiting_bytes:
            wire.send(self._links, self.home, wire.FramesToClient(self.number, self.take_frames()))
        if self._final_message is not None:
            self._links.send(self.home, wire.encode(self._final_message))
            self._final_message = None

    def close(self, code: int, reason: str = "") -> None:
        self._close_with(wire.CloseClient(self.number, code, reason))

    def redirect(self) -> None:
        """Redirect the client to the new owner of its room, after all queued frames."""
        self._close_with(wire.ClientRedirected(self.number))

    def fail(self, error: Exception) -> None:
        """Close this connection after an internal error. Other clients on the same link are unaffected."""
        log.error("the message handler failed; a client of another node is closed with 1011", exc_info=error)
        self.close(CloseCode.INTERNAL_ERROR, "internal error")

    def discard(self) -> None:
        """Mark the connection as closed and drop all unsent frames."""
        self._mark_closed()
        self._final_message = None
        self.drop_frames()

    def _close_with(self, message: wire.Message) -> None:
        """Close the connection. `message` goes to the client's node last, after the room's changes and all queued frames."""
        if self.is_open:
            self._mark_closed()
            self._final_message = message
            self.flush_soon()

    def _mark_closed(self) -> None:
        self.is_open = self.is_clear = False
        self.fast_path = None


class RemoteClients:
    """Clients of other nodes in this node's rooms. `soon` schedules a call in the event loop; `next_id` numbers connections."""

    def __init__(
        self,
        *,
        links: Links,
        client_links: ClientTrafficLinks,
        signaling: SignalingMessageHandler,
        soon: CallSoon,
        next_id: Callable[[], int],
        write: Callable[[], object],
    ) -> None:
        """Create an empty registry. `write` runs at the end of a loop iteration that has queued frames, and must call `flush`."""
        self._links = links
        self._client_links = client_links
        self._signaling = signaling
        self._next_id = next_id
        self._outboxes: Outboxes[RemoteClient] = Outboxes(lambda: soon(write), LONG_QUEUE_BYTES, PIECE_BYTES)

    def __len__(self) -> int:
        return sum(len(link.remote_clients) for link in self._client_links.values())

    def attach(self, home: NodeIncarnation, message: wire.ClientAttached) -> None:
        link = self._client_links[home]
        client = RemoteClient(
            outboxes=self._outboxes, links=self._links, link=link, home=home, id=self._next_id(), attached=message
        )
        link.remote_clients[message.client] = client
        self._signaling.connected(client, message.session, message.last_seq, message.room, message.ticket)

    def received(self, home: NodeIncarnation, batch: wire.MessagesFromClient) -> None:
        client = self._clients_of(home).get(batch.client)
        if client is not None and client.is_open:
            try:
                self._signaling.received_together(client, batch.messages)
            except Exception as error:
                client.fail(error)

    def set_slow(self, home: NodeIncarnation, message: wire.ClientBackpressure) -> None:
        client = self._clients_of(home).get(message.client)
        if client is not None:
            client.set_slow(message.is_slow)

    def detach(self, home: NodeIncarnation, message: wire.ClientDetached) -> None:
        """Disconnect a remote client whose socket has closed, or that is now forwarded to another node."""
        client = self._clients_of(home).pop(message.client, None)
        if client is not None:
            self._disconnect(client, message.code)

    def home_lost(self, home: NodeIncarnation, code: int) -> None:
        """Disconnect all clients of a node whose link has closed."""
        clients = self._clients_of(home)
        disconnected = [*clients.values()]
        clients.clear()
        for client in disconnected:
            self._disconnect(client, code)

    def redirect(self, room: Room) -> None:
        """Redirect the remote clients of a room to its new owner."""
        for participant in room.participants.values():
            if isinstance(participant.session.sink, RemoteClient):
                participant.session.sink.redirect()

    def close_fast_paths(self) -> None:
        """Make Python handle the messages of every remote client, until that client's next successful request.

        Used after a stall, when the native handlers must not serve rooms that other nodes may own by now.
        """
        for link in self._client_links.values():
            for client in link.remote_clients.values():
                client.fast_path = None

    def flush(self) -> None:
        """Write queued frames to the links. After a broadcast, equal frames cross a link once for all their clients."""
        due, delivery = self._outboxes.flush(), self._signaling.sessions.delivery
        has_broadcast, delivery.has_broadcast = delivery.has_broadcast, False
        if has_broadcast:
            by_home: dict[NodeIncarnation, list[RemoteClient]] = {}
            for client, _ in due:
                by_home.setdefault(client.home, []).append(client)
            for home, clients in by_home.items():
                self._flush_shared(home, clients)
        else:
            for client, _ in due:
                client.flush()

    def _flush_shared(self, home: NodeIncarnation, clients: list[RemoteClient]) -> None:
        numbers_by_frames: dict[bytes, list[int]] = {}
        previous_frames, numbers = b"", list[int]()
        for client in clients:
            if not client.may_share_frames:
                client.flush()
                continue
            frames = client.take_frames()
            if frames != previous_frames:  # comparing is faster than hashing, and most clients have the same frames
                previous_frames, numbers = frames, numbers_by_frames.setdefault(frames, [])
            numbers.append(client.number)
        for frames, numbers in numbers_by_frames.items():
            if len(numbers) == 1:
                wire.send(self._links, home, wire.FramesToClient(numbers[0], frames))
            else:
                numbers.sort()
                wire.send(
                    self._links, home, wire.FramesToClients([*map(sub, numbers, [0, *numbers], strict=False)], frames)
                )

    def _clients_of(self, home: NodeIncarnation) -> dict[int, RemoteClient]:
        """Return the remote clients of one node, by their connection ids at that node."""
        return self._client_links[home].remote_clients

    def _disconnect(self, client: RemoteClient, code: int) -> None:
        client.discard()
        self._signaling.disconnected(client, code)
