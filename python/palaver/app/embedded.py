"""Life cycle of a node inside a program."""

import asyncio
import logging
import sys
import threading
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    nullcontext,
)
from contextvars import copy_context
from functools import partial
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, Any, Final

from palaver.app.application import App, check_flag
from palaver.app.login import log_in, warn_of_refused_origins
from palaver.app.running_node import RunningNode
from palaver.app.state_directory import Program, is_in_test, prepare_state_directory
from palaver.errors import StartError
from palaver.node.embedding import STANDALONE, Embedding
from palaver.settings.embedded import EmbeddedSettings, GivenSettings

if TYPE_CHECKING:
    from palaver.app.web_workers import WebWorker
    from palaver.node import SignalingNode
    from palaver.node.engine_switch import EngineBuild
    from palaver.settings import Settings, Worker
    from palaver.webhooks.callbacks import Callback

log = logging.getLogger(__name__)

LIFESPAN_END_SECONDS: Final = 10.0
"""Time after which the end of an application's lifespan is cancelled, in seconds."""
CANCEL_SECONDS: Final = 1.0
"""Time that a cancelled node has to hand over its rooms, and then again to deliver its last events, in seconds."""
WORKER_MODULES: Final = {"gunicorn.workers.base", "uvicorn._subprocess", "hypercorn.asyncio.run", "granian.server.mp"}
"""Modules that are on the call stack of a web server's worker. A common parent process does not make programs workers."""
SERVER_MODULES: Final = {*WORKER_MODULES, "uvicorn.server", "hypercorn.run", "daphne.server"}
"""Modules that are on the call stack of any process that serves a site."""


def create_node(
    app: App,
    settings: Settings,
    source: Callable[[], Settings] | None = None,
    worker: Worker | None = None,
    engine_build: EngineBuild | None = None,
    *,
    embedding: Embedding = STANDALONE,
    undo: AsyncExitStack | None = None,
    web_worker: WebWorker | None = None,
) -> tuple[SignalingNode, RunningNode]:
    """Create a node with the methods and callbacks of an application, on the running loop. The node has not started yet.

    `web_worker` is set in a worker of a web server. The other arguments are those of SignalingNode. An App cannot be attached
    later, because the node's event journal must know its receivers when it opens.
    """
    from palaver.app.local_admin import LocalAdmin
    from palaver.gateway.refusal import RefusalLog
    from palaver.node import SignalingNode
    from palaver.node.app_calls import AppCalls
    from palaver.webhooks.callbacks import ApplicationCallbacks

    # Each callback has its own bound, so that a flood of joins does not hold up events.
    join_calls, event_calls, login_calls = AppCalls(), AppCalls(), AppCalls()

    def bind(callback: Callable[[RunningNode, Any], Awaitable[object]] | None, calls: AppCalls) -> Callback | None:
        if callback is None:
            return None

        async def call(argument: Any, seconds: float) -> object:
            await node.started.wait()  # the gateway opens before the side port and the cluster
            return await calls.run(lambda: callback(running, argument), seconds)

        return call

    lifespan = AsyncExitStack()

    async def start() -> None:
        warn_of_refused_origins(node, app._login_origins)
        try:
            if app._lifespan is not None:
                await lifespan.enter_async_context(app._lifespan(running))
        except (Exception, SystemExit) as error:
            log.exception("the application's lifespan has failed")
            raise StartError(f"the application's lifespan has failed: {type(error).__name__}: {error}") from error
        for calls in (join_calls, event_calls, login_calls, node.app_calls):
            calls.context = copy_context()  # with the variables that the lifespan has set

    async def close() -> None:
        await asyncio.gather(join_calls.close(), event_calls.close(), login_calls.close())
        try:
            async with asyncio.timeout(LIFESPAN_END_SECONDS):
                await lifespan.aclose()
        except Exception, SystemExit, asyncio.CancelledError:  # the node must still write and release its files
            log.exception("the end of the application's lifespan has failed")
        await admin._close()
        if node.started.is_set():
            running._release_node()

    callbacks = ApplicationCallbacks(
        bind(app._join_callback, join_calls), bind(app._event_callback, event_calls), app._describe()
    )
    embedding = embedding._replace(callbacks=callbacks, on_start=start, on_close=close)
    if app._login is not None and (authenticate := bind(partial(app._login.call, copy_context()), login_calls)):
        warnings = RefusalLog(time.monotonic)  # the gateway's own log would raise a health issue
        embedding = embedding._replace(
            log_in=lambda *request: log_in(node, running, authenticate, app._login_origins, warnings, *request)
        )
    if web_worker is not None:
        embedding = embedding._replace(
            on_start=lambda: web_worker.on_start(node, start),
            reserve_port=lambda *address: web_worker.reserve(node, *address),
        )
    node: SignalingNode = SignalingNode(settings, source, worker, engine_build, embedding=embedding, undo=undo)
    admin: LocalAdmin = LocalAdmin(node)
    running: RunningNode = RunningNode(node, admin)
    app._register_methods(node.plane.router, running)
    return node, running


