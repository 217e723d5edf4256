"""Unread events of a member, and the iterators that each get all of them."""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Sized
from time import monotonic
from typing import Final, Self

from palaver.base.time_slice import TimeSlice
from palaver.core._native import BroadcastRun, ClusterDriver
from palaver.core.errors import CapacityError, StoppedError
from palaver.core.events import BroadcastsLost, Event, MessageReceived, StreamInterrupted

log = logging.getLogger(__name__)

MESSAGES: Final = (BroadcastRun, BroadcastsLost, MessageReceived, StreamInterrupted)
"""Events that keep their room in the driver's queue until the program has read them."""
MAX_OTHER_EVENTS: Final = 4096
"""Maximum number of unread events other than messages. The oldest are dropped first."""
MAX_OWN_BYTES: Final = 4 << 20
"""Size of the unread messages of a member to itself at which `send` waits."""
OWN_MESSAGE_OVERHEAD: Final = 256
"""Bytes that each message of a member to itself counts in addition to its payload, so that empty ones are bounded, too."""
MAX_LEAD: Final = 256
"""Number of events by which one reader may be ahead of another. These events take at most 16 MiB."""
STALL_SECONDS: Final = 5.0
"""Time after which a reader that waits for another one logs a warning."""
STALLED_READER: Final = (
    "the readers of a cluster member's events have waited %g s for one that does not read: "
    "iterate in each of them, and keep no `aiter(cluster)` that is no longer used"
)


class EventLog:
    """Events of one start of a member. The first reader that takes an event copies it to the backlogs of the others."""

    def __init__(self, driver: ClusterDriver, on_own_room: Callable[[], None]) -> None:
        self.unread: deque[Event | BroadcastRun] = deque()
        """Events that no reader has taken. A run has one entry for each of its broadcasts."""
        self.backlogs: dict[int, deque[Event]] = {}
        """Events that each reader still lacks, although another reader has taken them, by the id of the queue."""
        self.shortcut: Sized = ()
        """`unread` while there is only one reader and it has no backlog, so that it may take events directly. Otherwise empty."""
        self.has_started = False
        self.has_ended = False
        """Whether no further event will be added."""
        self.has_news = asyncio.Event()
        """Set when an event has been added, or a reader has stopped holding up others."""
        self._driver = driver
        self._node_id = driver.node_id
        self._on_own_room = on_own_room
        self._other_events = 0
        self._own_bytes = 0
        self._has_logged_stall = False

    def add_own_message(self, payload: bytes) -> None:
        """Add a message of the member to itself. Raise CapacityError if there is no room; `on_own_room` then announces room."""
        if self._own_bytes >= MAX_OWN_BYTES:
            raise CapacityError("too many messages of this member to itself are unread")
        self._own_bytes += len(payload) + OWN_MESSAGE_OVERHEAD
        self.unread.append(MessageReceived(self._node_id, payload))
        self.has_news.set()

    def add_other(self, event: Event) -> None:
        """Add an event that is not among `MESSAGES`."""
        if self._other_events < MAX_OTHER_EVENTS:
            self._other_events += 1
        else:
            del self.unread[next(at for at, queued in enumerate(self.unread) if not isinstance(queued, MESSAGES))]
        self.unread.append(event)

    def release(self, event: Event | BroadcastRun) -> Event:
        """Free the room of an entry that has been removed from `unread`, and return its event."""
        if isinstance(event, BroadcastRun):
            return event.take()
        if self._own_bytes and isinstance(event, MessageReceived) and event.origin == self._node_id:
            self._own_bytes -= len(event.payload) + OWN_MESSAGE_OVERHEAD
            self._on_own_room()
        elif isinstance(event, MESSAGES):
            self._driver.release()
        else:
            self._other_events -= 1
        return event

    async def wait_for_news(self) -> None:
        self.has_news.clear()
        await self.has_news.wait()

    async def read(self, backlog: deque[Event]) -> Event:
        """Return the next event of the reader that has `backlog`. Raise StopAsyncIteration after the last."""
        while not backlog:
            if not self.unread:
                if self.has_ended:
                    raise StopAsyncIteration
                self.check_started()
                await self.wait_for_news()
            elif MAX_LEAD in map(len, backlogs := tuple(self.backlogs.values())):
                await self._wait_for_slowest(backlog)
            else:
                event = self.release(self.unread.popleft())
                for queue in backlogs:
                    queue.append(event)
                self.shortcut = self.unread if len(backlogs) == 1 else ()
        if len(backlog) == MAX_LEAD:
            self.has_news.set()
        return backlog.popleft()

    async def _wait_for_slowest(self, backlog: deque[Event]) -> None:
        loop = asyncio.get_running_loop()
        warning = loop.call_later(STALL_SECONDS, self._log_stall)
        try:
            while not backlog and MAX_LEAD in map(len, tuple(self.backlogs.values())):
                await self.wait_for_news()
        finally:
            warning.cancel()

    def _log_stall(self) -> None:
        if not self._has_logged_stall:
            self._has_logged_stall = True
            log.warning(STALLED_READER, STALL_SECONDS)

    def check_started(self) -> None:
        if not self.has_started:
            raise StoppedError("the member has not been started: enter it with `async with`")


class EventReader:
    """Iterator over a member's events, from the oldest one that any reader lacks, until the iterator is collected."""

    def __init__(self, events: EventLog, time_slice: TimeSlice, *, awaits_others: bool) -> None:
        """With `awaits_others`, let the loop run before the first event, so that tasks which start together begin together."""
        self._events = events
        self._backlog: deque[Event] = deque(max(tuple(events.backlogs.values()), key=len, default=()))
        events.backlogs[id(self._backlog)] = self._backlog
        events.shortcut = ()
        self._slice = time_slice
        self._awaits_others = awaits_others

    def __del__(self) -> None:
        del self._events.backlogs[id(self._backlog)]
        if len(self._backlog) == MAX_LEAD:
            self._events.has_news.set()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        """Return the next event. The last one is `Stopped`."""
        events = self._events
        if events.shortcut and monotonic() < self._slice.ends_at:
            event = events.unread.popleft()
            return event.take() if type(event) is BroadcastRun else events.release(event)
        try:
            if self._awaits_others:
                self._awaits_others = False
                await asyncio.sleep(0)
            elif monotonic() >= self._slice.ends_at and (events.unread or self._backlog):
                await self._slice.share()
            return await events.read(self._backlog)
        except BaseException:
            del self  # the traceback of a cancelled wait must not keep this reader, which would hold up the others
            raise
