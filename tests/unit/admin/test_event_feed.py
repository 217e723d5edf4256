"""The cluster-wide event feed while nodes leave and rejoin."""

import asyncio

from harness.simulation import skipping_event_loop
from palaver.admin.event_feed import EventFeed
from palaver.admin.event_log import read_new_events
from palaver.admin.event_schemas import EventPollReply, StreamQuery
from palaver.admin.schemas import NodeRef
from unit.admin.test_event_log import Log

HERE, THERE = NodeRef("a" * 12, "here"), NodeRef("b" * 12, "there")


class Quiet(Log):
    """Nothing happens at this node."""

    async def wait_beyond(self, number: int) -> None:
        await asyncio.Event().wait()


def test_admin_event_feed_delivers_events_of_a_node_that_left_and_rejoined() -> None:
    """It ends its rooms when it stops, and is no member of the cluster until it has started again."""
    there, is_member = Log(1), True

    async def ask_others(query: StreamQuery) -> list[tuple[NodeRef, EventPollReply | None]]:
        return [(THERE, await read_new_events(query, there, THERE.id))] if is_member else []

    async def scene() -> None:
        nonlocal is_member
        told: list[bytes] = []
        feed = EventFeed(StreamQuery(cluster=True), Quiet(0), HERE, ask_others).run()

        async def look(times: int) -> None:
            for _ in range(times):
                told.append(await anext(feed))

        await look(5)
        there.happen("a", 0)
        is_member = False
        await look(5)
        is_member = True
        there.happen("a", 0)
        await look(5)
        await feed.aclose()
        events = b"".join(told)
        assert b"event: missed" not in events
        assert events.count(b"event: participant_left") == 2

    skipping_event_loop.run(scene())
