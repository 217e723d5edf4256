"""Room events of a crashed node that returns after another node has ended its room."""

import asyncio
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any

import msgspec

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import joined_client
from harness.processes.formation import wait_until_formed
from harness.processes.live_files import copy_live_folder
from harness.processes.node import RunningNode, running_node
from harness.suite.waiting import TIMEOUT_SECONDS, wait_until
from palaver.node import SignalingNode


def member(state: Path, *seeds: str) -> AbstractAsyncContextManager[RunningNode]:
    parts = {
        "node": {"name": state.name},
        "media": {"embedded": False},
        "http": {"admin_token": ADMIN_TOKEN},
        "cluster": {"enabled": True, "seeds": seeds, "leave_seconds": 0.1},
    }
    return running_node(state_dir=str(state), **parts)


async def told(node: SignalingNode) -> list[dict[str, Any]]:
    assert node.webhooks is not None
    rows, _ = await node.webhooks.events(0, 100)
    return [msgspec.json.decode(body) for _, body in rows]


async def test_restarted_node_emits_no_room_finished_event_for_a_room_that_ended_at_another_node(
    tmp_path: Path,
) -> None:
    before, after = tmp_path / "before", tmp_path / "after"
    async with asyncio.timeout(TIMEOUT_SECONDS), member(before) as first:
        assert first.node.cluster is not None
        async with member(tmp_path / "other", first.node.cluster.address) as other:
            assert other.node.cluster is not None
            await wait_until_formed(first.node, other.node)
            for number in range(100):
                async with joined_client(other, "alice", f"room{number}") as alice:
                    if f"room{number}" in first.node.plane.sessions.rooms:
                        while len(await told(first.node)) < 2:
                            await asyncio.sleep(0.001)
                        copy_live_folder(before, after)
                        await first.node.close()
                        while f"room{number}" not in other.node.plane.sessions.rooms:
                            await asyncio.sleep(0.001)
                        await alice.call("leave")
                        break
            await wait_until(lambda: told(other.node))
            while (last := (await told(other.node))[-1])["event"] != "room_finished":
                await asyncio.sleep(0.001)
            async with member(after, other.node.cluster.address) as again:
                assert again.node.webhooks is not None
                await wait_until(lambda: not again.node.webhooks._interrupted)
                assert [each["event"] for each in await told(again.node)] == ["room_started", "participant_joined"]
                assert last["seq"] >= 4
