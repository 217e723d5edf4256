"""State of a room in LiveKit's terms, kept up to date by the events of the signaling protocol."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec
from livekit.protocol.models import (
    ClientInfo,
    ConnectionQuality,
    DisconnectReason,
    ParticipantInfo,
    ParticipantPermission,
    Room,
    SpeakerInfo,
    TrackInfo,
)
from livekit.protocol.rtc import (
    ConnectionQualityInfo,
    ConnectionQualityUpdate,
    ParticipantUpdate,
    RoomUpdate,
    SignalResponse,
    SpeakersChanged,
)

from palaver.doors.livekit.data_track_router import describe_data_track, describe_data_tracks
from palaver.doors.livekit.ids import participant_sid, room_sid
from palaver.doors.livekit.track import LIVEKIT_SOURCES, Track, TrackDetails
from palaver.protocol import events
from palaver.protocol.methods.session import JoinResult, PeerInfo
from palaver.protocol.types import LIVEKIT_KIND, LIVEKIT_KIND_DETAILS, LIVEKIT_METADATA, MediaLoss, layer_sizes
from palaver.rooms.rights import has_dependent_kind

SPEAKING_LEVEL: Final = 0.5
"""Audio level reported for every active speaker if the room's media node measures no levels, from 0 to 1."""
GOOD_SCORE: Final = 3.0
"""Minimum mean opinion score (MOS) for the connection quality GOOD."""
EXCELLENT_SCORE: Final = 4.0
"""Minimum mean opinion score (MOS) for the connection quality EXCELLENT."""
PROTOCOL_TRAIT: Final = "lk.protocol"
"""Name of the trait with a client's `client_protocol`, from which other SDKs know whether it accepts RPC as a stream."""
CAPABILITIES_TRAIT: Final = "lk.capabilities"
"""Name of the trait with the numbers of a client's `capabilities`, separated by commas."""
MAX_CAPABILITIES: Final = 10
"""Maximum number of capabilities of a client. More would not fit into a trait."""
KIND_DETAILS: Final = dict(ParticipantInfo.KindDetail.items())
DISCONNECT_REASONS: Final[Mapping[tuple[str, MediaLoss | None], DisconnectReason]] = {
    ("left", None): DisconnectReason.CLIENT_INITIATED,
    ("left", "node"): DisconnectReason.MEDIA_FAILURE,
    ("left", "connection"): DisconnectReason.MEDIA_FAILURE,
    ("replaced", None): DisconnectReason.DUPLICATE_IDENTITY,
    ("replaced", "node"): DisconnectReason.MIGRATION,
    ("replaced", "connection"): DisconnectReason.MEDIA_FAILURE,
    ("timeout", None): DisconnectReason.CONNECTION_TIMEOUT,
    ("kicked", None): DisconnectReason.PARTICIPANT_REMOVED,
    ("closed", None): DisconnectReason.ROOM_DELETED,
    ("shutdown", None): DisconnectReason.SERVER_SHUTDOWN,
}
"""LiveKit's reason, by the reason of a leave and the loss of media before the leave. The rows with None are the defaults."""


