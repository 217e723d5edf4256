"""Progress of a member's join, and the explanation of what keeps the member from joining."""

import ipaddress
import logging
import socket
import threading
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from palaver.base.net.host_and_port import split_address
from palaver.core.events import Alone, Event, Joined, JoinProblem, Refused, Subscribed

log = logging.getLogger(__name__)

CREDENTIALS: Final = "give all members the same `cluster` and `secret`, or keys and tickets that admit each other"
"""Cure for a refusal, in the terms of `AsyncCluster`."""
CLOCKS_DIFFER: Final = "its clock and the one here differ by more than 10 s"
"""Reason in a `Refused` event that is only a warning: the node remains a member."""
CLOCK_CURE: Final = "synchronize the clocks with NTP"
RELEASE_CURE: Final = "upgrade the older members, one release at a time"
PROGRAM_CURE: Final = "if both belong together, give all members the same `cluster`"
SECRET_REFUSALS: Final = {
    "its ticket is not signed by a known authority": "it has another secret",
    "it has no ticket": "it has no secret",
}
"""Reasons for a refusal as the engine gives them, and in the terms of a program that has given a `secret`."""


def restate_for_secret(event: Event) -> Event:
    """Return the event with the reason for a refusal in terms of `secret`, from which the member derives its ticket."""
    match event:
        case Refused():
            return replace(event, why=SECRET_REFUSALS.get(event.why, event.why))
        case JoinProblem(why="refused"):
            return replace(event, text=SECRET_REFUSALS.get(event.text, event.text))
    return event


def _cure(reason: str, credentials: str = CREDENTIALS) -> str:
    if "Palaver 0." in reason or "protocol versions" in reason:
        return RELEASE_CURE
    if "another program" in reason:
        return PROGRAM_CURE
    return CLOCK_CURE if "clock" in reason else credentials


def explain_problem(problem: JoinProblem, *, advertise: str = "`advertise`", credentials: str = CREDENTIALS) -> str:
    """Return the cause of a problem and its cure. `advertise` names the setting, and `credentials` is the cure for a refusal."""
    seed, address = problem.seed, problem.address
    match problem.why:
        case "refused":
            return f"the seed {seed} refuses {address}, because {problem.text}: {_cure(problem.text, credentials)}"
        case "address":
            return (
                f"the seed {seed} receives datagrams from {problem.text}, but its answers to the announced address {address} "
                f"do not arrive: correct {advertise}, or open that address for UDP and TCP"
            )
        case "seed_address":
            return (
                f"the seed {seed} announces the address {problem.text}, where nothing answers: "
                f"correct {advertise} of the seed, or open that address for UDP and TCP"
            )
        case "cluster":
            return (
                f"the seed {seed} has another cluster name than {address}: "
                "give all members the same cluster name, or give each cluster its own ports"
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

    def __init__(self, seeds: Sequence[str | tuple[str, int]]) -> None:
        self._seeds = [":".join(map(str, seed)) if isinstance(seed, tuple) else seed for seed in seeds]
        self._has_met_cluster = False
        self._is_subscribed = False
        self._problems: dict[str, JoinProblem] = {}
        """Current problems by seed."""
        self._logged: set[str] = set()
        """Values of `JoinProblem.why` that have been logged. Many seeds usually show the same cause."""
        self._failed_lookups: dict[str, str] = {}
        """Description of the failure by host name, from the lookups after the first `Alone`."""
        self._has_checked_names = False
        self._refusal = ""
        """Reason for this member's latest refusal of a node, which may be a seed."""

    @property
    def has_joined(self) -> bool:
        """Whether the member has met the cluster, or has founded it while no running seed is out of its reach."""
        return self._has_met_cluster or (self._is_subscribed and bool(self._seeds) and not self._problems)

    def explain(self) -> str:
        """Return why the member has not joined."""
        if self._problems:
            return explain_problem(next(iter(self._problems.values())))
        if self._refusal:
            return f"this member has refused a node, because {self._refusal}: {_cure(self._refusal)}"
        return "; ".join(["no seed has answered yet", *self._failed_lookups.values()])

    def record(self, event: Event) -> None:
        match event:
            case Joined():
                self._has_met_cluster = True
            case Subscribed():
                self._is_subscribed = True
            case JoinProblem(why="ended"):
                self._problems.pop(event.seed, None)
            case JoinProblem():
                if event.why != "cluster":  # programs with different cluster names may share a range of ports
                    self._problems[event.seed] = event
                if event.why not in self._logged:
                    self._logged.add(event.why)
                    log.warning("a cluster member %s: %s", self._describe_effect(event), explain_problem(event))
            case Alone() if self._seeds and not self._is_subscribed and not self._problems:
                log.warning(
                    "a cluster member cannot join, because no seed has answered (%s): start one, open its port for UDP and "
                    "TCP, and check `secret` and `advertise`; until then, only the last 4 MiB of broadcasts are kept",
                    ", ".join(self._seeds),
                )
                if not self._has_checked_names:
                    self._has_checked_names = True
                    # A daemon, because a lookup cannot be cancelled and must not delay the end of the program.
                    threading.Thread(target=self._check_names, name="palaver-resolve", daemon=True).start()
            case Refused():
                self._record_refusal(event)

    def _record_refusal(self, event: Refused) -> None:
        if event.why == CLOCKS_DIFFER:
            log.warning("clock skew with the cluster member %s (%s): %s", event.node_id, event.why, CLOCK_CURE)
            return
        self._refusal = event.why
        log.warning("a cluster member refuses the node %s, because %s: %s", event.node_id, event.why, _cure(event.why))

    def _describe_effect(self, problem: JoinProblem) -> str:
        if problem.why == "cluster":
            return "ignores a seed"
        return "is slow with large amounts of data" if self._has_met_cluster else "cannot join"

    def _check_names(self) -> None:
        """Look up the host names of the seeds, and log each failure. The driver does not report the results of its lookups."""
        for seed in self._seeds:
            host = seed
            try:
                host, _ = split_address(seed)
                if not is_ip_address(host) and host not in self._failed_lookups:
                    socket.getaddrinfo(host, None, type=socket.SOCK_DGRAM)
            except (OSError, ValueError) as error:
                failure = f"the lookup of the seed's host name {host} has failed ({error})"
                self._failed_lookups = self._failed_lookups | {host: failure}  # a copy, because the loop reads it
                log.warning("a cluster member cannot join: %s: correct `seeds`, or the name server", failure)


def is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return True
