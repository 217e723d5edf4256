"""LiveKit's Ingress service, with which an application's server manages the stream keys of WHIP encoders."""

import asyncio
from collections.abc import Callable
from itertools import islice
from typing import Final

import msgspec
from livekit.protocol import ingress as api
from livekit.protocol.ingress import IngressInfo, IngressState

from palaver.admin.schemas import ParticipantPage, ParticipantView, RoomView
from palaver.doors.entrance import HttpError
from palaver.doors.guard import AdmittedHttpRequest
from palaver.doors.livekit.ids import participant_sid, room_sid
from palaver.doors.livekit.ingress_store import IngressStore, new_ingress, publisher_of
from palaver.doors.livekit.room_service import CODES, AdminApiClient
from palaver.doors.livekit.track import SOURCES, Track
from palaver.doors.livekit.twirp import Method, TwirpError
from palaver.doors.requests import claims_of
from palaver.gateway.public_url import door_url
from palaver.protocol.errors import ProtocolError
from palaver.protocol.text import broken_rule
from palaver.protocol.types import LIVEKIT_INGRESS, Text
from palaver.records.write_queue import Change, completed
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import SOURCES_OF, Claims
from palaver.signaling.plane import SignalingPlane

PAGE: Final = 1000
"""Maximum number of ingresses in one response."""
CONCURRENT_LOOKUPS: Final = 20
"""Number of ingresses whose state is requested from the owners of their rooms at once."""
MAX_INGRESS_BYTES: Final = 8192
"""Maximum size of a stored ingress, in bytes. Its metadata must fit into a token."""
TEXT_FIELDS: Final = ("name", "room_name", "participant_identity", "participant_name", "participant_metadata")
"""Fields that requests share with IngressInfo, and in which an empty value means no change."""
NO_TRANSCODING: Final = "is not supported: a node forwards the encoder's streams unchanged"


