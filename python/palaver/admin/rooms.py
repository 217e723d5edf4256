"""Admin operations for rooms and participants. Each node of a cluster also answers for rooms of the others."""

import asyncio
import heapq
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import chain, groupby
from typing import Final

from msgspec.structs import asdict

from palaver.admin.callers import check_withdrawal, is_person, moderator_of, principal_of
from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.schemas import (
    CloseRoomQuery,
    CloseRoomResult,
    KickBody,
    ListQuery,
    LockBody,
    MessageBody,
    MessageResult,
    MuteBody,
    OpenRoomBody,
    ParticipantBody,
    ParticipantPage,
    ParticipantQuery,
    PreparedRoomView,
    PrepareRoomBody,
    RoomBody,
    RoomPage,
    RoomQuery,
    RoomView,
    SessionPage,
    UnlockBody,
    UnmuteBody,
)
from palaver.admin.views import first_page, participant_view, prepared_view, room_view, session_view, unopened_view
from palaver.protocol.errors import ProtocolError
from palaver.protocol.joins import JoinGrants
from palaver.protocol.methods.conversation import UpdatePeerResult
from palaver.protocol.methods.media_control import MuteResult, MuteTarget
from palaver.protocol.methods.prepared import ChangeRoomSettings
from palaver.protocol.methods.room_admin import KickUserResult, RoomVersionResult
from palaver.protocol.text import check_name
from palaver.records.write_queue import Deferred, then
from palaver.rooms.room import Room
from palaver.rooms.rule_values import PreparedRoomSettings, RoomOptions, new_lock
from palaver.rooms.session_manager import SessionManager
from palaver.signaling.administration import (
    OPERATOR,
    ModerationService,
    MuteSteps,
    begin_bulk_mute,
    finish_mutes,
    is_bulk_mute,
    mute_in_steps,
    unmute_in_steps,
)
from palaver.signaling.admission import check_data

SEARCH_BATCH: Final = 1000
"""Number of room names that a search compares before it yields to the event loop."""
VIEW_BATCH: Final = 200
"""Number of rooms that a list describes before it yields to the event loop."""
FOR_LIVEKIT: Final = "forLiveKit"
"""Door argument of `openRoom` that gives a new room LiveKit's defaults."""
ONLY_OPEN: Final = "onlyOpen"
"""Door argument of `listRooms` that omits prepared rooms which are not open."""


async def search_names(text: str, names: Iterable[str]) -> list[str]:
    """Return the names that contain `text`, ignoring case. Yields to the event loop regularly."""
    needle, matches = text.casefold(), []
    for number, name in enumerate([*names], 1):
        if needle in name.casefold():
            matches.append(name)
        if number % SEARCH_BATCH == 0:
            await asyncio.sleep(0)
    return matches


def recipients_of(room: Room, body: MessageBody) -> frozenset[str]:
    """Return the peer ids of the participants who receive a message."""
    if body.to == "moderators":
        return room.dispatcher.moderators()
    if body.to is None and body.identities is None:
        return frozenset(room.participants)
    addressed = {room.peer_of.get(identity, "") for identity in body.identities or ()}.union(body.to or ())
    return frozenset(addressed & room.participants.keys())


