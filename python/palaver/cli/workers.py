"""Supervisor of `palaver serve --workers N`: starts N nodes on one port, forwards signals, and restarts nodes that have died.

The workers share their rooms as nodes of a cluster. Without a cluster in the settings, they form their own.
"""

import asyncio
import errno
import ipaddress
import json
import logging
import os
import select
import signal
import socket
import sys
from asyncio.subprocess import Process
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from palaver.base.net.listening import bind_shared_port, explain_bind_error, reserve_port
from palaver.base.net.platform import IS_LINUX
from palaver.base.storage.disk_access import DiskAccess
from palaver.base.storage.disk_threads import on_disk
from palaver.cli.service_manager import SystemdNotifier
from palaver.cli.stop_signals import SUPERVISOR_SIGNALS, process_stop
from palaver.cli.ticket_secrets import TicketSecrets
from palaver.cluster.membership.credential_keeper import NodeCredentialManager
from palaver.cluster.membership.identity import check_invitation, workers_share_invitation
from palaver.cluster.membership.invitation import invite_founding_nodes
from palaver.errors import PalaverError, StartError
from palaver.node.state_lock import StateLock
from palaver.records.ledger import SqliteBanStorage
from palaver.settings import Settings, Worker
from palaver.settings.rules import listen_addresses
from palaver.settings.workers import GOSSIP_HOST, MAX_PORT, gossip_port, rulings_file, side_port, worker_port

log = logging.getLogger(__name__)

WORKER_LISTS: Final = 8
"""Number of lists in the value of --worker. A supervisor of release 0.8 omits the last one, the client queues."""
MIN_RESTART_SECONDS: Final = 0.5
"""Initial delay before a crashed worker is restarted, in seconds. Doubles with each crash until a worker runs stably."""
MAX_RESTART_SECONDS: Final = 30.0
STABLE_SECONDS: Final = 60.0
MAX_POSTPONED_SECONDS: Final = 5.0
"""Longest further delay of a restart while connections wait for the other workers, in seconds. The rooms of a single surviving
worker have no replica meanwhile."""
BACKLOG_POLL_SECONDS: Final = 0.1
STACK_DUMP_SECONDS: Final = 5.0
"""Time that a hanging worker has to log its stack (faulthandler), in seconds."""


class WorkerFailed(PalaverError):
    """A worker exited during its start. The worker has already logged the reason."""

    def __init__(self, number: int, code: int) -> None:
        super().__init__(f"worker {number} did not start")
        self.code = code


def supervise(
    settings: Settings,
    command: Sequence[str],
    announce: Callable[[list[dict[str, Any]]], None],
    listeners: Sequence[socket.socket] = (),
) -> int:
    """Run workers until SIGTERM or SIGINT, and return the exit code.

    `command` with an additional `--worker …` starts a node, which prints a line of JSON when it is ready. `announce` is called
    once with the lines of all workers in order. `listeners` replace the shared port. Raises StartError if a port is in use.
    """
    import palaver.cli.structured  # noqa: F401 - must precede the import of the logs
    from palaver.observe.logs import configure

    if not IS_LINUX:
        raise StartError("several workers need Linux, which spreads connections over them; set gateway.workers to 1")
    configure(settings.log)
    process_stop.install_handlers()
    state_dir = Path(settings.node.state_dir)
    lock = StateLock.of(state_dir)
    asyncio.run(lock.wait_and_acquire())
    _check_worker_formats(settings)
    if settings.cluster.enabled and workers_share_invitation(settings.cluster, state_dir):
        check_invitation(settings, state_dir)
        NodeCredentialManager(settings.cluster, state_dir / "cluster")  # stores the invitation for the workers
    # Create the database before the workers start, because they all open it at the same time.
    with DiskAccess(rulings := rulings_file(settings)):
        SqliteBanStorage(rulings).close()
    notifier = SystemdNotifier(os.environ)
    with ExitStack() as stack:
        workers = _prepare_workers(settings, listeners, stack)
        return asyncio.run(_Supervisor(workers, command, announce, lock, notifier).run())


def _check_worker_formats(settings: Settings) -> None:
    """Raise NewerFormatError for a file that one worker would refuse while the others already serve."""
    from palaver.cli.local_node import CONNECTION_FILE
    from palaver.node.stored_formats import check_format, check_formats

    for number in range(1, settings.gateway.workers + 1):
        directory = Path(settings.node.state_dir) / f"node-{number}"
        check_format(directory / CONNECTION_FILE)
        check_formats(settings, directory)


