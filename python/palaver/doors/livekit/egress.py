"""LiveKit's Egress service, with which an application's server records a room to one file.

An egress is a recording with a mix (protocol/mixes.py). Each method calls the admin API. The methods for web pages, single
participants, single tracks and streams are not implemented, and neither is UpdateLayout.
"""

from datetime import UTC, datetime
from typing import Final

import msgspec
from google.protobuf import json_format
from livekit.protocol import egress as api
from livekit.protocol.models import Room
from livekit.protocol.room import CreateRoomRequest

from palaver.admin.cluster_client import ONLY_RUNNING
from palaver.admin.recordings import MixPage, StartRecordingResult
from palaver.admin.schemas import MAX_PAGE, RoomView
from palaver.doors.guard import AdmittedRequest
from palaver.doors.livekit.egress_info import ID_PREFIX, STATES, egress_info
from palaver.doors.livekit.egress_request import as_room_composite, recording_request
from palaver.doors.livekit.ids import room_sid
from palaver.doors.livekit.room_service import AdminApiClient, RoomService
from palaver.doors.livekit.twirp import Method, TwirpError
from palaver.doors.requests import claims_of
from palaver.protocol.methods.producer import ChangedFlagResult
from palaver.protocol.mixes import Mix
from palaver.rooms.reserved import REGISTRY
from palaver.rooms.rights import Claims

PAGE_ITEMS: Final = MAX_PAGE
"""Maximum number of items in one response of ListEgress."""