class RoomView:
    """Participants and tracks of a room, as one client sees them. `apply` converts events to messages for the client."""

    def __init__(self, joined: JoinResult, first_version: int = 1, traits: dict[str, str] | None = None) -> None:
        """Build the view from the result of a join.

        After a resume, `first_version` must exceed all participant versions that the client has received. `traits` are those
        of the client itself.
        """
        self.own_peer = joined.you.peer
        self.grants: Mapping[str, Any] = joined.you.grants
        self._may_observers_chat = joined.room.chat == "everybody"
        self.participants: dict[str, PeerInfo] = {peer.peer: peer for peer in joined.peers}
        you = joined.you
        self.participants[self.own_peer] = PeerInfo(
            you.peer, you.identity, you.role, you.name, you.attributes, joined_at=you.joined_at, traits=traits or {}
        )
        self.tracks: dict[str, Track] = {
            producer.id: Track.of(producer) for producer in joined.producers if producer.kind != "data"
        }
        self.tracks |= {
            producer.id: Track.own(self.own_peer, producer)
            for producer in joined.you.producers
            if producer.kind != "data"
        }
        self.data_tracks = {self.own_peer: {info.sid: info for info in describe_data_tracks(you.producers)}}
        """Data tracks by the peer id of their publisher, and by their id."""
        for producer in joined.producers:
            if (info := describe_data_track(producer)) is not None:
                self.data_tracks.setdefault(producer.peer, {})[producer.id] = info
        self.room = Room(
            sid=room_sid(joined.room.epoch),
            name=joined.room.id,
            metadata=joined.room.attributes.get(LIVEKIT_METADATA, ""),
            active_recording=joined.room.recorded is True,
        )
        self.room.creation_time, self.room.creation_time_ms = joined.room.epoch // 10**6, joined.room.epoch // 1000
        self.room.max_participants = as_uint32(joined.room.max_peers or 0)
        self._unseen = (joined.room.audience or 0) - you.unlisted
        """Number of participants whom the room counts, minus those in `participants`. Hidden others do not count."""
        self.recount()
        self.last_version = first_version - 1
        self._speakers: list[str] = []
        self._new_publishers: tuple[str, ...] = ()
        """Peers with audio or video tracks that the client has not been told of."""

    def tracks_of(self, peer: str) -> list[Track]:
        return [track for track in self.tracks.values() if track.peer == peer]

    def recount(self) -> bool:
        """Update the room's numbers of participants and publishers. Return whether one of them has changed."""
        before = self.room.num_participants, self.room.num_publishers
        dependents = sum(
            has_dependent_kind(info.attributes)
            or (self.grants if peer == self.own_peer else info.grants).get("recorder", False)
            for peer, info in self.participants.items()
        )
        self.room.num_participants = max(0, len(self.participants) - dependents + self._unseen)
        self.room.num_publishers = len({track.peer for track in self.tracks.values()})
        return before != (self.room.num_participants, self.room.num_publishers)

    def room_update(self) -> SignalResponse:
        self.recount()
        return SignalResponse(room_update=RoomUpdate(room=self.room))

    # --- messages about participants ---

    def known_qualities(self) -> Iterator[SignalResponse]:
        """Yield a message with the connection quality of all participants who have one, if there are any."""
        scores = {peer: info.quality for peer, info in self.participants.items() if info.quality is not None}
        if scores:
            yield _quality_update(scores)

    def participant(self, peer: str, state: ParticipantInfo.State = ParticipantInfo.ACTIVE) -> ParticipantInfo:
        return self._describe(peer, state, [track.info for track in self.tracks_of(peer)])

    def _describe_all(self, peers: Iterable[str]) -> list[ParticipantInfo]:
        """Describe those of `peers` who are in the room, with one pass over all tracks."""
        tracks: dict[str, list[TrackInfo]] = {peer: [] for peer in peers if peer in self.participants}
        for track in self.tracks.values():
            if track.peer in tracks:
                tracks[track.peer].append(track.info)
        return [self._describe(peer, ParticipantInfo.ACTIVE, infos) for peer, infos in tracks.items()]

    def _describe(self, peer: str, state: ParticipantInfo.State, tracks: list[TrackInfo]) -> ParticipantInfo:
        participant = self.participants[peer]
        self.last_version += 1
        return ParticipantInfo(
            sid=participant_sid(peer),
            identity=participant.identity,
            name=participant.name,
            state=state,
            tracks=tracks,
            data_tracks=self.data_tracks.get(peer, {}).values(),
            is_publisher=bool(tracks or self.data_tracks.get(peer)),
            version=self.last_version,
            joined_at=participant.joined_at // 1000,
            joined_at_ms=participant.joined_at,
            permission=permission_of(self._effective_grants(participant)),
            **client_of(participant.traits),
            **profile_of(participant.attributes, participant.grants),
        )

    def _effective_grants(self, participant: PeerInfo) -> Mapping[str, Any]:
        if participant.peer == self.own_peer:
            may_chat = self._may_observers_chat and self.grants.get("canChat")
            return {**self.grants, "canPublishData": True} if may_chat else self.grants
        if participant.role != "observer":
            return participant.grants
        may_chat = self._may_observers_chat and participant.grants.get("canPublishData", True)
        return {**participant.grants, "canPublish": False, "canPublishData": may_chat}

    def others(self) -> list[ParticipantInfo]:
        return self._describe_all(peer for peer in self.participants if peer != self.own_peer)

    def update(self, peers: Iterable[str]) -> SignalResponse:
        """Return a LiveKit participant update with the current state of the participants `peers`, except those who have left."""
        return _update(self._describe_all(peers))

    @property
    def has_new_tracks(self) -> bool:
        return bool(self._new_publishers)

    def announce_new_tracks(self) -> SignalResponse:
        """Return one update for all audio and video that was added since the last call, such as a microphone and a camera."""
        peers, self._new_publishers = self._new_publishers, ()
        return self.update(peers)

    def own_update(self) -> SignalResponse:
        return self.update([self.own_peer])

    def remove_participant(self, left: events.PeerLeft) -> SignalResponse:
        """Remove a participant and its tracks, and return the update that marks the participant as disconnected.

        After a resume, the participant may already be missing from the view.
        """
        peer = left.peer
        self.data_tracks.pop(peer, None)
        self.tracks = {id: track for id, track in self.tracks.items() if track.peer != peer}
        if peer in self.participants:
            # SDKs apply the update before they report the leave, so missing fields would erase the name and attributes.
            info = self._describe(peer, ParticipantInfo.DISCONNECTED, [])
            del self.participants[peer]
        else:
            self.last_version += 1
            info = ParticipantInfo(sid=participant_sid(peer), identity=left.identity, version=self.last_version)
        info.state = ParticipantInfo.DISCONNECTED
        info.disconnect_reason = disconnect_reason(left.reason, left.media_loss)
        return _update([info])

    # --- events ---

    def catch_up(self, missed: list[Any]) -> Iterator[SignalResponse]:
        """Yield the messages that bring a resuming client up to date.

        `missed` are the events that the client has missed. The view already has the current participants and tracks, so only
        departures and active speakers are replayed.
        """
        speakers: events.ActiveSpeakers | None = None
        for event in missed:
            params = event["params"]
            match event["method"]:
                case events.PeerLeft.method if not (params.get("unlisted") and params["peer"] in self.participants):
                    yield self.remove_participant(msgspec.convert(params, events.PeerLeft))
                case events.ActiveSpeakers.method:
                    speakers = msgspec.convert(params, events.ActiveSpeakers)
        yield self.update(self.participants)
        yield self.room_update()
        yield from self.known_qualities()
        self._speakers = [*self.participants]  # the client may show any participant as speaking
        if speakers is not None:
            yield self._update_speakers(speakers)

    def apply(self, event: events.Event) -> Iterator[SignalResponse]:  # noqa: PLR0912
        """Apply an event, and yield the messages for the client. New audio and video wait for `announce_new_tracks`."""
        match event:
            case events.PeerJoined():
                self.participants[event.peer] = PeerInfo(
                    event.peer,
                    event.identity,
                    event.role,
                    event.name,
                    event.attributes,
                    joined_at=event.joined_at,
                    grants=event.grants,
                    traits=event.traits,
                )
                yield self.update([event.peer])
            case events.PeerUpdated() if participant := self.participants.get(event.peer):
                participant.name, participant.attributes, participant.traits = (
                    event.name,
                    event.attributes,
                    event.traits,
                )
                yield self.update([event.peer])
            case events.PeerRole() if participant := self.participants.get(event.peer):
                participant.role, participant.grants = event.role, event.grants
                yield self.update([event.peer])
            case events.PeerLeft():
                self._unseen += event.unlisted
                yield self.remove_participant(event)
            case events.ProducerAdded() if event.kind != "data":
                self.tracks[event.id] = Track.of(event)
                self._new_publishers += (event.peer,)
            case events.ProducerAdded() if (info := describe_data_track(event)) is not None:
                self.data_tracks.setdefault(event.peer, {})[event.id] = info
                yield self.update([event.peer])
            case events.ProducerClosed() if event.id in self.data_tracks.get(event.peer, ()):
                del self.data_tracks[event.peer][event.id]
                yield self.update([event.peer])
            case events.ProducerClosed() if event.id in self.tracks:
                del self.tracks[event.id]
                yield self.update([event.peer])
            case events.ProducerPaused() | events.ProducerResumed():
                yield from self._mute([event.id], isinstance(event, events.ProducerPaused))
            case events.MediaMuted() | events.MediaUnmuted():
                yield from self._mute(event.producers, isinstance(event, events.MediaMuted))
            case events.ProducerReplaced() if track := self.tracks.get(event.id):
                track.source, track.label = event.source, event.label
                yield self.update([event.peer])
            case events.ProducerUpdated() if track := self.tracks.get(event.id):
                track.details = TrackDetails.of(event.metadata)
                yield self.update([event.peer])
            case events.YouRole():
                self.grants = event.grants
                yield self.own_update()
            case events.ActiveSpeakers():
                yield self._update_speakers(event)
            case events.PeerQuality():
                yield _quality_update({event.peer: event.score})
            case events.ProducerLayers() if track := self.tracks.get(event.id):
                track.sizes = layer_sizes(event.layers)
                yield self.update([track.peer])
            case events.RoomUpdated():
                self.room.metadata = event.attributes.get(LIVEKIT_METADATA, "")
                self.room.max_participants = as_uint32(event.max_peers or 0)
                yield self.room_update()
                if self._may_observers_chat != (event.chat == "everybody"):
                    self._may_observers_chat = not self._may_observers_chat
                    yield self.update(self.participants)
            case events.AudienceSize():
                self._unseen = event.size + event.listed + self.grants.get("hidden", False) - len(self.participants)
                yield self.room_update()
            case events.RecordingStarted() | events.RecordingEnded():
                self.room.active_recording = isinstance(event, events.RecordingStarted)
                yield self.room_update()

    def _mute(self, producers: Iterable[str], is_muted: bool) -> Iterator[SignalResponse]:
        tracks = [self.tracks[id] for id in producers if id in self.tracks]
        for track in tracks:
            track.is_muted = is_muted
        if tracks:
            yield self.update({track.peer: None for track in tracks})

    def _update_speakers(self, event: events.ActiveSpeakers) -> SignalResponse:
        silent = [peer for peer in self._speakers if peer not in event.peers]
        self._speakers = event.peers
        levels = zip(event.peers, event.levels or [SPEAKING_LEVEL] * len(event.peers), strict=True)
        speakers = [SpeakerInfo(sid=participant_sid(peer), level=level, active=True) for peer, level in levels]
        speakers += [SpeakerInfo(sid=participant_sid(peer)) for peer in silent]
        return SignalResponse(speakers_changed=SpeakersChanged(speakers=speakers))


