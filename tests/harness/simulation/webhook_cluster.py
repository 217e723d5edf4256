"""Simulated cluster whose webhooks are delivered on demand."""

from typing import Any

import msgspec

from harness.processes.settings import node_settings
from harness.simulation.nodes import Cluster
from palaver.rooms.observer import Observer
from palaver.settings import EventSettings, WebhookSettings
from palaver.webhooks import WebhookService
from palaver.webhooks.event_encoder import JournalRecord


class WebhookCluster(Cluster):
    """Cluster in which each node stores its events until `send` delivers them."""

    livekit_nodes: tuple[str, ...] = ()
    """Names of the nodes that have LiveKit's webhook format."""

    def __init__(self, *names: str) -> None:
        self.webhooks: dict[str, WebhookService] = {}
        self.taken: list[dict[str, Any]] = []
        super().__init__(*names, settings=node_settings(events={"messages": ("*",)}))

    def observer_at(self, name: str) -> Observer:
        format = "livekit" if name in self.livekit_nodes else "palaver"
        settings = WebhookSettings(urls=("http://a.example",), key="k", format=format)
        self.webhooks[name] = WebhookService(
            settings=settings, state_dir="", node=name, secret=lambda: "secret", events=EventSettings()
        )
        return self.webhooks[name].observe

    def waiting(self, name: str) -> list[JournalRecord]:
        return [each for each in self.webhooks[name]._journal_writer._buffer if each.body]

    def send(self, name: str, most: int = 1000) -> None:
        """Deliver the next events of a node to the receiver."""
        webhooks = self.webhooks[name]
        for record in self.waiting(name)[:most]:
            webhooks._journal_writer._buffer.remove(record)
            webhooks._written([record])
            webhooks._http_deliveries[0]._settle((webhooks._http_deliveries[0].receiver, record.number))
            self.taken.append(msgspec.json.decode(record.body))
