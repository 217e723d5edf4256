"""Comparison of servers in alternating bursts: the cost of a message for each, and the certainty of the ratio.

Both servers keep running with all clients connected. A pair is a burst of some tenths of a second on each server, back to back,
in alternating order. So a condition of the machine that lasts longer than a second
(clock rate, other virtual machines, caches) affects both figures. A pair is ignored if other processes used more than
`MAX_FOREIGN_SHARE` of a core. More than two servers take turns in rounds, and any two bursts of a round form a pair.

Some conditions last as long as a process, such as its memory layout and the result of a just-in-time compiler. So all servers
are restarted several times (Kalibera and Jones, "Rigorous benchmarking in reasonable time", 2013, § 4).
"""

import contextlib
import os
import time
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple, Protocol

from benches.common.ratio import Ratio
from benches.program import WorkMissing
from palaver.cli.bench.load_test import LoadGeneratorReport, LoadTestRun, RunMeasurement
from palaver.cli.bench.plan import PhaseDurations
from palaver.cli.bench.plan_builder import JOIN_TOKENS

LOAD_CORE = max(os.sched_getaffinity(0))
"""Core of the clients. The servers have another one, unless there is only one."""
MIN_QUIET_PAIRS = 12
"""Number of quiet pairs below which a row is marked as noisy."""
EXTRA_PAIRS = 3
"""Number of additional pairs per start of the servers, to replace pairs that were not quiet."""
MAX_FOREIGN_SHARE = 0.10
"""Limit of the processor time that other processes use during a quiet pair, as a share of one core.

The kernel counts in ticks of 10 ms, so a quiet machine already shows some hundredths.
"""
TIMING = PhaseDurations(connect=60, settle=0.1, warm_up=0.08, measure=0.2, drain=10.0, rounds=True)
"""Phases of a burst. The drain ends with the last message in flight, and only takes long on a busy machine."""


class Effort(NamedTuple):
    """Number of measurements for each ratio."""

    starts: int = 5
    """Number of starts of all servers."""
    pairs: int = 4
    """Number of quiet pairs per start."""
    warm_up: int = 5
    """Number of ignored pairs after each start, while just-in-time compilers (V8) are still at work."""
    needs_quiet: bool = True
    """Whether a pair is measured again if other processes were busy."""
    join_tokens: int = JOIN_TOKENS
    """Number of tokens for repeated joins. Signing them takes seconds, but with fewer the node finds them in its cache."""
    is_strict: bool = True
    """Whether a burst fails if a part of its work was refused or lost. An overloaded debug build may refuse joins."""


FULL: Final = Effort()
QUICK: Final = Effort(starts=1, pairs=1, warm_up=0, needs_quiet=False, join_tokens=1, is_strict=False)
"""Effort of `--quick`."""


class Burst(NamedTuple):
    cost: float
    """Processor time of the server, all threads, for each message that arrived, in microseconds."""
    rate: float
    """Number of messages that arrived per second."""
    foreign: float
    """Processor time that other processes used, as a share of one core."""
    load: float
    """Share of its core that the load thread used."""
    received_bytes: float = 0.0
    """Number of bytes that all clients received for each message."""

    @property
    def quiet(self) -> bool:
        return self.foreign <= MAX_FOREIGN_SHARE


class Pair(NamedTuple):
    ours: Burst
    theirs: Burst

    @property
    def ratio(self) -> float:
        """Ratio between palaver's processor time per message and that of the other server."""
        return self.ours.cost / self.theirs.cost

    @property
    def quiet(self) -> bool:
        return self.ours.quiet and self.theirs.quiet


class Outcome(NamedTuple):
    """All pairs of a row, and the figures calculated from the pairs."""

    pairs: list[Pair]

    @property
    def counted(self) -> list[Pair]:
        """Quiet pairs, or all pairs if too few were quiet."""
        quiet = [pair for pair in self.pairs if pair.quiet]
        return quiet if len(quiet) >= MIN_QUIET_PAIRS else self.pairs

    @property
    def noisy(self) -> bool:
        """Whether too few pairs were quiet."""
        return sum(pair.quiet for pair in self.pairs) < MIN_QUIET_PAIRS

    @property
    def ratio(self) -> Ratio:
        return Ratio([pair.ours.cost for pair in self.counted], [pair.theirs.cost for pair in self.counted])

    @property
    def ours(self) -> float:
        return median(self.ratio.ours)

    @property
    def theirs(self) -> float:
        return median(self.ratio.baseline)


