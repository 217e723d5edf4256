"""Messages of `AsyncCluster` with default options between hosts, across partitions, full uplinks and broken paths."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, closing

import pytest

from harness.networks.host_network import HostNetwork, needs_hosts
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.core import AsyncCluster, BroadcastReceived, BroadcastsLost, DeliveryStalled, Event, MessageReceived

SECRET = "a secret that only the members of these tests have"

pytestmark = [needs_hosts(), pytest.mark.default_timeouts, pytest.mark.timeout(300)]


async def echo(origin: str, payload: bytes) -> bytes:
    return payload


class Member:
    """Cluster member that reads all its events, and keeps only the delays of broadcasts."""

    def __init__(self, cluster: AsyncCluster) -> None:
        self.cluster = cluster
        self.delays: list[float] = []
        self._events: list[Event] = []
        self.reading = asyncio.create_task(self._read())

    async def _read(self) -> None:
        async for event in self.cluster:
            if isinstance(event, BroadcastReceived):
                self.delays.append(time.monotonic() - float(event.payload[:16]))
            else:
                self._events.append(event)

    def events[T](self, kind: type[T]) -> list[T]:
        return [event for event in self._events if isinstance(event, kind)]

    def lost(self) -> int:
        return sum(gap.count for gap in self.events(BroadcastsLost))

    async def broadcast(self, size: int) -> None:
        await self.cluster.broadcast((b"%.3f" % time.monotonic()).ljust(size))


class Hosts:
    """Network with the hosts 1 to 3, on which members of one cluster run."""

    def __init__(self, stack: AsyncExitStack) -> None:
        self._stack = stack
        self.network = stack.enter_context(closing(HostNetwork()))
        for host in (1, 2, 3):
            self.network.add(host)

    async def start(self, *hosts: int) -> list[Member]:
        members: list[Member] = []
        for host in hosts:
            seeds = [seed.cluster.address for seed in members[:1]]
            cluster = AsyncCluster(f"{self.network.address(host)}:0", seeds=seeds, secret=SECRET, on_request=echo)
            with self.network.inside(host):  # the member's thread stays on the host
                members.append(Member(await self._stack.enter_async_context(cluster)))
        self._stack.callback(self.network.remove_faults)
        await wait_until(lambda: all(len(member.cluster.peers()) == len(hosts) - 1 for member in members))
        return members


@pytest.fixture
async def hosts() -> AsyncIterator[Hosts]:
    async with AsyncExitStack() as stack:
        yield Hosts(stack)


async def paced(count: int, per_second: float) -> AsyncIterator[int]:
    began = time.monotonic()
    for number in range(count):
        await asyncio.sleep(began + number / per_second - time.monotonic())
        yield number


async def assert_complete(readers: list[Member], count: int) -> None:
    await wait_until(
        lambda: all(len(reader.delays) + reader.lost() == count for reader in readers),
        lambda: f"{count} broadcasts, but {[len(reader.delays) for reader in readers]}",
    )
    assert [reader.lost() for reader in readers] == [0] * len(readers)


@pytest.mark.soak
@pytest.mark.parametrize("cut_off", [1, 12])
async def test_25_members_get_all_broadcasts_after_a_partition_of_a_minute(hosts: Hosts, cut_off: int) -> None:
    members = await hosts.start(*[1] * (25 - cut_off), *[2] * cut_off)
    async for number in paced(1_000, per_second=15):
        if number == 50:
            hosts.network.partition([1], [2])
        elif number == 950:
            hosts.network.remove_faults()
        await members[number % 25].broadcast(16)
    await assert_complete(members, 960)


@pytest.mark.soak
@pytest.mark.shaped_link
async def test_sender_with_a_full_uplink_waits_for_twenty_equal_readers(hosts: Hosts) -> None:
    hosts.network.add_shaped(4).shape_towards("far", kbit=100_000, queue_ms=50)
    sender, *readers = await hosts.start(4, *[1] * 20)
    for count, total in ((100, 100), (1_500, 1_600)):
        for _ in range(count):
            await sender.broadcast(10_000)
        await assert_complete(readers, total)


@pytest.mark.soak
@pytest.mark.measured_gaps
async def test_reader_behind_a_blocked_path_follows_a_megabyte_a_second_within_two_seconds(hosts: Hosts) -> None:
    sender, *readers = await hosts.start(1, 2, 3, 3, 3)
    async for number in paced(3_000, per_second=100):
        if number == 200:
            await asyncio.to_thread(hosts.network.isolate, 1, 2)
        await sender.broadcast(10_000)
    await assert_complete(readers, 3_000)
    print(f"longest delay: {max(readers[0].delays):.2f} s")
    assert max(readers[0].delays) < 2


@pytest.mark.parametrize("detour", ["relay", "tcp"])
async def test_all_kinds_of_messages_take_the_detour_of_the_probes(hosts: Hosts, detour: str) -> None:
    if detour == "relay":
        sender, reader, _ = await hosts.start(1, 2, 3)
        hosts.network.isolate(1, 2)
    else:
        sender, reader = await hosts.start(1, 2)
        hosts.network.block_udp(1, 2, except_port=0)
    largest = bytes(64 << 10)
    for _number in range(300):
        await sender.broadcast(1_000)
    await sender.cluster.send(reader.cluster.node_id, largest)
    assert await sender.cluster.request(reader.cluster.node_id, largest) == largest
    assert not await sender.cluster.flush(TIMEOUT_SECONDS)
    await assert_complete([reader], 300)
    assert await wait_until(lambda: reader.events(MessageReceived)) == [
        MessageReceived(sender.cluster.node_id, largest)
    ]


@pytest.mark.soak
async def test_both_programs_are_told_of_a_path_that_carries_only_probes(
    hosts: Hosts, caplog: pytest.LogCaptureFixture
) -> None:
    sender, reader = await hosts.start(1, 2)
    chain = "table ip narrow { chain c { type filter hook input priority 0;"
    hosts.network.run(2, "nft -f -", chain, "ip length > 900 drop", "}", "}")
    await sender.broadcast(5_000)
    await wait_until(lambda: sender.events(DeliveryStalled) and reader.events(DeliveryStalled))
    assert sender.events(DeliveryStalled) == [DeliveryStalled(reader.cluster.node_id, is_incoming=False)]
    assert reader.events(DeliveryStalled) == [DeliveryStalled(sender.cluster.node_id, is_incoming=True)]
    assert f"messages to the living member {reader.cluster.node_id} do not arrive" in caplog.text
    hosts.network.run(2, "nft -f -", "delete table ip narrow")
    await assert_complete([reader], 1)