class EgressService:
    def __init__(self, admin: AdminApiClient, rooms: RoomService) -> None:
        self._call = admin.call
        self._rooms = rooms
        self.methods = {
            "StartEgress": Method(api.StartEgressRequest, self.start_egress, needs_http=True),
            "StartRoomCompositeEgress": Method(api.RoomCompositeEgressRequest, self.start_composite, needs_http=True),
            "StopEgress": Method(api.StopEgressRequest, self.stop_egress, needs_http=True),
            "ListEgress": Method(api.ListEgressRequest, self.list_egress, needs_http=True),
        }
        self.room_methods = {"CreateRoom": Method(CreateRoomRequest, self.create_room)}
        """Methods that replace those of RoomService, because they can also start an egress."""

    async def start_egress(
        self, request: api.StartEgressRequest, claims: Claims, http: AdmittedRequest
    ) -> api.EgressInfo:
        return await self.start_composite(as_room_composite(request), claims, http)

    async def start_composite(
        self, request: api.RoomCompositeEgressRequest, claims: Claims, http: AdmittedRequest
    ) -> api.EgressInfo:
        _require_grant(claims, http, request.room_name)
        if not request.room_name or request.room_name.startswith(REGISTRY):
            raise TwirpError("invalid_argument", "room_name is empty, or reserved for agent workers")
        view = await self._call("getRoom", RoomView, room=request.room_name)
        mix = await self._start(request, view.id, room_sid(view.epoch))
        if mix is None:
            raise TwirpError("already_exists", "the room is being recorded, and can have only one recording at a time")
        return _info(mix)

    async def create_room(self, request: CreateRoomRequest, claims: Claims) -> Room:
        """Open a room, and record it from its first participant on if the request asks for that and nothing records it yet."""
        if not request.egress.HasField("room"):
            return await self._rooms.create_room(request, claims)
        if request.egress.room.room_name not in ("", request.name):
            raise TwirpError("invalid_argument", "egress.room.room_name must be the name of the new room")
        # A refusal must come before the room opens.
        recording_request(request.egress.room, request.name, room_sid(0), datetime.now(UTC))
        room = await self._rooms.create_room(request, claims)
        await self._start(request.egress.room, room.name, room.sid)
        return room

    async def stop_egress(
        self, request: api.StopEgressRequest, claims: Claims, http: AdmittedRequest
    ) -> api.EgressInfo:
        """Stop a recording. The file is complete when the status becomes EGRESS_COMPLETE."""
        _require_grant(claims, http)
        mix = await self._find(request.egress_id, claims.grants.room)
        if mix.is_final:
            raise TwirpError("failed_precondition", f"an egress with status {STATES[mix.state][0]} cannot be stopped")
        if mix.state != "mixing":
            await self._call("stopRecording", ChangedFlagResult, room=mix.room, query={"id": mix.id})
            mix = await self._find(request.egress_id, mix.room)
        if not mix.is_final:
            mix.state = "mixing"  # the node that has the files may not have noticed the end yet
        return _info(mix)

    async def list_egress(
        self, request: api.ListEgressRequest, claims: Claims, http: AdmittedRequest
    ) -> api.ListEgressResponse:
        """Return the egresses of all nodes, oldest first. A token that names a room sees only those of that room."""
        _require_grant(claims, http, request.room_name)
        room = request.room_name or claims.grants.room
        if request.egress_id:
            mixes, cursor = [await self._find(request.egress_id, room)], None
            mixes = [mix for mix in mixes if not (request.active and mix.is_final)]
        else:
            mixes, cursor = await self._list(room, request.page_token.token, request.active)
        response = api.ListEgressResponse(items=[_info(mix) async for mix in http.in_turns(mixes)])
        if cursor is not None:
            response.next_page_token.token = cursor
        return response

    async def _start(self, request: api.RoomCompositeEgressRequest, room: str, room_id: str) -> Mix | None:
        """Start a recording and return its mix, or None if the room is recorded already."""
        body, key, options = recording_request(request, room, room_id, datetime.now(UTC))
        arguments = {"key": key, "egress": msgspec.json.encode(options).decode()}
        try:
            result = await self._call(
                "startRecording", StartRecordingResult, room=room, body=body, door_arguments=arguments
            )
        except TwirpError as error:
            if error.code == "already_exists":  # the admin API's `conflict`, for a peer-to-peer call
                raise TwirpError("failed_precondition", str(error)) from None
            raise
        return result.mix

    async def _list(self, room: str, start: str, only_active: bool) -> tuple[list[Mix], str | None]:
        """Return up to PAGE_ITEMS mixes after the id `start`, and the cursor of the next page, if there is one."""
        mixes: list[Mix] = []
        cursor: str | None = start
        # Nodes may disagree about a mix, so only the merged list can be filtered by state.
        while cursor is not None and len(mixes) < PAGE_ITEMS:
            query = {"cluster": "true", "room": room, "cursor": cursor, "limit": str(PAGE_ITEMS - len(mixes))}
            page = await self._call("listMixes", MixPage, query=query, door_arguments={ONLY_RUNNING: "true"})
            if page.silent:
                nodes = ", ".join(node.name or node.id for node in page.silent)
                raise TwirpError("unavailable", f"the list would be incomplete without an answer of {nodes}")
            mixes += [mix for mix in page.mixes if not (only_active and mix.is_final)]
            cursor = page.cursor
        return mixes, cursor

    async def _find(self, egress_id: str, room: str) -> Mix:
        """Return the mix of an egress, which must be of `room` unless that is empty. Raise TwirpError."""
        if egress_id.startswith(ID_PREFIX) and (id := egress_id.removeprefix(ID_PREFIX)):
            page = await self._call("listMixes", MixPage, query={"cluster": "true", "room": room, "id": id})
            if page.mixes:
                return page.mixes[0]
            if page.silent:
                raise TwirpError("unavailable", "the egress was not found, but some nodes have not answered")
        raise TwirpError("not_found", "the egress does not exist")


def _require_grant(claims: Claims, http: AdmittedRequest, room: str = "") -> None:
    """Raise TwirpError unless the token has the grant `roomRecord`, and names `room` or no room."""
    if claims_of(http.token).video.room_record is not True:
        raise TwirpError("unauthenticated", "the token lacks the grant roomRecord")
    if room and claims.grants.room not in ("", room):
        raise TwirpError("unauthenticated", "the token is for another room")


def _info(mix: Mix) -> api.EgressInfo:
    return json_format.ParseDict(egress_info(mix), api.EgressInfo())
