"""Hand-over of clients between workers: a client's socket moves to the worker that owns the client's room.

This avoids an extra hop between processes, and clients only need the shared port. Each worker has an inbox, a pair of Unix
sockets from the supervisor, which no other process can write to.

A socket whose URL has `?room=` is *steered*: it moves unread, before any work is done. The name is only a hint from a client that
is not authenticated, so it neither creates nor claims a room. A client without a correct hint moves when it joins.

TLS state cannot be moved between processes. Clients with TLS are redirected to the other worker if gateway.worker_url is set.
Otherwise they stay, and a link connects them to their room.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from array import array
from collections.abc import Callable
from typing import Final

import msgspec
from msgspec import Struct

from palaver.gateway import ClientGateway, WebSocketConnection
from palaver.links.port import NodeIncarnation
from palaver.net.acceptor import accepted_socket
from palaver.protocol.close_codes import CloseCode
from palaver.settings import GatewaySettings, Worker
from palaver.settings.workers import worker_url
from palaver.sharing import wire
from palaver.signaling.message_handler import SignalingMessageHandler
from palaver.signaling.ports import Connection

log = logging.getLogger(__name__)

MAX_CLIENT_BYTES: Final = 64 * 1024
"""Maximum size of the messages that move with a client, in bytes. A client that has sent more stays and is forwarded."""
MAX_CLIENTS_PER_TURN: Final = 64
"""Maximum number of clients accepted in one turn of the event loop, as in the gateway. Also the maximum number of sockets
in one message, of which Linux allows 253."""
_ANCILLARY_BYTES: Final = socket.CMSG_SPACE(array("i").itemsize * MAX_CLIENTS_PER_TURN)
_CLOSE_ON_EXEC: Final = int(socket.MSG_CMSG_CLOEXEC)


class WorkerAnnouncement(Struct, frozen=True, tag="Hello", array_like=True):
    """Message by which a worker tells the others its number and its identity in the cluster."""

    number: int
    member: NodeIncarnation
    is_answer: bool
    accepts_steered: bool = False
    """Whether the worker understands `SteeredSockets`. During an upgrade, a restarted worker is newer than the rest."""


class TransferredClient(Struct, frozen=True, tag="Client", array_like=True):
    """Client that one worker passes to another. Its socket is attached to the message."""

    attached: wire.ClientAttached
    messages: list[bytes]


class SteeredSockets(Struct, frozen=True, tag="Steered", array_like=True):
    """Accepted sockets from which nothing has been read. The sockets are attached to the message."""

    peers: list[str]
    """IP address of each socket's peer."""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(WorkerAnnouncement | TransferredClient | SteeredSockets).decode


