"""Gate that keeps clients from a node without its cluster's bans, locks and invitations, and the waits until it opens.

| state | begins | ends |
|---|---|---|
| displaced | a twin (a process with the same key) runs at the start, or wins a conflict later | the twin has ended |
| joining | the node has never had the records of its cluster | the node joins or founds a cluster |
"""

import asyncio
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, NamedTuple

from palaver.base.storage.disk_threads import on_disk
from palaver.node.cluster_rooms import POLL_SECONDS, RoomRouterDriver
from palaver.node.membership import Membership, machines_of
from palaver.settings import Settings
from palaver.settings.workers import Worker, machine_directory

CONTACT_SECONDS: Final = 1.0
"""Time that a start waits for a sign that the node will join soon, in seconds."""
JOIN_SECONDS: Final = 6.0
"""Maximum time that a start waits for the join, in seconds."""
TWIN_CHECK_SECONDS: Final = 1.0
TWIN_ABSENCE_SECONDS: Final = 5.0
"""Time for which a twin must stay away before this node takes its place, in seconds. Outlasts an ordinary restart."""
TWIN_FILE: Final = "twin-seen"
"""Name of an empty file in the machine's state directory, which each displaced worker touches while its twin runs."""


class Closure(NamedTuple):
    """Reason why a node serves nobody."""

    kind: Literal["joining", "displaced"]
    cause: str

    @property
    def state(self) -> str:
        """Description for clients, who must not learn the cluster's internal names and addresses."""
        if self.kind == "joining":
            return "the node has not joined its cluster yet"
        return "the node is displaced from its cluster"

    @property
    def summary(self) -> str:
        return f"{self.state} ({self.cause})"


class JoinGate:
    def __init__(self, settings: Settings, worker: Worker | None, cluster: Membership, rooms: RoomRouterDriver) -> None:
        self._settings = settings
        self._cluster = cluster
        self._rooms = rooms
        self._is_web_worker = worker is not None and worker.in_web_server
        self._twin_file = machine_directory(settings, worker) / TWIN_FILE if worker else None

    def closure(self) -> Closure | None:
        """Return why the node serves nobody, or None. Called for each new connection."""
        if (cause := self._cluster.why_displaced()) is not None:
            return Closure("displaced", cause)
        if (cause := self._rooms.why_not_joined()) is None:
            return None
        is_stuck = self._rooms.has_started and not (self._rooms.has_other_nodes or self._cluster.may_found_soon)
        obstacle = self._cluster.why_not_founding() if is_stuck else None
        return Closure("joining", cause if obstacle is None or obstacle in cause else f"{cause}; {obstacle}")

    def reason_for_clients(self) -> str | None:
        return None if (closure := self.closure()) is None else closure.state

    def reason_for_operators(self) -> str | None:
        return None if (closure := self.closure()) is None else closure.summary

    async def wait_for_join(self) -> None:
        """Wait a bounded time for the gate to open, so that a program can connect as soon as its node has started."""
        began = time.monotonic()
        while self.closure() is not None:
            waited = time.monotonic() - began
            if waited >= JOIN_SECONDS or (waited >= CONTACT_SECONDS and not self._may_join_soon()):
                return
            await asyncio.sleep(POLL_SECONDS)

    def _may_join_soon(self) -> bool:
        expected, workers = self._settings.cluster.expected_machines, self._settings.gateway.workers
        if expected <= 1 and self._cluster.may_found_soon:
            return True
        if self._is_web_worker:  # the number of workers is unknown
            return len({*machines_of(self._cluster).values()}) >= max(2, expected)
        living = sum(member.status == "alive" or member.hidden for member in self._cluster.members())
        return living > workers * max(1, expected - 1)

    async def wait_for_end_of_twin(self) -> None:
        """Wait until the twin has ended. Workers wait for the twins of all, because a supervisor replaces a single one."""
        seen_at, touched_at = time.monotonic(), 0
        while time.monotonic() < seen_at + TWIN_ABSENCE_SECONDS:
            await asyncio.sleep(TWIN_CHECK_SECONDS)
            has_twin, before = await self._cluster.find_twin(), touched_at
            if self._twin_file is not None:
                touched_at = await on_disk(self._twin_file, _share_sighting, self._twin_file, has_twin)
            if has_twin or touched_at != before:
                seen_at = time.monotonic()


def _share_sighting(file: Path, has_twin: bool) -> int:
    """Return when any worker has last seen its twin, as the file's modification time, or 0."""
    with suppress(OSError):
        if has_twin:
            file.touch(0o600)
        return file.stat().st_mtime_ns
    return 0
