"""Process environment of a node for `dev` and `serve`: signals, garbage collection, memory and file limits."""

import gc
import logging
import os
import resource
import signal
import socket
import sys
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Final

from palaver.base.net.platform import raise_file_limit
from palaver.base.version import debug_build_warning
from palaver.cli.local_node import CONNECTION_FILE, store_connection_info
from palaver.cli.stop_signals import IMMEDIATE, process_stop
from palaver.errors import StartError

if TYPE_CHECKING:
    from palaver.node import SignalingNode
    from palaver.node.engine_switch import EngineBuild
    from palaver.settings import Settings, Worker

GARBAGE_THRESHOLDS: Final = (10_000, 2, 76)
"""Number of new objects before a collection of the youngest generation, and ratios for the older ones (gc.set_threshold).
The middle generation is kept small, because collecting 100,000 objects holds up all rooms for about 50 ms."""
LARGE_BYTES: Final = 512 * 1024
"""Block size from which malloc uses mmap, in bytes, so that freed blocks such as a room's event log return to the system.
The SDP of a meeting of 100 is smaller. Each of its copies would otherwise cost a page fault for every 4 KiB."""
KEPT_FREE_BYTES: Final = 8 * 1024 * 1024
"""Free memory that malloc keeps at the end of its heap, in bytes, for the copies of the next SDP."""
TRIM_CHECK_SECONDS: Final = 1.0
"""Interval of the checks whether a burst of allocations has ended, in seconds."""
BURST_BYTES: Final = 2 * 1024 * 1024
"""New memory between two such checks from which a burst counts as still running, in bytes."""
CHECKS_PER_COUNT: Final = 10
"""Number of such checks between two counts of Python's objects. A count visits every 16 KiB of their memory."""
MIN_FREED_OBJECTS: Final = 10_000
"""Number of freed objects from which a peak counts as over. A person in a call has about 200."""
MIN_FREED_SHARE: Final = 1 / 64
"""Share of the highest peak that a later one must reach, because each release visits the memory of the highest."""
M_TRIM_THRESHOLD: Final = -1
"""Number of the mallopt(3) parameter that sets how much free memory the heap keeps."""
M_MMAP_THRESHOLD: Final = -3
"""Number of the mallopt(3) parameter that sets the mmap threshold."""


