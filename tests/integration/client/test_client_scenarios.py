"""One table of scenarios that the Python client and the JavaScript client must both pass against a real node.

The steps are the methods of `harness.clients.client_scenarios.Scene`.
`SCENARIO=text pytest …` runs the rows whose name has that text.
"""

import asyncio
import os
from contextlib import AsyncExitStack
from unittest.mock import Mock

import pytest

from harness.clients.client_scenarios import Scenario, Scene, Step, run_scenarios
from harness.programs.npm import needs_websocket
from harness.suite.suites import for_soak
from harness.suite.waiting import wait_until

RESUMES = ("expect", "resumed")
REJOINS = ("expect", "rejoined")
AWAY, BACK = ("gateway", "down"), ("gateway", "open")
CLOSE_ROOM = ("admin", "DELETE", "/v1/rooms/{room}")
SECOND_DEVICE = ("other_joins", "ada")


def kick(**more: object) -> Step:
    return ("admin", "POST", "/v1/rooms/{room}/kick", {"identity": "ada", **more})


def ends_as(reason: str, code: int) -> Step:
    return ("expect", rf"closed ({reason}:|.*\({code}\)$)")


KICKED, REPLACED, ROOM_CLOSED = ends_as("kicked", 4502), ends_as("replaced", 4504), ends_as("room_closed", 4506)

ABSENCES = [
    Scenario("an expired session is replaced", "join", AWAY, "expire", BACK, REJOINS, "say"),
    Scenario(
        "an expired session yields to a newer device",
        *("join", AWAY, "expire", SECOND_DEVICE, BACK, REPLACED, ("other_says", 1)),
    ),
    Scenario("a cut line is resumed", "join", "cut", RESUMES, "say"),
    Scenario("a socket that drops all packets is replaced", "join", "drop_packets", RESUMES, "say"),
    Scenario(
        "a message of the time away arrives",
        *("join", "other_joins", ("gateway", "down"), ("other_says", 1), ("gateway", "open"), ("expect", "message")),
    ),
]

ENDS = [
    Scenario("a kick during an absence is final", "join", AWAY, kick(), BACK, KICKED),
    Scenario("a temporary ban is not waited for", "join", AWAY, kick(ban={"ttlS": 600}), BACK, ends_as("banned", 4503)),
    Scenario("a device that has come and gone is final", "join", AWAY, SECOND_DEVICE, "other_leaves", BACK, REPLACED),
    Scenario(
        "a sleeper stays out of the next meeting",
        *("join", "other_joins", AWAY, "expire", CLOSE_ROOM, ("other_joins", "cy"), BACK, ROOM_CLOSED),
    ),
    Scenario(
        "a move during a long absence is followed",
        *("join", AWAY, "move", "expire", BACK, REJOINS, "has_moved", "say"),
    ),
    Scenario("a second device ends a connected client", "join", ("other_joins", "ada"), ("expect", "closed")),
]

GATEWAYS = [
    *(
        Scenario(f"code {code} undoes no end ({lost=})", "join", ("rewrite_close", code, lost), CLOSE_ROOM, ROOM_CLOSED)
        for code, lost in [(1006, False), (1006, True), (1000, True), (4502, True)]
    ),
    *(
        Scenario(f"an invented {code} ends nothing", "join", ("rewrite_close", code), "node_closes_socket", RESUMES)
        for code in (1000, 1002, 4504)
    ),
    Scenario("a gateway's 502 is outlasted", "join", ("gateway", "502"), ("attempts", 2), ("gateway", "open"), RESUMES),
]

JOINS = ("join", "function")
SHORT_TOKENS = ("issue", 8)
LONG_TOKENS = ("issue", 3600)
NO_RENEWAL = {"auth": {"renewal_seconds": 0.001}}
FAILURES = {
    "502": "its result is no token: .<html>",
    "empty": "its result is no token",
    "hangs up": "",
    "hangs": "no result",
}
"""Text of the client's error, by the mode of the token server."""

