"""Health issues of a node: their kinds, the minimum duration for a report, and whether the node then refuses new clients.

All reports use this module: `/readyz`, `GET /v1/node`, `palaver doctor`, the console, the metrics, and the log.
"""

import asyncio
import logging
import time
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from msgspec import Struct

from palaver.observe import Metric, gauges

log = logging.getLogger(__name__)

DAY: Final = 86_400.0
CHECK_SECONDS: Final = 5.0
"""Interval between health checks in the background, in seconds. Determines the accuracy of an issue's start time."""


class HealthIssuePolicy(NamedTuple):
    """Effects of one kind of health issue, and the delays before it is reported and logged."""

    refuses_clients: bool = False
    """Whether the issue makes the node unready for new clients."""
    report_after_seconds: float = 0.0
    """Minimum duration before an issue is reported, in seconds. Some issues disappear by themselves, as during a restart."""
    log_after_seconds: float = 60.0
    """Duration after which an issue is logged, in seconds. Most are already logged by their cause when they begin."""
    continues: tuple[str, ...] = ()
    """Kinds whose start time the issue takes over when it replaces one of them, so that no report pauses in between."""


ISSUE_RULES: Final[dict[str, HealthIssuePolicy]] = {
    "draining": HealthIssuePolicy(refuses_clients=True, log_after_seconds=3_600),
    "joining": HealthIssuePolicy(refuses_clients=True, log_after_seconds=10),
    "displaced": HealthIssuePolicy(refuses_clients=True, log_after_seconds=0),
    "expired": HealthIssuePolicy(refuses_clients=True, log_after_seconds=0),
    "descriptors": HealthIssuePolicy(refuses_clients=True),
    "disk": HealthIssuePolicy(refuses_clients=True),
    "overload": HealthIssuePolicy(log_after_seconds=3_600),
    "busy": HealthIssuePolicy(report_after_seconds=60),
    "full": HealthIssuePolicy(report_after_seconds=60),
    "certificate": HealthIssuePolicy(log_after_seconds=0),
    "state": HealthIssuePolicy(log_after_seconds=0),
    "records": HealthIssuePolicy(log_after_seconds=3_600),
    "settings": HealthIssuePolicy(),
    "keys": HealthIssuePolicy(),
    "tokens": HealthIssuePolicy(),
    "clock": HealthIssuePolicy(),
    "banned": HealthIssuePolicy(),
    "ticket": HealthIssuePolicy(log_after_seconds=0),
    "alone": HealthIssuePolicy(),
    "parted": HealthIssuePolicy(refuses_clients=True),
    "majority": HealthIssuePolicy(
        report_after_seconds=2, log_after_seconds=10, continues=("voters", "parted", "joining")
    ),
    "voters": HealthIssuePolicy(report_after_seconds=15),
    "name": HealthIssuePolicy(report_after_seconds=30),
    "app": HealthIssuePolicy(log_after_seconds=10),
    "release": HealthIssuePolicy(log_after_seconds=0),
    "links": HealthIssuePolicy(report_after_seconds=60),
    "members": HealthIssuePolicy(report_after_seconds=600),
    "media": HealthIssuePolicy(),
    "connectivity": HealthIssuePolicy(log_after_seconds=0),
    "joins": HealthIssuePolicy(),
    "webhooks": HealthIssuePolicy(),
    "nats": HealthIssuePolicy(),
    "tracing": HealthIssuePolicy(),
    "refusals": HealthIssuePolicy(log_after_seconds=DAY),
    "recording": HealthIssuePolicy(),
}
"""Rules for each kind of health issue. Programs and alerts use the keys, so they must not change. docs/monitoring.md explains
them."""


class HealthIssue(Struct, frozen=True):
    """Problem of a node that its operator should know about."""

    kind: str
    """Stable name of the issue's type, such as "disk" or "webhooks". A key of ISSUE_RULES."""
    summary: str
    """Short description of the problem. Contains no secrets, because `/readyz` shows the text without authentication."""
    advice: str
    subject: str = ""
    """Name of the affected thing, such as a receiver or setting, which tells issues of the same kind apart."""
    may_wait: bool = False
    """Whether the issue is not urgent, so that a fix within days is early enough."""
    is_disabling: bool = False
    """Whether the issue makes the node unready, although others of its kind do not."""

    @property
    def refuses_clients(self) -> bool:
        return self.is_disabling or ISSUE_RULES[self.kind].refuses_clients

    @property
    def message(self) -> str:
        return f"{self.summary}: {self.advice}"


