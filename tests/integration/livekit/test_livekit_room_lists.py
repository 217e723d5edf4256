"""Lists of rooms in a cluster: what they move between nodes, and that they are complete or fail."""

import asyncio
import gc
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from itertools import count, islice, product
from pathlib import Path

import aiohttp
import msgspec
import pytest
from aiohttp.http_writer import StreamWriter
from google.protobuf import json_format
from livekit.protocol.egress import ListEgressRequest
from livekit.protocol.room import (
    CreateRoomRequest,
    ListParticipantsRequest,
    ListParticipantsResponse,
    ListRoomsRequest,
    ListRoomsResponse,
)

from harness.clients.operator import ADMIN_SETTINGS, ADMIN_TOKEN, ask
from harness.clients.raw_client import joined_client
from harness.inputs.crowd import count_instructions
from harness.livekit.server_api import call_api, server_token, two_nodes
from harness.livekit.server_sdks import http_url
from harness.processes.cluster import kill_together, open_room_at, process_cluster
from harness.processes.node import RunningNode, running_node
from harness.processes.process import serving_process
from harness.suite.suites import for_soak
from harness.suite.waiting import poll_until, wait_until
from palaver.admin import open_rooms
from palaver.admin.requests import AdminRequest, decode_response
from palaver.admin.schemas import RoomPage, RoomView
from palaver.base.net.turn_share import TurnShare
from palaver.cluster.rooms import owner_requests
from palaver.doors import guard
from palaver.doors.livekit import room_service, twirp
from palaver.server import Admin


class Pair:
    """Two nodes, of which `owner` has all rooms and `asked` gets the requests."""

    def __init__(self, asked: RunningNode, owner: RunningNode) -> None:
        self.asked, self.owner = asked, owner.node.rooms.router
        self.token = server_token(roomCreate=True, roomList=True, roomRecord=True)
        self.rooms = sorted(islice(filter(self.owner.ownership.is_first, map("room-{}".format, count())), 30))
        self.answer = self.owner.owner_requests.answer_admin

    async def list_rooms(self, *names: str) -> list[str] | str:
        """Return the names in the reply of ListRooms, or its error code."""
        code, body = await call_api(self.asked, self.token, "ListRooms", ListRoomsRequest(names=names))
        return [room.name for room in ListRoomsResponse.FromString(body).rooms] if code == "ok" else code


@pytest.fixture
async def pair() -> AsyncIterator[Pair]:
    async with two_nodes() as nodes:
        pair = Pair(*nodes)
        for name in pair.rooms:
            assert (await call_api(pair.asked, pair.token, "CreateRoom", CreateRoomRequest(name=name))).code == "ok"
        yield pair


