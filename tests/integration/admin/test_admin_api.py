"""The admin API of a real node, over loopback."""

import asyncio
import sqlite3
import threading
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

import aiohttp
import pytest

from harness.clients.operator import ADMIN_TOKEN, OPERATOR
from harness.clients.raw_client import joined_client
from harness.networks.unreachable_addresses import UNUSED_ADDRESS
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.admin.web import MAX_BODY_BYTES
from palaver.cli.local_node import LocalNodeClient
from palaver.server import Admin

Reply = tuple[int, Any]


class Operator:
    """Calls the API with the token."""

    def __init__(self, node: RunningNode) -> None:
        self.node = node

    async def __call__(self, method: str, path: str, body: Any = None, **how: Any) -> Reply:
        answer = await self.node.ask(path, method, body, **how)
        return answer.status, answer.json


@asynccontextmanager
async def operated(**parts: Any) -> AsyncIterator[Operator]:
    async with running_node(http={"admin_token": ADMIN_TOKEN}, **parts) as node:
        yield Operator(node)


@pytest.fixture
async def operator() -> AsyncIterator[Operator]:
    async with operated() as one:
        yield one


def reason(reply: Reply) -> tuple[int, str]:
    return reply[0], reply[1]["error"]["data"]["reason"]


async def test_admin_api_is_disabled_without_an_admin_token() -> None:
    async with running_node() as node:
        for header in ("", "Bearer ", "Bearer x"):
            assert (await node.ask("/v1/rooms", headers={"Authorization": header})).status == 404


@pytest.mark.parametrize(
    ("header", "why"),
    [
        (None, "unauthenticated"),
        ("", "unauthenticated"),
        ("Bearer", "unauthenticated"),
        (f"Basic {ADMIN_TOKEN}", "unauthenticated"),
        ("Bearer nonsense", "token_invalid"),
        (f"Bearer {ADMIN_TOKEN[:-1]}", "token_invalid"),
        (f"Bearer {ADMIN_TOKEN}x", "token_invalid"),
        ("Bearer é\udcff", "token_invalid"),
    ],
)
@pytest.mark.parametrize("path", ["/v1/rooms", "/v1/openapi.json", "/v1/nothing"])
async def test_admin_api_request_without_the_admin_token_gets_401(
    operator: Operator, header: str | None, why: str, path: str
) -> None:
    raw = b"" if header is None else b"Authorization: " + header.encode("utf-8", "surrogateescape") + b"\r\n"
    reader, writer = await asyncio.open_connection(*operator.node.node.http_address)
    writer.write(b"GET " + path.encode() + b" HTTP/1.1\r\nHost: a\r\nConnection: close\r\n" + raw + b"\r\n")
    reply = await asyncio.wait_for(reader.read(), TIMEOUT_SECONDS)
    writer.close()
    assert reply.startswith(b"HTTP/1.1 401 "), reply
    assert why.encode() in reply
    assert b"WWW-Authenticate: Bearer" in reply


async def test_admin_api_lists_rooms_participants_and_sessions(operator: Operator) -> None:
    node = operator.node
    async with (
        joined_client(node, "alice", "a", name="Alice") as alice,
        joined_client(node, "bob", "a"),
        joined_client(node, "carol", "b"),
    ):
        await alice.call("createProducer", id="mic", transport="t", kind="audio", source="microphone")
        status, listed = await operator("GET", "/v1/rooms")
        assert status == 200
        assert [(each["id"], each["participants"], each["producers"]) for each in listed["rooms"]] == [
            ("a", 2, 1),
            ("b", 1, 0),
        ]
        assert (await operator("GET", "/v1/rooms/a")) == (200, listed["rooms"][0])
        _, people = await operator("GET", "/v1/rooms/a/participants")
        shown = {each["identity"]: each for each in people["participants"]}
        assert shown["alice"]["peer"] == alice.peer
        assert shown["alice"]["name"] == "Alice"
        assert [each["id"] for each in shown["alice"]["producers"]] == ["mic"]
        _, sessions = await operator("GET", "/v1/sessions")
        assert {(each["identity"], each["room"], each["state"]) for each in sessions["sessions"]} == {
            ("alice", "a", "joined"),
            ("bob", "a", "joined"),
            ("carol", "b", "joined"),
        }
        assert {each["address"] for each in sessions["sessions"]} == {"127.0.0.1"}
        assert "ticket" not in str(sessions)


