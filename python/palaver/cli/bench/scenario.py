"""Load test scenarios in TOML. The presets use the same format (`palaver/cli/bench/presets`)."""

import difflib
import re
from importlib.resources import files
from pathlib import Path
from typing import Annotated, Any, Final, Literal, get_args

import msgspec
from msgspec import Meta, Struct

from palaver.errors import SettingsError
from palaver.settings.keys import MAX_FILE_BYTES as MAX_FILE_BYTES
from palaver.settings.keys import TextFileError
from palaver.settings.toml_file import parse_toml, read_toml

PRESETS: Final = (
    "relay",
    "trickle",
    "fanout",
    "messages",
    "joins",
    "storm",
    "idle",
    "slow-reader",
    "mixed",
    "calls",
    "people-1k",
    "people-15k",
    "large-room",
    "media",
)
LISTED_PEERS: Final = 50
"""Default number of participants that a large room lists."""

Count = Annotated[int, Meta(ge=1, le=200_000)]
Rate = Annotated[float, Meta(gt=0, le=1e6)]
Seconds = Annotated[float, Meta(ge=0, le=86_400)]
SdpBytes = Annotated[int, Meta(ge=512, le=200_000)]
MessageBytes = Annotated[int, Meta(ge=32, le=2048)]


class ScenarioError(SettingsError):
    """Invalid load test scenario. The message has the location and the violated rule."""


class StageOptions(Struct, frozen=True, forbid_unknown_fields=True, tag_field="kind", rename="kebab"):
    """Common options of all kinds of stages."""

    name: str = ""
    """Name of the stage in the results. Empty: the stage's kind."""
    window: Count = 1
    """Number of messages (or bursts) that each flow keeps in flight, for a closed-loop test."""
    rate: Rate | None = None
    """Messages, bursts or joins per second over all flows, for an open-loop test. Replaces `window`."""

    @property
    def label(self) -> str:
        return self.name or str(self.__struct_config__.tag)


class RelayStage(StageOptions, frozen=True, tag="relay"):
    """Stage in which one participant of each pair sends SDP offers to the other."""

    pairs: Count = 64
    bytes: SdpBytes = 2048
    """Size of each SDP, in bytes."""
    replies: bool = False
    """Whether to send requests, which are answered, instead of notifications."""


class TrickleStage(StageOptions, frozen=True, tag="trickle"):
    """Stage in which one participant of each pair trickles bursts of ICE candidates, one candidate per message."""

    pairs: Count = 64
    burst: Count = 10
    bytes: MessageBytes = 200
    """Size of each candidate, in bytes."""


class FanoutStage(StageOptions, frozen=True, tag="fanout"):
    """Stage in which one participant per room causes events that all other participants receive."""

    rooms: Count = 1
    room_size: Count = 100
    bytes: MessageBytes = 2048
    verb: Literal["lockRoom", "sendMessage"] = "lockRoom"
    """Protocol method that the sender calls to cause each event."""


class JoinsStage(StageOptions, frozen=True, tag="joins"):
    """Stage in which clients repeatedly connect, join and leave."""

    clients: Count = 64
    """Number of clients that join and leave at the same time."""
    room_size: Count = 1
    audience: Annotated[int, Meta(ge=0, le=200_000)] = 0
    """Number of further clients that stay in each room. Such a room lists LISTED_PEERS participants."""


class AudienceStage(StageOptions, frozen=True, tag="audience"):
    """Stage in which a moderator sends messages to a large room, whose audience is counted instead of listed."""

    sessions: Annotated[int, Meta(ge=2, le=200_000)] = 5000
    listed_peers: Annotated[int, Meta(ge=0, le=1000)] = LISTED_PEERS
    """Property `listedPeers` of the room. 0 lists everybody."""
    bytes: MessageBytes = 320


class MediaStage(StageOptions, frozen=True, tag="media"):
    """Stage in which some participants of each room send video through the media node, and all others receive the video."""

    rooms: Annotated[int, Meta(ge=1, le=1000)] = 1
    room_size: Annotated[int, Meta(ge=2, le=1000)] = 6
    publishers: Count = 1
    """Number of participants in each room who send."""
    bytes: Annotated[int, Meta(ge=512, le=20_000)] = 2048
    """Size of each frame, in bytes."""


class JoinStormStage(StageOptions, frozen=True, tag="storm"):
    """Stage in which all clients connect and join the same room at once."""

    sessions: Count = 300


class IdleStage(StageOptions, frozen=True, tag="idle"):
    """Stage that measures the memory of idle sessions, in rooms of two that have exchanged a few offers."""

    sessions: Count = 5000
    messages: Annotated[int, Meta(ge=0, le=1000)] = 4
    bytes: SdpBytes = 2048
    seen: bool = True
    """Whether clients acknowledge received events. Without acknowledgements, the node keeps the events for a resume."""


class HeartbeatStage(StageOptions, frozen=True, tag="heartbeat"):
    """Stage in which sessions only send heartbeats."""

    sessions: Count = 1000
    room_size: Count = 4


class SlowReaderStage(StageOptions, frozen=True, tag="slow-reader"):
    """Stage that broadcasts events to a room in which some clients never read their socket."""

    readers: Count = 4
    slow: Count = 20
    bytes: MessageBytes = 2048


