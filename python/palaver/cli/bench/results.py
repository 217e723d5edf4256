"""Results of a load test: latencies, rates, CPU time and memory, in the format of `palaver bench --json`."""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from palaver.cli.bench.load_test import Buckets, RunMeasurement, ServerSample, StageReport
from palaver.cli.bench.result_warnings import errors_of, warnings_of
from palaver.cli.bench.scenario import CallsStage, JoinsStage, Scenario, SlowReaderStage, StageOptions, TrickleStage
from palaver.cli.bench.server_process import ServerProcess

MIN_RATE_SECONDS: Final = 0.2
"""Shortest period over which `limited_per_second` is calculated, in seconds."""
CURVE_PERCENTILES: Final = (0, 10, 25, 50, 75, 90, 95, 99, 99.5, 99.9, 99.95, 99.99, 100)


class LatencyDistribution(Struct, frozen=True, rename="camel"):
    """Mean and percentiles of latencies, in milliseconds."""

    count: int
    mean: float
    p50: float
    p90: float
    p99: float
    p999: float
    max: float
    curve: list[tuple[float, float]]
    """Pairs of a percentile and its latency in milliseconds."""


class StageResults(Struct, frozen=True, rename="camel"):
    """Results of one stage. `StageReport` explains the fields of the same name."""

    name: str
    sent: int
    arrived: int
    replies: int
    refused: int
    lost: int
    undrained: int
    left_out: int
    overdue: int
    """Number of overdue messages, with each message of a burst counted."""
    per_second: float
    """Throughput during the measurement: delivered messages per second, or successful joins per second."""
    latency: LatencyDistribution | None
    reply_latency: LatencyDistribution | None
    lateness: LatencyDistribution | None
    limited_after: float | None
    """Seconds from the start of the measurement until the node first rejected or dropped a message; None if it never did."""
    limited_per_second: float | None
    """Messages per second that arrived after the node had first rejected or dropped a message."""
    cut: int = 0


class ServerUsage(Struct, frozen=True, rename="camel"):
    pids: list[int]
    cpu_share: float | None
    """Average number of cores that the server's processes used during the measurement (in a join storm, until all joined)."""
    cpu_micros_per_message: float | None
    memory_before: int
    memory_after: int
    memory_peak: int
    memory_per_session: float | None
    """Growth of the server's resident memory per joined session, in bytes."""
    file_limit: int | None = None
    """Maximum number of open files per process."""
    cpu_micros_per_join: float | None = None
    """CPU time until all clients that stay had joined, divided by their number. None if there are none."""
    bytes_per_join: float | None = None
    """Bytes that all clients had received by the end of the setup, divided by the number of clients."""
    cpu_micros_per_person_second: float | None = None
    """CPU time for each person who stays in a call for a second. None unless all stages are calls."""


class RejectionSummary(Struct, frozen=True, rename="camel"):
    reason: str
    count: int
    sample: str
    after_ms: int | None = None
    """Longest delay before a retry that the node has requested, in ms."""


class LoadTestResults(Struct, frozen=True, rename="camel"):
    scenario: str
    url: str
    seconds: float
    sessions: int
    failed: int
    stages: list[StageResults]
    entering: LatencyDistribution | None
    """Time from the start of connecting until the join reply, for clients that stay for the whole test."""
    entering_since_start: LatencyDistribution | None
    settled_ms: float
    """Time until all clients had joined and all join events had been delivered, in ms."""
    server: ServerUsage | None
    load_cpu_share: float | None
    """Fraction of a core that the load generator's thread used during the measurement (in a join storm, until all joined)."""
    load_waited_share: float | None
    """Fraction of the measurement in which the load generator's thread waited for a core."""
    refusals: list[RejectionSummary]
    closes: dict[str, int]
    """Number of connections that the server closed unexpectedly, by close code."""
    redirects: dict[str, int]
    """Number of clients that were redirected during their join (4001), by URL of the worker."""
    notes: list[str]
    """Warnings about conditions that distort the results, such as an overloaded load generator."""
    pauses: LatencyDistribution | None = None
    """Time that unexpectedly disconnected clients took to reconnect."""
    anew: int = 0
    """Number of reconnecting clients that had lost their session and joined as new participants."""
    errors: list[str] = []
    """Reasons why the run has failed, the most fundamental first. Empty for a successful run."""
    has_outage: bool = False
    """Whether a process of the node has ended, or an address no longer accepted clients after the run."""

    @property
    def is_empty(self) -> bool:
        """Whether no client was admitted, so that there are no results."""
        return not self.sessions and not any(stage.arrived for stage in self.stages)