def embed(
    app: App | None = None, settings: GivenSettings = None, *, require_ports: bool = False
) -> AbstractAsyncContextManager[RunningNode]:
    """Run a node on the current event loop for the duration of the block. At its end, the node drains and frees everything.

    `settings` is a dict such as `{"gateway.port": 7880}`, or the path of a TOML file. By default, the node uses free ports on
    loopback and a random key, and writes no files. With given keys, with clients on other machines or in a web server, it
    stores bans in a state directory for this program, except in tests.

    Raise SettingsError for invalid settings, and StartError if the node cannot start. In a web server, the node starts without
    a port that is taken and keeps trying it, unless `require_ports` is set.
    """
    if not isinstance(app, App | None):
        raise TypeError(
            f"the first argument must be an App, not {type(app).__name__}; without one, use embed(settings=…)"
        )
    check_flag("require_ports", require_ports)
    return run_embedded(app or App(), EmbeddedSettings(settings), Program.of_caller(), require_ports=require_ports)


@asynccontextmanager
async def run_embedded(
    app: App, given: EmbeddedSettings, program: Program, *, require_ports: bool
) -> AsyncIterator[RunningNode]:
    from palaver.app.web_workers import WebWorker

    frames = server_frames()
    why_not_durable = _choose_state_directory(app, given, program, is_in_web_server=bool(frames))
    loaded = given.load()
    is_worker = not WORKER_MODULES.isdisjoint(frames) and "hypercorn.run" not in frames  # Hypercorn's master can serve
    embedding = Embedding(
        is_mounted=given.is_mounted,
        why_not_durable=why_not_durable,
        retries_ports=given.is_mounted or bool(frames) or require_ports,
        requires_ports=require_ports,
    )
    web_worker = None
    async with AsyncExitStack() as stack:
        try:
            if is_worker:
                frame = frames.get("gunicorn.workers.base") or frames.get("uvicorn.server")
                web_worker = WebWorker(frame and frame.f_locals.get("self"), stack.enter_context(ExitStack()))
                given.worker, given.random_secret = await web_worker.claim(loaded), web_worker.secret.hex()
                loaded = given.load()
            node, running = await _create_with_lock(app, loaded, given, embedding, web_worker)
            serving = NodeTask(node)
            stack.push_async_callback(serving.stop)
            await serving.wait_until_started()
            if web_worker is not None:
                await stack.enter_async_context(web_worker.serve(node))
        except OSError as error:
            raise StartError(f"the node cannot start: {error.strerror or error}") from error
        yield running


