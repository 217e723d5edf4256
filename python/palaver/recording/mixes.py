"""Status of a node's recordings, from the request to the one final event. The status is a `Mix`, even without a mixed file.

A recording has one *part* for each disk on which a recorder has run. While the room is recorded, the status with its parts
is in the room's replicated state. A node also stores the status in the folder of its part, because a recording outlives its room
and must survive a restart of the node. After the end of the recording:

1. Each node mixes and uploads its part, once no recorder holds LOCK_FILE. That lock selects one node if several share the disk.
2. Each node asks all others for their status, until one has the final status.
3. When all parts are done, the node with the lowest part id announces the result. It does so only after the nodes of all parts
   have answered in one round, since an absent one may have announced the result, and after a node has seen the end, since only
   that node knows all parts. After `recording.part_wait_seconds`, the node continues without the absent ones.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from copy import copy
from pathlib import Path
from typing import Final

from msgspec import Struct

from palaver.admin import AdminResponse
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, decode_response
from palaver.protocol.mixes import LOCK_FILE, Mix, RecordingPart
from palaver.protocol.webhooks import EventName
from palaver.recording import part_folder
from palaver.recording.part_processor import PartFailed, PartProcessor, delete_uploaded
from palaver.recording.recording_result import final_status
from palaver.rooms.observer import RoomChangeEvent
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.settings import LiveSettings
from palaver.tasks import cancel_and_wait

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 0.5
"""Interval at which the end of each recording is checked, in seconds."""
MAX_POLL_SECONDS: Final = 4.0
"""Upper limit of the interval at which other nodes are asked for their parts, in seconds. Their work may take hours."""
JOIN_SECONDS: Final = 10.0
"""Time that a starting node leaves its unfinished mixes alone, in seconds. Until the node has found its cluster, a room that
another node still records seems to be closed."""
MAX_FINISHED: Final = 1000
"""Number of finished recordings that a node lists. Older ones keep their files."""
FAILURE_REPORT_SECONDS: Final = 3600.0
"""Time for which a failed recording stays in the node's health report, in seconds."""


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


class PartReport(Struct):
    """One node's knowledge of a recording."""

    mix: Mix
    part: str = ""
    """Id of the part on the node's disk, if any."""
    is_requested: bool = False
    """Whether the node owns the room, and the room is still recorded."""


class _Recording(Struct, eq=False):
    mix: Mix
    folder: Path
    """Folder of the recording, remembered because a reload can change `recording.folder`."""
    part: str = ""
    room: Room | None = None
    """Room of this node that still requests the recording."""
    task: asyncio.Task[None] | None = None