def results_of(
    name: str,
    url: str,
    scenario: Scenario,
    measurement: RunMeasurement,
    pids: Sequence[int],
    outages: Sequence[str] = (),
) -> LoadTestResults:
    """Return all results of a measurement. `pids` are the processes of the node, if known.

    `outages` are sentences about addresses that no longer accepted clients after the run.
    """
    report = measurement.report
    seconds = report.measured / 1e9
    cpu, waited, time = report.cpu, report.waited, report.measured
    if scenario.is_storm:
        cpu, waited, time = report.entry_cpu, report.entry_waited, report.entry
    results = LoadTestResults(
        scenario=name,
        url=url,
        seconds=seconds,
        sessions=report.ready,
        failed=report.failed,
        stages=[
            _stage_results(stage, options, seconds)
            for stage, options in zip(report.stages, scenario.stage, strict=True)
        ],
        entering=latency_of(report.ready_after),
        entering_since_start=latency_of(report.ready_since_start),
        settled_ms=report.settled / 1e6,
        server=server_usage(scenario, measurement, pids) if pids else None,
        load_cpu_share=cpu / time if time else None,
        load_waited_share=waited / time if time else None,
        refusals=[RejectionSummary(*error) for error in report.errors],
        closes={str(code): count for code, count in report.closes},
        pauses=latency_of(report.pauses),
        anew=report.anew,
        redirects=dict(report.moves),
        notes=[],
    )
    outages = [f"process {pid} of the node has ended during the run" for pid in measurement.ended_pids] or outages
    return replace(
        results,
        notes=warnings_of(scenario, results, report.stopped, has_outage=bool(outages)),
        errors=[*outages, *errors_of(scenario, results, report.stopped)],
        has_outage=bool(outages),
    )


def _stage_results(stage: StageReport, options: StageOptions, seconds: float) -> StageResults:
    limited_after = limited_rate = None
    if stage.limited is not None:
        onset_ns, deliveries = stage.limited
        limited_after = onset_ns / 1e9
        if seconds - limited_after >= MIN_RATE_SECONDS:
            limited_rate = deliveries / (seconds - limited_after)
    return StageResults(
        name=stage.name,
        sent=stage.sent,
        arrived=stage.arrived,
        replies=stage.replies,
        refused=stage.refused,
        lost=stage.lost,
        cut=stage.cut,
        undrained=stage.undrained,
        left_out=stage.left_out,
        overdue=stage.overdue * (options.burst if isinstance(options, TrickleStage) else 1),
        per_second=stage.in_time / seconds if seconds else 0.0,
        latency=latency_of(stage.latency),
        reply_latency=latency_of(stage.reply_latency),
        lateness=latency_of(stage.lateness),
        limited_after=limited_after,
        limited_per_second=limited_rate,
    )


def latency_of(buckets: Buckets) -> LatencyDistribution | None:
    """Return the percentiles of a histogram, or None if it is empty."""
    count = sum(occurrences for _, occurrences in buckets)
    if not count:
        return None

    def at(percentile: float) -> float:
        rank, seen = max(1.0, count * percentile / 100), 0
        for value, occurrences in buckets:
            seen += occurrences
            if seen >= rank - 1e-9:
                return value / 1e6
        return buckets[-1][0] / 1e6

    mean = sum(value * occurrences for value, occurrences in buckets) / count / 1e6
    curve = [(percentile, at(percentile)) for percentile in CURVE_PERCENTILES]
    return LatencyDistribution(count, mean, at(50), at(90), at(99), at(99.9), buckets[-1][0] / 1e6, curve)


def server_usage(scenario: Scenario, measurement: RunMeasurement, pids: Sequence[int]) -> ServerUsage | None:
    """Return the resource usage of the server, or None if it could not be measured."""
    before, first, last = measurement.before, measurement.first, measurement.last
    if scenario.is_storm:
        first, last = before, measurement.settled
    if before is None or first is None or last is None or measurement.ended_pids:
        return None
    wall, cpu = last.time - first.time, last.cpu - first.cpu
    messages = measurement.report.ready if scenario.is_storm else last.messages - first.messages
    settled, joins = measurement.settled, measurement.report.ready
    has_only_calls = all(isinstance(stage, CallsStage) for stage in scenario.stage)
    person_seconds = joins * wall if has_only_calls and measurement.report.measured else 0
    return ServerUsage(
        pids=list(pids),
        cpu_share=cpu / wall if wall > 0 else None,
        cpu_micros_per_message=cpu / messages * 1e6 if messages > 0 else None,
        memory_before=before.memory,
        memory_after=last.memory,
        memory_peak=measurement.peak_memory,
        memory_per_session=_memory_per_session(scenario, measurement, before, last),
        file_limit=ServerProcess(*pids).file_limit(),
        cpu_micros_per_join=(settled.cpu - before.cpu) / joins * 1e6 if settled and joins else None,
        cpu_micros_per_person_second=cpu / person_seconds * 1e6 if person_seconds else None,
        bytes_per_join=settled.received_bytes / joins if settled and settled.received_bytes and joins else None,
    )


def _memory_per_session(
    scenario: Scenario, measurement: RunMeasurement, before: ServerSample, last: ServerSample
) -> float | None:
    """Return the server's memory growth per session in bytes, or None for a scenario with repeated joins.

    In a test of clients that never read their socket, return the growth up to the peak, per such client.
    """
    stages = scenario.stage
    if len(stages) == 1 and isinstance(stages[0], SlowReaderStage):
        settled = measurement.settled or before
        return (measurement.peak_memory - settled.memory) / stages[0].slow
    if any(isinstance(stage, JoinsStage) for stage in stages) or not measurement.report.ready:
        return None
    return (last.memory - before.memory) / measurement.report.ready
