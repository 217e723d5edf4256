"""Comparison of `SharedMap` with chitchat: CPU time and bytes per change, and the time to converge.

Each member is a process on loopback. Both clusters run side by side, and get the same changes by turns. A key has one writer,
because chitchat's keys belong to their members. A run fails unless every member ends with every value.
"""

import os
import random
import subprocess
import sys
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from benches.common.page import ROOT, Row, Section, check_bars, describe_origin
from benches.common.ratio import Ratio
from benches.gossip.map_calls import measure_calls
from benches.program import Skipped, WorkMissing, install

MEMBERS: Final = 10
KEYS_PER_MEMBER: Final = 1_000
VALUE_BYTES: Final = 90
WRITING_SECONDS: Final = 5.0
WARM_UP_SECONDS: Final = 10.0
"""Time after the start in which a member of Palaver adds its record to each packet."""
POLL_SECONDS: Final = 0.01
CONVERGENCE_TIMEOUT: Final = 60.0
CPU_BARS: Final = (0.5, 0.4)
"""Bar and goal of the ratio to chitchat."""

Changes = list[tuple[str, str]]


class Workload(NamedTuple):
    """Load in which each of `writers` members makes `size` changes every `interval` seconds."""

    label: str
    writers: int
    size: int
    interval: float


WORKLOADS: Final = (
    Workload("1 change a second, one writer", 1, 1, 1.0),
    Workload("100 changes a second, one writer", 1, 10, 0.1),
    Workload("1,000 changes a second, ten writers", MEMBERS, 10, 0.1),
)


class Cost(NamedTuple):
    """CPU time and bytes of all members for one change, and the time from the last change until all members have it."""

    cpu_microseconds: float
    sent_bytes: float
    convergence_seconds: float


class MemberProcess:
    """Process with the commands of map_member.py, which ends with `stack`."""

    def __init__(self, stack: ExitStack, command: Sequence[str]) -> None:
        process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._process = stack.enter_context(process)
        stack.callback(process.kill)
        self.address = self.read()

    def begin(self, command: str, changes: Iterable[tuple[str, str]] = ()) -> None:
        print(command, *map(" ".join, changes), file=self._process.stdin, flush=True)

    def read(self) -> str:
        assert self._process.stdout is not None
        if not (line := self._process.stdout.readline()):
            raise WorkMissing("a member has failed; its error is printed above")
        return str(line.strip())

    def call(self, command: str, changes: Iterable[tuple[str, str]] = ()) -> int:
        self.begin(command, changes)
        return int(self.read())

    def cpu_microseconds(self) -> float:
        """Return the CPU time of all threads so far."""
        threads = Path(f"/proc/{self._process.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e3


class MapCluster:
    """Members that run one program."""

    def __init__(self, stack: ExitStack, command: Sequence[str], size: int) -> None:
        seed = MemberProcess(stack, command)
        self._members = [seed, *(MemberProcess(stack, [*command, seed.address]) for _ in range(size - 1))]

    def run(self, changes: Sequence[Changes], size: int, interval: float) -> Cost:
        """Let one member make each list of changes. CPU time and bytes count until the last change is made."""
        writers = self._members[: len(changes)]
        count = sum(writer.call("prepare", own) for writer, own in zip(writers, changes, strict=True))
        sent, cpu = self._sent_bytes(), self._cpu_microseconds()
        for writer in writers:
            writer.begin(f"write {size} {interval}")
        for writer in writers:
            writer.read()
        written_at = time.monotonic()
        cpu, sent = self._cpu_microseconds() - cpu, self._sent_bytes() - sent
        self._wait_for([own[-1] for own in changes], POLL_SECONDS)
        seconds = time.monotonic() - written_at
        if self._wait_for([change for own in changes for change in own], 10 * POLL_SECONDS):
            seconds = time.monotonic() - written_at
        return Cost(cpu / count, sent / count, seconds)

    def _sent_bytes(self) -> int:
        return sum(member.call("sent") for member in self._members)

    def _cpu_microseconds(self) -> float:
        return sum(member.cpu_microseconds() for member in self._members)

    def _wait_for(self, changes: Changes, pause: float) -> bool:
        """Wait until all members have these values. Return whether any member lacked one."""
        deadline, has_waited = time.monotonic() + CONVERGENCE_TIMEOUT, False
        for member in self._members:
            while missing := member.call("missing", changes):
                if time.monotonic() > deadline:
                    raise WorkMissing(f"a member lacks {missing} changes after {CONVERGENCE_TIMEOUT:g} s")
                has_waited = True
                time.sleep(pause)
        return has_waited


def random_changes(writers: int, count: int) -> list[Changes]:
    """Return new values for `count` keys of each writer."""
    return [
        [
            (f"{writer}/{key:08}", random.randbytes(VALUE_BYTES // 2).hex())
            for key in random.sample(range(KEYS_PER_MEMBER), count)
        ]
        for writer in range(writers)
    ]


def build_chitchat() -> str:
    folder = ROOT / "benches/peers/chitchat"
    install("cargo", "build", "-q", "--release", "--locked", folder=folder)
    return str(Path(os.environ.get("CARGO_TARGET_DIR", folder / "target")) / "release/chitchat-member")


def describe(workload: Workload, ours: Sequence[Cost], theirs: Sequence[Cost] = ()) -> Iterator[Row]:
    """Yield the medians of the rounds."""
    figures = (
        (f"{workload.label}: CPU per change", "{:,.0f} µs", CPU_BARS),
        ("… bytes per change", "{:,.0f}", None),
        ("… time to converge", "{:.2f} s", None),
    )
    for index, (what, form, bars) in enumerate(figures):
        figure = median(cost[index] for cost in ours)
        if theirs:
            ratio = Ratio([cost[index] for cost in ours], [cost[index] for cost in theirs])
            baseline = f"chitchat: {form.format(median(ratio.baseline))}"
            yield Row(what, form.format(figure), baseline, str(ratio), check_bars(ratio.value, bars))
        else:
            yield Row(what, form.format(figure))


def measure_map(rounds: int, *, is_quick: bool) -> Section:
    """Measure all workloads. A quick run has three members, a single step of each workload, and no rival."""
    commands, skipped = [[sys.executable, "-m", "benches.gossip.map_member"]], Skipped()
    if not is_quick:
        with skipped.unless_possible("chitchat"):
            commands.append([build_chitchat()])
    members, rows = 3 if is_quick else MEMBERS, list[Row]()
    with ExitStack() as stack:
        clusters = [MapCluster(stack, command, members) for command in commands]
        warm_at, entries = time.monotonic() + WARM_UP_SECONDS, random_changes(members, KEYS_PER_MEMBER)
        for cluster in clusters:
            cluster.run(entries, KEYS_PER_MEMBER, 0)
        time.sleep(0 if is_quick else max(0.0, warm_at - time.monotonic()))
        for workload in WORKLOADS:
            steps = 1 if is_quick else round(WRITING_SECONDS / workload.interval)
            costs = []
            for _ in range(rounds):
                changes = random_changes(min(workload.writers, members), steps * workload.size)
                costs.append([cluster.run(changes, workload.size, workload.interval) for cluster in clusters])
            rows += describe(workload, *zip(*costs, strict=True))
    rows += measure_calls(rounds, is_quick=is_quick)
    return Section("shared-map", describe_origin("bench-core"), rows, str(skipped))
