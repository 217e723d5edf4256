"""Admin operations that return or stream room events."""

from collections.abc import AsyncGenerator, Mapping
from functools import partial
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from palaver.admin.cluster_client import ClusterAdminClient
from palaver.admin.event_feed import EventFeed
from palaver.admin.event_log import EventLog, read_new_events
from palaver.admin.event_schemas import EventPage, EventPollReply, EventQuery, RoomLog, RoomLogQuery, StreamQuery
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import AdminRequest, decode_response
from palaver.admin.schemas import NodeRef, RoomView
from palaver.admin.stream_position import SINGLE_NODE
from palaver.protocol.errors import ProtocolError
from palaver.protocol.webhooks import WebhookEvent
from palaver.rooms.observer import RoomIncarnation
from palaver.rooms.room import Room

LIST_NEW_EVENTS: Final = "listNews"
GET_STORED_LOG: Final = "getKeptLog"


class EventsApi:
    """Admin operations for room events. `rooms` are the rooms that this node owns; `log` is None if it stores no events."""

    def __init__(
        self, rooms: Mapping[str, Room], log: EventLog | None, nodes: ClusterAdminClient | None = None
    ) -> None:
        self._rooms = rooms
        self._log = log
        self._nodes = nodes
        room_log = Operation("GET", "/v1/rooms/{room}/log", "getRoomLog", "List the events of a room, which may have closed.",
                             self.get_room_log, RoomLog, RoomLogQuery)  # fmt: skip
        self.operations = (
            Operation("GET", "/v1/events", "listEvents", "List events of all rooms, in the format of webhooks.",
                      self.list_events, EventPage, EventQuery),
            Operation("GET", "/v1/events/stream", "streamEvents", "Stream events of rooms live.",
                      self.stream, WebhookEvent, StreamQuery, streams=True),
            room_log,
        )  # fmt: skip
        self.internal_operations = (
            Operation("GET", "", LIST_NEW_EVENTS, "Return new events of this node to another node.",
                      self.list_new_events, EventPollReply, StreamQuery),
            Operation("GET", "", GET_STORED_LOG, "Return the stored events of a room on this node.",
                      self.get_stored_log, RoomLog, RoomLogQuery),
            room_log,
        )  # fmt: skip
        """Operations that other nodes of the cluster may request from this one."""

    async def list_events(self, call: OperationCall) -> EventPage:
        rows, oldest = await self._require_log().events(call.query.after, call.query.limit)
        after = rows[-1][0] if rows else call.query.after
        return EventPage([msgspec.json.decode(body, type=WebhookEvent) for _, body in rows], after, oldest)

    def stream(self, call: OperationCall) -> AsyncGenerator[bytes]:
        ask_others = partial(self._ask_others, LIST_NEW_EVENTS, {}, kind=EventPollReply)
        wants_others = call.query.cluster and self._nodes is not None
        own = NodeRef(SINGLE_NODE, "") if self._nodes is None else self._nodes.this_node()
        return EventFeed(call.query, self._require_log(), own, ask_others if wants_others else None).run()

    async def list_new_events(self, call: OperationCall) -> EventPollReply:
        assert self._nodes is not None, "only another node requests this operation"
        return await read_new_events(call.query, self._require_log(), self._nodes.this_node().id)

    async def get_room_log(self, call: OperationCall) -> RoomLog:
        """Return the stored events of one incarnation (opening to closing) of a room, by default the newest, from all nodes."""
        room, query = call.path["room"], call.query
        if query.quality:
            return await self._read_rated_leaves(room, query)
        if room in self._rooms and not query.life:
            incarnation = self._rooms[room].incarnation
            query = replace(query, life=incarnation.sid)
            last = incarnation.seq if query.before is None else min(incarnation.seq, query.before - 1)
            own = await self._read_stored_log(room, query)
            if [event.seq for event in own.events] == [*range(max(0, last - query.limit) + 1, last + 1)]:
                return own
        if not query.life:
            newest = [log.events[-1] for log in await self._read_all_logs(room, RoomLogQuery(limit=1)) if log.events]
            latest = max(newest, key=lambda event: event.room.epoch, default=None)
            query = replace(query, life="" if latest is None else latest.room.sid)
        logs = await self._read_all_logs(room, query)
        if not logs:
            raise ProtocolError("not_found", "there are no stored events of this room")
        events = {event.id: event for log in logs for event in log.events}
        return _page(sorted(events.values(), key=lambda event: event.seq)[-query.limit :], query.limit)

    async def _read_rated_leaves(self, room: str, query: RoomLogQuery) -> RoomLog:
        if query.life or query.before:
            raise ProtocolError("invalid_params", "quality covers all incarnations, and excludes life and before")
        events = {event.id: event for log in await self._read_all_logs(room, query) for event in log.events}
        ordered = sorted(events.values(), key=lambda event: (event.created_at, event.room.epoch, event.seq))
        return _page(ordered[-query.limit :], query.limit)

    async def get_stored_log(self, call: OperationCall) -> RoomLog:
        return await self._read_stored_log(call.path["room"], call.query)

    async def _read_all_logs(self, room: str, query: RoomLogQuery) -> list[RoomLog]:
        """Return the stored events of all nodes. Raises ProtocolError unavailable if no node can read any."""
        logs = await self._read_other_logs(room, query)
        try:
            logs.append(await self._read_stored_log(room, query))
        except ProtocolError as error:
            if error.reason != "not_found" and not logs:
                raise
        return logs

    async def _read_stored_log(self, room: str, query: RoomLogQuery) -> RoomLog:
        log = self._require_log()
        if query.quality:
            bodies = await log.rated_leaves(room, query.limit)
        else:
            bodies = await log.events_of(room, query.life, query.before, query.limit)
        if not bodies and not query.quality and room not in self._rooms:
            raise ProtocolError("not_found", "there are no stored events of this room")
        return _page([msgspec.json.decode(body, type=WebhookEvent) for body in bodies], query.limit)

    async def is_replaced(self, incarnation: RoomIncarnation) -> bool:
        """Return whether another node has opened a new room with the name of this incarnation, instead of continuing it."""
        assert self._nodes is not None, "callers check for a cluster"
        request = AdminRequest("getRoom", {"room": incarnation.room}, {})
        try:
            room = decode_response(await self._nodes.ask_owner(incarnation.room, request.encode()), RoomView)
        except ProtocolError:  # the end of a room that may continue must not be reported
            return False
        return room is not None and room.epoch != incarnation.epoch

    async def has_newer_events_elsewhere(self, incarnation: RoomIncarnation) -> bool:
        """Return whether another node has stored later events of a room incarnation than this one."""
        newest = RoomLogQuery(life=incarnation.sid, limit=1)
        logs = await self._read_other_logs(incarnation.room, newest)
        return any(log.events and log.events[-1].seq > incarnation.seq for log in logs)

    async def event_ids_elsewhere(self, incarnation: RoomIncarnation) -> set[str]:
        """Return the ids of the newest events that other nodes have stored for a room incarnation."""
        logs = await self._read_other_logs(incarnation.room, RoomLogQuery(life=incarnation.sid))
        return {event.id for log in logs for event in log.events}

    async def _read_other_logs(self, room: str, query: RoomLogQuery) -> list[RoomLog]:
        """Return the stored events of a room from each other node that has some."""
        if self._nodes is None:
            return []
        replies = await self._ask_others(GET_STORED_LOG, {"room": room}, query, RoomLog)
        return [log for _, log in replies if log is not None]

    async def _ask_others[T](
        self, operation: str, path: dict[str, str], query: StreamQuery | RoomLogQuery, kind: type[T]
    ) -> list[tuple[NodeRef, T | None]]:
        """Send a request to all other nodes. A result is None if the node does not respond or cannot answer."""
        assert self._nodes is not None, "callers check for a cluster"
        fields: dict[str, Any] = msgspec.to_builtins(query)
        parameters = {name: str(value) for name, value in fields.items() if value not in (None, False)}
        replies = await self._nodes.ask_others(msgspec.msgpack.encode(AdminRequest(operation, path, parameters)))
        return [(node, decode_response(reply, kind)) for node, reply in replies]

    def _require_log(self) -> EventLog:
        if self._log is None:
            raise ProtocolError("unavailable", "the node that owns this room stores no events")
        return self._log


def _page(events: list[WebhookEvent], limit: int) -> RoomLog:
    """Return the events as a RoomLog, with `more` set if the page is full and the room has older events."""
    return RoomLog(events, len(events) == limit and events[0].seq > 1)
