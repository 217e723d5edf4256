"""Admin requests that list and open the files of finished recordings, and that retry or delete a recording at all nodes.

| operation | to | purpose |
|---|---|---|
| `inspectRecording` | all nodes | get the status, and whether the node's part can be repeated |
| `reopenRecording` | all nodes | begin the next attempt; nodes with a finished part only take part in its final event |
| `eraseRecording` | all nodes | begin to delete the files, the objects and the status, or report the progress |
"""

import math
import time
from collections.abc import Callable
from io import BufferedReader
from typing import Any, Final

import msgspec

from palaver.admin import recordings as api
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, decode_response
from palaver.base.storage.disk_threads import read_disk
from palaver.protocol.errors import ProtocolError
from palaver.protocol.mixes import Mix
from palaver.protocol.object_store import S3Store
from palaver.protocol.types import Params
from palaver.recording import part_folder
from palaver.recording.eraser import Erasure, is_folder_name
from palaver.recording.mixes import MixManager, PartReport
from palaver.recording.recording_result import reopened_status
from palaver.records.invitations import Invitations, invitation_of
from palaver.rooms.rights import RANK, Claims, is_moderator

DELETE_SECONDS: Final = 6.0
"""Time after which a deletion is answered although a store is still busy, in seconds. The admin clients wait for 10 s."""
ERASE_SECONDS: Final = 0.5
"""Time for which one `eraseRecording` waits for its result, in seconds. Requests between nodes time out after 2 s."""
UNKNOWN: Final = "no node that answers has this recording"


class ReopenBody(Params):
    retries: int
    parts: list[str]
    """Ids of the parts that become pending."""
    at: float
    s3: S3Store | None = None


class ChangeReport(Params):
    part: str = ""
    """Id of the part on the node's disk, if any."""
    error: str = ""
    remaining: list[api.RemainingObject] | None = None
    """Objects of an erased part that may still exist. None from a node of release 0.8, which deletes no objects."""
    is_running: bool = False
    """Whether the node's first attempt at an erasure has not ended yet."""


