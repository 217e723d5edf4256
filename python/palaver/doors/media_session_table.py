"""WHIP and WHEP sessions of a node, and their adoption by a room's owner when the node that had them is gone."""

import asyncio
import hmac
import secrets
from collections.abc import Awaitable, Callable
from functools import partial
from http import HTTPStatus
from typing import Final

import msgspec

from palaver.admin import AdminResponse
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, encode_result, error_response
from palaver.doors.client import ClientEventListener, InProcessClient, RequestRefused
from palaver.doors.entrance import HttpError
from palaver.doors.media_session import IcePatchResult, MediaSession, MediaSessionRecord
from palaver.doors.stream_keys import StreamKeys, StreamPublisher
from palaver.gateway import ClientGateway
from palaver.protocol.errors import ProtocolError
from palaver.protocol.methods.session import EMPTY, Empty
from palaver.protocol.types import Name, Params, UsernameFragment
from palaver.rooms.session import SignalingSession
from palaver.signaling.plane import SignalingPlane

ADOPTION_SECONDS: Final = 0.5
"""Delay before a room's owner adopts a session without a connection, in seconds. After a takeover, the nodes that have the
sessions attach them again within this time, so that the viewers of a large room stay spread over the cluster."""
SECRET_BYTES: Final = 16
"""Size of the random part of a session's URL, in bytes. The URL authorizes PATCH and DELETE (RFC 9725 § 5)."""

AskNode = Callable[[str, bytes], Awaitable[AdminResponse | None]]
"""Function that sends an admin request to the node with an id. Returns None without a reply."""
AskOwner = Callable[[str, bytes], Awaitable[AdminResponse | None]]
"""Function that sends an admin request to the owner of a room. Returns None if no other node owns the room, and raises
ProtocolError if the owner is unreachable."""


class IcePatchBody(Params):
    """ICE credentials from a PATCH request, as forwarded to the node that has the session."""

    ufrag: UsernameFragment
    password: UsernameFragment
    version: Name = "*"
    """Entity tag of the ICE session that the client refers to, or "*" for any."""


class StoreRecordBody(Params):
    """Record of a session, as sent to the owner of the session's room."""

    peer: str
    ticket: str
    """Resume ticket of the participant, which proves that the sender has the session."""
    record: bytes


