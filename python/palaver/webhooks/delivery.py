"""Delivery of events to one receiver, with limited concurrency, until each has arrived or expired."""

import asyncio
import logging
import random
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import ClassVar, Final

from palaver.base.tasks import TaskSet, cancel_and_wait
from palaver.errors import PalaverError
from palaver.protocol.errors import ProtocolError
from palaver.settings import WebhookSettings
from palaver.webhooks.schedule import DeliveryQueue, RoomState

log = logging.getLogger(__name__)

MAX_CONCURRENT_REQUESTS: Final = 16
"""Maximum number of concurrent requests to one receiver. Sufficient for 1,000 events per second at 16 ms each."""

POLL_SECONDS: Final = 0.25
"""Interval at which an event asks whether another node has finished its attempt at an earlier one, in seconds."""
ERROR_ATTEMPTS: Final = 5
"""Attempts before later events may overtake one at which the application's handler fails, as at LiveKit's server."""
TIMEOUT_ATTEMPTS: Final = 10
"""Attempts before later events may overtake one that gets no answer while others arrive. These attempts take minutes, so
an overloaded receiver rarely misses them all."""
WAITS_FOR_OTHER_NODE: Final = "an earlier event of the room has not arrived from another node or worker"

DISCARDED_HELP: Final = "Events discarded because of webhooks.deadline_seconds, or because the queue was full."
"""Description of the metric for discarded events."""


ReadEvent = Callable[[int], Awaitable[bytes | None]]
"""Function that reads the event with a number from the journal, or returns None if the event has been dropped."""
MarkDone = Callable[[tuple[str, int]], None]
"""Function that removes an event from a receiver's queue in the journal, given the receiver and the event's number."""
AskAboutEarlier = Callable[["EventSender", str, float], Awaitable[RoomState]]
"""Function that returns whether a sender's event, given its order key and creation time, waits for those of other senders."""


class ReceiverUnavailable(PalaverError):
    """Error for an unreachable receiver. Events do not expire because of this error."""


class EventRefused(PalaverError):
    """Error for a failure that may concern only this event. After so many `attempts`, later events may overtake the event.

    A failure that `suggests_outage` counts only if the receiver has accepted another event since the previous attempt.
    """

    def __init__(self, reason: str, attempts: int, *, suggests_outage: bool = False) -> None:
        super().__init__(reason)
        self.attempts = attempts
        self.suggests_outage = suggests_outage


