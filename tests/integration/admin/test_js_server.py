"""The JavaScript package palaver-rtc/server behaves like palaver.server."""

import asyncio
import base64
import hmac
import json
import re
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web

from harness.apps.web_app import serve_application
from harness.clients.operator import ADMIN_TOKEN
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import CLIENT, needs_websocket, node_command
from palaver.base.text.shared_secrets import secret_variants
from palaver.client import connect
from palaver.protocol.mixes import Mix, Mp4Options, RecordingPart
from palaver.recording import part_folder
from palaver.server import (
    Admin,
    AdminError,
    BadSignature,
    make_token,
    read_question,
    read_token,
    read_webhook,
)
from palaver.server.signature import sign

pytestmark = needs_websocket
KEYS = {KEY_ID: SECRET}
RUNNER = Path(__file__).parents[2] / "harness/clients/js_server.mjs"


def ask(*questions: list[Any]) -> list[dict[str, Any]]:
    """What the functions of these names answer: `result`, or `error`."""
    done = subprocess.run(
        [*node_command(), RUNNER], input=json.dumps(questions), capture_output=True, text=True, timeout=60
    )
    assert done.returncode == 0, done.stderr
    answers: list[dict[str, Any]] = json.loads(done.stdout)
    return answers


def in_python(token: str) -> dict[str, Any]:
    try:
        return {"result": read_token(token, KEYS)}
    except BadSignature as error:
        return {"error": {"name": "BadSignature", "message": str(error), "reason": "token_invalid"}}


def signed(header: object, claims: object) -> str:
    """A token that says what no honest one does, with the right signature."""
    said = b".".join(part(json.dumps(each).encode()) for each in (header, claims))
    return b".".join((said, part(hmac.digest(SECRET.encode(), said, "sha256")))).decode()


