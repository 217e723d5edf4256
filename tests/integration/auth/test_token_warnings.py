"""`make_token` and `makeToken` warn of arguments without effect, and their explicit spellings take effect at a node."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any, NamedTuple, get_args

import pytest

from harness.inputs.permission_tables import CLAIMS, DEFAULT_GRANTS
from harness.processes.node import running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.npm import link_client, needs_websocket, node_command
from palaver import token_issuing
from palaver.auth.tokens import SOURCE_NAMES
from palaver.client import RequestRefused, connect
from palaver.protocol.types import Role
from palaver.server import ANY_ROOM, TokenOptions, TokenWarning, make_token, read_token

OMITTED = object()
EVERY_ROOM = "the token opens every room; set the argument room to a name, or to ANY_ROOM"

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
    ("visit", {"role": "viewer"}, "ignore role, which must be one of owner, moderator,"),
    ("visit", {"role": "moderator", "room_admin": False}, "the role moderator includes roomAdmin"),
    ("visit", {"role": "observer", "room_admin": True}, "roomAdmin makes a moderator of the role observer"),
    ("visit", {"call": "P2P"}, "did you mean p2p?"),
    ("visit", {"CAN_PUBLISH": False}, "ignore CAN_PUBLISH; use the argument canPublish,"),
    ("visit", {"can_publish_sources": []}, "an empty canPublishSources allows all sources"),
    ("visit", {"canPublish": False, "can_publish": None}, "canPublish is given twice"),
    ("visit", {"ingress_admin": True}, "use the argument video.ingressAdmin,"),
    ("visit", {"video": {"role": "observer"}}, "ignore video.role; use the argument role,"),
    ("visit", {"max_participants": 2}, "use the argument roomConfig.maxParticipants,"),
    ("visit", {"roomConfig": {"max_participants": 2}}, "use roomConfig.maxParticipants"),
    ("visit", {"roomConfig": {"agents": [{"agent_name": "a"}]}}, "use roomConfig.agents.agentName"),
    ("visit", {"roomConfig": {"emptyTimeout": 2}}, "they read only maxParticipants,"),
    ("visit", {"roomConfig": {"maxParticipants": "2"}}, "all of roomConfig because of roomConfig.maxParticipants"),
    ("visit", {"roomConfig": {"metadata": None}}, "all of roomConfig because of roomConfig.metadata"),
    ("visit", {"metadata": {"seat": 1}}, "ignore metadata, which must be a string"),
    ("visit", {"attributes": {"seat": 1}}, "ignore attributes.seat, which must be a string"),
    ("visit", {"tenant": 7}, "ignore tenant; put private claims into claims={…}"),
    ("visit", {"claims": {"role": "observer"}}, "ignore claims.role; use the argument role,"),
]
"""Room and options of a call, then a part of each of its warnings."""

CORRECT: dict[str, tuple[Any, dict[str, Any]]] = {
    "any room": (ANY_ROOM, {}),
    "star": ("*", {}),
    "limited": ("visit", {"seconds": 60, "video": {"canPublish": False}, "claims": {"tenant": 7, "ttl": 1}}),
    "observer": ("visit", {"role": "observer"}),
    "room in video": (OMITTED, {"video": {"room": "visit", "ingressAdmin": True}}),
    "no sources": ("visit", {"can_publish": False, "canPublish": False, "can_publish_sources": []}),
    "unset": ("visit", {"name": None, "role": None, "attributes": None, "hidden": None, "claims": None}),
    "config": ("visit", {"roomConfig": {"maxParticipants": 2, "agents": [{"agentName": "a"}]}, "call": "p2p"}),
}
CALLS = [*((room, options) for room, options, *_ in MISTAKES), *CORRECT.values()]


class Outcome(NamedTuple):
    token: str
    warnings: list[str]


def run_calls(command: list[str], folder: Path, warning_pattern: str) -> list[Outcome]:
    """Run a program that makes each of CALLS twice, one per line from line 2 on, and assign its warnings to those lines."""
    environ = {name: value for name, value in os.environ.items() if name != "PYTHONWARNINGS"}
    done = subprocess.run(command, cwd=folder, env=environ, capture_output=True, encoding="utf-8", check=False)
    assert done.returncode == 0, done.stderr
    warnings = defaultdict(list)
    for match in re.finditer(warning_pattern, done.stderr):
        warnings[int(match["line"])].append(match["message"])
    return [Outcome(token, warnings[line]) for line, token in enumerate(done.stdout.split()[::2], 2)]


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> list[Outcome]:
    """Outcomes in an imported module, for which Python hides more categories of warnings than for `__main__`."""
    lines = ["from palaver.server import ANY_ROOM, make_token"]
    for room, options in CALLS:
        argument = "" if room is OMITTED else f"room={'ANY_ROOM' if room is ANY_ROOM else repr(room)}, "
        lines.append(f"for _ in range(2): print(make_token({KEY_ID!r}, {SECRET!r}, 'ada', {argument}**{options}))")
    folder = tmp_path_factory.mktemp("python")
    (folder / "app.py").write_text("\n".join(lines))
    pattern = r"app\.py:(?P<line>\d+): TokenWarning: make_token: (?P<message>.*)"
    return run_calls([sys.executable, "-X", "utf8", "-c", "import app"], folder, pattern)


@pytest.fixture(scope="module")
def javascript(tmp_path_factory: pytest.TempPathFactory) -> list[Outcome]:
    """Outcomes in JavaScript, with the syntax in the messages translated to Python's."""
    lines = ['import { ANY_ROOM, makeToken } from "palaver-rtc/server";']
    for room, options in CALLS:
        argument = "undefined" if room is OMITTED else "ANY_ROOM" if room is ANY_ROOM else json.dumps(room)
        call = f"makeToken({KEY_ID!r}, {SECRET!r}, 'ada', {argument}, {json.dumps(options)})"
        lines.append(f"for (const _ of [1, 2]) console.log(await {call});")
    folder = tmp_path_factory.mktemp("javascript")
    link_client(folder)
    (folder / "app.mjs").write_text("\n".join(lines))
    pattern = r"makeToken: (?P<message>.*)\n +at .*app\.mjs:(?P<line>\d+):"
    outcomes = run_calls([*node_command(), "app.mjs"], folder, pattern)
    for _, warnings in outcomes:
        for syntax in ("fourth argument (room)", "argument room"), ("option", "argument"), ("claims: {", "claims={"):
            warnings[:] = [warning.replace(*syntax) for warning in warnings]
    return outcomes


