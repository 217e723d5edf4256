"""Hand-over of clients between workers: a client's socket moves to the worker that owns the client's room.

This avoids an extra hop between processes, and clients only need the shared port. Each worker has an inbox and a client
queue, two pairs of Unix sockets from the supervisor, which only workers can use.

A socket whose request names a room is *steered*: it moves before the request is answered. The name is only a hint from a client
that is not authenticated, so it neither creates nor claims a room. A client without a correct hint moves when it joins.
A worker that stops while others serve passes all new sockets on unread, because the kernel still gives it a share of the port.

A socket with TLS 1.3 moves with its secrets, which pass only through the queue and must not be logged. A client with other TLS is
redirected to the other worker if gateway.worker_url is set. Otherwise it stays, and a link connects it to its room.

A worker that loses its link with another, which has frozen or died, empties that worker's queue and serves the clients itself.
The kernel gives each message to one reader, so no socket is served twice. Only the addressee reads an inbox, which carries
announcements and the shared memory in which the links between workers continue (`cluster/links/link.py`).
"""

import asyncio
import logging
import os
import random
import socket
from array import array
from collections.abc import Callable, Container, Sequence
from functools import partial
from itertools import repeat
from typing import Final, Protocol

import msgspec
from msgspec import Struct

from palaver.base.forks import parent_only
from palaver.base.net.platform import RECEIVE_CLOSE_ON_EXEC
from palaver.cluster.links.port import NodeIncarnation
from palaver.cluster.links.tcp import ClusterLinks
from palaver.cluster.rooms import wire
from palaver.gateway import ClientGateway, WebSocketConnection
from palaver.gateway.tls import TLS_STATE_FORMAT, TlsState
from palaver.node.shared_port import SharedPort
from palaver.protocol.close_codes import CloseCode
from palaver.settings import GatewaySettings, Worker
from palaver.settings.workers import worker_url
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
CROWDED_PARTICIPANTS: Final = 500
"""Number of a room's participants from which further sockets stay at any worker, so that all cores share the room's writes."""
CROWD_CHECK_SECONDS: Final = 5.0
"""Interval at which a worker checks whether its crowded rooms have shrunk, in seconds."""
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
    unused_steered: bool = False
    """Unused, like `unused_tls`. Both keep their places, because workers of release 0.8 encode fields by position."""
    drain: DrainReport | None = None
    unused_tls: bool = False
    tls_format: int = 0
    """Format of the TLS states that the worker can continue; 0 if there is none."""
    accepts_rings: bool = False
    """Whether the worker has links that can use a `RingOffer`."""
    crowded_rooms: frozenset[str] = frozenset()
    """Rooms of the worker whose clients should stay at the workers that have accepted them."""
    has_client_queue: bool = False
    """False if the worker or its supervisor runs a release before 0.9. The worker then gets its clients in its inbox."""


class TransferredClient(Struct, frozen=True, tag="Client", array_like=True):
    """Client that one worker passes to another. Its socket is attached to the message."""

    attached: wire.ClientAttached
    messages: list[bytes]
    may_reset: bool = False
    tls: TlsState | None = None
    accepts_keepalives: bool = False


class SteeredSockets(Struct, frozen=True, tag="Steered", array_like=True):
    """Accepted sockets whose requests have not been answered. The sockets are attached to the message.

    rust/bindings/src/gateway/worker_inbox.rs encodes this message, too.
    """

    peers: list[str]
    """IP address of each socket's peer."""
    tls: list[TlsState | None] = []
    """TLS state of each socket, with the request; None for a socket from which nothing has been read."""
    rooms: list[str] = []
    """Rooms that the requests name."""


class RingOffer(Struct, frozen=True, tag="Ring", array_like=True):
    """Shared memory in which the sender wants to receive the messages of a link. The memory and an eventfd are attached."""

    member: NodeIncarnation
    link: int
    """Number of the first packet that the sender has received on the link."""


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(WorkerAnnouncement | TransferredClient | SteeredSockets | RingOffer).decode


