"""Connection of a cluster node to a NATS server, with detection of silent servers.

Core NATS preserves the order of messages from one connection, and drops messages that it cannot deliver.
"""

import asyncio
import logging
import secrets
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Final, Protocol

from nats.aio.client import Client
from nats.aio.msg import Msg

from palaver.base.tasks import cancel_and_wait
from palaver.cluster.links.nats.client import ConnectionEnd, NatsConnectionError, end_connection, stay_connected
from palaver.cluster.links.port import is_timed_out
from palaver.settings.groups import ClusterSettings
from palaver.settings.nats import NatsServer

log = logging.getLogger(__name__)

CLOSE_SECONDS: Final = 1.0
"""Maximum time to wait at shutdown until the server has received all messages, in seconds."""
MIN_PAYLOAD_BYTES: Final = 2_048
"""Minimum `max_payload` of the server, in bytes. The largest handshake message takes up to half of this."""


class NatsConnectionListener(Protocol):
    """Receiver of messages and connection events, called on the event loop."""

    def connected(self) -> None:
        """Handle a new connection. From now on, messages arrive in both directions."""

    def received(self, subject: str, payload: bytes) -> None: ...
    def messages_confirmed(self) -> None:
        """Handle the confirmation that the server has received further messages."""

    def lost(self) -> None:
        """Handle the loss of the connection. Messages in transit in either direction may be lost."""


class NatsConnection:
    """Connection to the NATS server. Call `start` first, then `check_server` every HEARTBEAT_SECONDS, and `close` at the end."""

    def __init__(
        self, settings: ClusterSettings, name: str, subjects: tuple[str, ...], listener: NatsConnectionListener
    ) -> None:
        """Create a connection that will subscribe to `subjects`.

        The last subject must end with `*`, because it also receives the messages that this client sends to itself to confirm
        delivery.
        """
        self._settings = settings
        self._name = name
        self._subjects = subjects
        self._confirmation_subject = subjects[-1].removesuffix("*") + "mark"
        self._listener = listener
        self.prepare: Callable[[Client], Awaitable[None]] | None = None
        """Function that is awaited for each new connection, before the first subscription."""
        self.is_connected = False
        self.max_payload = 0
        """Maximum message size of the server, in bytes."""
        self.published = 0
        """Number of messages passed to `publish`."""
        self.confirmed = 0
        """Number of published messages that the server has confirmed."""
        self.disconnect_reason = "the first connection attempt has not finished"
        self._outbox: deque[tuple[str, bytes]] = deque()
        self._has_work = asyncio.Event()
        self._all_confirmed = asyncio.Event()
        self._client: Client | None = None
        self._ended: ConnectionEnd
        self._mark = b""
        """Random message that this client has sent to itself. Its arrival proves that the server has received all earlier
        messages."""
        self._published_before_mark = 0
        self._wants_mark = False
        self._heartbeats_since_mark = 0
        self._connection_task: asyncio.Task[None] | None = None

    def start(self) -> None:
        reconnect_loop = stay_connected(self._settings, f"palaver {self._name}", self._serve, self._handle_loss)
        self._connection_task = asyncio.create_task(reconnect_loop, name="cluster nats connection")

    async def close(self) -> None:
        """Close the connection once the server has received all published messages, or after CLOSE_SECONDS."""
        if self.is_connected and self.confirmed < self.published:
            self.request_confirmation()
            with suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_SECONDS):
                    await self._all_confirmed.wait()
        await cancel_and_wait(self._connection_task)

    def publish(self, subject: str, payload: bytes) -> None:
        """Queue a message. Queued messages are dropped if the connection breaks."""
        self.published += 1
        self._all_confirmed.clear()
        self._outbox.append((subject, payload))
        self._has_work.set()

    def request_confirmation(self) -> None:
        """Ask the server to confirm all messages published so far. The listener's `messages_confirmed` is then called."""
        self._wants_mark = True
        self._has_work.set()

    def check_server(self) -> None:
        """Request a confirmation, and disconnect from a silent server. Silence is measured in calls, not in time."""
        if self._client is None:
            return
        self._heartbeats_since_mark += 1
        timeout_seconds = self._settings.link_timeout_seconds
        if is_timed_out(self._heartbeats_since_mark, timeout_seconds):
            end_connection(self._ended, f"no answer from the server for {timeout_seconds:g} s")
        self.request_confirmation()

    # --- the connection ---

    def _handle_loss(self, server: NatsServer, reason: str) -> None:
        if self.is_connected:
            log.warning("the connection to NATS was lost: %s", reason, extra={"server": server.url})
        elif reason != self.disconnect_reason:  # log only when the reason changes
            log.warning("NATS cannot be reached: %s", reason, extra={"server": server.url})
        self.disconnect_reason, self._client = reason, None
        self._outbox.clear()
        self.confirmed = self.published
        if self.is_connected:
            self.is_connected = False
            self._listener.lost()

    async def _serve(self, client: Client, ended: ConnectionEnd) -> None:
        """Publish queued messages until the connection ends, then raise the reason."""
        self.max_payload = client.max_payload
        if self.max_payload < MIN_PAYLOAD_BYTES:
            raise NatsConnectionError(
                f"the server's max_payload is {self.max_payload}, but {MIN_PAYLOAD_BYTES} bytes are needed"
            )
        if self.prepare is not None:
            await self.prepare(client)
        self._mark, self._heartbeats_since_mark = b"", 0
        self._outbox.clear()
        self._client, self._ended = client, ended
        for subject in self._subjects:
            await client.subscribe(subject, cb=partial(self._receive, client))
        self.request_confirmation()
        writing = asyncio.create_task(self._write(client), name="cluster nats writer")
        try:
            await asyncio.wait({writing, ended}, return_when=asyncio.FIRST_COMPLETED)
            (writing if writing.done() else ended).result()
        finally:
            await cancel_and_wait(writing)

    async def _write(self, client: Client) -> None:
        while True:
            await self._has_work.wait()
            self._has_work.clear()
            while self._outbox:
                await client.publish(*self._outbox.popleft())
            if self._wants_mark and not self._mark:
                self._wants_mark = False
                # Client.flush is unsuitable: its PING may overtake messages that are still buffered.
                self._mark, self._published_before_mark = secrets.token_bytes(16), self.published
                await client.publish(self._confirmation_subject, self._mark)

    async def _receive(self, client: Client, message: Msg) -> None:
        if client is not self._client or self._ended.done():
            return
        if message.subject != self._confirmation_subject:
            self._listener.received(message.subject, message.data)
        elif self._mark and message.data == self._mark:
            self._mark, self._heartbeats_since_mark, self.confirmed = b"", 0, self._published_before_mark
            if self.published == self.confirmed:
                self._all_confirmed.set()
            elif self._wants_mark:
                self._has_work.set()
            if not self.is_connected:
                self.is_connected, self.disconnect_reason = True, ""
                log.info("connected to NATS", extra={"maxPayload": self.max_payload})
                self._listener.connected()
            self._listener.messages_confirmed()
