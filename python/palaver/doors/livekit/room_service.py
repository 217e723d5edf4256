"""LiveKit's RoomService, with which an application's server manages rooms and participants.

Each method calls the admin API, which forwards the request to the node that owns the room. This module checks the grants of a
token. The owner applies the rules for roles and ranks to the token's holder (admin/callers.py).
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import msgspec
from livekit.protocol import room as api
from livekit.protocol.agent_dispatch import JRP_NEVER, CreateAgentDispatchRequest, RoomAgentDispatch
from livekit.protocol.models import Codec, DataPacket, ParticipantInfo, ParticipantPermission, Room
from msgspec.structs import replace

from palaver.admin import AdminResponse
from palaver.admin.callers import demotions_of, is_person
from palaver.admin.open_rooms import OpenRoomLister
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest
from palaver.admin.rooms import FOR_LIVEKIT
from palaver.admin.schemas import ParticipantPage, ParticipantView, RoomView
from palaver.doors.guard import AdmittedRequest
from palaver.doors.livekit.data_packets import DEFAULT_TOPIC, MAX_SERVER_DATA, data_of
from palaver.doors.livekit.data_track_router import describe_data_tracks
from palaver.doors.livekit.ids import participant_sid, peer_of, producer_of, room_sid
from palaver.doors.livekit.room_view import as_uint32, attribute_changes, client_of, permission_of, profile_of
from palaver.doors.livekit.track import MIME_TYPES, SOURCES, Track
from palaver.doors.livekit.twirp import Method, TwirpError
from palaver.doors.requests import claims_of, error_of
from palaver.features.agents.jobs import MAX_JOBS, ROOM_AGENT
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.producer import ProducerInfo
from palaver.protocol.types import LIVEKIT_METADATA
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import Claims, RoleDemotions, is_moderator
from palaver.signaling.plane import SignalingPlane

PAGE_PARTICIPANTS: Final = 200
"""Number of participants that a room's owner describes in one turn of its event loop."""
CODES: Final = {
    "invalid_params": "invalid_argument",
    "too_large": "invalid_argument",
    "not_found": "not_found",
    "forbidden": "permission_denied",
    "banned": "permission_denied",
    "token_revoked": "permission_denied",
    "room_locked": "permission_denied",
    "room_full": "resource_exhausted",
    "conflict": "already_exists",
    "wrong_state": "failed_precondition",
    "room_not_open": "failed_precondition",
    "room_over": "failed_precondition",
    "limit": "resource_exhausted",
    "rate_limited": "resource_exhausted",
    "timeout": "deadline_exceeded",
    "unavailable": "unavailable",
    "node_draining": "unavailable",
    "method_not_found": "unimplemented",
}
"""Twirp error code for each error code of the admin API. All other errors become `internal`."""
WAIT_SECONDS: Final = 300
"""Time that a new room waits for its first participant by default, in seconds, as at LiveKit's server."""
NOT_IN_ROOM: Final = "the participant is not in the room"
OUTDATED_OWNER: Final = (
    "the node that owns the room has an earlier release or lacks doors.livekit, and cannot make this call"
)
CONSTANT_PERMISSIONS: Final = ("hidden", "recorder", "agent", "can_subscribe_metrics", "can_manage_agent_session")
"""Permissions that UpdateParticipant cannot grant. The first three come from the token, and nobody has the others."""


class AdminApiClient:
    """Client of the admin API for LiveKit's services. Converts error responses to TwirpError."""

    def __init__(self, administer: Callable[[AdminRequest], Awaitable[AdminResponse]]) -> None:
        """Create the client. `administer` executes an admin operation at the node that owns the room."""
        self._administer = administer

    async def call[T](
        self,
        operation: str,
        result: type[T] = dict,  # type: ignore[assignment]
        *,
        body: Mapping[str, Any] | None = None,
        query: Mapping[str, str] | None = None,
        caller: Claims | None = None,
        door_arguments: Mapping[str, str] | None = None,
        **path: str,
    ) -> T:
        """Execute an admin operation and decode its response as `result`. Raise TwirpError for an error response.

        The operation has the rights of `caller`, or those of the operator if `caller` is None.
        """
        data = b"" if body is None else msgspec.json.encode(body)
        request = AdminRequest(
            operation, path, dict(query or {}), data, caller=caller, door_arguments=dict(door_arguments or {})
        )
        response = await self._administer(request)
        if response.status < 400:
            return msgspec.json.decode(response.body, type=result)
        reason, message = error_of(response)
        raise TwirpError(CODES.get(reason, "internal"), OUTDATED_OWNER if reason == "method_not_found" else message)