def other_processes_ticks(known: Collection[int]) -> dict[int, int]:
    """Return the ticks of processor time that all processes except `known` have used so far, by process ID.

    The key 0 stands for the time that the host took from this virtual machine (proc_pid_stat(5), proc_stat(5)).

    Ticks of ended children are not added to those of their parents, because the kernel adds all of them at the moment when the
    parent waits for the child. So a process that starts and ends during a burst is missed, but no quiet burst looks busy.
    Time that is neither idle nor used by a process is ignored, because a core that wakes up often spends a tenth of its time this
    way. Processes of other containers are invisible.
    """
    ticks = {0: int(Path("/proc/stat").read_text().split()[8])}
    for process in os.scandir("/proc"):
        if process.name.isdigit() and int(process.name) not in known:
            with contextlib.suppress(OSError):  # the process has ended
                after_its_name = Path(process.path, "stat").read_text().rpartition(")")[2].split()
                ticks[int(process.name)] = sum(map(int, after_its_name[11:13]))
    return ticks


def foreign_share(known: Collection[int], before: dict[int, int], began: float) -> float:
    """Return the share of a core that other processes have used since `began`, when `other_processes_ticks` returned `before`."""
    ticks = sum(max(0, after - before.get(pid, 0)) for pid, after in other_processes_ticks(known).items())
    return ticks / os.sysconf("SC_CLK_TCK") / (time.monotonic() - began)


class BurstSource(Protocol):
    def burst(self, *, is_strict: bool = True) -> tuple[Burst, RunMeasurement | None]:
        """Load the server briefly. Return the cost, and the report of the native load generator if that made the load.

        Raise WorkMissing if work was refused or lost. Without `is_strict`, a part of the work suffices.
        """


def describe_losses(report: LoadGeneratorReport) -> str:
    """Return what was refused, closed or not delivered, or an empty string if all work has arrived."""
    losses = [f"{count:,} × {reason}" for reason, count, *_ in report.errors]
    losses += [f"{count:,} connections closed with {code}" for code, count in report.closes]
    for stage in report.stages:
        if missing := stage.refused + stage.lost + stage.cut + stage.undrained:
            losses.append(f"{missing:,} messages of {stage.name} missing")
    return ", ".join(losses)


class NoMessages(OSError):
    """Burst without a single message and without an error, because other processes used all processors."""


class MeasuredServer:
    """Server of one or more processes, with clients that are connected and silent between bursts."""

    def __init__(self, runner: LoadTestRun, *pids: int) -> None:
        self._runner = runner
        self._known = {*pids, os.getpid()}
        runner.wait_until_ready()

    def burst(self, *, is_strict: bool = True) -> tuple[Burst, RunMeasurement]:
        began, before = time.monotonic(), other_processes_ticks(self._known)
        measured = self._runner.run_round()
        foreign = foreign_share(self._known, before, began)
        report, first, last = measured.report, measured.first, measured.last
        if is_strict and (losses := describe_losses(report)):
            raise WorkMissing(losses)
        if first is None or last is None or last.messages == first.messages:
            if report.errors or report.closes:
                raise WorkMissing(f"nothing arrived in a round: {describe_losses(report)}")
            raise NoMessages("nothing arrived in a round")
        messages = last.messages - first.messages
        cost = (last.cpu - first.cpu) / messages * 1e6
        rate = messages / (last.time - first.time)
        received_bytes = (last.received_bytes - first.received_bytes) / messages
        return Burst(cost, rate, foreign, report.cpu / report.measured, received_bytes), measured

    def close(self) -> None:
        self._runner.stop()
        self._runner.finish()


def measure_rounds(servers: Mapping[str, BurstSource], effort: Effort) -> Iterator[dict[str, Burst]]:
    """Yield rounds with one burst of each server, by name, until enough of them were quiet.

    Raise NoMessages if no round was complete, and WorkMissing with the name of a server that has failed.
    """
    complete = quiet = 0
    for turn in range(-effort.warm_up, effort.pairs + EXTRA_PAIRS):
        bursts = {}
        try:
            for name in list(servers)[:: -1 if turn % 2 else 1]:
                bursts[name] = servers[name].burst(is_strict=effort.is_strict)[0]
        except NoMessages:
            continue
        except OSError as error:
            raise WorkMissing(f"{name}: {error}") from error
        if turn >= 0:
            yield bursts
            complete += 1
            quiet += not effort.needs_quiet or all(burst.quiet for burst in bursts.values())
        if quiet >= effort.pairs:
            break
    if not complete:
        raise NoMessages("nothing arrived in any round: others had all the processors")


def measure(ours: BurstSource, theirs: BurstSource, effort: Effort = FULL) -> list[Pair]:
    """Return the rounds of two servers as pairs."""
    return [Pair(**bursts) for bursts in measure_rounds({"ours": ours, "theirs": theirs}, effort)]
