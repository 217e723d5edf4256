"""The types of palaver.server, as mypy and FastAPI see them in a user's program."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from fastapi import FastAPI, Request
from fastapi.testclient import TestClient

from harness.processes.settings import KEY_ID, SECRET
from palaver.base import token_issuing
from palaver.server import JoinAuthorizationResponse, TokenClaims, read_question, sign_webhook, types

pytestmark = pytest.mark.untimed

CORRECT = """\
from datetime import UTC, datetime, timedelta
from uuid import uuid4

from palaver.server import *

admin, keys, body = Admin("http://127.0.0.1:7881", "token"), {"app": "secret"}, b"{}"
event: WebhookEvent = read_webhook(body, sign_webhook(body, "app", "secret").get("Authorization"), keys)
question: JoinAuthorizationRequest = read_question(body, None, keys)
claims: TokenClaims = read_token(make_token("app", "secret", 7, uuid4(), seconds=timedelta(hours=1)), keys)
reply: JoinAuthorizationResponse = {"admit": True, "role": "observer", "grants": {"canPublishSources": ["camera"]}}
names: list[str] = [event["participant"]["identity"], event["room"]["name"], question.get("name", ""), claims["sub"]]
admin.prepare("demo", max_peers=2, listedPeers=2, ends_at=datetime.now(UTC), lock={"mode": "knock", "admit": names})
admin.kick("demo", identity=7, ban={"scope": "room", "ttlS": 600})
admin.update("demo", attributes={"title": "Demo", "old": None})
admin.start_recording("demo", mix="grid", mp4={"video_kbps": 900})


async def count(admin: AsyncAdmin) -> int:
    rooms: list[RoomView] = await admin.rooms()
    people: list[ParticipantView] = await admin.participants(rooms[0]["id"])
    return rooms[0]["participants"] + len(people)
"""
MISTAKES = [
    'make_token("app", "secret", "ada", "demo", can_publsh=False)',
    'make_token("app", "secret", "ada", "demo", role="viewer")',
    'make_token("app", "secret", "ada", "demo", seconds="60")',
    'admin.kick("demo", user="mallory")',
    'admin.kick("demo", identity="mallory", ban={"ttl": 600})',
    'admin.lock("demo", mode="open")',
    'admin.prepare("demo", max_participants=2)',
    'admin.update("demo", maxPeers="2")',
    'admin.mute("demo", source="mic")',
    'admin.assign("demo", "peer", subscribe="producer")',
    'admin.start_recording("demo", format="webm")',
    'admin.rooms()[0]["name"]',
    'admin.participants("demo")[0]["joined_at"]',
    'admin.invite("demo")["url"]',
    'len(admin.rooms()[0]["participants"])',
    'AsyncAdmin("url", "token").rooms()[0]',
    'claims["identity"]',
    'claims["video"]["can_publish"]',
    'event["participant"]["id"]',
    'event["event"] == "participant_join"',
    'question["user"]',
    'reply = {"allow": True}',
    'reply = {"admit": True, "role": "admin"}',
]


@pytest.mark.slow
def test_mypy_accepts_a_correct_program_and_finds_each_mistake(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(CORRECT + "\n".join(MISTAKES))
    command = [sys.executable, "-m", "mypy", "--strict", "program.py"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    reported = {int(line) for line in re.findall(r"^program\.py:(\d+): error", done.stdout, re.MULTILINE)}
    first = CORRECT.count("\n") + 1
    assert reported == set(range(first, first + len(MISTAKES))), done.stdout + done.stderr


def test_fastapi_route_with_a_typed_reply_answers_a_signed_question() -> None:
    app = FastAPI()

    @app.post("/joins")
    async def decide(request: Request) -> JoinAuthorizationResponse:
        question = read_question(await request.body(), request.headers.get("Authorization"), {KEY_ID: SECRET})
        return {"admit": question["identity"] == "ada"}

    body = json.dumps({"identity": "ada"}).encode()
    response = TestClient(app).post("/joins", content=body, headers=sign_webhook(body, KEY_ID, SECRET))
    assert response.json() == {"admit": True}


def test_token_claims_type_has_every_claim_and_grant_that_nodes_read() -> None:
    assert TokenClaims.__annotations__.keys() == token_issuing._SHAPE.keys()
    assert types.VideoGrants.__annotations__.keys() == token_issuing._SHAPE["video"].keys()