async def test_admin_api_patch_updates_the_metadata_of_rooms_and_participants(operator: Operator) -> None:
    async with joined_client(operator.node, "alice", "a") as alice:
        body = {"attributes": {"title": "Plenum"}, "maxPeers": 2}
        assert (await operator("PATCH", "/v1/rooms/a", body))[1]["changed"]
        status, told = await operator("PATCH", f"/v1/rooms/a/participants/{alice.peer}", {"name": "Ada"})
        assert (status, told["name"]) == (200, "Ada")
        room = (await alice.call("roomInfo", fields=["peers"]))["room"]
        assert {key: room[key] for key in body} == body
        updates = {each["method"]: each["params"] for each in alice.events}
        assert {each["by"] for each in updates.values()} == {"operator"}
        assert updates["peerUpdated"]["name"] == "Ada"
        assert (await operator("PATCH", "/v1/rooms/a/participants/nobody", {"name": "x"}))[0] == 404


async def test_operator_mutes_one_or_all_participants_and_invalid_targets_are_refused(operator: Operator) -> None:
    async with (
        joined_client(operator.node, "alice", "a") as alice,
        joined_client(operator.node, "operator", "a") as other,
    ):
        for one in (alice, other):
            await one.call("createProducer", id=one.peer, transport="t", kind="audio", source="microphone")
        mute = {"target": {"peer": alice.peer, "source": "microphone"}}
        assert await operator("POST", "/v1/rooms/a/mute", mute) == (200, {"affected": 1, "asked": 0})
        _, people = await operator("GET", "/v1/rooms/a/participants")
        assert {each["identity"]: each.get("muted") for each in people["participants"]} == {
            "alice": ["microphone"],
            "operator": None,
        }
        everybody = {"target": {"allExcept": []}}
        assert (await operator("POST", "/v1/rooms/a/mute", everybody))[1]["affected"] == 1
        assert "microphone" in (await operator("GET", "/v1/rooms/a"))[1]["muted"]
        await operator("POST", "/v1/rooms/a/unmute", everybody)
        assert "muted" not in (await operator("GET", "/v1/rooms/a"))[1]
        await alice.call("roomInfo")
        told = {each["method"]: each["params"] for each in alice.events}
        assert told["youMuted"]["by"] == told["youUnmuteRequested"]["by"] == "operator"
        for target, status in (({"peer": "nobody"}, 404), ({}, 400), ("self", 400)):
            assert (await operator("POST", "/v1/rooms/a/mute", {"target": target}))[0] == status


async def test_admin_api_room_list_is_paginated(operator: Operator) -> None:
    node = operator.node
    async with joined_client(node, "x", "a"), joined_client(node, "x", "b"), joined_client(node, "x", "c/d?é"):
        _, first = await operator("GET", "/v1/rooms?limit=2")
        assert [each["id"] for each in first["rooms"]] == ["a", "b"]
        _, rest = await operator("GET", f"/v1/rooms?limit=2&cursor={first['cursor']}")
        assert [each["id"] for each in rest["rooms"]] == ["c/d?é"]
        assert "cursor" not in rest
        async with joined_client(node, "y", "b"):
            _, largest = await operator("GET", "/v1/rooms?limit=1&order=people")
            assert [(each["id"], each["participants"]) for each in largest["rooms"]] == [("b", 2)]
        _, named = await operator("GET", "/v1/rooms?search=D%3F%C3%89")
        assert ([each["id"] for each in named["rooms"]], named["total"]) == (["c/d?é"], 1)
        status, room = await operator("GET", "/v1/rooms/" + quote("c/d?é", safe=""))
        assert (status, room["id"]) == (200, "c/d?é")