def _prepare_workers(settings: Settings, listeners: Sequence[socket.socket], stack: ExitStack) -> list[Worker]:
    """Reserve the ports and create the sockets of all worker processes, and return a `Worker` with them for each process.

    Closing `stack` releases all ports and sockets.
    """
    gateway, cluster = settings.gateway, settings.cluster
    numbers = range(1, gateway.workers + 1)
    descriptors = tuple(listener.fileno() for listener in listeners)
    bound = [] if listeners else bind_shared_port(stack, "gateway", gateway.host, gateway.port, gateway.workers)
    shared, shared_sockets = (listeners or bound)[0].getsockname()[1], tuple(sock.fileno() for sock in bound)
    own, side = _reserve_worker_ports(settings, stack)
    if cluster.enabled:
        gossip = tuple(reserve_gossip_port(stack, cluster.host, gossip_port(cluster, number)) for number in numbers)
        invitations = [""] * gateway.workers
    else:
        gossip = tuple(reserve_gossip_port(stack, GOSSIP_HOST, 0) for _ in numbers)
        addresses = [f"{GOSSIP_HOST}:{port}" for port in gossip]
        invitations = [invitation.token() for invitation in invite_founding_nodes(cluster.name, addresses)]
    per_worker = zip(numbers, invitations, _worker_inboxes(gateway.workers, stack), strict=True)
    queues = tuple(end for _ in numbers for end in _socket_pair(stack))
    return [
        Worker(
            number, shared, own, side, gossip, invitation, inboxes, descriptors, shared_sockets, client_queues=queues
        )
        for number, invitation, inboxes in per_worker
    ]


def _reserve_worker_ports(settings: Settings, stack: ExitStack) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Return each worker's own gateway port and side port. Free ports replace taken ones that no setting names."""
    gateway, http = settings.gateway, settings.http
    configured = {address.port for address in listen_addresses(settings)} | {settings.media.port, settings.turn.port}

    def reserve_optional(group: str, host: str, port: int, number: int) -> int:
        if port not in configured and port <= MAX_PORT:
            with suppress(StartError):
                return reserve_port(stack, group, host, port)
        free = reserve_port(stack, group, host, 0)
        if port:
            log.warning("%s port %d is not available, so worker %d listens at %d", group, port, number, free)
        return free

    def reserve_own(number: int) -> int:
        if not gateway.worker_url:
            return reserve_optional("gateway", gateway.host, worker_port(settings, number), number)
        try:
            return reserve_port(stack, "gateway", gateway.host, worker_port(settings, number))
        except StartError as error:
            raise StartError(f"gateway.worker_url needs the own port of worker {number}: {error}") from error

    numbers = range(1, gateway.workers + 1)
    first = reserve_port(stack, "http", http.host, http.port)
    further = [reserve_optional("http", http.host, side_port(settings, number), number) for number in numbers[1:]]
    return tuple(map(reserve_own, numbers)), (first, *further)


MAX_TRIES: Final = 32
"""Maximum number of free TCP ports to try for gossip until one is also free for UDP."""


def reserve_gossip_port(stack: ExitStack, host: str, port: int) -> int:
    """Reserve the gossip port of one worker at an IP address, and return the port; 0 picks a free one.

    The port must be free for TCP and UDP, but only TCP is reserved: a second UDP socket would receive packets of the first.
    """
    family = socket.AF_INET6 if ipaddress.ip_address(host).version == 6 else socket.AF_INET
    for remaining_tries in reversed(range(MAX_TRIES)):
        with ExitStack() as attempt:
            placeholder = attempt.enter_context(socket.socket(family, socket.SOCK_STREAM))
            # The listener of the gossip uses the same option.
            placeholder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                placeholder.bind((host, port))
                bound_port: int = placeholder.getsockname()[1]
                with socket.socket(family, socket.SOCK_DGRAM) as datagrams:
                    datagrams.bind((host, bound_port))
            except OSError as error:
                if port or not remaining_tries or error.errno != errno.EADDRINUSE:
                    raise StartError(explain_bind_error("cluster", host, port, error)) from error
                continue
            stack.push(attempt.pop_all())
            return bound_port
    raise AssertionError("the last attempt returns or raises")


