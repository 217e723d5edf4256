"""Webhook events in the format of LiveKit's `WebhookEvent`, for applications that read them with its SDKs.

A webhook is made from the stored event alone, because it may be sent much later, or by the room's next owner. Rooms and
participants are described by the functions of the server API.
"""

from collections.abc import Iterator
from typing import Any, Final

import msgspec
from google.protobuf.json_format import MessageToDict
from livekit.protocol.models import ParticipantInfo, Room

from palaver.admin.schemas import ParticipantView, RoomView
from palaver.doors.livekit.egress_info import STATES, egress_info
from palaver.doors.livekit.ids import participant_sid, room_sid, track_sid
from palaver.doors.livekit.room_service import describe_participant, describe_room
from palaver.doors.livekit.room_view import disconnect_reason
from palaver.doors.livekit.track import Track
from palaver.protocol.methods.producer import ProducerInfo, description_of
from palaver.protocol.types import LIVEKIT_INGRESS, LIVEKIT_KIND, LIVEKIT_METADATA
from palaver.protocol.webhooks import (
    LIVEKIT_EVENTS,
    SOURCES,
    WebhookEvent,
    WebhookParticipant,
    WebhookState,
    WebhookTrack,
)
from palaver.rooms.reserved import REGISTRY

INGRESS_EVENTS: Final = {
    "participant_joined": ("ingress_started", "ENDPOINT_PUBLISHING"),
    "participant_left": ("ingress_ended", "ENDPOINT_INACTIVE"),
}
"""LiveKit's additional event and the status of the ingress, for each event of an ingress's participant."""
ROOM_END_REASONS: Final = {
    "shutdown": "ROOM_END_SERVER_SHUTDOWN",
    "restart": "ROOM_END_SERVER_SHUTDOWN",
    "reunited": "ROOM_END_SUPERSEDED",
}
"""LiveKit's reason for each reason of `room_finished` that is neither a request nor a timeout."""
NANOSECONDS: Final = 1_000_000_000


def livekit_events(body: bytes) -> list[bytes]:
    """Return the webhooks that LiveKit would send for an encoded event."""
    return [*map(msgspec.json.encode, _convert(msgspec.json.decode(body, type=WebhookEvent)))]


def _convert(event: WebhookEvent) -> Iterator[dict[str, Any]]:
    """Yield the webhooks in Protobuf's JSON, which writes 64-bit numbers as text."""
    header: dict[str, Any] = {"event": event.event, "id": event.id, "createdAt": str(event.created_at)}
    participant, track, mix = event.participant, event.track, event.mix
    if event.event == "mix_updated" and mix is not None:
        room = {"sid": room_sid(mix.epoch), "name": mix.room}
        yield header | {"event": STATES[mix.state][1], "room": room, "egressInfo": egress_info(mix)}
    if event.event not in LIVEKIT_EVENTS or event.room.name.startswith(REGISTRY):
        return
    if track is not None and track.sid.startswith("DTR_"):  # LiveKit has no events for data tracks
        return
    header["room"] = MessageToDict(_room(event))
    webhook = dict(header)
    if participant is not None:
        webhook["participant"] = MessageToDict(_participant(participant, event))
    if track is not None:
        webhook["track"] = _track(track)
    if event.event == "room_finished":
        default = "ROOM_END_IDLE_TIMEOUT" if event.by is None else "ROOM_END_API_DELETE"
        webhook["roomEndReason"] = ROOM_END_REASONS.get(event.reason, default)
    yield webhook
    if event.event in INGRESS_EVENTS and participant is not None and _is_ingress(participant):
        name, status = INGRESS_EVENTS[event.event]
        yield header | {"event": name, "id": f"{event.id}-ingress", "ingressInfo": _ingress(participant, event, status)}


def _room(event: WebhookEvent) -> Room:
    state = event.state or WebhookState()
    view = RoomView(
        id=event.room.name,
        epoch=event.room.epoch,
        version=0,
        locked=False,
        producers=0,
        participants=state.participants,
        dependents=state.dependents,
        publishers=state.publishers,
        attributes={LIVEKIT_METADATA: event.room.metadata},
        max_peers=state.max_peers,
        recorded=state.recorded,
        wait_s=state.wait_s,
        empty_s=state.empty_s,
    )
    return describe_room(view)


def _participant(participant: WebhookParticipant, event: WebhookEvent) -> ParticipantInfo:
    state = event.state or WebhookState()
    view = ParticipantView(
        peer=participant.sid,
        identity=participant.identity,
        role=participant.role,
        state="joined",
        session="",
        consumers=0,
        name=participant.name,
        attributes=participant.attributes,
        joined_at=participant.joined_at,
        producers=state.producers,
        grants=state.grants,
        traits=state.traits,
        version=state.version,
    )
    info = describe_participant(view)
    if not state.grants:  # an event of release 0.3.0, for which the defaults would claim too much
        info.ClearField("permission")
    if event.event == "participant_left":
        info.state = ParticipantInfo.DISCONNECTED
        info.disconnect_reason = disconnect_reason(event.reason, event.media_loss)
    return info


def _track(track: WebhookTrack) -> dict[str, Any]:
    """Return the `TrackInfo` that clients and the server API have for a track."""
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
        **description_of(track),
    )
    return MessageToDict(Track.of(producer).info) | {"type": track.type}  # Protobuf omits AUDIO, its default


def _is_ingress(participant: WebhookParticipant) -> bool:
    # Participants can set the id of an ingress as an attribute, but not their kind.
    return LIVEKIT_INGRESS in participant.attributes and participant.attributes.get(LIVEKIT_KIND) == "ingress"


def _ingress(participant: WebhookParticipant, event: WebhookEvent, status: str) -> dict[str, Any]:
    return {
        "ingressId": participant.attributes[LIVEKIT_INGRESS],
        "inputType": "WHIP_INPUT",
        "reusable": True,
        "bypassTranscoding": True,
        "enableTranscoding": False,
        "roomName": event.room.name,
        "participantIdentity": participant.identity,
        "participantName": participant.name,
        "participantMetadata": participant.attributes.get(LIVEKIT_METADATA, ""),
        "state": {
            "status": status,
            "roomId": room_sid(event.room.epoch),
            "resourceId": participant_sid(participant.sid),
            "startedAt": str(participant.joined_at * NANOSECONDS // 1000),
            "endedAt": str(event.created_at * NANOSECONDS if event.event == "participant_left" else 0),
        },
    }