class MixManager:
    """Tracker of this node's recordings. Keep `run` running as a task while the node serves, then call `close`."""

    def __init__(
        self,
        settings: LiveSettings,
        sessions: SessionManager,
        administer: Callable[[AdminRequest], Awaitable[AdminResponse]],
        has_recorder: Callable[[str], bool],
    ) -> None:
        """`administer` executes an admin operation at a room's owner. `has_recorder(id)` says whether this node runs one."""
        self.cluster = RecordingCluster()
        self._settings = settings
        self._sessions = sessions
        self._administer = administer
        self._has_recorder = has_recorder
        self._processor = PartProcessor(settings)
        self._recordings: dict[str, _Recording] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_closed = False
        self.part_operation = Operation("GET", "/parts/{id}", "getRecordingPart", "", self._report, PartReport | None)
        """Operation with which other nodes ask for this node's part of a recording."""

    async def run(self) -> None:
        """Load the recordings that are stored on the disk, resume the unfinished ones, and follow the rooms."""
        if root := self._settings.recording.folder:
            for mix in await asyncio.to_thread(part_folder.read_statuses, Path(root), MAX_FINISHED):
                if mix.id not in self._recordings:
                    recording = self._recordings[mix.id] = _Recording(mix, self._folder_of(mix.id))
                    if not mix.is_final:
                        mix.problem = ""
                        self._follow(recording, JOIN_SECONDS if self._settings.tree.cluster.enabled else 0)
        while True:
            self._update()
            await asyncio.sleep(CHECK_SECONDS)

    async def close(self) -> None:
        """Stop all mixers and uploaders. The next start of the node continues their work."""
        self._is_closed = True
        await cancel_and_wait(*self._tasks)
        self._update()
        for recording in [*self._recordings.values()]:
            if recording.part and recording.mix.state == "mixing":  # other nodes may not know of the end yet
                await self._save(recording)

    def current(self) -> list[Mix]:
        self._update()
        return [recording.mix for recording in self._recordings.values()]

    def problems(self) -> Iterator[tuple[str, str]]:
        """Yield the id and the problem of each recording that has one, or has failed recently."""
        self._update()
        for id, recording in self._recordings.items():
            mix = recording.mix
            if mix.problem:
                yield id, mix.problem
            elif mix.state == "failed" and time.time() - mix.ended < FAILURE_REPORT_SECONDS:
                yield id, mix.error

    def begin(self, mix: Mix) -> None:
        """Announce a recording that a room of this node has just requested."""
        self._announce(mix)
        self._update()

    async def store(self, id: str) -> None:
        """Add this node's part to a recording and store the status, before this node starts a recorder. Raise OSError."""
        self._update()
        if (recording := self._recordings.get(id)) is None or (room := recording.room) is None:
            return
        folder, store = self._folder_of(id), room.recording.store
        recording.folder, recording.part = folder, await asyncio.to_thread(part_folder.part_id, folder)
        part = self._own_part(recording)
        # A node that was cut off may have processed its part already, which further files make outdated.
        pending = RecordingPart(part.id, part.number, part.node, "pending", part.started, time.time())
        room.recording.merge_parts(recording.mix, [pending])
        if store is not None:
            await asyncio.to_thread(part_folder.write_store, folder, store)
        await asyncio.to_thread(part_folder.write_status, folder, copy(recording.mix))

    # --- while the room is recorded ---

    def _update(self) -> None:
        """Pick up the recordings of new rooms, and advance those whose recorder has joined or which have ended."""
        for room in self._sessions.index.recorded.values():
            if (mix := room.recording.status) is not None:
                self._track(room, mix)
        for id, recording in self._recordings.items():
            mix, owned = recording.mix, recording.room
            if owned is None:
                continue
            if owned.has_moved:
                recording.room, mix.problem = None, ""
            elif self._sessions.rooms.get(owned.id) is not owned or owned.recording.requested_id != id:
                recording.room, mix.problem = None, ""
                mix.state, mix.stopped = "mixing", time.time()
                self._announce(mix)

    def _track(self, room: Room, mix: Mix) -> None:
        recording = self._recordings.get(mix.id)
        if recording is None:
            recording = self._recordings[mix.id] = _Recording(mix, self._folder_of(mix.id))
        if recording.room is not room or recording.mix is not mix:
            recording.mix, recording.room = mix, room
            self._follow(recording)
        if room.recording.refresh(mix):
            self._announce(mix)

    def _follow(self, recording: _Recording, delay: float = 0) -> None:
        if recording.task is not None:
            recording.task.cancel()  # the room is back, so any work after its supposed end is void
        if not self._is_closed:
            recording.task = asyncio.create_task(self._finish(recording, delay), name=f"mix {recording.mix.id}")
            self._tasks.add(recording.task)
            recording.task.add_done_callback(self._tasks.discard)

    def _folder_of(self, id: str) -> Path:
        return Path(self._settings.recording.folder, id).absolute()

    async def _is_requested(self, recording: _Recording) -> bool:
        mix = recording.mix
        if recording.room is not None or mix.stopped:
            return recording.room is not None
        return await is_requested_at_owner(self._administer, mix.room, mix.id)

    # --- this node's part ---

    async def _finish(self, recording: _Recording, delay: float) -> None:
        """Wait `delay` seconds and for the end of a recording, and bring the recording to a final state."""
        mix = recording.mix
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
            async with self._locked(recording):
                await self._process_part(recording)
        await self._conclude(recording)
        finished = sorted(id for id, other in self._recordings.items() if other.mix.is_final)
        for old in finished[:-MAX_FINISHED]:
            del self._recordings[old]

    async def _find_part(self, recording: _Recording) -> None:
        with contextlib.suppress(OSError):  # the part then counts as lost
            if not recording.part and await asyncio.to_thread((recording.folder / part_folder.STATUS_FILE).exists):
                recording.part = await asyncio.to_thread(part_folder.part_id, recording.folder)

    def _own_part(self, recording: _Recording) -> RecordingPart:
        """Return a copy of the entry of this node's part, or a new entry if the status has none."""
        mix, now = recording.mix, time.time()
        # An owner of release 0.3.0 forgets the list, and a second part with the number 1 would overwrite the first in the store.
        number = max(len(mix.parts), mix.state != "starting") + 1
        new = RecordingPart(recording.part, number, self.cluster.name, "pending", now, 0.0)
        return next((copy(part) for part in mix.parts if part.id == recording.part), new)

    @contextlib.asynccontextmanager
    async def _locked(self, recording: _Recording) -> AsyncIterator[None]:
        """Wait until no recorder and no other node uses the folder, and keep them out during the block."""
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(OSError):  # a folder that is gone or broken fails the work in the block
                lock = stack.enter_context(await asyncio.to_thread((recording.folder / LOCK_FILE).open, "a+b"))
                while not await asyncio.to_thread(part_folder.try_lock, lock):  # noqa: ASYNC110 (other processes)
                    await asyncio.sleep(CHECK_SECONDS)
            yield

    async def _process_part(self, recording: _Recording) -> None:
        """Mix and upload this node's part, as far as no earlier start or node on the same disk has done so."""
        mix, folder = recording.mix, recording.folder
        if await self._save(recording) or (part := self._own_part(recording)).state != "pending":
            return
        try:
            if not part.path:
                part.node = self.cluster.name
                await self._processor.prepare(mix, part, folder)
                await self._save(recording, part)
            if part.state == "pending":
                await self._processor.upload(mix, part, folder, lambda problem: self._set_problem(mix, problem))
                part.state = "complete"
        except PartFailed as error:
            part.state, part.error = "failed", str(error)
        except (OSError, ValueError, KeyError) as error:
            part.state, part.error = "failed", f"the recording cannot be read: {getattr(error, 'strerror', error)}"
        self._set_problem(mix, "")
        await self._save(recording, part)

    async def _save(self, recording: _Recording, part: RecordingPart | None = None) -> Mix | None:
        """Merge a changed part and the stored status into the recording, and store the result.

        If the stored status is final, leave and return that one.
        """
        if part is not None:
            part.updated = max(time.time(), part.updated + 0.001)  # the clock of another node may be ahead
            recording.mix.merge_parts([copy(part)])
        stored = await asyncio.to_thread(part_folder.read_status, recording.folder)
        if stored is not None:
            _learn(recording.mix, stored)
            if stored.is_final:
                return stored
        await self._write(recording)
        return None

    async def _write(self, recording: _Recording) -> None:
        try:
            await asyncio.shield(asyncio.to_thread(part_folder.write_status, recording.folder, copy(recording.mix)))
        except OSError as error:  # the next start of the node repeats the work
            log.warning(
                "the status of a mix cannot be stored", extra={"recording": recording.mix.id, "why": str(error)}
            )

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
            reports = await self._exchange(recording)
            if final := next((report.mix for report in reports if report.mix.is_final), None):
                return final
            present = {recording.part, *(report.part for report in reports)} - {""}
            absent = [part.node for part in mix.parts if part.id not in present]
            is_requested = any(report.is_requested for report in reports)
            is_complete = is_requested or (not absent and bool(mix.stopped or not self.cluster.has_other_disks))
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

    async def _conclude(self, recording: _Recording) -> None:
        """Announce or adopt the final status, store it, and remove the files that the part needs no more."""
        final = await self._wait_for_result(recording)
        if not recording.part:
            recording.mix = final or self._announce_result(recording.mix)
            return
        async with self._locked(recording):
            stored, own = await self._save(recording), self._own_part(recording)
            final = stored or final
            if final is not None and own.state == "complete" and own not in final.parts:
                log.warning("a part of a recording is complete after the final event", extra={"file": own.path})
                final.merge_parts([own])
                final.error = recording.mix.error
                final = final_status(final, time.time())
            recording.mix = final or self._announce_result(recording.mix)
            await self._write(recording)
            try:
                await asyncio.to_thread((recording.folder / part_folder.STORE_FILE).unlink, missing_ok=True)
                if self._settings.recording.delete_uploaded and own.state == "complete" and stored is None:
                    await asyncio.to_thread(delete_uploaded, recording.mix, own, recording.folder)
            except OSError as error:
                log.warning("files of a recording cannot be deleted", extra={"why": str(error)})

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
            if problem:
                log.warning("a recording has a problem", extra={"room": mix.room, "recording": mix.id, "why": problem})
            self._observe("recording_problem", mix, problem)
            self._announce(mix)

    def _announce(self, mix: Mix) -> None:
        mix.updated = time.time()
        if mix.layout != "none":
            self._observe("mix_updated", mix)

    def _observe(self, name: EventName, mix: Mix, reason: str = "") -> None:
        # Independent of the room, which may be closed long before the file is complete.
        self._sessions.observe(
            RoomChangeEvent(name, mix.room, 0, reason=reason, details=copy(mix), is_independent=True)
        )


def _learn(mix: Mix, other: Mix) -> None:
    mix.merge_parts(other.parts)
    mix.stopped, mix.error = mix.stopped or other.stopped, mix.error or other.error
