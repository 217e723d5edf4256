"""Recorder processes for the rooms of this node, with restarts after failures and checks of disk space and capacity.

A recorder is a client that reaches its node at a private port on loopback, and the media nodes at their local addresses. If its
node dies, the recorder tries the other nodes' public URLs. The next owner of the room replaces a recorder that does not arrive.
A recorder cannot outlive a planned stop, which ends all processes of a container or service. So the recorder asks the next owner
for a replacement and records until the replacement has joined.

A recorder without a connection misses the stop of its recording. The room's owner refuses such a recorder's next join, and the
node that started the recorder ends the process.

| signal to a recorder | effect |
|---|---|
| SIGINT | ends the recording |
| SIGTERM | asks for a replacement; systemd sends this signal to node and recorders alike |
| SIGUSR1 | ends the process now, and leaves the recording open for another recorder |
"""

import asyncio
import contextlib
import logging
import os
import shutil
import signal
import socket
import sys
import tempfile
import time
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Awaitable, Callable, Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import IO, Final

from palaver.admin import AdminResponse
from palaver.admin.requests import AdminRequest
from palaver.auth.tokens import mint_for_room
from palaver.base.storage.disk_access import DiskTimeoutError
from palaver.base.storage.disk_threads import on_disk
from palaver.base.storage.media_files import create_private_folder
from palaver.base.tasks import cancel_and_wait, run_in_daemon_thread, run_independently
from palaver.base.ticks import next_tick
from palaver.features.recording.controller import RecordingBackend
from palaver.features.recording.state import RecordingState, recorders_of, requested_id
from palaver.gateway import ClientGateway
from palaver.observe.child_processes import CHILDREN
from palaver.protocol.methods.recording import WANTS_REPLACEMENT
from palaver.recording.capacity import STARTING_SECONDS, NodeUsage, why_no_capacity
from palaver.recording.mixes import ALONE, MixManager, RecordingCluster, is_requested_at_owner
from palaver.recording.part_folder import read_index
from palaver.recording.recording_watch import RecordingWatch
from palaver.recording.upload_scheduler import why_no_upload
from palaver.records.replicated_store import ReplicatedEntryStore
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings, RecordingSettings

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 0.5
"""Interval at which recorder processes are started and stopped to match the rooms, in seconds."""
OWNER_CHECK_SECONDS: Final = 2.0
"""Interval at which the owner of a room that has moved is asked whether its recording continues, in seconds."""
FOLDER_SECONDS: Final = 2.0
"""Interval at which `recording.folder` is checked for write access and free space, in seconds."""
FOLDER_TIMEOUT_SECONDS: Final = 5.0
"""Time after which a blocked check of `recording.folder` counts as a storage problem, in seconds."""
RECONNECT_SECONDS: Final = 3.0
"""Time that a disconnected recorder has to reconnect before it is replaced, in seconds. Reconnecting after a node crash
takes about one second."""
MAX_FAILURES: Final = 3
"""Number of consecutive failures after which a recording is given up and the room is notified."""
STABLE_SECONDS: Final = 60.0
"""Minimum runtime of a recorder after which its exit resets the count of consecutive failures, in seconds."""
RESTART_DELAY_SECONDS: Final = 2.0
"""Delay before a recorder that has exited unexpectedly is restarted, in seconds."""
REPLACEMENT_SECONDS: Final = 4.0
"""Time that a stopping node waits after its drain for other nodes to replace its recorders, in seconds."""
CLOSE_SECONDS: Final = 5.0
"""Time that recorders have to complete their files when the node stops, in seconds."""
MIN_FREE_BYTES: Final = 200_000_000
"""Free disk space that a new recording needs, in bytes. Recorders stop when only 100 MB are free."""
REFUSAL_REPORT_SECONDS: Final = 60.0
"""Time for which a recording that was refused for lack of capacity stays in the node's health report, in seconds."""


