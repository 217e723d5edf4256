"""Benchmark of the silence that a caller hears when the worker of her voice agent is killed or frozen in mid-sentence.

make bench-agents                  # some minutes; prints the table
make bench-agents ARGS="--write"   # and puts it into docs/benchmarks/
make bench-agents ARGS="--quick"   # one takeover of each kind, to check that the benchmark works
"""

import asyncio
import os
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import AsyncExitStack
from datetime import datetime
from pathlib import Path
from statistics import median
from typing import NamedTuple

from benches.common.page import Row, Section, check_condition, describe_origin, options, report
from harness.clients.operator import ADMIN_TOKEN
from harness.livekit.agent_calls import AGENT_TIMEOUT_SECONDS, BUSY_MACHINE, Call, count_workers, voice_call
from harness.livekit.agent_workers import sdk_worker
from harness.processes.process import NodeProcess, serving_process
from harness.processes.settings import KEY_ID, SECRET
from harness.rtc.video_measurements import NATIVE
from harness.suite.waiting import poll_until
from palaver.features.agents.jobs import ROOM_AGENT
from palaver.server import make_token

ROUNDS = 3
BARS = {signal.SIGSTOP: 2.5, signal.SIGKILL: 1.5}
"""Maximum median silence after each signal, in seconds."""
NAMES = {signal.SIGSTOP: "frozen (SIGSTOP)", signal.SIGKILL: "killed (SIGKILL)"}
SETTLE_SECONDS = 3
"""Time for which the agent speaks before a failure, in seconds, so that the start of workers and processes is over."""


class Takeover(NamedTuple):
    """Durations of one takeover, in seconds."""

    detection: float
    """Time from the signal until the node counts the agent as lost."""
    silence: float
    """Time from the last sound of the lost agent to the first sound of the next one, at the caller."""


async def interrupt(node: NodeProcess, call: Call, failure: signal.Signals) -> tuple[int, Takeover]:
    """Send a signal to all processes of the worker whose agent is speaking. Return that worker and the durations."""
    await asyncio.to_thread(poll_until, lambda: count_workers(node, ROOM_AGENT) == 2, seconds=AGENT_TIMEOUT_SECONDS)
    await asyncio.sleep(SETTLE_SECONDS)
    process = await call.agent_process()
    worker, failed_at = os.getpgid(process), time.time()
    os.killpg(worker, failure)
    await call.wait_for_successor(process)
    await call.converse("story")
    state = await call.caller.run("state")
    lost_at = datetime.fromisoformat(node.logged("an agent is lost")[-1]["timestamp"]).timestamp()
    return worker, Takeover(lost_at - failed_at, state["silenceSeconds"])


async def measure(node: NodeProcess, rounds: int) -> dict[signal.Signals, list[Takeover]]:
    """Freeze and kill a worker in each round of one call. The workers have no agent name, and get the job automatically."""
    url = node.url.removesuffix("/v1")
    takeovers: dict[signal.Signals, list[Takeover]] = {failure: [] for failure in BARS}
    async with AsyncExitStack() as stack:
        for _ in range(2):
            await stack.enter_async_context(sdk_worker(url, "", subprocess.DEVNULL))
        await asyncio.to_thread(poll_until, lambda: count_workers(node, ROOM_AGENT) == 2, seconds=AGENT_TIMEOUT_SECONDS)
        call = await stack.enter_async_context(voice_call(url, make_token(KEY_ID, SECRET, "alice", "bench")))
        await call.converse("story")
        for round in range(rounds):
            if round:
                await stack.enter_async_context(sdk_worker(url, "", subprocess.DEVNULL))
            for failure, results in takeovers.items():
                worker, takeover = await interrupt(node, call, failure)
                results.append(takeover)
                if failure == signal.SIGSTOP:
                    os.killpg(worker, signal.SIGCONT)
    return takeovers


def row_of(failure: signal.Signals, takeovers: list[Takeover]) -> Row:
    silences = [takeover.silence for takeover in takeovers]
    detection = median(takeover.detection for takeover in takeovers)
    return Row(
        f"worker {NAMES[failure]}",
        f"{median(silences):.2f} s ({min(silences):.2f} to {max(silences):.2f}); detected after {detection:.2f} s",
        check=check_condition(f"≤ {BARS[failure]} s", median(silences) <= BARS[failure]),
    )


def main() -> int:
    parser = options("Measure the silence that a caller hears after the worker of her voice agent has failed.")
    chosen = parser.parse_args()
    flags: tuple[str, ...] = (*NATIVE, "--set", "doors.livekit=true", "--set", f"http.admin_token={ADMIN_TOKEN}")
    # The node must forgive each failure before the next one, so that every takeover is as fast as a job's first.
    flags += BUSY_MACHINE if chosen.quick else ("--set", "agents.healthy_seconds=1")
    with tempfile.TemporaryDirectory() as folder, serving_process(Path(folder), "", *flags) as node:
        takeovers = asyncio.run(measure(node, 1 if chosen.quick else ROUNDS))
    rows = [row_of(failure, results) for failure, results in takeovers.items()]
    return report(Section("agents", describe_origin("bench-agents"), rows), chosen)


if __name__ == "__main__":
    sys.exit(main())