def _choose_state_directory(app: App, given: EmbeddedSettings, program: Program, *, is_in_web_server: bool) -> str:
    """Set the default state directory if the node needs one. Return why the node cannot have it, or an empty string."""
    given.default_state_dir = ""
    if is_in_test() or not given.needs_default_state_dir(is_in_web_server=is_in_web_server):
        return ""
    try:
        given.default_state_dir = str(prepare_state_directory(app._name, program, given.file))
    except StartError as error:
        reason = f"{error}; set node.state_dir to a writable directory"
        log.error("the node refuses bans, revocations, invitations and prepared rooms: %s", reason)
        return reason
    log.info("the node stores its state in %s", given.default_state_dir)
    return ""


def server_frames() -> dict[str, FrameType]:
    """Return the outermost call of each module of a web server on the main thread's stack."""
    calls = traceback.walk_stack(sys._current_frames().get(threading.main_thread().ident or 0))
    frames = {frame.f_globals.get("__name__"): frame for frame, _ in calls}
    return {name: frames[name] for name in SERVER_MODULES if name in frames}


async def _create_with_lock(
    app: App, settings: Settings, given: EmbeddedSettings, embedding: Embedding, web_worker: WebWorker | None
) -> tuple[SignalingNode, RunningNode]:
    """Lock the state directory and create a node. After an error, nothing stays open."""
    from palaver.node.state_lock import StateLock

    lock = StateLock.of(Path(settings.node.state_dir)) if settings.node.state_dir else None
    if lock is not None:
        await lock.wait_and_acquire()
        lock.check_unreserved()  # before the new node opens the files of a running one
    async with AsyncExitStack() as undo:
        if lock is not None:
            undo.callback(lock.release, None)
        node, running = create_node(
            app, settings, given.source, given.worker, embedding=embedding, undo=undo, web_worker=web_worker
        )
        node.reserve_state_directory()
        undo.pop_all()
    return node, running


def _shield_from_anyio() -> AbstractContextManager[object]:
    """Return a context in which a cancelled scope of AnyIO does not cancel the current task again in every turn of the loop.

    Such a busy loop can keep the GIL from the thread of the event journal for a second, while the last events wait.
    """
    anyio = sys.modules.get("anyio")
    return nullcontext() if anyio is None else anyio.CancelScope(shield=True)


class NodeTask:
    """Task that starts, runs and closes a node. A cancellation of the program's task cannot interrupt the node's cleanup."""

    def __init__(self, node: SignalingNode) -> None:
        self._node = node
        self._started: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._task = asyncio.create_task(self._run(), name="palaver node")

    async def _run(self) -> None:
        await self._node.start()
        try:
            self._started.set_result(None)
            await self._node.run_until_stopped(heeds_signals=False, heeds_hangup=False)
        finally:
            await self._node.close()

    async def wait_until_started(self) -> None:
        """Wait until the node serves. Raise the error of a failed start."""
        await asyncio.wait({self._started, self._task}, return_when=asyncio.FIRST_COMPLETED)
        if not self._started.done():
            self._task.result()

    async def stop(self) -> None:
        """Drain and close the node. A cancellation shortens the waits (CANCEL_SECONDS), and is raised afterwards."""
        loop, caller = asyncio.get_running_loop(), asyncio.current_task()
        is_cancelled = caller is not None and caller.cancelling() > 0
        self._node.stop(drain_seconds=0.0 if is_cancelled or self._node.is_alone else None)
        deadline = loop.call_later(CANCEL_SECONDS, self._abort) if is_cancelled else None
        cancellation: asyncio.CancelledError | None = None
        while not self._task.done():
            try:
                with nullcontext() if deadline is None else _shield_from_anyio():
                    await asyncio.wait({self._task})
            except asyncio.CancelledError as error:
                cancellation = error
                deadline = deadline or loop.call_later(CANCEL_SECONDS, self._abort)
        if deadline is not None:
            deadline.cancel()
        failure = None if self._task.cancelled() else self._task.exception()
        if failure is not None and self._started.done():  # `wait_until_started` raises the error of a start
            raise failure
        if cancellation is not None:
            raise cancellation

    def _abort(self) -> None:
        self._node.stop(at_once=True, delivery_seconds=CANCEL_SECONDS)
        if not self._started.done():
            self._task.cancel()