def _socket_pair(stack: ExitStack) -> tuple[int, int]:
    """Return the descriptors of two connected Unix sockets, which `stack` closes."""
    reader, writer = map(stack.enter_context, socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET))
    return reader.fileno(), writer.fileno()


def _worker_inboxes(count: int, stack: ExitStack) -> Iterator[tuple[int, ...]]:
    """Yield, for each worker process, the Unix sockets over which workers send messages to each other.

    Each tuple has one descriptor per worker: a worker receives on the entry at its own index, and sends on the others.
    """
    pairs = [_socket_pair(stack) for _ in range(count)]
    for own, _ in pairs:
        yield tuple(reader if reader == own else writer for reader, writer in pairs)


MESSAGE_SECONDS: Final = 10.0
"""Interval in which a supervisor expects a watchdog notification from each worker, in seconds."""
MAX_MISSED_MESSAGES: Final = 3
"""Number of consecutive missed watchdog notifications after which a worker counts as stalled. A suspended machine misses one."""


class WorkerWatchdog:
    """Detector of a stalled worker: an sd_notify socket that receives the worker's heartbeats, as systemd would.

    Start the worker with the variables in `environ`, and await `wait_for_stall` once the worker is ready.
    """

    def __init__(self, tick_seconds: float = MESSAGE_SECONDS) -> None:
        self._tick = tick_seconds
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        self._socket.bind("")  # Linux selects a free abstract address (unix(7))

    @property
    def environ(self) -> dict[str, str]:
        """Environment variables that tell the SystemdNotifier of the process where and how often to send messages."""
        address: bytes = self._socket.getsockname()
        return {"NOTIFY_SOCKET": f"@{address[1:].decode()}", "WATCHDOG_USEC": str(int(self._tick * 1e6))}

    async def wait_for_stall(self) -> None:
        """Return when the worker has missed MAX_MISSED_MESSAGES notifications in a row."""
        loop, missed = asyncio.get_running_loop(), 0
        while missed < MAX_MISSED_MESSAGES:
            try:
                async with asyncio.timeout(self._tick):
                    await loop.sock_recv(self._socket, 4096)
                missed = 0
            except TimeoutError:
                missed += 1

    def close(self) -> None:
        self._socket.close()


