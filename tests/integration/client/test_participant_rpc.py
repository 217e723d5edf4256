"""RPC between a Python and a JavaScript client at different nodes, one of which is killed."""

import asyncio
import json
import signal
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from harness.processes.cluster import ClusterNode, process_cluster
from harness.programs.npm import needs_websocket, node_command
from harness.suite.waiting import TIMEOUT_SECONDS
from palaver.client import Client, Peer, PeerRefused, RequestTimeout, connect

ROBOT = Path(__file__).parents[2] / "harness/clients/js_robot.mjs"


class Robot:
    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process

    async def says(self) -> list[Any]:
        assert self.process.stdout is not None
        said: list[Any] = json.loads(await asyncio.wait_for(self.process.stdout.readline(), TIMEOUT_SECONDS))
        return said


@asynccontextmanager
async def robot_at(node: ClusterNode) -> AsyncIterator[Robot]:
    told = node.running.url, node.running.token("robot"), "hall"
    process = await asyncio.create_subprocess_exec(*node_command(), ROBOT, *told, stdout=PIPE)
    try:
        yield Robot(process)
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()


def greet(params: Any, peer: Peer) -> dict[str, Any]:
    if params != {"from": "robot"}:
        raise ValueError("the password is hunter2")
    return {"hello": peer.identity}


async def refused(client: Client, robot: str, method: str, params: Any = None) -> tuple[str, str]:
    with pytest.raises(PeerRefused) as found:
        await client.ask(robot, method, params, seconds=TIMEOUT_SECONDS)
    return found.value.reason, str(found.value)


@needs_websocket
async def test_rpc_between_participants_runs_once_although_a_node_is_killed(tmp_path: Path) -> None:
    with process_cluster(tmp_path) as cluster:
        await asyncio.to_thread(cluster.start_all, ["a", "b", "c"])
        nodes = cluster.nodes
        async with (
            robot_at(nodes["a"]) as robot,
            connect(nodes["b"].running.url, nodes["b"].running.token("ada")) as ada,
        ):
            assert (await robot.says())[0] == "joined"
            ada.answer("greet", greet)
            peer = next(iter((await ada.join("hall")).peers))
            assert await robot.says() == ["greeted", {"hello": "robot"}]

            number = (await ada.call("claim", name="wheel"))["number"]
            assert await ada.ask(peer, "step", {"number": number, "step": -1}, seconds=TIMEOUT_SECONDS) == 1
            assert await refused(ada, peer, "dance") == (
                "method_not_found",
                "dance: the peer has no handler for this method",
            )
            assert await refused(ada, peer, "secret") == ("internal", "secret: the answer failed")
            assert await refused(ada, peer, "large") == ("too_large", "large: the answer is too large")
            assert (await refused(ada, "p_nobody", "step"))[0] == "gone"
            with pytest.raises(RequestTimeout):
                await ada.ask(peer, "never", seconds=0.5)

            async def step(step: int) -> None:
                await asyncio.sleep(step * 0.05)
                await ada.ask(peer, "step", {"number": 2**53, "step": step}, seconds=TIMEOUT_SECONDS)

            steps = [asyncio.create_task(step(each)) for each in range(40)]
            await asyncio.wait(steps, return_when=asyncio.FIRST_COMPLETED)
            (owner,) = await asyncio.to_thread(cluster.owners, "hall")
            owner.process.send_signal(signal.SIGKILL)
            await asyncio.gather(*steps)
            assert sorted(await ada.ask(peer, "steps", seconds=TIMEOUT_SECONDS)) == [-1, *range(40)]

            await ada.call("release", name="wheel")
            at = cluster.alive[0].running
            async with connect(at.url, at.token("ben")) as ben:
                await ben.join("hall")
                assert await robot.says() == [
                    "refused",
                    "method_not_found",
                    "greet: the peer has no handler for this method",
                ]
                await ben.call("claim", name="wheel")
                late = {"number": number, "step": 99}
                assert await refused(ada, peer, "step", late) == ("stale", "step: ada does not drive any more")
            assert await refused(ada, peer, "leave") == ("gone", "the peer has left without an answer")