class AdminTokenVerifier:
    """Check of verified tokens against the roles in their room. The token of a demoted moderator loses the grant `roomAdmin`."""

    def __init__(self, plane: SignalingPlane, admin: AdminApiClient) -> None:
        self._rooms = plane.sessions.rooms
        self._call = admin.call
        self.operations = (
            Operation("GET", "/v1/rooms/{room}/demotions/{identity}", "getDemotion",
                      "Get the role that a participant was demoted to.", self._get_demotion, RoleDemotions),
        )  # fmt: skip
        """Internal admin operation with which other nodes ask a room's owner whether a participant has been demoted."""

    def _get_demotion(self, call: OperationCall) -> RoleDemotions:
        return demotions_of(self._rooms.get(call.path["room"]), call.path["identity"])

    async def with_current_role(self, claims: Claims) -> Claims:
        """Return verified claims with the current role of their holder. Raise TwirpError."""
        room, identity = claims.grants.room, claims.identity
        if not (claims.grants.room_admin and room and identity):
            return claims
        demotions = await self._call("getDemotion", RoleDemotions, room=room, identity=identity)
        role = demotions.role_of(claims)
        if role == claims.role:
            return claims
        return replace(claims, role=role, grants=replace(claims.grants, room_admin=is_moderator(role)))


