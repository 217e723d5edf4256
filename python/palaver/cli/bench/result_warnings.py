"""Errors and warnings about the results of a load test, with their thresholds.

A sentence names a cause only if the run has evidence of the cause, such as an error reply or a process that has ended.
"""

import errno
import re
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from palaver.cli.bench.call_script import HEARTBEAT_SECONDS
from palaver.cli.bench.scenario import (
    AudienceStage,
    CallsStage,
    FanoutStage,
    IdleStage,
    JoinsStage,
    MediaStage,
    Scenario,
    SlowReaderStage,
    StageOptions,
    TrickleStage,
)

if TYPE_CHECKING:
    from palaver.cli.bench.results import LoadTestResults, RejectionSummary, StageResults


HIGH_LIMITS: Final = {
    "gateway.max_connections": 400_000,
    "gateway.max_connections_per_address": 400_000,
    "gateway.max_half_open": 100_000,
    "gateway.max_half_open_per_address": 100_000,
    "limits.rooms": 200_000,
    "limits.sessions": 400_000,
    "limits.room_participants": 10_000,
    "limits.requests_per_second": 1_000_000,
    "limits.request_burst": 1_000_000,
    "limits.candidates_per_second": 1_000_000,
    "limits.candidate_burst": 1_000_000,
    "limits.told_bytes_per_second": 1_000_000_000,
    "limits.told_burst_bytes": 1_000_000_000,
    "limits.received_bytes_per_second": 1_000_000_000,
    "limits.received_burst_bytes": 1_000_000_000,
}
"""Values so high that no load test reaches them, by the name of a node's limit setting. Same as in benches/gateway.toml."""

REQUEST_LIMITS: Final = ("limits.requests_per_second", "limits.request_burst")
CANDIDATE_LIMITS: Final = ("limits.candidates_per_second", "limits.candidate_burst")
OUTGOING_LIMITS: Final = ("limits.told_bytes_per_second", "limits.told_burst_bytes")
INCOMING_LIMITS: Final = ("limits.received_bytes_per_second", "limits.received_burst_bytes")
HALF_OPEN_LIMITS: Final = ("gateway.max_half_open", "gateway.max_half_open_per_address")

_SETTINGS_BY_MARK: Final = {
    "this node is full": "gateway.max_connections",
    "too many connections from this address": "gateway.max_connections_per_address",
    '"limit":{"name":"sessions"': "limits.sessions",
    '"limit":{"name":"rooms"': "limits.rooms",
    '"limit":{"name":"roomParticipants"': "limits.room_participants",
}
"""Settings that limit the number of clients, by a part of the refusal: the body of an HTTP response, or an error's `data`."""


def rate_limits_of(load: StageOptions) -> tuple[str, ...]:
    """Return the names of the rate-limit settings that apply to the messages of a stage."""
    if isinstance(load, TrickleStage):
        return CANDIDATE_LIMITS
    return (
        OUTGOING_LIMITS + REQUEST_LIMITS
        if isinstance(load, FanoutStage | SlowReaderStage | AudienceStage)
        else REQUEST_LIMITS
    )


def error_message(refusal: str) -> str:
    """Return the message in an HTTP response or a JSON-RPC error, or an empty string."""
    if refusal.startswith("HTTP/"):
        return refusal.partition("\r\n\r\n")[2].strip()
    found = re.search(r'"message":"((?:[^"\\]|\\.)*)"', refusal)
    return found[1] if found else ""


def limits_behind(refusal: RejectionSummary) -> list[str]:
    """Return the names of the limit settings because of which a node has refused clients."""
    return [setting for mark, setting in _SETTINGS_BY_MARK.items() if mark in refusal.sample]


def options_to_raise(settings: Iterable[str]) -> str:
    """Return the `--set` options with which a node raises the named limit settings so far that no load test reaches them."""
    return " ".join(f"--set {name}={HIGH_LIMITS[name]}" for name in dict.fromkeys(settings))