async def test_admin_api_finds_a_room_whose_name_has_special_characters(operator: Operator) -> None:
    admin = Admin(operator.node.http, ADMIN_TOKEN)
    for name in ("a/b", "{a}", "a%2Fb", "100%", "?#&=+;", "\\", "..", "//", "💬" * 128):
        async with joined_client(operator.node, "alice", name):
            (alice,) = await asyncio.to_thread(admin.participants, name)
            assert alice["identity"] == "alice"


async def test_local_admin_clients_bypass_the_http_proxy(operator: Operator, monkeypatch: pytest.MonkeyPatch) -> None:
    """Many machines name one for all that goes out. It would fail, and learn the token."""
    monkeypatch.setenv("http_proxy", f"http://{UNUSED_ADDRESS}")
    monkeypatch.delenv("no_proxy", raising=False)
    url = operator.node.http
    assert await asyncio.to_thread(LocalNodeClient(url, ADMIN_TOKEN).get, "/v1/rooms") == {"rooms": []}
    assert await asyncio.to_thread(Admin(url, ADMIN_TOKEN).rooms) == []


async def test_admin_api_answers_unknown_paths_with_404_and_unknown_methods_with_405(operator: Operator) -> None:
    for method, path in [
        ("GET", "/v1/rooms/none"),
        ("GET", "/v1/rooms/none/participants"),
        ("DELETE", "/v1/rooms/none"),
        ("DELETE", "/v1/bans/none"),
        ("POST", "/v1/rooms/none/unlock"),
        ("GET", "/v1/nothing"),
    ]:
        status, reply = await operator(method, path)
        assert status == 404
        assert reply["error"]["code"] == -32007
        assert reply["error"]["data"]["retry"] == "never"
    assert reason(await operator("PUT", "/v1/rooms")) == (405, "method_not_found")


@pytest.mark.parametrize(
    ("path", "body", "where"),
    [
        ("/v1/bans", {"identity": "a", "rom": "b"}, "$"),
        ("/v1/bans", {"identity": 5}, "$.identity"),
        ("/v1/bans", {"identity": "x" * 129}, "$.identity"),
        ("/v1/bans", {"identity": "e\u0301"}, "$.identity"),
        ("/v1/bans", {"identity": "a", "ttlS": 0}, "$.ttlS"),
        ("/v1/bans", [], "$"),
        ("/v1/rooms/a/lock", {"mode": "open"}, "$.mode"),
        ("/v1/rooms/a/kick", {"identity": "a", "ban": {"scope": "room", "ttl": 5}}, "$.ban"),
        ("/v1/drain", {"deadlineS": -1}, "$.deadlineS"),
    ],
)
async def test_admin_api_answers_an_invalid_body_with_400_and_the_path_of_the_field(
    operator: Operator, path: str, body: Any, where: str
) -> None:
    status, reply = await operator("POST", path, body)
    assert status == 400
    assert reply["error"]["data"]["reason"] == "invalid_params"
    assert reply["error"]["data"]["path"] == where


async def test_invalid_admin_api_request_is_refused_and_changes_no_state(operator: Operator) -> None:
    for query in ("limit=0", "limit=1001", "limit=x", "limit=1&limit=2", "page=2"):
        assert reason(await operator("GET", f"/v1/rooms?{query}")) == (400, "invalid_params")
    large = b'{"identity":"' + b"x" * MAX_BODY_BYTES + b'"}'
    for data, kind, expected in [
        (large, "application/json", (413, "too_large")),
        (b'{"identity":"a"', "application/json", (400, "invalid_params")),
        (b"\xff", "application/json", (400, "invalid_params")),
        (b"", "application/json", (400, "invalid_params")),
        (b"null", "application/json", (400, "invalid_params")),
        (b"[" * 10_000, "application/json", (400, "invalid_params")),
        (b'{"identity":"a"}', "text/plain", (415, "codec_unsupported")),
    ]:
        headers = OPERATOR | {"Content-Type": kind}
        assert reason(await operator("POST", "/v1/bans", data, headers=headers)) == expected
    assert await operator("GET", "/v1/bans") == (200, {"bans": []})


