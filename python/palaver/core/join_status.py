"""Progress of a member's join, and the explanation of what keeps the member from joining."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import Final

from palaver.core.events import Alone, Event, Joined, JoinProblem, Refused, Subscribed

log = logging.getLogger(__name__)

CREDENTIALS: Final = "give all members the same `cluster` and `secret`, or keys and tickets that admit each other"
"""Cure for a refusal, in the terms of `AsyncCluster`."""


def explain_problem(problem: JoinProblem, *, advertise: str = "`advertise`", credentials: str = CREDENTIALS) -> str:
    """Return the cause of a problem and its cure. `advertise` names the setting, and `credentials` is the cure for a refusal."""
    seed, address = problem.seed, problem.address
    match problem.why:
        case "refused":
            return f"the seed {seed} refuses {address}, because {problem.text}: {credentials}"
        case "address":
            return (
                f"the seed {seed} receives datagrams from {problem.text}, but its answers to the announced address {address} "
                f"do not arrive: correct {advertise}, or open that address for UDP and TCP"
            )
        case "udp":
            blocked = f"from the seed {seed} to {address}" if problem.text else f"between {address} and the seed {seed}"
            return f"UDP is blocked {blocked}, although TCP works: open or map the ports for UDP, too"
        case "tcp":
            return (
                f"TCP is blocked between {address} and the member {seed}, although UDP works: "
                "open or map the ports for TCP, too"
            )
        case "ended":
            return f"the earlier problem with the seed {seed} no longer shows"


class JoinStatus:
    """State of the join of one start of a member. Follows the member's events, and logs each cause of a failure once."""

    def __init__(self, seeds: Sequence[str]) -> None:
        self._seeds = seeds
        self._has_met_cluster = False
        self._is_subscribed = False
        self._problems: dict[str, JoinProblem] = {}
        """Current problems by seed."""
        self._logged: set[str] = set()
        """Values of `JoinProblem.why` that have been logged. Many seeds usually show the same cause."""

    @property
    def has_joined(self) -> bool:
        """Whether the member has met the cluster, or has founded it while no running seed is out of its reach."""
        return self._has_met_cluster or (self._is_subscribed and bool(self._seeds) and not self._problems)

    def explain(self) -> str:
        """Return why the member has not joined."""
        if self._problems:
            return explain_problem(next(iter(self._problems.values())))
        return "no seed has answered yet"

    def record(self, event: Event) -> None:
        match event:
            case Joined():
                self._has_met_cluster = True
            case Subscribed():
                self._is_subscribed = True
            case JoinProblem(why="ended"):
                self._problems.pop(event.seed, None)
            case JoinProblem():
                self._problems[event.seed] = event
                if event.why not in self._logged:
                    self._logged.add(event.why)
                    effect = "is slow with large amounts of data" if self._has_met_cluster else "cannot join"
                    log.warning("a cluster member %s: %s", effect, explain_problem(event))
            case Alone() if self._seeds and not self._is_subscribed and not self._problems:
                log.warning(
                    "a cluster member cannot join, because no seed has answered (%s): start one, open its port for UDP and "
                    "TCP, and check `secret` and `advertise`; until then, only the last 4 MiB of broadcasts are kept",
                    ", ".join(self._seeds),
                )
            case Refused():
                log.warning(
                    "a cluster member refuses the node %s, because %s: %s", event.node_id, event.why, CREDENTIALS
                )
