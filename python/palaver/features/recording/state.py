"""Recording of one room: the request, its recorders' reports, and the replicated record."""

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final, Protocol

import msgspec
from msgspec import UNSET, Struct

from palaver.protocol import events
from palaver.protocol.methods.session import RoomProperties
from palaver.protocol.mixes import Mix, RecordingPart
from palaver.protocol.object_store import S3Store
from palaver.protocol.webhooks import WebhookState
from palaver.rooms.observer import LeaveReason, RemovalCause
from palaver.rooms.participant import Participant
from palaver.rooms.parts import RoomCopy, RoomPart
from palaver.rooms.rights import Claims, name_in_recording_id
from palaver.rooms.room import Room

SAVED_NAME: Final = "recording"


class RecordingRecord(Protocol):
    """Fields of a `RoomRecord` about its recording."""

    recording: str
    recording_status: Mix | None
    recording_store: S3Store | None
    recording_problem: str


def make_recording_id(room: str, now: float, random_hex: str) -> str:
    """Return the id of a room's new recording. `now` is in seconds since the Unix epoch; `random_hex` has six digits."""
    return f"{datetime.fromtimestamp(now, UTC):%Y-%m-%d-%H%M%S}-{name_in_recording_id(room)}-{random_hex}"


def recorders_of(room: Room) -> set[str]:
    """Return the peer ids of the participants who record a room."""
    return {peer for peer in room.dispatcher.uncounted if room.participants[peer].grants.recorder}


def requested_id(room: Room) -> str:
    """Return the id of the recording that the node must make of a room, or an empty string."""
    state = room.find_part(RecordingState)
    return "" if state is None else state.requested_id


class SavedRecording(Struct, frozen=True):
    """Recording of a room whose node has stopped."""

    status: Mix
    store: S3Store | None

    @classmethod
    def find(cls, saved: Mapping[str, bytes]) -> SavedRecording | None:
        return msgspec.msgpack.decode(saved[SAVED_NAME], type=cls) if SAVED_NAME in saved else None


