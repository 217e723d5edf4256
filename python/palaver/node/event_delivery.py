"""Setup of webhook and NATS event delivery, including unsent events of worker processes that no longer run."""

import asyncio
import logging
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from palaver.admin import EventsApi
from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation
from palaver.admin.requests import AdminRequest, decode_response
from palaver.base.storage.disk_threads import on_disk
from palaver.base.storage.presence import exists
from palaver.base.tasks import TaskSet, cancel_and_wait
from palaver.node.cluster_rooms import RoomRouterDriver
from palaver.node.state_lock import StateLock, can_lock
from palaver.protocol.egress_webhooks import signing_secret
from palaver.rooms.observer import RoomIncarnation
from palaver.settings import LiveSettings, Settings, Worker
from palaver.webhooks import WebhookService
from palaver.webhooks.callbacks import ApplicationCallbacks
from palaver.webhooks.egress_delivery import EgressFormat
from palaver.webhooks.journal import has_pending
from palaver.webhooks.schedule import RoomState
from palaver.webhooks.shared_order import EarlierEvents, LaterEvent, OverdueRooms, SharedOrder
from palaver.webhooks.webhooks import JOURNAL_FILE

log = logging.getLogger(__name__)

ADOPTION_SECONDS: Final = 0.5
"""Interval at which a web server's worker looks for the journals of workers that have stopped, in seconds."""
REPORT_OVERDUE: Final = "reportOverdueEvents"
ASK_ABOUT_EARLIER: Final = "askAboutEarlierEvents"


class EventOrderClient:
    """Sender of the messages of SharedOrder, as internal admin requests. A node of release 0.8 refuses them, without effect."""

    def __init__(self, nodes: ClusterAdminClient) -> None:
        self._nodes = nodes

    async def report_overdue(self, rooms: list[int], seconds: float) -> None:
        report = OverdueRooms(self._nodes.this_node().id, rooms, seconds)
        await self._nodes.ask_others(AdminRequest(REPORT_OVERDUE, {}, {}, msgspec.json.encode(report)).encode())

    async def ask_about(self, node: str, event: LaterEvent) -> RoomState | None:
        request = AdminRequest(ASK_ABOUT_EARLIER, {}, {}, msgspec.json.encode(event))
        answer = decode_response(await self._nodes.ask_node(node, request.encode()), EarlierEvents)
        return None if answer is None else answer.state


def event_order_operations(order: SharedOrder) -> tuple[Operation, ...]:
    """Return the operations that answer the EventOrderClient of other nodes."""
    return (
        Operation("GET", "", REPORT_OVERDUE, "Note the rooms whose events are overdue at another node.",
                  lambda call: order.note_overdue(call.body), None, body=OverdueRooms),
        Operation("GET", "", ASK_ABOUT_EARLIER, "Return whether an event has to wait for events of this node.",
                  lambda call: EarlierEvents(order.state_for(call.body)), EarlierEvents, body=LaterEvent),
    )  # fmt: skip


def create_webhooks(
    live: LiveSettings, name: str, left: Sequence[str], application: ApplicationCallbacks | None
) -> WebhookService | None:
    """Create the event service, or return None if nobody can get events. Raises StartError on disk errors.

    `left` is the result of `abandoned_journals`. An application can always read events, through the admin API.
    """
    settings = live.tree
    if not has_event_readers(settings, application):
        return None
    initial_secret = settings.auth.keys.get(settings.webhooks.key, "")

    def secret() -> str:
        """Return the current signing key. If a reload has removed it, return the one from the start."""
        return live.auth.keys.get(settings.webhooks.key, initial_secret)

    convert = egress_format = None
    if settings.webhooks.format == "livekit" or settings.webhooks.egress_allowed_urls:
        from palaver.doors.livekit.webhooks import livekit_events  # loads Protobuf

        convert = livekit_events if settings.webhooks.format == "livekit" else None
        egress_format = EgressFormat(livekit_events, lambda id: signing_secret(live.auth, id))
    return WebhookService(
        settings=settings.webhooks,
        state_dir=settings.node.state_dir,
        node=name,
        secret=secret,
        events=settings.events,
        left=left,
        convert=convert,
        is_replicated=settings.cluster.enabled,
        callback=None if application is None else application.on_event,
        egress_format=egress_format,
    )


