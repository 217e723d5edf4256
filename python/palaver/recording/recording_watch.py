"""Announcement of media that do not reach a recording, and of a failing store, to moderators, the admin API and webhooks."""

import asyncio
import logging
import math
from collections.abc import Mapping
from copy import copy
from typing import Final

from palaver.base.tasks import cancel_and_wait
from palaver.features.recording.state import RecordingState, recorders_of, requested_id
from palaver.protocol.events import RecordingProblem
from palaver.protocol.mixes import Mix
from palaver.protocol.object_store import S3Store
from palaver.recording.part_folder import INDEX_FILE
from palaver.recording.upload import UploadResult
from palaver.recording.upload_scheduler import STORE_FAILS, UploadScheduler
from palaver.rooms.observer import RoomChangeEvent
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager

log = logging.getLogger(__name__)

SILENT_SECONDS: Final = 8.0
"""Time without a working recorder after which a recording has a problem, in seconds. Replacing a recorder takes less."""
LAUNCH_SECONDS: Final = 30.0
"""Time that a recorder's process may take to join on a busy machine before it counts as not answering, in seconds."""


class _StoreProbe:
    """Probe of the store of one running recording. The recording continues whatever the result, since its files are local."""

    def __init__(self, uploads: UploadScheduler, mix: Mix, requested: S3Store | None) -> None:
        self.problem = ""
        self.task = asyncio.create_task(self._run(uploads, mix, requested), name=f"store of recording {mix.id}")

    async def _run(self, uploads: UploadScheduler, mix: Mix, requested: S3Store | None) -> None:
        key = f"{mix.id}/{INDEX_FILE}" if mix.layout == "none" else mix.object_key
        self._note(await uploads.probe(requested, key, self._note))

    def _note(self, result: UploadResult) -> None:
        self.problem = result.error and STORE_FAILS + result.error


class RecordingWatch:
    """Watcher of the recorded rooms that this node owns. Call `check` at least once a second, and `close` at the end."""

    def __init__(self, sessions: SessionManager, uploads: UploadScheduler) -> None:
        self._sessions = sessions
        self._uploads = uploads
        self._probes: dict[str, _StoreProbe] = {}
        """Probe of each recording, by recording id."""
        self._worked_at: dict[str, float] = {}
        """Time at which each room last had a working recorder or needed none, by room name."""
        self._notified: dict[str, dict[str, object]] = {}
        """Socket over which each moderator has got the current problem, by room name and peer id."""

    def check(self, waiting: Mapping[str, str], launched_at: Mapping[str, float]) -> None:
        """Announce changed problems.

        `waiting` has the reason why a recorder cannot start yet, and `launched_at` the time at which this node has launched
        a recorder, both by recording id.
        """
        recorded, now = self._sessions.features.rooms_with[RecordingState], self._sessions.now()
        rooms = {id: room for id, room in recorded.items() if room.part(RecordingState).is_watched}
        self._worked_at = {id: max(self._worked_at.get(id, now), _worked_at(room, now)) for id, room in rooms.items()}
        notified, self._notified = self._notified, {}
        self._update_probes()
        for id, room in rooms.items():
            recording = room.part(RecordingState)
            problem = next((problem for problem, _ in recording.reports.values() if problem), "")
            if now - self._worked_at[id] >= SILENT_SECONDS:
                problem = _why_silent(room, now - launched_at.get(requested_id(room), -math.inf))
            if reason := waiting.get(requested_id(room)):
                self._worked_at[id] = now  # the recorder gets the usual time for its start
                problem = f"the recording waits, because {reason}"
            if probe := self._probes.get(requested_id(room)):
                problem = "; ".join(filter(None, (problem, probe.problem)))
            if problem != recording.problem:
                self._announce(room, problem)
                self._notify_moderators(room, {})
            elif problem:
                self._notify_moderators(room, notified.get(id, {}))
        self._sessions.deliver_all()

    async def close(self) -> None:
        await cancel_and_wait(*(probe.task for probe in self._probes.values()))

    def _update_probes(self) -> None:
        previous, self._probes = self._probes, {}
        for room in self._sessions.features.rooms_with[RecordingState].values():
            if (mix := room.part(RecordingState).status) is not None and mix.has_store:
                probe = previous.pop(mix.id, None)
                self._probes[mix.id] = probe or _StoreProbe(self._uploads, mix, room.part(RecordingState).store)
        for probe in previous.values():
            probe.task.cancel()

    def _announce(self, room: Room, problem: str) -> None:
        recording = room.part(RecordingState)
        recording.set_problem(problem)
        if not (problem or recording.requested_id or recorders_of(room)):
            return  # the recording has stopped, which says nothing about its store
        if problem:
            details = {"room": room.id, "recording": recording.requested_id, "why": problem}
            log.warning("a recording has a problem", extra=details)
        if (status := copy(recording.status)) is not None:
            status.problem = problem
        self._sessions.observe(
            RoomChangeEvent("recording_problem", room.id, 0, reason=problem, details=status, is_independent=True)
        )

    def _notify_moderators(self, room: Room, notified: dict[str, object]) -> None:
        sockets = self._notified[room.id] = {}
        for peer in room.dispatcher.moderators():
            session = room.participants[peer].session
            if notified.get(peer) is session.sink or session.send_unnumbered(
                RecordingProblem(room.part(RecordingState).problem)
            ):
                sockets[peer] = session.sink


def _why_silent(room: Room, launch_age: float) -> str:
    """Return the problem of a room without a working recorder, whose latest recorder was launched `launch_age` seconds ago."""
    recording = room.part(RecordingState)
    recorder = room.find_participant(recording.requested_id)
    if launch_age >= LAUNCH_SECONDS or (recorder is not None and recorder.session.sink is not None):
        return "the recorder does not answer"
    # Until the first recorder joins, nobody has been told that the room is recorded.
    is_first = recording.status is not None and recording.status.state == "starting"
    return "" if is_first else "the recording waits for a new recorder, which is starting"


def _worked_at(room: Room, now: float) -> float:
    """Return the time of the last sign of life of a room's requested recorder, or `now` if the room needs none."""
    recording = room.part(RecordingState)
    if not recording.requested_id or len(room.participants) == len(recorders_of(room)):
        return now
    recorder = room.find_participant(recording.requested_id)
    if recorder is None or recorder.session.sink is None:
        return -math.inf
    return recording.reports.get(recorder.peer, ("", now))[1]  # a recorder that has just joined has sent no report
