"""People in calls at one node, from as many load generators as the limit of open files requires."""

import multiprocessing
import time
from collections.abc import Callable
from contextlib import ExitStack
from multiprocessing.managers import BaseManager
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from benches.common.loaded_node import LoadedNode
from benches.program import WorkMissing
from palaver.cli.bench.load_test import SPARE_FILES, LoadGeneratorReport, raise_file_limit
from palaver.cli.bench.plan import PhaseDurations, Plan
from palaver.cli.bench.scenario import CallsStage, Scenario
from palaver.native import LoadRun

PEOPLE_PER_GENERATOR: Final = 18_000
"""Maximum number of clients in one process. Containers often allow only 20,000 open files."""
PEOPLE_PER_ADDRESS: Final = 4_000
"""Number of clients with one source address. The kernel's search for a free port slows down with more."""
IN_FLIGHT: Final = 64
"""Number of joins and setups in flight."""
POLL_SECONDS: Final = 0.1


class GeneratorProcess(BaseManager):
    """Process with a load generator, whose methods are called through a proxy."""

    load_run: Callable[[Plan], LoadRun]


def _start_run(plan: Plan) -> LoadRun:
    raise_file_limit(len(plan.clients) + SPARE_FILES)
    return LoadRun(plan)


GeneratorProcess.register("load_run", _start_run)


class CallLoad:
    """Calls that run from `join` until `leave`. Each `measure` observes them for `seconds`.

    `other_hosts` are the addresses of further nodes with the same port, over which the people are spread.
    """

    def __init__(
        self, stack: ExitStack, node: LoadedNode, calls: CallsStage, seconds: float, other_hosts: tuple[str, ...] = ()
    ) -> None:
        self.people = 0
        """Number of people who have been prepared."""
        self._stack, self._node, self._calls = stack, node, calls
        self._other_hosts = other_hosts
        self._timing = PhaseDurations(connect=900, settle=0, warm_up=0, measure=seconds, drain=15, rounds=True)
        self._runs: list[LoadRun] = []
        self._plans: list[tuple[GeneratorProcess, Plan]] = []

    def prepare(self, people: int) -> None:
        """Sign the tokens of further people, and start the processes from which they will join."""
        total = self.people + people
        for first in range(self.people, total, PEOPLE_PER_GENERATOR):
            share = replace(self._calls, sessions=min(PEOPLE_PER_GENERATOR, total - first))
            plan = self._node.plan(Scenario([share], connecting=IN_FLIGHT), self._timing)
            clients = tuple(
                replace(client, source=f"127.0.1.{1 + index // PEOPLE_PER_ADDRESS}")
                for index, client in enumerate(plan.clients, first)
            )
            process = self._stack.enter_context(GeneratorProcess(ctx=multiprocessing.get_context("spawn")))
            self._plans.append((process, replace(plan, clients=clients, other_hosts=self._other_hosts)))
        self.people = total

    def join(self) -> None:
        """Let the prepared people join and negotiate, one generator after the other. Raise WorkMissing if somebody cannot."""
        while self._plans:
            process, plan = self._plans.pop(0)
            self._runs.append(run := process.load_run(plan))
            while run.progress()["phase"] in ("connecting", "settling") and not run.is_finished():
                time.sleep(POLL_SECONDS)
            if failed := self.count("failed"):
                ready = self.count("ready")
                run.stop()
                raise WorkMissing(f"{failed:,} people could not join {ready:,} others: {run.finish()['errors']}")

    def count(self, field: str) -> int:
        """Return the sum of a field of `RunProgress` over all generators."""
        return sum(run.progress()[field] for run in self._runs)

    def measure(self) -> list[LoadGeneratorReport]:
        """Return the report of each generator. Errors, closes and pauses are totals since the start."""
        for run in self._runs:
            run.go()
        return [msgspec.convert(_wait_for_round(run), LoadGeneratorReport) for run in self._runs]

    def leave(self) -> None:
        for run in self._runs:
            run.stop()
        for run in self._runs:
            run.finish()


def _wait_for_round(run: LoadRun) -> dict[str, Any]:
    while (report := run.take_round()) is None:
        if run.is_finished():
            raise WorkMissing(f"a load generator has ended during a measurement: {run.finish()['errors']}")
        time.sleep(POLL_SECONDS)
    return report