async def test_list_moves_only_the_requested_rooms_and_each_once(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(open_rooms, "PAGE_ROOMS", 7)
    sent = bytearray()
    pair.owner.owner_requests.answer_admin = lambda request, reply: pair.answer(
        request, lambda status, body: sent.extend(body) or reply(status, body)
    )
    assert await pair.list_rooms(pair.rooms[3], "unknown", "", "x" * 500, pair.rooms[3]) == [pair.rooms[3]]
    assert sent.count(b'"room-') == 1
    assert await pair.list_rooms() == pair.rooms
    assert sent.count(b'"id":"room-') == 1 + len(pair.rooms)
    assert await pair.list_rooms(*map(str, range(200)), pair.rooms[5]) == [pair.rooms[5]]


@pytest.mark.parametrize(
    ("method", "request_", "kind", "describe"),
    [
        ("ListRooms", ListRoomsRequest(), ListRoomsResponse, "describe_room"),
        ("ListParticipants", ListParticipantsRequest(room="0"), ListParticipantsResponse, "describe_participant"),
    ],
)
async def test_long_reply_is_built_and_converted_to_json_over_many_turns(
    monkeypatch: pytest.MonkeyPatch, method: str, request_, kind, describe: str
) -> None:
    size, share, turn = 20, 4, 0
    work: Counter[int] = Counter()

    def counted(function):
        return lambda *arguments, **options: work.update([turn]) or function(*arguments, **options)

    monkeypatch.setattr(
        guard, "TurnShare", lambda **_: TurnShare(work.total, share)
    )  # each item takes one unit of time
    async with running_node(doors={"livekit": True}, media={"embedded": False}) as node, AsyncExitStack() as stack:
        token = server_token(roomCreate=True, roomList=True, roomAdmin=True, room="0")
        for name in map(str, range(size)):
            await stack.enter_async_context(joined_client(node, name, name if method == "ListRooms" else "0"))
        message = kind.FromString((await call_api(node, token, method, request_)).body)
        expected = json_format.MessageToDict(
            message, always_print_fields_with_no_presence=True, preserving_proto_field_name=True
        )
        monkeypatch.setattr(room_service, describe, counted(getattr(room_service, describe)))
        monkeypatch.setattr(json_format, "MessageToDict", counted(json_format.MessageToDict))

        async def call() -> object:
            url, headers = f"{http_url(node)}/twirp/livekit.RoomService/{method}", {"Authorization": f"Bearer {token}"}
            async with aiohttp.request("POST", url, json={"room": "0"}, headers=headers) as response:
                return await response.json()

        calling = asyncio.create_task(call())
        while not calling.done():
            turn += 1
            await asyncio.sleep(0)
        assert calling.result() == expected
        assert work.total() > 2 * size
        assert max(work.values()) <= 2 * share  # this test's turns may straddle two of the loop's


@pytest.mark.parametrize("encoding", ["json", "protobuf"])
async def test_long_reply_is_never_written_in_one_piece(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, encoding: str
) -> None:
    expected = ListRoomsResponse.FromString(
        (await call_api(pair.asked, pair.token, "ListRooms", ListRoomsRequest())).body
    )
    monkeypatch.setattr(twirp, "CHUNK_BYTES", 500)
    monkeypatch.setattr(twirp, "BATCH_ITEMS", 4)
    sizes, write = [], StreamWriter.write
    monkeypatch.setattr(StreamWriter, "write", lambda self, chunk: sizes.append(len(chunk)) or write(self, chunk))
    url = f"{http_url(pair.asked)}/twirp/livekit.RoomService/ListRooms"
    headers = {"Authorization": f"Bearer {pair.token}", "Content-Type": f"application/{encoding}"}
    async with aiohttp.request("POST", url, data=b"{}" if encoding == "json" else b"", headers=headers) as response:
        body = await response.read()
    is_json = encoding == "json"
    assert (json_format.Parse(body, ListRoomsResponse()) if is_json else ListRoomsResponse.FromString(body)) == expected
    assert sum(sizes) >= len(body) == response.content_length
    assert max(sizes) < len(body) / 4


async def test_collected_rooms_do_not_count_towards_a_garbage_collection(pair: Pair) -> None:
    response = await pair.asked.node.admin_service.door_api.execute(
        AdminRequest("getRoom", {"room": pair.rooms[0]}, {})
    )
    view, rooms = decode_response(response, RoomView), {}
    gc.disable()
    try:
        before = gc.get_count()[0]
        open_rooms._add_open(rooms, (msgspec.structs.replace(view, id=str(number)) for number in range(5000)))
        assert gc.get_count()[0] - before < 500
    finally:
        gc.enable()
    assert len(rooms) == 5000


async def test_list_that_takes_too_long_fails_with_the_cause(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(guard, "REPLY_SECONDS", 0.0)
        code, body = await call_api(pair.asked, pair.token, "ListRooms", ListRoomsRequest())
    assert code == "deadline_exceeded"
    assert b"the list was not ready within 18 s" in body
    assert await pair.list_rooms() == pair.rooms


async def test_page_is_full_although_one_node_has_more_than_its_share(pair: Pair) -> None:
    request = AdminRequest("listRooms", {}, {"cluster": "true", "limit": "28"})
    page = decode_response(await pair.asked.node.admin_service.door_api.execute(request), RoomPage)
    assert ([room.id for room in page.rooms], page.cursor, page.total) == (pair.rooms[:28], pair.rooms[27], 30)


async def test_page_of_rooms_examines_no_replicas_and_asks_gossip_for_no_successor(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    successor, membership = pair.asked.node.rooms.router, pair.asked.node.cluster
    await wait_until(lambda: all(map(pair.owner.replica_sender.holder, pair.rooms)) and len(successor.replicas) == 30)
    assert count_instructions(successor.rooms.moving_rooms) < 5 * len(pair.rooms)
    queries, member = [], type(membership).member
    monkeypatch.setattr(type(membership), "member", lambda self, node: queries.append(node) or member(self, node))
    request = AdminRequest("listRooms", {}, {"cluster": "true"})
    page = decode_response(await pair.asked.node.admin_service.door_api.execute(request), RoomPage)
    assert [room.successor.name for room in page.rooms] == [membership.name] * len(pair.rooms)
    assert len(queries) < 10


async def test_list_has_a_room_that_moves_to_a_node_which_has_already_answered(pair: Pair) -> None:
    moving = iter(pair.rooms)

    def hand_over_and_answer(request: bytes, reply) -> None:
        if b"listRooms" in request:
            assert pair.owner.rooms.hand_over(next(moving))
        pair.answer(request, reply)

    async def list_page(**query: str) -> list[str]:
        request = AdminRequest("listRooms", {}, {"cluster": "true", **query})
        page = decode_response(await pair.asked.node.admin_service.door_api.execute(request), RoomPage)
        return [room.id for room in page.rooms]

    pair.owner.owner_requests.answer_admin = hand_over_and_answer
    assert await pair.list_rooms() == pair.rooms
    assert await list_page() == pair.rooms
    assert await list_page(cursor=pair.rooms[0], limit="3") == pair.rooms[1:4]
    assert await list_page(search="other") == []


async def test_lists_fail_while_an_owner_does_not_answer(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(owner_requests, "ANSWER_SECONDS", 0.01)
    pair.owner.owner_requests.answer_admin = lambda request, reply: None
    assert await pair.list_rooms() == await pair.list_rooms(pair.rooms[0]) == "unavailable"
    assert (await call_api(pair.asked, pair.token, "ListEgress", ListEgressRequest())).code == "unavailable"


@pytest.mark.soak
def test_lists_work_again_once_the_majority_has_given_up_a_killed_node(tmp_path: Path) -> None:
    token = server_token(roomList=True, roomRecord=True)
    with process_cluster(tmp_path, "abc", "--set", "doors.livekit=true") as cluster:
        cluster.nodes["c"].running.kill()
        node = cluster.nodes["a"].running
        poll_until(lambda: asyncio.run(call_api(node, token, "ListRooms", ListRoomsRequest())).code == "ok")
        assert asyncio.run(call_api(node, token, "ListEgress", ListEgressRequest())).code == "ok"


def test_lists_fail_while_a_room_and_its_replica_may_be_at_unreachable_nodes(tmp_path: Path) -> None:
    """A node cannot tell killed nodes from those that go on beyond a partition."""
    token = server_token(roomList=True, roomRecord=True)
    with process_cluster(tmp_path, "abc", "--set", "doors.livekit=true") as cluster:
        alone, *lost = cluster.nodes.values()
        own = open_room_at(alone)
        kill_together([node.running for node in lost])
        poll_until(lambda: [*alone.statuses().values()].count("unreachable") == 2)

        def code_of(method: str, request) -> str:
            return asyncio.run(call_api(alone.running, token, method, request)).code

        assert code_of("ListRooms", ListRoomsRequest()) == code_of("ListEgress", ListEgressRequest()) == "unavailable"
        assert code_of("ListRooms", ListRoomsRequest(names=[own, "elsewhere"])) == "unavailable"
        assert code_of("ListRooms", ListRoomsRequest(names=[own])) == "ok"


def test_lists_of_a_node_cover_all_its_workers(tmp_path: Path) -> None:
    names = sorted(map("room-{}".format, range(20)))
    flags = ("--workers", "2", "--set", "doors.livekit=true", "--set", "media.embedded=false")
    with serving_process(tmp_path, ADMIN_SETTINGS, *flags) as node:
        for name in names:
            assert ask(node.http, f"/v1/rooms/{name}/open", "POST", {"waitS": 600}).status == 200
        for worker in node.where["workers"]:
            first = ask(worker["http"], "/v1/rooms?limit=15").json
            rest = ask(worker["http"], f"/v1/rooms?cursor={first['cursor']}").json
            assert ([room["id"] for room in first["rooms"] + rest["rooms"]], first["total"]) == (names, 20)
        assert ask(node.http, "/v1/rooms?cluster=false").json["total"] < 20
        _, body = asyncio.run(call_api(node, server_token(roomList=True), "ListRooms", ListRoomsRequest()))
        assert [room.name for room in ListRoomsResponse.FromString(body).rooms] == names


@pytest.mark.parametrize("partition", ["serve", *for_soak("refuse")])
def test_lists_omit_the_killed_voter_of_two_machines_only_if_its_rooms_were_taken_over(
    tmp_path: Path, partition: str
) -> None:
    token = server_token(roomList=True, roomRecord=True)
    flags = ("--set", "doors.livekit=true", "--set", f"rooms.partition={partition}")
    with process_cluster(tmp_path, "ab", *flags) as cluster:
        voter = cluster.nodes.pop(*cluster.nodes["a"].view()["voters"])
        (survivor,) = cluster.nodes.values()
        room = open_room_at(voter)
        voter.running.kill()
        poll_until(lambda: survivor.statuses()[voter.name] == "unreachable")
        code, body = asyncio.run(call_api(survivor.running, token, "ListRooms", ListRoomsRequest()))
        egress_code = asyncio.run(call_api(survivor.running, token, "ListEgress", ListEgressRequest())).code
        assert code == egress_code == ("ok" if partition == "serve" else "unavailable")
        if partition == "serve":
            assert room in [listed.name for listed in ListRoomsResponse.FromString(body).rooms]
            assert room in [listed["id"] for listed in Admin(survivor.http, ADMIN_TOKEN).rooms()]


async def test_ban_counts_the_sessions_that_it_ends_at_all_nodes() -> None:
    async with two_nodes(http={"admin_token": ADMIN_TOKEN}) as nodes, AsyncExitStack() as stack:
        rooms = [next(filter(node.node.other_nodes.would_own, map(str, count()))) for node in nodes]
        for identity, room in product(("ada", "bob"), rooms):
            await stack.enter_async_context(joined_client(nodes[0], identity, room))
        for body, ended in (({"identity": "ada"}, 2), ({"identity": "bob", "room": rooms[1]}, 1)):
            reply = await asyncio.to_thread(Admin(nodes[0].http, ADMIN_TOKEN).call, "POST", "bans", body)
            assert reply["ended"] == ended
