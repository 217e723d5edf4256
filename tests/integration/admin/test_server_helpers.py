"""Tokens, webhook verification and the admin client of palaver.server, checked against real nodes."""

import asyncio
import json
import socket
import subprocess
import sys
import time
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from palaver.client import RequestRefused, connect
from palaver.server import (
    ANY_ROOM,
    Admin,
    AdminError,
    BadSignature,
    make_token,
    read_question,
    read_token,
    read_webhook,
    sign_webhook,
)
from palaver.server.signature import sign


async def test_python_server_sdk_issues_a_token_lists_rooms_and_kicks_a_participant() -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        admin = Admin(node.http, ADMIN_TOKEN)
        token = make_token(KEY_ID, SECRET, "alice", "a room/?", name="Ada", video={"canPublish": False})
        async with connect(node.url, token) as alice:
            room = await alice.join("a room/?")
            assert (room.you.name, room.grants["canPublish"]) == ("Ada", False)
            (shown,) = await asyncio.to_thread(admin.rooms)
            assert shown["id"] == "a room/?"
            await asyncio.to_thread(admin.update, "a room/?", attributes={"title": "half \ud83d"})
            assert (await asyncio.to_thread(admin.rooms))[0]["attributes"] == {"title": "half \ufffd"}
            await asyncio.to_thread(admin.lock, "a room/?", mode="knock")
            await asyncio.to_thread(admin.unlock, "a room/?")
            (somebody,) = await asyncio.to_thread(admin.participants, "a room/?")
            assert (await asyncio.to_thread(admin.kick, "a room/?", peer=somebody["peer"]))["kicked"]
        with pytest.raises(AdminError, match="no such room") as refused:
            await asyncio.to_thread(admin.close, "a room/?")
        assert (refused.value.status, refused.value.reason) == (404, "not_found")
        with pytest.raises(AdminError, match="the admin token is wrong"):
            await asyncio.to_thread(Admin(node.http, "wrong").rooms)


async def test_python_server_sdk_bans_an_identity_from_a_room_that_is_not_open_yet() -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node:
        admin = Admin(node.http, ADMIN_TOKEN)
        await asyncio.to_thread(admin.prepare, "later", opensAt=int(time.time()) + 3600)
        await asyncio.to_thread(admin.ban, "mallory", room="later")
        await asyncio.to_thread(admin.ban, "eve")

        async def join(identity: str, room: str) -> None:
            async with connect(node.url, make_token(KEY_ID, SECRET, identity, room)) as client:
                await client.join(room)

        await asyncio.to_thread(admin.update, "later", opensAt=int(time.time()) - 1)
        with pytest.raises(RequestRefused) as refused:
            await join("mallory", "later")
        assert refused.value.reason == "banned"
        await join("mallory", "other")
        await join("alice", "later")
        assert {ban["identity"] for ban in await asyncio.to_thread(admin.bans)} == {"mallory", "eve"}
        for path in ("bans", "/bans", "v1/bans", "/v1/bans"):
            assert len((await asyncio.to_thread(admin.call, "GET", path))["bans"]) == 2
        assert await asyncio.to_thread(admin.unban, "mallory") == 0, "that ban is of one room"
        assert await asyncio.to_thread(admin.unban, "mallory", "later") == 1
        await join("mallory", "later")
        assert await asyncio.to_thread(admin.unban, "eve") == 1
        assert await asyncio.to_thread(admin.bans) == []


def test_admin_client_reports_an_unreachable_address() -> None:
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))  # taken, but nobody listens
        address = f"http://127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(AdminError, match=f"no node answers at {address}: .*refused") as unreachable:
            Admin(f"{address}/v1", "token").rooms()
    assert isinstance(unreachable.value, OSError)


def test_make_token_accepts_grants_as_keyword_arguments_and_refuses_misspelled_ones() -> None:
    keys = {KEY_ID: SECRET}
    token = make_token(KEY_ID, SECRET, "app", ANY_ROOM, recorder=True, can_publish=False, hidden=True)
    claims = read_token(token, keys)
    assert claims["video"] == {"roomJoin": True, "recorder": True, "canPublish": False, "hidden": True}
    assert read_token(make_token(KEY_ID, SECRET, "x", "r", canPublish=False), keys)["video"]["canPublish"] is False
    with pytest.raises(ValueError, match="no claim can_publsh; did you mean can_publish"):
        make_token(KEY_ID, SECRET, "app", can_publsh=False)


