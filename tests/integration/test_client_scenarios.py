"""One table of scenarios that the Python client and the JavaScript client must both pass against a real node.

The steps are the methods of `harness.client_scenarios.Scene`. `SCENARIO=text pytest …` runs the rows whose name has that text.
"""

from __future__ import annotations

import os

from harness.client_scenarios import Scenario, run_scenarios
from harness.npm import needs_websocket

RESUMES = ("expect", "resumed")

ABSENCES = [
    Scenario("a cut line is resumed", "join", "cut", RESUMES, "say"),
    Scenario("a socket that drops all packets is replaced", "join", "drop_packets", RESUMES, "say"),
    Scenario(
        "a message of the time away arrives",
        *("join", "other_joins", ("gateway", "down"), ("other_says", 1), ("gateway", "open"), ("expect", "message")),
    ),
]

ENDS = [
    Scenario("a second device ends a connected client", "join", ("other_joins", "ada"), ("expect", "closed")),
]

GATEWAYS = [
    Scenario("a gateway's 502 is outlasted", "join", ("gateway", "502"), ("attempts", 2), ("gateway", "open"), RESUMES),
]

SCENARIOS = [*ABSENCES, *ENDS, *GATEWAYS]


@needs_websocket
async def test_both_clients_pass_all_scenarios() -> None:
    scenarios = [scenario for scenario in SCENARIOS if os.environ.get("SCENARIO", "") in scenario.name]
    assert scenarios
    failures = await run_scenarios(scenarios)
    assert not failures, "\n".join(failures)
