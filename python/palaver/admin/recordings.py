"""Admin operations that start, stop and list recordings, and the types of those for finished recordings."""

from collections.abc import Callable
from typing import Annotated

import msgspec
from msgspec import Meta

from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import ListPage, ListQuery, QueryParams
from palaver.admin.views import page
from palaver.features.recording.controller import RecordingController
from palaver.features.recording.state import RecordingState, requested_id
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.protocol.methods.recording import StartRecording
from palaver.protocol.mixes import Channels, EgressOptions, Format, Labels, Mix, Mp4Options
from palaver.protocol.object_store import S3Store
from palaver.protocol.types import MAX_WIDE_NAME, Params, Result
from palaver.records.write_queue import Deferred, then
from palaver.signaling.administration import OPERATOR, ModerationService


class StartRecordingBody(StartRecording, forbid_unknown_fields=True):
    mp4: Mp4Options | None = None
    s3: Annotated[S3Store | None, Meta(description="Store for the result. Default: `recording.s3_bucket`.")] = None
    format: Annotated[Format | None, Meta(description="Default: the suffix of `mp4.file`, or `mp4`.")] = None
    channels: Channels = "mixed"
    labels: Labels = True


class StartRecordingResult(Result):
    changed: bool
    mix: Annotated[Mix | None, Meta(description="Status of the mix, if this request has started one.")] = None


class StopRecordingQuery(QueryParams, frozen=True):
    id: Annotated[str, Meta(max_length=128, description="Stop only if the recording has this id.")] = ""


class MixQuery(ListQuery, frozen=True):
    room: Annotated[str, Meta(max_length=MAX_WIDE_NAME, description="Only mixes of this room.")] = ""
    id: Annotated[str, Meta(max_length=128, description="Only the mix of this recording.")] = ""
    unmixed: Annotated[bool, Meta(description="Also list the recordings without a mixed file.")] = False


class MixPage(ListPage):
    mixes: list[Mix]


class RetryRecordingBody(Params, forbid_unknown_fields=True):
    s3: Annotated[S3Store | None, Meta(description="Store with new credentials. Default: the recording's store.")] = (
        None
    )


class RetryRecordingResult(Result):
    mix: Annotated[Mix, Meta(description="Status in which the repeated parts are `pending`.")]


class RemainingObject(Result):
    url: Annotated[str, Meta(description="URL of the object. `*` stands for the rest of the names of several images.")]
    why: str


class DeleteRecordingResult(Result):
    deleted: Annotated[str, Meta(description="Id of the recording.")]
    unreached: Annotated[
        list[str],
        Meta(description="Nodes whose parts no answering node has. They delete their files when they return."),
    ]
    remaining: Annotated[list[RemainingObject], Meta(description="Uploaded objects that may still exist.")] = []


class RecordingsApi:
    """Admin operations for recordings. The operator has the permissions of a moderator, and outranks all participants."""

    def __init__(
        self, administration: ModerationService, recordings: RecordingController, mixes: Callable[[], list[Mix]] = list
    ) -> None:
        """Create the API. `mixes()` returns the mixes of this node."""
        self._administration = administration
        self._recordings = recordings
        self._mixes = mixes
        self.operations = (
            Operation("POST", "/v1/rooms/{room}/recording", "startRecording",
                      "Start recording a room. All participants are notified.", self.start, StartRecordingResult,
                      body=StartRecordingBody),
            Operation("DELETE", "/v1/rooms/{room}/recording", "stopRecording",
                      "Stop recording a room. The files are complete a moment later.", self.stop, ChangedFlagResult,
                      StopRecordingQuery),
            Operation("GET", "/v1/mixes", "listMixes",
                      "List the recordings that give a mix, oldest first.", self.list_mixes, MixPage, MixQuery),
        )  # fmt: skip
        self.egress_operation = Operation(
            "POST", "/rooms/{room}/egress", "startEgress", "", self.start, StartRecordingResult, body=StartRecordingBody
        )
        """`startRecording` under the name that a node of release 0.8 uses for requests with `EgressOptions`."""

    def start(self, call: OperationCall) -> Deferred[StartRecordingResult]:
        room = self._administration.find_room(call.path["room"])
        has_started = self._recordings.start(
            room,
            call.body.mix,
            call.body.mp4,
            call.body.s3,
            format=call.body.format,
            channels=call.body.channels,
            labels=call.body.labels,
            key=call.door_arguments.get("key", ""),
            egress=msgspec.json.decode(call.door_arguments.get("egress", "null"), type=EgressOptions | None),
        )
        result = StartRecordingResult(has_started, room.part(RecordingState).mix if has_started else None)
        return then(self._recordings.backend.wait_until_stored(requested_id(room)), lambda _: result)

    def stop(self, call: OperationCall) -> ChangedFlagResult:
        name = call.path["room"]
        if (interrupted := self._recordings.interrupted_id(name)) and call.query.id in ("", interrupted):
            self._recordings.stop_interrupted(name)
            return ChangedFlagResult(True)
        room = self._administration.find_room(name)
        is_meant = call.query.id in ("", requested_id(room))
        return ChangedFlagResult(is_meant and self._recordings.stop(room, OPERATOR))

    def list_mixes(self, call: OperationCall) -> MixPage:
        query = call.query
        mixes = [mix for mix in self._mixes() if query.room in ("", mix.room) and query.id in ("", mix.id)]
        mixes = [mix for mix in mixes if query.unmixed or mix.layout != "none"]
        items, cursor = page(mixes, lambda mix: mix.id, query)
        return MixPage(items, cursor=cursor, total=len(mixes))
