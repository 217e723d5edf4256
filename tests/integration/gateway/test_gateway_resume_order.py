"""Order in which a gateway serves a burst of clients after the loss of a member."""

import asyncio
import math
import socket
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager

import pytest

from harness.processes.node import running_node
from harness.suite.waiting import wait_until
from palaver.base.net import acceptor
from unit.gateway.raw_websocket import Recorder, request, serving

pytestmark = pytest.mark.uvloop

WINDOW = 4
BURST = 3 * WINDOW


@pytest.fixture(autouse=True)
def small_window(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acceptor, "WINDOW_HANDSHAKES", WINDOW)
    monkeypatch.setattr(acceptor, "WINDOW_SECONDS", math.inf)
    monkeypatch.setattr(acceptor, "FULL_WINDOW_SECONDS", 0.0)


@asynccontextmanager
async def burst(*, expects_resumes: bool) -> AsyncIterator[Recorder]:
    """Connect BURST clients at once, which ask for a WebSocket and do not authenticate."""
    handler = Recorder(trusting=False)
    async with serving(handler) as gateway:
        gateway.expects_resumes = lambda: expects_resumes
        with ExitStack() as stack:
            for _ in range(BURST):
                stack.enter_context(socket.create_connection(gateway.address)).sendall(request())
            yield handler


async def count_when_settled(handler: Recorder) -> int:
    for _ in range(10 * BURST):
        await asyncio.sleep(0)
    return len(handler.connections)


async def test_later_clients_wait_in_the_kernel_until_earlier_ones_have_authenticated_or_left() -> None:
    async with burst(expects_resumes=True) as handler:
        await wait_until(lambda: len(handler.connections) >= WINDOW)
        assert await count_when_settled(handler) == WINDOW
        handler.connections[0].authenticated = True
        handler.connections[1].close(1000, "")
        await wait_until(lambda: len(handler.connections) >= WINDOW + 2)
        assert await count_when_settled(handler) == WINDOW + 2


async def test_clients_that_never_authenticate_do_not_keep_later_ones_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acceptor, "WINDOW_SECONDS", 0.01)
    async with burst(expects_resumes=True) as handler:
        await wait_until(lambda: len(handler.connections) == BURST)
        assert all(connection.is_open for connection in handler.connections)


async def test_no_client_waits_for_earlier_ones_unless_resumes_are_expected() -> None:
    async with burst(expects_resumes=False) as handler:
        await wait_until(lambda: len(handler.connections) == BURST)
        assert all(connection.is_open for connection in handler.connections)


async def test_gateway_of_a_node_expects_resumes_only_after_the_loss_of_a_member() -> None:
    async with running_node(cluster={"enabled": True}, media={"embedded": False}) as survivor:
        node = survivor.node
        assert node.cluster is not None and node.rooms is not None
        roster = node.rooms.router.roster
        async with running_node(cluster={"enabled": True, "seeds": (node.cluster.address,)}, media={"embedded": False}):
            await wait_until(lambda: roster.members)
            assert not node.gateway.expects_resumes()
        await wait_until(node.gateway.expects_resumes)
