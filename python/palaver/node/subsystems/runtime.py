"""Settings, tasks, meters and states that all subsystems of a node share."""

import asyncio
import math
from collections.abc import Iterator

from palaver.base.tasks import TaskSet, cancel_and_wait
from palaver.base.ticks import TICK_SECONDS
from palaver.cluster.membership.identity import node_name
from palaver.node.app_calls import AppCalls
from palaver.node.drain import DrainState
from palaver.node.embedding import Embedding
from palaver.node.health import HealthReport
from palaver.node.lifecycle import Close, Step, log_failure
from palaver.node.overload import OverloadMonitor
from palaver.node.port_retries import PortRetries
from palaver.node.tick_pacer import TickPacer
from palaver.observe import LoopLag
from palaver.observe.load import LoadMeter
from palaver.settings import LiveSettings, Settings, Worker


class StopRequest:
    """Request to stop a node, with the time that its drain and its closing may take."""

    def __init__(self) -> None:
        self.is_made, self.is_urgent = asyncio.Event(), asyncio.Event()
        self.drain_seconds: float | None = None
        """Replacement for gateway.drain_seconds."""
        self.delivery_seconds = math.inf
        """Maximum wait for the receivers of the last events, in seconds."""
        self.has_ended_drain = False
        """Whether all clients were notified, or the operator does not want to wait for that."""

    def make(self, at_once: bool, drain_seconds: float | None, delivery_seconds: float) -> None:
        self.is_made.set()
        if drain_seconds is not None:
            self.drain_seconds = drain_seconds
        if at_once:
            self.delivery_seconds = delivery_seconds
            self.is_urgent.set()

    async def wait_for_drain(self, drain: asyncio.Task[None]) -> None:
        """Wait for the drain that follows this request, and cancel it once the request is urgent."""
        urgency = asyncio.create_task(self.is_urgent.wait(), name="second signal")
        await asyncio.wait({drain, urgency}, return_when=asyncio.FIRST_COMPLETED)
        self.has_ended_drain = True
        await cancel_and_wait(drain, urgency)

    def clear(self) -> None:
        self.is_made.clear()
        self.is_urgent.clear()


class Runtime:
    """Components that depend on nothing but the settings. See `SignalingNode` for the arguments."""

    def __init__(self, settings: Settings, worker: Worker | None, embedding: Embedding) -> None:
        self.live = LiveSettings(settings)
        self.worker, self.embedding = worker, embedding
        self.name = node_name(settings)
        self.tasks = TaskSet(log_failure)
        self.app_calls = AppCalls()
        self.ports = PortRetries(
            TaskSet(log_failure),
            is_enabled=embedding.retries_ports,
            fails_start=embedding.requires_ports,
            reserve=embedding.reserve_port,
        )
        self.lag, self.pacer = LoopLag(TICK_SECONDS), TickPacer()
        self.load, self.overload = LoadMeter(), OverloadMonitor()
        self.health = HealthReport()
        self.drain_state = DrainState()
        self.stop = StopRequest()

    def steps(self) -> Iterator[Step]:
        yield Step(Close.REFUSE, "ports", self.ports.close)
        yield Step(Close.CANCEL, "tasks", lambda: cancel_and_wait(*self.tasks))
        yield Step(Close.CANCEL, "application's handlers", self.app_calls.close)
