"""Tracks that a LiveKit client publishes, from their announcement with `add_track` to their producers."""

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import msgspec
from google.protobuf.message import DecodeError
from livekit.protocol import rtc
from livekit.protocol.models import TrackType
from livekit.protocol.rtc import RequestResponse, SignalResponse
from msgspec import Struct
from msgspec.structs import replace

from palaver.doors.client import InProcessClient, RequestRefused
from palaver.doors.livekit.data_track_router import publisher_handle
from palaver.doors.livekit.ids import participant_sid, producer_of, track_sid
from palaver.doors.livekit.media_sections import (
    PublishedTrack,
    SendingFormat,
    common_codecs,
    remove_codecs,
    request_formats,
    sent_tracks,
)
from palaver.doors.livekit.resume_state import (
    MAX_ANNOUNCED,
    ResumeState,
    fit_into_token,
)
from palaver.doors.livekit.room_view import (
    RoomView,
)
from palaver.doors.livekit.track import CODECS, Track, codec_named
from palaver.protocol import events
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.producer import (
    ChangedFlagResult,
    CloseProducer,
    CreateProducerResult,
    OwnProducerInfo,
    PauseProducerResult,
    ProducerIdParams,
    UpdateProducer,
)
from palaver.protocol.sdp.text import ParsedSdp
from palaver.protocol.types import Kind
from palaver.rooms.rights import Grants
from palaver.signaling.admission import require_publishing

log = logging.getLogger(__name__)

TRANSPORT: Final = "livekit"
"""Id of the transport on which clients publish. Clients with one peer connection also receive on it."""
MAX_ANNOUNCEMENT_BYTES: Final = 4096
"""Maximum size of an `add_track` request, in bytes. The node stores such requests, which usually have about 200 bytes."""
REFUSALS: Final = {
    "forbidden": RequestResponse.NOT_ALLOWED,
    "not_found": RequestResponse.NOT_FOUND,
    "limit": RequestResponse.LIMIT_EXCEEDED,
    "too_large": RequestResponse.LIMIT_EXCEEDED,
    "invalid_params": RequestResponse.INVALID_REQUEST,
}
"""LiveKit's `RequestResponse` reason for each error code of the signaling protocol."""


class PendingTrack(NamedTuple):
    """Track that a client has announced with `add_track`. The track is published once an offer contains it."""

    id: str
    """Id that the producer gets when the track is published."""
    request: rtc.AddTrackRequest
    """Client's request. If it has a `sid`, it announces the backup codec of that track instead of a new track."""

    @property
    def sdp_id(self) -> str:
        """Id of the track in the client's SDP offer. Android repeats the original track's `cid` for a backup codec."""
        codecs = self.request.simulcast_codecs
        return (codecs[0].cid if self.request.sid and codecs else "") or self.request.cid

    @property
    def kind(self) -> Kind:
        """Kind of media. The Go SDK announces a backup codec without a type."""
        if self.request.sid:
            return (
                "audio"
                if any(codec_named("audio", entry.codec) for entry in self.request.simulcast_codecs)
                else "video"
            )
        return "video" if self.request.type == TrackType.VIDEO else "audio"


