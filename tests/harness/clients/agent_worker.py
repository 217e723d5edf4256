"""Worker processes for agents, which count in their stored state how often the job has changed hands."""

import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from harness.processes.cluster import ProcessCluster
from harness.processes.command import clean_environ
from harness.processes.settings import KEY_ID, SECRET
from harness.suite.waiting import wait_until
from palaver.client import Client, Event

PROGRAM = """
import asyncio, os
import palaver.worker

async def count(job):
    async with job.connect() as client:
        await client.join(job.room)
        await job.save(f"{job.state}{job.attempt}")
        introduction = {"pid": os.getpid(), "attempt": job.attempt, "state": job.state}
        await client.say(introduction, keep=True)
        while job.metadata.replace(".", "").isdigit():
            await asyncio.sleep(float(job.metadata))
            await client.say(introduction)
        await job.ended()

palaver.worker.run("counter", count, max_jobs=50)
"""


def worker_variables(url: str) -> dict[str, str]:
    """Return the environment with which `palaver.worker.run` registers at a node of the tests."""
    return {"PALAVER_WORKER_URL": url, "PALAVER_WORKER_KEY": KEY_ID, "PALAVER_WORKER_SECRET": SECRET}


@contextmanager
def agent_worker(url: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a worker with the name `counter` during the block.

    Its agents say the worker's process id. If the metadata of a job is a number, they repeat the id at that interval in seconds.
    """
    process = subprocess.Popen([sys.executable, "-c", PROGRAM], env=clean_environ(**worker_variables(url)))
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def list_workers(cluster: ProcessCluster) -> list[Any]:
    """Return the workers that have registered for agents with the name `counter`."""
    people = cluster.nodes["a"].get("/v1/rooms/agents:counter/participants")["participants"]
    return [person for person in people if "worker" in person]


class Caller:
    """Caller in a room, who records the messages of the room's agents."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.messages: list[dict[str, Any]] = []
        """Data of each message, with the sender's `peer` id and the time `at` which the message arrived."""
        client.on("message", self._record)

    def _record(self, message: Event) -> None:
        self.messages.append({"at": time.monotonic(), "peer": message["from"], **message["data"]})

    async def wait_for_message(self, index: int) -> dict[str, Any]:
        await wait_until(lambda: len(self.messages) > index)
        return self.messages[index]