class RoomService:
    def __init__(
        self, admin: AdminApiClient, open_rooms: OpenRoomLister, has_remote_unmute: Callable[[], bool] = lambda: False
    ) -> None:
        self._call = admin.call
        self._open_rooms = open_rooms
        self._has_remote_unmute = has_remote_unmute
        self.methods = {
            "CreateRoom": Method(api.CreateRoomRequest, self.create_room),
            "ListRooms": Method(api.ListRoomsRequest, self.list_rooms, needs_http=True),
            "DeleteRoom": Method(api.DeleteRoomRequest, self.delete_room),
            "UpdateRoomMetadata": Method(api.UpdateRoomMetadataRequest, self.update_room_metadata),
            "ListParticipants": Method(api.ListParticipantsRequest, self.list_participants, needs_http=True),
            "GetParticipant": Method(api.RoomParticipantIdentity, self.get_participant),
            "RemoveParticipant": Method(api.RoomParticipantIdentity, self.remove_participant),
            "UpdateParticipant": Method(api.UpdateParticipantRequest, self.update_participant),
            "MoveParticipant": Method(api.MoveParticipantRequest, self.move_participant, needs_http=True),
            "UpdateSubscriptions": Method(api.UpdateSubscriptionsRequest, self.update_subscriptions),
            "MutePublishedTrack": Method(api.MuteRoomTrackRequest, self.mute_published_track),
            "SendData": Method(api.SendDataRequest, self.send_data),
        }

    # --- rooms ---

    async def create_room(self, request: api.CreateRoomRequest, claims: Claims) -> Room:
        """Open a room. If the room is open already, update the fields that the request sets, and add the missing agents."""
        _require_creator(claims, request.name)
        if len(request.agents) > MAX_JOBS:
            raise TwirpError("invalid_argument", f"a room can have at most {MAX_JOBS} agents")
        jobs, caller = [*map(job_request, request.agents)], person_of(claims)
        body: dict[str, Any] = {"waitS": request.empty_timeout or WAIT_SECONDS}
        if request.metadata:
            body["attributes"] = {LIVEKIT_METADATA: request.metadata}
        if request.max_participants:
            body["maxPeers"] = request.max_participants
        if request.departure_timeout:
            body["emptyS"] = request.departure_timeout
        view = await self._call(
            "openRoom", RoomView, room=request.name, body=body, caller=caller, door_arguments={FOR_LIVEKIT: "true"}
        )
        requested = {job.agent for job in view.agents}
        for job in jobs:
            if job["agent"] not in requested:
                await self._call("requestAgent", room=request.name, body=job, caller=caller)
        return describe_room(view)

    async def list_rooms(
        self, request: api.ListRoomsRequest, claims: Claims, http: AdmittedRequest
    ) -> api.ListRoomsResponse:
        _require(claims.grants.room_list, "roomList")
        try:
            views = await self._open_rooms.list_rooms({*request.names})
        except ProtocolError as error:
            raise TwirpError("unavailable", str(error)) from None
        response = api.ListRoomsResponse()
        async for view in http.in_turns(views):
            if not view.id.startswith(REGISTRY):
                response.rooms.append(describe_room(view))
        return response

    async def delete_room(self, request: api.DeleteRoomRequest, claims: Claims) -> api.DeleteRoomResponse:
        _require_creator(claims, request.room)
        await self._call("closeRoom", room=request.room, caller=person_of(claims))
        return api.DeleteRoomResponse()

    async def update_room_metadata(self, request: api.UpdateRoomMetadataRequest, claims: Claims) -> Room:
        require_admin(claims, request.room)
        body = {"attributes": {LIVEKIT_METADATA: request.metadata or None}}
        await self._call("updateRoom", room=request.room, body=body, caller=person_of(claims))
        return describe_room(await self._call("getRoom", RoomView, room=request.room))

    # --- participants ---

    async def list_participants(
        self, request: api.ListParticipantsRequest, claims: Claims, http: AdmittedRequest
    ) -> api.ListParticipantsResponse:
        """Return all participants, or an empty list if the room is not open, as LiveKit's server does."""
        require_admin(claims, request.room)
        response = api.ListParticipantsResponse()
        cursor: str | None = ""
        try:
            while cursor is not None:
                query = {"limit": str(PAGE_PARTICIPANTS), "cursor": cursor}
                page = await self._list(request.room, query)
                async for view in http.in_turns(page.participants):
                    if _may_see(claims, view):
                        response.participants.append(describe_participant(view))
                cursor = page.cursor
        except TwirpError as error:
            if error.code != "not_found":
                raise
        return response

    async def get_participant(self, request: api.RoomParticipantIdentity, claims: Claims) -> ParticipantInfo:
        require_admin(claims, request.room)
        participant = await self._find(request.room, request.identity)
        if not _may_see(claims, participant):
            raise TwirpError("not_found", NOT_IN_ROOM)
        return describe_participant(participant)

    async def remove_participant(
        self, request: api.RoomParticipantIdentity, claims: Claims
    ) -> api.RemoveParticipantResponse:
        require_admin(claims, request.room)
        await self._find(request.room, request.identity)
        body: dict[str, Any] = {"identity": request.identity}
        caller = person_of(claims)
        if request.revoke_token_ts:
            body["revokeBefore"] = request.revoke_token_ts
            caller = claims  # A revocation by the operator would apply to all rooms.
        await self._call("kickUser", room=request.room, body=body, caller=caller)
        return api.RemoveParticipantResponse()

    async def update_participant(self, request: api.UpdateParticipantRequest, claims: Claims) -> ParticipantInfo:
        """Change a participant. An empty name means no change."""
        require_admin(claims, request.room)
        participant = await self._find(request.room, request.identity)
        body: dict[str, Any] = {"attributes": attribute_changes(request.attributes, request.metadata)}
        if request.name:
            body["name"] = request.name
        if request.HasField("permission"):
            body["grants"] = _grants(request.permission, permission_of(participant.grants))
        await self._call("updatePeer", room=request.room, peer=participant.peer, body=body, caller=person_of(claims))
        return describe_participant(await self._find(request.room, request.identity))

    async def move_participant(
        self, request: api.MoveParticipantRequest, claims: Claims, http: AdmittedRequest
    ) -> api.MoveParticipantResponse:
        require_admin(claims, request.room)
        _require(claims_of(http.token).video.destination_room == request.destination_room, "destinationRoom")
        participant = await self._find(request.room, request.identity)
        body = {"room": request.destination_room}
        await self._call(
            "moveParticipant", room=request.room, peer=participant.peer, body=body, caller=person_of(claims)
        )
        return api.MoveParticipantResponse()

    async def update_subscriptions(
        self, request: api.UpdateSubscriptionsRequest, claims: Claims
    ) -> api.UpdateSubscriptionsResponse:
        require_admin(claims, request.room)
        participant = await self._find(request.room, request.identity)
        sids = [*request.track_sids, *(sid for tracks in request.participant_tracks for sid in tracks.track_sids)]
        body = {"subscribe" if request.subscribe else "unsubscribe": [*map(producer_of, sids)]}
        await self._call(
            "updateSubscriptions", room=request.room, peer=participant.peer, body=body, caller=person_of(claims)
        )
        return api.UpdateSubscriptionsResponse()

    async def mute_published_track(
        self, request: api.MuteRoomTrackRequest, claims: Claims
    ) -> api.MuteRoomTrackResponse:
        """Mute or unmute a track.

        The participant can undo the mute. Unmuting a microphone or camera sends the participant a request, which a
        LiveKit client gets only with `rooms.remote_unmute`, because its SDK obeys without asking. Without that
        setting, raise TwirpError `failed_precondition` if the track stays muted and had no moderator's mute.
        """
        require_admin(claims, request.room)
        producer = producer_of(request.track_sid)
        before = await self._find(request.room, request.identity)
        _find_track(before, producer)
        body: dict[str, Any] = {"target": {"producer": producer}}
        if request.muted:
            body["lasting"] = False
        await self._call("mute" if request.muted else "unmute", room=request.room, body=body, caller=person_of(claims))
        track = _find_track(await self._find(request.room, request.identity), producer)
        if not request.muted and track.paused and track.source not in before.muted and not self._has_remote_unmute():
            rule = "the track stays muted until its participant unmutes it, because rooms.remote_unmute is off"
            raise TwirpError("failed_precondition", rule)
        return api.MuteRoomTrackResponse(track=Track.of(track).info)

    async def send_data(self, request: api.SendDataRequest, claims: Claims) -> api.SendDataResponse:
        require_admin(claims, request.room)
        if len(request.data) > MAX_SERVER_DATA:
            raise TwirpError("invalid_argument", f"data can have at most {MAX_SERVER_DATA} bytes")
        body: dict[str, Any] = {"topic": request.topic or DEFAULT_TOPIC, "data": request.data}
        if request.destination_identities:
            body["identities"] = [*request.destination_identities]
        if request.destination_sids:
            body["to"] = [*map(peer_of, request.destination_sids)]
        if request.kind == DataPacket.LOSSY:
            body["lossy"] = True
        packet_fields = {"hasTopic": bool(request.topic), "nonce": request.nonce}
        try:
            await self._call("sendData", room=request.room, body=body | packet_fields, caller=person_of(claims))
        except TwirpError as error:
            if error.code != "unimplemented" or claims.identity:
                raise
            # The room's owner has no LiveKit clients, and only knows messages.
            await self._call("sendMessage", room=request.room, body=body | {"data": data_of(request.data)})
        return api.SendDataResponse()

    # --- admin API ---

    async def _list(self, room: str, query: Mapping[str, str]) -> ParticipantPage:
        arguments = {FOR_LIVEKIT: "true"}
        return await self._call("listParticipants", ParticipantPage, room=room, query=query, door_arguments=arguments)

    async def _find(self, room: str, identity: str) -> ParticipantView:
        page = await self._list(room, {"identity": identity})
        if not identity or not page.participants:
            raise TwirpError("not_found", NOT_IN_ROOM)
        return page.participants[0]