@dataclass(eq=False)
class Publications:
    """Tracks that a LiveKit client publishes: its announcements, its producers, and who may subscribe to them.

    Call `publish` with each SDP offer and its answer, and `on_event` for each event, after the view has applied it. After
    a resume, call `restore` and then `catch_up`.
    """

    client: InProcessClient
    view: RoomView
    send: Callable[[SignalResponse], None]
    refresh_token: Callable[[], None]
    """Function that sends the client a token with the current values of `audience` and `announced`."""
    broken_encoders: frozenset[str] = frozenset()
    """Codecs that the node's answers omit from the sections that the client sends."""

    def __post_init__(self) -> None:
        self._announced: dict[str, PendingTrack] = {}
        """Announced tracks that no offer has contained yet, by the client's track id."""
        self._sent: Mapping[str, PublishedTrack] = {}
        """Tracks in the client's last SDP offer on this connection, by mid. Used to detect reused sections."""
        self._codecs: Mapping[str, list[str]] = {}
        """Negotiated codecs of each section in `_sent` that is new or unannounced, in the client's order of preference."""
        self._unannounced: set[str] = set()
        """Mids of the sections in `_sent` whose `add_track` has not arrived. Swift and Android send both concurrently."""
        self._permission: rtc.SubscriptionPermission | None = None
        """Client's rule for who may subscribe to its tracks. None allows everybody."""
        self.audience: tuple[str, ...] | None = None
        """Value of `ResumeState.audience` for `_permission`, cached because every ping needs the resume state."""

    @property
    def announced(self) -> tuple[tuple[str, bytes], ...]:
        """Value of `ResumeState.announced`: the newest announcements that fit into a token."""
        announced = [(id, request.SerializeToString()) for id, request in self._announced.values()]
        return fit_into_token(announced[::-1])[::-1]

    @property
    def awaits_video(self) -> bool:
        """Whether the client has announced a video that no offer has contained yet."""
        return any(announced.kind == "video" for announced in self._announced.values())

    def restore(self, state: ResumeState) -> None:
        """Restore the subscription permission and the announced but unpublished tracks of a resuming client."""
        # The last token may not have reached the client, so the allow-lists of published tracks count, too.
        allow_lists = [track.allow for track in self.view.tracks.values() if track.allow is not None]
        if state.audience is not None:
            allow_lists.append(frozenset(state.audience))
        if allow_lists:
            identities = frozenset.intersection(*allow_lists)
            allowed = [rtc.TrackPermission(participant_identity=identity, all_tracks=True) for identity in identities]
            self._set_permission(rtc.SubscriptionPermission(track_permissions=allowed))
        for id, serialized in state.announced:
            if id not in self.view.tracks:
                with contextlib.suppress(DecodeError, ProtocolError):  # the client can alter its token
                    announced = PendingTrack(id, rtc.AddTrackRequest.FromString(serialized))
                    self._check_announcement(announced)
                    self._announced[announced.sdp_id] = announced

    async def add_track(self, request: rtc.AddTrackRequest) -> None:
        """Assign an id to a track that the client offers next or has just offered, or refuse the track."""
        # A part of a message keeps the memory of the whole message alive.
        announced = PendingTrack(secrets.token_hex(8), rtc.AddTrackRequest.FromString(request.SerializeToString()))
        try:
            track = self._check_announcement(announced)
        except ProtocolError as error:
            self._refuse(RequestResponse(add_track=request), error)
            return
        mid = next((mid for mid in self._unannounced if self._sent[mid].id == announced.sdp_id), None)
        if mid is None:
            if len(self._announced) >= MAX_ANNOUNCED:
                del self._announced[next(iter(self._announced))]
            self._announced[announced.sdp_id] = announced
            self.refresh_token()  # first, so that a client that knows the id can resume with the announcement
        self.send(SignalResponse(track_published=rtc.TrackPublishedResponse(cid=request.cid, track=track.info)))
        if mid is not None:
            self._unannounced.remove(mid)
            await self._publish_section(mid, announced)
            self.send(self.view.own_update())

    def _check_announcement(self, announced: PendingTrack) -> Track:
        """Return the track that an announcement creates or extends by a backup codec.

        Raise ProtocolError too_large, invalid_params, not_found or forbidden if the track could not be published.
        """
        request = announced.request
        if request.ByteSize() > MAX_ANNOUNCEMENT_BYTES:
            raise ProtocolError("too_large", f"the request can have at most {MAX_ANNOUNCEMENT_BYTES} bytes")
        if request.sid:
            track = self._own_track(request.sid)
            if track is None:
                raise ProtocolError("not_found", "the participant has published no track with this sid")
            codecs = {codec_named(track.kind, codec.codec) for codec in request.simulcast_codecs}
            if not track.backup_codec or track.backup_codec not in codecs:
                raise ProtocolError("invalid_params", "the codec is not the backup codec of this track")
            return track
        if request.type not in (TrackType.AUDIO, TrackType.VIDEO):
            raise ProtocolError("invalid_params", "the type of a track must be AUDIO or VIDEO")
        track = Track.announced(announced.id, self.view.own_peer, request)
        _check_bounds(track.details)
        _check_bounds(track.producer(TRANSPORT))
        # The grants of the view already reflect the role.
        require_publishing(msgspec.convert(self.view.grants, Grants), "participant", track.source)
        return track

    def _own_track(self, sid: str) -> Track | None:
        track = self.view.tracks.get(producer_of(sid))
        return track if track is not None and track.peer == self.view.own_peer else None

    def _pending_request(self, sid: str) -> rtc.AddTrackRequest | None:
        return next((request for id, request in self._announced.values() if id == producer_of(sid)), None)

    async def update_audio_track(self, update: rtc.UpdateLocalAudioTrack) -> None:
        """Replace the audio features of an announced or published track."""
        features = sorted({*update.features})
        response = RequestResponse(update_audio_track=update)
        if (request := self._pending_request(update.track_sid)) is None:
            await self._change_details(update.track_sid, response, audio_features=features)
        else:
            changed = rtc.AddTrackRequest.FromString(request.SerializeToString())
            changed.audio_features[:], changed.stereo, changed.disable_dtx = features, False, False
            self._change_announcement(update.track_sid, response, changed)

    async def update_video_track(self, update: rtc.UpdateLocalVideoTrack) -> None:
        """Change the size that others see for an announced or published track."""
        response = RequestResponse(update_video_track=update)
        if (request := self._pending_request(update.track_sid)) is None:
            await self._change_details(update.track_sid, response, size=(update.width, update.height))
        else:
            changed = rtc.AddTrackRequest.FromString(request.SerializeToString())
            changed.width, changed.height = update.width, update.height
            self._change_announcement(update.track_sid, response, changed)

    def _change_announcement(self, sid: str, refusal: RequestResponse, request: rtc.AddTrackRequest) -> None:
        """Replace the request of an announced track, or complete and send `refusal`."""
        announced = PendingTrack(producer_of(sid), request)
        try:
            self._check_announcement(announced)
        except ProtocolError as error:
            self._refuse(refusal, error)
        else:
            self._announced[announced.sdp_id] = announced

    async def _change_details(self, sid: str, refusal: RequestResponse, **changes: Any) -> None:
        """Change fields in the `TrackDetails` of a published track, or complete and send `refusal`."""
        try:
            if (track := self._own_track(sid)) is None:
                raise ProtocolError("not_found", "the participant has published no track with this sid")
            details = replace(track.details, **changes)
            _check_bounds(details)
            await self.client.call("updateProducer", UpdateProducer(track.id, details.metadata), ChangedFlagResult)
        except (ProtocolError, RequestRefused) as error:
            self._refuse(refusal, error)
        else:
            track.details = details
            self.send(self.view.own_update())

    def _refuse(self, refusal: RequestResponse, error: ProtocolError | RequestRefused) -> None:
        refusal.reason, refusal.message = REFUSALS.get(error.reason, RequestResponse.UNCLASSIFIED_ERROR), str(error)
        self.send(SignalResponse(request_response=refusal))

    async def mute(self, request: rtc.MuteTrackRequest) -> None:
        id = producer_of(request.sid)
        track = self.view.tracks.get(id)
        if track is None:
            if (announced := self._pending_request(request.sid)) is not None:
                announced.muted = request.muted
            return
        method = "pauseProducer" if request.muted else "resumeProducer"
        result = await self.client.call(method, ProducerIdParams(id), PauseProducerResult)
        track.is_muted = result.paused.self
        if result.paused.moderator and not request.muted:
            self.send(mute_request(id))  # participants cannot lift the mute of a moderator

    async def publish(self, offer: ParsedSdp, answer: ParsedSdp) -> ParsedSdp:
        """Publish the announced tracks in an SDP offer, and close producers whose section was reused or has stopped sending.

        Return the media node's `answer`, changed so that the client sends each track in the codec of its producer.
        """
        view, sent, previous = self.view, sent_tracks(offer), self._sent
        own = view.tracks_of(view.own_peer)
        # The `add_track` for a reused section may come later and ask for encryption, so the old producer must not forward it.
        continued = {mid for mid, track in sent.items() if previous.get(mid, track) == track}
        in_use = continued & {mid for track in own for mid in (track.mid, track.backup_mid)}
        self._unannounced = {
            mid for mid in sent.keys() - in_use if mid in self._unannounced or previous.get(mid) != sent[mid]
        }
        answer = remove_codecs(answer, sent.keys(), self.broken_encoders)
        self._sent = sent
        announced = self._pop_announcements()
        self._codecs = common_codecs(offer, answer, self._unannounced | announced.keys())
        self._unannounced -= announced.keys()
        kept = {None, *continued - announced.keys()}
        for track in own:
            if track.mid not in kept:
                view.tracks.pop(track.id, None)
                await self.client.call("closeProducer", CloseProducer(track.id), ChangedFlagResult)
            elif track.backup_mid not in kept:
                await self._set_backup_mid(track, None)
        # Together, so that each subscriber learns of microphone and camera at once, and needs one request and one offer for both.
        new = [self._publish_section(mid, pending) for mid, pending in announced.items() if not pending.request.sid]
        await asyncio.gather(*new)
        for mid, pending in announced.items():
            if pending.request.sid:  # a backup codec needs the producer of its track
                await self._publish_section(mid, pending)
        if announced or len(view.tracks_of(view.own_peer)) != len(own):
            self.send(view.own_update())
        return request_formats(answer, self._sending_formats())

    def _sending_formats(self) -> dict[str, SendingFormat]:
        """Return the format for each section that the client sends, by mid. Unannounced videos get the offer's first codec."""
        formats = {
            mid: SendingFormat(self._negotiated_codec(mid, "video", ""))
            for mid in self._unannounced
            if self._sent[mid].kind == "video"
        }
        for track in self.view.tracks_of(self.view.own_peer):
            formats[track.mid or ""] = SendingFormat(track.codec, track.is_stereo, track.wants_redundancy)
            if track.backup_mid is not None:
                formats[track.backup_mid] = SendingFormat(track.backup_codec)
        formats.pop("", None)
        return formats

    def _negotiated_codec(self, mid: str, kind: Kind, declared: str) -> str:
        """Return the `declared` codec if a section has negotiated it, or else the first one that the client has offered."""
        usable = [codec for codec in self._codecs.get(mid, ()) if codec in CODECS[kind]]
        return declared if declared in usable else next(iter(usable), declared or CODECS[kind][0])

    async def _publish_section(self, mid: str, announced: PendingTrack) -> None:
        """Publish a media section as the announced track or backup codec. Tell the client if its track is refused."""
        id, request = announced
        if request.sid:
            if (primary := self._own_track(request.sid)) is not None:
                await self._set_backup_mid(primary, mid)
            return
        track = Track.announced(id, self.view.own_peer, request)
        track.mid, track.allow = mid, self.allowed_for(id)
        track.codec = self._negotiated_codec(mid, track.kind, track.codec)
        if track.backup_codec == track.codec:
            track.backup_codec = ""
        self.view.tracks[id] = track  # first, because events about the producer can arrive together with the reply
        await self._create_producer(track)

    async def _create_producer(self, track: Track) -> None:
        """Create the producer of a track in the view. If the node refuses, remove the track and tell the client."""
        try:
            await self.client.call("createProducer", track.producer(TRANSPORT), CreateProducerResult)
        except RequestRefused as error:
            log.debug("a LiveKit client may not publish: %s", error)
            self.view.tracks.pop(track.id, None)
            self.send(_unpublished(track.id))
            return
        if track.backup_mid is not None:
            await self._set_backup_mid(track, track.backup_mid)

    async def _set_backup_mid(self, track: Track, mid: str | None) -> None:
        update = UpdateProducer(track.id, backup_mid=mid)
        track.backup_mid = mid if await self.client.try_call("updateProducer", update, ChangedFlagResult) else None

    async def change_permission(self, permission: rtc.SubscriptionPermission) -> None:
        """Change who may receive the client's tracks. The allow-list of a producer is fixed, so producers are replaced."""
        self._set_permission(permission)
        self.refresh_token()
        for track in self.view.tracks_of(self.view.own_peer):
            allow = self.allowed_for(track.id)
            if allow != track.allow:
                track.allow = allow
                await self.client.call("closeProducer", CloseProducer(track.id), ChangedFlagResult)
                await self._create_producer(track)

    def _set_permission(self, permission: rtc.SubscriptionPermission) -> None:
        self._permission = permission
        audience = self.allowed_for(None)
        self.audience = None if audience is None else fit_into_token(sorted(audience))

    def allowed_for(self, producer: str | None) -> frozenset[str] | None:
        """Return the identities that may subscribe to one of the client's producers, or None if everybody may.

        If `producer` is None, return the identities that may subscribe to all of the client's producers.
        """
        if self._permission is None or self._permission.all_participants:
            return None
        sid = producer and track_sid(producer)
        identities = {participant_sid(peer): info.identity for peer, info in self.view.participants.items()}
        return frozenset(
            allowed.participant_identity or identities.get(allowed.participant_sid, "")
            for allowed in self._permission.track_permissions
            if allowed.all_tracks or sid in allowed.track_sids or producer in allowed.track_sids  # a data track's id
        ) - {""}

    def _pop_announcements(self) -> dict[str, PendingTrack]:
        """Remove and return the `add_track` announcements for the tracks in the last SDP offer, by mid.

        Some browsers use a different track id in the offer. An unannounced section therefore gets the oldest announcement of
        the same kind that no other section names.
        """
        sent = self._sent
        # A backup codec may have the id of its original track, whose section it must not take. New sections therefore come first.
        mids = sorted(sent, key=lambda mid: mid not in self._unannounced)
        found = {
            mid: self._announced.pop(sent[mid].id)
            for mid in mids
            if (pending := self._announced.get(sent[mid].id)) and (mid in self._unannounced or not pending.request.sid)
        }
        for mid in mids:
            if mid in self._unannounced and mid not in found:
                same_kind = (cid for cid, pending in self._announced.items() if pending.kind == sent[mid].kind)
                if (cid := next(same_kind, None)) is not None:
                    found[mid] = self._announced.pop(cid)
        return found

    # --- events of the node ---

    def on_event(self, event: events.Event) -> None:
        """Send the messages that an event causes for the client's own tracks."""
        match event:
            case events.YouMuted():
                for id in event.producers:
                    self.send(mute_request(id))
            case events.ProducerWanted() if track := self.view.tracks.get(event.id):
                if event.layers:
                    self._report_first_subscription(event.id)
                if track.kind == "video":
                    self.send(track.dynacast_update(event))
                elif track.backup_codec:
                    self.send(track.audio_codec_update(event))
            case events.ProducerClosed() if event.peer == self.view.own_peer and publisher_handle(event.id) is None:
                # A moderator has closed the audio or video, or the client has lost its grant.
                self.send(_unpublished(event.id))

    def catch_up(self, missed: list[Any], own: list[OwnProducerInfo]) -> None:
        """Replay what a resuming client has missed about its producers: closures, first subscriptions, layers and mutes."""
        wanted: dict[str, events.ProducerWanted] = {}
        subscribed: set[str] = set()
        muted: set[str] = set()
        for event in missed:
            params = event["params"]
            match event["method"]:
                case events.ProducerWanted.method:
                    wanted[params["id"]] = msgspec.convert(params, events.ProducerWanted)
                    if params["layers"]:
                        subscribed.add(params["id"])
                case events.ProducerClosed.method if params["id"] not in self.view.tracks:
                    self.on_event(msgspec.convert(params, events.ProducerClosed))
                case events.YouMuted.method:
                    muted.update(msgspec.convert(params, events.YouMuted).producers)
        for producer in own:
            if producer.paused_by.moderator or (producer.paused and producer.id in muted):
                self.send(mute_request(producer.id))
            if producer.id in subscribed:
                self._report_first_subscription(producer.id)
            if producer.id in wanted:
                self.on_event(wanted[producer.id])

    def _report_first_subscription(self, producer: str) -> None:
        """Send `track_subscribed` once for each of the client's own tracks. Voice agents wait for it before they speak."""
        track = self.view.tracks.get(producer)
        if track is not None and not track.was_subscribed:
            track.was_subscribed = True
            self.send(SignalResponse(track_subscribed=rtc.TrackSubscribed(track_sid=track_sid(producer))))


def mute_request(producer: str, *, is_muted: bool = True) -> SignalResponse:
    """Return the message that makes a client mute or unmute one of its tracks."""
    return SignalResponse(mute=rtc.MuteTrackRequest(sid=track_sid(producer), muted=is_muted))


def _unpublished(producer: str) -> SignalResponse:
    return SignalResponse(track_unpublished=rtc.TrackUnpublishedResponse(track_sid=track_sid(producer)))


def _check_bounds(value: Struct) -> None:
    """Raise ProtocolError invalid_params if a field exceeds the bounds of its type, which msgspec checks only when decoding."""
    try:
        msgspec.convert(msgspec.to_builtins(value), type(value))
    except msgspec.ValidationError as error:
        raise ProtocolError("invalid_params", str(error)) from None
