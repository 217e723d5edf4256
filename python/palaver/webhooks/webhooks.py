"""Service that connects the observer of rooms with the event journal and the deliveries."""

import asyncio
import logging
import math
import os
import sqlite3
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from palaver.base.storage.disk_access import DiskAccess, DiskTimeoutError
from palaver.base.tasks import cancel_and_wait
from palaver.observe import Metric, counters, gauges
from palaver.protocol.errors import ProtocolError
from palaver.protocol.mixes import Mix
from palaver.rooms.observer import RoomChangeEvent, RoomIncarnation, UndeliveredEvents
from palaver.settings import EventSettings, WebhookSettings
from palaver.settings.groups import receiver_names
from palaver.webhooks.callbacks import EVENT_CALLBACK, Callback, CallbackEventSender
from palaver.webhooks.delivery import DISCARDED_HELP, EventSender
from palaver.webhooks.egress_delivery import EgressEventSender, EgressFormat, egress_receivers, mix_of, queues_for
from palaver.webhooks.event_encoder import EventEncoder, JournalRecord
from palaver.webhooks.http_delivery import EventConverter, HttpEventSender, queue_name, sign_with_variants
from palaver.webhooks.journal import DeliveredEvent, Journal
from palaver.webhooks.journal_writer import JournalWriter
from palaver.webhooks.nats_delivery import NATS_RECEIVER, NatsEventSender
from palaver.webhooks.shared_order import OtherNodes, SharedOrder

log = logging.getLogger(__name__)

MAX_UNCONFIRMED_SECONDS: Final = 10.0
"""Maximum time for which unsent events from before a crash are held back, in seconds. Duplicates are better than long delays."""
FLUSH_SECONDS: Final = 5.0
"""Maximum time that a stopping node delivers events, in seconds. Together with the default drain, less than the 10 s of
`docker stop`."""
FLUSH_RETRY_SECONDS: Final = 0.75
"""Time that a stopping node waits while only failing receivers have events left, in seconds. Enough for one retry."""
CALLBACK_WAIT_SECONDS: Final = 1.0
"""Maximum time that a drained node stays in its cluster for a callback that may use the admin API, in seconds."""
FLUSH_POLL_SECONDS: Final = 0.005
FORMER_POLL_SECONDS: Final = 1.0
MAX_POLL_SECONDS: Final = 0.05
"""Maximum time that one poll of a flush counts as waiting, in seconds. The rest is a stall, in which nothing could be sent."""
CLOSING_EVENTS: Final = ("track_unpublished", "recording_ended", "participant_left", "room_finished")

IsElsewhere = Callable[[RoomIncarnation], Awaitable[bool]]
SentElsewhere = Callable[[RoomIncarnation], Awaitable[Collection[str]]]
JOURNAL_FILE: Final = "events.sqlite"
MAX_WRITE_WAIT_SECONDS: Final = 1.0
"""Maximum time that a query for a room's events waits until the latest ones are in the journal, in seconds."""
HELP: Final = {
    "pending": "Events waiting for delivery, counted for each URL.",
    "sent": "Events answered with 2xx.",
    "failed_attempts": "Attempts without an answer, or with another status than 2xx.",
    "given_up": DISCARDED_HELP,
    "lost_events": "Events that could not be stored, and were lost.",
    "oldest_seconds": "Age of a receiver's oldest waiting event that has not stepped aside, in seconds. 0 if there is none.",
}


MAX_RETAINED_EVENTS: Final = 10_000
MAX_RETAINED_BYTES: Final = 16 << 20
"""Maximum total size of the undelivered events that are replicated with their rooms, in bytes. During a long outage of a
receiver, older events exist only on this node's disk."""


class _EventId(Struct):
    id: str


_id_of: Final = msgspec.json.Decoder(_EventId).decode


class _UnsentEvent(NamedTuple):
    number: int
    created: float
    delivery: EventSender


