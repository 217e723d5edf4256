"""Test of the manual's Pipecat agent with the real package, whose 750 MB are too many for CI (`make soak-pipecat`)."""

import array
import asyncio
import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness.clients.agent_worker import worker_variables
from harness.processes.command import clean_environ
from harness.processes.node import running_node
from harness.programs.manual import ROOT, code_blocks
from harness.programs.venvs import python_with
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, connect
from palaver.features.agents.jobs import heartbeat_of, jobs_of
from palaver.rtc.patterns import TestTone


@contextlib.contextmanager
def pipecat_worker(python: Path, url: str, folder: Path) -> Iterator[subprocess.Popen[bytes]]:
    variables = clean_environ(**worker_variables(url), PYTHONPATH=str(ROOT / "python"), NO_PROXY="*")
    (program,) = code_blocks("docs/agents.md", "python", "Agents made with Pipecat")
    process = subprocess.Popen([python, "-c", program], env=variables, cwd=folder)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


async def wait_for_echo(caller: Client, previous: str = "") -> str:
    """Return the id of a producer other than `previous`, once the caller hears the tone in it."""
    async with asyncio.timeout(2 * TIMEOUT_SECONDS):
        while not (producers := caller.room.producers.keys() - {previous}):
            await asyncio.sleep(0.01)
        (producer,) = producers
        track = (await caller.subscribe(producer)).track
        while max(array.array("h", bytes((await track.recv()).planes[0]))) < 1000:
            pass
    return producer


@pytest.mark.soak
@pytest.mark.timeout(900)  # the first run installs Pipecat
async def test_pipecat_agent_echoes_the_caller_and_survives_the_loss_of_its_worker(tmp_path: Path) -> None:
    python = python_with("pipecat")
    async with (
        running_node(doors={"livekit": True}, rooms={"agents": ("echo",)}) as node,
        connect(node.url, node.token("alice", "r"), addresses=["127.0.0.1"]) as alice,
    ):
        await alice.join("r")
        await alice.publish(TestTone())
        rooms = node.node.plane.sessions.rooms

        def count_jobs() -> list[int]:
            workers = rooms["agents:echo"].participants.values()
            return [report.jobs for worker in workers if (report := heartbeat_of(worker)) and worker.session.sink]

        with pipecat_worker(python, node.url, tmp_path) as first:
            producer = await wait_for_echo(alice)
            seats = [*alice.room.peers]
            with pipecat_worker(python, node.url, tmp_path):
                async with asyncio.timeout(2 * TIMEOUT_SECONDS):  # Pipecat is slow to import
                    while sorted(count_jobs()) != [0, 1]:
                        await asyncio.sleep(0.01)
                first.kill()
                await wait_for_echo(alice, producer)
                assert [*alice.room.peers] == seats
                assert [job.attempts for job in jobs_of(rooms["r"]).values()] == [2]
                await wait_until(lambda: count_jobs() == [1])
                await alice.leave()
                await wait_until(lambda: count_jobs() == [0])
