"""Soak test of agents: every second one worker is killed or frozen, and no caller may stay without an agent for long.

    make soak-agents                      # 20 workers, three nodes, 40 rooms, one minute
    make soak-agents ARGS="--seconds 10 --seed 7"

Nodes and workers run in separate processes. The program exits with 1 and prints the reasons if a check failed.
"""

import argparse
import asyncio
import random
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import AsyncExitStack
from itertools import groupby, pairwise
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).parent.parent))

from harness.clients.agent_worker import Caller, agent_worker, list_workers
from harness.processes.cluster import process_cluster
from harness.suite.waiting import poll_until
from palaver.client import connect

LIMIT_SECONDS = {signal.SIGKILL: 1.5, signal.SIGSTOP: 3.0}
"""Maximum time from the signal to a worker until the caller receives the first message of the next agent, in seconds."""
FROZEN_SECONDS = 4.0
"""Time after which a frozen worker continues and tries to return to its jobs, in seconds."""
HEALTHY_SECONDS = 0.3
"""Value of `agents.healthy_seconds`. With the default, faults at this rate would count as a crash loop or an overload."""
SPEAK_SECONDS = 0.2
"""Interval of an agent's messages, in seconds. Two agents in one job would show as alternating senders."""


class Fault(NamedTuple):
    at: float
    pid: int
    signal: signal.Signals


async def run_faults(folder: Path, options: argparse.Namespace) -> tuple[list[Caller], list[Fault]]:
    """Kill and freeze workers. Return the callers with the messages that they have received, and the faults."""
    rng, loop = random.Random(options.seed), asyncio.get_running_loop()
    with process_cluster(folder, "abc", "--set", f"agents.healthy_seconds={HEALTHY_SECONDS}") as cluster:
        async with AsyncExitStack() as stack:
            nodes, admin = [node.running for node in cluster.alive], cluster.nodes["a"]
            admin.post("/v1/rooms/agents:counter/open")
            workers = []
            for number in range(options.workers):
                workers.append(stack.enter_context(agent_worker(nodes[number % 3].url)))
                poll_until(lambda: len(list_workers(cluster)) == len(workers))
            callers = []
            for number in range(options.rooms):
                node, room = nodes[number % 3], f"room-{number}"
                client = await stack.enter_async_context(connect(node.url, node.token(f"caller-{number}")))
                await client.join(room)
                callers.append(Caller(client))
                request = {"agent": "counter", "metadata": str(SPEAK_SECONDS)}
                await asyncio.to_thread(admin.post, f"/v1/rooms/{room}/agents", request)
                await callers[-1].wait_for_message(0)
            faults, began = [], time.monotonic()
            for second in range(options.seconds):
                await asyncio.sleep(began + second - time.monotonic())
                busy = {caller.messages[-1]["pid"] for caller in callers}
                victim = rng.choice([worker for worker in workers if worker.pid in busy])
                workers.remove(victim)
                faults.append(Fault(time.monotonic(), victim.pid, rng.choice([*LIMIT_SECONDS])))
                victim.send_signal(faults[-1].signal)
                if faults[-1].signal == signal.SIGKILL:
                    workers.append(stack.enter_context(agent_worker(rng.choice(nodes).url)))
                else:
                    loop.call_later(FROZEN_SECONDS, victim.send_signal, signal.SIGCONT)
                    loop.call_later(FROZEN_SECONDS + 1, workers.append, victim)
            await asyncio.sleep(FROZEN_SECONDS + 2)
            for caller in callers:
                await caller.wait_for_message(len(caller.messages))
            return callers, faults


def find_violations(callers: list[Caller], faults: list[Fault]) -> Iterator[str]:
    """Print the lengths of the outages, and yield a description of each broken promise."""
    outages: dict[signal.Signals, list[float]] = {kind: [] for kind in LIMIT_SECONDS}
    for caller in callers:
        room = caller.client.room.id
        if len({message["peer"] for message in caller.messages}) != 1:
            yield f"{room}: the agents had different seats"
        runs = groupby(caller.messages, key=lambda message: (message["attempt"], message["pid"]))
        for old, new in pairwise(next(messages) for _, messages in runs):
            if new["attempt"] <= old["attempt"] or not new["state"].startswith(old["state"]):
                yield f"{room}: two agents had the job at once: {old}, {new}"
            causes = [fault for fault in faults if fault.pid == old["pid"] and old["at"] - 1 < fault.at < new["at"]]
            if not causes:
                yield f"{room}: the agent of a healthy worker was replaced: {old}"
                continue
            cause = causes[-1]
            outages[cause.signal].append(seconds := new["at"] - cause.at)
            if seconds > LIMIT_SECONDS[cause.signal]:
                yield f"{room}: no agent for {seconds:.2f} s after {cause.signal.name}"
    for kind, times in outages.items():
        if times:
            workers = sum(fault.signal == kind for fault in faults)
            figures = f"median {statistics.median(times):.2f} s, longest {max(times):.2f} s"
            print(f"{kind.name}: {workers} workers, {len(times)} takeovers, {figures}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in {"workers": 20, "rooms": 40, "seconds": 60, "seed": 1}.items():
        parser.add_argument(f"--{name}", type=int, default=default)
    with tempfile.TemporaryDirectory() as folder:
        callers, faults = asyncio.run(run_faults(Path(folder), parser.parse_args()))
    violations = [*find_violations(callers, faults)]
    print("\n".join(violations) or "all checks have passed")
    return bool(violations)


if __name__ == "__main__":
    sys.exit(main())
