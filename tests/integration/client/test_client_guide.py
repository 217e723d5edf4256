"""The programs of docs/python-client.md and docs/recording.md run as printed, with a real node and another participant."""

import re
import signal
from asyncio.subprocess import Process
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from aiortc import MediaStreamTrack

from harness.processes.node import RunningNode, running_node
from harness.programs.manual import GATEWAY, code_blocks, run_example, wait_for_line
from harness.rtc.media import LOOPBACK
from harness.suite.waiting import wait_until
from palaver.client import Client, TestTone, connect

pytestmark = pytest.mark.quick

PAGE = "docs/python-client.md"


async def nothing(node: RunningNode, bob: Client) -> None:
    pass


async def bob_leaves(node: RunningNode, bob: Client) -> None:
    await bob.leave()


async def socket_breaks(node: RunningNode, bob: Client) -> None:
    seats = node.node.plane.sessions.rooms["garden"].participants.values()
    (sink,) = [each.session.sink for each in seats if each.identity == "ada"]
    assert sink is not None
    sink.close(4010, "cut")


RUNS: dict[str, tuple[list[type[MediaStreamTrack]], Callable[[RunningNode, Client], Awaitable[None]], str]] = {
    "Join and receive events": ([], bob_leaves, r"here: \['bob'\]\n(?s:.*)peerLeft .*'left'"),
    "Publish": ([], nothing, r"paused after \d+ frames"),
    "Receive": ([TestTone], nothing, r"bob microphone <av.AudioFrame"),
    "Send messages": ([], nothing, r"chat welcome"),
    "Call a method of another participant": ([], bob_leaves, r"bob refuses: method_not_found"),
    "Requests and errors": ([], nothing, r"counts: .*'peers': 2(?s:.*)refused: forbidden"),
    "When the connection breaks": ([], socket_breaks, r"joined: (?s:.*)reconnecting (?s:.*)resumed "),
    "Bots": ([TestTone], nothing, r"joined (?s:.*)sending (?s:.*)left "),
}
"""Heading → what bob sends, what happens after the program's first line, and what it prints."""

ROBOT, DRIVER = code_blocks(PAGE, "python", "One driver at a time")
(WHOLE_CALL,) = code_blocks(PAGE, "python", "A whole call")
(VIEWER,) = code_blocks(PAGE, "python", "Peer-to-peer calls")
(CHANNEL,) = code_blocks(PAGE, "python", "Data channels")
PORTER, _ = code_blocks(PAGE, "python", "Bots")


def test_every_example_in_the_python_client_guide_has_a_test() -> None:
    run = [program(heading) for heading in RUNS]
    assert sorted(code_blocks(PAGE, "python")) == sorted([*run, ROBOT, DRIVER, PORTER, WHOLE_CALL, VIEWER, CHANNEL])


def program(heading: str) -> str:
    """Return the last program of a section."""
    return code_blocks(PAGE, "python", heading)[-1]


@pytest.mark.parametrize("heading", RUNS)
async def test_example_in_the_python_client_guide_runs_as_printed(heading: str, tmp_path: Path) -> None:
    tracks, happens, told = RUNS[heading]
    async with running_node() as node, connect(node.url, node.token("bob"), addresses=LOOPBACK) as bob:
        await bob.join("garden")
        await bob.say("welcome", keep=True)
        for track in tracks:
            await bob.publish(track())
        places = {GATEWAY: node.url}
        async with run_example(program(heading), node.token("ada"), folder=tmp_path, places=places) as process:
            first = await wait_for_line("", process)
            await happens(node, bob)
            said, wrong = await process.communicate()
    assert (process.returncode, wrong.decode()) == (0, "")
    assert re.search(told, first + said.decode()), first + said.decode()


async def start(stack: AsyncExitStack, node: RunningNode, code: str, identity: str, folder: Path) -> Process:
    """Run a program for as long as the stack is open."""
    process = run_example(code, node.token(identity), folder=folder, places={GATEWAY: node.url})
    return await stack.enter_async_context(process)


