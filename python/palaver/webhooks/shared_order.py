"""Order of a room name's events across the queues of several nodes and workers.

A room may move, and its next meeting may open at another node, while earlier events still wait for their receiver. Of all
queues, the one with the oldest event goes first, by the wall clock. Nodes exchange nothing while no event is overdue.

| message | from | to | purpose |
|---|---|---|---|
| `OverdueRooms` | a node with overdue events, regularly | all nodes | names the rooms about which they have to ask |
| `LaterEvent` | a node that is about to send an event of such a room | the reporting node | asks for its `EarlierEvents` |

Nobody waits for a node that does not answer, because it may never return.
"""

import asyncio
import time
import zlib
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple, Protocol

from palaver.protocol.types import Params, Result
from palaver.webhooks.delivery import EventSender
from palaver.webhooks.schedule import RoomState

OVERDUE_SECONDS: Final = 0.25
"""Age at which an event is reported to other nodes, in seconds. A healthy receiver accepts it sooner."""
REPORT_SECONDS: Final = 0.25
"""Shortest interval between two reports, in seconds."""
ROOMS_PER_SECOND: Final = 5_000
"""Maximum average rate at which rooms are reported, which bounds the cost of a long outage."""
MAX_REPORTED_ROOMS: Final = 100_000
"""Maximum number of rooms in a report, which must fit into a message between nodes."""
LATE_REPORT_SECONDS: Final = 10.0
"""Time by which the next report may be late before the last one expires, in seconds. A silent node delays reports by 2 s."""


class OverdueRooms(Params):
    """Report of the rooms whose events a node has not delivered in time."""

    node: str
    rooms: list[int]
    """Digests of receiver and room name."""
    seconds: float
    """Time for which the report is valid, in seconds."""


class LaterEvent(Params):
    """Event that a node is about to send, and that may have to wait for earlier ones at another node."""

    receiver: str
    room: str
    created: float
    """Time of creation in seconds since the Unix epoch."""


class EarlierEvents(Result):
    state: RoomState


class OtherNodes(Protocol):
    async def report_overdue(self, rooms: list[int], seconds: float) -> None:
        """Send the digests of overdue rooms to all other nodes. The report is valid for so many `seconds`."""

    async def ask_about(self, node: str, event: LaterEvent) -> RoomState | None:
        """Return whether an event has to wait for a node's events, or None if the node does not answer."""


class _Report(NamedTuple):
    rooms: set[int]
    expires: float


class SharedOrder:
    """Link between the senders of this node, which may include those of former workers, and the senders of other nodes."""

    def __init__(self) -> None:
        self._senders: list[EventSender] = []
        self._other_nodes: OtherNodes | None = None
        self._reports: dict[str, _Report] = {}

    def add(self, senders: Sequence[EventSender]) -> None:
        self._senders += senders
        for sender in senders:
            sender.ask_about_earlier = self._ask_all

    def remove(self, senders: Sequence[EventSender]) -> None:
        self._senders = [sender for sender in self._senders if sender not in senders]

    async def run(self, other_nodes: OtherNodes) -> None:
        """Report overdue events to the other nodes until cancelled."""
        self._other_nodes = other_nodes
        while True:
            before = time.time() - OVERDUE_SECONDS
            rooms = [_digest(sender, key) for sender in self._senders for key in sender.queue.overdue(before) if key]
            interval = REPORT_SECONDS + len(rooms) / ROOMS_PER_SECOND
            if rooms:
                await other_nodes.report_overdue(rooms[:MAX_REPORTED_ROOMS], interval + LATE_REPORT_SECONDS)
            await asyncio.sleep(interval)
            now = time.monotonic()
            self._reports = {node: report for node, report in self._reports.items() if now < report.expires}

    def note_overdue(self, report: OverdueRooms) -> None:
        self._reports[report.node] = _Report(set(report.rooms), time.monotonic() + report.seconds)

    def state_for(self, event: LaterEvent) -> RoomState:
        """Return whether an event has to wait for events of this node."""
        senders = (sender for sender in self._senders if sender.receiver == event.receiver)
        return _strictest(sender.state_for_later_event(event.room, event.created) for sender in senders)

    async def _ask_all(self, sender: EventSender, order_key: str, created: float) -> RoomState:
        if not order_key:  # these events are about different subjects, which must not block all nodes
            return "clear"
        event, digest = LaterEvent(sender.receiver, order_key, created), _digest(sender, order_key)
        states = [self.state_for(event)]  # the sender's own event is not earlier than itself
        for node in [node for node, report in self._reports.items() if digest in report.rooms]:
            state = None if self._other_nodes is None else await self._other_nodes.ask_about(node, event)
            if state is None:
                self._reports.pop(node, None)
            else:
                states.append(state)
        return _strictest(states)


def _digest(sender: EventSender, order_key: str) -> int:
    """Return a short id of a room's queue for a receiver. A collision only costs a question."""
    return zlib.crc32(f"{sender.receiver} {order_key}".encode())


def _strictest(states: Iterable[RoomState]) -> RoomState:
    return max(states, key=("clear", "trying", "blocked").index, default="clear")
