"""Costs of joins at a real node: no database query, and no memory that only the garbage collector could free."""

import gc
import weakref
from contextlib import AsyncExitStack
from pathlib import Path

from harness.processes.node import running_node
from harness.simulation.cycles import ROOM_CLASSES, no_reference_cycles
from harness.suite.waiting import wait_until
from palaver.client import connect


async def test_rooms_sessions_and_connections_are_freed_without_garbage_collection() -> None:
    async with running_node(rooms={"empty_seconds": 0}) as running:
        sessions = running.node.plane.sessions
        with no_reference_cycles():
            async with AsyncExitStack() as stack:
                for number in range(6):
                    room = f"room{number % 2}"
                    client = await stack.enter_async_context(
                        connect(running.url, running.token(f"guest{number}", room))
                    )
                    await client.join(room)
                    await client.call("sendMessage", topic="chat", data="hello")
                rooms = [weakref.ref(room) for room in sessions.rooms.values()]
                assert len(rooms) == 2
                sessions.close_room(sessions.rooms["room0"], "the event is over")
            await wait_until(lambda: running.node.gateway.counters.connections_open == 0)
            await wait_until(lambda: not any(room() for room in rooms))
            assert not [instance for instance in gc.get_objects() if type(instance) in ROOM_CLASSES]


async def test_join_at_a_single_process_node_does_not_query_the_ban_database(tmp_path: Path) -> None:
    async with running_node(node={"state_dir": str(tmp_path)}) as running:
        statements: list[str] = []
        running.node._parts.storage.ledger.reader.set_trace_callback(statements.append)
        async with connect(running.url, running.token("alice", "room")) as client:
            await client.join("room")
        assert statements == []
