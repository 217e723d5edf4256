"""Status of a node's recordings, from the request to the final event. The status is a `Mix`, even without a mixed file.

A recording has one *part* for each disk on which a recorder has run. While the room is recorded, the status with its parts
is in the room's replicated state. A node also stores the status in the folder of its part, because a recording outlives its room
and must survive a restart of the node. While a recording has no part, the room's owner stores the status without one. If no
recorder ever runs on that disk, the folder becomes an empty part. After the end of the recording:

1. Each node does the steps that the `PartLife` of its part selects, once no recorder holds LOCK_FILE. That lock selects one node
   if several share the disk.
2. Each node asks all others for their status, until one has the final status.
3. When all parts are done, the node with the lowest part id announces the result. It does so only after the nodes of all parts
   have answered in one round, since an absent one may have announced the result, and after a node has seen the end, since only
   that node knows all parts. After `recording.part_wait_seconds`, the node continues without the absent ones.
4. A node that returns after that adds its part to the newest final status, and announces the result again.

A retry by the operator begins these steps again, with a greater `Mix.retries`. A final status with a smaller one is outdated.
"""

import asyncio
import contextlib
import json
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator
from copy import copy
from pathlib import Path
from typing import Final

from msgspec import Struct

from palaver.admin import AdminResponse
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, decode_response
from palaver.base.storage.disk_threads import on_disk, read_disk
from palaver.base.tasks import TaskSet, cancel_and_wait, run_in_daemon_thread, run_independently
from palaver.base.ticks import next_tick
from palaver.features.recording.state import RecordingState, requested_id
from palaver.protocol.errors import ProtocolError
from palaver.protocol.mixes import Mix, RecordingPart
from palaver.protocol.object_store import S3Store, store_problem
from palaver.protocol.webhooks import EventName
from palaver.recording import part_folder, retention
from palaver.recording.eraser import DetachedPart, RecordingEraser, is_folder_name
from palaver.recording.lifecycle import PartLife, Step, StepFailed, why_no_retry
from palaver.recording.part_processor import PartProcessor, cause_of
from palaver.recording.recording_result import final_status, reopened_status
from palaver.recording.upload_scheduler import STORE_FAILS, UPLOAD_WAITS, why_no_upload
from palaver.records.replicated_store import ReplicatedEntryStore
from palaver.rooms.observer import RoomChangeEvent
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 0.5
"""Interval at which the end of each recording is checked, in seconds."""
MAX_POLL_SECONDS: Final = 4.0
"""Upper limit of the interval at which other nodes are asked for their parts, in seconds. Their work may take hours."""
JOIN_SECONDS: Final = 10.0
"""Time that a starting node leaves its unfinished mixes alone, in seconds. Until the node has found its cluster, a room that
another node still records seems to be closed."""
ACCEPT_SECONDS: Final = 2.0
"""Maximum time for which the reply to a new recording waits for a disk that hangs, in seconds."""
MAX_FINISHED: Final = 1000
"""Number of finished recordings that a node lists. Older ones keep their files."""
SWEEP_SECONDS: Final = 30.0
"""Minimum interval at which the disk is searched for recordings whose retention time is over, in seconds."""
SWEEP_CPU_SHARE: Final = 0.002
"""Share of a core that the searches may take. With many recordings, their interval grows."""
FAILURE_REPORT_SECONDS: Final = 3600.0
"""Time for which a failed recording stays in the node's health report, in seconds."""
SAVE_FAILED: Final = "the status cannot be stored"


async def is_requested_at_owner(
    administer: Callable[[AdminRequest], Awaitable[AdminResponse]], room: str, id: str
) -> bool:
    """Ask a room's owner whether the room requests the recording `id`. Return True if the owner does not answer."""
    response = await administer(AdminRequest("getRoom", {"room": room}, {}))
    if response.status == 200:
        return bool(json.loads(response.body).get("recording") == id)
    return response.status != 404


class RecordingCluster(Struct, frozen=True):
    """Place of a node among the nodes that may have parts of its recordings."""

    name: str = ""
    ask_others: Callable[[bytes], Awaitable[list[AdminResponse | None]]] | None = None
    has_other_disks: bool = False
    """Whether a recording can continue on another machine."""