class WorkerHandoff:
    """Exchange of clients between this worker and the others. Bound to one event loop from `start` to `stop`."""

    def __init__(self, worker: Worker, settings: GatewaySettings) -> None:
        self._worker = worker
        self._number = worker.number
        self._settings = settings
        self._inboxes = {
            number: socket.socket(fileno=descriptor) for number, descriptor in enumerate(worker.inboxes, 1)
        }
        for inbox in self._inboxes.values():
            inbox.setblocking(False)
        self._workers: dict[NodeIncarnation, WorkerAnnouncement] = {}
        self._steered: dict[int, list[tuple[socket.socket, str]]] = {}
        """Sockets and peer addresses that leave at the end of this turn of the event loop, by the number of the receiver."""
        self._buffer = bytearray(2 * MAX_CLIENT_BYTES)
        self._own_member: NodeIncarnation
        self._gateway: ClientGateway
        self._signaling: SignalingMessageHandler

    def start(self, member: NodeIncarnation, gateway: ClientGateway, signaling: SignalingMessageHandler) -> None:
        self._own_member, self._gateway, self._signaling = member, gateway, signaling
        asyncio.get_running_loop().add_reader(self._inboxes[self._number], self._read)
        for number in self._inboxes.keys() - {self._number}:
            self._announce(number, is_answer=False)

    def stop(self) -> None:
        """Stop receiving clients from other workers. Sockets that are already queued wait until this worker is restarted."""
        asyncio.get_running_loop().remove_reader(self._inboxes[self._number])

    def is_sibling(self, member: NodeIncarnation) -> bool:
        """Return whether a member is another worker of the same supervisor, and so certainly runs on this machine."""
        return member in self._workers

    def hand_over(
        self, owner: NodeIncarnation, attached: wire.ClientAttached, connection: Connection, messages: list[bytes]
    ) -> bool:
        """Hand a client over to the worker that owns its room. Return False if the client must stay with this worker."""
        if owner not in self._workers or not isinstance(connection, WebSocketConnection) or connection.is_local:
            return False
        number = self._workers[owner].number
        if connection.is_secure and self._settings.worker_url:
            url = worker_url(self._settings, self._worker, number, connection.host)
            connection.close(CloseCode.SHUTDOWN, f"go to {url}")
            return True
        client = _encode(TransferredClient(attached, messages))
        return len(client) <= MAX_CLIENT_BYTES and connection.hand_over(
            lambda descriptor: self._send(number, client, [descriptor])
        )

    def steer(self, owner_of: Callable[[str], NodeIncarnation], room: str, client: socket.socket, peer: str) -> bool:
        """Pass an unread socket to the worker `owner_of(room)`. Return False if the room's owner is no other worker."""
        worker = self._workers.get(owner_of(room))
        if worker is None or not worker.accepts_steered:
            return False
        if not self._steered:
            asyncio.get_running_loop().call_soon(self._send_steered)
        self._steered.setdefault(worker.number, []).append((client, peer))
        return True

    def _send_steered(self) -> None:
        steered, self._steered = self._steered, {}
        for number, clients in steered.items():
            for start in range(0, len(clients), MAX_CLIENTS_PER_TURN):
                batch = clients[start : start + MAX_CLIENTS_PER_TURN]
                message = _encode(SteeredSockets([peer for _, peer in batch]))
                is_sent = self._send(number, message, [client.fileno() for client, _ in batch])
                for client, peer in batch:
                    if is_sent:
                        client.close()
                    else:
                        self._gateway.accept_steered(client, peer)

    def _announce(self, number: int, is_answer: bool) -> None:
        announcement = WorkerAnnouncement(self._number, self._own_member, is_answer, accepts_steered=True)
        self._send(number, _encode(announcement), [])

    def _send(self, number: int, message: bytes, descriptors: list[int]) -> bool:
        try:
            socket.send_fds(self._inboxes[number], [message], descriptors)
        except OSError as error:  # for example because the inbox is full
            log.debug("a message to worker %d failed: %s", number, error)
            return False
        return True

    # --- messages from other workers ---

    def _read(self) -> None:
        inbox = self._inboxes[self._number]
        received = 0
        while received < MAX_CLIENTS_PER_TURN:
            try:
                size, ancillary, _, _ = inbox.recvmsg_into([self._buffer], _ANCILLARY_BYTES, _CLOSE_ON_EXEC)
            except (BlockingIOError, InterruptedError):
                return
            if not size:  # all other processes have closed their end
                self.stop()
                return
            # The kernel closes the last sockets of a message if this process has too few free file descriptors.
            descriptors = array("i", ancillary[0][2] if ancillary else b"")
            received += len(descriptors) or 1
            message = _decode(memoryview(self._buffer)[:size])
            if isinstance(message, SteeredSockets):
                for descriptor, peer in zip(descriptors, message.peers, strict=False):
                    self._gateway.accept_steered(accepted_socket(descriptor, peer), peer)
            elif isinstance(message, TransferredClient):
                for descriptor in descriptors:
                    self._adopt(message, socket.socket(fileno=descriptor))
            else:
                self._register(message)

    def _register(self, worker: WorkerAnnouncement) -> None:
        self._workers = {member: other for member, other in self._workers.items() if other.number != worker.number}
        self._workers[worker.member] = worker
        if not worker.is_answer:
            self._announce(worker.number, is_answer=True)

    def _adopt(self, client: TransferredClient, connected: socket.socket) -> None:
        attached = client.attached

        def begin(connection: WebSocketConnection) -> None:
            if self._gateway.table.is_full():
                connection.close(CloseCode.SHUTDOWN, "this node is full")
                return
            connection.bearer = attached.token
            self._signaling.connected(connection, attached.session, attached.last_seq, attached.room)
            self._gateway.handle_messages(connection, client.messages)

        self._gateway.adopt_socket(connected, attached.address, attached.host, attached.binary, begin)
