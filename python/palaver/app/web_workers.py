"""Cluster of the nodes in the workers of one web server, which find each other by lock files instead of a supervisor.

A file only counts while it is locked, so a killed worker needs no cleanup. Each worker has the file of its number. The lock
"turn" lets one worker at a time start or stop, and the holder of "first" has the role of a supervisor's first worker.
"""

import asyncio
import fcntl
import logging
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final, cast

from msgspec import Struct, msgpack
from msgspec.structs import replace

from palaver.app.web_master import WebMaster, start_ticks
from palaver.base.forks import parent_only
from palaver.base.net.listening import reserve_port
from palaver.base.tasks import cancel_and_wait
from palaver.cluster import ClusterMember
from palaver.cluster.membership.invitation import invite_founding_node
from palaver.cluster.membership.user_secret import user_directory, user_secret
from palaver.errors import StartError
from palaver.node import SignalingNode
from palaver.node.state_lock import StateLock, can_lock
from palaver.rooms.session_manager import MAX_GRACE_EXTENSION_SECONDS
from palaver.settings import Settings, Worker
from palaver.settings.workers import gossip_port

log = logging.getLogger(__name__)

POLL_SECONDS: Final = 0.1
LINK_SECONDS: Final = 5.0
WAIT_SECONDS: Final = 20.0
"""Maximum wait for a predecessor, in seconds. gunicorn kills a starting worker after 30 s."""
_ordinals: Final[set[int]] = set()
"""Ordinals of this process's nodes. If a program embeds two nodes, each joins its counterparts in the other workers."""


class WorkerRecord(Struct):
    """Content of a worker's file. Old and new code share these files during a reload, so a new field needs a default."""

    port: int
    node_id: str = ""
    gossip: str = ""
    is_stopping: bool = False
    missing_ports: tuple[str, ...] = ()
    """Groups of settings whose fixed port the worker has not reserved."""