def run_node(
    settings: Settings,
    announce: Callable[[SignalingNode], Awaitable[None] | None],
    source: Callable[[], Settings] | None = None,
    worker: Worker | None = None,
    listeners: Sequence[socket.socket] = (),
    engine_build: EngineBuild | None = None,
) -> None:
    """Start a node, call `announce` when it is listening, and return after its shutdown.

    The settings must contain a state directory. `listeners` replace the gateway's own sockets. SIGTERM and SIGINT stop the node,
    even during its start. SIGHUP reloads the settings if there is a `source`. Notifies a service manager. Raises StartError.
    """
    import asyncio

    import uvloop

    import palaver.cli.structured  # noqa: F401 - must precede the import of the node, which uses the logs
    from palaver.cli.service_manager import SystemdNotifier, status_line
    from palaver.node import SignalingNode
    from palaver.node.state_lock import StateLock
    from palaver.node.stored_formats import check_format
    from palaver.observe.logs import configure

    configure(settings.log)
    notifier = SystemdNotifier(os.environ)
    raise_file_limit()
    release_free_memory()
    create_node = _load_app(settings.node.app) if settings.node.app else SignalingNode

    async def run(settings: Settings) -> Settings | None:
        """Run one node. Return the settings for the next one if a displaced node must be replaced in this process."""
        loop, main_task = asyncio.get_running_loop(), asyncio.current_task()
        assert main_task is not None, "a coroutine of the runner has a task"
        await StateLock.of(Path(settings.node.state_dir)).wait_and_acquire()
        check_format(Path(settings.node.state_dir) / CONNECTION_FILE)  # the file is replaced only once the node serves
        node = create_node(settings, source, worker, engine_build)
        needs_restart = asyncio.Event()

        def restart() -> None:
            needs_restart.set()
            node.stop(at_once=True)

        node.on_restart_needed = restart
        # Until here, a signal ends the process: the constructor may block for STUN or DNS, and cannot be cancelled.
        process_stop.set_listener(lambda _: loop.call_soon_threadsafe(main_task.cancel))
        heartbeat_task = asyncio.create_task(notifier.send_heartbeat(lambda: status_line(node)), name="service manager")
        collect_garbage_rarely()
        trim_task = asyncio.create_task(HeapTrimmer(node.plane.forget_departed).run(), name="heap trimmer")
        try:
            try:
                await node.start(listeners if worker else [listener.dup() for listener in listeners])
            except OSError as error:
                file = f"{error.filename}: " if error.filename else ""
                raise StartError(f"the node cannot start: {file}{error.strerror or error}") from error
            if (debug_warning := debug_build_warning()) is not None:  # the start has loaded the media engine
                logging.getLogger("palaver").warning("%s", debug_warning)

            def stop(urgency: int) -> None:
                notifier.stopping()
                node.stop(urgency >= IMMEDIATE)

            process_stop.set_listener(lambda urgency: loop.call_soon_threadsafe(stop, urgency))
            http = side_port_url(settings, node.http_address)
            # The certificate of node.domain is only valid for the public URL.
            gateway = (settings.node.domain and settings.gateway.url) or gateway_url(settings, node.gateway_address)
            token, certificate = settings.http.admin_token, node.side_port.certificate
            details = partial(_signing_details, node, source)
            info = store_connection_info(settings.node.state_dir, http, token, certificate, gateway, details)
            async with node.disks.entering(Path(settings.node.state_dir) / CONNECTION_FILE, info) as renew:

                @contextmanager
                def reloading() -> Iterator[None]:
                    with notifier.reloading():
                        yield
                        renew(node.side_port.certificate, node.settings.http.admin_token)

                running = node.run_until_stopped(heeds_signals=False, reload_in=reloading)
                stopped = asyncio.create_task(running, name="node")
                # The task must install its handler for SIGHUP, which other processes may send after the announcement.
                await asyncio.sleep(0)
                signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP})
                if (announcing := announce(node)) is not None:
                    await announcing
                notifier.ready()
                await stopped
                if needs_restart.is_set():
                    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # until the next node handles it
        finally:
            process_stop.set_listener(None)
            await node.close()
            heartbeat_task.cancel()
            trim_task.cancel()
        # The supervisor replaces a worker that ends.
        return node.settings if needs_restart.is_set() and worker is None and not process_stop.urgency else None

    process_stop.install_handlers()
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        try:
            while (reloaded := runner.run(run(settings))) is not None:
                settings = reloaded
        except asyncio.CancelledError:  # the node was stopped during its start
            if not process_stop.urgency:
                raise
        # An application needs a normal exit, which flushes its files and runs its atexit functions.
        if not settings.node.app:
            process_stop.exit_process()


def _signing_details(node: SignalingNode, source: object) -> dict[str, object]:
    """Return what local commands need to sign tokens for a node.

    Only a node with node.domain includes its secrets, which are in the state directory anyway.
    """
    from palaver.settings.keys import is_pem, key_digest

    auth, files = node.settings.auth, [*map(os.path.realpath, getattr(source, "files", ()))]
    rules = {"audience": auth.audience, "max_ttl_seconds": auth.max_ttl_seconds}
    if domain := node.settings.node.domain:
        return {"signing": {"keys": auth.keys, **rules}, "domain": domain, "files": files}
    digests = {key_id: key_digest(text) for key_id, text in auth.keys.items() if not is_pem(text)}
    return {"keyDigests": digests, "tokenRules": rules, "config": next(iter(files), None), "cwd": _working_directory()}


def _working_directory() -> str:
    try:
        return os.getcwd()
    except FileNotFoundError:  # the directory has been deleted
        return "/"


def _load_app(reference: str) -> Callable[..., SignalingNode]:
    """Import an application, and return a constructor of nodes that run it. Raise SettingsError."""
    from palaver.app.embedded import create_node
    from palaver.app.loading import load_app

    app = load_app(reference)
    return lambda *arguments: create_node(app, *arguments)[0]