def _update(participants: Iterable[ParticipantInfo]) -> SignalResponse:
    return SignalResponse(update=ParticipantUpdate(participants=participants))


def disconnect_reason(reason: str, media_loss: MediaLoss | None) -> DisconnectReason:
    default = DISCONNECT_REASONS.get((reason, None), DisconnectReason.UNKNOWN_REASON)
    return DISCONNECT_REASONS.get((reason, media_loss), default)


def profile_of(attributes: Mapping[str, str], grants: Mapping[str, Any]) -> dict[str, Any]:
    """Split a participant's attributes into `metadata`, `kind`, `kind_details` and `attributes` of a ParticipantInfo."""
    others = dict(attributes)
    metadata, kind = others.pop(LIVEKIT_METADATA, ""), others.pop(LIVEKIT_KIND, "").upper()
    if not kind and grants.get("hidden") and grants.get("recorder"):
        kind = "EGRESS"  # applications would take a node's recorder for a person
    is_known = kind in ParticipantInfo.Kind.keys()  # noqa: SIM118 — an EnumTypeWrapper, not a dictionary
    details = others.pop(LIVEKIT_KIND_DETAILS, "").upper().split(",")
    return {
        "metadata": metadata,
        "kind_details": [KIND_DETAILS[name] for name in details if name in KIND_DETAILS],
        "attributes": others,
        "kind": ParticipantInfo.Kind.Value(kind) if is_known else ParticipantInfo.STANDARD,
    }