class MediaSessionTable:
    """Sessions of encoders and players at this node.

    A session begins at the node that answers its POST, which stores the session's record in the room. The room's owner adopts
    the session when its participant has lost the connection, because that node has stopped or the room has moved.
    """

    def __init__(
        self,
        *,
        gateway: ClientGateway,
        plane: SignalingPlane,
        node: Callable[[], str],
        ask_node: AskNode,
        ask_owner: AskOwner,
        stream_keys: StreamKeys | None,
    ) -> None:
        """Create an empty table. `node` returns this node's id."""
        self._gateway = gateway
        self._plane = plane
        self._node = node
        self._ask_node = ask_node
        self._ask_owner = ask_owner
        self._stream_keys = stream_keys
        self._sessions: dict[str, MediaSession] = {}
        self._orphans: dict[str, SignalingSession] = {}
        """Suspended sessions in this node's rooms that wait for their adoption, by the id in their URL."""
        self._is_check_due = False
        plane.sessions.suspension_listeners.append(self._schedule_adoption)
        plane.invitations.on_revoked(self._schedule_key_check)
        if stream_keys is not None:
            stream_keys.on_change(self._schedule_key_check)
        path = "/whip/{room}/{session}"
        self._patch_operation = Operation("PATCH", path, "patchMediaSession",
                                          "Restart ICE of an encoder or player, or add candidates.",
                                          self._patch, IcePatchResult, body=IcePatchBody, body_required=True)  # fmt: skip
        self._end_operation = Operation("DELETE", path, "endMediaSession",
                                        "End the session of an encoder or player.", self._end, Empty)  # fmt: skip
        self._store_operation = Operation("POST", "/whip/{room}", "storeMediaSession",
                                          "Store the record of an encoder's or player's session in its room.",
                                          self._store, Empty, body=StoreRecordBody, body_required=True)  # fmt: skip
        self.operations = (self._patch_operation, self._end_operation, self._store_operation)
        """Internal admin operations that other nodes call on this node."""

    def new_id(self) -> str:
        """Return a secret id for a session, which begins with this node's id."""
        return f"{self._node()}-{secrets.token_urlsafe(SECRET_BYTES)}"

    def open(
        self, room: str, record: MediaSessionRecord, connect: Callable[[ClientEventListener], InProcessClient]
    ) -> MediaSession:
        """Create a session, which stays in the table until its connection closes."""
        session = MediaSession(
            room, record, connect=connect, store=self._send_record, token_of=self._token_of, on_close=self._forget
        )
        self._sessions[record.id] = session
        return session

    async def patch(self, room: str, id: str, body: IcePatchBody) -> AdminResponse:
        """Apply a PATCH request at the node that has the session. The body of a successful response is an IcePatchResult."""
        return await self._execute(self._patch_operation, room, id, body)

    async def end(self, room: str, id: str) -> AdminResponse:
        """End a session at the node that has it."""
        return await self._execute(self._end_operation, room, id, None)

    def _forget(self, session: MediaSession) -> None:
        if self._sessions.get(session.record.id) is session:
            del self._sessions[session.record.id]

    # --- adoption ---

    def _schedule_adoption(self, suspended: SignalingSession) -> None:
        participant, sessions = suspended.participant, self._plane.sessions
        if participant is not None and participant.media_session:
            id = MediaSessionRecord.decode(participant.media_session).id
            self._orphans[id] = suspended
            delay = min(ADOPTION_SECONDS, sessions.settings.rooms.grace_ms / 2000)
            sessions.timers.call_at(sessions.now() + delay, partial(self._adopt, id), suspended.room_id)

    def _adopt(self, id: str) -> None:
        """Give an orphaned session a connection at this node, unless the session has got another one or has to end."""
        suspended = self._orphans.pop(id, None)
        if suspended is None or suspended.state != "suspended" or suspended.blocked_channels is not None:
            return
        room, participant, table = suspended.room, suspended.participant, self._gateway.table
        assert room is not None and participant is not None, "a suspended session is in a room"
        if table.closing or (table.draining and not self._plane.sessions.capacity.has_successor(room.id)):
            return
        record = MediaSessionRecord.decode(participant.media_session)
        if record.stream_key and self._stream_keys is None:  # this node would not notice that the key is deleted
            return
        room.deliver()
        attach = partial(
            self._plane.messages.connected, session=suspended.session_id, last_seq=room.log.seq, room=room.id
        )
        connect = partial(
            InProcessClient, self._gateway, address=record.address, host=record.host, can_resume=False, register=attach
        )
        session = self.open(room.id, record, connect)
        session.adopt(participant)
        self._check_key(session)

    # --- stream keys and invitations ---

    def _schedule_key_check(self) -> None:
        if self._sessions and not self._is_check_due:
            self._is_check_due = True
            # Deferred, because the check reads the store that is just reporting its changes.
            asyncio.get_running_loop().call_soon(self._check_keys)

    def _check_keys(self) -> None:
        self._is_check_due = False
        for session in [*self._sessions.values()]:
            self._check_key(session)

    def _check_key(self, session: MediaSession) -> None:
        """End a session whose invitation is revoked, and apply the current state of its stream key."""
        record = session.record
        if record.invitation and self._plane.invitations.is_revoked(record.invitation):
            session.end()
        elif record.stream_key and self._stream_keys is not None:
            try:
                publisher = self._stream_keys.publisher_of(record.stream_key)
            except HttpError:
                publisher = None
            session.follow_stream_key(publisher)

    def _token_of(self, publisher: StreamPublisher) -> str:
        assert self._stream_keys is not None, "only a node with stream keys serves their sessions"
        return self._stream_keys.token_of(publisher)

    # --- requests to other nodes ---

    async def _send_record(self, session: MediaSession) -> bool:
        """Store a session's record at the owner of its room. Return whether the owner has accepted the record."""
        resume_point = session.client.resume_point
        if resume_point is None:
            return False
        body = StoreRecordBody(session.peer, resume_point.ticket, session.record.encode())
        response = await self._execute_at_owner(self._store_operation, {"room": session.room}, body)
        return response.status == HTTPStatus.OK

    async def _execute(self, operation: Operation, room: str, id: str, body: Params | None) -> AdminResponse:
        """Execute an operation at the node that the session's id names, or else at the room's owner, which adopts sessions."""
        path, node = {"room": room, "session": id}, id.partition("-")[0]
        response: AdminResponse | None
        if node == self._node() or id in self._sessions:
            response = await _execute_here(operation, path, body)
        else:
            response = await self._ask_node(node, _encode_request(operation, path, body))
        if response is not None and response.status != HTTPStatus.NOT_FOUND:
            return response
        return await self._execute_at_owner(operation, path, body)

    async def _execute_at_owner(self, operation: Operation, path: dict[str, str], body: Params | None) -> AdminResponse:
        try:
            response = await self._ask_owner(path["room"], _encode_request(operation, path, body))
        except ProtocolError as error:
            return error_response(error)
        return response or await _execute_here(operation, path, body)

    # --- operations ---

    async def _patch(self, call: OperationCall) -> IcePatchResult:
        try:
            return await self._find(call).patch(call.body.ufrag, call.body.password, call.body.version)
        except RequestRefused as error:
            raise ProtocolError(error.reason, str(error)) from None  # type: ignore[arg-type]

    async def _end(self, call: OperationCall) -> Empty:
        await self._find(call).client.leave()
        return EMPTY

    async def _store(self, call: OperationCall) -> Empty:
        """Store a record in a room of this node. Asynchronous, because synchronous operations are written to the audit log."""
        room = self._plane.sessions.find_room(call.path["room"])
        participant = None if room is None else room.participants.get(call.body.peer)
        if participant is None or not hmac.compare_digest(participant.session.ticket, call.body.ticket):
            raise ProtocolError("not_found", "there is no such participant")
        participant.store_media_session(call.body.record)
        if participant.session.state == "suspended":
            self._schedule_adoption(participant.session)
        return EMPTY

    def _find(self, call: OperationCall) -> MediaSession:
        id = call.path["session"]
        self._adopt(id)
        session = self._sessions.get(id)
        if session is None or not session.client.is_open:
            raise ProtocolError("not_found", "there is no such session; it may have ended")
        return session


def _encode_request(operation: Operation, path: dict[str, str], body: Params | None) -> bytes:
    return msgspec.msgpack.encode(
        AdminRequest(operation.id, path, {}, b"" if body is None else msgspec.json.encode(body))
    )


async def _execute_here(operation: Operation, path: dict[str, str], body: Params | None) -> AdminResponse:
    try:
        return encode_result(operation, await operation.execute(OperationCall(path, None, body)))
    except ProtocolError as error:
        return error_response(error)
