"""The programs and examples of docs/building-blocks.md run as printed."""

import asyncio
from pathlib import Path

from harness.networks.ports import free_port
from harness.programs.manual import code_blocks, run_example, wait_for_line

PAGE = "docs/building-blocks.md"
(CONVERGE,) = code_blocks(PAGE, "python", "Two tables over your own sockets")
EXAMPLES = [each for each in code_blocks(PAGE, "python") if each != CONVERGE]


async def test_gossip_guide_example_converges_membership_of_two_processes_over_plain_sockets(tmp_path: Path) -> None:
    here, there = str(free_port()), str(free_port())
    async with (
        run_example(CONVERGE, "ada", here, there, folder=tmp_path) as ada,
        run_example(CONVERGE, "bob", there, here, folder=tmp_path) as bob,
    ):
        views = await asyncio.gather(wait_for_line("ada", ada), wait_for_line("bob", bob))
    assert [each.split(" ", 1)[0] for each in views] == ["ada", "bob"]
    assert views[0].removeprefix("ada") == views[1].removeprefix("bob")
    assert views[0].count("suspect") == 2


def test_code_examples_of_the_building_blocks_run_in_order_without_error() -> None:
    assert len(EXAMPLES) >= 8
    exec("\n".join(EXAMPLES), {})
