"""Params and results of ConsumerHandler: media a participant receives."""

from typing import Annotated, Any, Final

from msgspec import Meta

from palaver.protocol.types import Count, Kind, Name, Params, Result

MAX_CONSUMERS_PER_REQUEST: Final = 200


class ConsumerOptions(Params):
    producer: Name | None = None
    transport: Name | None = None
    id: Name | None = None
    layers: dict[Name, Count] | None = None
    priority: Annotated[int, Meta(ge=0, le=255)] | None = None
    paused: bool = True
    sync: Annotated[
        bool,
        Meta(description="Whether to receive the track in one stream with others of the participant, for lip sync."),
    ] = True
    pad: Annotated[
        bool,
        Meta(
            description="Whether to send padding for a paused producer. Pion reports a track only with its first packet."
        ),
    ] = False


class ConsumerBatchItem(ConsumerOptions):
    producer: Name


class CreateConsumer(ConsumerOptions):
    items: Annotated[list[ConsumerBatchItem], Meta(min_length=1, max_length=MAX_CONSUMERS_PER_REQUEST)] | None = None


class CreateConsumerResult(Result):
    id: str
    producer: str
    kind: Kind
    producer_paused: bool
    paused: bool
    mid: str | None = None


class CreateConsumersResult(Result):
    items: list[Any]


class ConsumerIdsParams(Params):
    id: Name | None = None
    ids: Annotated[list[Name], Meta(min_length=1, max_length=1000)] | None = None


class PreferredLayers(Params):
    id: Name
    spatial: Annotated[int, Meta(ge=0, le=7)] | None = None
    temporal: Annotated[int, Meta(ge=0, le=7)] | None = None
    width: Annotated[int, Meta(ge=1, le=16384)] | None = None
    height: Annotated[int, Meta(ge=1, le=16384)] | None = None
    fps: Annotated[float, Meta(gt=0, le=1000)] | None = None
    priority: Annotated[int, Meta(ge=0, le=255)] | None = None


class LayerIndices(Result, omit_defaults=False):
    spatial: int
    temporal: int


class PreferredLayersResult(Result):
    effective: LayerIndices