ALONE: Final = RecordingCluster()


class PartReport(Struct):
    """One node's knowledge of a recording."""

    mix: Mix
    part: str = ""
    """Id of the part on the node's disk, if any."""
    is_requested: bool = False
    """Whether the node owns the room, and the room is still recorded."""
    obstacle: str = ""
    """Reason why a retry cannot repeat the part. Only `MixManager.inspect` sets this field and the next."""
    lacks_store: bool = False
    """Whether a store in the retry's request removes the obstacle."""


class CurrentProblem(Struct, frozen=True):
    """Problem of one recording, for the node's health report."""

    id: str
    message: str
    store_error: str = ""
    """Error of the recording's store, if the recording has no other problem."""
    requested: S3Store | None = None
    """Store that has the error. None stands for the store of the settings."""


class _Recording(Struct, eq=False):
    mix: Mix
    folder: Path
    """Folder of the recording, remembered because a reload can change `recording.folder`."""
    part: str = ""
    room: Room | None = None
    """Room of this node that still requests the recording."""
    task: asyncio.Task[None] | None = None
    acceptance: asyncio.Task[None] | None = None
    """Task that stores the status ahead of the first recorder. All later writes wait for this task."""
    save_problem: str = ""
    """Logged reason why the status cannot be stored, until a write succeeds."""