@pytest.fixture(params=["python", pytest.param("javascript", marks=needs_websocket)])
def outcomes(request: pytest.FixtureRequest) -> list[Outcome]:
    return request.getfixturevalue(request.param)


def claims_of(token: str) -> dict[str, Any]:
    """Return a token's claims, with its lifetime in place of its times."""
    claims = read_token(token, {KEY_ID: SECRET})
    return {"lifetime": claims.pop("exp") - claims.pop("iat"), **claims}


def test_each_mistake_warns_once_at_the_callers_line_and_names_the_right_spelling(outcomes: list[Outcome]) -> None:
    for (room, options, *parts), (_, warnings) in zip(MISTAKES, outcomes[: len(MISTAKES)], strict=True):
        assert len(warnings) == len(parts), (room, options, warnings)
        for part, warning in zip(parts, warnings, strict=True):
            assert part in warning


def test_correct_calls_do_not_warn(outcomes: list[Outcome]) -> None:
    assert [warnings for _, warnings in outcomes[len(MISTAKES) :]] == [[]] * len(CORRECT)


@needs_websocket
def test_javascript_and_python_give_the_same_claims_and_warnings(
    python: list[Outcome], javascript: list[Outcome]
) -> None:
    assert [(claims_of(token), warnings) for token, warnings in javascript] == [
        (claims_of(token), warnings) for token, warnings in python
    ]


def test_call_that_warns_keeps_the_claims_of_earlier_releases() -> None:
    options: dict[str, Any] = {"room_name": "visit", "ttl": 60, "role": "observor", "grants": {"canPublish": False}}
    options["claims"] = {"role": "owner", "sub": "root"}
    with pytest.warns(TokenWarning):
        token = make_token(KEY_ID, SECRET, "ada", **options)
    assert claims_of(token) == {"lifetime": 3600, "iss": KEY_ID, "sub": "ada", "video": {"roomJoin": True}, **options}


@needs_websocket
def test_javascript_warns_of_a_room_among_the_options(tmp_path: Path) -> None:
    link_client(tmp_path)
    program = "require('palaver-rtc/server').makeToken('key', 'secret', 'ada', '', { room: 'visit' })"
    done = subprocess.run([*node_command(), "-e", program], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert "nodes ignore room; use the fourth argument (room)" in done.stderr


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


def test_no_typed_keyword_is_reported_as_ignored(recwarn: pytest.WarningsRecorder) -> None:
    make_token(KEY_ID, SECRET, "ada", "visit", **dict.fromkeys(TokenOptions.__optional_keys__ - {"video"}))
    assert [str(warning.message) for warning in recwarn] == []


@pytest.mark.parametrize(
    ("options", "warning"), [("600", "must be an object"), ('{ seconds: "600" }', "must be a number")]
)
@needs_websocket
def test_javascript_warns_of_a_lifetime_that_python_refuses(options: str, warning: str, tmp_path: Path) -> None:
    link_client(tmp_path)
    call = f"await makeToken({KEY_ID!r}, {SECRET!r}, 'ada', 'visit', {options});"
    (tmp_path / "app.mjs").write_text(f'import {{ makeToken }} from "palaver-rtc/server";\n{call}')
    done = subprocess.run([*node_command(), "app.mjs"], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert warning in done.stderr