IssueKey = tuple[str, str]


def _start_of(key: IssueKey, starts: dict[IssueKey, float], now: float) -> float:
    keys = key, *((kind, key[1]) for kind in ISSUE_RULES[key[0]].continues)
    return next((starts[earlier] for earlier in keys if earlier in starts), now)


class HealthReport:
    """Health issues of a node with their start times. Both `current_issues` and `log_issues` check for new issues."""

    def __init__(self, wall_clock: Callable[[], float] = time.time) -> None:
        self.wall_clock = wall_clock
        self._checks: list[Callable[[], Iterable[HealthIssue]]] = []
        self._since: dict[IssueKey, float] = {}
        self._logged: dict[IssueKey, tuple[float, str]] = {}
        """Time and text of the last log entry for each health issue, so that a lasting issue is logged once a day."""

    def watch(self, check: Callable[[], Iterable[HealthIssue]]) -> None:
        """Include the issues that a function finds in all reports."""
        self._checks.append(check)

    def _find_issues(self) -> Iterable[HealthIssue]:
        return (issue for check in self._checks for issue in check())

    async def run(self) -> None:
        """Log new and resolved issues until cancelled."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            try:
                self.log_issues()
            except Exception:  # a failing check must not stop the others permanently
                log.exception("the health of the node cannot be determined")

    def current_issues(self) -> list[tuple[HealthIssue, float]]:
        """Return the current issues with their start times as Unix time, in seconds."""
        now, before = self.wall_clock(), self._since
        issues = {(issue.kind, issue.subject): issue for issue in self._find_issues()}
        self._since = {key: min(_start_of(key, before, now), now) for key in issues}  # the clock can be set back
        return [
            (issue, self._since[key])
            for key, issue in issues.items()
            if now - self._since[key] >= ISSUE_RULES[issue.kind].report_after_seconds
        ]

    def log_issues(self, *, anew: bool = False) -> None:
        """Log each lasting issue once a day, and again when it is resolved. With `anew`, log all of them again now."""
        if anew:
            self._logged.clear()
        lasting = {(issue.kind, issue.subject): (issue, since) for issue, since in self.current_issues()}
        now, logged = self.wall_clock(), self._logged
        for key, (issue, since) in lasting.items():
            is_due = key not in logged or abs(now - logged[key][0]) >= DAY
            if is_due and now - since >= ISSUE_RULES[issue.kind].log_after_seconds:
                logged[key] = now, issue.summary
                log.warning("needs attention: %s", issue.message, extra={"kind": issue.kind})
        for key in logged.keys() - lasting.keys():
            log.info("the problem is solved: %s", logged.pop(key)[1], extra={"kind": key[0]})

    def why_not_ready(self) -> str | None:
        """Return the reason why the node should get no new clients, or None."""
        return next((issue.summary for issue in self._find_issues() if issue.refuses_clients), None)

    def summary(self) -> str | None:
        """Return the summaries of all current issues in one line, or None if there are none."""
        return "; ".join(dict.fromkeys(issue.summary for issue, _ in self.current_issues())) or None

    def metrics(self) -> list[Metric]:
        """Return metrics with a value for every kind, because alerts cannot detect changes of a missing time series."""
        issues = [issue for issue, _ in self.current_issues()]
        present = {issue.kind for issue in issues}
        samples: dict[tuple[str, ...], float] = {(kind,): float(kind in present) for kind in ISSUE_RULES}
        is_ready = not any(issue.refuses_clients for issue in issues)
        return [
            *gauges("node", {"ready": (float(is_ready), "Whether the node is ready for new clients.")}),
            Metric("node_attention", "gauge", "Whether the node has a health issue, by kind.", samples, ("kind",)),
        ]
