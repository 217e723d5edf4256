"""Palaver node under load, with all features enabled, for the benchmarks."""

import os
import secrets
import ssl
import sys
from collections.abc import Collection, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from msgspec.structs import replace

from benches.common.gateway_tls import issue_certificate
from benches.common.page import ROOT
from benches.common.server import PEERS, SERVER_CORE, STOP_SECONDS
from benches.common.tuned_paths import read_totals, require_tuned_paths
from benches.program import WorkMissing
from harness.processes.process import NodeProcess
from palaver.cli.bench.command import token_maker
from palaver.cli.bench.load_test import LoadTestRun, RunMeasurement
from palaver.cli.bench.plan import PhaseDurations, Plan
from palaver.cli.bench.plan_builder import JOIN_TOKENS, build_plan
from palaver.cli.bench.result_warnings import UNSENT_SHARE
from palaver.cli.bench.results import LoadTestResults, results_of
from palaver.cli.bench.scenario import Scenario
from palaver.cli.bench.server_process import ServerProcess
from palaver.cli.bench.target import parse_target

CONFIG = ROOT / "benches" / "gateway.toml"
LOG = PEERS / "palaver.log"
PROGRAM = Path(sys.executable).with_name("palaver")
ADMIN_TOKEN = secrets.token_hex(24)
ADMIN_API = ("--set", f"http.admin_token={ADMIN_TOKEN}")
"""Flags that enable the admin API, as operators do. The API needs the event journal, which adds to the cost of every join."""


class LoadedNode:
    """New node with additional flags, which ends with the stack and logs to a file at level INFO.

    With `tls`, the gateway terminates TLS. `program` is the command `palaver` of this or another checkout.
    """

    def __init__(
        self,
        stack: ExitStack,
        *flags: str,
        log: Path = LOG,
        cores: Collection[int] = (SERVER_CORE,),
        tls: bool = False,
        program: Path = PROGRAM,
    ) -> None:
        self._trust = None
        self.client_tls: ssl.SSLContext | None = None
        if tls:
            certificate = issue_certificate(stack)
            self._trust, flags = certificate.trust, (*certificate.flags, *flags)
            self.client_tls = ssl.create_default_context(cadata=certificate.authority.decode())
        state = stack.enter_context(TemporaryDirectory(prefix="palaver-"))
        own = ("--port", "0", "--json", "--state-dir", state, "--set", "log.level=info")
        command = (program, "serve", "--config", CONFIG, *own, *ADMIN_API, *flags)
        PEERS.mkdir(parents=True, exist_ok=True)
        node = NodeProcess(command, environment=os.environ, log=log, cores=cores, stop_seconds=STOP_SECONDS)
        stack.enter_context(node)
        self.where: dict[str, str] = node.where
        self.url = node.url
        self.pid = node.process.pid
        self.token = token_maker(CONFIG, None, None)
        self.side_ports = node.side_ports if program == PROGRAM else []
        """Side port of each process. Empty for another checkout, whose nodes may lack the counters of tuned paths."""
        self._runs = 0

    def require_tuned_paths(self, *methods: str) -> None:
        """Raise WorkMissing unless workers have steered their sockets, and these methods have taken the fast path."""
        check_tuned_paths(self.side_ports, methods, has_workers="workers" in self.where)

    def plan(self, scenario: Scenario, timing: PhaseDurations | None = None, join_tokens: int = JOIN_TOKENS) -> Plan:
        """Return the plan of a scenario for this node, with identities and rooms that no earlier plan has used."""
        self._runs += 1
        target = parse_target(self.url.replace("wss:", "ws:"))._replace(tls=self._trust)
        plan = build_plan(scenario, target, self.token, f"b{self._runs}", join_tokens)
        return plan if timing is None else replace(plan, timing=timing)

    def measure(
        self, name: str, scenario: Scenario, *, is_strict: bool = True
    ) -> tuple[LoadTestResults, RunMeasurement]:
        """Run a scenario to its end. Raise WorkMissing as `require_delivery` does."""
        measured = run_to_end(LoadTestRun(self.plan(scenario), ServerProcess(self.pid)))
        figures = results_of(name, self.url, scenario, measured, [self.pid])
        return require_delivery(figures, is_strict=is_strict), measured


def require_delivery(results: LoadTestResults, *, is_strict: bool = True) -> LoadTestResults:
    """Print the warnings of a load test, and return its results. Raise WorkMissing if work was refused or lost.

    A strict check also fails if the node or the load generator did not keep up with the scenario's rates.
    """
    for note in results.notes:
        print_progress(f"  note of {results.scenario}: {note}")
    losses = [*results.errors, *(f"{refusal.count:,} × {refusal.reason}" for refusal in results.refusals)]
    for stage in results.stages if is_strict else ():
        if missing := stage.cut + stage.undrained:
            losses.append(f"{missing:,} messages of {stage.name} missing")
        if (unsent := stage.left_out + stage.overdue) > UNSENT_SHARE * max(stage.sent, stage.arrived):
            losses.append(f"{unsent:,} messages of {stage.name} not sent")
    if losses:
        raise WorkMissing(f"{results.scenario}: {'; '.join(losses)}")
    return results


def check_tuned_paths(side_ports: Sequence[str], methods: Sequence[str], *, has_workers: bool) -> None:
    """Print the shares of the tuned paths at these processes, if there are any. Raise WorkMissing if a share is too low."""
    if side_ports and (shares := require_tuned_paths(read_totals(side_ports), methods, has_workers=has_workers)):
        print_progress(f"  {shares}")


def print_progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def run_to_end(runner: LoadTestRun) -> RunMeasurement:
    for _ in runner.watch():
        pass
    return runner.finish()
