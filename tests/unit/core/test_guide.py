"""The programs and examples of docs/core.md run as printed."""

from __future__ import annotations

import signal
from contextlib import AsyncExitStack
from pathlib import Path

from harness.manual import code_blocks, run_example, wait_for_line

PAGE = "docs/core.md"
(MEMBER,) = code_blocks(PAGE, "python", "A cluster")
EXAMPLES = [each for each in code_blocks(PAGE, "python") if each != MEMBER]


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


def test_code_examples_of_the_gossip_guide_run_in_order_without_error() -> None:
    assert len(EXAMPLES) >= 2
    code = "\n".join(EXAMPLES).replace("0.0.0.0:7946", "127.0.0.1:0").replace('["ben.example:7946"]', "[]")
    exec(code, {})