def _find_track(participant: ParticipantView, id: str) -> ProducerInfo:
    for producer in participant.producers:
        if producer.id == id and producer.kind != "data":
            return producer
    raise TwirpError("not_found", "the participant has no such track")


def _require(grant: bool, name: str) -> None:
    """Raise TwirpError `unauthenticated`, as LiveKit's server does, if a grant is missing."""
    if not grant:
        raise TwirpError("unauthenticated", f"the token lacks the grant {name}")


def require_admin(claims: Claims, room: str) -> None:
    """Raise TwirpError unless the token has the grant `roomAdmin` and names this room."""
    _require(claims.grants.room_admin, "roomAdmin")
    _require_room(room, bool(room) and claims.grants.room == room)


def _require_creator(claims: Claims, room: str) -> None:
    """Raise TwirpError unless the token has the grant `roomCreate`, and names this room or none."""
    _require(claims.grants.room_create, "roomCreate")
    _require_room(room, claims.grants.room in ("", room))


def _require_room(room: str, is_granted: bool) -> None:
    if not is_granted:
        raise TwirpError("unauthenticated", "the token is for another room")
    if room.startswith(REGISTRY):
        raise TwirpError("invalid_argument", f"room names that begin with {REGISTRY!r} are reserved for agent workers")


def person_of(claims: Claims) -> Claims | None:
    """Return the `caller` for an admin operation that affects only one room: the claims of a person, or None for a server.

    An application's server has the operator's rights in its room.
    """
    return claims if is_person(claims) else None


