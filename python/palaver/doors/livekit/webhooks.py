"""Webhook events in the format of LiveKit's `WebhookEvent`, for applications that read them with its SDKs."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec import Struct

from palaver.doors.livekit.egress_info import STATES, egress_info
from palaver.doors.livekit.ids import participant_sid, room_sid, track_sid
from palaver.doors.livekit.ingress_webhooks import ingress_event
from palaver.protocol.methods.producer import ProducerInfo
from palaver.protocol.types import LIVEKIT_KIND, LIVEKIT_METADATA
from palaver.protocol.webhooks import (
    SOURCES,
    EventName,
    WebhookEvent,
    WebhookParticipant,
    WebhookTrack,
)
from palaver.rooms.jobs import REGISTRY

EVENTS: Final = frozenset[EventName](
    {"room_started", "room_finished", "participant_joined", "participant_left", "track_published", "track_unpublished"}
)
"""Names of the webhook events that LiveKit also has. `mix_updated` becomes an egress event, and the others are not sent."""
KINDS: Final = frozenset({"INGRESS", "EGRESS", "SIP", "AGENT"})
DISCONNECT_REASONS: Final = {
    "left": "CLIENT_INITIATED",
    "timeout": "CONNECTION_TIMEOUT",
    "kicked": "PARTICIPANT_REMOVED",
    "replaced": "DUPLICATE_IDENTITY",
    "closed": "ROOM_DELETED",
    "shutdown": "SERVER_SHUTDOWN",
}
"""LiveKit's reason for each reason of `participant_left`."""


class _Message(Struct, rename="camel", omit_defaults=True):
    """Base class of messages in Protobuf's JSON, which omits defaults and writes 64-bit numbers as text."""


class _Room(_Message):
    sid: str
    name: str
    creation_time: str
    metadata: str = ""


class _Participant(_Message):
    sid: str
    identity: str
    state: str
    name: str = ""
    metadata: str = ""
    attributes: dict[str, str] = {}
    kind: str = ""
    disconnect_reason: str = ""
    joined_at: str = "0"
    joined_at_ms: str = "0"


class _Event(_Message):
    event: EventName
    id: str
    created_at: str
    room: _Room
    participant: _Participant | None = None
    track: dict[str, Any] | None = None


def livekit_events(body: bytes) -> list[bytes]:
    """Return the webhooks that LiveKit would send for an encoded event."""
    return [webhook for convert in (livekit_event, ingress_event) if (webhook := convert(body)) is not None]


def livekit_event(body: bytes) -> bytes | None:
    """Return an encoded event in LiveKit's format, or None if LiveKit has no such event or room."""
    event = msgspec.json.decode(body, type=WebhookEvent)
    if event.event == "mix_updated" and event.mix is not None:
        header = {"event": STATES[event.mix.state][1], "id": event.id, "createdAt": str(event.created_at)}
        return msgspec.json.encode(header | {"egressInfo": egress_info(event.mix)})
    if event.event not in EVENTS or event.room.name.startswith(REGISTRY):
        return None
    room, track = event.room, event.track
    if track is not None and track.sid.startswith("DTR_"):  # LiveKit has no events for data tracks
        return None
    return msgspec.json.encode(
        _Event(
            event.event,
            event.id,
            str(event.created_at),
            _Room(room_sid(room.epoch), room.name, str(room.epoch // 1_000_000), room.metadata),
            None if event.participant is None else _participant(event.participant, event),
            None if track is None else _track(track),
        )
    )


def _track(track: WebhookTrack) -> dict[str, Any]:
    """Return the `TrackInfo` that clients and the server API have for a track."""
    # Every node imports this module, but only those with LiveKit's webhook format should load Protobuf.
    from google.protobuf.json_format import MessageToDict

    from palaver.doors.livekit.track import Track

    if track.type == "DATA":
        return {"sid": track_sid(track.sid), "type": track.type, "name": track.name, "muted": track.muted}
    producer = ProducerInfo(
        track.sid,
        peer="",
        kind="video" if track.type == "VIDEO" else "audio",
        source=next(source for source, name in SOURCES.items() if name == track.source),
        paused=track.muted,
        label=track.name,
        sizes=track.sizes,
        encrypted=track.encrypted,
        codec=track.codec,
        backup_codec=track.backup_codec,
        metadata=track.metadata,
    )
    return MessageToDict(Track.of(producer).info) | {"type": track.type}  # Protobuf omits AUDIO, its default


def _participant(participant: WebhookParticipant, event: WebhookEvent) -> _Participant:
    attributes = dict(participant.attributes)
    metadata, kind = attributes.pop(LIVEKIT_METADATA, ""), attributes.pop(LIVEKIT_KIND, "").upper()
    has_left = event.event == "participant_left"
    return _Participant(
        participant_sid(participant.sid),
        participant.identity,
        "DISCONNECTED" if has_left else "ACTIVE",
        participant.name,
        metadata,
        attributes,
        kind if kind in KINDS else "",
        DISCONNECT_REASONS.get(event.reason, "") if has_left else "",
        str(participant.joined_at // 1000),
        str(participant.joined_at),
    )
