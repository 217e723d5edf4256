"""Admin operations that start and stop recordings."""

from __future__ import annotations

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import EmptyBody
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.signaling.administration import OPERATOR, ModerationService, RecordingController


class RecordingsApi:
    """Admin operations for recordings. The operator has the permissions of a moderator, and outranks all participants."""

    def __init__(self, administration: ModerationService, recordings: RecordingController) -> None:
        self._administration = administration
        self._recordings = recordings
        self.operations = (
            Operation("POST", "/v1/rooms/{room}/recording", "startRecording",
                      "Start recording a room. All participants are notified.", self.start, ChangedFlagResult, body=EmptyBody),
            Operation("DELETE", "/v1/rooms/{room}/recording", "stopRecording",
                      "Stop recording a room. The files are complete a moment later.", self.stop, ChangedFlagResult),
        )  # fmt: skip

    def start(self, call: OperationCall) -> ChangedFlagResult:
        return ChangedFlagResult(self._recordings.start(self._administration.find_room(call.path["room"])))

    def stop(self, call: OperationCall) -> ChangedFlagResult:
        return ChangedFlagResult(self._recordings.stop(self._administration.find_room(call.path["room"]), OPERATOR))