async def test_truncated_or_malformed_admin_api_requests_log_no_traceback(
    operator: Operator, caplog: pytest.LogCaptureFixture
) -> None:
    head = f"POST /v1/bans HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {ADMIN_TOKEN}\r\n"
    head += "Content-Type: application/json\r\nConnection: close\r\n"
    for request, status in [
        (f"{head}Content-Encoding: gzip\r\nContent-Length: 3\r\n\r\nabc", b"400"),
        (f"{head}Transfer-Encoding: chunked\r\n\r\nzz\r\n", b"400"),
        (f"GET /{'a' * 9000} HTTP/1.1\r\nHost: a\r\n\r\n", b"400"),
        ("\x16\x03\x01\x02\r\n\r\n", b"400"),
        (f"{head}Content-Length: 3\r\n\r\n{{", b""),
    ]:
        reader, writer = await asyncio.open_connection(*operator.node.node.http_address)
        writer.write(request.encode())
        if status:
            assert (await reader.read())[9:12] == status
        writer.close()
    assert await operator("GET", "/v1/bans") == (200, {"bans": []})
    assert [each.exc_info[1] for each in caplog.records if each.exc_info] == []


async def test_room_lock_and_unlock_by_the_admin_api_are_announced_to_participants(operator: Operator) -> None:
    async with joined_client(operator.node, "alice") as alice:
        status, locked = await operator("POST", "/v1/rooms/room/lock", {"mode": "closed", "message": "full"})
        assert (status, locked["changed"]) == (200, True)
        assert (await operator("POST", "/v1/rooms/room/lock", {"mode": "closed", "message": "full"}))[1] == {
            "version": locked["version"],
            "changed": False,
        }
        with pytest.raises(KeyError):
            async with joined_client(operator.node, "bob"):
                pass
        assert reason(await operator("POST", "/v1/rooms/room/unlock", {"ifVersion": 1})) == (409, "conflict")
        assert (await operator("POST", "/v1/rooms/room/unlock"))[1]["changed"] is True
        await alice.call("heartbeat", t=1)
        assert [(each["method"], each["params"]["by"]) for each in alice.events] == [
            ("roomLocked", "operator"),
            ("roomUnlocked", "operator"),
        ]


async def test_admin_api_can_kick_a_participant_with_the_owner_role(operator: Operator) -> None:
    async with (
        joined_client(operator.node, "olivia", role="owner") as owner,
        joined_client(operator.node, "bob") as bob,
    ):
        body = {"identity": "olivia", "reason": "enough"}
        assert await operator("POST", "/v1/rooms/room/kick", body) == (200, {"kicked": True, "converged": True})
        assert await owner.closed() == 4502
        assert owner.events[-1]["params"]["reason"] == "enough"
        await bob.call("heartbeat", t=1)
        left = bob.events[-1]
        assert (left["method"], left["params"]["reason"], left["params"]["by"]) == ("peerLeft", "kicked", "operator")
    assert reason(await operator("POST", "/v1/rooms/room/kick", body)) == (404, "not_found")