class _RetainedEvent(Struct):
    room: UndeliveredEvents
    seq: int
    size: int
    missing_confirmations: int
    """Number of destinations (receivers, and the local disk) that do not have the event yet."""


class UndeliveredEventRetainer:
    """Retention of events in their room's replicated state until they are on disk and at every receiver.

    If this node fails, the room's next owner sends the retained events.
    """

    def __init__(self, receivers: int) -> None:
        self._confirmations = receivers + 1
        self._retained: dict[int, _RetainedEvent] = {}
        """Events kept in their room's replicated state until they are stored and delivered, by event number, oldest first."""
        self._bytes = 0

    def add(self, number: int, seq: int, event: bytes, room: UndeliveredEvents) -> None:
        room.add(seq, event)
        self._retained[number] = _RetainedEvent(room, seq, len(event), self._confirmations)
        self._bytes += len(event)
        while len(self._retained) > MAX_RETAINED_EVENTS or self._bytes > MAX_RETAINED_BYTES:
            self._release(next(iter(self._retained)))

    def confirm(self, number: int) -> None:
        """Record that event `number` has reached one receiver or the disk. After the last one, stop replicating the event."""
        event = self._retained.get(number)
        if event is not None:
            event.missing_confirmations -= 1
            if not event.missing_confirmations:
                self._release(number)

    def _release(self, number: int) -> None:
        event = self._retained.pop(number)
        self._bytes -= event.size
        event.room.remove(event.seq)


async def _sent_nowhere(incarnation: RoomIncarnation) -> Collection[str]:
    return ()


class ReceiverStatus(NamedTuple):
    """Delay and last error of a webhook receiver."""

    seconds: float
    """Age of the oldest event that the receiver has not accepted, in seconds; 0 if there is none."""
    failure: str
    """Reason why the last event was not accepted; empty if it was."""


