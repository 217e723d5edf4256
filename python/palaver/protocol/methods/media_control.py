"""Params and results of MediaControlHandler: mute, connection quality, statistics and media errors."""

from typing import Annotated, Any, Literal

from msgspec import Meta

from palaver.protocol.types import (
    Count,
    Generation,
    Label,
    Millis,
    Name,
    Params,
    Ratio,
    Result,
    Source,
    StatNumber,
    Text,
)


class MuteTarget(Params):
    peer: Name | None = None
    producer: Name | None = None
    all_except: Annotated[list[Name], Meta(max_length=1000)] | None = None
    source: Source | None = None


class Mute(Params):
    target: Literal["self"] | MuteTarget
    lasting: Annotated[bool, Meta(description="Only for `mute`. False: participants can unmute themselves.")] = True


class MuteResult(Result):
    affected: Annotated[int, Meta(description="Number of producers whose effective state changed.")]
    asked: Annotated[int, Meta(description="Number of participants who were asked to unmute themselves.")]


class NetworkQualityParams(Params):
    peer: Name | None = None
    rtt_ms: Millis | None = None
    loss_up: Ratio | None = None
    loss_down: Ratio | None = None
    jitter_ms: Millis | None = None
    bitrate_up: Count | None = None
    bitrate_down: Count | None = None
    connection: Annotated[
        Literal["connected", "failed"] | None,
        Meta(description="Outcome of your attempt to connect with `peer` directly, for the node's metrics and health."),
    ] = None
    relay: Literal["udp", "tcp", "tls"] | None = None
    browser: Label | None = None
    transport: Annotated[Name | None, Meta(description="Connection with `peer` that `hasData` describes.")] = None
    has_data: Annotated[
        bool | None, Meta(description="Whether the connection has an accepted `m=application` section, for operators.")
    ] = None


class NetworkQualityResult(Result):
    score: Annotated[float | None, Meta(description="From 0 (unusable) to 5 (excellent); null before a report.")]
    trend: Literal["up", "steady", "down"]


StatRecord = Annotated[dict[Name, StatNumber], Meta(max_length=32)]
"""Nested dictionary of numbers in WebRTC statistics, such as qualityLimitationDurations, which has up to five entries."""
Sample = Annotated[
    dict[Name, StatNumber | bool | Annotated[str, Meta(max_length=256)] | StatRecord | None], Meta(max_length=128)
]
"""An RTCStats dictionary (W3C webrtc-stats) with its original field names."""


class AudioLevel(Params):
    level: Annotated[Ratio, Meta(description="Level of the microphone, from 0 (silence) to 1 (maximum).")]
    hold_ms: Annotated[
        Annotated[int, Meta(ge=0, le=10_000)] | None,
        Meta(description="Time for which you count as speaking, by default 2000. 0 ends your speech."),
    ] = None


class AudioLevelResult(Result):
    hold_ms: Annotated[
        int | None, Meta(description="Your `holdMs` if it applies, or 0 if the media node detects your speech itself.")
    ] = None


class StatsParams(Params):
    producer: Name | None = None
    consumer: Name | None = None
    samples: Annotated[list[Sample], Meta(max_length=64)] | None = None


class StatsResult(Result):
    stats: list[dict[str, Any]]


class MediaErrorReport(Params):
    where: Text
    name: Label
    message: Text = ""
    transport: Name | None = None
    generation: Generation | None = None


class MediaErrorResult(Result):
    ref: str
    advice: Literal["ice_restart", "turn_tls", "rejoin", "none"]