RATE_LIMITED: Final = "rate_limited"
BUSY_MARK: Final = '"busy":true'
"""Field in the error reply of an overloaded node."""
BUSY_SHARE: Final = 0.9
"""CPU usage at which the load generator counts as the bottleneck, as a fraction of a core."""
WAITING_SHARE: Final = 0.1
"""Fraction of time that the load generator may wait for a core without a warning. A few percent are normal."""
LATE_MS: Final = 100.0
"""Send delay (99th percentile) of a fixed-rate stage that triggers a warning, in ms."""
UNSENT_SHARE: Final = 0.01
"""Fraction of a fixed-rate stage's scheduled messages that may remain unsent without a warning."""
LIMITS_HINT: Final = "benches/gateway.toml sets all limits that high (docs/load-testing.md)"
ABRUPT_CLOSES: Final = {"closed by the server", "connection reset"}
"""Failure reasons that the load generator reports if the server drops a connection during the join without an error reply."""
NO_LOCAL_PORT: Final = tuple(f"(os error {number})" for number in (errno.EADDRNOTAVAIL, errno.EADDRINUSE))
"""Endings of the load generator's failure reasons if `connect` or `bind` finds no free local port."""
LIMIT_DETECTION_SECONDS: Final = 1.0
"""Time that a flow may need to reach a rate limit again after its first lost message, in seconds."""
LARGE_BYTES: Final = 4096
"""Message size from which a node also applies limits.received_bytes_per_second, in bytes."""
SPARE_FILES: Final = 64
"""Number of file descriptors that a node needs besides one per client."""


def errors_of(scenario: Scenario, results: LoadTestResults, stopped: bool) -> Iterator[str]:
    """Yield the reasons why a run has failed. Rate limits and a slow node are results instead of failures."""
    refusals = ", ".join(_describe_rejection(refusal) for refusal in results.refusals if refusal.reason != RATE_LIMITED)
    if results.failed:
        yield f"{results.failed:,} clients could not join: {refusals or RATE_LIMITED}"
    elif refusals:
        yield f"refused: {refusals}"
    disconnected = sum(_unexpected_closes(scenario, results).values()) - (results.pauses.count if results.pauses else 0)
    if disconnected > 0:
        yield f"{disconnected:,} clients were disconnected, and had not come back by the end"
    if results.anew:
        yield f"of the clients that reconnected, {results.anew:,} had lost their sessions and joined again"
    if results.is_empty:
        if not results.refusals and not results.closes:
            yield "no client has joined"
        return
    for stage, load in zip(results.stages, scenario.stage, strict=True):
        if stage.lost and not is_rate_limited(stage, results) and not isinstance(load, MediaStage):
            yield f"{stage.name}: {stage.lost:,} deliveries or replies never arrived{_late_loss_advice(stage, results)}"
        if not stage.arrived and _expects_arrivals(scenario, results, load) and not stopped:
            yield f"{stage.name}: nothing arrived"


def _late_loss_advice(stage: StageResults, results: LoadTestResults) -> str:
    """Return advice for a loss so late that no request could follow and reveal a rate limit, or an empty string."""
    if results.closes or stage.limited_after is None or stage.limited_after < results.seconds - LIMIT_DETECTION_SECONDS:
        return ""
    return "; the run ended too soon to tell whether the node's rate limits dropped them: use a longer --duration"


def _expects_arrivals(scenario: Scenario, results: LoadTestResults, load: StageOptions) -> bool:
    """Return whether a stage had something to deliver during the measurement. At a low rate, no message may have been due."""
    if isinstance(load, CallsStage):
        return results.seconds > HEARTBEAT_SECONDS
    return not (scenario.is_storm or isinstance(load, IdleStage)) and (
        load.rate is None or load.rate * results.seconds >= 2
    )


def is_rate_limited(stage: StageResults, results: LoadTestResults) -> bool:
    """Return whether the node has said that it limits a stage. Lost messages alone can have other causes, such as a proxy."""
    return stage.limited_after is not None and any(refusal.reason == RATE_LIMITED for refusal in results.refusals)


