"""Execution of a load test, with measurements of the server's resource usage."""

import resource
import time
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple, Protocol

import msgspec
from msgspec import Struct

from palaver.cli.bench.plan import Plan
from palaver.cli.bench.server_process import ServerProcess
from palaver.native import LoadRun

POLL_SECONDS: Final = 0.02
SAMPLE_SECONDS: Final = 0.1
ROUND_POLL_SECONDS: Final = 0.005
"""Interval for polling the load generator during a round, in seconds. A round only takes some tenths of a second."""
SPARE_FILES: Final = 64
"""Number of file descriptors that the load generator needs besides one per client."""

Buckets = list[tuple[int, int]]
"""Histogram: pairs of a duration in ns and its number of occurrences."""


class RunProgress(Struct, frozen=True):
    """Progress of a run. All counts are totals since its start."""

    phase: str
    ready: int
    failed: int
    sent: int
    arrived: int
    replies: int
    cycles: int
    others: int
    errors: int
    closed: int
    bytes_in: int
    bytes_out: int
    cpu: int
    """CPU time of the load generator's thread, in ns."""

    @property
    def messages(self) -> int:
        """Number of delivered messages plus completed joins. The server's CPU time is divided by this number."""
        return self.arrived + self.cycles


class StageReport(Struct, frozen=True):
    """Raw counters and latency histograms of one stage, from the native load generator."""

    name: str
    sent: int
    arrived: int
    in_time: int
    """Number of messages that arrived during the measurement, including those sent during the warm-up."""
    replies: int
    refused: int
    """Number of messages that the server rejected with an error."""
    lost: int
    """Number of deliveries and replies that never arrived although the server answered later messages."""
    undrained: int
    """Number of deliveries, replies and joins still in flight at the end of `PhaseDurations.drain`."""
    limited: tuple[int, int] | None
    """Onset of rate limiting, or None if the server has rejected and lost no message.

    A pair: the time of the first rejected or lost message in ns since the measurement began, and the deliveries since then.
    """
    overdue: int
    """Number of messages (or bursts) that a fixed-rate stage should have sent by the end of the measurement, but had not."""
    left_out: int
    """Number of messages that a fixed-rate stage skipped because too many were in flight."""
    latency: Buckets
    reply_latency: Buckets
    lateness: Buckets
    """Histogram of how long after their scheduled time a fixed-rate stage sent its messages."""
    cut: int = 0
    """Number of deliveries and replies that were lost because the sender was disconnected."""


class LoadGeneratorReport(Struct, frozen=True):
    """Result of the native load generator. Durations are in ns."""

    stages: list[StageReport]
    ready: int
    failed: int
    ready_after: Buckets
    ready_since_start: Buckets
    settled: int
    errors: list[tuple[str, int, str, int | None]]
    """Errors: reason, number of occurrences, first message, and longest requested delay before a retry in ms."""
    closes: list[tuple[int, int]]
    moves: list[tuple[str, int]]
    """Redirects of connecting clients, as pairs of the target URL and the number of clients."""
    others: int
    measured: int
    cpu: int
    """CPU time of the load generator's thread during the measurement."""
    waited: int
    """Time that the load generator's thread was runnable but had no core during the measurement, in ns."""
    entry: int
    """Time from the start of the run until every client had joined or was rejected, in ns."""
    entry_cpu: int
    entry_waited: int
    stopped: bool
    pauses: Buckets = []
    """Histogram of the time that unexpectedly disconnected clients took to reconnect."""
    anew: int = 0
    """Number of reconnecting clients that had lost their session and joined again."""


class ServerSample(NamedTuple):
    """Snapshot of the server's CPU time (seconds) and memory (bytes), with the number of messages so far."""

    time: float
    cpu: float
    memory: int
    messages: int
    received_bytes: int = 0
    """Number of bytes that all clients have received so far."""


class RunMeasurement(NamedTuple):
    """Raw result of a run: the load generator's report and samples of the server's resource usage."""

    report: LoadGeneratorReport
    before: ServerSample | None
    """Server sample before the first connection. None if the server's process is unknown."""
    settled: ServerSample | None
    """Server sample after all clients had joined and the join events had been delivered."""
    first: ServerSample | None
    last: ServerSample | None
    """Server sample at the end of the measurement; `first` is the sample at its start."""
    peak_memory: int
    ended_pids: tuple[int, ...] = ()
    """Processes of the server that have ended during the run."""


class LoadGenerator(Protocol):
    """Running clients of a load test. `palaver.native.LoadRun` documents the methods."""

    def progress(self) -> dict[str, Any]: ...
    def stop(self) -> None: ...
    def is_finished(self) -> bool: ...
    def finish(self) -> dict[str, Any]: ...


