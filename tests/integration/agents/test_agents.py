"""Agents of real worker processes: if a worker dies, another one continues in the same seat."""

import ast
import asyncio
import json
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.clients.agent_worker import agent_worker, worker_variables
from harness.clients.operator import ADMIN_TOKEN
from harness.processes.command import palaver
from harness.processes.counters import assert_metrics
from harness.processes.node import RunningNode, running_node
from harness.processes.settings import KEY_ID, SECRET
from harness.programs.manual import code_blocks, run_example
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.client import Client, connect
from palaver.features.agents.jobs import jobs_of
from palaver.node.agents import AgentDispatcher
from palaver.server import make_token
from palaver.worker import Job, JobFunction, Worker


async def next_message(caller: Client) -> dict[str, Any]:
    async with asyncio.timeout(TIMEOUT_SECONDS):
        async for event in caller.events():
            if event.name == "message":
                return {"peer": event["from"], **event["data"]}
    raise AssertionError("the caller was disconnected")


async def request_agent(node: RunningNode, room: str, **options: str) -> dict[str, Any]:
    answer = await node.ask(f"/v1/rooms/{room}/agents", "POST", {"agent": "counter", **options})
    assert answer.status == 201, answer
    job: dict[str, Any] = answer.json
    return job


@asynccontextmanager
async def running_worker(node: RunningNode, function: JobFunction) -> AsyncIterator[None]:
    """Run a worker with the name `counter` in this process during the block."""
    token = make_token(KEY_ID, SECRET, f"worker-{id(function)}", "agents:counter", agent=True, hidden=True)
    task = asyncio.create_task(Worker("counter", function, url=node.url, token=token).run())
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait([task])


async def test_agent_of_a_killed_worker_is_replaced_with_the_same_peer_id_and_saved_state() -> None:
    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}) as node,
        connect(node.url, node.token("alice", "r")) as alice,
    ):
        await alice.join("r")
        job = await request_agent(node, "r")
        with agent_worker(node.url) as one, agent_worker(node.url) as other:
            first = await next_message(alice)
            assert (first["attempt"], first["state"]) == (1, "1")
            workers = {worker.pid: worker for worker in (one, other)}
            victim = workers.pop(first["pid"])
            (heir,) = workers
            victim.kill()
            killed = time.monotonic()
            second = await next_message(alice)
            pause = time.monotonic() - killed
            assert (second["attempt"], second["state"], second["pid"]) == (2, "12", heir)
            assert second["peer"] == first["peer"]
            assert [peer.identity for peer in alice.room.peers.values()] == [job["id"]]
            print(f"the room was without an agent for {pause:.2f} s")


@pytest.mark.quick
async def test_documented_word_counting_agent_keeps_its_count_after_its_worker_exits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (counter,) = code_blocks("docs/agents.md", "python", "Run agents")
    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}) as node,
        connect(node.url, node.token("alice", "r")) as alice,
    ):
        await alice.join("r")
        await request_agent(node, "r")
        for name, value in worker_variables(node.url).items():
            monkeypatch.setenv(name, value)
        said = (event["data"] async for event in alice.events() if event.name == "message")
        for words in (3, 6):
            async with run_example(counter, folder=tmp_path) as worker:
                await wait_until(lambda: any(not peer.suspended for peer in alice.room.peers.values()))
                await alice.say("one two three")
                assert await anext(said) == f"{words} words so far"
                worker.terminate()
                assert await worker.wait() == 0
                await wait_until(lambda: all(peer.suspended for peer in alice.room.peers.values()))


@pytest.mark.quick
@pytest.mark.parametrize("section", ["Run agents", "Agents made with Pipecat"])
def test_documented_agent_starts_no_worker_in_the_child_of_a_process_pool(section: str) -> None:
    """The child of a process pool imports the program under another name than `__main__`."""
    (program,) = code_blocks("docs/agents.md", "python", section)
    (start,) = (code for code in map(ast.unparse, ast.parse(program).body) if "palaver.worker.run(" in code)
    assert start.startswith("if __name__ == '__main__':")


async def test_agents_are_dispatched_by_token_or_setting_and_listed_for_operators() -> None:
    config = {"agents": [{"agentName": "counter", "metadata": "{}"}]}
    settings = {"http": {"admin_token": ADMIN_TOKEN}, "rooms": {"agents": ("greeter",)}}
    async with running_node(**settings) as node:
        token = make_token(KEY_ID, SECRET, "alice", "r", roomConfig=config)
        async with connect(node.url, token) as alice:
            await alice.join("r")
            with agent_worker(node.url):
                assert (await next_message(alice))["attempt"] == 1
                options = ("--url", node.http, "--admin-token", ADMIN_TOKEN, "--json")
                shown = json.loads(await asyncio.to_thread(palaver, "agents", *options))
                text = await asyncio.to_thread(palaver, "agents", *options[:-1])
                await assert_metrics(node.http, {"palaver_agent_jobs": 2, "palaver_agent_waiting": 1})
    agents = {job["agent"]: job for job in shown["agents"]}
    assert agents.keys() == {"counter", "greeter"}, "the registry itself gets no agents"
    assert (agents["counter"]["connected"], agents["counter"]["metadata"]) == (True, "{}")
    assert not agents["greeter"].get("connected")
    (worker,) = shown["workers"]
    assert (worker["agent"], worker["jobs"] + worker["free"]) == ("counter", 50)
    assert "counter: 1 workers with" in text


