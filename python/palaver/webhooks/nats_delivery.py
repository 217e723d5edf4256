"""Publication of events to a stream of NATS JetStream, with retries until the stream has stored them."""

import asyncio
import logging
import math
import time
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import Struct

from palaver.cluster.links.nats.client import ConnectionEnd, require_client, stay_connected
from palaver.observe import Metric, counters, gauges
from palaver.settings import EventSettings, WebhookSettings
from palaver.settings.nats import NatsServer
from palaver.webhooks.delivery import (
    DISCARDED_HELP,
    EventRefused,
    EventSender,
    MarkDone,
    ReadEvent,
    ReceiverUnavailable,
)

if TYPE_CHECKING:
    from nats.aio.client import Client
    from nats.js import JetStreamContext

log = logging.getLogger(__name__)

NATS_RECEIVER: Final = "nats"
"""Key of the NATS queue in the event journal. The key is no URL, so pending events go to the currently configured servers."""
MESSAGE_ID: Final = "Nats-Msg-Id"
"""Header with a unique id. A stream ignores a repeated id within its duplicate window."""
EVENT_TOO_LARGE_CODES: Final = (10054, 10097)
"""JetStream `err_code` values for a message or header that exceeds the size limit of the stream. The status 400 alone does not
tell: a full account and a sealed stream also return it, and refuse every event."""
RETRY_SECONDS: Final = 1.0
"""Delay before the next attempt if the server is connected but no stream accepts the event, in seconds."""


class _EventHeader(Struct):
    """Parts of an event that are needed for its subject and headers."""

    event: str
    seq: int
    room: _RoomId


class _RoomId(Struct):
    sid: str


class NatsEventSender(EventSender):
    """Delivery to NATS JetStream. Events do not expire while the server cannot be reached."""

    event_description = "an event"

    def __init__(
        self, events: EventSettings, node: str, settings: WebhookSettings, read_event: ReadEvent, settle: MarkDone
    ) -> None:
        """Create the delivery without connecting. Raises StartError if the NATS client is not installed."""
        require_client("events", events)
        super().__init__(NATS_RECEIVER, events.nats_subject, settings, read_event, settle)
        self.waiting_reason = "the first connection attempt has not finished"
        """Reason why events cannot be published right now; empty while the stream accepts them."""
        self._events = events
        self._node = node
        self._stream: JetStreamContext
        self._max_payload = 0
        self._connection_ended: ConnectionEnd
        self._pause_until(math.inf)

    @property
    def is_failing(self) -> bool:
        return bool(self.waiting_reason)

    async def run(self) -> None:
        connected = stay_connected(self._events, f"palaver {self._node} events", self._serve, self._handle_loss)
        async with asyncio.TaskGroup() as group:
            group.create_task(connected, name="events nats connection")
            group.create_task(self._deliver_all(), name="events to nats")

    async def _serve(self, client: Client, ended: ConnectionEnd) -> None:
        self._stream, self._connection_ended = client.jetstream(timeout=self._timeout), ended
        self._max_payload = client.max_payload
        self._report_connected()
        self._pause_until(0.0)
        await ended

    def _handle_loss(self, server: NatsServer, reason: str) -> None:
        self._pause(f"{server.url}: {reason}", math.inf)

    def _pause(self, reason: str, until: float) -> None:
        if reason != self.waiting_reason:  # log only when the reason changes
            log.warning("events wait: %s", reason, extra={"to": self.receiver_name})
        self.waiting_reason = reason
        self._pause_until(until)

    def _report_connected(self) -> None:
        if self.waiting_reason:
            log.info("events are published to NATS", extra={"to": self.receiver_name})
        self.waiting_reason = ""

    async def _send(self, body: bytes) -> str:
        header, ended = msgspec.json.decode(body, type=_EventHeader), self._connection_ended
        subject = f"{self._events.nats_subject}.{header.event}"
        headers = {MESSAGE_ID: f"{header.room.sid}.{header.seq}"}
        size = _size(headers, body)
        if size > self._max_payload:  # the library checks only the body, and the server would close the connection
            raise EventRefused(f"the event has {size} bytes, but the max_payload of NATS is {self._max_payload}", 1)
        publishing = asyncio.create_task(self._stream.publish(subject, body, headers=headers), name="event")
        try:  # The client library would wait for a reply even after the connection is lost.
            futures: set[asyncio.Future[Any]] = {publishing, ended}
            await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
            error = publishing.exception() if publishing.done() else None
            if error is None and publishing.done():
                self._report_connected()
                return ""
        finally:
            publishing.cancel()
        if error is None or ended.done():
            raise ReceiverUnavailable  # the connection is lost, and _handle_loss logs the reason
        if _is_too_large(error):
            raise EventRefused(str(error), 1)
        self._pause(self._advice(subject, error), time.monotonic() + RETRY_SECONDS)
        raise ReceiverUnavailable

    def _advice(self, subject: str, error: BaseException) -> str:
        """Return why no stream accepts events, and how to create one."""
        from nats.js.errors import NoStreamResponseError

        if not isinstance(error, NoStreamResponseError):
            return f"no stream has accepted {subject}: {error}"
        return f"no stream captures {subject}; to create one: {stream_command(self._events.nats_subject)}"

    def metrics(self) -> list[Metric]:
        oldest = self.queue.oldest()
        age = 0.0 if oldest is None else max(0.0, time.time() - oldest)
        is_waiting = float(bool(self.waiting_reason))
        levels = {
            "away": (is_waiting, "Whether events are waiting because NATS is unreachable or no stream accepts them."),
            "pending": (len(self.queue), "Events waiting for a stream."),
            "oldest_seconds": (age, "Age of the oldest waiting event, in seconds. 0 if no event is waiting."),
        }
        counts = {
            "sent": (self.sent, "Events accepted by a stream."),
            "failed_attempts": (self.failed, "Attempts that were refused or timed out."),
            "given_up": (self.discarded, DISCARDED_HELP),
        }
        return [*gauges("bus", levels), *counters("bus", counts)]


def stream_command(subject: str) -> str:
    """Return the shell command that creates a stream for all events below a subject."""
    return f"nats stream add {subject.replace('.', '-')} --subjects '{subject}.>' --defaults"


def _size(headers: dict[str, str], body: bytes) -> int:
    """Return the size of a message as the server calculates it, in bytes."""
    lines = ["NATS/1.0", *(f"{name}: {value}" for name, value in headers.items()), ""]
    return sum(len(line) + 2 for line in lines) + len(body)


def _is_too_large(error: BaseException) -> bool:
    """Return whether the stream has rejected just this event, for its size.

    Errors other than those of NATS or the OS are raised.
    """
    from nats.errors import Error
    from nats.js.errors import APIError

    if not isinstance(error, Error | OSError):
        raise error
    return isinstance(error, APIError) and error.err_code in EVENT_TOO_LARGE_CODES