class WebWorker:
    """Place of a node among the workers. Call `claim`, create the node, start it with `on_start`, and enter `serve`."""

    def __init__(self, server: object, stack: ExitStack) -> None:
        """`server` is the argument of WebMaster. The caller must close `stack` after the node."""
        self._server, self._stack, self._turn = server, stack, stack.enter_context(ExitStack())
        self._master, self._number, self._is_ending = WebMaster(server), 0, False
        self._record = WorkerRecord(0)
        self._silent_since: dict[str, float] = {}
        """Times since which other workers have had no link with this one, by node id."""
        self._directory = directory = user_directory()
        stack.callback(os.close, descriptor := os.open(directory, os.O_RDONLY))
        fcntl.flock(parent_only(descriptor), fcntl.LOCK_SH)  # systemd-tmpfiles does not clean up a locked directory
        _ordinals.add(ordinal := next(number for number in count() if number not in _ordinals))
        stack.callback(_ordinals.remove, ordinal)
        self._group = f"{self._master.pid}-{ordinal}"
        with suppress(OSError):  # adds the master's start time, because process ids are reused
            self._group += f"-{start_ticks(self._master.pid)}"
        self.secret = user_secret(self._group)
        """Secret of this master's workers, which also outlasts the replacement of an only worker."""

    async def claim(self, settings: Settings) -> Worker | None:
        """Return this worker's number and ports. If the cluster admits one process, wait for the predecessor and return None."""
        gateway, http, cluster, state_dir = settings.gateway, settings.http, settings.cluster, settings.node.state_dir
        try_to_be_first = partial(_try_lock, self._path("first"), self._stack)
        if cluster.enabled and not (cluster.secret and state_dir):
            is_exclusive = any((state_dir, gateway.port, http.port, settings.media.port, cluster.port))
            if is_exclusive and not await _wait_until(try_to_be_first, WAIT_SECONDS):
                raise StartError(
                    "with cluster.enabled, run one worker on each machine, or set cluster.secret and node.state_dir"
                )
            return None
        await _wait_until(lambda: _try_lock(self._path("turn"), self._turn))
        others, port = self._records(), gateway.port
        for number in count(1):  # the first worker locks the directories of former workers whose events it delivers
            is_free = _try_lock(self._path(number), self._stack)
            if is_free and (not state_dir or can_lock(Path(state_dir, f"node-{number}"))):
                break
        if state_dir:
            self._stack.callback((lock := StateLock.of(Path(state_dir))).release, None)
            # Another program may use the directory, or the workers of a killed master may still drain.
            if not others and (cluster.enabled or not self._master.is_in_upgrade()):
                await _wait_until(lambda: can_lock(Path(state_dir)), WAIT_SECONDS)
                lock.acquire()
                lock.release(None)
            lock.acquire(shared=True)
        fixed = tuple(group for group, value in (("gateway", port), ("http", http.port)) if value)
        port = port or (others[0].port if others else reserve_port(self._stack, "gateway", gateway.host, 0))
        self._number = number
        self._write(port=port, missing_ports=fixed)
        invitation = "" if cluster.enabled else invite_founding_node(cluster.name, self.secret, number).token()
        side_ports = (http.port,) * number
        gossip_ports = tuple(gossip_port(cluster, each) if cluster.enabled else 0 for each in range(1, number + 1))
        first = number if try_to_be_first() else 0
        return Worker(number, port, (), side_ports, gossip_ports, invitation, in_web_server=True, first_number=first)

    async def on_start(self, node: SignalingNode, start_application: Callable[[], Awaitable[None]]) -> None:
        """Give up the turn while the application's lifespan starts, and then take the running workers as seeds."""
        self._turn.close()
        node.plane.is_changing_workers = True
        await start_application()
        await _wait_until(lambda: _try_lock(self._path("turn"), self._turn))
        if isinstance(node.cluster, ClusterMember):
            node.cluster.bootstrap.entries += tuple(each.gossip for each in self._running())
        if node.settings.cluster.port:  # workers with fixed ports find each other, and wait for other machines together
            self._turn.close()

    async def reserve(self, node: SignalingNode, group: str, host: str, port: int) -> None:
        """Raise StartError unless a port is free or belongs to these workers. Sharing it would hide that another site has it."""
        if group not in self._record.missing_ports:
            return
        with ExitStack() as turn:
            if node.started.is_set() or node.settings.cluster.port:  # otherwise `on_start` has kept the turn
                await _wait_until(lambda: _try_lock(self._path("turn"), turn))
            if all(group in record.missing_ports for record in self._records()):
                reserve_port(self._stack, group, host, port)
            self._write(missing_ports=tuple({*self._record.missing_ports} - {group}))

    @asynccontextmanager
    async def serve(self, node: SignalingNode) -> AsyncIterator[None]:
        """Wait for the links with the other workers. At the end of the block, wait for a successor and begin the drain."""
        if self._number and (rooms := node.rooms):
            if node.settings.cluster.port:
                await _wait_until(lambda: _try_lock(self._path("turn"), self._turn))
            await _wait_until(lambda: all(each.node_id in rooms.statuses() for each in self._running()), LINK_SECONDS)
            self._report_silent_workers(node)
            self._publish(node, is_stopping=False)
            node.plane.sessions.resumes_delayed_at = time.monotonic()  # a quick start may have had no tick
        node.plane.is_changing_workers = False
        task = asyncio.create_task(self._run(node), name="web worker")
        try:
            yield
            self._is_ending = True
            await task
        finally:
            await cancel_and_wait(task)

    async def _run(self, node: SignalingNode) -> None:
        # gunicorn's ASGI worker leaves WebSockets open when it stops, and is killed about when it would end the lifespan.
        while not self._is_ending and getattr(self._server, "alive", True):
            if self._number and node.rooms and node.rooms.has_started and _try_lock(self._path("first"), self._stack):
                await node.take_over_vote()
                await node.become_first_worker()
            with ExitStack() as turn:
                if not (self._number and node.rooms and node.rooms.has_started and node.rooms.router.has_recent_loss):
                    self._silent_since.clear()
                elif _try_lock(self._path("turn"), turn):
                    self._report_silent_workers(node)
            await asyncio.sleep(POLL_SECONDS)
        if self._number:
            if not self._try_to_stop(node):
                log.info("this worker keeps its rooms until another one can take them")
                node.plane.is_changing_workers = True
                await _wait_until(lambda: self._try_to_stop(node), _longest_absence_seconds(node))
                node.plane.is_changing_workers = False
            await node.ports.close()
            node.gateway.stop_listening()
        node.begin_drain(0.0 if node.is_alone else None)

    def _report_silent_workers(self, node: SignalingNode) -> None:
        """Count running workers without a link as just lost, so that their clients keep trying to resume. Needs the turn.

        A stalled worker may have the only copy of a room, and a new worker would tell its clients to join again.
        """
        if node.rooms is None or not node.rooms.has_started:
            return
        now = time.monotonic()
        silent = {record.node_id for record in self._running() if not record.is_stopping} - node.rooms.statuses().keys()
        self._silent_since = {node_id: self._silent_since.get(node_id, now) for node_id in silent}
        for node_id, since in self._silent_since.items():
            if now < since + MAX_GRACE_EXTENSION_SECONDS:
                node.rooms.router.roster.lost_at[node_id] = now

    def _try_to_stop(self, node: SignalingNode) -> bool:
        """Return False while this worker must keep the rooms for a new one. gunicorn stops all old workers at once."""
        assert node.rooms is not None, "a worker is in a cluster"
        if not node.rooms.has_started:  # the node is displaced, or its gossip port is taken
            return True
        self._master.send_heartbeat()
        if not _try_lock(self._path("turn"), self._turn):
            return False
        router = node.rooms.router
        others = [each for each in self._running() if each.node_id != router.links.me.node]
        has_successor = any(each.node_id in router.roster.eligible and not each.is_stopping for each in others)
        may_stop = has_successor or not (others or router.rooms.open_rooms) or not self._master.is_replacing_workers()
        self._publish(node, is_stopping=may_stop)
        return may_stop

    def _publish(self, node: SignalingNode, *, is_stopping: bool) -> None:
        """Write this worker's record, and give up the turn."""
        cluster = cast("ClusterMember", node.cluster)
        self._write(node_id=cluster.node_id, gossip=cluster.address, is_stopping=is_stopping)
        self._turn.close()

    def _write(self, **changes: object) -> None:
        self._record = replace(self._record, **changes)
        self._path(self._number).write_bytes(msgpack.encode(self._record))

    def _path(self, name: str | int) -> Path:
        return self._directory / f"{self._group}.{name}.lock"

    def _running(self) -> list[WorkerRecord]:
        return [record for record in self._records() if record.node_id]

    def _records(self) -> list[WorkerRecord]:
        """Return the records of the workers, and remove the files of all killed ones. The caller must have the turn."""
        contents = []
        for path in self._directory.glob("*.lock"):
            with ExitStack() as stack, suppress(FileNotFoundError):
                if not _try_lock(path, stack) and path.name.startswith(f"{self._group}."):
                    contents.append(path.read_bytes())
        return [msgpack.decode(content, type=WorkerRecord) for content in contents if content]


def _longest_absence_seconds(node: SignalingNode) -> float:
    """Return the longest time for which a seat is kept while its client cannot get through."""
    return node.settings.rooms.grace_ms / 1000 + MAX_GRACE_EXTENSION_SECONDS


def _try_lock(path: Path, stack: ExitStack) -> bool:
    """Lock a file until `stack` closes, which also removes the file. Return False if the file is locked already."""
    with ExitStack() as attempt, suppress(BlockingIOError):
        file = attempt.enter_context(path.open("ab"))
        fcntl.flock(parent_only(file), fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.fstat(file.fileno()).st_nlink:  # otherwise the previous holder has just removed the file
            attempt.callback(path.unlink, missing_ok=True)
            stack.push(attempt.pop_all())
            return True
    return False


async def _wait_until(condition: Callable[[], bool], seconds: float = float("inf")) -> bool:
    deadline = time.monotonic() + seconds
    while not (is_met := condition()) and time.monotonic() < deadline:  # noqa: ASYNC110 - other processes decide
        await asyncio.sleep(POLL_SECONDS)
    return is_met