@pytest.mark.parametrize(("fails", "restart"), [(False, "always"), (True, "never")])
async def test_agent_function_that_returns_without_joining_is_called_once(fails: bool, restart: str) -> None:
    attempts = []

    async def give_up(job: Job) -> None:
        attempts.append(job.attempt)
        if fails:
            raise RuntimeError("no model")

    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node, running_worker(node, give_up):
        await request_agent(node, "r", restart=restart)
        await wait_until(lambda: not jobs_of(node.node.plane.sessions.rooms["r"]))
    assert attempts == [1]


async def test_agent_job_fails_after_three_attempts_raise_and_runs_again_when_the_operator_retries_it() -> None:
    attempts = []

    async def divide(job: Job) -> None:
        attempts.append(job.attempt)
        async with job.connect() as client:
            await client.join(job.room)
            if job.attempt in (
                2,
                3,
            ):  # there is no event if a heartbeat has acknowledged the message just before the crash
                await client.say({"result": 6 // int(job.chat[-1]["data"])})
            async for event in client.events():
                if event.name == "message":
                    await client.say({"result": 6 // int(event["data"])})

    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}, agents={"backoff_seconds": 0.0}) as node,
        connect(node.url, node.token("alice", "r")) as alice,
        running_worker(node, divide),
    ):
        await alice.join("r")
        path = f"/v1/rooms/r/agents/{(await request_agent(node, 'r'))['id']}/retry"
        await wait_until(lambda: alice.room.peers)
        assert (await node.ask(path, "POST")).status == 409
        await alice.say("0")
        await wait_until(lambda: not alice.room.peers)
        (job,) = (await node.ask("/v1/rooms/r/agents")).json["agents"]
        assert (job["state"], job["error"].split(":")[0], attempts) == ("failed", "ZeroDivisionError", [1, 2, 3])
        events = (await node.ask("/v1/events")).json["events"]
        assert [event["job"]["error"] for event in events if event["event"] == "job_failed"] == [job["error"]]
        await assert_metrics(node.http, {"palaver_agent_failures_total": 1})
        assert (await node.ask(path, "POST")).json["state"] == "waiting"
        await wait_until(lambda: alice.room.peers)
        await alice.say("2")
        assert (await next_message(alice))["result"] == 3


async def test_stopping_agent_worker_hands_over_its_jobs_without_counting_a_failed_attempt() -> None:
    async def greet(job: Job) -> None:
        async with job.connect() as client:
            await client.join(job.room)
            await client.say({"attempt": job.attempt})
            await job.ended()

    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}, agents={"max_attempts": 1}) as node,
        connect(node.url, node.token("alice", "r")) as alice,
    ):
        await alice.join("r")
        await request_agent(node, "r")
        for attempt in (1, 2, 3):
            async with running_worker(node, greet):
                assert (await next_message(alice))["attempt"] == attempt


async def test_agent_function_that_is_slow_to_join_is_called_once(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts, requests = [], []
    offer = AgentDispatcher.offer
    monkeypatch.setattr(AgentDispatcher, "offer", lambda *request: requests.append(request) or offer(*request))

    async def load_model(job: Job) -> None:
        attempts.append(job.attempt)
        before = len(requests)
        await wait_until(lambda: len(requests) > before + 3)
        async with job.connect() as client:
            await client.join(job.room)

    async with running_node(http={"admin_token": ADMIN_TOKEN}) as node, running_worker(node, load_model):
        await request_agent(node, "r")
        await wait_until(lambda: not jobs_of(node.node.plane.sessions.rooms["r"]))
    assert attempts == [1]


async def test_chat_of_a_job_lists_a_question_before_an_answer_that_is_read_before_its_acknowledgement() -> None:
    chats: list[list[str]] = []

    async def ask(job: Job) -> None:
        async with job.connect() as client:
            await client.join(job.room)
            saying = client.say("question")
            reply = saying.send(None)  # runs until the request is sent, and continues only after the answer
            await wait_until(lambda: job.chat and reply.done())
            with pytest.raises(StopIteration):
                saying.send(None)
            chats.append([message["data"] for message in job.chat])

    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}) as node,
        connect(node.url, node.token("alice", "r")) as alice,
    ):
        await alice.join("r")
        await request_agent(node, "r")
        async with running_worker(node, ask):
            await anext(event async for event in alice.events() if event.name == "message")
            await alice.say("answer")
            assert await wait_until(lambda: chats) == [["question", "answer"]]


async def test_replacement_agent_gets_the_chat_history_and_answers_missed_messages() -> None:
    async def answer(job: Job) -> None:
        async with job.connect() as client:
            await client.join(job.room)
            async for event in client.events():
                if event.name == "message":
                    await job.save("")
                    await client.say(f"{job.attempt}: " + ", ".join(str(known["data"])[:8] for known in job.chat))

    async with (
        running_node(http={"admin_token": ADMIN_TOKEN}) as node,
        connect(node.url, node.token("alice", "r")) as alice,
    ):
        await alice.join("r")
        said = (event["data"] async for event in alice.events() if event.name == "message")
        await request_agent(node, "r")
        async with running_worker(node, answer):
            await wait_until(lambda: alice.room.peers)
            await alice.say("one", keep=True)
            assert await anext(said) == "1: one"
        await alice.say("two")
        async with running_worker(node, answer):
            assert await anext(said) == "2: one, 1: one, two"
            await alice.say("three")
            assert await anext(said) == "2: one, 1: one, two, 2: one, , three"