class IngressService:
    def __init__(self, admin: AdminApiClient, plane: SignalingPlane, store: IngressStore) -> None:
        self._call = admin.call
        self._verifier = plane.verifier
        self._settings = plane.auth.settings
        self._store = store
        self._writes = plane.writes
        self.methods = {
            "CreateIngress": Method(api.CreateIngressRequest, self.create_ingress, needs_http=True),
            "UpdateIngress": Method(api.UpdateIngressRequest, self.update_ingress, needs_http=True),
            "ListIngress": Method(api.ListIngressRequest, self.list_ingress, needs_http=True),
            "DeleteIngress": Method(api.DeleteIngressRequest, self.delete_ingress, needs_http=True),
        }

    async def create_ingress(
        self, request: api.CreateIngressRequest, claims: Claims, http: AdmittedHttpRequest
    ) -> IngressInfo:
        _require_grant(http)
        if request.input_type != api.WHIP_INPUT:
            names = {api.RTMP_INPUT: "RTMP_INPUT", api.URL_INPUT: "URL_INPUT"}
            name = names.get(request.input_type, request.input_type)
            raise TwirpError("invalid_argument", f"input_type {name} is not supported, only WHIP_INPUT")
        info = new_ingress()
        info.input_type, info.reusable = api.WHIP_INPUT, True
        info.enable_transcoding, info.bypass_transcoding = False, True
        await self._run(lambda: self._save(info, request, claims))
        info.state.SetInParent()
        info.url = self._url(http)
        return info

    async def update_ingress(
        self, request: api.UpdateIngressRequest, claims: Claims, http: AdmittedHttpRequest
    ) -> IngressInfo:
        """Change an ingress. The node of a connected encoder applies the change, or ends the encoder's session."""
        _require_grant(http)

        def update() -> Change[IngressInfo]:
            info = self._find(request.ingress_id, claims)
            if request.HasField("bypass_transcoding") and not request.bypass_transcoding:
                raise TwirpError("invalid_argument", f"bypass_transcoding = false {NO_TRANSCODING}")
            return (yield from self._save(info, request, claims))

        return await self._describe(await self._run(update), http)

    async def list_ingress(
        self, request: api.ListIngressRequest, claims: Claims, http: AdmittedHttpRequest
    ) -> api.ListIngressResponse:
        _require_grant(http)
        if request.ingress_id:
            found = [self._find(request.ingress_id, claims)]
        else:
            rooms = {request.room_name, claims.grants.room} - {""}
            stored = self._store.after(request.page_token.token)
            found = [*islice((info for info in stored if rooms <= {info.room_name}), PAGE + 1)]
        response = api.ListIngressResponse()
        if len(found) > PAGE:
            found.pop()
            response.next_page_token.token = found[-1].ingress_id
        http.charge_items(len(found))
        for start in range(0, len(found), CONCURRENT_LOOKUPS):
            batch = found[start : start + CONCURRENT_LOOKUPS]
            response.items.extend(await asyncio.gather(*(self._describe(info, http) for info in batch)))
            await http.wait_for_turn()
        return response

    async def delete_ingress(
        self, request: api.DeleteIngressRequest, claims: Claims, http: AdmittedHttpRequest
    ) -> IngressInfo:
        """Delete an ingress. The node of a connected encoder ends the encoder's session."""
        _require_grant(http)

        def delete() -> Change[IngressInfo]:
            info = self._find(request.ingress_id, claims)
            yield from self._store.delete(info.ingress_id)
            return info

        info = await self._run(delete)
        info.state.SetInParent()
        info.url = self._url(http)
        return info

    async def _run(self, change: Callable[[], Change[IngressInfo]]) -> IngressInfo:
        try:
            return await completed(self._writes.run(change))
        except ProtocolError as error:
            raise TwirpError(CODES.get(error.reason, "internal"), str(error)) from None

    def _find(self, id: str, claims: Claims) -> IngressInfo:
        info = self._store.get(id)
        if info is None or claims.grants.room not in ("", info.room_name):
            raise TwirpError("not_found", "there is no such ingress")
        return info

    def _save(
        self, info: IngressInfo, request: api.CreateIngressRequest | api.UpdateIngressRequest, claims: Claims
    ) -> Change[IngressInfo]:
        """Apply the fields that a request sets to an ingress, and store the ingress. Raise TwirpError."""
        if request.enable_transcoding:
            raise TwirpError("invalid_argument", f"enable_transcoding {NO_TRANSCODING}")
        for name in TEXT_FIELDS:
            setattr(info, name, getattr(request, name) or getattr(info, name))
        if request.HasField("audio"):
            info.audio.CopyFrom(request.audio)
        if request.HasField("video"):
            info.video.CopyFrom(request.video)
        if request.HasField("enabled"):
            info.enabled = request.enabled
        if claims.grants.room not in ("", info.room_name):
            raise TwirpError("unauthenticated", "the token is for another room")
        _check_fields(info)
        self._check_token(info)
        yield from self._store.put(info)
        return info

    def _check_token(self, info: IngressInfo) -> None:
        """Raise TwirpError now if the node would refuse the encoder's token later, when nobody reads the reason."""
        try:
            claims = self._verifier.verify(self._store.token_of(publisher_of(info)))
        except HttpError as error:
            raise TwirpError("failed_precondition", str(error)) from None
        except ProtocolError as error:
            raise TwirpError("invalid_argument", f"room, identity or metadata do not fit a token: {error}") from None
        if info.participant_name and not claims.name:
            raise TwirpError("invalid_argument", "participant_name is too long, or has control characters")

    def _url(self, http: AdmittedHttpRequest) -> str:
        return door_url(self._settings.tree, http.http.headers, "/whip")

    async def _describe(self, info: IngressInfo, http: AdmittedHttpRequest) -> IngressInfo:
        """Add the URL and the current state to a stored ingress."""
        info.url = self._url(http)
        info.state.SetInParent()
        if not info.room_name:
            return info
        try:
            query = {"identity": info.participant_identity}
            page = await self._call("listParticipants", ParticipantPage, room=info.room_name, query=query)
            for participant in page.participants:
                if participant.attributes.get(LIVEKIT_INGRESS) == info.ingress_id:
                    room = await self._call("getRoom", RoomView, room=info.room_name)
                    info.state.CopyFrom(_state_of(participant, room))
        except TwirpError as error:
            if error.code != "not_found":  # one unreachable room must not hide all other ingresses
                info.state.status, info.state.error = IngressState.ENDPOINT_ERROR, str(error)
        return info


def _require_grant(http: AdmittedHttpRequest) -> None:
    if claims_of(http.token).video.ingress_admin is not True:
        raise TwirpError("unauthenticated", "the token lacks the grant ingressAdmin")


def _check_fields(info: IngressInfo) -> None:
    """Raise TwirpError `invalid_argument` for an ingress whose encoder could not join or publish."""
    if not info.participant_identity:
        raise TwirpError("invalid_argument", "participant_identity is missing")
    if info.room_name.startswith(REGISTRY):
        raise TwirpError("invalid_argument", f"room names that begin with {REGISTRY!r} are reserved for agent workers")
    if info.ByteSize() > MAX_INGRESS_BYTES:
        raise TwirpError("invalid_argument", f"an ingress can have at most {MAX_INGRESS_BYTES} bytes")
    for kind in ("audio", "video"):
        options = getattr(info, kind)
        if options.source and SOURCES.get(options.source) not in SOURCES_OF[kind]:
            raise TwirpError("invalid_argument", f"{kind}.source is no source of {kind}")
        try:
            rule = broken_rule(msgspec.convert(options.name, Text))
        except msgspec.ValidationError as error:
            rule = str(error)
        if rule is not None:
            raise TwirpError("invalid_argument", f"{kind}.name is invalid: {rule}")


def _state_of(participant: ParticipantView, room: RoomView) -> IngressState:
    is_connected = any(transport.state == "connected" for transport in participant.lines)
    return IngressState(
        status=IngressState.ENDPOINT_PUBLISHING if is_connected else IngressState.ENDPOINT_BUFFERING,
        room_id=room_sid(room.epoch),
        resource_id=participant_sid(participant.peer),
        started_at=participant.joined_at * 1_000_000,  # LiveKit counts nanoseconds
        tracks=[Track.of(producer).info for producer in participant.producers],
    )