class WorkerHandoff:
    """Exchange of clients between this worker and the others. Bound to one event loop from `start` to `stop`."""

    def __init__(self, worker: Worker, settings: GatewaySettings) -> None:
        self._worker = worker
        self._number = worker.number
        self._settings = settings
        self._inboxes = _open_by_number(worker.inboxes)
        self._queue_readers = _open_by_number(worker.client_queues[::2])
        self._queue_writers = _open_by_number(worker.client_queues[1::2])
        self._own_sockets = [ends[self._number] for ends in (self._inboxes, self._queue_readers) if ends]
        self.other_workers = frozenset(self._inboxes.keys() - {self._number})
        """Numbers of the other workers, whether they run or not."""
        self._drain: SharedDrain | None = None
        self._is_running = False
        self._shared_port = SharedPort(worker)
        self._linked: Container[NodeIncarnation] = ()
        self._present: set[int] = set()
        """Numbers of the other workers with which this worker has a link."""
        self._unannounced: set[int] = set()
        """Numbers of the workers for which a repeated announcement is scheduled."""
        self._workers: dict[NodeIncarnation, WorkerAnnouncement] = {}
        self._crowded_rooms: frozenset[str] = frozenset()
        self._links: ClusterLinks | None = None
        self._ring_offers: dict[str, tuple[RingOffer, Sequence[int]]] = {}
        """Offers that have arrived before their link was open, with their descriptors, by node id."""
        self._diverted: dict[socket.socket, list[tuple[socket.socket, str]]] = {}
        """Sockets and peer addresses that leave at the end of this turn of the event loop, by the receiver's queue."""
        self._buffer = bytearray(2 * MAX_CLIENT_BYTES)
        self._own_member: NodeIncarnation
        self._gateway: ClientGateway
        self._signaling: SignalingMessageHandler

    def start(
        self,
        member: NodeIncarnation,
        gateway: ClientGateway,
        signaling: SignalingMessageHandler,
        drain: SharedDrain | None = None,
    ) -> None:
        self._own_member, self._gateway, self._signaling, self._drain = member, gateway, signaling, drain
        for source in self._own_sockets:
            asyncio.get_running_loop().add_reader(source, self._read, source)
        self._is_running = True
        self.announce()

    def share_memory(self, links: ClusterLinks) -> None:
        """Let the links with the other workers continue in shared memory. Must be called before `start`."""
        self._links, links.has_rings, links.on_open = links, True, self._exchange_rings

    def announce(self) -> None:
        """Send this worker's current announcement to all others, which answer with their own."""
        for number in self.other_workers:
            self._announce(number, is_answer=False)

    def stop(self) -> None:
        """Stop receiving clients from other workers, which take the queued sockets back when their links with this worker end."""
        self._is_running = False
        for source in self._own_sockets:
            asyncio.get_running_loop().remove_reader(source)
        while self._ring_offers:
            _close_all(self._ring_offers.popitem()[1][1])

    def set_members(self, members: Container[NodeIncarnation]) -> None:
        """Serve the new clients of the workers that are not among the linked `members`: dead, starting or frozen ones."""
        self._linked = members
        present = {worker.number for member, worker in self._workers.items() if member in members}
        for number in (self._present - present) & self._queue_readers.keys():
            asyncio.get_running_loop().call_soon(self._take_back, number)  # after the caller has reassigned the rooms
        self._present = present
        if self._gateway.is_serving:
            try:
                self._shared_port.stand_in(self._gateway, self.other_workers - present)
            except OSError as error:
                log.warning("the connections of an absent worker cannot be accepted: %s", error)

    def is_sibling(self, member: NodeIncarnation) -> bool:
        """Return whether a member is another worker of the same supervisor, and so certainly runs on this machine."""
        return member in self._workers

    def hand_over(
        self, owner: NodeIncarnation, attached: wire.ClientAttached, connection: Connection, messages: list[bytes]
    ) -> bool:
        """Hand a client over to the worker that owns its room. Return False if the client must stay with this worker."""
        worker = self._linked_worker(owner)
        if worker is None or not isinstance(connection, WebSocketConnection) or connection.is_local:
            return False
        if attached.room in worker.crowded_rooms:
            return False
        if self._drain is not None and self._drain.report().order.seconds is not None:
            return False  # the owner's drain only disconnects the clients that it had at its start

        def transfer(descriptor: int, tls: TlsState | None = None) -> bool:
            client = _encode(
                TransferredClient(attached, messages, connection.may_reset, tls, connection.accepts_keepalives)
            )
            return len(client) <= MAX_CLIENT_BYTES and _send(self._queue_of(worker), client, [descriptor])

        if connection.hand_over(transfer, with_tls=worker.tls_format == TLS_STATE_FORMAT):
            self._gateway.counters.sockets_moved_late += 1
            return True
        if connection.is_secure and self._settings.worker_url:
            connection.close(CloseCode.SHUTDOWN, f"go to {worker_url(self._settings, self._worker, worker.number)}")
            return True
        return False

    def find_inbox(self, owner_of: Callable[[str], NodeIncarnation], room: str) -> int | None:
        """Return the descriptor of the queue of the worker `owner_of(room)`, or None if the room's new sockets must stay."""
        worker = self._linked_worker(owner_of(room))
        if worker is None or room in worker.crowded_rooms:
            return None
        if worker.tls_format != TLS_STATE_FORMAT and self._gateway.has_tls:
            return None
        return self._queue_of(worker).fileno()

    def divert(self, serving: Callable[[], Container[str]], client: socket.socket, peer: str) -> bool:
        """Pass an unread socket to any worker whose node id is in `serving()`. Return False if there is no such worker."""
        workers = [worker for member, worker in self._workers.items() if member.node in serving()]
        if workers:
            if not self._diverted:
                asyncio.get_running_loop().call_soon(self._send_diverted)
            self._diverted.setdefault(self._queue_of(random.choice(workers)), []).append((client, peer))
        return bool(workers)

    def _linked_worker(self, member: NodeIncarnation) -> WorkerAnnouncement | None:
        """Return the announcement of a linked worker. Nobody would take back a socket that is sent to any other worker."""
        return self._workers.get(member) if member in self._linked else None

    def _queue_of(self, worker: WorkerAnnouncement) -> socket.socket:
        return (self._queue_writers if worker.has_client_queue else self._inboxes)[worker.number]

    def _send_diverted(self) -> None:
        diverted, self._diverted = self._diverted, {}
        for queue, sockets in diverted.items():
            for start in range(0, len(sockets), MAX_CLIENTS_PER_TURN):
                self._send_batch(queue, sockets[start : start + MAX_CLIENTS_PER_TURN])

    def _send_batch(self, queue: socket.socket, batch: list[tuple[socket.socket, str]]) -> None:
        """Send unread sockets to a worker, or answer them here if that fails."""
        message = _encode(SteeredSockets([peer for _, peer in batch]))
        is_sent = _send(queue, message, [client.fileno() for client, _ in batch])
        for client, peer in batch:
            if is_sent:
                client.close()
            else:
                self._gateway.accept_steered(client, peer)

    def _announce(self, number: int, is_answer: bool) -> None:
        if not self._is_running or number in self._unannounced:
            return
        drain = None if self._drain is None else self._drain.report()
        announcement = WorkerAnnouncement(
            self._number,
            self._own_member,
            is_answer,
            drain=drain,
            tls_format=TLS_STATE_FORMAT if self._gateway.has_tls else 0,
            accepts_rings=self._links is not None,
            crowded_rooms=self._crowded_rooms,
            has_client_queue=bool(self._queue_readers),
        )
        if not _send(self._inboxes[number], _encode(announcement), []):
            self._unannounced.add(number)
            asyncio.get_running_loop().call_later(ANNOUNCE_RETRY_SECONDS, self._announce_again, number)

    def _announce_again(self, number: int) -> None:
        self._unannounced.remove(number)
        self._announce(number, is_answer=False)

    # --- crowded rooms ---

    def _is_crowded(self, name: str) -> bool:
        room = self._signaling.sessions.rooms.get(name)
        return room is not None and len(room.participants) >= CROWDED_PARTICIPANTS

    def _check_crowd(self, room: str) -> None:
        """Announce that a room is crowded, if it has just become so."""
        if room not in self._crowded_rooms and self._is_crowded(room):
            self._crowded_rooms |= {room}
            self.announce()
            self._watch_crowd(room)

    def _watch_crowd(self, room: str) -> None:
        if self._is_running and self._is_crowded(room):
            asyncio.get_running_loop().call_later(CROWD_CHECK_SECONDS, self._watch_crowd, room)
        else:
            self._crowded_rooms -= {room}
            self.announce()

    # --- rings ---

    def _exchange_rings(self, member: NodeIncarnation) -> None:
        """Offer a ring to a member, and accept its offer, once the member is known as a worker and has a link."""
        worker, link = self._workers.get(member), None if self._links is None else self._links.link(member)
        if not self._is_running or worker is None or link is None or not worker.accepts_rings:
            return
        offer, descriptors = self._ring_offers.get(member.node, (None, ()))
        try:
            if offer == RingOffer(member, link.outgoing_number):
                del self._ring_offers[member.node]
                try:
                    link.accept_ring(*descriptors)
                finally:
                    _close_all(descriptors)
            own_offer = _encode(RingOffer(self._own_member, link.incoming_number))
            if not link.offer_ring(partial(_send, self._inboxes[worker.number], own_offer)):
                asyncio.get_running_loop().call_later(ANNOUNCE_RETRY_SECONDS, self._exchange_rings, member)
        except OSError as error:
            log.warning("the link with worker %d stays on TCP, which costs more CPU: %s", worker.number, error)

    def _keep_ring_offer(self, offer: RingOffer, descriptors: Sequence[int]) -> None:
        _close_all(self._ring_offers.pop(offer.member.node, (None, ()))[1])
        if len(descriptors) < 2:  # this process has had too few free descriptors
            _close_all(descriptors)
        else:
            self._ring_offers[offer.member.node] = offer, descriptors
            self._exchange_rings(offer.member)

    # --- messages from other workers ---

    def _take_back(self, number: int) -> None:
        """Serve the clients in the queue of a lost worker, until the queue is empty or the worker is back."""
        is_wanted = self._is_running and self._gateway.is_serving and number not in self._present
        if is_wanted and self._read(self._queue_readers[number]):
            asyncio.get_running_loop().call_soon(self._take_back, number)

    def _read(self, source: socket.socket) -> bool:
        """Handle one turn's share of the messages in an inbox or a client queue. Return whether more may be waiting."""
        received = 0
        while received < MAX_CLIENTS_PER_TURN:
            try:
                size, ancillary, _, _ = source.recvmsg_into([self._buffer], _ANCILLARY_BYTES, RECEIVE_CLOSE_ON_EXEC)
            except BlockingIOError, InterruptedError:
                return False
            if not size:  # all other processes have closed their end
                self.stop()
                return False
            # The kernel closes the last sockets of a message if this process has too few free file descriptors.
            descriptors = array("i", ancillary[0][2] if ancillary else b"")
            received += len(descriptors) or 1
            message = _decode(memoryview(self._buffer)[:size])
            if isinstance(message, SteeredSockets):
                for descriptor, peer, tls in zip(descriptors, message.peers, message.tls or repeat(None), strict=False):
                    self._gateway.accept_steered(descriptor, peer, tls)
                for room in message.rooms:
                    self._check_crowd(room)
            elif isinstance(message, TransferredClient):
                for descriptor in descriptors:
                    self._adopt(message, socket.socket(fileno=parent_only(descriptor)))
                self._check_crowd(message.attached.room)
            elif isinstance(message, RingOffer):
                self._keep_ring_offer(message, descriptors)
            else:
                self._register(message)
        return True

    def _register(self, worker: WorkerAnnouncement) -> None:
        self._workers = {member: other for member, other in self._workers.items() if other.number != worker.number}
        self._workers[worker.member] = worker
        if self._drain is not None and worker.drain is not None:
            self._drain.handle_report(worker.number, worker.drain)
        if not worker.is_answer:
            self._announce(worker.number, is_answer=True)
        self._exchange_rings(worker.member)
        self.set_members(self._linked)

    def _adopt(self, client: TransferredClient, connected: socket.socket) -> None:
        attached = client.attached

        def begin(connection: WebSocketConnection) -> None:
            if self._gateway.table.is_full():
                connection.close(CloseCode.SHUTDOWN, "this node is full")
                return
            connection.bearer, connection.may_reset = attached.token, client.may_reset
            connection.anonymous = attached.anonymous
            connection.accepts_keepalives = client.accepts_keepalives or client.may_reset  # 0.8 sends only the latter
            self._signaling.connected(connection, attached.session, attached.last_seq, attached.room, attached.ticket)
            self._gateway.handle_message(connection, client.messages)

        self._gateway.adopt_socket(connected, attached.address, attached.host, attached.binary, begin, client.tls)


def _open_by_number(descriptors: Sequence[int]) -> dict[int, socket.socket]:
    """Return a non-blocking socket for each worker's descriptor, by the worker's number."""
    sockets = {
        number: socket.socket(fileno=parent_only(descriptor)) for number, descriptor in enumerate(descriptors, 1)
    }
    for opened in sockets.values():
        opened.setblocking(False)
    return sockets


def _send(destination: socket.socket, message: bytes, descriptors: list[int]) -> bool:
    try:
        socket.send_fds(destination, [message], descriptors)
    except OSError as error:  # for example because the queue is full
        log.debug("a message to another worker failed: %s", error)
        return False
    return True


def _close_all(descriptors: Sequence[int]) -> None:
    for descriptor in descriptors:
        os.close(descriptor)