class MixManager:
    """Tracker of this node's recordings. Keep `run` running as a task while the node serves, then call `close`."""

    def __init__(
        self,
        settings: LiveSettings,
        sessions: SessionManager,
        administer: Callable[[AdminRequest], Awaitable[AdminResponse]],
        has_recorder: Callable[[str], bool],
        *,
        cluster: RecordingCluster = ALONE,
        records: ReplicatedEntryStore | None = None,
        interrupted_id: Callable[[str], str] = lambda room: "",
    ) -> None:
        """Create a manager that has not read the disk yet.

        `administer` executes an admin operation at a room's owner. `has_recorder(id)` says whether this node runs one. `records`
        replicates deletions. `interrupted_id(room)` returns the id of the recording that continues if a closed room reopens.
        """
        self.cluster = cluster
        self._interrupted_id = interrupted_id
        self._settings = settings
        self.sessions = sessions
        self.administer = administer
        self._has_recorder = has_recorder
        self._processor = PartProcessor(settings)
        self.uploads = self._processor.uploads
        self._recordings: dict[str, _Recording] = {}
        self._tasks = TaskSet(lambda name, error: log.error("a task has failed", exc_info=error, extra={"task": name}))
        self._is_closed = False
        self._has_loaded = asyncio.Event()
        self.eraser = RecordingEraser(settings, self._tasks, self._detach, self._recordings.keys(), records)
        self.disk_use = retention.DiskUse()
        self.part_operation = Operation("GET", "/parts/{id}", "getRecordingPart", "", self._report, PartReport | None)
        """Operation with which other nodes ask for this node's part of a recording."""

    async def run(self) -> None:
        """Load the recordings that are stored on the disk, resume the unfinished ones, and follow the rooms."""

        async def load() -> None:
            try:
                await self._load_stored()
            finally:
                self._has_loaded.set()

        async def after_loading(job: Callable[[], Awaitable[None]]) -> None:
            await self._has_loaded.wait()
            await job()

        await run_independently(
            {
                "stored recordings": load,
                "retention of recordings": lambda: after_loading(self._sweep_repeatedly),
                "deleted recordings": lambda: after_loading(self.eraser.run),
                "recordings of rooms": lambda: after_loading(self._follow_rooms),
            }
        )

    async def _load_stored(self) -> None:
        if root := self._settings.recording.folder:
            for mix in await run_in_daemon_thread(part_folder.read_statuses, Path(root), MAX_FINISHED):
                if mix.id not in self._recordings:
                    recording = self._recordings[mix.id] = _Recording(mix, self.folder_of(mix.id))
                    if not mix.is_final:
                        mix.problem = ""
                        self._follow(recording, JOIN_SECONDS if self._settings.tree.cluster.enabled else 0)

    async def _follow_rooms(self) -> None:
        while True:
            self._update()
            await next_tick(CHECK_SECONDS)

    async def _sweep_repeatedly(self) -> None:
        def sweep() -> float:
            began = time.thread_time()
            self.disk_use = retention.sweep(self._settings.recording, time.time(), MAX_FINISHED)
            return time.thread_time() - began

        while True:
            cpu_seconds = 0.0
            if self._settings.recording.folder:
                cpu_seconds = await run_in_daemon_thread(sweep)  # may take long on a healthy disk
            else:
                self.disk_use = retention.DiskUse()
            await asyncio.sleep(max(SWEEP_SECONDS, cpu_seconds / SWEEP_CPU_SHARE))

    async def close(self) -> None:
        """Stop all mixers and uploaders. The next start of the node continues their work."""
        self._is_closed = True
        await cancel_and_wait(*self._tasks)
        self._update()
        for recording in [*self._recordings.values()]:
            mix = recording.mix
            await _wait_for_acceptance(recording)
            if recording.part and mix.state == "mixing":  # other nodes may not know of the end yet
                with contextlib.suppress(OSError):
                    await self._save(recording)

    def current(self) -> list[Mix]:
        self._update()
        return [recording.mix for recording in self._recordings.values()]

    def problems(self) -> Iterator[CurrentProblem]:
        """Yield the problem of each recording that has one, or has failed recently."""
        self._update()
        for id, recording in self._recordings.items():
            mix = recording.mix
            if mix.problem.startswith((STORE_FAILS, UPLOAD_WAITS)):
                room = recording.room
                requested = (
                    self._processor.requested_stores.get(id) if room is None else room.part(RecordingState).store
                )
                yield CurrentProblem(id, mix.problem, mix.problem.partition(": ")[2], requested)
            elif mix.problem:
                yield CurrentProblem(id, mix.problem)
            elif mix.state == "failed" and time.time() - mix.ended < FAILURE_REPORT_SECONDS:
                yield CurrentProblem(id, mix.error)

    def begin(self, mix: Mix) -> None:
        """Announce a recording that a room of this node has just requested."""
        self._announce(mix)
        self._update()

    async def wait_until_stored(self, id: str) -> None:
        """Wait until a restart of this node would find a requested recording, for at most ACCEPT_SECONDS."""
        if (recording := self._recordings.get(id)) is not None:
            await _wait_for_acceptance(recording, ACCEPT_SECONDS)

    async def store(self, id: str) -> None:
        """Add this node's part to a recording and store the status, before this node starts a recorder. Raise OSError."""
        self._update()
        if (recording := self._recordings.get(id)) is None or (room := recording.room) is None:
            return
        folder, store = self.folder_of(id), room.part(RecordingState).store
        await _wait_for_acceptance(recording)
        recording.folder, recording.part = folder, await on_disk(folder, part_folder.part_id, folder)
        part = self._own_part(recording)
        # A node that was cut off may have processed its part already, which further files make outdated.
        pending = RecordingPart(part.id, part.number, part.node, "pending", part.started, time.time())
        room.part(RecordingState).merge_parts(recording.mix, [pending])
        if store is not None:
            await on_disk(folder, part_folder.write_store, folder, store)
        await on_disk(folder, part_folder.write_status, folder, copy(recording.mix))

    # --- requests of the operator about finished recordings ---

    def check_store(self, store: S3Store) -> None:
        """Raise ProtocolError if a request must not name a store."""
        if problem := why_no_upload() or store_problem(store, self._settings.recording):
            raise ProtocolError("invalid_params", problem, path="$.s3")

    async def inspect(self, id: str) -> PartReport | None:
        """Return what this node knows of a recording, also of one that it no longer lists. Raise OSError."""
        if (recording := await self._load(id)) is None:
            return None
        mix, folder, report = recording.mix, recording.folder, PartReport(recording.mix, recording.part)
        if recording.part and mix.is_final:
            part = self._own_part(recording)
            report.obstacle = why_no_retry(
                mix, part, await read_disk(folder, part_folder.list_files, folder, mix, part)
            )
            # Release 0.4.0 deleted the credentials of a failed upload.
            if not report.obstacle and mix.has_store and not self._settings.recording.s3_bucket:
                report.lacks_store = await read_disk(folder, part_folder.read_store, folder) is None
                report.obstacle = "the recording's store is no longer known: pass s3" if report.lacks_store else ""
        return report

    async def reopen(self, id: str, retries: int, parts: Collection[str], now: float, store: S3Store | None) -> str:
        """Begin the retry number `retries` of a recording for some of its parts. Return this node's part id. Raise OSError."""
        if (recording := await self._load(id)) is None or not recording.part:
            self._forget(id)
            return ""
        if recording.mix.retries >= retries:  # two requests at once
            return recording.part
        mix = reopened_status(recording.mix, retries, parts, now)
        new_store = store if recording.part in parts else None
        while not await on_disk(recording.folder, part_folder.try_reopen, recording.folder, copy(mix), new_store):  # noqa: ASYNC110
            await asyncio.sleep(CHECK_SECONDS)
        recording.mix, self._recordings[id] = mix, recording
        if recording.part == min(parts):
            self._announce(mix)
        self._follow(recording)
        return recording.part

    async def _detach(self, id: str) -> DetachedPart | None:
        """End all work on a deleted recording, and stop listing it. Return its part on this disk, if any. Raise OSError."""
        await self._has_loaded.wait()
        if (recording := await self._load(id)) is None:
            return None
        # A node that was absent at the deletion may still record.
        while not recording.mix.is_final and (await self._is_requested(recording) or self._has_recorder(id)):  # noqa: ASYNC110
            await asyncio.sleep(CHECK_SECONDS)
        if recording.task is not None and recording.mix.is_final:
            # The final event precedes the stored status, and cancelling the task would not stop the thread that writes it.
            await asyncio.wait([recording.task], timeout=MAX_POLL_SECONDS)
        await cancel_and_wait(recording.task)
        self._forget(id)
        return DetachedPart(recording.part, recording.mix, recording.folder) if recording.part else None

    async def _load(self, id: str) -> _Recording | None:
        self._update()
        recording = self._recordings.get(id)
        if recording is None and self._settings.recording.folder and is_folder_name(id):
            mix = await read_disk(self._settings.recording.folder, part_folder.read_status, self.folder_of(id))
            recording = _Recording(mix, self.folder_of(id)) if mix is not None and mix.id == id else None
        if recording is not None:
            await self._find_part(recording)
        return recording

    def _forget(self, id: str) -> None:
        if (recording := self._recordings.pop(id, None)) is not None and recording.task is not None:
            recording.task.cancel()

    # --- while the room is recorded ---

    def _update(self) -> None:
        """Pick up the recordings of new rooms, and advance those whose recorder has joined or which have ended."""
        for room in self.sessions.features.rooms_with[RecordingState].values():
            if (mix := room.part(RecordingState).status) is not None:
                self._track(room, mix)
        for id, recording in self._recordings.items():
            mix, owned = recording.mix, recording.room
            if owned is None:
                continue
            if owned.has_moved:
                recording.room, mix.problem = None, ""
            elif self.sessions.rooms.get(owned.id) is not owned or requested_id(owned) != id:
                recording.room, mix.problem = None, ""
                mix.state, mix.stopped = "mixing", time.time()
                self._announce(mix)

    def _track(self, room: Room, mix: Mix) -> None:
        recording = self._recordings.get(mix.id)
        if recording is None:
            recording = self._recordings[mix.id] = _Recording(mix, self.folder_of(mix.id))
        if recording.room is not room or recording.mix is not mix:
            recording.mix, recording.room = mix, room
            if not (mix.parts or recording.acceptance) and self._settings.recording.folder:
                recording.acceptance = asyncio.create_task(self._accept(recording), name=f"status of {mix.id}")
            self._follow(recording)
        if room.part(RecordingState).refresh(mix):
            self._announce(mix)

    async def _accept(self, recording: _Recording) -> None:
        """Store a recording that has no part yet, so that this node sends the final event even after a crash.

        The status lists no part for this disk, because the first recorder may run elsewhere, and must get the first part.
        """
        try:
            recording.part = await on_disk(recording.folder, part_folder.accept, recording.folder, copy(recording.mix))
        except OSError as error:
            _log_save_problem(recording, f"{SAVE_FAILED}: {error.strerror}")

    def _follow(self, recording: _Recording, delay: float = 0) -> None:
        if recording.task is not None:
            recording.task.cancel()  # the room is back, so any work after its supposed end is void
        if not self._is_closed:
            recording.task = self._tasks.start(self._finish(recording, delay), f"mix {recording.mix.id}")

    def folder_of(self, id: str) -> Path:
        return Path(self._settings.recording.folder, id).absolute()

    async def _is_requested(self, recording: _Recording) -> bool:
        mix = recording.mix
        if recording.room is not None or mix.stopped:
            return recording.room is not None
        # In this order, because a room ends the interruption when it opens.
        return self._interrupted_id(mix.room) == mix.id or await is_requested_at_owner(
            self.administer, mix.room, mix.id
        )

    # --- this node's part ---

    async def _finish(self, recording: _Recording, delay: float) -> None:
        """Wait `delay` seconds and for the end of a recording, and bring the recording to a final state."""
        mix = recording.mix
        await _wait_for_acceptance(recording)
        await self._find_part(recording)
        await asyncio.sleep(delay)
        while await self._is_requested(recording) or self._has_recorder(mix.id):  # noqa: ASYNC110 (other nodes)
            await asyncio.sleep(CHECK_SECONDS)
        await self._find_part(recording)  # a node that shares the disk may have made the folder since
        if not recording.part and not mix.stopped:  # the nodes that have the files report the result
            del self._recordings[mix.id]
            return
        mix.state = "mixing"
        await self._exchange(recording)
        if recording.part:
            await self._finish_part(recording)
        else:
            recording.mix = await self._wait_for_result(recording) or self._announce_result(mix)
        finished = sorted((other.mix.ended, id) for id, other in self._recordings.items() if other.mix.is_final)
        for _, old in finished[:-MAX_FINISHED]:
            del self._recordings[old]

    async def _find_part(self, recording: _Recording) -> None:
        with contextlib.suppress(OSError):  # the part then counts as lost
            if not recording.part and await on_disk(
                recording.folder, (recording.folder / part_folder.STATUS_FILE).exists
            ):
                recording.part = await on_disk(recording.folder, part_folder.part_id, recording.folder)

    def _own_part(self, recording: _Recording) -> RecordingPart:
        """Return a copy of the entry of this node's part, or a new entry if the status has none."""
        mix, now = recording.mix, time.time()
        # A status of release 0.3.0 has no parts, and a second part with the number 1 would overwrite the first in the store.
        number = max(len(mix.parts), mix.state != "starting") + 1
        new = RecordingPart(recording.part, number, self.cluster.name, "pending", now, 0.0)
        return next((copy(part) for part in mix.parts if part.id == recording.part), new)

    @contextlib.asynccontextmanager
    async def _locked(self, recording: _Recording) -> AsyncIterator[None]:
        """Wait until no recorder and no other node uses the folder, and keep them out during the block."""
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(OSError):  # a folder that is gone or broken fails the work in the block
                lock = stack.enter_context(await on_disk(recording.folder, part_folder.open_lock, recording.folder))
                while not await on_disk(recording.folder, part_folder.try_lock, lock):  # noqa: ASYNC110 (other processes)
                    await asyncio.sleep(CHECK_SECONDS)
            yield

    async def _finish_part(self, recording: _Recording) -> None:
        """Do the steps of this node's part, as far as no earlier start or node on the same disk has done them."""
        async with self._locked(recording):
            stored = await self._read(recording)
            life = PartLife(recording.mix, self._own_part(recording))
            index = await on_disk(recording.folder, part_folder.read_index, recording.folder)
            if not (recording.mix.parts or index):
                life.part.number = 1  # no recorder has run, so the part has no objects that could replace others
            if stored is None:
                await self._do_steps(recording, life)
        final = await self._wait_for_result(recording)
        async with self._locked(recording):
            stored = await self._read(recording)
            recording.mix = life.mix = self._conclude(recording, stored or final)
            if recording.mix != stored:
                life.succeed(Step.CONCLUDE)
                await self._do_steps(recording, life)
        await on_disk(recording.folder, retention.dispose, recording.folder, self._settings.recording, time.time())

    async def _do_steps(self, recording: _Recording, life: PartLife) -> None:
        """Do the steps that a part's state machine selects, until the next one needs the other nodes or none is left."""
        while (step := life.next_step(time.monotonic())) not in (Step.RECORD, Step.CONCLUDE, Step.DONE):
            if step is Step.WAIT:
                await asyncio.sleep(life.resume_at - time.monotonic())
                continue
            try:
                await self._do_step(step, recording, life.part)
            except StepFailed as failure:
                life.fail(step, failure, time.monotonic(), self._settings.recording.upload_seconds)
            except (OSError, ValueError, KeyError) as error:
                subject = SAVE_FAILED if step is Step.SAVE else "the recording cannot be processed"
                failed = StepFailed(f"{subject}: {getattr(error, 'strerror', error)}", cause_of(error))
                if step is Step.SAVE:
                    _log_save_problem(recording, str(failed))
                life.fail(step, failed, time.monotonic(), self._settings.recording.upload_seconds)
            else:
                life.succeed(step)
            if life.part.state == "failed" and not life.problem:
                life.mix.problem = ""  # without an event, which would say that the problem is over
            # The free space in brackets changes all the time, and is worth no event.
            if not life.mix.is_final and life.problem.partition(" (")[0] != life.mix.problem.partition(" (")[0]:
                self._set_problem(life.mix, life.problem)

    async def _do_step(self, step: Step, recording: _Recording, part: RecordingPart) -> None:
        mix, folder = recording.mix, recording.folder
        if step is Step.REPAIR:
            part.node = self.cluster.name
            await self._processor.repair(folder)
        elif step is Step.MIX:
            await self._processor.prepare(mix, part, folder)
        elif step is Step.UPLOAD:
            part.objects = []
            sources = await on_disk(folder, part_folder.media_files, folder)
            if part.path or (sources and not mix.is_egress):
                await self._processor.upload(mix, part, folder, lambda problem: self._set_problem(mix, problem))
        elif mix.is_final:
            await self._write(recording)
        else:
            if part not in mix.parts:
                part.updated = max(time.time(), part.updated + 0.001)  # the clock of another node may be ahead
                mix.merge_parts([copy(part)])
            await self._save(recording)

    async def _read(self, recording: _Recording) -> Mix | None:
        """Merge the stored status into the recording. Return the stored status if it is final and not outdated."""
        stored = await on_disk(recording.folder, part_folder.read_status, recording.folder)
        if stored is None or (stored.is_final and stored.retries < recording.mix.retries):
            return None
        _learn(recording.mix, stored)
        return stored if stored.is_final else None

    async def _save(self, recording: _Recording) -> None:
        """Store the status, merged with the stored one, unless that is final. Raise OSError."""
        if await self._read(recording) is None:
            await self._write(recording)

    async def _write(self, recording: _Recording) -> None:
        await asyncio.shield(on_disk(recording.folder, part_folder.write_status, recording.folder, copy(recording.mix)))
        recording.save_problem = ""

    # --- the result of all parts ---

    def _report(self, call: OperationCall) -> PartReport | None:
        self._update()
        recording = self._recordings.get(call.path["id"])
        return None if recording is None else PartReport(recording.mix, recording.part, recording.room is not None)

    async def _exchange(self, recording: _Recording) -> list[PartReport]:
        """Ask the other nodes about a recording, merge what they know, and return the reports of those that know it."""
        request = AdminRequest(self.part_operation.id, {"id": recording.mix.id}, {}).encode()
        responses = [] if self.cluster.ask_others is None else await self.cluster.ask_others(request)
        reports = [report for response in responses if (report := decode_response(response, PartReport)) is not None]
        for report in reports:
            if not report.mix.is_final:  # a final status may list this node's part as lost
                _learn(recording.mix, report.mix)
        return reports

    async def _wait_for_result(self, recording: _Recording) -> Mix | None:
        """Return the final status of another node, or None when this node has to announce the result."""
        mix, complete_at, pause = recording.mix, time.monotonic(), CHECK_SECONDS
        while True:
            answers = await self._exchange(recording)
            # A node with an outdated final status has missed the retry, and neither works nor announces.
            reports = [report for report in answers if not report.mix.is_final or report.mix.retries >= mix.retries]
            if finals := [report.mix for report in reports if report.mix.is_final]:
                return min(finals, key=lambda final: (final.egress is None, -final.ended))  # see `_conclude`
            present = {recording.part, *(report.part for report in reports)} - {""}
            idle = {report.part for report in answers} - {part.id for part in mix.parts if part.state == "pending"}
            absent = [part.node for part in mix.parts if part.id not in present | idle]
            is_requested = any(report.is_requested for report in reports)
            is_complete = is_requested or (
                not absent and bool(mix.stopped or mix.retries or not self.cluster.has_other_disks)
            )
            if is_complete:
                complete_at = time.monotonic()
            waited = time.monotonic() - complete_at
            is_done = not is_requested and present <= {part.id for part in mix.parts if part.state != "pending"}
            if is_done and recording.part == min(present, default=""):
                if is_complete or waited >= self._settings.recording.part_wait_seconds:
                    return None
                if waited >= MAX_POLL_SECONDS:
                    self._set_problem(mix, f"the result waits for {', '.join(absent) or 'the last node of the room'}")
            await asyncio.sleep(pause)
            pause = min(1.2 * pause, MAX_POLL_SECONDS)

    def _conclude(self, recording: _Recording, final: Mix | None) -> Mix:
        """Announce the final status, or adopt that of another node. Correct and announce one that lists this part as lost."""
        if final is None:
            return self._announce_result(recording.mix)
        own = self._own_part(recording)
        is_listed = own in final.parts or any(part.id == own.id and part.objects for part in final.parts)
        if is_listed or own.state == "pending":
            return final
        log.warning("a part of a recording is finished after the final event", extra={"file": own.path})
        corrected = copy(final)
        corrected.merge_parts([own])
        corrected.error = recording.mix.error
        if own.state == "aborted" and not own.objects and all(part.id != own.id for part in final.parts):
            return final_status(corrected, time.time())  # an empty part that nobody has missed is no news
        return self._announce_result(corrected)

    # --- events ---

    def _announce_result(self, unfinished: Mix) -> Mix:
        mix = final_status(unfinished, time.time())
        details = {"room": mix.room, "recording": mix.id, "state": mix.state, "file": mix.path, "why": mix.error}
        level = logging.WARNING if mix.state == "failed" else logging.INFO
        log.log(level, "a recording is finished" if mix.layout == "none" else "a mix has ended", extra=details)
        self._observe("recording_finished" if mix.layout == "none" else "mix_updated", mix)
        return mix

    def _set_problem(self, mix: Mix, problem: str) -> None:
        if problem != mix.problem:
            mix.problem = problem
            if problem and not problem.startswith(SAVE_FAILED):  # the failed write has logged its cause
                _log_problem(mix, problem)
            self._observe("recording_problem", mix, problem)
            self._announce(mix)

    def _announce(self, mix: Mix) -> None:
        mix.updated = time.time()
        if mix.layout != "none":
            self._observe("mix_updated", mix)

    def _observe(self, name: EventName, mix: Mix, reason: str = "") -> None:
        # Independent of the room, which may be closed long before the file is complete.
        self.sessions.observe(RoomChangeEvent(name, mix.room, 0, reason=reason, details=copy(mix), is_independent=True))


async def _wait_for_acceptance(recording: _Recording, seconds: float | None = None) -> None:
    if recording.acceptance is not None and not recording.acceptance.done():
        await asyncio.wait([recording.acceptance], timeout=seconds)


def _log_problem(mix: Mix, problem: str) -> None:
    log.warning("a recording has a problem", extra={"room": mix.room, "recording": mix.id, "why": problem})


def _log_save_problem(recording: _Recording, problem: str) -> None:
    if problem != recording.save_problem:
        recording.save_problem = problem
        _log_problem(recording.mix, problem)


def _learn(mix: Mix, other: Mix) -> None:
    mix.merge_parts(other.parts)
    mix.stopped, mix.error = mix.stopped or other.stopped, mix.error or other.error
    mix.retries = max(mix.retries, other.retries)