TOKEN_SERVERS = [
    *(
        Scenario(
            f"a resume needs no token server ({mode})",
            *(JOINS, ("token_server", mode), "cut", RESUMES, "say", ("no_more_token_requests_than", 1)),
        )
        for mode in ("slow", *FAILURES)
    ),
    *(
        Scenario(
            f"a first join blames the token function ({mode})",
            *(
                ("token_server", mode),
                ("start_join", "function"),
                ("expect", f"closed .*token function failed: {text}"),
            ),
        )
        for mode, text in FAILURES.items()
    ),
    *(
        Scenario(
            f"a waiting join outlasts the token server ({mode})",
            *(("token_server", mode), ("start_join", "function", "wait"), ("token_requests", 1)),
            *(("token_server", "works"), ("expect", "joined")),
        )
        for mode in ("502", "hangs")
    ),
    Scenario("a first join waits for a slow token server", ("token_server", "slow"), JOINS),
    Scenario("a token function may return an invitation code", "issue_invitation", JOINS, "cut", RESUMES),
    Scenario(
        "a token function that returns only expired tokens ends the join",
        *(("issue", -60), ("start_join", "function", "wait"), ("expect", "closed token_expired")),
    ),
    Scenario(
        "a resume uses the token that the node has renewed",
        # The server fails only when the client has a token for an hour, because no client can replace an expired one without it.
        *(("issue", 14, 3600), JOINS, ("expect", "youToken"), ("token_server", "502"), "outlive_token", "cut", RESUMES),
    ),
    Scenario(
        "a token that expires during an outage is replaced when the token server is back",
        *(SHORT_TOKENS, JOINS, ("token_server", "502"), LONG_TOKENS, ("expect", "reconnecting .*token function")),
        *(("token_server", "works"), RESUMES, "say"),
        node=NO_RENEWAL,
    ),
    Scenario(
        "a token that expires during a waiting join is replaced",
        *(SHORT_TOKENS, ("gateway", "down"), ("start_join", "function", "wait"), ("attempts", 1), LONG_TOKENS),
        *("outlive_token", ("gateway", "open"), ("expect", "joined")),
    ),
    Scenario(
        "a failed renewal is repeated",
        *(("issue", 14), JOINS, ("token_server", "502"), LONG_TOKENS, ("token_requests", 2)),
        *(("token_server", "works"), ("token_requests", 3), "say"),
        node=NO_RENEWAL,
    ),
]

SLOW_LINES = [
    Scenario("an upload of 5 s arrives", "join", ("limit", "up", 24), ("say", 15_000)),
    Scenario("an upload that outlasts the first socket arrives", "join", ("limit", "up", 12), ("say", 15_000)),
    Scenario(
        "a download of 5 s arrives",
        *("join", "other_joins", ("limit", "down", 24), ("other_says", 15_000), ("expect", "message"), "say"),
    ),
]

CLOCKS = [
    Scenario(
        "a dead socket is noticed after the clock is set back", "join", ("shift_clock", -3600), "drop_packets", RESUMES
    ),
    Scenario(
        "a clock that is set forward expires no token",
        *(JOINS, ("token_server", "hangs"), ("shift_clock", 7200), "cut", RESUMES, "say"),
    ),
]

SCENARIOS = [*ABSENCES, *ENDS, *GATEWAYS, *TOKEN_SERVERS, *SLOW_LINES, *CLOCKS]


LONG_SCENARIOS = [
    Scenario(
        "a token that has expired in an absence is replaced when the token server is back",
        *(SHORT_TOKENS, JOINS, ("gateway", "down"), ("token_server", "502"), "outlive_token", LONG_TOKENS),
        *(("gateway", "open"), ("expect", "reconnecting .*token function"), ("token_server", "works"), RESUMES, "say"),
        node=NO_RENEWAL,
    ),
    Scenario(
        "a resume whose reply needs 20 s succeeds",
        *("join", "other_joins", ("gateway", "down"), *[("other_says", 15_000)] * 4),
        *(("limit", "down", 24), ("gateway", "open"), RESUMES, "say"),
    ),
]
"""Rows that may need more than 25 s."""


@needs_websocket
@pytest.mark.parametrize("table", [SCENARIOS, *for_soak(LONG_SCENARIOS)], ids=["short", "long"])
async def test_both_clients_pass_all_scenarios(table: list[Scenario]) -> None:
    scenarios = [scenario for scenario in table if os.environ.get("SCENARIO", "") in scenario.name]
    if not scenarios:
        pytest.skip("no row has that name")
    failures = await run_scenarios(scenarios)
    assert not failures, "\n".join(failures)


async def test_a_step_times_out_although_the_client_keeps_reporting_attempts() -> None:
    scene = Scene(Mock(), "room", AsyncExitStack())
    waiting = asyncio.create_task(scene.expect("resumed", seconds=0.2))

    def has_ended() -> bool:
        scene.reports.append("reconnecting")
        return waiting.done()

    await wait_until(has_ended)
    with pytest.raises(AssertionError, match=r"not within 0\.2 s: resumed"):
        await waiting