class RecordingState(RoomPart):
    """Recording state of one room. The node starts a recorder, which joins as a participant, while `requested_id` is set."""

    def __init__(self, room: Room, feature: object) -> None:
        super().__init__(room, feature)
        self.requested_id = ""
        """Id of the requested recording, which is also the identity of its recorder. Empty: none."""
        self.status: Mix | None = None
        """Status of the requested recording. The node updates this object in place."""
        self.store: S3Store | None = None
        """Store that the request has named, with its credentials."""
        self.problem = ""
        """Reason why media do not reach the disk or the store at present, as last announced."""
        self.reports: dict[str, tuple[str, float]] = {}
        """Problem and time of each recorder's latest report, by peer id. Not replicated, because reports are repeated."""
        self.is_watched = False
        """Whether this node has had a request or a report, without which it cannot tell whether `problem` has ended."""
        self._end_reason = ""
        """Cause of an unexpected end that the recorder has reported, kept until the recorder leaves."""
        self._replaced: Participant | None = None
        """Recorder that is being replaced by a new session of its identity, remembered so that the recording does not end."""

    @property
    def mix(self) -> Mix | None:
        """Status of the requested recording if it gives a mixed file."""
        return None if self.status is None or self.status.layout == "none" else self.status

    def request(self, id: str, status: Mix | None = None, store: S3Store | None = None) -> None:
        """Set the id of the recording that the node must start. An empty id withdraws the request."""
        self.requested_id, self.status, self.store = id, status, store
        self.is_watched |= bool(id)
        self.room.mark_changed("")

    def record_report(self, recorder: Participant, problem: str, now: float) -> None:
        self.reports[recorder.peer], self.is_watched = (problem, now), True

    def set_problem(self, problem: str) -> None:
        self.problem = problem
        self.room.mark_changed("")

    def merge_parts(self, status: Mix, parts: list[RecordingPart]) -> None:
        status.merge_parts(parts)
        self.room.mark_changed("")

    def refresh(self, status: Mix) -> bool:
        """Update the recording's status with the recorder's presence and problem. Return whether the status has changed."""
        state = "recording" if status.id in self.room.peer_of else status.state
        if has_changed := (state, self.problem) != (status.state, status.problem):
            status.state, status.problem = state, self.problem
            self.room.mark_changed("")
        return has_changed

    def has_dispatched(self, claims: Claims) -> bool:
        """Return whether a token belongs to the recorder that the node has started for this room.

        That recorder bypasses the room's lock and opening hours, and the application's join authorization.
        """
        return claims.grants.recorder and claims.identity == self.requested_id

    def note_end_reason(self, recorder: Participant, reason: str) -> None:
        """Store why a recorder is about to stop, and withdraw the request so that no new recorder is started."""
        if recorders_of(self.room) == {recorder.peer}:  # otherwise the recording continues, and ends for another reason
            self._end_reason = reason
        if self.requested_id == recorder.identity:
            self._withdraw(reason)

    def fail(self, reason: str) -> None:
        """End a requested recording because no recorder has joined."""
        self._withdraw(reason)
        self.room.notify(events.RecordingEnded(reason))

    def _withdraw(self, error: str) -> None:
        if self.status is not None:
            self.status.error = error
        self.request("")

    def on_join(self, participant: Participant) -> None:
        """Announce a recording when its first recorder joins. A recorder that replaces the previous one is not announced."""
        room = self.room
        replaced, self._replaced = self._replaced, None
        if participant.grants.recorder:
            if recorders_of(room) == {participant.peer} and replaced is None:
                room.version += 1
                room.notify(events.RecordingStarted())
                room.observe("recording_started", participant)
        elif replaced is not None:
            self._end(replaced)

    def before_leave(self, participant: Participant, reason: LeaveReason, cause: RemovalCause | None) -> None:
        """Announce the end of a recording when its last recorder leaves."""
        self.reports.pop(participant.peer, None)
        if recorders_of(self.room) != {participant.peer}:
            return
        if reason == "replaced":
            self._replaced = participant
        else:
            self._end(participant, "the recorder is lost" if reason == "timeout" else "")

    def _end(self, recorder: Participant, reason: str = "") -> None:
        reason, self._end_reason = self._end_reason or reason, ""
        self.room.version += 1
        self.room.notify(events.RecordingEnded(reason))
        self.room.observe("recording_ended", recorder, reason=reason)

    def describe_room(self, properties: RoomProperties) -> None:
        properties.recorded = bool(recorders_of(self.room)) or UNSET

    def describe_state(self, state: WebhookState) -> None:
        state.recorded = bool(recorders_of(self.room))

    # --- replication ---

    def save(self) -> dict[str, Any]:
        return {
            "recording": self.requested_id,
            "recording_status": self.status,
            "recording_store": self.store,
            "recording_problem": self.problem,
        }

    def save_at_stop(self) -> dict[str, bytes]:
        if self.status is None:
            return {}
        return {SAVED_NAME: msgspec.msgpack.encode(SavedRecording(self.status, self.store))}

    @staticmethod
    def is_in(record: RecordingRecord) -> bool:
        return bool(record.recording or record.recording_problem)

    @staticmethod
    def is_in_participant(record: Any) -> bool:
        return bool(record.grants.recorder)

    def restore(self, copy: RoomCopy) -> None:
        record: RecordingRecord = copy.record
        self.request(record.recording, record.recording_status, record.recording_store)
        self.problem = record.recording_problem

    def merge(self, copy: RoomCopy) -> None:
        """Adopt the files that the other copy knows of this recording. The rule "recording" decides which recording goes on."""
        record: RecordingRecord = copy.record
        status = record.recording_status
        if status is not None and self.status is not None and status.id == self.requested_id:
            self.merge_parts(self.status, status.parts)