def test_read_webhook_verifies_the_signature_of_a_node() -> None:
    body, keys = json.dumps({"event": "room_started"}).encode(), {KEY_ID: SECRET}
    signature = sign(body, KEY_ID, SECRET, read_token(make_token(KEY_ID, SECRET, "x", "r"), keys)["iat"])
    assert read_webhook(body, signature, keys) == {"event": "room_started"}
    for wrong in ((body + b" ", signature, keys), (body, signature, {KEY_ID: "other"}), (body, "", keys)):
        with pytest.raises(BadSignature):
            read_webhook(*wrong)


@pytest.mark.parametrize("read", [read_webhook, read_question])
def test_signed_test_request_is_accepted_and_a_missing_header_is_a_bad_signature(read) -> None:
    body, keys = b'{"id": "1"}', {KEY_ID: SECRET}
    headers = sign_webhook(body, KEY_ID, f"{SECRET}\n")
    assert read(body, headers["Authorization"], keys) == read(body, headers["Palaver-Signature"], keys) == {"id": "1"}
    with pytest.raises(BadSignature, match="not the one that was signed"):
        read(b"{}", headers["Authorization"], keys)
    with pytest.raises(BadSignature, match="Authorization is missing"):
        read(body, None, keys)


async def test_tokens_with_integers_uuids_and_datetimes_admit_their_holders() -> None:
    room, now = uuid4(), datetime.now(UTC)
    times = {"iat": now, "nbf": now - timedelta(minutes=1), "exp": now + timedelta(minutes=5)}
    async with running_node() as node:
        for identity in 0, 42, uuid4():
            async with connect(node.url, make_token(KEY_ID, SECRET, identity, room, jti=uuid4(), **times)) as client:
                assert (await client.join(str(room))).you.identity == str(identity)
    claims = read_token(make_token(KEY_ID, SECRET, "ada", 7, seconds=timedelta(minutes=5)), {KEY_ID: SECRET})
    assert (claims["video"]["room"], claims["exp"] - claims["iat"]) == ("7", 300)


def test_make_token_refuses_other_identities_and_a_datetime_without_a_time_zone() -> None:
    for identity in 1.5, True, b"ada", {"id": 1}:
        with pytest.raises(TypeError, match="identity must be a string, an integer or a UUID"):
            make_token(KEY_ID, SECRET, identity, "r")
    with pytest.raises(ValueError, match="needs a time zone"):
        make_token(KEY_ID, SECRET, "ada", "r", exp=datetime(2040, 1, 1))


@pytest.mark.parametrize("surplus", ["{}\n", "{}\r\n", ' "{}"'])
def test_python_server_sdk_accepts_a_signing_secret_with_a_trailing_newline_or_quotes(surplus: str) -> None:
    written = surplus.format(SECRET)
    assert read_token(make_token(KEY_ID, written, "x", "r"), {KEY_ID: SECRET})["sub"] == "x"
    for signs in (SECRET, written):  # a node that has read the same file may sign with all of it
        signature = sign(b"{}", KEY_ID, signs, time.time())
        assert read_webhook(b"{}", signature, {KEY_ID: written}) == {}


def test_short_secret_padded_with_whitespace_does_not_verify_a_token() -> None:
    padded = f"{'x':>40}"
    with pytest.raises(BadSignature):
        read_token(make_token(KEY_ID, "x", "mallory", "r"), {KEY_ID: padded})


def test_python_server_sdk_refuses_an_expired_token() -> None:
    for seconds in (-61, -3600):
        with pytest.raises(BadSignature, match="expired"):
            read_token(make_token(KEY_ID, SECRET, "alice", "r", seconds=seconds - 1), {KEY_ID: SECRET})


def test_python_server_sdk_imports_only_the_standard_library() -> None:
    code = "import sys; at_start = {*sys.modules}; from palaver.server import Admin, AsyncAdmin\n"
    code += "print(*{each.partition('.')[0] for each in sys.modules.keys() - at_start} - sys.stdlib_module_names)"
    said = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert {each for each in said if not each.startswith("_")} == {"palaver"}


def test_blocking_admin_client_imports_neither_asyncio_nor_the_types() -> None:
    code = "import sys; from palaver.server import Admin; print(*{'asyncio', 'palaver.server.types'} & {*sys.modules})"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout == "\n"