class RecorderManager:
    """Supervisor of this node's recorder processes. Keep `run` running as a task while the node serves, then call `close`."""

    def __init__(
        self,
        settings: LiveSettings,
        sessions: SessionManager,
        gateway: ClientGateway,
        is_draining: Callable[[], bool],
        administer: Callable[[AdminRequest], Awaitable[AdminResponse]],
        *,
        cluster: RecordingCluster = ALONE,
        records: ReplicatedEntryStore | None = None,
        interrupted_id: Callable[[str], str] = lambda room: "",
    ) -> None:
        """Create the supervisor. MixManager describes `administer` and the named arguments."""
        self._settings = settings
        self._sessions = sessions
        self._gateway = gateway
        self._is_draining = is_draining
        self._administer = administer
        self._tasks: dict[str, asyncio.Task[None]] = {}
        """Tasks that each supervise one recorder process, by recording id, which is also the key of the other dicts."""
        self._processes: dict[str, Process] = {}
        self._rooms: dict[str, Room] = {}
        """Rooms of running recorders, by recording id. A room may have moved to another node since its recorder started."""
        self._failures: dict[str, int] = {}
        self._disconnected_at: dict[str, float] = {}
        """Time at which the recorder was first seen without a connection, by recording id."""
        self._started_at: dict[str, float] = {}
        """Time at which each recorder that is starting or running was launched, by recording id."""
        self._waiting: dict[str, str] = {}
        """Reason why this node has no capacity for an accepted recording that has no recorder, by recording id."""
        self._refusal = "", float("-inf")
        """Reason and time of the latest refusal for lack of capacity."""
        self.usage = NodeUsage()
        """Latest measurements of the node, which its load sampler sets."""
        self.storage_problem = ""
        """Reason why this node cannot store recordings. Empty if it can, or if recordings are disabled."""
        self.start_failure = ""
        """Error that keeps this node from starting recorders. Empty if there is none, or if recordings are disabled."""
        self.mixes = MixManager(
            settings,
            sessions,
            administer,
            self._tasks.__contains__,
            cluster=cluster,
            records=records,
            interrupted_id=interrupted_id,
        )
        self._watch = RecordingWatch(sessions, self.mixes.uploads)
        self.backend = RecordingBackend(
            self.why_no_recording, self.check_capacity, why_no_upload, self.mixes.begin, self.mixes.wait_until_stored
        )

    def why_no_recording(self) -> str:
        """Return why this node refuses new recordings, or an empty string."""
        if self.start_failure:
            return f"a recorder cannot be started ({self.start_failure})"
        return self.storage_problem

    def check_capacity(self) -> str:
        """Return why this node has no capacity for a new recording, or an empty string. Note a refusal for the health report."""
        rooms, now = self._sessions.features.rooms_with[RecordingState].values(), time.time()
        expected = sum(requested_id(room) not in self._started_at and _needs_recorder_soon(room, now) for room in rooms)
        if reason := self._why_no_capacity(expected, is_new=True):
            self._refusal = reason, self._sessions.now()
        return reason

    @property
    def recent_refusal(self) -> str:
        """Reason why a recording has recently been refused for lack of capacity. Empty if none was."""
        reason, refused_at = self._refusal
        return reason if self._sessions.now() - refused_at < REFUSAL_REPORT_SECONDS else ""

    def _why_no_capacity(self, expected: int = 0, *, is_new: bool) -> str:
        """Return why one more recorder does not fit beside the present ones and `expected` further ones, or an empty string."""
        now = self._sessions.now()
        starting = expected + sum(now - started < STARTING_SECONDS for started in self._started_at.values())
        return why_no_capacity(self.usage, recorders=len(self._started_at) + expected, starting=starting, is_new=is_new)

    async def run(self) -> None:
        jobs = {
            "recorders of rooms": self._watch_rooms,
            "folder of recordings": self._watch_folder,
            "start of recorders": self._check_start,
            "interrupted recordings": self._finish_interrupted,
            "mixes": self.mixes.run,
            "store of recordings": self.mixes.uploads.watch_configured_store,
        }
        await run_independently(jobs)

    async def _watch_folder(self) -> None:
        """Check the folder repeatedly, in a thread, because a network disk can block for a long time."""
        while True:
            if not self._settings.recording.folder:
                self.storage_problem = ""
                await next_tick(FOLDER_SECONDS)
                continue
            check = on_disk(self._settings.recording.folder, _storage_problem, self._settings.recording)
            done, _ = await asyncio.wait({check}, timeout=FOLDER_TIMEOUT_SECONDS)
            if not done:
                self.storage_problem = "recording.folder does not answer"
            try:
                problem = await check
            except DiskTimeoutError:  # the node is starting or stopping
                problem = self.storage_problem
            if problem and problem.partition(" (")[0] != self.storage_problem.partition(" (")[0]:
                log.warning("this node cannot record", extra={"why": problem})
            self.storage_problem = problem
            await next_tick(FOLDER_SECONDS)

    async def _check_start(self) -> None:
        """Try to start a process while recordings are enabled, until one attempt succeeds."""
        while True:
            if not self._settings.recording.folder:
                self.start_failure = ""
            elif not self._is_draining():  # a node that closes must not open its private port
                previous = self.start_failure
                self.start_failure = await self._try_start()
                if not self.start_failure:
                    return
                if self.start_failure != previous:
                    log.warning("this node cannot record", extra={"why": self.why_no_recording()})
            await next_tick(FOLDER_SECONDS)

    async def _try_start(self) -> str:
        """Start a process in the same way as a recorder. Return why it has failed, or an empty string."""
        try:
            # Without the media libraries, whose import takes a second of CPU time.
            process = await self._start_python("-c", "import palaver", variables={}, stderr=PIPE)
        except OSError as error:
            return error.strerror or str(error)
        try:
            _, output = await process.communicate()
        finally:
            _send_signal(process, signal.SIGKILL)
            code = await process.wait()
        return _exit_reason(output, code) if code else ""

    async def _finish_interrupted(self) -> None:
        """Repair the files of recordings that have no recorded end, for example because the machine crashed."""
        folder = self._settings.recording.folder
        interrupted = await run_in_daemon_thread(_find_interrupted, Path(folder)) if folder else []
        if interrupted:
            from palaver.recording.file_repair import start_repair

            names = [recording.name for recording in interrupted]
            log.info("finishing interrupted recordings", extra={"recordings": names})
            # Without a new process, the files remain incomplete but playable.
            with contextlib.suppress(OSError):
                await (await start_repair(interrupted)).wait()

    async def _watch_rooms(self) -> None:
        while True:
            await next_tick(CHECK_SECONDS)
            self._update_recorders()

    def _update_recorders(self) -> None:  # noqa: PLR0912
        """Start missing recorders, and stop recorders whose room is closed or should no longer be recorded.

        Leave the recorders of rooms that have moved to `_stop_after_moved_recording`. Start no recorder while this node drains,
        or beyond its capacity.
        Do nothing while it recovers from a stall: other nodes may own and record its rooms by then.
        """
        may_read = self._gateway.table.may_read
        if may_read is not None and not may_read():
            return
        self._watch.check(self._waiting, self._started_at)
        beginning = self._tasks.keys() - self._started_at.keys()
        self._waiting = {id: reason for id, reason in self._waiting.items() if id in beginning}
        sessions = self._sessions
        wanted = {
            requested_id(room): room
            for room in sessions.features.rooms_with[RecordingState].values()
            if requested_id(room)
        }
        for id in wanted.keys() & self._tasks.keys():
            self._rooms[id] = wanted[id]  # a room that has moved away and back is a new object
        for id in self._processes.keys() - wanted.keys():
            if not self._rooms[id].has_moved:
                _send_signal(self._processes[id], signal.SIGINT)
        if self._is_draining():
            return
        now = sessions.now()
        # Not `lost_at` of the session: after the loss of a machine, that time is up to half a minute in the future.
        self._disconnected_at = {
            id: self._disconnected_at.get(id, now)
            for id, room in wanted.items()
            if recorders_of(room) and not _connected_recorders(room)
        }
        for id in sorted(wanted.keys() - self._tasks.keys()):  # an id begins with its time, so the oldest comes first
            room = wanted[id]
            recording = room.part(RecordingState)
            recorders = _connected_recorders(room)
            may_reconnect = id in self._disconnected_at and now - self._disconnected_at[id] <= RECONNECT_SECONDS
            if may_reconnect or any(WANTS_REPLACEMENT not in recorder.attributes for recorder in recorders):
                continue
            if recording.mix is not None and recording.mix.state == "starting" and not room.participants:
                continue  # a recorder would give up on a room that waits for its first participant
            if reason := self._refusal_reason(id):
                if not recorders:  # the end must not be announced while a recorder still records
                    log.warning("a room cannot be recorded", extra={"room": room.id, "recording": id, "why": reason})
                    self._failures.pop(id, None)
                    recording.fail(reason)
                    sessions.deliver_all()
            elif not (reason := self._why_no_capacity(is_new=False)):
                self._rooms[id], self._started_at[id] = room, now
                self._tasks[id] = asyncio.create_task(self._record(room.id, id), name=f"recording {id}")
            elif not recorders:
                self._waiting[id] = reason
                if recording.status is not None and not recording.status.parts:
                    self._tasks[id] = asyncio.create_task(self._begin_part(id), name=f"part of recording {id}")

    async def _begin_part(self, id: str) -> None:
        """Begin the first part of a recording that has to wait, because gaps are counted from the beginning of that part."""
        try:
            with contextlib.suppress(OSError):  # the recorder's start reports the error
                await self.mixes.store(id)
        finally:
            del self._tasks[id]
            self._rooms.pop(id, None)

    def _refusal_reason(self, id: str) -> str:
        """Return why this node cannot start a recorder for the recording `id`, or an empty string if it can."""
        if not self._settings.recording.folder:
            return "recording is not available on the node that now owns the room"
        if self._failures.get(id, 0) >= MAX_FAILURES:
            return "the recorder is not running"
        return self.why_no_recording()

    async def _record(self, room: str, id: str) -> None:
        try:
            began = time.monotonic()
            reason = await self._run_recorder(room, id)
            index = await on_disk(
                self._settings.recording.folder, read_index, Path(self._settings.recording.folder) / id
            )
            for message in index.get("missing", ()):
                log.warning("a recording is incomplete", extra={"room": room, "recording": id, "why": message})
            if not self._is_wanted(room, id):
                self._failures.pop(id, None)
                return
            log.warning("a recorder has ended unexpectedly", extra={"recording": id, "why": reason})
            was_stable = time.monotonic() - began > STABLE_SECONDS
            self._failures[id] = 1 if was_stable else self._failures.get(id, 0) + 1
            await asyncio.sleep(RESTART_DELAY_SECONDS)
        finally:
            del self._tasks[id], self._rooms[id], self._started_at[id]

    async def _run_recorder(self, room: str, id: str) -> str:
        """Run a recorder process until it exits. Return the last line of its stderr, its exit code, or why it did not start."""
        status = self._rooms[id].part(RecordingState).status
        needs_video = status is None or status.needs_video
        try:
            await self.mixes.store(id)
            # Not a pipe, because the recorder can outlive this process, and then nobody would read it.
            with await on_disk(
                self._settings.recording.folder, lambda: tempfile.TemporaryFile(dir=self._settings.recording.folder)
            ) as stderr:
                process = self._processes[id] = await self._start(room, id, stderr, needs_video=needs_video)
                CHILDREN.add(process, is_background=False)
                log.info("recording", extra={"room": room, "recording": id, "pid": process.pid})
                watch = asyncio.create_task(self._stop_after_moved_recording(id), name=f"owner of recording {id}")
                try:
                    code = await process.wait()
                finally:
                    del self._processes[id]
                    await cancel_and_wait(watch)
                stderr.seek(0)
                return _exit_reason(await on_disk(self._settings.recording.folder, stderr.read), code)
        except OSError as error:
            return error.strerror or str(error)

    async def _stop_after_moved_recording(self, id: str) -> None:
        """End a recorder process once its room has moved to another node and no longer requests the recording there."""
        process = self._processes[id]
        while True:
            await asyncio.sleep(OWNER_CHECK_SECONDS)
            room = self._rooms[id]
            if room.has_moved and not await is_requested_at_owner(self._administer, room.id, id):
                # Not SIGINT: in a partition the answer may be wrong, and the recorder would end a recording that is requested.
                _send_signal(process, signal.SIGUSR1)

    def _is_wanted(self, room: str, id: str) -> bool:
        found = self._sessions.rooms.get(room)
        return found is not None and requested_id(found) == id

    async def _start(self, room: str, id: str, stderr: IO[bytes], *, needs_video: bool) -> Process:
        settings = self._settings
        token = mint_for_room(settings.auth, id, room, time.time(), hidden=True, recorder=True)
        certificate = self._gateway.certificate_file
        trust = ("--certificate", certificate) if certificate else ()
        variables = {
            "PALAVER_TOKEN": token,
            "no_proxy": "*",  # a recorder only connects to nodes
        }
        host, port = self._gateway.local_listener().getsockname()
        return await self._start_python(
            *("-m", "palaver", "record", "--for-node", *(() if needs_video else ("--no-video",))),
            *("--room", room, "--to", str(Path(settings.recording.folder) / id)),
            *("--url", f"ws://{host}:{port}{settings.gateway.path}", *trust),
            variables=variables,
            stderr=stderr,
        )

    async def _start_python(self, *arguments: str, variables: Mapping[str, str], stderr: IO[bytes] | int) -> Process:
        """Start a Python process that keeps the node's private port open. Raise OSError.

        After a crash of the node, another program could otherwise take the port and get a recorder's token there.
        """
        # The listener stays open as an unread message in the process's stdin. With `pass_fds`, uvloop calls setuid, which the
        # systemd unit forbids. The listener cannot be stdin itself, because libuv would make it blocking for the node, too.
        sender, stdin = socket.socketpair()
        with sender, stdin:
            socket.send_fds(sender, [b"\n"], [self._gateway.local_listener().fileno()])
            return await asyncio.create_subprocess_exec(
                *(sys.executable, *arguments),
                env={**os.environ, **variables},
                stdin=stdin.fileno(),
                stdout=DEVNULL,
                stderr=stderr,
                # Ctrl-C in a terminal must only reach the node, which stops its recorders itself.
                start_new_session=True,
            )

    def request_replacements(self) -> None:
        """Signal the recorder processes to ask their rooms' next owners for a replacement, because this node is about to stop."""
        for process in self._processes.values():
            _send_signal(process, signal.SIGTERM)

    async def wait_for_replacements(self) -> None:
        """Wait until other nodes have replaced the recorders of rooms that have moved, for at most REPLACEMENT_SECONDS."""
        if tasks := [self._tasks[id] for id in self._processes if self._rooms[id].has_moved]:
            await asyncio.wait(tasks, timeout=REPLACEMENT_SECONDS)

    async def close(self) -> None:
        """Signal the recorders to finish their files and exit, and wait up to CLOSE_SECONDS.

        The recordings stay active, so the next owner of each room starts a new recorder.
        """
        tasks, processes = [*self._tasks.values()], [*self._processes.values()]
        await self._watch.close()
        await self.mixes.close()
        await cancel_and_wait(*tasks)
        for process in processes:
            _send_signal(process, signal.SIGUSR1)
        if processes:
            exits = asyncio.gather(*(process.wait() for process in processes))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CLOSE_SECONDS):
                    await exits