class EventSender(ABC):
    """Base class that delivers queued events to one receiver, with retries. `run` must run in a task.

    Only the newest `queue_events` events are kept.
    """

    event_description: ClassVar[str]
    """Noun for one event in log messages, such as "a webhook"."""

    def __init__(
        self, receiver: str, name: str, settings: WebhookSettings, read_event: ReadEvent, settle: MarkDone
    ) -> None:
        self.receiver = receiver
        """Key of the receiver in the journal: its URL, or NATS_RECEIVER."""
        self.receiver_name = name
        """Name of the receiver for logs and metrics, instead of its URL, which may contain a secret."""
        self.queue = DeliveryQueue(settings.deadline_seconds, random.random)
        self.sent = 0
        self.failed = 0
        self.discarded = 0
        self.failure = ""
        """Reason why the last event did not arrive; empty after a success."""
        self.ask_about_earlier: AskAboutEarlier | None = None
        """Link to the senders that other nodes and workers have for the same receiver."""
        self._max_queued = settings.queue_events
        self._timeout = settings.timeout_seconds
        self._read_event = read_event
        self._settle = settle
        self._wake = asyncio.Event()
        self._tasks = TaskSet(lambda name, error: log.error("a webhook task failed", exc_info=error))
        self._paused_until = 0.0

    @property
    def is_failing(self) -> bool:
        return bool(self.failure)

    @property
    def has_ordered_events(self) -> bool:
        """Whether the queue has events that have not stepped aside."""
        return len(self.queue) > self.queue.aside_count

    def state_for_later_event(self, order_key: str, created: float) -> RoomState:
        """Return whether another sender's event has to wait for events of this sender, which may then be retried early."""
        now = time.monotonic()
        state = self.queue.state_for_later_event(order_key, created, now)
        if state == "trying":
            self._wake.set()
        return "blocked" if state == "trying" and now < self._paused_until else state

    def add(self, number: int, order_key: str, created: float) -> None:
        self.queue.add(number, order_key, created)
        # Events are dropped in batches, because `drop_until` visits all rooms.
        if len(self.queue) > self._max_queued + self._max_queued // 8:
            self.discarded += self.queue.drop_until(number - self._max_queued)
        self._wake.set()

    @abstractmethod
    async def run(self) -> None:
        """Connect to the receiver and deliver events until cancelled."""

    @abstractmethod
    async def _send(self, body: bytes) -> str | None:
        """Send an event. Return the reason of a failure, "" after a success, or None if there was nothing to send.

        Raises ReceiverUnavailable or EventRefused.
        """

    def _pause_until(self, until: float) -> None:
        """Pause all deliveries to the receiver until the time `until`, in seconds of the monotonic clock."""
        self._paused_until = until
        self._wake.set()

    async def _deliver_all(self) -> None:
        try:
            while True:
                self._wake.clear()
                now = time.monotonic()  # read once: a pause that ends between two readings would be missed
                self._start_due(now)
                await self._wait_until_due(now)
        finally:
            await cancel_and_wait(*self._tasks)

    def _start_due(self, now: float) -> None:
        while len(self._tasks) < MAX_CONCURRENT_REQUESTS and now >= self._paused_until:
            number = self.queue.take_next(now)
            if number is None:
                return
            self._tasks.start(self._deliver(number), "webhook").add_done_callback(lambda _: self._wake.set())

    async def _wait_until_due(self, now: float) -> None:
        due = self._paused_until if now < self._paused_until else self.queue.next_due()
        seconds = None if due is None or len(self._tasks) >= MAX_CONCURRENT_REQUESTS else max(0.0, due - now)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wake.wait()

    async def _deliver(self, number: int) -> None:
        if self.queue.has_arrived(number):
            self._note_success(number)
            return
        try:
            if await self._postpone_behind_earlier(number):
                return
            body = await self._read_event(number)
            failure = None if body is None else await self._send(body)
        except ReceiverUnavailable:
            self.failed += 1
            self.queue.put_back(number)
        except EventRefused as refusal:
            self._note_refusal(number, refusal)
        except ProtocolError as error:  # the event cannot be read
            self._retry(number, str(error))
        except Exception:
            fields = {"to": self.receiver_name, "number": number}
            log.exception("%s could not be sent", self.event_description, extra=fields)
            self._retry(number, "internal")
        else:
            if failure is None:
                self._remove_unsent(number, is_lost=body is None)
            elif failure:
                self._retry(number, failure)
            else:
                self._note_success(number)

    async def _postpone_behind_earlier(self, number: int) -> bool:
        """Postpone an event if another sender has an earlier one of the same room. Return whether the event was postponed."""
        if self.ask_about_earlier is None or (first := self.queue.first_in_order(number)) is None:
            return False
        state = await self.ask_about_earlier(self, *first)
        if state == "blocked":
            self.failure = WAITS_FOR_OTHER_NODE
        if state != "clear":
            self.queue.postpone(number, time.monotonic(), POLL_SECONDS if state == "trying" else None)
        return state != "clear"

    def _note_refusal(self, number: int, refusal: EventRefused) -> None:
        if refusal.suggests_outage and not self.queue.fails_alone(number):
            self._retry(number, str(refusal))
        else:
            has_expired = self.queue.refused(number, time.monotonic(), time.time(), refusal.attempts)
            self._note_failure(number, str(refusal), has_expired)

    def _note_success(self, number: int) -> None:
        self.failure = ""
        if self.queue.accepted(number):
            self.sent += 1
            self._settle((self.receiver, number))

    def _remove_unsent(self, number: int, is_lost: bool) -> None:
        """Remove an event that the receiver's format lacks, or that `is_lost` because the journal has a limited size."""
        self.sent += not is_lost
        self.discarded += is_lost
        self.queue.delivered(number)
        self._settle((self.receiver, number))

    def _retry(self, number: int, failure: str) -> None:
        self._note_failure(number, failure, self.queue.failed(number, time.monotonic(), time.time()))

    def _note_failure(self, number: int, failure: str, is_discarded: bool) -> None:
        self.failure = failure
        self.failed += 1
        fields = {"to": self.receiver_name, "number": number, "reason": failure}
        log.warning("%s was not delivered", self.event_description, extra=fields)
        if is_discarded:
            self.discarded += 1
            self._settle((self.receiver, number))
            log.error("%s was discarded after too many failed attempts", self.event_description, extra=fields)