def traits_of(client: ClientInfo) -> dict[str, str]:
    """Return the protocol version and capabilities of a LiveKit client, as traits of the signaling protocol."""
    capabilities = sorted({number for number in client.capabilities if number > 0})[:MAX_CAPABILITIES]
    traits = {PROTOCOL_TRAIT: str(client.client_protocol or ""), CAPABILITIES_TRAIT: ",".join(map(str, capabilities))}
    return {name: value for name, value in traits.items() if value}


def client_of(traits: Mapping[str, str]) -> dict[str, Any]:
    """Convert a participant's traits to the fields `client_protocol` and `capabilities` of a ParticipantInfo."""
    if not traits:
        return {}
    return {
        "client_protocol": max(read_numbers(traits.get(PROTOCOL_TRAIT, "")), default=0),
        "capabilities": read_numbers(traits.get(CAPABILITIES_TRAIT, "")),
    }


def read_numbers(text: str) -> list[int]:
    """Return the entries of a comma-separated list that are numbers and fit into a 32-bit field."""
    return [int(entry) for entry in text.split(",") if entry.isascii() and entry.isdigit() and len(entry) < 10]


def as_uint32(number: float) -> int:
    return int(min(number, 2**32 - 1))


def with_metadata(attributes: Mapping[str, str], metadata: str) -> dict[str, str]:
    """Return LiveKit's attributes and metadata of a participant as attributes of the signaling protocol."""
    return {**attributes, LIVEKIT_METADATA: metadata} if metadata else dict(attributes)


