"""Requests that start and stop the recording of a room."""

from collections.abc import Mapping

from palaver.features.recording.controller import RecordingController
from palaver.features.recording.state import RecordingState, requested_id
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.protocol.methods.recording import ReportRecording, StartRecording, StopRecording
from palaver.protocol.methods.session import Empty
from palaver.records.write_queue import Deferred, then
from palaver.signaling.administration import caller_as_moderator
from palaver.signaling.message import HandlerMethod, Message


class RecordingHandler:
    def __init__(self, recordings: RecordingController) -> None:
        self._recordings = recordings

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {"startRecording": self.start, "stopRecording": self.stop, "reportRecording": self.report}

    def start(self, message: Message, params: StartRecording) -> Deferred[ChangedFlagResult]:
        room, actor = caller_as_moderator(message)
        result = ChangedFlagResult(self._recordings.start(room, params.mix, actor=actor))
        return then(self._recordings.backend.wait_until_stored(requested_id(room)), lambda _: result)

    def stop(self, message: Message, params: StopRecording) -> ChangedFlagResult:
        """Stop the recording of a room for a moderator. If a recorder calls, note why it stops, and start no replacement."""
        room, participant = message.room_and_participant
        if participant.grants.recorder:
            room.part(RecordingState).note_end_reason(participant, params.reason)
            return ChangedFlagResult(True)
        return ChangedFlagResult(self._recordings.stop(*caller_as_moderator(message)))

    def report(self, message: Message, params: ReportRecording) -> Empty:
        room, participant = message.room_and_participant
        if not participant.grants.recorder:
            raise ProtocolError("forbidden", "only a recorder can report on a recording", need="recorder")
        room.part(RecordingState).record_report(participant, params.problem, self._recordings.sessions.now())
        return Empty()
