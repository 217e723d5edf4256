"""Load tests against one node, from the scenario to results that say what went wrong."""

import secrets
import time
from collections.abc import Callable, Sequence
from typing import Final

from msgspec.structs import replace

from palaver.cli.bench.load_test import LoadGeneratorReport, LoadTestRun, ObservedRun, RunProgress
from palaver.cli.bench.plan_builder import NodeUnderTest, TokenMaker, build_plan
from palaver.cli.bench.results import LoadTestResults, results_of
from palaver.cli.bench.scenario import MediaStage, Scenario
from palaver.cli.bench.server_process import ServerProcess, ServerProcessError, find_node, select_node
from palaver.cli.bench.target import find_outages

GOODBYE_SECONDS: Final = 3.0
"""Time that the clients of a stopped run have to leave, in seconds. `docker stop` kills a process 10 s after SIGTERM."""


class Benchmark:
    """Runner of scenarios against a target that `check_reachable` has returned.

    `pids` are the processes of the node; without any, the node is found by its port. Raises ServerProcessError for a wrong pid.
    """

    def __init__(self, name: str, url: str, target: NodeUnderTest, token: TokenMaker, pids: Sequence[int] = ()) -> None:
        self._name, self._url, self._target, self._token = name, url, target, token
        self._stop_times: list[float] = []
        self._server: ServerProcess | None = None
        self._notes = [f"an address of the name gets no load: {problem}" for problem in target.skipped]
        if pids:
            self._server, warnings = select_node(pids)
            self._notes += warnings
        else:
            try:
                self._server = find_node(target.hosts, target.port)
            except ServerProcessError as error:
                self._notes.append(f"the node's CPU and memory were not measured: {error}")

    @property
    def is_stopped(self) -> bool:
        return bool(self._stop_times)

    def stop(self) -> None:
        """End the run early and keep its results. A second call skips the goodbyes. Safe in a signal handler."""
        self._stop_times.append(time.monotonic())

    def run(
        self, scenario: Scenario, on_progress: Callable[[RunProgress], None] = lambda progress: None
    ) -> LoadTestResults:
        """Run a scenario with new rooms and identities. Raises OSError if the system lacks resources for the load."""
        run = self._start(scenario)
        stops_sent = 0
        for progress in run.watch():
            on_progress(progress)
            if stops_sent < self._urgency():
                run.stop()
                stops_sent += 1
        measurement = run.finish()
        needs_check = not measurement.ended_pids and _has_losses(measurement.report)
        outages = find_outages(self._target) if needs_check else []
        pids = () if self._server is None else self._server.pids
        results = results_of(self._name, self._url, scenario, measurement, pids, outages)
        notes = [*results.notes, *self._notes]
        if self._target.other_hosts and isinstance(scenario.stage[0], MediaStage):
            notes.append("clients with media connect to one address of the name: run one `palaver bench` for each node")
        return replace(results, notes=notes)

    def _start(self, scenario: Scenario) -> ObservedRun:
        prefix = f"bench-{secrets.token_hex(3)}"
        if not isinstance(scenario.stage[0], MediaStage):
            return LoadTestRun(build_plan(scenario, self._target, self._token, prefix), self._server)
        from palaver.cli.bench.media_load import MediaLoad  # imports aiortc, which an installation may lack

        return ObservedRun(lambda: MediaLoad(scenario, self._url, self._target, self._token, prefix), self._server)

    def _urgency(self) -> int:
        """Return 0 while the run continues, 1 while its clients leave, and 2 if the run has to end immediately."""
        if not self._stop_times:
            return 0
        return 2 if len(self._stop_times) > 1 or time.monotonic() > self._stop_times[0] + GOODBYE_SECONDS else 1


def _has_losses(report: LoadGeneratorReport) -> bool:
    """Return whether a run has lost clients, or ended while messages were missing."""
    has_missing = any(
        stage.lost or stage.cut or stage.undrained or stage.sent > stage.arrived for stage in report.stages
    )
    return bool(report.errors or report.closes or has_missing)