async def test_documented_channel_example_greets_its_second_instance(tmp_path: Path) -> None:
    async with running_node() as node, AsyncExitStack() as stack:
        programs = [await start(stack, node, CHANNEL, name, tmp_path) for name in ("ada", "ben")]
        results = [(*await process.communicate(), process.returncode) for process in programs]
    assert results == [(b"hello from ben\n", b"", 0), (b"hello from ada\n", b"", 0)]


async def test_documented_robot_control_example_passes_control_to_the_second_driver_when_the_first_stops(
    tmp_path: Path,
) -> None:
    async with running_node() as node, AsyncExitStack() as stack:
        robot = await start(stack, node, ROBOT, "robot", tmp_path)
        await wait_until(lambda: node.node.plane.sessions.rooms)
        ada = await start(stack, node, DRIVER, "ada", tmp_path)
        assert await wait_for_line("the robot", ada) == "the robot is at 1\n"
        ben = await start(stack, node, DRIVER, "ben", tmp_path)
        assert await wait_for_line("", ben) == "waiting for ada\n"
        ada.send_signal(signal.SIGINT)
        assert await ada.wait() == 0
        await wait_for_line("leaseEnded", robot)
        at = int((await wait_for_line("the robot is at", ben)).split()[-1])
        assert await wait_for_line("the robot is at", ben) == f"the robot is at {at + 1}\n"


async def test_documented_chat_bot_example_greets_newcomers_and_answers_only_new_questions(tmp_path: Path) -> None:
    async with running_node() as node, AsyncExitStack() as stack:
        ada = await stack.enter_async_context(connect(node.url, node.token("ada")))
        await ada.join("garden")
        await ada.say("who?", keep=True)
        porter = await start(stack, node, PORTER, "porter", tmp_path)
        await anext(event async for event in ada.events() if event.name == "peerJoined")
        ben = await stack.enter_async_context(connect(node.url, node.token("ben", name="Ben")))
        await ben.join("garden")
        await ben.say("who?")
        answers = (event["data"] async for event in ben.events() if event.get("identity") == "porter")
        assert "Welcome, Ben!" in await anext(answers)
        assert await anext(answers) == "I see ada, Ben."
        porter.send_signal(signal.SIGINT)
        assert await porter.wait() == 0


async def test_viewer_example_calls_a_program_that_only_answers_again_after_its_restart(tmp_path: Path) -> None:
    async with running_node() as node, AsyncExitStack() as stack:
        viewer = await start(stack, node, VIEWER, "viewer", tmp_path)
        for _ in range(2):
            async with connect(node.url, node.token("camera"), addresses=LOOPBACK) as camera:
                room = await camera.join("garden", call="p2p")
                camera.answer_calls(lambda call: [TestTone()])
                await wait_for_line(f"receiving audio of {room.you.id}", viewer)


async def test_recorder_example_records_the_other_participants(tmp_path: Path) -> None:
    (recorder,) = code_blocks("docs/recording.md", "python", "In Python")
    async with running_node() as node, connect(node.url, node.token("bob"), addresses=LOOPBACK) as bob:
        await bob.join("garden")
        await bob.publish(TestTone())
        token = node.token("recorder", hidden=True, recorder=True)
        async with run_example(recorder, token, folder=tmp_path, places={GATEWAY: node.url}) as process:
            _, wrong = await process.communicate()
    assert (process.returncode, wrong.decode()) == (0, "")
    assert {path.name for path in (tmp_path / "monday").glob("[!.]*")} == {"bob.webm", "recording.json", "scenes.jsonl"}


async def test_full_call_example_prints_events_publishes_and_receives(tmp_path: Path) -> None:
    async with (
        running_node() as node,
        run_example(WHOLE_CALL, node.token("ada"), folder=tmp_path, places={GATEWAY: node.url}) as process,
    ):
        await wait_for_line("here:", process)
        async with connect(node.url, node.token("bob"), addresses=LOOPBACK) as bob:
            room = await bob.join("garden")
            await bob.publish(TestTone())
            while not room.producers:
                await anext(bob.events())
            picture = await bob.subscribe(next(iter(room.producers)))
            await picture.track.recv()
            await wait_for_line("first frame", process)
        process.send_signal(signal.SIGINT)
        assert await process.wait() == 0