def _may_see(claims: Claims, participant: ParticipantView) -> bool:
    """Return whether a participant may be listed for a token. Only an application's server sees others who are hidden.

    A lost agent is not listed, because workers reject a job if they find their chosen identity in the room.
    """
    return not participant.vacant and (not participant.hidden or claims.identity in ("", participant.identity))


def job_request(dispatch: RoomAgentDispatch | CreateAgentDispatchRequest) -> dict[str, str]:
    """Convert a request for an agent to the body of the admin operation `requestAgent`."""
    restart = "never" if dispatch.restart_policy == JRP_NEVER else "always"
    return {"agent": dispatch.agent_name or ROOM_AGENT, "metadata": dispatch.metadata, "restart": restart}


def _grants(permission: ParticipantPermission, current: ParticipantPermission) -> dict[str, Any]:
    """Convert new permissions of a participant to grants. Raise TwirpError `invalid_argument` for what cannot take effect."""
    for name in CONSTANT_PERMISSIONS:
        if getattr(permission, name) and not getattr(current, name):
            raise TwirpError("invalid_argument", f"permission.{name} cannot be granted to a participant in a room")
    if current.hidden and not permission.hidden:
        raise TwirpError("invalid_argument", "permission.hidden must be true: a hidden participant stays hidden")
    for source in permission.can_publish_sources:
        if source not in SOURCES:
            raise TwirpError("invalid_argument", f"permission.can_publish_sources has the unknown source {source}")
    return {
        "canPublish": permission.can_publish,
        "canPublishData": permission.can_publish_data,
        "canPublishSources": [SOURCES[source] for source in dict.fromkeys(permission.can_publish_sources)],
        "canSubscribe": permission.can_subscribe,
        "canUpdateOwnMetadata": permission.can_update_metadata,
    }


def describe_room(view: RoomView) -> Room:
    return Room(
        sid=room_sid(view.epoch),
        name=view.id,
        metadata=view.attributes.get(LIVEKIT_METADATA, ""),
        max_participants=as_uint32(view.max_peers or 0),
        num_participants=view.participants - view.dependents,
        num_publishers=view.publishers,
        empty_timeout=as_uint32(WAIT_SECONDS if view.wait_s is None else view.wait_s),
        departure_timeout=as_uint32(view.empty_s or 0),
        enabled_codecs=[Codec(mime=mime) for mime in MIME_TYPES],
        creation_time=view.epoch // 1_000_000,  # epochs are Unix times in microseconds
        creation_time_ms=view.epoch // 1000,
        active_recording=view.recorded,
    )


def describe_participant(view: ParticipantView) -> ParticipantInfo:
    tracks = [Track.of(producer).info for producer in view.producers if producer.kind != "data"]
    return ParticipantInfo(
        sid=participant_sid(view.peer),
        identity=view.identity,
        name=view.name,
        state=ParticipantInfo.ACTIVE,
        version=view.version,
        tracks=tracks,
        data_tracks=describe_data_tracks(view.producers),
        is_publisher=bool(view.producers),
        permission=permission_of(view.grants),
        joined_at=view.joined_at // 1000,
        joined_at_ms=view.joined_at,
        **client_of(view.traits),
        **profile_of(view.attributes, view.grants),
    )
