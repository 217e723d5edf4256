"""The programs and examples of docs/core.md run as printed. tests/integration/cluster/test_core_services.py has the services."""

import asyncio
import secrets
import signal
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from harness.programs.manual import code_blocks, run_example, wait_for_line
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.core import AsyncCluster, RequestError, rendezvous

PAGE = "docs/core.md"
(MEMBER,) = code_blocks(PAGE, "python", "Events")
(RUN_JOBS,) = code_blocks(PAGE, "python", "The owner of a key")
SERVICES = [
    *code_blocks(PAGE, "python", "A cluster"),
    *code_blocks(PAGE, "python", "Cache invalidation among workers"),
    *code_blocks(PAGE, "python", "Without asyncio"),
]
EXAMPLES = [each for each in code_blocks(PAGE, "python") if each not in (MEMBER, RUN_JOBS, *SERVICES)]


async def test_gossip_guide_example_forms_a_cluster_of_three_and_broadcasts_typed_lines(tmp_path: Path) -> None:
    async with AsyncExitStack() as stack:
        members, seeds = {}, []
        for name in ("ada", "ben", "cem"):
            member = await stack.enter_async_context(run_example(MEMBER, name, "127.0.0.1:0", *seeds, folder=tmp_path))
            seeds = [(await wait_for_line("address:", member)).split()[1].replace("127.0.0.1", "localhost")]
            members[name] = member
        assert await wait_for_line("ben is process", member) == f"ben is process {members['ben'].pid}\n"
        for name in ("ada", "ben"):
            await wait_for_line("cem is alive", members[name])
        assert members["ben"].stdin is not None
        members["ben"].stdin.write(b"hello\n")
        assert await wait_for_line("hello", members["ada"]) == "ben: hello\n"
        assert await wait_for_line("hello", members["cem"]) == "ben: hello\n"
        members["ben"].send_signal(signal.SIGINT)
        await wait_for_line("ben is left", members["ada"])
        assert await members["ben"].wait() == 0
        _, errors = await members["cem"].communicate(b"goodbye\n")
        assert (members["cem"].returncode, errors) == (0, b"")
        assert await wait_for_line("goodbye", members["ada"]) == "cem: goodbye\n"


def test_code_examples_of_the_gossip_guide_run_in_order_without_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CLUSTER_SECRET", secrets.token_hex(32))
    assert len(EXAMPLES) >= 2
    code = "\n".join(EXAMPLES).replace("0.0.0.0:7946", "127.0.0.1:0").replace('["ben.example:7946"]', "[]")
    exec(code, {})


async def ask_owner(cluster: AsyncCluster, key: str) -> bytes:
    weights = {member.node_id: 1 for member in cluster.members() if member.status == "alive"}
    for node_id in rendezvous(key, weights, count=len(weights)):
        try:
            return await cluster.request(node_id, b"")
        except RequestError as error:
            if error.why == "refused":
                raise
    raise RequestError("unreachable")


async def test_each_job_runs_at_its_rendezvous_owner_and_no_request_fails_while_members_are_replaced() -> None:
    example: dict[str, Any] = {}
    exec(RUN_JOBS, example)
    jobs, runners = set[tuple[str, bytes]](), list[asyncio.Task[None]]()
    keys, members, replies = [f"key {number}" for number in range(64)], list[AsyncCluster](), list[bytes]()

    async def start() -> None:
        async def answer(_: str, __: bytes) -> bytes:
            await member.flush()  # keeps the request open for a while
            return member.node_id.encode()

        async def work(key: str) -> None:
            jobs.add(job := (key, member.node_id.encode()))
            try:
                await asyncio.Future()
            finally:
                jobs.remove(job)

        member = AsyncCluster(seeds=[each.address for each in members], on_request=answer, join_timeout=None)
        members.append(await stack.enter_async_context(member))
        runners.append(asyncio.create_task(example["run_jobs"](member, keys, work)))
        await wait_until(lambda: all(len(each.peers()) == len(members) - 1 for each in members))

    async def owners(asker: AsyncCluster) -> list[bytes]:
        return await asyncio.gather(*(ask_owner(asker, key) for key in keys))

    async def ask_while(task: asyncio.Task[None]) -> None:
        while not task.done():
            replies.extend(await owners(members[0]))

    async def replace_members() -> None:
        for _ in range(4):
            assert await members.pop(1).leave(TIMEOUT_SECONDS)
            await start()
            await wait_until(lambda: members[-1].node_id.encode() in replies, "the new member answers")

    async with AsyncExitStack() as stack:
        for _ in range(3):
            await start()
        async with asyncio.TaskGroup() as tasks:
            await ask_while(tasks.create_task(replace_members()))
        views = [await owners(member) for member in members]
        assert views[0] == views[1] == views[2]
        assert set(views[0]) == {member.node_id.encode() for member in members}
        await wait_until(lambda: jobs == set(zip(keys, views[0], strict=True)))
    await asyncio.gather(*runners)
    await wait_until(lambda: not jobs)