def has_event_readers(settings: Settings, application: ApplicationCallbacks | None) -> bool:
    urls = settings.webhooks.urls or settings.webhooks.egress_allowed_urls
    return application is not None or bool(urls or settings.events.nats or settings.http.admin_token)


async def start_event_delivery(
    webhooks: WebhookService, events: EventsApi, rooms: RoomRouterDriver | None, nodes: ClusterAdminClient | None
) -> None:
    """Start sending events. Events from before a crash are skipped if the node that took over their room has sent them."""
    if rooms is None or nodes is None:
        await webhooks.start()
        return

    async def is_elsewhere(incarnation: RoomIncarnation) -> bool:
        is_open = await rooms.is_elsewhere(incarnation.room) and not await events.is_replaced(incarnation)
        return is_open or await events.has_newer_events_elsewhere(incarnation)

    await webhooks.start(is_elsewhere, events.event_ids_elsewhere, EventOrderClient(nodes))


def abandoned_journals(settings: Settings, worker: Worker | None) -> list[str]:
    """Return state directories with undelivered events of nodes or workers that no longer run.

    The directories are locked, and the caller releases them. Of several workers, only the first one takes them over.
    """
    if not settings.node.state_dir or (worker is not None and not worker.is_first):
        return []
    own = Path(settings.node.state_dir)
    base, worker_count = (own, 0) if worker is None else (own.parent, len(worker.own_ports))
    directories = [
        str(directory)
        for directory in _former_workers(base, worker_count)
        if directory != own and has_pending(directory / JOURNAL_FILE) and can_lock(directory)
    ]
    if worker is not None and has_pending(base / JOURNAL_FILE):  # the supervisor holds the lock of this directory
        directories.append(str(base))
    return directories


async def adopt_stopped_workers(webhooks: WebhookService, state_dir: Path) -> None:
    """Deliver the events that other workers of a web server leave when they stop, until cancelled.

    At a reload, the new workers start while the old ones still have their directories, so `abandoned_journals` finds none.
    """
    checked: dict[Path, int] = {}
    deliveries = TaskSet(lambda name, error: log.error("events of a former worker cannot be sent", exc_info=error))
    try:
        while True:
            await asyncio.sleep(ADOPTION_SECONDS)
            for directory in await on_disk(state_dir, _stopped_workers, state_dir.parent, checked):
                deliveries.start(_deliver_former(webhooks, directory, checked), "events of a former worker")
    finally:
        await cancel_and_wait(*deliveries)


def _stopped_workers(base: Path, checked: dict[Path, int]) -> list[Path]:
    """Return the directories whose journals were closed with undelivered events. `checked` has the times of known journals.

    A journal with a write-ahead log is in use, or its worker has crashed. Only a starting node resolves the rooms of the latter.
    """
    found = []
    for directory in _former_workers(base, 0):
        journal = directory / JOURNAL_FILE
        with suppress(OSError):
            modified = journal.stat().st_mtime_ns
            if checked.get(directory) != modified and not exists(f"{journal}-wal"):
                checked[directory] = modified
                found += [directory] * has_pending(journal)
    return found


async def _deliver_former(webhooks: WebhookService, directory: Path, checked: dict[Path, int]) -> None:
    # The worker may still be stopping, or another one may have taken its directory.
    if StateLock.of(directory).is_held or not can_lock(directory):
        checked.pop(directory, None)
        return
    try:
        await webhooks.deliver_former(await on_disk(directory, partial(webhooks.open_former, state_dir=str(directory))))
    finally:
        StateLock.of(directory).release(None)


def _former_workers(base: Path, worker_count: int) -> Iterator[Path]:
    """Yield the state directories that are left over from an earlier run with more than `worker_count` workers."""
    for directory in sorted(base.glob("node-*")):
        number = directory.name.removeprefix("node-")
        if number.isdecimal() and int(number) > worker_count:
            yield directory
