"""Audience of a large room: participants who are counted instead of listed, and who receive the room's events in batches."""

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from palaver.protocol.events import AudienceSize, LossyMessage
from palaver.rooms.chat_rules import ChatBudget
from palaver.rooms.participant import Participant
from palaver.rooms.session import LogEntry
from palaver.rooms.timers import TimerQueue
from palaver.settings import LiveSettings

if TYPE_CHECKING:
    from palaver.rooms.event_dispatcher import EventDispatcher

BATCH_SECONDS: Final = 0.2
"""Minimum interval between two batches of events, in seconds. A batch costs one write for each socket, whatever its length."""
MAX_BATCH_BYTES: Final = 64 * 1024
"""Size of the waiting events at which a batch leaves early, in bytes. Far below the default limits of a client's send queue."""
NEXT_TICK_SECONDS: Final = 0.001
"""Delay that moves a timer out of the current run of the timers, in seconds."""
SIZE_INTERVAL_SECONDS: Final = 2.0
"""Minimum interval between two `audienceSize` events, in seconds."""


@dataclass(eq=False, repr=False)
class DeliveryContext:
    """State that the event dispatchers and timers of all rooms of a node share."""

    timers: TimerQueue
    clock: Callable[[], float]
    settings: LiveSettings
    max_immediate: int = 200
    """Maximum number of unlisted recipients to whom an event is sent at once, without a batch."""
    slice_size: int = 2000
    """Number of unlisted participants who get a batch in one turn of the event loop."""
    has_broadcast: bool = False
    """Whether an event has gone to many sessions since the frames for other nodes were last sent. The sender resets the flag."""
    keeps_acknowledged: bool = False
    """Whether event logs keep acknowledged events, because clients on the other side of a partition may lack their messages."""


