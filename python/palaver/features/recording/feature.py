"""Feature that records rooms: its methods, the joins of recorders, and the effect of the rule "recording"."""

from collections.abc import Mapping

from palaver.features.recording.controller import RecordingController
from palaver.features.recording.handler import RecordingHandler
from palaver.features.recording.state import RecordingRecord, RecordingState, SavedRecording, recorders_of, requested_id
from palaver.protocol.errors import ProtocolError
from palaver.rooms.participant import Participant
from palaver.rooms.rights import Claims, is_node_recorder
from palaver.rooms.room import Room
from palaver.rooms.rule_effects import RuleEffect
from palaver.rooms.rule_values import RECORDING
from palaver.signaling.feature import SignalingFeature
from palaver.signaling.message import HandlerMethod
from palaver.signaling.plane import SignalingPlane


class Recordings(SignalingFeature):
    """Recordings of a node's rooms. A room gets its part with the first request, or with an application's own recorder."""

    parts = (RecordingState,)

    def __init__(self, plane: SignalingPlane) -> None:
        self._sessions = sessions = plane.sessions
        self._streams = plane.streams
        self.controller = RecordingController(
            plane.administration, sessions.settings, plane.wall, sessions, plane.rule_store.content
        )
        sessions.rules.effects[RECORDING[0]] = _follow_decision

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return RecordingHandler(self.controller).routes

    @property
    def needs_media(self) -> bool:
        return bool(self._sessions.settings.recording.folder)

    def check_join(self, claims: Claims, room: str) -> None:
        """Raise ProtocolError not_found for a node's recorder whose recording is not requested.

        A recorder that was disconnected when its recording was stopped still has a valid token.
        """
        open_room = self._sessions.rooms.get(room)
        if is_node_recorder(claims, room) and (open_room is None or requested_id(open_room) != claims.identity):
            raise ProtocolError("not_found", "the recording has ended")

    def on_reopen(self, room: Room, saved: Mapping[str, bytes]) -> None:
        """Continue the recording of a room whose node has stopped, unless the room has decided otherwise since."""
        if (recording := SavedRecording.find(saved)) is None or RECORDING in room.rules.table or recorders_of(room):
            return
        if not room.participants:  # the first client may have asked for a peer-to-peer call
            room.call = self._streams.kind_of_call("node")
        if room.call == "node":
            room.part(RecordingState).request(recording.status.id, recording.status, recording.store)
            room.decide({RECORDING: recording.status.id}, "", by=None)

    def before_join(self, room: Room, participant: Participant, claims: Claims) -> None:
        if participant.grants.recorder:
            room.part(RecordingState)


def _follow_decision(change: RuleEffect) -> None:
    """Stop all other recordings, and continue the wanted one unless its recorder has left this copy."""
    room, remote, wanted = change.room, change.remote, change.values[RECORDING]
    if not wanted and requested_id(room):
        room.part(RecordingState).request("")
    elif wanted and wanted != requested_id(room):
        if remote is None or remote.record.recording != wanted or remote.peer_of.get(wanted) in room.departed.reasons:
            return
        record: RecordingRecord = remote.record
        room.part(RecordingState).request(wanted, record.recording_status, record.recording_store)
    for session in [room.participants[peer].session for peer in sorted(recorders_of(room))]:
        if (claims := session.claims) and claims.identity != wanted and is_node_recorder(claims, room.id):
            change.host.kick(session)