def has_hit_limits(results: LoadTestResults) -> bool:
    """Return whether the node has refused or closed anything because of one of its settings."""
    return "4013" in results.closes or any(
        refusal.reason == RATE_LIMITED or limits_behind(refusal) for refusal in results.refusals
    )


def warnings_of(scenario: Scenario, results: LoadTestResults, stopped: bool, *, has_outage: bool = False) -> list[str]:
    """Return warnings about conditions that distort the results of a load test, most important first.

    After an outage of the node, late and missing messages say nothing about capacity or limits, and get no warnings.
    """
    warnings = ["the measurement was stopped early: the results cover the time until then"] if stopped else []
    if not has_outage:
        warnings += _load_generator_warnings(scenario, results)
        warnings += _rate_limit_warnings(scenario, results)
        warnings += _join_warnings(results)
    if closes := _unexpected_closes(scenario, results):
        warnings.append("connections ended: " + ", ".join(f"{count} with {code}" for code, count in closes.items()))
    if not has_outage:
        for stage, load in zip(results.stages, scenario.stage, strict=True):
            warnings += _stage_warnings(stage, load, has_all_clients=not closes and not results.failed)
    return warnings


def _unexpected_closes(scenario: Scenario, results: LoadTestResults) -> dict[str, int]:
    expected = {"4002"} if any(isinstance(stage, SlowReaderStage) for stage in scenario.stage) else set()
    return {code: count for code, count in results.closes.items() if code not in expected}


def _load_generator_warnings(scenario: Scenario, results: LoadTestResults) -> Iterator[str]:
    busy, waited = results.load_cpu_share, results.load_waited_share
    if busy is not None and busy >= BUSY_SHARE:
        yield (
            f"the load generator is the bottleneck: its thread used {busy:.0%} of a core, so rate and latency show "
            "its own limits; the server's CPU time per message is still valid. Use two cores by running two "
            "`palaver bench` at once"
        )
    if waited is not None and waited >= WAITING_SHARE:
        yield (
            f"the load generator was delayed: its thread waited {waited:.0%} of the time for a core that other "
            "processes used, perhaps the node, so rate and latency are those of a shared core; give each process "
            "its own core (taskset)"
        )
    for stage, load in zip(results.stages, scenario.stage, strict=True):
        due = (load.rate or 0.0) * results.seconds * (load.burst if isinstance(load, TrickleStage) else 1)
        late_ms = stage.lateness.p99 if stage.lateness else 0
        if stage.overdue > due * UNSENT_SHARE:
            yield (
                f"{stage.name}: the load generator did not keep up: it sent {stage.sent:,} of {due:,.0f} scheduled "
                f"messages, {stage.sent / (results.seconds or 1):,.0f} per second, and 1 % of them at least "
                f"{late_ms:,.0f} ms late"
            )
        elif late_ms >= LATE_MS:
            yield (
                f"{stage.name}: the load generator sent 1 % of the messages at least {late_ms:,.0f} ms "
                "late, which is included in the latencies"
            )


def _rate_limit_warnings(scenario: Scenario, results: LoadTestResults) -> Iterator[str]:
    retry_delays = {refusal.reason: refusal.after_ms for refusal in results.refusals}
    settings: list[str] = []
    for stage, load in zip(results.stages, scenario.stage, strict=True):
        if not is_rate_limited(stage, results):
            continue
        parts = []
        if stage.limited_per_second is not None:
            when = f"from {stage.limited_after:.1f} s on " if stage.limited_after else ""
            parts.append(f"{when}{stage.limited_per_second:,.0f} per second were accepted")
        if stage.refused:
            wait = retry_delays.get(RATE_LIMITED)
            parts.append(f"{stage.refused:,} were refused" + (f" (afterMs up to {wait})" if wait else ""))
        if stage.lost:
            parts.append(f"{stage.lost:,} deliveries dropped (refused notifications get no reply)")
        yield f"{stage.name}: the node's rate limits were hit: " + ", ".join(parts)
        settings += rate_limits_of(load)
    if closed := results.closes.get("4013"):
        yield f"the node closed {closed} connections with 4013, because they exceeded its limits of bytes or requests"
        settings += [name for load in scenario.stage for name in rate_limits_of(load)]
        if any(getattr(load, "bytes", 0) >= LARGE_BYTES for load in scenario.stage):
            settings += INCOMING_LIMITS
    if settings:
        yield (
            "these results show the limits of the node instead of its capacity: start the node with "
            f"{options_to_raise(settings)}; {LIMITS_HINT}"
        )


