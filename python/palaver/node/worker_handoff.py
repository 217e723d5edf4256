"""Hand-over of clients between workers: a client's socket moves to the worker that owns the client's room.

This avoids an extra hop between processes, and clients only need the shared port. Each worker has an inbox, a pair of Unix
sockets from the supervisor, which no other process can write to.

A socket whose URL has `?room=` is *steered*: it moves unread, before any work is done. The name is only a hint from a client that
is not authenticated, so it neither creates nor claims a room. A client without a correct hint moves when it joins.
A worker that stops while others serve passes all new sockets on unread, because the kernel still gives it a share of the port.

TLS state cannot be moved between processes. Clients with TLS are redirected to the other worker if gateway.worker_url is set.
Otherwise they stay, and a link connects them to their room.
"""

from __future__ import annotations

import asyncio
import logging
import random
import socket
from array import array
from collections.abc import Callable, Container
from typing import Final, Protocol

import msgspec
from msgspec import Struct

from palaver.gateway import ClientGateway, WebSocketConnection
from palaver.links.port import NodeIncarnation
from palaver.net.acceptor import accepted_socket
from palaver.net.platform import RECEIVE_CLOSE_ON_EXEC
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
ANNOUNCE_RETRY_SECONDS: Final = 0.1
"""Delay before an announcement is repeated that did not fit into a worker's inbox, in seconds."""
_ANCILLARY_BYTES: Final = socket.CMSG_SPACE(array("i").itemsize * MAX_CLIENTS_PER_TURN)


class DrainOrder(Struct, frozen=True, array_like=True):
    """Operator's order to all workers to start or cancel a drain."""

    issued_ns: int
    """Time of the order on the monotonic clock, which all processes of a machine share, in nanoseconds."""
    seconds: float | None
    """Duration of the drain. None cancels the drain."""


class DrainReport(Struct, frozen=True, array_like=True):
    """Latest order that a worker has applied, and the number of sessions at that worker."""

    order: DrainOrder
    sessions: int


class SharedDrain(Protocol):
    """Source and receiver of the `DrainReport` in announcements."""

    def report(self) -> DrainReport: ...
    def handle_report(self, worker: int, report: DrainReport) -> None: ...


class WorkerAnnouncement(Struct, frozen=True, tag="Hello", array_like=True):
    """Message by which a worker tells the others its number, its identity in the cluster, and the state of its drain."""

    number: int
    member: NodeIncarnation
    is_answer: bool
    accepts_steered: bool = False
    """Whether the worker understands `SteeredSockets`. During an upgrade, a restarted worker is newer than the rest."""
    drain: DrainReport | None = None
    """State of the worker's drain; None from release 0.3 and earlier."""
    accepts_tls: bool = False
    """Whether the worker starts TLS on `SteeredSockets` if its gateway has a certificate."""


class TransferredClient(Struct, frozen=True, tag="Client", array_like=True):
    """Client that one worker passes to another. Its socket is attached to the message."""

    attached: wire.ClientAttached
    messages: list[bytes]
    may_reset: bool = False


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
        self.other_workers = frozenset(self._inboxes.keys() - {self._number})
        """Numbers of the other workers, whether they run or not."""
        self.drain: SharedDrain | None = None
        self._is_running = False
        self._unannounced: set[int] = set()
        """Numbers of the workers for which a repeated announcement is scheduled."""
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
        self._is_running = True
        self.announce()

    def announce(self) -> None:
        """Send this worker's current announcement to all others, which answer with their own."""
        for number in self.other_workers:
            self._announce(number, is_answer=False)

    def stop(self) -> None:
        """Stop receiving clients from other workers. Sockets that are already queued wait until this worker is restarted."""
        self._is_running = False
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
        if self.drain is not None and self.drain.report().order.seconds is not None:
            return False  # the owner's drain only disconnects the clients that it had at its start
        number = self._workers[owner].number
        if connection.is_secure and self._settings.worker_url:
            url = worker_url(self._settings, self._worker, number)
            connection.close(CloseCode.SHUTDOWN, f"go to {url}")
            return True
        client = _encode(TransferredClient(attached, messages, connection.may_reset))
        return len(client) <= MAX_CLIENT_BYTES and connection.hand_over(
            lambda descriptor: self._send(number, client, [descriptor])
        )

    def steer(self, owner_of: Callable[[str], NodeIncarnation], room: str, client: socket.socket, peer: str) -> bool:
        """Pass an unread socket to the worker `owner_of(room)`. Return False if the room's owner is no other worker."""
        worker = self._workers.get(owner_of(room))
        if worker is None or not worker.accepts_steered:
            return False
        self._queue_steered(worker, client, peer)
        return True

    def divert(self, serving: Callable[[], Container[str]], client: socket.socket, peer: str) -> bool:
        """Pass an unread socket to any worker whose node id is in `serving()`. Return False if there is no such worker."""
        workers = [
            worker for member, worker in self._workers.items() if worker.accepts_tls and member.node in serving()
        ]
        if workers:
            self._queue_steered(random.choice(workers), client, peer)
        return bool(workers)

    def _queue_steered(self, worker: WorkerAnnouncement, client: socket.socket, peer: str) -> None:
        if not self._steered:
            asyncio.get_running_loop().call_soon(self._send_steered)
        self._steered.setdefault(worker.number, []).append((client, peer))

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
        if not self._is_running or number in self._unannounced:
            return
        drain = None if self.drain is None else self.drain.report()
        announcement = WorkerAnnouncement(
            self._number, self._own_member, is_answer, accepts_steered=True, drain=drain, accepts_tls=True
        )
        if not self._send(number, _encode(announcement), []):
            self._unannounced.add(number)
            asyncio.get_running_loop().call_later(ANNOUNCE_RETRY_SECONDS, self._announce_again, number)

    def _announce_again(self, number: int) -> None:
        self._unannounced.remove(number)
        self._announce(number, is_answer=False)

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
                size, ancillary, _, _ = inbox.recvmsg_into([self._buffer], _ANCILLARY_BYTES, RECEIVE_CLOSE_ON_EXEC)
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
        if self.drain is not None and worker.drain is not None:
            self.drain.handle_report(worker.number, worker.drain)
        if not worker.is_answer:
            self._announce(worker.number, is_answer=True)

    def _adopt(self, client: TransferredClient, connected: socket.socket) -> None:
        attached = client.attached

        def begin(connection: WebSocketConnection) -> None:
            if self._gateway.table.is_full():
                connection.close(CloseCode.SHUTDOWN, "this node is full")
                return
            connection.bearer, connection.may_reset = attached.token, client.may_reset
            self._signaling.connected(connection, attached.session, attached.last_seq, attached.room)
            self._gateway.handle_messages(connection, client.messages)

        self._gateway.adopt_socket(connected, attached.address, attached.host, attached.binary, begin)