class FinishedRecordings:
    """Coordinator of the requests at the node that the operator asks, and their handler at every node."""

    def __init__(self, mixes: MixManager, invitations: Invitations | None = None) -> None:
        """Create the operations. Without `invitations`, only the operator can list recordings."""
        self._mixes = mixes
        self._invitations = invitations
        self._inspect = Operation(
            "GET", "/parts/{id}/files", "inspectRecording", "", self._inspect_here, PartReport | None
        )
        self._reopen = Operation(
            "POST", "/parts/{id}", "reopenRecording", "", self._reopen_here, ChangeReport, body=ReopenBody
        )
        self._erase = Operation("DELETE", "/parts/{id}", "eraseRecording", "", self._erase_here, ChangeReport)
        self.internal_operations = (self._inspect, self._reopen, self._erase)
        self.operations = (
            Operation("GET", "/v1/rooms/{room}/recordings", "listRecordings",
                      "List the recordings of a room with their files.", self._list, dict, accepts_caller=True),
            Operation("GET", "/v1/recordings/{id}/files/{file}", "downloadRecording", "Get a file of a finished recording.",
                      lambda call: self.open_file(call.path["id"], call.path["file"]), BufferedReader),
            Operation("POST", "/v1/recordings/{id}/retry", "retryRecording",
                      "Repeat the failed mixes and uploads of a finished recording.",
                      lambda call: self.retry(call.path["id"], call.body.s3), api.RetryRecordingResult,
                      body=api.RetryRecordingBody),
            Operation("DELETE", "/v1/recordings/{id}", "deleteRecording",
                      "Delete a finished recording at all nodes, and its uploaded objects.",
                      lambda call: self.delete(call.path["id"]), api.DeleteRecordingResult),
        )  # fmt: skip

    async def open_file(self, id: str, name: str, room: str | None = None) -> BufferedReader:
        """Open a media file of a finished recording, which must belong to `room` if that is given. Raise ProtocolError."""
        mix, _ = await self._find(id, None, room)
        files, absent = await read_disk(
            self._mixes.folder_of(""), part_folder.downloads, self._mixes.folder_of(id), mix
        )
        if name not in files:
            raise ProtocolError("not_found", "; ".join(["this node has no such file of the recording", *absent]))
        return await read_disk(self._mixes.folder_of(""), lambda: files[name].open("rb"))

    async def _list(self, call: OperationCall) -> dict[str, Any]:
        """List a room's recordings at all nodes, with their files on this disk. `limited`: the caller gets no others."""
        is_allowed = None if call.caller is None else self._authorize(call.caller, call.path["room"])
        query = {"room": call.new_room, "cluster": "true", "unmixed": "true", "limit": "1000"}
        response = await self._mixes.administer(AdminRequest("listMixes", {}, query))
        page = msgspec.json.decode(response.body, type=api.MixPage)
        entries = map(self._entry_of, filter(is_allowed, page.mixes))
        listed = {"recordings": await read_disk(self._mixes.folder_of(""), list, entries), "silent": page.silent}
        return listed if is_allowed is None else listed | {"limited": True}

    def _authorize(self, caller: Claims, name: str) -> Callable[[Mix], bool] | None:
        """Return the filter for the recordings that a caller may get, or None for all. Raise ProtocolError forbidden.

        A room's name may have served other people, so only the application and the operator give access to earlier meetings.
        """
        assert self._invitations is not None, "a node with a gateway has invitations"
        caller.grants.check_room(name)
        room = self._mixes.sessions.rooms.get(name)
        person = room and room.find_participant(caller.identity)
        joined = person.session.token_claims if person and is_moderator(person.role) else None
        # The identity alone does not raise a lesser token.
        if not room or not person or not joined or RANK[caller.role] < RANK[joined.role]:
            raise ProtocolError("forbidden", "only moderators who are in the room get its recordings", need="role")
        if self._invitations.is_revoked(joined.invitation) and is_moderator(joined.role):
            raise ProtocolError("forbidden", "the invitation that made you a moderator is revoked", need="role")
        decision = person.session.decision
        if (decision and decision.role and is_moderator(decision.role)) or (
            is_moderator(joined.role) and invitation_of(joined.identity) is None
        ):
            return None
        since = self._invitations.hosts_since(joined.invitation) if is_moderator(joined.role) else math.inf
        epoch = room.log.epoch
        return lambda mix: mix.epoch == epoch or mix.started >= since

    def _entry_of(self, mix: Mix) -> dict[str, Any]:
        folder = self._mixes.folder_of(mix.id)
        paths, absent = part_folder.downloads(folder, mix) if mix.is_final else ({}, [])
        people = {entry["file"]: entry.get("name") for entry in part_folder.read_index(folder).get("files", ())}
        files = [{"name": name, "bytes": path.stat().st_size, "of": people.get(name)} for name, path in paths.items()]
        return {"id": mix.id, "state": mix.state, "started": mix.started, "files": files, "absent": absent}

    async def retry(self, id: str, store: S3Store | None) -> api.RetryRecordingResult:
        """Repeat the failed mixes and uploads of a recording, optionally with another store. Raise ProtocolError."""
        mix, reports = await self._find(id, store)
        repeatable = {report.part for report in reports if report.part and not report.obstacle}
        if not repeatable:
            present = {report.part for report in reports}
            if absent := [part.node for part in mix.parts if part.state == "failed" and part.id not in present]:
                raise ProtocolError("unavailable", f"no node that answers has the failed part of {', '.join(absent)}")
            failed = {part.id for part in mix.parts if part.state == "failed"}
            obstacles = (report.obstacle for report in reports if report.part in failed)
            raise ProtocolError("wrong_state", next(obstacles, "no mix or upload has failed"))
        body = ReopenBody(mix.retries + 1, sorted(repeatable), time.time(), store)
        changes = await self._ask_all(self._reopen, id, ChangeReport, body)
        if not repeatable <= {change.part for change in changes if not change.error}:
            cause = next((change.error for change in changes if change.error), "a node does not answer")
            raise ProtocolError("unavailable", f"not all failed parts are repeated: {cause}")
        return api.RetryRecordingResult(reopened_status(mix, body.retries, body.parts, body.at))

    async def delete(self, id: str) -> api.DeleteRecordingResult:
        """Delete a recording at all nodes and in the stores. Absent nodes follow when they return. Raise ProtocolError."""
        deadline = time.monotonic() + DELETE_SECONDS
        try:
            mix, _ = await self._find(id, None)
        except ProtocolError as error:
            if error.reason != "not_found" or self._mixes.cluster.ask_others is None or not is_folder_name(id):
                raise
            await self._mixes.eraser.record(id)
            raise ProtocolError("not_found", f"{UNKNOWN}; a node that has it deletes it when it returns") from None
        await self._mixes.eraser.record(id)
        changes, others = await self._erase_everywhere(mix, deadline)
        if cause := next((change.error for change in changes.values() if change.error), ""):
            raise ProtocolError("unavailable", f"not all files are deleted, and the node keeps trying: {cause}")
        remaining = {left.url: left for change in changes.values() for left in change.remaining or ()}
        unreached = [part.node for part in mix.parts if part.id not in changes]
        return api.DeleteRecordingResult(id, unreached, [*remaining.values(), *others.remaining])

    async def _erase_everywhere(self, mix: Mix, deadline: float) -> tuple[dict[str, ChangeReport], Erasure]:
        """Ask all nodes to erase a recording, until each has tried or the deadline has passed.

        Return the latest report for each part id, and the erasure of the objects that no answering node deletes.
        """
        changes: dict[str, ChangeReport] = {}
        others = None
        while True:
            reports = await self._ask_all(self._erase, mix.id, ChangeReport)
            # Of the nodes on one disk, the one that is left with the most work speaks for the part.
            reports.sort(key=lambda report: (bool(report.error), report.is_running, len(report.remaining or ())))
            changes |= {report.part: report for report in reports}
            if others is None and (time.monotonic() >= deadline or not any(map(_is_searching, reports))):
                handled = {id for id, change in changes.items() if change.remaining is not None}
                others = self._mixes.eraser.erase_objects(mix, [part for part in mix.parts if part.id not in handled])
            if others is not None:
                is_running = not await others.wait(ERASE_SECONDS) or any(report.is_running for report in reports)
                if not is_running or time.monotonic() >= deadline:
                    return changes, others

    async def _find(self, id: str, store: S3Store | None, room: str | None = None) -> tuple[Mix, list[PartReport]]:
        """Return the latest status of a finished recording, and the reports of the nodes that know it."""
        reports = await self._ask_all(self._inspect, id, PartReport)
        if not reports or room not in (None, reports[0].mix.room):
            raise ProtocolError("not_found", UNKNOWN)
        mix = max((report.mix for report in reports), key=lambda mix: (mix.retries, mix.ended))
        if any(not report.mix.is_final and (report.part or not mix.is_final) for report in reports):
            raise ProtocolError("wrong_state", "the recording is not finished")
        if store is not None:
            self._mixes.check_store(store)
        for report in reports:
            report.obstacle = "" if store is not None and report.lacks_store else report.obstacle
        return mix, reports

    async def _ask_all[T](self, operation: Operation, id: str, kind: type[T], body: Params | None = None) -> list[T]:
        """Execute an operation at this node and at all others. Return the results that are not None."""
        results = [await operation.execute(OperationCall({"id": id}, None, body))]
        if (ask_others := self._mixes.cluster.ask_others) is not None:
            request = AdminRequest(operation.id, {"id": id}, {}, b"" if body is None else msgspec.json.encode(body))
            results += [decode_response(response, kind) for response in await ask_others(request.encode())]
        return [result for result in results if result is not None]

    async def _inspect_here(self, call: OperationCall) -> PartReport | None:
        return await self._mixes.inspect(call.path["id"])

    async def _reopen_here(self, call: OperationCall) -> ChangeReport:
        body = call.body
        try:
            return ChangeReport(await self._mixes.reopen(call.path["id"], body.retries, body.parts, body.at, body.s3))
        except OSError as error:
            return self._describe(error)

    async def _erase_here(self, call: OperationCall) -> ChangeReport:
        erasure = self._mixes.eraser.erase(call.path["id"])
        has_tried = await erasure.wait(ERASE_SECONDS)
        error = "" if erasure.error is None else self._describe(erasure.error).error
        return ChangeReport(erasure.part, error, erasure.remaining, is_running=not has_tried)

    def _describe(self, error: OSError | ValueError) -> ChangeReport:
        cause = getattr(error, "strerror", None) or error
        return ChangeReport(error=f"{cause} at {self._mixes.cluster.name or 'the node'}")


def _is_searching(report: ChangeReport) -> bool:
    """Return whether a node does not know yet which part it has."""
    return report.is_running and not report.part
