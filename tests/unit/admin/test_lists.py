"""Paged lists of the admin API: completeness, order, search and cost per page."""

import asyncio
import random
from typing import Any, get_args

import pytest

from harness.inputs.crowd import count_instructions
from harness.processes.settings import node_settings
from harness.simulation.plane import Stage
from palaver.admin import BansApi, RoomsApi
from palaver.admin.operation import Operation, OperationCall
from palaver.admin.rooms import SEARCH_BATCH, VIEW_BATCH, search_names
from palaver.admin.schemas import Order, PageQuery
from palaver.admin.views import page, room_sort_key
from palaver.protocol.methods.prepared import PrepareRoom
from palaver.records.rule_store import LOCK_KIND
from palaver.rooms.rule_values import PreparedRoomSettings
from palaver.signaling.administration import OPERATOR

LIMITS = {"requests_per_second": 10**6, "request_burst": 10**6}
PAGES = {
    "listBans": [{}],
    "listParticipants": [{}],
    "listRooms": [{"order": order} for order in get_args(Order)],
    "listSessions": [{}],
}
"""Operation → what is asked for."""


class Operator:
    """With so many of everything: rooms, people in one of them, and bans."""

    def __init__(self, size: int) -> None:
        self.stage = stage = Stage(node_settings(limits=LIMITS))
        plane = stage.plane
        rooms, bans = RoomsApi(plane.sessions, plane.administration), BansApi(plane.administration)
        self.operations = (*rooms.operations, *bans.operations)
        names = [f"room{number}" for number in range(size)]
        random.Random(1).shuffle(names)
        for number, name in enumerate(names):
            stage.enter(f"guest{number}", room=name)
            stage.enter(f"guest{number}", room="large")
            plane.administration.ban(f"nobody{number}", "", None, "", OPERATOR)

    def page(self, id: str, **query: Any) -> Any:
        operation = next(each for each in self.operations if each.id == id)
        answer = operation.handler(OperationCall({"room": "large"}, operation.query(**query), None))
        return asyncio.run(answer) if asyncio.iscoroutine(answer) else answer


def is_paged(operation: Operation) -> bool:
    return issubclass(operation.query, PageQuery)


def test_paging_tests_cover_every_paged_admin_api_operation() -> None:
    assert {each.id for each in Operator(1).operations if is_paged(each)} == PAGES.keys()


@pytest.fixture(scope="module")
def few_and_many() -> tuple[Operator, Operator]:
    return Operator(12), Operator(240)


@pytest.mark.parametrize(("id", "query"), [(id, query) for id, queries in PAGES.items() for query in queries])
def test_cpu_cost_of_an_admin_api_page_does_not_grow_with_the_list(
    id: str, query: dict[str, Any], few_and_many: tuple[Operator, Operator]
) -> None:
    few, many = few_and_many
    assert count_instructions(lambda: many.page(id, limit=5, **query)) < 1.2 * count_instructions(
        lambda: few.page(id, limit=5, **query)
    )


def test_cpu_cost_of_a_page_of_rooms_does_not_grow_with_the_prepared_rooms_that_are_open() -> None:
    def cost(size: int) -> int:
        operator = Operator(size)
        for name in [*operator.stage.plane.sessions.rooms, "m"]:
            operator.stage.plane.prepared.prepare(PrepareRoom(id=name))
        assert [room.id for room in operator.page("listRooms", limit=3).rooms] == ["large", "m", "room0"]
        return count_instructions(lambda: operator.page("listRooms", limit=5))

    assert cost(120) < 1.2 * cost(12)


def test_cpu_cost_of_a_ban_from_all_rooms_does_not_grow_with_the_records_of_open_rooms() -> None:
    def cost(size: int) -> int:
        stage = Stage()
        for number in range(size):
            stage.plane.prepared.open(f"room{number}", PreparedRoomSettings({"a": "b"}, wait_seconds=300), 300)
        stage.advance(2)
        assert len(stage.plane.prepared.rule_store.store.ids(LOCK_KIND)) == size
        return count_instructions(lambda: stage.plane.administration.ban("eve", "", None, "", OPERATOR))

    assert cost(120) < 1.2 * cost(12)


@pytest.mark.parametrize("id", PAGES)
def test_admin_api_pages_cover_the_whole_list_once_and_in_order(id: str) -> None:
    operator = Operator(23)
    seen: list[str] = []
    cursor: str | None = ""
    while cursor is not None:
        page = operator.page(id, limit=5, cursor=cursor)
        entries = getattr(page, page.__struct_fields__[0])
        seen += [getattr(each, "id", None) or each.peer for each in entries]
        cursor = page.cursor
    assert seen == sorted(seen)
    assert len(set(seen)) == {"listRooms": 24, "listSessions": 46}.get(id, 23)


@pytest.mark.parametrize("order", get_args(Order))
def test_admin_room_list_keeps_the_requested_order_while_participants_join_and_leave(order: Order) -> None:
    stage = Operator(0)
    chance = random.Random(2)
    people = []
    for number in range(120):
        room = f"room{chance.randrange(30)}"
        people.append(stage.stage.enter(f"guest{number}", room=room))
        if chance.random() < 0.4:
            people.pop(chance.randrange(len(people))).call("leave")
    rooms = stage.stage.plane.sessions.rooms.values()
    expected = sorted(rooms, key=lambda room: room_sort_key(order, room.id, len(room.participants), room.log.epoch))
    assert [each.id for each in stage.page("listRooms", order=order).rooms] == [each.id for each in expected]


def test_admin_api_paging_skips_no_entry_when_earlier_entries_are_removed() -> None:
    first, cursor = page(["a", "b", "c", "d"], str, PageQuery(2))
    assert first == ["a", "b"]
    assert page(["c", "d"], str, PageQuery(2, cursor or "")) == (["c", "d"], None), "it was exactly a page"


def test_long_page_of_rooms_yields_to_the_event_loop_and_omits_a_room_that_closes_meanwhile() -> None:
    operator = Operator(0)
    sessions = operator.stage.plane.sessions
    names = [f"room{number:03}" for number in range(VIEW_BATCH + 2)]
    for name in names:
        operator.stage.enter(name, room=name)

    async def list_while_closing() -> list[str]:
        asyncio.get_running_loop().call_soon(sessions.close_room, sessions.rooms[names[-1]], "")
        operation = next(each for each in operator.operations if each.id == "listRooms")
        page = await operation.execute(OperationCall({}, operation.query(limit=1000), None))
        return [room.id for room in page.rooms]

    assert asyncio.run(list_while_closing()) == names[:-1]


def test_admin_name_search_ignores_case_and_yields_to_the_event_loop() -> None:
    turns = 0

    async def count() -> None:
        nonlocal turns
        while True:
            turns += 1
            await asyncio.sleep(0)

    async def search() -> list[str]:
        others = asyncio.create_task(count())
        found = await search_names("ROOM 7", (f"Room {number}" for number in range(5 * SEARCH_BATCH)))
        others.cancel()
        return found

    assert len(asyncio.run(search())) == 111
    assert turns >= 4


def test_admin_room_search_returns_pages_and_the_total_number_of_matches() -> None:
    operator = Operator(23)
    first = operator.page("listRooms", search="OOM1", limit=4)
    assert (len(first.rooms), first.total) == (4, 11)
    then = operator.page("listRooms", search="OOM1", limit=10, cursor=first.cursor)
    assert (len(then.rooms), then.total, then.cursor) == (7, 11, None)
