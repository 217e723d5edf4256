"""Requests that create, pause, change and close producers."""

from collections.abc import Mapping

from msgspec import UNSET

from palaver.base.construction import part_of_node
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.producer import (
    ChangedFlagResult,
    ChangeEncoding,
    ChangeEncodingResult,
    CloseProducer,
    CreateProducer,
    CreateProducerResult,
    PauseProducerResult,
    ProducerIdParams,
    ReplaceTrack,
    UpdateProducer,
)
from palaver.rooms.participant import Participant, request_key
from palaver.rooms.room import Room
from palaver.rooms.rules.kinds import mute_values
from palaver.rooms.tracks import Producer
from palaver.signaling.message import HandlerMethod, Message
from palaver.signaling.producer_manager import ProducerManager, check_source


@part_of_node("node.router.route(message)")
class ProducerHandler:
    def __init__(self, publishing: ProducerManager) -> None:
        self._publishing = publishing

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "createProducer": self.create_producer,
            "closeProducer": self.close_producer,
            "pauseProducer": self.pause_producer,
            "resumeProducer": self.resume_producer,
            "replaceTrack": self.replace_track,
            "updateProducer": self.update_producer,
            "changeEncoding": self.change_encoding,
        }

    def create_producer(self, message: Message, params: CreateProducer) -> CreateProducerResult:
        message.work = len(params.allow or ())
        return self._publishing.create(*message.room_and_participant, params)

    def close_producer(self, message: Message, params: CloseProducer) -> ChangedFlagResult:
        room, participant = message.room_and_participant
        if room.media.find_moderated(participant, params.id) is None and self._was_closed(room, participant, params.id):
            return ChangedFlagResult(False)
        producer = self._find(room, participant, params.id)
        if producer.peer != participant.peer and not participant.is_moderator:
            raise ProtocolError("forbidden", "only its owner or a moderator can close a producer", need="roomAdmin")
        room.media.close_producer(producer, by=participant.peer, reason=params.reason or "closed")
        return ChangedFlagResult(True)

    def pause_producer(self, message: Message, params: ProducerIdParams) -> PauseProducerResult:
        return self._set_paused(message, params, paused=True)

    def resume_producer(self, message: Message, params: ProducerIdParams) -> PauseProducerResult:
        return self._set_paused(message, params, paused=False)

    def replace_track(self, message: Message, params: ReplaceTrack) -> ChangedFlagResult:
        """Replace the track of a producer. Its consumers stay."""
        room, participant = message.room_and_participant
        producer = self._find_own(room, participant, params.id)
        if params.generation == producer.generation:
            return ChangedFlagResult(False)
        if params.generation < producer.generation:
            raise ProtocolError("stale_generation", generation=producer.generation)
        source = params.source or producer.source
        if source != producer.source:
            check_source(participant.grants, participant.role, producer.kind, source)
        room.media.replace_track(producer, params.generation, source, params.label, params.mid)
        return ChangedFlagResult(True)

    def update_producer(self, message: Message, params: UpdateProducer) -> ChangedFlagResult:
        room, participant = message.room_and_participant
        producer = self._find_own(room, participant, params.id)
        before = producer.backup_mid, producer.metadata
        if params.backup_mid is not UNSET:
            self._publishing.set_backup_mid(room, participant, producer, params.backup_mid)
        if params.metadata is not UNSET:
            room.media.set_metadata(producer, params.metadata)
        return ChangedFlagResult((producer.backup_mid, producer.metadata) != before)

    def change_encoding(self, message: Message, params: ChangeEncoding) -> ChangeEncodingResult:
        room, participant = message.room_and_participant
        producer = self._find_own(room, participant, params.id)
        key, cached = request_key(params), participant.reply_cache.replies(ChangeEncodingResult)
        if params.if_version not in (None, producer.version):
            if key in cached:
                return cached[key]
            rule = "the encodings have changed in the meantime"
            raise ProtocolError("conflict", rule, version=producer.version)
        has_changed = room.media.change_encodings(producer, params.encodings)
        result = ChangeEncodingResult(producer.encodings, producer.version)
        if has_changed:
            participant.reply_cache.add(key, result)
        return result

    def _was_closed(self, room: Room, participant: Participant, id: str) -> bool:
        """Return whether a producer that the caller may close was closed recently, so that a repeated request succeeds."""
        return id in participant.closed_ids or (participant.is_moderator and id in room.media.producers.closed)

    def _find_own(self, room: Room, participant: Participant, id: str) -> Producer:
        producer = self._find(room, participant, id)
        if producer.peer != participant.peer:
            raise ProtocolError("forbidden", "only its owner can change a producer")
        return producer

    def _set_paused(self, message: Message, params: ProducerIdParams, paused: bool) -> PauseProducerResult:
        """Pause or resume a producer. Its owner and the moderators have separate flags, and neither can clear the other's."""
        room, participant = message.room_and_participant
        producer = self._find(room, participant, params.id)
        before = producer.pause_bits
        if producer.peer == participant.peer:
            room.media.set_paused(producer, by=participant.peer, self_bit=paused)
        elif participant.is_moderator:
            message.is_decision = True
            values = mute_values(room.mutes, producer.identity, [producer.source], is_muted=paused)
            room.decide(values, participant.identity, participant.peer)
            room.media.set_paused(producer, by=participant.peer, moderator_bit=paused)
        else:
            raise ProtocolError("forbidden", "only its owner or a moderator can pause a producer", need="roomAdmin")
        return PauseProducerResult(producer.pause_bits, producer.pause_bits != before)

    def _find(self, room: Room, participant: Participant, id: str) -> Producer:
        producer = room.media.find_moderated(participant, id)
        if producer is None:
            raise ProtocolError("not_found", "there is no such producer in this room", path="$.id")
        return producer