class _Supervisor:
    def __init__(
        self,
        workers: Sequence[Worker],
        command: Sequence[str],
        announce: Callable[[list[dict[str, Any]]], None],
        lock: StateLock,
        notifier: SystemdNotifier,
    ) -> None:
        self._lock = lock
        self._notifier = notifier
        self._workers = workers
        self._command = command
        self._announce = announce
        self._processes: dict[int, Process] = {}
        self._starting: dict[int, bool] = {}
        """Numbers of the workers that are still starting, mapped to whether a SIGHUP is pending for the worker."""
        self._watchdogs = {worker.number: WorkerWatchdog() for worker in workers}
        self._stopping = asyncio.Event()
        self._ticket_secrets: TicketSecrets | None = None
        try:
            self._ticket_secrets = TicketSecrets()
        except OSError as error:
            log.warning("TLS sessions resume only at the same worker, for lack of shared memory: %s", error)

    async def run(self) -> int:
        loop = asyncio.get_running_loop()
        process_stop.set_listener(lambda urgency: loop.call_soon_threadsafe(self._stop, urgency))
        loop.add_signal_handler(signal.SIGHUP, self._reload)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP})
        heartbeat_task = asyncio.create_task(self._notifier.send_heartbeat(self._status_line), name="service manager")
        if self._ticket_secrets is not None:
            self._ticket_secrets.start_rotation()
        try:
            starts = await asyncio.gather(*map(self._start, self._workers), return_exceptions=True)
            failed = [result for result in starts if isinstance(result, BaseException)]
            if failed and not self._stopping.is_set():
                self._send_signal(signal.SIGTERM)
                await asyncio.gather(*(process.wait() for process in self._processes.values()))
                if isinstance(failed[0], WorkerFailed):
                    return failed[0].code
                raise failed[0]
            if not failed:
                self._announce([result for result in starts if isinstance(result, dict)])
                self._notifier.ready()
            await asyncio.gather(*map(self._keep_running, self._workers))
            return 0
        finally:
            heartbeat_task.cancel()
            if self._ticket_secrets is not None:
                self._ticket_secrets.close()
                self._ticket_secrets = None
            for watchdog in self._watchdogs.values():
                watchdog.close()
            process_stop.set_listener(None)
            for process in self._processes.values():
                if process.returncode is None:
                    process.kill()
                    await process.wait()

    async def _start(self, worker: Worker) -> dict[str, Any]:
        """Start a worker, and return its number, pid and addresses once it is ready. Raises WorkerFailed."""
        self._starting[worker.number] = False
        ticket_secrets = () if self._ticket_secrets is None else (self._ticket_secrets.descriptor,)
        process = self._processes[worker.number] = await asyncio.create_subprocess_exec(
            *self._command,
            "--worker",
            _worker_argument(worker, ticket_secrets),
            # Transfers the secret invitation. The worker stops when this pipe closes, even if the supervisor was killed.
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            pass_fds=(
                *worker.inboxes,
                *worker.client_queues,
                *worker.listeners,
                *worker.shared_sockets,
                *ticket_secrets,
            ),
            env=os.environ | self._watchdogs[worker.number].environ,
            start_new_session=True,  # Ctrl-C must only reach the supervisor, which notifies the workers
        )
        if self._stopping.is_set():  # the shutdown began during the start
            process.kill()
        assert process.stdin is not None and process.stdout is not None, "stdin and stdout are pipes"
        if not process.stdin.is_closing():  # uvloop would raise RuntimeError for a process that has already ended
            process.stdin.write(f"{worker.invitation}\n".encode())
        line = await process.stdout.readline()
        if not line:
            raise WorkerFailed(worker.number, await process.wait())
        if self._starting.pop(worker.number):
            process.send_signal(signal.SIGHUP)
        addresses: dict[str, Any] = json.loads(line)
        return {"worker": worker.number, "pid": process.pid, **addresses}

    async def _keep_running(self, worker: Worker) -> None:
        """Restart a worker whenever it ends, until the shutdown."""
        loop = asyncio.get_running_loop()
        backoff, began = MIN_RESTART_SECONDS, loop.time()
        while True:
            code = await self._wait_for_exit(worker)
            if self._stopping.is_set():
                return
            if loop.time() - began >= STABLE_SECONDS:
                backoff = MIN_RESTART_SECONDS
            fields = {"worker": worker.number, "code": code, "againInSeconds": backoff}
            if code == 0:
                log.warning("a worker has stopped, and is replaced", extra=fields)
            else:
                log.error("a worker has ended; the other workers continue its rooms that have a replica", extra=fields)
            await self._wait_for_restart(worker, backoff)
            if self._stopping.is_set():
                return
            backoff, began = min(MAX_RESTART_SECONDS, 2 * backoff), loop.time()
            try:
                started = await self._start(worker)
            except WorkerFailed:
                continue
            except OSError as error:  # no free process, or the program is missing during an upgrade
                log.error("a worker cannot be started: %s", error, extra={"worker": worker.number})
                continue
            fields = {"worker": worker.number, "pid": started["pid"]}
            log.warning("a worker has been replaced and accepts clients", extra=fields)

    async def _wait_for_restart(self, worker: Worker, backoff: float) -> None:
        """Wait for `backoff` seconds, and then while the other workers are behind with connections. The shutdown ends the wait.

        A start needs seconds of CPU time, and then a replica of many rooms, which would both delay the clients that resume.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(backoff):
                await self._stopping.wait()
        with suppress(TimeoutError):
            async with asyncio.timeout(MAX_POSTPONED_SECONDS):
                while self._is_serving() and _has_backlog(worker):  # noqa: ASYNC110 - no event marks an empty queue
                    await asyncio.sleep(BACKLOG_POLL_SECONDS)

    def _is_serving(self) -> bool:
        running = {number for number, process in self._processes.items() if process.returncode is None}
        return not self._stopping.is_set() and bool(running - self._starting.keys())

    async def _wait_for_exit(self, worker: Worker) -> int:
        """Wait for the end of a worker and return its exit code. Kill the worker if its event loop hangs."""
        process = self._processes[worker.number]
        ended = asyncio.create_task(process.wait(), name=f"end of worker {worker.number}")
        stalled = asyncio.create_task(
            self._watchdogs[worker.number].wait_for_stall(), name=f"watch of worker {worker.number}"
        )
        await asyncio.wait({ended, stalled}, return_when=asyncio.FIRST_COMPLETED)
        if not ended.done():
            log.error(
                "a worker does not respond, and is terminated", extra={"worker": worker.number, "pid": process.pid}
            )
            process.send_signal(signal.SIGABRT)
            await asyncio.wait({ended}, timeout=STACK_DUMP_SECONDS)
        if not ended.done():
            process.kill()
        stalled.cancel()
        return await ended

    def _reload(self) -> None:
        """Forward SIGHUP to the workers. A starting worker gets the signal later, because it has no handler yet and would die."""
        with self._notifier.reloading():
            if self._ticket_secrets is not None:
                self._ticket_secrets.revoke()  # as a reload of a single process does
            for number, process in self._processes.items():
                if number in self._starting:
                    self._starting[number] = True
                elif process.returncode is None:
                    process.send_signal(signal.SIGHUP)

    def _stop(self, urgency: int) -> None:
        """Stop the workers: the first signal starts a drain, the second stops them immediately, and the third kills them."""
        self._stopping.set()
        self._notifier.stopping()
        on_disk(self._lock.file, self._lock.mark_stopping, self)
        self._send_signal(SUPERVISOR_SIGNALS.get(urgency, signal.SIGKILL))

    def _status_line(self) -> str:
        running = sum(process.returncode is None for process in self._processes.values())
        return f"workers: {running} of {len(self._workers)}"

    def _send_signal(self, number: signal.Signals) -> None:
        for process in self._processes.values():
            if process.returncode is None:
                process.send_signal(number)


def _has_backlog(worker: Worker) -> bool:
    """Return whether connections wait in the kernel's queue of the port that the workers share."""
    listeners = select.poll()
    for descriptor in (*worker.listeners, *worker.shared_sockets):
        listeners.register(descriptor, select.POLLIN)
    return any(events & select.POLLIN for _, events in listeners.poll(0))


