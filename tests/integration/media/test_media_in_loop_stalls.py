"""Sound continues, over the same media connections, while the event loop of a node process is blocked."""

import asyncio
import signal
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest

from harness.clients.barrier import catch_up
from harness.processes.cluster import ProcessCluster, process_cluster
from harness.processes.loop_stall import LoopStall
from harness.rtc.media import Sink
from harness.rtc.media_room import subscribe_and_wait
from harness.rtc.spanning_rooms import media_nodes
from harness.rtc.video_measurements import NATIVE, ROOM, joined_client, without_ice_timeout
from harness.suite.waiting import wait_until
from palaver.client import Client
from palaver.rtc.patterns import TestTone

pytestmark = [pytest.mark.soak, pytest.mark.default_timeouts]

FRAMES_PER_SECOND = 50


class Call:
    """Call in which the first client's tone is heard by all others, and the last client's tone by the first."""

    def __init__(self, cluster: ProcessCluster, clients: list[Client]) -> None:
        self.cluster, self.clients = cluster, clients
        self.sinks: list[Sink] = []

    async def begin(self) -> None:
        first, *others = self.clients
        for sender, receivers in ((first, others), (others[-1], [first])):
            tone = await sender.publish(TestTone(), source="microphone")
            for receiver in receivers:
                await catch_up(receiver)
                self.sinks.append(await subscribe_and_wait(receiver, tone))

    async def listen(self, seconds: float) -> None:
        await asyncio.gather(*(sink.wait_for_frames(round(seconds * FRAMES_PER_SECOND)) for sink in self.sinks))

    def connections(self) -> list[object]:
        return [transport.pc for client in self.clients for transport in client.media._transports]


@asynccontextmanager
async def call_at(
    directory: Path, names: str, homes: str, flags: tuple[str, ...]
) -> AsyncIterator[tuple[Call, LoopStall]]:
    """Run a call whose room "a" owns. Each node is a region of its own, so each client's media use its home."""
    stall = LoopStall(directory)
    with process_cluster(directory, "", *NATIVE, *flags, tolerates_stalls=False) as cluster:
        for name in names:
            await asyncio.to_thread(cluster.start, name, "--set", f"node.region=region-{name}", **stall.environ)
            if name == "a":
                cluster.nodes["a"].post(f"/v1/rooms/{ROOM}/open", {"waitS": 300})
        async with AsyncExitStack() as stack:
            joins = (joined_client(cluster.nodes[home], f"{home}{number}") for number, home in enumerate(homes))
            call = Call(cluster, [await stack.enter_async_context(join) for join in joins])
            await call.begin()
            yield call, stall


@pytest.mark.parametrize(
    ("transport", "names", "homes", "stalled"),
    [
        ("gossip", "a", "aa", "a"),
        ("gossip", "ab", "aab", "a"),
        ("gossip", "abc", "abc", "b"),
        ("nats", "ab", "aab", "a"),
    ],
    indirect=["transport"],
)
async def test_stall_of_five_seconds_interrupts_no_media(
    tmp_path: Path, transport: tuple[str, ...], names: str, homes: str, stalled: str
) -> None:
    async with call_at(tmp_path, names, homes, transport[:1]) as (call, stall):  # with the default link timeout
        connections, node = call.connections(), call.cluster.nodes[stalled]
        placement = await media_nodes(node)
        with stall.of(node.process.pid):
            await asyncio.sleep(4)  # the stall itself: a busy test process decodes slower than real time
            await call.listen(1)
        for _ in range(2):  # outlasts the timeout of pipes that were opened during the stall
            await call.listen(3)
        await asyncio.gather(*(client.call("roomInfo") for client in call.clients))
        assert (call.connections(), await media_nodes(node)) == (connections, placement)
        if len(names) > 1:
            assert node.running.logged("a link was closed")


@without_ice_timeout
@pytest.mark.parametrize("transport", ["gossip", "nats"], indirect=True)
async def test_node_that_freezes_during_a_stall_loses_its_media(tmp_path: Path, transport: tuple[str, ...]) -> None:
    async with call_at(tmp_path, "ab", "ab", transport[:1]) as (call, stall):
        a, b = call.cluster.nodes.values()
        with stall.of(b.process.pid):
            await wait_until(lambda: a.running.logged("a link was closed"))
            await call.listen(1)
            assert (await media_nodes(a))["b1"] == "b"
            b.process.send_signal(signal.SIGSTOP)

            async def has_moved() -> bool:
                return (await media_nodes(a)).get("b1") == "a"

            await wait_until(has_moved)
            await call.listen(1)