class RoomsApi:
    """Admin operations for rooms. The operator has the permissions of a moderator, and outranks all participants."""

    def __init__(
        self, sessions: SessionManager, administration: ModerationService, nodes: ClusterAdminClient | None = None
    ) -> None:
        self._sessions = sessions
        self._administration = administration
        self._nodes = nodes
        self.operations = (
            Operation("GET", "/v1/rooms", "listRooms", "List the rooms of this node or of the cluster.",
                      self.list_rooms, RoomPage, RoomQuery),
            Operation("POST", "/v1/rooms", "prepareRoom", "Create a room in advance. It outlives restarts.",
                      self.prepare_room, PreparedRoomView, body=PrepareRoomBody, body_required=True, status=201),
            Operation("GET", "/v1/rooms/{room}", "getRoom", "Get a room.", self.get_room, RoomView),
            Operation("DELETE", "/v1/rooms/{room}", "closeRoom",
                      "Close a room with all its sessions (close code 4506), and delete its prepared settings.",
                      self.close_room, CloseRoomResult, CloseRoomQuery, accepts_caller=True),
            Operation("POST", "/v1/rooms/{room}/open", "openRoom",
                      "Open a room before the first join. It closes if nobody joins in time.",
                      self.open_room, RoomView, body=OpenRoomBody, opens_room=True, accepts_caller=True),
            Operation("POST", "/v1/rooms/{room}/messages", "sendMessage",
                      "Send a message to all participants or to some of them.",
                      self.send_message, MessageResult, body=MessageBody, body_required=True),
            Operation("GET", "/v1/rooms/{room}/participants", "listParticipants",
                      "List the participants of a room, including hidden and suspended ones.",
                      self.list_participants, ParticipantPage, ParticipantQuery),
            Operation("PATCH", "/v1/rooms/{room}", "updateRoom",
                      "Change the attributes, size limit and prepared settings of a room.",
                      self.update_room, RoomVersionResult, body=RoomBody, body_required=True, accepts_caller=True),
            Operation("PATCH", "/v1/rooms/{room}/participants/{peer}", "updatePeer",
                      "Change the name, attributes and grants of a participant.",
                      self.update_peer, UpdatePeerResult, body=ParticipantBody, body_required=True, accepts_caller=True),
            Operation("POST", "/v1/rooms/{room}/lock", "lockRoom", "Lock the room against new participants.",
                      self.lock, RoomVersionResult, body=LockBody),
            Operation("POST", "/v1/rooms/{room}/unlock", "unlockRoom", "Unlock the room.",
                      self.unlock, RoomVersionResult, body=UnlockBody),
            Operation("POST", "/v1/rooms/{room}/kick", "kickUser", "Remove a participant; can ban them and revoke tokens.",
                      self.kick, KickUserResult, body=KickBody, body_required=True, accepts_caller=True),
            Operation("POST", "/v1/rooms/{room}/mute", "mute", "Mute a participant, one source, or everybody.",
                      self.mute, MuteResult, body=MuteBody, body_required=True, accepts_caller=True),
            Operation("POST", "/v1/rooms/{room}/unmute", "unmute",
                      "Lift a mute. Microphones and cameras stay off until their owners turn them on.",
                      self.unmute, MuteResult, body=UnmuteBody, body_required=True, accepts_caller=True),
            Operation("GET", "/v1/sessions", "listSessions", "List the sessions in rooms, including suspended ones.",
                      self.list_sessions, SessionPage, ListQuery),
        )  # fmt: skip
        self.send_operation = Operation("POST", "", "sendTo", "Message a person.", self._send_to, int, body=MessageBody)

    async def list_rooms(self, call: OperationCall) -> RoomPage:
        query: RoomQuery = call.query
        rooms, prepared = self._sessions.rooms, self._administration.prepared
        names, total = self._names(query, query.cursor), len(rooms)
        if ONLY_OPEN in call.door_arguments:
            names = self._sessions.index.in_order(query.order, query.cursor)
        elif query.search:
            matches = await search_names(query.search, self._names(query, ""))
            begin = bisect_right(matches, query.cursor) if query.order == "name" else 0
            names, total = iter(matches[begin:]), sum(name in rooms for name in matches)
        page_keys, cursor = first_page(names, str, query.limit)
        views: list[RoomView] = []
        for start in range(0, len(page_keys), VIEW_BATCH):
            if start:
                await asyncio.sleep(0)
            batch = page_keys[start : start + VIEW_BATCH]
            views += [self._view(name) for name in batch if name in rooms or prepared.get(name) is not None]
        return RoomPage(views, cursor=cursor if query.order == "name" else None, total=total)

    def _names(self, query: RoomQuery, after: str) -> Iterator[str]:
        """Return the names of open rooms, and of prepared rooms, which an operator has configured in advance.

        Without `query.cluster`, prepared rooms that another node would own are omitted.
        """
        is_shown = None if query.cluster or self._nodes is None else self._nodes.would_own
        rooms, prepared = self._sessions.rooms, self._administration.prepared
        opened = self._sessions.index.in_order(query.order, after)
        if query.order == "name":
            # Filtering before the merge would search the whole list for its next unopened room, on every page.
            names: Iterator[str] = (name for name, _ in groupby(merge(opened, prepared.names_after(after))))
        else:
            names = chain(opened, (name for name in prepared.names_after("") if name not in rooms))
        return names if is_shown is None else (name for name in names if name in rooms or is_shown(name))

    def _find_room(self, call: OperationCall) -> Room:
        return self._administration.find_room(call.path["room"])

    def _is_unopened(self, id: str) -> bool:
        """Return whether an operator has configured the room in advance, and the room is not open."""
        return id not in self._sessions.rooms and self._administration.prepared.get(id) is not None

    def _view(self, id: str) -> RoomView:
        """Return the state of a room that is open or configured in advance. Raises ProtocolError not_found."""
        prepared = self._administration.prepared.get(id)
        if prepared is not None and id not in self._sessions.rooms:
            return unopened_view(prepared)
        return room_view(self._administration.find_room(id), self._nodes, prepared)

    def prepare_room(self, call: OperationCall) -> Deferred[PreparedRoomView]:
        check_name(call.body.id, "$.id", is_wide=call.wide_names)
        return then(self._administration.prepared.prepare(call.body), prepared_view)

    def get_room(self, call: OperationCall) -> RoomView:
        return self._view(call.path["room"])

    def list_participants(self, call: OperationCall) -> ParticipantPage:
        id, query = call.path["room"], call.query
        if self._is_unopened(id):
            return ParticipantPage([])
        room = self._administration.find_room(id)
        requested_peer = room.peer_of.get(query.identity, "")
        peers = room.participants.keys() & {requested_peer} if query.identity else room.participants
        following = heapq.nsmallest(query.limit + 1, filter(query.cursor.__lt__, peers))  # a room may have 50,000
        page_keys, cursor = first_page(following, str, query.limit)
        views = [participant_view(room.participants[peer], self._nodes) for peer in page_keys]
        for view in views if FOR_LIVEKIT in call.door_arguments else ():
            view.version = room.short_version
        return ParticipantPage(views, cursor)

    def update_room(self, call: OperationCall) -> Deferred[RoomVersionResult]:
        if not is_person(call.caller):
            return self._administration.prepared.change(call.path["room"], call.body)
        # Changes by moderators last until the room closes. The prepared settings are the operator's.
        room = self._find_room(call)
        return self._administration.update_room(room, call.body, moderator_of(call.caller, room))

    def update_peer(self, call: OperationCall) -> UpdatePeerResult:
        room = self._find_room(call)
        actor, target = moderator_of(call.caller, room), room.participants.get(call.path["peer"])
        if target is None:
            raise ProtocolError("not_found", "there is no such participant")
        grants = None if call.body.grants is None else JoinGrants(**asdict(call.body.grants))
        if grants is not None and is_person(call.caller):
            check_withdrawal(actor, target, grants)
        result = self._administration.update_peer(room, target, call.body, actor)
        if grants is not None:
            self._administration.set_grants(room, target, grants, actor)
        return result

    def open_room(self, call: OperationCall) -> RoomView:
        id, body = call.new_room, call.body or OpenRoomBody()
        options = asdict(RoomOptions.read(body))
        plan = PreparedRoomSettings(body.attributes, empty_seconds=body.empty_s, wait_seconds=body.wait_s, **options)
        if FOR_LIVEKIT in call.door_arguments:
            plan = self._administration.sessions.with_departure(plan)
        self._administration.prepared.open(id, plan, body.wait_s, principal_of(call.caller))
        return self._view(id)

    def send_message(self, call: OperationCall) -> MessageResult:
        room, body = self._find_room(call), call.body
        recipients = recipients_of(room, body)
        is_for_all = body.to is None and body.identities is None
        sent = self._administration.send_message(room, body, None if is_for_all else recipients, OPERATOR)
        return MessageResult(sent.id, sent.at, len(recipients))

    async def _send_to(self, call: OperationCall) -> int:
        """Send a message to one identity in all rooms of this node, and return the number of these rooms."""
        check_data(call.body.data)
        rooms = {session.room_id for session in self._sessions.index.sessions_covered_by(call.body.identities[0])}
        calls = [OperationCall({"room": id}, None, call.body) for id in rooms if id and self._sessions.find_room(id)]
        return sum(self.send_message(in_room).recipients for in_room in calls)

    def lock(self, call: OperationCall) -> Deferred[RoomVersionResult]:
        id, body = call.path["room"], call.body
        if self._is_unopened(id):
            return self._administration.prepared.change(id, ChangeRoomSettings(if_version=body.if_version, lock=body))
        room = self._administration.find_room(id)
        return self._administration.set_lock(room, new_lock(body, room.lock), OPERATOR, body.if_version)

    def unlock(self, call: OperationCall) -> Deferred[RoomVersionResult]:
        id, body = call.path["room"], call.body
        if self._is_unopened(id):
            return self._administration.prepared.change(id, ChangeRoomSettings(if_version=body.if_version, lock=None))
        room = self._administration.find_room(id)
        return self._administration.set_lock(room, None, OPERATOR, body.if_version)

    def kick(self, call: OperationCall) -> Deferred[KickUserResult]:
        advice = "" if call.body.ban is None else "ban the identity with POST /v1/bans"
        room = self._administration.find_room(call.path["room"], advice)
        return self._administration.kick(room, call.body, moderator_of(call.caller, room))

    def mute(self, call: OperationCall) -> Deferred[MuteResult]:
        room, body = self._find_room(call), call.body
        steps = mute_in_steps(room, moderator_of(call.caller, room), body.target, body.lasting)
        return self._change_mutes(room, body.target, steps)

    def unmute(self, call: OperationCall) -> Deferred[MuteResult]:
        room, target = self._find_room(call), call.body.target
        return self._change_mutes(room, target, unmute_in_steps(room, moderator_of(call.caller, room), target))

    def _change_mutes(self, room: Room, target: MuteTarget, steps: MuteSteps) -> Deferred[MuteResult]:
        if not is_bulk_mute(room, target):
            return finish_mutes(steps)
        result, has_ended = begin_bulk_mute(self._sessions.turns, room, steps), asyncio.Event()
        self._sessions.turns.after_operation(room.id, has_ended.set)

        async def wait() -> MuteResult:
            await has_ended.wait()
            return result()

        return result() if has_ended.is_set() else wait()

    def close_room(self, call: OperationCall) -> Deferred[CloseRoomResult]:
        reason = call.query.reason
        if is_person(call.caller):  # who must not delete the operator's prepared settings
            return CloseRoomResult(
                self._administration.close_room(self._find_room(call), principal_of(call.caller), reason)
            )
        return then(self._administration.prepared.close(call.path["room"], reason), CloseRoomResult)

    def list_sessions(self, call: OperationCall) -> SessionPage:
        query: ListQuery = call.query
        sessions = self._sessions.sessions
        page_keys, cursor = first_page(self._sessions.index.session_ids.after(query.cursor), str, query.limit)
        views = [session_view(sessions[id], self._nodes) for id in page_keys]
        return SessionPage(views, cursor=cursor, total=len(sessions))

    def notify_participants(self) -> None:
        """Send the events that an operation has queued to the participants. Must be called after each operation."""
        self._sessions.deliver_all()
