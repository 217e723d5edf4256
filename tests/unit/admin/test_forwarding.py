"""Merged lists of a cluster, and forwarded responses above the size limit of a link."""

import random
from typing import Any

import msgspec
import pytest

from palaver.admin.api import merge_pages
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.requests import MAX_RESPONSE_BYTES, AdminRequest, RequestExecutor
from palaver.admin.schemas import ListQuery, NodeRef, PageQuery, RoomPage, RoomView
from palaver.admin.views import page
from palaver.cluster.links.port import MAX_MESSAGE_BYTES


def room(name: str, term: int = 1, label: str = "") -> RoomView:
    return RoomView(name, 1, 1, False, 0, 0, attributes={"label": label}, term=term)


def page_of(rooms: list[RoomView], limit: int, cursor: str) -> RoomPage:
    found, after = page(rooms, lambda each: each.id, PageQuery(limit, cursor))
    return RoomPage(found, cursor=after, total=len(rooms))


@pytest.mark.parametrize("seed", range(20))
def test_merged_admin_api_pages_list_every_room_of_the_cluster_once_and_in_order(seed: int) -> None:
    """Even where a node gives fewer than it was asked for."""
    chance = random.Random(seed)
    names = [f"room{number}" for number in range(chance.randrange(40))]
    nodes: list[list[RoomView]] = [[] for _ in range(chance.randrange(1, 5))]
    for name in names:
        chance.choice(nodes).append(room(name))
    seen: list[str] = []
    limit, cursor = chance.randrange(1, 9), ""
    while True:
        pages = [
            (NodeRef(str(number), ""), page_of(rooms, chance.randrange(1, limit + 1), cursor))
            for number, rooms in enumerate(nodes)
        ]
        whole = merge_pages(pages, [], limit)
        assert (whole.total, len(whole.nodes)) == (len(names), len(nodes))
        assert len(whole.rooms) <= limit
        seen += [each.id for each in whole.rooms]
        if whole.cursor is None:
            break
        cursor = whole.cursor
    assert seen == sorted(names)


def test_admin_room_list_shows_a_room_claimed_by_several_nodes_once_with_the_highest_term() -> None:
    pages = [(NodeRef(str(term), ""), RoomPage([room("a", term)])) for term in (3, 4, 2)]
    assert [each.term for each in merge_pages(pages, [], 10).rooms] == [4]


def test_merged_admin_api_pages_sort_rooms_of_all_nodes_by_participant_count() -> None:
    def sized(*sizes: int) -> RoomPage:
        return RoomPage([RoomView(f"room{size}", 1, 1, False, size, 0) for size in sizes], total=5)

    whole = merge_pages([(NodeRef("1", ""), sized(9, 4)), (NodeRef("2", ""), sized(7, 5))], [], 3, "people")
    assert [each.participants for each in whole.rooms] == [9, 7, 5]
    assert (whole.total, whole.cursor) == (10, None)


def responder(rooms: list[RoomView]) -> RequestExecutor:
    def verb(call: OperationCall) -> RoomPage:
        return page_of(rooms, call.query.limit, call.query.cursor)

    operation = Operation("GET", "/v1/rooms", "listRooms", "", verb, RoomPage, ListQuery)
    return RequestExecutor([operation], lambda: None, lambda room, confirmed: confirmed())


def ask(rooms: list[RoomView], limit: int) -> tuple[int, Any]:
    replies: list[tuple[int, bytes]] = []
    request = msgspec.msgpack.encode(AdminRequest("listRooms", {}, {"limit": str(limit)}))
    responder(rooms).execute(request, lambda *reply: replies.append(reply))
    ((status, body),) = replies
    assert len(body) <= MAX_RESPONSE_BYTES < MAX_MESSAGE_BYTES
    return status, msgspec.json.decode(body)


def test_admin_list_forwarded_between_nodes_is_split_into_smaller_pages_above_the_size_limit() -> None:
    status, found = ask([room(f"{number:02}", label="x" * (MAX_RESPONSE_BYTES // 10)) for number in range(40)], 40)
    assert status == 200
    assert [each["id"] for each in found["rooms"]] == ["00", "01", "02", "03", "04"]
    assert found["cursor"] == "04"


def test_forwarded_admin_list_fails_with_413_if_a_single_entry_exceeds_the_size_limit() -> None:
    status, found = ask([room("a", label="x" * MAX_RESPONSE_BYTES)], 40)
    assert (status, found["error"]["data"]["reason"]) == (413, "too_large")


@pytest.mark.parametrize("request_", [b"", b"\xc1", msgspec.msgpack.encode(AdminRequest("teleportRoom", {}, {}))])
def test_unknown_admin_operation_forwarded_by_another_node_is_refused_with_405(request_: bytes) -> None:
    statuses: list[int] = []
    responder([]).execute(request_, lambda status, body: statuses.append(status))
    assert statuses == [405]