class ObservedRun:
    """Load generator whose server is sampled. Iterate over `watch` until it ends, then call `finish`.

    `start` starts the load generator, after the first sample.
    """

    def __init__(self, start: Callable[[], LoadGenerator], server: ServerProcess | None) -> None:
        self._server = server
        self._before = self._sample(None)
        self._settled: ServerSample | None = None
        self._first: ServerSample | None = None
        self._last: ServerSample | None = None
        self._has_final_sample = False
        self._peak = self._before.memory if self._before else 0
        self._run = start()

    def watch(self) -> Iterator[RunProgress]:
        """Yield the progress every 20 ms until the end of the run."""
        while not self._run.is_finished():
            progress = self._progress()
            self._sample_if_due(progress)
            yield progress
            time.sleep(POLL_SECONDS)
        self._sample_if_due(self._progress())

    def stop(self) -> None:
        """End the run early and keep its results. A second call ends the run immediately."""
        self._run.stop()

    def finish(self) -> RunMeasurement:
        """Return the result. Raises OSError if the system does not provide enough resources for the load."""
        return self._measurement(self._run.finish())

    def _progress(self) -> RunProgress:
        return msgspec.convert(self._run.progress(), RunProgress)

    def _measurement(self, native_report: dict[str, Any]) -> RunMeasurement:
        report = msgspec.convert(native_report, LoadGeneratorReport)
        ended_pids = () if self._server is None else tuple(self._server.ended_pids())
        return RunMeasurement(report, self._before, self._settled, self._first, self._last, self._peak, ended_pids)

    def _sample_if_due(self, progress: RunProgress) -> None:
        """Sample the server: once when all clients are ready, every 0.1 s during the measurement, and once afterwards."""
        phase = progress.phase
        has_ended = phase in ("draining", "closing", "done")
        due = self._last is None or time.monotonic() - self._last.time >= SAMPLE_SECONDS
        is_needed = self._settled is None or has_ended or (phase == "measuring" and due)
        if phase in ("connecting", "settling") or self._has_final_sample or not is_needed:
            return
        sample = self._sample(progress)
        if sample is None:
            return
        self._peak = max(self._peak, sample.memory)
        self._settled = self._settled or sample
        if phase == "measuring" or has_ended:
            self._first, self._last = self._first or (self._settled if has_ended else sample), sample
        self._has_final_sample = has_ended

    def _sample(self, progress: RunProgress | None) -> ServerSample | None:
        if self._server is None:
            return None
        cpu, memory = self._server.cpu_seconds(), self._server.memory()
        if cpu is None or memory is None:
            return None
        counts = (0, 0) if progress is None else (progress.messages, progress.bytes_in)
        return ServerSample(time.monotonic(), cpu, memory, *counts)


class LoadTestRun(ObservedRun):
    """Run of a plan on the native load generator, in one piece or in rounds."""

    _run: LoadRun

    def __init__(self, plan: Plan, server: ServerProcess | None) -> None:
        raise_file_limit(len(plan.clients) + SPARE_FILES)
        self._has_churn = any(stage.churn for stage in plan.stages)
        super().__init__(lambda: LoadRun(plan), server)

    def wait_until_ready(self) -> None:
        """Wait until all clients have joined, before the first `run_round`. Raises OSError if a client was rejected."""
        while (progress := self._progress()).phase in ("connecting", "settling"):
            time.sleep(POLL_SECONDS)
        if progress.failed or self._run.is_finished():
            self.stop()
            raise OSError(f"{progress.failed} clients could not join: {self.finish().report.errors}")
        self._settled = self._sample(progress)

    def run_round(self) -> RunMeasurement:
        """Run one more warm-up, measurement and drain (`PhaseDurations.rounds`), and return the results of that round.

        The server's resource usage is sampled at the start of the measurement and at the end of the round. If polling misses the
        start, a sample from before the round is used, so that messages always arrive between the two samples. Rounds of joins
        always use that earlier sample, because the joins in flight are a large part of a short round.
        """
        self._first = self._sample(self._progress())
        self._run.go()
        has_first_sample = self._has_churn
        while (round_result := self._run.take_round()) is None:
            progress = self._progress()
            if progress.phase == "measuring" and not has_first_sample:
                has_first_sample, self._first = True, self._sample(progress)
            elif progress.phase == "done":
                raise OSError("the run ended inside a round")
            time.sleep(ROUND_POLL_SECONDS)
        self._last = self._sample(self._progress())
        return self._measurement(round_result)


def raise_file_limit(needed: int) -> None:
    """Raise the limit for open files of this process. Raises OSError if the hard limit is lower."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft >= needed or soft == resource.RLIM_INFINITY:
        return
    if hard != resource.RLIM_INFINITY and hard < needed:
        raise OSError(f"{needed} open files are needed and {hard} allowed: raise the hard limit (ulimit -Hn)")
    resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))
