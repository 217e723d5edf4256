"""Room history in the admin API, merged from all nodes that store a part of it."""

import asyncio
from typing import NamedTuple

import msgspec
import pytest

from palaver.admin import EventsApi, RequestExecutor
from palaver.admin.api import AdminApi, RequestForwarder
from palaver.admin.event_schemas import RoomLog
from palaver.admin.requests import AdminRequest, AdminResponse, decode_request, encode_result
from palaver.admin.schemas import NodeRef
from palaver.protocol.webhooks import WebhookEvent, WebhookRoom
from palaver.rooms.observer import RoomIncarnation

LIVES = ["RM_first", "RM_then", "RM_now"]
"""Of one room, in their order."""


class Room(NamedTuple):
    incarnation: RoomIncarnation


class Log:
    """The events that one node has of the lives of one room, the present one last: life → their `seq`."""

    newest = 0

    def __init__(self, lives: dict[str, list[int]]) -> None:
        self._lives = lives

    async def wait_beyond(self, number: int) -> None:
        raise AssertionError("nobody waits here")

    async def events(self, after: int, limit: int, most_bytes: float = 0) -> tuple[list[tuple[int, bytes]], int]:
        raise AssertionError("nobody asks here")

    async def events_of(self, room: str, life: str, before: int | None, limit: int) -> list[bytes]:
        life = life or [*self._lives][-1]
        numbers = [seq for seq in self._lives.get(life, ()) if before is None or seq < before]
        of = WebhookRoom(life, room, epoch=LIVES.index(life)) if numbers else None
        return [
            msgspec.json.encode(WebhookEvent("track_published", f"EV_{seq}", 1, seq, seq, "node", of))
            for seq in numbers[-limit:]
        ]


class Node:
    """One of two. `room` is the one that it decides."""

    def __init__(self, name: str, lives: dict[str, list[int]], room: Room | None = None) -> None:
        self.name = name
        self.decides = room is not None
        self.api = EventsApi({} if room is None else {"lab": room}, Log(lives), self)
        self.responder = RequestExecutor(
            self.api.internal_operations, lambda: None, lambda room, confirmed: confirmed()
        )
        self.other: Node

    async def ask_owner(self, room: str, request: bytes, is_wanted: bool = False) -> AdminResponse | None:
        return None if self.decides else await self.other.hear(request)

    async def ask_others(self, request: bytes) -> list[tuple[NodeRef, AdminResponse | None]]:
        return [(NodeRef(self.other.name, ""), await self.other.hear(request))]

    async def hear(self, request: bytes) -> AdminResponse:
        told: asyncio.Future[AdminResponse] = asyncio.Future()
        self.responder.execute(request, lambda status, body: told.set_result(AdminResponse(status, body)))
        return await told

    async def log(self, **query: str) -> list[tuple[str, int]]:
        """Life and `seq` of each event."""
        (operation,) = (each for each in self.api.operations if each.id == "getRoomLog")
        asked = AdminRequest(operation.id, {"room": "lab"}, query)
        call = decode_request(operation, asked)
        answer = await RequestForwarder(self, AdminApi((), lambda: None).execute).forward(operation, asked, call)
        answer = answer or encode_result(operation, await operation.handler(call))
        assert answer.status == 200
        return [(each.room.sid, each.seq) for each in msgspec.json.decode(answer.body, type=RoomLog).events]


def two(lives: dict[str, list[int]], others: dict[str, list[int]]) -> tuple[Node, Node]:
    """The first decides the room."""
    last = max(lives["RM_now"] + others.get("RM_now", []))
    nodes = Node("a", lives, Room(RoomIncarnation("RM_now", "lab", 1, last))), Node("b", others)
    nodes[0].other, nodes[1].other = nodes[1], nodes[0]
    return nodes


async def test_room_history_api_ignores_an_undecodable_reply_of_another_node() -> None:
    """As of a later release, which may tell more kinds of events."""

    class Later(Node):
        async def hear(self, request: bytes) -> AdminResponse:
            answer = await super().hear(request)
            return answer._replace(body=answer.body.replace(b"track_published", b"track_moved"))

    node, _ = two({"RM_now": [3]}, {})
    node.other = Later("b", {"RM_now": [1, 2]})
    assert await node.log() == [("RM_now", 3)]


@pytest.mark.parametrize("asked", [0, 1])
async def test_room_history_api_finds_the_events_of_each_room_incarnation_from_any_node(asked: int) -> None:
    nodes = two({"RM_now": [1]}, {"RM_first": [1], "RM_then": [1]})
    assert await nodes[asked].log() == [("RM_now", 1)]
    for life in LIVES:
        assert await nodes[asked].log(life=life) == [(life, 1)]
    assert await nodes[asked].log(life="RM_none") == []


@pytest.mark.parametrize("asked", [0, 1])
@pytest.mark.parametrize(
    ("here", "there"), [([], [1, 2, 3, 4, 5]), ([4, 5], [1, 2, 3]), ([1, 2, 5], [3, 4]), ([1, 2, 3, 4, 5], [])]
)
async def test_room_history_api_merges_the_events_of_successive_owner_nodes_in_order(
    here: list[int], there: list[int], asked: int
) -> None:
    node = two({"RM_now": here}, {"RM_then": [1, 2], "RM_now": there})[asked]
    assert await node.log() == [("RM_now", seq) for seq in (1, 2, 3, 4, 5)]
    assert await node.log(limit="2") == [("RM_now", seq) for seq in (4, 5)]
    assert await node.log(limit="2", before="4", life="RM_now") == [("RM_now", seq) for seq in (2, 3)]
