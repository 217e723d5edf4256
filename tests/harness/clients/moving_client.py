"""Calls of the Python client between simulated hosts, one of which changes networks without notice to the node."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path
from typing import Final

from aiortc import MediaStreamTrack

from harness.networks.host_network import HostNetwork
from harness.processes.process import serving_process
from harness.rtc.media import Sink
from harness.rtc.media_room import subscribe_and_wait
from harness.suite.waiting import wait_until
from palaver.client import Client, connect
from palaver.client.peer_call import PeerCall
from palaver.rtc.patterns import TestPicture, read_number

NODE, ROBOT, VIEWER = 1, 2, 3
GATEWAY_PORT: Final = 7880
ROOM: Final = "garden"

Move = Callable[[], Awaitable[None]]
"""Function that gives a host another address, and returns when the viewer receives video again."""


@asynccontextmanager
async def _clients(directory: Path) -> AsyncIterator[tuple[HostNetwork, dict[int, Client]]]:
    """Start a node, and yield the network and the connected clients by host."""
    async with AsyncExitStack() as stack:
        network = stack.enter_context(closing(HostNetwork()))
        for host in (NODE, ROBOT, VIEWER):
            network.add(host)
        flags = ("--port", str(GATEWAY_PORT), "--set", "gateway.host=0.0.0.0", "--set", "media.embedded=true")
        node = stack.enter_context(serving_process(directory, "", *flags, before=network.command(NODE)))
        url = f"ws://{network.address(NODE)}:{GATEWAY_PORT}/v1"
        clients = {}
        for host, identity in ((ROBOT, "robot"), (VIEWER, "viewer")):
            with network.inside(host):
                clients[host] = await stack.enter_async_context(connect(url, node.token(identity)))
        yield network, clients


@asynccontextmanager
async def call_over_node(directory: Path, moving_host: int) -> AsyncIterator[tuple[Client, Move]]:
    """Send the robot's camera to the viewer over the node. Yield the client of `moving_host` and the function that moves it."""
    async with _clients(directory) as (network, clients):
        with network.inside(ROBOT):
            await clients[ROBOT].join(ROOM)
            camera = await clients[ROBOT].publish(TestPicture())
        with network.inside(VIEWER):
            await clients[VIEWER].join(ROOM)
            sink = await subscribe_and_wait(clients[VIEWER], camera)

        async def move() -> None:
            with network.inside(moving_host):
                network.change_address(moving_host)
                last = camera.frames
                await wait_until(lambda: read_number(sink.last) > last + 1, "a frame that was sent after the change")

        yield clients[moving_host], move


@asynccontextmanager
async def peer_to_peer_call(directory: Path) -> AsyncIterator[tuple[Client, Move]]:
    """Send the robot's camera directly to the viewer. Yield the robot's client and the function that moves it."""
    sinks: list[Sink] = []

    def answer(call: PeerCall) -> list[MediaStreamTrack]:
        call.on_track = lambda track: sinks.append(Sink(track)) if track.kind == "video" else None
        return []

    async with _clients(directory) as (network, clients):
        robot, viewer = clients[ROBOT], clients[VIEWER]
        with network.inside(VIEWER):
            await viewer.join(ROOM, call="p2p")
            viewer.answer_calls(answer)
        with network.inside(ROBOT):
            await robot.join(ROOM)
            await robot.call_peer(viewer.room.you.id, [TestPicture()])
            await wait_until(lambda: bool(sinks) and sinks[-1].frames > 0, "the robot is seen")

        async def move() -> None:
            with network.inside(ROBOT):
                network.change_address(ROBOT)
                await wait_until(lambda: len(sinks) > 1 and sinks[-1].frames > 0, "the robot is seen again")

        yield robot, move