def part(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


def test_javascript_and_python_read_tokens_identically() -> None:
    now, header = int(time.time()), {"alg": "HS256", "typ": "JWT"}
    good = make_token(KEY_ID, SECRET, "älice", "a room/?", name="Ada ✨", video={"canPublish": False})
    rest, _, signature = good.rpartition(".")
    last = chr(ord(signature[-1]) + 1)  # the same bytes, written otherwise
    tokens = [
        good,
        f"Bearer {good}\r\n",
        make_token(KEY_ID, "another secret", "alice", "r"),
        make_token("constructor", SECRET, "alice", "r"),
        make_token("another", SECRET, "alice", "r"),
        make_token(KEY_ID, SECRET, "alice", "r", seconds=-30),
        make_token(KEY_ID, SECRET, "alice", "r", seconds=-100),
        signed(header, {"iss": KEY_ID, "exp": now + 100, "nbf": now + 30}),
        signed(header, {"iss": KEY_ID, "exp": now + 100, "nbf": now + 90}),
        signed(header, {"iss": KEY_ID}),
        signed(header, {"iss": KEY_ID, "exp": "soon"}),
        signed(header, {"iss": [KEY_ID], "exp": now + 100}),
        signed({"alg": "none"}, {"iss": KEY_ID, "exp": now + 100}),
        signed([], {"iss": KEY_ID, "exp": now + 100}),
        signed(header, []),
        signed(header, None),
        rest,
        f"{rest}.",
        f"{rest}.{signature[:-1]}",
        f"{rest}.{signature[:-1]}{last}",
        f"{rest}.é",
        f"{good}.{signature}",
        f"{part(b'[' * 100_000).decode()}.e30.x",
        "",
        "Bearer",
        "...",
    ]
    answers = ask(*(["readToken", token, KEYS] for token in tokens))
    assert answers == [in_python(token) for token in tokens]
    assert sum("result" in answer for answer in answers) == 4


def test_javascript_and_python_tokens_have_the_same_claims() -> None:
    more: dict[str, Any] = {
        "name": "Ada ✨ \ud83d",
        "attributes": {"team": "blue"},
        "video": {"canPublish": False},
    }
    plain, nobody, full = ask(
        ["makeToken", KEY_ID, SECRET, "alice", "demo"],
        ["makeToken", KEY_ID, SECRET, ""],
        ["makeToken", KEY_ID, SECRET, "älice", "a room/?", {"seconds": 60, **more}],
    )
    with pytest.raises(ValueError, match=nobody["error"]["message"]):
        make_token(KEY_ID, SECRET, "")
    times = {"iat": 0, "exp": 0}
    for answer, same, seconds in (
        (plain, make_token(KEY_ID, SECRET, "alice", "demo"), 3600),
        (full, make_token(KEY_ID, SECRET, "älice", "a room/?", seconds=60, **more), 60),
    ):
        claims = read_token(answer["result"], KEYS)
        assert claims | times == read_token(same, KEYS) | times
        assert claims["exp"] - claims["iat"] == seconds


def test_javascript_and_python_accept_named_grants_and_refuse_misspelled_ones() -> None:
    given: list[dict[str, Any]] = [
        {"recorder": True, "can_publish": False, "hidden": True, "claims": {"tenant": 7}},
        {"video": {"can_subscribe": False, "agent": True}},
        {"canpublish": False},
        {"can_publsh": False},
        {"video": {"canPublsh": False}},
        {"recoder": True},
        {"atributes": {}},
    ]
    answers = ask(*(["makeToken", KEY_ID, SECRET, "app", "demo", claims] for claims in given))
    refused = []
    for claims, answer in zip(given, answers, strict=True):
        try:
            token = make_token(KEY_ID, SECRET, "app", "demo", **claims)
        except ValueError as error:
            assert answer["error"]["message"] == str(error)
            refused.append(str(error).rpartition(" ")[2])
        else:
            times = {"iat": 0, "exp": 0}
            assert read_token(answer["result"], KEYS) | times == read_token(token, KEYS) | times
    assert refused == ["can_publish?", "can_publish?", "canPublish?", "recorder?", "attributes?"]


@pytest.mark.parametrize(("name", "read"), [("readWebhook", read_webhook), ("readQuestion", read_question)])
def test_javascript_and_python_verify_signed_webhooks(name: str, read: Callable[..., dict[str, Any]]) -> None:
    body = json.dumps({"event": "room_started", "room": {"name": "Zoë"}}, ensure_ascii=False)
    signature = sign(body.encode(), KEY_ID, SECRET, int(time.time()))
    event, changed, unsigned = ask(
        [name, body, signature, KEYS],
        [name, body + " ", signature, KEYS],
        [name, body, None, KEYS],
    )
    assert event["result"] == read(body.encode(), signature, KEYS)
    assert changed["error"]["message"] == "the body is not the one that was signed"
    assert unsigned["error"]["name"] == "BadSignature"


def test_javascript_and_python_normalize_secrets_identically() -> None:
    around = ["{}\n", ' "{}"\r\n', "'{}\"", "'{}'s'"]
    written = [each.format(SECRET) for each in around] + [f"{'x':>40}", "x\n", '""', "ü" * 16 + "\n"]
    made = ask(*(["makeToken", KEY_ID, each, "alice", "demo"] for each in written))
    for secret, answer in zip(written, made, strict=True):
        signed, _, signature = answer["result"].rpartition(".")
        right = hmac.digest(secret_variants(secret)[0].encode(), signed.encode(), "sha256")
        assert signature == part(right).decode(), secret
    every = [(secret, each) for secret in written[:4] for each in secret_variants(secret)]
    now = int(time.time())
    read = ask(*(["readWebhook", "{}", sign(b"{}", KEY_ID, each, now), {KEY_ID: secret}] for secret, each in every))
    assert [each.get("result") for each in read] == [{}] * len(every)


def test_javascript_and_python_admin_clients_have_the_same_methods() -> None:
    typed = (CLIENT / "dist/cjs/server.d.ts").read_text("utf-8").partition("class Admin {")[2]
    asked = set(re.findall(r"^    (\w+)\(", typed, re.M)) - {"constructor"}
    in_snake_case = {re.sub("([A-Z])", r"_\1", name).lower() for name in asked}
    assert in_snake_case == {name for name in vars(Admin) if not name.startswith("_")}


async def test_javascript_and_python_report_an_unreachable_node_identically() -> None:
    async def page(request: web.Request) -> web.Response:
        return web.Response(text="<html>")

    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))  # taken, but nobody listens
        closed = f"http://127.0.0.1:{silent.getsockname()[1]}"
        async with serve_application(web.get("/site/v1/rooms", page)) as url:
            expected = [
                (closed, "AdminUnreachable", f"no node answers at {closed}: "),
                (f"{url}/site", "AdminError", f"{url}/site answers with HTTP 200: is this the side port"),
                (url, "AdminError", f"{url} answers with HTTP 404: is this the side port"),
            ]
            questions = [["Admin.rooms", [f"{each}/v1", ADMIN_TOKEN]] for each, _, _ in expected]
            answers = await asyncio.to_thread(ask, *questions)
            for (each, name, message), answer in zip(expected, answers, strict=True):
                assert (answer["error"]["name"], answer["error"]["message"][: len(message)]) == (
                    name,
                    message,
                )
                with pytest.raises(AdminError, match=re.escape(message)) as refused:
                    await asyncio.to_thread(Admin(each, ADMIN_TOKEN).rooms)
                assert type(refused.value).__name__ == name
    assert "ECONNREFUSED" in answers[0]["error"]["message"]


