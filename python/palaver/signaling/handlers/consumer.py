"""Requests that create, pause, prioritize and close a participant's consumers."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from palaver.base.construction import part_of_node
from palaver.protocol.errors import ExceededLimit, ProtocolError
from palaver.protocol.methods.consumer import (
    ConsumerBatchItem,
    ConsumerIdsParams,
    ConsumerOptions,
    CreateConsumer,
    CreateConsumerResult,
    CreateConsumersResult,
    LayerIndices,
    PreferredLayers,
    PreferredLayersResult,
)
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.rooms.participant import Participant
from palaver.rooms.room import Room
from palaver.rooms.session_manager import SessionManager
from palaver.rooms.tracks import MAX_LAYER, Consumer
from palaver.settings import LiveSettings
from palaver.signaling.message import HandlerMethod, Message
from palaver.signaling.producer_manager import ProducerManager
from palaver.signaling.stream_router import StreamRouter, declare_consumer

DEFAULT_CODECS: Final = {"audio": "opus", "video": "VP8", "data": ""}
"""Codec that is assumed for a producer that has declared none, by kind."""


@part_of_node("node.router.route(message)")
@dataclass(eq=False, repr=False)
class ConsumerHandler:
    """Handler of the requests about consumers."""

    sessions: SessionManager
    streams: StreamRouter
    publishing: ProducerManager
    settings: LiveSettings

    @property
    def routes(self) -> Mapping[str, HandlerMethod]:
        return {
            "createConsumer": self.create_consumer,
            "closeConsumer": self.close_consumer,
            "pauseConsumer": self.pause_consumer,
            "resumeConsumer": self.resume_consumer,
            "preferredLayers": self.preferred_layers,
        }

    def create_consumer(self, message: Message, params: CreateConsumer) -> CreateConsumerResult | CreateConsumersResult:
        room, participant = message.room_and_participant
        if params.items is not None:
            message.work = len(params.items)
            return CreateConsumersResult(
                [self._create_item(room, participant, params, item, index) for index, item in enumerate(params.items)]
            )
        return self._create(room, participant, params)

    def _create_item(
        self, room: Room, participant: Participant, params: CreateConsumer, item: ConsumerBatchItem, index: int
    ) -> CreateConsumerResult | dict[str, Any]:
        """Create one consumer of a bulk request, and return its result or its error object."""
        item.transport = item.transport or params.transport
        try:
            with ProtocolError.prefix_path(f"items[{index}]"):
                return self._create(room, participant, item)
        except ProtocolError as error:
            return {"error": error.body()}

    def _create(self, room: Room, participant: Participant, item: ConsumerOptions) -> CreateConsumerResult:
        if item.producer is None:
            raise ProtocolError("invalid_params", "specify a producer, or several in items", path="$.producer")
        if item.transport is None:
            raise ProtocolError("invalid_params", "specify the transport for receiving", path="$.transport")
        producer = room.media.producers.find(participant.identity, item.producer)
        if producer is None:
            raise ProtocolError("not_found", "there is no such producer in this room", path="$.producer")
        if item.id is not None and item.id in participant.consumers:
            first = participant.consumers[item.id]
            if first.producer != item.producer or first.first_result is None:
                raise ProtocolError("conflict", "this id is already in use", path="$.id")
            return first.first_result
        limit = self.settings.limits.consumers_per_peer
        if len(participant.consumers) >= limit:
            raise ProtocolError(
                "limit", f"a participant can have at most {limit} consumers", limit=ExceededLimit("consumers", limit)
            )
        self.publishing.transport(room, participant, item.transport).is_referenced = True
        consumer = Consumer(
            id=item.id or self.sessions.new_id("c"),
            peer=participant.peer,
            transport=item.transport,
            source=producer,
            kind=producer.kind,
            paused=item.paused,
            priority=item.priority,
            spatial=(item.layers or {}).get("spatial", MAX_LAYER),
            temporal=(item.layers or {}).get("temporal", 7),
            is_synced=item.sync,
        )
        room.media.add_consumer(participant, consumer)
        media = self.streams.find_node(room, participant)
        if media is not None:
            consumer.mid = declare_consumer(room, participant, consumer, media)
            if item.pad and producer.paused:
                media.pad_consumer(room.id, consumer.media_id, producer.codec or DEFAULT_CODECS[producer.kind])
        consumer.first_result = CreateConsumerResult(
            consumer.id, producer.id, consumer.kind, producer.paused, consumer.paused, consumer.mid
        )
        return consumer.first_result

    def close_consumer(self, message: Message, params: ConsumerIdsParams) -> ChangedFlagResult:
        room, participant = message.room_and_participant
        message.work = len(params.ids or ())
        consumers = self._named_consumers(participant, params)
        for consumer in consumers:
            room.media.close_consumer(participant, consumer)
        return ChangedFlagResult(bool(consumers))

    def pause_consumer(self, message: Message, params: ConsumerIdsParams) -> ChangedFlagResult:
        return self._set_paused(message, params, paused=True)

    def resume_consumer(self, message: Message, params: ConsumerIdsParams) -> ChangedFlagResult:
        return self._set_paused(message, params, paused=False)

    def preferred_layers(self, message: Message, params: PreferredLayers) -> PreferredLayersResult:
        """Set the preferred simulcast layers. Return the effective ones, limited to what the producer offers."""
        room, participant = message.room_and_participant
        consumer = participant.consumers.get(params.id)
        if consumer is None:
            raise ProtocolError("not_found", f"you have no consumer {params.id!r}", path="$.id")
        producer = consumer.source
        spatial = params.spatial
        if spatial is None and (params.height is not None or params.width is not None):
            spatial = producer.layer_for(params.width, params.height)
        temporal = params.temporal
        if temporal is None and params.fps is not None:
            temporal = _temporal_layer_for(params.fps)
        room.media.prefer_layers(consumer, spatial, temporal, params.priority)
        return PreferredLayersResult(LayerIndices(min(consumer.spatial, producer.top_layer), consumer.temporal))

    def _set_paused(self, message: Message, params: ConsumerIdsParams, paused: bool) -> ChangedFlagResult:
        room, participant = message.room_and_participant
        message.work = len(params.ids or ())
        consumers = self._named_consumers(participant, params, ignore_closed=False)
        changed = [room.media.pause_consumer(consumer, paused) for consumer in consumers]
        return ChangedFlagResult(any(changed))

    def _named_consumers(
        self, participant: Participant, params: ConsumerIdsParams, ignore_closed: bool = True
    ) -> list[Consumer]:
        """Return the consumers named in a request. Raise ProtocolError not_found for the first unknown id."""
        if params.ids is not None:
            named = {f"$.ids[{index}]": id for index, id in enumerate(params.ids)}
        elif params.id is not None:
            named = {"$.id": params.id}
        else:
            raise ProtocolError("invalid_params", "specify a consumer by id, or several by ids", path="$.id")
        consumers = {}
        for path, id in named.items():
            if id in participant.consumers:
                consumers[id] = participant.consumers[id]
            elif not (ignore_closed and id in participant.closed_ids):
                raise ProtocolError("not_found", f"you have no consumer {id!r}", path=path)
        return list(consumers.values())


def _temporal_layer_for(fps: float) -> int:
    """Return the lowest temporal layer with at least this frame rate, for three layers of 7.5, 15 and 30 frames a second."""
    return 0 if fps <= 7.5 else 1 if fps <= 15 else 7
