"""`make_token` and `makeToken` refuse arguments without effect, and their explicit spellings take effect at a node."""

import json
import subprocess
from pathlib import Path
from typing import Any, NamedTuple, get_args

import pytest

from harness.inputs.permission_tables import CLAIMS, DEFAULT_GRANTS
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import link_client, needs_websocket, node_command
from palaver.auth.jwt_payload import SOURCE_NAMES
from palaver.base import token_issuing
from palaver.client import RequestRefused, connect
from palaver.protocol.types import Role
from palaver.server import ANY_ROOM, TokenOptions, make_token, read_token

OMITTED = object()
EVERY_ROOM = "the room is missing; set the argument room to a name, or to ANY_ROOM"

MISTAKES: list[tuple[Any, ...]] = [
    (OMITTED, {"room_name": "visit"}, "ignore room_name; use the argument room,", EVERY_ROOM),
    (OMITTED, {"roomName": "visit"}, "ignore roomName; use the argument room,", EVERY_ROOM),
    (OMITTED, {"room_id": "visit"}, "ignore room_id; use the argument room,", EVERY_ROOM),
    (OMITTED, {"all_rooms": True}, "ignore all_rooms;", EVERY_ROOM),
    (OMITTED, {}, EVERY_ROOM),
    (None, {}, EVERY_ROOM),
    ("", {}, EVERY_ROOM),
    (7.5, {}, "the argument room must be a string"),
    ("visit", {"video": {"room": None}}, "room is given twice", EVERY_ROOM),
    ("visit", {"grants": {"canPublish": False}}, "ignore grants; use the argument video,"),
    ("visit", {"ttl": 60}, "ignore ttl; use the argument seconds,"),
    ("visit", {"ttlS": 60}, "ignore ttlS; use the argument seconds,"),
    ("visit", {"expires_in": 60}, "ignore expires_in; use the argument seconds,"),
    ("visit", {"second": 60}, "ignore second; use the argument seconds,"),
    ("visit", {"role": "observor"}, "did you mean observer?"),
    ("visit", {"role": "viewer"}, "role must be one of owner, moderator,"),
    ("visit", {"role": "moderator", "room_admin": False}, "the role moderator includes roomAdmin"),
    ("visit", {"role": "observer", "room_admin": True}, "roomAdmin makes a moderator of the role observer"),
    ("visit", {"call": "P2P"}, "did you mean p2p?"),
    ("visit", {"CAN_PUBLISH": False}, "ignore CAN_PUBLISH; use the argument canPublish,"),
    ("visit", {"can_publish": "false"}, "video.canPublish must be true or false"),
    ("visit", {"video": {"hidden": 1}}, "video.hidden must be true or false"),
    ("visit", {"can_publish_sources": "camera"}, "video.canPublishSources must be a list"),
    ("visit", {"can_publish_sources": ["camra"]}, "did you mean camera?"),
    ("visit", {"can_publish_sources": []}, "canPublishSources is empty"),
    ("visit", {"canPublish": False, "can_publish": None}, "canPublish is given twice"),
    ("visit", {"ingress_admin": True}, "use the argument video.ingressAdmin,"),
    ("visit", {"video": {"role": "observer"}}, "ignore video.role; use the argument role,"),
    ("visit", {"max_participants": 2}, "use the argument roomConfig.maxParticipants,"),
    ("visit", {"roomConfig": {"max_participants": 2}}, "use roomConfig.maxParticipants"),
    ("visit", {"roomConfig": {"agents": [{"agent_name": "a"}]}}, "use roomConfig.agents.agentName"),
    ("visit", {"roomConfig": {"emptyTimeout": 2}}, "they read only maxParticipants,"),
    ("visit", {"roomConfig": {"maxParticipants": "2"}}, "roomConfig.maxParticipants must be a whole number"),
    ("visit", {"metadata": {"seat": 1}}, "metadata must be a string"),
    ("visit", {"attributes": {"seat": 1}}, "attributes.seat must be a string"),
    ("visit", {"tenant": 7}, "ignore tenant; put private claims into claims={…}"),
    ("visit", {"claims": {"role": "observer"}}, "ignore claims.role; use the argument role,"),
]
"""Room and options of a call, then a part of each line of its error."""

CORRECT: dict[str, tuple[Any, dict[str, Any]]] = {
    "any room": (ANY_ROOM, {}),
    "star": ("*", {}),
    "limited": ("visit", {"seconds": 60, "video": {"canPublish": False}, "claims": {"tenant": 7, "ttl": 1}}),
    "observer": ("visit", {"role": "observer"}),
    "room in video": (OMITTED, {"video": {"room": "visit", "ingressAdmin": True}}),
    "no sources": ("visit", {"can_publish": False, "canPublish": False, "can_publish_sources": []}),
    "unset": ("visit", {"name": None, "role": None, "attributes": None, "hidden": None, "claims": None}),
    "unset in config": ("visit", {"roomConfig": {"metadata": None}}),
    "config": ("visit", {"roomConfig": {"maxParticipants": 2, "agents": [{"agentName": "a"}]}, "call": "p2p"}),
}
CALLS = [*((room, options) for room, options, *_ in MISTAKES), *CORRECT.values()]


class Outcome(NamedTuple):
    token: str
    errors: list[str]