def _worker_argument(worker: Worker, ticket_secrets: Sequence[int]) -> str:
    """Encode a worker's number, ports and descriptors as the value of --worker. The secret invitation is omitted."""
    lists = (
        worker.own_ports,
        worker.side_ports,
        worker.gossip_ports,
        worker.inboxes,
        worker.listeners,
        worker.shared_sockets,
        ticket_secrets,
        worker.client_queues,
    )
    return ":".join((str(worker.number), str(worker.port), *(",".join(map(str, numbers)) for numbers in lists)))


def parse_worker(text: str) -> Worker:
    """Decode the value of --worker, which `_worker_argument` has encoded."""
    number, port, *lists = text.split(":")
    own, side, gossip, inboxes, listeners, shared, secrets, queues = (
        tuple(map(int, filter(None, numbers.split(",")))) for numbers in [*lists, ""][:WORKER_LISTS]
    )
    return Worker(
        int(number),
        int(port),
        own,
        side,
        gossip,
        inboxes=inboxes,
        listeners=listeners,
        shared_sockets=shared,
        ticket_secrets=secrets[0] if secrets else -1,
        client_queues=queues,
    )


def receive_invitation(worker: Worker) -> Worker:
    """Return the worker with its cluster invitation, read from the first line of stdin."""
    if worker.ticket_secrets >= 0:
        os.set_inheritable(worker.ticket_secrets, False)  # recorders and the programs of applications must not get them
    return replace(worker, invitation=sys.stdin.readline().strip())


class SupervisorPipe:
    """Pipe on which a worker tells its supervisor that it is ready. Takes the pipe from stdout, which then goes to stderr.

    The supervisor reads a single line. An application's output would corrupt that line, or fill the pipe and block the worker.
    """

    def __init__(self) -> None:
        self._descriptor = os.dup(1)
        os.dup2(2, 1)
        sys.stdout = sys.stderr

    def announce(self, addresses: dict[str, str]) -> None:
        os.write(self._descriptor, f"{json.dumps(addresses)}\n".encode())


def end_with_supervisor() -> None:
    """Raise SIGTERM in this worker when stdin closes, which means that the supervisor has ended. Needs a running event loop."""
    loop = asyncio.get_running_loop()

    def readable() -> None:
        if not os.read(0, 64):
            loop.remove_reader(0)
            log.error("the supervisor has ended, so this worker stops")
            signal.raise_signal(signal.SIGTERM)

    loop.add_reader(0, readable)
