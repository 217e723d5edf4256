"""Errors of single parts, and cancellations, while a node starts, runs and closes."""

import asyncio
import inspect
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from operator import attrgetter
from pathlib import Path
from typing import Any

import pytest

from harness.clients.operator import ADMIN_TOKEN
from harness.clients.raw_client import connected_client
from harness.processes.node import running_node
from harness.processes.settings import node_settings
from harness.suite.waiting import wait_until
from palaver.errors import StartError
from palaver.node import SignalingNode
from palaver.node.agents import AgentDispatcher
from palaver.node.embedding import Embedding
from palaver.node.load_sampler import LoadSampler
from palaver.node.state_lock import StateLock
from palaver.settings import Settings


def failed_parts(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.part for record in caplog.records if hasattr(record, "part")]


def stored_settings(directory: Path, **groups: Any) -> Settings:
    return node_settings(
        state_dir=str(directory), media={"embedded": False}, http={"admin_token": ADMIN_TOKEN}, **groups
    )


@asynccontextmanager
async def node_with_unsaved_room(settings: Settings) -> AsyncIterator[SignalingNode]:
    """Yield a node with a room that only its last write stores. Then check that write, and that the directory is free."""
    async with running_node(settings) as running:
        async with connected_client(running.url) as ann:
            await ann.ask("join", room="room", token=running.token("ann", role="moderator"))
            await ann.ask("sendMessage", topic="chat", data="budget", keep=True)
        assert not running.node.plane.rule_store.is_interrupted("room")
        yield running.node
    lock = StateLock(Path(settings.node.state_dir))
    lock.acquire()
    lock.release(None)
    async with running_node(settings) as successor:
        room = successor.node.plane.sessions.open_room("room", "p2p", None, 60)
        assert [message.data for message in room.messages.retained.messages.values()] == ["budget"]


async def test_sessions_expire_despite_lasting_errors_of_other_timers_which_are_logged_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    failures = []

    def fail(*arguments: object) -> None:
        failures.append(arguments)
        raise OSError("broken")

    monkeypatch.setattr(LoadSampler, "record_tick", fail)
    monkeypatch.setattr(AgentDispatcher, "tick", fail)
    async with running_node(media={"embedded": False}, rooms={"grace_ms": 100, "flap_ms": 0}) as running:
        sessions = running.node.plane.sessions.sessions
        async with connected_client(running.url) as ann:
            await ann.ask("join", room="room", token=running.token("ann"))
            assert len(sessions) == 1
            running.node.gateway.table.abort_all()
        await wait_until(lambda: not sessions and len(failures) > 4)
    assert failed_parts(caplog) == ["load", "agents"]


async def test_errors_in_all_steps_of_closing_prevent_neither_the_last_write_nor_the_next_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    steps = {
        "_parts.clients.drain.close": "drain",
        "recorders.close": "recorders",
        "_parts.clients.turn.close": "TURN",
        "rooms.stop": "router",
        "cluster.close": "cluster",
        "gateway.close": "gateway",
        "_parts.doors.adapters.close": "doors",
        "app_calls.close": "application's handlers",
        "plane.prepared.open_rooms.release": "rooms",
        "side_port.close": "side port",
        "webhooks.flush": "last events",
        "webhooks.stop_deliveries": "event delivery",
        "plane.flush_ledger": "last write",
        "webhooks.close": "journal",
        "rooms.timers.close": "router's timers",
        "_parts.signaling.key_sets.close": "key sets",
        "_parts.signaling.join_authorizer.close": "join authorizer",
        "_parts.storage.ledger_writer.close": "ledger",
    }

    def fail_after(owner: object, name: str) -> None:
        """Make one call of a method raise after its work, so that the test leaves nothing open."""
        method = getattr(owner, name)

        async def fail_later(work: Any) -> None:
            await work
            raise OSError("broken")

        def fail(*arguments: object, **options: object) -> object:
            setattr(owner, name, method)
            if inspect.isawaitable(work := method(*arguments, **options)):
                return fail_later(work)
            raise OSError("broken")

        monkeypatch.setattr(owner, name, fail)

    async with node_with_unsaved_room(stored_settings(tmp_path, cluster={"enabled": True})) as node:
        for step in steps:
            owner, _, name = step.rpartition(".")
            fail_after(attrgetter(owner)(node), name)
        with pytest.raises(OSError, match="broken"):
            await node.close()
    assert failed_parts(caplog) == [*steps.values()]


@pytest.mark.parametrize("step", ["recorders.close", "plane.flush_ledger"])
async def test_cancelled_close_still_writes_and_a_concurrent_close_waits_for_it(
    step: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with node_with_unsaved_room(stored_settings(tmp_path)) as node:
        path, _, name = step.rpartition(".")
        owner, reached, proceed, finished = attrgetter(path)(node), asyncio.Event(), asyncio.Event(), []
        method = getattr(owner, name)

        async def pause() -> None:
            reached.set()
            await proceed.wait()
            finished.append(await method())

        monkeypatch.setattr(owner, name, pause)
        first, second = asyncio.create_task(node.close()), asyncio.create_task(node.close())
        await reached.wait()
        assert not second.done()
        first.cancel()
        proceed.set()
        await second
        assert first.cancelled()
        assert len(finished) == (step == "plane.flush_ledger"), "a cancellation interrupts every step but the writes"


async def test_failed_start_raises_its_own_error_and_closes_the_node_for_good(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def fail() -> None:
        raise OSError("broken")

    async with running_node(media={"embedded": False}) as other:
        node = SignalingNode(
            node_settings(state_dir=str(tmp_path), http={"port": other.node.http_address[1]}),
            embedding=Embedding(on_close=fail),
        )
        with pytest.raises(StartError, match=str(other.node.http_address[1])):
            await node.start()
    assert not node.gateway.is_serving
    with pytest.raises(StartError, match="cannot start again"):
        await node.start()
    assert failed_parts(caplog) == ["application"]
    lock = StateLock(tmp_path)
    lock.acquire()
    lock.release(None)