def call_in_python(room: Any, options: dict[str, Any]) -> Outcome:
    try:
        return Outcome(make_token(KEY_ID, SECRET, "ada", *(() if room is OMITTED else (room,)), **options), [])
    except ValueError as error:
        return Outcome("", str(error).splitlines())


def call_in_javascript(folder: Path, calls: list[str]) -> list[Outcome]:
    """Call `makeToken` with each text as its last arguments, and translate the syntax in the errors to Python's."""
    lines = ['import { ANY_ROOM, makeToken } from "palaver-rtc/server";']
    for arguments in calls:
        call = f"makeToken({KEY_ID!r}, {SECRET!r}, 'ada', {arguments})"
        outcome = f"{call}.then((token) => [token, ''], (error) => ['', error.message])"
        lines.append(f"console.log(JSON.stringify(await {outcome}));")
    link_client(folder)
    (folder / "app.mjs").write_text("\n".join(lines))
    output = subprocess.check_output([*node_command(), "app.mjs"], cwd=folder, encoding="utf-8")
    for syntax in ("fourth argument (room)", "argument room"), ("option", "argument"), ("claims: {", "claims={"):
        output = output.replace(*syntax)
    return [Outcome(token, error.splitlines()) for token, error in map(json.loads, output.splitlines())]


@pytest.fixture(scope="module")
def python() -> list[Outcome]:
    return [call_in_python(room, options) for room, options in CALLS]


@pytest.fixture(scope="module")
def javascript(tmp_path_factory: pytest.TempPathFactory) -> list[Outcome]:
    calls = []
    for room, options in CALLS:
        argument = "undefined" if room is OMITTED else "ANY_ROOM" if room is ANY_ROOM else json.dumps(room)
        calls.append(f"{argument}, {json.dumps(options)}")
    return call_in_javascript(tmp_path_factory.mktemp("javascript"), calls)


@pytest.fixture(params=["python", pytest.param("javascript", marks=needs_websocket)])
def outcomes(request: pytest.FixtureRequest) -> list[Outcome]:
    return request.getfixturevalue(request.param)


def claims_of(token: str) -> dict[str, Any]:
    """Return a token's claims, with its lifetime in place of its times."""
    claims = read_token(token, {KEY_ID: SECRET})
    return {"lifetime": claims.pop("exp") - claims.pop("iat"), **claims}


def test_each_mistake_raises_an_error_that_names_the_right_spelling(outcomes: list[Outcome]) -> None:
    for (room, options, *parts), (_, errors) in zip(MISTAKES, outcomes[: len(MISTAKES)], strict=True):
        assert len(errors) == len(parts), (room, options, errors)
        for part, error in zip(parts, errors, strict=True):
            assert part in error


def test_correct_calls_return_a_token(outcomes: list[Outcome]) -> None:
    assert [errors for _, errors in outcomes[len(MISTAKES) :]] == [[]] * len(CORRECT)


@needs_websocket
def test_javascript_and_python_give_the_same_claims_and_errors(
    python: list[Outcome], javascript: list[Outcome]
) -> None:
    assert [errors or claims_of(token) for token, errors in javascript] == [
        errors or claims_of(token) for token, errors in python
    ]


@needs_websocket
def test_javascript_refuses_a_room_among_the_options_and_a_misplaced_lifetime(tmp_path: Path) -> None:
    calls = {
        "'', { room: 'visit' }": "nodes ignore room; use the argument room",
        "'visit', 600": "must be an object",
        "'visit', { seconds: '600' }": "must be a number",
    }
    for part, (_, errors) in zip(calls.values(), call_in_javascript(tmp_path, [*calls]), strict=True):
        assert part in errors[0]


async def test_explicit_spellings_take_effect_at_a_node(outcomes: list[Outcome]) -> None:
    tokens = {name: token for name, (token, _) in zip(CORRECT, outcomes[len(MISTAKES) :], strict=True)}
    async with running_node(media={"embedded": False}) as node:

        async def send_in(room: str, token: str) -> str:
            """Join a room and send a message. Return "sent", or the step that the node has refused."""
            async with connect(node.url, tokens[token]) as client:
                step = "join"
                try:
                    await client.join(room)
                    step = "send"
                    await client.say("Hello")
                except RequestRefused as error:
                    return f"{step} {error.reason}"
                return "sent"

        assert [await send_in(room, "any room") for room in ("visit", "other")] == ["sent", "sent"]
        assert [await send_in(room, "star") for room in ("*", "other")] == ["sent", "join forbidden"]
        for token in "limited", "observer":
            assert [await send_in(room, token) for room in ("visit", "other")] == ["send forbidden", "join forbidden"]
    claims = claims_of(tokens["limited"])
    assert (claims["lifetime"], claims["claims"]) == (60, {"tenant": 7, "ttl": 1})


def test_typed_keywords_cover_the_documented_claims_grants_roles_and_sources() -> None:
    assert {*CLAIMS, *DEFAULT_GRANTS} - TokenOptions.__optional_keys__ == {"iss", "sub", "room"}
    assert get_args(token_issuing.RoleName) == get_args(Role)
    assert set(get_args(token_issuing.SourceName)) == SOURCE_NAMES.keys()


def test_no_typed_keyword_is_refused() -> None:
    assert make_token(KEY_ID, SECRET, "ada", "visit", **dict.fromkeys(TokenOptions.__optional_keys__ - {"video"}))
