"""The commands of the README. test_benchmark_report.py runs `make bench`."""

import asyncio
import re
from pathlib import Path

import pytest

from harness.processes.process import NodeProcess, dev_command
from harness.programs.readme import WITHOUT_BUILDS, commands, terminal
from harness.rtc.media import LOOPBACK
from harness.rtc.video_measurements import send_video
from harness.suite.waiting import wait_until
from palaver.client import connect

pytestmark = [pytest.mark.quick, pytest.mark.real_start]

MAKE_RUN, MAKE_TEST = (f"{command} {WITHOUT_BUILDS}" for command in commands())


async def test_readme_failover_demo_keeps_its_call_when_one_of_two_nodes_is_killed(tmp_path: Path) -> None:
    join, list_rooms, kill, list_again = commands("Kill a node during a call")
    with terminal(tmp_path) as first_terminal, terminal(tmp_path) as second_terminal:
        first = first_terminal.start_dev_node(MAKE_RUN)
        second = second_terminal.start_dev_node(join.replace("127.0.0.1:7882", first["gossip"]))
        async with (
            connect(second["gateway"], second["alice"], addresses=LOOPBACK) as alice,
            connect(first["gateway"], first["bob"], addresses=LOOPBACK) as bob,
        ):
            await alice.join("demo")
            await bob.join("demo")
            videos = [await send_video(alice, bob), await send_video(bob, alice)]
            second_terminal.run("grep --quiet media/_engine /proc/$!/maps")  # the node has loaded the native engine
            assert re.search(r"^demo +dev-2 +\S+ +2 ", await asyncio.to_thread(second_terminal.run, list_rooms), re.M)
            seat = alice.room.you.id

            await asyncio.to_thread(second_terminal.run, kill)
            await wait_until(lambda: alice.state == "joined" and alice.url == first["gateway"], "alice has moved")
            for video in videos:
                await video.wait_for_frames(30)
            assert alice.room.you.id == seat
            assert seat in bob.room.peers
            assert re.search(r"^demo +dev ", await asyncio.to_thread(second_terminal.run, list_again), re.M)


def test_node_that_runs_the_debug_build_of_the_tests_says_so(tmp_path: Path) -> None:
    with NodeProcess(dev_command(tmp_path)) as node:
        node.process.terminate()
        _, log = node.ended()
    warning = r"runs a debug build of the native core.* run `make setup`"
    assert re.search(warning, log), "`make tools` installs the libraries that the tests need"


def test_make_test_runs_only_the_tests_named_in_the_args_variable(tmp_path: Path) -> None:
    with terminal(tmp_path) as shell:
        output = shell.run(f"{MAKE_TEST} ARGS=tests/test_readme.py::test_each_code_block_of_the_readme_has_a_test")
    assert re.findall(r"\d+ passed", output) == ["1 passed"]
    assert "cargo" not in output
