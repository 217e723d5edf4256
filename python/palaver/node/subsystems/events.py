"""Delivery of a node's events to applications."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

from palaver.admin import EventsApi
from palaver.base.tasks import await_shielded
from palaver.node.event_delivery import adopt_stopped_workers, start_event_delivery
from palaver.node.lifecycle import Close, Start, Step
from palaver.node.subsystems.runtime import Runtime
from palaver.node.subsystems.signaling import Signaling
from palaver.node.subsystems.storage import Storage
from palaver.webhooks import WebhookService


class Events:
    """Senders of webhooks, and the admin operations that read events. `webhooks` is None if nobody can get events."""

    def __init__(self, runtime: Runtime, storage: Storage, signaling: Signaling) -> None:
        self._runtime, self._signaling = runtime, signaling
        self.webhooks = storage.webhooks
        self.api = EventsApi(signaling.plane.sessions.rooms, self.webhooks, signaling.other_nodes)

    def steps(self) -> Iterator[Step]:
        webhooks, signaling = self.webhooks, self._signaling
        worker, state_dir = self._runtime.worker, self._runtime.live.tree.node.state_dir
        if webhooks is None:
            return
        start = partial(start_event_delivery, webhooks, self.api, signaling.rooms, signaling.other_nodes)
        yield Step(Start.SERVE, "event delivery", start)
        if worker and worker.in_web_server and state_dir:
            yield Step(Start.RUN, "former workers", partial(adopt_stopped_workers, webhooks, Path(state_dir)))
        yield Step(Close.DELIVER, "last events", partial(self._flush, webhooks))
        yield Step(Close.DELIVER, "event delivery", webhooks.stop_deliveries)
        yield Step(
            Close.FREE, "journal", lambda: await_shielded(webhooks.close(signaling.continued_rooms.__contains__))
        )

    async def _flush(self, webhooks: WebhookService) -> None:
        stop = self._runtime.stop
        if stop.delivery_seconds:
            await webhooks.flush(lambda: stop.delivery_seconds)