async def test_ban_ends_sessions_in_all_rooms_and_can_be_lifted(operator: Operator) -> None:
    node = operator.node
    async with joined_client(node, "mallory", "a") as one, joined_client(node, "mallory", "b") as two:
        status, made = await operator("POST", "/v1/bans", {"identity": "mallory", "reason": "spam"})
        assert (status, made["ended"]) == (201, 2)
        assert [await one.closed(), await two.closed()] == [4503, 4503]
    with pytest.raises(KeyError):
        async with joined_client(node, "mallory", "c"):
            pass
    assert (await operator("GET", "/v1/bans"))[1]["bans"] == [made["ban"]]
    assert await operator("DELETE", f"/v1/bans/{made['ban']['id']}") == (200, {"lifted": made["ban"]["id"]})
    assert reason(await operator("DELETE", f"/v1/bans/{made['ban']['id']}")) == (404, "not_found")
    async with joined_client(node, "mallory", "c"):
        pass


async def test_a_lifted_ban_stays_lifted_after_a_restart(tmp_path: Path) -> None:
    async with operated(state_dir=str(tmp_path)) as operator:
        _, kept = await operator("POST", "/v1/bans", {"identity": "kept", "room": "a", "ttlS": 3600})
        _, lifted = await operator("POST", "/v1/bans", {"identity": "lifted"})
        await operator("DELETE", f"/v1/bans/{lifted['ban']['id']}")
    async with operated(state_dir=str(tmp_path)) as operator:
        assert (await operator("GET", "/v1/bans"))[1]["bans"] == [kept["ban"]]


async def test_admin_api_ban_that_cannot_be_persisted_gets_503_and_has_no_effect(tmp_path: Path) -> None:
    async with operated(state_dir=str(tmp_path)) as operator, joined_client(operator.node, "bob") as bob:
        with sqlite3.connect(tmp_path / "rulings.sqlite") as other:
            other.execute("DROP TABLE rulings")
        assert reason(await operator("POST", "/v1/bans", {"identity": "bob"})) == (503, "unavailable")
        await bob.call("heartbeat", t=1)


async def test_closing_a_room_ends_all_its_sessions(operator: Operator) -> None:
    async with joined_client(operator.node, "alice") as alice, joined_client(operator.node, "bob") as bob:
        assert await operator("DELETE", "/v1/rooms/room?reason=over") == (200, {"closed": 2})
        assert [await alice.closed(), await bob.closed()] == [4506, 4506]
        assert [each["method"] for each in alice.events] == ["peerJoined"]
        assert await operator("GET", "/v1/rooms") == (200, {"rooms": []})
        assert await operator("GET", "/v1/sessions") == (200, {"sessions": []})


async def test_node_drain_fails_readiness_and_undrain_restores_it(operator: Operator) -> None:
    async with joined_client(operator.node, "alice") as alice:
        status, state = await operator("POST", "/v1/drain", {"deadlineS": 0})
        assert (status, state) == (200, {"draining": True, "sessions": 1})
        assert await alice.closed() == 4001
    assert (await operator.node.ask("/readyz")).status == 503
    with pytest.raises(aiohttp.WSServerHandshakeError, match="503"):
        async with joined_client(operator.node, "alice"):
            pass
    assert (await operator("POST", "/v1/undrain"))[1]["draining"] is False
    assert (await operator.node.ask("/readyz")).status == 200
    async with joined_client(operator.node, "alice"):
        pass


async def test_openapi_document_is_built_once_and_outside_the_event_loop(
    operator: Operator, monkeypatch: pytest.MonkeyPatch
) -> None:
    threads = []
    monkeypatch.setattr("palaver.admin.api.openapi", lambda *_: threads.append(threading.current_thread()) or {"a": 1})
    assert [await operator("GET", "/v1/openapi.json") for _ in range(2)] == [(200, {"a": 1})] * 2
    assert len(threads) == 1 and threads[0] is not threading.current_thread()


async def test_openapi_document_lists_the_admin_api_operations(operator: Operator) -> None:
    _, document = await operator("GET", "/v1/openapi.json")
    assert document["openapi"] == "3.1.0"
    assert len([1 for path in document["paths"].values() for _ in path]) >= 14
    assert "\\\\Z" not in str(document)