def attribute_changes(attributes: Mapping[str, str], metadata: str) -> dict[str, str | None]:
    """Convert a LiveKit update of a participant. Empty attributes are removed, and empty metadata means no change."""
    return {name: value or None for name, value in with_metadata(attributes, metadata).items()}


def permission_of(grants: Mapping[str, Any]) -> ParticipantPermission:
    """Convert grants to LiveKit's permissions. Missing grants have the defaults of a token."""
    return ParticipantPermission(
        can_subscribe=grants.get("canSubscribe", True),
        can_publish=grants.get("canPublish", True),
        can_publish_data=grants.get("canPublishData", True),
        can_publish_sources=[LIVEKIT_SOURCES[source] for source in grants.get("canPublishSources", ())],
        hidden=grants.get("hidden", False),
        can_update_metadata=grants.get("canUpdateOwnMetadata", True),
        recorder=grants.get("recorder", False),
        agent=grants.get("agent", False),
    )


def _quality_update(scores: Mapping[str, float]) -> SignalResponse:
    """Return the message with the connection quality for each mean opinion score in `scores`, which is by peer id."""
    updates = [
        ConnectionQualityInfo(participant_sid=participant_sid(peer), quality=_quality_of(score), score=score)
        for peer, score in scores.items()
    ]
    return SignalResponse(connection_quality=ConnectionQualityUpdate(updates=updates))


def _quality_of(score: float) -> ConnectionQuality:
    if score >= EXCELLENT_SCORE:
        return ConnectionQuality.EXCELLENT
    return ConnectionQuality.GOOD if score >= GOOD_SCORE else ConnectionQuality.POOR