def write_failed_recording(folder: Path) -> None:
    part = RecordingPart(part_folder.part_id(folder), 1, "a", "failed", 1, 1, error="the disk was away")
    status = Mix(folder.name, "r", 1, "none", Mp4Options(), "failed", 1, 2, 2, stopped=2, parts=[part])
    part_folder.write_status(folder, status)
    (folder / "alice.webm").write_text("media")


async def test_javascript_admin_client_manages_rooms_participants_and_recordings(tmp_path: Path) -> None:
    room = "a room/?"
    for id in "monday?", "tuesday?":
        write_failed_recording(tmp_path / id)
    async with running_node(
        http={"admin_token": ADMIN_TOKEN}, media={"embedded": False}, recording={"folder": str(tmp_path)}
    ) as node:
        admin = [node.http, ADMIN_TOKEN]
        async with connect(node.url, make_token(KEY_ID, SECRET, "alice", room)) as alice:
            await alice.join(room)
            rooms, people, muted, unmuted, _, _, _, kicked, gone, unnamed, wrong, *recordings = await asyncio.to_thread(
                ask,
                ["Admin.rooms", admin],
                ["Admin.participants", admin, room],
                ["Admin.mute", admin, room, {"allExcept": []}],
                ["Admin.unmute", admin, room, {"allExcept": []}],
                ["Admin.update", admin, room, {"attributes": {"title": "x"}}],
                ["Admin.lock", admin, room, {"mode": "knock"}],
                ["Admin.unlock", admin, room],
                ["Admin.kick", admin, room, {"identity": "alice"}],
                ["Admin.close", admin, "nothing"],
                ["Admin.close", admin, ".."],
                ["Admin.rooms", [node.http, "wrong"]],
                ["Admin.retryRecording", admin, "monday?", {"s3": {"bucket": "calls"}}],
                ["Admin.retryRecording", admin, "monday?"],
                ["Admin.deleteRecording", admin, "tuesday?"],
            )
        assert [each["id"] for each in rooms["result"]] == [room]
        assert [each["identity"] for each in people["result"]] == ["alice"]
        assert muted["result"] == unmuted["result"] == {"affected": 0, "asked": 0}
        assert alice.room.attributes == {"title": "x"}
        assert kicked["result"]["kicked"]
        assert (gone["error"]["status"], gone["error"]["reason"]) == (404, "not_found")
        assert unnamed["error"]["message"] == "no URL can name the room .."
        assert (wrong["error"]["name"], wrong["error"]["status"]) == ("AdminError", 401)
        refused, retried, deleted = recordings
        assert refused["error"]["reason"] == "invalid_params"
        assert (retried["result"]["mix"]["state"], retried["result"]["mix"]["retries"]) == ("mixing", 1)
        assert deleted["result"] == {"deleted": "tuesday?", "unreached": []}
        assert [folder.name for folder in tmp_path.iterdir()] == ["monday?"]


async def test_javascript_admin_client_bans_identities_and_lifts_only_the_named_ban() -> None:
    async with running_node(http={"admin_token": ADMIN_TOKEN}, media={"embedded": False}) as node:
        admin = [node.http, ADMIN_TOKEN]
        async with connect(node.url, make_token(KEY_ID, SECRET, "alice", "garden")) as alice:
            await alice.join("garden")
            answers = await asyncio.to_thread(
                ask,
                ["Admin.ban", admin, "alice", {"room": "garden", "ttlS": 600}],
                ["Admin.ban", admin, "alice"],
                ["Admin.ban", admin, "bob", {"room": "garden"}],
                ["Admin.unban", admin, "alice", "garden"],
                ["Admin.unban", admin, "bob"],
                ["Admin.bans", admin],
            )
        banned, _, _, *lifted, bans = (answer["result"] for answer in answers)
        assert (banned["ended"], round(banned["ban"]["until"] - banned["ban"]["madeAt"]), lifted) == (1, 600, [1, 0])
        assert {(ban["identity"], ban.get("room")) for ban in bans} == {("alice", None), ("bob", "garden")}


async def test_a_list_without_the_rooms_of_a_silent_node_fails() -> None:
    async def rooms(request: web.Request) -> web.Response:
        return web.json_response({"rooms": [], "silent": [{"id": "1f", "name": "b"}]})

    async with serve_application(web.get("/v1/rooms", rooms)) as url:
        (answer,) = await asyncio.to_thread(ask, ["Admin.rooms", [url, ADMIN_TOKEN]])
    assert "lacks the rooms of nodes that have not answered: b" in str(answer) and "result" not in answer
