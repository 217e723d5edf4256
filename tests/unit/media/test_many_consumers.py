"""Cost of many consumers at the embedded media node."""

import asyncio
from typing import Any

from harness.inputs.crowd import count_instructions
from palaver.media.node import AiortcMediaNode
from palaver.signaling.ports import SfuTransportId


async def steps_for(consumers: int) -> int:
    """Of making so many of one camera, pausing and closing them, with all that follows at the end of the loop turn."""
    events: Any = None
    node = AiortcMediaNode("media", events)
    sender, receiver = (SfuTransportId("media", "room", peer, "t") for peer in ("alice", "bob"))
    node.produce(sender, "camera", "video", None, False)

    def work() -> None:
        for number in range(consumers):
            node.consume(receiver, f"c{number}", "camera", "video", False)
        for number in range(consumers):
            node.pause_consumer("room", f"c{number}", True)
        for number in range(consumers):
            node.close_consumer("room", f"c{number}")
        node._update_forwarding()

    steps = count_instructions(work)
    await node.close()
    return steps


def test_media_node_work_grows_linearly_with_the_consumers_of_one_producer() -> None:
    assert asyncio.run(steps_for(300)) < 11 * asyncio.run(steps_for(30))
