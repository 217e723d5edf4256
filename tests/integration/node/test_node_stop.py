"""Duration of a shutdown with unresponsive clients, measured on a simulated clock."""

import asyncio
import os
import signal
from collections.abc import Callable

import pytest

from harness.processes.node import RunningNode, running_node
from harness.simulation import skipping_event_loop
from palaver.gateway.client_gateway import LAST_CLOSE_SECONDS
from palaver.node.subsystems.clients import QUICK_CLOSE_SECONDS
from unit.gateway.raw_websocket import RawWebSocket, close_frame

SPREAD = 2.0


async def stopped(node: RunningNode, *clients: RawWebSocket, answering: bool) -> tuple[list[float], float]:
    """Stops a node by SIGTERM: after how many seconds the clients were told, in order, and the node had ended."""
    now: Callable[[], float] = asyncio.get_running_loop().time
    running = asyncio.create_task(node.node.run_until_stopped())
    await asyncio.sleep(0)  # from here on it listens to signals
    begin = now()

    async def heard(client: RawWebSocket) -> float:
        code = await client.close_code()
        after = now() - begin
        assert code == 4001
        if answering:
            client.send(close_frame(code))
            client.writer.close()
        return after

    hearing = [asyncio.create_task(heard(client)) for client in clients]
    os.kill(os.getpid(), signal.SIGTERM)
    await running
    await node.node.close()
    return sorted(await asyncio.gather(*hearing)), now() - begin


@pytest.mark.parametrize("answering", [True, False])
def test_clients_delay_shutdown_at_most_one_second_after_the_last_close_frame(answering: bool) -> None:
    async def scene() -> None:
        async with (
            running_node(media={"embedded": False}, gateway={"drain_seconds": SPREAD}) as node,
            RawWebSocket.open(node.node.gateway) as one,
            RawWebSocket.open(node.node.gateway) as two,
        ):
            told, ended = await stopped(node, one, two, answering=answering)
        assert told == pytest.approx([0.0, SPREAD / 2]), "spread over the time of a drain"
        held_up = 0.0 if answering else LAST_CLOSE_SECONDS + QUICK_CLOSE_SECONDS
        assert ended == pytest.approx(SPREAD / 2 + held_up)

    skipping_event_loop.run(scene())