def _find_interrupted(folder: Path) -> list[Path]:
    """Return the folders of recordings whose index file has no end time. Some may still run: recorders can outlive a node."""
    folders = (index.parent for index in folder.glob("*/recording.json"))
    return [recording for recording in folders if (index := read_index(recording)) and not index.get("ended")]


def missing_packages(settings: RecordingSettings) -> str:
    """Return which packages this installation lacks for these settings, and how to get them, or an empty string."""
    if settings.folder and (missing := [name for name in ("aioice", "aiortc", "av") if find_spec(name) is None]):
        return (
            f"recording.folder needs {', '.join(missing)}: install them, or build the image with --build-arg WITHOUT="
        )
    return why_no_upload() if settings.s3_bucket or settings.s3_allowed_endpoints else ""


def _storage_problem(settings: RecordingSettings) -> str:
    """Return the reason why recordings cannot be stored, or an empty string."""
    if not (folder := settings.folder):
        return ""
    if problem := missing_packages(settings):  # a reload has changed the settings
        return problem
    try:
        create_private_folder(Path(folder))
        free = shutil.disk_usage(folder).free
    except OSError as error:
        return f"recording.folder cannot be used ({error.strerror})"
    if not os.access(folder, os.W_OK | os.X_OK):
        return "recording.folder is not writable"
    if free < MIN_FREE_BYTES:
        return f"the disk of recording.folder is full ({free // 1_000_000} MB free)"
    return ""


def _exit_reason(stderr: bytes, code: int) -> str:
    """Return the last line that a process has written to stderr, or else its exit code."""
    lines = stderr.decode(errors="replace").split("\n")
    return next((line for line in reversed(lines) if line.strip()), f"exit code {code}")


def _send_signal(process: Process, number: signal.Signals) -> None:
    if process.returncode is None:
        process.send_signal(number)


def _needs_recorder_soon(room: Room, now: float) -> bool:
    status = room.part(RecordingState).status
    # An empty room may stay empty for hours, but usually gets its first participant at once.
    is_in_use = bool(room.participants) or (status is not None and now - status.started < STARTING_SECONDS)
    return bool(requested_id(room)) and is_in_use and not _connected_recorders(room)


def _connected_recorders(room: Room) -> list[Participant]:
    recorders = (room.participants[peer] for peer in recorders_of(room))
    return [recorder for recorder in recorders if recorder.session.sink is not None]