class CallsStage(StageOptions, frozen=True, tag="calls"):
    """Stage of whole calls without media: people join, negotiate, speak in turns, and leave."""

    sessions: Count = 1000
    room_size: Annotated[int, Meta(ge=2, le=12)] = 4
    call: Literal["p2p", "node"] = "p2p"
    """Whether Palaver's clients negotiate with each other or with the media node."""
    client: Literal["current", "0.6", "livekit"] = "current"
    """Client to imitate: the browser client of this release or of 0.6, or LiveKit's JavaScript SDK."""


AnyStage = (
    RelayStage
    | TrickleStage
    | FanoutStage
    | JoinsStage
    | JoinStormStage
    | IdleStage
    | HeartbeatStage
    | SlowReaderStage
    | AudienceStage
    | MediaStage
    | CallsStage
)


class Scenario(Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """Load test as defined in a TOML file: its stages, which run concurrently, and its durations."""

    stage: Annotated[list[AnyStage], Meta(min_length=1, max_length=16)]
    about: str = ""
    warm_up: Seconds = 2.0
    seconds: Annotated[float, Meta(gt=0, le=86_400)] = 10.0
    """Duration of the measurement, in seconds."""
    connecting: Count = 128
    """Number of simultaneous connection attempts during the setup."""
    connect_seconds: Annotated[float, Meta(gt=0, le=3600)] = 60.0
    """Timeout of the setup, in seconds."""
    max_latency_ms: Annotated[float, Meta(gt=0, le=60_000)] = 100.0
    """Highest 99th percentile of the latency at which a step of a ramp passes, in ms."""

    @property
    def is_storm(self) -> bool:
        return isinstance(self.stage[0], JoinStormStage)


_KINDS: Final = {str(kind.__struct_config__.tag): kind for kind in get_args(AnyStage)}
_KEYS: Final = sorted({key for kind in (Scenario, *_KINDS.values()) for key in kind.__struct_encode_fields__})


def load_preset(name: str) -> Scenario:
    """Return the preset with this name, one of PRESETS."""
    text = files("palaver.cli.bench").joinpath("presets", f"{name}.toml").read_text("utf-8")
    return parse_scenario(text, name)


def load_scenario(path: Path) -> Scenario:
    """Load a scenario from a TOML file. Raises ScenarioError with the location and the violated rule."""
    try:
        return _convert_scenario(read_toml(path).document, str(path))
    except TextFileError as error:
        raise ScenarioError(_error_with_location(str(path), error)) from None


def parse_scenario(text: str, where: str) -> Scenario:
    """Parse a scenario in TOML. `where` is the location in error messages."""
    try:
        return _convert_scenario(parse_toml(text), where)
    except TextFileError as error:
        raise ScenarioError(_error_with_location(where, error)) from None


def _error_with_location(where: str, error: TextFileError) -> str:
    return f"{where}:{error.line}: {error}" if error.line else f"{where}: {error}"


def _convert_scenario(document: dict[str, Any], where: str) -> Scenario:
    try:
        scenario = msgspec.convert(document, Scenario)
    except msgspec.ValidationError as error:
        raise ScenarioError(f"{where}: {error}{_hint(str(error))}") from None
    for stage in scenario.stage:
        if len(scenario.stage) > 1 and isinstance(stage, JoinStormStage | MediaStage):
            raise ScenarioError(f"{where}: {stage.label} must be the only stage of its scenario")
    labels = [stage.label for stage in scenario.stage]
    if len(set(labels)) < len(labels):
        raise ScenarioError(f"{where}: two stages have the same name; give them a `name` each")
    return scenario


def _hint(message: str) -> str:
    """Return advice to append to a validation error of msgspec, such as a similar key, or an empty string."""
    if message.endswith("`$.stage`"):
        return "; each stage begins with [[stage]]"
    if ".kind`" in message or "field `kind`" in message:
        return f"; a stage is one of {', '.join(_KINDS)}"
    unknown = re.search(r"unknown field `(.+?)`", message)
    suggestions = difflib.get_close_matches(unknown[1], _KEYS, n=1) if unknown else []
    return f"; did you mean {suggestions[0]}?" if suggestions else ""


def with_options(scenario: Scenario, where: str, **changes: Any) -> Scenario:
    """Return the scenario with overrides from the command line. A stage option changes in every stage that has it.

    Raises ScenarioError if a value is out of range, or if no stage has the option.
    """
    raw = msgspec.to_builtins(scenario)
    for name, value in changes.items():
        if value is None:
            continue
        key = name.replace("_", "-")
        tables = [raw] if key in raw else [stage for stage in raw["stage"] if key in stage]
        if not tables:
            raise ScenarioError(f"{where}: no stage has {key}")
        for table in tables:
            table[key] = value
        try:
            scenario = msgspec.convert(raw, Scenario)
        except msgspec.ValidationError as error:
            # After " - at ", msgspec names an internal path that does not occur in the user's file.
            rule = str(error).partition(" - at ")[0]
            raise ScenarioError(f"{where}: {key} ({value}): {rule}") from None
    return scenario