def _join_warnings(results: LoadTestResults) -> Iterator[str]:
    reasons = {refusal.reason: refusal for refusal in results.refusals if refusal.reason != RATE_LIMITED}
    if "token_invalid" in reasons:
        yield "the node does not know the key of the tokens: select its settings with --config, or its --state-dir"
    if any(BUSY_MARK in refusal.sample for refusal in reasons.values()):
        yield "the node was overloaded, and refused joins after they had waited: use fewer clients or a lower --rate"
    limits = [name for refusal in reasons.values() for name in limits_behind(refusal)]
    if any(reason.endswith(NO_LOCAL_PORT) for reason in reasons):
        yield (
            "the load generator has run out of local ports: widen net.ipv4.ip_local_port_range (sysctl), or run a part of "
            "the clients on a second machine"
        )
    if ABRUPT_CLOSES & reasons.keys():
        yield (
            "connections were closed without a reason, as by a proxy, or by a node above "
            "gateway.max_half_open_per_address"
        )
        limits += HALF_OPEN_LIMITS
    if limits:
        yield f"to admit more clients, start the node with {options_to_raise(limits)}"
    files = None if results.server is None else results.server.file_limit
    clients = results.sessions + results.failed
    if results.failed and files is not None and files < clients + SPARE_FILES:
        yield (
            f"the node can open {files:,} files, and each client needs one: start the node with a limit of "
            f"{clients + SPARE_FILES:,} (ulimit -Hn, LimitNOFILE of systemd)"
        )


def _describe_rejection(refusal: RejectionSummary) -> str:
    message = error_message(refusal.sample)
    return f"{refusal.reason} ({refusal.count}{f', {message}' if message else ''})"


def _stage_warnings(stage: StageResults, load: StageOptions, *, has_all_clients: bool) -> Iterator[str]:
    if stage.lost and isinstance(load, MediaStage):
        yield f"{stage.name}: {stage.lost:,} of {stage.lost + stage.arrived:,} frames did not arrive"
    if stage.arrived and stage.latency is None and isinstance(load, MediaStage):
        yield f"{stage.name}: the node encodes the video again (media.engine is aiortc), so latency and loss are unknown"
    if stage.cut:
        yield f"{stage.name}: {stage.cut:,} deliveries or replies were lost because the sender's connection ended"
    if not has_all_clients:  # messages from and to missing clients say nothing about the rate
        if missing := stage.undrained + stage.left_out:
            yield f"{stage.name}: {missing:,} messages were skipped or still missing, in a run that has lost clients"
        return
    if stage.undrained:
        why = "the rate exceeds the capacity of the node or of the load generator" if load.rate else "the node is slow"
        what = "joins" if isinstance(load, JoinsStage) else "deliveries or replies"
        yield f"{stage.name}: {stage.undrained:,} {what} were still missing when the measurement ended: {why}"
    if stage.left_out and isinstance(load, JoinsStage):
        yield (
            f"{stage.name}: {stage.left_out:,} joins were skipped, because all {load.clients} clients were busy: "
            "use more (--clients), unless the rate exceeds the capacity of the node"
        )
    elif stage.left_out:
        limited = ""
        if stage.limited_after is not None:
            limited = " (or the load generator first had to find out which messages the node had dropped)"
        yield (
            f"{stage.name}: {stage.left_out:,} messages were skipped, because too many were in flight: the rate is too "
            f"high{limited}"
        )
