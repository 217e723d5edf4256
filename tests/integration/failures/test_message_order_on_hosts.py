"""Order of one sender's messages while the room's owner is cut off, with real nodes and both real clients."""

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from harness.clients.client_scenarios import Driver, PythonDriver, Report, node_process
from harness.histories.history import History, Partition
from harness.histories.history_judge import judge
from harness.histories.history_testbed import Scenario
from harness.histories.real_histories import HostTestbed, host_testbed
from harness.networks.host_network import needs_hosts
from harness.programs.npm import needs_websocket
from harness.suite.waiting import wait_until

pytestmark = [needs_hosts(), needs_websocket, pytest.mark.default_timeouts]

ROOM = "garden"


class Device:
    """Python or TypeScript client, with the reports of its driver."""

    def __init__(self, identity: str, create: Callable[[Report], Driver]) -> None:
        self.identity = identity
        self.reports: list[str] = []
        self.driver = create(self.reports.append)

    async def join(self, testbed: HostTestbed, machine: str) -> None:
        token = testbed.token(self.identity)
        self.driver.command("join", {"url": testbed.url(machine), "room": ROOM, "token": token, "wait": False})
        await self.expect("joined")

    async def say(self, text: str) -> None:
        self.driver.command("say", text)
        await self.expect("said")

    async def expect(self, report: str) -> None:
        await wait_until(lambda: report in self.reports, lambda: f"{self.identity} has {report}: {self.reports}")
        self.reports.remove(report)

    async def two_messages_of(self, identity: str) -> list[str]:
        def texts() -> list[str]:
            return [report.split(" ", 2)[2] for report in self.reports if report.startswith(f"message {identity} ")]

        await wait_until(lambda: len(texts()) >= 2, lambda: f"two messages of {identity}: {self.reports}")
        return texts()


@pytest.mark.parametrize("partition", ["refuse", pytest.param("serve", marks=pytest.mark.soak)])
async def test_messages_keep_their_order_or_are_marked_as_late(tmp_path: Path, partition: Partition) -> None:
    scenario, history = Scenario(0, 3, partition, ()), History(ROOM)
    async with host_testbed(tmp_path, scenario) as testbed, node_process() as javascript, AsyncExitStack() as stack:

        async def join(identity: str, create: Callable[[Report], Driver], machine: str) -> Device:
            device = Device(identity, create)
            stack.push_async_callback(device.driver.close)
            await device.join(testbed, machine)
            return device

        for machine in testbed.machines:
            await testbed.join(machine, ROOM, f"bot{machine}", "participant", history.seen)
        owner = await testbed.find_owner(ROOM)
        others = [machine for machine in testbed.machines if machine != owner]
        senders = [await join("ada", PythonDriver, owner), await join("amy", javascript, owner)]
        receivers = [await join("ben", PythonDriver, others[0]), await join("bob", javascript, others[1])]
        old_device = await join("cy", PythonDriver, owner)

        testbed.split([owner], others)
        await asyncio.gather(*(sender.say("start") for sender in (*senders, old_device)))
        await old_device.driver.close()
        for device in receivers + senders if partition == "refuse" else receivers:
            await device.expect("resumed")
        new_device = await join("cy", PythonDriver, others[0])
        for device in (*senders, new_device, *receivers):
            await device.say("stop")
        testbed.heal()

        for receiver in receivers:
            assert await receiver.two_messages_of("cy") == ["stop", "start late"]
            for sender in senders:
                assert await receiver.two_messages_of(sender.identity) == ["start", "stop"]
        await wait_until(lambda: sum(seen.name == "message" for seen in history.seen) == 3 * 8, "each bot has all")
    assert all(seen.id for seen in history.seen if seen.name == "message")
    assert judge(history).violations == []