class WebhookService:
    """Service that stores a node's room events and delivers them to webhook URLs, NATS and the application's callback.

    Events come in through `observe`. `secret()` returns the secret of the signing key and is called for each attempt. Without a
    state directory, events are kept in memory. Raises StartError if they cannot be stored, or if `events.nats` is set without an
    installed client.
    """

    def __init__(
        self,
        *,
        settings: WebhookSettings,
        state_dir: str,
        node: str,
        secret: Callable[[], str],
        events: EventSettings,
        left: Sequence[str] = (),
        convert: EventConverter | None = None,
        is_replicated: bool = True,
        callback: Callback | None = None,
        egress_format: EgressFormat | None = None,
    ) -> None:
        """Open the journal. `left` lists state directories of former worker processes, whose unsent events are sent, too.

        Without `convert`, webhook receivers get events in the format of the journal. `is_replicated` says whether other nodes may
        take over this node's rooms, which must then carry their undelivered events. `settings.egress_allowed_urls` requires
        `egress_format`.
        """
        urls = {queue_name(url): url for url in settings.urls}
        receivers = (*urls, NATS_RECEIVER) if events.nats else tuple(urls)
        if callback is not None:
            receivers += (EVENT_CALLBACK,)
        path = Path(state_dir) / JOURNAL_FILE if state_dir else None
        egresses = egress_receivers(settings)
        with DiskAccess(path or ""):
            journal = Journal(path, receivers, settings.queue_events, [receiver.queue for receiver in egresses])
        self._settings = settings
        self._secret = secret
        self._journal_writer = JournalWriter(journal, settings.queue_events, self._written, path or "")
        self.newest = journal.last()
        """Number of the newest room event in this node's journal. Events are numbered consecutively."""
        self._encoder = EventEncoder(node, self.newest, time.time, os.urandom, settings.format == "livekit")
        self._events_stored = asyncio.Event()
        self._http_deliveries = [
            HttpEventSender(
                url=url,
                name=name,
                settings=settings,
                read_event=self._read_event,
                settle=self._mark_done,
                sign=self._signatures,
                convert=convert,
            )
            for url, name in receiver_names(urls.values()).items()
        ]
        self._nats_delivery = (
            NatsEventSender(events, node, settings, self._read_event, self._mark_done) if events.nats else None
        )
        self._webhook_deliveries: list[EventSender] = [*self._http_deliveries]
        """Deliveries that the metrics and health issues of webhooks cover. NATS has its own."""
        self._callback_delivery = None
        if callback is not None:
            self._callback_delivery = CallbackEventSender(callback, settings, self._read_event, self._mark_done)
            self._webhook_deliveries.append(self._callback_delivery)
        self._deliveries = [*self._webhook_deliveries]
        """Deliveries that get every event."""
        if self._nats_delivery is not None:
            self._deliveries.append(self._nats_delivery)
        self._interrupted = {incarnation.room: incarnation for incarnation in journal.unfinished()}
        """Room incarnations that were open when the node crashed, by room. Kept until it is known whether another node
        continues them."""
        self._unconfirmed: dict[str, list[_UnsentEvent]] = {}
        """Unsent events from before a crash, and the events behind them, by order key, oldest first for each receiver. They
        are held back, because the node that took over their room may have sent them since."""
        for delivery in self._deliveries:
            for number, order_key, created in journal.pending_in_order(delivery.receiver):
                self._unconfirmed.setdefault(order_key, []).append(_UnsentEvent(number, created, delivery))
        self._retention = UndeliveredEventRetainer(len(self._deliveries))
        self._egress_deliveries = {
            receiver.queue: EgressEventSender(receiver, egress_format, settings, self._read_event, self._mark_done)
            for receiver in egresses
            if egress_format is not None
        }
        for queue, delivery in self._egress_deliveries.items():
            self._webhook_deliveries.append(delivery)
            for number, _, created in journal.pending(queue):
                delivery.add(number, mix_of(journal.body(number) or b"").id, created)
        self._senders = [*self._deliveries, *self._egress_deliveries.values()]
        self._is_replicated = is_replicated
        self._is_shutting_down = False
        self._tasks: list[asyncio.Task[None]] = []
        self.open_former: Callable[..., WebhookService] = partial(
            WebhookService,
            settings=settings,
            node=node,
            secret=secret,
            events=events,
            convert=convert,
            callback=callback,
            egress_format=egress_format,
        )
        """Function that opens the journal in the `state_dir` of a former worker, for `deliver_former`. It uses the disk."""
        self._former_workers = [self.open_former(state_dir=directory) for directory in left]
        self.order = SharedOrder()
        for service in (self, *self._former_workers):
            self.order.add(service._deliveries)

    async def deliver_former(self, former: WebhookService) -> None:
        """Deliver all events of a worker that has stopped while this node runs, and then close its journal."""
        self._former_workers.append(former)
        self.order.add(former._deliveries)
        try:
            await former.start()
            while any(sender.queue for sender in former._senders):  # noqa: ASYNC110 - this may take a day
                await asyncio.sleep(FORMER_POLL_SECONDS)
        finally:
            self._former_workers.remove(former)
            self.order.remove(former._deliveries)
            await former.close()

    def _signatures(self, body: bytes) -> list[str]:
        return sign_with_variants(self._settings.key, self._secret(), body)

    def observe(self, observed: RoomChangeEvent) -> None:
        """Queue a room event for the journal and the receivers, without blocking."""
        if (interrupted := self._interrupted.get(observed.room)) is not None and not observed.is_independent:
            is_continued = observed.incarnation is not None and observed.incarnation.sid == interrupted.sid
            self._resolve_interrupted(interrupted, is_continued)
        if self._is_shutting_down and observed.event in CLOSING_EVENTS:
            observed = replace(observed, reason="shutdown")
        room = observed.undelivered_events
        if observed.event == "moved_here" and observed.incarnation is not None and room is not None:
            for seq, event in sorted(room.events.items()):
                self._store(self._encoder.encode_again(observed.incarnation, seq, event, observed.read_state), room)
        record = self._encoder.encode(observed)
        if observed.event == "mix_updated" and isinstance(observed.details, Mix):
            record = replace(record, egress_queues=(*queues_for(observed.details, self._settings),))
        self._store(record, room)

    def _store(self, record: JournalRecord, room: UndeliveredEvents | None) -> None:
        if self._is_replicated and room is not None and record.body:
            self._retention.add(record.number, record.incarnation.seq, record.body, room)
        self._journal_writer.add(record)

    # --- recovery after a crash ---

    def _resolve_interrupted(self, incarnation: RoomIncarnation, is_continued: bool) -> None:
        """Emit "room_finished" for a room that was open during a crash, unless another node continues the room."""
        if self._interrupted.pop(incarnation.room, None) is None:
            return
        self._release_unconfirmed([incarnation.room])
        encoder = self._encoder
        record = encoder.record_move(incarnation) if is_continued else encoder.record_end(incarnation, "restart")
        self._journal_writer.add(record)

    async def _check_interrupted(self, is_elsewhere: IsElsewhere, sent_elsewhere: SentElsewhere) -> None:
        for incarnation in [*self._interrupted.values()]:
            if is_continued := await is_elsewhere(incarnation):
                await self._drop_unconfirmed(incarnation.room, await sent_elsewhere(incarnation))
            self._resolve_interrupted(incarnation, is_continued)

    async def _drop_unconfirmed(self, room: str, sent_ids: Collection[str]) -> None:
        """Drop the held-back events of a room that another node has sent since the crash."""
        for event in self._unconfirmed.get(room, [])[:]:
            body = await self._read_event(event.number)
            if body is not None and _id_of(body).id in sent_ids and event in self._unconfirmed.get(room, ()):
                self._unconfirmed[room].remove(event)
                self._mark_done((event.delivery.receiver, event.number))

    def _release_unconfirmed(self, order_keys: list[str]) -> None:
        """Queue the held-back events with these order keys for delivery."""
        events = [(event, key) for key in order_keys for event in self._unconfirmed.pop(key, ())]
        for event, key in sorted(events, key=lambda pair: pair[0].number):
            event.delivery.add(event.number, key, event.created)

    async def _release_unconfirmed_later(self) -> None:
        await asyncio.sleep(MAX_UNCONFIRMED_SECONDS)
        self._release_unconfirmed([*self._unconfirmed])

    # --- interface for the node ---

    def why_not_ready(self) -> str | None:
        return self._journal_writer.problem

    @property
    def failures(self) -> str:
        """Receivers that did not accept the last webhook, with the reasons."""
        return ", ".join(
            f"{delivery.receiver_name}: {delivery.failure}" for delivery in self._http_deliveries if delivery.failure
        )

    def _all_webhook_deliveries(self) -> list[EventSender]:
        """Return the deliveries to URLs and to the callback, including those for events of former worker processes."""
        return [delivery for webhooks in (self, *self._former_workers) for delivery in webhooks._webhook_deliveries]

    def receiver_statuses(self) -> dict[str, ReceiverStatus]:
        """Return the delivery delay and the last error of each webhook receiver, by name."""
        now = time.time()
        statuses = {
            delivery.receiver_name: ReceiverStatus(0.0, delivery.failure) for delivery in self._webhook_deliveries
        }
        for delivery in self._all_webhook_deliveries():
            name, oldest = delivery.receiver_name, delivery.queue.oldest()
            if oldest is not None and now - oldest > statuses[name].seconds:
                statuses[name] = ReceiverStatus(now - oldest, delivery.failure)
        return statuses

    @property
    def nats_waiting_reason(self) -> str:
        """Reason why events for NATS are waiting; empty if they are not."""
        return "" if self._nats_delivery is None else self._nats_delivery.waiting_reason

    async def start(
        self,
        is_elsewhere: IsElsewhere | None = None,
        sent_elsewhere: SentElsewhere = _sent_nowhere,
        other_nodes: OtherNodes | None = None,
    ) -> None:
        """Start the deliveries.

        Both callbacks receive a room incarnation that was open when this node crashed. `is_elsewhere` returns whether another
        node has continued the room, once this is known. `sent_elsewhere` returns the ids of the room's events that other nodes
        have stored. With `other_nodes`, the events of a room name keep their order across nodes.
        """
        held_back = () if is_elsewhere is None else self._interrupted
        self._release_unconfirmed([key for key in self._unconfirmed if key not in held_back])
        coroutines = [
            ("events", self._journal_writer.run()),
            *(("webhooks", delivery.run()) for delivery in self._senders),
        ]
        if other_nodes is not None and self._deliveries:
            coroutines.append(("overdue events", self.order.run(other_nodes)))
        if is_elsewhere is not None:
            coroutines.append(("interrupted rooms", self._check_interrupted(is_elsewhere, sent_elsewhere)))
            coroutines.append(("unconfirmed events", self._release_unconfirmed_later()))
        else:
            for incarnation in [*self._interrupted.values()]:
                self._resolve_interrupted(incarnation, is_continued=False)
        self._tasks = [asyncio.create_task(coroutine, name=name) for name, coroutine in coroutines]
        for webhooks in self._former_workers:
            await webhooks.start(is_elsewhere, sent_elsewhere)

    def begin_shutdown(self) -> None:
        """Give all further closing events the reason "shutdown", because the node is closing its last rooms."""
        self._is_shutting_down = True

    async def flush(self, limit_seconds: Callable[[], float] = lambda: math.inf) -> None:
        """Wait until the receivers have all events, for at most FLUSH_SECONDS, and less if the receivers or the disk fail.

        The wait also ends after `limit_seconds()`, which may change meanwhile. Only FLUSH_SECONDS includes stalls of the process.
        """
        if not (self._tasks and self._senders):
            return
        began = now = time.monotonic()
        waited = last_working = 0.0
        writer = self._journal_writer
        while (pending := [sender for sender in self._senders if sender.has_ordered_events]) or writer.is_writing:
            before, now = now, time.monotonic()
            waited += min(now - before, MAX_POLL_SECONDS)
            if writer.is_writing or not all(sender.is_failing for sender in pending):
                last_working = waited
            if now >= began + FLUSH_SECONDS or waited >= min(last_working + FLUSH_RETRY_SECONDS, limit_seconds()):
                counts = {sender.receiver_name: len(sender.queue) for sender in pending}
                log.warning("the node stops with undelivered events", extra={"events": counts})
                return
            await asyncio.sleep(FLUSH_POLL_SECONDS)

    async def wait_for_callback(self) -> None:
        """Wait until the application's callback has all events or fails, for at most CALLBACK_WAIT_SECONDS."""
        sender, deadline = self._callback_delivery, time.monotonic() + CALLBACK_WAIT_SECONDS
        while sender is not None and (sender.has_ordered_events or self._journal_writer.is_writing):
            if sender.is_failing or time.monotonic() >= deadline:
                return
            await asyncio.sleep(FLUSH_POLL_SECONDS)

    async def stop_deliveries(self) -> None:
        """End all tasks. Further events are stored by `close`, for the next start."""
        tasks, self._tasks = self._tasks, []
        await cancel_and_wait(*tasks)
        for webhooks in [*self._former_workers]:
            await webhooks.stop_deliveries()

    async def close(self, is_continued: Callable[[str], bool] = lambda room: False) -> None:
        """End all tasks, and store unsent events for the next start.

        Can be called repeatedly. Sends "room_finished" for every room that does not continue at another node.
        """
        for record in self._encoder.end_all("shutdown", is_continued):
            self._journal_writer.add(record)
        await self.stop_deliveries()
        await self._journal_writer.close()
        for webhooks in [*self._former_workers]:
            await webhooks.close()

    async def events(self, after: int, limit: int, max_bytes: float = math.inf) -> tuple[list[tuple[int, bytes]], int]:
        """Return number and body of the events after a number, and the number of the oldest stored event (0: none).

        Raises ProtocolError unavailable if the disk fails.
        """
        return await self._read(lambda journal: journal.page(after, limit, max_bytes))

    async def wait_beyond(self, number: int) -> None:
        """Wait until the journal contains an event with a number above the given one."""
        while self.newest <= number:
            await self._events_stored.wait()

    async def events_of(self, room: str, life: str, before: int | None, limit: int) -> list[bytes]:
        """Return the newest events of a room incarnation, oldest first, including those that are not on disk yet.

        `life` is the incarnation's `sid`, or empty for the room's current or last incarnation. With `before`, only events with a
        lower `seq` are returned.
        """
        incarnation = life or self._encoder.incarnation_of(room)
        await self._wait_for_writes()

        def read(journal: Journal) -> list[bytes]:
            sid = incarnation or journal.last_incarnation(room)
            return [] if sid is None else journal.incarnation_page(sid, before, limit)

        return await self._read(read)

    async def rated_leaves(self, room: str, limit: int) -> list[bytes]:
        """Return the newest events with a `quality` from all incarnations of a room."""
        await self._wait_for_writes()
        return await self._read(lambda journal: journal.rated_leaves(room, limit))

    async def _wait_for_writes(self) -> None:
        with suppress(TimeoutError):  # a failing disk must not prevent reading
            async with asyncio.timeout(MAX_WRITE_WAIT_SECONDS):
                await self.wait_beyond(self._encoder.last - 1)

    async def _read[T](self, read: Callable[[Journal], T], *, waits: bool = False) -> T:
        """Read from the journal. Raises ProtocolError unavailable if the disk fails."""
        try:
            return await self._journal_writer.read(read, waits=waits)
        except sqlite3.Error as error:
            raise ProtocolError("unavailable", f"events cannot be read: {error}") from error
        except DiskTimeoutError as error:
            raise ProtocolError("unavailable", f"events cannot be read: {error.strerror}") from error

    async def _read_event(self, number: int) -> bytes | None:
        # A timeout would count as a failed attempt of the delivery.
        return await self._read(lambda journal: journal.body(number), waits=True)

    def metrics(self) -> list[Metric]:
        deliveries = self._all_webhook_deliveries()
        statuses = self.receiver_statuses()
        ages: dict[tuple[str, ...], float] = {(name,): status.seconds for name, status in statuses.items()}
        counts = {
            "sent": sum(delivery.sent for delivery in deliveries),
            "failed_attempts": sum(delivery.failed for delivery in deliveries),
            "given_up": sum(delivery.discarded for delivery in deliveries),
            "lost_events": self._journal_writer.lost,
        }
        return [
            *gauges("webhooks", {"pending": (sum(len(delivery.queue) for delivery in deliveries), HELP["pending"])}),
            Metric("webhooks_oldest_seconds", "gauge", HELP["oldest_seconds"], ages, ("receiver",)),
            *counters("webhooks", {name: (count, HELP[name]) for name, count in counts.items()}),
            *(self._nats_delivery.metrics() if self._nats_delivery else []),
        ]

    def _mark_done(self, event: DeliveredEvent) -> None:
        self._journal_writer.mark_done(event)
        self._retention.confirm(event[1])

    def _written(self, records: list[JournalRecord]) -> None:
        if self._is_replicated:
            for record in records:
                self._retention.confirm(record.number)
        if records:
            self.newest = records[-1].number
            self._events_stored.set()
            self._events_stored = asyncio.Event()
        for delivery in self._deliveries:
            for record in records:
                if (held_back := self._unconfirmed.get(record.order_key)) is None:
                    delivery.add(record.number, record.order_key, record.created)
                else:
                    held_back.append(_UnsentEvent(record.number, record.created, delivery))
        for record in records:
            for queue in record.egress_queues:
                self._egress_deliveries[queue].add(record.number, mix_of(record.body).id, record.created)
