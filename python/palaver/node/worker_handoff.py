"""Hand-over of clients between workers: a client's socket moves to the worker that owns the client's room.

This avoids an extra hop between processes, and clients only need the shared port. Each worker has an inbox, a pair of Unix
sockets from the supervisor, which no other process can write to.

TLS state cannot be moved between processes. Clients with TLS are redirected to the other worker if gateway.worker_url is set.
Otherwise they stay, and a link connects them to their room.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from typing import Final

import msgspec
from msgspec import Struct

from palaver.gateway import ClientGateway, WebSocketConnection
from palaver.links.port import NodeIncarnation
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
"""Maximum number of clients accepted in one turn of the event loop, as in the gateway."""


class WorkerAnnouncement(Struct, frozen=True, tag="Hello", array_like=True):
    """Message by which a worker tells the others its number and its identity in the cluster."""

    number: int
    member: NodeIncarnation
    is_answer: bool


class TransferredClient(Struct, frozen=True, tag="Client", array_like=True):
    """Client that one worker passes to another. Its socket is attached to the message."""

    attached: wire.ClientAttached
    messages: list[bytes]


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(WorkerAnnouncement | TransferredClient).decode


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
        self._worker_by_member: dict[NodeIncarnation, int] = {}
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

    def hand_over(
        self, owner: NodeIncarnation, attached: wire.ClientAttached, connection: Connection, messages: list[bytes]
    ) -> bool:
        """Hand a client over to the worker that owns its room. Return False if the client must stay with this worker."""
        number = self._worker_by_member.get(owner)
        if number is None or not isinstance(connection, WebSocketConnection):
            return False
        if connection.is_secure and self._settings.worker_url:
            url = worker_url(self._settings, self._worker, number, connection.host)
            connection.close(CloseCode.SHUTDOWN, f"go to {url}")
            return True
        client = _encode(TransferredClient(attached, messages))
        return len(client) <= MAX_CLIENT_BYTES and connection.hand_over(
            lambda descriptor: self._send(number, client, [descriptor])
        )

    def _announce(self, number: int, is_answer: bool) -> None:
        self._send(number, _encode(WorkerAnnouncement(self._number, self._own_member, is_answer)), [])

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
        for _ in range(MAX_CLIENTS_PER_TURN):
            try:
                size, ancillary, _, _ = inbox.recvmsg_into(
                    [self._buffer], socket.CMSG_SPACE(4), socket.MSG_CMSG_CLOEXEC
                )
            except (BlockingIOError, InterruptedError):
                return
            if not size:  # all other processes have closed their end
                self.stop()
                return
            message = _decode(memoryview(self._buffer)[:size])
            if isinstance(message, TransferredClient):
                for _, _, descriptor in ancillary:  # missing if this process has no free file descriptors
                    self._adopt(message, socket.socket(fileno=int.from_bytes(descriptor, "little")))
            else:
                self._worker_by_member = {
                    member: number for member, number in self._worker_by_member.items() if number != message.number
                }
                self._worker_by_member[message.member] = message.number
                if not message.is_answer:
                    self._announce(message.number, is_answer=True)

    def _adopt(self, client: TransferredClient, connected: socket.socket) -> None:
        attached = client.attached

        def begin(connection: WebSocketConnection) -> None:
            if self._gateway.table.is_full():
                connection.close(CloseCode.SHUTDOWN, "this node is full")
                return
            connection.bearer = attached.token
            self._signaling.connected(connection, attached.session, attached.last_seq)
            self._gateway.handle_messages(connection, client.messages)

        self._gateway.adopt_socket(connected, attached.address, attached.host, attached.binary, begin)