def collect_garbage_rarely() -> None:
    """Exclude existing objects from garbage collection, and run it less often.

    A node has many long-lived objects, which a full collection must traverse: with 15,000 sessions, this stalled the event loop
    for 0.2 s. Most objects are freed by reference counting, and the rare reference cycles can wait.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(*GARBAGE_THRESHOLDS)


def release_free_memory() -> None:
    """Make glibc return large memory blocks to the system when they are freed.

    By default, glibc raises the threshold for such blocks over time, and the logs of closed rooms fragment the heap: after 500
    rooms with logs of 1 MiB each, a node used 380 MB instead of 150. Has no effect without mallopt.
    """
    import ctypes

    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is not None:
        mallopt(M_MMAP_THRESHOLD, LARGE_BYTES)
        mallopt(M_TRIM_THRESHOLD, KEPT_FREE_BYTES)


class HeapTrimmer:
    """Periodic check that returns free memory to the system after a burst of allocations, and after a peak of clients.

    malloc shrinks its heap only at the end, so one small block there keeps the buffers of many simultaneous offers resident.
    Trimming waits for the end of the burst, which would otherwise fault the same pages in again.

    `drop_caches` must free what is cached about departed clients, and has until the next count to finish.
    """

    def __init__(self, drop_caches: Callable[[], None] = lambda: None) -> None:
        import ctypes

        self._drop_caches = drop_caches
        self._initial_objects = sys.getallocatedblocks()
        self._peak_objects = 0
        self._min_freed: float = MIN_FREED_OBJECTS
        self._has_dropped_caches = False
        self._trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
        if self._trim is not None:
            self._trim.argtypes = [ctypes.c_size_t]
        self._faulted_at_trim = self._faulted_at_check = faulted_bytes()

    async def run(self) -> None:

        from palaver.base.ticks import next_tick

        for number in count(1):
            await next_tick(TRIM_CHECK_SECONDS)
            self.check()
            if not number % CHECKS_PER_COUNT:
                self.shrink_after_peak()

    def shrink_after_peak(self) -> None:
        """Count Python's objects. Drop the caches if their number has halved, and trim the heap once it is steady."""
        objects = sys.getallocatedblocks() - self._initial_objects
        self._peak_objects = max(self._peak_objects, objects)
        self._min_freed = max(self._min_freed, objects * MIN_FREED_SHARE)
        if self._peak_objects - objects >= max(objects, self._min_freed):
            self._peak_objects, self._has_dropped_caches = objects, True
            self._drop_caches()
        elif self._has_dropped_caches:
            self._has_dropped_caches = False
            if self._trim is not None:
                self._trim(0)

    def check(self) -> None:
        faulted = faulted_bytes()
        is_quiet = faulted - self._faulted_at_check < BURST_BYTES
        self._faulted_at_check = faulted
        if self._trim is not None and is_quiet and faulted - self._faulted_at_trim > KEPT_FREE_BYTES:
            self._trim(0)
            self._faulted_at_trim = faulted


def faulted_bytes() -> int:
    """Return the size of all pages that this process has faulted in. Unlike mallinfo(3), this does not walk the heap."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt * resource.getpagesize()


def gossip_information(node: SignalingNode) -> dict[str, str]:
    """Return the node's cluster address for --json, or an empty dict without a cluster."""
    if node.cluster is None:
        return {}
    transport = "nats" if node.settings.cluster.nats else "gossip"
    return {transport: node.cluster.address, "nodeId": node.cluster.node_id}


def gateway_url(settings: Settings, address: tuple[str, int]) -> str:
    """Return the URL at which local clients reach a gateway that is bound to `address`."""
    return settings.gateway_url_at(local_address(address))


def side_port_url(settings: Settings, address: tuple[str, int]) -> str:
    """Return the URL at which local clients reach the HTTP port for admin API and web pages, which is bound to `address`."""
    return f"{'https' if settings.http.tls_certificate else 'http'}://{local_address(address)}"


def local_address(address: tuple[str, int]) -> str:
    from palaver.settings import addresses  # commands without a node must not import the settings

    return addresses.local_address(address)