class Audience:
    """Unlisted participants of one room, with the events that they have not received yet.

    Events wait here after the listed participants have received them. A batch goes to one slice of the audience in each turn. A
    session skips the events up to its `last_seq`, so a single participant can get the waiting events early (`catch_up`). That
    must happen before the participant gets a later event, or a reply that depends on the room's state.

    The room's dispatcher is an argument and no attribute, so that a closed room has no reference cycle.
    """

    def __init__(self, context: DeliveryContext) -> None:
        self.participants: dict[str, Participant] = {}
        """Unlisted participants by peer id, including hidden ones."""
        self.size = 0
        """Number of unlisted participants who are not hidden."""
        self._context = context
        self._batch: list[LogEntry] = []
        """Events that some slices of the audience have received already."""
        self._remaining: list[Participant] = []
        """Participants whose slice has not received the current batch yet."""
        self._waiting: list[LogEntry] = []
        """Events for the next batch."""
        self._waiting_bytes = 0
        self._batch_started_at = self._size_announced_at = -math.inf
        self._has_batch_timer = self._has_size_timer = self._is_closed = self._is_prepaid = False
        self._budgets = {False: ChatBudget(), True: ChatBudget()}
        """Budgets for messages to everybody, of speakers (False) and of viewers."""

    def add(self, dispatcher: EventDispatcher, participant: Participant) -> None:
        self.participants[participant.peer] = participant
        if not participant.hidden:
            self._resize(dispatcher, participant, 1)

    def remove(self, dispatcher: EventDispatcher, participant: Participant) -> None:
        del self.participants[participant.peer]
        if not participant.hidden:
            self._resize(dispatcher, participant, -1)

    def close(self) -> None:
        """Stop all announcements and deliveries, because the room has closed or moved to another node."""
        self._is_closed = True
        self._batch, self._remaining, self._waiting = [], [], []

    # --- size ---

    def _resize(self, dispatcher: EventDispatcher, participant: Participant, change: int) -> None:
        self.size += change
        if not self._has_size_timer:
            self._has_size_timer = True
            when = max(self._context.clock() + NEXT_TICK_SECONDS, self._size_announced_at + SIZE_INTERVAL_SECONDS)
            # A timer of the room waits until the room is restored, and so announces no partial count.
            self._context.timers.call_at(when, partial(self._announce_size, dispatcher), participant.session.room_id)

    def _announce_size(self, dispatcher: EventDispatcher) -> None:
        self._has_size_timer, self._size_announced_at = False, self._context.clock()
        if not self._is_closed:
            dispatcher.notify(AudienceSize(self.size, len(dispatcher.listed)))

    # --- messages to everybody ---

    def message_delay(self, sender: Participant, size: int) -> float:
        """Return how long a participant must wait before sending `size` bytes to everybody, in seconds; 0.0: not at all."""
        if not self._has_budget(sender):
            return 0.0
        return self._budgets[sender.is_viewer].delay(sender.identity, size, self._context.clock())

    def charge_message(self, sender: Participant, size: int) -> None:
        """Count a message to everybody, with `size` bytes of data, against the room's budget."""
        if self._has_budget(sender):
            self._budgets[sender.is_viewer].charge(sender.identity, size, self._context.clock())

    @contextmanager
    def prepaid(self) -> Iterator[None]:
        """Exempt the messages in a `with` block from the budget, because a door has charged them in their original form."""
        self._is_prepaid = True
        try:
            yield
        finally:
            self._is_prepaid = False

    def _has_budget(self, sender: Participant) -> bool:
        return not (sender.is_moderator or self._is_prepaid) and (sender.is_viewer or bool(self.participants))

    # --- delivery ---

    def send(self, dispatcher: EventDispatcher, entry: LogEntry) -> None:
        """Send an event with several recipients to those in the audience: at once if they are few, or else in the next batch."""
        if self._is_for_few(entry):
            recipients = [*filter(None, map(self.participants.get, entry.to or ()))]
            for participant in recipients:
                self.catch_up(dispatcher, participant)
            dispatcher.send_to(recipients, [entry])
            return
        is_due = self.needs_own_writes(entry)
        self._waiting.append(entry)
        self._waiting_bytes += len(entry.body)
        if is_due:
            self.flush(dispatcher)
        else:
            self._schedule_batch(dispatcher)

    def needs_own_writes(self, entry: LogEntry) -> bool:
        """Return whether an event will cause a write to each socket of the audience, instead of waiting for a batch."""
        is_immediate = len(self.participants) <= self._context.max_immediate
        return not self._is_for_few(entry) and (is_immediate or self._is_overfull(entry))

    def _is_for_few(self, entry: LogEntry) -> bool:
        return entry.to is not None and len(entry.to) <= self._context.max_immediate

    def _is_overfull(self, entry: LogEntry) -> bool:
        """Return whether one more event makes a batch too long for a send queue, or for a successor to replay from the log."""
        limits = self._context.settings.limits
        max_bytes = min(MAX_BATCH_BYTES, limits.log_bytes // 4)
        return len(self._waiting) >= limits.log_events // 4 or self._waiting_bytes + len(entry.body) > max_bytes

    def catch_up(self, dispatcher: EventDispatcher, participant: Participant) -> None:
        """Send the events that wait for one unlisted participant now."""
        session, newest = participant.session, self._waiting or self._batch
        after = max(session.last_seq, participant.caught_up_seq)
        if not newest or newest[-1].seq <= after or session.room is None:
            return
        participant.caught_up_seq = newest[-1].seq
        has_channel = session.room.media.has_lossy_channel(participant.peer)
        for entry in (*self._batch, *self._waiting):
            if entry.seq <= after or (has_channel and entry.kind is LossyMessage):
                continue  # the batch takes lossy messages to the data channel
            if dispatcher.is_visible(entry, participant):
                session.push(entry)

    def flush(self, dispatcher: EventDispatcher) -> None:
        """Send all waiting events to the whole audience now."""
        while self._batch or self._waiting:
            self._send_slice(dispatcher, len(self.participants) + len(self._remaining))

    def _schedule_batch(self, dispatcher: EventDispatcher) -> None:
        if self._has_batch_timer or not (self._batch or self._waiting):
            return
        self._has_batch_timer = True
        self._context.timers.request_haste()
        when = self._context.clock() + NEXT_TICK_SECONDS
        if not self._batch:
            when = max(when, self._batch_started_at + BATCH_SECONDS)
        self._context.timers.call_at(when, partial(self._on_batch_timer, dispatcher))

    def _on_batch_timer(self, dispatcher: EventDispatcher) -> None:
        self._has_batch_timer = False
        if self._batch or self._waiting:
            self._send_slice(dispatcher, self._context.slice_size)
            self._schedule_batch(dispatcher)

    def _send_slice(self, dispatcher: EventDispatcher, count: int) -> None:
        """Send the current batch to the next `count` participants. Start a new batch if there is none."""
        if not self._batch:
            self._batch, self._waiting, self._waiting_bytes = self._waiting, [], 0
            self._remaining = [*self.participants.values()]
            self._batch_started_at = self._context.clock()
        batch, recipients = self._batch, self._remaining[:count]
        del self._remaining[:count]
        if not self._remaining:
            self._batch = []
        dispatcher.send_to(recipients, batch)
